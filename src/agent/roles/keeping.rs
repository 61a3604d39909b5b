//! Has a server's data kept in files before a correction of the roles would destroy writes that only it has.

use segue_api::{cause_code::CauseCode, upgrade::NodeProblem};
use segue_core::PeerName;
use segue_upgrade::{
    roles::{
        Action, Memory, View,
        divergence::{self, DivergedCopy, Keeping},
        tenure::StrayHistory,
    },
    rollback::queries::RepairQueries,
    state::{EntryResponse, proposal::Proposal},
};

use super::{Result, Roles, outdated, reconcile::RoleLoop, require};

impl Roles {
    /// Asks the sidecars of these nodes to keep their servers' data, unless that request is already recorded.
    async fn ask_to_keep(&self, view: &View, nodes: &[PeerName], master: &PeerName) -> Result {
        for node in nodes.iter().filter(|node| divergence::recorded_copy(view, node).is_none()) {
            let copy = DivergedCopy::due(view.server(node).ok_or_else(outdated)?, master);
            let request = Proposal::Diverged { transaction: view.transaction.id, node: node.clone(), copy };
            self.mesh.propose(request).await.map_err(|_| outdated())?;
        }
        Ok(())
    }
}

impl RoleLoop<'_> {
    /// Has this node's data kept if its server is a parked second master.
    pub(super) async fn ask_to_keep_own_writes(&self, polled: &View) -> Result {
        let is_due = |view: &View| {
            divergence::has_unkept_writes(view) && divergence::recorded_copy(view, &view.node).is_none()
        };
        let Some(master) = polled.transaction.topology.master().filter(|_| is_due(polled)) else {
            return Ok(());
        };
        // A second master without writes is parked only for a moment, in which the poll may have fallen.
        let view = self.roles.observe(self.driver, Some(master)).await?;
        require(is_due(&view))?;
        self.roles.ask_to_keep(&view, std::slice::from_ref(&view.node), master).await
    }

    /// Returns whether `action` has to wait until some server's data is kept.
    pub(super) async fn awaits_kept_copies(&self, view: &View, action: &Action) -> Result<bool> {
        match action {
            Action::Promote(elected) => {
                let unkept = divergence::unkept(view, &self.memory, elected);
                self.roles.ask_to_keep(view, &unkept, elected).await?;
                Ok(!unkept.is_empty())
            }
            Action::Follow(_) => Ok(divergence::has_unkept_writes(view)),
            Action::Appoint(_) => Ok(false),
        }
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

    /// Records this node's server in the agreed state if it is a second master. That has to precede the demotion, because nothing
    /// on the server shows afterwards why it is parked, or whether it was the rightful master.
    pub(super) async fn announce_demotion(&self, view: &View, is_parked: bool) -> Result {
        let View { node, transaction, .. } = view;
        // The agreed master is demoted only for a successor that the agreed state doesn't have yet.
        let is_expected = transaction.topology.is_master(node) || transaction.is_held(node);
        let own = view.server(node).filter(|own| own.is_master && !is_expected);
        let Some(own) = own.filter(|_| transaction.repairs().is_some()) else { return Ok(()) };
        let stray = StrayHistory {
            master_moves: transaction.topology.master_moves,
            history: own.history.clone(),
            branch_offset: own.branch_offset,
        };
        let announcement =
            Proposal::Strayed { transaction: transaction.id, node: node.clone(), stray, is_parked };
        require(self.mesh.propose(announcement).await == Ok(EntryResponse::Done))?;
        self.roles.check_epoch(transaction)
    }
}

/// Describes why this node's server stays parked, if an attempt to keep its writes has failed.
pub fn unkept_writes(view: &View) -> Option<NodeProblem> {
    let copy = divergence::recorded_copy(view, &view.node).filter(|_| divergence::has_unkept_writes(view))?;
    let Keeping::Failed(why) = &copy.keeping else { return None };
    Some(NodeProblem {
        reason: CauseCode::UNKEPT_WRITES.to_string(),
        peer: None,
        detail: format!(
            "the server was a second master, and the writes that it accepted can't be kept in files: {why}"
        ),
    })
}

/// Describes a copy that the promotion of `elected` is waiting for, if there is one. The problem's peer is that node.
pub(super) fn awaited_copy(view: &View, memory: &Memory, elected: &PeerName) -> Option<NodeProblem> {
    divergence::unkept(view, memory, elected).iter().find_map(|node| {
        let doubt = format!("{elected} is elected, but the server of {node} may have writes that it lacks");
        let detail = match &divergence::recorded_copy(view, node)?.keeping {
            Keeping::Due => format!("{doubt}, which the sidecar of {node} has yet to keep in files"),
            Keeping::Failed(why) => format!("{doubt}, and they can't be kept in files: {why}"),
            Keeping::Done(_) => return None,
        };
        Some(NodeProblem {
            reason: CauseCode::ONLY_COPY.to_string(),
            peer: Some(elected.to_string()),
            detail,
        })
    })
}
