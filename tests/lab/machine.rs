//! Boots a [Debian root](crate::debian_root) with systemd in namespaces of its own. This requires root.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};

use crate::{
    cgroup::Cgroup,
    child::{ChildProcess, wait_for},
    netns::Host,
    workspace,
};

const BOOT_TIME_MAX: Duration = Duration::from_secs(60);

/// A host that runs systemd. It is shut down on drop.
pub struct Machine {
    pub host: Host,
    /// Process that waits for the machine's init.
    unshare: ChildProcess,
    /// PID of the machine's init process, as seen from outside the machine.
    init: u32,
    /// In a shared cgroup, one machine would delete the cgroup of a unit that another is starting.
    _cgroup: Cgroup,
}

impl Machine {
    pub fn boot(host: &Host, root: &Path, folder: PathBuf) -> Result<Self> {
        let script = workspace().join("tests/netns/packages/boot.sh");
        let cgroup = Cgroup::create()?;
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec unshare "$@""#]).arg(cgroup.path());
        command.args(["--mount", "--pid", "--fork", "--uts", "--ipc", "--cgroup", "--kill-child"]);
        command.arg("bash").arg(script).arg(root).arg(folder).stdin(Stdio::null());
        let unshare = host.enter(|| ChildProcess::spawn(&mut command))?;
        let children = format!("/proc/{0}/task/{0}/children", unshare.pid());
        let init = wait_for(BOOT_TIME_MAX, || {
            Ok(fs::read_to_string(&children)?.split_whitespace().next().map(str::parse).transpose()?)
        })?;
        let machine =
            Self { host: host.clone(), unshare, init: init.context("there is no init")?, _cgroup: cgroup };
        let has_booted = || {
            // Some units of a real machine fail here.
            let state = machine.run("systemctl is-system-running || :").unwrap_or_default();
            Ok(["running", "degraded"].contains(&state.trim()).then_some(()))
        };
        wait_for(BOOT_TIME_MAX, has_booted)?.context("systemd does not come up")?;
        Ok(machine)
    }

    pub fn reboot(&mut self, root: &Path, folder: PathBuf) -> Result<()> {
        // logind refuses a shutdown while apt installs, so this goes to systemd itself.
        let _cut_off = self.run("systemctl start --no-block --job-mode=replace-irreversibly poweroff.target");
        wait_for(BOOT_TIME_MAX, || self.unshare.exited())?.context("the machine does not shut down")?;
        *self = Self::boot(&self.host, root, folder)?;
        Ok(())
    }

    /// Simulates a power cut by killing all processes. The network namespace survives, so its rules are cleared separately.
    pub fn cut_power(&mut self) -> Result<()> {
        self.unshare.kill()?;
        let is_off = || Ok((!Path::new(&format!("/proc/{}/root/etc", self.init)).exists()).then_some(()));
        wait_for(BOOT_TIME_MAX, is_off)?.context("the machine stays on")?;
        let status = self.host.enter(|| Ok(Command::new("nft").args(["flush", "ruleset"]).status()?))?;
        ensure!(status.success(), "the rules stay");
        Ok(())
    }

    /// Creates the user `admin`, with SSH key login and sudo access. Returns the host's line for `known_hosts`.
    pub fn admit(&self, key: &str) -> Result<String> {
        let host_key = self.run(&format!(
            "useradd -m admin && mkdir ~admin/.ssh && echo '{key}' >~admin/.ssh/authorized_keys && usermod -p '*' admin && \
             echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin && echo \"127.0.1.1 $(hostname)\" >>/etc/hosts && \
             systemctl --quiet enable --now ssh && cat /etc/ssh/ssh_host_ed25519_key.pub"
        ))?;
        Ok(format!("{} {host_key}", self.host.ipv4()))
    }

    /// Runs a shell command on the machine, and returns what it prints.
    pub fn run(&self, command: &str) -> Result<String> {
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

    /// Returns the path at which one of the machine's files is visible from outside.
    #[must_use]
    pub fn path(&self, file: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{file}", self.init))
    }
}
