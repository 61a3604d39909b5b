use segue_core::FaultKind;

use crate::words::{self, AfterQuote};

/// The manifest of a multi-part AOF, which lists the files in load order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    files: Vec<File>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// A bare file name within the manifest's directory. Stored as bytes because it can have any encoding.
    pub name: Vec<u8>,
    pub sequence: i64,
    pub kind: FileKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    Base,
    Increment,
    /// A file superseded by an AOF rewrite and awaiting deletion. The new base file includes its content.
    History,
}

impl Manifest {
    /// Maximum number of files in a manifest. A directory only exceeds this if AOF rewrites have been failing for a long time.
    pub const FILES_MAX: usize = 256;
    pub const BYTES_MAX: usize = 256 << 10;

    /// Parses lines of the form `file <name> seq <number> type b|h|i`, accepting everything a server does: quoted names,
    /// comments, and fields in any order. Like the servers, it ignores unknown fields, such as `startoffset` (added in 8.0).
    ///
    /// # Errors
    ///
    /// [`FaultKind::Malformed`], including the line number, or [`FaultKind::TooLarge`].
    pub fn parse(text: &[u8]) -> Result<Self, FaultKind> {
        if text.len() > Self::BYTES_MAX {
            let limit = "manifest_bytes_max";
            let max = Self::BYTES_MAX;
            return Err(FaultKind::TooLarge { what: "an AOF manifest", limit, max });
        }
        if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") {
            return Err(malformed(None, "it is in UTF-16: save it as UTF-8"));
        }
        // An editor may have put the mark of UTF-8 in front.
        let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
        let mut manifest = Self { files: Vec::new() };
        for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
            let shown = line.trim_ascii();
            if !shown.is_empty() && !line.starts_with(b"#") {
                // A server would load only the last file of such a line.
                if shown.contains(&b'\r') {
                    return Err(malformed(Some(number), "a carriage return without a line feed behind it"));
                }
                let unreadable = || malformed(Some(number), &String::from_utf8_lossy(shown));
                let file = words::split(line, AfterQuote::WordEnds)
                    .and_then(|words| file(&words))
                    .ok_or_else(unreadable)?;
                manifest.add(file).map_err(|detail| malformed(Some(number), detail))?;
            }
        }
        if manifest.loaded().next().is_none() {
            return Err(malformed(None, "it names no file to load"));
        }
        Ok(manifest)
    }

    /// Adds a file, enforcing the same rules as the servers: at most one base file, and incremental files in ascending order.
    fn add(&mut self, file: File) -> Result<(), &'static str> {
        if self.files.len() == Self::FILES_MAX {
            return Err("more than 256 files: run BGREWRITEAOF on the server first");
        }
        if file.kind != FileKind::History && self.loaded().any(|other| other.name == file.name) {
            return Err("a second entry for the same file");
        }
        let last = self.files.iter().rev().find(|other| other.kind == file.kind);
        match file.kind {
            FileKind::Base if last.is_some() => return Err("a second base"),
            FileKind::Increment if last.map_or(0, |last| last.sequence) >= file.sequence => {
                return Err("an increment out of order");
            }
            _ => {}
        }
        self.files.push(file);
        Ok(())
    }

    /// Returns the files that a server loads: the base, then the increments.
    pub fn loaded(&self) -> impl Iterator<Item = &File> {
        let of = |kind| self.files.iter().filter(move |file| file.kind == kind);
        of(FileKind::Base).chain(of(FileKind::Increment))
    }

    /// Serializes a manifest that lists the files to load, using only the fields that every release understands.
    #[must_use]
    pub fn text(&self) -> String {
        let line = |file: &File| {
            let kind = if file.kind == FileKind::Base { 'b' } else { 'i' };
            format!("file {} seq {} type {kind}\n", quoted_if_needed(&file.name), file.sequence)
        };
        self.loaded().map(line).collect()
    }
}

/// Parses the fields of one manifest line. If a field occurs twice, the last value wins.
fn file(words: &[Vec<u8>]) -> Option<File> {
    let (fields, []) = words.as_chunks() else { return None };
    let value = |key: &str| {
        fields.iter().rfind(|[name, _]| name.eq_ignore_ascii_case(key.as_bytes())).map(|[_, value]| value)
    };
    let name = value("file").filter(|name| is_plain(name))?.clone();
    // Servers look only at the first letter.
    let kind = match value("type")?.first()? {
        b'b' => FileKind::Base,
        b'i' => FileKind::Increment,
        b'h' => FileKind::History,
        _ => return None,
    };
    let sequence = leading_integer(value("seq")?).filter(|sequence| *sequence != 0)?;
    Some(File { name, sequence, kind })
}

/// Parses a leading integer and ignores the rest, like C's `atoll`.
fn leading_integer(text: &[u8]) -> Option<i64> {
    let signs = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let digits = text.iter().skip(signs).take_while(|byte| byte.is_ascii_digit()).count();
    std::str::from_utf8(text.get(..signs + digits)?).ok()?.parse().ok()
}

/// Returns whether `name` is a bare file name that can't escape the manifest's directory.
fn is_plain(name: &[u8]) -> bool {
    !name.iter().any(|byte| matches!(byte, b'/' | b'\\' | b'\0')) && !matches!(name, b"" | b"." | b"..")
}

/// Formats a file name the way the servers do, quoting and escaping it if it contains special characters.
fn quoted_if_needed(name: &[u8]) -> String {
    let is_simple = |byte: &u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'');
    let escape = |byte: &u8| match byte {
        b'"' => "\\\"".to_owned(),
        b' '..=b'~' => char::from(*byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    let text: String = name.iter().map(escape).collect();
    if name.iter().all(is_simple) { text } else { format!("\"{text}\"") }
}

fn malformed(line: Option<u32>, detail: &str) -> FaultKind {
    let place = line.map(|line| format!("line {line}: ")).unwrap_or_default();
    FaultKind::Malformed { what: "AOF manifest", detail: format!("{place}{detail}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A manifest written by Redis 8.0.6 after an AOF rewrite, which still lists a history file from before the rewrite.
    const AFTER_REWRITE: &[u8] = b"file appendonly.aof.2.base.rdb seq 2 type b\n\
        file appendonly.aof.1.incr.aof seq 1 type h\n\
        file appendonly.aof.2.incr.aof seq 2 type i startoffset 3\n";

    #[test]
    fn loaded_files_are_written_with_common_fields() {
        let manifest = Manifest::parse(AFTER_REWRITE).unwrap();
        let names: Vec<_> = manifest.loaded().map(|file| &*file.name).collect();
        assert_eq!(names, [&b"appendonly.aof.2.base.rdb"[..], b"appendonly.aof.2.incr.aof"]);
        let text =
            "file appendonly.aof.2.base.rdb seq 2 type b\nfile appendonly.aof.2.incr.aof seq 2 type i\n";
        assert_eq!(manifest.text(), text);
        assert_eq!(Manifest::parse(text.as_bytes()).unwrap().text(), text);
    }

    /// Redis 7.0.15 and 8.10.2 load the file `a b` from each of these lines. This parser also accepts blank lines and a missing
    /// final newline.
    #[test]
    fn every_form_that_a_server_loads_is_read() {
        for line in [
            r#"file "a b" seq 1 type b"#,
            "file 'a b' seq 1 type b",
            r#"file "a\x20b" seq 1 type b"#,
            r#"file a" b" seq 1 type b"#,
            "# a remark\nfile 'a b' seq 1 type b",
            "file 'a b' seq 1 type b\r",
            "   \tfile 'a b' seq 1 type b  ",
            "TYPE base Seq 1x FILE 'a b'",
            "file x file 'a b' seq 1 type b more 5 other \"x y\"",
            "file h seq 1 type h\nfile h seq 1 type h\nfile 'a b' seq 1 type b",
            "\n\nfile 'a b' seq 1 type b\n",
            "\u{feff}file 'a b' seq 1 type b",
        ] {
            for end in ["\n", ""] {
                let manifest = Manifest::parse(format!("{line}{end}").as_bytes()).unwrap();
                assert_eq!(manifest.text(), "file \"a b\" seq 1 type b\n", "{line}");
                assert_eq!(Manifest::parse(manifest.text().as_bytes()).unwrap().text(), manifest.text());
            }
        }
    }

    #[test]
    fn names_have_any_bytes_apart_from_separators() {
        for (line, name) in [
            (r#""\xc3\xa9\t'\"""#, &b"\xc3\xa9\t'\""[..]),
            (r"'it\'s'", b"it's"),
            ("\u{e9}", b"\xc3\xa9"),
            ("a\"b\"", b"ab"),
        ] {
            let manifest = Manifest::parse(format!("file {line} seq -1 type b").as_bytes()).unwrap();
            assert_eq!(manifest.loaded().next().unwrap().name, name);
            assert_eq!(Manifest::parse(manifest.text().as_bytes()).unwrap(), manifest);
        }
        for line in
            [r#""a"#, "'a", r#""a"b"#, r#""""#, r#""\x2e\x2e""#, r#""\x2fa""#, r#""a\\b""#, r#""\x00""#]
        {
            assert!(Manifest::parse(format!("file {line} seq 1 type b").as_bytes()).is_err(), "{line}");
        }
    }

    #[test]
    fn an_error_names_the_line() {
        for (text, detail) in [
            ("", "it names no file to load"),
            ("# only a remark\n", "it names no file to load"),
            ("file a seq 1 type h\n", "it names no file to load"),
            ("\nfile a seq 1\n", "line 2: file a seq 1"),
            ("file a seq 0 type b\n", "line 1: file a seq 0 type b"),
            (
                "file a seq 1 type b\rfile b seq 1 type i\r",
                "line 1: a carriage return without a line feed behind it",
            ),
            ("file a seq 1 type b more\n", "line 1: file a seq 1 type b more"),
            ("file ../a seq 1 type b\n", "line 1: file ../a seq 1 type b"),
            ("file a seq 1 type b\nfile b seq 2 type b\n", "line 2: a second base"),
            ("file a seq 2 type i\nfile b seq 2 type i\n", "line 2: an increment out of order"),
            ("file a seq 1 type b\nfile a seq 2 type i\n", "line 2: a second entry for the same file"),
        ] {
            let message = format!("malformed AOF manifest: {detail}");
            assert_eq!(Manifest::parse(text.as_bytes()).unwrap_err().to_string(), message);
        }
    }

    #[test]
    fn the_number_of_files_and_bytes_is_limited() {
        let line = |n: usize| format!("file {n} seq {n} type i\n");
        let most: String = (1..=Manifest::FILES_MAX).map(line).collect();
        assert_eq!(Manifest::parse(most.as_bytes()).unwrap().loaded().count(), Manifest::FILES_MAX);
        assert!(Manifest::parse((most + &line(9999)).as_bytes()).is_err());
        let long = vec![b'#'; Manifest::BYTES_MAX + 1];
        assert_eq!(Manifest::parse(&long).unwrap_err().label(), "too-large");
    }
}
