//! Promotes a replica whose master has been stopped.

use std::time::Duration;

use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::{Instant, sleep};

use super::{read_view, view::View};
use crate::{
    connection::{Connection, StoreError, connect, not_yet},
    info::Info,
};

/// A server that wins with the votes of an earlier election does so in its next cycle, which takes 100 ms.
const STALE_WIN_TIME_MAX: Duration = Duration::from_secs(1);
const LOOK_PERIOD: Duration = Duration::from_millis(10);

pub async fn take_over(own: &ConnectOptions) -> Result<(), DriverError> {
    let option = if needs_votes(&read_view(own).await?) { "FORCE" } else { "TAKEOVER" };
    let mut server = connect(own).await?;
    fail_over(&mut server, option).await.map_err(not_yet(own))
}

/// Returns whether another replica could win at the same time, and enough masters are up for an election that prevents that. An
/// election is avoided otherwise, because a server that has held one recently starts no other for four node timeouts.
fn needs_votes(view: &View) -> bool {
    let master = view.myself().and_then(|own| own.follows.as_ref());
    let has_rival = view.nodes.iter().any(|node| !node.is_myself && node.follows.as_ref() == master);
    let masters = view.masters();
    has_rival && masters.iter().filter(|master| !master.is_failing).count() * 2 > masters.len()
}

/// Shortly after an election, some releases count its votes again, and take over with its outdated epoch. The other nodes would
/// ignore such a master, and the old one would get its slots back, so it then gets a new epoch.
async fn fail_over(server: &mut Connection, option: &str) -> Result<(), StoreError> {
    let old_epoch = epoch(server).await?;
    server.ask::<()>(redis::cmd("CLUSTER").arg("FAILOVER").arg(option)).await?;
    let deadline = Instant::now() + STALE_WIN_TIME_MAX;
    while !server.info().await?.is_master() {
        if Instant::now() >= deadline {
            return Ok(());
        }
        sleep(LOOK_PERIOD).await;
    }
    if epoch(server).await? <= old_epoch {
        server.ask::<String>(redis::cmd("CLUSTER").arg("BUMPEPOCH")).await?;
    }
    Ok(())
}

/// Returns the configuration epoch of a master, or of a replica's master.
async fn epoch(server: &mut Connection) -> Result<u64, StoreError> {
    let info: String = server.ask(redis::cmd("CLUSTER").arg("INFO")).await?;
    Ok(Info::from(info).number("cluster_my_epoch"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_votes_are_bypassed_only_without_a_rival_or_a_majority_of_the_masters() {
        let needs_votes_with = |second: &str, followed: &str| {
            needs_votes(&View::parse(&format!(
                "a :1@2 master,fail - 0 0 1 disconnected 0-9\nb :3@4 {second} - 0 0 2 disconnected 10-19\n\
                 c :5@6 master - 0 0 3 connected 20-16383\nd :7@8 myself,slave a 0 0 1 connected\n\
                 e :9@10 slave {followed} 0 0 1 connected\n"
            )))
        };
        assert!(needs_votes_with("master", "a"), "a server that has just started has yet to connect");
        assert!(!needs_votes_with("master,fail?", "a"));
        assert!(!needs_votes_with("master", "c"));
    }
}
