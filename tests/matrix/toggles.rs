//! Tests changing the translation settings while links are up.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::wait_for,
    command,
    compare::compare,
    data,
    server::{Options, Server},
    stores::Store,
};
use serde_json::{Value, json};

use crate::cluster::{Plan, SYNC_TIME_MAX, await_acknowledged_by, link_is_up, peer, sidecar_of};

/// Changes `degrade` to `refuse` after a loss. The replica must then get complete data or be refused.
fn assert_refused_after_losses(replica: &str) -> Result<()> {
    let plan = Plan { loss: "degrade", ..Plan::new("redis-8.0", replica) };
    let cluster = plan.link()?;
    let mut master = cluster.master.client()?;
    command!("VADD", "vectors", "VALUES", 1, 1, "e").exec(&mut master)?;
    command!("SET", "k", "v").exec(&mut master)?;
    cluster.await_equal_offsets()?;

    let link = cluster.link_status()?["id"].clone();
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "loss": "refuse" }))?;
    ensure!(code == 409 && answer.contains("n2"), "n2 would lose its link: {code} {answer}");
    ensure!(cluster.link_status()?["id"] == link, "the refused request has ended the link");
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "loss": "refuse", "force": true }))?;
    ensure!(code == 200, "the sidecar refuses the forced setting: {code} {answer}");
    cluster.await_end_of(&link)?;
    // If the sidecar forgot the loss, the replica would keep its `k`, and get a command for a key that it never had.
    command!("RENAME", "vectors", "k").exec(&mut master)?;
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        let detail = status["refusals"][0]["detail"].as_str().map(str::to_owned);
        Ok(detail.filter(|detail| detail.contains("vector-set")))
    })?;
    refused.with_context(|| format!("nothing was refused\n{}", cluster.sidecar.log_text()))?;
    let kept: Option<String> = command!("GET", "k").query(&mut cluster.replica.client()?)?;
    ensure!(
        kept.as_deref() == Some("v") && !link_is_up(&cluster.replica)?,
        "the refused replica must keep its data, and has {kept:?}"
    );

    // Once the master holds nothing that the replica can't have, the replica gets all data and resumes.
    command!("DEL", "k").exec(&mut master)?;
    command!("SET", "other", 1, "EX", 1000).exec(&mut master)?;
    cluster.await_link_up()?;
    command!("RENAME", "other", "another").exec(&mut master)?;
    cluster.assert_equal()?;
    let (full, _) = cluster.syncs()?;
    command!("SET", "more", 1).exec(&mut master)?;
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "loss": "degrade" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.await_link_up()?;
    cluster.assert_equal()?;
    ensure!(cluster.syncs()?.0 == full, "a replica with complete data got another full sync");
    Ok(())
}

#[test]
fn a_replica_that_lacks_data_is_refused_after_a_change_to_refuse() -> Result<()> {
    assert_refused_after_losses("redis-7.0")
}

#[test]
fn a_replica_with_shifted_offsets_that_lacks_data_is_refused_after_a_change_to_refuse() -> Result<()> {
    assert_refused_after_losses("redis-6.0")
}

#[test]
fn mode_off_needs_force_while_an_older_replica_is_linked_and_auto_translates_again() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    cluster.await_equal_offsets()?;

    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "off", "who": "test" }))?;
    ensure!(
        code == 409 && answer.contains("n2"),
        "mode = off must be refused because of n2: {code} {answer}"
    );
    ensure!(
        cluster.sidecar.translation()?["mode"] == "auto",
        "the refused request turned the translation off"
    );

    let link = cluster.link_status()?["id"].clone();
    let forced = json!({ "mode": "off", "who": "test", "reason": "drill", "force": true });
    let (code, answer) = cluster.sidecar.put_translation(&forced)?;
    ensure!(code == 200, "the sidecar refuses the forced setting: {code} {answer}");
    // The link is cut. A partial resync may pass without translation, until the master sends a newer command.
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "auto", "who": "test" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.await_end_of(&link)?;
    wait_for(SYNC_TIME_MAX, || {
        let is_rewritten = cluster.link_status().is_ok_and(|link| link["verdict"] == "rewrite");
        Ok((is_rewritten && link_is_up(&cluster.replica)?).then_some(()))
    })?
    .context("the link is not translated again after mode = auto")?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;

    let changes = cluster.sidecar.translation()?["changes"].clone();
    ensure!(
        changes[1]["who"] == "test" && changes[1]["reason"] == "drill" && changes[1]["forced"] == true,
        "the history of changes lacks who, reason or force: {changes:#}"
    );
    Ok(())
}

/// The setting changes after a replica has connected, but before it requests the stream.
#[test]
fn a_link_that_is_being_opened_uses_changed_settings() -> Result<()> {
    let plan = Plan { loss: "degrade", ..Plan::new("redis-8.0", "redis-6.0") };
    let cluster = plan.start()?;
    data::fill_newer(&mut cluster.master.client()?, data::Newer::VectorSets)?;
    let mut dialer = TcpStream::connect(("127.0.0.1", cluster.link_port))?;
    dialer.set_read_timeout(Some(SYNC_TIME_MAX))?;
    dialer.write_all(&command!("PING").get_packed_command())?;
    let mut pong = [0; 7];
    dialer.read_exact(&mut pong)?;
    ensure!(pong == *b"+PONG\r\n", "no PONG through the link: {}", pong.escape_ascii());

    let (code, answer) = cluster.sidecar.put_translation(&json!({ "loss": "refuse" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    dialer.write_all(&command!("REPLCONF", "listening-port", cluster.replica.port()).get_packed_command())?;
    dialer.write_all(&command!("REPLCONF", "capa", "eof", "capa", "psync2").get_packed_command())?;
    dialer.write_all(&command!("PSYNC", "?", -1).get_packed_command())?;
    let (mut received, mut piece) = (Vec::new(), [0; 4096]);
    while let count @ 1.. = dialer.read(&mut piece)? {
        received.extend_from_slice(&piece[..count]);
        ensure!(
            !received.windows(5).any(|part| part == b"REDIS"),
            "the sidecar sent a snapshot in spite of loss = refuse: {}",
            received.escape_ascii()
        );
    }
    ensure!(
        cluster.sidecar.losses()?["total"] == 0,
        "a loss was counted on a refused link: {:#}",
        cluster.sidecar.losses()?
    );
    Ok(())
}

#[test]
fn mode_off_needs_no_force_between_equal_releases() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-8.0").link()?;
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "off" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.replica.await_link_up()?;
    cluster.assert_equal()?;
    Ok(())
}

#[test]
fn a_link_is_translated_to_a_release_named_as_the_mode() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-8.0").start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "redis-6.0" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.replicate()?;
    cluster.await_link_up()?;
    redis::cmd("SET").arg("k").arg("v").arg("EX").arg(1000).exec(&mut cluster.master.client()?)?;
    cluster.assert_equal()?;
    let link = cluster.link_status()?;
    ensure!(
        link["verdict"] == "rewrite" && link["target"] == "redis-6.0",
        "the link is not translated to redis-6.0: {link:#}"
    );
    Ok(())
}

#[test]
fn a_mode_for_one_peer_leaves_the_others_alone() -> Result<()> {
    let start = |store| Server::start(&Store::want(store)?, Options::new());
    let master = start("redis-8.0")?;
    let replicas = [start("redis-8.0")?, start("redis-8.0")?, start("redis-6.0")?];
    let (sidecar, port) = sidecar_of(&master, &replicas, "strip")?;
    data::fill_core(&mut master.client()?, 1)?;
    replicas.iter().try_for_each(|replica| replica.replicate_from(port))?;
    let await_targets = |expected: [&str; 3]| {
        wait_for(SYNC_TIME_MAX, || {
            let links = sidecar.status()?["links"].clone();
            let links: Vec<_> = links.as_array().into_iter().flatten().collect();
            let is_as_expected = |(at, target): (usize, &&str)| {
                let mut of_peer = links.iter().filter(|link| link["dialer"]["peer"] == peer(at));
                let decided = |link: &&&Value| match *target {
                    "same" => link["verdict"] == "same",
                    release => link["verdict"] == "rewrite" && link["target"] == release,
                };
                of_peer.next().filter(decided).is_some() && of_peer.next().is_none()
            };
            let are_up = replicas.iter().map(link_is_up).collect::<Result<Vec<_>>>()?;
            Ok((expected.iter().enumerate().all(is_as_expected) && !are_up.contains(&false)).then_some(()))
        })?
        .with_context(|| format!("the links do not become {expected:?}\n{}", sidecar.log_text()))
    };
    await_targets(["same", "same", "redis-6.0"])?;
    let link_of = |at: usize| -> Result<Value> {
        let links = sidecar.status()?["links"].clone();
        let mut links = links.as_array().into_iter().flatten();
        Ok(links.find(|link| link["dialer"]["peer"] == peer(at)).context("no link")?["id"].clone())
    };
    let other = link_of(1)?;

    let (code, answer) = sidecar.put_translation(&json!({ "mode": "redis-7.0", "peer": peer(0) }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    await_targets(["redis-7.0", "same", "redis-6.0"])?;
    ensure!(link_of(1)? == other, "the link of another peer was closed");
    let (code, answer) = sidecar.put_translation(&json!({ "mode": "off", "peer": peer(2) }))?;
    ensure!(code == 409 && answer.contains(&peer(2)), "off for the older peer: {code} {answer}");
    let (code, answer) = sidecar.put_translation(&json!({ "mode": "off", "peer": "n9" }))?;
    ensure!(code == 400 && answer.contains(&peer(0)), "an unknown peer: {code} {answer}");

    command!("SET", "k", "v", "EX", 1000).exec(&mut master.client()?)?;
    await_acknowledged_by(replicas.len(), &master)?;
    for replica in &replicas {
        let comparison = compare(master.port(), replica.port())?;
        ensure!(comparison.is_equal(), "the data differ: {:#?}", comparison.differences);
    }
    let (code, answer) = sidecar.put_translation(&json!({ "mode": "inherit", "peer": peer(0) }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    await_targets(["same", "same", "redis-6.0"])
}

#[test]
fn a_shadow_counts_what_would_be_lost_and_the_replica_gets_everything() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-8.0").start()?;
    data::fill_newer(&mut cluster.master.client()?, data::Newer::VectorSets)?;
    let (code, answer) = cluster.sidecar.put_translation(&json!({ "mode": "shadow:redis-6.0" }))?;
    ensure!(code == 200, "the sidecar refuses the setting: {code} {answer}");
    cluster.replicate()?;
    cluster.await_link_up()?;
    let in_snapshot = cluster.sidecar.losses()?["shadow"]["total"].as_u64();
    ensure!(in_snapshot > Some(0), "no loss of the snapshot is counted: {:#}", cluster.sidecar.losses()?);

    let mut master = cluster.master.client()?;
    command!("VADD", "more", "VALUES", 1, 1, "e").exec(&mut master)?;
    command!("SET", "k", "v", "EX", 1000).exec(&mut master)?;
    cluster.assert_equal()?;
    let losses = cluster.sidecar.losses()?;
    ensure!(
        losses["total"] == 0 && losses["shadow"]["total"].as_u64() > in_snapshot,
        "the losses are not those of a shadow: {losses:#}"
    );
    ensure!(cluster.link_status()?["verdict"] == "same", "the link is not unchanged");
    let metrics = cluster.sidecar.metrics()?;
    ensure!(
        metrics.contains("segue_shadow_losses_total{") && metrics.contains("segue_shadow_messages_total{"),
        "the metrics lack the shadow"
    );
    ensure!(
        !metrics.contains("segue_shadow_ends_total{"),
        "the shadow has ended\n{}",
        cluster.sidecar.log_text()
    );
    Ok(())
}

#[test]
fn a_rule_that_an_older_replica_needs_is_switched_off_only_by_force() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").link()?;
    let put = |rules: &[&str], force: bool| {
        cluster.sidecar.put_translation(&json!({ "without_rules": rules, "force": force }))
    };
    let (code, answer) = put(&["set-pxat"], false)?;
    ensure!(code == 409 && answer.contains("n2") && answer.contains("set-pxat"), "{code} {answer}");
    let (code, answer) = put(&["no-rule"], false)?;
    ensure!(code == 400 && answer.contains("set-pxat"), "{code} {answer}");
    // 6.0 understands KEEPTTL itself.
    let (code, answer) = put(&["set-keepttl"], false)?;
    ensure!(code == 200, "a rule that nobody needs: {code} {answer}");

    let link = wait_for(SYNC_TIME_MAX, || Ok(cluster.link_status().ok()))?.context("no link")?["id"].clone();
    let (code, answer) = put(&["set-pxat"], true)?;
    ensure!(code == 200, "the sidecar refuses the forced setting: {code} {answer}");
    wait_for(SYNC_TIME_MAX, || Ok(cluster.link_status().is_ok_and(|now| now["id"] != link).then_some(())))?
        .context("the link does not end")?;
    cluster.await_link_up()?;
    // 6.0 counts the bytes of a command that it refuses.
    let mut master = cluster.master.client()?;
    command!("SET", "k", "v", "EX", 1000).exec(&mut master)?;
    cluster.await_equal_offsets()?;
    let held: Option<String> = command!("GET", "k").query(&mut cluster.replica.client()?)?;
    ensure!(held.is_none(), "the replica gets a translated SET although the rule is off: {held:?}");

    let (code, answer) = put(&[], false)?;
    ensure!(code == 200, "the sidecar does not switch the rule on: {code} {answer}");
    wait_for(SYNC_TIME_MAX, || {
        command!("SET", "k", "w", "EX", 1000).exec(&mut master)?;
        let held: Option<String> = command!("GET", "k").query(&mut cluster.replica.client()?)?;
        Ok((held.as_deref() == Some("w")).then_some(()))
    })?
    .context("the replica gets no translated SET although the rule is on again")
}
