//! Has a server's data kept in files before a correction of the roles would destroy writes that only it has.

use segue_api::{cause_code::CauseCode, upgrade::NodeProblem};
use segue_core::PeerName;
use segue_upgrade::{
    roles::{
        Action, View,
        divergence::{self, DivergedCopy, Keeping},
    },
    rollback::queries::RepairQueries,
    state::proposal::Proposal,
};

use super::{Result, outdated, reconcile::RoleLoop};

impl RoleLoop<'_> {
    /// Returns the nodes whose data has to be kept before `action`.
    pub(super) fn copies_to_keep(&self, view: &View, action: &Action) -> Vec<PeerName> {
        match action {
            Action::Promote(elected) => divergence::unkept(view, &self.memory, elected),
            Action::Follow(_) if self.is_parked_with_own_writes(view) => vec![view.node.clone()],
            Action::Follow(_) | Action::Appoint(_) => Vec::new(),
        }
    }

    /// Asks the sidecars of these nodes to keep their servers' data, unless that request is already recorded.
    pub(super) async fn ask_to_keep(&self, view: &View, nodes: &[PeerName], master: &PeerName) -> Result {
        for node in nodes.iter().filter(|node| divergence::recorded_copy(view, node).is_none()) {
            let copy = DivergedCopy::due(view.server(node).ok_or_else(outdated)?, master);
            let request = Proposal::Diverged { transaction: view.transaction.id, node: node.clone(), copy };
            self.mesh.propose(request).await.map_err(|_| outdated())?;
        }
        Ok(())
    }

    /// Returns whether this node's server is a second master that is to be parked until its data is kept. That also applies
    /// while `master` is silent, because the server would sync as soon as it returns. A manager would make it sync regardless.
    pub(super) fn keeps_own_writes(&self, view: &View, master: &PeerName) -> bool {
        let transaction = &view.transaction;
        let can_keep =
            transaction.repairs().is_some() && view.manager.is_none() && self.node.upkeep().is_some();
        let is_serving = view.serving().any(|node| *node == view.node);
        can_keep && is_serving && transaction.topology.is_master(master)
    }

    /// One attempt is enough, because the shard needs its replica back, and nobody should have written to a second master.
    fn is_parked_with_own_writes(&self, view: &View) -> bool {
        let Some(own) = view.server(&view.node).filter(|own| own.is_parked) else { return false };
        let strayed = self.node.sightings.lock().strayed.clone();
        match divergence::recorded_copy(view, &view.node) {
            Some(copy) => copy.keeping == Keeping::Due,
            None => {
                view.transaction.repairs().is_some()
                    && strayed.is_some_and(|(_, stray)| stray.history == own.history)
            }
        }
    }
}

/// Describes a copy that an election is waiting for, if there is one. The problem's peer is the elected node.
pub(super) fn awaited_copy(view: &View) -> Option<NodeProblem> {
    view.servers.keys().find_map(|node| {
        let DivergedCopy { master, keeping, .. } = divergence::recorded_copy(view, node)?;
        let doubt = format!("{master} is elected, but the server of {node} may have writes that it lacks");
        let detail = match keeping {
            Keeping::Due => format!("{doubt}, which the sidecar of {node} has yet to keep in files"),
            Keeping::Failed(why) => format!("{doubt}, and they can't be kept in files: {why}"),
            Keeping::Done(_) => return None,
        };
        Some(NodeProblem { reason: CauseCode::ONLY_COPY.to_string(), peer: Some(master.to_string()), detail })
    })
}
