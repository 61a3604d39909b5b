//! Tests the rollback of servers whose binary no longer starts.

use super::*;

/// Upgrades to Redis 8.0, changes a setting and a user, breaks the new binary, and rolls back.
fn assert_rolls_back(old: &str, break_binary: impl Fn(&Path) -> std::io::Result<()>) -> Result<()> {
    let mut site = trio(&[old, "redis-8.0"], "user app on >a ~app:* +@all\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    for node in &site.nodes {
        node.ask::<()>("CONFIG SET maxmemory-policy allkeys-lru")?;
        node.ask::<()>("ACL SETUSER unsaved on >b ~* +get")?;
    }
    site.nodes[site.masters()[0]].ask::<()>("SET kept 1")?;
    break_binary(&site.root().join(Store::want("redis-8.0")?.name()).join("server"))?;

    site.upgrade("rollback")?;
    assert_all_run(&site, old)?;
    assert_settings(&site, &[("maxmemory-policy", "allkeys-lru")])?;
    for node in &site.nodes {
        let users: Vec<String> = node.ask("ACL LIST")?;
        ensure!(users.len() == 3 && users[0].contains("~app:*"), "{users:?}");
        ensure!(node.ask::<u8>("GET kept")? == 1);
    }
    Ok(())
}

#[test]
fn a_rollback_needs_no_new_binary_that_starts() -> Result<()> {
    assert_rolls_back("redis-6.0", |binary| fs::write(binary, "#!/bin/sh\nexit 1\n"))
}

#[test]
fn a_rollback_needs_no_new_binary_that_answers() -> Result<()> {
    assert_rolls_back("redis-6.2", |binary| fs::write(binary, "#!/bin/sh\nexec sleep 600\n"))
}

#[test]
fn a_rollback_needs_no_new_binary_at_all() -> Result<()> {
    assert_rolls_back("redis-7.0", |binary| fs::remove_file(binary))
}

#[test]
fn content_that_only_the_broken_binary_could_load_is_omitted_with_consent() -> Result<()> {
    let mut site = site(&["redis-6.2", "redis-8.0"], 1, "appendonly yes\n")?;
    site.start("redis-6.2", &[])?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    let library = "#!lua name=counters\nredis.register_function('one', function() return 1 end)";
    redis::cmd("FUNCTION").arg("LOAD").arg(library).exec(&mut server.connect()?)?;
    server.ask::<()>("SET kept 1")?;
    server.crash()?;
    fs::write(site.root().join(Store::want("redis-8.0")?.name()).join("server"), "#!/bin/sh\nexit 1\n")?;

    let parts = ["--accept-losses omits that", "exited while it started; it has logged nothing"];
    assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 3m"), &parts)?;
    let said = site.upgrade("rollback --accept-losses")?;
    ensure!(said.contains("Data was lost") && said.contains("kept-by-rollback-1"), "{said}");
    assert_all_run(&site, "redis-6.2")?;
    assert_eq!(server.ask::<u8>("GET kept")?, 1);
    Ok(())
}
