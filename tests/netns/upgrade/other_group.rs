//! Tests the check of a server whose host also has another master group's Sentinel.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    cluster::{HANG_TIME, SENTINEL_PORT},
    inited::{Site, USER_ID},
    sentinel::{Options, Sentinel},
    stores::Store,
};

use crate::lab::STORE_PORT;

#[test]
fn the_check_notes_that_a_sentinel_with_the_server_s_build_changes_its_release() -> Result<()> {
    let mut site = Site::on_hosts(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 1)?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    let master = site.clients.address(STORE_PORT);
    let options =
        Options { port: SENTINEL_PORT, bind: None, master, down_after_ms: 1000, user: Some(USER_ID) };
    let store = Store::want("redis-7.0")?;
    let host = &site.nodes[0].host;
    let sentinel = host.enter(|| Sentinel::start(&store, &options))?;
    host.enter(|| wait_for(HANG_TIME, || Ok(sentinel.master().ok())))?
        .context("the Sentinel doesn't answer")?;

    let findings = site.segue(0, "check --live --to redis-8.0")?;
    ensure!(findings.contains("monitors other"), "{findings}");
    Ok(())
}
