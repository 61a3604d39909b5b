//! Inspects running processes through `/proc`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use segue_base::{
    net::listening::accepts,
    procfs::{Stat, TcpSocket, TcpState, available_bytes, original_path, tcp_sockets},
};

use crate::{
    account::Account,
    systemd::{Unit, running_services},
};

/// Identifies a process by its PID and start time, which guards against PID reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: i32,
    started: u64,
}

impl Process {
    /// Returns the process with this ID, unless it has exited.
    #[must_use]
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self { pid, started: Stat::of(pid)?.started })
    }

    pub fn all() -> impl Iterator<Item = Self> {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| Self::of(entry.file_name().to_str()?.parse().ok()?))
    }

    /// Finds the process that is listening on a TCP port in this network namespace. If several do, on different addresses, only
    /// the one with the PID `hint` is returned.
    #[must_use]
    pub fn listening(port: u16, hint: Option<i32>) -> Option<Self> {
        let hinted = hint.and_then(Self::of).filter(|process| !process.bound_ips(port).is_empty());
        hinted.or_else(|| Self::listening_at(&[], port))
    }

    /// Finds the process that has all sockets which [`is_listened_at`] looks for.
    #[must_use]
    pub fn listening_at(ips: &[IpAddr], port: u16) -> Option<Self> {
        let sockets = listeners_at(ips, port);
        if sockets.is_empty() {
            return None;
        }
        Self::all().find(|process| {
            let mut missing = sockets.clone();
            process.files().any(|(_, file)| missing.remove(&file).is_some() && missing.is_empty())
        })
    }

    /// Returns the addresses to which the process has bound a listener on `port`, including wildcards.
    #[must_use]
    pub fn bound_ips(self, port: u16) -> Vec<IpAddr> {
        let sockets = listeners_at(&[], port);
        self.files().filter_map(|(_, file)| sockets.get(&file).map(SocketAddr::ip)).collect()
    }

    /// Returns the TCP addresses at which the process can be reached in this network namespace.
    #[must_use]
    pub fn addresses(self) -> Vec<SocketAddr> {
        let sockets = listeners();
        self.files().filter_map(|(_, file)| sockets.get(&file).copied()).map(connectable).collect()
    }

    #[must_use]
    pub fn runs(self) -> bool {
        Self::of(self.pid) == Some(self)
    }

    #[must_use]
    pub fn parent(self) -> Option<Self> {
        Self::of(self.status("PPid")?.parse().ok()?)
    }

    /// Returns the value of a field in `/proc/PID/status`.
    pub(crate) fn status(self, name: &str) -> Option<String> {
        status_field(&self.read("status"), name).map(str::to_owned)
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// The process belongs to another user.
    pub fn terminate(self) -> Result<()> {
        let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.runs()) else { return Ok(()) };
        kill_process(pid, Signal::TERM).with_context(|| format!("cannot stop process {}", self.pid))
    }

    /// Sends SIGKILL.
    ///
    /// # Errors
    /// The process belongs to another user.
    pub fn kill(self) -> Result<()> {
        let Some(pid) = Pid::from_raw(self.pid).filter(|_| self.runs()) else { return Ok(()) };
        kill_process(pid, Signal::KILL).with_context(|| format!("cannot kill process {}", self.pid))
    }

    fn path(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    pub(crate) fn read(self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    /// Reads a symlink in the process's `/proc` directory, such as `cwd`, `exe` or `fd/N`.
    #[must_use]
    pub fn link(self, name: &str) -> Option<PathBuf> {
        fs::read_link(self.path(name)).ok()
    }

    /// Returns the path from which the process was started. An update may have replaced or deleted that file.
    #[must_use]
    pub fn binary(self) -> Option<PathBuf> {
        self.link("exe").map(original_path)
    }

    /// Returns the device and inode of the binary that the process would run if it were restarted.
    #[must_use]
    pub fn program(self) -> Option<(u64, u64)> {
        let binary = self.binary()?;
        let path = binary.to_str()?;
        let file = fs::metadata(self.path(&format!("root{path}"))).ok().filter(fs::Metadata::is_file)?;
        Some((file.dev(), file.ino()))
    }

    /// Returns the contents of `/proc/PID/cmdline` as one string: the command line, or the process title if the process has set
    /// one.
    #[must_use]
    pub fn title(self) -> String {
        self.read("cmdline").replace('\0', " ")
    }

    /// Returns the command line, split into arguments.
    #[must_use]
    pub fn words(self) -> Vec<String> {
        self.read("cmdline").split_terminator('\0').map(str::to_owned).collect()
    }

    /// Returns the process's environment variables. The result is empty if the process title has overwritten them.
    #[must_use]
    pub fn environment(self) -> BTreeMap<String, String> {
        let text = self.read("environ");
        let variables = text.split('\0').filter_map(|variable| variable.split_once('='));
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// Returns the user that the process runs as.
    ///
    /// # Errors
    /// The process has exited.
    pub fn account(self) -> Result<Account> {
        let status = self.read("status");
        let numbers = |name: &str| -> Vec<u32> {
            let field = status_field(&status, name).unwrap_or_default();
            field.split_whitespace().filter_map(|number| number.parse().ok()).collect()
        };
        let effective =
            |name| numbers(name).get(1).copied().with_context(|| format!("process {} has exited", self.pid));
        Ok(Account { uid: effective("Uid")?, gid: effective("Gid")?, groups: numbers("Groups") })
    }

    /// Returns the process's hard limit on open files.
    #[must_use]
    pub fn files_max(self) -> Option<u64> {
        let limits = self.read("limits");
        limits
            .lines()
            .find_map(|line| line.strip_prefix("Max open files"))?
            .split_whitespace()
            .nth(1)?
            .parse()
            .ok()
    }

    /// Returns the name of the systemd service whose cgroup contains the process.
    #[must_use]
    pub fn service(self) -> Option<String> {
        let groups = self.read("cgroup");
        let groups = groups.lines().filter(|line| line.starts_with("0::") || line.contains(":name=systemd:"));
        groups
            .rev()
            .find_map(|group| group.rsplit('/').find(|part| part.ends_with(".service")))
            .map(str::to_owned)
    }

    /// Returns the current offset and the size of the first open file that matches `is_wanted`.
    pub fn position(self, is_wanted: impl Fn(&Path) -> bool) -> Option<(u64, u64)> {
        let (number, _) = self.files().find(|(_, file)| is_wanted(file))?;
        let info = self.read(&format!("fdinfo/{number}"));
        let position = info.lines().find_map(|line| line.strip_prefix("pos:"))?.trim().parse().ok()?;
        Some((position, fs::metadata(self.path(&format!("fd/{number}"))).ok()?.len()))
    }

    /// Returns the descriptor number and path of each open file.
    fn files(self) -> impl Iterator<Item = (String, PathBuf)> {
        let entries = fs::read_dir(self.path("fd")).into_iter().flatten().flatten();
        entries.filter_map(|entry| {
            Some((entry.file_name().into_string().ok()?, fs::read_link(entry.path()).ok()?))
        })
    }
}

fn status_field<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
}

/// Returns whether any socket is listening on this TCP port.
#[must_use]
pub fn is_listened_on(port: u16) -> bool {
    listening_ports().contains(&port)
}

/// Returns whether a socket is listening on this TCP port at one of `ips`, or at any address if there are none.
#[must_use]
pub fn is_listened_at(ips: &[IpAddr], port: u16) -> bool {
    !listeners_at(ips, port).is_empty()
}

/// Returns the TCP ports that have a listener. Each call makes the kernel walk its whole table of connections.
#[must_use]
pub fn listening_ports() -> BTreeSet<u16> {
    listeners().values().map(SocketAddr::port).collect()
}

/// Returns the address of each listening TCP socket, keyed by the `socket:[inode]` name that it has in `/proc/PID/fd`.
fn listeners() -> BTreeMap<PathBuf, SocketAddr> {
    let listener = |TcpSocket { local, inode, .. }| (format!("socket:[{inode}]").into(), local);
    tcp_sockets(TcpState::Listening).unwrap_or_default().into_iter().map(listener).collect()
}

fn listeners_at(ips: &[IpAddr], port: u16) -> BTreeMap<PathBuf, SocketAddr> {
    let overlaps = |bound: SocketAddr| {
        let mut wanted = ips.iter().map(|ip| SocketAddr::new(*ip, port));
        ips.is_empty() || wanted.any(|wanted| accepts(bound, wanted) || accepts(wanted, bound))
    };
    let mut sockets = listeners();
    sockets.retain(|_, bound| bound.port() == port && overlaps(*bound));
    sockets
}

fn connectable(bound: SocketAddr) -> SocketAddr {
    let ip = match bound.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, bound.port())
}

/// Returns the local address of each established TCP connection to one of `ports`, keyed by its remote address. A client may use
/// that same address for its connections to other ports.
#[must_use]
pub fn local_ends(ports: &[u16]) -> BTreeMap<SocketAddr, SocketAddr> {
    tcp_sockets(TcpState::Established)
        .into_iter()
        .flatten()
        .filter(|socket| ports.contains(&socket.local.port()))
        .map(|socket| (socket.remote, socket.local))
        .collect()
}

/// Returns how much more memory a process that has `resident_bytes` could get from its host and its control groups.
#[must_use]
pub fn spare_bytes(pid: u64, resident_bytes: u64) -> Option<u64> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_else(|_| groups_of_unit(pid));
    let limit = memory_limit(Path::new("/sys/fs/cgroup"), &groups);
    available_bytes().into_iter().chain(limit.map(|limit| limit.saturating_sub(resident_bytes))).min()
}

/// Queries systemd for the control groups of a process that `ProtectProc=` hides, in the form of `/proc/PID/cgroup`. The answer is
/// cached, because the same server is examined every few seconds.
fn groups_of_unit(pid: u64) -> String {
    static KNOWN: Mutex<Option<(u64, String)>> = Mutex::new(None);
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if known.as_ref().is_none_or(|(own, _)| *own != pid) {
        let unit = Unit::with_main_process(pid, &running_services());
        let group = unit.and_then(|unit| unit.property("ControlGroup").ok());
        *known = group.map(|group| (pid, format!("0::{group}\n1:memory:{group}")));
    }
    known.as_ref().map(|(_, groups)| groups.clone()).unwrap_or_default()
}

/// Returns the lowest memory limit of the control groups in a `/proc/PID/cgroup`, and of their parents.
fn memory_limit(root: &Path, groups: &str) -> Option<u64> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let (hierarchy, group, name) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("", group, "memory.max"),
            [_, "memory", group] => ("memory", group, "memory.limit_in_bytes"),
            _ => continue,
        };
        files.extend(
            Path::new(group.trim_start_matches('/'))
                .ancestors()
                .map(|group| root.join(hierarchy).join(group).join(name)),
        );
    }
    files.into_iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_behind_a_port_is_found_whatever_the_hint_says() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let own = Process::listening(port, Some(1)).unwrap();
        assert!(own.addresses().contains(&listener.local_addr().unwrap()) && own.runs());
        assert_eq!(own.account().unwrap().uid, Account::own().uid);
        assert!(!Process { started: own.started + 1, ..own }.runs());
    }

    #[test]
    fn the_memory_limit_of_a_slice_applies_to_its_units() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("db.slice/db.service")).unwrap();
        fs::write(root.path().join("db.slice/db.service/memory.max"), "max\n").unwrap();
        fs::write(root.path().join("db.slice/memory.max"), "4096\n").unwrap();
        assert_eq!(memory_limit(root.path(), "0::/db.slice/db.service\n"), Some(4096));
        assert_eq!(memory_limit(root.path(), "0::/other.service\n"), None);
    }
}
