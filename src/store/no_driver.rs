//! The placeholder driver for servers that Segue has no built-in way to control.

use async_trait::async_trait;
use segue_config::StoreAddress;
use segue_core::{Protocol, Release};

use crate::{
    cause::StepError,
    control::{DataPlan, Managers, Setup, StartRole, Store, Unknown, WriteQuorum},
    driver::{ClusterDriver, Demoted, DriverError, Moved, StoreStatus, Switchover, SwitchoverControl},
    position::{Position, Progress},
    switchover::Fencing,
};

pub struct NoDriver;

fn missing<T>() -> Result<T, DriverError> {
    let why = "servers of a described protocol are controlled by your own commands; set driver = \"exec\" in [upgrade]";
    Err(DriverError::Failed(why.to_owned()))
}

#[async_trait]
impl Store for NoDriver {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        missing()
    }

    async fn preflight(&self) -> Result<Vec<String>, StepError> {
        Ok(missing()?)
    }

    async fn status_of(&self, _store: &StoreAddress) -> Result<StoreStatus, DriverError> {
        missing()
    }

    async fn follow(&self, _master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        missing()
    }

    async fn switch_over(
        &self,
        _switchover: &Switchover,
        _control: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, StepError> {
        Ok(missing()?)
    }

    async fn write_refusal(&self) -> Result<Option<String>, DriverError> {
        Ok(None)
    }

    async fn wait_until_down(&self) {
        std::future::pending().await
    }

    fn progress(&self, _: &Position<'_>, _: &Position<'_>) -> Progress {
        Progress::Incomparable
    }

    fn data_plan(&self, protocol: &dyn Protocol, writer: &Release, reader: &Release) -> DataPlan {
        DataPlan::by_link(protocol, writer, reader)
    }

    async fn promote(&self) -> Result<(), DriverError> {
        missing()
    }

    async fn has_followed_since(&self, _: &str) -> bool {
        true
    }

    fn fencing(&self) -> Option<&dyn Fencing> {
        None
    }

    fn setup(&self) -> &dyn Setup {
        &Unknown
    }

    fn managers(&self) -> &dyn Managers {
        &Unknown
    }

    fn cluster(&self) -> Option<&dyn ClusterDriver> {
        None
    }

    async fn compare(&self, _master: &StoreAddress, _keys: usize) -> Result<Vec<String>, DriverError> {
        missing()
    }

    async fn write_role(&self, _: StartRole<'_>) -> Result<(), DriverError> {
        missing()
    }

    async fn rewrite_config(&self) -> Result<(), DriverError> {
        missing()
    }

    async fn write_quorum(&self, _: Option<&StoreAddress>) -> Result<WriteQuorum, DriverError> {
        missing()
    }
}
