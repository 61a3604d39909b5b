//! Checks that clients can use a new master.

use redis::Cmd;
pub use segue_redis::carry::PROBE_KEY;
use segue_store::driver::{ConnectOptions, DriverError};

use crate::connection::{self, StoreError};

const PROBE_TIME_MS: u32 = 1000;
const PROBE_VALUE: &str = "served";

/// Returns a `SET` command that writes a short-lived probe value to `key`.
pub fn write(key: &str) -> Cmd {
    let mut write = redis::cmd("SET");
    write.arg(key).arg(PROBE_VALUE).arg("PX").arg(PROBE_TIME_MS);
    write
}

/// Checks that a client can write a key to the master and read it back.
///
/// # Errors
/// Returns [`DriverError::NotYet`] with the server's unexpected reply.
pub async fn check(master: &ConnectOptions, key: &str) -> Result<(), DriverError> {
    let mut client = connection::connect(master).await?;
    let address = &master.address;
    let mut probe = redis::pipe();
    probe.add_command(write(key)).ignore().cmd("GET").arg(key);
    // Clients that scan should not find the key. This needs no further right, unlike `DEL`.
    probe.cmd("SET").arg(key).arg(PROBE_VALUE).arg("PX").arg(1).ignore();
    match client.ask_all::<(Option<String>,)>(&probe).await {
        Ok((Some(read),)) if read == PROBE_VALUE => Ok(()),
        // The sidecar's user needs no keys, and the server has understood the command.
        Err(error) if is_denied(&error) => Ok(()),
        Ok((read,)) => {
            let why = format!("a client wrote to the new master {address} and read {read:?}");
            Err(DriverError::NotYet(why))
        }
        Err(error) => {
            let why = format!("clients can't write to the new master {address} yet: {error}");
            Err(DriverError::NotYet(why))
        }
    }
}

/// Returns whether `error` is an ACL denial (`NOPERM`) for a command or key.
pub fn is_denied(error: &StoreError) -> bool {
    error.is_forbidden()
}
