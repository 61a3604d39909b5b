//! Tests servers that run the same release but are configured differently.

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{child::wait_for, server::Server};
use serde_json::json;

use crate::{
    cluster::{Cluster, Plan, SYNC_TIME_MAX},
    nodes, refusals,
};

/// Options of a server that refuses `MODULE LIST`.
const HIDE_MODULES: &[&str] = &["--rename-command", "MODULE", ""];

/// Plans a link to a replica that has only the first 2 of its master's 16 databases.
fn plan(loss: &str) -> Plan<'_> {
    Plan { loss, replica_arguments: &["--databases", "2"], ..Plan::new("redis-8.0", "redis-8.0") }
}

fn set_price(client: &mut Connection, db: u32, price: u32) -> Result<()> {
    redis::cmd("SELECT").arg(db).exec(client)?;
    redis::cmd("SET").arg("price").arg(price).exec(client)?;
    Ok(())
}

fn await_price(cluster: &Cluster, expected: u32) -> Result<()> {
    let mut replica = cluster.replica.client()?;
    wait_for(SYNC_TIME_MAX, || {
        let price: Option<u32> = redis::cmd("GET").arg("price").query(&mut replica)?;
        Ok((price == Some(expected)).then_some(()))
    })?
    .with_context(|| format!("the replica's price is not {expected}"))
}

#[test]
fn a_write_to_a_database_that_the_replica_lacks_is_refused() -> Result<()> {
    let cluster = plan("refuse").link()?;
    let mut master = cluster.master.client()?;
    set_price(&mut master, 0, 100)?;
    await_price(&cluster, 100)?;
    set_price(&mut master, 3, 7)?;
    let detail = wait_for(SYNC_TIME_MAX, || {
        let status = cluster.sidecar.status()?;
        let refusals = status["refusals"].as_array().context("no list of refusals")?;
        Ok(refusals
            .iter()
            .find(|refusal| refusal["reason"] == "loss")
            .map(|refusal| refusal["detail"].to_string()))
    })?
    .context("nothing was refused")?;
    ensure!(detail.contains("database 3"), "{detail}");
    await_price(&cluster, 100)
}

#[test]
fn databases_that_the_replica_lacks_are_left_out_also_after_a_partial_resync() -> Result<()> {
    let cluster = plan("degrade").start()?;
    let mut master = cluster.master.client()?;
    set_price(&mut master, 3, 7)?;
    set_price(&mut master, 0, 100)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    await_price(&cluster, 100)?;
    let lacks = cluster.link_status()?["dialer"]["lacks"].clone();
    ensure!(lacks == json!(["databases 2 to 15"]), "{lacks}");

    set_price(&mut master, 3, 8)?;
    wait_for(SYNC_TIME_MAX, || {
        let losses = cluster.data_losses()?;
        Ok(losses.iter().any(|loss| loss["what"].to_string().contains("SET")).then_some(()))
    })?
    .context("the write to database 3 is not counted")?;
    // The master does not select database 3 again after the resync.
    redis::cmd("CLIENT").arg("KILL").arg("TYPE").arg("replica").exec(&mut master)?;
    redis::cmd("SET").arg("price").arg(9).exec(&mut master)?;
    redis::cmd("SET").arg("end").arg(1).exec(&mut master)?;
    set_price(&mut master, 1, 5)?;
    let mut replica = cluster.replica.client()?;
    redis::cmd("SELECT").arg(1).exec(&mut replica)?;
    wait_for(SYNC_TIME_MAX, || {
        let price: Option<u32> = redis::cmd("GET").arg("price").query(&mut replica)?;
        Ok((price == Some(5)).then_some(()))
    })?
    .context("database 1 does not arrive")?;
    await_price(&cluster, 100)?;
    let (full_syncs, _) = cluster.syncs()?;
    ensure!(full_syncs == 1, "{full_syncs} full syncs");
    let losses = cluster.data_losses()?;
    ensure!(losses.len() >= 4 && losses.iter().all(|loss| loss["kind"] == "database"), "{losses:?}");
    Ok(())
}

#[test]
fn databases_are_counted_on_a_replica_that_has_disabled_config() -> Result<()> {
    let replica_arguments = &["--databases", "3", "--rename-command", "CONFIG", ""];
    let cluster = Plan { replica_arguments, ..plan("degrade") }.link()?;
    let lacks = cluster.link_status()?["dialer"]["lacks"].clone();
    ensure!(lacks == json!(["databases 3 to 15"]), "{lacks}");
    Ok(())
}

#[test]
fn a_replica_that_does_not_list_its_modules_is_named() -> Result<()> {
    // Later releases tell them by INFO, too.
    let cluster = Plan { replica_arguments: HIDE_MODULES, ..Plan::new("redis-5.0", "redis-5.0") }.link()?;
    let link = cluster.link_status()?;
    ensure!(link["dialer"]["capabilities_unknown"] == json!(["modules"]), "{link:#}");
    ensure!(link["listener"]["capabilities_unknown"] == json!([]), "{link:#}");
    Ok(())
}

/// On a direct link, such a value would make the replica exit.
#[test]
fn a_replica_that_hides_its_modules_gets_no_value_of_one_that_it_lacks() -> Result<()> {
    let modules = refusals::modules()?;
    let modules: Vec<&str> = modules.iter().map(String::as_str).collect();
    let plan = Plan {
        loss: "degrade",
        master_arguments: &modules,
        replica_arguments: HIDE_MODULES,
        ..Plan::new("redis-8.0", "redis-8.0")
    };
    let cluster = plan.start()?;
    let mut master = cluster.master.client()?;
    redis::cmd("JSON.SET").arg(&["document", "$", "1"]).exec(&mut master)?;
    set_price(&mut master, 0, 100)?;
    cluster.replicate()?;
    cluster.await_link_up()?;
    await_price(&cluster, 100)?;
    let losses = cluster.data_losses()?;
    ensure!(losses.iter().any(|loss| loss["kind"] == "module-type"), "{losses:?}");
    let link = cluster.link_status()?;
    ensure!(link["dialer"]["capabilities_unknown"] == json!([]), "{link:#}");
    Ok(())
}

/// Specifying the master's release in the config must not hide capabilities that come from the server's own settings.
#[test]
fn a_master_with_a_configured_release_is_asked_for_its_databases() -> Result<()> {
    let cluster = Plan { release: "redis-8.0.6", ..plan("degrade") }.link()?;
    let link = cluster.link_status()?;
    ensure!(
        link["dialer"]["lacks"] == json!(["databases 2 to 15"]) && link["verdict"] == "rewrite",
        "the databases of the master are unknown: {link:#}"
    );
    ensure!(link["listener"]["release"]["learned"] == "config", "the config does not decide: {link:#}");
    let mut master = cluster.master.client()?;
    set_price(&mut master, 0, 100)?;
    set_price(&mut master, 3, 7)?;
    set_price(&mut master, 1, 5)?;
    cluster.await_equal_offsets()?;
    await_price(&cluster, 100)
}

/// The translated stream is identical to the original until a client writes to a database that the replica lacks.
#[test]
fn a_replica_of_6_0_follows_by_its_masters_id_until_something_is_left_out() -> Result<()> {
    let plan = Plan { master: "redis-6.0", replica: "redis-6.0", ..plan("degrade") };
    let cluster = plan.link()?;
    let mut master = cluster.master.client()?;
    set_price(&mut master, 0, 100)?;
    redis::cmd("SET").arg(&["timed", "1", "EX", "1000"]).exec(&mut master)?;
    cluster.await_equal_offsets()?;
    let replid = |server: &Server| {
        Ok::<_, anyhow::Error>(
            server.info("replication")?.get("master_replid").unwrap_or_default().to_owned(),
        )
    };
    ensure!(replid(&cluster.master)? == replid(&cluster.replica)?, "the replica has an ID of its own");
    set_price(&mut master, 3, 7)?;
    set_price(&mut master, 1, 5)?;
    wait_for(SYNC_TIME_MAX, || Ok((replid(&cluster.master)? != replid(&cluster.replica)?).then_some(())))?
        .context("the replica still follows by its master's ID")?;
    await_price(&cluster, 100)
}

/// Only Valkey 9 supports multiple databases in cluster mode. An older node can't select them: it would run their commands in
/// database 0, and exit on loading a snapshot that contains them.
#[test]
fn an_older_cluster_node_gets_nothing_of_further_databases() -> Result<()> {
    let databases = ["--cluster-databases", "4"];
    let nodes = nodes::start_with(["valkey-9.1", "valkey-8.1"], [&databases, &[]], None)?;
    let [master, replica] = &nodes;
    let refusals = || master.sidecar.metric("segue_refusals_total{reason=\"loss\"}");
    let await_refused = |before: Option<f64>| {
        master.await_condition("database 3 is refused", || {
            let status = master.sidecar.status()?;
            let mut shown = status["refusals"].as_array().into_iter().flatten();
            Ok(refusals()? > before
                && shown.any(|refusal| refusal["detail"].to_string().contains("database 3")))
        })
    };
    // A server that loads a snapshot answers with an error.
    let has_price = |price: &str| {
        replica.values().is_ok_and(|values| values.get("price").is_some_and(|found| *found == [price]))
    };

    master.add_slots(0..=16_383)?;
    master.await_cluster()?;
    let mut client = master.server.client()?;
    set_price(&mut client, 0, 100)?;
    set_price(&mut client, 3, 7)?;
    nodes::replicate(&nodes)?;
    await_refused(None)?;
    ensure!(replica.values()?.is_empty(), "the replica got content: {:?}", replica.values()?);
    redis::cmd("FLUSHDB").exec(&mut client)?;
    replica.await_condition("the replica has the price", || Ok(has_price("100")))?;

    let before = refusals()?;
    set_price(&mut client, 3, 7)?;
    await_refused(before)?;
    ensure!(has_price("100"), "the price of database 3 reached database 0: {:?}", replica.values()?);

    // Without that content, the replica returns.
    redis::cmd("FLUSHDB").exec(&mut client)?;
    set_price(&mut client, 0, 101)?;
    replica.await_condition("the replica has the new price", || Ok(has_price("101")))
}
