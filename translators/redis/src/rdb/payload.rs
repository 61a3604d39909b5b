//! Rewrites serialized values in the payload format used by `DUMP`, `RESTORE` and `MIGRATE`.
//!
//! ```text
//! type byte, value          or, for FUNCTION DUMP, items of opcode 245
//! u16 LE RDB version, u64 LE CRC-64 of everything before it (0: not computed)
//! ```

use bytes::BytesMut;
use segue_core::{FaultKind, Limits, Loss, LossPolicy};

use super::{
    editor::Editor,
    layout,
    rewriter::checksum,
    target::Target,
    versions,
    walk::{Fate, Reached, Walk},
};

/// The result of rewriting a payload for a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The target loads the payload unchanged.
    Same,
    /// The rewritten payload and its losses. The caller decides whether the losses are acceptable.
    Rewritten(Vec<u8>, Vec<Loss>),
    /// The value can't be represented in the target release.
    None(Loss),
}

/// Rewrites a DUMP payload for `target`. The reported losses have no key, because a payload doesn't include one.
///
/// # Errors
///
/// [`FaultKind::Malformed`], [`FaultKind::TooLarge`], [`FaultKind::Truncated`] and
/// [`FaultKind::Checksum`] as for [`super::Rewriter::feed`].
pub fn rewrite_payload(payload: &[u8], target: &Target, limits: &Limits) -> Result<Payload, FaultKind> {
    let (body, version) = open(payload)?;
    let Some(&code) = body.first().filter(|code| **code < layout::OPCODE_FIRST) else {
        return Err(malformed("it does not start with a value type"));
    };
    let mut rewriting = Rewriting::new(target, version, limits);
    let (rest, fate) = rewriting.item(code, body)?;
    if !rest.is_empty() {
        return Err(malformed("bytes behind the value"));
    }
    if fate == Fate::LeftOut {
        return rewriting.losses.pop().map(Payload::None).ok_or_else(|| malformed("no value"));
    }
    Ok(rewriting.close(body, version))
}

/// Rewrites a FUNCTION DUMP payload for `target`, dropping any libraries that the target can't load.
///
/// # Errors
///
/// The same as for [`rewrite_payload`].
pub fn rewrite_function_payload(
    payload: &[u8],
    target: &Target,
    limits: &Limits,
) -> Result<Payload, FaultKind> {
    const FUNCTION2: u8 = 245;
    let (mut rest, version) = open(payload)?;
    let body = rest;
    let mut rewriting = Rewriting::new(target, version, limits);
    while let Some(&code) = rest.first() {
        if code != FUNCTION2 {
            return Err(malformed("an item that is not a function library"));
        }
        (rest, _) = rewriting.item(code, rest)?;
    }
    Ok(rewriting.close(body, version))
}

const FOOTER_BYTES: usize = 10;

/// Validates a payload's footer, and returns its body and RDB version.
fn open(payload: &[u8]) -> Result<(&[u8], u16), FaultKind> {
    let (signed, crc) = payload.split_last_chunk().ok_or_else(|| malformed("shorter than its footer"))?;
    let (body, version) = signed.split_last_chunk().ok_or_else(|| malformed("shorter than its footer"))?;
    let sent = u64::from_le_bytes(*crc);
    let version = u16::from_le_bytes(*version);
    if !versions::reads(version) {
        return Err(malformed(&format!("RDB version {version}")));
    }
    let computed = checksum_of(signed);
    if sent != 0 && sent != computed {
        return Err(FaultKind::Checksum { computed, sent });
    }
    Ok((body, version))
}

struct Rewriting {
    walk: Walk,
    limits: Limits,
    out: BytesMut,
    losses: Vec<Loss>,
}

impl Rewriting {
    fn new(target: &Target, version: u16, limits: &Limits) -> Self {
        // The command that carries the payload decides about its losses.
        let target = Target { is_pinned: false, ..target.clone() };
        let mut walk = Walk::new(target, LossPolicy::Degrade);
        walk.read_as(version);
        Self { walk, limits: *limits, out: BytesMut::new(), losses: Vec::new() }
    }

    /// Rewrites the first item in `body`. Returns the remaining bytes and how the item was handled.
    fn item<'a>(&mut self, code: u8, body: &'a [u8]) -> Result<(&'a [u8], Fate), FaultKind> {
        let mut deferred = Walk::deferred(&self.limits);
        let mut editor = Editor::new(body, &mut deferred, &mut self.out);
        self.walk.begin(code, 0, false, &mut editor)?;
        let reached = self.walk.run(&mut editor, &mut self.losses)?;
        let consumed = editor.close();
        match reached {
            Reached::ItemEnd => Ok((body.get(consumed..).unwrap_or_default(), self.walk.fate)),
            Reached::InputEnd => Err(FaultKind::Truncated { what: "a DUMP payload" }),
        }
    }

    fn close(mut self, body: &[u8], version: u16) -> Payload {
        let older = self.walk.target.version_for(version);
        if older == version && self.out == body {
            return Payload::Same;
        }
        self.out.reserve(FOOTER_BYTES);
        self.out.extend_from_slice(&older.to_le_bytes());
        let crc = checksum_of(&self.out);
        self.out.extend_from_slice(&crc.to_le_bytes());
        Payload::Rewritten(self.out.into(), self.losses)
    }
}

fn checksum_of(bytes: &[u8]) -> u64 {
    let mut digest = checksum();
    digest.update(bytes);
    digest.finalize()
}

fn malformed(detail: &str) -> FaultKind {
    FaultKind::Malformed { what: "DUMP payload", detail: detail.to_owned() }
}
