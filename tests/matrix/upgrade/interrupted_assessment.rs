//! Tests a rollback whose assessment is interrupted by the crash of the new release.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use segue_lab::{inited::Site, stores::Store};

#[test]
fn a_crash_during_the_trial_of_the_old_build_is_no_reason_to_refuse_the_rollback() -> Result<()> {
    let mut site = Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 1)?;
    site.nodes[0].configure("appendonly yes\n")?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0 --restart-master")?;
    let server = &site.nodes[0];
    server.ask::<()>("SET late 1")?;

    // The next run of the old build fails, and takes the server with it.
    let old_build = site.root().join(Store::want("redis-7.0")?.name()).join("server");
    let trigger = site.root().join("trigger");
    let pid = server.pid().context("the server does not run")?.as_raw_pid();
    let crash =
        format!("\nif rm '{}' 2>/dev/null; then kill -9 {pid}; sleep 0.2; exit 1; fi\n", trigger.display());
    fs::write(&old_build, fs::read_to_string(&old_build)?.replacen('\n', &crash, 1))?;
    fs::write(&trigger, "")?;

    site.upgrade("rollback")?;
    ensure!(!trigger.exists(), "the old build was not tried");
    ensure!(server.ask::<bool>("EXISTS late")?, "the write is lost");
    Ok(())
}
