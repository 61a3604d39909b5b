//! Tests of how the plan tracks the actual cluster: external changes, starting from mixed releases, nodes joining and leaving,
//! and wall-clock time.

use segue_api::agreement::StateMachine;

use crate::{
    compat::{Feature, FormatRules, own_version, wire},
    plan::{Command, Event, options::Options},
    request::{RequestError, UpgradeRequest},
    roles::TIMERS,
    standby::tests::confirm_checks,
    state::{Entry, EntryResponse, NodeRecord, State, proposal::Proposal},
    status::report::report,
    steps::{Action, ActionId, Generation, Outcome, Step, Timestamp},
    strategy::{MasterRestart, OnFailure, UpgradeStrategy},
    topology::{Topology, TopologyChanges},
    transaction::Transaction,
};

const OLD: &str = "redis-7.0";
const NEW: &str = "redis-8.0";
const ROLLBACK: Command = Command::Rollback { accept_losses: false };

/// A test cluster consisting of the master n1 and its replicas.
struct Cluster {
    state: State,
    topology: Topology,
    now: Timestamp,
}

impl Cluster {
    fn running(releases: &[&str]) -> Self {
        let topology = Topology::of_nodes(releases.len() as u32);
        let mut cluster = Self { state: State::default(), topology, now: Timestamp(1000) };
        cluster.state.format = FormatRules::NEWEST.level();
        for (number, release) in (1..).zip(releases) {
            cluster.register(&format!("n{number}"), release);
        }
        cluster
    }

    fn upgraded() -> Self {
        let mut cluster = Self::running(&[OLD; 3]);
        cluster.start(NEW, UpgradeStrategy::default()).unwrap();
        cluster.restarted_nodes();
        cluster
    }

    fn start(&mut self, to: &str, strategy: UpgradeStrategy) -> Result<(), RequestError> {
        let request = UpgradeRequest { to: to.to_owned(), ..UpgradeRequest::default() };
        let validated = request.validate(&self.state, strategy, self.topology.clone())?;
        validated.begin_in(&self.state, None, self.now)?;
        assert_eq!(self.state.apply(validated.entry("operator".to_owned(), self.now)), EntryResponse::Done);
        Ok(())
    }

    fn register(&mut self, node: &str, release: &str) {
        self.state.apply(Entry::Register(NodeRecord {
            node: node.into(),
            store: Some(format!("{node}:6379")),
            release: Some(release.to_owned()),
            master: Some(false),
            in_sync: true,
            number: None,
            sidecar: own_version(),
        }));
        self.state.apply(Entry::Tick { at: self.now });
    }

    fn set_reachable(&mut self, node: &str, reachable: bool) {
        let mut topology = self.transaction().topology.clone();
        let member = topology.members.get_mut(node).unwrap();
        (member.reachable, member.in_sync) = (reachable, true);
        let changes = topology.changes_since(&self.transaction().topology);
        self.state.apply(Entry::Observe { at: self.now, changes });
    }

    /// Completes all steps successfully, and returns the nodes that were restarted.
    fn restarted_nodes(&mut self) -> Vec<String> {
        let mut restarted = Vec::new();
        loop {
            let transaction = self.transaction().clone();
            let action = transaction.unfinished().find(|action| transaction.topology.answers(&action.node));
            let Some(action) = action else {
                confirm_checks(self.state.transaction.as_mut().unwrap(), self.now);
                return restarted;
            };
            if action.step == Step::Notify {
                let is_new = action.generation == Some(Generation::New);
                let release = if is_new { &transaction.to } else { &transaction.from };
                self.register(&action.node, &release.to_string());
                restarted.push(action.node.to_string());
            }
            self.complete(action.id);
        }
    }

    /// Completes upgrade steps until a stop action is pending, and returns that action.
    fn run_until_stop(&mut self) -> ActionId {
        self.run_until_action(|action| action.step == Step::Stop)
    }

    fn repeat_gate(&mut self, stop: ActionId) -> EntryResponse {
        self.state.apply(wire::encode(Proposal::RepeatGate { stop }, FormatRules::NEWEST, self.now).unwrap())
    }

    fn touch(&mut self, stop: ActionId) -> EntryResponse {
        self.state.apply(wire::encode(Proposal::Touch { stop }, FormatRules::NEWEST, self.now).unwrap())
    }

    fn fail(&mut self, id: ActionId) {
        let outcome = Outcome::Failed("refused".to_owned());
        self.state.apply(Entry::Ended { at: self.now, id, outcome, output: vec![] });
    }

    fn command(&mut self, command: Command) -> EntryResponse {
        self.state.apply(Entry::Command { at: self.now, who: "operator".to_owned(), command })
    }

    fn forget(&mut self, node: &str) -> EntryResponse {
        let entry = Proposal::Forget { who: "operator".to_owned(), node: node.into() };
        self.state.apply(wire::encode(entry, FormatRules::NEWEST, self.now).unwrap())
    }

    fn transaction(&self) -> &Transaction {
        self.state.transaction.as_ref().unwrap()
    }

    fn phase(&self) -> (&str, Option<&str>) {
        (self.transaction().phase.label(), self.transaction().paused.as_ref().map(|pause| &*pause.why))
    }

    /// Completes upgrade steps until this one is pending, and returns its action.
    fn run_until(&mut self, node: &str, step: Step) -> ActionId {
        self.run_until_action(|action| *action.node == *node && action.step == step)
    }

    fn run_until_action(&mut self, is_wanted: impl Fn(&Action) -> bool) -> ActionId {
        loop {
            let action = self.transaction().unfinished().next().unwrap().clone();
            if is_wanted(&action) {
                return action.id;
            }
            self.complete(action.id);
        }
    }

    fn complete(&mut self, id: ActionId) {
        self.state.apply(Entry::Ended { at: self.now, id, outcome: Outcome::Done, output: vec![] });
    }

    fn observe(&mut self, change: impl FnOnce(&mut Topology)) {
        let mut topology = self.transaction().topology.clone();
        change(&mut topology);
        self.state.transaction.as_mut().unwrap().handle(Event::Seen(topology), self.now);
    }

    fn wait_for_a_gate(&mut self) {
        self.now = self.now.after(self.transaction().strategy.gate_time_max);
        self.state.apply(Entry::Tick { at: self.now });
    }
}

#[test]
fn a_rollback_returns_what_somebody_else_has_changed_and_skips_what_they_have_returned() {
    let mut cluster = Cluster::running(&[OLD; 3]);
    cluster.start(NEW, UpgradeStrategy { hold_before_master: true, ..UpgradeStrategy::default() }).unwrap();
    assert_eq!(cluster.restarted_nodes(), ["n2", "n3"]);
    cluster.register("n1", "valkey-8.1");
    cluster.register("n3", OLD);
    cluster.command(ROLLBACK);
    assert_eq!(cluster.restarted_nodes(), ["n1", "n2"]);
    assert_eq!(cluster.phase(), ("rolled-back", None));
    let journal = report(&cluster.state, &[].into()).unwrap().journal;
    let outside = journal.iter().filter(|line| line.text.starts_with("somebody else"));
    assert_eq!(outside.filter_map(|line| line.node.as_deref()).collect::<Vec<_>>(), ["n1", "n3"]);
}

#[test]
fn a_node_that_is_changed_back_is_upgraded_again_only_after_a_resume() {
    for (command, phase, end) in
        [(None, "rolling", "upgraded"), (Some(Command::Finalize), "finalizing", "done")]
    {
        let mut cluster = Cluster::upgraded();
        command.map(|command| cluster.command(command));
        cluster.register("n3", OLD);
        assert!(cluster.restarted_nodes().is_empty());
        assert_eq!(cluster.phase(), (phase, Some("somebody else has changed n3 to redis-7.0")));
        cluster.command(Command::Resume);
        assert_eq!(cluster.restarted_nodes(), ["n3"]);
        assert_eq!(cluster.phase(), (end, None));
    }
}

#[test]
fn a_registration_that_takes_effect_after_a_later_one_is_not_a_change_of_the_release() {
    let mut cluster = Cluster::upgraded();
    let record = NodeRecord { release: Some(OLD.to_owned()), ..cluster.state.nodes["n3"].clone() };
    let mut phase_after = |replaces: &str| {
        let registration =
            Proposal::Reregister { record: record.clone(), replaces: Some(replaces.to_owned()) };
        cluster.state.apply(wire::encode(registration, FormatRules::NEWEST, cluster.now).unwrap());
        cluster.state.apply(Entry::Tick { at: cluster.now });
        cluster.phase().0.to_owned()
    };
    assert_eq!(phase_after(OLD), "upgraded");
    assert_eq!(phase_after(NEW), "rolling");
}

#[test]
fn a_mixed_cluster_goes_to_either_release_and_back_to_what_it_was() {
    for (to, changed) in [(NEW, &["n3"][..]), (OLD, &["n2", "n1"])] {
        let mut cluster = Cluster::running(&[NEW, NEW, OLD]);
        cluster.start(to, UpgradeStrategy::default()).unwrap();
        assert_eq!(cluster.restarted_nodes(), changed);
        assert_eq!(cluster.phase(), ("upgraded", None));
        cluster.command(ROLLBACK);
        assert_eq!(cluster.restarted_nodes().len(), changed.len());
        let releases: Vec<_> =
            cluster.state.nodes.values().filter_map(|node| node.release.as_deref()).collect();
        assert_eq!((cluster.phase().0, &*releases), ("rolled-back", &[NEW, NEW, OLD][..]));
    }
    let third = Cluster::running(&[NEW, OLD]).start("valkey-8.1", UpgradeStrategy::default());
    assert!(matches!(third, Err(RequestError::ManyReleases(_))));
}

#[test]
fn a_node_that_began_on_the_new_release_is_restarted_only_once_by_a_rollback() {
    let mut cluster = Cluster::running(&[NEW, NEW, OLD]);
    cluster.start(NEW, UpgradeStrategy::default()).unwrap();
    cluster.restarted_nodes();
    // As after a stop that a revival has begun and then withdrawn.
    cluster.state.transaction.as_mut().unwrap().nodes.get_mut("n2").unwrap().touched = true;
    cluster.command(ROLLBACK);
    let last_gate = cluster.run_until("n2", Step::GateAfter);
    cluster.complete(last_gate);
    assert!(!cluster.transaction().nodes["n2"].touched);
}

#[test]
fn replicas_that_can_t_sync_with_their_upgraded_master_wait_for_no_gate() {
    let mut cluster = Cluster::running(&[NEW, OLD]);
    cluster.topology.members.get_mut("n2").unwrap().in_sync = false;
    assert!(matches!(cluster.start(OLD, UpgradeStrategy::default()), Err(RequestError::Rejected(_))));
    cluster.start(NEW, UpgradeStrategy::default()).unwrap();
    assert_eq!(cluster.restarted_nodes(), ["n2"]);
    assert!(cluster.state.steps.iter().all(|step| step.label != Step::GateBefore.label()));
}

#[test]
fn a_lost_master_is_dropped_once_the_others_follow_another_one() {
    let mut cluster = Cluster::upgraded();
    cluster.set_reachable("n2", false);
    let promote = |cluster: &mut Cluster, is_followed| {
        let nodes = cluster.state.nodes.clone();
        cluster.state.apply(Entry::Register(NodeRecord { master: Some(true), ..nodes["n1"].clone() }));
        cluster.state.apply(Entry::Register(NodeRecord { in_sync: is_followed, ..nodes["n3"].clone() }));
        cluster.forget("n2")
    };
    assert!(matches!(promote(&mut cluster, false), EntryResponse::Rejected(_)));
    assert_eq!(promote(&mut cluster, true), EntryResponse::Done);
    assert!(cluster.transaction().topology.is_master(&"n1".into()));
    let failovers =
        cluster.state.journal.iter().filter(|line| line.text.contains("without a planned switchover"));
    assert_eq!(failovers.map(|line| line.node.as_deref()).collect::<Vec<_>>(), [Some("n1")]);
    assert_eq!(cluster.transaction().facts().unwrap().failovers, 1);
}

#[test]
fn finalize_is_refused_until_a_lost_node_is_dropped() {
    let mut cluster = Cluster::upgraded();
    let stale = cluster.transaction().topology.members["n3"].clone();
    cluster.set_reachable("n3", false);
    let refused = cluster.command(Command::Finalize);
    assert!(matches!(refused, EntryResponse::Rejected(why) if why.contains("segue upgrade forget n3")));
    assert!(matches!(cluster.forget("n2"), EntryResponse::Rejected(why) if why.contains("is the master")));
    assert_eq!(cluster.forget("n3"), EntryResponse::Done);
    let master_moves = cluster.transaction().topology.master_moves;
    let changes =
        TopologyChanges { members: [("n3".into(), stale)].into(), master_moves, ..Default::default() };
    cluster.state.apply(Entry::Observe { at: cluster.now, changes });
    assert_eq!(cluster.transaction().topology.members.len(), 2);
    assert_eq!(cluster.command(Command::Finalize), EntryResponse::Done);
    cluster.restarted_nodes();
    assert_eq!(cluster.phase(), ("done", None));
    let commands = report(&cluster.state, &[].into()).unwrap().commands;
    assert!(
        commands.iter().any(|given| given.who == "operator" && given.command == "forget n3"),
        "{commands:?}"
    );
}

#[test]
fn no_result_is_reached_while_a_node_is_silent() {
    let mut rolled_back = Cluster::running(&[OLD; 3]);
    rolled_back.start(NEW, UpgradeStrategy::default()).unwrap();
    let mut finalized = Cluster::upgraded();
    finalized.command(Command::Finalize);
    for (mut cluster, command, phase, end) in [
        (rolled_back, Some(ROLLBACK), "rolling-back", "rolled-back"),
        (finalized, None, "finalizing", "done"),
    ] {
        cluster.set_reachable("n3", false);
        command.map(|command| cluster.command(command));
        cluster.restarted_nodes();
        cluster.wait_for_a_gate();
        assert_eq!(cluster.phase(), (phase, Some("n3 does not answer, so its release can't be confirmed")));
        cluster.forget("n3");
        cluster.command(Command::Resume);
        cluster.restarted_nodes();
        assert_eq!(cluster.phase(), (end, None));
    }
}

#[test]
fn a_node_that_joins_late_is_upgraded_and_rolled_back_with_the_others() {
    let mut cluster = Cluster::upgraded();
    cluster.register("n4", OLD);
    assert_eq!(cluster.phase(), ("rolling", Some("n4 has joined with redis-7.0")));
    cluster.set_reachable("n4", true);
    cluster.command(Command::Resume);
    assert_eq!(cluster.restarted_nodes(), ["n4"]);
    cluster.command(ROLLBACK);
    assert_eq!(cluster.restarted_nodes().len(), 4);
}

#[test]
fn the_journal_has_the_time_of_day_and_deadlines_stay() {
    let mut cluster = Cluster::running(&[OLD; 3]);
    cluster.start(NEW, UpgradeStrategy::default()).unwrap();
    let pending = cluster.transaction().pending.clone();
    let time_of_day = Timestamp(cluster.now.0 + 3_600_000);
    cluster
        .state
        .apply(wire::encode(Proposal::Clock { time_of_day }, FormatRules::NEWEST, cluster.now).unwrap());
    assert_eq!(cluster.transaction().pending, pending);
    let stored = serde_json::to_string(&cluster.state).unwrap();
    assert_eq!(serde_json::from_str::<State>(&stored).unwrap(), cluster.state);
    cluster.command(Command::Abort);
    let report = report(&cluster.state, &[].into()).unwrap();
    assert_eq!((report.started_at_ms, report.ended_at_ms), (cluster.now.0, Some(time_of_day.0)));
    assert_eq!(report.commands[1].at_ms, time_of_day.0);
}

#[test]
fn a_stop_returns_to_its_gate_if_another_node_is_lost() {
    let mut cluster = Cluster::running(&[OLD; 3]);
    cluster.state.format = FormatRules::first_with(Feature::ObservedReleases).level();
    cluster.start(NEW, UpgradeStrategy::default()).unwrap();
    let stop = cluster.run_until_stop();
    assert_eq!(cluster.repeat_gate(stop), EntryResponse::Stale);

    cluster.set_reachable("n3", false);
    assert_eq!(cluster.repeat_gate(stop), EntryResponse::Done);
    assert_eq!(cluster.repeat_gate(stop), EntryResponse::Stale);
    cluster.wait_for_a_gate();
    assert_eq!(cluster.phase(), ("rolling", Some("gate-before of n2 took too long")));

    cluster.set_reachable("n3", true);
    cluster.command(Command::Resume);
    assert_eq!(cluster.restarted_nodes(), ["n2", "n3", "n1"]);
}

#[test]
fn a_lost_node_does_not_hold_up_the_stops_of_a_rollback() {
    let mut cluster = Cluster::upgraded();
    cluster.command(ROLLBACK);
    let stop = cluster.run_until_stop();
    for node in ["n1", "n2", "n3"] {
        cluster.set_reachable(node, false);
    }
    assert_eq!(cluster.repeat_gate(stop), EntryResponse::Stale);
}

#[test]
fn waivers_and_repeating_any_gate_need_format_level_11() {
    for (level, is_supported) in [
        (FormatRules::first_with(Feature::ObservedReleases).level(), false),
        (FormatRules::first_with(Feature::Facts).level(), true),
    ] {
        let mut cluster = Cluster::running(&[OLD; 3]);
        cluster.state.format = level;
        cluster.start(NEW, UpgradeStrategy::default()).unwrap();
        let stop = cluster.run_until_stop();
        assert_eq!(cluster.repeat_gate(stop) == EntryResponse::Done, is_supported);

        let check = segue_api::cause_code::CauseCode::MIN_REPLICAS;
        let waive = Proposal::Waive { who: "operator".to_owned(), checks: vec![check.clone()], start: None };
        cluster.state.apply(wire::encode(waive, FormatRules::NEWEST, cluster.now).unwrap());
        let stored = serde_json::to_string(&cluster.state).unwrap();
        assert_eq!(stored.contains("facts"), is_supported);
        assert_eq!(
            serde_json::from_str::<State>(&stored).unwrap().running().unwrap().waives(check),
            is_supported
        );
    }
}

#[test]
fn a_master_role_that_has_not_returned_is_a_problem_until_it_does() {
    let mut cluster = Cluster::upgraded();
    let problems = |cluster: &Cluster| -> Vec<String> {
        let status = crate::status::status(&"n1".into(), &cluster.state, &Default::default(), cluster.now);
        status.nodes.into_iter().flat_map(|node| node.problems).map(|problem| problem.reason).collect()
    };
    assert_eq!(problems(&cluster), [""; 0], "the plan didn't promise it");
    let options = Options { return_to: ["n1".into()].into(), ..Default::default() };
    cluster.state.transaction.as_mut().unwrap().options = Some(Box::new(options));
    assert_eq!(problems(&cluster), ["role-not-returned"]);
    cluster.state.nodes.get_mut("n1").unwrap().master = Some(true);
    assert_eq!(problems(&cluster), [""; 0]);
}

#[test]
fn a_failed_stop_is_undone_only_if_it_may_have_changed_the_node() {
    for (level, is_announced, is_undone) in [
        (FormatRules::first_with(Feature::Refusals).level(), false, false),
        (FormatRules::first_with(Feature::Refusals).level(), true, true),
        (FormatRules::first_with(Feature::Facts).level(), false, true),
    ] {
        let mut cluster = Cluster::running(&[OLD; 3]);
        cluster.state.format = level;
        cluster.start(NEW, UpgradeStrategy { attempts_max: 1, ..UpgradeStrategy::default() }).unwrap();
        let stop = cluster.run_until_stop();
        if is_announced {
            assert_eq!(cluster.touch(stop), EntryResponse::Done);
        }
        cluster.fail(stop);
        assert!(cluster.transaction().paused.is_some());
        assert_eq!(cluster.transaction().unfinished().count(), usize::from(is_undone));
        assert_eq!(cluster.command(Command::Abort) == EntryResponse::Done, !is_undone);
    }
}

#[test]
fn a_stop_that_has_undone_its_changes_needs_no_recovery_unless_it_is_part_of_one() {
    let untouch = |cluster: &mut Cluster, stop| {
        cluster
            .state
            .apply(wire::encode(Proposal::Untouch { stop }, FormatRules::NEWEST, cluster.now).unwrap());
    };
    for is_recovering in [false, true] {
        let mut cluster = Cluster::running(&[OLD; 3]);
        cluster.start(NEW, UpgradeStrategy { attempts_max: 1, ..UpgradeStrategy::default() }).unwrap();
        let mut stop = cluster.run_until_stop();
        cluster.touch(stop);
        if is_recovering {
            cluster.fail(stop);
            stop = cluster.run_until_stop();
        }
        untouch(&mut cluster, stop);
        cluster.fail(stop);
        assert_eq!(cluster.transaction().unfinished().count(), 0);
        assert_eq!(cluster.command(Command::Abort) == EntryResponse::Done, !is_recovering);
    }
}

#[test]
fn resuming_completes_the_upgrade_of_a_master_that_serves_and_cannot_return_to_the_old_release() {
    for (has_started, is_rolled_back, expected) in
        [(true, false, Step::Start), (false, false, Step::Stop), (true, true, Step::Stop)]
    {
        let mut cluster = Cluster::running(&[OLD]);
        let master_restart = Some(MasterRestart { time_max: TIMERS.aftercare, is_one_way: false });
        let strategy =
            UpgradeStrategy { attempts_max: 1, canary: 0, master_restart, ..UpgradeStrategy::default() };
        cluster.start(NEW, strategy).unwrap();
        let start = cluster.run_until("n1", Step::Start);
        cluster.fail(start);
        if has_started {
            cluster.register("n1", NEW);
        }
        if is_rolled_back {
            assert_eq!(cluster.command(ROLLBACK), EntryResponse::Done);
        }
        let stop = cluster.run_until_stop();
        cluster.fail(stop);
        assert_eq!(cluster.command(Command::Resume), EntryResponse::Done);
        assert_eq!(cluster.transaction().unfinished().next().unwrap().step, expected);
    }
}

#[test]
fn a_rollback_skips_a_node_that_has_not_begun_its_stop_and_keeps_it_from_beginning() {
    for is_refused in [false, true] {
        let mut cluster = Cluster::running(&[OLD; 3]);
        let strategy = UpgradeStrategy {
            attempts_max: 1,
            on_failure: OnFailure::Rollback,
            ..UpgradeStrategy::default()
        };
        cluster.start(NEW, strategy).unwrap();
        let stop = cluster.run_until_stop();
        if is_refused {
            cluster.fail(stop);
        } else {
            cluster.command(ROLLBACK);
        }
        assert_ne!(cluster.touch(stop), EntryResponse::Done);
        assert_eq!(cluster.restarted_nodes(), [""; 0]);
        assert_eq!(cluster.transaction().phase.label(), "rolled-back");
    }
}

#[test]
fn a_failover_ends_the_wait_for_a_successor() {
    let mut cluster = Cluster::running(&[OLD; 2]);
    let strategy = UpgradeStrategy::default();
    cluster.start(NEW, UpgradeStrategy { step_time_max: strategy.gate_time_max * 2, ..strategy }).unwrap();
    let gate = cluster.run_until("n1", Step::GateBefore);
    cluster.observe(|topology| topology.members.get_mut("n2").unwrap().in_sync = false);
    cluster.complete(gate);
    assert_eq!(cluster.transaction().unfinished().count(), 0);

    cluster.observe(|topology| topology.set_master(&"n2".into()));
    cluster.wait_for_a_gate();
    assert_eq!(cluster.phase(), ("rolling", None));
}

#[test]
fn an_election_ends_the_wait_for_the_return_of_the_master_role() {
    let mut cluster = Cluster::running(&[OLD; 2]);
    cluster.start(NEW, UpgradeStrategy::default()).unwrap();
    let options = Options { return_to: ["n1".into()].into(), ..Options::default() };
    cluster.state.transaction.as_mut().unwrap().options = Some(Box::new(options));
    let gate = cluster.run_until("n1", Step::GateAfter);
    cluster.observe(|topology| topology.members.get_mut("n1").unwrap().in_sync = false);
    cluster.complete(gate);
    assert_eq!(cluster.transaction().unfinished().count(), 0);

    cluster.observe(|topology| topology.set_master(&"n1".into()));
    cluster.state.apply(Entry::Tick { at: cluster.now.after(TIMERS.grace) });
    assert_eq!(cluster.phase(), ("upgraded", None));
}

#[test]
fn nodes_are_rolled_back_one_at_a_time_while_one_has_just_joined() {
    let mut cluster = Cluster::running(&[OLD; 4]);
    cluster.topology = Topology::of_shards(2, 2);
    cluster.start(NEW, UpgradeStrategy { batch: 3, ..UpgradeStrategy::default() }).unwrap();
    cluster.restarted_nodes();
    cluster.register("n5", NEW);
    assert_eq!(cluster.command(ROLLBACK), EntryResponse::Done);
    let stopped: Vec<_> = cluster.transaction().unfinished().map(|action| &*action.node).collect();
    assert_eq!(stopped, ["n2"], "n5 may be in any shard");
}

#[test]
fn a_paused_rollback_can_be_withdrawn_until_its_pending_stop_has_passed_its_checks() {
    for has_passed in [false, true] {
        let mut cluster = Cluster::upgraded();
        let roll_back =
            Proposal::RollBack { who: "operator".to_owned(), terms: Default::default(), verdict: None };
        assert_eq!(
            cluster.state.apply(wire::encode(roll_back, FormatRules::NEWEST, cluster.now).unwrap()),
            EntryResponse::Done
        );
        let stop = cluster.run_until_stop();
        assert_ne!(cluster.command(Command::Abort), EntryResponse::Done, "it isn't paused");
        cluster.command(Command::Pause);
        if has_passed {
            assert_eq!(cluster.touch(stop), EntryResponse::Done);
        }
        assert_eq!(cluster.command(Command::Abort) == EntryResponse::Done, !has_passed);
        assert_eq!(
            cluster.touch(stop) == EntryResponse::Done,
            has_passed,
            "a cancelled stop must not go ahead"
        );
    }
}

#[test]
fn a_delayed_registration_does_not_bring_a_forgotten_node_back() {
    let mut cluster = Cluster::running(&[OLD; 3]);
    assert_eq!(cluster.forget("n3"), EntryResponse::Done);
    cluster.register("n3", OLD);
    assert!(!cluster.state.nodes.contains_key("n3"));

    cluster.state.apply(
        wire::encode(Proposal::Rejoin { node: "n3".into() }, FormatRules::NEWEST, cluster.now).unwrap(),
    );
    cluster.register("n3", OLD);
    assert!(cluster.state.nodes.contains_key("n3"));
}

#[test]
fn only_the_newest_forgotten_nodes_are_remembered() {
    let mut cluster = Cluster::running(&[OLD; 3]);
    for number in 0..=64 {
        cluster.forget(&format!("gone{number}"));
    }
    let returns = |node: &str| {
        cluster.register(node, OLD);
        cluster.state.nodes.contains_key(node)
    };
    assert_eq!(["gone0", "gone1"].map(returns), [true, false]);
}
