//! Decodes captured streams into messages, for display or further processing.

use bytes::{Buf, BytesMut};
use segue_core::{Limits, LossPolicy, Release, Side, TappedWord, tap::Excerpt};

use crate::{
    message::{Judged, Memories, Outcome, Scene, judge, length},
    model::MESSAGE,
    plan::{Piece, REQUEST},
    protocol::{Described, Description},
    questions::Questions,
    stop::Failure,
    tools::{
        reader::{Parameters, read_value},
        remark::Remark,
        value::Value,
    },
    unframed::Unframed,
};

/// Maximum size of a decoded message, in bytes.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// Number of consecutive plausible messages needed to confirm a message boundary.
const CONFIRMING_MESSAGES: usize = 8;
/// Maximum number of messages read to confirm one candidate boundary.
const TRIED_MESSAGES_MAX: usize = 1024;

/// A message from a captured stream, or an unframed value that follows a message.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The side that sent the message.
    pub from: Side,
    /// Byte offset of the message in the sender's stream.
    pub position: u64,
    /// Size of the message in bytes.
    pub bytes: usize,
    /// The release whose format was used to decode the message.
    pub release: Release,
    /// The number that the description assigns to `release`.
    pub release_number: i128,
    /// The kind of request that this message replies to, as passed in the description's `request` parameter.
    pub request: i128,
    /// The kind of the message.
    pub name: &'static str,
    /// The type name if this is an unframed value; `None` for a message.
    pub part: Option<String>,
    pub value: Value,
    /// Decoder findings that aren't visible in `value`, such as a wrong checksum.
    pub remarks: Vec<Remark>,
    /// The message's raw bytes, exactly as sent.
    pub raw: Vec<u8>,
}

/// Decodes both directions of a connection.
pub struct Decoder<'a> {
    description: &'a Description,
    releases: [usize; 2],
    streams: [Stream; 2],
    hides_secrets: bool,
}

/// A candidate message, parsed speculatively while searching for a message boundary.
struct Tried {
    bytes: usize,
    /// Whether the message's kind is a known enum value. `None` if the protocol has no message kinds.
    is_named: Option<bool>,
}

#[derive(Default)]
struct Stream {
    input: BytesMut,
    taken: u64,
    /// Minimum number of buffered bytes before the next message can be complete.
    needed: usize,
    unframed: Option<Unframed>,
    memories: Memories,
    questions: Questions,
    is_broken: bool,
}

impl<'a> Decoder<'a> {
    /// Creates a decoder, given the dialer's and the listener's releases. A release may be omitted, in which case the decoder uses
    /// the one announced in the stream, or else the newest.
    #[must_use]
    pub fn new(protocol: &'a Described, releases: [Option<&Release>; 2]) -> Self {
        let description = &*protocol.0;
        let newest = description.releases().len() - 1;
        let releases = releases
            .map(|release| release.and_then(|release| description.position(release)).unwrap_or(newest));
        Self { description, releases, streams: [Stream::default(), Stream::default()], hides_secrets: false }
    }

    /// Makes the decoder redact fields marked with `-segue-secret`.
    #[must_use]
    pub fn hiding_secrets(mut self) -> Self {
        self.hides_secrets = true;
        self
    }

    /// Feeds captured bytes from one side, and returns the messages that are now complete.
    ///
    /// # Errors
    ///
    /// Fails if the stream can't be decoded any further; later bytes from that side are ignored. If valid messages precede the
    /// error, this call returns them and the next call returns the error, even if it supplies no new bytes.
    pub fn feed(&mut self, from: Side, bytes: &[u8]) -> Result<Vec<Decoded>, String> {
        let at = usize::from(from == Side::Listener);
        let mut found = Vec::new();
        if !self.streams[at].is_broken {
            self.streams[at].input.extend_from_slice(bytes);
            loop {
                match self.next(from) {
                    Ok(Some(decoded)) => found.extend(decoded),
                    Ok(None) => break,
                    Err(_) if !found.is_empty() => break,
                    Err(error) => {
                        self.streams[at].is_broken = true;
                        return Err(error);
                    }
                }
            }
        }
        Ok(found)
    }

    /// Returns the number of trailing bytes from this side that don't form a complete message.
    #[must_use]
    pub fn rest(&self, from: Side) -> usize {
        let stream = &self.streams[usize::from(from == Side::Listener)];
        if stream.is_broken { 0 } else { stream.input.len() }
    }

    /// Finds a message boundary in a stream whose start was not captured. `ends` lists the end offsets of the TCP segments, in
    /// ascending order.
    ///
    /// The start of a segment is accepted as a boundary if several plausible messages follow it, or if all remaining messages are
    /// plausible.
    #[must_use]
    pub fn first_boundary(&self, from: Side, bytes: &[u8], ends: &[usize]) -> Option<usize> {
        let is_segment_end = |at: &usize| ends.binary_search(at).is_ok();
        std::iter::once(&0).chain(ends).zip(ends).find_map(|(&start, first_end)| {
            let (mut at, mut are_named, mut aligned) = (start, true, None);
            let mut is_first_aligned = None;
            for count in 1..=TRIED_MESSAGES_MAX {
                let Some(message) = self.try_message(from, bytes.get(at..)?).ok()? else {
                    break;
                };
                let end = at + message.bytes;
                // Zeros and unknown kinds are what the inside of a message looks like.
                if (message.is_named == Some(false) || bytes[at..end].iter().all(|byte| *byte == 0))
                    && !(is_segment_end(&end) && (at == 0 || is_segment_end(&at)))
                {
                    return None;
                }
                at = end;
                are_named &= message.is_named == Some(true);
                aligned = aligned.or(Some(at).filter(is_segment_end));
                if at >= *first_end {
                    is_first_aligned.get_or_insert(is_segment_end(&at));
                }
                if count >= CONFIRMING_MESSAGES && (are_named || aligned.is_some()) {
                    // Without kinds, only the segments are evidence.
                    return if are_named || is_first_aligned == Some(true) { Some(start) } else { aligned };
                }
            }
            (at > start
                && is_segment_end(&at)
                && (are_named || is_first_aligned == Some(true) || at == bytes.len()))
            .then_some(start)
        })
    }

    /// Reads a message without consuming it. Returns `None` if it is incomplete, and an error if it is damaged.
    fn try_message(&self, from: Side, bytes: &[u8]) -> Result<Option<Tried>, ()> {
        let release = self.releases[usize::from(from == Side::Listener)];
        let plan = self.description.plan(release, release, from);
        let piece = &plan.message;
        let limits = &Limits { held_bytes_max: MESSAGE_BYTES_MAX, ..Limits::default() };
        let scene = Scene { plan, piece, limits, on_loss: LossPolicy::Refuse, is_fixed: true };
        let found = length(&scene, &mut Memories::default(), bytes).map_err(drop)?;
        let Some(message) = found.and_then(|length| bytes.get(..length)) else { return Ok(None) };
        let model = &self.description.model;
        let parameters = Parameters { release: model.releases[release].number, from, request: 0 };
        let (value, remarks) = read_value(model, MESSAGE, parameters, false, message).map_err(drop)?;
        if remarks.iter().any(|remark| matches!(remark, Remark::WrongChecksum { .. })) {
            return Err(());
        }
        Ok(Some(Tried { bytes: message.len(), is_named: piece.kind.map(|_| value.has_name()) }))
    }

    /// Returns the next message, `Some(None)` after a step that produced no message (such as skipping unframed bytes), or `None`
    /// if more input is needed.
    #[allow(clippy::option_option, reason = "the two say different things")]
    fn next(&mut self, from: Side) -> Result<Option<Option<Decoded>>, String> {
        let description = self.description;
        let at = usize::from(from == Side::Listener);
        let release = self.releases[at];
        let [dialer, listener] = &mut self.streams;
        let (stream, other) = if at == 0 { (dialer, listener) } else { (listener, dialer) };
        if stream.input.len() < stream.needed.max(1) {
            return Ok(None);
        }
        let plan = description.plan(release, release, from);
        let (piece, kind) = match &mut stream.unframed {
            None => (&plan.message, MESSAGE),
            Some(Unframed::Bytes(search)) => {
                let end = search.end(&stream.input);
                if end.is_some() {
                    stream.unframed = None;
                }
                stream.skip(end.unwrap_or(stream.input.len()));
                return Ok(Some(None));
            }
            Some(Unframed::Values { at, is_first }) => {
                let part = &description.model.unframed[*at];
                let plan = &plan.unframed[*at];
                if !*is_first && stream.input.starts_with(&part.until) {
                    stream.unframed = None;
                    stream.skip(part.until.len());
                    return Ok(Some(None));
                }
                if !*is_first && part.until.starts_with(&stream.input) {
                    return Ok(None);
                }
                let (piece, kind) =
                    if *is_first { (&plan.first, part.first) } else { (&plan.each, part.each) };
                let Some(found) = piece.as_ref().zip(kind) else { return Ok(None) };
                found
            }
        };
        let limits = Limits { held_bytes_max: MESSAGE_BYTES_MAX, ..Limits::default() };
        let scene = Scene { plan, piece, limits: &limits, on_loss: LossPolicy::Refuse, is_fixed: false };
        let position = stream.taken;
        let Stream { input, memories, questions, .. } = stream;
        // A message that is not complete must not count as a question yet.
        match length(&scene, memories, input).map_err(|failure| describe(&failure, position))? {
            Some(bytes) if bytes <= input.len() => {}
            Some(bytes) if bytes > MESSAGE_BYTES_MAX => {
                return Err(format!(
                    "byte {position}: the message has {bytes} bytes, and the limit is {MESSAGE_BYTES_MAX}"
                ));
            }
            needed => {
                stream.needed = needed.unwrap_or_default();
                return Ok(None);
            }
        }
        let judged = judge(&scene, memories, questions, &mut other.questions, input, &mut BytesMut::new());
        let Judged { outcome, follows, .. } = judged.map_err(|failure| describe(&failure, position))?;
        let bytes = match outcome {
            Outcome::Wait(_) => return Ok(None),
            Outcome::Learned(release) => {
                self.releases[at] = release;
                return Ok(Some(None));
            }
            Outcome::Same(bytes) | Outcome::Rewritten(bytes) | Outcome::LeftOut(bytes) => bytes,
        };
        let release_number = description.model.releases[release].number;
        let request = stream.memories.body.slots[usize::from(REQUEST[0])];
        let raw = stream.input[..bytes].to_vec();
        let parameters = Parameters { release: release_number, from, request };
        let (value, remarks) = read_value(&description.model, kind, parameters, self.hides_secrets, &raw)
            .map_err(|error| format!("byte {position}: {error}"))?;
        let decoded = Decoded {
            from,
            position,
            bytes,
            release: description.release(release).clone(),
            release_number,
            request,
            name: piece.kind_name(&stream.memories.body.slots),
            part: (kind != MESSAGE).then(|| description.model.types[kind].name.clone()),
            value,
            remarks,
            raw,
        };
        match &mut stream.unframed {
            Some(Unframed::Values { is_first, .. }) => *is_first = false,
            unframed => *unframed = follows.map(|at| Unframed::new(&description.model, at)),
        }
        stream.skip(bytes);
        Ok(Some(Some(decoded)))
    }
}

/// Decodes a message into a flat list of field names and values, for display to an operator who is tapping the link.
pub fn tapped_words(
    description: &Description,
    piece: &Piece,
    release: usize,
    from: Side,
    request: i128,
    data: &[u8],
) -> Vec<TappedWord> {
    let model = &description.model;
    let parameters = Parameters { release: model.releases[release].number, from, request };
    let mut words = vec![TappedWord::Plain(Excerpt::new(model.types[piece.of].name.as_bytes()))];
    match read_value(model, piece.of, parameters, true, data) {
        Ok((value, _)) => add_words(&value, "", &mut words),
        // Nobody knows where in the message they are.
        Err(_) if model.has_secrets() => words.push(TappedWord::Secret),
        Err(_) => words.push(TappedWord::Value(Excerpt::new(data))),
    }
    if words.len() > TappedWord::COUNT_MAX {
        let omitted = words.len() - TappedWord::COUNT_MAX;
        words.truncate(TappedWord::COUNT_MAX);
        words.push(TappedWord::Omitted(omitted));
    }
    words
}

/// Flattens `value` into `words`, appending the dotted name and the value of each field.
fn add_words(value: &Value, name: &str, words: &mut Vec<TappedWord>) {
    let inner = |id: &str| if name.is_empty() { id.to_owned() } else { format!("{name}.{id}") };
    match value {
        Value::Part(fields) => fields.iter().for_each(|(id, value)| add_words(value, &inner(id), words)),
        Value::List(values) => {
            values
                .iter()
                .enumerate()
                .for_each(|(at, value)| add_words(value, &inner(&at.to_string()), words));
        }
        Value::Secret(_) => {
            words.extend([TappedWord::Plain(Excerpt::new(name.as_bytes())), TappedWord::Secret])
        }
        Value::Named(_, known) => {
            words.push(TappedWord::Plain(Excerpt::new(format!("{name}={known}").as_bytes())))
        }
        value => words.extend([
            TappedWord::Plain(Excerpt::new(name.as_bytes())),
            TappedWord::Value(Excerpt::new(value.to_string().as_bytes())),
        ]),
    }
}

impl Stream {
    fn skip(&mut self, bytes: usize) {
        self.input.advance(bytes);
        self.taken += bytes as u64;
        self.needed = 0;
    }
}

fn describe(failure: &Failure, position: u64) -> String {
    let what = match failure {
        Failure::Malformed(what) | Failure::Refused { what, .. } => what.clone(),
        Failure::Loss(loss) => loss.to_string(),
        Failure::TooLarge { what, limit, max } => format!("{what} is larger than {limit} = {max} bytes"),
    };
    format!("byte {position}: {what}")
}
