//! Lists the addresses that any process in this network namespace is listening on.

use std::{io, net::SocketAddr};

use serde::{Deserialize, Serialize};

use crate::{
    procfs::{TcpState, tcp_sockets},
    tls::TlsOptions,
};

/// A port on which a server accepts clients, with what it takes to accept them in its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientPort {
    pub number: u16,
    pub tls: Option<TlsOptions>,
}

/// Returns the addresses of the listening TCP sockets.
///
/// # Errors
/// `/proc` can't be read.
pub fn addresses() -> io::Result<Vec<SocketAddr>> {
    Ok(tcp_sockets(TcpState::Listening)?.into_iter().map(|socket| socket.local).collect())
}

/// Returns whether a socket bound to `listener` would accept connections to `destination`.
#[must_use]
pub fn accepts(listener: SocketAddr, destination: SocketAddr) -> bool {
    let is_wildcard = listener.ip().is_unspecified() && listener.is_ipv4() == destination.is_ipv4();
    listener.port() == destination.port() && (is_wildcard || listener.ip() == destination.ip())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn listeners_are_found_and_connections_are_not() {
        for address in ["127.0.0.9:0", "[::1]:0"] {
            // A host may lack IPv6.
            let Ok(listener) = TcpListener::bind(address) else { continue };
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let found = addresses().unwrap();
            assert!(found.contains(&listener.local_addr().unwrap()), "{address}: {found:?}");
            assert!(!found.contains(&client.local_addr().unwrap()));
        }
    }

    #[test]
    fn a_wildcard_accepts_every_address_of_its_family() {
        let accepts = |listener: &str, to: &str| accepts(listener.parse().unwrap(), to.parse().unwrap());
        assert!(accepts("0.0.0.0:1", "10.0.0.1:1") && accepts("10.0.0.1:1", "10.0.0.1:1"));
        assert!(!accepts("10.0.0.1:1", "192.0.2.1:1") && !accepts("0.0.0.0:1", "10.0.0.1:2"));
        assert!(!accepts("[::]:1", "10.0.0.1:1"));
    }
}
