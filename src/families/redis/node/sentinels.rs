//! The Sentinels on a server's host that change their release with it.

use std::net::ToSocketAddrs;

use segue_base::net::is_own_ip;
use segue_config::StoreAddress;
use segue_hosts::process::Process;
use segue_store::driver::ConnectOptions;

use super::{
    Node,
    server::{Running, Server, is_sentinel},
};
use crate::{connection::Connection, files::ConfigFiles, info::Info};

/// Returns each server that a Sentinel's file lists, with the name of its group.
pub fn watched(files: &ConfigFiles) -> Vec<(String, StoreAddress)> {
    let lists_server = |keyword: String| ["monitor", "known-replica", "known-slave"].contains(&&*keyword);
    let lines = files.directives().filter(|line| line.name == "sentinel" && lists_server(line.keyword(1)));
    lines
        .filter_map(|line| {
            Some((line.keyword(2), StoreAddress::from_parts(&line.keyword(3), &line.keyword(4))?))
        })
        .collect()
}

/// Returns whether all groups of a Sentinel include the server on this port of this host.
fn watches_only(files: &ConfigFiles, port: u16) -> bool {
    let is_own = |address: &StoreAddress| {
        let is_here =
            || address.to_string().to_socket_addrs().into_iter().flatten().any(|at| is_own_ip(at.ip()));
        address.port() == port && is_here()
    };
    let servers = watched(files);
    servers.iter().all(|(group, _)| servers.iter().any(|(other, address)| other == group && is_own(address)))
}

impl Node<'_> {
    /// Returns the Sentinels that run the same build as the server, and that this process can restart. With `is_build_shared`,
    /// another server runs that build too, and a Sentinel that watches other groups stays with it.
    pub(super) async fn sentinels(&self, running: &Running, is_build_shared: bool) -> Vec<Server> {
        let mut found = Vec::new();
        for process in Process::all().filter(|process| is_sentinel(*process)) {
            let Some(first) = process.addresses().first().copied() else { continue };
            match self.sentinel(process, running, is_build_shared).await {
                Ok(sentinel) => found.push(sentinel),
                Err(why) => self
                    .reporter
                    .note(format!("the Sentinel on port {} is not restarted: {why:#}", first.port())),
            }
        }
        found
    }

    async fn sentinel(
        &self,
        process: Process,
        running: &Running,
        is_build_shared: bool,
    ) -> anyhow::Result<Server> {
        let answer = self.query(process).await.filter(|(_, info)| info.build_id() == running.info.build_id());
        let Some((port, info)) = answer else { anyhow::bail!("it runs another build, or refuses the login") };
        let (mut sentinel, files) = Server::describe(process, port, &info)?;
        sentinel.service.check_rights()?;
        sentinel.keeps_place = running.server.keeps_place;
        sentinel.daemonize = files.is_on("daemonize").then(|| "yes".to_owned());
        if let Some(supervisor) = sentinel.supervisor() {
            anyhow::bail!("it runs under {}", supervisor.name);
        }
        anyhow::ensure!(
            !is_build_shared || watches_only(&files, running.server.service.port),
            "it watches other groups too, and changes its release with the last of them on this host"
        );
        Ok(sentinel)
    }

    /// Returns the port on which a Sentinel answers, and its `INFO`.
    async fn query(&self, process: Process) -> Option<(u16, Info)> {
        for address in process.addresses() {
            for keys in [None, self.options.keys.clone()] {
                let credentials = self.sentinel_login.cloned();
                let options =
                    ConnectOptions { address: address.into(), credentials, keys, ..self.options.clone() };
                if let Ok(info) = async { Connection::open(&options).await?.info().await }.await {
                    return Some((address.port(), info));
                }
            }
        }
        None
    }
}
