use segue_upgrade::rollback::{
    closing::Closing,
    repairs::{CopySource, DataCopy},
};

use super::*;
use crate::cli::upgrade::tests::upgrading;

fn last_line(repairs: &Repairs) -> String {
    let mut status = upgrading();
    "rolled-back".clone_into(&mut status.main.transaction.as_mut().unwrap().phase);
    describe(&judge(&status, Some(repairs)).unwrap())
}

fn revived(assurance: Assurance, unsaved_changes: u64) -> Repairs {
    let copy = DataCopy { source: CopySource::Snapshot, unsaved_changes, ..DataCopy::default() };
    let chosen = ChosenCopy { node: "n2".into(), copy, assurance };
    Repairs { revived: [("n2".into(), chosen)].into(), ..Repairs::default() }
}

#[test]
fn only_a_complete_copy_has_lost_nothing() {
    assert!(last_line(&revived(Assurance::Complete, 0)).starts_with("Nothing was lost."));
    for assurance in [Assurance::Newest, Assurance::Accepted] {
        assert!(last_line(&revived(assurance, 0)).starts_with("It is not known whether data was lost: "));
        assert_eq!(
            last_line(&revived(assurance, 7)),
            "Data was lost: a master was restored from the snapshot of n2, which lacked at least 7 changes."
        );
    }
}

#[test]
fn a_result_without_a_loss_says_which_writes_it_covers() {
    let covered = "Nothing was lost. That covers every write that the master has acknowledged";
    let closing = Some(Closing { began_at_ms: 0, awaited: [].into(), is_watched: true });
    let mut repairs = Repairs { closing, ..Repairs::default() };
    assert_eq!(last_line(&repairs), format!("{covered}."));
    repairs.unconfirmed_starts.insert("n1".into());
    assert!(
        last_line(&repairs)
            .starts_with(&format!("{covered}, except any that n1 accepted between restarting and"))
    );
    repairs.restarted_on_log.insert("n1".into());
    assert_eq!(
        last_line(&repairs),
        format!(
            "{covered}, except any that n1 had not yet logged in its configured directory before failing."
        )
    );
    assert!(last_line(&Repairs::default()).contains("covers only Segue's own steps"));
}

#[test]
fn keys_that_a_restart_has_evicted_are_lost() {
    let repairs = Repairs { evicted_keys: [("n1".into(), 7)].into(), ..Repairs::default() };
    assert_eq!(last_line(&repairs), "Data was lost: n1 evicted at least 7 keys when it restarted.");
}

#[test]
fn a_failed_start_casts_doubt_unless_the_log_shows_that_the_server_never_served() {
    let mut repairs = Repairs { failed_starts: ["n1".into()].into(), ..Repairs::default() };
    assert!(last_line(&repairs).starts_with("Nothing was lost."));
    repairs.unconfirmed_starts.insert("n1".into());
    assert!(
        last_line(&repairs).starts_with("It is not known whether data was lost: a start of n1 has failed")
    );
}

#[test]
fn a_missing_last_check_casts_doubt() {
    let closing = Some(Closing { began_at_ms: 0, awaited: ["n3".into()].into(), is_watched: true });
    assert_eq!(
        last_line(&Repairs { closing, ..Repairs::default() }),
        "It is not known whether data was lost: n3 couldn't be checked at the end of the rollback."
    );
}

#[test]
fn content_that_was_omitted_from_files_may_have_been_deleted_before() {
    let line = last_line(&Repairs { omissions: ["n1".into()].into(), ..Repairs::default() });
    assert!(
        line.starts_with("Data was lost") && line.contains("unless clients had already deleted it"),
        "{line}"
    );
}

#[test]
fn kept_files_are_listed_and_cast_doubt() {
    let kept_files = [("n1".into(), ["/data/kept-by-rollback-1".to_owned()].into())].into();
    let line = last_line(&Repairs { kept_files, ..Repairs::default() });
    assert!(line.starts_with("It is not known"), "{line}");
    let advice = segue_api::data::KEPT_FILES_ADVICE;
    assert!(line.ends_with(&format!("on n1 in /data/kept-by-rollback-1 ({advice}).")), "{line}");
}

#[test]
fn data_that_could_not_be_kept_is_identified() {
    let repairs =
        Repairs { unkept: [("n3".into(), "the disk is full".to_owned())].into(), ..Repairs::default() };
    assert_eq!(
        last_line(&repairs),
        "It is not known whether data was lost: the data of n3 may have been newer, and couldn't be kept."
    );
}

#[test]
fn an_upgrade_that_is_not_rolled_back_has_no_result() {
    assert_eq!(judge(&upgrading(), None), None);
}

#[test]
fn a_failover_casts_doubt_on_the_longest_pause_too() {
    let mut status = upgrading();
    status.main.transaction.as_mut().unwrap().longest_pause_ms = Some(172);
    for failovers in [0, 1] {
        status.facts.get_or_insert_default().failovers = failovers;
        let pause = client_impact::interruption(&status).unwrap();
        assert_eq!(pause.ends_with("may have been longer"), failovers > 0, "{pause}");
    }
}
