//! The part of the driver that looks after a server around its restart.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use segue_api::{
    assessment::{Content, Counters, LostKind, Reading, Usage},
    cause_code::CauseCode,
};
use segue_config::StoreAddress;
use segue_core::Release;
use segue_store::{
    cause::{DriverError, StepError},
    clients::Clients,
    control::Setup,
    dataset::Dataset,
    driver::Survey,
    finding::{Finding, Severity},
    upkeep::{Activity, Arrival, KeyCount, Restart, Restored, Roles, Settings, Tolerance, Upkeep},
};

use crate::{
    checks::Seen,
    server::{at_port, label},
    setup::OLD,
    world::{Handle, Ms, World},
};

/// The use of memory of every server, far below any limit.
const USAGE: Usage = Usage {
    keys: 1,
    data_bytes: 1,
    buffer_bytes: 0,
    unallocated_bytes: 0,
    limit_bytes: None,
    evicts: false,
    needs_ttl: false,
    is_full: false,
    spare_bytes: Some(1 << 30),
};

fn is_old(release: &Release) -> bool {
    release.to_string().starts_with(OLD)
}

#[async_trait]
impl Setup for Handle {
    fn upkeep(&self) -> Option<&dyn Upkeep> {
        Some(self)
    }

    fn clients(&self) -> Option<&dyn Clients> {
        self.lock().setup.has_application.then_some(self)
    }

    async fn survey(&self, _: &StoreAddress, _: bool) -> Result<Survey, DriverError> {
        Ok(Survey::default())
    }

    async fn settings_files(&self) -> Result<Vec<PathBuf>, DriverError> {
        Ok(Vec::new())
    }

    async fn rights(&self) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn lost_rights(&self, _: &[String]) -> Result<Vec<String>, DriverError> {
        Ok(Vec::new())
    }

    async fn announced(&self) -> Result<Vec<(&'static str, String)>, DriverError> {
        Ok(Vec::new())
    }

    fn promotion_command(&self) -> Option<&'static str> {
        None
    }
}

#[async_trait]
impl Upkeep for Handle {
    async fn counters(&self, to: &Release) -> Result<Counters, DriverError> {
        let read = |world: &mut World| Counters {
            usage: USAGE,
            newer_writes: u64::from(is_old(to) && world.has_newer_content(self.node)),
            run: world.servers[self.node].run.to_string(),
            ..Counters::default()
        };
        self.read(self.node, read).await
    }

    async fn read_data(&self, to: &Release) -> Reading {
        let has_losses =
            match self.read(self.node, |world| is_old(to) && world.has_newer_content(self.node)).await {
                Ok(has_losses) => has_losses,
                Err(error) => return Reading::failed(error.to_string()),
            };
        let time = self.lock().rng.u64(10..1000);
        self.wait(time).await;
        let mut content = Content::default();
        if has_losses {
            content.keys = 1;
            content.kinds.push(LostKind {
                kind: "array".to_owned(),
                count: 1,
                fix: "DEL".to_owned(),
                examples: Vec::new(),
            });
        }
        Reading { content: Ok(content), need: Err("no sample was taken".to_owned()) }
    }

    async fn dataset(&self, server: Option<&StoreAddress>) -> Option<Dataset> {
        let at = server.map_or(self.node, |server| at_port(server.port()));
        let dataset = |world: &mut World| {
            let server = &world.servers[at];
            let earlier_history = server.branch_offset.map(|_| label(server.earlier_history));
            Dataset {
                keys: server.data.offset,
                history: world.replication_id(at),
                earlier_history,
                uptime: Duration::from_millis(world.now),
                unlinked_for: Duration::from_millis(world.now - server.linked_at.unwrap_or(0)),
                ..Dataset::default()
            }
        };
        self.read(at, dataset).await.ok()
    }

    async fn usage(&self, server: Option<&StoreAddress>) -> Result<Usage, DriverError> {
        self.read(server.map_or(self.node, |server| at_port(server.port())), |_| USAGE).await
    }

    async fn check_only_copy(&self, _: &Restart<'_>) -> Option<Finding> {
        let error = self.read(self.node, |_| ()).await.err()?;
        let unknown = Finding::harm(CauseCode::ONLY_COPY, error).with_severity(Severity::Unknown);
        self.lock().servers[self.node].is_running.then_some(unknown)
    }

    async fn stop_only_copy(
        &self,
        restart: &Restart<'_>,
        time_max: Duration,
        stop: BoxFuture<'_, Result<(), StepError>>,
    ) -> Result<(), StepError> {
        if !self.lock().servers[self.node].is_running {
            return stop.await;
        }
        let pause_and_save = |world: &mut World| {
            if world.has_newer_content(self.node) && restart.to.is_some_and(is_old) && !restart.accepts_losses
            {
                return Err(StepError::fails(CauseCode::CONTENT, "the old release can't hold all content"));
            }
            if !world.can_save(self.node) {
                return Err(StepError::fails(CauseCode::ONLY_COPY, "the server can't save"));
            }
            world.seen.insert(Seen::OnlyCopySaved);
            world.servers[self.node].paused_until = world.now + time_max.as_millis() as Ms;
            world.servers[self.node].save();
            Ok(())
        };
        self.read(self.node, pause_and_save).await??;
        let stopped = stop.await;
        self.lock().servers[self.node].paused_until = 0;
        stopped
    }

    async fn disconnect_clients(&self, _: &(dyn Fn(IpAddr) -> bool + Sync)) -> Result<usize, DriverError> {
        let disconnect = |world: &mut World| {
            let clients = world.disconnect_clients(self.node);
            world.seen.extend((clients > 0).then_some(Seen::StrayClientDisconnected));
            clients
        };
        self.read(self.node, disconnect).await
    }

    async fn reconnect_to_master(&self) -> Result<(), DriverError> {
        unreachable!("no simulated link bypasses the sidecars")
    }

    async fn settings(&self) -> Result<Settings, DriverError> {
        Ok(Settings::new())
    }

    async fn restore(&self, _: &Settings, _: &[String]) -> Result<Restored, DriverError> {
        Ok(Restored::default())
    }

    fn log_tail(&self, _: &Settings) -> Option<String> {
        None
    }

    async fn obstacle_to_relief(
        &self,
        _: &StoreAddress,
        _: &[String],
        _: Vec<CauseCode>,
    ) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    async fn readiness(&self, _: &Roles<'_>) -> Result<Vec<Finding>, DriverError> {
        Ok(Vec::new())
    }

    async fn activity(&self, _: Option<&StoreAddress>, _: Option<&Path>) -> Option<Activity> {
        None
    }

    async fn restart_time(&self, _: &StoreAddress) -> Option<Duration> {
        None
    }

    async fn reserve_backlog(&self, _: u64, _: bool) -> Result<Option<u64>, DriverError> {
        Ok(None)
    }

    async fn release_backlog(&self) -> Result<(), DriverError> {
        Ok(())
    }

    async fn tolerate_failed_save(&self) -> Tolerance {
        Box::new(())
    }

    async fn end_tolerance(&self) -> Result<bool, DriverError> {
        Ok(false)
    }

    async fn persist_role(&self, _: &Settings) -> Result<(), DriverError> {
        Ok(())
    }

    async fn temporary_snapshot(&self) -> Option<PathBuf> {
        None
    }

    async fn outside_replicas(&self, _: Option<&StoreAddress>) -> Vec<SocketAddr> {
        Vec::new()
    }

    fn paused_count(&self) -> Option<KeyCount> {
        None
    }

    fn keep_files(&self, _: &Settings, _: &[PathBuf]) -> std::io::Result<Option<PathBuf>> {
        Ok(None)
    }

    async fn arrival(&self, _: Option<&KeyCount>) -> Result<Arrival, DriverError> {
        Ok(Arrival::default())
    }

    async fn check_restarts(&self, _: Option<&Release>) -> Result<Option<Finding>, DriverError> {
        Ok(None)
    }
}
