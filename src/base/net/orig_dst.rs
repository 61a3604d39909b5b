//! Looks up the original destination of connections that the kernel redirected to the sidecar.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use socket2::SockRef;
use tokio::net::TcpStream;

/// ENOENT, which the kernel returns for a connection that conntrack doesn't track and that therefore wasn't redirected.
const NOT_TRACKED: i32 = 2;

/// Returns the original destination of a redirected connection, from `SO_ORIGINAL_DST` (IPv4) or `IP6T_SO_ORIGINAL_DST` (IPv6).
/// Returns `None` if the kernel does not track the connection, and the local address if it was not redirected.
///
/// # Errors
/// The socket option or the local address can't be read.
pub fn original_destination(stream: &TcpStream) -> io::Result<Option<SocketAddr>> {
    let socket = SockRef::from(stream);
    let found = match stream.local_addr()?.ip() {
        IpAddr::V4(_) => socket.original_dst_v4(),
        IpAddr::V6(_) => socket.original_dst_v6(),
    };
    match found {
        Ok(address) => Ok(address.as_socket()),
        Err(error) if error.raw_os_error() == Some(NOT_TRACKED) => Ok(None),
        Err(error) => Err(error),
    }
}
