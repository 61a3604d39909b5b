//! Tests that a replica is stopped only once the other replicas are receiving the master's stream, or after a timeout.

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, client, command};

use super::lab::{Lab, Plan, TRANSACTION_TIME_MAX};

const GIVEN_UP: &str = "stopping the server although only";

/// Starts an upgrade, and waits until the original master's stop hook is running.
fn upgrade_until_stop_of_n1(lab: &Lab) -> Result<()> {
    lab.stores[0].block("stop")?;
    lab.start_upgrade(0, "redis-8.0")?;
    wait_for(TRANSACTION_TIME_MAX, || Ok((lab.blocked_hooks(0) > 0).then_some(())))?
        .context("n1 is not stopped")
}

fn finish(lab: &Lab) -> Result<String> {
    lab.stores[0].unblock("stop")?;
    Ok(lab.await_phase("upgraded")?["journal"].to_string())
}

#[test]
fn the_former_master_is_stopped_only_when_both_replicas_follow_the_new_one() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    upgrade_until_stop_of_n1(&lab)?;
    let followers = lab.replication(lab.master()?)?.number("connected_slaves")?;
    let journal = finish(&lab)?;
    // On a very slow machine, the wait may reach its limit.
    ensure!(
        followers == 2 || journal.contains(GIVEN_UP),
        "the new master has {followers} replicas: {journal}"
    );
    Ok(())
}

#[test]
fn a_store_that_can_not_follow_the_new_master_holds_up_the_stop_only_for_a_while() -> Result<()> {
    let upgrade = r#"ignore_settings = ["masterauth"]"#;
    let lab = Lab::start(&Plan { upgrade, ..Plan::new("redis-6.0", "redis-8.0") })?;
    command!("CONFIG", "SET", "masterauth", "wrong").exec(&mut client::connect(lab.stores[0].port)?)?;
    upgrade_until_stop_of_n1(&lab)?;
    let journal = finish(&lab)?;
    ensure!(journal.contains(GIVEN_UP), "the journal does not name the missing replica: {journal}");
    Ok(())
}

#[test]
fn a_replica_that_the_master_needs_is_stopped_only_with_a_waiver() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let require = |replicas: usize| -> Result<()> {
        Ok(command!("CONFIG", "SET", "min-replicas-to-write", replicas)
            .exec(&mut client::connect(lab.stores[0].port)?)?)
    };
    require(2)?;
    let (exit, found) = super::leave::segue(&lab, 0, &["check", "--live", "--to", "redis-8.0"])?;
    ensure!(
        exit == 1 && found.lines().any(|row| row.starts_with("FAILED") && row.contains("min-replicas")),
        "{found}"
    );
    let plan = lab.command(0, &["plan", "--to", "redis-8.0"])?;
    ensure!(plan.contains("[min-replicas] the preflight would fail on n1"), "{plan}");
    lab.start_upgrade(0, "redis-8.0")?;
    assert_eq!(lab.await_phase("failed")?["facts"]["halt"], "min-replicas");

    require(1)?;
    lab.command(0, &["start", "--to", "redis-8.0", "--hold-before-master", "--waive", "gate-losses"])?;
    lab.await_status("the master is next", |status| status["transaction"]["paused"].is_object())?;
    require(2)?;
    lab.command(0, &["rollback"])?;
    lab.await_status("the stop waits", |status| status["causes"][0]["code"] == "min-replicas")?;
    command!("SET", "key", "value").exec(&mut client::connect(lab.stores[0].port)?)?;

    lab.stores[2].block("start")?;
    lab.command(1, &["waive", "min-replicas"])?;
    lab.await_status("the refusal counts", |status| {
        status["transaction"]["longest_pause_ms"].as_u64() > Some(5000)
    })?;
    require(0)?;
    lab.await_status("its end is journalled", |status| {
        status["journal"].to_string().contains("refused writes")
    })?;
    lab.stores[2].unblock("start")?;
    lab.await_phase("rolled-back")?;
    let report = lab.command(0, &["report"])?;
    ensure!(report.contains("| Waived checks | gate-losses, min-replicas |"), "{report}");
    ensure!(report.contains("refused writes for about"), "{report}");
    Ok(())
}

#[test]
fn a_waived_check_stops_neither_the_preflight_nor_the_gates() -> Result<()> {
    let upgrade = "data_dir = \"/proc\"";
    let lab = Lab::start(&Plan { upgrade, ..Plan::new("redis-7.0", "redis-8.0") })?;
    lab.command(0, &["start", "--to", "redis-8.0", "--hold-before-master", "--waive", "disk-full"])?;
    lab.await_status("the master is next", |status| status["transaction"]["paused"]["cause"] == "barrier")?;
    let report = lab.command(0, &["report"])?;
    ensure!(report.contains("waived: 0 bytes are free at /proc"), "{report}");
    Ok(())
}

#[test]
fn replicas_keep_using_the_sidecars_after_a_hand_over() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let successor = lab.stores[1].port;
    let (exit, output) =
        super::leave::segue(&lab, 0, &["hand-over", "--json", "--to", &format!("127.0.0.1:{successor}")])?;
    ensure!(exit == 0 && output.contains("\"moved\": true"), "{output}");
    for replica in [0, 2] {
        let info: String =
            command!("INFO", "replication").query(&mut client::connect(lab.stores[replica].port)?)?;
        ensure!(
            info.contains("role:slave") && !info.contains(&format!("master_port:{successor}\r")),
            "{info}"
        );
    }
    Ok(())
}

#[test]
fn a_chained_replica_counts_for_no_quorum_and_is_not_said_to_replace_the_master() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let [_, second, third] = lab.ports();
    command!("CONFIG", "SET", "min-replicas-to-write", 1).exec(&mut client::connect(second)?)?;
    let row = |node, check: &str| -> Result<String> {
        let (_, found) = super::leave::segue(&lab, node, &["check", "--live", "--to", "redis-8.0"])?;
        Ok(found.lines().filter(|row| row.split_whitespace().any(|word| word == check)).collect())
    };
    assert!(!row(1, "min-replicas")?.contains("FAILED"));

    command!("REPLICAOF", "127.0.0.1", second).exec(&mut client::connect(third)?)?;
    assert!(row(1, "min-replicas")?.contains("FAILED"));
    let roles = row(2, "role-unfit")?;
    ensure!(roles.ends_with("can replicate from n1, n2"), "{roles}");
    Ok(())
}

#[test]
fn a_hand_over_does_not_bypass_a_sidecar_that_must_translate() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    lab.command(0, &["start", "--to", "redis-8.0", "--hold-before-master"])?;
    lab.await_status("the master is next", |status| status["transaction"]["paused"]["cause"] == "barrier")?;
    lab.nodes[1].sidecar.kill9()?;
    let successor = format!("127.0.0.1:{}", lab.stores[1].port);
    let (exit, output) = super::leave::segue(&lab, 0, &["hand-over", "--timeout", "1s", "--to", &successor])?;
    ensure!(exit == 1 && output.contains("would empty the servers that run redis-7.0"), "{output}");
    assert_eq!(lab.master()?, 0);
    Ok(())
}
