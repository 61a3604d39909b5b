//! Tests backups taken with `redis-cli --rdb` through a sidecar.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    compare, data,
    server::{Options, Server},
    stores::Store,
};

use crate::cluster::{Plan, SYNC_TIME_MAX};

/// Takes a backup with the `redis-cli` of release `client`, and returns the path of the file.
pub fn back_up(client: &str, port: u16, folder: &Path) -> Result<PathBuf> {
    let cli = Store::want(client)?.cli.with_context(|| format!("{client} has no client"))?;
    let backup = folder.join(format!("{client}.rdb"));
    let run = Command::new(cli).args(["-p", &port.to_string(), "--rdb"]).arg(&backup).output()?;
    ensure!(run.status.success(), "the client of {client} failed: {run:?}");
    Ok(backup)
}

/// `redis-cli` 5.0 sends only `SYNC`, while 8.0 also sends `REPLCONF`.
#[test]
fn a_backup_through_a_pinned_link_loads_in_the_pinned_release() -> Result<()> {
    let cluster = Plan { mode: "redis-6.0", ..Plan::new("redis-8.0", "redis-6.0") }.link()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let link = cluster.link_status()?["id"].clone();
    let folder = tempfile::tempdir()?;
    for client in ["redis-5.0", "redis-8.0"] {
        let backup = back_up(client, cluster.link_port, folder.path())?;
        let options = Options { snapshot: Some(backup), ..Options::new() };
        let restored = Server::start(&Store::want("redis-6.0")?, options)?;
        compare::assert_equal(cluster.master.port(), restored.port(), 1)
            .with_context(|| format!("the backup by {client}"))?;
    }
    ensure!(
        cluster.link_status()?["id"] == link,
        "a backup from the replica's host ended the replica's link"
    );
    Ok(())
}

/// Takes a backup like a tool that pipelines other requests ahead of its sync request. `accepts` is the number of `+OK` replies
/// that precede the snapshot.
fn back_up_by(requests: &[&str], accepts: u32, port: u16, folder: &Path) -> Result<PathBuf> {
    let mut tool = TcpStream::connect(("127.0.0.1", port))?;
    tool.set_read_timeout(Some(SYNC_TIME_MAX))?;
    let mut sent = Vec::new();
    for request in requests {
        let words: Vec<&str> = request.split(' ').collect();
        write!(sent, "*{}\r\n", words.len())?;
        words.iter().try_for_each(|word| write!(sent, "${}\r\n{word}\r\n", word.len()))?;
    }
    tool.write_all(&sent)?;
    let mut replies = BufReader::new(tool);
    let mut line = Vec::new();
    let mut accepted = 0;
    while accepted < accepts {
        line.clear();
        ensure!(replies.read_until(b'\n', &mut line)? > 0, "the connection ended before the snapshot");
        accepted += u32::from(line == b"+OK\r\n");
    }
    let length = loop {
        line.clear();
        ensure!(replies.read_until(b'\n', &mut line)? > 0, "the connection ended before the snapshot");
        if let Some(length) = line.trim_ascii().strip_prefix(b"$") {
            break std::str::from_utf8(length)?.parse::<usize>()?;
        }
        let may_precede = line.trim_ascii().is_empty() || line.starts_with(b"+FULLRESYNC ");
        ensure!(may_precede, "no snapshot: {}", line.escape_ascii());
    };
    let mut snapshot = vec![0; length];
    replies.read_exact(&mut snapshot)?;
    let backup = folder.join("tool.rdb");
    fs::write(&backup, snapshot)?;
    Ok(backup)
}

#[test]
fn a_backup_after_other_commands_has_the_form_of_the_pinned_release() -> Result<()> {
    let cluster = Plan { mode: "redis-6.0", ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let folder = tempfile::tempdir()?;
    let requests = ["CLIENT SETNAME backup", "INFO", "CONFIG GET *", "DBSIZE", "SELECT 0", "SYNC"];
    let backup = back_up_by(&requests, 2, cluster.link_port, folder.path())?;
    let restored =
        Server::start(&Store::want("redis-6.0")?, Options { snapshot: Some(backup), ..Options::new() })?;
    compare::assert_equal(cluster.master.port(), restored.port(), 1)?;
    Ok(())
}

/// Tools such as RedisShake announce a port on which no server is listening.
#[test]
fn a_tool_that_copies_the_data_gets_them_as_on_a_direct_link() -> Result<()> {
    for (mode, header, loads) in
        [("auto", &b"REDIS0012"[..], "redis-8.0"), ("redis-6.0", &b"REDIS0009"[..], "redis-6.0")]
    {
        let cluster = Plan { mode, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
        data::fill_core(&mut cluster.master.client()?, 1)?;
        let folder = tempfile::tempdir()?;
        let requests = ["REPLCONF listening-port 0", "PSYNC ? -1"];
        let backup = back_up_by(&requests, 1, cluster.link_port, folder.path())?;
        ensure!(fs::read(&backup)?.starts_with(header), "{mode}: the snapshot has the wrong form");
        let options = Options { snapshot: Some(backup), ..Options::new() };
        let restored = Server::start(&Store::want(loads)?, options)?;
        compare::assert_equal(cluster.master.port(), restored.port(), 1)
            .with_context(|| format!("the copy in mode {mode}"))?;
    }
    Ok(())
}

#[test]
fn a_backup_through_a_pinned_link_has_the_values_of_modules() -> Result<()> {
    let modules = Store::want("redis-7.4")?.modules()?;
    let file = modules.iter().find(|file| file.ends_with("rejson.so")).context("no JSON module")?;
    let master_arguments = &["--loadmodule", &*file.display().to_string()];
    let cluster =
        Plan { mode: "redis-6.0", master_arguments, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
    redis::cmd("JSON.SET").arg(&["document", "$", r#""kept""#]).exec(&mut cluster.master.client()?)?;
    let folder = tempfile::tempdir()?;
    let backup = fs::read(back_up("redis-8.0", cluster.link_port, folder.path())?)?;
    ensure!(backup.starts_with(b"REDIS0009"), "the backup has the wrong form");
    ensure!(
        backup.windows(4).any(|part| part == b"kept"),
        "the document is missing: {}",
        backup.escape_ascii()
    );
    Ok(())
}
