use segue_core::{FaultKind, Loss};

use super::{
    convert,
    editor::Editor,
    encoding::{self, Damage, StringHead, put_number},
    item_state::TEXT_BYTES_MAX,
    layout::{DecidedBy, FieldKind, Op, Packed},
    lzf,
    walk::{Fate, Walk},
    ziplist,
};

/// The state of a string that a [`Walk`] has only partly read.
#[derive(Debug)]
pub struct PartialString {
    /// Number of encoded bytes remaining.
    left: u64,
    lzf: Option<lzf::Decoder>,
    usage: Usage,
    pass: bool,
}

/// What the rewriter does with a string's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Usage {
    /// The string is passed through or dropped without being inspected.
    Opaque,
    /// Like `Opaque`, but the leading bytes are captured for use in reports.
    Noted,
    /// The string is a JSON document, which is passed through and scanned for numbers.
    Json,
    /// The string is a listpack, which is buffered completely and then converted.
    Held(Packed),
    /// The string is a list element, which is wrapped in a one-entry ziplist.
    OnlyEntry,
    /// The string is passed through or dropped, but later steps need its entire content.
    Whole(FieldKind),
}

/// Number of LZF bytes decoded at a time when streaming the result. The output can be up to 88 times as long.
const PACKED_STEP_BYTES: usize = 1 << 10;

/// Maximum size of a scratch buffer retained for reuse.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl Walk {
    /// Starts reading a string. Returns false if its header is incomplete.
    pub fn begin_text(
        &mut self,
        op: Op,
        pass: bool,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<bool, FaultKind> {
        let head = encoding::string_head(editor.rest()).map_err(|damage| self.damage(damage))?;
        let Some((head, size)) = head else { return Ok(false) };
        let usage = self.usage(op);
        if let (Usage::Opaque | Usage::Noted, StringHead::Raw { len })
        | (Usage::Opaque, StringHead::Lzf { packed_len: len, .. }) = (usage, head)
            && let Some(whole) = usize::try_from(len).ok().and_then(|len| len.checked_add(size))
            && let Some(content) = editor.rest().get(size..whole)
        {
            editor.take(whole, pass)?;
            if usage == Usage::Noted {
                self.note(content, None);
            }
            self.advance();
            return Ok(true);
        }
        self.advance();
        let (left, lzf) = match head {
            StringHead::Integer(value) => {
                return self.integer(value, size, usage, pass, editor).map(|()| true);
            }
            StringHead::Raw { len } => (len, None),
            StringHead::Lzf { packed_len, len } => (packed_len, Some((lzf::Decoder::new(len), len))),
        };
        let len = lzf.as_ref().map_or(left, |(_, len)| *len);
        match usage {
            Usage::Opaque | Usage::Noted | Usage::Json | Usage::Whole(_) => {
                if let Usage::Whole(kind) = usage {
                    self.hold_whole(kind, len, editor)?;
                }
                if pass {
                    editor.room(left.saturating_add(size as u64))?;
                }
                editor.take(size, pass)?;
            }
            Usage::Held(kind) => {
                if !editor.holds(len) || !editor.holds(left) {
                    return Err(editor.too_large("packed value"));
                }
                editor.skip(size);
                if let Some(whole) = usize::try_from(left).ok().and_then(|left| editor.rest().get(..left))
                    && self.convert_whole(kind, whole, lzf.is_some().then_some(len), editor, losses)?
                {
                    return Ok(true);
                }
            }
            Usage::OnlyEntry => {
                editor.skip(size);
                let (front, back) = ziplist::around_single(len).map_err(|damage| self.damage(damage))?;
                let writer = editor.writer();
                put_number((front.len() + back.len()) as u64 + len, writer);
                writer.extend_from_slice(&front);
            }
        }
        self.buffer.clear();
        self.text = Some(PartialString { left, lzf: lzf.map(|(decoder, _)| decoder), usage, pass });
        Ok(true)
    }

    /// Continues reading the current string. Returns false if more input is needed.
    pub fn run_text(&mut self, editor: &mut Editor<'_>, losses: &mut Vec<Loss>) -> Result<bool, FaultKind> {
        let Some(mut text) = self.text.take() else { return Ok(true) };
        let rest = editor.rest();
        let bytes = usize::try_from(text.left).ok().and_then(|left| rest.get(..left)).unwrap_or(rest);
        text.left -= bytes.len() as u64;
        match text.usage {
            Usage::Opaque => editor.take(bytes.len(), text.pass)?,
            Usage::Noted => {
                if !self.note(bytes, text.lzf.as_mut()) {
                    text.usage = Usage::Opaque;
                }
                editor.take(bytes.len(), text.pass)?;
            }
            Usage::Json => {
                if self.scan_json(bytes, text.lzf.as_mut()).is_err() {
                    // The loading server reports the damage.
                    text.usage = Usage::Opaque;
                    self.state.json = None;
                }
                editor.take(bytes.len(), text.pass)?;
            }
            Usage::Held(_) | Usage::Whole(_) => {
                let mut behind = bytes;
                let read = match &mut text.lzf {
                    None => {
                        self.buffer.extend_from_slice(std::mem::take(&mut behind));
                        Ok(())
                    }
                    Some(lzf) => lzf.decode(&mut behind, &mut self.buffer),
                };
                // Bytes behind the damage don't count, because in another cut they would not have come yet.
                let pass = text.pass && matches!(text.usage, Usage::Whole(_));
                editor.take(bytes.len() - behind.len(), pass)?;
                read.map_err(|damage| self.damage(damage))?;
            }
            Usage::OnlyEntry => match &mut text.lzf {
                None => editor.pass(bytes.len())?,
                Some(lzf) => self.stream_lzf(bytes, lzf, editor)?,
            },
        }
        if text.left > 0 {
            self.text = Some(text);
            return Ok(false);
        }
        self.end_text(&text, editor, losses)?;
        Ok(true)
    }

    fn end_text(
        &mut self,
        text: &PartialString,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        if let (Some(lzf), Usage::Held(_) | Usage::OnlyEntry | Usage::Whole(_)) = (&text.lzf, text.usage) {
            lzf.finish().map_err(|damage| self.damage(damage))?;
        }
        match text.usage {
            Usage::Held(kind) => {
                let blob = std::mem::take(&mut self.buffer);
                self.convert(kind, &blob, editor, losses)?;
                self.buffer = blob;
            }
            Usage::OnlyEntry => editor.put(&[ziplist::END]),
            Usage::Whole(FieldKind::LibraryCode) => {
                let code = std::mem::take(&mut self.buffer);
                self.end_library(&code, editor, losses)?;
                self.buffer = code;
            }
            Usage::Whole(kind) => {
                let whole = std::mem::take(&mut self.buffer);
                self.take_whole(kind, &whole)?;
                self.buffer = whole;
            }
            Usage::Opaque | Usage::Noted | Usage::Json => {}
        }
        self.drop_buffer();
        Ok(())
    }

    /// Emits a function library, adding shims for any API names that the target lacks. Drops it if the target lacks its engine.
    fn end_library(
        &mut self,
        code: &[u8],
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        if !self.target.runs(code) {
            editor.discard();
            self.fate = Fate::LeftOut;
            return self.lose(self.state.library_loss(self.item, code), losses);
        }
        match self.target.missing_api.define(code) {
            Some(code) => {
                editor.discard();
                editor.put(&[self.code]);
                encoding::put_string(&code, editor.writer());
            }
            None => editor.commit(),
        }
        Ok(())
    }

    fn usage(&self, op: Op) -> Usage {
        match op {
            Op::Text(FieldKind::Key) if self.fate != Fate::Native || self.item.decided != DecidedBy::Code => {
                Usage::Noted
            }
            Op::Text(FieldKind::LibraryCode) if self.fate == Fate::LeftOut => Usage::Noted,
            Op::Text(
                kind @ (FieldKind::LibraryCode | FieldKind::TemplateField | FieldKind::TemplateFields),
            ) => Usage::Whole(kind),
            Op::Packed(kind) if self.fate == Fate::Older => Usage::Held(kind),
            Op::PlainNode if self.fate == Fate::Older => Usage::OnlyEntry,
            Op::Text(_) if self.state.json.is_some() => Usage::Json,
            _ => Usage::Opaque,
        }
    }

    /// Handles a string that is encoded as an integer.
    fn integer(
        &mut self,
        value: i32,
        size: usize,
        usage: Usage,
        pass: bool,
        editor: &mut Editor<'_>,
    ) -> Result<(), FaultKind> {
        match usage {
            Usage::Opaque | Usage::Json => editor.take(size, pass),
            Usage::Noted => {
                self.state.text.extend_from_slice(value.to_string().as_bytes());
                editor.take(size, pass)
            }
            Usage::Held(_) => Err(self.damage(Damage("an integer in place of a packed value"))),
            Usage::Whole(kind) => {
                let whole = value.to_string();
                self.hold_whole(kind, whole.len() as u64, editor)?;
                self.take_whole(kind, whole.as_bytes())?;
                editor.take(size, pass)?;
                if kind == FieldKind::LibraryCode {
                    editor.commit();
                }
                Ok(())
            }
            Usage::OnlyEntry => {
                editor.skip(size);
                let mut list = ziplist::Writer::new(&mut self.ziplist, size);
                let list = list.push_integer(value.into()).and_then(|()| list.finish());
                let put = list.map(|list| encoding::put_string(list, editor.writer()));
                put.map_err(|damage| self.damage(damage))
            }
        }
    }

    /// Checks that a string that must be buffered whole fits within the memory limit. For library code, also defers the output
    /// until it is known whether the code changes.
    fn hold_whole(&self, kind: FieldKind, len: u64, editor: &mut Editor<'_>) -> Result<(), FaultKind> {
        let (what, held) = match kind {
            FieldKind::LibraryCode => ("function library", 0),
            _ => ("templates of hashes", self.templates.held_bytes()),
        };
        let total = usize::try_from(len).ok().and_then(|len| len.checked_add(held));
        if !total.is_some_and(|total| editor.keeps(total)) {
            return Err(editor.too_large(what));
        }
        if kind == FieldKind::LibraryCode {
            editor.defer();
        }
        Ok(())
    }

    fn take_whole(&mut self, kind: FieldKind, whole: &[u8]) -> Result<(), FaultKind> {
        if kind == FieldKind::LibraryCode {
            return Ok(());
        }
        if kind == FieldKind::TemplateField {
            self.templates.add_field(whole);
            return Ok(());
        }
        self.templates.define_own(whole).map_err(|damage| self.damage(damage))?;
        self.state.times = self.templates.fields();
        Ok(())
    }

    /// Captures the leading bytes of a string. Returns false once no more are needed. Encoding errors are left for the loading
    /// server to detect.
    fn note(&mut self, bytes: &[u8], lzf: Option<&mut lzf::Decoder>) -> bool {
        let text = &mut self.state.text;
        match lzf {
            None => {
                text.extend_from_slice(&bytes[..bytes.len().min(TEXT_BYTES_MAX.saturating_sub(text.len()))])
            }
            Some(lzf) => {
                for byte in bytes {
                    if text.len() >= TEXT_BYTES_MAX
                        || lzf.decode(&mut std::slice::from_ref(byte), text).is_err()
                    {
                        return false;
                    }
                }
            }
        }
        text.len() < TEXT_BYTES_MAX
    }

    fn scan_json(&mut self, bytes: &[u8], lzf: Option<&mut lzf::Decoder>) -> Result<(), Damage> {
        let Some(scanner) = &mut self.state.json else { return Ok(()) };
        let Some(lzf) = lzf else {
            scanner.feed(bytes);
            return Ok(());
        };
        for mut piece in bytes.chunks(PACKED_STEP_BYTES) {
            let known = self.buffer.len();
            lzf.decode(&mut piece, &mut self.buffer)?;
            scanner.feed(self.buffer.get(known..).unwrap_or_default());
            self.buffer.drain(..self.buffer.len().saturating_sub(lzf::WINDOW_BYTES));
        }
        Ok(())
    }

    /// Decodes LZF bytes and streams the result to the output, keeping only the back-reference window in `buffer`.
    fn stream_lzf(
        &mut self,
        bytes: &[u8],
        lzf: &mut lzf::Decoder,
        editor: &mut Editor<'_>,
    ) -> Result<(), FaultKind> {
        for piece in bytes.chunks(PACKED_STEP_BYTES) {
            let known = self.buffer.len();
            let mut behind = piece;
            let decoded = lzf.decode(&mut behind, &mut self.buffer);
            editor.skip(piece.len() - behind.len());
            editor.put(self.buffer.get(known..).unwrap_or_default());
            decoded.map_err(|damage| self.damage(damage))?;
            if let Some(gone) = self.buffer.len().checked_sub(lzf::WINDOW_BYTES) {
                self.buffer.drain(..gone);
            }
        }
        Ok(())
    }

    /// Fast path that converts a listpack contained entirely in the input. Returns false if its LZF data is corrupt.
    fn convert_whole(
        &mut self,
        kind: Packed,
        bytes: &[u8],
        unpacked_len: Option<u64>,
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<bool, FaultKind> {
        let Some(len) = unpacked_len else {
            editor.skip(bytes.len());
            return self.convert(kind, bytes, editor, losses).map(|()| true);
        };
        let mut memory = std::mem::take(&mut self.unpacked);
        let blob = usize::try_from(len)
            .ok()
            .and_then(|len| lzf::decode_whole(editor.rest(), bytes.len(), len, &mut memory));
        let Some(blob) = blob else { return Ok(false) };
        editor.skip(bytes.len());
        self.convert(kind, blob, editor, losses)?;
        if memory.len() <= KEPT_BYTES_MAX {
            self.unpacked = memory;
        }
        Ok(true)
    }

    fn drop_buffer(&mut self) {
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BYTES_MAX);
    }

    fn convert(
        &mut self,
        kind: Packed,
        blob: &[u8],
        editor: &mut Editor<'_>,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        let with_ttls = match kind {
            Packed::HashWithTtls => Some(3),
            Packed::SetWithTtls => Some(2),
            _ => None,
        };
        if let Some(width) = with_ttls {
            if convert::has_ttl(blob, width).map_err(|damage| self.damage(damage))? {
                self.lose_field_ttls(losses)?;
            }
            editor.commit();
        }
        let converted = match kind {
            Packed::TemplateValues => self.templates.put_hash(blob, false, editor.writer()),
            Packed::OwnTemplateValues => self.templates.put_hash(blob, true, editor.writer()),
            _ => convert::convert(kind, blob, &mut self.ziplist, editor.writer()),
        };
        converted.map_err(|damage| self.damage(damage))
    }
}
