//! Tests that the only copy starts with its last memory limit and its newest files if hooks adapt those, and that evictions are reported.

use std::thread::sleep;

use segue_lab::child::write_script;

use super::{
    changed_settings::{POLLS_TIME, SETTINGS_TIME, crash_with_sidecar, save_elsewhere},
    *,
};

const OLD: &str = "redis-7.0";
const NEW: &str = "redis-8.0";
const CACHE: &str = "appendonly yes\nmaxmemory 10mb\nmaxmemory-policy allkeys-lru\n";
const KEYS: usize = 40;
const VALUE_BYTES: usize = 500_000;
const OUTGROWN: &str = "outgrown the maxmemory 10485760";
const ROLLBACK: &str = "upgrade rollback --wait --timeout 3m";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hooks {
    None,
    /// `[upgrade.host]` does all other steps.
    SetAside,
    /// The sample hooks do every step without a helper, and the one that starts the server restores its old config.
    All,
    /// Likewise, but that hook runs a script of the operator's in the end.
    OwnStart,
}

fn deploy(config: &str, hooks: Hooks) -> Result<Site> {
    let mut site = site(&[OLD, NEW], 1, config)?;
    site.start(OLD, &[])?;
    let (dir, file, program) = (site.nodes[0].dir.clone(), site.nodes[0].file(), site.program());
    let (dir, file) = (dir.display(), file.display());
    let [process, set_aside, select_files] = ["store-process.sh", "set-aside.sh", "start-store.sh"]
        .map(|name| workspace().join("config/hooks").join(name).display().to_string());
    let mut lines = Vec::new();
    if hooks != Hooks::None {
        lines.push(format!("set_aside={set_aside} {{data}} {{release}} {dir}"));
    }
    if matches!(hooks, Hooks::All | Hooks::OwnStart) {
        let mut start = format!("{process} start {{release}} {program} {file} {dir} {{store_port}}");
        if hooks == Hooks::OwnStart {
            let script = site.root().join("own-start.sh");
            write_script(&script, "#!/bin/sh\nexec \"$@\"\n")?;
            start = format!("{} {start}", script.display());
        }
        lines.extend([
            format!("stop={process} stop {{store_port}}"),
            format!("install={process} install {{release}} {program}"),
            "check_start=true".to_owned(),
            format!(
                "start={select_files} {{release}} {{from}} {{master_host}} {{master_port}} {file} {start}"
            ),
        ]);
    }
    let options: Vec<_> = lines.iter().flat_map(|hook| ["--hook", hook]).collect();
    site.init(&options, "restart_master_within = \"60s\"")?;
    Ok(site)
}

/// Sets `maxmemory` at run time, and stores twice what [`CACHE`] allows.
fn outgrow_config(server: &Node, limit: &str) -> Result<()> {
    server.ask::<()>(&format!("CONFIG SET maxmemory {limit}"))?;
    let value = "x".repeat(VALUE_BYTES);
    (0..KEYS).try_for_each(|number| server.ask::<()>(&format!("SET large-{number} {value}")))?;
    sleep(POLLS_TIME);
    Ok(())
}

/// Adds `options` to the old release's command line, where Segue can't see them.
fn start_old_release_with(site: &Site, options: &str) -> Result<()> {
    let old = Store::want(OLD)?;
    let script = format!(
        "#!/bin/sh\n[ \"$2\" = --daemonize ] && set -- \"$@\" {options}\nexec {:?} \"$@\"\n",
        old.server
    );
    write_script(&site.root().join(old.name()).join("server"), &script)
}

fn keys(server: &Node) -> Result<usize> {
    Ok(server.ask::<Vec<String>>("KEYS large-*")?.len())
}

#[test]
fn a_limit_that_was_raised_at_run_time_applies_from_the_start() -> Result<()> {
    for (hooks, crashes) in [(Hooks::SetAside, true), (Hooks::All, true), (Hooks::All, false)] {
        let site = deploy(CACHE, hooks)?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.0 --waive memory")?;
        outgrow_config(server, "4gb")?;
        if crashes {
            server.crash()?;
        }
        let said = site.segue(0, ROLLBACK)?;
        assert_all_run(&site, OLD)?;
        ensure!(keys(server)? == KEYS && said.contains("Nothing was lost"), "{hooks:?}, {crashes}: {said}");
    }
    Ok(())
}

#[test]
fn an_upgrade_keeps_an_unsaved_limit_too() -> Result<()> {
    for hooks in [Hooks::SetAside, Hooks::All] {
        let site = deploy(CACHE, hooks)?;
        outgrow_config(&site.nodes[0], "0")?;
        site.upgrade("start --to redis-8.0")?;
        assert_eq!(keys(&site.nodes[0])?, KEYS, "{hooks:?}");
        site.upgrade("rollback")?;
        assert_eq!(keys(&site.nodes[0])?, KEYS, "{hooks:?}");
    }
    Ok(())
}

#[test]
fn a_config_that_the_sidecar_cannot_correct_is_refused_before_the_stop() -> Result<()> {
    let site = deploy(CACHE, Hooks::All)?;
    let server = &site.nodes[0];
    site.upgrade("start --to redis-8.0 --waive memory")?;
    outgrow_config(server, "0")?;
    // Permissions wouldn't keep root from reading it.
    let hidden = server.dir.join("hidden.conf");
    fs::rename(server.file(), &hidden)?;
    assert_fails_with(site.segue(0, ROLLBACK), &["set maxmemory 0 in", "--waive rollback-memory"])?;
    assert_all_run(&site, NEW)?;

    fs::rename(&hidden, server.file())?;
    site.segue(0, ROLLBACK)?;
    assert_all_run(&site, OLD)?;
    assert_eq!(keys(server)?, KEYS);
    Ok(())
}

#[test]
fn a_start_hook_that_may_bring_back_an_outgrown_limit_needs_consent() -> Result<()> {
    for (crashes, is_forgotten) in [(false, false), (true, false), (true, true)] {
        let mut site = deploy(CACHE, Hooks::OwnStart)?;
        site.upgrade("start --to redis-8.0 --waive memory")?;
        outgrow_config(&site.nodes[0], "0")?;
        if is_forgotten {
            crash_with_sidecar(&mut site)?;
        } else if crashes {
            site.nodes[0].crash()?;
        }
        let server = &site.nodes[0];
        assert_fails_with(site.segue(0, ROLLBACK), &[OUTGROWN, "--waive rollback-memory"])?;
        assert_eq!(server.connect().is_err(), crashes);
        if is_forgotten {
            server.configure("maxmemory 0\n")?;
        }
        site.upgrade("rollback --waive rollback-memory")?;
        assert_all_run(&site, OLD)?;
        assert_eq!(keys(server)?, KEYS);
    }
    Ok(())
}

#[test]
fn the_preflight_doubts_a_start_hook_only_once_the_earlier_limit_is_outgrown() -> Result<()> {
    let site = deploy(CACHE, Hooks::OwnStart)?;
    sleep(POLLS_TIME);
    site.nodes[0].ask::<()>("CONFIG SET maxmemory 0")?;
    let said = site.segue(0, "upgrade start --to redis-8.0 --wait")?;
    ensure!(said.contains("would evict keys if that sets a lower maxmemory"), "{said}");
    site.upgrade("rollback")?;

    let site = deploy(CACHE, Hooks::OwnStart)?;
    sleep(POLLS_TIME);
    outgrow_config(&site.nodes[0], "0")?;
    assert_fails_with(
        site.segue(0, "upgrade start --to redis-8.0 --wait"),
        &["preflight", OUTGROWN, "--waive memory"],
    )
}

#[test]
fn an_unreadable_config_is_refused_if_its_limit_seems_to_have_been_lifted() -> Result<()> {
    let site = deploy("maxmemory-policy allkeys-lru\n", Hooks::All)?;
    let server = &site.nodes[0];
    fs::remove_file(server.file())?;
    for command in ["check --live --to redis-8.0", "upgrade start --to redis-8.0 --wait"] {
        assert_fails_with(site.segue(0, command), &["can't read the server's config", "--waive memory"])?;
    }
    server.ask::<()>("CONFIG SET maxmemory-policy noeviction")?;
    site.segue(0, "check --live --to redis-8.0").map(drop)
}

#[test]
fn a_crashed_server_that_may_not_fit_stays_down_until_its_limit_is_lifted() -> Result<()> {
    let mut site = deploy(CACHE, Hooks::All)?;
    site.upgrade("start --to redis-8.0 --waive memory")?;
    outgrow_config(&site.nodes[0], "4gb")?;
    crash_with_sidecar(&mut site)?;

    let server = &site.nodes[0];
    assert_fails_with(site.segue(0, ROLLBACK), &["set maxmemory 0", "--waive rollback-memory"])?;
    ensure!(server.connect().is_err(), "the server has been started");
    server.configure("maxmemory 0\n")?;
    site.segue(0, "upgrade resume --wait --timeout 3m")?;
    assert_all_run(&site, OLD)?;
    assert_eq!(keys(server)?, KEYS);
    Ok(())
}

#[test]
fn evictions_under_a_limit_on_the_command_line_are_reported_as_a_loss() -> Result<()> {
    let site = deploy(CACHE, Hooks::All)?;
    let server = &site.nodes[0];
    site.upgrade("start --to redis-8.0 --waive memory")?;
    outgrow_config(server, "0")?;
    start_old_release_with(&site, "--maxmemory 10mb")?;

    let said = site.segue(0, ROLLBACK)?;
    ensure!(keys(server)? < KEYS && said.contains("Data was lost: n1 evicted at least"), "{said}");
    ensure!(server.dir.join("before-restart-1").exists(), "the earlier files are gone: {said}");
    Ok(())
}

#[test]
fn a_log_that_was_turned_off_does_not_hide_a_newer_snapshot() -> Result<()> {
    for hooks in [Hooks::SetAside, Hooks::All] {
        let site = deploy("appendonly yes\n", hooks)?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.0")?;
        ["SET kept old", "CONFIG SET appendonly no"]
            .iter()
            .try_for_each(|command| server.ask::<()>(command))?;
        sleep(POLLS_TIME);
        ["SET kept new", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
        server.crash()?;
        let said = site.segue(0, ROLLBACK)?;
        ensure!(
            server.ask::<String>("GET kept")? == "new" && said.contains("the snapshot"),
            "{hooks:?}: {said}"
        );
    }
    Ok(())
}

#[test]
fn a_log_that_was_turned_off_just_before_a_shutdown_yields_to_its_snapshot() -> Result<()> {
    for hooks in [Hooks::None, Hooks::SetAside, Hooks::All] {
        let site = deploy("appendonly yes\n", hooks)?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.0")?;
        server.ask::<()>("SET kept old")?;
        sleep(POLLS_TIME);
        ["CONFIG SET appendonly no", "SET kept new"]
            .iter()
            .try_for_each(|command| server.ask::<()>(command))?;
        let _closes = server.ask::<()>("SHUTDOWN SAVE");
        let said = site.segue(0, ROLLBACK)?;
        ensure!(server.ask::<String>("GET kept")? == "new", "{hooks:?}: {said}");
    }
    Ok(())
}

#[test]
fn an_outdated_log_that_the_command_line_turns_on_is_not_taken_for_the_data() -> Result<()> {
    for crashes in [false, true] {
        let site = deploy("", Hooks::OwnStart)?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.0")?;
        ["SET kept old", "CONFIG SET appendonly yes"]
            .iter()
            .try_for_each(|command| server.ask::<()>(command))?;
        sleep(POLLS_TIME);
        server.ask::<()>("CONFIG SET appendonly no")?;
        sleep(POLLS_TIME);
        ["SET kept new", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
        if crashes {
            server.crash()?;
        }
        start_old_release_with(&site, "--appendonly yes")?;
        assert_fails_with(site.segue(0, ROLLBACK), &["outdated append-only file", "before-restart-1"])?;
        let snapshot = fs::read(server.dir.join("before-restart-1/dump.rdb"))?;
        ensure!(String::from_utf8_lossy(&snapshot).contains("new"), "the kept snapshot lacks the last write");
    }
    Ok(())
}

#[test]
fn a_snapshot_with_an_unsaved_name_is_converted_and_loaded() -> Result<()> {
    for (hooks, crashes) in [(Hooks::All, false), (Hooks::All, true), (Hooks::SetAside, true)] {
        let site = deploy("save 900 1\nenable-protected-configs yes\n", hooks)?;
        let server = &site.nodes[0];
        site.upgrade("start --to redis-8.0")?;
        let commands = ["SET kept old", "SAVE", "CONFIG SET dbfilename new.rdb"];
        commands.iter().try_for_each(|command| server.ask::<()>(command))?;
        sleep(SETTINGS_TIME);
        ["SET kept new", "SAVE"].iter().try_for_each(|command| server.ask::<()>(command))?;
        if crashes {
            server.crash()?;
        }
        site.segue(0, ROLLBACK)?;
        assert_eq!(server.ask::<String>("GET kept")?, "new", "{hooks:?}, {crashes}");
    }
    Ok(())
}

#[test]
fn an_upgrade_keeps_an_unsaved_directory() -> Result<()> {
    for hooks in [Hooks::SetAside, Hooks::All] {
        let site = deploy("save 900 1\nenable-protected-configs yes\n", hooks)?;
        save_elsewhere(&site.nodes[0])?;
        site.upgrade("start --to redis-8.0")?;
        assert_eq!(site.nodes[0].ask::<String>("GET kept")?, "new", "{hooks:?}");
    }
    Ok(())
}

#[test]
fn a_log_that_was_turned_on_is_loaded_although_the_sidecar_has_restarted() -> Result<()> {
    let mut site = deploy("save 900 1\n", Hooks::All)?;
    site.upgrade("start --to redis-8.0")?;
    site.nodes[0].ask::<()>("CONFIG SET appendonly yes")?;
    sleep(POLLS_TIME);
    site.nodes[0].ask::<()>("SET kept 1")?;
    crash_with_sidecar(&mut site)?;
    site.segue(0, ROLLBACK)?;
    assert_eq!(site.nodes[0].ask::<Option<u8>>("GET kept")?, Some(1));
    Ok(())
}
