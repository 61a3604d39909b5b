//! Marks this node's server while an upgrade is restarting it, so that `segue rescue` leaves its files alone.

use std::time::Duration;

use segue_config::Config;
use segue_consensus::Consensus;
use segue_hosts::restart_mark::RestartMark;
use segue_upgrade::{state::State, steps::Step};

/// Interval between attempts while another process has the mark, such as the sidecar of a server with the same port.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// The steps that change the server's files, or rely on them.
const STEPS: [Step; 4] = [Step::Stop, Step::SetAside, Step::Install, Step::Start];

/// Runs until the mesh has stopped.
pub(super) async fn mark(consensus: &dyn Consensus<State>, config: &Config) {
    let Some(store) = &config.node.store else { return };
    let mut states = consensus.state();
    let mut mark = None;
    loop {
        let is_restarting = states.borrow_and_update().running().is_some_and(|running| {
            running.unfinished().any(|action| action.node == config.node.id && STEPS.contains(&action.step))
        });
        mark = if is_restarting { mark.or_else(|| RestartMark::set(store.port()).ok()) } else { None };
        if let Ok(Err(_)) = tokio::time::timeout(RETRY_PERIOD, states.changed()).await {
            return;
        }
    }
}
