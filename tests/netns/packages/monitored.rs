//! Tests what an operator sees of a deployed cluster, in Prometheus and from the laptop.

use segue_lab::{programs::Programs, prometheus::Prometheus};

use super::{
    laptop::{DEPLOY, Site},
    *,
};

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn prometheus_scrapes_every_node_and_the_laptop_sees_every_toggle() -> Result<()> {
    // The hosts' network reaches no mirror.
    Programs::prometheus()?;
    let site = Site::start()?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue scrape-config", 1, &["segue deploy --metrics"])?;
    site.expect("segue deploy --metrics", 0, &["open metrics", "ready:"])?;
    let config = site.laptop.run("segue scrape-config")?;
    let prometheus = site.clients.enter(|| Prometheus::with_config(&config))?;
    let query = |query: &str| site.clients.enter(|| prometheus.query(query));
    let await_series = |wanted: &str| {
        wait_for(SETTLE_TIME_MAX, || Ok(query(wanted)?.pop()))?.with_context(|| format!("{wanted} is empty"))
    };

    site.expect("segue upgrade start --to redis-8.0 --return-master --wait --timeout 5m", 0, &[])?;
    await_series(r#"sum(up{job="segue", cluster="db1"}) == 3"#)?;
    toggle(&site)?;

    let alert = r#"ALERTS{alertname="SegueLinkRefused", alertstate="firing", reason="loss"}"#;
    ensure!(query(alert)?.is_empty(), "the alert fires without a refused link");
    site.expect("segue translate redis-7.0 --all", 0, &["db3"])?;
    site.machines[0].run("redis-cli hsetex private-key ex 600 fields 1 a b")?;
    await_series(alert)?;
    let everything = Value::from(query(r#"{job="segue"}"#)?).to_string();
    ensure!(everything.contains("segue_refusals_total") && !everything.contains("private-key"));

    site.machines[0].run("redis-cli del private-key")?;
    site.expect("segue translate auto --all && segue upgrade finalize", 0, &[])?;
    site.expect("segue remove --full-sync", 0, &["delete the targets of cluster db1"]).map(drop)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_toggle_reaches_the_links_that_predate_the_deployment() -> Result<()> {
    let site = Site::start()?;
    let master = &site.machines[0];
    let writers = site.write()?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.await_status("db1, direct")?;
    site.expect("segue losses", 0, &["none has passed this sidecar"])?;
    let full_syncs = || master.run("redis-cli info stats | grep sync_full");
    let before = full_syncs()?;

    site.expect(
        "segue translate shadow:redis-6.2 --all --for 1h",
        0,
        &["2 replication links have this mode"],
    )?;
    ensure!(full_syncs()? == before, "a replica has needed a full sync");
    master.run(r#"printf '#!lua name=lib\nredis.register_function("f", function() return 1 end)' | redis-cli -x function load"#)?;
    master.run("redis-cli wait 2 10000")?;
    let losses =
        site.expect("segue losses", 0, &["would have lost: 2 (", "listed under its master instead: 1"])?;
    ensure!(losses.matches("would have lost:").count() == 1, "both ends list the loss: {losses}");
    site.expect("segue translate off --all --for 1h", 0, &["applies to all nodes"])?;
    site.assert_nothing_lost(writers)
}

fn toggle(site: &Site) -> Result<()> {
    site.expect(
        "segue translate off --node db2",
        0,
        &["protects a rollback to redis-7.0", "changed on db2 only"],
    )?;
    let status = site.machines[1].run("segue upgrade status --json")?;
    ensure!(status.contains("translation is off"), "the assessment lags behind the toggle: {status}");
    site.await_status("translation on db2: off")?;
    site.expect("segue translate auto --all", 0, &["applies to all nodes: db1, db2"])?;
    site.expect("! segue status | grep 'on db2'", 0, &[])?;
    site.machines[2]
        .run(&format!("echo '[mistake]' >>{CONFIG}; systemctl kill --kill-who=main --signal=HUP segue"))?;
    site.await_status("the last reload failed on db3")?;
    site.machines[2].run(&format!("sed -i '$d' {CONFIG}")).map(drop)
}
