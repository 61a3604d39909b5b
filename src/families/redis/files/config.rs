//! Parses a config file with its includes, or an ACL file, and edits individual lines.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use segue_hosts::account::Revision;
use segue_redis::releases::settings::portable_name;
use segue_store::config_file;
use serde::{Deserialize, Serialize};

use super::grammar::{Word, join, path_of, split};

/// Maximum total number of includes in a config, which guards against include cycles.
const INCLUDES_MAX: usize = 256;

#[derive(Clone, Debug)]
pub struct ConfigFiles {
    /// The loaded files, with the main file first.
    files: Vec<File>,
    /// The file index and line index of every line, in the order in which a server reads them.
    order: Vec<(usize, usize)>,
    /// Whether this is an ACL file, whose syntax has no quoting.
    is_acl: bool,
    /// The server's working directory after all `dir` directives have been applied.
    pub dir: PathBuf,
    edits: Vec<LineEdit>,
}

#[derive(Clone, Debug)]
struct File {
    path: PathBuf,
    /// The current lines, including their line endings. A removed line is left as an empty entry.
    lines: Vec<Vec<u8>>,
    original: Vec<u8>,
    revision: Option<Revision>,
}

/// A config line that isn't blank or a comment.
#[derive(Clone, Debug)]
pub struct Directive<'a> {
    /// The option's name, normalized with [`portable_name`].
    pub name: String,
    /// All words on the line, starting with the option's name as written.
    pub words: Vec<Word>,
    pub file: &'a Path,
    /// The 1-based line number.
    pub line: usize,
    at: (usize, usize),
}

pub enum Edit {
    Keep,
    Remove,
    CommentOut,
    Replace(Vec<Word>),
}

/// A line before and after an edit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineEdit(Vec<u8>, Vec<u8>);

impl Directive<'_> {
    #[must_use]
    pub fn arguments(&self) -> &[Word] {
        self.words.get(1..).unwrap_or_default()
    }

    /// Returns the word at `index` in lowercase, or an empty string if there is none.
    #[must_use]
    pub fn keyword(&self, index: usize) -> String {
        self.words
            .get(index)
            .map(|word| String::from_utf8_lossy(word).to_ascii_lowercase())
            .unwrap_or_default()
    }
}

impl ConfigFiles {
    /// Reads a config file and its includes, resolving paths like a server started in `cwd`.
    ///
    /// # Errors
    /// Fails if a file can't be read or contains a malformed line.
    pub fn read(main: &Path, cwd: &Path) -> Result<Self> {
        Self::read_as(main, cwd, false)
    }

    /// Returns the empty config of a server that has no config file, and works in `dir`.
    #[must_use]
    pub fn none(dir: &Path) -> Self {
        let main =
            File { path: "its options".into(), lines: Vec::new(), original: Vec::new(), revision: None };
        Self { files: vec![main], order: Vec::new(), is_acl: false, dir: dir.to_owned(), edits: Vec::new() }
    }

    /// Reads an ACL file.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn read_acl(file: &Path) -> Result<Self> {
        Self::read_as(file, Path::new("/"), true)
    }

    /// Reads the config of a server whose current working directory is `dir`. Also returns a guess at the directory that it was
    /// started in, which relative paths depend on.
    ///
    /// # Errors
    /// Same as [`Self::read`].
    pub fn locate(main: &Path, dir: &Path) -> Result<(Self, PathBuf)> {
        let read = |cwd: &Path| anyhow::Ok((Self::read(main, cwd)?, cwd.to_owned()));
        let mut readable = dir.ancestors().chain(main.ancestors().skip(1)).filter_map(|cwd| read(cwd).ok());
        let exact = readable.clone().find(|(files, _)| files.dir == dir);
        exact.or_else(|| readable.next()).map_or_else(|| read(dir), Ok)
    }

    /// Returns the path in the option `name`, resolved against the server's working directory, or `None` if it is unset or empty.
    #[must_use]
    pub fn path(&self, name: &str) -> Option<PathBuf> {
        self.value(name).filter(|file| !file.is_empty()).map(|file| self.dir.join(path_of(&file)))
    }

    /// Returns the name of `command` after applying `rename-command`. A disabled command keeps its original name, which the
    /// server will reject.
    #[must_use]
    pub fn command(&self, command: &str) -> Word {
        let renames = |line: &Directive<'_>| {
            line.name == "rename-command" && line.keyword(1).eq_ignore_ascii_case(command)
        };
        let renamed = self.directives().find(renames);
        let name = renamed.and_then(|line| line.words.get(2).cloned());
        name.filter(|name| !name.is_empty()).unwrap_or_else(|| command.into())
    }

    /// Returns a file whose lines end only in carriage returns, which a server reads as a single line.
    #[must_use]
    pub fn file_without_line_feeds(&self) -> Option<&Path> {
        let lacks_them = |file: &&File| {
            let text = file.original.trim_ascii();
            text.contains(&b'\r') && !text.contains(&b'\n')
        };
        self.files.iter().find(lacks_them).map(|file| &*file.path)
    }

    fn read_as(main: &Path, cwd: &Path, is_acl: bool) -> Result<Self> {
        let mut files =
            Self { files: Vec::new(), order: Vec::new(), is_acl, dir: cwd.to_owned(), edits: Vec::new() };
        files.load(&cwd.join(main), &mut 0)?;
        Ok(files)
    }

    fn load(&mut self, path: &Path, includes: &mut usize) -> Result<()> {
        let revision = Revision::of(path);
        let original = config_file::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let lines: Vec<_> = original.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
        let known = self.files.iter().position(|file| file.path == path);
        let index = known.unwrap_or(self.files.len());
        self.files.extend(known.is_none().then(|| File {
            path: path.to_owned(),
            lines: lines.clone(),
            original,
            revision,
        }));
        for (number, line) in lines.iter().enumerate() {
            self.order.push((index, number));
            let place = || format!("{}, line {}", path.display(), number + 1);
            match &*self.split(line).with_context(|| format!("{}: a quote is not closed", place()))? {
                [name, dir] if name.eq_ignore_ascii_case(b"dir") => {
                    let dir = self.dir.join(path_of(dir));
                    self.dir = dir.canonicalize().unwrap_or(dir);
                }
                [name, pattern] if name.eq_ignore_ascii_case(b"include") => {
                    for file in self.included(pattern).with_context(place)? {
                        *includes += 1;
                        ensure!(
                            *includes <= INCLUDES_MAX,
                            "{}: more than {INCLUDES_MAX} includes; does a file include itself?",
                            place()
                        );
                        self.load(&file, includes)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn included(&self, pattern: &[u8]) -> Result<Vec<PathBuf>> {
        if !pattern.iter().any(|byte| b"*?[".contains(byte)) {
            return Ok(vec![self.dir.join(path_of(pattern))]);
        }
        let pattern = Path::new(&glob::Pattern::escape(&self.dir.to_string_lossy())).join(path_of(pattern));
        let options = glob::MatchOptions { require_literal_leading_dot: true, ..glob::MatchOptions::new() };
        Ok(glob::glob_with(&pattern.to_string_lossy(), options)?.flatten().collect())
    }

    fn split(&self, line: &[u8]) -> Option<Vec<Word>> {
        if !self.is_acl || line.trim_ascii_start().starts_with(b"#") {
            return split(line);
        }
        Some(
            line.trim_ascii()
                .split(|byte| *byte == b' ')
                .filter(|word| !word.is_empty())
                .map(<[u8]>::to_vec)
                .collect(),
        )
    }

    #[must_use]
    pub fn main(&self) -> &Path {
        &self.files[0].path
    }

    pub fn directives(&self) -> impl Iterator<Item = Directive<'_>> {
        self.order.iter().filter_map(|&(file, line)| {
            let words = self.split(&self.files[file].lines[line])?;
            let name = portable_name(&String::from_utf8_lossy(words.first()?));
            Some(Directive { name, words, file: &self.files[file].path, line: line + 1, at: (file, line) })
        })
    }

    /// Returns the arguments from the last occurrence of an option, joined by spaces.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<Word> {
        Some(self.directives().filter(|line| line.name == name).last()?.arguments().join(&b' '))
    }

    #[must_use]
    pub fn is_on(&self, name: &str) -> bool {
        self.value(name).is_some_and(|value| value.eq_ignore_ascii_case(b"yes"))
    }

    /// Calls `choose` for each directive, and applies the edit that it returns.
    pub fn edit(&mut self, mut choose: impl FnMut(&Directive<'_>) -> Edit) {
        let edits: Vec<_> = self.directives().map(|directive| (directive.at, choose(&directive))).collect();
        for (at, edit) in edits {
            let old = &self.files[at.0].lines[at.1];
            let new = match edit {
                Edit::Keep => continue,
                Edit::CommentOut if old.starts_with(b"#") => continue,
                Edit::Remove => Vec::new(),
                // An ACL file can't have comments.
                Edit::CommentOut if self.is_acl => Vec::new(),
                Edit::CommentOut => [b"# ", &**old].concat(),
                Edit::Replace(words) => self.line(at.0, &words),
            };
            self.put(at, new);
        }
    }

    /// Appends a line to the main file, where it overrides all earlier lines.
    pub fn append(&mut self, words: &[Word]) {
        let line = self.line(0, words);
        let end = self.line(0, &[]);
        let lines = &mut self.files[0].lines;
        if let Some(last) =
            lines.iter_mut().rfind(|line| !line.is_empty()).filter(|line| !line.ends_with(b"\n"))
        {
            last.extend(end);
        }
        let at = (0, lines.len());
        lines.push(Vec::new());
        self.order.push(at);
        self.put(at, line);
    }

    /// Sets an option by rewriting its last occurrence. If there is none, or it is in an included file that may be shared, a line
    /// is appended to the main file instead.
    pub fn set(&mut self, name: &str, arguments: &[Word]) {
        let words = [&[name.into()], arguments].concat();
        let last = self
            .directives()
            .filter(|line| line.name == name)
            .last()
            .map(|line| (line.at, line.arguments() == arguments));
        match last {
            Some((_, true)) => {}
            Some((at @ (0, _), false)) => self.put(at, self.line(0, &words)),
            _ => self.append(&words),
        }
    }

    fn line(&self, file: usize, words: &[Word]) -> Vec<u8> {
        let first = self.files[file].original.split_inclusive(|byte| *byte == b'\n').next();
        let end: &[u8] = if first.is_some_and(|line| line.ends_with(b"\r\n")) { b"\r\n" } else { b"\n" };
        [&*if self.is_acl { words.join(&b' ') } else { join(words) }, end].concat()
    }

    fn put(&mut self, (file, line): (usize, usize), new: Vec<u8>) {
        let old = std::mem::replace(&mut self.files[file].lines[line], new.clone());
        self.edits.extend((old != new).then_some(LineEdit(old, new)));
    }

    /// Returns the edits made since the last call, and clears the list.
    pub fn take_edits(&mut self) -> Vec<LineEdit> {
        std::mem::take(&mut self.edits)
    }

    /// Undoes the given edits, skipping any whose edited line is no longer present.
    pub fn revert(&mut self, edits: &[LineEdit]) {
        for LineEdit(old, new) in edits.iter().rev().filter(|LineEdit(_, new)| !new.is_empty()) {
            let found = self.order.iter().rfind(|(file, line)| self.files[*file].lines[*line] == *new);
            if let Some(&(file, line)) = found {
                self.files[file].lines[line].clone_from(old);
            }
        }
    }

    /// Returns the revision that one of the files had when it was read.
    #[must_use]
    pub fn revision(&self, path: &Path) -> Option<Revision> {
        self.files.iter().find(|file| file.path == path)?.revision
    }

    /// Returns each file's path, its current content, and whether it has been modified.
    pub fn contents(&self) -> impl Iterator<Item = (&Path, Vec<u8>, bool)> {
        self.files.iter().map(|file| {
            let content = file.lines.concat();
            let is_changed = content != file.original;
            (&*file.path, content, is_changed)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn edits_keep_all_other_bytes_and_can_be_reverted() {
        let dir = tempfile::tempdir().unwrap();
        let (main, text) = (
            dir.path().join("a.conf"),
            b"# caf\xe9\r\nMaxMemory  1mb\r\ninclude c*.conf\r\n\tlookahead 8\r\n",
        );
        fs::write(&main, text).unwrap();
        fs::write(dir.path().join("common.conf"), "hz 5").unwrap();
        let mut files = ConfigFiles::read(&main, dir.path()).unwrap();
        files.set("maxmemory", &["2".into()]);
        files.set("hz", &["a b".into()]);
        files.edit(|line| if line.name == "lookahead" { Edit::CommentOut } else { Edit::Keep });
        let changed: Vec<_> = files.contents().filter(|file| file.2).map(|file| file.1).collect();
        assert_eq!(
            changed,
            [b"# caf\xe9\r\nmaxmemory 2\r\ninclude c*.conf\r\n# \tlookahead 8\r\nhz \"a b\"\r\n"]
        );
        let edits = files.take_edits();
        files.revert(&edits);
        assert!(files.contents().all(|file| !file.2));
    }

    #[test]
    fn the_starting_directory_is_inferred_from_a_relative_dir() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir(root.join("data")).unwrap();
        fs::write(root.join("a.conf"), "dir ./data\n").unwrap();
        assert_eq!(ConfigFiles::locate(&root.join("a.conf"), &root.join("data")).unwrap().1, root);
    }

    #[test]
    fn includes_are_read_up_to_their_limit() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("b.conf"), "hz 5\n").unwrap();
        let read = |text: &str| {
            fs::write(dir.path().join("a.conf"), text).unwrap();
            ConfigFiles::read(Path::new("a.conf"), dir.path()).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(read(&"include b.conf\n".repeat(INCLUDES_MAX)), Ok(()));
        assert!(
            read(&"include b.conf\n".repeat(INCLUDES_MAX + 1))
                .unwrap_err()
                .contains("line 257: more than 256")
        );
        assert!(read("include a.conf\n").unwrap_err().contains("include itself"));
        assert!(read("\nrequirepass it's\n").unwrap_err().ends_with("a.conf, line 2: a quote is not closed"));
    }
}
