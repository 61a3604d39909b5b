//! Finds the master of a pod in front mode among the other pods of its StatefulSet's service.
//!
//! The pod's own sidecar can't refuse the link in that mode, and a start script or Sentinel usually hides which server it leads to.

use std::{
    ffi::OsString,
    fs,
    net::{IpAddr, SocketAddr},
    path::Path,
};

use segue_core::Release;
use segue_family_redis::connection::StoreError;
use segue_ops::init::tls;
use segue_store::driver::ConnectOptions;
use tokio::net::lookup_host;

use super::master::{self, Master};
use crate::{
    Access, Environment, Given, ServerCommand,
    login::{self, Found},
    ready,
};

pub struct Siblings {
    /// The name of the headless service.
    service: String,
    own_ip: IpAddr,
    /// How this pod's server would be queried. The others have the same template.
    access: Access,
}

impl Siblings {
    /// Reads the variables that `segue inject` sets. Returns `None` in another mode, and for a pod without such a service.
    #[must_use]
    pub fn of(command: &[OsString], working_dir: &Path, environment: Environment<'_>) -> Option<Self> {
        let port: u16 = environment("SEGUE_FRONT_PORT")?.parse().ok()?;
        let own_ip: IpAddr = environment("SEGUE_POD_IP")?.parse().ok()?;
        let service = domain_of(own_ip, &fs::read_to_string("/etc/hosts").ok()?)?.to_owned();
        let given = Given { address: Some(SocketAddr::new(own_ip, port).into()), ..Given::default() };
        let command = ServerCommand::parse_with_script(command, working_dir);
        Some(Self { service, own_ip, access: command.access(given, environment).ok()? })
    }

    /// Finds out whether a replica that runs `own` could sync from each of the servers that may be its master.
    pub(super) async fn examine(&self, own: &Release) -> Master {
        let mut found = Master::Irrelevant;
        let Ok(addresses) = lookup_host((&*self.service, self.access.address.port())).await else {
            return found;
        };
        let keys = self.access.tls.as_ref().and_then(|(files, _)| tls::keys(&files.client).ok());
        for address in addresses.filter(|address| address.ip() != self.own_ip) {
            let sibling =
                self.log_in(ConnectOptions { keys: keys.clone(), ..master::plain(address.into()) }).await;
            let may_be_master = match ready::read(&sibling).await {
                // An independent server has no backlog.
                Ok(info) => info.is_master() && info.is_set("repl_backlog_active"),
                Err(error) => !matches!(error, StoreError::Dial(_)),
            };
            if !may_be_master {
                continue;
            }
            match master::examine_at(&sibling, own).await {
                // This server is running, so waiting for it can't block a cold start.
                Master::Unreadable(danger) | Master::Unknown(danger) => return Master::Unreadable(danger),
                // It isn't certain to be this server's master, so even a readable one doesn't end the protection.
                _ => found = Master::Translated,
            }
        }
        found
    }

    async fn log_in(&self, mut sibling: ConnectOptions) -> ConnectOptions {
        if let Found::Accepted(login) = login::find(&sibling, &self.access.logins).await {
            sibling.credentials = login;
        }
        sibling
    }
}

/// Returns the domain of the name that the kubelet has given to this address in the hosts file.
fn domain_of(ip: IpAddr, hosts: &str) -> Option<&str> {
    hosts.lines().find_map(|line| {
        let (address, names) = line.split_once(char::is_whitespace)?;
        let (_pod, domain) = names.split_whitespace().next()?.split_once('.')?;
        (address.parse() == Ok(ip)).then_some(domain)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_pod_of_a_service_has_a_domain(other in "\\PC{0,30}", service in "[a-z]{1,9}(\\.[a-z]{1,9}){0,4}") {
            let hosts = format!("{other}\n10.0.0.1\tcache-5f\n10.0.0.12\tredis-2.{service}\tredis-2\n");
            prop_assert_eq!(domain_of([10, 0, 0, 12].into(), &hosts), Some(&*service));
            prop_assert_eq!(domain_of([10, 0, 0, 1].into(), &hosts), None);
        }
    }
}
