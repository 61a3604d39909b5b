use std::sync::Arc;

use fastrand::Rng;
use segue_agent::control::UpgradeControl;
use segue_api::{
    assessment::{Content, LostItem, LostKind},
    code::Code,
    facts::Evidence,
    message::{HIDDEN, Message},
    upgrade::NodeProblem,
};
use segue_base::process::Fault;
use segue_core::{Grade, Loss, Refusal};
use segue_store::cause::{Cause, typed_message};
use segue_upgrade::{
    compat::{Feature, FormatRules, wire},
    plan::Command,
    rollback::consent::{Terms, Verdict},
    state::{Entry, proposal::Proposal},
    steps::Outcome,
};

use crate::admin::{
    Routes,
    tests::{FakeBackend, FakeServer, start},
    upgrade_tests::FakeControl,
};

/// What every generated key contains.
const SECRET: &str = "s3cr3t";

const PATHS: [&str; 6] =
    ["/v1/status", "/v1/losses", "/v1/translation", "/v1/audit", "/v1/upgrade", "/v1/upgrade/report"];

/// Returns a key with fragments that could mislead a decoder.
fn key(rng: &mut Rng) -> String {
    let fragments =
        ["\"", "\\\"", " = ", " = \"", ": ", ", ", ")", "é", "\n", " in database 0", "user:", SECRET];
    let mut parts: Vec<_> = (0..rng.usize(..6)).map(|_| rng.choice(fragments).unwrap()).collect();
    parts.insert(rng.usize(..=parts.len()), SECRET);
    parts.concat()
}

fn refusal(key: &str) -> String {
    let loss =
        Loss { kind: "array", grade: Grade::Data, what: "an array".to_owned(), key: Some(key.into()), db: 0 };
    Refusal::Loss { to: "redis-6.0".parse().unwrap(), loss: Box::new(loss) }.to_string()
}

fn lost(key: &str) -> LostKind {
    let examples = vec![LostItem { key: key.to_owned(), db: Some(0) }];
    LostKind { kind: "array".to_owned(), count: 1, fix: "DEL".to_owned(), examples }
}

fn cause(rng: &mut Rng, key: &str) -> Cause {
    match rng.u8(..4) {
        0 => Cause::KeysDiffer { keys: vec![key.to_owned(); rng.usize(1..8)], is_upgraded: rng.bool() },
        1 => Cause::LinkRefused { peer: None, reason: "loss".to_owned(), detail: refusal(key) },
        2 => Cause::Hook { fault: Fault::Failed, why: format!("cannot convert \"{key}\"") },
        _ => Cause::Family(Code::HostFailed, lost(key).to_string()),
    }
}

fn add(control: &FakeControl, entry: &Proposal) {
    control.apply(wire::encode(entry.clone(), FormatRules::NEWEST, control.now()).unwrap());
}

/// Reports the outcome of a pending step as a sidecar does, with the parts of its messages if `is_typed`.
fn report(
    control: &FakeControl,
    outcome: fn(String) -> Outcome,
    why: Message,
    output: Message,
    is_typed: bool,
) {
    let Some(id) = control.state().running().and_then(|running| Some(running.unfinished().next()?.id)) else {
        return;
    };
    let entry = Entry::Ended {
        at: control.now(),
        id,
        outcome: outcome(why.to_string()),
        output: vec![output.to_string()],
    };
    if is_typed {
        [why, output].into_iter().for_each(|message| add(control, &Proposal::Message(message)));
    }
    control.apply(entry);
}

/// Runs part of an upgrade in which the key gets into every kind of record.
fn upgrade(rng: &mut Rng, key: &str) -> Arc<FakeControl> {
    let control = FakeControl::new();
    let is_typed = rng.bool();
    control.set_format(if is_typed {
        FormatRules::first_with(Feature::Messages).level()
    } else {
        FormatRules::first_with(Feature::Facts).level()
    });
    control.start("redis-8.0");
    control.complete(rng.usize(..16));
    control.problems.lock().push(NodeProblem { reason: "loss".to_owned(), peer: None, detail: refusal(key) });
    for node in ["n2", "n3"] {
        let content = Content { keys: 1, kinds: vec![lost(key)], ..Content::default() };
        let content = Some(if rng.bool() { Ok(content) } else { Err(refusal(key)) });
        let evidence =
            Box::new(Evidence { content, build_problem: Some(refusal(key)), ..Evidence::default() });
        add(&control, &Proposal::Evidence { transaction: 1, node: node.into(), answers: None, evidence });
    }
    for _ in 0..rng.usize(1..6) {
        let outcome = if rng.bool() { Outcome::NotYet } else { Outcome::Failed };
        report(&control, outcome, typed_message(&cause(rng, key)), Message::from(&lost(key)), is_typed);
    }
    if let Some(running) = control.state().running() {
        let (at, who) = (control.now(), "operator".to_owned());
        let terms = Terms { accept_losses: true, force: true, ..Terms::default() };
        match rng.u8(..4) {
            0 => control.time_out(),
            1 => add(&control, &Proposal::RollBack { who, terms, verdict: Some(Verdict::of(running)) }),
            2 => {
                control.apply(Entry::Command { at, who, command: Command::Rollback { accept_losses: true } })
            }
            _ => {}
        }
    }
    control
}

async fn serve(key: &str, control: Arc<FakeControl>) -> FakeServer {
    start(Routes::Admin, FakeBackend::protected_by("token").with_key(key, control)).await
}

#[tokio::test]
async fn no_response_has_a_key() {
    for seed in 0..100 {
        let mut rng = Rng::with_seed(seed);
        let key = key(&mut rng);
        let server = serve(&key, upgrade(&mut rng, &key)).await;
        for path in PATHS {
            let answer = server.get(path).await;
            assert!(
                answer.status() == "200" && !answer.body.contains(SECRET),
                "seed {seed}, {path}: {}",
                answer.body
            );
        }
        let with_token = server
            .send("GET /v1/upgrade HTTP/1.1\r\nHost: segue\r\nAuthorization: Bearer token\r\n\r\n")
            .await;
        assert!(with_token.body.contains(SECRET) && !with_token.body.contains(HIDDEN), "seed {seed}");
    }
}

#[tokio::test]
async fn the_name_of_a_sentinel_group_stays_in_a_typed_message() {
    let silent = Cause::Family(Code::GateManager, "a Sentinel of \"cache\" is silent".to_owned());
    for (is_typed, expected) in
        [(true, r#"a Sentinel of \"cache\" is silent"#), (false, "a Sentinel of [hidden")]
    {
        let control = FakeControl::new();
        control.set_format(FormatRules::first_with(Feature::Messages).level());
        control.start("redis-8.0");
        report(&control, Outcome::NotYet, typed_message(&silent), Message::default(), is_typed);
        let status = serve("", control).await.get("/v1/upgrade").await.body;
        assert!(status.contains(expected) && status.contains(HIDDEN) != is_typed, "{status}");
    }
}
