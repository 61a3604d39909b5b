//! Tests server-local state that must keep its meaning on the new master.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    port,
    server::{Options, SYNC_TIME_MAX, Server},
    sidecar::Config,
    stores::Store,
    test_ca::TestCa,
};

use super::{
    site::{Raw, Site},
    switchover::await_blocked,
};

#[test]
fn waitaof_confirms_no_write_that_was_never_synced() -> Result<()> {
    let mut site = Site::start("redis-8.0", &["--appendonly", "yes", "--appendfsync", "no"], "")?;
    let has_files = || Ok((!site.servers[1].rewrites_aof()?).then_some(()));
    wait_for(SYNC_TIME_MAX, has_files)?.context("the replica rewrites its files")?;
    let mut client = Raw::connect(site.links[0])?;
    assert_eq!(client.ask("INCR n;WAITAOF 1 0 100")?, "1;[0 0]");
    site.carry_over()?;
    assert_eq!(client.ask("WAITAOF 1 0 100")?, "[0 0]");
    Ok(())
}

#[test]
fn sessions_that_wait_for_something_are_carried() -> Result<()> {
    let mut site = Site::start("redis-8.0", &[], "")?;
    let [mut waiter, mut popper, mut queuer, mut client] =
        [0; 4].map(|_| Raw::connect(site.links[0]).unwrap());
    for subscriber in [&mut popper, &mut queuer] {
        subscriber.ask("HELLO 3;SUBSCRIBE news")?;
    }
    waiter.ask("INCR n")?;
    waiter.send("WAIT 2 0")?;
    popper.send("BLPOP jobs 0")?;
    queuer.ask("MULTI;INCR n")?;
    await_blocked(&site, 2)?;
    site.carry_over()?;

    assert_eq!(client.ask("PUBLISH news hello;RPUSH jobs a")?, "2;1");
    assert_eq!([popper.read()?, popper.read()?], ["message news hello", "[jobs a]"]);
    assert_eq!([queuer.read()?, queuer.ask("EXEC")?], ["message news hello", "[2]"]);
    let second_replica = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    second_replica.replicate_from(site.servers[0].port())?;
    assert_eq!(waiter.read()?, "2");
    site.await_counts(4, 0)
}

#[test]
fn keyspace_events_continue() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let [mut client, mut subscriber] = site.links.map(|link| Raw::connect(link).unwrap());
    client.ask("CONFIG SET notify-keyspace-events E$")?;
    subscriber.ask("SUBSCRIBE __keyevent@0__:set")?;
    let printed = site.carry_over()?;
    ensure!(printed.contains("notify-keyspace-events was changed"), "{printed}");
    client.ask("SET k 1")?;
    assert_eq!(subscriber.read()?, "[message __keyevent@0__:set k]");
    Ok(())
}

#[test]
fn a_hand_over_without_carried_clients_leaves_the_settings_and_counts_the_direct_clients() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut clients = [0; 3].map(|_| Raw::connect(site.servers[0].port()).unwrap());
    clients[0].ask("CONFIG SET notify-keyspace-events E$;GET k")?;
    clients[1].ask("SUBSCRIBE news")?;
    clients[2].ask("INCR n")?;
    let printed = site.carry_over()?;
    ensure!(printed.contains("3 direct clients were disconnected"), "{printed}");
    ensure!(printed.contains(r#"notify-keyspace-events is "$E" on the master"#), "{printed}");
    assert_eq!(
        Raw::connect(site.servers[0].port())?.ask("CONFIG GET notify-keyspace-events")?,
        "[notify-keyspace-events ]"
    );
    Ok(())
}

#[test]
fn scripts_outlast_the_sidecar_and_are_fetched_where_the_master_shows_them() -> Result<()> {
    let mut site = Site::start("valkey-8.1", &[], "")?;
    let through_link = Raw::connect(site.links[0])?.ask("SCRIPT LOAD return(1)")?;
    let direct = Raw::connect(site.servers[0].port())?.ask("SCRIPT LOAD return(2)")?;
    site.sidecars[0].restart()?;
    let mut client = Raw::connect(site.links[0])?;
    assert_eq!(client.ask(&format!("EVALSHA {direct} 0"))?, "2");
    site.carry_over()?;
    assert_eq!(client.ask(&format!("EVALSHA {through_link} 0;EVALSHA {direct} 0"))?, "1;2");
    Ok(())
}

#[test]
fn sessions_are_carried_with_tls_on_both_sides() -> Result<()> {
    let authority = TestCa::new("carried")?;
    let (certificate, [first, second, tls_link, plain_link]) =
        (authority.issue("node")?, port::free_ports()?);
    let mut site = Site::start("redis-8.0", &[], "")?;
    let files = certificate.store_arguments().map(|word| word.trim_start_matches("--").to_owned()).join(" ");
    for (server, port) in site.servers.iter().zip([first, second]) {
        assert_eq!(Raw::connect(server.port())?.ask(&format!("CONFIG SET {files} tls-port {port}"))?, "OK");
    }
    let local = |port: u16| format!("127.0.0.1:{port}");
    let carrying = Config::node("a", local(first)).peer("b", local(second)).link(tls_link, "master");
    site.sidecars[0] = carrying.lines(certificate.sidecar_table()).start()?;
    // Another sidecar speaks TLS for the test's clients.
    let front = Config::node("front", local(tls_link)).link(plain_link, "store").lines("tls = false");
    let _front = front.lines(certificate.sidecar_table()).start()?;

    let [mut client, mut subscriber] = [0; 2].map(|_| Raw::connect(plain_link).unwrap());
    let value = "v".repeat(4 << 20);
    client.ask(&format!("SELECT 1;SET k {value}"))?;
    subscriber.ask("SUBSCRIBE news")?;
    for round in 1..=2 {
        // The replies are unread during the move.
        client.send("GET k;GET k;GET k")?;
        site.carry_over()?;
        ensure!([client.read()?, client.read()?, client.read()?].iter().all(|reply| *reply == value));
        assert_eq!(client.ask(&format!("INCR n;PUBLISH news {round}"))?, format!("{round};1"));
        assert_eq!(subscriber.read()?, format!("[message news {round}]"));
    }
    Ok(())
}
