//! Reports which replication passes this sidecar, so that having seen nothing isn't mistaken for having lost nothing.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use segue_api::{
    LossesStatus,
    observed::{ObservedLosses, TrafficSeen},
};
use segue_core::Mode;

use crate::{context::RelayContext, link::Link};

/// The bytes that masters have sent on replication links since startup.
#[derive(Default)]
pub struct ReplicatedBytes {
    all: AtomicU64,
    shadowed: AtomicU64,
}

impl ReplicatedBytes {
    pub fn add(&self, link: &Link, bytes: u64) {
        self.all.fetch_add(bytes, Relaxed);
        if link.is_shadowed.load(Relaxed) {
            self.shadowed.fetch_add(bytes, Relaxed);
        }
    }
}

pub fn losses(context: &RelayContext) -> LossesStatus {
    let shadow = Some(context.sessions.shadow_losses.snapshot()).filter(|shadow| shadow.total > 0);
    LossesStatus { shadow: shadow.map(Box::new), ..context.sessions.losses.snapshot() }
}

/// Returns the losses since startup, and the traffic in which they were sought.
pub fn observed_losses(context: &RelayContext) -> ObservedLosses {
    let sessions = &context.sessions;
    let links = replication_links(context);
    links.iter().for_each(|link| context.report_bytes(link));
    let seen = TrafficSeen {
        links: links.len() as u64,
        bytes: sessions.replicated.all.load(Relaxed),
        received: sessions.losses.received(),
    };
    let shadow_seen = TrafficSeen {
        links: links.iter().filter(|link| link.is_shadowed.load(Relaxed)).count() as u64,
        bytes: sessions.replicated.shadowed.load(Relaxed),
        received: sessions.shadow_losses.received(),
    };
    let had_shadow = shadow_seen.bytes > 0 || has_shadow(context);
    ObservedLosses {
        losses: losses(context),
        seen: Some(seen),
        shadow_seen: had_shadow.then_some(shadow_seen),
    }
}

/// Returns the replicas whose links pass this sidecar, and have its current settings.
pub fn relayed_replicas(context: &RelayContext) -> BTreeSet<String> {
    let replica = |link: &Arc<Link>| link.info().dialer.name.as_deref().map(str::to_owned);
    replication_links(context).iter().filter_map(replica).collect()
}

/// Returns the replication links, except those that are being closed.
fn replication_links(context: &RelayContext) -> Vec<Arc<Link>> {
    let mut links = context.links.all();
    links.retain(|link| link.is_replication() && !link.end.is_cancelled());
    links
}

fn has_shadow(context: &RelayContext) -> bool {
    let settings = context.sessions.translation.settings();
    let mut scopes = settings.peers().map(Some).chain([None]);
    scopes.any(|peer| matches!(settings.of(peer).mode, Mode::Shadow(_)))
}
