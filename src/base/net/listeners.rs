//! The process's listening sockets.
//!
//! Opening an address reuses an open socket if there is one, then tries the inherited sockets, and otherwise binds a new one. A
//! duplicate of each socket is kept here so that it can be passed to the next process. This preserves the kernel's accept queue,
//! so no connection is refused during a takeover.

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, TcpListener},
    os::fd::OwnedFd,
};

use parking_lot::Mutex;
use socket2::{Domain, SockRef, Socket, Type};

use super::set_tcp_options;

/// Listen backlog, large enough for all replicas of a large cluster to reconnect at once. The kernel caps it at
/// `net.core.somaxconn`.
pub(super) const BACKLOG_CONNECTIONS_MAX: i32 = 1024;

#[derive(Debug, Default)]
pub struct Listeners {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    inherited: Vec<TcpListener>,
    /// Open sockets, keyed by the requested address.
    open: BTreeMap<SocketAddr, TcpListener>,
}

impl Listeners {
    /// Creates a listener set that reuses the `inherited` sockets before binding new ones.
    ///
    /// # Errors
    /// An inherited socket is not in the listening state.
    pub fn new(inherited: Vec<TcpListener>) -> io::Result<Self> {
        for socket in &inherited {
            if !SockRef::from(socket).is_listener()? {
                let at = socket.local_addr()?;
                return Err(io::Error::other(format!("the inherited socket at {at} does not listen")));
            }
            socket.set_nonblocking(true)?;
        }
        Ok(Self { inner: Mutex::new(Inner { inherited, open: BTreeMap::new() }) })
    }

    /// Returns a non-blocking socket that listens on `address`.
    ///
    /// # Errors
    /// The address can't be bound. The error message includes the address.
    pub fn open(&self, address: SocketAddr) -> io::Result<TcpListener> {
        self.open_or(address, bind)
    }

    /// Like [`Self::open`], but calls `bind` if a new socket is needed.
    ///
    /// # Errors
    /// Same as [`Self::open`].
    pub fn open_or(
        &self,
        address: SocketAddr,
        bind: impl FnOnce(SocketAddr) -> io::Result<TcpListener>,
    ) -> io::Result<TcpListener> {
        let mut inner = self.inner.lock();
        if let Some(open) = inner.open.get(&address) {
            return open.try_clone();
        }
        let inherited =
            inner.inherited.iter().position(|socket| socket.local_addr().is_ok_and(|at| at == address));
        let socket = match inherited {
            Some(index) => inner.inherited.swap_remove(index),
            None => bind(address)?,
        };
        set_tcp_options(&socket)?;
        let accepting = socket.try_clone()?;
        inner.open.insert(address, socket);
        Ok(accepting)
    }

    /// Closes the duplicate of the listening socket that this set keeps for `address`. The kernel starts refusing connections
    /// once the caller has also closed the socket that [`Self::open`] returned.
    pub fn close(&self, address: SocketAddr) {
        self.inner.lock().open.remove(&address);
    }

    pub fn close_all(&self) {
        self.inner.lock().open.clear();
    }

    /// Closes the inherited sockets that no call to [`Self::open`] has claimed, and returns their addresses.
    pub fn close_unclaimed(&self) -> Vec<SocketAddr> {
        let unclaimed = std::mem::take(&mut self.inner.lock().inherited);
        unclaimed.iter().filter_map(|socket| socket.local_addr().ok()).collect()
    }

    /// Returns copies of all open sockets, for another process.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub fn copies(&self) -> io::Result<Vec<OwnedFd>> {
        self.inner.lock().open.values().map(|socket| Ok(socket.try_clone()?.into())).collect()
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let bound = || {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG_CONNECTIONS_MAX)?;
        Ok(socket.into())
    };
    bound().map_err(|error: io::Error| {
        io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use segue_lab::port;

    use super::{
        super::{Acceptor, prepare_accepted},
        *,
    };

    /// Listens on a port that the kernel won't reuse as an ephemeral port after the listener is closed.
    fn loopback() -> TcpListener {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port::free().unwrap())).unwrap()
    }

    #[test]
    fn an_inherited_socket_is_used_for_its_address() {
        let (wanted, other) = (loopback(), loopback());
        let (at, other_at) = (wanted.local_addr().unwrap(), other.local_addr().unwrap());
        // Connects before anyone accepts, so that the connection waits in the socket itself.
        let _early = TcpStream::connect(at).unwrap();
        let listeners = Listeners::new(vec![other, wanted]).unwrap();
        let opened = listeners.open(at).unwrap();
        let (early, _) = opened.accept().expect("the queue of the inherited socket is lost");
        let _late = TcpStream::connect(at).unwrap();
        let (late, _) = opened.accept().unwrap();
        let options =
            |stream: &TcpStream| (stream.nodelay().unwrap(), SockRef::from(stream).keepalive().unwrap());
        assert_eq!([options(&early), options(&late)], [(false, false), (true, true)]);
        prepare_accepted(&early).unwrap();
        assert_eq!(options(&early), (true, true));
        assert_eq!(listeners.close_unclaimed(), [other_at]);
        assert!(TcpStream::connect(other_at).is_err(), "the unclaimed socket still listens");
    }

    #[tokio::test]
    async fn every_accepted_connection_has_the_options_whenever_it_was_queued() {
        let inherited = loopback();
        let at = inherited.local_addr().unwrap();
        let mut dialers = vec![TcpStream::connect(at).unwrap(), TcpStream::connect(at).unwrap()];
        let listeners = Listeners::new(vec![inherited]).unwrap();
        let acceptor = Acceptor::new(listeners.open(at).unwrap()).unwrap();
        let accepts_with_options = async || {
            let (stream, _) = acceptor.accept().await.unwrap();
            stream.nodelay().unwrap() && SockRef::from(&stream).keepalive().unwrap()
        };
        assert!(accepts_with_options().await && accepts_with_options().await);
        // The acceptor finds the queue empty first, and no longer checks from then on.
        let dial = async { dialers.push(TcpStream::connect(at).unwrap()) };
        assert!(tokio::join!(biased; accepts_with_options(), dial).0);
    }

    #[test]
    fn an_address_is_opened_twice_and_refused_after_it_is_closed() {
        let listeners = Listeners::default();
        let at = loopback().local_addr().unwrap();
        let first = listeners.open(at).unwrap();
        let second = listeners.open(at).unwrap();
        drop(first);
        assert_eq!(listeners.copies().unwrap().len(), 1);
        assert!(TcpStream::connect(at).is_ok());
        listeners.close(at);
        assert!(TcpStream::connect(at).is_ok());
        drop(second);
        assert!(TcpStream::connect(at).is_err());
    }

    #[test]
    fn an_address_in_use_is_named() {
        let taken = loopback();
        let at = taken.local_addr().unwrap();
        let error = Listeners::default().open(at).unwrap_err();
        assert!(error.to_string().starts_with(&format!("cannot listen on {at}: ")), "{error}");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn a_socket_that_does_not_listen_is_refused() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let error = Listeners::new(vec![socket.into()]).unwrap_err();
        assert_eq!(error.to_string(), "the inherited socket at 0.0.0.0:0 does not listen");
    }
}
