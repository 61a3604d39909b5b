//! Servers that are not what the upgrade has recorded, and a master that has the only copy of its data.

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];
const IN_PLACE: &str = "order = \"master-first\"\nrestart_master_within = \"60s\"";

fn await_text(site: &Site, command: &str, part: &str) -> Result<()> {
    let found = wait_for(SYNC_TIME_MAX, || Ok(site.segue(0, command)?.contains(part).then_some(())))?;
    found.with_context(|| format!("{part} is not in {:?}", site.segue(0, command)))
}

#[test]
fn a_single_server_keeps_its_data_in_both_directions() -> Result<()> {
    for persistence in ["appendonly yes\nsave \"\"\n", "appendonly yes\nsave 900 1\n", "save \"\"\n"] {
        let mut site = site(&RELEASES, 1, persistence)?;
        site.start(RELEASES[0], &[])?;
        site.init(&[], IN_PLACE)?;
        let server = &site.nodes[0];
        server.ask::<()>("RPUSH list old")?;
        site.upgrade("start --to redis-8.0")?;
        server.ask::<()>("RPUSH list new")?;
        site.upgrade("rollback")?;
        assert_all_run(&site, RELEASES[0])?;
        assert_eq!(server.ask::<Vec<String>>("LRANGE list 0 -1")?, ["old", "new"], "{persistence}");

        server.stop()?;
        server.start(RELEASES[0], &[])?;
        assert_eq!(server.ask::<u8>("LLEN list")?, if persistence.contains("appendonly") { 2 } else { 0 });
    }
    Ok(())
}

#[test]
fn a_single_server_with_new_content_keeps_running_until_that_is_deleted() -> Result<()> {
    let mut site = site(&RELEASES, 1, "appendonly yes\n")?;
    site.start(RELEASES[0], &[])?;
    site.init(&[], IN_PLACE)?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    for command in ["SET kept 1", "HSET new field 1", "HEXPIRE new 9000 FIELDS 1 field"] {
        server.ask::<()>(command)?;
    }
    assert_fails_with(site.upgrade("rollback --accept-losses"), &["delete what redis-7.0"])?;
    server.ask::<()>("DEL new")?;
    site.upgrade("resume")?;
    assert_all_run(&site, RELEASES[0])?;
    ensure!(server.ask::<u8>("GET kept")? == 1);
    Ok(())
}

#[test]
fn a_rollback_returns_a_master_that_somebody_else_has_upgraded() -> Result<()> {
    let mut site = trio(&RELEASES, "appendonly yes\n")?;
    site.init(&[], "")?;
    let master = &site.nodes[0];
    assert_fails_with(site.upgrade("start --to redis-8.0 --hold-before-master"), &["the master is next"])?;
    master.stop()?;
    master.start(RELEASES[1], &[])?;
    await_text(&site, "upgrade explain", "[changed-outside]")?;
    await_text(&site, "status", "somebody else has changed n")?;
    master.ask::<()>("SET late 1")?;
    site.await_links()?;
    site.upgrade("rollback")?;
    assert_all_run(&site, RELEASES[0])?;
    site.await_links()?;
    ensure!(master.ask::<u8>("GET late")? == 1);
    await_text(&site, "upgrade report", "somebody else has changed the server to redis-8.0")
}

#[test]
fn replicas_refuse_an_empty_master_until_the_operator_accepts_it() -> Result<()> {
    let mut site = trio(&RELEASES, "save \"\"\n")?;
    site.init(&[], "")?;
    let (master, replica) = (&site.nodes[0], &site.nodes[1]);
    master.ask::<()>("SET kept 1")?;
    assert_fails_with(site.upgrade("start --to redis-8.0 --hold-before-master"), &["the master is next"])?;
    master.stop()?;
    drop(fs::remove_file(master.dir.join("dump.rdb")));
    master.start(RELEASES[0], &[])?;
    let command = "translate redis-7.0 --loss refuse --all --for 1m";
    await_text(&site, "upgrade explain", command)?;
    ensure!(replica.ask::<u8>("GET kept")? == 1);

    site.segue(0, command)?;
    site.await_links()?;
    ensure!(replica.ask::<u8>("DBSIZE")? == 0);
    Ok(())
}
