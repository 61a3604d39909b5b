//! Tests which connections are intercepted: the server's, identified by user or cgroup, but never the sidecar's own.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{Frozen, wait_for, write_script},
    netns::{self, Host},
    sidecar::Sidecar,
};

use crate::lab;

const RULES_TIME_MAX: Duration = Duration::from_secs(20);

/// Returns the number of packets that a rule has matched.
fn counted(host: &Host, rule: &str) -> Result<u64> {
    let rules = host.output(Command::new("nft").args(["list", "ruleset"]))?;
    let comment = format!("comment \"{rule}\"");
    let line = rules.lines().find(|line| line.contains(&comment)).with_context(|| rules.clone())?;
    let packets = line.split("packets ").nth(1).and_then(|rest| rest.split(' ').next());
    Ok(packets.with_context(|| line.to_owned())?.parse()?)
}

/// Rules of an unrelated program that marks all packets and connections on the host, and counts any that lose their mark.
const OTHER_MARKS: &str = "table inet other {
    chain marking {
        type route hook output priority -160; policy accept;
        meta mark set meta mark | 0x4000 ct mark set ct mark | 0x8000
    }
    chain lost {
        type filter hook postrouting priority 200; policy accept;
        meta mark & 0x4000 == 0 counter comment \"packets\"
        ct mark & 0x8000 == 0 counter comment \"connections\"
    }
}";

#[test]
fn marks_of_other_programs_stay() -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    n1.output(Command::new("nft").arg(OTHER_MARKS))?;
    let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
    lab::fill(n1, &master)?;
    let sidecar = lab::sidecar(n1, &lab::config("tproxy", "open", &format!("{}:6379", n2.ipv4()), ""))?;
    lab::follow(n2, &replica, &n1.ipv4())?;
    lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
    lab::replication_link(n1, &sidecar)?;
    for of in ["packets", "connections"] {
        let lost = counted(n1, of)?;
        ensure!(lost == 0, "{lost} {of} lost the mark of another program");
    }
    Ok(())
}

/// The server runs as the sidecar's user, so only the firewall mark tells their connections apart.
#[test]
fn the_sidecars_own_connections_are_not_intercepted() -> Result<()> {
    for (mode, ipv6) in [("redirect", false), ("tproxy", true)] {
        let network = lab::network(2)?;
        let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
        lab::fill(n1, &master)?;
        let peer = if ipv6 { format!("[{}]:6379", n2.ipv6()) } else { format!("{}:6379", n2.ipv4()) };
        let config = lab::config(mode, "open", &peer, "");
        let config = config.replace(&format!("\"{}\"", lab::STORE_USER), "\"0\"");
        let sidecar = lab::sidecar(n1, &config)?;
        lab::follow(n2, &replica, &if ipv6 { n1.ipv6() } else { n1.ipv4() })?;
        lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;

        // No server announced its release, so the sidecar has asked both, including its own.
        let link = lab::replication_link(n1, &sidecar)?;
        ensure!(
            link["dialer"]["release"]["learned"] == "probe",
            "the sidecar did not ask the replica for its release: {mode}: {link:#}"
        );
        ensure!(
            link["listener"]["release"]["learned"] == "probe",
            "the sidecar did not ask its own server for its release: {mode}: {link:#}"
        );
        for family in ["ipv4", "ipv6"] {
            let caught = counted(n1, &format!("outbound {family}"))?;
            ensure!(caught == 0, "{mode}: {caught} of the sidecar's own connections were intercepted");
        }
        ensure!(
            counted(n1, "outbound ours")? > 0,
            "{mode}: the rule for the sidecar's own connections matched none"
        );
        ensure!(
            lab::links(n1, &sidecar)?.len() == 1,
            "{mode}: the sidecar's question for a release became a link"
        );
    }
    Ok(())
}

/// A v2 cgroup. It is removed on drop, so its processes must have exited by then.
struct Cgroup {
    name: String,
    folder: PathBuf,
}

impl Cgroup {
    fn create(name: &str) -> Result<Self> {
        let folder = netns::cgroups()?.join(name);
        fs::create_dir(&folder).with_context(|| format!("cannot create the cgroup {}", folder.display()))?;
        Ok(Self { name: name.to_owned(), folder })
    }

    fn add(&self, pid: u32) -> Result<()> {
        let file = self.folder.join("cgroup.procs");
        fs::write(&file, pid.to_string()).with_context(|| file.display().to_string())
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.folder);
    }
}

/// Installs the rules from a mount namespace with cgroup v2 at `/sys/fs/cgroup`. That is where nft looks for cgroups, but a machine
/// that still uses cgroup v1 mounts other hierarchies there.
fn install_with_cgroups(host: &Host, sidecar: &Sidecar) -> Result<String> {
    let script = "mount -t cgroup2 none /sys/fs/cgroup && exec \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script, "sh", env!("CARGO_BIN_EXE_segue"), "intercept", "install"]);
    host.output(command.arg("--config").arg(sidecar.folder().join("segue.toml")))
}

/// Writes a wrapper script that runs `segue` and its guard in a mount namespace with cgroup v2 at `/sys/fs/cgroup`.
fn segue_with_cgroups(folder: &Path) -> Result<PathBuf> {
    let program = folder.join("segue");
    let script = format!(
        "#!/bin/sh\nexec unshare --mount sh -c 'mount -t cgroup2 none /sys/fs/cgroup && exec \"$@\"' sh {} \"$@\"\n",
        env!("CARGO_BIN_EXE_segue")
    );
    write_script(&program, &script)?;
    Ok(program)
}

/// Suspends the guard that spawned `child`, until the returned value is dropped.
fn freeze_guard(child: u32) -> Result<Frozen> {
    let status = fs::read_to_string(format!("/proc/{child}/status"))?;
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:\t")).context("no parent")?;
    Frozen::new(parent.parse()?)
}

/// A service manager creates a new cgroup each time it starts the server, and none exists before the first start. The guard's own
/// table must pick up the new cgroup too.
#[test]
fn a_store_is_known_by_its_cgroup_after_each_start() -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let master = lab::store(n2, "redis-8.0")?;
    lab::fill(n2, &master)?;
    let name = format!("segue-restarted-{}", std::process::id());
    let config = lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), "")
        .replace(&format!("store_user = \"{}\"", lab::STORE_USER), &format!("store_cgroup = \"{name}\""));
    let folder = tempfile::tempdir()?;
    let program = segue_with_cgroups(folder.path())?;
    let sidecar = n1.enter(|| Sidecar::start(&program, &config))?;
    install_with_cgroups(n1, &sidecar)?;
    ensure!(counted(n1, "outbound ipv4").is_err(), "there is a rule for a cgroup that does not exist");
    let mut standby = lab::await_standby(n1, None)?;
    for start in 1..=2 {
        let cgroup = Cgroup::create(&name)?;
        let store = lab::store_as(n1, "redis-8.0", None)?;
        cgroup.add(store.pid())?;
        let logged = |log: &str| {
            log.matches("the rules for the new cgroup of the server are installed").count() == start
        };
        wait_for(RULES_TIME_MAX, || Ok(logged(&sidecar.log_text()).then_some(())))?
            .with_context(|| format!("start {start}: no rules\n{}", lab::tail(&sidecar.log_text())))?;
        standby = lab::await_standby(n1, Some(standby))?;
        let frozen = freeze_guard(standby)?;
        n1.output(Command::new("nft").args(["flush", "ruleset"]))?;
        lab::follow(n1, &store, &n2.ipv4())?;
        lab::await_link_up(n1, &store, || lab::tail(&sidecar.log_text()))?;
        let link = lab::replication_link(n1, &sidecar)?;
        ensure!(
            link["listen"] == "127.0.0.1:15002",
            "start {start}: the server's connection was not intercepted: {link:#}"
        );
        drop(frozen);
        wait_for(RULES_TIME_MAX, || Ok(counted(n1, "outbound ipv4").ok()))?
            .with_context(|| format!("start {start}: the rules do not come back"))?;
    }
    Ok(())
}

#[test]
fn a_store_is_known_by_its_cgroup() -> Result<()> {
    let network = lab::network(3)?;
    let [n1, n2, n3] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
    let cgroup = Cgroup::create(&format!("segue-test-{}", std::process::id()))?;
    let (master, stranger) = (lab::store(n2, "redis-8.0")?, lab::store(n3, "redis-8.0")?);
    lab::fill(n2, &master)?;
    // The server, the sidecar and this test have the same user, so only the cgroup tells them apart.
    let store = lab::store_as(n1, "redis-8.0", None)?;
    cgroup.add(store.pid())?;
    let config = lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), "").replace(
        &format!("store_user = \"{}\"", lab::STORE_USER),
        &format!("store_cgroup = \"{}\"", cgroup.name),
    );
    let sidecar = n1.enter(|| Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config))?;
    install_with_cgroups(n1, &sidecar)?;

    lab::follow(n1, &store, &n2.ipv4())?;
    lab::await_link_up(n1, &store, || lab::tail(&sidecar.log_text()))?;
    let link = lab::replication_link(n1, &sidecar)?;
    ensure!(
        link["listen"] == "127.0.0.1:15002" && link["listener"]["peer"] == "n2",
        "the server's connection was not intercepted: {link:#}"
    );
    lab::assert_equal((n2, &master), (n1, &store))?;

    let caught = counted(n1, "outbound ipv4")?;
    let answer: String = n1.enter(|| {
        let client = redis::Client::open(format!("redis://{}:6379/", n3.ipv4()))?;
        Ok(redis::cmd("PING").query(&mut client.get_connection()?)?)
    })?;
    ensure!(
        answer == "PONG" && counted(n1, "outbound ipv4")? == caught,
        "a connection from outside of the server's cgroup was intercepted"
    );
    drop((store, stranger));
    Ok(())
}
