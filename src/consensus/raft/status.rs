//! Publishes this node's view of the mesh, both periodically and whenever the Raft state changes.

use std::sync::Arc;

use tokio::time::{MissedTickBehavior, interval};

use super::{
    super::{ConsensusStatus, MemberStatus},
    member::{Member, mesh_of},
    types::RaftMetrics,
};

pub const BACKEND: &str = "raft";

pub async fn run(member: Arc<Member>) {
    let mut ticks = interval(member.timing.heartbeat);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut raft = member.raft.metrics();
    loop {
        tokio::select! {
            _ = ticks.tick() => notice_renewal(&member).await,
            Ok(()) = raft.changed() => {}
        }
        refresh(&member);
        if let Some(why) = member.failure.get() {
            tracing::error!("this sidecar has left the mesh, but its links continue: {why}");
            return;
        }
    }
}

/// Checks for renewed certificate files if a check is due. TLS handshakes normally trigger this check, but they are rare because
/// mesh connections are long-lived.
async fn notice_renewal(member: &Member) {
    if let Some(tls) = &member.tls {
        let _newest = tls.keys().await;
    }
}

pub fn refresh(member: &Member) {
    let raft = member.raft_metrics();
    member.record_failure(&raft);
    if let Some(mesh) = mesh_of(&raft) {
        member.client.mesh().store(mesh, std::sync::atomic::Ordering::Relaxed);
    }
    let leads = member.leads(&raft);
    let node = member.roster.node;
    // Without a majority, this node does not count as the leader.
    let leader = raft.current_leader.filter(|leader| *leader != node || leads);
    let membership = raft.membership_config.membership();
    let has_formed = membership.nodes().next().is_some();
    let mut ids = member.roster.members.clone();
    ids.extend(membership.nodes().map(|(id, _)| *id));
    let members = ids.into_iter().map(|id| MemberStatus {
        name: id.name(),
        votes: if has_formed {
            membership.voter_ids().any(|voter| voter == id)
        } else {
            member.roster.voters.contains(&id)
        },
        reachable: id == node || member.is_reachable(id),
    });
    let status = ConsensusStatus {
        backend: BACKEND,
        leads,
        leader: leader.map(|leader| leader.name()),
        members: members.collect(),
        failed: member.failure.get().cloned(),
    };
    update_metrics(member, &status, &raft);
    member.status.send_if_modified(|before| {
        let is_new = **before != status;
        if before.leader != status.leader {
            member.metrics.leader_changes.inc();
            tracing::info!(leader = status.leader.as_deref().unwrap_or("none"), "the mesh's leader changed");
        }
        if is_new {
            *before = Arc::new(status);
        }
        is_new
    });
}

fn update_metrics(member: &Member, status: &ConsensusStatus, raft: &RaftMetrics) {
    let metrics = &member.metrics;
    let term = raft.current_term;
    let purged = raft.purged.map_or(0, |purged| purged.index);
    let kept = raft.last_log_index.unwrap_or_default().saturating_sub(purged);
    metrics.log_entries.set(i64::try_from(kept).unwrap_or(i64::MAX));
    metrics.leader.set(status.leads.into());
    metrics.member.set((!member.stop.is_cancelled() && status.failed.is_none()).into());
    metrics.term.set(i64::try_from(term).unwrap_or(i64::MAX));
    let applied = member.position.borrow().map_or(0, |last| last.index);
    metrics.applied.set(i64::try_from(applied).unwrap_or(i64::MAX));
    for (label, is_reachable) in [("true", true), ("false", false)] {
        let count = status.members.iter().filter(|member| member.reachable == is_reachable).count();
        metrics.members.with_label_values(&[label]).set(i64::try_from(count).unwrap_or(i64::MAX));
    }
    let keys = member.tls.as_ref().and_then(|tls| tls.in_use());
    for (file, validity) in keys.iter().flat_map(|keys| keys.validities()) {
        metrics.certificate_expiry.with_label_values(&[file]).set(validity.end_unix_s());
    }
}
