//! Keeps a pod sidecar's config in step with its server by editing and reloading the config file.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use hyper::Method;
use segue_config::{Config, KnownProtocol, Secret};
use segue_container::{
    Waiver, front,
    login::{self, Found},
    originals::{self, HOW_TO_MAKE_ROOM, Reserve, Room},
    prepare::{
        Lock,
        pod::{self, Record},
    },
    ready,
    shield::Shield,
};
use segue_core::Protocol;
use segue_ops::client;
use segue_redis::Redis;
use segue_store::directory::NodeDirectory;
use tokio::sync::Mutex;
use toml::{Table, Value};

use super::server::{PodArgs, converted, link, prepared_dir, set_login, write};
use crate::cli::{Failure, node::store_access};

/// Polling interval while the server is down. `LOGIN_PERIOD` applies once it is running.
const START_PERIOD: Duration = Duration::from_millis(250);
const LOGIN_PERIOD: Duration = Duration::from_secs(3);
/// Interval between checks of what the pod's server was started with.
const RECORD_PERIOD: Duration = Duration::from_secs(1);
/// Interval between checks of the volume's free space.
const ROOM_PERIOD: Duration = Duration::from_secs(2);

/// Starts the thread that keeps a pod sidecar's config up to date with its server. If `environment` is given, the thread also
/// keeps the credentials current and holds the lock on the server's data directory.
pub(super) fn start(
    args: &PodArgs,
    config: &Config,
    file: &Path,
    environment: Option<fn(&str) -> Option<String>>,
) -> Result<(), Failure> {
    let is_needed = args.front.is_some() || environment.is_some();
    let Some(store) = config.node.store.as_ref().filter(|_| is_needed) else { return Ok(()) };
    let Some(directory) = store_access::directory(config)? else { return Ok(()) };
    let sidecar = client::Sidecar::of_config(Config::admin_client(file)?);
    let live = LiveConfig { file: file.to_owned(), sidecar, directory, editing: Mutex::default() };
    let front_address = args.front.map(|ip| SocketAddr::new(ip, store.port()));
    let args = args.clone();
    let state_dir = config.state.dir.clone();
    let keep = async move || {
        let front = async {
            let Some(address) = front_address else { return };
            let closed = live.read().ok().and_then(|mut config| config.remove("link"));
            let listener = Front { live: &live, address, closed, is_open: false };
            front::keep(&live.directory, &state_dir, listener).await;
        };
        let data_dir = prepared_dir(&state_dir);
        let shield = Shield {
            directory: &live.directory,
            state_dir: &state_dir,
            sees_link: front_address.is_none(),
            data_dir: data_dir.as_deref(),
        };
        let rest = async {
            let Some(environment) = environment else { return };
            let room = keep_room(&live.directory, data_dir.as_deref(), environment);
            tokio::join!(keep_login(&live, &args, environment), room, follow_start(&live, environment));
        };
        tokio::join!(front, shield.keep(), rest);
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::failed)?;
    let spawned = thread::Builder::new().name("upkeep".to_owned()).spawn(move || runtime.block_on(keep()));
    spawned.map(drop).map_err(Failure::failed)
}

/// Holds a shared lock on the data directory so that no other pod can convert the files. This covers the server's whole lifetime,
/// because the sidecar starts before it and stops after it.
async fn hold_lock(environment: fn(&str) -> Option<String>) {
    let (Some(_), Some(dir)) = (environment("SEGUE_POD"), environment("SEGUE_DATA_DIR")) else { return };
    let lock = Lock::open(dir.as_ref());
    while !lock.try_shared() {
        tokio::time::sleep(START_PERIOD).await;
    }
    std::future::pending().await
}

/// Does the work of the server's container in a pod where that doesn't run `prepare`. Where it does, it holds the lock itself, and
/// its conversion would wait for the sidecar's.
async fn follow_start(live: &LiveConfig, environment: fn(&str) -> Option<String>) {
    if !pod::is_wrapped(&environment) {
        tokio::join!(hold_lock(environment), observe_start(live, environment));
    } else if observe_start(live, environment).await {
        hold_lock(environment).await;
    }
}

/// Follows the starts of a pod's server, which may have another release or loss policy than the pod had at first. Returns true
/// once it has started without `prepare`.
async fn observe_start(live: &LiveConfig, environment: fn(&str) -> Option<String>) -> bool {
    let Some(dir) = environment("SEGUE_DATA_DIR") else { return false };
    let read = || Record::read(&environment);
    let (mut is_degraded, mut is_noted) = (false, false);
    while let (Some(record), Ok(own)) = (read(), live.directory.own_options().await) {
        is_degraded = is_degraded || record.accepts_losses && live.edit(accept_losses).await.is_ok();
        // The server's container adds no file to a volume whose owner its image has yet to correct.
        if record.server_has_prepared && !is_noted && ready::has_loaded(&own).await {
            record.prepared_for.iter().for_each(|release| record.note_server(dir.as_ref(), release));
            is_noted = true;
        }
        // The record is read again, because the server may have started since.
        if !record.server_has_prepared
            && let Some(release) = ready::release(&own).await
            && read().is_some_and(|record| !record.server_has_prepared)
        {
            record.note_server(dir.as_ref(), &release.to_string());
            return true;
        }
        tokio::time::sleep(RECORD_PERIOD).await;
    }
    false
}

fn accept_losses(config: &mut Table, _dir: &Path) -> Result<(), String> {
    if let Some(Value::Table(translation)) = config.get_mut("translation") {
        translation.insert("loss".to_owned(), "degrade".into());
    }
    Ok(())
}

/// Keeps the originals of conversions out of the way of the server's data, however that grows.
async fn keep_room(
    directory: &NodeDirectory,
    data_dir: Option<&Path>,
    environment: fn(&str) -> Option<String>,
) {
    let Some(dir) = data_dir.filter(|_| !Waiver::DiskFull.is_given(&environment)) else { return };
    let mut reported = Vec::new();
    let mut was_short = false;
    while let Ok(own) = directory.own_options().await {
        if let Ok(room) = Room::found_in(dir) {
            if room.expendable_bytes > 0 && ready::has_loaded(&own).await {
                let messages = originals::make_room(dir, &room, Reserve::Growth);
                // A deletion that fails is repeated, but logged only once.
                messages
                    .iter()
                    .filter(|message| !reported.contains(*message))
                    .for_each(|message| tracing::info!("{message}"));
                reported = messages;
            }
            let shortage = room.shortage();
            if let Some(shortage) = shortage.as_ref().filter(|_| !was_short) {
                tracing::warn!("{shortage}: {HOW_TO_MAKE_ROOM}");
            }
            was_short = shortage.is_some();
        }
        tokio::time::sleep(ROOM_PERIOD).await;
    }
}

/// Keeps the sidecar configured with whichever of the container's credentials the server accepts. If it rejects all of them,
/// translation is turned off and traffic passes through unchanged, unless the server's files were converted.
async fn keep_login(live: &LiveConfig, args: &PodArgs, environment: fn(&str) -> Option<String>) {
    let mut applied = None;
    let mut warn_at = Some(Instant::now() + super::SERVER_WAIT);
    while let Ok(own) = live.directory.own_options().await {
        let Ok(access) = args.access(&environment) else {
            tokio::time::sleep(LOGIN_PERIOD).await;
            continue;
        };
        let found = login::find(&own, &access.logins).await;
        if matches!(found, Found::NoServer | Found::NoAnswer) {
            if applied.is_none() && warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!("nothing is translated, because no server answers at {}", own.address);
            }
            tokio::time::sleep(if found == Found::NoServer { START_PERIOD } else { LOGIN_PERIOD }).await;
            continue;
        }
        let steps_aside =
            matches!(found, Found::Refused(_)) && live.file.parent().and_then(converted).is_none();
        let wanted = DesiredSettings { found, sentinel_password: access.sentinel_password, steps_aside };
        if applied.as_ref() != Some(&wanted) {
            match live.edit(|config, dir| apply(config, dir, &wanted)).await {
                Ok(()) => {
                    if let Found::Refused(why) = &wanted.found
                        && steps_aside
                    {
                        tracing::warn!(
                            "nothing is translated, because {why}; set SEGUE_PASSWORD in the server's container"
                        );
                    }
                    applied = Some(wanted);
                }
                Err(error) => tracing::debug!(error, "the login can't be changed yet"),
            }
        }
        tokio::time::sleep(LOGIN_PERIOD).await;
    }
}

/// What the sidecar's config should reflect.
#[derive(PartialEq)]
struct DesiredSettings {
    found: Found,
    sentinel_password: Option<Secret>,
    steps_aside: bool,
}

fn apply(config: &mut Table, dir: &Path, wanted: &DesiredSettings) -> Result<(), String> {
    let DesiredSettings { found, sentinel_password, steps_aside } = wanted;
    if let Some(Value::Table(translation)) = config.get_mut("translation") {
        translation.remove("mode");
        translation.extend(steps_aside.then(|| ("mode".to_owned(), "off".into())));
    }
    if let (Found::Accepted(login), Some(Value::Table(node))) = (found, config.get_mut("node")) {
        set_login(node, dir, login.as_ref(), sentinel_password.as_ref())
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A handle for editing and reloading the running sidecar's config file.
struct LiveConfig {
    file: PathBuf,
    sidecar: client::Sidecar,
    /// Connection settings for this thread's own use, refreshed whenever the config file is edited.
    directory: NodeDirectory,
    editing: Mutex<()>,
}

impl LiveConfig {
    fn read(&self) -> Result<Table, String> {
        let text = fs::read_to_string(&self.file).map_err(|error| error.to_string())?;
        text.parse().map_err(|error: toml::de::Error| error.to_string())
    }

    /// Edits the config file and has the sidecar reload it. A rejected change is reverted so that it doesn't block later edits.
    async fn edit(&self, change: impl FnOnce(&mut Table, &Path) -> Result<(), String>) -> Result<(), String> {
        let _one_at_a_time = self.editing.lock().await;
        let before = self.read()?;
        let mut config = before.clone();
        change(&mut config, self.file.parent().unwrap_or(Path::new(".")))?;
        write(&self.file, &config.to_string()).map_err(|error| error.to_string())?;
        if let Err(error) = client::request(&self.sidecar, Method::PUT, "/v1/config/reload", Vec::new()).await
        {
            write(&self.file, &before.to_string()).map_err(|error| error.to_string())?;
            return Err(error.to_string());
        }
        let redis: &dyn Protocol = &Redis;
        let loaded =
            Config::load(&self.file, &[KnownProtocol::from(redis)]).map_err(|error| error.to_string())?;
        self.directory.replace(&Config { intercept: None, ..loaded });
        Ok(())
    }
}

/// Opens and closes the sidecar's listener on the server's address in front mode.
struct Front<'a> {
    live: &'a LiveConfig,
    address: SocketAddr,
    /// The placeholder `link` entry from the original config, which is put back while the sidecar isn't listening on the server's
    /// address.
    closed: Option<Value>,
    is_open: bool,
}

impl front::Listener for Front<'_> {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn is_open(&self) -> bool {
        self.is_open
    }

    async fn set(&mut self, is_open: bool) -> Result<(), String> {
        if is_open != self.is_open {
            let wanted = if is_open { Some(link(self.address)) } else { self.closed.clone() };
            let change = |config: &mut Table, _: &Path| {
                config.extend(wanted.map(|link| ("link".to_owned(), link)));
                Ok(())
            };
            self.live.edit(change).await?;
            self.is_open = is_open;
        }
        Ok(())
    }
}
