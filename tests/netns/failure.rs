//! Tests sidecar crashes. Depending on `on_failure`, links either bypass the sidecar or stay closed.

use std::{io, net::TcpStream, process::Command, thread, time::Duration};

use anyhow::{Context, Result, ensure};
use segue_lab::{child::wait_for, netns::Host};

use crate::lab;

const DIAL_TIME_MAX: Duration = Duration::from_secs(20);
/// Time allowed for a guard on a busy host to start and finish a repair.
const REPAIR_TIME_MAX: Duration = Duration::from_millis(300);

fn dial(from: &Host, to: &Host) -> Result<io::ErrorKind, anyhow::Error> {
    let address = format!("{}:{}", to.ipv4(), lab::STORE_PORT).parse()?;
    from.enter(|| match TcpStream::connect_timeout(&address, DIAL_TIME_MAX) {
        Ok(_) => anyhow::bail!("connected"),
        Err(error) => Ok(error.kind()),
    })
}

#[test]
fn with_on_failure_open_stores_replicate_without_a_killed_sidecar() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(2)?;
        let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-8.0")?);
        lab::fill(n1, &master)?;
        let before = lab::traces(n1)?;
        let config = lab::config(mode, "open", &format!("{}:6379", n2.ipv4()), "");
        let sidecar = lab::sidecar(n1, &config)?;
        lab::follow(n2, &replica, &n1.ipv4())?;
        lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
        lab::replication_link(n1, &sidecar).with_context(|| format!("{mode}: not intercepted"))?;

        sidecar.kill9()?;
        let gone = wait_for(lab::SYNC_TIME_MAX, || Ok((lab::traces(n1)? == before).then_some(())))?;
        gone.with_context(|| format!("{mode}: the rules stay\n{}", lab::tail(&sidecar.log_text())))?;
        let mut client = n1.enter(|| master.client())?;
        redis::cmd("SET").arg("after").arg("the kill").exec(&mut client)?;
        let arrived = wait_for(lab::SYNC_TIME_MAX, || {
            let mut client = n2.enter(|| replica.client())?;
            // The replica may be loading a snapshot.
            Ok(redis::cmd("GET").arg("after").query::<Option<String>>(&mut client).ok().flatten())
        })?;
        ensure!(
            arrived.as_deref() == Some("the kill"),
            "{mode}: the replica does not get a write after the kill: {arrived:?}"
        );
        lab::await_link_up(n2, &replica, String::new)?;
    }
    Ok(())
}

/// A firewall reload removes all tables. The sidecar's rules must be restored, unless the operator has removed them, possibly in
/// the middle of a repair.
#[test]
fn rules_survive_a_firewall_that_reloads() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(2)?;
        let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        let before = lab::traces(n1)?;
        let config = lab::config(mode, "closed", &format!("{}:6379", n2.ipv4()), "");
        let sidecar = lab::sidecar(n1, &config)?;
        let traces = || Ok::<_, anyhow::Error>(lab::without_standby(&lab::traces(n1)?));
        let installed = traces()?;
        let repairs = || n1.enter(|| sidecar.metric("segue_intercept_repairs_total"));
        let mut expected = 0.0;
        let mut losses = vec!["nft flush ruleset"];
        if mode == "tproxy" {
            losses.push("ip rule del pref 110");
        }
        for loss in losses {
            let mut words = loss.split(' ');
            n1.output(Command::new(words.next().unwrap_or_default()).args(words))?;
            expected += 1.0;
            let back = wait_for(lab::SYNC_TIME_MAX, || Ok((traces()? == installed).then_some(())))?;
            back.with_context(|| {
                format!("{mode}: gone after {loss}\n{}", lab::traces(n1).unwrap_or_default())
            })?;
            let counted = wait_for(lab::SYNC_TIME_MAX, || Ok((repairs()? >= Some(expected)).then_some(())))?;
            counted.with_context(|| format!("{mode}: a repair is not counted: {:?}", repairs()))?;
        }
        for pause_ms in [0, 30, 50, 70] {
            lab::segue(n1, &sidecar, "install")?;
            n1.output(Command::new("nft").args(["flush", "ruleset"]))?;
            thread::sleep(Duration::from_millis(pause_ms));
            lab::segue(n1, &sidecar, "remove")?;
            ensure!(lab::traces(n1)? == before, "{mode}: traces are left:\n{}", lab::traces(n1)?);
            thread::sleep(REPAIR_TIME_MAX);
            ensure!(
                lab::traces(n1)? == before,
                "{mode}: rules that an operator removed {pause_ms} ms after a reload came back"
            );
        }
    }
    Ok(())
}

#[test]
fn with_on_failure_closed_links_stay_closed_after_the_sidecar_is_killed() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(2)?;
        let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        let (one, two) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-8.0")?);
        let before = lab::traces(n1)?;
        let config = lab::config(mode, "closed", &format!("{}:6379", n2.ipv4()), "");
        let sidecar = lab::sidecar(n1, &config)?;
        lab::follow(n2, &two, &n1.ipv4())?;
        lab::await_link_up(n2, &two, || lab::tail(&sidecar.log_text()))?;

        sidecar.kill9()?;
        ensure!(dial(n2, n1)? == io::ErrorKind::ConnectionRefused, "{mode}: inbound is not refused");
        // Connections of the local store are refused, too.
        lab::follow(n1, &one, &n2.ipv4())?;
        let refused = || one.log_text().contains("Connection refused");
        wait_for(lab::SYNC_TIME_MAX, || Ok(refused().then_some(())))?
            .with_context(|| format!("{mode}: outbound is not refused\n{}", lab::tail(&one.log_text())))?;
        let info = n2.enter(|| two.info("replication"))?;
        ensure!(
            info.get("master_link_status") == Some("down"),
            "{mode}: the servers are linked without the sidecar"
        );

        // The service's stop hook keeps the rules, too. Only the operator's command removes them.
        lab::segue(n1, &sidecar, "remove --if-open")?;
        ensure!(
            dial(n2, n1)? == io::ErrorKind::ConnectionRefused,
            "{mode}: remove --if-open removed rules that are to stay closed"
        );
        n1.enter(|| sidecar.restart())?;
        lab::segue(n1, &sidecar, "remove")?;
        let after = lab::traces(n1)?;
        ensure!(after == before, "{mode}: traces are left:\n{after}\nbefore:\n{before}");
    }
    Ok(())
}
