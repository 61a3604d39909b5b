//! Tracks recent refusals, and applies a backoff to peers that are refused because of data on their master.
//!
//! A server reconnects every second, and each attempt could cost its master a fork and a snapshot. During its backoff, a refused
//! peer immediately gets the same refusal again. Afterwards, its session checks whether the master still has the offending
//! content, and retries only if it is gone or the master doesn't report on it. The backoff is cut short if a long-lived offending
//! key disappears.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_api::{REFUSALS_KEPT_MAX, RefusalStatus};
use segue_core::{Capabilities, Held, PeerName, Refusal, Release};

use super::step_aside::Streak;

/// Initial backoff for a refused peer. It doubles with each further refused attempt.
const BACKOFF_MIN: Duration = Duration::from_secs(2);
/// Maximum backoff for a refused peer. While the master still has the content that caused the refusal, the peer triggers at most
/// one full sync in this period. The backoff resets to [`BACKOFF_MIN`] once a peer has been connected, or has made no attempt,
/// for this long.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Maximum backoff once the key that caused a refusal is gone from the master. It is not zero because the next attempt may run
/// into another such key.
const GONE_BACKOFF_MAX: Duration = Duration::from_secs(8);
/// The time within which a second unanswered query shows that a server isn't just being restarted.
const UNANSWERED_TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum number of peers to track. When the limit is reached, the table is cleared.
const PEERS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub struct Refusals {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Recent refusals, newest first. Identical refusals are merged into one entry with a count.
    recent: VecDeque<RefusalStatus>,
    backoffs: HashMap<PeerName, Backoff>,
    /// When the backoffs were last cleared. A connection attempt that began before then was evaluated under outdated settings.
    cleared_at: Option<Instant>,
    /// The latest refusal of each peer, kept separately so that refusals of unknown dialers can't evict it.
    by_peer: HashMap<PeerName, Newest>,
    /// When each server last failed to answer a query for its release.
    unanswered: HashMap<PeerName, Instant>,
}

impl Inner {
    fn streak(&self, peer: &PeerName, reason: &str) -> Option<Streak> {
        self.by_peer.get(peer).filter(|newest| newest.status.reason == reason).map(|newest| newest.streak)
    }
}

#[derive(Debug)]
struct Newest {
    status: RefusalStatus,
    /// The peer's run of consecutive refusals for this reason.
    streak: Streak,
}

#[derive(Debug)]
struct Backoff {
    /// The refusal that caused the backoff, or `None` once the peer has connected.
    refusal: Option<Refusal>,
    refused_at: Instant,
    /// When the peer may try again or, if it has connected, when it did so.
    until: Instant,
    time: Duration,
    /// True once a later check has found the content that caused the refusal still on the master. Only then may the backoff be
    /// cut short when that content disappears; otherwise short-lived keys would make the master produce a snapshot every few
    /// seconds.
    is_lasting: bool,
    /// The release and capabilities that the peer's server reported on its first attempt after the refusal.
    store: Option<(Release, Capabilities)>,
}

/// The most recent refused connection from a peer that hasn't connected successfully since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LastRefusal {
    /// The peer is still in its backoff, so the refusal is repeated.
    Repeated(Refusal),
    /// The backoff has expired, and the peer may try again.
    Due(Refusal),
}

impl Refusals {
    pub fn record(&self, peer: Option<PeerName>, status: RefusalStatus, now: Instant) {
        let mut inner = self.inner.lock();
        if let Some(peer) = peer {
            if inner.by_peer.len() >= PEERS_MAX {
                inner.by_peer.clear();
            }
            let streak = Streak::after(inner.streak(&peer, &status.reason), now);
            inner.by_peer.insert(peer, Newest { status: status.clone(), streak });
        }
        let is_equal = |known: &RefusalStatus| {
            let key =
                |status: &RefusalStatus| (status.listen.clone(), status.peer.clone(), status.reason.clone());
            key(known) == key(&status) && known.detail == status.detail
        };
        let before = inner.recent.iter().position(is_equal).and_then(|at| inner.recent.remove(at));
        let count = status.count.saturating_add(before.map_or(0, |before| before.count));
        inner.recent.truncate(REFUSALS_KEPT_MAX.saturating_sub(1));
        inner.recent.push_front(RefusalStatus { count, ..status });
    }

    /// Starts or doubles the backoff of a peer that was refused because of data on its master. `began` is when the refused
    /// attempt started.
    pub fn back_off(&self, peer: &PeerName, refusal: &Refusal, began: Instant, now: Instant) {
        let mut inner = self.inner.lock();
        if inner.cleared_at.is_some_and(|cleared_at| began < cleared_at) {
            return;
        }
        if inner.backoffs.len() >= PEERS_MAX {
            inner.backoffs.clear();
        }
        let last = inner.backoffs.get(peer);
        let time = last.map_or(BACKOFF_MIN, |last| {
            let idle_until = if last.refusal.is_none() { now } else { began };
            let is_forgotten = idle_until.saturating_duration_since(last.until) >= BACKOFF_MAX;
            if is_forgotten { BACKOFF_MIN } else { (last.time * 2).min(BACKOFF_MAX) }
        });
        let backoff = Backoff {
            refusal: Some(refusal.clone()),
            refused_at: now,
            until: now + time,
            time,
            is_lasting: last.is_some_and(|last| last.refusal.as_ref() == Some(refusal)),
            store: None,
        };
        inner.backoffs.insert(peer.clone(), backoff);
    }

    /// Records whether the master still has the key that caused this peer's refusal. If a long-lived key is now gone, shortens
    /// the peer's backoff.
    pub fn on_held(&self, peer: &PeerName, held: &Held) {
        let mut inner = self.inner.lock();
        let Some(backoff) = inner.backoffs.get_mut(peer) else { return };
        match held {
            Held::Yes(_) | Held::Large(_) => backoff.is_lasting = true,
            Held::No if backoff.is_lasting => {
                backoff.until = backoff.until.min(backoff.refused_at + GONE_BACKOFF_MAX);
            }
            Held::No | Held::Unknown => {}
        }
    }

    /// Returns the latest refusal of a reconnecting peer. If its server has changed since, for example through an upgrade, the
    /// refusal is discarded.
    pub fn last(
        &self,
        peer: &PeerName,
        store: Option<(&Release, &Capabilities)>,
        now: Instant,
    ) -> Option<LastRefusal> {
        let mut inner = self.inner.lock();
        let backoff = inner.backoffs.get_mut(peer)?;
        match (&backoff.store, store) {
            (Some((release, capabilities)), Some(now)) if (release, capabilities) != now => {
                inner.backoffs.remove(peer);
                return None;
            }
            (None, Some((release, capabilities))) => {
                backoff.store = Some((release.clone(), capabilities.clone()));
            }
            _ => {}
        }
        let refusal = backoff.refusal.clone()?;
        Some(if now < backoff.until { LastRefusal::Repeated(refusal) } else { LastRefusal::Due(refusal) })
    }

    /// Records that a configured server hasn't answered, and returns whether that has happened recently too.
    pub(crate) fn is_unanswered_again(&self, server: &PeerName, now: Instant) -> bool {
        let before = self.inner.lock().unanswered.insert(server.clone(), now);
        before.is_some_and(|at| now.saturating_duration_since(at) <= UNANSWERED_TIME_MAX)
    }

    /// Returns the peer's current run of consecutive refusals, if they were for this reason.
    pub(crate) fn streak(&self, peer: &PeerName, reason: &str) -> Option<Streak> {
        self.inner.lock().streak(peer, reason)
    }

    /// Returns whether the peer is still in its backoff period.
    pub fn is_backing_off(&self, peer: &PeerName, now: Instant) -> bool {
        matches!(self.last(peer, None, now), Some(LastRefusal::Repeated(_)))
    }

    /// Clears all backoffs, after a change that may allow the refused peers to connect.
    pub fn clear(&self) {
        let mut inner = self.inner.lock();
        inner.backoffs.clear();
        inner.cleared_at = Some(Instant::now());
    }

    /// Clears a peer's backoff once it has connected successfully.
    pub fn on_linked(&self, peer: &PeerName, now: Instant) {
        if let Some(backoff) = self.inner.lock().backoffs.get_mut(peer) {
            (backoff.refusal, backoff.until) = (None, now);
        }
    }

    pub fn recent(&self) -> Vec<RefusalStatus> {
        self.inner.lock().recent.iter().cloned().collect()
    }

    /// Returns each peer's latest refusal if it is no older than `age_max`, sorted by peer. Refusals are discarded if
    /// `is_linked_since` reports that the peer has connected to the same listener since then.
    pub fn of_peers(
        &self,
        age_max: Duration,
        now: Instant,
        is_linked_since: impl Fn(&PeerName, &str, Instant) -> bool,
    ) -> Vec<RefusalStatus> {
        let mut inner = self.inner.lock();
        // The link that shows that the peer has recovered may end before the next call.
        inner
            .by_peer
            .retain(|peer, newest| !is_linked_since(peer, &newest.status.listen, newest.streak.last));
        let is_recent = |newest: &&Newest| now.saturating_duration_since(newest.streak.last) <= age_max;
        let mut found: Vec<_> =
            inner.by_peer.values().filter(is_recent).map(|newest| newest.status.clone()).collect();
        found.sort_by(|a, b| a.peer.cmp(&b.peer));
        found
    }
}

#[cfg(test)]
mod tests {
    use segue_core::Fact;

    use super::*;

    const REFUSAL: Refusal = Refusal::ShiftedOffsets;

    /// Refuses an attempt that started at `began`, and returns the resulting backoff in seconds.
    fn refused(refusals: &Refusals, began: Instant, now: Instant) -> u64 {
        let peer = "n2".into();
        refusals.back_off(&peer, &REFUSAL, began, now);
        (0..=61).find(|s| !refusals.is_backing_off(&peer, now + Duration::from_secs(*s))).unwrap()
    }

    #[test]
    fn each_refused_attempt_doubles_the_backoff_up_to_a_limit() {
        let refusals = Refusals::default();
        let (snapshot, mut now) = (Duration::from_secs(300), Instant::now());
        let mut backoffs = Vec::new();
        for _ in 0..7 {
            let backoff_s = refused(&refusals, now, now + snapshot);
            backoffs.push(backoff_s);
            now += snapshot + Duration::from_secs(backoff_s);
        }
        assert_eq!(backoffs, [2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(refusals.last(&"n2".into(), None, now), Some(LastRefusal::Due(REFUSAL)));
        refusals.clear();
        assert_eq!(refusals.last(&"n2".into(), None, now), None);
    }

    #[test]
    fn an_attempt_from_before_a_change_of_the_settings_starts_no_backoff() {
        let refusals = Refusals::default();
        let began = Instant::now() - Duration::from_millis(1);
        refusals.clear();
        assert_eq!(refused(&refusals, began, Instant::now()), 0);
        assert_eq!(refusals.last(&"n2".into(), None, Instant::now()), None);
        assert_eq!(refused(&refusals, Instant::now(), Instant::now()), 2);
    }

    #[test]
    fn a_backoff_begins_small_again_after_a_pause_or_a_lasting_link() {
        let refusals = Refusals::default();
        let (peer, start) = ("n2".into(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        assert_eq!(refused(&refusals, at(0), at(0)), 2);
        assert_eq!(refused(&refusals, at(62), at(62)), 2, "no attempt for a minute");
        refusals.on_linked(&peer, at(70));
        assert_eq!(refusals.last(&peer, None, at(70)), None);
        assert_eq!(refused(&refusals, at(65), at(71)), 4, "linked for a second");
        refusals.on_linked(&peer, at(80));
        assert_eq!(refused(&refusals, at(79), at(140)), 2, "linked for a minute");
    }

    #[test]
    fn a_backoff_ends_early_once_a_lasting_obstacle_is_gone() {
        let (refusals, peer): (_, PeerName) = (Refusals::default(), "n2".into());
        let mut now = Instant::now();
        let is_backing_off = |now: Instant, s| refusals.is_backing_off(&peer, now + Duration::from_secs(s));
        // Other content is refused each time, and is gone at the first question.
        for capability in ["a", "b", "c", "d", "e", "f"] {
            let refusal = Refusal::MissingCapability { capability };
            refusals.back_off(&peer, &refusal, now, now);
            refusals.on_held(&peer, &Held::No);
            now += Duration::from_secs(60);
        }
        now -= Duration::from_secs(60);
        assert!(is_backing_off(now, 31));
        refusals.on_held(&peer, &Held::Unknown);
        refusals.on_held(&peer, &Held::Large("hash".to_owned()));
        assert!(is_backing_off(now, 31));
        refusals.on_held(&peer, &Held::No);
        assert!(is_backing_off(now, 7) && !is_backing_off(now, 8));
    }

    #[test]
    fn a_store_that_has_changed_was_never_refused() {
        let (refusals, peer, now) = (Refusals::default(), "n2".into(), Instant::now());
        let capabilities = Capabilities::default().with("databases", Fact::Number(2));
        let raised = Capabilities::default().with("databases", Fact::Number(16));
        let release: Release = "redis-6.0".parse().unwrap();
        refusals.back_off(&peer, &REFUSAL, now, now);
        for known in [Some((&release, &capabilities)), None, Some((&release, &capabilities))] {
            assert_eq!(refusals.last(&peer, known, now), Some(LastRefusal::Repeated(REFUSAL)));
        }
        assert_eq!(refusals.last(&peer, Some((&release, &raised)), now), None);
        assert_eq!(refusals.last(&peer, None, now), None);
    }

    #[test]
    fn a_server_that_misses_one_query_may_just_be_restarting() {
        let (refusals, server, start) = (Refusals::default(), "n2".into(), Instant::now());
        let late = UNANSWERED_TIME_MAX * 2 + Duration::from_millis(1);
        let again = [Duration::ZERO, UNANSWERED_TIME_MAX, late];
        assert_eq!(
            again.map(|time| refusals.is_unanswered_again(&server, start + time)),
            [false, true, false]
        );
    }

    fn refusal(at_unix_s: u64, peer: Option<&str>) -> RefusalStatus {
        RefusalStatus {
            at_unix_s,
            listen: String::new(),
            peer: peer.map(str::to_owned),
            reason: "loss".into(),
            detail: String::new(),
            count: 1,
        }
    }

    #[test]
    fn only_the_newest_refusals_are_kept() {
        let refusals = Refusals::default();
        for at_unix_s in 0..100 {
            let detail = format!("key {at_unix_s}");
            refusals.record(None, RefusalStatus { detail, ..refusal(at_unix_s, None) }, Instant::now());
        }
        let recent = refusals.recent();
        assert_eq!((recent.len(), recent[0].at_unix_s), (REFUSALS_KEPT_MAX, 99));
    }

    #[test]
    fn equal_refusals_are_counted_in_the_newest() {
        let refusals = Refusals::default();
        for (at_unix_s, peer) in [(1, "n2"), (2, "n3"), (3, "n2"), (4, "n2")] {
            refusals.record(None, refusal(at_unix_s, Some(peer)), Instant::now());
        }
        let found: Vec<_> = refusals.recent().iter().map(|each| (each.at_unix_s, each.count)).collect();
        assert_eq!(found, [(4, 3), (2, 1)]);
    }

    #[test]
    fn refusals_of_unknown_dialers_do_not_displace_those_of_peers() {
        let refusals = Refusals::default();
        let now = Instant::now();
        for (at, peer) in [(1, "n3"), (2, "n2"), (3, "n2")] {
            refusals.record(Some(peer.into()), refusal(at, Some(peer)), now + Duration::from_secs(at));
        }
        for _ in 0..100 {
            refusals.record(None, refusal(4, None), now);
        }
        let within = |s| {
            let found =
                refusals.of_peers(Duration::from_secs(s), now + Duration::from_secs(4), |_, _, _| false);
            found.iter().map(|refusal| refusal.at_unix_s).collect::<Vec<_>>()
        };
        assert_eq!((within(0), within(1), within(3)), (vec![], vec![3], vec![3, 1]));
        for at in 0..=PEERS_MAX as u64 {
            let peer = format!("10.0.0.9:{at}");
            refusals.record(Some(peer.as_str().into()), refusal(at, Some(&peer)), now);
        }
        assert!(refusals.of_peers(Duration::MAX, now, |_, _, _| false).len() <= PEERS_MAX);
    }
}
