//! Literal documents for every variant and form that sidecars store or exchange. The current release must round-trip them
//! unchanged.
//!
//! Private types are tested in their own modules.

use std::fmt::Debug;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::names::*;

/// Panics unless each document round-trips through `T` with every field intact.
fn pinned<T: Serialize + DeserializeOwned + Debug>(documents: &[&str]) {
    let name = std::any::type_name::<T>();
    for document in documents {
        let read: T = serde_json::from_str(document).unwrap_or_else(|error| {
            panic!("{name} can no longer read a document of format 1: {error}\n{document}")
        });
        let (then, now): (Value, Value) =
            (serde_json::from_str(document).unwrap(), serde_json::to_value(&read).unwrap());
        assert_eq!(now, then, "{name} is written in another form, which sidecars with format 1 can't read");
    }
}

const ACTION: &str =
    r#"{"id":{"transaction":1,"step":7,"attempt":2},"node":"n2","what":"start","deadline":1700000300000}"#;
const RULES: &str = r#"{"order":"secondaries-first","first":["n3"],"batch":1,"canary":2,"canary_soak":{"secs":60,"nanos":0},"hold_before_master":true,"soak":{"secs":0,"nanos":500000000},"finalize":"manual","on_failure":"pause","attempts_max":3,"step_time_max":{"secs":300,"nanos":0},"gate_time_max":{"secs":600,"nanos":0}}"#;
const FLEET: &str = r#"{"members":{"n1":{"number":1,"role":"master","reachable":true,"in_sync":true,"offset":4096}},"losses":{"n1":3},"seen_at":1700000000000,"moves":1}"#;
const REGISTERED: &str = r#"{"node":"n1","store":"127.0.0.1:6379","release":"redis-8.0","master":true,"in_sync":true,"number":4,"sidecar":"0.1.0"}"#;
const NODE: &str = r#"{"generation":"new","course":{"to":"old","done":3,"attempts":1,"waits_since":1700000000000},"blocked":"no room","touched":true,"finalized":false}"#;

fn with(template: &str, parts: &[(&str, &str)]) -> String {
    parts.iter().fold(template.to_owned(), |text, (name, part)| text.replace(name, part))
}

fn transaction() -> String {
    let template = r#"{"id":2,"from":"redis-6.0","to":"redis-8.0","rules":RULES,"batches":[["n2","n3"],["n1"]],"nodes":{"n1":NODE},"phase":{"rolling":{"batch":1}},"paused":{"node":"n1","cause":"gate","why":"gate-before of n1 waits"},"pending":[{"action":ACTION,"asked_at":1700000000000,"waits_for":"the others"}],"fleet":FLEET,"started_at":1690000000000,"steps":12,"barrier_open":true}"#;
    with(template, &[("RULES", RULES), ("NODE", NODE), ("ACTION", ACTION), ("FLEET", FLEET)])
}

#[test]
fn state_and_its_parts() {
    let ended = r#"{"id":1,"from":"redis-6.0","to":"redis-8.0","phase":{"rolled-back":{"reason":"n2 failed"}},"at":1700000000000}"#;
    let step = r#"{"number":9,"transaction":1,"node":"n2","label":"catch-up","took_ms":1500}"#;
    let line = r#"{"at":1700000000000,"transaction":1,"node":"n2","action":{"transaction":1,"step":7,"attempt":2},"text":"start is done"}"#;
    let change = r#"{"at_unix_s":1700000000,"who":"operator","reason":"planned","forced":false,"mode":"auto","loss":"degrade"}"#;
    let state = with(
        r#"{"nodes":{"n1":NODE},"transaction":TRANSACTION,"history":[ENDED],"journal":[LINE],"steps":[STEP],"translations":[CHANGE],"claimed":{"n2":{"transaction":1,"step":7,"attempt":2}},"next_transaction":3,"steps_done":9}"#,
        &[
            ("NODE", REGISTERED),
            ("TRANSACTION", &transaction()),
            ("ENDED", ended),
            ("LINE", line),
            ("STEP", step),
            ("CHANGE", change),
        ],
    );
    let empty = r#"{"nodes":{},"transaction":null,"history":[],"journal":[],"steps":[],"translations":[],"claimed":{},"next_transaction":0,"steps_done":0}"#;
    // From format level 7 on.
    let restart = r#","master_restart":{"time_max":{"secs":60,"nanos":0},"is_one_way":true}}"#;
    let restarting = state.replace(RULES, &(RULES.trim_end_matches('}').to_owned() + "}" + restart));
    let away = restarting
        .replace(r#""waits_since":1700000000000"#, r#""waits_since":null,"away_since":1700000000000"#);
    assert!(away != restarting && restarting != state);
    pinned::<State>(&[&state, empty, &away]);
    pinned::<NodeRecord>(&[
        REGISTERED,
        r#"{"node":"w1","store":null,"release":null,"master":null,"in_sync":false,"number":null,"sidecar":"0.1.0"}"#,
    ]);
    pinned::<PastTransaction>(&[ended]);
    pinned::<StepTiming>(&[step]);
    pinned::<JournalEntry>(&[line, r#"{"at":1,"transaction":0,"node":null,"action":null,"text":""}"#]);
    pinned::<TranslationAuditEntry>(&[
        change,
        r#"{"at_unix_s":1,"who":"operator","reason":null,"forced":true,"mode":"redis-6.0","loss":"refuse"}"#,
    ]);
}

#[test]
fn entries_and_answers() {
    let start = with(
        r#"{"start":{"at":1700000000000,"who":"operator","from":"redis-6.0","to":"redis-8.0","rules":RULES,"fleet":FLEET}}"#,
        &[("RULES", RULES), ("FLEET", FLEET)],
    );
    pinned::<Entry>(&[
        &format!(r#"{{"register":{REGISTERED}}}"#),
        &start,
        &format!(r#"{{"seen":{{"at":1700000000000,"fleet":{FLEET}}}}}"#),
        r#"{"tick":{"at":1700000000000}}"#,
        r#"{"claim":{"at":1700000000000,"id":{"transaction":1,"step":7,"attempt":2}}}"#,
        r#"{"ended":{"at":1700000000000,"id":{"transaction":1,"step":7,"attempt":2},"outcome":"done","output":["stopped"]}}"#,
        r#"{"command":{"at":1700000000000,"who":"operator","command":"pause"}}"#,
        r#"{"translate":{"at":1700000000000,"who":"operator","change":{"mode":"auto","loss":"degrade","who":null,"reason":"planned","force":true}}}"#,
    ]);
    pinned::<EntryResponse>(&[r#""done""#, r#""stale""#, r#"{"rejected":"it is not paused"}"#]);
    pinned::<Command>(&[
        r#""pause""#,
        r#""resume""#,
        r#""abort""#,
        r#"{"rollback":{"accept_losses":true}}"#,
        r#""finalize""#,
    ]);
    pinned::<Event>(&[
        r#"{"ended":[{"transaction":1,"step":7,"attempt":2},{"failed":"no program"}]}"#,
        &format!(r#"{{"seen":{FLEET}}}"#),
        r#""tick""#,
    ]);
}

/// All sidecar releases that support format level 2 must agree on these entries.
#[test]
fn entries_of_level_2() {
    pinned::<Entry>(&[
        r#"{"raise-format":{"at":1700000000000,"format":2,"members":["n1","n2"]}}"#,
        r#"{"observe":{"at":1700000000000,"changes":{"master_moves":1}}}"#,
        r#"{"observe":{"at":1700000000000,"changes":{"members":{"n1":{"number":1,"role":"master","reachable":true,"in_sync":true,"offset":4096}},"losses":{"n1":3},"master_moves":1}}}"#,
    ]);
}

/// Covers the fields added in format level 3.
#[test]
fn entries_of_level_3() {
    pinned::<Entry>(&[
        r#"{"observe":{"at":1700000000000,"changes":{"losses":{"n1":3},"rollback_only":{"n1":1},"master_moves":1}}}"#,
    ]);
    let ran = transaction().replacen(r#","rules""#, r#","ran":"redis-6.2.14","rules""#, 1);
    assert!(ran.contains("redis-6.2.14"));
    pinned::<Transaction>(&[&ran]);
}

#[test]
fn entries_of_level_4() {
    let saved = r#"{"node":"n2","place":"/var/lib/redis/before-upgrade.rdb"}"#;
    pinned::<Entry>(&[
        r#"{"paused":{"at":1700000000000,"pause_ms":81}}"#,
        &with(r#"{"saved":{"at":1700000000000,"snapshot":SAVED}}"#, &[("SAVED", saved)]),
    ]);
    let more = format!(r#","longest_pause_ms":81,"snapshot":{saved},"rules""#);
    let transaction = transaction().replacen(r#","rules""#, &more, 1);
    assert!(transaction.contains("81"));
    pinned::<Transaction>(&[&transaction]);
    let node = r#"{"number":1,"role":"secondary","reachable":true,"in_sync":true,"offset":0,"shard":2}"#;
    pinned::<NodeView>(&[node]);
    pinned::<Entry>(&[&with(
        r#"{"observe":{"at":1,"changes":{"members":{"n4":NODE},"master_moves":1}}}"#,
        &[("NODE", node)],
    )]);
}

#[test]
fn a_transaction_of_level_5() {
    let more = r#","snapshots":{"n2":"/var/lib/redis/before-upgrade.rdb","n5":"db5:/backup/7.rdb"},"rules""#;
    let transaction = transaction().replacen(r#","rules""#, more, 1);
    assert!(transaction.contains("db5"));
    pinned::<Transaction>(&[&transaction]);
    let state = r#"{"nodes":{},"transaction":TRANSACTION,"history":[],"journal":[],"steps":[],"translations":[],"claimed":{},"next_transaction":3,"steps_done":9}"#;
    let state = with(state, &[("TRANSACTION", &transaction)]);
    pinned::<State>(&[&format!(r#"{{"format":5,"state":{state}}}"#)]);
}

#[test]
fn a_node_of_level_6() {
    pinned::<NodeView>(&[
        r#"{"number":1,"role":"secondary","reachable":true,"in_sync":true,"offset":0,"hosts_manager":true}"#,
    ]);
}

#[test]
fn entries_of_level_6() {
    pinned::<Entry>(&[
        r#"{"translate":{"at":1700000000000,"who":"operator","change":{"mode":"off","loss":null,"who":null,"reason":null,"force":false,"for_s":1800}}}"#,
        r#"{"end-translation":{"begun_at_unix_s":1700000000}}"#,
    ]);
    pinned::<TranslationAuditEntry>(&[
        r#"{"at_unix_s":1,"who":"operator","reason":null,"forced":false,"mode":"off","loss":"refuse","peer":"n2"}"#,
        r#"{"at_unix_s":1,"who":"operator","reason":null,"forced":false,"mode":"off","loss":"refuse","for_s":1800}"#,
        r#"{"at_unix_s":1,"who":"operator","reason":null,"forced":false,"mode":"off","loss":"refuse","for_s":1800,"over":true}"#,
    ]);
}

#[test]
fn roles_of_level_9() {
    let entry =
        |change| format!(r#"{{"role":{{"at":1700000000000,"transaction":2,"term":4,"change":{change}}}}}"#);
    pinned::<Entry>(&[
        &entry(
            r#"{"begin":{"action":{"transaction":2,"step":7,"attempt":1},"run":"5f1c","manager_epoch":3}}"#,
        ),
        &entry(r#"{"appoint":"n2"}"#),
        &entry(r#"{"release":"n2"}"#),
        r#"{"require-format":{"at":1700000000000,"format":9,"members":["n1","n2"]}}"#,
    ]);
    let more = r#","authority":{"term":4,"switchover":null,"held":{"n2":"5f1c"},"manager_epoch":3,"target":"n2"},"rules""#;
    pinned::<Transaction>(&[&transaction().replacen(r#","rules""#, more, 1)]);
}

#[test]
fn transaction_and_its_parts() {
    pinned::<Transaction>(&[&transaction()]);
    pinned::<Pending>(&[&format!(r#"{{"action":{ACTION},"asked_at":1700000000000,"waits_for":null}}"#)]);
    pinned::<NodeState>(&[
        NODE,
        r#"{"generation":"old","course":null,"blocked":null,"touched":false,"finalized":true}"#,
    ]);
    pinned::<NodeProgress>(&[r#"{"to":"new","done":0,"attempts":0,"waits_since":null}"#]);
    pinned::<Phase>(&[
        r#""preflight""#,
        r#"{"rolling":{"batch":1}}"#,
        r#"{"resting":{"until":1700000000000,"batch":2}}"#,
        r#"{"soaking":{"until":1700000000000}}"#,
        r#"{"upgraded":{"finalize_at":null}}"#,
        r#"{"upgraded":{"finalize_at":1700000000000}}"#,
        r#""finalizing""#,
        r#""done""#,
        r#"{"rolling-back":{"reason":"operator"}}"#,
        r#"{"rolled-back":{"reason":"operator"}}"#,
        r#"{"failed":{"reason":"no room"}}"#,
    ]);
    pinned::<Pause>(&[r#"{"node":null,"cause":"operator","why":"operator"}"#]);
    pinned::<PauseCause>(&[r#""operator""#, r#""barrier""#, r#""gate""#, r#""failed""#, r#""taken-back""#]);
}

#[test]
fn actions() {
    pinned::<Timestamp>(&["1700000000000"]);
    pinned::<ActionId>(&[r#"{"transaction":1,"step":7,"attempt":2}"#]);
    pinned::<Action>(&[ACTION]);
    pinned::<Generation>(&[r#""old""#, r#""new""#]);
    for what in [
        r#""preflight""#,
        r#"{"pass-gate":"before"}"#,
        r#"{"move-master":{"to":"n2"}}"#,
        r#""stop""#,
        r#"{"set-aside":"new"}"#,
        r#"{"install":"old"}"#,
        r#""start""#,
        r#""catch-up""#,
        r#"{"notify":"new"}"#,
        r#""finalize""#,
    ] {
        pinned::<Action>(&[&ACTION.replace(r#""start""#, what)]);
    }
    pinned::<Outcome>(&[r#""done""#, r#"{"not-yet":"it loads"}"#, r#"{"failed":"no program"}"#]);
}

#[test]
fn nodes_and_rules() {
    pinned::<Topology>(&[FLEET]);
    pinned::<NodeView>(&[r#"{"number":1,"role":"secondary","reachable":false,"in_sync":false,"offset":0}"#]);
    pinned::<Role>(&[r#""master""#, r#""secondary""#]);
    pinned::<UpgradeStrategy>(&[RULES]);
    pinned::<Order>(&[r#""secondaries-first""#, r#""master-first""#]);
    pinned::<Finalize>(&[r#""manual""#, r#"{"after":{"secs":86400,"nanos":0}}"#]);
    pinned::<OnFailure>(&[r#""pause""#, r#""rollback""#]);
    pinned::<Count>(&[r#"{"transaction":1,"count":22}"#]);
}

/// Documents of earlier releases may lack these fields, so each has a default.
#[test]
fn older_documents_may_lack_fields() {
    let registered: NodeRecord = serde_json::from_str(
        r#"{"node":"n1","store":null,"release":null,"master":null,"in_sync":false,"sidecar":"0.1.0"}"#,
    )
    .unwrap();
    assert_eq!(registered.number, None);
    let topology: Topology = serde_json::from_str(r#"{"members":{},"losses":{},"seen_at":1}"#).unwrap();
    assert_eq!(topology.master_moves, 0);
}

#[test]
fn request_bodies() {
    pinned::<UpgradeRequest>(&[
        r#"{"to":"redis-8.0"}"#,
        r#"{"to":"redis-8.0","from":"redis-6.0","who":"operator","rules":{"order":"master-first","first":["n2"],"batch":2,"canary":1,"canary_soak_ms":1000,"hold_before_master":true,"soak_ms":2000,"finalize":"manual","on_failure":"rollback","attempts_max":2,"step_time_max_ms":3000,"gate_time_max_ms":4000}}"#,
    ]);
    pinned::<StrategyOverride>(&["{}", r#"{"finalize":{"after-ms":1000}}"#]);
    pinned::<FinalizeOverride>(&[r#""manual""#, r#"{"after-ms":1000}"#]);
    pinned::<TranslationChange>(&[
        r#"{"mode":"off","loss":"refuse","who":"operator","reason":"all upgraded","force":true}"#,
        r#"{"mode":null,"loss":null,"who":null,"reason":null,"force":false}"#,
    ]);
    let least: TranslationChange = serde_json::from_str("{}").unwrap();
    assert_eq!(least, TranslationChange::default());
}

#[test]
fn lines_of_the_tap() {
    pinned::<TapLine>(&[
        r#"{"at_unix_ms":1700000000000,"link":7,"peer":"n2","rules":["set-options"],"original":["SET","k","v","KEEPTTL"],"sent":[["SET","k","v"]],"losses":[{"kind":"keepttl","what":"the expiry of k"}]}"#,
        r#"{"at_unix_ms":1700000000000,"link":7,"peer":null,"rules":[],"original":[],"sent":[],"losses":[]}"#,
        r#"{"dropped":3}"#,
    ]);
}

#[test]
fn the_entries_of_format_10_keep_their_form() {
    pinned::<segue_upgrade::state::proposal::Proposal>(&[
        r#"{"forget":{"who":"operator","node":"n3"}}"#,
        r#"{"clock":{"time_of_day":1700000000000}}"#,
        r#"{"repeat-gate":{"stop":{"transaction":1,"step":7,"attempt":2}}}"#,
    ]);
}

#[test]
fn the_entries_of_format_11_keep_their_form() {
    pinned::<segue_upgrade::state::proposal::Proposal>(&[
        r#"{"obstructed":{"id":{"transaction":1,"step":7,"attempt":2},"outcome":"done","output":["a line"],"code":"route-broken"}}"#,
        r#"{"waive":{"who":"operator","checks":["min-replicas"],"start":null}}"#,
        r#"{"measured":{"node":"n1","measurement":{"stopped":{"ms":120}}}}"#,
        r#"{"measured":{"node":"n1","measurement":{"refused-writes":{"ms":80}}}}"#,
        r#"{"roll-back":{"who":"operator","terms":{"accept_losses":true,"waive":["rollback-memory"],"force":true}}}"#,
        r#"{"probed":{"transaction":1,"node":"n1","way":"master","probed":{"has_worked":true,"longest_gap_ms":702,"lost_writes":1,"failure":"refused"}}}"#,
    ]);
    pinned::<segue_api::routes::RouteKind>(&[
        r#"{"address":{"address":"10.77.0.1:6379","tls":false}}"#,
        r#"{"floating":{"address":"10.77.0.100:6379","tls":true}}"#,
        r#"{"nearby":{"address":"127.0.0.1:6379","tls":false}}"#,
        r#"{"socket":"/run/redis/redis.sock"}"#,
        r#"{"link":{"address":"127.0.0.1:6400","tls":false}}"#,
        r#"{"unit":"app.service"}"#,
    ]);
    pinned::<Vec<segue_api::routes::Outlook>>(&[
        r#"["carried","led","unled","downtime","stranded","floats","restarted","left-to-hooks","untried"]"#,
    ]);
    pinned::<segue_api::assessment::Content>(&[
        r#"{"at_ms":1700000000000,"keys":12,"kinds":[{"kind":"vector-set","count":1,"fix":"delete it","examples":[{"key":"k","db":0}]}],"list":null}"#,
    ]);
}

#[test]
fn an_unfinished_move_to_another_unit_keeps_its_form() {
    pinned::<segue_hosts::systemd::Crossing>(&[
        r#"{"origin":"redis-server.service","destination":"valkey-server.service","names":["redis.service"],"starts_at_boot":true,"socket":[{"path":"/run/redis/redis.sock","uid":101,"gid":103},"/run/valkey/valkey.sock"]}"#,
    ]);
}

#[test]
fn the_entries_of_format_12_keep_their_form() {
    pinned::<segue_upgrade::state::proposal::Proposal>(&[
        r#"{"touch":{"stop":{"transaction":1,"step":7,"attempt":2}}}"#,
        r#"{"untouch":{"stop":{"transaction":1,"step":7,"attempt":2}}}"#,
        r#"{"hand-over":{"from":"n1","stage":"begins"}}"#,
        r#"{"hand-over":{"from":"n1","stage":{"moved-to":"n2"}}}"#,
        r#"{"hand-over":{"from":"n1","stage":"failed"}}"#,
        r#"{"message":[{"text":"1 × array: "},{"keys":"k"},{"foreign":"a line of a hook"}]}"#,
        r#"{"promoted":{"master":"n2","by":"n3","diverged":["n1"]}}"#,
        r#"{"demoted":{"node":"n1","writes":4}}"#,
        r#"{"demoted":{"node":"n1","writes":null}}"#,
        r#"{"measured":{"node":"n1","measurement":{"absent":{"ms":900}}}}"#,
        r#"{"roll-back":{"who":"operator","terms":{"accept_losses":false,"waive":[],"force":true},"verdict":{"is_lossless":true,"concerns":[{"topic":"means","answer":"no","node":"n1","text":"the build is missing","remedy":"install it","at_ms":1700000000000,"lost":[]}]}}}"#,
        r#"{"probed":{"transaction":1,"node":"n1","way":"master","probed":{"has_worked":true,"longest_gap_ms":702,"lost_writes":0,"is_incomplete":true}}}"#,
    ]);
    pinned::<Vec<segue_api::facts::LineKind>>(&[r#"["absent","handed-over"]"#]);
}

#[test]
fn the_entries_of_format_13_keep_their_form() {
    pinned::<segue_upgrade::state::proposal::Proposal>(&[
        r#"{"server":{"transaction":1,"node":"n1","report":{"outage":"hung"}}}"#,
        r#"{"server":{"transaction":1,"node":"n1","report":{"outage":null}}}"#,
        r#"{"server":{"transaction":1,"node":"n1","report":"restarted"}}"#,
        r#"{"server":{"transaction":1,"node":"n1","report":{"omitted":"/data/kept-by-rollback-1"}}}"#,
        r#"{"server":{"transaction":1,"node":"n1","report":{"kept-files":"/data/kept-by-rollback-1"}}}"#,
        r#"{"server":{"transaction":1,"node":"n1","report":{"copy":{"revival":1,"copy":{"source":"snapshot","position":["h",7],"written_at_ms":2,"complete_until_ms":1,"is_current":false,"is_original":false,"is_hung":true,"unsaved_changes":3,"seen_at_ms":4,"led_at_ms":null,"restarts":true,"obstacle":null}}}}}"#,
        r#"{"diverged":{"transaction":1,"node":"n1","copy":{"position":["h",7],"master":"n2","keeping":"due"}}}"#,
        r#"{"diverged":{"transaction":1,"node":"n1","copy":{"position":["h",7],"master":"n2","keeping":{"done":"/data/kept-by-rollback-1"}}}}"#,
        r#"{"supersede":{"transaction":1,"term":4,"master":"n3","manager_epoch":2}}"#,
    ]);
}
