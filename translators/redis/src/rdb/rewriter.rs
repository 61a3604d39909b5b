use bytes::{Buf, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use segue_core::{FaultKind, Limits, Loss, LossPolicy};

use super::{
    content::Content,
    editor::{Deferred, Editor},
    layout,
    target::Target,
    versions::{self, HEADER_BYTES},
    walk::{Reached, Walk},
};

/// Rewrites one snapshot to the form that an older release loads, as it arrives.
///
/// Memory is limited whatever comes in. Keys that wait for a decision about their value and packed values
/// under conversion take at most [`Limits::held_bytes_max`] together, and the templates of `HIMPORT` as much
/// again. Everything else passes through. The output of one call is limited by its input: a held value grows
/// to at most 2.5 times its unpacked size, and the LZF bytes of a large list element to 88 times.
#[derive(Debug)]
pub struct Rewriter {
    walk: Walk,
    deferred: Deferred,
    stage: Stage,
    /// The checksums of the input and of the output.
    read: Digest,
    written: Digest,
    position: u64,
    emitted: u64,
    silence: Silence,
}

/// The content that was omitted, during which the replica would receive nothing.
#[derive(Debug, Default)]
struct Silence {
    /// Bytes of the items that were omitted, without the current one.
    bytes: u64,
    /// Number of fields that were sent in their place.
    fields: u64,
}

/// The number of bytes that are omitted before a field is sent in their place. A replica that receives
/// nothing for `repl-timeout` begins its sync again. Even a slow master writes this much every few seconds.
const SILENT_BYTES_MAX: u64 = 16 << 10;

/// An AUX field without a value. Every release ignores fields that it does not know.
const AUX_FIELD: &[u8] = b"\xfa\x05segue\0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The snapshot continues.
    More,
    /// The whole snapshot was consumed. Bytes behind it stay in the input.
    Done,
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

    /// Skips the conversions that can lose nothing. The output is then no snapshot for the target, and only the losses count.
    pub const fn check_only(&mut self) {
        self.walk.is_check = true;
    }

    /// Consumes what it can from the front of `input`, appends the rewritten bytes to `out`, and adds what
    /// was omitted to `losses`.
    ///
    /// After [`Progress::More`], an incomplete unit of at most [`super::TOKEN_BYTES_MAX`] bytes stays in
    /// `input`. Append the next bytes to it.
    ///
    /// # Errors
    ///
    /// * [`FaultKind::Refused`]: the policy does not allow a loss. Nothing of the item was written; of a
    ///   stream, at most the part before the loss.
    /// * [`FaultKind::Malformed`]: the snapshot is damaged, or newer than the tables.
    /// * [`FaultKind::TooLarge`]: more than [`Limits::held_bytes_max`] would have to be held.
    /// * [`FaultKind::Checksum`]: the content was changed on its way.
    ///
    /// After an error, `out` ends with an incomplete snapshot. Do not call this again.
    pub fn feed(
        &mut self,
        input: &mut BytesMut,
        out: &mut BytesMut,
        losses: &mut Vec<Loss>,
    ) -> Result<Progress, FaultKind> {
        let before = out.len();
        if self.stage != Stage::Checksum && self.stage != Stage::Done {
            let mut editor = Editor::new(input, &mut self.deferred, out);
            let (walk, stage, silence) = (&mut self.walk, &mut self.stage, &mut self.silence);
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

    pub(crate) const fn content(&self) -> &Content {
        &self.walk.content
    }

    /// Returns the number of bytes consumed so far.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn emitted(&self) -> u64 {
        self.emitted
    }

    /// Returns the database of the last value. Snapshots have them in their order.
    #[must_use]
    pub const fn database(&self) -> u64 {
        self.walk.state.db
    }

    /// Returns the number of bytes held back: at most [`Limits::held_bytes_max`] plus the 8 KiB in reach of
    /// an LZF copy. Templates are not included.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.deferred.len() + self.walk.buffer.len()
    }

    /// Checks that the stream may end here.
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

/// Creates the checksum at the end of a snapshot and of a DUMP payload: CRC-64/Jones.
pub fn checksum() -> Digest {
    Digest::new(CrcAlgorithm::Crc64Redis)
}

/// Goes from item to item, up to the end of the input or of the snapshot.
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
                *stage = Stage::BetweenItems;
            }
            Stage::Checksum | Stage::Done => return Ok(()),
        }
    }
}
