//! Drives one link's bytes through its session: reads input, feeds the session, applies its effects in order, and writes the
//! output. Once the session is no longer needed, [`copy`] takes over.
//!
//! A side is not read while the other side's queue exceeds [`QUEUE_BYTES_MAX`] or the session returns [`Flow::Hold`], so
//! backpressure propagates end to end. An idle link holds no buffer.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    sync::atomic::Ordering::Relaxed,
    task::Poll,
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes, BytesMut};
use segue_base::tls::{
    Stream, TlsError, begins_tls,
    stream::{ReadHalf, WriteHalf},
};
use segue_core::{Effect, Effects, Fault, Flow, Note, Question, RoleMessage, Session, Side, buffer};
use tokio::{
    io::AsyncWriteExt,
    task::yield_now,
    time::{sleep, timeout},
};

use super::{
    copy::{self, Unsent},
    copy_tls,
    session_host::{Handshake, SessionHost},
};
use crate::{
    link::{
        EndReason, FLUSH_TIME_MAX, Link,
        admission::{LinkPermit, OverdraftPermit, PRESSURE_READ_BYTES},
    },
    replication::role_order::RECEIVE_TIME_MAX,
};

/// Maximum number of bytes per read.
const READ_BYTES_MAX: usize = 64 << 10;
/// Number of bytes a link may read before yielding to other links on its thread.
const YIELD_BYTES: usize = 256 << 10;
/// Polling interval for a link that is waiting for buffer space.
const CHECK_PERIOD: Duration = Duration::from_millis(20);
/// How long to let snapshot bytes accumulate in the socket before reading. A master writes only a few KiB at a time, and
/// forwarding each piece separately costs more than translating it.
const GATHER_TIME: Duration = Duration::from_millis(1);
/// Output queue size above which the opposite side is no longer read. The socket's send buffer keeps the receiver busy in the
/// meantime.
pub const QUEUE_BYTES_MAX: usize = 128 << 10;

/// Drives one link from its first byte until it closes.
pub struct Pump<'a> {
    link: &'a Link,
    host: &'a SessionHost,
    session: Box<dyn Session>,
    undecided: LinkPermit<'a>,
    /// The streams to the dialer and to the listener, in that order.
    streams: Box<[Stream; 2]>,
    /// Bytes that were already read from the dialer before the pump started.
    unread: BytesMut,
}

impl<'a> Pump<'a> {
    pub fn new(
        link: &'a Link,
        host: &'a SessionHost,
        session: Box<dyn Session>,
        undecided: LinkPermit<'a>,
        streams: Box<[Stream; 2]>,
        unread: BytesMut,
    ) -> Self {
        Self { link, host, session, undecided, streams, unread }
    }

    /// Runs the link's session, then copies the remaining bytes. The session's future is boxed and freed before copying starts,
    /// because most connections spend most of their life being copied.
    pub fn run(self) -> impl Future<Output = EndReason> + Send + 'a {
        let session = Box::pin(self.run_session());
        async move {
            match session.await {
                Ok(copy) => copy.await,
                Err(reason) => reason,
            }
        }
    }

    async fn run_session(self) -> Result<CopyFuture<'a>, EndReason> {
        let Self { link, host, session, undecided, mut streams, unread } = self;
        let mut pump = SessionPump::new(link, host, session, undecided, &mut streams);
        pump.ends[0].input = unread;
        let unsent = match pump.run().await {
            SessionEnd::Spliced(unsent) => unsent,
            SessionEnd::Ended(reason) => return Err(reason),
        };
        Ok(match *streams {
            [Stream::Plain(dialer), Stream::Plain(listener)] => {
                Box::pin(copy::run(link, &host.context.admission.pipes, [dialer, listener], unsent))
            }
            streams => Box::pin(copy_tls::run(link, streams, unsent)),
        })
    }
}

type CopyFuture<'a> = Pin<Box<dyn Future<Output = EndReason> + Send + 'a>>;

/// How a link's session finished.
enum SessionEnd {
    /// The session is done, and the remaining bytes are copied unchanged.
    Spliced([Unsent; 2]),
    /// The link closed along with the session.
    Ended(EndReason),
}

struct SessionPump<'a, 's> {
    link: &'a Link,
    host: &'a SessionHost,
    /// The protocol session, or `None` once the link has switched to plain copying.
    session: Option<Box<dyn Session>>,
    effects: Effects,
    /// The permit that counts this link against `undecided_links_max`. It is released once the link is known to be a replication
    /// link and the session has decided whether to translate it.
    undecided: Option<LinkPermit<'a>>,
    /// When an incomplete handshake command started arriving, and from which side.
    partial_command: Option<(Instant, Side)>,
    overdraft: Option<OverdraftPermit>,
    /// Bytes read since the link last yielded.
    bytes_since_yield: usize,
    /// True once the session has requested that the link be closed.
    closes: bool,
    ends: [End<'s>; 2],
}

/// How much a link may read, given the total number of bytes buffered by all links.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadBudget {
    /// The link may read as much as the shared buffer budget allows.
    Shared,
    /// The link holds the [`OverdraftPermit`] and may finish reading its current message.
    Overdraft,
    Nothing,
}

struct End<'s> {
    read: ReadHalf<'s>,
    write: WriteHalf<'s>,
    input: BytesMut,
    queue: VecDeque<Bytes>,
    queued_bytes: usize,
    /// Number of bytes already written from the first buffer in the queue. Their memory isn't freed until the whole buffer has
    /// been written.
    written_bytes: usize,
    flow: Flow,
    read_closed: bool,
    write_closed: bool,
    /// True if `input` has grown to hold a large message. Its allocation is then released as soon as it is empty.
    has_grown: bool,
    /// True while this side's first bytes still have to be checked for unexpected TLS.
    expects_plain: bool,
}

impl<'a, 's> SessionPump<'a, 's> {
    fn new(
        link: &'a Link,
        host: &'a SessionHost,
        session: Box<dyn Session>,
        undecided: LinkPermit<'a>,
        streams: &'s mut [Stream; 2],
    ) -> Self {
        // With the translation off, a link may carry anything, even TLS from end to end.
        let expects_plain =
            !host.context.sessions.translation.is_off() && !host.context.step_aside.is_due_for_tls();
        Self {
            link,
            host,
            session: Some(session),
            effects: Effects::new(),
            undecided: Some(undecided),
            partial_command: None,
            overdraft: None,
            bytes_since_yield: 0,
            closes: false,
            ends: streams.each_mut().map(|stream| End::new(stream, expects_plain)),
        }
    }

    async fn run(mut self) -> SessionEnd {
        let reason = loop {
            if let Err(fault) = self.feed_session().await {
                break EndReason::Fault(fault);
            }
            if self.session.is_none() {
                let [dialer, listener] = self.ends;
                // The listener's queue holds the dialer's bytes, and the reverse.
                let unsent = |queue, read_closed| Unsent { bytes: concat(queue), read_closed };
                return SessionEnd::Spliced([
                    unsent(listener.queue, dialer.read_closed),
                    unsent(dialer.queue, listener.read_closed),
                ]);
            }
            if self.closes {
                break EndReason::Ended;
            }
            if self.is_over() {
                break EndReason::Closed;
            }
            // Checked in every round, even if there are bytes to move: they must not be translated by old settings.
            if self.link.end.is_cancelled() {
                break EndReason::Ended;
            }
            if self.bytes_since_yield >= YIELD_BYTES {
                self.bytes_since_yield = 0;
                yield_now().await;
            }
            if let Err(reason) = self.move_bytes().await {
                break reason;
            }
        };
        if let Some(mut session) = self.session.take() {
            session.finish(&mut self.effects);
            // Saves the session's state. An error would concern a link that has ended.
            let _ = self.apply_effects().await;
        }
        if matches!(reason, EndReason::Io(..)) && self.undecided.is_some() {
            // A client sees what its server did. A replica is better served by all that was sent to it.
            self.ends.iter().for_each(|end| copy::reset(end.write.tcp()));
        } else {
            let [dialer, listener] = &mut self.ends;
            let _ = timeout(FLUSH_TIME_MAX, async { tokio::join!(dialer.flush(), listener.flush()) }).await;
        }
        self.link.set_buffered(0);
        SessionEnd::Ended(reason)
    }

    /// Returns whether the link is finished. A client that has half-closed may still be waiting for replies, whereas a
    /// replication link needs both sides open.
    fn is_over(&self) -> bool {
        let [dialer, listener] = &self.ends;
        listener.read_closed || (dialer.read_closed && self.undecided.is_none())
    }

    /// Feeds input to the session until it stops consuming input and producing effects.
    async fn feed_session(&mut self) -> Result<(), Fault> {
        loop {
            let mut has_moved = false;
            for (side, index) in [(Side::Dialer, 0), (Side::Listener, 1)] {
                let before = self.ends[index].input.len();
                let Some(session) = &mut self.session else {
                    self.pass_input(index);
                    continue;
                };
                self.effects.set_tapped(self.host.context.taps.is_open());
                let flow = session.feed(side, &mut self.ends[index].input, &mut self.effects);
                has_moved |= self.apply_effects().await?;
                self.ends[index].flow = flow?;
                has_moved |= self.ends[index].input.len() != before;
            }
            if has_moved {
                self.partial_command = None;
            } else {
                self.ends.iter_mut().for_each(End::resize);
                let buffered: usize = self.ends.iter().map(End::buffered).sum();
                let examined = self.session.as_ref().map_or(0, |session| session.examined_bytes());
                self.link.set_buffered(buffered + self.session_bytes() + examined);
                *self.link.position() = self.session.as_ref().and_then(|session| session.position());
                self.watch_handshake();
                return Ok(());
            }
        }
    }

    fn session_bytes(&self) -> usize {
        self.session.as_ref().map_or(0, |session| session.held_bytes())
    }

    /// Starts or stops the handshake timer, which runs while one side has sent an incomplete command. A side may stay idle if it
    /// has sent nothing or only complete commands, or if it is waiting for the other side.
    fn watch_handshake(&mut self) {
        let has_partial = |(_, end): &(Side, &End<'_>)| !end.input.is_empty() && end.flow == Flow::More;
        let partial =
            Side::BOTH.into_iter().zip(&self.ends).find(has_partial).filter(|_| self.undecided.is_some());
        let since = self.partial_command.map_or_else(Instant::now, |(since, _)| since);
        self.partial_command = partial.map(|(side, _)| (since, side));
    }

    /// Returns how much the link may read. While the buffer budget is exhausted, one link at a time may finish reading and
    /// sending its message. The others wait, or read small messages if they aren't in the middle of one.
    fn read_budget(&mut self) -> Result<ReadBudget, EndReason> {
        let buffers = &self.link.buffers;
        let has_partial = self.ends.iter().any(|end| !end.input.is_empty()) || self.session_bytes() > 0;
        // A message takes its memory until it is sent. Were the permit passed on before, each slow receiver would add one.
        let is_sending = self.overdraft.is_some() && self.ends.iter().any(|end| end.queued_bytes > 0);
        if !buffers.is_full() || !(has_partial || is_sending) {
            self.overdraft = None;
            return Ok(ReadBudget::Shared);
        }
        if self.overdraft.is_none() {
            self.overdraft = buffers.try_overdraft();
        }
        match &self.overdraft {
            Some(permit) if permit.is_expired() => Err(EndReason::BufferLimit),
            Some(_) => Ok(ReadBudget::Overdraft),
            None => Ok(ReadBudget::Nothing),
        }
    }

    /// Forwards one side's input to the other side unchanged.
    fn pass_input(&mut self, from: usize) {
        self.ends[from].flow = Flow::More;
        if !self.ends[from].input.is_empty() {
            let bytes = self.ends[from].input.split().freeze();
            self.ends[1 - from].enqueue(bytes);
        }
    }

    /// Applies the session's pending effects and notes. Returns whether there were any effects.
    async fn apply_effects(&mut self) -> Result<bool, Fault> {
        let mut had_effects = false;
        for note in self.effects.drain_notes() {
            if matches!(note, Note::Decided { .. }) {
                self.undecided = None;
            }
            self.host.on_note(self.link, note);
        }
        for effect in self.effects.drain().collect::<Vec<_>>() {
            had_effects = true;
            match effect {
                Effect::Send(to, bytes) => self.ends[usize::from(to == Side::Listener)].enqueue(bytes),
                Effect::SendRole(to, message) => Box::pin(self.send_role(to, message)).await,
                Effect::Save(key, state) => Box::pin(self.host.save(key, state)).await,
                Effect::Append(key, entry) => self.host.append(&key, &entry),
                Effect::Forget(key) => self.host.forget(key).await,
                Effect::Ask(question) => {
                    // Boxed, because an answer takes far more memory than a wait for bytes.
                    if !Box::pin(self.answer(question)).await? {
                        // Without its answer, the session takes no more bytes.
                        self.closes = true;
                        break;
                    }
                }
                Effect::OfferPairing(key, content) => {
                    self.host.context.sessions.pairing.offer(self.link, key, content);
                }
                Effect::SendToPaired(message) => self.host.send_paired(message),
                Effect::Splice => {
                    self.session = None;
                    self.host.on_spliced(self.link);
                }
                Effect::Close => self.closes = true,
            }
        }
        Ok(had_effects)
    }

    /// Answers the session's question. Returns false if the link is refused instead.
    async fn answer(&mut self, question: Question) -> Result<bool, Fault> {
        let is_replica = matches!(question, Question::Ends { listening_port: Some(_), .. });
        let mut handshake = self.session.as_deref().map(Handshake::of).unwrap_or_default();
        let answer = self.host.answer(self.link, question, &mut handshake).await;
        if is_replica && self.host.refuses_unfit_master(self.link).await {
            return Ok(false);
        }
        if let Some(session) = &mut self.session {
            if handshake.is_presumed {
                session.doubt_releases();
            }
            session.answer(answer, &mut self.effects)?;
        }
        Ok(true)
    }

    /// Writes a cluster bus message in which a server announces its role. The write is kept in order with the announcements that
    /// the same server sends to the same receiver on other links.
    async fn send_role(&mut self, to: Side, message: RoleMessage) {
        let turn = self.host.role_turn(self.link, to, message).await;
        let end = &mut self.ends[usize::from(to == Side::Listener)];
        end.enqueue(turn.message.clone());
        // What is not written stays in the queue, and the next write meets the same error.
        let _ = timeout(RECEIVE_TIME_MAX, end.write_queue()).await;
    }

    /// Performs the next read or write on either side, or returns an error if the link has to close.
    async fn move_bytes(&mut self) -> Result<(), EndReason> {
        let link = self.link;
        let budget = self.read_budget()?;
        // While the budget is used up, a link sends all that it has before it reads more.
        let is_full = budget != ReadBudget::Shared || link.buffers.is_full();
        let queue_bytes_max = if is_full { 1 } else { QUEUE_BYTES_MAX };
        let checks_again = budget != ReadBudget::Shared;
        let handshake = self.partial_command.map(|(since, side)| {
            let time_max = self.host.context.config().limits.handshake_timeout;
            (time_max.saturating_sub(since.elapsed()), side)
        });
        let [dialer, listener] = &mut self.ends;
        let may_read = budget != ReadBudget::Nothing;
        let bytes_max = || match budget {
            ReadBudget::Shared if link.buffers.is_full() => PRESSURE_READ_BYTES,
            _ => READ_BYTES_MAX,
        };
        let dialer_reads = may_read && dialer.reads(listener, queue_bytes_max);
        let listener_reads = may_read && listener.reads(dialer, queue_bytes_max);
        let listener_writes = listener.writes() || listener.closes(dialer);
        let dialer_writes = dialer.writes();
        let gathers = link.snapshot_under_way.load(Relaxed);
        tokio::select! {
            () = link.end.cancelled() => return Err(EndReason::Ended),
            side = timed_out(handshake), if handshake.is_some() => return Err(EndReason::HandshakeTimeout(side)),
            () = sleep(CHECK_PERIOD), if checks_again => {}
            read = read(&mut dialer.read, &mut dialer.input, bytes_max, false), if dialer_reads => {
                let count = read.map_err(|error| EndReason::Io(Side::Dialer, error))?;
                self.bytes_since_yield += count;
                link.count_bytes(Side::Dialer, count as u64);
                dialer.on_read(count).map_err(|error| EndReason::Tls(Side::Dialer, error))?;
            }
            read = read(&mut listener.read, &mut listener.input, bytes_max, gathers), if listener_reads => {
                let count = read.map_err(|error| EndReason::Io(Side::Listener, error))?;
                self.bytes_since_yield += count;
                link.count_bytes(Side::Listener, count as u64);
                listener.on_read(count).map_err(|error| EndReason::Tls(Side::Listener, error))?;
            }
            written = write(&mut dialer.write, &mut dialer.queue), if dialer_writes => {
                dialer.on_written(written.map_err(|error| EndReason::Io(Side::Dialer, error))?);
            }
            written = write(&mut listener.write, &mut listener.queue), if listener_writes => {
                listener.on_written(written.map_err(|error| EndReason::Io(Side::Listener, error))?);
            }
        }
        Ok(())
    }
}

impl<'s> End<'s> {
    fn new(stream: &'s mut Stream, expects_plain: bool) -> Self {
        let expects_plain = expects_plain && matches!(stream, Stream::Plain(_));
        let (read, write) = stream.split();
        Self {
            read,
            write,
            input: BytesMut::new(),
            queue: VecDeque::new(),
            queued_bytes: 0,
            written_bytes: 0,
            flow: Flow::More,
            read_closed: false,
            write_closed: false,
            has_grown: false,
            expects_plain,
        }
    }

    fn enqueue(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.queued_bytes += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    /// Returns whether to read more from this side of the link. Reading stops at EOF, while the session accepts no input from it,
    /// and while `other` has at least `queue_bytes_max` bytes waiting to be written.
    fn reads(&self, other: &Self, queue_bytes_max: usize) -> bool {
        !self.read_closed && self.flow == Flow::More && other.queued_bytes < queue_bytes_max
    }

    /// Returns true if there are bytes to write or to flush.
    fn writes(&self) -> bool {
        !self.queue.is_empty() || self.write.is_unflushed()
    }

    /// Updates the state after reading `count` bytes. Fails if a supposedly plain connection starts with TLS, which the session
    /// would otherwise mistake for client traffic and pass through.
    fn on_read(&mut self, count: usize) -> Result<(), TlsError> {
        self.read_closed = count == 0;
        self.has_grown |= self.input.len() > READ_BYTES_MAX;
        let is_tls = std::mem::take(&mut self.expects_plain) && begins_tls(&self.input);
        if is_tls { Err(TlsError::NotPlain) } else { Ok(()) }
    }

    /// Grows the input buffer while a large message is arriving, and releases the memory once it has been consumed.
    fn resize(&mut self) {
        if self.has_grown && self.input.is_empty() {
            (self.input, self.has_grown) = (BytesMut::new(), false);
        } else if self.input.len() > READ_BYTES_MAX {
            buffer::reserve_sparingly(&mut self.input, READ_BYTES_MAX);
        }
    }

    /// Returns the number of bytes of buffer memory that this side uses.
    fn buffered(&self) -> usize {
        let input = if self.has_grown { self.input.capacity() } else { self.input.len() };
        input + self.queued_bytes + self.written_bytes
    }

    /// Returns whether this side should be shut down, because the other side has closed and everything it sent has been written.
    fn closes(&self, other: &Self) -> bool {
        other.read_closed && !self.writes() && !self.write_closed
    }

    fn on_written(&mut self, written: Written) {
        match written {
            Written::Part(count) => {
                self.queued_bytes -= count;
                self.written_bytes += count;
            }
            Written::Rest(count) => {
                self.queued_bytes -= count;
                self.written_bytes = 0;
            }
            Written::End => self.write_closed = true,
        }
    }

    async fn write_queue(&mut self) -> io::Result<()> {
        while self.writes() {
            let written = write(&mut self.write, &mut self.queue).await?;
            self.on_written(written);
        }
        Ok(())
    }

    async fn flush(&mut self) -> io::Result<()> {
        while !self.write_closed {
            let written = write(&mut self.write, &mut self.queue).await?;
            self.on_written(written);
        }
        Ok(())
    }
}

/// Sleeps for the remaining handshake time, then returns the side that timed out.
async fn timed_out(handshake: Option<(Duration, Side)>) -> Side {
    let (time, side) = handshake.unwrap_or((Duration::MAX, Side::Dialer));
    sleep(time).await;
    side
}

/// Reads up to `bytes_max()` bytes. The limit is evaluated, and `into` allocated, only once data is available. If `gathers` is
/// set and nothing has arrived yet, first sleeps for [`GATHER_TIME`] to let data accumulate.
async fn read(
    from: &mut ReadHalf<'_>,
    into: &mut BytesMut,
    bytes_max: impl Fn() -> usize,
    gathers: bool,
) -> io::Result<usize> {
    if gathers {
        if let Poll::Ready(read) = poll_fn(|cx| Poll::Ready(from.poll_read_into(cx, into, &bytes_max))).await
        {
            return read;
        }
        sleep(GATHER_TIME).await;
    }
    poll_fn(|cx| from.poll_read_into(cx, into, &bytes_max)).await
}

enum Written {
    /// The first queued buffer was partially written. Holds the number of bytes written.
    Part(usize),
    /// The rest of the first queued buffer was written. Holds the number of bytes written.
    Rest(usize),
    /// The queue was empty, so the write side was shut down.
    End,
}

async fn write(to: &mut WriteHalf<'_>, queue: &mut VecDeque<Bytes>) -> io::Result<Written> {
    let Some(front) = queue.front_mut() else {
        if to.is_unflushed() {
            to.flush().await?;
            return Ok(Written::Part(0));
        }
        to.shutdown().await?;
        return Ok(Written::End);
    };
    let written = to.write_buf(front).await?;
    if front.has_remaining() {
        return Ok(Written::Part(written));
    }
    queue.pop_front();
    Ok(Written::Rest(written))
}

fn concat(mut queue: VecDeque<Bytes>) -> Bytes {
    match queue.len() {
        0 | 1 => queue.pop_front().unwrap_or_default(),
        _ => queue
            .into_iter()
            .fold(BytesMut::new(), |mut all, bytes| {
                all.extend_from_slice(&bytes);
                all
            })
            .freeze(),
    }
}
