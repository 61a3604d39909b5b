//! Delivers upgrade events to the operator's `event` hook. The upgrade never waits for the hook, and failures are only logged.

use futures_util::future::join;
use segue_api::report::Event;
use segue_upgrade::{status::report::events, transaction::Transaction};
use tokio::sync::mpsc;

use crate::{mesh::Mesh, node::Node};

/// Maximum number of events queued for a slow hook. Further events are dropped.
const QUEUED_MAX: usize = 64;

pub async fn run(node: &Node, mesh: &Mesh) {
    let (queue, mut queued) = mpsc::channel(QUEUED_MAX);
    let observe = async {
        let mut states = mesh.states();
        let mut before = states.borrow_and_update().clone();
        while states.changed().await.is_ok() {
            let now = states.borrow_and_update().clone();
            // A sidecar that has just started replays the past.
            if let Some(transaction) = &now.transaction
                && mesh.is_current()
                && is_responsible(node, mesh, transaction)
            {
                for event in events(before.transaction.as_ref(), transaction, node.clock.time_of_day()) {
                    let _dropped_if_full = queue.try_send(event);
                }
            }
            before = now;
        }
    };
    let deliver = async {
        while let Some(event) = queued.recv().await {
            deliver(node, &event).await;
        }
    };
    join(observe, deliver).await;
}

/// Returns whether this node should deliver events, which is the job of the first reachable sidecar in name order. The leader
/// isn't used because leadership moves during an upgrade.
fn is_responsible(node: &Node, mesh: &Mesh, transaction: &Transaction) -> bool {
    let status = mesh.status();
    let mut earlier = status.members.iter().filter(|member| member.name < node.name);
    !earlier.any(|member| member.reachable && transaction.nodes.contains_key(&member.name))
}

async fn deliver(node: &Node, event: &Event) {
    let config = node.config();
    let Some((hooks, hook)) =
        config.upgrade.as_ref().and_then(|upgrade| Some((&upgrade.hooks, upgrade.hooks.event.as_ref()?)))
    else {
        return;
    };
    let (program, mut arguments) =
        hook.render(|placeholder| config.own_value(placeholder).unwrap_or_default());
    arguments.extend(serde_json::to_string(event));
    if let Err(error) = node.host.run_program(&program, &arguments, hooks.time_max).await {
        tracing::warn!(%error, event = ?event.event, "the hook event has failed");
    }
}
