//! Lists the host's IP addresses, and recognizes those that another host may take over.

use std::{collections::BTreeSet, net::IpAddr};

use if_addrs::{IfAddr, get_if_addrs};
use segue_base::net::is_own_ip;

use crate::systemd::running_services;

/// Services that move addresses between hosts.
const MOVERS: [&str; 4] = ["keepalived.service", "pacemaker.service", "ucarp.service", "vip-manager.service"];

struct Assigned {
    interface: String,
    ip: IpAddr,
    prefix_bits: u8,
}

/// Returns the addresses that other hosts may see.
#[must_use]
pub fn all() -> Vec<IpAddr> {
    assigned().iter().map(|address| address.ip).filter(|ip| !ip.is_loopback()).collect()
}

/// Returns the addresses that were added beside an interface's own. One by which the cluster knows its server counts only if
/// something here is known to move addresses. The list is empty if that `server` is on another host.
#[must_use]
pub fn floating(server: IpAddr) -> Vec<IpAddr> {
    if !is_own_ip(server) {
        return Vec::new();
    }
    let services = running_services();
    let has_mover = MOVERS.iter().any(|name| services.contains(*name));
    additional(&assigned()).into_iter().filter(|ip| has_mover || *ip != server).collect()
}

fn assigned() -> Vec<Assigned> {
    let interfaces = get_if_addrs().unwrap_or_default().into_iter().filter(|found| !found.is_link_local());
    let describe = |found: if_addrs::Interface| {
        let prefix_bits = match &found.addr {
            IfAddr::V4(address) => address.prefixlen,
            IfAddr::V6(address) => address.prefixlen,
        };
        Assigned { ip: found.ip(), interface: found.name, prefix_bits }
    };
    interfaces.map(describe).collect()
}

fn additional(addresses: &[Assigned]) -> Vec<IpAddr> {
    let has_several_ipv6 =
        addresses.iter().filter(|address| address.ip.is_ipv6() && !address.ip.is_loopback()).count() > 1;
    let mut interfaces = BTreeSet::new();
    let is_additional = |Assigned { interface, ip, prefix_bits }: &&Assigned| match ip {
        // keepalived can give an address an interface of its own, and a label such as `eth0:1` is not one.
        IpAddr::V4(_) => {
            interface.starts_with("vrrp")
                || !interfaces.insert(interface.split(':').next().map(str::to_owned))
        }
        // An interface usually has several of these, in no fixed order.
        IpAddr::V6(_) => has_several_ipv6 && *prefix_bits == 128,
    };
    addresses.iter().filter(is_additional).map(|address| address.ip).filter(|ip| !ip.is_loopback()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_address_of_each_interface_does_not_float() {
        let table = [
            ("lo", "127.0.0.1", 8, false),
            ("lo", "10.9.0.1", 32, true),
            ("eth0", "10.0.0.1", 32, false),
            ("eth0:1", "10.0.0.100", 24, true),
            ("eth1", "10.1.0.1", 24, false),
            ("vrrp.51", "10.0.0.101", 24, true),
            ("eth0", "fd00::100", 128, true),
            ("eth0", "fd00::1", 64, false),
        ];
        let addresses = table.map(|(name, ip, prefix_bits, _)| Assigned {
            interface: name.into(),
            ip: ip.parse().unwrap(),
            prefix_bits,
        });
        let found = additional(&addresses);
        assert_eq!(addresses.map(|address| found.contains(&address.ip)), table.map(|row| row.3));
    }
}
