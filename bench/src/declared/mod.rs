//! Benchmarks a translator generated from a description against a hand-written one, in memory.
//!
//! Both translate `blockd` between releases 1.0 and 2.0. They alternate every few milliseconds, so that background load on the
//! machine affects both equally.

mod by_hand;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use segue_core::{
    Answer, Effect, Effects, End, Hints, Limits, LossPolicy, Mode, Protocol, SecondConnection, Session, Side,
};
use segue_described::Described;
use segue_lab::blockd::{ANSWER, HELLO, READ, WRITE, frame};

use by_hand::BlockdSession;

const BLOCKD: &str = include_str!("../../../translators/described/blockd.ksy");
/// The frame sizes to benchmark, in bytes before translation.
pub const FRAME_BYTES: [usize; 3] = [64, 4 << 10, 64 << 10];
/// Maximum number of bytes fed to a session at once. These chunks don't line up with frame boundaries.
const READ_BYTES: usize = 60_000;
/// Maximum number of frames per turn, which is also the number of outstanding requests.
const FRAMES_MAX: usize = 1024;
const FRAMES_MIN: usize = 16;
const TURN_BYTES: usize = 256 << 10;

/// The kind of translation that the benchmarked frames need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// Replies to `flush`, which pass through unchanged.
    None,
    /// Writes from 1.0 to 2.0, which gain a wider offset, a priority and the block's origin.
    ToNewer,
    /// Blocks sent from 2.0 to 1.0, which lose their origin field.
    ToOlder,
}

impl Change {
    pub const ALL: [Self; 3] = [Self::None, Self::ToNewer, Self::ToOlder];

    pub const fn label(self) -> &'static str {
        match self {
            Self::None => "unchanged",
            Self::ToNewer => "to newer",
            Self::ToOlder => "to older",
        }
    }
}

/// The throughput of each translator, in frames per second.
#[derive(Clone, Copy, Debug)]
pub struct Rates {
    pub declared: f64,
    pub by_hand: f64,
}

/// Benchmarks both translators, alternating between them.
pub fn measure(change: Change, frame_bytes: usize, turns: usize) -> Result<Rates> {
    let turn = Turn::new(change, frame_bytes)?;
    let described = Described::read("blockd.ksy", BLOCKD).map_err(|mistakes| anyhow!("{mistakes:?}"))?;
    let mut declared = Link::open(described.open(hints(), Limits::default()))?;
    let mut by_hand = Link::open(Box::new(BlockdSession::new(&hints(), Limits::default())))?;
    let mut times: [Vec<Duration>; 2] = [Vec::new(), Vec::new()];
    for number in 0..turns.max(2) {
        let mut order = [(0, &mut declared), (1, &mut by_hand)];
        if number % 2 == 1 {
            order.reverse();
        }
        let mut received = [Vec::new(), Vec::new()];
        for (at, link) in order {
            link.received = (number == 0).then(Vec::new);
            let elapsed = turn.run(link)?;
            received[at] = link.received.take().unwrap_or_default().concat();
            // Memory and caches are cold in the first turn.
            if number > 0 {
                times[at].push(elapsed);
            }
        }
        ensure!(
            received[0] == received[1],
            "the two translators send different bytes: {change:?}, {frame_bytes} B"
        );
    }
    // Nothing else has interrupted the fastest turn.
    let [declared, by_hand] =
        times.map(|times| turn.frames as f64 / times.into_iter().min().unwrap_or_default().as_secs_f64());
    Ok(Rates { declared, by_hand })
}

fn hints() -> Hints {
    Hints {
        near: Side::Listener,
        mode: Mode::Auto,
        on_loss: LossPolicy::Refuse,
        second_connection: SecondConnection::Strip,
        nonce: [7; 20],
    }
}

/// The traffic for one turn: requests from a 1.0 dialer, and the replies from a 2.0 listener.
struct Turn {
    questions: Vec<u8>,
    answers: Vec<u8>,
    measured: Side,
    frames: usize,
}

const FLUSH: u16 = 5;

impl Turn {
    fn new(change: Change, frame_bytes: usize) -> Result<Self> {
        let frames = (TURN_BYTES / frame_bytes).clamp(FRAMES_MIN, FRAMES_MAX);
        let (mut questions, mut answers) = (Vec::new(), Vec::new());
        for tag in 0..u32::try_from(frames)? {
            let offset = (tag * 4096).to_be_bytes();
            // Fills a frame that has this many other bytes.
            let data = |others: usize| {
                let data: Vec<u8> = (0..frame_bytes - others).map(|at| (at * 31) as u8).collect();
                let length = (data.len() as u32).to_be_bytes();
                (data, length)
            };
            match change {
                Change::None => {
                    questions.extend(frame(FLUSH, tag, &[]));
                    answers.extend(frame(ANSWER, tag, &[&[0], &data(15).0]));
                }
                Change::ToNewer => {
                    let (data, length) = data(24);
                    questions.extend(frame(WRITE, tag, &[&offset, &[0, 1], &length, &data]));
                    answers.extend(frame(ANSWER, tag, &[&[0; 9]]));
                }
                Change::ToOlder => {
                    let (data, length) = data(23);
                    questions.extend(frame(READ, tag, &[&offset, &[0, 1]]));
                    answers.extend(frame(ANSWER, tag, &[&[0], &length, &data, &[0, 0, 0, 9]]));
                }
            }
        }
        let measured = if change == Change::ToNewer { Side::Dialer } else { Side::Listener };
        let stream = if measured == Side::Dialer { &questions } else { &answers };
        ensure!(stream.len() == frames * frame_bytes, "a frame has another size");
        Ok(Self { questions, answers, measured, frames })
    }

    /// Runs the turn, and returns the time that the session spent on the measured side's frames.
    fn run(&self, link: &mut Link) -> Result<Duration> {
        let questions = link.send(Side::Dialer, &self.questions)?;
        let answers = link.send(Side::Listener, &self.answers)?;
        Ok(if self.measured == Side::Dialer { questions } else { answers })
    }
}

/// Drives a session the way the relay does, but without network I/O.
struct Link {
    session: Box<dyn Session>,
    inputs: [BytesMut; 2],
    effects: Effects,
    /// The session's output, or `None` if it isn't being recorded.
    received: Option<Vec<Bytes>>,
}

impl Link {
    fn open(session: Box<dyn Session>) -> Result<Self> {
        let mut link = Self { session, inputs: Default::default(), effects: Effects::new(), received: None };
        link.send(Side::Dialer, &frame(HELLO, 0, &[&[0, 10], b"\x01a"]))?;
        link.send(Side::Listener, &frame(HELLO, 0, &[&[0, 20], b"\x01b"]))?;
        Ok(link)
    }

    /// Feeds bytes to the session, and returns the time that it spent processing them.
    fn send(&mut self, from: Side, bytes: &[u8]) -> Result<Duration> {
        let mut elapsed = Duration::ZERO;
        for piece in bytes.chunks(READ_BYTES) {
            self.inputs[from as usize].extend_from_slice(piece);
            let start = Instant::now();
            while self.feed(from)? {}
            elapsed += start.elapsed();
        }
        ensure!(self.inputs[from as usize].is_empty(), "a frame was not taken");
        Ok(elapsed)
    }

    /// Feeds the buffered input to the session once, and returns whether it made progress.
    fn feed(&mut self, from: Side) -> Result<bool> {
        let input = &mut self.inputs[from as usize];
        let before = input.len();
        self.session.feed(from, input, &mut self.effects)?;
        let mut has_moved = input.len() != before;
        self.effects.drain_notes().for_each(drop);
        let mut asked = false;
        for effect in self.effects.drain() {
            has_moved = true;
            match effect {
                Effect::Send(_, bytes) => {
                    if let Some(received) = &mut self.received {
                        received.push(bytes);
                    }
                }
                Effect::Ask(_) => asked = true,
                other => bail!("unexpected: {other:?}"),
            }
        }
        if asked {
            let end = |release: &str| -> Result<End> {
                let release = release.parse().ok().context("no release")?;
                Ok(End {
                    name: "node".into(),
                    release: Some(release),
                    is_fixed: false,
                    capabilities: Default::default(),
                })
            };
            let answer = Answer::Ends {
                dialer: end("blockd-1.0")?,
                listener: end("blockd-2.0")?,
                refuse_early: None,
                refused_before: None,
                joined: None,
                settings: None,
            };
            self.session.answer(answer, &mut self.effects)?;
        }
        Ok(has_moved)
    }
}
