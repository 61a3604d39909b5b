//! Tests that what Segue says about a rollback comes true, and that a refusal leaves every way open.

mod commands;
mod generated;

use segue_lab::data::shapes::{ALL_SLOTS, Kind, Shape};
use segue_redis::carry::PROBE_KEY;

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];
/// Redis 7.0 needs about three times as much memory for these as 8.0.
const SMALL_SETS: Shape = Shape { kind: Kind::Set, elements: 10, element_bytes: 8, expires: false };
const KEYS: u64 = 50_000;

fn upgraded(servers: usize, lines: &str) -> Result<Site> {
    let mut site = site(&RELEASES, servers, lines)?;
    site.replicate()?;
    site.start(RELEASES[0], &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    Ok(site)
}

fn master(site: &Site) -> Result<&Node> {
    Ok(&site.nodes[*site.masters().first().context("there is no master")?])
}

/// Counts the keys, except for the short-lived one with which a switchover is confirmed. A reply with all keys could cause evictions.
fn keys(server: &Node) -> Result<u64> {
    // Unlike KEYS, SCAN deletes the expired keys that it meets.
    let (_, probes): (u64, Vec<String>) =
        server.ask(&format!("SCAN 0 MATCH {PROBE_KEY}* COUNT 100000000"))?;
    probes.iter().try_for_each(|probe| server.ask::<()>(&format!("DEL {probe}")))?;
    server.ask("DBSIZE")
}

fn set_everywhere(site: &Site, setting: &str) -> Result<()> {
    site.nodes.iter().try_for_each(|node| node.ask(&format!("CONFIG SET {setting}")))
}

#[test]
fn a_single_server_loses_content_only_with_consent_and_keeps_the_original() -> Result<()> {
    let site = upgraded(1, "appendonly yes\n")?;
    let server = master(&site)?;
    await_text(&site, "upgrade status", "a rollback is possible")?;
    for key in 0..50 {
        server.ask::<()>(&format!("HSETEX session:{key} EX 9000 FIELDS 2 a 1 b 2"))?;
    }
    await_text(&site, "upgrade status", "clients may have stored content")?;
    assert_fails_with(site.upgrade("rollback"), &["50 keys have", "HPERSIST", "HSETEX", "--accept-losses"])?;
    assert_eq!(site.status()?["transaction"]["phase"], "upgraded");

    site.upgrade("rollback --accept-losses")?;
    assert_all_run(&site, RELEASES[0])?;
    assert_eq!(server.ask::<u64>("DBSIZE")?, 50);
    assert!(fs::read(server.dir.join("original-1-dump.rdb"))?.starts_with(b"REDIS0012"));
    let report = site.segue(0, "upgrade report")?;
    ensure!(report.contains("50 × hash-field-ttl") && report.contains("session:"), "{report}");
    Ok(())
}

#[test]
fn a_rollback_that_has_changed_nothing_can_be_withdrawn() -> Result<()> {
    let site = upgraded(1, "maxmemory 14mb\nmaxmemory-policy allkeys-lru\n")?;
    SMALL_SETS.fill(&mut master(&site)?.connect()?, 0..KEYS, &ALL_SLOTS)?;
    assert_fails_with(site.upgrade("rollback --force"), &["evict", "abort"])?;
    site.segue(0, "upgrade abort")?;
    site.upgrade("finalize")?;
    assert_eq!(keys(master(&site)?)?, KEYS);
    assert_all_run(&site, RELEASES[1])
}

#[test]
fn a_single_server_that_is_down_is_judged_by_its_files() -> Result<()> {
    for persistence in ["", "appendonly yes\nsave \"\"\n"] {
        let site = upgraded(1, &format!("{persistence}maxmemory 14mb\nmaxmemory-policy allkeys-lru\n"))?;
        let server = master(&site)?;
        SMALL_SETS.fill(&mut server.connect()?, 0..KEYS, &ALL_SLOTS)?;
        assert_fails_with(site.segue(0, "upgrade assess"), &["evict"])?;
        server.stop()?;
        assert_fails_with(site.segue(0, "upgrade rollback"), &["is refused", "evict"])?;
        assert_fails_with(
            site.segue(0, "upgrade rollback --force --wait"),
            &["maxmemory", "data is intact"],
        )?;

        set_everywhere(&site, "maxmemory 64mb")?;
        site.upgrade("resume")?;
        assert_all_run(&site, RELEASES[0])?;
        assert_eq!(server.ask::<u64>("DBSIZE")?, KEYS);
    }
    Ok(())
}

#[test]
fn without_a_prediction_the_first_changed_replica_holds_the_rollback() -> Result<()> {
    let site = upgraded(3, "maxmemory 16mb\nmaxmemory-policy allkeys-lru\n")?;
    SMALL_SETS.fill(&mut master(&site)?.connect()?, 0..KEYS, &ALL_SLOTS)?;
    site.segue(0, "upgrade rollback --force")?;
    await_text(&site, "upgrade status --json", "so as master it would evict")?;
    assert_eq!(site.releases()?.iter().filter(|release| release.starts_with(RELEASES[0])).count(), 1);

    set_everywhere(&site, "maxmemory 64mb")?;
    site.upgrade("rollback")?;
    let is_saved =
        |node: &Node| fs::read_to_string(node.file()).is_ok_and(|text| text.contains("maxmemory 67108864"));
    wait_for(SYNC_TIME_MAX, || Ok(site.nodes.iter().all(is_saved).then_some(())))?
        .context("a restart would lower the limit")?;
    assert_eq!(keys(master(&site)?)?, KEYS);
    assert_all_run(&site, RELEASES[0])
}

#[test]
fn a_cache_that_is_always_full_goes_both_ways() -> Result<()> {
    let mut site = trio(&RELEASES, "maxmemory 12mb\nmaxmemory-policy allkeys-lru\n")?;
    site.init(&[], "")?;
    let overfill = || SMALL_SETS.fill(&mut master(&site)?.connect()?, 0..3 * KEYS, &ALL_SLOTS);
    overfill()?;
    site.upgrade("start --to redis-8.0")?;
    overfill()?;
    assert_fails_with(site.upgrade("rollback"), &["evict about", "--waive rollback-memory"])?;
    site.upgrade("rollback --waive rollback-memory")?;
    master(&site)?.ask::<()>("SET later 1")?;
    assert_all_run(&site, RELEASES[0])
}

#[test]
fn an_upgrade_to_a_release_that_needs_more_memory_stops_no_server() -> Result<()> {
    let mut site = trio(&["redis-8.0", "redis-7.0"], "maxmemory 16mb\n")?;
    site.init(&[], "")?;
    SMALL_SETS.fill(&mut master(&site)?.connect()?, 0..KEYS, &ALL_SLOTS)?;
    assert_fails_with(site.upgrade("start --to redis-7.0"), &["refuse writes", "--waive memory"])?;
    assert_all_run(&site, "redis-8.0")
}

#[test]
fn a_module_is_left_behind_only_once_it_has_no_keys() -> Result<()> {
    let modules = Store::want("redis-7.4")?.modules()?;
    let json = modules.iter().find(|file| file.ends_with("rejson.so")).context("there is no RedisJSON")?;
    let mut site = site(&["redis-7.4", "valkey-8.1"], 1, "")?;
    site.start("redis-7.4", &["--loadmodule", &json.display().to_string()])?;
    site.init(&[], "ignore_settings = [\"module ReJSON\"]")?;
    let server = master(&site)?;
    server.ask::<()>("SET kept 1")?;
    server.ask::<()>("JSON.SET document $ 1")?;
    assert_fails_with(site.upgrade("start --to valkey-8.1"), &["1 key has content"])?;

    server.ask::<()>("DEL document")?;
    site.upgrade("start --to valkey-8.1")?;
    assert_eq!(server.ask::<Vec<redis::Value>>("MODULE LIST")?, []);
    assert_eq!(server.ask::<u8>("GET kept")?, 1);
    Ok(())
}
