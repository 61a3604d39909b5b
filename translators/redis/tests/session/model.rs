//! Simulates a master and a replica that track offsets like real servers, connected through a session across repeated reconnects.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use segue_core::{
    Answer, Effect, Effects, End, Hints, Limits, LossPolicy, Mode, Protocol, Question, SecondConnection,
    Session, Side, StreamKey, StreamPosition,
};
use segue_redis::Redis;

use crate::link::{self, EMPTY_12, ID, MARK, command};

/// The master's offset at the start of its stream.
pub const START: usize = 100;

/// The point at which a link breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    Never,
    /// The link breaks after this many bytes have been sent to the replica.
    AtReplica(usize),
    /// The link breaks after this many bytes of the master's stream have been translated and delivered to the replica.
    AtMaster(usize),
}

/// What happens to the sidecar when the link breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sidecar {
    /// The sidecar keeps running and notices the disconnect.
    Lives,
    /// The sidecar crashes, keeping only the state that it saved before sending the last byte.
    Dies,
}

pub struct Site {
    /// The replica's and the master's release, each optionally followed by its number of databases, as in `redis-7.4/1`.
    releases: [&'static str; 2],
    pub stream: Vec<u8>,
    /// Number of bytes fed to the session per call.
    pub piece: usize,
    pub replica: Replica,
    pub full_syncs: usize,
    pub partial_syncs: usize,
    /// The last offset that the replica acknowledged to the master, in terms of the master's stream.
    pub acknowledged: usize,
    /// Number of links on which the replica had no offset to resume from.
    pub from_nothing: usize,
    saved: BTreeMap<StreamKey, Vec<u8>>,
    links: u8,
}

impl Site {
    pub fn new(releases: [&'static str; 2], stream: &[u8]) -> Self {
        Self {
            releases,
            stream: stream.to_vec(),
            piece: usize::MAX,
            replica: Replica::default(),
            full_syncs: 0,
            partial_syncs: 0,
            acknowledged: 0,
            from_nothing: 0,
            saved: BTreeMap::new(),
            links: 0,
        }
    }

    /// Reconnects until the whole stream has been delivered.
    pub fn finish(&mut self) {
        for _ in 0..5 {
            if !self.link(Cut::Never, Sidecar::Lives).closed {
                return;
            }
        }
        panic!("the session ends every link");
    }

    /// Runs one link from its handshake until it breaks at `cut` or all traffic has been delivered.
    pub fn link(&mut self, cut: Cut, sidecar: Sidecar) -> Wire {
        self.links += 1;
        self.from_nothing += usize::from(self.replica.follows.is_none());
        let hints = Hints {
            near: Side::Listener,
            mode: Mode::Auto,
            on_loss: LossPolicy::Degrade,
            second_connection: SecondConnection::Strip,
            nonce: [self.links; 20],
        };
        let mut wire = Wire { cut, sidecar, got: 0, broken: false, closed: false };
        let mut session = Redis.open(hints, Limits::default());
        let mut input = [BytesMut::from(&self.replica.dial()[..]), BytesMut::new()];
        let mut unfed = [BytesMut::new(), BytesMut::new()];
        loop {
            let mut moved = false;
            for (side, at) in [(Side::Dialer, 0), (Side::Listener, 1)] {
                let mut out = Effects::new();
                let piece = unfed[at].len().min(self.piece);
                input[at].unsplit(unfed[at].split_to(piece));
                let before = input[at].len();
                session.feed(side, &mut input[at], &mut out).unwrap();
                moved |= piece > 0 || input[at].len() != before;
                moved |= self.apply_effects(out, &mut *session, &mut wire, &mut unfed);
                if wire.broken && sidecar == Sidecar::Dies {
                    self.replica.cut_off();
                    return wire;
                }
            }
            if !moved || wire.closed {
                break;
            }
        }
        // Nobody asks for the position while the master's last command or transaction is incomplete.
        let sent = (START + self.stream.len()) as u64;
        if let Some(StreamPosition { master, replica }) = session.position()
            && let Some((_, applied)) = self.replica.follows.as_ref().filter(|_| cut == Cut::Never)
            && (master, &self.replica.queued) == (sent, &None)
        {
            assert_eq!(replica, *applied as u64, "the replica has everything");
        }
        let mut out = Effects::new();
        session.finish(&mut out);
        wire.broken = true;
        self.apply_effects(out, &mut *session, &mut wire, &mut unfed);
        self.replica.cut_off();
        wire
    }

    fn apply_effects(
        &mut self,
        mut out: Effects,
        session: &mut dyn Session,
        wire: &mut Wire,
        unfed: &mut [BytesMut; 2],
    ) -> bool {
        let mut any = false;
        for effect in out.drain().collect::<Vec<_>>() {
            any = true;
            match effect {
                Effect::Save(key, state) => drop(self.saved.insert(key, state.to_vec())),
                Effect::Append(key, step) => self.saved.get_mut(&key).unwrap().extend(step),
                Effect::Forget(key) => drop(self.saved.remove(&key)),
                Effect::Ask(question) => {
                    let answer = self.answer(&question);
                    session.answer(answer, &mut Effects::new()).unwrap();
                }
                Effect::Close => wire.closed = true,
                Effect::SendRole(..) => panic!("this link is not of the bus"),
                Effect::Splice => panic!("the link is not rewritten"),
                Effect::OfferPairing(..) | Effect::SendToPaired(_) => panic!("this link has one connection"),
                Effect::Send(Side::Listener, bytes) => {
                    unfed[1].extend_from_slice(&self.master(&bytes, wire.cut));
                }
                Effect::Send(Side::Dialer, _) if wire.broken => {}
                Effect::Send(Side::Dialer, bytes) => {
                    let got = wire.take(&bytes);
                    unfed[0].extend_from_slice(&self.replica.take(got, self.full_syncs));
                    if wire.broken && wire.sidecar == Sidecar::Dies {
                        return any;
                    }
                }
            }
        }
        any
    }

    fn answer(&self, question: &Question) -> Answer {
        let end = |name: &str, store: &str| {
            let (release, databases) = store.split_once('/').unwrap_or((store, ""));
            let capabilities = databases.parse().map(link::databases).unwrap_or_default();
            End { name: name.into(), release: release.parse().ok(), is_fixed: false, capabilities }
        };
        let saved_state = |stream: &str, follower: &str| {
            let key = |follower: &str| StreamKey { stream: stream.into(), follower: follower.into() };
            let saved = self.saved.get(&key(follower)).or_else(|| self.saved.get(&key("")));
            saved.map(|state| Bytes::copy_from_slice(state))
        };
        match question {
            Question::Ends { .. } => Answer::Ends {
                dialer: end("n2", self.releases[0]),
                listener: end("n1", self.releases[1]),
                refuse_early: None,
                refused_before: None,
                joined: None,
                settings: None,
            },
            Question::Stream(id) => {
                Answer::Stream { dialer: saved_state(id, "n2"), listener: saved_state(id, "n1") }
            }
            Question::CommandNames(names) => {
                let names: Vec<_> =
                    names.iter().map(|name| Some(String::from_utf8_lossy(name).into_owned())).collect();
                Answer::CommandNames { dialer: Ok(names.clone()), listener: Ok(names), script_refusal: None }
            }
            Question::Bus { .. }
            | Question::Client
            | Question::CanHandOver
            | Question::ReplicaOffset { .. }
            | Question::AwaitPaired
            | Question::Content(_) => {
                panic!("unexpected question {question:?}")
            }
        }
    }

    /// Simulates the master's response to `requests`: a status line, a snapshot, and the stream from the requested offset.
    fn master(&mut self, requests: &[u8], cut: Cut) -> Vec<u8> {
        let mut answer = Vec::new();
        for words in commands(requests) {
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            match words[..] {
                ["REPLCONF", "ACK", offset] => {
                    let offset = offset.parse().unwrap();
                    assert!(offset >= self.acknowledged, "the acknowledged offset decreased");
                    self.acknowledged = offset;
                }
                ["PSYNC", id, next] => {
                    let end = match cut {
                        Cut::AtMaster(sent) => sent,
                        _ => self.stream.len(),
                    };
                    let from = next.parse::<usize>().ok().and_then(|next| next.checked_sub(START + 1));
                    match from.filter(|from| id == ID && *from <= end) {
                        Some(from) => {
                            self.partial_syncs += 1;
                            answer.extend_from_slice(b"+CONTINUE\r\n");
                            answer.extend_from_slice(&self.stream[from..end]);
                        }
                        None => {
                            self.full_syncs += 1;
                            let head = format!("+FULLRESYNC {ID} {START}\r\n$EOF:{MARK}\r\n");
                            answer.extend_from_slice(head.as_bytes());
                            answer.extend_from_slice(EMPTY_12);
                            answer.extend_from_slice(MARK.as_bytes());
                            answer.extend_from_slice(&self.stream[..end]);
                        }
                    }
                }
                _ => answer.extend_from_slice(b"+OK\r\n"),
            }
        }
        answer
    }
}

/// The simulated connection to the replica for one link.
pub struct Wire {
    cut: Cut,
    sidecar: Sidecar,
    pub got: usize,
    broken: bool,
    /// Whether the session has closed the link.
    pub closed: bool,
}

impl Wire {
    fn take<'b>(&mut self, bytes: &'b [u8]) -> &'b [u8] {
        let left = match self.cut {
            Cut::AtReplica(most) => most - self.got,
            _ => usize::MAX,
        };
        let got = &bytes[..left.min(bytes.len())];
        self.got += got.len();
        self.broken = got.len() == left;
        got
    }
}

/// A simulated replica. It advances its offset as every real release was observed to: blank lines only count with the next command,
/// and a transaction only counts once it is complete.
#[derive(Default)]
pub struct Replica {
    /// The replica's current replication ID and offset.
    pub follows: Option<(String, usize)>,
    /// The executed commands, each with its database.
    pub done: Vec<String>,
    pub db: String,
    input: Vec<u8>,
    mark: Option<Vec<u8>>,
    phase: Phase,
    read: usize,
    queued: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Handshake,
    Snapshot,
    Stream,
}

impl Replica {
    fn dial(&self) -> String {
        let psync = match &self.follows {
            Some((id, offset)) => format!("PSYNC {id} {}", offset + 1),
            None => "PSYNC ? -1".to_owned(),
        };
        ["PING", "REPLCONF listening-port 6402", "REPLCONF capa eof capa psync2", &psync]
            .map(command)
            .concat()
    }

    fn cut_off(&mut self) {
        if self.phase == Phase::Snapshot {
            self.follows = None;
        }
        self.input.clear();
        (self.queued, self.mark, self.phase) = (None, None, Phase::Handshake);
    }

    /// Processes bytes from the master, and returns the replica's response.
    fn take(&mut self, bytes: &[u8], full_syncs: usize) -> Vec<u8> {
        self.input.extend_from_slice(bytes);
        while match self.phase {
            Phase::Handshake => self.line(),
            Phase::Snapshot => self.snapshot(full_syncs),
            Phase::Stream => self.command(),
        } {}
        match (&self.follows, self.phase) {
            (Some((_, offset)), Phase::Stream) => command(&format!("REPLCONF ACK {offset}")).into(),
            _ => Vec::new(),
        }
    }

    fn line(&mut self) -> bool {
        let Some(end) = self.input.windows(2).position(|window| window == b"\r\n") else { return false };
        let line = String::from_utf8(self.input.drain(..end + 2).collect()).unwrap();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["+FULLRESYNC", id, offset] => {
                self.follows = Some((id.to_owned(), offset.parse().unwrap()));
                self.phase = Phase::Snapshot;
            }
            ["+CONTINUE", ref id @ ..] => {
                let (follows, offset) = self.follows.as_mut().unwrap();
                id.iter().for_each(|id| *follows = (*id).to_owned());
                self.read = *offset;
                self.phase = Phase::Stream;
            }
            _ => {}
        }
        true
    }

    fn snapshot(&mut self, full_syncs: usize) -> bool {
        if self.mark.is_none() {
            let Some(end) = self.input.windows(2).position(|window| window == b"\r\n") else { return false };
            let line: Vec<u8> = self.input.drain(..end + 2).collect();
            self.mark = line.strip_prefix(b"$EOF:").map(|mark| mark[..40].to_vec());
        }
        let Some(mark) = self.mark.as_ref().filter(|mark| self.input.ends_with(mark)) else { return false };
        assert!(self.input.len() > mark.len() && full_syncs > 0);
        self.input.clear();
        self.done.clear();
        self.db = "0".to_owned();
        self.read = self.follows.as_ref().unwrap().1;
        self.phase = Phase::Stream;
        true
    }

    fn command(&mut self) -> bool {
        let blank = self.input.iter().take_while(|byte| b"\r\n".contains(byte)).count();
        self.input.drain(..blank);
        self.read += blank;
        let Some((words, length)) = first_command(&self.input) else { return false };
        self.input.drain(..length);
        self.read += length;
        match (words[0].to_ascii_uppercase().as_str(), &mut self.queued) {
            ("MULTI", queued) => *queued = Some(Vec::new()),
            ("EXEC", queued) => self.done.append(&mut queued.take().unwrap()),
            ("PING" | "REPLCONF", None) => {}
            ("SELECT", None) => self.db.clone_from(&words[1]),
            (_, Some(queued)) => queued.push(format!("{}: {}", self.db, words.join(" "))),
            (_, None) => self.done.push(format!("{}: {}", self.db, words.join(" "))),
        }
        if self.queued.is_none() {
            self.follows.as_mut().unwrap().1 = self.read;
        }
        true
    }
}

pub fn commands(mut bytes: &[u8]) -> Vec<Vec<String>> {
    let mut all = Vec::new();
    while let Some((words, length)) = first_command(bytes) {
        all.push(words);
        bytes = &bytes[length..];
    }
    all
}

/// Parses the first command in `bytes`, returning its arguments and its length in bytes.
fn first_command(bytes: &[u8]) -> Option<(Vec<String>, usize)> {
    let mut at = 0;
    let mut line = || {
        let end = at + bytes.get(at..)?.windows(2).position(|window| window == b"\r\n")?;
        let line = std::str::from_utf8(&bytes[at..end]).unwrap();
        at = end + 2;
        Some(line)
    };
    let count: usize = line()?.strip_prefix('*').unwrap().parse().unwrap();
    let mut words = Vec::new();
    for _ in 0..count {
        line()?;
        words.push(line()?.to_owned());
    }
    Some((words, at))
}
