//! Takes a server that has the only copy of its data up and back under writes. Either no acknowledged write is lost, or the
//! stop is refused with the server untouched.

use std::path::PathBuf;

use segue_lab::{acked_writes::Writers, workspace};

use super::*;

const NEW: &str = "redis-8.0";
const WRITES_PER_S: u32 = 400;
/// The number of writes that must be acknowledged before and after each restart.
const WRITES_PER_PHASE: u64 = 40;

/// More than one pause of an old server, and less than two.
const ONE_PAUSE_S: u32 = 5;
const NO_PERSISTENCE: &str = "save \"\"\n";
const SAVE_POINTS: &str = "save 3600 1\n";
const LOG: &str = "appendonly yes\nsave \"\"\n";
const BOTH: &str = "appendonly yes\nsave 3600 1\n";
const NO_FINAL_SAVE: &str = "save 3600 1\nshutdown-on-sigterm nosave\n";

#[derive(Clone, Copy, Debug)]
enum Stop {
    BuiltIn,
    /// A hook that sends SIGTERM, and waits.
    Patient,
    Killing,
    /// A hook that takes longer than one pause of an old server before it kills.
    SlowlyKilling,
    /// A hook that kills its sidecar, and then takes longer than one pause before it kills the server.
    Orphaned,
    /// A hook that sends the server several commands, the last of which shuts it down without a save.
    Connecting,
    /// A hook that makes saves fail, sends the server several commands, and then kills it.
    BreakingTheDisk,
    /// A hook that freezes its sidecar for longer than two pauses of an old server, and kills the server meanwhile.
    Freezing,
    /// A hook that fails without stopping the server.
    Failing,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    old: &'static str,
    persistence: &'static str,
    disabled: &'static [&'static str],
    stop: Stop,
}

impl Case {
    const fn new(
        old: &'static str,
        persistence: &'static str,
        disabled: &'static [&'static str],
        stop: Stop,
    ) -> Self {
        Self { old, persistence, disabled, stop }
    }

    fn start(&self, options: &[&str]) -> Result<Site> {
        let renames: String =
            self.disabled.iter().map(|name| format!("rename-command {name} \"\"\n")).collect();
        let mut site = site(&[self.old, NEW], 1, &format!("{}{renames}", self.persistence))?;
        site.start(self.old, &[])?;
        let cli = Store::want(NEW)?.cli.context("no redis-cli")?;
        let cli = format!("timeout {ONE_PAUSE_S} {} -p {}", cli.display(), site.nodes[0].port);
        let connecting = format!("{cli} ping && {cli} ping && {cli} shutdown nosave");
        let unsavable = format!(
            "rm $0/dump.rdb; mkdir $0/dump.rdb; {cli} ping && {cli} ping && {cli} ping && kill -9 $pid"
        );
        let script = match self.stop {
            Stop::Connecting => Some(&*connecting),
            Stop::BreakingTheDisk => Some(&*unsavable),
            Stop::BuiltIn => None,
            Stop::Patient => Some("kill $pid; while grep -qs . /proc/$pid/cmdline; do sleep 0.02; done"),
            Stop::Killing => Some("kill -9 $pid; true"),
            Stop::SlowlyKilling => Some("sleep 12; kill -9 $pid; true"),
            Stop::Orphaned => Some("kill -9 $PPID; sleep 33; kill -9 $pid"),
            Stop::Freezing => Some("kill -STOP $PPID; sleep 8; kill -9 $pid; kill -CONT $PPID"),
            Stop::Failing => Some("false"),
        };
        let dir = &site.nodes[0].dir;
        let hook = script
            .map(|script| format!(r#"stop=["sh","-c","pid=$(cat $0/pid) || exit 0; {script}",{dir:?}]"#));
        let hook = hook.iter().flat_map(|hook| ["--hook", hook]);
        site.init(&hook.chain(options.iter().copied()).collect::<Vec<_>>(), "")?;
        Ok(site)
    }

    fn round_trip(&self, options: &[&str]) -> Result<()> {
        let site = self.start(options)?;
        let server = &site.nodes[0];
        let writers = write_to(server)?;
        for (command, release) in [("start --to redis-8.0", NEW), ("rollback", self.old)] {
            site.upgrade(command).with_context(|| format!("the server's log:\n{}", server.log()))?;
            assert_all_run(&site, release)?;
            await_writes(&writers)?;
        }
        assert_nothing_lost(writers, server)?;
        let is_left = self.persistence == NO_PERSISTENCE && server.dir.join("dump.rdb").exists();
        ensure!(!is_left, "a crash would bring back the data of the restart");
        Ok(())
    }
}

fn write_to(server: &Node) -> Result<Writers> {
    let writers = Writers::start(vec![SocketAddr::from(([127, 0, 0, 1], server.port))], WRITES_PER_S);
    await_writes(&writers)?;
    Ok(writers)
}

fn await_writes(writers: &Writers) -> Result<()> {
    let goal = writers.acknowledged() + WRITES_PER_PHASE;
    wait_for(SYNC_TIME_MAX, || Ok((writers.acknowledged() >= goal).then_some(())))?
        .context("nobody can write")
}

fn assert_nothing_lost(writers: Writers, server: &Node) -> Result<()> {
    let history = writers.stop()?;
    let lost = history.lost(server.port)?;
    ensure!(lost.is_empty(), "{} of {} writes are lost, first {}", lost.len(), history.writes.len(), lost[0]);
    Ok(())
}

fn run_id(server: &Node) -> Result<String> {
    Ok(server.info()?.get("run_id").context("no run ID")?.to_owned())
}

fn run_all(cases: impl IntoIterator<Item = Case>) -> Result<()> {
    cases.into_iter().try_for_each(|case| case.round_trip(&[]).with_context(|| format!("{case:?}")))
}

/// Returns every kind of persistence, with and without `CONFIG`, on a release that can pause only writes and on one that can't.
fn table(stop: Stop) -> Vec<Case> {
    let mut servers = vec![("redis-7.0", NO_FINAL_SAVE)];
    for persistence in [NO_PERSISTENCE, SAVE_POINTS, LOG, BOTH] {
        servers.extend([("redis-7.0", persistence), ("redis-6.0", persistence)]);
    }
    let cases = |(old, persistence)| {
        [&[][..], &["CONFIG"]].map(|disabled| Case::new(old, persistence, disabled, stop))
    };
    servers.into_iter().flat_map(cases).collect()
}

#[test]
fn a_sample_of_setups_loses_no_write() -> Result<()> {
    run_all([
        Case::new("redis-7.0", NO_PERSISTENCE, &["CONFIG"], Stop::BuiltIn),
        Case::new("redis-7.0", NO_FINAL_SAVE, &["SHUTDOWN"], Stop::BuiltIn),
        Case::new("redis-6.0", SAVE_POINTS, &["CONFIG"], Stop::Killing),
    ])
}

#[test]
fn no_setup_loses_a_write_with_the_built_in_stop() -> Result<()> {
    run_all(table(Stop::BuiltIn))
}

#[test]
fn no_setup_loses_a_write_with_a_patient_hook() -> Result<()> {
    run_all(table(Stop::Patient))
}

#[test]
fn no_setup_loses_a_write_with_a_hook_that_kills() -> Result<()> {
    run_all(table(Stop::Killing))
}

#[test]
fn a_hook_that_kills_a_saved_server_raises_no_doubt() -> Result<()> {
    let site = Case::new("redis-7.0", SAVE_POINTS, &[], Stop::Killing).start(&[])?;
    site.upgrade("start --to redis-8.0")?;
    let said = site.upgrade("rollback")?;
    ensure!(said.contains("Nothing was lost"), "{said}");
    Ok(())
}

#[test]
fn the_pause_outlasts_a_slow_hook() -> Result<()> {
    run_all([Case::new("redis-6.0", NO_PERSISTENCE, &[], Stop::SlowlyKilling)])
}

#[test]
fn each_command_of_a_hook_waits_for_only_one_pause() -> Result<()> {
    run_all(
        [NO_PERSISTENCE, LOG].map(|persistence| Case::new("redis-6.0", persistence, &[], Stop::Connecting)),
    )
}

#[test]
fn an_old_server_without_a_blocking_command_is_still_paused() -> Result<()> {
    run_all([Case::new("redis-6.0", NO_PERSISTENCE, &["XREAD"], Stop::SlowlyKilling)])
}

#[test]
fn a_failed_save_or_a_missed_renewal_during_the_hook_withdraws_the_proof() -> Result<()> {
    for stop in [Stop::BreakingTheDisk, Stop::Freezing] {
        let site = Case::new("redis-6.0", NO_PERSISTENCE, &[], stop).start(&[])?;
        assert_fails_with(site.upgrade("start --to redis-8.0"), &["stopped before it had saved again"])?;
    }
    Ok(())
}

#[test]
fn an_idle_timeout_that_is_shorter_than_the_pause_is_named_beforehand() -> Result<()> {
    let renamed = "timeout 2\nrename-command CONFIG SETTINGS\n";
    for (config, is_named) in [("timeout 2\n", true), (renamed, true), ("timeout 3\n", false)] {
        let site = Case::new("redis-6.0", config, &[], Stop::Patient).start(&[])?;
        let said = site.upgrade("start --to redis-8.0")?;
        assert_eq!(said.contains("it disconnects them"), is_named, "{said}");
    }
    Ok(())
}

#[test]
fn the_built_in_stop_saves_once() -> Result<()> {
    for old in ["redis-6.0", "redis-7.0"] {
        let site = Case::new(old, SAVE_POINTS, &[], Stop::BuiltIn).start(&[])?;
        site.upgrade("start --to redis-8.0")?;
        assert_eq!(saves_at_stops(&site.nodes[0]), 1, "{old}");
    }
    Ok(())
}

#[test]
fn a_master_with_replicas_that_restarts_in_place_loses_no_write() -> Result<()> {
    let mut site = trio(&["redis-7.0", NEW], NO_FINAL_SAVE)?;
    site.init(&[], "restart_master_within = \"60s\"")?;
    let writers = write_to(&site.nodes[0])?;
    for command in ["start --to redis-8.0", "rollback"] {
        site.upgrade(command)?;
        await_writes(&writers)?;
    }
    assert_nothing_lost(writers, &site.nodes[0])
}

#[test]
fn a_server_that_cannot_be_made_to_save_is_refused_until_that_is_waived() -> Result<()> {
    for (stop, lacking) in [(Stop::BuiltIn, "SHUTDOWN"), (Stop::Patient, "BGSAVE")] {
        let case = Case::new("redis-7.0", SAVE_POINTS, &["SHUTDOWN", "BGSAVE"], stop);
        let site = case.start(&["--hook", "save_snapshot=true"])?;
        let before = run_id(&site.nodes[0])?;
        let parts = [&*format!("remove rename-command for {lacking}"), "--waive only-copy"];
        for command in ["check --live --to redis-8.0", "upgrade start --to redis-8.0 --wait"] {
            assert_fails_with(site.segue(0, command), &parts)?;
        }
        assert_eq!(run_id(&site.nodes[0])?, before);
        site.upgrade("start --to redis-8.0 --waive only-copy")?;
        assert_all_run(&site, NEW)?;
    }
    Ok(())
}

#[test]
fn an_upgrade_is_refused_if_only_its_rollback_needs_a_missing_command() -> Result<()> {
    for case in [
        Case::new("redis-7.0", LOG, &["BGSAVE"], Stop::Killing),
        Case::new("redis-6.0", NO_PERSISTENCE, &["BGSAVE"], Stop::Killing),
        Case::new("redis-7.0", LOG, &["SHUTDOWN", "BGSAVE"], Stop::BuiltIn),
    ] {
        let site = case.start(&["--hook", "save_snapshot=true"])?;
        let writers = write_to(&site.nodes[0])?;
        let parts = ["a rollback couldn't", "remove rename-command for BGSAVE", "--waive only-copy"];
        assert_fails_with(site.upgrade("start --to redis-8.0"), &parts)?;
        site.upgrade("start --to redis-8.0 --waive only-copy")?;
        assert_all_run(&site, NEW)?;
        assert_nothing_lost(writers, &site.nodes[0])?;
    }
    Ok(())
}

#[test]
fn a_stop_that_is_refused_after_the_preflight_changes_nothing() -> Result<()> {
    let site = Case::new("redis-7.0", NO_PERSISTENCE, &[], Stop::BuiltIn).start(&[])?;
    let server = &site.nodes[0];
    let (before, writers) = (run_id(server)?, write_to(server)?);
    assert_fails_with(site.upgrade("start --to redis-8.0 --hold-before-master"), &["the master is next"])?;
    server.ask::<()>("ACL SETUSER default -shutdown -bgsave")?;
    assert_fails_with(site.upgrade("resume"), &["ACL SETUSER default +shutdown"])?;
    assert_eq!(run_id(server)?, before);
    site.segue(0, "upgrade abort")?;

    server.ask::<()>("ACL SETUSER default +shutdown +bgsave")?;
    site.upgrade("start --to redis-8.0")?;
    assert_all_run(&site, NEW)?;
    assert_nothing_lost(writers, server)
}

fn await_rest(site: &Site) -> Result<()> {
    let has_given_up = || Ok(site.status()?["transaction"]["pending"][0].is_null().then_some(()));
    wait_for(SYNC_TIME_MAX, has_given_up)?.context("the recovery doesn't finish")
}

/// Makes every save of a server fail, because no snapshot can be renamed to a directory.
pub(super) fn obstruct_saves(server: &Node) -> Result<PathBuf> {
    let snapshot = server.dir.join("dump.rdb");
    let _absent = fs::remove_file(&snapshot);
    fs::create_dir(&snapshot)?;
    Ok(snapshot)
}

#[test]
fn a_server_whose_last_save_fails_keeps_serving_and_counts_as_unchanged() -> Result<()> {
    for (stop, disabled) in
        [(Stop::BuiltIn, &[][..]), (Stop::Killing, &["CONFIG"]), (Stop::Killing, &["SAVE"])]
    {
        let site = Case::new("redis-7.0", SAVE_POINTS, disabled, stop).start(&[])?;
        let server = &site.nodes[0];
        let (before, writers) = (run_id(server)?, write_to(server)?);
        assert_fails_with(
            site.upgrade("start --to redis-8.0 --hold-before-master"),
            &["the master is next"],
        )?;
        let obstacle = obstruct_saves(server)?;
        assert_fails_with(site.upgrade("resume"), &["stop"])?;
        await_rest(&site)?;
        await_writes(&writers).with_context(|| format!("{stop:?} without {disabled:?}"))?;
        site.segue(0, "upgrade abort")?;
        assert_eq!(run_id(server)?, before, "{stop:?} without {disabled:?}");
        ensure!(!server.log().contains("requested shutdown"), "systemd would regard the server as stopping");

        fs::remove_dir(&obstacle)?;
        server.ask::<()>("BGSAVE")?;
        let has_saved = || Ok(obstacle.is_file().then_some(()));
        wait_for(SYNC_TIME_MAX, has_saved)?.context("the server doesn't save")?;
        await_writes(&writers)?;
        site.upgrade("start --to redis-8.0")?;
        assert_all_run(&site, NEW)?;
        assert_nothing_lost(writers, server)?;
    }
    Ok(())
}

#[test]
fn a_stop_of_writes_is_suspended_from_a_failed_snapshot_until_the_next_save() -> Result<()> {
    const STOPS_WRITES: &str = "stop-writes-on-bgsave-error";
    for count in [1, 3] {
        let mut site = site(&["redis-7.0", NEW], count, SAVE_POINTS)?;
        site.replicate()?;
        site.start("redis-7.0", &[])?;
        site.init(&[], "")?;
        let writers = write_to(&site.nodes[0])?;
        let obstacles = site.nodes.iter().map(obstruct_saves).collect::<Result<Vec<_>>>()?;
        assert_fails_with(site.upgrade("start --to redis-8.0"), &["could not save a snapshot"])?;
        await_writes(&writers)?;
        assert_fails_with(site.upgrade("start --to redis-8.0"), &["run BGSAVE"])?;

        for (server, obstacle) in site.nodes.iter().zip(obstacles) {
            fs::remove_dir(obstacle)?;
            server.ask::<()>("SAVE")?;
        }
        let is_protected = || Ok(assert_settings(&site, &[(STOPS_WRITES, "yes")]).ok());
        wait_for(SYNC_TIME_MAX, is_protected)?.context("the setting is not restored")?;
        assert_nothing_lost(writers, &site.nodes[0])?;
    }
    Ok(())
}

#[test]
fn the_pause_outlasts_a_sidecar_that_dies_during_the_hook() -> Result<()> {
    let mut site = Case::new("redis-7.0", SAVE_POINTS, &[], Stop::Orphaned).start(&[])?;
    let writers = write_to(&site.nodes[0])?;
    site.segue(0, "upgrade start --to redis-8.0")?;
    wait_for(SYNC_TIME_MAX * 2, || Ok(site.nodes[0].connect().err()))?.context("the hook doesn't finish")?;
    site.sidecars.clear();
    site.start("redis-7.0", &[])?;
    await_writes(&writers)?;
    assert_nothing_lost(writers, &site.nodes[0])
}

#[test]
fn a_rollback_continues_if_its_sidecar_restarts_right_after_the_stop() -> Result<()> {
    // The server's exit takes the sidecar along, once the file `crash` exists.
    let script = "pid=$(cat $0/pid) && kill -9 $pid; if rm $0/crash; then kill -9 $PPID; fi";
    let mut site = site(&["redis-7.0", NEW], 1, SAVE_POINTS)?;
    site.start("redis-7.0", &[])?;
    let dir = site.nodes[0].dir.clone();
    let stop = format!(r#"stop=["sh","-c","{script}",{dir:?}]"#);
    let segue = env!("CARGO_BIN_EXE_segue");
    let set_aside = format!(r#"set_aside=[{segue:?},"hook","set-aside","convert","{{release}}",{dir:?}]"#);
    site.init(&["--hook", &stop, "--hook", &set_aside], "restart_master_within = \"60s\"")?;
    site.upgrade("start --to redis-8.0")?;
    let writers = write_to(&site.nodes[0])?;
    fs::write(dir.join("crash"), "")?;
    site.segue(0, "upgrade rollback")?;
    wait_for(SYNC_TIME_MAX, || site.sidecars[0].exited())?.context("the hook doesn't run")?;

    site.start_sidecar(0)?;
    await_writes(&writers)?;
    assert_all_run(&site, "redis-7.0")?;
    assert_nothing_lost(writers, &site.nodes[0])
}

#[test]
fn writes_resume_when_the_hook_fails() -> Result<()> {
    let site = Case::new("redis-7.0", SAVE_POINTS, &[], Stop::Failing).start(&[])?;
    let server = &site.nodes[0];
    assert_fails_with(site.upgrade("start --to redis-8.0"), &["stop"])?;
    await_rest(&site)?;
    let statistics: String = server.ask("INFO commandstats")?;
    ensure!(statistics.contains("cmdstat_client|unpause:calls="), "{statistics}");
    site.segue(0, "upgrade abort")?;
    server.ask("SET key 1")
}

#[test]
fn an_old_server_is_left_as_it_is_when_the_hook_fails() -> Result<()> {
    let site = Case::new("redis-6.0", SAVE_POINTS, &[], Stop::Failing).start(&[])?;
    let server = &site.nodes[0];
    let run = run_id(server)?;
    assert_fails_with(site.upgrade("start --to redis-8.0"), &["stop"])?;
    await_rest(&site)?;
    site.segue(0, "upgrade abort")?;
    assert_eq!(run_id(server)?, run);
    assert_eq!(saves_at_stops(server), 1, "only one pause");
    Ok(())
}

#[test]
fn an_upgrade_can_be_completed_if_newer_content_prevents_the_recovery_from_a_failed_start() -> Result<()> {
    let mut site = site(&["redis-7.0", NEW], 1, SAVE_POINTS)?;
    site.start("redis-7.0", &[])?;
    let (script, cli) =
        (workspace().join("config/hooks/store-process.sh"), Store::want(NEW)?.cli.context("no redis-cli")?);
    let (program, config, dir) = (site.program(), site.nodes[0].file(), site.nodes[0].dir.clone());
    // The first time, the hook fails after a client has written to the new release.
    let write = "until $6 -p $5 HSETEX session EX 9999 FIELDS 1 field value | grep -qx 1; do sleep 0.1; done";
    let start = format!("$0 start $1 $2 $3 $4 $5 && if mkdir $4/failed; then {write}; exit 1; fi");
    let hook = format!(
        r#"start=["sh","-c",{start:?},{script:?},"{{release}}",{program:?},{config:?},{dir:?},"{{store_port}}",{cli:?},"{{master_host}}","{{master_port}}"]"#
    );
    site.init(&["--hook", &hook], "restart_master_within = \"60s\"")?;
    assert_fails_with(site.upgrade("start --to redis-8.0"), &["start"])?;
    await_text(&site, "upgrade status", "can't return to redis-7.0: stop of n1 failed: 1 key has content")?;
    await_text(&site, "upgrade status", "which completes its upgrade")?;
    let status = site.segue(0, "upgrade status")?;
    ensure!(!status.contains("abort"), "an abort would be refused: {status}");
    site.upgrade("resume")?;
    assert_all_run(&site, NEW)?;
    ensure!(site.nodes[0].ask::<bool>("HEXISTS session field")?, "the newer content is lost");
    Ok(())
}

/// Returns an upgraded server whose `set_aside` hook is the sample, which the words `before` it may hide.
pub(super) fn upgraded_with_sample_hook(old: &'static str, config: &str, before: &str) -> Result<Site> {
    let mut site = site(&[old, NEW], 1, config)?;
    site.start(old, &[])?;
    let (script, dir) = (workspace().join("config/hooks/set-aside.sh"), &site.nodes[0].dir);
    let hook = format!(r#"set_aside=[{before}{script:?},"{{data}}","{{release}}",{dir:?}]"#);
    site.init(&["--hook", &hook], "restart_master_within = \"60s\"")?;
    site.upgrade("start --to redis-8.0")?;
    Ok(site)
}

pub(super) fn shut_down(server: &Node) -> Result<()> {
    let _closes = server.ask::<()>("SHUTDOWN");
    wait_for(SYNC_TIME_MAX, || Ok(server.connect().err()))?.map(drop).context("the server keeps running")
}

#[test]
fn the_sample_hook_converts_the_only_copy() -> Result<()> {
    let renamed = format!("{SAVE_POINTS}dbfilename dump-1.rdb\n");
    for (config, is_down) in [(LOG, false), (LOG, true), (&renamed, false)] {
        let site = upgraded_with_sample_hook("redis-7.0", config, "")?;
        let server = &site.nodes[0];
        let writers = write_to(server)?;
        if config == LOG {
            server.ask::<()>("BGREWRITEAOF")?;
            let has_rewritten =
                || Ok((server.info()?.get("aof_rewrite_in_progress") == Some("0")).then_some(()));
            wait_for(SYNC_TIME_MAX, has_rewritten)?.context("the rewrite doesn't finish")?;
        }
        if is_down {
            shut_down(server)?;
        }
        site.upgrade("rollback")?;
        assert_all_run(&site, "redis-7.0")?;
        assert_nothing_lost(writers, server).with_context(|| format!("{config}, down: {is_down}"))?;
    }
    Ok(())
}

#[test]
fn a_waiver_during_the_pause_lets_another_hook_convert_the_files() -> Result<()> {
    let site = upgraded_with_sample_hook("redis-7.0", LOG, r#""sh","#)?;
    let server = &site.nodes[0];
    server.ask::<()>("SET kept 1")?;
    server.crash()?;
    assert_fails_with(site.upgrade("rollback"), &["waive only-copy if the hook converts files"])?;
    site.segue(0, "upgrade waive only-copy")?;
    wait_for(SYNC_TIME_MAX, || Ok(server.ask::<u8>("GET kept").ok()))?.context("the server stays down")?;
    assert_all_run(&site, "redis-7.0")
}

#[test]
fn no_hook_empties_a_server_that_is_down() -> Result<()> {
    for (before, refusal) in [("", "its files are unchanged"), (r#""sh","#, "start that server yourself")] {
        let site = upgraded_with_sample_hook("redis-7.0", SAVE_POINTS, before)?;
        let server = &site.nodes[0];
        server.ask::<()>("HSETEX session EX 9999 FIELDS 1 field value")?;
        shut_down(server)?;
        assert_fails_with(site.upgrade("rollback"), &[refusal])?;
        ensure!(server.dir.join("dump.rdb").exists(), "the snapshot is gone");
    }
    Ok(())
}
