//! Restores a session on a standby connection, while the client still uses the old master.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use segue_core::carry::{Confirmations, Part, Replay};

use super::{
    replies::{error_start, is_message},
    state::{Restoring, State},
};
use crate::resp::{self, Replies};

/// Errors that mean the server has rejected the connection itself, regardless of the command sent.
const REJECTIONS: [&[u8]; 2] = [b"-ERR max number of clients", b"-DENIED"];

pub fn replay(state: &State, part: Part) -> Replay {
    let mut restoring = state.commands(part);
    if restoring.is_empty() && part == Part::Settings {
        // Only a reply shows that the server has accepted the connection.
        restoring.push(Restoring { command: vec!["PING".into()], must_succeed: false });
    }
    encode(restoring, part == Part::Subscriptions && !state.is_resp3())
}

pub fn withdrawal(state: &State) -> Replay {
    encode(state.withdrawal(), !state.is_resp3())
}

fn encode(restoring: Vec<Restoring>, has_messages_as_arrays: bool) -> Replay {
    let mut commands = BytesMut::new();
    let mut awaited = VecDeque::new();
    for Restoring { command, must_succeed } in restoring {
        resp::write(&mut commands, &command);
        awaited.push_back(Awaited { name: command.into_iter().next().unwrap_or_default(), must_succeed });
    }
    let replies = Box::new(Reader { awaited, replies: Replies::default(), has_messages_as_arrays });
    Replay { commands: commands.into(), replies }
}

struct Awaited {
    name: Bytes,
    must_succeed: bool,
}

struct Reader {
    awaited: VecDeque<Awaited>,
    replies: Replies,
    has_messages_as_arrays: bool,
}

impl Reader {
    /// Checks the reply at the front of `input` against the next awaited command. Returns false if more input is needed.
    fn begin_reply(&mut self, input: &[u8]) -> Result<bool, String> {
        let (Some(error), Some(is_message)) =
            (error_start(input), is_message(input, self.has_messages_as_arrays))
        else {
            return Ok(false);
        };
        // A message between two confirmations was published on a server that the client is not using yet.
        if is_message {
            return Ok(true);
        }
        let Some(Awaited { name, must_succeed }) = self.awaited.pop_front() else { return Ok(true) };
        if let Some(rejection) = REJECTIONS.iter().find(|rejection| error.starts_with(rejection)) {
            return Err(format!("the new master rejects the connection ({})", text(rejection)));
        }
        if must_succeed && !error.is_empty() {
            // The rest of an error may repeat a password.
            let code = error.split(u8::is_ascii_whitespace).next().unwrap_or_default();
            return Err(format!(
                "the new master refuses its {} ({})",
                text(&name).to_uppercase(),
                text(code)
            ));
        }
        Ok(true)
    }
}

fn text(word: &[u8]) -> String {
    word.strip_prefix(b"-").unwrap_or(word).escape_ascii().to_string()
}

impl Confirmations for Reader {
    fn feed(&mut self, input: &[u8]) -> Result<usize, String> {
        let mut taken = 0;
        while let Some(rest) = input.get(taken..).filter(|rest| !rest.is_empty() && !self.is_complete()) {
            if self.replies.is_idle() && !self.begin_reply(rest)? {
                break;
            }
            taken += self.replies.advance(rest);
        }
        Ok(taken)
    }

    fn is_complete(&self) -> bool {
        self.awaited.is_empty() && self.replies.is_idle()
    }
}
