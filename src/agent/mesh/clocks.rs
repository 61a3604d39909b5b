//! Keeps the sidecars' readings of the upgrade's clock together. After a restart, a sidecar continues from the last agreed timestamp,
//! which may be minutes old, and the times that it then reports couldn't be compared with the others'.

use std::collections::BTreeSet;

use segue_core::PeerName;
use segue_upgrade::transaction::Transaction;

use super::{
    Mesh,
    supplement::{ClockReading, Supplement},
};

impl Mesh {
    /// Catches up with the other sidecars, and returns the reading for this one's next report.
    pub fn exchange_clocks(&self) -> Option<ClockReading> {
        let state = self.state();
        let running = state.running()?;
        let status = self.status();
        // In a large cluster, only the leader reads every report.
        let reads_all = status.leads || !running.topology.is_large();
        self.catch_up(running, |node| reads_all || status.leader.as_ref() == Some(node));
        let at = self.upgrade_clock.time_of(running, self.node.clock.now());
        Some(ClockReading { transaction: running.id, at })
    }

    /// Catches up with the sidecars of this node's shard. Returns false if the time of one of them isn't known.
    pub async fn catch_up_with_shard(&self, running: &Transaction) -> bool {
        let (topology, own) = (&running.topology, &self.node.name);
        let is_peer = |node: &&PeerName| *node != own && topology.shard_of(node) == topology.shard_of(own);
        let peers: BTreeSet<_> = topology.members.keys().filter(is_peer).collect();
        for peer in &peers {
            // A report that can't be fetched counts as missing.
            let _is_fetched = self.consensus.fetch_reports(Some(peer)).await;
        }
        self.catch_up(running, |node| peers.contains(node)) == peers.len()
    }

    /// Advances the clock to the latest time that the selected nodes have reported, and returns how many have reported one.
    fn catch_up(&self, running: &Transaction, is_selected: impl Fn(&PeerName) -> bool) -> usize {
        let mut count = 0;
        for raw in self.consensus.reports().iter().filter(|raw| is_selected(&raw.node)) {
            let reading = serde_json::from_slice::<Supplement>(&raw.body).ok().and_then(|sent| sent.clock);
            if let Some(reading) = reading.filter(|reading| reading.transaction == running.id) {
                self.upgrade_clock.advance(running, reading.at.after(raw.age), self.node.clock.now());
                count += 1;
            }
        }
        count
    }
}
