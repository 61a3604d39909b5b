//! Bootstraps the mesh and keeps its membership in line with the config.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Instant,
};

use openraft::ChangeMembers;
use segue_base::log_throttle::LogThrottle;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{
    heartbeat,
    member::{ANOTHER_MESH, KEPT_ENTRIES, Member, mesh_of},
    messages::Hello,
    types::{Id, Node, RaftMetrics},
};

/// Maximum number of entries that a member may lag behind when it is promoted to voter. Within this limit it catches up from the
/// log without a snapshot, so it won't delay the next commit.
const LAG_ENTRIES_MAX: u64 = KEPT_ENTRIES;
/// Grace period after startup during which unreachable members aren't logged, because they are probably still starting.
const START_GRACE: std::time::Duration = std::time::Duration::from_secs(3);

pub async fn run(member: Arc<Member>) {
    let mut ticks = interval(member.timing.hello);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let log_throttle = LogThrottle::default();
    let started = Instant::now();
    loop {
        ticks.tick().await;
        let raft = member.raft_metrics();
        let result = match mesh_of(&raft) {
            None => form(&member).await,
            Some(mesh) if member.leads(&raft) => follow_config(&member, &raft, mesh).await,
            Some(_) => Ok(()),
        };
        if let Err(reason) = result
            && started.elapsed() >= START_GRACE
            && let Some(unsaid) = log_throttle.allow(&reason, Instant::now())
        {
            tracing::warn!(unsaid, "{reason}");
        }
    }
}

/// Bootstraps the mesh if this node is the voter with the lowest ID. All voters must first confirm that they belong to no mesh,
/// so that a sidecar that has lost its disk can't form a second one.
async fn form(member: &Member) -> Result<(), String> {
    let roster = &member.roster;
    let mut unreachable = Vec::new();
    for other in roster.others() {
        match member.liveness.hello(other) {
            Some(hello) if hello.mesh.is_some() => {
                return Err(format!("waiting until the leader of {other}'s mesh admits this sidecar"));
            }
            Some(hello) => check_same_config(member, other, &hello)?,
            None if roster.voters.contains(&other) => unreachable.push(other.to_string()),
            None => {}
        }
    }
    if roster.voters.first() != Some(&roster.node) {
        return Ok(());
    }
    if !unreachable.is_empty() {
        let unreachable = unreachable.join(", ");
        return Err(format!(
            "the mesh forms once all voters have answered; no answer yet from {unreachable}"
        ));
    }
    let mesh =
        getrandom::u64().map_err(|error| format!("cannot draw a random ID for the mesh: {error}"))?.max(1);
    let voters: BTreeMap<Id, Node> = roster.voters.iter().map(|id| (*id, Node { mesh })).collect();
    // The first requests already name the mesh, without which the others refuse them.
    member.client.mesh().store(mesh, Relaxed);
    if let Err(error) = member.raft.initialize(voters).await {
        let _other = member.client.mesh().compare_exchange(mesh, 0, Relaxed, Relaxed);
        return Err(format!("cannot form the mesh: {error}"));
    }
    tracing::info!(members = roster.members.len(), "the mesh has formed");
    Ok(())
}

/// Makes one Raft membership change that brings the members and voters closer to those in the config. All reachable members must
/// have the same config, or each new leader would undo its predecessor's changes.
async fn follow_config(member: &Member, raft: &RaftMetrics, mesh: u64) -> Result<(), String> {
    let roster = &member.roster;
    let current: BTreeSet<Id> = raft.membership_config.nodes().map(|(id, _)| *id).collect();
    let voters: BTreeSet<Id> = raft.membership_config.voter_ids().collect();
    let is_joint = raft.membership_config.membership().get_joint_config().len() > 1;
    if current == roster.members && voters == roster.voters && !is_joint {
        return Ok(());
    }
    for other in roster.others() {
        if member.is_foreign(other) {
            return Err(format!("the sidecar at the address of {other} {ANOTHER_MESH}"));
        }
        let Some(hello) = member.liveness.hello(other) else { continue };
        check_same_config(member, other, &hello)?;
    }
    let missing: BTreeSet<Id> = roster.members.difference(&current).copied().collect();
    let change = if !missing.is_empty() {
        tracing::info!(members = names(&missing), "adding members to the mesh that are new in the config");
        ChangeMembers::AddNodes(missing.iter().map(|id| (*id, Node { mesh })).collect())
    } else if voters != roster.voters || is_joint {
        for id in roster.voters.difference(&voters) {
            if !is_up_to_date(raft, *id) || !member.is_reachable(*id) {
                return Err(format!("waiting until {id} has received the log, to make it a voter"));
            }
        }
        tracing::info!(
            voters = names(&roster.voters),
            "changing the voters of the mesh to those of the config"
        );
        ChangeMembers::ReplaceAllVoters(roster.voters.clone())
    } else {
        let removed: BTreeSet<Id> = current.difference(&roster.members).copied().collect();
        tracing::info!(
            members = names(&removed),
            "removing members from the mesh that the config no longer has"
        );
        ChangeMembers::RemoveNodes(removed)
    };
    match timeout(member.timing.propose, member.raft.change_membership(change, true)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(format!("cannot change the members of the mesh: {error}")),
        Err(_) => {
            Err(format!("the members of the mesh could not be changed within {:?}", member.timing.propose))
        }
    }
}

fn names(ids: &BTreeSet<Id>) -> String {
    ids.iter().map(Id::as_str).collect::<Vec<_>>().join(", ")
}

fn check_same_config(member: &Member, other: Id, hello: &Hello) -> Result<(), String> {
    let own = heartbeat::own_hello(member);
    if (&own.members, &own.voters) == (&hello.members, &hello.voters) {
        return Ok(());
    }
    Err(format!("the config of {other} names other members of the mesh: make them the same in all files"))
}

fn is_up_to_date(raft: &RaftMetrics, id: Id) -> bool {
    let matched = raft.replication.as_ref().and_then(|replication| replication.get(&id).copied().flatten());
    let last = raft.last_log_index.unwrap_or_default();
    matched.is_some_and(|matched| last.saturating_sub(matched.index) <= LAG_ENTRIES_MAX)
}
