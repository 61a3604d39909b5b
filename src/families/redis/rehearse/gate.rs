//! The gate: a proxy between the live server and the reference server that can pause the replication stream.
//!
//! The live server doesn't notice when the gate is closed, because the gate keeps reading and buffers the stream. The replica's
//! acknowledgements are always forwarded.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::BytesMut;
use segue_base::{
    net,
    tls::{Stream, handshake},
};
use segue_config::StoreAddress;
use segue_store::driver::ConnectOptions;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;

/// Maximum number of bytes buffered while the replication stream is paused. When it is reached, the stream resumes automatically.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Maximum number of bytes buffered while the replication stream is flowing. When it is reached, reading from the live server
/// stops until the reference server catches up.
const PASSING_BYTES_MAX: usize = 256 << 10;
const READ_BYTES: usize = 64 << 10;
const POLL_PERIOD: Duration = Duration::from_millis(20);

pub struct Gate {
    pub address: StoreAddress,
    shared: Arc<Shared>,
    _accepting: AbortOnDropHandle<()>,
}

struct Shared {
    is_closed: watch::Sender<bool>,
    /// Number of bytes read from the live server so far.
    received: AtomicU64,
    held: AtomicUsize,
}

impl Gate {
    /// Listens on a loopback port and proxies every incoming connection to the live server.
    pub async fn open(live: &ConnectOptions) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address: SocketAddr = listener.local_addr()?;
        let shared = Arc::new(Shared {
            is_closed: watch::Sender::new(false),
            received: AtomicU64::new(0),
            held: AtomicUsize::new(0),
        });
        let accepting = tokio::spawn(accept(listener, live.clone(), shared.clone()));
        Ok(Self { address: address.into(), shared, _accepting: AbortOnDropHandle::new(accepting) })
    }

    pub fn close(&self) {
        self.shared.is_closed.send_replace(true);
    }

    /// Resumes the replication stream, and waits until most of the buffered data has been sent to the reference server.
    pub async fn release(&self) {
        self.shared.is_closed.send_replace(false);
        while self.shared.held.load(Ordering::Relaxed) >= PASSING_BYTES_MAX {
            sleep(POLL_PERIOD).await;
        }
    }

    pub fn is_closed(&self) -> bool {
        *self.shared.is_closed.borrow()
    }

    /// Returns whether the replication buffer is at least half full, in which case the paused stream should be resumed soon.
    pub fn is_filling(&self) -> bool {
        self.shared.held.load(Ordering::Relaxed) >= HELD_BYTES_MAX / 2
    }

    /// Returns the number of bytes that the live server has sent.
    pub fn received(&self) -> u64 {
        self.shared.received.load(Ordering::Relaxed)
    }
}

async fn accept(listener: TcpListener, live: ConnectOptions, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((replica, _)) => {
                    let live = live.clone();
                    let shared = shared.clone();
                    // A replica whose connection ends connects again, and reports that it is not in sync.
                    connections.spawn(async move { connect(replica, &live, &shared).await.is_ok() });
                }
                Err(_) => sleep(POLL_PERIOD).await,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connect(replica: TcpStream, live: &ConnectOptions, shared: &Shared) -> io::Result<()> {
    let tcp = net::dial_with(&live.address.to_string(), live.mark, live.limit).await?;
    let stream = match &live.keys {
        Some(keys) => {
            handshake::connect(keys, live.address.host(), tcp, live.limit).await.map_err(io::Error::other)?
        }
        None => Stream::Plain(tcp),
    };
    let (from_live, mut to_live) = tokio::io::split(stream.into_parts().0);
    let (mut from_replica, to_replica) = replica.into_split();
    tokio::select! {
        ended = pass(from_live, to_replica, shared) => ended,
        ended = tokio::io::copy(&mut from_replica, &mut to_live) => ended.map(drop),
    }
}

/// Forwards the live server's replication stream to the reference server, buffering it while replication is paused.
async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    shared: &Shared,
) -> io::Result<()> {
    let mut gate = shared.is_closed.subscribe();
    let mut read = vec![0; READ_BYTES];
    let mut held = BytesMut::new();
    loop {
        let is_closed = *gate.borrow_and_update();
        if is_closed && held.len() >= HELD_BYTES_MAX {
            shared.is_closed.send_replace(false);
            continue;
        }
        let kept_max = if is_closed { HELD_BYTES_MAX } else { PASSING_BYTES_MAX };
        tokio::select! {
            count = from.read(&mut read), if held.len() < kept_max => {
                let received = read.get(..count?).unwrap_or_default();
                if received.is_empty() {
                    return to.write_all(&held).await;
                }
                held.extend_from_slice(received);
                shared.received.fetch_add(received.len() as u64, Ordering::Relaxed);
            }
            written = to.write_buf(&mut held), if !is_closed && !held.is_empty() => {
                written?;
            }
            _ = gate.changed() => {}
        }
        shared.held.store(held.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{DuplexStream, duplex},
        task::JoinHandle,
    };

    use super::*;

    /// Starts a closed gate between two in-memory pipes with a capacity of `bytes` each. Returns the gate's state, the live
    /// server's end, the reference server's end, and the forwarding task.
    fn closed(bytes: usize) -> (Arc<Shared>, DuplexStream, DuplexStream, JoinHandle<io::Result<()>>) {
        let is_closed = watch::Sender::new(true);
        let shared = Arc::new(Shared { is_closed, received: AtomicU64::new(0), held: AtomicUsize::new(0) });
        let ((live, from), (to, reference)) = (duplex(bytes), duplex(bytes));
        let passing = tokio::spawn({
            let shared = shared.clone();
            async move { pass(from, to, &shared).await }
        });
        (shared, live, reference, passing)
    }

    #[tokio::test]
    async fn a_closed_gate_reads_on_and_passes_nothing() {
        let (shared, mut live, mut reference, passing) = closed(1 << 10);
        // Far more than the pipes hold, so the gate must have read it.
        live.write_all(&vec![7; PASSING_BYTES_MAX]).await.unwrap();
        let nothing = tokio::time::timeout(Duration::from_millis(50), reference.read_u8()).await;
        assert!(nothing.is_err());
        shared.is_closed.send_replace(false);
        let mut all = vec![0; PASSING_BYTES_MAX];
        reference.read_exact(&mut all).await.unwrap();
        assert!(all.iter().all(|byte| *byte == 7));
        drop(live);
        passing.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn a_full_gate_opens() {
        let (shared, mut live, mut reference, passing) = closed(1 << 20);
        let writing = tokio::spawn(async move { live.write_all(&vec![7; HELD_BYTES_MAX]).await });
        assert_eq!(reference.read_u8().await.unwrap(), 7);
        assert!(!*shared.is_closed.borrow());
        let mut rest = vec![0; HELD_BYTES_MAX - 1];
        reference.read_exact(&mut rest).await.unwrap();
        writing.await.unwrap().unwrap();
        passing.await.unwrap().unwrap();
    }
}
