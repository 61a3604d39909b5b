//! Picks a stratified sample from a converted snapshot, and keeps it in a temporary file.
//!
//! A uniform sample would miss the few large keys that often take most of the memory. Keys are therefore grouped by database, type
//! and size. A snapshot has them in hash order, so the first keys of each group are a random choice.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Write},
    ops::Range,
    os::unix::fs::FileExt,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use segue_redis::rdb::ItemEnd;

/// A group takes no more keys once it has reached either limit.
const GROUP_KEYS_MAX: usize = 8192;
const GROUP_BYTES_MAX: u64 = 16 << 20;
/// Maximum number of groups. Each costs one start of a server.
const GROUPS_MAX: usize = 2048;
/// Auxiliary data of a module that is larger than this is not just its empty frame, and may define an index.
const EMPTY_AUX_BYTES_MAX: u64 = 32;
const COPY_BYTES: usize = 64 << 10;

const HEADER_BYTES: usize = 9;
const MODULE_AUX: u8 = 247;
const RESIZE_DB: u8 = 251;
const EXPIRY: u8 = 252;
const LENGTH_32: u8 = 0x80;
/// The end of a snapshot that has no checksum.
pub const END: &[u8] = b"\xff\0\0\0\0\0\0\0\0";
/// Replaces each key's expiry, so that none expires before it is weighed.
const DISTANT_MS: u64 = 1 << 45;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    pub db: u64,
    code: u8,
    pub expires: bool,
    /// The logarithm of the key's size, to base 4.
    size_class: u32,
}

#[derive(Default)]
pub struct Group {
    pub keys: u64,
    pub bytes: u64,
    /// The places of the picked keys in the temporary file.
    picked: Vec<Range<u64>>,
    pub picked_bytes: u64,
}

impl Group {
    pub const fn picked_keys(&self) -> u64 {
        self.picked.len() as u64
    }
}

pub struct Sample {
    pub groups: BTreeMap<Shape, Group>,
    header: Vec<u8>,
    file: File,
    /// The part of the current item that has arrived. It follows the last picked key in the file.
    current: Range<u64>,
    first_byte: Option<u8>,
}

impl Sample {
    pub fn new() -> Result<Self> {
        let file = tempfile::tempfile().context("cannot create a temporary file for a sample")?;
        Ok(Self { groups: BTreeMap::new(), header: Vec::new(), file, current: 0..0, first_byte: None })
    }

    /// Takes the next part of the snapshot, in which items end at `ends`.
    pub fn add(&mut self, part: &[u8], ends: &[ItemEnd]) -> Result<()> {
        self.header.extend(part.iter().take(HEADER_BYTES - self.header.len()));
        let mut start = 0;
        for end in ends {
            self.end_item(&part[start..end.at], end)?;
            start = end.at;
        }
        self.append(&part[start..])
    }

    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.first_byte = self.first_byte.or(bytes.first().copied());
        self.file.write_all_at(bytes, self.current.end).context("cannot write a sample")?;
        self.current.end += bytes.len() as u64;
        Ok(())
    }

    fn end_item(&mut self, rest: &[u8], &ItemEnd { code, db, .. }: &ItemEnd) -> Result<()> {
        let place = self.current.start..self.current.end + rest.len() as u64;
        let bytes = place.end - place.start;
        ensure!(
            code != MODULE_AUX || bytes <= EMPTY_AUX_BYTES_MAX,
            "a sample can't show the size of a module's indexes; segue rehearse can"
        );
        let mut next_start = place.start;
        if let Some(db) = db {
            let expires = self.first_byte.or(rest.first().copied()) == Some(EXPIRY);
            let group = self
                .groups
                .entry(Shape { db, code, expires, size_class: bytes.max(1).ilog2() / 2 })
                .or_default();
            group.keys += 1;
            group.bytes += bytes;
            if group.picked.len() < GROUP_KEYS_MAX && group.picked_bytes < GROUP_BYTES_MAX {
                next_start = place.end;
                group.picked.push(place);
                group.picked_bytes += bytes;
                self.append(rest)?;
            }
            ensure!(
                self.groups.len() <= GROUPS_MAX,
                "the data is too varied for a sample; segue rehearse can measure it"
            );
        }
        self.current = next_start..next_start;
        self.first_byte = None;
        Ok(())
    }

    /// Writes a snapshot with the picked keys of one group, in database 0.
    pub fn write(&self, shape: Shape, group: &Group, path: &Path) -> io::Result<()> {
        let mut snapshot = BufWriter::new(File::create(path)?);
        snapshot.write_all(&self.header)?;
        snapshot.write_all(&[RESIZE_DB])?;
        let keys = u32::try_from(group.picked.len()).unwrap_or_default();
        for count in [keys, if shape.expires { keys } else { 0 }] {
            snapshot.write_all(&[LENGTH_32])?;
            snapshot.write_all(&count.to_be_bytes())?;
        }
        let expiry =
            if shape.expires { [&[EXPIRY][..], &DISTANT_MS.to_le_bytes()].concat() } else { Vec::new() };
        let mut buffer = vec![0; COPY_BYTES];
        for place in &group.picked {
            snapshot.write_all(&expiry)?;
            for at in (place.start + expiry.len() as u64..place.end).step_by(COPY_BYTES) {
                let part = &mut buffer[..(place.end - at).min(COPY_BYTES as u64) as usize];
                self.file.read_exact_at(part, at)?;
                snapshot.write_all(part)?;
            }
        }
        snapshot.write_all(END)?;
        snapshot.flush()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn add_key(sample: &mut Sample, db: u64, item: &[u8]) -> Result<()> {
        sample.add(item, &[ItemEnd { at: item.len(), code: 0, db: Some(db) }])
    }

    #[test]
    fn a_group_is_limited_in_keys_and_in_bytes_but_counts_all() {
        let mut sample = Sample::new().unwrap();
        (0..=GROUP_KEYS_MAX).for_each(|_| add_key(&mut sample, 0, b"key").unwrap());
        (0..3).for_each(|_| add_key(&mut sample, 0, &vec![0; GROUP_BYTES_MAX as usize / 2]).unwrap());
        let counts: Vec<_> = sample.groups.values().map(|group| (group.keys, group.picked_keys())).collect();
        assert_eq!(counts, [(8193, 8192), (3, 2)]);
    }

    #[test]
    fn the_number_of_groups_is_limited() {
        let mut sample = Sample::new().unwrap();
        assert_eq!((0..).position(|db| add_key(&mut sample, db, b"key").is_err()), Some(GROUPS_MAX));
    }

    proptest! {
        #[test]
        fn a_key_is_picked_whole_wherever_it_is_cut_and_never_expires(cut in 0..14usize) {
            let key = b"\xfc12345678\0\x01k\x01v";
            let mut sample = Sample::new().unwrap();
            sample.add(&[b"REDIS0009\xfe\0", &key[..cut]].concat(), &[ItemEnd { at: 11, code: 254, db: None }]).unwrap();
            add_key(&mut sample, 0, &key[cut..]).unwrap();
            let file = tempfile::NamedTempFile::new().unwrap();
            let (shape, group) = sample.groups.first_key_value().unwrap();
            sample.write(*shape, group, file.path()).unwrap();
            let start = b"REDIS0009\xfb\x80\0\0\0\x01\x80\0\0\0\x01\xfc";
            prop_assert_eq!(std::fs::read(file).unwrap(), [start, &DISTANT_MS.to_le_bytes()[..], &key[9..], END].concat());
        }
    }
}
