//! Rebuilds the manifest of an append-only directory from the names of its parts.
//!
//! Each part keeps the sequence number in its name. With any other, the server's next rewrite could reuse that name, and then
//! delete the new file as an old one.

use std::{
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use segue_family_redis::files::{header, join, path_of, read_manifest};
use segue_ops::Progress;
use segue_redis::aof::{File, FileKind, Manifest};

use crate::{data_set::DataSet, entries, workspace};

const HOW_TO_CHOOSE: &str =
    "Restore the manifest from a backup, or move the parts that don't belong there out of that directory";

/// The files of an append-only directory, in the order in which a server loads them.
#[derive(Clone)]
pub(crate) struct LogParts {
    pub dir: PathBuf,
    pub files: Vec<File>,
}

/// Parses the name of a part of the AOF `log_name`, such as `appendonly.aof.2.incr.aof`.
pub(crate) fn part_named(name: &[u8], log_name: &Path) -> Option<File> {
    let (sequence, kind) = match str::from_utf8(name.strip_prefix(log_name.as_os_str().as_bytes())?).ok()? {
        // A release that takes over a single file moves it into the directory.
        "" => (1, FileKind::Base),
        suffix => match suffix.strip_prefix('.')?.split_once('.')? {
            (number, "base.rdb" | "base.aof") => (number.parse().ok()?, FileKind::Base),
            (number, "incr.aof") => (number.parse().ok()?, FileKind::Increment),
            _ => return None,
        },
    };
    (sequence > 0).then(|| File { name: name.to_vec(), sequence, kind })
}

impl LogParts {
    /// Returns the parts that a manifest lists, unless it is missing or malformed.
    pub fn listed_in(manifest: &Path) -> Option<Self> {
        let files = Manifest::parse(&read_manifest(manifest)?).ok()?.loaded().cloned().collect();
        Some(Self { dir: manifest.parent()?.to_owned(), files })
    }

    /// Returns the files in the server's append-only directory that are named like its parts.
    fn named_in(data_dir: &Path, set: &DataSet) -> Self {
        let dir = data_dir.join(&set.files.append_dir);
        let part = |path: PathBuf| part_named(path.file_name()?.as_bytes(), &set.files.append_file);
        let mut files: Vec<_> = entries(&dir).filter_map(part).collect();
        files.sort_by_key(|file| (file.kind != FileKind::Base, file.sequence));
        Self { dir, files }
    }

    /// Returns the parts for a new manifest, if the server would reject the present one or do without it.
    ///
    /// # Errors
    /// Fails if the names allow more than one manifest.
    pub fn lacking_manifest(data_dir: &Path, set: &DataSet) -> Result<Option<Self>> {
        let manifest = set.manifest(data_dir);
        if let Some(listed) = Self::listed_in(&manifest) {
            return Ok(read_manifest(&manifest).is_some_and(|text| is_too_lax(&text)).then_some(listed));
        }
        let named = Self::named_in(data_dir, set);
        if named.files.is_empty() {
            return Ok(None);
        }
        named.check_unambiguous().map(|()| Some(named))
    }

    /// Returns the parts that the manifest doesn't list, as when a server has started once without its manifest.
    pub fn unlisted(data_dir: &Path, set: &DataSet) -> Option<Self> {
        let listed = Self::listed_in(&set.manifest(data_dir)).map(|listed| listed.files).unwrap_or_default();
        let mut named = Self::named_in(data_dir, set);
        named.files.retain(|file| listed.iter().all(|own| own.name != file.name));
        (!named.files.is_empty() && named.check_unambiguous().is_ok()).then_some(named)
    }

    fn check_unambiguous(&self) -> Result<()> {
        let (bases, increments): (Vec<_>, Vec<_>) =
            self.files.iter().partition(|file| file.kind == FileKind::Base);
        let problem = format!("{} has no usable manifest", self.dir.display());
        ensure!(bases.len() <= 1, "{problem}, and several bases. {HOW_TO_CHOOSE}");
        let is_complete = increments.windows(2).all(|pair| pair[1].sequence - pair[0].sequence == 1)
            && (!bases.is_empty() || increments.first().is_some_and(|first| first.sequence == 1));
        ensure!(is_complete, "{problem}, and one of its parts is missing. Restore that from a backup");
        // Replaying an increment that the base already includes would apply its commands twice.
        let saved_at_s = bases.first().and_then(|base| header::saved_at_s(&self.path(base)));
        let predates_base = |file: &&File| {
            let written_at_s = fs::metadata(self.path(file)).ok().map(|file| file.mtime());
            written_at_s.zip(saved_at_s).is_some_and(|(written, saved)| written <= saved.into())
        };
        let earlier = &increments[..increments.len().saturating_sub(1)];
        ensure!(
            !earlier.iter().any(predates_base),
            "{problem}, and an increment that is older than its base. {HOW_TO_CHOOSE}"
        );
        Ok(())
    }

    pub fn path(&self, file: &File) -> PathBuf {
        self.dir.join(path_of(&file.name))
    }

    pub fn has_increment(&self) -> bool {
        self.files.iter().any(|file| file.kind == FileKind::Increment)
    }

    /// Links the parts into `data_dir` under the names that the server would give them, and writes their manifest.
    pub fn link_into(&self, data_dir: &Path, set: &DataSet, progress: &Progress) -> Result<()> {
        let mut text = Vec::new();
        for file in &self.files {
            let (suffix, letter) = match file.kind {
                FileKind::Increment => ("incr.aof", "i"),
                _ if file.name.ends_with(b".rdb") => ("base.rdb", "b"),
                _ => ("base.aof", "b"),
            };
            let sequence = file.sequence.to_string();
            let name =
                [set.files.append_file.as_os_str().as_bytes(), format!(".{sequence}.{suffix}").as_bytes()]
                    .concat();
            let link = data_dir.join(&set.files.append_dir).join(OsStr::from_bytes(&name));
            workspace::link(&self.path(file), &link, progress)?;
            text.extend(join(&[
                b"file".as_slice(),
                &name,
                b"seq",
                sequence.as_bytes(),
                b"type",
                letter.as_bytes(),
            ]));
            text.push(b'\n');
        }
        Ok(fs::write(set.manifest(data_dir), text)?)
    }
}

/// Returns whether a manifest has something that an editor leaves, and that only Segue tolerates.
fn is_too_lax(text: &[u8]) -> bool {
    let has_blank_line = text.split_inclusive(|byte| *byte == b'\n').any(|line| line.trim_ascii().is_empty());
    has_blank_line || !text.ends_with(b"\n") || text.starts_with("\u{feff}".as_bytes())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;
    use segue_store::upkeep::Settings;

    use super::*;

    /// Returns the manifest that is rebuilt for parts with these suffixes, without the name of the AOF.
    fn rebuilt(suffixes: &[&str], manifest: Option<&str>) -> Result<String> {
        let [dir, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let set = DataSet::of(&Settings::new());
        fs::create_dir(dir.path().join("appendonlydir"))?;
        for suffix in suffixes {
            fs::write(dir.path().join(format!("appendonlydir/appendonly.aof{suffix}")), "")?;
        }
        manifest.map_or(Ok(()), |text| fs::write(set.manifest(dir.path()), text))?;
        let Some(parts) = LogParts::lacking_manifest(dir.path(), &set)? else { return Ok(String::new()) };
        parts.link_into(copy.path(), &set, &(Arc::new(drop) as Progress))?;
        Ok(fs::read_to_string(set.manifest(copy.path()))?.replace("file appendonly.aof", ""))
    }

    #[test]
    fn each_part_keeps_its_number_and_doubt_is_refused() {
        assert_eq!(
            rebuilt(&[".10.incr.aof", ".2.base.rdb", ".9.incr.aof", ".bak"], None).unwrap(),
            ".2.base.rdb seq 2 type b\n.9.incr.aof seq 9 type i\n.10.incr.aof seq 10 type i\n"
        );
        for (suffixes, reason) in [
            (&[".1.base.rdb", ".2.base.rdb"][..], "several bases"),
            (&[".2.base.rdb", ".2.incr.aof", ".4.incr.aof"], "is missing"),
            (&[".2.incr.aof"], "is missing"),
        ] {
            assert!(rebuilt(suffixes, None).unwrap_err().to_string().contains(reason), "{suffixes:?}");
        }
    }

    #[test]
    fn a_manifest_is_rewritten_only_if_a_server_would_reject_it() {
        let line = "file appendonly.aof.3.base.rdb seq 3 type b";
        assert_eq!(rebuilt(&[".3.base.rdb"], Some(&format!("{line}\n"))).unwrap(), "");
        for text in [line, &format!("{line}\n\n"), &format!("\u{feff}{line}\n"), "", "\0\0"] {
            assert_eq!(
                rebuilt(&[".3.base.rdb"], Some(text)).unwrap(),
                ".3.base.rdb seq 3 type b\n",
                "{text:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn a_name_yields_its_number_only_for_its_own_log(log in "\\PC{1,12}", sequence in 1..i64::MAX) {
            let name = format!("{log}.{sequence}.incr.aof");
            prop_assert_eq!(part_named(name.as_bytes(), log.as_ref()).map(|file| file.sequence), Some(sequence));
            let other = format!("{log}x");
            prop_assert_eq!(part_named(name.as_bytes(), other.as_ref()), None);
        }
    }
}
