//! Waits until a change of the translation has taken effect, and reports how far it has got.

use std::time::Duration;

use segue_api::{Status, TranslationChange, facts::FullStatus};
use segue_ops::{
    client::{self, Sidecar, typed},
    escape_control,
};
use tokio::time::{Instant, sleep};

use crate::{
    cli::{Failure, upgrade::fetch_status},
    diagnosis::toggle::{ToggleEffect, ToggleTracker},
    registry,
    wording::names,
};

/// How long to wait for the nodes to report the change, and for closed links to come back.
const CONFIRM_TIME_MAX: Duration = Duration::from_secs(6);
/// How long to wait for a direct link to be closed. It covers two attempts of the replica's sidecar.
const DIRECT_TIME_MAX: Duration = Duration::from_secs(20);
const POLL_PERIOD: Duration = Duration::from_millis(200);

/// The statuses from before a change.
pub(super) struct Before {
    pub own: Status,
    /// `None` if the sidecar is in no mesh at the moment.
    mesh: Option<FullStatus>,
}

impl Before {
    pub async fn fetch(admin: &Sidecar) -> Result<Self, Failure> {
        Ok(Self { own: own_status(admin).await?, mesh: fetch_status(admin).await.ok() })
    }
}

async fn own_status(admin: &Sidecar) -> Result<Status, Failure> {
    Ok(typed(client::get(admin, "/v1/status").await?)?)
}

/// Returns the effect once it has settled or the time is up, or `None` if the sidecar no longer answers.
pub(super) async fn await_effect(
    admin: &Sidecar,
    change: &TranslationChange,
    is_for_all: bool,
    before: &Before,
) -> Option<ToggleEffect> {
    let own = &before.own.node;
    let protocol = registry::protocol(&own.protocol);
    let mut tracker = ToggleTracker::new(change, (!is_for_all).then_some(&*own.id), protocol.as_deref());
    match &before.mesh {
        Some(mesh) => tracker.begin_in_mesh(mesh),
        None => tracker.begin_alone(&before.own),
    }
    let started_at = Instant::now();
    let mut deadline = started_at + CONFIRM_TIME_MAX;
    loop {
        // First of all, because the links that the change has closed need a moment to go.
        sleep(POLL_PERIOD).await;
        let effect = if is_for_all || before.mesh.is_some() {
            tracker.effect_in_mesh(&fetch_status(admin).await.ok()?)
        } else {
            tracker.effect_alone(&own_status(admin).await.ok()?)
        };
        let now = Instant::now();
        if effect.awaits_direct_link() && now < started_at + DIRECT_TIME_MAX {
            deadline = now + CONFIRM_TIME_MAX;
        }
        if effect.is_settled() || now >= deadline {
            return Some(effect);
        }
    }
}

/// Describes which nodes have applied a change for all of them.
pub(super) fn nodes(effect: Option<&ToggleEffect>) -> String {
    let Some(ToggleEffect { confirmed, refused, unchanged, silent, .. }) = effect else {
        return "the change is recorded for all nodes, but none has confirmed it: see segue status\n"
            .to_owned();
    };
    if refused.is_empty() && unchanged.is_empty() && silent.is_empty() {
        return format!("the change applies to all nodes: {}\n", names(confirmed));
    }
    let confirmed = if confirmed.is_empty() { "none".to_owned() } else { names(confirmed) };
    let mut text = format!("the change is recorded for all nodes\nconfirmed: {confirmed}\n");
    if !silent.is_empty() {
        text +=
            &format!("not confirmed: {}; a sidecar that is down applies it when it returns\n", names(silent));
    }
    text
}

/// Describes the links that have the new mode.
pub(super) fn links(effect: &ToggleEffect) -> String {
    let Some(links) = &effect.links else { return String::new() };
    let mut text = match links.len() {
        0 => "no replication link has this mode now\n".to_owned(),
        1 => format!("1 replication link has this mode now: that of {}\n", names(links)),
        count => format!("{count} replication links have this mode now: those of {}\n", names(links)),
    };
    if !effect.reconnecting.is_empty() {
        text += &format!("not reconnected yet: {}; see segue status\n", names(&effect.reconnecting));
    }
    text
}

/// Fails if the change has missed a node that is running, or a link that it needs.
pub(super) fn check(effect: &ToggleEffect) -> Result<(), Failure> {
    let mut problems = Vec::new();
    for (node, why) in &effect.refused {
        problems.push(escape_control(&format!("{node} has refused the change: {why}")));
    }
    if !effect.unchanged.is_empty() {
        problems.push(format!(
            "the change has not been applied on {}: see the log there",
            names(&effect.unchanged)
        ));
    }
    for (replica, remedy) in &effect.direct {
        let remedy = remedy.as_deref().unwrap_or(
            "see the log of its sidecar, or run CLIENT KILL TYPE master on its server once that is in sync",
        );
        problems.push(escape_control(&format!(
            "the link of {replica} bypasses the sidecars, so it lacks this mode: {remedy}"
        )));
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::failed(problems.join("\nsegue: "))) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Exit;

    #[test]
    fn a_refusal_or_a_direct_link_fails_the_command_but_a_node_that_is_down_does_not() {
        let n2 = || "n2".to_owned();
        assert_eq!(check(&ToggleEffect { silent: vec![n2()], ..ToggleEffect::default() }), Ok(()));
        for effect in [
            ToggleEffect { refused: [(n2(), "n9 is older".to_owned())].into(), ..ToggleEffect::default() },
            ToggleEffect { unchanged: vec![n2()], ..ToggleEffect::default() },
            ToggleEffect { direct: [(n2(), None)].into(), ..ToggleEffect::default() },
        ] {
            let failure = check(&effect).unwrap_err();
            assert!(failure.exit == Exit::Failed && failure.message.contains("n2"), "{failure:?}");
        }
    }
}
