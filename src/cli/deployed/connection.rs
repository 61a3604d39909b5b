//! Connects the operator's machine to the sidecar on a deployed host, using an SSH tunnel and the sidecar's admin token.

use segue_config::Secret;
use segue_ops::{
    Error,
    client::{self, AdminAddress, Sidecar},
    deploy::{Cluster, Host, Inventory, Shell, Tunnel, fetch_token},
};

use crate::cli::{Failure, init::questions::Prompts, operator::Operator};

/// The level of access that a command needs to the sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The command only reads the status, or supplies its own token.
    Read,
    /// The command makes changes or displays user data, so it needs the admin token.
    Control,
}

pub struct Connection<'a> {
    pub host: &'a Host,
    pub tunnel: Tunnel,
    /// The SSH session that keeps the tunnel open.
    pub shell: Shell,
    pub token: Option<Secret>,
}

impl<'a> Connection<'a> {
    /// Connects to `node`, or if none is given, to the first node whose sidecar responds.
    pub async fn open(
        cluster: &'a Cluster,
        node: Option<&str>,
        access: Access,
        operator: &Operator,
    ) -> Result<Self, Failure> {
        let inventory = Inventory(operator.clusters.clone());
        let mut reasons = Vec::new();
        for host in cluster.select(node)? {
            match Self::to_host(host, inventory.token(cluster, &host.id), operator).await {
                Ok(mut connection) => {
                    if access == Access::Control && !client::may_change(&connection.sidecar()).await? {
                        let token = connection.renew_token(operator).await?;
                        inventory.save_token(cluster, &host.id, &token)?;
                    }
                    return Ok(connection);
                }
                Err(error) => reasons.push(error.to_string()),
            }
        }
        Err(Failure::failed(reasons.join("\nsegue: ")))
    }

    async fn to_host(host: &'a Host, token: Option<Secret>, operator: &Operator) -> Result<Self, Error> {
        let (tunnel, shell) = Tunnel::open(host, operator.asks)?;
        let connection = Self { host, tunnel, shell, token };
        match client::get(&connection.sidecar().without_token(), "/livez").await {
            Ok(_) => Ok(connection),
            Err(_) => Err(Error::failed(format_args!(
                "the sidecar of {} doesn't answer: run systemctl start {} on {}, and check that sshd has AllowTcpForwarding",
                host.id,
                host.instance.name(),
                host.ssh.host
            ))),
        }
    }

    /// Fetches the current token from the host as root. This is needed when another operator has set or rotated it.
    async fn renew_token(&mut self, operator: &Operator) -> Result<Secret, Error> {
        let name = &self.host.ssh.host;
        self.shell.become_root(&mut None, &Prompts::new(operator.asks)).map_err(|error| {
            Error::failed(format_args!("this machine lacks the token of the sidecar on {name}, and {error}"))
        })?;
        self.token = fetch_token(&mut self.shell)?;
        match &self.token {
            Some(token) if client::may_change(&self.sidecar()).await? => Ok(token.clone()),
            _ => Err(Error::failed(format_args!(
                "the sidecar on {name} doesn't accept a token from its config: run systemctl reload {} there if you have \
                 replaced the token, or else run segue deploy",
                self.host.instance.name()
            ))),
        }
    }

    pub fn address(&self) -> AdminAddress {
        AdminAddress::Unix(self.tunnel.socket.clone())
    }

    pub fn sidecar(&self) -> Sidecar {
        Sidecar::at(self.address(), self.token.clone())
    }
}
