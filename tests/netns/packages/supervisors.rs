//! A master and two replicas under the real supervisord or runit, with the hooks that `segue check` prints.

use std::fmt::Write;

use super::*;

const PORTS: [u16; 3] = [7001, 7002, 7003];
const HOOKS: &str = "[upgrade.hooks]";

struct Supervisor {
    package: &'static str,
    /// Shell command that defines the service `db$port`, which runs `$command`.
    define: &'static str,
    /// Shell command that starts all services, or restarts them together with the supervisor.
    restart: &'static str,
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn the_printed_hooks_work_under_supervisord() -> Result<()> {
    journey(&Supervisor {
        package: "supervisor",
        define: "printf '[program:db%s]\\nuser=redis\\ncommand=%s\\n' $port \"$command\" >>/etc/supervisor/conf.d/db.conf",
        restart: "systemctl restart supervisor",
    })
}

#[test]
#[ignore = "too long for every change: boots a Debian host"]
fn the_printed_hooks_work_under_runit() -> Result<()> {
    journey(&Supervisor {
        package: "runit",
        define: "printf '#!/bin/sh\\nexec chpst -u redis %s\\n' \"$command\" | install -D /dev/stdin /srv/services/db$port/run",
        restart: "systemctl restart services || systemd-run --unit services runsvdir /srv/services",
    })
}

fn journey(supervisor: &Supervisor) -> Result<()> {
    let (network, disk) = (network(1)?, tempfile::tempdir()?);
    let machine = Machine::boot(&network.hosts[0], &debian_root::prepare()?, disk.path().to_owned())?;
    copy(env!("CARGO_BIN_EXE_segue").as_ref(), &machine.path("/usr/bin/segue"))?;
    start_servers(&machine, supervisor)?;
    let configs = start_sidecars(&machine)?;
    let addresses = PORTS.map(|port| SocketAddr::from(([127, 0, 0, 1], port))).to_vec();
    let writers = machine.host.enter(|| Ok(Writers::start(addresses, WRITES_PER_S)))?;

    for config in &configs {
        let refusal = machine.run(&format!("! segue check --live --config {config}"))?;
        let (_, rest) = refusal.split_once(&format!("\n{HOOKS}\n")).context(refusal.clone())?;
        let mut text = fs::read_to_string(machine.path(config))? + HOOKS;
        rest.lines().take_while(|line| line.contains(" = ")).try_for_each(|line| write!(text, "\n{line}"))?;
        fs::write(machine.path(config), text)?;
    }
    machine.run("systemctl kill --signal=SIGHUP 'sidecar-*'")?;
    let segue = |words: &str| machine.run(&format!("segue {words} --config {}", configs[0]));
    let check = "check --live --to redis-8.0";
    wait_for(SETTLE_TIME_MAX, || Ok(segue(check).ok()))?.with_context(|| format!("{:?}", segue(check)))?;
    for (action, release) in [
        ("start --to redis-8.0", "redis-8.0"),
        ("rollback", "redis-7.0"),
        ("start --to redis-8.0", "redis-8.0"),
        ("finalize", "redis-8.0"),
    ] {
        segue(&format!("upgrade {action} --wait --timeout 3m"))?;
        PORTS.iter().try_for_each(|port| machine.assert_serves(*port, release))?;
    }

    let history = writers.stop()?;
    machine.run(supervisor.restart)?;
    PORTS.iter().try_for_each(|port| machine.assert_serves(*port, "redis-8.0"))?;
    let is_master = |port: &u16| machine.run(&format!("redis-cli -p {port} role | grep -x master")).is_ok();
    let masters: Vec<_> = PORTS.into_iter().filter(is_master).collect();
    ensure!(masters.len() == 1, "the masters are {masters:?}");
    let lost = machine.host.enter(|| history.lost(masters[0]))?;
    ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), history.writes.len());
    Ok(())
}

fn start_servers(machine: &Machine, supervisor: &Supervisor) -> Result<()> {
    machine.become_kind("directory")?;
    machine.run(&format!("apt-get -qq install -y --no-install-recommends {}", supervisor.package))?;
    for port in PORTS {
        let replicaof = if port == PORTS[0] { "" } else { "replicaof 127.0.0.1 7001" };
        machine.run(&format!(
            "port={port}; dir=/var/lib/redis/$port; install -d -o redis $dir && \
             printf 'port %s\\ndir %s\\nlogfile log\\nappendonly yes\\nrepl-diskless-sync-delay 0\\n{replicaof}\\n' $port $dir | \
             install -o redis /dev/stdin $dir/redis.conf && \
             command=\"$(echo /opt/redis-7.0*)/usr/bin/redis-server $dir/redis.conf\" && {}",
            supervisor.define
        ))?;
    }
    machine.run(supervisor.restart)?;
    PORTS.iter().try_for_each(|port| machine.assert_serves(*port, "redis-7.0"))?;
    let is_followed =
        || Ok(machine.run("redis-cli -p 7001 info replication")?.matches("online").nth(1).map(drop));
    wait_for(SETTLE_TIME_MAX, is_followed)?.context("the replicas do not follow the master")
}

/// Follows the instructions from `segue init`, and returns the sidecars' configs.
fn start_sidecars(machine: &Machine) -> Result<Vec<String>> {
    let written: Value = serde_json::from_str(&machine.run(
        "segue init --json --store 127.0.0.1:7001 --out /root/nodes --program /opt/redis-VERSION/usr/bin/redis-server",
    )?)?;
    let list = |name: &str| written[name].as_array().into_iter().flatten();
    let configs: Vec<_> =
        list("nodes").filter_map(|node| node["config"].as_str()).map(str::to_owned).collect();
    for (number, config) in configs.iter().enumerate() {
        machine.run(&format!("systemd-run --unit sidecar-{number} segue run --config {config}"))?;
    }
    let status = format!("segue status --config {} | grep '3 of 3 sidecars answer'", configs[0]);
    wait_for(SETTLE_TIME_MAX, || Ok(machine.run(&status).ok()))?
        .context("the sidecars do not find each other")?;
    for order in list("follow") {
        machine
            .run(&format!("redis-cli -u redis://{} replicaof 127.0.0.1 {}", order["store"], order["port"]))?;
    }
    Ok(configs)
}
