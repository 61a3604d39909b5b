//! An isolated machine for running a container engine, with its own namespaces of every kind and no outbound route. Requires root
//! and cgroup v2.
//!
//! Root in the sandbox maps to an unprivileged user on the host, so the daemons inside can't change the host's settings.

use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::chown,
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::{
    cgroup::Cgroup,
    child::{ChildProcess, wait_for},
    read_log, tail,
};

/// The host UID that the sandbox's root user maps to.
pub const ROOT: u32 = 3_000_000;
const START_TIME_MAX: Duration = Duration::from_secs(240);

/// A running sandbox. Dropping it kills all of its processes.
pub struct Sandbox {
    /// The parent of the sandbox's init process. It is in all of the sandbox's namespaces except the PID namespace.
    parent: ChildProcess,
    _cgroup: Cgroup,
    dir: TempDir,
}

impl Sandbox {
    /// Starts a sandbox that runs `node.sh` in `dir` as its init process, with `tools` mounted under that directory. The script
    /// creates the file `ready` on success, or lists the daemons that exited in the file `failed`.
    pub fn start(dir: TempDir, tools: &Path, variables: &[(&str, &str)]) -> Result<Self> {
        let at = dir.path();
        let cgroup = Cgroup::create()?;
        for owned in [at, cgroup.path()] {
            let entries = fs::read_dir(owned)?.flatten().map(|entry| entry.path());
            entries.chain([owned.to_owned()]).try_for_each(|path| chown(path, Some(ROOT), Some(ROOT)))?;
        }

        // The host's root mounts the tools, because the node's may not be able to enter the workspace. The node begins once it has
        // read a line, which is sent when its users are mapped.
        let script = "mkdir tools && mount --bind \"$1\" tools && echo $$ >\"$2/cgroup.procs\" && exec unshare --user --keep-caps sh -c '\
             read -r _ && exec setpriv --reuid=0 --regid=0 --clear-groups \
             unshare --mount --net --pid --uts --ipc --cgroup --mount-proc --fork --kill-child sh node.sh'";
        let (reader, mut go) = std::io::pipe()?;
        let log = File::create(at.join("node.log"))?;
        let mut start = Command::new("unshare");
        start
            .args(["--mount", "sh", "-c", script, "sh"])
            .args([tools, cgroup.path()])
            .current_dir(at)
            .env_clear();
        start.env(
            "PATH",
            format!(
                "{0}/tools/usr/bin:{0}/tools/usr/sbin:{0}/tools/net:/usr/sbin:/usr/bin:/sbin:/bin",
                at.display()
            ),
        );
        start.env("HOME", at).envs(variables.iter().copied());
        let parent = ChildProcess::spawn(start.stdin(reader).stdout(log.try_clone()?).stderr(log))?;
        let sandbox = Self { parent, _cgroup: cgroup, dir };

        let map =
            |name: &str| fs::write(format!("/proc/{}/{name}", sandbox.pid()), format!("0 {ROOT} 65536"));
        wait_for(START_TIME_MAX, || Ok(map("uid_map").ok()))?.context("the node has no user namespace")?;
        map("gid_map").and_then(|()| go.write_all(b"\n"))?;
        let has = |file: &str| sandbox.dir().join(file).exists();
        wait_for(START_TIME_MAX, || Ok((has("ready") || has("failed")).then_some(())))?;
        ensure!(has("ready"), "the node does not start:\n{}", sandbox.logs());
        Ok(sandbox)
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn pid(&self) -> u32 {
        self.parent.pid()
    }

    /// Returns the last lines of each daemon's log.
    fn logs(&self) -> String {
        let files = fs::read_dir(self.dir()).into_iter().flatten().flatten().map(|entry| entry.path());
        let logs = files.filter(|file| file.extension().is_some_and(|extension| extension == "log"));
        logs.map(|log| format!("{}:\n{}\n", log.display(), tail(&read_log(&log)))).collect()
    }
}
