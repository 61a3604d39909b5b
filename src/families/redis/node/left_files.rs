//! Keeps a config file that a move to another product is about to overwrite, if it has content that the server doesn't.
//!
//! After a move, configuration management may go on editing the old product's files, and those edits have no effect.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use crc_fast::{CrcAlgorithm, checksum};
use segue_hosts::{account::Account, packages::Packages};
use serde::{Deserialize, Serialize};

/// The checksums that the files had when a move left them behind.
#[derive(Default, Serialize, Deserialize)]
pub struct LeftFiles(BTreeMap<PathBuf, u64>);

impl LeftFiles {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, file: &Path, content: &[u8]) {
        self.0.insert(file.to_owned(), digest(content));
    }

    /// Copies `file` into `directory` before `next` replaces it, and returns the copy. There is none if the file is as it was left,
    /// or as `packages` ship it.
    pub fn keep_edited(
        &self,
        (file, next): (&Path, &[u8]),
        directory: &Path,
        packages: Option<&Packages>,
        account: &Account,
    ) -> Result<Option<PathBuf>> {
        let read = |file: &Path| account.run(|| Ok(fs::read(file)?)).ok();
        let Some(present) = read(file) else { return Ok(None) };
        let shipped = packages.and_then(|packages| fs::read(packages.shipped(file)?).ok());
        if present == next
            || self.0.get(file) == Some(&digest(&present))
            || shipped.as_ref() == Some(&present)
        {
            return Ok(None);
        }
        let name = file.file_name().unwrap_or_default().display();
        let mut copies = (1..).map(|number| directory.join(format!("{name}.replaced-{number}")));
        // An interrupted move may have made the copy already.
        let copy =
            copies.find(|copy| !copy.exists() || read(copy).as_ref() == Some(&present)).unwrap_or_default();
        account.replace(&copy, &present, false)?;
        Ok(Some(copy))
    }
}

fn digest(content: &[u8]) -> u64 {
    checksum(CrcAlgorithm::Crc64Redis, content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_was_edited_since_it_was_left_is_kept_and_no_copy_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("redis.conf");
        let mut left = LeftFiles::default();
        left.add(&file, b"hz 10");
        let keep = |present: &str| {
            fs::write(&file, present).unwrap();
            let copy = left.keep_edited((&file, b"hz 20"), dir.path(), None, &Account::own()).unwrap()?;
            assert_eq!(fs::read_to_string(&copy).unwrap(), present);
            Some(copy.extension()?.to_str()?.to_owned())
        };
        assert_eq!([keep("hz 10"), keep("hz 20")], [None, None]);
        assert_eq!(
            ["hz 30", "hz 30", "hz 40"].map(|text| keep(text).unwrap()),
            ["replaced-1", "replaced-1", "replaced-2"]
        );
    }
}
