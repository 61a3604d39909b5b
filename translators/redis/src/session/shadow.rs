//! Shadow translation: a dry run that reports what another release would receive, while the real traffic is forwarded unchanged.
//!
//! It must never affect the link. Any failure here stops only the shadow.

use bytes::{Buf, Bytes, BytesMut};
use segue_core::{Effects, FaultKind, Limits, LossPolicy, Note, Shadowed, buffer};

use super::master::unexpected_reply;
use crate::{
    command_stream::{CommandStream, Fed, ReplicationIdentity},
    offsets::OffsetMap,
    releases::Pair,
    rules::Rules,
    snapshot::{MARK_BYTES, Snapshot},
};

/// Maximum size of a value or command that the shadow buffers.
const HELD_BYTES_MAX: usize = 8 << 20;
/// Shadow translation always uses the `degrade` policy, so that it counts every loss instead of stopping at the first.
const POLICY: LossPolicy = LossPolicy::Degrade;

pub struct Shadow {
    pair: Pair,
    limits: Limits,
    state: State,
    input: BytesMut,
    /// The translation's output. Only the notes are used; the bytes are discarded.
    output: Effects,
}

enum State {
    /// Waiting for the master's reply to `PSYNC`.
    Asked,
    /// Waiting for the snapshot header.
    Announced,
    Snapshot(Box<Snapshot>),
    Streaming(Box<CommandStream>),
}

impl Shadow {
    pub fn new(pair: Pair, limits: Limits) -> Self {
        let limits = Limits { held_bytes_max: limits.held_bytes_max.min(HELD_BYTES_MAX), ..limits };
        Self { pair, limits, state: State::Asked, input: BytesMut::new(), output: Effects::new() }
    }

    /// Translates bytes sent by the master, and reports the resulting rewrites and losses.
    ///
    /// # Errors
    /// Returns the fault that stopped the translation. The shadow can't be used afterwards.
    pub fn observe(&mut self, sent: &[u8], out: &mut Effects) -> Result<(), FaultKind> {
        self.input.extend_from_slice(sent);
        let mut observed = Ok(true);
        while matches!(observed, Ok(true)) {
            observed = self.step();
            self.output.drain();
            for note in self.output.drain_notes() {
                match note {
                    Note::Translated(rule) => out.note(Note::Shadowed(Shadowed::Translated(rule))),
                    Note::Lost(loss) => out.note(Note::Shadowed(Shadowed::Lost(loss))),
                    _ => {}
                }
            }
        }
        buffer::shrink(&mut self.input);
        observed.map(drop)
    }

    pub fn held_bytes(&self) -> usize {
        let snapshot = if let State::Snapshot(snapshot) = &self.state { snapshot.held_bytes() } else { 0 };
        buffer::used_bytes(&self.input) + snapshot
    }

    /// Processes the next piece of input. Returns false if more input is needed.
    fn step(&mut self) -> Result<bool, FaultKind> {
        match &mut self.state {
            State::Asked | State::Announced => {
                let Some(line) = self.line()? else { return Ok(false) };
                self.state = match self.state {
                    State::Asked => self.answer(&line)?,
                    _ => {
                        let nonce = [0; MARK_BYTES / 2];
                        let snapshot =
                            Snapshot::new(line.trim_ascii_end(), &self.pair, POLICY, self.limits, &nonce)?;
                        State::Snapshot(Box::new(snapshot))
                    }
                };
                Ok(true)
            }
            State::Snapshot(snapshot) => {
                if !snapshot.feed(&mut self.input, &mut self.output)? {
                    return Ok(false);
                }
                let changeable = snapshot.take_changeable();
                let mut stream = self.stream();
                stream.lost_in_snapshot(&changeable, &mut self.output);
                if let State::Snapshot(snapshot) =
                    std::mem::replace(&mut self.state, State::Streaming(stream))
                {
                    snapshot.end(&mut self.output);
                }
                Ok(true)
            }
            State::Streaming(stream) => {
                let fed = stream.feed(&mut self.input, &mut self.output)?;
                // Nobody acknowledges this stream, so its map would only grow.
                let applied = stream.position().replica;
                stream.acknowledge(applied, &mut self.output);
                match fed {
                    Fed::Continues => Ok(false),
                    Fed::NeedsNames(_) => {
                        let unknown = || Err("a shadow queries no server".to_owned());
                        stream.learn_names(unknown(), unknown(), None);
                        Ok(true)
                    }
                    // A shadow has an ID of its own. It can't repeat its sync, as after a streamed `SET` with an unknown option.
                    Fed::NeedsOwnReplid | Fed::NeedsFullSync => Err(unexpected_reply("another sync")),
                }
            }
        }
    }

    /// Returns the next line that is not blank.
    fn line(&mut self) -> Result<Option<Bytes>, FaultKind> {
        let blank = self.input.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
        self.input.advance(blank);
        let max = self.limits.handshake_bytes_max;
        match self.input.iter().take(max).position(|&byte| byte == b'\n') {
            Some(end) => Ok(Some(self.input.split_to(end + 1).freeze())),
            None if self.input.len() < max => Ok(None),
            None => Err(FaultKind::TooLarge {
                what: "a line of the handshake",
                limit: "handshake_bytes_max",
                max,
            }),
        }
    }

    /// Handles the master's reply to a sync request or to a command that precedes it. In a dual-channel sync, each connection has
    /// its own shadow.
    fn answer(&mut self, line: &[u8]) -> Result<State, FaultKind> {
        match line.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
            b"+FULLRESYNC" => Ok(State::Announced),
            b"+CONTINUE" | b"+RDBCHANNELSYNC" => Ok(State::Streaming(self.stream())),
            b"+DUALCHANNELSYNC" | b"+OK" => Ok(State::Asked),
            word if word.starts_with(b"$ENDOFF:") => Ok(State::Announced),
            word if word.starts_with(b"-") => Ok(State::Asked),
            _ => Err(unexpected_reply(&String::from_utf8_lossy(line.trim_ascii_end()))),
        }
    }

    /// Creates the rewriter for the command stream. It treats the receiver as a tool rather than a replica, so that no resume
    /// state is saved. Both offsets start at 0, since only their difference matters.
    fn stream(&mut self) -> Box<CommandStream> {
        let identity = ReplicationIdentity {
            master_replid: String::new(),
            follower: String::new(),
            own_replid: Some(String::new()),
            earlier: None,
            incomplete: false,
            is_reader: true,
        };
        let map = OffsetMap::new(0, 0, self.limits.offset_marks_max);
        let rules = Rules::new(self.pair.clone(), POLICY);
        Box::new(CommandStream::new(rules, self.limits, POLICY, identity, map, &mut self.output))
    }
}
