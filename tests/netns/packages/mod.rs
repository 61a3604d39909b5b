//! End-to-end tests on systemd hosts with Redis, Sentinel and Segue's package. They cover `segue init`, an upgrade, a rollback, the
//! removal of Segue and a reboot, with no hand-written files.

mod access;
mod disturbed;
mod fixed_address;
mod laptop;
mod layouts;
mod members;
mod monitored;
mod moved;
mod previous;
mod rescue;
mod routes;
mod standby;
mod supervisors;
mod volume;

use std::{
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::Writers, child::wait_for, debian_root, machine, netns::Host, package, workspace,
};
use serde_json::Value;

use crate::lab::{STORE_PORT, network};

const HOSTS: u8 = 3;
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);
/// Time limit for the whole run, from installing the package to removing it.
const WHOLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
const SENTINEL_PORT: u16 = 26379;
const WRITES_PER_S: u32 = 80;
const CONFIG: &str = "/etc/segue/segue.toml";

/// A machine with a server and a sidecar.
struct Machine(machine::Machine);

impl Deref for Machine {
    type Target = machine::Machine;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Machine {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Machine {
    fn boot(host: &Host, root: &Path, folder: PathBuf) -> Result<Self> {
        machine::Machine::boot(host, root, folder).map(Self)
    }

    /// Installs the newest Redis as an administrator would. The packages restart their units.
    fn install_by_hand(&self) -> Result<String> {
        self.run(
            "DEBIAN_FRONTEND=noninteractive apt-get -qq -y -oDPkg::Lock::Timeout=60 -oDpkg::Options::=--force-confold \
             install redis-server redis-sentinel",
        )
    }

    fn segue(&self, words: &str) -> Result<String> {
        self.run(&format!("segue {words} --config {CONFIG}"))
    }

    /// Sets this host up as one of the kinds defined in `hosts.sh`, and returns the name of its server's unit.
    fn become_kind(&self, kind: &str) -> Result<String> {
        copy(&workspace().join("tests/netns/packages/hosts.sh"), &self.path("/root/hosts.sh"))?;
        Ok(self.run(&format!("sh /root/hosts.sh {kind}"))?.trim().to_owned())
    }

    /// Starts the server and its Sentinel using the packaged files. The first host's server is the master.
    fn start_store(&self, kind: &str, master: &Host) -> Result<()> {
        let unit = self.become_kind(kind)?;
        let (own, master) = (self.host.ipv4(), master.ipv4());
        let replicaof = if own == master {
            String::new()
        } else {
            format!("echo 'replicaof {master} {STORE_PORT}' >>redis.conf;")
        };
        self.run(&format!(
            "cd /etc/redis && sed -i --follow-symlinks 's/^bind .*/bind {own} 127.0.0.1/; s/^protected-mode .*/protected-mode no/; \
             s/^sentinel monitor .*/sentinel monitor mymaster {master} {STORE_PORT} 2/' redis.conf sentinel.conf && \
             {replicaof} echo 'user app on >a ~app:* +get' >>redis.conf && systemctl enable --now {unit} redis-sentinel && \
             redis-cli config set maxmemory-policy volatile-lru && redis-cli acl setuser unsaved on '>b' +ping || {{ journalctl --no-pager | tail -n 30; exit 1; }}"
        ))
        .map(drop)
    }

    /// Returns the releases of the server and its Sentinel.
    fn releases(&self) -> Result<[String; 2]> {
        Ok([self.release_at(STORE_PORT)?, self.release_at(SENTINEL_PORT)?])
    }

    fn release_at(&self, port: u16) -> Result<String> {
        self.run(&format!(
            "redis-cli -p {port} info server | sed -n 's/^\\(redis\\|valkey\\)_version:/\\1-/p' | tail -n 1"
        ))
    }

    /// Waits until the server on this port has loaded its data, and checks its release.
    fn assert_serves(&self, port: u16, release: &str) -> Result<()> {
        let answers = || Ok(self.run(&format!("redis-cli -p {port} ping | grep -q PONG")).ok());
        let host = self.host.ipv4();
        wait_for(SETTLE_TIME_MAX, answers)?.with_context(|| format!("{host}:{port} is down"))?;
        let own = self.release_at(port)?;
        ensure!(own.starts_with(release), "{host}:{port} runs {own} and not {release}");
        Ok(())
    }

    /// Returns all settings except the role, plus each user's permissions, normalized across Redis and Valkey.
    fn settings(&self) -> Result<BTreeMap<String, String>> {
        let listed = self.run("redis-cli config get '*'")?.replace("valkey", "redis");
        let lines: Vec<_> = listed.lines().map(str::to_owned).collect();
        let mut settings: BTreeMap<_, _> =
            lines.as_chunks().0.iter().map(|[name, value]| (name.clone(), value.clone())).collect();
        settings.retain(|name, _| !["replicaof", "slaveof", "io-threads-do-reads"].contains(&&**name));
        for user in self.run("redis-cli acl list")?.lines() {
            let rules: Vec<_> = user.split(' ').filter(|rule| *rule != "sanitize-payload").collect();
            settings.insert(rules[..2].join(" "), rules[2..].join(" "));
        }
        Ok(settings)
    }

    fn assert_unchanged(&self, release: &str, before: &BTreeMap<String, String>) -> Result<()> {
        let (host, releases, now) = (self.host.ipv4(), self.releases()?, self.settings()?);
        ensure!(
            releases.iter().all(|own| own.starts_with(release)),
            "{host} runs {releases:?} and not {release}"
        );
        let differs = |(name, value): &(&String, &String)| {
            now.get(*name).map_or(name.starts_with("user "), |own| own != *value)
        };
        let changed: Vec<_> =
            before.iter().filter(differs).map(|(name, value)| (name, value, now.get(name))).collect();
        ensure!(changed.is_empty(), "{host} on {release}: {changed:?}");
        Ok(())
    }

    fn is_master(&self) -> bool {
        self.run("redis-cli role | head -n 1").is_ok_and(|role| role.trim() == "master")
    }

    /// Waits until all other servers replicate from this one.
    fn await_secondaries(&self) -> Result<()> {
        let mut replication = String::new();
        let followed = wait_for(SETTLE_TIME_MAX, || {
            replication = self.run("redis-cli info replication")?;
            let secondaries = replication.matches("state=online").count();
            Ok((secondaries == usize::from(HOSTS) - 1).then_some(()))
        })?;
        followed.with_context(|| format!("the replicas do not follow the master: {replication}"))
    }

    /// Returns the master address that this host's Sentinel reports to clients.
    fn named_master(&self) -> Result<String> {
        let named =
            self.run(&format!("redis-cli -p {SENTINEL_PORT} sentinel get-master-addr-by-name mymaster"))?;
        Ok(named.lines().next().unwrap_or_default().to_owned())
    }

    /// Returns the expiry time of the sidecar's mesh certificate, in seconds since the epoch.
    fn certificate_end(&self) -> Result<i64> {
        let status: Value = serde_json::from_str(&self.segue("status --json")?)?;
        let mut certificates = status["certificates"].as_array().into_iter().flatten();
        let own = certificates.find(|end| end["table"] == "mesh" && end["key"] == "certificate_file");
        own.and_then(|end| end["ends_at_unix_s"].as_i64()).context("the status lacks the certificate's end")
    }
}

/// Renews the certificates on the first host, copies them to every host as the command instructs, and waits until the sidecars use
/// them.
fn renew_certificates(machines: &[Machine]) -> Result<()> {
    let first = machines.first().context("no machine")?;
    let ends = || machines.iter().map(Machine::certificate_end).collect::<Result<Vec<_>>>();
    let before = ends()?;
    first.run("cd /root && segue init --renew")?;
    for (number, machine) in (1..).zip(machines) {
        for file in ["mesh.crt", "mesh.key"] {
            let renewed = first.path(&format!("/root/segue-nodes/n{number}/{file}"));
            copy(&renewed, &machine.path(&format!("/etc/segue/{file}")))?;
        }
    }
    let renewed = wait_for(SETTLE_TIME_MAX, || {
        let now = ends()?;
        Ok(now.iter().zip(&before).all(|(now, before)| now > before).then_some(()))
    })?;
    renewed.with_context(|| format!("not all sidecars use the new certificates: {before:?}, {:?}", ends()))
}

/// Freezes the sidecar, and waits until the watchdog restarts it. The sidecar must not have been restarted before.
fn freeze_sidecar(machine: &Machine) -> Result<()> {
    let state = || machine.run("systemctl show --value --property NRestarts,SubState segue | sort | xargs");
    ensure!(state()? == "0 running\n", "the sidecar has been restarted: {}", state()?);
    machine.run("systemctl kill --kill-who=main --signal=SIGSTOP segue")?;
    let restarted = wait_for(SETTLE_TIME_MAX, || Ok((state()? == "1 running\n").then_some(())))?;
    restarted.context("systemd does not replace a frozen sidecar")
}

/// Removes Segue from all hosts, the master's last, and returns the master. The other servers must still replicate from it, and the
/// Sentinels must report it.
fn remove_segue(machines: &[Machine]) -> Result<&Machine> {
    let (masters, secondaries): (Vec<_>, Vec<_>) = machines.iter().partition(|machine| machine.is_master());
    let master = masters.first().copied().context("there is no master")?;
    for machine in machines {
        let refused =
            machine.run("apt-get -q remove -y segue 2>&1").err().context("the package was removed")?;
        let refused = refused.to_string();
        ensure!(refused.contains("segue leave --config /etc/segue/segue.toml"), "{refused}");
    }
    for machine in secondaries.iter().chain(&masters) {
        machine.segue("leave")?;
    }
    for machine in secondaries.iter().chain(&masters) {
        machine.run("sh /etc/segue/set-up.sh remove && apt-get -q purge -y segue")?;
        let left =
            ["/etc/segue", "/var/lib/segue", "/var/lib/segue-host", "/var/cache/segue", "/usr/bin/segue"]
                .map(|file| machine.path(file));
        ensure!(left.iter().all(|file| !file.exists()), "files are left");
    }
    master.await_secondaries()?;
    for machine in machines {
        let named = machine.named_master()?;
        ensure!(named == master.host.ipv4(), "{}: the Sentinel names {named}", machine.host.ipv4());
    }
    Ok(master)
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let status = Command::new("cp").arg("-r").arg(from).arg(to).status()?;
    ensure!(status.success(), "cannot copy {} to {}", from.display(), to.display());
    Ok(())
}

/// Builds the package, and returns it with a lock that keeps other tests from overwriting it.
fn make_package(symbols: &str) -> Result<(PathBuf, fs::File)> {
    let lock = fs::File::create(workspace().join("target/package.lock"))?;
    lock.lock()?;
    Ok((package::make(Path::new(env!("CARGO_BIN_EXE_segue")), "dev", &["--fast", symbols])?, lock))
}

/// Returns the paths that a package installs.
fn installed_by(package: &Path) -> Result<String> {
    let output = Command::new("dpkg-deb").arg("--contents").arg(package).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
#[ignore = "too long for every change: builds cargo-deb, and packs the debug symbols"]
fn the_package_has_a_stripped_program_with_all_that_belongs_to_it() -> Result<()> {
    let (package, _lock) = make_package("--dbgsym")?;
    let paths = installed_by(&package)?;
    for path in [
        "usr/bin/segue",
        "usr/lib/systemd/system/segue.service",
        "usr/lib/systemd/system/segue-hook@.service",
        "usr/lib/systemd/system/segue-host.socket",
        "usr/share/man/man1/segue.1",
        "usr/share/man/man1/segue-upgrade.1",
        "usr/share/bash-completion/completions/segue",
        "usr/share/zsh/vendor-completions/_segue",
        "usr/share/fish/vendor_completions.d/segue.fish",
        "usr/share/doc/segue/config/upgrade.toml",
        "usr/share/doc/segue/config/grafana-dashboard.json",
        "usr/share/doc/segue/config/prometheus-alerts.yml",
    ] {
        ensure!(paths.contains(path), "the package lacks {path}:\n{paths}");
    }
    let folder = tempfile::tempdir()?;
    let unpacked = Command::new("dpkg-deb").arg("--extract").arg(&package).arg(folder.path()).status()?;
    ensure!(unpacked.success(), "the package can't be unpacked");
    let sections =
        Command::new("readelf").arg("--sections").arg(folder.path().join("usr/bin/segue")).output()?;
    let sections = String::from_utf8(sections.stdout)?;
    ensure!(sections.contains(".text") && !sections.contains(".debug_info"), "{sections}");

    let name = package.file_name().and_then(|name| name.to_str()).context("the package has no name")?;
    let symbols = package.with_file_name(name.replacen("segue", "segue-dbgsym", 1)).with_extension("ddeb");
    let symbols = installed_by(&symbols)?;
    ensure!(symbols.contains("usr/lib/debug/"), "{symbols}");
    Ok(())
}

/// Returns the releases to upgrade to. The sample is Valkey, because that move also replaces the unit, the user and the paths.
fn target_releases() -> Result<Vec<&'static str>> {
    segue_lab::tier::rows(&["valkey-8.1"], &["valkey-8.1", "redis-8.0"])
}

#[test]
#[ignore = "too long for every change: boots three Debian hosts"]
fn apt_hosts_are_upgraded_and_survive_a_reboot() -> Result<()> {
    target_releases()?.into_iter().try_for_each(|release| journey("apt", release))
}

#[test]
#[ignore = "too long for every change: boots three Debian hosts"]
fn dnf_hosts_are_upgraded_and_survive_a_reboot() -> Result<()> {
    target_releases()?.into_iter().try_for_each(|release| journey("dnf", release))
}

#[test]
#[ignore = "too long for every change: boots three Debian hosts"]
fn directories_under_systemd_are_upgraded_and_survive_a_reboot() -> Result<()> {
    target_releases()?.into_iter().try_for_each(|release| journey("directory", release))
}

/// On three hosts of a kind defined in `hosts.sh`: upgrades, rolls back, upgrades again, finalizes, removes Segue and reboots.
fn journey(kind: &str, release: &str) -> Result<()> {
    let (package, lock) = make_package("--no-dbgsym")?;
    let (network, root) = (network(HOSTS + 1)?, debian_root::prepare()?);
    let (clients, hosts) = network.hosts.split_last().context("no host")?;
    let folder = tempfile::tempdir()?;
    let boot = |host: &Host| Machine::boot(host, &root, folder.path().join(host.ipv4()));
    let mut machines = hosts.iter().map(boot).collect::<Result<Vec<_>>>()?;
    machines.iter().try_for_each(|machine| copy(&package, &machine.path("/root/segue.deb")))?;
    drop(lock);
    let first = machines.first().context("no machine")?;
    let begun = Instant::now();
    let tell = |what: &str| println!("{:4} s: {what}", begun.elapsed().as_secs());
    for machine in &machines {
        machine.start_store(kind, &first.host)?;
        machine.run("apt-get -q install -y --no-install-recommends /root/segue.deb")?;
    }
    first.await_secondaries()?;
    let before = machines.iter().map(Machine::settings).collect::<Result<Vec<_>>>()?;
    tell("Segue is installed beside a cluster that runs");
    let addresses = hosts.iter().map(|host| Ok(SocketAddr::new(host.ipv4().parse()?, STORE_PORT)));
    let addresses = addresses.collect::<Result<Vec<_>>>()?;
    let writers = clients.enter(|| Ok(Writers::start(addresses, WRITES_PER_S)))?;

    let options = if kind == "directory" { "--systemd --store-user redis" } else { "" };
    first.run(&format!("cd /root && segue init --store {}:{STORE_PORT} {options}", first.host.ipv4()))?;
    for (number, machine) in (1..).zip(&machines) {
        copy(&first.path(&format!("/root/segue-nodes/n{number}")), &machine.path("/root/segue-init"))?;
        machine.run("sh /root/segue-init/set-up.sh")?;
    }
    let check = format!("check --live --to {release}");
    wait_for(SETTLE_TIME_MAX, || Ok(first.segue(&check).ok()))?
        .with_context(|| format!("{:?}", first.segue(&check)))?;
    tell("all sidecars are set up");
    renew_certificates(&machines)?;
    let start = format!("start --to {release}");
    for (action, release) in
        [(&*start, release), ("rollback", "redis-7.0"), (&start, release), ("finalize", release)]
    {
        first.segue(&format!("upgrade {action} --wait --timeout 5m"))?;
        machines
            .iter()
            .zip(&before)
            .try_for_each(|(machine, before)| machine.assert_unchanged(release, before))?;
        tell(&format!("segue upgrade {action} has ended"));
    }
    freeze_sidecar(first)?;
    wait_for(SETTLE_TIME_MAX, || Ok(first.segue("check --live").ok()))?
        .context("the new sidecar is not ready")?;
    let master = remove_segue(&machines)?.host.clone();
    tell("Segue is removed");
    ensure!(begun.elapsed() < WHOLE_TIME_MAX, "all of it took {:?}", begun.elapsed());
    let history = writers.stop()?;

    for (machine, before) in machines.iter_mut().zip(&before) {
        let disk = folder.path().join(machine.host.ipv4());
        machine.reboot(&root, disk)?;
        machine.assert_unchanged(release, before)?;
    }
    let masters: Vec<_> = machines.iter().filter(|machine| machine.is_master()).collect();
    ensure!(
        masters.iter().map(|machine| machine.host.ipv4()).eq([master.ipv4()]),
        "the roles have changed in the reboot"
    );
    masters[0].await_secondaries()?;
    let lost = master.enter(|| history.lost(STORE_PORT))?;
    println!("{} writes, longest pause {:?}", history.writes.len(), history.longest_pause);
    ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), history.writes.len());
    Ok(())
}
