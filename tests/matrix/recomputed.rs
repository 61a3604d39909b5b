//! Tests values that a replica computes itself: search results, stream bookkeeping and its offset.

use anyhow::{Context, Result, ensure};
use redis::Value;
use segue_lab::{child::wait_for, command, tier};

use crate::cluster::{Cluster, Plan, SYNC_TIME_MAX, field};

fn ask_both(cluster: &Cluster, command: &redis::Cmd) -> Result<[Value; 2]> {
    Ok([command.query(&mut cluster.master.client()?)?, command.query(&mut cluster.replica.client()?)?])
}

#[test]
fn a_stored_search_has_the_masters_result_or_is_a_loss() -> Result<()> {
    let replicas = ["redis-6.0", "redis-6.2.5", "redis-6.2.14", "redis-5.0"];
    let searches = if tier::is_all() { 10_000 } else { 300 };
    let seed = tier::seed()?.unwrap_or(1);
    for replica in tier::rows(&replicas[..1], &replicas)? {
        let cluster = Plan { loss: "degrade", ..Plan::new("redis-8.0", replica) }.link()?;
        let (mut master, mut copy, mut rng) =
            (cluster.master.client()?, cluster.replica.client()?, fastrand::Rng::with_seed(seed));
        let place =
            |rng: &mut fastrand::Rng| format!("{} {}", rng.f64() * 360.0 - 180.0, rng.f64() * 170.0 - 85.0);
        let members: Vec<String> = (0..2000).map(|member| format!("{} m{member}", place(&mut rng))).collect();
        let mut commands = vec![format!("GEOADD places {}", members.join(" "))];
        for key in 0..searches {
            let (center, [km, height]) =
                (place(&mut rng), [(); 2].map(|()| 10_f64.powf(2.0 + 2.0 * rng.f64())));
            let order = ["", "", " COUNT 3", " DESC COUNT 2"][rng.usize(..4)];
            commands.push(match rng.u8(..4) {
                0 => format!("GEORADIUS places {center} {km} km{order} STORE {key}"),
                1 => format!("GEORADIUSBYMEMBER places m{} {km} km{order} STORE {key}", rng.u32(..2000)),
                2 => format!("GEOSEARCHSTORE {key} places FROMLONLAT {center} BYRADIUS {km} km{order}"),
                _ => format!("GEOSEARCHSTORE {key} places FROMLONLAT {center} BYBOX {km} {height} km{order}"),
            });
        }
        cluster.run(&commands.iter().map(String::as_str).collect::<Vec<_>>())?;
        cluster.await_equal_offsets()?;
        let (mut equal, mut absent) = (0, 0);
        for (key, search) in commands[1..].iter().enumerate() {
            let read = command!("ZRANGE", key, 0, -1, "WITHSCORES");
            let [stored, copied]: [Vec<(String, f64)>; 2] =
                [read.query(&mut master)?, read.query(&mut copy)?];
            ensure!(
                stored == copied || copied.is_empty(),
                "{replica}: {search}: {} and {}",
                stored.len(),
                copied.len()
            );
            (equal, absent) = (equal + u32::from(!copied.is_empty()), absent + u32::from(stored != copied));
        }
        let lost =
            |kind| cluster.sidecar.metric(&format!("segue_losses_total{{grade=\"data\",kind=\"{kind}\"}}"));
        let lost = lost("geo-wide")?.unwrap_or_default() + lost("geo-box")?.unwrap_or_default();
        ensure!(
            f64::from(absent) == lost && equal > searches / 5,
            "{replica}: {equal} equal, {absent} absent, {lost} lost"
        );
        cluster.assert_nothing_rejected()?;
    }
    Ok(())
}

#[test]
fn trimming_by_script_leaves_the_counters_of_a_stream_as_on_the_master() -> Result<()> {
    let cluster = Plan::new("redis-8.6", "redis-7.0").link()?;
    let counters = || -> Result<bool> {
        cluster.assert_equal()?;
        let [master, replica] = ask_both(&cluster, &command!("XINFO", "STREAM", "s"))?.map(|info| {
            let info: std::collections::BTreeMap<String, Value> = redis::from_redis_value(info).unwrap();
            ["max-deleted-entry-id", "entries-added", "recorded-first-entry-id"]
                .map(|name| info[name].clone())
        });
        Ok(master == replica)
    };
    cluster.run(&["XADD s * a b"; 250])?;
    cluster.run(&["XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 150 STREAMS s >"])?;
    for trim in ["XTRIM s MAXLEN 120 DELREF", "XADD s MAXLEN 110 DELREF * a b", "XGROUP SETID s g $"] {
        cluster.run(&[trim])?;
        ensure!(counters()?, "{trim}");
    }
    let lost =
        || cluster.sidecar.metric("segue_losses_total{grade=\"bookkeeping\",kind=\"stream-counters\"}");
    assert_eq!(lost()?.unwrap_or_default(), 0.0);
    // The first entries are still pending, so this leaves a hole.
    cluster.run(&["XTRIM s MAXLEN 50 ACKED"])?;
    ensure!(counters()? || lost()? == Some(1.0));
    Ok(())
}

#[test]
fn an_idle_replica_with_shifted_offsets_has_no_lag() -> Result<()> {
    let master_arguments = &["--repl-ping-replica-period", "1"];
    let cluster = Plan { master_arguments, ..Plan::new("redis-8.0", "redis-6.0") }.link()?;
    cluster.run(&["ZADD scores 1 a", "ZRANGESTORE top scores 0 9"])?;
    // A shift that the pings can't absorb before the timeout.
    cluster.run(&["ZRANGESTORE top scores 0 8"; 100])?;
    let written = cluster.master.info("replication")?.number("master_repl_offset")?;
    let acknowledged = || -> Result<Option<()>> {
        let info = cluster.master.info("replication")?;
        let offset: Option<u64> =
            info.get("slave0").and_then(|replica| field(replica, "offset")?.parse().ok());
        // Four pings of 14 bytes.
        Ok(offset.filter(|offset| *offset >= written + 56).map(drop))
    };
    wait_for(SYNC_TIME_MAX, acknowledged)?.context("the replica acknowledges no pings")
}
