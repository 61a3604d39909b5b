//! Saved stream states, which a translator uses to let a replica resume its stream after reconnecting.
//!
//! There is one file per stream and replica. A save writes a temporary file and renames it, and further data is appended while
//! the link runs. Appended data survives a process crash but not a host crash, which translators must tolerate. An unreadable
//! file is treated as an empty state, which no translator accepts as valid.
//!
//! Format: the 8 bytes `SEGUEST2` (format and version), followed by frames. A frame consists of the content length (u32 BE), the
//! content's CRC-64/NVME (u64 BE), and the content. The first frame holds the stream name and the replica name, each prefixed
//! with its length (u16 BE), followed by the state. Each later frame holds one appended piece. Reading stops at the first
//! truncated or corrupt frame.

use std::{
    collections::HashMap,
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::SystemTime,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc_fast::CrcAlgorithm::Crc64Nvme;
use parking_lot::{Mutex, MutexGuard};
use segue_base::atomic_file;
use segue_core::StreamKey;

const MAGIC: &[u8; 8] = b"SEGUEST2";
const FRAME_HEAD_BYTES: usize = 12;
const SUFFIX: &str = "stream";
/// Maximum number of state files. Beyond this, the oldest are deleted, and their replicas will need a full sync.
pub const FILES_MAX: usize = 1024;
/// Maximum size of a state file. A larger file is treated as unreadable.
pub const FILE_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of a state that is kept in memory when it can't be written to disk. At most [`FILES_MAX`] such states are kept.
pub const UNWRITTEN_BYTES_MAX: usize = 64;

/// The directory of saved stream states.
#[derive(Debug)]
pub struct StreamStates {
    dir: PathBuf,
    files_max: usize,
    /// Small states that could not be written to disk. They are kept in memory because a link may close only so that the next
    /// link starts from the state it has just saved; if that state were lost, the next link would close for the same reason. The
    /// lock also serializes writers, because two links of the same replica may close concurrently.
    unwritten: Mutex<HashMap<PathBuf, Bytes>>,
}

impl StreamStates {
    /// Opens the state directory, creating it if necessary.
    ///
    /// # Errors
    /// The directory can't be created.
    pub fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot make the state directory {}: {error}", dir.display()),
            )
        })?;
        Ok(Self { dir: dir.to_owned(), files_max: FILES_MAX, unwritten: Mutex::default() })
    }

    /// Durably saves a state and returns a journal for appending to it. Writes to earlier journals for the same key no longer
    /// have any effect.
    ///
    /// # Errors
    /// An I/O operation fails. Any earlier state then remains on disk, but a small new state is kept in memory and takes
    /// precedence over it.
    pub fn save(&self, key: &StreamKey, state: &[u8]) -> io::Result<Journal> {
        let file = self.file(key);
        let mut unwritten = self.unwritten();
        unwritten.remove(&file);
        self.write(key, &file, state).inspect_err(|_| {
            if state.len() <= UNWRITTEN_BYTES_MAX && unwritten.len() < self.files_max {
                unwritten.insert(file, Bytes::copy_from_slice(state));
            }
        })
    }

    fn write(&self, key: &StreamKey, file: &Path, state: &[u8]) -> io::Result<Journal> {
        self.make_room(file)?;
        let file = atomic_file::write(&self.dir, file, &encode(key, state)?)?;
        Ok(Journal { file })
    }

    /// Loads a state, including everything appended to it. Returns `None` if there is no saved state, and an empty state if the
    /// file is unreadable.
    pub fn load(&self, key: &StreamKey) -> Option<Bytes> {
        let file = self.file(key);
        if let Some(state) = self.unwritten().get(&file) {
            return Some(state.clone());
        }
        let bytes = match fs::metadata(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Ok(metadata) if metadata.len() <= FILE_BYTES_MAX => fs::read(&file).unwrap_or_default(),
            _ => Vec::new(),
        };
        let state = decode(key, bytes.into());
        if state.is_none() {
            tracing::warn!(file = %file.display(), follower = key.follower,
                "the saved state of a stream can't be read: its replica gets a full sync, and the file is written anew");
        }
        Some(state.unwrap_or_default())
    }

    /// Deletes a saved state, if there is one.
    ///
    /// # Errors
    /// The file exists but can't be removed.
    pub fn delete(&self, key: &StreamKey) -> io::Result<()> {
        let file = self.file(key);
        self.unwritten().remove(&file);
        atomic_file::remove(&file)
    }

    fn unwritten(&self) -> MutexGuard<'_, HashMap<PathBuf, Bytes>> {
        self.unwritten.lock()
    }

    /// Returns the path of a state's file. The file name is a checksum, because stream and replica names may contain any
    /// character. Both names are stored inside the file.
    fn file(&self, key: &StreamKey) -> PathBuf {
        let mut names = key.stream.clone().into_bytes();
        names.push(0);
        names.extend(key.follower.as_bytes());
        self.dir.join(format!("{:016x}.{SUFFIX}", crc_fast::checksum(Crc64Nvme, &names)))
    }

    fn make_room(&self, new: &Path) -> io::Result<()> {
        let mut files: Vec<(SystemTime, PathBuf)> = fs::read_dir(&self.dir)?
            .filter_map(Result::ok)
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|suffix| suffix == SUFFIX) && path != new)
            .filter_map(|path| Some((fs::metadata(&path).ok()?.modified().ok()?, path)))
            .collect();
        files.sort();
        let excess = (files.len() + 1).saturating_sub(self.files_max);
        files.into_iter().take(excess).try_for_each(|(_, path)| fs::remove_file(path))
    }
}

/// An open state file that can be appended to.
#[derive(Debug)]
pub struct Journal {
    file: fs::File,
}

impl Journal {
    /// Appends to the state. Once this returns, the data survives a process crash.
    ///
    /// # Errors
    /// The write fails. The file is then truncated if possible, so that its state is treated as unreadable.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut framed = BytesMut::with_capacity(bytes.len() + FRAME_HEAD_BYTES);
        put_frame(&mut framed, bytes)?;
        self.file.write_all(&framed).inspect_err(|_| {
            // Works on a full disk as well. If it fails, reading stops at the damaged frame.
            let _ = self.file.set_len(0);
        })
    }
}

fn encode(key: &StreamKey, state: &[u8]) -> io::Result<BytesMut> {
    let mut body = BytesMut::with_capacity(state.len() + 64);
    for name in [&key.stream, &key.follower] {
        let len = u16::try_from(name.len()).map_err(|_| io::Error::other("a name of over 64 KiB"))?;
        body.put_u16(len);
        body.put_slice(name.as_bytes());
    }
    body.put_slice(state);
    let mut file = BytesMut::with_capacity(body.len() + 32);
    file.put_slice(MAGIC);
    put_frame(&mut file, &body)?;
    Ok(file)
}

fn put_frame(out: &mut BytesMut, content: &[u8]) -> io::Result<()> {
    out.put_u32(u32::try_from(content.len()).map_err(|_| io::Error::other("a frame of over 4 GiB"))?);
    out.put_u64(crc_fast::checksum(Crc64Nvme, content));
    out.put_slice(content);
    Ok(())
}

fn decode(key: &StreamKey, mut file: Bytes) -> Option<Bytes> {
    if file.len() < MAGIC.len() || file.split_to(MAGIC.len()) != MAGIC[..] {
        return None;
    }
    let mut first = take_frame(&mut file)?;
    for name in [&key.stream, &key.follower] {
        let len = usize::from((first.len() >= 2).then(|| first.get_u16())?);
        if first.len() < len || first.split_to(len) != name.as_bytes() {
            return None;
        }
    }
    let mut state = BytesMut::from(first);
    while let Some(appended) = take_frame(&mut file) {
        state.put(appended);
    }
    Some(state.freeze())
}

/// Consumes the next frame and returns its content, or `None` if it is truncated or corrupt.
fn take_frame(file: &mut Bytes) -> Option<Bytes> {
    if file.len() < FRAME_HEAD_BYTES {
        return None;
    }
    let len = file.get_u32() as usize;
    let checksum = file.get_u64();
    let content = (file.len() >= len).then(|| file.split_to(len))?;
    (crc_fast::checksum(Crc64Nvme, &content) == checksum).then_some(content)
}

/// Entry point for the `answers` fuzz target: decodes the input as a state file, and again as trailing data after a valid state.
pub fn fuzz_file(file: &[u8]) {
    let key = StreamKey { stream: "a".into(), follower: "n2".into() };
    drop(decode(&key, Bytes::copy_from_slice(file)));
    let Ok(mut appended) = encode(&key, b"state") else { return };
    appended.put_slice(file);
    let state = decode(&key, appended.freeze());
    assert!(state.is_some_and(|state| state.starts_with(b"state")), "what follows a whole state spoils it");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(stream: &str) -> StreamKey {
        StreamKey { stream: stream.into(), follower: "n2".into() }
    }

    fn open() -> (tempfile::TempDir, StreamStates) {
        let dir = tempfile::tempdir().unwrap();
        let streams = StreamStates::open(&dir.path().join("state")).unwrap();
        (dir, streams)
    }

    #[test]
    fn a_state_can_be_loaded_until_it_is_deleted() {
        let (_dir, streams) = open();
        assert_eq!(streams.load(&key("a")), None);
        streams.save(&key("a"), b"one").unwrap();
        streams.save(&key("a"), b"two").unwrap();
        assert_eq!(streams.load(&key("a")).unwrap(), "two");
        assert_eq!(streams.load(&key("b")), None);
        streams.delete(&key("a")).unwrap();
        streams.delete(&key("a")).unwrap();
        assert_eq!(streams.load(&key("a")), None);
    }

    #[test]
    fn appended_data_follows_the_state() {
        let (_dir, streams) = open();
        let mut journal = streams.save(&key("a"), b"state").unwrap();
        journal.append(b"+1").unwrap();
        journal.append(b"+2").unwrap();
        assert_eq!(streams.load(&key("a")).unwrap(), "state+1+2");
        streams.save(&key("a"), b"new").unwrap();
        journal.append(b"+3").unwrap();
        assert_eq!(streams.load(&key("a")).unwrap(), "new", "a journal from before the save had an effect");
    }

    #[test]
    fn a_damaged_state_is_empty_and_a_damaged_appended_frame_is_ignored() {
        let (_dir, streams) = open();
        streams.save(&key("a"), b"state").unwrap();
        let file = streams.file(&key("a"));
        let head = fs::read(&file).unwrap().len();
        streams.save(&key("a"), b"state").unwrap().append(b"+1").unwrap();
        let whole = fs::read(&file).unwrap();
        for at in 0..whole.len() {
            let expected = if at < head { "" } else { "state" };
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&file, &damaged).unwrap();
            assert_eq!(streams.load(&key("a")).unwrap(), expected, "byte {at} damaged");
            fs::write(&file, &whole[..at]).unwrap();
            assert_eq!(streams.load(&key("a")).unwrap(), expected, "cut at {at}");
        }
    }

    #[test]
    fn a_small_state_that_can_not_be_written_is_kept_in_memory() {
        let (dir, streams) = open();
        streams.save(&key("a"), b"old").unwrap();
        streams.save(&key("b"), b"old").unwrap();
        let (directory, away) = (dir.path().join("state"), dir.path().join("away"));
        fs::rename(&directory, &away).unwrap();
        assert!(streams.save(&key("a"), b"new").is_err());
        assert!(streams.save(&key("b"), &[7; UNWRITTEN_BYTES_MAX + 1]).is_err());
        assert_eq!(streams.load(&key("a")).unwrap(), "new");
        assert_eq!(streams.load(&key("b")), None);
        fs::rename(&away, &directory).unwrap();
        assert_eq!(streams.load(&key("a")).unwrap(), "new");
        assert_eq!(streams.load(&key("b")).unwrap(), "old");
        streams.save(&key("a"), b"newer").unwrap();
        assert_eq!(streams.load(&key("a")).unwrap(), "newer");
        streams.delete(&key("a")).unwrap();
        assert_eq!(streams.load(&key("a")), None);
    }

    #[test]
    fn beyond_the_limit_the_oldest_file_is_deleted() {
        let (_dir, mut streams) = open();
        streams.files_max = 2;
        for (age_s, name) in [(30, "a"), (20, "b"), (10, "c")] {
            streams.save(&key(name), b"state").unwrap();
            let at = SystemTime::now() - std::time::Duration::from_secs(age_s);
            fs::File::options().write(true).open(streams.file(&key(name))).unwrap().set_modified(at).unwrap();
        }
        assert_eq!(streams.load(&key("a")), None);
        assert!(streams.load(&key("b")).is_some() && streams.load(&key("c")).is_some());
    }
}
