//! Snapshots, stops and starts the server and the Sentinels beside it.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_config::StoreAddress;
use segue_hosts::{
    account::Account,
    helper::Reporter,
    process::{Process, is_listened_on},
    service::{Launch, LaunchState},
};
use segue_store::upkeep::{Activity, Work};

use super::{
    Node, Record,
    builds::Build,
    server::{Running, Server},
};
use crate::{
    connection::{Connection, StoreError},
    effective::{SAVE_AT_EXIT, set},
    files::{DataFiles, verify_snapshot, written_bytes},
    survey,
};

/// Time after which a server that still answers is asked again to stop. It waits up to 10 s for its replicas first.
const STOP_PERIOD: Duration = Duration::from_secs(15);
/// Number of times that it is asked.
const STOP_REQUESTS_MAX: u32 = 3;
/// Time in which a Sentinel stops or starts.
const SENTINEL_TIME_MAX: Duration = Duration::from_secs(30);

/// Has the server save a snapshot in the background, and links it to the name of the backup in `dir`.
pub async fn keep_snapshot(
    server: &mut Connection,
    bgsave: &[u8],
    data: &DataFiles,
    dir: &Path,
    account: &Account,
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
            break;
        } else if !is_busy {
            has_begun = match server.ask::<String>(redis::Cmd::new().arg(bgsave)).await {
                Err(StoreError::Redis(error))
                    if ["in progress", "is active"].iter().any(|it| error.to_string().contains(it)) =>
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
    let (saved, kept) = (dir.join(&data.snapshot), dir.join(data.backup()));
    let link = || {
        atomic_file::remove(&kept)
            .and_then(|()| fs::hard_link(&saved, &kept).or_else(|_| fs::copy(&saved, &kept).map(drop)))
    };
    account.run(|| link().with_context(|| format!("cannot link {} to {}", saved.display(), kept.display())))
}

impl Node<'_> {
    /// Checks that [`Self::snapshot`] may send its command.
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
        let (record, mut running) = (self.record()?, self.observe().await?);
        let (data, server) = (running.data(), &running.server);
        let (account, kept, release) =
            (&server.service.account, server.dir.join(data.backup()), record.old.build.release()?);
        // A server without persistence would load this snapshot at some later restart.
        let is_stray = !server.dir.join(&data.snapshot).exists() && running.effective.text("save").is_empty();
        let bgsave = running.files.config.command("BGSAVE");
        let saved =
            keep_snapshot(&mut running.connection, &bgsave, &data, &server.dir, account, self.reporter).await;
        saved.map_err(|error| anyhow!("{error:#}{}", server.log_tail("")))?;
        account.run(|| {
            is_stray.then(|| fs::remove_file(server.dir.join(&data.snapshot))).transpose()?;
            verify_snapshot(&kept, &release, self.reporter)
                .with_context(|| format!("{release} can't read {}", kept.display()))
        })?;
        let later = super::migrate::destination(server, &record.new.build, &kept);
        let later = later.map(|later| format!(", or {} under {}", later.display(), record.new.build.product));
        self.reporter.note(format!(
            "the snapshot from before the upgrade, which {release} can read: {}{}",
            kept.display(),
            later.unwrap_or_default()
        ));
        Ok(())
    }

    pub(super) async fn stop(&self) -> Result<()> {
        let record = self.record()?;
        let (server, snapshot) = (record.server()?, &record.data.snapshot);
        let total_bytes = fs::metadata(server.dir.join(snapshot)).ok().map(|file| file.len());
        let process = Process::listening(server.service.port, None);
        // A replica resumes only from a snapshot. One that keeps nothing on disk gets none.
        if let (Some(command), Ok(mut connection)) =
            (&record.config_command, Connection::open(&self.options).await)
            && (record.data.appends || total_bytes.is_some())
            && self.request.master.is_some()
            && let Ok((_, save)) = connection
                .ask::<(String, String)>(redis::Cmd::new().arg(command).arg("GET").arg("save"))
                .await
            && save.is_empty()
        {
            let _full_sync = set(&mut connection, command, "save", SAVE_AT_EXIT.as_bytes()).await;
        }
        server.service.request_stop(process)?;
        let (mut asked_at, mut requests) = (Instant::now(), 1);
        while !server.service.has_stopped(process)? {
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
        server.service.unit.as_ref().map_or(Ok(()), |unit| unit.restore())
    }

    /// Returns whether the server may start with its append-only file turned off. It then loads the snapshot, which unlike that
    /// file has the position from which a replica resumes.
    pub(super) fn may_start_from_snapshot(&self, record: &Record) -> bool {
        let is_built_in = self.upgrade.hooks.start.is_built_in();
        is_built_in && record.data.appends && record.config_command.is_some() && self.request.master.is_some()
    }

    pub(super) async fn start(&self) -> Result<()> {
        let record = self.record()?;
        let (server, build) = (record.server()?, &record.target(self.request).build);
        let may_use_snapshot = self.may_start_from_snapshot(&record);
        let mut launch = None;
        if !is_listened_on(server.service.port) {
            let mut files = server.read()?;
            if !record.is_of_cluster {
                let master = self.request.master.as_deref().map(str::parse::<StoreAddress>).transpose();
                files.config.set_role(master.map_err(|why| anyhow!("{why}"))?.as_ref());
                server.write(&files)?;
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
        let (mut is_ready, mut process) = (false, None::<Process>);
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
            process =
                process.filter(|it| it.runs()).or_else(|| Process::listening(server.service.port, None));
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
        server.service.unit.as_ref().map_or(Ok(()), |unit| unit.restore())
    }

    /// Turns the append-only file on again once the server has loaded its data, and returns whether that is done.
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

    /// Stops a Sentinel, and fits its file, which it rewrites for as long as it runs. Like the installation, this isn't abandoned.
    pub(super) async fn stop_sentinel(&self, sentinel: &Server, build: &Build) -> Result<()> {
        let (process, until) =
            (Process::listening(sentinel.service.port, None), Instant::now() + SENTINEL_TIME_MAX);
        sentinel.service.request_stop(process)?;
        while !sentinel.service.has_stopped(process)? {
            ensure!(Instant::now() < until, "the Sentinel does not stop{}", sentinel.log_tail(""));
            let _abandoned = self.reporter.pause().await;
        }
        sentinel.service.unit.as_ref().map(|unit| unit.restore()).transpose()?;
        let (mut files, level) = (sentinel.read()?, build.level()?);
        files.config.fit_sentinel(level);
        files.acl.iter_mut().for_each(|acl| drop(acl.fit(level, &[])));
        sentinel.write(&files)
    }

    pub(super) async fn start_sentinel(&self, sentinel: &Server, build: &Build) -> Result<()> {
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
                state if state != LaunchState::Exited && Instant::now() < until => {
                    drop(self.reporter.pause().await)
                }
                _ => bail!(
                    "the Sentinel of {} does not start{}",
                    build.name(),
                    sentinel.log_tail(&launch.abandon())
                ),
            }
        }
        sentinel.service.unit.as_ref().map_or(Ok(()), |unit| unit.restore())
    }
}
