//! Starts a few servers on loopback for tests that need no mesh, and builds the configs for sidecars between them.

use anyhow::{Result, anyhow};

use crate::{
    port,
    server::{Options, Server},
    sidecar::Config,
    stores::Store,
    test_ca::Certificate,
};

/// Running servers, all of which start as masters. The arrays are in the order passed to [`Group::of`].
pub struct Group<const N: usize> {
    pub servers: [Server; N],
    /// For each server, a free port reserved for a link to it.
    pub links: [u16; N],
    /// The servers' TLS ports, or zeros without [`GroupBuilder::with_tls`].
    pub tls_ports: [u16; N],
    ids: [&'static str; N],
}

#[must_use]
pub struct GroupBuilder<const N: usize> {
    members: [(&'static str, Store); N],
    options: [Options; N],
    announces_links: bool,
    has_tls: bool,
}

impl<const N: usize> Group<N> {
    /// Returns a builder for a group, given the node ID and release of each server.
    pub fn of(members: [(&'static str, Store); N]) -> GroupBuilder<N> {
        let options = std::array::from_fn(|_| Options::new());
        GroupBuilder { members, options, announces_links: false, has_tls: false }
    }

    /// Returns the sidecar config for the server at index `own`, with all other servers as peers and no links.
    pub fn config(&self, own: usize) -> Config {
        self.config_with(own, "")
    }

    /// Like [`Self::config`], with extra lines in the `[node]` table.
    pub fn config_with(&self, own: usize, node_lines: &str) -> Config {
        let mut config = Config::node(self.ids[own], self.servers[own].address()).lines(node_lines);
        for peer in others::<N>(own) {
            config = config.peer(self.ids[peer], self.servers[peer].address());
        }
        config
    }

    /// Like [`Self::config`], with a link to every server, so that one sidecar carries all replication in the group. In a
    /// pair, the link to its own server also specifies the only possible `peer`.
    pub fn linked_config(&self, own: usize) -> Config {
        let mut config = self.config(own).link(self.links[own], "store");
        if let [only_peer] = *others::<N>(own).collect::<Vec<_>>() {
            config = config.set("peer", self.ids[only_peer]);
        }
        for peer in others::<N>(own) {
            config = config.link(self.links[peer], self.ids[peer]);
        }
        config
    }
}

fn others<const N: usize>(own: usize) -> impl Iterator<Item = usize> {
    (0..N).filter(move |index| *index != own)
}

impl<const N: usize> GroupBuilder<N> {
    /// Adds command-line arguments to every server.
    pub fn arguments(self, words: &[&str]) -> Self {
        Self { options: self.options.map(|options| options.arguments(words)), ..self }
    }

    /// Adds command-line arguments to the server at `index`.
    pub fn arguments_of(mut self, index: usize, words: &[&str]) -> Self {
        self.options[index] = self.options[index].clone().arguments(words);
        self
    }

    /// Sets whether each server announces the port of its link to its master.
    pub fn announcing_links(self, announces_links: bool) -> Self {
        Self { announces_links, ..self }
    }

    /// Makes every server listen on a TLS port in addition to its plaintext port.
    pub fn with_tls(self, certificate: &Certificate) -> Self {
        let files = certificate.store_arguments();
        Self { has_tls: true, ..self.arguments(&files.each_ref().map(String::as_str)) }
    }

    pub fn start(self) -> Result<Group<N>> {
        let links: [u16; N] = port::free_ports()?;
        let tls_ports = if self.has_tls { port::free_ports()? } else { [0; N] };
        let mut servers = Vec::new();
        for (index, ((_, store), mut options)) in self.members.iter().zip(self.options).enumerate() {
            if self.announces_links {
                options = options.arguments(&["--replica-announce-port", &links[index].to_string()]);
            }
            if self.has_tls {
                options = options.arguments(&["--tls-port", &tls_ports[index].to_string()]);
            }
            servers.push(Server::start(store, options)?);
        }
        let servers = servers.try_into().map_err(|_| anyhow!("expected {N} servers"))?;
        Ok(Group { servers, links, tls_ports, ids: self.members.map(|(id, _)| id) })
    }
}
