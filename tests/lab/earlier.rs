//! Builds `segue` from an earlier commit in the git history, for tests that mix sidecars of two releases.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::{cache, cargo::cargo, stores::remove_folder, workspace};

/// A released version of Segue. Its compatibility samples are in `tests/compat/format-<level>`.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    pub commit: &'static str,
    pub format_level: u32,
}

pub const FORMAT_1: Release = Release { commit: "b21428e", format_level: 1 };
pub const FORMAT_8: Release = Release { commit: "eda57d5", format_level: 8 };
pub const FORMAT_9: Release = Release { commit: "4e9183c9", format_level: 9 };
pub const FORMAT_10: Release = Release { commit: "595baa7e", format_level: 10 };
pub const FORMAT_11: Release = Release { commit: "843f6dcc", format_level: 11 };
pub const FORMAT_12: Release = Release { commit: "39676a02", format_level: 12 };
pub const RELEASES: [Release; 6] = [FORMAT_1, FORMAT_8, FORMAT_9, FORMAT_10, FORMAT_11, FORMAT_12];

impl Release {
    /// Returns the path of the release's binary, like [`segue`].
    pub fn binary(self) -> Result<&'static str> {
        Ok(segue(self.commit)?.to_str().context("the path is not UTF-8")?.to_owned().leak())
    }
}

/// Returns whether the commit is in the git history. It won't be in a source archive or a shallow clone.
fn is_known(commit: &str) -> bool {
    let mut git = git();
    git.args(["cat-file", "-e", &format!("{commit}^{{commit}}")]);
    git.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

/// Returns the path of the commit's `segue` binary, building it if necessary. Blocks while another process is building it.
///
/// # Errors
/// The commit isn't in the git history, or fails to build.
pub fn segue(commit: &str) -> Result<PathBuf> {
    let folder = cache().join("earlier").join(commit);
    let program = folder.join("segue");
    if program.is_file() {
        return Ok(program);
    }
    ensure!(
        is_known(commit),
        "cannot build the segue of commit {commit}: the git history of {} does not contain it; complete a shallow clone \
         with `git fetch --unshallow`, and replace an unpacked archive by a clone",
        workspace().display()
    );
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.with_file_name(".lock"))?;
    lock.lock().with_context(|| format!("cannot lock {}", folder.display()))?;
    if !program.is_file() {
        build(commit, &program)?;
    }
    Ok(program)
}

/// Builds the binary and moves it into place as the last step, so that an interrupted build isn't mistaken for a finished one.
fn build(commit: &str, program: &Path) -> Result<()> {
    // The releases share a target directory, so their common dependencies are compiled once.
    let target = workspace().join("target/earlier/build");
    let source = target.with_file_name("source");
    remove_folder(&source)?;
    fs::create_dir_all(&source)?;
    unpack(commit, &source).with_context(|| format!("cannot unpack commit {commit}"))?;
    simplify_profile(&source.join("Cargo.toml"))?;
    let mut build = cargo();
    build
        .current_dir(&source)
        .args(["build", "--quiet", "--locked", "--bin", "segue", "--target-dir"])
        .arg(&target);
    build.env("CARGO_INCREMENTAL", "0");
    let status = build.status().context("cannot run cargo")?;
    ensure!(status.success(), "commit {commit} does not build in {}: {status}", source.display());
    let built = program.with_extension("new");
    fs::copy(target.join("debug/segue"), &built)?;
    fs::rename(&built, program)?;
    remove_folder(&source)
}

/// Turns off optimization, which would take longer than the few tests that use the binary, and debug information.
fn simplify_profile(manifest: &Path) -> Result<()> {
    let mut tables: toml::Table = fs::read_to_string(manifest)?.parse()?;
    tables.insert("profile".to_owned(), toml::toml! { dev = { debug = 0, strip = true } }.into());
    Ok(fs::write(manifest, tables.to_string())?)
}

fn unpack(commit: &str, source: &Path) -> Result<()> {
    let mut archive =
        git().args(["archive", commit]).stdout(Stdio::piped()).spawn().context("cannot run git")?;
    let content = archive.stdout.take().context("no standard output of git")?;
    // With the times of the commit, cargo would mistake the files for those of the release that it built last.
    let unpacked = Command::new("tar").args(["-x", "--touch"]).current_dir(source).stdin(content).status();
    let archived = archive.wait()?;
    match unpacked.context("cannot run tar")? {
        status if status.success() && archived.success() => Ok(()),
        status => bail!("git archive: {archived}; tar x: {status}"),
    }
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.arg("-C").arg(workspace());
    git
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_missing_commit_and_a_remedy() {
        let error = segue("0000000").unwrap_err().to_string();
        assert!(error.contains("commit 0000000") && error.contains("git fetch --unshallow"), "{error}");
        assert!(!cache().join("earlier/0000000").exists());
    }
}
