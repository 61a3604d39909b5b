//! Pins the links to the release that an upgrade comes from, until the upgrade is finalized.
//!
//! Where a pin makes no difference to a link, the link stays.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use segue_core::{Loss, Mode, PeerName, Release, Verdict};

use super::{
    context::{RelayContext, unix_now_s},
    drain::drain,
    link::Link,
    pin_file::ReleasePin,
};

/// Pins all links to a release, or unpins them. The links concerned end once no snapshot is under way on them, and the
/// servers connect again. `who` is for the records.
///
/// A call that changes nothing costs little; any other one waits for the disk.
pub fn pin_release(context: &Arc<RelayContext>, release: Option<Release>, who: &str) {
    if set_pin(context, release, who) {
        end_outdated(context, |_| true);
    }
}

/// Unpins all links, but keeps each replication link until [`reconnect_replica`] is called for its replica.
pub fn unpin(context: &Arc<RelayContext>, who: &str) {
    if set_pin(context, None, who) {
        end_outdated(context, |link| !link.is_replication());
    }
}

/// Ends the links of this replica that would be decided for another release now, as [`pin_release`] does.
pub fn reconnect_replica(context: &Arc<RelayContext>, replica: Option<PeerName>) {
    end_outdated(context, move |link| link.is_replication() && link.info().dialer.name == replica);
}

/// Unpins all links, because a server sends content that the pinned release can't hold and the receiver can. The loss is
/// counted for a rollback.
pub fn exceed_pin(context: &Arc<RelayContext>, link: &Link, loss: &Loss) {
    if let Some(release) = yield_pin(context, &loss.to_string(), Some(link.id)) {
        let peer = link.peer(context.directory.own_name());
        context.sessions.losses.record_for_rollback(loss, peer.as_ref(), &release, unix_now_s());
    }
}

/// Unpins all links, because upgraded nodes have content that the pinned release can't hold. Returns that release, or
/// `None` if the pin had no effect already. `link` is the ID of the link that carries the content, if it is one of this node.
pub fn yield_pin(context: &Arc<RelayContext>, content: &str, link: Option<u64>) -> Option<Release> {
    let release = context.sessions.translation.exceed_pin(content)?;
    tracing::warn!(link, %release, content,
        "the release that the upgrade comes from can't hold this content: upgraded nodes exchange it from now on, and a \
         rollback would lose it");
    end_outdated(context, |_| true);
    Some(release)
}

/// Saves and sets the pin. Returns false if it was set already.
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

/// Checks a link that has just been decided: ends it if the pin has changed since it opened, and warns if it can't be
/// pinned.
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

/// Returns true if this link was decided for another release than it would be now, or counts what a rollback would lose although
/// none is possible any more.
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

/// Returns the release that this link should be pinned to and can't be, because it has nothing in common with the
/// receiver's.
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

/// Returns the release that a new link to such a receiver would be translated for, or `None` where an operator has set
/// the mode.
fn target(context: &RelayContext, peer: Option<&PeerName>, receiver: &Release) -> Option<Release> {
    match context.sessions.translation.effective(peer).mode {
        Mode::Auto | Mode::Shadow(_) => Some(receiver.clone()),
        Mode::Upgrade(before) => {
            Some(context.protocol.common_release(&before, receiver).unwrap_or_else(|| receiver.clone()))
        }
        Mode::Off | Mode::Pin(_) => None,
    }
}
