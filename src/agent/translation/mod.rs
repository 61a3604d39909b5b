//! Applies the mesh's agreed state to the local relay.

mod direct_link;
mod settings;

use segue_api::settings::NodeSettings;
use segue_core::PeerName;
use segue_upgrade::{state::State, steps::Step, transaction::Transaction};

use crate::{
    environment::links::{Agreed, Links},
    failures::withheld::sync_rules,
    mesh::Mesh,
    node::{Node, TranslationObstacles},
};
use direct_link::DirectLink;
use settings::AgreedTranslation;

/// `on_change` is called after each change of the translation settings.
pub async fn run(node: &Node, mesh: &Mesh, links: &dyn Links, on_change: impl Fn()) {
    let mut states = mesh.states();
    let mut translation = AgreedTranslation::default();
    let mut direct_link = DirectLink::default();
    loop {
        let state = states.borrow_and_update().clone();
        let releases = state
            .nodes
            .values()
            .filter_map(|node| Some((node.node.clone(), node.release.as_ref()?.parse().ok()?)));
        links.inform(Agreed {
            master: agreed_master(mesh, &state),
            deposed_master: state.deposed_master().cloned(),
            sync_rules: sync_rules(state.running(), is_informed(mesh)),
            releases: releases.collect(),
            accepts_losses: state.running().is_some_and(Transaction::accepts_losses),
        });
        *node.refused_syncs.lock() = links.refused_syncs();
        apply_pin(node, mesh, links, &state).await;
        if translation.follow(node, mesh, links, &state).await {
            on_change();
            node.poll_now.notify_one();
        }
        direct_link.reconnect_if_needed(node, mesh, &state).await;
        translation.report_expiry(node, mesh).await;
        // Repeats without a new state too, because `is_current` may have changed, or a change may be over.
        if !mesh.next_round(&mut states).await {
            return;
        }
    }
}

/// Returns the settings that this sidecar reports to the others.
pub fn own_settings(node: &Node, state: &State) -> Option<NodeSettings> {
    let settings = node.relay.settings()?;
    let TranslationObstacles { refused_change, direct_link_remedy } =
        node.translation_obstacles.lock().clone();
    let was_changed = settings.was_changed || !state.translations.is_empty();
    let misses_manager = node.driver.as_ref().is_some_and(|driver| driver.managers().silent(None).is_some());
    let has_seen_manager = node.has_managers() || misses_manager;
    Some(NodeSettings { has_seen_manager, was_changed, refused_change, direct_link_remedy, ..settings })
}

/// Returns whether this sidecar can't have missed a newer decision.
fn is_informed(mesh: &Mesh) -> bool {
    mesh.is_current() && mesh.status().leader.is_some()
}

fn agreed_master(mesh: &Mesh, state: &State) -> Option<PeerName> {
    let topology = &state.running()?.topology;
    if is_informed(mesh) && !topology.has_shards() { topology.master().cloned() } else { None }
}

async fn apply_pin(node: &Node, mesh: &Mesh, links: &dyn Links, state: &State) {
    let is_finalizing = state.running().is_some_and(|running| {
        running.unfinished().any(|action| action.node == node.name && action.step == Step::Finalize)
    });
    match state.pinned_release(&node.name) {
        // The step unpins the links itself.
        Some(_) if is_finalizing => {}
        Some(release) => {
            let transaction = state.running().map_or(0, |running| running.id);
            links.pin_release(Some(release.clone()), format!("upgrade transaction {transaction}")).await;
            yield_with_others(links, state);
        }
        // A state from before this start doesn't count: another transaction may have begun since.
        None if mesh.is_current() => links.pin_release(None, "upgrade".to_owned()).await,
        None => {}
    }
}

/// Stops restricting this node's links to the old release's formats once any node has reported content that the old release can't
/// represent. Continuing to translate could alter content that this node's replicas have already received.
fn yield_with_others(links: &dyn Links, state: &State) {
    let Some(running) = state.running() else { return };
    let mut nodes = running.topology.rollback_only.iter().filter(|(_, losses)| **losses > 0);
    if let Some((node, _)) = nodes.next() {
        links.yield_pin(&format!("content that {node} has sent, see segue losses there"));
    }
}
