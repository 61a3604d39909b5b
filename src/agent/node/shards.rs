//! This node's view of a sharded cluster.

use std::sync::Arc;

use arc_swap::ArcSwap;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{ClusterNode, Shard},
};

/// The shards last reported by this node's server, in key range order. Empty if the server is not part of a cluster.
#[derive(Default)]
pub struct KnownShards(ArcSwap<Vec<Shard>>);

impl KnownShards {
    /// Refreshes the shard list from this node's server. Keeps the previous list if the server doesn't respond.
    pub async fn update(&self, driver: &dyn Store, nodes: &[ClusterNode]) {
        let Some(cluster) = driver.cluster() else { return };
        if let Ok(shards) = cluster.shards(nodes).await {
            self.0.store(Arc::new(shards));
        }
    }

    pub fn get(&self) -> Arc<Vec<Shard>> {
        self.0.load_full()
    }

    /// Returns the number and master of the node's shard. Shards are numbered from 1 in key range order.
    pub fn of(&self, node: &PeerName) -> Option<(u32, PeerName)> {
        let shards = self.0.load();
        let mut numbered = (1..).zip(shards.iter());
        let (number, shard) =
            numbered.find(|(_, shard)| shard.master == *node || shard.replicas.contains(node))?;
        Some((number, shard.master.clone()))
    }
}
