//! The layout that the survey of the servers reveals, from which `check --live` plans as an upgrade would.

use std::collections::BTreeSet;

use segue_agent::checks::{Outline, Server};
use segue_api::standby::StandbyChoice;
use segue_config::{Config, Upgrade};
use segue_core::{PeerName, Release};
use segue_store::{
    control::Store,
    driver::{Shard, StoreStatus},
};
use segue_upgrade::{
    plan::order,
    standby,
    steps::Timestamp,
    strategy::UpgradeStrategy,
    topology::{NodeView, Role, Topology},
    transaction::Transaction,
};

/// The observed state of a server that responded.
pub struct Seen {
    pub node: PeerName,
    pub release: Option<Release>,
    pub is_master: bool,
    pub is_linked: bool,
    /// Whether its settings exclude it from failovers.
    pub is_reserve: bool,
    /// The node from which it replicates, if this node's config identifies that.
    pub source: Option<PeerName>,
}

#[derive(Default)]
pub struct Layout {
    pub seen: Vec<Seen>,
    /// The shards of a sharded cluster. The list is empty if they can't be read.
    pub shards: Option<Vec<Shard>>,
    /// Whether managers, such as Sentinels, monitor any of the servers.
    pub is_watched: bool,
}

impl Layout {
    /// Returns the topology of the servers that responded. They are ordered by name, as nodes without a `number` are.
    pub fn topology(&self, manager_hosts: &[PeerName]) -> Topology {
        let member = |server: &Seen| {
            let view = NodeView {
                number: 0,
                role: if server.is_master { Role::Master } else { Role::Secondary },
                reachable: true,
                in_sync: server.is_master || server.is_linked,
                offset: 0,
                shard: None,
                hosts_manager: manager_hosts.contains(&server.node),
            };
            (server.node.clone(), view)
        };
        let mut topology =
            Topology { members: self.seen.iter().map(member).collect(), ..Topology::default() };
        segue_agent::leader::shards::place(&mut topology, self.shards.as_deref().unwrap_or_default(), None);
        topology
    }

    /// Returns the part that this node's server would have in an upgrade with the configured strategy.
    pub async fn own_part<'a>(
        &self,
        config: &Config,
        Upgrade { strategy, .. }: &Upgrade,
        standby: &StandbyChoice,
        driver: &'a dyn Store,
        own: &'a StoreStatus,
    ) -> Server<'a> {
        if self.is_watched && strategy.batch > 1 {
            let _reported_by_its_check = driver.managers().find().await;
        }
        let topology = self.topology(&driver.managers().hosts().await);
        let batches = self.batches_with_standbys(&topology, strategy, standby);
        let outline = Outline {
            topology: &topology,
            batches: &batches.unwrap_or_else(|| order::batches(&topology, strategy)),
            chained: self.chained(&topology),
            master_keeps_role: strategy.master_restart.is_some(),
        };
        let planned = Server::in_outline(&outline, &config.node.id, driver, own);
        let is_group_partial = self.seen.len() <= config.peers.len();
        Server { has_shards: self.shards.is_some(), is_watched: self.is_watched, is_group_partial, ..planned }
    }

    /// Returns `None` if the upgrade would have no standbys, or couldn't begin.
    fn batches_with_standbys(
        &self,
        topology: &Topology,
        strategy: &UpgradeStrategy,
        choice: &StandbyChoice,
    ) -> Option<Vec<Vec<PeerName>>> {
        let StandbyChoice::Among(named) = choice else { return None };
        // The releases have no influence on the batches.
        let release = self.seen.iter().find_map(|server| server.release.clone())?;
        let releases = (release.clone(), release);
        let (mut plan, _) =
            Transaction::begin(0, releases, strategy.clone(), topology.clone(), Timestamp(0)).ok()?;
        let reserves = self.seen.iter().filter(|server| server.is_reserve).map(|server| server.node.clone());
        let standbys = standby::choice::choose(&plan, named, &reserves.collect()).ok()?;
        standby::schedule_last(&mut plan, &standbys);
        Some(plan.batches)
    }

    fn chained(&self, topology: &Topology) -> BTreeSet<&PeerName> {
        let is_replica = |node: &PeerName| topology.members.contains_key(node) && !topology.is_master(node);
        let chained = self.seen.iter().filter(|server| server.source.as_ref().is_some_and(is_replica));
        chained.map(|server| &server.node).collect()
    }
}
