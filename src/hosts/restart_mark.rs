//! Lets other processes of this host see that an upgrade is restarting the server on a port, however that server is managed.
//!
//! The mark is an abstract Unix socket. It needs no privileges, has the same scope as the port, and disappears with its process.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
};

/// The mark lasts until this is dropped.
pub struct RestartMark {
    _socket: UnixDatagram,
}

impl RestartMark {
    /// # Errors
    /// Another process has marked this port.
    pub fn set(port: u16) -> io::Result<Self> {
        Ok(Self { _socket: UnixDatagram::bind_addr(&address(port)?)? })
    }

    #[must_use]
    pub fn is_set(port: u16) -> bool {
        let connect = || UnixDatagram::unbound()?.connect_addr(&address(port)?);
        connect().is_ok()
    }
}

fn address(port: u16) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("segue-restarts-{port}"))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_mark_is_for_one_port() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [marked, other] = listeners.each_ref().map(|listener| listener.local_addr().unwrap().port());
        let _mark = RestartMark::set(marked).unwrap();
        assert!(RestartMark::is_set(marked) && !RestartMark::is_set(other));
    }
}
