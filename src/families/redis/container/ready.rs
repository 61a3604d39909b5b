//! Decides whether a rollout may continue to the next server.
//!
//! The rollout is held back only if a replica is known to be missing its master's data, since that replica may soon be the only
//! server left. Cases that Segue can't determine are left to the pod's own probes, unless it has converted the server's files.
//! A replica never waits long for a master that is down, because a StatefulSet may create that pod only once this one is ready.

use std::time::Duration;

use segue_base::poll::Poller;
use segue_core::Release;
use segue_family_redis::{
    assess,
    connection::{Connection, StoreError},
    info::Info,
};
use segue_ops::{Event, Progress};
use segue_store::driver::ConnectOptions;

use crate::converted::Converted;

/// Grace period after startup during which a replica may be disconnected for no apparent reason. The DNS name of a rescheduled
/// pod may not resolve yet, and masters delay full syncs.
pub(crate) const MASTER_WAIT: Duration = Duration::from_secs(15);
/// Interval between two readiness probes of a pod.
pub(crate) const PROBE_PERIOD: Duration = Duration::from_secs(3);
const START_POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// The rollout must wait. Holds the reason.
    NotReady(String),
    /// The server isn't accepting connections. Holds the error.
    NoServer(String),
    /// The server is a replica, and has no master to sync from. Holds the explanation.
    NoMaster(String),
    /// Readiness couldn't be determined. Holds the reason.
    Unknown(String),
}

/// What decides whether a server that isn't known to be ready holds up the rollout.
pub struct Situation {
    /// The note that the server's files were converted.
    pub converted: Option<Converted>,
    /// False in a pod that is so old that it may have no server at all.
    pub expects_server: bool,
    pub accepts_losses: bool,
}

/// Decides whether the rollout may continue, and records the first time that a converted server is ready.
///
/// # Errors
/// The reason to wait.
pub async fn decide(own: &ConnectOptions, situation: Situation, progress: &Progress) -> Result<(), String> {
    let Situation { converted, expects_server, accepts_losses } = situation;
    let unproven = converted.as_ref().filter(|converted| !converted.has_served);
    match (check(own).await, unproven) {
        (Readiness::Ready, _) => {
            match converted {
                Some(converted) if has_readable_master(own).await => converted.forget(),
                Some(converted) => converted.mark_served(),
                None => {}
            }
            match overflow(own).await {
                Some(harm) if !accepts_losses => Err(format!(
                    "the replica {harm}. Raise maxmemory, return to the previous image, or accept that with the annotation segue/loss=degrade on the pod's template"
                )),
                _ => Ok(()),
            }
        }
        (Readiness::NoServer(reason) | Readiness::Unknown(reason), Some(converted)) => Err(format!(
            "{reason}. Its files were converted, so the rollout waits until it is seen in sync or as the master. A replica falls behind \
             meanwhile, so don't let a failover promote it. To continue at the risk that a newer master empties it, delete {}",
            converted.file.display()
        )),
        (Readiness::NotReady(reason), _) => Err(reason),
        (Readiness::NoServer(reason), None) if expects_server => Err(reason),
        // Without a master, a converted replica stays unproven, so its sidecar keeps it from being emptied or promoted.
        (Readiness::NoMaster(reason), _)
        | (Readiness::NoServer(reason) | Readiness::Unknown(reason), None) => {
            progress(Event::Warning(format!("{reason}; Segue doesn't hold up the rollout")));
            Ok(())
        }
    }
}

/// If the server isn't listening yet, waits until it is ready or the next probe is due. A probe that failed at once would keep the
/// pod out of its Service until then. An unknown readiness doesn't end the wait, because the sidecar may yet find the password.
pub async fn await_start(own: &ConnectOptions) {
    let poller = Poller::new(PROBE_PERIOD, START_POLL_PERIOD);
    if matches!(Connection::open(own).await, Err(StoreError::Dial(_))) {
        while poller.again().await && check(own).await != Readiness::Ready {}
    }
}

/// The state of a replica's master.
enum Master {
    Serves(Info),
    /// The master is unreachable, or is itself a replica without a link.
    Down,
    /// The master accepts connections, but can't be queried, as when it rejects the sidecar's credentials.
    Unknown,
}

pub async fn check(own: &ConnectOptions) -> Readiness {
    let info = match read(own).await {
        Ok(info) => info,
        Err(error @ StoreError::Dial(_)) => {
            return Readiness::NoServer(format!("the server at {} does not answer: {error}", own.address));
        }
        Err(error) if error.is_refused_login() => {
            return Readiness::Unknown(format!(
                "the server refuses the login ({error}): set SEGUE_PASSWORD in its container"
            ));
        }
        Err(error) => {
            return Readiness::Unknown(format!("the server at {} can't be queried: {error}", own.address));
        }
    };
    let Some(address) = info.follows().filter(|_| info.is_set("loading") || !serves(&info)) else {
        return Readiness::Ready;
    };
    let master = match read(&ConnectOptions { address, ..own.clone() }).await {
        Ok(master) if serves(&master) => Master::Serves(master),
        Ok(_) | Err(StoreError::Dial(_)) => Master::Down,
        Err(_) => Master::Unknown,
    };
    judge(&info, &master)
}

/// Determines the readiness of a replica that is not in sync with its master.
fn judge(replica: &Info, master: &Master) -> Readiness {
    let address = replica.follows().map(|address| address.to_string()).unwrap_or_default();
    let release = |info: &Info| {
        info.version().map(|version| format!("{} {}", version.store, version.version)).unwrap_or_default()
    };
    let is_starting = replica.number("uptime_in_seconds") < MASTER_WAIT.as_secs();
    match master {
        _ if replica.is_set("loading") => Readiness::NotReady("the replica is loading its data".to_owned()),
        Master::Serves(master) if is_starting || release(master) != release(replica) => {
            Readiness::NotReady(format!(
                "the replica ({}) is not in sync with its master {address} ({})",
                release(replica),
                release(master)
            ))
        }
        _ if replica.is_set("master_sync_in_progress") => {
            Readiness::NotReady(format!("the replica is not in sync with its master {address} yet"))
        }
        Master::Down | Master::Unknown if is_starting => {
            Readiness::NotReady(format!("the replica is waiting for its master {address}"))
        }
        Master::Down => Readiness::NoMaster(format!("the master {address} is down")),
        // During a change of password, the master is the next to be replaced.
        Master::Unknown => {
            Readiness::Unknown(format!("the master {address} doesn't answer or refuses the login"))
        }
        Master::Serves(_) => {
            Readiness::Unknown(format!("the replica can't sync with {address}, which runs the same release"))
        }
    }
}

/// Returns whether a replica can sync from this server, because it is either a master or connected to one.
pub(crate) fn serves(info: &Info) -> bool {
    info.status().is_some_and(|status| status.is_master || status.link_up)
}

/// Returns whether the server is in sync with a master whose snapshots it can load without translation.
pub async fn has_readable_master(own: &ConnectOptions) -> bool {
    let is_readable = async {
        let replica = read(own).await.ok().filter(serves)?;
        let master = read(&ConnectOptions { address: replica.follows()?, ..own.clone() }).await.ok()?;
        Some(master.is_readable_by(&replica.release()?))
    };
    is_readable.await.unwrap_or(false)
}

/// Describes the harm of promoting this replica, if it owes its sync to a translation and lacks the memory to be master.
pub async fn overflow(own: &ConnectOptions) -> Option<String> {
    let replica = read(own).await.ok()?;
    let usage = assess::local_usage(&replica);
    if usage.used_bytes() <= usage.limit_bytes? {
        return None;
    }
    let master = read(&ConnectOptions { address: replica.follows()?, ..own.clone() }).await.ok()?;
    if master.is_readable_by(&replica.release()?) {
        None
    } else {
        assess::overflow_by_release(&replica, &master)
    }
}

/// Returns whether the server has loaded its files. One that can't be queried is taken to have, once it accepts connections.
pub async fn has_loaded(own: &ConnectOptions) -> bool {
    read(own).await.map_or_else(|error| !matches!(error, StoreError::Dial(_)), |info| !info.is_set("loading"))
}

pub async fn release(own: &ConnectOptions) -> Option<Release> {
    read(own).await.ok()?.release()
}

pub(crate) async fn read(options: &ConnectOptions) -> Result<Info, StoreError> {
    Connection::open(options).await?.info().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollout_waits_only_for_a_sync_that_is_under_way_or_that_the_releases_prevent() {
        let master =
            |version: &str| Master::Serves(Info::from(format!("redis_version:{version}\nrole:master\n")));
        let cases = [
            ("uptime_in_seconds:99", master("8.0.6"), true),
            ("uptime_in_seconds:99", master("7.0.15"), false),
            ("uptime_in_seconds:99", Master::Down, false),
            ("uptime_in_seconds:99", Master::Unknown, false),
            ("uptime_in_seconds:14", master("7.0.15"), true),
            ("uptime_in_seconds:14", Master::Down, true),
            ("uptime_in_seconds:14", Master::Unknown, true),
            ("uptime_in_seconds:15", Master::Down, false),
            ("uptime_in_seconds:99\nmaster_sync_in_progress:1", Master::Down, true),
            ("uptime_in_seconds:99\nloading:1", master("7.0.15"), true),
        ];
        for (state, master, waits) in cases {
            let replica = Info::from(format!(
                "redis_version:7.0.15\nrole:slave\nmaster_host:db\nmaster_port:1\n{state}\n"
            ));
            let readiness = judge(&replica, &master);
            assert_eq!(matches!(readiness, Readiness::NotReady(_)), waits, "{state}: {readiness:?}");
        }
    }
}
