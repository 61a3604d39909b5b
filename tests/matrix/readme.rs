//! The first link of README.md, typed as the page prints it.

use std::{
    fs::{self, File},
    net::TcpStream,
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use segue_lab::{
    child::{wait_for, write_script},
    client, command, port,
    stores::{Store, StoreName},
    workspace,
};
use tempfile::TempDir;

use crate::cluster::SYNC_TIME_MAX;

/// Ports of the example: those of the new store, the old store and the link, then others in `config/segue.toml`.
const PORTS: [&str; 6] = ["6401", "6402", "7401", "7412", "9901", "9464"];
/// Time for the two stores to save their data, and for the sidecar to drain its link.
const END_TIME_MAX: Duration = Duration::from_secs(60);

#[test]
fn the_first_link_of_the_readme_works_as_printed() -> Result<()> {
    let page = fs::read_to_string(workspace().join("README.md"))?;
    let block = page.split_once("**Link two stores.**").and_then(|(_, section)| section.split("```").nth(1));
    let block = block.and_then(|block| block.strip_prefix("sh\n")).context("README.md links no stores")?;
    ensure!(PORTS[..3].iter().all(|port| block.contains(port)), "the example has other ports:\n{block}");
    let ports: [u16; PORTS.len()] = port::free_ports()?;
    let [new, old, link, ..] = ports;

    let shell = Shell::start(ports, &replace_ports(block, &ports))?;
    shell.await_that("the watched status shows the old store", || {
        Ok(shell.read("out").contains("redis-6.0"))
    })?;
    command!("SET", "page", "README").exec(&mut client::connect(new)?)?;
    shell.await_that("the old store has what was written to the new one", || {
        // The store refuses the command while it loads the snapshot.
        let read = command!("GET", "page").query::<Option<String>>(&mut client::connect(old)?);
        Ok(read.is_ok_and(|value| value.as_deref() == Some("README")))
    })?;

    shell.press_ctrl_c()?;
    shell.await_that("the last command succeeds", || Ok(shell.read("exit-status") == "0\n"))?;
    let is_over = || [new, old, link].iter().all(|port| TcpStream::connect(("127.0.0.1", *port)).is_err());
    wait_for(END_TIME_MAX, || Ok(is_over().then_some(())))?
        .with_context(|| shell.logs("a program still runs"))
}

/// Replaces each of [`PORTS`] by the free one at the same place.
fn replace_ports(text: &str, free: &[u16; PORTS.len()]) -> String {
    let is_other = |c: char| !c.is_ascii_digit();
    let replace = |part: &str| {
        let number = part.trim_end_matches(is_other);
        let known = PORTS.iter().zip(free).find(|(port, _)| **port == number);
        known.map_or_else(|| part.to_owned(), |(_, free)| part.replacen(number, &free.to_string(), 1))
    };
    text.split_inclusive(is_other).map(replace).collect()
}

/// A shell that runs the example in a folder that looks like a clone with a finished build.
struct Shell {
    process: Child,
    folder: TempDir,
}

impl Shell {
    fn start(ports: [u16; PORTS.len()], example: &str) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-readme-").tempdir()?;
        let path = folder.path();
        for made in ["bin", "config", "target/release", "tmp"] {
            fs::create_dir_all(path.join(made))?;
        }
        let config = fs::read_to_string(workspace().join("config/segue.toml"))?;
        fs::write(path.join("config/segue.toml"), replace_ports(&config, &ports))?;
        let [.., admin, _] = ports;
        write_script(&path.join("target/release/segue"), &segue(admin))?;
        write_script(&path.join("bin/cargo"), &cargo()?)?;

        let mut command = Command::new("bash");
        command.arg("-c").arg(format!("PATH=$PWD/bin:$PATH\n{example}echo $? >exit-status\n"));
        command.current_dir(path).env("TMPDIR", path.join("tmp")).process_group(0).stdin(Stdio::null());
        command.stdout(File::create(path.join("out"))?).stderr(File::create(path.join("errors"))?);
        let process = command.spawn().context("cannot run bash")?;
        Ok(Self { process, folder })
    }

    /// Returns a file of the folder, or an empty text until it exists.
    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    fn await_that(&self, what: &str, is_done: impl Fn() -> Result<bool>) -> Result<()> {
        wait_for(SYNC_TIME_MAX, || Ok(is_done()?.then_some(())))?
            .with_context(|| self.logs(&format!("not true in time: {what}")))
    }

    /// Interrupts `segue status --watch` as a terminal does.
    fn press_ctrl_c(&self) -> Result<()> {
        let pid = self.read("target/release/segue.status").trim().parse()?;
        Ok(kill_process(Pid::from_raw(pid).context("no process ID")?, Signal::INT)?)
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

/// Returns a script that runs the built `segue` and writes down its process ID. `segue status` finds the sidecar at
/// the example's port of the admin API, which is the default one.
fn segue(admin: u16) -> String {
    let program = env!("CARGO_BIN_EXE_segue");
    format!(
        "#!/bin/sh\necho $$ >\"$0.$1\"\n[ \"$1\" != status ] || set -- \"$@\" --admin 127.0.0.1:{admin}\nexec '{program}' \"$@\"\n"
    )
}

/// Returns a script that prints what `--bin stores` prints. Cargo would build it in the release profile first.
fn cargo() -> Result<String> {
    let mut answers = String::new();
    for name in ["redis-8.0", "redis-6.0"] {
        let listing = Store::want(name)?.listing(name.parse::<StoreName>()?);
        answers +=
            &format!("'run -q --release -p segue-bench --bin stores -- {name}') echo '{listing}' ;;\n");
    }
    Ok(format!("#!/bin/sh\ncase \"$*\" in\n{answers}*) echo \"unexpected: cargo $*\" >&2; exit 1 ;;\nesac\n"))
}
