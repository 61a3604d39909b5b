//! Picks a stratified sample from a converted snapshot, and keeps it in a temporary file.
//!
//! A uniform sample would miss the few large keys that often take most of the memory. Keys are therefore grouped by type and size.
//! Each group picks keys at regular intervals, so that every database has its share. Within one, they are in hash order.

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

/// A group that has reached either limit drops every other pick before it takes another.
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
const SELECT_DB: u8 = 254;
const LENGTH_32: u8 = 0x80;
/// The end of a snapshot that has no checksum.
pub const END: &[u8] = b"\xff\0\0\0\0\0\0\0\0";
/// Replaces each key's expiry, so that none expires before it is measured.
const DISTANT_MS: u64 = 1 << 45;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    code: u8,
    pub expires: bool,
    /// The logarithm of the key's size, to base 4.
    size_class: u32,
}

#[derive(Default)]
pub struct Group {
    pub keys: u64,
    pub bytes: u64,
    picked: Vec<Pick>,
    pub picked_bytes: u64,
    /// How often the interval between picks has been doubled.
    thinnings: u32,
}

struct Pick {
    db: u64,
    /// The key's place in the temporary file.
    place: Range<u64>,
}

impl Group {
    /// Returns the number of picked keys in each database that has any.
    pub fn picked_keys(&self) -> impl Iterator<Item = u64> {
        self.databases().map(|picks| picks.len() as u64)
    }

    fn databases(&self) -> impl Iterator<Item = &[Pick]> {
        self.picked.chunk_by(|one, next| one.db == next.db)
    }

    /// Counts a key, and returns whether it is picked.
    fn offer(&mut self, pick: Pick) -> bool {
        let (number, bytes) = (self.keys, pick.place.end - pick.place.start);
        self.keys += 1;
        self.bytes += bytes;
        let is_due = |group: &Self| number.trailing_zeros() >= group.thinnings;
        if is_due(self) && (self.picked.len() >= GROUP_KEYS_MAX || self.picked_bytes >= GROUP_BYTES_MAX) {
            // One key that exceeds the limit stands for all.
            if self.picked.len() == 1 {
                return false;
            }
            self.picked = std::mem::take(&mut self.picked).into_iter().step_by(2).collect();
            self.picked_bytes = self.picked.iter().map(|pick| pick.place.end - pick.place.start).sum();
            self.thinnings += 1;
        }
        if !is_due(self) {
            return false;
        }
        self.picked.push(pick);
        self.picked_bytes += bytes;
        true
    }
}

pub struct Sample {
    pub groups: BTreeMap<Shape, Group>,
    /// For each database, the number of all its keys and of those that expire.
    pub tables: BTreeMap<u64, [u64; 2]>,
    header: Vec<u8>,
    file: File,
    /// The part of the current item that has arrived. It follows the last picked key in the file.
    current: Range<u64>,
    first_byte: Option<u8>,
}

impl Sample {
    pub fn new() -> Result<Self> {
        let file = tempfile::tempfile().context("cannot create a temporary file for a sample")?;
        Ok(Self {
            groups: BTreeMap::new(),
            tables: BTreeMap::new(),
            header: Vec::new(),
            file,
            current: 0..0,
            first_byte: None,
        })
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
            let [keys, expiring] = self.tables.entry(db).or_default();
            *keys += 1;
            *expiring += u64::from(expires);
            let shape = Shape { code, expires, size_class: bytes.max(1).ilog2() / 2 };
            let end = place.end;
            if self.groups.entry(shape).or_default().offer(Pick { db, place }) {
                next_start = end;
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

    /// Writes a snapshot with the picked keys of one group. They keep their databases, in which their names are unique.
    pub fn write(&self, shape: Shape, group: &Group, path: &Path) -> io::Result<()> {
        let mut snapshot = BufWriter::new(File::create(path)?);
        snapshot.write_all(&self.header)?;
        let length = |number: u64| {
            [&[LENGTH_32][..], &u32::try_from(number).unwrap_or_default().to_be_bytes()].concat()
        };
        let expiry =
            if shape.expires { [&[EXPIRY][..], &DISTANT_MS.to_le_bytes()].concat() } else { Vec::new() };
        let mut buffer = vec![0; COPY_BYTES];
        for picks in group.databases() {
            let (db, keys) = (picks.first().map_or(0, |pick| pick.db), picks.len() as u64);
            let expiring = if shape.expires { keys } else { 0 };
            snapshot.write_all(
                &[vec![SELECT_DB], length(db), vec![RESIZE_DB], length(keys), length(expiring)].concat(),
            )?;
            for Pick { place, .. } in picks {
                snapshot.write_all(&expiry)?;
                for at in (place.start + expiry.len() as u64..place.end).step_by(COPY_BYTES) {
                    let part = &mut buffer[..(place.end - at).min(COPY_BYTES as u64) as usize];
                    self.file.read_exact_at(part, at)?;
                    snapshot.write_all(part)?;
                }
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
        let counts = |sample: &Sample| -> Vec<(u64, u64)> {
            sample.groups.values().map(|group| (group.keys, group.picked_keys().sum())).collect()
        };
        (0..GROUP_KEYS_MAX).for_each(|_| add_key(&mut sample, 0, b"key").unwrap());
        assert_eq!(counts(&sample), [(8192, 8192)]);
        add_key(&mut sample, 0, b"key").unwrap();
        (0..3).for_each(|_| add_key(&mut sample, 0, &vec![0; GROUP_BYTES_MAX as usize / 2]).unwrap());
        (0..3).for_each(|_| add_key(&mut sample, 0, &vec![0; GROUP_BYTES_MAX as usize]).unwrap());
        assert_eq!(counts(&sample), [(8193, 4097), (3, 2), (3, 1)]);
    }

    #[test]
    fn databases_share_one_group_in_proportion() {
        let mut sample = Sample::new().unwrap();
        for db in 0..250 {
            (0..128).for_each(|_| add_key(&mut sample, db, b"key").unwrap());
        }
        let picked: Vec<Vec<_>> = sample.groups.values().map(|group| group.picked_keys().collect()).collect();
        assert_eq!(picked, [[32; 250]]);
        assert_eq!(sample.tables[&249], [128, 0]);
    }

    #[test]
    fn the_number_of_groups_is_limited() {
        let mut sample = Sample::new().unwrap();
        let is_refused = |number: usize| {
            let item = vec![0; 1 << (number / 256 * 2)];
            sample.add(&item, &[ItemEnd { at: item.len(), code: number as u8, db: Some(0) }]).is_err()
        };
        // Larger items with that code are refused for another reason.
        let numbers = (0..).filter(|number| *number as u8 != MODULE_AUX);
        assert_eq!(numbers.map(is_refused).position(|is_refused| is_refused), Some(GROUPS_MAX));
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
            let start = b"REDIS0009\xfe\x80\0\0\0\0\xfb\x80\0\0\0\x01\x80\0\0\0\x01\xfc";
            prop_assert_eq!(std::fs::read(file).unwrap(), [start, &DISTANT_MS.to_le_bytes()[..], &key[9..], END].concat());
        }
    }
}
