//! Pins the links to an upgrade's source release, so that they carry only that release's formats until the upgrade is finalized.
//!
//! Links that the pin doesn't affect stay open.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use segue_core::{Loss, Mode, PeerName, Release, Verdict};

use super::pin_file::ReleasePin;
use crate::{
    context::{RelayContext, unix_now_s},
    link::{Link, drain::drain},
};

/// Pins all links to a release, or unpins them if `release` is `None`. Affected links are closed once they have no snapshot in
/// progress, and the servers reconnect. `who` is recorded in the audit log.
///
/// This is cheap if nothing changes. Otherwise it blocks on a disk write.
pub fn pin_release(context: &Arc<RelayContext>, release: Option<Release>, who: &str) {
    if set_pin(context, release, who) {
        end_outdated(context, |_| true);
    }
}

/// Unpins all links, but keeps each replication link open until [`reconnect_replica`] is called for its replica.
pub fn unpin(context: &Arc<RelayContext>, who: &str) {
    if set_pin(context, None, who) {
        end_outdated(context, |link| !link.is_replication());
    }
}

/// Closes this replica's links if their target release is out of date, in the same way as [`pin_release`].
pub fn reconnect_replica(context: &Arc<RelayContext>, replica: Option<PeerName>) {
    end_outdated(context, move |link| link.is_replication() && link.info().dialer.name == replica);
}

/// Stops restricting links to the old release's formats, because upgraded servers have exchanged content that the old release
/// can't represent. `loss` is recorded as a loss that a rollback would cause.
pub fn exceed_pin(context: &Arc<RelayContext>, link: &Link, loss: &Loss) {
    if let Some(release) = yield_pin(context, &loss.to_string(), Some((link, loss))) {
        let peer = link.peer(context.directory.own_name());
        context.sessions.losses.record_for_rollback(loss, peer.as_ref(), &release, unix_now_s());
    }
}

/// Stops limiting links to the formats of the upgrade's source release, because upgraded nodes have content that it can't hold.
/// Returns that release, or `None` if no such limit was in effect. `seen` is the link that carried the content, with the loss, if
/// that link passes through this node.
pub fn yield_pin(
    context: &Arc<RelayContext>,
    content: &str,
    seen: Option<(&Link, &Loss)>,
) -> Option<Release> {
    let (link, loss) = seen.map(|(link, loss)| (link.id, loss)).unzip();
    let release = context.sessions.translation.exceed_pin(content, loss)?;
    tracing::warn!(link, %release, content,
        "the release that the upgrade comes from can't hold this content: upgraded nodes exchange it from now on, and a \
         rollback would lose it");
    end_outdated(context, |_| true);
    Some(release)
}

/// Saves and applies the pin. Returns false if nothing changed.
fn set_pin(context: &RelayContext, release: Option<Release>, who: &str) -> bool {
    let translation = &context.sessions.translation;
    let pin = release.map(|release| ReleasePin { release, who: who.to_owned() });
    if let Err(error) = translation.save_pin(pin.as_ref()) {
        context.metrics.state_failures.with_label_values(&["spoken"]).inc();
        if let Some(unsaid) = context.log_allowed("spoken") {
            tracing::error!(%error, unsaid,
                "the release that links are pinned to can't be saved: a restart of the sidecar would lose it");
        }
    }
    let is_new = translation.set_pin(pin, who, unix_now_s());
    if is_new {
        context.metrics.translation_changes.with_label_values(&["changed"]).inc();
        context.sessions.refusals.clear();
    }
    is_new
}

fn end_outdated(context: &Arc<RelayContext>, is_concerned: impl Fn(&Link) -> bool + Send + Sync + 'static) {
    let context = context.clone();
    let last_id = context.links.last_id();
    let ends_buses =
        matches!(context.sessions.translation.settings().of(None).mode, Mode::Auto | Mode::Shadow(_));
    context.listeners.runtime.clone().spawn(async move {
        // A session of the bus watches for keys that are handed over by offset while a replica's offsets may differ.
        let is_old_bus = |link: &Link| ends_buses && link.id <= last_id && link.info().bus;
        drain(&context, |link| is_concerned(link) && (is_old_bus(link) || is_outdated(&context, link))).await;
    });
}

/// Checks a link against the upgrade's pinned release after its handshake. Closes the link if the pin has changed since it
/// opened, and logs a warning if the link can't be restricted to that release's formats.
pub fn check_pin(context: &RelayContext, link: &Link) {
    if is_outdated(context, link) {
        link.end.cancel();
    } else if let Some(release) = unpinnable(context, link)
        && let peer = link.peer(context.directory.own_name())
        && let Some(unsaid) = context.log_allowed(&format!("unspoken {}", peer.as_deref().unwrap_or("-")))
    {
        tracing::warn!(link = link.id, peer = peer.as_deref(), %release, unsaid,
            "this link can't be pinned to the release that the upgrade comes from: it is translated as without an \
             upgrade");
    }
}

/// Returns whether a link was set up for a different target release than a new link would get, or is still counting rollback
/// losses although a rollback is no longer possible.
pub fn is_outdated(context: &RelayContext, link: &Link) -> bool {
    let peer = link.peer(context.directory.own_name());
    if link.counts_way_back.load(Relaxed) && context.sessions.translation.way_back(peer.as_ref()).is_none() {
        return true;
    }
    let info = link.info();
    let Some(verdict) = info.verdict.as_ref().filter(|_| !info.bus) else { return false };
    // An upgrade pins no link on which keys migrate.
    let Some(target) = info
        .receiver()
        .filter(|_| !info.client)
        .and_then(|receiver| target(context, peer.as_ref(), receiver))
    else {
        return false;
    };
    // A description names the release that stands for the server's own: without the patch, or the nearest older one.
    let is_for_target = info.target.as_ref().is_some_and(|known| {
        [&target, &target.short()].contains(&known)
            || context.protocol.stand_in(&target).as_ref() == Some(known)
    });
    let Some(sender) = &info.listener.known else { return false };
    let verdict_now = context.protocol.verdict(&sender.release, &target);
    // A link that passes unchanged for both targets need not end. Nor need one that another sidecar translates for the
    // same target: ending it is up to that sidecar.
    !is_for_target && (verdict, &verdict_now) != (&Verdict::Same, &Verdict::Same)
}

/// Returns the upgrade's old release if `link` can't be pinned to it, because that release and the receiving server have no
/// format in common.
pub fn unpinnable(context: &RelayContext, link: &Link) -> Option<Release> {
    let peer = link.peer(context.directory.own_name());
    let info = link.info();
    info.verdict.as_ref().filter(|_| !info.bus && !info.client)?;
    let receiver = info.receiver()?;
    match context.sessions.translation.effective(peer.as_ref()).mode {
        Mode::Upgrade(before) if context.protocol.common_release(&before, receiver).is_none() => Some(before),
        _ => None,
    }
}

/// Returns the target release that a new link to `receiver` would be translated for, or `None` if an operator has set the mode.
fn target(context: &RelayContext, peer: Option<&PeerName>, receiver: &Release) -> Option<Release> {
    match context.sessions.translation.effective(peer).mode {
        Mode::Auto | Mode::Shadow(_) => Some(receiver.clone()),
        Mode::Upgrade(before) => {
            Some(context.protocol.common_release(&before, receiver).unwrap_or_else(|| receiver.clone()))
        }
        Mode::Off | Mode::Pin(_) => None,
    }
}
