//! Delivers upgrade events to the operator's `event` hook. The upgrade never waits for the hook, and failures are only logged.

use std::sync::Arc;

use segue_api::report::Event;
use segue_base::process;
use segue_upgrade::status::report::events;
use tokio::sync::mpsc;

use super::Agent;

/// Maximum number of events queued for a slow hook. Further events are dropped.
const QUEUED_MAX: usize = 64;

pub async fn run(agent: Arc<Agent>) {
    let (queue, mut queued) = mpsc::channel(QUEUED_MAX);
    let observe = async {
        let mut states = agent.consensus.state();
        let mut before = states.borrow_and_update().clone();
        while states.changed().await.is_ok() {
            let now = states.borrow_and_update().clone();
            // A sidecar that has just started replays the past.
            if let Some(transaction) = now.transaction.as_ref().filter(|_| agent.is_current()) {
                for event in events(before.transaction.as_ref(), transaction, agent.clock.time_of_day()) {
                    let _is_dropped =
                        is_responsible(&agent, transaction).then(|| queue.try_send(event).is_err());
                }
            }
            before = now;
        }
    };
    let deliver = async {
        while let Some(event) = queued.recv().await {
            deliver(&agent, &event).await;
        }
    };
    tokio::join!(observe, deliver);
}

/// Returns whether this node should deliver events, which is the job of the first reachable sidecar in name order. The leader
/// isn't used because leadership moves during an upgrade.
fn is_responsible(agent: &Agent, transaction: &segue_upgrade::transaction::Transaction) -> bool {
    let status = agent.consensus.status().borrow().clone();
    let mut earlier = status.members.iter().filter(|member| member.name < agent.node);
    !earlier.any(|member| member.reachable && transaction.nodes.contains_key(&member.name))
}

async fn deliver(agent: &Agent, event: &Event) {
    let config = agent.config();
    let Some((hooks, hook)) =
        config.upgrade.as_ref().and_then(|upgrade| Some((&upgrade.hooks, upgrade.hooks.event.as_ref()?)))
    else {
        return;
    };
    let (program, mut arguments) =
        hook.render(|placeholder| config.own_value(placeholder).unwrap_or_default());
    arguments.extend(serde_json::to_string(event));
    if let Err(error) = process::run(&program, &arguments, hooks.time_max).await.explained() {
        tracing::warn!(%error, event = ?event.event, "the hook event has failed");
    }
}
