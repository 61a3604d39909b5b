//! Detects which module data types a server lacks, by searching its module binaries for the type names.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

const CHUNK_BYTES: u64 = 1 << 20;
/// The fixed length of a module type name.
const TYPE_NAME_BYTES: usize = 9;

/// The module directories of the Redis, Redis Stack, Valkey and Bitnami images.
const IMAGE_DIRS: [&str; 6] = [
    "/usr/local/lib/redis/modules",
    "/usr/lib/redis/modules",
    "/opt/redis-stack/lib",
    "/usr/lib/valkey",
    "/opt/bitnami/redis/lib/redis/modules",
    "/opt/bitnami/valkey/modules",
];

/// Returns the modules that a start script of this image might load.
pub fn of_image() -> impl Iterator<Item = PathBuf> {
    let entries = IMAGE_DIRS.into_iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "so"))
}

/// Returns the `types` whose names appear in none of the `modules`. An unreadable module is assumed to provide all of them.
pub fn lacking(mut types: Vec<String>, modules: &[PathBuf]) -> Vec<String> {
    for module in modules {
        if remove_contained(&mut types, module).is_err() {
            return Vec::new();
        }
    }
    types
}

#[must_use]
pub fn include_redis_json(modules: &[PathBuf]) -> bool {
    lacking(vec!["RedisJSON".to_owned()], modules).is_empty()
}

fn remove_contained(types: &mut Vec<String>, module: &Path) -> io::Result<()> {
    let mut file = File::open(module)?;
    let mut window = Vec::new();
    while !types.is_empty() && file.by_ref().take(CHUNK_BYTES).read_to_end(&mut window)? > 0 {
        types.retain(|name| memchr::memmem::find(&window, name.as_bytes()).is_none());
        window.drain(..window.len().saturating_sub(TYPE_NAME_BYTES));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_across_two_chunks_and_an_unreadable_module_may_have_any() {
        let dir = tempfile::tempdir().unwrap();
        let module = dir.path().join("json.so");
        std::fs::write(&module, [&*vec![0; CHUNK_BYTES as usize - 4], b"ReJSON-RL"].concat()).unwrap();
        let types = || vec!["ReJSON-RL".to_owned(), "ft_index0".to_owned()];
        assert_eq!(lacking(types(), &[]), types());
        assert_eq!(lacking(types(), &[module]), ["ft_index0"]);
        assert!(lacking(types(), &[dir.path().join("missing.so")]).is_empty());
    }
}
