//! Sockets for intercepted connections, which carry a firewall mark or are bound to another host's address.
//!
//! Both need CAP_NET_ADMIN.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    sync::atomic::{AtomicU16, Ordering::Relaxed},
    time::Duration,
};

use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

use super::{connect_within, listeners::BACKLOG_CONNECTIONS_MAX, prepare_dialed};

#[doc(hidden)]
pub use crate::legacy::transparent::*;

/// First source port for connections that use a peer's address. The range lies below Linux's ephemeral ports
/// (`net.ipv4.ip_local_port_range`, from 32768), because the kernel could not distinguish our connection from one of the peer's
/// own with the same port.
const SOURCE_PORT_MIN: u16 = 16_384;
/// Size of the source port range that starts at [`SOURCE_PORT_MIN`].
const SOURCE_PORTS: u16 = 16_384;
/// Number of source ports to try before a dial fails. If this many consecutive ports are taken, the range is considered
/// exhausted, since each attempt costs system calls.
const SOURCE_PORT_TRIES_MAX: u16 = 64;

/// Returns a non-blocking listener for one address family. With `transparent`, it also accepts connections to non-local
/// addresses.
///
/// # Errors
/// The address can't be bound. The error message includes the address.
pub fn bind(address: SocketAddr, transparent: bool) -> io::Result<TcpListener> {
    let bound = || {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        if transparent {
            set_transparent(&socket, address.ip())?;
        }
        socket.bind(&address.into())?;
        socket.listen(BACKLOG_CONNECTIONS_MAX)?;
        Ok(socket.into())
    };
    bound().map_err(|error: io::Error| {
        io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
    })
}

/// Returns whether this thread may give its connections a firewall mark.
#[doc(hidden)]
#[must_use]
pub fn can_mark() -> bool {
    marked(Ipv4Addr::LOCALHOST.into(), 1).is_ok()
}

/// Connects to `host:port` with a firewall mark.
///
/// # Errors
/// No address of the host accepts the connection, or it takes longer than `limit` (`TimedOut`).
pub async fn dial_marked(address: &str, mark: u32, limit: Duration) -> io::Result<TcpStream> {
    let dial = async {
        let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
        for address in lookup_host(address).await? {
            let socket = marked(address.ip(), mark)?;
            match socket.connect(address).await {
                Ok(stream) => return Ok((stream, address.ip().is_loopback())),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    };
    within(limit, dial).await
}

/// Connects to `host:port` from a non-loopback source address, with a firewall mark if one is given. If the target is on
/// loopback, the socket is bound to `from`, another address of this host.
///
/// # Errors
/// Same as [`dial_marked`], or the target is on loopback and its address family differs from that of `from`.
pub async fn dial_as_other_host(
    address: &str,
    from: IpAddr,
    mark: Option<u32>,
    limit: Duration,
) -> io::Result<TcpStream> {
    let dial = async {
        let can_reach = |to: &SocketAddr| !to.ip().is_loopback() || to.is_ipv4() == from.is_ipv4();
        let to = lookup_host(address).await?.find(can_reach).ok_or_else(|| {
            io::Error::new(io::ErrorKind::AddrNotAvailable, format!("it can't be reached from {from}"))
        })?;
        let socket = mark.map_or_else(|| socket(to.ip()), |mark| marked(to.ip(), mark))?;
        if to.ip().is_loopback() {
            socket.bind(SocketAddr::new(from, 0))?;
        }
        Ok((socket.connect(to).await?, to.ip().is_loopback()))
    };
    within(limit, dial).await
}

/// Connects to `to`, an address of this host, so that the connection appears to come from the remote address `from`. The socket
/// carries the firewall mark `mark`.
///
/// # Errors
/// The connection fails, no source port is free (`AddrInUse`), or it takes longer than `limit` (`TimedOut`).
pub async fn dial_from(from: IpAddr, to: SocketAddr, mark: u32, limit: Duration) -> io::Result<TcpStream> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let dial = async {
        for _ in 0..SOURCE_PORT_TRIES_MAX {
            let port = SOURCE_PORT_MIN.saturating_add(NEXT.fetch_add(1, Relaxed) % SOURCE_PORTS);
            let socket = marked(from, mark)?;
            socket.set_reuseaddr(true)?;
            set_transparent(&SockRef::from(&socket), from)?;
            let connected = match socket.bind(SocketAddr::new(from, port)) {
                Ok(()) => socket.connect(to).await,
                Err(error) => Err(error),
            };
            match connected {
                Err(error) if is_taken(&error) => {}
                // Without the rules of the interception, the server's packets go to the real `from`, and its end is not seen here.
                other => return Ok((other?, false)),
            }
        }
        Err(io::Error::new(
            io::ErrorKind::AddrInUse,
            format!("no source port is free for a connection from {from}"),
        ))
    };
    within(limit, dial).await
}

/// Awaits `dial` with a timeout and sets the socket options. `dial` yields the connection and whether the remote end is on
/// loopback.
async fn within(
    limit: Duration,
    dial: impl Future<Output = io::Result<(TcpStream, bool)>>,
) -> io::Result<TcpStream> {
    let (stream, is_loopback) = connect_within(limit, dial).await?;
    prepare_dialed(&stream, is_loopback)?;
    Ok(stream)
}

fn marked(ip: IpAddr, mark: u32) -> io::Result<TcpSocket> {
    let socket = socket(ip)?;
    let result = SockRef::from(&socket).set_mark(mark);
    result.map_err(|error| explain_privilege("mark a connection", error))?;
    Ok(socket)
}

fn set_transparent(socket: &Socket, ip: IpAddr) -> io::Result<()> {
    let result = match ip {
        IpAddr::V4(_) => socket.set_ip_transparent_v4(true),
        IpAddr::V6(_) => socket.set_ip_transparent_v6(true),
    };
    result.map_err(|error| explain_privilege("use foreign addresses", error))
}

fn explain_privilege(purpose: &str, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            let message = format!("[intercept] needs CAP_NET_ADMIN to {purpose}: {error}");
            io::Error::new(error.kind(), message)
        }
        _ => error,
    }
}

fn socket(ip: IpAddr) -> io::Result<TcpSocket> {
    if ip.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

/// Returns the IPv4 or IPv6 wildcard address, which the interception listeners bind to.
#[must_use]
pub const fn unspecified(ipv6: bool) -> IpAddr {
    if ipv6 { IpAddr::V6(Ipv6Addr::UNSPECIFIED) } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) }
}

/// Returns the IPv4 or IPv6 loopback address, where redirected connections from the local server arrive.
#[must_use]
pub const fn loopback(ipv6: bool) -> IpAddr {
    if ipv6 { IpAddr::V6(Ipv6Addr::LOCALHOST) } else { IpAddr::V4(Ipv4Addr::LOCALHOST) }
}

/// Returns whether a `bind` or `connect` error means that the source port is already in use.
fn is_taken(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_families_listen_on_one_port() {
        let four = bind(SocketAddr::new(loopback(false), 0), false).unwrap();
        let port = four.local_addr().unwrap().port();
        let unspecified_6 = SocketAddr::new(unspecified(true), port);
        // Succeeds because the listener is for IPv6 only.
        let six = bind(unspecified_6, false).unwrap();
        assert_eq!(six.local_addr().unwrap(), unspecified_6);
    }

    #[test]
    fn an_address_in_use_is_named() {
        let first = bind(SocketAddr::new(loopback(false), 0), false).unwrap();
        let address = first.local_addr().unwrap();
        let error = bind(address, false).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().starts_with(&format!("cannot listen on {address}: ")), "{error}");
    }
}
