//! During an upgrade, refuses a full sync that would wipe a replica.
//!
//! An upgrade moves data files and changes systemd units, so a server that starts at the wrong moment may come up as an empty
//! master. Its replicas then hold the only copies of the data.

use std::collections::HashMap;

use parking_lot::Mutex;
use segue_core::PeerName;
use segue_store::dataset::Dataset;

use super::{context::RelayContext, link::Link};

/// The `reason` label for links refused because the master is empty.
pub const REASON: &str = "empty-master";

/// The masters that were found empty, each with the state of its dataset at that time. Syncs from such a master are refused even
/// after clients have written to it, until it restarts or syncs from another server.
#[derive(Debug, Default)]
pub struct UnfitMasters(Mutex<HashMap<PeerName, Dataset>>);

/// Returns the reason to refuse a replica's sync request if its master is empty, so that a full sync would wipe the replica's
/// data.
pub async fn refusal(context: &RelayContext, link: &Link) -> Option<String> {
    let directory = &context.directory;
    let known = &context.unfit_masters.0;
    let peer = link.peer(directory.own_name());
    let Some(release) = context.sessions.translation.governing_pin(peer.as_ref()) else {
        known.lock().clear();
        return None;
    };
    let [Some(replica), Some(master)] = link.names() else { return None };
    let (Some(own), Some(offered)) = tokio::join!(directory.dataset(&replica), directory.dataset(&master))
    else {
        return None;
    };
    let was_empty = known.lock().get(&master).is_some_and(|empty| offered.descends_from(empty));
    if !(own.is_wiped_by(&offered) || was_empty && own.would_be_replaced_by(&offered)) {
        return None;
    }
    if directory.store_of(&master).is_some() {
        known.lock().insert(master.clone(), offered);
    }
    Some(format!(
        "{master} has come up without the data of {replica}, which a full sync would delete; to accept that, run segue translate \
         {release} --loss refuse --all --for 1m"
    ))
}
