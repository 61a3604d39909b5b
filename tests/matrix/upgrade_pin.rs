//! Tests pinning all links to a release during an upgrade, and how the links change on finalize.
//!
//! The relay runs in this process, because only an upgrade can pin a release. There is no API request for it.

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use segue::{
    api::LinkStatus,
    config::Config,
    net::Listeners,
    relay::{DataLosses, Relay, RelayContext, ReplicationLink},
    stores::redis::RedisProbe,
};
use segue_core::{Protocol, Release, Verdict};
use segue_lab::{
    child::wait_for,
    data, port,
    server::{Options, Server},
    stores::Store,
};
use segue_redis::Redis;
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::cluster::{REJECTED, SYNC_TIME_MAX, await_acknowledged_by, link_is_up, syncs};

const WHO: &str = "upgrade transaction 7";

/// A master, a replica, and a relay between them.
struct LinkedPair {
    master: Server,
    replica: Server,
    state: TempDir,
    link_port: u16,
    /// Lines of the config's `[translation]` table.
    translation: &'static str,
    relay: Option<RunningRelay>,
}

struct RunningRelay {
    shared: Arc<RelayContext>,
    stop: CancellationToken,
    relay: JoinHandle<()>,
    /// The runtime of the relay. It is dropped last.
    runtime: Runtime,
}

impl RunningRelay {
    fn start(config: &str) -> Result<Self> {
        let redis: &dyn Protocol = &Redis;
        let config = Config::parse(Path::new("/segue.toml"), config, &[redis.into()])?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let sockets = Arc::new(Listeners::new(Vec::new())?);
        let relay = {
            let _on = runtime.enter();
            Relay::bind(config, Arc::new(Redis), Some(Arc::new(RedisProbe(Redis.capabilities()))), sockets)?
        };
        let (shared, stop) = (relay.context(), CancellationToken::new());
        let relay = runtime.spawn(relay.run(stop.clone()));
        Ok(Self { shared, stop, relay, runtime })
    }

    fn stop(self) -> Result<()> {
        self.stop.cancel();
        self.runtime.block_on(self.relay)?;
        Ok(())
    }
}

impl LinkedPair {
    fn start(master: &str, replica: &str) -> Result<Self> {
        Self::start_with(master, replica, "")
    }

    fn start_with(master: &str, replica: &str, translation: &'static str) -> Result<Self> {
        let start = |store| Server::start(&Store::want(store)?, Options::new());
        let [link_port] = port::free_ports()?;
        let (master, replica) = (start(master)?, start(replica)?);
        let state = tempfile::tempdir()?;
        let mut pair = Self { master, replica, state, link_port, translation, relay: None };
        pair.start_relay()?;
        Ok(pair)
    }

    fn start_relay(&mut self) -> Result<()> {
        let config =
            segue_lab::sidecar::Config::node("n1", self.master.address()).peer("n2", self.replica.address());
        let config =
            config.link(self.link_port, "store").lines("[state]").set("dir", self.state.path().display());
        self.relay = Some(RunningRelay::start(&config.lines("[translation]").lines(self.translation).0)?);
        Ok(())
    }

    fn shared(&self) -> Result<&Arc<RelayContext>> {
        Ok(&self.relay.as_ref().context("no relay runs")?.shared)
    }

    fn pin(&self, release: Option<&str>) -> Result<()> {
        let release = release.map(str::parse::<Release>).transpose()?;
        self.shared()?.pin_release(release, WHO);
        Ok(())
    }

    fn write(&self, command: &str) -> Result<()> {
        let mut words = command.split(' ');
        let mut written = redis::cmd(words.next().context("no command")?);
        words.for_each(|word| {
            written.arg(word);
        });
        Ok(written.exec(&mut self.master.client()?)?)
    }

    /// Waits until the replica's link is up with this verdict and target, and no other link of the replica is left.
    fn await_link(&self, verdict: Verdict, target: &str) -> Result<LinkStatus> {
        let is_as_wanted = |link: &LinkStatus| {
            link.verdict == verdict.label()
                && (verdict == Verdict::Same || link.target.as_deref() == Some(target))
        };
        wait_for(SYNC_TIME_MAX, || {
            let shared = self.shared()?;
            let links = shared.status().links;
            let of_replica = |link: &&LinkStatus| link.dialer.peer.as_deref() == Some("n2");
            let mut links = links.iter().filter(of_replica);
            let found = links.next().filter(|link| is_as_wanted(link)).cloned();
            let is_settled = links.all(is_as_wanted) && shared.replication_status().outdated == 0;
            Ok(found.filter(|_| is_settled).filter(|_| link_is_up(&self.replica).unwrap_or(false)))
        })?
        .with_context(|| {
            let links = self.shared().map(|shared| format!("{:#?}", shared.status()));
            format!(
                "the link does not become {} to {target}: {links:?}\n{}",
                verdict.label(),
                self.replica.log_text()
            )
        })
    }

    fn assert_equal(&self) -> Result<()> {
        await_acknowledged_by(1, &self.master).with_context(|| self.replica.log_text())?;
        segue_lab::compare::assert_equal(self.master.port(), self.replica.port(), 0)?;
        let log = self.replica.log_text();
        ensure!(!log.contains(REJECTED), "the replica rejected a command: {log}");
        Ok(())
    }

    /// Returns the run IDs of both servers, which a restart would change.
    fn processes(&self) -> Result<[String; 2]> {
        let run_id = |server: &Server| {
            Ok::<_, anyhow::Error>(server.info("server")?.get("run_id").context("no run_id")?.to_owned())
        };
        Ok([run_id(&self.master)?, run_id(&self.replica)?])
    }
}

#[test]
fn a_link_between_upgraded_stores_is_translated_to_the_old_release_until_it_is_unpinned() -> Result<()> {
    let pair = LinkedPair::start("redis-8.0", "redis-8.0")?;
    let processes = pair.processes()?;
    data::fill_core(&mut pair.master.client()?, 1)?;
    pair.pin(Some("redis-6.0"))?;
    pair.replica.replicate_from(pair.link_port)?;
    pair.await_link(Verdict::Rewrite, "redis-6.0")?;
    pair.write("SET k v EX 1000")?;
    pair.assert_equal()?;
    let pin = pair.shared()?.translation().spoken.context("no release is pinned")?;
    ensure!(
        (&*pin.release, &*pin.who, pin.in_force) == ("redis-6.0", WHO, true),
        "another release is pinned: {pin:?}"
    );

    pair.write("HSETEX h EX 1000 FIELDS 1 f v")?;
    // Both servers can hold a TTL of a await_acknowledged_by, so the pin gives way to it.
    pair.await_link(Verdict::Same, "redis-8.0")?;
    pair.assert_equal()?;
    let pin = pair.shared()?.translation().spoken.context("the status no longer names the pinned release")?;
    ensure!(!pin.in_force && pin.exceeded_by.is_some(), "the pin is still in force: {pin:?}");
    ensure!(pair.shared()?.data_losses() == 1, "the loss that a rollback would cause is not counted");

    pair.pin(None)?;
    pair.write("HSETEX h EX 1000 FIELDS 1 f w")?;
    pair.assert_equal()?;
    let full_syncs = syncs(&pair.master)?.0;
    let changes = pair.shared()?.translation().changes;
    ensure!(
        changes.iter().filter(|change| change.who == WHO).count() == 2,
        "expected a pin and its removal in the history of changes: {changes:#?}"
    );

    // A pin to 6.2 does not shift the offsets, so the replica resumes after both changes.
    pair.write("DEL h")?;
    pair.pin(Some("redis-6.2.14"))?;
    pair.await_link(Verdict::Rewrite, "redis-6.2.14")?;
    pair.write("HSETEX h FIELDS 1 f v")?;
    pair.assert_equal()?;
    pair.pin(None)?;
    pair.await_link(Verdict::Same, "redis-8.0")?;
    pair.write("HSETEX h EX 1000 FIELDS 1 f v")?;
    pair.assert_equal()?;
    ensure!(
        syncs(&pair.master)?.0 == full_syncs,
        "the change of the pin caused a full sync: {:?}",
        syncs(&pair.master)?
    );
    ensure!(pair.processes()? == processes, "a server restarted");
    Ok(())
}

#[test]
fn a_pin_of_valkey_links_to_a_redis_release_survives_a_restart_of_the_relay() -> Result<()> {
    let mut pair = LinkedPair::start("valkey-8.1", "valkey-8.1")?;
    let processes = pair.processes()?;
    data::fill_core(&mut pair.master.client()?, 1)?;
    pair.pin(Some("redis-7.0"))?;
    pair.replica.replicate_from(pair.link_port)?;
    pair.await_link(Verdict::Rewrite, "redis-7.0")?;
    pair.write("SET k v")?;
    pair.write("SET k w IFEQ v")?;
    pair.assert_equal()?;

    pair.relay.take().context("no relay runs")?.stop()?;
    pair.start_relay()?;
    pair.await_link(Verdict::Rewrite, "redis-7.0")?;
    pair.pin(None)?;
    pair.await_link(Verdict::Same, "valkey-8.1")?;
    pair.write("SET k x IFEQ w")?;
    pair.assert_equal()?;
    ensure!(
        syncs(&pair.master)?.0 == 1,
        "the change of the pin caused a full sync: {:?}",
        syncs(&pair.master)?
    );
    ensure!(pair.processes()? == processes, "a server restarted");

    pair.relay.take().context("no relay runs")?.stop()?;
    pair.start_relay()?;
    ensure!(pair.shared()?.translation().spoken.is_none(), "a restart brought the removed pin back");
    Ok(())
}

#[test]
fn a_link_that_cannot_be_pinned_is_translated_as_usual_and_reported() -> Result<()> {
    let pair = LinkedPair::start("redis-8.0", "valkey-9.1")?;
    data::fill_core(&mut pair.master.client()?, 1)?;
    pair.pin(Some("redis-8.0"))?;
    pair.replica.replicate_from(pair.link_port)?;
    let link = pair.await_link(Verdict::Rewrite, "valkey-9.1")?;
    ensure!(
        link.unspoken.as_deref() == Some("redis-8.0"),
        "the link does not name the release that it can't be pinned to: {link:?}"
    );
    let unspoken = |link: &ReplicationLink| link.unspoken.as_ref().map(ToString::to_string);
    let replication = pair.shared()?.replication_status();
    ensure!(
        replication.links.iter().filter_map(unspoken).collect::<Vec<_>>() == ["redis-8.0"],
        "the relay does not name the release that the link can't be pinned to: {replication:?}"
    );
    pair.assert_equal()?;

    // The end of the pin changes nothing for this link, so it stays up.
    pair.pin(None)?;
    pair.write("SET k v EX 1000")?;
    pair.assert_equal()?;
    let after = pair.await_link(Verdict::Rewrite, "valkey-9.1")?;
    ensure!(
        after.id == link.id && after.unspoken.is_none(),
        "the link reconnected, or still names a pin: {after:?}"
    );
    Ok(())
}

const DEGRADE: &str = "loss = \"degrade\"";

/// Checks that the pin is no longer in force, and that exactly `losses` losses are counted, all of which apply only to a rollback.
fn assert_gave_way(pair: &LinkedPair, losses: u64) -> Result<()> {
    let pin = pair.shared()?.translation().spoken.context("the status no longer names the pinned release")?;
    ensure!(!pin.in_force && pin.exceeded_by.is_some(), "the pin is still in force: {pin:?}");
    let counted = pair.shared()?.data_totals();
    let expected = DataLosses { all: losses, rollback_only: losses };
    ensure!(counted == expected, "the losses are counted as {counted:?}");
    Ok(())
}

#[test]
fn content_that_both_stores_understand_is_sent_under_either_policy() -> Result<()> {
    for translation in ["", DEGRADE] {
        let pair = LinkedPair::start_with("redis-8.0", "redis-8.0", translation)?;
        pair.pin(Some("redis-7.0"))?;
        pair.replica.replicate_from(pair.link_port)?;
        pair.await_link(Verdict::Rewrite, "redis-7.0")?;
        pair.write("HSET h f v")?;
        pair.write("HPEXPIRE h 1000000 FIELDS 1 f")?;
        pair.write("VADD vectors VALUES 2 1 2 element")?;
        pair.await_link(Verdict::Same, "redis-8.0")?;
        pair.assert_equal()?;
        assert_gave_way(&pair, 2)?;
        ensure!(syncs(&pair.master)?.0 == 1, "the replica needed a full sync: {:?}", syncs(&pair.master)?);
    }
    Ok(())
}

#[test]
fn a_snapshot_with_content_that_both_stores_understand_is_sent_under_either_policy() -> Result<()> {
    for translation in ["", DEGRADE] {
        let mut pair = LinkedPair::start_with("redis-8.0", "redis-8.0", translation)?;
        pair.write("VADD vectors VALUES 2 1 2 element")?;
        pair.pin(Some("redis-7.0"))?;
        pair.replica.replicate_from(pair.link_port)?;
        pair.await_link(Verdict::Same, "redis-8.0")?;
        pair.assert_equal()?;
        assert_gave_way(&pair, 1)?;

        // The upgrade repeats its pin every second, and after a restart.
        pair.pin(Some("redis-7.0"))?;
        pair.relay.take().context("no relay runs")?.stop()?;
        pair.start_relay()?;
        pair.pin(Some("redis-7.0"))?;
        pair.await_link(Verdict::Same, "redis-8.0")?;
        pair.assert_equal()?;
    }
    Ok(())
}

#[test]
fn a_release_that_an_operator_has_set_never_gives_way() -> Result<()> {
    let pair = LinkedPair::start_with("redis-8.0", "redis-8.0", "mode = \"redis-7.0\"\nloss = \"degrade\"")?;
    pair.pin(Some("redis-7.0"))?;
    pair.replica.replicate_from(pair.link_port)?;
    pair.await_link(Verdict::Rewrite, "redis-7.0")?;
    pair.write("VADD vectors VALUES 2 1 2 element")?;
    pair.write("SET later 1")?;
    let mut replica = pair.replica.client()?;
    wait_for(SYNC_TIME_MAX, || Ok(redis::cmd("GET").arg("later").query::<Option<u8>>(&mut replica)?))?
        .context("the next write does not arrive")?;
    let keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut replica)?;
    ensure!(keys == ["later"], "the replica has content of 8.0: {keys:?}");
    pair.await_link(Verdict::Rewrite, "redis-7.0")?;
    let counted = pair.shared()?.data_totals();
    ensure!(counted == DataLosses { all: 1, rollback_only: 0 }, "the losses are counted as {counted:?}");
    Ok(())
}
