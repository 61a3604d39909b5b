//! Adds Sentinels to a cluster whose nodes have their own hosts.

use anyhow::{Context, Result};

use super::{Cluster, STORE_USER, SYNC_TIME_MAX};
use crate::{
    child::wait_for,
    sentinel::{Options, Sentinel},
    stores::Store,
};

pub const SENTINEL_PORT: u16 = 26_379;
const DOWN_AFTER_MS: u32 = 5000;

impl Cluster {
    /// Starts a Sentinel on the hosts of the first `count` nodes, and waits until they have discovered each other and the replicas.
    pub fn start_sentinels(&self, release: &str, count: usize) -> Result<Vec<Sentinel>> {
        let store = Store::want(release)?;
        let master = self.master()?.address();
        let mut sentinels = Vec::new();
        for site in self.sites().take(count) {
            let options = Options {
                port: SENTINEL_PORT,
                bind: Some(site.address().ip()),
                master,
                down_after_ms: DOWN_AFTER_MS,
                user: Some(STORE_USER + 1),
            };
            sentinels.push(site.host.enter(|| Sentinel::start(&store, &options))?);
        }
        for (site, sentinel) in self.sites().zip(&sentinels) {
            let knows_all = || Ok(sentinel.knows(count - 1, self.stores.len() - 1).then_some(()));
            site.host.enter(|| wait_for(SYNC_TIME_MAX, knows_all))?.with_context(|| sentinel.log_text())?;
        }
        Ok(sentinels)
    }
}
