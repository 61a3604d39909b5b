//! Ends the recovery of a replica that can't sync any more. After a failed step it has returned to the old release, but its upgraded
//! master has accepted content that only the new one can hold.

use segue_core::PeerName;

use crate::{
    compat::Feature,
    steps::{Generation, Step},
    transaction::{NodeProgress, Transaction},
};

/// Returns the recovering replicas that are waiting for their link, if `node` is at either end of it.
pub fn awaiting_link<'a>(
    transaction: &'a Transaction,
    node: &'a PeerName,
) -> impl Iterator<Item = &'a PeerName> {
    let is_on_link =
        move |replica: &&PeerName| *replica == node || transaction.topology.master_of(replica) == Some(node);
    let busy = transaction.unfinished().map(|action| &action.node);
    busy.filter(|replica| transaction.recovery_awaits_link(replica)).filter(is_on_link)
}

impl Transaction {
    fn recovery_awaits_link(&self, name: &PeerName) -> bool {
        let Some(progress) = self.nodes.get(name).and_then(|node| node.progress) else { return false };
        (progress.to, progress.next()) == (Generation::Old, Some(Step::CatchUp))
            && self.is_on_trial()
            && self.has(Feature::Repairs)
            && self.generation(name) == Generation::Old
            && !self.topology.is_master(name)
    }

    /// Makes the upgrade a recovering replica's next task. That doesn't begin while its failure still pauses the transaction.
    pub(crate) fn give_up_recovery(&mut self, name: &PeerName, why: &str) {
        if !self.recovery_awaits_link(name) {
            return;
        }
        self.pending.retain(|pending| pending.action.node != *name);
        if let Some(node) = self.nodes.get_mut(name) {
            node.progress = Some(NodeProgress::new(Generation::New));
        }
        self.strand_by_newer_content(name);
        self.notice(
            name,
            format!(
                "it can't sync with {}, and is upgraded again when the upgrade continues: {why}",
                self.from
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::{Command, Event},
        rollback::outages::ServerReport,
        standby::tests::{NOW, begin, finish_steps, observe},
        steps::Outcome,
        strategy::UpgradeStrategy,
        topology::Topology,
        transaction::Phase,
    };

    /// Upgrades n2, and lets every installation of the new release on n1 fail, until n1 has started with the old one again.
    fn recovering() -> Transaction {
        let mut upgrade = begin(Topology::of_nodes(2), UpgradeStrategy::default(), &[]);
        while awaiting_link(&upgrade, &"n2".into()).next().is_none() {
            let action = upgrade.pending[0].action.clone();
            let fails = (&*action.node, action.step, action.generation)
                == ("n1", Step::Install, Some(Generation::New));
            let outcome = if fails { Outcome::Failed(String::new()) } else { Outcome::Done };
            upgrade.handle(Event::Ended(action.id, outcome), NOW);
        }
        observe(&mut upgrade, |topology| topology.members.get_mut("n1").unwrap().in_sync = false);
        upgrade
    }

    #[test]
    fn resume_upgrades_a_replica_that_can_no_longer_sync_with_the_old_release() {
        let mut upgrade = recovering();
        upgrade.note_server("n1".into(), ServerReport::Outgrown("a newer type".to_owned()), NOW);
        assert!(upgrade.paused.is_some() && upgrade.pending.is_empty());

        let next = upgrade.command(Command::Resume, NOW).unwrap();
        assert_eq!(next[0].step, Step::Stop, "its first gate would wait for the link");
        assert_eq!(finish_steps(&mut upgrade), "-n1");
        assert!(matches!(upgrade.phase, Phase::Upgraded { .. }));
    }

    #[test]
    fn a_rollback_keeps_its_goal() {
        let mut upgrade = recovering();
        upgrade.command(Command::Rollback { accept_losses: true }, NOW).unwrap();
        upgrade.note_server("n1".into(), ServerReport::Outgrown("a newer type".to_owned()), NOW);
        assert_eq!(upgrade.nodes["n1"].progress.unwrap().to, Generation::Old);
    }
}
