//! Tests that when a link breaks under load, the replica reconnects and ends up with the same data.

use std::{fs, thread, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    damage::{DAMAGES, damage_all},
    data,
    load::{Load, Options},
};
use serde_json::json;

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX};

const BETWEEN: Duration = Duration::from_millis(700);

/// Cuts a link under load four times, then compares all data.
pub fn under_load(
    replica: &str,
    seed: u64,
    mut cut: impl FnMut(&mut Cluster) -> Result<()>,
) -> Result<Cluster> {
    let mut cluster = Plan::new("redis-8.0", replica).start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    redis::cmd("CONFIG")
        .arg("SET")
        .arg("repl-backlog-size")
        .arg("64mb")
        .exec(&mut cluster.master.client()?)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    let load =
        Load::start(cluster.master.port(), Options { seed, rate_per_s: Some(3000), ..Options::default() })?;
    for _ in 0..4 {
        thread::sleep(BETWEEN);
        cut(&mut cluster)?;
    }
    thread::sleep(BETWEEN);
    load.stop()?;
    cluster.await_link_up()?;
    cluster.assert_equal().with_context(|| format!("seed {seed}"))?;
    Ok(cluster)
}

/// Kills the link from the replica's side. Retries until there is a link to kill, because the master may count the link before the
/// replica has registered it.
pub fn cut_by_replica(cluster: &Cluster) -> Result<()> {
    let kill = || -> Result<u64> {
        Ok(redis::cmd("CLIENT")
            .arg("KILL")
            .arg("TYPE")
            .arg("master")
            .query(&mut cluster.replica.client()?)?)
    };
    wait_for(SYNC_TIME_MAX, || Ok((kill()? > 0).then_some(())))?.context("the replica has no link to cut")
}

/// Cuts a link under load four times, and checks that the replica resumes each time without a full sync.
fn assert_resumes(replica: &str, seed: u64, mut cut: impl FnMut(&mut Cluster) -> Result<()>) -> Result<()> {
    let cluster = under_load(replica, seed, |cluster| {
        // Redis 6.0 forgets its offset if the connection closes while it awaits the reply to PSYNC, with or without a sidecar.
        cluster.await_link_up()?;
        let (_, before) = cluster.syncs()?;
        cut(cluster)?;
        await_syncs(cluster, |(_, partial)| partial > before)
    })?;
    // When offsets begin to differ later on, the replica reconnects once, for a replication ID of its own.
    ensure!(
        matches!(cluster.syncs()?, (1, 4 | 5)),
        "expected one full sync and a partial one after each cut: {:?}",
        cluster.syncs()?
    );
    Ok(())
}

pub fn await_syncs(cluster: &Cluster, done: impl Fn((u64, u64)) -> bool) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || Ok(done(cluster.syncs()?).then_some(())))?.with_context(|| {
        cluster.logs(&format!("unexpected numbers of full and partial syncs: {:?}", cluster.syncs()))
    })
}

#[test]
fn a_link_cut_by_the_master_resumes_without_a_full_sync() -> Result<()> {
    assert_resumes("redis-6.0", 1, |cluster| {
        redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("replica").exec(&mut cluster.master.client()?)?;
        Ok(())
    })
}

#[test]
fn a_link_cut_by_the_replica_resumes_without_a_full_sync() -> Result<()> {
    assert_resumes("redis-5.0", 2, |cluster| cut_by_replica(cluster))
}

#[test]
fn a_link_cut_by_a_change_of_the_translation_resumes_without_a_full_sync() -> Result<()> {
    let mut losses = ["degrade", "refuse"].into_iter().cycle();
    assert_resumes("redis-6.0", 7, |cluster| {
        let change = json!({ "loss": losses.next(), "who": "test" });
        let (code, answer) = cluster.sidecar.put_translation(&change)?;
        ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
        Ok(())
    })
}

#[test]
fn a_restart_of_the_sidecar_causes_no_full_sync() -> Result<()> {
    assert_resumes("redis-6.2.14", 3, |cluster| {
        cluster.sidecar.stop()?;
        cluster.sidecar.restart()?;
        Ok(())
    })
}

#[test]
fn a_restart_of_a_killed_sidecar_causes_no_full_sync() -> Result<()> {
    assert_resumes("redis-6.0", 4, |cluster| {
        cluster.sidecar.kill9()?;
        cluster.sidecar.restart()?;
        Ok(())
    })
}

/// The sidecar must not guess an offset when its saved state is missing or damaged. A file cut in half may still be enough to
/// resume.
#[test]
fn a_sidecar_whose_state_is_lost_or_damaged_syncs_again_and_no_data_differs() -> Result<()> {
    let mut damages = DAMAGES.into_iter();
    under_load("redis-6.0", 6, |cluster| {
        let before = cluster.syncs()?;
        cluster.sidecar.kill9()?;
        let (state, damage) = (cluster.sidecar.folder().join("segue-state"), damages.next());
        match damage {
            Some(damage) => damage_all(&state, damage)?,
            None => fs::remove_dir_all(state)?,
        }
        cluster.sidecar.restart()?;
        await_syncs(cluster, |(full, partial)| full > before.0 || (damage.is_some() && partial > before.1))
    })?;
    Ok(())
}

#[test]
fn a_replica_that_restarts_has_the_masters_data_again() -> Result<()> {
    under_load("redis-7.0", 5, |cluster| {
        let port = cluster.link_port.to_string();
        cluster.replica.kill9()?;
        cluster.replica.restart()?;
        redis::cmd("REPLICAOF").arg("127.0.0.1").arg(port).exec(&mut cluster.replica.client()?)?;
        cluster.await_link_up()
    })?;
    Ok(())
}
