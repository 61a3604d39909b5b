//! `segue prepare`: makes the files of a data directory fit the server that is about to start.
//!
//! On a host, a file that can't be converted is set aside, because the node is known to be a replica. Here the server may be the
//! only copy of its data, so either every file fits afterwards or nothing changes.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    sync::Arc,
};

use indicatif::BinaryBytes;
use segue_core::{LossPolicy, Release, Verdict};
use segue_hosts::account::Account;
use segue_ops::{Error, Event, Progress};
use segue_redis::{
    aof::{self, Layout},
    releases::{self, StoreVersion},
};

use super::{
    ServerCommand,
    command::PROGRAMS,
    swap::Swap,
    writer::{self, Note},
};
use segue_family_redis::files::header;
use segue_family_redis::{
    convert::{self, Report},
    files::{ConfigFiles, DataFiles, fit_nodes},
    node::Build,
};

/// Size that is set aside for converted files, in percent of the originals. Older encodings are less compact.
const GROWTH_PERCENT: u64 = 125;

/// Options of `segue prepare`; its help describes them.
pub struct Options {
    pub dir: PathBuf,
    pub program: Option<PathBuf>,
    pub command: ServerCommand,
    pub loss: LossPolicy,
    pub modules: Option<Vec<String>>,
    /// Sentence that explains how to accept a loss where this process runs.
    pub how_to_accept: String,
}

/// A file or directory that is rewritten for the reader.
struct Conversion {
    old: PathBuf,
    new: PathBuf,
    /// The writer of its commands. A snapshot has none.
    from: Option<Release>,
}

struct Preparation<'a> {
    options: &'a Options,
    dir: &'a Path,
    files: DataFiles,
    reader: Release,
    note: Option<Note>,
    progress: &'a Progress,
}

/// Converts whatever the server could not load. Dropping the future leaves the directory unchanged.
///
/// # Errors
/// The server's release is unknown, a file is damaged, content would be lost, or there is not enough free space.
pub async fn run(options: &Options, progress: &Progress) -> Result<(), Error> {
    let dir = &options.dir.canonicalize().map_err(Error::cannot("open", &options.dir))?;
    if let Some(own) = options.command.text("dir").filter(|own| Path::new(own).is_absolute())
        && Path::new(&own).canonicalize().is_ok_and(|own| own != *dir)
    {
        return Err(Error::invalid(format_args!(
            "the server keeps its files in {own}, not in {}: specify that directory",
            dir.display()
        )));
    }
    let build = identify(options)?;
    let (reader, level) = (build.release().map_err(Error::failed)?, build.level().map_err(Error::failed)?);
    let kept = |originals: PathBuf| {
        progress(Event::Step(format!(
            "the originals are in {}; delete them once you no longer need them",
            originals.display()
        )));
    };
    Swap::recover(dir)?.map(kept);

    let files = DataFiles::found_in(dir, &options.command.settings);
    let preparation = Preparation { options, dir, files, reader, note: Note::read(dir), progress };
    let mut swap = Swap::new(dir);
    let conversions = preparation.conversions().await?;
    preparation.convert_all(&conversions, &mut swap).await?;
    preparation.fit_text_files(level, &mut swap)?;
    let Preparation { files, reader, note, .. } = &preparation;
    if swap.commit(reader)?.map(kept).is_none()
        && (!conversions.is_empty()
            || note.as_ref().map_or(!files.append_only(dir).is_empty(), |note| note.release != *reader))
        && let Err(error) = Note::write(dir, reader)
    {
        progress(Event::Warning(format!("cannot record the release in {}: {error}", dir.display())));
    }
    Ok(())
}

/// Runs the server's binary for its version: the one that the options or the command specify, or else the first in `PATH`.
fn identify(options: &Options) -> Result<Build, Error> {
    let identify = |program: &Path| Build::identify(program, None, &Account::own());
    match options.program.as_ref().or(options.command.program.as_ref()) {
        Some(program) => identify(program).map_err(|error| Error::invalid(format_args!("{error:#}"))),
        None => PROGRAMS.iter().find_map(|name| identify(name.as_ref()).ok()).ok_or_else(|| {
            Error::invalid(format_args!(
                "none of {} is in PATH: specify the server with --program",
                PROGRAMS.join(", ")
            ))
        }),
    }
}

impl Preparation<'_> {
    async fn conversions(&self) -> Result<Vec<Conversion>, Error> {
        let DataFiles { snapshot, append_file, appends, .. } = &self.files;
        let mut conversions = Vec::from_iter(self.log_conversion().await?);
        let of_snapshot = |new: &PathBuf| Conversion { old: snapshot.clone(), new: new.clone(), from: None };
        if bytes(&self.dir.join(snapshot)) > 0 {
            conversions.extend((!self.is_readable(&self.dir.join(snapshot))).then(|| of_snapshot(snapshot)));
            // A server that appends ignores the snapshot, and would start empty.
            if *appends && self.files.append_only(self.dir).is_empty() {
                conversions.push(of_snapshot(append_file));
            }
        }
        Ok(conversions)
    }

    /// Returns whether the reader is known to load the snapshot with which a file begins.
    fn is_readable(&self, file: &Path) -> bool {
        let noted = self.note.as_ref().filter(|note| note.covers(file)).map(|note| note.release.clone());
        header::writer(file)
            .into_iter()
            .chain(noted)
            .any(|writer| releases::reads_snapshots(&writer, &self.reader))
    }

    async fn log_conversion(&self) -> Result<Option<Conversion>, Error> {
        let (Self { dir, reader, files, .. }, DataFiles { append_file, append_dir, .. }) =
            (self, &self.files);
        let parts = files.append_only(dir);
        let has_dir = parts.iter().any(|part| part.extension() == Some(OsStr::new("manifest")));
        let is_merged = has_dir && aof::layout(reader) == Some(Layout::File);
        if is_merged && bytes(&dir.join(append_file)) > 0 {
            return Err(Error::failed(format_args!(
                "{} has both {} and {}, and {reader} would load only the first: move the outdated one away",
                dir.display(),
                append_file.display(),
                append_dir.display()
            )));
        }
        let old = if has_dir { append_dir } else { append_file };
        let parts: Vec<_> =
            parts.iter().filter(|part| part.starts_with(old)).map(|part| dir.join(part)).collect();
        let base = parts.iter().find_map(|part| Some((part, header::writer(part)?)));
        let is_same = |writer: &Release| releases::verdict(writer, reader) == Verdict::Same;
        let saver = files.has_fresh_snapshot(dir).then(|| dir.join(&files.snapshot));
        let saver = saver.filter(|file| !self.note.as_ref().is_some_and(|note| note.covers(file)));
        let last = saver
            .and_then(|file| header::writer(&file))
            .or(self.note.as_ref().map(|note| note.release.clone()));
        let is_base_readable =
            base.as_ref().is_none_or(|(file, _)| self.is_readable(file) || self.is_converted(file));
        // Without a record of the last writer, any release since that of the base may have appended commands.
        let suspect = writer::newest_like(base.as_ref().map_or(reader, |(_, writer)| writer));
        let from = match last {
            Some(last) if is_base_readable || !is_same(&last) => last,
            _ => suspect,
        };
        let new = if is_merged { append_file } else { old };
        let conversion = Conversion { old: old.clone(), new: new.clone(), from: Some(from.clone()) };
        if !is_merged && is_base_readable {
            let commands = parts.iter().filter(|part| part.extension() != Some(OsStr::new("manifest")));
            let commands =
                commands.filter(|part| bytes(part) > 0 && (!has_dir || header::writer(part).is_none()));
            let mut is_unchanged = true;
            for part in commands.filter(|_| !is_same(&from)) {
                let quiet: Progress = Arc::new(drop);
                let report = self.convert(part, "/dev/null".as_ref(), Some(&from), &quiet).await;
                is_unchanged &= report.is_ok_and(|report| !report.changed);
            }
            if is_unchanged {
                return Ok(None);
            }
        }
        Ok(Some(conversion))
    }

    /// Returns whether a file was converted for the reader and has only been appended to since. Its header is then the reader's,
    /// although it still identifies its first writer.
    fn is_converted(&self, file: &Path) -> bool {
        let is_prepared =
            self.note.as_ref().is_some_and(|note| releases::reads_snapshots(&note.release, &self.reader));
        is_prepared && header::is_for(file, &self.reader)
    }

    /// Stages the conversions, and fails unless their losses are accepted.
    async fn convert_all(&self, conversions: &[Conversion], swap: &mut Swap<'_>) -> Result<(), Error> {
        let Self { options, dir, reader, progress, .. } = self;
        if conversions.is_empty() {
            return Ok(());
        }
        let total_bytes: u64 = conversions.iter().map(|it| bytes(&dir.join(&it.old))).sum();
        check_space(dir, total_bytes.saturating_mul(GROWTH_PERCENT) / 100)?;
        let mut losses = String::new();
        for Conversion { old, new, from } in conversions {
            let input = dir.join(old);
            let size = BinaryBytes(bytes(&input));
            let renamed = if old == new { String::new() } else { format!(" to {}", new.display()) };
            progress(Event::Step(format!("converting {} ({size}){renamed} for {reader}", input.display())));
            let report = self.convert(&input, &swap.stage(new)?, from.as_ref(), progress).await;
            let report = report.map_err(|error| {
                let cause = match error {
                    Error::Aborted { cause, .. } => cause,
                    error => error.to_string(),
                };
                let input = input.display().to_string();
                let cause = cause
                    .strip_prefix("IN")
                    .map_or_else(|| format!("{input}: {cause}"), |rest| input.clone() + rest);
                Error::Aborted { cause, state: "nothing was changed" }
            })?;
            report.cut_off.iter().for_each(|_| {
                progress(Event::Warning(format!(
                    "dropped the incomplete last command of {}",
                    input.display()
                )))
            });
            losses.extend(report.losses.of_data().map(|loss| format!("\n  {}: {loss}", old.display())));
            if report.changed || old != new {
                let is_copy = from.is_none() && old != new;
                swap.replace(Some(old).filter(|_| !is_copy).map(|old| &**old), new);
            }
        }
        match options.loss {
            _ if losses.is_empty() => {}
            LossPolicy::Degrade => progress(Event::Warning(format!(
                "omitted what {reader} can't hold; docs/troubleshooting.md explains each kind of loss:{losses}"
            ))),
            LossPolicy::Refuse => {
                return Err(Error::failed(format_args!(
                    "{reader} can't hold some of the data in {}, so nothing was changed:{losses}\nTo keep it, return to the previous \
                     image. If you change those keys there, run BGREWRITEAOF afterwards on every server with an append-only file. {}",
                    dir.display(),
                    options.how_to_accept
                )));
            }
        }
        Ok(())
    }

    async fn convert(
        &self,
        input: &Path,
        output: &Path,
        from: Option<&Release>,
        progress: &Progress,
    ) -> Result<Report, Error> {
        let Self { options, reader, .. } = self;
        // The images of Redis 8 load their modules by themselves. A server that lacks one refuses to start, and loses nothing.
        let has_modules = options.command.settings.contains_key("loadmodule")
            || reader.store() == "redis" && reader.major() >= 8;
        let options = convert::Options {
            to: reader.clone(),
            from: from.cloned(),
            // This lists every loss instead of the first.
            loss: LossPolicy::Degrade,
            modules: options
                .modules
                .clone()
                .unwrap_or_else(|| Vec::from_iter(has_modules.then(|| "all".to_owned()))),
            databases: None,
            renamed: Vec::new(),
            input: input.to_owned(),
            output: output.to_owned(),
        };
        convert::run(&options, std::future::pending::<()>(), progress).await
    }

    /// Stages the text files that a newer server may have rewritten: `nodes.conf`, and config files inside the directory.
    fn fit_text_files(&self, level: StoreVersion, swap: &mut Swap<'_>) -> Result<(), Error> {
        let Self { options, dir, reader, files, progress, .. } = self;
        let nodes = dir.join(&files.nodes);
        let mut edited = Vec::new();
        if let Ok(text) = fs::read_to_string(&nodes) {
            edited.extend(
                Some(fit_nodes(&text, level)).filter(|new| *new != text).map(|new| (nodes, new.into_bytes())),
            );
        }
        let mut configs = Vec::from_iter(options.command.config.clone());
        configs
            .extend(configs.first().and_then(|config| ConfigFiles::read_acl(&config.path("aclfile")?).ok()));
        for mut config in configs.into_iter().filter(|config| config.main().starts_with(dir)) {
            for name in config.fit(level, &[]) {
                progress(Event::Warning(format!(
                    "{}: disabled {name}, which {reader} lacks",
                    config.main().display()
                )));
            }
            edited.extend(
                config.contents().filter(|file| file.2).map(|(path, content, _)| (path.to_owned(), content)),
            );
        }
        for (path, content) in edited {
            let Ok(name) = path.strip_prefix(dir) else { continue };
            let staged = swap.stage(name)?;
            let write = || {
                let (model, mut file) = (fs::metadata(&path)?, File::create(&staged)?);
                convert::copy_permissions(&file, &model, &path, progress).map_err(std::io::Error::other)?;
                file.write_all(&content).and_then(|()| file.sync_all())
            };
            write().map_err(Error::cannot("write", &staged))?;
            swap.replace(Some(name), name);
        }
        Ok(())
    }
}

fn check_space(dir: &Path, needed_bytes: u64) -> Result<(), Error> {
    let disk = rustix::fs::statvfs(dir).map_err(|error| Error::cannot("examine", dir)(error.into()))?;
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free_bytes >= needed_bytes {
        return Ok(());
    }
    Err(Error::failed(format_args!(
        "the conversion needs {} in {}, but only {} are free, so nothing was changed: enlarge the volume",
        BinaryBytes(needed_bytes),
        dir.display(),
        BinaryBytes(free_bytes)
    )))
}

/// Returns the size of a file, or of the files in a directory.
fn bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => {
            entries.flatten().filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
        }
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
