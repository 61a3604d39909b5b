//! Tests of single decisions. Whole revivals, with faults, are covered by `tests/sim`.

use super::*;
use crate::{
    plan::Event,
    rollback::{
        consent::{Terms, Verdict, tests::upgraded},
        copies::tests::{log, memory, snapshot},
        outages::ServerReport,
        repairs::Dating,
    },
    steps::{Generation, Outcome},
};

const NOW: Timestamp = Timestamp(0);

/// An upgrade in its open window, with the master first in `nodes`.
struct Window {
    upgrade: Transaction,
    nodes: Vec<PeerName>,
}

impl Window {
    fn new() -> Self {
        let mut upgrade = upgraded();
        upgrade.observed.as_mut().unwrap().repairs = Some(Repairs::default());
        upgrade.codes.get_or_insert_default();
        let mut nodes: Vec<_> = upgrade.nodes.keys().cloned().collect();
        nodes.sort_by_key(|node| !upgrade.topology.is_master(node));
        Self { upgrade, nodes }
    }

    fn with_failed_master(copies: &[DataCopy]) -> Self {
        let mut window = Self::new();
        window.report(0, ServerReport::Outage(Some(ServerOutage::Down)));
        window.roll_back(&Terms::default());
        for (node, copy) in copies.iter().enumerate() {
            window.report(node, ServerReport::Copy { revival: 1, copy: Box::new(copy.clone()) });
        }
        window
    }

    fn report(&mut self, node: usize, report: ServerReport) {
        self.upgrade.note_server(self.nodes[node].clone(), report, NOW);
    }

    fn roll_back(&mut self, terms: &Terms) {
        self.upgrade.roll_back_on(terms, Verdict::of(&self.upgrade), NOW).unwrap();
        self.upgrade.handle(Event::Tick, NOW);
    }

    fn pending(&self) -> Vec<(usize, Step)> {
        let position = |name: &PeerName| self.nodes.iter().position(|node| node == name).unwrap();
        let actions = self.upgrade.pending.iter().map(|pending| &pending.action);
        actions.map(|action| (position(&action.node), action.step)).collect()
    }

    fn finish_step(&mut self) {
        self.upgrade.handle(Event::Ended(self.upgrade.pending[0].action.id, Outcome::Done), NOW);
    }
}

#[test]
fn no_server_is_touched_until_the_copies_are_known_and_then_the_master_goes_first() {
    assert_eq!(Window::with_failed_master(&[log(0), log(0)]).pending(), []);
    assert_eq!(Window::with_failed_master(&[log(0), log(0), log(0)]).pending(), [(0, Step::Stop)]);
}

#[test]
fn a_replica_is_promoted_only_after_the_failed_master_has_been_stopped() {
    let mut window = Window::with_failed_master(&[snapshot(1), memory(2), memory(3)]);
    assert_eq!(window.pending(), [(0, Step::Stop)]);
    assert!(!window.upgrade.is_due_for_promotion(&window.nodes[2]));
    window.finish_step();
    assert!(window.upgrade.is_due_for_promotion(&window.nodes[2]));
}

#[test]
fn a_replica_that_is_promoted_with_the_new_release_gives_up_its_restart() {
    for has_wrong_release in [false, true] {
        let mut window = Window::with_failed_master(&[snapshot(1), memory(2)]);
        let progress = NodeProgress::at(Generation::Old, Step::Notify);
        window.upgrade.nodes.get_mut(&window.nodes[2]).unwrap().progress = Some(progress);
        let copy = Box::new(DataCopy { has_wrong_release, ..memory(3) });
        window.report(2, ServerReport::Copy { revival: 1, copy });
        assert_eq!(window.upgrade.is_changing(&window.nodes[2]), !has_wrong_release);
    }
}

#[test]
fn the_end_of_a_revival_s_pause_leaves_no_node_blocked() {
    let mut window = Window::with_failed_master(&[snapshot(1), memory(2)]);
    window.upgrade.handle(Event::Tick, NOW.after(ANSWER_TIME_MAX));
    assert!(window.upgrade.awaits_choice_of_copy());
    window.upgrade.nodes.get_mut(&window.nodes[1]).unwrap().blocked = Some("its stop failed".to_owned());
    window.report(2, ServerReport::Copy { revival: 1, copy: Box::new(memory(3)) });
    assert!(window.upgrade.paused.is_none() && window.upgrade.nodes[&window.nodes[1]].blocked.is_none());
}

#[test]
fn without_proof_the_rollback_waits_for_consent_and_keeps_the_doubtful_files() {
    let mut window = Window::with_failed_master(&[snapshot(1), memory(2)]);
    window.upgrade.handle(Event::Tick, NOW.after(ANSWER_TIME_MAX));
    assert!(window.upgrade.awaits_choice_of_copy());
    assert_eq!(window.pending(), []);

    window.roll_back(&Terms { accept_losses: true, ..Terms::default() });
    window.upgrade.handle(Event::Tick, NOW.after(ANSWER_TIME_MAX));
    assert_eq!(window.pending(), [(0, Step::Stop)]);
    assert_eq!(window.upgrade.repairs().unwrap().files_to_keep, [window.nodes[2].clone()].into());
}

#[test]
fn a_snapshot_is_not_proven_to_be_newer_than_the_kept_files_of_an_emptied_replica() {
    let nothing = DataCopy { source: CopySource::Nothing, ..DataCopy::default() };
    for (own, needs_consent) in [(snapshot(1), true), (log(0), false)] {
        let mut window = Window::with_failed_master(&[own, nothing.clone()]);
        window.report(1, ServerReport::KeptFiles(Some("/data/kept".to_owned())));
        window.report(2, ServerReport::Copy { revival: 1, copy: Box::new(nothing.clone()) });
        assert_eq!(window.upgrade.awaits_choice_of_copy(), needs_consent);
        assert_eq!(format!("{:?}", window.upgrade.paused).contains("the files in /data/kept"), needs_consent);
    }
}

#[test]
fn an_older_copy_with_another_history_is_kept_once_a_master_has_restarted_without_its_writes() {
    let position = Some(("other".to_owned(), 9));
    let older = DataCopy { position, is_current: false, ..log(0) };
    let newest = DataCopy { complete_until_ms: Some(60_000), ..memory(2) };
    for has_restarted in [false, true] {
        let mut window = Window::with_failed_master(&[snapshot(1), older.clone()]);
        if has_restarted {
            window.report(0, ServerReport::Restarted);
        }
        window.report(2, ServerReport::Copy { revival: 1, copy: Box::new(newest.clone()) });
        assert_eq!(window.pending(), [(0, Step::Stop)], "the choice needs no consent");
        let to_keep = Vec::from_iter(window.upgrade.repairs().unwrap().files_to_keep.clone());
        assert_eq!(to_keep, Vec::from_iter(has_restarted.then(|| window.nodes[1].clone())));
    }
}

#[test]
fn a_copy_is_kept_if_it_is_older_only_by_a_clock_that_no_sidecar_may_have_watched() {
    for (newest, dating, is_kept) in [
        (memory(2), Dating::Watched, false),
        (memory(2), Dating::Unwatched, true),
        (snapshot(2), Dating::Watched, true),
        (DataCopy { dating: Dating::Unwatched, ..memory(2) }, Dating::Watched, true),
    ] {
        let newest = DataCopy { complete_until_ms: Some(60_000), ..newest };
        let older = DataCopy { is_current: false, complete_until_ms: None, dating, ..log(0) };
        let window = Window::with_failed_master(&[older, snapshot(1), newest]);
        let repairs = window.upgrade.repairs().unwrap();
        assert_eq!(repairs.revivals[0].chosen.as_ref().unwrap().assurance, Assurance::Newest);
        assert_eq!(
            Vec::from_iter(&repairs.files_to_keep),
            Vec::from_iter(is_kept.then_some(&window.nodes[0]))
        );
    }
}

#[test]
fn a_replica_that_has_not_synced_from_a_restarted_master_is_kept_although_that_serves() {
    let of = |history: &str| DataCopy { position: Some((history.to_owned(), 9)), ..memory(9) };
    let serving = DataCopy { is_current: true, has_led_to_the_end: true, seen_at_ms: Some(0), ..of("later") };
    let mut window = Window::with_failed_master(&[serving, of("earlier")]);
    window.report(0, ServerReport::Restarted);
    window.report(2, ServerReport::Copy { revival: 1, copy: Box::new(of("later")) });
    let repairs = window.upgrade.repairs().unwrap();
    assert_eq!(repairs.revivals[0].chosen.as_ref().unwrap().assurance, Assurance::Complete);
    assert_eq!(Vec::from_iter(&repairs.files_to_keep), [&window.nodes[1]]);
}

#[test]
fn a_running_server_that_cannot_keep_its_doubtful_data_holds_the_revival_until_that_is_waived() {
    let of_other_history = DataCopy { position: Some(("other".to_owned(), 1)), ..memory(1) };
    let mut window = Window::with_failed_master(&[snapshot(1), of_other_history, memory(2)]);
    let mut terms = Terms { accept_losses: true, ..Terms::default() };
    window.roll_back(&terms);
    window.finish_step();
    window.report(1, ServerReport::CannotKeep("the server can't save".to_owned()));
    assert!(window.upgrade.awaits_choice_of_copy());
    assert!(!window.upgrade.is_due_for_promotion(&window.nodes[2]));

    terms.waive.push(CauseCode::ONLY_COPY);
    window.roll_back(&terms);
    window.report(1, ServerReport::CannotKeep("the server can't save".to_owned()));
    assert!(window.upgrade.paused.is_none() && window.upgrade.is_due_for_promotion(&window.nodes[2]));
    assert!(window.upgrade.repairs().unwrap().unkept.contains_key(&window.nodes[1]));
}

#[test]
fn a_failing_master_that_cannot_be_stopped_is_tried_again_once_the_operator_has_consented() {
    let mut window = Window::new();
    window.report(0, ServerReport::Outage(Some(ServerOutage::Failing)));
    window.roll_back(&Terms::default());
    let serving = DataCopy { is_current: true, has_led_to_the_end: true, restarts: true, ..memory(2) };
    for (node, copy) in [serving, memory(1), memory(1)].into_iter().enumerate() {
        window.report(node, ServerReport::Copy { revival: 1, copy: Box::new(copy) });
    }
    let stop = window.upgrade.pending[0].action.id;
    window.upgrade.handle(Event::Ended(stop, Outcome::Failed("newer content".to_owned())), NOW);
    assert_eq!(window.upgrade.revival_of(&window.nodes[0]), None);

    let mut crashed = Window { upgrade: window.upgrade.clone(), nodes: window.nodes.clone() };
    crashed.report(0, ServerReport::Outage(Some(ServerOutage::Down)));
    crashed.report(0, ServerReport::Outage(Some(ServerOutage::Failing)));
    assert!(crashed.upgrade.revival_of(&crashed.nodes[0]).is_some(), "it is spared only until it is down");

    window.roll_back(&Terms { accept_losses: true, ..Terms::default() });
    assert!(window.upgrade.revival_of(&window.nodes[0]).is_some());
}

#[test]
fn a_server_that_hangs_as_the_new_master_becomes_the_one_to_be_revived() {
    let led_until = |at_s: u64| DataCopy { led_at_ms: Some(at_s * 1000), ..log(at_s) };
    let failed = DataCopy { clock_offset_ms: Some(0), ..led_until(10) };
    let with_lagging_clock = DataCopy { clock_offset_ms: Some(15_000), ..led_until(5) };
    for successor in [led_until(20), with_lagging_clock] {
        let hung = DataCopy { is_hung: true, has_led_to_the_end: true, ..successor };
        let mut window = Window::with_failed_master(&[failed.clone(), hung]);
        window.report(1, ServerReport::Outage(Some(ServerOutage::Hung)));
        window.report(2, ServerReport::Copy { revival: 1, copy: Box::new(memory(1)) });
        assert_eq!(window.pending(), []);
        assert_eq!(
            window.upgrade.revival_of(&window.nodes[1]).map(|open| &open.master),
            Some(&window.nodes[1])
        );
    }
}

#[test]
fn so_does_one_that_has_hung_unseen_after_the_master_was_pointed_at_it() {
    for (last_seen_at_ms, revived) in [(1000, 1), (3000, 0)] {
        let yielded_to = Some(Window::new().nodes[1].clone());
        let demoted = DataCopy { yielded_to, seen_at_ms: Some(2000), ..memory(1) };
        let hung = DataCopy { is_hung: true, seen_at_ms: Some(last_seen_at_ms), ..snapshot(1) };
        let window = Window::with_failed_master(&[demoted, hung, memory(1)]);
        assert!(window.upgrade.topology.is_master(&window.nodes[revived]));
    }
}

#[test]
fn consent_from_before_the_failure_does_not_cover_an_unproven_copy() {
    let mut window = Window::new();
    window.roll_back(&Terms { accept_losses: true, ..Terms::default() });
    window.report(0, ServerReport::Outage(Some(ServerOutage::Down)));
    for (node, copy) in [DataCopy::default(), memory(2), memory(1)].into_iter().enumerate() {
        window.report(node, ServerReport::Copy { revival: 1, copy: Box::new(copy) });
    }
    assert!(window.upgrade.awaits_choice_of_copy());
}

#[test]
fn a_chosen_replica_without_a_log_has_lost_its_copy_once_it_restarts() {
    let has_lost = |had_log, run| {
        let copy = DataCopy { had_log, run: Some("first".to_owned()), ..memory(3) };
        let window = Window::with_failed_master(&[snapshot(1), memory(2), copy]);
        window.upgrade.revival_of(&window.nodes[2]).unwrap().has_lost_chosen_copy(Some(run))
    };
    assert!(has_lost(false, "second") && !has_lost(false, "first") && !has_lost(true, "second"));
}

#[test]
fn a_chosen_snapshot_is_in_doubt_once_the_process_that_has_loaded_it_is_replaced() {
    let mut window = Window::with_failed_master(&[snapshot(3), snapshot(2), snapshot(1)]);
    assert!(window.upgrade.revival_of(&window.nodes[0]).unwrap().awaits_loader());
    window.report(0, ServerReport::Loaded { revival: 1, run: "first".to_owned() });
    let revival = window.upgrade.revival_of(&window.nodes[0]).unwrap();
    assert!(revival.has_lost_chosen_copy(Some("second")) && !revival.has_lost_chosen_copy(Some("first")));
}

#[test]
fn a_master_that_comes_back_ends_the_revival() {
    let mut window = Window::with_failed_master(&[snapshot(1), memory(2), memory(3)]);
    window.report(0, ServerReport::Outage(None));
    assert_eq!(window.upgrade.revival_of(&window.nodes[0]), None);
    assert!(!window.pending().contains(&(0, Step::Stop)));
}

#[test]
fn replicas_that_are_down_are_restarted_at_once() {
    let mut window = Window::new();
    for replica in [1, 2] {
        window.report(replica, ServerReport::Outage(Some(ServerOutage::Down)));
    }
    assert_eq!(window.pending(), [], "only a rollback repairs");
    window.roll_back(&Terms::default());
    let mut pending = window.pending();
    pending.sort_by_key(|(node, _)| *node);
    assert_eq!(pending, [(1, Step::Stop), (2, Step::Stop)]);
}
