//! Prevents members that have lost their data from undoing committed entries.
//!
//! A committed entry is stored on the disks of a majority. If one of those disks is replaced, the entry may survive on only one
//! other member. While that member is down, the rest could elect a leader that lacks the entry. A member therefore counts as
//! incomplete from its first start until it has caught up with everything a leader has committed. It neither grants nor receives
//! votes as long as waiting for the other members can help. When a mesh first forms, most members are incomplete, so none has to
//! wait.

use std::{sync::atomic::Ordering::Relaxed, time::Instant};

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};

use super::{
    log_storage::LogStorageError,
    member::{Member, mesh_of},
    types::{Id, LogId, Types},
};

/// Returns whether an election must be postponed because it could lose a committed entry. `incomplete` is the number of voters
/// that may have lost their log, for example after a disk replacement, so that the entry survives only on the other voters.
const fn must_wait(voters: usize, incomplete: usize) -> bool {
    let majority = voters / 2 + 1;
    incomplete > 0 && incomplete < majority && voters > majority
}

impl Member {
    /// Returns whether this member may be missing entries that it previously helped to commit.
    pub fn is_incomplete(&self) -> bool {
        self.lacks_entries.load(Relaxed) || mesh_of(&self.raft_metrics()).is_none()
    }

    /// Returns a vote rejection if the candidate must not be elected now because a member may have lost committed entries.
    /// Returns `None` to leave the decision to Raft.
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

    /// Records on disk that this member may be missing committed entries. Called before it receives its first log entries.
    pub async fn note_first_entries(&self) -> Result<(), LogStorageError> {
        if mesh_of(&self.raft_metrics()).is_none() && !self.lacks_entries.swap(true, Relaxed) {
            self.storage.set_lacks_entries(true).await?;
        }
        Ok(())
    }

    /// Clears the missing-entries flag if a successful append shows that this member has caught up. The arguments come from
    /// [`progress`].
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

/// Extracts a follower's progress from an append request: its last log entry once the request is applied, the leader's commit
/// index, and whether that index is from the leader's own term. A commit index from an earlier term may be out of date.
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
