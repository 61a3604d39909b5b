//! Tests `MIGRATE`, which moves keys between masters.

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for,
    compare,
    data::{self, Newer},
    port,
    server::{Options, Server},
    sidecar::{Config, Sidecar},
    stores::Store,
};

use crate::cluster::SYNC_TIME_MAX;

/// Timeout of a `MIGRATE`: longer than a busy machine needs for any batch.
const MIGRATE_MS_MAX: u64 = 60_000;
const BATCH_KEYS: usize = 200;

/// Two masters that connect to each other through the newer one's sidecar.
struct Masters {
    newer: Server,
    older: Server,
    sidecar: Sidecar,
    /// Port at which the newer master reaches the older one; `inbound` is for the other direction.
    outbound: u16,
    inbound: u16,
}

fn masters(loss: &str) -> Result<Masters> {
    let newer = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let older = Server::start(&Store::want("redis-6.0")?, Options::new())?;
    connect(newer, older, loss)
}

/// Starts a sidecar for the newer of the two masters.
fn connect(newer: Server, older: Server, loss: &str) -> Result<Masters> {
    let [outbound, inbound] = port::free_ports()?;
    let config = Config::node("n1", newer.address()).peer("n2", older.address()).link(outbound, "n2");
    let sidecar =
        config.link(inbound, "store").set("peer", "n2").lines("[translation]").set("loss", loss).start()?;
    Ok(Masters { newer, older, sidecar, outbound, inbound })
}

fn migrate(from: &mut Connection, to: u16, db: u64, keys: &[Vec<u8>]) -> redis::RedisResult<()> {
    let mut migrate = redis::cmd("MIGRATE");
    migrate.arg("127.0.0.1").arg(to).arg("").arg(db).arg(MIGRATE_MS_MAX).arg("KEYS").arg(keys).exec(from)
}

/// Removes all expiries, because `MIGRATE` transfers a relative TTL rather than the absolute expiry time.
fn remove_expiries(client: &mut Connection) -> Result<()> {
    for db in 0..16 {
        redis::cmd("SELECT").arg(db).exec(client)?;
        let keys: Vec<Vec<u8>> = redis::cmd("KEYS").arg("*").query(client)?;
        for key in keys {
            redis::cmd("PERSIST").arg(key).exec(client)?;
        }
    }
    Ok(redis::cmd("SELECT").arg(0).exec(client)?)
}

/// Migrates all keys in all databases in batches, and returns the number of keys.
fn migrate_all(from: &Server, to: u16) -> Result<usize> {
    let mut client = from.client()?;
    let mut moved = 0;
    for db in 0..16 {
        redis::cmd("SELECT").arg(db).exec(&mut client)?;
        let keys: Vec<Vec<u8>> = redis::cmd("KEYS").arg("*").query(&mut client)?;
        for batch in keys.chunks(BATCH_KEYS) {
            migrate(&mut client, to, db, batch)?;
        }
        moved += keys.len();
    }
    ensure!(from.info("keyspace")?.fields().count() == 0, "MIGRATE left keys on the source");
    Ok(moved)
}

#[test]
fn migrate_moves_all_types_to_an_older_master_and_back() -> Result<()> {
    let Masters { newer, older, sidecar, outbound, inbound } = masters("refuse")?;
    let mut client = newer.client()?;
    data::fill_core(&mut client, 1)?;
    remove_expiries(&mut client)?;
    redis::cmd("SAVE").exec(&mut client)?;
    let snapshot = Some(newer.folder().join("dump.rdb"));
    let original = Server::start(&Store::want("redis-8.0")?, Options { snapshot, ..Options::new() })?;
    let one: Vec<u8> = redis::cmd("RANDOMKEY").query(&mut client)?;
    let refused = migrate(&mut client, older.port(), 0, &[one])
        .expect_err("6.0 must refuse a payload of 8.0 without Segue");
    ensure!(
        refused.to_string().contains("DUMP payload version or checksum are wrong"),
        "expected an error about the payload's version: {refused}"
    );

    let compare = |server: &Server| -> Result<()> {
        compare::assert_equal(original.port(), server.port(), 501)?;
        Ok(())
    };
    ensure!(migrate_all(&newer, outbound)? > 500, "too few keys moved");
    compare(&older)?;
    let rewritten = sidecar.metric("segue_messages_translated_total{rule=\"migrate\"}")?;
    ensure!(rewritten > Some(500.0), "only {rewritten:?} payloads were rewritten");
    ensure!(migrate_all(&older, inbound)? > 500, "too few keys moved");
    compare(&newer)?;
    let expected = ["redis-6.0".to_owned(), newer.store().name()];
    let mut decided = || -> Result<bool> {
        // A server closes a link that it has not used for 10 s, so both are used again.
        let one: Vec<u8> = redis::cmd("RANDOMKEY").query(&mut client)?;
        migrate(&mut client, outbound, 0, std::slice::from_ref(&one))?;
        migrate(&mut older.client()?, inbound, 0, &[one])?;
        let status = sidecar.status()?;
        let links = status["links"].as_array().into_iter().flatten();
        let mut targets: Vec<_> = links.filter_map(|link| link["target"].as_str()).collect();
        targets.sort_unstable();
        Ok(targets == expected)
    };
    wait_for(SYNC_TIME_MAX, || Ok(decided()?.then_some(())))?
        .with_context(|| format!("{:#}", sidecar.status().unwrap_or_default()))
}

/// Returns the server options that load the JSON module from Redis 7.4.
fn json_module() -> Result<Options> {
    let modules = Store::want("redis-7.4")?.modules()?;
    let file = modules.iter().find(|file| file.ends_with("rejson.so")).context("no JSON module")?;
    Ok(Options::new().arguments(&["--loadmodule", &file.display().to_string()]))
}

#[test]
fn a_modules_value_moves_only_to_a_master_that_has_the_module() -> Result<()> {
    let newest = Store::want("redis-8.0")?;
    let other = |name, options| Server::start(&Store::want(name)?, options);
    for (target, moves) in [
        (other("redis-8.0", json_module()?)?, true),
        (other("redis-8.0", Options::new())?, false),
        // It would exit.
        (other("redis-6.0", Options::new())?, false),
    ] {
        let Masters { newer, older, sidecar: _sidecar, outbound, .. } =
            connect(Server::start(&newest, json_module()?)?, target, "refuse")?;
        let mut client = newer.client()?;
        redis::cmd("JSON.SET").arg(&["document", "$", r#"{"a":1}"#]).exec(&mut client)?;
        let result = migrate(&mut client, outbound, 0, &[b"document".to_vec()]);
        ensure!(result.is_ok() == moves, "to {}: {result:?}", older.store().name());
        let arrived: bool = redis::cmd("EXISTS").arg("document").query(&mut older.client()?)?;
        ensure!(arrived == moves, "to {}: the key is on the wrong master", older.store().name());
    }
    Ok(())
}

/// Other keys in the same batch as the refused keys must still arrive.
#[test]
fn keys_that_an_older_master_cannot_hold_stay_on_the_source() -> Result<()> {
    for loss in ["refuse", "degrade"] {
        let Masters { newer, older, sidecar, outbound, .. } = masters(loss)?;
        let mut client = newer.client()?;
        for what in [Newer::FieldTtls, Newer::VectorSets] {
            data::fill_newer(&mut client, what)?;
        }
        for key in ["first", "last"] {
            redis::cmd("SET").arg(key).arg(key).arg("PX").arg(9_000_000).exec(&mut client)?;
        }
        let mut stays = if loss == "refuse" {
            [Newer::FieldTtls.keys(), Newer::VectorSets.keys()].concat()
        } else {
            Newer::VectorSets.keys().to_vec()
        };
        let keys = [&["first"], Newer::FieldTtls.keys(), Newer::VectorSets.keys(), &["last"]].concat();
        let keys: Vec<Vec<u8>> = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
        let error = migrate(&mut client, outbound, 0, &keys)
            .expect_err("MIGRATE must report the refused keys")
            .to_string();
        ensure!(
            error.contains("Segue refuses the value of key"),
            "the error does not name the refused key: {error}"
        );

        let mut left: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut client)?;
        let mut arrived: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut older.client()?)?;
        left.sort();
        stays.sort_unstable();
        ensure!(left == stays, "{loss}: the source still has {left:?}, expected {stays:?}");
        arrived.extend(left);
        arrived.sort();
        ensure!(
            arrived == ["first", "last", "newer:hash:large", "newer:hash:small", "newer:vectors"],
            "{loss}: not every key is on one of the masters: {arrived:?}"
        );
        let fields: u64 = redis::cmd("HLEN").arg("newer:hash:large").query(&mut older.client()?)?;
        ensure!(fields == if loss == "refuse" { 0 } else { 1000 }, "{loss}: {fields} fields");

        let left_ms: i64 = redis::cmd("PTTL").arg("last").query(&mut older.client()?)?;
        ensure!(
            (1..=9_000_000).contains(&left_ms),
            "the moved key expires in {left_ms} ms, expected at most 9,000,000"
        );
        let lost = sidecar.metric("segue_losses_total{grade=\"data\",kind=\"hash-field-ttl\"}")?;
        ensure!(lost.is_some() == (loss == "degrade"), "{loss}: {lost:?} losses");
        let refused = sidecar.metric("segue_messages_translated_total{rule=\"migrate-refused\"}")?;
        ensure!(refused == Some(stays.len() as f64), "{loss}: {refused:?} refused");
    }
    Ok(())
}
