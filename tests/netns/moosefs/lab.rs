//! A MooseFS cluster on separate hosts. The first host runs the master, and the last one mounts the file system.

use std::{
    fs::{self, File},
    os::unix::{fs::chown, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    netns::Host,
    programs::Programs,
};
use tempfile::{NamedTempFile, TempDir};

use crate::lab;

/// The Debian suites that ship MooseFS 3.0 and 4.x.
pub const OLD: &str = "bookworm";
pub const NEW: &str = "trixie";

/// Port on which the master accepts chunkservers.
pub const MASTER_PORT: u16 = 9420;
pub const CHUNKSERVER_PORT: u16 = 9422;
/// Timeout for a chunkserver to register, or for a mount to come up.
const STEP_TIME_MAX: Duration = Duration::from_secs(90);
/// The metadata file of a new file system.
const NO_METADATA: &str = "MFSM NEW";
/// Master options that disable the default delay of several minutes before lost copies are replaced.
const MASTER_OPTIONS: &str = "OPERATIONS_DELAY_INIT = 0\nOPERATIONS_DELAY_DISCONNECT = 0\n\
    REPLICATIONS_DELAY_INIT = 0\nREPLICATIONS_DELAY_DISCONNECT = 0\n";

/// Returns the MooseFS binaries from a Debian suite.
pub fn programs(suite: &str) -> Result<Programs> {
    Programs::moosefs(suite)
}

/// A master or a chunkserver. Its data outlives the process, so it can be restarted, possibly as another release.
pub struct Daemon<'a> {
    pub host: &'a Host,
    pub program: &'static str,
    /// Declared before `folder`, so that the process exits before the directory is removed.
    child: Option<ChildProcess>,
    folder: TempDir,
}

impl<'a> Daemon<'a> {
    pub fn master(host: &'a Host) -> Result<Self> {
        let daemon = Self::new(host, "mfsmaster", MASTER_OPTIONS)?;
        daemon.write("metadata.mfs", NO_METADATA)?;
        daemon.write("exports", "* / rw,alldirs,admin,maproot=0:0\n")?;
        daemon.write("topology", "")?;
        Ok(daemon)
    }

    pub fn chunkserver(host: &'a Host, master: &Host) -> Result<Self> {
        let options = format!(
            "MASTER_HOST = {}\nMASTER_RECONNECTION_DELAY = 1\nHDD_LEAVE_SPACE_DEFAULT = 64MiB\n",
            master.ipv4()
        );
        let daemon = Self::new(host, "mfschunkserver", &options)?;
        let disk = daemon.folder.path().join("disk");
        fs::create_dir(&disk)?;
        chown(&disk, Some(lab::STORE_USER), None)?;
        daemon.write("disks", &format!("{}\n", disk.display()))?;
        Ok(daemon)
    }

    fn new(host: &'a Host, program: &'static str, options: &str) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-moosefs-").tempdir()?;
        chown(folder.path(), Some(lab::STORE_USER), None)?;
        let daemon = Self { host, program, child: None, folder };
        let path = daemon.folder.path().display();
        daemon.write(
            "config",
            &format!(
                "DATA_PATH = {path}\nEXPORTS_FILENAME = {path}/exports\nTOPOLOGY_FILENAME = {path}/topology\n\
                 HDD_CONF_FILENAME = {path}/disks\n{options}"
            ),
        )?;
        Ok(daemon)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.folder.path().join(name);
        fs::write(&path, text)?;
        Ok(chown(&path, Some(lab::STORE_USER), None)?)
    }

    pub fn start(&mut self, programs: &Programs) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.folder.path().join("log"))?;
        let mut command = programs.command(self.program)?;
        command.arg("-f").arg("-c").arg(self.folder.path().join("config")).arg("start");
        command.uid(lab::STORE_USER).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(self.host.enter(|| ChildProcess::spawn(&mut command))?);
        Ok(())
    }

    /// Stops the process gracefully, as an operator would. A master saves its metadata before exiting.
    pub fn stop(&mut self) -> Result<()> {
        let status = self.child.take().context("it does not run")?.terminate()?;
        ensure!(status.success(), "{} ended with {status}: {}", self.program, lab::tail(&self.log_text()));
        Ok(())
    }

    /// Waits until the process exits on its own, and returns its exit status.
    pub fn await_end(&mut self) -> Result<ExitStatus> {
        let child = self.child.as_mut().context("it does not run")?;
        let ended = wait_for(STEP_TIME_MAX, || child.exited())?;
        ended.with_context(|| format!("{} still runs: {}", self.program, lab::tail(&self.log_text())))
    }

    pub fn kill(&mut self) -> Result<()> {
        self.child.take().context("it does not run")?.kill().map(drop)
    }

    /// Returns the directory that holds the daemon's config, data and log.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub fn log_text(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Waits until a line containing `words` has been logged at least `times` times.
    pub fn await_logged(&self, words: &str, times: usize) -> Result<()> {
        let logged = wait_for(STEP_TIME_MAX, || Ok((self.logged(words) >= times).then_some(())))?;
        logged.with_context(|| {
            let times_now = self.logged(words);
            let log = lab::tail(&self.log_text());
            format!("{} has logged `{words}` {times_now} times instead of {times}:\n{log}", self.program)
        })
    }

    pub fn logged(&self, words: &str) -> usize {
        self.log_text().lines().filter(|line| line.contains(words)).count()
    }

    /// Returns the names of the files in which a chunkserver keeps its chunks.
    pub fn chunks(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for folder in fs::read_dir(self.folder.path().join("disk"))? {
            let folder = folder?.path();
            if folder.is_dir() {
                for file in fs::read_dir(folder)? {
                    names.push(file?.file_name().to_string_lossy().into_owned());
                }
            }
        }
        names.retain(|name| name.starts_with("chunk_"));
        Ok(names)
    }
}

/// A mount of the file system. A new mount starts with empty caches.
pub struct Mount<'a> {
    host: &'a Host,
    programs: &'a Programs,
    child: ChildProcess,
    folder: TempDir,
}

impl<'a> Mount<'a> {
    pub fn new(host: &'a Host, programs: &'a Programs, master: &Host) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-mount-").tempdir()?;
        let log = NamedTempFile::new()?;
        let start = || {
            let mut command = programs.command("mfsmount")?;
            command.args(["-f", "-H", &master.ipv4()]).arg(folder.path()).stdin(Stdio::null());
            command.stdout(log.reopen()?).stderr(log.reopen()?);
            host.enter(|| ChildProcess::spawn(&mut command))
        };
        let mut child = start()?;
        let mounted = wait_for(STEP_TIME_MAX, || {
            // It gives up if a busy master does not answer at once.
            if child.exited()?.is_some() {
                child = start()?;
            }
            Ok(is_mounted(folder.path())?.then_some(()))
        })?;
        mounted.with_context(|| {
            let log = fs::read_to_string(log.path()).unwrap_or_default();
            format!("MooseFS is not mounted, which needs /dev/fuse:\n{}", lab::tail(&log))
        })?;
        Ok(Self { host, programs, child, folder })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs a MooseFS tool on the given files, and returns its output.
    pub fn run(&self, program: &str, arguments: &[&str], names: &[&str]) -> Result<String> {
        let mut command = self.programs.command(program)?;
        command.args(arguments).args(names.iter().map(|name| self.path(name)));
        command.current_dir(self.folder.path());
        self.host.output(&mut command)
    }

    /// Waits until each of these chunkservers has every chunk of these files.
    ///
    /// MooseFS shows a copy as valid as soon as its replication starts, but only gives the file the chunk's name when it finishes.
    pub fn await_chunks(&self, names: &[&str], chunkservers: [&Daemon<'_>; 2]) -> Result<()> {
        let shown = self.run("mfsfileinfo", &[], names)?;
        let chunks = shown.lines().filter_map(|line| line.trim().strip_prefix("chunk ")?.split(' ').nth(1));
        let files: Vec<_> = chunks.map(|chunk| format!("chunk_{chunk}.mfs")).collect();
        ensure!(!files.is_empty(), "the files have no chunks:\n{shown}");
        let mut found = Vec::new();
        let complete = wait_for(super::MAINTENANCE_TIME_MAX, || {
            found = chunkservers.into_iter().map(Daemon::chunks).collect::<Result<_>>()?;
            Ok(found.iter().all(|found| files.iter().all(|file| found.contains(file))).then_some(()))
        })?;
        complete.with_context(|| format!("{files:?} are not on both chunkservers: {found:?}"))
    }
}

impl Drop for Mount<'_> {
    fn drop(&mut self) {
        // An error can't be reported from here. What hangs on the mount ends when its process does.
        drop(unmount(self.folder.path()));
        drop(self.child.kill());
    }
}

fn is_mounted(path: &Path) -> Result<bool> {
    let mount = format!(" {} ", path.display());
    Ok(fs::read_to_string("/proc/self/mounts")?.contains(&mount))
}

fn unmount(path: &Path) -> Result<()> {
    Command::new("umount").arg("--lazy").arg(path).output()?;
    Ok(())
}
