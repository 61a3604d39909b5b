//! Keeps this node's evidence on a rollback up to date in the agreed state, and answers inquiries.

mod assessor;
mod blind_spots;
mod health;
mod record_file;
pub mod rehearsal;
pub(crate) mod role_watch;
mod server_log;

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::select;
use parking_lot::Mutex;
use segue_api::assessment::Usage;
use segue_upgrade::{
    compat::{Feature, FormatRules},
    state::State,
    transaction::Transaction,
};
use tokio::sync::Notify;

use crate::{PERIOD, mesh::Mesh, node::Node};

pub(crate) use assessor::Assessor;
use health::HealthWatch;

/// Interval between two looks at the server's counters. Each change is a log entry, so a large cluster looks less often.
const LOOK_PERIOD: Duration = Duration::from_secs(2);
const LARGE_LOOK_PERIOD: Duration = Duration::from_secs(60);
/// How long a change of the translation waits for the evidence to reflect it.
const RECORD_TIME_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Recorder {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    /// The server's use of memory just before this process stopped its old release.
    usage_before: Mutex<Option<Usage>>,
    translation_changed: Notify,
    pub health: HealthWatch,
}

impl Recorder {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            usage_before: Mutex::default(),
            translation_changed: Notify::new(),
            health: HealthWatch::new(node, mesh),
        }
    }

    pub async fn run(&self) {
        if self.node.upkeep().is_none() {
            return;
        }
        let mut states = self.mesh.states();
        let mut looked_at = self.node.clock.now();
        loop {
            tokio::select! {
                biased;
                changed = states.changed() => if changed.is_err() { return },
                () = self.translation_changed.notified() => {}
                () = self.node.clock.sleep(PERIOD) => {}
            }
            let state = self.mesh.state();
            let Some(assessor) = self.assessor_in(&state) else { continue };
            let transaction = assessor.transaction;
            let period = if transaction.topology.is_large() { LARGE_LOOK_PERIOD } else { LOOK_PERIOD };
            if let Some(inquiry) = transaction.inquiry_for(&self.node.name) {
                select(pin!(assessor.answer(inquiry)), pin!(assessor.await_end(inquiry))).await;
                // The local copy of the state may lack the answer for a moment.
                self.node.clock.timeout(PERIOD, assessor.await_end(inquiry)).await;
            } else if self.node.clock.since(looked_at) >= period || assessor.misreports_translation() {
                assessor.refresh().await;
            } else {
                continue;
            }
            looked_at = self.node.clock.now();
        }
    }

    pub fn note_translation(&self) {
        self.translation_changed.notify_one();
    }

    /// Waits briefly until the agreed evidence reflects this node's translation. Only [`Self::run`] proposes it, because a second
    /// writer could overwrite the answer to an inquiry.
    pub async fn await_translation(&self) {
        self.note_translation();
        let is_recorded =
            |state: &State| self.assessor_in(state).is_none_or(|assessor| !assessor.misreports_translation());
        self.mesh.await_state(RECORD_TIME_MAX, is_recorded).await;
    }

    /// Measures the memory that the old release uses, which is about to be stopped.
    pub async fn measure_before_stop(&self) {
        if let Some(upkeep) = self.node.upkeep() {
            *self.usage_before.lock() = upkeep.usage(None).await.ok();
        }
    }

    /// Returns `None` if the driver gathers no evidence.
    pub fn assessor<'a>(&'a self, transaction: &'a Transaction) -> Option<Assessor<'a>> {
        let Self { node, mesh, usage_before, .. } = self;
        Some(Assessor { node, mesh, upkeep: node.upkeep()?, transaction, usage_before: *usage_before.lock() })
    }

    /// Returns `None` unless the running transaction needs this node's evidence.
    fn assessor_in<'a>(&'a self, state: &'a State) -> Option<Assessor<'a>> {
        let transaction = state.running()?;
        let is_needed = FormatRules::of_upgrade(transaction).has(Feature::Assessments)
            && transaction.would_return(&self.node.name);
        if self.mesh.is_current() && is_needed { self.assessor(transaction) } else { None }
    }
}
