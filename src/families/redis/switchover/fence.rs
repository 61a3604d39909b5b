//! Connections for commands that change roles. A new one first closes those of earlier calls.
//!
//! A store executes a command that it has received even if its client no longer waits for the answer. So a command that
//! an interrupted call has left behind could take effect after those of a later call, and undo them. To prevent that,
//! all these connections have the same client name, and a new one kills the others before it is used.

use segue_store::driver::{ConnectOptions, DriverError};

use super::super::{
    connection::{self, Connection, StoreError, client_field, not_yet},
    settings::{STALE_DATA, TemporarySettings, set_temporarily},
};

/// Client name of these connections. It must not change, because sidecars of other versions look for it as well.
const NAME: &str = "segue-switch";

/// Opens a connection and kills all others with its name. It gets the name before it sends any other command, so that a
/// later call is sure to find it.
pub async fn connect(options: &ConnectOptions) -> Result<Connection, DriverError> {
    let mut connection = connection::connect(options).await?;
    let set_name = redis::cmd("CLIENT").arg("SETNAME").arg(NAME).take();
    connection.ask::<()>(&set_name).await.map_err(not_yet(options))?;
    kill_others(&mut connection).await.map_err(not_yet(options))?;
    Ok(connection)
}

/// Opens such a connection to this node's store. One that has lost its master may refuse nearly all commands
/// (`replica-serve-stale-data no`), which is changed until the settings are restored.
pub async fn connect_own(
    options: &ConnectOptions,
    settings: &TemporarySettings,
) -> Result<Connection, DriverError> {
    let mut probe = connection::connect(options).await?;
    match probe.ask::<u64>(redis::cmd("CLIENT").arg("ID")).await {
        Err(StoreError::Redis(error)) if error.code() == Some("MASTERDOWN") => {
            settings.save(&mut probe, &[STALE_DATA]).await.map_err(not_yet(options))?;
            probe.ask::<()>(&set_temporarily(STALE_DATA)).await.map_err(not_yet(options))?;
        }
        // The connection that follows meets other errors too.
        Ok(_) | Err(_) => {}
    }
    connect(options).await
}

/// Opens such a connection to the secondary. One that has lost its master may refuse the commands that kill the others
/// (`replica-serve-stale-data no`). It can only be promoted then, which is also all that those could still ask for.
pub async fn connect_secondary(options: &ConnectOptions) -> Result<Connection, DriverError> {
    let mut connection = connection::connect(options).await?;
    match connection.ask::<u64>(redis::cmd("CLIENT").arg("ID")).await {
        Err(StoreError::Redis(error)) if error.code() == Some("MASTERDOWN") => Ok(connection),
        // The connection that follows meets other errors too.
        Ok(_) | Err(_) => connect(options).await,
    }
}

async fn kill_others(connection: &mut Connection) -> Result<(), StoreError> {
    let own_id: u64 = connection.ask(redis::cmd("CLIENT").arg("ID")).await?;
    let clients: String = connection.ask(redis::cmd("CLIENT").arg("LIST")).await?;
    for id in fenced_ids(&clients).filter(|id| *id != own_id) {
        // Answers 0, not an error, if the client has disconnected in the meantime.
        let _: u64 = connection.ask(redis::cmd("CLIENT").arg("KILL").arg("ID").arg(id)).await?;
    }
    Ok(())
}

/// Returns the IDs of the clients with the name [`NAME`] in a `CLIENT LIST`.
fn fenced_ids(clients: &str) -> impl Iterator<Item = u64> {
    clients
        .lines()
        .filter(|line| client_field(line, "name") == Some(NAME))
        .filter_map(|line| client_field(line, "id")?.parse().ok())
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
