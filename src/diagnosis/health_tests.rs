use segue_api::{cause_code::CauseCode, facts::Facts};

use super::*;
use crate::cli::upgrade::tests::upgrading;

/// Returns an upgrade whose server n2 has crashed five times, and on which scripts fail.
pub(crate) fn harmed() -> FullStatus {
    let mut status = upgrading();
    status.at_ms = 100_000;
    let (worked, fails) = (
        Calls { count: 5000, failures: 1, micros: 60_000 },
        Calls { count: 1200, failures: 60, micros: 540_000 },
    );
    let period = |seconds, calls: Calls| Period {
        seconds,
        calls: calls.count,
        commands: [("EVALSHA".to_owned(), calls)].into(),
        counts_failures: true,
        bytes_per_key: Some(120),
        evictions: 0,
    };
    let crashes = Crashes {
        certain: 5,
        latest_at_ms: vec![70_000, 80_000, 95_000],
        signal: Some(11),
        ..Crashes::default()
    };
    let command = FailingCommand {
        name: "EVALSHA".to_owned(),
        before: Some(worked),
        after: fails,
        error: Some("ERR".to_owned()),
    };
    let comparison = Comparison {
        node: "n2".into(),
        is_master: true,
        before: period(7200, worked),
        after: period(40, fails),
    };
    let health = Health {
        crashes: [("n2".into(), crashes)].into(),
        failing: [("n2".into(), vec![command])].into(),
        comparison: Some(comparison),
        ..Health::default()
    };
    status.facts = Some(Facts { health: Some(health), ..Facts::default() });
    status
}

#[test]
fn a_finding_has_its_figures_and_holds_until_it_is_waived() {
    let mut status = harmed();
    let findings = [
        "The upgraded server of n2 has crashed: 5 times (most recently 5s, 20s, 30s ago), with signal 11",
        "EVALSHA keeps failing on the upgraded server of n2: 5.0% of 1,200 calls failed with ERR; <0.1% did before",
    ];
    assert_eq!(Vec::from_iter(causes(&status).into_iter().map(|cause| cause.problem)), findings);
    status.facts.as_mut().unwrap().waived.insert(CauseCode::SERVER_CRASHED);
    assert_eq!(causes(&status).len(), 1);
    assert_eq!(all_findings(&status), findings);
}

#[test]
fn the_comparison_says_how_much_was_observed() {
    let status = harmed();
    let BeforeAndAfter { rows, notes } = before_and_after(&status).unwrap();
    assert_eq!(
        rows,
        [
            ["crashes", "-", "5"],
            ["EVALSHA", "12.0 µs, <0.1% failed", "450 µs, 5.0% failed"],
            ["memory per key", "120 B", "120 B"],
            ["evictions", "0 in 2h 0m", "0 in 40s"],
        ]
    );
    assert_eq!(notes[0], "Observed: 40s and 1,200 calls on n2, a master.");
}

#[test]
fn a_short_or_idle_observation_is_little_evidence() {
    let is_little = |seconds, calls| {
        let mut status = harmed();
        let after =
            &mut status.facts.as_mut().unwrap().health.as_mut().unwrap().comparison.as_mut().unwrap().after;
        (after.seconds, after.calls) = (seconds, calls);
        little_evidence(&status).is_some()
    };
    assert!(!is_little(OBSERVED_S_MIN, OBSERVED_CALLS_MIN));
    assert!(
        is_little(OBSERVED_S_MIN - 1, OBSERVED_CALLS_MIN)
            && is_little(OBSERVED_S_MIN, OBSERVED_CALLS_MIN - 1)
    );
}
