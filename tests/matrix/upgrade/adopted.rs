//! Tests master changes made by an operator or a Sentinel during an upgrade.

use anyhow::{Result, ensure};
use redis::Connection;
use segue_lab::{client, command};

use super::{
    assert_nothing_lost, await_condition, is_master,
    lab::{Lab, NODES, Plan},
};

/// Timeout of a `FAILOVER`, in milliseconds.
const FAILOVER_MS: u32 = 60_000;

/// Switches masters using only commands that every release supports. The old master refuses writes while the replicas catch up.
pub fn move_master_manually(lab: &Lab, from: usize, to: usize) -> Result<()> {
    let mut old = client::connect(lab.stores[from].port)?;
    let mut deny =
        |replicas: usize| command!("CONFIG", "SET", "min-replicas-to-write", replicas).exec(&mut old);
    deny(NODES.len())?;
    await_condition("all replicas have the old master's offset", || {
        let info = lab.replication(from)?;
        let offset = info.get("master_repl_offset").unwrap_or_default();
        let has = |replica: usize| {
            let line = info.get(&format!("slave{replica}")).unwrap_or_default();
            line.contains(",state=online,") && line.contains(&format!(",offset={offset},"))
        };
        Ok((0..NODES.len() - 1).all(has))
    })?;
    follow(&mut client::connect(lab.stores[from].port)?, "127.0.0.1", &lab.stores[to].link.to_string())?;
    follow(&mut client::connect(lab.stores[to].port)?, "NO", "ONE")?;
    deny(0)?;
    Ok(())
}

fn follow(store: &mut Connection, host: &str, port: &str) -> Result<()> {
    Ok(command!("REPLICAOF", host, port).exec(store)?)
}

/// Waits until `to` is master and all other servers replicate from it.
pub fn await_adopted(lab: &Lab, to: usize) -> Result<()> {
    let link = lab.stores[to].link.to_string();
    await_condition("all follow the new master", || {
        for store in (0..NODES.len()).filter(|store| *store != to) {
            let info = lab.replication(store)?;
            let follows = info.get("master_port") == Some(&*link);
            if !follows || info.get("master_link_status") != Some("up") {
                return Ok(false);
            }
        }
        is_master(lab, to)
    })
}

#[test]
fn an_upgrade_continues_with_a_master_that_an_operator_promoted() -> Result<()> {
    let lab =
        Lab::start(&Plan { upgrade: "hold_before_master = true", ..Plan::new("redis-7.0", "redis-8.0") })?;
    let writers = lab.write()?;
    lab.start_upgrade(1, "redis-8.0")?;
    lab.await_status("at the barrier", |status| status["transaction"]["paused"]["cause"] == "barrier")?;
    move_master_manually(&lab, 0, 1)?;
    await_adopted(&lab, 1)?;
    lab.command(2, &["resume"])?;
    lab.await_phase("upgraded")?;
    ensure!(lab.await_in_sync()? == 1, "another node became master");

    // All servers are of the same release now, so that a client library or an operator can use FAILOVER.
    let to = ["127.0.0.1".to_owned(), lab.stores[2].port.to_string()];
    await_condition("the master accepts the FAILOVER", || {
        // The master refuses until it sees the target as online, which takes the target's first acknowledgement.
        command!("FAILOVER", "TO", &to, "TIMEOUT", FAILOVER_MS)
            .exec(&mut client::connect(lab.stores[1].port)?)?;
        Ok(true)
    })?;
    await_condition("the FAILOVER's target is master", || is_master(&lab, 2))?;
    await_adopted(&lab, 2)?;
    lab.command(0, &["finalize"])?;
    lab.await_phase("done")?;
    ensure!(assert_nothing_lost(&lab, writers)? == 2, "another node became master");
    Ok(())
}
