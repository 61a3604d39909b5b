//! Transfers leadership to another member: the leader suspends its heartbeats and has that member start an election.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use tokio::time::{Instant, sleep, timeout_at};

use super::{
    super::ProposeError,
    member::Member,
    messages::{ELECT, Elected},
    types::{Id, RaftMetrics},
};

/// A guard that suspends this node's Raft heartbeats until it is dropped.
struct MuteGuard<'a>(&'a Member);

impl<'a> MuteGuard<'a> {
    /// Suspends Raft heartbeats for a leadership transfer. Returns `None` if another transfer is in progress.
    fn new(member: &'a Member) -> Option<Self> {
        if member.is_transferring.swap(true, Relaxed) {
            return None;
        }
        member.raft.runtime_config().heartbeat(false);
        Some(Self(member))
    }
}

impl Drop for MuteGuard<'_> {
    fn drop(&mut self) {
        self.0.raft.runtime_config().heartbeat(true);
        self.0.is_transferring.store(false, Relaxed);
    }
}

impl Member {
    pub async fn transfer_leadership(&self) -> Result<(), ProposeError> {
        let raft = self.raft_metrics();
        match raft.current_leader {
            Some(leader) if leader != self.roster.node => return Ok(()),
            Some(_) if raft.state.is_leader() => {}
            _ => return Err(ProposeError::NoMajority(self.explain_no_leader())),
        }
        let Some(successor) = self.successor(&raft) else {
            let reason = format!("no other voter can lead; {}", self.explain_no_leader());
            return Err(ProposeError::NoMajority(reason));
        };
        let time_max = self.election_time_max().saturating_mul(2);
        let deadline = Instant::now() + time_max;
        let Some(_mute) = MuteGuard::new(self) else {
            return Err(ProposeError::Failed("another transfer of the leadership is in progress".to_owned()));
        };
        // Until the lease has expired, the others vote for no other member.
        sleep(self.timing.lease + self.timing.heartbeat).await;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let elected = self.client.call::<_, Elected>(successor, ELECT, &(), time_left).await;
        let mut metrics = self.raft.metrics();
        let other_leads =
            metrics.wait_for(|raft| raft.current_leader.is_some_and(|leader| leader != self.roster.node));
        match (timeout_at(deadline, other_leads).await, elected) {
            (Ok(Ok(_)), _) => Ok(()),
            (Ok(Err(_)), _) => Err(ProposeError::Stopped),
            (Err(_), Ok(_)) => Err(ProposeError::TimedOut(time_max)),
            (Err(_), Err(error)) => Err(ProposeError::Failed(error.to_string())),
        }
    }

    /// Triggers elections until this node becomes leader or the deadline passes.
    pub async fn run_for_leader(&self) -> Elected {
        let deadline = Instant::now() + self.election_time_max();
        let mut metrics = self.raft.metrics();
        while Instant::now() < deadline {
            if self.raft.trigger().elect().await.is_err() {
                return Elected(false);
            }
            let next_try = deadline.min(Instant::now() + self.timing.election);
            let leads = metrics.wait_for(|raft| raft.current_leader == Some(self.roster.node));
            if timeout_at(next_try, leads).await.is_ok_and(|result| result.is_ok()) {
                return Elected(true);
            }
        }
        Elected(false)
    }

    fn election_time_max(&self) -> Duration {
        self.timing.lease.saturating_mul(3)
    }

    /// Returns the reachable voter with the most complete log.
    fn successor(&self, raft: &RaftMetrics) -> Option<Id> {
        let replication = raft.replication.as_ref()?;
        let voters = raft.membership_config.voter_ids();
        let others = voters.filter(|id| *id != self.roster.node && self.is_reachable(*id));
        others.max_by_key(|id| replication.get(id).copied().flatten())
    }
}
