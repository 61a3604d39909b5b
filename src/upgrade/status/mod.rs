//! Builds the operator-facing view of an upgrade for the `/v1/upgrade` responses.

pub mod forecast;
pub mod phase_kind;
pub mod redaction;
pub mod report;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use segue_api::{
    agreement::{ConsensusStatus, MemberStatus},
    cause_code::CauseCode,
    code::Code,
    upgrade::{
        JOURNAL_SHOWN_MAX, JournalLine, MeshMemberStatus, MeshStatus, NodeProblem, NodeProgressStatus,
        NodeRole, PastTransactionStatus, PauseStatus, PendingStatus, PlanStatus, PlannedShard, PlannedStep,
        StepState, StepStatus, TransactionStatus, UpgradeNode, UpgradeStatus,
    },
};
use segue_core::PeerName;

use super::{
    state::{JournalEntry, NodeRecord, PastTransaction, STEPS_MAX, State},
    steps::{Action, Generation, Step, Timestamp},
    topology::{Role, Topology},
    transaction::{NodeProgress, NodeState, Pause, PauseCause, Pending, Phase, Transaction},
};
use crate::{
    compat::split_version,
    health,
    plan::members::start_or_forget,
    rollback::{queries::RepairQueries, repairs::CopySource},
};
use forecast::{ForecastEvent, ForecastItem, forecast, forecast_by};

/// Builds the upgrade status from `node`'s copy of the agreed state.
#[must_use]
pub fn status(node: &PeerName, state: &State, consensus: &ConsensusStatus, now: Timestamp) -> UpgradeStatus {
    let cluster = Cluster::new(state, consensus);
    UpgradeStatus {
        node: node.to_string(),
        at_ms: state.time_of_day(now).0,
        mesh: mesh_status(consensus),
        format_level: state.format,
        nodes: state.nodes.values().map(|node| node_status(node, state, &cluster)).collect(),
        transaction: state
            .transaction
            .as_ref()
            .map(|transaction| transaction_status(transaction, state, now)),
        managers: Vec::new(),
        history: state.history.iter().map(past_transaction).collect(),
        journal: state.journal.iter().rev().take(JOURNAL_SHOWN_MAX).map(journal_line).collect(),
        translations: state.translations.iter().cloned().collect(),
        rehearsal: None,
    }
}

/// Builds the plan for a newly begun transaction, listing all its steps in order on the assumption that nothing fails. `state`
/// provides the measured durations of earlier steps.
#[must_use]
pub fn plan(transaction: &Transaction, state: &State) -> PlanStatus {
    let items = forecast(transaction, transaction.started_at, |_| Duration::ZERO);
    let masters: Vec<_> = transaction.topology.masters().into_values().flatten().collect();
    PlanStatus {
        from: transaction.from.to_string(),
        to: transaction.to.to_string(),
        batches: batches(transaction),
        master: masters.iter().map(|master| &***master).collect::<Vec<_>>().join(", "),
        shards: planned_shards(&transaction.topology, state),
        managers: Vec::new(),
        apart: apart(transaction),
        modules: Vec::new(),
        absences_ms: transaction
            .options()
            .iter()
            .flat_map(|options| &options.absences_ms)
            .map(|(node, ms)| (node.to_string(), *ms))
            .collect(),
        no_return_after: transaction.one_way_master().map(ToString::to_string),
        steps: items.iter().filter_map(|item| planned_step(&item.event, transaction)).collect(),
    }
}

/// Returns the nodes that are placed in separate batches because each hosts a manager process. The result is empty if the batch
/// size is 1 anyway.
fn apart(transaction: &Transaction) -> Vec<String> {
    let Transaction { topology, strategy, .. } = transaction;
    let hosts = topology.members.keys().filter(|name| topology.hosts_manager(name));
    let hosts: Vec<_> = hosts.map(ToString::to_string).collect();
    if strategy.batch > 1 && hosts.len() > 1 { hosts } else { Vec::new() }
}

/// Returns the operator commands in the journal, oldest first, as tuples of timestamp in milliseconds, author and command.
pub fn operator_commands(state: &State) -> impl Iterator<Item = (u64, &str, &str)> {
    state.cluster_lines().filter_map(|(entry, line)| {
        let (who, what) = entry.command_in(line)?;
        Some((entry.at.0, who, what))
    })
}

fn planned_shards(topology: &Topology, state: &State) -> Vec<PlannedShard> {
    let durations = StepDurations::new(state);
    let is_away = |step: &&Step| **step == Step::Stop || step.begins_without_store();
    let steps = Step::sequence(Generation::New).iter().filter(is_away);
    let away: Option<Duration> = steps.map(|step| durations.average(*step)).sum();
    let shards = topology.shards();
    let planned = |(shard, master): (Option<u32>, Option<&PeerName>)| {
        let shard = shard?;
        let master = master?;
        let replicas = shards.get(&Some(shard))?.iter().filter(|name| *name != master);
        let replicas: Vec<_> = replicas.map(ToString::to_string).collect();
        let lacks_spare = replicas.len() == 1;
        let lacks_spare_ms = away.filter(|_| lacks_spare).and_then(|away| away.as_millis().try_into().ok());
        Some(PlannedShard { shard, master: master.to_string(), replicas, lacks_spare, lacks_spare_ms })
    };
    topology.masters().into_iter().filter_map(planned).collect()
}

fn mesh_status(consensus: &ConsensusStatus) -> MeshStatus {
    let member = |member: &MemberStatus| MeshMemberStatus {
        id: member.name.to_string(),
        votes: member.votes,
        reachable: member.reachable,
    };
    MeshStatus {
        backend: consensus.backend.to_owned(),
        leader: consensus.leader.as_ref().map(ToString::to_string),
        members: consensus.members.iter().map(member).collect(),
        failed: consensus.failed.clone(),
    }
}

/// Cluster-wide lookup tables, computed once and then used for every node's status.
struct Cluster<'a> {
    masters: BTreeMap<Option<u32>, Option<&'a PeerName>>,
    /// The nodes whose sidecars are reachable.
    answering: BTreeSet<&'a PeerName>,
    /// Nodes with a pending action.
    asked: BTreeSet<&'a PeerName>,
}

impl<'a> Cluster<'a> {
    fn new(state: &'a State, consensus: &'a ConsensusStatus) -> Self {
        let actions = state.transaction.iter().flat_map(Transaction::unfinished);
        Self {
            masters: state.running().map(|running| running.topology.masters()).unwrap_or_default(),
            answering: consensus
                .members
                .iter()
                .filter(|member| member.reachable)
                .map(|member| &member.name)
                .collect(),
            asked: actions.map(|action| &action.node).collect(),
        }
    }
}

fn node_status(record: &NodeRecord, state: &State, cluster: &Cluster<'_>) -> UpgradeNode {
    let name = &record.node;
    let transaction = state.transaction.as_ref();
    // While a transaction runs, its topology is newer than the registry.
    let topology = state.running().map(|transaction| &transaction.topology);
    let view = topology.and_then(|topology| topology.members.get(name));
    let role = match (view.map(|view| view.role), record.master) {
        _ if record.store.is_none() => NodeRole::Witness,
        (Some(Role::Master), _) | (None, Some(true)) => NodeRole::Master,
        (Some(Role::Secondary), _) | (None, Some(false)) => NodeRole::Secondary,
        (None, None) => NodeRole::Unknown,
    };
    let master = view.and_then(|view| *cluster.masters.get(&view.shard)?);
    // A master whose sidecar is down may still be accepting writes.
    let master = master.and_then(|master| topology?.members.get(master)).filter(|master| master.reachable);
    UpgradeNode {
        id: name.to_string(),
        store: record.store.clone(),
        release: record.release.clone(),
        role,
        in_sync: view.map_or(record.in_sync, |view| view.in_sync),
        reachable: match view {
            Some(view) => view.reachable,
            None => cluster.answering.contains(name),
        },
        // An offset that can't be compared with the master's is 0. For a large cluster, the admin API takes this from the reports.
        behind_bytes: view
            .filter(|view| view.offset > 0 && !topology.is_some_and(Topology::is_large))
            .and_then(|view| Some(master?.offset.saturating_sub(view.offset))),
        shard: transaction.and_then(|transaction| transaction.topology.shard_of(name)),
        sidecar: split_version(&record.sidecar).0.to_owned(),
        part: transaction.and_then(|transaction| {
            let node = transaction.nodes.get(name)?;
            Some(node_progress(node, cluster.asked.contains(name)))
        }),
        problems: state
            .running()
            .and_then(|running| outside_change(name, running))
            .into_iter()
            .chain(missed_return(name, state))
            .collect(),
        // Not part of the agreed state; the admin API adds them from the nodes' reports.
        follows: None,
        rehearsal: None,
        replication: None,
    }
}

fn outside_change(node: &PeerName, running: &Transaction) -> Option<NodeProblem> {
    let detail = format!("somebody else has changed {node} to {}", running.changed_outside(node)?);
    Some(NodeProblem { reason: NodeProblem::CHANGED_OUTSIDE.to_owned(), peer: None, detail })
}

/// Compares the end of an upgrade or a rollback with its plan, until the node has become master after all.
fn missed_return(node: &PeerName, state: &State) -> Option<NodeProblem> {
    let transaction = state.transaction.as_ref()?;
    let has_ended = matches!(
        transaction.phase,
        Phase::Soaking { .. }
            | Phase::Upgraded { .. }
            | Phase::Finalizing
            | Phase::Done
            | Phase::RolledBack { .. }
    );
    let is_missed = transaction.options()?.return_to.contains(node) && !transaction.topology.is_master(node);
    let is_replica = state.nodes.get(node)?.master == Some(false);
    (has_ended && is_missed && is_replica).then(|| NodeProblem {
        reason: CauseCode::ROLE_NOT_RETURNED.to_string(),
        peer: None,
        detail: format!("the master role has not returned to {node}"),
    })
}

fn node_progress(node: &NodeState, is_pending: bool) -> NodeProgressStatus {
    let steps = node.progress.map(|NodeProgress { to, done, .. }| {
        let state = |index: usize| match index {
            index if index < done => StepState::Done,
            index if index == done && is_pending => StepState::Pending,
            _ => StepState::Ahead,
        };
        let step =
            |(index, step): (usize, &Step)| StepStatus { step: step.label().to_owned(), state: state(index) };
        Step::sequence(to).iter().enumerate().map(step).collect()
    });
    NodeProgressStatus {
        generation: node.generation.label().to_owned(),
        heading: node.progress.map(|progress| progress.to.label().to_owned()),
        steps: steps.unwrap_or_default(),
        blocked: node.blocked.clone(),
        finalized: node.finalized,
    }
}

pub(super) fn transaction_status(
    transaction: &Transaction,
    state: &State,
    now: Timestamp,
) -> TransactionStatus {
    let durations = StepDurations::new(state);
    // Until a node has restarted, its estimated absence stands for all of its steps.
    let estimate = |action: &Action| {
        let ms =
            transaction.options()?.absences_ms.get(&action.node).filter(|_| action.step == Step::Start)?;
        Some(Duration::from_millis(*ms))
    };
    let duration =
        |action: &Action| durations.average(action.step).or_else(|| estimate(action)).unwrap_or_default();
    let items = forecast_by(transaction, now, duration);
    let (left, left_is_at_least) = time_left(&items, &durations, now);
    let over = transaction.phase.is_over();
    let is_step = |item: &&ForecastItem| matches!(item.event, ForecastEvent::Step(_));
    let is_before_decision = |item: &&ForecastItem| !matches!(item.event, ForecastEvent::Decide(None));
    let next = items.get(transaction.pending.len()).filter(|_| !over);
    let snapshots = snapshots(transaction);
    TransactionStatus {
        id: transaction.id,
        from: transaction.from.to_string(),
        to: transaction.to.to_string(),
        phase: transaction.phase.label().to_owned(),
        reason: transaction.phase.reason().map(str::to_owned),
        over,
        started_at_ms: transaction.started_at.0,
        batches: batches(transaction),
        paused: transaction.paused.as_ref().map(|pause| pause_status(pause, transaction)),
        pending: transaction.pending.iter().map(|pending| pending_status(pending, state)).collect(),
        losses: transaction.topology.losses_total(),
        rollback_only: transaction.topology.rollback_only.values().sum(),
        longest_pause_ms: transaction.interruption_ms(),
        snapshot: snapshots.first().cloned(),
        snapshots,
        until_ms: wait_end(&transaction.phase).map(|until| transaction.time_of_day(until).0),
        steps_done: steps_done(transaction, state),
        steps_ahead: items.iter().take_while(is_before_decision).filter(is_step).count() as u64,
        left_ms: left.filter(|_| !over && transaction.paused.is_none()),
        left_is_at_least,
        next: next.map(|next| describe_with_node(&next.event, transaction)),
        codes: transaction.codes.clone(),
    }
}

/// Returns the number of completed steps. If there are more than the state retains, this is an estimate that may include failed
/// attempts.
fn steps_done(transaction: &Transaction, state: &State) -> u64 {
    let kept = state.steps.iter().filter(|step| step.transaction == transaction.id).count();
    match state.steps.back() {
        Some(last) if kept >= STEPS_MAX => {
            last.number.min(transaction.steps.saturating_sub(transaction.pending.len() as u64))
        }
        _ => kept as u64,
    }
}

fn snapshots(transaction: &Transaction) -> Vec<String> {
    let first = transaction.snapshot.iter().map(|saved| (&saved.node, &saved.place));
    first.chain(&transaction.snapshots).map(|(node, place)| format!("{node}: {place}")).collect()
}

fn batches(transaction: &Transaction) -> Vec<Vec<String>> {
    let names = |batch: &Vec<PeerName>| batch.iter().map(ToString::to_string).collect();
    transaction.batches.iter().filter(|batch| !batch.is_empty()).map(names).collect()
}

fn pause_status(pause: &Pause, transaction: &Transaction) -> PauseStatus {
    PauseStatus {
        node: pause.node.as_ref().map(ToString::to_string),
        cause: pause.cause.label().to_owned(),
        why: pause.why.clone(),
        advice: advice(pause, transaction),
    }
}

fn advice(pause: &Pause, transaction: &Transaction) -> String {
    if let Some(master) = transaction.kept_on_new_release() {
        return format!(
            "{master} is serving with {} and could not return to the old release; repair the cause, then run segue upgrade \
             resume, which completes its upgrade, or rollback",
            transaction.to
        );
    }
    if let Some(harm) = health::holding_harm(transaction).next().filter(|_| transaction.is_paused_for_harm())
    {
        return health::remedy(harm);
    }
    if transaction.awaits_choice_of_copy() {
        return advice_on_copies(pause, transaction);
    }
    if transaction.facts().is_some_and(|facts| facts.halt == Some(CauseCode::STANDBY_PROMOTED)) {
        return format!(
            "find out why the master was replaced; if {} is the cause, run segue upgrade rollback, and otherwise segue upgrade \
             resume, which moves the role back to it",
            transaction.to
        );
    }
    if pause.node.as_ref().is_some_and(|node| transaction.is_standby(node))
        && transaction.facts().is_some_and(|facts| facts.halt == Some(CauseCode::CONTENT))
    {
        return "delete that content and run segue upgrade resume, or give it up with segue upgrade rollback --accept-losses"
            .to_owned();
    }
    let code = transaction.codes.as_ref().and_then(|codes| codes.halt);
    let silent = transaction.silent_node().filter(|_| code == Some(Code::GateNode));
    let is_dropped = |node: &PeerName| !transaction.nodes.contains_key(node);
    let is_idle = |node: &PeerName| !transaction.is_changing(node);
    match (&pause.node, silent, pause.cause) {
        (Some(node), ..) if is_dropped(node) => "segue upgrade resume".to_owned(),
        (_, Some(silent), _) => {
            format!("on {silent}, {}; then run segue upgrade resume", start_or_forget(silent))
        }
        (Some(node), _, PauseCause::Failed) if code == Some(Code::WrongRelease) && is_idle(node) => format!(
            "make sure that nothing changes its release again, then run segue upgrade resume, which takes {node} to {}",
            transaction.to
        ),
        (.., PauseCause::Gate) if transaction.broken_routes().next().is_some() => {
            "repair that route, or give it up with segue upgrade waive route-broken; then run segue upgrade resume".to_owned()
        }
        (.., PauseCause::Gate)
            if matches!(transaction.phase, Phase::Finalizing | Phase::RollingBack { .. }) =>
        {
            "fix what it waits for, then run segue upgrade resume".to_owned()
        }
        _ => pause.cause.advice().to_owned(),
    }
}

fn advice_on_copies(pause: &Pause, transaction: &Transaction) -> String {
    let revival = pause.node.as_ref().and_then(|master| transaction.revival_of(master));
    let mut copies = revival.into_iter().flat_map(|revival| revival.copies.values());
    // A hung server without persistence can only be given up.
    let has_usable_copy =
        copies.any(|copy| copy.obstacle.is_none() && (copy.source != CopySource::Nothing || copy.is_hung));
    let advice = if revival.is_some_and(|revival| !revival.copies.contains_key(&revival.master)) {
        "start that sidecar; the rollback then continues by itself"
    } else if revival.is_some_and(|revival| transaction.unkept_copy(&revival.master).is_some()) {
        "fix that and run segue upgrade resume, or give that data up with segue upgrade rollback --accept-losses --waive only-copy"
    } else if has_usable_copy && revival.is_some_and(|revival| revival.has_failed_copy) {
        "a better copy has failed: follow the advice above for it, or fix the cause and run segue upgrade resume. Only if you can't, \
         run segue upgrade rollback --accept-losses, which continues from the next copy and keeps the files of the others"
    } else if has_usable_copy {
        "to continue from the best copy, run segue upgrade rollback --accept-losses, which keeps the files of the others. If the \
         shard gets a master in another way, the rollback continues by itself"
    } else if revival.is_some_and(|revival| revival.has_failed_copy) {
        "follow the advice above for the best copy, and run segue upgrade resume; or start the master with its files yourself, if \
         necessary with segue rescue"
    } else {
        "start the master with its files yourself, if necessary with segue rescue; the rollback then continues by itself"
    };
    advice.to_owned()
}

fn pending_status(pending: &Pending, state: &State) -> PendingStatus {
    let Pending { action: Action { id, node, step, deadline, .. }, asked_at, waits_for } = pending;
    PendingStatus {
        id: id.to_string(),
        node: node.to_string(),
        step: step.label().to_owned(),
        attempt: id.attempt,
        claimed: state.claimed.get(node) == Some(id),
        waits_for: waits_for.clone(),
        asked_at_ms: state.time_of_day(*asked_at).0,
        deadline_ms: state.time_of_day(*deadline).0,
    }
}

fn past_transaction(past: &PastTransaction) -> PastTransactionStatus {
    PastTransactionStatus {
        id: past.id,
        from: past.from.to_string(),
        to: past.to.to_string(),
        phase: past.phase.label().to_owned(),
        reason: past.phase.reason().map(str::to_owned),
        at_ms: past.at.0,
    }
}

pub(super) fn journal_line(entry: &JournalEntry) -> JournalLine {
    JournalLine {
        at_ms: entry.at.0,
        transaction: entry.transaction,
        node: entry.node.as_ref().map(ToString::to_string),
        action: entry.action.map(|id| id.to_string()),
        text: entry.text.clone(),
    }
}

/// Returns when the phase's waiting period expires, if it has one.
const fn wait_end(phase: &Phase) -> Option<Timestamp> {
    match phase {
        Phase::Resting { until, .. } | Phase::Soaking { until } => Some(*until),
        Phase::Upgraded { finalize_at } => *finalize_at,
        _ => None,
    }
}

/// The count and total duration of measured steps, keyed by step label. Measurements from the current upgrade or rollback take
/// precedence over older ones.
struct StepDurations<'a>(BTreeMap<&'a str, (u32, Duration)>);

impl<'a> StepDurations<'a> {
    fn new(state: &'a State) -> Self {
        let mut sums: BTreeMap<&str, (u32, Duration)> = BTreeMap::new();
        let mut current = sums.clone();
        let since = state.running().and_then(|running| Some((running.id, running.options()?.turned_after)));
        for step in &state.steps {
            let is_current = since.is_some_and(|(id, number)| step.transaction == id && step.number > number);
            let sum = if is_current { &mut current } else { &mut sums }.entry(&step.label).or_default();
            *sum = (sum.0 + 1, sum.1.saturating_add(Duration::from_millis(step.took_ms)));
        }
        sums.extend(current);
        Self(sums)
    }

    fn average(&self, step: Step) -> Option<Duration> {
        self.0.get(step.label()).and_then(|(count, sum)| sum.checked_div(*count))
    }
}

/// Returns the estimated milliseconds until the transaction finishes or needs the operator. The flag is true if this is only a
/// lower bound, because some remaining step has never been timed.
fn time_left(items: &[ForecastItem], durations: &StepDurations<'_>, now: Timestamp) -> (Option<u64>, bool) {
    let is_stop = |item: &ForecastItem| {
        matches!(item.event, ForecastEvent::Hold | ForecastEvent::Decide(None) | ForecastEvent::End(_))
    };
    let stop = items.iter().position(is_stop);
    let is_unmeasured = |item: &ForecastItem| match &item.event {
        ForecastEvent::Step(action) => durations.average(action.step).is_none(),
        _ => false,
    };
    let is_at_least = items.iter().take(stop.unwrap_or(items.len())).any(is_unmeasured);
    let stop = stop.and_then(|stop| items.get(stop));
    (stop.map(|stop| stop.at.0.saturating_sub(now.0)), is_at_least)
}

fn planned_step(event: &ForecastEvent, transaction: &Transaction) -> Option<PlannedStep> {
    let (node, step) = match event {
        ForecastEvent::Step(action) => (Some(action.node.to_string()), action.step.label()),
        ForecastEvent::Rest(_) => (None, "rest"),
        ForecastEvent::Soak(_) => (None, "soak"),
        ForecastEvent::Hold => (None, "hold"),
        ForecastEvent::Decide(_) => (None, "decide"),
        ForecastEvent::End(_) => return None,
    };
    Some(PlannedStep { node, step: step.to_owned(), does: describe(event, transaction) })
}

fn describe_with_node(event: &ForecastEvent, transaction: &Transaction) -> String {
    match event {
        ForecastEvent::Step(action) => format!("{}: {}", action.node, describe(event, transaction)),
        _ => describe(event, transaction),
    }
}

/// Returns a human-readable description of a forecast event.
fn describe(event: &ForecastEvent, transaction: &Transaction) -> String {
    match event {
        ForecastEvent::Step(action) => describe_restart(action, transaction)
            .unwrap_or_else(|| action.describe(&transaction.from, &transaction.to)),
        ForecastEvent::Rest(time) => format!("let the canaries run for {}", rounded(*time)),
        ForecastEvent::Soak(time) => format!("let all run on {} for {}", transaction.to, rounded(*time)),
        ForecastEvent::Hold => {
            "wait for the operator (segue upgrade resume) before the master is touched".to_owned()
        }
        ForecastEvent::Decide(None) if transaction.one_way_master().is_some() => {
            "wait for the operator: segue upgrade finalize".to_owned()
        }
        ForecastEvent::Decide(None) => {
            "wait for the operator: segue upgrade finalize, or rollback".to_owned()
        }
        ForecastEvent::Decide(Some(time)) => {
            format!("wait for {}, then finalize automatically", rounded(*time))
        }
        ForecastEvent::End(Phase::RollingBack { .. }) => "continue the rollback".to_owned(),
        ForecastEvent::End(phase) if !phase.is_over() => "continue the upgrade".to_owned(),
        ForecastEvent::End(phase) => format!("the upgrade is {}", phase.label()),
    }
}

/// Describes a step for a master that is restarted in place. Returns `None` if the usual description applies.
fn describe_restart(action: &Action, transaction: &Transaction) -> Option<String> {
    let is_master = transaction.topology.is_master(&action.node);
    if is_master && action.step == Step::Start && transaction.keeps_role(&action.node) {
        return Some("start the master in its role".to_owned());
    }
    let restart = transaction.strategy.master_restart?;
    let Transaction { from, to, .. } = transaction;
    match action.step {
        Step::Stop if is_master => Some(format!(
            "stop the master: clients are not served, for at most {}",
            rounded(restart.time_max)
        )),
        Step::CatchUp if is_master && restart.is_one_way => {
            Some(format!("wait until it serves; no rollback then: {from} can't read data of {to}"))
        }
        Step::CatchUp if is_master => Some("wait until it serves".to_owned()),
        _ => None,
    }
}

/// Formats a duration, rounded up to whole seconds.
fn rounded(time: Duration) -> impl std::fmt::Display {
    humantime::format_duration(Duration::from_secs(
        time.as_secs().saturating_add(u64::from(time.subsec_nanos() > 0)),
    ))
}
