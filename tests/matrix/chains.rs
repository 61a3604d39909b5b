//! Tests chained replicas behind a translated replica, and replication after a promotion.

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for,
    command, compare,
    load::{self, Generator},
    server::{Options, Server},
    stores::Store,
};

use crate::cluster::{NO_PINGS, Plan, SYNC_TIME_MAX, WAIT_MS, await_acknowledged_by, beside, syncs};

const KEYS_PER_TYPE: u32 = 20;

fn start(store: &str) -> Result<Server> {
    Server::start(&Store::want(store)?, Options::new())
}

fn follow_until_up(replica: &Server, port: u16) -> Result<()> {
    replica.replicate_from(port)?;
    replica.await_link_up()
}

/// Writes a mix of commands, some with an expiry. Translation to 6.0 changes their length, which shifts the replica's offset.
fn write(master: &mut Connection, generator: &mut Generator) -> Result<()> {
    for n in 0..100 {
        for command in generator.step() {
            // The server refuses some steps, because the key has another type by then.
            let _: Result<redis::Value, _> = command.query(master);
        }
        command!("SET", format!("timed:{n}"), n, "EX", 10_000).exec(master)?;
    }
    Ok(())
}

/// Returns a server's replication ID and offset.
fn replication_position(server: &Server) -> Result<(String, u64)> {
    let info = server.info("replication")?;
    Ok((
        info.get("master_replid").context("INFO has no master_replid")?.to_owned(),
        info.number("master_repl_offset")?,
    ))
}

/// Waits until both servers have the same replication ID and offset.
fn await_same_position(server: &Server, like: &Server) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || {
        Ok((replication_position(server)? == replication_position(like)?).then_some(()))
    })?
    .with_context(|| {
        format!(
            "the replication ID and offset are {:?}, expected {:?}",
            replication_position(server),
            replication_position(like)
        )
    })
}

fn assert_equal(first: &Server, second: &Server) -> Result<()> {
    compare::assert_equal(first.port(), second.port(), 101).map(drop)
}

#[test]
fn sub_replicas_have_the_offset_of_their_replica_and_do_not_resume_from_the_master_with_it() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").link()?;
    let (master, replica) = (&cluster.master, &cluster.replica);
    let (_sidecar, through) = beside(replica, "")?;
    let direct = ["redis-6.0", "redis-7.0", "redis-8.0"].map(start);
    let [as_old, newer, newest] = direct;
    let (as_old, newer, newest, older) = (as_old?, newer?, newest?, start("redis-5.0")?);
    for sub_replica in [&as_old, &newer, &newest] {
        follow_until_up(sub_replica, replica.port())?;
    }
    follow_until_up(&older, through)?;
    let mut client = master.client()?;
    load::prepare(&mut client, KEYS_PER_TYPE)?;
    let mut generator = Generator::new(41, KEYS_PER_TYPE);
    write(&mut client, &mut generator)?;
    cluster.await_equal_offsets()?;

    wait_for(SYNC_TIME_MAX, || {
        let shift = cluster.link_status()?["offset_shift_bytes"].as_u64().context("no shift")?;
        Ok((shift > 0 && replication_position(replica)?.1 == replication_position(master)?.1 + shift)
            .then_some(()))
    })?
    .context("the replica's offset is not the master's offset plus the shift")?;
    ensure!(
        replication_position(replica)?.0 != replication_position(master)?.0,
        "the replica with shifted offsets has the master's replication ID"
    );
    for sub_replica in [&as_old, &newer, &newest] {
        await_same_position(sub_replica, replica)?;
        assert_equal(master, sub_replica)?;
    }
    // The 5.0 sub-replica has offsets of its own, which its sidecar converts.
    await_acknowledged_by(4, replica)?;
    assert_equal(master, &older)?;

    // A sub-replica that moves to the master's sidecar resumes, because the sidecar knows the stream that it has
    // received.
    let (full, partial) = syncs(master)?;
    follow_until_up(&as_old, cluster.link_port)?;
    ensure!(syncs(master)? == (full, partial + 1), "expected one more partial sync: {:?}", syncs(master)?);
    ensure!(
        replication_position(&as_old)?.0 != replication_position(replica)?.0,
        "two replicas share a replication ID of their own"
    );
    // A sub-replica that connects to the master directly needs a full sync, because the master does not know that
    // stream.
    follow_until_up(&newest, master.port())?;
    ensure!(syncs(master)? == (full + 1, partial + 1), "expected one more full sync: {:?}", syncs(master)?);

    write(&mut client, &mut generator)?;
    let replicas: u64 = command!("WAIT", 3, WAIT_MS).query(&mut client)?;
    ensure!(replicas == 3, "WAIT counts {replicas} of 3 replicas");
    for moved in [&as_old, &newest] {
        assert_equal(master, moved)?;
    }
    await_same_position(&newer, replica)?;
    assert_equal(master, &newer)
}

/// Promotes one of a dead master's two replicas, and points the other at it without a sidecar. Returns the number of full and
/// partial syncs that the promoted replica served.
fn syncs_after_promotion(store: &str) -> Result<(u64, u64)> {
    let mut cluster = Plan { master_arguments: NO_PINGS, ..Plan::new("redis-8.0", store) }.link()?;
    let mut client = cluster.master.client()?;
    load::prepare(&mut client, KEYS_PER_TYPE)?;
    let mut generator = Generator::new(42, KEYS_PER_TYPE);
    write(&mut client, &mut generator)?;
    // The sibling connects later, so that the shift of the first replica's offset so far does not apply to it.
    let sibling = start(store)?;
    follow_until_up(&sibling, cluster.link_port)?;
    write(&mut client, &mut generator)?;
    await_acknowledged_by(2, &cluster.master)?;

    cluster.master.kill9()?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut cluster.replica.client()?)?;
    follow_until_up(&sibling, cluster.replica.port())?;
    // No key expires, because a master before 7.0 sends its replicas the remaining time instead of the moment of
    // expiry.
    let mut client = cluster.replica.client()?;
    for n in 0..1000 {
        command!("SET", format!("promoted:{n}"), n).exec(&mut client)?;
    }
    await_same_position(&sibling, &cluster.replica)?;
    assert_equal(&cluster.replica, &sibling)?;
    syncs(&cluster.replica)
}

#[test]
fn replicas_need_a_full_sync_from_a_promoted_replica_with_shifted_offsets() -> Result<()> {
    let syncs = syncs_after_promotion("redis-6.0")?;
    ensure!(syncs == (1, 0), "unexpected number of full and partial syncs: {syncs:?}");
    Ok(())
}

#[test]
fn replicas_resume_from_a_promoted_replica_with_unshifted_offsets() -> Result<()> {
    let syncs = syncs_after_promotion("redis-7.0")?;
    ensure!(syncs == (0, 1), "unexpected number of full and partial syncs: {syncs:?}");
    Ok(())
}
