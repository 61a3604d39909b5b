//! Upgrades the Sentinels on a host that has no server. Sentinels hold no data, so this is done after the cluster's upgrade has
//! been finalized.

use std::{
    collections::BTreeSet,
    fs,
    net::{SocketAddr, ToSocketAddrs},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_base::atomic_file;
use segue_config::{StoreAddress, host::HostKind};
use segue_core::Release;
use segue_hosts::{
    helper::{ROOT_STATE_DIR, Reporter},
    packages::Packages,
    process::Process,
    systemd::Unit,
};

use super::{
    builds::{self, Build},
    install::Installer,
    neighbours,
    record::Record,
    sentinels::watched,
    server::{Server, is_sentinel},
};

const RECORD_FILE: &str = "sentinels.json";

/// The release to upgrade a host's Sentinels to, and which Sentinels to include.
pub struct Goal {
    pub release: Release,
    pub kind: HostKind,
    /// The cluster's servers. Sentinels that monitor none of them are not upgraded.
    pub servers: Vec<StoreAddress>,
}

/// Checks that [`upgrade`] would be able to download and install the release.
pub fn check(goal: &Goal) -> Result<()> {
    let Some(record) = plan(goal)? else { return Ok(()) };
    record.new.build.packages.as_ref().map_or(Ok(()), Packages::try_install)
}

/// Restarts the Sentinels on the target release, reverting to their old build if that fails. Running it again completes an
/// interrupted upgrade.
pub async fn upgrade(goal: &Goal, reporter: &Reporter) -> Result<()> {
    let record_file = &Path::new(ROOT_STATE_DIR).join(RECORD_FILE);
    // The interrupted call may have been for another release or cluster, so a new plan follows it.
    if let Some(interrupted) = atomic_file::read_json(record_file)? {
        switch(interrupted, record_file, reporter).await?;
    }
    match plan(goal)? {
        Some(record) => switch(record, record_file, reporter).await,
        None => Ok(()),
    }
}

async fn switch(mut record: Record, record_file: &Path, reporter: &Reporter) -> Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(ROOT_STATE_DIR)?;
    record.save(record_file)?;

    let installer = Installer { record_file, reporter, selects_server: false };
    let old = record.old.build.clone();
    let new = record.new.build.clone();
    let mut switch_to = async |build: &Build| {
        installer.complete_move(&mut record)?;
        installer.install_packages(&mut record, build)?;
        installer.switch_sentinels(&mut record, build).await
    };
    let upgraded = switch_to(&new).await;
    if let Err(why) = &upgraded {
        switch_to(&old)
            .await
            .with_context(|| format!("{why:#}; returning to {} has failed too", old.name()))?;
    }
    atomic_file::remove(record_file)?;
    upgraded.map_err(|why| anyhow!("{why:#}; the Sentinel runs {} again", old.name()))?;
    reporter.note(format!("the Sentinel runs {}", new.name()));
    Ok(())
}

/// Finds the Sentinels to upgrade and their old and new builds. Returns `None` if none needs upgrading.
fn plan(goal: &Goal) -> Result<Option<Record>> {
    let ours = resolve(&goal.servers);
    let mut sentinels = Vec::new();
    let mut foreign_ports = Vec::new();
    for process in Process::all().filter(|process| is_sentinel(*process)) {
        let (Some(address), Some(unit)) = (process.addresses().first().copied(), Unit::of(process)) else {
            continue;
        };
        let words = unit.words()?;
        let [program, config, ..] = &*words else { continue };
        let build = Build::identify(program.as_ref(), None, &process.account()?)?;
        let (sentinel, files) =
            Server::with_config(process, address.port(), PathBuf::from(config), build.product.clone())?;
        let servers: Vec<_> = watched(&files).into_iter().map(|(_, address)| address).collect();
        // A package may have replaced the binary without a restart.
        let is_replaced = process.link("exe").is_none_or(|program| !program.exists());
        if !is_replaced && build.belongs_to(&goal.release) {
            continue;
        }
        if resolve(&servers).is_disjoint(&ours) {
            foreign_ports.push(address.port());
        } else {
            sentinels.push((sentinel, build));
        }
    }
    let Some((first, running)) = sentinels.first() else { return Ok(None) };
    if let Some(port) = foreign_ports.first() {
        ensure!(
            goal.kind != HostKind::Packages,
            "the Sentinel shares its package with the one on port {port}, which monitors only other clusters: install {} there \
             yourself, and restart both",
            goal.release
        );
    }
    let others = neighbours::find(None, &[])?;
    ensure!(
        others.is_empty() || goal.kind != HostKind::Packages,
        "the Sentinel shares its package with {}: upgrade it with that server, or disable the unit",
        neighbours::list(&others)
    );
    let old = as_server(running, &goal.kind)?;
    old.fetch()?;
    let new = builds::next(&goal.kind, &first.service.account, &old, &goal.release)?;
    Ok(Some(Record::of_sentinels([old, new], sentinels.into_iter().map(|(sentinel, _)| sentinel).collect())))
}

/// Returns a copy of a Sentinel's build that points to the server binary in the same directory, such as `redis-server`. Packages
/// and other builds are looked up by that path.
fn as_server(build: &Build, kind: &HostKind) -> Result<Build> {
    let mut server = build.clone();
    server.program = build.program.with_file_name(format!("{}-server", build.product));
    if !server.program.exists() {
        server.program.clone_from(&build.program);
    }
    if *kind == HostKind::Packages {
        server.packages = Some(Packages::owning(&server.program)?);
    }
    Ok(server)
}

fn resolve(addresses: &[StoreAddress]) -> BTreeSet<SocketAddr> {
    addresses.iter().flat_map(|address| address.to_string().to_socket_addrs()).flatten().collect()
}
