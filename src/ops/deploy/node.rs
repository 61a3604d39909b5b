//! The remote side of `segue deploy`, which runs on each host as root. `segue remote` reads one [`Request`] and prints the reply,
//! both as JSON.

use std::{
    fs,
    net::{IpAddr, ToSocketAddrs},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_base::{poll::Poller, tls::AuthClients};
use segue_config::{Secret, StoreAddress};
use segue_hosts::{
    command::{run, tool},
    packages::Packages,
    process::{is_listened_on, listening_ports},
    systemd::Unit,
};
use segue_store::driver::StoreDescription;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::members::Members;
use crate::init::{
    Instance, Ports,
    hooks::PASSWORD_FILE,
    keys,
    set_up::{self, PROGRAM},
};

const TAKEOVER_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    Inspect(Search),
    /// Installs the default sidecar, given the names and contents of its files.
    Install(Vec<(String, String)>),
    Remove,
    /// Like `Install`, but for a sidecar other than the host's default one. Segue 0.3 supports neither this request nor
    /// `RemoveInstance`.
    InstallInstance(Instance, Vec<(String, String)>),
    RemoveInstance(Instance),
}

impl Request {
    #[must_use]
    pub fn install(instance: Instance, files: Vec<(String, String)>) -> Self {
        if instance.is_default() { Self::Install(files) } else { Self::InstallInstance(instance, files) }
    }

    #[must_use]
    pub const fn remove(instance: Instance) -> Self {
        if instance.is_default() { Self::Remove } else { Self::RemoveInstance(instance) }
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Search {
    /// The server port, if the operator specified one.
    pub port: Option<u16>,
    /// The credentials to try. `None` means connecting without authentication.
    pub logins: Vec<Option<Login>>,
    /// Whether credentials found in the server's own config may be tried as well.
    pub may_guess: bool,
    pub is_witness: bool,
    /// The port of the server to look for, as reported by its peers. It is only a hint for choosing among several servers on the
    /// host, because a server may announce a port other than its real one.
    #[serde(default)]
    pub likely_port: Option<u16>,
    /// The cluster's servers, used to distinguish its witness from another cluster's witness on the same host.
    #[serde(default)]
    pub cluster: Vec<StoreAddress>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub username: Option<String>,
    pub password: String,
}

/// The result of searching a host for a server.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    Server(Box<Server>),
    /// A manager, such as a Sentinel. Holds the address of the master that it monitors.
    Manager(StoreAddress),
    /// A server that rejected all the credentials tried.
    Locked,
    Nothing,
}

#[derive(Serialize, Deserialize)]
pub struct Server {
    pub description: StoreDescription,
    pub port: u16,
    /// The OS user that the server runs as.
    pub user: String,
    pub login: Option<Login>,
    pub manager_password: Option<String>,
    /// The names and contents of the server's TLS files, to be copied for the sidecar.
    pub tls_files: Vec<(String, String)>,
    #[serde(default)]
    pub auth_clients: AuthClients,
    /// An IP address at which the server is reachable from its own host.
    #[serde(default)]
    pub local_ip: Option<IpAddr>,
    /// The listening ports of each of the other servers on the host.
    #[serde(default)]
    pub others: Vec<Vec<u16>>,
}

impl Server {
    /// Returns whether `port` belongs to a different server on the same host.
    #[must_use]
    pub fn is_beside(&self, port: u16) -> bool {
        self.others.iter().any(|ports| ports.contains(&port))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Inspection {
    pub found: Found,
    pub ips: Vec<IpAddr>,
    /// The other cluster members, as reported by the server or listed in the sidecar's config.
    pub neighbours: Vec<Neighbour>,
    /// The sidecar's config, if there is one.
    pub config: Option<String>,
    pub mesh_ca: Option<String>,
    /// Whether the host's Segue is newer than 0.3. Segue 0.3 rejects `[admin] hide_keys` and doesn't support challenge-response
    /// for its token.
    #[serde(default)]
    pub is_after_0_3: bool,
    /// The sidecar instance that `config` belongs to, or the instance to install if the host has no config.
    #[serde(default)]
    pub instance: Instance,
    /// The sidecar slots, each a set of default ports, that are free on this host. Absent in replies from Segue 0.3, which
    /// supports only the first slot.
    #[serde(default)]
    pub free_slots: Option<Vec<u16>>,
}

/// Another member of the cluster, with its addresses and names as resolved on this host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Neighbour {
    pub host: String,
    pub ips: Vec<IpAddr>,
    pub names: Vec<String>,
    /// The port of the member's server.
    #[serde(default)]
    pub port: Option<u16>,
    #[serde(default)]
    pub is_witness: bool,
}

/// Executes a request on this host. `find` is the server family's function for locating its server.
///
/// # Errors
/// A message for the operator that gives the cause and the remedy.
pub async fn answer(
    request: Request,
    find: impl AsyncFn(&Search) -> Result<Found>,
    sample: fn(&str) -> Option<&'static str>,
) -> Result<Value> {
    Ok(match request {
        Request::Inspect(search) => json!(inspect(search, find).await?),
        Request::Install(files) => json!(install(Instance::default(), &files, sample)?),
        Request::InstallInstance(instance, files) => json!(install(instance, &files, sample)?),
        Request::Remove => json!(remove(Instance::default())?),
        Request::RemoveInstance(instance) => json!(remove(instance)?),
    })
}

/// A sidecar that is installed on this host.
struct Installed {
    instance: Instance,
    config: String,
    members: Members,
}

impl Installed {
    fn all() -> Result<Vec<Self>> {
        let read = |instance: Instance| {
            let config = fs::read_to_string(instance.config())?;
            let members = Members::parse(&config).with_context(|| instance.directory())?;
            Ok(Self { instance, config, members })
        };
        Instance::installed().into_iter().map(read).collect()
    }

    fn port(&self) -> Option<u16> {
        self.members.node.store.as_ref().map(StoreAddress::port)
    }

    fn login(&self) -> Option<Login> {
        let password = Secret::from_file(&Path::new(&self.instance.directory()).join(PASSWORD_FILE)).ok()?;
        Some(Login { username: self.members.node.username.clone(), password: password.reveal().to_owned() })
    }

    /// Returns whether this sidecar is the witness for a cluster that contains one of the given servers. If `cluster` is empty,
    /// any witness matches.
    fn is_witness_of(&self, cluster: &[StoreAddress]) -> bool {
        let mut stores = self.members.peer.iter().filter_map(|peer| peer.store.as_ref());
        self.members.node.witness && (cluster.is_empty() || stores.any(|store| cluster.contains(store)))
    }
}

async fn inspect(mut search: Search, find: impl AsyncFn(&Search) -> Result<Found>) -> Result<Inspection> {
    let installed = Installed::all()?;
    if search.port.is_none() && search.likely_port.is_none() {
        let default = installed.iter().find(|sidecar| sidecar.instance.is_default());
        search.likely_port = default.and_then(Installed::port);
        search.is_witness |= default.is_some_and(|default| default.members.node.witness);
    }
    let wanted_port = search.port.or(search.likely_port);
    let likely = installed
        .iter()
        .filter(|sidecar| wanted_port.is_none() || installed.len() == 1 || sidecar.port() == wanted_port);
    if search.may_guess {
        search.logins.splice(..0, likely.filter_map(Installed::login).map(Some));
    }
    let found = if search.is_witness { Found::Nothing } else { find(&search).await? };

    let own = installed.iter().find(|sidecar| match &found {
        Found::Server(server) => sidecar.port() == Some(server.port),
        Found::Nothing => sidecar.is_witness_of(&search.cluster),
        Found::Manager(_) | Found::Locked => false,
    });
    let instance =
        own.map_or_else(|| new_instance(&found, &search, installed.is_empty()), |own| own.instance);
    if !matches!(found, Found::Manager(_)) {
        let intercepts = matches!(&found, Found::Server(server) if !server.description.neighbours.is_empty());
        set_up::check_host(intercepts)?;
    }
    let listed = run(&mut tool("ip", &["-brief", "address"]))?;
    Ok(Inspection {
        ips: listed.split([' ', '/', '\n']).filter_map(|word| word.parse().ok()).collect(),
        neighbours: neighbours(&found, own),
        found,
        config: own.map(|own| own.config.clone()),
        mesh_ca: fs::read_to_string(Path::new(&instance.directory()).join(keys::CA_FILE)).ok(),
        is_after_0_3: true,
        instance,
        free_slots: Some(free_slots(&installed)),
    })
}

/// Chooses the instance name for a new sidecar on this host.
fn new_instance(found: &Found, search: &Search, is_first: bool) -> Instance {
    match found {
        Found::Server(server) if !is_first || !server.others.is_empty() => Instance(Some(server.port)),
        Found::Nothing if !is_first => {
            // A witness is named after its cluster's port, or the next number that is free.
            let first = search.cluster.first().map_or(1, StoreAddress::port);
            let taken = Instance::installed();
            let is_free = |port: &u16| !taken.contains(&Instance(Some(*port))) && !is_listened_on(*port);
            Instance((first..=u16::MAX).find(is_free))
        }
        _ => Instance::default(),
    }
}

fn free_slots(installed: &[Installed]) -> Vec<u16> {
    let taken: Vec<_> = installed
        .iter()
        .filter_map(|sidecar| sidecar.members.mesh.listen.as_ref())
        .map(StoreAddress::port)
        .collect();
    let in_use = listening_ports();
    let is_free = |ports: &Ports| {
        let listeners = [ports.mesh, ports.admin, ports.metrics].into_iter().chain(ports.intercepting());
        !taken.contains(&ports.mesh) && !listeners.into_iter().any(|port| in_use.contains(&port))
    };
    Ports::of_all_slots().filter(is_free).map(|ports| ports.slot).collect()
}

/// Returns the cluster members that the server or its sidecar's config refers to.
fn neighbours(found: &Found, own: Option<&Installed>) -> Vec<Neighbour> {
    let known = match found {
        Found::Server(server) => &*server.description.neighbours,
        Found::Manager(master) => std::slice::from_ref(master),
        Found::Locked | Found::Nothing => &[],
    };
    let peers = own.iter().flat_map(|own| &own.members.peer);
    let configured = peers.filter_map(|peer| Some(resolve(peer.address()?, peer.witness)));
    known.iter().map(|address| resolve(address, false)).chain(configured).collect()
}

fn resolve(address: &StoreAddress, is_witness: bool) -> Neighbour {
    let host = address.host();
    let ips = (host, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect();
    let listed = run(&mut tool("timeout", &["2", "getent", "hosts", host])).unwrap_or_default();
    Neighbour {
        host: host.to_owned(),
        ips,
        names: listed.split_whitespace().skip(1).map(str::to_owned).collect(),
        port: (!is_witness).then_some(address.port()),
        is_witness,
    }
}

/// Returns the path of the file that marks a running sidecar's config as outdated. The file exists from a config change until the
/// sidecar process is replaced, so that a rerun can finish an interrupted deployment.
fn stale_file(instance: Instance) -> PathBuf {
    format!("/run/{}-deploy.stale", instance.name()).into()
}

/// Writes the sidecar's files and starts it. A running sidecar is replaced only if necessary, and without refusing any
/// connections.
fn install(
    instance: Instance,
    files: &[(String, String)],
    sample: fn(&str) -> Option<&'static str>,
) -> Result<()> {
    // An interrupted deployment may still be running here.
    let _lock = set_up::lock_host()?;
    write_files(instance, files)?;
    let config = instance.config();
    run(tool(PROGRAM, &["check", "--config"]).arg(&config))?;
    let intercepts =
        set_up::enable(instance, sample)? && !Path::new(&instance.drop_in(set_up::WITHHELD)).exists();

    let unit = Unit(instance.unit("segue.service"));
    let pid = unit.property("MainPID")?;
    let runs_this_binary =
        fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|running| running == Path::new(PROGRAM));
    let stale = stale_file(instance);
    if pid == "0" {
        unit.control(&["restart"])
            .with_context(|| format!("the sidecar doesn't start: {}", unit.journal()))?;
    } else if !runs_this_binary || stale.exists() {
        replace_sidecar(&unit, &pid)?;
        if intercepts {
            run(tool(PROGRAM, &["intercept", "install", "--config"]).arg(&config))?;
        }
    }
    Ok(segue_base::atomic_file::remove(&stale)?)
}

/// Writes a sidecar's files. Marks the sidecar as stale if any file has changed that it doesn't reload automatically.
fn write_files(instance: Instance, files: &[(String, String)]) -> Result<()> {
    let directory = PathBuf::from(instance.directory());
    let group = set_up::add_user()?;
    set_up::create_directory(&directory)?;
    for (name, text) in files {
        let file = directory.join(name);
        let is_reloaded = [keys::CERTIFICATE_FILE, keys::KEY_FILE].contains(&&**name);
        let has_changed = fs::read(&file).ok().as_deref() != Some(text.as_bytes());
        if has_changed && !is_reloaded {
            fs::write(stale_file(instance), "")?;
        }
        set_up::place(&file, text.as_bytes(), group)?;
    }
    Ok(())
}

/// Signals the running sidecar to hand its sockets over to a new process, and waits for the handover to complete.
fn replace_sidecar(unit: &Unit, old_pid: &str) -> Result<()> {
    unit.control(&["kill", "--kill-who=main", "--signal=SIGUSR2"])?;
    let poller = Poller::new(TAKEOVER_TIME_MAX, POLL_PERIOD);
    while unit.property("MainPID")? == old_pid {
        ensure!(
            poller.again_blocking(),
            "the new sidecar doesn't start, and the old one continues: {}",
            unit.journal()
        );
    }
    Ok(())
}

/// Uninstalls a sidecar, and returns whether a Segue package remains installed. An unpackaged binary is deleted along with the
/// host's last sidecar. That happens last, because a rerun needs the binary.
fn remove(instance: Instance) -> Result<bool> {
    let _lock = set_up::lock_host()?;
    set_up::remove(instance)?;
    segue_base::atomic_file::remove(&stale_file(instance))?;
    let is_packaged = Packages::owning(PROGRAM.as_ref()).is_ok();
    if is_packaged || !Instance::installed().is_empty() {
        return Ok(is_packaged);
    }
    if segue_base::accounts::uid("segue").is_ok() {
        run(&mut tool("userdel", &["segue"]))?;
    }
    segue_base::atomic_file::remove(PROGRAM.as_ref())?;
    Ok(false)
}
