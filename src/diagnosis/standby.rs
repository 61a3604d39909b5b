//! Words the state of an upgrade's standbys.

use segue_api::{
    facts::FullStatus,
    standby::{StandbyState, StandbyStatus},
};
use segue_ops::escape_control;

use crate::wording::{NAMED_MAX, names};

/// Returns the standbys that still run the old release.
pub fn kept(status: &FullStatus) -> Vec<&String> {
    status.standbys.iter().filter(|standby| standby.state != StandbyState::Gone).map(|it| &it.node).collect()
}

/// Describes the standbys: one line for those that are ready, and one for each of the first few others.
pub fn lines(status: &FullStatus) -> Vec<String> {
    let (ready, others): (Vec<_>, Vec<_>) =
        status.standbys.iter().partition(|standby| standby.state == StandbyState::Ready);
    let mut lines = Vec::new();
    if !ready.is_empty() {
        lines.push(format!(
            "{}: in sync, and fit for promotion",
            label(ready.iter().map(|it| &it.node).collect())
        ));
    }
    lines.extend(others.iter().take(NAMED_MAX).map(|standby| escape_control(&describe(standby))));
    if others.len() > NAMED_MAX {
        lines.push(format!("{} more standbys are not ready", others.len() - NAMED_MAX));
    }
    lines
}

/// Returns a phrase such as `standby n3`, or `standbys n4, n5`.
pub fn label(nodes: Vec<&String>) -> String {
    let noun = if nodes.len() == 1 { "standby" } else { "standbys" };
    format!("{noun} {}", names(nodes))
}

fn describe(StandbyStatus { node, state, reason }: &StandbyStatus) -> String {
    let reason = reason.as_deref().unwrap_or_default();
    match state {
        StandbyState::Master => format!("standby {node}: it is the master"),
        StandbyState::Gone => format!("standby {node}: the quick rollback is gone: {reason}"),
        StandbyState::Ready | StandbyState::Unfit => {
            format!("standby {node}: not fit for promotion: {reason}")
        }
    }
}
