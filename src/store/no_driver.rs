//! The driver of stores that Segue can't control by itself.

use async_trait::async_trait;
use segue_config::StoreAddress;

use super::driver::{Demoted, Driver, DriverError, Moved, StoreStatus, Switchover, SwitchoverControl};

pub struct NoDriver;

fn missing<T>() -> Result<T, DriverError> {
    let why = "stores of a described protocol are controlled by your own commands; set driver = \"exec\" in [upgrade]";
    Err(DriverError::Failed(why.to_owned()))
}

#[async_trait]
impl Driver for NoDriver {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        missing()
    }

    async fn check_supported(&self) -> Result<Vec<String>, DriverError> {
        missing()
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
    ) -> Result<Moved, DriverError> {
        missing()
    }

    async fn compare(&self, _master: &StoreAddress, _keys: usize) -> Result<Vec<String>, DriverError> {
        missing()
    }
}
