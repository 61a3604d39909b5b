use super::*;
use crate::rollback::{
    doubts::{describe_copy, describe_doubt},
    log_index::tests::{end, index},
};

const FAILED_AT_S: u64 = 100;

pub fn memory(offset: u64) -> DataCopy {
    let position = Some(("history".to_owned(), offset));
    DataCopy { source: CopySource::Memory, position, ..DataCopy::default() }
}

pub fn snapshot(offset: u64) -> DataCopy {
    DataCopy { source: CopySource::Snapshot, restarts: true, ..memory(offset) }
}

/// Returns the append-only files of a server that was in sync until it failed.
pub fn log(failed_at_s: u64) -> DataCopy {
    let at_ms = Some(failed_at_s * 1000);
    DataCopy {
        source: CopySource::Log,
        written_at_ms: at_ms,
        complete_until_ms: at_ms,
        seen_at_ms: at_ms,
        is_current: true,
        restarts: true,
        ..DataCopy::default()
    }
}

fn shard() -> [PeerName; 3] {
    ["n1".into(), "n2".into(), "n3".into()]
}

/// Returns a revival for n1. The nodes after the last of the `copies` have not answered.
fn revival(copies: &[DataCopy]) -> Revival {
    Revival {
        number: 1,
        master: "n1".into(),
        outage: ServerOutage::Down,
        began_at_ms: (FAILED_AT_S + 60) * 1000,
        copies: shard().into_iter().zip(copies.iter().cloned()).collect(),
        chosen: None,
        is_fenced: false,
        has_failed_copy: false,
    }
}

/// Returns the chosen node with its assurance, and the nodes that may have newer writes.
fn choice(copies: &[DataCopy]) -> String {
    let Selection { chosen, doubts } = select(&revival(copies), &shard(), &KeptFiles::new());
    chosen.map_or_else(String::new, |chosen| format!("{} {:?} {doubts:?}", chosen.node, chosen.assurance))
}

#[test]
fn the_log_of_the_failed_master_is_complete_unless_another_server_has_taken_writes_since() {
    assert_eq!(choice(&[log(FAILED_AT_S), log(FAILED_AT_S), memory(7)]), "n1 Complete []");
    assert_eq!(choice(&[log(FAILED_AT_S)]), "n1 Complete []");
    assert_eq!(choice(&[log(FAILED_AT_S), log(FAILED_AT_S + 30), log(FAILED_AT_S)]), "n2 Newest []");
    assert!(choice(&[log(FAILED_AT_S), log(FAILED_AT_S + 3), log(FAILED_AT_S)]).contains("Accepted"));
    let promoted = DataCopy { led_at_ms: Some(FAILED_AT_S * 1000 + 1), ..log(FAILED_AT_S) };
    assert!(choice(&[log(FAILED_AT_S), promoted, log(0)]).contains("Accepted"));
}

#[test]
fn a_snapshot_from_just_after_the_last_poll_counts_with_its_own_time() {
    let saved = |history: &str, in_sync_ms: u64, seen_ms, saved_ms: u64| DataCopy {
        position: Some((history.to_owned(), 7)),
        written_at_ms: Some(saved_ms),
        complete_until_ms: Some(in_sync_ms.min(saved_ms)),
        seen_at_ms: Some(seen_ms),
        ..snapshot(7)
    };
    let chosen = |replica| choice(&[saved("a", 98_800, 98_800, 98_100), replica])[..2].to_owned();
    assert_eq!(chosen(saved("b", 98_000, 98_000, 98_900)), "n2");
    for in_sync_ms in [97_500, 98_000] {
        assert_eq!(chosen(saved("b", in_sync_ms, 98_950, 98_900)), "n2", "it saved before its next poll");
    }
    assert_eq!(chosen(saved("b", 96_000, 99_500, 98_900)), "n1", "a poll in between saw it without its link");
    assert_eq!(chosen(saved("b", 96_000, 98_500, 98_900)), "n1", "it was seen without its link");
    assert_eq!(chosen(saved("b", 98_000, 98_000, 110_000)), "n1", "its link is unknown for too long");
}

#[test]
fn a_copy_that_looks_older_on_only_one_clock_is_not_given_up() {
    let at =
        |failed_at_s, offset_s: i64| DataCopy { clock_offset_ms: Some(offset_s * 1000), ..log(failed_at_s) };
    let replica = at(FAILED_AT_S, 0);
    // The master's host was suspended for 30 s, or its time of day is that far ahead.
    let lagging = [at(FAILED_AT_S - 30, 30), replica.clone(), replica.clone()];
    assert!(choice(&lagging).starts_with("n1 Accepted"));
    let behind = [at(FAILED_AT_S, -30), replica.clone(), replica.clone()];
    assert!(choice(&behind).starts_with("n1 Accepted"));
    assert_eq!(choice(&[at(FAILED_AT_S, 1), replica.clone(), replica]), "n1 Complete []");
}

#[test]
fn a_predecessor_replaces_a_master_with_a_log_only_if_their_clocks_agree() {
    let led_at_ms = Some(FAILED_AT_S * 1000);
    let predecessor =
        DataCopy { led_at_ms, ends_with_own_term: true, clock_offset_ms: Some(0), ..log(FAILED_AT_S) };
    let empty = DataCopy { source: CopySource::Nothing, ..DataCopy::default() };
    let outcome = |offset_ms: u64| {
        let master = DataCopy { clock_offset_ms: Some(-offset_ms.cast_signed()), ..log(FAILED_AT_S - 10) };
        choice(&[master, predecessor.clone(), empty.clone()])
    };
    assert_eq!(outcome(TIME_MARGIN_MS), "n2 Newest []");
    // The master's host was suspended, and its time of day is behind too.
    assert_eq!(outcome(TIME_MARGIN_MS + 1), r#"n1 Accepted ["n2"]"#);
}

/// Returns the copy as a node describes it whose clocks disagree with the others' by `difference_ms`.
fn with_clocks(difference_ms: u64, copy: DataCopy) -> DataCopy {
    DataCopy { clock_offset_ms: Some(-difference_ms.cast_signed()), ..copy }
}

#[test]
fn a_copy_that_looks_older_on_both_clocks_is_given_up_only_if_those_agree_with_the_others() {
    let replica = with_clocks(0, DataCopy { complete_until_ms: Some(FAILED_AT_S * 1000), ..memory(9) });
    let empty = DataCopy { source: CopySource::Nothing, ..DataCopy::default() };
    let rebooted = DataCopy { is_current: false, ..log(10) };
    let hung = DataCopy { is_hung: true, silent_since_ms: Some(10_000), ..snapshot(1) };
    for (master, doubted) in [(rebooted, r#"n2 Accepted ["n1"]"#), (hung, "n2 Accepted []")] {
        let outcome = |ms| choice(&[with_clocks(ms, master.clone()), replica.clone(), empty.clone()]);
        assert_eq!(outcome(TIME_MARGIN_MS), "n2 Newest []");
        assert_eq!(outcome(TIME_MARGIN_MS + 1), doubted);
    }
    assert_eq!(choice(&[with_clocks(60_000, snapshot(1)), replica, empty]), "n2 Newest []", "by offset");
}

#[test]
fn a_master_s_log_needs_consent_if_only_clocks_that_disagree_rule_out_a_successor() {
    let own = DataCopy {
        led_at_ms: Some(FAILED_AT_S * 1000),
        has_led_to_the_end: true,
        log_index: Some(index(&[(9, 9)], 9)),
        ..log(FAILED_AT_S)
    };
    let running = DataCopy { written_at_ms: Some(FAILED_AT_S * 1000), ..memory(9) };
    let beside = |ms, other| revival(&[with_clocks(0, own.clone()), with_clocks(ms, other), running.clone()]);
    let outcome = |ms, other| choice(&Vec::from_iter(beside(ms, other).copies.into_values()));
    let former_master = DataCopy { led_at_ms: Some(10_000), ..log(10) };
    for other in [log(10), former_master.clone()] {
        assert_eq!(outcome(TIME_MARGIN_MS, other.clone()), "n1 Complete []");
        assert_eq!(outcome(TIME_MARGIN_MS + 1, other), r#"n1 Accepted ["n2", "n3"]"#);
    }
    let followed = DataCopy { last_write: Some(end(9)), ..former_master.clone() };
    for other in [running.clone(), followed.clone()] {
        assert_eq!(outcome(60_000, other), "n1 Complete []");
    }

    let overturns = |ms, late| may_have_led_later(&beside(ms, late), &"n2".into());
    assert!(overturns(60_000, former_master.clone()));
    assert!(!overturns(0, former_master) && !overturns(60_000, followed));
}

#[test]
fn a_doubt_identifies_the_clocks_that_disagree() {
    let revival = revival(&[0, 30_500, 90_000].map(|ms| with_clocks(ms, log(FAILED_AT_S))));
    let chosen = select(&revival, &shard(), &KeptFiles::new()).chosen;
    let doubt = describe_doubt(&revival, &shard(), chosen.as_ref(), &KeptFiles::new());
    let expected =
        "the host's or the sidecar's clock on n1 differs from that on n2 by 30s, and on n3 by 1m 30s";
    assert!(doubt.ends_with(expected), "{doubt}");
}

#[test]
fn if_the_clocks_disagree_the_doubts_are_about_the_copy_that_is_used() {
    let timed = |copy, at_s: u64, offset_s: i64| {
        let at_ms = Some(at_s * 1000);
        DataCopy {
            written_at_ms: at_ms,
            complete_until_ms: at_ms,
            clock_offset_ms: Some(offset_s * 1000),
            ..copy
        }
    };
    let outcome = |unsaved_changes| {
        let master = DataCopy { position: None, unsaved_changes, ..snapshot(1) };
        choice(&[timed(master, 4, 3000), timed(snapshot(33), 6, 0), timed(memory(36), 7, 0)])
    };
    assert_eq!(outcome(0), r#"n1 Accepted ["n2", "n3"]"#);
    assert_eq!(outcome(24), r#"n3 Accepted ["n1"]"#);
}

#[test]
fn a_master_that_has_run_on_as_a_replica_may_lack_the_writes_of_its_successor() {
    let led_until = |at_s: u64| DataCopy { led_at_ms: Some(at_s * 1000), ..log(FAILED_AT_S) };
    assert!(choice(&[led_until(FAILED_AT_S - 10), led_until(FAILED_AT_S - 1), log(0)]).contains("Accepted"));
    assert_eq!(choice(&[led_until(FAILED_AT_S), led_until(FAILED_AT_S - 10), log(0)]), "n1 Complete []");
}

#[test]
fn an_append_that_no_poll_has_followed_may_be_that_of_a_new_master() {
    let appended =
        |after_ms: u64| DataCopy { written_at_ms: Some(FAILED_AT_S * 1000 + after_ms), ..log(FAILED_AT_S) };
    assert_eq!(choice(&[log(FAILED_AT_S), appended(FAILOVER_TIME_MIN_MS)]), "n1 Complete []");
    assert!(choice(&[log(FAILED_AT_S), appended(FAILOVER_TIME_MIN_MS + 1)]).contains("Accepted"));
    assert_eq!(
        choice(&[log(FAILED_AT_S), log(FAILED_AT_S + 1)]),
        "n1 Complete []",
        "it was seen as a replica"
    );
}

#[test]
fn the_highest_offset_of_one_history_is_the_newest_copy() {
    assert_eq!(choice(&[snapshot(5), memory(9), memory(8)]), "n2 Newest []");
    assert_eq!(choice(&[snapshot(5), memory(8), snapshot(9)]), "n3 Newest []");
    assert_eq!(choice(&[snapshot(9), snapshot(9), memory(9)]), "n3 Newest []", "it serves soonest");
}

#[test]
fn a_copy_that_cannot_be_compared_needs_consent() {
    assert_eq!(choice(&[snapshot(5), memory(9)]), r#"n2 Accepted ["n3"]"#);
    assert_eq!(choice(&[DataCopy::default(), memory(9), memory(8)]), r#"n2 Accepted ["n1"]"#);
    let of_other_history = DataCopy { position: Some(("other".to_owned(), 1)), ..snapshot(1) };
    assert_eq!(choice(&[snapshot(5), memory(9), of_other_history]), r#"n2 Accepted ["n3"]"#);
    let unusable = DataCopy { obstacle: Some(String::new()), ..snapshot(10) };
    assert_eq!(choice(&[unusable, memory(9), memory(8)]), r#"n2 Accepted ["n1"]"#);
}

#[test]
fn times_show_the_newer_copy_only_beyond_the_margin() {
    let saved = |at_ms| DataCopy { written_at_ms: Some(at_ms), position: None, ..snapshot(0) };
    let until_ms = FAILED_AT_S * 1000;
    assert!(includes(&log(FAILED_AT_S), &saved(until_ms - TIME_MARGIN_MS)));
    assert!(!includes(&log(FAILED_AT_S), &saved(until_ms - TIME_MARGIN_MS + 1)));
}

#[test]
fn an_uncertain_age_proves_nothing() {
    let uncertain = |copy| DataCopy { dating: Dating::Uncertain, ..copy };
    let replica = DataCopy { complete_until_ms: Some(FAILED_AT_S * 1000), ..memory(9) };
    let rebooted = DataCopy { is_current: false, ..log(10) };
    let beside_replicas = |master| choice(&[master, replica.clone(), memory(8)]);
    assert_eq!(beside_replicas(rebooted.clone()), "n2 Newest []");
    assert_eq!(beside_replicas(uncertain(rebooted.clone())), r#"n2 Accepted ["n1"]"#);
    assert_eq!(beside_replicas(uncertain(snapshot(1))), "n2 Newest []", "by offset");

    let revival = revival(&[log(FAILED_AT_S), log(10), uncertain(rebooted)]);
    let chosen = select(&revival, &shard(), &KeptFiles::new()).chosen.unwrap();
    assert_eq!(unaccounted(&revival, &shard(), &chosen), ["n3".into()]);
    let doubt = describe_doubt(&revival, &shard(), Some(&chosen), &KeptFiles::new());
    assert!(doubt.contains("n2, 2m 30s old; ") && doubt.contains("n3, 2m 30s old (the age is "), "{doubt}");
}

#[test]
fn a_snapshot_with_an_unwatched_time_is_kept_whichever_copy_is_chosen() {
    let stale = DataCopy { position: None, written_at_ms: Some(0), ..snapshot(1) };
    let received = DataCopy { dating: Dating::Unwatched, ..stale.clone() };
    let running = DataCopy { complete_until_ms: Some(FAILED_AT_S * 1000), ..memory(9) };
    let choose = |revival: &Revival| select(revival, &shard(), &KeptFiles::new()).chosen.unwrap();

    let beside_replica = revival(&[received.clone(), running, stale.clone()]);
    let chosen = choose(&beside_replica);
    assert_eq!(chosen.assurance, Assurance::Newest);
    assert_eq!(misdated(&beside_replica, &chosen), ["n1".into()]);

    let beside_log = revival(&[log(FAILED_AT_S), stale, received]);
    let chosen = choose(&beside_log);
    assert_eq!(chosen.assurance, Assurance::Complete);
    assert_eq!(unaccounted(&beside_log, &shard(), &chosen), ["n3".into()]);
}

#[test]
fn a_server_that_hangs_is_killed_unasked_only_if_another_copy_has_its_writes() {
    let hung = |copy, at_s: u64| DataCopy {
        is_hung: true,
        seen_at_ms: Some(at_s * 1000),
        silent_since_ms: Some(at_s * 1000),
        ..copy
    };
    let replica = || DataCopy { complete_until_ms: Some(FAILED_AT_S * 1000), ..memory(9) };
    assert_eq!(choice(&[hung(log(FAILED_AT_S), FAILED_AT_S), replica(), replica()]), "n1 Complete []");
    assert_eq!(choice(&[hung(snapshot(5), FAILED_AT_S), replica(), memory(8)]), "n2 Accepted []");
    assert_eq!(choice(&[snapshot(5), replica(), hung(snapshot(1), FAILED_AT_S)]), "n2 Accepted []");
    assert_eq!(choice(&[snapshot(5), replica(), hung(snapshot(1), 0)]), "n2 Newest []");
    let unwatched = DataCopy { seen_at_ms: Some(0), ..hung(snapshot(5), FAILED_AT_S) };
    assert_eq!(choice(&[unwatched, replica(), memory(8)]), "n2 Accepted []");
}

#[test]
fn an_empty_server_is_never_preferred_to_one_with_data() {
    let empty = DataCopy { source: CopySource::Nothing, ..DataCopy::default() };
    assert_eq!(choice(&[empty.clone(), empty.clone(), snapshot(1)]), "n3 Newest []");
    let unusable = DataCopy { obstacle: Some(String::new()), ..snapshot(1) };
    assert_eq!(choice(&[empty.clone(), empty, unusable]), "");
}

#[test]
fn a_doubt_lists_every_copy_with_its_age() {
    let revival = revival(&[DataCopy::default(), log(FAILED_AT_S)]);
    let chosen = select(&revival, &shard(), &KeptFiles::new()).chosen;
    assert_eq!(
        describe_doubt(&revival, &shard(), chosen.as_ref(), &KeptFiles::new()),
        "the master n1 is down, and the copy on n2 can't be shown to be the newest. The copies: the unexamined files of n1; \
         the append-only files of n2, 1m old; nothing is known of n3, whose sidecar has not answered"
    );
}

#[test]
fn a_serving_master_is_ruled_out_only_by_a_replica_that_is_withheld_from_it() {
    let position = Some(("since its restart".to_owned(), 1));
    let serving = DataCopy { position, keys: Some(10), has_led_to_the_end: true, ..memory(0) };
    let revival = revival(&[serving, DataCopy { keys: Some(100), ..memory(9) }]);
    assert!(without_depleted_master(&revival, &BTreeMap::new()).is_none());
    assert!(without_depleted_master(&revival, &[("n2".into(), "n1".into())].into()).is_some());
}

#[test]
fn the_files_of_a_withheld_replica_rule_out_its_master_s_too() {
    let is_ruled_out_by = |other: DataCopy| {
        let revival = revival(&[log(FAILED_AT_S), other]);
        without_depleted_master(&revival, &[("n2".into(), "n1".into())].into()).is_some()
    };
    assert!(is_ruled_out_by(log(FAILED_AT_S - 30)));
    assert!(!is_ruled_out_by(DataCopy { source: CopySource::Nothing, ..DataCopy::default() }));
}

#[test]
fn a_replica_s_expiring_keys_do_not_rule_out_its_master() {
    for (expiring_keys, is_ruled_out) in [(None, true), (Some(80), false)] {
        let replica = DataCopy { keys: Some(100), expiring_keys, ..memory(9) };
        let revival = revival(&[DataCopy { keys: Some(20), ..log(FAILED_AT_S) }, replica]);
        assert_eq!(without_depleted_master(&revival, &BTreeMap::new()).is_some(), is_ruled_out);
    }
}

#[test]
fn a_master_that_runs_on_as_a_replica_is_not_complete_beside_a_later_log() {
    let at_ms = |seconds: u64| Some(seconds * 1000);
    let own = DataCopy {
        is_current: true,
        led_at_ms: at_ms(FAILED_AT_S),
        written_at_ms: at_ms(FAILED_AT_S),
        seen_at_ms: at_ms(FAILED_AT_S + 60),
        ..memory(9)
    };
    assert_eq!(choice(&[own.clone(), log(FAILED_AT_S), memory(8)]), "n1 Complete []");
    assert!(!choice(&[own, log(FAILED_AT_S + 30), memory(8)]).contains("Complete"));
}

#[test]
fn a_doubt_explains_a_log_without_an_age() {
    let shrunk = DataCopy { source: CopySource::Log, ..DataCopy::default() };
    assert!(
        describe_copy(&"n1".into(), &shrunk, 0).contains("have shrunk or been rewritten since the last poll")
    );
}

#[test]
fn a_doubt_explains_why_the_master_s_log_is_not_trusted() {
    let unseen = DataCopy { is_current: false, seen_at_ms: None, ..log(FAILED_AT_S) };
    let doubt = describe_doubt(&revival(&[unseen]), &shard(), None, &KeptFiles::new());
    assert!(doubt.contains("n1, 1m old (possibly incomplete, because its sidecar has restarted "), "{doubt}");
}

#[test]
fn a_doubt_identifies_a_second_master() {
    let leading = DataCopy { has_led_to_the_end: true, ..log(FAILED_AT_S) };
    let doubt = describe_doubt(&revival(&[leading.clone(), leading]), &shard(), None, &KeptFiles::new());
    assert!(doubt.contains("n1, 1m old; ") && doubt.contains("n2, 1m old (a master too, "), "{doubt}");
}

#[test]
fn a_restarted_master_s_later_snapshot_is_not_chosen_if_it_has_lost_most_keys() {
    let at_ms = Some((FAILED_AT_S - 30) * 1000);
    let replica = DataCopy { keys: Some(100), written_at_ms: at_ms, complete_until_ms: at_ms, ..memory(9) };
    let choice_with = |keys| {
        let at_ms = Some(FAILED_AT_S * 1000);
        let later =
            DataCopy { written_at_ms: at_ms, complete_until_ms: at_ms, position: None, ..snapshot(1) };
        let revival = revival(&[DataCopy { keys: Some(keys), ..later }, replica.clone(), replica.clone()]);
        let revival = without_depleted_master(&revival, &BTreeMap::new()).unwrap_or(revival);
        let chosen = select(&revival, &shard(), &KeptFiles::new()).chosen.unwrap();
        let doubt = describe_doubt(&revival, &shard(), Some(&chosen), &KeptFiles::new());
        assert_eq!(
            doubt.contains("without the data of n2, and now has 49 keys against 100 there;"),
            keys == 49,
            "{doubt}"
        );
        (chosen.node == revival.master, chosen.assurance)
    };
    assert_eq!(choice_with(49), (false, Assurance::Accepted));
    assert_eq!(choice_with(50), (true, Assurance::Newest));
}

#[test]
fn a_running_replica_is_preferred_to_a_log_that_may_have_lost_its_end() {
    let after_reboot = DataCopy { is_current: false, complete_until_ms: None, ..log(FAILED_AT_S) };
    let at_ms = Some((FAILED_AT_S - 1) * 1000);
    let replica = DataCopy { written_at_ms: at_ms, complete_until_ms: at_ms, ..memory(9) };
    assert_eq!(choice(&[after_reboot, replica, memory(8)]), r#"n2 Accepted ["n1"]"#);
}

#[test]
fn a_master_s_log_is_not_complete_if_a_replica_has_got_more_than_its_size_accounts_for() {
    let at_ms = Some(FAILED_AT_S * 1000);
    let replica = |offset| DataCopy {
        written_at_ms: at_ms,
        complete_until_ms: at_ms,
        last_write: Some(end(offset)),
        ..memory(offset)
    };
    let own = DataCopy { log_index: Some(index(&[(9, 9)], 9)), ..log(FAILED_AT_S) };
    assert_eq!(choice(&[own.clone(), replica(9), replica(8)]), "n1 Complete []");
    assert_eq!(choice(&[own, replica(900), replica(8)]), r#"n2 Accepted ["n1"]"#);
}

#[test]
fn a_copy_is_unaccounted_for_unless_its_offset_or_its_age_shows_that_the_chosen_log_includes_it() {
    let own = with_clocks(0, DataCopy { log_index: Some(index(&[(9, 9)], 9)), ..log(FAILED_AT_S) });
    let replica = |offset| DataCopy { last_write: Some(end(offset)), ..log(FAILED_AT_S) };
    let doubts = |others: &[DataCopy]| {
        let revival = revival(&[std::slice::from_ref(&own), others].concat());
        let chosen = select(&revival, &shard(), &KeptFiles::new()).chosen.unwrap();
        assert_eq!(chosen.assurance, Assurance::Complete);
        format!("{:?}", unaccounted(&revival, &shard(), &chosen))
    };
    assert_eq!(doubts(&[replica(9), log(FAILED_AT_S - 5)]), "[]");
    assert_eq!(doubts(&[replica(10), log(FAILED_AT_S)]), r#"["n2", "n3"]"#);
    assert_eq!(doubts(&[replica(9), DataCopy { dating: Dating::Unwatched, ..log(10) }]), r#"["n3"]"#);
    assert_eq!(doubts(&[log(FAILED_AT_S)]), r#"["n2", "n3"]"#);
    let with_wrong_clocks = DataCopy { source: CopySource::Snapshot, ..with_clocks(60_000, log(10)) };
    assert_eq!(doubts(&[replica(9), with_wrong_clocks]), r#"["n3"]"#);
    assert_eq!(doubts(&[replica(9), DataCopy { has_later_snapshot: true, ..replica(9) }]), r#"["n3"]"#);
}

#[test]
fn a_failing_master_that_still_serves_is_newer_than_a_second_master() {
    let led_at_ms = Some(FAILED_AT_S * 1000);
    let serving =
        DataCopy { source: CopySource::Memory, led_at_ms, has_led_to_the_end: true, ..log(FAILED_AT_S) };
    let stray = DataCopy { led_at_ms: Some(u64::MAX), complete_until_ms: Some(u64::MAX), ..memory(9) };
    let revival = Revival { outage: ServerOutage::Failing, ..revival(&[serving, stray]) };
    assert_eq!(&*select(&revival, &shard(), &KeptFiles::new()).chosen.unwrap().node, "n1");
}
