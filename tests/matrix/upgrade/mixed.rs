//! Tests upgrading Segue itself during a server upgrade, so that earlier and current sidecars share one mesh.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use segue::upgrade::format::NEWEST;
use segue_lab::{child::wait_for, client, command, earlier};

use super::{
    assert_nothing_lost,
    lab::{Lab, NODES, Plan, SEGUE, SYNC_TIME_MAX},
};
use crate::etcd::lab::Server;

#[test]
fn sidecars_of_format_1_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_1, "")
}

#[test]
fn sidecars_of_format_8_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_8, "")
}

#[test]
fn sidecars_of_format_9_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_9, "")
}

#[test]
fn sidecars_of_format_10_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_10, "")
}

#[test]
fn sidecars_of_format_11_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_11, "")
}

#[test]
fn sidecars_of_format_12_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars(earlier::FORMAT_12, "")
}

#[test]
fn sidecars_of_format_1_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_1, etcd.mesh_lines())
}

#[test]
fn sidecars_of_format_8_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_8, etcd.mesh_lines())
}

#[test]
fn sidecars_of_format_9_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_9, etcd.mesh_lines())
}

#[test]
fn sidecars_of_format_10_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_10, etcd.mesh_lines())
}

#[test]
fn sidecars_of_format_11_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_11, etcd.mesh_lines())
}

#[test]
fn sidecars_of_format_12_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let etcd = Server::start(1, None)?;
    replace_sidecars(earlier::FORMAT_12, etcd.mesh_lines())
}

/// Without a `save` line, 6.0 has no save points and 8.0 has three. The first release's sidecars let that change through.
#[test]
fn a_rollback_returns_to_the_defaults_of_the_old_release() -> Result<()> {
    let programs = [earlier::FORMAT_1.binary()?; 3];
    let lab = Lab::start(&Plan { programs, without_save: true, ..Plan::new("redis-6.0", "redis-8.0") })?;
    let writers = lab.write()?;
    lab.start_upgrade(0, "redis-8.0")?;
    NODES.into_iter().try_for_each(|node| lab.await_upgraded(node))?;
    lab.await_phase("upgraded")?;
    let save_points = || -> Result<String> {
        let mut master = client::connect(lab.stores[lab.master()?].port)?;
        let [_, value]: [String; 2] = command!("CONFIG", "GET", "save").query(&mut master)?;
        Ok(value)
    };
    ensure!(!save_points()?.is_empty(), "the upgrade has kept the old default");

    lab.nodes.iter().try_for_each(|node| node.sidecar.replace(Path::new(SEGUE)))?;
    lab.await_registered()?;
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    lab.assert_all_run("6.0")?;
    ensure!(save_points()?.is_empty(), "the master doesn't have the settings from before the upgrade");
    assert_nothing_lost(&lab, writers).map(drop)
}

/// Replaces each sidecar while another node is being upgraded. The sidecar of n1, the master at that point, is replaced by a
/// takeover, and the others by a restart. The format level must not rise until the next upgrade, because earlier sidecars took part
/// in this one.
fn replace_sidecars(release: earlier::Release, etcd: &'static str) -> Result<()> {
    let earlier = release.binary()?;
    // Earlier sidecars let a changed default through, and the next preflight would refuse nodes that persist differently.
    let options = "--save 3600 1";
    let lab =
        Lab::start(&Plan { programs: [earlier; 3], etcd, options, ..Plan::new("redis-6.0", "redis-8.0") })?;
    if !etcd.is_empty() {
        // With etcd, a leader of 0.1.0 can't upgrade its own node. The oldest member leads, and n1 is replaced before its turn.
        lab.nodes[1..].iter().try_for_each(|node| node.sidecar.replace(Path::new(earlier)))?;
        lab.await_registered()?;
    }
    let writers = lab.write()?;
    for (upgrading, replaced) in [(1, 2), (2, 0), (0, 1)] {
        lab.stores[upgrading].block("install")?;
        let done = replace_while_held(&lab, upgrading, replaced);
        lab.stores[upgrading].unblock("install")?;
        done?;
        lab.await_upgraded(NODES[upgrading])?;
    }
    let status = lab.await_phase("upgraded")?;
    ensure!(
        status["format_level"] == release.format_level,
        "the level rose while earlier sidecars took part: {status:#}"
    );
    lab.command(2, &["finalize"])?;
    lab.await_phase("done")?;
    assert_nothing_lost(&lab, writers)?;

    for store in &lab.stores[..3] {
        store.add_release("redis-8.2")?;
    }
    lab.stores[1].block("install")?;
    let begun = lab.start_upgrade(0, "redis-8.2").and_then(|()| lab.await_blocked_hook("n2", "install"));
    let status = lab.status(2);
    let refused = lab.nodes[2].sidecar.replace(Path::new(earlier)).and_then(|()| {
        if release.format_level == NEWEST {
            // No level has been added since that release, so its sidecar may join again.
            let command = |word| lab.command_at(&lab.nodes[2..], &[word]).map(drop);
            return command("pause").and_then(|()| command("resume"));
        }
        // The first release suspects a newer one only if it fails at an entry, and not at a snapshot of the Raft log.
        let refusals = ["newer ", "the mesh's file holds what can't be read"];
        let log = || lab.nodes[2].sidecar.log_text();
        let is_refused = || Ok(refusals.iter().any(|refusal| log().contains(refusal)).then_some(()));
        wait_for(SYNC_TIME_MAX, is_refused)?
            .with_context(|| format!("an earlier sidecar takes part again\n{}", log()))
    });
    let back = lab.nodes[2].sidecar.replace(Path::new(SEGUE));
    lab.stores[1].unblock("install")?;
    begun?;
    refused?;
    back?;
    ensure!(status?["format_level"] == NEWEST, "the level did not rise");
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back").map(drop)
}

/// Waits until a node is being upgraded, then replaces a sidecar. Commands sent through another sidecar must still be accepted.
fn replace_while_held(lab: &Lab, upgrading: usize, replaced: usize) -> Result<()> {
    if upgrading == 1 {
        lab.start_upgrade(0, "redis-8.0")?;
    }
    lab.await_blocked_hook(NODES[upgrading], "install")?;
    let sidecar = &lab.nodes[replaced].sidecar;
    if replaced == 0 { sidecar.take_over(Path::new(SEGUE)) } else { sidecar.replace(Path::new(SEGUE)) }?;
    let other = (replaced + 1) % NODES.len();
    lab.command(other, &["pause"])?;
    lab.command(other, &["resume"]).map(drop)
}
