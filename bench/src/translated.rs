//! Measures the cost of translation, both for rewriting a snapshot on one CPU and for complete full syncs.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    client::Info,
    command, data, port,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
    usage::{self, Pinned},
};

use crate::{
    goals::{Metric, Sample, SnapshotLoad, Subject, SyncTime},
    walk,
};

pub const SYNC_TIME_MAX: Duration = Duration::from_secs(120);
const RESOLUTION: Duration = Duration::from_millis(10);
pub const NEWER: &str = "redis-8.0";
pub const OLDER: &str = "redis-6.0";
const DUAL_CHANNEL: &str = "repl-rdb-channel";

/// Starts a server with diskless replication, so that disk speed doesn't dominate the measurement.
pub fn start_store(release: &str) -> Result<Server> {
    let diskless = ["--repl-diskless-sync", "yes", "--repl-diskless-load", "swapdb"];
    Server::start(&Store::want(release)?, Options::new().arguments(&diskless))
}

/// Starts a sidecar for `master`, and returns it with the port that the replicas should connect to. `translation` holds the lines
/// of the `[translation]` table.
pub fn start_sidecar<'a>(
    segue: &Path,
    master: &Server,
    replicas: impl IntoIterator<Item = &'a Server>,
    translation: &str,
) -> Result<(Sidecar, u16)> {
    let [link_port, admin, metrics] = port::free_ports()?;
    let mut config = format!(
        r#"
[node]
id = "n1"
protocol = "redis"
store = "{}"
[[link]]
listen = "127.0.0.1:{link_port}"
to = "store"
[translation]
{translation}
[log]
level = "error"
[admin]
listen = "127.0.0.1:{admin}"
[metrics]
listen = "127.0.0.1:{metrics}"
"#,
        master.address()
    );
    for (number, replica) in (2..).zip(replicas) {
        config += &format!("[[peer]]\nid = \"n{number}\"\nstore = \"{}\"\n", replica.address());
    }
    Ok((Sidecar::start(segue, &config)?, link_port))
}

/// Restarts a sidecar with the file in which an upgrade from `release` records its pin.
fn pin(sidecar: &Sidecar, release: &str) -> Result<()> {
    sidecar.stop()?;
    let pin = serde_json::json!({ "release": release, "who": "benchmark" });
    fs::write(sidecar.folder().join("segue-state/spoken.json"), pin.to_string())?;
    sidecar.restart()
}

/// A populated master and its sidecar, with one replica of the same release and one of an older release.
pub struct Translated {
    segue: PathBuf,
    keys: u32,
    old_release: String,
    older_has_dual_channel: bool,
    master: Server,
    newer: Server,
    older: Server,
    /// The master's sidecar, and the port that replicas connect to.
    sidecar: (Sidecar, u16),
    /// A second sidecar and port, whose links are pinned to the older release as they are during an upgrade.
    pinned: (Sidecar, u16),
}

impl Translated {
    /// Starts the servers and the sidecar. `keys` is the number of keys for `data::fill_typical`.
    pub fn start(segue: &Path, keys: u32, from: &str, to: &str) -> Result<Self> {
        let (master, newer, older) = (start_store(to)?, start_store(to)?, start_store(from)?);
        data::fill_typical(&mut master.client()?, keys)?;
        redis::cmd("SAVE").exec(&mut master.client()?)?;
        let translation = "second_connection = \"translate\"";
        let sidecar = start_sidecar(segue, &master, [&newer], translation)?;
        let pinned = start_sidecar(segue, &master, [&newer, &older], translation)?;
        pin(&pinned.0, from)?;
        let setting: Vec<String> = command!("CONFIG", "GET", DUAL_CHANNEL).query(&mut older.client()?)?;
        Ok(Self {
            segue: segue.to_owned(),
            keys,
            old_release: from.to_owned(),
            older_has_dual_channel: !setting.is_empty(),
            master,
            newer,
            older,
            sidecar,
            pinned,
        })
    }

    /// Returns the full syncs that this upgrade can have, and their controls.
    pub fn syncs(&self) -> Vec<Subject> {
        let mut all = vec![
            Subject::Translated,
            Subject::Untranslated,
            Subject::Pinned,
            Subject::DualChannel,
            Subject::PinnedDual,
        ];
        if self.older_has_dual_channel {
            all.push(Subject::TranslatedDual);
        }
        all
    }

    /// Measures how fast one CPU processes the master's compressed snapshot, using either the baseline reader or `segue convert`.
    pub fn rdb(&self, subject: Subject) -> Result<Vec<Sample>> {
        let file = self.master.folder().join("dump.rdb");
        let file_bytes = fs::metadata(&file).context("SAVE left no dump.rdb")?.len();
        let _pinned = Pinned::new(vec![std::process::id()], 0)?;
        let start = Instant::now();
        if subject == Subject::Walk {
            let keys = walk::walk(fs::File::open(&file)?)?.keys;
            ensure!(keys == self.keys, "the walk found {keys} of {} keys", self.keys);
        } else {
            let mut command = Command::new(&self.segue);
            let output = command
                .args(["convert", "--to", &self.old_release])
                .arg(&file)
                .arg("-")
                .stdout(Stdio::null())
                .output()?;
            ensure!(
                output.status.success(),
                "segue convert failed: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(vec![Sample(Metric::RdbGbPerS, file_bytes as f64 / 1e9 / start.elapsed().as_secs_f64())])
    }

    /// Measures the duration of a full sync, and the CPU time that each process spends on it. Afterwards, the replica is reset to
    /// an empty master.
    pub fn sync(&self, subject: Subject, load: SnapshotLoad) -> Result<Vec<Sample>> {
        let is_control = matches!(subject, Subject::Untranslated | Subject::DualChannel);
        let is_older = matches!(subject, Subject::Translated | Subject::TranslatedDual);
        let replica = if is_older { &self.older } else { &self.newer };
        let (sidecar, link_port) = if is_control { &self.sidecar } else { &self.pinned };
        let is_dual = matches!(subject, Subject::DualChannel | Subject::PinnedDual | Subject::TranslatedDual);
        command!("CONFIG", "SET", DUAL_CHANNEL, if is_dual { "yes" } else { "no" })
            .exec(&mut self.master.client()?)?;
        let mode = match load {
            SnapshotLoad::FromDisk => "disabled",
            SnapshotLoad::Diskless => "swapdb",
        };
        command!("CONFIG", "SET", "repl-diskless-load", mode).exec(&mut replica.client()?)?;
        let before = self.cpu_s(sidecar, replica)?;
        let elapsed_s = self.sync_s(*link_port, replica).with_context(|| sidecar.log_text())?;
        let mut samples = vec![Sample(Metric::SyncS(load, SyncTime::Elapsed), elapsed_s)];
        for ((process, before_s), (_, after_s)) in before.into_iter().zip(self.cpu_s(sidecar, replica)?) {
            samples.push(Sample(Metric::SyncS(load, process), after_s - before_s));
        }
        let status = sidecar.status()?;
        let is_rewritten =
            status["links"].as_array().into_iter().flatten().any(|link| link["verdict"] == "rewrite");
        ensure!(is_rewritten != is_control, "the link is not {subject}: {status:#}");
        let mut client = replica.client()?;
        let keys: u32 = redis::cmd("DBSIZE").query(&mut client)?;
        ensure!(keys == self.keys, "the replica has {keys} of {} keys", self.keys);
        redis::cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut client)?;
        redis::cmd("FLUSHALL").exec(&mut client)?;
        Ok(samples)
    }

    fn cpu_s(&self, sidecar: &Sidecar, replica: &Server) -> Result<[(SyncTime, f64); 4]> {
        // The time of a child counts only once it has ended.
        let info = wait_for(SYNC_TIME_MAX, || {
            Ok(Some(self.master.info("default")?)
                .filter(|info| info.get("rdb_bgsave_in_progress") == Some("0")))
        })?;
        let info = info.context("the master's child does not end")?;
        let seconds = |field| -> Result<f64> {
            Ok(info.get(field).with_context(|| format!("INFO has no {field}"))?.parse()?)
        };
        Ok([
            (SyncTime::MastersChild, seconds("used_cpu_user_children")? + seconds("used_cpu_sys_children")?),
            (SyncTime::Master, usage::cpu_s(self.master.pid())?),
            (SyncTime::Sidecar, usage::cpu_s(sidecar.pid())?),
            (SyncTime::Replica, usage::cpu_s(replica.pid())?),
        ])
    }

    /// Returns the time in seconds from the master's fork until the replica's link is up. Connection setup is excluded, because
    /// Redis 6.0 only attempts it once per second.
    fn sync_s(&self, link_port: u16, replica: &Server) -> Result<f64> {
        let (mut master, mut client) = (self.master.client()?, replica.client()?);
        let mut forks =
            || Info::ask(&mut master, "stats").map(|info| info.get("total_forks").map(str::to_owned));
        let before = forks()?;
        replica.replicate_from(link_port)?;
        let start = moment_of(|| Ok(forks()? != before))?;
        let end = moment_of(|| Ok(Info::ask(&mut client, "replication")?.is_link_up()))?;
        Ok((end - start).as_secs_f64())
    }
}

/// Returns when a condition came true. `wait_for` backs off, and would be up to a tenth late.
fn moment_of(mut holds: impl FnMut() -> Result<bool>) -> Result<Instant> {
    let began = Instant::now();
    while !holds()? {
        ensure!(began.elapsed() < SYNC_TIME_MAX, "no full sync within {SYNC_TIME_MAX:?}");
        thread::sleep(RESOLUTION);
    }
    Ok(Instant::now())
}
