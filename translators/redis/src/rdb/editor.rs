use bytes::BytesMut;
use segue_core::FaultKind;

/// Moves input to the output, in runs that are as long as possible.
///
/// Bytes are passed or skipped in order. Deferred bytes leave only when they are committed; until then they
/// can be discarded.
pub struct Editor<'a> {
    input: &'a [u8],
    /// Bytes of the input that have been passed or skipped.
    at: usize,
    /// Start of the input that passes and has not been moved yet, up to `at`.
    run: usize,
    /// Start of the input that is deferred, in addition to the content of `deferred`.
    mark: Option<usize>,
    deferred: &'a mut Deferred,
    out: &'a mut BytesMut,
}

/// Bytes that wait for a decision. They outlive the [`Editor`] of one call.
#[derive(Debug, Default)]
pub struct Deferred {
    bytes: BytesMut,
    open: bool,
    held_bytes_max: usize,
}

impl Deferred {
    pub fn new(held_bytes_max: usize) -> Self {
        Self { held_bytes_max, ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }
}

/// A larger buffer is released after use.
const KEPT_BYTES_MAX: usize = 64 << 10;

impl<'a> Editor<'a> {
    pub fn new(input: &'a [u8], deferred: &'a mut Deferred, out: &'a mut BytesMut) -> Self {
        let mark = deferred.open.then_some(0);
        Self { input, at: 0, run: 0, mark, deferred, out }
    }

    /// Moves the bytes that pass, and returns how much of the input was taken.
    pub fn close(mut self) -> usize {
        self.flush();
        self.deferred.open = self.mark.is_some();
        self.at
    }

    pub fn at(&self) -> usize {
        self.at
    }

    /// Returns the input that has not been taken.
    pub fn rest(&self) -> &'a [u8] {
        self.input.get(self.at..).unwrap_or_default()
    }

    /// Takes `count` bytes of [`Self::rest`], which pass or are omitted.
    pub fn take(&mut self, count: usize, pass: bool) -> Result<(), FaultKind> {
        if pass {
            self.pass(count)
        } else {
            self.skip(count);
            Ok(())
        }
    }

    pub fn pass(&mut self, count: usize) -> Result<(), FaultKind> {
        self.room(count as u64)?;
        self.at = self.end(count);
        Ok(())
    }

    pub fn skip(&mut self, count: usize) {
        self.flush();
        self.at = self.end(count);
        self.run = self.at;
        self.mark = self.mark.map(|_| self.at);
    }

    /// Inserts bytes at this place.
    pub fn put(&mut self, bytes: &[u8]) {
        self.writer().extend_from_slice(bytes);
    }

    /// Inserts bytes in front of the deferred ones, which stay deferred.
    pub fn put_first(&mut self, bytes: &[u8]) {
        self.flush();
        self.out.extend_from_slice(bytes);
    }

    /// Returns the buffer for bytes to insert at this place.
    pub fn writer(&mut self) -> &mut BytesMut {
        self.flush();
        if self.mark.is_some() { &mut self.deferred.bytes } else { self.out }
    }

    /// Defers all bytes from here on.
    pub fn defer(&mut self) {
        self.mark.get_or_insert(self.at);
    }

    /// Releases the deferred bytes.
    pub fn commit(&mut self) {
        if self.mark.take().is_some() && !self.deferred.bytes.is_empty() {
            self.out.extend_from_slice(&self.deferred.bytes);
            self.clear();
        }
    }

    /// Releases the deferred bytes, with other bytes before them.
    pub fn commit_after(&mut self, bytes: &[u8]) {
        if self.mark.is_some() {
            self.flush();
            self.mark = None;
            self.out.extend_from_slice(bytes);
            self.out.extend_from_slice(&self.deferred.bytes);
            self.clear();
        }
    }

    /// Drops the deferred bytes.
    pub fn discard(&mut self) {
        if self.mark.is_some() {
            self.flush();
            self.mark = None;
            self.clear();
        }
    }

    /// Returns whether `count` more bytes can be held back in addition to the deferred ones.
    pub fn holds(&self, count: u64) -> bool {
        let held = self.mark.map_or(0, |mark| self.deferred.len() + self.at.saturating_sub(mark));
        count.saturating_add(held as u64) <= self.deferred.held_bytes_max as u64
    }

    /// Returns whether `count` bytes can be held apart from the deferred ones.
    pub fn keeps(&self, count: usize) -> bool {
        count <= self.deferred.held_bytes_max
    }

    /// Makes sure that `count` more bytes can pass, because deferred bytes have to be held.
    pub fn room(&self, count: u64) -> Result<(), FaultKind> {
        if self.mark.is_some() && !self.holds(count) { Err(self.too_large("key")) } else { Ok(()) }
    }

    pub fn too_large(&self, what: &'static str) -> FaultKind {
        FaultKind::TooLarge { what, limit: "held_bytes_max", max: self.deferred.held_bytes_max }
    }

    /// Returns the place `count` bytes further, but at most the end of the input.
    fn end(&self, count: usize) -> usize {
        self.at.saturating_add(count).min(self.input.len())
    }

    fn flush(&mut self) {
        let committed = self.mark.unwrap_or(self.at);
        if self.run < committed {
            self.out.extend_from_slice(self.input.get(self.run..committed).unwrap_or_default());
        }
        if let Some(mark) = &mut self.mark {
            self.deferred.bytes.extend_from_slice(self.input.get(*mark..self.at).unwrap_or_default());
            *mark = self.at;
        }
        self.run = self.at;
    }

    fn clear(&mut self) {
        self.deferred.bytes.clear();
        if self.deferred.bytes.capacity() > KEPT_BYTES_MAX {
            self.deferred.bytes = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passed_bytes_keep_their_order_around_skipped_and_inserted_ones() {
        let (mut deferred, mut out) = (Deferred::new(100), BytesMut::new());
        let mut editor = Editor::new(b"abcdef", &mut deferred, &mut out);
        editor.pass(2).unwrap();
        editor.put(b"-");
        editor.skip(1);
        editor.pass(1).unwrap();
        assert_eq!(editor.rest(), b"ef");
        assert_eq!(editor.close(), 4);
        assert_eq!(&out[..], b"ab-d");
    }

    #[test]
    fn deferred_bytes_outlive_a_call_and_leave_once_committed() {
        let (mut deferred, mut out) = (Deferred::new(100), BytesMut::new());
        let mut editor = Editor::new(b"abc", &mut deferred, &mut out);
        editor.pass(1).unwrap();
        editor.defer();
        editor.pass(2).unwrap();
        editor.close();
        assert_eq!((&out[..], deferred.len()), (&b"a"[..], 2));
        let mut editor = Editor::new(b"de", &mut deferred, &mut out);
        editor.pass(1).unwrap();
        editor.put(b"-");
        editor.commit();
        editor.pass(1).unwrap();
        editor.close();
        assert_eq!((&out[..], deferred.len()), (&b"abcd-e"[..], 0));
    }

    #[test]
    fn other_bytes_can_go_before_deferred_ones() {
        let (mut deferred, mut out) = (Deferred::new(100), BytesMut::new());
        let mut editor = Editor::new(b"abcd", &mut deferred, &mut out);
        editor.pass(1).unwrap();
        editor.defer();
        editor.pass(2).unwrap();
        editor.commit_after(b"-");
        editor.pass(1).unwrap();
        editor.commit_after(b"not without a mark");
        editor.close();
        assert_eq!((&out[..], deferred.len()), (&b"a-bcd"[..], 0));
    }

    #[test]
    fn bytes_in_front_of_deferred_ones_leave_at_once() {
        let (mut deferred, mut out) = (Deferred::new(100), BytesMut::new());
        let mut editor = Editor::new(b"abc", &mut deferred, &mut out);
        editor.pass(1).unwrap();
        editor.defer();
        editor.pass(1).unwrap();
        editor.put_first(b"-");
        editor.pass(1).unwrap();
        editor.close();
        assert_eq!((&out[..], deferred.len()), (&b"a-"[..], 2));
    }

    #[test]
    fn discarded_bytes_never_leave() {
        let (mut deferred, mut out) = (Deferred::new(100), BytesMut::new());
        let mut editor = Editor::new(b"abcd", &mut deferred, &mut out);
        editor.pass(1).unwrap();
        editor.defer();
        editor.pass(2).unwrap();
        editor.discard();
        editor.pass(1).unwrap();
        editor.close();
        assert_eq!(&out[..], b"ad");
    }

    #[test]
    fn deferred_bytes_are_limited() {
        let (mut deferred, mut out) = (Deferred::new(3), BytesMut::new());
        let mut editor = Editor::new(b"abcdefgh", &mut deferred, &mut out);
        editor.pass(4).unwrap();
        editor.defer();
        editor.pass(3).unwrap();
        let too_large = FaultKind::TooLarge { what: "key", limit: "held_bytes_max", max: 3 };
        assert_eq!(editor.pass(1), Err(too_large));
    }
}
