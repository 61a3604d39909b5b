use super::{super::tests::upgrading, *};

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
    for text in ["gate-before started", "gate-before ended"] {
        let line = JournalLine {
            at_ms: 1,
            transaction: 1,
            node: Some("n2".to_owned()),
            action: None,
            text: text.to_owned(),
        };
        status.journal.insert(0, line);
    }
    assert_eq!(
        events.update(&status),
        "1970-01-01T00:00:00Z n2: gate-before started\n1970-01-01T00:00:00Z n2: gate-before ended\n"
    );
    let failure = Failure::failed("gone");
    let printed = [(); 2].map(|()| events.on_failure(&failure));
    assert_eq!(printed, ["segue: gone\n", ""]);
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
