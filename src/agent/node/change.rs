//! What a transaction means for this node's server.

use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::Release;
use segue_hosts::helper::{Request, Task};
use segue_upgrade::{
    steps::Generation,
    transaction::{Phase, Transaction},
};

use super::Node;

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

    pub fn host_request(&self, task: Task, generation: Generation, transaction: &Transaction) -> Request {
        Request {
            task,
            transaction: transaction.id,
            from: Some(transaction.from.to_string()),
            to: Some(transaction.to.to_string()),
            is_rollback: generation == Generation::Old,
            master: self.upstream(transaction).map(|dial| dial.to_string()),
            needs_room: false,
            accepts_losses: accepts_losses(transaction, generation),
            waives_proof: transaction.waives(CauseCode::ONLY_COPY),
            waives_disk: transaction.waives(Code::DiskFull),
        }
    }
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
