//! Moves the bytes of one link through its session: reads, feeds the session, applies its effects in order, writes.
//! Once the session needs no more, [`copy`] moves them.
//!
//! A side is not read while the other side's queue is over [`QUEUE_BYTES_MAX`] or the session answers [`Flow::Hold`],
//! so that backpressure reaches from end to end. A link that waits for bytes has no buffer.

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
    admission::{LinkPermit, OverdraftPermit, PRESSURE_READ_BYTES},
    copy::{self, Unsent},
    copy_tls,
    link::{EndReason, FLUSH_TIME_MAX, Link},
    role_order::RECEIVE_TIME_MAX,
    session_host::SessionHost,
};

/// Most bytes read at once.
const READ_BYTES_MAX: usize = 64 << 10;
/// Bytes after which a link yields to the others of its thread.
const YIELD_BYTES: usize = 256 << 10;
/// Time between two checks of a link that waits for buffer space.
const CHECK_PERIOD: Duration = Duration::from_millis(20);
/// Time for which the bytes of a snapshot gather in the socket. A master writes a few KiB at a time, and passing each piece on
/// costs more than translating it.
const GATHER_TIME: Duration = Duration::from_millis(1);
/// Size of a queue beyond which the side that feeds it is not read. The socket's own buffer keeps the receiver busy.
pub const QUEUE_BYTES_MAX: usize = 128 << 10;

/// Runs one link from its first byte to its end.
pub struct Pump<'a> {
    link: &'a Link,
    host: &'a SessionHost,
    session: Box<dyn Session>,
    undecided: LinkPermit<'a>,
    /// The dialer's and the listener's.
    streams: Box<[Stream; 2]>,
    /// Bytes of the dialer that were read already.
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

    /// Runs the link's session, then copies the rest. The session's future is on the heap and freed before the copy
    /// begins, because most connections are copied for most of their life.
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
            Outcome::Spliced(unsent) => unsent,
            Outcome::Ended(reason) => return Err(reason),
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

/// Result of a link's session.
enum Outcome {
    /// The rest of the bytes pass unchanged.
    Spliced([Unsent; 2]),
    /// The link ended with it.
    Ended(EndReason),
}

struct SessionPump<'a, 's> {
    link: &'a Link,
    host: &'a SessionHost,
    /// `None` once the bytes pass unchanged.
    session: Option<Box<dyn Session>>,
    effects: Effects,
    /// `None` once the link is known to be a replication link and its verdict is.
    undecided: Option<LinkPermit<'a>>,
    /// The side that has begun a command of the handshake, and since when.
    partial_command: Option<(Instant, Side)>,
    overdraft: Option<OverdraftPermit>,
    /// Bytes read since the link last yielded.
    bytes_since_yield: usize,
    /// True once the session has asked for the link's end.
    closes: bool,
    ends: [End<'s>; 2],
}

/// Amount that a link may read, given the bytes that all links buffer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadBudget {
    /// The link may read as much as fits into the budget.
    Shared,
    /// The link may read the rest of its message, because it has an [`OverdraftPermit`].
    Overdraft,
    Nothing,
}

struct End<'s> {
    read: ReadHalf<'s>,
    write: WriteHalf<'s>,
    input: BytesMut,
    queue: VecDeque<Bytes>,
    queued_bytes: usize,
    /// Bytes of the queue's first buffer that are written. Their memory is free only with the rest of the buffer.
    written_bytes: usize,
    flow: Flow,
    read_closed: bool,
    write_closed: bool,
    /// True once `input` has grown for a large message. It is replaced then as soon as it is empty.
    has_grown: bool,
    /// True until the first bytes have shown that this end does not use TLS.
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

    async fn run(mut self) -> Outcome {
        let reason = loop {
            if let Err(fault) = self.feed_session().await {
                break EndReason::Fault(fault);
            }
            if self.session.is_none() {
                let [dialer, listener] = self.ends;
                // The listener's queue holds the dialer's bytes, and the reverse.
                let unsent = |queue, read_closed| Unsent { bytes: concat(queue), read_closed };
                return Outcome::Spliced([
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
        Outcome::Ended(reason)
    }

    /// Returns true if the link has no more use. A client that has sent its last request still waits for answers; a
    /// replication link needs both ends.
    fn is_over(&self) -> bool {
        let [dialer, listener] = &self.ends;
        listener.read_closed || (dialer.read_closed && self.undecided.is_none())
    }

    /// Feeds the session until it neither takes input nor has effects.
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

    /// Starts or stops the time limit of the handshake. It runs while a side has sent part of a command. A side that
    /// has sent nothing, or only whole commands, may stay idle, and so may one that waits for the other side.
    fn watch_handshake(&mut self) {
        let has_partial = |(_, end): &(Side, &End<'_>)| !end.input.is_empty() && end.flow == Flow::More;
        let partial =
            Side::BOTH.into_iter().zip(&self.ends).find(has_partial).filter(|_| self.undecided.is_some());
        let since = self.partial_command.map_or_else(Instant::now, |(since, _)| since);
        self.partial_command = partial.map(|(side, _)| (since, side));
    }

    /// Returns how much the link may read. While the buffer budget is used up, one link at a time may complete and send
    /// its message; the others wait, or read small messages if they have begun none.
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

    /// Passes a side's input on unchanged.
    fn pass_input(&mut self, from: usize) {
        self.ends[from].flow = Flow::More;
        if !self.ends[from].input.is_empty() {
            let bytes = self.ends[from].input.split().freeze();
            self.ends[1 - from].enqueue(bytes);
        }
    }

    /// Applies the session's effects and notes. Returns true if there were effects.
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
                    let is_replica = matches!(question, Question::Ends { listening_port: Some(_), .. });
                    let answer = Box::pin(self.host.answer(self.link, question)).await;
                    if is_replica && Box::pin(self.host.refuses_empty_master(self.link)).await {
                        // Without its answer, the session takes no more bytes.
                        self.closes = true;
                        break;
                    }
                    if let Some(session) = &mut self.session {
                        session.answer(answer, &mut self.effects)?;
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

    /// Writes a message while no other link writes one of the same sender to the same server.
    async fn send_role(&mut self, to: Side, message: RoleMessage) {
        let turn = self.host.role_turn(self.link, to, message).await;
        let end = &mut self.ends[usize::from(to == Side::Listener)];
        end.enqueue(turn.message.clone());
        // What is not written stays in the queue, and the next write meets the same error.
        let _ = timeout(RECEIVE_TIME_MAX, end.write_queue()).await;
    }

    /// Waits until one side can be read or written, or the link is to end.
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
        let (dialer_reads, listener_reads) = (
            may_read && dialer.reads(listener, queue_bytes_max),
            may_read && listener.reads(dialer, queue_bytes_max),
        );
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

    /// Returns true if this end should be read, given the state of the end that its bytes go to.
    fn reads(&self, other: &Self, queue_bytes_max: usize) -> bool {
        !self.read_closed && self.flow == Flow::More && other.queued_bytes < queue_bytes_max
    }

    /// Returns true if there are bytes to write or to flush.
    fn writes(&self) -> bool {
        !self.queue.is_empty() || self.write.is_unflushed()
    }

    /// Notes how many bytes were read. Fails if the first bytes of a plain connection are TLS. A session would take them for
    /// a client's and let them pass.
    fn on_read(&mut self, count: usize) -> Result<(), TlsError> {
        self.read_closed = count == 0;
        self.has_grown |= self.input.len() > READ_BYTES_MAX;
        let is_tls = std::mem::take(&mut self.expects_plain) && begins_tls(&self.input);
        if is_tls { Err(TlsError::NotPlain) } else { Ok(()) }
    }

    /// Makes room for more of a large message, or gives its memory back.
    fn resize(&mut self) {
        if self.has_grown && self.input.is_empty() {
            (self.input, self.has_grown) = (BytesMut::new(), false);
        } else if self.input.len() > READ_BYTES_MAX {
            buffer::reserve_sparingly(&mut self.input, READ_BYTES_MAX);
        }
    }

    /// Returns the memory that this end uses, in bytes.
    fn buffered(&self) -> usize {
        let input = if self.has_grown { self.input.capacity() } else { self.input.len() };
        input + self.queued_bytes + self.written_bytes
    }

    /// Returns true if it is time to close this end: the other one has closed, and all that it sent is written.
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

/// Returns the side once its time is over.
async fn timed_out(handshake: Option<(Duration, Side)>) -> Side {
    let (time, side) = handshake.unwrap_or((Duration::MAX, Side::Dialer));
    sleep(time).await;
    side
}

/// Reads up to `bytes_max()` bytes, a limit asked for once there is something to read. Until then `into` needs no
/// memory. If it `gathers`, it waits [`GATHER_TIME`] when nothing has arrived yet.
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
    /// A part of the first buffer, in bytes.
    Part(usize),
    /// All that was left of the first buffer.
    Rest(usize),
    /// The queue was empty, and writing to the end is closed.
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
