//! The guarantees about standbys, and about the moment at which a rollback claims relief.

use segue_api::{RefusalStatus, cause_code::CauseCode, standby::Standby};
use segue_upgrade::{steps::Generation, transaction::Transaction};

use crate::{checks::Seen, server::Role, world::World};

impl World {
    fn standby(&self, at: usize) -> Option<&Standby> {
        self.transaction()?.facts()?.standbys.get(&self.names[at])
    }

    /// Returns whether a server is meant to stay on the old release.
    pub fn is_standby(&self, at: usize) -> bool {
        self.standby(at).is_some_and(Standby::is_kept)
    }

    /// Returns the standby whose link this server's sidecar is refusing because of newer content.
    pub fn refusal_by(&self, source: usize) -> Option<RefusalStatus> {
        let is_refused = |at: &usize| {
            self.servers[*at].role == Role::ReplicaOf(source)
                && self.is_lossy(source, *at)
                && !self.sidecars[source].accepts_losses
        };
        let replica = (0..self.servers.len()).find(is_refused)?;
        Some(RefusalStatus {
            at_unix_s: u64::MAX,
            listen: String::new(),
            peer: Some(self.names[replica].to_string()),
            reason: "loss".to_owned(),
            detail: "newer content".to_owned(),
            count: 1,
        })
    }

    /// Checks an agreed entry's effect on the standbys.
    pub fn check_standbys(&mut self, before: &Transaction) {
        let Some(after) = self.transaction() else { return };
        let (Some(old), Some(new)) = (before.facts(), after.facts()) else { return };
        let is_relieved = old.relief_ms.is_none() && new.relief_ms.is_some();
        let is_promoted = new.halt == Some(CauseCode::STANDBY_PROMOTED);
        let is_given_up = new.standbys.values().any(|standby| matches!(standby, Standby::GivenUp(_)));
        let is_upgraded = |at: &usize| {
            let progress = after.nodes.get(&self.names[*at]).and_then(|node| node.progress);
            self.is_standby(*at)
                && progress.is_some_and(|it| it.to == Generation::New)
                && after.keeps_down(&self.names[*at])
        };
        let upgraded = (0..self.servers.len()).find(is_upgraded);
        let serves_new = |at: &usize| {
            let server = &self.servers[*at];
            after.topology.is_master(&self.names[*at])
                && server.runs == Generation::New
                && !server.is_tampered
        };
        let unrelieved = (0..self.servers.len()).find(serves_new).filter(|_| is_relieved);

        self.seen.extend(is_relieved.then_some(Seen::Relieved));
        self.seen.extend(is_promoted.then_some(Seen::StandbyPromoted));
        self.seen.extend(is_given_up.then_some(Seen::StandbyGivenUp));
        if let Some(at) = upgraded {
            self.fail(format!("the standby {} is being upgraded", self.names[at]));
        }
        if let Some(at) = unrelieved {
            self.fail(format!("relief is claimed while the master {} runs the new release", self.names[at]));
        }
    }
}
