//! Many keys of one type and size, for which releases need different amounts of memory.

use std::ops::Range;

use anyhow::Result;
use crc_fast::{CrcAlgorithm::Crc16Xmodem, checksum};
use fastrand::Rng;
use redis::Connection;

use super::writer::Writer;
use crate::command;

pub const ALL_SLOTS: Range<u64> = 0..16_384;
const TTL_S: u32 = 86_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    String,
    Counter,
    Hash,
    Set,
    SortedSet,
    List,
    Stream,
}

impl Kind {
    pub const ALL: [Self; 7] =
        [Self::String, Self::Counter, Self::Hash, Self::Set, Self::SortedSet, Self::List, Self::Stream];
}

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub kind: Kind,
    /// The most elements in a collection. Each has at least half as many.
    pub elements: usize,
    /// The longest element or string. Each is at least half as long.
    pub element_bytes: usize,
    pub expires: bool,
}

impl Shape {
    /// Writes those of the numbered keys that belong to `slots`.
    pub fn fill(self, connection: &mut Connection, numbers: Range<u64>, slots: &Range<u64>) -> Result<()> {
        let mut writer = Writer::new(connection);
        for number in numbers {
            let key = format!("{:?}:{number}", self.kind);
            if slots.contains(&slot_of(&key)) {
                self.write(&mut writer, &key, Rng::with_seed(number))?;
            }
        }
        writer.finish().map(drop)
    }

    fn write(self, writer: &mut Writer<'_>, key: &str, mut rng: Rng) -> Result<()> {
        let count = rng.usize(self.elements.div_ceil(2)..=self.elements);
        let number = rng.u32(..20_000);
        let mut element = || {
            let bytes = rng.usize(self.element_bytes.div_ceil(2)..=self.element_bytes);
            (0..bytes).map(|_| rng.alphanumeric()).collect::<String>()
        };
        let mut elements = (0..count).map(|_| element());
        match self.kind {
            Kind::String => writer.send(command!("SET", key, elements.next())),
            Kind::Counter => writer.send(command!("SET", key, number)),
            Kind::Hash => writer.send(command!("HSET", key, Vec::from_iter(elements.enumerate()))),
            Kind::Set => writer.send(command!("SADD", key, Vec::from_iter(elements))),
            Kind::SortedSet => writer.send(command!("ZADD", key, Vec::from_iter(elements.enumerate()))),
            Kind::List => writer.send(command!("RPUSH", key, Vec::from_iter(elements))),
            Kind::Stream => {
                elements.try_for_each(|value| writer.send(command!("XADD", key, "*", "field", value)))
            }
        }?;
        if self.expires {
            writer.send(command!("EXPIRE", key, TTL_S))?;
        }
        Ok(())
    }
}

/// Returns the cluster slot of a key that has no hash tag.
#[must_use]
pub fn slot_of(key: &str) -> u64 {
    checksum(Crc16Xmodem, key.as_bytes()) % ALL_SLOTS.end
}
