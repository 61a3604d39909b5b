//! Conformance checks that every implementation of [`Consensus`] must pass.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that can't go on fails")]

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use segue::consensus::{Consensus, ConsensusStatus, ProposeError, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{interval, sleep, timeout},
};

/// Timeout for each step, generous enough for a slow machine.
pub const PATIENCE: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Number of notes that each member proposes concurrently with the other members.
const CONTENDED_NOTES: usize = 40;

/// A state machine that appends each proposed text to a list and responds with its position. The text `nothing` is discarded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes(pub Vec<String>);

impl StateMachine for Notes {
    type Entry = String;
    type Response = usize;

    fn apply(&mut self, entry: String) -> usize {
        if entry != "nothing" {
            self.0.push(entry);
        }
        self.0.len().saturating_sub(1)
    }
}

pub type Joined = Arc<dyn Consensus<Notes>>;

/// Runs all checks on three freshly started members with an empty state, then stops the members.
pub async fn holds(members: &[Joined]) {
    assert_eq!(members.len(), 3);
    leader(members).await;
    entries_reach_all_members(members).await;
    concurrent_proposals_are_all_kept(members).await;
    reports_reach_the_leader(members).await;
    leadership_is_transferred(members).await;
    a_stopped_leader_is_replaced(members).await;
}

async fn entries_reach_all_members(members: &[Joined]) {
    for (at, member) in members.iter().enumerate() {
        assert_eq!(note(member, &format!("note {at}")).await, at);
        // The member that proposed an entry has applied it when it gets the answer.
        assert_eq!(member.state().borrow().0.len(), at + 1);
    }
    assert_eq!(note(&members[0], "nothing").await, 2);
    for member in members {
        until(member, "all notes", |notes| *notes == ["note 0", "note 1", "note 2"]).await;
        stands(member, "all three are reachable", |status| {
            status.leader.is_some()
                && status.members.len() == 3
                && status.members.iter().all(|member| member.reachable)
        })
        .await;
    }
}

async fn concurrent_proposals_are_all_kept(members: &[Joined]) {
    let before = members[0].state().borrow().0.len();
    let mut proposers = JoinSet::new();
    for (at, member) in members.iter().enumerate() {
        let member = member.clone();
        proposers.spawn(async move {
            let mut answers = Vec::new();
            for number in 0..CONTENDED_NOTES {
                let text = format!("{at} proposes {number}");
                answers.push((note(&member, &text).await, text));
            }
            answers
        });
    }
    let answers: Vec<_> = proposers.join_all().await.into_iter().flatten().collect();
    let all = before + members.len() * CONTENDED_NOTES;
    for member in members {
        until(member, "every note", |notes| notes.len() == all).await;
        let state = member.state().borrow().clone();
        // Each note is at the position that its answer named. So each exists once and in its order.
        for (place, text) in &answers {
            assert_eq!(state.0[*place], *text);
        }
        let of = |at: usize| state.0.iter().filter(move |text| text.starts_with(&format!("{at} proposes ")));
        for at in 0..members.len() {
            let expected = (0..CONTENDED_NOTES).map(|number| format!("{at} proposes {number}"));
            assert!(of(at).cloned().eq(expected), "{state:?}");
        }
    }
}

async fn reports_reach_the_leader(members: &[Joined]) {
    let mut round = 0;
    poll("the leader has the reports of all", || {
        round += 1;
        // Sidecars send reports regularly, and only the latest counts.
        for (at, member) in members.iter().enumerate() {
            member.publish_report(Bytes::from(format!("report of {at} in round {}", round.min(5))));
        }
        let leader = members.iter().find(|member| member.status().borrow().leads)?;
        let reports = leader.reports();
        let has_report = |at: usize| {
            let body = format!("report of {at} in round 5");
            reports.iter().any(|report| report.body == body.as_bytes() && report.age < PATIENCE)
        };
        (reports.len() == members.len() && (0..members.len()).all(has_report)).then_some(())
    })
    .await;
}

async fn leadership_is_transferred(members: &[Joined]) {
    let first = leader(members).await;
    let other = (first + 1) % members.len();
    members[other].transfer_leadership().await.unwrap();
    assert_eq!(leader(members).await, first, "a member that does not lead transferred the leadership");
    transfer_leadership(&members[first]).await;
    let second = leader(members).await;
    assert_ne!(second, first);
    note(&members[first], "handed over").await;
    for member in members {
        until(member, "the note of the previous leader", |notes| notes.last().unwrap() == "handed over")
            .await;
        let name = members[second].status().borrow().leader.clone();
        stands(member, "the same leader", |status| status.leader == name).await;
    }
}

async fn a_stopped_leader_is_replaced(members: &[Joined]) {
    let first = leader(members).await;
    members[first].stop().await;
    assert!(!members[first].status().borrow().leads);
    assert_eq!(members[first].propose("too late".to_owned()).await, Err(ProposeError::Stopped));
    let second = leader(members).await;
    assert_ne!(second, first);
    note(&members[second], "the other leads").await;
    for (at, member) in members.iter().enumerate().filter(|(at, _)| *at != first) {
        until(member, "the last note", |notes| notes.last().unwrap() == "the other leads").await;
        assert!(at != first && !member.state().borrow().0.contains(&"too late".to_owned()));
        member.stop().await;
    }
}

/// Transfers leadership, retrying after temporary errors. An attempt that fails with such an error may still have succeeded.
async fn transfer_leadership(first: &Joined) {
    let given = async {
        while let Err(error) = first.transfer_leadership().await {
            assert!(is_temporary(&error), "{error}");
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(PATIENCE, given).await.expect("the leadership is not transferred");
}

fn is_temporary(error: &ProposeError) -> bool {
    matches!(error, ProposeError::NoMajority(_) | ProposeError::TimedOut(_))
}

/// Waits until exactly one member is the leader, and returns its index.
pub async fn leader(members: &[Joined]) -> usize {
    poll("exactly one member leads", || {
        let leading = |at: &usize| members[*at].status().borrow().leads;
        let mut leading = (0..members.len()).filter(leading);
        leading.next().filter(|_| leading.next().is_none())
    })
    .await
}

/// Proposes `text` until it is committed, and returns its position.
pub async fn note(member: &Joined, text: &str) -> usize {
    let noted = || member.state().borrow().0.iter().rposition(|note| note == text);
    let before = noted();
    let agreed = async {
        loop {
            match member.propose(text.to_owned()).await {
                Ok(place) => return place,
                Err(error) => assert!(is_temporary(&error), "{text}: {error}"),
            }
            // The text may have been agreed on although there was no answer. A member whose later proposal succeeds
            // knows all earlier entries.
            while let Err(error) = member.propose("nothing".to_owned()).await {
                assert!(is_temporary(&error), "{text}: {error}");
                sleep(RETRY_PAUSE).await;
            }
            if let Some(place) = noted().filter(|_| noted() != before) {
                return place;
            }
        }
    };
    timeout(PATIENCE, agreed).await.unwrap_or_else(|_| panic!("{text:?} is not agreed on"))
}

pub async fn until(member: &Joined, what: &str, holds: impl Fn(&[String]) -> bool) {
    let mut state = member.state();
    let waited = timeout(PATIENCE, state.wait_for(|notes| holds(&notes.0))).await;
    if !matches!(waited, Ok(Ok(_))) {
        panic!("{what}: {:?}", member.state().borrow());
    }
}

pub async fn stands(member: &Joined, what: &str, holds: impl Fn(&ConsensusStatus) -> bool) {
    let mut status = member.status();
    let waited = timeout(PATIENCE, status.wait_for(|status| holds(status))).await;
    if !matches!(waited, Ok(Ok(_))) {
        panic!("{what}: {:?}", member.status().borrow());
    }
}

pub async fn poll<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let mut polls = interval(Duration::from_millis(20));
    let found = async {
        loop {
            polls.tick().await;
            if let Some(found) = found() {
                return found;
            }
        }
    };
    timeout(PATIENCE, found).await.unwrap_or_else(|_| panic!("not within {PATIENCE:?}: {what}"))
}
