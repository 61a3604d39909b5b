//! Finds the damage in a snapshot or an AOF, and copies what lies before it. Nothing is translated here.

use std::{
    fmt,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use bytes::BytesMut;
use crc_fast::{CrcAlgorithm, Digest};
use indicatif::BinaryBytes;
use segue_core::{FaultKind, Limits, LossPolicy};
use segue_ops::{Error, Event, Progress};
use segue_redis::{
    SharedModules, TargetStore,
    aof::{Ending, Rewriter, Whole},
    releases::{StoreVersion, settings::lacks_option},
};
use segue_store::upkeep::Settings;

use super::{copy_permissions, read_chunk, source::Source};
use crate::files::{header, judge::Judge};

const MAGICS: [&[u8]; 2] = [b"REDIS", b"VALKEY"];
const CHECKSUM_BYTES: u64 = 8;
/// The end of a snapshot, with the checksum that tells a server not to verify it.
const UNVERIFIED_END: [u8; 9] = [0xff, 0, 0, 0, 0, 0, 0, 0, 0];
/// The field with which a server resumes replication, and a name of the same length that servers ignore. A replica that resumed
/// from a repaired snapshot would never get the missing keys.
const REPLICATION_FIELD: [&[u8]; 2] = [b"\xfa\x07repl-id", b"\xfa\x07lost-id"];
/// Number of bytes at the start of a snapshot that hold its fields.
const FIELDS_BYTES: u64 = 512;
const TOLERATED_TAIL: &str = "aof-load-corrupt-tail-max-size";

/// A snapshot, or an AOF in either layout. Offsets count through its parts in the order in which a server loads them.
pub struct Salvage<'a> {
    judge: &'a Judge,
    /// The name of the file or directory within the data directory.
    pub name: PathBuf,
    parts: Vec<Part>,
    manifest: Option<PathBuf>,
    is_log: bool,
}

struct Part {
    /// The path within the data directory.
    name: PathBuf,
    span: Range<u64>,
}

/// What a repair keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The offset at which the kept content ends.
    pub end: u64,
    /// The number of keys that are kept of the snapshot.
    pub keys: u64,
    is_in_snapshot: bool,
    /// The offset of a checksum that doesn't match its snapshot.
    wrong_checksum: Option<u64>,
    /// A key in that snapshot that is omitted.
    hole: Option<Range<u64>>,
}

/// The damage in a file, and what a cut before it costs.
#[derive(Clone, Debug)]
pub struct Damage {
    pub cut: Cut,
    /// The path of the damaged part within the data directory.
    pub part: PathBuf,
    /// The offset in that part, unless only a checksum shows the damage.
    pub at: Option<u64>,
    pub lost_bytes: u64,
    /// The number of commands that can be recognized in those bytes.
    pub lost_commands: u64,
    /// Whether those bytes are all zeros.
    pub is_blank: bool,
    /// Whether it is in a snapshot, or in the snapshot that begins an AOF.
    pub is_in_snapshot: bool,
    /// Whether the file merely ends too early.
    pub is_truncation: bool,
    is_in_last_part: bool,
}

/// The reason why a scan ended.
enum Stop {
    End,
    CutOff,
    Fault(FaultKind),
}

impl<'a> Salvage<'a> {
    /// # Errors
    /// Fails if a part or the manifest is missing or unreadable.
    pub fn open(judge: &'a Judge, name: &Path) -> Result<Self, Error> {
        let source = Source::open_log(&judge.dir.join(name), &judge.files.append_file)?;
        let mut parts: Vec<Part> = Vec::new();
        for part in &source.parts {
            let start = parts.last().map_or(0, |last| last.span.end);
            let bytes = part.metadata.as_ref().map_or(0, fs::Metadata::len);
            let name = part.path.strip_prefix(&judge.dir).unwrap_or(&part.path).to_owned();
            parts.push(Part { name, span: start..start + bytes });
        }
        let manifest = source.directory.map(|directory| name.join(directory.manifest_name));
        Ok(Self { judge, name: name.to_owned(), parts, manifest, is_log: name != judge.files.snapshot })
    }

    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.parts.last().map_or(0, |last| last.span.end)
    }

    #[must_use]
    pub const fn is_log(&self) -> bool {
        self.is_log
    }

    /// Returns the first damage, if Segue can see any. Content that it merely doesn't understand isn't damage.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn find_damage(&self, progress: &Progress) -> Result<Option<Damage>, Error> {
        if !self.is_log && self.has_right_checksum()? || self.has_unknown_format() {
            return Ok(None);
        }
        progress(Event::ReadStarted(Some(self.size_bytes())));
        let scanned = self.scan(self.size_bytes(), None, progress);
        progress(Event::ReadFinished);
        let (cut, stop) = scanned?;
        let is_damaged = match &stop {
            // Even a snapshot without keys has a header.
            Stop::End => cut.wrong_checksum.is_some() || !self.is_log && cut.end == 0,
            Stop::Fault(_) if cut.is_in_snapshot && self.has_right_checksum()? => false,
            Stop::Fault(FaultKind::TooLarge { .. }) => cut.is_in_snapshot,
            Stop::CutOff | Stop::Fault(_) => true,
        };
        if !is_damaged {
            return Ok(None);
        }
        let is_truncation = matches!(stop, Stop::CutOff | Stop::Fault(FaultKind::Truncated { .. }));
        Ok(Some(Damage { is_truncation, ..self.assess(cut)? }))
    }

    /// Returns whether the file begins with a snapshot that Segue can't read, although nothing suggests damage: it has another
    /// signature, or an unknown version and no checksum that speaks against it.
    #[must_use]
    pub fn has_unknown_format(&self) -> bool {
        let is_snapshot =
            |part: &&Part| !self.is_log || part.name.extension().is_some_and(|own| own == "rdb");
        let Some(first) = self.parts.first().filter(is_snapshot) else { return false };
        let read_at = |at: u64| {
            let mut bytes = [0; UNVERIFIED_END.len()];
            File::open(self.judge.dir.join(&first.name)).ok()?.read_exact_at(&mut bytes, at).ok()?;
            Some(bytes)
        };
        let Some(head) = read_at(0) else { return false };
        // One wrong byte, or a block of zeros, is damage.
        let differences =
            |magic: &&[u8]| magic.iter().zip(head).filter(|(own, found)| **own != *found).count();
        if MAGICS.iter().map(differences).all(|count| count > 1) {
            return head[0] != 0;
        }
        let silent: Progress = std::sync::Arc::new(drop);
        let has_unknown_version = matches!(
            self.scan(head.len() as u64, None, &silent),
            Ok((_, Stop::Fault(FaultKind::Malformed { .. })))
        );
        let has_no_checksum = || read_at(first.span.end - head.len() as u64) == Some(UNVERIFIED_END);
        has_unknown_version && (has_no_checksum() || self.has_right_checksum().unwrap_or(false))
    }

    /// Counts the keys of a snapshot up to its first damage, and returns whether it is intact.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn count_keys(&self) -> Result<(u64, bool), Error> {
        let silent: Progress = std::sync::Arc::new(drop);
        let (cut, stop) = self.scan(self.size_bytes(), None, &silent)?;
        Ok((cut.keys, matches!(stop, Stop::End) && cut.wrong_checksum.is_none() && cut.end > 0))
    }

    /// Returns the cut after the last whole key, command or transaction within the first `limit` bytes.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn cut_within(&self, limit: u64) -> Result<Cut, Error> {
        let silent: Progress = std::sync::Arc::new(drop);
        Ok(self.scan(limit, None, &silent)?.0)
    }

    /// Works out what a cut costs.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn assess(&self, cut: Cut) -> Result<Damage, Error> {
        let mut lost = Remains::default();
        for part in self.parts.iter().filter(|part| part.span.end > cut.end) {
            let path = self.judge.dir.join(&part.name);
            let skipped = cut.end.saturating_sub(part.span.start);
            lost.read(&path, skipped).map_err(Error::cannot("read", &path))?;
        }
        let at = match (&cut.hole, cut.wrong_checksum) {
            (Some(hole), _) => Some(hole.start),
            (None, Some(_)) if cut.end == self.size_bytes() => None,
            _ => Some(cut.end),
        };
        let index = self.parts.iter().position(|part| part.span.end > at.unwrap_or(0)).unwrap_or(0);
        let part = &self.parts[index];
        Ok(Damage {
            part: part.name.clone(),
            at: at.map(|at| at - part.span.start),
            lost_bytes: self.size_bytes() - cut.end + cut.hole_bytes(),
            lost_commands: if self.is_log { lost.commands } else { 0 },
            is_blank: !lost.has_content && cut.hole.is_none(),
            is_in_snapshot: !self.is_log || cut.is_in_snapshot || cut.wrong_checksum.is_some(),
            is_truncation: false,
            is_in_last_part: self.parts[index + 1..].iter().all(|later| later.span.is_empty()),
            cut,
        })
    }

    /// Writes what `cut` keeps to the same name in `dir`, with the original's owners and times. A snapshot of which nothing is kept
    /// isn't written.
    ///
    /// # Errors
    /// Fails if a file can't be read or written.
    pub fn write(&self, cut: &Cut, dir: &Path, progress: &Progress) -> Result<(), Error> {
        if !self.is_log && cut.end == 0 {
            return Ok(());
        }
        if let Some(manifest) = &self.manifest {
            self.create(&self.name, dir, progress, |path| {
                fs::create_dir(path).and_then(|()| File::open(path))
            })?;
            let original = self.judge.dir.join(manifest);
            self.create(manifest, dir, progress, |path| {
                fs::copy(original, path).and_then(|_| File::open(path))
            })?;
        }
        for part in &self.parts {
            self.create(&part.name, dir, progress, |path| self.write_part(part, cut, path))?;
        }
        Ok(())
    }

    fn create(
        &self,
        name: &Path,
        dir: &Path,
        progress: &Progress,
        write: impl FnOnce(&Path) -> io::Result<File>,
    ) -> Result<(), Error> {
        let original = self.judge.dir.join(name);
        let model = fs::metadata(&original).map_err(Error::cannot("read", &original))?;
        let path = dir.join(name);
        let file = write(&path).map_err(Error::cannot("write", &path))?;
        let _needs_ownership = model.modified().and_then(|time| file.set_modified(time));
        copy_permissions(&file, &model, &path, progress)?;
        file.sync_all().map_err(Error::cannot("write", &path))
    }

    fn write_part(&self, part: &Part, cut: &Cut, path: &Path) -> io::Result<File> {
        let mut original = File::open(self.judge.dir.join(&part.name))?;
        let mut copy = File::options().read(true).write(true).create_new(true).open(path)?;
        let mut kept_bytes = cut.end.clamp(part.span.start, part.span.end) - part.span.start;
        let has_snapshot = part.span.start == 0 && kept_bytes > 0;
        if let Some(hole) = cut.hole.as_ref().filter(|_| has_snapshot) {
            io::copy(&mut (&original).take(hole.start), &mut copy)?;
            original.seek(SeekFrom::Start(hole.end))?;
            kept_bytes -= hole.end;
        }
        io::copy(&mut original.take(kept_bytes), &mut copy)?;
        match cut.wrong_checksum {
            _ if !has_snapshot => return Ok(copy),
            _ if cut.is_in_snapshot => copy.write_all_at(&UNVERIFIED_END, cut.end)?,
            Some(at) => copy.write_all_at(&UNVERIFIED_END[1..], at - cut.hole_bytes())?,
            None => return Ok(copy),
        }
        forbid_resumption(&mut copy)?;
        Ok(copy)
    }

    /// Returns whether the first part is a snapshot that matches the checksum in its last bytes.
    fn has_right_checksum(&self) -> Result<bool, Error> {
        let Some(first) = self.parts.first() else { return Ok(false) };
        let path = self.judge.dir.join(&first.name);
        let Some(content_bytes) = first.span.end.checked_sub(CHECKSUM_BYTES) else { return Ok(false) };
        let compare = || {
            let file = File::open(&path)?;
            let mut digest = Digest::new(CrcAlgorithm::Crc64Redis);
            io::copy(&mut (&file).take(content_bytes), &mut digest)?;
            let mut stated = [0; CHECKSUM_BYTES as usize];
            file.read_exact_at(&mut stated, content_bytes)?;
            Ok(u64::from_le_bytes(stated) == digest.finalize())
        };
        Ok(header::is_snapshot(&path) && compare().map_err(Error::cannot("read", &path))?)
    }

    /// Parses the first `limit` bytes, up to the first fault. A checksum that doesn't match is recorded, and then passed over.
    fn scan(
        &self,
        limit: u64,
        wrong_checksum: Option<u64>,
        progress: &Progress,
    ) -> Result<(Cut, Stop), Error> {
        let mut rewriter = self.rewriter()?;
        if !self.is_log && wrong_checksum.is_none() {
            rewriter = rewriter.or_rdb();
        }
        let mut cut = Cut { end: 0, keys: 0, is_in_snapshot: false, wrong_checksum, hole: None };
        for part in self.parts.iter().take_while(|part| part.span.start < limit) {
            let path = self.judge.dir.join(&part.name);
            let is_first = part.span.start == 0;
            let (whole, stop) = reader(&path, wrong_checksum.filter(|_| is_first))
                .and_then(|reader| parse(&mut reader.take(limit - part.span.start), &mut rewriter, progress))
                .map_err(Error::cannot("read", &path))?;
            if is_first && matches!(stop, Stop::Fault(FaultKind::Checksum { .. })) && wrong_checksum.is_none()
            {
                return self.scan(limit, Some(rewriter.position() - CHECKSUM_BYTES), progress);
            }
            cut.end = part.span.start + whole.bytes;
            cut.keys = whole.keys;
            cut.is_in_snapshot = is_first && whole.is_in_snapshot;
            if !matches!(stop, Stop::End) {
                return Ok((cut, stop));
            }
        }
        Ok((cut, Stop::End))
    }

    /// Creates the rewriter that a conversion would use, so that whatever is kept can be converted afterwards.
    fn rewriter(&self) -> Result<Rewriter, Error> {
        let Judge { release, renamed, .. } = self.judge;
        let create = |from| Rewriter::new(from, release, LossPolicy::Degrade, Limits::default());
        let writer = self.judge.source_release(&self.name);
        let rewriter = create(&writer).or_else(|| create(release));
        let rewriter = rewriter.ok_or_else(|| Error::failed(format_args!("Segue doesn't know {release}")))?;
        Ok(rewriter.for_store(&TargetStore {
            modules: SharedModules::All,
            databases: None,
            renamed: renamed.clone(),
        }))
    }
}

/// Opens a file so that its checksum at this offset, if any, reads as zeros.
fn reader(path: &Path, checksum_at: Option<u64>) -> io::Result<Box<dyn Read>> {
    let file = File::open(path)?;
    let Some(at) = checksum_at else { return Ok(Box::new(file)) };
    let mut rest = File::open(path)?;
    rest.seek(SeekFrom::Start(at + CHECKSUM_BYTES))?;
    Ok(Box::new(file.take(at).chain(io::repeat(0).take(CHECKSUM_BYTES)).chain(rest)))
}

fn parse(part: &mut dyn Read, rewriter: &mut Rewriter, progress: &Progress) -> io::Result<(Whole, Stop)> {
    let [mut input, mut output] = [BytesMut::new(), BytesMut::new()];
    loop {
        let read_bytes = read_chunk(part, &mut input)?.len();
        if read_bytes == 0 {
            break;
        }
        progress(Event::Read(read_bytes as u64));
        if let Err(fault) = rewriter.feed(&mut input, &mut output, &mut Vec::new()) {
            return Ok((rewriter.whole(), Stop::Fault(fault)));
        }
        output.clear();
    }
    let whole = rewriter.whole();
    Ok(match rewriter.end_file(&input) {
        Ok(Ending::Whole) => (whole, Stop::End),
        Ok(Ending::CutOff(_)) => (whole, Stop::CutOff),
        Err(fault) => (whole, Stop::Fault(fault)),
    })
}

fn forbid_resumption(snapshot: &mut File) -> io::Result<()> {
    let [field, ignored] = REPLICATION_FIELD;
    let mut fields = Vec::new();
    snapshot.rewind()?;
    (&*snapshot).take(FIELDS_BYTES).read_to_end(&mut fields)?;
    memchr::memmem::find(&fields, field).map_or(Ok(()), |at| snapshot.write_all_at(ignored, at as u64))
}

impl Cut {
    /// Returns this cut of a whole snapshot without the one key by which `with` exceeds `without`, if that is how they differ.
    #[must_use]
    pub fn omitting(&self, without: &Self, with: &Self) -> Option<Self> {
        let is_one_key = without.is_in_snapshot && with.is_in_snapshot && with.keys == without.keys + 1;
        let is_possible = is_one_key && self.wrong_checksum.is_some() && !self.is_in_snapshot;
        is_possible.then(|| Self { hole: Some(without.end..with.end), keys: self.keys - 1, ..self.clone() })
    }

    fn hole_bytes(&self) -> u64 {
        self.hole.as_ref().map_or(0, |hole| hole.end - hole.start)
    }
}

impl Damage {
    /// Returns whether a server with these settings starts in spite of the damage, by doing what the cut does.
    #[must_use]
    pub fn is_tolerated(&self, settings: &Settings, level: StoreVersion) -> bool {
        let is_off =
            |option: &str| settings.get(option).is_some_and(|value| value.eq_ignore_ascii_case(b"no"));
        if self.is_in_snapshot {
            return self.at.is_none() && is_off("rdbchecksum");
        }
        let tail_bytes_max =
            settings.get(TOLERATED_TAIL).and_then(|value| str::from_utf8(value).ok()?.parse().ok());
        let is_short = !lacks_option(level, TOLERATED_TAIL) && Some(self.lost_bytes) <= tail_bytes_max;
        self.is_in_last_part && if self.is_truncation { !is_off("aof-load-truncated") } else { is_short }
    }
}

/// Describes the damage as a clause.
impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = self.part.display();
        match self.at {
            None => write!(f, "{part} doesn't match its checksum"),
            Some(0) if self.lost_bytes == 0 => write!(f, "{part} is empty"),
            Some(_) if self.is_truncation => write!(f, "{part} is cut short"),
            Some(_) if self.is_blank => write!(f, "{part} ends in {} of zeros", BinaryBytes(self.lost_bytes)),
            Some(at) => write!(f, "{part} is damaged at byte {at}"),
        }
    }
}

/// A summary of the bytes behind a cut. They can't be parsed, so a command is recognized by its start: `*3\r\n$`.
#[derive(Default)]
struct Remains {
    commands: u64,
    has_content: bool,
    /// How much of a command's start the last bytes match.
    matched: Start,
}

#[derive(Clone, Copy, Default)]
enum Start {
    #[default]
    Nothing,
    Star,
    Count,
    Return,
    LineFeed,
}

impl Remains {
    fn read(&mut self, path: &Path, skipped_bytes: u64) -> io::Result<()> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(skipped_bytes))?;
        let mut chunk = BytesMut::new();
        while !read_chunk(&mut file, &mut chunk)?.is_empty() {
            chunk.split().iter().for_each(|byte| self.add(*byte));
        }
        Ok(())
    }

    fn add(&mut self, byte: u8) {
        self.has_content |= byte != 0;
        self.matched = match (self.matched, byte) {
            (_, b'*') => Start::Star,
            (Start::Star | Start::Count, b'0'..=b'9') => Start::Count,
            (Start::Count, b'\r') => Start::Return,
            (Start::Return, b'\n') => Start::LineFeed,
            (Start::LineFeed, b'$') => {
                self.commands += 1;
                Start::Nothing
            }
            _ => Start::Nothing,
        };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::files::{DataFiles, judge::Modules};

    const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
    const FIELDS: &[u8] = b"REDIS0010\xfa\x09redis-ver\x057.0.1\xfa\x07repl-id\x01a\xfe\x00";
    const KEY_BYTES: usize = 5;

    /// Returns a snapshot whose keys are single letters.
    fn snapshot(keys: u8) -> Vec<u8> {
        let keys = (0..keys).flat_map(|key| [0, 1, b'a' + key, 1, b'v']);
        let mut bytes: Vec<u8> = FIELDS.iter().copied().chain(keys).chain([0xff]).collect();
        bytes.extend(crc_fast::checksum(CrcAlgorithm::Crc64Redis, &bytes).to_le_bytes());
        bytes
    }

    /// Repairs a data directory with these files, and returns the damage and the repaired files.
    fn repair(name: &str, files: &[(&str, &[u8])]) -> Option<(Damage, Vec<Vec<u8>>)> {
        let [dir, repaired] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::create_dir(dir.path().join("appendonlydir")).unwrap();
        files.iter().for_each(|(name, content)| fs::write(dir.path().join(name), content).unwrap());
        let judge = |dir: &Path| Judge {
            dir: dir.to_owned(),
            files: DataFiles::of(&Settings::new()),
            release: "redis-7.0".parse().unwrap(),
            renamed: Vec::new(),
            modules: Modules::Unknown,
            drops_module_keys: false,
            drops_transactions: false,
            last_writer: None,
        };
        let silent: Progress = Arc::new(drop);
        let damaged = judge(dir.path());
        let salvage = Salvage::open(&damaged, name.as_ref()).unwrap();
        let damage = salvage.find_damage(&silent).unwrap()?;
        salvage.write(&damage.cut, repaired.path(), &silent).unwrap();
        if let Ok(again) = Salvage::open(&judge(repaired.path()), name.as_ref()) {
            assert!(again.find_damage(&silent).unwrap().is_none(), "{damage}");
        }
        let read = |(name, _): &(&str, &[u8])| fs::read(repaired.path().join(name)).unwrap_or_default();
        Some((damage, files.iter().map(read).collect()))
    }

    fn repair_log(base: &[u8], first: &[u8], second: &[u8]) -> Option<(Damage, Vec<Vec<u8>>)> {
        let manifest = b"file b seq 1 type b\nfile 1 seq 1 type i\nfile 2 seq 2 type i\n";
        let files = [
            ("appendonlydir/b", base),
            ("appendonlydir/1", first),
            ("appendonlydir/2", second),
            ("appendonlydir/appendonly.aof.manifest", manifest),
        ];
        repair("appendonlydir", &files)
    }

    fn tolerates(damage: &Damage, release: &str, option: &str, value: &str) -> bool {
        let level = segue_redis::releases::level(&release.parse().unwrap()).unwrap();
        damage.is_tolerated(&Settings::from([(option.to_owned(), value.into())]), level)
    }

    #[test]
    fn damage_in_a_middle_part_costs_its_transaction_and_the_later_parts() {
        let first = [SET, MULTI, SET, b"?", SET].concat();
        let (damage, files) = repair_log(&snapshot(2), &first, SET).unwrap();
        assert_eq!(damage.to_string(), format!("appendonlydir/1 is damaged at byte {}", SET.len()));
        assert_eq!((damage.lost_commands, damage.lost_bytes), (4, first.len() as u64));
        assert_eq!(files[..3], [snapshot(2), SET.to_vec(), Vec::new()]);
        assert!(!tolerates(&damage, "redis-8.6", TOLERATED_TAIL, "4096"));
    }

    #[test]
    fn a_damaged_end_is_tolerated_as_far_as_the_options_say() {
        let (zeros, _) = repair_log(&snapshot(2), SET, &[SET, &[0; 600]].concat()).unwrap();
        assert_eq!(zeros.to_string(), "appendonlydir/2 ends in 600 B of zeros");
        assert!(tolerates(&zeros, "redis-8.6", TOLERATED_TAIL, "600"));
        assert!(!tolerates(&zeros, "redis-8.6", TOLERATED_TAIL, "599"));
        assert!(!tolerates(&zeros, "redis-7.0", TOLERATED_TAIL, "600"));
        let (short, _) = repair_log(&snapshot(2), SET, &SET[..9]).unwrap();
        assert!(tolerates(&short, "redis-7.0", "aof-load-truncated", "yes"));
        assert!(!tolerates(&short, "redis-7.0", "aof-load-truncated", "no"));
    }

    #[test]
    fn a_wrong_checksum_costs_nothing_but_the_right_to_resume_replication() {
        let mut base = snapshot(3);
        base[FIELDS.len() + KEY_BYTES - 1] = b'x';
        let (damage, files) = repair_log(&base, SET, SET).unwrap();
        assert_eq!(damage.to_string(), "appendonlydir/b doesn't match its checksum");
        assert_eq!((damage.cut.keys, damage.lost_bytes, damage.is_in_snapshot), (3, 0, true));
        assert!(files[0].ends_with(&UNVERIFIED_END) && files[2] == SET);
        assert!(memchr::memmem::find(&files[0], b"repl-id").is_none());
    }

    #[test]
    fn a_snapshot_of_an_unknown_format_is_not_damaged_if_its_checksum_matches() {
        let mut future = b"REDIS0099\xe0?\xff".to_vec();
        future.extend(crc_fast::checksum(CrcAlgorithm::Crc64Redis, &future).to_le_bytes());
        assert!(repair("dump.rdb", &[("dump.rdb", &future)]).is_none());
        assert!(repair_log(&future, SET, SET).is_none());
    }

    #[test]
    fn another_signature_or_an_unknown_version_without_a_checksum_is_not_damage_but_zeros_are() {
        let unverified = [b"VALKEY099\xe0?", &UNVERIFIED_END[..]].concat();
        for intact in [&unverified[..], b"VCS\x01\x01\0\x01 compressed", b"\x1f\x8b\x08\0\0\0\0\0\0\x03"] {
            assert!(repair("dump.rdb", &[("dump.rdb", intact)]).is_none());
        }
        assert!(repair("dump.rdb", &[("dump.rdb", &[0; 64])]).is_some());
    }

    proptest! {
        #[test]
        fn a_truncated_snapshot_keeps_exactly_its_whole_keys(length in 0..snapshot(9).len()) {
            let (damage, _) = repair("dump.rdb", &[("dump.rdb", &snapshot(9)[..length])]).unwrap();
            let whole_keys = (length.saturating_sub(FIELDS.len()) / KEY_BYTES).min(9);
            prop_assert_eq!((damage.cut.keys, damage.is_in_snapshot), (whole_keys as u64, true));
        }

        #[test]
        fn any_changed_byte_of_a_snapshot_is_noticed(at in 0..snapshot(9).len(), mask in 1..=u8::MAX) {
            let mut bytes = snapshot(9);
            bytes[at] ^= mask;
            let (damage, _) = repair("dump.rdb", &[("dump.rdb", &bytes)]).unwrap();
            let keys_before = (at.saturating_sub(FIELDS.len()) / KEY_BYTES).min(9);
            prop_assert!(damage.is_in_snapshot && damage.cut.keys >= keys_before as u64);
        }
    }
}
