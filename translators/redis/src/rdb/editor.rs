use bytes::BytesMut;
use segue_core::FaultKind;

/// Copies input to the output, batching unchanged bytes into runs that are as long as possible.
///
/// The input is passed through or skipped in order. Deferred bytes reach the output only when they are committed, and can be
/// discarded until then.
pub struct Editor<'a> {
    input: &'a [u8],
    /// Number of input bytes passed through or skipped so far.
    at: usize,
    /// Start of the pending run of pass-through input, which extends to `at` and hasn't been copied yet.
    run: usize,
    /// Start offset of the input that is being held back but hasn't been copied to `deferred` yet. `None` if no output is being
    /// held back.
    mark: Option<usize>,
    deferred: &'a mut Deferred,
    out: &'a mut BytesMut,
}

/// Bytes held back until they are committed or discarded. They persist across calls, unlike the [`Editor`].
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

/// Maximum capacity of the deferred buffer retained for reuse.
const KEPT_BYTES_MAX: usize = 64 << 10;

impl<'a> Editor<'a> {
    pub fn new(input: &'a [u8], deferred: &'a mut Deferred, out: &'a mut BytesMut) -> Self {
        let mark = deferred.open.then_some(0);
        Self { input, at: 0, run: 0, mark, deferred, out }
    }

    /// Flushes the pending bytes and returns how much input was consumed.
    pub fn close(mut self) -> usize {
        self.flush();
        self.deferred.open = self.mark.is_some();
        self.at
    }

    pub fn at(&self) -> usize {
        self.at
    }

    /// Returns the length that the output will have once the passed bytes are copied. Nothing may be deferred.
    pub fn output_len(&self) -> usize {
        self.out.len() + self.at.saturating_sub(self.run)
    }

    /// Returns the unconsumed input.
    pub fn rest(&self) -> &'a [u8] {
        self.input.get(self.at..).unwrap_or_default()
    }

    /// Consumes `count` bytes of [`Self::rest`], passing them through if `pass` is true and skipping them otherwise.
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

    /// Inserts bytes at the current position.
    pub fn put(&mut self, bytes: &[u8]) {
        self.writer().extend_from_slice(bytes);
    }

    /// Writes bytes directly to the output, ahead of any deferred bytes, which remain deferred.
    pub fn put_first(&mut self, bytes: &[u8]) {
        self.flush();
        self.out.extend_from_slice(bytes);
    }

    /// Returns the buffer to append to in order to insert bytes at the current position.
    pub fn writer(&mut self) -> &mut BytesMut {
        self.flush();
        if self.mark.is_some() { &mut self.deferred.bytes } else { self.out }
    }

    /// Starts deferring output at the current position.
    pub fn defer(&mut self) {
        self.mark.get_or_insert(self.at);
    }

    /// Commits the deferred bytes to the output.
    pub fn commit(&mut self) {
        if self.mark.take().is_some() && !self.deferred.bytes.is_empty() {
            self.out.extend_from_slice(&self.deferred.bytes);
            self.clear();
        }
    }

    /// Writes `bytes` to the output, followed by the deferred bytes.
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

    /// Returns whether `count` more bytes fit within the memory limit, in addition to those already deferred.
    pub fn holds(&self, count: u64) -> bool {
        let held = self.mark.map_or(0, |mark| self.deferred.len() + self.at.saturating_sub(mark));
        count.saturating_add(held as u64) <= self.deferred.held_bytes_max as u64
    }

    /// Returns whether `count` bytes fit within the memory limit, not counting deferred bytes.
    pub fn keeps(&self, count: usize) -> bool {
        count <= self.deferred.held_bytes_max
    }

    /// Fails if output is being deferred and `count` more bytes would exceed the memory limit.
    pub fn room(&self, count: u64) -> Result<(), FaultKind> {
        if self.mark.is_some() && !self.holds(count) { Err(self.too_large("key")) } else { Ok(()) }
    }

    pub fn too_large(&self, what: &'static str) -> FaultKind {
        FaultKind::TooLarge { what, limit: "held_bytes_max", max: self.deferred.held_bytes_max }
    }

    /// Returns the position `count` bytes ahead, clamped to the end of the input.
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
