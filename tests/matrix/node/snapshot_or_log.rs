//! Tests which of its files a failed server starts from, if its snapshot looks later than its append-only files.

use std::{process::Command, thread, time::Duration};

use super::{only_copy::upgraded_with_sample_hook, *};

const NEW: &str = "redis-8.0";
const CONFIG: &str = "appendonly yes\nsave 3600 1\n";

/// Returns a single server whose append-only files `old` can't load as they are.
fn upgraded(old: &'static str, has_hook: bool) -> Result<Site> {
    let site = if has_hook {
        upgraded_with_sample_hook(old, CONFIG, "")?
    } else {
        let mut site = site(&[old, NEW], 1, CONFIG)?;
        site.start(old, &[])?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        site
    };
    site.nodes[0].rewrite_files()?;
    Ok(site)
}

fn setups() -> impl Iterator<Item = (&'static str, bool)> {
    ["redis-6.2", "redis-7.0"].into_iter().flat_map(|old| [(old, false), (old, true)])
}

#[test]
fn a_write_right_after_the_fork_of_a_save_is_not_lost() -> Result<()> {
    for (old, has_hook) in setups() {
        let site = upgraded(old, has_hook)?;
        let server = &site.nodes[0];
        ["SET early 1", "SAVE", "SET late 1"].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.crash()?;
        // The log gets the time that it has if the saving process is slow to create its file.
        let snapshot = fs::metadata(server.dir.join("dump.rdb"))?;
        let appended_at = snapshot.created().or_else(|_| snapshot.modified())? - Duration::from_millis(1);
        for part in fs::read_dir(server.dir.join("appendonlydir"))? {
            fs::File::open(part?.path())?.set_modified(appended_at)?;
        }
        site.upgrade("rollback")?;
        assert_all_run(&site, old)?;
        assert_eq!(server.ask::<u8>("EXISTS early late")?, 2, "{old}, hook: {has_hook}");
    }
    Ok(())
}

#[test]
fn a_converted_leftover_does_not_look_newer_than_the_snapshot() -> Result<()> {
    let site = upgraded("redis-7.0", false)?;
    let server = &site.nodes[0];
    ["CONFIG SET appendonly no", "SET late 1", "SAVE"]
        .iter()
        .try_for_each(|command| server.ask::<()>(command))?;
    server.crash()?;
    let mut hook = Command::new(env!("CARGO_BIN_EXE_segue"));
    ensure!(hook.args(["hook", "set-aside", "convert", "redis-7.0"]).arg(&server.dir).status()?.success());
    let saved_at = fs::metadata(server.dir.join("dump.rdb"))?.modified()?;
    for part in fs::read_dir(server.dir.join("appendonlydir"))? {
        let part = part?;
        ensure!(part.metadata()?.modified()? <= saved_at, "{}", part.path().display());
    }
    Ok(())
}

#[test]
fn the_snapshot_replaces_a_log_that_has_writes_of_deleted_content() -> Result<()> {
    for (old, has_hook) in setups() {
        let site = upgraded(old, has_hook)?;
        let server = &site.nodes[0];
        for command in ["SET kept 1", "HSETEX session EX 9999 FIELDS 1 field value", "DEL session", "SAVE"] {
            server.ask::<()>(command)?;
        }
        // Once the sidecar has polled, the snapshot alone raises no doubt.
        thread::sleep(Duration::from_secs(3));
        server.crash()?;
        let said = site.upgrade("rollback")?;
        let kept = server.dir.join("kept-by-rollback-1");
        let (_, result) =
            said.split_once("It is not known whether data was lost").with_context(|| said.clone())?;
        ensure!(result.contains(&*kept.to_string_lossy()), "{old}, hook: {has_hook}: {said}");
        ensure!(kept.join("appendonlydir").exists(), "{old}, hook: {has_hook}: {said}");
        assert_all_run(&site, old)?;
        assert_eq!(server.ask::<u8>("EXISTS kept")?, 1);
    }
    Ok(())
}
