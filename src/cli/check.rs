//! `segue check`.

use std::{
    fmt::Write as _,
    io::{self, Write as _},
    net::SocketAddr,
    path::Path,
    sync::Arc,
};

use segue_base::tls::TlsOptions;
use segue_config::{Config, KnownProtocol, LinkTarget, ReleaseSetting, StoreAddress};
use segue_core::{Protocol, Release};
use segue_store::driver::{ConnectOptions, Probe};

use super::{Failure, print};
use crate::registry;

/// Checks a config file and prints a summary of it. Warnings go to stderr, or into the JSON.
///
/// # Errors
/// The file is invalid; the error lists all problems.
pub async fn run(file: &Path, protocols: &[KnownProtocol<'_>], json: bool) -> Result<(), Failure> {
    let config = Config::load(file, protocols)?;
    let mut warnings: Vec<_> = config.warnings.iter().map(|warning| format!(":{warning}")).collect();
    if let Some(family) = registry::family(&config.node.protocol) {
        let mut more = release_warnings(&config, &*family.protocol);
        if let Some(probe) = family.probe {
            more.extend(store_warnings(&config, &*family.protocol, &*probe).await);
        }
        warnings.extend(more.into_iter().map(|warning| format!(": {warning}")));
    }
    let summary = summary(&config, protocols);
    if json {
        let warnings: Vec<_> =
            warnings.iter().map(|warning| format!("{}{warning}", file.display())).collect();
        let lines: Vec<_> = summary.lines().filter(|line| *line != "ok").collect();
        let answer = serde_json::json!({ "ok": true, "warnings": warnings, "summary": lines });
        return print(&format!("{answer:#}\n"));
    }
    for warning in warnings {
        let _unwritable = writeln!(io::stderr(), "warning: {}{warning}", file.display());
    }
    print(&summary)
}

/// Names the configured releases that this Segue does not know.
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
    Some(format!("this Segue does not know the release, and takes the store for {known}"))
}

/// Asks this node's store, if it listens on loopback, for what the file can't tell. A store that does not answer is no
/// problem of the file.
async fn store_warnings(config: &Config, protocol: &dyn Protocol, probe: &dyn Probe) -> Vec<String> {
    let node = &config.node;
    let Some(store) = node.store.as_ref().filter(|store| is_on_loopback(store)) else { return Vec::new() };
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
        warnings.push(format!(
            "[[link]] listen = \"{listen}\": the store has no password, so its protected-mode refuses everyone there whose \
             address no [[peer]] names; for others, set a password in the store, or auth_clients = \"yes\" under [tls]"
        ));
    }
    warnings
}

/// Returns whether a store takes connections of the sidecar for those of a client on its own host.
fn is_on_loopback(store: &StoreAddress) -> bool {
    store.host() == "localhost" || store.socket_addr().is_some_and(|address| address.ip().is_loopback())
}

/// Returns an address at which clients of other hosts reach this node's store without a certificate.
fn open_listener(config: &Config) -> Option<SocketAddr> {
    let mut to_store = config.links.iter().filter(|link| link.to == LinkTarget::Store && !link.bus);
    let is_open = |listen: SocketAddr| !listen.ip().is_loopback();
    to_store.find(|link| is_open(link.listen) && !config.authenticates_dialers(link)).map(|link| link.listen)
}

fn summary(config: &Config, protocols: &[KnownProtocol<'_>]) -> String {
    let mut text = String::new();
    let has_no_releases =
        protocols.iter().any(|known| known.name == config.node.protocol && known.releases.is_empty());
    // Writing to a String cannot fail.
    let _infallible = write_summary(config, has_no_releases, &mut text);
    text
}

/// Writes the summary. With `has_no_releases`, the protocol does not distinguish releases.
fn write_summary(config: &Config, has_no_releases: bool, text: &mut String) -> std::fmt::Result {
    let release = |setting, exception| match has_no_releases {
        true => "any release".to_owned(),
        false => release(setting, exception),
    };
    let node = &config.node;
    match &node.store {
        Some(store) => {
            let release = release(&node.release, "");
            writeln!(text, "node {}: {} store at {store}, {release}", node.id, node.protocol)?;
        }
        None => writeln!(text, "node {}: witness without a store", node.id)?,
    }
    for peer in &config.peers {
        writeln!(
            text,
            "peer {}: store at {}, {}",
            peer.id,
            peer.store,
            release(&peer.release, ", unless it reports another one that Segue knows")
        )?;
    }
    if let Some(tls) = &config.tls {
        let TlsOptions { files, auth_clients, verify_name } = tls.options();
        writeln!(
            text,
            "tls: certificate {}, CA {}, auth_clients {}, verify_name {verify_name}",
            files.certificate.display(),
            files.ca.display(),
            format!("{auth_clients:?}").to_lowercase()
        )?;
    }
    if let Some(mesh) = &config.mesh {
        let others = mesh.members.iter().filter(|member| member.id != node.id);
        let others: Vec<_> = others.map(|other| format!("{} at {}", other.id, other.address)).collect();
        let tls = if mesh.keys.is_some() { "mutual TLS" } else { "without TLS, on loopback" };
        writeln!(text, "mesh {}: {tls}, with {}", mesh.listen, others.join(", "))?;
    }
    if let Some(etcd) = &config.etcd {
        let endpoints: Vec<_> = etcd.endpoints.iter().map(ToString::to_string).collect();
        let others: Vec<_> = etcd.members.iter().filter(|id| **id != node.id).map(|id| &**id).collect();
        let keys = format!("{}{}/", etcd.prefix, etcd.cluster);
        writeln!(text, "etcd {}: keys {keys}, with {}", endpoints.join(", "), others.join(", "))?;
    }
    for link in &config.links {
        let bus = if link.bus { " (cluster bus)" } else { "" };
        match (&link.to, &link.peer) {
            (LinkTarget::Store, Some(peer)) => {
                writeln!(text, "link {}: from {peer} to this node's store{bus}", link.listen)?;
            }
            (LinkTarget::Store, None) => {
                writeln!(text, "link {}: from any peer to this node's store{bus}", link.listen)?;
            }
            (LinkTarget::Master, _) => {
                writeln!(text, "link {}: from clients to whichever node is master", link.listen)?;
            }
            (LinkTarget::Peer(to), _) => {
                writeln!(text, "link {}: from this node's store to {to}{bus}", link.listen)?;
            }
        }
    }
    if let Some(intercept) = &config.intercept {
        writeln!(
            text,
            "interception by {}: inbound ports {:?}, outbound ports {:?}, on_failure {}",
            format!("{:?}", intercept.mode).to_lowercase(),
            [&intercept.inbound_ports[..], &intercept.inbound_bus_ports].concat(),
            [&intercept.outbound_ports[..], &intercept.outbound_bus_ports].concat(),
            format!("{:?}", intercept.on_failure).to_lowercase()
        )?;
    }
    writeln!(text, "translation {}, loss {}", config.translation.mode, config.translation.loss.label())?;
    writeln!(
        text,
        "admin API at {} and {}, metrics at {}",
        config.admin.listen,
        config.admin.socket.display(),
        config.metrics
    )?;
    writeln!(text, "state in {}", config.state.dir.display())?;
    writeln!(text, "ok")
}

fn release(setting: &ReleaseSetting, exception: &str) -> String {
    match setting {
        ReleaseSetting::Auto => "release detected automatically".to_owned(),
        ReleaseSetting::Fixed(release) => format!("{release}{exception}"),
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use segue_core::Capabilities;
    use segue_redis::Redis;
    use segue_store::driver::{DriverError, ServerVersion};

    use super::*;

    /// A store of a release that no table has, with `protected-mode` and no password.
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
        let expected = "[[peer]] n2 release = \"redis-7.1\": this Segue does not know the release, and takes the store \
                        for redis-7.0";
        assert_eq!(release_warnings(&config, &Redis), [expected]);
    }

    #[tokio::test]
    async fn the_store_is_asked_for_its_release_and_its_protection() {
        let warnings = async |store: &str, listen: &str| {
            store_warnings(&config(&format!("store = \"{store}\""), listen), &Redis, &Unknown).await
        };
        let open = warnings("127.0.0.1:6401", "0.0.0.0:7401").await;
        assert!(open[0].starts_with("[node] store = \"127.0.0.1:6401\": it reports valkey-99.1"), "{open:?}");
        assert!(
            open[1].starts_with("[[link]] listen = \"0.0.0.0:7401\": the store has no password"),
            "{open:?}"
        );
        assert_eq!(warnings("127.0.0.1:6401", "127.0.0.1:7401").await, open[..1], "not open to other hosts");
        // Such a store refuses the sidecar itself.
        assert!(warnings("192.0.2.1:6401", "0.0.0.0:7401").await.is_empty());
    }

    #[test]
    fn the_summary_lists_nodes_links_and_addresses() {
        let text = r#"
            [node]
            id = "n1"
            protocol = "redis"
            store = "127.0.0.1:6401"
            [[peer]]
            id = "n2"
            store = "127.0.0.1:6402"
            release = "redis-6.0"
            [[link]]
            listen = "127.0.0.1:7401"
            to = "store"
            peer = "n2"
            [[link]]
            listen = "127.0.0.1:7402"
            to = "store"
            [[link]]
            listen = "127.0.0.1:7412"
            to = "n2"
        "#;
        let releases = ["redis-6.0".parse().unwrap()];
        let redis = [KnownProtocol { name: "redis", releases: &releases, bus_port_offset: Some(10_000) }];
        let config = Config::parse(Path::new("/etc/segue/segue.toml"), text, &redis).unwrap();
        assert_eq!(
            summary(&config, &redis),
            "node n1: redis store at 127.0.0.1:6401, release detected automatically\n\
             peer n2: store at 127.0.0.1:6402, redis-6.0, unless it reports another one that Segue knows\n\
             link 127.0.0.1:7401: from n2 to this node's store\n\
             link 127.0.0.1:7402: from any peer to this node's store\n\
             link 127.0.0.1:7412: from this node's store to n2\n\
             translation auto, loss refuse\n\
             admin API at 127.0.0.1:9901 and /etc/segue/segue-state/admin.sock, metrics at 127.0.0.1:9464\n\
             state in /etc/segue/segue-state\n\
             ok\n"
        );
    }
}
