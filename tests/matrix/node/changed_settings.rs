//! Tests the rollback of crashed servers whose settings were changed during the upgrade.

use std::{
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];
const LOG_DIRECTORY: &str = "appendonlydir";
/// Long enough for each sidecar to poll its server twice, and for files to differ in age.
pub(super) const POLLS_TIME: Duration = Duration::from_secs(3);
/// Long enough for each sidecar to read all settings again.
pub(super) const SETTINGS_TIME: Duration = Duration::from_secs(8);

/// Runs `changes` on every upgraded server, writes, runs `last` there too, and crashes them. Checks that the write outlasts the
/// rollback and a later restart.
fn assert_write_is_kept(mut site: Site, changes: &[&str], last: &str) -> Result<()> {
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let on_all = |command: &str| site.nodes.iter().try_for_each(|node| node.ask::<()>(command));
    on_all("SAVE")?;
    changes.iter().try_for_each(|change| on_all(change))?;
    sleep(POLLS_TIME);
    site.nodes[site.masters()[0]].ask::<()>("SET kept 1")?;
    sleep(POLLS_TIME);
    on_all(last)?;
    site.nodes.iter().try_for_each(Node::crash)?;

    site.segue(0, "upgrade rollback --wait --timeout 3m")?;
    assert_all_run(&site, RELEASES[0])?;
    let master = &site.nodes[site.masters()[0]];
    ensure!(master.ask::<u8>("INCR kept")? == 2, "{changes:?}");
    master.ask::<()>(last)?;
    master.crash()?;
    master.start(RELEASES[0], &[])?;
    ensure!(master.ask::<u8>("GET kept")? == 2, "{changes:?}");
    Ok(())
}

/// Crashes a single server, and restarts its sidecar, which thus forgets its polls.
pub(super) fn crash_with_sidecar(site: &mut Site) -> Result<()> {
    site.nodes[0].crash()?;
    site.sidecars.clear();
    site.start_sidecar(0)?;
    wait_for(SYNC_TIME_MAX, || Ok(site.status().ok()))?.map(drop).context("the sidecar doesn't start")
}

fn single(lines: &str) -> Result<Site> {
    let site = site(&RELEASES, 1, lines)?;
    site.start(RELEASES[0], &[])?;
    Ok(site)
}

#[test]
fn a_log_that_was_turned_on_is_loaded() -> Result<()> {
    let turn_on = "CONFIG SET appendonly yes";
    assert_write_is_kept(single("save 900 1\n")?, &[turn_on, "CONFIG REWRITE"], "PING")?;
    assert_write_is_kept(trio(&RELEASES, "save 900 1\n")?, &[turn_on], "PING")
}

#[test]
fn a_log_that_was_turned_off_yields_to_a_newer_snapshot() -> Result<()> {
    let turn_off = "CONFIG SET appendonly no";
    assert_write_is_kept(single("appendonly yes\n")?, &[turn_off], "SAVE")?;
    assert_write_is_kept(single("appendonly yes\n")?, &[turn_off, "CONFIG REWRITE"], "SAVE")
}

#[test]
fn changes_since_the_upgrade_outlast_a_crash() -> Result<()> {
    let mut site = single("appendonly yes\nmaxmemory 3mb\nmaxmemory-policy allkeys-lru\ntimeout 100\n")?;
    for unsaved in ["CONFIG SET tcp-keepalive 100", "ACL SETUSER gone on >a ~* +@all"] {
        site.nodes[0].ask::<()>(unsaved)?;
    }
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    let saved = ["CONFIG SET timeout 200 tcp-keepalive 200", "ACL DELUSER gone", "CONFIG REWRITE"];
    saved.iter().try_for_each(|change| server.ask::<()>(change))?;
    server.ask::<()>("CONFIG SET maxmemory 1000000000")?;
    (0..20).try_for_each(|number| server.ask::<()>(&format!("SETRANGE large-{number} 500000 x")))?;
    sleep(POLLS_TIME);
    server.crash()?;

    site.segue(0, "upgrade rollback --wait --timeout 3m")?;
    assert_all_run(&site, RELEASES[0])?;
    assert_settings(&site, &[("timeout", "200"), ("tcp-keepalive", "200"), ("maxmemory", "1000000000")])?;
    assert_eq!(server.ask::<Vec<String>>("ACL USERS")?, ["default"]);
    assert_eq!(server.ask::<Vec<String>>("KEYS large-*")?.len(), 20);
    Ok(())
}

#[test]
fn a_config_edit_that_is_not_active_yet_does_not_hide_the_snapshot() -> Result<()> {
    for line in ["appendonly yes\n", "dbfilename other.rdb\n"] {
        let mut site = single("save 900 1\n")?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let server = &site.nodes[0];
        server.configure(line)?;
        ["SET kept 1", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.crash()?;
        site.segue(0, "upgrade rollback --wait --timeout 3m")?;
        assert_all_run(&site, RELEASES[0])?;
        ensure!(server.ask::<Option<u8>>("GET kept")? == Some(1), "{line}");
    }
    Ok(())
}

#[test]
fn a_snapshot_with_a_new_name_is_loaded() -> Result<()> {
    let site = single("save 900 1\nenable-protected-configs yes\n")?;
    assert_write_is_kept(site, &["CONFIG SET dbfilename new.rdb", "CONFIG REWRITE"], "SAVE")
}

#[test]
fn a_snapshot_with_an_unsaved_name_is_loaded() -> Result<()> {
    let mut site = single("save 900 1\nenable-protected-configs yes\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    server.ask::<()>("CONFIG SET dbfilename new.rdb")?;
    sleep(SETTINGS_TIME);
    ["SET kept 1", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
    server.crash()?;
    let said = site.segue(0, "upgrade rollback --wait --timeout 3m")?;
    ensure!(said.contains("Segue sets dbfilename new.rdb"), "{said}");
    assert_eq!(server.ask::<Option<u8>>("GET kept")?, Some(1));
    Ok(())
}

/// Has the server save a key in another directory, and returns that.
pub(super) fn save_elsewhere(server: &Node) -> Result<PathBuf> {
    let dir = server.dir.join("elsewhere");
    fs::create_dir(&dir)?;
    ["SET kept old", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
    // A server reports the time of its last save in seconds.
    sleep(POLLS_TIME);
    server.ask::<()>(&format!("CONFIG SET dir {}", dir.display()))?;
    ["SET kept new", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
    sleep(POLLS_TIME);
    Ok(dir)
}

#[test]
fn a_changed_directory_is_followed_once_the_config_has_it() -> Result<()> {
    for is_saved in [true, false] {
        let mut site = single("save 900 1\nenable-protected-configs yes\n")?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let line = format!("dir {}", save_elsewhere(&site.nodes[0])?.display());
        if is_saved {
            site.nodes[0].ask::<()>("CONFIG REWRITE")?;
            crash_with_sidecar(&mut site)?;
            site.segue(0, "upgrade rollback --wait --timeout 3m")?;
        } else {
            site.nodes[0].crash()?;
            assert_fails_with(
                site.segue(0, "upgrade rollback --wait --timeout 3m"),
                &[&format!("set {line}")],
            )?;
            site.nodes[0].configure(&format!("{line}\n"))?;
            site.segue(0, "upgrade resume --wait --timeout 3m")?;
        }
        assert_all_run(&site, RELEASES[0])?;
        assert_eq!(site.nodes[0].ask::<String>("GET kept")?, "new", "{is_saved}");
    }
    Ok(())
}

#[test]
fn giving_up_an_unsaved_directory_is_not_reported_as_lossless() -> Result<()> {
    let mut site = single("appendonly yes\nenable-protected-configs yes\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0 --waive only-copy")?;
    let server = &site.nodes[0];
    save_elsewhere(server)?;
    server.ask::<()>("BGREWRITEAOF")?;
    sleep(POLLS_TIME);
    server.ask::<()>("SET kept newest")?;
    server.crash()?;
    assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 3m"), &["waive data-missing"])?;
    site.segue(0, "upgrade waive data-missing")?;
    let said = site.segue(0, "upgrade resume --wait --timeout 3m")?;
    ensure!(said.contains("not known whether data was lost: the waiver data-missing"), "{said}");
    assert_all_run(&site, RELEASES[0])
}

#[test]
fn a_server_whose_files_have_been_moved_away_stays_down_until_they_are_found() -> Result<()> {
    let mut site = single("appendonly yes\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    server.ask::<()>("SET kept 1")?;
    sleep(POLLS_TIME);
    server.crash()?;
    let other = server.dir.join("other");
    fs::create_dir(&other)?;
    for name in [LOG_DIRECTORY, "dump.rdb"].into_iter().filter(|name| server.dir.join(name).exists()) {
        fs::rename(server.dir.join(name), other.join(name))?;
    }
    let mistyped = format!("dir {}\n", server.dir.join("mistyped").display());
    fs::create_dir(server.dir.join("mistyped"))?;
    server.configure(&mistyped)?;
    assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 3m"), &["has no data files"])?;
    ensure!(fs::read_to_string(server.file())?.ends_with(&mistyped), "the config was edited");
    ensure!(server.connect().is_err(), "the server has been started empty");

    server.configure(&format!("dir {}\n", other.display()))?;
    let said = site.segue(0, "upgrade resume --wait --timeout 3m")?;
    ensure!(said.contains("Nothing was lost"), "{said}");
    assert_eq!(server.ask::<Option<u8>>("GET kept")?, Some(1));
    Ok(())
}

/// Returns a function that writes the server's present append-only files to `dir`.
fn back_up_log(server: &Node, dir: &Path) -> Result<impl Fn() -> Result<()> + use<>> {
    let copies = dir.join(LOG_DIRECTORY);
    let mut parts = Vec::new();
    for part in fs::read_dir(server.dir.join(LOG_DIRECTORY))? {
        let part = part?;
        parts.push((copies.join(part.file_name()), fs::read(part.path())?));
    }
    Ok(move || {
        fs::create_dir_all(&copies)?;
        Ok(parts.iter().try_for_each(|(file, content)| fs::write(file, content))?)
    })
}

/// Returns an upgraded server with an append-only file, and an empty directory for it.
fn with_other_directory() -> Result<(Site, PathBuf)> {
    let mut site = single("appendonly yes\nenable-protected-configs yes\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let other = site.nodes[0].dir.join("other");
    fs::create_dir(&other)?;
    Ok((site, other))
}

#[test]
fn a_directory_that_is_empty_or_has_an_earlier_log_does_not_replace_the_servers_own() -> Result<()> {
    for is_in_use in [false, true] {
        let (site, other) = with_other_directory()?;
        let server = &site.nodes[0];
        if is_in_use {
            // The server saves there, but goes on appending to the file that it has open.
            back_up_log(server, &other)?()?;
            server.ask::<()>(&format!("CONFIG SET dir {}", other.display()))?;
        }
        sleep(SETTINGS_TIME);
        ["SET kept 1", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.configure(&format!("dir {}\n", other.display()))?;
        server.crash()?;
        let said = site.segue(0, "upgrade rollback --wait --timeout 3m")?;
        ensure!(said.contains("Segue sets dir"), "{said}");
        assert_eq!(server.ask::<Option<u8>>("GET kept")?, Some(1), "{is_in_use}");
    }
    Ok(())
}

#[test]
fn the_operator_chooses_between_two_logs_if_the_server_was_not_seen_with_the_later_one() -> Result<()> {
    for has_moved in [false, true] {
        let (site, other) = with_other_directory()?;
        let server = &site.nodes[0];
        let restore = back_up_log(server, &other)?;
        server.ask::<()>(&format!("SET deleted {}", "x".repeat(10_000)))?;
        sleep(SETTINGS_TIME);
        let sidecar = Pid::from_raw(site.sidecars[0].pid().cast_signed()).context("no process ID")?;
        kill_process(sidecar, Signal::STOP)?;
        if has_moved {
            // The rewrite would show in the server's log.
            server.ask::<()>("CONFIG SET loglevel warning")?;
            server.ask::<()>("DEL deleted")?;
            server.ask::<()>(&format!("CONFIG SET dir {}", other.display()))?;
            server.ask::<()>("BGREWRITEAOF")?;
            sleep(POLLS_TIME);
        }
        server.ask::<()>("SET kept 1")?;
        server.crash()?;
        if !has_moved {
            restore()?;
        }
        server.configure(&format!("dir {}\n", other.display()))?;
        kill_process(sidecar, Signal::CONT)?;

        assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 3m"), &["have different data"])?;
        if has_moved {
            site.segue(0, "upgrade waive data-missing")?;
        } else {
            server.configure(&format!("dir {}\n", server.dir.display()))?;
        }
        site.segue(0, "upgrade resume --wait --timeout 3m")?;
        assert_eq!(server.ask::<Option<u8>>("GET kept")?, Some(1), "{has_moved}");
    }
    Ok(())
}

#[test]
fn an_unseen_rewrite_pauses_the_rollback_only_if_it_was_in_another_directory() -> Result<()> {
    for (has_moved, result) in [(false, "Nothing was lost"), (true, "not known whether data was lost")] {
        let (site, other) = with_other_directory()?;
        let server = &site.nodes[0];
        sleep(POLLS_TIME);
        let sidecar = Pid::from_raw(site.sidecars[0].pid().cast_signed()).context("no process ID")?;
        kill_process(sidecar, Signal::STOP)?;
        if has_moved {
            server.ask::<()>(&format!("CONFIG SET dir {}", other.display()))?;
        }
        // The new files are larger than the old ones, so their size raises no doubt.
        for command in ["BGREWRITEAOF", &format!("SET later {}", "x".repeat(100_000))] {
            server.ask::<()>(command)?;
        }
        let has_rewritten = || Ok((server.info()?.get("aof_rewrite_in_progress") == Some("0")).then_some(()));
        wait_for(SYNC_TIME_MAX, has_rewritten)?.context("the rewrite doesn't end")?;
        server.crash()?;
        kill_process(sidecar, Signal::CONT)?;
        let mut said = site.segue(0, "upgrade rollback --wait --timeout 3m");
        if has_moved {
            assert_fails_with(said, &["incr.aof, which its directory lacks"])?;
            server.configure(&format!("dir {}\n", other.display()))?;
            said = site.segue(0, "upgrade resume --wait --timeout 3m");
        }
        let said = said?;
        ensure!(said.contains(result), "{said}");
        assert_eq!(server.ask::<usize>("STRLEN later")?, 100_000, "{has_moved}");
    }
    Ok(())
}

#[test]
fn a_log_that_an_interrupted_rewrite_has_split_between_two_directories_can_be_joined() -> Result<()> {
    let (site, other) = with_other_directory()?;
    let server = &site.nodes[0];
    server.ask::<()>("SET earlier 1")?;
    server.ask::<()>(&format!("CONFIG SET rdb-key-save-delay 5000000 dir {}", other.display()))?;
    ["BGREWRITEAOF", "SET later 1"].iter().try_for_each(|command| server.ask::<()>(command))?;
    server.crash()?;
    server.configure(&format!("dir {}\n", other.display()))?;
    assert_fails_with(
        site.segue(0, "upgrade rollback --wait --timeout 3m"),
        &["base.rdb", "copy the files"],
    )?;

    for part in fs::read_dir(server.dir.join(LOG_DIRECTORY))? {
        let part = part?;
        let copy = other.join(LOG_DIRECTORY).join(part.file_name());
        if !copy.exists() {
            fs::copy(part.path(), copy)?;
        }
    }
    site.segue(0, "upgrade resume --wait --timeout 3m")?;
    assert_eq!(server.ask::<u8>("EXISTS earlier later")?, 2);
    Ok(())
}

#[test]
fn a_failed_server_without_persistence_returns_empty_and_is_reported_as_lost() -> Result<()> {
    for hangs in [false, true] {
        let mut site = single("save \"\"\n")?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let server = &site.nodes[0];
        server.ask::<()>("SET lost 1")?;
        sleep(POLLS_TIME);
        let mut rollback = "upgrade rollback --wait --timeout 3m".to_owned();
        if hangs {
            let info = server.ask::<String>("INFO server")?;
            let pid = info.lines().find_map(|line| line.strip_prefix("process_id:")?.trim().parse().ok());
            kill_process(pid.and_then(Pid::from_raw).context("no process ID")?, Signal::STOP)?;
            assert_fails_with(
                site.segue(0, &rollback),
                &["only the hung process", "run segue upgrade rollback --accept-losses"],
            )?;
            rollback += " --accept-losses";
        } else {
            server.crash()?;
        }
        let said = site.segue(0, &rollback)?;
        ensure!(said.contains("Data was lost") && !said.contains("set-aside failed"), "{hangs}: {said}");
        assert_all_run(&site, RELEASES[0])?;
    }
    Ok(())
}

#[test]
fn a_change_of_the_log_after_the_last_poll_is_followed() -> Result<()> {
    for (before, after, last) in [("no", "yes", "PING"), ("yes", "no", "SAVE")] {
        let mut site = single(&format!("save 900 1\nappendonly {before}\n"))?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let server = &site.nodes[0];
        sleep(POLLS_TIME);
        let sidecar = Pid::from_raw(site.sidecars[0].pid().cast_signed()).context("no process ID")?;
        kill_process(sidecar, Signal::STOP)?;
        sleep(POLLS_TIME);
        server.ask::<()>(&format!("CONFIG SET appendonly {after}"))?;
        server.rewrite_files()?;
        ["CONFIG REWRITE", "SET kept 1", last].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.crash()?;
        kill_process(sidecar, Signal::CONT)?;

        site.segue(0, "upgrade rollback --wait --timeout 3m")?;
        assert_eq!(server.ask::<Option<u8>>("GET kept")?, Some(1), "appendonly {after}");
    }
    Ok(())
}

#[test]
fn a_snapshot_that_may_be_ahead_of_the_log_is_kept_and_reported() -> Result<()> {
    for (commands, is_in_doubt) in [
        (&["CONFIG SET appendonly no", "SET unlogged 1", "SAVE"][..], true),
        (&["SAVE", "SET logged 2"], false),
        (&["SHUTDOWN SAVE"], false),
    ] {
        let mut site = single("appendonly yes\n")?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let server = &site.nodes[0];
        server.ask::<()>("SET logged 1")?;
        sleep(POLLS_TIME);
        let sidecar = Pid::from_raw(site.sidecars[0].pid().cast_signed()).context("no process ID")?;
        kill_process(sidecar, Signal::STOP)?;
        // Only a shutdown closes the connection. The files' times must differ.
        let is_running = commands.iter().all(|command| {
            sleep(Duration::from_millis(50));
            server.ask::<()>(command).is_ok()
        });
        if is_running {
            server.crash()?;
        }
        let snapshot = fs::read(server.dir.join("dump.rdb"))?;
        kill_process(sidecar, Signal::CONT)?;

        let said = site.segue(0, "upgrade rollback --wait --timeout 3m")?;
        let kept = server.dir.join("kept-by-rollback-1");
        if is_in_doubt {
            ensure!(
                said.contains("not known whether data was lost") && said.contains("a later snapshot"),
                "{said}"
            );
            ensure!(said.contains(&format!("kept on n1 in {}", kept.display())), "{said}");
            assert_eq!(fs::read(kept.join("dump.rdb"))?, snapshot);
            ensure!(!kept.join(LOG_DIRECTORY).exists(), "the server's own log has a second name");
        } else {
            ensure!(said.contains("Nothing was lost") && !kept.exists(), "{commands:?}: {said}");
        }
        assert_eq!(server.ask::<u8>("EXISTS logged")?, 1);
    }
    Ok(())
}

#[test]
fn a_limit_that_may_evict_keeps_the_server_down_until_its_config_is_corrected() -> Result<()> {
    let mut site = single("appendonly yes\nmaxmemory 3mb\nmaxmemory-policy allkeys-lru\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    site.nodes[0].ask::<()>("CONFIG SET maxmemory 1000000000")?;
    let value = "x".repeat(500_000);
    (0..20).try_for_each(|number| site.nodes[0].ask::<()>(&format!("SET large-{number} {value}")))?;
    crash_with_sidecar(&mut site)?;

    let server = &site.nodes[0];
    assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 3m"), &["--waive rollback-memory"])?;
    ensure!(server.connect().is_err(), "the server has been started");
    server.configure("maxmemory 1gb\n")?;
    site.segue(0, "upgrade resume --wait --timeout 3m")?;
    assert_all_run(&site, RELEASES[0])?;
    assert_eq!(server.ask::<Vec<String>>("KEYS large-*")?.len(), 20);
    Ok(())
}
