//! Carries out the steps of an upgrade on a host, for `segue host`.
//!
//! | module | holds |
//! |---|---|
//! | here | the tasks, and the record that connects them |
//! | `server` | a server or a Sentinel as it runs: its process, its files and its log |
//! | `builds` | the binaries and packages of both releases |
//! | `trial` | starts a release with the node's settings, but without its data, ports and role |
//! | `carry` | finds the edits with which another release has the same settings, users and modules |
//! | `restart` | snapshots, stops and starts the server |
//! | `migrate` | moves a server between the units, users and paths of two products' packages |
//! | [`scripts`] | the same steps for the sample hooks |
//!
//! Every task may be interrupted and repeated.

mod builds;
mod carry;
mod migrate;
mod restart;
pub mod scripts;
mod server;
mod trial;

use std::{
    fs::{self, File},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, bail, ensure};
use segue_base::atomic_file;
use segue_config::{Config, Credentials, Upgrade, hook::Hook, host::Host};
use segue_core::Release;
use segue_hosts::{
    helper::{Reporter, Request, Task},
    process::{available_bytes, is_listened_on},
};
use segue_store::{driver::ConnectOptions, upkeep::Settings};
use serde::{Deserialize, Serialize};

use crate::files::{DataFiles, Fitted, LineEdit, fit_nodes};
pub(crate) use builds::{Build, PRODUCTS};
use carry::Changes;
use server::{Running, Server};
pub(crate) use server::{is_sentinel, log_tail};

/// State directory of `segue-host@.service`. The sidecar's user must not control what root reads.
const ROOT_STATE_DIR: &str = "/var/lib/segue-host";

/// What the tasks of one upgrade know about the node.
#[derive(Serialize, Deserialize)]
struct Record {
    transaction: u64,
    old: Side,
    new: Side,
    /// The server, followed by the Sentinels on this host that change their release with it.
    servers: Vec<Server>,
    /// A server's previous place, until its move from there is complete.
    moving: Option<(usize, Server)>,
    /// The settings under the old release.
    before: Settings,
    data: DataFiles,
    is_of_cluster: bool,
    /// Name of the server's `CONFIG` command, if it can be used.
    config_command: Option<Vec<u8>>,
    /// The edits for the new release, which a rollback reverts.
    edits: Vec<LineEdit>,
    /// True once the data files may be those of the new release.
    has_new_data: bool,
    /// True if files were set aside whose content the server didn't get.
    keeps_aside: bool,
}

#[derive(Serialize, Deserialize)]
struct Side {
    build: Build,
    changes: Changes,
}

/// This node, for the duration of one task.
struct Node<'a> {
    upgrade: &'a Upgrade,
    host: &'a Host,
    options: ConnectOptions,
    sentinel_login: Option<&'a Credentials>,
    request: &'a Request,
    reporter: &'a Reporter,
    record_file: PathBuf,
}

/// Carries out a request on the server that `options` lead to.
///
/// # Errors
/// The reason and the remedy, for an operator.
pub async fn run(
    config: &Config,
    options: ConnectOptions,
    request: &Request,
    reporter: &Reporter,
) -> Result<()> {
    let upgrade = config.upgrade.as_ref().context("the config has no [upgrade]")?;
    let host = upgrade.host.as_ref().context("the config has no [upgrade.host]")?;
    let (dir, record_file) = state_of(config, host, &options);
    if host.socket.is_some() {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }
    // An abandoned installation runs to its end, and the next task waits for it.
    let lock = File::open(dir).ok();
    while lock.as_ref().is_some_and(|lock| matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        reporter.pause().await?;
    }
    let sentinel_login = config.node.sentinel_login.as_ref();
    let node = Node { upgrade, host, options, sentinel_login, request, reporter, record_file };
    match request.task {
        Task::Check => node.check().await,
        Task::Snapshot => node.snapshot().await,
        Task::Prepare => node.prepare().await,
        Task::Stop => node.stop().await,
        Task::SetAside => node.set_aside(),
        Task::Install => node.install().await,
        Task::Start => node.start().await,
        Task::PersistRole => node.observe().await?.persist_role(),
        Task::Finish => node.finish().await,
    }
}

/// Returns the state directory of the tasks, and the file of their record.
fn state_of<'a>(config: &'a Config, host: &Host, options: &ConnectOptions) -> (&'a Path, PathBuf) {
    let dir = if host.socket.is_some() { Path::new(ROOT_STATE_DIR) } else { &config.state.dir };
    (dir, dir.join(format!("host-{}.json", options.address.port())))
}

/// Obtains a release without installing it, and returns the command that runs it: the build from before the current upgrade, or else
/// the newest available one.
///
/// # Errors
/// The release is unavailable, or the config has no `[upgrade.host]`.
pub async fn obtain(config: &Config, options: &ConnectOptions, release: &Release) -> Result<Command> {
    let host = config
        .upgrade
        .as_ref()
        .and_then(|upgrade| upgrade.host.as_ref())
        .context("the config has no [upgrade.host]")?;
    let record: Option<Record> = atomic_file::read_json(&state_of(config, host, options).1)?;
    let is_wanted =
        |build: &Build| build.release().is_ok_and(|own| own == *release || own.short() == *release);
    let build = match record.map(|record| record.old.build).filter(is_wanted) {
        Some(build) => build,
        None => {
            let running = Running::observe(options).await?;
            builds::next(&host.kind, &running, &builds::running(&host.kind, &running)?, release)?
        }
    };
    build.fetch()?;
    Ok(build.command())
}

impl Record {
    fn target(&self, request: &Request) -> &Side {
        if request.is_rollback { &self.old } else { &self.new }
    }

    fn server(&self) -> Result<&Server> {
        self.servers.first().context("the record of the upgrade has no server")
    }
}

impl Node<'_> {
    async fn observe(&self) -> Result<Running> {
        let running = Running::observe(&self.options).await?;
        running.server.service.adopt_limits();
        Ok(running)
    }

    fn record(&self) -> Result<Record> {
        let record: Option<Record> = atomic_file::read_json(&self.record_file)?;
        let missing = || {
            format!(
                "{} has no record of this upgrade, which began without [upgrade.host]",
                self.record_file.display()
            )
        };
        let mut record =
            record.filter(|record| record.transaction == self.request.transaction).with_context(missing)?;
        self.complete_move(&mut record)?;
        Ok(record)
    }

    fn save(&self, record: &Record) -> Result<()> {
        let dir = self.record_file.parent().unwrap_or(Path::new("/"));
        atomic_file::write_json(dir, &self.record_file, record)
            .with_context(|| format!("cannot write {}", self.record_file.display()))
    }

    async fn check(&self) -> Result<()> {
        let (running, hooks) = (self.observe().await?, &self.upgrade.hooks);
        if hooks.stop.is_built_in() || hooks.start.is_built_in() {
            running.check_control()?;
        }
        if hooks.save_snapshot.as_ref().is_some_and(Hook::is_built_in) {
            self.check_snapshot(&running).await?;
        }
        check_room(&running)?;
        let old = builds::running(&self.host.kind, &running)?;
        let Some(to) = &self.request.to else {
            return self.carry(&running, &old, &old, None).await.map(|changes| changes.report(self.reporter));
        };
        let new = builds::next(&self.host.kind, &running, &old, &to.parse::<Release>()?)?;
        old.fetch()?;
        let (old, new) = (
            Side { changes: self.carry(&running, &old, &old, None).await?, build: old.clone() },
            Side { changes: self.carry(&running, &old, &new, None).await?, build: new },
        );
        new.changes.report(self.reporter);
        migrate::announce(&running.server, &new.build, self.reporter);
        if self.request.transaction == 0 {
            return Ok(());
        }
        let mut servers = vec![running.server.clone()];
        servers.extend(running.sentinels(&self.options, self.sentinel_login, self.reporter).await);
        self.save(&Record {
            transaction: self.request.transaction,
            old,
            new,
            servers,
            moving: None,
            data: running.data(),
            is_of_cluster: running.info.is_of_cluster(),
            config_command: running.config_command(),
            before: running.effective.settings,
            edits: Vec::new(),
            has_new_data: false,
            keeps_aside: false,
        })
    }

    async fn prepare(&self) -> Result<()> {
        let (mut record, running) = (self.record()?, self.observe().await?);
        let (old, new) = (record.old.build.clone(), record.new.build.clone());
        if self.request.is_rollback {
            old.fetch()?;
            record.old.changes =
                self.carry(&running, &new, &old, Some((&record.before, &record.edits))).await?;
            record.old.changes.report(self.reporter);
        } else {
            record.old.changes = self.carry(&running, &old, &old, None).await?;
            record.new.changes = self.carry(&running, &old, &new, None).await?;
            record.before = running.effective.settings.clone();
        }
        (record.data, record.config_command) = (running.data(), running.config_command());
        record.servers[0].update(running.server);
        self.save(&record)
    }

    fn check_down(&self) -> Result<()> {
        let port = self.options.address.port();
        ensure!(
            !is_listened_on(port),
            "the server on port {port} is running again: disable what starts it besides Segue"
        );
        Ok(())
    }

    /// Makes all files of the stopped server fit the release that starts next.
    fn set_aside(&self) -> Result<()> {
        self.check_down()?;
        let mut record = self.record()?;
        let writer = if record.has_new_data { &record.new } else { &record.old }.build.release()?;
        record.has_new_data |= !self.request.is_rollback;
        self.save(&record)?;

        let (Side { build, changes }, server) = (record.target(self.request), record.server()?.clone());
        let (reader, level) = (build.release()?, build.level()?);
        let mut files = server.read()?;
        let edits =
            changes.apply(&mut files, level, if self.request.is_rollback { &record.edits } else { &[] }).0;
        server.write(&files)?;
        let (account, nodes) = (&server.service.account, server.dir.join(&record.data.nodes));
        if let Ok(text) = account.run(|| Ok(fs::read_to_string(&nodes)?))
            && let Some(fitted) = Some(fit_nodes(&text, level)).filter(|fitted| *fitted != text)
        {
            account.replace(&nodes, fitted.as_bytes(), false)?;
        }
        let (data, uses_snapshot) = (&record.data, self.may_start_from_snapshot(&record));
        if let Fitted::Empty(why) =
            account.run(|| data.fit(&server.dir, Some(&writer), &reader, uses_snapshot, self.reporter))?
        {
            record.keeps_aside = true;
            self.save(&record)?;
            if self.request.master.is_none() && !record.is_of_cluster {
                bail!(
                    "the master would start empty, because {why}; its files are in {}/aside",
                    server.dir.display()
                );
            }
            self.reporter.note(format!("the server starts empty and needs a full sync, because {why}"));
        }
        record.has_new_data = !self.request.is_rollback;
        if self.request.is_rollback {
            record.edits.clear()
        } else {
            record.edits.extend(edits)
        }
        self.save(&record)
    }

    async fn install(&self) -> Result<()> {
        self.check_down()?;
        let mut record = self.record()?;
        let build = record.target(self.request).build.clone();
        if let Some(packages) = &build.packages {
            let is_added = !packages.has_any_version()?;
            packages.install()?;
            self.reporter.note(format!("installed {} {}", packages.names.join(", "), packages.version));
            if is_added {
                migrate::disable_units(packages)?;
            }
        }
        // The server comes first, so that it takes its data along before a Sentinel takes over the directory.
        for index in 0..record.servers.len() {
            let is_sentinel = index > 0;
            if is_sentinel {
                self.stop_sentinel(&record.servers[index], &build).await?;
            }
            if let Some(moved) = migrate::copy_config(&record.servers[index], &build)? {
                record.moving = Some((index, std::mem::replace(&mut record.servers[index], moved)));
                self.save(&record)?;
                self.complete_move(&mut record)?;
            }
            if is_sentinel || self.upgrade.hooks.start.is_built_in() {
                record.servers[index].select(&build, self.request.is_rollback)?;
            }
            if is_sentinel {
                self.start_sentinel(&record.servers[index], &build).await?;
            }
        }
        Ok(())
    }

    fn complete_move(&self, record: &mut Record) -> Result<()> {
        let Some((index, left)) = record.moving.take() else { return Ok(()) };
        migrate::take_over(&left, &record.servers[index], (index == 0).then_some(&record.data))?;
        self.save(record)
    }

    async fn finish(&self) -> Result<()> {
        let running = self.observe().await?;
        running.persist_role()?;
        let is_over = |record: &Record| [0, record.transaction].contains(&self.request.transaction);
        let Some(record) = atomic_file::read_json(&self.record_file)?.filter(is_over) else { return Ok(()) };
        let server = &running.server;
        if !record.keeps_aside {
            server.service.account.run(|| record.data.clear_aside(&server.dir))?;
        }
        // The running packages stay, because their repository may drop them before the next upgrade.
        for packages in [record.old, record.new].iter().filter_map(|side| side.build.packages.as_ref()) {
            if !packages.are_installed()? {
                packages.forget();
            }
        }
        Ok(atomic_file::remove(&self.record_file)?)
    }
}

/// Checks that the host has room for two more snapshots, and memory for the pages that change while the server saves.
fn check_room(running: &Running) -> Result<()> {
    const MIB: u64 = 1 << 20;
    let (dir, used) = (&running.server.dir, running.info.number("used_memory"));
    let disk = rustix::fs::statvfs(dir).with_context(|| format!("cannot examine {}", dir.display()))?;
    let (free, needed) =
        (disk.f_bavail.saturating_mul(disk.f_frsize), running.snapshot_bytes().saturating_mul(2));
    ensure!(
        free >= needed,
        "{} has {} MiB free, and the snapshots need {} MiB: make room",
        dir.display(),
        free / MIB,
        needed / MIB
    );
    let (available, needed) = (available_bytes().unwrap_or(u64::MAX), used / 10);
    ensure!(
        available >= needed,
        "{} MiB of memory are available, and saving needs {} MiB: free some",
        available / MIB,
        needed / MIB
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Segue may be updated between an upgrade and its rollback, which depends on this record.
    #[test]
    fn the_record_of_format_9_is_read_completely() {
        let file = segue_lab::workspace().join("tests/compat/format-9/deployed/host-6379.json");
        let record: Record = atomic_file::read_json(&file).unwrap().unwrap();
        let releases =
            [&record.old, &record.new].map(|side| side.build.release().unwrap().short().to_string());
        assert_eq!(releases, ["redis-7.0", "valkey-8.1"]);
        assert_eq!(json!(record), atomic_file::read_json::<Value>(&file).unwrap().unwrap());
    }
}
