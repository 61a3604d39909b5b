//! `segue deploy`: sets up the sidecars of a running cluster over SSH. Every step can be repeated.
//!
//! | module | holds |
//! |---|---|
//! | here | the plan, and its application |
//! | `ssh`, `routes` | a shell on a host, and the way there |
//! | `tunnel` | a local socket that leads to a sidecar |
//! | `access` | the tokens of the sidecars |
//! | `discover` | finds all hosts from one of them |
//! | [`node`] | the requests that run on a host |
//! | `members` | the nodes in an existing config |
//! | `inventory` | the clusters that this machine remembers |
//! | `attach` | learns a cluster that another machine has deployed |
//! | `rules` | installs the interception rules once the checks pass |
//! | `fleet` | check and rehearsal on all hosts |
//! | `removal` | drops a lost host, and removes Segue from all |

mod access;
mod attach;
mod discover;
mod fleet;
mod inventory;
mod members;
pub mod node;
mod removal;
mod routes;
mod rules;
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
        self, Access, CA_FOLDER, CONFIG_FILE, Context, Node, SYSTEM_STATE_DIR,
        keys::{self, Identity, MeshCa},
        set_up::PROGRAM,
    },
};
use access::Token;
pub use access::fetch_token;
use discover::{Discovery, Visited, ask};
pub use fleet::{Finding, Fleet};
pub use inventory::{Cluster, Host, Inventory, parse_name};
use node::{Login, Request};
pub use removal::{drop_host, manual_removal, remove};
use rules::Situation;
pub use ssh::{Destination, Shell};
pub use tunnel::Tunnel;

/// Options of `segue deploy`; its help describes them.
pub struct Options {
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
    fn of(hosts: &[(String, String, Visited)], own: Option<&str>) -> Self {
        const END: &str = "-----END CERTIFICATE-----";
        let deployed = hosts.iter().map(|(.., host)| &host.inspection).filter(|it| it.config.is_some());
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
pub fn plan(options: &Options, context: &Context<'_>, progress: &Progress) -> Result<Intent, Error> {
    if let Some((_, host)) = options.witness.as_ref().and_then(|witness| witness.split_once('@')) {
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
    };
    let name = options
        .cluster
        .clone()
        .or(known.as_ref().map(|it| it.name.clone()))
        .unwrap_or_else(|| first.host.clone());
    let program = options.program.clone().or(known.as_ref().and_then(|cluster| cluster.program.clone()));
    let cluster = Cluster { name: parse_name(&name).map_err(Error::Invalid)?, hosts: Vec::new(), program };
    let ca = MeshCa::read(&options.inventory.directory(&name).join(CA_FOLDER)).ok().map(|ca| ca.certificate);
    let hosts = match discovery.run(first.clone(), login) {
        Ok(hosts) => name_hosts(hosts)?,
        Err(error) if known.is_none() && discovery.has_met_sidecar => {
            let hosts = attach::hosts(&first, options, questions)?;
            if hosts.is_empty() {
                return Err(error);
            }
            return Ok(Intent::Attach { cluster: Cluster { hosts, ..cluster }, reason: error.to_string() });
        }
        Err(error) => return Err(error),
    };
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
    for (id, address, host) in hosts {
        let is_left_over = left_over.contains(&id);
        deployment.add((id, address), host, is_left_over, context)?;
    }
    deployment.check_discarding(&left_over)?;
    deployment.during_upgrade(&left_over)
}

/// Returns the nodes with a sidecar that neither this machine nor any other host counts as a member.
fn left_over(hosts: &[(String, String, Visited)], known: Option<&Cluster>) -> BTreeSet<String> {
    let peers = hosts.iter().flat_map(|(.., host)| &host.members.peer).map(|peer| &peer.id);
    let remembered = known.iter().flat_map(|cluster| &cluster.hosts).map(|host| &host.id);
    let members: BTreeSet<_> = peers.chain(remembered).collect();
    let deployed = hosts.iter().filter(|(.., host)| host.inspection.config.is_some());
    deployed.map(|(id, ..)| id).filter(|id| !members.contains(id)).cloned().collect()
}

/// Returns the cluster that the options refer to, if it was deployed before.
fn remembered(options: &Options) -> Result<Option<Cluster>, Error> {
    let (inventory, name) = (&options.inventory, options.cluster.as_ref());
    let Some(host) = &options.host else { return inventory.get(name.map(String::as_str)).map(Some) };
    let has_host =
        |cluster: &Cluster| cluster.hosts.iter().any(|it| it.ssh.host == *host || it.address == *host);
    let mut clusters = inventory.names().into_iter().filter_map(|name| inventory.get(Some(&name)).ok());
    Ok(clusters.find(|cluster| {
        name.map_or_else(|| has_host(cluster) || cluster.name == *host, |name| cluster.name == *name)
    }))
}

/// Returns each host with its node's name and its address. Existing configs determine both, and new nodes get the next numbers.
fn name_hosts(mut hosts: Vec<Visited>) -> Result<Vec<(String, String, Visited)>, Error> {
    let members = hosts.iter().flat_map(|host| host.members.peer.iter().chain([&host.members.node]));
    let mut taken: BTreeMap<_, _> =
        members.filter_map(|it| Some((it.id.clone(), it.address()?.host().to_owned()))).collect();
    hosts.sort_by_key(|host| {
        (
            host.server().is_none(),
            host.address.as_ref().map(|it| (it.parse::<std::net::IpAddr>().ok(), it.clone())),
        )
    });
    let name = |host: Visited| {
        let Some(address) = taken.get(&host.members.node.id).cloned().or(host.address.clone()) else {
            return Err(Error::failed(format_args!(
                "the server on {} has no replica on another host, and an upgrade needs one",
                host.shell.destination.host
            )));
        };
        let prefix = if host.server().is_some() { 'n' } else { 'w' };
        let known = taken.iter().find(|(_, known)| **known == address).map(|(id, _)| id.clone());
        let id = known
            .or_else(|| (1..).map(|number| format!("{prefix}{number}")).find(|id| !taken.contains_key(id)))
            .unwrap_or_default();
        taken.insert(id.clone(), address.clone());
        Ok((id, address, host))
    };
    hosts.into_iter().map(name).collect()
}

/// Plans the sidecars as `segue init` does, always under systemd and with interception, so that no server is reconfigured.
fn sidecars(
    hosts: &[(String, String, Visited)],
    cluster: &Cluster,
    context: &Context<'_>,
) -> Result<init::Plan, Error> {
    let servers = || hosts.iter().filter_map(|(id, address, host)| Some((id, address, host.server()?)));
    let node = |(id, address, server): (&String, &String, &node::Server)| {
        let address = StoreAddress::from_parts(address, &server.port.to_string())?;
        Some(Node { id: id.clone(), address, description: server.description.clone() })
    };
    let nodes: Vec<_> = servers().filter_map(node).collect();
    let Some(((.., first), Node { address, .. })) = servers().next().zip(nodes.first()) else {
        return Err(Error::failed("no host has a server"));
    };
    let options = init::Options {
        store: address.clone(),
        username: None,
        password_file: None,
        manager_password_file: None,
        tls: None,
        out: PathBuf::new(),
        program: cluster.program.clone(),
        hooks: Vec::new(),
        systemd: true,
        store_user: Some(first.user.clone()),
        links: false,
        witness: hosts
            .iter()
            .find(|(.., host)| host.server().is_none())
            .map(|(_, address, _)| address.clone()),
        ports: None,
    };
    let credentials = first.login.clone().map(|Login { username, password }| Credentials {
        username,
        password_file: PathBuf::new(),
        password: Secret::new(password),
    });
    let manager_password =
        servers().find_map(|(.., server)| server.manager_password.clone()).map(Secret::new);
    let access =
        Access { credentials, manager_password, keys: None, has_own_keys: !first.tls_files.is_empty() };
    // A witness has to be visited, so it is too late to ask for one.
    let mut plan = init::Plan::new(&options, nodes, access, &Context { questions: &Silence, ..*context })?;
    // This machine may resolve the names differently, or not at all.
    let neighbours = || hosts.iter().flat_map(|(.., host)| &host.inspection.neighbours);
    for member in plan.members.iter_mut().filter(|member| member.store.is_some()) {
        member.addresses =
            neighbours().filter(|it| it.host == member.host).flat_map(|it| it.ips.clone()).collect();
        member.user = servers().find(|(id, ..)| **id == member.id).map(|(.., server)| server.user.clone());
    }
    Ok(plan)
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

struct Silence;

impl init::Questions for Silence {
    fn is_interactive(&self) -> bool {
        false
    }

    fn ask(&self, _: &str) -> Option<String> {
        None
    }

    fn ask_secretly(&self, _: &str) -> Option<String> {
        None
    }
}

impl Deployment {
    fn add(
        &mut self,
        (id, address): (String, String),
        mut host: Visited,
        is_left_over: bool,
        context: &Context<'_>,
    ) -> Result<(), Error> {
        let member = self.plan.members.iter().find(|member| member.host == address);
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
        let admin_port = host.members.admin.listen.as_ref().map_or(ADMIN_DEFAULT.port(), StoreAddress::port);
        self.cluster.hosts.push(Host {
            id: id.clone(),
            address,
            ssh: host.shell.destination.clone(),
            admin_port,
        });
        let (is_new, intercepts) = (host.inspection.config.is_none(), host.server().is_some());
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
                manual_removal()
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
        let install = |id: &str, shell: &mut Shell| {
            let Some(Job { upload, files, is_new, is_left_over, intercepts, .. }) = self.jobs.get(id) else {
                return Ok(());
            };
            progress(Event::Step(format!("{id}: installing")));
            if *is_left_over {
                shell.succeed(&format!("systemctl stop segue && rm -rf {SYSTEM_STATE_DIR}"))?;
            }
            if (*is_new || *is_left_over) && *intercepts {
                rules::withhold(shell)?;
            }
            upload
                .as_deref()
                .map(|upload| shell.run(&format!("mv {} {PROGRAM}", ssh::quote(upload))))
                .transpose()?;
            ask::<()>(shell, PROGRAM, &Request::Install(files.clone()))?;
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
