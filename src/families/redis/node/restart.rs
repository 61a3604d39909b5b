//! Snapshots and starts the server, and restarts the Sentinels on its host.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_hosts::{
    account::{Account, Revision},
    helper::Reporter,
    process::Process,
    service::{Launch, LaunchState},
};
use segue_store::upkeep::{Activity, Work};

use super::{
    Node,
    builds::{Build, release_of},
    record::{Record, Side},
    server::{Running, Server},
};
use crate::{
    assess,
    connection::{Connection, StoreError},
    files::{DataFiles, Word, link_or_copy, verify_snapshot, written_bytes},
    server::{
        effective::{is_ignored, set},
        permissions,
    },
    upkeep::failure::BARS,
};

/// Timeout for stopping or starting a Sentinel.
const SENTINEL_TIME_MAX: Duration = Duration::from_secs(30);

/// Runs `BGSAVE` and waits for it to finish.
pub async fn save_snapshot(
    server: &mut Connection,
    bgsave: &[u8],
    data: &DataFiles,
    dir: &Path,
    account: &Account,
    reporter: &Reporter,
) -> Result<()> {
    // Without `CONFIG`, a save that fails would make the server refuse all writes.
    account.run(|| {
        tempfile::tempfile_in(dir).with_context(|| format!("no snapshot can be saved in {}", dir.display()))
    })?;
    let snapshot = dir.join(&data.snapshot);
    let total_bytes = fs::metadata(&snapshot).ok().map(|file| file.len());
    let before = Revision::of(&snapshot);
    let mut has_begun = false;
    loop {
        let info = server.info().await?;
        let is_busy =
            info.is_set("rdb_bgsave_in_progress") || !has_begun && info.is_set("aof_rewrite_in_progress");
        if has_begun && !is_busy {
            ensure!(
                info.get("rdb_last_bgsave_status") == Some("ok"),
                "the server could not save a snapshot: correct the cause in its log, and run BGSAVE"
            );
            ensure!(
                Revision::of(&snapshot) != before,
                "the server has saved its snapshot elsewhere than in {}: put its dbfilename into its config file",
                snapshot.display()
            );
            return Ok(());
        } else if !is_busy {
            has_begun = match server.ask::<String>(redis::Cmd::new().arg(bgsave)).await {
                Err(error) if error.is_busy_saving() => false,
                answer => {
                    answer.map(|_| true).map_err(|error| anyhow!("the server refuses BGSAVE: {error}"))?
                }
            };
        }
        reporter.activity(written_bytes(dir).map(|done_bytes| Activity {
            work: Work::Saving,
            done_bytes,
            total_bytes,
        }));
        reporter.pause().await?;
    }
}

/// Saves a snapshot and hard-links it to the backup's file name in `dir`, copying it if linking fails.
pub async fn keep_snapshot(
    server: &mut Connection,
    bgsave: &[u8],
    data: &DataFiles,
    dir: &Path,
    account: &Account,
    reporter: &Reporter,
) -> Result<()> {
    save_snapshot(server, bgsave, data, dir, account, reporter).await?;
    account.run(|| link_or_copy(&dir.join(&data.snapshot), &dir.join(data.backup())))
}

impl Node<'_> {
    /// Checks that the sidecar's user may run `BGSAVE`, which [`Self::snapshot`] needs.
    pub(super) async fn check_snapshot(&self, running: &Running) -> Result<()> {
        let bgsave = running.files.config.command("BGSAVE");
        let missing =
            permissions::missing_to_run(&self.options, &[&[&String::from_utf8_lossy(&bgsave)]]).await?;
        ensure!(
            missing.is_empty(),
            "the snapshot from before the upgrade needs {}: {}, or skip it with save_snapshot = [\"true\"] in [upgrade.hooks]",
            permissions::listed(&missing),
            permissions::remedy(&self.options, &missing)
        );
        Ok(())
    }

    pub(super) async fn snapshot(&self) -> Result<()> {
        let mut running = self.observe().await?;
        let data = running.data();
        let release = release_of(&running.info)?;
        let is_stray = running.keeps_no_snapshot();
        let server = &running.server;
        let account = &server.service.account;
        let kept = server.dir.join(data.backup());
        let bgsave = running.files.config.command("BGSAVE");
        let saved =
            keep_snapshot(&mut running.connection, &bgsave, &data, &server.dir, account, self.reporter).await;
        saved.map_err(|error| anyhow!("{error:#}{}", server.log_tail("")))?;
        account.run(|| {
            if is_stray {
                fs::remove_file(server.dir.join(&data.snapshot))?;
            }
            verify_snapshot(&kept, &release, self.reporter)
                .with_context(|| format!("{release} can't read {}", kept.display()))
        })?;
        self.reporter.note(format!(
            "the snapshot from before the upgrade, which {release} can read: {}",
            kept.display()
        ));
        Ok(())
    }

    /// Returns whether a server without save points can switch to `target` by converting its append-only files, which is several
    /// times faster than saving a snapshot.
    pub(super) fn can_skip_save(&self, running: &Running, target: &Side) -> Result<bool> {
        let data = running.data();
        let writer = release_of(&running.info)?;
        let reader = target.build.release()?;
        // Replayed commands can take more memory than the snapshot by which the need was assessed.
        let is_near_limit =
            running.info.is_set("maxmemory") && !assess::local_usage(&running.info).is_far_below_limits();
        if !running.never_saves()
            || is_near_limit
            || !data.needs_snapshot(&writer, &reader)
            || !self.upgrade.hooks.set_aside.is_built_in()
        {
            return Ok(false);
        }
        let Server { dir, service, .. } = &running.server;
        let refit = self.refit(dir, data, writer, target)?;
        service.account.run(|| Ok(refit.can_use_log()))
    }

    /// Returns whether the server may be started with AOF temporarily disabled. It then loads the snapshot, which, unlike the
    /// AOF, stores the replication offset needed for a partial resync.
    pub(super) fn may_start_from_snapshot(&self, record: &Record) -> bool {
        let is_built_in = self.upgrade.hooks.start.is_built_in();
        let can_resync = self.request.master.is_some() && !self.request.is_only_copy;
        is_built_in && record.data.appends && record.config_command.is_some() && can_resync
    }

    pub(super) async fn start(&self) -> Result<()> {
        let mut record = self.record().await?;
        self.installer().complete_move(&mut record)?;
        let build = record.target(self.request).build.clone();
        self.start_as(record, &build).await
    }

    /// Starts the server with `build`. Its files and systemd unit must already be set up for that build.
    pub(super) async fn start_as(&self, mut record: Record, build: &Build) -> Result<()> {
        let server = record.server()?;
        let may_use_snapshot = self.may_start_from_snapshot(&record);
        let earlier_bytes = server.log_bytes();
        let mut launch = None;
        if !server.service.is_listening() {
            if !record.is_of_cluster {
                server.set_role(self.master()?.as_ref())?;
            }
            let overrides = self.override_unit(&record)?;
            let mut more: Vec<_> = overrides.iter().map(String::as_str).collect();
            if let Some(daemonize) = server.daemonize.as_deref().filter(|_| server.service.unit.is_none()) {
                more.extend(["--daemonize", daemonize]);
            }
            if may_use_snapshot && record.data.has_fresh_snapshot(&server.dir) {
                more.extend(["--appendonly", "no"]);
            }
            let (name, barred) = BARS[usize::from(record.is_of_cluster)];
            let option = format!("--{name}");
            if self.request.bars_promotion && record.config_command.is_some() {
                more.extend([&*option, barred]);
            }
            server.service.adopt_limits();
            launch = Some(server.service.launch(&build.program, &[&server.config], &more, &server.cwd)?);
        }
        let mut is_ready = false;
        let mut process = None::<Process>;
        loop {
            match launch.as_ref().map(Launch::state).transpose()? {
                Some(LaunchState::Exited) => {
                    let log = server
                        .log_tail_since(earlier_bytes, &launch.map(Launch::abandon).unwrap_or_default());
                    // Another command of the unit may have failed.
                    let unit = server.service.unit.as_ref();
                    let hint =
                        unit.map(|unit| format!("; if that shows no cause, see journalctl -u {}", unit.0));
                    bail!("{} exited while it started{log}{}", build.name(), hint.unwrap_or_default());
                }
                None if !server.service.is_listening() => {
                    bail!("the server has exited{}", server.log_tail(""))
                }
                None | Some(LaunchState::Started) if is_ready => break,
                _ => {}
            }
            let is_data = |file: &Path| {
                file.starts_with(&server.dir)
                    && Some(file) != server.log.as_deref()
                    && !file.ends_with(&record.data.nodes)
            };
            // Finding it reads the sockets and open files of the whole host.
            process = process.filter(|known| known.runs()).or_else(|| server.service.process());
            let read = process.and_then(|process| process.position(is_data));
            self.reporter.activity(read.map(|(done_bytes, total)| Activity {
                work: Work::Loading,
                done_bytes,
                total_bytes: Some(total),
            }));
            is_ready = is_ready || self.complete_start(&record, may_use_snapshot).await.unwrap_or(false);
            if !is_ready || server.service.unit.is_some() {
                self.reporter.pause().await?;
            }
        }
        self.remove_stray_snapshot(&mut record).await?;
        self.check_old_socket(&record)?;
        self.installer().settle(&mut record, 0)
    }

    /// Returns [`Self::unit_overrides`] as arguments, and tells the operator of them.
    fn override_unit(&self, record: &Record) -> Result<Vec<String>> {
        let words = |(name, value): (String, Word)| [format!("--{name}"), value.escape_ascii().to_string()];
        let arguments: Vec<_> = self.unit_overrides(record)?.into_iter().flat_map(words).collect();
        if let Some(unit) = record.server()?.service.unit.as_ref().filter(|_| !arguments.is_empty()) {
            self.reporter.warn(format!(
                "this start adds {} to the server's command line, to keep its data: put that into {} too",
                arguments.join(" "),
                unit.place_of_command_line()
            ));
        }
        Ok(arguments)
    }

    /// Removes the snapshot that has only carried the data across the restart, once the server has loaded it. A server without
    /// persistence would otherwise return to that state after a crash.
    pub(super) async fn remove_stray_snapshot(&self, record: &mut Record) -> Result<()> {
        if !record.has_stray_snapshot {
            return Ok(());
        }
        let mut connection = Connection::open(&self.options).await?;
        while connection.info().await?.is_set("loading") {
            self.reporter.pause().await?;
        }
        let running = self.observe().await?;
        if running.never_saves() {
            let snapshot = running.server.dir.join(&record.data.snapshot);
            running.server.service.account.run(|| Ok(atomic_file::remove(&snapshot)?))?;
        }
        record.has_stray_snapshot = false;
        self.save(record)
    }

    /// Fails an upgrade that has cut off the clients of a Unix socket. A rollback only notes that.
    fn check_old_socket(&self, record: &Record) -> Result<()> {
        let Some(unit) = &record.server()?.service.unit else { return Ok(()) };
        let Err(why) = record.crossings.iter().try_for_each(|crossing| crossing.check_socket(unit)) else {
            return Ok(());
        };
        ensure!(
            self.request.is_rollback || is_ignored("unixsocket", &self.upgrade.ignore_settings),
            "{why:#}; to accept that, add \"unixsocket\" to ignore_settings in [upgrade]"
        );
        self.reporter.warn(format!("{why:#}"));
        Ok(())
    }

    /// Re-enables AOF, if needed, once the server has loaded its data. Returns false while it is still loading.
    async fn complete_start(&self, record: &Record, may_be_off: bool) -> Result<bool, StoreError> {
        let mut server = Connection::open(&self.options).await?;
        let info = server.info().await?;
        if info.is_set("loading") {
            return Ok(false);
        }
        if let Some(command) =
            record.config_command.as_ref().filter(|_| may_be_off && !info.is_set("aof_enabled"))
        {
            set(&mut server, command, "appendonly", b"yes").await?;
        }
        Ok(true)
    }
}

/// Stops a Sentinel and adapts its config to `build`. The config can't be edited earlier, because a running Sentinel keeps
/// rewriting it. Like package installation, this step can't be cancelled.
pub async fn stop_sentinel(sentinel: &Server, build: &Build, reporter: &Reporter) -> Result<()> {
    let (process, port) = (sentinel.service.process(), sentinel.service.port);
    if !sentinel.service.is_listening() {
        reporter
            .note(format!("the Sentinel on port {port} is down, and will be started with {}", build.name()));
    }
    let until = Instant::now() + SENTINEL_TIME_MAX;
    sentinel.service.request_stop(process)?;
    while !sentinel.service.has_stopped(process)? {
        ensure!(Instant::now() < until, "the Sentinel on port {port} does not stop{}", sentinel.log_tail(""));
        let _abandoned = reporter.pause().await;
    }
    let mut files =
        sentinel.read().with_context(|| format!("the Sentinel on port {port} can't be restarted"))?;
    let level = build.level()?;
    files.config.fit_sentinel(level);
    files.acl.iter_mut().for_each(|acl| drop(acl.fit(level, &[])));
    sentinel.write(&files)
}

pub async fn start_sentinel(sentinel: &Server, build: &Build, reporter: &Reporter) -> Result<()> {
    let earlier_bytes = sentinel.log_bytes();
    let launch = sentinel.service.launch(
        &build.program,
        &[&sentinel.config, Path::new("--sentinel")],
        &[],
        &sentinel.cwd,
    )?;
    let until = Instant::now() + SENTINEL_TIME_MAX;
    loop {
        match launch.state()? {
            LaunchState::Started if sentinel.service.is_listening() => break,
            state if state != LaunchState::Exited && Instant::now() < until => drop(reporter.pause().await),
            _ => bail!(
                "the Sentinel of {} does not start{}",
                build.name(),
                sentinel.log_tail_since(earlier_bytes, &launch.abandon())
            ),
        }
    }
    Ok(())
}
