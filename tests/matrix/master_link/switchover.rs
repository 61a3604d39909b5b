//! Tests how a planned switchover looks to clients, with and without a master link.

use std::{
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    server::{Options, SYNC_TIME_MAX, Server},
    stores::Store,
    tier,
};

use super::site::{Raw, Site};

pub fn await_blocked(site: &Site, count: u64) -> Result<()> {
    let are_blocked =
        || Ok((site.servers[0].info("clients")?.number("blocked_clients")? == count).then_some(()));
    wait_for(SYNC_TIME_MAX, are_blocked)?.context("the clients don't block")
}

#[test]
fn a_session_continues_on_the_new_master() -> Result<()> {
    let mut site = Site::start("redis-8.0", &[], "")?;
    for server in &site.servers {
        Raw::connect(server.port())?.ask("ACL SETUSER app on >hidden-word ~* &* +@all")?;
    }
    let [mut client, mut queuer, mut blocked, mut reader] =
        [0; 4].map(|_| Raw::connect(site.links[0]).unwrap());
    client.ask("HELLO 3 AUTH app hidden-word SETNAME shop;SELECT 3;CLIENT TRACKING on;SET k 1")?;
    let sha = Raw::connect(site.links[1])?.ask("SCRIPT LOAD return(7)")?;
    queuer.ask("MULTI;INCR n")?;
    blocked.send("BLPOP jobs 0;INCR after")?;
    reader.send("XREAD BLOCK 20000 STREAMS s $")?;
    await_blocked(&site, 2)?;
    site.await_sidecars()?;
    site.switch_over()?;

    assert_eq!(client.read()?, "invalidate nil");
    assert_eq!(client.ask(&format!("ACL WHOAMI;CLIENT GETNAME;INCR k;EVALSHA {sha} 0"))?, "app;shop;2;7");
    assert_eq!(queuer.ask("INCR n;EXEC;GET after;RPUSH jobs a;XADD s 1-1 f v")?, "QUEUED;[1 2];nil;1;1-1");
    assert_eq!([blocked.read()?, blocked.read()?, reader.read()?], ["[jobs a]", "1", "[[s [[1-1 [f v]]]]]"]);
    site.await_counts(4, 0)?;
    ensure!(!site.logs().contains("hidden-word"));
    Ok(())
}

#[test]
fn writers_and_subscribers_of_different_sidecars_notice_nothing() -> Result<()> {
    let all = ["redis-6.0", "redis-7.0", "redis-5.0", "redis-6.2", "redis-8.2", "valkey-9.1"];
    for release in tier::rows(&all[..2], &all)? {
        let mut site = Site::start(release, &["--min-replicas-to-write", "1"], "")?;
        let [mut writer, mut subscriber, mut worker] =
            [0, 1, 1].map(|link| Raw::connect(site.links[link]).unwrap());
        wait_for(SYNC_TIME_MAX, || Ok((writer.ask("SET n 0")? == "OK").then_some(())))?
            .context("no replica")?;
        subscriber.ask("SUBSCRIBE news")?;
        let is_over = AtomicBool::new(false);
        let receive = |next: &mut dyn FnMut() -> Result<String>, prefix: &str| {
            for number in 1.. {
                match next()? {
                    last if last.ends_with(" end]") => return Ok(()),
                    received => {
                        ensure!(received == format!("[{prefix} {number}]"), "{received} instead of {number}")
                    }
                }
            }
            Ok(())
        };
        let results = thread::scope(|scope| {
            let writes = scope.spawn(|| {
                for number in (1..).take_while(|_| !is_over.load(Relaxed)) {
                    let replies = writer.ask(&format!("INCR n;PUBLISH news {number};RPUSH jobs {number}"))?;
                    ensure!(replies.starts_with(&format!("{number};1;")), "{replies} instead of {number}");
                    thread::sleep(Duration::from_millis(1));
                }
                writer.ask("PUBLISH news end;RPUSH jobs end").map(drop)
            });
            let messages = scope.spawn(|| receive(&mut || subscriber.read(), "message news"));
            let jobs = scope.spawn(|| receive(&mut || worker.ask("BLPOP jobs 20"), "jobs"));
            let moved =
                (0..4).try_for_each(|_| site.await_sidecars().and_then(|()| site.switch_over().map(drop)));
            is_over.store(true, Relaxed);
            [writes, messages, jobs].into_iter().try_for_each(|client| client.join().unwrap()).and(moved)
        });
        results.with_context(|| format!("{release}\n{}", site.logs()))?;
        site.await_counts(12, 0).context(release)?;
    }
    Ok(())
}

#[test]
fn other_clients_are_disconnected_before_they_get_an_error() -> Result<()> {
    for release in ["redis-6.2", "redis-8.0"] {
        let mut site = Site::start(release, &[], "carry = false")?;
        let direct = site.servers[0].port();
        let mut clients = [direct, direct, direct, site.links[0]].map(|port| Raw::connect(port).unwrap());
        clients[0].send("BLPOP jobs 0")?;
        clients[1].send("XREAD BLOCK 0 STREAMS s $")?;
        clients[2].ask("SUBSCRIBE news")?;
        clients[3].ask("GET k")?;
        await_blocked(&site, 2)?;
        let mut writer = Raw::connect(direct)?;
        let writes = thread::spawn(move || (1..).map_while(|_| writer.ask("INCR n").ok()).last());
        // That client waits in the pause. This one writes only once the server has been demoted.
        let mut latecomer = Raw::connect(direct)?;
        let late_reply = thread::spawn(move || {
            while latecomer.ask("ROLE").ok()?.starts_with("[master") {}
            latecomer.ask("INCR n").ok()
        });
        site.switch_over()?;
        ensure!(clients.iter_mut().all(Raw::is_closed), "{release}");
        assert_eq!(late_reply.join().unwrap(), None, "{release}");
        ensure!(Raw::connect(direct)?.ask("INCR n")?.contains("read only"), "{release}");
        assert_eq!(writes.join().unwrap(), Some(Raw::connect(site.links[1])?.ask("GET n")?), "{release}");
    }
    Ok(())
}

#[test]
fn clients_of_a_master_that_was_replaced_without_notice_are_disconnected() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    for kills in [false, true] {
        let mut clients = site.links.map(|link| Raw::connect(link).unwrap());
        clients.iter_mut().try_for_each(|client| client.ask("INCR n").map(drop))?;
        match kills {
            true => site.servers[0].kill9()?,
            false => site.servers[0].replicate_from(site.servers[1].port())?,
        }
        Raw::connect(site.servers[1].port())?.ask("REPLICAOF NO ONE")?;
        site.servers.swap(0, 1);
        // A new client must not make the sidecar overlook the earlier ones.
        assert_eq!(Raw::connect(site.links[0])?.ask("SET k 1")?, "OK");
        ensure!(clients.iter_mut().all(Raw::is_closed));
    }
    assert_eq!(site.count("carried")?, 0.0);
    Ok(())
}

#[test]
fn an_update_of_the_sidecar_cuts_no_client() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("SELECT 1;INCR n")?;
    let successor = site.sidecars[0].replace_by_signal()?;
    let mut master = Raw::connect(site.servers[0].port())?;
    wait_for(SYNC_TIME_MAX, || {
        Ok(master.ask("PUBSUB NUMSUB __segue__:hold")?.ends_with(" 3]").then_some(()))
    })?
    .context("no successor")?;
    site.switch_over()?;
    assert_eq!(client.ask("INCR n")?, "2");
    drop(client);
    wait_for(SYNC_TIME_MAX, || Ok((!site.sidecars[0].is_running()?).then_some(())))?
        .context("the old process stays")?;
    assert_eq!(Raw::connect(site.links[0])?.ask("SELECT 1;INCR n")?, "OK;3");
    drop(successor);
    Ok(())
}

#[test]
fn a_sidecar_at_rest_opens_no_connection_and_causes_no_error() -> Result<()> {
    let site = Site::start("redis-6.2", &[], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("GET k")?;
    site.await_sidecars()?;
    thread::sleep(Duration::from_secs(1));
    client.ask("CONFIG RESETSTAT")?;
    // Long enough for the slowest poll.
    thread::sleep(Duration::from_secs(11));
    let stats = client.ask("INFO stats")?;
    ensure!(
        stats.contains("total_connections_received:0\r") && stats.contains("total_error_replies:0\r"),
        "{stats}"
    );
    Ok(())
}

#[test]
fn a_burst_of_clients_costs_the_master_one_connection_each() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    site.await_sidecars()?;
    let connected = || site.servers[0].info("clients")?.number("connected_clients");
    let before = connected()?;
    let mut clients = [0; 200].map(|_| Raw::connect(site.links[0]).unwrap());
    clients.iter_mut().try_for_each(|client| client.ask("PING").map(drop))?;
    // Each of the sidecar's threads may keep a connection for its queries.
    let extra = (connected()? - before).saturating_sub(200);
    ensure!(extra <= thread::available_parallelism()?.get() as u64 + 4, "{extra} more connections");
    Ok(())
}

#[test]
fn a_value_larger_than_any_buffer_streams_through_and_a_replica_is_translated() -> Result<()> {
    let site = Site::start("redis-8.0", &[], "")?;
    let (mut client, value) = (Raw::connect(site.links[0])?, "v".repeat(32 << 20));
    // The client sends everything before it reads.
    ensure!(
        client.ask(&format!("SET k {value};GET k;BLPOP none 0.01;SET l {value};DEL l"))?
            == format!("OK;{value};nil;OK;1")
    );
    let replica = Server::start(&Store::want("redis-6.0")?, Options::new())?;
    replica.replicate_from(site.links[0]).and_then(|()| replica.await_link_up())?;
    assert_eq!(Raw::connect(replica.port())?.ask("STRLEN k")?, value.len().to_string());
    Ok(())
}

#[test]
fn an_interrupted_hand_over_leaves_no_writable_or_paused_replica() -> Result<()> {
    interrupt_hand_over(|hand_over, _| hand_over.kill().map(drop))?;
    // This closes the guard's connection too.
    interrupt_hand_over(|_, old| Raw::connect(old.port())?.ask("CLIENT KILL TYPE normal").map(drop))
}

fn interrupt_hand_over(interrupt: fn(&mut ChildProcess, &Server) -> Result<()>) -> Result<()> {
    // The new master waits in vain for a second replica, which leaves time to interrupt.
    let site = Site::start("redis-7.0", &["--min-replicas-to-write", "2"], "")?;
    let [old, new] = &site.servers;
    let mut hand_over = Command::new(env!("CARGO_BIN_EXE_segue"));
    let mut hand_over = ChildProcess::spawn(hand_over.args([
        "hand-over",
        "--store",
        &old.address(),
        "--to",
        &new.address(),
    ]))?;
    let is_read_only =
        |value| Ok((old.info("replication")?.get("slave_read_only") == Some(value)).then_some(()));
    wait_for(SYNC_TIME_MAX, || is_read_only("0"))?.context("writes are never postponed")?;
    interrupt(&mut hand_over, old)?;
    ensure!(Raw::connect(old.port())?.ask("SET k 1")?.contains("read only"));
    Ok(())
}
