//! Tests a standby under Sentinel.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Plan, Routing, TRANSACTION_TIME_MAX},
};

use super::{finalize, sentinels::Sentinels, under_load};

fn start() -> Result<Cluster> {
    let upgrade = "standby = [\"n2\"]";
    Cluster::start(Plan { routing: Routing::Tproxy, upgrade, ..Plan::on_hosts("redis-6.2", "redis-8.0") })
}

fn upgrade(lab: &Cluster) -> Result<()> {
    super::upgrade(lab)?;
    ensure!(lab.stores[1].version()?.starts_with("6.2."), "the standby was upgraded");
    lab.await_status("the standby is ready", |status| status["standbys"][0]["state"] == "ready").map(drop)
}

#[test]
fn the_sentinels_follow_a_rollback_to_the_standby_and_its_upgrade() -> Result<()> {
    let lab = start()?;
    let sentinels = Sentinels::start(&lab, "redis-6.2")?;
    under_load(&lab, || {
        upgrade(&lab)?;
        lab.command(&["rollback"])?;
        lab.await_phase("rolled-back")?;
        ensure!(lab.master()?.address() == lab.stores[1].address(), "the standby is not the master");
        sentinels.assert_agree()?;

        lab.command(&["start", "--to", lab.plan.to, "--standby", "n3"])?;
        lab.await_phase("upgraded")?;
        finalize(&lab)?;
        lab.assert_all_run("8.0.")?;
        sentinels.assert_agree()
    })
}

#[test]
fn a_standby_that_the_sentinels_promote_is_followed_and_pauses_the_upgrade() -> Result<()> {
    let lab = start()?;
    let sentinels = Sentinels::start(&lab, "redis-6.2")?;
    let writers = lab.write()?;
    upgrade(&lab)?;
    let history = writers.stop()?;
    lab.await_in_sync()?;

    let (standby, upgraded) = (&lab.stores[1], [&lab.stores[0], &lab.stores[2]]);
    upgraded.iter().try_for_each(|server| server.run("stop", lab.plan.to, None))?;
    let has_paused = || Ok(lab.status().ok().filter(|status| status["facts"]["halt"] == "standby-promoted"));
    wait_for(TRANSACTION_TIME_MAX, has_paused)?.with_context(|| format!("no pause\n{}", sentinels.logs()))?;
    let explained = lab.command(&["explain"])?;
    ensure!(explained.contains("[standby-promoted]"), "{explained}");

    // One comes back in its former role.
    upgraded[0].run("start", lab.plan.to, Some(standby.dial_address()))?;
    upgraded[1].run("start", lab.plan.to, None)?;
    let is_followed = || Ok(lab.master().ok().filter(|master| master.address() == standby.address()));
    wait_for(TRANSACTION_TIME_MAX, is_followed)?.context("the standby doesn't stay the only master")?;
    lab.assert_nothing_lost(&history)?;

    lab.command(&["resume"])?;
    lab.await_phase("upgraded")?;
    ensure!(lab.master()?.version()?.starts_with("8.0.") && standby.version()?.starts_with("6.2."));
    sentinels.assert_agree()?;
    lab.assert_nothing_lost(&history)
}
