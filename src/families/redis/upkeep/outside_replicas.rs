//! Finds a server's replicas that run on hosts outside the Segue cluster.

use std::net::SocketAddr;

use parking_lot::Mutex;
use segue_config::StoreAddress;

use segue_base::net::is_own_ip;

use crate::{
    RedisDriver,
    connection::{Connection, pool},
    info::Info,
    server::replicas,
};

/// The server's `sync_full` counter at the last three polls, oldest first.
#[derive(Default)]
pub struct FullSyncs(Mutex<[Option<u64>; 3]>);

impl FullSyncs {
    /// Records the current `sync_full` count, and returns whether there have been several full syncs recently. A healthy replica
    /// needs only one.
    fn are_repeated(&self, info: &Info) -> bool {
        let count = info.number("sync_full");
        let mut counts = self.0.lock();
        let [oldest, older, last] = *counts;
        *counts = [older, last, Some(count)];
        oldest.is_some_and(|oldest| count > oldest.saturating_add(1))
    }
}

pub async fn find(driver: &RedisDriver, server: Option<&StoreAddress>) -> Option<Vec<SocketAddr>> {
    let directory = &driver.directory;
    let options = match server {
        Some(server) => directory.connect_options(server).await,
        None => directory.own_options().await.ok()?,
    };
    directory.resolve_names().await;
    let info = pool::info(&options, if server.is_none() { "default" } else { "replication" }).await.ok()?;
    let listed = if server.is_none() && driver.full_syncs.are_repeated(&info) {
        replicas::list(&mut Connection::open(&options).await.ok()?, &info, true).await.ok()?
    } else {
        info.replicas().into_iter().map(|replica| (replica.ip, replica.port)).collect()
    };
    let addresses = listed.into_iter().filter_map(|(ip, port)| Some(SocketAddr::new(ip.parse().ok()?, port)));
    let is_outside = |ip| !directory.any_at(ip) && !is_own_ip(ip);
    // A backup announces no port.
    Some(
        addresses
            .filter(|address| address.port() != 0 && !address.ip().is_loopback() && is_outside(address.ip()))
            .collect(),
    )
}
