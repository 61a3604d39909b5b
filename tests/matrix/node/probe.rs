//! Tests the probe that measures an upgrade as a client.

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];

fn single() -> Result<Site> {
    let site = site(&RELEASES, 1, "")?;
    site.start(RELEASES[0], &[])?;
    site.nodes[0].ask::<()>("SET kept 1")?;
    Ok(site)
}

#[test]
fn it_leaves_no_key_and_can_be_turned_off() -> Result<()> {
    let mut site = single()?;
    site.init(&[], "")?;
    let server = &site.nodes[0];
    let has_written =
        || Ok::<_, anyhow::Error>(server.ask::<String>("INFO commandstats")?.contains("hincrby"));
    for command in ["start --to redis-8.0", "rollback"] {
        let output = site.upgrade(command)?;
        ensure!(output.contains("probed") && !output.contains("disappeared"), "{output}");
        wait_for(SYNC_TIME_MAX, || Ok((server.ask::<u64>("DBSIZE")? == 1).then_some(())))?
            .context("the probe's key stays")?;
        ensure!(has_written()?);
    }
    let output = site.upgrade("start --to redis-8.0 --waive probe")?;
    ensure!(!output.contains("probed") && !has_written()?, "{output}");
    Ok(())
}

#[test]
fn an_empty_server_is_measured_and_stays_empty() -> Result<()> {
    let mut site = single()?;
    site.nodes[0].ask::<()>("FLUSHALL")?;
    site.init(&[], "")?;
    let output = site.upgrade("start --to redis-8.0")?;
    ensure!(output.contains("probed"), "{output}");
    ensure!(!site.nodes[0].ask::<String>("INFO commandstats")?.contains("hincrby"));
    Ok(())
}

#[test]
fn a_write_that_disappears_is_reported() -> Result<()> {
    let mut site = single()?;
    site.nodes[0].ask::<()>("SAVE")?;
    let [snapshot, stale] = ["dump.rdb", "stale"].map(|name| site.nodes[0].dir.join(name));
    fs::copy(&snapshot, &stale)?;
    site.init(&[], &format!("hooks.install = [\"cp\", {stale:?}, {snapshot:?}]"))?;
    site.upgrade("start --to redis-8.0")?;
    let output = site.upgrade("finalize")?;
    ensure!(output.contains("disappeared") && !output.contains("Success"), "{output}");
    Ok(())
}
