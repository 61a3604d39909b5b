//! Applies a new config while links are up, either completely or not at all.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use segue_api::{ConfigStatus, TranslationChange};
use segue_config::{self as config, Config, LinkTarget};
use segue_core::PeerName;

use super::{
    context::{RelayContext, unix_now_s},
    link::Link,
};
use crate::{
    link::{accept, drain::drain},
    translation::toggle::set_translation,
};

/// Why a config reload was rejected. The running config is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    /// The listed keys changed, but can only be applied by a restart.
    #[error("{} can't change while the sidecar runs; restart it, or undo the change", .0.join(", "))]
    NeedsRestart(Vec<&'static str>),
    #[error(transparent)]
    Listen(#[from] io::Error),
    #[error("[translation]: {0}")]
    Translation(String),
}

/// Applies the differences between a new config and the current one. Links whose settings changed are closed so that the servers
/// reconnect. Links on a removed listener are closed permanently.
///
/// # Errors
/// A change requires a restart, an address can't be bound, or a peer running an older release would lose its link.
pub fn reload(context: &Arc<RelayContext>, after: Config) -> Result<(), ReloadError> {
    let before = context.config();
    let fixed = fixed_differences(&before, &after);
    if !fixed.is_empty() {
        return Err(ReloadError::NeedsRestart(fixed));
    }
    let changes = Changes::between(&before, &after);
    let opened = open_all(context, &changes.opened)?;
    if let Err(error) = reload_translation(context, &before.translation, &after.translation) {
        close_new(context, &changes.opened);
        return Err(ReloadError::Translation(error));
    }

    context.set_config(after);
    context.sessions.refusals.clear();
    for (listener, link) in opened {
        tracing::info!(listen = %link.listen, "address opened by the new config");
        accept::listen(context, listener, link.into());
    }
    for address in &changes.closed {
        tracing::info!(listen = %address, "address closed by the new config");
        context.listeners.close(*address);
    }
    let context = context.clone();
    let last_id = context.links.last_id();
    context.listeners.runtime.clone().spawn(async move {
        // Links that open under the new config in the meantime stay.
        drain(&context, |link| link.id <= last_id && changes.concern(link)).await;
    });
    Ok(())
}

/// Records the outcome of a reload in the status and the metrics. Returns the updated config status, or the reload's error.
pub fn record_reload(context: &RelayContext, outcome: Result<(), String>) -> Result<ConfigStatus, String> {
    let label = if outcome.is_ok() { "loaded" } else { "refused" };
    // Locked before the metric changes, so that a reader who has seen the metric sees the new status.
    let mut status = context.config_status();
    context.metrics.config_reloads.with_label_values(&[label]).inc();
    match outcome {
        Ok(()) => {
            *status = ConfigStatus { loaded_at_unix_s: unix_now_s(), last_error: None, warnings: Vec::new() };
            Ok(status.clone())
        }
        Err(error) => {
            status.last_error = Some(error.clone());
            Err(error)
        }
    }
}

/// Opens the listening sockets for all of these links. If any fails, none are left open.
fn open_all(context: &RelayContext, links: &[config::Link]) -> io::Result<Vec<(TcpListener, config::Link)>> {
    let sockets = &context.listeners.sockets;
    let opened =
        links.iter().map(|link| Ok((sockets.open(link.listen)?, link.clone()))).collect::<io::Result<_>>();
    if opened.is_err() {
        close_new(context, links);
    }
    opened
}

/// Closes the listening sockets of these links, except those that the current config uses.
fn close_new(context: &RelayContext, links: &[config::Link]) {
    let running = context.config();
    for link in links.iter().filter(|link| !running.links.iter().any(|other| other.listen == link.listen)) {
        context.listeners.sockets.close(link.listen);
    }
}

/// Applies the differences between two `[translation]` tables. Settings that didn't change in the file keep any value that an
/// operator has set at runtime.
fn reload_translation(
    context: &RelayContext,
    before: &config::Translation,
    after: &config::Translation,
) -> Result<(), String> {
    let change = TranslationChange {
        mode: (before.mode != after.mode).then(|| after.mode.to_string()),
        loss: (before.loss != after.loss).then(|| after.loss.label().to_owned()),
        who: Some("config".to_owned()),
        reason: Some("the config was reloaded".to_owned()),
        ..TranslationChange::default()
    };
    if change.mode.is_none() && change.loss.is_none() {
        return Ok(());
    }
    set_translation(context, change).map(drop).map_err(|error| error.to_string())
}

/// Returns the changed keys that can't be applied without a restart.
fn fixed_differences(before: &Config, after: &Config) -> Vec<&'static str> {
    let mut keys: Vec<_> = [
        ("node.id", before.node.id != after.node.id),
        ("node.protocol", before.node.protocol != after.node.protocol),
        ("state.dir", before.state != after.state),
        ("admin.listen", before.admin.listen != after.admin.listen),
        ("admin.socket", before.state == after.state && before.admin.socket != after.admin.socket),
        ("admin.group", before.admin.group != after.admin.group),
        ("metrics.listen", before.metrics != after.metrics),
        ("log.format", before.log.format != after.log.format),
        ("intercept", before.intercept != after.intercept),
        ("mesh", !is_same_mesh(before.mesh.as_ref(), after.mesh.as_ref())),
        ("mesh.etcd", before.etcd != after.etcd),
        ("upgrade.driver", commands(before).is_some() != commands(after).is_some()),
        ("upgrade.exec", matches!((commands(before), commands(after)), (Some(a), Some(b)) if a != b)),
    ]
    .into_iter()
    .filter_map(|(key, differs)| differs.then_some(key))
    .collect();
    // A table that is added to the config needs a restart until a reload applies it and it is listed here.
    let reloadable = Config {
        node: config::Node {
            id: before.node.id.clone(),
            protocol: before.node.protocol.clone(),
            ..after.node.clone()
        },
        peers: after.peers.clone(),
        links: after.links.clone(),
        carrying_links: after.carrying_links.clone(),
        admin: after.admin.clone(),
        tls: after.tls.clone(),
        mesh: after.mesh.clone(),
        upgrade: after.upgrade.clone(),
        translation: after.translation.clone(),
        limits: after.limits.clone(),
        warnings: after.warnings.clone(),
        log: config::Log { level: after.log.level, ..before.log.clone() },
        ..before.clone()
    };
    if keys.is_empty() && reloadable != *after {
        keys.push("a table other than [node], [[peer]], [[link]], [tls], [translation], [upgrade], [admin], [limits] and [log]");
    }
    keys
}

/// Returns the commands of the `exec` driver, or `None` for a built-in driver.
fn commands(config: &Config) -> Option<&config::exec::ExecCommands> {
    match &config.upgrade.as_ref()?.driver {
        config::upgrade::DriverKind::BuiltIn => None,
        config::upgrade::DriverKind::Exec(commands) => Some(commands),
    }
}

/// Compares two `[mesh]` tables, ignoring the content of the TLS files, which the mesh reloads by itself.
fn is_same_mesh(before: Option<&config::Mesh>, after: Option<&config::Mesh>) -> bool {
    let (Some(before), Some(after)) = (before, after) else { return before.is_none() && after.is_none() };
    let options = |mesh: &config::Mesh| mesh.keys.as_ref().map(|keys| keys.options().clone());
    options(before) == options(after)
        && config::Mesh { keys: before.keys.clone(), ..after.clone() } == *before
}

/// How a new config affects the listeners and links.
#[derive(Debug, Default, PartialEq, Eq)]
struct Changes {
    /// Links to start listening for: new ones, and those whose definition changed at the same address.
    opened: Vec<config::Link>,
    /// Listen addresses that are no longer used by any link.
    closed: Vec<SocketAddr>,
    /// Listen addresses whose existing connections no longer match the new config.
    redirected: Vec<SocketAddr>,
    /// Nodes that were removed, or whose changed settings could give their links a different verdict.
    nodes: Vec<PeerName>,
}

impl Changes {
    fn between(before: &Config, after: &Config) -> Self {
        let is_gone = |link: &&config::Link| !after.links.iter().any(|other| other.listen == link.listen);
        let is_redirected =
            |link: &&config::Link| !after.links.contains(link) || target(before, link) != target(after, link);
        let is_same = |peer: &config::Peer| {
            after.peer(&peer.id).is_some_and(|after| {
                let credentials = peer.credentials.clone();
                let dial = peer.dial.clone();
                config::Peer { credentials, dial, ..after.clone() } == *peer
            })
        };
        let mut nodes: Vec<PeerName> =
            before.peers.iter().filter(|peer| !is_same(peer)).map(|peer| peer.id.clone()).collect();
        let node = |config: &Config| config::Node { credentials: None, number: None, ..config.node.clone() };
        if node(before) != node(after) {
            nodes.push(before.node.id.clone());
        }
        Self {
            opened: after.links.iter().filter(|link| !before.links.contains(link)).cloned().collect(),
            closed: before.links.iter().filter(is_gone).map(|link| link.listen).collect(),
            redirected: before.links.iter().filter(is_redirected).map(|link| link.listen).collect(),
            nodes,
        }
    }

    /// Returns whether these changes require an open link to be closed.
    fn concern(&self, link: &Link) -> bool {
        let info = link.info();
        let is_changed =
            |name: &Option<PeerName>| name.as_ref().is_some_and(|name| self.nodes.contains(name));
        self.redirected.contains(&link.listen)
            || is_changed(&info.dialer.name)
            || is_changed(&info.listener.name)
    }
}

/// Returns the address and bus port of the server that a link connects to.
fn target<'a>(config: &'a Config, link: &config::Link) -> Option<(&'a config::StoreAddress, Option<u16>)> {
    match &link.to {
        LinkTarget::Store => config.node.store.as_ref().map(|store| (store, config.node.bus_port)),
        LinkTarget::Peer(peer) => config.peer(peer).map(|peer| (&peer.store, peer.bus_port)),
        LinkTarget::Master => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use segue_core::Protocol;
    use segue_redis::Redis;

    use super::*;

    const TEXT: &str = r#"
        [node]
        id = "n1"
        protocol = "redis"
        store = "127.0.0.1:6401"
        [[peer]]
        id = "n2"
        store = "127.0.0.1:6402"
        [[peer]]
        id = "n3"
        store = "127.0.0.1:6403"
        [[link]]
        listen = "127.0.0.1:7401"
        to = "store"
        [[link]]
        listen = "127.0.0.1:7412"
        to = "n2"
    "#;

    fn config(replaced: &[(&str, &str)]) -> Config {
        let mut text = TEXT.to_owned();
        for (from, to) in replaced {
            assert!(text.contains(from), "{from}");
            text = text.replacen(from, to, 1);
        }
        let redis: &dyn Protocol = &Redis;
        Config::parse(Path::new("/etc/segue/segue.toml"), &text, &[redis.into()]).unwrap()
    }

    fn changes(replaced: &[(&str, &str)]) -> Changes {
        Changes::between(&config(&[]), &config(replaced))
    }

    fn fixed(replaced: &[(&str, &str)]) -> Vec<&'static str> {
        fixed_differences(&config(&[]), &config(replaced))
    }

    #[test]
    fn a_difference_that_needs_a_restart_is_named() {
        assert_eq!(fixed(&[]), [""; 0]);
        let added = |table: &str| fixed(&[("[node]", &format!("{table}\n[node]"))]);
        assert_eq!(added("\n[admin]"), [""; 0], "only the line of a warning differs");
        assert_eq!(fixed(&[("\"n1\"", "\"n9\"")]), ["node.id"]);
        assert_eq!(added("[state]\ndir = \"other\""), ["state.dir"]);
        assert_eq!(added("[log]\nformat = \"json\""), ["log.format"]);
        assert_eq!(
            added("[admin]\nlisten = \"127.0.0.1:1\"\n[metrics]\nlisten = \"127.0.0.1:2\""),
            ["admin.listen", "metrics.listen"]
        );
        let mesh = "[mesh]\nlisten = \"127.0.0.1:3\"";
        assert_eq!(added(mesh), ["mesh"]);
        let hooks = "stop = [\"x\"]\ninstall = [\"x\"]\nstart = [\"x\", \"{master}\"]\nset_aside = [\"x\"]";
        let upgrade = |driver: &str, see: &str| {
            let exec = match see {
                "" => String::new(),
                see => format!(
                    "[upgrade.exec]\nsee = [\"{see}\"]\nfollow = [\"x\"]\nswitch = [\"x\"]\ncompare = [\"x\"]\n"
                ),
            };
            format!("[upgrade]\n{driver}\n[upgrade.hooks]\n{hooks}\n{exec}[node]")
        };
        let (redis, exec) = (upgrade("soak = \"1m\"", ""), upgrade("driver = \"exec\"", "see"));
        assert_eq!(fixed(&[("[node]", &redis)]), [""; 0]);
        assert_eq!(fixed(&[("[node]", &exec)]), ["upgrade.driver"]);
        let other = config(&[("[node]", &upgrade("driver = \"exec\"", "look"))]);
        assert_eq!(fixed_differences(&config(&[("[node]", &exec)]), &other), ["upgrade.exec"]);
        assert_eq!(added("[limits]\nlinks_max = 2\n[log]\nlevel = \"debug\""), [""; 0]);
        assert_eq!(fixed(&[(":6401", ":6501"), (":6402", ":6502"), (":7401", ":7501")]), [""; 0]);
    }

    #[test]
    fn only_links_that_a_change_concerns_end() {
        assert_eq!(changes(&[]), Changes::default());
        let moved = changes(&[(":7401", ":7501")]);
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        assert_eq!(moved.opened.iter().map(|link| link.listen).collect::<Vec<_>>(), [at(7501)]);
        assert_eq!((moved.closed, moved.redirected, moved.nodes), (vec![at(7401)], vec![at(7401)], vec![]));

        let elsewhere = changes(&[("to = \"n2\"", "to = \"n3\"")]);
        assert_eq!(elsewhere.opened.iter().map(|link| link.listen).collect::<Vec<_>>(), [at(7412)]);
        assert_eq!((elsewhere.closed, elsewhere.redirected), (vec![], vec![at(7412)]));

        let upgraded = changes(&[(":6403\"", ":6403\"\nrelease = \"redis-6.0\"")]);
        assert_eq!(upgraded, Changes { nodes: vec!["n3".into()], ..Changes::default() });
        let (own, peer) = (changes(&[(":6401", ":6501")]), changes(&[(":6402", ":6502")]));
        let changed = |port, node: &str| Changes {
            redirected: vec![at(port)],
            nodes: vec![node.into()],
            ..Changes::default()
        };
        assert_eq!((own, peer), (changed(7401, "n1"), changed(7412, "n2")));
        // A new password or a new peer ends no link.
        let added = "[[peer]]\nid = \"n4\"\nstore = \"127.0.0.1:6404\"\n[[link]]";
        assert_eq!(changes(&[("[[link]]", added)]), Changes::default());
        // Nor does the address that the server dials in an upgrade, or the order of the nodes.
        let upgraded =
            [(":6401\"", ":6401\"\nnumber = 2"), (":6402\"", ":6402\"\ndial = \"127.0.0.1:7402\"")];
        assert_eq!(changes(&upgraded), Changes::default());
    }
}
