//! Keeps members that have lost their data from undoing what was agreed.
//!
//! An agreed entry is on the disks of a majority. If one of these disks is replaced, the entry may be left on a single other
//! one. While that member is down, the rest could elect a leader that lacks the entry. So a member is incomplete from its first
//! start until it has everything that a leader has agreed on. It gives no votes and gets none as long as waiting for the others
//! can help. When the mesh forms, most members are incomplete, and nobody has to wait.

use std::{sync::atomic::Ordering::Relaxed, time::Instant};

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};

use super::{
    log_storage::LogStorageError,
    member::{Member, mesh_of},
    types::{Id, LogId, Types},
};

/// Returns whether an entry that these voters have agreed on could be on the disks of complete ones only, so that one of them has
/// to take part in an election.
const fn must_wait(voters: usize, incomplete: usize) -> bool {
    let majority = voters / 2 + 1;
    incomplete > 0 && incomplete < majority && voters > majority
}

impl Member {
    /// Returns whether this member may lack something that was agreed with its own vote.
    pub fn is_incomplete(&self) -> bool {
        self.lacks_entries.load(Relaxed) || mesh_of(&self.raft_metrics()).is_none()
    }

    /// Returns the answer to a candidate that must not be elected now, or `None` if raft may decide.
    pub fn refused_vote(&self, candidate: Id, request: &VoteRequest<Id>) -> Option<VoteResponse<Id>> {
        // A member that does not answer has its data, as far as anybody knows.
        let is_incomplete = |voter: &Id| {
            if *voter == self.roster.node {
                return self.is_incomplete();
            }
            self.liveness.hello(*voter).is_some_and(|hello| hello.incomplete || hello.mesh.is_none())
        };
        let voters = &self.roster.voters;
        let incomplete = voters.iter().filter(|voter| is_incomplete(voter)).count();
        let concerns = is_incomplete(&self.roster.node) || is_incomplete(&candidate);
        if !concerns || !must_wait(voters.len(), incomplete) {
            return None;
        }
        if let Some(unsaid) = self.log_throttle.allow("incomplete", Instant::now()) {
            tracing::warn!(%candidate, unsaid,
                "no leader is elected yet, because a member of the mesh has lost its data: start the other sidecars");
        }
        Some(VoteResponse { vote: request.vote, vote_granted: false, last_log_id: None })
    }

    /// Notes that entries are missing, before the first ones arrive.
    pub async fn note_first_entries(&self) -> Result<(), LogStorageError> {
        if mesh_of(&self.raft_metrics()).is_none() && !self.lacks_entries.swap(true, Relaxed) {
            self.storage.set_lacks_entries(true).await?;
        }
        Ok(())
    }

    /// Notes that nothing is missing any more, if this request, which has succeeded, shows that.
    pub async fn note_complete(&self, up_to: Option<LogId>, agreed: Option<LogId>, is_of_leader: bool) {
        if self.lacks_entries.load(Relaxed)
            && is_of_leader
            && agreed.is_some()
            && up_to >= agreed
            && self.storage.set_lacks_entries(false).await.is_ok()
        {
            self.lacks_entries.store(false, Relaxed);
        }
    }
}

/// Returns the last entry that a member has after this request, the last one that the leader knows to be agreed, and whether the
/// leader itself has proposed that one. An earlier one may not be the last that was agreed.
pub fn progress(request: &AppendEntriesRequest<Types>) -> (Option<LogId>, Option<LogId>, bool) {
    let up_to = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
    let agreed = request.leader_commit;
    let leader = request.vote.leader_id();
    let is_of_leader = agreed.is_some_and(|agreed| agreed.leader_id.term == leader.term);
    (up_to, agreed, is_of_leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_waits_only_if_that_can_help() {
        let waits = |voters: usize| (0..=voters).filter(|lost| must_wait(voters, *lost)).collect::<Vec<_>>();
        // Both members of two have every agreed entry.
        assert!(waits(1).is_empty() && waits(2).is_empty());
        assert_eq!(waits(3), [1]);
        assert_eq!(waits(4), [1, 2]);
        assert_eq!(waits(5), [1, 2]);
    }
}
