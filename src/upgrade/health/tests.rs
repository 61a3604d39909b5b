use segue_api::{agreement::StateMachine, cause_code::CauseCode, health::Calls};

use super::*;
use crate::{
    compat::{FormatRules, wire},
    plan::Command,
    state::{Entry, State, proposal::Proposal},
    steps::{ActionId, Outcome},
    strategy::{Finalize, UpgradeStrategy},
    topology::Topology,
};

const WAIT: Duration = Duration::from_secs(100);
const CRASH: ProcessEnd = ProcessEnd::Crashed { signal: Some(11) };

/// An upgrade of three nodes, of which n1 is the master.
struct Upgrade {
    state: State,
    now: Timestamp,
}

impl Upgrade {
    /// Completes steps until there is none, or the next is `until`.
    fn run(strategy: UpgradeStrategy, until: Option<Step>) -> Self {
        let mut upgrade = Self { state: State::default(), now: Timestamp(0) };
        upgrade.state.format = FormatRules::NEWEST.level();
        let (from, to) = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let topology = Topology::of_nodes(3);
        upgrade.apply(Entry::Start {
            at: upgrade.now,
            who: "operator".to_owned(),
            from,
            to,
            strategy,
            topology,
        });
        while let Some(id) = upgrade.next_action().filter(|(step, _)| Some(*step) != until).map(|(_, id)| id)
        {
            upgrade.apply(Entry::Ended { at: upgrade.now, id, outcome: Outcome::Done, output: Vec::new() });
        }
        upgrade
    }

    fn with_timer() -> Self {
        Self::run(UpgradeStrategy { finalize: Finalize::After(WAIT), ..without_waits() }, None)
    }

    fn transaction(&self) -> &Transaction {
        self.state.transaction.as_ref().unwrap()
    }

    fn next_action(&self) -> Option<(Step, ActionId)> {
        self.transaction().pending.first().map(|pending| (pending.action.step, pending.action.id))
    }

    fn apply(&mut self, proposal: impl Into<Proposal>) -> EntryResponse {
        let entry = wire::encode(proposal.into(), FormatRules::NEWEST, self.now).unwrap();
        self.state.apply(entry)
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now.after(time);
        self.apply(Entry::Tick { at: self.now });
    }

    fn command(&mut self, command: Command) -> EntryResponse {
        self.apply(Entry::Command { at: self.now, who: "operator".to_owned(), command })
    }

    fn report(&mut self, node: &str, report: HealthReport) {
        self.apply(Proposal::Health { transaction: 1, node: node.into(), report });
    }

    fn end_process(&mut self, node: &str, run: usize, end: ProcessEnd) {
        self.report(node, HealthReport::Ended { run: run.to_string(), end });
    }

    fn fail_commands(&mut self, names: &[&str]) {
        let command = |name: &&str| FailingCommand {
            name: (*name).to_owned(),
            before: None,
            after: Calls::default(),
            error: None,
        };
        self.report("n2", HealthReport::Failing(names.iter().map(command).collect()));
    }

    fn waive(&mut self, code: CauseCode) {
        self.apply(Proposal::Waive { who: "operator".to_owned(), checks: vec![code], start: None });
    }
}

fn without_waits() -> UpgradeStrategy {
    UpgradeStrategy { soak: Duration::ZERO, canary: 0, ..UpgradeStrategy::default() }
}

#[test]
fn a_crash_keeps_the_upgrade_from_being_finalized_until_it_is_waived() {
    let mut upgrade = Upgrade::with_timer();
    upgrade.end_process("n2", 1, CRASH);
    upgrade.wait(WAIT * 2);
    for command in [Command::Finalize, Command::Resume] {
        let EntryResponse::Rejected(why) = upgrade.command(command) else { panic!("it was accepted") };
        assert!(why.contains("n2 has crashed") && why.contains("waive server-crashed"), "{why}");
    }
    upgrade.waive(CauseCode::SERVER_CRASHED);
    assert_eq!(upgrade.transaction().paused, None);
    assert_eq!(upgrade.command(Command::Finalize), EntryResponse::Done);
}

#[test]
fn only_a_crash_or_a_second_unexplained_restart_is_a_finding() {
    let mut upgrade = Upgrade::with_timer();
    let ends = [ProcessEnd::Rebooted, ProcessEnd::ShutDown, ProcessEnd::Rebooted, ProcessEnd::Unknown];
    for (run, end) in ends.into_iter().enumerate() {
        upgrade.end_process("n2", run, end);
    }
    upgrade.end_process("n2", ends.len() - 1, ProcessEnd::Unknown);
    assert_eq!(upgrade.transaction().paused, None, "a repeated report counts once");
    upgrade.end_process("n2", ends.len(), ProcessEnd::Unknown);
    assert!(upgrade.transaction().is_paused_for_harm());
}

#[test]
fn every_crash_is_counted_and_the_latest_have_their_times() {
    let mut upgrade = Upgrade::with_timer();
    for run in 0..=CRASH_TIMES_MAX {
        upgrade.wait(Duration::from_secs(1));
        upgrade.end_process("n2", run, CRASH);
    }
    let Some(Harm::Crashes(_, crashes)) = holding_harm(upgrade.transaction()).next() else {
        panic!("no finding")
    };
    assert_eq!(
        (crashes.count(), crashes.signal, &*crashes.latest_at_ms),
        (4, Some(11), &[2000, 3000, 4000][..])
    );
}

#[test]
fn the_timer_stands_still_while_commands_fail() {
    let mut upgrade = Upgrade::with_timer();
    upgrade.wait(WAIT / 2);
    upgrade.fail_commands(&["EVALSHA"]);
    upgrade.wait(WAIT * 3);
    upgrade.fail_commands(&[]);
    upgrade.wait(WAIT / 2 - Duration::from_millis(1));
    assert!(matches!(upgrade.transaction().phase, Phase::Upgraded { .. }));
    upgrade.wait(Duration::from_millis(1));
    assert_eq!(upgrade.transaction().phase, Phase::Finalizing);
}

#[test]
fn a_finding_pauses_the_soak_of_a_canary() {
    let mut upgrade = Upgrade::run(UpgradeStrategy { canary: 1, canary_soak: WAIT, ..without_waits() }, None);
    upgrade.end_process("n2", 1, CRASH);
    upgrade.wait(WAIT * 2);
    assert!(matches!(upgrade.transaction().phase, Phase::Resting { .. }) && upgrade.next_action().is_none());
}

#[test]
fn an_operators_pause_outlasts_the_finding() {
    let mut upgrade = Upgrade::with_timer();
    upgrade.fail_commands(&["EVALSHA"]);
    upgrade.command(Command::Pause);
    upgrade.fail_commands(&[]);
    assert!(upgrade.transaction().is_paused_by_operator());
}

#[test]
fn a_server_that_has_crashed_is_not_promoted() {
    let mut upgrade = Upgrade::run(without_waits(), Some(Step::MoveMaster));
    let successor = upgrade.transaction().move_action().unwrap().new_master.clone().unwrap();
    upgrade.end_process(&successor, 1, CRASH);
    assert_eq!(upgrade.next_action(), None);
    upgrade.waive(CauseCode::SERVER_CRASHED);
    assert!(upgrade.transaction().move_action().is_some());
}

#[test]
fn only_crashes_begin_an_automatic_rollback() {
    let mut upgrade =
        Upgrade::run(UpgradeStrategy { on_failure: OnFailure::Rollback, ..without_waits() }, None);
    upgrade.fail_commands(&["EVALSHA"]);
    assert!(upgrade.transaction().is_paused_for_harm());
    upgrade.end_process("n3", 1, CRASH);
    assert_eq!(upgrade.transaction().phase.reason(), Some("the upgraded server of n3 has crashed"));
    assert!(upgrade.transaction().paused.is_none() && upgrade.next_action().is_some());
}

#[test]
fn a_canarys_crash_can_be_waived_before_it_begins_the_rollback() {
    for is_waived in [false, true] {
        let strategy = UpgradeStrategy {
            canary: 1,
            canary_soak: WAIT,
            on_failure: OnFailure::Rollback,
            ..without_waits()
        };
        let mut upgrade = Upgrade::run(strategy, None);
        upgrade.end_process("n2", 1, CRASH);
        upgrade.wait(CANARY_GRACE - Duration::from_millis(1));
        assert!(upgrade.transaction().is_paused_for_harm());
        if is_waived {
            upgrade.waive(CauseCode::SERVER_CRASHED);
        }
        upgrade.wait(Duration::from_millis(1));
        assert_eq!(matches!(upgrade.transaction().phase, Phase::RollingBack { .. }), !is_waived);
    }
}

#[test]
fn a_finding_does_not_delay_a_rollback() {
    let mut upgrade = Upgrade::with_timer();
    upgrade.end_process("n2", 1, CRASH);
    assert_eq!(upgrade.command(Command::Rollback { accept_losses: false }), EntryResponse::Done);
    assert!(upgrade.transaction().paused.is_none() && upgrade.next_action().is_some());
}
