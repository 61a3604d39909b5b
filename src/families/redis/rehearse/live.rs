//! The live server that the scratch server replicates from.

use std::{sync::Arc, time::Duration};

use indicatif::BinaryBytes;
use parking_lot::Mutex;
use segue_config::Config;
use segue_core::{Protocol, Release, Verdict};
use segue_hosts::process::spare_bytes;
use segue_ops::{Error, Servers};
use segue_redis::Redis;
use segue_store::{
    directory::NodeDirectory,
    driver::{ConnectOptions, Probe},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    RedisProbe, assess,
    rehearse::commands::{self, Load},
};

const LOAD_PERIOD: Duration = Duration::from_millis(250);

pub struct Live {
    pub options: ConnectOptions,
    pub release: Release,
    /// The version that the server reports, such as `8.0.6`.
    pub version: String,
    is_master: bool,
    /// The server's load before the rehearsal started.
    pub load: Load,
    /// How much more memory it could have had then.
    pub spare_bytes: Option<u64>,
    pub peers: Vec<ConnectOptions>,
}

impl Live {
    /// Inspects the node's server, and checks that a server of release `to` can safely replicate from it.
    pub async fn find(
        config: &Config,
        servers: &Servers,
        directory: Option<NodeDirectory>,
        to: &Release,
    ) -> Result<Self, Error> {
        let protocol = Redis.name();
        let Some(directory) =
            directory.filter(|_| config.node.protocol == protocol && config.node.store.is_some())
        else {
            return Err(Error::invalid(format_args!(
                "only a node with a server of protocol \"{protocol}\" can be rehearsed; use the config file of one"
            )));
        };
        if let Some(unknown) = (servers.unknown_release)(&Redis, to) {
            return Err(Error::invalid(format_args!("--to {to}: {unknown}")));
        }
        let options = directory.own_options().await.map_err(Error::failed)?;
        let probe = RedisProbe(Redis.capabilities());
        let description = probe.describe(&options).await.map_err(Error::failed)?;
        let address = &options.address;
        let version = &description.version;
        let release = Redis.recognize(&version.store, &version.version).ok_or_else(|| {
            Error::failed(format_args!(
                "{address} runs {} {}, which is not a known release",
                version.store, version.version
            ))
        })?;
        if let Verdict::Refuse(refusal) = Redis.verdict(&release, to) {
            return Err(Error::failed(refusal));
        }
        if description.is_master && description.sentinels > 0 {
            return Err(Error::failed(format_args!(
                "Sentinels watch the master at {address}, and would keep the scratch server in their list of replicas: run \
                 this on the node of a replica"
            )));
        }
        if let Some(grant) = commands::missing_grant(&options).await.map_err(Error::failed)? {
            return Err(Error::failed(format_args!(
                "the user of the config may not replicate from {address}; let it: {grant}"
            )));
        }
        let load = commands::load(&options).await.map_err(Error::failed)?;
        let version = version.version.clone();
        let spare_bytes = assess::counters(&options, to).await.map_err(Error::failed)?.usage.spare_bytes;
        let mut peers = Vec::new();
        for peer in &config.peers {
            peers.push(directory.connect_options(&peer.store).await);
        }
        Ok(Self { is_master: description.is_master, options, release, version, load, spare_bytes, peers })
    }

    /// Returns whether the live server's release is strictly older than `other`. That is the case if `other` can read the live
    /// release's stream untranslated, but not the other way around.
    pub fn is_older_than(&self, other: &Release) -> bool {
        Redis.verdict(&self.release, other) == Verdict::Same
            && Redis.verdict(other, &self.release) != Verdict::Same
    }

    /// Returns whether this host has enough memory for `copies` copies of the data. Assumes so if the available memory is
    /// unknown.
    pub fn has_memory_for(&self, copies: u64) -> bool {
        available_memory().is_none_or(|available| available >= self.load.data_bytes.saturating_mul(copies))
    }

    /// Returns a message that describes the rehearsal's memory needs for `copies` copies of the data, and its impact on the live
    /// server.
    ///
    /// # Errors
    /// Fails if this host doesn't have enough memory.
    pub fn announcement(&self, copies: u64) -> Result<String, Error> {
        let address = &self.options.address;
        let needed = BinaryBytes(self.load.data_bytes.saturating_mul(copies));
        let stores = if copies == 1 { "the scratch server" } else { "two scratch servers" };
        let mut text = format!("{stores} will need about {needed} of memory on this host");
        if let Some(available) = available_memory() {
            if !self.has_memory_for(copies) {
                return Err(Error::failed(format_args!(
                    "{stores} would need about {needed} of memory on this host, and {} are available: run this on a host \
                     or in a control group with more, with a copy of the config file",
                    BinaryBytes(available)
                )));
            }
            text += &format!("; {} are available", BinaryBytes(available));
        }
        if self.is_master {
            text += &format!(
                "\n{address} is a master: it will count the scratch server as a replica, also for WAIT and \
                 min-replicas-to-write; on the node of a replica, this has no effect on clients"
            );
        }
        Ok(text)
    }
}

/// Returns the memory that the scratch servers can get. They inherit the control groups of this process.
fn available_memory() -> Option<u64> {
    spare_bytes(std::process::id().into(), 0)
}

/// Monitors the live server's load in the background until dropped.
pub struct LoadWatch {
    seen: Arc<Mutex<Load>>,
    _watching: AbortOnDropHandle<()>,
}

impl LoadWatch {
    pub fn start(store: &ConnectOptions) -> Self {
        let store = store.clone();
        let seen = Arc::new(Mutex::new(Load::default()));
        let shared = seen.clone();
        let watching = tokio::spawn(async move {
            commands::watch_load(&store, LOAD_PERIOD, |load| {
                let mut seen = shared.lock();
                *seen = Load { process_bytes: load.process_bytes.max(seen.process_bytes), ..load };
            })
            .await;
        });
        Self { seen, _watching: AbortOnDropHandle::new(watching) }
    }

    /// Returns the latest load sample, with `process_bytes` set to the peak so far.
    pub fn seen(&self) -> Load {
        *self.seen.lock()
    }
}
