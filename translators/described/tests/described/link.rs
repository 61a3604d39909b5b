//! Simulates a link between two servers by driving a session directly, without a relay.

use bytes::BytesMut;
use segue_core::{
    Answer, Effect, Effects, End, Fault, Hints, Limits, LossPolicy, Mode, Note, Protocol, Release,
    SecondConnection, Session, Side,
};
use segue_described::Described;

pub struct Link {
    session: Box<dyn Session>,
    ends: [Option<Release>; 2],
    is_fixed: bool,
    input: [BytesMut; 2],
    /// Bytes that each side has received.
    pub received: [Vec<u8>; 2],
    pub notes: Vec<Note>,
    pub is_spliced: bool,
    /// Whether an operator is tapping the link, which forces every translated message to be fully parsed.
    pub is_tapped: bool,
}

pub fn hints(on_loss: LossPolicy) -> Hints {
    Hints {
        near: Side::Listener,
        mode: Mode::Auto,
        on_loss,
        second_connection: SecondConnection::Strip,
        nonce: [0; 20],
    }
}

impl Link {
    /// Opens a link between a dialer and a listener. A release given as `None` must be announced on the wire.
    pub fn new(protocol: &Described, ends: [Option<&str>; 2], on_loss: LossPolicy, limits: Limits) -> Self {
        Self {
            session: protocol.open(hints(on_loss), limits),
            ends: ends.map(|release| release.map(|release| release.parse().unwrap())),
            is_fixed: false,
            input: [BytesMut::new(), BytesMut::new()],
            received: [Vec::new(), Vec::new()],
            notes: Vec::new(),
            is_spliced: false,
            is_tapped: false,
        }
    }

    /// Feeds bytes from one side into the session.
    pub fn send(&mut self, from: Side, bytes: &[u8]) -> Result<(), Fault> {
        let at = usize::from(from == Side::Listener);
        self.input[at].extend_from_slice(bytes);
        loop {
            let before = self.input[at].len();
            if self.is_spliced {
                let rest = self.input[at].split();
                self.received[1 - at].extend_from_slice(&rest);
                return Ok(());
            }
            let mut out = Effects::new();
            out.set_tapped(self.is_tapped);
            let fed = self.session.feed(from, &mut self.input[at], &mut out);
            let was_asked = self.apply(&mut out);
            fed?;
            if !was_asked && self.input[at].len() == before {
                return Ok(());
            }
        }
    }

    fn apply(&mut self, out: &mut Effects) -> bool {
        let mut was_asked = false;
        self.notes.extend(out.drain_notes());
        for effect in out.drain().collect::<Vec<_>>() {
            match effect {
                Effect::Send(to, bytes) => {
                    self.received[usize::from(to == Side::Listener)].extend_from_slice(&bytes);
                }
                Effect::Ask(_) => {
                    was_asked = true;
                    let mut answered = Effects::new();
                    let [dialer, listener] = self.ends.clone().map(|release| End {
                        name: "node".into(),
                        release,
                        is_fixed: self.is_fixed,
                        capabilities: Default::default(),
                    });
                    let answer = Answer::Ends {
                        dialer,
                        listener,
                        refuse_early: None,
                        refused_before: None,
                        joined: None,
                        settings: None,
                    };
                    self.session.answer(answer, &mut answered).unwrap();
                    self.apply(&mut answered);
                }
                Effect::Splice => self.is_spliced = true,
                other => panic!("unexpected: {other:?}"),
            }
        }
        was_asked
    }

    /// Returns the number of bytes from this side that are buffered until more input arrives.
    pub fn waiting(&self, from: Side) -> usize {
        self.input[usize::from(from == Side::Listener)].len()
    }

    /// Returns the kind of each loss reported so far.
    pub fn losses(&self) -> Vec<&'static str> {
        let loss = |note: &Note| match note {
            Note::Lost(loss) => Some(loss.kind),
            _ => None,
        };
        self.notes.iter().filter_map(loss).collect()
    }
}
