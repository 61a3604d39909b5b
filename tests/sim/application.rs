//! An application that knows only the first server's address, and the guarantee that it can write while a switchover has taken the
//! master role away from there.

use std::net::{IpAddr, Ipv4Addr};

use async_trait::async_trait;
use segue_config::StoreAddress;
use segue_store::{
    cause::DriverError,
    clients::{Census, Clients, Endpoint, Ends, Group, Listeners, Writer},
};

use crate::{
    checks::Seen,
    server::{at_port, socket},
    world::{Handle, Ms, World, note},
};

/// The server whose address the application has.
pub const HOME: usize = 0;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 1));

/// Time after which the interception's guard lets clients bypass a frozen sidecar.
const BYPASSED_AFTER: Ms = 1500;

/// Time that a working sidecar has to notice a client that is connected to its replica.
const STRANDED_TIME_MAX: Ms = 6000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connection {
    /// To this run of the server.
    Direct { run: u32 },
    /// To the process of the sidecar that followed this many kills.
    Carried { kills: u32 },
}

#[derive(Default)]
pub struct Application {
    connection: Option<Connection>,
    /// Whether it is Segue's switchover that has taken the role away, so that Segue owes the application a master.
    is_owed: bool,
    /// The last time at which the application could write, or nobody could have helped it.
    served_at: Ms,
}

impl World {
    pub fn set_fixed_address(&mut self, node: usize, is_served: bool) {
        note!(self, "the fixed address of {} is served: {is_served}", self.names[node]);
        self.sidecars[node].serves_fixed_address = is_served;
    }

    /// Returns whether a new connection to a server's address reaches its sidecar.
    fn diverts(&self, node: usize) -> bool {
        let sidecar = &self.sidecars[node];
        let is_bypassed = sidecar.down_until > self.now
            || sidecar.frozen_until > self.now && self.now >= sidecar.frozen_at + BYPASSED_AFTER;
        sidecar.serves_fixed_address && !is_bypassed
    }

    /// Closes the connections of a server's own clients, and returns their number.
    pub fn disconnect_clients(&mut self, at: usize) -> usize {
        let is_closed =
            |connection: &mut Connection| at == HOME && matches!(connection, Connection::Direct { .. });
        usize::from(self.application.connection.take_if(is_closed).is_some())
    }

    pub fn note_switchover(&mut self, from: usize) {
        self.application.is_owed |= from == HOME && self.setup.has_fixed_address();
    }

    pub fn tick_application(&mut self) {
        if !self.setup.has_fixed_address() {
            return;
        }
        let (server, sidecar) = (&self.servers[HOME], &self.sidecars[HOME]);
        let direct = server.is_running.then_some(Connection::Direct { run: server.run });
        let carried = Connection::Carried { kills: sidecar.kills };
        let is_open = |connection: &Connection| {
            Some(*connection) == direct
                || *connection == carried && (self.is_awake(HOME) || self.diverts(HOME))
        };
        let connection = self.application.connection.filter(is_open).or(if self.diverts(HOME) {
            Some(carried)
        } else {
            direct
        });
        self.application.connection = connection;

        let is_home = self.ledger.is_master(HOME);
        let is_carried = connection == Some(carried);
        self.seen.extend((is_carried && !is_home).then_some(Seen::Carried));
        self.application.is_owed &= !is_home;
        let server = &self.servers[HOME];
        let can_help = self.is_awake(HOME)
            && server.frozen_until <= self.now
            && self.connects(HOME, self.ledger.master(0))
            && self.faults.delayed_until <= self.now;
        if is_carried || server.is_master() || !self.application.is_owed || !can_help {
            self.application.served_at = self.now;
        } else if self.now > self.application.served_at + STRANDED_TIME_MAX {
            self.fail(format!("the application can't write through the address of {}", self.names[HOME]));
        }
    }

    /// Returns whether clients are still forwarded although their server is master again.
    pub fn forwards_needlessly(&self) -> bool {
        self.sidecars[HOME].serves_fixed_address && self.ledger.is_master(HOME)
    }

    fn accepts_write(&self, client: usize, server: usize) -> bool {
        self.connects(client, server) && self.servers[server].is_writable(self.now)
    }
}

#[async_trait]
impl Clients for Handle {
    async fn listeners(&self, server: &StoreAddress) -> Result<Listeners, DriverError> {
        let own = socket(at_port(server.port()));
        self.read(at_port(own.port()), |_| Listeners {
            addresses: vec![own.ip()],
            plain_port: Some(own.port()),
            ..Listeners::default()
        })
        .await
    }

    async fn census(&self, server: &StoreAddress, _: u32) -> Result<Census, DriverError> {
        let at = at_port(server.port());
        let count = |world: &mut World| {
            let mut census = Census::default();
            if at == HOME && matches!(world.application.connection, Some(Connection::Direct { .. })) {
                let group = Group { peak: 1, steady: 1, has_writer: true, ..Group::default() };
                census.groups.insert(Ends::Tcp { from: ADDRESS, to: Some(socket(at)) }, group);
            }
            census
        };
        self.read(at, count).await
    }

    async fn own_process_id(&self) -> Option<u64> {
        None
    }

    async fn try_login(&self, _: &Endpoint) -> Result<(), DriverError> {
        Ok(())
    }

    fn writer(&self, _: bool) -> Box<dyn Writer + '_> {
        Box::new(self.clone())
    }
}

#[async_trait]
impl Writer for Handle {
    async fn write(&mut self, endpoint: &Endpoint) -> Result<(), DriverError> {
        let mut world = self.lock();
        world.seen.insert(Seen::Probed);
        let is_accepted = match endpoint {
            Endpoint::Master(servers) => {
                servers.iter().any(|server| world.accepts_write(self.node, at_port(server.port())))
            }
            Endpoint::Port { address, .. } => match at_port(address.port()) {
                at if world.diverts(at) => {
                    world.connects(self.node, at)
                        && world.is_awake(at)
                        && world.accepts_write(at, world.ledger.master(0))
                }
                at => world.accepts_write(self.node, at),
            },
            Endpoint::Socket(_) => false,
        };
        if is_accepted { Ok(()) } else { Err(DriverError::NotYet("the write has failed".to_owned())) }
    }

    fn take_lost(&mut self) -> u64 {
        0
    }

    async fn clean_up(&mut self) {}
}
