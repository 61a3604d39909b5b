//! Draws a service and the history of its volume.

use std::{
    fs::{self, Permissions},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::PathBuf,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::{ChildProcess, wait_for},
    client, command, port,
    server::START_TIME_MAX,
    stores::Store,
};
use tempfile::TempDir;

use crate::container::contents;

pub const KEYS: u64 = 200;
const RELEASES: [&str; 5] = ["redis-6.2", "redis-7.0", "redis-8.0", "valkey-8.1", "valkey-9.1"];
const SERVICE_UID: u32 = 4711;

#[derive(Debug)]
pub struct Case {
    seed: u64,
    writer: &'static str,
    pub reader: &'static str,
    first: Persistence,
    pub then: Persistence,
    has_own_names: bool,
    pub owners: Owners,
    /// The number of keys in a snapshot under another name.
    backup_keys: Option<u64>,
    damage: Option<Damage>,
    /// The number of writes to the reader, if it has been started once before the rescue.
    early_writes: Option<u64>,
    pub gives_command: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    Snapshot,
    Log,
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owners {
    /// Everything belongs to the test's user, as whom the server runs.
    Own,
    Service,
    /// The directory belongs to the service, and the files to root.
    RootsFiles,
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Truncation,
    ZeroBlock,
    AllZeros,
    NoManifest,
}

impl Persistence {
    pub fn appends(self) -> bool {
        self != Self::Snapshot
    }
}

fn pick<T: Copy>(random: &mut fastrand::Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())]
}

impl Case {
    pub fn draw(seed: u64) -> Result<Self> {
        use {Damage::*, Persistence::*};
        let random = &mut fastrand::Rng::with_seed(seed);
        let (writer, reader) = (pick(random, &RELEASES), pick(random, &RELEASES));
        let (first, other) = (pick(random, &[Snapshot, Log, Both]), pick(random, &[Snapshot, Log, Both]));
        let has_own_names = random.u8(..3) == 0;
        let owners = pick(random, &[Owners::Own, Owners::Service, Owners::Service, Owners::RootsFiles]);
        // That needs root, and servers that another user may run.
        let mut version = Command::new(Store::want(reader)?.server);
        let can_switch =
            version.arg("--version").uid(SERVICE_UID).output().is_ok_and(|output| output.status.success());
        Ok(Self {
            seed,
            writer,
            reader,
            first,
            then: pick(random, &[first, first, other]),
            has_own_names,
            owners: if can_switch { owners } else { Owners::Own },
            backup_keys: pick(random, &[None, None, Some(KEYS / 4), Some(3 * KEYS)]),
            damage: pick(
                random,
                &[None, None, None, Some(Truncation), Some(ZeroBlock), Some(AllZeros), Some(NoManifest)],
            ),
            early_writes: pick(random, &[None, None, Some(0), Some(3)]),
            gives_command: random.u8(..3) > 0 || has_own_names,
        })
    }

    /// Returns whether all keys must come back: nothing is damaged, and no server has written since.
    pub fn is_easy(&self) -> bool {
        self.damage.is_none()
            && self.early_writes.is_none()
            && (self.gives_command || self.first == self.then)
    }

    pub fn set_up(&self) -> Result<Service> {
        let service = Service::new(self.owners)?;
        if let Some(keys) = self.backup_keys {
            service.configure("save 9999 1\ndbfilename backup.rdb\n")?;
            let mut server = service.start(self.writer)?.context("no server")?;
            server.write("backup", keys).and_then(|()| server.stop())?;
        }
        service.configure(&self.options(self.first))?;
        let mut server = service.start(self.writer)?.context("no server")?;
        server.write("first", KEYS / 2)?;
        server.rewrite(self.first)?;
        server.write("second", KEYS / 2).and_then(|()| server.stop())?;

        self.damage.map_or(Ok(()), |damage| damage.apply(&service, self.seed))?;
        service.configure(&self.options(self.then))?;
        if let Some(writes) = self.early_writes
            && let Some(mut server) = service.start(self.reader)?
        {
            server.write("early", writes)?;
            if self.seed.is_multiple_of(2) { server.stop() } else { server.process.kill().map(drop) }?;
        }
        service.set_owners(self.owners)?;
        Ok(service)
    }

    fn options(&self, persistence: Persistence) -> String {
        let mut lines = match persistence {
            Persistence::Snapshot => "save 9999 1\n",
            Persistence::Log => "appendonly yes\nsave \"\"\n",
            Persistence::Both => "appendonly yes\nsave 9999 1\n",
        }
        .to_owned();
        if self.has_own_names {
            lines += "dbfilename \"my data.rdb\"\nappendfilename log.aof\n";
            lines += if self.writer == "redis-6.2" { "" } else { "appenddirname logs\n" };
        }
        lines
    }
}

impl Damage {
    fn apply(self, service: &Service, seed: u64) -> Result<()> {
        let is_manifest = |path: &PathBuf| path.extension().is_some_and(|own| own == "manifest");
        let (manifests, mut parts): (Vec<_>, Vec<_>) =
            contents(&service.data()).into_iter().partition(|(path, _)| is_manifest(path));
        parts.retain(|(path, _)| !path.ends_with("backup.rdb"));
        let random = &mut fastrand::Rng::with_seed(!seed);
        let (path, mut content) = parts.swap_remove(random.usize(..parts.len()));
        let at = random.usize(..content.len());
        match self {
            Self::Truncation => content.truncate(at),
            Self::ZeroBlock => content.iter_mut().skip(at).take(512).for_each(|byte| *byte = 0),
            Self::AllZeros => content.fill(0),
            Self::NoManifest => {
                return Ok(manifests.iter().try_for_each(|(path, _)| fs::remove_file(path))?);
            }
        }
        Ok(fs::write(path, content)?)
    }
}

/// A config file, a data directory and a user.
pub struct Service {
    dir: TempDir,
    owners: Owners,
}

pub struct Running {
    process: ChildProcess,
    connection: Connection,
}

impl Service {
    pub fn new(owners: Owners) -> Result<Self> {
        let dir = tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir()?;
        let service = Self { dir, owners };
        fs::create_dir(service.data())?;
        service.configure("")?;
        service.set_owners(owners)?;
        Ok(service)
    }

    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub fn config(&self) -> PathBuf {
        self.dir.path().join("server.conf")
    }

    fn configure(&self, lines: &str) -> Result<()> {
        Ok(fs::write(self.config(), lines)?)
    }

    /// Returns a copy with the same owners and times.
    pub fn twin(&self) -> Result<Self> {
        let twin = Self::new(self.owners)?;
        ensure!(
            Command::new("cp")
                .arg("-a")
                .args([self.config(), self.data()])
                .arg(twin.dir.path())
                .status()?
                .success()
        );
        Ok(twin)
    }

    pub fn set_owners(&self, owners: Owners) -> Result<()> {
        let script = match owners {
            Owners::Own => return Ok(()),
            Owners::Service => "chown -R $0:$0 .",
            Owners::RootsFiles => "chown -R 0:0 data && chmod -R go= data && chown $0:$0 data server.conf",
        };
        let mut shell = Command::new("sh");
        ensure!(
            shell
                .args(["-c", script, &SERVICE_UID.to_string()])
                .current_dir(self.dir.path())
                .status()?
                .success()
        );
        Ok(())
    }

    /// Returns `None` if the server exits.
    pub fn start(&self, release: &str) -> Result<Option<Running>> {
        let port = port::free()?;
        let mut server = Command::new(Store::want(release)?.server);
        server.arg(self.config()).args(["--bind", "127.0.0.1", "--port", &port.to_string()]);
        if self.owners != Owners::Own {
            server.uid(SERVICE_UID).gid(SERVICE_UID);
        }
        let mut process =
            ChildProcess::spawn(server.current_dir(self.data()).stdout(Stdio::null()).stderr(Stdio::null()))?;
        let has_settled = || {
            let loaded = |mut own: Connection| command!("DBSIZE").exec(&mut own).is_ok().then_some(own);
            let connection = client::connect(port).ok().and_then(loaded);
            Ok((connection.is_some() || process.exited()?.is_some()).then_some(connection))
        };
        let connection = wait_for(START_TIME_MAX, has_settled)?.context("the server hangs")?;
        Ok(connection.map(|connection| Running { process, connection }))
    }
}

impl Running {
    pub fn keys(&mut self) -> Result<u64> {
        Ok(command!("DBSIZE").query(&mut self.connection)?)
    }

    pub fn write(&mut self, prefix: &str, keys: u64) -> Result<()> {
        let mut writes = redis::pipe();
        writes.cmd("PING");
        for number in 0..keys {
            writes.sadd(format!("{prefix}:{number}"), &[format!("member {number}"), "other".to_owned()]);
        }
        Ok(writes.exec(&mut self.connection)?)
    }

    pub fn rewrite(&mut self, persistence: Persistence) -> Result<()> {
        command!(if persistence.appends() { "BGREWRITEAOF" } else { "SAVE" }).exec(&mut self.connection)?;
        let is_done = || {
            let info: String = command!("INFO", "persistence").query(&mut self.connection)?;
            Ok(info.contains("aof_rewrite_in_progress:0").then_some(()))
        };
        wait_for(START_TIME_MAX, is_done)?.context("the rewrite doesn't finish")
    }

    pub fn stop(&mut self) -> Result<()> {
        self.process.terminate().map(drop)
    }
}
