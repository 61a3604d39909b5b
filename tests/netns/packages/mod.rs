//! Debian hosts with Redis, its sentinels and Segue from packages: from `segue init` over an upgrade and back to the removal of
//! Segue, without a file written by hand.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes::Writers,
    child::{ChildProcess, wait_for},
    netns::Host,
    package, workspace,
};
use serde_json::Value;

use crate::lab::{STORE_PORT, network};

const HOSTS: u8 = 3;
const BOOT_TIME_MAX: Duration = Duration::from_secs(60);
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);
/// Longest time from the installation of the package to its removal.
const WHOLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
const WRITES_PER_S: u32 = 500;
const CONFIG: &str = "/etc/segue/segue.toml";
/// Hook that installs the packages of a release.
const INSTALL_HOOK: &str = "/etc/segue/hooks/install";

/// A host that runs systemd. It is ended when this value is dropped.
struct Machine {
    host: Host,
    /// Process that waits for the machine's init.
    _unshare: ChildProcess,
    /// The machine's init, as this host sees it.
    init: u32,
}

impl Machine {
    fn boot(host: &Host, root: &Path, folder: PathBuf) -> Result<Self> {
        let script = workspace().join("tests/netns/packages/boot.sh");
        let mut command = Command::new("unshare");
        command.args(["--mount", "--pid", "--fork", "--uts", "--ipc", "--cgroup", "--kill-child"]);
        command.arg("bash").arg(script).arg(root).arg(folder).stdin(Stdio::null());
        let unshare = host.enter(|| ChildProcess::spawn(&mut command))?;
        let children = format!("/proc/{0}/task/{0}/children", unshare.pid());
        let init = wait_for(BOOT_TIME_MAX, || {
            Ok(fs::read_to_string(&children)?.split_whitespace().next().map(str::parse).transpose()?)
        })?;
        let machine = Self { host: host.clone(), _unshare: unshare, init: init.context("there is no init")? };
        let has_booted = || {
            // Some units of a real machine fail here.
            let state = machine.run("systemctl is-system-running || :").unwrap_or_default();
            Ok(["running", "degraded"].contains(&state.trim()).then_some(()))
        };
        wait_for(BOOT_TIME_MAX, has_booted)?.context("systemd does not come up")?;
        Ok(machine)
    }

    /// Runs a shell command on the machine, and returns what it prints.
    fn run(&self, command: &str) -> Result<String> {
        let mut enter = Command::new("nsenter");
        enter.args([
            "--target",
            &self.init.to_string(),
            "--mount",
            "--pid",
            "--uts",
            "--ipc",
            "--cgroup",
            "--net",
        ]);
        enter.args(["env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "sh", "-c", command]);
        let output = enter.stdin(Stdio::null()).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        ensure!(output.status.success(), "{}: {command}: {printed}{errors}", self.host.ipv4());
        Ok(printed)
    }

    fn segue(&self, words: &str) -> Result<String> {
        self.run(&format!("segue {words} --config {CONFIG}"))
    }

    /// Returns where this host sees a file of the machine.
    fn path(&self, file: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{file}", self.init))
    }

    /// Starts the store and its sentinel with the files of the packages. The first host's store is the master.
    fn start_store(&self, master: &Host) -> Result<()> {
        let (own, master) = (self.host.ipv4(), master.ipv4());
        let replicaof = if own == master {
            String::new()
        } else {
            format!("echo 'replicaof {master} {STORE_PORT}' >>redis.conf;")
        };
        self.run(&format!(
            "cd /etc/redis && sed -i 's/^bind .*/bind {own} 127.0.0.1/; s/^protected-mode .*/protected-mode no/; \
             s/^sentinel monitor .*/sentinel monitor mymaster {master} {STORE_PORT} 2/' redis.conf sentinel.conf && \
             {replicaof} systemctl enable --now redis-server redis-sentinel || {{ journalctl --no-pager | tail -n 30; exit 1; }}"
        ))
        .map(drop)
    }

    fn release(&self) -> Result<String> {
        self.run("redis-cli info server | sed -n 's/^redis_version://p'")
            .map(|version| version.trim().to_owned())
    }

    fn is_master(&self) -> bool {
        self.run("redis-cli role | head -n 1").is_ok_and(|role| role.trim() == "master")
    }

    /// Waits until all other stores follow this one.
    fn await_secondaries(&self) -> Result<()> {
        let mut replication = String::new();
        let followed = wait_for(SETTLE_TIME_MAX, || {
            replication = self.run("redis-cli info replication")?;
            let secondaries = replication.matches("state=online").count();
            Ok((secondaries == usize::from(HOSTS) - 1).then_some(()))
        })?;
        followed.with_context(|| format!("the secondaries do not follow the master: {replication}"))
    }

    /// Returns the address to which the sentinel of this host leads clients.
    fn named_master(&self) -> Result<String> {
        let named = self.run("redis-cli -p 26379 sentinel get-master-addr-by-name mymaster")?;
        Ok(named.lines().next().unwrap_or_default().to_owned())
    }

    /// Returns when the sidecar's certificate for the mesh ends, in seconds since the epoch.
    fn certificate_end(&self) -> Result<i64> {
        let status: Value = serde_json::from_str(&self.segue("status --json")?)?;
        let mut certificates = status["certificates"].as_array().into_iter().flatten();
        let own = certificates.find(|end| end["table"] == "mesh" && end["key"] == "certificate_file");
        own.and_then(|end| end["ends_at_unix_s"].as_i64()).context("the status lacks the certificate's end")
    }
}

/// Makes new certificates on the first host, copies them to all as the command says, and waits until the sidecars use them.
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

/// Begins an upgrade that `broken` can't install. It pauses, and the operator reads what the hook itself has said.
fn begin_with_a_broken_hook(first: &Machine, broken: &Machine) -> Result<()> {
    const WORDS: &str = "the mirror is closed for repairs";
    let refusal = format!("case $1 in redis-8*) echo {WORDS} >&2; exit 1 ;; esac");
    broken.run(&format!("sed -i.good '2i {refusal}' {INSTALL_HOOK}"))?;
    let paused = first.segue("upgrade start --to redis-8.0 --wait --timeout 5m").err();
    let paused = paused.context("the upgrade does not pause, although a hook fails")?;
    let explained = first.segue("upgrade explain")?;
    ensure!(explained.contains(WORDS), "the hook's own words are missing: {explained}\n{paused}");
    broken.run(&format!("mv {INSTALL_HOOK}.good {INSTALL_HOOK}")).map(drop)
}

/// Removes Segue from all hosts, the master's last, and returns the master. The others must follow it, and the sentinels name it.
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
        let left = ["/etc/segue", "/var/lib/segue", "/usr/bin/segue"].map(|file| machine.path(file));
        ensure!(left.iter().all(|file| !file.exists()), "files are left");
    }
    master.await_secondaries()?;
    for machine in machines {
        let named = machine.named_master()?;
        ensure!(named == master.host.ipv4(), "{}: the sentinel names {named}", machine.host.ipv4());
    }
    Ok(master)
}

/// Returns a root that has been made before, or makes it.
fn root() -> Result<PathBuf> {
    let root = workspace().join("target/debian-root");
    if !root.exists() {
        let script = workspace().join("tests/netns/packages/root.sh");
        let output = Command::new("sh").arg(script).arg(&root).stdin(Stdio::null()).output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "no Debian root (this needs debootstrap and a mirror): {errors}");
    }
    Ok(root)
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

#[test]
#[ignore = "too long for every change: makes a Debian root, and installs packages 13 times"]
fn a_cluster_from_packages_is_upgraded_and_left_without_a_file_written_by_hand() -> Result<()> {
    let (network, root) = (network(HOSTS + 1)?, root()?);
    let (clients, hosts) = network.hosts.split_last().context("no host")?;
    let folder = tempfile::tempdir()?;
    let boot = |host: &Host| Machine::boot(host, &root, folder.path().join(host.ipv4()));
    let machines = hosts.iter().map(boot).collect::<Result<Vec<_>>>()?;
    let first = machines.first().context("no machine")?;
    let (package, _lock) = make_package("--no-dbgsym")?;
    let begun = Instant::now();
    let tell = |what: &str| println!("{:4} s: {what}", begun.elapsed().as_secs());
    for machine in &machines {
        machine.start_store(&first.host)?;
        copy(&package, &machine.path("/root/segue.deb"))?;
        machine.run("apt-get -q install -y --no-install-recommends /root/segue.deb")?;
    }
    first.await_secondaries()?;
    tell("Segue is installed beside a cluster that runs");
    let addresses = hosts.iter().map(|host| Ok(SocketAddr::new(host.ipv4().parse()?, STORE_PORT)));
    let addresses = addresses.collect::<Result<Vec<_>>>()?;
    let writers = clients.enter(|| Ok(Writers::start(addresses, WRITES_PER_S)))?;

    first.run(&format!("cd /root && segue init --store {}:{STORE_PORT}", first.host.ipv4()))?;
    for (number, machine) in (1..).zip(&machines) {
        copy(&first.path(&format!("/root/segue-nodes/n{number}")), &machine.path("/root/segue-init"))?;
        machine.run("sh /root/segue-init/set-up.sh")?;
    }
    let ready = || Ok(first.segue("check --live").ok());
    wait_for(SETTLE_TIME_MAX, ready)?.with_context(|| format!("{:?}", first.segue("check --live")))?;
    tell("all sidecars are set up");
    renew_certificates(&machines)?;
    tell("all sidecars have new certificates");
    begin_with_a_broken_hook(first, machines.last().context("no machine")?)?;
    tell("segue upgrade start has paused because of a broken hook");
    for (action, release) in
        [("resume", "8.0."), ("rollback", "7.0."), ("start --to redis-8.0", "8.0."), ("finalize", "8.0.")]
    {
        first.segue(&format!("upgrade {action} --wait --timeout 5m"))?;
        for machine in &machines {
            let found = machine.release()?;
            ensure!(found.starts_with(release), "{action}: {} runs {found}", machine.host.ipv4());
        }
        tell(&format!("segue upgrade {action} has ended"));
    }

    let master = remove_segue(&machines)?;
    tell("Segue is removed");
    ensure!(begun.elapsed() < WHOLE_TIME_MAX, "all of it took {:?}", begun.elapsed());
    let history = writers.stop()?;
    let lost = master.host.enter(|| history.lost(STORE_PORT))?;
    println!("{} writes, longest pause {:?}", history.writes.len(), history.longest_pause);
    ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost", lost.len(), history.writes.len());
    Ok(())
}
