//! Copies bytes that need no translation when either side uses TLS, decrypting and encrypting them one record at a time.
//!
//! As in [`copy`], an idle connection has no buffer, reading stops until the receiver has accepted the previous read, and closes
//! and resets are propagated. A slow receiver ties up one record here, plus 64 KiB of encrypted records in its TLS connection.

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes};
use segue_base::tls::{
    Stream,
    stream::{Duplex, RECORD_BYTES_MAX, poll_read_record},
};
use segue_core::Side;
use tokio::{io::ReadBuf, net::TcpStream, task::yield_now, time::timeout};

use super::copy::{self, CopyError, Unsent};
use crate::link::{EndReason, FLUSH_TIME_MAX, Link, admission::PRESSURE_READ_BYTES};

/// Maximum number of consecutive reads in one direction before yielding to other connections.
const READS_MAX: u32 = 32;

/// Copies in both directions, like [`copy::run`], for links with TLS on either side.
pub async fn run(link: &Link, streams: [Stream; 2], unsent: [Unsent; 2]) -> EndReason {
    let [dialer, listener] = streams.map(Stream::into_parts);
    let sockets = [dialer.1, listener.1];
    let reason = copy_both(link, [dialer.0, listener.0], &sockets, unsent).await;
    if let EndReason::Io(..) = reason {
        sockets.iter().for_each(|socket| copy::reset(socket));
    }
    link.set_buffered(0);
    reason
}

async fn copy_both(
    link: &Link,
    [mut dialer, mut listener]: [Box<dyn Duplex>; 2],
    [dialer_socket, listener_socket]: &[Arc<TcpStream>; 2],
    [from_dialer, from_listener]: [Unsent; 2],
) -> EndReason {
    let mut from_dialer = TlsHalfDuplex::new(Side::Dialer, from_dialer);
    let mut from_listener = TlsHalfDuplex::new(Side::Listener, from_listener);
    let moved = poll_fn(|cx| {
        let one = from_dialer.poll(cx, link, &mut *dialer, &mut *listener)?;
        let other = from_listener.poll(cx, link, &mut *listener, &mut *dialer)?;
        link.set_buffered(from_dialer.leftover.len().saturating_add(from_listener.leftover.len()));
        if one.is_ready() && other.is_ready() { Poll::Ready(Ok(())) } else { Poll::Pending }
    });
    tokio::select! {
        biased;
        moved = moved => return moved.map_or_else(|(side, error)| EndReason::Io(side, error), |()| EndReason::Closed),
        () = link.end.cancelled() => {}
        error = copy::broken(dialer_socket) => return EndReason::Io(Side::Dialer, error),
        error = copy::broken(listener_socket) => return EndReason::Io(Side::Listener, error),
    }
    let flushed = poll_fn(|cx| {
        let one = from_dialer.poll_close(cx, &mut *listener)?;
        let other = from_listener.poll_close(cx, &mut *dialer)?;
        if one.is_ready() && other.is_ready() { Poll::Ready(Ok(())) } else { Poll::Pending }
    });
    let _: Result<Result<(), CopyError>, _> = timeout(FLUSH_TIME_MAX, flushed).await;
    EndReason::Ended
}

struct TlsHalfDuplex {
    from: Side,
    /// Bytes that have been read but not yet written.
    leftover: Bytes,
    /// True once the sender has closed its side. Some of its bytes may not have been written yet.
    read_closed: bool,
    /// True once the sender's close has been forwarded to the receiver.
    closed: bool,
}

impl TlsHalfDuplex {
    fn new(from: Side, unsent: Unsent) -> Self {
        Self { from, leftover: unsent.bytes, read_closed: unsent.read_closed, closed: false }
    }

    /// Copies as much as possible. Returns `Ready` once this direction is closed.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        link: &Link,
        from: &mut dyn Duplex,
        to: &mut dyn Duplex,
    ) -> Poll<Result<(), CopyError>> {
        for _ in 0..READS_MAX {
            if self.read_closed {
                return self.poll_close(cx, to);
            }
            ready!(self.poll_send(cx, to))?;
            match self.poll_receive(cx, link, from, to) {
                Poll::Ready(count) => link.count_bytes(self.from, count? as u64),
                Poll::Pending => {
                    // The sender pauses: sends the records that are encrypted already.
                    ready!(Pin::new(to).poll_flush(cx)).map_err(|error| self.write_error(error))?;
                    return Poll::Pending;
                }
            }
        }
        // See `HalfDuplex::poll` in [`copy`].
        pin!(yield_now()).poll(cx).map(Ok)
    }

    /// Writes the buffered bytes. Returns `Ready` once none are left.
    fn poll_send(&mut self, cx: &mut Context<'_>, to: &mut dyn Duplex) -> Poll<Result<(), CopyError>> {
        while !self.leftover.is_empty() {
            let sent = ready!(Pin::new(&mut *to).poll_write(cx, &self.leftover));
            self.leftover.advance(sent.map_err(|error| self.write_error(error))?);
        }
        self.leftover = Bytes::new();
        Poll::Ready(Ok(()))
    }

    /// Performs one read, and writes as much of the data as the receiver accepts. Must only be called when nothing is buffered.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        link: &Link,
        from: &mut dyn Duplex,
        to: &mut dyn Duplex,
    ) -> Poll<Result<usize, CopyError>> {
        let read_bytes_max = if link.buffers.is_full() { PRESSURE_READ_BYTES } else { RECORD_BYTES_MAX };
        let mut record = [MaybeUninit::uninit(); RECORD_BYTES_MAX];
        let mut record = ReadBuf::uninit(&mut record[..read_bytes_max]);
        ready!(poll_read_record(Pin::new(from), cx, &mut record)).map_err(|error| (self.from, error))?;
        let bytes = record.filled();
        if bytes.is_empty() {
            self.read_closed = true;
            return Poll::Ready(Ok(0));
        }
        let sent = match Pin::new(to).poll_write(cx, bytes) {
            Poll::Ready(sent) => sent.map_err(|error| self.write_error(error))?,
            Poll::Pending => 0,
        };
        if let Some(rest) = bytes.get(sent..).filter(|rest| !rest.is_empty()) {
            self.leftover = Bytes::copy_from_slice(rest);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    /// Writes the buffered bytes and shuts down the write side. Returns `Ready` once the close has been sent to the receiver.
    fn poll_close(&mut self, cx: &mut Context<'_>, to: &mut dyn Duplex) -> Poll<Result<(), CopyError>> {
        if !self.closed {
            ready!(self.poll_send(cx, to))?;
            match ready!(Pin::new(to).poll_shutdown(cx)) {
                // The receiver has closed both directions; the other one reports how.
                Err(error) if error.kind() != io::ErrorKind::NotConnected => {
                    return Poll::Ready(Err(self.write_error(error)));
                }
                _ => self.closed = true,
            }
        }
        Poll::Ready(Ok(()))
    }

    fn write_error(&self, error: io::Error) -> CopyError {
        (self.from.other(), error)
    }
}

#[cfg(test)]
#[path = "../../base/tls/fixtures.rs"]
mod fixtures;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use segue_base::tls::{AuthClients, Keys};
    use segue_lab::test_ca::TestCa;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_util::sync::CancellationToken;

    use super::{
        fixtures::{keys, linked, pair},
        *,
    };
    use crate::link::admission::BufferBudget;

    const BULK_BYTES: usize = 8 << 20;

    fn lab_keys() -> Keys {
        let authority = TestCa::new("the lab").unwrap();
        keys(&authority.issue("n1").unwrap(), AuthClients::Yes, false)
    }

    fn link(buffer_bytes_max: usize) -> Arc<Link> {
        let address = ([127, 0, 0, 1], 1).into();
        let buffers = Arc::new(BufferBudget::new(buffer_bytes_max));
        Arc::new(Link::new(1, address, address, String::new(), buffers, &CancellationToken::new()))
    }

    /// Runs a link with TLS on the dialer side, the listener side, or both. Returns the client's and the server's streams, and
    /// the link's task.
    async fn run_link(
        link: &Arc<Link>,
        [dialer_tls, listener_tls]: [bool; 2],
        unsent: [Unsent; 2],
    ) -> ([Stream; 2], tokio::task::JoinHandle<EndReason>) {
        let keys = lab_keys();
        let (client, dialer) = if dialer_tls { linked(&keys).await } else { plain().await };
        let (listener, store) = if listener_tls { linked(&keys).await } else { plain().await };
        let link = link.clone();
        let running = tokio::spawn(async move { run(&link, [dialer, listener], unsent).await });
        ([client, store], running)
    }

    /// Writes to a server that never reads, until all buffers are full and the sender blocks. Returns the number of bytes
    /// buffered by the link at that point.
    async fn fill(link: &Link, client: &mut (impl AsyncWriteExt + Unpin)) -> usize {
        let piece = vec![7; 64 << 10];
        let filled = async {
            loop {
                let sent = timeout(Duration::from_millis(300), client.write_all(&piece)).await;
                // A link that buffers nothing has not run since the last send, so there is more room behind it.
                if let (Err(_), buffered @ 1..) = (sent, link.buffers.bytes()) {
                    return buffered;
                }
            }
        };
        timeout(Duration::from_secs(60), filled)
            .await
            .expect("the link accepts any number of bytes for a server that reads nothing")
    }

    async fn plain() -> (Stream, Stream) {
        let (far, near) = pair().await;
        (Stream::Plain(far), Stream::Plain(near))
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn bulk_data_and_half_closes_pass_in_both_directions() {
        for tls in [[true, true], [true, false], [false, true]] {
            let unsent = [
                Unsent { bytes: Bytes::from_static(b"first"), read_closed: false },
                Unsent { bytes: Bytes::from_static(b"first"), read_closed: false },
            ];
            let (ends, running) = run_link(&link(1 << 30), tls, unsent).await;
            let moved = ends.map(|end| {
                tokio::spawn(async move {
                    let (mut read, mut write) = tokio::io::split(end.into_parts().0);
                    let sent = async {
                        write.write_all(&vec![7; BULK_BYTES]).await.unwrap();
                        write.shutdown().await.unwrap();
                    };
                    let mut got = Vec::new();
                    let (_, read) = tokio::join!(sent, read.read_to_end(&mut got));
                    read.unwrap();
                    got
                })
            });
            for moved in moved {
                let got = moved.await.unwrap();
                let (first, rest) = got.split_at(5);
                assert_eq!((first, rest.len()), (&b"first"[..], BULK_BYTES), "{tls:?}");
                assert!(rest.iter().all(|byte| *byte == 7));
            }
            let reason = running.await.unwrap();
            assert!(matches!(reason, EndReason::Closed), "{reason:?}");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_reset_is_reported_with_its_side_even_while_that_side_is_blocked() {
        let link = link(1 << 30);
        let ([client, store], running) = run_link(&link, [true, true], Default::default()).await;
        let (mut client, client_socket) = client.into_parts();
        let buffered = fill(&link, &mut client).await;
        assert!(buffered <= RECORD_BYTES_MAX, "{buffered} bytes are buffered");
        copy::reset(&client_socket);
        drop((client, client_socket));
        let reason = running.await.unwrap();
        assert!(matches!(reason, EndReason::Io(Side::Dialer, _)), "{reason:?}");
        drop(store);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn bytes_pass_in_small_pieces_while_the_buffer_budget_is_used_up() {
        let link = link(0);
        let ([client, store], running) = run_link(&link, [true, true], Default::default()).await;
        let (mut client, mut store) = (client.into_parts().0, store.into_parts().0);
        client.write_all(&vec![7; RECORD_BYTES_MAX]).await.unwrap();
        client.flush().await.unwrap();
        let mut got = vec![0; RECORD_BYTES_MAX];
        store.read_exact(&mut got).await.unwrap();
        assert!(got.iter().all(|byte| *byte == 7));
        let buffered = fill(&link, &mut client).await;
        assert!(buffered <= PRESSURE_READ_BYTES, "{buffered} bytes at once");
        drop((client, store));
        running.await.unwrap();
    }

    #[tokio::test]
    async fn an_ended_link_sends_its_last_bytes_and_closes_tls() {
        let link = link(1 << 30);
        link.end.cancel();
        let unsent = Unsent { bytes: Bytes::from(vec![1; 100_000]), read_closed: false };
        let ([client, _store], running) = run_link(&link, [true, true], [Unsent::default(), unsent]).await;
        let mut got = Vec::new();
        // Fails unless TLS was closed properly.
        client.into_parts().0.read_to_end(&mut got).await.unwrap();
        assert_eq!(got.len(), 100_000);
        let reason = running.await.unwrap();
        assert!(matches!(reason, EndReason::Ended), "{reason:?}");
    }
}
