//! Disconnects the old master's clients before they can receive an error, since client libraries retry after a closed connection.

use std::net::{IpAddr, SocketAddr};

use segue_redis::carry::is_blocking;
use segue_store::cause::StepError;

use super::{RedisSession, StorePair, links, pause::WritePause, session};
use crate::{
    clients::PROBE_NAME,
    connection::{Connection, StoreError, client_field, reply::ReplyKind},
    info::Info,
    sentinels::rulings,
    switchover::role_notice,
};

/// Maximum number of clients for which `CLIENT LIST` is used to count them. That command blocks the server for about 2 µs per
/// client.
const LISTED_CLIENTS_MAX: usize = 1000;
/// Estimated number of Segue's own connections to a server per pub/sub subscription that it holds. Used to estimate the number of
/// application clients when there are too many for `CLIENT LIST`.
const OWN_CONNECTIONS_PER_LISTENER: usize = 4;

/// Disconnects clients that are waiting in a blocking command, which would otherwise get an `UNBLOCKED` error from `REPLICAOF`.
/// With `only_reads`, only those in `XREAD`, `WAIT` or `WAITAOF` are disconnected. That is enough for repeat calls, because write
/// commands can't start blocking while writes are paused.
async fn kill_blocked(server: &mut Connection, only_reads: bool) -> Result<(), StoreError> {
    let clients: String = server.ask(redis::cmd("CLIENT").arg(&["LIST", "TYPE", "normal"])).await?;
    kill(server, blocked_ids(&clients, only_reads)).await.map(drop)
}

/// Disconnects the clients with the given IDs, and returns how many there were.
async fn kill(server: &mut Connection, ids: impl Iterator<Item = &str>) -> Result<usize, StoreError> {
    let mut commands = redis::pipe();
    for id in ids {
        commands.cmd("CLIENT").arg("KILL").arg("ID").arg(id);
    }
    if !commands.is_empty() {
        server.ask_all::<()>(&commands).await?;
    }
    Ok(commands.len())
}

fn blocked_ids(clients: &str, only_reads: bool) -> impl Iterator<Item = &str> {
    let is_blocked = move |line: &&str| {
        let is_waiting = client_field(line, "flags").is_some_and(|flags| flags.contains('b'));
        match client_field(line, "cmd").unwrap_or_default() {
            // The client may be about to block again.
            "xread" => true,
            "wait" | "waitaof" => is_waiting,
            command => is_waiting && !only_reads && is_blocking(command),
        }
    };
    clients.lines().filter(is_blocked).filter_map(|line| client_field(line, "id"))
}

/// Estimates the number of application connections. It excludes replicas, Sentinels, sidecars, and clients whose last command was
/// `INFO` or `CONFIG`.
pub async fn count_applications(server: &mut Connection) -> Result<usize, StoreError> {
    let mut queries = redis::pipe();
    queries.cmd("INFO").arg("clients");
    queries
        .cmd("PUBSUB")
        .arg("NUMSUB")
        .arg(&links::CHANNELS)
        .arg(role_notice::CHANNEL)
        .arg(rulings::LISTENERS);
    let (info, listeners): (String, Vec<(String, usize)>) = server.ask_all(&queries).await?;
    // This process listens for Sentinels.
    let own_listeners = listeners.iter().map(|(_, count)| count).sum::<usize>() + 1;
    let connected = usize::try_from(Info::from(info).number("connected_clients")).unwrap_or(usize::MAX);
    if connected > LISTED_CLIENTS_MAX {
        return Ok(connected.saturating_sub(own_listeners * OWN_CONNECTIONS_PER_LISTENER));
    }
    let clients: String = server.ask(redis::cmd("CLIENT").arg("LIST")).await?;
    Ok(clients.lines().filter(|line| may_be_application(line)).count().saturating_sub(own_listeners))
}

fn may_be_application(line: &str) -> bool {
    let field = |name| client_field(line, name).unwrap_or_default();
    let is_replication = field("flags").contains(['S', 'M']);
    let is_known = field("name").starts_with("sentinel-")
        || field("name") == session::NAME
        || field("name").starts_with(PROBE_NAME);
    let is_polling = ["info", "config", "config|get"].contains(&field("cmd"));
    !(is_replication || is_known || is_polling)
}

/// Disconnects the clients whose IP address matches `is_selected`, except replication links, and returns how many there were.
pub async fn disconnect_from(
    server: &mut Connection,
    is_selected: &(dyn Fn(IpAddr) -> bool + Sync),
) -> Result<usize, StoreError> {
    let clients: String = server.ask(redis::cmd("CLIENT").arg("LIST")).await?;
    let mut selected = Vec::new();
    for line in clients.lines() {
        let field = |name| client_field(line, name).unwrap_or_default();
        let is_client = !field("flags").contains(['S', 'M']);
        if is_client && field("addr").parse().is_ok_and(|from: SocketAddr| is_selected(from.ip())) {
            selected.push(field("id"));
        }
    }
    kill(server, selected.into_iter()).await
}

/// Returns the commands that disconnect all clients.
pub fn disconnect_all() -> redis::Pipeline {
    let mut kill = redis::pipe();
    for kind in ["normal", "pubsub"] {
        kill.cmd("CLIENT").arg(&["KILL", "TYPE", kind, "SKIPME", "yes"]);
    }
    kill
}

impl StorePair<'_> {
    /// Runs [`kill_blocked`] on the old master. If that fails, blocked clients get an `UNBLOCKED` error instead.
    pub(super) async fn disconnect_blocked(&mut self, only_reads: bool) {
        if !self.pause.as_ref().is_some_and(WritePause::is_answering) {
            return;
        }
        // The list is long on a server with many clients.
        let counts = self.own.connection.ask::<String>(redis::cmd("INFO").arg("clients")).await;
        if counts.is_ok_and(|counts| Info::from(counts).number("blocked_clients") > 0)
            && let Err(error) = kill_blocked(&mut self.own.connection, only_reads).await
        {
            tracing::info!(%error, "blocked clients can't be disconnected, and get UNBLOCKED instead");
        }
    }

    /// Retries disconnecting the old master's clients if that failed during the pause. Returns a note for the operator if they
    /// remain connected.
    pub(super) async fn disconnect_late(&mut self) -> Result<Option<String>, StepError> {
        let error = match self.disconnect_error.take() {
            // A server with `replica-serve-stale-data no` refuses this until it has the new master's data.
            Some(error) if error.reply() == Some(ReplyKind::MasterDown) => {
                let mut own = RedisSession::open(self.shared, None).await?;
                let killed = own.connection.ask_all::<()>(&disconnect_all()).await;
                own.restore_settings().await?;
                killed.err()
            }
            error => error,
        };
        let address = &self.own.options.address;
        Ok(error
            .map(|error| format!("clients stay connected to {address}, which is no longer master: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_only_wait_for_the_pause_are_not_blocked() {
        let clients = "id=1 flags=b cmd=set\nid=2 flags=b cmd=brpop\nid=3 flags=N cmd=brpop\nid=4 flags=N cmd=xread\nid=5 flags=b cmd=wait\n";
        assert_eq!(blocked_ids(clients, false).collect::<Vec<_>>(), ["2", "4", "5"]);
        assert_eq!(blocked_ids(clients, true).collect::<Vec<_>>(), ["4", "5"]);
    }
}
