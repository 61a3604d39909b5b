//! Exchanges heartbeats and reports with the other members.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{
    client::CallError,
    member::{ANOTHER_MESH, Member},
    messages::{HELLO, HELLO_TIME_MAX, Hello, REPORT},
    types::Id,
};

/// Interval between unchanged status reports sent to a Raft follower. Followers need the reports to show them to operators, and wait for a
/// report before stopping the server of a former master.
const FOLLOWER_REPORT_PERIOD: Duration = Duration::from_secs(5);

/// Builds this node's heartbeat message.
pub fn own_hello(member: &Member) -> Hello {
    Hello {
        mesh: super::member::mesh_of(&member.raft_metrics()),
        members: member.roster.members.iter().copied().collect(),
        voters: member.roster.voters.iter().copied().collect(),
        incomplete: member.is_incomplete(),
    }
}

impl Member {
    /// Sends a heartbeat to another member's address and records the response.
    async fn greet(&self, other: Id, time_max: Duration) -> Result<(), CallError> {
        let hello = self.client.call(other, HELLO, &own_hello(self), time_max).await?;
        self.liveness.record_hello(other, hello);
        Ok(())
    }

    /// Returns whether the sidecar at the address of member `other` belongs to `mesh`. If its last heartbeat doesn't confirm
    /// that, it is queried again, because it may have joined since. The query times out after half a heartbeat interval, because
    /// it runs while handling a request that times out after a full one.
    pub async fn is_in_mesh(&self, other: Id, mesh: u64) -> bool {
        let answered = || self.liveness.hello(other).is_some_and(|hello| hello.mesh == Some(mesh));
        answered() || (self.greet(other, self.timing.heartbeat / 2).await.is_ok() && answered())
    }
}

/// Periodically sends heartbeats and this node's status report to another member. If that member is the leader, it receives each
/// new report immediately, and the latest one again with every heartbeat so that a newly elected leader has it. A follower
/// receives a changed report immediately, and any other every [`FOLLOWER_REPORT_PERIOD`].
pub async fn run(member: Arc<Member>, other: Id) {
    let mut ticks = interval(member.timing.hello);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut own_report = member.liveness.own_report();
    let mut sent_at: Option<Instant> = None;
    let mut sent_changes = 0;
    loop {
        let is_tick = {
            let tick = pin!(ticks.tick());
            let changed = pin!(own_report.changed());
            tokio::select! {
                _ = tick => true,
                changed = changed => changed.is_err(),
            }
        };
        if is_tick {
            match member.greet(other, HELLO_TIME_MAX).await {
                Ok(()) => {
                    if member.is_foreign(other)
                        && let Some(unsaid) = member.log_throttle.allow(other.as_str(), Instant::now().into())
                    {
                        tracing::warn!(unsaid, "the sidecar at the address of {other} {ANOTHER_MESH}");
                    }
                }
                Err(error) => tracing::debug!(%error, "a member of the mesh did not answer the greeting"),
            }
        }
        let changes = member.liveness.changes();
        let report = own_report.borrow_and_update().clone();
        // A mesh refuses reports of sidecars that it has not admitted yet.
        let is_admitted = member.client.mesh().load(Relaxed) != 0
            || member.liveness.hello(other).is_none_or(|hello| hello.mesh.is_none());
        let is_due = member.raft_metrics().current_leader == Some(other)
            || changes > sent_changes
            || sent_at.is_none_or(|at| at.elapsed() >= FOLLOWER_REPORT_PERIOD);
        if let Some(report) = report
            && is_due
            && is_admitted
        {
            sent_changes = changes;
            sent_at = Some(Instant::now());
            let age_ms = Instant::now().saturating_duration_since(report.at).as_millis();
            let path = format!("{REPORT}{age_ms}");
            if let Err(error) = member.client.send(other, &path, report.body, HELLO_TIME_MAX).await {
                tracing::debug!(%error, "a member of the mesh did not receive this node's status report");
            }
        }
    }
}
