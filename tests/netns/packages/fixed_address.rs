//! Tests a master and its replicas without Sentinel, with a client that knows only the master's address.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
};

use segue_lab::cluster::HANG_TIME;

use super::{
    laptop::{DEPLOY, Site},
    *,
};

fn connect_to(address: SocketAddr) -> redis::RedisResult<redis::Connection> {
    redis::Client::open(format!("redis://{address}"))?.get_connection()
}

/// Statistics of a client that increments a counter, and reconnects whenever its connection is closed.
#[derive(Default)]
struct Client {
    closed: AtomicU64,
    longest_wait_ms: AtomicU64,
    is_over: AtomicBool,
}

impl Client {
    /// Increments the counter until stopped. Fails on any error reply, or if the value reveals a lost or duplicated write.
    fn count(&self, address: SocketAddr) -> Result<u64> {
        let connect = || connect_to(address);
        let (mut connection, mut count, mut answered) = (connect()?, 0, Instant::now());
        while !self.is_over.load(Relaxed) {
            match redis::cmd("INCR").arg("n").query::<u64>(&mut connection) {
                Ok(next) => {
                    ensure!(next == count + 1, "{next} follows {count}");
                    self.longest_wait_ms.fetch_max(answered.elapsed().as_millis().try_into()?, Relaxed);
                    (count, answered) = (next, Instant::now());
                }
                Err(error) if error.is_io_error() => {
                    self.closed.fetch_add(1, Relaxed);
                    connection = connect()?;
                }
                Err(error) => return Err(error.into()),
            }
            thread::sleep(Duration::from_millis(5));
        }
        Ok(count)
    }

    /// Checks what the client has seen since the last call.
    fn assert_served(&self, phase: &str) -> Result<()> {
        let (closed, wait) =
            (self.closed.swap(0, Relaxed), Duration::from_millis(self.longest_wait_ms.swap(0, Relaxed)));
        println!("{phase}: {closed} closed connections, longest wait {wait:?}");
        ensure!(closed <= 1, "{phase}: {closed} connections were closed");
        ensure!(wait < HANG_TIME, "{phase}: the client has waited {wait:?}");
        Ok(())
    }
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_client_with_a_fixed_address_hardly_notices_an_upgrade_and_a_rollback() -> Result<()> {
    let site = Site::start()?;
    let [master, _replica, witness] = &site.machines[..] else { unreachable!("three hosts were asked for") };
    for machine in &site.machines {
        machine.run("systemctl disable --now redis-sentinel")?;
    }
    witness.run("systemctl disable --now redis-server")?;
    let client = Client::default();
    let journey = || {
        site.expect(
            &format!("{DEPLOY} --witness {}", witness.host.ipv4()),
            0,
            &["the master's address keeps working", "ready:"],
        )?;
        client.assert_served("deploy")?;
        site.expect("segue upgrade plan --to redis-8.0", 0, &["its address keeps working"])?;
        // Its config lacks `return_master`.
        witness.segue("upgrade start --to redis-8.0 --wait --timeout 5m")?;
        ensure!(master.is_master(), "the role has not returned");
        client.assert_served("upgrade")?;
        site.expect("segue upgrade rollback --wait --timeout 5m", 0, &[])?;
        ensure!(master.is_master(), "the role has not returned");
        client.assert_served("rollback")?;
        site.expect("segue remove", 0, &["Segue is removed"])?;
        client.assert_served("remove")
    };
    let count = thread::scope(|scope| {
        let counter = scope.spawn(|| site.clients.enter(|| client.count(master.host.address(STORE_PORT))));
        let done = journey();
        client.is_over.store(true, Relaxed);
        counter.join().unwrap().and_then(|count| done.map(|()| count))
    })?;
    assert_eq!(master.run("redis-cli get n")?, format!("{count}\n"));
    Ok(())
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_client_that_has_reached_the_replica_reconnects_when_the_sidecar_returns() -> Result<()> {
    let site = Site::start()?;
    for machine in &site.machines {
        machine.run("systemctl disable --now redis-sentinel")?;
    }
    let home = &site.machines[0];
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue upgrade start --to redis-8.0", 0, &[])?;
    let has_left =
        || Ok((home.run("redis-cli role | head -n 1").is_ok_and(|role| role == "slave\n")).then_some(()));
    wait_for(WHOLE_TIME_MAX, has_left)?.context("the role stays")?;
    site.expect("segue upgrade pause", 0, &[])?;
    home.run("systemctl stop segue && systemctl start redis-server")?;

    let connect = || site.clients.enter(|| Ok(connect_to(home.host.address(STORE_PORT))?));
    let write = |connection: &mut redis::Connection| redis::cmd("INCR").arg("n").exec(connection);
    let mut stranded = wait_for(SETTLE_TIME_MAX, || Ok(connect().ok()))?.context("the replica is down")?;
    ensure!(write(&mut stranded).is_err_and(|error| error.code() == Some("READONLY")));
    home.run("systemctl start segue")?;
    let is_closed = || Ok(write(&mut stranded).is_err_and(|error| error.is_io_error()).then_some(()));
    wait_for(SETTLE_TIME_MAX, is_closed)?.context("the client stays on the replica")?;
    Ok(write(&mut connect()?)?)
}

#[test]
#[ignore = "too long for every change: boots four Debian hosts"]
fn a_node_does_not_leave_while_a_replaced_sidecar_carries_a_client() -> Result<()> {
    let site = Site::start()?;
    for machine in &site.machines {
        machine.run("systemctl disable --now redis-sentinel")?;
    }
    let home = &site.machines[0];
    let address = home.host.address(STORE_PORT);
    site.expect(DEPLOY, 0, &["ready:"])?;
    // An upgrade whose master role has not returned leaves this state.
    site.expect("segue hand-over --to db2", 0, &[])?;
    home.run(&format!(
        r#"echo '["{address}"]' >/var/lib/segue/fixed-address.json && systemctl restart segue"#
    ))?;
    let write = |connection: &mut redis::Connection| redis::cmd("INCR").arg("n").exec(connection);
    let connect = || {
        let mut connection = site.clients.enter(|| Ok(connect_to(address)?))?;
        Ok(write(&mut connection).is_ok().then_some(connection))
    };
    let mut carried = wait_for(SETTLE_TIME_MAX, connect)?.context("the address isn't served")?;

    let main_pid = || home.run("systemctl show --property MainPID segue");
    let replaced = main_pid()?;
    home.run("systemctl kill --kill-who=main --signal=SIGUSR2 segue")?;
    let is_unlisted = || {
        let status = home.segue("status --json")?;
        Ok((main_pid()? != replaced && !status.contains(&format!("{}:", site.clients.ipv4()))).then_some(()))
    };
    wait_for(SETTLE_TIME_MAX, is_unlisted)?.context("the sidecar isn't replaced")?;
    write(&mut carried)?;

    let refusal = home.segue("leave").err().context("the node has left")?.to_string();
    ensure!(refusal.contains("these clients reach the master"), "{refusal}");
    ensure!(refusal.contains(&format!("{}:", site.clients.ipv4())), "{refusal}");
    drop(carried);
    home.segue("leave").map(drop)
}
