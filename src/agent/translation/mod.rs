//! Applies the mesh's agreed state to the local relay.

mod settings;

use std::sync::Arc;

use segue_core::{PeerName, Release};
use segue_relay::RelayContext;
use segue_upgrade::{state::State, steps::Step, transaction::Transaction};

use crate::{Agent, PERIOD};
use settings::AgreedTranslation;

pub async fn run(agent: &Agent, relay: &Arc<RelayContext>) {
    let mut states = agent.consensus.state();
    let mut translation = AgreedTranslation::default();
    loop {
        let state = states.borrow_and_update().clone();
        relay.set_agreed_master(agreed_master(agent, &state));
        let releases = state
            .nodes
            .values()
            .filter_map(|node| Some((node.node.clone(), node.release.as_ref()?.parse().ok()?)));
        relay.directory().set_reported_releases(releases.collect());
        relay.set_deposed_master(state.deposed_master().cloned());
        apply_pin(agent, relay, &state).await;
        relay.accept_losses(state.running().is_some_and(Transaction::accepts_losses));
        translation.follow(agent, relay, &state).await;
        // Repeats without a new state too, because `is_current` may have changed, or a change may be over.
        if let Ok(Err(_)) = tokio::time::timeout(PERIOD, states.changed()).await {
            return;
        }
    }
}

/// Returns the master of the running upgrade, unless this sidecar may have missed a newer decision.
fn agreed_master(agent: &Agent, state: &State) -> Option<PeerName> {
    let topology = &state.running()?.topology;
    let is_informed = agent.is_current() && agent.consensus.status().borrow().leader.is_some();
    if is_informed && !topology.has_shards() { topology.master().cloned() } else { None }
}

async fn apply_pin(agent: &Agent, relay: &Arc<RelayContext>, state: &State) {
    let is_finalizing = state.running().is_some_and(|running| {
        running.unfinished().any(|action| action.node == agent.node && action.step == Step::Finalize)
    });
    match state.pinned_release(&agent.node) {
        // The step unpins the links itself.
        Some(_) if is_finalizing => {}
        Some(release) => {
            let transaction = state.running().map_or(0, |running| running.id);
            pin_release(relay, Some(release.clone()), format!("upgrade transaction {transaction}")).await;
            yield_with_others(relay, state);
        }
        // A state from before this start doesn't count: another transaction may have begun since.
        None if agent.is_current() => pin_release(relay, None, "upgrade".to_owned()).await,
        None => {}
    }
}

/// Stops restricting this node's links to the old release's formats once any node has reported content that the old release can't
/// represent. Continuing to translate could alter content that this node's replicas have already received.
fn yield_with_others(relay: &Arc<RelayContext>, state: &State) {
    let Some(running) = state.running() else { return };
    let mut nodes = running.topology.rollback_only.iter().filter(|(_, losses)| **losses > 0);
    if let Some((node, _)) = nodes.next() {
        relay.yield_pin(&format!("content that {node} has sent, see segue losses there"));
    }
}

async fn pin_release(relay: &Arc<RelayContext>, release: Option<Release>, who: String) {
    change_relay(relay, move |relay| relay.pin_release(release, &who)).await;
}

/// Applies a change to the relay on a blocking thread, because the change may do disk I/O.
pub async fn change_relay(
    relay: &Arc<RelayContext>,
    change: impl FnOnce(&Arc<RelayContext>) + Send + 'static,
) {
    let relay = relay.clone();
    if let Err(error) = tokio::task::spawn_blocking(move || change(&relay)).await {
        tracing::error!(%error, "the release that links are pinned to could not be changed");
    }
}
