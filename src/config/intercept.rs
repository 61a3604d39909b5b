//! The `[intercept]` table: has the kernel redirect connections to the sidecar, so that the servers need no reconfiguration.

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

use super::{document::Section, problem::Problems, value::RawStore};

#[doc(hidden)]
pub use crate::legacy::intercept::*;

/// Default firewall mark for connections that the sidecar opens. This value plus one marks packets for delivery to the sidecar.
pub const MARK_DEFAULT: u32 = 0x6d;
/// Group ID that a pod's interception rules use to recognize the sidecar's traffic.
pub const POD_GROUP: u32 = 15002;
pub const INBOUND_LISTEN_PORT_DEFAULT: u16 = 15001;
pub const OUTBOUND_LISTEN_PORT_DEFAULT: u16 = 15002;

/// Settings for transparent interception.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intercept {
    pub mode: InterceptMode,
    /// Local port that receives peers' connections to [`Self::inbound_ports`].
    pub inbound_listen_port: u16,
    /// Local port that receives the server's connections to [`Self::outbound_ports`].
    pub outbound_listen_port: u16,
    /// The local server's ports, in ascending order. Never empty.
    pub inbound_ports: Vec<u16>,
    /// The peer servers' ports, in ascending order. Empty if there is no peer to dial.
    pub outbound_ports: Vec<u16>,
    /// Ports whose connections stay unencrypted even though the config has a `[tls]` table. The list doesn't affect the ports of
    /// configured servers.
    pub plain_ports: Vec<u16>,
    /// The local server's cluster bus ports, if the bus is intercepted. Bus connections are redirected to the same listen ports
    /// as other connections.
    pub inbound_bus_ports: Vec<u16>,
    /// Bus ports of the peers' servers, if the bus is intercepted.
    pub outbound_bus_ports: Vec<u16>,
    /// Identifies the server process whose outbound connections are intercepted. Required if there are outbound ports, unless
    /// `mark` is 0.
    pub store: Option<StoreProcess>,
    /// Peers whose connections are not intercepted in either direction.
    pub exclude: Vec<Cidr>,
    /// Hosts whose incoming connections are intercepted. An empty list means all hosts.
    pub include: Vec<Cidr>,
    pub ipv4: bool,
    pub ipv6: bool,
    /// Firewall mark for the sidecar's packets. `mark + 1` is also used. 0 means that the rules are managed externally and
    /// already exempt the sidecar, as in a pod.
    pub mark: u32,
    pub on_failure: FailMode,
}

impl Intercept {
    /// Returns the firewall mark for the sidecar's own connections, or `None` if the rules are managed externally.
    #[must_use]
    pub const fn own_mark(&self) -> Option<u32> {
        if self.mark == 0 { None } else { Some(self.mark) }
    }

    /// Returns the firewall mark for packets that the kernel must deliver to the sidecar regardless of their destination.
    #[must_use]
    pub const fn delivery_mark(&self) -> u32 {
        self.mark.saturating_add(1)
    }
}

/// Direction of a connection, as seen from this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Connections from peers and clients to this node's server.
    Inbound,
    /// Connections from this node's server to its peers.
    Outbound,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterceptMode {
    /// The server sees connections as coming from a local address.
    Redirect,
    /// The server sees connections as coming from the peer's address.
    Tproxy,
}

/// Identifies the server's process, to distinguish its connections from those of other processes on the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreProcess {
    /// The name or UID of the user that the server runs as.
    User(String),
    /// The server's cgroup v2 path relative to the root, such as `system.slice/UNIT.service`.
    Cgroup(String),
}

/// What happens to intercepted traffic if the sidecar dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailMode {
    /// The rules are removed, so that servers reach each other directly.
    Open,
    /// The rules stay, so that connections are refused.
    Closed,
}

/// An address range such as `10.0.0.0/8` or `fd00::/8`. A bare address is a range that contains only that address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cidr {
    address: IpAddr,
    prefix_bits: u8,
}

impl Cidr {
    /// Returns the first address of the range.
    #[must_use]
    pub const fn address(&self) -> IpAddr {
        self.address
    }

    #[must_use]
    pub const fn prefix_bits(&self) -> u8 {
        self.prefix_bits
    }

    #[must_use]
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.address.is_ipv4() == ip.is_ipv4() && masked(ip, self.prefix_bits) == self.address
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_bits)
    }
}

impl FromStr for Cidr {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = || "expected an address range, such as \"10.0.0.0/8\" or \"fd00::/8\"".to_owned();
        let (address, prefix) = text.split_once('/').map_or((text, None), |(a, p)| (a, Some(p)));
        let address: IpAddr = address.parse().map_err(|_| expected())?;
        let width = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = match prefix {
            None => width,
            Some(digits) if digits.bytes().all(|b| b.is_ascii_digit()) => {
                digits.parse().ok().filter(|bits| *bits <= width).ok_or_else(expected)?
            }
            Some(_) => return Err(expected()),
        };
        let first = masked(address, prefix_bits);
        if first != address {
            return Err(format!(
                "the address is not the first of its range; expected \"{first}/{prefix_bits}\" or \"{address}\""
            ));
        }
        Ok(Self { address, prefix_bits })
    }
}

fn masked(ip: IpAddr, prefix_bits: u8) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => {
            let mask = u32::MAX.checked_shl(32_u32.saturating_sub(prefix_bits.into())).unwrap_or(0);
            IpAddr::V4((ip.to_bits() & mask).into())
        }
        IpAddr::V6(ip) => {
            let mask = u128::MAX.checked_shl(128_u32.saturating_sub(prefix_bits.into())).unwrap_or(0);
            IpAddr::V6((ip.to_bits() & mask).into())
        }
    }
}

/// The `[intercept]` table before validation. Omitted ports default to those of the configured servers, which are not yet known
/// at parse time.
pub(super) struct RawIntercept {
    line: usize,
    place: String,
    mode: Option<InterceptMode>,
    listen_ports: [u16; 2],
    inbound_ports: Option<Vec<u16>>,
    outbound_ports: Option<Vec<u16>>,
    plain_ports: Vec<u16>,
    bus: bool,
    user: Option<String>,
    cgroup: Option<String>,
    exclude: Vec<Cidr>,
    include: Vec<Cidr>,
    families: [bool; 2],
    mark: u32,
    on_failure: Option<FailMode>,
}

pub(super) const PORTS: std::ops::RangeInclusive<u64> = 1..=65_535;

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawIntercept {
    let line = section.line();
    let port = |n: u64| u16::try_from(n).ok();
    let listen_port = |section: &mut Section<'_>, key, range, default, problems: &mut Problems| {
        section.integer(key, "a port", range, problems).and_then(port).unwrap_or(default)
    };
    let ports = |section: &mut Section<'_>, key, problems: &mut Problems| {
        let numbers = section.numbers(key, "ports", PORTS, problems)?;
        // The set sorts the ports and removes duplicates.
        let ports: BTreeSet<u16> = numbers.into_iter().filter_map(port).collect();
        Some(ports.into_iter().collect())
    };
    let raw = RawIntercept {
        line,
        place: "[intercept]".to_owned(),
        mode: section.required_text("mode", MODE_EXPECTED, mode, problems).map(|mode| mode.value),
        listen_ports: [
            listen_port(
                &mut section,
                "inbound_listen_port",
                0..=*PORTS.end(),
                INBOUND_LISTEN_PORT_DEFAULT,
                problems,
            ),
            listen_port(&mut section, "outbound_listen_port", PORTS, OUTBOUND_LISTEN_PORT_DEFAULT, problems),
        ],
        inbound_ports: ports(&mut section, "inbound_ports", problems),
        outbound_ports: ports(&mut section, "outbound_ports", problems),
        plain_ports: ports(&mut section, "plain_ports", problems).unwrap_or_default(),
        bus: section.flag("bus", problems).is_some_and(|bus| bus.value),
        user: section
            .text("store_user", "the name or number of a user", user, problems)
            .map(|user| user.value),
        cgroup: section.text("store_cgroup", CGROUP_EXPECTED, cgroup, problems).map(|cgroup| cgroup.value),
        exclude: section.texts("exclude", "address ranges", str::parse, problems).unwrap_or_default(),
        include: section.texts("include", "address ranges", str::parse, problems).unwrap_or_default(),
        families: [
            section.flag("ipv4", problems).is_none_or(|ipv4| ipv4.value),
            section.flag("ipv6", problems).is_none_or(|ipv6| ipv6.value),
        ],
        // The largest number is excluded, because the one after it is used, too.
        mark: section
            .integer("mark", "a packet mark", 0..=u64::from(u32::MAX) - 1, problems)
            .and_then(|mark| u32::try_from(mark).ok())
            .unwrap_or(MARK_DEFAULT),
        on_failure: section
            .required_text("on_failure", ON_FAILURE_EXPECTED, on_failure, problems)
            .map(|on_failure| on_failure.value),
    };
    section.finish(problems);
    raw
}

impl RawIntercept {
    pub(super) const fn has_bus(&self) -> bool {
        self.bus
    }

    /// Returns the listen addresses, each with its owner, line number and config location for error messages.
    pub(super) fn listeners(&self) -> impl Iterator<Item = (&'static str, usize, &String, SocketAddr)> {
        self.listen_ports
            .iter()
            .map(|port| ("[intercept]", self.line, &self.place, (Ipv6Addr::UNSPECIFIED, *port).into()))
    }
}

/// Checks the table against the configured servers. `bus_port` returns the bus port of a server.
pub(super) fn check(
    raw: &RawIntercept,
    node: Option<&RawStore>,
    peers: &[RawStore],
    bus_port: impl Fn(&RawStore) -> Option<u16>,
    problems: &mut Problems,
) -> Option<Intercept> {
    let RawIntercept { line, mode, listen_ports: [inbound, outbound], .. } = *raw;
    let mut wrong = |key: &str, message: &str| problems.add(line, format!("[intercept] {key}"), message);
    let store_port = |store: &RawStore| Some(store.store.as_ref()?.value.port());
    let inbound_ports =
        raw.inbound_ports.clone().unwrap_or_else(|| node.and_then(store_port).into_iter().collect());
    let of_peers = |port: &dyn Fn(&RawStore) -> Option<u16>| -> Vec<u16> {
        let ports: BTreeSet<u16> = peers.iter().filter_map(port).collect();
        ports.into_iter().collect()
    };
    let outbound_ports = raw.outbound_ports.clone().unwrap_or_else(|| of_peers(&store_port));
    let mut inbound_bus_ports = Vec::new();
    let mut outbound_bus_ports = Vec::new();
    if raw.bus {
        inbound_bus_ports.extend(node.and_then(&bus_port));
        if !outbound_ports.is_empty() {
            outbound_bus_ports =
                if peers.is_empty() { inbound_bus_ports.clone() } else { of_peers(&bus_port) };
        }
        let clash = |ports: &[u16], bus_ports: &[u16]| ports.iter().any(|port| bus_ports.contains(port));
        if clash(&inbound_ports, &inbound_bus_ports) || clash(&outbound_ports, &outbound_bus_ports) {
            wrong(
                "inbound_ports, outbound_ports",
                "they include a bus port, which bus = true already intercepts; remove it",
            );
        }
    }
    if inbound == outbound {
        wrong("outbound_listen_port", "the same as inbound_listen_port; give each direction its own");
    }
    let intercepted = [&inbound_ports, &outbound_ports, &inbound_bus_ports, &outbound_bus_ports];
    if intercepted.into_iter().flatten().any(|port| [inbound, outbound].contains(port)) {
        wrong(
            "inbound_ports, outbound_ports",
            "they include a port on which the sidecar itself listens, which would be a loop; choose another",
        );
    }
    let store = match (&raw.user, &raw.cgroup) {
        (Some(_), Some(_)) => {
            wrong("store_cgroup", "store_user is set, too; expected only one of them");
            None
        }
        (Some(user), None) => Some(StoreProcess::User(user.clone())),
        (None, Some(cgroup)) => Some(StoreProcess::Cgroup(cgroup.clone())),
        (None, None) => None,
    };
    if raw.mark == 0 && mode == Some(InterceptMode::Tproxy) {
        wrong("mark", "tproxy needs a mark; choose one above 0");
    }
    if inbound == 0 && raw.mark != 0 {
        wrong("inbound_listen_port", "0 opens no port, but the rules need one; choose one above 0");
    }
    if store.is_none() && !outbound_ports.is_empty() && raw.mark != 0 {
        wrong(
            "store_user",
            "missing; expected the user that the server runs as, or store_cgroup; set outbound_ports = [] if the \
             server's own connections are not to be intercepted",
        );
    }
    let [ipv4, ipv6] = raw.families;
    if !(ipv4 || ipv6) {
        wrong("ipv4, ipv6", "both are false, so there is nothing to intercept; enable one");
    }
    // The kernel's routing tables have the numbers 0 and 253 to 255. Segue's has the number of the second mark.
    if (252..=254).contains(&raw.mark) {
        wrong(
            "mark",
            "mark + 1 is the number of one of the kernel's own routing tables; choose another mark",
        );
    }
    Some(Intercept {
        mode: mode?,
        inbound_listen_port: inbound,
        outbound_listen_port: outbound,
        inbound_ports,
        outbound_ports,
        plain_ports: raw.plain_ports.clone(),
        inbound_bus_ports,
        outbound_bus_ports,
        store,
        exclude: raw.exclude.clone(),
        include: raw.include.clone(),
        ipv4,
        ipv6,
        mark: raw.mark,
        on_failure: raw.on_failure?,
    })
}

const MODE_EXPECTED: &str = "\"redirect\" or \"tproxy\"";
const ON_FAILURE_EXPECTED: &str = "\"open\" or \"closed\"";
const CGROUP_EXPECTED: &str = "a cgroup v2, such as \"system.slice/UNIT.service\"";

fn mode(text: &str) -> Result<InterceptMode, String> {
    match text {
        "redirect" => Ok(InterceptMode::Redirect),
        "tproxy" => Ok(InterceptMode::Tproxy),
        _ => Err(format!("expected {MODE_EXPECTED}")),
    }
}

fn on_failure(text: &str) -> Result<FailMode, String> {
    match text {
        "open" => Ok(FailMode::Open),
        "closed" => Ok(FailMode::Closed),
        _ => Err(format!("expected {ON_FAILURE_EXPECTED}")),
    }
}

/// Accepts the user names that useradd(8) allows. None of them can break out of a quoted string in an nft script.
fn user(text: &str) -> Result<String, &'static str> {
    let valid = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    if text.is_empty() || text.len() > 32 || text.starts_with('-') || !text.bytes().all(valid) {
        return Err("expected the name or number of the user that the server runs as");
    }
    Ok(text.to_owned())
}

fn cgroup(text: &str) -> Result<String, String> {
    let path = text.trim_matches('/');
    let valid = |b: u8| b.is_ascii_alphanumeric() || b"-_.@:/".contains(&b);
    let parts_ok = path.split('/').all(|part| !part.is_empty() && part != "." && part != "..");
    if !parts_ok || !path.bytes().all(valid) || path.len() > 255 {
        return Err(format!("expected {CGROUP_EXPECTED}"));
    }
    Ok(path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_parsed_and_formatted() {
        for text in ["10.0.0.0/8", "0.0.0.0/0", "10.1.2.3/32", "fd00::/8", "::/0"] {
            assert_eq!(text.parse::<Cidr>().unwrap().to_string(), text);
        }
        assert_eq!("10.1.2.3".parse::<Cidr>().unwrap().to_string(), "10.1.2.3/32");
        for text in ["10.0.0.0/33", "10.0.0.0/+8", "10.0.0.1/8", "fd00::1/8", "a/8", "10.0.0.0/", ""] {
            assert!(text.parse::<Cidr>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_range_contains_addresses_of_its_family_only() {
        let contains = |range: &str, ip: &str| range.parse::<Cidr>().unwrap().contains(ip.parse().unwrap());
        assert!(contains("10.0.0.0/8", "10.255.0.1"));
        assert!(!contains("10.0.0.0/8", "11.0.0.1"));
        assert!(contains("0.0.0.0/0", "192.0.2.1"));
        assert!(!contains("0.0.0.0/0", "fd00::1"));
        assert!(contains("::/0", "fd00::1"));
    }

    #[test]
    fn names_that_could_end_their_quotes_are_refused() {
        assert!(user("redis").is_ok() && user("999").is_ok());
        assert!(user("a b").is_err() && user("\"").is_err() && user("-x").is_err());
        assert_eq!(cgroup("/system.slice/redis@1.service").unwrap(), "system.slice/redis@1.service");
        assert!(cgroup("a/../b").is_err() && cgroup("a\"b").is_err() && cgroup("").is_err());
    }
}
