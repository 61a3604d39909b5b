//! Tests a scripted upgrade, from the initial check to the removal of Segue, and what `explain` reports about other nodes.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    client, command, port,
    sentinel::{self, Sentinel},
    stores::Store,
};

use super::{
    assert_nothing_lost, await_condition,
    lab::{Lab, NODES, Plan},
};

/// Exit code of `segue upgrade … --wait` when the upgrade pauses.
const PAUSED: i32 = 3;

/// Runs a `segue` command with a node's config. Returns its exit code and its combined output.
pub fn segue(lab: &Lab, number: usize, words: &[&str]) -> Result<(i32, String)> {
    let output = lab.nodes[number].sidecar.command(words).output()?;
    let text = [output.stdout, output.stderr].concat();
    Ok((output.status.code().context("segue was killed")?, String::from_utf8(text)?))
}

/// Runs a `segue upgrade` subcommand with `--wait`. Resumes the upgrade if it pauses on a slow machine.
fn run_to_goal(lab: &Lab, words: &[&str]) -> Result<()> {
    let mut ended = segue(lab, 1, &[&["upgrade"], words, &["--wait", "--timeout", "5m"]].concat())?;
    while ended.0 == PAUSED {
        println!("the upgrade is resumed after an unexpected pause: {}", ended.1);
        ended = segue(lab, 1, &["upgrade", "resume", "--wait", "--timeout", "5m"])?;
    }
    ensure!(ended.0 == 0, "segue upgrade {words:?} exited with {}: {}", ended.0, ended.1);
    Ok(())
}

#[test]
fn after_an_upgrade_the_stores_leave_their_sidecars_without_a_full_sync() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    for number in 0..NODES.len() {
        let (exit, text) = segue(&lab, number, &["check", "--live"])?;
        ensure!(exit == 0 && !text.contains("FAILED"), "the check failed with {exit}: {text}");
    }
    let writers = lab.write()?;
    run_to_goal(&lab, &["start", "--to", "redis-8.0"])?;
    let (exit, text) = segue(&lab, 0, &["leave"])?;
    ensure!(exit == 1 && text.contains("is not over (upgraded)"), "leave exited with {exit}: {text}");
    run_to_goal(&lab, &["finalize"])?;

    let master = lab.await_in_sync()?;
    let full_syncs = lab.full_syncs(master)?;
    let (exit, text) = segue(&lab, master, &["leave"])?;
    ensure!(exit == 1 && text.contains("these still replicate through the sidecar"), "{exit}: {text}");
    let port = lab.ports()[master].to_string();
    for number in (0..NODES.len()).filter(|number| *number != master) {
        let (exit, text) = segue(&lab, number, &["leave"])?;
        ensure!(exit == 0 && text.contains("systemctl disable --now segue"), "{exit}: {text}");
        ensure!(lab.replication(number)?.get("master_port") == Some(&port), "{}: {text}", NODES[number]);
    }
    await_condition("the master's sidecar is no longer needed", || {
        Ok(segue(&lab, master, &["leave"])?.0 == 0)
    })?;

    let lab = lab;
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        sidecar.stop()?;
    }
    ensure!(lab.await_in_sync()? == master, "another server is master");
    ensure!(lab.full_syncs(master)? == full_syncs, "a server needed a full sync");
    assert_nothing_lost(&lab, writers).map(drop)
}

/// The Sentinels monitor the master through its sidecar, as `docs/upgrade.md` requires for explicit links. The commands printed by
/// `leave` point them at the servers directly, and failover must still work once the sidecars are gone.
#[test]
fn sentinels_still_replace_the_master_after_the_sidecars_have_left() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-8.0", "redis-8.0"))?;
    for (number, site) in lab.stores.iter().enumerate() {
        let mut store = client::connect(site.port)?;
        command!("CONFIG", "SET", "replica-announce-ip", "127.0.0.1").exec(&mut store)?;
        command!("CONFIG", "SET", "replica-announce-port", site.link).exec(&mut store)?;
        if number > 0 {
            command!("CLIENT", "KILL", "TYPE", "master").exec(&mut store)?;
        }
    }
    lab.await_in_sync()?;
    let release = Store::want("redis-8.0")?;
    let master = SocketAddr::from((Ipv4Addr::LOCALHOST, lab.stores[0].link));
    let options = |port| sentinel::Options { port, bind: None, master, down_after_ms: 60_000, user: None };
    let sentinels = port::free_ports::<3>()?.map(|port| Sentinel::start(&release, &options(port)));
    let sentinels = sentinels.into_iter().collect::<Result<Vec<_>>>()?;
    let await_known = || {
        await_condition("the Sentinels know each other and two replicas", || {
            Ok(sentinels.iter().all(|sentinel| sentinel.knows(2, 2)))
        })
    };
    await_known()?;
    let (exit, text) = segue(&lab, 1, &["check", "--live"])?;
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(exit == 0 && words.contains("leads to the server of n1"), "the check failed with {exit}: {text}");

    // Each server learns to announce itself, and only then do the Sentinels learn the new address of the master.
    let mut advice = String::new();
    for (number, site) in lab.stores.iter().enumerate() {
        let (exit, text) = segue(&lab, number, &["leave"])?;
        ensure!(exit == 1 && text.contains("announces the address of its sidecar"), "{exit}: {text}");
        for line in text.lines().filter(|line| line.starts_with("  C")) {
            run_line(line, site.port)?;
        }
        let (exit, text) = segue(&lab, number, &["leave"])?;
        ensure!(
            exit == 1 && !text.contains("announces") && text.contains("SENTINEL MONITOR"),
            "{exit}: {text}"
        );
        advice = text;
    }
    lab.await_in_sync()?;
    // After a split vote, Sentinels wait for twice the failover timeout, which would be six minutes by default.
    let settings = "down-after-milliseconds 3000 failover-timeout 10000";
    for line in advice.lines().filter(|line| line.starts_with("  SENTINEL")) {
        let line = line.replace("QUORUM", "2").replace("OPTION VALUE", settings);
        for sentinel in &sentinels {
            run_line(&line, sentinel.port())?;
        }
    }
    await_known()?;
    for number in [1, 2, 0] {
        await_condition("a node leaves", || {
            let (exit, text) = segue(&lab, number, &["leave"])?;
            println!("{exit}: {text}");
            Ok(exit == 0)
        })?;
    }
    for sidecar in lab.nodes.iter().map(|node| &node.sidecar) {
        sidecar.stop()?;
    }
    lab.await_in_sync()?;
    ensure!(lab.stores[0].kill(), "the server was not running");
    await_condition("the Sentinels replace the master", || Ok(lab.master_of(&[1, 2]).is_ok()))?;
    let port = lab.ports()[lab.master_of(&[1, 2])?];
    await_condition("all Sentinels name the new master", || {
        Ok(sentinels.iter().all(|sentinel| sentinel.master().is_ok_and(|named| named.port() == port)))
    })
}

/// Runs a suggested command, minus any trailing comment, on the server or Sentinel at `port`.
fn run_line(line: &str, port: u16) -> Result<()> {
    let words: Vec<&str> = line.split('#').next().unwrap_or_default().split_whitespace().collect();
    let (name, arguments) = words.split_first().context("an empty line")?;
    redis::cmd(name).arg(arguments).exec(&mut client::connect(port)?).with_context(|| line.to_owned())
}

#[test]
fn every_sidecar_explains_what_the_masters_sidecar_refuses_and_stores_that_follow_each_other() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let await_explained = |part: &str| {
        await_condition(&format!("every sidecar explains: {part}"), || {
            for number in 0..NODES.len() {
                let (_, text) = segue(&lab, number, &["upgrade", "explain"])?;
                if !text.contains(part) {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    };
    let (_, text) = segue(&lab, 0, &["translate", "redis-6.0"])?;
    ensure!(text.contains("redis-6.0"), "{text}");
    command!("FUNCTION", "LOAD", "#!lua name=mylib\nredis.register_function('f', function() return 1 end)")
        .exec(&mut client::connect(lab.ports()[0])?)?;
    await_explained("The sidecar of n1 refuses links of n")?;

    segue(&lab, 0, &["translate", "auto"])?;
    let link = lab.stores[1].link;
    command!("REPLICAOF", "127.0.0.1", link).exec(&mut client::connect(lab.ports()[0])?)?;
    await_explained("The servers of n1, n2 replicate from each other in a ring")
}

#[test]
fn a_client_of_a_replaced_sidecar_keeps_its_node_from_leaving() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-8.0", "redis-8.0"))?;
    let mut client = client::connect(lab.stores[1].link)?;
    command!("GET", "key").exec(&mut client)?;
    let _successor = lab.nodes[1].sidecar.replace_by_signal()?;

    let (exit, text) = segue(&lab, 1, &["leave"])?;
    ensure!(exit == 1 && text.contains("these clients still connect through"), "{exit}: {text}");
    command!("GET", "key").exec(&mut client)?;
    drop(client);
    await_condition("the sidecar is no longer needed", || Ok(segue(&lab, 1, &["leave"])?.0 == 0))
}

#[test]
fn a_toggle_for_all_nodes_is_judged_by_the_current_releases_and_fails_for_a_direct_link() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    run_to_goal(&lab, &["start", "--to", "redis-8.0"])?;
    let master = lab.await_in_sync()?;
    // Each replica has last queried the other one before that was upgraded, if at all.
    for mode in ["off", "shadow:redis-6.2"] {
        let (exit, text) = segue(&lab, master, &["translate", mode, "--all", "--for", "1h"])?;
        ensure!(exit == 0 && text.contains("applies to all nodes"), "{mode}: {text}");
        ensure!(text.contains("2 replication links have this mode"), "{mode}: {text}");
    }
    let (_, audit) = segue(&lab, master, &["audit"])?;
    ensure!(audit.contains("replaced") && !audit.contains("expired"), "{audit}");

    segue(&lab, master, &["translate", "auto", "--all"])?;
    run_to_goal(&lab, &["finalize"])?;
    let replica = (master + 1) % NODES.len();
    command!("REPLICAOF", "127.0.0.1", lab.ports()[master])
        .exec(&mut client::connect(lab.ports()[replica])?)?;
    await_condition("a direct link", || Ok(segue(&lab, master, &["status"])?.1.contains("direct")))?;
    let (exit, text) = segue(&lab, master, &["translate", "redis-7.0", "--all"])?;
    ensure!(exit == 1 && text.contains("bypasses the sidecars") && text.contains("replicate from"), "{text}");
    Ok(())
}
