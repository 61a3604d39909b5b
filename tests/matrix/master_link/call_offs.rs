//! Tests that a switchover waits for connections that aren't ready, and closes them only on its last attempt.

use anyhow::{Context, Result, ensure};

use super::site::{Raw, Site};

/// Runs a handover with time for only one attempt, and returns the reason that it was cancelled.
fn called_off(site: &Site) -> Result<String> {
    site.await_sidecars()?;
    let error = site.hand_over(&["--timeout", "100ms"]).err().context("the role has moved")?;
    ensure!(site.servers[0].info("replication")?.get("role") == Some("master"));
    Ok(error.to_string().split_whitespace().collect::<Vec<_>>().join(" "))
}

#[test]
fn an_open_watch_calls_the_attempt_off_and_finishes_on_the_old_master() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let mut watcher = Raw::connect(site.links[1])?;
    watcher.ask("WATCH n")?;
    let why = called_off(&site)?;
    ensure!(why.contains("on n1, the connection from 127.0.0.1:") && why.contains("open WATCH"), "{why}");
    assert_eq!(watcher.ask("MULTI;INCR n;EXEC")?, "OK;QUEUED;[1]");
    site.carry_over()?;
    assert_eq!(watcher.ask("INCR n")?, "2");
    site.await_counts(1, 0)
}

#[test]
fn a_login_that_the_successor_refuses_calls_the_attempt_off() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    Raw::connect(site.servers[0].port())?.ask("ACL SETUSER app on >hidden-word ~* +@all")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("AUTH app hidden-word")?;
    let why = called_off(&site)?;
    ensure!(
        why.contains("the new master refuses its AUTH (WRONGPASS)") && !why.contains("hidden-word"),
        "{why}"
    );
    assert_eq!(client.ask("INCR n")?, "1");
    Ok(())
}

#[test]
fn a_subscription_that_the_successor_refuses_restores_the_old_master() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    for (server, channels) in site.servers.iter().zip(["&*", "resetchannels"]) {
        Raw::connect(server.port())?.ask(&format!("ACL SETUSER app on >word ~* {channels} +@all"))?;
    }
    let [mut subscriber, mut other, mut worker, mut client] =
        [0; 4].map(|_| Raw::connect(site.links[0]).unwrap());
    subscriber.ask("AUTH app word;SUBSCRIBE news")?;
    other.ask("SUBSCRIBE news")?;
    worker.send("BLPOP jobs 0")?;
    super::switchover::await_blocked(&site, 1)?;
    let why = called_off(&site)?;
    ensure!(why.contains("refuses its SUBSCRIBE (NOPERM)"), "{why}");
    assert_eq!(client.ask("PUBLISH news hello;RPUSH jobs a")?, "2;1");
    assert_eq!(
        [subscriber.read()?, other.read()?, worker.read()?],
        ["[message news hello]", "[message news hello]", "[jobs a]"]
    );
    Ok(())
}

#[test]
fn the_last_attempt_closes_the_connections_that_are_never_ready() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let [mut client, mut watcher, mut bound] = [0; 3].map(|_| Raw::connect(site.links[0]).unwrap());
    client.ask("INCR n")?;
    watcher.ask("WATCH w")?;
    bound.ask("CLIENT REPLY ON")?;
    let printed = site.carry_over()?;
    ensure!(printed.contains("after 5 attempts"), "{printed}");
    ensure!(watcher.is_closed() && bound.is_closed());
    assert_eq!(client.ask("INCR n")?, "2");
    site.await_counts(1, 2)?;
    let logs = site.logs();
    ensure!(
        logs.contains("it has an open WATCH") && logs.contains("its session can't be restored"),
        "{logs}"
    );
    Ok(())
}

#[test]
fn another_eviction_policy_stops_the_switchover() -> Result<()> {
    let site = Site::start("redis-7.0", &["--maxmemory", "100mb"], "")?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("CONFIG SET maxmemory-policy allkeys-lru")?;
    let why = called_off(&site)?;
    ensure!(why.contains(r#"maxmemory-policy is "allkeys-lru" on the master, but "noeviction" on"#), "{why}");
    assert_eq!(client.ask("INCR n")?, "1");
    Ok(())
}

#[test]
fn a_successor_without_room_for_the_clients_or_the_data_stops_the_switchover() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    Raw::connect(site.servers[1].port())?.ask("CONFIG SET maxclients 30")?;
    let mut clients = [0; 40].map(|_| Raw::connect(site.links[0]).unwrap());
    clients.iter_mut().try_for_each(|client| client.ask("INCR n").map(drop))?;
    let why = called_off(&site)?;
    ensure!(why.contains("maxclients is 30 on"), "{why}");
    Raw::connect(site.servers[1].port())?.ask("CONFIG SET maxclients 10000 maxmemory 1000")?;
    let why = called_off(&site)?;
    ensure!(why.contains("maxmemory is 1000 on"), "{why}");
    Ok(())
}

#[test]
fn a_hand_over_waits_for_a_script_that_keeps_the_master_busy() -> Result<()> {
    const SPIN: &str =
        "local start = redis.call('time')[1] while redis.call('time')[1] - start < 3 do end return 1";
    let mut site = Site::start("redis-7.0", &["--busy-reply-threshold", "10"], "")?;
    site.await_sidecars()?;
    let mut client = redis::Client::open(format!("redis://127.0.0.1:{}", site.links[0]))?.get_connection()?;
    let mut observer = Raw::connect(site.servers[0].port())?;
    let script = std::thread::spawn(move || redis::cmd("EVAL").arg(SPIN).arg(0).query::<u8>(&mut client));
    while !observer.ask("PING")?.contains("BUSY") {}
    site.switch_over()?;
    assert_eq!(script.join().unwrap()?, 1);
    Ok(())
}

#[test]
fn an_interrupted_hand_over_ends_with_a_master() -> Result<()> {
    let site = Site::start("redis-7.0", &[], "")?;
    site.await_sidecars()?;
    let mut client = Raw::connect(site.links[0])?;
    client.ask("WATCH k")?;
    let [from, to] = site.servers.each_ref().map(segue_lab::server::Server::address);
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_segue"));
    command.args(["hand-over", "--store", &from, "--to", &to]).stderr(std::process::Stdio::piped());
    let mut hand_over = command.spawn()?;
    let mut printed = std::io::BufRead::lines(std::io::BufReader::new(hand_over.stderr.take().unwrap()));
    ensure!(printed.next().unwrap()?.contains("open WATCH"));
    std::process::Command::new("kill").arg(hand_over.id().to_string()).status()?;
    ensure!(printed.next().unwrap()?.contains("interrupted"));
    assert_eq!(hand_over.wait()?.code(), Some(1));
    assert_eq!(client.ask("MULTI;INCR n;EXEC")?, "OK;QUEUED;[1]");
    Ok(())
}

#[test]
fn the_master_is_refused_as_its_own_successor() -> Result<()> {
    let mut site = Site::start("redis-7.0", &[], "")?;
    let (master, link) = (site.servers[0].address(), format!("127.0.0.1:{}", site.links[0]));
    let arguments = ["hand-over", "--store", &master, "--to", &link];
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_segue")).args(arguments).output()?;
    ensure!(String::from_utf8(output.stderr)?.contains("leads to the master itself"));
    site.carry_over().map(drop)
}
