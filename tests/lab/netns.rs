//! Simulated hosts on a private network, implemented with Linux network namespaces. Each host has its own addresses, firewall rules
//! and loopback interface, and no traffic leaves the network. Requires root, `ip` and `nft`.
//!
//! A thread can enter a host with [`Host::enter`]. Connections and processes that the thread creates then belong to that host, so
//! the lab's servers, sidecars and clients work there unchanged.

use std::{
    env,
    fs::{self, File},
    net::SocketAddr,
    os::fd::AsFd,
    path::PathBuf,
    process::{self, Command},
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::{
    browser::find,
    child::{wait_for, write_script},
    programs::Programs,
    workspace,
};

/// Maximum number of hosts in a network. Their addresses end in 1, 2, and so on.
pub const HOSTS_MAX: u8 = 9;
/// Timeout for the kernel to bring up the interfaces that connect the hosts to the bridge.
const JOIN_TIME_MAX: Duration = Duration::from_secs(20);
/// The required binaries, each with the Debian package that provides it.
const TOOLS: [(&str, &str); 2] = [("ip", "iproute2"), ("nft", "nftables")];
const FETCHED: &str = "target/peers/bin";
/// Name of the nftables table that a host uses to block ports.
const BLOCKED: &str = "segue_lab_blocked";

/// A set of hosts connected by a bridge. The whole network is torn down on drop.
#[derive(Debug)]
pub struct Network {
    /// Name of the namespace that contains the bridge.
    bridge: String,
    pub hosts: Vec<Host>,
}

#[derive(Clone, Debug)]
pub struct Host {
    /// Name of the host's namespace, which is empty for [`Host::LOOPBACK`].
    namespace: String,
    /// The host's number, starting at 1.
    number: u8,
}

/// Fetches `ip` and `nft` if they aren't installed, and makes them available in [`search_path`].
///
/// # Errors
/// The process isn't running as root, or the packages can't be fetched.
pub fn prepare() -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "network namespaces need root");
    for (program, package) in TOOLS.into_iter().filter(|(program, _)| find(program).is_none()) {
        let fetched = Programs::fetch(&workspace().join("target/peers").join(package), &[package])?;
        let command = fetched.command(program)?;
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let words: Vec<_> = words.map(|word| format!("{word:?}")).collect();
        fs::create_dir_all(workspace().join(FETCHED))?;
        let script = format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" "));
        write_script(&workspace().join(FETCHED).join(program), &script)?;
    }
    Ok(())
}

/// Returns `PATH` followed by the directory of the fetched tools.
#[must_use]
pub fn search_path() -> String {
    format!("{}:{}", env::var("PATH").unwrap_or_default(), workspace().join(FETCHED).display())
}

/// Returns the cgroup v2 mount point, if this process can create cgroups under it.
///
/// # Errors
/// The cgroup v2 file system isn't mounted, or isn't writable.
pub fn cgroups() -> Result<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").context("cannot read /proc/self/mounts")?;
    let mounted = mounts.lines().find_map(|line| {
        let mut words = line.split(' ').skip(1);
        let (folder, kind) = (words.next()?, words.next()?);
        (kind == "cgroup2").then(|| PathBuf::from(folder))
    });
    let folder = mounted.context("no cgroup v2 is mounted")?;
    let probe = folder.join(format!("segue-probe-{:016x}", fastrand::u64(..)));
    fs::create_dir(&probe).with_context(|| format!("cannot make a cgroup in {}", folder.display()))?;
    fs::remove_dir(&probe)?;
    Ok(folder)
}

/// Deletes the namespaces of a test process that was killed.
pub fn delete_left_by(test: rustix::process::Pid) {
    let prefix = format!("segue-{}-", test.as_raw_nonzero());
    for entry in fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            let mut delete = Command::new("ip");
            let _stays =
                delete.env("PATH", search_path()).args(["netns", "delete"]).arg(entry.file_name()).status();
        }
    }
}

impl Network {
    /// # Errors
    /// The process isn't running as root, a required tool is missing, or the kernel doesn't support namespaces, bridges or veth
    /// pairs.
    pub fn new(hosts: u8) -> Result<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        ensure!(rustix::process::geteuid().is_root(), "network namespaces need root");
        for (program, _) in TOOLS {
            find(program)
                .with_context(|| format!("{program} is not in PATH; `cargo verify NAME` fetches it"))?;
        }
        ensure!(hosts <= HOSTS_MAX, "at most {HOSTS_MAX} hosts in a network");
        let name = format!("segue-{}-{}", process::id(), NEXT.fetch_add(1, Relaxed));
        let bridge = format!("{name}-bridge");
        let mut network = Self { bridge: bridge.clone(), hosts: Vec::new() };
        add(&bridge)?;
        ip(&format!("-n {bridge} link add bridge type bridge"))?;
        ip(&format!("-n {bridge} link set bridge up"))?;
        for number in 1..=hosts {
            let host = Host { namespace: format!("{name}-{number}"), number };
            add(&host.namespace)?;
            network.hosts.push(host.clone());
            host.join(&bridge)?;
        }
        for host in &network.hosts {
            let joined = wait_for(JOIN_TIME_MAX, || Ok(host.is_joined()?.then_some(())))?;
            joined.with_context(|| format!("host {} is not joined to its network", host.number))?;
        }
        Ok(network)
    }

    /// Disconnects a host from the network, so that packets are dropped in both directions.
    pub fn cut_off(&self, host: &Host) -> Result<()> {
        ip(&format!("-n {} link set host{} down", self.bridge, host.number))
    }

    /// Reconnects a host.
    pub fn rejoin(&self, host: &Host) -> Result<()> {
        ip(&format!("-n {} link set host{} up", self.bridge, host.number))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let namespaces = self.hosts.iter().map(|host| &host.namespace).chain([&self.bridge]);
        for namespace in namespaces {
            // An error can't be reported from here. What remains does no harm, because the next run uses other names.
            drop(ip(&format!("netns delete {namespace}")));
        }
    }
}

impl Host {
    /// The real machine, outside any test namespace, for code that must work both with and without namespaces.
    pub const LOOPBACK: Self = Self { namespace: String::new(), number: 0 };

    /// Returns the host's IPv4 socket address for `port`.
    #[must_use]
    pub fn address(&self, port: u16) -> SocketAddr {
        (if self.namespace.is_empty() { [127, 0, 0, 1] } else { [10, 77, 0, self.number] }, port).into()
    }

    /// Returns the host's IPv4 address, `10.77.0.<number>`, which is in a /24 network.
    #[must_use]
    pub fn ipv4(&self) -> String {
        self.address(0).ip().to_string()
    }

    /// Returns the host's IPv6 address, `fd77::<number>`, which is in a /64 network.
    #[must_use]
    pub fn ipv6(&self) -> String {
        format!("fd77::{}", self.number)
    }

    /// Drops all TCP packets between this host and the others whose source or destination port is `port`.
    pub fn block(&self, port: u16) -> Result<()> {
        let ends = format!("tcp sport {port} drop; tcp dport {port} drop");
        let rules = ["input", "output"]
            .map(|hook| format!("chain {hook} {{ type filter hook {hook} priority 0; {ends}; }};"))
            .concat();
        self.output(Command::new("nft").arg(format!("table inet {BLOCKED} {{ {rules} }}"))).map(drop)
    }

    /// Unblocks all ports.
    pub fn unblock(&self) -> Result<()> {
        self.output(Command::new("nft").args(["delete", "table", "inet", BLOCKED])).map(drop)
    }

    /// Runs a closure on a separate thread inside this host's network namespace.
    ///
    /// # Errors
    /// The namespace can't be entered, or the closure fails.
    pub fn enter<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        if self.namespace.is_empty() {
            return work();
        }
        let entered = || {
            let path = PathBuf::from("/run/netns").join(&self.namespace);
            let namespace = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            work()
        };
        let done = thread::scope(|scope| scope.spawn(entered).join());
        done.unwrap_or_else(|_| Err(anyhow!("the work in host {} panicked", self.number)))
    }

    /// Runs a command on this host, and returns its standard output.
    ///
    /// # Errors
    /// The command can't be started, or fails. The error includes its standard error output.
    pub fn output(&self, command: &mut Command) -> Result<String> {
        self.enter(|| output(command))
    }

    fn join(&self, bridge: &str) -> Result<()> {
        let Self { namespace, number } = self;
        ip(&format!("link add eth0 netns {namespace} type veth peer name host{number} netns {bridge}"))?;
        ip(&format!("-n {bridge} link set host{number} master bridge up"))?;
        ip(&format!("-n {namespace} address add {}/24 dev eth0", self.ipv4()))?;
        ip(&format!("-n {namespace} address add {}/64 dev eth0 nodad", self.ipv6()))?;
        // The kernel would add link-local addresses at an unknown time.
        ip(&format!("-n {namespace} link set eth0 addrgenmode none"))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {namespace} link set eth0 up"))
    }

    fn is_joined(&self) -> Result<bool> {
        let shown =
            output(Command::new("ip").args(["-n", &self.namespace, "-brief", "link", "show", "eth0"]))?;
        Ok(shown.split_whitespace().nth(1) == Some("UP"))
    }
}

/// Creates a network namespace. Calls are serialized, because creating the first namespace also creates the directory that all of
/// them share.
fn add(namespace: &str) -> Result<()> {
    let lock = File::open("/run")?;
    lock.lock()?;
    ip(&format!("netns add {namespace}"))
}

fn ip(arguments: &str) -> Result<()> {
    output(Command::new("ip").args(arguments.split(' '))).map(drop)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if !output.status.success() {
        bail!("{command:?}, {}: {}", output.status, text(&output.stderr));
    }
    Ok(text(&output.stdout))
}
