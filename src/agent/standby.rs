//! Reports what only a node's own sidecar can see of a standby or another replica: content that it can't hold, and reasons not to
//! promote it.

use std::time::{Duration, Instant};

use segue_core::PeerName;
use segue_upgrade::{
    plan::recovery,
    roles::TIMERS,
    rollback::{outages::ServerReport, queries::RepairQueries, repairs::PromotionBar},
    standby,
    state::proposal::Proposal,
    steps::Generation,
    transaction::Transaction,
};

use crate::{
    PERIOD,
    environment::host::Rules,
    failures::{report_about, report_server},
    mesh::Mesh,
    node::Node,
};

/// The reasons of the refusals that are about content, which no retry can overcome.
const OUTDATING_REFUSALS: [&str; 3] = ["loss", "newer-snapshot", "undescribed"];
/// How old a refusal may be. A replica retries within a minute, and a link that works again supersedes its refusal.
const REFUSAL_AGE_MAX: Duration = Duration::from_secs(60);
/// Maximum length of a reason, which every sidecar stores.
const REASON_CHARS_MAX: usize = 300;

/// Interval between two comparisons of a standby's settings and users with its master's. One that finds it unfit is repeated sooner.
const COMPARISON_PERIOD: Duration = Duration::from_secs(30);
const UNFIT_COMPARISON_PERIOD: Duration = Duration::from_secs(3);

pub(crate) async fn run(node: &Node, mesh: &Mesh) {
    if node.driver.is_none() {
        return;
    }
    let mut watch = BarWatch { node, mesh, last_seen: None, comparison: None };
    loop {
        node.clock.sleep(PERIOD).await;
        let state = mesh.state();
        let Some(running) = state.running().filter(|_| mesh.is_current()) else {
            watch.comparison = None;
            continue;
        };
        if let Some(standby) = standby::exposed_in_shard(running, &node.name)
            && let Some(why) = missed_content(node, running, standby)
        {
            let outdated = Proposal::StandbyOutdated { transaction: running.id, node: standby.clone(), why };
            let _logged = mesh.propose(outdated).await;
        }
        for replica in recovery::awaiting_link(running, &node.name) {
            if let Some(why) = missed_content(node, running, replica) {
                report_about(replica, mesh, running, ServerReport::Outgrown(why)).await;
            }
        }
        watch.report(running).await;
    }
}

/// Describes the content that this sidecar has kept from an old replica. Either end of its link may be the one that translates.
fn missed_content(node: &Node, running: &Transaction, replica: &PeerName) -> Option<String> {
    let master = running.topology.master_of(replica)?;
    if !is_upgraded(running, master) {
        return None;
    }
    let peer = if *replica == node.name { master } else { replica };
    let refusal = node.relay.refused_peers(REFUSAL_AGE_MAX).into_iter().find(|refusal| {
        refusal.peer.as_deref() == Some(peer)
            && OUTDATING_REFUSALS.contains(&&*refusal.reason)
            && refusal.at_unix_s >= running.started_at.0 / 1000
    });
    if let Some(refusal) = refusal {
        return Some(reason(node, &refusal.detail));
    }
    // The relay remembers the omissions of earlier upgrades too.
    let has_omitted = running.topology.forward_losses().any(|(sidecar, _)| *sidecar == node.name);
    (has_omitted && node.relay.lacking().contains(peer))
        .then(|| format!("content that {} can't hold was omitted; segue losses lists it", running.from))
}

fn reason(node: &Node, text: &str) -> String {
    node.config().hide_secrets(text).chars().take(REASON_CHARS_MAX).collect()
}

/// Keeps the agreed state informed of whether this node's server may be promoted.
struct BarWatch<'a> {
    node: &'a Node,
    mesh: &'a Mesh,
    /// The result of the previous round, if it could observe the server.
    last_seen: Option<Option<PromotionBar>>,
    /// When a standby is next compared with its master, and what the last comparison has found.
    comparison: Option<(Instant, Option<String>)>,
}

impl BarWatch<'_> {
    async fn report(&mut self, running: &Transaction) {
        let Some(repairs) = running.repairs() else { return };
        let seen = self.observe(running).await;
        // A restart bars the server until it has synced, and the latest poll may be from that time.
        let has_lasted = std::mem::replace(&mut self.last_seen, seen.clone()) == seen;
        let recorded = repairs.promotion_bars.get(&self.node.name);
        if let Some(bar) = seen.filter(|bar| has_lasted && bar.as_ref() != recorded) {
            report_server(self.node, self.mesh, running, ServerReport::Barred(bar)).await;
        }
    }

    /// Returns `None` while the server restarts or doesn't answer. It may come back with other settings.
    async fn observe(&mut self, running: &Transaction) -> Option<Option<PromotionBar>> {
        let node = self.node;
        let report = self.mesh.own_report.borrow().clone()?;
        let Some(server) =
            report.store.as_ref().filter(|it| it.error.is_none() && !running.is_changing(&node.name))
        else {
            self.comparison = None;
            return None;
        };
        if server.is_reserve && node.host.rules(&node.config()) == Rules::Missing {
            return Some(Some(PromotionBar::Unfit("its interception rules are not installed".to_owned())));
        }
        let unfit = self.compare_standby(running).await.map(PromotionBar::Unfit);
        Some(unfit.or(server.is_reserve.then_some(PromotionBar::Excluded)))
    }

    /// Returns why a switchover from the upgraded master would wait, if this node is its standby.
    async fn compare_standby(&mut self, running: &Transaction) -> Option<String> {
        let node = self.node;
        let master = running.topology.master_of(&node.name)?;
        if standby::of_shard(running, &node.name) != Some(&node.name) || !is_upgraded(running, master) {
            return None;
        }
        if self.comparison.as_ref().is_none_or(|(due_at, _)| *due_at <= node.clock.now()) {
            let (config, address) = (node.config(), node.store_of(master)?);
            let ignored = &config.upgrade.as_ref()?.ignore_settings;
            let waived = running.facts()?.waived.iter().cloned().collect();
            let compared = node.upkeep()?.obstacle_to_relief(&address, ignored, waived);
            // If a server doesn't answer, the status shows that instead.
            if let Some(Ok(obstacle)) = node.clock.timeout(TIMERS.probe, compared).await {
                let period = if obstacle.is_some() { UNFIT_COMPARISON_PERIOD } else { COMPARISON_PERIOD };
                self.comparison = Some((node.clock.now() + period, obstacle.map(|why| reason(node, &why))));
            }
        }
        self.comparison.as_ref()?.1.clone()
    }
}

fn is_upgraded(running: &Transaction, node: &PeerName) -> bool {
    running.nodes.get(node).is_some_and(|node| node.generation == Generation::New)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outdating_refusals_exist() {
        assert!(OUTDATING_REFUSALS.iter().all(|reason| segue_core::Refusal::LABELS.contains(reason)));
    }
}
