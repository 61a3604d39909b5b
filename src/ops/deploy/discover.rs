//! Discovers a cluster's hosts by logging in to each in turn over SSH. The operator's machine never connects to a server
//! directly.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
};

use segue_config::StoreAddress;
use serde::de::DeserializeOwned;

use super::{
    Cluster, DeployOptions,
    members::Members,
    node::{Found, Inspection, Login, Neighbour, Request, Search, Server},
    routes::SshDestinations,
    ssh::{Destination, Shell, quote},
};
use crate::{
    Error, Event, Progress,
    init::{CONFIG_FILE, Questions, set_up::PROGRAM},
};

/// A discovered server or witness, with an open root shell on its host.
pub struct Visited {
    pub shell: Shell,
    /// The remote path of the uploaded Segue binary, if the host has a different build or none. All nodes on a host share one
    /// upload.
    pub upload: Option<String>,
    /// The host name or address that the other nodes use for this host.
    pub address: Option<String>,
    /// The output of `uname -n`.
    pub hostname: String,
    pub inspection: Inspection,
    pub members: Members,
}

impl Visited {
    pub fn server(&self) -> Option<&Server> {
        if let Found::Server(server) = &self.inspection.found { Some(server) } else { None }
    }

    fn has_address_of(&self, neighbour: &Neighbour) -> bool {
        let has_ip = neighbour.ips.iter().any(|ip| !ip.is_loopback() && self.inspection.ips.contains(ip));
        has_ip || self.address.as_ref() == Some(&neighbour.host)
    }

    fn is(&self, neighbour: &Neighbour) -> bool {
        let is_other_server =
            self.server().zip(neighbour.port).is_some_and(|(server, port)| server.is_beside(port));
        self.has_address_of(neighbour) && !is_other_server
    }

    /// Rejects hosts whose servers can't be distinguished by interception, because they share a port or address each other over
    /// loopback.
    fn check_layout(&self) -> Result<(), Error> {
        let (Some(server), host) = (self.server(), &self.shell.destination.host) else { return Ok(()) };
        if server.is_beside(server.port) {
            return Err(Error::failed(format_args!(
                "several servers on {host} use port {}, each on an address of its own: use segue init with --links, and write hooks",
                server.port
            )));
        }
        let is_on_loopback = |neighbour: &&Neighbour| neighbour.ips.iter().any(IpAddr::is_loopback);
        let mut ports =
            self.inspection.neighbours.iter().filter(is_on_loopback).filter_map(|neighbour| neighbour.port);
        match ports.find(|port| server.is_beside(*port)) {
            Some(port) => Err(Error::failed(format_args!(
                "the servers on ports {} and {port} of {host} know each other by a loopback address: use the host's own \
                 address there, or segue init",
                server.port
            ))),
            None => Ok(()),
        }
    }
}

/// The Segue binary to deploy.
pub struct Binary {
    pub content: Vec<u8>,
    /// The binary's SHA-256 checksum, in hex.
    pub checksum: String,
}

pub struct Discovery<'a> {
    options: &'a DeployOptions,
    known: Option<&'a Cluster>,
    binary: &'a Binary,
    questions: &'a dyn Questions,
    progress: &'a Progress,
    sudo_password: Option<String>,
    /// Set once any visited host turns out to have a sidecar config.
    pub has_met_sidecar: bool,
    /// The remote path of the binary already uploaded to each host.
    uploads: BTreeMap<String, String>,
}

impl<'a> Discovery<'a> {
    pub fn new(
        options: &'a DeployOptions,
        known: Option<&'a Cluster>,
        binary: &'a Binary,
        questions: &'a dyn Questions,
        progress: &'a Progress,
    ) -> Self {
        Self {
            options,
            known,
            binary,
            questions,
            progress,
            sudo_password: None,
            has_met_sidecar: false,
            uploads: BTreeMap::new(),
        }
    }

    /// Discovers all nodes of the cluster, starting from the host `first`. `likely_port` is the port of a server that was
    /// previously deployed on that host.
    pub fn run(
        &mut self,
        first: Destination,
        likely_port: Option<u16>,
        login: Option<Login>,
    ) -> Result<Vec<Visited>, Error> {
        let routes = SshDestinations::new(first.clone(), self.options.home.as_deref());
        let search = Search {
            port: self.options.port,
            likely_port,
            may_guess: login.is_none(),
            logins: vec![login],
            ..Search::default()
        };
        let start = self.visit_start(first, search, &routes)?;
        let logins = vec![start.server().and_then(|server| server.login.clone())];
        let address_of =
            |neighbour: &Neighbour| StoreAddress::from_parts(&neighbour.host, &neighbour.port?.to_string());
        let cluster: Vec<_> = start.inspection.neighbours.iter().filter_map(address_of).collect();
        let witnesses = self.options.witnesses().map(|host| Neighbour {
            host: host.to_owned(),
            ips: host.parse().into_iter().collect(),
            is_witness: true,
            ..Neighbour::default()
        });
        let mut waiting: VecDeque<_> = start.inspection.neighbours.iter().cloned().chain(witnesses).collect();
        let mut hosts = vec![start];
        while let Some(neighbour) = waiting.pop_front() {
            if neighbour.ips.iter().any(IpAddr::is_loopback) {
                continue;
            }
            if let Some(host) = hosts.iter_mut().find(|host| host.is(&neighbour)) {
                host.address.get_or_insert(neighbour.host);
                continue;
            }
            // A witness waits until it is certain that its host has no server of the cluster.
            if neighbour.is_witness && waiting.iter().any(|other| !other.is_witness) {
                waiting.push_back(neighbour);
                continue;
            }
            let search = Search {
                logins: logins.clone(),
                is_witness: neighbour.is_witness,
                likely_port: neighbour.port,
                cluster: cluster.clone(),
                ..Search::default()
            };
            let visited = hosts.iter().find(|host| host.has_address_of(&neighbour));
            let destination = visited
                .map_or_else(|| self.route(&routes, &neighbour), |host| host.shell.destination.clone());
            let host =
                self.visit(&destination, search).map_err(|error| self.with_way_out(error, &neighbour))?;
            // With NAT, a host doesn't have the address by which the others know it.
            let run = |host: &Visited| host.server().map(|server| server.description.run_id.clone());
            match hosts.iter_mut().find(|other| run(other).is_some() && run(other) == run(&host)) {
                Some(same) => drop(same.address.get_or_insert(neighbour.host)),
                None => {
                    waiting.extend(host.inspection.neighbours.iter().cloned());
                    hosts.push(Visited { address: Some(neighbour.host), ..host });
                }
            }
            if hosts.len() > segue_config::mesh::MEMBERS_MAX {
                return Err(Error::failed(
                    "the cluster is too large for a mesh: set it up with an etcd (segue sample etcd.toml)",
                ));
            }
        }
        hosts.iter().try_for_each(Visited::check_layout)?;
        if self.options.port.is_none() && likely_port.is_none() {
            check_unambiguous(&hosts)?;
        }
        Ok(hosts)
    }

    /// Inspects the first host. If it runs a Sentinel rather than a server, inspects that Sentinel's master instead.
    fn visit_start(
        &mut self,
        first: Destination,
        search: Search,
        routes: &SshDestinations,
    ) -> Result<Visited, Error> {
        let start = self.visit(&first, search.clone())?;
        let (Found::Manager(_), Some(master)) =
            (&start.inspection.found, start.inspection.neighbours.first())
        else {
            return Ok(start);
        };
        let is_here = start.has_address_of(master) || master.ips.iter().any(IpAddr::is_loopback);
        let destination = if is_here { first } else { self.route(routes, master) };
        let likely_port = master.port;
        // Its upload ends with its shell.
        drop(start);
        self.uploads.clear();
        self.visit(&destination, Search { port: None, likely_port, ..search })
    }

    /// Extends the error from inspecting a host with advice to wait or run `segue upgrade forget`, if that host belongs to an
    /// already deployed cluster.
    fn with_way_out(&self, error: Error, neighbour: &Neighbour) -> Error {
        let Some(host) = self.known.and_then(|cluster| cluster.host(&neighbour.host)) else { return error };
        Error::failed(format_args!(
            "{error}; if an upgrade is restarting that server, wait for it, and if the host is gone for good, run segue upgrade forget {}",
            host.id
        ))
    }

    fn route(&self, routes: &SshDestinations, neighbour: &Neighbour) -> Destination {
        let mut known = self.known.iter().flat_map(|cluster| &cluster.hosts);
        match known.find(|host| host.address == neighbour.host) {
            Some(host) => {
                Destination { user: self.options.user.clone().or(host.ssh.user.clone()), ..host.ssh.clone() }
            }
            None => routes.to(neighbour),
        }
    }

    fn visit(&mut self, destination: &Destination, mut search: Search) -> Result<Visited, Error> {
        let port = search.likely_port.filter(|_| self.uploads.contains_key(&destination.host));
        (self.progress)(Event::Step(format!(
            "inspecting {destination}{}",
            port.map(|port| format!(", port {port}")).unwrap_or_default()
        )));
        let mut shell = Shell::open(destination, &[], self.questions.is_interactive())?;
        shell.become_root(&mut self.sudo_password, self.questions)?;
        self.has_met_sidecar |= shell.run(&format!("ls /etc/segue*/{CONFIG_FILE}"))?.code == 0;
        let upload = match self.uploads.get(&destination.host) {
            Some(upload) => Some(upload.clone()),
            None => self.provide(&mut shell)?,
        };
        self.uploads.extend(upload.clone().map(|upload| (destination.host.clone(), upload)));
        loop {
            let request = Request::Inspect(search.clone());
            let inspection: Inspection = ask(&mut shell, upload.as_deref().unwrap_or(PROGRAM), &request)?;
            if !matches!(inspection.found, Found::Locked) {
                let members =
                    inspection.config.as_deref().map(Members::parse).transpose().map_err(Error::failed)?;
                shell.instance = inspection.instance;
                return Ok(Visited {
                    hostname: shell.run("uname -n")?.stdout.trim().to_owned(),
                    shell,
                    upload,
                    address: None,
                    inspection,
                    members: members.unwrap_or_default(),
                });
            }
            let password = self.ask_password(destination, search.may_guess)?;
            search.logins = vec![Some(Login { username: self.options.username.clone(), password })];
            search.may_guess = false;
        }
    }

    /// Prompts for a password after a server has rejected every login. Fails instead if the operator has already supplied one.
    fn ask_password(&self, destination: &Destination, has_only_guessed: bool) -> Result<String, Error> {
        if has_only_guessed
            && let Some(password) =
                self.questions.ask_secretly(&format!("Password of the server on {destination}:"))
        {
            return Ok(password);
        }
        let why = match &self.options.password_file {
            Some(file) => {
                format!("rejects the password in {}: correct that file or --username", file.display())
            }
            None if has_only_guessed => {
                "needs a password that is not in its config: specify it with --password-file".to_owned()
            }
            None => "rejects the login: specify one that all servers accept with --password-file, or give this server the password of the others".to_owned(),
        };
        Err(Error::failed(format_args!("the server on {destination} {why}")))
    }

    /// Uploads the Segue binary and returns its remote path. Returns `None` if the host already has the same binary or a packaged
    /// Segue.
    fn provide(&self, shell: &mut Shell) -> Result<Option<String>, Error> {
        let host = shell.destination.clone();
        if shell.run(&format!("sha256sum {PROGRAM}"))?.stdout.starts_with(&self.binary.checksum) {
            return Ok(None);
        }
        if shell.run(&format!("dpkg-query --search {PROGRAM} || rpm -qf {PROGRAM}"))?.code == 0 {
            let has_remote = shell.run(&format!("{PROGRAM} remote --help"))?.code == 0;
            (self.progress)(Event::Step(format!("{host} keeps its package of Segue")));
            if !has_remote {
                return Err(Error::failed(format_args!(
                    "the package of Segue on {host} is too old: update or remove it"
                )));
            }
            return Ok(None);
        }
        let upload = shell.upload(&self.binary.content, "/usr/bin")?;
        let tried = shell.run(&format!("uname -m; {} --version", quote(&upload)))?;
        if tried.code != 0 {
            return Err(Error::failed(format_args!(
                "{} doesn't run on {host} ({}): specify a static binary for {} with --binary",
                self.options.binary.display(),
                tried.reason(),
                tried.stdout.trim().escape_debug()
            )));
        }
        Ok(Some(upload))
    }
}

/// Fails if the host where discovery started also runs a server of another cluster, because the operator may have meant that
/// cluster.
fn check_unambiguous(hosts: &[Visited]) -> Result<(), Error> {
    let Some((first, server)) = hosts.first().and_then(|first| Some((first, first.server()?))) else {
        return Ok(());
    };
    let on_host =
        hosts.iter().filter(|host| host.inspection.ips == first.inspection.ips).filter_map(Visited::server);
    let found: Vec<_> = on_host.map(|server| server.port).collect();
    let others = server.others.iter().filter(|ports| !ports.iter().any(|port| found.contains(port)));
    let mut ports: Vec<_> = others.filter_map(|ports| ports.iter().min()).collect();
    if ports.is_empty() || first.inspection.config.is_some() && first.inspection.instance.is_default() {
        return Ok(());
    }
    ports.insert(0, &server.port);
    let host = &first.shell.destination.host;
    let choices: Vec<_> = ports.iter().map(|port| format!("--store {host}:{port}")).collect();
    Err(Error::invalid(format_args!(
        "{host} has servers of several clusters: choose one with {}",
        choices.join(" or ")
    )))
}

/// Sends a request to `segue remote` on the host, using the binary `program`, and parses the reply.
pub fn ask<T: DeserializeOwned>(shell: &mut Shell, program: &str, request: &Request) -> Result<T, Error> {
    let request = serde_json::to_string(request).map_err(Error::failed)?;
    let output = shell.run(&format!("printf %s {} | {} remote", quote(&request), quote(program)))?;
    let host = &shell.destination.host;
    if output.code != 0 {
        return Err(Error::failed(format_args!("{host}: {}", output.reason())));
    }
    // The parser's message could quote a secret.
    serde_json::from_str(&output.stdout)
        .map_err(|_| Error::failed(format_args!("{host} runs an incompatible version of Segue")))
}
