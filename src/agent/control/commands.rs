//! The operator's commands that are more than one log entry, and the rules that can refuse them.

use std::{collections::BTreeSet, time::Duration};

use segue_api::{TranslationChange, cause_code::CauseCode, standby::StandbyChoice, upgrade::NodeProblem};
use segue_consensus::ProposeError;
use segue_core::{LossPolicy, Mode, PeerName, Protocol, Release};
use segue_relay::ChangeError;
use segue_upgrade::{
    compat::{Feature, FormatRules, wire},
    plan::{Command, Rejected, options::Options},
    request::{RequestError, UpgradeRequest, ValidatedRequest},
    rollback::consent::{Terms, Verdict},
    standby,
    state::{Entry, EntryResponse, proposal::Proposal},
    status,
    transaction::{Phase, Transaction},
};

use super::UpgradeControl;
use crate::environment::clock::Clock;

/// How long to keep retrying a rejected request to start an upgrade. Each retry uses fresh status reports from the nodes,
/// in case a replica has only just caught up.
const REPORTED_TIME_MAX: Duration = Duration::from_secs(4);

const REPORTED_CHECK_PERIOD: Duration = Duration::from_millis(200);

/// How long a rollback waits for an assessment that its client hasn't awaited. Clients give up on a request after 10 s.
const ASSESSMENT_WAIT_MAX: Duration = Duration::from_secs(7);

const POLL_PERIOD: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub enum CommandError {
    Request(RequestError),
    Refused(String),
    /// This sidecar can't judge the command at the moment.
    Unavailable(String),
    /// The command may or may not take effect.
    Unconfirmed(ProposeError),
}

type Result<T = EntryResponse> = std::result::Result<T, CommandError>;

pub struct Commands<'a> {
    pub control: &'a dyn UpgradeControl,
    pub clock: &'a (dyn Clock + 'static),
}

/// What an operator can ask of an upgrade beyond the released [`UpgradeRequest`].
#[derive(Default)]
pub struct StartOptions {
    /// Whether the master restarts in place, so that its role doesn't move.
    pub restarts_master: bool,
    pub waivers: Vec<CauseCode>,
    /// `None` leaves this to the config.
    pub standby: Option<StandbyChoice>,
}

/// An upgrade that could start now.
struct Draft {
    request: ValidatedRequest,
    options: Option<Box<Options>>,
    standbys: BTreeSet<PeerName>,
    transaction: Transaction,
}

impl Commands<'_> {
    /// Returns the upgrade that [`Self::start`] would begin.
    ///
    /// # Errors
    /// It couldn't begin.
    pub async fn plan(&self, request: &UpgradeRequest, wanted: &StartOptions) -> Result<Transaction> {
        let draft = self.draft(request, wanted).await;
        Ok(draft.map_err(|error| self.blame_silent_nodes(error))?.transaction)
    }

    /// Starts an upgrade.
    ///
    /// # Errors
    /// It can't begin, or the mesh has not confirmed it.
    pub async fn start(&self, who: String, request: &UpgradeRequest, wanted: StartOptions) -> Result {
        let began_at = self.clock.now();
        let Draft { request, options, standbys, .. } = loop {
            match self.draft(request, &wanted).await {
                Err(CommandError::Request(RequestError::Rejected(_)))
                    if self.clock.since(began_at) < REPORTED_TIME_MAX =>
                {
                    self.clock.sleep(REPORTED_CHECK_PERIOD).await;
                }
                draft => break draft.map_err(|error| self.blame_silent_nodes(error))?,
            }
        };
        let mut entry = match (request.entry(who.clone(), self.control.now()), options) {
            (start, Some(options)) => Entry::StartWith { start: Box::new(start), options },
            (start, None) => start,
        };
        if !standbys.is_empty() {
            let proposal = Proposal::KeepStandbys { nodes: standbys, start: Box::new(entry) };
            entry = match wire::encode(proposal, FormatRules::first_with(Feature::Relief), self.control.now())
            {
                Ok(entry) => entry,
                Err(response) => return Ok(response),
            };
        }
        if wanted.waivers.is_empty() {
            return self.propose(entry).await;
        }
        self.control.waive(who, wanted.waivers, Some(entry)).await.map_err(CommandError::Unconfirmed)
    }

    async fn draft(&self, request: &UpgradeRequest, wanted: &StartOptions) -> Result<Draft> {
        let control = self.control;
        self.require_reports().await?;
        let validated = self.validate(request, wanted.restarts_master)?;
        // The nodes of a cluster with shards choose their master's address themselves.
        if !validated.topology.has_shards() && !request.force {
            self.refuse_missing_dials()?;
        }
        let options = control.options(&request.rules, &validated.topology).await.map(Box::new);
        let mut transaction = validated
            .begin_in(&control.state(), options.clone(), control.now())
            .map_err(CommandError::Request)?;
        let standbys =
            control.standbys(&transaction, wanted.standby.as_ref()).map_err(CommandError::Refused)?;
        if !standbys.is_empty() {
            standby::keep(&mut transaction, &standbys);
        }
        Ok(Draft { request: validated, options, standbys, transaction })
    }

    /// Replaces the advice to change the roles if the missing master may be a server that doesn't answer.
    fn blame_silent_nodes(&self, error: CommandError) -> CommandError {
        let shard = match error {
            CommandError::Request(RequestError::Rejected(Rejected::NoMaster)) => None,
            CommandError::Request(RequestError::Rejected(Rejected::NoShardMaster(shard))) => Some(shard),
            _ => return error,
        };
        let members = self.control.topology().map(|topology| topology.members).unwrap_or_default();
        let silent = members.iter().filter(|(_, member)| member.shard == shard && !member.reachable);
        let silent: Vec<_> = silent.map(|(node, _)| &**node).collect();
        if silent.is_empty() {
            return error;
        }
        let of_shard = shard.map(|shard| format!(" in shard {shard}")).unwrap_or_default();
        CommandError::Refused(format!(
            "no single master is known{of_shard}, and the server or the sidecar of {} does not answer: see segue upgrade explain",
            silent.join(", ")
        ))
    }

    fn validate(&self, request: &UpgradeRequest, restarts_master: bool) -> Result<ValidatedRequest> {
        let control = self.control;
        let topology = control.topology().map_err(CommandError::Unavailable)?;
        let mut strategy = control.strategy();
        if restarts_master && strategy.master_restart.is_none() {
            if let Some(manager) = control.managers().first() {
                return Err(CommandError::Refused(format!(
                    "--restart-master is unsafe here, because {manager} could promote a replica meanwhile: point local applications at a link to the master instead"
                )));
            }
            strategy.master_restart = control.master_restart();
            if strategy.master_restart.is_none() || topology.has_shards() {
                let refusal = "--restart-master needs a node whose [upgrade.host] adapts the data files, and no Redis Cluster; if your \
                    hooks keep the master's data in both directions, set restart_master_within in [upgrade] instead";
                return Err(CommandError::Refused(refusal.to_owned()));
            }
        }
        request.validate(&control.state(), strategy, topology).map_err(CommandError::Request)
    }

    /// Refuses an upgrade in which a server's replication would bypass the sidecars.
    fn refuse_missing_dials(&self) -> Result<()> {
        let control = self.control;
        let mut nodes =
            status::status(&control.node(), &control.state(), &control.consensus_status(), control.now())
                .nodes;
        control.add_reported(&mut nodes);
        for node in &nodes {
            if let Some(problem) =
                node.problems.iter().find(|problem| problem.reason == NodeProblem::MISSING_DIAL)
            {
                return Err(CommandError::Refused(format!(
                    "in the config of {}, {}: set it to the link of that peer's sidecar, or add --force",
                    node.id, problem.detail
                )));
            }
        }
        Ok(())
    }

    /// Has the upgraded nodes examine their data for a rollback.
    ///
    /// # Errors
    /// There is nothing to assess, or the mesh has not confirmed the request.
    pub async fn assess(&self, precedes_rollback: bool) -> Result {
        let why = match self.control.state().running() {
            Some(running) if running.assess_rollback().is_some() => {
                return self.add(Proposal::Inquire { precedes_rollback }).await;
            }
            Some(running) if !FormatRules::of_upgrade(running).has(Feature::Assessments) => {
                "this upgrade began with an older sidecar, so use segue rehearse instead"
            }
            Some(_) => {
                "that is possible from the first upgraded node on, until a rollback or finalize begins; see segue upgrade status"
            }
            None => "no upgrade is running; segue rehearse --to RELEASE tries any release",
        };
        Err(CommandError::Refused(why.to_owned()))
    }

    /// Begins a rollback, after an assessment unless the caller has just awaited one (`is_assessed`).
    ///
    /// # Errors
    /// The mesh is too old for these terms, or has not confirmed the command.
    pub async fn roll_back(&self, who: String, terms: Terms, is_assessed: bool) -> Result {
        let control = self.control;
        let state = control.state();
        if let Some(done) = state.transaction.as_ref().filter(|last| last.phase == Phase::Done) {
            return Ok(EntryResponse::Rejected(format!(
                "the upgrade to {} is finalized, so it can't be rolled back; to return all the same, run segue upgrade start --to {}",
                done.to, done.from
            )));
        }
        let facts = state.running().and_then(Transaction::facts);
        // The plain command accepts only the losses that links have counted, and a single server has no link.
        let needs_consent = facts.is_some_and(|facts| {
            terms.accept_losses || !facts.evidence.is_empty() || facts.consent.is_some()
        });
        if !needs_consent && terms.waive.is_empty() {
            let command = Command::Rollback { accept_losses: terms.accept_losses };
            return self.propose(Entry::Command { at: control.now(), who, command }).await;
        }
        if !state
            .running()
            .map_or(FormatRules::of_mesh(&state), FormatRules::of_upgrade)
            .has(Feature::Waivers)
        {
            return Err(CommandError::Refused(wire::TOO_OLD_FOR_WAIVERS.to_owned()));
        }
        if !is_assessed && !terms.force && state.running().and_then(Transaction::assess_rollback).is_some() {
            // Without a result, the earlier evidence decides.
            match self.clock.timeout(ASSESSMENT_WAIT_MAX, self.await_assessment()).await {
                None | Some(Ok(EntryResponse::Done)) => {}
                Some(failed) => return failed,
            }
        }
        let verdict = control.state().running().map(Verdict::of);
        self.add(Proposal::RollBack { who, terms, verdict }).await
    }

    async fn await_assessment(&self) -> Result {
        let number = |running: &Transaction| running.inquiry().map(|inquiry| inquiry.number);
        let previous = self.control.state().running().and_then(number);
        let response = self.add(Proposal::Inquire { precedes_rollback: true }).await?;
        let is_open = |running: &Transaction| number(running) == previous || running.is_assessing();
        while response == EntryResponse::Done && self.control.state().running().is_some_and(is_open) {
            self.clock.sleep(POLL_PERIOD).await;
        }
        Ok(response)
    }

    /// Checks that a change of the translation on all nodes would break no link, unless it is forced.
    ///
    /// # Errors
    /// It would, or that can't be known.
    pub async fn check_translation(
        &self,
        change: &TranslationChange,
        protocol: Option<&dyn Protocol>,
    ) -> Result<()> {
        if change.force {
            return Ok(());
        }
        if let Some(protocol) = protocol
            && change.mode.as_deref().is_some_and(|mode| mode.parse() == Ok(Mode::Off))
        {
            let dependants = self.dependants(protocol);
            if !dependants.is_empty() {
                return Err(CommandError::Refused(ChangeError::breaks_links_of(&dependants).to_string()));
            }
        }
        if change.loss.as_deref().and_then(LossPolicy::named) == Some(LossPolicy::Refuse) {
            self.require_reports().await?;
            let lacking = self.control.lacking();
            if !lacking.is_empty() {
                return Err(CommandError::Refused(ChangeError::refuses_links_of(&lacking).to_string()));
            }
        }
        Ok(())
    }

    /// Returns the nodes whose servers need translation to read another server's replication stream.
    fn dependants(&self, protocol: &dyn Protocol) -> Vec<PeerName> {
        let state = self.control.state();
        let releases: Vec<(&PeerName, Release)> = state
            .nodes
            .values()
            .filter_map(|node| Some((&node.node, node.release.as_ref()?.parse().ok()?)))
            .collect();
        let needs_translation = |(_, to): &&(&PeerName, Release)| {
            releases.iter().any(|(_, from)| protocol.verdict(from, to) == segue_core::Verdict::Rewrite)
        };
        releases.iter().filter(needs_translation).map(|(name, _)| (*name).clone()).collect()
    }

    /// Refreshes the local copy of the other nodes' reports.
    ///
    /// # Errors
    /// They can't be read.
    pub async fn require_reports(&self) -> Result<()> {
        if self.control.fetch_reports().await {
            return Ok(());
        }
        let message = "the reports of the other sidecars can't be read from etcd; try again once it answers";
        Err(CommandError::Unavailable(message.to_owned()))
    }

    async fn add(&self, proposal: Proposal) -> Result {
        match wire::encode(proposal, FormatRules::of_mesh(&self.control.state()), self.control.now()) {
            Ok(entry) => self.propose(entry).await,
            Err(response) => Ok(response),
        }
    }

    async fn propose(&self, entry: Entry) -> Result {
        self.control.propose(entry).await.map_err(CommandError::Unconfirmed)
    }
}
