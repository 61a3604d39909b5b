//! Keeps the save points of a config with includes.
//!
//! `save` lines add up. From 7.0 on, however, each one that follows an included file replaces the earlier ones. A trial start can't
//! show that, because it merges all files into one.

use segue_redis::releases::StoreVersion;

use crate::files::{ConfigFiles, Word};

/// Repeats all save points in a single line, if a server of this release would otherwise lose some.
pub fn keep(config: &mut ConfigFiles, level: StoreVersion) {
    let mut lines: Vec<Vec<Word>> = Vec::new();
    let (mut includes, mut follows_include) = (0, false);
    for line in config.directives() {
        includes += usize::from(line.name == "include");
        if line.name != "save" {
            continue;
        }
        // The file that contains the line hasn't ended yet.
        follows_include = includes > usize::from(line.file != config.main());
        if line.arguments().concat().is_empty() {
            lines.clear();
        } else {
            lines.push(line.arguments().to_vec());
        }
    }
    if level.number() >= (7, 0, 0) && follows_include && lines.len() > 1 {
        config.append(&["save".into(), Word::new()]);
        config.append(&[vec!["save".into()], lines.concat()].concat());
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns what is appended to the main file.
    fn appended(main: &str, included: &str, release: &str) -> String {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("main"), main).unwrap();
        fs::write(dir.path().join("included"), included).unwrap();
        let mut config = ConfigFiles::read("main".as_ref(), dir.path()).unwrap();
        let level = segue_redis::releases::level(&release.parse().unwrap()).unwrap();
        // The second call must change nothing.
        keep(&mut config, level);
        keep(&mut config, level);
        String::from_utf8(config.contents().next().unwrap().1).unwrap().split_off(main.len())
    }

    #[test]
    fn lines_after_an_include_are_merged_from_7_0_on() {
        let main = "include included\nsave 2 2\nsave 3 3\n";
        assert_eq!(appended(main, "save 1 1\n", "valkey-8.1"), "save \"\"\nsave 1 1 2 2 3 3\n");
        assert_eq!(appended(main, "save 1 1\nsave \"\"\n", "redis-7.0"), "save \"\"\nsave 2 2 3 3\n");
        assert_eq!(appended(main, "save 1 1\n", "redis-6.2"), "");
    }

    #[test]
    fn lines_that_add_up_are_left_alone() {
        assert_eq!(appended("save 1 1\nsave 2 2\ninclude included\n", "save 3 3\n", "redis-7.0"), "");
    }
}
