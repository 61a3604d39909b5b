//! Reconnects this node's replica if its link bypasses the sidecars, and the translation at either end needs them.
//!
//! Interception applies only to new connections, so a link stays direct if it is older than the rules, or was made while a sidecar
//! was down. The replica resumes from its master's backlog.

use std::time::{Duration, Instant};

use segue_api::{settings::NodeSettings, upgrade::LinkState};
use segue_core::{PeerName, Verdict};
use segue_upgrade::{roles::TIMERS, state::State};

use super::own_settings;
use crate::{
    PERIOD,
    environment::host::Rules,
    mesh::{
        Mesh,
        report::{IDLE_PERIOD, NodeReport, REPORT_AGE_MAX, ReceivedReport, link_state},
        supplement::Supplement,
    },
    node::Node,
};

/// Interval between looks at the master's report, each of which may cost a request to etcd.
const CHECK_PERIOD: Duration = PERIOD.saturating_mul(2);
/// Interval between attempts, which leaves time for the reports to show the new link.
const ATTEMPT_PERIOD: Duration = Duration::from_secs(10);
/// Number of times that a link is closed. If it is still direct then, the rules don't cover it.
const ATTEMPTS_MAX: u32 = 3;

#[derive(Default)]
pub struct DirectLink {
    checked_at: Option<Instant>,
    attempts: Attempts,
}

/// What the reports show about this node's link to its master.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sighting {
    Relayed,
    /// The link is down or lagging, or a report is missing.
    Unclear,
    Direct {
        is_needed: bool,
    },
}

#[derive(Default)]
struct Attempts {
    was_direct: bool,
    count: u32,
    last_at: Option<Instant>,
}

impl Attempts {
    /// Returns whether to close the link now. One sighting isn't enough, because a relayed link that is reconnecting can look direct.
    fn are_due(&mut self, sighting: Sighting, now: Instant) -> bool {
        let was_direct = std::mem::replace(&mut self.was_direct, matches!(sighting, Sighting::Direct { .. }));
        if matches!(sighting, Sighting::Relayed | Sighting::Direct { is_needed: false }) {
            (self.count, self.last_at) = (0, None);
        }
        let has_rested = self.last_at.is_none_or(|at| now.saturating_duration_since(at) >= ATTEMPT_PERIOD);
        let is_due = sighting == Sighting::Direct { is_needed: true }
            && was_direct
            && has_rested
            && self.count < ATTEMPTS_MAX;
        if is_due {
            (self.count, self.last_at) = (self.count + 1, Some(now));
        }
        is_due
    }
}

impl DirectLink {
    pub async fn reconnect_if_needed(&mut self, node: &Node, mesh: &Mesh, state: &State) {
        // The steps of an upgrade rely on the links that their gates have seen.
        let has_steps = state.running().is_some_and(|running| running.unfinished().next().is_some());
        if has_steps || self.checked_at.is_some_and(|at| node.clock.since(at) < CHECK_PERIOD) {
            return;
        }
        self.checked_at = Some(node.clock.now());
        let Some(own) = mesh.own_report.borrow().clone() else { return };
        let (Some(master), Some(settings)) = (&own.follows, own_settings(node, state)) else { return };
        let remedy = manual_remedy(node, master);
        let can_help = remedy.is_none();
        node.translation_obstacles.lock().direct_link_remedy = remedy;
        let Some(upkeep) = node.upkeep() else { return };
        if !can_help {
            return;
        }

        let sighting = sight(node, mesh, (&own, &settings), master).await.unwrap_or(Sighting::Unclear);
        if !self.attempts.are_due(sighting, node.clock.now()) {
            return;
        }
        let attempt = self.attempts.count;
        match node.clock.timeout(TIMERS.probe, upkeep.reconnect_to_master()).await {
            Some(Ok(())) => {
                tracing::info!(%master, attempt, "the server's link bypassed the sidecars, and is reconnected through them");
            }
            Some(Err(error)) => {
                tracing::warn!(%master, attempt, %error, "the server's direct link can't be closed")
            }
            None => {
                tracing::warn!(%master, attempt, "the server didn't answer the request to close its direct link")
            }
        }
    }
}

/// Returns what an operator has to do about a direct link, if a new connection would be direct too.
fn manual_remedy(node: &Node, master: &PeerName) -> Option<String> {
    let config = node.config();
    if let Some(dial) = config.peer(master).and_then(|peer| peer.dial.as_ref()) {
        return Some(format!("make its server replicate from {dial}"));
    }
    (node.host.rules(&config) == Rules::Missing)
        .then(|| "install its interception rules with segue deploy or segue intercept install".to_owned())
}

async fn sight(
    node: &Node,
    mesh: &Mesh,
    (own, settings): (&NodeReport, &NodeSettings),
    master: &PeerName,
) -> Option<Sighting> {
    let traffic = own.traffic.as_ref()?;
    if traffic.replicas.contains_key(&*node.name) {
        return Some(Sighting::Relayed);
    }
    // A replica that lags might not find its offset in the backlog any more.
    if !own.store.as_ref()?.is_in_sync(node.lag_bytes_max()) {
        return None;
    }
    let (of_master, master_settings) = fresh_report(node, mesh, master).await?;
    match link_state(&node.name, traffic, of_master.traffic.as_ref()) {
        LinkState::Translated | LinkState::PassedThrough => Some(Sighting::Relayed),
        LinkState::Down | LinkState::Unknown => None,
        LinkState::Bypassing => {
            let [from, to] =
                [&of_master, own].map(|report| report.store.as_ref()?.release.as_ref()?.parse().ok());
            let needs_rewrite = node.relay.protocol().verdict(&from?, &to?) == Verdict::Rewrite;
            let is_needed = settings.need_link_with(master, needs_rewrite)
                || master_settings.is_some_and(|settings| settings.need_link_with(&node.name, needs_rewrite));
            Some(Sighting::Direct { is_needed })
        }
    }
}

async fn fresh_report(node: &Node, mesh: &Mesh, of: &PeerName) -> Option<(NodeReport, Option<NodeSettings>)> {
    if !node.clock.timeout(TIMERS.probe, mesh.consensus.fetch_reports(Some(of))).await? {
        return None;
    }
    let raw = mesh.consensus.reports().into_iter().find(|raw| raw.node == *of)?;
    let received = ReceivedReport::parse(&raw, IDLE_PERIOD + REPORT_AGE_MAX)?;
    let Supplement { settings, .. } = serde_json::from_slice(&raw.body).ok()?;
    received.is_fresh.then_some((received.report, settings))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEEDED: Sighting = Sighting::Direct { is_needed: true };

    /// Returns the seconds at which the link is closed, given one sighting a second.
    fn closed_at(sightings: &[Sighting]) -> Vec<u64> {
        let (start, mut attempts) = (Instant::now(), Attempts::default());
        let timed = (0..).zip(sightings);
        let due =
            timed.filter(|(at_s, sighting)| attempts.are_due(**sighting, start + Duration::from_secs(*at_s)));
        due.map(|(at_s, _)| at_s).collect()
    }

    #[test]
    fn a_link_is_closed_only_if_it_is_needed_and_was_seen_twice() {
        let unneeded = Sighting::Direct { is_needed: false };
        assert!(closed_at(&[unneeded; 5]).is_empty());
        assert!(closed_at(&[Sighting::Relayed, NEEDED, Sighting::Unclear, NEEDED]).is_empty());
        assert_eq!(closed_at(&[unneeded, NEEDED]), [1]);
    }

    #[test]
    fn a_link_that_stays_direct_is_left_alone_after_the_last_attempt() {
        let mut sightings = vec![NEEDED; 60];
        sightings.extend([Sighting::Relayed, NEEDED, NEEDED]);
        assert_eq!(closed_at(&sightings), [1, 11, 21, 62]);
    }
}
