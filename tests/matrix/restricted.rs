//! Tests replicas whose state or settings restrict which commands they apply.

use std::fs;

use anyhow::{Context, Result, ensure};
use segue_lab::child::wait_for;

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX};

/// Makes the replica's next save fail, by creating a directory with the name of its RDB file.
fn fail_to_save(cluster: &Cluster) -> Result<()> {
    const NAME: &str = "folder";
    fs::create_dir(cluster.replica.folder().join(NAME))?;
    let mut replica = cluster.replica.client()?;
    for (setting, value) in [("dbfilename", NAME), ("save", "3600 1"), ("stop-writes-on-bgsave-error", "yes")]
    {
        redis::cmd("CONFIG").arg(&["SET", setting, value]).exec(&mut replica)?;
    }
    redis::cmd("BGSAVE").exec(&mut replica)?;
    wait_for(SYNC_TIME_MAX, || {
        let status = cluster.replica.info("persistence")?;
        Ok((status.get("rdb_last_bgsave_status") == Some("err")).then_some(()))
    })?
    .context("the replica has saved its data")?;
    // The status stays until another snapshot. A full sync needs the file.
    Ok(redis::cmd("CONFIG").arg(&["SET", "dbfilename", "dump.rdb"]).exec(&mut replica)?)
}

/// A replica that can't save rejects writes from scripts, but applies all other commands from its master.
#[test]
fn claims_reach_a_replica_that_can_not_save() -> Result<()> {
    for replica in ["redis-6.2.14", "redis-5.0"] {
        let cluster = Plan::new("redis-7.0", replica).link()?;
        fail_to_save(&cluster)?;
        cluster.run(&[
            "XADD s 1-1 f v",
            "XADD s 1-2 f v",
            "XADD s 1-3 f v",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g a STREAMS s >",
            "XDEL s 1-2",
            "XCLAIM s g b 0 1-1 1-2",
        ])?;
        cluster.assert_equal()?;
        let pending: redis::Value =
            redis::cmd("XPENDING").arg(&["s", "g"]).query(&mut cluster.replica.client()?)?;
        let redis::Value::Array(pending) = pending else { anyhow::bail!("{pending:?}") };
        ensure!(pending.first() == Some(&redis::Value::Int(2)), "{replica}: {pending:?}");
    }
    Ok(())
}

/// The link closes when the replica rejects a script, and the subsequent full sync delivers the value.
#[test]
fn a_replica_that_can_not_save_misses_no_command_that_becomes_a_script() -> Result<()> {
    for replica in ["redis-6.0", "redis-5.0"] {
        let cluster = Plan::new("redis-7.0", replica).link()?;
        fail_to_save(&cluster)?;
        cluster.run(&["ZADD z 1 a", "ZADD z GT 5 a", "SET k v"])?;
        let mut client = cluster.replica.client()?;
        let is_right = wait_for(SYNC_TIME_MAX, || {
            cluster.run(&["SET k v"])?;
            let score: Option<f64> =
                redis::cmd("ZSCORE").arg(&["z", "a"]).query(&mut client).unwrap_or_default();
            Ok((score == Some(5.0)).then_some(()))
        })?;
        is_right.with_context(|| format!("{replica} keeps the old score"))?;
        // The link is refused as long as it would need a script.
        cluster.run(&["ZADD z GT 7 a"])?;
        redis::cmd("CONFIG").arg(&["SET", "stop-writes-on-bgsave-error", "no"]).exec(&mut client)?;
        cluster.assert_equal()?;
    }
    Ok(())
}

/// With `lua-replicate-commands no`, a script may not write after querying a stream's consumer groups.
#[test]
fn references_to_entries_end_on_a_replica_that_replicates_whole_scripts() -> Result<()> {
    let replica_arguments = &["--lua-replicate-commands", "no"];
    for replica in ["redis-6.2.14", "redis-5.0"] {
        let cluster = Plan { replica_arguments, ..Plan::new("redis-8.2", replica) }.link()?;
        cluster.run(&[
            "XADD s 1-1 f v",
            "XADD s 1-2 f v",
            "XADD s 1-3 f v",
            "XADD s 1-4 f v",
            "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g a STREAMS s >",
            "XDELEX s DELREF IDS 1 1-1",
            "XACKDEL s g DELREF IDS 1 1-2",
            "XTRIM s MAXLEN 1 DELREF",
            "XADD s DELREF MAXLEN 1 1-5 f v",
        ])?;
        cluster.assert_equal()?;
        let left: u64 = redis::cmd("XLEN").arg("s").query(&mut cluster.replica.client()?)?;
        ensure!(left == 1, "{replica}: {left} entries instead of 1");
    }
    Ok(())
}

/// Servers before 7.0 close the link when a command has more than 1,048,576 arguments.
#[test]
fn commands_with_too_many_arguments_reach_an_older_replica() -> Result<()> {
    const MEMBERS: u64 = 1_100_000;
    // The link ends once, because the parts are longer. The command must still be in the backlog then.
    let master_arguments = &["--repl-backlog-size", "64mb"];
    let cluster = Plan { master_arguments, ..Plan::new("redis-7.0", "redis-6.2.14") }.link()?;
    let members: Vec<u64> = (0..MEMBERS).collect();
    redis::cmd("SADD").arg("s").arg(members).exec(&mut cluster.master.client()?)?;
    cluster.await_equal_offsets()?;
    let replicated: u64 = redis::cmd("SCARD").arg("s").query(&mut cluster.replica.client()?)?;
    let (full_syncs, _) = cluster.syncs()?;
    ensure!(replicated == MEMBERS && full_syncs == 1, "{replicated} members after {full_syncs} full syncs");
    Ok(())
}
