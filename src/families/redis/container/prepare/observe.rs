//! Inspects the server that is about to start, and the files in its data directory.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::SystemTime,
};

use segue_core::{LossPolicy, Release};
use segue_family_redis::{
    convert::{Inspection, Inspector},
    files::{ConfigFiles, DataFiles, header, path_of},
    node::Build,
};
use segue_hosts::account::Account;
use segue_ops::{Error, Event, Progress};
use segue_redis::{
    aof,
    rdb::Content,
    releases::{self, StoreVersion},
};

use super::{
    Options, Start,
    decide::{DataFile, Fit, Knowledge, Server, Volume},
    modules,
};
use crate::{ServerCommand, command::PROGRAMS};

/// Command-line options that make the server run without loading any data.
const WITHOUT_DATA: [&str; 7] = ["sentinel", "version", "v", "help", "h", "test-memory", "check-system"];

const BASE: &str = ".base.rdb";
const FIRST_BASE: &str = ".1.base.rdb";

/// The server that is about to start.
pub(super) struct Target {
    pub release: Release,
    pub level: StoreVersion,
    pub server: Server,
    /// The server's data directory.
    pub dir: PathBuf,
    /// The `rename-command` pairs: each command and its new name.
    pub renamed: Vec<(String, String)>,
    pub command: ServerCommand,
    modules: Modules,
    /// Whether to drop keys whose type belongs to a module that the server lacks. If they are kept, the server fails to start, as
    /// it would without Segue.
    drops_module_keys: bool,
}

enum Modules {
    /// The module files found in the container's command or image. A start script may load others, so this list is only used if a
    /// data file needs converting anyway.
    Guessed(Vec<PathBuf>),
    /// The operator listed the modules with `--modules`.
    Listed,
    Files(Vec<PathBuf>),
}

/// The inode, size and modification time of each data file.
pub(super) type Fingerprint = Vec<(u64, u64, Option<SystemTime>)>;

impl Target {
    /// Inspects the server described by `options`. Returns `None` if the command doesn't start a data server, as with `--version`
    /// or `--sentinel`.
    pub fn observe(options: &Options, progress: &Progress) -> Result<Option<Self>, Error> {
        let command = ServerCommand::parse_with_script(&options.command, &options.working_dir);
        if WITHOUT_DATA.iter().any(|option| command.settings.contains_key(*option)) {
            return Ok(None);
        }
        let knowledge = match options.start {
            Start::Direct if !command.is_incomplete => Knowledge::Exact,
            _ if command.program.is_some() => Knowledge::Partial,
            _ => Knowledge::Hidden,
        };
        let dir = data_dir(options, &command, knowledge, progress)?;
        let build = identify(options.program.as_ref().or(command.program.as_ref()))?;
        let release = build.release().map_err(Error::failed)?;
        let level = build.level().map_err(Error::failed)?;
        let layout = aof::layout(&release)
            .ok_or_else(|| Error::failed(format_args!("Segue doesn't know {release}")))?;

        let appends = command.flag("appendonly").or((knowledge == Knowledge::Exact).then_some(false));
        let saves = command.all("save").last().is_none_or(|points| !points.concat().is_empty());
        let is_replica =
            command.text("replicaof").is_some_and(|master| !master.eq_ignore_ascii_case("no one"));
        let relies_on_files = (saves || appends == Some(true)) && !is_replica;
        let server = Server { layout, knowledge, appends, relies_on_files };

        let loaded = command.all("loadmodule").filter_map(|arguments| arguments.first());
        let loaded: Vec<_> = loaded.map(|file| dir.join(path_of(file))).collect();
        let modules = match knowledge {
            _ if options.modules.is_some() => Modules::Listed,
            Knowledge::Exact => Modules::Files(loaded),
            Knowledge::Partial | Knowledge::Hidden => {
                Modules::Guessed(loaded.into_iter().chain(modules::of_image()).collect())
            }
        };
        let renamed = renamed_commands(&command);
        let drops_module_keys =
            options.loss == LossPolicy::Degrade && !matches!(modules, Modules::Guessed(_));
        Ok(Some(Self { release, level, server, dir, renamed, command, modules, drops_module_keys }))
    }

    pub fn config(&self) -> Option<&ConfigFiles> {
        self.command.config.as_ref()
    }

    /// Returns whether the module list is only a guess, so that the server might load modules that Segue hasn't found.
    pub fn has_guessed_modules(&self) -> bool {
        matches!(self.modules, Modules::Guessed(_))
    }

    /// Returns the names of the server's data files. If its command line isn't fully known, unspecified names are inferred from
    /// the directory's contents.
    pub fn files(&self) -> DataFiles {
        match self.server.knowledge {
            Knowledge::Exact => DataFiles::of(&self.command.settings),
            Knowledge::Partial | Knowledge::Hidden => DataFiles::found_in(&self.dir, &self.command.settings),
        }
    }

    /// Returns the paths of the data files that a running server writes to.
    pub fn paths(&self) -> Vec<PathBuf> {
        let files = self.files();
        let mut names = files.append_only(&self.dir);
        names.extend([files.snapshot, files.nodes]);
        names.sort();
        names.into_iter().map(|name| self.dir.join(name)).collect()
    }

    pub fn fingerprint(&self) -> Fingerprint {
        let files = self.paths().into_iter().filter_map(|path| fs::metadata(path).ok());
        files.map(|file| (file.ino(), file.len(), file.modified().ok())).collect()
    }

    pub fn volume(&self) -> Volume {
        let files = self.files();
        let mut volume = Volume { log_name: files.append_file.clone(), ..Volume::default() };
        let manifest =
            self.dir.join(&files.append_dir).join(format!("{}.manifest", files.append_file.display()));
        let is_file = |name: &&PathBuf| self.dir.join(name).is_file();
        volume.snapshot = Some(&files.snapshot).filter(is_file).and_then(|name| self.data_file(name));
        volume.log_file = Some(&files.append_file).filter(is_file).and_then(|name| self.data_file(name));
        volume.log_directory =
            Some(&files.append_dir).filter(|_| manifest.is_file()).and_then(|name| self.data_file(name));

        let own = [&volume.snapshot, &volume.log_file, &volume.log_directory];
        let is_own = |name: &PathBuf| own.iter().copied().flatten().any(|file| file.name == *name);
        let others = entries(&self.dir).filter(|path| looks_like_data(path));
        let others =
            others.filter_map(|path| path.file_name().map(PathBuf::from)).filter(|name| !is_own(name));
        volume.others = others.filter_map(|name| self.data_file(&name)).collect();
        volume
    }

    fn data_file(&self, name: &Path) -> Option<DataFile> {
        let Inspection { content, error } = self.inspect(name, |content| content.has_data);
        let path = self.dir.join(name);
        let has_data = content.has_data || error.is_some();
        let is_log = name != self.files().snapshot && (path.is_dir() || has_extension(&path, "aof"));
        // A server creates the first base when it starts, whatever the other files have.
        let mut saved = parts(&path).into_iter().filter(|part| !part.to_string_lossy().ends_with(FIRST_BASE));
        let saved_at_s = saved.find_map(|part| header::saved_at_s(&part)).filter(|_| !is_log || !has_data);
        Some(DataFile { name: name.to_owned(), written_at: written_at(&path)?, saved_at_s, has_data })
    }

    /// Determines whether the server can load `file`, reading only as much of it as necessary.
    pub fn judge(&self, file: &DataFile) -> Fit {
        let Inspection { content, error } = self.inspect(&file.name, |content| content.is_changed);
        let is_known = releases::is_known(&self.release);
        let lacks_module = || match &self.modules {
            Modules::Files(files) => {
                !modules::lacking(content.module_types.iter().cloned().collect(), files).is_empty()
            }
            Modules::Listed => !content.module_types.is_empty(),
            Modules::Guessed(_) => false,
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
            None => Fit::Loadable,
        }
    }

    /// Returns the module types that a conversion must drop. Common module types are always checked, because they may appear past
    /// the part of the file that was inspected.
    fn lacking_types(&self, content: &Content) -> Vec<String> {
        let (Modules::Files(files) | Modules::Guessed(files)) = &self.modules else { return Vec::new() };
        let widespread = segue_redis::widespread_types().map(str::to_owned);
        modules::lacking(content.module_types.iter().cloned().chain(widespread).collect(), files)
    }

    fn inspect(&self, name: &Path, is_enough: fn(&Content) -> bool) -> Inspection {
        let files = self.files();
        let snapshot = self.dir.join(&files.snapshot);
        let skips_keys_of = |part: &Path| {
            let is_snapshot = part == snapshot || part.to_string_lossy().ends_with(BASE);
            is_snapshot && !self.drops_module_keys && self.reads_writer_of(part)
        };
        let inspector = Inspector {
            from: &self.source_release(name),
            to: &self.release,
            renamed: &self.renamed,
            log_name: &files.append_file,
            is_enough,
            skips_keys_of: &skips_keys_of,
        };
        inspector.inspect(&self.dir.join(name))
    }

    /// Returns whether the server supports every data type of the release that originally saved the snapshot at `path`. The
    /// snapshot's RDB version is checked separately, because a conversion changes the RDB version but not the recorded release.
    fn reads_writer_of(&self, path: &Path) -> bool {
        writer(path).is_some_and(|writer| releases::reads_snapshots(&writer, &self.release))
    }

    /// Returns the release to assume when parsing a file. A snapshot records the release that wrote it, but any later release may
    /// have appended commands to an AOF, so the newest one is assumed there.
    pub fn source_release(&self, name: &Path) -> Release {
        match writer(&self.dir.join(name)) {
            Some(writer) if name == self.files().snapshot => writer,
            writer => newest_like(writer.as_ref().unwrap_or(&self.release)),
        }
    }
}

/// Returns the data directory that the server will use, as far as this can be determined from its command line.
fn data_dir(
    options: &Options,
    command: &ServerCommand,
    knowledge: Knowledge,
    progress: &Progress,
) -> Result<PathBuf, Error> {
    let own = if knowledge == Knowledge::Exact { &command.dir } else { command.data_dir(&options.dir) };
    let dir = own.canonicalize().map_err(Error::cannot("open", own))?;
    if !options.dir.canonicalize().is_ok_and(|given| dir.starts_with(given)) {
        let own = dir.display();
        let given = options.dir.display();
        progress(Event::Warning(format!("the server keeps its files in {own}, not in {given}")));
    }
    Ok(dir)
}

/// Runs the server binary to get its version. Without a `specified` binary, the first one found in `PATH` is used.
fn identify(specified: Option<&PathBuf>) -> Result<Build, Error> {
    let identify = |program: &Path| Build::identify(program, None, &Account::own());
    match specified {
        Some(program) => identify(program).map_err(|error| Error::invalid(format_args!("{error:#}"))),
        None => PROGRAMS.iter().find_map(|name| identify(name.as_ref()).ok()).ok_or_else(|| {
            Error::invalid(format_args!(
                "none of {} is in PATH: specify the server with --program",
                PROGRAMS.join(", ")
            ))
        }),
    }
}

fn renamed_commands(command: &ServerCommand) -> Vec<(String, String)> {
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let pairs = command.all("rename-command").filter_map(|arguments| match arguments {
        [original, new] if !new.is_empty() => Some((text(original), text(new))),
        _ => None,
    });
    pairs.collect()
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
pub(super) fn parts(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    entries(path).filter(|entry| entry.is_file() && !has_extension(entry, "manifest")).collect()
}

pub(super) fn written_at(path: &Path) -> Option<SystemTime> {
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
