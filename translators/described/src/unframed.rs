//! Handles sections of a stream that aren't framed as messages.

use crate::model::Model;

/// Parser state within an unframed section, a part of the stream that isn't divided into messages.
#[derive(Debug)]
pub enum Unframed {
    /// Opaque bytes, forwarded unchanged until the end marker.
    Bytes(Search),
    /// A sequence of typed values, terminated by an end marker in place of the next value.
    Values {
        /// Index of the unframed section in the description.
        at: usize,
        is_first: bool,
    },
}

impl Unframed {
    pub fn new(model: &Model, at: usize) -> Self {
        let part = &model.unframed[at];
        match part.each {
            None => Self::Bytes(Search::new(&part.until)),
            Some(_) => Self::Values { at, is_first: part.first.is_some() },
        }
    }
}

/// Searches for an end marker in a stream that arrives in chunks.
#[derive(Debug)]
pub struct Search {
    mark: Vec<u8>,
    /// Boyer-Moore-Horspool shift table, indexed by the last byte of the search window.
    skips: Box<[usize; 256]>,
    /// Trailing bytes of the previous chunk, which may be the start of the marker.
    tail: Vec<u8>,
}

impl Search {
    /// Starts a search for `mark`, which must not be empty.
    pub fn new(mark: &[u8]) -> Self {
        let mut skips = Box::new([mark.len().max(1); 256]);
        for (at, byte) in mark.iter().enumerate().take(mark.len().saturating_sub(1)) {
            skips[usize::from(*byte)] = mark.len() - 1 - at;
        }
        Self { mark: mark.to_vec(), skips, tail: Vec::new() }
    }

    /// Searches the next chunk. Returns the offset just past the marker, or `None` if the marker doesn't end in this chunk.
    pub fn end(&mut self, bytes: &[u8]) -> Option<usize> {
        let kept = self.mark.len().saturating_sub(1);
        // The mark can have begun in an earlier piece.
        let before = self.tail.len();
        self.tail.extend(bytes.iter().take(kept));
        if let Some(end) = self.find(&self.tail) {
            return Some(end - before);
        }
        if let Some(end) = self.find(bytes) {
            return Some(end);
        }
        if bytes.len() >= kept {
            self.tail.clear();
            self.tail.extend(&bytes[bytes.len() - kept..]);
        } else {
            let surplus = self.tail.len().saturating_sub(kept);
            self.tail.drain(..surplus);
        }
        None
    }

    fn find(&self, bytes: &[u8]) -> Option<usize> {
        let mut end = self.mark.len();
        while end <= bytes.len() {
            if bytes[end - self.mark.len()..end] == *self.mark {
                return Some(end);
            }
            end += self.skips[usize::from(bytes[end - 1])];
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_found_however_the_bytes_are_cut() {
        let mark = b"abab!";
        let stream = b"ab abababab ab!abab!abab!";
        for first in 0..stream.len() {
            for second in first..stream.len() {
                let mut search = Search::new(mark);
                let pieces = [&stream[..first], &stream[first..second], &stream[second..]];
                let mut before = 0;
                let found = pieces.iter().find_map(|piece| {
                    let end = search.end(piece).map(|end| before + end);
                    before += piece.len();
                    end
                });
                assert_eq!(found, Some(20), "cut at {first} and {second}");
            }
        }
    }
}
