//! Restarts a scan whose cursor was issued by an earlier master.
//!
//! Each server seeds its hash tables differently, so reusing such a cursor would skip elements. Scans are allowed to return an
//! element more than once, so a correct client can't be affected by the restart.

use bytes::Bytes;
use segue_core::carry::{Cursor, Origin, Output};

use super::{RedisCarrier, command::ScanOf};
use crate::resp;

const FIRST_CURSOR: &[u8] = b"$1\r\n0\r\n";

/// The start of a scan command, up to and including its cursor.
pub struct ScanHead {
    pub cursor: Cursor,
    /// Number of arguments up to and including the cursor, not counting the command name.
    pub arguments: u64,
    cursor_start: usize,
    pub end: usize,
}

impl ScanOf {
    pub const fn cursor_index(self) -> usize {
        match self {
            Self::Database => 1,
            Self::Key => 2,
        }
    }
}

impl ScanHead {
    /// Parses the arguments after the command name, which ends at offset `start`. Returns `None` unless they include a valid
    /// cursor.
    pub fn read(of: ScanOf, input: &[u8], start: usize) -> Option<Self> {
        let mut rest = input.get(start..)?;
        let mut key = None;
        if of == ScanOf::Key {
            let (name, after) = resp::split_argument(rest)?;
            (key, rest) = (Some(Bytes::copy_from_slice(name)), after);
        }
        let (cursor, after) = resp::split_argument(rest)?;
        Some(Self {
            cursor: Cursor { key, position: position(cursor)? },
            arguments: of.cursor_index() as u64,
            cursor_start: input.len() - rest.len(),
            end: input.len() - after.len(),
        })
    }
}

fn position(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

impl RedisCarrier {
    /// Sends the start of a scan command, resetting a cursor from an earlier master to 0. Returns the cursor actually sent.
    pub(super) fn send_scan_head(&mut self, head: &ScanHead, input: &[u8], out: &mut Output) -> Cursor {
        let is_first_since_move = std::mem::take(&mut self.may_have_foreign_cursor);
        if head.cursor.position == 0 || !self.is_foreign(&head.cursor, is_first_since_move) {
            self.send(input.get(..head.end).unwrap_or_default(), out);
            return head.cursor.clone();
        }
        self.send(input.get(..head.cursor_start).unwrap_or_default(), out);
        self.send(FIRST_CURSOR, out);
        Cursor { position: 0, ..head.cursor.clone() }
    }

    fn is_foreign(&self, cursor: &Cursor, is_first_since_move: bool) -> bool {
        if self.last_cursor.as_ref() == Some(cursor) {
            return false;
        }
        match self.memory.as_ref().map_or(Origin::Unknown, |memory| memory.origin(cursor)) {
            Origin::ThisMaster => false,
            Origin::EarlierMaster => true,
            // It may have passed through another sidecar. To restart every such scan would keep it from ever finishing.
            Origin::Unknown => is_first_since_move,
        }
    }

    /// Records the cursor returned by a scan. `word` is the first element of the reply.
    pub(super) fn record_scan(&mut self, used: &Cursor, word: &[u8]) {
        let Some(position) = position(word) else { return };
        self.last_cursor = (position != 0).then(|| Cursor { position, ..used.clone() });
        if let Some(memory) = &self.memory {
            memory.record_scan((used.position != 0).then_some(used), self.last_cursor.as_ref());
        }
    }
}
