//! Tests of individual role decisions. Their combined behavior is covered by `tests/sim`.

use segue_api::cause_code::CauseCode;

use super::{
    super::{
        plan::Event,
        steps::Outcome,
        strategy::{Order, UpgradeStrategy},
        topology::Topology,
        transaction::Phase,
    },
    Action::{Appoint, Follow, Promote},
    Situation::*,
    divergence::{DivergedCopy, Keeping, are_writes_settled, diverged, has_unkept_writes, unkept},
    outage::Outage,
    tenure::{HISTORIES_MAX, ServedHistory, StrayHistory},
    *,
};
use crate::{
    rollback::repairs::{Repairs, Revival},
    state::{
        State,
        authority::{Authority, RoleChange},
    },
};

const SECOND: Duration = Duration::from_secs(1);

fn n(number: usize) -> PeerName {
    format!("n{number}").into()
}

/// One sidecar in a cluster whose agreed master is n1.
struct Sidecar {
    node: PeerName,
    transaction: Transaction,
    manager: Option<Manager>,
    possible_successor: Option<PeerName>,
    driver_fences: bool,
    memory: Memory,
    outage: Outage,
    outages: Vec<Duration>,
    now: Duration,
}

impl Sidecar {
    fn of(node: usize, nodes: u32) -> Self {
        let releases = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
        let strategy = UpgradeStrategy { order: Order::MasterFirst, ..UpgradeStrategy::default() };
        let begun = Transaction::begin(1, releases, strategy, Topology::of_nodes(nodes), Timestamp(0));
        let transaction = Transaction { authority: Some(Authority::default()), ..begun.unwrap().0 };
        let (memory, outage, outages, now) = Default::default();
        Self {
            node: n(node),
            transaction,
            manager: None,
            possible_successor: None,
            driver_fences: true,
            memory,
            outage,
            outages,
            now,
        }
    }

    fn managed(self, master: usize, epoch: u64) -> Self {
        Self { manager: Some(Manager { master: Some(n(master)), epoch, is_busy: false }), ..self }
    }

    fn unfenced(mut self) -> Self {
        self.transaction.authority = None;
        self
    }

    /// Schedules a switchover from n1 to n2.
    fn scheduled(mut self) -> Self {
        while self.transaction.move_action().is_none() {
            let id = self.transaction.unfinished().next().unwrap().id;
            self.transaction.handle(Event::Ended(id, Outcome::Done), Timestamp(0));
        }
        self
    }

    /// Schedules a switchover from n1 to n2, and lets it fail until its step is given up.
    fn given_up(mut self) -> Self {
        self = self.scheduled();
        self.poll("M 1 1");
        while let Some(id) = self.transaction.move_action().map(|action| action.id) {
            self.transaction.handle(Event::Ended(id, Outcome::Failed(String::new())), Timestamp(0));
        }
        self
    }

    /// Begins a switchover from n1 to n2, with the manager at epoch 0.
    fn switching(mut self) -> Self {
        self = self.scheduled();
        let action = self.transaction.move_action().unwrap().id;
        self.changed(RoleChange::Begin { action, run: Some(1.to_string()), manager_epoch: Some(0) })
    }

    /// Records that the agreed master has served with each of these histories.
    fn served(mut self, histories: &[&str]) -> Self {
        let Self { transaction, .. } = &mut self;
        transaction.observed.get_or_insert_default().repairs.get_or_insert_default();
        let master = transaction.topology.master().unwrap().clone();
        for history in histories {
            let master_moves = transaction.topology.master_moves;
            transaction
                .note_served_history(&master, ServedHistory { master_moves, history: (*history).to_owned() });
        }
        self
    }

    /// Records that n3 has been demoted as a second master, with history `x`.
    fn strayed(mut self, branch_offset: Option<u64>) -> Self {
        let master_moves = self.transaction.topology.master_moves;
        let stray = StrayHistory { master_moves, history: "x".to_owned(), branch_offset };
        self.transaction.note_stray_history(&n(3), stray);
        self
    }

    fn changed(mut self, change: RoleChange) -> Self {
        assert!(self.transaction.change_role(self.transaction.term(), change));
        self
    }

    /// Advances the clock by one second and makes a decision. `servers` has one word per server: `M` for a master, `P` for a
    /// parked master, `L` for a replica that is loading, `-` for an unreachable server, or the number of the node that a replica
    /// replicates from. A word may be followed by a replication history and an offset. History `b` began with a promotion at
    /// offset 50.
    fn poll(&mut self, servers: &str) -> (Situation, Option<Action>) {
        self.now += SECOND;
        let view = self.view(servers);
        self.outages.extend(self.outage.observe(&view, self.now));
        decide(&view, &mut self.memory, self.now)
    }

    fn view(&self, servers: &str) -> View {
        let server = |(at, word): (usize, &str)| {
            let (role, data) = word.split_at(1);
            let (history, offset) = if data.is_empty() { ("h", "0") } else { data.split_at(1) };
            (role != "-").then(|| Server {
                is_master: role == "M",
                is_parked: role == "P",
                is_linked: false,
                is_loading: role == "L",
                follows: role.parse().ok().map(n),
                history: history.to_owned(),
                offset: offset.parse().unwrap(),
                branch_offset: (history == "b").then_some(50),
                run: Some(at.to_string()),
            })
        };
        let servers: BTreeMap<_, _> = (1..).map(n).zip(servers.split(' ').enumerate().map(server)).collect();
        let source = servers[&self.node].as_ref().and_then(|own| own.follows.as_ref());
        View {
            node: self.node.clone(),
            transaction: self.transaction.clone(),
            is_routed: source == self.transaction.topology.master(),
            servers,
            is_complete: true,
            manager: self.manager.clone(),
            is_fenced: self.driver_fences && self.transaction.authority.is_some(),
            possible_successor: self.possible_successor.clone(),
            pause_time_max: 5 * SECOND,
            at: self.now,
        }
    }

    /// Polls for up to a minute. Returns the resulting situation, and the first action along with the seconds that elapsed before
    /// it.
    fn outcome(&mut self, servers: &str) -> (Situation, Option<(Action, u32)>) {
        let action = (0..60).find_map(|seconds| Some((self.poll(servers).1?, seconds)));
        (self.poll(servers).0, action)
    }

    /// Marks the upgrade as finished, `minutes` after this sidecar last saw it running.
    fn ended(mut self, minutes: u32) -> Self {
        self.poll("M 1 1");
        self.now += 60 * minutes * SECOND;
        self.transaction.phase = Phase::Done;
        self
    }
}

#[test]
fn the_timers_are_consistent() {
    let Timers { poll, probe, lease, takeover, grace, adoption, aftercare } = TIMERS;
    assert!(probe < lease, "one silent server must not use up the lease");
    assert!(lease <= takeover, "a sidecar is not fenced while its lease lasts");
    assert!(poll + takeover + 2 * probe <= 5 * SECOND, "an abandoned switchover is undone within 5 s");
    assert!(poll + takeover < grace, "a stalled switchover is repaired before anybody is elected");
    assert!(poll + 2 * probe < grace, "a slow round is not mistaken for a frozen sidecar");
    assert!(grace + poll + probe < adoption, "a second master is demoted before it could be adopted");
    assert!(adoption < aftercare);
}

#[test]
fn a_switchover_is_undone_before_its_commit_and_finished_after_it() {
    let begun = || Sidecar::of(3, 3).switching();
    assert_eq!(begun().outcome("M 1 1"), (Switching, Some((Appoint(n(1)), 7))));
    for servers in ["P 1 1", "P M 1", "P - 1"] {
        assert_eq!(begun().outcome(servers), (Abandoned, Some((Promote(n(1)), 2))), "{servers}");
    }
    let committed = || begun().changed(RoleChange::Appoint(n(2)));
    for servers in ["P M 2", "P 1 1", "- M 2"] {
        assert_eq!(committed().outcome(servers), (Unfinished, Some((Promote(n(2)), 2))), "{servers}");
    }
    assert_eq!(committed().outcome("P M 1"), (Misdirected, Some((Follow(n(2)), 0))));
    assert_eq!(committed().outcome("P - 1"), (MasterSilent, None), "n2 may have accepted writes");
}

#[test]
fn a_commit_that_arrives_after_the_abort_changes_nothing() {
    let mut transaction = Sidecar::of(1, 3).switching().transaction;
    let term = transaction.term();
    assert!(transaction.change_role(term, RoleChange::Appoint(n(1))));
    assert!(!transaction.change_role(term, RoleChange::Appoint(n(2))));
    assert!(transaction.topology.is_master(&n(1)) && transaction.is_held(&n(2)));
}

#[test]
fn a_retry_keeps_its_target() {
    let mut transaction = Sidecar::of(1, 3).switching().transaction;
    let mut topology = transaction.topology.clone();
    topology.members.get_mut("n3").unwrap().offset += 1;
    transaction.handle(Event::Seen(topology), Timestamp(0));
    let first = transaction.move_action().unwrap().id;
    transaction.handle(Event::Ended(first, Outcome::Failed(String::new())), Timestamp(0));
    let retry = transaction.move_action().unwrap();
    assert_eq!((retry.id.attempt, &retry.new_master), (2, &Some(n(2))));
}

#[test]
fn a_second_master_is_demoted_unless_a_manager_may_have_promoted_it() {
    assert_eq!(Sidecar::of(2, 3).outcome("M M 1"), (TwoMasters, Some((Follow(n(1)), 0))));
    assert_eq!(Sidecar::of(2, 3).managed(1, 0).outcome("M M 1"), (TwoMasters, Some((Follow(n(1)), 5))));
    assert_eq!(Sidecar::of(2, 3).managed(2, 1).outcome("M M 1"), (ManagerDecided, Some((Appoint(n(2)), 5))));
    assert_eq!(Sidecar::of(3, 3).managed(2, 1).outcome("- M 1"), (ManagerDecided, Some((Appoint(n(2)), 0))));
}

#[test]
fn a_master_that_its_manager_has_replaced_is_demoted_at_once_if_it_has_answered_throughout() {
    for (servers, wait) in [("M M 2", 0), ("- M 2", 5)] {
        let mut sidecar = Sidecar::of(1, 3).managed(2, 1);
        sidecar.poll("M M 2");
        sidecar.poll(servers);
        let mut sidecar = sidecar.changed(RoleChange::Appoint(n(2)));
        assert_eq!(sidecar.outcome("M M 2"), (TwoMasters, Some((Follow(n(2)), wait))), "{servers}");
    }
}

#[test]
fn a_former_successor_is_not_demoted_before_its_manager_could_be_heard() {
    let mut sidecar = Sidecar::of(2, 3).switching().changed(RoleChange::Appoint(n(1)));
    sidecar.manager = Some(Manager { is_busy: true, ..Manager::default() });
    assert_eq!(sidecar.outcome("M M 1"), (Misdirected, Some((Follow(n(1)), 5))));
}

#[test]
fn a_restarted_master_is_not_demoted_before_its_manager_could_be_heard() {
    for (is_busy, wait) in [(true, 5), (false, 0)] {
        let mut sidecar = Sidecar::of(2, 3);
        sidecar.memory.own_run = Some(Some("before the restart".to_owned()));
        sidecar.manager = Some(Manager { is_busy, ..Manager::default() });
        assert_eq!(sidecar.outcome("M M 1"), (TwoMasters, Some((Follow(n(1)), wait))));
    }
}

#[test]
fn a_manager_that_has_missed_a_switchover_does_not_reverse_it() {
    let moved = |node| Sidecar::of(node, 3).switching().changed(RoleChange::Appoint(n(2)));
    let released = |node| moved(node).changed(RoleChange::Release(n(2)));
    assert_eq!(released(1).managed(1, 0).outcome("M M 2"), (TwoMasters, Some((Follow(n(2)), 0))));
    assert_eq!(released(3).managed(1, 0).outcome("M M 2"), (TwoMasters, Some((Promote(n(2)), 2))));
    assert_eq!(released(3).managed(1, 0).outcome("2 M 2"), (ManagerBehind, Some((Promote(n(2)), 5))));
    assert_eq!(released(3).managed(1, 1).outcome("M M 2"), (ManagerDecided, Some((Appoint(n(1)), 5))));
}

#[test]
fn an_operators_choice_is_adopted_but_not_a_master_that_may_have_restarted() {
    assert_eq!(Sidecar::of(3, 3).outcome("2 M 1"), (Replaced, Some((Appoint(n(2)), 10))));
    let mut promoted = Sidecar::of(2, 3);
    promoted.poll("M 1 1");
    assert_eq!(promoted.outcome("2 M 1"), (Replaced, Some((Appoint(n(2)), 0))));
    let mut sidecar = Sidecar::of(2, 3);
    sidecar.transaction.topology.members.get_mut("n1").unwrap().reachable = false;
    assert_eq!(sidecar.outcome("- M 1"), (MasterSilent, None));
    sidecar.poll("- 1 1");
    assert_eq!(sidecar.outcome("- M 1"), (Replaced, Some((Appoint(n(2)), 10))));
}

#[test]
fn a_restarted_master_stays_if_the_silent_agreed_master_had_become_its_replica() {
    let action_in_silence = |was_linked| {
        let mut sidecar = Sidecar::of(2, 3);
        sidecar.memory.own_run = Some(Some("before the restart".to_owned()));
        let mut view = sidecar.view("2 M 1");
        view.servers.get_mut("n1").unwrap().as_mut().unwrap().is_linked = was_linked;
        decide(&view, &mut sidecar.memory, sidecar.now);
        sidecar.poll("- M 1").1
    };
    assert_eq!(action_in_silence(false), Some(Follow(n(1))));
    assert_eq!(action_in_silence(true), None);
}

#[test]
fn a_master_of_unknown_origin_is_demoted_for_a_revival_so_that_its_copy_is_compared() {
    let mut sidecar = Sidecar::of(2, 3);
    assert_eq!(sidecar.outcome("- M 2"), (MasterSilent, None));
    let revival = Revival {
        number: 1,
        master: n(1),
        outage: ServerOutage::Down,
        began_at_ms: 0,
        copies: BTreeMap::new(),
        chosen: None,
        is_fenced: false,
        has_failed_copy: false,
    };
    let repairs = Repairs { revivals: vec![revival], ..Repairs::default() };
    sidecar.transaction.observed.get_or_insert_default().repairs = Some(repairs);
    assert_eq!(sidecar.outcome("- M 2"), (Misdirected, Some((Follow(n(1)), 0))));
}

#[test]
fn a_restarted_master_is_adopted_if_the_agreed_master_has_gone_down_as_its_replica() {
    let mut sidecar = Sidecar::of(2, 3);
    sidecar.memory.own_run = Some(Some("before the restart".to_owned()));
    let mut view = sidecar.view("2 M 1");
    view.servers.get_mut("n1").unwrap().as_mut().unwrap().is_linked = true;
    assert_eq!(decide(&view, &mut sidecar.memory, sidecar.now), (Replaced, Some(Appoint(n(2)))));
    // That proposal may be lost.
    sidecar.transaction.topology.members.get_mut("n1").unwrap().reachable = false;
    assert_eq!(sidecar.outcome("- M 1"), (Replaced, Some((Appoint(n(2)), 10))));
}

#[test]
fn the_server_with_the_newest_data_is_elected_once_all_answer() {
    let outcome = |servers| Sidecar::of(2, 3).outcome(servers);
    let unrelated = [("2h70 1h70 1h70", 1), ("2h70 1h70 1h80", 3), ("2x0 1h90 1h80", 2), ("2h7 1h7 1x9", 1)];
    for (servers, newest) in unrelated.into_iter().chain([("2h40 1h50 1b90", 3), ("2h40 1h51 1b90", 2)]) {
        assert_eq!(outcome(servers), (NoMaster(None), Some((Promote(n(newest)), 5))), "{servers}");
    }
    assert_eq!(outcome("- 1 1"), (MasterSilent, None), "its host may be starting");
    assert_eq!(outcome("2 1 -"), (NoMaster(Some(n(3))), None));
    assert_eq!(outcome("2 1 L"), (NoMaster(Some(n(3))), None));
    let mut sidecar = Sidecar::of(2, 3).managed(1, 0);
    sidecar.manager.as_mut().unwrap().is_busy = true;
    assert_eq!(sidecar.outcome("2 1 1"), (ManagerBusy, None));
}

#[test]
fn the_history_in_which_the_master_has_served_beats_a_stale_majority_and_a_second_master() {
    for (served, servers, newest, case) in [
        (&["s"][..], "2h105 1s112 1h96", 2, "two stale snapshots"),
        (&["s"], "2s22 1h18 1x27", 1, "a second master has had more writes"),
        (&["s"], "2s26 1x28 1x27", 2, "the master has failed before its last history was recorded"),
        (&["h", "s"], "2s5 1h90 1h80", 2, "the master has restarted empty"),
        (&["h"], "2x0 1h50 1b90", 3, "a promotion has continued the history"),
        (&["s"], "2x0 1h90 1h80", 2, "no server has the history any more"),
    ] {
        let action = Sidecar::of(2, 3).served(served).outcome(servers).1;
        assert_eq!(action, Some((Promote(n(newest)), 5)), "{case}");
    }
}

#[test]
fn the_last_linked_replica_beats_a_restarted_master_s_snapshot_despite_an_id_of_its_own() {
    for (unlinked_s, servers, newest, case) in [
        ([5, 5], "2s20 1y30 1z31", 3, "both were linked until the crash"),
        ([5, 7], "2s20 1y30 1z31", 3, "their times are rounded"),
        ([5, 8], "2s20 1y30 1z31", 2, "n3 has only a greater shift"),
        ([5, 5], "2s40 1y30 1z31", 1, "the master has saved more"),
        ([8, 5], "2s20 1y30 1x31", 2, "n3 has replicated from a second master"),
    ] {
        let mut sidecar = Sidecar::of(2, 3).served(&["s"]).strayed(None);
        let unlinked_for = [n(2), n(3)].into_iter().zip(unlinked_s.map(Duration::from_secs)).collect();
        sidecar.memory.set_restarts(Restarts {
            has_master_restarted: true,
            unlinked_for,
            ..Restarts::default()
        });
        assert_eq!(sidecar.outcome(servers).1, Some((Promote(n(newest)), 5)), "{case}");
    }
}

#[test]
fn a_demoted_second_master_and_its_replica_compete_only_with_the_writes_from_before_it() {
    for (branch_offset, servers, newest, case) in [
        (Some(20), "2s26 1x27 1x28", 1, "the master has had writes since"),
        (None, "2s26 1x27 1x28", 1, "the second master had started without an offset"),
        (Some(20), "2s15 1x27 1x28", 3, "the master has restarted from an older snapshot"),
        (None, "2e0 1x27 1x28", 3, "the master has restarted empty"),
    ] {
        let action = Sidecar::of(2, 3).served(&["s"]).strayed(branch_offset).outcome(servers).1;
        assert_eq!(action, Some((Promote(n(newest)), 5)), "{case}");
    }
    let mut of_five = Sidecar::of(2, 5).served(&["s"]).strayed(Some(20));
    assert_eq!(
        of_five.outcome("2y26 1x27 1x28 1x27 1y25").1,
        Some((Promote(n(1)), 5)),
        "y is not recorded yet"
    );
}

#[test]
fn the_record_of_a_successor_outlasts_the_step_of_its_switchover() {
    let ended = |mut sidecar: Sidecar| {
        let step = sidecar.transaction.move_action().unwrap().id;
        sidecar.transaction.handle(Event::Ended(step, Outcome::Done), Timestamp(0));
        sidecar.transaction
    };
    let committed = Sidecar::of(2, 3).switching().changed(RoleChange::Appoint(n(2)));
    assert!(ended(committed.served(&["s"])).tenure().has_served("s"));
    let unfenced = Sidecar::of(2, 3).unfenced().scheduled();
    assert!(!ended(unfenced.served(&["h"])).tenure().has_served("h"), "that is the old master's");
}

#[test]
fn only_the_latest_histories_of_the_present_master_count() {
    let histories: Vec<_> = (0..=HISTORIES_MAX).map(|number| number.to_string()).collect();
    let histories: Vec<_> = histories.iter().map(String::as_str).collect();
    let sidecar = Sidecar::of(2, 3).served(&histories);
    let is_recorded = |history: &&str| sidecar.transaction.tenure().has_served(history);
    assert!(histories[1..].iter().all(is_recorded) && !is_recorded(&histories[0]));

    let mut moved = sidecar.changed(RoleChange::Appoint(n(2))).transaction;
    let delayed = ServedHistory { master_moves: 0, history: "s".to_owned() };
    moved.note_served_history(&n(2), delayed);
    assert!(!moved.tenure().has_served("s") && !moved.tenure().has_served(histories[1]));

    let mut replaced = Sidecar::of(2, 3).served(&["s"]).managed(2, 1);
    assert_eq!(replaced.outcome("2s22 1x0 1y30").1, Some((Promote(n(3)), 5)), "Sentinel has replaced it");
}

#[test]
fn the_successor_of_an_unfenced_switchover_keeps_its_writes_in_an_election() {
    let unfenced =
        |node| Sidecar { possible_successor: (node == 1).then(|| n(2)), ..Sidecar::of(node, 3).unfenced() };
    let action = |mut sidecar: Sidecar, servers| sidecar.outcome(servers).1.map(|(action, _)| action);
    let has_served = "2h7 1x9 1h7";
    assert_eq!(action(unfenced(1), has_served), Some(Appoint(n(2))));
    assert_eq!(
        action(unfenced(1), "3h7 1x9 1h7"),
        Some(Appoint(n(2))),
        "n1 has restarted with an outdated file"
    );
    assert_eq!(action(unfenced(1).ended(0), has_served), Some(Promote(n(2))));
    assert_eq!(action(unfenced(2).ended(0), has_served), None, "only one sidecar promotes");
    assert_eq!(action(unfenced(1), "2x9 1h7 1h7"), Some(Promote(n(1))), "the switchover was undone");

    let with_logs = |repairs| {
        let mut sidecar = unfenced(1);
        sidecar.transaction.observed.get_or_insert_default().repairs = repairs;
        sidecar.memory.set_restarts(Restarts { from_log: [n(1), n(2)].into(), ..Restarts::default() });
        sidecar
    };
    assert_eq!(with_logs(Some(Repairs::default())).outcome("2x0 1y0 1h7"), (NoMaster(Some(n(2))), None));
    assert_eq!(action(with_logs(None), "2x0 1y0 1h7"), Some(Promote(n(1))), "below level 13");
}

#[test]
fn a_server_that_the_upgrade_keeps_down_is_needed_only_without_another_replica() {
    let outcome = |nodes, servers| {
        let mut sidecar = Sidecar::of(1, nodes);
        sidecar.transaction.keep_down(&n(2));
        sidecar.outcome(servers)
    };
    assert_eq!(outcome(3, "3 - 1"), (NoMaster(None), Some((Promote(n(1)), 5))));
    assert_eq!(outcome(3, "3 1 -"), (NoMaster(Some(n(3))), None));
    assert_eq!(outcome(2, "2 -"), (NoMaster(Some(n(2))), None), "n1 may have lost what n2 has");
}

#[test]
fn such_a_server_is_needed_too_if_all_others_have_returned_to_their_snapshots() {
    let situation = |unsynced: &[usize], from_log: &[usize]| {
        let mut sidecar = Sidecar::of(1, 3);
        sidecar.transaction.keep_down(&n(2));
        sidecar.memory.set_restarts(Restarts {
            has_master_restarted: true,
            unsynced: unsynced.iter().copied().map(n).collect(),
            from_log: from_log.iter().copied().map(n).collect(),
            ..Restarts::default()
        });
        sidecar.outcome("3 - 1").0
    };
    assert_eq!(situation(&[1, 3], &[]), NoMaster(Some(n(2))));
    assert_eq!(situation(&[1], &[]), NoMaster(None), "n3 has kept running");
    for with_log in [1, 3] {
        assert_eq!(situation(&[1, 3], &[with_log]), NoMaster(None));
    }
}

#[test]
fn after_an_upgrade_only_rings_and_recent_chains_are_corrected() {
    let outcome = |minutes, servers| Sidecar::of(3, 3).ended(minutes).outcome(servers);
    assert_eq!(outcome(9, "2 M 1"), (Misdirected, Some((Follow(n(2)), 0))));
    assert_eq!(outcome(10, "2 M 1"), (Steady, None), "the operator may have arranged that");
    assert_eq!(outcome(0, "M 1 M"), (Steady, None));
    assert_eq!(outcome(0, "- M 1"), (Steady, None), "n2 may have restarted with old data");
    for ring in ["2 1 1", "3 1 2", "1 1 1"] {
        assert_eq!(outcome(60, ring), (Ring(None), Some((Promote(n(1)), 5))), "{ring}");
    }
    assert_eq!(outcome(60, "2 9 1"), (Steady, None), "n2 replicates from a server elsewhere");
}

#[test]
fn time_that_a_sidecar_spent_frozen_is_no_evidence() {
    let mut sidecar = Sidecar::of(2, 3);
    sidecar.poll("2 1 1");
    sidecar.now += 60 * SECOND;
    assert_eq!(sidecar.outcome("2 1 1").1, Some((Promote(n(1)), 5)));
}

#[test]
fn an_outage_is_the_time_without_a_serving_master() {
    let outages = |mut sidecar: Sidecar, polls: &[&str]| {
        polls.iter().for_each(|servers| drop(sidecar.poll(servers)));
        sidecar.outages
    };
    let plain = |polls| outages(Sidecar::of(3, 3), polls);
    assert_eq!(plain(&["M 1 1", "2 1 1", "2 1 1", "2 1 1", "M 1 1"]), [3 * SECOND]);
    assert_eq!(plain(&["M 1 1", "- 1 1", "- 1 1", "- M 1"]), [2 * SECOND]);
    assert!(plain(&["M 1 1", "- 1 1", "- 1 1", "M 1 1"]).is_empty(), "it may have served all along");
    let committed = |polls| outages(Sidecar::of(3, 3).switching().changed(RoleChange::Appoint(n(2))), polls);
    assert_eq!(committed(&["P Mh5 1", "P Mh5 1", "P Mh6 1", "P Mh7 1"]), [2 * SECOND]);
}

/// Returns the first action that the sidecar of `node` takes within half a minute, given this evidence of restarts.
fn action_after_restarts(node: usize, servers: &str, restarts: Restarts) -> Option<Action> {
    let mut sidecar = Sidecar::of(node, 3);
    sidecar.memory.set_restarts(restarts);
    (0..30).find_map(|_| sidecar.poll(servers).1)
}

#[test]
fn a_deposed_master_that_has_restarted_is_demoted_instead_of_adopted() {
    let deposed = || Restarts { deposed: Some(n(2)), ..Restarts::default() };
    assert_eq!(action_after_restarts(3, "2 M 2", Restarts::default()), Some(Appoint(n(2))));
    assert_eq!(action_after_restarts(3, "2 M 2", deposed()), None);
    assert_eq!(action_after_restarts(2, "2 M 2", deposed()), Some(Follow(n(1))));
}

#[test]
fn a_deposed_master_is_not_adopted_while_the_agreed_one_is_silent() {
    let outcome = |deposed: Option<usize>, servers| {
        let mut sidecar = Sidecar::of(2, 3).unfenced();
        sidecar.transaction.topology.members.get_mut("n1").unwrap().reachable = false;
        sidecar.memory.set_restarts(Restarts { deposed: deposed.map(n), ..Restarts::default() });
        sidecar.outcome(servers).1
    };
    assert_eq!(outcome(None, "- M 1"), Some((Appoint(n(2)), 10)));
    assert_eq!(outcome(Some(2), "- M 1"), Some((Follow(n(1)), 2)));
}

#[test]
fn without_fencing_only_the_successor_of_a_failed_switchover_gets_time_as_a_second_master() {
    let in_old_mesh = |node| Sidecar::of(node, 3).unfenced();
    let with_exec_driver = |node| Sidecar { driver_fences: false, ..Sidecar::of(node, 3) };
    for sidecar in [in_old_mesh, with_exec_driver] {
        assert_eq!(sidecar(2).outcome("M M 1").1, Some((Follow(n(1)), 0)));
        assert_eq!(sidecar(3).given_up().outcome("M 1 M").1, Some((Follow(n(1)), 0)));
        // Only the sidecar of n1 knows whether it has passed the role on.
        assert_eq!(sidecar(2).given_up().outcome("M M 1").1, Some((Follow(n(1)), 5)));
    }
    let mut restarted = Sidecar { memory: Memory::default(), ..with_exec_driver(2).given_up() };
    assert_eq!(restarted.outcome("M M 1").1, Some((Follow(n(1)), 5)));
}

/// Returns the servers that have diverged from `elected`, for a sidecar that has lost track of a switchover from n1 to n2.
fn diverged_from(elected: usize, servers: &str, restarts: Restarts) -> Vec<PeerName> {
    let mut sidecar = Sidecar { possible_successor: Some(n(2)), ..Sidecar::of(1, 3) };
    sidecar.memory.set_restarts(restarts);
    diverged(&sidecar.view(servers), &sidecar.memory, &n(elected))
}

#[test]
fn a_server_has_diverged_unless_it_is_empty_or_the_elected_one_continues_its_history() {
    let known = || Restarts {
        empty: [n(1)].into(),
        earlier_histories: [(n(3), "h".to_owned())].into(),
        ..Restarts::default()
    };
    for (servers, expected, case) in [
        ("2h7 1h7 1h9", &[][..], "one history"),
        ("2x0 1h50 1b90", &[], "n3 was promoted with all that n2 has"),
        ("2x0 1h51 1b90", &[n(2)], "that failover has lost a write"),
        ("2x0 1x5 1b90", &[n(2)], "n2 has followed a master that had restarted empty"),
        ("2x0 1y0 1b90", &[n(2)], "n2 has loaded a snapshot without an offset"),
    ] {
        assert_eq!(diverged_from(3, servers, known()), expected, "{case}");
    }
    assert_eq!(diverged_from(3, "2x0 1h50 1b90", Restarts::default()), [n(1), n(2)], "nothing is known");
    assert_eq!(diverged_from(1, "Ph7 Mx9 1y7", known()), [], "that is no election");
}

#[test]
fn a_log_has_diverged_unless_that_of_the_last_master_is_elected() {
    let from_log = |nodes: &[usize]| Restarts {
        from_log: nodes.iter().copied().map(n).collect(),
        ..Restarts::default()
    };
    assert_eq!(diverged_from(1, "2x0 1y0 1z0", from_log(&[1, 2, 3])), [n(2)], "n2 may have been master");
    assert_eq!(diverged_from(1, "2h7 1h7 1z0", from_log(&[3])), [n(3)]);
    let long_after = Restarts { is_master_forgotten: true, ..from_log(&[1, 2, 3]) };
    assert_eq!(diverged_from(1, "2x0 1y0 1z0", long_after), [n(2), n(3)]);
}

#[test]
fn an_election_waits_until_the_present_data_of_a_diverged_server_is_kept() {
    const SERVERS: &str = "2h7 1h7 1x5";
    assert_eq!(unkept(&Sidecar::of(1, 3).view(SERVERS), &Memory::default(), &n(1)), [], "older sidecars");
    for (mut sidecar, results) in
        [(Sidecar::of(1, 3).served(&[]), 1), (Sidecar::of(1, 3).served(&[]).ended(60), 0)]
    {
        let mut state = State::default();
        state.transaction = Some(sidecar.transaction.clone());
        let due = DivergedCopy::due(sidecar.view(SERVERS).server(&n(3)).unwrap(), &n(1));
        let mut awaited_after = |keeping, servers| {
            state.note_diverged_copy(1, n(3), DivergedCopy { keeping, ..due.clone() }, Timestamp(0));
            sidecar.transaction = state.transaction.clone().unwrap();
            unkept(&sidecar.view(servers), &sidecar.memory, &n(1))
        };
        assert_eq!(awaited_after(Keeping::Due, SERVERS), [n(3)]);
        assert_eq!(awaited_after(Keeping::Failed("full".to_owned()), SERVERS), [n(3)]);
        assert_eq!(awaited_after(Keeping::Done("kept".to_owned()), SERVERS), []);
        assert_eq!(awaited_after(Keeping::Due, SERVERS), [], "that request is late");
        assert_eq!(awaited_after(Keeping::Due, "2h7 1h7 1x6"), [n(3)], "it has served again");
        assert_eq!(state.journal.len(), 3);
        let kept_files = &sidecar.transaction.repairs().unwrap().kept_files;
        assert_eq!(kept_files.len(), results, "the result of a finished upgrade stands");
    }
}

#[test]
fn a_second_master_stays_parked_until_its_writes_are_kept_or_given_up() {
    const SERVERS: &str = "- 1h7 Px5";
    let mut sidecar = Sidecar::of(3, 3).served(&["h"]);
    assert!(!has_unkept_writes(&sidecar.view(SERVERS)), "a switchover has parked it");
    let mut state = State::default();
    state.transaction = Some(sidecar.transaction.clone());
    // The record is about an earlier master, so the tenure ignores it.
    let stray = StrayHistory { master_moves: 7, history: "x".to_owned(), branch_offset: None };
    state.note_stray(1, n(3), stray, true);
    let due = DivergedCopy::due(sidecar.view(SERVERS).server(&n(3)).unwrap(), &n(1));
    let mut is_unkept_after = |keeping, servers| {
        state.note_diverged_copy(1, n(3), DivergedCopy { keeping, ..due.clone() }, Timestamp(0));
        sidecar.transaction = state.transaction.clone().unwrap();
        has_unkept_writes(&sidecar.view(servers))
    };
    assert!(is_unkept_after(Keeping::Due, SERVERS));
    assert!(!is_unkept_after(Keeping::Due, "- 1h7 Ph7"), "it has synced since");
    assert!(!is_unkept_after(Keeping::Done("kept".to_owned()), SERVERS));
    assert!(is_unkept_after(Keeping::Failed("full".to_owned()), SERVERS));
    sidecar.transaction.begin_facts();
    sidecar.transaction.facts_mut().unwrap().waived = [CauseCode::UNKEPT_WRITES].into();
    assert!(!has_unkept_writes(&sidecar.view(SERVERS)));
    sidecar.transaction.facts_mut().unwrap().waived = [CauseCode::ONLY_COPY].into();
    assert!(has_unkept_writes(&sidecar.view(SERVERS)), "that waiver may be about another server");
    sidecar.transaction.repairs_mut().unwrap().unkept.insert(n(3), "full".to_owned());
    assert!(!has_unkept_writes(&sidecar.view(SERVERS)), "a revival has asked for it");
    let settled = [0, 5, 6].map(|offset| are_writes_settled(&sidecar.transaction, &n(3), "x", offset));
    assert_eq!(settled, [true, true, false], "later writes were not given up");
}

#[test]
fn a_master_that_has_restarted_parked_is_restored_only_if_no_replica_is_ahead() {
    let restarted = || Restarts { has_master_restarted: true, ..Restarts::default() };
    let promoted = |servers, restarts| action_after_restarts(1, servers, restarts);
    assert_eq!(promoted("Ph5 1h9 1h7", restarted()), Some(Promote(n(2))));
    assert_eq!(promoted("Px0 1h7 1h9", restarted()), Some(Promote(n(3))));
    assert_eq!(promoted("Ph9 1h9 -", restarted()), Some(Promote(n(1))));
    assert_eq!(promoted("Px0 - -", restarted()), None);
    assert_eq!(promoted("Px0 1y0 -", Restarts { empty: [n(2)].into(), ..restarted() }), None);
    assert_eq!(promoted("Ph5 1h5 -", Restarts { unsynced: [n(2)].into(), ..restarted() }), None);
    let with_successor = Restarts { earlier_histories: [(n(2), "h".to_owned())].into(), ..restarted() };
    assert_eq!(promoted("Ph50 1b50 -", with_successor), Some(Promote(n(1))));
    assert_eq!(
        promoted("Px0 1h9 -", Restarts { from_log: [n(1)].into(), ..restarted() }),
        Some(Promote(n(1)))
    );
}

#[test]
fn a_parked_master_is_not_restored_over_a_replica_with_its_successor_s_writes() {
    let branched = || Restarts { earlier_histories: [(n(3), "h".to_owned())].into(), ..Restarts::default() };
    assert_eq!(action_after_restarts(1, "Ph50 1h50 2b58", branched()), Some(Promote(n(3))));
    assert_eq!(action_after_restarts(1, "Ph50 1h50 2b50", branched()), Some(Promote(n(1))));
}

#[test]
fn only_the_master_wins_an_election_by_its_log() {
    let from_log = |node| Restarts { from_log: [n(node)].into(), ..Restarts::default() };
    assert_eq!(action_after_restarts(1, "2x0 1h9 1y0", from_log(1)), Some(Promote(n(1))));
    assert_eq!(action_after_restarts(1, "2x0 1h9 1y0", from_log(3)), Some(Promote(n(2))));
}

#[test]
fn an_operators_choice_is_not_left_to_a_switchover_that_cannot_continue() {
    let pending = || Sidecar::of(3, 3).switching().changed(RoleChange::Release(n(2)));
    let adopted = (Replaced, Some((Appoint(n(2)), 10)));
    assert_eq!(pending().outcome("2 M 2"), (Switching, None));
    assert_eq!(pending().outcome("P M 2"), adopted);

    let mut held = pending();
    held.transaction.authority.as_mut().unwrap().held.insert(n(1), None);
    assert_eq!(held.outcome("2 M 2"), adopted);
}
