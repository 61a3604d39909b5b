//! Free ports on loopback.

use std::{
    collections::HashSet,
    net::{Ipv4Addr, TcpListener},
    ops::RangeInclusive,
};

use anyhow::{Context, Result};
use parking_lot::Mutex;

/// Range of the ports. It ends below the ports that Linux gives to outgoing connections (`ip_local_port_range`, from
/// 32768 on), which may be taken at any time.
const PORTS: RangeInclusive<u16> = 10_000..=32_700;
const TRIES_MAX: u32 = 10_000;

/// Ports that were returned before. They are not returned again in this process, so a port may wait for its listener.
static RETURNED: Mutex<Option<HashSet<u16>>> = Mutex::new(None);

/// Returns a port that is free now, and that no other caller in this process gets.
///
/// Another process may still take the port first. [`crate::server::Server`] tries another port if the store reports
/// that its address is in use. A sidecar does not, because its ports are in its config.
///
/// # Errors
/// No port is free.
pub fn free() -> Result<u16> {
    free_ports().map(|[port]| port)
}

/// Returns several ports like [`free`].
///
/// # Errors
/// Same as [`free`].
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut ports = [0; N];
    for port in &mut ports {
        *port = first_free(&[0])?;
    }
    Ok(ports)
}

/// Returns a port like [`free`], if the port that is higher by `offset` is free too. No other caller gets either of
/// them.
///
/// # Errors
/// Same as [`free`].
pub fn free_with_one_above(offset: u16) -> Result<u16> {
    first_free(&[0, offset])
}

/// Returns the first of `count` ports in a row that are all free. No other caller gets any of them.
///
/// # Errors
/// Same as [`free`].
pub fn free_row(count: u16) -> Result<u16> {
    first_free(&(0..count).collect::<Vec<_>>())
}

fn first_free(offsets: &[u16]) -> Result<u16> {
    let mut returned = RETURNED.lock();
    let returned = returned.get_or_insert_default();
    let is_free = |port: &u16| {
        PORTS.contains(port)
            && !returned.contains(port)
            && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()
    };
    let found = (0..TRIES_MAX).find_map(|_| {
        let port = fastrand::u16(PORTS);
        let ports: Vec<u16> = offsets.iter().map(|offset| port.saturating_add(*offset)).collect();
        ports.iter().all(is_free).then_some(ports)
    });
    let ports = found.context("no free port on loopback")?;
    returned.extend(&ports);
    ports.first().copied().context("no port was requested")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_returned_twice() {
        let mut given = HashSet::new();
        for _ in 0..50 {
            let store = free_with_one_above(10_000).unwrap();
            assert!(given.insert(store) && given.insert(store + 10_000));
            assert!(given.insert(free().unwrap()));
            let first = free_row(4).unwrap();
            assert!((first..first + 4).all(|port| given.insert(port)));
        }
    }

    #[test]
    fn a_port_in_use_is_not_returned() {
        let port = free().unwrap();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        RETURNED.lock().as_mut().unwrap().remove(&port);
        let ports: [u16; 500] = free_ports().unwrap();
        assert!(!ports.contains(&port));
    }
}
