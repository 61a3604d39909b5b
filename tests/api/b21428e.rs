//! A program for the API of commit `b21428e`.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use segue::{
    cluster::{Machine, Standing},
    config::{Config, KnownProtocol, State as StateDir, rules::Rules, upgrade::DriverKind},
    durable,
    hands::{hooks, losses::Losses},
    losses::LossReport,
    net::pipes::Pipes,
    seldom::Seldom,
    streams::Streams,
    upgrade::{
        action::{Do, Gate, Generation, Moment},
        plan::step_labels,
        state::{Answer, Entry, Registered, State},
        view,
    },
};
use segue_redis::{
    Redis,
    releases::{Level, Line},
    rules::{commands, options, table::RULES},
};
use segue_wire::{Grade, Loss, Protocol, Release, StreamKey, Verdict};

#[test]
fn the_translator_answers_by_its_former_names() {
    let [old, new]: [Release; 2] = ["redis-6.0", "redis-8.0"].map(|name| name.parse().unwrap());
    assert_eq!(Redis.verdict(&new, &old), Verdict::Rewrite);
    assert_eq!(Redis.held_to(&old, &new), Some(old));
    let redis = |major, minor| Level { line: Line::Redis, major, minor, patch: 0 };
    assert!(commands::FIELD_TTLS.has(redis(7, 4)) && !commands::FIELD_TTLS.has(redis(7, 2)));
    let (_, copy) = commands::COMMANDS.iter().find(|(name, _)| *name == "COPY").unwrap();
    assert!(copy.has(redis(6, 2)) && !copy.has(redis(6, 0)));
    assert!(commands::NEVER_SENT.contains(&("BLPOP", "LPOP")));
    assert!(options::SET.words.iter().any(|word| word.text == "KEEPTTL"));
    assert!(options::OPTIONS.iter().flat_map(|options| options.words).any(|word| word.text == "MKSTREAM"));
    assert!(RULES.iter().any(|rule| rule.command() == "LMOVE"));
}

#[test]
fn a_config_is_read() {
    let protocols = segue::registry::protocols();
    let known: Vec<KnownProtocol<'_>> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
    let text = "[node]\nid = 'n1'\nprotocol = 'redis'\nstore = '127.0.0.1:6401'\n[state]\ndir = '/srv'\n\
                [[link]]\nlisten = '127.0.0.1:7401'\nto = 'store'";
    let config = Config::parse(Path::new("segue.toml"), text, &known).unwrap();
    assert_eq!(config.state, StateDir { dir: "/srv".into() });
    assert!(matches!(DriverKind::Redis, DriverKind::Redis) && Rules::default().batch == 1);
}

#[test]
fn the_agreed_state_is_shown() {
    let mut state = State::default();
    let (store, release) = (Some("db1:6379".to_owned()), Some("redis-6.0".to_owned()));
    let sidecar = "0.1.0".to_owned();
    let node = Registered {
        node: "n1".into(),
        store,
        release,
        master: Some(true),
        in_sync: true,
        number: None,
        sidecar,
    };
    assert_eq!(state.apply(Entry::Register(node)), Answer::Done);
    assert_eq!(state.spoken(&"n1".into()), None);
    let status = view::status(&"n1".into(), &state, &Standing::default(), Moment(7));
    assert_eq!((status.at_ms, &*status.nodes[0].id), (7, "n1"));
    assert_eq!(step_labels(Generation::New).next(), Some(Do::PassGate(Gate::Before).label()));
}

#[tokio::test]
async fn files_counters_and_hooks_work() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("value.json");
    durable::write_json(directory.path(), &file, &7).unwrap();
    assert_eq!(durable::read_json::<u8>(&file).unwrap(), Some(7));
    Losses::open(directory.path()).keep().unwrap();

    let streams = Streams::open(directory.path()).unwrap();
    let key = StreamKey { stream: "5f1c".into(), follower: "n2".into() };
    streams.save(&key, b"state").unwrap();
    assert_eq!(streams.recall(&key).as_deref(), Some(&b"state"[..]));
    streams.forget(&key).unwrap();
    assert_eq!(streams.recall(&key), None);

    let report = LossReport::new();
    report.record(
        &Loss { kind: "array", grade: Grade::Data, what: "a key".into(), key: None, db: 0 },
        None,
        1,
    );
    assert_eq!(report.data_total(), 1);
    let (seldom, now) = (Seldom::default(), Instant::now());
    assert_eq!([seldom.is_due("a", now), seldom.is_due("a", now)], [Some(0), None]);
    let pipes = Pipes::new(1);
    let pipe = pipes.lend().unwrap();
    assert_eq!((pipes.lent(), pipe.held_bytes()), (1, 0));

    let hooks::Ran { ended, output, .. } =
        hooks::run("echo", &["hello".to_owned()], Duration::from_secs(30)).await;
    assert_eq!((ended, output), (Ok(()), vec!["hello".to_owned()]));
}
