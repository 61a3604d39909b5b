//! The operator, who gives commands to the leader's sidecar, one at a time.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::BoxFuture;
use segue_agent::{
    Agent,
    control::{
        UpgradeControl,
        commands::{CommandError, Commands, StartOptions},
    },
    mesh::report::NodeReport,
};
use segue_api::{cause_code::CauseCode, standby::StandbyChoice, upgrade::NodeProblem};
use segue_consensus::Consensus;
use segue_upgrade::{
    compat::{Feature, FormatRules, wire},
    health::holding_harm,
    plan::Command,
    request::UpgradeRequest,
    rollback::{consent::Terms, queries::RepairQueries},
    state::{Entry, EntryResponse, proposal::Proposal},
    steps::{Generation, Timestamp},
    transaction::{NodeState, PauseCause, Phase, Transaction},
};

use crate::{
    checks::Seen,
    faults::TROUBLE_ENDS_AT,
    server::{self, Server},
    setup::{NEW, OLD},
    world::{Handle, Ms, World, note},
};

const WHO: &str = "operator";

/// Time within which the sidecars have recovered from a fault, and a write has reached every replica.
const SETTLED_AFTER: Ms = 10_000;

/// Time after which the operator looks into a rollback that has neither finished nor paused.
const READS_STATUS_AFTER: Ms = 100_000;

#[derive(Default)]
pub struct Operator {
    /// Set once a rollback has been refused, or has stalled, because of newer content.
    pub accepts_losses: bool,
}

pub enum Next {
    Wait,
    /// Runs a command in the leader's process.
    Run(BoxFuture<'static, ()>),
    /// The run is over.
    End,
}

/// Decides on the operator's next action. Nothing new is commanded while `is_busy`.
pub fn operate(leader: &Arc<Agent>, handle: &Arc<Handle>, is_busy: bool) -> Next {
    if leader.state().transaction.is_none() {
        return if is_busy { Next::Wait } else { start(leader, handle) };
    }
    promote_if_asked(handle);
    fix_save_if_asked(handle);
    let at = leader.now();
    let mut world = handle.lock();
    let (transaction, setup) = (world.transaction().unwrap(), &world.setup);
    let (phase, pause) = (transaction.phase.clone(), transaction.paused.clone());
    let (is_troubled, rolls_back) = (setup.is_troubled, setup.rolls_back);
    let whim = if is_troubled && world.now < TROUBLE_ENDS_AT { world.rng.u8(..150) } else { u8::MAX };
    let is_returning =
        |node: &NodeState| node.progress.is_some_and(|progress| progress.to == Generation::Old);
    // Only older sidecars insist on recovering a node that can't sync any more.
    let has_returning_node =
        !world.setup.has(Feature::Repairs) && world.transaction().unwrap().nodes.values().any(is_returning);
    let is_stalled = (matches!(phase, Phase::RollingBack { .. }) || has_returning_node)
        && world.newer_write.is_some()
        && !world.operator.accepts_losses;
    // The status shows the refused link also while a master that keeps crashing prevents any step from timing out.
    let has_read_status = is_stalled && world.now > world.faults.healed_at + READS_STATUS_AFTER;
    let awaits_choice = world.transaction().unwrap().awaits_choice_of_copy();
    let repairs = world.transaction().unwrap().repairs();
    let has_failed_copy =
        repairs.is_some_and(|all| all.revivals.iter().any(|revival| revival.has_failed_copy));
    let is_master_kept_down = world.now > world.faults.healed_at + READS_STATUS_AFTER
        && repairs.is_some_and(|all| {
            all.revivals.iter().any(|revival| world.transaction().unwrap().is_changing(&revival.master))
        });
    let is_held = holding_harm(world.transaction().unwrap()).next().is_some();
    let is_rolling_back = matches!(phase, Phase::RollingBack { .. });
    let has_noticed = world.has_noticed_bad_release();
    world.repair(at, pause.is_some());
    let asks_to_start = |why: &String| why.contains("start the master, or else this server");
    let mut waits =
        world.transaction().unwrap().pending.iter().filter_map(|pending| pending.waits_for.as_ref());
    let is_asked_to_start = pause.as_ref().is_some_and(|pause| is_rolling_back || asks_to_start(&pause.why))
        || world.now > world.faults.healed_at + READS_STATUS_AFTER && waits.any(asks_to_start);
    if is_asked_to_start && world.setup.bad_release.is_none() {
        world.start_stopped_servers();
    }
    let command = match (&phase, pause) {
        _ if phase.is_over() => return world.await_health(),
        _ if is_busy => return Next::Wait,
        // The operator won't give up the writes, which leaves the master serving with the new release.
        (_, Some(pause)) if pause.why.contains("to give that up, stop it yourself") => {
            world.seen.insert(Seen::StartedLate);
            return Next::End;
        }
        // The operator knows that the faults, and not the release, have restarted the server.
        _ if is_held && !world.has_bad_release_begun() => return waive_crashes(&mut world, at),
        (Phase::Upgraded { .. }, _)
            if world.has_crashed_repeatedly() && world.seen.insert(Seen::FinalizeRefused) =>
        {
            Command::Finalize
        }
        _ if is_held && has_noticed == Some(false) => return Next::Wait,
        _ if is_held => return roll_back(leader, handle, &world),
        _ if awaits_choice && has_failed_copy && world.setup.bad_release.is_none() => Command::Resume,
        // Any other failure passes, and the rollback then continues by itself, unless it was a step that has stopped the master.
        _ if awaits_choice && world.setup.bad_release.is_none() && !is_master_kept_down => return Next::Wait,
        (_, pause) if has_read_status || pause.is_some() && (is_stalled || awaits_choice) => {
            world.operator.accepts_losses = true;
            return roll_back(leader, handle, &world);
        }
        _ if has_failed_to_keep(world.transaction().unwrap()) && world.setup.has_outsider => {
            return roll_back(leader, handle, &world);
        }
        // Older sidecars can't tell a late registration from a change of the release.
        (_, Some(pause))
            if pause.why.starts_with("somebody else has changed")
                && world.seen.contains(&Seen::RegisteredLate)
                && !world.setup.has(Feature::Repairs) =>
        {
            Command::Resume
        }
        (_, Some(pause)) if !world.setup.may_pause() => {
            world.fail(format!("the upgrade needs the operator: {}", pause.why));
            return Next::End;
        }
        _ if has_noticed == Some(true) && !is_rolling_back => return roll_back(leader, handle, &world),
        _ if whim == 0 => return roll_back(leader, handle, &world),
        _ if whim == 1 => Command::Pause,
        _ if whim == 2 && world.transaction().unwrap().may_withdraw() => return withdraw(leader, handle),
        _ if whim == 2 => Command::Abort,
        (Phase::RollingBack { .. }, Some(pause))
            if world.operator.accepts_losses && pause.cause != PauseCause::Operator =>
        {
            return roll_back(leader, handle, &world);
        }
        (_, Some(_)) if world.rng.u8(..4) == 0 => Command::Resume,
        (Phase::Upgraded { .. }, None) if has_noticed == Some(false) => return Next::Wait,
        (Phase::Upgraded { .. }, None) if rolls_back && !world.seen.contains(&Seen::NoReturn) => {
            return roll_back(leader, handle, &world);
        }
        (Phase::Upgraded { finalize_at: None }, None) => Command::Finalize,
        _ => return Next::Wait,
    };
    note!(world, "the operator gives {command:?}");
    let response = world.agree(Entry::Command { at, who: WHO.to_owned(), command });
    if matches!(response, EntryResponse::Rejected(why) if why.contains("segue upgrade forget")) {
        world.repair(at, true);
    }
    Next::Wait
}

fn waive_crashes(world: &mut World, at: Timestamp) -> Next {
    let waive = Proposal::Waive { who: WHO.to_owned(), checks: vec![CauseCode::SERVER_CRASHED], start: None };
    world.agree(wire::encode(waive, FormatRules::NEWEST, at).unwrap());
    Next::Wait
}

fn reported(leader: &Handle, code: &CauseCode) -> Option<NodeProblem> {
    let reports =
        leader.reports().into_iter().map(|raw| serde_json::from_slice::<NodeReport>(&raw.body).unwrap());
    reports.flat_map(|report| report.problems).find(|problem| problem.reason == code.label())
}

/// Fixes the saves of a bad release if a sidecar reports that the rollback depends on them.
fn fix_save_if_asked(leader: &Handle) {
    let may_be_asked = {
        let world = leader.lock();
        !world.setup.is_durable && (0..world.servers.len()).any(|at| !world.can_save(at))
    };
    if may_be_asked && reported(leader, &CauseCode::SAVE_FAILING).is_some() {
        leader.lock().seen.insert(Seen::SaveFixed);
    }
}

/// Promotes the server that a sidecar has elected, if its driver can't.
fn promote_if_asked(leader: &Handle) {
    if !leader.lock().setup.has_exec_driver {
        return;
    }
    let Some(asked) = reported(leader, &CauseCode::PROMOTION_FAILED) else { return };
    let mut world = leader.lock();
    if !world.servers.iter().any(Server::is_master) {
        let at = world.names.iter().position(|name| Some(&**name) == asked.peer.as_deref()).unwrap();
        let now = world.now;
        world.seen.insert(Seen::PromotedByHand);
        world.execute(at, server::Command::Promote, leader.node, now);
    }
}

fn start(leader: &Arc<Agent>, handle: &Arc<Handle>) -> Next {
    let (state, at, topology) = (leader.state(), leader.now(), leader.topology());
    let mut world = handle.lock();
    let is_known = world.transaction().is_none() && state.nodes.len() == world.names.len();
    let Some(topology) =
        topology.ok().filter(|topology| is_known && topology.members.values().all(|node| node.in_sync))
    else {
        return Next::Wait;
    };
    // Sidecars of these levels start an upgrade without options.
    if !world.setup.has(Feature::ObservedReleases) {
        let (from, to, strategy) = (OLD.parse().unwrap(), NEW.parse().unwrap(), world.setup.strategy.clone());
        world.agree(Entry::Start { at, who: WHO.to_owned(), from, to, strategy, topology });
        return Next::Wait;
    }
    // A witness has no strategy in its config.
    if handle.config.upgrade.is_none() {
        world.elect(Some(handle.node));
        return Next::Wait;
    }
    let waivers = if world.setup.waives_probe { vec![CauseCode::PROBE] } else { Vec::new() };
    let standby = world.setup.has_standby.then(|| StandbyChoice::Among(BTreeSet::new()));
    let wanted = StartOptions { waivers, standby, ..StartOptions::default() };
    let (leader, handle) = (leader.clone(), handle.clone());
    Next::Run(Box::pin(async move {
        let request = UpgradeRequest { to: NEW.to_owned(), ..UpgradeRequest::default() };
        let commands = Commands { control: &*leader, clock: &*handle };
        let started = commands.start(WHO.to_owned(), &request, wanted).await;
        note!(handle.lock(), "the start is answered with {started:?}");
    }))
}

fn roll_back(leader: &Arc<Agent>, handle: &Arc<Handle>, world: &World) -> Next {
    let transaction = world.transaction().unwrap();
    let has_unkept_copy = transaction.repairs().is_some_and(|repairs| !repairs.unkept.is_empty())
        || has_failed_to_keep(transaction);
    let waive = Vec::from_iter(has_unkept_copy.then_some(CauseCode::ONLY_COPY));
    let terms = Terms { accept_losses: world.operator.accepts_losses, waive, ..Terms::default() };
    note!(world, "the operator rolls back on {terms:?}");
    let is_first = !matches!(world.transaction().unwrap().phase, Phase::RollingBack { .. });
    let must_be_refused = is_first && !terms.accept_losses && world.is_newer_content_evident();
    let (leader, handle, asked_at) = (leader.clone(), handle.clone(), world.now);
    Next::Run(Box::pin(async move {
        let commands = Commands { control: &*leader, clock: &*handle };
        let response = commands.roll_back(WHO.to_owned(), terms, false).await;
        let mut world = handle.lock();
        let was_undisturbed = world.faults.armed_at < asked_at;
        world.check_rollback(response, must_be_refused && was_undisturbed);
    }))
}

/// Returns whether a step has failed because it can't keep files that may have newer writes.
fn has_failed_to_keep(transaction: &Transaction) -> bool {
    transaction.paused.as_ref().is_some_and(|pause| pause.why.contains("--waive only-copy"))
}

fn withdraw(leader: &Arc<Agent>, handle: &Arc<Handle>) -> Next {
    let (leader, handle) = (leader.clone(), handle.clone());
    Next::Run(Box::pin(async move {
        let abort = Entry::Command { at: leader.now(), who: WHO.to_owned(), command: Command::Abort };
        let response = leader.propose(abort).await;
        note!(handle.lock(), "the withdrawal of the rollback is answered with {response:?}");
    }))
}

impl World {
    /// Starts the servers whose files a hook might discard while there is no master, as the pause advises.
    fn start_stopped_servers(&mut self) {
        for at in 0..self.servers.len() {
            if self.servers[self.ledger.master(self.servers[at].shard)].is_master() {
                continue;
            }
            let server = &self.servers[at];
            let is_startable =
                !server.is_running && server.files <= Some(server.installed) && !self.is_gone(at);
            // Its pause doesn't ask for that, and no rollback would be possible afterwards.
            let is_one_way = self.setup.strategy.master_restart.is_some_and(|restart| restart.is_one_way)
                && server.installed == Generation::New
                && self.ledger.is_master(at);
            if is_startable && !is_one_way && self.now > self.faults.healed_at + SETTLED_AFTER {
                self.start(at);
            }
        }
    }

    fn await_health(&mut self) -> Next {
        self.tick_faults();
        if self.now <= self.faults.healed_at || !self.is_healthy() || !self.is_registered() {
            return Next::Wait;
        }
        self.note_end();
        Next::End
    }

    /// Returns whether an assessment can't miss the newer content.
    fn is_newer_content_evident(&self) -> bool {
        let is_calm = self.faults.healed_at == 0 || self.now > self.faults.healed_at + SETTLED_AFTER;
        is_calm
            && self.setup.bad_release.is_none()
            && (0..self.servers.len()).all(|at| self.has_newer_content(at))
    }

    fn check_rollback(&mut self, response: Result<EntryResponse, CommandError>, must_be_refused: bool) {
        note!(self, "the rollback is answered with {response:?}");
        let phase = &self.transaction().unwrap().phase;
        let is_too_late = phase.is_over() || *phase == Phase::Finalizing;
        let is_one_way = self.setup.strategy.master_restart.is_some_and(|restart| restart.is_one_way);
        match response {
            Ok(EntryResponse::Done) if must_be_refused => {
                self.fail(
                    "a rollback that would lose content begins without the operator's consent".to_owned(),
                );
            }
            Ok(EntryResponse::Rejected(_)) if is_one_way => self.seen.extend([Seen::NoReturn]),
            Ok(EntryResponse::Rejected(why))
                if why.contains("--accept-losses") && self.newer_write.is_some() =>
            {
                self.seen.insert(Seen::RollbackRefused);
                self.operator.accepts_losses = true;
            }
            // The only copy was silent during the assessment, so the operator tries again.
            Ok(EntryResponse::Rejected(why)) if why.contains("--force") && self.faults.healed_at > 0 => {}
            Ok(EntryResponse::Rejected(why)) if !is_too_late => self.fail(why),
            _ => {}
        }
    }
}
