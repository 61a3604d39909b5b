//! Implements `segue host`, which runs the steps of an upgrade on a host.
//!
//! | module | contents |
//! |---|---|
//! | this file | the tasks |
//! | `record` | the state that an upgrade's tasks persist about the node |
//! | `server` | a running server or Sentinel: its process, files and log |
//! | `builds` | the binaries and packages of both releases |
//! | `carry` | computes the edits that preserve settings, users and modules across releases |
//! | `assessment` | tries the next build, and reads the server's data for it |
//! | `room` | checks the disk space and memory that saving needs |
//! | `stop`, `restart` | stop the server; snapshot and start it |
//! | `failed` | examines, kills and deposes a server that has failed |
//! | `unexamined`, `moved_data` | catch up with the changes to such a server since its record |
//! | `align` | edits the settings on which the only copy depends, if `set_aside` is a hook |
//! | `unit_options`, `unit_overrides` | read a unit's command line, and override it where the data depends on that |
//! | `loading` | keeps the only copy's files until they are loaded |
//! | `neighbours`, `placement` | find the host's other servers, and decide whether to install a build or run it from a copy |
//! | `install` | switches the server and its Sentinels to a build |
//! | `sentinels`, `sentinel_host` | Sentinels on the server's host, and on hosts without a server |
//! | `supervised` | hooks for supervisord and runit |
//! | `migrate`, `left_files`, `left_log` | migrate a server between the units, users and paths of two products' packages |
//! | [`scripts`] | the same steps, as used by the sample hooks |
//!
//! Any task may be interrupted and rerun, and the node may be changed externally between tasks.

mod align;
mod assessment;
mod builds;
mod carry;
mod failed;
mod install;
mod left_files;
mod left_log;
mod loading;
pub mod migrate;
mod moved_data;
mod neighbours;
mod placement;
mod record;
mod restart;
mod room;
mod save_points;
pub mod scripts;
mod sentinel_host;
mod sentinels;
mod server;
mod stop;
mod supervised;
mod unexamined;
pub(crate) mod unit_options;
mod unit_overrides;

use std::{
    fs::{self, File},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_config::{Config, Credentials, StoreAddress, Upgrade, hook::Hook, host::Host};
use segue_core::Release;
use segue_hosts::{
    connections,
    helper::{ROOT_STATE_DIR, Reporter, Request, Task},
    process::is_listened_on,
    properties::ProcessAttributes,
    systemd::Unit,
};
use segue_ops::init::tls;
use segue_store::{control::StartRole, driver::ConnectOptions, failure::AlignMode};

use crate::{
    connection::pool,
    files::{
        DataFiles, FinalSave, Fitted, ModuleFiles, Refit, RefusedContent, fit_nodes,
        judge::{Judge, Modules},
    },
};
use assessment::MayEvict;
pub use builds::{Build, PRODUCTS, renamed};
use carry::Changes;
use install::Installer;
use record::{Examined, Record, Side};
pub(crate) use sentinels::watched;
pub(crate) use server::is_sentinel;
use server::{Running, Server};
pub use server::{ServerFiles, end_of_log, last_log_lines, log_tail};
use unit_options::Variables;

pub use crate::server::effective::Effective;

/// The context for running one task on this node.
struct Node<'a> {
    upgrade: &'a Upgrade,
    host: &'a Host,
    options: ConnectOptions,
    sentinel_login: Option<&'a Credentials>,
    request: &'a Request,
    reporter: &'a Reporter,
    record_file: PathBuf,
    /// Whether the sidecar can translate replication. False for a standalone server's sidecar, which has no links or
    /// interception.
    can_translate: bool,
}

/// Runs the requested task on the server that `options` connects to.
///
/// # Errors
/// Returns a message for the operator that gives the cause and the remedy.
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
    let is_query = matches!(
        request.task,
        Task::ShareKeys
            | Task::CheckOnlyCopy
            | Task::AlignConfig(AlignMode::Trial)
            | Task::FindClient(_)
            | Task::ExamineEnd(_)
    );
    let lock = if is_query { None } else { File::open(dir).ok() };
    while lock.as_ref().is_some_and(|lock| matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        reporter.pause().await?;
    }
    let sentinel_login = config.node.sentinel_login.as_ref();
    let can_translate = !config.links.is_empty() || config.intercept.is_some();
    let node = Node { upgrade, host, options, sentinel_login, request, reporter, record_file, can_translate };
    match request.task {
        Task::Check => node.check().await,
        Task::Snapshot => node.snapshot().await,
        Task::CheckBuild => node.try_target(&node.observe().await?).await.map(drop),
        Task::ReadData => node.read_data(lock).await,
        Task::CheckOnlyCopy => node.check_only_copy().await,
        Task::Examine => node.examine().await,
        Task::ExamineContent => node.examine_content().await,
        Task::Provide => node.provide().await,
        Task::Prepare => {
            node.examine().await?;
            node.examine_content().await?;
            node.provide().await
        }
        Task::Withdraw => node.withdraw().await,
        Task::ExamineFiles => node.examine_files().await,
        Task::ExamineEnd(pid) => node.examine_end(pid).await,
        Task::KeepNewerFiles(scope) => node.keep_newer_files(scope).await,
        Task::Kill => node.keeping_down(node.kill()).await,
        Task::Depose => node.depose().await,
        Task::Stop => node.keeping_down(node.stop()).await,
        Task::SetAside => node.keeping_down(node.set_aside()).await,
        Task::Install => node.keeping_down(node.install()).await,
        Task::AlignConfig(mode) => node.align_config(mode).await,
        Task::Start => node.start().await,
        Task::ShareKeys => node.share_keys().await,
        Task::FindClient(connection) => node.find_client(connection).await,
        Task::Settle => node.settle().await,
        Task::WriteRole => {
            node.observe_for_files().await?.write_role(StartRole::Current(node.master()?.as_ref())).await
        }
        Task::WriteDemotion => {
            let successor = node.master()?.context("the request specifies no successor")?;
            node.observe().await?.write_role(StartRole::Demoted(&successor)).await
        }
        Task::PersistRole => node.observe().await?.persist_role(),
        Task::Finish => node.finish().await,
    }
}

/// Returns the state directory of `segue host`, and the path of the file in it that holds this server's upgrade record.
fn state_of<'a>(config: &'a Config, host: &Host, options: &ConnectOptions) -> (&'a Path, PathBuf) {
    let dir = if host.socket.is_some() { Path::new(ROOT_STATE_DIR) } else { &config.state.dir };
    (dir, dir.join(format!("host-{}.json", options.address.port())))
}

/// Fetches a release without installing it, and returns a command that runs it. The pre-upgrade build is used if it matches
/// `release`, and otherwise the newest available one.
///
/// # Errors
/// Fails if the release is unavailable or the config has no `[upgrade.host]`.
pub async fn obtain(config: &Config, options: &ConnectOptions, release: &Release) -> Result<Command> {
    let host = config
        .upgrade
        .as_ref()
        .and_then(|upgrade| upgrade.host.as_ref())
        .context("the config has no [upgrade.host]")?;
    let record: Option<Record> = atomic_file::read_json(&state_of(config, host, options).1)?;
    let is_wanted = |build: &Build| build.release().is_ok_and(|own| own.belongs_to(release));
    let build = match record.map(|record| record.old.build).filter(is_wanted) {
        Some(build) => build,
        None => {
            let running = Running::observe(options).await?;
            let current = builds::running(&host.kind, &running)?;
            builds::next(&host.kind, &running.server.service.account, &current, release)?
        }
    };
    build.fetch()?;
    Ok(build.command())
}

impl Node<'_> {
    async fn observe(&self) -> Result<Running> {
        let running = Running::observe(&self.options).await?;
        running.server.service.adopt_limits();
        Ok(running)
    }

    /// Observes a server whose role is about to be written to its files.
    async fn observe_for_files(&self) -> Result<Running> {
        let mut running = self.observe().await?;
        // The role matters more than a record that can't be read.
        if let Ok(Some(record)) = self.stored_record() {
            running.keep_copied_settings(&record.before);
        }
        Ok(running)
    }

    /// Returns the address from which the server should replicate after its next start.
    fn master(&self) -> Result<Option<StoreAddress>> {
        self.request.master.as_deref().map(str::parse).transpose().map_err(|why| anyhow!("{why}"))
    }

    fn stored_record(&self) -> Result<Option<Record>> {
        let record: Option<Record> = atomic_file::read_json(&self.record_file)?;
        Ok(record.filter(|record| record.transaction == self.request.transaction))
    }

    /// Loads the node's upgrade record, or creates one from the running server if none exists. A node has no record if it skipped
    /// the preflight check because it joined late or was already upgraded.
    async fn record(&self) -> Result<Record> {
        if let Some(record) = self.stored_record()? {
            return Ok(record);
        }
        let mut running = self.observe().await.with_context(|| {
            format!("start the server, because {} has no record of it", self.record_file.display())
        })?;
        let current = builds::running(&self.host.kind, &running)?;
        let sides = [(); 2].map(|()| Side { build: current.clone(), changes: Changes::default() });
        let mut record = self.new_record(sides, &mut running).await?;
        self.choose_target(&mut record, &current)?;
        self.save(&record)?;
        Ok(record)
    }

    /// Selects a new target build if the recorded one doesn't match the requested release or is no longer on disk.
    fn choose_target(&self, record: &mut Record, current: &Build) -> Result<()> {
        let goal = if self.request.is_rollback { &self.request.from } else { &self.request.to };
        let Some(goal) = goal.as_deref().map(str::parse::<Release>).transpose()? else { return Ok(()) };
        let account = record.server()?.service.account.clone();
        let build = &mut record.target_mut(self.request).build;
        let is_available = build.packages.is_some() || build.is_at(&build.program, &account);
        if !(build.belongs_to(&goal) && is_available) {
            *build = builds::next(&self.host.kind, &account, current, &goal)?;
        }
        build.fetch()
    }

    async fn new_record(&self, sides: [Side; 2], running: &mut Running) -> Result<Record> {
        let neighbours = neighbours::find(Some(&running.server), &[])?;
        running.server.keeps_place = !neighbours.is_empty() || running.given.variables != Variables::Values;
        let [old, _] = &sides;
        let account = &running.server.service.account;
        let is_build_shared = neighbours.iter().any(|other| old.build.is_at(&other.program, account));
        let sentinels = self.sentinels(running, is_build_shared).await;
        let mut record = Record::new(self.request.transaction, sides, running, sentinels);
        record.neighbours = neighbours.into_iter().filter_map(|other| other.unit).collect();
        Ok(record)
    }

    fn installer(&self) -> Installer<'_> {
        let selects_server = self.upgrade.hooks.start.is_built_in();
        Installer { record_file: &self.record_file, reporter: self.reporter, selects_server }
    }

    /// Returns whether Segue both installs a build and starts it, rather than the operator's hooks.
    fn switches_build(&self) -> bool {
        self.upgrade.hooks.install.is_built_in() && self.upgrade.hooks.start.is_built_in()
    }

    /// Returns whether the server can't recover its data from another node, as when it restarts as a master.
    const fn has_only_copy(&self, record: &Record) -> bool {
        self.request.is_only_copy || self.request.master.is_none() && !record.is_of_cluster
    }

    fn save(&self, record: &Record) -> Result<()> {
        record.save(&self.record_file)
    }

    async fn check(&self) -> Result<()> {
        let mut running = self.observe().await?;
        let hooks = &self.upgrade.hooks;
        if hooks.stop.is_built_in() || hooks.start.is_built_in() {
            self.check_supervisor(&running.server)?;
            running.check_control(&self.upgrade.ignore_settings)?;
            self.note_unknown_options(&running);
            self.note_lost_properties(&running.server);
        }
        if hooks.save_snapshot.as_ref().is_some_and(Hook::is_built_in) {
            self.check_snapshot(&running).await?;
        }
        self.check_single(&running)?;
        self.note_copy(&running.server);
        room::check(&running, self.request)?;
        let old = builds::running(&self.host.kind, &running)?;
        let Some(to) = &self.request.to else {
            return self.carry(&running, &old, &old, None).await.map(|changes| changes.report(self.reporter));
        };
        let new =
            builds::next(&self.host.kind, &running.server.service.account, &old, &to.parse::<Release>()?)?;
        self.check_placement(&running.server, &new)?;
        old.fetch()?;
        let old = Side { changes: self.carry(&running, &old, &old, None).await?, build: old };
        let new = Side { changes: self.carry(&running, &old.build, &new, None).await?, build: new };
        new.changes.report(self.reporter);
        let record = self.new_record([old, new], &mut running).await?;
        migrate::announce(&running, &record.new.build, self.reporter);
        if self.request.transaction == 0 { Ok(()) } else { self.save(&record) }
    }

    /// Fails if a server that was set up as standalone has since gained a replica or a master.
    fn check_single(&self, running: &Running) -> Result<()> {
        let replicates =
            running.info.number("connected_slaves") > 0 || running.info.get("role") != Some("master");
        ensure!(
            self.can_translate || !replicates,
            "the server now has a replica or a master, and this sidecar of a single server can't translate for that: remove \
             Segue, and set it up again"
        );
        Ok(())
    }

    fn note_lost_properties(&self, server: &Server) {
        let lost =
            server.service.properties.as_ref().map(ProcessAttributes::out_of_reach).unwrap_or_default();
        if !lost.is_empty() {
            self.reporter.note(format!(
                "the sidecar can't give the restarted server {}: start the sidecar with those settings too",
                lost.join(", ")
            ));
        }
    }

    fn note_unknown_options(&self, running: &Running) {
        let is_unknown = running.given.variables == Variables::Unknown;
        if let Some(Unit(unit)) = running.server.service.unit.as_ref().filter(|_| is_unknown) {
            self.reporter.warn(format!(
                "systemd-run can't expand the variables in the ExecStart of {unit}; if they set maxmemory or the data files, a \
                 restart undoes later changes of those, and can lose keys: move such options to {}",
                running.server.config.display()
            ));
        }
    }

    /// Records the running server, and checks that the next build can take over its files. Changes nothing else.
    async fn examine(&self) -> Result<()> {
        let mut record = self.record().await?;
        let running = self.observe().await?;
        if record.moving.is_some() {
            // A boot has started the server in the place that it is leaving.
            return Ok(());
        }
        if self.has_only_copy(&record) {
            self.check_unit_overrides(&running)?;
        }
        self.plan_target(&mut record, &running).await?;
        record.skips_save =
            self.has_only_copy(&record) && self.can_skip_save(&running, record.target(self.request))?;
        if self.has_only_copy(&record) && !record.skips_save {
            if self.request.accepts_losses {
                // The original snapshot will be kept beside the converted one, and the server still has to save.
                room::check(&running, self.request)?;
            }
            record.expect_snapshot(&running);
        }
        if record.server()?.service.unit != running.server.service.unit {
            record.servers.splice(1.., self.sentinels(&running, !record.neighbours.is_empty()).await);
        }
        (record.data, record.config_command) = (running.data(), running.config_command());
        record.examined = Some(Examined::of(&running));
        record.servers[0].update(running.server.clone());
        self.save(&record)
    }

    /// Checks that the next release can hold the only copy of the data. The server has just been examined.
    async fn examine_content(&self) -> Result<()> {
        let record = self.record().await?;
        if record.moving.is_some() || record.skips_save || !self.has_only_copy(&record) {
            return Ok(());
        }
        let mut running = self.observe().await?;
        let target = record.target(self.request);
        if running.data().needs_snapshot(&builds::release_of(&running.info)?, &target.build.release()?) {
            self.check_content(&mut running, target).await?;
        }
        Ok(())
    }

    /// Does what it can of the switch while the server, which has just been examined, is still running.
    async fn provide(&self) -> Result<()> {
        let mut record = self.record().await?;
        if record.moving.is_some() {
            return Ok(());
        }
        if self.switches_build() {
            self.provide_early(&mut record, &self.observe().await?)?;
        }
        if !self.upgrade.hooks.stop.is_built_in() {
            self.installer().note_dependents(&mut record, 0)?;
        }
        record.is_prepared = true;
        self.save(&record)
    }

    /// Undoes [`Self::provide`] for a server that has not been stopped.
    async fn withdraw(&self) -> Result<()> {
        let Some(mut record) = self.stored_record()? else { return Ok(()) };
        self.settle_packages(&mut record, &self.observe().await?)?;
        record.dependents.clear();
        record.is_prepared = false;
        self.save(&record)
    }

    /// Chooses the next build, and checks that it starts.
    async fn plan_target(&self, record: &mut Record, running: &Running) -> Result<()> {
        let current = self.current_build(record, running)?;
        self.choose_target(record, &current)?;
        if !record.target(self.request).build.is_run_by(&running.info) {
            self.plan_changes(record, running, &current).await?;
        }
        Ok(())
    }

    fn current_build(&self, record: &Record, running: &Running) -> Result<Build> {
        match [&record.old, &record.new].into_iter().find(|side| side.build.is_run_by(&running.info)) {
            Some(side) => Ok(side.build.clone()),
            None => builds::running(&self.host.kind, running),
        }
    }

    /// Computes and records the config edits that give the target build the running server's settings, users and modules.
    async fn plan_changes(&self, record: &mut Record, running: &Running, current: &Build) -> Result<()> {
        let old = record.old.build.clone();
        let new = record.new.build.clone();
        if self.request.is_rollback {
            record.old.changes =
                self.carry(running, current, &old, Some((&record.before, &record.edits))).await?;
            record.old.changes.report(self.reporter);
            return Ok(());
        }
        if !self.upgrade.hooks.start.is_built_in() {
            self.check_placement(&running.server, &new)?;
        }
        if old.is_run_by(&running.info) {
            record.old.changes = self.carry(running, current, &old, None).await?;
            record.before = running.effective.settings.clone();
        }
        record.new.changes = self.carry(running, current, &new, None).await?;
        Ok(())
    }

    async fn share_keys(&self) -> Result<()> {
        let running = self.observe().await?;
        let files = crate::clients::tls_files(&running.effective.settings)
            .context("the server has no tls-ca-cert-file")?;
        let copies = running.server.service.account.run(|| Ok(tls::copies(&*tls::keys(&files)?)?))?;
        let text =
            |name| copies.iter().find(|copy| copy.0 == name).map(|copy| copy.1.clone()).unwrap_or_default();
        self.reporter.keys([tls::CERTIFICATE_FILE, tls::KEY_FILE, tls::CA_FILE].map(text));
        Ok(())
    }

    async fn find_client(&self, connection: connections::Connection) -> Result<()> {
        let pid = pool::info(&self.options, "server").await?.number("process_id");
        if let Some(process) = connections::client_process(pid, connection) {
            self.reporter.note(process);
        }
        Ok(())
    }

    /// Runs a task after which the server is to stay down. If it fails, the operator may want to start the server.
    async fn keeping_down(&self, task: impl Future<Output = Result<()>>) -> Result<()> {
        // A hook may start the server with the same command as any other unit.
        if !self.upgrade.hooks.start.is_built_in() {
            return task.await;
        }
        let unit = async || anyhow::Ok(self.record().await?.server()?.service.unit.clone());
        unit().await?.iter().try_for_each(Unit::keep_down)?;
        task.await?;
        // The task may have moved the server to another unit.
        unit().await?.iter().try_for_each(Unit::keep_down_for_next_step)
    }

    fn check_down(&self) -> Result<()> {
        let port = self.options.address.port();
        let is_running = match self.stored_record()? {
            Some(record) => record.server()?.service.is_listening(),
            None => is_listened_on(port),
        };
        ensure!(
            !is_running,
            "the server on port {port} is running again: disable what starts it besides Segue"
        );
        Ok(())
    }

    /// Adapts the stopped server's data and config files to the release that will start next.
    async fn set_aside(&self) -> Result<()> {
        self.check_down()?;
        let mut record = self.record().await?;
        self.installer().complete_move(&mut record)?;
        let is_unexamined = self.request.is_rollback && !record.is_prepared;
        if is_unexamined {
            self.follow_directory(&mut record)?;
        }
        self.keep_files(&mut record)?;
        if is_unexamined {
            self.catch_up_with_changes(&mut record)?;
        }
        // The data come first, because a refusal has to leave everything as it is.
        if let Err(why) = self.fit_data(&mut record) {
            record.is_prepared = false;
            let _may_lack_space = self.save(&record);
            return self.serve_again(record, why).await;
        }

        let Side { build, changes } = record.target(self.request);
        let server = record.server()?.clone();
        let level = build.level()?;
        let mut files = server.read()?;
        let edits =
            changes.apply(&mut files, level, if self.request.is_rollback { &record.edits } else { &[] });
        server.write(&files)?;
        let account = &server.service.account;
        let nodes = server.dir.join(&record.data.nodes);
        if let Ok(text) = account.run(|| Ok(fs::read_to_string(&nodes)?))
            && let Some(fitted) = Some(fit_nodes(&text, level)).filter(|fitted| *fitted != text)
        {
            account.replace(&nodes, fitted.as_bytes(), false)?;
        }
        record.is_prepared = false;
        (record.has_new_data, record.stopped) = (!self.request.is_rollback, None);
        if self.request.is_rollback {
            record.edits.clear()
        } else {
            record.edits.extend(edits)
        }
        self.save(&record)
    }

    fn refit(&self, dir: &Path, files: DataFiles, last_writer: Release, target: &Side) -> Result<Refit<'_>> {
        let judge = Judge {
            dir: dir.to_owned(),
            files,
            release: target.build.release()?,
            renamed: Vec::new(),
            modules: target
                .changes
                .module_files()
                .map_or(Modules::Unknown, |paths| Modules::Files(ModuleFiles::new(&target.build, paths))),
            drops_module_keys: self.request.accepts_losses,
            drops_transactions: self.drops_transactions(target)?,
            last_writer: Some(last_writer),
        };
        Ok(Refit { judge, reporter: self.reporter })
    }

    fn fit_data(&self, record: &mut Record) -> Result<()> {
        let Server { dir, service, .. } = record.server()?;
        let refit = self.refit(dir, record.data.clone(), record.writer()?, record.target(self.request))?;
        if self.has_only_copy(record) {
            // An upgrade fails at this, so that the operator learns of it. Taking the node back must still start the server.
            // A failed server gets here without files only if it has no persistence.
            let has_nothing_to_keep = !record.has_new_data || !record.is_prepared;
            let may_start_empty =
                self.request.waives_proof || self.request.is_rollback && has_nothing_to_keep;
            if may_start_empty && !record.data.exist(dir) {
                self.reporter.note("the server starts empty, because it has left no data files");
                return Ok(());
            }
            if self.request.needs_room && record.has_new_data && !record.is_prepared {
                self.check_room_for_files(record)?;
            }
            let original = self.request.accepts_losses.then(|| record.data.unused_original(dir));
            let save = if record.skips_save {
                FinalSave::Skipped
            } else if self.request.has_final_save || record.is_prepared && !self.request.is_only_copy {
                FinalSave::Done
            } else if self.request.accepts_losses {
                FinalSave::Presumed
            } else {
                FinalSave::Unknown
            };
            let fitted = service.account.run(|| refit.for_only_copy(save, original.as_deref()));
            return fitted.map_err(|why| {
                let can_omit = why.is::<RefusedContent>() && self.request.is_rollback && original.is_none();
                let remedy =
                    if can_omit { " (segue upgrade rollback --accept-losses omits that)" } else { "" };
                anyhow!("the master would start empty, because {why:#}{remedy}; its data is intact")
            });
        }
        let uses_snapshot = self.may_start_from_snapshot(record);
        let fitted = service.account.run(|| refit.for_replica(uses_snapshot))?;
        if let Fitted::Empty(why) = fitted {
            record.keeps_aside = true;
            self.save(record)?;
            self.reporter.note(format!("the server starts empty and needs a full sync, because {why}"));
        }
        Ok(())
    }

    /// Returns `why` as the error of a failed step. If a server without replicas is being rolled back, it is first restarted on
    /// the new release, so that clients have service while the rollback is paused. No restart is needed during an upgrade,
    /// because the agent then restores the old release.
    async fn serve_again(&self, record: Record, why: anyhow::Error) -> Result<()> {
        if !self.has_only_copy(&record) || self.request.master.is_some() || !self.request.is_rollback {
            return Err(why);
        }
        // The new release may have had a higher limit than its config, and would then evict too.
        if why.is::<MayEvict>() && self.request.memory_limit.is_none() {
            return Err(why);
        }
        let writer = record.writer()?;
        let new = record.new.build.clone();
        if !self.upgrade.hooks.start.is_built_in() || new.release()? != writer {
            bail!("{why:#}, so start it with {writer} again");
        }
        self.start_as(record, &new)
            .await
            .with_context(|| format!("{why:#}, but it doesn't start with {writer} either"))?;
        bail!("{why:#}, and it is running {writer} again")
    }

    async fn install(&self) -> Result<()> {
        self.check_down()?;
        let mut record = self.record().await?;
        self.installer().complete_move(&mut record)?;
        let build = record.target(self.request).build.clone();
        if !Installer::is_staged(&record, &build)? {
            self.provide_late(&mut record)?;
        }
        if record.servers.len() > 1 {
            record.awaits_sentinels = true;
            self.save(&record)?;
        }
        self.installer().switch(&mut record, 0, &build)
    }

    async fn settle(&self) -> Result<()> {
        let Some(mut record) = self.stored_record()? else { return Ok(()) };
        let installer = self.installer();
        installer.complete_move(&mut record)?;
        installer.settle(&mut record, 0)?;
        let build = record.target(self.request).build.clone();
        migrate::guard_data(&record, &build, self.reporter)?;
        self.remove_stray_snapshot(&mut record).await?;
        self.release_files(&mut record)?;
        if !record.awaits_sentinels {
            return Ok(());
        }
        installer.switch_sentinels(&mut record, &build).await?;
        record.server()?.service.unit.iter().for_each(Unit::relink_old_socket);
        record.awaits_sentinels = false;
        self.save(&record)
    }

    async fn finish(&self) -> Result<()> {
        let running = self.observe_for_files().await?;
        running.persist_role()?;
        let is_over = |record: &Record| [0, record.transaction].contains(&self.request.transaction);
        let Some(mut record) = atomic_file::read_json(&self.record_file)?.filter(is_over) else {
            return Ok(());
        };
        self.installer().settle(&mut record, 0)?;
        let server = &running.server;
        if !record.keeps_aside {
            server.service.account.run(|| record.data.clear_aside(&server.dir))?;
        }
        if let Err(why) = self.settle_packages(&mut record, &running) {
            self.reporter
                .note(format!("the server keeps starting from a copy of its package, because {why:#}"));
        }
        self.mention_kept_files(&record);
        self.forget_packages(&record)?;
        Ok(atomic_file::remove(&self.record_file)?)
    }
}
