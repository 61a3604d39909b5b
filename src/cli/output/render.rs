//! Renders sidecar status and losses as human-readable text.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use indicatif::BinaryBytes;
use segue_api::{
    CertificateStatus, EndStatus, KnownRelease, LimitStatus, LinkStatus, LossesStatus, NodeStatus,
    PeerTranslation, PinStatus, RefusalStatus, SettingEnd, Status, TranslationStatus,
    observed::{ObservedLosses, TrafficSeen},
};
use segue_core::{LossPolicy, Mode};

use super::{
    brief::{LISTED_MAX, NAMED_MAX, fit},
    table::{Align, escape_control, table},
};
pub(crate) use crate::wording::seconds;
use crate::{cli::advice, diagnosis::losses::NodeLosses};

/// Maximum number of recent losses listed individually.
const LOSSES_SHOWN_MAX: usize = 20;

/// How long before a certificate expires the status starts recommending renewal, in seconds. The Prometheus alert uses the same
/// threshold.
pub(crate) const RENEWAL_TIME_S: u64 = 14 * 24 * 60 * 60;

/// Renders the status. `now_unix_s` is the current time in seconds since the epoch.
pub(crate) fn status(status: &Status, now_unix_s: u64) -> String {
    status_with(status, now_unix_s, links)
}

/// Renders the status, summarizing the links instead of listing them if they involve many nodes.
pub(crate) fn brief_status(status: &Status, now_unix_s: u64) -> String {
    let between_stores = status.links.iter().filter(|link| !matches!(&*link.verdict, "client" | "handshake"));
    let ends = between_stores.flat_map(|link| [&link.dialer, &link.listener]);
    // A node without a name is known by its host.
    let nodes: BTreeSet<_> = ends
        .filter_map(|end| end.peer.as_deref().or_else(|| Some(end.address.rsplit_once(':')?.0)))
        .collect();
    if nodes.len() <= LISTED_MAX {
        return status_with(status, now_unix_s, links);
    }
    fit(&status_with(status, now_unix_s, link_summary))
}

fn status_with(status: &Status, now_unix_s: u64, links: fn(&[LinkStatus]) -> String) -> String {
    let node = &status.node;
    let mut text = format!(
        "node {}: {}\nsegue {}, up {}; translation {}{}\n{}{}\n",
        escape_control(&node.id),
        own_store(node),
        escape_control(&node.version),
        seconds(node.uptime_s),
        settings(&status.translation),
        second_connection(status),
        peer_settings(&status.translation),
        certificates(&status.certificates, now_unix_s),
    );
    text.push_str(&config_problems(status));
    if status.links.is_empty() {
        text.push_str("no links\n");
    } else {
        text.push_str(&links(&status.links));
    }
    if !status.limits.is_empty() {
        text.push_str(&format!("\n{}", limits(&status.limits)));
    }
    if !status.refusals.is_empty() {
        text.push_str("\nrefused links, newest first:\n");
        text.extend(status.refusals.iter().map(|each| refusal(each, now_unix_s)));
    }
    text
}

pub(crate) fn config_problems(status: &Status) -> String {
    let mut text = String::new();
    if let Some(error) = &status.config.last_error {
        text.push_str("the last reload failed, the previous config stays in use:\n");
        text.extend(error.lines().map(|line| format!("  {}\n", escape_control(line))));
        text.push('\n');
    }
    for warning in &status.config.warnings {
        let has_line = warning.starts_with(|first: char| first.is_ascii_digit());
        let introduction = if has_line { "the config has a problem in line " } else { "" };
        text.push_str(&format!("{introduction}{}\n\n", escape_control(warning)));
    }
    text
}

/// Renders one line for each config table that specifies certificates (`[tls]` or `[mesh]`), showing when the first of them
/// expires.
pub(crate) fn certificates(certificates: &[CertificateStatus], now_unix_s: u64) -> String {
    let mut ends = BTreeMap::new();
    for CertificateStatus { table, ends_at_unix_s, .. } in certificates {
        let end = ends.entry(table).or_insert(*ends_at_unix_s);
        *end = (*end).min(*ends_at_unix_s);
    }
    let line = |(table, end): (&String, i64)| {
        let left_s = u64::try_from(end.saturating_sub_unsigned(now_unix_s)).ok().filter(|left_s| *left_s > 0);
        let when = match left_s {
            Some(left_s) if left_s > RENEWAL_TIME_S => format!("end in {}", seconds(left_s)),
            Some(left_s) => format!("end in {}: renew them", seconds(left_s)),
            None => "have ended: renew them".to_owned(),
        };
        format!("certificates of [{}] {when}\n", escape_control(table))
    };
    ends.into_iter().map(line).collect()
}

/// Describes the translation mode and loss policy, including any release that an upgrade has pinned the links to.
pub(crate) fn settings(translation: &TranslationStatus) -> String {
    settings_with(translation, &format!(", loss {}", escape_control(&translation.loss)))
}

/// Like [`settings`], but states the effect of the loss policy instead of its name.
pub(crate) fn explained_settings(translation: &TranslationStatus) -> String {
    // Without translation, the policy has no effect.
    if translation.mode.parse() == Ok(Mode::Off) {
        return settings_with(&TranslationStatus { loss_ends: None, ..translation.clone() }, "");
    }
    match LossPolicy::named(&translation.loss) {
        Some(LossPolicy::Refuse) => {
            settings_with(translation, "; refuses content that an older release can't hold")
        }
        Some(LossPolicy::Degrade) => {
            settings_with(translation, "; omits content that an older release can't hold")
        }
        None => settings(translation),
    }
}

fn settings_with(translation: &TranslationStatus, loss: &str) -> String {
    let TranslationStatus { mode, mode_ends, loss_ends, without_rules, rules_end, .. } = translation;
    format!(
        "{}{}{}{loss}{}{}",
        escape_control(mode),
        ends(mode_ends.as_ref()),
        pin(translation),
        ends(loss_ends.as_ref()),
        rules(without_rules, rules_end.as_ref())
    )
}

/// Renders one line for each peer that overrides the node's translation settings.
pub(crate) fn peer_settings(translation: &TranslationStatus) -> String {
    let line = |each: &PeerTranslation| {
        let PeerTranslation { peer, mode, loss, mode_ends, loss_ends, without_rules, rules_end } = each;
        format!(
            "translation with {}: {}{}, loss {}{}{}\n",
            escape_control(peer),
            escape_control(mode),
            ends(mode_ends.as_ref()),
            escape_control(loss),
            ends(loss_ends.as_ref()),
            rules(without_rules, rules_end.as_ref())
        )
    };
    translation.peers.iter().map(line).collect()
}

/// Lists the disabled translation rules, or returns an empty string if there are none.
fn rules(without: &[String], end: Option<&SettingEnd>) -> String {
    match without {
        [] => String::new(),
        names => format!(", without the rules {}{}", escape_control(&names.join(", ")), ends(end)),
    }
}

/// Describes when a temporary setting expires and what replaces it. Returns an empty string for a permanent setting.
fn ends(end: Option<&SettingEnd>) -> String {
    end.map(|SettingEnd { in_s, then, .. }| {
        format!(" (for {}, then {})", seconds(*in_s), escape_control(then))
    })
    .unwrap_or_default()
}

/// Describes the `second_connection` setting, or returns an empty string if it has its default value.
fn second_connection(status: &Status) -> String {
    match &*status.second_connection {
        "" | "strip" => String::new(),
        other => format!(", second connection {}", escape_control(other)),
    }
}

/// Describes the release that an upgrade pins the links to.
fn pin(translation: &TranslationStatus) -> String {
    let Some(PinStatus { release, who, in_force, orphaned, exceeded_by }) = &translation.spoken else {
        return String::new();
    };
    let release = escape_control(release);
    let who = escape_control(who);
    if let Some(content) = exceeded_by {
        return format!(
            ", no longer pinned by {who}, because {release} can't hold {}; a rollback would lose all such content",
            escape_control(content)
        );
    }
    if !in_force {
        return format!(", which overrides the pin to {release} of {who}");
    }
    let orphaned =
        if *orphaned { " (restore the [mesh], or unpin the links: segue translate auto)" } else { "" };
    format!(", pinned to {release} by {who}{orphaned}")
}

fn own_store(node: &NodeStatus) -> String {
    let Some(store) = &node.store else { return "witness without a server".to_owned() };
    format!(
        "{} server at {}, {}",
        escape_control(&node.protocol),
        escape_control(store),
        release(node.release.as_ref())
    )
}

fn links(links: &[LinkStatus]) -> String {
    let headers = [
        ("LINK", Align::Right),
        ("DIALER → LISTENER", Align::Left),
        ("RELEASES", Align::Left),
        ("VERDICT", Align::Left),
    ];
    let rows: Vec<_> = links
        .iter()
        .map(|link| {
            let [dialer, listener] = [&link.dialer, &link.listener].map(|end| release(end.release.as_ref()));
            [
                link.id.to_string(),
                format!("{}\n→ {}", end(&link.dialer), end(&link.listener)),
                format!("{dialer}\n→ {listener}"),
                verdict(link),
            ]
        })
        .collect();
    format!("{}\n{}{}", table(headers, &rows), traffic(links), unknowns(links))
}

/// Summarizes the links by release pair and verdict, then lists the first few that need attention.
fn link_summary(all: &[LinkStatus]) -> String {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for link in all {
        let [dialer, listener] = [&link.dialer, &link.listener]
            .map(|end| escape_control(end.release.as_ref().map_or("unknown", |known| &known.release)));
        groups.entry((format!("{dialer} → {listener}"), verdict(link))).or_default().push(link);
    }
    let rows = groups.into_iter().map(|((releases, verdict), links)| {
        let losses = links.iter().map(|link| link.losses).fold(0, u64::saturating_add);
        let held = links.iter().map(|link| link.held_bytes).fold(0, u64::saturating_add);
        [links.len().to_string(), releases, verdict, losses.to_string(), BinaryBytes(held).to_string()]
    });
    let headers = [
        ("LINKS", Align::Right),
        ("DIALER → LISTENER", Align::Left),
        ("VERDICT", Align::Left),
        ("LOSSES", Align::Right),
        ("HELD", Align::Right),
    ];
    let mut text = table(headers, &rows.collect::<Vec<_>>());
    let needs_attention = |link: &&LinkStatus| {
        link.losses > 0 || link.unspoken.is_some() || !unknowns(std::slice::from_ref(link)).is_empty()
    };
    let mut named: Vec<_> = all.iter().filter(needs_attention).cloned().collect();
    if !named.is_empty() {
        let count = named.len();
        named.sort_by_key(|link| Reverse(link.losses));
        named.truncate(NAMED_MAX);
        text += &format!("\nlinks that need attention ({} of {count}):\n{}", named.len(), links(&named));
    }
    text + "\nevery link: segue status --details\n"
}

fn traffic(links: &[LinkStatus]) -> String {
    let headers = [
        ("LINK", Align::Right),
        ("SENT →", Align::Right),
        ("← SENT", Align::Right),
        ("REWRITTEN", Align::Right),
        ("LOSSES", Align::Right),
        ("SHIFT", Align::Right),
        ("HELD", Align::Right),
        ("AGE", Align::Right),
    ];
    let rows: Vec<_> = links
        .iter()
        .map(|link| {
            [
                link.id.to_string(),
                BinaryBytes(link.bytes_from_dialer).to_string(),
                BinaryBytes(link.bytes_from_listener).to_string(),
                link.messages_rewritten.to_string(),
                link.losses.to_string(),
                match link.offset_shift_bytes {
                    0 if !link.own_offsets => "0".to_owned(),
                    shift => format!("{shift:+}"),
                },
                BinaryBytes(link.held_bytes).to_string(),
                seconds(link.age_s),
            ]
        })
        .collect();
    table(headers, &rows)
}

/// Renders a line for each capability that the server at either end of a link lacks or failed to report.
fn unknowns(links: &[LinkStatus]) -> String {
    let mut text = String::new();
    for link in links {
        for end in [&link.dialer, &link.listener].into_iter().filter(|end| !end.lacks.is_empty()) {
            let name = escape_control(end.peer.as_deref().unwrap_or(&end.address));
            text.push_str(&format!(
                "link {}: {name} lacks {}\n",
                link.id,
                escape_control(&end.lacks.join(", "))
            ));
        }
        for end in
            [&link.dialer, &link.listener].into_iter().filter(|end| !end.capabilities_unknown.is_empty())
        {
            let name = escape_control(end.peer.as_deref().unwrap_or(&end.address));
            text.push_str(&format!(
                "link {}: {name} did not report its {}, so the releases alone decide what passes: grant the sidecar's user the rights (+info \
                 +module +config)\n",
                link.id,
                escape_control(&end.capabilities_unknown.join(" and "))
            ));
        }
        for end in [&link.dialer, &link.listener] {
            let Some(why) = &end.names_unknown else { continue };
            let name = escape_control(end.peer.as_deref().unwrap_or(&end.address));
            text.push_str(&format!(
                "link {}: {name} did not report whether it has renamed commands, and will be queried again: {}\n",
                link.id,
                escape_control(why)
            ));
        }
    }
    text
}

fn limits(limits: &[LimitStatus]) -> String {
    let headers =
        [("LIMIT", Align::Left), ("USED", Align::Right), ("MAX", Align::Right), ("HITS", Align::Right)];
    let rows: Vec<_> = limits
        .iter()
        .map(|LimitStatus { limit, max, used, hits }| {
            let used = used.map_or_else(|| "-".to_owned(), |used| used.to_string());
            [escape_control(limit), used, max.to_string(), hits.to_string()]
        })
        .collect();
    table(headers, &rows)
}

fn verdict(link: &LinkStatus) -> String {
    let bus = if link.bus { "bus, " } else { "" };
    let unpinnable = match &link.unspoken {
        Some(release) => format!(", can't be pinned to {}", escape_control(release)),
        None => String::new(),
    };
    match &link.target {
        Some(target) if link.verdict != "same" => {
            format!("{bus}{} to {}{unpinnable}", escape_control(&link.verdict), escape_control(target))
        }
        _ => format!("{bus}{}{unpinnable}", escape_control(&link.verdict)),
    }
}

fn end(end: &EndStatus) -> String {
    let tls = end.tls.as_deref().map(|version| format!(", {}", escape_control(version))).unwrap_or_default();
    match &end.peer {
        Some(peer) => format!("{} ({}{tls})", escape_control(peer), escape_control(&end.address)),
        None => format!("{}{tls}", escape_control(&end.address)),
    }
}

fn release(release: Option<&KnownRelease>) -> String {
    match release {
        Some(KnownRelease { release, learned, taken_for, reported }) => {
            let note = |what, release: &Option<String>| {
                release
                    .as_deref()
                    .map(|release| format!(", {what} {}", escape_control(release)))
                    .unwrap_or_default()
            };
            let notes = note("taken for", taken_for) + &note("reports", reported);
            format!("{} ({}{notes})", escape_control(release), learned.label())
        }
        None => "release unknown".to_owned(),
    }
}

pub(crate) fn refusal(refusal: &RefusalStatus, now_unix_s: u64) -> String {
    let RefusalStatus { at_unix_s, listen, peer, reason, detail, count } = refusal;
    let ago = seconds(now_unix_s.saturating_sub(*at_unix_s));
    let peer = peer.as_deref().map(|peer| format!(" with {}", escape_control(peer))).unwrap_or_default();
    let listen = escape_control(listen);
    let reason = escape_control(reason);
    let detail = escape_control(detail);
    let times = if *count > 1 { format!(", {count} times") } else { String::new() };
    let mut text = format!("  {ago} ago, {listen}{peer}: {reason}{times}\n    cause: {detail}\n");
    if let Some(advice) = advice::for_refused_link(&reason, &detail) {
        text.push_str(&format!("    what to do: {advice}\n"));
    }
    text
}

/// Renders the losses. `now_unix_s` is the current time in seconds since the epoch.
pub(crate) fn losses(node: &NodeLosses, now_unix_s: u64) -> String {
    let ObservedLosses { losses, seen, shadow_seen } = &node.observed;
    let mut text = match (losses.total, node.at_master) {
        (0, 0) if seen.as_ref().is_some_and(|seen| seen.bytes == 0) => {
            "nothing was omitted in replication, but none has passed this sidecar\n".to_owned()
        }
        (0, 0) => format!("nothing was omitted in replication{}\n", basis(seen.as_ref())),
        (0, _) => format!("no losses of its own{}\n", basis(seen.as_ref())),
        _ => {
            let heading = "omitted since the sidecar started, or at risk in a rollback";
            loss_report(losses, heading, seen.as_ref(), now_unix_s)
        }
    };
    text += &listed_at_master(node.at_master);
    text += &match (losses.shadow.as_deref().filter(|shadow| shadow.total > 0), shadow_seen) {
        (Some(shadow), seen) => {
            let heading = "SHADOW: sent, but the shadowed release would have lost";
            format!("\n{}", loss_report(shadow, heading, seen.as_ref(), now_unix_s))
        }
        (None, None) => String::new(),
        (None, Some(seen)) if seen.bytes == 0 => {
            "SHADOW: no link has been examined, so its losses are unknown; see segue status\n".to_owned()
        }
        (None, seen) if node.shadow_at_master > 0 => {
            format!("SHADOW: no losses of its own{}\n", basis(seen.as_ref()))
        }
        (None, seen) => format!("SHADOW: nothing would have been lost{}\n", basis(seen.as_ref())),
    };
    text + &listed_at_master(node.shadow_at_master)
}

/// Describes the traffic that a list of losses is based on.
fn basis(seen: Option<&TrafficSeen>) -> String {
    let Some(TrafficSeen { links, bytes, .. }) = seen else { return String::new() };
    format!(" ({} seen, {links} {} now)", BinaryBytes(*bytes), if *links == 1 { "link" } else { "links" })
}

fn listed_at_master(count: u64) -> String {
    if count == 0 { String::new() } else { format!("listed under its master instead: {count}\n") }
}

fn loss_report(losses: &LossesStatus, heading: &str, seen: Option<&TrafficSeen>, now_unix_s: u64) -> String {
    let headers =
        [("KIND", Align::Left), ("GRADE", Align::Left), ("PEER", Align::Left), ("COUNT", Align::Right)];
    let rows: Vec<_> = losses
        .counts
        .iter()
        .map(|each| {
            let peer = each.peer.as_deref().map_or_else(|| "-".to_owned(), escape_control);
            [escape_control(&each.kind), escape_control(&each.grade), peer, each.count.to_string()]
        })
        .collect();
    let mut text = format!("{heading}: {}{}\n\n{}", losses.total, basis(seen), table(headers, &rows));
    let kinds: BTreeSet<&str> = losses.counts.iter().map(|each| &*each.kind).collect();
    // Only the author of a description knows what its losses mean.
    let known = kinds.into_iter().filter_map(|kind| Some((kind, advice::for_loss(kind)?)));
    let advice: String = known.map(|(kind, advice)| format!("what to do about {kind}: {advice}\n")).collect();
    if !advice.is_empty() {
        text.push_str(&format!("\n{advice}"));
    }
    text.push_str("\nnewest first:\n");
    for loss in losses.recent.iter().take(LOSSES_SHOWN_MAX) {
        let ago = seconds(now_unix_s.saturating_sub(loss.at_unix_s));
        let key = match &loss.key {
            Some(key) => format!(" (key \"{}\" in database {})", escape_control(key), loss.db),
            None => String::new(),
        };
        let peer = loss.peer.as_deref().map(|peer| format!(", {}", escape_control(peer))).unwrap_or_default();
        text.push_str(&format!(
            "{ago} ago{peer}: {}: {}{key}\n",
            escape_control(&loss.kind),
            escape_control(&loss.what)
        ));
    }
    let more = losses.recent.len().saturating_sub(LOSSES_SHOWN_MAX);
    if more > 0 {
        text.push_str(&format!("and {more} more: segue losses --json\n"));
    }
    text
}

#[cfg(test)]
pub(crate) mod tests;
