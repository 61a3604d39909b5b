//! Lists the host's IP addresses, and recognizes those that another host may take over.

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::Path,
};

use if_addrs::{IfAddr, get_if_addrs};
use segue_base::net::is_own_ip;
use segue_config::Cidr;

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

/// Returns the subnets of the bridges whose packets pass the host's IP rules, as those of Docker and Kubernetes do. The kernel
/// ignores `tproxy` for those packets.
#[must_use]
pub fn filtered_bridges() -> Vec<Cidr> {
    let is_on = |file: String| fs::read_to_string(file).is_ok_and(|value| value.trim() == "1");
    let subnet = |Assigned { interface, ip, prefix_bits }| {
        let tables = if ip.is_ipv4() { "iptables" } else { "ip6tables" };
        let bridge = format!("/sys/class/net/{interface}/bridge");
        let is_filtered = is_on(format!("/proc/sys/net/bridge/bridge-nf-call-{tables}"))
            && Path::new(&bridge).exists()
            || is_on(format!("{bridge}/nf_call_{tables}"));
        if is_filtered { subnet_of(ip, prefix_bits) } else { None }
    };
    assigned().into_iter().filter_map(subnet).collect()
}

fn subnet_of(ip: IpAddr, prefix_bits: u8) -> Option<Cidr> {
    let first: IpAddr = match ip {
        IpAddr::V4(ip) => Ipv4Addr::from(ip.to_bits() & !u32::MAX.unbounded_shr(prefix_bits.into())).into(),
        IpAddr::V6(ip) => Ipv6Addr::from(ip.to_bits() & !u128::MAX.unbounded_shr(prefix_bits.into())).into(),
    };
    format!("{first}/{prefix_bits}").parse().ok()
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
    fn a_subnet_begins_at_its_first_address() {
        for (ip, bits, subnet) in [
            ("172.17.0.1", 16, "172.17.0.0/16"),
            ("10.0.0.1", 32, "10.0.0.1/32"),
            ("fd00::1", 64, "fd00::/64"),
        ] {
            assert_eq!(subnet_of(ip.parse().unwrap(), bits).unwrap().to_string(), subnet);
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
