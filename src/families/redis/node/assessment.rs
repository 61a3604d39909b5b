//! Gathers the evidence for an assessment on a host, where the next build is at hand.

use std::{
    fs::{self, File},
    path::Path,
};

use anyhow::{Result, bail};
use segue_api::assessment::{Answer, Finding, Reading};
use segue_base::procfs::available_bytes;
use segue_config::hook::Hook;
use segue_hosts::systemd::Unit;
use segue_redis::{SharedModules, releases};
use segue_store::upkeep::{Activity, Work};

use super::{
    Node,
    builds::release_of,
    record::{Record, Side},
    restart::save_snapshot,
    room,
    server::Running,
    unit_options::UnitOptions,
};
use crate::{
    assess::{self, Estimator, Reader},
    convert,
    files::{ModuleFiles, modules},
};

/// The refusal of a start with a `maxmemory` under which the server may evict keys.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct MayEvict(String);

impl Node<'_> {
    /// Checks that the next build is available and starts. The returned record is not saved.
    pub(super) async fn try_target(&self, running: &Running) -> Result<Record> {
        let mut record = self.record().await?;
        self.plan_target(&mut record, running).await?;
        Ok(record)
    }

    /// Reports what the next build would make of the data. `lock` keeps other tasks waiting, and is released early.
    pub(super) async fn read_data(&self, mut lock: Option<File>) -> Result<()> {
        let mut running = self.observe().await?;
        // On the way up, the preflight has just tried the build and saved a snapshot.
        let is_preflight = !self.request.is_rollback;
        let record = if is_preflight { self.record().await? } else { self.try_target(&running).await? };
        let target = record.target(self.request);
        let usage = assess::local_usage(&running.info);
        if holds_everything(&running, target)? && usage.is_far_below_limits() {
            self.reporter.reading(assess::without_snapshot());
            return Ok(());
        }
        // A snapshot that must be deleted again could be confused with one that a stop has saved meanwhile.
        if !running.keeps_no_snapshot() {
            lock = None;
        }
        let snapshot =
            if is_preflight && self.upgrade.hooks.save_snapshot.as_ref().is_some_and(Hook::is_built_in) {
                let backup = running.server.dir.join(running.data().backup());
                running.server.service.account.run(|| Ok(File::open(backup)?))?
            } else {
                self.fresh_snapshot(&mut running).await?
            };
        drop(lock);
        let used_slots = if running.info.is_of_cluster() {
            assess::slots::count_used(&mut running.connection).await
        } else {
            None
        };
        let modules = target.changes.loaded.as_deref().unwrap_or_default();
        let estimator = Estimator {
            build: &target.build,
            settings: &running.effective.settings,
            modules,
            usage,
            used_slots,
        };
        self.reporter.reading(self.read(snapshot, &running, target, Some(&estimator))?);
        Ok(())
    }

    /// Fails if the next build can't hold some of the data, unless the operator has accepted that.
    pub(super) async fn check_content(&self, running: &mut Running, target: &Side) -> Result<()> {
        let may_omit = self.request.accepts_losses && self.upgrade.hooks.set_aside.is_built_in();
        if may_omit || holds_everything(running, target)? {
            return Ok(());
        }
        let snapshot = self.fresh_snapshot(running).await?;
        // The assessment has named any doubt about a hook's modules.
        let Ok(content) = self.read(snapshot, running, target, None)?.content else { return Ok(()) };
        let finding = Finding::of_content(&target.build.name(), Ok(&content));
        if finding.answer == Answer::Yes {
            return Ok(());
        }
        let alternatives = match (self.request.is_rollback, self.request.lacks_waivers) {
            (true, _) if self.request.is_abortable => {
                "rollback --accept-losses, or keep the new release with segue upgrade abort"
            }
            (true, _) => "rollback --accept-losses",
            (false, false) => "waive content",
            (false, true) => bail!("{}", finding.message()),
        };
        bail!("{}; or accept that with segue upgrade {alternatives}", finding.message())
    }

    /// Fails unless the old build has room for the files of a server that couldn't be assessed while it ran.
    pub(super) fn check_room_for_files(&self, record: &Record) -> Result<()> {
        let Side { build, changes } = &record.old;
        let server = record.server()?;
        let mut files = server.read()?;
        changes.apply(&mut files, build.level()?, &record.edits);
        let mut settings = record.before.clone();
        let limits = ["maxmemory", "maxmemory-policy"];
        let names = record.before.keys().map(String::as_str).chain(limits);
        settings.extend(names.filter_map(|name| Some((name.to_owned(), files.config.value(name)?))));
        let given = UnitOptions::of(server.service.unit.as_ref())?;
        settings.extend(limits.into_iter().filter_map(|name| Some((name.to_owned(), given.value(name)?))));
        settings.extend(self.limit_overrides(&given));

        let modules = changes.loaded.as_deref().unwrap_or_default();
        let estimator = Estimator {
            build,
            settings: &settings,
            modules,
            used_slots: None,
            usage: assess::limits(&settings, available_bytes()),
        };
        let data = &record.data;
        let concern = server.service.account.run(|| {
            let loads_log = data.appends && !data.is_snapshot_begun_after_log(&server.dir);
            let parts =
                if loads_log { data.log_parts(&server.dir) } else { vec![server.dir.join(&data.snapshot)] };
            Ok(estimator.concern_about(&parts, &record.writer()?))
        })?;
        let Some(concern) = concern else { return Ok(()) };
        let consent = if self.request.lacks_waivers {
            "add \"maxmemory\" to ignore_settings in [upgrade], and reload the sidecars"
        } else {
            "run segue upgrade rollback --waive rollback-memory"
        };
        let unit = server.service.unit.as_ref().filter(|_| given.has("maxmemory"));
        let place = unit.map_or_else(|| "the server's config".to_owned(), Unit::place_of_command_line);
        let message = format!(
            "{}; after raising maxmemory (to 0 if there is no estimate) in {place}, run segue upgrade resume; to accept the risk, {consent}; the server's data is intact",
            concern.message()
        );
        if estimator.usage.evicts && estimator.usage.limit_bytes.is_some() {
            bail!(MayEvict(message));
        }
        bail!(message)
    }

    /// Has the server save a snapshot, and opens it.
    async fn fresh_snapshot(&self, running: &mut Running) -> Result<File> {
        room::check_for_assessment(running)?;
        let data = running.data();
        let is_stray = running.keeps_no_snapshot();
        // A cancellation must not leave such a snapshot behind.
        let reporter = if is_stray { self.reporter.uncancellable() } else { self.reporter.clone() };
        let bgsave = running.files.config.command("BGSAVE");
        let (dir, account) = (&running.server.dir, &running.server.service.account);
        save_snapshot(&mut running.connection, &bgsave, &data, dir, account, &reporter).await?;
        let path = dir.join(&data.snapshot);
        account.run(|| {
            let snapshot = File::open(&path)?;
            if is_stray {
                fs::remove_file(&path)?;
            }
            Ok(snapshot)
        })
    }

    fn read(
        &self,
        mut snapshot: File,
        running: &Running,
        target: &Side,
        estimator: Option<&Estimator<'_>>,
    ) -> Result<Reading> {
        let account = &running.server.service.account;
        let from = release_of(&running.info)?;
        let to = target.build.release()?;
        let reader = match target.changes.module_files() {
            None => Reader::with_unknown_modules(&from, &to)?,
            Some(files) if files.is_empty() => Reader::new(&from, &to, SharedModules::default(), &[])?,
            Some(files) => {
                let types = segue_redis::widespread_types().map(str::to_owned).collect();
                let files = ModuleFiles::new(&target.build, files);
                let (versions, lacking) =
                    account.run(|| Ok((files.versions(), modules::lacking(types, &files.paths))))?;
                let shared = convert::shared_modules(&[vec!["all".to_owned()], versions].concat());
                Reader::new(&from, &to, shared, &lacking)?
            }
        };
        let reader = reader.listing_in(self.record_file.parent().unwrap_or(Path::new("/")), &self.options);
        let total_bytes = Some(snapshot.metadata()?.len());
        let progress = |done_bytes| {
            self.reporter.activity(Some(Activity { work: Work::Verifying, done_bytes, total_bytes }));
            self.reporter.check()
        };
        account.run(|| reader.read_file(&mut snapshot, estimator, &progress))
    }
}

/// Returns whether the next build can load any snapshot of the running server.
fn holds_everything(running: &Running, target: &Side) -> Result<bool> {
    let reads_all = releases::reads_snapshots(&release_of(&running.info)?, &target.build.release()?);
    Ok(reads_all && running.effective.modules.is_empty())
}
