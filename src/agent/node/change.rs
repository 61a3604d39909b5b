//! What a transaction means for this node's server.

use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::{PeerName, Protocol, Release};
use segue_hosts::helper::{Request, Task};
use segue_store::{
    control::{DataPlan, Store},
    failure::PolledFiles,
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    rollback::queries::RepairQueries,
    steps::Generation,
    transaction::{Phase, Transaction},
};

use super::Node;

/// The setting with the file name of a server's snapshot.
pub const SNAPSHOT_NAME: &str = "dbfilename";

impl Node {
    /// Returns which release, old or new, this node is switching to. If it isn't switching, returns the one that it runs.
    pub fn target_generation(&self, transaction: &Transaction) -> Generation {
        let node = transaction.nodes.get(&self.name);
        node.map_or(Generation::Old, |node| node.progress.map_or(node.generation, |progress| progress.to))
    }

    /// Returns whether this node's upgrade has been completed, so that its files come from the new release.
    pub fn has_served(&self, transaction: &Transaction) -> bool {
        transaction.nodes.get(&self.name).is_some_and(|node| node.generation == Generation::New)
    }

    pub fn restarts_in_place(&self, transaction: &Transaction) -> bool {
        transaction.keeps_role(&self.name) && transaction.topology.is_master(&self.name)
    }

    pub fn polled_files(&self) -> PolledFiles {
        let known = self.upkeep().and_then(|upkeep| upkeep.last_known()).unwrap_or_default();
        let setting = |name: &str| self.polled_settings.lock().as_ref()?.get(name).cloned();
        let [snapshot, dir] = [SNAPSHOT_NAME, "dir"].map(setting);
        PolledFiles { used_log: known.used_log(), snapshot, dir, at: known.seen_at }
    }

    pub fn host_request(&self, task: Task, generation: Generation, transaction: &Transaction) -> Request {
        let known = self.upkeep().and_then(|upkeep| upkeep.last_known()).unwrap_or_default();
        Request {
            task,
            transaction: transaction.id,
            from: Some(transaction.from.to_string()),
            to: Some(transaction.to.to_string()),
            is_rollback: generation == Generation::Old,
            is_abortable: transaction.is_abortable_rollback(),
            master: self.upstream(transaction).map(|dial| dial.to_string()),
            is_only_copy: false,
            has_final_save: false,
            needs_room: false,
            doubts_load: false,
            bars_promotion: false,
            polled: self.polled_files(),
            memory_limit: known.memory_limit,
            accepts_losses: accepts_losses(transaction, generation),
            waives_proof: transaction.waives(CauseCode::ONLY_COPY),
            waives_data: transaction.waives(CauseCode::DATA_MISSING),
            waives_disk: transaction.waives(Code::DiskFull),
            waives_memory: transaction.waives(CauseCode::MEMORY)
                || transaction.waives(CauseCode::ROLLBACK_MEMORY),
            lacks_waivers: !FormatRules::of_upgrade(transaction).has(Feature::Waivers),
            waives_access: transaction.waives(CauseCode::WIDER_ACCESS),
        }
    }
}

/// Returns whether a step is restarting a node's server.
pub fn restarts_server(transaction: &Transaction, node: &PeerName) -> bool {
    transaction.is_changing(node) && transaction.keeps_role(node) || transaction.keeps_down(node)
}

/// Returns whether a node that is switching to `generation` may lose what that release can't hold.
pub fn accepts_losses(transaction: &Transaction, generation: Generation) -> bool {
    match generation {
        Generation::Old => transaction.accepts_losses(),
        Generation::New => transaction.waives(CauseCode::CONTENT),
    }
}

pub const fn release_of(transaction: &Transaction, generation: Generation) -> &Release {
    match generation {
        Generation::Old => &transaction.from,
        Generation::New => &transaction.to,
    }
}

pub const fn is_rolling_back(transaction: &Transaction) -> bool {
    matches!(transaction.phase, Phase::RollingBack { .. })
}

/// Returns whether the server's data files are kept or moved aside when it switches to the `target` release.
pub fn data_plan(
    driver: &dyn Store,
    protocol: &dyn Protocol,
    transaction: &Transaction,
    target: Generation,
) -> DataPlan {
    let reader = release_of(transaction, target);
    let writer = if target == Generation::New { &transaction.from } else { &transaction.to };
    driver.data_plan(protocol, writer, reader)
}

#[cfg(test)]
mod tests {
    use segue_redis::Redis;
    use segue_upgrade::{steps::Timestamp, strategy::UpgradeStrategy, topology::Topology};

    use super::*;

    #[test]
    fn data_that_the_other_release_can_read_is_kept() {
        for (from, to, upgrade, rollback) in [
            ("redis-6.0", "redis-8.0", DataPlan::Keep, DataPlan::SetAside),
            ("redis-7.0", "valkey-8.1", DataPlan::Keep, DataPlan::SetAside),
            ("redis-8.0", "valkey-9.1", DataPlan::SetAside, DataPlan::SetAside),
            ("valkey-9.1", "redis-8.0", DataPlan::SetAside, DataPlan::SetAside),
            ("redis-8.0", "redis-99.0", DataPlan::Keep, DataPlan::SetAside),
        ] {
            let releases = (from.parse().unwrap(), to.parse().unwrap());
            let transaction = Transaction::begin(
                1,
                releases,
                UpgradeStrategy::default(),
                Topology::of_nodes(2),
                Timestamp(0),
            )
            .unwrap()
            .0;
            let actions = [Generation::New, Generation::Old]
                .map(|to| data_plan(&segue_store::no_driver::NoDriver, &Redis, &transaction, to));
            assert_eq!(actions, [upgrade, rollback], "{from} to {to}");
        }
    }
}
