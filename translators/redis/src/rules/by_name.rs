//! A map from command names to values, which ignores case and is cheap enough to consult for every command.

use std::{
    collections::HashMap,
    hash::{BuildHasherDefault, Hasher},
};

/// Size of the stack buffer used to uppercase a command name for lookup.
const NAME_BYTES_MAX: usize = 32;

/// The keys come from the command tables, so no input can provoke collisions, and the hash needn't be keyed.
pub struct ByName<T>(HashMap<&'static [u8], T, BuildHasherDefault<Fnv>>);

impl<T> ByName<T> {
    pub fn get(&self, name: &[u8]) -> Option<&T> {
        let mut upper = [0; NAME_BYTES_MAX];
        let upper = upper.get_mut(..name.len())?;
        upper.copy_from_slice(name);
        upper.make_ascii_uppercase();
        self.0.get(&*upper)
    }
}

/// The names must be in uppercase.
impl<T> FromIterator<(&'static str, T)> for ByName<T> {
    fn from_iter<I: IntoIterator<Item = (&'static str, T)>>(entries: I) -> Self {
        Self(entries.into_iter().map(|(name, value)| (name.as_bytes(), value)).collect())
    }
}

/// The FNV-1a hash, seeded with the length of the name.
#[derive(Default)]
struct Fnv(u64);

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        const PRIME: u64 = 0x100_0000_01b3;
        self.0 = bytes.iter().fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME));
    }

    fn write_usize(&mut self, length: usize) {
        self.0 = length as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
