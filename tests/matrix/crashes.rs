//! Tests recovery after an older master crashes: its newer replica is promoted, and the other servers replicate from it through
//! Segue.

use anyhow::{Context, Result, ensure};
use segue_lab::{
    cluster::Group,
    command, compare, data,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
};

use crate::cluster::{NO_PINGS, WAIT_MS, await_acknowledged_by, syncs};

struct Site {
    /// The original master. `sibling` is a replica that runs the same release.
    old: Server,
    sibling: Server,
    new: Server,
    sidecar: Sidecar,
    /// Port at which the other servers reach the new master.
    to_new: u16,
}

impl Site {
    /// Starts the servers. The sibling replicates from the old master directly, and the newer server does so through its sidecar.
    fn start(release: &str) -> Result<Self> {
        let older = Store::want(release)?;
        let members = [("old", older.clone()), ("sibling", older), ("n1", Store::want("redis-8.0")?)];
        let group = Group::of(members).arguments(NO_PINGS).start()?;
        let sidecar = group.linked_config(2).start()?;
        let Group { servers: [old, sibling, new], links: [to_old, _, to_new], .. } = group;
        data::fill_core(&mut old.client()?, 1)?;
        let site = Self { old, sibling, new, sidecar, to_new };
        site.sibling.replicate_from(site.old.port())?;
        site.new.replicate_from(to_old)?;
        site.await_up(&site.sibling)?;
        site.await_up(&site.new)?;
        Ok(site)
    }

    fn await_up(&self, replica: &Server) -> Result<()> {
        replica.await_link_up().with_context(|| self.sidecar.log_text())
    }

    /// Restarts the old master from its snapshot file, as a replica of the new master.
    fn return_old(&mut self) -> Result<()> {
        let to_new = self.to_new.to_string();
        let options = Options {
            port: Some(self.old.port()),
            snapshot: Some(self.old.folder().join("dump.rdb")),
            ..Options::new().arguments(&["--replicaof", "127.0.0.1", &to_new])
        };
        self.old = Server::start(self.old.store(), options)?;
        self.await_up(&self.old)
    }

    /// Checks that both replicas acknowledge the new master's writes and have the same data.
    fn assert_equal(&self) -> Result<()> {
        let mut client = self.new.client()?;
        command!("INCR", "compared").exec(&mut client)?;
        let replicas: u64 = command!("WAIT", 2, WAIT_MS).query(&mut client)?;
        ensure!(replicas == 2, "WAIT counts {replicas} of 2 replicas\n{}", self.sidecar.log_text());
        for replica in [&self.sibling, &self.old] {
            compare::assert_equal(self.new.port(), replica.port(), 501)?;
        }
        Ok(())
    }
}

/// Writes keys without an expiry, because masters before 7.0 replicate expiries as relative TTLs.
fn write(master: &Server, who: &str, count: u32) -> Result<()> {
    let mut client = master.client()?;
    for n in 0..count {
        command!("SET", format!("key:{n}"), format!("{who}:{n}")).exec(&mut client)?;
        command!("RPUSH", "list", format!("{who}:{n}")).exec(&mut client)?;
    }
    Ok(())
}

/// Writes commands that need rewriting for every release before 8.0, and that get longer for some releases.
fn write_newer(master: &Server) -> Result<()> {
    let mut client = master.client()?;
    for n in 0..100 {
        command!("SET", format!("timed:{n}"), n, "EX", 10_000).exec(&mut client)?;
        command!("HSETEX", "hash", "KEEPTTL", "FIELDS", 1, n, n).exec(&mut client)?;
    }
    Ok(())
}

/// Checks that replicas get a partial resync after a crash if no writes from the old master were lost. The sibling resumes from the
/// promoted server, and the old master restarts at an earlier point in the same stream.
fn assert_replicas_resume_after_a_crash(release: &str) -> Result<()> {
    let mut site = Site::start(release)?;
    write(&site.old, "early", 50)?;
    command!("SAVE").exec(&mut site.old.client()?)?;
    let mut client = site.old.client()?;
    for n in 0..500 {
        command!("RPUSH", "list", n).exec(&mut client)?;
    }
    await_acknowledged_by(2, &site.old)?;

    site.old.kill9()?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut site.new.client()?)?;
    site.sibling.replicate_from(site.to_new)?;
    site.await_up(&site.sibling)?;
    write_newer(&site.new)?;
    site.return_old()?;
    write_newer(&site.new)?;
    site.assert_equal()?;
    // The sibling resumes. The old master resumes too if its snapshot file holds the replication offset.
    let (full, partial) = syncs(&site.new)?;
    ensure!(full <= 1 && partial >= 1, "{full} full and {partial} partial syncs\n{}", site.new.log_text());
    Ok(())
}

/// Checks that diverged servers get a full sync. The old master and the sibling apply more writes after the newer server is
/// promoted. The newer server never sees those writes, even though its own offset advances just as far.
fn assert_diverged_stores_get_a_full_sync(release: &str) -> Result<()> {
    let mut site = Site::start(release)?;
    write(&site.old, "early", 50)?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut site.new.client()?)?;
    write(&site.old, "lost", 20)?;
    let mut client = site.old.client()?;
    command!("SET", "of the dead", "lost").exec(&mut client)?;
    let replicas: u64 = command!("WAIT", 1, WAIT_MS).query(&mut client)?;
    ensure!(replicas >= 1, "the sibling does not acknowledge the old master's writes");
    command!("SAVE").exec(&mut client)?;
    write(&site.new, "kept", 40)?;
    write_newer(&site.new)?;

    site.old.kill9()?;
    let (full, _) = syncs(&site.new)?;
    site.sibling.replicate_from(site.to_new)?;
    site.await_up(&site.sibling)?;
    site.return_old()?;
    write_newer(&site.new)?;
    site.assert_equal()?;
    ensure!(
        syncs(&site.new)?.0 == full + 2,
        "expected two more full syncs than {full}, found {:?}\n{}",
        syncs(&site.new)?,
        site.new.log_text()
    );
    for replica in [&site.sibling, &site.old] {
        let lost: bool = command!("EXISTS", "of the dead").query(&mut replica.client()?)?;
        ensure!(!lost, "a write that only the dead master had is on {}", replica.store().name());
    }
    Ok(())
}

#[test]
fn replicas_resume_from_the_successor_of_a_crashed_6_0_master() -> Result<()> {
    assert_replicas_resume_after_a_crash("redis-6.0")
}

#[test]
fn replicas_resume_from_the_successor_of_a_crashed_7_0_master() -> Result<()> {
    assert_replicas_resume_after_a_crash("redis-7.0")
}

#[test]
fn stores_that_diverged_from_the_successor_of_a_6_0_master_get_a_full_sync() -> Result<()> {
    assert_diverged_stores_get_a_full_sync("redis-6.0")
}

#[test]
fn stores_that_diverged_from_the_successor_of_a_7_0_master_get_a_full_sync() -> Result<()> {
    assert_diverged_stores_get_a_full_sync("redis-7.0")
}
