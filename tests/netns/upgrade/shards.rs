//! Upgrades of a Redis Cluster with three shards of two nodes.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client_libraries::{Access, Library},
    cluster::{Cluster, HANG_TIME, Plan, SYNC_TIME_MAX},
    shard_writes::Writers,
};
use serde_json::Value;

use super::{
    agreement::{AGREE_TIME_MAX, Agreement},
    finalize, leave,
    libraries::Libraries,
    upgrade,
};
use crate::lab::STORE_PORT;

const SHARDS: usize = 3;

/// Returns whether two nodes belong to the same shard.
pub fn are_together(lab: &Cluster, one: &str, other: &str) -> bool {
    // A failover moves a role, but no node to another shard.
    let shard = |id: &str| lab.nodes.iter().position(|node| node.id == id).map(|at| at % SHARDS);
    shard(one) == shard(other)
}

#[test]
fn a_cluster_with_shards_goes_from_6_0_to_8_0_and_back_without_a_lost_write() -> Result<()> {
    assert_nothing_lost(["redis-6.0", "redis-8.0"], ["6.0.", "8.0."])
}

#[test]
fn a_cluster_with_shards_goes_from_7_0_to_valkey_9_1_and_back_without_a_lost_write() -> Result<()> {
    assert_nothing_lost(["redis-7.0", "valkey-9.1"], ["7.0.", "9.1."])
}

/// Upgrades, rolls back, upgrades again, finalizes and removes Segue, while plain clients and client libraries write.
fn assert_nothing_lost([from, to]: [&'static str; 2], [before, after]: [&str; 2]) -> Result<()> {
    let lab = Cluster::start(Plan::with_shards(from, to))?;
    let stores = lab.sites().map(|site| site.address()).collect();
    let access = Access::Cluster(lab.sites().map(|site| site.address()).collect());
    let libraries = Libraries::start(&lab, &Library::ALL, &access)?;
    let writers = lab.clients.enter(|| Ok::<_, anyhow::Error>(Writers::start(stores)))?;
    let agreement = Agreement::of_cluster(&lab);
    let own_ids = || lab.sites().map(|site| site.cluster(&["MYID"])).collect::<Result<Vec<String>>>();
    let ids = own_ids()?;
    upgrade(&lab)?;
    lab.assert_all_run(after)?;
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run(before)?;
    ensure!(own_ids()? == ids, "the nodes have other IDs after the rollback");
    upgrade(&lab)?;
    finalize(&lab)?;
    lab.assert_all_run(after)?;
    leave(&lab, || writers.acknowledged())?;
    agreement.assert_kept(AGREE_TIME_MAX, 0).with_context(|| lab.logs())?;
    let longest_pause = lab.clients.enter(|| writers.assert_nothing_lost())?;
    println!("{from} to {to} in shards: longest pause {longest_pause:?}");
    libraries.assert_served()?;
    ensure!(longest_pause <= HANG_TIME, "clients could not write for {longest_pause:?}\n{}", lab.logs());
    Ok(())
}

/// Rolls back while the link from n1 to n4 bypasses the sidecar on `passed`, by means of a rule at the netfilter hook `hook`.
///
/// A link opened while a sidecar is down may bypass it permanently. That sidecar then can't tell at which offset the replica has
/// caught up.
fn assert_rolls_back_with_a_link_past(passed: &str, hook: &str, translating: &str) -> Result<()> {
    let lab = Cluster::start(Plan::with_shards("redis-6.0", "redis-8.0"))?;
    let stores = lab.sites().map(|site| site.address()).collect();
    let writers = lab.clients.enter(|| Ok::<_, anyhow::Error>(Writers::start_confirmed(stores)))?;
    upgrade(&lab)?;
    let [replica, master] = [lab.named("n1")?, lab.named("n4")?].map(|site| site.host.ipv4());
    let (passed, translating) = (lab.named(passed)?, lab.named(translating)?);
    // Whether such a link survives the sidecar's return is up to chance. An earlier rule keeps it direct for certain.
    let nft = |script: &str| passed.host.output(Command::new("nft").arg(script));
    nft(&format!(
        "add table ip past; add chain ip past direct {{ type nat hook {hook} priority -190; }}; \
         add rule ip past direct ip saddr {replica} ip daddr {master} tcp dport {STORE_PORT} dnat to {master}"
    ))?;
    lab.command(&["rollback"])?;
    let is_past = || {
        let status = translating.host.enter(|| translating.sidecar.status())?;
        let mut links = status["links"].as_array().into_iter().flatten();
        let is_old = |link: &Value| {
            link["dialer"]["release"]["release"].as_str().is_some_and(|name| name.starts_with("redis-6.0"))
        };
        Ok(links.any(|link| link["own_offsets"] == true && is_old(link)).then_some(()))
    };
    wait_for(SYNC_TIME_MAX, is_past)?
        .with_context(|| format!("the other sidecar does not translate the link\n{}", lab.logs()))?;
    nft("delete table ip past")?;

    lab.await_phase("rolled-back")?;
    lab.assert_all_run("6.0.")?;
    lab.clients.enter(|| writers.assert_nothing_lost()).map(drop)
}

#[test]
fn a_rollback_moves_a_master_whose_replica_has_connected_past_its_sidecar() -> Result<()> {
    assert_rolls_back_with_a_link_past("n4", "prerouting", "n1")
}

#[test]
fn a_rollback_moves_a_master_whose_replica_has_connected_past_the_replicas_sidecar() -> Result<()> {
    assert_rolls_back_with_a_link_past("n1", "output", "n4")
}
