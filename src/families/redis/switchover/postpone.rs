//! Makes writes to a demoted master block instead of failing, until its clients are disconnected.
//!
//! A replica replies with `READONLY` before it checks for a pause. The old master is therefore made writable for that period,
//! behind a pause that effectively never expires. It must be made read-only again before the pause is lifted. If this sidecar
//! fails to do both, a guard process does.

use std::time::Duration;

use redis::{Cmd, Pipeline};
use segue_store::switchover::parking_address;
use tokio::process::Child;

use super::{HOLD_MS, RedisSession, session, write_block::start_guard};
use crate::{
    connection::{Connection, StoreError},
    files::config_rewrite,
    info::Info,
    server::permissions,
    switchover::settings,
};

const READ_ONLY: &str = "replica-read-only";
const GUARD_COMMANDS: &str = "CONFIG SET replica-read-only yes\r\nCLIENT UNPAUSE\r\n";
/// Grace period after the switchover's `pause_time_max`. When it expires, the guard process makes the old master read-only and
/// unpauses it.
const GUARD_DELAY: Duration = Duration::from_secs(2);

/// A handle for making writes to the demoted master block instead of failing. If it is dropped, a guard process restores the
/// server.
pub struct Postponement {
    guard: Child,
}

impl Postponement {
    /// Starts the guard process. Returns `None` and logs the reason if the server's release, its settings or the sidecar's
    /// permissions don't allow postponing writes.
    pub async fn prepare(own: &mut RedisSession<'_>, info: &Info, pause_time_max: Duration) -> Option<Self> {
        let log = |why: &String| {
            tracing::info!(why, "direct clients may get READONLY for a moment instead of waiting")
        };
        Self::start(own, info, pause_time_max).await.inspect_err(log).ok()
    }

    async fn start(
        own: &mut RedisSession<'_>,
        info: &Info,
        pause_time_max: Duration,
    ) -> Result<Self, String> {
        if !info.can_pause_writes_only() {
            return Err("the server is older than 6.2".to_owned());
        }
        let program = own.shared.tools.program.as_ref().ok_or("there is no binary for the guard")?;
        let refused = |error: StoreError| format!("{READ_ONLY} can't be changed: {error}");
        if settings::get(&mut own.connection, READ_ONLY).await.map_err(refused)? != "yes" {
            return Err(format!("{READ_ONLY} is off"));
        }
        own.connection.ask::<()>(&read_only()).await.map_err(refused)?;
        if !permissions::missing_to_hold_writes(&own.options, info)
            .await
            .is_ok_and(|missing| missing.is_empty())
        {
            return Err("the sidecar's user may not pause and unpause writes".to_owned());
        }
        let guard = start_guard(program, &own.options, pause_time_max + GUARD_DELAY, GUARD_COMMANDS).await;
        Ok(Self { guard: guard.map_err(|error| format!("the guard can't be started: {error}"))? })
    }

    /// Appends the commands that make writes to a demoted master block instead of failing. They must directly follow its
    /// `REPLICAOF`, in the same socket write.
    pub fn begin(commands: &mut Pipeline) {
        commands.cmd("CLIENT").arg("PAUSE").arg(HOLD_MS).arg("WRITE").ignore();
        commands.add_command(settings::set(READ_ONLY, "no")).ignore();
    }

    /// Appends the commands that have the demoted master rewrite its config file, without saving that it is writable. It executes
    /// the whole pipeline before it serves another client.
    pub fn rewrite_config(commands: &mut Pipeline) {
        commands.add_command(read_only()).add_command(config_rewrite::command());
        Self::begin(commands);
    }

    /// Appends the commands that make the server read-only again and lift the pause.
    pub fn end(commands: &mut Pipeline) {
        commands.add_command(read_only()).cmd("CLIENT").arg("UNPAUSE");
    }

    /// Stops postponing writes, if that hasn't happened yet, and kills the guard process.
    pub async fn finish(mut self, own: &mut RedisSession<'_>) -> Result<(), StoreError> {
        if end_if_writable(&mut own.connection).await.is_err() {
            // A `CLIENT KILL` may have closed the guard's connection too. With this name, any later session closes the new one.
            let mut server = Connection::open(&own.options).await?;
            server.ask::<()>(redis::cmd("CLIENT").arg("SETNAME").arg(session::NAME)).await?;
            end_if_writable(&mut server).await?;
        }
        Ok(self.guard.kill().await?)
    }
}

/// Makes a demoted master read-only again and unpauses it, if another sidecar process left it blocking writes partway through a
/// switchover. This must run before any other change to the server's role or pause.
pub async fn end_left_over(server: &mut RedisSession<'_>) -> Result<(), StoreError> {
    let info = Info::from(server.connection.ask::<String>(redis::cmd("INFO").arg("replication")).await?);
    if info.follows() != Some(parking_address()) || !may_be_postponing(&info) {
        return Ok(());
    }
    end_if_writable(&mut server.connection).await
}

/// Makes the old master read-only when an interrupted switchover is resumed. Disconnecting its clients also disconnects the
/// earlier attempt's guard process, so lifting the pause would otherwise leave a replica that accepts writes.
pub async fn restore_read_only(old_master: &mut Connection, info: &Info) -> Result<(), StoreError> {
    if !may_be_postponing(info) {
        return Ok(());
    }
    match old_master.ask(&read_only()).await {
        // Without the command, no attempt can have made the server writable.
        Err(error) if error.is_unavailable() => Ok(()),
        Err(error) => Err(error),
        Ok(()) => {
            tracing::warn!(
                "{READ_ONLY} was off on the old master after an interrupted switchover, and has been turned on"
            );
            Ok(())
        }
    }
}

/// Returns whether a server is a writable replica of 6.2 or later. An older one can only be writable by the operator's choice.
fn may_be_postponing(info: &Info) -> bool {
    info.get("slave_read_only") == Some("0") && info.get("master_failover_state").is_some()
}

async fn end_if_writable(server: &mut Connection) -> Result<(), StoreError> {
    if settings::get(server, READ_ONLY).await? == "yes" {
        return Ok(());
    }
    // One at a time, so that the pause stays if the setting is refused.
    server.ask::<()>(&read_only()).await?;
    server.ask(redis::cmd("CLIENT").arg("UNPAUSE")).await
}

fn read_only() -> Cmd {
    settings::set(READ_ONLY, "yes")
}
