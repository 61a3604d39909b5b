//! Accepts connections up to a limit. At the limit, a new connection evicts the one that has been idle longest.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// Delay after a failed `accept`, which usually means that the process has run out of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// A listening socket.
pub trait Listener: Sync {
    type Stream;

    /// Waits for the next connection.
    fn next(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn next(&self) -> io::Result<TcpStream> {
        self.accept().await.map(|(stream, _)| stream)
    }
}

/// Eviction order of an idle connection: whether it has ever sent a request, and a sequence number for when it went idle.
/// Connections that never sent a request are evicted first, oldest first.
type Silence = (bool, u64);

/// A server's limited pool of connection slots.
pub struct Places {
    permits: Arc<Semaphore>,
    silent: Mutex<BTreeMap<Silence, CancellationToken>>,
    silences: AtomicU64,
}

/// A connection's slot, which is released on drop.
pub struct Place {
    places: Arc<Places>,
    silence: Mutex<Silence>,
    is_needed: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    #[must_use]
    pub fn new(count: usize) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(count));
        Arc::new(Self { permits, silent: Mutex::default(), silences: AtomicU64::new(0) })
    }

    /// Accepts the next connection and returns it with its slot, or returns `None` once `stop` is cancelled. Waits if all slots
    /// are taken and no connection is idle. `server` describes the listener in log messages, for example "an admin".
    pub async fn accept<L: Listener>(
        self: &Arc<Self>,
        listener: &L,
        stop: &CancellationToken,
        server: &str,
    ) -> Option<(L::Stream, Place)> {
        let accept = async {
            loop {
                match listener.next().await {
                    Ok(stream) => return Some((stream, self.take().await?)),
                    Err(error) => {
                        tracing::warn!("cannot accept {server} connection: {error}");
                        sleep(ACCEPT_RETRY).await;
                    }
                }
            }
        };
        tokio::select! {
            () = stop.cancelled() => None,
            accepted = accept => accepted,
        }
    }

    async fn take(self: &Arc<Self>) -> Option<Place> {
        if self.permits.available_permits() == 0
            && let Some((_, is_needed)) = self.silent().pop_first()
        {
            is_needed.cancel();
        }
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        let silence = (false, self.silences.fetch_add(1, Relaxed));
        let is_needed = CancellationToken::new();
        self.silent().insert(silence, is_needed.clone());
        Some(Place { places: self.clone(), silence: Mutex::new(silence), is_needed, _permit: permit })
    }

    fn silent(&self) -> MutexGuard<'_, BTreeMap<Silence, CancellationToken>> {
        self.silent.lock()
    }
}

impl Place {
    /// Awaits `answer`, the future that handles a fully received request, and protects this connection from eviction until it
    /// completes.
    pub async fn answer<T>(&self, answer: impl Future<Output = T>) -> T {
        self.places.silent().remove(&self.silence());
        let answer = answer.await;
        let silence = (true, self.places.silences.fetch_add(1, Relaxed));
        *self.silence() = silence;
        self.places.silent().insert(silence, self.is_needed.clone());
        answer
    }

    /// Waits until this connection is evicted to make room for a new one.
    pub async fn needed(&self) {
        self.is_needed.cancelled().await;
    }

    fn silence(&self) -> MutexGuard<'_, Silence> {
        self.silence.lock()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let silence = *self.silence();
        self.places.silent().remove(&silence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_longest_silence_ends_first_and_never_an_answer() {
        let places = Places::new(3);
        let take = || async { places.take().await.unwrap() };
        let (one, two, three) = (take().await, take().await, take().await);
        one.answer(async {}).await;
        let is_needed = |place: &Place| place.is_needed.is_cancelled();
        let four = tokio::spawn({
            let places = places.clone();
            async move { places.take().await }
        });
        two.needed().await;
        assert!(!is_needed(&one) && !is_needed(&three));
        drop(two);
        let four = four.await.unwrap().unwrap();
        // All others are silent for a shorter time, or have sent a request.
        let waits = three.answer(four.answer(async {
            tokio::select! {
                _ = places.take() => panic!("there were four places"),
                () = one.needed() => {}
            }
        }));
        waits.await;
        assert!(!is_needed(&three) && !is_needed(&four));
    }
}
