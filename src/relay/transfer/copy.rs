//! The fast path for bytes that need no translation: copies them at kernel speed with almost no memory.
//!
//! Connections have no buffers of their own. Bytes are read into a per-thread buffer and written out immediately. Only what the
//! receiver doesn't accept is kept, and reading stops until that has been written, so backpressure propagates end to end. Bulk
//! data is spliced inside the kernel, through a pipe that the connection borrows until the sender next pauses.
//!
//! Half-closes and resets are propagated to the other side.

use std::{
    cell::RefCell,
    future::poll_fn,
    io,
    net::Shutdown,
    pin::{Pin, pin},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Buf, Bytes};
use rustix::{
    io::Errno,
    net::{SendFlags, send},
};
use segue_base::net::pipes::{PipePool, PooledPipe};
use segue_core::Side;
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, Interest, ReadBuf},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    task::yield_now,
    time::timeout,
};

use crate::link::{EndReason, FLUSH_TIME_MAX, Link, admission::PRESSURE_READ_BYTES};

/// Size of the per-thread read buffer that connections share.
const SHARED_BYTES: usize = 64 << 10;
/// Number of consecutive reads, each filling at least half of the shared buffer, after which the traffic counts as a bulk
/// transfer.
const LARGE_READS: u8 = 2;
/// A bulk transfer is considered over once a wake-up yields fewer bytes than this.
const BULK_BYTES_MIN: usize = 16 << 10;
/// Maximum number of consecutive reads in one direction before yielding to other connections.
const READS_MAX: u32 = 32;

thread_local! {
    static SHARED: RefCell<Box<[u8]>> = RefCell::new(vec![0; SHARED_BYTES].into());
}

/// Data from one side that has been read but not yet forwarded when copying starts.
#[derive(Debug, Default)]
pub struct Unsent {
    pub bytes: Bytes,
    pub read_closed: bool,
}

/// Copies in both directions until both sides have closed, either side fails, or the link is told to stop. `streams` and `unsent`
/// are ordered dialer first, listener second.
pub async fn run(
    link: &Link,
    pipes: &PipePool,
    mut streams: [TcpStream; 2],
    unsent: [Unsent; 2],
) -> EndReason {
    let reason = copy_both(link, pipes, &mut streams, unsent).await;
    if let EndReason::Io(..) = reason {
        streams.iter().for_each(reset);
    }
    link.set_buffered(0);
    reason
}

/// Makes the socket send a TCP reset when it is closed, instead of an orderly shutdown.
pub fn reset(stream: &TcpStream) {
    // An error means that the stream is reset already.
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

async fn copy_both(
    link: &Link,
    pipes: &PipePool,
    streams: &mut [TcpStream; 2],
    unsent: [Unsent; 2],
) -> EndReason {
    let [dialer, listener] = streams;
    let (dialer_read, dialer_write) = dialer.split();
    let (listener_read, listener_write) = listener.split();
    let [from_dialer, from_listener] = unsent;
    let mut from_dialer = HalfDuplex::new(Side::Dialer, dialer_read, &listener_write, from_dialer);
    let mut from_listener = HalfDuplex::new(Side::Listener, listener_read, &dialer_write, from_listener);
    {
        let mut ended = pin!(link.end.cancelled());
        let mut errors = [pin!(broken(dialer_write.as_ref())), pin!(broken(listener_write.as_ref()))];
        let moved = poll_fn(|cx| {
            let one = from_dialer.poll(cx, link, pipes)?;
            let other = from_listener.poll(cx, link, pipes)?;
            link.set_buffered(from_dialer.buffered_bytes() + from_listener.buffered_bytes());
            if one.is_ready() && other.is_ready() {
                return Poll::Ready(Ok(EndReason::Closed));
            }
            if ended.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Ok(EndReason::Ended));
            }
            for (half, error) in [&mut from_dialer, &mut from_listener].into_iter().zip(&mut errors) {
                half.pass_close_on()?;
                // A direction that does not read would not notice a reset of its sender.
                if !half.reads()
                    && let Poll::Ready(error) = error.as_mut().poll(cx)
                {
                    return Poll::Ready(Err((half.from, error)));
                }
            }
            Poll::Pending
        });
        match moved.await {
            Ok(EndReason::Ended) => {}
            Ok(reason) => return reason,
            Err((side, error)) => return EndReason::Io(side, error),
        }
    }
    let flushed = poll_fn(|cx| {
        let one = from_dialer.poll_send(cx)?;
        let other = from_listener.poll_send(cx)?;
        if one.is_ready() && other.is_ready() { Poll::Ready(Ok(())) } else { Poll::Pending }
    });
    let _: Result<Result<(), CopyError>, _> = timeout(FLUSH_TIME_MAX, flushed).await;
    EndReason::Ended
}

/// Waits for an error on the socket and returns it.
pub async fn broken(stream: &TcpStream) -> io::Error {
    let reset = || io::ErrorKind::ConnectionReset.into();
    match stream.ready(Interest::ERROR).await {
        Ok(_) => stream.take_error().ok().flatten().unwrap_or_else(reset),
        Err(error) => error,
    }
}

pub type CopyError = (Side, io::Error);

struct HalfDuplex<'s, 'p> {
    from: Side,
    read: ReadHalf<'s>,
    /// The write half of the receiver's socket.
    write: &'s WriteHalf<'s>,
    /// Bytes that have been read but not yet written.
    leftover: Bytes,
    /// The pipe borrowed for a bulk transfer. Its content is sent after `leftover`.
    pipe: Option<PooledPipe<'p>>,
    large_reads: u8,
    /// Bytes read since the sender last paused.
    burst_bytes: usize,
    stage: FlowState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FlowState {
    Open,
    /// The sender has closed its side, but some of its bytes may not have been written yet.
    ReadClosed,
    /// The sender's close has been forwarded to the receiver.
    Closed,
}

impl<'s, 'p> HalfDuplex<'s, 'p> {
    fn new(from: Side, read: ReadHalf<'s>, write: &'s WriteHalf<'s>, unsent: Unsent) -> Self {
        let stage = if unsent.read_closed { FlowState::ReadClosed } else { FlowState::Open };
        let leftover = unsent.bytes;
        Self { from, read, write, leftover, pipe: None, large_reads: 0, burst_bytes: 0, stage }
    }

    /// Copies as much as possible. Returns `Ready` once the sender has closed and all its bytes have been written.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        link: &Link,
        pipes: &'p PipePool,
    ) -> Poll<Result<(), CopyError>> {
        for _ in 0..READS_MAX {
            ready!(self.poll_send(cx))?;
            if self.stage != FlowState::Open {
                return Poll::Ready(Ok(()));
            }
            let count = match self.poll_receive(cx, link, pipes) {
                Poll::Ready(count) => count?,
                Poll::Pending => {
                    self.pause();
                    return Poll::Pending;
                }
            };
            link.count_bytes(self.from, count as u64);
        }
        // `yield_now` wakes this task after the others that are ready; waking it directly would run it before them.
        pin!(yield_now()).poll(cx).map(Ok)
    }

    /// Writes the buffered bytes. Returns `Ready` once none are left.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CopyError>> {
        while self.buffered_bytes() > 0 {
            let to = self.write.as_ref();
            ready!(to.poll_write_ready(cx)).map_err(|error| self.write_error(error))?;
            let sent = match &mut self.pipe {
                Some(pipe) if self.leftover.is_empty() => {
                    to.try_io(Interest::WRITABLE, || pipe.drain(to)).map(drop)
                }
                _ => to.try_write(&self.leftover).map(|count| {
                    self.leftover.advance(count);
                    if self.leftover.is_empty() {
                        self.leftover = Bytes::new();
                    }
                }),
            };
            match sent {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => sent.map_err(|error| self.write_error(error))?,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Performs one read, and writes as much of the data as the receiver accepts. Must only be called when nothing is buffered.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        link: &Link,
        pipes: &'p PipePool,
    ) -> Poll<Result<usize, CopyError>> {
        // While the buffer budget is used up, no pipe is borrowed either.
        let read_bytes_max = if link.buffers.is_full() { PRESSURE_READ_BYTES } else { SHARED_BYTES };
        if self.large_reads >= LARGE_READS && self.pipe.is_none() && read_bytes_max == SHARED_BYTES {
            self.pipe = pipes.acquire();
        }
        let count = match &mut self.pipe {
            Some(pipe) => {
                let from = self.read.as_ref();
                loop {
                    ready!(from.poll_read_ready(cx)).map_err(|error| (self.from, error))?;
                    match from.try_io(Interest::READABLE, || pipe.fill(from)) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        filled => break filled.map_err(|error| (self.from, error))?,
                    }
                }
            }
            None => {
                ready!(SHARED.with_borrow_mut(|shared| self.poll_copy(cx, &mut shared[..read_bytes_max])))?
            }
        };
        self.burst_bytes = self.burst_bytes.saturating_add(count);
        if count == 0 {
            self.stage = FlowState::ReadClosed;
        }
        Poll::Ready(Ok(count))
    }

    fn poll_copy(&mut self, cx: &mut Context<'_>, shared: &mut [u8]) -> Poll<Result<usize, CopyError>> {
        ready!(self.read.as_ref().poll_read_ready(cx)).map_err(|error| (self.from, error))?;
        let has_closed = self.has_sender_closed();
        let mut buffer = ReadBuf::new(shared);
        ready!(Pin::new(&mut self.read).poll_read(cx, &mut buffer)).map_err(|error| (self.from, error))?;
        let is_large = buffer.remaining() <= SHARED_BYTES / 2;
        let bytes = buffer.filled();
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        self.large_reads = if is_large { self.large_reads.saturating_add(1) } else { 0 };
        // The last bytes wait for the FIN that follows at once, and share its packet.
        let flags = if has_closed { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
        // A receiver nearly always has room, so the runtime is not asked first. It is for what is left over.
        let sent = match send(self.write.as_ref(), bytes, flags) {
            Err(Errno::WOULDBLOCK | Errno::INTR) => 0,
            sent => sent.map_err(|error| self.write_error(error.into()))?,
        };
        if let Some(rest) = bytes.get(sent..).filter(|rest| !rest.is_empty()) {
            self.leftover = Bytes::copy_from_slice(rest);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    /// Returns whether the runtime has seen the sender's FIN, even if there are still unread bytes before it.
    fn has_sender_closed(&self) -> bool {
        let readiness =
            pin!(self.read.ready(Interest::READABLE)).poll(&mut Context::from_waker(Waker::noop()));
        matches!(readiness, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    /// Returns the pipe to the pool when the sender goes idle. After a short burst, bulk transfer detection also starts over.
    fn pause(&mut self) {
        self.pipe = None;
        if std::mem::take(&mut self.burst_bytes) < BULK_BYTES_MIN {
            self.large_reads = 0;
        }
    }

    fn reads(&self) -> bool {
        self.stage == FlowState::Open && self.buffered_bytes() == 0
    }

    /// Forwards the sender's half-close to the receiver, once, after the last byte has been written. If both sides have closed,
    /// dropping the link does this instead.
    fn pass_close_on(&mut self) -> Result<(), CopyError> {
        if self.stage != FlowState::ReadClosed || self.buffered_bytes() > 0 {
            return Ok(());
        }
        self.pipe = None;
        self.stage = FlowState::Closed;
        match SockRef::from(self.write.as_ref()).shutdown(Shutdown::Write) {
            // The receiver has closed both directions; the other one reports how.
            Err(error) if error.kind() != io::ErrorKind::NotConnected => Err(self.write_error(error)),
            _ => Ok(()),
        }
    }

    fn buffered_bytes(&self) -> usize {
        self.leftover.len() + self.pipe.as_ref().map_or(0, PooledPipe::buffered_bytes)
    }

    fn write_error(&self, error: io::Error) -> CopyError {
        (self.from.other(), error)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::link::admission::BufferBudget;

    /// Size limit for the copy future. It keeps an idle connection below 4 KiB, including heap overhead, two socket registrations
    /// and the rest of the link's task.
    const FUTURE_BYTES_MAX: usize = 1280;
    const BULK_BYTES: usize = 8 << 20;

    fn link() -> Link {
        let address = ([127, 0, 0, 1], 1).into();
        Link::new(
            1,
            address,
            address,
            String::new(),
            Arc::new(BufferBudget::new(1 << 30)),
            &CancellationToken::new(),
        )
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let far = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (far, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn the_future_of_an_idle_connection_is_small() {
        let ((_client, dialer), (listener, _store)) = (pair().await, pair().await);
        let (link, pipes) = (link(), PipePool::new(1));
        let future = run(&link, &pipes, [dialer, listener], Default::default());
        assert!(size_of_val(&future) <= FUTURE_BYTES_MAX, "{} bytes", size_of_val(&future));
    }

    /// Sends bulk data over `count` links concurrently. Returns the received bytes and the peak number of pipes in use.
    async fn bulk(pipes: &'static PipePool, count: usize) -> (Vec<Vec<u8>>, usize) {
        let mut received = tokio::task::JoinSet::new();
        for index in 0..count {
            let ((mut client, dialer), (listener, mut store)) = (pair().await, pair().await);
            tokio::spawn(async move {
                let unsent = Unsent { bytes: Bytes::from_static(b"first"), read_closed: false };
                run(&link(), pipes, [dialer, listener], [unsent, Unsent::default()]).await
            });
            tokio::spawn(async move {
                client.write_all(&vec![index as u8; BULK_BYTES]).await.unwrap();
                client.shutdown().await.unwrap();
                client.read_to_end(&mut Vec::new()).await.unwrap();
            });
            received.spawn(async move {
                let (mut got, mut piece, mut lent_max) = (Vec::new(), vec![0; 256 << 10], 0);
                loop {
                    let count = store.read(&mut piece).await.unwrap();
                    if count == 0 {
                        return (got, lent_max);
                    }
                    lent_max = lent_max.max(pipes.in_use());
                    got.extend_from_slice(&piece[..count]);
                }
            });
        }
        let all = received.join_all().await;
        let lent_max = all.iter().map(|(_, lent)| *lent).max().unwrap();
        (all.into_iter().map(|(got, _)| got).collect(), lent_max)
    }

    fn assert_whole(received: Vec<Vec<u8>>) {
        let mut indexes: Vec<u8> = received
            .into_iter()
            .map(|got| {
                let (first, rest) = got.split_at(5);
                assert_eq!((first, rest.len()), (&b"first"[..], BULK_BYTES));
                assert!(rest.iter().all(|byte| *byte == rest[0]), "bytes of two links are mixed");
                rest[0]
            })
            .collect();
        indexes.sort_unstable();
        let wanted: Vec<u8> = (0..indexes.len() as u8).collect();
        assert_eq!(indexes, wanted);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn bulk_data_borrows_pipes_and_returns_them() {
        static PIPES: PipePool = PipePool::new(8);
        let (received, lent_max) = bulk(&PIPES, 2).await;
        assert_whole(received);
        assert!((1..=2).contains(&lent_max), "{lent_max} pipes in use by 2 links");
        assert_eq!(PIPES.in_use(), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn bytes_are_copied_when_no_pipe_is_free() {
        static ONE: PipePool = PipePool::new(1);
        let (received, lent_max) = bulk(&ONE, 4).await;
        assert_whole(received);
        assert!(lent_max <= 1, "{lent_max} pipes in use");
        static NONE: PipePool = PipePool::new(0);
        assert_whole(bulk(&NONE, 2).await.0);
    }

    #[tokio::test]
    async fn an_ended_link_sends_its_last_bytes() {
        let ((mut client, dialer), (listener, mut store)) = (pair().await, pair().await);
        let link = link();
        let unsent = Unsent { bytes: Bytes::from(vec![1; 100_000]), read_closed: false };
        link.end.cancel();
        let pipes = PipePool::new(1);
        let reason = run(&link, &pipes, [dialer, listener], [Unsent::default(), unsent]).await;
        assert!(matches!(reason, EndReason::Ended), "{reason:?}");
        let mut got = Vec::new();
        client.read_to_end(&mut got).await.unwrap();
        assert_eq!(got.len(), 100_000);
        assert_eq!(store.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_reset_is_reported_with_its_side() {
        let ((client, dialer), (listener, _store)) = (pair().await, pair().await);
        reset(&client);
        drop(client);
        let (link, pipes) = (link(), PipePool::new(1));
        let reason = run(&link, &pipes, [dialer, listener], Default::default()).await;
        assert!(matches!(reason, EndReason::Io(Side::Dialer, _)), "{reason:?}");
    }
}
