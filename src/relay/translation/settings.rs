//! Translation settings, which operators set in the config or change at runtime.
//!
//! Peer settings override node settings, which override the config file.

use std::{collections::BTreeMap, time::Duration};

use segue_api::{INHERIT, SettingEnd, TranslationChange};
use segue_core::{LossPolicy, Mode, PeerName, Protocol};

use super::{
    setting::{Setting, Term},
    temporary_file::{SavedSetting, SettingName},
};

/// The effective translation settings for a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TranslationSettings {
    pub mode: Mode,
    pub loss: LossPolicy,
    /// Names of the translator rules that are disabled.
    pub without_rules: Vec<String>,
}

/// A parsed and validated [`TranslationChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedSettings {
    /// The peer that the change applies to, or `None` for the whole node.
    pub peer: Option<PeerName>,
    pub mode: Option<Mode>,
    pub loss: Option<LossPolicy>,
    pub without_rules: Option<Vec<String>>,
    /// True if the peer's overrides are removed, so that it inherits the node's settings again.
    pub inherits: bool,
}

/// All translation settings of the node and its peers, including temporary ones.
#[derive(Clone, Debug)]
pub struct Settings {
    configured: TranslationSettings,
    node: Scope,
    /// Overrides for individual peers. Only known peers can have an entry.
    peers: BTreeMap<PeerName, Scope>,
}

/// The runtime overrides for the node or for one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Scope {
    mode: Setting<Mode>,
    loss: Setting<LossPolicy>,
    without_rules: Setting<Vec<String>>,
}

/// Describes temporary settings that have expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    pub peer: Option<PeerName>,
    pub who: String,
    /// Peers on an older release that would have been disconnected if the temporary translation mode had expired. If there are
    /// any, the mode was made permanent instead.
    pub dependants: Vec<PeerName>,
}

impl ChangedSettings {
    /// Parses a requested change, and validates it against the protocol and the known peers.
    ///
    /// # Errors
    /// Returns a message with the invalid value and what was expected.
    pub fn parse(
        change: &TranslationChange,
        protocol: &dyn Protocol,
        peers: &[PeerName],
    ) -> Result<Self, String> {
        let loss = |loss: &String| {
            LossPolicy::named(loss)
                .ok_or_else(|| format!("loss = \"{loss}\": expected \"refuse\" or \"degrade\""))
        };
        let peer = |name: &String| {
            let known = peers.iter().find(|peer| ***peer == **name).cloned();
            known.ok_or_else(|| format!("peer = \"{name}\": expected {}", one_of(peers)))
        };
        let rules = protocol.rules();
        let is_unknown = |name: &&String| !rules.contains(&name.as_str());
        if let Some(name) = change.without_rules.iter().flatten().find(is_unknown) {
            return Err(format!("without_rules = \"{name}\": expected names among {}", rules.join(", ")));
        }
        let inherits = change.mode.as_deref() == Some(INHERIT);
        if inherits
            && (change.peer.is_none()
                || change.loss.is_some()
                || change.for_s.is_some()
                || change.without_rules.is_some())
        {
            return Err(
                "mode = \"inherit\" removes the settings of a peer: name it, and nothing else".to_owned()
            );
        }
        let mode = change.mode.as_ref().filter(|_| !inherits);
        Ok(Self {
            peer: change.peer.as_ref().map(peer).transpose()?,
            mode: mode.map(|mode| parse_mode(mode, protocol)).transpose()?,
            loss: change.loss.as_ref().map(loss).transpose()?,
            without_rules: change.without_rules.clone(),
            inherits,
        })
    }
}

/// Lists the valid peer names for an error message.
pub fn one_of(peers: &[PeerName]) -> String {
    let names: Vec<_> = peers.iter().map(|peer| format!("\"{peer}\"")).collect();
    if names.is_empty() { "a peer, and none is known here".to_owned() } else { names.join(" or ") }
}

/// Parses a mode given by an operator. A pin or shadow mode must specify a release that the protocol supports.
fn parse_mode(mode: &str, protocol: &dyn Protocol) -> Result<Mode, String> {
    let known = protocol.releases();
    match mode.parse() {
        Ok(Mode::Pin(release) | Mode::Shadow(release)) if !known.contains(&release.short()) => None,
        parsed => parsed.ok(),
    }
    .ok_or_else(|| {
        let names: Vec<_> = known.iter().map(ToString::to_string).collect();
        format!(
            "mode = \"{mode}\": expected \"auto\", \"off\" or one of {}; \"shadow:\" may stand before a release",
            names.join(", ")
        )
    })
}

impl Settings {
    pub fn new(configured: TranslationSettings) -> Self {
        Self { configured, node: Scope::default(), peers: BTreeMap::new() }
    }

    /// Returns the effective settings for a peer, or the node's settings if `peer` is `None`.
    pub fn of(&self, peer: Option<&PeerName>) -> TranslationSettings {
        let own = peer.and_then(|peer| self.peers.get(peer));
        let mode = own.and_then(|own| own.mode.current()).or(self.node.mode.current());
        let loss = own.and_then(|own| own.loss.current()).or(self.node.loss.current());
        let without_rules =
            own.and_then(|own| own.without_rules.current()).or(self.node.without_rules.current());
        TranslationSettings {
            mode: mode.unwrap_or(&self.configured.mode).clone(),
            loss: *loss.unwrap_or(&self.configured.loss),
            without_rules: without_rules.cloned().unwrap_or_default(),
        }
    }

    /// Returns the peers that have their own overrides.
    pub fn peers(&self) -> impl Iterator<Item = &PeerName> {
        self.peers.keys()
    }

    fn scope(&self, peer: Option<&PeerName>) -> Option<&Scope> {
        peer.map_or(Some(&self.node), |peer| self.peers.get(peer))
    }

    fn scope_mut(&mut self, peer: Option<&PeerName>) -> &mut Scope {
        match peer {
            Some(peer) => self.peers.entry(peer.clone()).or_default(),
            None => &mut self.node,
        }
    }

    /// Applies a change, temporarily if `term` is given and permanently otherwise.
    pub fn set(&mut self, changed: ChangedSettings, term: Option<&Term>) {
        let ChangedSettings { peer, mode, loss, without_rules, inherits } = changed;
        if let Some(peer) = peer.as_ref().filter(|_| inherits) {
            self.peers.remove(peer);
            return;
        }
        let scope = self.scope_mut(peer.as_ref());
        if let Some(mode) = mode {
            scope.mode.set(mode, term.cloned());
        }
        if let Some(loss) = loss {
            scope.loss.set(loss, term.cloned());
        }
        if let Some(without_rules) = without_rules {
            scope.without_rules.set(without_rules, term.cloned());
        }
    }

    /// Changes the node's permanent settings, which apply once any temporary ones have expired.
    pub fn set_lasting(&mut self, changed: ChangedSettings) {
        let Scope { mode, loss, .. } = &mut self.node;
        mode.lasting = changed.mode.or(mode.lasting.take());
        loss.lasting = changed.loss.or(loss.lasting.take());
    }

    /// Returns whether any temporary setting has expired, according to `is_over`.
    pub fn has_ended(&self, is_over: impl Fn(&Term) -> bool) -> bool {
        let scopes = std::iter::once(&self.node).chain(self.peers.values());
        let mut terms = scopes.flat_map(|Scope { mode, loss, without_rules }| {
            [mode.term(), loss.term(), without_rules.term()].into_iter().flatten()
        });
        terms.any(is_over)
    }

    /// Removes the expired temporary settings. A temporary mode is made permanent instead if its expiry would disconnect one of
    /// the `dependants`, unless it was set with force.
    pub fn end(&mut self, is_over: impl Fn(&Term) -> bool, dependants: &[PeerName]) -> Vec<Ended> {
        let scopes: Vec<_> = std::iter::once(None).chain(self.peers.keys().cloned().map(Some)).collect();
        let mut all = Vec::new();
        for peer in scopes {
            let mut after = self.clone();
            let scope = after.scope_mut(peer.as_ref());
            let ended =
                [scope.mode.end(&is_over), scope.loss.end(&is_over), scope.without_rules.end(&is_over)];
            let Some(term) = ended.iter().flatten().next() else { continue };
            let is_forced = ended[0].as_ref().is_none_or(|term| term.forced);
            let dependants = if is_forced { Vec::new() } else { self.turned_off_for(&after, dependants) };
            if !dependants.is_empty() {
                after.scope_mut(peer.as_ref()).mode = self.scope_mut(peer.as_ref()).mode.clone();
                after.scope_mut(peer.as_ref()).mode.keep(&is_over);
            }
            all.push(Ended { who: term.who.clone(), peer, dependants });
            *self = after;
        }
        self.peers.retain(|_, scope| *scope != Scope::default());
        all
    }

    /// Returns the peers for which translation is on now, but would be off under the `after` settings.
    fn turned_off_for(&self, after: &Self, peers: &[PeerName]) -> Vec<PeerName> {
        let is_off = |settings: &Self, peer| settings.of(Some(peer)).mode == Mode::Off;
        peers.iter().filter(|peer| !is_off(self, peer) && is_off(after, peer)).cloned().collect()
    }

    /// Returns the expiry of the temporary mode and of the temporary loss policy, if set, for a peer or the node. `now` is the
    /// time since the host booted.
    pub fn ends(&self, peer: Option<&PeerName>, now: Duration) -> [Option<SettingEnd>; 2] {
        let Some(scope) = self.scope(peer) else { return [None, None] };
        let mut after = self.clone();
        let ending = after.scope_mut(peer);
        (ending.mode.temporary, ending.loss.temporary) = (None, None);
        let TranslationSettings { mode, loss, .. } = after.of(peer);
        let end = |term: &Term, then: String| {
            let in_s = term.end.saturating_sub(now).as_secs();
            SettingEnd { in_s, then, who: term.who.clone() }
        };
        [
            scope.mode.term().map(|term| end(term, mode.to_string())),
            scope.loss.term().map(|term| end(term, loss.label().to_owned())),
        ]
    }

    /// If the list of disabled rules was changed temporarily, returns when that change expires and who made it.
    pub fn rules_end(&self, peer: Option<&PeerName>, now: Duration) -> Option<SettingEnd> {
        let Setting { lasting, temporary } = &self.scope(peer)?.without_rules;
        let (_, term) = temporary.as_ref()?;
        let in_s = term.end.saturating_sub(now).as_secs();
        let then = lasting.as_ref().filter(|rules| !rules.is_empty()).map(|rules| rules.join(", "));
        Some(SettingEnd { in_s, then: then.unwrap_or_else(|| "none".to_owned()), who: term.who.clone() })
    }

    /// Returns the temporary settings in their on-disk form.
    pub fn to_save(&self) -> Vec<SavedSetting> {
        let peers = self.peers.iter().map(|(peer, scope)| (Some(peer.to_string()), scope));
        let scopes = std::iter::once((None, &self.node)).chain(peers);
        scopes
            .flat_map(|(peer, Scope { mode, loss, without_rules })| {
                let mode = mode.temporary.as_ref().map(|(mode, term)| {
                    SavedSetting::new(SettingName::Mode, mode.to_string(), peer.clone(), term)
                });
                let loss = loss.temporary.as_ref().map(|(loss, term)| {
                    SavedSetting::new(SettingName::Loss, loss.label().to_owned(), peer.clone(), term)
                });
                let without_rules = without_rules.temporary.as_ref().map(|(rules, term)| {
                    SavedSetting::new(SettingName::WithoutRules, rules.join(","), peer, term)
                });
                mode.into_iter().chain(loss).chain(without_rules)
            })
            .collect()
    }

    /// Restores a saved temporary setting. Returns false if its value is not recognized.
    pub fn restore(&mut self, saved: &SavedSetting) -> bool {
        let (mode, loss, without_rules) = match saved.name {
            SettingName::Mode => (saved.value.parse().ok(), None, None),
            SettingName::Loss => (None, LossPolicy::named(&saved.value), None),
            SettingName::WithoutRules => {
                let names = saved.value.split(',').filter(|name| !name.is_empty());
                (None, None, Some(names.map(str::to_owned).collect()))
            }
        };
        let is_known = mode.is_some() || loss.is_some() || without_rules.is_some();
        let peer = saved.peer.as_deref().map(PeerName::from);
        if is_known {
            self.set(
                ChangedSettings { peer, mode, loss, without_rules, inherits: false },
                Some(&saved.term()),
            );
        }
        is_known
    }
}

#[cfg(test)]
mod tests {
    use segue_redis::Redis;

    use super::*;

    fn plain(mode: Mode, loss: LossPolicy) -> TranslationSettings {
        TranslationSettings { mode, loss, without_rules: Vec::new() }
    }

    fn settings() -> Settings {
        Settings::new(plain(Mode::Auto, LossPolicy::Refuse))
    }

    fn peers() -> [PeerName; 2] {
        ["n2".into(), "n3".into()]
    }

    fn parse(mode: Option<&str>, loss: Option<&str>) -> Result<ChangedSettings, String> {
        parse_for(None, mode, loss)
    }

    fn parse_for(
        peer: Option<&str>,
        mode: Option<&str>,
        loss: Option<&str>,
    ) -> Result<ChangedSettings, String> {
        let change = TranslationChange {
            peer: peer.map(str::to_owned),
            mode: mode.map(str::to_owned),
            loss: loss.map(str::to_owned),
            ..TranslationChange::default()
        };
        ChangedSettings::parse(&change, &Redis, &peers())
    }

    fn term(end_s: u64) -> Term {
        Term { end: Duration::from_secs(end_s), who: "operator".to_owned(), forced: false }
    }

    fn ended(peer: Option<&str>, dependants: &[PeerName]) -> Ended {
        Ended { peer: peer.map(PeerName::from), who: "operator".to_owned(), dependants: dependants.to_vec() }
    }

    #[test]
    fn a_setting_that_the_change_leaves_out_stays() {
        let mut settings = settings();
        settings.set(parse(Some("off"), None).unwrap(), None);
        assert_eq!(settings.of(None), plain(Mode::Off, LossPolicy::Refuse));
        settings.set(parse(None, Some("degrade")).unwrap(), None);
        assert_eq!(settings.of(None), plain(Mode::Off, LossPolicy::Degrade));
    }

    #[test]
    fn an_invalid_value_is_refused_with_what_is_expected() {
        let mode = parse(Some("redis-4.0"), None).unwrap_err();
        assert!(
            mode.starts_with("mode = \"redis-4.0\": expected \"auto\", \"off\" or one of redis-5.0,"),
            "{mode}"
        );
        let loss = parse(None, Some("drop")).unwrap_err();
        assert_eq!(loss, "loss = \"drop\": expected \"refuse\" or \"degrade\"");
        let peer = parse_for(Some("n9"), Some("off"), None).unwrap_err();
        assert_eq!(peer, "peer = \"n9\": expected \"n2\" or \"n3\"");
        for inherit in [parse(Some("inherit"), None), parse_for(Some("n2"), Some("inherit"), Some("refuse"))]
        {
            assert!(inherit.unwrap_err().starts_with("mode = \"inherit\" removes the settings of a peer"));
        }
    }

    #[test]
    fn a_peers_own_setting_counts_before_the_nodes_until_it_inherits() {
        let (mut settings, [n2, n3]) = (settings(), peers());
        settings.set(parse_for(Some("n2"), Some("redis-6.0"), None).unwrap(), None);
        settings.set(parse(Some("off"), Some("degrade")).unwrap(), None);
        let modes = |settings: &Settings| [&n2, &n3].map(|peer| settings.of(Some(peer)).mode.to_string());
        assert_eq!(modes(&settings), ["redis-6.0", "off"]);
        assert_eq!(settings.of(Some(&n2)).loss, LossPolicy::Degrade);
        settings.set(parse_for(Some("n2"), Some("inherit"), None).unwrap(), None);
        assert_eq!((modes(&settings), settings.peers().count()), (["off", "off"].map(str::to_owned), 0));
    }

    #[test]
    fn each_setting_ends_at_its_own_time() {
        let (mut settings, [n2, _]) = (settings(), peers());
        settings.set(parse(Some("off"), Some("degrade")).unwrap(), Some(&term(10)));
        settings.set(parse(None, Some("degrade")).unwrap(), Some(&term(20)));
        settings.set(parse_for(Some("n2"), Some("redis-7.0"), None).unwrap(), Some(&term(10)));
        let [mode, loss] = settings.ends(None, Duration::from_secs(4)).map(Option::unwrap);
        assert_eq!((mode.in_s, &*mode.then, loss.in_s, &*loss.then), (6, "auto", 16, "refuse"));
        assert_eq!(settings.ends(Some(&n2), Duration::ZERO)[0].as_ref().unwrap().then, "off");
        let at_10 = |term: &Term| term.end <= Duration::from_secs(10);
        assert_eq!(settings.end(at_10, &[]), [ended(None, &[]), ended(Some("n2"), &[])]);
        let after = plain(Mode::Auto, LossPolicy::Degrade);
        assert_eq!((settings.of(None), settings.of(Some(&n2))), (after.clone(), after));
        assert!(!settings.has_ended(at_10));
    }

    #[test]
    fn a_mode_stays_after_its_time_if_a_peer_would_lose_its_link() {
        let (mut settings, [n2, n3]) = (settings(), peers());
        settings.set(parse(Some("off"), None).unwrap(), None);
        settings.set(parse(Some("auto"), Some("degrade")).unwrap(), Some(&term(10)));
        let dependants = [n2.clone()];
        assert_eq!(settings.end(|_| true, &dependants), [ended(None, &dependants)]);
        assert_eq!(settings.of(None), plain(Mode::Auto, LossPolicy::Refuse));
        assert_eq!(settings.ends(None, Duration::ZERO), [None, None]);

        settings.set(parse(Some("off"), None).unwrap(), None);
        let forced = Term { forced: true, ..term(10) };
        settings.set(parse_for(Some("n3"), Some("auto"), None).unwrap(), Some(&forced));
        assert_eq!(settings.end(|_| true, &[n2, n3.clone()]), [ended(Some("n3"), &[])]);
        assert_eq!(settings.of(Some(&n3)).mode, Mode::Off);
    }

    #[test]
    fn saved_settings_hide_the_lasting_ones_again() {
        let (mut before, [n2, _]) = (settings(), peers());
        before.set(parse(Some("redis-6.0"), Some("degrade")).unwrap(), Some(&term(10)));
        before.set(parse_for(Some("n2"), Some("off"), None).unwrap(), Some(&term(10)));
        let mut after = settings();
        assert!(before.to_save().iter().all(|saved| after.restore(saved)));
        for peer in [None, Some(&n2)] {
            assert_eq!(after.of(peer), before.of(peer));
            assert_eq!(after.ends(peer, Duration::ZERO), before.ends(peer, Duration::ZERO));
        }
        after.set_lasting(parse(Some("redis-7.0"), None).unwrap());
        assert_eq!(after.of(None), before.of(None));
        assert_eq!(after.end(|_| true, &[]), [ended(None, &[]), ended(Some("n2"), &[])]);
        assert_eq!(after.of(Some(&n2)).mode.to_string(), "redis-7.0");
    }
}
