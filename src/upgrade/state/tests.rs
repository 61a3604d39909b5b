//! Tests of the agreed state's size limits and of the entries that it rejects.

use std::collections::BTreeSet;

use segue_api::{
    TranslationChange,
    agreement::StateMachine,
    code::{Code, Codes},
};
use segue_consensus::raft::ENTRY_BYTES_MAX;
use segue_core::PeerName;

use super::{
    super::{
        journal,
        plan::Command,
        request::{RequestError, UpgradeRequest},
        status::{operator_commands, status},
        steps::{ActionId, Outcome, Timestamp},
        strategy::UpgradeStrategy,
        topology::Topology,
    },
    COMMANDS_KEPT_MAX, Entry, EntryResponse, HISTORY_MAX, JOURNAL_BYTES_MAX, JOURNAL_LINE_BYTES_MAX,
    JOURNAL_LINES_MAX, NodeRecord, STEPS_MAX, State,
};
use crate::compat::{Feature, FormatRules, own_version};

const AT: Timestamp = Timestamp(1000);

fn start(state: &mut State, to: &str) -> EntryResponse {
    state.apply(Entry::Start {
        at: AT,
        who: "operator".to_owned(),
        from: "redis-6.0".parse().unwrap(),
        to: to.parse().unwrap(),
        strategy: UpgradeStrategy::default(),
        topology: Topology::of_nodes(2),
    })
}

fn started() -> State {
    let mut state = State::default();
    assert_eq!(start(&mut state, "redis-8.0"), EntryResponse::Done);
    state
}

fn command(state: &mut State, command: Command) -> EntryResponse {
    state.apply(Entry::Command { at: AT, who: "operator".to_owned(), command })
}

fn pending(state: &State) -> Option<ActionId> {
    state.running()?.unfinished().next().map(|action| action.id)
}

fn done(state: &mut State, id: ActionId) -> EntryResponse {
    state.apply(Entry::Ended { at: AT, id, outcome: Outcome::Done, output: Vec::new() })
}

/// The entry that begins an upgrade is the largest one, because it contains all nodes.
#[test]
fn a_thousand_nodes_fit_into_an_entry() {
    const ID_BYTES_MAX: usize = 64;
    let mut topology = Topology::default();
    for (name, mut view) in Topology::of_nodes(1000).members {
        (view.shard, view.offset, view.hosts_manager) = (Some(view.number), u64::MAX, true);
        topology.members.insert(PeerName::from(format!("{name:x<ID_BYTES_MAX$}")), view);
    }
    let (from, to) = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let (who, strategy) = ("operator".to_owned(), UpgradeStrategy::default());
    let entry = Entry::Start { at: AT, who, from, to, strategy, topology };
    let bytes = serde_json::to_string(&entry).unwrap().len();
    assert!((150_000..=ENTRY_BYTES_MAX).contains(&bytes), "the entry has {bytes} bytes");
}

/// Completes all actions until the transaction is waiting for an operator command.
fn all_done(state: &mut State) {
    while let Some(id) = pending(state) {
        assert_eq!(done(state, id), EntryResponse::Done);
    }
}

#[track_caller]
fn assert_rejected(response: EntryResponse, expected: &str) {
    let EntryResponse::Rejected(reason) = response else { panic!("{response:?}") };
    assert!(reason.contains(expected), "{reason}");
}

#[test]
fn the_code_of_a_reason_follows_it_into_a_pause_and_ends_with_its_step() {
    let mut state = State { format: FormatRules::first_with(Feature::Codes).level(), ..State::default() };
    assert_eq!(start(&mut state, "redis-8.0"), EntryResponse::Done);
    let codes = |state: &State| state.transaction.as_ref().unwrap().codes.clone().unwrap();
    let wait = |state: &mut State, code| {
        let (id, outcome) = (pending(state).unwrap(), Outcome::NotYet("in any words".to_owned()));
        state.apply(Entry::Obstructed { at: AT, id, outcome, output: Vec::new(), code });
        id
    };
    for _ in ["n1", "n2"] {
        let preflight = wait(&mut state, Code::StoreSilent);
        done(&mut state, preflight);
    }
    assert_eq!(codes(&state), Codes::default());
    wait(&mut state, Code::GateLag);
    let nodes = [("n2".into(), Code::GateLag)].into();
    assert_eq!(codes(&state), Codes { halt: None, nodes });
    state.apply(Entry::Tick { at: AT.after(UpgradeStrategy::default().gate_time_max) });
    assert_eq!((codes(&state).halt, codes(&state).nodes.len()), (Some(Code::GateLag), 1));
    command(&mut state, Command::Resume);
    command(&mut state, Command::Pause);
    assert_eq!(codes(&state), Codes::default());
    assert_eq!(started().transaction.unwrap().codes, None, "older sidecars would compute another state");
}

#[test]
fn a_second_start_is_rejected_and_names_the_first() {
    let mut state = started();
    let before = state.clone();
    let why = "upgrade 1 runs already (preflight, redis-6.0 to redis-8.0)";
    assert_rejected(start(&mut state, "redis-7.0"), why);
    assert_eq!(state, before);
    assert_eq!(command(&mut state, Command::Abort), EntryResponse::Done);
    assert_eq!(start(&mut state, "redis-7.0"), EntryResponse::Done);
    assert_eq!(state.running().unwrap().id, 2);
}

/// If an upgrade is requested again before it is finalized, the error must mention the unfinished transaction, rather than that
/// all nodes already run the release.
#[test]
fn a_refused_request_names_the_transaction_that_is_not_finalized() {
    let mut state = started();
    for (node, master) in [("n1", false), ("n2", true)] {
        state.apply(Entry::Register(NodeRecord {
            node: node.into(),
            store: Some(format!("{node}:6379")),
            release: Some("redis-8.0.6".to_owned()),
            master: Some(master),
            in_sync: true,
            number: None,
            sidecar: "0.1.0".to_owned(),
        }));
    }
    all_done(&mut state);
    let request = UpgradeRequest { to: "redis-8.0".to_owned(), ..UpgradeRequest::default() };
    let refused = |state: &State| {
        request.validate(state, UpgradeStrategy::default(), Topology::of_nodes(2)).unwrap_err()
    };
    let why = refused(&state).to_string();
    assert!(why.starts_with("upgrade 1 runs already (upgraded, "), "{why}");
    assert_eq!(command(&mut state, Command::Finalize), EntryResponse::Done);
    all_done(&mut state);
    assert_eq!(refused(&state), RequestError::Already("redis-8.0".parse().unwrap()));
}

#[test]
fn only_pending_actions_can_be_claimed() {
    let mut state = State::default();
    let claim = |state: &mut State, id, at| state.apply(Entry::Claim { at, id });
    let other = ActionId { transaction: 1, step: 99, attempt: 1 };
    assert_eq!(claim(&mut state, other, AT), EntryResponse::Stale);
    assert_eq!(start(&mut state, "redis-8.0"), EntryResponse::Done);
    let action = state.running().unwrap().unfinished().next().unwrap().clone();
    assert_eq!(claim(&mut state, other, AT), EntryResponse::Stale);
    assert_eq!(claim(&mut state, ActionId { attempt: 7, ..action.id }, AT), EntryResponse::Stale);
    assert_eq!(claim(&mut state, action.id, action.deadline), EntryResponse::Stale);
    assert_eq!(state.claimed.len(), 0);
    // A sidecar that was restarted claims its action again, and the journal has one line for both.
    let lines = state.journal.len();
    assert_eq!(claim(&mut state, action.id, AT), EntryResponse::Done);
    assert_eq!(claim(&mut state, action.id, AT), EntryResponse::Done);
    assert_eq!((state.claimed.get(&action.node), state.journal.len()), (Some(&action.id), lines + 1));
    assert_eq!(done(&mut state, action.id), EntryResponse::Done);
    let before = state.clone();
    assert_eq!(claim(&mut state, action.id, AT), EntryResponse::Stale);
    assert_eq!(done(&mut state, action.id), EntryResponse::Stale);
    assert_eq!(state, before);
}

#[test]
fn a_transaction_can_be_aborted_until_a_node_is_touched() {
    let mut state = started();
    assert_eq!(command(&mut state, Command::Abort), EntryResponse::Done);
    let transaction = state.transaction.as_ref().unwrap();
    assert_eq!(transaction.phase.reason(), Some("the operator aborted it"));
    assert_eq!(pending(&state), None);
    assert_rejected(command(&mut state, Command::Abort), "no upgrade runs");

    assert_eq!(start(&mut state, "redis-8.0"), EntryResponse::Done);
    while !state.running().unwrap().nodes.values().any(|node| node.touched) {
        let id = pending(&state).unwrap();
        assert_eq!(done(&mut state, id), EntryResponse::Done);
    }
    let before = state.clone();
    assert_rejected(command(&mut state, Command::Abort), "use `segue upgrade rollback`");
    assert_eq!(state, before);
}

#[test]
fn the_first_translation_for_all_nodes_names_mode_and_loss() {
    let mut state = State::default();
    let mut translate = |mode: Option<&str>, loss: Option<&str>| {
        let change = TranslationChange {
            mode: mode.map(str::to_owned),
            loss: loss.map(str::to_owned),
            ..TranslationChange::default()
        };
        let response = state.apply(Entry::Translate { at: AT, who: "operator".to_owned(), change });
        let newest = state.translations.front();
        (response, newest.map(|newest| (newest.mode.clone(), newest.loss.clone())))
    };
    let first = "the first change for all nodes has to name mode and loss".to_owned();
    assert_eq!(translate(Some("off"), None), (EntryResponse::Rejected(first.clone()), None));
    assert_eq!(translate(None, Some("refuse")), (EntryResponse::Rejected(first), None));
    let set = |mode: &str, loss: &str| (EntryResponse::Done, Some((mode.to_owned(), loss.to_owned())));
    assert_eq!(translate(Some("auto"), Some("refuse")), set("auto", "refuse"));
    assert_eq!(translate(None, Some("degrade")), set("auto", "degrade"));
    assert_eq!(translate(Some("off"), None), set("off", "degrade"));
}

#[test]
fn a_change_of_the_translation_that_ends_by_itself_ends_once_and_hides_no_lasting_one() {
    let mut state = State::default();
    let translate = |state: &mut State, mode: &str, for_s| {
        let (mode, loss) = (Some(mode.to_owned()), Some("refuse".to_owned()));
        let change = TranslationChange { mode, loss, for_s, ..TranslationChange::default() };
        state.apply(Entry::Translate { at: AT, who: "operator".to_owned(), change })
    };
    assert_rejected(translate(&mut state, "off", Some(60)), "too old for temporary changes");
    state.format = FormatRules::first_with(Feature::TemporaryTranslations).level();
    assert_eq!(translate(&mut state, "auto", None), EntryResponse::Done);
    assert_eq!(translate(&mut state, "off", Some(60)), EntryResponse::Done);
    let begun_at_unix_s = state.translations[0].at_unix_s;
    let end = |begun_at_unix_s| Entry::EndTranslation { begun_at_unix_s };
    assert_eq!(state.apply(end(begun_at_unix_s + 1)), EntryResponse::Stale);
    assert_eq!(state.apply(end(begun_at_unix_s)), EntryResponse::Done);
    assert_eq!(state.apply(end(begun_at_unix_s)), EntryResponse::Stale);
    assert!(state.translations[0].over);

    let change = TranslationChange { loss: Some("degrade".to_owned()), ..TranslationChange::default() };
    state.apply(Entry::Translate { at: AT, who: "operator".to_owned(), change });
    assert_eq!((&*state.translations[0].mode, &*state.translations[0].loss), ("auto", "degrade"));
}

#[test]
fn only_the_newest_transactions_and_steps_are_kept() {
    let mut state = State::default();
    let mut steps = 0;
    while steps <= STEPS_MAX as u64 {
        assert_eq!(start(&mut state, "redis-8.0"), EntryResponse::Done);
        all_done(&mut state);
        assert_eq!(command(&mut state, Command::Finalize), EntryResponse::Done);
        all_done(&mut state);
        steps = state.steps.back().unwrap().number;
    }
    let newest = state.transaction.as_ref().unwrap().id;
    assert!(newest > HISTORY_MAX as u64 + 1);
    let history: Vec<u64> = state.history.iter().map(|ended| ended.id).collect();
    assert_eq!(history, (newest - HISTORY_MAX as u64..newest).rev().collect::<Vec<_>>());
    let kept: Vec<u64> = state.steps.iter().map(|step| step.number).collect();
    assert_eq!(kept, (steps - STEPS_MAX as u64 + 1..=steps).collect::<Vec<_>>());
}

#[test]
fn the_journal_is_limited_in_lines_and_bytes() {
    let mut state = State::default();
    for number in 0..3 * JOURNAL_LINES_MAX {
        state.journal(Timestamp(0), None, None, journal::Line::Notice(&number.to_string()));
    }
    assert_eq!(state.journal.len(), JOURNAL_LINES_MAX);
    let long = "x".repeat(2 * JOURNAL_LINE_BYTES_MAX);
    for number in 0..JOURNAL_LINES_MAX {
        state.journal(Timestamp(0), None, None, journal::Line::Notice(&format!("{number} {long}")));
    }
    let bytes: usize = state.journal.iter().map(|line| line.text.len()).sum();
    assert!(bytes <= JOURNAL_BYTES_MAX && bytes > JOURNAL_BYTES_MAX - 2 * JOURNAL_LINE_BYTES_MAX);
    let newest = &state.journal.back().unwrap().text;
    assert!(newest.starts_with("2047 x") && newest.ends_with(" … (cut off)"));
}

#[test]
fn commands_of_operators_outlive_the_output_of_hooks() {
    let mut state = started();
    state.format = FormatRules::first_with(Feature::KeptCommands).level();
    assert_eq!(command(&mut state, Command::Abort), EntryResponse::Done);
    let fill = |state: &mut State| {
        let output = "x".repeat(JOURNAL_LINE_BYTES_MAX);
        for _ in 0..2 * JOURNAL_BYTES_MAX / JOURNAL_LINE_BYTES_MAX {
            state.journal(AT, Some("n1".into()), None, journal::Line::Notice(&output));
        }
    };
    fill(&mut state);
    let kept: Vec<_> = operator_commands(&state).map(|(_, who, what)| (who, what)).collect();
    let start = "starts the upgrade from redis-6.0 to redis-8.0";
    assert_eq!(kept, [("operator", start), ("operator", "abort")]);

    for number in 0..2 * COMMANDS_KEPT_MAX {
        state.journal(AT, None, None, journal::Line::Command { who: &number.to_string(), label: "pause" });
    }
    fill(&mut state);
    let newest = (2 * COMMANDS_KEPT_MAX - 1).to_string();
    assert_eq!(operator_commands(&state).last().map(|(_, who, _)| who), Some(&*newest));
    assert_eq!(operator_commands(&state).count(), COMMANDS_KEPT_MAX);
}

fn register(state: &mut State, name: &str, sidecar: &str) {
    let node = NodeRecord {
        node: PeerName::from(name),
        store: None,
        release: None,
        master: None,
        in_sync: false,
        number: None,
        sidecar: sidecar.to_owned(),
    };
    assert_eq!(state.apply(Entry::Register(node)), EntryResponse::Done);
}

#[test]
fn a_log_is_unreadable_from_the_entry_that_requires_an_unknown_level() {
    let read = |level| {
        let entry = Entry::RequireFormat { at: AT, format: level, members: BTreeSet::new() };
        serde_json::from_str::<Entry>(&serde_json::to_string(&entry).unwrap())
    };
    let mut state = State::default();
    assert_eq!(state.apply(read(FormatRules::NEWEST.level()).unwrap()), EntryResponse::Done);
    assert_eq!(state.format, FormatRules::NEWEST.level());
    assert!(read(FormatRules::NEWEST.level() + 1).unwrap_err().to_string().contains("knows levels up to"));
}

#[test]
fn the_format_level_rises_once_every_member_knows_it_and_never_falls() {
    let members: BTreeSet<PeerName> = ["n1", "n2"].map(PeerName::from).into();
    let raise = |level| Entry::RaiseFormat { at: AT, format: level, members: members.clone() };
    let mut state = State::default();
    register(&mut state, "n1", &own_version());
    assert_rejected(
        state.apply(raise(FormatRules::NEWEST.level())),
        &format!("the sidecar of n2 does not know format level {}", FormatRules::NEWEST.level()),
    );
    register(&mut state, "n2", "0.1.0");
    assert_rejected(
        state.apply(raise(FormatRules::NEWEST.level())),
        &format!("the sidecar of n2 does not know format level {}", FormatRules::NEWEST.level()),
    );
    assert_eq!(
        (state.format, state.common_format(&members)),
        (FormatRules::OLDEST.level(), FormatRules::OLDEST.level())
    );

    register(&mut state, "n2", &format!("0.2.0+format.{}", FormatRules::first_with(Feature::Shards).level()));
    assert_eq!(state.common_format(&members), FormatRules::first_with(Feature::Shards).level());
    assert_eq!(state.apply(raise(FormatRules::first_with(Feature::Shards).level())), EntryResponse::Done);
    assert_eq!(state.format, FormatRules::first_with(Feature::Shards).level());

    register(&mut state, "n2", &own_version());
    register(&mut state, "left long ago", "0.1.0");
    assert_eq!(state.apply(raise(FormatRules::NEWEST.level())), EntryResponse::Done);
    assert_eq!(state.format, FormatRules::NEWEST.level());
    assert_eq!(state.apply(raise(FormatRules::OLDEST.level())), EntryResponse::Done);
    assert_eq!(state.format, FormatRules::NEWEST.level());
}

#[test]
fn a_replicas_lag_is_unknown_while_its_master_is_unreachable() {
    let mut state = started();
    register(&mut state, "n2", "");
    let lag = |state: &State| status(&"n2".into(), state, &Default::default(), AT).nodes[0].behind_bytes;
    assert_eq!(lag(&state), Some(0));
    let mut topology = state.running().unwrap().topology.clone();
    topology.members.get_mut("n1").unwrap().reachable = false;
    state.apply(Entry::Seen { at: AT, topology });
    assert_eq!(lag(&state), None);
}

#[test]
fn changes_of_the_topology_have_the_same_effect_as_the_whole_topology() {
    let mut whole = started();
    let mut changes = whole.clone();
    let before = whole.running().unwrap().topology.clone();
    let mut now = Topology { seen_at: Timestamp(2000), ..before.clone() };
    now.members.get_mut("n2").unwrap().offset = 20;
    now.losses.insert(PeerName::from("n2"), 3);
    now.rollback_only.insert(PeerName::from("n2"), 1);

    let observed = now.changes_since(&before);
    assert_eq!(observed.members.len(), 1, "only what changed: {observed:?}");
    whole.apply(Entry::Seen { at: Timestamp(2000), topology: now });
    changes.apply(Entry::Observe { at: Timestamp(2000), changes: observed });
    assert_eq!(changes, whole);
}

#[test]
fn links_are_pinned_to_the_lowest_patch_release_that_a_node_runs() {
    let pinned = |level, releases: [Option<&str>; 2]| {
        let mut state = State { format: level, ..State::default() };
        for (name, release) in ["n1", "n2"].into_iter().zip(releases) {
            let node = NodeRecord {
                node: name.into(),
                store: Some(format!("{name}:6379")),
                release: release.map(str::to_owned),
                master: None,
                in_sync: true,
                number: None,
                sidecar: own_version(),
            };
            state.apply(Entry::Register(node));
        }
        let from = "redis-8.0".parse().unwrap();
        let to = "redis-8.2".parse().unwrap();
        let (strategy, topology) = (UpgradeStrategy::default(), Topology::of_nodes(2));
        state.apply(Entry::Start { at: AT, who: "operator".to_owned(), from, to, strategy, topology });
        // The pin must be the same after the state was sent to another sidecar.
        let state: State = serde_json::from_str(&serde_json::to_string(&state).unwrap()).unwrap();
        state.pinned_release(&"n1".into()).unwrap().to_string()
    };
    assert_eq!(
        pinned(FormatRules::first_with(Feature::PatchRelease).level(), [Some("redis-8.0.6"); 2]),
        "redis-8.0.6"
    );
    assert_eq!(
        pinned(
            FormatRules::first_with(Feature::PatchRelease).level(),
            [Some("redis-8.0.6"), Some("redis-8.0.2")]
        ),
        "redis-8.0.2"
    );
    assert_eq!(
        pinned(
            FormatRules::first_with(Feature::PatchRelease).level(),
            [Some("redis-8.2"), Some("redis-8.0.6")]
        ),
        "redis-8.0.6"
    );
    assert_eq!(
        pinned(FormatRules::first_with(Feature::PatchRelease).level(), [Some("redis-8.0.6"), None]),
        "redis-8.0"
    );
    assert_eq!(
        pinned(FormatRules::first_with(Feature::TopologyChanges).level(), [Some("redis-8.0.6"); 2]),
        "redis-8.0"
    );
}
