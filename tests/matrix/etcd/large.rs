//! Tests large-cluster mode: storing the state as a log, fetching reports on demand, and backing off when writes of the whole state
//! conflict.

use std::sync::Arc;

use anyhow::Result;
use segue::consensus::{Consensus, ProposeError, StateMachine, etcd};
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, task::JoinSet};

use super::{
    contract::{self, Joined, leader, note, poll, stands, until},
    lab::{Server, names},
};

fn large_server() -> Result<Server> {
    let mut server = Server::start(1, None)?;
    server.sidecars = etcd::SMALL_MEMBERS_MAX + 8;
    Ok(server)
}

fn keys_below(server: &Server, name: &str) -> usize {
    let keys = server.ctl(&["get", &format!("/segue/lab/{name}/"), "--prefix", "--keys-only"]);
    keys.unwrap().split_whitespace().count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_keeps_the_contract_of_every_consensus() -> Result<()> {
    let server = Server::start(1, None)?;
    server.begin_log("[]")?;
    contract::holds(&server.join_all()).await;
    assert!(keys_below(&server, "state") > 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_log_is_read_and_continued_without_unreadable_proposals() -> Result<()> {
    let server = large_server()?;
    server.begin_log(r#"["in the snapshot"]"#)?;
    for (key, value) in [
        ("proposals/n2", r#""in the log""#),
        ("state/0000000000000000005", r#"[[5,"n2","in the log"]]"#),
        ("position", "5"),
        ("proposals/n4", "{"),
        ("proposals/n3", r#""waiting""#),
        ("snapshot/0000000000000000009/0000", r#"["unfinished"#),
    ] {
        server.ctl(&["put", &format!("/segue/lab/{key}"), value])?;
    }
    let one = server.join("n1");
    note(&one, "new").await;
    assert_eq!(one.state().borrow().0, ["in the snapshot", "in the log", "waiting", "new"]);
    let refused = one.propose("x".repeat(1 << 20)).await;
    assert!(
        matches!(&refused, Err(ProposeError::Failed(why)) if why.contains("1048576 bytes")),
        "{refused:?}"
    );

    let other = server.join("n2");
    until(&other, "all notes", |notes| notes.len() == 4).await;
    server.ctl(&["del", "/segue/lab/state"])?;
    assert_eq!(note(&one, "anew").await, 0);
    until(&other, "the new state", |notes| notes == ["anew"]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_entry_is_applied_once_across_snapshots_leaders_and_a_restart_of_etcd() -> Result<()> {
    let mut server = large_server()?;
    server.begin_log("[]")?;
    let mut joined = server.join_all();
    let mut answers = Vec::new();
    for round in 0..8 {
        let propose = |(at, one): (usize, Joined)| async move {
            let text = format!("{round} {at} {}", "x".repeat(75_000));
            (note(&one, &text).await, text)
        };
        let proposals: JoinSet<_> = joined.iter().cloned().enumerate().map(propose).collect();
        // The transfer may fail right after the restart.
        drop(joined[leader(&joined).await].transfer_leadership().await);
        answers.extend(proposals.join_all().await);
        if round == 3 {
            // An etcd that does not sync has stored everything once it has defragmented its file.
            server.ctl(&["defrag"])?;
            server.kill(0)?;
            server.start_again(0)?;
        }
    }
    let is_short = || keys_below(&server, "state") < 8 && keys_below(&server, "snapshot") == 2;
    poll("a snapshot of two parts has replaced the log", || is_short().then_some(())).await;
    joined.push(server.join("n4"));
    for one in &joined {
        until(one, "all notes", |notes| notes.len() >= answers.len()).await;
        let state = one.state().borrow().clone();
        assert!(
            state.0.len() == answers.len() && answers.iter().all(|(place, text)| state.0[*place] == *text)
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_receives_reports_and_the_others_fetch_them() -> Result<()> {
    const REPORT_BYTES: usize = 60_000;
    let server = large_server()?;
    let first = server.join("n1");
    stands(&first, "it leads", |status| status.leads).await;
    let options = server.options("n2");
    let metrics = options.metrics.clone();
    let others: [Joined; 2] = [etcd::start(options, &Handle::current())?, server.join("n3")];
    poll("n2 has counted all three", || {
        (metrics.members.with_label_values(&["true"]).get() == 3).then_some(())
    })
    .await;
    for one in others.iter().chain([&first]) {
        one.publish_report("short".into());
    }
    others[1].publish_report("x".repeat(REPORT_BYTES).into());
    let has_all = |one: &Joined| {
        one.reports().iter().map(|report| report.body.len()).sum::<usize>() == REPORT_BYTES + 10
    };
    poll("the leader has all reports", || has_all(&first).then_some(())).await;
    note(&others[0], "later").await;
    assert!(metrics.message_bytes.get() < REPORT_BYTES as u64 && others[0].reports().len() == 1);

    fetch(&others[0], Some("n3"), 2).await;
    fetch(&others[0], None, 3).await;
    stands(&others[0], "three are reachable", |status| {
        status.members.iter().filter(|member| member.reachable).count() == 3
    })
    .await;
    first.transfer_leadership().await?;
    assert!(has_all(&others[leader(&others).await]), "a sidecar leads without the reports");
    poll("the old leader forgets the reports", || (first.reports().len() == 1).then_some(())).await;
    Ok(())
}

/// Fetches reports until the member has this many.
async fn fetch(one: &Joined, node: Option<&str>, count: usize) {
    let node = node.map(Into::into);
    let fetched = async { while !one.fetch_reports(node.as_ref()).await || one.reports().len() != count {} };
    tokio::time::timeout(contract::PATIENCE, fetched).await.expect("the reports are not fetched");
}

/// A state machine that lists numbers in the order they were first proposed. It allows a log once it contains 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Registry(Vec<usize>);

impl StateMachine for Registry {
    type Entry = usize;
    type Response = ();

    fn apply(&mut self, number: usize) {
        if !self.0.contains(&number) {
            self.0.push(number);
        }
    }

    fn allows_log(&self) -> bool {
        self.0.contains(&0)
    }

    fn is_urgent(&self) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_stays_whole_until_it_allows_a_log_and_loses_no_entry_then() -> Result<()> {
    let server = large_server()?;
    let join = |name: &segue_core::PeerName| etcd::start(server.options(name), &Handle::current()).unwrap();
    let joined: Vec<Arc<dyn Consensus<Registry>>> = names(server.sidecars).iter().map(join).collect();
    for (round, first_number, is_whole) in [(1, 100, true), (2, 0, false), (3, 200, false)] {
        let proposals = joined.iter().cloned().zip(first_number..).map(|(one, number)| async move {
            while one.propose(number).await.is_err() {
                tokio::task::yield_now().await;
            }
        });
        tokio::time::timeout(contract::PATIENCE, proposals.collect::<JoinSet<_>>().join_all()).await?;
        poll("all have every entry", || {
            let state = joined[0].state().borrow().clone();
            (state.0.len() == round * joined.len() && joined.iter().all(|one| *one.state().borrow() == state))
                .then_some(())
        })
        .await;
        let stored = server.ctl(&["get", "/segue/lab/state", "--print-value-only"])?;
        assert_eq!(serde_json::from_str::<Registry>(&stored).is_ok(), is_whole, "{stored}");
    }
    Ok(())
}
