//! `segue check`: validates a config file.

use std::{
    fmt::Write as _,
    io::{self, Write as _},
    path::Path,
};

use segue_base::tls::TlsOptions;
use segue_config::{Config, KnownProtocol, LinkTarget, ReleaseSetting};
use segue_ops::check;

use super::store_access;
use crate::cli::{Failure, print};

/// Validates a config file and prints a summary. Warnings go to stderr, or are included in the JSON output.
///
/// # Errors
/// Fails if the file is invalid. The error lists every problem.
pub async fn run(file: &Path, protocols: &[KnownProtocol<'_>], json: bool) -> Result<(), Failure> {
    let config = Config::load(file, protocols)?;
    let mut warnings: Vec<_> = config.warnings.iter().map(|warning| format!(":{warning}")).collect();
    let more = check::warnings(&config, &store_access::servers(&config)).await;
    warnings.extend(more.into_iter().map(|warning| format!(": {warning}")));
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

fn summary(config: &Config, protocols: &[KnownProtocol<'_>]) -> String {
    let mut text = String::new();
    let has_no_releases =
        protocols.iter().any(|known| known.name == config.node.protocol && known.releases.is_empty());
    // Writing to a String cannot fail.
    let _infallible = write_summary(config, has_no_releases, &mut text);
    text
}

/// Writes the config summary to `text`. `has_no_releases` is set for protocols that don't distinguish between releases.
fn write_summary(config: &Config, has_no_releases: bool, text: &mut String) -> std::fmt::Result {
    let release = |setting, exception| {
        if has_no_releases { "any release".to_owned() } else { release(setting, exception) }
    };
    let node = &config.node;
    match &node.store {
        Some(store) => {
            let release = release(&node.release, "");
            writeln!(text, "node {}: {} server at {store}, {release}", node.id, node.protocol)?;
        }
        None => writeln!(text, "node {}: witness without a server", node.id)?,
    }
    for peer in &config.peers {
        writeln!(
            text,
            "peer {}: server at {}, {}",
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
        writeln!(text, "mesh {}: {tls}, {}", mesh.listen, company(&others))?;
    }
    if let Some(etcd) = &config.etcd {
        let endpoints: Vec<_> = etcd.endpoints.iter().map(ToString::to_string).collect();
        let others: Vec<_> =
            etcd.members.iter().filter(|id| **id != node.id).map(ToString::to_string).collect();
        let keys = format!("{}{}/", etcd.prefix, etcd.cluster);
        writeln!(text, "etcd {}: keys {keys}, {}", endpoints.join(", "), company(&others))?;
    }
    for link in &config.links {
        let bus = if link.bus { " (cluster bus)" } else { "" };
        match (&link.to, &link.peer) {
            (LinkTarget::Store, Some(peer)) => {
                writeln!(text, "link {}: from {peer} to this node's server{bus}", link.listen)?;
            }
            (LinkTarget::Store, None) => {
                writeln!(text, "link {}: from any peer to this node's server{bus}", link.listen)?;
            }
            (LinkTarget::Master, _) => {
                writeln!(text, "link {}: from clients to whichever node is master", link.listen)?;
            }
            (LinkTarget::Peer(to), _) => {
                writeln!(text, "link {}: from this node's server to {to}{bus}", link.listen)?;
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

fn company(other_members: &[String]) -> String {
    if other_members.is_empty() { "alone".to_owned() } else { format!("with {}", other_members.join(", ")) }
}

fn release(setting: &ReleaseSetting, exception: &str) -> String {
    match setting {
        ReleaseSetting::Auto => "release detected automatically".to_owned(),
        ReleaseSetting::Fixed(release) => format!("{release}{exception}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            "node n1: redis server at 127.0.0.1:6401, release detected automatically\n\
             peer n2: server at 127.0.0.1:6402, redis-6.0, unless it reports another one that Segue knows\n\
             link 127.0.0.1:7401: from n2 to this node's server\n\
             link 127.0.0.1:7402: from any peer to this node's server\n\
             link 127.0.0.1:7412: from this node's server to n2\n\
             translation auto, loss refuse\n\
             admin API at 127.0.0.1:9901 and /etc/segue/segue-state/admin.sock, metrics at 127.0.0.1:9464\n\
             state in /etc/segue/segue-state\n\
             ok\n"
        );
    }
}
