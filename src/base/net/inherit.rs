//! Inherits listening sockets from another process: the service manager or the previous sidecar.
//!
//! systemd passes sockets by socket activation (sd_listen_fds(3)): process `LISTEN_PID` receives `LISTEN_FDS` file descriptors,
//! starting at 3.
//!
//! A sidecar passes them to its successor over a Unix stream socket. It first sends the socket count as a big-endian u16, then
//! one-byte messages ([`CARRIER`]) that each carry up to [`SOCKETS_PER_MESSAGE_MAX`] sockets as `SCM_RIGHTS` (unix(7)).

use std::{
    io::{self, IoSlice, IoSliceMut, Read, Write},
    mem::MaybeUninit,
    net::TcpListener,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
};

use listenfd::ListenFd;
use rustix::{
    io::retry_on_intr,
    net::{
        RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
        SendFlags, recvmsg, sendmsg,
    },
};

/// Maximum number of sockets per message. The kernel allows up to 253 (`SCM_MAX_FD`), but older sidecar releases can only receive
/// 64.
const SOCKETS_PER_MESSAGE_MAX: usize = 64;
/// Dummy payload for messages that pass sockets, since a message can't be empty.
const CARRIER: u8 = b'S';

/// Returns the sockets that the service manager passed.
///
/// # Errors
/// A file descriptor is not a TCP socket.
pub fn from_service_manager(mut passed: ListenFd) -> io::Result<Vec<TcpListener>> {
    (0..passed.len()).filter_map(|index| passed.take_tcp_listener(index).transpose()).collect()
}

/// Sends duplicates of the sockets to the successor sidecar.
///
/// # Errors
/// The other process has exited, or does not read before the stream times out.
pub fn send(mut to: &UnixStream, sockets: &[OwnedFd]) -> io::Result<()> {
    let count = u16::try_from(sockets.len()).map_err(|_| io::Error::other("more than 65535 listeners"))?;
    to.write_all(&count.to_be_bytes())?;
    for message in sockets.chunks(SOCKETS_PER_MESSAGE_MAX) {
        let borrowed: Vec<_> = message.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKETS_PER_MESSAGE_MAX))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !control.push(SendAncillaryMessage::ScmRights(&borrowed)) {
            return Err(io::Error::other("too many sockets for one message"));
        }
        let carrier = [IoSlice::new(&[CARRIER])];
        retry_on_intr(|| sendmsg(to, &carrier, &mut control, SendFlags::NOSIGNAL))?;
    }
    Ok(())
}

/// Receives the sockets that the previous sidecar sends with [`send`].
///
/// # Errors
/// The other process has exited, or sends unexpected data.
pub fn receive(mut from: &UnixStream) -> io::Result<Vec<TcpListener>> {
    let mut count = [0; 2];
    from.read_exact(&mut count)?;
    let count = usize::from(u16::from_be_bytes(count));
    let mut sockets = Vec::new();
    while sockets.len() < count {
        let before = sockets.len();
        let mut carrier = [0];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(SOCKETS_PER_MESSAGE_MAX))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        retry_on_intr(|| {
            recvmsg(from, &mut [IoSliceMut::new(&mut carrier)], &mut control, RecvFlags::CMSG_CLOEXEC)
        })?;
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(received) = message {
                sockets.extend(received.map(TcpListener::from));
            }
        }
        if sockets.len() == before || carrier != [CARRIER] {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("only {before} of {count} listening sockets arrived"),
            ));
        }
    }
    Ok(sockets)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    fn listeners(count: usize) -> Vec<TcpListener> {
        (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()).collect()
    }

    #[test]
    fn all_sockets_arrive_in_order() {
        for count in [0, 1, SOCKETS_PER_MESSAGE_MAX, SOCKETS_PER_MESSAGE_MAX + 1, 150] {
            let (ours, theirs) = UnixStream::pair().unwrap();
            let sockets = listeners(count);
            let addresses: Vec<_> = sockets.iter().map(|socket| socket.local_addr().unwrap()).collect();
            let early = addresses.first().map(|address| TcpStream::connect(address).unwrap());
            let copies: Vec<OwnedFd> = sockets.into_iter().map(Into::into).collect();
            send(&ours, &copies).unwrap();
            drop(copies);
            let received = receive(&theirs).unwrap();
            let received_addresses: Vec<_> =
                received.iter().map(|socket| socket.local_addr().unwrap()).collect();
            assert_eq!(received_addresses, addresses);
            if early.is_some() {
                received[0].accept().unwrap();
            }
        }
    }

    #[test]
    fn fewer_sockets_than_announced_are_an_error() {
        let (mut ours, theirs) = UnixStream::pair().unwrap();
        ours.write_all(&3_u16.to_be_bytes()).unwrap();
        // Another program would send the bytes without sockets.
        ours.write_all(b"SSS").unwrap();
        assert_eq!(receive(&theirs).unwrap_err().to_string(), "only 0 of 3 listening sockets arrived");
        let (ours, theirs) = UnixStream::pair().unwrap();
        drop(ours);
        assert_eq!(receive(&theirs).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
