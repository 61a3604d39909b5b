//! Tests elections among servers that each have writes that the others lack.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    cluster::{Cluster, Plan, Site},
    command, inited,
};

use super::await_condition;

/// A value that the servers store as it is, so that it can be found in their files.
const STRAY_VALUE: &str = "only-on-the-loser";

fn upgraded() -> Result<Cluster> {
    let lab = Cluster::start(Plan::new("redis-7.0", "redis-8.0"))?;
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded")?;
    Ok(lab)
}

/// Leaves the servers in a ring, in which the master and the loser each have a write of their own. Each comes with the address from
/// which it is replicated.
fn diverge([(mut master, to_master), (mut loser, to_loser)]: [(Connection, SocketAddr); 2]) -> Result<()> {
    let replicate_from =
        |source: SocketAddr| command!("REPLICAOF", source.ip().to_string(), source.port()).clone();
    redis::pipe()
        .add_command(command!("CLIENT", "KILL", "TYPE", "replica").clone())
        .add_command(command!("SET", "rightful", 1).clone())
        .add_command(command!("REPLICAOF", "127.0.0.1", 2).clone())
        .exec(&mut master)?;
    // In one pipeline, so that its sidecar never sees it as a second master.
    redis::pipe()
        .add_command(command!("REPLICAOF", "NO", "ONE").clone())
        .add_command(command!("SET", "stray", STRAY_VALUE).clone())
        .add_command(replicate_from(to_master))
        .exec(&mut loser)?;
    Ok(replicate_from(to_loser).exec(&mut master)?)
}

/// Returns the loser.
fn diverge_in(lab: &Cluster) -> Result<&Site> {
    let master = lab.await_in_sync()?;
    let loser = lab.sites().find(|site| site.port != master.port).context("no replica")?;
    diverge([(master.connect()?, master.dial_address()), (loser.connect()?, loser.dial_address())])?;
    Ok(loser)
}

/// Waits until the loser has synced, and checks that the journal in the `report` identifies a snapshot with its write.
fn assert_kept(loser: impl Fn() -> Result<Connection>, report: impl Fn() -> Result<String>) -> Result<()> {
    await_condition("the loser has synced", || Ok(command!("EXISTS", "rightful").query(&mut loser()?)?))?;
    let report = report()?;
    let (_, rest) = report.split_once("its files are kept in ").with_context(|| report.clone())?;
    let directory = Path::new(rest.split_whitespace().next().context("no directory")?);
    let snapshot = std::fs::read(directory.join("dump.rdb"))?;
    ensure!(String::from_utf8_lossy(&snapshot).contains(STRAY_VALUE), "the write is not in {directory:?}");
    Ok(())
}

/// Puts a directory in place of the server's snapshot, which a save can't replace. Returns that directory.
fn obstruct_saves(mut server: Connection) -> Result<PathBuf> {
    let (_, dir): (String, String) = command!("CONFIG", "GET", "dir").query(&mut server)?;
    let snapshot = Path::new(&dir).join("dump.rdb");
    let _may_be_missing = std::fs::remove_file(&snapshot);
    std::fs::create_dir(&snapshot)?;
    Ok(snapshot)
}

/// Promotes a replica by hand, and gives it and the master each a write of their own.
fn make_second_master(mut second: Connection, mut master: Connection) -> Result<()> {
    redis::pipe()
        .add_command(command!("REPLICAOF", "NO", "ONE").clone())
        .add_command(command!("SET", "stray", STRAY_VALUE).clone())
        .exec(&mut second)?;
    Ok(command!("SET", "rightful", 1).exec(&mut master)?)
}

#[test]
fn an_election_waits_until_the_loser_can_save_and_the_rollback_lists_its_files() -> Result<()> {
    let lab = upgraded()?;
    let obstacles = lab.sites().map(|site| obstruct_saves(site.connect()?)).collect::<Result<Vec<_>>>()?;
    let loser = diverge_in(&lab)?;
    await_condition("the status shows the cause", || {
        Ok(lab.command(&["status"])?.contains("they can't be kept in files"))
    })?;
    ensure!(lab.masters().next().is_none(), "a server has been promoted");
    obstacles.iter().try_for_each(std::fs::remove_dir)?;

    assert_kept(|| loser.connect(), || lab.command(&["report"]))?;
    let result = lab.command(&["rollback", "--wait"])?;
    ensure!(result.contains("Files that may have newer writes are kept"), "{result}");
    Ok(())
}

#[test]
fn an_election_after_the_upgrade_keeps_the_loser_s_files_too() -> Result<()> {
    let lab = upgraded()?;
    lab.command(&["finalize", "--wait"])?;
    let loser = diverge_in(&lab)?;
    assert_kept(|| loser.connect(), || lab.command(&["report"]))
}

/// The record of `segue host` is gone by then.
#[test]
fn an_election_after_an_upgrade_without_hooks_keeps_the_loser_s_files() -> Result<()> {
    let mut site = inited::Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 3)?;
    site.replicate()?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    site.upgrade("finalize")?;
    site.await_links()?;
    let at = *site.masters().first().context("no master")?;
    let (master, loser) = (&site.nodes[at], &site.nodes[(at + 1) % 3]);
    diverge([(master.connect()?, master.address()), (loser.connect()?, loser.address())])?;
    assert_kept(|| loser.connect(), || site.segue(0, "upgrade report"))
}

#[test]
fn a_second_master_s_writes_are_kept_and_cast_doubt_on_the_rollback() -> Result<()> {
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let second = lab.sites().find(|site| site.port != master.port).context("no replica")?;
    make_second_master(second.connect()?, master.connect()?)?;

    assert_kept(|| second.connect(), || lab.command(&["report"]))?;
    let report = lab.command(&["report"])?;
    ensure!(!report.contains("are lost"), "{report}");
    let result = lab.command(&["rollback", "--wait"])?;
    ensure!(
        result.contains("It is not known whether data was lost: the master lacks any writes"),
        "{result}"
    );
    Ok(())
}

#[test]
fn a_second_master_that_can_t_save_keeps_its_writes_through_a_rollback_and_a_restart_of_its_sidecar()
-> Result<()> {
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let node = lab.nodes.iter().find(|node| node.site().is_ok_and(|site| site.port != master.port));
    let node = node.context("no replica")?;
    let second = node.site()?;
    let obstacle = obstruct_saves(second.connect()?)?;
    make_second_master(second.connect()?, master.connect()?)?;
    await_condition("the status shows the cause", || {
        Ok(lab.command(&["status"])?.contains("[unkept-writes]"))
    })?;

    node.sidecar.kill9()?;
    node.restart_sidecar()?;
    lab.command(&["rollback", "--force"])?;
    await_condition("the stop waits", || {
        Ok(lab.command(&["status"])?.contains("waiting: the server was a second master"))
    })?;
    ensure!(command!("EXISTS", "stray").query::<bool>(&mut second.connect()?)?, "the write is gone");

    std::fs::remove_dir(obstacle)?;
    lab.await_phase("rolled-back")?;
    assert_kept(|| second.connect(), || lab.command(&["report"]))
}

#[test]
fn finalize_waits_until_a_second_master_s_writes_are_kept() -> Result<()> {
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let second = lab.sites().find(|site| site.port != master.port).context("no replica")?;
    let obstacle = obstruct_saves(second.connect()?)?;
    make_second_master(second.connect()?, master.connect()?)?;
    await_condition("the status shows the cause", || {
        Ok(lab.command(&["status"])?.contains("[unkept-writes]"))
    })?;

    lab.command(&["finalize"])?;
    await_condition("finalize waits", || {
        Ok(lab.command(&["status"])?.contains("waiting: the server was a second master"))
    })?;
    std::fs::remove_dir(obstacle)?;
    lab.await_phase("done")?;
    assert_kept(|| second.connect(), || lab.command(&["report"]))
}

#[test]
fn once_its_writes_are_waived_a_second_master_that_can_neither_save_nor_sync_is_rolled_back() -> Result<()> {
    let mut site = inited::Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), &["redis-7.0", "redis-8.0"], 3)?;
    site.replicate()?;
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let at = *site.masters().first().context("no master")?;
    let second = &site.nodes[(at + 1) % 3];
    let obstacle = obstruct_saves(second.connect()?)?;
    make_second_master(second.connect()?, site.nodes[at].connect()?)?;
    await_condition("the status shows the cause", || {
        Ok(site.segue(0, "upgrade status")?.contains("[unkept-writes]"))
    })?;
    site.segue(0, "upgrade waive unkept-writes")?;

    let failing = second.pid();
    site.segue(0, "upgrade rollback --force")?;
    await_condition("the server has ended", || Ok(second.pid() != failing || second.connect().is_err()))?;
    let _may_be_set_aside = std::fs::remove_dir(obstacle);
    await_condition(
        "the rollback has ended",
        || Ok(site.status()?["transaction"]["phase"] == "rolled-back"),
    )?;
    ensure!(second.ask::<bool>("EXISTS rightful")?, "the server has not synced");
    Ok(())
}

/// Returns the output of a rollback after a replica's sidecar was down `meanwhile`, which gets that replica and the master.
fn rollback_after_blind_spot(meanwhile: impl Fn(&Site, &Site) -> Result<()>) -> Result<String> {
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let node = lab.nodes.iter().find(|node| node.site().is_ok_and(|site| site.port != master.port));
    let node = node.context("no replica")?;
    node.sidecar.kill9()?;
    meanwhile(node.site()?, master)?;
    node.restart_sidecar()?;
    lab.await_in_sync()?;
    lab.command(&["rollback", "--wait"])
}

#[test]
fn a_second_master_that_its_sidecar_has_missed_casts_doubt_on_the_rollback() -> Result<()> {
    for (restarts, doubt) in
        [(false, "accepted as a second master"), (true, "restarted while its sidecar was down")]
    {
        let result = rollback_after_blind_spot(|second, master| {
            make_second_master(second.connect()?, master.connect()?)?;
            if restarts {
                ensure!(second.kill());
                second.run("start", "", None)?;
                await_condition("the server is back", || Ok(second.connect().is_ok()))?;
            }
            let source = master.dial_address();
            Ok(command!("REPLICAOF", source.ip().to_string(), source.port()).exec(&mut second.connect()?)?)
        })?;
        ensure!(result.contains(doubt), "{result}");
    }
    Ok(())
}

#[test]
fn a_rollback_that_waits_only_for_a_sidecar_learns_what_that_has_missed() -> Result<()> {
    let lab = Cluster::start(Plan::new("redis-7.0", "redis-8.0"))?;
    lab.command(&["start", "--to", lab.plan.to, "--canary", "1", "--canary-soak", "30m"])?;
    lab.await_phase("resting")?;
    let master = lab.await_in_sync()?;
    let is_untouched = |site: &Site| {
        let version = site.info("server").map(|info| info.get("redis_version").map(str::to_owned));
        site.port != master.port
            && version.is_ok_and(|version| version.is_some_and(|it| it.starts_with("7.")))
    };
    let node = lab.nodes.iter().find(|node| node.site().is_ok_and(|site| is_untouched(site)));
    let node = node.context("no untouched replica")?;
    let canary =
        lab.sites().find(|site| site.port != master.port && !is_untouched(site)).context("no canary")?;
    canary.block("start")?;
    lab.command(&["rollback"])?;
    lab.await_status("the canary is to start", |status| {
        status["transaction"]["pending"][0]["step"] == "start"
    })?;

    // The steps end while this sidecar's last status report is still valid.
    node.sidecar.kill9()?;
    let (second, source) = (node.site()?, master.dial_address());
    make_second_master(second.connect()?, master.connect()?)?;
    command!("REPLICAOF", source.ip().to_string(), source.port()).exec(&mut second.connect()?)?;
    command!("CONFIG", "RESETSTAT").exec(&mut second.connect()?)?;
    canary.unblock("start")?;
    await_condition("the rollback waits", || Ok(lab.command(&["status"])?.contains("[gate-node]")))?;

    node.restart_sidecar()?;
    lab.await_phase("rolled-back")?;
    let report = lab.command(&["report"])?;
    ensure!(report.contains("accepted as a second master"), "{report}");
    Ok(())
}

#[test]
fn a_brief_promotion_right_after_a_switchover_casts_doubt_on_the_rollback() -> Result<()> {
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let second = lab.sites().find(|site| site.port != master.port).context("no replica")?;
    let source = master.dial_address();
    command!("SET", "rightful", 1).exec(&mut master.connect()?)?;
    redis::pipe()
        .add_command(command!("REPLICAOF", "NO", "ONE").clone())
        .add_command(command!("SET", "stray", STRAY_VALUE).clone())
        .add_command(command!("REPLICAOF", source.ip().to_string(), source.port()).clone())
        .exec(&mut second.connect()?)?;
    lab.await_in_sync()?;
    let result = lab.command(&["rollback", "--wait"])?;
    ensure!(result.contains("accepted as a second master"), "{result}");
    Ok(())
}

#[test]
fn a_restart_of_a_sidecar_alone_casts_no_doubt_on_the_rollback() -> Result<()> {
    let result = rollback_after_blind_spot(|_, _| Ok(()))?;
    ensure!(result.contains("Nothing was lost."), "{result}");
    Ok(())
}

#[test]
fn a_master_that_restarts_from_a_snapshot_while_its_sidecar_is_down_casts_doubt_on_the_rollback() -> Result<()>
{
    let lab = upgraded()?;
    let master = lab.await_in_sync()?;
    let node = lab.nodes.iter().find(|node| node.site().is_ok_and(|site| site.port == master.port));
    let node = node.context("the master has no sidecar")?;
    command!("SAVE").exec(&mut master.connect()?)?;
    node.sidecar.kill9()?;
    ensure!(master.kill());
    master.run("start", "", None)?;
    node.restart_sidecar()?;
    lab.await_in_sync()?;

    let result = lab.command(&["rollback", "--wait"])?;
    ensure!(result.contains("restarted as master"), "{result}");
    Ok(())
}
