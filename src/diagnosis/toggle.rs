//! Finds out which nodes and links a change of the translation has reached.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{
    Status, TranslationChange,
    facts::FullStatus,
    settings::{NodeSettings, RefusedChange, Toggles, needs_sidecar},
    upgrade::{LinkState, UpgradeNode},
};
use segue_core::{Mode, Protocol, Verdict};
use serde::Serialize;

use super::settings::current;

/// The effect of a change so far. Links are identified by their replicas.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct ToggleEffect {
    /// The nodes that have the new settings.
    pub confirmed: Vec<String>,
    /// The nodes that have refused them, with their reasons.
    pub refused: BTreeMap<String, String>,
    /// The nodes that report other settings, without a reason.
    pub unchanged: Vec<String>,
    /// The nodes whose sidecars don't answer, or don't report their settings.
    pub silent: Vec<String>,
    /// The links that have the new settings. Absent if the sidecars don't report that.
    pub links: Option<BTreeSet<String>>,
    /// The links that bypass the sidecars although the mode needs them, each with its remedy if reconnecting can't help.
    pub direct: BTreeMap<String, Option<String>>,
    /// The links that were up, and haven't come back through a sidecar.
    pub reconnecting: BTreeSet<String>,
}

impl ToggleEffect {
    /// A direct link is never final, because a relayed one can look direct while it reconnects.
    pub fn is_settled(&self) -> bool {
        let awaits_node = !self.unchanged.is_empty() || !self.silent.is_empty();
        !awaits_node && self.direct.is_empty() && self.reconnecting.is_empty()
    }

    pub fn awaits_direct_link(&self) -> bool {
        self.direct.values().any(Option::is_none)
    }
}

/// Follows a change through successive statuses.
pub struct ToggleTracker<'a> {
    change: &'a TranslationChange,
    /// The node that is changed, or `None` for all.
    node: Option<&'a str>,
    protocol: Option<&'a dyn Protocol>,
    /// The refusals of earlier changes.
    old_refusals: BTreeMap<String, RefusedChange>,
    /// The links that should have the new mode in the end.
    expected: BTreeSet<String>,
}

impl<'a> ToggleTracker<'a> {
    pub fn new(
        change: &'a TranslationChange,
        node: Option<&'a str>,
        protocol: Option<&'a dyn Protocol>,
    ) -> Self {
        Self { change, node, protocol, old_refusals: BTreeMap::new(), expected: BTreeSet::new() }
    }

    /// Notes the links and refusals from before the change.
    pub fn begin_in_mesh(&mut self, before: &FullStatus) {
        let mut expected = BTreeSet::from_iter(self.direct_links(before).into_keys());
        for (node, settings) in self.changed_nodes(before) {
            let Some(settings) = settings else { continue };
            expected.extend(self.links_of(node, settings).into_iter().flatten());
            self.old_refusals
                .extend(settings.refused_change.clone().map(|refusal| (node.id.clone(), refusal)));
        }
        self.expected = expected;
    }

    /// Like [`Self::begin_in_mesh`], for a sidecar that knows only its own links.
    pub fn begin_alone(&mut self, before: &Status) {
        self.expected = self.own_links(before);
    }

    pub fn effect_in_mesh(&mut self, status: &FullStatus) -> ToggleEffect {
        let mut effect = ToggleEffect { direct: self.direct_links(status), ..ToggleEffect::default() };
        for (node, settings) in self.changed_nodes(status) {
            let id = node.id.clone();
            let Some(settings) = settings else {
                effect.silent.push(id);
                continue;
            };
            // A single sidecar has confirmed the change in its response.
            if self.node.is_some() || self.is_applied(&settings.current) {
                if let Some(links) = self.links_of(node, settings) {
                    effect.links.get_or_insert_default().extend(links);
                }
                effect.confirmed.push(id);
                continue;
            }
            match &settings.refused_change {
                Some(refusal) if self.old_refusals.get(&id) != Some(refusal) => {
                    effect.refused.insert(id, refusal.why.clone());
                }
                _ => effect.unchanged.push(id),
            }
        }
        self.expected.extend(effect.direct.keys().cloned());
        self.with_reconnecting(effect)
    }

    pub fn effect_alone(&self, status: &Status) -> ToggleEffect {
        self.with_reconnecting(ToggleEffect {
            confirmed: vec![status.node.id.clone()],
            links: Some(self.own_links(status)),
            ..ToggleEffect::default()
        })
    }

    fn with_reconnecting(&self, mut effect: ToggleEffect) -> ToggleEffect {
        // A link of a node that has refused the change stays as it is.
        if let Some(links) = effect.links.as_ref().filter(|_| effect.refused.is_empty()) {
            let missing = self.expected.difference(links).filter(|link| !effect.direct.contains_key(*link));
            effect.reconnecting = missing.cloned().collect();
        }
        effect
    }

    fn changed_nodes<'s>(&self, status: &'s FullStatus) -> Vec<(&'s UpgradeNode, Option<&'s NodeSettings>)> {
        let is_changed =
            |node: &UpgradeNode| node.store.is_some() && self.node.is_none_or(|only| only == node.id);
        current(status).filter(|(node, _)| is_changed(node)).collect()
    }

    fn is_applied(&self, Toggles { mode, loss }: &Toggles) -> bool {
        self.change.mode.as_ref().is_none_or(|wanted| wanted == mode)
            && self.change.loss.as_ref().is_none_or(|wanted| wanted == loss)
    }

    /// Returns whether the change is about the link between these two nodes.
    fn concerns(&self, ends: [Option<&str>; 2]) -> bool {
        [self.node, self.change.peer.as_deref()].iter().all(|named| named.is_none() || ends.contains(named))
    }

    /// Returns the links that pass a node's sidecar, and that the change is about.
    fn links_of(&self, node: &UpgradeNode, settings: &NodeSettings) -> Option<Vec<String>> {
        let is_concerned = |replica: &&String| {
            let peer = if **replica == node.id { master_of(node) } else { Some(replica.as_str()) };
            let has_exception = self.change.peer.is_none()
                && peer.is_some_and(|peer| {
                    settings.peer_modes.get(peer).is_some_and(|mode| *mode != settings.current.mode)
                });
            self.concerns([Some(&node.id), peer]) && !has_exception
        };
        Some(settings.relayed_replicas.as_ref()?.iter().filter(is_concerned).cloned().collect())
    }

    fn own_links(&self, status: &Status) -> BTreeSet<String> {
        let mut links = BTreeSet::new();
        for link in &status.links {
            let is_replication = !link.bus && !matches!(&*link.verdict, "client" | "handshake");
            let ends = [link.dialer.peer.as_deref(), link.listener.peer.as_deref()];
            let is_concerned = match &self.change.peer {
                Some(peer) => ends.contains(&Some(peer)),
                None => !status
                    .translation
                    .peers
                    .iter()
                    .any(|own| ends.contains(&Some(&own.peer)) && own.mode != status.translation.mode),
            };
            if is_replication && is_concerned {
                links.extend(link.dialer.peer.clone());
            }
        }
        links
    }

    fn direct_links(&self, status: &FullStatus) -> BTreeMap<String, Option<String>> {
        let Some(Ok(mode)) = self.change.mode.as_deref().map(str::parse::<Mode>) else {
            return BTreeMap::new();
        };
        // These lists can be newer than the reports from which a link's state is derived.
        let relayed: BTreeSet<_> =
            status.settings.values().flat_map(|node| &node.relayed_replicas).flatten().collect();
        let mut direct = BTreeMap::new();
        for replica in status.nodes.iter().filter(|node| !relayed.contains(&node.id)) {
            let link = replica.replication.as_ref().and_then(|replication| replication.link);
            if link != Some(LinkState::Bypassing) || !self.concerns([Some(&replica.id), master_of(replica)]) {
                continue;
            }
            if needs_sidecar(&mode, self.needs_rewrite(status, replica).unwrap_or(false)) {
                let settings = status.settings.get(&*replica.id);
                direct.insert(replica.id.clone(), settings.and_then(|own| own.direct_link_remedy.clone()));
            }
        }
        direct
    }

    fn needs_rewrite(&self, status: &FullStatus, replica: &UpgradeNode) -> Option<bool> {
        let master = status.nodes.iter().find(|node| Some(&*node.id) == master_of(replica))?;
        let [from, to] = [master, replica].map(|node| node.release.as_ref()?.parse().ok());
        Some(self.protocol?.verdict(&from?, &to?) == Verdict::Rewrite)
    }
}

fn master_of(replica: &UpgradeNode) -> Option<&str> {
    replica.replication.as_ref()?.source.as_deref()
}

#[cfg(test)]
mod tests {
    use segue_api::upgrade::Replication;

    use super::*;
    use crate::cli::upgrade::tests::upgrading;

    /// Returns a cluster in which every node has this mode, and n2 and n3 replicate from n1.
    fn cluster(mode: &str, link: LinkState) -> FullStatus {
        let mut status = upgrading();
        status.mesh.members.iter_mut().for_each(|member| member.reachable = true);
        for node in &mut status.main.nodes {
            let mut relayed = BTreeSet::new();
            if node.id != "n1" {
                let source = Some("n1".to_owned());
                node.replication =
                    Some(Replication { at_ms: 0, offset: 1, lag_bytes: None, source, link: Some(link) });
                relayed.extend((link == LinkState::PassedThrough).then(|| node.id.clone()));
            }
            let current = Toggles { mode: mode.to_owned(), ..Toggles::default() };
            let settings =
                NodeSettings { current, relayed_replicas: Some(relayed), ..NodeSettings::default() };
            status.settings.insert(node.id.as_str().into(), settings);
        }
        status
    }

    fn to(mode: &str) -> TranslationChange {
        TranslationChange { mode: Some(mode.to_owned()), ..TranslationChange::default() }
    }

    #[test]
    fn a_shadow_is_in_effect_only_once_the_direct_links_have_come_back_through_a_sidecar() {
        let change = to("shadow:redis-6.2");
        let mut tracker = ToggleTracker::new(&change, None, None);
        tracker.begin_in_mesh(&cluster("auto", LinkState::Bypassing));
        let mut effect = |link| tracker.effect_in_mesh(&cluster("shadow:redis-6.2", link));
        assert!(effect(LinkState::Bypassing).awaits_direct_link());
        assert_eq!(Vec::from_iter(effect(LinkState::Down).reconnecting), ["n2", "n3"]);
        let last = effect(LinkState::PassedThrough);
        assert!(last.is_settled());
        assert_eq!(Vec::from_iter(last.links.unwrap()), ["n2", "n3"]);
    }

    #[test]
    fn a_link_that_a_sidecar_lists_is_not_direct() {
        let mut status = cluster("redis-6.2", LinkState::Bypassing);
        status.settings.get_mut("n1").unwrap().relayed_replicas = Some(["n2".to_owned()].into());
        let effect = ToggleTracker::new(&to("redis-6.2"), None, None).effect_in_mesh(&status);
        assert_eq!(Vec::from_iter(effect.direct.into_keys()), ["n3"]);
    }

    #[test]
    fn only_the_direct_links_that_a_change_needs_are_awaited() {
        let direct = |change: TranslationChange, node| {
            let status = cluster(change.mode.as_deref().unwrap(), LinkState::Bypassing);
            Vec::from_iter(ToggleTracker::new(&change, node, None).effect_in_mesh(&status).direct.into_keys())
        };
        assert!(direct(to("off"), None).is_empty() && direct(to("auto"), None).is_empty());
        assert_eq!(direct(to("redis-6.2"), Some("n1")), ["n2", "n3"]);
        assert_eq!(direct(to("redis-6.2"), Some("n2")), ["n2"]);
        assert_eq!(
            direct(TranslationChange { peer: Some("n3".into()), ..to("redis-6.2") }, Some("n1")),
            ["n3"]
        );
    }

    #[test]
    fn the_refusal_of_an_earlier_change_is_not_taken_for_that_of_this_one() {
        let with_refusal = |at_unix_s| {
            let mut status = cluster("off", LinkState::PassedThrough);
            let refused_change = Some(RefusedChange { at_unix_s, why: "n9 is older".to_owned() });
            status.settings.insert("n2".into(), NodeSettings { refused_change, ..NodeSettings::default() });
            status.settings.remove("n3");
            status
        };
        let change = to("off");
        let mut tracker = ToggleTracker::new(&change, None, None);
        tracker.begin_in_mesh(&with_refusal(1));
        assert_eq!(tracker.effect_in_mesh(&with_refusal(1)).unchanged, ["n2"]);
        let effect = tracker.effect_in_mesh(&with_refusal(2));
        assert_eq!(effect.refused["n2"], "n9 is older");
        assert_eq!((effect.confirmed, effect.silent), (vec!["n1".to_owned()], vec!["n3".to_owned()]));
    }
}
