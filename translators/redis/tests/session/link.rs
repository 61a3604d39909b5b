//! Simulates a link without sockets: a session, its two ends, and everything that the session outputs.

use bytes::{Bytes, BytesMut};
use segue_core::{
    Answer, Capabilities, Effect, Effects, End, Fact, Fault, FaultKind, Held, Hints, Limits, LossPolicy,
    Mode, Module, Note, PeerSettings, Protocol, Question, Refusal, SecondConnection, Session, Side,
    StreamKey,
};
use segue_redis::{
    Redis,
    capabilities::{DATABASES, MODULES},
};

pub const ID: &str = "0123456789012345678901234567890123456789";
/// The replica's own replication ID, which is used once its offset can diverge from the master's.
pub const OWN_ID: &str = "0707070707070707070707070707070707070707";
pub const MARK: &str = "mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm";
/// Empty snapshots: one from Redis 8.0 without a checksum, and one from 6.0 with a checksum.
pub const EMPTY_12: &[u8] = b"REDIS0012\xff\0\0\0\0\0\0\0\0";
pub const EMPTY_9: &[u8] = b"REDIS0009\xff\x9a\xac\x7a\xbc\xfb\x0f\xad\x74";

/// Pairs of a command's original and new name. The new name is empty if the command is disabled.
pub type RenamedCommands = &'static [(&'static str, &'static str)];

/// A session between two simulated servers, with a record of all its output.
pub struct Link {
    pub session: Box<dyn Session>,
    pub input: [BytesMut; 2],
    pub releases: [Option<&'static str>; 2],
    pub capabilities: [Capabilities; 2],
    /// Whether the operator configured both releases.
    pub is_fixed: bool,
    pub saved: [Option<Bytes>; 2],
    /// Each server's renamed commands, or the reason why the server can't be queried.
    pub names: [Result<RenamedCommands, &'static str>; 2],
    /// The reason why the replica rejects scripts, if it does.
    pub script_refusal: Option<String>,
    pub refuse_early: Option<Refusal>,
    pub refused_before: Option<Refusal>,
    /// The simulated result of checking whether the master still has the content that caused a refusal.
    pub held: Held,
    /// The pairing data that this session receives from the main connection of a dual-channel sync.
    pub joined: Option<Bytes>,
    /// The snapshot details that this session receives from the snapshot connection of a dual-channel sync.
    pub paired_bytes: Option<Bytes>,
    /// Settings that the operator configured for this specific peer.
    pub settings: Option<PeerSettings>,
    pub sent: [Vec<u8>; 2],
    pub notes: Vec<Note>,
    pub effects: Vec<Effect>,
    pub fault: Option<Fault>,
}

const HINTS: Hints = Hints {
    near: Side::Listener,
    mode: Mode::Auto,
    on_loss: LossPolicy::Refuse,
    second_connection: SecondConnection::Strip,
    nonce: [7; 20],
};

/// Returns the capabilities reported by a server with `count` databases.
pub fn databases(count: u64) -> Capabilities {
    Capabilities::default().with(DATABASES, Fact::Number(count))
}

/// Returns the capabilities reported by a server with the given modules loaded.
pub fn modules(loaded: &[(&str, u64)]) -> Capabilities {
    let module = |&(name, version): &(&str, u64)| Module { name: name.to_owned(), version };
    Capabilities::default().with(MODULES, Fact::Modules(loaded.iter().map(module).collect()))
}

pub fn index(side: Side) -> usize {
    usize::from(side == Side::Listener)
}

impl Link {
    pub fn open(
        dialer: Option<&'static str>,
        listener: Option<&'static str>,
        mode: Mode,
        on_loss: LossPolicy,
    ) -> Self {
        let hints = Hints { mode, on_loss, ..HINTS };
        let limits = Limits { held_bytes_max: 4096, handshake_bytes_max: 1024, offset_marks_max: 64 };
        Self {
            session: Redis.open(hints, limits),
            input: Default::default(),
            releases: [dialer, listener],
            capabilities: Default::default(),
            is_fixed: false,
            saved: Default::default(),
            names: [Ok(&[]); 2],
            script_refusal: None,
            refuse_early: None,
            refused_before: None,
            held: Held::Unknown,
            joined: None,
            paired_bytes: None,
            settings: None,
            sent: Default::default(),
            notes: Vec::new(),
            effects: Vec::new(),
            fault: None,
        }
    }

    /// Opens a link from the perspective of the replica's sidecar.
    pub fn at_replica() -> Self {
        let mut link = Self::new(LossPolicy::Refuse);
        link.session = Redis.open(Hints { near: Side::Dialer, ..HINTS }, Limits::default());
        link
    }

    /// Opens a link that allows dual-channel syncs.
    pub fn with_two_connections(dialer: &'static str, listener: &'static str, mode: Mode) -> Self {
        Self::with_two_connections_and(dialer, listener, mode, LossPolicy::Refuse)
    }

    pub fn with_two_connections_and(
        dialer: &'static str,
        listener: &'static str,
        mode: Mode,
        on_loss: LossPolicy,
    ) -> Self {
        let mut link = Self::open(Some(dialer), Some(listener), mode.clone(), on_loss);
        let hints = Hints { second_connection: SecondConnection::Translate, mode, on_loss, ..HINTS };
        link.session = Redis.open(hints, Limits::default());
        link
    }

    pub fn new(on_loss: LossPolicy) -> Self {
        Self::open(Some("redis-6.0"), Some("redis-8.0.2"), Mode::Auto, on_loss)
    }

    /// Opens a link that has completed a full sync and is streaming commands from offset 100.
    pub fn streaming(on_loss: LossPolicy) -> Self {
        let mut link = Self::new(on_loss);
        link.handshake("?", "-1");
        link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
        link.master([EMPTY_12, MARK.as_bytes()].concat());
        link.replica(command("REPLCONF ACK 100"));
        link.sent = Default::default();
        link.notes.clear();
        link
    }

    pub fn handshake(&mut self, id: &str, offset: &str) {
        self.replica(command("PING"));
        self.master("+PONG\r\n");
        for step in ["REPLCONF listening-port 6402", "REPLCONF capa eof capa psync2"] {
            self.replica(command(step));
            self.master("+OK\r\n");
        }
        self.replica(command(&format!("PSYNC {id} {offset}")));
    }

    pub fn replica(&mut self, bytes: impl AsRef<[u8]>) {
        self.feed(Side::Dialer, bytes.as_ref());
    }

    pub fn master(&mut self, bytes: impl AsRef<[u8]>) {
        self.feed(Side::Listener, bytes.as_ref());
    }

    pub fn feed(&mut self, from: Side, bytes: &[u8]) {
        self.input[index(from)].extend_from_slice(bytes);
        let mut out = Effects::new();
        loop {
            let mut moved = false;
            for side in Side::BOTH {
                if self.fault.is_some() || self.effects.contains(&Effect::Splice) {
                    return;
                }
                let before = self.input[index(side)].len();
                let fed = self.session.feed(side, &mut self.input[index(side)], &mut out);
                moved |= self.input[index(side)].len() != before;
                self.notes.extend(out.drain_notes());
                for effect in out.drain().collect::<Vec<_>>() {
                    moved = true;
                    match &effect {
                        Effect::Send(to, bytes) => self.sent[index(*to)].extend_from_slice(bytes),
                        Effect::Ask(question) => {
                            let answer = self.answer(question);
                            self.session.answer(answer, &mut out).unwrap();
                            self.effects.push(effect);
                        }
                        _ => self.effects.push(effect),
                    }
                }
                self.fault = fed.err();
            }
            if !moved {
                return;
            }
        }
    }

    fn answer(&self, question: &Question) -> Answer {
        let end = |name: &str, side: Side| End {
            name: name.into(),
            release: self.releases[index(side)].map(|release| release.parse().unwrap()),
            is_fixed: self.is_fixed,
            capabilities: self.capabilities[index(side)].clone(),
        };
        match question {
            Question::Ends { .. } => Answer::Ends {
                dialer: end("n2", Side::Dialer),
                listener: end("n1", Side::Listener),
                refuse_early: self.refuse_early.clone().map(Box::new),
                refused_before: self.refused_before.clone().map(Box::new),
                joined: self.joined.clone(),
                settings: self.settings.clone().map(Box::new),
            },
            Question::AwaitPaired => Answer::Paired(self.paired_bytes.clone()),
            Question::Bus { .. } | Question::Client => Answer::Stores {
                dialer: end("n2", Side::Dialer).release,
                listener: end("n1", Side::Listener).release,
                capabilities: self.capabilities.clone(),
                hidden: None,
            },
            Question::CanHandOver | Question::ReplicaOffset { .. } => {
                panic!("a question of the bus: {question:?}")
            }
            Question::Content(_) => Answer::Content(self.held.clone()),
            Question::CommandNames(names) => {
                let [dialer, listener] = self.names.map(|renamed| match renamed {
                    Ok(renamed) => Ok(names.iter().map(|name| original(renamed, name)).collect()),
                    Err(why) => Err(why.to_owned()),
                });
                Answer::CommandNames { dialer, listener, script_refusal: self.script_refusal.clone() }
            }
            Question::Stream(_) => {
                Answer::Stream { dialer: self.saved[0].clone(), listener: self.saved[1].clone() }
            }
        }
    }

    /// Returns the state that the relay would have saved under the replica's own replication ID.
    pub fn saved_own_stream(&self) -> Option<Bytes> {
        let mut state = None;
        for effect in &self.effects {
            match effect {
                Effect::Save(key, saved) if *key == own_key() => state = Some(saved.to_vec()),
                Effect::Append(key, step) if *key == own_key() => state.as_mut()?.extend_from_slice(step),
                Effect::Forget(key) if *key == own_key() => state = None,
                _ => {}
            }
        }
        state.map(Bytes::from)
    }

    pub fn finish(&mut self) -> Vec<Effect> {
        let mut out = Effects::new();
        self.session.finish(&mut out);
        out.drain().collect()
    }

    pub fn replica_got(&mut self) -> String {
        String::from_utf8(std::mem::take(&mut self.sent[0])).unwrap()
    }

    pub fn master_got(&mut self) -> String {
        String::from_utf8(std::mem::take(&mut self.sent[1])).unwrap()
    }

    pub fn refusal(&self) -> &Refusal {
        match self.fault.as_ref().map(|fault| &fault.kind) {
            Some(FaultKind::Refused(refusal)) => refusal,
            other => panic!("not refused: {other:?}"),
        }
    }
}

/// Looks up a command's original name, as a server with the given renames would. In these tests, the original names of commands are
/// uppercase.
fn original(renamed: RenamedCommands, name: &[u8]) -> Option<String> {
    let name = std::str::from_utf8(name).unwrap();
    match renamed.iter().find(|(_, new)| new.eq_ignore_ascii_case(name)) {
        Some((original, _)) => Some(original.to_ascii_lowercase()),
        None if renamed.iter().any(|(original, _)| *original == name) => None,
        None => (name == name.to_ascii_uppercase()).then(|| name.to_ascii_lowercase()),
    }
}

pub fn command(text: &str) -> String {
    let words: Vec<_> = text.split(' ').collect();
    let arguments = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), arguments.collect::<String>())
}

/// Returns the key under which the replica's state is saved while it uses its master's replication ID.
pub fn master_key(stream: &str) -> StreamKey {
    StreamKey { stream: stream.into(), follower: "n2".into() }
}

pub fn own_key() -> StreamKey {
    StreamKey { stream: OWN_ID.into(), follower: String::new() }
}
