//! Upgrade of Segue itself while it upgrades the stores: sidecars of an earlier and of the current release work in
//! one mesh.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, earlier};

use super::{
    assert_nothing_lost,
    lab::{Lab, NODES, Plan, SEGUE, SYNC_TIME_MAX},
    write,
};
use crate::etcd::lab::Server;

#[test]
fn sidecars_of_an_earlier_release_can_be_replaced_during_an_upgrade() -> Result<()> {
    replace_sidecars("")
}

#[test]
fn sidecars_of_an_earlier_release_can_be_replaced_during_an_upgrade_with_etcd() -> Result<()> {
    let server = Server::start(1, None)?;
    let endpoint = server.endpoints().next().context("no endpoint")?;
    replace_sidecars(format!("etcd = [\"{endpoint}\"]\netcd_cluster = \"lab\"").leak())
}

/// Replaces each sidecar while another node's upgrade is under way: that of n1, which is master then, by a takeover, and
/// the others by a restart. The format level of the shared state must stay until the next upgrade, because sidecars of the
/// earlier release took part in this one.
fn replace_sidecars(etcd: &'static str) -> Result<()> {
    let earlier = earlier::FORMAT_1.binary()?;
    let mut lab = Lab::start(&Plan { programs: [earlier; 3], etcd, ..Plan::new("redis-6.0", "redis-8.0") })?;
    let writers = write(&lab);
    for (upgrading, replaced) in [(1, 2), (2, 0), (0, 1)] {
        lab.block_hook(upgrading, "install")?;
        let done = replace_while_held(&mut lab, upgrading, replaced);
        lab.unblock_hook(upgrading, "install")?;
        done?;
        lab.await_upgraded(NODES[upgrading])?;
    }
    let status = lab.await_phase("upgraded")?;
    ensure!(status["format_level"] == 1, "the level rose while earlier sidecars took part: {status:#}");
    lab.command(2, &["finalize"])?;
    lab.await_phase("done")?;
    assert_nothing_lost(&lab, writers)?;

    for number in 0..3 {
        lab.add_program(number, "redis-8.2")?;
    }
    lab.block_hook(1, "install")?;
    let begun = lab.start_upgrade(0, "redis-8.2").and_then(|()| lab.await_blocked_hook("n2", "install"));
    let status = lab.status(2);
    let refused = lab.sidecars[2].replace(Path::new(earlier)).and_then(|()| {
        let is_refused = || Ok(lab.sidecars[2].log_text().contains("newer ").then_some(()));
        wait_for(SYNC_TIME_MAX, is_refused)?.context("an earlier sidecar takes part again")
    });
    let back = lab.sidecars[2].replace(Path::new(SEGUE));
    lab.unblock_hook(1, "install")?;
    begun?;
    refused?;
    back?;
    ensure!(status?["format_level"] == segue::upgrade::format::NEWEST, "the level did not rise");
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back").map(drop)
}

/// Waits until a node is being upgraded, and replaces a sidecar. Another sidecar must then still get its commands
/// accepted.
fn replace_while_held(lab: &mut Lab, upgrading: usize, replaced: usize) -> Result<()> {
    if upgrading == 1 {
        lab.start_upgrade(0, "redis-8.0")?;
    }
    lab.await_blocked_hook(NODES[upgrading], "install")?;
    let sidecar = &mut lab.sidecars[replaced];
    if replaced == 0 { sidecar.take_over(Path::new(SEGUE)) } else { sidecar.replace(Path::new(SEGUE)) }?;
    let other = (replaced + 1) % NODES.len();
    lab.command(other, &["pause"])?;
    lab.command(other, &["resume"]).map(drop)
}
