//! Derives a sidecar's config from flags, the environment and the server's command.
//!
//! The result is an ordinary config file in the state directory, so every other command works with `--config`.

use std::{
    ffi::OsString,
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use clap::{Args, ValueEnum};
use segue_base::{atomic_file, tls::AuthClients};
use segue_config::{
    ADMIN_DEFAULT, Config, Credentials, KnownProtocol, METRICS_DEFAULT, Secret, StoreAddress,
    admin::TOKEN_FILE,
};
use segue_container::{
    Access, Environment, Given, ServerCommand, buffers::BufferLimits, converted::Converted,
};
use segue_family_redis::files::access::TlsFiles;
use segue_ops::{Error, Event, Progress, token};
use toml::{Table, Value, toml};

use super::upkeep;
use crate::cli::{Failure, LossChoice, output::progress};

pub(super) const PROTOCOL: &str = "redis";
const CONFIG: &str = "segue.toml";
/// Name of the file in the state directory that records which data directory the init container prepared.
pub(super) const PREPARED_DIR: &str = "prepared-dir";
/// Connection limit for a sidecar that only handles the pod's outgoing connections. The default limit needs more file descriptors
/// than some Kubernetes nodes allow.
const SERVER_LINKS_MAX: u32 = 8192;

/// The server of a command that has no config file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Without a config file")]
pub struct ServerArgs {
    /// Address of the server [default: 127.0.0.1, at $REDIS_PORT or 6379].
    #[arg(long, value_name = "HOST:PORT", visible_alias = "server")]
    pub store: Option<StoreAddress>,
    /// User to log in as [default: $SEGUE_USER].
    #[arg(long, value_name = "NAME", visible_alias = "username")]
    pub user: Option<String>,
    /// File with the password [default: $SEGUE_PASSWORD, or the variables of the common charts].
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
}

/// Options of `segue run` in a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Without a config file")]
pub struct PodArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Directory for the state and the derived config [default: segue in the temporary directory].
    #[arg(long, value_name = "DIR")]
    pub state_dir: Option<PathBuf>,
    /// Move the server to loopback and listen at this address of the pod, instead of relying on redirected connections.
    #[arg(long, value_name = "IP")]
    pub front: Option<IpAddr>,
    /// The server's command line, from which its port, password and TLS files are read.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// Returns the loss policy from `SEGUE_LOSS`. An invalid value only logs a warning and falls back to `refuse`, so that a typo
/// doesn't stop a server with no data at risk.
pub(crate) fn loss_or_default(environment: Environment<'_>, progress: &Progress) -> LossChoice {
    let Some(text) = environment("SEGUE_LOSS") else { return LossChoice::Refuse };
    LossChoice::from_str(&text, true).unwrap_or_else(|_| {
        progress(Event::Warning(format!(
            "SEGUE_LOSS is {text:?}; expected refuse or degrade, so refuse applies"
        )));
        LossChoice::Refuse
    })
}

/// Returns the note of a conversion in the data directory of the sidecar that has this state directory.
pub(crate) fn converted(state_dir: &Path) -> Option<Converted> {
    Converted::find(&prepared_dir(state_dir)?)
}

/// Returns the data directory of the sidecar's server, if the sidecar has access to it.
pub(super) fn prepared_dir(state_dir: &Path) -> Option<PathBuf> {
    fs::read_to_string(state_dir.join(PREPARED_DIR)).ok().map(PathBuf::from)
}

impl ServerArgs {
    pub(super) fn config(
        &self,
        dir: &Path,
        known: &[KnownProtocol<'_>],
        environment: Environment<'_>,
    ) -> Result<Config, Failure> {
        let pod = PodArgs { server: self.clone(), state_dir: Some(dir.to_owned()), ..PodArgs::default() };
        Ok(Config::load(&pod.write_config(environment)?, known)?)
    }
}

impl PodArgs {
    /// Writes the config, password files and token to the state directory, and returns the config's path.
    ///
    /// # Errors
    /// Fails if the given password file can't be read or the state directory isn't writable.
    pub fn write_config(&self, environment: Environment<'_>) -> Result<PathBuf, Failure> {
        let dir = &self.state_dir.clone().unwrap_or_else(|| std::env::temp_dir().join("segue"));
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(Error::cannot("create", dir))?;
        let access = self.access(environment)?;
        let progress = progress::on_stderr();
        access.warnings.iter().for_each(|warning| progress(Event::Warning(warning.clone())));

        let store = access.address.to_string();
        let port = access.address.port();
        let id: String =
            environment("SEGUE_POD").map_or("local".into(), |pod| pod.chars().take(63).collect());
        let mut node = toml! { id = id protocol = PROTOCOL store = store };
        set_login(&mut node, dir, access.logins.first(), access.sentinel_password.as_ref())?;
        let [metrics, admin] = listen_addresses(environment).map(|address| free_address(address).to_string());
        let loss =
            if loss_or_default(environment, &progress) == LossChoice::Degrade { "degrade" } else { "refuse" };
        let mut config = toml! { node = node state = { dir = "." } metrics = { listen = metrics } translation = { loss = loss } };
        provide_token(&dir.join(TOKEN_FILE))?;
        config.extend(toml! { admin = { listen = admin, token_file = TOKEN_FILE, hide_keys = true } });
        if let Some((files, auth_clients)) = access.tls {
            config.insert("tls".into(), tls_table(&files, auth_clients).into());
        }
        if self.front.is_some() {
            // A config needs a link, so it waits at a port that nobody uses.
            config.insert("link".into(), link(free_address((Ipv4Addr::LOCALHOST, 0).into())));
        } else {
            let ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
            config.extend(toml! {
                intercept = { mode = "redirect", on_failure = "closed", mark = 0, inbound_listen_port = 0, outbound_ports = [port], bus = true, ipv6 = ipv6 }
            });
        }
        config.insert("limits".into(), self.limits(environment).into());
        if let Some(given) = environment("SEGUE_DATA_DIR") {
            write(
                &dir.join(PREPARED_DIR),
                &self.server_command().data_dir(given.as_ref()).to_string_lossy(),
            )?;
        }
        let file = dir.join(CONFIG);
        write(&file, &config.to_string())?;
        Ok(file)
    }

    /// Returns the keys of `[limits]` whose defaults don't suit this container.
    fn limits(&self, environment: Environment<'_>) -> Table {
        let mut limits = if self.front.is_some() {
            Table::new()
        } else {
            toml! { links_max = SERVER_LINKS_MAX }
        };
        if let Some(buffers) = BufferLimits::of_container(environment) {
            let sizes = [
                ("held_bytes_max", buffers.held_bytes_max),
                ("held_bytes_total_max", buffers.held_bytes_total_max),
                ("pipes_max", buffers.pipes_max),
            ];
            limits.extend(
                sizes.map(|(key, size)| (key.to_owned(), i64::try_from(size).unwrap_or(i64::MAX).into())),
            );
        }
        limits
    }

    pub(super) fn access(&self, environment: Environment<'_>) -> Result<Access, Error> {
        let ServerArgs { store, user, password_file } = &self.server;
        let given = Given {
            address: store.clone(),
            user: user.clone(),
            password_file: password_file.as_deref(),
            remote: None,
        };
        self.server_command().access(given, environment)
    }

    fn server_command(&self) -> ServerCommand {
        ServerCommand::parse_with_script(&self.command, &std::env::current_dir().unwrap_or_default())
    }

    /// If `--front` is set, starts a thread that moves the server to loopback whenever it is running, and has the sidecar listen
    /// at the server's original address.
    ///
    /// # Errors
    /// Fails if the thread can't be spawned.
    pub fn start_front(&self, config: &Config, file: &Path) -> Result<(), Failure> {
        upkeep::start(self, config, file, None)
    }

    /// Starts the background thread that keeps the generated config in sync with the server, and warns if the metrics or admin
    /// port was already in use.
    pub(crate) fn start_upkeep(
        &self,
        config: &Config,
        file: &Path,
        environment: fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        for (wanted, used) in
            listen_addresses(&environment).into_iter().zip([config.metrics, config.admin.listen])
        {
            if wanted != used {
                tracing::warn!(
                    "{wanted} is in use, so the sidecar listens at {used}; set the annotation segue/metrics-port"
                );
            }
        }
        upkeep::start(self, config, file, Some(environment))
    }
}

/// Writes the passwords to the state directory, and sets the keys of `[node]` that refer to them.
pub(super) fn set_login(
    node: &mut Table,
    dir: &Path,
    login: Option<&Credentials>,
    sentinel_password: Option<&Secret>,
) -> Result<(), Error> {
    node.remove("username");
    node.extend(login.and_then(|login| login.username.clone()).map(|user| ("username".into(), user.into())));
    let password = login.map(|login| &login.password);
    for (key, secret) in
        [("password_file", password), ("sentinel_password_file", sentinel_password.or(password))]
    {
        node.remove(key);
        if let Some(secret) = secret {
            write(&dir.join(key), secret.reveal())?;
            node.insert(key.into(), key.into());
        }
    }
    Ok(())
}

/// Returns the listen addresses for metrics and for the admin API. If the metrics port is overridden, the admin API uses the next
/// higher port, because the admin API's default port is also Envoy's.
fn listen_addresses(environment: Environment<'_>) -> [SocketAddr; 2] {
    let given = environment("SEGUE_METRICS_PORT").and_then(|text| text.parse::<u16>().ok());
    let (metrics_port, admin_port) = match given.filter(|port| *port != METRICS_DEFAULT.port()) {
        Some(port) => (port, port.wrapping_add(1)),
        None => (METRICS_DEFAULT.port(), ADMIN_DEFAULT.port()),
    };
    let is_ipv6 = environment("SEGUE_POD_IP").is_some_and(|ip| ip.contains(':'));
    let any: IpAddr = if is_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    [SocketAddr::new(any, metrics_port), SocketAddr::new(ADMIN_DEFAULT.ip(), admin_port)]
}

/// Returns `wanted` if it can be bound, or the same IP with a free port if its port is 0 or in use.
fn free_address(wanted: SocketAddr) -> SocketAddr {
    let bind = |port| TcpListener::bind((wanted.ip(), port)).and_then(|listener| listener.local_addr());
    bind(wanted.port()).or_else(|_| bind(0)).unwrap_or(wanted)
}

/// Generates an admin token unless one already exists, so that clients keep working across sidecar restarts.
fn provide_token(file: &Path) -> Result<(), Error> {
    if Secret::from_file(file).is_ok() {
        return Ok(());
    }
    write(file, token::generate().map_err(Error::failed)?.reveal())
}

pub(super) fn link(listen: SocketAddr) -> Value {
    let listen = listen.to_string();
    vec![toml! { listen = listen to = "store" }].into()
}

pub(super) fn write(file: &Path, text: &str) -> Result<(), Error> {
    atomic_file::write(file.parent().unwrap_or(file), file, text.as_bytes())
        .map(drop)
        .map_err(Error::cannot("write", file))
}

fn tls_table(files: &TlsFiles, auth_clients: AuthClients) -> Table {
    let TlsFiles { server, client } = files;
    let mut paths =
        vec![("certificate_file", &server.certificate), ("key_file", &server.key), ("ca_file", &server.ca)];
    if files.needs_both(auth_clients) {
        paths.extend([("client_certificate_file", &client.certificate), ("client_key_file", &client.key)]);
    }
    let cwd = std::env::current_dir().unwrap_or_default();
    let mut table = Table::from_iter(
        paths.into_iter().map(|(key, file)| (key.into(), cwd.join(file).display().to_string().into())),
    );
    table.insert("auth_clients".into(), auth_clients.label().into());
    table
}
