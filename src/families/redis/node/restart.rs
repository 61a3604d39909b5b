//! Snapshots, stops and starts the server and the Sentinels on its host.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_hosts::{
    account::Account,
    helper::Reporter,
    process::{Process, is_listened_on},
    service::{Launch, LaunchState, Service},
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
    effective::{SAVE_AT_EXIT, is_ignored, set},
    files::{DataFiles, link_or_copy, verify_snapshot, written_bytes},
    survey,
};

/// Interval between shutdown requests to a server that is still running. A server may first wait up to 10 s for its replicas.
const STOP_PERIOD: Duration = Duration::from_secs(15);
/// Maximum number of shutdown requests before giving up.
const STOP_REQUESTS_MAX: u32 = 3;
/// Timeout for stopping or starting a Sentinel.
const SENTINEL_TIME_MAX: Duration = Duration::from_secs(30);

/// Runs `BGSAVE` and waits for it to finish.
pub async fn save_snapshot(
    server: &mut Connection,
    bgsave: &[u8],
    data: &DataFiles,
    dir: &Path,
    reporter: &Reporter,
) -> Result<()> {
    let total_bytes = fs::metadata(dir.join(&data.snapshot)).ok().map(|file| file.len());
    let mut has_begun = false;
    loop {
        let info = server.info().await?;
        let is_busy =
            info.is_set("rdb_bgsave_in_progress") || !has_begun && info.is_set("aof_rewrite_in_progress");
        if has_begun && !is_busy {
            ensure!(info.get("rdb_last_bgsave_status") == Some("ok"), "the server could not save a snapshot");
            return Ok(());
        } else if !is_busy {
            has_begun = match server.ask::<String>(redis::Cmd::new().arg(bgsave)).await {
                Err(StoreError::Redis(error))
                    if ["in progress", "is active"]
                        .iter()
                        .any(|phrase| error.to_string().contains(phrase)) =>
                {
                    false
                }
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
    save_snapshot(server, bgsave, data, dir, reporter).await?;
    account.run(|| link_or_copy(&dir.join(&data.snapshot), &dir.join(data.backup())))
}

impl Node<'_> {
    /// Checks that the sidecar's user may run `BGSAVE`, which [`Self::snapshot`] needs.
    pub(super) async fn check_snapshot(&self, running: &Running) -> Result<()> {
        let bgsave = running.files.config.command("BGSAVE");
        let missing = survey::missing_to_run(&self.options, &[&[&String::from_utf8_lossy(&bgsave)]]).await?;
        ensure!(
            missing.is_empty(),
            "the snapshot from before the upgrade needs {}: {}, or skip it with save_snapshot = [\"true\"] in [upgrade.hooks]",
            survey::listed(&missing),
            survey::remedy(&self.options, &missing)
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
        let never_saves = running.effective.has_config && running.effective.text("save").is_empty();
        // Replayed commands can take more memory than the snapshot by which the need was assessed.
        let is_near_limit =
            running.info.is_set("maxmemory") && !assess::local_usage(&running.info).is_far_below_limits();
        if !never_saves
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

    /// Checks that a server with no master to sync from will keep its data when it restarts on `target`.
    pub(super) async fn check_survival(&self, running: &mut Running, target: &Side) -> Result<()> {
        let data = running.data();
        let writer = release_of(&running.info)?;
        let reader = target.build.release()?;
        if !data.needs_snapshot(&writer, &reader) {
            return Ok(());
        }
        let has_config = running.effective.has_config;
        let saves_at_exit = if has_config {
            !running.effective.text("save").is_empty()
        } else {
            running.files.config.value("save").is_none_or(|points| !points.is_empty())
        };
        let can_add_save_point = has_config && self.upgrade.hooks.stop.is_built_in();
        let other_remedy = if has_config { "remove the hook stop" } else { "allow CONFIG" };
        ensure!(
            can_add_save_point || saves_at_exit,
            "the server saves no snapshot when it stops, so {reader} would start empty: {other_remedy}, or add a save point to {}",
            running.server.config.display()
        );
        self.check_content(running, target).await
    }

    /// Records the server's current release and, if its next start needs a snapshot, ensures that it saves one on shutdown.
    async fn prepare_exit(&self, record: &mut Record, server: &mut Connection) -> Result<()> {
        let Ok(info) = server.info().await else { return Ok(()) };
        let writer = release_of(&info)?;
        record.stopped = Some(writer.to_string());
        let has_snapshot = record.server()?.dir.join(&record.data.snapshot).exists();
        // A replica resumes only from a snapshot. One that keeps nothing on disk gets none.
        let needs_snapshot = if self.has_only_copy(record) {
            !record.skips_save
                && record.data.needs_snapshot(&writer, &record.target(self.request).build.release()?)
        } else {
            self.request.master.is_some() && (record.data.appends || has_snapshot)
        };
        let Some(command) = record.config_command.clone().filter(|_| needs_snapshot) else {
            return self.save(record);
        };
        let points =
            server.ask::<(String, String)>(redis::Cmd::new().arg(&command).arg("GET").arg("save")).await;
        let never_saves = points.is_ok_and(|(_, points)| points.is_empty());
        record.has_stray_snapshot |= never_saves && !has_snapshot && !record.data.appends;
        self.save(record)?;
        if never_saves
            && let Err(error) = set(server, &command, "save", SAVE_AT_EXIT.as_bytes()).await
            && self.has_only_copy(record)
        {
            bail!("the server would lose its data when it stops, because it refuses a save point: {error}");
        }
        Ok(())
    }

    pub(super) async fn stop(&self) -> Result<()> {
        let mut record = self.record().await?;
        self.installer().note_dependents(&mut record, 0)?;
        if record.is_prepared && self.switches_build() {
            let build = record.target(self.request).build.clone();
            self.installer().stage(&mut record, &build)?;
        }
        if let Ok(mut connection) = Connection::open(&self.options).await {
            self.prepare_exit(&mut record, &mut connection).await?;
        }
        let server = record.server()?;
        let snapshot = &record.data.snapshot;
        let total_bytes = fs::metadata(server.dir.join(snapshot)).ok().map(|file| file.len());
        let process = Process::listening(server.service.port, None);
        // Something else may have started the server, under another unit.
        let observed = process.and_then(|process| Service::of(process, server.service.port).ok());
        let service = observed.as_ref().filter(|running| running.unit.is_some()).unwrap_or(&server.service);
        if service.unit != server.service.unit {
            server.service.unit.as_ref().map(|unit| unit.control(&["stop"])).transpose()?;
        }
        service.request_stop(process)?;
        if service.unit.is_some() && observed.as_ref().is_some_and(|running| running.unit.is_none()) {
            process.map(Process::terminate).transpose()?;
        }
        let mut asked_at = Instant::now();
        let mut requests = 1;
        while !service.has_stopped(process)? {
            let saving = |done_bytes| Activity { work: Work::Saving, done_bytes, total_bytes };
            self.reporter.activity(written_bytes(&server.dir).map(saving));
            self.reporter.pause().await?;
            if asked_at.elapsed() >= STOP_PERIOD {
                if async { Connection::open(&self.options).await?.info().await }
                    .await
                    .is_ok_and(|info| !info.is_saving())
                {
                    ensure!(
                        requests < STOP_REQUESTS_MAX,
                        "the server refuses to stop{}",
                        server.log_tail("")
                    );
                    requests += 1;
                }
                process.map(Process::terminate).transpose()?;
                asked_at = Instant::now();
            }
        }
        // The server's own unit is restored after its start.
        service
            .unit
            .as_ref()
            .filter(|_| service.unit != server.service.unit)
            .map_or(Ok(()), |unit| unit.restore())
    }

    /// Returns whether the server may be started with AOF temporarily disabled. It then loads the snapshot, which, unlike the
    /// AOF, stores the replication offset needed for a partial resync.
    pub(super) fn may_start_from_snapshot(&self, record: &Record) -> bool {
        let is_built_in = self.upgrade.hooks.start.is_built_in();
        is_built_in && record.data.appends && record.config_command.is_some() && self.request.master.is_some()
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
        let mut launch = None;
        if !is_listened_on(server.service.port) {
            if !record.is_of_cluster {
                server.set_role(self.master()?.as_ref())?;
            }
            let mut more = Vec::new();
            if let Some(daemonize) = server.daemonize.as_deref().filter(|_| server.service.unit.is_none()) {
                more.extend(["--daemonize", daemonize]);
            }
            if may_use_snapshot && record.data.has_fresh_snapshot(&server.dir) {
                more.extend(["--appendonly", "no"]);
            }
            server.service.adopt_limits();
            launch = Some(server.service.launch(&build.program, &[&server.config], &more, &server.cwd)?);
        }
        let mut is_ready = false;
        let mut process = None::<Process>;
        loop {
            match launch.as_ref().map(Launch::state).transpose()? {
                Some(LaunchState::Exited) => {
                    bail!(
                        "{} exited while it started{}",
                        build.name(),
                        server.log_tail(&launch.map(Launch::abandon).unwrap_or_default())
                    );
                }
                None if !is_listened_on(server.service.port) => {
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
            process = process
                .filter(|known| known.runs())
                .or_else(|| Process::listening(server.service.port, None));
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
        if record.has_stray_snapshot {
            let snapshot = server.dir.join(&record.data.snapshot);
            server.service.account.run(|| Ok(atomic_file::remove(&snapshot)?))?;
            record.has_stray_snapshot = false;
            self.save(&record)?;
        }
        self.check_old_socket(&record)?;
        self.installer().settle(&mut record, 0)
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
        self.reporter.note(format!("{why:#}"));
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
    let process = Process::listening(sentinel.service.port, None);
    let until = Instant::now() + SENTINEL_TIME_MAX;
    sentinel.service.request_stop(process)?;
    while !sentinel.service.has_stopped(process)? {
        ensure!(Instant::now() < until, "the Sentinel does not stop{}", sentinel.log_tail(""));
        let _abandoned = reporter.pause().await;
    }
    let mut files = sentinel.read()?;
    let level = build.level()?;
    files.config.fit_sentinel(level);
    files.acl.iter_mut().for_each(|acl| drop(acl.fit(level, &[])));
    sentinel.write(&files)
}

pub async fn start_sentinel(sentinel: &Server, build: &Build, reporter: &Reporter) -> Result<()> {
    let launch = sentinel.service.launch(
        &build.program,
        &[&sentinel.config, Path::new("--sentinel")],
        &[],
        &sentinel.cwd,
    )?;
    let until = Instant::now() + SENTINEL_TIME_MAX;
    loop {
        match launch.state()? {
            LaunchState::Started if is_listened_on(sentinel.service.port) => break,
            state if state != LaunchState::Exited && Instant::now() < until => drop(reporter.pause().await),
            _ => bail!(
                "the Sentinel of {} does not start{}",
                build.name(),
                sentinel.log_tail(&launch.abandon())
            ),
        }
    }
    Ok(())
}
