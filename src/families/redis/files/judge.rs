//! Judges by their bytes whether a server can load the files in its data directory.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use segue_core::{LossPolicy, Release};
use segue_redis::{
    rdb::Content,
    releases::{self, StoreKind},
};

use super::{
    DataFiles, ModuleFiles,
    decide::{Conversion, DataFile, Fit, Volume},
    header, modules,
};
use crate::convert::{self, Inspection, Inspector};

const BASE: &str = ".base.rdb";
const FIRST_BASE: &str = ".1.base.rdb";

/// A data directory, and the server that is to load it.
pub struct Judge {
    pub dir: PathBuf,
    pub files: DataFiles,
    pub release: Release,
    /// The `rename-command` pairs: each command and its new name.
    pub renamed: Vec<(String, String)>,
    pub modules: Modules,
    /// Whether keys of a module that the server lacks may be dropped. Only then are they searched for.
    pub drops_module_keys: bool,
    /// Whether the server would [drop the transactions](crate::server::replay) of an append-only file.
    pub drops_transactions: bool,
    /// The release that last ran with these files, if known. It decides only what their commands mean, which bytes can't show.
    pub last_writer: Option<Release>,
}

#[derive(Clone)]
pub enum Modules {
    /// The module files found in the container's command or image. A start script may load others, so this list is only used if a
    /// data file needs converting anyway.
    Guessed(ModuleFiles),
    /// The operator listed the modules with `--modules`.
    Listed(Vec<String>),
    /// The server is taken to have every module.
    Unknown,
    Files(ModuleFiles),
}

/// What an inspection finds out. It stops as soon as the answer is yes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Question {
    HasData,
    NeedsChange,
    /// Asked only of a file that needs no other change.
    HasTransaction,
    /// This takes a pass over the whole file.
    IsReadable,
}

impl Judge {
    /// Describes the files that have the server's configured names.
    pub fn own_files(&self) -> Volume {
        let files = &self.files;
        let mut volume = Volume { log_name: files.append_file.clone(), ..Volume::default() };
        let manifest = files.manifest(&self.dir);
        let is_file = |name: &&PathBuf| self.dir.join(name).is_file();
        volume.snapshot = Some(&files.snapshot).filter(is_file).and_then(|name| self.data_file(name));
        volume.log_file = Some(&files.append_file).filter(is_file).and_then(|name| self.data_file(name));
        volume.log_directory = if manifest.is_file() { self.data_file(&files.append_dir) } else { None };
        volume
    }

    /// Describes the data files in the directory that the server loads, or might load instead.
    pub fn volume(&self) -> Volume {
        let mut volume = self.all_files();
        if !volume.has_data() {
            // A file that can't be read is no alternative to starting empty. It may have been renamed for that very reason.
            volume.others.retain(|file| self.inspect(&file.name, Question::IsReadable).error.is_none());
        }
        volume
    }

    /// Describes all data files in the directory.
    pub fn all_files(&self) -> Volume {
        let mut volume = self.own_files();
        let own = [&volume.snapshot, &volume.log_file, &volume.log_directory];
        let is_own = |name: &PathBuf| own.iter().copied().flatten().any(|file| file.name == *name);
        let others = entries(&self.dir).filter(|path| looks_like_data(path));
        let others =
            others.filter_map(|path| path.file_name().map(PathBuf::from)).filter(|name| !is_own(name));
        volume.others = others.filter_map(|name| self.data_file(&name)).collect();
        volume.others.sort_by(|one, other| one.name.cmp(&other.name));
        volume
    }

    fn data_file(&self, name: &Path) -> Option<DataFile> {
        let Inspection { content, error } = self.inspect(name, Question::HasData);
        let path = self.dir.join(name);
        let has_data = content.has_data || error.is_some();
        let is_log = name != self.files.snapshot && (path.is_dir() || has_extension(&path, "aof"));
        // A server creates the first base when it starts, whatever the other files have.
        let mut saved = parts(&path).into_iter().filter(|part| !part.to_string_lossy().ends_with(FIRST_BASE));
        let saved_at_s = saved.find_map(|part| header::saved_at_s(&part)).filter(|_| !is_log || !has_data);
        let written_at = written_at(&path)?;
        let saved_at = saved_at_s.map(|seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.into()));
        let age = saved_at.unwrap_or(written_at).elapsed().unwrap_or_default();
        Some(DataFile { name: name.to_owned(), written_at, saved_at_s, age, has_data })
    }

    /// Determines whether the server can load `file`, reading only as much of it as necessary.
    pub fn fit(&self, file: &DataFile) -> Fit {
        let Inspection { content, error } = self.inspect(&file.name, Question::NeedsChange);
        let is_known = releases::is_known(&self.release);
        let lacks_module = || match &self.modules {
            Modules::Files(files) => {
                !modules::lacking(content.module_types.iter().cloned().collect(), &files.paths).is_empty()
            }
            Modules::Listed(_) => !content.module_types.is_empty(),
            Modules::Guessed(_) | Modules::Unknown => false,
        };
        match error {
            _ if content.is_changed && is_known => {
                Fit::TooNew { lacking_types: self.lacking_types(&content) }
            }
            // The tables only say what an older release lacks.
            _ if !is_known && self.reads_writer_of(&self.dir.join(&file.name)) => Fit::Loadable,
            Some(error) => Fit::Unreadable(error.to_string()),
            None if content.is_changed || lacks_module() => {
                Fit::Doubtful { lacking_types: self.lacking_types(&content) }
            }
            None if self.would_drop_transaction(&file.name) => Fit::Wrapped,
            None => Fit::Loadable,
        }
    }

    fn would_drop_transaction(&self, name: &Path) -> bool {
        self.drops_transactions
            && name != self.files.snapshot
            && self.inspect(name, Question::HasTransaction).content.is_changed
    }

    /// Returns the module types that a conversion must drop. Common module types are always checked, because they may appear past
    /// the part of the file that was inspected.
    fn lacking_types(&self, content: &Content) -> Vec<String> {
        let (Modules::Files(files) | Modules::Guessed(files)) = &self.modules else { return Vec::new() };
        let widespread = segue_redis::widespread_types().map(str::to_owned);
        modules::lacking(content.module_types.iter().cloned().chain(widespread).collect(), &files.paths)
    }

    fn inspect(&self, name: &Path, question: Question) -> Inspection {
        let files = &self.files;
        let checks_encodings = question == Question::NeedsChange && self.may_have_newer_encodings(name);
        let module_versions = if checks_encodings { self.module_versions() } else { Vec::new() };
        let reads_keys =
            self.drops_module_keys || !module_versions.is_empty() || question == Question::IsReadable;
        let snapshot = self.dir.join(&files.snapshot);
        let skips_keys_of = |part: &Path| {
            let is_snapshot = part == snapshot || part.to_string_lossy().ends_with(BASE);
            is_snapshot && !reads_keys && self.reads_writer_of(part)
        };
        let inspector = Inspector {
            from: &self.source_release(name),
            to: &self.release,
            renamed: &self.renamed,
            module_versions: &module_versions,
            log_name: &files.append_file,
            is_writer_known: self.last_writer.is_some(),
            shares_json: self.last_writer.is_none() || self.shares_json(),
            unwraps_transactions: question == Question::HasTransaction,
            is_enough: match question {
                Question::HasData => |content| content.has_data,
                Question::NeedsChange | Question::HasTransaction => |content| content.is_changed,
                Question::IsReadable => |_| false,
            },
            skips_keys_of: &skips_keys_of,
        };
        inspector.inspect(&self.dir.join(name))
    }

    /// Returns whether a file is worth searching for module values that are too new, which takes a pass over all keys. Modules are
    /// released with the server, so an ordinary restart or an upgrade doesn't need that.
    fn may_have_newer_encodings(&self, name: &Path) -> bool {
        let writers = [writer(&self.dir.join(name)), self.last_writer.clone()];
        let is_own_or_older = |writer: &Release| {
            let levels = releases::level(&self.release).zip(releases::level(writer));
            levels.is_some_and(|(own, writer)| own.descends_from(writer))
        };
        self.drops_module_keys || !writers.iter().flatten().all(is_own_or_older)
    }

    /// Returns the server's modules whose versions are known, in the notation of `--modules`.
    fn module_versions(&self) -> Vec<String> {
        match &self.modules {
            Modules::Files(files) | Modules::Guessed(files) => files.versions(),
            Modules::Listed(names) => names.iter().filter(|name| name.contains('=')).cloned().collect(),
            Modules::Unknown => Vec::new(),
        }
    }

    /// Returns whether the server supports every data type of the release that originally saved the snapshot at `path`. The
    /// snapshot's RDB version is checked separately, because a conversion changes the RDB version but not the recorded release.
    fn reads_writer_of(&self, path: &Path) -> bool {
        writer(path).is_some_and(|writer| releases::reads_snapshots(&writer, &self.release))
    }

    /// Returns the release to assume when parsing a file. A snapshot records the release that wrote it, but any later release may
    /// have appended commands to an AOF, so the newest one is assumed there.
    pub(crate) fn source_release(&self, name: &Path) -> Release {
        match writer(&self.dir.join(name)) {
            Some(writer) if name == self.files.snapshot => writer,
            writer => self
                .last_writer
                .clone()
                .unwrap_or_else(|| newest_like(writer.as_ref().unwrap_or(&self.release))),
        }
    }

    /// Returns whether a file of the other product was written with this server's JSON module. Only Valkey can load both.
    fn shares_json(&self) -> bool {
        let has_redis_json = match &self.modules {
            Modules::Files(files) | Modules::Guessed(files) => modules::include_redis_json(&files.paths),
            Modules::Listed(names) => convert::lists_redis_json(names),
            Modules::Unknown => false,
        };
        has_redis_json && self.release.store() == StoreKind::Valkey.store()
    }

    /// Returns the options that convert `input`, which is the conversion's source or a part of it. They list every loss instead of
    /// stopping at the first.
    #[must_use]
    pub fn options(&self, conversion: &Conversion, input: &Path, output: &Path) -> convert::Options {
        convert::Options {
            to: self.release.clone(),
            // The server may have written these commands itself, so none of them must be translated.
            from: Some(if conversion.only_unwraps {
                self.release.clone()
            } else {
                self.source_release(&conversion.source)
            }),
            loss: LossPolicy::Degrade,
            modules: match &self.modules {
                Modules::Listed(names) => names.clone(),
                _ => [vec!["all".to_owned()], self.module_versions()].concat(),
            },
            lacking_types: conversion.lacking_types.clone(),
            shares_json: self.shares_json(),
            unwraps_transactions: self.drops_transactions,
            databases: None,
            renamed: self.renamed.clone(),
            input: input.to_owned(),
            input_name: input.display().to_string(),
            output: output.to_owned(),
        }
    }
}

/// Lists the entries of a directory. Yields nothing if `dir` isn't a readable directory.
fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own == extension)
}

/// Returns whether `path` is a snapshot or an AOF, excluding a server's temporary files.
fn looks_like_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.starts_with("temp-") || name.starts_with('.') {
        return false;
    }
    if path.is_dir() {
        return entries(path).any(|entry| has_extension(&entry, "manifest"));
    }
    path.is_file() && (has_extension(path, "aof") || header::is_snapshot(path))
}

/// Returns `path` itself if it is a file, or the data files in it if it is an AOF directory. The manifest is excluded, because a
/// server can rewrite it without adding data.
pub fn parts(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    entries(path).filter(|entry| entry.is_file() && !has_extension(entry, "manifest")).collect()
}

pub fn written_at(path: &Path) -> Option<SystemTime> {
    parts(path).iter().filter_map(|part| fs::metadata(part).ok()?.modified().ok()).max()
}

/// Returns the release that originally wrote the RDB data at the start of a file or AOF directory.
fn writer(path: &Path) -> Option<Release> {
    parts(path).iter().find_map(|part| header::writer(part))
}

/// Returns the newest known release of the same product, or `release` itself if that is newer.
fn newest_like(release: &Release) -> Release {
    let known = releases::RELEASES.iter().filter(|known| known.store() == release.store());
    known.chain([release]).max_by_key(|known| (known.major(), known.minor())).unwrap_or(release).short()
}
