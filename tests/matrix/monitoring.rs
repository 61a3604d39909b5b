//! Tests the alerts and dashboard against a real Prometheus that scrapes three sidecars during an upgrade.

use std::{fs, io::Write, net::TcpStream, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, client, programs::Programs, prometheus::Prometheus, workspace};
use serde_json::Value;

use crate::{
    switchover::writers::Writers,
    upgrade::lab::{Lab, Plan, SYNC_TIME_MAX},
};

/// Timeout for a query to return data. Prometheus scrapes every second, and a rate needs two scrapes.
const DATA_TIME_MAX: Duration = Duration::from_secs(60);
/// Timeout for the refused-writes alert to fire. Its condition has to hold for 30 s.
const ALERT_TIME_MAX: Duration = Duration::from_secs(120);
/// Panels that have data only after a fault, each with the fault that [`cause_faults`] injects for it.
const AFTER_FAULTS: [(&str, &str); 3] = [
    ("Refused links", "content that a replica can't hold, with loss = \"refuse\""),
    ("Content omitted", "the same content, with loss = \"degrade\""),
    ("Broken links", "damaged bytes, and a server that is down"),
];

/// A dashboard query and the title of its panel.
struct Query {
    panel: String,
    text: String,
}

impl Query {
    fn is_after_fault(&self) -> bool {
        AFTER_FAULTS.iter().any(|(panel, _)| *panel == self.panel)
    }
}

/// Returns the queries of the dashboard, as Grafana sends them for all clusters.
fn dashboard() -> Result<Vec<Query>> {
    let file = workspace().join("config/monitoring/grafana-dashboard.json");
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(file)?)?;
    let mut queries = Vec::new();
    for panel in dashboard["panels"].as_array().context("the dashboard has no panels")? {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let text = target["expr"].as_str().context("a target has no query")?;
            let text = text.replace("$cluster", ".*").replace("$__rate_interval", "1m");
            ensure!(!text.contains('$'), "a variable of the dashboard is unknown here: {text}");
            queries.push(Query { panel: panel["title"].as_str().unwrap_or_default().to_owned(), text });
        }
    }
    for (panel, fault) in AFTER_FAULTS {
        ensure!(queries.iter().any(|query| query.panel == panel), "no panel {panel:?}, which shows {fault}");
    }
    Ok(queries)
}

/// Waits until all these queries have data.
fn await_data<'a>(prometheus: &Prometheus, queries: impl Iterator<Item = &'a Query>) -> Result<()> {
    let mut without: Vec<_> = queries.collect();
    let all = wait_for(DATA_TIME_MAX, || {
        let mut still = Vec::new();
        for query in &without {
            if prometheus.query(&query.text)?.is_empty() {
                still.push(*query);
            }
        }
        without = still;
        Ok(without.is_empty().then_some(()))
    })?;
    let texts: Vec<_> = without.iter().map(|query| format!("{}: {}", query.panel, query.text)).collect();
    all.with_context(|| format!("queries without data:\n{}", texts.join("\n")))
}

#[test]
fn a_prometheus_accepts_every_alert_and_has_data_for_every_panel() -> Result<()> {
    let queries = dashboard()?;
    let lab = Lab::start(&Plan::new("redis-6.0", "redis-8.0"))?;
    let prometheus = Prometheus::start(
        &lab.nodes.iter().map(|node| node.sidecar.metrics_port()).collect::<Result<Vec<_>>>()?,
    )?;
    let writers = Writers::start(lab.ports());
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    let master = lab.await_in_sync()?;
    await_data(&prometheus, queries.iter().filter(|query| !query.is_after_fault()))?;
    writers.assert_nothing_lost(lab.ports()[master])?;

    let alerts = prometheus.alerts()?;
    ensure!(alerts.len() > 20, "Prometheus has loaded only {} alerts", alerts.len());
    for alert in alerts {
        let (name, severity) = (&alert["name"], &alert["labels"]["severity"]);
        ensure!(alert["health"] == "ok", "{name} can't be evaluated: {alert:#}");
        ensure!(
            alert["state"] != "firing" || severity != "critical",
            "{name} fires in a good upgrade: {alert:#}"
        );
    }
    assert_refused_writes_raise_an_alert(&lab, master, &prometheus)?;
    cause_faults(&lab, master)?;
    await_data(&prometheus, queries.iter().filter(|query| query.is_after_fault()))
}

#[test]
fn no_alert_fires_during_or_after_a_healthy_upgrade_and_rollback() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let prometheus = Prometheus::start(
        &lab.nodes.iter().map(|node| node.sidecar.metrics_port()).collect::<Result<Vec<_>>>()?,
    )?;
    let await_series = |query: &str| {
        wait_for(DATA_TIME_MAX, || Ok(prometheus.query(query)?.pop()))?
            .with_context(|| format!("{query} is empty"))
    };
    await_series("sum(up) == 3")?;
    let writers = Writers::start(lab.ports());
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    lab.command(0, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    writers.assert_nothing_lost(lab.ports()[lab.await_in_sync()?])?;
    await_series(r#"max_over_time(segue_upgrade_transaction{phase="rolling-back"}[1h]) == 1"#)?;
    await_series(r#"sum(segue_upgrade_transaction{phase="rolled-back"}) == 3"#)?;

    // Once no alert is pending, none can fire without a new cause.
    let is_quiet = wait_for(ALERT_TIME_MAX, || Ok(prometheus.query("ALERTS")?.is_empty().then_some(())))?;
    ensure!(is_quiet.is_some(), "alerts outlast their cause: {:#?}", prometheus.query("ALERTS")?);
    let fired = prometheus.query(r#"max_over_time(ALERTS{alertstate="firing"}[1h])"#)?;
    ensure!(fired.is_empty(), "alerts have fired: {fired:#?}");
    Ok(())
}

/// Makes the master refuse writes for a while, as if its replicas were missing.
fn assert_refused_writes_raise_an_alert(lab: &Lab, master: usize, prometheus: &Prometheus) -> Result<()> {
    let set = |replicas: u8| {
        let mut store = client::connect(lab.stores[master].port)?;
        Ok::<_, anyhow::Error>(
            redis::cmd("CONFIG").arg("SET").arg("min-replicas-to-write").arg(replicas).exec(&mut store)?,
        )
    };
    let await_state = |wanted: &str| {
        let reached = wait_for(ALERT_TIME_MAX, || {
            let alerts = prometheus.alerts()?;
            let alert = alerts.iter().find(|alert| alert["name"] == "SegueNoWritableMaster");
            let state = alert.context("there is no alert SegueNoWritableMaster")?["state"].clone();
            Ok((state == wanted).then_some(()))
        })?;
        reached.with_context(|| format!("the alert for refused writes is not {wanted}"))
    };
    set(9)?;
    await_state("firing")?;
    set(0)?;
    await_state("inactive")
}

/// Injects the faults that produce data for the panels in [`AFTER_FAULTS`].
fn cause_faults(lab: &Lab, master: usize) -> Result<()> {
    let translate = |words: &[&str]| {
        let changed =
            lab.segue(master, &[&["translate", "redis-6.0", "--reason", "test"], words].concat())?;
        changed.map_err(|why| anyhow::anyhow!("the translation can't be changed: {why}"))
    };
    let await_metric = |sample: &str| {
        let found = wait_for(SYNC_TIME_MAX, || {
            Ok(lab.nodes[master].sidecar.metrics()?.contains(sample).then_some(()))
        })?;
        found.with_context(|| format!("no {sample} in {}", lab.nodes[master].sidecar.log_text()))
    };
    translate(&["--loss", "refuse"])?;
    let mut store = client::connect(lab.stores[master].port)?;
    redis::cmd("HSET").arg("hash").arg("field").arg(1).exec(&mut store)?;
    redis::cmd("HEXPIRE").arg("hash").arg(&["10000", "FIELDS", "1", "field"]).exec(&mut store)?;
    await_metric("segue_refusals_total{reason=\"loss\"}")?;
    translate(&["--loss", "degrade"])?;
    await_metric("segue_losses_total{grade=\"data\"")?;
    // No command begins with a number of this length.
    let link = lab.stores[master].link;
    let mut dialer = TcpStream::connect(("127.0.0.1", link))?;
    dialer.write_all(format!("*{}\r\n", "1".repeat(100)).as_bytes())?;
    await_metric("segue_faults_total{")?;
    lab.stores[master].run("stop", "", None)?;
    let _dialer = TcpStream::connect(("127.0.0.1", link))?;
    await_metric("segue_dial_failures_total{")
}

#[test]
fn every_alert_fires_in_its_test() -> Result<()> {
    let config = workspace().join("config/monitoring");
    let mut command = Programs::prometheus()?.command("promtool")?;
    let files = ["prometheus-alerts-test.yml", "prometheus-alerts-days-test.yml"];
    let output = command.args(["test", "rules"]).args(files).current_dir(config).output()?;
    let text = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&text));
    Ok(())
}
