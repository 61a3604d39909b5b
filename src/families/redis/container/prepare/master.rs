//! Checks that a replica whose files need or have had a conversion will be able to sync from its master.

use std::{path::PathBuf, sync::Arc, time::Duration};

use segue_base::{
    net,
    procfs::{TcpSocket, TcpState, tcp_sockets},
    tls::Keys,
};
use segue_config::{StoreAddress, intercept::OUTBOUND_LISTEN_PORT_DEFAULT};
use segue_core::Release;
use segue_family_redis::{
    connection::Connection,
    files::access::{self, TlsFiles},
};
use segue_ops::init::tls;
use segue_store::driver::ConnectOptions;

use super::{MasterCheck, Siblings, observe::Target};
use crate::{ServerCommand, ready};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(PartialEq, Eq)]
pub(crate) enum Master {
    /// The server's options specify none, or there is no need to query it.
    Irrelevant,
    /// The replica can read what it sends.
    Readable,
    Translated,
    /// A sync would empty the replica. Holds the explanation.
    Unreadable(String),
    /// The master can't be queried. Holds the explanation.
    Unknown(String),
}

impl Master {
    /// Returns the reason for the replica to wait, if there is one.
    pub fn danger(&self, check: MasterCheck) -> Option<&str> {
        match (self, check) {
            (Self::Unreadable(danger), _) | (Self::Unknown(danger), MasterCheck::Strict) => Some(danger),
            _ => None,
        }
    }
}

pub(super) async fn examine(target: &Target, siblings: Option<&Siblings>) -> Master {
    let among_siblings = match siblings {
        Some(siblings) => siblings.examine(&target.release).await,
        None => Master::Irrelevant,
    };
    match options(&target.command) {
        Some(stated) if !matches!(among_siblings, Master::Unreadable(_)) => {
            examine_at(&stated, &target.release).await
        }
        _ => among_siblings,
    }
}

/// Returns whether the master in the server's options could give it a full sync now. A translation doesn't count, because it may be
/// refused for the very content that keeps the replica's own files from being converted.
pub(super) async fn can_supply(target: &Target) -> bool {
    let Some(master) = options(&target.command) else { return false };
    ready::read(&master).await.is_ok_and(|info| ready::serves(&info) && info.is_readable_by(&target.release))
}

/// Finds out whether a replica that runs `own` could sync from this master.
pub(crate) async fn examine_at(master: &ConnectOptions, own: &Release) -> Master {
    let address = &master.address;
    let info = ready::read(master).await;
    if info.as_ref().is_ok_and(|info| info.is_readable_by(own)) {
        return Master::Readable;
    }
    if is_redirected(address).await || has_sidecar(master).await {
        return Master::Translated;
    }
    match info.map(|info| info.release()) {
        Ok(Some(release)) => Master::Unreadable(format!(
            "the master {address} runs {release}, and nothing translates for {own}, so a sync would empty this replica. \
             Give the master this image too, or add a sidecar that translates"
        )),
        Ok(None) => Master::Unknown(format!(
            "the master {address} runs an unknown release, so a sync might empty this replica"
        )),
        Err(error) => Master::Unknown(format!(
            "the master {address} can't be queried for its release ({error}), so a sync might empty this replica. \
             Check that the master is running, and that the replica's login may run INFO there"
        )),
    }
}

/// Returns the options with which the server would connect to its master.
fn options(command: &ServerCommand) -> Option<ConnectOptions> {
    let master = command.text("replicaof")?;
    let (host, port) = master.split_once(' ')?;
    Some(ConnectOptions {
        credentials: access::master_login(|name| command.text(name)),
        keys: if command.flag("tls-replication") == Some(true) { keys(command) } else { None },
        ..plain(StoreAddress::from_parts(host, port)?)
    })
}

pub(super) const fn plain(address: StoreAddress) -> ConnectOptions {
    ConnectOptions {
        address,
        credentials: None,
        keys: None,
        mark: None,
        limit: ANSWER_TIME_MAX,
        bytes_max: None,
    }
}

fn keys(command: &ServerCommand) -> Option<Arc<Keys>> {
    tls::keys(&TlsFiles::of(|name| command.text(name).map(PathBuf::from)).ok()?.client).ok()
}

/// Returns whether a connection to the master arrives at a sidecar in this network namespace.
async fn is_redirected(master: &StoreAddress) -> bool {
    let Ok(connection) = net::dial(&master.to_string(), ANSWER_TIME_MAX).await else { return false };
    let Ok(source) = connection.local_addr() else { return false };
    let is_other_end = |socket: &TcpSocket| {
        (socket.local.port(), socket.remote.port()) == (OUTBOUND_LISTEN_PORT_DEFAULT, source.port())
    };
    tcp_sockets(TcpState::Any).is_ok_and(|sockets| sockets.iter().any(is_other_end))
}

/// Returns whether a sidecar in front of the master would translate for a replica, by asking as a replica's sidecar does.
async fn has_sidecar(master: &ConnectOptions) -> bool {
    let Ok(mut connection) = Connection::open(master).await else { return false };
    let mut handshake = redis::pipe();
    handshake.cmd("REPLCONF").arg(&["capa", "eof", "capa", "psync2"]).cmd("REPLCONF").arg(&["segue", "1"]);
    connection.ask_all::<()>(&handshake).await.is_ok()
}
