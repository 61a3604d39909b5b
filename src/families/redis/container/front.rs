//! Front mode: rebinds a server to loopback, so that an unprivileged sidecar can listen on the server's original address.

use std::{
    fs,
    io::Write,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use segue_family_redis::{
    connection::{Connection, StoreError},
    convert::copy_permissions,
};
use segue_ops::{Error, Progress};
use segue_store::directory::NodeDirectory;
use tokio::{io::AsyncReadExt, net::TcpStream};

/// An unusual loopback address that the sidecar adds to `bind` when it rebinds a server to loopback. It lets the sidecar
/// recognize a rebound server without credentials: such a server listens on this address, but not on the pod's.
const MARK: Ipv4Addr = Ipv4Addr::new(127, 73, 46, 1);
const MOVED_BIND: &str = "127.0.0.1 -::1 127.73.46.1";
/// The server's default `bind`, which is assumed if the server was rebound by a sidecar that didn't save the original.
const DEFAULT_BIND: &str = "* -::*";
/// The file in the state directory that keeps the original `bind` across restarts of the sidecar.
const ORIGINAL_BIND: &str = "original-bind";
/// Interval between connection attempts while the server is starting. Until one succeeds, connections bypass the sidecar.
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Polling interval for a server that has been rebound to loopback.
const WATCH_PERIOD: Duration = Duration::from_millis(200);
/// Retry interval after a failed attempt to take over the server's address.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// Options that can restrict commands to loopback clients. In front mode, every client would pass that restriction.
const LOCAL_ONLY: [&str; 3] = ["enable-protected-configs", "enable-debug-command", "enable-module-command"];
/// The channel that Sentinels subscribe to on each server that they monitor.
const SENTINEL_CHANNEL: &str = "__sentinel__:hello";
const UNANNOUNCED: &str = "in front mode under Sentinel, every server must set replica-announce-ip";

/// The sidecar's listener at the server's address.
pub trait Listener {
    fn address(&self) -> SocketAddr;
    fn is_open(&self) -> bool;
    /// Opens or closes the listener.
    fn set(&mut self, is_open: bool) -> impl Future<Output = Result<(), String>>;
}

/// Keeps the sidecar listening at the server's original address while the server is running. The listener is closed whenever the
/// server is down, because a starting server must be able to bind that address itself.
pub async fn keep(directory: &NodeDirectory, state_dir: &Path, listener: impl Listener) {
    let bind_file = state_dir.join(ORIGINAL_BIND);
    let original_bind = fs::read_to_string(&bind_file).unwrap_or_else(|_| DEFAULT_BIND.to_owned());
    let mut keeper = Keeper { listener, original_bind, bind_file, config: None };
    let mut logged = String::new();
    while let Ok(own) = directory.own_options().await {
        let served = match Connection::open(&own).await {
            Err(StoreError::Dial(_)) => {
                let _tried_again = keeper.listener.set(false).await;
                Ok(())
            }
            server => keeper.serve(server).await,
        };
        let Err(why) = served else {
            tokio::time::sleep(POLL_PERIOD).await;
            continue;
        };
        if why != logged {
            tracing::warn!("replicas of this server are not translated: {why}");
        }
        logged = why;
        tokio::time::sleep(RETRY_PERIOD).await;
    }
}

struct Keeper<L> {
    listener: L,
    original_bind: String,
    bind_file: PathBuf,
    config: Option<ConfigFile>,
}

impl<L: Listener> Keeper<L> {
    /// Takes over the server's address and holds it until the server stops.
    async fn serve(&mut self, server: Result<Connection, StoreError>) -> Result<(), String> {
        let address = self.listener.address();
        let is_moved = self.listener.is_open() || !listens_at(address).await && self.watch().await.is_ok();
        let server = match server {
            _ if is_moved => server.ok(),
            Ok(server) => Some(self.move_server(server).await?),
            Err(error) => return Err(text(error)),
        };
        self.listener.set(true).await?;

        let mut watched = match self.watch().await {
            Ok(watched) => watched,
            // The server has stopped, or somebody else has bound it.
            Err(_) => return self.listener.set(false).await,
        };
        let mut unannounced = None;
        if let Some(mut server) = server {
            self.find_config(&mut server).await;
            unannounced = (!is_announced(&mut server).await).then_some(server);
        }
        loop {
            let has_closed = tokio::time::timeout(WATCH_PERIOD, watched.read_u8()).await.is_ok();
            if let Some(config) = &mut self.config {
                config.restore_bind(&self.original_bind);
            }
            if has_closed {
                return Ok(());
            }
            if let Some(server) = &mut unannounced {
                match has_sentinel(server).await {
                    Ok(true) => return self.move_back(server).await.and(Err(UNANNOUNCED.to_owned())),
                    Ok(false) => {}
                    Err(_) => unannounced = None,
                }
            }
        }
    }

    /// Opens an idle, unauthenticated connection to the server at the [`MARK`] address. The caller detects that the server has
    /// stopped when this connection closes.
    async fn watch(&self) -> Result<TcpStream, String> {
        TcpStream::connect((MARK, self.listener.address().port())).await.map_err(|error| error.to_string())
    }

    async fn move_server(&mut self, mut server: Connection) -> Result<Connection, String> {
        check(&mut server, self.listener.address()).await?;
        self.original_bind = server.setting("bind").await.map_err(text)?.unwrap_or_default();
        fs::write(&self.bind_file, &self.original_bind)
            .map_err(|error| Error::cannot("write", &self.bind_file)(error).to_string())?;
        bind(&mut server, MOVED_BIND).await?;
        if let Err(why) = self.listener.set(true).await {
            bind(&mut server, &self.original_bind).await?;
            return Err(why);
        }
        // Replicas that were quicker than the sidecar connect again, this time through it.
        reconnect_replicas(&mut server).await?;
        Ok(server)
    }

    async fn move_back(&mut self, server: &mut Connection) -> Result<(), String> {
        self.listener.set(false).await?;
        bind(server, &self.original_bind).await?;
        reconnect_replicas(server).await
    }

    async fn find_config(&mut self, server: &mut Connection) {
        let Ok(info) = server.info().await else { return };
        let path = info.get("config_file").filter(|path| !path.is_empty());
        self.config = path.map(|path| ConfigFile { path: path.into(), checked: None });
    }
}

/// Watches the server's config file in order to restore the original `bind` line. `CONFIG REWRITE` saves the loopback `bind` that
/// the sidecar has set, which would lock out clients if a later pod ran without Segue.
struct ConfigFile {
    path: PathBuf,
    /// The file's modification time when it was last checked.
    checked: Option<SystemTime>,
}

impl ConfigFile {
    fn restore_bind(&mut self, original: &str) {
        let modified = fs::metadata(&self.path).and_then(|file| file.modified()).ok();
        if std::mem::replace(&mut self.checked, modified) == modified {
            return;
        }
        if let Err(error) = replace_in(&self.path, MOVED_BIND, original) {
            tracing::warn!("{error}; set `bind {original}` there before you remove Segue");
        }
    }
}

/// Atomically replaces the first occurrence of `old` in a file with `new`.
fn replace_in(path: &Path, old: &str, new: &str) -> Result<(), Error> {
    let mut content = fs::read(path).map_err(Error::cannot("read", path))?;
    let Some(at) = memchr::memmem::find(&content, old.as_bytes()) else { return Ok(()) };
    content.splice(at..at + old.len(), new.bytes());

    let unwritable = Error::cannot("write", path);
    let model = fs::metadata(path).map_err(unwritable)?;
    let mut next = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path)).map_err(unwritable)?;
    let unreported: Progress = std::sync::Arc::new(drop);
    copy_permissions(next.as_file(), &model, path, &unreported)?;
    next.write_all(&content).and_then(|()| next.as_file().sync_all()).map_err(unwritable)?;
    next.persist(path).map(drop).map_err(|failure| unwritable(failure.error))
}

/// Checks that the server can safely be rebound to loopback, and returns the reason if it can't.
async fn check(server: &mut Connection, address: SocketAddr) -> Result<(), String> {
    let info = server.info().await.map_err(text)?;
    // An older server would also connect to its master from loopback, and the bus of a cluster would be unreachable.
    if !info.is_since(7, 0) || info.is_of_cluster() {
        return Err("front mode needs 7.0 or later, and doesn't support Redis Cluster".to_owned());
    }
    for option in LOCAL_ONLY {
        if server.setting(option).await.map_err(text)?.is_some_and(|value| value == "local") {
            return Err(format!("{option} is local, and in front mode every client would count as local"));
        }
    }
    if !listens_at(address).await {
        return Err(format!("the server doesn't listen at {address}, so the sidecar doesn't either"));
    }
    if !is_announced(server).await && has_sentinel(server).await.map_err(text)? {
        return Err(UNANNOUNCED.to_owned());
    }
    Ok(())
}

async fn listens_at(address: SocketAddr) -> bool {
    matches!(tokio::time::timeout(RETRY_PERIOD, TcpStream::connect(address)).await, Ok(Ok(_)))
}

/// Returns whether the server sets `replica-announce-ip`. Without that setting, its master would list it as 127.0.0.1, and a
/// Sentinel that connects to that address would reach the master instead.
async fn is_announced(server: &mut Connection) -> bool {
    server.announced("replica-announce-ip").await.is_some()
}

async fn has_sentinel(server: &mut Connection) -> Result<bool, StoreError> {
    let (_, subscribers): (String, u64) =
        server.ask(redis::cmd("PUBSUB").arg(&["NUMSUB", SENTINEL_CHANNEL])).await?;
    Ok(subscribers > 0)
}

async fn bind(server: &mut Connection, addresses: &str) -> Result<(), String> {
    server.ask(redis::cmd("CONFIG").arg(&["SET", "bind", addresses])).await.map_err(text)
}

async fn reconnect_replicas(server: &mut Connection) -> Result<(), String> {
    server.ask(redis::cmd("CLIENT").arg(&["KILL", "TYPE", "replica"])).await.map_err(text)
}

fn text(error: StoreError) -> String {
    error.to_string()
}
