//! The agent's interface to its host: the helper, the kernel's rules, the network, services, binaries and files.

use std::{
    collections::BTreeSet,
    ffi::OsString,
    io,
    net::{IpAddr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use rustix::fs::statvfs;
use segue_base::{net::listening::ClientPort, process, tls::Keys};
use segue_config::{Config, StoreAddress, hook::Hook};
use segue_hosts::{
    addresses,
    connections::{Connection, client_process},
    helper::{Event, Request},
    hooks,
    systemd::{Unit, running_services},
};
use segue_intercept::{Plan, fixed_address, replicas, watch};
use segue_store::{
    cause::DriverError,
    clients::{Clients, Listeners},
    config_file,
    upkeep::Adapter,
};
use tokio::task::spawn_blocking;

use super::keys;

/// The table `[upgrade.host]`.
pub type Helper = segue_config::host::Host;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// The node's links are explicit.
    Unneeded,
    Missing,
    Installed,
}

#[async_trait]
pub trait Host: Send + Sync {
    /// Has `segue host` run a task, and passes what it reports meanwhile to `report`.
    async fn run_task(
        &self,
        helper: &Helper,
        request: Request,
        report: &mut (dyn FnMut(Event) + Send),
    ) -> Result<(), String>;
    /// Runs a hook that belongs to no step.
    async fn run_program(
        &self,
        program: &str,
        arguments: &[String],
        time_max: Duration,
    ) -> Result<(), String>;
    /// Stops the `master_moved` hook if it is running, even if an earlier sidecar process has started it.
    async fn stop_master_moved(&self, config: &Config);
    /// Runs blocking work without waiting for it.
    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>);
    fn check_hook(&self, hook: &Hook, config: &Config) -> Result<(), String>;
    fn check_program(&self, name: &str) -> Result<(), String>;
    /// Finds out what a `set_aside` hook will do with the files.
    fn adapter(&self, set_aside: &Hook) -> Adapter;
    /// See [`hooks::keeps_configured_limit`].
    fn keeps_configured_limit(&self, start: &Hook) -> bool;

    /// Returns what tells this boot of the host from any other.
    fn boot_id(&self) -> Option<String>;
    fn free_bytes(&self, directory: &Path) -> io::Result<u64>;
    fn read_config_file(&self, file: &Path) -> io::Result<Vec<u8>>;
    /// Returns keys with which the sidecar can connect to a TLS port of the cluster's servers.
    async fn client_keys(&self, config: &Config, clients: &dyn Clients) -> Option<Arc<Keys>>;

    fn rules(&self, config: &Config) -> Rules;
    /// Returns whether the rules may put the server's clients under connection tracking.
    fn may_track_clients(&self) -> bool;
    /// Extends the rules to replicas on these hosts, and returns those that are new.
    async fn intercept_replicas(
        &self,
        config: Arc<Config>,
        hosts: BTreeSet<IpAddr>,
    ) -> io::Result<Vec<IpAddr>>;
    /// Records the server's ports whose clients the fixed address is to serve.
    async fn record_client_ports(
        &self,
        config: &Config,
        listeners: &Listeners,
        ports: BTreeSet<u16>,
    ) -> io::Result<()>;
    /// Returns whether the host has a bridge whose traffic passes the rules, as for containers.
    fn has_filtered_bridge(&self) -> bool;
    async fn reinstall_fixed_address(&self, config: Arc<Config>);

    /// Prefers IPv4, as the servers do.
    async fn resolve(&self, server: &StoreAddress) -> Result<SocketAddr, DriverError>;
    fn addresses(&self) -> Vec<IpAddr>;
    /// Returns the addresses beside the server's own that another host may take over.
    fn floating_addresses(&self, server: IpAddr) -> Vec<IpAddr>;

    fn running_services(&self) -> BTreeSet<String>;
    /// Returns the services that stop with the server, which is one of `services`, and that are meant to run all the time.
    async fn dependent_services(&self, server_pid: u64, services: BTreeSet<String>) -> Vec<String>;
    /// Describes the process at the other end of one of the server's connections.
    async fn client_process(&self, server_pid: u64, connection: Connection) -> Option<String>;
}

/// The host that this process runs on.
#[derive(Default)]
pub struct LocalHost {
    /// The `PATH` in which the binaries of hooks are looked up.
    pub search_path: Option<OsString>,
}

#[async_trait]
impl Host for LocalHost {
    async fn run_task(
        &self,
        helper: &Helper,
        request: Request,
        report: &mut (dyn FnMut(Event) + Send),
    ) -> Result<(), String> {
        request.send(helper, report).await
    }

    async fn run_program(
        &self,
        program: &str,
        arguments: &[String],
        time_max: Duration,
    ) -> Result<(), String> {
        process::run(program, arguments, time_max).await.explained()
    }

    async fn stop_master_moved(&self, config: &Config) {
        hooks::stop(hooks::MASTER_MOVED, &config.state.dir).await;
    }

    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) {
        spawn_blocking(work);
    }

    fn check_hook(&self, hook: &Hook, config: &Config) -> Result<(), String> {
        hooks::check_hook(hook, config, self.search_path.as_deref())
    }

    fn check_program(&self, name: &str) -> Result<(), String> {
        hooks::check_program(name, self.search_path.as_deref())
    }

    fn adapter(&self, set_aside: &Hook) -> Adapter {
        hooks::adapter(set_aside)
    }

    fn keeps_configured_limit(&self, start: &Hook) -> bool {
        hooks::keeps_configured_limit(start)
    }

    fn boot_id(&self) -> Option<String> {
        segue_base::boot_time::id()
    }

    fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        let stat = statvfs(directory)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn read_config_file(&self, file: &Path) -> io::Result<Vec<u8>> {
        config_file::read(file)
    }

    async fn client_keys(&self, config: &Config, clients: &dyn Clients) -> Option<Arc<Keys>> {
        keys::of_client(config, clients).await
    }

    fn rules(&self, config: &Config) -> Rules {
        match Plan::of(config) {
            None => Rules::Unneeded,
            Some(_) if watch::wanted(&config.state.dir).is_none() => Rules::Missing,
            Some(_) => Rules::Installed,
        }
    }

    fn may_track_clients(&self) -> bool {
        segue_intercept::may_burden_clients()
    }

    async fn intercept_replicas(
        &self,
        config: Arc<Config>,
        hosts: BTreeSet<IpAddr>,
    ) -> io::Result<Vec<IpAddr>> {
        spawn_blocking(move || replicas::include(&config, &hosts)).await?.map_err(io::Error::other)
    }

    async fn record_client_ports(
        &self,
        config: &Config,
        listeners: &Listeners,
        ports: BTreeSet<u16>,
    ) -> io::Result<()> {
        let mut recorded = Vec::new();
        for number in ports {
            let mut tls = None;
            if listeners.tls_port == Some(number) {
                let keys = keys::of_server(config, listeners, &fixed_address::directory(config)).await;
                let keys = keys.ok_or_else(|| io::Error::other("the server's TLS files can't be read"))?;
                tls = Some(keys.options().clone());
            }
            recorded.push(ClientPort { number, tls });
        }
        fixed_address::record_ports(config, &recorded)
    }

    fn has_filtered_bridge(&self) -> bool {
        addresses::has_filtered_bridge()
    }

    async fn reinstall_fixed_address(&self, config: Arc<Config>) {
        let _stay_as_they_are = spawn_blocking(move || fixed_address::reinstall(&config)).await;
    }

    async fn resolve(&self, server: &StoreAddress) -> Result<SocketAddr, DriverError> {
        let found = tokio::net::lookup_host(server.to_string()).await.ok();
        found
            .and_then(Iterator::min)
            .ok_or_else(|| DriverError::NotYet(format!("{server} can't be resolved")))
    }

    fn addresses(&self) -> Vec<IpAddr> {
        addresses::all()
    }

    fn floating_addresses(&self, server: IpAddr) -> Vec<IpAddr> {
        addresses::floating(server)
    }

    fn running_services(&self) -> BTreeSet<String> {
        running_services()
    }

    async fn dependent_services(&self, server_pid: u64, services: BTreeSet<String>) -> Vec<String> {
        let find = move || {
            let mut units = Unit::with_main_process(server_pid, &services)?.dependents().ok()?;
            units.retain(|unit| !unit.is_job() && unit.0.ends_with(".service"));
            Some(units.into_iter().map(|unit| unit.0).collect())
        };
        spawn_blocking(find).await.ok().flatten().unwrap_or_default()
    }

    async fn client_process(&self, server_pid: u64, connection: Connection) -> Option<String> {
        spawn_blocking(move || client_process(server_pid, connection)).await.ok()?
    }
}
