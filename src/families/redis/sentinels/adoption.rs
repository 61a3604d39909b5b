//! Waits until the Sentinels have adopted a new master, so that the old master's clients find it as soon as they are disconnected.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use segue_config::StoreAddress;
use segue_store::driver::ConnectOptions;
use tokio::time::{sleep, timeout};

use super::{
    Hello, SentinelGroup,
    inform::{inform, open},
    view::{Instance, query},
};
use crate::connection::{Connection, StoreError};

/// How long a Sentinel that doesn't answer may delay the start of a switchover.
const CONNECT_TIME_MAX: Duration = Duration::from_millis(500);
const POLL_PERIOD: Duration = Duration::from_millis(1);
/// How long to wait for the Sentinels to process a hello if the sidecar can't query them.
const UNSEEN_ADOPTION_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Adoption {
    /// The connections that were opened in advance, by the Sentinel's run ID.
    connections: BTreeMap<String, Connection>,
}

impl Adoption {
    /// Connects to the Sentinels, so that clients don't wait for the handshakes and logins.
    pub async fn prepare(groups: &[SentinelGroup], own: &ConnectOptions) -> Self {
        let mut connections = BTreeMap::new();
        for group in groups {
            let connect = async |hello: &Hello| {
                let sentinel = timeout(CONNECT_TIME_MAX, open(hello, group, own)).await.ok()?.ok()?;
                Some((hello.run_id.clone(), sentinel))
            };
            connections.extend(join_all(group.hellos().map(connect)).await.into_iter().flatten());
        }
        Self { connections }
    }

    /// Waits until all reachable Sentinels report the new master. It is first announced to them directly, unless `is_told`
    /// indicates that it has already been announced through hello messages on the master.
    pub async fn wait(
        &mut self,
        groups: &[SentinelGroup],
        own: &ConnectOptions,
        (new_master, address): (&mut Connection, &StoreAddress),
        is_told: bool,
    ) {
        for group in groups {
            if !(is_told && group.can_be_told()) && inform(group, own, new_master, address).await.is_err() {
                continue;
            }
            let mut adoptions = Vec::new();
            for hello in group.hellos() {
                let prepared = self.connections.remove(&hello.run_id);
                adoptions.push(async move {
                    if let Some(sentinel) = prepared
                        && await_master(sentinel, group, address).await.is_ok()
                    {
                        return Ok(());
                    }
                    await_master(open(hello, group, own).await?, group, address).await
                });
            }
            if join_all(adoptions).await.iter().all(Result::is_err) {
                sleep(UNSEEN_ADOPTION_TIME).await;
            }
        }
    }
}

async fn await_master(
    mut sentinel: Connection,
    group: &SentinelGroup,
    master: &StoreAddress,
) -> Result<(), StoreError> {
    while !Instance(sentinel.ask(&query("MASTER", group)).await?).is_at(master).await {
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}
