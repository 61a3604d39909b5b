//! Adapts the config until the installed server accepts it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail};
use segue_family_redis::{
    files::{Directive, Edit, path_of},
    fit::Refusal,
    node::ServerFiles,
};
use segue_redis::releases::settings::lacks_option;

use crate::{
    report::{Kind, Repair, Report},
    subject::Subject,
    trial,
};

/// Maximum number of trial starts. Each one may reveal another option that the release tables don't list.
const TRIALS_MAX: usize = 64;
/// The options that every release has, and that keep clients out. An unknown option may be a misspelling of one.
const GUARDS: [&str; 6] = ["aclfile", "bind", "protected-mode", "rename-command", "requirepass", "user"];
/// The number of typing errors up to which an unknown option is taken for one of those.
const TYPOS_MAX: usize = 2;
/// Parts of a name which suggest that an unknown option or a module controls access.
const GUARD_WORDS: [&str; 7] = ["acl", "auth", "ldap", "pass", "protect", "tls", "user"];

/// The config that the server should have, before it is adapted.
pub(crate) struct Wanted {
    pub files: ServerFiles,
    /// The path to which each file is written, where that isn't the path from which it was read.
    pub destinations: BTreeMap<PathBuf, PathBuf>,
    /// Other files that the config needs, such as certificates.
    pub companions: Vec<(PathBuf, Vec<u8>)>,
}

/// A config that the server accepts.
pub(crate) struct Adapted {
    pub files: ServerFiles,
    /// The new content of each file that changes.
    pub contents: BTreeMap<PathBuf, Vec<u8>>,
    pub has_save_points: bool,
    /// The server's `maxmemory`, or 0.
    pub memory_bytes_max: u64,
}

impl Wanted {
    pub fn own(subject: &Subject) -> Self {
        Self { files: subject.files.clone(), destinations: BTreeMap::new(), companions: Vec::new() }
    }
}

/// Disables the options and modules with which the server doesn't start.
pub(crate) fn adapt(subject: &Subject, wanted: Wanted, report: &mut Report) -> Result<Adapted> {
    let Wanted { mut files, destinations, companions } = wanted;
    files.each().for_each(|file| drop(file.take_edits()));
    let wanted_texts = texts(&files);
    let mut disabled = Vec::new();
    let mut trials = 0;
    let effective = loop {
        let error = match trial::without_data(subject, &files) {
            Ok(effective) => break effective,
            Err(error) => error,
        };
        let Some(refusal) = error.downcast_ref::<Refusal>() else { return Err(error) };
        let before = files.clone();
        let names = disable(subject, &mut files, refusal)?;
        check_access(subject, &before, &names)?;
        disabled.extend(names);
        trials += 1;
        let edits: usize = files.each().map(|file| file.take_edits().len()).sum();
        if edits == 0 || trials == TRIALS_MAX {
            bail!("{error}\nSegue can't repair that. Correct it, and run the rescue again");
        }
    };
    if trials > 0 {
        let is_edited = |(path, content): &(PathBuf, Vec<u8>)| wanted_texts.get(path) != Some(content);
        let edited = texts(&files)
            .into_iter()
            .filter(is_edited)
            .map(|(path, _)| destinations.get(&path).cloned().unwrap_or(path));
        report.repairs.push(repair(subject, edited.collect(), disabled));
    }

    let mut contents = BTreeMap::from_iter(companions);
    for (path, content, is_changed) in contents_of(&files) {
        let destination = destinations.get(path).map_or(path, |path| path);
        if is_changed || destination != path {
            contents.insert(destination.to_owned(), content);
        }
    }
    for path in contents.keys().filter(|path| path.exists()) {
        subject.account.check_replace(path, subject.is_config(path)).map_err(|error| {
            let changes: Vec<_> = report.repairs.iter().map(|repair| &*repair.change).collect();
            anyhow!(
                "{error:#}. Make it writable, or do this yourself and run the rescue again: {}",
                changes.join("; ")
            )
        })?;
    }
    let has_save_points = !effective.text("save").is_empty();
    let memory_bytes_max = effective.text("maxmemory").parse().unwrap_or(0);
    Ok(Adapted { files, contents, has_save_points, memory_bytes_max })
}

/// Lists the config files and the ACL file, each with its content and whether that was edited.
fn contents_of(files: &ServerFiles) -> impl Iterator<Item = (&Path, Vec<u8>, bool)> {
    files.config.contents().chain(files.acl.iter().flat_map(|acl| acl.contents()))
}

fn texts(files: &ServerFiles) -> BTreeMap<PathBuf, Vec<u8>> {
    contents_of(files).map(|(path, content, _)| (path.to_owned(), content)).collect()
}

/// Disables what the release tables and the server's refusal object to, and returns its names.
fn disable(subject: &Subject, files: &mut ServerFiles, refusal: &Refusal) -> Result<Vec<String>> {
    let level = subject.build.level()?;
    let unknown = Vec::from_iter(refusal.unknown.clone());
    let mut names: Vec<_> = files.each().flat_map(|file| file.fit(level, &unknown)).collect();
    let said = refusal.to_string();
    // Redis 7.0 doesn't say which options of a missing module it means.
    let has_orphans = said.contains("Module Configuration detected")
        && unknown.is_empty()
        && files.config.value("loadmodule").is_none();
    let dir = files.config.dir.clone();
    files.config.edit(|line| {
        let module = line.arguments().first().filter(|_| line.name == "loadmodule");
        match module.map(|file| dir.join(path_of(file))) {
            Some(file) if said.contains(&format!("load module from {}", file.display())) => {
                names.push(format!("{MODULE}{}", file.display()));
            }
            None if has_orphans && line.name.contains('.') => names.push(line.name.clone()),
            _ => return Edit::Keep,
        }
        Edit::CommentOut
    });
    Ok(names)
}

const MODULE: &str = "the module ";

/// Fails if the server would admit more without one of the `disabled` options, modules or ACL rules.
fn check_access(subject: &Subject, files: &ServerFiles, disabled: &[String]) -> Result<()> {
    let level = subject.build.level()?;
    for name in disabled {
        let line = files.config.directives().filter(|line| line.name == *name).last();
        let is_guard = match (&line, name.strip_prefix(MODULE)) {
            (_, Some(file)) => suggests_guard(
                &Path::new(file).file_name().context("a module has no name")?.to_string_lossy(),
            ),
            (Some(line), _) if lacks_option(level, name) => restricts(line),
            (Some(_), _) => suggests_guard(name),
            // Only the rules of a user aren't lines of the config. A stock user in an ACL file restricts nothing.
            (None, None) => name != "user",
        };
        if is_guard {
            let place = line.map_or_else(
                || "its files".to_owned(),
                |line| format!("{}, line {}", line.file.display(), line.line),
            );
            bail!(
                "{} doesn't accept {name} in {place}. Segue won't disable it, because it may restrict access: correct or remove it, \
                 and run the rescue again",
                subject.build.name()
            );
        }
    }
    Ok(())
}

/// Returns whether an option of a newer release forbids something that older releases allow.
fn restricts(line: &Directive<'_>) -> bool {
    match &*line.name {
        "enable-debug-command" | "enable-module-command" | "enable-protected-configs" => {
            line.keyword(1) != "yes"
        }
        "acl-pubsub-default" => line.keyword(1) != "allchannels",
        name => name.starts_with("tls-auth") && !["", "no", "off"].contains(&&*line.keyword(1)),
    }
}

fn suggests_guard(name: &str) -> bool {
    GUARD_WORDS.iter().any(|word| name.contains(word))
        || GUARDS
            .iter()
            .any(|guard| name.contains(guard) || strsim::damerau_levenshtein(name, guard) <= TYPOS_MAX)
}

fn repair(subject: &Subject, files: Vec<PathBuf>, mut disabled: Vec<String>) -> Repair {
    disabled.sort();
    disabled.dedup();
    let files = files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(" and ");
    let change = match &*disabled {
        [] => format!("use that release's names for the options in {files}"),
        names => format!("comment out {} in {files}", names.join(", ")),
    };
    let cause = format!("{} doesn't accept its config", subject.build.name());
    Repair { kind: Kind::EditConfig { disabled }, cause, change }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_guard_is_not_taken_for_an_option_of_another_release() {
        for name in
            ["requirepas", "bnid", "protectd-mode", "\u{feff}bind", "libvalkey_ldap.so", "renme-command"]
        {
            assert!(suggests_guard(name), "{name}");
        }
        for name in ["search-timeout", "lookahead", "rejson.so", "hash-max-foo", "io-uring"] {
            assert!(!suggests_guard(name), "{name}");
        }
    }
}
