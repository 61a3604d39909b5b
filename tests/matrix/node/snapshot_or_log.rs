//! Tests which of its files a failed server starts from, if its snapshot looks later than its append-only files.

use std::{path::PathBuf, process::Command, time::Duration};

use super::{
    only_copy::{obstruct_saves, shut_down, upgraded_with_sample_hook},
    *,
};

const NEW: &str = "redis-8.0";
const CONFIG: &str = "appendonly yes\nsave 3600 1\n";
const ROLLBACK: &str = "upgrade rollback --wait --timeout 3m";
/// A saving process is slow to create its file.
const FORK_LAG: Duration = Duration::from_millis(1);
/// The host's clock is set back after the save.
const CLOCK_STEP: Duration = Duration::from_hours(1);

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

/// Makes the log look that much older than the snapshot.
fn backdate_log(server: &Node, by: Duration) -> Result<()> {
    let snapshot = fs::metadata(server.dir.join("dump.rdb"))?;
    let appended_at = snapshot.created().or_else(|_| snapshot.modified())? - by;
    for part in fs::read_dir(server.dir.join("appendonlydir"))? {
        fs::File::open(part?.path())?.set_modified(appended_at)?;
    }
    Ok(())
}

/// Leaves a log that the old releases can't represent, and a snapshot that they can.
fn save_after_deleting_new_content(server: &Node) -> Result<()> {
    let commands = ["SET kept 1", "HSETEX session EX 9999 FIELDS 1 field value", "DEL session", "SAVE"];
    commands.iter().try_for_each(|command| server.ask::<()>(command))
}

fn assert_late_write_survives(apparent_lead: Duration) -> Result<()> {
    for (old, has_hook) in setups() {
        let site = upgraded(old, has_hook)?;
        let server = &site.nodes[0];
        ["SET early 1", "SAVE", "SET late 1"].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.crash()?;
        backdate_log(server, apparent_lead)?;
        site.upgrade("rollback")?;
        assert_all_run(&site, old)?;
        assert_eq!(server.ask::<u8>("EXISTS early late")?, 2, "{old}, hook: {has_hook}");
    }
    Ok(())
}

#[test]
fn a_write_right_after_the_fork_of_a_save_is_not_lost() -> Result<()> {
    assert_late_write_survives(FORK_LAG)
}

#[test]
fn a_write_after_the_clock_was_set_back_is_not_lost() -> Result<()> {
    assert_late_write_survives(CLOCK_STEP)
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
fn the_snapshot_of_a_logged_shutdown_replaces_a_log_that_has_writes_of_deleted_content() -> Result<()> {
    for (old, has_hook) in setups() {
        let site = upgraded(old, has_hook)?;
        let server = &site.nodes[0];
        save_after_deleting_new_content(server)?;
        server.ask::<()>("SET late 1")?;
        shut_down(server)?;
        let said = site.upgrade("rollback")?;
        ensure!(
            said.contains("Nothing was lost") && !said.contains("failed:"),
            "{old}, hook: {has_hook}: {said}"
        );
        assert_all_run(&site, old)?;
        assert_eq!(server.ask::<u8>("EXISTS kept late")?, 2);
    }
    Ok(())
}

/// Returns a crashed server whose log can't be converted, and has a write that its seemingly later snapshot lacks.
fn crashed_after_save(has_hook: bool) -> Result<Site> {
    let site = upgraded("redis-7.0", has_hook)?;
    let server = &site.nodes[0];
    save_after_deleting_new_content(server)?;
    server.ask::<()>("SET late 1")?;
    server.crash()?;
    backdate_log(server, CLOCK_STEP)?;
    Ok(site)
}

#[test]
fn a_new_release_that_still_starts_saves_a_log_that_can_not_be_converted() -> Result<()> {
    let site = crashed_after_save(false)?;
    // The server's log then doesn't show the save of its next stop.
    let config = &site.nodes[0].file();
    fs::write(config, fs::read_to_string(config)? + "loglevel warning\n")?;
    let said = site.upgrade("rollback")?;
    assert_all_run(&site, "redis-7.0")?;
    assert_eq!(site.nodes[0].ask::<u8>("EXISTS kept late")?, 2, "{said}");
    Ok(())
}

#[test]
fn the_sample_hook_replaces_such_a_log_only_with_consent_and_the_result_lists_it() -> Result<()> {
    let site = crashed_after_save(true)?;
    let parts = ["its snapshot may lack the last writes", "--accept-losses"];
    assert_fails_with(site.segue(0, ROLLBACK), &parts)?;

    let said = site.upgrade("rollback --accept-losses")?;
    assert_all_run(&site, "redis-7.0")?;
    let (_, result) =
        said.split_once("It is not known whether data was lost").with_context(|| said.clone())?;
    let mut entries = fs::read_dir(&site.nodes[0].dir)?.flatten().map(|entry| entry.path());
    let is_listed_log =
        |dir: PathBuf| dir.join("appendonlydir").exists() && result.contains(&*dir.to_string_lossy());
    ensure!(entries.any(is_listed_log), "{said}");
    Ok(())
}

#[test]
fn consent_ends_the_rollback_of_a_new_release_that_starts_but_can_not_save() -> Result<()> {
    let site = crashed_after_save(false)?;
    let server = &site.nodes[0];
    obstruct_saves(server)?;
    assert_fails_with(site.segue(0, ROLLBACK), &["can't be converted", "--accept-losses"])?;
    site.upgrade("rollback --accept-losses")?;
    assert_all_run(&site, "redis-7.0")?;
    assert_eq!(server.ask::<u8>("EXISTS kept late")?, 2);
    Ok(())
}

#[test]
fn the_refusal_of_a_log_s_content_gives_the_flag_that_omits_it() -> Result<()> {
    let site = upgraded("redis-7.0", false)?;
    let server = &site.nodes[0];
    save_after_deleting_new_content(server)?;
    server.ask::<()>("SET late 1")?;
    server.crash()?;
    fs::remove_file(server.dir.join("dump.rdb"))?;
    let said = site.upgrade("rollback")?;
    ensure!(said.contains("--accept-losses omits that"), "{said}");
    assert_eq!(server.ask::<u8>("EXISTS kept late")?, 2);
    Ok(())
}
