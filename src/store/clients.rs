//! Sees a server from its applications' side: where they connect, and whether they can write.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use async_trait::async_trait;
use segue_base::tls::{AuthClients, Files, Keys};
use segue_config::StoreAddress;

use crate::cause::DriverError;

#[async_trait]
pub trait Clients: Send + Sync {
    async fn listeners(&self, server: &StoreAddress) -> Result<Listeners, DriverError>;

    /// Looks at a server's connections this many times, at short intervals.
    async fn census(&self, server: &StoreAddress, samples: u32) -> Result<Census, DriverError>;

    async fn own_process_id(&self) -> Option<u64>;

    /// Checks that a client can log in, and writes nothing.
    async fn try_login(&self, endpoint: &Endpoint) -> Result<(), DriverError>;

    /// Returns a writer. One that `detects_losses` keeps a counter, so each shard may have only one of those.
    fn writer(&self, detects_losses: bool) -> Box<dyn Writer + '_>;
}

#[derive(Clone, Debug, Default)]
pub struct Listeners {
    /// The addresses that the server is bound to, which may be wildcards.
    pub addresses: Vec<IpAddr>,
    pub plain_port: Option<u16>,
    pub tls_port: Option<u16>,
    pub tls_files: Option<Files>,
    /// `None` if the server doesn't report its settings.
    pub auth_clients: Option<AuthClients>,
    /// Whether a client's certificate selects its user, which no proxy can pass on.
    pub logs_in_by_certificate: bool,
    pub socket: Option<PathBuf>,
}

/// The connections of applications. Those of replicas, managers, sidecars and monitoring don't count.
#[derive(Clone, Debug, Default)]
pub struct Census {
    pub groups: BTreeMap<Ends, Group>,
    /// One of the connections that have been idle for too long to count.
    pub idle: BTreeMap<Ends, Client>,
    /// The addresses from which replicas really connect, whatever they announce.
    pub replica_hosts: BTreeSet<IpAddr>,
    pub connections_per_s: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ends {
    /// A server before 6.2 doesn't report the address that a client has dialed, so that is known only on its own host.
    Tcp {
        from: IpAddr,
        to: Option<SocketAddr>,
    },
    Socket,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The largest number of connections in one sample.
    pub peak: usize,
    /// The number that at least half of the samples had, which omits a sidecar's brief queries.
    pub steady: usize,
    pub has_writer: bool,
    /// The connection that was active last.
    pub example: Client,
}

/// What lets an operator find a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    pub address: String,
    pub user: Option<String>,
    pub last_command: String,
    pub idle_s: u64,
    /// The server's file descriptor for it.
    pub descriptor: Option<u32>,
    /// Its process, if that is on the server's host and somebody has looked it up.
    pub process: Option<String>,
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, user, last_command, idle_s, process, .. } = self;
        let process = process.as_ref().map(|process| format!("{process}, ")).unwrap_or_default();
        let user = user.as_ref().map(|user| format!("user {user}, ")).unwrap_or_default();
        write!(f, "{address} ({process}{user}idle for {idle_s} s after {})", last_command.to_uppercase())
    }
}

/// Where a probe connects.
pub enum Endpoint {
    /// The first of these servers that is a master.
    Master(Vec<StoreAddress>),
    /// Any address that leads to `server`, whose login applies.
    Port { server: StoreAddress, address: StoreAddress, keys: Option<Arc<Keys>> },
    /// A Unix socket of the local server.
    Socket(PathBuf),
}

/// Sends writes as an application does, but changes almost nothing.
#[async_trait]
pub trait Writer: Send {
    /// Writes once, through `endpoint` if it has to connect.
    async fn write(&mut self, endpoint: &Endpoint) -> Result<(), DriverError>;

    /// Returns how many acknowledged writes have disappeared since the last call.
    fn take_lost(&mut self) -> u64;

    async fn clean_up(&mut self);
}

impl Listeners {
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.plain_port.into_iter().chain(self.tls_port)
    }

    #[must_use]
    pub fn accepts(&self, ip: IpAddr) -> bool {
        self.addresses
            .iter()
            .any(|bound| *bound == ip || bound.is_unspecified() && bound.is_ipv4() == ip.is_ipv4())
    }
}
