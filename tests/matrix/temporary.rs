//! Tests temporary translation settings, which expire automatically.

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, command};
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, Plan, SYNC_TIME_MAX, link_is_up},
    upgrade::lab,
};

/// Waits until the replica's link has this verdict and is up.
fn await_verdict(cluster: &Cluster, verdict: &str) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || {
        let is_decided = cluster.link_status().is_ok_and(|link| link["verdict"] == verdict);
        Ok((is_decided && link_is_up(&cluster.replica)?).then_some(()))
    })?
    .with_context(|| format!("the link does not become {verdict}\n{}", cluster.sidecar.log_text()))
}

#[test]
fn a_temporary_mode_outlives_a_restart_of_the_sidecar_and_ends_by_itself() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-8.0").link()?;
    let change = json!({ "mode": "redis-6.0", "who": "operator", "reason": "drill", "for_s": 15 });
    let (code, answer) = cluster.sidecar.put_translation(&change)?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    await_verdict(&cluster, "rewrite")?;

    cluster.sidecar.restart()?;
    let restored = cluster.sidecar.translation()?;
    let ends = &restored["mode_ends"];
    ensure!(
        restored["mode"] == "redis-6.0" && ends["then"] == "auto" && ends["in_s"].as_u64() < Some(15),
        "the mode does not go on for the rest of its time: {restored:#}"
    );
    await_verdict(&cluster, "rewrite")?;
    command!("SET", "k", "v").exec(&mut cluster.master.client()?)?;

    await_verdict(&cluster, "same")?;
    cluster.assert_equal()?;
    let after = cluster.sidecar.translation()?;
    ensure!(
        after["mode"] == "auto" && after["mode_ends"].is_null() && after["changes"][0]["who"] == "segue",
        "the end of the change is not recorded: {after:#}"
    );
    ensure!(cluster.syncs()?.0 == 1, "the replica needed a full sync: {:?}", cluster.syncs()?);

    let audit = String::from_utf8(cluster.sidecar.command(&["audit"]).output()?.stdout)?;
    ensure!(
        ["operator", "redis-6.0", "drill"].iter().all(|word| audit.contains(word)),
        "the audit log lacks who has changed what before the restart, or why:\n{audit}"
    );
    Ok(())
}

#[test]
fn a_temporary_mode_of_all_nodes_ends_on_each_of_them() -> Result<()> {
    let lab = lab::Lab::start(&lab::Plan::new("redis-7.0", "redis-8.0"))?;
    let words = ["translate", "redis-6.0", "--loss", "degrade", "--all", "--for", "15s", "--reason", "drill"];
    lab.segue(0, &words)?.map_err(|why| anyhow::anyhow!("the change is refused: {why}"))?;
    let await_all = |what: &str, is_it: &dyn Fn(&Value) -> bool| {
        wait_for(SYNC_TIME_MAX, || {
            let states =
                lab.nodes.iter().map(|node| node.sidecar.translation()).collect::<Result<Vec<_>>>()?;
            Ok(states.iter().all(is_it).then_some(()))
        })?
        .with_context(|| format!("not all nodes have {what}"))
    };
    await_all("the temporary mode", &|state| {
        state["mode"] == "redis-6.0" && state["mode_ends"]["in_s"].is_u64()
    })?;
    await_all("their own mode again", &|state| state["mode"] == "auto" && state["loss"] == "refuse")?;
    lab.await_status("the agreed end of the change", |status| status["translations"][0]["over"] == true)?;
    let shown = lab.upgrade(1, &["status"])?.map_err(|why| anyhow::anyhow!("no status: {why}"))?;
    ensure!(shown.contains("redis-6.0, loss degrade, for 15s, now expired"), "{shown}");
    Ok(())
}

/// Only the temporary mode causes the link to be translated, so it is safe to stop translating when the mode expires.
#[test]
fn a_temporary_release_gives_way_to_mode_off_between_equal_releases() -> Result<()> {
    let cluster = Plan { mode: "off", ..Plan::new("redis-8.0", "redis-8.0") }.link()?;
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "redis-6.0", "for_s": 5 }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    wait_for(SYNC_TIME_MAX, || Ok((cluster.sidecar.translation()?["mode_ends"].is_null()).then_some(())))?
        .context("the mode does not end")?;
    let after = cluster.sidecar.translation()?;
    ensure!(after["mode"] == "off", "the temporary mode stays: {after:#}");
    await_verdict(&cluster, "same")
}
