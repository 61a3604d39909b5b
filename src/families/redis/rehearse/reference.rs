//! The reference server: a temporary server of the live release that replicates from the live server through a [`Gate`].
//!
//! Closing the gate freezes the reference server and everything downstream of it. This allows an exact comparison while adding
//! the load of only one replica to the live server.

use std::{fmt::Display, process::Stdio, time::Duration};

use segue_config::{Config, host::HostKind};
use segue_ops::{Error, Event};
use tokio::{process::Command, time::timeout};

use super::{
    gate::Gate,
    live::Live,
    options::RehearseOptions,
    sandbox::RehearsalSandbox,
    scratch::{self, Scratch, ScratchCommand, ScratchSpec},
};
use crate::rehearse::commands;

const NAME: &str = "the reference server";
const OPTION: &str = "--reference";
/// Timeout for running a binary with `--version`.
const VERSION_TIME_MAX: Duration = Duration::from_secs(10);

pub struct Reference {
    pub store: Scratch,
    pub gate: Gate,
}

/// The command chosen to run the reference server.
pub struct Choice {
    command: ScratchCommand,
    /// Whether the operator specified the command with `--reference`. If so, failing to start it fails the rehearsal.
    is_demanded: bool,
}

impl Choice {
    /// Chooses the operator's `--reference` command, or else the live server's binary if it exists on this host. The error
    /// explains why neither can be used.
    pub async fn find(options: &RehearseOptions, config: &Config, live: &Live) -> Result<Self, String> {
        if let Some(command) = &options.reference {
            return Ok(Self { command: command.clone(), is_demanded: true });
        }
        let program = commands::program(&live.options).await.map_err(|error| error.to_string())?;
        let path = match program.path {
            Some(path) if prints_version(&path, &live.version).await => path,
            reported => configured_program(config, live).await.ok_or_else(|| match reported {
                Some(path) => format!("{path} --version doesn't report {} on this host", live.version),
                None => "the live server doesn't report its binary".to_owned(),
            })?,
        };
        if !live.has_memory_for(2) {
            return Err("this host has too little memory for a second copy of the data".to_owned());
        }
        Ok(Self { command: ScratchCommand::of_program(&path, program.databases), is_demanded: false })
    }

    /// Starts the reference server and has it replicate from the live server. If an auto-detected binary turns out to be
    /// unsuitable, logs a warning and returns `None`.
    ///
    /// # Errors
    /// Fails if the operator's own command fails or starts a server that doesn't match the live one.
    pub async fn start(
        &self,
        config: &Config,
        live: &Live,
        port: u16,
        sandbox: &mut RehearsalSandbox,
    ) -> Result<Option<Reference>, Error> {
        match self.try_start(config, live, port, sandbox).await {
            Ok(reference) => Ok(Some(reference)),
            Err(error) if self.is_demanded => Err(error),
            Err(error) => {
                sandbox.end_last().await;
                (sandbox.progress)(Event::Warning(less_exact(error)));
                Ok(None)
            }
        }
    }

    async fn try_start(
        &self,
        config: &Config,
        live: &Live,
        port: u16,
        sandbox: &mut RehearsalSandbox,
    ) -> Result<Reference, Error> {
        let wanted = ScratchSpec {
            name: NAME,
            command: &self.command,
            release: &live.release.short(),
            option: OPTION,
            directory: "reference",
        };
        let store = scratch::start(&wanted, config, port, sandbox).await?;
        let missing = commands::missing_command(&live.options, &store.options).await;
        if let Some(command) = missing.map_err(|error| sandbox.failure(&error.to_string()))? {
            return Err(Error::failed(format_args!(
                "{NAME} has no command \"{command}\" like that of the live server, which has renamed it or loads a module: start it \
                 by {OPTION} with the same rename-command and loadmodule options"
            )));
        }
        let gate = Gate::open(&live.options).await;
        let gate = gate.map_err(|error| Error::failed(format_args!("cannot listen on loopback: {error}")))?;
        let login = live.options.credentials.as_ref();
        let followed = async {
            commands::prepare_reference(&store.options).await?;
            commands::follow(&store.options, &gate.address, login).await
        };
        followed.await.map_err(|error| sandbox.failure(&error.to_string()))?;
        Ok(Reference { store, gate })
    }
}

/// Locates the live server's binary through `program` in `[upgrade.host]`. This is needed because a server that was started
/// through `PATH` reports the wrong path for itself.
async fn configured_program(config: &Config, live: &Live) -> Option<String> {
    let host = config.upgrade.as_ref()?.host.as_ref()?;
    if !matches!(host.kind, HostKind::Directory(_)) {
        return None;
    }
    let exact = format!("{}-{}", live.release.store(), live.version).parse().ok()?;
    let command = crate::node::obtain(config, &live.options, &exact).await.ok()?;
    let path = command.get_program().to_str()?.to_owned();
    prints_version(&path, &live.version).await.then_some(path)
}

/// Returns the warning for a rehearsal that has no reference server and falls back to a sampled comparison.
pub fn less_exact(reason: impl Display) -> String {
    format!(
        "{reason}\nwithout a reference server, a sample of keys is compared while clients write, which is less exact; \
         name a program of the live release by {OPTION}"
    )
}

/// Returns whether running `program --version` on this host reports `version`.
async fn prints_version(program: &str, version: &str) -> bool {
    let mut command = Command::new(program);
    command.arg("--version").stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(VERSION_TIME_MAX, command.output()).await;
    // Redis server v=8.0.6 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64 build=…
    let text =
        output.ok().and_then(Result::ok).map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    text.is_some_and(|text| text.split_whitespace().any(|word| word.strip_prefix("v=") == Some(version)))
}

#[cfg(test)]
mod tests {
    use segue_lab::child::write_script;

    use super::*;

    #[tokio::test]
    async fn only_a_program_of_the_same_version_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("redis-server");
        write_script(&program, "#!/bin/sh\necho 'Redis server v=8.0.6 sha=00000000:0 bits=64'\n").unwrap();
        let program = program.to_str().unwrap();
        assert!(prints_version(program, "8.0.6").await);
        assert!(!prints_version(program, "8.0").await);
        assert!(!prints_version("/nowhere/redis-server", "8.0.6").await);
    }
}
