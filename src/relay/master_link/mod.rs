//! Links with `to = "master"`, which lead clients to whichever node is master.

use std::{sync::Arc, time::Duration};

use segue_config::LinkTarget;
use tokio_util::sync::CancellationToken;

use super::context::RelayContext;

/// Time after which clients are disconnected from a store that is no longer master.
const CHECK_PERIOD: Duration = Duration::from_millis(100);

/// Disconnects clients from a store that has lost the master's role, so that they connect to the new master.
pub async fn watch(context: Arc<RelayContext>, stop: CancellationToken) {
    let watch = async {
        loop {
            tokio::time::sleep(CHECK_PERIOD).await;
            let config = context.config();
            let listeners: Vec<_> = config
                .links
                .iter()
                .filter(|link| link.to == LinkTarget::Master)
                .map(|link| link.listen)
                .collect();
            let links = || context.links.all().into_iter().filter(|link| listeners.contains(&link.listen));
            if listeners.is_empty() || links().next().is_none() {
                continue;
            }
            let Some(last) = context.master.last() else { continue };
            if context.directory.is_master(&last).await {
                continue;
            }
            let opened = context.links.last_id();
            if context.master.find(&context.directory).await.is_some_and(|now| now != last) {
                for link in links().filter(|link| link.id <= opened) {
                    link.end.cancel();
                }
            }
        }
    };
    stop.run_until_cancelled(watch).await;
}
