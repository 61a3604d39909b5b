//! Tests the restart in place of a master whose sidecar runs as the same user, so that its helper is subject to interception.

use std::path::Path;

use anyhow::{Result, ensure};
use segue_lab::inited::Site;

#[test]
fn the_exit_of_an_intercepted_master_is_noticed() -> Result<()> {
    let mut site = Site::on_hosts(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 3)?;
    site.nodes.iter().try_for_each(|node| node.configure("repl-diskless-sync-delay 0\n"))?;
    site.replicate()?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "restart_master_within = \"60s\"")?;
    let master = &site.nodes[0];
    for (command, release) in [("start --to redis-8.0", "redis-8.0"), ("rollback", "redis-7.0")] {
        master.ask::<()>("INCR kept")?;
        site.upgrade(command)?;
        let releases = site.releases()?;
        ensure!(releases.iter().all(|own| own.starts_with(release)), "{releases:?}");
    }
    ensure!(site.masters() == [0] && master.ask::<u8>("GET kept")? == 2);
    Ok(())
}
