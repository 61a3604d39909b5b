//! Tests ZooKeeper 3.4 and 3.9 in one ensemble. ZooKeeper's own client library writes data that 3.4 doesn't support, and all
//! servers must end up with the same znodes.

mod ensemble;
mod packages;

use anyhow::{Context, Result, anyhow, ensure};
use ensemble::{COUNT, Ensemble, Role};
use packages::Release::{New, Old};

#[test]
#[ignore = "too long for every change: fetches a Java"]
fn without_segue_one_new_kind_of_request_stops_the_old_servers() -> Result<()> {
    let ensemble = Ensemble::start([Old, Old, New], false)?;
    let before = ensemble.elections();
    let written = ensemble.client("write", 2);
    ensure!(written.is_err(), "the old servers accept all that they should not know");
    let after = ensemble.elections();
    ensure!(before[..2] != after[..2], "no old server has left the leader: {before:?}, {after:?}");
    ensure!(ensemble.servers[0].log_text().contains("Unsupported Txn"), "{}", ensemble.servers[0].log_text());
    Ok(())
}

#[test]
#[ignore = "too long for every change: fetches a Java"]
fn a_new_leader_tells_old_servers_of_every_kind_of_node() -> Result<()> {
    let ensemble = Ensemble::start([Old, Old, New], true)?;
    ensemble.settled(|ensemble| {
        ensemble.client("write", 2)?;
        ensemble.client("empty", 2)
    })?;
    let losses = ensemble.sidecars[0].losses()?.to_string();
    ensure!(losses.contains("container") && losses.contains("time_to_live"), "{losses}");
    Ok(())
}

/// This is the usual state during an upgrade, because the leader is upgraded last.
#[test]
#[ignore = "too long for every change: starts another ensemble"]
fn clients_of_new_servers_can_use_every_kind_of_node_under_an_old_leader() -> Result<()> {
    let ensemble = Ensemble::start([New, New, Old], true)?;
    ensemble.settled(|ensemble| ensemble.client("write", 0))
}

/// An old leader deletes every znode owned by a session that it doesn't know. In a new server's snapshot, containers have such
/// owners.
#[test]
#[ignore = "too long for every change: elects leaders three times"]
fn an_old_server_that_got_a_snapshot_keeps_containers_when_it_becomes_leader() -> Result<()> {
    let mut ensemble = Ensemble::prepare([Old, Old, New], true)?;
    for at in [2, 0] {
        ensemble.start_server(at)?;
    }
    ensemble.await_roles([Some(Role::Follower), None, Some(Role::Leader)])?;
    ensemble.client("write", 2)?;
    ensemble.start_server(1)?;
    ensemble.await_roles([Some(Role::Follower), Some(Role::Follower), Some(Role::Leader)])?;
    ensure!(
        ensemble.servers[1].log_text().contains("Getting a snapshot from leader"),
        "the server that came late got no snapshot\n{}",
        ensemble.servers[1].log_text()
    );
    let written = ensemble.nodes(2)?;
    ensemble.kill(2)?;
    ensemble.await_roles([Some(Role::Follower), Some(Role::Leader), None])?;
    for at in [0, 1] {
        compare(&written, &ensemble.nodes(at)?).with_context(|| format!("server {}", at + 1))?;
    }
    Ok(())
}

#[test]
#[ignore = "too long for every change: lets clients write for a while"]
fn mixed_traffic_drops_no_server() -> Result<()> {
    let seconds = if segue_lab::tier::is_all() { "300" } else { "15" };
    for releases in [[Old, Old, New], [New, New, Old]] {
        let ensemble = Ensemble::start(releases, true)?;
        ensemble.settled(|ensemble| ensemble.traffic(seconds))?;
    }
    Ok(())
}

impl Ensemble {
    /// Runs `write`, then checks that no server has lost its leader and that all have the same znodes.
    fn settled(&self, write: impl FnOnce(&Self) -> Result<String>) -> Result<()> {
        let before = self.elections();
        let written = write(self).and_then(|printed| self.same_nodes(&printed));
        written.map_err(|error| anyhow!("{error:#}\n{}", self.logs()))?;
        let after = self.elections();
        ensure!(
            before == after,
            "a server has looked for another leader: {before:?}, {after:?}\n{}",
            self.logs()
        );
        Ok(())
    }

    /// Checks that all servers have the same znodes. `printed` is the output of the client that wrote them.
    fn same_nodes(&self, printed: &str) -> Result<()> {
        let nodes = self.nodes(COUNT - 1)?;
        ensure!(nodes.len() > 1, "nothing was written: {printed}");
        for at in 0..COUNT - 1 {
            compare(&nodes, &self.nodes(at)?).with_context(|| format!("server {}", at + 1))?;
        }
        Ok(())
    }
}

fn compare(leader: &[String], other: &[String]) -> Result<()> {
    let only = |one: &[String], other: &[String]| -> Vec<String> {
        one.iter().filter(|line| !other.contains(line)).cloned().collect()
    };
    let (missing, surplus) = (only(leader, other), only(other, leader));
    ensure!(
        missing.is_empty() && surplus.is_empty(),
        "the nodes differ; the leader has\n{}\nand this server\n{}",
        missing.join("\n"),
        surplus.join("\n")
    );
    Ok(())
}
