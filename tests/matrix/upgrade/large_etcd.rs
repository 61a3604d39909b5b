//! Tests upgrades of three servers whose mesh has so many witnesses that the sidecars use etcd in large-cluster mode.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use segue::consensus::etcd::SMALL_MEMBERS_MAX;
use segue_lab::{client, command, earlier, port, sidecar::Sidecar};

use super::{
    assert_nothing_lost, await_condition,
    lab::{Lab, NODES, Plan, SEGUE},
};
use crate::etcd::lab::Server;

/// Returns the `[mesh]` config lines, followed by a peer entry for every witness except `own`.
fn mesh_lines(server: &Server, own: Option<usize>) -> Result<String> {
    let mut text = server.mesh_lines().to_owned();
    for number in (0..SMALL_MEMBERS_MAX).filter(|number| Some(*number) != own) {
        text += &format!("[[peer]]\nid = \"w{number}\"\nwitness = true\n");
    }
    Ok(text)
}

/// Upgrades and finalizes, and returns the new master.
fn upgrade(lab: &Lab) -> Result<usize> {
    let writers = lab.write()?;
    lab.start_upgrade(2, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    lab.command(1, &["finalize"])?;
    lab.await_phase("done")?;
    assert_nothing_lost(lab, writers)
}

fn has_log(server: &Server) -> Result<bool> {
    Ok(server.ctl(&["get", "/segue/lab/state/", "--prefix", "--keys-only"])?.contains("state/"))
}

#[test]
fn an_upgrade_begins_a_log_and_a_circle_of_stores_after_it_is_ended() -> Result<()> {
    let server = Server::start(1, None)?;
    let (etcd, tables) = (&*mesh_lines(&server, None)?.leak(), "master_moved = [\"true\"]");
    let lab = Lab::start(&Plan { etcd, tables, ..Plan::new("redis-6.0", "redis-8.0") })?;
    let mut witnesses = Vec::new();
    for number in 0..SMALL_MEMBERS_MAX {
        let mut config = format!(
            "[node]\nid = \"w{number}\"\nwitness = true\n[mesh]\n{}",
            mesh_lines(&server, Some(number))?
        );
        for table in ["admin", "metrics"] {
            config += &format!("[{table}]\nlisten = \"127.0.0.1:{}\"\n", port::free()?);
        }
        for (node, port) in NODES.iter().zip(lab.ports()) {
            config += &format!("[[peer]]\nid = \"{node}\"\nstore = \"127.0.0.1:{port}\"\n");
        }
        witnesses.push(Sidecar::start(Path::new(SEGUE), &config)?);
    }
    await_condition("all sidecars are registered and reachable", || {
        let status = lab.status(2)?;
        let nodes = status["nodes"].as_array().context("no nodes")?;
        Ok(nodes.iter().filter(|node| node["reachable"] == true).count() == NODES.len() + witnesses.len())
    })?;
    ensure!(!has_log(&server)?, "a log has begun before the first upgrade");
    let master = upgrade(&lab)?;
    ensure!(has_log(&server)?, "the state is still written whole");

    let link = lab.stores[(master + 1) % NODES.len()].link;
    command!("REPLICAOF", "127.0.0.1", link).exec(&mut client::connect(lab.ports()[master])?)?;
    await_condition("a server is master again", || Ok(lab.master_of(&[0, 1, 2]).is_ok()))?;
    lab.await_in_sync().map(drop)
}

#[test]
fn the_state_stays_whole_while_a_sidecar_of_an_earlier_release_takes_part() -> Result<()> {
    let server = Server::start(1, None)?;
    let earlier = earlier::FORMAT_1.binary()?;
    let (etcd, programs) = (&*mesh_lines(&server, None)?.leak(), [SEGUE, earlier, SEGUE]);
    let lab = Lab::start(&Plan { etcd, programs, ..Plan::new("redis-6.0", "redis-8.0") })?;
    // The oldest member leads, and a leader of that release can't upgrade its own node.
    lab.nodes[1].sidecar.replace(Path::new(earlier))?;
    lab.await_registered()?;
    upgrade(&lab)?;
    ensure!(!has_log(&server)?, "a log has begun that the earlier release can't read");
    Ok(())
}
