//! `segue deploy`: sets up the sidecars of a running cluster over SSH. Every step can be repeated.
//!
//! | module | holds |
//! |---|---|
//! | here | the plan, and its application |
//! | `ssh`, `routes` | a shell on a host, and the way there |
//! | `tunnel` | a local socket that leads to a sidecar |
//! | `access` | the tokens of the sidecars |
//! | `discover` | finds all hosts from one of them |
//! | `naming` | gives each server a node |
//! | [`node`] | the requests that run on a host |
//! | `members` | the nodes in an existing config |
//! | `inventory` | the clusters that this machine remembers |
//! | `attach` | learns a cluster that another machine has deployed |
//! | `rules` | installs the interception rules once the checks pass |
//! | `fleet` | check and rehearsal on all hosts |
//! | `sentinels` | upgrades the Sentinels on the witnesses' hosts |
//! | `removal` | drops a lost host, and removes Segue from all |

mod access;
mod attach;
mod discover;
mod fleet;
mod inventory;
mod members;
mod naming;
pub mod node;
mod removal;
mod routes;
mod rules;
mod sentinels;
mod ssh;
mod tunnel;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use segue_api::upgrade::TransactionStatus;
use segue_config::{ADMIN_DEFAULT, Credentials, Secret, StoreAddress, admin::TOKEN_FILE};
use segue_core::Release;
use segue_hosts::command::{run, tool};
use segue_upgrade::format;
use serde::Serialize;

use crate::{
    Error, Event, Progress,
    init::{
        self, Access, CA_FOLDER, CONFIG_FILE, Context, Member, Node,
        keys::{self, Identity, MeshCa},
        set_up::PROGRAM,
    },
};
use access::Token;
pub use access::fetch_token;
use discover::{Discovery, Visited, ask};
pub use fleet::{Finding, Fleet};
pub use inventory::{Cluster, Host, Inventory, parse_name};
use naming::Named;
use node::{Login, Request};
pub use removal::{drop_host, manual_removal, remove};
use rules::Situation;
pub use sentinels::upgrade_sentinels;
pub use ssh::{Destination, Shell};
pub use tunnel::{LastingTunnel, Tunnel};

/// Options of `segue deploy`; its help describes them.
pub struct DeployOptions {
    pub host: Option<String>,
    pub port: Option<u16>,
    pub user: Option<String>,
    pub cluster: Option<String>,
    pub username: Option<String>,
    pub password_file: Option<PathBuf>,
    pub program: Option<String>,
    pub witness: Option<String>,
    pub binary: PathBuf,
    pub inventory: Inventory,
    /// The directory with `.ssh`.
    pub home: Option<PathBuf>,
}

impl DeployOptions {
    /// Returns the hosts of `--witness`, which commas separate.
    fn witnesses(&self) -> impl Iterator<Item = &str> {
        self.witness.iter().flat_map(|hosts| hosts.split(',')).map(str::trim).filter(|host| !host.is_empty())
    }
}

/// What `segue deploy` has found to do.
pub enum Intent {
    Deploy(Box<Deployment>),
    /// Another machine has deployed the cluster, and its hosts can't be changed now, for this reason.
    Attach {
        cluster: Cluster,
        reason: String,
    },
}

/// A deployment that has changed nothing yet.
pub struct Deployment {
    pub cluster: Cluster,
    pub nodes: Vec<Planned>,
    pub plan: init::Plan,
    /// The upgrade that is open.
    pub upgrade: Option<TransactionStatus>,
    fleet: Fleet,
    jobs: BTreeMap<String, Job>,
    inventory: Inventory,
    trust: Trust,
}

#[derive(Clone, Debug, Serialize)]
pub struct Planned {
    pub id: String,
    pub ssh: String,
    /// Absent for a witness, as are the next two.
    pub store: Option<String>,
    pub release: Option<String>,
    pub is_master: Option<bool>,
    pub changes: Vec<Change>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    Install,
    UpdateSegue,
    AddPeers,
    /// The admin API is to require proof of identity.
    ProtectAdmin,
    RenewCertificate,
    /// The mesh is to accept this machine's CA beside those of others.
    AddCa,
    /// The sidecar was dropped or skipped, and what it remembers would outvote an empty mesh.
    DiscardState,
}

/// The CAs that the mesh accepts. Each machine that deploys has one of its own, whose key never leaves it.
struct Trust {
    /// Their certificates, in PEM.
    accepted: BTreeSet<String>,
    /// True if every deployed host accepts this machine's, so that it can renew their certificates.
    includes_own: bool,
}

impl Trust {
    fn of(hosts: &[Named], own: Option<&str>) -> Self {
        const END: &str = "-----END CERTIFICATE-----";
        let deployed = hosts.iter().map(|named| &named.host.inspection).filter(|it| it.config.is_some());
        let bundles: Vec<_> = deployed.map(|it| it.mesh_ca.as_deref().unwrap_or_default()).collect();
        let certificates = bundles.iter().flat_map(|bundle| bundle.split_inclusive(END));
        Self {
            accepted: certificates
                .filter(|pem| pem.ends_with(END))
                .map(|pem| pem.trim().to_owned())
                .collect(),
            includes_own: bundles.iter().all(|bundle| own.is_some_and(|own| bundle.contains(own.trim()))),
        }
    }

    /// Returns the content of a host's CA file.
    fn bundle(&self, own: &str) -> String {
        let all: BTreeSet<_> = self.accepted.iter().map(String::as_str).chain([own.trim()]).collect();
        all.into_iter().map(|pem| format!("{pem}\n")).collect()
    }
}

struct Job {
    upload: Option<String>,
    files: Vec<(String, String)>,
    token: Token,
    /// True if the host has no sidecar yet.
    is_new: bool,
    is_left_over: bool,
    intercepts: bool,
}

/// Discovers the cluster, and works out what each host needs.
///
/// # Errors
/// A host refuses the login or lacks something.
pub fn plan(options: &DeployOptions, context: &Context<'_>, progress: &Progress) -> Result<Intent, Error> {
    if let Some((_, host)) = options.witnesses().find_map(|witness| witness.split_once('@')) {
        return Err(Error::invalid(format_args!(
            "--witness takes a host, such as {host}; give the user with --ssh"
        )));
    }
    let known = remembered(options)?;
    let first = match (&options.host, known.iter().flat_map(|cluster| &cluster.hosts).next()) {
        (Some(host), _) => Destination { host: host.clone(), user: options.user.clone(), jump: None },
        (None, Some(Host { ssh, .. })) => {
            Destination { user: options.user.clone().or(ssh.user.clone()), ..ssh.clone() }
        }
        (None, None) => return Err(Error::invalid("specify a host of the cluster with --store")),
    };
    let binary = fs::read(&options.binary).map_err(Error::cannot("read", &options.binary))?;
    let listed = run(tool("sha256sum", &[]).stdin(fs::File::open(&options.binary).map_err(Error::failed)?))
        .map_err(Error::failed)?;
    let password = options.password_file.as_deref().map(init::password).transpose()?;
    let login =
        password.map(|it| Login { username: options.username.clone(), password: it.reveal().to_owned() });
    let (checksum, questions) = (listed.split(' ').next().unwrap_or_default(), context.questions);
    let mut discovery = Discovery {
        options,
        known: known.as_ref(),
        binary: &binary,
        checksum,
        questions,
        progress,
        sudo_password: None,
        has_met_sidecar: false,
        uploads: BTreeMap::new(),
    };
    let is_named = options.host.is_none() || options.cluster.is_some();
    let on_first = known.iter().flat_map(|cluster| &cluster.hosts).find(|host| host.ssh.host == first.host);
    let likely_port = on_first.and_then(|host| host.port).filter(|_| is_named);
    let hosts = match discovery.run(first.clone(), likely_port, login) {
        Ok(hosts) => naming::name_all(hosts)?,
        Err(error @ Error::Failed(_)) if known.is_none() && discovery.has_met_sidecar => {
            let hosts = attach::hosts(&first, options, questions)?;
            if hosts.is_empty() {
                return Err(error);
            }
            let cluster = Cluster { hosts, ..identify(options, None, &first)? };
            return Ok(Intent::Attach { cluster, reason: error.to_string() });
        }
        Err(error) => return Err(error),
    };
    let known = if is_named { known } else { remembered_with(options, &hosts) };
    let cluster = identify(options, known.as_ref(), &first)?;
    let ca = MeshCa::read(&options.inventory.directory(&cluster.name).join(CA_FOLDER))
        .ok()
        .map(|ca| ca.certificate);
    let (plan, trust) = (sidecars(&hosts, &cluster, context)?, Trust::of(&hosts, ca.as_deref()));
    let (fleet, inventory) = (Fleet(Vec::new()), options.inventory.clone());
    let mut deployment = Deployment {
        cluster,
        nodes: Vec::new(),
        plan,
        upgrade: None,
        fleet,
        jobs: BTreeMap::new(),
        inventory,
        trust,
    };
    let left_over = left_over(&hosts, known.as_ref());
    for named in hosts {
        let is_left_over = left_over.contains(&named.id);
        deployment.add(named, is_left_over, context)?;
    }
    deployment.cluster.number_nodes(known.as_ref());
    deployment.check_discarding(&left_over)?;
    deployment.during_upgrade(&left_over)
}

/// Returns the nodes with a sidecar that neither this machine nor any other host counts as a member.
fn left_over(hosts: &[Named], known: Option<&Cluster>) -> BTreeSet<String> {
    let peers = hosts.iter().flat_map(|named| &named.host.members.peer).map(|peer| &peer.id);
    let remembered = known.iter().flat_map(|cluster| &cluster.hosts).map(|host| &host.id);
    let members: BTreeSet<_> = peers.chain(remembered).collect();
    // The sidecar of a single server is nobody's peer.
    let deployed = hosts
        .iter()
        .filter(|named| named.host.inspection.config.is_some() && !named.host.members.is_single());
    deployed.map(|named| &named.id).filter(|id| !members.contains(id)).cloned().collect()
}

fn all_remembered(inventory: &Inventory) -> impl Iterator<Item = Cluster> {
    inventory.names().into_iter().filter_map(|name| inventory.get(Some(&name)).ok())
}

/// Returns the cluster that the options most likely refer to, if it was deployed before. Several may share a host.
fn remembered(options: &DeployOptions) -> Result<Option<Cluster>, Error> {
    let (inventory, name) = (&options.inventory, options.cluster.as_ref());
    let Some(host) = &options.host else { return inventory.get(name.map(String::as_str)).map(Some) };
    let is_meant = |node: &Host| {
        let has_port = node.port.zip(options.port).is_none_or(|(own, wanted)| own == wanted);
        (node.ssh.host == *host || node.address == *host) && has_port
    };
    Ok(all_remembered(inventory).find(|cluster| match name {
        Some(name) => cluster.name == *name,
        None => cluster.hosts.iter().any(is_meant) || cluster.name == *host && options.port.is_none(),
    }))
}

/// Returns the cluster that was deployed before with one of these nodes.
fn remembered_with(options: &DeployOptions, nodes: &[Named]) -> Option<Cluster> {
    let is_found = |known: &Host| {
        nodes.iter().any(|Named { address, host, .. }| {
            let is_loopback = address.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
            let is_same_host =
                known.ssh.host == host.shell.destination.host || known.address == *address && !is_loopback;
            let is_same_node = match known.port.zip(host.server()) {
                Some((port, server)) => port == server.port,
                None => {
                    known.instance == host.inspection.instance
                        && known.is_witness() == host.server().is_none()
                }
            };
            // One host may be the witness of several clusters.
            is_same_host && is_same_node && (host.server().is_some() || host.inspection.config.is_some())
        })
    };
    all_remembered(&options.inventory).find(|cluster| cluster.hosts.iter().any(is_found))
}

/// Returns the cluster without its nodes. A new one is named after its first host, and after its port if that name is taken.
fn identify(options: &DeployOptions, known: Option<&Cluster>, first: &Destination) -> Result<Cluster, Error> {
    let taken = options.inventory.names();
    let numbered = (2..).map(|number| format!("{}-{number}", first.host));
    let mut candidates = [first.host.clone()]
        .into_iter()
        .chain(options.port.map(|port| format!("{}:{port}", first.host)))
        .chain(numbered);
    let name = options.cluster.clone().or(known.map(|known| known.name.clone()));
    let name = name.or_else(|| candidates.find(|name| !taken.contains(name))).unwrap_or_default();
    let program = options.program.clone().or(known.and_then(|known| known.program.clone()));
    Ok(Cluster { name: parse_name(&name).map_err(Error::Invalid)?, hosts: Vec::new(), program })
}

/// Plans the sidecars' files.
fn sidecars(hosts: &[Named], cluster: &Cluster, context: &Context<'_>) -> Result<init::Plan, Error> {
    let neighbours = || hosts.iter().flat_map(|named| &named.host.inspection.neighbours);
    let (mut nodes, mut members) = (Vec::new(), Vec::new());
    for Named { id, address, ports, host } in hosts {
        let instance = host.inspection.instance;
        let Some(server) = host.server() else {
            members.push(Member { instance, ..Member::witness(id.clone(), address.clone(), *ports) });
            continue;
        };
        let store = StoreAddress::from_parts(address, &server.port.to_string());
        let store =
            store.ok_or_else(|| Error::failed(format_args!("{address} is not a host name or address")))?;
        let node = Node { id: id.clone(), address: store, description: server.description.clone() };
        members.push(Member {
            // This machine may resolve the names differently, or not at all.
            addresses: neighbours()
                .filter(|other| other.host == *address)
                .flat_map(|other| other.ips.clone())
                .collect(),
            user: Some(server.user.clone()),
            instance,
            has_neighbours: !server.others.is_empty(),
            ..Member::of(&node, *ports)
        });
        nodes.push(node);
    }
    let servers = || hosts.iter().filter_map(|named| named.host.server());
    let first = servers().next().ok_or_else(|| Error::failed("no host has a server"))?;
    if let Some(single) =
        hosts.iter().find(|named| named.host.members.is_single()).filter(|_| nodes.len() > 1)
    {
        return Err(Error::failed(format_args!(
            "the sidecar on {} was deployed for a single server, which now has a replica: run segue remove, and deploy again",
            single.host.shell.destination.host
        )));
    }
    if nodes.len() == 1 && (first.description.has_shards || members.len() > 1) {
        let remedy = if members.len() > 1 {
            "a single server needs no witness: omit --witness"
        } else {
            "a cluster needs a replica for each master"
        };
        return Err(Error::failed(remedy));
    }
    let credentials = first.login.clone().map(|Login { username, password }| Credentials {
        username,
        password_file: PathBuf::new(),
        password: Secret::new(password),
    });
    let manager_password = servers().find_map(|server| server.manager_password.clone()).map(Secret::new);
    let access =
        Access { credentials, manager_password, keys: None, has_own_keys: !first.tls_files.is_empty() };
    init::Plan::for_deployment(nodes, members, access, cluster.program.as_deref(), context)
}

/// Returns the config that a host is to have, and what changes there.
fn config_and_changes(
    host: &Visited,
    generated: &str,
    trust: &Trust,
) -> anyhow::Result<(String, Vec<Change>)> {
    let knows_hide_keys = host.inspection.is_after_0_3;
    let Some(existing) = &host.inspection.config else {
        let config =
            if knows_hide_keys { generated.to_owned() } else { access::without_hide_keys(generated) };
        return Ok((config, vec![Change::Install]));
    };
    let with_peers = members::add_joined(existing, generated)?;
    let protected = access::protect(&with_peers, knows_hide_keys)?;

    let mut changes = Vec::new();
    if host.upload.is_some() {
        changes.push(Change::UpdateSegue);
    }
    if with_peers != *existing {
        changes.push(Change::AddPeers);
    }
    if protected != with_peers {
        changes.push(Change::ProtectAdmin);
    }
    changes.push(if trust.includes_own { Change::RenewCertificate } else { Change::AddCa });
    Ok((protected, changes))
}

impl Deployment {
    fn add(&mut self, named: Named, is_left_over: bool, context: &Context<'_>) -> Result<(), Error> {
        let Named { id, address, ports, mut host } = named;
        let member = self.plan.members.iter().find(|member| member.id == id);
        let member = member.ok_or_else(|| Error::failed(format_args!("{address} has no server")))?;
        let mut files: Vec<_> =
            self.plan.files(member, context)?.into_iter().map(|(name, text, _)| (name, text)).collect();
        files.extend(host.server().iter().flat_map(|server| server.tls_files.clone()));
        let token = Token::of_host(&mut host.shell, &host.members, host.inspection.is_after_0_3)?;
        if token.is_managed {
            files.push((TOKEN_FILE.to_owned(), crate::token::file_text(&token.secret)));
        }
        let mut changes = Vec::new();
        if let Some((_, config)) = files.iter_mut().find(|(name, _)| name == CONFIG_FILE) {
            (*config, changes) = config_and_changes(&host, config, &self.trust).map_err(Error::failed)?;
        }
        if host.inspection.config.is_some() {
            // The operator may have adapted the scripts.
            files.retain(|(name, _)| !name.ends_with(".sh"));
        }
        changes.extend(is_left_over.then_some(Change::DiscardState));
        let description = host.server().map(|server| &server.description);
        self.nodes.push(Planned {
            id: id.clone(),
            ssh: host.shell.destination.to_string(),
            store: member.store.as_ref().map(ToString::to_string),
            release: description.map(|it| format!("{}-{}", it.version.store, it.version.version)),
            is_master: description.map(|it| it.is_master),
            changes,
        });
        let default_port = if host.inspection.config.is_some() { ADMIN_DEFAULT.port() } else { ports.admin };
        let admin_port = host.members.admin.listen.as_ref().map_or(default_port, StoreAddress::port);
        self.cluster.hosts.push(Host {
            id: id.clone(),
            address,
            ssh: host.shell.destination.clone(),
            admin_port,
            instance: host.inspection.instance,
            port: host.server().map(|server| server.port),
            number: None,
        });
        let (is_new, intercepts) =
            (host.inspection.config.is_none(), host.server().is_some() && !self.plan.is_single());
        self.jobs
            .insert(id.clone(), Job { upload: host.upload, files, token, is_new, is_left_over, intercepts });
        self.fleet.0.push((id, host.shell));
        Ok(())
    }

    /// Refuses to discard state that may be the only record of an open upgrade.
    fn check_discarding(&mut self, left_over: &BTreeSet<String>) -> Result<(), Error> {
        let keeps_state = |job: &Job| !job.is_new && !job.is_left_over;
        if self.jobs.values().any(keeps_state) {
            return Ok(());
        }
        for (id, shell) in self.fleet.0.iter_mut().filter(|(id, _)| left_over.contains(id)) {
            let doubt = match fleet::status_on(shell).map(|status| status.transaction) {
                None => "doesn't answer, and may have the only record of an open upgrade".to_owned(),
                Some(Some(TransactionStatus { over: false, from, to, .. })) => {
                    format!("has the only record of an open upgrade from {from} to {to}")
                }
                Some(_) => continue,
            };
            return Err(Error::failed(format_args!(
                "the sidecar of {id} {doubt}. To continue that upgrade, deploy from the machine that deployed {id}. \
                 To start afresh, run this as root on {}, and deploy again:\n  {}",
                shell.destination.host,
                manual_removal(&[shell.instance])
            )));
        }
        Ok(())
    }

    /// Limits the deployment to what a running upgrade allows.
    fn during_upgrade(mut self, left_over: &BTreeSet<String>) -> Result<Intent, Error> {
        let plans = |change| self.nodes.iter().any(|node| node.changes.contains(&change));
        let (adds_ca, adds_peers, installs) = (
            plans(Change::AddCa),
            plans(Change::AddPeers),
            plans(Change::Install) || plans(Change::DiscardState),
        );
        let running = self
            .fleet
            .status_except(left_over)
            .filter(|status| status.transaction.as_ref().is_some_and(|it| !it.over));
        self.upgrade = running.as_ref().and_then(|status| status.transaction.clone());
        match running {
            Some(status) if adds_peers && status.format_level < format::OBSERVED => Err(Error::failed(
                "the running upgrade began with an earlier Segue, so no node can join: finalize it or roll it back first",
            )),
            Some(_) if adds_ca && !installs => {
                Ok(Intent::Attach { cluster: self.cluster, reason: "an upgrade is running".to_owned() })
            }
            _ => Ok(Intent::Deploy(Box::new(self))),
        }
    }

    /// Sets up all hosts at once, and returns the findings of the check that follows.
    ///
    /// # Errors
    /// A host could not be set up. The others may have been.
    pub fn apply(mut self, progress: &Progress) -> Result<Vec<Finding>, Error> {
        // First, so that an interrupted deployment can be completed or removed.
        self.inventory.save(&self.cluster)?;
        let directory = self.inventory.directory(&self.cluster.name).join(CA_FOLDER);
        let ca = MeshCa::read(&directory).or_else(|_| {
            let _absent = fs::remove_dir_all(&directory);
            init::create_folder(&directory).map_err(Error::cannot("create", &directory))?;
            MeshCa::create(&directory)
        })?;
        for (id, job) in &mut self.jobs {
            self.inventory.save_token(&self.cluster, id, &job.token.secret)?;
            let mut keys = vec![(keys::CA_FILE.to_owned(), self.trust.bundle(&ca.certificate))];
            // Otherwise the host keeps its certificate, because the others accept this machine's CA only after this run.
            if job.is_new || self.trust.includes_own {
                let Identity { certificate, key } = ca.issue(id)?;
                keys.extend([
                    (keys::KEY_FILE.to_owned(), key),
                    (keys::CERTIFICATE_FILE.to_owned(), certificate),
                ]);
            }
            job.files.splice(..0, keys);
            // The config goes last, because it marks a host as set up.
            job.files.sort_by_key(|(name, _)| name == CONFIG_FILE);
        }
        // Before any sidecar is set up, because the nodes of a host share the binary and its upload.
        for (id, shell) in &mut self.fleet.0 {
            if let Some(upload) = self.jobs.get(id).and_then(|job| job.upload.as_deref()).map(ssh::quote) {
                shell.succeed(&format!("test ! -e {upload} || mv {upload} {PROGRAM}"))?;
            }
        }
        let install = |id: &str, shell: &mut Shell| {
            let Some(Job { files, is_new, is_left_over, intercepts, .. }) = self.jobs.get(id) else {
                return Ok(());
            };
            progress(Event::Step(format!("{id}: installing")));
            if *is_left_over {
                shell.succeed(&format!(
                    "systemctl stop {} && rm -rf {}",
                    shell.instance.name(),
                    shell.instance.state_dir()
                ))?;
            }
            if (*is_new || *is_left_over) && *intercepts {
                rules::withhold(shell)?;
            }
            ask::<()>(shell, PROGRAM, &Request::install(shell.instance, files.clone()))?;
            progress(Event::Step(format!("{id}: the sidecar is running")));
            Ok::<_, Error>(())
        };
        let failures: Vec<_> =
            self.fleet.each(install).into_iter().filter_map(Result::err).map(|it| it.to_string()).collect();
        if !failures.is_empty() {
            return Err(Error::Aborted {
                cause: failures.join("\n"),
                state: "run the command again to complete the deployment",
            });
        }
        progress(Event::Step("checking all nodes and the paths between them".to_owned()));
        let releases = self.nodes.iter().filter_map(|node| node.release.as_ref()?.parse::<Release>().ok());
        let releases: BTreeSet<_> = releases.map(|release| release.short()).collect();
        let situation = match releases.len() {
            _ if self.upgrade.is_some() => Situation::Upgrading,
            0 | 1 => Situation::Uniform,
            _ => Situation::Mixed,
        };
        let mut findings = rules::check_and_install(&mut self.fleet, situation)?;
        if findings.iter().all(|finding| finding.result != crate::check::Outcome::Failed) {
            findings.extend(self.fleet.await_mesh());
        }
        Ok(findings)
    }
}
