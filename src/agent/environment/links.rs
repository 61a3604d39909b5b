//! The settings of the relay's links that follow the agreed state.

use std::collections::BTreeMap;

use async_trait::async_trait;
use segue_api::{TranslationChange, TranslationStatus};
use segue_core::{PeerName, Release};
use segue_relay::{
    ChangeError, TermEnding,
    unfit_master::{self, RefusedSync, SyncRules},
};

use super::relay::Sidecar;

/// What the links need to know of the agreed state.
pub struct Agreed {
    /// `None` if this sidecar may have missed a newer decision.
    pub master: Option<PeerName>,
    pub deposed_master: Option<PeerName>,
    pub sync_rules: SyncRules,
    pub releases: BTreeMap<PeerName, Release>,
    pub accepts_losses: bool,
}

/// Undocumented methods behave like the methods of the same name on [`RelayContext`](segue_relay::RelayContext).
#[async_trait]
pub trait Links: Sync {
    fn inform(&self, agreed: Agreed);
    async fn pin_release(&self, release: Option<Release>, who: String);
    fn yield_pin(&self, why: &str);
    fn translation(&self) -> TranslationStatus;
    fn set_translation(&self, change: TranslationChange) -> Result<(), ChangeError>;
    fn set_lasting_translation(&self, change: &TranslationChange) -> Result<(), ChangeError>;
    fn end_translation_of(&self, who: &str, ending: TermEnding);
    /// See [`segue_relay::refresh_releases`].
    async fn refresh_releases(&self);
    /// See [`unfit_master::refused_syncs`].
    fn refused_syncs(&self) -> Vec<RefusedSync>;
}

#[async_trait]
impl Links for Sidecar {
    fn inform(&self, agreed: Agreed) {
        self.0.set_agreed_master(agreed.master);
        self.0.directory().set_reported_releases(agreed.releases.into_iter().collect());
        self.0.set_deposed_master(agreed.deposed_master);
        unfit_master::set_rules(&self.0, agreed.sync_rules);
        self.0.accept_losses(agreed.accepts_losses);
    }

    async fn pin_release(&self, release: Option<Release>, who: String) {
        self.change(move |relay| relay.pin_release(release, &who)).await;
    }

    fn refused_syncs(&self) -> Vec<RefusedSync> {
        unfit_master::refused_syncs(&self.0)
    }

    fn yield_pin(&self, why: &str) {
        self.0.yield_pin(why);
    }

    fn translation(&self) -> TranslationStatus {
        self.0.translation()
    }

    fn set_translation(&self, change: TranslationChange) -> Result<(), ChangeError> {
        self.0.set_translation(change).map(drop)
    }

    fn set_lasting_translation(&self, change: &TranslationChange) -> Result<(), ChangeError> {
        self.0.set_lasting_translation(change)
    }

    fn end_translation_of(&self, who: &str, ending: TermEnding) {
        segue_relay::end_translation_of(&self.0, who, ending);
    }

    async fn refresh_releases(&self) {
        segue_relay::refresh_releases(&self.0).await;
    }
}
