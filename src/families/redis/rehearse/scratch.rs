//! Starts a rehearsal's temporary servers on this host: the scratch server on the older release, and the reference server on the
//! live release.

use std::{net::Ipv4Addr, path::Path, time::Duration};

use segue_base::poll::Poller;
use segue_config::{Config, Credentials, secret};
use segue_core::{Protocol, Release};
use segue_ops::{Error, split_command};
use segue_redis::{Redis, capabilities::DATABASES};
use segue_store::driver::{ConnectOptions, DriverError, Probe};

use super::sandbox::RehearsalSandbox;
use crate::{RedisProbe, rehearse::commands};

/// The command-line option that specifies how to start the older release.
pub const OPTION: &str = "--scratch";
const PORT: &str = "{port}";
const DIR: &str = "{dir}";
const START_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// The command line for a temporary server, with `{port}` and `{dir}` placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScratchCommand {
    program: String,
    arguments: Vec<String>,
}

pub fn parse_command(text: &str) -> Result<ScratchCommand, String> {
    let mut words = split_command(text)?.into_iter();
    let program = words.next().filter(|program| !program.is_empty());
    let command = ScratchCommand {
        program: program
            .ok_or_else(|| format!("expected a command, such as 'redis-server --port {PORT}'"))?,
        arguments: words.collect(),
    };
    if command.names(PORT) {
        return Ok(command);
    }
    Err(format!(
        "the command has no {PORT}, which stands for the port to listen on; write it as 'redis-server --port {PORT}'"
    ))
}

impl ScratchCommand {
    /// Returns the command as a JSON array, which [`parse_command`] accepts.
    #[doc(hidden)]
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        std::iter::once(&self.program).chain(&self.arguments).cloned().collect()
    }

    /// Builds the default command for running the binary `program`, optionally with the given number of databases.
    pub(super) fn of_program(program: &str, databases: Option<u64>) -> Self {
        let mut arguments = ["--port", PORT, "--dir", DIR, "--bind", "127.0.0.1"].map(str::to_owned).to_vec();
        if let Some(databases) = databases {
            arguments.extend(["--databases".to_owned(), databases.to_string()]);
        }
        Self { program: program.to_owned(), arguments }
    }

    fn names(&self, placeholder: &str) -> bool {
        self.arguments.iter().any(|word| word.contains(placeholder))
    }

    fn arguments(&self, port: u16, dir: &Path) -> Vec<String> {
        let fill =
            |word: &String| word.replace(PORT, &port.to_string()).replace(DIR, &dir.display().to_string());
        self.arguments.iter().map(fill).collect()
    }
}

/// The specification of a temporary server to start.
pub struct ScratchSpec<'a> {
    /// The name used in messages, such as "the scratch server".
    pub name: &'static str,
    pub command: &'a ScratchCommand,
    pub release: &'a Release,
    /// The command-line option that supplies `command`, for use in error messages.
    pub option: &'static str,
    /// The base name of the server's data directory and password file.
    pub directory: &'static str,
}

pub struct Scratch {
    pub options: ConnectOptions,
    /// The product and version, such as `redis 6.0.16`.
    pub version: String,
    /// The number of databases, if the server reports it.
    pub databases: Option<u64>,
}

/// Starts a temporary server, waits until it responds, and protects it with a random password.
///
/// # Errors
/// Fails if the command fails, or the server runs the wrong release or can't be configured.
pub async fn start(
    wanted: &ScratchSpec<'_>,
    config: &Config,
    port: u16,
    sandbox: &mut RehearsalSandbox,
) -> Result<Scratch, Error> {
    let data = sandbox.directory().join(wanted.directory);
    std::fs::create_dir(&data).map_err(Error::cannot("create", &data))?;
    let open = ConnectOptions {
        address: std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into(),
        credentials: None,
        keys: None,
        mark: None,
        limit: config.limits.probe_timeout,
        bytes_max: None,
    };
    let command = wanted.command;
    // Where the command doesn't say so, a server keeps its data in the directory in which it is started.
    let works_in = (!command.names(DIR)).then_some(&*data);
    sandbox.start(
        wanted.name,
        Path::new(&command.program),
        &command.arguments(port, &data),
        works_in,
        Some(open.clone()),
    )?;
    let (version, databases) = await_release(wanted, &open, sandbox).await?;

    // It will hold the data of the live server, which may have a password for them.
    let password = secret::random().map_err(Error::failed)?;
    let password_file = sandbox.directory().join(format!("{}.password", wanted.directory));
    std::fs::write(&password_file, password.reveal()).map_err(Error::cannot("write", &password_file))?;
    commands::protect(&open, &password).await.map_err(|error| sandbox.failure(&error.to_string()))?;
    let credentials = Some(Credentials { username: None, password_file, password });
    let options = ConnectOptions { credentials, ..open };
    sandbox.set_login(&options);
    commands::expect_pauses(&options).await.map_err(|error| sandbox.failure(&error.to_string()))?;
    Ok(Scratch { options, version, databases })
}

/// Waits until the server responds, and checks that it runs the expected release. Returns its version and number of databases.
async fn await_release(
    wanted: &ScratchSpec<'_>,
    store: &ConnectOptions,
    sandbox: &mut RehearsalSandbox,
) -> Result<(String, Option<u64>), Error> {
    let name = wanted.name;
    let probe = RedisProbe(Redis.capabilities());
    let poller = Poller::new(START_TIME_MAX, POLL_PERIOD);
    let (server, capabilities) = loop {
        sandbox.check()?;
        match probe.identify(store).await {
            Ok(identified) => break identified,
            Err(DriverError::NoLogin(_)) => {
                return Err(sandbox.failure(&format!(
                    "{name} requires a password; omit its requirepass, because the rehearsal sets one"
                )));
            }
            Err(error) if !poller.again().await => {
                let waited = humantime::format_duration(START_TIME_MAX);
                return Err(sandbox.failure(&format!("{name} does not answer after {waited}: {error}")));
            }
            Err(_) => {}
        }
    };
    let version = format!("{} {}", server.store, server.version);
    let found = Redis.recognize(&server.store, &server.version);
    if !found.as_ref().is_some_and(|found| is_of(found, wanted.release)) {
        let ScratchSpec { release, option, .. } = wanted;
        let rehearse = found.filter(|_| *option == OPTION).map(|found| format!(", or rehearse --to {found}"));
        return Err(Error::failed(format_args!(
            "{name} runs {version} and not {release}: specify a binary of {release} in {option}{}",
            rehearse.unwrap_or_default()
        )));
    }
    Ok((version, capabilities.number(DATABASES)))
}

/// Returns whether the release `found` matches `wanted`. The patch level is ignored if either one omits it.
fn is_of(found: &Release, wanted: &Release) -> bool {
    let has_one_patch = found.patch().is_none() || wanted.patch().is_none();
    found == wanted || has_one_patch && found.short() == wanted.short()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_needs_a_port() {
        let command = parse_command("redis-server --port {port} --dir {dir}").unwrap();
        assert_eq!(command.arguments(7000, Path::new("/tmp/a b")), ["--port", "7000", "--dir", "/tmp/a b"]);
        let list = parse_command(r#"["/opt/a b", "{port}:{dir}"]"#).unwrap();
        assert_eq!(
            (&*list.program, list.arguments(1, Path::new("/d"))),
            ("/opt/a b", vec!["1:/d".to_owned()])
        );
        assert!(!parse_command("redis-server --port {port}").unwrap().names(DIR));
        for (text, part) in [
            ("redis-server --port 6379 --dir {dir}", "no {port}"),
            ("", "expected a command"),
            ("[1]", "expected a list"),
        ] {
            let error = parse_command(text).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn a_patch_release_counts_only_if_both_name_one() {
        let is_of = |found: &str, wanted: &str| is_of(&found.parse().unwrap(), &wanted.parse().unwrap());
        assert!(is_of("redis-6.0", "redis-6.0") && is_of("redis-6.0", "redis-6.0.16"));
        assert!(is_of("redis-8.0.6", "redis-8.0") && !is_of("redis-8.0.6", "redis-8.0.2"));
        assert!(!is_of("redis-7.0", "redis-6.0") && !is_of("valkey-8.0", "redis-8.0"));
    }
}
