//! Validation across tables: cross-references, conflicting addresses, and files that must exist.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
};

use segue_core::{LossPolicy, Mode, PeerName, Release, SecondConnection};

use super::{
    ADMIN_DEFAULT, Config, KnownProtocol, Link, LinkTarget, Log, LogFormat, METRICS_DEFAULT, Node, Peer,
    ReleaseSetting, STATE_FOLDER_DEFAULT, StateDir, Translation, WITNESS_PROTOCOL, admin,
    document::Located,
    etcd, intercept, mesh,
    problem::{Problems, did_you_mean},
    raw::{RawConfig, RawLink},
    tls, upgrade,
    value::{RawStore, credentials},
};

/// Validates the raw file content and builds a config. On failure, returns `None` and records the reasons in `problems`.
pub(super) fn check(
    raw: RawConfig,
    file: &Path,
    protocols: &[KnownProtocol<'_>],
    problems: &mut Problems,
) -> Option<Config> {
    let directory = super::directory_of(file);
    let protocol = raw.protocol.as_ref().and_then(|name| known_protocol(name, protocols, problems));
    ids(&raw, problems);
    buses(&raw, protocol, problems);
    let intercept = raw.intercept.as_ref().map(|intercept| {
        let bus_port = |store: &RawStore| bus_port(store, protocol);
        intercept::check(intercept, raw.node.as_ref(), &raw.peers, bus_port, problems)
    });
    listeners(&raw, problems);
    let has_tls = raw.tls.is_some();
    let tls = raw.tls.map(|raw| tls::check(raw, directory, problems));
    if raw.mesh.is_none() && raw.etcd.is_none() {
        mesh::missing(raw.node.as_ref(), &raw.peers, problems);
    }
    let mesh = raw.mesh.map(|mesh| mesh::check(mesh, raw.node.as_ref(), &raw.peers, directory, problems));
    let etcd = raw.etcd.map(|etcd| etcd::check(etcd, raw.node.as_ref(), &raw.peers, directory, problems));
    let protocol_name = raw.protocol;
    let is_single = mesh.is_some() && raw.peers.iter().all(|peer| peer.witness);
    let is_witness = raw.node.as_ref().is_some_and(|node| node.witness);
    let of_store = StoreContext { directory, protocol, has_tls };
    let own_id = raw.node.as_ref().and_then(|node| Some(node.id.as_ref()?.value.clone()));
    let node = raw.node.and_then(|raw| node(raw, protocol_name, of_store, problems));
    let ids: Vec<PeerName> =
        raw.peers.iter().filter_map(|peer| Some(peer.id.as_ref()?.value.clone())).collect();
    let stores = raw.peers.into_iter().filter(|peer| !peer.witness);
    let peers: Vec<Peer> = stores.filter_map(|peer| store(peer, of_store, problems)).collect();
    if is_witness {
        witness_without_links(&raw.links, raw.intercept.is_some(), problems);
    } else if raw.links.is_empty() && raw.intercept.is_none() && !(is_single && raw.upgrade.is_some()) {
        problems.add(1, "[[link]]", "there is no link; expected at least one, or a table [intercept]");
    }
    let links: Vec<_> = raw.links.into_iter().filter_map(|raw| link(raw, &ids, has_tls, problems)).collect();
    let carrying_links = links.iter().filter(|(_, carries)| *carries).map(|(link, _)| link.listen).collect();
    if let (Some(mode), Some(protocol)) = (&raw.translation.mode, protocol) {
        pin(mode, protocol, problems);
    }
    let upgrade = raw.upgrade.map(|upgrade| {
        let nodes = own_id.iter().chain(&ids);
        let checked = upgrade::check(upgrade, file, nodes, problems);
        if is_single { checked.map(upgrade::with_restart) } else { checked }
    });
    let state_dir = state_dir(raw.state_dir, directory);
    let admin = admin::check(raw.admin, directory, &state_dir, problems);
    Some(Config {
        node: node?,
        peers,
        links: links.into_iter().map(|(link, _)| link).collect(),
        carrying_links,
        intercept: optional(intercept)?,
        mesh: optional(mesh)?,
        etcd: optional(etcd)?,
        tls: optional(tls)?,
        translation: Translation {
            mode: raw.translation.mode.map_or(Mode::Auto, |mode| mode.value),
            loss: raw.translation.loss.map_or(LossPolicy::Refuse, |loss| loss.value),
            second_connection: raw
                .translation
                .second_connection
                .map_or(SecondConnection::Strip, |second| second.value),
        },
        upgrade: optional(upgrade)?,
        admin: admin?,
        metrics: raw.metrics.map_or(METRICS_DEFAULT, |listen| listen.value),
        state: StateDir { dir: state_dir },
        limits: raw.limits,
        log: Log {
            format: raw.log_format.map_or(LogFormat::Text, |format| format.value),
            level: raw.log_level.map_or(tracing::Level::INFO, |level| level.value),
        },
        warnings: problems.take_warnings(),
    })
}

pub(super) fn state_dir(raw: Option<Located<String>>, directory: &Path) -> PathBuf {
    directory.join(raw.map_or(STATE_FOLDER_DEFAULT.to_owned(), |dir| dir.value))
}

/// Converts the result of validating an optional table: `Some(None)` if the table is absent, `Some(Some(_))` if it is valid, and
/// `None` if it is invalid.
fn optional<T>(table: Option<Option<T>>) -> Option<Option<T>> {
    table.map_or(Some(None), |checked| checked.map(Some))
}

fn known_protocol<'a>(
    name: &Located<String>,
    protocols: &[KnownProtocol<'a>],
    problems: &mut Problems,
) -> Option<KnownProtocol<'a>> {
    let found = protocols.iter().copied().find(|protocol| protocol.name == name.value);
    if found.is_none() {
        let names: Vec<_> = protocols.iter().map(|protocol| protocol.name).collect();
        let hint = did_you_mean(&name.value, names.iter().copied(), || {
            format!("expected one of {}", quoted(names.iter().copied()))
        });
        name.problem(problems, format!("no such protocol; {hint}"));
    }
    found
}

/// Checks that node IDs are unique.
fn ids(raw: &RawConfig, problems: &mut Problems) {
    let mut taken: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    if let Some(id) = raw.node.as_ref().and_then(|node| node.id.as_ref()) {
        taken.insert(&id.value, ("this [node] itself", id.line));
    }
    for id in raw.peers.iter().filter_map(|peer| peer.id.as_ref()) {
        match taken.get(&*id.value) {
            Some((owner, line)) => id.problem(
                problems,
                format!("the id is already used by {owner} at line {line}; give each node its own"),
            ),
            None => {
                taken.insert(&id.value, ("the [[peer]]", id.line));
            }
        }
    }
}

/// Checks that each server has a bus port if bus links are configured.
fn buses(raw: &RawConfig, protocol: Option<KnownProtocol<'_>>, problems: &mut Problems) {
    let intercepted = raw.intercept.as_ref().is_some_and(|intercept| intercept.has_bus());
    if !intercepted && !raw.links.iter().any(|link| link.bus) {
        return;
    }
    let Some(protocol) = protocol else { return };
    for store in raw.node.iter().chain(&raw.peers) {
        if let (Some(at), None) = (&store.store, bus_port(store, Some(protocol))) {
            let message = match protocol.bus_port_offset {
                Some(offset) => format!(
                    "the bus port would be above 65535, because it is the server's port + {offset}; set bus_port"
                ),
                None => {
                    format!("servers of protocol \"{}\" have no bus; expected bus = false", protocol.name)
                }
            };
            at.problem(problems, message);
        }
    }
}

fn bus_port(store: &RawStore, protocol: Option<KnownProtocol<'_>>) -> Option<u16> {
    let offset = protocol?.bus_port_offset?;
    store.bus_port.or_else(|| store.store.as_ref()?.value.port().checked_add(offset))
}

/// Checks that the sidecar's listeners don't conflict with each other or with the local server's address.
fn listeners(raw: &RawConfig, problems: &mut Problems) {
    let own_store = raw.node.iter().filter_map(|node| {
        let store = node.store.as_ref()?;
        Some(("this node's server", store.line, &store.place, store.value.socket_addr()?))
    });
    let links = raw.links.iter().filter_map(|link| Some(("the link", link.listen.as_ref()?)));
    let admin = raw.admin.listen.iter().map(|listen| ("[admin]", listen));
    let metrics = raw.metrics.iter().map(|listen| ("[metrics]", listen));
    let mesh = raw.mesh.iter().filter_map(|mesh| Some(("[mesh]", mesh.listen.as_ref()?)));
    let intercepted = raw.intercept.iter().flat_map(|intercept| intercept.listeners());
    let mut listeners: Vec<_> = links
        .chain(admin)
        .chain(metrics)
        .chain(mesh)
        .map(|(owner, listen)| (owner, listen.line, &listen.place, listen.value))
        .chain(own_store)
        .chain(intercepted)
        .collect();
    listeners.sort_by_key(|(_, line, ..)| *line);

    let mut taken: Vec<(String, SocketAddr)> = Vec::new();
    if raw.admin.listen.is_none() {
        taken.push(("[admin], which listens there by default".to_owned(), ADMIN_DEFAULT));
    }
    if raw.metrics.is_none() {
        taken.push(("[metrics], which listens there by default".to_owned(), METRICS_DEFAULT));
    }
    for (owner, line, place, address) in listeners {
        match taken.iter().find(|(_, other)| clash(*other, address)) {
            Some((other, _)) => {
                let message = format!("the port is already used by {other}; give each its own");
                problems.add(line, place, message);
            }
            None => taken.push((format!("{owner} at line {line}"), address)),
        }
    }
    for link in &raw.links {
        dials_itself(link, &raw.peers, problems);
    }
}

/// Rejects an outbound link that listens on its peer's server address, because it would dial itself in an endless loop.
fn dials_itself(link: &RawLink, peers: &[RawStore], problems: &mut Problems) {
    let (Some(listen), Some(to)) = (&link.listen, &link.to) else { return };
    let target = peers
        .iter()
        .find(|peer| peer.id.as_ref().is_some_and(|id| *id.value == *to.value))
        .and_then(|peer| peer.store.as_ref());
    if let Some(store) = target.filter(|store| store.value.socket_addr() == Some(listen.value)) {
        listen.problem(
            problems,
            format!(
                "the link would dial itself: this is the server of peer \"{}\" at line {}; expected an address \
                 of this node",
                to.value, store.line
            ),
        );
    }
}

/// Returns whether two listen addresses conflict. Port 0 never conflicts, because the kernel picks a free port. `0.0.0.0` covers
/// all IPv4 addresses, and `[::]` covers both families.
fn clash(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = |a: IpAddr, b: IpAddr| match a {
        IpAddr::V4(v4) => v4.is_unspecified() && b.is_ipv4(),
        IpAddr::V6(v6) => v6.is_unspecified(),
    };
    a.port() != 0
        && a.port() == b.port()
        && (a.ip() == b.ip() || covers(a.ip(), b.ip()) || covers(b.ip(), a.ip()))
}

/// Context for validating the server settings in a `[node]` or `[[peer]]` table.
#[derive(Clone, Copy)]
struct StoreContext<'a> {
    directory: &'a Path,
    protocol: Option<KnownProtocol<'a>>,
    has_tls: bool,
}

fn node(
    mut raw: RawStore,
    protocol: Option<Located<String>>,
    context: StoreContext<'_>,
    problems: &mut Problems,
) -> Option<Node> {
    if raw.witness {
        return Some(Node {
            id: raw.id?.value,
            protocol: WITNESS_PROTOCOL.to_owned(),
            store: None,
            bus_port: None,
            release: ReleaseSetting::Auto,
            credentials: None,
            tls: false,
            number: None,
            sentinel_login: None,
        });
    }
    let number = raw.number;
    let username = raw.sentinel_username.take();
    let password_file = raw.sentinel_password_file.take();
    let sentinel_login =
        credentials(username, password_file, "sentinel_password_file", context.directory, problems);
    let Peer { id, store, bus_port, release, credentials, tls, .. } = store(raw, context, problems)?;
    let protocol = protocol?.value;
    Some(Node {
        id,
        protocol,
        store: Some(store),
        bus_port,
        release,
        credentials,
        tls,
        number,
        sentinel_login,
    })
}

fn witness_without_links(links: &[RawLink], has_intercept: bool, problems: &mut Problems) {
    const MESSAGE: &str = "a witness has no server; remove its links and [intercept]";
    for listen in links.iter().filter_map(|link| link.listen.as_ref()) {
        listen.problem(problems, MESSAGE);
    }
    if has_intercept {
        problems.add(1, "[intercept]", MESSAGE);
    }
}

fn store(raw: RawStore, context: StoreContext<'_>, problems: &mut Problems) -> Option<Peer> {
    let StoreContext { directory, protocol, has_tls } = context;
    if let (Some(at), Some(protocol)) = (&raw.release, protocol)
        && let ReleaseSetting::Fixed(release) = &at.value
    {
        of_protocol(release, at, protocol, problems);
    }
    let bus_port = bus_port(&raw, protocol);
    let credentials = credentials(raw.username, raw.password_file, "password_file", directory, problems);
    let release = raw.release.map_or(ReleaseSetting::Auto, |release| release.value);
    let tls = tls::uses_tls(raw.tls, has_tls, problems);
    Some(Peer {
        id: raw.id?.value,
        store: raw.store?.value,
        bus_port,
        release,
        credentials,
        tls,
        dial: raw.dial,
    })
}

/// Validates a `[[link]]`. Also returns whether the link carries its client connections over to a new master.
fn link(raw: RawLink, peers: &[PeerName], has_tls: bool, problems: &mut Problems) -> Option<(Link, bool)> {
    let tls = tls::uses_tls(raw.tls, has_tls, problems);
    let peer = raw.peer.as_ref().and_then(|peer| named(peer, "", peers, problems));
    let to = raw.to?;
    let is_peer = peers.iter().any(|peer| **peer == *to.value);
    let to = if to.value == "store" {
        LinkTarget::Store
    } else if to.value == "master" && !is_peer {
        if raw.bus {
            to.problem(problems, "clients do not use the bus; remove the key bus");
        }
        LinkTarget::Master
    } else {
        if let Some(peer) = &raw.peer {
            let message = "only this node's server dials an outbound link; remove the key peer";
            peer.problem(problems, message);
        }
        LinkTarget::Peer(named(&to, "\"store\", \"master\" or ", peers, problems)?)
    };
    if let Some(carry) = raw.carry.as_ref().filter(|_| to != LinkTarget::Master) {
        carry.problem(problems, "only a link with to = \"master\" carries connections; remove the key carry");
    }
    let carries = to == LinkTarget::Master && raw.carry.is_none_or(|carry| carry.value);
    Some((Link { listen: raw.listen?.value, to, peer, tls, bus: raw.bus }, carries))
}

fn named(id: &Located<String>, other: &str, peers: &[PeerName], problems: &mut Problems) -> Option<PeerName> {
    let found = peers.iter().find(|peer| ***peer == *id.value).cloned();
    if found.is_none() {
        let names = || peers.iter().map(|peer| &**peer);
        let hint = did_you_mean(&id.value, names(), || match peers {
            [] => format!("expected {other}the id of a [[peer]], and there is none"),
            _ => format!("expected {other}one of {}", quoted(names())),
        });
        id.problem(problems, format!("no [[peer]] has this id; {hint}"));
    }
    found
}

/// Checks that a pinned release is one that Segue can translate to.
fn pin(mode: &Located<Mode>, protocol: KnownProtocol<'_>, problems: &mut Problems) {
    let (Mode::Pin(release) | Mode::Shadow(release)) = &mode.value else { return };
    let stores_ok = of_protocol(release, mode, protocol, problems);
    let known = |known: &Release| known.belongs_to(release);
    if stores_ok && !protocol.releases.iter().any(known) {
        let names: Vec<_> = protocol.releases.iter().map(ToString::to_string).collect();
        mode.problem(problems, format!("unknown release; expected auto, off or one of {}", names.join(", ")));
    }
}

/// Checks that a release belongs to one of the protocol's server products.
fn of_protocol<T>(
    release: &Release,
    at: &Located<T>,
    protocol: KnownProtocol<'_>,
    problems: &mut Problems,
) -> bool {
    if protocol.releases.is_empty() {
        let message = format!("protocol \"{}\" has no releases; expected \"auto\"", protocol.name);
        at.problem(problems, message);
        return false;
    }
    let known = protocol.releases.iter().any(|known| known.store() == release.store());
    if !known {
        let mut stores: Vec<_> = protocol.releases.iter().map(Release::store).collect();
        stores.sort_unstable();
        stores.dedup();
        at.problem(
            problems,
            format!(
                "\"{}\" is not a server of protocol \"{}\"; expected a release of {}",
                release.store(),
                protocol.name,
                stores.join(" or ")
            ),
        );
    }
    known
}

fn quoted<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.map(|name| format!("\"{name}\"")).collect::<Vec<_>>().join(", ")
}
