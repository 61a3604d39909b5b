//! Applies to the relay what the sidecars agree on.

use std::sync::Arc;

use segue_core::Release;
use segue_relay::RelayContext;
use segue_upgrade::{state::State, steps::Step, transaction::Transaction};

use super::{Agent, PERIOD, translation::AgreedTranslation};

pub async fn run(agent: Arc<Agent>) {
    let mut states = agent.consensus.state();
    let mut translation = AgreedTranslation::default();
    loop {
        let state = states.borrow_and_update().clone();
        apply_pin(&agent, &state).await;
        agent.relay.accept_losses(state.running().is_some_and(Transaction::accepts_losses));
        translation.follow(&agent, &state).await;
        // Repeats without a new state too, because `is_current` may have changed, or a change may be over.
        if let Ok(Err(_)) = tokio::time::timeout(PERIOD, states.changed()).await {
            return;
        }
    }
}

async fn apply_pin(agent: &Arc<Agent>, state: &State) {
    let is_finalizing = state.running().is_some_and(|running| {
        running.unfinished().any(|action| action.node == agent.node && action.step == Step::Finalize)
    });
    match state.pinned_release(&agent.node) {
        // The step unpins the links itself.
        Some(_) if is_finalizing => {}
        Some(release) => {
            let transaction = state.running().map_or(0, |running| running.id);
            agent.pin_release(Some(release.clone()), format!("upgrade transaction {transaction}")).await;
            yield_with_others(agent, state);
        }
        // A state from before this start doesn't count: another transaction may have begun since.
        None if agent.is_current() => agent.pin_release(None, "upgrade".to_owned()).await,
        None => {}
    }
}

/// Lets the pin give way here too once it has on another node. Otherwise, a translation to the old release could change
/// content that this node's replicas have already.
fn yield_with_others(agent: &Agent, state: &State) {
    let Some(running) = state.running() else { return };
    let mut nodes = running.topology.rollback_only.iter().filter(|(_, losses)| **losses > 0);
    if let Some((node, _)) = nodes.next() {
        agent.relay.yield_pin(&format!("content that {node} has sent, see segue losses there"));
    }
}

impl Agent {
    async fn pin_release(&self, release: Option<Release>, who: String) {
        self.change_relay(move |relay| relay.pin_release(release, &who)).await;
    }

    /// Unpins all links, but keeps each replication link until its replica is reconnected.
    pub(super) async fn unpin(&self, who: String) {
        self.change_relay(move |relay| relay.unpin(&who)).await;
    }

    /// Runs a change of the relay outside of the async runtime, because it may wait for the disk.
    async fn change_relay(&self, change: impl FnOnce(&Arc<RelayContext>) + Send + 'static) {
        let relay = self.relay.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || change(&relay)).await {
            tracing::error!(%error, "the release that links are pinned to could not be changed");
        }
    }
}
