//! Tests failovers by three Sentinels that monitor a master and a replica of different releases.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    netns::Host,
    sentinel::{self, Sentinel},
    server::Server,
    stores::Store,
};

use crate::lab::{self, STORE_PORT, STORE_USER};

/// Timeout for a failover. A Sentinel that is stalled by a busy machine takes no action for half a minute.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(150);
/// A timeout long enough that slow replies on a busy machine don't make a Sentinel mark a server as down.
const LONG_DOWN_AFTER_MS: u32 = 60_000;
/// A timeout short enough that a killed server is quickly marked as down.
const SHORT_DOWN_AFTER_MS: u32 = 2000;
const SENTINELS: u16 = 3;
const FIRST_PORT: u16 = 26_379;

/// The master role moves from the newer server, which has the sidecar, to the older one and back.
#[test]
fn sentinels_replace_a_crashed_master_of_either_release() -> Result<()> {
    let network = lab::network(3)?;
    let [n1, n2, n3] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
    // Sentinels learn a replica's address from its connection to the master, which only a tproxy preserves.
    let sidecar = lab::sidecar(n1, &lab::config("tproxy", "open", &format!("{}:6379", n2.ipv4()), ""))?;
    let (mut newer, mut older) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
    lab::fill(n1, &newer)?;
    lab::follow(n2, &older, &n1.ipv4())?;
    lab::await_link_up(n2, &older, || lab::tail(&sidecar.log_text()))?;

    let store = Store::want("redis-7.0")?;
    let sentinels = (0..SENTINELS)
        .map(|n| {
            // The Sentinels run as another user than the servers, so that the sidecar does not intercept their connections.
            let options = sentinel::Options {
                port: FIRST_PORT + n,
                bind: Some(n3.ipv4().parse()?),
                master: std::net::SocketAddr::new(n1.ipv4().parse()?, STORE_PORT),
                down_after_ms: LONG_DOWN_AFTER_MS,
                user: Some(STORE_USER + 1),
            };
            n3.enter(|| Sentinel::start(&store, &options))
        })
        .collect::<Result<Vec<_>>>()?;
    let logs = || {
        let sentinels: Vec<_> = sentinels.iter().map(|sentinel| lab::tail(&sentinel.log_text())).collect();
        format!("{}\nsidecar:\n{}", sentinels.join("\n"), lab::tail(&sidecar.log_text()))
    };
    let watching = || -> Result<Option<()>> {
        let know_all =
            sentinels.iter().all(|sentinel| n3.enter(|| Ok(sentinel.knows(2, 1))).unwrap_or(false));
        Ok(know_all.then_some(()))
    };
    wait_for(SETTLE_TIME_MAX, watching)?.with_context(logs)?;

    assert_replaced_after_crash((n1, &mut newer), (n2, &mut older), (n3, &sentinels)).with_context(logs)?;
    wait_for(SETTLE_TIME_MAX, watching)?.with_context(logs)?;
    assert_replaced_after_crash((n2, &mut older), (n1, &mut newer), (n3, &sentinels)).with_context(logs)
}

/// Kills the master, and checks that the replica is promoted and that the old master replicates from it after a restart.
fn assert_replaced_after_crash(
    (old_host, old): (&Host, &mut Server),
    (new_host, new): (&Host, &mut Server),
    (watch, sentinels): (&Host, &[Sentinel]),
) -> Result<()> {
    let mut client = old_host.enter(|| old.client())?;
    redis::cmd("SET").arg("before").arg(old_host.ipv4()).exec(&mut client)?;
    let confirmed: u64 = redis::cmd("WAIT").arg(1).arg(20_000).query(&mut client)?;
    ensure!(confirmed == 1, "the replica does not acknowledge a write");
    old.kill9()?;
    for sentinel in sentinels {
        watch.enter(|| sentinel.set_down_after(SHORT_DOWN_AFTER_MS))?;
    }

    // A Sentinel cuts the clients of a server whose role it changes.
    let is = |host: &Host, server: &Server, role: &str| {
        let info = host.enter(|| server.info("replication"));
        Ok(info.is_ok_and(|info| info.get("role") == Some(role)).then_some(()))
    };
    wait_for(SETTLE_TIME_MAX, || is(new_host, new, "master"))?
        .context("the replica does not become master")?;
    for sentinel in sentinels {
        let is_named = || Ok((watch.enter(|| sentinel.field("ip"))? == Some(new_host.ipv4())).then_some(()));
        wait_for(SETTLE_TIME_MAX, is_named)?.context("a Sentinel does not name the new master")?;
        watch.enter(|| sentinel.set_down_after(LONG_DOWN_AFTER_MS))?;
    }

    old_host.enter(|| old.restart())?;
    wait_for(SETTLE_TIME_MAX, || is(old_host, old, "slave"))?.context("the old master is not demoted")?;
    lab::await_link_up(old_host, old, String::new)?;
    let info = old_host.enter(|| old.info("replication"))?;
    ensure!(
        info.get("master_host") == Some(&new_host.ipv4()),
        "the old master follows {:?}",
        info.get("master_host")
    );
    let info = new_host.enter(|| new.info("replication"))?;
    let seen = info.get("slave0").context("the new master has no replica")?;
    ensure!(
        seen.starts_with(&format!("ip={},port={STORE_PORT},", old_host.ipv4())),
        "the new master sees another address of its replica: {seen}"
    );
    let mut client = new_host.enter(|| new.client())?;
    let before: String = redis::cmd("GET").arg("before").query(&mut client)?;
    ensure!(before == old_host.ipv4(), "a confirmed write is lost");
    let mut equal = lab::assert_equal((new_host, new), (old_host, old));
    // Each Sentinel may cut the clients of the old master when it sees that store as a replica, so the comparison is
    // repeated.
    for _ in sentinels {
        if equal.as_ref().err().and_then(|error| error.downcast_ref()).is_none_or(is_no_connection_error) {
            break;
        }
        equal = lab::assert_equal((new_host, new), (old_host, old));
    }
    equal
}

fn is_no_connection_error(error: &redis::RedisError) -> bool {
    !(error.is_io_error() || error.is_connection_dropped())
}
