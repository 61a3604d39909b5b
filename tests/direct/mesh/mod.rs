//! Tests of the built-in Raft consensus, with real members on loopback in one process.

mod lab;
mod recorded;
mod refused;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use lab::{Lab, STEP_TIME_MAX, leader, propose, stop, transfer_leadership, wait_for_notes, wait_for_status};
use segue::consensus::{ConsensusStatus, ProposeError, raft};
use segue_lab::{child::wait_for, port, sidecar::Sidecar};
use serde_json::Value;
use tokio::runtime::Handle;

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_agree_on_the_proposals_of_each() {
    let mut lab = Lab::new(3);
    let members = lab.start_all().await;
    leader(&members).await;
    for (at, member) in members.iter().enumerate() {
        assert_eq!(propose(member, &format!("note {at}")).await, at);
        // The member that proposed an entry has applied it when it gets the answer.
        assert_eq!(member.state().borrow().last.len(), at + 1);
    }
    for member in &members {
        wait_for_notes(member, &texts(&["note 0", "note 1", "note 2"])).await;
        wait_for_status(member, "all three are there", |status| {
            status.backend == "raft"
                && status.leader.is_some()
                && status.members.len() == 3
                && status.members.iter().all(|member| member.votes && member.reachable)
        })
        .await;
    }
    for member in &members {
        member.stop().await;
        assert!(!member.status().borrow().leads);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_is_replaced_and_no_agreed_entry_is_lost() {
    let mut lab = Lab::new(3);
    let mut members = lab.start_all().await;
    let first = leader(&members).await;
    let mut proposed = texts(&["a", "b"]);
    for text in &proposed {
        propose(&members[first], text).await;
    }
    members[first].stop().await;
    let mut others: Vec<_> = (0..3).filter(|at| *at != first).collect();
    let rest: Vec<_> = others.iter().map(|at| members[*at].clone()).collect();
    let second = others[leader(&rest).await];
    propose(&members[second], "c").await;
    proposed.push("c".to_owned());

    // The member starts with the state from its disk, and then receives what it missed.
    members[first] = lab.start(first).await;
    let known = members[first].state().borrow().last.clone();
    assert!(proposed.iter().zip(&known).all(|(proposed, known)| proposed == known), "{known:?}");
    wait_for_notes(&members[first], &proposed).await;

    // Without a majority, a member can't agree on anything. It reports that in time and still shows its state.
    lab.propose_timeout = Duration::from_secs(2);
    members[first].stop().await;
    members[first] = lab.start(first).await;
    wait_for_notes(&members[first], &proposed).await;
    for at in others.drain(..) {
        members[at].stop().await;
    }
    // A member that answered just now does not count as silent yet.
    let started = Instant::now();
    loop {
        match members[first].propose("d".to_owned()).await {
            Err(ProposeError::NoMajority(why)) if why.starts_with("silent: n") => break,
            other => assert!(started.elapsed() < STEP_TIME_MAX, "{other:?}"),
        }
    }
    wait_for_status(&members[first], "nobody leads", |status| !status.leads).await;
    wait_for_notes(&members[first], &proposed).await;
    assert!(lab.metric(first, "segue_mesh_proposals_total", "no-majority") >= 1.0);
    members[first].stop().await;
    assert_eq!(members[first].propose("e".to_owned()).await, Err(ProposeError::Stopped));
}

/// An entry was committed by two of the three members. One of the two is now down, and the other has had its disk replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_new_disk_does_not_undo_what_was_agreed() {
    let mut lab = Lab::new(3);
    lab.election_timeout = Duration::from_millis(500);
    let mut members = lab.start_all().await;
    leader(&members).await;
    propose(&members[0], "known to all").await;
    for member in &members {
        wait_for_notes(member, &texts(&["known to all"])).await;
    }
    members[2].stop().await;
    propose(&members[0], "known to two").await;
    wait_for_notes(&members[1], &texts(&["known to all", "known to two"])).await;
    members[0].stop().await;
    members[1].stop().await;
    std::fs::remove_dir_all(lab.folder(1)).unwrap();

    members[1] = lab.start(1).await;
    members[2] = lab.start(2).await;
    // Several elections take place meanwhile.
    tokio::time::sleep(lab.election_timeout * 8).await;
    for at in [1, 2] {
        assert_eq!(members[at].status().borrow().leader, None, "n{} sees a leader", at + 1);
    }
    members[0] = lab.start(0).await;
    for member in &members {
        wait_for_notes(member, &texts(&["known to all", "known to two"])).await;
    }
    // Once it has received everything, the member with the new disk counts again.
    wait_for_status(&members[1], "all are there", |status| {
        status.members.len() == 3 && status.members.iter().all(|member| member.reachable)
    })
    .await;
    propose(&members[1], "after that").await;
    members[2].stop().await;
    members[0].stop().await;
    members[2] = lab.start(2).await;
    leader(&members[1..]).await;
    wait_for_notes(&members[2], &texts(&["known to all", "known to two", "after that"])).await;
    stop(&members[1..]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_on_request() {
    let mut lab = Lab::new(3);
    let members = lab.start_all().await;
    let first = leader(&members).await;
    propose(&members[first], "a").await;
    wait_for_status(&members[first], "the others are there", |status| {
        status.members.iter().all(|member| member.reachable)
    })
    .await;
    transfer_leadership(&members, first).await;
    // The transfer is complete already if another member leads.
    transfer_leadership(&members, first).await;
    propose(&members[first], "b").await;
    wait_for_notes(&members[first], &texts(&["a", "b"])).await;
    stop(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_of_seven_members_vote_and_reports_reach_the_leader() {
    let mut lab = Lab::new(6);
    lab.add("w", true);
    let members = lab.start_all().await;
    leader(&members).await;
    for member in &members {
        wait_for_status(member, "all are members", |status| {
            let votes = |votes| status.members.iter().filter(move |member| member.votes == votes);
            let learners: Vec<_> = votes(false).map(|member| &*member.name).collect();
            votes(true).count() == 5
                && votes(true).any(|member| &*member.name == "w")
                && learners == ["n5", "n6"]
        })
        .await;
    }
    // Members without a vote, and the witness, can propose and learn too.
    assert_eq!(propose(&members[5], "from a learner").await, 0);
    assert_eq!(propose(&members[6], "from a witness").await, 1);
    for member in &members {
        wait_for_notes(member, &texts(&["from a learner", "from a witness"])).await;
    }
    let mut polls = tokio::time::interval(Duration::from_millis(50));
    let started = Instant::now();
    loop {
        polls.tick().await;
        for (at, member) in members.iter().enumerate() {
            member.publish_report(format!("report {at}").into());
        }
        let reports = members[leader(&members).await].reports();
        let has_report = |at: usize| reports.iter().any(|report| report.body == format!("report {at}"));
        if reports.len() == 7 && (0..7).all(has_report) {
            assert!(reports.iter().all(|report| report.age < STEP_TIME_MAX), "{reports:?}");
            break;
        }
        assert!(started.elapsed() < STEP_TIME_MAX, "{reports:?}");
    }
    stop(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_and_removed_by_the_configs() {
    let mut lab = Lab::new(1);
    let alone = lab.start_all().await;
    leader(&alone).await;
    propose(&alone[0], "alone").await;
    alone[0].stop().await;

    lab.add("n2", false);
    lab.add("n3", false);
    let mut three = lab.start_all().await;
    let all_vote = |status: &ConsensusStatus| {
        status.members.len() == 3 && status.members.iter().all(|member| member.votes && member.reachable)
    };
    wait_for_status(&three[2], "three vote", all_vote).await;
    wait_for_notes(&three[2], &texts(&["alone"])).await;
    three[2].stop().await;

    // The members do not change while their configs differ.
    lab.remove_last();
    three[0].stop().await;
    three[0] = lab.start(0).await;
    leader(&three[..2]).await;
    propose(&three[0], "two").await;
    assert!(three[1].status().borrow().members.len() == 3);
    three[1].stop().await;
    three[1] = lab.start(1).await;
    wait_for_status(&three[0], "two are left", |status| status.members.len() == 2).await;
    wait_for_notes(&three[1], &texts(&["alone", "two"])).await;
    stop(&three[..2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_meshes_that_started_separately_stay_separate() {
    let mut lab = Lab::new(1);
    let mut first = lab.start_all().await;
    leader(&first).await;
    propose(&first[0], "of the first").await;
    // This member was started with a config that names no others.
    lab.add("n2", false);
    let mut settings = lab.settings(1);
    settings.mesh.members.remove(0);
    let second = [raft::start::<lab::Notes>(settings, &Handle::current()).await.unwrap()];
    leader(&second).await;
    propose(&second[0], "of the second").await;
    stop(&first).await;
    stop(&second).await;

    first = lab.start_all().await;
    // Each answers the other, and takes it for no member.
    let apart = |status: &ConsensusStatus| {
        status.leads && status.members.iter().filter(|member| member.reachable).count() == 1
    };
    for member in &first {
        wait_for_status(member, "it leads its own mesh", apart).await;
    }
    // If one mesh absorbed the other, it would happen in this time.
    propose(&first[0], "more").await;
    wait_for_notes(&first[0], &texts(&["of the first", "more"])).await;
    wait_for_notes(&first[1], &texts(&["of the second"])).await;
    assert_eq!(first[0].status().borrow().members.iter().filter(|member| member.votes).count(), 1);
    stop(&first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_file_stays_small_and_a_restarted_member_catches_up() {
    const ENTRIES: usize = 800;
    const ENTRY_BYTES: usize = 15_000;
    // The file does not shrink, but its free space is used again.
    const FILE_BYTES_MAX: u64 = (ENTRIES * ENTRY_BYTES) as u64 * 2;
    const LOG_ENTRIES_MAX: f64 = 350.0;
    let mut lab = Lab::new(3);
    let mut members = lab.start_all().await;
    leader(&members).await;
    members[2].stop().await;
    let first = leader(&members[..2]).await;
    let long = "x".repeat(ENTRY_BYTES);
    let mut proposed = Vec::new();
    for number in 0..ENTRIES {
        proposed.push(format!("{number} {long}"));
        propose(&members[first], &proposed[number]).await;
    }
    // The member has missed more than the log keeps, so it needs a snapshot, which arrives in several chunks.
    members[2] = lab.start(2).await;
    for member in &members {
        wait_for_notes(member, &proposed[ENTRIES - 20..]).await;
    }
    for (at, member) in members.iter().enumerate() {
        let started = Instant::now();
        while lab.metric(at, "segue_mesh_log_entries", "") > LOG_ENTRIES_MAX {
            assert!(started.elapsed() < STEP_TIME_MAX, "n{} keeps its log", at + 1);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        member.stop().await;
        let bytes = std::fs::metadata(lab.folder(at).join("mesh.redb")).unwrap().len();
        assert!(bytes < FILE_BYTES_MAX, "n{}: {bytes} bytes", at + 1);
    }
    let member = lab.start(0).await;
    wait_for_notes(&member, &proposed[ENTRIES - 20..]).await;
    member.stop().await;
}

#[test]
fn a_witness_runs_without_a_store() {
    let [mesh, other, admin, metrics] = [(); 4].map(|()| port::free().unwrap());
    let config = format!(
        "[node]\nid = \"w\"\nwitness = true\n[[peer]]\nid = \"n1\"\nstore = \"127.0.0.1:1\"\n\
         mesh = \"127.0.0.1:{other}\"\n[mesh]\nlisten = \"127.0.0.1:{mesh}\"\n\
         [admin]\nlisten = \"127.0.0.1:{admin}\"\n[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n"
    );
    let sidecar = Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config).unwrap();
    assert_eq!(sidecar.status().unwrap()["node"]["store"], Value::Null);
    sidecar.stop().unwrap();
}

#[test]
fn a_member_that_is_down_fills_no_log() {
    const LINES_MAX: usize = 20;
    const ELECTION_TIMEOUT_MS: u64 = 500;
    let mesh = [(); 3].map(|()| port::free().unwrap());
    let sidecars = [0, 1, 2].map(|own| {
        let [admin, metrics] = [(); 2].map(|()| port::free().unwrap());
        let mut config = format!(
            "[node]\nid = \"n{own}\"\nprotocol = \"passthrough\"\nstore = \"127.0.0.1:1\"\n\
             [[link]]\nlisten = \"127.0.0.1:0\"\nto = \"store\"\n[mesh]\nlisten = \"127.0.0.1:{}\"\n\
             election_timeout_ms = {ELECTION_TIMEOUT_MS}\n\
             [admin]\nlisten = \"127.0.0.1:{admin}\"\n[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n",
            mesh[own]
        );
        for (other, port) in mesh.iter().enumerate().filter(|(other, _)| *other != own) {
            config += &format!(
                "[[peer]]\nid = \"n{other}\"\nstore = \"127.0.0.1:1\"\nmesh = \"127.0.0.1:{port}\"\n"
            );
        }
        Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config).unwrap()
    });
    let leads =
        |sidecar: &Sidecar| sidecar.upgrade().is_ok_and(|status| status["mesh"]["leader"].is_string());
    let joined = wait_for(STEP_TIME_MAX, || Ok(sidecars.iter().all(leads).then_some(()))).unwrap();
    assert!(joined.is_some(), "{:?}\n{}", sidecars[0].upgrade(), sidecars[0].log_text());
    let is_leader =
        |sidecar: &Sidecar| sidecar.upgrade().is_ok_and(|status| status["mesh"]["leader"] == status["node"]);
    let follower = sidecars.iter().position(|sidecar| !is_leader(sidecar)).unwrap();
    let before = sidecars.each_ref().map(|sidecar| sidecar.log_text().lines().count());
    sidecars[follower].kill9().unwrap();
    // In each election timeout, the leader tries several times to reach the missing member.
    std::thread::sleep(Duration::from_millis(5 * ELECTION_TIMEOUT_MS));
    for (sidecar, before) in sidecars.iter().zip(before) {
        let log = sidecar.log_text();
        assert!(log.lines().count() <= before + LINES_MAX, "{log}");
    }
    let leader = sidecars.iter().find(|sidecar| is_leader(sidecar)).unwrap().log_text();
    assert!(leader.contains(" raft library: "), "the library's own warnings are missing: {leader}");
}
