//! Tests layouts other than one server of a replicated set per host. From the laptop, each test upgrades, rolls back, upgrades
//! again and removes Segue.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
};

use segue_lab::shard_writes;

use super::{
    laptop::{DEPLOY, Site},
    *,
};

const OLD: &str = "redis-7.0";
pub const CLUSTER_PORTS: [u16; 2] = [7001, 7002];
const OTHER_PORT: u16 = 6380;
const OTHER_KEYS: u32 = 100;
/// Interval between restarts in the other group. systemd allows each unit five starts in ten seconds.
const RESTART_PERIOD: Duration = Duration::from_secs(2);

impl Machine {
    /// Starts `redis-server@PORT` with Debian's config, an append-only file, and these lines.
    fn start_instance(&self, port: u16, lines: &str) -> Result<()> {
        let own = self.host.ipv4();
        self.run(&format!(
            "cd /etc/redis && cp -p redis.conf redis-{port}.conf && printf 'port {port}\\nbind {own} 127.0.0.1\\nprotected-mode no\\n\
             pidfile /run/redis-{port}/redis-server.pid\\nlogfile /var/log/redis/{port}.log\\ndbfilename dump-{port}.rdb\\n\
             appendonly yes\\nappenddirname aof-{port}\\nrepl-diskless-sync-delay 0\\n{lines}\\n' >>redis-{port}.conf && \
             systemctl enable --now redis-server@{port}"
        ))
        .map(drop)
    }

    pub fn restart(&self, unit: &str, port: u16, release: &str) -> Result<()> {
        // Redis ignores SIGTERM while it writes the append-only file that follows a full sync, and Debian's unit waits forever.
        let busy = ["master_link_status:down", "aof_rewrite_in_progress:1", "aof_rewrite_scheduled:1"];
        let can_stop = || {
            let info = self.run(&format!("redis-cli -p {port} info"))?;
            Ok(busy.iter().all(|line| !info.contains(line)).then_some(()))
        };
        wait_for(SETTLE_TIME_MAX, can_stop)?.with_context(|| format!("{unit} doesn't finish its sync"))?;
        self.run(&format!("systemctl reset-failed {unit}; systemctl restart {unit}"))?;
        self.assert_serves(port, release)
    }

    /// Checks that Segue has left no files, units or rules behind.
    fn assert_clean(&self) -> Result<()> {
        let left =
            self.run("find /etc /var/lib /var/cache /opt /usr/bin -xdev -name '*segue*'; nft list tables")?;
        ensure!(left.is_empty(), "{}: {left}", self.host.ipv4());
        Ok(())
    }
}

impl Site {
    /// Starts a Redis Cluster with a master and another shard's replica on each host, and returns their addresses.
    pub fn form_cluster(&self) -> Result<Vec<SocketAddr>> {
        let mut addresses = Vec::new();
        for port in CLUSTER_PORTS {
            for machine in &self.machines {
                machine.start_instance(
                    port,
                    &format!("cluster-enabled yes\\ncluster-config-file nodes-{port}.conf"),
                )?;
                addresses.push(machine.host.address(port));
            }
        }
        let listed: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
        let create =
            format!("redis-cli --cluster create {} --cluster-replicas 1 --cluster-yes", listed.join(" "));
        self.machines[0].run(&create)?;
        Ok(addresses)
    }
}

/// Runs the commands after `deploy`. `check` is called after each, with the release that the servers then run.
fn journey(site: &Site, release: &str, check: impl Fn(&str) -> Result<()>) -> Result<()> {
    let start = format!("segue upgrade start --to {release} --wait --timeout 5m");
    check(OLD)?;
    for (command, release) in [
        (&*start, release),
        ("segue upgrade rollback --wait --timeout 5m", OLD),
        (&start, release),
        ("segue upgrade finalize && segue upgrade report", release),
        ("segue remove", release),
    ] {
        site.expect(command, 0, &[])?;
        check(release).with_context(|| format!("after {command}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn six_cluster_nodes_on_three_hosts_are_upgraded() -> Result<()> {
    target_releases()?.into_iter().try_for_each(cluster_journey)
}

fn cluster_journey(release: &str) -> Result<()> {
    let site = Site::without_servers()?;
    let nodes = || CLUSTER_PORTS.into_iter().flat_map(|port| site.machines.iter().map(move |on| (on, port)));
    let addresses = site.form_cluster()?;
    let listed: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
    let first = &site.machines[0];
    let writers = site.clients.enter(|| Ok(shard_writes::Writers::start(addresses)))?;

    site.expect(DEPLOY, 0, &["db1-7001", "db3-7002", "ready:"])?;
    first.run("segue status 2>&1 | grep -e '--config /etc/segue-7002/segue.toml'")?;
    journey(&site, release, |release| {
        let known = first.run("redis-cli -p 7001 cluster nodes")?;
        ensure!(listed.iter().all(|address| known.contains(address)), "an address has changed: {known}");
        nodes().try_for_each(|(machine, port)| machine.assert_serves(port, release))
    })?;
    let pause = site.clients.enter(|| writers.assert_nothing_lost())?;
    println!("longest pause {pause:?}");
    for machine in &site.machines {
        machine.run("! ls -l /proc/[0-9]*/exe | grep -E '(redis|valkey).*deleted'")?;
        // A copy stays while a server runs from it, but no unit needs it for a restart.
        machine.run("rm -rf /opt/segue-packages")?;
        machine.assert_clean()?;
    }
    nodes().try_for_each(|(machine, port)| machine.restart(&format!("redis-server@{port}"), port, release))
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn one_of_two_groups_is_upgraded_while_the_other_restarts() -> Result<()> {
    let site = Site::start()?;
    let (master, release) = (&site.machines[0], "redis-8.0");
    for machine in &site.machines {
        let replicaof = format!("replicaof {} {OTHER_PORT}", master.host.ipv4());
        machine.start_instance(
            OTHER_PORT,
            if machine.host.ipv4() == master.host.ipv4() { "" } else { &replicaof },
        )?;
        machine.run(&format!(
            "redis-cli -p {SENTINEL_PORT} sentinel monitor other {} {OTHER_PORT} 2",
            master.host.ipv4()
        ))?;
    }
    master.run(&format!(
        "{{ seq -f 'set %g 1' {OTHER_KEYS}; echo wait 2 30000; }} | redis-cli -p {OTHER_PORT} | tail -n 1 | grep -x 2"
    ))?;
    let restart_other = |machine: &Machine| {
        machine.restart(&format!("redis-server@{OTHER_PORT}"), OTHER_PORT, OLD)?;
        let has_data =
            || Ok(machine.run(&format!("redis-cli -p {OTHER_PORT} dbsize | grep -x {OTHER_KEYS}")).ok());
        wait_for(SETTLE_TIME_MAX, has_data)?.map(drop).context("the other group has lost keys")
    };
    let writers = site.write()?;

    site.expect(DEPLOY, 2, &["db1 has servers of several clusters", "--store db1:6379 or --store db1:6380"])?;
    let is_over = AtomicBool::new(false);
    let restart_count = AtomicUsize::new(0);
    thread::scope(|scope| {
        let restarts = scope.spawn(|| {
            for machine in site.machines.iter().cycle().take_while(|_| !is_over.load(Relaxed)) {
                restart_other(machine)?;
                restart_count.fetch_add(1, Relaxed);
                thread::sleep(RESTART_PERIOD);
            }
            anyhow::Ok(())
        });
        // A phase lasts until every server of the other group has been restarted in it.
        let check_phase = |release: &str| {
            let wanted = restart_count.load(Relaxed) + site.machines.len();
            let has_restarted = || Ok((restart_count.load(Relaxed) >= wanted).then_some(()));
            wait_for(SETTLE_TIME_MAX, has_restarted)?.context("the other group doesn't restart")?;
            site.machines.iter().try_for_each(|machine| machine.assert_serves(STORE_PORT, release))
        };
        let deployed = site.expect("segue deploy --store db1:6379 --ssh admin", 0, &["ready:"]);
        let done = deployed.and_then(|_| journey(&site, release, check_phase));
        is_over.store(true, Relaxed);
        restarts.join().unwrap().and(done)
    })?;
    site.assert_nothing_lost(writers)?;
    for machine in &site.machines {
        restart_other(machine)?;
        machine.restart("redis-server", STORE_PORT, release)?;
        machine.restart("redis-sentinel", SENTINEL_PORT, OLD)?;
    }

    site.expect("segue deploy --store db1:6379 --ssh admin", 0, &["starts from a copy of its package"])?;
    ensure!(master.run("grep ^kind /etc/segue-6379/segue.toml")?.contains("packages"));
    master.run("segue status").map(drop)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_single_server_with_an_append_only_file_is_restarted_with_its_data() -> Result<()> {
    let site = Site::without_servers()?;
    let (server, release) = (&site.machines[0], "redis-8.0");
    server.start_store("apt", &server.host)?;
    server.run("systemctl disable --now redis-sentinel && redis-cli config set appendonly yes && redis-cli config rewrite")?;
    let writers = site.write()?;

    site.expect(DEPLOY, 0, &["an upgrade restarts it", "ready:"])?;
    site.expect(&format!("segue upgrade plan --to {release}"), 0, &["expected downtime"])?;
    let declined = format!("echo n | script -qec 'segue upgrade start --to {release}' /dev/null");
    site.expect(&declined, 1, &["expected downtime", "Continue? [y/N]"])?;
    journey(&site, release, |release| {
        // From here on, the files are in this release's format.
        server.run("redis-cli bgrewriteaof")?;
        server.assert_serves(STORE_PORT, release)
    })?;
    let history = writers.stop()?;
    println!("{} writes, longest pause {:?}", history.writes.len(), history.longest_pause);
    server.assert_clean()?;
    server.restart("redis-server", STORE_PORT, release)?;
    let lost = server.host.enter(|| history.lost(STORE_PORT))?;
    ensure!(lost.is_empty(), "{} acknowledged writes are lost", lost.len());
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_sentinel_on_a_host_of_its_own_is_upgraded_at_the_end() -> Result<()> {
    let site = Site::without_servers()?;
    let [master, _replica, alone] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    site.machines.iter().try_for_each(|machine| machine.start_store("apt", &master.host))?;
    alone.run("systemctl disable --now redis-server")?;
    let forget_replica = format!("redis-cli -p {SENTINEL_PORT} sentinel reset mymaster");
    site.machines.iter().try_for_each(|machine| machine.run(&forget_replica).map(drop))?;

    site.expect(&format!("{DEPLOY} --witness {}", alone.host.ipv4()), 0, &["ready:"])?;
    // The wait outlasts the SSH connection that it has begun with.
    let cut_connection = "until test -s log; do sleep 0.1; done; pkill -P $! ssh";
    let start = "segue upgrade start --to valkey-8.1 --wait --timeout 5m";
    site.expect(&format!(": >log; {start} >log & {cut_connection} && wait $!"), 0, &[])?;
    site.expect("segue upgrade report", 0, &["## Not upgraded", "remains on redis-7.0"])?;
    site.expect("segue upgrade finalize", 0, &["w1: the Sentinel runs valkey-8.1"])?;
    site.machines.iter().try_for_each(|machine| machine.assert_serves(SENTINEL_PORT, "valkey-8.1"))?;
    site.expect("segue upgrade finalize --json", 0, &[r#""phase": "done""#])?;
    site.expect("segue upgrade report | grep 'Not upgraded'", 1, &[])?;
    site.expect("segue remove", 0, &["Segue is removed"])?;
    alone.assert_clean()
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts, and builds RPMs"]
fn a_release_in_another_module_stream_is_installed_once_that_is_enabled() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("dnf", &server.host)?;
    copy(&workspace().join("tests/netns/packages/streams.sh"), &server.path("/root/streams.sh"))?;
    server.run("systemctl disable --now redis-sentinel && sh /root/streams.sh && redis-cli set kept 1")?;

    site.expect(DEPLOY, 0, &["ready:"])?;
    let remedy = "dnf module reset redis && dnf module enable redis:8";
    site.expect("segue check --live --to redis-8.0", 1, &[remedy])?;
    server.run(&remedy.replace("dnf", "dnf -y"))?;
    journey(&site, "redis-8.0", |release| server.assert_serves(STORE_PORT, release))?;
    ensure!(server.run("redis-cli get kept")? == "1\n");
    server.assert_clean()
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_unit_that_starts_from_a_directory_is_deployed_with_its_program() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("directory", &server.host)?;
    server.run("systemctl disable --now redis-sentinel && redis-cli set kept 1")?;

    site.expect(&format!("{DEPLOY} --program /opt/redis-VERSION/usr/bin/redis-server"), 0, &["ready:"])?;
    journey(&site, "redis-8.0", |release| server.assert_serves(STORE_PORT, release))?;
    ensure!(server.run("redis-cli get kept")? == "1\n");
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_units_command_line_does_not_undo_what_the_data_depends_on() -> Result<()> {
    const START: &str = "segue upgrade start --to redis-8.0 --wait";
    const ROLLBACK: &str = "segue upgrade rollback --wait";
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("apt", &server.host)?;
    server.run(
        "systemctl disable --now redis-sentinel && \
         echo 'OPTIONS=--maxmemory 10mb --dbfilename dump.rdb --dir /var/lib/redis' >/etc/default/redis-options && \
         sed '/^ExecStart=/s|$| --maxmemory-policy allkeys-lru --appendonly yes $OPTIONS\\nEnvironmentFile=/etc/default/redis-options|' \
         /lib/systemd/system/redis-server.service >/etc/systemd/system/redis-server.service && \
         echo 'enable-protected-configs yes' >>/etc/redis/redis.conf && install -d -o redis /var/lib/redis/moved && \
         systemctl daemon-reload && systemctl restart redis-server",
    )?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    server.run(
        "redis-cli config set maxmemory 0 appendonly no dir /var/lib/redis/moved dbfilename 'my dump.rdb'",
    )?;
    server.run("for n in $(seq 40); do redis-cli setrange large-$n 500000 x; done")?;
    site.expect(START, 4, &["its unit has another --dbfilename"])?;
    server.run("redis-cli config set dbfilename new.rdb")?;
    server.run("echo 'OPTIONS=--slaveof db2 6379' >>/etc/default/redis-options")?;
    site.expect(START, 4, &["has --replicaof"])?;
    server.run("sed -i /slaveof/d /etc/default/redis-options")?;
    let assert_kept = |command, release| {
        site.expect(command, 0, &["--dbfilename new.rdb --dir /var/lib/redis/moved --maxmemory 0"])?;
        server.assert_serves(STORE_PORT, release)?;
        assert_eq!(server.run("redis-cli keys 'large-*' | wc -l")?, "40\n", "after {command}");
        anyhow::Ok(())
    };

    assert_kept(START, "redis-8.0")?;
    assert_kept(ROLLBACK, OLD)?;
    server.run("systemctl mask --now dbus.socket dbus.service")?;
    assert_kept(START, "redis-8.0")?;
    server.run("redis-cli save && systemctl stop redis-server")?;
    assert_kept(ROLLBACK, OLD)?;

    assert_kept(START, "redis-8.0")?;
    server.run(
        "install -d -o redis /var/lib/redis/last && sed -i 's|/var/lib/redis|&/last|' /etc/default/redis-options && \
         redis-cli config set dir /var/lib/redis/last && redis-cli set later 1 && redis-cli save && systemctl stop redis-server",
    )?;
    site.expect(ROLLBACK, 0, &["latest files are in /var/lib/redis/last"])?;
    server.assert_serves(STORE_PORT, OLD)?;
    ensure!(server.run("redis-cli get later")? == "1\n");
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_server_with_options_in_a_variable_runs_valkey_under_its_own_unit() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("apt", &server.host)?;
    // The server doesn't start if a user is declared twice.
    server.run(
        "systemctl disable --now redis-sentinel && mkdir -p /etc/systemd/system/redis-server.service.d && \
         echo 'OPTIONS=--dir /var/lib/redis --user reader on nopass +get' >/etc/default/redis-options && \
         { printf '[Service]\\nEnvironmentFile=/etc/default/redis-options\\nExecStart=\\n' && \
           sed -n '/^ExecStart=/s/$/ $OPTIONS/p' /lib/systemd/system/redis-server.service; \
         } >/etc/systemd/system/redis-server.service.d/options.conf && \
         systemctl daemon-reload && systemctl restart redis-server && redis-cli set kept 1",
    )?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    for (command, said, release) in [
        ("start --to valkey-8.1", "redis-server.service keeps its name", "valkey-8.1"),
        ("rollback", "Nothing was lost", OLD),
    ] {
        site.expect(&format!("segue upgrade {command} --wait"), 0, &[said])?;
        server.assert_serves(STORE_PORT, release)?;
        assert_eq!(
            server.run("redis-cli get kept && redis-cli acl users")?,
            "1\napp\ndefault\nreader\n",
            "{command}"
        );
    }
    server.run(
        "! grep '^user reader' /etc/redis/redis.conf && test ! -e /etc/dpkg/dpkg.cfg.d/keep-redis-data",
    )?;
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_private_directory_with_a_log_changes_its_owner_in_both_directions() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("apt", &server.host)?;
    server.run(
        "systemctl disable --now redis-sentinel && install -d -o redis -g redis -m 700 /srv/data && \
         mkdir -p /etc/systemd/system/redis-server.service.d && \
         printf '[Service]\\nReadWritePaths=/srv/data\\n' >/etc/systemd/system/redis-server.service.d/data.conf && \
         printf 'dir /srv/data\\nappendonly yes\\n' >>/etc/redis/redis.conf && \
         systemctl daemon-reload && systemctl restart redis-server && redis-cli set kept 1",
    )?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    for (command, owner) in [("start --to valkey-8.1", "valkey"), ("rollback", "redis")] {
        site.expect(&format!("segue upgrade {command} --wait"), 0, &[])?;
        assert_eq!(server.run("redis-cli get kept && stat -c %U /srv/data")?, format!("1\n{owner}\n"));
    }
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_single_server_returns_from_valkeys_paths_without_a_doubt_about_its_data() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    server.start_store("apt", &server.host)?;
    server.run(
        "systemctl disable --now redis-sentinel && systemctl restart redis-server && redis-cli set kept 1",
    )?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    for _ in 0..2 {
        site.expect("segue upgrade start --to valkey-8.1 --wait", 0, &[])?;
        site.expect("segue upgrade rollback --wait", 0, &["Nothing was lost"])?;
    }
    ensure!(server.run("redis-cli get kept")? == "1\n");
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts, and builds cargo-deb"]
fn the_package_updates_and_purges_every_sidecar_of_a_host() -> Result<()> {
    let site = Site::without_servers()?;
    let server = &site.machines[0];
    let (package, lock) = make_package("--no-dbgsym")?;
    copy(&package, &server.path("/root/segue.deb"))?;
    drop(lock);
    server.run("dpkg -i /root/segue.deb")?;
    for port in CLUSTER_PORTS {
        server.start_instance(port, "")?;
    }
    for port in CLUSTER_PORTS {
        site.expect(&format!("segue deploy --store db1:{port} --ssh admin"), 0, &["ready:"])?;
    }

    let pid = |port: u16| server.run(&format!("systemctl show --value --property MainPID segue-{port}"));
    let before = [pid(CLUSTER_PORTS[0])?, pid(CLUSTER_PORTS[1])?];
    server.run("dpkg -i /root/segue.deb")?;
    for (port, old) in CLUSTER_PORTS.into_iter().zip(before) {
        let is_replaced = || Ok(Some(pid(port)?).filter(|pid| *pid != old && pid != "0\n"));
        wait_for(SETTLE_TIME_MAX, is_replaced)?.with_context(|| format!("segue-{port} is not replaced"))?;
    }

    server.run("dpkg --purge segue")?;
    let left = server.run("find /etc /var/lib -xdev -name 'segue-700*'; pgrep -x segue || :")?;
    ensure!(left.is_empty(), "{left}");
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn layouts_that_deploy_lacks_are_refused_with_another_way() -> Result<()> {
    let site = Site::without_servers()?;
    let [on_loopback, on_one_port, without_unit] = &site.machines[..] else {
        unreachable!("three hosts were asked for")
    };
    on_loopback.start_instance(7001, "")?;
    on_loopback.start_instance(7002, "replicaof 127.0.0.1 7001")?;
    site.expect("segue deploy --store db1:7002 --ssh admin", 1, &["by a loopback address", "segue init"])?;

    on_one_port.start_instance(7001, "")?;
    on_one_port.start_instance(7002, "port 7001\\nbind 127.0.0.2")?;
    site.expect("segue deploy --store db2:7001 --ssh admin", 1, &["use port 7001", "segue init"])?;

    without_unit
        .run("redis-server --daemonize yes --dir /tmp && until redis-cli ping; do sleep 0.1; done")?;
    site.expect("segue deploy --store db3 --ssh admin", 1, &["has no systemd unit", "segue init"])?;
    site.machines.iter().try_for_each(Machine::assert_clean)
}
