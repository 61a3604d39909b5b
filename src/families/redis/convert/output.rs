//! Writes the output of a conversion atomically.

use std::{
    ffi::OsStr,
    fs::{self, File, Metadata, OpenOptions, Permissions},
    io::{self, Write},
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt, fchown},
    },
    path::{Path, PathBuf},
};

use segue_ops::{Error, Event, Progress};
use tempfile::{TempDir, TempPath};

use super::{
    Cause,
    source::{Directory, Part},
};

/// The destination of a conversion. Regular files and directories are written under a temporary name next to the final path, and
/// renamed by [`Output::commit`]. Dropping an uncommitted output deletes them.
pub(super) enum Output {
    /// Stdout or a non-regular file such as a pipe. Writes to it can't be undone.
    Stream,
    File {
        temporary: TempPath,
        file: File,
        path: PathBuf,
    },
    Directory {
        temporary: TempDir,
        files: Vec<File>,
        model: Metadata,
        path: PathBuf,
    },
}

/// A writer for one output file. Several input files (parts), such as those of an AOF directory, may be written to it in
/// sequence.
pub(super) struct Sink {
    writer: Box<dyn Write + Send>,
    /// A second handle to the file, used for truncation. `None` for a stream.
    file: Option<File>,
    /// Number of bytes written for the input files that have been fully converted.
    ended_bytes: u64,
    /// Number of bytes written so far for the input file that is being converted.
    part_bytes: u64,
}

impl Output {
    /// Creates the output at `path`, where `-` means stdout. The new file inherits the owner and permissions of the file that it
    /// replaces, or else those of `input`, so that a server running as another user can load it.
    pub(super) fn create(
        path: &Path,
        input: Option<&Metadata>,
        progress: &Progress,
    ) -> Result<(Self, Sink), Error> {
        if path == Path::new("-") {
            return Ok((Self::Stream, Sink::new(Box::new(io::stdout()), None)));
        }
        let unwritable = Error::cannot("write", path);
        let existing = match fs::metadata(path) {
            Ok(metadata) => Some(metadata),
            Err(e) if e.kind() == io::ErrorKind::NotFound => None,
            Err(e) => return Err(unwritable(e)),
        };
        if existing.as_ref().is_some_and(|metadata| !metadata.is_file()) {
            let file = OpenOptions::new().write(true).open(path).map_err(unwritable)?;
            return Ok((Self::Stream, Sink::new(Box::new(file), None)));
        }
        // Symbolic links are resolved, because renaming over a link would replace the link.
        let target =
            if existing.is_some() { path.canonicalize().map_err(unwritable)? } else { path.to_owned() };
        let model = existing.as_ref().or(input);
        let temporary = tempfile::Builder::new()
            .prefix(TEMPORARY_PREFIX)
            .permissions(Permissions::from_mode(model.map_or(0o666, Metadata::mode) & 0o777))
            .tempfile_in(directory_of(&target))
            .map_err(unwritable)?;
        let (file, temporary) = temporary.into_parts();
        if let Some(model) = model {
            copy_permissions(&file, model, path, progress)?;
        }
        let sink = Sink::to(&file).map_err(unwritable)?;
        Ok((Self::File { temporary, file, path: target }, sink))
    }

    /// Creates an output directory with the same file names and manifest as `directory`. Refuses to replace an existing
    /// directory, which may hold the only complete AOF.
    pub(super) fn create_directory(
        path: &Path,
        directory: &Directory,
        parts: &[Part],
        progress: &Progress,
    ) -> Result<(Self, Vec<Sink>), Error> {
        let unwritable = Error::cannot("write", path);
        if fs::symlink_metadata(path).is_ok() {
            return Err(Error::failed(format_args!(
                "cannot write {}: it exists already, and an AOF directory is never replaced; name a new one",
                path.display()
            )));
        }
        let temporary = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempdir_in(directory_of(path));
        let temporary = temporary.map_err(unwritable)?;
        let create = |name: &OsStr, model: Option<&Metadata>| -> Result<File, Error> {
            let file = File::create_new(temporary.path().join(name)).map_err(unwritable)?;
            model.map_or(Ok(()), |model| copy_permissions(&file, model, path, progress))?;
            Ok(file)
        };
        let mut files = Vec::new();
        let mut sinks = Vec::new();
        for (file, part) in directory.manifest.loaded().zip(parts) {
            let file = create(OsStr::from_bytes(&file.name), part.metadata.as_ref())?;
            sinks.push(Sink::to(&file).map_err(unwritable)?);
            files.push(file);
        }
        let mut manifest = create(&directory.manifest_name, Some(&directory.manifest_metadata))?;
        manifest.write_all(directory.manifest.text().as_bytes()).map_err(unwritable)?;
        files.push(manifest);
        let model = directory.metadata.clone();
        let path = path.to_owned();
        Ok((Self::Directory { temporary, files, model, path }, sinks))
    }

    /// Describes what a failed conversion leaves behind.
    pub(super) const fn state_after_failure(&self) -> &'static str {
        match self {
            Self::Stream => "OUT is incomplete",
            Self::File { .. } | Self::Directory { .. } => "OUT is unchanged",
        }
    }

    /// Syncs the finished output to disk and renames it to its final path.
    pub(super) fn commit(self, progress: &Progress) -> Result<(), Error> {
        match self {
            Self::Stream => Ok(()),
            Self::File { temporary, file, path } => {
                let unwritable = Error::cannot("write", &path);
                file.sync_all().map_err(unwritable)?;
                temporary.persist(&path).map_err(|e| unwritable(e.error))?;
                sync_directory(directory_of(&path)).map_err(unwritable)
            }
            Self::Directory { mut temporary, files, model, path } => {
                let unwritable = Error::cannot("write", &path);
                files.iter().try_for_each(File::sync_all).map_err(unwritable)?;
                let directory = File::open(temporary.path()).map_err(unwritable)?;
                copy_permissions(&directory, &model, &path, progress)?;
                directory.sync_all().map_err(unwritable)?;
                // If something was created at the path meanwhile, only an empty directory is replaced.
                fs::rename(temporary.path(), &path).map_err(unwritable)?;
                temporary.disable_cleanup(true);
                sync_directory(directory_of(&path)).map_err(unwritable)
            }
        }
    }
}

const TEMPORARY_PREFIX: &str = ".segue-convert-";

impl Sink {
    fn to(file: &File) -> io::Result<Self> {
        Ok(Self::new(Box::new(file.try_clone()?), Some(file.try_clone()?)))
    }

    fn new(writer: Box<dyn Write + Send>, file: Option<File>) -> Self {
        Self { writer, file, ended_bytes: 0, part_bytes: 0 }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Cause> {
        self.part_bytes = self.part_bytes.saturating_add(bytes.len() as u64);
        self.writer.write_all(bytes).map_err(Cause::Output)
    }

    /// Truncates the output of the current input file to `part_bytes`. No further input file may follow.
    pub(super) fn truncate(&mut self, part_bytes: u64) -> Result<(), Cause> {
        if part_bytes == self.part_bytes {
            return Ok(());
        }
        self.part_bytes = part_bytes;
        let truncated = match &self.file {
            Some(file) => file.set_len(self.ended_bytes.saturating_add(part_bytes)),
            None => Err(io::Error::other(
                "IN ends in an incomplete command, part of which was already written and can't be taken back",
            )),
        };
        truncated.map_err(Cause::Output)
    }

    /// Finishes the output of the current input file, and returns its length in bytes.
    pub(super) fn end_part(&mut self) -> Result<u64, Cause> {
        let ended = std::mem::take(&mut self.part_bytes);
        self.ended_bytes = self.ended_bytes.saturating_add(ended);
        self.writer.flush().map_err(Cause::Output)?;
        Ok(ended)
    }
}

/// Copies the permissions in `model` to `file`, and also the owner if this process is allowed to change it.
pub fn copy_permissions(
    file: &File,
    model: &Metadata,
    path: &Path,
    progress: &Progress,
) -> Result<(), Error> {
    let current = file.metadata().map_err(Error::failed)?;
    let same_owner = (current.uid(), current.gid()) == (model.uid(), model.gid());
    // The owner can read the file whatever its group is.
    if !same_owner
        && fchown(file, Some(model.uid()), Some(model.gid())).is_err()
        && current.uid() != model.uid()
    {
        let path = path.display();
        let uid = model.uid();
        let gid = model.gid();
        progress(Event::Warning(format!(
            "cannot give {path} to user {uid} and group {gid}: not permitted; check that the server can read it"
        )));
    }
    // After the owner, because a change of owner may clear permission bits. The umask has cleared some, too.
    file.set_permissions(Permissions::from_mode(model.mode() & 0o777)).map_err(Error::failed)
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Returns the directory of a file. The parent of a bare file name is an empty path, which system calls reject.
fn directory_of(file: &Path) -> &Path {
    match file.parent() {
        Some(directory) if directory != Path::new("") => directory,
        _ => Path::new("."),
    }
}
