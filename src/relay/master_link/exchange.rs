//! Moves bytes between a client and the master, passing them through the *carrier* that tracks the client's session.
//!
//! As in [`crate::transfer::copy`], connections share per-thread buffers, and one side is not read while the other still has unsent bytes.
//! During a switchover, replies are exempt from this backpressure, so that the switchover doesn't depend on clients reading them.

use std::{
    cell::RefCell,
    io,
    net::Shutdown,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Instant,
};

use bytes::{Buf, BytesMut};
use segue_base::tls::stream::{ReadHalf, WriteHalf, poll_read_record};
use segue_core::{
    Side,
    carry::{Carrier, Output, Pace, Part, Standing},
};
use socket2::SockRef;
use tokio::{
    io::{AsyncWrite, ReadBuf},
    task::yield_now,
};

use super::memory::SharedMemory;
use crate::{link::Link, transfer::copy::CopyError};

/// Size of one read, and the read-ahead limit while commands are being held.
const READ_BYTES_MAX: usize = 64 << 10;
/// Maximum number of read rounds before yielding to other connections.
const ROUNDS_MAX: u32 = 32;
/// Divisor for the share of `held_bytes_total_max` (half) up to which replies are buffered for slow clients during a switchover.
/// The rest is left for other links and new connections.
const ABSORBED_PART: usize = 2;
const CLIENT: usize = 0;
const SERVER: usize = 1;

thread_local! {
    static SHARED: RefCell<(Box<[u8]>, Output)> = RefCell::new((vec![0; READ_BYTES_MAX].into(), Output::default()));
}

/// The read and write halves of the client connection and the server connection, in that order.
pub type Halves<'s> = [(ReadHalf<'s>, WriteHalf<'s>); 2];

/// The flow control mode of a client connection, which becomes stricter as a switchover progresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    Free,
    /// Replies are read and buffered even if the client isn't reading. This also applies to `Settling` and `Held`.
    Absorbing,
    /// New commands are held until all earlier ones have been answered.
    Settling,
    /// Commands are held until the switchover finishes.
    Held,
    /// Commands are held, and nothing more is read from the server.
    Sealed,
}

impl Flow {
    /// Returns whether a switchover may close the connection to the server.
    pub const fn expects_move(self) -> bool {
        matches!(self, Self::Held | Self::Sealed)
    }

    const fn holds_commands(self) -> bool {
        !matches!(self, Self::Free | Self::Absorbing)
    }
}

pub struct Exchange<'a> {
    carrier: Box<dyn Carrier>,
    memory: &'a SharedMemory,
    ends: [End; 2],
    pub flow: Flow,
    started: Instant,
}

#[derive(Default)]
struct End {
    /// Bytes received from this side that the session tracker ([`Carrier`]) has not consumed yet.
    unread: BytesMut,
    /// Bytes waiting to be written to this side.
    unsent: BytesMut,
    has_closed: bool,
    is_shut_down: bool,
    /// True once a read from this side has returned `Pending` during the current poll, so that the waker is registered.
    is_drained: bool,
}

impl<'a> Exchange<'a> {
    pub fn new(carrier: Box<dyn Carrier>, memory: &'a SharedMemory) -> Self {
        Self { carrier, memory, ends: Default::default(), flow: Flow::Free, started: Instant::now() }
    }

    pub fn carrier(&self) -> &dyn Carrier {
        &*self.carrier
    }

    /// Returns whether the server has closed its connection and the client has received everything.
    pub fn is_over(&self) -> bool {
        self.ends[SERVER].has_closed && self.is_sent() && self.carrier.standing() != Standing::Detached
    }

    /// Returns whether the client has closed its connection after receiving all replies.
    pub fn is_finished(&self) -> bool {
        let is_idle = || self.carrier.standing() == Standing::Idle && !self.has_held_input();
        self.is_abandoned() && self.ends.iter().all(|end| end.unsent.is_empty()) && is_idle()
    }

    pub fn is_sent(&self) -> bool {
        self.ends[CLIENT].unsent.is_empty()
    }

    /// Returns whether the client has closed its side, in which case nobody would receive the reply to a retried command.
    pub fn is_abandoned(&self) -> bool {
        self.ends[CLIENT].has_closed
    }

    pub fn has_held_input(&self) -> bool {
        !self.ends[CLIENT].unread.is_empty()
    }

    pub fn into_unread(self) -> BytesMut {
        let [client, _] = self.ends;
        client.unread
    }

    /// Asks the server to deliver any pending pub/sub messages; see [`Carrier::flush`].
    pub fn flush(&mut self) {
        let mut out = Output::default();
        self.carrier.flush(&mut out);
        self.ends[SERVER].unsent.extend_from_slice(&out.to_server);
    }

    /// Moves the client's session to its standby connection on the new master. `replayed` is the last part of the session state
    /// that was restored on the standby, and `unread` holds the bytes that the standby received after that.
    pub fn attach(
        &mut self,
        replayed: Option<Part>,
        unread: BytesMut,
        release: Option<&segue_core::Release>,
    ) {
        let mut out = Output::default();
        let now = self.started.elapsed();
        match replayed {
            Some(part) => self.carrier.attach_standby(part, release, now, &mut out),
            None => self.carrier.attach(release, now, &mut out),
        }
        let unread = if unread.is_empty() { BytesMut::new() } else { unread };
        self.ends[SERVER] = End { unread, unsent: out.to_server[..].into(), ..End::default() };
        self.ends[CLIENT].unsent.extend_from_slice(&out.to_client);
    }

    /// Moves as many bytes as possible, and registers the waker for when more can be moved.
    pub fn advance(
        &mut self,
        cx: &mut Context<'_>,
        halves: &mut Halves<'_>,
        link: &Link,
    ) -> Result<(), CopyError> {
        self.ends.iter_mut().for_each(|end| end.is_drained = false);
        SHARED.with_borrow_mut(|(buffer, out)| {
            for _ in 0..ROUNDS_MAX {
                let mut has_moved = false;
                for index in [CLIENT, SERVER] {
                    has_moved |= self.receive(cx, &mut halves[index].0, index, (buffer, out), link)?;
                    if !out.scripts.is_empty() {
                        out.scripts.drain(..).for_each(|script| self.memory.scripts.lock().apply(script));
                    }
                    // Both results are taken before an error returns, because the next connection gets the same buffers.
                    let to_client = self.ends[CLIENT].send(cx, &mut halves[CLIENT].1, &mut out.to_client);
                    let to_server = self.ends[SERVER].send(cx, &mut halves[SERVER].1, &mut out.to_server);
                    has_moved |= to_client.map_err(|error| (Side::Dialer, error))?;
                    has_moved |= to_server.map_err(|error| (Side::Listener, error))?;
                }
                if !has_moved {
                    return Ok(());
                }
            }
            // `yield_now` wakes this task after the others that are ready.
            let _pending = pin!(yield_now()).poll(cx);
            Ok(())
        })?;
        let is_finished = self.is_finished();
        let [client, server] = &mut self.ends;
        if client.has_closed
            && !is_finished
            && (client.unread.is_empty() || !self.flow.holds_commands())
            && server.unsent.is_empty()
            && !server.is_shut_down
        {
            server.is_shut_down = true;
            let _closed_already = SockRef::from(halves[SERVER].1.tcp()).shutdown(Shutdown::Write);
        }
        let buffered = |end: &End| end.unread.len() + end.unsent.len();
        link.set_buffered(self.carrier.held_bytes() + self.ends.iter().map(buffered).sum::<usize>());
        Ok(())
    }

    /// Returns whether backpressure allows another read from the side at `index`.
    fn is_room_for(&self, index: usize, link: &Link) -> bool {
        let has_sent_all = self.ends[1 - index].unsent.is_empty();
        match (index, self.flow) {
            (CLIENT, _) | (_, Flow::Free) => has_sent_all,
            (_, Flow::Sealed) => false,
            _ => has_sent_all || link.buffers.bytes() < link.buffers.bytes_max() / ABSORBED_PART,
        }
    }

    /// Reads once from the client or the server and feeds the bytes to the session tracker ([`Carrier`]). Returns whether any
    /// progress was made.
    fn receive(
        &mut self,
        cx: &mut Context<'_>,
        read: &mut ReadHalf<'_>,
        index: usize,
        (buffer, out): (&mut [u8], &mut Output),
        link: &Link,
    ) -> Result<bool, CopyError> {
        let side = Side::BOTH[index];
        let is_urgent = !self.is_sent() || self.is_abandoned();
        let is_room = self.is_room_for(index, link);
        let end = &mut self.ends[index];
        let mut buffer = ReadBuf::new(buffer);
        let mut has_read = false;
        if is_room && !end.has_closed && !end.is_drained && end.unread.len() < READ_BYTES_MAX {
            let read = match read {
                ReadHalf::Plain(read) => poll_read_record(Pin::new(read), cx, &mut buffer),
                ReadHalf::Tls(read) => poll_read_record(Pin::new(read), cx, &mut buffer),
            };
            has_read = match read {
                // The carrier knows whether anything was outstanding.
                Poll::Ready(Err(_)) if index == SERVER && self.flow.expects_move() => true,
                read => read.map_err(|error| (side, error))?.is_ready(),
            };
            (end.has_closed, end.is_drained) = (has_read && buffer.filled().is_empty(), !has_read);
        }
        let bytes = buffer.filled();
        if index == SERVER && has_read && end.has_closed && self.flow.expects_move() && !end.is_shut_down {
            self.carrier.detach();
        }
        if bytes.is_empty() && end.unread.is_empty() {
            return Ok(has_read);
        }
        link.count_bytes(side, bytes.len() as u64);
        self.carrier.set_pace(match (self.flow.holds_commands(), is_urgent) {
            (true, _) => Pace::Held,
            (false, true) => Pace::Urgent,
            (false, false) => Pace::Normal,
        });
        let now = self.started.elapsed();
        if end.unread.is_empty() {
            let taken = self.carrier.feed(side, bytes, now, out);
            end.unread.extend_from_slice(&bytes[taken..]);
            return Ok(true);
        }
        end.unread.extend_from_slice(bytes);
        let taken = self.carrier.feed(side, &end.unread, now, out);
        consume(&mut end.unread, taken);
        Ok(has_read || taken > 0)
    }
}

impl End {
    /// Writes any pending bytes followed by `bytes`, buffers what doesn't fit, and clears `bytes`. Returns whether anything was
    /// written.
    fn send(
        &mut self,
        cx: &mut Context<'_>,
        write: &mut WriteHalf<'_>,
        bytes: &mut Vec<u8>,
    ) -> io::Result<bool> {
        let is_direct = self.unsent.is_empty();
        if is_direct && bytes.is_empty() && !write.is_unflushed() {
            return Ok(false);
        }
        if !is_direct {
            self.unsent.extend_from_slice(bytes);
        }
        let sent = write_some(cx, write, if is_direct { bytes } else { &self.unsent });
        match sent {
            Ok(count) if is_direct => self.unsent.extend_from_slice(&bytes[count..]),
            Ok(count) => consume(&mut self.unsent, count),
            Err(_) => {}
        }
        bytes.clear();
        Ok(sent? > 0)
    }
}

/// Writes as much of `bytes` as possible without blocking, and returns the number written.
fn write_some(cx: &mut Context<'_>, write: &mut WriteHalf<'_>, bytes: &[u8]) -> io::Result<usize> {
    let mut sent = 0;
    while sent < bytes.len()
        && let Poll::Ready(count) = Pin::new(&mut *write).poll_write(cx, &bytes[sent..])?
    {
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        sent += count;
    }
    if write.is_unflushed() {
        let _pending = Pin::new(write).poll_flush(cx)?;
    }
    Ok(sent)
}

/// Drops bytes from the front, and frees the buffer once it is empty.
fn consume(bytes: &mut BytesMut, count: usize) {
    bytes.advance(count);
    if bytes.is_empty() {
        *bytes = BytesMut::new();
    }
}
