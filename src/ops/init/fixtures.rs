//! Fake servers for tests.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use std::collections::HashMap;

use async_trait::async_trait;
use segue_config::StoreAddress;
use segue_core::Capabilities;
use segue_store::driver::{ConnectOptions, DriverError, Probe, ServerVersion, StoreDescription};

/// Returns the description of a typical Redis 7.0 server installed from a Debian package.
pub fn description(run_id: &str, neighbours: &[&str]) -> StoreDescription {
    StoreDescription {
        version: ServerVersion {
            store: "redis".to_owned(),
            version: "7.0.15".to_owned(),
            is_borrowed: false,
        },
        run_id: run_id.to_owned(),
        is_master: run_id == "a",
        has_shards: false,
        neighbours: neighbours.iter().map(|address| address.parse().unwrap()).collect(),
        port: None,
        bus_port: None,
        uses_tls: Some(false),
        sentinels: 0,
        modules: Vec::new(),
        program: Some("/usr/bin/redis-server".into()),
        config_file: Some("/etc/redis/redis.conf".into()),
        data_dir: Some("/var/lib/redis".into()),
    }
}

pub struct Stores(pub HashMap<StoreAddress, StoreDescription>);

#[async_trait]
impl Probe for Stores {
    async fn identify(
        &self,
        _options: &ConnectOptions,
    ) -> Result<(ServerVersion, Capabilities), DriverError> {
        unreachable!("nobody asks")
    }

    async fn is_in_use(&self, address: &StoreAddress) -> bool {
        self.0.contains_key(address)
    }

    async fn describe(&self, options: &ConnectOptions) -> Result<StoreDescription, DriverError> {
        let found = self.0.get(&options.address).cloned();
        found.ok_or_else(|| DriverError::NotYet(format!("{}: connection refused", options.address)))
    }
}
