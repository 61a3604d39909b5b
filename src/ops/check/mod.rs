//! `segue check`, which looks for problems in a node's config and, with `--live`, in everything that an upgrade depends on. It
//! makes no changes.
//!
//! | module | checks |
//! |---|---|
//! | `list`, `report` | nothing; the checks in order, and their results |
//! | `inspection`, `layout` | nothing; they observe the servers once, and plan from that |
//! | `host` | the config's tables, and access to the admin API |
//! | `stores` | credentials, permissions, releases, clocks, links to the servers, and their managers |
//! | `start` | the preconditions for starting an upgrade |
//! | `node` | that both releases start |
//! | `mesh` | connectivity to the other sidecars, and certificates in both client and server roles |

mod host;
mod inspection;
mod layout;
pub mod list;
mod mesh;
mod node;
mod report;
mod start;
mod stores;

use std::{ffi::OsStr, net::SocketAddr, sync::Arc};

use segue_agent::{
    checks::{Check, CheckStage, Subject},
    environment::host::LocalHost,
};
use segue_api::standby::StandbyChoice;
use segue_config::{Config, LinkTarget, ReleaseSetting};
use segue_core::{Protocol, Release};
use segue_store::{
    driver::{ConnectOptions, DriverError, Probe},
    family::Wording,
};

use crate::{Error, Servers};
use inspection::{Inspection, Observed};
use list::Method;
use report::Report;
pub use report::{CheckOutcome, CheckResult, NO_ACTION};

/// Runs all `--live` checks. If `to` is set, this includes the checks for an upgrade to that release. Hook binaries are looked up
/// in `search_path`.
pub async fn live(
    config: &Config,
    servers: &Servers,
    search_path: Option<&OsStr>,
    to: Option<&Release>,
    standby: &StandbyChoice,
) -> Result<Vec<CheckResult>, Error> {
    let driver = (servers.driver)(config)?;
    let driver = driver.as_deref();
    let (observed, status) = match (driver, &config.node.store) {
        (Some(driver), Some(own)) => (
            Observed::read(config, servers, driver, own).await,
            driver.status().await.map(|own| (driver, own)),
        ),
        _ => (Observed::default(), Err(DriverError::Failed("its protocol has no driver".to_owned()))),
    };
    let host = LocalHost { search_path: search_path.map(OsStr::to_owned) };
    let mut subject = None;
    if let (Some(_), Some(upgrade)) = (&config.node.store, &config.upgrade) {
        let server = match &status {
            Ok((driver, own)) => Ok(observed.layout.own_part(config, upgrade, standby, *driver, own).await),
            Err(error) => Err(error.clone()),
        };
        subject = Some(Subject::new(CheckStage::Live, (config, upgrade), &host, to, server));
    }
    Ok(make_checks(&Inspection { config, servers, to, driver, observed: &observed, subject }).await)
}

async fn make_checks(inspection: &Inspection<'_>) -> Vec<CheckResult> {
    let mut results = Vec::new();
    for (check, method) in list::ALL {
        let mut report = Report::of(*check);
        match method {
            Method::Judge(judge) => judge(inspection, &mut report),
            Method::Query(query) => query(inspection, &mut report).await,
        }
        results.extend(report.results);
    }
    let Some(subject) = &inspection.subject else { return results };
    for (check, method) in Check::of(CheckStage::Live) {
        let mut report = Report::of(*check);
        let is_explained = results.iter().any(CheckResult::makes_server_unusable);
        for finding in check.run(method, subject).await {
            report.record(&inspection.config.node.id, finding, is_explained);
        }
        results.extend(report.results);
    }
    results
}

/// Returns warnings about a config that is valid but may not work as intended.
pub async fn warnings(config: &Config, servers: &Servers) -> Vec<String> {
    let Some(protocol) = servers.protocol.as_deref() else { return Vec::new() };
    let mut warnings = release_warnings(config, protocol);
    if let Some(probe) = servers.probe.as_deref() {
        warnings.extend(store_warnings(config, protocol, probe, &servers.wording).await);
    }
    warnings
}

/// Returns a warning for each configured release that this version of Segue doesn't recognize.
fn release_warnings(config: &Config, protocol: &dyn Protocol) -> Vec<String> {
    let own = ("[node]".to_owned(), &config.node.release);
    let peers = config.peers.iter().map(|peer| (format!("[[peer]] {}", peer.id), &peer.release));
    let warning = |(table, setting): (String, &ReleaseSetting)| {
        let ReleaseSetting::Fixed(release) = setting else { return None };
        Some(format!("{table} release = \"{release}\": {}", unknown_release(protocol, release)?))
    };
    std::iter::once(own).chain(peers).filter_map(warning).collect()
}

fn unknown_release(protocol: &dyn Protocol, release: &Release) -> Option<String> {
    let known = protocol.stand_in(release)?;
    Some(format!("this Segue does not know the release, and takes the server for {known}"))
}

/// Queries this node's server, if it listens on loopback, for problems that the config file alone doesn't reveal. An unreachable
/// server produces no warning, since that is not a config problem.
async fn store_warnings(
    config: &Config,
    protocol: &dyn Protocol,
    probe: &dyn Probe,
    wording: &Wording,
) -> Vec<String> {
    let node = &config.node;
    let Some(store) = node.store.as_ref().filter(|store| store.is_loopback()) else { return Vec::new() };
    let options = ConnectOptions {
        address: store.clone(),
        credentials: node.credentials.clone(),
        keys: config.tls.clone().filter(|_| node.tls).map(Arc::new),
        mark: None,
        limit: config.limits.probe_timeout,
        bytes_max: None,
    };
    let mut warnings = Vec::new();
    if node.release == ReleaseSetting::Auto
        && let Ok((server, _)) = probe.identify(&options).await
        && let Some(release) = protocol.recognize(&server.store, &server.version)
        && let Some(problem) = unknown_release(protocol, &release)
    {
        warnings.push(format!(
            "[node] store = \"{store}\": it reports {release}; {problem}; set release if another one fits better"
        ));
    }
    let listener = open_listener(config);
    if let Some(listen) = listener
        && probe.trusts_its_host(&options).await.is_ok_and(|trusts| trusts)
    {
        warnings.push(format!("[[link]] listen = \"{listen}\": {}", wording.unprotected));
    }
    warnings
}

/// Returns a link address through which remote clients can reach this node's server without a client certificate, if there is
/// one.
fn open_listener(config: &Config) -> Option<SocketAddr> {
    let mut to_store = config.links.iter().filter(|link| link.to == LinkTarget::Store && !link.bus);
    let is_open = |listen: SocketAddr| !listen.ip().is_loopback();
    to_store.find(|link| is_open(link.listen) && !config.authenticates_dialers(link)).map(|link| link.listen)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use async_trait::async_trait;
    use segue_core::Capabilities;
    use segue_redis::Redis;
    use segue_store::driver::{DriverError, ServerVersion};

    use super::*;

    /// A fake server that reports an unknown release, and has `protected-mode` on and no password.
    struct Unknown;

    #[async_trait]
    impl Probe for Unknown {
        async fn identify(&self, _: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError> {
            let (store, version) = ("valkey".to_owned(), "99.1.3".to_owned());
            Ok((ServerVersion { store, version, is_borrowed: false }, Capabilities::default()))
        }

        async fn trusts_its_host(&self, _: &ConnectOptions) -> Result<bool, DriverError> {
            Ok(true)
        }
    }

    fn config(node: &str, listen: &str) -> Config {
        let text = format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\n{node}\n[[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\n\
             release = \"redis-7.1\"\n[[link]]\nlisten = \"{listen}\"\nto = \"store\""
        );
        let redis: &dyn Protocol = &Redis;
        Config::parse(Path::new("segue.toml"), &text, &[redis.into()]).unwrap()
    }

    #[test]
    fn unknown_releases_in_the_file_are_named() {
        let config = config("store = \"127.0.0.1:6401\"\nrelease = \"redis-8.0\"", "127.0.0.1:7401");
        let expected = "[[peer]] n2 release = \"redis-7.1\": this Segue does not know the release, and takes the server \
                        for redis-7.0";
        assert_eq!(release_warnings(&config, &Redis), [expected]);
    }

    #[tokio::test]
    async fn the_store_is_asked_for_its_release_and_its_protection() {
        let wording = Wording { unprotected: "the server has no password", ..Wording::default() };
        let warnings = async |store: &str, listen: &str| {
            store_warnings(&config(&format!("store = \"{store}\""), listen), &Redis, &Unknown, &wording).await
        };
        let open = warnings("127.0.0.1:6401", "0.0.0.0:7401").await;
        assert!(open[0].starts_with("[node] store = \"127.0.0.1:6401\": it reports valkey-99.1"), "{open:?}");
        assert!(
            open[1].starts_with("[[link]] listen = \"0.0.0.0:7401\": the server has no password"),
            "{open:?}"
        );
        assert_eq!(warnings("127.0.0.1:6401", "127.0.0.1:7401").await, open[..1], "not open to other hosts");
        // Such a server refuses the sidecar itself.
        assert!(warnings("192.0.2.1:6401", "0.0.0.0:7401").await.is_empty());
    }
}
