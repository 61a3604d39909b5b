//! Runs this binary in a container's image, with its environment and volumes.

use std::{
    env,
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    os::unix::process::CommandExt,
    process::{Child, ChildStdout, Command, Stdio},
};

use anyhow::{Context as _, Result, anyhow, bail};
use segue_hosts::command::{tail, tool};
use segue_ops::Progress;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;

use super::{
    Container,
    container::HELPER_LABEL,
    protocol::{Call, Message, Reply, Request, Task},
};
use crate::Context;

/// The path of this binary in a helper.
const BINARY: &str = "/.segue-rescue";
/// The files of the `docker` command, in a private directory.
const VARIABLES: &str = "variables";
const ERRORS: &str = "errors";
/// The operator's variables that a helper gets too.
const LOGIN_VARIABLES: [&str; 2] = ["SEGUE_USER", "SEGUE_PASSWORD"];

pub(super) struct Helper<'a> {
    docker: Child,
    output: BufReader<ChildStdout>,
    result: Option<Reply>,
    dir: TempDir,
    progress: &'a Progress,
}

impl<'a> Helper<'a> {
    pub fn start(container: &Container, task: Task, context: &Context<'a>) -> Result<Self> {
        let dir = tempfile::Builder::new()
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir()?;
        let logins = LOGIN_VARIABLES
            .iter()
            .filter_map(|name| Some(format!("{name}={}", (context.environment)(name)?)));
        // Such a file can't hold a line break. Only the start script needs those variables, and gets them from the request.
        let variables = container.config.env.iter().cloned().chain(logins);
        let variables: Vec<_> =
            variables.filter(|variable| variable.contains('=') && !variable.contains('\n')).collect();
        fs::write(dir.path().join(VARIABLES), variables.join("\n"))?;

        let mut command = docker_run(container, &task)?;
        command.arg("--env-file").arg(dir.path().join(VARIABLES));
        command.args([&container.image, "rescue-in-container"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(File::create(dir.path().join(ERRORS))?);
        // In a group of its own, it isn't interrupted by a ctrl-c while it replaces files.
        let mut docker = command.process_group(0).spawn().context("cannot run docker")?;
        let output = BufReader::new(docker.stdout.take().context("docker has no output")?);
        let mut helper = Self { docker, output, result: None, dir, progress: context.progress };
        helper.send(&Request { container: container.clone(), task })?;
        Ok(helper)
    }

    /// Shows the helper's progress up to its next call. Returns `None` once it has finished.
    pub fn next_call(&mut self) -> Result<Option<Call>> {
        while self.result.is_none() {
            let mut line = String::new();
            if self.output.read_line(&mut line)? == 0 {
                return Err(self.failure());
            }
            match serde_json::from_str(&line).context("cannot read a message from Segue in the image")? {
                Message::Progress(event) => (self.progress)(event),
                Message::Call(call) => return Ok(Some(call)),
                Message::Done(result) => self.result = Some(result),
            }
        }
        Ok(None)
    }

    pub fn reply(&mut self, answer: Result<Value>) -> Result<()> {
        self.send(&answer.map_err(|error| format!("{error:#}")))
    }

    /// Waits for the result of a task that makes no further calls.
    pub fn finish<T: DeserializeOwned>(mut self) -> Result<T> {
        match (self.next_call()?, self.result.take()) {
            (None, Some(result)) => Ok(serde_json::from_value(result.map_err(|why| anyhow!(why))?)?),
            _ => bail!("Segue in the image has made an unexpected call"),
        }
    }

    fn send(&mut self, message: &impl serde::Serialize) -> Result<()> {
        let line = serde_json::to_string(message)?;
        // If the helper has exited, reading its output reports why.
        let _exited = self.docker.stdin.iter_mut().try_for_each(|input| writeln!(input, "{line}"));
        Ok(())
    }

    fn failure(&mut self) -> anyhow::Error {
        let status = self.docker.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
        let errors = tail(&fs::read_to_string(self.dir.path().join(ERRORS)).unwrap_or_default());
        anyhow!(
            "Segue has not finished in the server's image ({status}): {errors}\nThat needs the static binary, on the host of the \
             Docker engine. Elsewhere, run the rescue in the image, as docs/rescue.md shows"
        )
    }
}

impl Drop for Helper<'_> {
    /// Waits until Docker has removed the helper, which exits once its input is closed.
    fn drop(&mut self) {
        drop(self.docker.stdin.take());
        let _exited = std::io::copy(&mut self.output, &mut std::io::sink()).and_then(|_| self.docker.wait());
    }
}

/// Returns the `docker run` for a task, up to its variables and image.
fn docker_run(container: &Container, task: &Task) -> Result<Command> {
    let Container { id, host_config, .. } = container;
    let binary = env::current_exe()?.to_string_lossy().replace('"', "\"\"");
    let mut docker = tool("docker", &["run", "--rm", "--interactive", "--pull=never", "--no-healthcheck"]);
    docker.args([
        "--log-driver=none",
        "--user=0:0",
        "--workdir=/",
        "--label",
        HELPER_LABEL,
        "--entrypoint",
        BINARY,
    ]);
    // With SELinux, the volumes may be private to the real container.
    docker.args(["--security-opt=label=disable", "--mount"]);
    docker.arg(format!("type=bind,\"source={binary}\",target={BINARY},readonly"));
    if !host_config.userns_mode.is_empty() {
        docker.arg(format!("--userns={}", host_config.userns_mode));
    }
    let read_only = format!("--volumes-from={id}:ro");
    match task {
        // Whatever else the start script does must have no effect.
        Task::Probe => docker.args([&read_only, "--network=none"]),
        Task::Rescue(..) => {
            docker.args([format!("--volumes-from={id}"), format!("--network={}", network(container))])
        }
        Task::Query(..) | Task::Save(_) => docker
            .args([read_only, format!("--network=container:{id}"), format!("--pid=container:{id}")])
            .arg("--cap-add=SYS_PTRACE"),
    };
    Ok(docker)
}

/// Returns the network in which a replica's master can be queried. That of another container may be down.
fn network(container: &Container) -> &str {
    let mode = &container.host_config.network_mode;
    if mode.is_empty() || mode.starts_with("container:") { "none" } else { mode }
}
