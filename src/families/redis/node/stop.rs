//! Stops the server. One that has the only copy of its data is stopped only with [proof](crate::only_copy) that its files are
//! complete.

use std::{
    fs,
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures_util::future::select;
use segue_core::Release;
use segue_hosts::{account::Revision, hooks, process::Process, service::Service};
use segue_store::upkeep::{Activity, Restart, Work};

use super::{Node, builds::release_of, record::Record, server::Server};
use crate::{
    connection::Connection,
    files::written_bytes,
    only_copy::{Follows, Method, OnlyCopy, Shutdown, arrival},
    server::effective::{SAVE_AT_EXIT, set},
};

/// Interval between shutdown requests to a server that is still running. A server may first wait up to 10 s for its replicas.
const STOP_PERIOD: Duration = Duration::from_secs(15);
/// Maximum number of shutdown requests before giving up.
const STOP_REQUESTS_MAX: u32 = 3;

/// The server's process, if it is running, and the service that it belongs to.
struct Target<'a> {
    server: &'a Server,
    process: Option<Process>,
    /// Something else may have started the server, under another unit or without one.
    observed: Option<Service>,
}

impl<'a> Target<'a> {
    fn of(server: &'a Server) -> Self {
        let process = server.service.process();
        let observed = process.and_then(|process| Service::of(process, server.service.port).ok());
        Self { server, process, observed }
    }

    fn service(&self) -> &Service {
        self.observed.as_ref().filter(|running| running.unit.is_some()).unwrap_or(&self.server.service)
    }
}

impl Node<'_> {
    /// Fails if [`Self::stop`] would refuse to stop the only copy.
    pub(super) async fn check_only_copy(&self) -> Result<()> {
        let to = self.request.to.as_deref().map(str::parse::<Release>).transpose()?;
        let running = self.observe().await.ok();
        running.iter().try_for_each(|running| self.check_unit_overrides(running))?;
        let files = running.as_ref().map(|running| &running.files.config);
        if let Some(server) = OnlyCopy::observe(&self.options, files).await? {
            let has_unit = running.as_ref().is_some_and(|running| running.server.service.unit.is_some());
            let restart = self.restart(to.as_ref());
            server.method(&restart, false, has_unit).await?;
            server.check_stop_of_rollback(&restart).await?;
        }
        Ok(())
    }

    fn restart<'a>(&self, to: Option<&'a Release>) -> Restart<'a> {
        Restart {
            to,
            adapter: hooks::adapter(&self.upgrade.hooks.set_aside),
            accepts_losses: self.request.accepts_losses,
            is_waived: self.request.waives_proof,
        }
    }

    pub(super) async fn stop(&self) -> Result<()> {
        let mut record = self.record().await?;
        let has_only_copy = self.has_only_copy(&record);
        let method = if has_only_copy { self.choose_method(&mut record).await? } else { None };
        self.installer().note_dependents(&mut record, 0)?;
        if record.is_prepared && self.switches_build() {
            let build = record.target(self.request).build.clone();
            self.installer().stage(&mut record, &build)?;
        }
        if let Some(method) = method {
            let Err(why) = self.stop_with_proof(&method, &record).await else {
                return self.keep_files(&mut record);
            };
            if !self.request.waives_proof {
                self.keep_serving(&mut record)?;
                return Err(why);
            }
            self.reporter.warn(format!("stopping the server although {why:#}"));
        }
        if let Ok(mut connection) = Connection::open(&self.options).await {
            self.prepare_exit(&mut record, &mut connection).await?;
        }
        self.terminate(&Target::of(record.server()?), &record).await?;
        self.keep_files(&mut record)
    }

    /// Returns `None` if the server is down, or if it has to be stopped without proof and the operator has accepted that.
    async fn choose_method(&self, record: &mut Record) -> Result<Option<Method>> {
        // Where the port is intercepted, a connection is accepted even then.
        if !record.server()?.service.is_listening() {
            return Ok(None);
        }
        let running = self.observe().await.ok();
        if let Some(running) = &running {
            record.expect_snapshot(running);
        }
        let files = running.as_ref().map(|running| &running.files.config);
        let to = record.target(self.request).build.release()?;
        let chosen = async {
            let Some(server) = OnlyCopy::observe(&self.options, files).await? else { return Ok(None) };
            record.stopped = Some(release_of(server.info())?.to_string());
            let has_unit = record.server()?.service.unit.is_some();
            anyhow::Ok(Some(server.method(&self.restart(Some(&to)), record.skips_save, has_unit).await?))
        };
        let method = match chosen.await {
            Err(_) if self.request.waives_proof => None,
            chosen => chosen?,
        };
        self.save(record)?;
        Ok(method)
    }

    async fn stop_with_proof(&self, method: &Method, record: &Record) -> Result<()> {
        let target = Target::of(record.server()?);
        // Applications may write while they stop, so they go first, as in a stop by systemd.
        for dependent in &record.dependents {
            dependent.control(&["stop"])?;
        }
        target.service().expect_stop()?;
        match method {
            Method::Shutdown(shutdown) => {
                self.reporting_save(record, self.shut_down(shutdown, &target, record)).await?;
                self.terminate(&target, record).await
            }
            Method::Pause(pause, shutdown) => {
                let counted = |count| self.reporter.counted(count);
                let begun = async {
                    let begun = pause.begin(&self.options, &counted).await;
                    begun.map_err(|why| anyhow!("{why}{}", target.server.log_tail("")))
                };
                let stop = async {
                    if let Some(shutdown) = shutdown {
                        self.shut_down(shutdown, &target, record).await?;
                    }
                    self.terminate(&target, record).await
                };
                self.reporting_save(record, begun).await?.stop(stop).await?
            }
        }
    }

    async fn shut_down(&self, shutdown: &Shutdown, target: &Target<'_>, record: &Record) -> Result<()> {
        let Target { server, process, .. } = target;
        let process = process.context("the server's process can't be found")?;
        let snapshot = server.dir.join(&record.data.snapshot);
        let before = Revision::of(&snapshot);
        let info = Connection::open(&self.options).await?.info().await?;
        // A server that is still loading leaves its files as they are.
        let is_loading = info.is_set("loading");
        match shutdown.follows {
            Follows::Writes if is_loading => {}
            Follows::Writes => self.reporter.counted(arrival::count(&info, arrival::late_writes(&info))),
            Follows::Pause => {}
            Follows::Snapshot => ensure!(
                info.number("rdb_changes_since_last_save") == 0,
                "the server was not stopped, because it has accepted writes since its last save"
            ),
        }
        shutdown.run(&self.options).await.map_err(|error| {
            anyhow!(
                "the server keeps running, because it can't save its data ({error}){}",
                server.log_tail("")
            )
        })?;
        let closed_at = Instant::now();
        while process.runs() {
            ensure!(
                closed_at.elapsed() < STOP_PERIOD,
                "the server has closed the connection, but is still running"
            );
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        if shutdown.saves_snapshot && !is_loading && Revision::of(&snapshot) == before {
            bail!(
                "the server was killed before it had saved {}, so the writes since its previous save are lost{}",
                snapshot.display(),
                server.log_tail("")
            );
        }
        Ok(())
    }

    /// Awaits `work`, and meanwhile reports how much of its snapshot the server has written.
    async fn reporting_save<T>(&self, record: &Record, work: impl Future<Output = Result<T>>) -> Result<T> {
        let dir = &record.server()?.dir;
        let total_bytes = fs::metadata(dir.join(&record.data.snapshot)).ok().map(|file| file.len());
        let report = async {
            loop {
                self.reporter.pause().await?;
                let saving = |done_bytes| Activity { work: Work::Saving, done_bytes, total_bytes };
                self.reporter.activity(written_bytes(dir).map(saving));
            }
        };
        select(pin!(work), pin!(report)).await.factor_first().0
    }

    /// Undoes the preparations for a stop that the server has survived.
    fn keep_serving(&self, record: &mut Record) -> Result<()> {
        if !record.server()?.service.is_listening() {
            return Ok(());
        }
        if let Some(unit) = &record.server()?.service.unit
            && unit.is_stopping()?
        {
            self.reporter.warn(format!(
                "systemd regards {0} as stopping, but won't kill the server: once it can save, run systemctl restart {0}",
                unit.0
            ));
        }
        self.installer().settle(record, 0)
    }

    /// Records the server's current release and, if its next start is to load a snapshot, lets it save one on shutdown. This is
    /// no proof, so it only serves a replica, and a master whose operator has waived the proof.
    async fn prepare_exit(&self, record: &mut Record, server: &mut Connection) -> Result<()> {
        let Ok(info) = server.info().await else { return Ok(()) };
        record.stopped = Some(release_of(&info)?.to_string());
        self.save(record)?;
        let has_snapshot = record.server()?.dir.join(&record.data.snapshot).exists();
        // A replica resumes only from a snapshot. One that keeps nothing on disk gets none.
        let can_resume = self.request.master.is_some() && (record.data.appends || has_snapshot);
        let wants_snapshot = can_resume || self.has_only_copy(record);
        let Some(command) = record.config_command.as_ref().filter(|_| wants_snapshot) else { return Ok(()) };
        let points =
            server.ask::<(String, String)>(redis::Cmd::new().arg(command).arg("GET").arg("save")).await;
        if points.is_ok_and(|(_, points)| points.is_empty()) {
            let _saves_nothing = set(server, command, "save", SAVE_AT_EXIT.as_bytes()).await;
        }
        Ok(())
    }

    /// Stops the server's unit or signals its process, and waits until it is gone.
    async fn terminate(&self, target: &Target<'_>, record: &Record) -> Result<()> {
        let &Target { server, process, .. } = target;
        let service = target.service();
        let has_other_unit = service.unit != server.service.unit;
        if has_other_unit {
            server.service.unit.as_ref().map(|unit| unit.control(&["stop"])).transpose()?;
        }
        service.request_stop(process)?;
        if service.unit.is_some() && target.observed.as_ref().is_some_and(|running| running.unit.is_none()) {
            process.map(Process::terminate).transpose()?;
        }
        self.reporting_save(record, self.await_exit(target)).await?;
        // The server's own unit is restored after its start.
        match &service.unit {
            Some(unit) if has_other_unit => unit.restore(),
            _ => Ok(()),
        }
    }

    async fn await_exit(&self, target: &Target<'_>) -> Result<()> {
        let &Target { server, process, .. } = target;
        let mut asked_at = Instant::now();
        let mut requests = 1;
        while !target.service().has_stopped(process)? {
            self.reporter.pause().await?;
            if asked_at.elapsed() < STOP_PERIOD {
                continue;
            }
            let info = async { Connection::open(&self.options).await?.info().await }.await;
            if let Some(status) = info.ok().and_then(|info| info.status()).filter(|status| !status.is_saving)
            {
                // A release that can't save refuses to exit, and the link shows that the master has the data too.
                if self.request.is_rollback && status.link_up {
                    self.reporter
                        .note(format!("killing the replica, which refuses to stop{}", server.log_tail("")));
                    process.map(Process::kill).transpose()?;
                } else {
                    ensure!(
                        requests < STOP_REQUESTS_MAX,
                        "the server refuses to stop{}",
                        server.log_tail("")
                    );
                }
                requests += 1;
            }
            process.map(Process::terminate).transpose()?;
            asked_at = Instant::now();
        }
        Ok(())
    }
}
