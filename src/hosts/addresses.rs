//! Lists the host's IP addresses, and recognizes those that another host may take over.

use std::{collections::BTreeSet, fs, net::IpAddr, path::Path};

use if_addrs::{IfAddr, get_if_addrs};
use segue_base::net::is_own_ip;

use crate::systemd::running_services;

/// Services that move addresses between hosts.
const MOVERS: [&str; 4] = ["keepalived.service", "pacemaker.service", "ucarp.service", "vip-manager.service"];
/// The files in which ifupdown, systemd-networkd, netplan, NetworkManager and the network scripts assign addresses at boot.
const NETWORK_FILES: [&str; 7] = [
    "/etc/network/interfaces",
    "/etc/network/interfaces.d/*",
    "/etc/systemd/network/*.network",
    "/etc/systemd/network/*.network.d/*.conf",
    "/etc/netplan/*.yaml",
    "/etc/NetworkManager/system-connections/*",
    "/etc/sysconfig/network-scripts/ifcfg-*",
];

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

/// Returns the addresses that were added beside an interface's own, unless the host's network configuration has them. One by which
/// the cluster knows its server counts only if something here is known to move addresses. The list is empty if that `server` is
/// on another host.
#[must_use]
pub fn floating(server: IpAddr) -> Vec<IpAddr> {
    if !is_own_ip(server) {
        return Vec::new();
    }
    let services = running_services();
    let has_mover = MOVERS.iter().any(|name| services.contains(*name));
    let mut found = additional(&assigned());
    found.retain(|ip| (has_mover || *ip != server) && !is_static(*ip));
    found
}

fn is_static(ip: IpAddr) -> bool {
    let files = NETWORK_FILES.iter().filter_map(|pattern| glob::glob(pattern).ok()).flatten().flatten();
    files.filter_map(|file| fs::read_to_string(file).ok()).any(|text| assigns(&text, ip))
}

/// Returns whether a file of the network configuration has this address, outside its comments.
fn assigns(text: &str, ip: IpAddr) -> bool {
    let settings = text.lines().filter_map(|line| line.split('#').next());
    let mut words =
        settings.flat_map(|line| line.split(|c: char| !c.is_ascii_hexdigit() && !".:".contains(c)));
    words.any(|word| word.parse() == Ok(ip))
}

/// Returns whether the host has a bridge whose packets pass its IP rules, as those of Docker and Kubernetes do.
#[must_use]
pub fn has_filtered_bridge() -> bool {
    let mut bridges = glob::glob("/sys/class/net/*/bridge").into_iter().flatten();
    Path::new("/proc/sys/net/bridge").exists() && bridges.next().is_some()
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
    fn an_address_is_static_if_the_network_configuration_has_it() {
        let ip = [10, 0, 0, 11].into();
        for text in [
            "iface eth0:1 inet static\n address 10.0.0.11/24",
            "Address=10.0.0.11/24",
            "addresses: [10.0.0.11/24]",
        ] {
            assert!(assigns(text, ip), "{text}");
        }
        for text in ["address 10.0.0.111/24", "address 110.0.0.11", "# address 10.0.0.11"] {
            assert!(!assigns(text, ip), "{text}");
        }
    }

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
