//! Probes a shard after a switchover, acting as a client that still connects to the old master.

use crc_fast::{CrcAlgorithm::Crc16Xmodem, checksum};
use redis::RedisError;
use segue_config::StoreAddress;
use segue_store::driver::{ConnectOptions, DriverError};

use super::view::View;
use crate::{
    connection::{Connection, StoreError, not_yet},
    switchover::served,
};

/// The number of hash slots in a Redis Cluster.
const SLOTS: u64 = 16384;

/// Checks that this node's server, the former master of `slot`, redirects clients to the new master, and that reads and writes
/// succeed there.
///
/// # Errors
/// Returns [`DriverError::NotYet`] with the error that a client would see.
pub async fn check_served(
    own: &mut Connection,
    own_options: &ConnectOptions,
    new_master: &ConnectOptions,
    slot: u32,
) -> Result<(), DriverError> {
    let key = key_in(served::PROBE_KEY, slot);
    // One command, because the error of a pipeline does not tell where a redirection leads.
    let address = match own.ask::<()>(&served::write(&key)).await {
        Err(error) if served::is_denied(&error) => return Ok(()),
        Err(StoreError::Redis(error)) if error.redirect_node().is_some() => led_to(&error, own_options),
        Err(error) => return Err(not_yet(own_options)(error)),
        Ok(()) => {
            let why = format!("{}: it accepts writes, but is no longer master", own_options.address);
            return Err(DriverError::NotYet(why));
        }
    };
    let Some(address) = address else {
        let why = format!("{}: it announces an address to clients that is not valid", own_options.address);
        return Err(DriverError::NotYet(why));
    };
    served::check(&ConnectOptions { address, ..new_master.clone() }, &key).await
}

/// Returns the target address of a redirection. An empty host means the same host as the server that was queried.
fn led_to(redirection: &RedisError, asked: &ConnectOptions) -> Option<StoreAddress> {
    let (host, port) = redirection.redirect_node()?.0.rsplit_once(':')?;
    StoreAddress::from_parts(if host.is_empty() { asked.address.host() } else { host }, port)
}

/// Returns a key with this prefix in the lowest slot of a master.
pub async fn own_key(master: &mut Connection, prefix: &str) -> Option<String> {
    let nodes: String = master.ask(redis::cmd("CLUSTER").arg("NODES")).await.ok()?;
    Some(key_in(prefix, View::parse(&nodes).myself()?.first_slot?))
}

/// Returns a probe key that hashes to `slot`, by searching for a suitable hash tag.
fn key_in(prefix: &str, slot: u32) -> String {
    let tags = (0_u32..).map(|tag| tag.to_string());
    let mut in_slot = tags.filter(|tag| checksum(Crc16Xmodem, tag.as_bytes()) % SLOTS == u64::from(slot));
    format!("{prefix}{{{}}}", in_slot.next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected slot numbers come from `CLUSTER KEYSLOT`.
    #[test]
    fn a_key_is_found_for_each_slot() {
        assert_eq!(checksum(Crc16Xmodem, b"123456789") % SLOTS, 12739);
        assert_eq!(checksum(Crc16Xmodem, b"foo") % SLOTS, 12182);
        for slot in [0, 1, 12182, 16383] {
            let key = key_in(served::PROBE_KEY, slot);
            let tag = key.split(['{', '}']).nth(1).unwrap();
            assert_eq!(checksum(Crc16Xmodem, tag.as_bytes()) % SLOTS, u64::from(slot), "{key}");
        }
    }
}
