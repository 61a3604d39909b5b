//! The part of the driver that tells how a server's process has ended. The simulated clients run no commands that could fail.

use async_trait::async_trait;
use segue_api::{health::ProcessEnd, workload::Workload};
use segue_config::StoreAddress;
use segue_store::{
    cause::DriverError,
    health::{HealthControl, LoggedEnd, RoleTrace, ServerProcess},
    upkeep::Settings,
};

use crate::{server::Role, world::Handle};

#[async_trait]
impl HealthControl for Handle {
    async fn workload(&self, _: Option<&StoreAddress>) -> Result<Workload, DriverError> {
        Ok(Workload::default())
    }

    fn take_workload(&self) -> Option<Workload> {
        None
    }

    fn last_process(&self) -> Option<ServerProcess> {
        self.lock().sidecars[self.node]
            .last_run
            .map(|run| ServerProcess { run: run.to_string(), pid: run.into() })
    }

    async fn role_trace(&self) -> Result<RoleTrace, DriverError> {
        let world = self.lock();
        let server = &world.servers[self.node];
        if !server.is_running || world.now < server.ready_at {
            return Err(DriverError::NotYet("the server has not loaded its data".to_owned()));
        }
        let is_master = server.role == Role::Master;
        Ok(RoleTrace {
            run: server.run.to_string(),
            pid: server.run.into(),
            is_master,
            orders: server.role_orders,
            count_age: 0,
        })
    }

    /// Includes the commands of everybody else.
    fn own_role_orders(&self) -> u64 {
        self.lock().servers[self.node].role_orders
    }

    /// In half of the runs, the sidecars can read how their servers have crashed.
    fn end_of(&self, _: u64, _: &Settings) -> LoggedEnd {
        let world = self.lock();
        if world.setup.seed.is_multiple_of(2) && world.has_failed_by_release(self.node) {
            LoggedEnd { end: ProcessEnd::Crashed { signal: None }, successors: 0 }
        } else {
            LoggedEnd::UNKNOWN
        }
    }
}
