//! Tests that the manual builds with mdBook, and that the tutorial's commands work exactly as printed.

use std::{
    fs::{self, File},
    io::Write,
    net::TcpStream,
    os::unix::{fs::symlink, process::CommandExt},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use segue_lab::{
    child::{wait_for, write_script},
    port,
    programs::Programs,
    stores::{self, Store},
    workspace,
};
use tempfile::TempDir;

use crate::cluster::SYNC_TIME_MAX;

/// The ports used in the tutorial: the new server, the old server and the link, followed by the others in `config/segue.toml`.
const PORTS: [&str; 6] = ["6401", "6402", "7401", "7412", "9901", "9464"];
/// Time for the two servers to save their data, and for the sidecar to drain its link.
const END_TIME_MAX: Duration = Duration::from_secs(60);

#[test]
fn the_tutorial_works_as_printed() -> Result<()> {
    let page = fs::read_to_string(workspace().join("docs/tutorial.md"))?;
    let (_, steps) = page.split_once("## Link two servers").context("the tutorial links no servers")?;
    let ports: [u16; PORTS.len()] = port::free_ports()?;
    let steps = replace_ports(steps, &ports);
    let shell = Shell::start(ports)?;

    let mut commands = "";
    for block in steps.split("```").skip(1).step_by(2) {
        if let Some(next) = block.strip_prefix("sh\n") {
            commands = next;
            shell.type_in(commands)?;
            continue;
        }
        // The last line of an output is the same in every run. A reader who is too early repeats the last command.
        let expected = block.lines().last().context("an empty block")?.replace('"', "");
        let last = commands.lines().last().context("no command")?;
        wait_for(SYNC_TIME_MAX, || {
            Ok(shell.type_in(last)?.replace('"', "").contains(&expected).then_some(()))
        })?
        .with_context(|| shell.logs(&format!("{last} doesn't print: {expected}")))?;
    }

    let is_over = || ports.iter().all(|port| TcpStream::connect(("127.0.0.1", *port)).is_err());
    wait_for(END_TIME_MAX, || Ok(is_over().then_some(())))?
        .with_context(|| shell.logs("a process still runs"))
}

#[test]
fn the_book_has_every_page_and_a_search_index() -> Result<()> {
    let (docs, book) = (workspace().join("docs"), tempfile::tempdir()?);
    let output =
        Programs::mdbook()?.command("mdbook")?.arg("build").arg(&docs).arg("-d").arg(book.path()).output()?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && !log.contains("WARN"), "{log}");
    for page in segue_lab::pages(&docs)?.iter().filter(|page| !page.ends_with("SUMMARY.md")) {
        let html = book.path().join(page.strip_prefix(&docs)?).with_extension("html");
        ensure!(html.exists(), "SUMMARY.md lacks {}", page.display());
    }
    let mut files = fs::read_dir(book.path())?.flatten();
    ensure!(
        files.any(|file| file.file_name().to_string_lossy().starts_with("searchindex")),
        "no search index"
    );
    Ok(())
}

/// Replaces each port in [`PORTS`] with the port at the same index in `free`.
fn replace_ports(text: &str, free: &[u16; PORTS.len()]) -> String {
    let is_other = |c: char| !c.is_ascii_digit();
    let replace = |part: &str| {
        let number = part.trim_end_matches(is_other);
        let known = PORTS.iter().zip(free).find(|(port, _)| **port == number);
        known.map_or_else(|| part.to_owned(), |(_, free)| part.replacen(number, &free.to_string(), 1))
    };
    text.split_inclusive(is_other).map(replace).collect()
}

/// A shell in a directory that looks like a clone after `cargo demo`.
struct Shell {
    process: Child,
    folder: TempDir,
}

impl Shell {
    fn start(ports: [u16; PORTS.len()]) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-tutorial-").tempdir()?;
        let path = folder.path();
        for made in ["config", "target/debug", "tmp"] {
            fs::create_dir_all(path.join(made))?;
        }
        Store::want("redis-8.0")?;
        Store::want("redis-6.0")?;
        symlink(stores::folder(), path.join("target/stores"))?;
        let config = fs::read_to_string(workspace().join("config/segue.toml"))?;
        fs::write(path.join("config/segue.toml"), replace_ports(&config, &ports))?;
        // The tutorial relies on the default port of the admin API.
        let ([.., admin, _], segue) = (ports, env!("CARGO_BIN_EXE_segue"));
        let script = format!(
            "#!/bin/sh\n[ $1 = run ] || set -- \"$@\" --admin 127.0.0.1:{admin}\nexec '{segue}' \"$@\"\n"
        );
        write_script(&path.join("target/debug/segue"), &script)?;

        let mut command = Command::new("bash");
        command.current_dir(path).env("TMPDIR", path.join("tmp")).process_group(0).stdin(Stdio::piped());
        command.stdout(File::create(path.join("out"))?).stderr(File::create(path.join("errors"))?);
        Ok(Self { process: command.spawn().context("cannot run bash")?, folder })
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    /// Runs commands, and returns their output.
    fn type_in(&self, commands: &str) -> Result<String> {
        let start = self.read("out").len();
        writeln!(self.process.stdin.as_ref().context("no input")?, "{commands}\necho prompt")?;
        wait_for(SYNC_TIME_MAX, || Ok(self.read("out")[start..].strip_suffix("prompt\n").map(str::to_owned)))?
            .with_context(|| self.logs(&format!("{commands} doesn't return")))
    }

    fn logs(&self, what: &str) -> String {
        let files = ["errors", "out", "target/segue.log", "target/new.log", "target/old.log"];
        files.iter().fold(what.to_owned(), |text, file| format!("{text}\n{file}:\n{}", self.read(file)))
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Nobody has waited for the shell yet, so its ID still belongs to it and its jobs.
        let _ended_already = kill_process_group(Pid::from_child(&self.process), Signal::KILL);
        let _ = self.process.wait();
    }
}
