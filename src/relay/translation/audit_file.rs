//! The audit log, which records who changed the translation settings, when and why.

use std::{
    fs,
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use segue_api::TranslationAuditEntry;

const FILE: &str = "translation-changes.jsonl";
/// Size above which the file is rotated to `….1`, replacing the previously rotated file.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of bytes read from the end of each file for one query.
const READ_BYTES_MAX: u64 = 256 << 10;

#[derive(Debug)]
pub struct AuditFile {
    path: PathBuf,
}

impl AuditFile {
    pub fn new(dir: &Path) -> Self {
        Self { path: dir.join(FILE) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    fn older(&self) -> PathBuf {
        self.path.with_extension("jsonl.1")
    }

    /// Appends an entry, rotating the file first if it is too large.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub fn append(&self, entry: &TranslationAuditEntry) -> io::Result<()> {
        if fs::metadata(&self.path).is_ok_and(|file| file.len() > FILE_BYTES_MAX) {
            fs::rename(&self.path, self.older())?;
        }
        let mut file = fs::OpenOptions::new().create(true).read(true).append(true).open(&self.path)?;
        let mut line = serde_json::to_string(entry)?;
        line.push('\n');
        // A crash may have left a part of a line, which would make this one unreadable.
        if file.metadata()?.len() > 0 {
            let mut last = [0];
            file.seek(SeekFrom::End(-1))?;
            file.read_exact(&mut last)?;
            if last != *b"\n" {
                line.insert(0, '\n');
            }
        }
        file.write_all(line.as_bytes())
    }

    /// Returns the most recent entries, newest first, and whether older ones exist. Lines corrupted by a crash are skipped.
    ///
    /// # Errors
    /// A file exists but can't be read.
    pub fn newest(&self, entries_max: usize) -> io::Result<(Vec<TranslationAuditEntry>, bool)> {
        let mut entries = Vec::new();
        let mut is_cut = false;
        for path in [&self.path, &self.older()] {
            if is_cut || entries.len() > entries_max {
                break;
            }
            let (text, is_part) = end_of(path)?;
            entries.extend(text.lines().rev().filter_map(|line| serde_json::from_str(line).ok()));
            is_cut = is_part;
        }
        let has_more = is_cut || entries.len() > entries_max;
        entries.truncate(entries_max);
        Ok((entries, has_more))
    }
}

/// Returns the last complete lines of a file, and whether earlier content was skipped. A missing file is treated as empty.
fn end_of(path: &Path) -> io::Result<(String, bool)> {
    let mut file = match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((String::new(), false)),
        opened => opened?,
    };
    let skipped = file.metadata()?.len().saturating_sub(READ_BYTES_MAX);
    file.seek(SeekFrom::Start(skipped))?;
    let mut bytes = Vec::new();
    file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let complete = if skipped > 0 { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text };
    Ok((complete.to_owned(), skipped > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(at_unix_s: u64) -> TranslationAuditEntry {
        TranslationAuditEntry { at_unix_s, who: "operator".to_owned(), ..TranslationAuditEntry::default() }
    }

    fn times(file: &AuditFile, entries_max: usize) -> (Vec<u64>, bool) {
        let (entries, has_more) = file.newest(entries_max).unwrap();
        (entries.iter().map(|entry| entry.at_unix_s).collect(), has_more)
    }

    #[test]
    fn the_newest_entries_come_first_from_both_files() {
        let dir = tempfile::tempdir().unwrap();
        let file = AuditFile::new(dir.path());
        assert_eq!(times(&file, 9), (vec![], false));
        (1..=2).for_each(|at| file.append(&entry(at)).unwrap());
        fs::rename(&file.path, file.older()).unwrap();
        (3..=4).for_each(|at| file.append(&entry(at)).unwrap());
        assert_eq!(times(&file, 9), (vec![4, 3, 2, 1], false));
        assert_eq!(times(&file, 3), (vec![4, 3, 2], true));
        assert_eq!(times(&file, 2), (vec![4, 3], true));
    }

    #[test]
    fn a_line_that_a_crash_cut_off_costs_no_other_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = AuditFile::new(dir.path());
        file.append(&entry(1)).unwrap();
        let mut text = fs::read_to_string(&file.path).unwrap();
        text.push_str("{\"at_unix_s\":2,\"wh");
        fs::write(&file.path, text).unwrap();
        file.append(&entry(3)).unwrap();
        assert_eq!(times(&file, 9), (vec![3, 1], false));
    }

    #[test]
    fn only_the_end_of_a_large_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = AuditFile::new(dir.path());
        let line = serde_json::to_string(&entry(7)).unwrap() + "\n";
        fs::write(&file.path, line.repeat(READ_BYTES_MAX as usize / line.len() + 2)).unwrap();
        let (times, has_more) = times(&file, usize::MAX);
        assert!(has_more && times.len() == READ_BYTES_MAX as usize / line.len(), "{}", times.len());
    }
}
