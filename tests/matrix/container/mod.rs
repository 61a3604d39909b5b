//! Tests the container subcommands with real servers, but without Kubernetes.

mod histories;
mod modules;
mod originals;
mod pod;
mod prepare;
mod recorded;
mod rescue;
mod sidecar;
mod survey;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    command, port,
    server::{Options, SYNC_TIME_MAX, Server},
    stores::Store,
};

pub use prepare::contents;

fn start(release: &str) -> Result<Server> {
    Server::start(&Store::want(release)?, Options::new().arguments(&["--repl-diskless-sync-delay", "0"]))
}

/// Reserves a sidecar's metrics port together with the next one, which its admin API takes.
fn free_metrics_port() -> Result<u16> {
    port::free_with_one_above(1)
}

/// Runs a `segue` subcommand against a server. Returns whether it succeeded, and its output.
fn segue(command: &str, server: &Server, more: &[&str]) -> Result<(bool, String)> {
    let output = Command::new(env!("CARGO_BIN_EXE_segue"))
        .args([command, "--store", &server.address()])
        .args(more)
        .output()?;
    Ok((output.status.success(), String::from_utf8([output.stderr, output.stdout].concat())?))
}

#[test]
fn a_replica_is_ready_once_it_is_in_sync_or_nobody_can_supply_it() -> Result<()> {
    let (mut master, equal, older) = (start("redis-8.0")?, start("redis-8.0")?, start("redis-7.0")?);
    [&equal, &older].iter().try_for_each(|replica| replica.replicate_from(master.port()))?;
    equal.await_link_up()?;
    ensure!(segue("ready", &master, &[])?.0 && segue("ready", &equal, &[])?.0);
    let (is_ready, reason) = segue("ready", &older, &[])?;
    ensure!(
        !is_ready && (reason.contains("is not in sync with its master") || reason.contains("loading")),
        "{reason}"
    );
    let mut waived = Command::new(env!("CARGO_BIN_EXE_segue"));
    ensure!(
        waived
            .args(["ready", "--store", &older.address()])
            .env("SEGUE_READY_CHECK", "off")
            .status()?
            .success()
    );
    master.stop()?;
    wait_for(SYNC_TIME_MAX, || Ok(segue("ready", &older, &[])?.0.then_some(())))?
        .context("a cold start would hang")
}

#[test]
fn the_role_moves_by_hand_and_the_other_replica_goes_with_it() -> Result<()> {
    let [master, successor, other] = [start("redis-7.0")?, start("redis-7.0")?, start("redis-7.0")?];
    for replica in [&successor, &other] {
        replica.replicate_from(master.port()).and_then(|()| replica.await_link_up())?;
    }
    command!("SET", "key", 1).exec(&mut master.client()?)?;
    let (is_done, output) = segue("hand-over", &master, &["--", "echo", "own hook"])?;
    ensure!(is_done && output.contains("no Sentinel") && output.ends_with("own hook\n"), "{output}");
    ensure!(master.info("replication")?.get("role") == Some("master"));

    for _repeated in 0..2 {
        let (is_done, output) = segue("hand-over", &master, &["--to", &successor.address()])?;
        ensure!(is_done && output.contains("is master"), "{output}");
        ensure!(
            output.matches("save its new role").count() >= 2,
            "servers without a config file get no warning: {output}"
        );
    }
    ensure!(command!("INCR", "key").query::<u64>(&mut successor.client()?)? == 2);
    for replica in [&master, &other] {
        ensure!(replica.info("replication")?.number("master_port")? == u64::from(successor.port()));
    }
    Ok(())
}

#[test]
fn a_mistyped_masterauth_is_reported_in_both_directions() -> Result<()> {
    let [old, new] = [start("redis-7.0")?, start("redis-7.0")?];
    for (server, password) in [(&old, "secert"), (&new, "secret")] {
        command!("ACL", "SETUSER", "replica", "on", ">secret", "+@all").exec(&mut server.client()?)?;
        command!("CONFIG", "SET", "masteruser", "replica", "masterauth", password)
            .exec(&mut server.client()?)?;
    }
    new.replicate_from(old.port()).and_then(|()| new.await_link_up())?;
    let warning = format!("{} can't log in to {}", old.address(), new.address());

    let (is_done, output) = segue("hand-over", &old, &["--to", &new.address()])?;
    ensure!(!is_done && output.contains(&warning) && output.contains("is still the master"), "{output}");
    ensure!(output.contains("--waive role-unfit"), "{output}");
    let (is_done, output) = segue("hand-over", &old, &["--to", &new.address(), "--waive", "role-unfit"])?;
    ensure!(is_done && output.contains(&warning) && output.matches("can't log in").count() == 1, "{output}");
    let (is_done, output) = segue("hand-over", &new, &["--to", &old.address(), "--timeout", "1s"])?;
    ensure!(!is_done && output.contains(&warning), "{output}");
    Ok(())
}

#[test]
fn a_hand_over_that_would_lose_or_refuse_writes_is_refused() -> Result<()> {
    let servers = [start("redis-7.0")?, start("redis-7.0")?];
    let [old, new] = &servers;
    new.replicate_from(old.port()).and_then(|()| new.await_link_up())?;
    for (server, setting, [harmful, harmless]) in
        [(old, "replica-read-only", ["no", "yes"]), (new, "min-replicas-to-write", ["2", "0"])]
    {
        command!("CONFIG", "SET", setting, harmful).exec(&mut server.client()?)?;
        let (is_done, output) = segue("hand-over", old, &["--to", &new.address(), "--timeout", "1s"])?;
        ensure!(
            !is_done && output.contains(setting) && output.contains("accept that with --waive"),
            "{output}"
        );
        command!("SET", "key", 1).exec(&mut old.client()?)?;
        command!("CONFIG", "SET", setting, harmless).exec(&mut server.client()?)?;
    }
    let (is_done, output) = segue("hand-over", old, &["--to", &new.address()])?;
    ensure!(is_done, "{output}");
    Ok(())
}
