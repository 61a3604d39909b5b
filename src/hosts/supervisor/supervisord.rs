//! Looks up program definitions in supervisord's config files, and runs `supervisorctl`.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};

use super::{Entry, find_word};
use crate::{
    command::{run, tool},
    process::Process,
};

/// The absolute paths at which supervisord looks for its config when `-c` is not given.
const DEFAULT_CONFIGS: [&str; 2] = ["/etc/supervisord.conf", "/etc/supervisor/supervisord.conf"];

/// Finds the supervisord program whose definition refers to `server_config`.
pub fn find(supervisord: Process, server_config: &Path) -> Option<Entry> {
    let config = config_of(supervisord)?;
    let program = files(&config).into_iter().find_map(|(_, text)| {
        let mut sections = sections(&text).into_iter();
        let (name, _) = sections.find(|(_, part)| find_word(&text, part, server_config).is_some())?;
        name.strip_prefix("program:").map(str::to_owned)
    })?;
    Some(Entry::Supervisord { config, program })
}

fn config_of(supervisord: Process) -> Option<PathBuf> {
    let words = supervisord.words();
    let separate =
        words.windows(2).find(|pair| ["-c", "--configuration"].contains(&&*pair[0])).map(|pair| &*pair[1]);
    let joined = || words.iter().find_map(|word| word.strip_prefix("--configuration="));
    match separate.or_else(joined) {
        Some(file) => {
            Some(supervisord.link("cwd").unwrap_or_default().join(file)).filter(|file| file.is_absolute())
        }
        None => DEFAULT_CONFIGS.into_iter().map(PathBuf::from).find(|file| file.is_file()),
    }
}

/// Returns the path and contents of the file that defines `program`, and the byte range of its section.
pub fn section(config: &Path, program: &str) -> Result<(PathBuf, Vec<u8>, Range<usize>)> {
    let wanted = format!("program:{program}");
    let found = files(config).into_iter().find_map(|(file, text)| {
        let (_, part) = sections(&text).into_iter().find(|(name, _)| *name == wanted)?;
        Some((file, text, part))
    });
    found.with_context(|| format!("neither {} nor a readable include has [{wanted}]", config.display()))
}

/// Reads the main config file and the files that it includes. Includes can't be nested.
fn files(config: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let main = fs::read(config).unwrap_or_default();
    let here = config.parent().unwrap_or(config);
    let include = sections(&main).into_iter().find(|(name, _)| name == "include");
    let include = String::from_utf8_lossy(include.and_then(|(_, part)| main.get(part)).unwrap_or_default())
        .into_owned();
    let lines = include.lines().skip(1).filter_map(|line| line.split([';', '#']).next());
    let values = lines.map(|line| line.split_once('=').map_or(line, |(_, value)| value));
    let mut files = vec![(config.to_owned(), main.clone())];
    for pattern in values.flat_map(str::split_whitespace) {
        let pattern = here.join(pattern.trim_start_matches("%(here)s/"));
        let matches = glob::glob(&pattern.to_string_lossy()).into_iter().flatten().flatten();
        files.extend(matches.filter_map(|file| Some((file.clone(), fs::read(file).ok()?))));
    }
    files
}

/// Returns the name and byte range of each section in an INI file.
fn sections(text: &[u8]) -> Vec<(String, Range<usize>)> {
    let mut sections = Vec::<(String, Range<usize>)>::new();
    let mut start = 0;
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let header = String::from_utf8_lossy(line);
        if let Some((name, _)) =
            header.trim_start_matches('\u{feff}').strip_prefix('[').and_then(|rest| rest.split_once(']'))
        {
            sections.push((name.to_owned(), start..start));
        }
        start += line.len();
        if let Some((_, extent)) = sections.last_mut() {
            extent.end = start;
        }
    }
    sections
}

pub fn control(config: &Path, arguments: &[&str]) -> Result<String> {
    run(tool("supervisorctl", &["-c"]).arg(config).args(arguments))
}

/// Checks that `program` can be controlled individually. If it were part of a group, changing its command would restart the whole
/// group.
pub fn check(config: &Path, program: &str) -> Result<()> {
    control(config, &["pid"])?;
    let status = tool("supervisorctl", &["-c"]).arg(config).arg("status").output()?.stdout;
    let is_listed =
        String::from_utf8_lossy(&status).lines().any(|line| line.split_whitespace().next() == Some(program));
    ensure!(
        is_listed,
        "supervisorctl status doesn't list {program}: take it out of its group, and omit numprocs and process_name"
    );
    Ok(())
}

/// Fuzz target. Asserts that the parsed sections are contiguous and extend to the end of `text`, and that word matches stay
/// within their section.
pub fn fuzz_config(text: &[u8]) {
    let extents: Vec<_> = sections(text).into_iter().map(|(_, extent)| extent).collect();
    assert!(extents.windows(2).all(|pair| pair[0].end == pair[1].start), "sections overlap or leave a gap");
    assert!(extents.last().is_none_or(|last| last.end == text.len()), "the last section ends early");
    for extent in extents {
        let found = find_word(text, &extent, "/db".as_ref());
        assert!(found.is_none_or(|word| extent.contains(&word.start) && word.end <= extent.end));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_text_is_split_into_sections(text in r"(\[|\]|program:a|/db|=| |\r?\n|é|\u{feff}){0,40}") {
            fuzz_config(text.as_bytes());
        }

        #[test]
        fn each_header_begins_a_section(names in prop::collection::vec("[a-z:]{1,9}", 0..5), end in "\r?\n") {
            let lines: Vec<_> = names.iter().map(|name| format!("[{name}]{end}command=a [b]{end} [c]{end}")).collect();
            let found: Vec<_> = sections(lines.concat().as_bytes()).into_iter().map(|(name, _)| name).collect();
            prop_assert_eq!(found, names);
        }
    }
}
