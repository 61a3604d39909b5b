//! Runs the commands of `docs/move.md`: from Redis 7.0 on db1 and db2 to Valkey on db3, back, and there again.

use super::{laptop::Site, *};

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn the_guide_moves_to_valkey_and_back_without_losing_a_write() -> Result<()> {
    let [deploy, hand_over, roll_back, forget, remove] = &guides_commands()?;
    let site = Site::without_servers()?;
    let [db1, db2, db3] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    let replicaof = format!("replicaof {} {STORE_PORT}", db1.host.ipv4());
    start(db1, "redis", "")?;
    start(db2, "redis", &replicaof)?;
    db3.run("DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends valkey-server")?;
    start(db3, "valkey", &replicaof)?;
    db1.await_secondaries()?;
    let writers = site.write()?;

    site.expect(deploy, 0, &["db3 admin@db3 replica valkey-8.1", "ready:", "segue hand-over --to db3"])?;
    site.expect("segue hand-over --to db9", 2, &["no node db9"])?;
    site.expect("segue hand-over --to db1", 1, &["db1 is already the master"])?;
    site.expect(hand_over, 0, &["no Sentinel leads clients", "is master"])?;
    db3.await_secondaries()?;
    site.await_status("db3, translated")?;

    // The old master keeps its new role in a restart, and can load a whole snapshot from Valkey.
    db1.run("systemctl stop redis-server && rm /var/lib/redis/dump.rdb && systemctl start redis-server")?;
    db3.await_secondaries()?;
    db2.run("systemctl stop redis-server")?;
    wait_for(SETTLE_TIME_MAX, || {
        Ok(site.laptop.run("segue upgrade status --json")?.contains(r#""role": "unknown""#).then_some(()))
    })?;
    site.expect(roll_back, 0, &["db2 doesn't answer", "is master"])?;
    db2.run(&format!("systemctl start redis-server && redis-cli {replicaof}"))?;
    db1.await_secondaries()?;
    ensure!(db1.is_master(), "the role has not returned");
    site.assert_nothing_lost(writers)?;

    // Rules that the unit has installed, as after a reboot, must follow a change of the peers at once.
    db3.run("systemctl restart segue")?;
    db3.run("runuser -u segue -- test -r /var/lib/segue/intercept.installed")?;
    site.await_status("3 of 3 sidecars answer")?;

    db1.run("redis-cli flushall")?;
    let writers = site.write()?;
    site.expect(hand_over, 0, &["is master"])?;
    site.expect(forget, 0, &["db1 is dropped"])?;
    db1.run(&format!("redis-cli -h {} ping | grep PONG", db3.host.ipv4()))?;
    site.expect(remove, 0, &["Segue is removed"])?;
    let history = writers.stop()?;
    ensure!(db3.is_master() && !history.writes.is_empty());
    let lost = db3.host.enter(|| history.lost(STORE_PORT))?;
    ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), history.writes.len());
    Ok(())
}

fn guides_commands() -> Result<[String; 5]> {
    let guide = fs::read_to_string(workspace().join("docs/move.md"))?;
    let blocks = guide.split("```sh").skip(1).filter_map(|rest| rest.split("```").next());
    let commands: Vec<_> = blocks.map(|block| block.trim().replace('\n', " &&")).collect();
    commands.try_into().ok().context("the guide has other steps than this test")
}

fn start(machine: &Machine, product: &str, role: &str) -> Result<String> {
    machine.run(&format!(
        "printf '\\nbind 0.0.0.0\\nprotected-mode no\\n{role}\\n' >>/etc/{product}/{product}.conf && systemctl restart {product}-server"
    ))
}
