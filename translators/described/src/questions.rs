//! Tracks outstanding requests ("questions") so that replies can be matched to them.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher, Hasher},
};

/// Maximum number of outstanding requests per side.
pub const QUESTIONS_MAX: usize = 64 << 10;
/// The request queue is compacted once its answered entries outnumber the outstanding ones by more than this.
const GAPS_MAX: usize = 64;

/// The kind of a request, as numbered by the requester's release (`asked`) and by the responder's (`received`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Question {
    pub asked: i128,
    pub received: i128,
}

/// One side's outstanding requests.
#[derive(Debug, Default)]
pub struct Questions {
    /// Requests whose replies arrive in request order.
    in_order: VecDeque<Question>,
    /// Requests whose replies carry a correlation key, oldest first.
    named: VecDeque<Named>,
    /// Number of entries in `named` that are still unanswered.
    waiting: usize,
    /// Sequence number of the first entry in `named`.
    first: u64,
    /// Maps correlation keys to sequence numbers. Most servers use increasing keys, which can be looked up directly in `named`;
    /// the map then stays empty.
    numbers: HashMap<u64, u64, Seed>,
    is_unsorted: bool,
}

#[derive(Debug)]
struct Named {
    key: u64,
    is_answered: bool,
    question: Question,
}

/// Truncates a correlation key to 64 bits, which is lossless because no field is wider than that.
const fn bits(key: i128) -> u64 {
    key as u64
}

impl Questions {
    /// Creates an empty set. The hash seed must be unknown to the servers, so that they can't choose colliding keys.
    pub fn new(seed: u64) -> Self {
        Self { numbers: HashMap::with_hasher(Seed(seed)), ..Self::default() }
    }

    /// Returns whether [`Self::add`] would accept a request with this key.
    #[inline]
    pub fn has_room(&self, key: Option<i128>) -> bool {
        key.is_some() || self.in_order.len() < QUESTIONS_MAX
    }

    /// Records a request. Returns false if replies are matched by order and too many requests are already outstanding.
    #[inline(always)]
    pub fn add(&mut self, key: Option<i128>, question: Question) -> bool {
        if !self.has_room(key) {
            return false;
        }
        let Some(key) = key.map(bits) else {
            self.in_order.push_back(question);
            return true;
        };
        if self.is_unsorted || self.named.back().is_some_and(|last| last.key >= key) {
            self.add_unsorted(key);
        }
        self.named.push_back(Named { key, is_answered: false, question });
        self.waiting += 1;
        if self.waiting > QUESTIONS_MAX || self.named.len() > 2 * self.waiting + GAPS_MAX {
            self.make_room();
        }
        true
    }

    /// Returns the request that a reply with this key belongs to.
    #[inline]
    pub fn get(&self, key: Option<i128>) -> Option<Question> {
        self.locate(key).map(|(_, question)| *question)
    }

    /// Returns the request that a reply with this key belongs to, along with its index for [`Self::take_at`].
    #[inline(always)]
    pub fn locate(&self, key: Option<i128>) -> Option<(usize, &Question)> {
        let Some(key) = key.map(bits) else { return self.in_order.front().map(|question| (0, question)) };
        // Most answers are to the oldest question.
        let oldest = self.named.front()?;
        if oldest.key == key {
            return Some((0, &oldest.question));
        }
        let at = self.find(key)?;
        self.named.get(at).map(|named| (at, &named.question))
    }

    /// Removes an answered request.
    #[inline]
    pub fn take(&mut self, key: Option<i128>) {
        if let Some((at, _)) = self.locate(key) {
            self.take_at(key, at);
        }
    }

    /// Removes an answered request, given the index returned by [`Self::locate`].
    #[inline]
    pub fn take_at(&mut self, key: Option<i128>, at: usize) {
        let Some(key) = key.map(bits) else {
            self.in_order.pop_front();
            return;
        };
        if self.is_unsorted {
            self.numbers.remove(&key);
        }
        self.leave(at);
    }

    /// Returns the index of the outstanding request with this key.
    fn find(&self, key: u64) -> Option<usize> {
        if self.is_unsorted {
            return self.numbers.get(&key).map(|number| (number - self.first) as usize);
        }
        let likely = key.wrapping_sub(self.named.front()?.key) as usize;
        let at = match self.named.get(likely) {
            Some(named) if named.key == key => likely,
            _ => self.named.binary_search_by_key(&key, |named| named.key).ok()?,
        };
        self.named.get(at).filter(|named| !named.is_answered).map(|_| at)
    }

    /// Marks the request at index `at` as answered, then pops answered entries so that the front entry is always outstanding.
    #[inline]
    fn leave(&mut self, at: usize) {
        if at == 0
            && self.named.len() == self.waiting
            && !self.is_unsorted
            && self.named.pop_front().is_some()
        {
            (self.first, self.waiting) = (self.first + 1, self.waiting - 1);
            return;
        }
        if let Some(named) = self.named.get_mut(at) {
            named.is_answered = true;
            self.waiting -= 1;
        }
        while self.named.front().is_some_and(|named| named.is_answered) {
            self.named.pop_front();
            self.first += 1;
        }
        self.is_unsorted &= !self.named.is_empty();
    }

    /// Indexes a request whose correlation key isn't in ascending order. Switches from direct lookups to the hash map if necessary,
    /// and replaces any outstanding request with the same key.
    fn add_unsorted(&mut self, key: u64) {
        if !self.is_unsorted {
            self.is_unsorted = true;
            self.number();
        }
        if let Some(replaced) = self.numbers.remove(&key) {
            self.leave((replaced - self.first) as usize);
        }
        if self.is_unsorted {
            self.numbers.insert(key, self.first + self.named.len() as u64);
        }
    }

    /// Rebuilds the `numbers` map from the outstanding requests.
    fn number(&mut self) {
        self.numbers.clear();
        let waiting = (self.first..).zip(&self.named).filter(|(_, named)| !named.is_answered);
        self.numbers.extend(waiting.map(|(number, named)| (named.key, number)));
    }

    #[cold]
    fn make_room(&mut self) {
        // Some questions never get an answer. The oldest are the least likely to get one.
        if self.waiting > QUESTIONS_MAX
            && let Some(oldest) = self.named.front()
        {
            self.take(Some(i128::from(oldest.key)));
        }
        if self.named.len() > 2 * self.waiting + GAPS_MAX {
            self.named.retain(|named| !named.is_answered);
            if self.is_unsorted {
                self.number();
            }
        }
    }
}

/// Base-2 logarithm of the block size of the key hash. Consecutive correlation keys within a block hash to adjacent buckets.
const BLOCK_BITS: u32 = 12;

/// A seeded `BuildHasher` for integer keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seed(pub u64);

pub struct KeyHasher {
    seed: u64,
    hash: u64,
}

impl BuildHasher for Seed {
    type Hasher = KeyHasher;

    #[inline]
    fn build_hasher(&self) -> KeyHasher {
        KeyHasher { seed: self.0, hash: 0 }
    }
}

impl Hasher for KeyHasher {
    #[inline]
    fn finish(&self) -> u64 {
        self.hash
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    /// Hashes a correlation key. Keys are mostly sequential, so adjacent keys map to adjacent buckets to reduce cache misses. The
    /// seed determines where each block of adjacent keys lands.
    #[inline]
    fn write_u64(&mut self, key: u64) {
        let mixed = (key >> BLOCK_BITS) ^ self.hash ^ self.seed;
        let product = u128::from(mixed) * u128::from(self.seed.rotate_left(32) | 0x9e37_79b9_0000_0001);
        let block = (product as u64) ^ ((product >> 64) as u64);
        // The table compares the highest bits first.
        self.hash = block ^ (key & ((1 << BLOCK_BITS) - 1)) ^ (key << 57);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(asked: i128) -> Question {
        Question { asked, received: asked }
    }

    #[test]
    fn the_oldest_question_makes_room() {
        let mut questions = Questions::default();
        for key in 0..=QUESTIONS_MAX as i128 {
            assert!(questions.add(Some(key), question(key)));
        }
        assert_eq!((questions.get(Some(0)), questions.get(Some(1))), (None, Some(question(1))));
        questions.take(Some(1));
        assert_eq!((questions.get(Some(1)), questions.named.len()), (None, QUESTIONS_MAX - 1));
        for _ in 0..QUESTIONS_MAX {
            assert!(questions.add(None, question(7)));
        }
        assert!(!questions.add(None, question(7)));
    }

    /// The queue must stay small even if one request remains outstanding while many later ones are answered.
    #[test]
    fn answered_questions_take_no_room() {
        let mut questions = Questions::new(7);
        questions.add(Some(-1), question(1));
        for key in 0..2 * QUESTIONS_MAX as i128 {
            questions.add(Some(key), question(2));
            questions.add(Some(key), question(3));
            assert_eq!(questions.get(Some(key)), Some(question(3)));
            questions.take(Some(key));
        }
        assert_eq!((questions.get(Some(-1)), questions.waiting), (Some(question(1)), 1));
        assert!(questions.named.len() <= 2 + GAPS_MAX, "{} places are kept", questions.named.len());
    }

    #[test]
    fn keys_are_found_in_any_order() {
        for keys in [[1, 2, 3, 9], [5, 3, 9, 1], [7, 8, 2, 3]] {
            let mut questions = Questions::new(7);
            // The second question with a key replaces the first one.
            for asked in [1, 2] {
                keys.iter().for_each(|key| assert!(questions.add(Some(*key), question(asked))));
            }
            for key in [keys[2], keys[0], keys[3], keys[1]] {
                assert_eq!((questions.get(Some(key)), questions.get(Some(4))), (Some(question(2)), None));
                questions.take(Some(key));
                assert_eq!(questions.get(Some(key)), None);
            }
            assert_eq!((questions.waiting, questions.named.len(), questions.numbers.len()), (0, 0, 0));
        }
    }
}
