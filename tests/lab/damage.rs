//! Corrupts files the way a failing disk or a host crash might.

use std::{fs, path::Path};

use anyhow::{Context, Result};

pub type Damage = fn(&mut Vec<u8>);

/// The ways to corrupt a file: truncate it to half its size, fill it with zeros, or flip a bit in every byte.
pub const DAMAGES: [Damage; 3] = [
    |content| content.truncate(content.len() / 2),
    |content| content.fill(0),
    |content| content.iter_mut().for_each(|byte| *byte ^= 1),
];

/// Corrupts every file in a directory, recursively.
///
/// # Errors
/// A file can't be read or written.
pub fn damage_all(folder: &Path, damage: Damage) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let (kind, path) = (entry.file_type()?, entry.path());
        if kind.is_dir() {
            damage_all(&path, damage)?;
        } else if kind.is_file() {
            damage_file(&path, damage)?;
        }
    }
    Ok(())
}

/// # Errors
/// The file can't be read or written.
pub fn damage_file(file: &Path, damage: Damage) -> Result<()> {
    let mut content = fs::read(file).with_context(|| file.display().to_string())?;
    damage(&mut content);
    Ok(fs::write(file, content)?)
}
