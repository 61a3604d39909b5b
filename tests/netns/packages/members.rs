//! Tests clusters that were left half upgraded, and hosts and operators that join or leave.

use super::{
    laptop::{DEPLOY, Site},
    *,
};

/// Shell prefix that makes the following commands behave as if run on another laptop.
const COLLEAGUE: &str = "export XDG_STATE_HOME=/root/colleague;";

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_mixed_cluster_is_rescued_forwards() -> Result<()> {
    rescue("redis-8.0")
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_mixed_cluster_is_rescued_backwards() -> Result<()> {
    rescue("redis-7.0")
}

/// Rescues a cluster that has a newer master, a newer replica, and an old replica that fails to sync.
fn rescue(release: &str) -> Result<()> {
    let site = Site::start()?;
    let [n1, n2, n3] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    n1.run("redis-cli set before rescue")?;
    n2.install_by_hand()?;
    n1.install_by_hand()?;
    n1.run("redis-cli config set repl-diskless-sync-delay 0")?;
    n3.run("systemctl stop redis-server && rm /var/lib/redis/dump.rdb && systemctl start redis-server")?;
    let has_failed = || Ok(n3.run("grep \"Can't handle RDB format\" /var/log/redis/redis-server.log").ok());
    wait_for(SETTLE_TIME_MAX, has_failed)?.context("the old replica syncs")?;
    let writers = site.write()?;

    site.expect(DEPLOY, 0, &["db3 admin@db3 replica redis-7.0", "ready:"])?;
    site.expect(&format!("segue check --live --to {release}"), 0, &["ready:"])?;
    site.expect("segue check --live --to valkey-8.1", 1, &["different releases"])?;
    site.expect("segue upgrade start --to valkey-8.1", 1, &["different releases"])?;
    site.expect(&format!("segue upgrade start --to {release} --wait --timeout 5m"), 0, &[])?;
    site.expect("segue upgrade finalize && segue upgrade status", 0, &[&format!("all nodes run {release}")])?;
    site.assert_all_run(release)?;
    site.expect("segue remove --full-sync", 0, &["Segue is removed"])?;
    site.assert_nothing_lost(writers)?;
    ensure!(n3.run("redis-cli get before")? == "rescue\n");
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots five Debian hosts"]
fn a_host_is_lost_and_replaced_during_an_upgrade_that_a_colleague_takes_over() -> Result<()> {
    let mut site = Site::start()?;
    let writers = site.write()?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue upgrade start --to redis-8.0 --return-master --wait --timeout 5m", 0, &[])?;
    site.expect("segue upgrade forget db3", 1, &["still answers"])?;

    site.machines[2].cut_power()?;
    site.await_status("doesn't answer")?;
    site.expect(&format!("{COLLEAGUE} {DEPLOY}"), 0, &["attached to cluster db1", "no host was changed"])?;
    site.expect(
        &format!("{COLLEAGUE} segue upgrade finalize"),
        1,
        &["segue upgrade forget db3", "still possible"],
    )?;
    site.expect(&format!("{COLLEAGUE} segue upgrade forget db3"), 0, &["db3 is dropped", "SENTINEL RESET"])?;
    site.await_status("2 of 2 sidecars answer")?;

    site.boot(2, site.disk(2).with_extension("new"))?;
    let [n1, _, n3] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    n3.start_store("apt", &n1.host)?;
    n3.admit(&site.laptop.run("cat ~/.ssh/id_ed25519.pub")?)?;
    n1.await_secondaries()?;
    site.expect("sleep 2; segue upgrade status", 0, &["[outside-replica]"])?;
    site.expect(&format!("{COLLEAGUE} segue deploy"), 0, &["add new nodes", "install", "ready:"])?;
    site.expect("segue upgrade explain", 0, &["db3 has joined with redis-7.0", "segue upgrade resume"])?;
    site.expect("segue upgrade resume --wait --timeout 5m && segue upgrade finalize", 0, &["Success"])?;
    site.expect(
        "segue upgrade report",
        0,
        &["| operator | forget db3 |", "| Dropped nodes | db3 |", "it has joined"],
    )?;
    site.assert_all_run("redis-8.0")?;
    site.assert_nothing_lost(writers)?;

    site.machines[1].cut_power()?;
    site.expect("segue remove", 1, &["add --skip db2", "nothing was removed"])?;
    let said = site.expect("segue remove --skip db2 --full-sync", 0, &["db2 was skipped"])?;
    site.boot(1, site.disk(1))?;
    site.machines[1].run(said.lines().find(|line| line.contains("set-up.sh")).context("no command")?)?;
    ensure!(site.machines.iter().all(|machine| !machine.path("/etc/segue").exists()), "files are left");
    site.machines[0].await_secondaries()
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_dropped_host_brings_no_old_upgrade_into_a_new_deployment() -> Result<()> {
    let mut site = Site::start()?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue upgrade start --to redis-8.0 --first n2 && segue upgrade pause", 0, &[])?;
    site.await_status("paused")?;
    wait_for(SETTLE_TIME_MAX, || Ok(site.laptop.run("segue upgrade status | grep 'after resume'").ok()))?;
    site.machines[2].run("redis-cli config rewrite")?;
    site.machines[2].cut_power()?;
    site.await_status("2 of 3 sidecars answer")?;
    site.expect("segue upgrade forget n3", 0, &["if db3 returns"])?;
    site.expect("segue upgrade rollback && segue remove", 0, &["Segue is removed"])?;

    site.boot(2, site.disk(2))?;
    site.machines[0].await_secondaries()?;
    let said = site.expect(DEPLOY, 1, &["only record of an open upgrade"])?;
    site.machines[2].run(said.lines().find(|line| line.contains("set-up.sh")).context("no command")?)?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue upgrade status", 0, &["no upgrade was started yet"]).map(drop)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn stopped_sidecars_are_removed_only_once_the_cluster_no_longer_needs_them() -> Result<()> {
    let site = Site::start()?;
    let on_all = |command| site.machines.iter().try_for_each(|machine| machine.run(command).map(drop));
    site.expect(DEPLOY, 0, &["ready:"])?;
    on_all("systemctl stop segue")?;
    site.machines[2].run("redis-cli config rewrite")?;
    site.machines[2].install_by_hand()?;
    site.expect("segue remove", 1, &["db2 runs redis-7.0, db3 runs redis-8.0", "nothing was removed"])?;

    on_all("systemctl start segue && redis-cli client kill type master")?;
    wait_for(SETTLE_TIME_MAX, || Ok(site.laptop.run("segue upgrade plan --to redis-8.0").ok()))?;
    site.expect("segue upgrade start --to redis-8.0 --wait --timeout 5m", 0, &[])?;
    on_all("systemctl stop segue")?;
    site.expect("segue remove", 1, &["stopped during an upgrade", "nothing was removed"])?;

    on_all("systemctl start segue")?;
    site.await_status("3 of 3 sidecars answer")?;
    site.expect("segue upgrade finalize", 0, &["Success"])?;
    on_all("systemctl stop segue")?;
    site.expect("segue remove", 0, &["Segue is removed"]).map(drop)
}
