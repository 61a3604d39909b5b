use bytes::{Buf, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use segue_core::{FaultKind, Limits, Loss, LossPolicy};

use super::{
    content::Content,
    editor::{Deferred, Editor},
    layout::{self, Role},
    target::Target,
    versions::{self, HEADER_BYTES},
    walk::{Fate, Reached, Walk},
};

/// A streaming rewriter that converts one snapshot to a format that an older release can load.
///
/// Memory use is bounded for any input. Keys awaiting a decision about their value and packed values being converted share a
/// limit of [`Limits::held_bytes_max`], and `HIMPORT` templates have a separate limit of the same size. Everything else is
/// streamed through. The output of a call is bounded by its input: a buffered value grows to at most 2.5 times its uncompressed
/// size, and a large LZF-compressed list element to at most 88 times its compressed size.
#[derive(Debug)]
pub struct Rewriter {
    walk: Walk,
    deferred: Deferred,
    stage: Stage,
    /// Running checksum of the input; `written` is that of the output.
    read: Digest,
    written: Digest,
    position: u64,
    emitted: u64,
    silence: Silence,
}

/// Tracks dropped content, so that keepalive fields can be sent while the replica would otherwise receive nothing.
#[derive(Debug, Default)]
struct Silence {
    /// Total size of the dropped items, excluding the current one.
    bytes: u64,
    /// Number of keepalive fields sent so far.
    fields: u64,
}

/// One keepalive field is sent per this many dropped bytes, because a replica that receives nothing for `repl-timeout` restarts
/// its sync. Even a slow master produces this much every few seconds.
const SILENT_BYTES_MAX: u64 = 16 << 10;

/// An empty AUX field, used as a keepalive. Every release ignores unknown AUX fields.
const AUX_FIELD: &[u8] = b"\xfa\x05segue\0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More input is needed.
    More,
    /// The whole snapshot was consumed. Any trailing bytes are left in the input.
    Done,
}

/// The end of an item in the output. A key's item includes its attributes, such as its TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ItemEnd {
    /// The offset in the output buffer.
    pub at: usize,
    /// The item's type or opcode in the input.
    pub code: u8,
    /// The database, if the item is a key that the target gets.
    pub db: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Header,
    BetweenItems,
    InItem,
    Checksum,
    Done,
}

impl Rewriter {
    #[must_use]
    pub fn new(target: Target, policy: LossPolicy, limits: Limits) -> Self {
        Self {
            walk: Walk::new(target, policy),
            deferred: Walk::deferred(&limits),
            stage: Stage::Header,
            read: checksum(),
            written: checksum(),
            position: 0,
            emitted: 0,
            silence: Silence::default(),
        }
    }

    /// Skips lossless conversions, for callers that only need the losses. The output is then not a valid snapshot for the target.
    pub const fn check_only(&mut self) {
        self.walk.is_check = true;
    }

    /// Returns the list to which each later call of [`Self::feed`] adds the ends of its items. The caller must empty it.
    #[doc(hidden)]
    pub fn item_ends(&mut self) -> &mut Vec<ItemEnd> {
        self.walk.item_ends.get_or_insert_default()
    }

    /// Consumes as much as possible from the front of `input`, appends the rewritten bytes to `out`, and adds any dropped content
    /// to `losses`.
    ///
    /// After [`Progress::More`], an incomplete token of at most [`super::TOKEN_BYTES_MAX`] bytes may remain in `input`. Append
    /// the next bytes to it.
    ///
    /// # Errors
    ///
    /// * [`FaultKind::Refused`]: the policy forbids a loss. None of the item has been written, except that a stream may have been
    ///   written up to the lost part, and a JSON document as a whole.
    /// * [`FaultKind::Malformed`]: the snapshot is corrupt, or uses a format newer than Segue supports.
    /// * [`FaultKind::TooLarge`]: more than [`Limits::held_bytes_max`] would have to be buffered.
    /// * [`FaultKind::Checksum`]: the content was corrupted in transit.
    ///
    /// After an error, `out` holds an incomplete snapshot and this method must not be called again.
    pub fn feed(
        &mut self,
        input: &mut BytesMut,
        out: &mut BytesMut,
        losses: &mut Vec<Loss>,
    ) -> Result<Progress, FaultKind> {
        let before = out.len();
        if self.stage != Stage::Checksum && self.stage != Stage::Done {
            let mut editor = Editor::new(input, &mut self.deferred, out);
            let walk = &mut self.walk;
            let stage = &mut self.stage;
            let silence = &mut self.silence;
            let scanned = scan(walk, stage, silence, self.position, &mut editor, losses);
            let consumed = editor.close();
            self.read.update(input.get(..consumed).unwrap_or_default());
            self.written.update(out.get(before..).unwrap_or_default());
            input.advance(consumed);
            self.position += consumed as u64;
            self.emitted += out.len().saturating_sub(before) as u64;
            scanned?;
        }
        if self.stage == Stage::Checksum && input.len() >= 8 {
            let sent = input.get_u64_le();
            self.position += 8;
            let computed = self.read.finalize();
            // The sender writes 0 if it is configured to compute none.
            if sent != 0 && sent != computed {
                return Err(FaultKind::Checksum { computed, sent });
            }
            // An unchanged snapshot stays the same up to its last byte.
            let written = self.written.finalize();
            self.walk.content.is_changed |= written != computed;
            let checksum = if written == computed { sent } else { written };
            out.extend_from_slice(&checksum.to_le_bytes());
            self.emitted += 8;
            self.stage = Stage::Done;
        }
        Ok(if self.stage == Stage::Done { Progress::Done } else { Progress::More })
    }

    #[doc(hidden)]
    pub const fn content(&self) -> &Content {
        &self.walk.content
    }

    /// Returns the number of bytes consumed so far.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the number of input bytes up to the end of the last whole item, and the number of keys in them.
    pub(crate) const fn whole_items(&self) -> (u64, u64) {
        (self.walk.whole_bytes, self.walk.whole_keys)
    }

    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn emitted(&self) -> u64 {
        self.emitted
    }

    /// Returns the database of the most recent value. Snapshots store databases in ascending order.
    #[must_use]
    pub const fn database(&self) -> u64 {
        self.walk.state.db
    }

    /// Returns the number of buffered bytes, excluding hash templates. This is at most [`Limits::held_bytes_max`] plus the 8 KiB
    /// LZF window.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.deferred.len() + self.walk.buffer.len()
    }

    /// Checks that the snapshot is complete.
    ///
    /// # Errors
    ///
    /// [`FaultKind::Truncated`] unless the whole snapshot has been consumed.
    pub fn finish(&self) -> Result<(), FaultKind> {
        let what = match self.stage {
            Stage::Done => return Ok(()),
            Stage::Header => "the RDB header",
            Stage::BetweenItems => "the RDB, before its end",
            Stage::InItem => "an RDB item",
            Stage::Checksum => "the RDB checksum",
        };
        Err(FaultKind::Truncated { what })
    }
}

/// Creates a digest for the CRC-64/Jones checksum that ends snapshots and DUMP payloads.
pub fn checksum() -> Digest {
    Digest::new(CrcAlgorithm::Crc64Redis)
}

/// Processes items until the input is exhausted or the snapshot ends.
fn scan(
    walk: &mut Walk,
    stage: &mut Stage,
    silence: &mut Silence,
    base: u64,
    editor: &mut Editor<'_>,
    losses: &mut Vec<Loss>,
) -> Result<(), FaultKind> {
    loop {
        match *stage {
            Stage::Header => {
                let Some(header) = editor.rest().first_chunk() else { return Ok(()) };
                let malformed = |detail| FaultKind::Malformed { what: "RDB header", detail };
                let sent = versions::parse(header).map_err(malformed)?;
                walk.read_as(sent);
                walk.content.is_changed = !walk.target.accepts(sent);
                editor.skip(HEADER_BYTES);
                editor.put(versions::write(walk.target.version_for(sent)).as_bytes());
                *stage = Stage::BetweenItems;
            }
            Stage::BetweenItems => {
                let Some(&code) = editor.rest().first() else { return Ok(()) };
                walk.begin(code, base + editor.at() as u64, true, editor)?;
                *stage = match code {
                    // Every target accepts the old version in the header, and expects no checksum either.
                    layout::EOF if !walk.has_checksum => Stage::Done,
                    layout::EOF => Stage::Checksum,
                    _ => Stage::InItem,
                };
            }
            Stage::InItem => {
                let reached = walk.run(editor, losses);
                let left_out = silence.bytes + walk.left_out_bytes(base + editor.at() as u64);
                // Nothing of an item that is omitted has been written, so a field can stand here.
                while silence.fields < left_out / SILENT_BYTES_MAX {
                    editor.put_first(AUX_FIELD);
                    silence.fields += 1;
                }
                if reached? == Reached::InputEnd {
                    return Ok(());
                }
                silence.bytes = left_out;
                if walk.item.role != Role::Attribute {
                    walk.whole_bytes = base + editor.at() as u64;
                    walk.whole_keys += u64::from(walk.item.role == Role::Value);
                }
                if let Some(ends) = &mut walk.item_ends
                    && walk.item.role != Role::Attribute
                {
                    editor.commit();
                    let is_key = walk.item.role == Role::Value && walk.fate != Fate::LeftOut;
                    ends.push(ItemEnd {
                        at: editor.output_len(),
                        code: walk.code,
                        db: is_key.then_some(walk.state.db),
                    });
                }
                *stage = Stage::BetweenItems;
            }
            Stage::Checksum | Stage::Done => return Ok(()),
        }
    }
}
