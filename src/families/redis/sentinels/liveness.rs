//! Tells a living Sentinel from the replay of its hellos.
//!
//! Hellos are replicated, so a partial resync repeats those that the server has missed, even if their Sentinel has died since. One
//! that hasn't been heard lately therefore counts again only once it is seen connected to the server.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use segue_store::driver::ConnectOptions;

use super::{MISSED_AFTER, SENTINELS_MAX};
use crate::connection::{client_field, pool};

/// How long hellos must keep coming from a Sentinel whose connection can't be seen, such as one that may not name it. A replay is
/// over sooner.
const REPLAY_TIME_MAX: Duration = Duration::from_secs(10);
/// Minimum interval between two searches for the same Sentinel's connection, because a replay has many hellos.
const SEARCH_PERIOD: Duration = Duration::from_millis(500);
/// Number of characters of its run ID that a Sentinel puts into the names of its connections.
const NAMED_CHARS: usize = 8;

/// An uninterrupted series of hellos from one Sentinel.
struct Series {
    began_at: Instant,
    last_at: Instant,
    searched_at: Option<Instant>,
    is_live: bool,
}

/// The series on one subscription, by run ID.
#[derive(Default)]
pub struct Liveness(HashMap<String, Series>);

impl Liveness {
    /// Returns whether a hello that arrives `now` shows that its Sentinel is running.
    pub async fn confirms(
        &mut self,
        run_id: &str,
        now: Instant,
        is_connected: impl Future<Output = bool>,
    ) -> bool {
        self.0.retain(|_, series| now.duration_since(series.last_at) <= MISSED_AFTER);
        if self.0.len() >= SENTINELS_MAX && !self.0.contains_key(run_id) {
            return false;
        }
        let first = Series { began_at: now, last_at: now, searched_at: None, is_live: false };
        let series = self.0.entry(run_id.to_owned()).or_insert(first);
        series.last_at = now;
        series.is_live |= now.duration_since(series.began_at) >= REPLAY_TIME_MAX;
        if !series.is_live && series.searched_at.is_none_or(|at| now.duration_since(at) >= SEARCH_PERIOD) {
            series.searched_at = Some(now);
            series.is_live = is_connected.await;
        }
        series.is_live
    }
}

/// Returns whether a Sentinel is subscribed to a server. A master gets hellos only from the Sentinels themselves.
pub async fn is_connected(server: &ConnectOptions, run_id: &str) -> bool {
    if pool::info(server, "replication").await.is_ok_and(|info| info.is_master()) {
        return true;
    }
    let name = format!("sentinel-{}-pubsub", run_id.chars().take(NAMED_CHARS).collect::<String>());
    let clients = pool::ask::<String>(server, redis::cmd("CLIENT").arg(&["LIST", "TYPE", "pubsub"])).await;
    clients.is_ok_and(|clients| clients.lines().any(|line| client_field(line, "name") == Some(&name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdicts on hellos that arrive at the given seconds, from a Sentinel that is connected or not.
    async fn verdicts(hellos: &[(u64, bool)]) -> Vec<bool> {
        let (mut liveness, start) = (Liveness::default(), Instant::now());
        let mut found = Vec::new();
        for &(at_s, is_connected) in hellos {
            found.push(
                liveness.confirms("a", start + Duration::from_secs(at_s), async { is_connected }).await,
            );
        }
        found
    }

    #[tokio::test]
    async fn a_replay_is_no_sign_of_life_also_after_a_time_in_which_the_sentinel_lived() {
        assert_eq!(verdicts(&[(0, false), (0, false), (1, false)]).await, [false; 3]);
        assert_eq!(
            verdicts(&[(0, true), (2, false), (30, false), (32, true)]).await,
            [true, true, false, true]
        );
    }

    #[tokio::test]
    async fn hellos_that_outlast_any_replay_need_no_connection() {
        let last_s = REPLAY_TIME_MAX.as_secs();
        let hellos: Vec<_> = (0..=last_s).map(|at_s| (at_s, false)).collect();
        assert_eq!(verdicts(&hellos).await.iter().position(|is_live| *is_live), usize::try_from(last_s).ok());
    }
}
