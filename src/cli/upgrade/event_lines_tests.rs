use super::{
    super::{journal::tests::of_step, tests::upgrading},
    *,
};

#[test]
fn each_event_is_printed_once_and_in_order() {
    let mut events = EventLines::default();
    let mut status = upgrading();
    let first = events.update(&status);
    assert!(
        first.contains("Z upgrade 1, redis-6.0 to redis-8.0: rolling\n")
            && first.contains("Z next: n2: stop the server"),
        "{first}"
    );
    assert_eq!(events.update(&status), "");
    for text in ["install failed: no space", "notify begins", "runs redis-6.0.16", "notify is done"] {
        status.journal.insert(0, of_step(1, "n2", text));
    }
    assert_eq!(
        events.update(&status),
        "00:00:00Z n2: install failed: no space\n00:00:00Z n2: runs redis-6.0.16, back in service\n"
    );
    assert_eq!(
        events.abbreviate("install of n2 failed: no space; resume"),
        "install of n2 failed (see above); resume"
    );
    let failure = Failure::failed("gone");
    let printed = [(); 2].map(|()| events.on_failure(&failure));
    assert_eq!(printed, ["segue: gone\nstill waiting\n", ""]);
}

#[test]
fn the_loss_and_the_return_of_the_master_are_printed_once() {
    let (mut events, mut status) = (EventLines::default(), upgrading());
    events.update(&status);
    status.nodes[0].reachable = false;
    let lost = events.update(&status);
    assert!(lost.lines().next().unwrap().contains("Z [no-master] No master is known"), "{lost}");
    assert_eq!(events.update(&status), "");
    status.nodes[0].reachable = true;
    assert!(events.update(&status).ends_with("Z a master is available again\n"));
}

#[test]
fn a_rollback_that_only_waits_for_a_silent_node_says_so() {
    let mut status = upgrading();
    let transaction = status.transaction.as_mut().unwrap();
    transaction.phase = "rolling-back".to_owned();
    transaction.pending.clear();
    for part in status.nodes.iter_mut().filter_map(|node| node.part.as_mut()) {
        (part.generation, part.heading) = ("old".to_owned(), None);
    }
    let mut events = EventLines::default().after(&status);
    status.nodes[1].reachable = false;
    // Its last step is long enough ago for a restart to show.
    status.at_ms += 10_000;
    let lines = events.update(&status);
    assert!(lines.contains("waits for an answer from n2") && lines.contains("forget"), "{lines}");
    assert_eq!(events.update(&status), "");
}

#[test]
fn a_wait_is_reported_once_and_only_when_it_is_long() {
    let mut status = upgrading();
    let mut events = EventLines::default().after(&status);
    let pending = &mut status.transaction.as_mut().unwrap().pending[0];
    pending.waits_for = Some("n3 is not in sync".to_owned());
    status.at_ms = pending.asked_at_ms + obstacles::NORMAL_WAIT_MS_MAX;
    assert_eq!(events.update(&status), "");
    status.at_ms += 1;
    let line = events.update(&status);
    assert!(line.contains("Z n2: gate-before is waiting: n3 is not in sync (times out in "), "{line}");
    assert_eq!(events.update(&status), "");
}

#[test]
fn a_problem_that_returns_is_reported_without_its_remedy() {
    let healthy = crate::cli::upgrade::tests::upgrading();
    let mut failing = healthy.clone();
    failing.nodes.iter_mut().for_each(|node| node.reachable = node.role != NodeRole::Master);
    let mut events = EventLines::new(View::default(), &HostNames::default()).after(&healthy);
    let text: String = [&failing, &healthy, &failing].map(|status| events.update(status)).concat();
    assert_eq!([text.matches("[no-master]").count(), text.matches(ADVICE).count()], [2, 1], "{text}");

    let remedy = obstacles::no_master(&failing).unwrap().remedy;
    assert_eq!(events.abbreviate(&format!("paused\n{ADVICE}{remedy}")), "paused\nwhat to do: (see above)");
}
