//! Makes the writes that reach a demoted master wait, until their clients are disconnected.
//!
//! A replica answers `READONLY` before it looks at a pause. So the old master is made writable for that time, behind a pause that
//! doesn't expire. It must be read-only again before anybody lifts that pause. If this sidecar can't do both, a guard process does.

use std::time::Duration;

use redis::{Cmd, Pipeline};
use segue_store::switchover::parking_address;
use tokio::process::Child;

use super::{HOLD_MS, RedisSession, session, write_block::start_guard};
use crate::{
    connection::{Connection, StoreError},
    info::Info,
    settings, survey,
};

const READ_ONLY: &str = "replica-read-only";
const GUARD_COMMANDS: &str = "CONFIG SET replica-read-only yes\r\nCLIENT UNPAUSE\r\n";
/// Time after the longest pause at which the guard acts.
const GUARD_DELAY: Duration = Duration::from_secs(2);

/// The permission to postpone writes. If this value is dropped, the guard ends that.
pub struct Postponement {
    guard: Child,
}

impl Postponement {
    /// Returns `None` if the server's release, its settings or the sidecar's rights rule it out.
    pub async fn prepare(own: &mut RedisSession<'_>, info: &Info, pause_time_max: Duration) -> Option<Self> {
        let program = own.driver.tools.program.as_ref().filter(|_| info.can_pause_writes_only())?;
        settings::get(&mut own.connection, READ_ONLY).await.ok().filter(|value| value == "yes")?;
        own.connection.ask::<()>(&read_only()).await.ok()?;
        survey::missing_to_hold_writes(&own.options, info).await.ok().filter(Vec::is_empty)?;
        let guard =
            start_guard(program, &own.options, pause_time_max + GUARD_DELAY, GUARD_COMMANDS).await.ok()?;
        Some(Self { guard })
    }

    /// Adds the commands that begin it. They have to follow the demotion in the same write.
    pub fn begin(commands: &mut Pipeline) {
        commands.cmd("CLIENT").arg("PAUSE").arg(HOLD_MS).arg("WRITE").ignore();
        commands.add_command(settings::set(READ_ONLY, "no")).ignore();
    }

    /// Adds the commands that end it.
    pub fn end(commands: &mut Pipeline) {
        commands.add_command(read_only()).cmd("CLIENT").arg("UNPAUSE");
    }

    /// Ends it unless that has happened, and dismisses the guard.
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

/// Ends a postponement that another process has left on a parked server. Every change of its role or pause begins with this.
pub async fn end_left_over(server: &mut RedisSession<'_>) -> Result<(), StoreError> {
    let info = Info::from(server.connection.ask::<String>(redis::cmd("INFO").arg("replication")).await?);
    // A server that can't be held was writable by the operator's choice.
    if info.follows() != Some(parking_address())
        || info.get("slave_read_only") != Some("0")
        || info.get("master_failover_state").is_none()
    {
        return Ok(());
    }
    end_if_writable(&mut server.connection).await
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
