//! Test-starts a build with a node's config, and reads back its effective settings. The trial server uses a temporary directory
//! and Unix socket, and has no master.

use std::{
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, TcpListener},
    os::unix::{ffi::OsStrExt, process::ExitStatusExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use segue_config::{Secret, secret};
use segue_hosts::{
    account::Account,
    helper::Reporter,
    packages::Packages,
    systemd::{Sandboxed, Unit},
};
use segue_ops::{Event, Progress};
use segue_redis::releases::settings::{lacks_option, portable_name};
use segue_store::driver::ConnectOptions;
use tempfile::TempDir;

use super::{StartFailure, StartRefusal};
use crate::{
    connection::{Connection, StoreError},
    files::{Word, access, join, path_of},
    info::Info,
    node::{Build, ServerFiles, log_tail},
    scratch::{self, ScratchServer},
    server::effective::{Effective, OF_RUN, PLACES, is_tls_path},
};

/// Startup timeout for the trial server.
const START_TIME_MAX: Duration = Duration::from_secs(30);
/// The ACL user that is added to the trial server in order to query it.
const USER: &str = "segue-trial";
/// Commands that the trial relies on, for which `rename-command` is ignored.
const COMMANDS: [&str; 7] = ["acl", "auth", "client", "config", "info", "module", "save"];
/// The offset from a node's client port to its cluster bus port.
const BUS_OFFSET: u16 = 10_000;

/// The options that shape the log, each with the value under which Segue can read why a start has failed.
const LOG_OPTIONS: [(&str, &str); 4] = [
    ("crash-log-enabled", "yes"),
    ("log-format", "legacy"),
    ("log-timestamp-format", "legacy"),
    ("loglevel", "notice"),
];

/// How a server is started, apart from its files.
#[derive(Clone, Copy)]
pub struct TrialSetup<'a> {
    pub build: &'a Build,
    /// Config lines that follow those of the files, such as the options on the server's command line.
    pub given: &'a [Vec<Word>],
    pub account: &'a Account,
    pub reporter: &'a Reporter,
}

/// A trial server that is ready. It is killed when this is dropped.
pub struct Trial {
    pub connection: Connection,
    server: ScratchServer,
    _dir: TempDir,
}

impl TrialSetup<'_> {
    /// Starts the build without data, and returns its effective settings, users and modules.
    ///
    /// # Errors
    /// Fails with a [`StartRefusal`] if it doesn't start.
    pub async fn settings_with(&self, files: &ServerFiles) -> Result<Effective> {
        let mut trial = self.start(files, None).await?;
        let mut effective = Effective::read(&mut trial.connection, b"CONFIG").await?;
        effective.users.iter_mut().for_each(|users| drop(users.remove(USER)));
        // The trial has overridden these.
        for (name, _) in LOG_OPTIONS {
            if let Some(own) = value_of(name, files, self.given) {
                effective.settings.insert(name.to_owned(), own.to_ascii_lowercase());
            }
        }
        Ok(effective)
    }

    /// Starts the build. If `data` is given, it loads the files in that directory, and may change them. A `nodes.conf` there must have
    /// gone through [`isolate_nodes`].
    ///
    /// # Errors
    /// Fails with a [`StartRefusal`] if it doesn't start.
    pub async fn start(&self, files: &ServerFiles, data: Option<(&Path, &Progress)>) -> Result<Trial> {
        let Self { build, given, account, reporter } = *self;
        let has_users = !lacks_option(build.level()?, "user");
        let password = has_users.then(secret::random).transpose()?.map(|secret| secret.reveal().to_owned());
        let (dir, origins, mut server) = account.run(|| {
            let dir = scratch::private_dir()?;
            let data_dir = data.map_or(dir.path(), |(data, _)| data);
            let origins = write_config((dir.path(), data_dir), files, given, password.as_ref())?;
            let server = ScratchServer::start(build, dir.path())?;
            Ok((dir, origins, server))
        })?;
        let options = connect_options(files, given, password);
        let mut bar = data.map(|(_, progress)| LoadingBar::new(progress));
        let until = Instant::now() + START_TIME_MAX;
        let status = loop {
            if let Some(status) = server.exit_status()? {
                break status;
            }
            // A server listens before it has loaded its users and modules, and may still exit.
            match query(&server.socket(), &options).await {
                Ok((connection, info)) if !info.is_set("loading") => {
                    return Ok(Trial { connection, server, _dir: dir });
                }
                Ok((_, info)) => bar.iter_mut().for_each(|bar| bar.show(&info)),
                Err(error) => {
                    let may_be_loading = bar.as_ref().is_some_and(LoadingBar::has_begun);
                    ensure!(
                        may_be_loading || Instant::now() < until,
                        "{} is running in a trial, but Segue could not query it within {START_TIME_MAX:?}: {error}",
                        build.name()
                    );
                }
            }
            reporter.pause().await?;
        };
        let log = account.run(|| Ok(server.log()))?;
        let was_killed = status.signal() == Some(Signal::KILL.as_raw()) || status.success();
        let failure =
            if was_killed { StartFailure::Killed } else { StartFailure::in_log(&log, data.is_some()) };
        let message = match data {
            Some(_) => format!("{} does not load the data: {}", build.name(), log.replace(" | ", "\n  ")),
            None => describe_refusal(build, files, &log, &origins, dir.path()),
        };
        Err(StartRefusal { message, failure }.into())
    }

    /// Starts the build without data, under the restrictions of the server's unit.
    pub(crate) async fn start_in_sandbox(&self, files: &ServerFiles, unit: &Unit) -> Result<()> {
        let Self { build, given, account, reporter } = *self;
        let sandbox = Sandboxed::like(unit, account)?;
        let dir = sandbox.directory();
        account.run(|| write_config((&dir, &dir), files, given, None))?;
        let executable = build.packages.as_ref().map(Packages::root).filter(|root| root.exists());
        sandbox.start(
            build.command().arg(dir.join(scratch::CONFIG)),
            executable.as_ref().unwrap_or(&build.program),
        )?;
        let until = Instant::now() + START_TIME_MAX;
        while sandbox.runs() && Instant::now() < until {
            if account.run(|| answers(&dir.join(scratch::SOCKET))).is_ok() {
                return Ok(());
            }
            reporter.pause().await?;
        }
        let log = log_tail(&sandbox.output()).filter(|log| !log.is_empty());
        bail!(
            log.unwrap_or_else(|| format!(
                "systemd can't execute {}",
                build.command().get_program().display()
            ))
        )
    }
}

async fn query(socket: &Path, options: &ConnectOptions) -> Result<(Connection, Info), StoreError> {
    let mut connection = Connection::open_socket(socket, options).await?;
    let info = connection.info().await?;
    Ok((connection, info))
}

/// Returns a `nodes.conf` without addresses, so that a trial never appears in the real cluster under the node's identity.
#[must_use]
pub fn isolate_nodes(text: &[u8]) -> Vec<u8> {
    let isolate = |line: &[u8]| {
        let mut words: Vec<Word> = line.split(|byte| *byte == b' ').map(Word::from).collect();
        if let Some(address) = words.get_mut(1).filter(|address| address.contains(&b':')) {
            let end = address.iter().position(|byte| *byte == b',').unwrap_or(address.len());
            address.splice(..end, *b":0@0");
        }
        words.join(&b' ')
    };
    text.split(|byte| *byte == b'\n').map(isolate).collect::<Vec<_>>().join(&b'\n')
}

/// Returns the last value of an option in the files or in the `given` lines.
fn value_of(name: &str, files: &ServerFiles, given: &[Vec<Word>]) -> Option<Word> {
    let line = given.iter().rfind(|line| line[0] == name.as_bytes());
    line.map(|line| line[1..].concat()).or_else(|| files.config.value(name))
}

impl Trial {
    /// Returns the last lines of the server's log.
    #[must_use]
    pub fn log(&self) -> String {
        self.server.log()
    }
}

/// Returns the login for a trial server: that of its own user, or else the `requirepass` of a release without users.
fn connect_options(files: &ServerFiles, extra: &[Vec<Word>], password: Option<String>) -> ConnectOptions {
    let own = value_of("requirepass", files, extra).filter(|own| !own.is_empty());
    let credentials = match password {
        Some(password) => Some(access::login(Some(USER.to_owned()), Secret::new(password))),
        None => own.map(|own| access::login(None, Secret::new(String::from_utf8_lossy(&own).into_owned()))),
    };
    let address = std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, 1)).into();
    ConnectOptions { address, credentials, keys: None, mark: None, limit: START_TIME_MAX, bytes_max: None }
}

/// Reports how far a server has loaded its data, until it is dropped.
pub struct LoadingBar<'a> {
    progress: &'a Progress,
    shown_bytes: Option<u64>,
}

impl<'a> LoadingBar<'a> {
    #[must_use]
    pub const fn new(progress: &'a Progress) -> Self {
        Self { progress, shown_bytes: None }
    }

    pub fn show(&mut self, info: &Info) {
        let loaded_bytes = info.number("loading_loaded_bytes");
        if !self.has_begun() {
            (self.progress)(Event::ReadStarted(Some(info.number("loading_total_bytes"))));
        }
        let shown_bytes = self.shown_bytes.replace(loaded_bytes).unwrap_or(0);
        (self.progress)(Event::Read(loaded_bytes.saturating_sub(shown_bytes)));
    }

    const fn has_begun(&self) -> bool {
        self.shown_bytes.is_some()
    }
}

impl Drop for LoadingBar<'_> {
    fn drop(&mut self) {
        if self.has_begun() {
            (self.progress)(Event::ReadFinished);
        }
    }
}

/// Waits for any reply, which a server sends only once it has loaded its users and modules.
fn answers(socket: &Path) -> Result<()> {
    let mut stream = std::os::unix::net::UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(START_TIME_MAX))?;
    stream.write_all(b"PING\r\n")?;
    Ok(stream.read_exact(&mut [0])?)
}

/// Merges all config files into a single trial config, and returns the source file and line number of each line.
fn write_config(
    (dir, data_dir): (&Path, &Path),
    files: &ServerFiles,
    extra: &[Vec<Word>],
    password: Option<&String>,
) -> Result<Vec<(PathBuf, usize)>> {
    let config = &files.config;
    let mut text = Vec::new();
    let mut origins = Vec::new();
    let lines = config.directives().map(|line| (line.words, Some((line.file.to_owned(), line.line))));
    let mut has_cluster = false;
    let mut has_tls_bus = false;
    for (mut words, origin) in lines.chain(extra.iter().map(|words| (words.clone(), None))) {
        let name = portable_name(&String::from_utf8_lossy(&words[0]));
        let first =
            words.get(1).map(|word| String::from_utf8_lossy(word).to_ascii_lowercase()).unwrap_or_default();
        match &*name {
            "include" => continue,
            "rename-command" if COMMANDS.contains(&&*first) => continue,
            name if OF_RUN.contains(&name) || PLACES.iter().any(|(place, _)| *place == name) => continue,
            "cluster-enabled" => has_cluster = first == "yes",
            "tls-cluster" => has_tls_bus = first == "yes",
            name if !first.is_empty() && (name == "loadmodule" || is_tls_path(name)) => {
                words[1] = config.dir.join(path_of(&words[1])).as_os_str().as_bytes().into();
            }
            _ => {}
        }
        text.extend(join(&words).into_iter().chain(*b"\n"));
        origins.extend(origin);
    }
    let mut add = |words: &[&[u8]]| text.extend(join(words).into_iter().chain(*b"\n"));
    add(&[b"dir", data_dir.as_os_str().as_bytes()]);
    add(&[b"unixsocket", dir.join(scratch::SOCKET).as_os_str().as_bytes()]);
    add(&[b"unixsocketperm", b"700"]);
    add(&[b"bind", b"127.0.0.1"]);
    add(&[b"port", b"0"]);
    // Only an option that the server's own config sets is sure to exist in its release.
    for (name, value) in LOG_OPTIONS.iter().filter(|(name, _)| value_of(name, files, extra).is_some()) {
        add(&[name.as_bytes(), value.as_bytes()]);
    }
    if has_cluster {
        add(&[if has_tls_bus { b"tls-port" } else { b"port" }, cluster_port()?.to_string().as_bytes()]);
    }
    let user =
        password.map(|password| format!("\nuser {USER} on >{password} ~* +@all\n")).unwrap_or_default();
    match files.acl.iter().flat_map(|acl| acl.contents()).next() {
        Some((_, content, _)) => {
            fs::write(dir.join("acl"), [content, user.into()].concat())?;
            add(&[b"aclfile", dir.join("acl").as_os_str().as_bytes()]);
        }
        None => text.extend(user.bytes()),
    }
    fs::write(dir.join(scratch::CONFIG), text)?;
    Ok(origins)
}

/// Finds a free loopback port whose cluster bus port is also free.
pub fn cluster_port() -> Result<u16> {
    const TRIES_MAX: usize = 100;
    let free =
        |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).and_then(|listener| listener.local_addr()).ok();
    let pair = |_| free(free(0)?.port().checked_sub(BUS_OFFSET)?).map(|address| address.port());
    (0..TRIES_MAX).find_map(pair).context("there is no free port for a trial start")
}

/// Describes a failed start from the server's log, mapping the trial config's paths and line numbers back to the real
/// files.
fn describe_refusal(
    build: &Build,
    files: &ServerFiles,
    log: &str,
    origins: &[(PathBuf, usize)],
    dir: &Path,
) -> String {
    let after = |mark: &str, ends: &[char]| log.split_once(mark)?.1.split(ends).next();
    let mut file = files.config.main();
    let mut said = log.replace(" | ", " ");
    if let Some(number) = after("at line ", &[' '])
        && let Some((origin, line)) =
            number.parse::<usize>().ok().and_then(|number| origins.get(number.checked_sub(1)?))
    {
        (file, said) = (origin, said.replace(&format!("at line {number}"), &format!("at line {line}")));
    }
    if let Some(acl) = &files.acl {
        said = said.replace(&*dir.join("acl").to_string_lossy(), &acl.main().to_string_lossy());
    }
    format!("{} does not start with {}: {said}", build.name(), file.display())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_node_loses_its_address_and_nothing_else(host in "[0-9a-f.:]{0,20}", port: u16, fields in "(,[a-z=0-9-]{0,9}){0,3}") {
            let nodes = |address: &str| format!("a {address}{fields} master - 0 0 1 connected 0-9\nvars currentEpoch 1\n");
            prop_assert_eq!(isolate_nodes(nodes(&format!("{host}:{port}@1")).as_bytes()), nodes(":0@0").into_bytes());
        }
    }
}
