//! Applies an operator's changes to the translation settings while links are up.

use std::{sync::Arc, time::Duration};

use segue_api::{TranslationChange, TranslationStatus};
use segue_base::boot_time;
use segue_core::{LossPolicy, Mode, PeerName, Verdict};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{
    setting::{Term, TermEnding},
    settings::{ChangedSettings, Settings},
};
use crate::{
    context::{RelayContext, unix_now_s},
    link::Link,
    status,
};

/// Interval between checks for expired temporary settings.
const TERM_CHECK_PERIOD: Duration = Duration::from_secs(1);

/// Why a change to the translation settings was rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    WouldBreak(String),
}

impl ChangeError {
    /// Builds the error for a change that would disconnect these peers, which can't read untranslated content.
    pub fn breaks_links_of(dependants: &[PeerName]) -> Self {
        Self::WouldBreak(format!(
            "{} of an older release would lose its link; upgrade it first, or force the change",
            dependants.join(", ")
        ))
    }

    /// Builds the error for switching to `loss = "refuse"` although content has already been dropped for these peers.
    pub fn refuses_links_of(lacking: &[PeerName]) -> Self {
        Self::WouldBreak(format!(
            "content was omitted on the link with {}, which would be refused as long as the master has such content; upgrade \
             the older server first, or force the change",
            lacking.join(", ")
        ))
    }
}

/// Changes the translation settings and closes the affected links.
///
/// # Errors
/// A value is invalid, or the change is not forced and would disconnect a peer that runs an older release.
pub fn set_translation(
    context: &RelayContext,
    change: TranslationChange,
) -> Result<TranslationStatus, ChangeError> {
    let translation = &context.sessions.translation;
    let before = translation.settings();
    let checked = parse(context, &change).and_then(|changed| {
        if !change.force {
            check_links(context, &before, &changed)?;
        }
        Ok(changed)
    });
    let outcome = if checked.is_ok() { "changed" } else { "refused" };
    context.metrics.translation_changes.with_label_values(&[outcome]).inc();
    translation.set(checked?, change, unix_now_s());
    end_changed_links(context, &before);
    Ok(status::translation(context))
}

/// Like [`set_translation`], but for a change made directly by an operator. Unless forced, it also rejects switching to `loss =
/// "refuse"` for a peer that already has losses. Changes that come from the agreed state or from the config skip this check.
///
/// # Errors
/// Same as [`set_translation`].
pub fn set_by_operator(
    context: &RelayContext,
    change: TranslationChange,
) -> Result<TranslationStatus, ChangeError> {
    if !change.force
        && let Err(error) = check_losses(context, &change)
    {
        context.metrics.translation_changes.with_label_values(&["refused"]).inc();
        return Err(error);
    }
    set_translation(context, change)
}

/// Checks that a change doesn't switch to `loss = "refuse"` for an older server that already has losses.
fn check_losses(context: &RelayContext, change: &TranslationChange) -> Result<(), ChangeError> {
    let before = context.sessions.translation.settings();
    let mut after = Settings::clone(&before);
    after.set(parse(context, change)?, None);
    let refuses = |settings: &Settings, peer: &PeerName| settings.of(Some(peer)).loss == LossPolicy::Refuse;
    let mut refused = lacking(context);
    refused.retain(|peer| refuses(&after, peer) && !refuses(&before, peer));
    if refused.is_empty() { Ok(()) } else { Err(ChangeError::refuses_links_of(&refused)) }
}

/// Checks that a change won't break the link of a peer that runs an older release.
fn check_links(
    context: &RelayContext,
    before: &Settings,
    changed: &ChangedSettings,
) -> Result<(), ChangeError> {
    let mut after = before.clone();
    after.set(changed.clone(), None);
    let is_off = |peer: &PeerName| after.of(Some(peer)).mode == Mode::Off;
    let concerns = |peer: &PeerName| changed.peer.as_ref().is_none_or(|only| only == peer);
    let sets_mode = changed.mode.is_some() || changed.inherits;
    let dependants = if sets_mode { dependants(context) } else { Vec::new() };
    let lost: Vec<_> = dependants.into_iter().filter(|peer| concerns(peer) && is_off(peer)).collect();
    if !lost.is_empty() {
        return Err(ChangeError::breaks_links_of(&lost));
    }
    unreadable_without(context, changed).map_or(Ok(()), |why| Err(ChangeError::WouldBreak(why)))
}

/// Parses and validates a change. It may refer to any peer that is configured or has an open link.
fn parse(context: &RelayContext, change: &TranslationChange) -> Result<ChangedSettings, ChangeError> {
    ChangedSettings::parse(change, context.protocol(), &context.peer_names()).map_err(ChangeError::Invalid)
}

/// Changes the permanent settings, which apply once any temporary ones have expired.
///
/// # Errors
/// A value is invalid.
pub fn set_lasting(context: &RelayContext, change: &TranslationChange) -> Result<(), ChangeError> {
    let changed = parse(context, change)?;
    let before = context.sessions.translation.settings();
    context.sessions.translation.set_lasting(changed);
    end_changed_links(context, &before);
    Ok(())
}

/// Background task that removes temporary translation settings as they expire.
pub async fn watch_temporary(context: Arc<RelayContext>, stop: CancellationToken) {
    let watch = async {
        loop {
            tokio::time::sleep(TERM_CHECK_PERIOD).await;
            let now = boot_time::now();
            let is_over = |term: &Term| term.end <= now;
            if context.sessions.translation.settings().has_ended(is_over) {
                refresh_releases(&context).await;
                end_temporary(&context, is_over, TermEnding::Expired);
            }
        }
    };
    stop.run_until_cancelled(watch).await;
}

/// Queries the servers whose releases are known again, because a change must be judged by what they run now. Otherwise only a new
/// link updates a release, and two replicas have none. For a server that doesn't answer, its own sidecar's report is used.
pub async fn refresh_releases(context: &RelayContext) {
    let mut queries = JoinSet::new();
    let nodes = context.directory.all_names().into_iter();
    for node in nodes.filter(|node| context.directory.last_known(node).is_some()) {
        let directory = context.directory.clone();
        queries.spawn(async move {
            if directory.release(&node).await.is_none()
                && let Some(reported) = directory.remembered_release(&node)
            {
                directory.record_release(&node, reported);
            }
        });
    }
    while queries.join_next().await.is_some() {}
}

/// Removes the temporary settings that were made by `who`.
pub fn end_translation_of(context: &RelayContext, who: &str, ending: TermEnding) {
    end_temporary(context, |term| term.who == who, ending);
}

/// Removes the temporary settings selected by `is_over`. A temporary translation mode is kept if removing it would disconnect a
/// peer, unless the operator forced the setting.
fn end_temporary(context: &RelayContext, is_over: impl Fn(&Term) -> bool, ending: TermEnding) {
    let translation = &context.sessions.translation;
    let before = translation.settings();
    if !before.has_ended(&is_over) {
        return;
    }
    translation.end_temporary(is_over, ending, &dependants(context), unix_now_s());
    context.metrics.translation_changes.with_label_values(&["changed"]).inc();
    end_changed_links(context, &before);
}

/// Closes the links affected by a settings change, so that they reconnect under the new settings.
fn end_changed_links(context: &RelayContext, before: &Settings) {
    context.sessions.refusals.clear();
    for link in context.links.all() {
        context.end_if_changed(&link, before);
    }
}

/// If disabling these rules could send a peer content that it can't read, returns a message identifying the peer and the rule.
fn unreadable_without(context: &RelayContext, changed: &ChangedSettings) -> Option<String> {
    let rules = changed.without_rules.as_ref().filter(|rules| !rules.is_empty())?;
    let directory = &context.directory;
    let own = directory.last_known(directory.own_name())?.release;
    let concerned = dependants(context).into_iter();
    concerned.filter(|peer| changed.peer.as_ref().is_none_or(|only| only == peer)).find_map(|peer| {
        let linked = context.links.all().into_iter().find_map(|link| {
            let info = link.info();
            let ends = [&info.dialer, &info.listener];
            ends.into_iter().find(|end| end.name.as_ref() == Some(&peer))?.known.clone()
        });
        let release = directory.last_known(&peer).or(linked)?.release;
        let needed = rules.iter().find(|rule| context.protocol.needs_rule(rule, &own, &release))?;
        Some(format!(
            "{peer} ({release}) may get what it can't read without the rule {needed}; upgrade it first, or force the change"
        ))
    })
}

/// Returns the peers that need translation to replicate with the local server, whether or not they are currently connected.
fn dependants(context: &RelayContext) -> Vec<PeerName> {
    let directory = &context.directory;
    let links = context.links.all();
    let mut names: Vec<_> = links
        .iter()
        .filter(|link| needs_translation(context, link))
        .filter_map(|link| link.peer(directory.own_name()))
        .collect();
    if let Some(own) = directory.last_known(directory.own_name()) {
        let needs_rewrite = |peer: &&PeerName| {
            directory.last_known(peer).is_some_and(|known| {
                context.protocol.verdict(&own.release, &known.release) == Verdict::Rewrite
            })
        };
        names.extend(directory.names().iter().filter(needs_rewrite).cloned());
    }
    names.sort();
    names.dedup();
    names
}

/// Returns the connected peers that are missing content, because translation for an older release had to drop it.
pub fn lacking(context: &RelayContext) -> Vec<PeerName> {
    let own = context.directory.own_name();
    let lost = context.sessions.losses.peers();
    let links = context.links.all();
    let mut peers: Vec<_> = links
        .iter()
        .filter(|link| link.is_replication() && needs_translation(context, link))
        .filter_map(|link| link.peer(own))
        .filter(|peer| lost.contains(peer))
        .collect();
    peers.sort();
    peers.dedup();
    peers
}

/// Returns whether a link's receiver actually needs translation to read the stream. A link may also be translated merely because
/// an operator or an upgrade pinned it to a release older than the receiver's.
fn needs_translation(context: &RelayContext, link: &Link) -> bool {
    let info = link.info();
    let is_for_receiver = info.receiver().is_none_or(|receiver| info.target.as_ref() == Some(receiver));
    let ends = [&info.listener, &info.dialer].map(|end| end.known.as_ref().map(|known| &known.release));
    let differ = || match ends {
        [Some(from), Some(to)] => context.protocol.verdict(from, to) == Verdict::Rewrite,
        _ => true,
    };
    info.verdict == Some(Verdict::Rewrite) && (is_for_receiver || differ())
}
