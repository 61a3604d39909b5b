//! Counts and lists the content of a snapshot that the target release can't hold.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use segue_api::assessment::{Content, LostItem, LostKind};
use segue_base::atomic_file;
use segue_core::{Grade, Loss};

/// Number of keys of each kind that an assessment shows.
const EXAMPLES_MAX: usize = 10;
/// Maximum size of the list, which shares its disk with the sidecar's state.
const LIST_BYTES_MAX: usize = 64 << 20;
const LIST_IS_CUT: &str = "# the list is incomplete; fix these keys, and assess again\n";

#[derive(Default)]
pub struct Tally {
    keys: u64,
    kinds: BTreeMap<&'static str, LostKind>,
    /// The latest loss. All those of one key are adjacent in a snapshot.
    latest: Option<(&'static str, LostItem)>,
    list: Option<(String, List<BufWriter<File>>)>,
}

struct List<W> {
    writer: W,
    bytes: usize,
}

impl Tally {
    pub fn list_in(&mut self, path: &Path) {
        let created = atomic_file::remove(path)
            .and_then(|()| File::options().write(true).create_new(true).mode(0o600).open(path));
        self.list = created
            .ok()
            .map(|file| (path.display().to_string(), List { writer: BufWriter::new(file), bytes: 0 }));
    }

    pub fn add(&mut self, loss: &Loss) {
        if loss.grade != Grade::Data {
            return;
        }
        let may_be_truncated = loss.content().is_none();
        let item = match loss.key_text() {
            // The mark can't be part of a key's text, which is ASCII.
            Some(key) if may_be_truncated => LostItem { key: key + "…", db: Some(loss.db) },
            Some(key) => LostItem { key, db: Some(loss.db) },
            None => LostItem { key: loss.what.clone(), db: None },
        };
        match self.latest.replace((loss.kind, item.clone())) {
            Some((kind, latest)) if latest == item && !may_be_truncated => {
                if kind == loss.kind {
                    return;
                }
            }
            _ => self.keys += u64::from(item.db.is_some()),
        }
        self.list.take_if(|(_, list)| {
            list.add(&format!("{}\t{}\t\"{}\"\n", loss.kind, loss.db, item.key)).is_err()
        });
        let kind = self.kinds.entry(loss.kind).or_insert_with(|| LostKind {
            kind: loss.kind.to_owned(),
            count: 0,
            fix: fix(loss.kind).to_owned(),
            examples: Vec::new(),
        });
        kind.count += 1;
        if kind.examples.len() < EXAMPLES_MAX {
            kind.examples.push(item);
        }
    }

    pub fn finish(self) -> Content {
        let list = self
            .list
            .and_then(|(path, mut list)| (list.bytes > 0 && list.writer.flush().is_ok()).then_some(path));
        Content { at_ms: super::now_ms(), keys: self.keys, kinds: self.kinds.into_values().collect(), list }
    }
}

impl<W: Write> List<W> {
    fn add(&mut self, line: &str) -> io::Result<()> {
        if self.bytes > LIST_BYTES_MAX {
            return Ok(());
        }
        self.bytes += line.len();
        self.writer.write_all(if self.bytes > LIST_BYTES_MAX { LIST_IS_CUT } else { line }.as_bytes())
    }
}

fn fix(kind: &str) -> &'static str {
    match kind {
        "hash-field-ttl" => "HPERSIST key FIELDS n field…",
        "set-member-ttl" => "SREM and SADD of the member",
        "function-library" => "FUNCTION DELETE library",
        "json-number" => "JSON.SET of that number as a string",
        "stream-nacked" => "XAUTOCLAIM key group consumer 0 0",
        "module-aux" | "key-metadata" => "its module's command, such as FT.DROPINDEX",
        "slot-import" => "CLUSTER CANCELSLOTMIGRATIONS on its source",
        _ => "UNLINK key",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_may_be_truncated_is_marked() {
        for (length, mark) in [(Loss::KEY_BYTES_MAX - 1, ""), (Loss::KEY_BYTES_MAX, "…")] {
            let key = "k".repeat(length);
            let mut tally = Tally::default();
            tally.add(&Loss {
                kind: "a",
                grade: Grade::Data,
                what: String::new(),
                key: Some(key.clone().into()),
                db: 0,
            });
            assert_eq!(tally.finish().kinds[0].examples[0].key, key + mark);
        }
    }

    #[test]
    fn each_key_counts_once_and_all_are_listed() {
        let dir = tempfile::tempdir().unwrap();
        let mut tally = Tally::default();
        tally.list_in(&dir.path().join("list"));
        for number in 0..=EXAMPLES_MAX {
            for (kind, grade) in
                [("a", Grade::Data), ("a", Grade::Data), ("b", Grade::Data), ("c", Grade::Bookkeeping)]
            {
                tally.add(&Loss {
                    kind,
                    grade,
                    what: String::new(),
                    key: Some(format!("k\n{number}").into()),
                    db: 2,
                });
            }
        }
        let Content { keys, kinds, list, .. } = tally.finish();
        assert_eq!(keys, 11);
        assert_eq!(
            Vec::from_iter(kinds.iter().map(|kind| (kind.count, kind.examples.len()))),
            [(11, EXAMPLES_MAX); 2]
        );
        let list = std::fs::read_to_string(list.unwrap()).unwrap();
        assert_eq!((list.lines().count(), list.lines().last()), (22, Some("b\t2\t\"k\\n10\"")));
    }

    #[test]
    fn a_list_that_reaches_its_limit_says_so() {
        let mut list = List { writer: Vec::new(), bytes: LIST_BYTES_MAX - 2 };
        ["a\n", "b\n", "c\n"].into_iter().for_each(|line| list.add(line).unwrap());
        assert_eq!(list.writer, format!("a\n{LIST_IS_CUT}").as_bytes());
    }
}
