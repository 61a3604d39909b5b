//! The data that the servers start with, and the clients that add to it from another host.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    acked_writes,
    child::wait_for,
    inited::{Node, Site},
    shard_writes::{self, TAGS},
};

use super::case::{Case, Layout, Path};
use crate::lab::SYNC_TIME_MAX;

/// Number of keys that each shard has before the clients start.
pub const STOCK_KEYS: u32 = 10_000;
/// With this, a snapshot is large enough for a server to answer `LOADING` while it reads it.
const STOCK_VALUE_BYTES: usize = 300;
const WRITES_PER_S: u32 = 200;
const SHARD_WRITE_PERIOD: Duration = Duration::from_millis(15);
/// Number of writes that must be acknowledged before and after each command.
const WRITES_PER_PHASE: u64 = 200;

pub enum Clients {
    OfMaster(acked_writes::Writers),
    OfCluster(shard_writes::Writers),
}

pub enum History {
    OfMaster(acked_writes::History),
    OfCluster(shard_writes::History),
}

impl Clients {
    pub fn start(case: &Case, site: &Site) -> Result<Self> {
        let known = if case.path == Path::FixedAddress { &site.nodes[..1] } else { &site.nodes };
        let addresses = known.iter().map(Node::address).collect();
        site.clients.enter(|| {
            Ok(match case.layout {
                Layout::Cluster => {
                    Self::OfCluster(shard_writes::Writers::start_every(addresses, SHARD_WRITE_PERIOD))
                }
                _ => Self::OfMaster(acked_writes::Writers::start(addresses, WRITES_PER_S)),
            })
        })
    }

    pub fn await_writes(&self) -> Result<()> {
        let acknowledged = || match self {
            Self::OfMaster(writers) => writers.acknowledged(),
            Self::OfCluster(writers) => writers.acknowledged(),
        };
        let goal = acknowledged() + WRITES_PER_PHASE;
        wait_for(SYNC_TIME_MAX, || Ok((acknowledged() >= goal).then_some(())))?.context("clients can't write")
    }

    pub fn stop(self) -> Result<History> {
        Ok(match self {
            Self::OfMaster(writers) => History::OfMaster(writers.stop()?),
            Self::OfCluster(writers) => History::OfCluster(writers.finish()?),
        })
    }
}

impl History {
    /// Checks that the masters, which are listed by shard, have their stock and every acknowledged write.
    pub fn assert_kept(&self, site: &Site, masters: &[usize]) -> Result<()> {
        for (shard, master) in masters.iter().enumerate() {
            let keys: Vec<_> = stock_keys(shard).collect();
            let found: u32 = redis::cmd("EXISTS").arg(keys).query(&mut site.nodes[*master].connect()?)?;
            ensure!(
                found == STOCK_KEYS,
                "only {found} of the first {STOCK_KEYS} keys of shard {shard} are left"
            );
        }
        match self {
            Self::OfMaster(history) => {
                let master = &site.nodes[masters[0]];
                let lost = master.host.enter(|| history.lost(master.port))?;
                ensure!(
                    lost.is_empty(),
                    "{} of {} writes are lost, first {}",
                    lost.len(),
                    history.writes.len(),
                    lost[0]
                );
                Ok(())
            }
            Self::OfCluster(history) => site.clients.enter(|| history.assert_nothing_lost()).map(drop),
        }
    }
}

/// Writes the stock of each shard.
pub fn fill(case: &Case, site: &Site) -> Result<()> {
    let value = "x".repeat(STOCK_VALUE_BYTES);
    for (shard, master) in site.nodes.iter().enumerate().take(case.layout.shards()) {
        await_writable(master, shard)?;
        let mut writes = redis::pipe();
        for key in stock_keys(shard) {
            writes.set(key, &value);
        }
        writes.exec(&mut master.connect()?)?;
    }
    Ok(())
}

/// Waits until a master accepts writes. It counts its replicas only once a second, and a cluster node holds back after a start.
pub fn await_writable(master: &Node, shard: usize) -> Result<()> {
    let write = || master.ask::<()>(&format!("SET {{{}}}:writable 1", tag(shard)));
    let written = wait_for(SYNC_TIME_MAX, || Ok(write().ok()))?;
    written.with_context(|| format!("{} refuses writes: {:?}", master.address(), write().err()))
}

/// Returns a hash tag in the first or the second half of the slots.
const fn tag(shard: usize) -> &'static str {
    TAGS[shard * 2]
}

fn stock_keys(shard: usize) -> impl Iterator<Item = String> {
    (0..STOCK_KEYS).map(move |number| format!("{{{}}}:stock:{number}", tag(shard)))
}
