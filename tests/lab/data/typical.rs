//! Realistic data for benchmarks: many small collections and strings, most of which compress to half their size.

use anyhow::Result;
use fastrand::Rng;
use redis::Connection;

use super::writer::Writer;
use crate::command;

/// Period of the repeating mix of types. Every ten keys consist of one list, one set, one sorted set, two hashes and five strings.
const MIX: u32 = 10;
/// Size of the vocabulary. Words repeat as they do in real text, and a larger vocabulary would compress less.
const WORDS: usize = 2000;

/// Fills the server with `keys` keys that average 40 elements, or about 2 KB in a snapshot. The data is deterministic for a given
/// number of keys. Returns the number of commands sent.
pub fn fill_typical(connection: &mut Connection, keys: u32) -> Result<u64> {
    let mut rng = Rng::with_seed(1);
    let word = |rng: &mut Rng| (0..rng.usize(3..12)).map(|_| rng.lowercase()).collect::<String>();
    let words: Vec<String> = (0..WORDS).map(|_| word(&mut rng)).collect();
    let mut text = Text { rng, words };
    let mut writer = Writer::new(connection);
    for key in 0..keys {
        writer.send(match key % MIX {
            0 => command!("RPUSH", format!("list:{key}"), text.pieces(250, 5)),
            1 => command!("SADD", format!("set:{key}"), text.pieces(40, 2)),
            2 => command!("ZADD", format!("zset:{key}"), text.scored(60)),
            3 | 4 => command!("HSET", format!("hash:{key}"), text.fields(30)),
            _ => command!("SET", format!("string:{key}"), text.piece(150)),
        })?;
    }
    writer.finish()
}

struct Text {
    rng: Rng,
    words: Vec<String>,
}

impl Text {
    /// Returns a random string of at most `words_max` words.
    fn piece(&mut self, words_max: usize) -> String {
        let words = (0..self.rng.usize(1..=words_max)).filter_map(|_| self.rng.choice(&self.words));
        words.map(String::as_str).collect::<Vec<_>>().join(" ")
    }

    fn pieces(&mut self, count: usize, words_max: usize) -> Vec<String> {
        (0..count).map(|_| self.piece(words_max)).collect()
    }

    fn fields(&mut self, count: usize) -> Vec<String> {
        (0..count).flat_map(|field| [format!("field:{field}"), self.piece(4)]).collect()
    }

    fn scored(&mut self, count: usize) -> Vec<String> {
        (0..count).flat_map(|_| [self.rng.u32(0..100_000).to_string(), self.piece(2)]).collect()
    }
}
