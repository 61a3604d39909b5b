//! Tests sidecars that use a real etcd for consensus.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that can't go on fails")]

#[path = "../../contract/mod.rs"]
mod contract;
pub mod lab;
mod large;
mod scale;
mod words;

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use contract::{Joined, PATIENCE, leader, note, stands, until};
use lab::{Server, login};
use segue::consensus::{Consensus, ProposeError, StateMachine, etcd};
use segue_lab::{
    child::{Frozen, wait_for},
    test_ca::TestCa,
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::{Builder, Handle},
    task::JoinSet,
    time::timeout,
};

/// Lease duration for tests that wait for the lease to expire and don't need a leader before then.
const SHORT_LEASE: Duration = Duration::from_secs(3);

/// Keeps proposing an entry until it fails with an error that matches `is_it`. On a slow machine, other errors may occur first.
async fn await_refusal(one: &Joined, is_it: impl Fn(&ProposeError) -> bool) -> ProposeError {
    let mut last = None;
    let refusal = async {
        loop {
            let error = one.propose("nothing".to_owned()).await.expect_err("etcd must refuse the entry");
            if is_it(&error) {
                return error;
            }
            last = Some(error);
        }
    };
    let found = timeout(PATIENCE, refusal).await;
    found.unwrap_or_else(|_| panic!("no error as expected; the last one is {last:?}"))
}

const fn no_majority(error: &ProposeError) -> bool {
    matches!(error, ProposeError::NoMajority(_))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consensus_through_etcd_keeps_the_contract_of_every_consensus() -> Result<()> {
    let server = Server::start(1, None)?;
    let joined = server.join_all();
    contract::holds(&joined).await;
    assert_eq!(joined[0].status().borrow().backend, "etcd");
    // The leases were revoked or have expired, so that only the state is left.
    let left = || server.ctl(&["get", "/segue/", "--prefix", "--keys-only"]);
    let gone = wait_for(PATIENCE, || Ok((left()?.trim() == "/segue/lab/state").then_some(())))?;
    ensure!(gone.is_some(), "keys other than the state are left: {}", left()?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_sidecar_leads_once_the_lease_of_a_dead_leader_has_expired() -> Result<()> {
    let mut server = Server::start(1, None)?;
    server.lease = Duration::from_secs(10);
    // The tasks of this runtime are cut off at any point, as in a process that is killed.
    let first_runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let dead: Joined = etcd::start(server.options("n1"), first_runtime.handle())?;
    stands(&dead, "the first leads", |standing| standing.leads).await;
    note(&dead, "from the dead one").await;
    let others = [server.join("n2"), server.join("n3")];
    for one in &others {
        stands(one, "the first is seen", |standing| {
            standing.leader.as_deref() == Some("n1") && standing.members[0].reachable
        })
        .await;
    }
    first_runtime.shutdown_background();
    assert_ne!(others[leader(&others).await].status().borrow().leader.as_deref(), Some("n1"));
    for one in &others {
        stands(one, "the first is gone", |standing| !standing.members[0].reachable).await;
        assert_eq!(note(one, "from the living").await, one.state().borrow().0.len() - 1);
    }
    // The dead sidecar comes back with the same name.
    let back = server.join("n1");
    until(&back, "what was agreed on meanwhile", |notes| notes.len() == 3).await;
    for one in others.iter().chain([&back]) {
        one.stop().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sidecar_that_was_killed_takes_part_at_once_after_its_restart() -> Result<()> {
    let mut server = Server::start(1, None)?;
    server.lease = Duration::from_secs(600);
    let first_runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let killed: Joined = etcd::start(server.options("n1"), first_runtime.handle())?;
    note(&killed, "before").await;
    first_runtime.shutdown_background();
    let back = server.join("n1");
    note(&back, "after").await;
    assert_eq!(back.state().borrow().0, ["before", "after"]);
    back.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_the_names_of_another_one_gets_and_changes_nothing() -> Result<()> {
    let server = Server::start(1, None)?;
    let joined = server.join_all();
    leader(&joined).await;
    note(&joined[0], "of this cluster").await;

    let elsewhere = tempfile::tempdir()?;
    let options = etcd::EtcdOptions { folder: elsewhere.path().to_owned(), ..server.options("n1") };
    let stranger: Joined = etcd::start(options, &Handle::current())?;
    let mut round = 0;
    let why = contract::poll("a second n1 is refused", || {
        round += 1;
        for (one, port) in [(&joined[0], 6401), (&stranger, 6402)] {
            let report = format!(r#"{{"store":{{"address":"127.0.0.1:{port}"}},"losses":{round}}}"#);
            one.publish_report(report.into());
        }
        stranger.status().borrow().failed.clone()
    })
    .await;
    assert!(why.contains("127.0.0.1:6401") && why.contains("its own etcd_cluster"), "{why}");
    let refused = stranger.propose("of another cluster".to_owned()).await;
    assert!(matches!(refused, Err(ProposeError::Failed(_))), "{refused:?}");
    assert!(stranger.state().borrow().0.is_empty(), "it got the state");
    assert_eq!(stranger.status().borrow().leader, None);

    joined[0].stop().await;
    let restarted = server.join("n1");
    note(&restarted, "restarted").await;
    assert_eq!(restarted.state().borrow().0, ["of this cluster", "restarted"]);
    for one in joined.iter().chain([&stranger, &restarted]) {
        one.stop().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_etcd_proposals_fail_and_the_last_state_stays_readable() -> Result<()> {
    let mut server = Server::start(1, None)?;
    server.lease = SHORT_LEASE;
    let joined = server.join_all();
    let first = leader(&joined).await;
    note(&joined[0], "before").await;
    for one in &joined {
        until(one, "the first note", |notes| notes == ["before"]).await;
    }

    server.kill(0)?;
    for one in &joined {
        await_refusal(one, no_majority).await;
        assert_eq!(one.state().borrow().0, ["before"]);
        stands(one, "no member is reachable", |standing| {
            !standing.leads && standing.members.iter().all(|member| !member.reachable)
        })
        .await;
    }
    joined[first].publish_report("still here".into());
    assert_eq!(joined[first].reports()[0].body, "still here");

    server.start_again(0)?;
    leader(&joined).await;
    for one in &joined {
        note(one, "after").await;
    }
    for one in &joined {
        until(one, "the notes of all", |notes| notes == ["before", "after", "after", "after"]).await;
    }
    // A sidecar that starts while etcd is down joins later, once the lease of the process before it has ended.
    server.kill(0)?;
    joined[0].stop().await;
    let late = server.join("n1");
    await_refusal(&late, no_majority).await;
    server.start_again(0)?;
    until(&late, "all notes", |notes| notes.len() == 4).await;
    for one in joined.iter().chain([&late]) {
        one.stop().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_proposal_to_a_hanging_etcd_fails_in_time() -> Result<()> {
    let server = Server::start(1, None)?;
    let mut options = server.options("n1");
    options.etcd.propose_timeout = Duration::from_secs(5);
    let one: Joined = etcd::start(options, &Handle::current())?;
    note(&one, "before").await;
    let frozen = Frozen::new(server.pid(0))?;
    // This is more than the proposer's queue holds.
    let mut proposals = JoinSet::new();
    for _ in 0..200 {
        let one = one.clone();
        proposals.spawn(async move { one.propose("waits".to_owned()).await });
    }
    let answers = timeout(PATIENCE, proposals.join_all()).await?;
    let late = |answer: &&Result<_, _>| {
        matches!(answer, Err(ProposeError::TimedOut(_) | ProposeError::NoMajority(_)))
    };
    // A process that gets SIGSTOP may still answer one request.
    assert!(
        answers.iter().filter(late).count() >= 199,
        "some proposals neither timed out nor failed for want of a majority: {answers:?}"
    );
    drop(frozen);
    stands(&one, "it leads again", |standing| standing.leads).await;
    note(&one, "after").await;
    one.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_reach_every_sidecar_across_compactions() -> Result<()> {
    let mut server = Server::start(1, None)?;
    let joined = server.join_all();
    let compact = |server: &Server| {
        // The header of every JSON answer has the current revision.
        let answer = server.ctl(&["get", "/segue/lab/state", "-w", "json"])?;
        let answer: serde_json::Value = serde_json::from_str(&answer)?;
        let revision = answer["header"]["revision"].to_string();
        server.ctl(&["compact", revision.trim_matches('"')])
    };
    for round in 0..3 {
        note(&joined[round], "before").await;
        compact(&server)?;
        note(&joined[round], "after").await;
        for one in &joined {
            until(one, "both notes", |notes| notes.len() == 2 * (round + 1)).await;
        }
    }
    // The revision at which this sidecar's watch broke off is compacted away before it can resume.
    let watcher = server.join("n4");
    until(&watcher, "all notes", |notes| notes.len() == 6).await;
    server.kill(0)?;
    stands(&watcher, "etcd is gone", |standing| !standing.members[0].reachable).await;
    server.start_again(0)?;
    note(&joined[0], "meanwhile").await;
    compact(&server)?;
    for one in joined.iter().chain([&watcher]) {
        until(one, "the note that was written meanwhile", |notes| notes.len() == 7).await;
        one.stop().await;
    }
    Ok(())
}

/// Checks that all sidecars adopt a state restored from backup, after etcd's revision has advanced by `writes`.
async fn assert_restored(has_log: bool, writes: usize) -> Result<()> {
    let mut server = Server::start(1, None)?;
    server.lease = PATIENCE;
    if has_log {
        server.begin_log("[]")?;
    }
    let joined = server.join_all();
    note(&joined[0], "saved").await;
    let first = leader(&joined).await;
    server.back_up()?;
    for one in joined.iter().cycle().take(6) {
        note(one, "lost").await;
    }
    joined[first].transfer_leadership().await?;
    joined[1].publish_report("lost".into());
    let has_report = |body: &str| joined[0].reports().iter().any(|report| report.body == body).then_some(());
    contract::poll("the report arrives", || has_report("lost")).await;

    server.restore(writes)?;
    for one in &joined {
        until(one, "the restored state", |notes| notes == ["saved"]).await;
    }
    joined[1].publish_report("new".into());
    contract::poll("the next report arrives", || has_report("new")).await;
    for (at, one) in joined.iter().enumerate() {
        let restored = Some(format!("n{}", first + 1).into());
        stands(one, "the restored leader is known", |status| status.leader == restored).await;
        assert_eq!(note(one, "new").await, at + 1);
    }
    for one in &joined {
        until(one, "the new notes", |notes| notes == ["saved", "new", "new", "new"]).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidecars_adopt_a_restored_state() -> Result<()> {
    assert_restored(false, 0).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sidecars_adopt_a_restored_log_even_if_its_revision_has_caught_up() -> Result<()> {
    assert_restored(true, 0).await?;
    assert_restored(true, 30).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_with_three_members_survives_the_loss_of_one_and_not_of_two() -> Result<()> {
    let mut server = Server::start(3, None)?;
    server.lease = SHORT_LEASE;
    let joined = server.join_all();
    leader(&joined).await;
    note(&joined[0], "before").await;
    // All sidecars are connected to the first member.
    server.kill(0)?;
    for one in &joined {
        // Proposals that were under way, or begin before a new leader is elected, may be lost. Later ones must
        // succeed.
        let deadline = Instant::now() + PATIENCE;
        while one.propose("one is lost".to_owned()).await.is_err() {
            assert!(Instant::now() < deadline, "no proposal succeeds with two members of three");
        }
    }
    for one in &joined {
        until(one, "notes of all", |notes| notes.len() >= 4).await;
    }
    leader(&joined).await;

    let agreed = joined[0].state().borrow().0.len();
    server.kill(1)?;
    for one in &joined {
        let deadline = Instant::now() + PATIENCE;
        // The last member may not know yet that it is alone.
        while !matches!(one.propose("nothing".to_owned()).await, Err(ProposeError::NoMajority(_))) {
            assert!(
                Instant::now() < deadline,
                "proposals do not fail for want of a majority with one member of three"
            );
        }
        assert!(one.state().borrow().0.len() >= agreed, "an agreed entry is lost");
        stands(one, "no member leads", |standing| !standing.leads).await;
    }
    server.start_again(1)?;
    leader(&joined).await;
    note(&joined[2], "two again").await;
    for one in &joined {
        until(one, "the last note", |notes| notes.last().unwrap() == "two again").await;
        one.stop().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_login_is_reported_without_the_password() -> Result<()> {
    let mut server = Server::start(1, None)?;
    server.require_login()?;
    let join = |node, password: Option<&str>, prefix: &str| -> Joined {
        let mut options = server.options(node);
        options.etcd.login = password.map(login);
        options.etcd.prefix = prefix.to_owned();
        etcd::start(options, &Handle::current()).unwrap()
    };
    let good = join("n1", Some("the password"), "/segue/");
    stands(&good, "it leads", |standing| standing.leads).await;
    note(&good, "let in").await;
    for (password, prefix, why) in [
        (Some("guessed"), "/segue/", "authentication failed"),
        (None, "/segue/", "user name is empty"),
        (Some("the password"), "/other/", "permission denied"),
    ] {
        let bad = join("n2", password, prefix);
        let error = await_refusal(&bad, |error| matches!(error, ProposeError::Failed(_))).await;
        assert!(error.to_string().contains(why), "the error does not name the cause: {error}");
        assert!(!error.to_string().contains("guessed"), "the error shows the password: {error}");
        assert!(bad.state().borrow().0.is_empty(), "a sidecar without a login got the state");
        bad.stop().await;
    }
    // A restarted etcd has forgotten the sidecar's tokens.
    server.kill(0)?;
    server.start_again(0)?;
    stands(&good, "it leads again", |standing| standing.leads).await;
    note(&good, "let in again").await;
    good.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_watches_and_proposals_outlive_the_token() -> Result<()> {
    let (mut server, key) = (Server::start(1, None)?, tempfile::NamedTempFile::new()?);
    std::fs::write(&key, "the key")?;
    let tokens = format!("--auth-token=jwt,priv-key={},sign-method=HS256,ttl=3s", key.path().display());
    (server.arguments, server.lease) = (vec![tokens, "--bcrypt-cost=4".to_owned()], Duration::from_secs(9));
    server.kill(0)?;
    server.start_again(0)?;
    server.require_login()?;
    let joined = ["n1", "n2"].map(|node| -> Joined {
        let mut options = server.options(node);
        options.etcd.login = Some(login("the password"));
        etcd::start(options, &Handle::current()).unwrap()
    });
    let mut status = joined[leader(&joined).await].status();
    // Idle sidecars only renew their leases, so no other request replaces the token.
    let deposed = timeout(server.lease + SHORT_LEASE, status.wait_for(|status| !status.leads)).await.is_ok();
    assert!(!deposed, "the leader has lost its lease");
    joined[0].propose("with a new token".to_owned()).await?;
    until(&joined[1], "the note", |notes| notes == ["with a new token"]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_is_reached_over_tls_with_a_client_certificate() -> Result<()> {
    let authority = TestCa::new("the lab")?;
    let server = Server::start(1, Some(authority.issue("etcd")?))?;
    let joined = [server.join("n1"), server.join("n2")];
    leader(&joined).await;
    note(&joined[0], "over TLS").await;
    until(&joined[1], "the note", |notes| notes == ["over TLS"]).await;

    let stranger = TestCa::new("another")?;
    let mut options = server.options("n3");
    options.etcd.tls.as_mut().unwrap().ca = stranger.issue("etcd")?.ca;
    let misled: Joined = etcd::start(options, &Handle::current())?;
    await_refusal(&misled, |error| no_majority(error) && error.to_string().contains("not accepted")).await;

    let mut options = server.options("n3");
    options.etcd.tls.as_mut().unwrap().certificate = None;
    let nameless: Joined = etcd::start(options, &Handle::current())?;
    await_refusal(&nameless, no_majority).await;

    let mut options = server.options("n3");
    options.etcd.tls.as_mut().unwrap().ca = "/nowhere/ca.crt".into();
    let error = etcd::start::<contract::Notes>(options, &Handle::current()).err().unwrap();
    assert!(
        error.to_string().contains("/nowhere/ca.crt"),
        "the error does not name the missing file: {error}"
    );
    for one in joined.iter().chain([&misled, &nameless]) {
        one.stop().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_is_too_large_or_unreadable_is_refused_and_left_unchanged() -> Result<()> {
    let server = Server::start(1, None)?;
    let one = server.join("n1");
    note(&one, "small").await;
    let error = one.propose("x".repeat(etcd::STATE_BYTES_MAX)).await.unwrap_err();
    assert!(
        matches!(&error, ProposeError::Failed(why) if why.contains("1500012 bytes") && why.contains("1500000 bytes")),
        "the error does not name the size and its limit: {error}"
    );
    assert_eq!(one.state().borrow().0, ["small"]);
    let room = etcd::STATE_BYTES_MAX - r#"["small",""]"#.len();
    assert_eq!(note(&one, &"x".repeat(room)).await, 1);
    let other = server.join("n2");
    until(&other, "the largest state", |notes| notes.len() == 2).await;

    let strange = r#"{"from":"a newer release"}"#;
    server.ctl(&["put", "/segue/lab/state", strange])?;
    for one in [&one, &other] {
        let error = await_refusal(
            one,
            |error| matches!(error, ProposeError::Failed(why) if why.contains("/segue/lab/state")),
        )
        .await;
        assert!(
            error.to_string().contains("a newer Segue probably wrote it: install the release"),
            "{error}"
        );
        assert_eq!(one.state().borrow().0.len(), 2);
    }
    assert_eq!(server.ctl(&["get", "/segue/lab/state", "--print-value-only"])?.trim(), strange);
    // A status report that is too large is not published, and the one before stays.
    one.publish_report("short".into());
    one.publish_report("x".repeat(etcd::REPORT_BYTES_MAX + 1).into());
    assert_eq!(one.reports()[0].body, "short");
    for one in [&one, &other] {
        one.stop().await;
    }
    Ok(())
}

/// A state that a competing writer overwrites, with a new value each time, while an entry is being applied.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Contended(u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Overtaken {
    address: String,
    times: u64,
}

impl StateMachine for Contended {
    type Entry = Overtaken;
    type Response = u64;

    fn apply(&mut self, Overtaken { address, times }: Overtaken) -> u64 {
        if self.0 < times {
            // The key is `/segue/lab/state` in base64, and the value a number.
            let value = ["MQ==", "Mg==", "Mw=="].get(self.0 as usize).copied().unwrap_or("MTAwMDAw");
            put(&address, "L3NlZ3VlL2xhYi9zdGF0ZQ==", value).unwrap();
        }
        self.0 += 10;
        self.0
    }
}

fn put(address: &str, key: &str, value: &str) -> Result<()> {
    let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
    let mut stream = TcpStream::connect(address)?;
    write!(
        stream,
        "POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "etcd refuses the write: {answer}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_meets_concurrent_changes_is_applied_again_until_the_deadline() -> Result<()> {
    let server = Server::start(1, None)?;
    let mut options = server.options("n1");
    options.etcd.propose_timeout = Duration::from_secs(10);
    let address = options.etcd.endpoints[0].address.to_string();
    let one: std::sync::Arc<dyn Consensus<Contended>> = etcd::start(options, &Handle::current())?;
    // The other writer sets the state to 1, 2 and 3, and then leaves it alone.
    let entry = |times| Overtaken { address: address.clone(), times };
    assert_eq!(one.propose(entry(3)).await, Ok(13));
    assert_eq!(one.state().borrow().0, 13);
    let error = one.propose(entry(u64::MAX)).await.unwrap_err();
    assert!(matches!(error, ProposeError::TimedOut(_)), "{error}");
    one.stop().await;
    Ok(())
}
