//! Tests a standby with packages, from Redis to Valkey.

use segue_lab::shard_writes;

use super::{
    laptop::{DEPLOY, Site},
    layouts::CLUSTER_PORTS,
    *,
};

const OLD: &str = "redis-7.0";
const NEW: &str = "valkey-8.1";
const START: &str = "segue upgrade start --to valkey-8.1 --wait --timeout 3m --standby";
const ROLL_BACK: &str = "segue upgrade rollback --timeout 3m";
const RELIEF: &str = "applications are back on redis-7.0";

fn reboot(site: &mut Site, host: usize) -> Result<()> {
    let disk = site.disk(host);
    site.machines[host].reboot(&debian_root::prepare()?, disk)
}

fn await_ready_standbys(site: &Site) -> Result<()> {
    let is_ready = || {
        let status: Value = serde_json::from_str(&site.laptop.run("segue upgrade status --json")?)?;
        let standbys = status["standbys"].as_array().context("there is no standby")?;
        Ok(standbys.iter().all(|standby| standby["state"] == "ready").then_some(()))
    };
    wait_for(SETTLE_TIME_MAX, is_ready)?.context("a standby is not ready")
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_standby_behind_a_fixed_address_keeps_its_release_across_a_reboot() -> Result<()> {
    let mut site = Site::start()?;
    for machine in &site.machines {
        machine.run("systemctl disable --now redis-sentinel")?;
    }
    let address = site.machines[0].host.address(STORE_PORT);
    let writers = site.clients.enter(|| Ok(Writers::start(vec![address], WRITES_PER_S)))?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect(&format!("{START} db2"), 0, &["all nodes except the standby db2 run valkey-8.1"])?;

    reboot(&mut site, 1)?;
    site.machines[1].assert_serves(STORE_PORT, OLD)?;
    site.machines[0].await_secondaries()?;
    // Nothing has saved this user, because Segue hasn't restarted the server.
    let is_unfit = || {
        Ok(site.laptop.run("segue upgrade status | tr -s ' \\n' ' ' | grep 'lacks the user unsaved'").ok())
    };
    wait_for(SETTLE_TIME_MAX, is_unfit)?.context("the status doesn't show what the standby lacks")?;
    site.machines[1].run("redis-cli acl setuser unsaved on '>b' +ping")?;
    await_ready_standbys(&site)?;
    site.expect(ROLL_BACK, 0, &["handed the master role to db2", RELIEF])?;
    site.machines.iter().try_for_each(|machine| machine.assert_serves(STORE_PORT, OLD))?;

    site.expect(START, 0, &["standby db3"])?;
    site.expect("segue upgrade finalize", 0, &["Success"])?;
    site.machines.iter().try_for_each(|machine| machine.assert_serves(STORE_PORT, NEW))?;
    ensure!(site.machines[0].is_master(), "the role has not returned");
    site.assert_nothing_lost(writers)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn standbys_keep_their_release_beside_upgraded_servers_of_the_same_package() -> Result<()> {
    let site = Site::without_servers()?;
    let addresses = site.form_cluster()?;
    let writers = site.clients.enter(|| Ok(shard_writes::Writers::start(addresses)))?;
    let [of_masters, of_standbys] = CLUSTER_PORTS;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect(START, 0, &["standbys db1-7002, db2-7002, db3-7002"])?;
    for machine in &site.machines {
        machine.assert_serves(of_masters, NEW)?;
        machine.restart(&format!("redis-server@{of_standbys}"), of_standbys, OLD)?;
    }
    await_ready_standbys(&site)?;
    site.expect(ROLL_BACK, 0, &[RELIEF])?;

    site.expect(START, 0, &[])?;
    site.expect("segue upgrade finalize", 0, &["Success"])?;
    for machine in &site.machines {
        CLUSTER_PORTS.into_iter().try_for_each(|port| machine.assert_serves(port, NEW))?;
    }
    site.clients.enter(|| writers.assert_nothing_lost()).map(drop)
}
