//! Fenced connections for commands that change a server's role. Opening one closes all earlier ones, no matter which sidecar
//! opened them.
//!
//! A server executes any command that it has received, even if the client has stopped waiting for the reply, and a frozen sidecar
//! may send one at any later time. All of these connections therefore share one client name, and a new one kills the others
//! before it is used.

use async_trait::async_trait;
use redis::{Cmd, FromRedisValue, Value};
use segue_config::StoreAddress;
use segue_store::{
    driver::{ConnectOptions, Demoted, DriverError, StoreStatus},
    switchover::{Session, reachable_from},
};

use super::{
    super::{
        connection::{
            Connection, StoreError, client_field, connect, not_yet, reply::ReplyKind, same_address, status,
        },
        sentinels,
    },
    ReplicaAddresses, Shared, postpone,
    served::is_denied,
    settings::{STALE_DATA, set_temporarily},
};
use crate::info::Info;

pub(super) const NAME: &str = segue_redis::carry::SWITCH_SESSION;

pub struct RedisSession<'a> {
    pub(super) shared: Shared<'a>,
    pub(super) options: ConnectOptions,
    pub(super) connection: Connection,
    is_own: bool,
    /// Whether the server is the one being promoted. If so, the check for leftovers from an earlier demotion is skipped, which
    /// saves round trips while writes are paused.
    pub(super) is_successor: bool,
}

impl<'a> RedisSession<'a> {
    /// Opens a fenced session on `server`, or on this node's server if that is `None`.
    ///
    /// Before 6.2, a replica with `replica-serve-stale-data no` may reject `CLIENT` while it has no master. On this node's
    /// server, that setting is overridden until [`Self::restore_settings`] is called. Any other server in that state can't be
    /// fenced.
    pub async fn open(shared: Shared<'a>, server: Option<&StoreAddress>) -> Result<Self, DriverError> {
        let options = match server {
            Some(server) => shared.directory.connect_options(server).await,
            None => shared.directory.own_options().await?,
        };
        let mut connection = connect(&options).await?;
        let mut fenced = fence(&mut connection).await;
        if matches!(&fenced, Err(error) if error.reply() == Some(ReplyKind::MasterDown)) {
            fenced = Ok(());
            if server.is_none() {
                shared
                    .tools
                    .settings
                    .save(&mut connection, &[STALE_DATA])
                    .await
                    .map_err(not_yet(&options))?;
                connection.ask::<()>(&set_temporarily(STALE_DATA)).await.map_err(not_yet(&options))?;
                fenced = fence(&mut connection).await;
            }
        }
        fenced.map_err(not_yet(&options))?;
        Ok(Self { shared, options, connection, is_own: server.is_none(), is_successor: false })
    }

    pub(super) async fn info(&mut self) -> Result<Info, DriverError> {
        self.connection.info().await.map_err(not_yet(&self.options))
    }

    /// Restores the settings that this sidecar temporarily changed on its own server. Does nothing for other servers.
    pub async fn restore_settings(&mut self) -> Result<(), DriverError> {
        if !self.is_own {
            return Ok(());
        }
        self.shared.tools.settings.restore(&mut self.connection).await.map_err(not_yet(&self.options))
    }

    async fn end_postponement(&mut self) -> Result<(), DriverError> {
        if self.is_successor {
            Ok(())
        } else {
            postpone::end_left_over(self).await.map_err(not_yet(&self.options))
        }
    }

    /// Has to precede each `REPLICAOF`.
    pub(super) fn count_order(&self) {
        if self.is_own {
            self.shared.foreign_orders.count_own();
        }
    }

    fn refusal(&self, error: StoreError) -> DriverError {
        match error {
            StoreError::Redis(error) if error.code().is_some() => {
                DriverError::Failed(format!("{}: {error}", self.options.address))
            }
            error => not_yet(&self.options)(error),
        }
    }
}

#[async_trait]
impl Session for RedisSession<'_> {
    async fn status(&mut self) -> Result<StoreStatus, DriverError> {
        status(&self.info().await?, &self.options)
    }

    async fn promote(&mut self) -> Result<(), DriverError> {
        self.end_postponement().await?;
        self.count_order();
        let promoted = self.connection.ask::<()>(redis::cmd("REPLICAOF").arg("NO").arg("ONE")).await;
        promoted.map_err(|error| self.refusal(error))
    }

    async fn follow(&mut self, master: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        let info = self.info().await?;
        if let Some(followed) = info.follows()
            && !info.is_master()
            && same_address(&followed, master).await
        {
            return Ok(None);
        }
        if info.is_set("loading") {
            return Err(not_yet(&self.options)("the server is loading its data"));
        }
        self.end_postponement().await?;
        self.count_order();
        // The commands are counted after the demotion, so that no write is missed.
        let mut follow = redis::pipe();
        follow.add_command(replicaof(master)).ignore().cmd("INFO").arg("commandstats");
        let (command_stats,): (String,) =
            self.connection.ask_all(&follow).await.map_err(|error| self.refusal(error))?;
        self.restore_settings().await?;
        if !info.is_master() {
            return Ok(None);
        }
        let writes = count_writes(&mut self.connection, &command_stats.into()).await;
        let writes = writes.inspect_err(|error| {
            tracing::warn!(store = %self.options.address, %error, "the writes of a demoted master can't be counted");
        });
        Ok(Some(Demoted { writes: writes.ok() }))
    }

    async fn release(&mut self) -> Result<(), DriverError> {
        self.end_postponement().await?;
        match self.connection.ask::<()>(redis::cmd("CLIENT").arg("UNPAUSE")).await {
            // A server is never held without this right, or if it is too old to know the command.
            Err(error) if !is_denied(&error) && self.info().await?.can_pause_writes_only() => {
                Err(not_yet(&self.options)(error))
            }
            _ => self.restore_settings().await,
        }
    }

    async fn announce(&mut self) -> Result<(), DriverError> {
        let watch = self.shared.sentinels;
        let own = self.shared.directory.own_options().await?;
        if self.is_own {
            sentinels::await_hellos(watch).await;
        }
        let groups = watch.groups();
        let Some(group) = groups.first() else { return Ok(()) };
        let run_id = self.info().await?.get("run_id").unwrap_or_default().to_owned();
        let known_as = match sentinels::address_of(group, &own, &run_id).await {
            Some(address) => address,
            None if self.is_own && watch.managers().iter().all(|manager| manager.names_own_store) => {
                return Ok(());
            }
            None => {
                // A sidecar may reach its own server through loopback.
                let address = self.options.address.clone();
                let announced = ReplicaAddresses::of(self, &address).await.known_as(&[]);
                reachable_from(&announced, watch.managers().first().map(|manager| &manager.master))
            }
        };
        if let Err(error) = sentinels::tell(&groups, &mut self.connection, &known_as).await {
            tracing::info!(%error, "the Sentinels can't be informed through the server");
        }
        sentinels::confirm(watch, &own, &mut self.connection, &known_as).await.map_err(DriverError::NotYet)
    }
}

pub(super) fn replicaof(master: &StoreAddress) -> Cmd {
    redis::cmd("REPLICAOF").arg(master.host()).arg(master.port()).take()
}

/// Kills all other connections named [`NAME`]. This connection takes the name first, so that a later session is sure to find it.
async fn fence(connection: &mut Connection) -> Result<(), StoreError> {
    connection.ask::<()>(redis::cmd("CLIENT").arg("SETNAME").arg(NAME)).await?;
    let own_id: u64 = connection.ask(redis::cmd("CLIENT").arg("ID")).await?;
    let clients: String = connection.ask(redis::cmd("CLIENT").arg(&["LIST", "TYPE", "normal"])).await?;
    for id in fenced_ids(&clients).filter(|id| *id != own_id) {
        // Answers 0, not an error, if the client has disconnected in the meantime.
        let _: u64 = connection.ask(redis::cmd("CLIENT").arg("KILL").arg("ID").arg(id)).await?;
    }
    Ok(())
}

/// Returns the IDs of the clients named [`NAME`] in `CLIENT LIST` output.
fn fenced_ids(clients: &str) -> impl Iterator<Item = u64> {
    clients
        .lines()
        .filter(|line| client_field(line, "name") == Some(NAME))
        .filter_map(|line| client_field(line, "id")?.parse().ok())
}

/// Returns the number of write commands that the server has executed, given its `INFO commandstats`.
async fn count_writes(store: &mut Connection, command_stats: &Info) -> Result<u64, StoreError> {
    let calls = command_stats.calls();
    let mut ask = redis::cmd("COMMAND");
    ask.arg("INFO");
    for (name, _) in &calls {
        ask.arg(name);
    }
    let commands: Vec<Value> = store.ask(&ask).await?;
    let counted = commands.iter().zip(calls).filter(|(command, _)| is_write(command));
    Ok(counted.map(|(_, (_, calls))| calls).sum())
}

/// Returns whether a `COMMAND INFO` entry describes a write command. The flags are in its third field, and the entry for an
/// unknown command is nil.
fn is_write(command: &Value) -> bool {
    let Value::Array(fields) = command else { return false };
    let flags = fields.get(2).and_then(|flags| Vec::<String>::from_redis_value_ref(flags).ok());
    flags.is_some_and(|flags| flags.iter().any(|flag| flag == "write"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_with_exactly_that_name_are_found() {
        let clients = "id=3 addr=127.0.0.1:5 fd=8 name= age=1\nid=4 addr=127.0.0.1:6 name=segue-switch age=2 \
            laddr=127.0.0.1:7\nid=5 name=segue-switcher age=1\n";
        assert_eq!(fenced_ids(clients).collect::<Vec<_>>(), [4]);
    }
}
