//! Links between servers that reject the sidecar's login, as they do after a change of password.

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for, cluster::Group, command, server::SYNC_TIME_MAX, sidecar::Sidecar, stores::Store,
};

/// A master, and a replica with a sidecar that has no password. The connections predate any password.
struct Site {
    master: Connection,
    replica: Connection,
    sidecar: Sidecar,
    group: Group<2>,
}

impl Site {
    fn start(master: &str, replica: &str) -> Result<Self> {
        let members = [("n1", Store::want(master)?), ("n2", Store::want(replica)?)];
        let group = Group::of(members).arguments(&["--repl-diskless-sync-delay", "0"]).start()?;
        let sidecar = group.config(1).link(group.links[1], "n1").start()?;
        let mut site =
            Self { master: group.servers[0].client()?, replica: group.servers[1].client()?, sidecar, group };
        command!("SET", "from", "master").exec(&mut site.master)?;
        command!("SET", "from", "replica").exec(&mut site.replica)?;
        let knows_own = || Ok(site.sidecar.status()?.to_string().contains(replica).then_some(()));
        wait_for(SYNC_TIME_MAX, knows_own)?.context("the sidecar doesn't query its server")?;
        Ok(site)
    }

    /// Gives the servers different passwords, and connects the replica as a user with these additional rights.
    fn replicate_with(&mut self, rights: &[&str]) -> Result<()> {
        command!("ACL", "SETUSER", "link", "on", ">third", "+psync", "+replconf", "+ping", rights)
            .exec(&mut self.master)?;
        command!("CONFIG", "SET", "requirepass", "first").exec(&mut self.master)?;
        command!("CONFIG", "SET", "requirepass", "second", "masteruser", "link", "masterauth", "third")
            .exec(&mut self.replica)?;
        Ok(command!("REPLICAOF", "127.0.0.1", self.group.links[1]).exec(&mut self.replica)?)
    }

    fn await_data_from(&mut self, server: &str) -> Result<()> {
        let has_it = || {
            Ok(command!("GET", "from").query::<String>(&mut self.replica).ok().filter(|from| from == server))
        };
        wait_for(SYNC_TIME_MAX, has_it)?.map(drop).with_context(|| self.sidecar.log_text())
    }
}

#[test]
fn the_replicas_own_login_reveals_a_newer_master() -> Result<()> {
    let mut site = Site::start("redis-8.0", "redis-7.0")?;
    site.replicate_with(&["+info"])?;
    site.await_data_from("master")?;
    assert_eq!(site.sidecar.metric("segue_login_rejected")?, Some(1.0));
    let shown = site.sidecar.status()?.to_string() + &site.sidecar.log_text();
    ensure!(shown.contains("rejects the sidecar's password") && !shown.contains("third"), "{shown}");
    Ok(())
}

#[test]
fn without_any_login_a_readable_snapshot_passes() -> Result<()> {
    let mut site = Site::start("redis-7.0", "redis-7.0")?;
    site.replicate_with(&[])?;
    site.await_data_from("master")
}

#[test]
fn without_any_login_a_newer_snapshot_is_refused_before_the_replica_flushes() -> Result<()> {
    let mut site = Site::start("redis-8.0", "redis-7.0")?;
    site.replicate_with(&[])?;
    let is_refused = || Ok(site.sidecar.status()?.to_string().contains("unknown-release").then_some(()));
    wait_for(SYNC_TIME_MAX, is_refused)?.with_context(|| site.sidecar.log_text())?;
    site.await_data_from("replica")
}
