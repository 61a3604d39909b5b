//! Tests commands that are renamed or disabled on the servers.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    compare,
    server::{Options, Server},
    stores::Store,
};

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX, await_acknowledged_by, beside};

const RENAMED: &[&str] = &[
    "--rename-command",
    "DEL",
    "zap",
    "--rename-command",
    "ZADD",
    "rank",
    "--rename-command",
    "SADD",
    "include",
];
const DISABLED: &[&str] = &["--rename-command", "SADD", ""];

fn link<'a>(replica: &'a str, replica_arguments: &'a [&'a str]) -> Result<Cluster> {
    let plan = Plan { master_arguments: RENAMED, replica_arguments, ..Plan::new("redis-8.0", replica) };
    let cluster = plan.link()?;
    cluster.run(&["SET old 1", "SET kept 2"])?;
    Ok(cluster)
}

/// The replica uses either the same command names as its master or the original ones. On 6.0, the `GT` option requires a script.
#[test]
fn renamed_commands_reach_the_replica() -> Result<()> {
    for replica in ["redis-6.0", "redis-7.0"] {
        for replica_arguments in [RENAMED, &[]] {
            let cluster = link(replica, replica_arguments)?;
            cluster.run(&[
                "zap old",
                "rank z 1 a 2 b",
                "rank z GT 3 a 1 b",
                "include s a b",
                "SET k v EX 1000",
            ])?;
            let comparison = cluster.assert_equal()?;
            ensure!(comparison.keys == 4, "{} keys instead of 4", comparison.keys);
            ensure!(cluster.data_losses()?.is_empty(), "{:#?}", cluster.data_losses()?);
        }
    }
    Ok(())
}

/// Segue has to discover the renaming before any client has used a renamed command.
#[test]
fn the_first_command_is_right_where_only_the_replica_has_renamed_it() -> Result<()> {
    let replica_arguments = &["--rename-command", "DEL", "zap", "--rename-command", "EVAL", ""];
    let cluster = Plan { replica_arguments, ..Plan::new("redis-8.0", "redis-6.0") }.link()?;
    cluster.run(&["SET old 1", "SET kept 2", "DEL old", "SET timed 3 EX 1000"])?;
    let comparison = cluster.assert_equal()?;
    ensure!(comparison.keys == 2, "{} keys instead of 2", comparison.keys);
    ensure!(cluster.data_losses()?.is_empty(), "{:#?}", cluster.data_losses()?);
    Ok(())
}

/// The replica forwards its master's stream, including the scripts that the first sidecar generated for it.
#[test]
fn a_second_sidecar_understands_the_scripts_of_the_first_one() -> Result<()> {
    let cluster = link("redis-6.0", RENAMED)?;
    let (_sidecar, through) = beside(&cluster.replica, "")?;
    let last = Server::start(&Store::want("redis-5.0")?, Options::new())?;
    last.replicate_from(through)?;
    last.await_link_up()?;
    cluster.run(&["zap old", "rank z 1 a 2 b", "rank z GT 3 a 1 b", "SET end 1"])?;
    cluster.assert_equal()?;
    await_acknowledged_by(1, &cluster.replica)?;
    let comparison = compare::compare(cluster.master.port(), last.port())?;
    ensure!(comparison.is_equal() && comparison.keys == 3, "{comparison:#?}");
    Ok(())
}

#[test]
fn a_command_that_the_replica_has_disabled_is_refused() -> Result<()> {
    let cluster = link("redis-6.0", DISABLED)?;
    cluster.run(&["zap old", "include s a"])?;
    let detail = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        Ok(status["refusals"][0]["detail"].as_str().map(str::to_owned))
    })?;
    let detail = detail.context("nothing was refused")?;
    ensure!(detail.contains("disabled-command") && detail.contains("include"), "{detail}");
    Ok(())
}

/// The master replicates expired keys as `DEL`, even if that command is disabled for clients.
#[test]
fn expired_keys_are_deleted_where_both_stores_have_disabled_deletions() -> Result<()> {
    const NO_DELETIONS: &[&str] = &["--rename-command", "DEL", "", "--rename-command", "UNLINK", ""];
    for [master, replica] in [["redis-6.2", "redis-6.0"], ["redis-8.2", "redis-8.0"]] {
        let plan = Plan {
            master_arguments: NO_DELETIONS,
            replica_arguments: NO_DELETIONS,
            ..Plan::new(master, replica)
        };
        let cluster = plan.link()?;
        cluster.run(&["SET kept 1", "HSET h old 1", "PEXPIRE h 50"])?;
        let mut client = cluster.master.client()?;
        wait_for(SYNC_TIME_MAX, || {
            let left: u64 = redis::cmd("EXISTS").arg("h").query(&mut client)?;
            Ok((left == 0).then_some(()))
        })?
        .context("the key does not expire")?;
        cluster.run(&["HSET h new 2"])?;
        let comparison = cluster.assert_equal()?;
        ensure!(comparison.keys == 2, "{} keys instead of 2", comparison.keys);
        let (full_syncs, _) = cluster.syncs()?;
        let losses = cluster.data_losses()?;
        ensure!(full_syncs == 1 && losses.is_empty(), "{full_syncs} full syncs, {losses:#?}");
    }
    Ok(())
}
