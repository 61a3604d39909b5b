//! Tests sidecars upgrading, rolling back and finalizing whole clusters.

mod adopted;
mod brief_crash;
mod diverged;
mod failure_samples;
mod files;
mod finalize;
mod followers;
mod foreign;
pub mod harm;
mod hooks;
mod interrupted_assessment;
pub mod lab;
mod large_etcd;
mod leave;
mod losses;
mod masters;
mod mixed;
mod newer_content;
mod samples;
mod shards;
mod short_log;
mod stale;
mod standby;
mod takeover;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::JoinHandle,
};

use anyhow::{Context, Result, bail, ensure};
use segue_lab::{acked_writes as paced, child::wait_for, client, client::Info, command};

use crate::switchover::writers::Writers;
use lab::{Lab, NODES, Plan, SYNC_TIME_MAX, TRANSACTION_TIME_MAX};

/// Delay before a failed step is retried.
const RETRY_PAUSE_MS: u64 = 5000;

fn await_condition(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || Ok(condition().unwrap_or(false).then_some(())))?
        .with_context(|| format!("timed out waiting until {what}"))
}

fn is_master(lab: &Lab, store: usize) -> Result<bool> {
    Ok(lab.replication(store)?.get("role") == Some("master"))
}

/// Stops the clients, and checks that the master has every acknowledged write. Returns the master.
fn assert_nothing_lost(lab: &Lab, writers: paced::Writers) -> Result<usize> {
    let history = writers.stop()?;
    let written = history.writes.len();
    let master = lab.await_in_sync()?;
    let lost = history.lost(lab.stores[master].port)?;
    ensure!(lost.is_empty(), "{} of {written} acknowledged writes are lost", lost.len());
    Ok(master)
}

/// Waits until the master has stepped down and its sidecar has missed the new master's reply. Returns the old and new masters.
fn await_interrupted_switchover(lab: &Lab) -> Result<[usize; 2]> {
    // A server that is being upgraded does not answer.
    let from = (0..NODES.len()).find(|store| is_master(lab, *store).unwrap_or(false)).context("no master")?;
    lab.gates.iter().for_each(|gate| gate.cut_promotion(true));
    let to = wait_for(TRANSACTION_TIME_MAX, || {
        Ok((0..NODES.len()).find(|store| !lab.gates[*store].waits_for_promotion()))
    })?;
    lab.gates.iter().for_each(|gate| gate.cut_promotion(false));
    let to = to.with_context(|| {
        format!("no server is promoted\n{:#}\n{}", lab.status(from).unwrap_or_default(), lab.logs())
    })?;
    await_condition("the promoted store is master", || is_master(lab, to))?;
    Ok([from, to])
}

#[test]
fn an_upgrade_a_rollback_and_a_second_upgrade_lose_no_write() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    let writers = Writers::start(lab.ports());
    lab.start_upgrade(2, "redis-8.0")?;
    let mut second = String::new();
    await_condition("a second upgrade is refused while one runs", || {
        second = lab.upgrade(0, &["start", "--to", "redis-8.0"])?.unwrap_err();
        Ok(second.contains("upgrade 1 runs already"))
    })
    .with_context(|| second.clone())?;
    lab.await_phase("upgraded")?;
    lab.assert_all_run("8.0.")?;
    lab.command(0, &["rollback"])?;
    let status = lab.await_phase("rolled-back")?;
    lab.assert_all_run("6.0.")?;
    // The shared state must show the old release at once, so that the next upgrade can start.
    for node in status["nodes"].as_array().context("no nodes")? {
        ensure!(
            node["release"].as_str().is_some_and(|release| release.starts_with("redis-6.0")),
            "the shared state shows another release after the rollback: {node}"
        );
    }
    assert_rolled_back_with_data(&lab)?;
    lab.start_upgrade(1, "redis-8.0")?;
    lab.await_phase("upgraded")?;

    let before = force_own_replication_ids(&lab)?;
    let secondaries = LinkWatch::watch(&lab)?;
    lab.command(1, &["finalize"])?;
    lab.await_phase("done")?;
    secondaries.assert_never_all_down()?;
    lab.assert_all_run("8.0.")?;
    let master = lab.await_in_sync()?;
    let full_syncs = lab.full_syncs(master)? - before;
    ensure!(full_syncs == 2, "{full_syncs} full syncs after finalize, expected one for each replica");
    writers.assert_nothing_lost(lab.ports()[master])
}

/// Returns the lines in a server's log about starts, shutdowns and syncs.
fn lifecycle(log: &str) -> String {
    const SIGNS: [&str; 6] = ["version=", "Loading RDB", "SIGTERM", "exit", "esync", "FAILOVER"];
    let tells = |line: &&str| SIGNS.iter().any(|sign| line.contains(sign));
    log.lines().filter(tells).collect::<Vec<_>>().join("\n")
}

/// Checks that the servers of the old release started from the files that `config/hooks/set-aside.sh` has converted.
fn assert_rolled_back_with_data(lab: &Lab) -> Result<()> {
    let mut resumed = 0;
    for (number, node) in NODES.iter().enumerate() {
        let log = lab.stores[number].log();
        let (_, since) =
            log.rsplit_once("Redis version=6.0.").context("the server's log has no start of 6.0")?;
        // A server of 8.0 that is stopped while it loads a full sync keeps its master's snapshot, which may be one of 6.0.
        ensure!(
            since.contains("Loading RDB produced by version "),
            "{node} started without the converted data: {}\n{}",
            lifecycle(&log),
            lab.nodes[number].sidecar.log_text()
        );
        resumed += u32::from(since.contains("Successful partial resynchronization with master"));
    }
    ensure!(resumed > 0, "no server resumed after the rollback; all needed a full sync");
    Ok(())
}

/// Gives each replica its own replication ID by forcing a full sync from the upgraded master, which is pinned to 6.0. Returns the
/// number of full syncs that the master has served.
fn force_own_replication_ids(lab: &Lab) -> Result<u64> {
    let master = lab.await_in_sync()?;
    command!("CONFIG", "SET", "repl-backlog-size", 16384).exec(&mut client::connect(lab.ports()[master])?)?;
    for number in (0..NODES.len()).filter(|number| *number != master) {
        let before = lab.full_syncs(master)?;
        let whole = wait_for(TRANSACTION_TIME_MAX, || {
            // The sidecar makes the server follow its master again. By then, more was written than the master's
            // backlog holds.
            command!("REPLICAOF", "127.0.0.1", 1).exec(&mut client::connect(lab.ports()[number])?)?;
            lab.await_in_sync()?;
            Ok((lab.full_syncs(master)? > before).then_some(()))
        })?;
        whole.with_context(|| format!("{} does not need a full sync", NODES[number]))?;
    }
    lab.full_syncs(master)
}

/// Monitors that the replicas never all lose their link to the master at the same time.
struct LinkWatch {
    stop: Arc<AtomicBool>,
    checks: JoinHandle<Result<u32>>,
}

impl LinkWatch {
    fn watch(lab: &Lab) -> Result<Self> {
        let master = lab.ports()[lab.await_in_sync()?];
        let mut clients = Vec::new();
        for port in lab.ports().into_iter().filter(|port| *port != master) {
            clients.push(client::connect(port)?);
        }
        let stop = Arc::new(AtomicBool::new(false));
        let checks = std::thread::spawn({
            let stop = stop.clone();
            move || {
                let mut checks = 0;
                while !stop.load(Relaxed) {
                    let mut is_down = |at: usize| -> Result<bool> {
                        let info = Info::ask(&mut clients[at], "replication")?;
                        Ok(info.get("master_link_status") != Some("up"))
                    };
                    // The first one is asked twice, because its link may have come up while the other was asked.
                    ensure!(
                        !(is_down(0)? && is_down(1)? && is_down(0)?),
                        "both replicas have no link to their master"
                    );
                    checks += 1;
                }
                Ok(checks)
            }
        });
        Ok(Self { stop, checks })
    }

    fn assert_never_all_down(self) -> Result<()> {
        self.stop.store(true, Relaxed);
        let checks = self
            .checks
            .join()
            .map_err(|_| anyhow::anyhow!("the thread that watches the links panicked"))??;
        ensure!(checks > 0, "the replicas were never asked");
        Ok(())
    }
}

#[test]
fn preflight_reports_a_missing_hook_before_any_node_is_touched() -> Result<()> {
    let hook = Some(("n2", "install", "[\"/nowhere/install-redis\", \"{release}\"]"));
    let lab = Lab::start(&Plan { hook, ..Plan::new("redis-6.0", "redis-8.0") })?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_phase("failed")?;
    let reason = status["transaction"]["reason"].as_str().unwrap_or_default();
    let expected = "preflight of n2 failed: the install hook can't run: /nowhere/install-redis: No such file";
    ensure!(reason.starts_with(expected), "the failure does not name the missing hook: {reason}");
    let (exit, found) = leave::segue(&lab, 1, &["check", "--live", "--json"])?;
    ensure!(exit == 1, "segue check --live exited with {exit}: {found}");
    for part in ["the install hook can't run: /nowhere/install-redis: No such file", "no hook save_snapshot"]
    {
        ensure!(found.contains(part), "segue check --live does not find {part:?}: {found}");
    }
    Ok(())
}

#[test]
fn a_node_whose_new_program_is_missing_is_restored_with_the_reason() -> Result<()> {
    let plan = Plan {
        upgrade: "attempts_max = 2",
        without_program: Some("n3"),
        ..Plan::new("redis-6.0", "redis-8.0")
    };
    let lab = Lab::start(&plan)?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_status("n3 is restored, and the upgrade paused", |status| {
        status["transaction"]["paused"]["node"] == "n3"
            && status["transaction"]["pending"] == serde_json::json!([])
    })?;
    let why = status["transaction"]["paused"]["why"].as_str().unwrap_or_default();
    ensure!(
        why.contains("install of n3 failed") && why.contains("there is no program bin/redis-8.0"),
        "the reason does not name the missing program: {why}"
    );
    ensure!(
        lab.stores[1].version()?.starts_with("8.0.") && lab.stores[2].version()?.starts_with("6.0."),
        "expected n2 on 8.0 and n3 on 6.0: {status:#}"
    );
    let journal = status["journal"].as_array().context("no journal")?;
    let installs = journal.iter().filter(|line| line["node"] == "n3" && line["text"] == "install begins");
    let tried: Vec<u64> = installs.filter_map(|line| line["at_ms"].as_u64()).collect();
    let [_the_way_back, second, first] = *tried else {
        bail!("install of n3 began at {tried:?}\n{journal:#?}")
    };
    ensure!(
        second >= first + RETRY_PAUSE_MS,
        "the install hook was tried again after {} ms, expected at least {RETRY_PAUSE_MS} ms",
        second.saturating_sub(first)
    );
    lab.command(1, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    ensure!(lab.stores[1].version()?.starts_with("6.0."), "n2 is not on 6.0 after the rollback");
    Ok(())
}

#[test]
fn a_hook_that_hangs_is_killed_and_its_node_restored() -> Result<()> {
    /// Limit on the sidecar's memory growth: half the length of the first line that the hook prints.
    const GROWTH_BYTES_MAX: u64 = 25_000_000;
    let hangs = r#"["sh", "-c", "case $1 in redis-8*) head -c 50000000 /dev/zero; echo; echo fetching; sleep 600 ;; esac", "install", "{release}"]"#;
    // The limit also bounds the preflight. Before 6.2, that reads the kernel's table of sockets, which other tests can fill.
    let plan = Plan {
        upgrade: "attempts_max = 1\nstep_time_max = \"60s\"",
        hook: Some(("n2", "install", hangs)),
        ..Plan::new("redis-7.0", "redis-8.0")
    };
    let lab = Lab::start(&plan)?;
    let before = lab.nodes[1].sidecar.rss_bytes()?.resident_bytes;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_status("n2 is restored, and the upgrade paused", |status| {
        status["transaction"]["paused"]["node"] == "n2"
            && status["transaction"]["pending"] == serde_json::json!([])
    })?;
    let peak = lab.nodes[1].sidecar.rss_bytes()?.resident_peak_bytes;
    ensure!(
        peak < before + GROWTH_BYTES_MAX,
        "the sidecar went from {before} to {peak} bytes for the hook's output"
    );
    let paused = &status["transaction"]["paused"];
    let why = paused["why"].as_str().unwrap_or_default();
    ensure!(
        paused["cause"] == "taken-back" && why.starts_with("install of n2 failed: sh did not end within"),
        "the upgrade did not pause because of a hook that hangs: {status:#}"
    );
    ensure!(
        why.ends_with("and was killed: fetching"),
        "the reason lacks the end of the hook's output: {why}"
    );
    ensure!(
        lab.stores[1].version()?.starts_with("7.0.") && lab.await_in_sync()? == 0,
        "n2 is not on 7.0 again, or n1 is not master"
    );
    lab.command(2, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    Ok(())
}

/// The master refuses new replicas, while those already connected keep replicating.
#[test]
fn an_upgrade_pauses_while_a_node_cannot_catch_up_and_can_be_resumed() -> Result<()> {
    let plan = Plan { upgrade: "gate_time_max = \"15s\"", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    let mut master = client::connect(lab.ports()[0])?;
    let mut set_sync_rules =
        |rules: [&str; 2]| redis::cmd("ACL").arg("SETUSER").arg("default").arg(&rules).exec(&mut master);
    set_sync_rules(["-psync", "-sync"])?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_pause("catch-up", "n2")?;
    let paused = &status["transaction"]["paused"];
    let why = paused["why"].as_str().unwrap_or_default();
    ensure!(
        paused["node"] == "n2" && paused["cause"] == "gate",
        "the upgrade did not pause at the gate of n2: {status:#}"
    );
    // The end of the reason varies, because the server may be trying to sync in vain.
    ensure!(
        why.starts_with("catch-up of n2 took too long: "),
        "the reason does not name the step that took too long: {why}"
    );
    ensure!(
        lab.stores[1].version()?.starts_with("8.0.") && lab.stores[2].version()?.starts_with("6.0."),
        "expected n2 on 8.0 and n3 on 6.0: {status:#}"
    );
    set_sync_rules(["+psync", "+sync"])?;
    lab.command(1, &["resume"])?;
    lab.await_upgraded("n2")
}

/// On 6.0, Segue performs the switchover in a transaction.
#[test]
fn preflight_reports_a_user_that_may_run_no_transaction() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    let rule = ["SETUSER", "default", "-exec"];
    redis::cmd("ACL").arg(&rule).exec(&mut client::connect(lab.ports()[1])?)?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_phase("failed")?;
    let reason = status["transaction"]["reason"].as_str().unwrap_or_default();
    ensure!(
        reason.starts_with("preflight of n2 failed") && reason.contains("+multi +exec"),
        "the failure does not name the missing right: {reason}"
    );
    Ok(())
}

#[test]
fn preflight_reports_a_full_disk_before_any_node_is_touched() -> Result<()> {
    let plan = Plan { upgrade: "data_dir = \"/proc\"", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_phase("failed")?;
    let reason = status["transaction"]["reason"].as_str().unwrap_or_default();
    ensure!(
        reason.contains("0 bytes are free at /proc (disk_free_bytes_min = 1000000): make room"),
        "the failure does not name the full disk: {reason}"
    );
    Ok(())
}

#[test]
fn a_plan_lists_a_silent_server_once_whichever_node_is_asked() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    ensure!(lab.stores[2].kill());
    let plan_on = |node| lab.command(node, &["plan", "--to", "redis-8.0"]);
    await_condition("n1 knows that n3 is silent", || Ok(plan_on(0)?.contains("[store-silent]")))?;
    for plan in [plan_on(0)?, plan_on(2)?] {
        ensure!(
            plan.matches("[store-silent]").count() == 1 && plan.contains("First fix the checks"),
            "{plan}"
        );
    }
    Ok(())
}
