//! Proposes entries, either locally or by forwarding them to the leader.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use openraft::error::{ClientWriteError, RaftError};
use tokio::time::{Instant, timeout_at};

use super::{
    super::{ProposeError, outcome},
    member::Member,
    messages::{ENTRY_BYTES_MAX, PROPOSE, Proposal, Proposed},
    types::Id,
};

/// Delay between retries while no leader is known.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time reserved for the leader's response to travel back, so that it arrives before this node's deadline.
const ANSWER_TRANSIT_TIME: Duration = Duration::from_millis(200);

impl Member {
    /// Proposes an entry, and returns the state machine's response as JSON. Waits until this node has applied the entry
    /// too.
    pub async fn propose(&self, entry: String) -> Result<String, ProposeError> {
        let result = self.propose_until_deadline(entry).await;
        self.metrics.proposals.with_label_values(&[outcome(&result)]).inc();
        result
    }

    async fn propose_until_deadline(&self, entry: String) -> Result<String, ProposeError> {
        let bytes = entry.len();
        if bytes > ENTRY_BYTES_MAX {
            return Err(ProposeError::Failed(format!(
                "the entry has {bytes} bytes, which are too many for the mesh; expected at most {ENTRY_BYTES_MAX}"
            )));
        }
        let limit = self.timing.propose;
        let deadline = Instant::now() + limit;
        let timed_out = || ProposeError::TimedOut(limit);
        let permit = timeout_at(deadline, self.proposals.acquire()).await.map_err(|_| timed_out())?;
        let _permit = permit.map_err(|_| ProposeError::Stopped)?;
        loop {
            if self.stop.is_cancelled() {
                return Err(ProposeError::Stopped);
            }
            let raft = self.raft_metrics();
            let answer = match raft.current_leader {
                Some(leader) if leader != self.roster.node => {
                    self.propose_to(leader, &entry, deadline).await?
                }
                _ => self.propose_here(&entry, deadline).await,
            };
            match answer {
                Proposed::Agreed { index, answer } => {
                    let mut position = self.position.clone();
                    let applied = position.wait_for(|last| last.is_some_and(|last| last.index >= index));
                    // The entry is agreed on, even if this node applies it only after the deadline.
                    let _applied = timeout_at(deadline, applied).await;
                    return Ok(answer);
                }
                Proposed::Failed(why) => return Err(ProposeError::Failed(why)),
                Proposed::TimedOut => return Err(timed_out()),
                Proposed::NoMajority(why) if Instant::now() >= deadline => {
                    return Err(ProposeError::NoMajority(why));
                }
                Proposed::NotLeader { .. } if Instant::now() >= deadline => {
                    return Err(ProposeError::NoMajority(self.explain_no_leader()));
                }
                Proposed::NoMajority(_) | Proposed::NotLeader { .. } => {}
            }
            tokio::select! {
                () = tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)) => {}
                () = self.stop.cancelled() => return Err(ProposeError::Stopped),
            }
        }
    }

    /// Proposes an entry locally, as the leader. Proposals are rejected while no majority is responding, so that they don't pile
    /// up in the log.
    pub async fn propose_here(&self, entry: &str, deadline: Instant) -> Proposed {
        let raft = self.raft_metrics();
        if let Err(error) = &raft.running_state {
            return Proposed::Failed(format!("{} has dropped out of the mesh: {error}", self.roster.node));
        }
        if !raft.state.is_leader() || self.is_transferring.load(Relaxed) {
            let leader = raft.current_leader.filter(|leader| *leader != self.roster.node);
            return Proposed::NotLeader { leader };
        }
        if !self.leads(&raft) {
            return Proposed::NoMajority(self.explain_no_leader());
        }
        let result = timeout_at(deadline, self.raft.client_write(entry.to_owned())).await;
        match result {
            Ok(Ok(written)) => Proposed::Agreed { index: written.log_id.index, answer: written.data },
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
                Proposed::NotLeader { leader: forward.leader_id }
            }
            Ok(Err(error)) => Proposed::Failed(error.to_string()),
            Err(_) if self.leads(&self.raft_metrics()) => Proposed::TimedOut,
            Err(_) => Proposed::NoMajority(self.explain_no_leader()),
        }
    }

    async fn propose_to(&self, leader: Id, entry: &str, deadline: Instant) -> Result<Proposed, ProposeError> {
        if self.is_foreign(leader) {
            return Ok(Proposed::NotLeader { leader: None });
        }
        let time_left = deadline.saturating_duration_since(Instant::now());
        let time_max_ms =
            u64::try_from(time_left.saturating_sub(ANSWER_TRANSIT_TIME).as_millis()).unwrap_or(u64::MAX);
        let proposal = Proposal { entry: entry.to_owned(), time_max_ms };
        // A leader that is frozen or cut off would use up the whole time, while writes may be waiting for the next entry.
        let replaced = async {
            while self.is_reachable(leader)
                || self.raft_metrics().current_leader.is_none_or(|now| now == leader)
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        let answer = tokio::select! {
            biased;
            answer = self.client.call(leader, PROPOSE, &proposal, time_left) => answer,
            () = replaced => {
                return Err(ProposeError::Failed(format!("{leader} no longer leads; the entry may have been agreed on")));
            }
        };
        match answer {
            Ok(answer) => Ok(answer),
            Err(error) if error.is_unsent() => Ok(Proposed::NotLeader { leader: None }),
            Err(_) if Instant::now() >= deadline => Err(ProposeError::TimedOut(self.timing.propose)),
            Err(error) => Err(ProposeError::Failed(format!("{error}; the entry may have been agreed on"))),
        }
    }

    /// Explains why the mesh has no leader, listing any unreachable members.
    pub fn explain_no_leader(&self) -> String {
        let silent = self.roster.others().filter(|id| !self.is_reachable(*id));
        let silent: Vec<String> = silent.map(|id| id.to_string()).collect();
        if silent.is_empty() {
            "no leader is elected yet".to_owned()
        } else {
            format!("silent: {}", silent.join(", "))
        }
    }
}
