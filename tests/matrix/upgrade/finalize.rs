//! Tests replicas that fail to reconnect to a sidecar after `finalize` closes their links.

use anyhow::{Context, Result};
use segue_lab::{
    client, command,
    server::{Options, Server},
    stores::Store,
};

use super::{
    await_condition,
    lab::{Lab, NODES, Plan},
    stale::await_at,
};

/// Returns an upgraded cluster, and its master.
fn upgraded() -> Result<(Lab, usize)> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    Ok((lab, master))
}

/// Makes a replica's future connections to its master fail, without affecting its current link.
fn set_wrong_password(port: u16, is_wrong: bool) -> Result<()> {
    let password = if is_wrong { "wrong" } else { "" };
    command!("CONFIG", "SET", "masterauth", password).exec(&mut client::connect(port)?).context("CONFIG SET")
}

fn finalize_until_it_waits(lab: &Lab, at: usize, replica: &str) -> Result<()> {
    lab.command(at, &["finalize"])?;
    let waits = format!("the link of {replica} is reconnecting");
    await_at(lab, at, &waits, |status| status["journal"].to_string().contains(&waits)).map(drop)
}

/// A replica keeps replicating from the former master for up to a second after a switchover, so a quick finalize can find it there.
#[test]
fn finalize_ends_when_a_replica_reconnects_to_another_node() -> Result<()> {
    let (lab, master) = upgraded()?;
    let [former, replica] = [1, 2].map(|after| (master + after) % NODES.len());
    let port = lab.stores[replica].port;
    // Its sidecar would lead it back to the master at once.
    let stopped = lab.nodes[replica].sidecar.freeze()?;
    command!("REPLICAOF", "127.0.0.1", lab.stores[former].link).exec(&mut client::connect(port)?)?;
    lab.await_follows(replica, former)?;
    set_wrong_password(port, true)?;
    finalize_until_it_waits(&lab, former, NODES[replica])?;

    command!("REPLICAOF", "127.0.0.1", lab.stores[master].link).exec(&mut client::connect(port)?)?;
    set_wrong_password(port, false)?;
    drop(stopped);
    lab.await_phase("done")?;
    lab.await_follows(replica, master)
}

#[test]
fn finalize_ends_when_a_replica_that_is_no_node_stays_away() -> Result<()> {
    let (lab, master) = upgraded()?;
    let guest = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    guest.replicate_from(lab.stores[master].link)?;
    await_condition("the guest follows the master", || {
        Ok(guest.info("replication")?.get("master_link_status") == Some("up"))
    })?;
    set_wrong_password(guest.port(), true)?;
    finalize_until_it_waits(&lab, master, &guest.address())?;
    lab.await_phase("done").map(drop)
}
