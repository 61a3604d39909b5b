//! A proxy between a driver and the servers, which can interrupt the driver at any request.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use anyhow::Result;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::Notify,
};

const REQUEST_BYTES_MAX: usize = 64 << 10;
/// Byte patterns that identify the commands to promote a successor, pause it for a year, and unpause it.
const PROMOTION: &[u8] = b"REPLICAOF\r\n$2\r\nNO\r\n";
const HOLD: &[u8] = b"31536000000\r\n";
const RELEASE: &[u8] = b"UNPAUSE\r\n";

/// What happens to the request at which the driver is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Lost,
    Delivered,
    /// Delivered to the server after this delay.
    Late(Duration),
    /// Delivered to the server, but no reply comes back on that connection.
    Unanswered,
}

/// Counts requests across all connections, and interrupts the driver at the chosen one.
#[derive(Default)]
pub struct Gate {
    seen: AtomicUsize,
    cut_at: AtomicUsize,
    /// Whether to drop the reply to the next promotion.
    cuts_promotion: AtomicBool,
    is_held: AtomicBool,
    fate: Mutex<Option<Fate>>,
    pub cut: Notify,
}

impl Gate {
    /// Interrupts the driver at request number `cut_at`, counting from now. Pass 0 to disable.
    pub fn set(&self, cut_at: usize, fate: Fate) {
        *self.fate.lock() = Some(fate);
        self.seen.store(0, SeqCst);
        self.cut_at.store(cut_at, SeqCst);
    }

    /// Drops the reply to the next command that makes a successor writable, so that the caller can't tell whether it took effect.
    pub fn cut_promotion(&self, is_wanted: bool) {
        self.cuts_promotion.store(is_wanted, SeqCst);
    }

    pub fn waits_for_promotion(&self) -> bool {
        self.cuts_promotion.load(SeqCst)
    }

    fn fate(&self, request: &[u8]) -> Option<Fate> {
        let has = |command: &[u8]| request.windows(command.len()).any(|part| part == command);
        let is_held = self.is_held.fetch_or(has(HOLD), SeqCst);
        let promotes =
            if is_held { has(RELEASE) && self.is_held.swap(false, SeqCst) } else { has(PROMOTION) };
        if promotes && self.cuts_promotion.swap(false, SeqCst) {
            return Some(Fate::Unanswered);
        }
        let at = self.cut_at.load(SeqCst);
        let seen = self.seen.fetch_add(1, SeqCst) + 1;
        if at == 0 || seen < at {
            return None;
        }
        // Later requests are lost with the driver.
        if seen == at { *self.fate.lock() } else { Some(Fate::Lost) }
    }
}

/// Starts a proxy in front of a server, and returns the proxy's port.
pub async fn start(store: u16, gate: Arc<Gate>) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((driver, _)) = listener.accept().await {
            let Ok(store) = TcpStream::connect(("127.0.0.1", store)).await else { continue };
            let ((from_driver, to_driver), (from_store, to_store)) =
                (driver.into_split(), store.into_split());
            let is_mute = Arc::new(AtomicBool::new(false));
            tokio::spawn(answer(from_store, to_driver, is_mute.clone()));
            tokio::spawn(pass(from_driver, to_store, gate.clone(), is_mute));
        }
    });
    Ok(port)
}

async fn answer(mut store: OwnedReadHalf, mut driver: OwnedWriteHalf, is_mute: Arc<AtomicBool>) {
    let mut answer = vec![0; REQUEST_BYTES_MAX];
    while let Ok(length @ 1..) = store.read(&mut answer).await {
        if !is_mute.load(SeqCst) && driver.write_all(&answer[..length]).await.is_err() {
            return;
        }
    }
}

async fn pass(
    mut driver: OwnedReadHalf,
    mut store: OwnedWriteHalf,
    gate: Arc<Gate>,
    is_mute: Arc<AtomicBool>,
) {
    let mut request = vec![0; REQUEST_BYTES_MAX];
    while let Ok(length @ 1..) = driver.read(&mut request).await {
        let request = &request[..length];
        match gate.fate(request) {
            None => {
                if store.write_all(request).await.is_err() {
                    return;
                }
            }
            Some(fate) => {
                if fate == Fate::Unanswered {
                    is_mute.store(true, SeqCst);
                }
                if matches!(fate, Fate::Delivered | Fate::Unanswered) {
                    let _ = store.write_all(request).await;
                }
                gate.cut.notify_one();
                if let Fate::Late(time) = fate {
                    tokio::time::sleep(time).await;
                    let _ = store.write_all(request).await;
                }
            }
        }
    }
}
