//! Tests `CLUSTER FAILOVER`, which operators use to promote a replica to master of its shard.

use std::time::{Duration, Instant};

use crate::{
    cluster::syncs,
    nodes::{self, Node},
};
use anyhow::{Result, ensure};

/// Interval between attempts. A replica gives up after 5 s, and nodes wait a while before voting again.
const RETRY_PERIOD: Duration = Duration::from_secs(10);

/// Repeats the command until the replica is master, because one attempt may take too long on a busy machine.
fn fail_over(to: &Node, words: &[&str]) -> Result<()> {
    let mut last_try: Option<Instant> = None;
    let words = [&["FAILOVER"], words].concat();
    to.await_condition("the replica becomes master", || {
        if to.role()? == "master" {
            return Ok(true);
        }
        let is_due = last_try.is_none_or(|last_try| last_try.elapsed() > RETRY_PERIOD);
        // A replica that has not heard from its master for a while refuses the command.
        if is_due && to.cluster::<()>(&words).is_ok() {
            last_try = Some(Instant::now());
        }
        Ok(false)
    })
}

/// The replica's offset equals its master's, so failover works just as it does without Segue.
#[test]
fn cluster_failover_moves_slots_from_8_0_to_7_0_and_back_without_a_full_sync() -> Result<()> {
    let nodes = nodes::start(["redis-8.0", "redis-7.0"], None)?;
    nodes::join_as_shard(&nodes)?;
    let [new, old] = &nodes;
    new.write("first", 50)?;
    for (from, to, who) in [(new, old, "second"), (old, new, "third")] {
        // A master that does not know its replica can't answer its request.
        let id: String = from.cluster(&["MYID"])?;
        from.await_condition("the master knows its replica", || {
            Ok(from.cluster::<String>(&["NODES"])?.contains(&format!("slave {id}")))
        })?;
        fail_over(to, &[])?;
        from.await_condition("the old master follows the new one", || {
            Ok(from.role()? == "slave" && crate::cluster::link_is_up(&from.server)?)
        })?;
        to.write(who, 50)?;
    }
    ensure!(
        new.values()? == old.values()? && new.values()?.len() == 150,
        "master and replica differ, or values are missing"
    );
    ensure!(syncs(&old.server)?.0 == 0, "a full sync was needed: {:?}", syncs(&old.server)?);
    Ok(())
}

/// Equal offsets would not mean equal data here, so the replica must not get the slots.
#[test]
fn cluster_failover_to_a_6_0_with_shifted_offsets_is_refused_unless_forced() -> Result<()> {
    let nodes = nodes::start(["redis-8.0", "redis-6.0"], None)?;
    nodes::join_as_shard(&nodes)?;
    let [new, old] = &nodes;
    new.write("first", 50)?;
    old.cluster::<()>(&["FAILOVER"])?;
    old.await_condition("the replica gives up", || {
        Ok(old.server.log_text().contains("Manual failover timed out"))
    })?;
    ensure!(
        old.role()? == "slave" && new.role()? == "master",
        "the replica got the slots in spite of its shifted offsets"
    );
    let refused = new.sidecar.metric("segue_refusals_total{reason=\"shifted-offsets\"}")?;
    ensure!(
        refused >= Some(1.0),
        "the refusal because of shifted offsets is not counted: {refused:?}\n{}",
        new.sidecar.log_text()
    );
    ensure!(!new.server.log_text().contains("Manual failover requested"), "the master paused its clients");
    new.write("second", 50)?;
    ensure!(new.values()? == old.values()?, "master and replica differ, or values are missing");

    // The operator's way out is FORCE: the replica has all data, and does not ask for its master's offset.
    fail_over(old, &["FORCE"])?;
    new.await_condition("the old master follows the new one", || {
        Ok(new.role()? == "slave" && crate::cluster::link_is_up(&new.server)?)
    })?;
    old.write("third", 50)?;
    ensure!(
        new.values()? == old.values()? && new.values()?.len() == 150,
        "master and replica differ, or values are missing"
    );
    ensure!(syncs(&old.server)? == (1, 0), "expected one full sync: {:?}", syncs(&old.server)?);
    Ok(())
}
