//! Tests whole-slot migration with `CLUSTER MIGRATESLOTS` in Valkey 9 and `CLUSTER MIGRATION` in Redis 8.4.

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, command};

use crate::nodes::{self, Node};

/// The hash tag of the test keys, and the slot that it maps to.
const TAG: &str = "{b}";
const SLOT: &str = "3300";
const KEYS: usize = 50;

fn masters(releases: [&str; 2]) -> Result<[Node; 2]> {
    let nodes = nodes::start(releases, None)?;
    for (epoch, (node, slots)) in nodes.iter().zip([0..=8000, 8001..=16_383]).enumerate() {
        node.add_slots(slots)?;
        node.cluster::<()>(&["SET-CONFIG-EPOCH", &(epoch + 1).to_string()])?;
    }
    nodes[0].meet(&nodes[1])?;
    nodes.iter().try_for_each(Node::await_cluster)?;
    Ok(nodes)
}

/// Tries to migrate some of the first node's slots, and returns true if they moved. Checks that no key is lost either way.
fn migrate_slots(releases: [&str; 2]) -> Result<bool> {
    let nodes = masters(releases)?;
    let [from, to] = &nodes;
    let mut client = from.server.client()?;
    for n in 0..KEYS {
        // All keys are in one slot, and written with an option that some releases do not know.
        command!("SET", format!("{TAG}{n}"), n, "EX", 10_000).exec(&mut client)?;
    }
    command!("XADD", format!("{TAG}stream"), "1-1", "f", "v").exec(&mut client)?;
    let id: String = to.cluster(&["MYID"])?;
    let (coordinator, state) = if releases[0].starts_with("valkey") {
        let slots = ["MIGRATESLOTS", "SLOTSRANGE", "0", "4000", "NODE", &id];
        from.cluster::<redis::Value>(&slots)?;
        (from, "GETSLOTMIGRATIONS")
    } else {
        to.cluster::<redis::Value>(&["MIGRATION", "IMPORT", "0", "4000"])?;
        (to, "MIGRATION")
    };
    let ended = || {
        let words = if state == "MIGRATION" { &[state, "STATUS", "ALL"][..] } else { &[state] };
        let answer = format!("{:?}", coordinator.cluster::<redis::Value>(words)?);
        let is = |word: &str| answer.contains(&format!("\"{word}\""));
        Ok((is("success") || is("completed") || is("failed")).then(|| is("success") || is("completed")))
    };
    let moved = wait_for(nodes::SETTLE_TIME_MAX, ended)?.with_context(|| {
        format!("the migration neither succeeds nor fails\n{}", coordinator.server.log_text())
    })?;
    let holder = if moved { to } else { from };
    holder.await_condition("the owner of the slots has all keys", || {
        let keys: Vec<String> = command!("KEYS", "*").query(&mut holder.server.client()?)?;
        Ok(keys.len() == KEYS + 1)
    })?;
    let mut refused = 0.0;
    for node in &nodes {
        let count = node.sidecar.metric("segue_refusals_total{reason=\"slot-migration\"}")?;
        refused += count.unwrap_or_default();
    }
    ensure!(
        moved == (refused == 0.0),
        "slots must move unless Segue refuses that; moved: {moved}, refusals: {refused}"
    );
    let is_logged = || nodes.iter().any(|node| node.server.log_text().contains("Segue refuses this"));
    ensure!(
        !(moved && is_logged()),
        "the slots moved, but a server logs a refusal:\n{}",
        coordinator.server.log_text()
    );
    coordinator.await_condition("a server logs why the slots stay", || Ok(moved || is_logged()))?;
    if !moved {
        if state == "MIGRATION" {
            to.cluster::<redis::Value>(&["MIGRATION", "CANCEL", "ALL"])?;
        }
        move_keys(&nodes)?;
    }
    Ok(moved)
}

/// Migrates the test keys' slot key by key, as `docs/troubleshooting.md` advises when slot migration is refused.
fn move_keys([from, to]: &[Node; 2]) -> Result<()> {
    let ids: [String; 2] = [from.cluster(&["MYID"])?, to.cluster(&["MYID"])?];
    to.cluster::<()>(&["SETSLOT", SLOT, "IMPORTING", &ids[0]])?;
    from.cluster::<()>(&["SETSLOT", SLOT, "MIGRATING", &ids[1]])?;
    let keys: Vec<Vec<u8>> = from.cluster(&["GETKEYSINSLOT", SLOT, "1000"])?;
    let mut migrate = redis::cmd("MIGRATE");
    migrate.arg("127.0.0.1").arg(to.link).arg(&["", "0", "60000", "KEYS"]).arg(&keys);
    migrate.exec(&mut from.server.client()?)?;
    for node in [to, from] {
        node.cluster::<()>(&["SETSLOT", SLOT, "NODE", &ids[1]])?;
    }
    let moved: Vec<Vec<u8>> = to.cluster(&["GETKEYSINSLOT", SLOT, "1000"])?;
    ensure!(moved.len() == KEYS + 1, "MIGRATE moved {} of {} keys", moved.len(), KEYS + 1);
    Ok(())
}

fn assert_slots_move(releases: [&str; 2]) -> Result<()> {
    ensure!(migrate_slots(releases)?, "the slots did not move from {} to {}", releases[0], releases[1]);
    Ok(())
}

fn assert_slots_stay(releases: [&str; 2]) -> Result<()> {
    ensure!(!migrate_slots(releases)?, "the slots moved from {} to {}", releases[0], releases[1]);
    Ok(())
}

#[test]
fn slots_of_valkey_move_between_equal_releases() -> Result<()> {
    assert_slots_move(["valkey-9.1", "valkey-9.1"])
}

#[test]
fn slots_of_valkey_move_to_a_newer_release() -> Result<()> {
    assert_slots_move(["valkey-9.0", "valkey-9.1"])
}

#[test]
fn slots_of_valkey_do_not_move_to_an_older_release() -> Result<()> {
    assert_slots_stay(["valkey-9.1", "valkey-9.0"])
}

#[test]
fn slots_of_redis_move_between_equal_releases() -> Result<()> {
    assert_slots_move(["redis-8.6", "redis-8.6"])
}

#[test]
fn slots_of_redis_move_to_a_newer_release() -> Result<()> {
    assert_slots_move(["redis-8.6", "redis-8.10"])
}

/// Without Segue, the slots would move, and any data that 8.6 doesn't understand would be lost.
#[test]
fn slots_of_redis_do_not_move_to_an_older_release() -> Result<()> {
    assert_slots_stay(["redis-8.10", "redis-8.6"])
}
