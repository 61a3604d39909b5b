//! Tests faulty hooks and settings. The operator must be shown the reason, and a node that was already changed must be restored.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_base::procfs::Stat;
use segue_lab::{child::wait_for, client};
use serde_json::json;

use super::lab::{Lab, NODES, Plan, SYNC_TIME_MAX};

/// Timeout for Segue to recognize that repeated `REPLICAOF` commands are no coincidence, even on a slow machine.
const ORDERS_TIME_MAX: Duration = Duration::from_secs(120);

/// Config line for the `master_moved` hook, which runs the file of the same name in the sidecar's directory.
const MASTER_MOVED: &str = r#"master_moved = ["sh", "-c", ". ./master_moved"]"#;
const LEADS_NOBODY: &str = "date +%s >>failed-at; echo 'no balancer answers' >&2; exit 1";
const LEADS_NOBODY_WHY: &str =
    "the hook master_moved failed: sh ended with exit status: 1: no balancer answers";

struct BrokenHook {
    hook: &'static str,
    /// Shell code that breaks the hook for `redis-8.0` only, so that the rollback works.
    lines: &'static str,
    /// Texts that the reported reason must contain.
    why: &'static [&'static str],
}

const BROKEN_HOOKS: [BrokenHook; 4] = [
    BrokenHook {
        hook: "install",
        lines: "case $4 in redis-8*) printf '%s\\n' 'reading lists' 'E: redis-8.0 is held' >&2; exit 7 ;; esac",
        why: &["install of n2 failed: sh ended with exit status: 7: reading lists; E: redis-8.0 is held"],
    },
    BrokenHook {
        hook: "install",
        lines: "case $4 in redis-8*) echo 'it is the newest already'; exit 0 ;; esac",
        why: &[
            "start of n2 failed: the server is redis-6.0",
            " and not redis-8.0: see the install and start hooks",
        ],
    },
    BrokenHook {
        hook: "install",
        lines: "case $4 in redis-8*) set -- \"$1\" \"$2\" \"$3\" redis-7.0 \"$5\" ;; esac",
        why: &[
            "start of n2 failed: the server is redis-7.0",
            " and not redis-8.0: see the install and start hooks",
        ],
    },
    BrokenHook {
        hook: "start",
        lines: "case $4 in redis-8*) set -- \"$1\" \"$2\" \"$3\" \"$4\" \"$5\" ;; esac",
        why: &[
            "start of n2 failed: the start hook started the server as a second master; it now replicates from n1",
        ],
    },
];

/// Checks that every table in the operator-facing output fits a standard terminal. A table ends at an empty line.
fn assert_tables_fit(lab: &Lab) -> Result<()> {
    for words in [
        "status",
        "losses",
        "upgrade status",
        "upgrade explain",
        "upgrade plan --to redis-8.0",
        "verdicts redis",
    ] {
        let mut command = std::process::Command::new(super::lab::SEGUE);
        command.args(words.split(' '));
        if words != "verdicts redis" {
            command.args(["--admin", lab.nodes[0].sidecar.admin()]);
        }
        let text = String::from_utf8(command.output()?.stdout)?;
        let is_header = |line: &str| line.contains("  ") && !line.chars().any(char::is_lowercase);
        let mut in_table = false;
        for line in text.lines() {
            in_table = !line.is_empty() && (in_table || is_header(line));
            ensure!(!in_table || line.chars().count() <= 80, "a table of segue {words} is too wide:\n{text}");
        }
        let has_table = text.lines().any(is_header);
        ensure!(
            has_table || ["losses", "upgrade explain", "upgrade plan --to redis-8.0"].contains(&words),
            "{text}"
        );
    }
    Ok(())
}

#[test]
fn a_broken_hook_is_reported_and_its_node_restored() -> Result<()> {
    let plan = Plan { upgrade: "attempts_max = 1", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    lab.stores[1].add_release("redis-7.0")?;
    for (round, broken) in BROKEN_HOOKS.iter().enumerate() {
        lab.override_hook(1, broken.hook, broken.lines)?;
        if round == 0 {
            lab.start_upgrade(0, "redis-8.0")?;
        } else {
            lab.command(0, &["resume"])?;
        }
        let status = lab.await_status("n2 is restored, and the upgrade paused", |status| {
            let transaction = &status["transaction"];
            transaction["paused"]["node"] == "n2" && transaction["pending"] == json!([])
        })?;
        let paused = &status["transaction"]["paused"];
        let why = paused["why"].as_str().context("the pause has no reason")?;
        ensure!(
            paused["cause"] == "taken-back",
            "the upgrade did not pause because of a restored node: {status:#}"
        );
        ensure!(
            broken.why.iter().all(|part| why.contains(part)),
            "the reason does not name what is wrong with the hook: {why}"
        );
        let explained = lab.command(1, &["explain"])?;
        ensure!(
            explained.contains(why)
                && explained.contains("the node returns to the old release; repair the cause"),
            "segue upgrade explain lacks the reason or the way out: {explained}"
        );
        ensure!(
            lab.stores[1].version()?.starts_with("6.0.") && lab.await_in_sync()? == 0,
            "n2 is not on 6.0 again, or n1 is not master: {status:#}"
        );
        lab.override_hook(1, broken.hook, "")?;
    }
    assert_tables_fit(&lab)?;
    let journal = lab.status(1)?["journal"].to_string();
    ensure!(
        journal.contains("reading lists") && journal.contains("it is the newest already"),
        "the journal lacks the hooks' output: {journal}"
    );
    lab.command(2, &["resume"])?;
    lab.await_upgraded("n2")?;
    ensure!(lab.stores[1].version()?.starts_with("8.0."), "n2 is not on 8.0 after its hooks were repaired");
    Ok(())
}

/// After the switchover, the old master would be unable to reach the new one.
#[test]
fn an_address_that_the_master_could_not_follow_is_found_before_the_upgrade() -> Result<()> {
    let lab = Lab::start(&Plan { dead_dial: Some(("n1", "n2")), ..Plan::new("redis-7.0", "redis-8.0") })?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_status("the upgrade fails", |status| status["transaction"]["over"] == true)?;
    let why = status["transaction"]["reason"].to_string();
    let expected = "the server of n1 could not follow n2 at 127.0.0.1:1 (";
    ensure!(why.contains(expected) && why.contains("correct the address in [[peer]] n2 on n1"), "{why}");
    Ok(())
}

/// A Kubernetes operator may keep sending `REPLICAOF` indefinitely, which would undo the switchover.
#[test]
fn somebody_who_keeps_sending_replicaof_is_named_before_the_upgrade() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let replication = lab.replication(1)?;
    let master = ["master_host", "master_port"].map(|field| replication.get(field).unwrap_or_default());
    let mut store = client::connect(lab.ports()[1])?;
    let explained = wait_for(ORDERS_TIME_MAX, || {
        redis::cmd("REPLICAOF").arg(&master).exec(&mut store)?;
        let explained = lab.command(0, &["explain"])?;
        Ok(explained.contains("keeps changing the master of n2").then_some(()))
    })?;
    explained.context("nobody explains the orders")?;
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_status("the upgrade fails", |status| status["transaction"]["over"] == true)?;
    let why = status["transaction"]["reason"].to_string();
    ensure!(
        why.contains("preflight of n2 failed") && why.contains("keeps telling it whom to follow"),
        "{why}"
    );
    Ok(())
}

/// Starts an upgrade in which every `master_moved` hook fails, and waits until the old master is due to be stopped.
fn upgrade_without_leading_clients(upgrade: &'static str) -> Result<Lab> {
    let plan = Plan { upgrade, tables: MASTER_MOVED, ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    for number in 0..NODES.len() {
        lab.override_hook(number, "master_moved", LEADS_NOBODY)?;
    }
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_status("n1 waits for the hook of the new master", |status| {
        let mut pending = status["transaction"]["pending"].as_array().into_iter().flatten();
        pending.any(|action| {
            let waits_for = action["waits_for"].as_str().unwrap_or_default();
            action["node"] == "n1" && action["step"] == "stop" && waits_for.ends_with(LEADS_NOBODY_WHY)
        })
    })?;
    Ok(lab)
}

/// A load balancer that the hook couldn't reach is still sending clients to the old master.
#[test]
fn the_old_master_is_stopped_once_the_hook_master_moved_succeeds() -> Result<()> {
    let lab = upgrade_without_leading_clients("")?;
    let master = NODES[lab.master()?];
    for words in ["status", "explain"] {
        let text = lab.command(0, &[words])?;
        let problem = format!(
            "[clients-misled] Clients may not find the server of {master}, the new master: {LEADS_NOBODY_WHY}"
        );
        let remedy = format!("what to do: repair what the hook needs on {master}");
        ensure!(text.contains(&problem) && text.contains(&remedy), "segue upgrade {words}: {text}");
    }
    lab.command(0, &["pause"])?;
    lab.command(0, &["resume"])?;
    ensure!(lab.stores[0].version()?.starts_with("6.0."), "the server of the old master was stopped");
    let failed_at = lab.nodes[lab.master()?].sidecar.folder().join("failed-at");
    let pause_s = wait_for(SYNC_TIME_MAX, || {
        let times: Vec<u64> = fs::read_to_string(&failed_at)?.lines().flat_map(str::parse).collect();
        Ok(times.get(1).map(|second| second - times[0]))
    })?;
    ensure!(pause_s >= Some(10), "the hook is retried every 10 s, not after {pause_s:?}");
    for number in 0..NODES.len() {
        lab.override_hook(number, "master_moved", "exit 0")?;
    }
    lab.await_phase("upgraded")?;
    let explained = wait_for(SYNC_TIME_MAX, || {
        let explained = lab.command(0, &["explain"])?;
        Ok((!explained.contains("clients-misled")).then_some(()))
    })?;
    explained.context("the hook has succeeded, and is still explained as a problem")
}

#[test]
fn a_rollback_goes_on_although_the_hook_master_moved_fails() -> Result<()> {
    let lab = upgrade_without_leading_clients("step_time_max = \"15s\"")?;
    lab.command(0, &["rollback"])?;
    let status = lab.await_phase("rolled-back")?;
    for (number, node) in NODES.iter().enumerate() {
        ensure!(lab.stores[number].version()?.starts_with("6.0."), "{node} is not on 6.0");
    }
    let journal = status["journal"].to_string();
    ensure!(journal.contains("stopping the server although clients may not find"), "{journal}");
    lab.await_in_sync().map(drop)
}

fn hand_over(lab: &Lab, from: usize, to: usize, timeout: &str) -> Result<String> {
    let successor = format!("127.0.0.1:{}", lab.stores[to].port);
    let (exit, output) =
        super::leave::segue(lab, from, &["hand-over", "--timeout", timeout, "--to", &successor])?;
    ensure!(exit == 0, "{output}");
    Ok(output)
}

/// Promotes n2, whose `master_moved` hook runs `script`. Returns the hook's process ID.
fn promote_with_hook(script: &str) -> Result<(Lab, i32)> {
    let lab = Lab::start(&Plan { tables: MASTER_MOVED, ..Plan::new("redis-7.0", "redis-8.0") })?;
    lab.override_hook(0, "master_moved", "exit 0")?;
    lab.override_hook(1, "master_moved", &format!("echo $$ >hook-pid; {script}"))?;
    let directory = lab.nodes[1].sidecar.folder();
    let knows_role = || Ok(directory.join("segue-state/master-moved.json").exists().then_some(()));
    wait_for(SYNC_TIME_MAX, knows_role)?.context("the sidecar hasn't seen its server as a replica")?;
    hand_over(&lab, 0, 1, "15s")?;
    let pid = || Ok(fs::read_to_string(directory.join("hook-pid")).unwrap_or_default().trim().parse().ok());
    let pid = wait_for(SYNC_TIME_MAX, pid)?.context("the hook doesn't run")?;
    Ok((lab, pid))
}

fn await_stopped(hook: i32) -> Result<()> {
    let has_exited = || Ok(Stat::of(hook).is_none().then_some(()));
    wait_for(Duration::from_secs(20), has_exited)?.context("the hook of a replica is still running")
}

#[test]
fn a_hand_over_waits_for_the_hook_master_moved() -> Result<()> {
    let (lab, _) = promote_with_hook("sleep 6; touch finished")?;
    hand_over(&lab, 1, 0, "60s")?;
    ensure!(lab.nodes[1].sidecar.folder().join("finished").exists(), "the role has moved during the hook");
    Ok(())
}

#[test]
fn the_hook_master_moved_is_stopped_when_its_server_loses_the_role() -> Result<()> {
    let (lab, hook) = promote_with_hook("sleep 100")?;
    lab.await_in_sync()?;
    let output = hand_over(&lab, 1, 0, "3s")?;
    ensure!(output.contains("warning: the master_moved hook is still running"), "{output}");
    await_stopped(hook)
}

#[test]
fn the_hook_master_moved_of_a_killed_sidecar_is_stopped_on_a_replica() -> Result<()> {
    let (lab, hook) = promote_with_hook("sleep 100")?;
    lab.nodes[1].sidecar.kill9()?;
    redis::cmd("REPLICAOF").arg(&["NO", "ONE"]).exec(&mut client::connect(lab.stores[0].port)?)?;
    redis::cmd("REPLICAOF")
        .arg("127.0.0.1")
        .arg(lab.stores[0].port)
        .exec(&mut client::connect(lab.stores[1].port)?)?;
    ensure!(Stat::of(hook).is_some(), "the hook has not outlived its sidecar");
    lab.nodes[1].restart_sidecar()?;
    await_stopped(hook)
}

#[test]
fn a_rescue_is_refused_while_the_hooks_restart_its_server() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let server = segue_lab::stores::Store::want("redis-7.0")?.server;
    let directory = tempfile::tempdir()?;
    let is_refused = |number: usize| -> Result<bool> {
        let mut rescue = std::process::Command::new(super::lab::SEGUE);
        rescue.arg("rescue").arg(directory.path()).arg("--").arg(&server);
        let output = rescue.args(["--port", &lab.ports()[number].to_string()]).output()?;
        Ok(String::from_utf8_lossy(&output.stderr).contains("an upgrade is restarting"))
    };
    lab.stores[1].block("install")?;
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_blocked_hook("n2", "install")?;
    super::await_condition("the refusal of a rescue", || is_refused(1))?;
    ensure!(!is_refused(0)?, "the rescue of another server is refused too");

    lab.stores[1].unblock("install")?;
    lab.await_upgraded("n2")?;
    super::await_condition("the end of the refusal", || Ok(!is_refused(1)?))
}
