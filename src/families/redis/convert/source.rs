//! Opens the input of a conversion: a file, stdin or an AOF directory.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io::{self, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use segue_ops::Error;
use segue_redis::aof::Manifest;

/// The input of a conversion: a single file, or the files of an AOF directory in load order.
pub(super) struct Source {
    pub parts: Vec<Part>,
    /// Total size of all parts, if known.
    pub bytes: Option<u64>,
    pub directory: Option<Directory>,
}

pub(super) struct Part {
    /// The name used in messages. For a file in an AOF directory, it is the directory's name followed by `/<file name>`.
    pub name: String,
    pub reader: Box<dyn Read + Send>,
    pub path: PathBuf,
    /// The file's metadata, if it is a regular file.
    pub metadata: Option<Metadata>,
}

/// An AOF directory. The source's parts are the files listed in its manifest, in the same order.
pub(super) struct Directory {
    pub metadata: Metadata,
    pub manifest: Manifest,
    pub manifest_name: OsString,
    pub manifest_metadata: Metadata,
}

impl Source {
    /// Opens a file, an AOF directory, or stdin for `-`. Messages refer to it as `shown_as`.
    pub(super) fn open(path: &Path, shown_as: &str) -> Result<Self, Error> {
        if path == Path::new("-") {
            return Ok(Self::from_reader(path, shown_as, Box::new(io::stdin()), None));
        }
        let file = File::open(path).map_err(Error::cannot("read", path))?;
        let metadata = file.metadata().map_err(Error::cannot("read", path))?;
        if metadata.is_dir() {
            return Self::from_directory(path, shown_as, metadata, &manifest_path(path)?);
        }
        Ok(Self::from_reader(path, shown_as, Box::new(file), Some(metadata).filter(Metadata::is_file)))
    }

    /// Like [`Self::open`], but if a directory holds several AOFs, opens the one whose `appendfilename` is `name`.
    pub(super) fn open_log(path: &Path, name: &Path) -> Result<Self, Error> {
        let manifest = path.join(format!("{}.manifest", name.display()));
        let shown_as = &*path.to_string_lossy();
        match fs::metadata(path) {
            Ok(metadata) if manifest.is_file() => Self::from_directory(path, shown_as, metadata, &manifest),
            _ => Self::open(path, shown_as),
        }
    }

    fn from_reader(
        path: &Path,
        shown_as: &str,
        reader: Box<dyn Read + Send>,
        metadata: Option<Metadata>,
    ) -> Self {
        let bytes = metadata.as_ref().map(Metadata::len);
        let part = Part { name: shown_as.to_owned(), reader, path: path.to_owned(), metadata };
        Self { parts: vec![part], bytes, directory: None }
    }

    /// Opens all files of an AOF directory up front, because a running server may delete them after an AOF rewrite.
    fn from_directory(
        path: &Path,
        shown_as: &str,
        metadata: Metadata,
        manifest_path: &Path,
    ) -> Result<Self, Error> {
        let (file, manifest_metadata) = open_file(manifest_path)?;
        let mut text = Vec::new();
        let read = file.take(Manifest::BYTES_MAX as u64 + 1).read_to_end(&mut text);
        read.map_err(Error::cannot("read", manifest_path))?;
        let manifest = Manifest::parse(&text)
            .map_err(|fault| Error::failed(format_args!("{}: {fault}", manifest_path.display())))?;
        let mut parts = Vec::new();
        let mut bytes = 0u64;
        for file in manifest.loaded() {
            let name = OsStr::from_bytes(&file.name);
            let path = path.join(name);
            let (reader, metadata) = open_file(&path)?;
            bytes = bytes.saturating_add(metadata.len());
            let name = format!("{shown_as}/{}", name.display());
            parts.push(Part { name, reader: Box::new(reader), path, metadata: Some(metadata) });
        }
        let manifest_name = manifest_path.file_name().unwrap_or_default().to_owned();
        let directory = Some(Directory { metadata, manifest, manifest_name, manifest_metadata });
        Ok(Self { parts, bytes: Some(bytes), directory })
    }
}

fn open_file(path: &Path) -> Result<(File, Metadata), Error> {
    let opened = File::open(path).and_then(|file| file.metadata().map(|metadata| (file, metadata)));
    opened.map_err(Error::cannot("read", path))
}

/// Finds the manifest in an AOF directory. Ignores `temp-…` files, which a server leaves behind if it stops while writing a
/// manifest.
fn manifest_path(directory: &Path) -> Result<PathBuf, Error> {
    let mut found = None;
    for entry in fs::read_dir(directory).map_err(Error::cannot("read", directory))? {
        let entry = entry.map_err(Error::cannot("read", directory))?;
        let name = entry.file_name();
        let is_manifest = name.as_bytes().ends_with(b".manifest") && !name.as_bytes().starts_with(b"temp-");
        if is_manifest && found.replace(entry.path()).is_some() {
            return Err(Error::invalid(format_args!(
                "{} has more than one AOF manifest; keep the one that the server uses",
                directory.display()
            )));
        }
    }
    found.ok_or_else(|| {
        let directory = directory.display();
        Error::invalid(format_args!(
            "{directory} is a directory without an AOF manifest; name the server's AOF directory (appenddirname), such as \
             {directory}/appendonlydir"
        ))
    })
}
