//! The runtime translation settings, and the release that an upgrade pins the links to.
//!
//! The upgrade's leader resends the pin after each sidecar start. Until then, the pin is read from a file, so that a restarted
//! sidecar never opens a link for a newer release than before.

pub(crate) mod audit_file;
pub(crate) mod pin_file;
pub(crate) mod setting;
pub(crate) mod settings;
pub(crate) mod temporary_file;
pub(crate) mod toggle;
pub(crate) mod upgrade_pin;

use std::{collections::VecDeque, io, path::Path, sync::Arc, time::Duration};

use parking_lot::Mutex;
use segue_api::{
    CHANGES_KEPT_MAX, PeerTranslation, TranslationAuditEntry, TranslationChange, TranslationStatus,
};
use segue_base::boot_time;
use segue_config as config;
use segue_core::{Loss, LossPolicy, Mode, PeerName, Release};

use audit_file::AuditFile;
use pin_file::{KeptPin, PinFile, ReleasePin};
use setting::{Term, TermEnding};
use settings::{ChangedSettings, Ended, Settings, TranslationSettings};
use temporary_file::TemporaryFile;

/// The node's translation state: the operator's settings, and any upgrade pin, which restricts links to the old release's
/// formats.
#[derive(Debug)]
pub struct Translation {
    inner: Mutex<Inner>,
    pin_file: PinFile,
    temporary_file: TemporaryFile,
    audit_file: AuditFile,
}

#[derive(Debug)]
struct Inner {
    /// The current settings. Each link keeps a reference to its snapshot, in order to detect later changes.
    settings: Arc<Settings>,
    /// The running upgrade's pin, if any, which restricts links to the old release's formats.
    pin: Option<ReleasePin>,
    /// Describes the first content seen that the upgrade's source release can't hold. Once this is set, links are no longer
    /// limited to that release's formats.
    exceeded_by: Option<String>,
    /// The loss in that content, if this process has counted it.
    first_loss: Option<Loss>,
    /// True during a rollback whose losses the operator has accepted.
    accepts_losses: bool,
    /// Recent changes to the settings, newest first.
    changes: VecDeque<TranslationAuditEntry>,
}

/// The author and circumstances of a change, for the audit log.
struct Record {
    peer: Option<PeerName>,
    who: String,
    reason: Option<String>,
    forced: bool,
    for_s: Option<u64>,
}

impl Record {
    /// Creates a record for a change that Segue made on its own, such as an expiry.
    fn own(reason: String) -> Self {
        Self { peer: None, who: "segue".to_owned(), reason: Some(reason), forced: false, for_s: None }
    }
}

impl Translation {
    /// Initializes the settings from the config, and restores any saved pin.
    ///
    /// # Errors
    /// The saved pin can't be read.
    pub fn new(configured: &config::Translation, state_dir: &Path) -> io::Result<Self> {
        let settings = TranslationSettings {
            mode: configured.mode.clone(),
            loss: configured.loss,
            without_rules: Vec::new(),
        };
        let (pin_file, saved) = PinFile::open(state_dir)?;
        let (pin, exceeded_by) = saved.map(|saved| (saved.pin, saved.exceeded_by)).unzip();
        if let Some(ReleasePin { release, who }) = &pin {
            tracing::info!(%release, who, "links stay pinned to the release of an upgrade that was under way");
        }
        Ok(Self {
            inner: Mutex::new(Inner {
                settings: Arc::new(Settings::new(settings)),
                pin,
                exceeded_by: exceeded_by.flatten(),
                first_loss: None,
                accepts_losses: false,
                changes: VecDeque::new(),
            }),
            pin_file,
            temporary_file: TemporaryFile::new(state_dir),
            audit_file: AuditFile::new(state_dir),
        })
    }

    /// Returns the operator's settings, without an upgrade's pin applied.
    pub fn settings(&self) -> Arc<Settings> {
        self.inner.lock().settings.clone()
    }

    /// Returns whether an operator has turned translation off, in which case links may carry any protocol.
    pub fn is_off(&self) -> bool {
        self.inner.lock().settings.of(None).mode == Mode::Off
    }

    /// Returns the effective settings for a new link with this peer. A mode set by an operator overrides an upgrade's pin.
    pub fn effective(&self, peer: Option<&PeerName>) -> TranslationSettings {
        let Inner { settings, pin, exceeded_by, accepts_losses, .. } = &*self.inner.lock();
        let settings = settings.of(peer);
        let loss = if *accepts_losses { LossPolicy::Degrade } else { settings.loss };
        match (&settings.mode, pin) {
            (Mode::Auto | Mode::Shadow(_), Some(pin)) if exceeded_by.is_none() => {
                TranslationSettings { mode: Mode::Upgrade(pin.release.clone()), loss, ..settings }
            }
            // Upgraded nodes exchange everything now. What a rollback would lose of it is counted.
            (Mode::Auto, Some(pin)) => {
                TranslationSettings { mode: Mode::Shadow(pin.release.clone()), loss, ..settings }
            }
            _ => TranslationSettings { loss, ..settings },
        }
    }

    /// Returns the old release that the running upgrade has pinned this peer's links to. Returns `None` if there is no pin, or if
    /// an operator's translation mode overrides it.
    pub fn governing_pin(&self, peer: Option<&PeerName>) -> Option<Release> {
        let inner = self.inner.lock();
        let is_automatic = matches!(inner.settings.of(peer).mode, Mode::Auto | Mode::Shadow(_));
        inner.pin.as_ref().filter(|_| is_automatic).map(|pin| pin.release.clone())
    }

    /// Stops limiting links to the formats of the upgrade's source release, because that release can't hold `content`. Returns
    /// the release, or `None` if no such limit was in effect. The `loss` that the caller is going to count is noted in the same step,
    /// because a replica reconnects at once, and gets that content again.
    pub fn exceed_pin(&self, content: &str, loss: Option<&Loss>) -> Option<Release> {
        let mut inner = self.inner.lock();
        let release = inner.pin.as_ref().filter(|_| inner.exceeded_by.is_none())?.release.clone();
        (inner.exceeded_by, inner.first_loss) = (Some(content.to_owned()), loss.cloned());
        Some(release)
    }

    /// Returns whether `loss` is about the same content as the one of [`Self::exceed_pin`]. A snapshot and a command describe
    /// it differently, so the description matters only if there is no key.
    pub fn is_first_loss(&self, loss: &Loss) -> bool {
        self.inner.lock().first_loss.as_ref().is_some_and(|first| {
            (first.kind, &first.key, first.db) == (loss.kind, &loss.key, loss.db)
                && (loss.key.is_some() || first.what == loss.what)
        })
    }

    /// If upgraded nodes have exchanged content that the upgrade's source release can't hold, returns that release and a
    /// description of the content. Returns `None` if an operator has set a translation mode for this peer, since its link then
    /// doesn't track what a rollback would lose.
    pub fn way_back(&self, peer: Option<&PeerName>) -> Option<(Release, String)> {
        let inner = self.inner.lock();
        let (pin, content) = inner.pin.as_ref().zip(inner.exceeded_by.as_ref())?;
        (inner.settings.of(peer).mode == Mode::Auto).then(|| (pin.release.clone(), content.clone()))
    }

    /// Allows or forbids new links to drop content that an older release can't hold. It is allowed during a rollback whose losses
    /// the operator has accepted. Returns whether this changed the policy.
    pub fn accept_losses(&self, accepts_losses: bool) -> bool {
        std::mem::replace(&mut self.inner.lock().accepts_losses, accepts_losses) != accepts_losses
    }

    pub fn status(&self) -> TranslationStatus {
        let inner = self.inner.lock();
        let now = boot_time::now();
        let TranslationSettings { mode, loss, without_rules } = inner.settings.of(None);
        let [mode_ends, loss_ends] = inner.settings.ends(None, now);
        let peer = |peer: &PeerName| {
            let TranslationSettings { mode, loss, without_rules } = inner.settings.of(Some(peer));
            let [mode_ends, loss_ends] = inner.settings.ends(Some(peer), now);
            let mode = mode.to_string();
            let loss = loss.label().to_owned();
            let rules_end = inner.settings.rules_end(Some(peer), now);
            PeerTranslation {
                peer: peer.to_string(),
                mode,
                loss,
                mode_ends,
                loss_ends,
                without_rules,
                rules_end,
            }
        };
        TranslationStatus {
            mode: mode.to_string(),
            loss: loss.label().to_owned(),
            mode_ends,
            loss_ends,
            without_rules,
            rules_end: inner.settings.rules_end(None, now),
            peers: inner.settings.peers().map(peer).collect(),
            spoken: inner.pin.as_ref().map(|pin| pin.status(&mode, inner.exceeded_by.clone())),
            changes: inner.changes.iter().cloned().collect(),
        }
    }

    /// Applies a change and records who made it.
    pub fn set(&self, changed: ChangedSettings, change: TranslationChange, at_unix_s: u64) {
        let TranslationChange { who, reason, force: forced, for_s, .. } = change;
        let who = who.unwrap_or_else(|| "unknown".to_owned());
        let term = for_s.map(|time_s| Term {
            end: boot_time::now().saturating_add(Duration::from_secs(time_s)),
            who: who.clone(),
            forced,
        });
        let mut inner = self.inner.lock();
        let peer = changed.peer.clone();
        Arc::make_mut(&mut inner.settings).set(changed, term.as_ref());
        self.save_temporary(&inner);
        self.record(&mut inner, Record { peer, who, reason, forced, for_s }, at_unix_s);
    }

    /// Changes the permanent settings, which apply once any temporary ones have expired.
    pub fn set_lasting(&self, changed: ChangedSettings) {
        Arc::make_mut(&mut self.inner.lock().settings).set_lasting(changed);
    }

    /// Restores the previous process's temporary settings for the remainder of their duration.
    pub fn restore_temporary(&self, at_unix_s: u64) {
        let (saved, is_same_boot) = self.temporary_file.load().unwrap_or_else(|error| {
            tracing::error!(%error, "the temporary settings of the translation have ended early: set them again");
            (Vec::new(), true)
        });
        let now = boot_time::now();
        let mut inner = self.inner.lock();
        for each in &saved {
            let why = match (is_same_boot, each.term().end > now) {
                (true, true) if Arc::make_mut(&mut inner.settings).restore(each) => continue,
                (true, true) => "ends early: this Segue does not know the value",
                (true, false) => "has ended while no sidecar ran",
                (false, _) => "ends early: the host has restarted, so the time that is left is unknown",
            };
            let reason = format!("{} {} by {} {why}", each.name.label(), each.value, each.who);
            let peer = each.peer.as_deref().map(PeerName::from);
            self.record(&mut inner, Record { peer, ..Record::own(reason) }, at_unix_s);
        }
        self.save_temporary(&inner);
    }

    /// Reverts the temporary settings that are over. If reverting the mode would disconnect one of the older peers in
    /// `dependants`, the mode stays in effect.
    pub fn end_temporary(
        &self,
        is_over: impl Fn(&Term) -> bool,
        ending: TermEnding,
        dependants: &[PeerName],
        at_unix_s: u64,
    ) {
        let mut inner = self.inner.lock();
        for Ended { peer, who, dependants } in Arc::make_mut(&mut inner.settings).end(is_over, dependants) {
            let mut reason = match ending {
                TermEnding::Expired => format!("the change by {who} has expired"),
                TermEnding::Replaced => format!("the change by {who} was replaced by a later one"),
            };
            if !dependants.is_empty() {
                reason += &format!(
                    ", but the mode stays: {} of an older release would lose its link; upgrade it first, or force the \
                     change",
                    dependants.join(", ")
                );
            }
            self.record(&mut inner, Record { peer, ..Record::own(reason) }, at_unix_s);
        }
        self.save_temporary(&inner);
    }

    fn save_temporary(&self, inner: &Inner) {
        if let Err(error) = self.temporary_file.save(inner.settings.to_save()) {
            tracing::error!(%error,
                "the temporary settings of the translation can't be saved: they end if the sidecar restarts");
        }
    }

    /// Returns the most recent entries of the audit log, newest first, and whether older ones exist.
    ///
    /// # Errors
    /// The audit log can't be read.
    pub fn recorded_changes(&self, entries_max: usize) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        self.audit_file.newest(entries_max)
    }

    /// Saves the pin so that it survives a restart.
    ///
    /// # Errors
    /// An I/O operation fails. The next call retries.
    pub fn save_pin(&self, pin: Option<&ReleasePin>) -> io::Result<()> {
        let exceeded_by = {
            let inner = self.inner.lock();
            inner.exceeded_by.clone().filter(|_| inner.pin.as_ref() == pin)
        };
        self.pin_file.save(pin.map(|pin| KeptPin { pin: pin.clone(), exceeded_by }))
    }

    /// Sets or clears the pin and records who requested it. Returns false if nothing changed.
    pub fn set_pin(&self, pin: Option<ReleasePin>, who: &str, at_unix_s: u64) -> bool {
        let mut inner = self.inner.lock();
        if inner.pin == pin {
            return false;
        }
        let reason = match (&pin, &inner.pin) {
            (Some(pin), _) => format!("links are pinned to {}", pin.release),
            (None, Some(before)) => format!("links are no longer pinned to {}", before.release),
            (None, None) => return false,
        };
        let record =
            Record { peer: None, who: who.to_owned(), reason: Some(reason), forced: false, for_s: None };
        self.record(&mut inner, record, at_unix_s);
        inner.pin = pin;
        (inner.exceeded_by, inner.first_loss) = (None, None);
        true
    }

    /// Writes a change to the audit log, together with the resulting settings.
    fn record(&self, inner: &mut Inner, record: Record, at_unix_s: u64) {
        let Record { peer, who, reason, forced, for_s } = record;
        let TranslationSettings { mode, loss, without_rules } = inner.settings.of(peer.as_ref());
        let without = without_rules.join(", ");
        tracing::info!(%mode, loss = loss.label(), without, peer = peer.as_deref(), who, reason, forced, for_s, "translation changed");
        let entry = TranslationAuditEntry {
            at_unix_s,
            who,
            reason,
            forced,
            mode: mode.to_string(),
            loss: loss.label().to_owned(),
            peer: peer.map(|peer| peer.to_string()),
            without_rules,
            for_s,
            over: false,
        };
        if let Err(error) = self.audit_file.append(&entry) {
            tracing::error!(file = %self.audit_file.path().display(), %error,
                "a change of the translation can't be written to the audit file");
        }
        inner.changes.truncate(CHANGES_KEPT_MAX.saturating_sub(1));
        inner.changes.push_front(entry);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use segue_core::SecondConnection;
    use segue_redis::Redis;

    use super::*;

    fn configured(loss: LossPolicy) -> config::Translation {
        config::Translation { mode: Mode::Auto, loss, second_connection: SecondConnection::Strip }
    }

    fn change(translation: &Translation, mode: &str, for_s: Option<u64>) {
        let who = Some("operator".to_owned());
        let change = TranslationChange {
            mode: Some(mode.to_owned()),
            who,
            reason: Some("drill".to_owned()),
            for_s,
            ..TranslationChange::default()
        };
        translation.set(ChangedSettings::parse(&change, &Redis, &[]).unwrap(), change, 7);
    }

    fn reasons(translation: &Translation) -> Vec<String> {
        translation.status().changes.into_iter().filter_map(|change| change.reason).collect()
    }

    #[test]
    fn every_change_is_reported_and_written_to_the_audit_file() {
        let dir = tempfile::tempdir().unwrap();
        let translation = Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        change(&translation, "off", None);
        let changed = TranslationAuditEntry {
            at_unix_s: 7,
            who: "operator".into(),
            reason: Some("drill".into()),
            mode: "off".into(),
            loss: "refuse".into(),
            ..TranslationAuditEntry::default()
        };
        assert_eq!(translation.status().changes, std::slice::from_ref(&changed));
        assert_eq!(translation.recorded_changes(9).unwrap(), (vec![changed], false));
    }

    #[test]
    fn an_operators_mode_outranks_an_upgrades_pin() {
        let dir = tempfile::tempdir().unwrap();
        let translation = Translation::new(&configured(LossPolicy::Degrade), dir.path()).unwrap();
        let pin = ReleasePin { release: "redis-6.0".parse().unwrap(), who: "upgrade transaction 3".into() };
        assert!(translation.set_pin(Some(pin.clone()), &pin.who, 7));
        assert!(!translation.set_pin(Some(pin.clone()), &pin.who, 8), "the leader repeats it every second");
        let pinned = TranslationSettings {
            mode: Mode::Upgrade(pin.release.clone()),
            loss: LossPolicy::Degrade,
            without_rules: Vec::new(),
        };
        assert_eq!(translation.effective(None), pinned);
        assert_eq!(translation.status().mode, "auto");
        assert!(translation.status().spoken.unwrap().in_force);

        let off = TranslationSettings { mode: Mode::Off, ..pinned };
        change(&translation, "off", None);
        assert_eq!(translation.effective(None), off);
        assert!(!translation.status().spoken.unwrap().in_force);

        assert!(translation.set_pin(None, "upgrade transaction 3", 9));
        assert_eq!(translation.status().spoken, None);
        let reasons: Vec<_> = translation.status().changes.into_iter().map(|change| change.reason).collect();
        let [unpinned, _, pinned] = &reasons[..] else { panic!("{reasons:?}") };
        assert_eq!(unpinned.as_deref(), Some("links are no longer pinned to redis-6.0"));
        assert_eq!(pinned.as_deref(), Some("links are pinned to redis-6.0"));
    }

    #[test]
    fn a_pin_that_gave_way_has_no_effect_after_a_restart_until_another_upgrade_pins() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        let pin = ReleasePin { release: "redis-7.0".parse().unwrap(), who: "upgrade transaction 3".into() };
        let translation = open();
        translation.set_pin(Some(pin.clone()), &pin.who, 7);
        assert_eq!(translation.exceed_pin("array: array", None), Some(pin.release.clone()));
        assert_eq!(translation.exceed_pin("array: array", None), None, "it gives way once");
        translation.save_pin(Some(&pin)).unwrap();

        let translation = open();
        assert!(!translation.set_pin(Some(pin.clone()), &pin.who, 8));
        let shadow = Mode::Shadow(pin.release.clone());
        assert_eq!(translation.effective(None).mode, shadow, "what a rollback would lose is counted");
        assert_eq!(translation.way_back(None), Some((pin.release.clone(), "array: array".to_owned())));
        assert_eq!(translation.status().spoken.unwrap().exceeded_by.as_deref(), Some("array: array"));

        let next = ReleasePin { who: "upgrade transaction 4".to_owned(), ..pin };
        translation.save_pin(Some(&next)).unwrap();
        assert!(translation.set_pin(Some(next.clone()), &next.who, 9));
        assert_eq!(translation.effective(None).mode, Mode::Upgrade(next.release.clone()));
        assert_eq!(open().effective(None).mode, Mode::Upgrade(next.release));
    }

    #[test]
    fn a_temporary_mode_continues_after_a_restart_of_the_sidecar_and_ends_at_its_time() {
        let dir = tempfile::tempdir().unwrap();
        let open = || {
            let translation = Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
            translation.restore_temporary(8);
            translation
        };
        change(&open(), "redis-6.0", Some(3600));
        let translation = open();
        let ends = translation.status().mode_ends.unwrap();
        assert!(
            (3500..=3600).contains(&ends.in_s) && (&*ends.then, &*ends.who) == ("auto", "operator"),
            "{ends:?}"
        );
        assert_eq!((&*translation.status().mode, reasons(&translation)), ("redis-6.0", Vec::new()));

        translation.end_temporary(|term| term.end <= boot_time::now(), TermEnding::Expired, &[], 9);
        assert_eq!(translation.status().mode, "redis-6.0");
        translation.end_temporary(|_| true, TermEnding::Expired, &[], 9);
        assert_eq!((&*translation.status().mode, translation.status().mode_ends), ("auto", None));
        assert_eq!(reasons(&translation), ["the change by operator has expired"]);
        assert_eq!(open().status().mode, "auto");
    }

    #[test]
    fn a_temporary_mode_ends_early_if_the_time_left_is_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        change(&open(), "off", Some(3600));
        let file = dir.path().join("translation-temporary.json");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(&file, text.replace(&boot_time::id().unwrap(), "another start")).unwrap();
        let translation = open();
        translation.restore_temporary(8);
        assert_eq!((&*translation.status().mode, translation.status().mode_ends), ("auto", None));
        let reason =
            "mode off by operator ends early: the host has restarted, so the time that is left is unknown";
        assert_eq!(reasons(&translation), [reason]);
        assert!(!file.exists());
    }

    #[test]
    fn a_mode_that_a_peer_depends_on_stays_after_its_time() {
        let dir = tempfile::tempdir().unwrap();
        let translation = Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        change(&translation, "off", None);
        change(&translation, "auto", Some(60));
        translation.end_temporary(|_| true, TermEnding::Expired, &["n2".into()], 9);
        assert_eq!((&*translation.status().mode, translation.status().mode_ends), ("auto", None));
        assert!(reasons(&translation)[0].contains("but the mode stays: n2 of an older release"));
    }

    #[test]
    fn a_replaced_change_is_not_recorded_as_expired() {
        let dir = tempfile::tempdir().unwrap();
        let translation = Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        change(&translation, "off", Some(120));
        translation.end_temporary(|_| true, TermEnding::Replaced, &[], 9);
        assert_eq!(reasons(&translation)[0], "the change by operator was replaced by a later one");
    }

    #[test]
    fn the_first_loss_is_recognized_by_kind_and_key() {
        let dir = tempfile::tempdir().unwrap();
        let translation = Translation::new(&configured(LossPolicy::Refuse), dir.path()).unwrap();
        let loss = |kind, what: &str, key: Option<&str>| Loss {
            kind,
            grade: segue_core::Grade::Data,
            what: what.to_owned(),
            key: key.map(|key| key.as_bytes().to_vec()),
            db: 0,
        };
        let exceed_by = |first: &Loss| {
            let pin = ReleasePin { release: "redis-7.0".parse().unwrap(), who: first.kind.to_owned() };
            translation.set_pin(Some(pin), "a test", 7);
            translation.exceed_pin(&first.what, Some(first)).unwrap();
        };
        exceed_by(&loss("hash-field-ttl", "the expiry of 1 fields of a hash", Some("h")));
        assert!(translation.is_first_loss(&loss("hash-field-ttl", "a hash", Some("h"))));
        assert!(!translation.is_first_loss(&loss("hash-field-ttl", "a hash", Some("other"))));
        assert!(!translation.is_first_loss(&loss("array", "an array", Some("h"))));
        exceed_by(&loss("function-library", "a", None));
        assert!(translation.is_first_loss(&loss("function-library", "a", None)));
        assert!(!translation.is_first_loss(&loss("function-library", "b", None)));
    }
}
