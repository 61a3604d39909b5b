//! Tests the probe that measures an upgrade as a client.

use std::net::SocketAddr;

use segue_lab::acked_writes::Writers;

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];

fn single() -> Result<Site> {
    let site = site(&RELEASES, 1, "")?;
    site.start(RELEASES[0], &[])?;
    site.nodes[0].ask::<()>("SET kept 1")?;
    Ok(site)
}

fn unsaved_changes(site: &Site) -> Result<u64> {
    let statistics: String = site.nodes[0].ask("INFO persistence")?;
    let changes = statistics.lines().find_map(|line| line.strip_prefix("rdb_changes_since_last_save:"));
    Ok(changes.context("INFO has no changes")?.trim().parse()?)
}

#[test]
fn it_changes_nothing_on_a_quiet_server_and_can_be_turned_off() -> Result<()> {
    let mut site = single()?;
    site.nodes[0].ask::<()>("SAVE")?;
    site.init(&[], "")?;
    let has_probed =
        || Ok::<_, anyhow::Error>(site.nodes[0].ask::<String>("INFO commandstats")?.contains("cmdstat_set:"));
    for command in ["start --to redis-8.0", "rollback"] {
        let output = site.upgrade(command)?;
        ensure!(output.contains("probed") && !output.contains("has lost"), "{output}");
        ensure!(has_probed()? && unsaved_changes(&site)? == 0 && site.nodes[0].ask::<u64>("DBSIZE")? == 1);
    }
    let output = site.upgrade("start --to redis-8.0 --waive probe")?;
    ensure!(!output.contains("probed") && !has_probed()?, "{output}");
    Ok(())
}

#[test]
fn an_empty_server_is_measured_and_stays_empty() -> Result<()> {
    let mut site = single()?;
    site.nodes[0].ask::<()>("FLUSHALL")?;
    site.init(&[], "")?;
    let output = site.upgrade("start --to redis-8.0")?;
    ensure!(output.contains("probed") && unsaved_changes(&site)? == 0, "{output}");
    Ok(())
}

#[test]
fn a_write_that_disappears_is_reported() -> Result<()> {
    let mut site = single()?;
    site.nodes[0].ask::<()>("SAVE")?;
    let [snapshot, stale] = ["dump.rdb", "stale"].map(|name| site.nodes[0].dir.join(name));
    fs::copy(&snapshot, &stale)?;
    site.init(&[], &format!("hooks.install = [\"cp\", {stale:?}, {snapshot:?}]"))?;
    let server = SocketAddr::from(([127, 0, 0, 1], site.nodes[0].port));
    let application = Writers::start(vec![server], 500);
    site.upgrade("start --to redis-8.0 --waive data-missing")?;
    application.stop()?;
    let output = site.upgrade("finalize")?;
    ensure!(output.contains("the probe has lost") && !output.contains("Success"), "{output}");
    Ok(())
}
