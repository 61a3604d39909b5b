//! A node's host, which has room, its rules and one address, and none of the helper, TLS or other services.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use segue_agent::environment::host::{Helper, Host, Rules};
use segue_base::tls::Keys;
use segue_config::{Config, StoreAddress, hook::Hook};
use segue_hosts::{
    connections::Connection,
    helper::{Event, Request},
};
use segue_store::{
    cause::DriverError,
    clients::{Clients, Listeners},
    upkeep::Adapter,
};

use crate::{
    checks::Seen,
    server::{at_port, socket},
    world::Handle,
};

#[async_trait]
impl Host for Handle {
    async fn run_task(
        &self,
        _: &Helper,
        _: Request,
        _: &mut (dyn FnMut(Event) + Send),
    ) -> Result<(), String> {
        unreachable!("the simulated nodes have hooks")
    }

    async fn run_program(&self, _: &str, _: &[String], _: Duration) -> Result<(), String> {
        self.lock().seen.insert(Seen::EventDelivered);
        Ok(())
    }

    async fn stop_master_moved(&self, _: &Config) {
        self.lock().sidecars[self.node].hook_stops += 1;
    }

    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    fn check_hook(&self, _: &Hook, _: &Config) -> Result<(), String> {
        Ok(())
    }

    fn check_program(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn adapter(&self, _: &Hook) -> Adapter {
        if self.lock().setup.has_sample_hooks { Adapter::SampleHook } else { Adapter::OtherHook }
    }

    fn keeps_configured_limit(&self, _: &Hook) -> bool {
        self.lock().setup.has_sample_hooks
    }

    fn boot_id(&self) -> Option<String> {
        Some(self.lock().sidecars[self.node].boots.to_string())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn read_config_file(&self, _: &Path) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::NotFound.into())
    }

    async fn client_keys(&self, _: &Config, _: &dyn Clients) -> Option<Arc<Keys>> {
        None
    }

    fn rules(&self, _: &Config) -> Rules {
        Rules::Installed
    }

    fn may_track_clients(&self) -> bool {
        false
    }

    async fn intercept_replicas(&self, _: Arc<Config>, _: BTreeSet<IpAddr>) -> io::Result<Vec<IpAddr>> {
        Ok(Vec::new())
    }

    async fn record_client_ports(&self, _: &Config, _: &Listeners, _: BTreeSet<u16>) -> io::Result<()> {
        Ok(())
    }

    fn has_filtered_bridge(&self) -> bool {
        false
    }

    async fn reinstall_fixed_address(&self, _: Arc<Config>) {}

    async fn resolve(&self, server: &StoreAddress) -> Result<SocketAddr, DriverError> {
        Ok(socket(at_port(server.port())))
    }

    fn addresses(&self) -> Vec<IpAddr> {
        vec![socket(self.node).ip()]
    }

    fn floating_addresses(&self, _: IpAddr) -> Vec<IpAddr> {
        Vec::new()
    }

    fn running_services(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    async fn dependent_services(&self, _: u64, _: BTreeSet<String>) -> Vec<String> {
        Vec::new()
    }

    async fn client_process(&self, _: u64, _: Connection) -> Option<String> {
        None
    }
}
