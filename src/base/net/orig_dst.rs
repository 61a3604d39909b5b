//! Original destinations of connections that the kernel handed it over.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use socket2::SockRef;
use tokio::net::TcpStream;

/// ENOENT, the kernel's answer for a connection that it does not track, and so has not redirected.
const NOT_TRACKED: i32 = 2;

/// Returns the original destination of a redirected connection, from `SO_ORIGINAL_DST` (IPv4) or `IP6T_SO_ORIGINAL_DST`
/// (IPv6). Returns `None` if the kernel does not track the connection, and the local address if it was not redirected.
///
/// # Errors
/// The system can't tell.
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
