//! Checks the release that a bus link has presumed for a server that didn't answer.
//!
//! Such a server is often loading its data after a change of release. It drops the pings that it doesn't understand, and its peer
//! neither repeats a ping nor reconnects while the opposite link works, so that peer would consider it failed for good.

use std::{sync::Arc, time::Duration};

use segue_core::{PeerName, Release};
use tokio::time::sleep;

use super::Link;
use crate::context::RelayContext;

const QUERY_DELAY_MIN: Duration = Duration::from_millis(500);
/// The delay doubles up to this, because a server that rejects the sidecar's login may never answer.
const QUERY_DELAY_MAX: Duration = Duration::from_secs(4);

/// Queries the `server` in the background until it answers, and closes the link unless it runs the `presumed` release.
pub fn verify(context: &Arc<RelayContext>, link: &Link, server: PeerName, presumed: Release) {
    let (context, end, ended) = (context.clone(), link.end.clone(), link.ended.clone());
    let id = link.id;
    tokio::spawn(async move {
        let Some(release) = ended.run_until_cancelled(await_release(&context, &server)).await else { return };
        if release != presumed {
            tracing::info!(link = id, %server, %release, %presumed, "closing a bus link that was set up for another release");
            end.cancel();
        }
    });
}

async fn await_release(context: &RelayContext, server: &PeerName) -> Release {
    let mut delay = QUERY_DELAY_MIN;
    loop {
        sleep(delay).await;
        if let Some(known) = context.directory.release(server).await {
            return known.release;
        }
        delay = QUERY_DELAY_MAX.min(delay * 2);
    }
}
