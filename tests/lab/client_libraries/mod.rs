//! Test clients built on real client libraries. Each runs in its own process and writes continuously.
//!
//! The programs in this directory take the arguments `sentinels GROUP HOST:PORT …` or `cluster - HOST:PORT …`. They write keys
//! sequentially, retrying each write until it is acknowledged. On SIGTERM, they read all keys back and print a JSON summary: how
//! many were written, how many are missing, and the longest gap between two acknowledged writes. With `link - HOST:PORT`, they
//! never retry, and fail on the first error.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use tempfile::TempDir;

use crate::{child::ChildProcess, netns::Host, node_js, programs::Programs, workspace};

const FROM_PYPI: [&str; 4] = ["celery==5.7.0", "kombu[redis]==5.7.0", "redis==8.2.1", "rq==3.1.0"];
const FROM_NPM: [&str; 2] = ["ioredis@6", "bullmq@6"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// The Python client redis-py, installed from Debian.
    RedisPy,
    /// The Node.js client ioredis, installed with npm, which must be available.
    Ioredis,
    /// The Go client redigo with its Sentinel and cluster packages, installed from Debian along with the compiler.
    Redigo,
    /// redis-py, Celery and RQ from PyPI. They can only connect through a link.
    PythonJobs,
    /// ioredis and BullMQ from npm. They can only connect through a link.
    NodeJobs,
}

impl Library {
    pub const ALL: [Self; 3] = [Self::RedisPy, Self::Ioredis, Self::Redigo];

    /// Fetches the test client's dependencies, and returns the command that runs it.
    fn command(self, folder: &Path) -> Result<Command> {
        let sources = workspace().join("tests/lab/client_libraries");
        match self {
            Self::RedisPy => {
                let root = Programs::redis_py()?;
                let mut command = Command::new("python3");
                command.env("PYTHONPATH", root.root().join("usr/lib/python3/dist-packages"));
                command.env("PYTHONDONTWRITEBYTECODE", "1").arg(sources.join("redis_py.py"));
                Ok(command)
            }
            Self::PythonJobs => {
                let packages = Programs::unpack_once(&package_folder("pypi", &FROM_PYPI), |_, root| {
                    install(
                        Command::new("python3")
                            .args(["-m", "pip", "install", "--quiet", "--target"])
                            .arg(root)
                            .args(FROM_PYPI),
                    )
                })?;
                let mut command = Command::new("python3");
                command
                    .env("PYTHONPATH", std::env::join_paths([packages.root(), &sources])?)
                    .current_dir(folder);
                command.env("PYTHONDONTWRITEBYTECODE", "1").arg(sources.join("jobs.py"));
                Ok(command)
            }
            Self::Ioredis | Self::NodeJobs => {
                node_js::require()?;
                let packages = Programs::unpack_once(&package_folder("npm", &FROM_NPM), |_, root| {
                    install(
                        Command::new("npm")
                            .args(["install", "--silent", "--no-fund", "--no-audit", "--prefix"])
                            .arg(root)
                            .args(FROM_NPM),
                    )
                })?;
                let mut command = Command::new("node");
                command.env("NODE_PATH", packages.root().join("node_modules"));
                command.arg(sources.join(if self == Self::Ioredis { "ioredis.js" } else { "jobs.js" }));
                Ok(command)
            }
            Self::Redigo => Ok(Command::new(build_redigo(&sources.join("redigo/main.go"), folder)?)),
        }
    }
}

/// How a client library finds the master for a key.
#[derive(Clone, Debug)]
pub enum Access<'a> {
    /// The client queries Sentinels. Holds the master's name and the Sentinels' addresses.
    Sentinels(&'a str, Vec<SocketAddr>),
    /// The client connects to these nodes of a Redis Cluster.
    Cluster(Vec<SocketAddr>),
    /// The client connects to a link configured with `to = "master"`.
    Link(SocketAddr),
}

/// A running test client, which writes until [`LibraryWriter::stop`] is called.
#[derive(Debug)]
pub struct LibraryWriter {
    pub library: Library,
    process: ChildProcess,
    folder: TempDir,
}

/// The summary that a test client reports about its writes.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Written {
    pub written: u64,
    /// Number of acknowledged writes that could not be read back.
    pub missing: u64,
    longest_pause_ms: u64,
}

impl Written {
    #[must_use]
    pub const fn longest_pause(&self) -> Duration {
        Duration::from_millis(self.longest_pause_ms)
    }
}

impl LibraryWriter {
    /// Starts the test client on `host`. The library is fetched from the caller's network namespace.
    ///
    /// # Errors
    /// The library can't be fetched, or the client fails to start.
    pub fn start(library: Library, access: &Access<'_>, host: &Host) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("segue-library-").tempdir()?;
        let mut command = library.command(folder.path())?;
        let (way, group, addresses) = match access {
            Access::Sentinels(group, addresses) => ("sentinels", *group, &addresses[..]),
            Access::Cluster(addresses) => ("cluster", "-", &addresses[..]),
            Access::Link(address) => ("link", "-", std::slice::from_ref(address)),
        };
        command.args([way, group]).args(addresses.iter().map(ToString::to_string)).stdin(Stdio::null());
        command.stdout(File::create(folder.path().join("out"))?);
        command.stderr(File::create(folder.path().join("errors"))?);
        let process = host.enter(|| ChildProcess::spawn(&mut command))?;
        Ok(Self { library, process, folder })
    }

    /// Checks that the test client is still running.
    ///
    /// # Errors
    /// The client has exited. The error includes its output.
    pub fn check_runs(&mut self) -> Result<()> {
        let Some(status) = self.process.exited()? else { return Ok(()) };
        let errors = fs::read_to_string(self.folder.path().join("errors")).unwrap_or_default();
        bail!("{:?} ended with {status}: {errors}", self.library)
    }

    /// Stops the test client and returns its summary.
    ///
    /// # Errors
    /// The client failed. The error includes its output.
    pub fn stop(mut self) -> Result<Written> {
        let status = self.process.terminate()?;
        let read = |name| fs::read_to_string(self.folder.path().join(name)).unwrap_or_default();
        let (out, errors) = (read("out"), read("errors"));
        ensure!(status.success(), "{:?} ended with {status}: {errors}", self.library);
        serde_json::from_str(&out).with_context(|| format!("{:?} printed {out:?}: {errors}", self.library))
    }
}

/// Returns the directory for a set of packages. Its name contains their versions, so that a changed version is fetched.
fn package_folder(registry: &str, packages: &[&str]) -> PathBuf {
    workspace().join("target/peers").join(registry).join(packages.join(","))
}

fn install(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("install {}", command.get_program().display()))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Compiles the redigo test client into a directory, and returns the path of the binary.
fn build_redigo(source: &Path, folder: &Path) -> Result<PathBuf> {
    let root = Programs::redigo()?.root().to_owned();
    let program = folder.join("redigo");
    let mut build = Command::new(root.join("usr/lib/go-1.19/bin/go"));
    build.env("GOROOT", root.join("usr/lib/go-1.19")).env("GOPATH", root.join("usr/share/gocode"));
    build.env("GOCACHE", root.join("cache")).env("GO111MODULE", "off").env("CGO_ENABLED", "0");
    let output = build.args(["build", "-o"]).args([&program, source]).output()?;
    ensure!(output.status.success(), "go build: {}", String::from_utf8_lossy(&output.stderr));
    Ok(program)
}
