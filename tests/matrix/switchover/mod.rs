//! Tests switchovers to a replica and back, performed by the Redis driver while clients write.

mod commands;
mod crashes;
mod paused_stop;
pub mod proxy;
mod sentinels;
mod settings;
pub mod writers;

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use segue::{
    config::Config,
    stores::{
        directory::{DriverOptions, NodeDirectory},
        driver::{Driver, DriverError, Switchover, SwitchoverControl},
        redis::RedisDriver,
    },
    tls,
};
use segue_core::Protocol;
use segue_lab::{
    child::{Frozen, wait_for},
    cluster::{Group, GroupBuilder},
    command, data,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
    test_ca::Certificate,
};
use segue_redis::Redis;
use tempfile::TempDir;
use tokio::runtime::{self, Runtime};

use crate::cluster::{SYNC_TIME_MAX, link_is_up, syncs};
use writers::Writers;

const PAUSE_TIME_MAX: Duration = Duration::from_secs(5);
const KEYS_COMPARED: usize = 200;
/// Delay before retrying a driver call that returned "not yet".
const RETRY_PERIOD: Duration = Duration::from_millis(100);
const TRIES_MAX: u32 = 100;

struct Wanted(bool);

#[async_trait]
impl SwitchoverControl for Wanted {
    async fn still_wanted(&self) -> bool {
        self.0
    }
}

/// Two servers, and a sidecar through which either can replicate from the other.
struct Site {
    runtime: Runtime,
    drivers: [RedisDriver; 2],
    /// State directories of the drivers.
    folders: [TempDir; 2],
    /// Ports at which the drivers reach the servers. `dials` are the links at which the servers reach each other.
    seen_at: [u16; 2],
    dials: [u16; 2],
    sidecar: Sidecar,
    stores: [Server; 2],
}

impl Site {
    /// Starts both servers, with the first as master. With `announced`, each announces the address of its inbound link.
    fn start(stores: [&str; 2], announced: bool) -> Result<Self> {
        Self::start_with(stores, announced, &[])
    }

    fn start_with(stores: [&str; 2], announced: bool, options: &[&str]) -> Result<Self> {
        Self::start_programs([Store::want(stores[0])?, Store::want(stores[1])?], announced, options)
    }

    fn start_programs(stores: [Store; 2], announced: bool, options: &[&str]) -> Result<Self> {
        let group = group_of(stores).arguments(options).announcing_links(announced).start()?;
        let sidecar = sidecar(&group)?;
        let Group { servers: stores, links: dials, .. } = group;
        data::fill_core(&mut stores[0].client()?, 1)?;
        stores[1].replicate_from(dials[0])?;
        let seen_at = [stores[0].port(), stores[1].port()];
        let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let folders = [tempfile::tempdir()?, tempfile::tempdir()?];
        let drivers = drivers(seen_at, &folders)?;
        let site = Self { runtime, drivers, folders, seen_at, dials, sidecar, stores };
        site.await_follows(1)?;
        Ok(site)
    }

    /// Starts two servers, the second replicating directly from the first over TLS. Only the tests use their plaintext ports.
    fn start_with_tls(stores: [&str; 2], certificate: &Certificate) -> Result<Self> {
        Self::start_programs_with_tls([Store::want(stores[0])?, Store::want(stores[1])?], certificate)
    }

    fn start_programs_with_tls(stores: [Store; 2], certificate: &Certificate) -> Result<Self> {
        let group =
            group_of(stores).with_tls(certificate).arguments(&["--tls-replication", "yes"]).start()?;
        let sidecar = sidecar(&group)?;
        let Group { servers: stores, tls_ports, .. } = group;
        stores[1].replicate_from(tls_ports[0])?;
        let runtime = runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let folders = [tempfile::tempdir()?, tempfile::tempdir()?];
        let drivers = drivers_with(tls_ports, &folders, "", &certificate.sidecar_table())?;
        let site = Self { runtime, drivers, folders, seen_at: tls_ports, dials: tls_ports, sidecar, stores };
        site.await_follows(1)?;
        Ok(site)
    }

    fn ports(&self) -> [u16; 2] {
        [self.stores[0].port(), self.stores[1].port()]
    }

    fn to(&self, to: usize) -> Switchover {
        let address = |port: u16| std::net::SocketAddr::from(([127, 0, 0, 1], port)).into();
        Switchover {
            to: address(self.seen_at[to]),
            dial: address(self.dials[to]),
            pause_time_max: PAUSE_TIME_MAX,
        }
    }

    /// Calls the driver repeatedly until the switchover completes.
    fn switch_to(&self, to: usize) -> Result<()> {
        let mut last = None;
        for _ in 0..TRIES_MAX {
            match self.runtime.block_on(self.drivers[1 - to].switch_over(&self.to(to), &Wanted(true))) {
                Ok(_) => return Ok(()),
                Err(DriverError::NotYet(why)) => last = Some(why),
                Err(error) => bail!("{error}, after {last:?}\n{}", self.logs()),
            }
            std::thread::sleep(RETRY_PERIOD);
        }
        bail!(
            "the driver did not move the role in {TRIES_MAX} tries; its last answer: {last:?}\n{}",
            self.logs()
        )
    }

    fn await_follows(&self, replica: usize) -> Result<()> {
        wait_for(SYNC_TIME_MAX, || Ok(link_is_up(&self.stores[replica])?.then_some(())))?
            .with_context(|| format!("the link does not come up\n{}", self.logs()))
    }

    fn logs(&self) -> String {
        let tail = |text: String| text.lines().rev().take(25).map(|line| format!("{line}\n")).collect();
        let logs: [String; 3] =
            [tail(self.sidecar.log_text()), tail(self.stores[0].log_text()), tail(self.stores[1].log_text())];
        format!(
            "logs of the sidecar, the first and the second server, newest lines first:\n{}",
            logs.join("\n")
        )
    }
}

fn group_of([first, second]: [Store; 2]) -> GroupBuilder<2> {
    Group::of([("first", first), ("second", second)])
}

fn sidecar(group: &Group<2>) -> Result<Sidecar> {
    group.linked_config(0).lines("[translation]").set("loss", "degrade").start()
}

/// Returns the driver of each server.
fn drivers(seen_at: [u16; 2], folders: &[TempDir; 2]) -> Result<[RedisDriver; 2]> {
    drivers_with_login(seen_at, folders, "")
}

/// Returns drivers that authenticate with the config lines in `login`.
fn drivers_with_login(seen_at: [u16; 2], folders: &[TempDir; 2], login: &str) -> Result<[RedisDriver; 2]> {
    drivers_with(seen_at, folders, login, "")
}

/// Returns drivers that authenticate with the config lines in `login`, and have the extra config tables in `tables`.
fn drivers_with(
    seen_at: [u16; 2],
    folders: &[TempDir; 2],
    login: &str,
    tables: &str,
) -> Result<[RedisDriver; 2]> {
    let mut folders = folders.iter();
    Ok(peers(seen_at, login, tables)?.map(|peers| {
        let state_dir = folders.next().map(|folder| folder.path().to_owned()).unwrap_or_default();
        let program = Some(env!("CARGO_BIN_EXE_segue").into());
        RedisDriver::new(DriverOptions { directory: Arc::new(peers), state_dir, program })
    }))
}

/// Returns the node directory of each server's sidecar.
fn peers(seen_at: [u16; 2], login: &str, tables: &str) -> Result<[NodeDirectory; 2]> {
    let peers = |own: usize| -> Result<NodeDirectory> {
        let text = format!(
            "[node]\nid = \"own\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:{}\"\n{login}\
             [[peer]]\nid = \"other\"\nstore = \"127.0.0.1:{}\"\n{login}\
             [[link]]\nlisten = \"127.0.0.1:1\"\nto = \"store\"\n{tables}",
            seen_at[own],
            seen_at[1 - own]
        );
        let redis: &dyn Protocol = &Redis;
        let config = Config::parse(Path::new("segue.toml"), &text, &[redis.into()])?;
        let renewals = prometheus::IntCounterVec::new(prometheus::Opts::new("renewals", "x"), &["outcome"])?;
        let keys = Arc::new(tls::ReloadingKeys::new(config.tls.clone(), renewals));
        Ok(NodeDirectory::new(&config, Arc::new(Redis), None, keys))
    };
    Ok([peers(0)?, peers(1)?])
}

/// Switches over and back twice under load, and checks that no write is lost and there are never two masters.
fn assert_role_moves_under_load(stores: [&str; 2], announced: bool) -> Result<Site> {
    assert_role_moves_on(Site::start(stores, announced)?)
}

/// Like [`assert_role_moves_under_load`], but on a running site. Also checks that the driver detects differences between the
/// servers.
fn assert_role_moves_on(site: Site) -> Result<Site> {
    assert_role_moves(&site)?;
    assert_a_difference_is_found(&site)?;
    Ok(site)
}

fn assert_role_moves(site: &Site) -> Result<()> {
    let mut writers = Writers::start(site.ports());
    for to in [1, 0, 1, 0] {
        let from = 1 - to;
        await_written(&writers, from)?;
        site.switch_to(to)?;
        await_written(&writers, to)?;
        writers.assert_never_two_masters(from, to)?;
        site.await_follows(from)?;
    }
    // Clients still write, and keys that change during the comparison must not count as differences.
    let differ = compare(site)?;
    ensure!(differ.is_empty(), "the driver reports differences between equal stores: {differ:?}");
    writers.assert_nothing_lost(site.stores[0].port())
}

/// Checks that the driver finds a key that only the replica has.
fn assert_a_difference_is_found(site: &Site) -> Result<()> {
    let mut replica = site.stores[1].client()?;
    command!("CONFIG", "SET", "slave-read-only", "no").exec(&mut replica)?;
    command!("SELECT", 15).exec(&mut replica)?;
    command!("FLUSHDB").exec(&mut replica)?;
    command!("SET", "only here", 1).exec(&mut replica)?;
    let differ = compare(site)?;
    ensure!(
        differ.iter().any(|key| key == "only here (database 15)"),
        "the driver does not find the key that only the replica has: {differ:?}"
    );
    Ok(())
}

#[test]
fn comparing_a_sample_does_not_crash_a_server_with_an_expiring_vector_set() -> Result<()> {
    let site = Site::start(["redis-8.6", "redis-8.6"], false)?;
    let mut master = site.stores[0].client()?;
    command!("FLUSHALL").exec(&mut master)?;
    command!("VADD", "vectors", "VALUES", 2, 1, 0, "a").exec(&mut master)?;
    command!("EXPIRE", "vectors", 3600).exec(&mut master)?;
    crate::cluster::await_acknowledged_by(1, &site.stores[0])?;
    let differ = compare(&site)?;
    ensure!(differ.is_empty(), "{differ:?}");
    Ok(())
}

fn compare(site: &Site) -> Result<Vec<String>> {
    Ok(site.runtime.block_on(site.drivers[1].compare(&site.to(0).to, KEYS_COMPARED))?)
}

fn await_written(writers: &Writers, store: usize) -> Result<()> {
    wait_for(SYNC_TIME_MAX, || Ok(writers.have_written(store).then_some(())))?
        .with_context(|| format!("not all clients can write to store {store}"))
}

#[test]
fn the_role_moves_between_redis_6_0_and_8_0_without_a_lost_write() -> Result<()> {
    assert_role_moves_under_load(["redis-6.0.16", "redis-8.0.6"], false).map(drop)
}

#[test]
fn the_role_moves_between_redis_5_0_and_7_0_without_a_lost_write() -> Result<()> {
    assert_role_moves_under_load(["redis-5.0.6", "redis-7.0.15"], true).map(drop)
}

#[test]
fn the_role_moves_between_redis_7_0_and_valkey_8_1_without_a_lost_write() -> Result<()> {
    assert_role_moves_under_load(["redis-7.0.15", "valkey-8.1.1"], false).map(drop)
}

#[test]
fn the_role_moves_between_redis_8_0_and_valkey_9_1_without_a_lost_write() -> Result<()> {
    assert_role_moves_under_load(["redis-8.0.6", "valkey-9.1.2"], false).map(drop)
}

/// The replica's own offset is meaningless here, so the driver has to query the master for the acknowledged offset.
#[test]
fn the_role_moves_from_8_0_to_a_6_0_with_shifted_offsets() -> Result<()> {
    let site = Site::start(["redis-8.0.6", "redis-6.0.16"], false)?;
    let mut writers = Writers::start(site.ports());
    let mut client = site.stores[0].client()?;
    let replication_id = |store: usize| -> Result<String> {
        Ok(site.stores[store]
            .info("replication")?
            .get("master_replid")
            .context("INFO has no master_replid")?
            .to_owned())
    };
    wait_for(SYNC_TIME_MAX, || {
        // The COPY is translated to a script for 6.0, which shifts the offsets.
        command!("SET", "source", "s").exec(&mut client)?;
        command!("COPY", "source", "copied", "REPLACE").exec(&mut client)?;
        Ok((replication_id(0)? != replication_id(1)?).then_some(()))
    })?
    .context("the replica keeps its master's replication ID")?;
    site.await_follows(1)?;
    await_written(&writers, 0)?;
    site.switch_to(1)?;
    await_written(&writers, 1)?;
    writers.assert_never_two_masters(0, 1)?;
    site.await_follows(0)?;
    writers.assert_nothing_lost(site.stores[1].port())
}

#[test]
fn stores_whose_writes_can_not_be_paused_use_failover() -> Result<()> {
    let site = Site::start(["redis-8.0.6", "redis-8.0.6"], true)?;
    for store in &site.stores {
        redis::cmd("ACL").arg(&["SETUSER", "default", "-client|pause"]).exec(&mut store.client()?)?;
    }
    let notes = site.runtime.block_on(site.drivers[0].check_supported())?;
    ensure!(
        notes.iter().any(|note| note.contains("ACL SETUSER default +client|pause")),
        "the missing right is not named: {notes:?}"
    );
    let site = assert_role_moves_on(site)?;
    let log = site.stores[0].log_text();
    ensure!(log.contains("FAILOVER requested to"), "the servers did not use FAILOVER: {log}");
    for store in &site.stores {
        ensure!(syncs(store)?.0 <= 1, "the failovers caused a full sync: {:?}", syncs(store)?);
    }
    Ok(())
}

/// A switchover is complete only once clients can write.
#[test]
fn a_new_master_that_accepts_no_writes_is_no_success() -> Result<()> {
    let site = Site::start(["redis-8.0", "redis-8.0"], false)?;
    let set = |replicas: &str| {
        command!("CONFIG", "SET", "min-replicas-to-write", replicas).exec(&mut site.stores[1].client()?)?;
        anyhow::Ok(())
    };
    set("5")?;
    let moved = site.runtime.block_on(site.drivers[0].switch_over(&site.to(1), &Wanted(true)));
    let is_named = |error: &DriverError| error.to_string().contains("clients can't write to the new master");
    ensure!(
        matches!(&moved, Err(error @ DriverError::NotYet(_)) if is_named(error)),
        "a master that refuses writes counts as {moved:?}"
    );
    set("0")?;
    site.switch_to(1)?;
    Ok(command!("SET", "after", 1).exec(&mut site.stores[1].client()?)?)
}

/// Before Redis 6.2, writes are paused by changing a setting. Without permission to change it, the driver briefly pauses all
/// clients.
#[test]
fn a_6_0_whose_settings_can_not_be_changed_pauses_its_clients() -> Result<()> {
    let site = Site::start(["redis-6.0", "redis-6.0"], true)?;
    for store in &site.stores {
        redis::cmd("ACL")
            .arg(&["SETUSER", "default", "-config", "+config|get"])
            .exec(&mut store.client()?)?;
    }
    let notes = site.runtime.block_on(site.drivers[0].check_supported())?;
    ensure!(
        notes.iter().any(|note| note.contains("+config|set")),
        "the missing right is not named: {notes:?}"
    );
    assert_role_moves(&site)?;
    let paused = site.stores[0].info("commandstats")?;
    ensure!(paused.get("cmdstat_client").is_some(), "the clients were not paused: {paused:?}");
    Ok(())
}

/// A new replication ID doesn't prove a promotion, because a master also generates one when its first replica connects.
#[test]
fn only_a_promotion_counts_as_one() -> Result<()> {
    let site = Site::start(["redis-8.0.6", "redis-8.0.6"], false)?;
    let alone = Server::start(&Store::want("redis-8.0.6")?, Options::new())?;
    let folders = [tempfile::tempdir()?, tempfile::tempdir()?];
    let [driver, _] = drivers([alone.port(), site.seen_at[0]], &folders)?;
    let id = |driver: &RedisDriver| -> Result<String> {
        Ok(site.runtime.block_on(driver.status())?.replication_id)
    };
    let has_followed = |driver: &RedisDriver, id: &str| site.runtime.block_on(driver.has_followed_since(id));
    let before = id(&driver)?;
    site.stores[1].replicate_from(alone.port())?;
    wait_for(SYNC_TIME_MAX, || Ok((id(&driver)? != before).then_some(())))?
        .context("the master keeps its replication ID")?;
    ensure!(!has_followed(&driver, &before), "the first replica counts as a promotion");

    site.stores[1].replicate_from(site.dials[0])?;
    site.await_follows(1)?;
    let before = id(&site.drivers[0])?;
    site.switch_to(1)?;
    site.await_follows(0)?;
    site.switch_to(0)?;
    ensure!(has_followed(&site.drivers[0], &before), "a promotion does not count");
    Ok(())
}

#[test]
fn a_node_of_a_cluster_is_refused_as_a_store_without_shards() -> Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let check_supported_with = |options: &[&str]| -> Result<Result<(), DriverError>> {
        let store = Server::start(&Store::want("redis-8.0")?, Options::new().arguments(options))?;
        let folders = [tempfile::tempdir()?, tempfile::tempdir()?];
        let [driver, _] = drivers([store.port(), store.port()], &folders)?;
        Ok(runtime.block_on(driver.check_supported()).map(drop))
    };
    ensure!(check_supported_with(&[])? == Ok(()), "the driver refuses a server without Redis Cluster");
    let refused = check_supported_with(&["--cluster-enabled", "yes"])?.unwrap_err();
    let expected = "is a node of a cluster, and its shards were not known when the upgrade began";
    ensure!(
        refused.to_string().contains(expected),
        "the refusal does not name the missing shards: {refused}"
    );
    Ok(())
}

/// `FAILOVER` no longer times out once it has asked the replica to take over.
#[test]
fn a_failover_to_a_store_that_went_away_is_aborted() -> Result<()> {
    let mut site = Site::start(["redis-8.0.6", "redis-8.0.6"], true)?;
    let mut master = site.stores[0].client()?;
    // The replica reports its link as up before the master has its first acknowledgement, which FAILOVER requires.
    let is_online = |line: &&str| line.contains("state=online");
    let online = || Ok(site.stores[0].info("replication")?.get("slave0").filter(is_online).map(drop));
    wait_for(SYNC_TIME_MAX, online)?.context("the replica is not online")?;
    // With FORCE, a replica that doesn't answer is asked all the same.
    let _frozen = Frozen::new(site.stores[1].pid())?;
    command!("FAILOVER", "TO", "127.0.0.1", site.dials[1], "FORCE", "TIMEOUT", 1).exec(&mut master)?;
    let is_asked = || {
        let info = site.stores[0].info("replication")?;
        Ok((info.get("master_failover_state") == Some("failover-in-progress")).then_some(()))
    };
    wait_for(SYNC_TIME_MAX, is_asked)?.context("the failover does not begin")?;
    let answer = site.runtime.block_on(site.drivers[0].switch_over(&site.to(1), &Wanted(true)));
    ensure!(
        matches!(&answer, Err(DriverError::NotYet(why)) if why.contains("was aborted")),
        "the driver answers {answer:?}"
    );
    ensure!(site.stores[0].info("replication")?.get("role") == Some("master"), "there is no master");
    command!("SET", "written", 1).exec(&mut master)?;
    site.stores[1].kill9()
}
