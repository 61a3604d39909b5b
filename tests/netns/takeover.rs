//! Tests the takeover of an intercepting sidecar by its successor.

use std::{net::SocketAddr, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    clients::Clients,
    netns::Host,
    sidecar::{Sidecar, Successor},
};

use crate::lab;

const END_TIME_MAX: Duration = Duration::from_secs(60);

/// Returns the installed nftables rules without their counters.
fn rules(host: &Host) -> Result<String> {
    Ok(lab::without_standby(&host.output(Command::new("nft").args(["-s", "list", "ruleset"]))?))
}

pub fn replace_by_signal(sidecar: &mut Sidecar) -> Result<Successor> {
    kill_process(Pid::from_raw(sidecar.pid().cast_signed()).context("no pid")?, Signal::USR2)?;
    let ended = wait_for(END_TIME_MAX, || Ok((!sidecar.is_running()?).then_some(())))?;
    ended.with_context(|| {
        format!("the sidecar does not end after SIGUSR2\n{}", lab::tail(&sidecar.log_text()))
    })?;
    Successor::newest_of(sidecar)
}

fn assert_taken_over(mode: &str, ipv6: bool) -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let address = |host: &Host| if ipv6 { host.ipv6() } else { host.ipv4() };
    let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
    lab::fill(n1, &master)?;
    let before = lab::traces(n1)?;
    let store = SocketAddr::new(address(n1).parse()?, lab::STORE_PORT);
    let peer = SocketAddr::new(address(n2).parse()?, lab::STORE_PORT).to_string();
    let mut sidecar = lab::sidecar(n1, &lab::config(mode, "open", &peer, ""))?;
    lab::follow(n2, &replica, &address(n1))?;
    lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
    let first = lab::replication_link(n1, &sidecar)?;
    let installed = rules(n1)?;
    let syncs = |kind: &str| n1.enter(|| master.info("stats")?.number(kind));
    let (full_before, partial_before) = (syncs("sync_full")?, syncs("sync_partial_ok")?);
    let clients = n2.enter(|| Ok(Clients::start(store)))?;

    let successor = replace_by_signal(&mut sidecar)?;
    let resumed =
        wait_for(lab::SYNC_TIME_MAX, || Ok((syncs("sync_partial_ok")? > partial_before).then_some(())))?;
    resumed.with_context(|| format!("{mode}: no partial resync\n{}", lab::tail(&sidecar.log_text())))?;
    lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
    clients.assert_none_refused().context(mode.to_owned())?;
    let link = lab::replication_link(n1, &sidecar)?;
    ensure!(
        link["verdict"] == "rewrite" && link["listen"] == first["listen"],
        "the successor's link is not as the first sidecar's: {mode}: {link:#}"
    );
    lab::assert_equal((n1, &master), (n2, &replica))?;
    ensure!(syncs("sync_full")? == full_before, "{mode}: the replacement caused a full sync");
    // Neither the guard of the first sidecar nor that of the successor may change the rules.
    ensure!(rules(n1)? == installed, "{mode}: the replacement changed the rules:\n{}", rules(n1)?);

    drop(successor);
    let clean = wait_for(lab::SYNC_TIME_MAX, || Ok((lab::traces(n1)? == before).then_some(())))?;
    clean.with_context(|| format!("{mode}: traces are left:\n{}", lab::traces(n1).unwrap_or_default()))
}

#[test]
fn a_redirect_survives_the_replacement_of_the_sidecar() -> Result<()> {
    assert_taken_over("redirect", false)?;
    assert_taken_over("redirect", true)
}

#[test]
fn a_tproxy_survives_the_replacement_of_the_sidecar() -> Result<()> {
    assert_taken_over("tproxy", false)?;
    assert_taken_over("tproxy", true)
}
