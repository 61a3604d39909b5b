//! `segue leave`, which restores direct connections for this node's server so that its sidecar can be removed.
//!
//! 1. Check that no upgrade is in progress and that all servers run the same release.
//! 2. Check that nothing refers to a server by a sidecar's address.
//! 3. Point a replica directly at its master instead of at a sidecar, and revert if the link doesn't come up. In a sharded
//!    cluster, the servers propagate their new addresses themselves. Then persist the server's role to its config files.
//! 4. Stop intercepting new connections. Existing ones keep going through the sidecar until it exits, so no client is
//!    interrupted.
//! 5. List any replicas and clients that still connect to the sidecar, since they have to be moved first.

mod dependents;

use std::{path::Path, time::Duration};

use segue_agent::environment::host::LocalHost;
use segue_api::upgrade::UpgradeStatus;
use segue_base::poll::Poller;
use segue_config::{Config, StoreAddress};
use segue_core::{Protocol, Release, Verdict};
use segue_intercept::{self as intercept, Plan, watch};
use segue_store::{control::Store, driver::StoreStatus};
use segue_upgrade::{status::phase_kind::PhaseKind, steps::Step};

use self::dependents::{check_dependents, check_fixed_address};
use crate::{
    Error, Event, Progress, Servers,
    client::{self, Sidecar, typed},
    escape_control,
};

/// Timeout for a replica to start replicating directly from its master. It doesn't apply while a full sync is being loaded.
const LINK_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a replica may take to reconnect, as after its sidecar has been replaced.
const RELINK_TIME_MAX: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(250);

pub struct Report {
    /// The sidecar address that the server replicated from before it was repointed, if any.
    pub left: Option<StoreAddress>,
    /// Whether cluster bus traffic goes through this sidecar. If so, it must keep running until `segue leave` has been run on all
    /// other nodes.
    pub has_bus: bool,
}

/// Restores direct connections for this node's server. `check_addresses` is the server family's check that nothing refers to a
/// server by a sidecar's address.
///
/// # Errors
/// Segue is still needed, or the direct link could not be established. In that case, the server keeps replicating as before.
pub async fn run(
    config: &Config,
    accepts_full_sync: bool,
    servers: &Servers,
    check_addresses: impl AsyncFn(&Config, &dyn Store) -> Result<(), Error>,
    progress: &Progress,
) -> Result<Report, Error> {
    let left_over = check_no_upgrade(config).await?;
    let mut report = Report { left: None, has_bus: config.links.iter().any(|link| link.bus) };
    let mut followed = None;
    if let Some(driver) = (servers.driver)(config)? {
        check_releases(config, servers, &*driver).await?;
        check_addresses(config, &*driver).await?;
        if left_over == LeftOver::Switchover {
            end_switchover(&*driver).await?;
        }
        followed = driver.status().await.map_err(Error::failed)?.follows;
        // In a sharded cluster, the servers repoint their replicas themselves.
        if !report.has_bus {
            report.left = leave_sidecars(config, &*driver, accepts_full_sync, progress).await?;
        }
        if let Some(upkeep) =
            driver.setup().upkeep().filter(|_| config.upgrade.is_some() || report.left.is_some())
            && let Err(why) =
                segue_agent::steps::upkeep::finish(&LocalHost::default(), config, upkeep, 0).await
        {
            progress(Event::Step(format!(
                "the server may come back in another role when it restarts: {why}"
            )));
        }
    }
    if let Some(plan) = Plan::of(config) {
        check_fixed_address(config, followed.as_ref()).await?;
        watch::withdraw(&plan, &config.state.dir, || intercept::release(&plan)).map_err(Error::failed)?;
        let step =
            "new connections are no longer intercepted; existing connections use the sidecar until it ends";
        progress(Event::Step(step.to_owned()));
    }
    check_dependents(config, progress).await?;
    Ok(report)
}

/// Checks that this node no longer needs its sidecar, without changing anything. The Segue packages run this before they are
/// uninstalled.
///
/// # Errors
/// Segue is still needed. The message gives the reason and the `segue leave` command to run.
pub async fn check(
    config: &Config,
    file: &Path,
    servers: &Servers,
    progress: &Progress,
) -> Result<(), Error> {
    still_needed(config, servers, progress).await.map_err(|error| {
        Error::failed(format_args!(
            "{error}\n{} still needs its sidecar; link its server directly first: segue leave --config {}",
            config.node.id,
            file.display()
        ))
    })
}

async fn still_needed(config: &Config, servers: &Servers, progress: &Progress) -> Result<(), Error> {
    // Without its sidecar, a node has no links between different releases that could break.
    let is_running =
        client::get(&Sidecar::of_config(config.admin.clone().into()), "/v1/status").await.is_ok();
    if is_running {
        check_no_upgrade(config).await?;
    }
    if config.intercept.is_some() && watch::wanted(&config.state.dir).is_some() {
        return Err(Error::failed("the kernel still redirects the connections of this node to the sidecar"));
    }
    if let Some(driver) = (servers.driver)(config)? {
        if is_running {
            check_releases(config, servers, &*driver).await?;
        }
        let own = match driver.status().await {
            Ok(own) => own,
            Err(error) if is_running => return Err(Error::failed(error)),
            Err(_) => {
                let caveat = "the server and its sidecar are down, so neither was checked: before you start the server, make sure that \
                              it has its master's release and doesn't replicate through a sidecar";
                progress(Event::Step(caveat.to_owned()));
                return Ok(());
            }
        };
        let followed = own.follows.filter(|_| !own.is_master);
        if let Some(followed) = followed
            .filter(|followed| config.peer_at(followed).is_some_and(|master| master.store != *followed))
        {
            return Err(Error::failed(format_args!("the server replicates through {followed}, a sidecar")));
        }
    }
    check_dependents(config, progress).await
}

/// What remains of an upgrade that can't be finished.
#[derive(PartialEq, Eq)]
enum LeftOver {
    Nothing,
    Switchover,
}

/// Lifts the pause that an abandoned switchover may have left on the remaining server, which the operator must have made master.
async fn end_switchover(driver: &dyn Store) -> Result<(), Error> {
    if !driver.status().await.map_err(Error::failed)?.is_master {
        let command =
            driver.setup().promotion_command().map(|command| format!(" ({command})")).unwrap_or_default();
        return Err(Error::failed(format_args!(
            "a switchover was interrupted: make this server the master{command}, and try again"
        )));
    }
    driver.promote().await.map_err(Error::failed)
}

/// Checks that the last upgrade has finished. While one is running, the sidecars would point the servers back at their links.
async fn check_no_upgrade(config: &Config) -> Result<LeftOver, Error> {
    if config.mesh.is_none() && config.etcd.is_none() {
        return Ok(LeftOver::Nothing);
    }
    let admin = Sidecar::of_config(config.admin.clone().into());
    let response = client::get_when_joined(&admin, "/v1/upgrade").await.map_err(|error| {
        let hint =
            "only the sidecar knows whether an upgrade is over, so it has to run until the server has left";
        Error::failed(format_args!("{error}; {hint}"))
    })?;
    let status: UpgradeStatus = typed(response)?;
    let Some(open) = status.transaction.as_ref().filter(|transaction| !transaction.over) else {
        return Ok(LeftOver::Nothing);
    };
    // By removing the partner from the config, the operator has declared it lost.
    let is_listed = |partner: &str| {
        config.mesh.iter().flat_map(|mesh| &mesh.members).any(|member| *member.id == *partner)
    };
    if lost_partner(&status).is_some_and(|partner| !is_listed(partner)) {
        let is_switching = open.pending.iter().any(|pending| pending.step == Step::MoveMaster.label());
        return Ok(if is_switching { LeftOver::Switchover } else { LeftOver::Nothing });
    }
    let remedy = match PhaseKind::of(&open.phase) {
        _ if open.paused.is_some() => "it is paused, and segue upgrade explain shows how to continue",
        _ if status.nodes.iter().any(|node| !node.reachable) => {
            "a node doesn't answer, and segue upgrade explain shows how to continue"
        }
        PhaseKind::Upgraded => "complete it with segue upgrade finalize or rollback",
        PhaseKind::Finalizing | PhaseKind::RollingBack => {
            "wait for its end with segue upgrade status --watch"
        }
        _ => "wait until all nodes are upgraded, or run segue upgrade rollback",
    };
    Err(Error::failed(format_args!(
        "upgrade {} is not over ({}): {remedy}",
        open.id,
        escape_control(&open.phase)
    )))
}

/// Returns the other member of a mesh of two, if it doesn't answer. Nothing can be agreed without it, not even to drop it.
#[must_use]
pub fn lost_partner(status: &UpgradeStatus) -> Option<&str> {
    let pair @ [_, _] = &*status.mesh.members else { return None };
    pair.iter()
        .find(|member| member.votes && !member.reachable && member.id != status.node)
        .map(|member| &*member.id)
}

/// Explains how to get out of a mesh of two once `partner` is lost.
#[must_use]
pub fn way_out_without(partner: &str) -> String {
    format!(
        "If {partner} is gone for good, make the remaining server a master, and run segue remove --skip {partner}; without segue deploy, \
         delete that [[peer]] and run segue leave. The server keeps its current release, and an open upgrade can't be rolled back afterwards"
    )
}

/// Checks that all servers run the same release, and so can replicate without translation.
async fn check_releases(config: &Config, servers: &Servers, driver: &dyn Store) -> Result<(), Error> {
    let Some(protocol) = servers.protocol.as_deref() else { return Ok(()) };
    let own = driver.status().await.map_err(Error::failed)?;
    for peer in &config.peers {
        let status = driver.status_of(&peer.store).await.map_err(|error| {
            Error::failed(format_args!(
                "the server of {} can't be queried for its release: {error}; start it, or remove its [[peer]] if it is gone",
                peer.id
            ))
        })?;
        if !understand_each_other(protocol, &own, &status) {
            return Err(Error::failed(format_args!(
                "{} runs {} {} and {} runs {} {}: their link needs Segue until all nodes run one release",
                config.node.id, own.store, own.version, peer.id, status.store, status.version
            )));
        }
    }
    Ok(())
}

fn understand_each_other(protocol: &dyn Protocol, one: &StoreStatus, other: &StoreStatus) -> bool {
    let release = |status: &StoreStatus| protocol.recognize(&status.store, &status.version);
    let passes = |from: &Release, to: &Release| protocol.verdict(from, to) == Verdict::Same;
    let is_same_version = (&one.store, &one.version) == (&other.store, &other.version);
    is_same_version
        || protocol.releases().is_empty()
        || release(one).zip(release(other)).is_some_and(|(one, other)| {
            one.short() == other.short() && passes(&one, &other) && passes(&other, &one)
        })
}

/// If this node's server replicates through a sidecar, points it directly at its master. Returns the previous address.
async fn leave_sidecars(
    config: &Config,
    driver: &dyn Store,
    accepts_full_sync: bool,
    progress: &Progress,
) -> Result<Option<StoreAddress>, Error> {
    let node = &config.node.id;
    let poller = Poller::new(RELINK_TIME_MAX, POLL_PERIOD);
    let mut own = driver.status().await.map_err(Error::failed)?;
    while !own.is_master && !own.link_up && poller.again().await {
        own = driver.status().await.map_err(Error::failed)?;
    }
    let Some(followed) = own.follows.as_ref().filter(|_| !own.is_master) else { return Ok(None) };
    if !own.link_up {
        return Err(Error::failed(format_args!(
            "the server of {node} is not connected to its master at {followed}; wait until it is, then leave"
        )));
    }
    let master = config.peer_at(followed).ok_or_else(|| {
        Error::failed(format_args!(
            "the server of {node} replicates from {followed}, which is neither a server nor a dial address in the config; \
             point it at its master yourself, or wait for a failover if that host is gone"
        ))
    })?;
    let master_status = driver.status_of(&master.store).await.map_err(Error::failed)?;
    // A translated stream is counted by a replication ID that the master does not know.
    if !own.position().shares_history(&master_status.position()) && !accepts_full_sync {
        return Err(Error::failed(format_args!(
            "the server of {node} counts a translated stream by a replication ID of its own, so that it needs a full sync \
             from {}: repeat this at a quiet time with --full-sync",
            master.id
        )));
    }
    if *followed == master.store {
        return Ok(None);
    }
    driver.follow(&master.store).await.map_err(Error::failed)?;
    if let Err(why) = wait_until_linked(driver, &master.store).await {
        let returned = driver.follow(followed).await;
        let outcome = returned
            .map_or_else(|error| error.to_string(), |_| format!("it replicates from {followed} again"));
        return Err(Error::failed(format_args!(
            "the server of {node} could not replicate from {} directly: {why}; {outcome}",
            master.store
        )));
    }
    progress(Event::Step(format!(
        "{node} replicates from {} directly, and no longer through {followed}",
        master.store
    )));
    Ok(Some(followed.clone()))
}

/// Waits until this node's server has a working replication link to `master`.
async fn wait_until_linked(driver: &dyn Store, master: &StoreAddress) -> Result<(), String> {
    let mut poller = Poller::new(LINK_TIME_MAX, POLL_PERIOD);
    loop {
        let why = match driver.status().await {
            Ok(own) if own.link_up && own.follows.as_ref() == Some(master) => return Ok(()),
            Ok(own) if own.loading => {
                poller.restart();
                String::new()
            }
            Ok(_) => "its link does not come up; see the server's log".to_owned(),
            Err(error) => error.to_string(),
        };
        if !poller.again().await {
            return Err(why);
        }
    }
}

#[cfg(test)]
mod tests {
    use segue_redis::Redis;

    use super::*;

    pub fn parse(text: &str) -> Config {
        let redis: &dyn Protocol = &Redis;
        Config::parse(Path::new("/etc/segue/segue.toml"), text, &[redis.into()]).unwrap()
    }

    pub fn config() -> Config {
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
            [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\ndial = \"127.0.0.1:7402\"\n\
            [[peer]]\nid = \"n3\"\nstore = \"127.0.0.1:6403\"\n\
            [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n\
            [[link]]\nlisten = \"127.0.0.1:7413\"\nto = \"n3\"\n\
            [[link]]\nlisten = \"127.0.0.1:7400\"\nto = \"master\"\n";
        parse(text)
    }

    #[test]
    fn the_master_behind_an_address_is_found() {
        let config = config();
        let found = |port: u16| {
            let address = std::net::SocketAddr::from(([127, 0, 0, 1], port));
            config.peer_at(&address.into()).map(|peer| peer.id.to_string())
        };
        assert_eq!(
            [6402, 7402, 7413].map(found).each_ref().map(Option::as_deref),
            [Some("n2"), Some("n2"), Some("n3")]
        );
        assert_eq!((found(7401), found(9)), (None, None));
    }

    #[test]
    fn stores_of_different_releases_still_need_segue() {
        let do_they = |one: &str, other: &str| {
            understand_each_other(&Redis, &StoreStatus::linked(one), &StoreStatus::linked(other))
        };
        assert!(do_they("8.0.6", "8.0.6") && do_they("7.2.4", "7.2.5") && do_they("99.1.0", "99.1.0"));
        assert!(!do_they("7.2.4", "7.0.15") && !do_they("8.0.6", "8.2.3") && !do_they("99.1.0", "8.0.6"));
    }
}
