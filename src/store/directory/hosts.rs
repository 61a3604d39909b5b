//! A cache of resolved host names, so that polls and new links rarely have to wait for DNS.

use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{net::lookup_host, task::JoinSet, time::timeout};

/// How long a lookup result is cached.
const AGE_MAX: Duration = Duration::from_secs(10);
/// Timeout for a DNS lookup, well below the timeout of a poll. If a lookup fails, the previous addresses are kept.
const LOOKUP_TIME_MAX: Duration = Duration::from_millis(300);
/// Maximum number of cached names. When it is reached, the cache is cleared.
const NAMES_MAX: usize = 4096;

#[derive(Default)]
pub struct Hosts(Mutex<HashMap<String, (Instant, Vec<IpAddr>)>>);

impl Hosts {
    pub async fn resolve(&self, hosts: Vec<String>) {
        let mut lookups = JoinSet::new();
        for host in hosts.into_iter().filter(|host| host.parse::<IpAddr>().is_err()) {
            if self.0.lock().get(&host).is_none_or(|(at, _)| at.elapsed() >= AGE_MAX) {
                lookups.spawn(async move {
                    let found = timeout(LOOKUP_TIME_MAX, lookup_host((host.clone(), 0))).await;
                    (host, found.ok().and_then(Result::ok))
                });
            }
        }
        for (host, found) in lookups.join_all().await {
            let addresses = match found {
                Some(found) => found.map(|address| address.ip().to_canonical()).collect(),
                None => self.addresses(&host),
            };
            let mut cache = self.0.lock();
            if cache.len() >= NAMES_MAX {
                cache.clear();
            }
            cache.insert(host, (Instant::now(), addresses));
        }
    }

    /// Returns the cached addresses for a host name, or the address itself if `host` is an IP address.
    pub fn addresses(&self, host: &str) -> Vec<IpAddr> {
        match host.parse::<IpAddr>() {
            Ok(ip) => vec![ip.to_canonical()],
            Err(_) => self.0.lock().get(host).map(|(_, addresses)| addresses.clone()).unwrap_or_default(),
        }
    }

    pub fn is_at(&self, host: &str, ip: IpAddr) -> bool {
        self.addresses(host).contains(&ip.to_canonical())
    }
}
