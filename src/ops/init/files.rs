//! Creates files and directories with the correct permissions from the start.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

pub fn replace(file: &Path, text: &str, mode: u32) -> io::Result<()> {
    let new = file.with_extension("new");
    segue_base::atomic_file::remove(&new)?;
    write_new(&new, text, mode)?;
    fs::rename(new, file)
}

pub fn create_directory(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Creates a file with the given mode and writes `text` to it. Fails if the file already exists.
pub fn write_new(file: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut created = fs::File::options().write(true).create_new(true).mode(mode).open(file)?;
    created.write_all(text.as_bytes())
}
