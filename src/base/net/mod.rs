//! TCP sockets, and the pipes between them.
//!
//! | module | content |
//! |---|---|
//! | here | outgoing connections and common socket options |
//! | [`listeners`] | listening sockets |
//! | [`listening`] | addresses that other processes are listening on |
//! | [`inherit`] | listening sockets from the service manager or the previous sidecar |
//! | [`accept`] | accepts connections up to a limit |
//! | [`unix`] | listening Unix sockets |
//! | [`rlimit`] | the open file limit |
//! | [`pipes`] | pipes that move bytes between sockets inside the kernel |
//! | [`orig_dst`], [`transparent`] | sockets for intercepted connections |

pub mod accept;
pub mod inherit;
pub mod listeners;
pub mod listening;
pub mod orig_dst;
pub mod pipes;
pub mod rlimit;
pub mod transparent;
pub mod unix;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket},
    os::fd::{AsFd, OwnedFd},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use rustix::{
    io::Errno,
    net::{SocketFlags, acceptfrom_with},
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{io::Interest, net::TcpStream};

pub use listeners::Listeners;

#[doc(hidden)]
pub use crate::legacy::net::*;

/// Idle time before the first keepalive probe. A dead peer is detected after about 60 s: this idle time plus three probes, 10 s
/// apart.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_PROBES_MAX: u32 = 3;

/// Returns the source address that this host would use to reach `to`. No packet is sent.
///
/// # Errors
/// There is no route.
pub fn source_ip(to: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

/// Returns whether the kernel routes an address to this host. No packet is sent.
#[doc(hidden)]
#[must_use]
pub fn is_own_ip(ip: IpAddr) -> bool {
    const DISCARD_PORT: u16 = 9;
    source_ip(SocketAddr::new(ip, DISCARD_PORT)).is_ok_and(|from| from == ip)
}

/// Converts an IPv4-mapped address, which is how a dual-stack socket reports IPv4, to its IPv4 form.
#[doc(hidden)]
#[must_use]
pub const fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Connects to `host:port`.
///
/// # Errors
/// The connection fails, or takes longer than `limit` (`TimedOut`).
pub async fn dial(address: &str, limit: Duration) -> io::Result<TcpStream> {
    let stream = connect_within(limit, TcpStream::connect(address)).await?;
    prepare_dialed(&stream, address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback()))?;
    Ok(stream)
}

/// Returns whether a connection error suggests a firewall or an unreachable host, rather than a closed port.
#[must_use]
pub fn is_blocked(error: &io::Error) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, PermissionDenied, TimedOut};
    matches!(error.kind(), TimedOut | HostUnreachable | NetworkUnreachable | PermissionDenied)
}

/// Sets the socket options for an outgoing connection.
fn prepare_dialed(stream: &TcpStream, is_loopback: bool) -> io::Result<()> {
    // A peer on loopback can't vanish unnoticed, and keepalive costs four system calls.
    if is_loopback { stream.set_nodelay(true) } else { set_tcp_options(stream) }
}

async fn connect_within<T>(limit: Duration, connect: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = async {
        // A connection within this host is there after one turn of the runtime, and a timer costs two system calls.
        tokio::task::yield_now().await;
        tokio::time::sleep(limit).await;
    };
    tokio::select! {
        biased;
        stream = connect => stream,
        () = timed_out => Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {limit:?}"))),
    }
}

/// Connects to `host:port`, with a firewall mark if one is given.
///
/// # Errors
/// Same as [`dial`], or the process lacks CAP_NET_ADMIN to set the mark.
pub async fn dial_with(address: &str, mark: Option<u32>, limit: Duration) -> io::Result<TcpStream> {
    match mark {
        None => dial(address, limit).await,
        Some(mark) => transparent::dial_marked(address, mark, limit).await,
    }
}

/// A listener whose accepted connections are not yet registered with a runtime, so they can be handed to any thread cheaply.
pub struct Acceptor {
    listener: TcpStream,
    /// Whether the listener has the TCP options and its queue has been empty once. Every later connection inherits them, so it
    /// needs no system call to check.
    passes_options_on: AtomicBool,
}

impl Acceptor {
    /// Registers the listener with the current runtime.
    ///
    /// # Errors
    /// The runtime can't register the socket.
    pub fn new(listener: TcpListener) -> io::Result<Self> {
        // Tokio tells when a stream is readable, but its listener only accepts by itself.
        let listener = TcpStream::from_std(OwnedFd::from(listener).into())?;
        Ok(Self { listener, passes_options_on: AtomicBool::new(false) })
    }

    /// Accepts a connection and returns it in non-blocking mode, with the dialer's address. It has the options of
    /// [`set_tcp_options`].
    ///
    /// # Errors
    /// The `accept` system call fails, or an option can't be set.
    pub async fn accept(&self) -> io::Result<(std::net::TcpStream, SocketAddr)> {
        self.listener.async_io(Interest::READABLE, || self.try_accept()).await
    }

    fn try_accept(&self) -> io::Result<(std::net::TcpStream, SocketAddr)> {
        let inherits_options = self.passes_options_on.load(Relaxed);
        let accepted = acceptfrom_with(&self.listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC);
        if !inherits_options && matches!(accepted, Err(Errno::WOULDBLOCK)) {
            self.passes_options_on.store(SockRef::from(&self.listener).keepalive()?, Relaxed);
        }
        let (socket, from) = accepted?;
        if !inherits_options {
            prepare_accepted(&socket)?;
        }
        Ok((socket.into(), from.ok_or(io::ErrorKind::NotConnected)?.try_into()?))
    }
}

/// Enables `TCP_NODELAY`, and TCP keepalive to detect dead peers.
///
/// # Errors
/// A socket option can't be set.
pub fn set_tcp_options(socket: &impl AsFd) -> io::Result<()> {
    let socket = SockRef::from(socket);
    socket.set_tcp_nodelay(true)?;
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES_MAX);
    socket.set_tcp_keepalive(&keepalive)
}

/// Applies [`set_tcp_options`] to an accepted connection, unless it inherited the options from its listener. They are missing if
/// the connection was already queued on an inherited socket.
///
/// # Errors
/// A socket option can't be set.
pub fn prepare_accepted(socket: &impl AsFd) -> io::Result<()> {
    if SockRef::from(socket).keepalive()? { Ok(()) } else { set_tcp_options(socket) }
}
