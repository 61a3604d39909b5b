//! Forwards the admin API's calls to the parts of the agent.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use segue_api::{
    cause_code::CauseCode,
    remarks::{PlannedCheck, Remarks},
    report::Tally,
    settings::NodeSettings,
    standby::StandbyChoice,
    upgrade::UpgradeNode,
};
use segue_config::upgrade::with_restart;
use segue_consensus::{ConsensusStatus, ProposeError};
use segue_core::{PeerName, Release};
use segue_store::control::ManagerProcess;
use segue_upgrade::{
    compat::{FormatRules, wire},
    plan::{Command, options::Options},
    request::StrategyOverride,
    state::{Entry, EntryResponse, State, proposal::Proposal},
    steps::Timestamp,
    strategy::{MasterRestart, UpgradeStrategy},
    topology::Topology,
    transaction::Transaction,
};

use super::{UpgradeControl, hand_over, members, options, withdrawal};
use crate::{Agent, checks::plan, reports::add_replication};

/// How long a loss counted by one sidecar takes to reach the agreed state. Polling, reporting and the leader's processing of
/// reports each happen once a second.
const LOSSES_KNOWN_AFTER: Duration = Duration::from_secs(3);

#[async_trait]
impl UpgradeControl for Agent {
    fn node(&self) -> PeerName {
        self.node.name.clone()
    }

    fn now(&self) -> Timestamp {
        self.mesh.now()
    }

    fn state(&self) -> Arc<State> {
        self.mesh.state()
    }

    fn consensus_status(&self) -> Arc<ConsensusStatus> {
        let status = self.mesh.status();
        Arc::new(self.reporter.steady_status((*status).clone()))
    }

    fn strategy(&self) -> UpgradeStrategy {
        self.node.config().upgrade.as_ref().map(|upgrade| upgrade.strategy.clone()).unwrap_or_default()
    }

    fn topology(&self) -> Result<Topology, String> {
        options::topology(&self.node, &self.mesh)
    }

    async fn options(&self, rules: &StrategyOverride, topology: &Topology) -> Option<Options> {
        Some(options::options(&self.node, &self.mesh, rules, topology).await)
    }

    async fn fetch_reports(&self) -> bool {
        self.mesh.consensus.fetch_reports(None).await
    }

    async fn await_assessed_translation(&self) {
        self.evidence.await_translation().await;
    }

    fn node_settings(&self) -> BTreeMap<PeerName, NodeSettings> {
        let mut all = self.mesh.supplements();
        all.insert(self.node.name.clone(), self.reporter.own_supplement());
        all.into_iter().filter_map(|(node, supplement)| Some((node, supplement.settings?))).collect()
    }

    fn add_reported(&self, nodes: &mut [UpgradeNode]) {
        self.reporter.add_findings(nodes);
        add_replication(nodes, &self.mesh.idle_reports());
    }

    fn tallies(&self) -> BTreeMap<PeerName, Tally> {
        self.mesh
            .idle_reports()
            .into_iter()
            .filter_map(|received| Some((received.node, received.report.traffic?.tally?)))
            .collect()
    }

    fn lacking(&self) -> Vec<PeerName> {
        let reports = self.mesh.idle_reports().into_iter().filter(|received| received.is_fresh);
        let lacking: BTreeSet<PeerName> = reports.flat_map(|received| received.report.lacking).collect();
        lacking.into_iter().collect()
    }

    fn managers(&self) -> Vec<String> {
        let managers = self.node.driver.as_ref().map(|driver| driver.managers().known()).unwrap_or_default();
        managers.into_iter().map(|manager| manager.description).collect()
    }

    fn effect_on_clients(&self, transaction: &Transaction) -> Option<&'static str> {
        // A witness has neither rules nor a view of the managers.
        self.node.driver.as_ref()?;
        self.routes.client_route(transaction).effect()
    }

    async fn manager_processes(&self) -> Vec<ManagerProcess> {
        let Some(driver) = &self.node.driver else { return Vec::new() };
        driver.managers().set_login(self.node.config().node.sentinel_login.as_ref());
        driver.managers().processes().await
    }

    async fn failing_checks(&self, plan: &Transaction, waived: &[CauseCode]) -> Vec<PlannedCheck> {
        plan::failing_checks(&self.node, plan, waived).await
    }

    async fn add_routes(&self, plan: &Transaction, waived: &[CauseCode], remarks: &mut Remarks) {
        remarks.notes.extend(plan::unsaved_roles(&self.node));
        plan::add_routes(&self.node, &self.routes, plan, waived, remarks).await;
    }

    fn master_restart(&self) -> Option<MasterRestart> {
        self.node.config().upgrade.clone().and_then(|upgrade| with_restart(upgrade).strategy.master_restart)
    }

    fn standbys(
        &self,
        plan: &Transaction,
        choice: Option<&StandbyChoice>,
    ) -> Result<BTreeSet<PeerName>, String> {
        options::standbys(&self.mesh, plan, choice.unwrap_or(&self.node.additions().standby))
    }

    fn modules_to_load(&self, release: &Release) -> Vec<String> {
        self.node.relay.modules_to_load(release)
    }

    async fn forget(&self, who: String, node: PeerName) -> Result<EntryResponse, ProposeError> {
        members::forget(&self.node, &self.mesh, who, node).await
    }

    async fn note_hand_over(&self, is_over: bool) -> Result<EntryResponse, ProposeError> {
        hand_over::record(&self.node, &self.mesh, is_over).await
    }

    async fn waive(
        &self,
        who: String,
        checks: Vec<CauseCode>,
        start: Option<Entry>,
    ) -> Result<EntryResponse, ProposeError> {
        let state = self.mesh.state();
        if start.is_none() && state.running().is_none() {
            return Ok(EntryResponse::Rejected(
                "no upgrade is running: add --waive to segue upgrade start".to_owned(),
            ));
        }
        let rules =
            if start.is_some() { self.mesh.raise_format(None).await } else { FormatRules::of_mesh(&state) };
        self.submit(Proposal::Waive { who, checks, start: start.map(Box::new) }, rules).await
    }

    async fn propose(&self, entry: Entry) -> Result<EntryResponse, ProposeError> {
        if let Some((start @ Proposal::KeepStandbys { .. }, _)) = wire::decode(&entry) {
            return self.submit(start, self.mesh.raise_format(None).await).await;
        }
        let mut rules = self.mesh.rules();
        match &entry {
            Entry::Start { .. } | Entry::StartWith { .. } => rules = self.mesh.raise_format(None).await,
            Entry::Translate { change, .. } if change.for_s.is_some() => {
                rules = self.mesh.raise_format(None).await
            }
            // Content that a client has written a moment ago may prevent the rollback.
            Entry::Command { command: Command::Rollback { accept_losses: false }, .. } => {
                self.node.clock.sleep(LOSSES_KNOWN_AFTER).await;
            }
            Entry::Command { command: Command::Abort, .. } => {
                if let Some(why) = withdrawal::objection(&self.node, &self.mesh).await {
                    return Ok(EntryResponse::Rejected(why));
                }
            }
            _ => {}
        }
        self.submit(entry.into(), rules).await
    }
}

impl Agent {
    /// Proposes an operator's command. The operator sees any failure, so unlike [`Mesh::propose`](crate::mesh::Mesh::propose),
    /// this doesn't log it.
    async fn submit(&self, proposal: Proposal, rules: FormatRules) -> Result<EntryResponse, ProposeError> {
        let entry = match wire::encode(proposal, rules, self.mesh.now()) {
            Ok(entry) => entry,
            Err(response) => return Ok(response),
        };
        self.mesh.report_clock().await;
        self.mesh.consensus.propose(entry).await
    }
}
