//! Derives a sidecar's config from flags, the environment and the server's command.
//!
//! The result is an ordinary config file in the state directory, so every other command works with `--config`.

use std::{
    ffi::OsString,
    fs,
    net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    thread,
};

use clap::{Args, ValueEnum};
use hyper::Method;
use segue_base::atomic_file;
use segue_config::{
    Config, KnownProtocol, METRICS_DEFAULT, Secret, StoreAddress, admin::TOKEN_FILE,
    intercept::INBOUND_LISTEN_PORT_DEFAULT,
};
use segue_container::{Environment, ServerCommand, front};
use segue_ops::{Error, Event, Progress, client, token};
use toml::{Table, Value, toml};

use crate::cli::{Failure, LossChoice, progress, store_access};

pub(super) const PROTOCOL: &str = "redis";
const CONFIG: &str = "segue.toml";

/// The server of a command that has no config file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Without a config file")]
pub struct ServerArgs {
    /// Address of the server [default: 127.0.0.1, at $REDIS_PORT or 6379].
    #[arg(long, value_name = "HOST:PORT")]
    pub store: Option<StoreAddress>,
    /// User to log in as [default: $SEGUE_USER].
    #[arg(long, value_name = "NAME")]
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
    /// Command of the server, from which its port, password and TLS files are read.
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

/// Returns the policy in `SEGUE_LOSS`. A typing error there must not stop a server that has nothing to lose.
pub(super) fn loss_or_default(environment: Environment<'_>, progress: &Progress) -> LossChoice {
    let Some(text) = environment("SEGUE_LOSS") else { return LossChoice::Refuse };
    LossChoice::from_str(&text, true).unwrap_or_else(|_| {
        progress(Event::Warning(format!(
            "SEGUE_LOSS is {text:?}; expected refuse or degrade, so refuse applies"
        )));
        LossChoice::Refuse
    })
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
    /// Writes the config, the passwords and the token, and returns the config's path.
    ///
    /// # Errors
    /// A password can't be read, the server's TLS files are unknown, or the state directory can't be written.
    pub fn write_config(&self, environment: Environment<'_>) -> Result<PathBuf, Failure> {
        let Self { server, front, command, .. } = self;
        let dir = &self.state_dir.clone().unwrap_or_else(|| std::env::temp_dir().join("segue"));
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(Error::cannot("create", dir))?;
        let cwd = std::env::current_dir().unwrap_or_default();
        let access = ServerCommand::parse(command, &cwd).access(
            server.store.clone(),
            server.password_file.as_deref(),
            environment,
        )?;

        let (store, port) = (access.address.to_string(), access.address.port());
        let id: String =
            environment("SEGUE_POD").map_or("local".into(), |pod| pod.chars().take(63).collect());
        let mut node = toml! { id = id protocol = PROTOCOL store = store };
        node.extend(
            server
                .user
                .clone()
                .or_else(|| environment("SEGUE_USER"))
                .map(|user| ("username".into(), user.into())),
        );
        for (key, secret) in
            [("password_file", &access.password), ("sentinel_password_file", &access.sentinel_password)]
        {
            let Some(secret) = secret else { continue };
            write(&dir.join(key), secret.reveal())?;
            node.insert(key.into(), key.into());
        }
        let is_ipv6 = environment("SEGUE_POD_IP").is_some_and(|ip| ip.contains(':'));
        let metrics = format!("{}:{}", if is_ipv6 { "[::]" } else { "0.0.0.0" }, METRICS_DEFAULT.port());
        let loss = if loss_or_default(environment, &progress::on_stderr()) == LossChoice::Degrade {
            "degrade"
        } else {
            "refuse"
        };
        let mut config = toml! { node = node state = { dir = "." } metrics = { listen = metrics } translation = { loss = loss } };
        provide_token(&dir.join(TOKEN_FILE))?;
        config.extend(toml! { admin = { token_file = TOKEN_FILE, hide_keys = true } });
        if let Some(tls) = access.tls {
            let value = |key: &str, text: String| {
                if key.ends_with("_file") { cwd.join(text).display().to_string() } else { text }
            };
            config.insert(
                "tls".into(),
                Table::from_iter(tls.map(|(key, text)| (key.into(), value(key, text).into()))).into(),
            );
        }
        if front.is_some() {
            config.insert("link".into(), link(([127, 0, 0, 1], INBOUND_LISTEN_PORT_DEFAULT).into()));
        } else {
            let ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
            config.extend(toml! { intercept = { mode = "redirect", on_failure = "closed", mark = 0, outbound_ports = [port], bus = true, ipv6 = ipv6 } });
        }
        let file = dir.join(CONFIG);
        write(&file, &config.to_string())?;
        Ok(file)
    }

    /// With `--front`, starts a thread that moves the sidecar's link to the server's address whenever the server runs.
    ///
    /// # Errors
    /// The thread can't be started.
    pub fn start_front(&self, config: &Config, file: &Path) -> Result<(), Failure> {
        let (Some(ip), Some(store), Some(directory)) =
            (self.front, &config.node.store, store_access::directory(config)?)
        else {
            return Ok(());
        };
        let text = fs::read_to_string(file).map_err(Error::cannot("read", file))?;
        let mut listener = Front {
            sidecar: client::Sidecar::of_config(Config::admin_client(file)?),
            closed: text.parse().map_err(Failure::failed)?,
            file: file.to_owned(),
            address: SocketAddr::new(ip, store.port()),
            is_open: false,
        };
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::failed)?;
        let keep = move || runtime.block_on(front::keep(&directory, &mut listener));
        thread::Builder::new().name("front".to_owned()).spawn(keep).map(drop).map_err(Failure::failed)
    }
}

/// The sidecar's link, which a reload of its config moves.
struct Front {
    sidecar: client::Sidecar,
    /// The config in which the link is out of the server's way.
    closed: Table,
    file: PathBuf,
    address: SocketAddr,
    is_open: bool,
}

impl front::Listener for Front {
    async fn set(&mut self, is_open: bool) -> Result<(), String> {
        if is_open != self.is_open {
            let mut config = self.closed.clone();
            config.extend(is_open.then(|| ("link".to_owned(), link(self.address))));
            write(&self.file, &config.to_string()).map_err(|error| error.to_string())?;
            client::request(&self.sidecar, Method::PUT, "/v1/config/reload", Vec::new())
                .await
                .map_err(|error| error.to_string())?;
            self.is_open = is_open;
        }
        Ok(())
    }
}

/// Generates a token, unless an earlier start has: its clients keep working when the sidecar restarts.
fn provide_token(file: &Path) -> Result<(), Error> {
    if Secret::from_file(file).is_ok() {
        return Ok(());
    }
    write(file, token::generate().map_err(Error::failed)?.reveal())
}

fn link(listen: SocketAddr) -> Value {
    let listen = listen.to_string();
    vec![toml! { listen = listen to = "store" }].into()
}

fn write(file: &Path, text: &str) -> Result<(), Error> {
    atomic_file::write(file.parent().unwrap_or(file), file, text.as_bytes())
        .map(drop)
        .map_err(Error::cannot("write", file))
}
