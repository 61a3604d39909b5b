//! Tests that files are judged by the encodings that the server's modules can read.

use std::{fs, path::Path, process::Command};

use anyhow::{Result, ensure};
use segue_lab::command;

use super::prepare::Volume;

/// Compiles a stand-in for RedisJSON, and returns its path.
fn json_module(dir: &Path, version: u32, encoding: u32) -> Result<String> {
    let (source, module) = (dir.join("json.c"), dir.join(format!("json-{version}.so")));
    fs::write(&source, include_str!("json_module.c"))?;
    let mut compiler = Command::new("cc");
    compiler.args(["-std=gnu11", "-w", "-shared", "-fPIC", "-o"]).args([&module, &source]);
    ensure!(
        compiler
            .arg(format!("-DVERSION={version}"))
            .arg(format!("-DENCODING={encoding}"))
            .status()?
            .success()
    );
    Ok(module.display().to_string())
}

#[test]
fn a_value_in_a_newer_encoding_is_a_loss() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (newer, older) = (json_module(dir.path(), 81000, 4)?, json_module(dir.path(), 80200, 3)?);
    // Redis 8.0 reads the snapshots of 8.2, so only the module's value needs a conversion there.
    for (from, to) in [("redis-8.10", "redis-8.2"), ("redis-8.2", "redis-8.0")] {
        let volume = Volume::new()?;
        volume.run(from, false, &["--loadmodule", &newer], |server| {
            command!("JSON.ADD", "profile").exec(server)?;
            command!("SADD", "members", "first").exec(server)
        })?;
        let before = volume.files();
        let with_older = ["--only", "--", "redis-server", "--loadmodule", &older];
        for flags in [&with_older[..], &["--modules", "ReJSON=80200"]] {
            let (is_done, messages) = volume.prepare(to, flags)?;
            ensure!(!is_done && messages.contains("\"profile\""), "{to} with {flags:?}: {messages}");
            ensure!(volume.files() == before);
        }
        ensure!(volume.prepare(to, &[&["--loss", "degrade"], &with_older[..]].concat())?.0);
        ensure!(volume.add(to, false, &["--loadmodule", &older])? == 2);
    }
    Ok(())
}

#[test]
fn a_value_that_the_module_reads_is_kept() -> Result<()> {
    let (dir, volume) = (tempfile::tempdir()?, Volume::new()?);
    let options = ["--loadmodule", &json_module(dir.path(), 80200, 3)?];
    volume.run("redis-8.10", false, &options, |server| command!("JSON.ADD", "profile").exec(server))?;
    ensure!(
        volume
            .run("redis-8.2", true, &options, |server| command!("EXISTS", "profile").query::<bool>(server))?
    );
    Ok(())
}
