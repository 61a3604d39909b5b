//! Rewrites a snapshot along with its replication framing.
//!
//! A snapshot is framed either as `$<len>\r\n` followed by that many bytes, or as `$EOF:<mark>\r\n` followed by the bytes and the
//! 40-byte mark. A rewritten snapshot normally uses the EOF framing, because its length isn't known in advance. For a tool that
//! doesn't support that, the snapshot is buffered and then sent with a length.

use bytes::{BufMut, Bytes, BytesMut};
use segue_core::{Effects, FaultKind, Grade, Limits, Loss, LossPolicy, Note, Refusal, Side, buffer};

use crate::{
    rdb::{Progress, Rewriter},
    releases::Pair,
    resp::integer,
    rules::is_changed_as_string,
};

const REPLICA: Side = Side::Dialer;
pub const MARK_BYTES: usize = 40;

/// The refusal used when a snapshot is too large to buffer and the receiver doesn't support EOF-delimited snapshots.
const NEEDS_MARK: Refusal = Refusal::MissingCapability { capability: "eof" };

/// A snapshot that is being rewritten and streamed to the replica.
pub struct Snapshot {
    rewriter: Rewriter,
    end: End,
    mark: Bytes,
    rewritten: bool,
    left_out: bool,
    /// Dropped values that later commands could modify. `changeable_bytes` tracks their memory use.
    changeable: Vec<Loss>,
    changeable_bytes: usize,
    /// Buffer for the rewritten snapshot, if it must be sent with a length prefix.
    held: Option<BytesMut>,
    held_bytes_max: usize,
    /// Scratch buffer for the rewriter's output, if the replica receives the original bytes instead.
    discarded: Option<BytesMut>,
}

/// How the master delimits the end of the snapshot.
enum End {
    /// The snapshot is length-prefixed. Holds the length in bytes.
    Length(u64),
    /// The EOF mark announced in the header.
    Mark,
}

impl Snapshot {
    /// Starts a snapshot from its header line, without the line terminator. If the master didn't send an EOF mark, one is derived
    /// from `nonce`.
    pub fn new(
        header: &[u8],
        pair: &Pair,
        policy: LossPolicy,
        limits: Limits,
        nonce: &[u8; 20],
    ) -> Result<Self, FaultKind> {
        let malformed = || FaultKind::Malformed {
            what: "snapshot header",
            detail: format!("\"{}\" is neither $<length> nor $EOF:<mark>", header.escape_ascii()),
        };
        let body = header.strip_prefix(b"$").ok_or_else(malformed)?;
        let (end, mark) = match body.strip_prefix(b"EOF:") {
            Some(mark) if mark.len() == MARK_BYTES => (End::Mark, Bytes::copy_from_slice(mark)),
            Some(_) => return Err(malformed()),
            None => {
                let length =
                    integer(body).and_then(|length| u64::try_from(length).ok()).ok_or_else(malformed)?;
                (End::Length(length), hex(nonce).into())
            }
        };
        Ok(Self {
            rewriter: Rewriter::new(pair.rdb.clone(), policy, limits),
            end,
            mark,
            rewritten: false,
            left_out: false,
            changeable: Vec::new(),
            changeable_bytes: 0,
            held: None,
            held_bytes_max: limits.held_bytes_max,
            discarded: None,
        })
    }

    /// Forwards the snapshot unchanged to a replica that can load it. The rewriter then only verifies that the pre-upgrade
    /// release could represent the content.
    pub fn keep_original(&mut self) {
        self.rewriter.check_only();
        self.discarded = Some(BytesMut::new());
    }

    /// Sends the `$EOF:<mark>` header that announces a snapshot of unknown length.
    pub fn begin(&self, out: &mut Effects) {
        let buffer = out.buffer(REPLICA);
        buffer.put_slice(b"$EOF:");
        buffer.put_slice(&self.mark);
        buffer.put_slice(b"\r\n");
    }

    /// Buffers the snapshot so that it can be sent with a length prefix. Use this instead of [`Self::begin`].
    pub fn hold(&mut self) -> Result<(), Refusal> {
        self.held = Some(BytesMut::new());
        match self.end {
            End::Length(length) if length > self.held_bytes_max as u64 => Err(NEEDS_MARK),
            _ => Ok(()),
        }
    }

    pub const fn is_held(&self) -> bool {
        self.held.is_some()
    }

    pub fn held_bytes(&self) -> usize {
        self.rewriter.held_bytes() + self.held.as_ref().map_or(0, buffer::used_bytes)
    }

    /// Returns whether any data has been dropped from the snapshot.
    pub const fn left_out(&self) -> bool {
        self.left_out
    }

    /// Takes the list of dropped values that later commands could modify.
    pub fn take_changeable(&mut self) -> Vec<Loss> {
        std::mem::take(&mut self.changeable)
    }

    /// Rewrites the next part of the snapshot. Returns true once it is complete and only [`Self::end`] remains to be called.
    pub fn feed(&mut self, input: &mut BytesMut, out: &mut Effects) -> Result<bool, FaultKind> {
        if !self.rewritten {
            let mut losses = Vec::new();
            let into = self.held.as_mut().unwrap_or_else(|| out.buffer(REPLICA));
            let progress = match &mut self.discarded {
                None => self.rewriter.feed(input, into, &mut losses),
                Some(discarded) => {
                    let start = into.len();
                    into.extend_from_slice(input);
                    let progress = self.rewriter.feed(input, discarded, &mut losses);
                    into.truncate(if progress.is_ok() { into.len() - input.len() } else { start });
                    discarded.clear();
                    losses.retain(|loss| loss.grade == Grade::Data);
                    progress
                }
            };
            for loss in losses {
                self.left_out |= loss.grade == Grade::Data;
                if is_changed_as_string(&loss) {
                    self.changeable_bytes += size_of::<Loss>() + loss.what.len() + Loss::KEY_BYTES_MAX;
                    self.changeable.push(loss.clone());
                }
                out.note(Note::Lost(loss));
            }
            let progress = progress?;
            if self.changeable_bytes > self.held_bytes_max {
                let what = "the list of bitmaps that the replica lacks";
                return Err(FaultKind::TooLarge { what, limit: "held_bytes_max", max: self.held_bytes_max });
            }
            if self.held.as_ref().is_some_and(|held| held.len() > self.held_bytes_max) {
                return Err(FaultKind::Refused(NEEDS_MARK));
            }
            match progress {
                Progress::More => return Ok(false),
                Progress::Done => self.rewritten = true,
            }
        }
        match self.end {
            End::Length(length) if length != self.rewriter.position() => {
                return Err(FaultKind::Malformed {
                    what: "snapshot",
                    detail: format!("announced as {length} bytes, ended after {}", self.rewriter.position()),
                });
            }
            End::Length(_) => {}
            End::Mark => {
                if input.len() < MARK_BYTES {
                    return Ok(false);
                }
                if input.split_to(MARK_BYTES) != self.mark {
                    return Err(FaultKind::Malformed {
                        what: "snapshot",
                        detail: "the mark from its header is missing at its end".to_owned(),
                    });
                }
            }
        }
        Ok(true)
    }

    /// Finishes the transfer by sending the EOF mark or, if the snapshot was buffered, its length and contents.
    pub fn end(self, out: &mut Effects) {
        match self.held {
            Some(held) => {
                out.send_slice(REPLICA, format!("${}\r\n", held.len()).as_bytes());
                out.send(REPLICA, held.freeze());
            }
            None => out.send_slice(REPLICA, &self.mark),
        }
        out.note(Note::Translated("snapshot"));
        out.note(Note::SnapshotAccepted);
    }
}

pub fn hex(nonce: &[u8; 20]) -> String {
    use std::fmt::Write;
    let mut text = String::with_capacity(MARK_BYTES);
    for byte in nonce {
        // Writing to a String can't fail.
        let _ = write!(text, "{byte:02x}");
    }
    text
}
