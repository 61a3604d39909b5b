//! Tests of refused members and of messages that are too large.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use segue::consensus::{ProposeError, raft};
use segue_lab::test_ca::TestCa;
use tokio::runtime::Handle;

use super::lab::{Lab, Notes, leader, propose, stop, wait_for_notes, wait_for_status};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_need_a_certificate_of_the_mesh_with_their_own_name() {
    let (authority, another) = (TestCa::new("the mesh").unwrap(), TestCa::new("another").unwrap());
    let mut lab = Lab::new(3);
    lab.verify_name = true;
    for at in 0..3 {
        lab.set_keys(at, &authority.issue(&format!("n{}", at + 1)).unwrap());
    }
    let mut members = lab.start_all().await;
    leader(&members).await;
    propose(&members[0], "a").await;
    members[2].stop().await;

    let of_another = another.issue("n3").unwrap();
    let has_expired = authority.issue_expired("n3").unwrap();
    let of_n9 = authority.issue("n9").unwrap();
    let wrong =
        [(Some(of_another), "tls"), (Some(of_n9), "wrong-name"), (Some(has_expired), "tls"), (None, "tls")];
    for (files, reason) in wrong {
        let before = lab.metric(0, "segue_mesh_refusals_total", reason);
        match files {
            Some(files) => lab.set_keys(2, &files),
            None => lab.remove_keys(2),
        }
        members[2] = lab.start(2).await;
        let refused = async {
            while lab.metric(0, "segue_mesh_refusals_total", reason) <= before {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(super::STEP_TIME_MAX, refused)
            .await
            .unwrap_or_else(|_| panic!("not refused: {reason}"));
        wait_for_status(&members[0], "n3 is not there", |status| !status.members[2].reachable).await;
        members[2].stop().await;
    }
    propose(&members[0], "b").await;
    lab.set_keys(2, &authority.issue("n3").unwrap());
    members[2] = lab.start(2).await;
    wait_for_notes(&members[2], &super::texts(&["a", "b"])).await;
    stop(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_are_too_large_or_from_unknown_nodes_are_refused() {
    let mut lab = Lab::new(2);
    let members = lab.start_all().await;
    leader(&members).await;
    let member = &members[0];
    let too_large = raft::BODY_BYTES_MAX + 1;
    for (head, status) in [
        (
            format!(
                "POST /hello HTTP/1.1\r\nhost: x\r\nsegue-node: n2\r\ncontent-length: {too_large}\r\n\r\n"
            ),
            "413",
        ),
        ("POST /hello HTTP/1.1\r\nhost: x\r\nsegue-node: n9\r\ncontent-length: 0\r\n\r\n".to_owned(), "403"),
        ("POST /hello HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n".to_owned(), "400"),
    ] {
        let address = lab.address(0);
        let answer = tokio::task::spawn_blocking(move || asked(address, &head)).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{status}: {answer}");
    }
    let entry = "x".repeat(raft::ENTRY_BYTES_MAX);
    assert!(
        matches!(member.propose(entry).await, Err(ProposeError::Failed(why)) if why.contains("too many"))
    );
    member.publish_report(vec![b'x'; raft::REPORT_BYTES_MAX + 1].into());
    assert!(member.reports().iter().all(|word| &*word.node != "n1"));
    assert_eq!(propose(member, "all is well").await, 0);
    stop(&members).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_refuses_the_log_of_another_node() {
    let mut lab = Lab::new(2);
    let member = lab.start(0).await;
    member.stop().await;
    let mut settings = lab.settings(1);
    settings.folder = lab.folder(0);
    let error = raft::start::<Notes>(settings, &Handle::current()).await.err().unwrap().to_string();
    assert!(error.contains("is the log of node \"n1\", and this is \"n2\""), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_log_is_named_with_its_remedy() {
    let mut lab = Lab::new(1);
    let member = lab.start(0).await;
    leader(std::slice::from_ref(&member)).await;
    for text in ["agreed", "afterwards"] {
        propose(&member, text).await;
    }
    member.stop().await;
    let file = lab.folder(0).join("mesh.redb");
    let whole = std::fs::read(&file).unwrap();
    // The log is still valid JSON, but no longer what was agreed.
    let mut altered = whole.clone();
    for at in 0..altered.len() - 6 {
        if altered[at..].starts_with(b"agreed") {
            altered[at] = b'x';
        }
    }
    assert!(altered != whole);
    std::fs::write(&file, altered).unwrap();
    let error = raft::start::<Notes>(lab.settings(0), &Handle::current()).await.err();
    let error = error.expect("an altered log is used").to_string();
    assert!(error.contains("mesh.redb") && error.contains("move the file away"), "{error}");

    let mut damages = vec![b"not a database".to_vec(), whole[..whole.len() / 2].to_vec()];
    for at in [0, 64, 128, 320] {
        let mut flipped = whole.clone();
        flipped[at..at + 64].fill(0xff);
        damages.push(flipped);
    }
    for damage in damages {
        std::fs::write(&file, damage).unwrap();
        // What the library can repair is used.
        match raft::start::<Notes>(lab.settings(0), &Handle::current()).await {
            Ok(member) => member.stop().await,
            Err(error) => {
                let error = error.to_string();
                assert!(error.contains("mesh.redb") && error.contains("move the file away"), "{error}");
            }
        }
    }
}

/// A wrong address in one config points to a node with the same name in another cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mesh_is_not_changed_by_members_of_another_one() {
    let (mut lab, mut other) = (Lab::new(2), Lab::new(2));
    let members = lab.start_all().await;
    let others = other.start_all().await;
    for members in [&members, &others] {
        leader(members).await;
        propose(&members[0], "own").await;
    }
    members[1].stop().await;
    lab.redirect(1, other.address(1));
    members[0].stop().await;
    let misled = lab.start(0).await;
    wait_for_status(&misled, "the foreign n2 is there", |status| !status.members[1].reachable).await;
    let refused = async {
        while other.metric(1, "segue_mesh_refusals_total", "other-mesh") < 1.0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    misled.publish_report("foreign".into());
    tokio::time::timeout(super::STEP_TIME_MAX, refused).await.unwrap();
    assert!(others[1].reports().iter().all(|report| report.body != "foreign"));
    for path in ["propose", "elect", "word/0", "append", "vote", "snapshot"] {
        let head = format!(
            "POST /{path} HTTP/1.1\r\nhost: x\r\nsegue-node: n1\r\nsegue-mesh: 7\r\ncontent-length: 0\r\n\r\n"
        );
        let address = other.address(1);
        let answer = tokio::task::spawn_blocking(move || asked(address, &head)).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 409"), "{path}: {answer}");
    }
    propose(&others[0], "still own").await;
    wait_for_notes(&others[1], &super::texts(&["own", "still own"])).await;
    misled.stop().await;
    stop(&others).await;
}

/// A wrong address prevents a new cluster from forming its mesh, and points to a node with the same name in an established cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mesh_is_not_changed_by_sidecars_without_one() {
    let (mut lab, mut other) = (Lab::new(2), Lab::new(2));
    let members = lab.start_all().await;
    leader(&members).await;
    members[1].publish_report("own".into());
    other.redirect(0, lab.address(0));
    let misled = other.start(1).await;
    misled.publish_report("foreign".into());
    let has_report = async {
        while !members[0].reports().iter().any(|report| report.body == "own") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(super::STEP_TIME_MAX, has_report).await.unwrap();
    for path in ["propose", "elect", "word/0", "append", "vote", "snapshot"] {
        let answer = ask(lab.address(0), &format!("POST /{path}"), "segue-mesh: 0\r\n", "").await;
        assert!(answer.starts_with("HTTP/1.1 409") && answer.contains("belongs to no mesh yet"), "{answer}");
    }
    wait_for_status(&members[0], "n2 is there", |status| status.members[1].reachable).await;
    let foreign = r#"{"mesh":7,"members":["n1","n2"],"voters":["n1","n2"]}"#;
    // Several greetings of the real n2 and of the misled one take place meanwhile.
    for _ in 0..60 {
        let answer = ask(lab.address(0), "POST /hello", "segue-mesh: 7\r\n", foreign).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert!(members[0].status().borrow().members[1].reachable, "a foreign greeting counts for n2");
        assert!(members[0].reports().iter().all(|report| report.body != "foreign"));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    misled.stop().await;
    stop(&members).await;
}

/// Both clusters start at the same time, with the same names and one wrong address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_new_clusters_do_not_form_one_mesh() {
    let (mut lab, mut other) = (Lab::new(2), Lab::new(2));
    let others = [other.start(1).await];
    let own_n2 = lab.address(1);
    lab.redirect(1, other.address(1));
    let misled = lab.start(0).await;
    let refused = async {
        while other.metric(1, "segue_mesh_refusals_total", "other-mesh") < 1.0 {
            assert_eq!(others[0].status().borrow().leader, None, "n2 has joined the mesh of another cluster");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(super::STEP_TIME_MAX, refused).await.unwrap();
    let others = [other.start(0).await, others[0].clone()];
    leader(&others).await;
    propose(&others[1], "own").await;
    misled.stop().await;

    // The mesh that began with the wrong address goes on with the right one.
    lab.redirect(1, own_n2);
    let members = lab.start_all().await;
    leader(&members).await;
    propose(&members[1], "also own").await;
    wait_for_notes(&members[0], &super::texts(&["also own"])).await;
    wait_for_notes(&others[0], &super::texts(&["own"])).await;
    stop(&members).await;
    stop(&others).await;
}

/// Sends a request as n2, and returns the response.
async fn ask(address: std::net::SocketAddr, line: &str, header: &str, body: &str) -> String {
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\nhost: x\r\nsegue-node: n2\r\n{header}connection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    tokio::task::spawn_blocking(move || asked(address, &request)).await.unwrap()
}

/// Sends a request, and returns everything that comes back until the connection is closed.
fn asked(address: std::net::SocketAddr, head: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(super::STEP_TIME_MAX)).unwrap();
    stream.write_all(head.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}
