//! Allocates free loopback ports for tests.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::{Ipv4Addr, SocketAddrV4},
    ops::Range,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

/// The range that ports are allocated from. It stays below Linux's ephemeral range (`ip_local_port_range`, starting at 32768),
/// where an outgoing connection could take a port at any time.
const PORTS: Range<u16> = 10_000..32_700;
/// Number of consecutive ports that a process claims at once.
const BLOCK_PORTS: u16 = 50;
/// Default ports within [`PORTS`] that tests in a namespace use alongside allocated ports: for interception, the cluster bus,
/// Sentinel and a pod's metrics. The blocks that contain them are never claimed.
const DEFAULT_PORTS: [u16; 4] = [15_001, 16_379, 26_379, 29_464];

/// The port blocks that this process has claimed, keyed by block number.
static BLOCKS: Mutex<BTreeMap<u16, Block>> = Mutex::new(BTreeMap::new());

/// A block of ports reserved for this process. No other lab process uses them, so a port can safely stay unbound for a while, or be
/// closed and reopened.
struct Block {
    /// An abstract socket named after the block. The kernel releases it when the process exits.
    _claim: UnixDatagram,
    returned: Vec<u16>,
}

/// Returns a port that is currently free and won't be handed to any other caller, in this process or another.
pub fn free() -> Result<u16> {
    free_ports().map(|[port]| port)
}

/// Like [`free`], but returns several ports.
pub fn free_ports<const N: usize>() -> Result<[u16; N]> {
    let mut ports = [0; N];
    for port in &mut ports {
        *port = first_free(&[0])?;
    }
    Ok(ports)
}

/// Like [`free`], but also reserves the port that is `offset` above the returned one.
pub fn free_with_one_above(offset: u16) -> Result<u16> {
    first_free(&[0, offset])
}

/// Reserves `count` consecutive free ports, and returns the first.
pub fn free_row(count: u16) -> Result<u16> {
    first_free(&(0..count).collect::<Vec<_>>())
}

fn first_free(offsets: &[u16]) -> Result<u16> {
    let mut blocks = BLOCKS.lock();
    // Use up the claimed blocks before claiming another.
    let start = blocks.keys().next().map_or_else(|| fastrand::u16(PORTS), |block| block * BLOCK_PORTS);
    let mut candidates = (start..PORTS.end).chain(PORTS.start..start);
    let found = candidates.find(|first| {
        let ports: Vec<_> = offsets.iter().map(|offset| first.saturating_add(*offset)).collect();
        ports.iter().all(|port| PORTS.contains(port)) && take_all(&mut blocks, &ports)
    });
    // Other processes may need the blocks that the search has only looked at.
    blocks.retain(|_, block| !block.returned.is_empty());
    found.context("no free port on loopback")
}

/// Takes all of these ports or none of them, so that a failed attempt doesn't use any up.
fn take_all(blocks: &mut BTreeMap<u16, Block>, ports: &[u16]) -> bool {
    let taken = ports.iter().take_while(|port| take(blocks, **port).is_some()).count();
    if taken == ports.len() {
        return true;
    }
    for port in &ports[..taken] {
        if let Some(block) = blocks.get_mut(&(port / BLOCK_PORTS)) {
            block.returned.retain(|returned| returned != port);
        }
    }
    false
}

/// Marks a port as allocated. Returns `None` if it is in use, was allocated before, or belongs to another process.
fn take(blocks: &mut BTreeMap<u16, Block>, port: u16) -> Option<()> {
    if DEFAULT_PORTS.iter().any(|default| default / BLOCK_PORTS == port / BLOCK_PORTS) {
        return None;
    }
    let block = match blocks.entry(port / BLOCK_PORTS) {
        Entry::Occupied(block) => block.into_mut(),
        Entry::Vacant(vacant) => {
            let name = SocketAddr::from_abstract_name(format!("segue-lab-ports-{}", vacant.key())).ok()?;
            vacant.insert(Block { _claim: UnixDatagram::bind_addr(&name).ok()?, returned: Vec::new() })
        }
    };
    (!block.returned.contains(&port) && is_unused(port)).then(|| block.returned.push(port))
}

/// Checks that a port is free by binding it without listening. A child forked by another thread inherits the probe socket until it
/// calls `exec`, and a listening socket would keep the port's real user from binding it.
fn is_unused(port: u16) -> bool {
    let probe = || {
        let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        net::sockopt::set_socket_reuseaddr(&socket, true)?;
        net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
    };
    probe().is_ok()
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, net::TcpListener};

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
        BLOCKS.lock().get_mut(&(port / BLOCK_PORTS)).unwrap().returned.retain(|other| *other != port);
        let ports: [u16; 500] = free_ports().unwrap();
        assert!(!ports.contains(&port));
    }

    #[test]
    fn defaults_and_their_neighbours_are_not_returned() {
        for port in [15_001, 15_002, 16_379, 16_380, 26_379, 26_380, 29_464, 29_465] {
            assert_eq!(take(&mut BTreeMap::new(), port), None, "{port}");
        }
    }

    #[test]
    fn a_port_stays_free_if_its_partner_is_not() {
        let mut blocks = BTreeMap::new();
        let first = PORTS
            .clone()
            .step_by(BLOCK_PORTS.into())
            .find(|port| take(&mut blocks, *port).is_some())
            .unwrap();
        let port = (first + 1..first + BLOCK_PORTS).find(|port| is_unused(*port)).unwrap();
        assert!(!take_all(&mut blocks, &[port, first]));
        assert!(take_all(&mut blocks, &[port]));
    }

    #[test]
    fn a_claimed_block_is_closed_to_other_processes() {
        let port = free().unwrap();
        assert_eq!(take(&mut BTreeMap::new(), port), None);
    }
}
