//! Reports anything unusual about a link's servers, and the findings of shadow translations.

use std::sync::atomic::Ordering::Relaxed;

use segue_core::{Grade, Loss, Shadowed};
use segue_store::directory::ResolvedRelease;

use crate::{
    context::{RelayContext, unix_now_s},
    link::{EndInfo, Link},
};

/// Logs that a client other than a server is reading the replication stream. Its release is unknown, so the stream is passed
/// through unchanged.
pub fn log_reader(context: &RelayContext, link: &Link) {
    let reader = link.info().dialer.name.clone().unwrap_or_default();
    if let Some(unsaid) = context.log_allowed(&format!("reader {reader}")) {
        tracing::info!(link = link.id, %reader, unsaid,
            "a client that is not a server copies the master's data: it gets them unchanged, as on a direct link");
    }
}

/// Logs content that was dropped because the receiver can't hold it, at most once a minute per kind and peer. `segue losses`
/// counts every loss.
pub fn log_loss(context: &RelayContext, link: &Link, loss: &Loss, peer: Option<&str>) {
    let peer = peer.unwrap_or("-");
    if loss.grade == Grade::Data
        && let Some(unsaid) = context.log_allowed(&format!("loss {} {peer}", loss.kind))
    {
        tracing::warn!(link = link.id, peer, %loss, unsaid, "content omitted that the receiver can't hold");
    }
}

/// Returns how the servers of a replication link can diverge without a counted loss.
pub fn caveat(context: &RelayContext, link: &Link) -> Option<&'static str> {
    if !link.is_replication() {
        return None;
    }
    let info = link.info();
    let (sender, receiver) = info.listener.known.as_ref().zip(info.dialer.known.as_ref())?;
    context.protocol().caveat(&sender.capabilities, &receiver.capabilities)
}

pub fn log_caveat(context: &RelayContext, link: &Link) {
    if let Some(caveat) = caveat(context, link)
        && let Some(unsaid) = context.log_allowed(caveat)
    {
        tracing::warn!(link = link.id, unsaid, "{caveat}");
    }
}

/// Warns if either of the link's servers is treated as a different release than the one it reports.
pub fn warn_of_releases(context: &RelayContext, link: &Link) {
    let ends = {
        let info = link.info();
        [info.dialer.clone(), info.listener.clone()]
    };
    for EndInfo { name, known, .. } in ends {
        let (Some(store), Some(known)) = (name, known) else { continue };
        let ResolvedRelease { release, taken_for, reported, .. } = known;
        if taken_for.is_none() && reported.is_none() {
            continue;
        }
        let Some(unsaid) = context.log_allowed(&format!("release {store}")) else { continue };
        if let Some(taken_for) = taken_for {
            tracing::warn!(link = link.id, %store, %release, %taken_for, unsaid,
                "this Segue does not know the server's release: the server counts as the nearest older one, and what only \
                 the newer one sends is refused or omitted by name; if another release fits better, set `release` in \
                 its [[peer]] or [node]");
        }
        if let Some(reported) = reported {
            tracing::warn!(link = link.id, %store, %release, %reported, unsaid,
                "the server reports another release than the config sets; the one in the config is used: change or remove \
                 `release` in its [[peer]] or [node] if it is wrong");
        }
    }
}

/// Returns whether the local server is the link's replica.
fn is_to_own_server(context: &RelayContext, link: &Link) -> bool {
    link.info().dialer.name.as_ref() == Some(context.directory.own_name())
}

/// Records content that upgraded nodes exchange and that a rollback would lose.
pub fn count_for_rollback(context: &RelayContext, link: &Link, shadowed: &Shadowed) {
    let peer = link.peer(context.directory.own_name());
    // The link continues with the content by which the pin has lost its effect, which is counted already.
    if let Shadowed::Lost(loss) = shadowed
        && loss.grade == Grade::Data
        && let Some((release, _)) = context.sessions.translation.way_back(peer.as_ref())
        && !context.sessions.translation.is_first_loss(loss)
    {
        context.sessions.losses.record_for_rollback(loss, peer.as_ref(), &release, unix_now_s());
        if is_to_own_server(context, link) {
            context.sessions.losses.mark_received(loss, peer.as_ref());
        }
    }
}

/// Records an event from a shadow (dry-run) translation: a message it would rewrite, content it would drop, or a fault that
/// stopped it.
pub fn count_shadowed(context: &RelayContext, link: &Link, shadowed: Shadowed) {
    let metrics = &context.metrics;
    let peer = link.peer(context.directory.own_name());
    match shadowed {
        Shadowed::Translated(rule) => metrics.shadow_messages.with_label_values(&[rule]).inc(),
        Shadowed::Lost(loss) => {
            metrics.shadow_losses.with_label_values(&[loss.kind, loss.grade.label()]).inc();
            context.sessions.shadow_losses.record(&loss, peer.as_ref(), unix_now_s());
            if is_to_own_server(context, link) {
                context.sessions.shadow_losses.mark_received(&loss, peer.as_ref());
            }
        }
        Shadowed::Ended(fault) => {
            context.report_bytes(link);
            link.is_shadowed.store(false, Relaxed);
            metrics.shadow_ends.with_label_values(&[fault.label()]).inc();
            let peer = peer.as_deref().unwrap_or("-");
            if let Some(unsaid) = context.log_allowed(&format!("shadow {} {peer}", fault.label())) {
                tracing::warn!(link = link.id, peer, reason = %fault, unsaid,
                    "the shadow translation of this link has ended: for a real one, this would be a reason to end the \
                     link; it goes on unchanged");
            }
        }
    }
}
