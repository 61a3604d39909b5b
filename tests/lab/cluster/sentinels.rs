//! Adds Sentinels to a cluster whose nodes have their own hosts.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::{Cluster, STORE_USER, SYNC_TIME_MAX};
use crate::{
    child::wait_for,
    netns::Host,
    sentinel::{Options, Sentinel},
    stores::Store,
};

pub const SENTINEL_PORT: u16 = 26_379;
const DOWN_AFTER_MS: u32 = 5000;

impl Cluster {
    /// Starts a Sentinel on the hosts of the first `count` nodes, and waits until they have discovered each other and the replicas.
    pub fn start_sentinels(&self, release: &str, count: usize) -> Result<Vec<Sentinel>> {
        let hosts: Vec<_> = self.sites().take(count).map(|site| &site.host).collect();
        start_sentinels(release, &hosts, self.master()?.address(), self.stores.len() - 1)
    }
}

/// Starts a Sentinel on each host, and waits until they have discovered each other and that many replicas of `master`.
pub fn start_sentinels(
    release: &str,
    hosts: &[&Host],
    master: SocketAddr,
    replicas: usize,
) -> Result<Vec<Sentinel>> {
    let store = Store::want(release)?;
    let mut sentinels = Vec::new();
    for host in hosts {
        let options = Options {
            port: SENTINEL_PORT,
            bind: Some(host.address(SENTINEL_PORT).ip()),
            master,
            down_after_ms: DOWN_AFTER_MS,
            user: Some(STORE_USER + 1),
        };
        sentinels.push(host.enter(|| Sentinel::start(&store, &options))?);
    }
    for (host, sentinel) in hosts.iter().zip(&sentinels) {
        let knows_all = || Ok(sentinel.knows(hosts.len() - 1, replicas).then_some(()));
        host.enter(|| wait_for(SYNC_TIME_MAX, knows_all))?.with_context(|| sentinel.log_text())?;
    }
    Ok(sentinels)
}
