use segue_api::{
    assessment::{Content, Counters, LostKind, MemoryEstimate, Method, Usage},
    facts::Evidence,
};

use super::*;
use crate::{
    plan::Event, state::EntryResponse, steps::Outcome, strategy::UpgradeStrategy, topology::Topology,
};

const NOW: Timestamp = Timestamp(0);
pub const MIB: u64 = 1 << 20;

/// Returns the evidence of a server that uses 50 of 100 MiB.
pub fn evidence(need_mib: u64, lost_keys: Option<u64>) -> Evidence {
    let usage = Usage { data_bytes: 50 * MIB, limit_bytes: Some(100 * MIB), ..Usage::default() };
    let content = lost_keys.map(|keys| {
        let kind =
            LostKind { kind: "array".to_owned(), count: keys, fix: String::new(), examples: Vec::new() };
        Ok(Content { keys, kinds: Vec::from_iter((keys > 0).then_some(kind)), ..Content::default() })
    });
    let need =
        MemoryEstimate { at_ms: 0, method: Method::Sampled, bytes: need_mib * MIB, present_bytes: 50 * MIB };
    Evidence {
        signs: Counters { usage, ..Counters::default() },
        need: Some(need),
        content,
        ..Evidence::default()
    }
}

pub fn upgraded() -> Transaction {
    let releases = ("redis-7.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let strategy =
        UpgradeStrategy { soak: std::time::Duration::ZERO, canary: 0, ..UpgradeStrategy::default() };
    let later = (None, Some(Box::default()));
    let mut upgrade =
        Transaction::begin_with(1, releases, strategy, Topology::of_nodes(3), later, NOW).unwrap().0;
    upgrade.begin_facts();
    run_until_failure(&mut upgrade, Step::Finalize);
    for node in upgrade.nodes.clone().into_keys() {
        upgrade.note_evidence(node, None, evidence(60, None), NOW);
    }
    upgrade
}

fn roll_back(upgrade: &mut Transaction, terms: &Terms) -> Result<(), String> {
    upgrade.roll_back_on(terms, Verdict::of(upgrade), NOW)
}

fn run_until_failure(upgrade: &mut Transaction, failing: Step) {
    while let Some(action) = upgrade.pending.first().map(|pending| pending.action.clone()) {
        let outcome = if action.step == failing { Outcome::Failed(String::new()) } else { Outcome::Done };
        upgrade.handle(Event::Ended(action.id, outcome), NOW);
    }
}

fn answer_inquiry(upgrade: &mut Transaction, evidence: &Evidence, at: Timestamp) {
    let inquiry = upgrade.inquiry().unwrap().clone();
    for node in inquiry.awaited {
        upgrade.note_evidence(node, Some(inquiry.number), evidence.clone(), at);
    }
}

pub fn assessed(evidence: &Evidence) -> Transaction {
    let mut upgrade = upgraded();
    upgrade.inquire(false, NOW);
    answer_inquiry(&mut upgrade, evidence, NOW);
    upgrade
}

fn answer(upgrade: &Transaction) -> Answer {
    upgrade.assess_rollback().unwrap().answer
}

#[test]
fn each_harm_needs_its_own_consent_and_a_refusal_changes_nothing() {
    let cases = [
        (evidence(60, Some(1)), Terms { accept_losses: true, ..Terms::default() }),
        (evidence(120, Some(0)), Terms { waive: vec![CauseCode::ROLLBACK_MEMORY], ..Terms::default() }),
        (
            Evidence { build_problem: Some(String::new()), ..evidence(60, Some(0)) },
            Terms { force: true, ..Terms::default() },
        ),
    ];
    for (index, (evidence, terms)) in cases.iter().enumerate() {
        let mut upgrade = assessed(evidence);
        let before = upgrade.clone();
        assert!(roll_back(&mut upgrade, &cases[(index + 2) % 3].1).is_err());
        assert_eq!(upgrade, before);
        roll_back(&mut upgrade, terms).unwrap();
        assert!(!upgrade.facts().unwrap().consent.as_ref().unwrap().concerns.is_empty());
    }
}

#[test]
fn deleted_content_needs_no_consent_and_gives_none_for_later_content() {
    let mut upgrade = upgraded();
    upgrade.topology.losses.insert("n1".into(), 297);
    upgrade.topology.rollback_only.insert("n1".into(), 297);
    assert!(roll_back(&mut upgrade, &Terms::default()).is_err());
    upgrade.inquire(true, NOW);
    answer_inquiry(&mut upgrade, &evidence(60, Some(0)), NOW);
    roll_back(&mut upgrade, &Terms::default()).unwrap();
    assert!(!upgrade.accepts_losses());
}

#[test]
fn a_yes_lasts_only_as_long_as_its_evidence_and_a_no_until_it_is_refuted() {
    assert_eq!(answer(&upgraded()), Answer::Yes);
    assert_eq!(
        answer(&assessed(&Evidence { may_have_newer_content: true, ..evidence(60, Some(0)) })),
        Answer::Unknown
    );
    let mut grown = evidence(60, Some(0));
    grown.signs.usage.data_bytes = 70 * MIB;
    assert_eq!(answer(&assessed(&grown)), Answer::Unknown);
    for (lost_keys, expected) in [(0, Answer::Unknown), (1, Answer::No)] {
        let mut upgrade = assessed(&evidence(60, Some(lost_keys)));
        upgrade.inquire(false, NOW);
        let reader = upgrade.inquiry().unwrap().readers.first().unwrap().clone();
        assert!(!upgrade.topology.is_master(&reader));
        assert_eq!(upgrade.note_evidence(reader, Some(1), evidence(60, Some(0)), NOW), EntryResponse::Stale);
        assert_eq!(answer(&upgrade), expected);
    }
}

#[test]
fn an_automatic_finalize_does_not_overtake_a_rollback_that_is_being_assessed() {
    let mut upgrade = upgraded();
    upgrade.phase = Phase::Upgraded { finalize_at: Some(Timestamp(1)) };
    upgrade.inquire(true, NOW);
    upgrade.handle(Event::Tick, Timestamp(60_000));
    answer_inquiry(&mut upgrade, &evidence(60, Some(0)), Timestamp(60_000));
    let phases = [69_999, 70_000].map(|at| {
        upgrade.handle(Event::Tick, Timestamp(at));
        upgrade.phase.label()
    });
    assert_eq!(phases, ["upgraded", "finalizing"]);
}

#[test]
fn a_rollback_can_be_withdrawn_until_it_has_changed_a_node() {
    for (failing, is_possible) in [(Step::Stop, true), (Step::SetAside, true), (Step::Install, false)] {
        let mut upgrade = upgraded();
        let before = upgrade.clone();
        roll_back(&mut upgrade, &Terms::default()).unwrap();
        assert!(upgrade.command(Command::Abort, NOW).is_err(), "a server may be stopping");
        run_until_failure(&mut upgrade, failing);
        assert_eq!(upgrade.command(Command::Abort, NOW).is_ok(), is_possible);
        assert_eq!(
            (upgrade.phase, upgrade.paused, upgrade.nodes) == (before.phase, None, before.nodes),
            is_possible
        );
    }
}

#[test]
fn the_verdict_in_the_entry_decides_even_if_this_sidecar_would_reach_another() {
    let (fitting, overflowing) = (assessed(&evidence(60, Some(0))), assessed(&evidence(120, Some(0))));
    assert!(fitting.clone().roll_back_on(&Terms::default(), Verdict::of(&overflowing), NOW).is_err());
    overflowing.clone().roll_back_on(&Terms::default(), Verdict::of(&fitting), NOW).unwrap();
}
