//! The read-only phases of `segue deploy`: discovering the hosts, naming them, and working out what each one needs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use segue_api::upgrade::TransactionStatus;
use segue_config::{ADMIN_DEFAULT, StoreAddress, admin::TOKEN_FILE};
use segue_hosts::command::{run, tool};

use super::{
    Change, Cluster, DeployOptions, Deployment, Destination, Fleet, Host, Intent, Job, Planned,
    access::Token,
    attach,
    discover::{Binary, Discovery, Visited},
    fleet, identity, manual_removal, metrics,
    naming::{self, Named},
    node::Login,
    sidecars,
    trust::Trust,
};
use crate::{
    Error, Progress,
    init::tls,
    init::{self, CA_DIRECTORY, CONFIG_FILE, Context, keys::MeshCa},
    scrape,
};
use segue_upgrade::compat::{Feature, FormatRules};

/// Discovers the cluster and works out what each host needs.
///
/// # Errors
/// Logging in to a host fails, or a host is missing a prerequisite.
pub fn plan(options: &DeployOptions, context: &Context<'_>, progress: &Progress) -> Result<Intent, Error> {
    check_witnesses(options)?;
    let likely = identity::by_options(options)?;
    let first = first_host(options, likely.as_ref())?;
    let binary = read_binary(&options.binary)?;
    let login = read_login(options)?;

    let mut discovery = Discovery::new(options, likely.as_ref(), &binary, context.questions, progress);
    let visited = match discovery.run(first.clone(), likely_port(options, likely.as_ref(), &first), login) {
        Ok(visited) => visited,
        // Another machine has deployed the cluster, and one of its hosts may be down.
        Err(error @ Error::Failed(_)) if likely.is_none() && discovery.has_met_sidecar => {
            return attach_instead(error, options, &first, context);
        }
        Err(error) => return Err(error),
    };
    let hosts = naming::name_all(visited)?;
    let known =
        if is_cluster_given(options) { likely } else { identity::by_nodes(&options.inventory, &hosts) };
    let cluster = identity::named_cluster(options, known.as_ref(), &first)?;
    let left_over = left_over(&hosts, known.as_ref());

    let mut deployment = Deployment::new(cluster, &hosts, options, context)?;
    for named in hosts {
        let is_left_over = left_over.contains(&named.id);
        deployment.add(named, is_left_over, context)?;
    }
    deployment.cluster.number_nodes(known.as_ref());
    deployment.check_discarding(&left_over)?;
    deployment.during_upgrade(&left_over)
}

fn check_witnesses(options: &DeployOptions) -> Result<(), Error> {
    match options.witnesses().find_map(|witness| witness.split_once('@')) {
        Some((_, host)) => Err(Error::invalid(format_args!(
            "--witness takes a host, such as {host}; give the user with --ssh"
        ))),
        None => Ok(()),
    }
}

/// Returns whether the options select a cluster by its name, rather than by one of its hosts.
const fn is_cluster_given(options: &DeployOptions) -> bool {
    options.host.is_none() || options.cluster.is_some()
}

fn first_host(options: &DeployOptions, known: Option<&Cluster>) -> Result<Destination, Error> {
    if let Some(host) = &options.host {
        return Ok(Destination { host: host.clone(), user: options.user.clone(), jump: None });
    }
    let remembered = known.and_then(|cluster| cluster.hosts.first());
    let Host { ssh, .. } =
        remembered.ok_or_else(|| Error::invalid("specify a host of the cluster with --store"))?;
    Ok(Destination { user: options.user.clone().or(ssh.user.clone()), ..ssh.clone() })
}

/// If the operator selected a known cluster by name, returns the port of its server on the host `first`. The port distinguishes
/// that server from those of other clusters on the same host.
fn likely_port(options: &DeployOptions, known: Option<&Cluster>, first: &Destination) -> Option<u16> {
    if !is_cluster_given(options) {
        return None;
    }
    known?.hosts.iter().find(|host| host.ssh.host == first.host)?.port
}

fn read_binary(path: &Path) -> Result<Binary, Error> {
    let content = fs::read(path).map_err(Error::cannot("read", path))?;
    let file = fs::File::open(path).map_err(Error::cannot("read", path))?;
    let listed = run(tool("sha256sum", &[]).stdin(file)).map_err(Error::failed)?;
    Ok(Binary { content, checksum: listed.split(' ').next().unwrap_or_default().to_owned() })
}

fn read_login(options: &DeployOptions) -> Result<Option<Login>, Error> {
    let Some(file) = &options.password_file else { return Ok(None) };
    let password = init::password(file)?.reveal().to_owned();
    Ok(Some(Login { username: options.username.clone(), password }))
}

/// Falls back to reading the cluster's nodes from the first host's config after discovery has failed. Returns `error` if that
/// host has no config.
fn attach_instead(
    error: Error,
    options: &DeployOptions,
    first: &Destination,
    context: &Context<'_>,
) -> Result<Intent, Error> {
    let hosts = attach::hosts(first, options, context.questions)?;
    if hosts.is_empty() {
        return Err(error);
    }
    let cluster = Cluster { hosts, ..identity::named_cluster(options, None, first)? };
    Ok(Intent::Attach { cluster, reason: error.to_string() })
}

/// Returns the nodes with a leftover sidecar, which is one that no other host lists as a member. The local inventory counts only
/// if none of the sidecar's peers is deployed, because another machine may have dropped the node.
fn left_over(hosts: &[Named], known: Option<&Cluster>) -> BTreeSet<String> {
    let deployed = || hosts.iter().filter(|named| named.host.inspection.config.is_some());
    let deployed_ids: BTreeSet<_> = deployed().map(|named| &named.id).collect();
    let listed: BTreeSet<_> =
        hosts.iter().flat_map(|named| &named.host.members.peer).map(|peer| &peer.id).collect();
    let is_left_over = |Named { id, host, .. }: &&Named| {
        // The sidecar of a single server is nobody's peer.
        if host.members.is_single() || listed.contains(id) {
            return false;
        }
        let is_remembered = known.is_some_and(|cluster| cluster.hosts.iter().any(|host| host.id == *id));
        !is_remembered || host.members.peer.iter().any(|peer| deployed_ids.contains(&peer.id))
    };
    deployed().filter(is_left_over).map(|named| named.id.clone()).collect()
}

fn admin_port(host: &Visited, planned: u16) -> u16 {
    match &host.members.admin.listen {
        Some(configured) => configured.port(),
        None if host.inspection.config.is_some() => ADMIN_DEFAULT.port(),
        None => planned,
    }
}

impl Deployment {
    fn new(
        cluster: Cluster,
        hosts: &[Named],
        options: &DeployOptions,
        context: &Context<'_>,
    ) -> Result<Self, Error> {
        let own_ca = MeshCa::read(&options.inventory.directory(&cluster.name).join(CA_DIRECTORY)).ok();
        Ok(Self {
            plan: sidecars::plan(hosts, &cluster, context)?,
            trust: Trust::of(hosts, own_ca.as_ref().map(|ca| &*ca.certificate)),
            cluster,
            nodes: Vec::new(),
            upgrade: None,
            opens_metrics: options.opens_metrics || metrics::are_all_open(hosts),
            fleet: Fleet(Vec::new()),
            jobs: BTreeMap::new(),
            inventory: options.inventory.clone(),
        })
    }

    /// Adds a node to the deployment, along with the files to install on its host.
    fn add(&mut self, named: Named, is_left_over: bool, context: &Context<'_>) -> Result<(), Error> {
        let Named { id, address, ports, mut host } = named;
        let is_new = host.inspection.config.is_none();
        let member = self.plan.members.iter().find(|member| member.id == id);
        let member = member.ok_or_else(|| Error::failed(format_args!("{address} has no server")))?;

        let mut files: Vec<_> =
            self.plan.files(member, context)?.into_iter().map(|(name, text, _)| (name, text)).collect();
        if !is_new {
            // The operator may have adapted the scripts.
            files.retain(|(name, _)| !name.ends_with(".sh"));
        }
        if let Some(server) = host.server() {
            files.extend(server.tls_files.clone());
        }
        let token = Token::of_host(&mut host.shell, &host.members, host.inspection.is_after_0_3)?;
        if token.is_managed {
            files.push((TOKEN_FILE.to_owned(), crate::token::file_text(&token.secret)));
        }
        let known_ips: Vec<_> = member.addresses.iter().copied().chain(address.parse()).collect();
        let own_ip = metrics::choose_ip(&host.inspection.ips, &known_ips);
        let mut scraped = host.members.metrics.open_listener();
        let mut changes = Vec::new();
        let has_client_certificate = files.iter().any(|(name, _)| name == tls::CLIENT_CERTIFICATE_FILE);
        if let Some((_, config)) = files.iter_mut().find(|(name, _)| name == CONFIG_FILE) {
            if has_client_certificate {
                *config = tls::add_client_files(config)
                    .map_err(|error| Error::failed(format_args!("{id}: {error}")))?;
            }
            (*config, changes) =
                sidecars::config_and_changes(&host, config, &self.trust).map_err(Error::failed)?;
            if self.opens_metrics && scraped.is_none() {
                let ip = own_ip.ok_or_else(|| {
                    Error::failed(format_args!("{id} has no address for its metrics but loopback"))
                })?;
                let port = host.members.metrics.listen.as_ref().map_or(ports.metrics, StoreAddress::port);
                *config = scrape::with_listener(config, *scraped.insert((ip, port).into()))
                    .map_err(Error::failed)?;
                changes.push(Change::OpenMetrics);
            }
        }
        if is_left_over {
            changes.push(Change::DiscardState);
        }

        let description = host.server().map(|server| &server.description);
        self.nodes.push(Planned {
            id: id.clone(),
            ssh: host.shell.destination.to_string(),
            store: member.store.as_ref().map(StoreAddress::to_string),
            release: description.map(|server| format!("{}-{}", server.version.store, server.version.version)),
            is_master: description.map(|server| server.is_master),
            changes,
        });
        self.cluster.hosts.push(Host {
            id: id.clone(),
            address,
            ssh: host.shell.destination.clone(),
            admin_port: admin_port(&host, ports.admin),
            instance: host.inspection.instance,
            port: host.server().map(|server| server.port),
            number: None,
            metrics: scraped.and_then(|listen| metrics::target(listen, own_ip)),
        });
        let intercepts = host.server().is_some() && !self.plan.is_single();
        self.jobs
            .insert(id.clone(), Job { upload: host.upload, files, token, is_new, is_left_over, intercepts });
        self.fleet.0.push((id, host.shell));
        Ok(())
    }

    /// Refuses to discard leftover sidecar state if it may be the only record of an unfinished upgrade.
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

    /// Returns whether any node gets this change.
    #[must_use]
    pub fn plans(&self, change: Change) -> bool {
        self.nodes.iter().any(|node| node.changes.contains(&change))
    }

    /// If an upgrade is running, restricts the deployment to the changes that are allowed during an upgrade.
    fn during_upgrade(mut self, left_over: &BTreeSet<String>) -> Result<Intent, Error> {
        let status = self.fleet.status_except(left_over);
        let Some(status) =
            status.filter(|status| status.transaction.as_ref().is_some_and(|upgrade| !upgrade.over))
        else {
            return Ok(Intent::Deploy(Box::new(self)));
        };
        if self.plans(Change::AddPeers)
            && !FormatRules::at_level(status.format_level).has(Feature::ObservedReleases)
        {
            return Err(Error::failed(
                "the running upgrade began with an earlier Segue, so no node can join: finalize it or roll it back first",
            ));
        }
        let installs = self.plans(Change::Install) || self.plans(Change::DiscardState);
        if self.plans(Change::AddCa) && !installs {
            return Ok(Intent::Attach { cluster: self.cluster, reason: "an upgrade is running".to_owned() });
        }
        self.upgrade = status.transaction;
        Ok(Intent::Deploy(Box::new(self)))
    }
}
