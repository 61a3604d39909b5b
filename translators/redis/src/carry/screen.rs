//! Stops the commands that concern one server, for a client that believes it is connected to another.
//!
//! It parses the client's bytes by itself, because the carrier stops doing so once a session is bound to its server.

use crate::resp::{self, Head, Pass};

pub const REFUSAL: &[u8] =
    b"-ERR during its upgrade, this server's address leads to the current master; run this command on \
    the server's own host\r\n";
/// Maximum number of bytes that are held back until a command's first words have arrived.
const HEAD_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub struct Screen {
    /// Number of unconsumed bytes that may be forwarded.
    cleared: usize,
    place: Place,
}

#[derive(Default)]
enum Place {
    #[default]
    Start,
    Arguments(Pass),
    InlineCommand,
    Refused,
    /// The server will close the connection when it gets here.
    Malformed,
}

impl Screen {
    /// Returns the part of the client's unconsumed `input` that may be forwarded.
    pub fn clear<'a>(&mut self, input: &'a [u8]) -> &'a [u8] {
        while let Some(length) = self.step(input.get(self.cleared..).unwrap_or_default()) {
            self.cleared += length;
        }
        input.get(..self.cleared).unwrap_or(input)
    }

    pub const fn consume(&mut self, length: usize) {
        self.cleared = self.cleared.saturating_sub(length);
    }

    /// Returns whether the next command is one that must not be forwarded.
    pub const fn is_refusing(&self) -> bool {
        self.cleared == 0 && matches!(self.place, Place::Refused)
    }

    /// Returns the number of further bytes that are cleared, or `None` if nothing more can be decided.
    fn step(&mut self, rest: &[u8]) -> Option<usize> {
        rest.first()?;
        let (length, next) = match &mut self.place {
            Place::Refused => return None,
            Place::Malformed => (rest.len(), Place::Malformed),
            Place::Start => begin(rest)?,
            Place::InlineCommand => match rest.iter().position(|byte| *byte == b'\n') {
                Some(end) => (end + 1, Place::Start),
                None => (rest.len(), Place::InlineCommand),
            },
            Place::Arguments(arguments) => match arguments.advance(rest) {
                Ok(length) if arguments.done() => (length, Place::Start),
                Ok(length) => return (length > 0).then_some(length),
                Err(_) => (0, Place::Malformed),
            },
        };
        self.place = next;
        Some(length)
    }
}

fn begin(input: &[u8]) -> Option<(usize, Place)> {
    let head = input.get(..HEAD_BYTES_MAX).unwrap_or(input);
    let is_cut = head.len() == HEAD_BYTES_MAX;
    let (is_refused, length, next) = match resp::head(input) {
        Err(_) => return Some((0, Place::Malformed)),
        Ok(Head::Incomplete) => return None,
        Ok(Head::Blank(length)) => return Some((length, Place::Start)),
        Ok(Head::Foreign) => {
            let line =
                head.split(|byte| *byte == b'\n').next().filter(|line| is_cut || line.len() < head.len())?;
            let words: Vec<_> =
                line.split(|byte| b" \t\r\"'".contains(byte)).filter(|word| !word.is_empty()).collect();
            let word = |index| Some(words.get(index).copied().unwrap_or_default());
            (concerns_one_server(word)?, 0, Place::InlineCommand)
        }
        Ok(Head::Command { argc, end, .. }) => {
            let word = |index: usize| match resp::argument(head, index) {
                Ok(word) if (index as u64) < argc && (word.is_some() || !is_cut) => word,
                _ => Some(&[][..]),
            };
            (concerns_one_server(word)?, end, Place::Arguments(Pass::new(argc - 1)))
        }
    };
    Some(if is_refused { (0, Place::Refused) } else { (length, next) })
}

/// `word` returns `None` for a word that has yet to arrive, and an empty one for a word that the command lacks.
fn concerns_one_server<'a>(word: impl Fn(usize) -> Option<&'a [u8]>) -> Option<bool> {
    let upper = |index| word(index).map(<[u8]>::to_ascii_uppercase);
    Some(match &*upper(0)? {
        b"SHUTDOWN" | b"REPLICAOF" | b"SLAVEOF" | b"FAILOVER" | b"DEBUG" | b"SAVE" | b"BGSAVE"
        | b"BGREWRITEAOF" => true,
        b"CONFIG" => match &*upper(1)? {
            // Session libraries set this when they start, and mean whichever server has their keys.
            b"SET" => upper(2)? != b"NOTIFY-KEYSPACE-EVENTS" || !word(4)?.is_empty(),
            other => matches!(other, b"REWRITE" | b"RESETSTAT"),
        },
        b"ACL" => matches!(&*upper(1)?, b"SETUSER" | b"DELUSER" | b"LOAD" | b"SAVE"),
        b"CLIENT" => matches!(&*upper(1)?, b"KILL" | b"PAUSE" | b"UNPAUSE"),
        b"MODULE" => matches!(&*upper(1)?, b"LOAD" | b"LOADEX" | b"UNLOAD"),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::{prelude::*, sample::select};

    use super::*;

    const HARMLESS: &[&str] =
        &["AUTH x", "SET shutdown save", "CONFIG", "CONFIG GET save", "config set notify-keyspace-events Ex"];
    const REFUSED: &[&str] =
        &["shutdown", "REPLICAOF h 1", "CONFIG SET hz 1", "CONFIG SET notify-keyspace-events Ex hz 1"];

    fn encode(&(command, is_inline): &(&str, bool)) -> Vec<u8> {
        let mut out = BytesMut::new();
        resp::write(&mut out, &command.split(' ').collect::<Vec<_>>());
        if is_inline { format!("{command}\r\n").into() } else { out.to_vec() }
    }

    proptest! {
        #[test]
        fn exactly_the_commands_before_the_first_refused_one_are_cleared(
            harmless in prop::collection::vec((select(HARMLESS), any::<bool>()), 0..5),
            refused in (select(REFUSED), any::<bool>()),
            piece_bytes in 1..40_usize,
        ) {
            let expected: Vec<u8> = harmless.iter().flat_map(encode).collect();
            let input = [&*expected, &encode(&refused), &expected].concat();
            let mut screen = Screen::default();
            for end in (0..input.len()).step_by(piece_bytes) {
                screen.clear(&input[..end]);
            }
            prop_assert_eq!(screen.clear(&input), &expected);
            screen.consume(expected.len());
            prop_assert!(screen.is_refusing());
        }
    }

    #[test]
    fn an_inline_command_is_held_back_up_to_the_limit() {
        let cleared = |bytes| Screen::default().clear(&vec![b'x'; bytes]).len();
        assert_eq!([HEAD_BYTES_MAX - 1, HEAD_BYTES_MAX].map(cleared), [0, HEAD_BYTES_MAX]);
    }
}
