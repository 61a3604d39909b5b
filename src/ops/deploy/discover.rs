//! Finds the hosts of a cluster by logging in to one after the other. This machine never connects to a server.

use std::{collections::VecDeque, net::IpAddr};

use serde::de::DeserializeOwned;

use super::{
    Cluster, Options,
    members::Members,
    node::{Found, Inspection, Login, Neighbour, Request, Search, Server},
    routes::Routes,
    ssh::{Destination, Shell, quote},
};
use crate::{
    Error, Event, Progress,
    init::{CONFIG_FILE, Questions, hooks::SYSTEM_FOLDER, set_up::PROGRAM},
};

/// A host with a root shell.
pub struct Visited {
    pub shell: Shell,
    /// Path of this Segue there, if the host's own is another one.
    pub upload: Option<String>,
    /// The name or address by which the others know the host.
    pub address: Option<String>,
    pub inspection: Inspection,
    pub members: Members,
}

impl Visited {
    pub fn server(&self) -> Option<&Server> {
        if let Found::Server(server) = &self.inspection.found { Some(server) } else { None }
    }

    fn is(&self, neighbour: &Neighbour) -> bool {
        neighbour.ips.iter().any(|ip| !ip.is_loopback() && self.inspection.ips.contains(ip))
    }
}

pub struct Discovery<'a> {
    pub options: &'a Options,
    pub known: Option<&'a Cluster>,
    pub binary: &'a [u8],
    pub checksum: &'a str,
    pub questions: &'a dyn Questions,
    pub progress: &'a Progress,
    pub sudo_password: Option<String>,
    /// True once a host with a sidecar's config has been visited.
    pub has_met_sidecar: bool,
}

impl Discovery<'_> {
    pub fn run(&mut self, first: Destination, login: Option<Login>) -> Result<Vec<Visited>, Error> {
        let routes = Routes::new(first.clone(), self.options.home.as_deref());
        let search = Search {
            port: self.options.port,
            may_guess: login.is_none(),
            logins: vec![login],
            is_witness: false,
        };
        let mut start = self.visit(&first, search.clone())?;
        if let (Found::Manager(_), Some(master)) =
            (&start.inspection.found, start.inspection.neighbours.first())
        {
            let is_here = start.is(master) || master.ips.iter().any(IpAddr::is_loopback);
            let master = if is_here { first } else { self.route(&routes, master) };
            drop(start);
            start = self.visit(&master, Search { port: None, ..search })?;
        }
        let logins = vec![start.server().and_then(|server| server.login.clone())];
        let witness = self.options.witness.iter().map(|host| Neighbour {
            host: host.clone(),
            ips: host.parse().into_iter().collect(),
            names: Vec::new(),
        });
        let mut waiting: VecDeque<_> = start.inspection.neighbours.iter().cloned().chain(witness).collect();
        let mut hosts = vec![start];
        while let Some(neighbour) = waiting.pop_front() {
            if neighbour.ips.iter().any(IpAddr::is_loopback) {
                continue;
            }
            let is_named = |host: &Visited| host.address.as_ref() == Some(&neighbour.host);
            if let Some(host) = hosts.iter_mut().find(|host| host.is(&neighbour) || is_named(host)) {
                host.address.get_or_insert(neighbour.host);
                continue;
            }
            let is_witness = self.options.witness.as_ref() == Some(&neighbour.host);
            let search = Search { logins: logins.clone(), is_witness, ..Search::default() };
            let host = self
                .visit(&self.route(&routes, &neighbour), search)
                .map_err(|error| self.with_way_out(error, &neighbour))?;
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
        Ok(hosts)
    }

    /// Adds the remedy for a deployed host that can't be inspected.
    fn with_way_out(&self, error: Error, neighbour: &Neighbour) -> Error {
        let Some(host) = self.known.and_then(|cluster| cluster.host(&neighbour.host)) else { return error };
        Error::failed(format_args!(
            "{error}; if an upgrade is restarting that server, wait for it, and if the host is gone for good, run segue upgrade forget {}",
            host.id
        ))
    }

    fn route(&self, routes: &Routes, neighbour: &Neighbour) -> Destination {
        let mut known = self.known.iter().flat_map(|cluster| &cluster.hosts);
        match known.find(|host| host.address == neighbour.host) {
            Some(host) => {
                Destination { user: self.options.user.clone().or(host.ssh.user.clone()), ..host.ssh.clone() }
            }
            None => routes.to(neighbour),
        }
    }

    fn visit(&mut self, destination: &Destination, mut search: Search) -> Result<Visited, Error> {
        (self.progress)(Event::Step(format!("inspecting {destination}")));
        let mut shell = Shell::open(destination, &[], self.questions.is_interactive())?;
        shell.become_root(&mut self.sudo_password, self.questions)?;
        self.has_met_sidecar |= shell.run(&format!("test -e {SYSTEM_FOLDER}/{CONFIG_FILE}"))?.code == 0;
        let upload = self.provide(&mut shell)?;
        loop {
            let request = Request::Inspect(search.clone());
            let inspection: Inspection = ask(&mut shell, upload.as_deref().unwrap_or(PROGRAM), &request)?;
            if !matches!(inspection.found, Found::Locked) {
                let members =
                    inspection.config.as_deref().map(Members::parse).transpose().map_err(Error::failed)?;
                return Ok(Visited {
                    shell,
                    upload,
                    address: None,
                    inspection,
                    members: members.unwrap_or_default(),
                });
            }
            let typed = search
                .may_guess
                .then(|| self.questions.ask_secretly(&format!("Password of the server on {destination}:")));
            let Some(password) = typed.flatten() else {
                let why = match (&self.options.password_file, search.may_guess) {
                    (Some(file), _) => {
                        format!("rejects the password in {}: correct that file or --username", file.display())
                    }
                    (None, true) => {
                        "needs a password that is not in its config: specify it with --password-file"
                            .to_owned()
                    }
                    (None, false) => {
                        "rejects the login: specify one that all servers accept with --password-file"
                            .to_owned()
                    }
                };
                return Err(Error::failed(format_args!("the server on {destination} {why}")));
            };
            (search.logins, search.may_guess) =
                (vec![Some(Login { username: self.options.username.clone(), password })], false);
        }
    }

    /// Uploads the binary unless the host has it already, or has a package of Segue.
    fn provide(&self, shell: &mut Shell) -> Result<Option<String>, Error> {
        let host = shell.destination.clone();
        if shell.run(&format!("sha256sum {PROGRAM}"))?.stdout.starts_with(self.checksum) {
            return Ok(None);
        }
        if shell.run(&format!("dpkg-query --search {PROGRAM} || rpm -qf {PROGRAM}"))?.code == 0 {
            let has_remote = shell.run(&format!("{PROGRAM} remote --help"))?.code == 0;
            (self.progress)(Event::Step(format!("{host} keeps its package of Segue")));
            let outdated = || {
                Error::failed(format_args!("the package of Segue on {host} is too old: update or remove it"))
            };
            return has_remote.then_some(None).ok_or_else(outdated);
        }
        let upload = shell.upload(self.binary, "/usr/bin")?;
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

/// Has a binary on the host answer a request.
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
