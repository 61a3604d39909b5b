//! Tests switchovers of servers monitored by Sentinel.

use std::{
    future::poll_fn,
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    task::Poll,
};

use segue::{
    config::{Credentials, Secret},
    stores::driver::RoleListener,
};
use segue_lab::{
    port,
    sentinel::{self, Sentinel},
    test_ca::TestCa,
};

use super::{proxy::Fate, *};

/// A stand-in for a sidecar that does nothing when its server becomes master.
struct NoHook;

#[async_trait]
impl RoleListener for NoHook {
    fn is_interested(&self) -> bool {
        false
    }

    async fn promoted(&self, _known_as: Option<segue::config::StoreAddress>) {}
}

fn address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Starts a site's Sentinels with extra config lines, and waits until they have discovered each other.
fn start_sentinels(site: &Site, release: &str, lines: &[String]) -> Result<Vec<Sentinel>> {
    let (store, master) = (Store::want(release)?, address(site.dials[0]));
    let start = |lines: &String| {
        let port = port::free()?;
        let options = sentinel::Options { port, bind: None, master, down_after_ms: 30_000, user: None };
        Sentinel::start_with(&store, &options, lines)
    };
    let sentinels = lines.iter().map(start).collect::<Result<Vec<_>>>()?;
    let linked: usize =
        site.stores[0].info("replication")?.get("connected_slaves").unwrap_or_default().parse()?;
    let replicas = linked + lines[0].matches("known-replica").count();
    let know = || sentinels.iter().all(|sentinel| sentinel.knows(lines.len() - 1, replicas));
    let logs = || sentinels.iter().map(Sentinel::log_text).collect::<Vec<_>>().join("\n");
    wait_for(SYNC_TIME_MAX, || Ok(know().then_some(())))?.with_context(logs)?;
    Ok(sentinels)
}

/// Switches over and back, and checks that every Sentinel reports the new master by the time the driver returns.
fn assert_sentinels_follow(stores: [&str; 2], count: usize) -> Result<()> {
    let site = Site::start(stores, true)?;
    let sentinels = start_sentinels(&site, stores[0], &vec![String::new(); count])?;
    assert_sentinels_follow_on(&site, sentinels)
}

fn assert_sentinels_follow_on(site: &Site, mut sentinels: Vec<Sentinel>) -> Result<()> {
    let count = sentinels.len();
    let logs = || sentinels.iter().map(Sentinel::log_text).collect::<Vec<_>>().join("\n");
    let moves = async {
        for to in [1, 0] {
            let moved = site.drivers[1 - to].switch_over(&site.to(to), &Wanted(true)).await;
            let moved = moved.map_err(|error| anyhow::anyhow!("{error}\n{}\n{}", logs(), site.logs()))?;
            ensure!(moved.notes.is_empty(), "{:?}\n{}", moved.notes, logs());
            for sentinel in &sentinels {
                let named = sentinel.master()?;
                ensure!(
                    named.port() == site.dials[to],
                    "a Sentinel names {named} after the move\n{}",
                    logs()
                );
            }
            assert_only_informed(&sentinels)?;
            site.await_follows(1 - to)?;
        }
        Ok(())
    };
    let [first, second] = &site.drivers;
    site.runtime.block_on(async {
        tokio::select! {
            () = first.watch_managers(&NoHook) => bail!("the driver stopped watching"),
            () = second.watch_managers(&NoHook) => bail!("the driver stopped watching"),
            moved = moves => moved,
        }
    })?;
    let Some(mut last) = sentinels.pop().filter(|_| count > 1) else { return Ok(()) };
    last.kill9()?;
    let is_missed = async {
        while first.silent_manager(None).is_none() {
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    };
    let is_missed = async { tokio::time::timeout(SYNC_TIME_MAX, is_missed).await };
    site.listen_during(0, is_missed)?.context("nobody misses a Sentinel")
}

/// Checks that no Sentinel has started a failover, or has gained a peer in its memory or its config file.
fn assert_only_informed(sentinels: &[Sentinel]) -> Result<()> {
    let peers = sentinels.len() - 1;
    for sentinel in sentinels {
        let (log, config) = (sentinel.log_text(), std::fs::read_to_string(sentinel.config())?);
        ensure!(!log.contains("+try-failover"), "{log}");
        ensure!(sentinel.field("num-other-sentinels")? == Some(peers.to_string()), "{log}");
        ensure!(config.matches("known-sentinel").count() == peers, "{config}");
    }
    Ok(())
}

impl Site {
    /// Starts another replica of the first server.
    fn third(&self, priority: &str) -> Result<Server> {
        let options = Options::new().arguments(&["--replica-priority", priority]);
        let third = Server::start(self.stores[0].store(), options)?;
        third.replicate_from(self.dials[0])?;
        third.await_link_up()?;
        Ok(third)
    }

    /// Applies ACL rules to the sidecar's user on both servers.
    fn grant(&self, rules: &str) -> Result<()> {
        let set = command!("ACL", "SETUSER", "segue", Vec::from_iter(rules.split(' ')));
        self.stores.iter().try_for_each(|store| Ok(set.exec(&mut store.client()?)?))
    }

    /// Creates the sidecar's user, and makes the drivers authenticate as that user.
    fn log_in(&mut self, rules: &str, password: &str) -> Result<()> {
        self.grant(rules)?;
        let file = self.folders[0].path().join("password");
        std::fs::write(&file, password)?;
        let login = format!("username = \"segue\"\npassword_file = {file:?}\n");
        self.drivers = drivers_with_login(self.seen_at, &self.folders, &login)?;
        Ok(())
    }

    /// Switches over while the old master's driver listens for Sentinel messages. Retries as long as the driver returns "not yet".
    fn switch_while_listening(&self, to: usize) -> Result<()> {
        let (driver, switch) = (&self.drivers[1 - to], self.to(to));
        let moved = async {
            let mut last = None;
            for _ in 0..TRIES_MAX {
                match driver.switch_over(&switch, &Wanted(true)).await {
                    Ok(_) => return Ok(()),
                    Err(error) => last = Some(error),
                }
                tokio::time::sleep(RETRY_PERIOD).await;
            }
            Err(anyhow::anyhow!("the role does not move: {last:?}\n{}", self.logs()))
        };
        self.listen_during(1 - to, moved)?
    }

    /// Runs a task while a server's driver listens for Sentinel messages.
    fn listen_during<T>(&self, store: usize, task: impl Future<Output = T>) -> Result<T> {
        self.runtime.block_on(async {
            tokio::select! {
                () = self.drivers[store].watch_managers(&NoHook) => bail!("the driver stopped watching"),
                done = task => Ok(done),
            }
        })
    }
}

/// The interrupted requests include the promotion and the notification to the Sentinels.
#[test]
fn sentinels_name_the_new_master_whenever_the_driver_dies() -> Result<()> {
    let (mut site, gate) = Site::start(["redis-8.0", "redis-8.0"], true)?.gated()?;
    let sentinels = start_sentinels(&site, "redis-8.0", &vec![String::new(); 3])?;
    let mut writers = Writers::start(site.ports());
    let mut master = 0;
    for request in crashes::requests(2)? {
        let to = 1 - master;
        await_written(&writers, master)?;
        let switch = site.to(to);
        gate.set(request, Fate::Delivered);
        let was_cut = site.listen_during(master, async {
            tokio::select! {
                _ = site.drivers[master].switch_over(&switch, &Wanted(true)) => false,
                () = gate.cut.notified() => true,
            }
        })?;
        gate.set(0, Fate::Delivered);

        site.drivers = drivers(site.seen_at, &site.folders)?;
        site.switch_while_listening(to).with_context(|| format!("cut off at request {request}"))?;
        for sentinel in &sentinels {
            let named = sentinel.master()?.port();
            ensure!(
                named == site.dials[to],
                "cut off at request {request}, a Sentinel names {named}\n{}",
                sentinel.log_text()
            );
        }
        await_written(&writers, to)?;
        writers.assert_never_two_masters(master, to)?;
        site.await_follows(master)?;
        master = to;
        if !was_cut {
            break;
        }
    }
    writers.assert_nothing_lost(site.stores[master].port())
}

#[test]
fn the_role_moves_back_only_after_a_sentinel_has_finished_its_failover() -> Result<()> {
    let site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    let third =
        Server::start(&Store::want("redis-8.0")?, Options::new().arguments(&["--replica-priority", "0"]))?;
    third.replicate_from(site.stores[0].port())?;
    third.await_link_up()?;
    let lines = format!("sentinel failover-timeout {} 600000\n", sentinel::GROUP);
    let sentinels = start_sentinels(&site, "redis-8.0", &vec![lines; 2])?;
    // The failover lasts until the third store can log in to its new master.
    command!("CONFIG", "SET", "masterauth", "wrong").exec(&mut third.client()?)?;
    command!("SENTINEL", "FAILOVER", sentinel::GROUP).exec(&mut sentinels[0].client()?)?;
    let all_name = |at: usize| {
        sentinels.iter().all(|one| one.master().is_ok_and(|named| named.port() == site.dials[at]))
    };
    wait_for(SYNC_TIME_MAX, || Ok(all_name(1).then_some(())))?.with_context(|| sentinels[0].log_text())?;
    site.stores[0].replicate_from(site.dials[1])?;
    site.await_follows(0)?;
    let early = site.listen_during(1, site.drivers[1].switch_over(&site.to(0), &Wanted(true)))?;
    ensure!(format!("{early:?}").contains("has not finished its failover") && all_name(1), "{early:?}");
    command!("CONFIG", "SET", "masterauth", "").exec(&mut third.client()?)?;
    site.switch_while_listening(0)?;
    ensure!(all_name(0), "{}", sentinels[0].log_text());
    Ok(())
}

/// Uses the ACL user described in `docs/rights.md`.
#[test]
fn the_documented_user_has_all_rights() -> Result<()> {
    let mut site = Site::start(["redis-8.0", "valkey-8.1"], true)?;
    site.log_in(&segue_lab::documented_user("7.0")?, segue_lab::DOCUMENTED_PASSWORD)?;
    assert_sentinels_follow_on(&site, start_sentinels(&site, "redis-8.0", &vec![String::new(); 3])?)?;
    let logs = site.stores.iter().map(Server::log_text).collect::<String>();
    let denied: Vec<redis::Value> = command!("ACL", "LOG").query(&mut site.stores[0].client()?)?;
    ensure!(denied.is_empty(), "the user lacks rights: {denied:#?}\n{logs}");
    Ok(())
}

#[test]
fn sentinels_are_informed_directly_without_the_right_to_publish() -> Result<()> {
    let mut site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    site.log_in("on >pw ~* &* +@all -publish", "pw")?;
    let sentinels = start_sentinels(&site, "redis-8.0", &vec![String::new(); 3])?;
    site.switch_while_listening(1)?;
    let logs = || sentinels.iter().map(Sentinel::log_text).collect::<Vec<_>>().join("\n");
    for sentinel in &sentinels {
        let named = sentinel.master()?.port();
        ensure!(named == site.dials[1], "a Sentinel names {named}\n{}", logs());
    }
    assert_only_informed(&sentinels)
}

/// A sidecar that can't read the Sentinels' hello messages doesn't know their addresses, so it can't notify them directly either.
#[test]
fn the_role_stays_where_sentinels_can_not_be_heard() -> Result<()> {
    let mut site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    site.log_in("on >pw ~* resetchannels +@all", "pw")?;
    let _sentinels = start_sentinels(&site, "redis-8.0", &vec![String::new(); 3])?;
    let driver = &site.drivers[0];
    site.listen_during(0, async {
        let refused = driver.check_supported().await.unwrap_err().to_string();
        ensure!(
            refused.contains("3 Sentinels watch this server, and the sidecar can't hear them")
                && refused.contains("the channel __sentinel__:hello"),
            "the preflight does not name the right: {refused}"
        );
        let moved = driver.switch_over(&site.to(1), &Wanted(true)).await;
        ensure!(moved.is_err() && driver.status().await?.is_master, "the role moved: {moved:?}");
        site.grant("&__sentinel__:hello")?;
        driver.check_supported().await?;
        Ok(())
    })?
}

/// Password-protected Sentinels can only be notified through a published message, which the sidecar's user needs permission to
/// send.
#[test]
fn the_role_stays_where_sentinels_could_not_learn_of_a_new_master() -> Result<()> {
    let mut site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    site.log_in("on >pw ~* &* +@all -publish", "pw")?;
    let sentinels = start_sentinels(&site, "redis-8.0", &vec![String::new(); 2])?;
    for sentinel in &sentinels {
        command!("ACL", "SETUSER", "default", "resetpass", ">secret").exec(&mut sentinel.client()?)?;
    }
    let driver = &site.drivers[0];
    let tried = async {
        let refused = driver.check_supported().await.unwrap_err().to_string();
        let remedy = format!(
            "run ACL SETUSER segue +publish &__sentinel__:hello on 127.0.0.1:{}",
            site.stores[0].port()
        );
        ensure!(refused.contains(&remedy), "the preflight does not name the right: {refused}");
        let refused = driver.switch_over(&site.to(1), &Wanted(true)).await;
        ensure!(matches!(refused, Err(DriverError::NotYet(_))), "the role moved: {refused:?}");
        ensure!(driver.status().await?.is_master, "the role moved, and the Sentinels don't know it");
        site.grant("+publish")?;
        ensure!(driver.check_supported().await?.is_empty(), "something is still missing");
        driver.switch_over(&site.to(1), &Wanted(true)).await?;
        ensure!(
            driver.managers().iter().all(|manager| !manager.names_own_store),
            "Sentinels name the old master"
        );
        Ok(())
    };
    site.listen_during(0, tried)?
}

/// The Sentinel ignores messages sent in its own name, and rejects queries without its password.
#[test]
fn a_single_sentinel_with_a_password_names_the_new_master() -> Result<()> {
    const PASSWORD: &str = "secret of the Sentinel";
    let site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    let sentinels = start_sentinels(&site, "redis-8.0", &[String::new()])?;
    let mut client = sentinels[0].client()?;
    let password = format!(">{PASSWORD}");
    redis::cmd("ACL").arg(&["SETUSER", "default", "resetpass", &password]).exec(&mut client)?;
    let password_file = site.folders[0].path().join("password");
    std::fs::write(&password_file, PASSWORD)?;
    let password = Secret::from_file(&password_file).map_err(anyhow::Error::msg)?;
    let login = Credentials { username: None, password_file, password };
    let driver = &site.drivers[0];
    let tried = async {
        let refused = driver.check_supported().await.unwrap_err().to_string();
        ensure!(refused.contains("set sentinel_password_file in [node]"), "the key is not named: {refused}");
        driver.set_manager_login(Some(&login));
        ensure!(driver.check_supported().await?.is_empty(), "something is still missing");
        driver.switch_over(&site.to(1), &Wanted(true)).await?;
        anyhow::Ok(())
    };
    site.listen_during(0, tried)??;
    let ask = redis::cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(sentinel::GROUP).take();
    let (_, port): (String, u16) = ask.query(&mut client)?;
    ensure!(port == site.dials[1], "the Sentinel names the old master\n{}", sentinels[0].log_text());
    Ok(())
}

#[test]
fn three_sentinels_name_the_new_master() -> Result<()> {
    assert_sentinels_follow(["valkey-8.1", "valkey-9.1"], 3)
}

#[test]
fn sentinels_name_the_new_master_where_all_use_tls() -> Result<()> {
    let authority = TestCa::new("the servers")?;
    let certificate = authority.issue("n1")?;
    let site = Site::start_with_tls(["redis-8.0", "redis-8.0"], &certificate)?;
    let files = certificate.store_arguments();
    let files =
        files.chunks(2).map(|option| format!("{} {}\n", option[0].trim_start_matches('-'), option[1]));
    let files: String = files.collect();
    let lines = port::free_ports::<3>()?.map(|port| format!("tls-port {port}\ntls-replication yes\n{files}"));
    assert_sentinels_follow_on(&site, start_sentinels(&site, "redis-8.0", &lines)?)
}

/// Checks a switchover of servers that announce a hostname. Sentinels resolve it and report the IP address, unless they are
/// configured to announce hostnames too.
fn assert_named_hosts_are_followed(announce_hostnames: &str, count: usize) -> Result<()> {
    let site = Site::start_with(["redis-7.0", "redis-7.0"], true, &["--replica-announce-ip", "localhost"])?;
    let lines = format!("sentinel resolve-hostnames yes\nsentinel announce-hostnames {announce_hostnames}\n");
    assert_sentinels_follow_on(&site, start_sentinels(&site, "redis-7.0", &vec![lines; count])?)
}

#[test]
fn sentinels_name_a_new_master_by_its_address_although_it_announces_a_name() -> Result<()> {
    assert_named_hosts_are_followed("no", 3)?;
    assert_named_hosts_are_followed("no", 1)
}

#[test]
fn sentinels_name_a_new_master_by_the_name_that_it_announces() -> Result<()> {
    assert_named_hosts_are_followed("yes", 3)
}

/// The Sentinel ignores a message published on a server in its own name, so the driver notifies it directly.
#[test]
fn a_single_sentinel_names_the_new_master() -> Result<()> {
    assert_sentinels_follow(["redis-8.0", "redis-8.0"], 1)
}

/// In a failover of its own, the Sentinel would choose the third server, or at least might not choose the successor.
#[test]
fn a_single_sentinel_follows_whatever_the_priorities_are() -> Result<()> {
    for (release, priority) in [("redis-5.0", "1"), ("valkey-9.1", "0")] {
        let site = Site::start_with([release; 2], true, &["--replica-priority", priority])?;
        let third = site.third("1")?;
        assert_sentinels_follow_on(&site, start_sentinels(&site, release, &[String::new()])?)?;
        ensure!(!third.log_text().contains("MASTER MODE enabled"), "{}", third.log_text());
    }
    Ok(())
}

/// The driver is frozen just before it sends the hello, and the Sentinel promotes another server meanwhile.
#[test]
fn a_late_hello_does_not_undo_a_newer_failover() -> Result<()> {
    let site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    let third = site.third("1")?;
    let sentinel = start_sentinels(&site, "redis-8.0", &[String::new()])?.remove(0);
    let names_third = || anyhow::Ok(sentinel.master()?.port() == third.port());
    let (switch, wanted) = (site.to(1), Wanted(true));
    let moved = site.listen_during(0, async {
        let mut moving = pin!(site.drivers[0].switch_over(&switch, &wanted));
        poll_fn(|context| match moving.as_mut().poll(context) {
            Poll::Ready(moved) => Poll::Ready(Err(anyhow::anyhow!("no epoch was reserved: {moved:?}"))),
            Poll::Pending if sentinel.log_text().contains("+new-epoch") => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        })
        .await?;
        command!("SENTINEL", "FAILOVER", sentinel::GROUP).exec(&mut sentinel.client()?)?;
        wait_for(SYNC_TIME_MAX, || Ok(names_third()?.then_some(())))?.with_context(|| sentinel.log_text())?;
        anyhow::Ok(moving.await)
    })??;
    ensure!(moved.is_err() && names_third()?, "{moved:?}\n{}", sentinel.log_text());
    Ok(())
}

/// The replica announces its link only after the preflight, so the Sentinels keep its own port as a second address.
#[test]
fn a_second_address_is_refused_by_the_preflight_and_reset_by_a_switchover() -> Result<()> {
    let site = Site::start(["redis-8.0", "redis-8.0"], false)?;
    let sentinels = start_sentinels(&site, "redis-8.0", &vec![String::new(); 2])?;
    let driver = &site.drivers[0];
    let [old, new] = [site.stores[1].port(), site.dials[1]].map(|port| address(port).to_string());
    let await_replicas = |count: usize| {
        let knows = |sentinel: &Sentinel| -> Result<bool> {
            let replicas: Vec<std::collections::HashMap<String, String>> =
                command!("SENTINEL", "REPLICAS", sentinel::GROUP).query(&mut sentinel.client()?)?;
            Ok(replicas.iter().filter(|replica| !replica["runid"].is_empty()).count() == count)
        };
        for sentinel in &sentinels {
            wait_for(SYNC_TIME_MAX, || Ok(knows(sentinel)?.then_some(())))?
                .with_context(|| sentinel.log_text())?;
        }
        anyhow::Ok(())
    };

    site.listen_during(0, driver.check_supported())??;
    command!("CONFIG", "SET", "replica-announce-port", site.dials[1]).exec(&mut site.stores[1].client()?)?;
    // The setting takes effect when the replica reconnects, which an upgrade would cause.
    await_replicas(1)?;
    command!("CLIENT", "KILL", "TYPE", "master").exec(&mut site.stores[1].client()?)?;
    site.await_follows(1)?;

    await_replicas(2)?;
    let refused = site.listen_during(0, driver.check_supported())?.unwrap_err().to_string();
    ensure!([&*old, &new, "SENTINEL RESET set"].iter().all(|part| refused.contains(part)), "{refused}");
    let moved = site.listen_during(0, driver.switch_over(&site.to(1), &Wanted(true)))?;
    ensure!(matches!(&moved, Err(DriverError::NotYet(why)) if why.contains("was reset")), "{moved:?}");
    let resets = || sentinels.iter().filter(|sentinel| sentinel.log_text().contains("+reset-master")).count();
    ensure!(resets() == 1, "{} Sentinels were reset at once", resets());
    // The second one is reset only when the first has rediscovered the replica.
    let has_recovered = || {
        Ok(sentinels.iter().all(|sentinel| (1..=2).any(|replicas| sentinel.knows(1, replicas))).then_some(()))
    };
    wait_for(SYNC_TIME_MAX, has_recovered)?.context("a Sentinel does not recover from its reset")?;
    site.switch_while_listening(1)?;
    ensure!(resets() == 2, "a Sentinel still knows the second address");
    await_replicas(1)
}

#[test]
fn a_dead_address_that_a_sentinel_remembers_blocks_nothing() -> Result<()> {
    let site = Site::start(["redis-8.0", "redis-8.0"], true)?;
    let lines = format!("sentinel known-replica {} 127.0.0.1 {}\n", sentinel::GROUP, port::free()?);
    let sentinels = start_sentinels(&site, "redis-8.0", &[lines])?;
    site.listen_during(0, site.drivers[0].check_supported())??;
    assert_sentinels_follow_on(&site, sentinels)
}
