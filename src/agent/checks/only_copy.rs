//! Judges whether a master that restarts in place, and so has the only copy of its data, can be stopped with proof of its last save.

use segue_api::cause_code::CauseCode;
use segue_config::Upgrade;
use segue_hosts::helper::{Request, Task};
use segue_store::{
    cause::{Cause, StepError},
    finding::{Finding, Occasion, decide},
    upkeep::{Restart, Upkeep},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    rollback::{queries::RepairQueries, revival::RevivalPart},
    steps::Generation,
    transaction::Transaction,
};

use crate::{
    environment::host::Host,
    node::{
        Node,
        change::{accepts_losses, release_of},
    },
};

/// Judges whether the stop will have its proof. Whoever will stop the server is asked, because only the host's helper may be able
/// to read the names of renamed commands.
pub async fn judge(
    host: &dyn Host,
    upgrade: &Upgrade,
    upkeep: &dyn Upkeep,
    restart: &Restart<'_>,
) -> Option<Finding> {
    match &upgrade.host {
        Some(helper) if upgrade.hooks.stop.is_built_in() => {
            let request = Request::outside_upgrade(Task::CheckOnlyCopy, restart.to.map(ToString::to_string));
            let checked = host
                .run_task(helper, Request { accepts_losses: restart.accepts_losses, ..request }, &mut drop)
                .await;
            checked.err().map(|why| Finding::harm(CauseCode::ONLY_COPY, why))
        }
        _ => upkeep.check_only_copy(restart).await,
    }
}

pub fn refusal(finding: Finding, restart: &Restart<'_>) -> Option<Cause> {
    decide([finding], Occasion::Step, |_| restart.is_waived).err().map(StepError::into_cause)
}

/// Returns `None` unless this node's server has the only copy of its data, and its driver can protect that.
pub(crate) fn restart<'a>(
    node: &'a Node,
    upgrade: &Upgrade,
    transaction: &'a Transaction,
    generation: Generation,
) -> Option<(&'a dyn Upkeep, Restart<'a>)> {
    let has_only_copy = match transaction.part_in_revival(&node.name) {
        Some(part) => part == RevivalPart::Chosen,
        // In a sharded cluster, only a master without data keeps its role.
        None => node.restarts_in_place(transaction) && !transaction.topology.has_shards(),
    };
    if !has_only_copy {
        return None;
    }
    let restart = Restart {
        to: Some(release_of(transaction, generation)),
        adapter: node.host.adapter(&upgrade.hooks.set_aside),
        accepts_losses: accepts_losses(transaction, generation),
        is_waived: transaction.waives(CauseCode::ONLY_COPY),
    };
    Some((node.upkeep()?, restart))
}

/// Returns why the stop that switches this node to `generation` would be refused.
pub(crate) async fn stop_refusal(
    node: &Node,
    upgrade: &Upgrade,
    transaction: &Transaction,
    generation: Generation,
) -> Option<Cause> {
    let (upkeep, restart) = restart(node, upgrade, transaction, generation)?;
    if restart.is_waived {
        return None;
    }
    let finding = judge(&*node.host, upgrade, upkeep, &restart).await?;
    refusal(finding.waivable_if(FormatRules::of_upgrade(transaction).has(Feature::Waivers)), &restart)
}
