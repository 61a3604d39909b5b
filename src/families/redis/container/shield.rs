//! Keeps a converted replica that hasn't synced from being emptied or promoted. Without the conversion, it wouldn't be running.
//!
//! * A replica flushes its data before it finds that it can't read its master's snapshot, unless `repl-diskless-load` is `swapdb`.
//!   That needs memory for two data sets, so it is set only while a sync may be unreadable and the sidecar can't refuse the link.
//! * Sentinel regards a replica that has never been linked as up to date, unless its `replica-priority` is 0.

use std::{path::Path, time::Duration};

use segue_config::StoreAddress;
use segue_family_redis::{
    connection::{Connection, StoreError},
    info::Info,
};
use segue_store::{directory::NodeDirectory, driver::ConnectOptions, switchover::parking_address};
use tokio::time::{Instant, sleep};

use crate::{
    converted::Converted,
    overrides::{Override, Overrides},
    prepare::{Master, examine_at},
    ready,
};

const KEEPS_DATA: Override = Override { name: "repl-diskless-load", value: "swapdb" };
const NEVER_PROMOTED: Override = Override { name: "replica-priority", value: "0" };
/// Interval between attempts while the server starts. It is short because a replica requests its sync at once.
const START_PERIOD: Duration = Duration::from_millis(10);
const POLL_PERIOD: Duration = Duration::from_millis(250);
/// Interval while nothing is urgent. In Compose, the conversion may even come after the sidecar's start.
const IDLE_PERIOD: Duration = Duration::from_secs(3);
const UNPROTECTED: &str = "the sidecar can't protect this converted server; if it can't sync, stop it before a failover promotes it";

pub struct Shield<'a> {
    pub directory: &'a NodeDirectory,
    pub state_dir: &'a Path,
    /// Whether the server's link to its master passes through this sidecar, which it doesn't in front mode.
    pub sees_link: bool,
    /// The directory that `prepare` converts, if it is known.
    pub data_dir: Option<&'a Path>,
}

impl Shield<'_> {
    /// Protects the server whenever its files have been converted.
    pub async fn keep(&self) {
        let mut overrides = Overrides::read(self.state_dir, self.data_dir);
        let mut failures_in_a_row = 0_u64;
        loop {
            let mut pause = IDLE_PERIOD;
            if self.note().is_some() || !overrides.is_empty() {
                let Ok(own) = self.directory.own_options().await else { return };
                let began_at = Instant::now();
                let watched = self.watch(&own, &mut overrides).await;
                if began_at.elapsed() >= IDLE_PERIOD + own.limit {
                    failures_in_a_row = 0;
                }
                match watched {
                    Ok(()) => {}
                    Err(error) if is_restarting(&error, began_at.elapsed()) => pause = self.start_period(),
                    Err(error) => {
                        failures_in_a_row += 1;
                        // The sidecar may still have been looking for the right login.
                        if failures_in_a_row == 2 {
                            tracing::warn!(%error, "{UNPROTECTED}");
                        }
                    }
                }
            }
            sleep(pause).await;
        }
    }

    /// Returns once the note is gone, and the server has its own settings again.
    async fn watch(&self, own: &ConnectOptions, overrides: &mut Overrides) -> Result<(), StoreError> {
        let mut server = Connection::open(own).await?;
        overrides.resume(&mut server, &[KEEPS_DATA, NEVER_PROMOTED]).await?;
        let mut is_unlinked = false;
        while let Some(note) = self.note() {
            let info = server.info().await?;
            // A server doesn't accept these settings while it loads.
            if info.is_set("loading") || info.is_set("async_loading") {
                sleep(if is_unlinked { POLL_PERIOD } else { self.start_period() }).await;
                continue;
            }
            let mut protection = Vec::new();
            if let Some(address) = awaited_master(&info) {
                // The sync may arrive before the master's answer.
                if !is_unlinked && !self.sees_link {
                    overrides.impose(&mut server, KEEPS_DATA).await?;
                }
                is_unlinked = true;
                let unlinked = Unlinked {
                    master: self.examine(&ConnectOptions { address, ..own.clone() }, &note).await,
                    is_outdated: !note.has_served && has_never_linked(&info),
                };
                protection = unlinked.protection();
            } else {
                is_unlinked = false;
            }
            for Override { name, value } in overrides.apply(&mut server, &protection).await? {
                tracing::warn!(
                    "this converted replica is not in sync, so {name} is {value} until it is; if its master is gone for good, \
                     REPLICAOF NO ONE promotes it with its outdated data"
                );
            }
            let is_idle = self.sees_link && note.has_served && !is_unlinked;
            sleep(if is_idle { IDLE_PERIOD } else { POLL_PERIOD }).await;
        }
        overrides.apply(&mut server, &[]).await.map(drop)
    }

    fn note(&self) -> Option<Converted> {
        Converted::find(self.data_dir?)
    }

    async fn examine(&self, master: &ConnectOptions, note: &Converted) -> Master {
        if self.sees_link { Master::Translated } else { examine_at(master, &note.release).await }
    }

    const fn start_period(&self) -> Duration {
        if self.sees_link { POLL_PERIOD } else { START_PERIOD }
    }
}

/// A connection that is closed at once indicates another problem, such as TLS.
fn is_restarting(error: &StoreError, connected_for: Duration) -> bool {
    match error {
        StoreError::Dial(_) => true,
        StoreError::Redis(error) if error.is_io_error() => connected_for >= POLL_PERIOD,
        StoreError::Redis(error) => error.code() == Some("LOADING"),
        _ => false,
    }
}

/// Returns the master with which a replica is trying to sync.
fn awaited_master(server: &Info) -> Option<StoreAddress> {
    server.follows().filter(|master| !ready::serves(server) && *master != parking_address())
}

/// A converted replica whose link is down.
struct Unlinked {
    master: Master,
    /// Whether its data is still that of the conversion.
    is_outdated: bool,
}

impl Unlinked {
    fn protection(&self) -> Vec<Override> {
        let mut needed = Vec::new();
        if matches!(self.master, Master::Unreadable(_) | Master::Unknown(_)) {
            needed.push(KEEPS_DATA);
        }
        if self.is_outdated {
            needed.push(NEVER_PROMOTED);
        }
        needed
    }
}

/// Such a replica reports that its link has been down for -1 seconds, or before 6.2 since 1970.
fn has_never_linked(replica: &Info) -> bool {
    const FIELD: &str = "master_link_down_since_seconds";
    replica.get(FIELD) == Some("-1") || replica.number(FIELD) > replica.number("uptime_in_seconds") + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_barred_from_a_failover_for_as_long_as_it_has_only_its_converted_data() {
        let protection = |master, is_outdated| Unlinked { master, is_outdated }.protection();
        assert_eq!(protection(Master::Translated, false), []);
        assert_eq!(protection(Master::Translated, true), [NEVER_PROMOTED]);
        assert_eq!(protection(Master::Unreadable(String::new()), true), [KEEPS_DATA, NEVER_PROMOTED]);
        assert_eq!(protection(Master::Unknown(String::new()), false), [KEEPS_DATA], "its master has failed");
    }

    #[test]
    fn a_replica_that_has_never_been_linked_is_recognized_in_every_release() {
        for (down_since, expected) in [("-1", true), ("1790000000", true), ("0", false), ("60", false)] {
            let info =
                Info::from(format!("uptime_in_seconds:60\nmaster_link_down_since_seconds:{down_since}\n"));
            assert_eq!(has_never_linked(&info), expected, "{down_since}");
        }
    }
}
