//! The directory layout of a fetched server, and the wrapper scripts that run its binaries.
//!
//! ```text
//! <stores>/redis-8.0.2/
//!   VERSION              the version and the source, a line each; exists only if the server is complete
//!   bin/redis-server     wrapper script that runs the server with the libraries below root/
//!   bin/redis-cli        if the source has one
//!   bin/redis-check-rdb
//!   bin/redis-check-aof  created on first use
//!   root/                the unpacked files: programs in usr/bin, libraries, and modules in modules
//! ```
//!
//! The directory is assembled and tested in a staging area, and moved into place as the last step. It remains relocatable.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail};

use super::name::{Family, Version};
use super::step;

/// Name of the module directory under `root`.
pub const MODULE_FOLDER: &str = "modules";
/// Libraries that modules need but that servers from newer Debian suites don't include.
const MODULE_LIBRARIES: [&str; 2] = ["libcrypto.so.1.1", "libssl.so.1.1"];

/// A fetched server, ready to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    pub family: Family,
    pub version: Version,
    pub folder: PathBuf,
    pub server: PathBuf,
    /// Path of the command-line client, or `None` if the source only provides the server.
    pub cli: Option<PathBuf>,
    pub check_rdb: PathBuf,
}

impl Store {
    /// Returns the server's name with its exact version, such as `redis-8.0.2`.
    #[must_use]
    pub fn name(&self) -> String {
        folder_name(self.family, self.version)
    }

    /// Returns the given server version from the directory `stores`, if it has been fetched completely.
    #[must_use]
    pub fn at(stores: &Path, family: Family, version: Version) -> Option<Self> {
        let folder = stores.join(folder_name(family, version));
        folder.join("VERSION").is_file().then(|| Self::in_folder(folder, family, version))
    }

    /// Returns the path of the server's `check-aof` tool, creating its wrapper script on first use.
    ///
    /// # Errors
    /// The server's directory isn't writable.
    pub fn check_aof(&self) -> Result<PathBuf> {
        let name = format!("{}-check-aof", self.family);
        let wrapper = self.folder.join("bin").join(&name);
        if !wrapper.exists() {
            let root = self.folder.join("root");
            link_server_as(&root, self.family, &name)?;
            // Another test may create the same wrapper now.
            let made = tempfile::NamedTempFile::new_in(&self.folder)?.into_temp_path();
            write_wrapper(&made, &root, loader(&root).as_deref(), &name)?;
            made.persist(&wrapper)?;
        }
        Ok(wrapper)
    }

    /// Returns the paths of the modules bundled with the server.
    ///
    /// # Errors
    /// The server has no bundled modules.
    pub fn modules(&self) -> Result<Vec<PathBuf>> {
        let folder = self.folder.join("root").join(MODULE_FOLDER);
        let files = fs::read_dir(&folder).with_context(|| format!("{} has no modules", self.name()))?;
        let mut files = files.map(|file| Ok(file?.path())).collect::<Result<Vec<_>>>()?;
        files.sort();
        Ok(files)
    }

    fn in_folder(folder: PathBuf, family: Family, version: Version) -> Self {
        let program = |kind: &str| folder.join("bin").join(format!("{family}-{kind}"));
        let cli = Some(program("cli")).filter(|cli| cli.exists());
        let (server, check_rdb) = (program("server"), program("check-rdb"));
        Self { family, version, folder, server, cli, check_rdb }
    }
}

/// Returns the libraries bundled with the server that a module came from, which other servers need in order to load the module.
#[must_use]
pub fn module_libraries(module: &Path) -> Vec<String> {
    let Some(root) = module.parent().and_then(Path::parent) else { return Vec::new() };
    let libraries = MODULE_LIBRARIES.map(|name| root.join("usr/lib/x86_64-linux-gnu").join(name));
    libraries.iter().filter(|library| library.exists()).map(|library| library.display().to_string()).collect()
}

fn folder_name(family: Family, version: Version) -> String {
    format!("{family}-{version}")
}

/// Installs the files in `built/root` as a server under `stores`, unless that version is already installed. The version is
/// determined by running the server binary.
pub fn install(stores: &Path, built: &Path, family: Family, source: &str) -> Result<Store> {
    let root = built.join("root");
    prune(&root)?;
    let loader = loader(&root);
    let programs = root.join("usr/bin");
    if !programs.join(format!("{family}-server")).exists() {
        bail!("{source} does not contain {family}-server");
    }
    link_server_as(&root, family, &format!("{family}-check-rdb"))?;
    fs::create_dir_all(built.join("bin"))?;
    for kind in ["server", "cli", "check-rdb"] {
        let name = format!("{family}-{kind}");
        if !programs.join(&name).exists() {
            continue;
        }
        write_wrapper(&built.join("bin").join(&name), &root, loader.as_deref(), &name)?;
    }
    let version = check_server(&built.join("bin").join(format!("{family}-server")), source)?;
    let cli = built.join("bin").join(format!("{family}-cli"));
    if cli.exists() {
        check_cli(&cli, source, version)?;
    }
    if let Some(store) = Store::at(stores, family, version) {
        return Ok(store);
    }
    fs::write(built.join("VERSION"), format!("{version}\n{source}\n"))?;
    let folder = stores.join(folder_name(family, version));
    // A directory without VERSION is not a complete store.
    step::remove_folder(&folder)?;
    fs::rename(built, &folder)
        .with_context(|| format!("cannot move the finished store to {}", folder.display()))?;
    Store::at(stores, family, version).ok_or_else(|| anyhow!("{} vanished", folder.display()))
}

fn check_server(program: &Path, source: &str) -> Result<Version> {
    let banner = step::run(&format!("test {source}"), Command::new(program).arg("--version"))?;
    Version::in_banner(&banner)
        .with_context(|| format!("{source}: the server reports no version: {banner:?}"))
}

/// Checks that the command-line client has the same version as the server. It prints a line such as `redis-cli 8.0.2`, followed by
/// `(git:…)` in some builds.
fn check_cli(program: &Path, source: &str, version: Version) -> Result<()> {
    let banner = step::run(&format!("test {source}"), Command::new(program).arg("--version"))?;
    if !banner.split_whitespace().any(|word| word == version.to_string()) {
        bail!("{source}: the server has version {version}, but the client reports {banner:?}");
    }
    Ok(())
}

/// Removes unpacked files that the tests never use.
fn prune(root: &Path) -> Result<()> {
    for part in ["etc", "var", "usr/share/man", "usr/share/locale", "usr/share/bash-completion"] {
        step::remove_folder(&root.join(part))?;
    }
    step::remove_folder(&root.join("usr/lib/x86_64-linux-gnu/gconv"))
}

/// Returns the path of the dynamic loader under `root`, if the server came with its own libraries.
fn loader(root: &Path) -> Option<String> {
    ["lib64", "usr/lib64", "lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu"]
        .into_iter()
        .map(|folder| format!("{folder}/ld-linux-x86-64.so.2"))
        .find(|path| root.join(path).is_file())
}

/// Creates a symlink to the server binary under another name. When invoked under the name of a check tool, the server acts as that
/// tool.
fn link_server_as(root: &Path, family: Family, name: &str) -> Result<()> {
    match symlink(format!("{family}-server"), root.join("usr/bin").join(name)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error.into()),
        _ => Ok(()),
    }
}

fn write_wrapper(wrapper: &Path, root: &Path, loader: Option<&str>, program: &str) -> Result<()> {
    crate::child::write_script(wrapper, &wrapper_script(root, loader, program))
}

fn wrapper_script(root: &Path, loader: Option<&str>, program: &str) -> String {
    let Some(loader) = loader else {
        return format!("#!/bin/sh\nexec \"${{0%/*}}/../root/usr/bin/{program}\" \"$@\"\n");
    };
    let libraries = "$root/lib/x86_64-linux-gnu:$root/usr/lib/x86_64-linux-gnu";
    // The server of Debian 11 loads Lua libraries from the distribution's directories.
    let lua = if root.join("usr/lib/x86_64-linux-gnu/lua").is_dir() {
        "export LUA_PATH=\"$root/usr/share/lua/5.1/?.lua\" LUA_CPATH=\"$root/usr/lib/x86_64-linux-gnu/lua/5.1/?.so\"\n"
    } else {
        ""
    };
    format!(
        "#!/bin/sh\nroot=${{0%/*}}/../root\n{lua}exec \"$root/{loader}\" --library-path \"{libraries}\" \
         \"$root/usr/bin/{program}\" \"$@\"\n"
    )
}
