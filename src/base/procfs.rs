//! The tables of `/proc` that have to be parsed.
//!
//! A host with short-lived clients has tens of thousands of closed sockets in its TCP table. The `procfs` crate parses every line in
//! full, whereas this skips them after three fields.

use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use rustix::param::{clock_ticks_per_second, page_size};

/// The fields of `/proc/PID/stat` that Segue uses.
#[derive(Debug, PartialEq, Eq)]
pub struct Stat {
    is_zombie: bool,
    cpu_ticks: u64,
    /// The start time in clock ticks since boot, which distinguishes the process from a later one with the same PID.
    pub started: u64,
    resident_pages: u64,
}

impl Stat {
    /// Returns `None` if the process has exited.
    #[must_use]
    pub fn of(pid: i32) -> Option<Self> {
        Self::read(&format!("/proc/{pid}/stat")).filter(|stat| !stat.is_zombie)
    }

    #[must_use]
    pub fn own() -> Option<Self> {
        Self::read("/proc/self/stat")
    }

    fn read(file: &str) -> Option<Self> {
        Self::parse(&String::from_utf8_lossy(&fs::read(file).ok()?))
    }

    fn parse(text: &str) -> Option<Self> {
        // The second field is the binary's name in parentheses, and may contain anything.
        let fields: Vec<_> = text.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
        Some(Self {
            is_zombie: *fields.first()? == "Z",
            cpu_ticks: number(14)?.saturating_add(number(15)?),
            started: number(22)?,
            resident_pages: number(24)?,
        })
    }

    #[must_use]
    pub fn cpu_seconds(&self) -> f64 {
        self.cpu_ticks as f64 / clock_ticks_per_second() as f64
    }

    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        self.resident_pages.saturating_mul(page_size() as u64)
    }
}

/// Returns the path that a link in `/proc` had before its file was deleted or replaced, which the kernel marks with a suffix.
#[must_use]
pub fn original_path(target: PathBuf) -> PathBuf {
    let original = target.to_str().and_then(|path| path.strip_suffix(" (deleted)")).map(PathBuf::from);
    original.unwrap_or(target)
}

/// Returns the host's available memory (`MemAvailable`).
#[must_use]
pub fn available_bytes() -> Option<u64> {
    let info = fs::read_to_string("/proc/meminfo").ok()?;
    let line = info.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TcpState {
    Listening,
    Established,
    /// Any state, including those of a connection that is closing.
    Any,
}

#[derive(Debug, PartialEq, Eq)]
pub struct TcpSocket {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    pub inode: u64,
}

/// Lists TCP sockets of this thread's network namespace. Each call makes the kernel walk its whole table.
///
/// # Errors
/// `/proc` can't be read.
pub fn tcp_sockets(state: TcpState) -> io::Result<Vec<TcpSocket>> {
    let ipv4 = fs::read_to_string("/proc/thread-self/net/tcp")?;
    // A kernel without IPv6 has no such table.
    let ipv6 = fs::read_to_string("/proc/thread-self/net/tcp6").unwrap_or_default();
    Ok(ipv4.lines().chain(ipv6.lines()).filter_map(|line| socket_in(line, state)).collect())
}

fn socket_in(line: &str, wanted: TcpState) -> Option<TcpSocket> {
    let (_number, fields) = line.split_once(':')?;
    let (local, fields) = fields.strip_prefix(' ')?.split_once(' ')?;
    let (remote, fields) = fields.split_once(' ')?;
    let is_wanted = match wanted {
        TcpState::Listening => fields.starts_with("0A"),
        TcpState::Established => fields.starts_with("01"),
        TcpState::Any => true,
    };
    if !is_wanted {
        return None;
    }
    let inode = fields.split_ascii_whitespace().nth(6)?.parse().ok()?;
    Some(TcpSocket { local: address_in(local)?, remote: address_in(remote)?, inode })
}

/// The kernel prints an address as 32-bit words in this host's byte order.
fn address_in(field: &str) -> Option<SocketAddr> {
    let (host, port) = field.split_once(':')?;
    let mut bytes = Vec::new();
    for word in host.as_bytes().chunks(8) {
        bytes.extend(u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&*bytes) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

/// Runs the parsers on `text`, for the fuzz target.
#[doc(hidden)]
pub fn fuzz_text(text: &str) {
    let _parsed = (Stat::parse(text), socket_in(text, TcpState::Any));
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_name_of_a_binary_does_not_shift_the_fields() {
        let text = "7 (a ) Z 1) S 1 7 7 0 -1 4194560 2085 0 0 0 150 50 3 4 20 0 5 0 96 1 2 9";
        assert_eq!(
            Stat::parse(text),
            Some(Stat { is_zombie: false, cpu_ticks: 200, started: 96, resident_pages: 2 })
        );
        assert!((0..text.len() - 4).all(|end| Stat::parse(&text[..end]).is_none()));
    }

    #[test]
    fn sockets_are_selected_by_their_state() {
        let listener = TcpListener::bind("127.0.0.7:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let remotes = |state| -> Vec<_> {
            let sockets = tcp_sockets(state).unwrap().into_iter();
            sockets.filter(|socket| socket.local == server).map(|socket| socket.remote.port()).collect()
        };
        assert_eq!(remotes(TcpState::Listening), [0]);
        assert!(remotes(TcpState::Established).contains(&client.local_addr().unwrap().port()));
        assert!(!remotes(TcpState::Established).contains(&0) && remotes(TcpState::Any).contains(&0));
    }

    proptest! {
        #[test]
        fn a_socket_is_read_as_the_kernel_prints_it(words: [u32; 4], is_ipv6: bool, port: u16, inode: u64) {
            let words = if is_ipv6 { &words[..] } else { &words[..1] };
            let host = words.iter().map(|word| format!("{word:08X}")).collect::<Vec<_>>().concat();
            let line = format!("  12: {host}:{port:04X} {host}:0000 0A 00000000:00000000 00:00000000 00000000   101   0 {inode} 1");

            let socket = socket_in(&line, TcpState::Listening).unwrap();
            let octets = match socket.local.ip() {
                IpAddr::V4(ip) => ip.octets().to_vec(),
                IpAddr::V6(ip) => ip.octets().to_vec(),
            };
            prop_assert_eq!(octets, words.iter().flat_map(|word| word.to_ne_bytes()).collect::<Vec<_>>());
            prop_assert_eq!((socket.local.port(), socket.inode), (port, inode));
            prop_assert_eq!(socket_in(&line, TcpState::Established), None);
        }
    }
}
