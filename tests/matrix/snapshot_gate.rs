//! A proxy that stalls a snapshot, so that a test can act in the middle of the transfer.

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use anyhow::{Context, Result};
use parking_lot::{Condvar, Mutex};
use redis::Connection;
use segue_lab::{child::wait_for, command};
use socket2::SockRef;

use crate::cluster::SYNC_TIME_MAX;

/// Number of bytes that a connection may transfer before it is assumed to be carrying the snapshot.
const PASSED_BYTES_MAX: usize = 256 << 10;
/// Size of the proxy's receive buffer. It is small, so that the rest of the snapshot waits in the sidecar and the
/// master.
const RECEIVED_BYTES_MAX: usize = 64 << 10;
/// Number of large values to create. Together they exceed all the buffers between master and replica.
const KEYS: u32 = 400;
const VALUE_BYTES: u32 = 100_000;

/// A TCP proxy that stalls a snapshot transfer until the gate is opened.
pub struct SnapshotGate {
    pub port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    position: Mutex<Position>,
    opened: Condvar,
}

#[derive(Default)]
struct Position {
    is_open: bool,
    holds: bool,
}

impl SnapshotGate {
    /// Starts the proxy with the gate closed. Each connection's threads exit when it closes, but the accept thread runs until the
    /// process exits.
    pub fn start(to: u16) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(State::default());
        let shared = state.clone();
        thread::spawn(move || {
            for dialer in listener.incoming().flatten() {
                let Ok(listener) = TcpStream::connect(("127.0.0.1", to)) else { continue };
                let state = shared.clone();
                thread::spawn(move || pass(&dialer, &listener, &state));
            }
        });
        Ok(Self { port, state })
    }

    /// Fills a master with enough data that its snapshot can't fit in the intermediate buffers.
    pub fn fill(master: &mut Connection) -> Result<()> {
        command!("CONFIG", "SET", "rdbcompression", "no").exec(master)?;
        Ok(command!("DEBUG", "POPULATE", KEYS, "held", VALUE_BYTES).exec(master)?)
    }

    /// Waits until a snapshot is stalled. It stays stalled until [`Self::open`] is called.
    pub fn await_held(&self) -> Result<()> {
        wait_for(SYNC_TIME_MAX, || Ok(self.state.position().holds.then_some(())))?
            .context("no snapshot reached the proxy")
    }

    pub fn open(&self) {
        self.state.position().is_open = true;
        self.state.opened.notify_all();
    }
}

impl Drop for SnapshotGate {
    fn drop(&mut self) {
        self.open();
    }
}

impl State {
    fn position(&self) -> parking_lot::MutexGuard<'_, Position> {
        self.position.lock()
    }

    fn wait(&self) {
        let mut position = self.position();
        position.holds = true;
        self.opened.wait_while(&mut position, |position| !position.is_open);
    }
}

/// Copies bytes in both directions until either side closes or fails.
fn pass(mut dialer: &TcpStream, mut listener: &TcpStream, state: &State) {
    let _ = SockRef::from(listener).set_recv_buffer_size(RECEIVED_BYTES_MAX);
    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = std::io::copy(&mut &*dialer, &mut &*listener);
            let _ = listener.shutdown(Shutdown::Write);
        });
        let (mut passed, mut piece) = (0, vec![0; RECEIVED_BYTES_MAX]);
        while let Ok(count @ 1..) = listener.read(&mut piece) {
            passed += count;
            if passed > PASSED_BYTES_MAX {
                state.wait();
            }
            if dialer.write_all(&piece[..count]).is_err() {
                break;
            }
        }
        let _ = dialer.shutdown(Shutdown::Both);
        let _ = listener.shutdown(Shutdown::Both);
    });
}
