//! Parses and writes RESP commands.
//!
//! A command is an array of bulk strings: `*<argc>\r\n` followed by `argc` times `$<len>\r\n<len bytes>\r\n`. Blank lines (`\n`,
//! `\r\n`) and empty arrays (`*0\r\n`, `*-1\r\n`) may appear between commands; every release ignores them but counts them toward
//! the replication offset.
//!
//! All parsers are incremental: they take a slice that starts at the unit to parse, and return how far they read.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use segue_core::FaultKind;

/// The arguments of a command, beginning with its name.
pub type Command = Vec<Bytes>;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Maximum length of a length line, enough for `*` or `$`, a sign, 19 digits and `\r\n`.
const LINE_BYTES_MAX: usize = 32;
/// Maximum length of a command name, with room for commands that an operator has renamed to long random strings.
const NAME_BYTES_MAX: usize = 256;
/// Redis's own limit on the number of arguments in a command. The size of each argument is limited by `proto-max-bulk-len`.
const ARGUMENTS_MAX: i64 = 1 << 31;

/// The result of parsing the first bytes of a command stream.
#[derive(Debug, PartialEq, Eq)]
pub enum Head<'a> {
    /// More input is needed to decide.
    Incomplete,
    /// A blank line or empty array, with its length in bytes. Servers count it toward the replication offset but otherwise ignore
    /// it.
    Blank(usize),
    /// The start of a command: its argument count, its name, and the offset just past the name's `\r\n`.
    Command { argc: u64, name: &'a [u8], end: usize },
    /// Bytes that are not a RESP array: an inline command, TLS, or an unknown protocol.
    Foreign,
}

#[inline]
pub fn head(input: &[u8]) -> Result<Head<'_>, FaultKind> {
    match input {
        [] | [b'\r'] => return Ok(Head::Incomplete),
        [b'\n', ..] => return Ok(Head::Blank(1)),
        [b'\r', b'\n', ..] => return Ok(Head::Blank(2)),
        [b'*', ..] => {}
        _ => return Ok(Head::Foreign),
    }
    let Some((argc, argc_end)) = number(input, b'*')? else { return Ok(Head::Incomplete) };
    if argc <= 0 {
        return Ok(Head::Blank(argc_end));
    }
    if argc > ARGUMENTS_MAX {
        return Err(malformed(format!("a command of {argc} arguments")));
    }
    let rest = input.get(argc_end..).unwrap_or_default();
    let Some((len, start)) = bulk_length(rest)? else { return Ok(Head::Incomplete) };
    if len > NAME_BYTES_MAX {
        return Err(malformed(format!("a command name of {len} bytes")));
    }
    let Some(body) = rest.get(start..start + len + 2) else { return Ok(Head::Incomplete) };
    let Some(name) = body.strip_suffix(b"\r\n") else { return Err(unterminated()) };
    Ok(Head::Command { argc: argc.unsigned_abs(), name, end: argc_end + start + len + 2 })
}

/// Splits the next argument off the rest of a command. Returns `None` if the argument is incomplete or malformed.
#[inline]
pub fn split_argument(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, start) = bulk_length(input).ok()??;
    let (argument, rest) = input.get(start..)?.split_at_checked(len)?;
    Some((argument, rest.strip_prefix(b"\r\n")?))
}

/// The arguments of the command at the front of some input.
pub enum Arguments<'a> {
    Whole { command: Vec<&'a [u8]>, bytes: usize },
    Incomplete,
    Malformed,
}

/// Parses the first command without copying or consuming it.
pub fn arguments(input: &[u8]) -> Arguments<'_> {
    /// Enough for most commands, so that the list rarely grows.
    const CAPACITY: usize = 16;
    let (argc, mut rest) = match number(input, b'*') {
        Ok(Some((argc, end))) => (argc, input.get(end..).unwrap_or_default()),
        Ok(None) => return Arguments::Incomplete,
        Err(_) => return Arguments::Malformed,
    };
    let mut arguments = Vec::with_capacity(CAPACITY);
    for _ in 0..argc {
        let Some((argument, after)) = split_argument(rest) else {
            return match bulk_length(rest) {
                Ok(None) => Arguments::Incomplete,
                Ok(Some((len, start))) if rest.len() < start + len + 2 => Arguments::Incomplete,
                Ok(Some(_)) | Err(_) => Arguments::Malformed,
            };
        };
        arguments.push(argument);
        rest = after;
    }
    Arguments::Whole { command: arguments, bytes: input.len() - rest.len() }
}

/// Returns the first byte of the given argument of the first command, or `None` if that byte hasn't arrived.
pub fn first_byte(input: &[u8], argument: usize) -> Result<Option<u8>, FaultKind> {
    Ok(place_of(input, argument)?.and_then(|place| input.get(place.start).copied()))
}

/// Returns the given argument of the first command, or `None` if it hasn't fully arrived.
pub fn argument(input: &[u8], argument: usize) -> Result<Option<&[u8]>, FaultKind> {
    Ok(place_of(input, argument)?.and_then(|place| input.get(place)))
}

/// Returns the byte range of the given argument of the first command, which may extend past the end of `input`. Returns `None` if
/// the argument's length line hasn't arrived.
fn place_of(input: &[u8], argument: usize) -> Result<Option<Range<usize>>, FaultKind> {
    let Some((_, mut at)) = number(input, b'*')? else { return Ok(None) };
    for place in 0.. {
        let Some((len, start)) = bulk_length(input.get(at..).unwrap_or_default())? else { break };
        at += start;
        if place == argument {
            return Ok(Some(at..at.saturating_add(len)));
        }
        at = at.saturating_add(len + 2);
    }
    Ok(None)
}

/// Finds the end of a command that is being forwarded unchanged, without buffering any of it.
#[derive(Debug)]
pub struct Pass {
    arguments_left: u64,
    /// Remaining bytes of the current argument, including its `\r\n`.
    bulk_left: u64,
}

impl Pass {
    pub const fn new(arguments_left: u64) -> Self {
        Self { arguments_left, bulk_left: 0 }
    }

    pub const fn done(&self) -> bool {
        self.arguments_left == 0 && self.bulk_left == 0
    }

    /// Returns how many bytes at the front of `input` belong to the command and can be forwarded.
    pub fn advance(&mut self, input: &[u8]) -> Result<usize, FaultKind> {
        let mut at = 0;
        loop {
            let rest = input.get(at..).unwrap_or_default();
            if self.bulk_left > 0 && !rest.is_empty() {
                let taken = rest.len().min(usize::try_from(self.bulk_left).unwrap_or(usize::MAX));
                self.bulk_left -= taken as u64;
                at += taken;
            } else if self.bulk_left == 0 && self.arguments_left > 0 {
                let Some((len, end)) = bulk_length(rest)? else { return Ok(at) };
                self.arguments_left -= 1;
                self.bulk_left = len as u64 + 2;
                at += end;
            } else {
                return Ok(at);
            }
        }
    }
}

/// Finds reply boundaries in a server's RESP2 or RESP3 output, without buffering any of it.
#[derive(Debug, Default)]
pub struct Replies {
    /// Number of elements remaining in the current reply; 0 between replies.
    elements_left: u64,
    /// Remaining bytes of the current string, including its `\r\n`.
    bulk_left: u64,
    line: Option<ReplyLine>,
    /// Whether the current reply is an unsolicited push message.
    is_push: bool,
}

/// Parser state for a partially read reply line.
#[derive(Debug)]
struct ReplyLine {
    kind: u8,
    number: u64,
    is_negative: bool,
}

impl Replies {
    /// Creates a parser that starts in the middle of a single-line reply.
    pub const fn in_line() -> Self {
        let line = ReplyLine { kind: b'+', number: 0, is_negative: false };
        Self { elements_left: 1, bulk_left: 0, line: Some(line), is_push: false }
    }

    /// Returns whether the parser is between replies.
    pub const fn is_idle(&self) -> bool {
        self.elements_left == 0
    }

    /// Consumes `bytes` and returns how many replies they complete, not counting push messages.
    pub fn count(&mut self, mut bytes: &[u8]) -> u64 {
        let mut ended = 0;
        while let Some((first, rest)) = bytes.split_first() {
            // A blank line keeps the connection alive.
            if self.is_idle() && matches!(first, b'\r' | b'\n') {
                bytes = rest;
                continue;
            }
            bytes = bytes.get(self.advance(bytes)..).unwrap_or_default();
            ended += u64::from(self.is_idle() && !self.is_push);
        }
        ended
    }

    /// Consumes bytes up to the end of the current reply (or the next one, if idle), and returns how many were consumed.
    pub fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        while let Some(rest @ [first, ..]) = bytes.get(at..) {
            if self.bulk_left > 0 {
                let skipped = rest.len().min(usize::try_from(self.bulk_left).unwrap_or(usize::MAX));
                self.bulk_left -= skipped as u64;
                self.elements_left = self.elements_left.saturating_sub(u64::from(self.bulk_left == 0));
                at += skipped;
            } else {
                if self.is_idle() {
                    (self.elements_left, self.is_push) = (1, *first == b'>');
                }
                let mut line =
                    self.line.take().unwrap_or(ReplyLine { kind: *first, number: 0, is_negative: false });
                let Some(length) = line.read(rest) else {
                    self.line = Some(line);
                    return bytes.len();
                };
                self.end_line(&line);
                at += length;
            }
            if self.is_idle() {
                break;
            }
        }
        at
    }

    fn end_line(&mut self, line: &ReplyLine) {
        let number = if line.is_negative { 0 } else { line.number };
        let elements = match line.kind {
            b'$' | b'=' | b'!' if !line.is_negative => return self.bulk_left = number.saturating_add(2),
            b'*' | b'~' | b'>' => number,
            b'%' => number.saturating_mul(2),
            // Attributes stand before the element that they describe.
            b'|' => number.saturating_mul(2).saturating_add(1),
            _ => 0,
        };
        self.elements_left = self.elements_left.saturating_add(elements).saturating_sub(1);
    }
}

impl ReplyLine {
    /// Consumes the rest of the line and returns its length, or `None` if the line continues past `bytes`.
    fn read(&mut self, bytes: &[u8]) -> Option<usize> {
        for (index, byte) in bytes.iter().enumerate() {
            match byte {
                b'0'..=b'9' => {
                    self.number = self.number.saturating_mul(10).saturating_add(u64::from(byte - b'0'))
                }
                b'\n' => return Some(index + 1),
                b'-' => self.is_negative = true,
                _ => {}
            }
        }
        None
    }
}

/// Returns the first element of an array or push message, or an empty slice if that element isn't a short bulk string. Returns
/// `None` if more input is needed.
pub fn first_word(input: &[u8]) -> Option<&[u8]> {
    let Ok(line) = number(input, *input.first()?) else { return Some(b"") };
    let (1.., end) = line? else { return Some(b"") };
    let rest = input.get(end..)?;
    match bulk_length(rest) {
        Ok(Some((len @ ..=NAME_BYTES_MAX, start))) => rest.get(start..start + len),
        Ok(None) => None,
        _ => Some(b""),
    }
}

/// Parses a possibly truncated command. Returns its complete arguments, and whether all of them are present.
pub fn words(raw: Bytes) -> (Command, bool) {
    let mut words = Vec::new();
    let Ok(Some((argc, mut at))) = number(&raw, b'*') else { return (words, false) };
    while let Ok(Some((len, start))) = bulk_length(raw.get(at..).unwrap_or_default())
        && at + start + len <= raw.len()
    {
        words.push(raw.slice(at + start..at + start + len));
        at += start + len + 2;
    }
    let is_whole = i64::try_from(words.len()) == Ok(argc);
    (words, is_whole)
}

/// Incrementally parses a complete command up to a size limit, resuming where the previous call stopped.
#[derive(Debug, Default)]
pub struct Collect {
    argc: Option<u64>,
    /// Start and end offsets of each argument, relative to the start of the command.
    arguments: Vec<(usize, usize)>,
    at: usize,
}

impl Collect {
    /// Collects the last `arguments` of a command whose beginning has been consumed.
    pub fn of_rest(arguments: u64) -> Self {
        Self { argc: Some(arguments), ..Self::default() }
    }

    /// Removes the command from the front of `input` once it is complete. Returns an error as soon as the
    /// command is known to be longer than `max` bytes; `limit` is the name of that limit.
    pub fn take(
        &mut self,
        input: &mut BytesMut,
        limit: &'static str,
        max: usize,
    ) -> Result<Option<(Bytes, Command)>, FaultKind> {
        let too_large = || FaultKind::TooLarge { what: "a command", limit, max };
        let argc = match self.argc {
            Some(argc) => argc,
            None => {
                let Some((argc, end)) = number(input, b'*')? else { return Ok(None) };
                let argc = u64::try_from(argc).map_err(|_| malformed("a negative argument count".into()))?;
                self.argc = Some(argc);
                self.at = end;
                argc
            }
        };
        // The shortest argument takes six bytes: `$0\r\n\r\n`.
        if argc.saturating_mul(6) > max as u64 {
            return Err(too_large());
        }
        while (self.arguments.len() as u64) < argc {
            let rest = input.get(self.at..).unwrap_or_default();
            let Some((len, start)) = bulk_length(rest)? else { return Ok(None) };
            let end = (self.at + start).checked_add(len).filter(|end| *end <= max).ok_or_else(too_large)?;
            match input.get(end..end + 2) {
                None => return Ok(None),
                Some(b"\r\n") => {}
                Some(_) => return Err(unterminated()),
            }
            self.arguments.push((self.at + start, end));
            self.at = end + 2;
        }
        let raw = input.split_to(self.at).freeze();
        let command = self.arguments.iter().map(|&(start, end)| raw.slice(start..end)).collect();
        *self = Self::default();
        Ok(Some((raw, command)))
    }
}

/// Reads a sequence of commands. For each command, the caller chooses whether to stream it through or collect it.
#[derive(Debug, Default)]
pub struct CommandReader {
    unit: Unit,
}

/// How the command at the front of the input is being read.
#[derive(Debug, Default)]
enum Unit {
    /// No command is in progress. The caller must inspect the next one with [`head`].
    #[default]
    Unknown,
    Passing(Pass),
    Collecting(Collect),
}

/// A command that has been read to its end, either streamed through or collected.
#[derive(Debug)]
pub enum CommandEnd {
    Passed,
    Collected(Bytes, Command),
}

impl CommandReader {
    /// Returns whether the reader is between commands, so that the caller must start the next one.
    pub const fn is_idle(&self) -> bool {
        matches!(self.unit, Unit::Unknown)
    }

    pub const fn is_collecting(&self) -> bool {
        matches!(self.unit, Unit::Collecting(_))
    }

    /// Starts streaming a command with `argc` arguments, whose name has already been read.
    pub fn pass(&mut self, argc: u64) {
        self.unit = Unit::Passing(Pass::new(argc.saturating_sub(1)));
    }

    /// Starts collecting a whole command, which must be at the front of the input.
    pub fn collect(&mut self) {
        self.unit = Unit::Collecting(Collect::default());
    }

    /// Continues reading the current command, returning `None` until it is complete. `passed` is the number of bytes at the front
    /// of `input` that can be forwarded, and is advanced as more are read. A collected command is limited to `held_bytes_max`
    /// bytes.
    pub fn read(
        &mut self,
        input: &mut BytesMut,
        passed: &mut usize,
        held_bytes_max: usize,
    ) -> Result<Option<CommandEnd>, FaultKind> {
        let end = match &mut self.unit {
            Unit::Unknown => None,
            Unit::Passing(pass) => {
                *passed += pass.advance(input.get(*passed..).unwrap_or_default())?;
                pass.done().then_some(CommandEnd::Passed)
            }
            Unit::Collecting(collect) => collect
                .take(input, "held_bytes_max", held_bytes_max)?
                .map(|(raw, command)| CommandEnd::Collected(raw, command)),
        };
        if end.is_some() {
            self.unit = Unit::Unknown;
        }
        Ok(end)
    }
}

/// Appends a RESP-encoded command to `out`.
pub fn write<A: AsRef<[u8]>>(out: &mut BytesMut, command: &[A]) {
    out.reserve(command.iter().map(|argument| argument.as_ref().len() + LINE_BYTES_MAX).sum());
    write_number(out, b'*', command.len());
    for argument in command {
        let argument = argument.as_ref();
        write_number(out, b'$', argument.len());
        out.put_slice(argument);
        out.put_slice(b"\r\n");
    }
}

/// Appends the commands that replace a single command. Multiple commands are wrapped in a transaction, so that they are atomic
/// both for other clients and for a replica that stops partway.
pub fn write_together(out: &mut BytesMut, commands: &[Command], in_transaction: bool) {
    let wrap = commands.len() > 1 && !in_transaction;
    if wrap {
        out.put_slice(MULTI);
    }
    for command in commands {
        write(out, command);
    }
    if wrap {
        out.put_slice(EXEC);
    }
}

fn write_number(out: &mut BytesMut, kind: u8, number: usize) {
    out.put_u8(kind);
    out.put_slice(number.to_string().as_bytes());
    out.put_slice(b"\r\n");
}

/// Returns an argument's length and the end of the line that gives it, or `None` while that line is incomplete.
#[inline]
pub fn bulk_length(input: &[u8]) -> Result<Option<(usize, usize)>, FaultKind> {
    match number(input, b'$')? {
        None => Ok(None),
        Some((len, end)) => match usize::try_from(len) {
            Ok(len) if len <= usize::MAX / 2 => Ok(Some((len, end))),
            _ => Err(malformed(format!("an argument of {len} bytes"))),
        },
    }
}

/// Reads `<kind><number>\r\n` and returns the number and the end of the line; `None` while the line is
/// incomplete.
#[inline]
fn number(input: &[u8], kind: u8) -> Result<Option<(i64, usize)>, FaultKind> {
    let value = |digit: u8| i64::from(digit - b'0');
    // Most lengths have one or two digits.
    match *input {
        [first, ones @ b'0'..=b'9', b'\r', b'\n', ..] if first == kind => Ok(Some((value(ones), 4))),
        [first, tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', ..] if first == kind => {
            Ok(Some((value(tens) * 10 + value(ones), 5)))
        }
        _ => any_number(input, kind),
    }
}

#[inline(never)]
fn any_number(input: &[u8], kind: u8) -> Result<Option<(i64, usize)>, FaultKind> {
    let Some((&first, rest)) = input.split_first() else { return Ok(None) };
    if first != kind {
        return Err(malformed(format!(
            "\"{}\" where \"{}\" was expected",
            first.escape_ascii(),
            char::from(kind)
        )));
    }
    let window = rest.get(..LINE_BYTES_MAX).unwrap_or(rest);
    let Some(len) = window.iter().position(|&b| b == b'\n') else {
        if window.len() == LINE_BYTES_MAX {
            return Err(malformed("a length line without an end".into()));
        }
        return Ok(None);
    };
    let line = window.get(..len).unwrap_or_default();
    match line.strip_suffix(b"\r").and_then(integer) {
        Some(number) => Ok(Some((number, len + 2))),
        None if integer(line).is_some() => {
            Err(malformed("a line without its carriage return, as after a transfer as text".into()))
        }
        None => Err(malformed("a length that is not a number".into())),
    }
}

/// Parses a decimal integer in the form that Redis writes.
pub fn integer(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    let append = |number: i64, digit: &u8| {
        number.checked_mul(10)?.checked_add(sign * i64::from(char::from(*digit).to_digit(10)?))
    };
    digits.iter().try_fold(0, append).filter(|_| !digits.is_empty())
}

fn malformed(detail: String) -> FaultKind {
    FaultKind::Malformed { what: "command", detail }
}

fn unterminated() -> FaultKind {
    malformed("an argument without its line end".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_read_up_to_their_bounds() {
        for number in [0, 7, -1, i64::MIN, i64::MAX] {
            assert_eq!(integer(number.to_string().as_bytes()), Some(number));
        }
        for text in ["", "-", "+1", "--1", "1 ", "1a", "9223372036854775808", "-9223372036854775809"] {
            assert_eq!(integer(text.as_bytes()), None, "{text:?}");
        }
    }

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvv\r\n";

    #[test]
    fn a_head_needs_its_whole_name() {
        assert_eq!(head(SET).unwrap(), Head::Command { argc: 3, name: b"SET", end: 13 });
        for end in 0..13 {
            assert_eq!(head(&SET[..end]).unwrap(), Head::Incomplete, "{end}");
        }
    }

    #[test]
    fn the_first_byte_of_an_argument_is_found_before_the_rest_has_come() {
        assert_eq!(first_byte(&SET[..25], 2).unwrap(), Some(b'v'));
        assert_eq!(first_byte(&SET[..24], 2).unwrap(), None);
        assert_eq!(argument(SET, 2).unwrap(), Some(&b"vv"[..]));
        assert_eq!(argument(&SET[..25], 2).unwrap(), None);
        assert_eq!(first_byte(SET, 1).unwrap(), Some(b'k'));
        assert_eq!(first_byte(SET, 3).unwrap(), None);
        assert!(first_byte(b"*2\r\n$1\r\na\r\n+", 1).is_err());
    }

    #[test]
    fn blank_lines_and_empty_arrays_are_blank() {
        for (bytes, len) in [(&b"\n"[..], 1), (b"\r\n", 2), (b"*0\r\n", 4), (b"*-1\r\n", 5)] {
            assert_eq!(head(bytes).unwrap(), Head::Blank(len));
        }
        assert_eq!(head(b"PING\r\n").unwrap(), Head::Foreign);
        assert_eq!(head(b"\x16\x03\x01").unwrap(), Head::Foreign);
    }

    #[test]
    fn a_passing_command_is_never_held_beyond_a_length_line() {
        let body = &SET[13..];
        for cut in 0..=body.len() {
            let mut pass = Pass::new(2);
            let first = pass.advance(&body[..cut]).unwrap();
            assert!(cut - first < 4, "held {} bytes at {cut}", cut - first);
            let second = pass.advance(&body[first..]).unwrap();
            assert_eq!((first + second, pass.done()), (body.len(), true), "{cut}");
        }
    }

    #[test]
    fn a_command_is_collected_from_any_cut() {
        for cut in 0..SET.len() {
            let mut collect = Collect::default();
            let mut input = BytesMut::from(&SET[..cut]);
            assert_eq!(collect.take(&mut input, "l", 1000).unwrap(), None);
            input.extend_from_slice(&SET[cut..]);
            input.extend_from_slice(b"*1");
            let (raw, command) = collect.take(&mut input, "l", 1000).unwrap().unwrap();
            assert_eq!((&raw[..], &input[..]), (SET, &b"*1"[..]));
            assert_eq!(command, ["SET", "k", "vv"]);
        }
    }

    #[test]
    fn a_command_over_the_limit_is_refused_before_its_bytes_come() {
        let mut input = BytesMut::from(&b"*2\r\n$3\r\nSET\r\n$5000\r\n"[..]);
        let fault = Collect::default().take(&mut input, "held_bytes_max", 1000).unwrap_err();
        assert_eq!(fault.to_string(), "a command is larger than held_bytes_max = 1000 bytes");
        let mut input = BytesMut::from(&b"*2000000000\r\n"[..]);
        assert_eq!(
            Collect::default().take(&mut input, "held_bytes_max", 1000).unwrap_err().label(),
            "too-large"
        );
    }

    #[test]
    fn a_written_command_has_the_wire_form() {
        let mut out = BytesMut::new();
        write(&mut out, &["SET", "k", "vv"]);
        assert_eq!(&out[..], SET);
    }

    #[test]
    fn damage_is_malformed() {
        for bytes in [&b"*x\r\n"[..], b"*1\n", b"*1\r\n$-1\r\n", b"*1\r\n$1\r\nab\r\n", b"*1\r\n:1\r\n"] {
            assert!(head(bytes).is_err(), "{}", bytes.escape_ascii());
        }
        assert!(head(&[b'*'; 40]).is_err());
    }
}
