//! Finds the Sentinels on a server's host that are upgraded along with it.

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

/// Returns every master and replica listed in a Sentinel's config, each with its master group name.
pub fn watched(files: &ConfigFiles) -> Vec<(String, StoreAddress)> {
    let lists_server = |keyword: String| ["monitor", "known-replica", "known-slave"].contains(&&*keyword);
    let lines = files.directives().filter(|line| line.name == "sentinel" && lists_server(line.keyword(1)));
    lines
        .filter_map(|line| {
            Some((line.keyword(2), StoreAddress::from_parts(&line.keyword(3), &line.keyword(4))?))
        })
        .collect()
}

/// Whether a Sentinel monitors a given server's master group, other groups, or both.
#[derive(PartialEq, Eq)]
enum Groups {
    OnlyOwn,
    OwnAndOthers,
    OnlyOthers,
}

/// Classifies the groups that a Sentinel monitors, relative to the local server on `port`.
fn groups_of(files: &ConfigFiles, port: u16) -> Groups {
    let is_own = |address: &StoreAddress| {
        let is_here =
            || address.to_string().to_socket_addrs().into_iter().flatten().any(|at| is_own_ip(at.ip()));
        address.port() == port && is_here()
    };
    let servers = watched(files);
    let own: Vec<_> = servers.iter().filter(|(_, address)| is_own(address)).map(|(group, _)| group).collect();
    if servers.iter().all(|(group, _)| own.contains(&group)) {
        Groups::OnlyOwn
    } else if own.is_empty() {
        Groups::OnlyOthers
    } else {
        Groups::OwnAndOthers
    }
}

impl Node<'_> {
    /// Returns the Sentinels that run the same build as the server and that this process can restart. `is_build_shared` means
    /// that another server also runs that build, in which case Sentinels that monitor other groups are excluded.
    pub(super) async fn sentinels(&self, running: &Running, is_build_shared: bool) -> Vec<Server> {
        let mut found = Vec::new();
        for process in Process::all().filter(|process| is_sentinel(*process)) {
            let Some(first) = process.addresses().first().copied() else { continue };
            match self.sentinel(process, running, is_build_shared).await {
                Ok(sentinel) => found.extend(sentinel),
                Err(why) => self
                    .reporter
                    .note(format!("the Sentinel on port {} is not restarted: {why:#}", first.port())),
            }
        }
        found
    }

    /// Inspects one Sentinel process. Returns `None` if it belongs to another server on this host, and an error if it can't be
    /// restarted along with this one.
    async fn sentinel(
        &self,
        process: Process,
        running: &Running,
        is_build_shared: bool,
    ) -> anyhow::Result<Option<Server>> {
        let Some((port, info)) = self.query(process).await else { anyhow::bail!("it refuses the login") };
        let (mut sentinel, files) = Server::describe(process, port, &info)?;
        let groups = groups_of(&files, running.server.service.port);
        let has_same_build = info.build_id() == running.info.build_id();
        if groups == Groups::OnlyOthers && (is_build_shared || !has_same_build) {
            return Ok(None);
        }
        anyhow::ensure!(has_same_build, "it runs another build");
        sentinel.service.check_rights()?;
        sentinel.keeps_place = running.server.keeps_place;
        sentinel.daemonize = files.is_on("daemonize").then(|| "yes".to_owned());
        if let Some(supervisor) = sentinel.supervisor() {
            anyhow::bail!("it runs under {}", supervisor.name);
        }
        anyhow::ensure!(
            !is_build_shared || groups == Groups::OnlyOwn,
            "it watches other groups too, and changes its release with the last of them on this host"
        );
        if groups != Groups::OnlyOwn {
            self.reporter.note(format!(
                "the Sentinel on port {port} monitors other master groups, and changes its release too, because it runs this server's build"
            ));
        }
        Ok(Some(sentinel))
    }

    /// Tries each of a Sentinel's listening addresses, and returns the first port that responds along with its `INFO`.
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
