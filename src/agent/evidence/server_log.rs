//! Searches the log of this node's server for what the polls can't show.

use segue_hosts::helper::{Event, Task};
use segue_store::{health::LoggedEnd, upkeep::Upkeep};
use segue_upgrade::{roles::TIMERS, steps::Generation, transaction::Transaction};

use crate::{node::Node, steps::old_store::OldStore};

/// Looks up a process that has ended, through the host's helper if there is one, because the sidecar's user may have no access to the log.
pub async fn end_of(node: &Node, upkeep: &dyn Upkeep, transaction: &Transaction, pid: u64) -> LoggedEnd {
    let config = node.config();
    let Some(helper) = config.upgrade.as_ref().and_then(|upgrade| upgrade.host.as_ref()) else {
        let old = OldStore::read(&config.state.dir, transaction.id);
        return old.map_or(LoggedEnd::UNKNOWN, |old| upkeep.end_of(pid, &old.settings));
    };
    let request = node.host_request(Task::ExamineEnd(pid), Generation::New, transaction);
    let mut end = LoggedEnd::UNKNOWN;
    let mut note = |event| {
        if let Event::ProcessEnd(found) = event {
            end = found;
        }
    };
    if let Some(Err(error)) =
        node.clock.timeout(TIMERS.grace, node.host.run_task(helper, request, &mut note)).await
    {
        tracing::warn!(error, "the server's log can't be searched for a crash");
    }
    end
}
