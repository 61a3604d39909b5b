//! Finds, downloads and unpacks the packages of a release, with apt or dnf.

pub mod copies;
mod foreign_data;
mod install;

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::{
    command::{run, tool},
    systemd::Unit,
};
pub use foreign_data::DataDirectory;
use install::apt_install;

/// The package cache, with one subdirectory of package files per version.
pub const CACHE: &str = "/var/cache/segue";
/// The subdirectory that packages are unpacked into.
const ROOT: &str = "root";
/// Directories in which a package may ship shared libraries.
const LIBRARIES: [&str; 4] =
    ["usr/lib64", "usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "usr/lib"];
/// dnf option that overrides `excludepkgs` and dnf5's version locks. The value `all` is for dnf 4, and `*` is for dnf5.
const DNF_NO_EXCLUDES: &str = "--setopt=disable_excludes=all,*";
/// dnf option that makes packages from all module streams visible, so that the running version can still be found after a stream
/// switch.
const DNF_ALL_STREAMS: &str = "--setopt=*.module_hotfixes=1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Manager {
    Apt,
    Dnf,
}

/// Packages that are built from one source and share a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packages {
    manager: Manager,
    /// The package names. The first package contains the server binary.
    pub names: Vec<String>,
    /// The version with its epoch and revision.
    pub version: String,
}

impl Packages {
    /// Returns the package that owns `file`, together with the other installed packages built from the same source.
    ///
    /// # Errors
    /// No package owns the file.
    pub fn owning(file: &Path) -> Result<Self> {
        let query = |program, arguments: &[&str]| run(tool(program, arguments).arg(file));
        let (manager, name) =
            match (query("dpkg-query", &["--search"]), query("rpm", &["-qf", "--qf", "%{NAME}:"])) {
                (Ok(found), _) => (Manager::Apt, found),
                (_, Ok(found)) => (Manager::Dnf, found),
                _ => bail!(
                    "{} belongs to no package: use kind = \"directory\" in [upgrade.host], or hooks",
                    file.display()
                ),
            };
        let name = name.split(':').next().unwrap_or_default();
        let installed = manager.installed()?;
        let [_, source, version] = installed
            .iter()
            .find(|package| package[0] == name)
            .with_context(|| format!("{name} is not installed"))?;
        let siblings = installed
            .iter()
            .filter(|package| package[0] != name && package[1] == *source)
            .map(|package| package[0].clone());
        Ok(Self {
            manager,
            names: [name.to_owned()].into_iter().chain(siblings).collect(),
            version: version.clone(),
        })
    }

    /// Finds the newest available version of these packages that starts with `number`. `renamed` maps each package name to its
    /// counterpart in the target product.
    ///
    /// # Errors
    /// No repository has such a version.
    pub fn available(&self, renamed: impl Fn(&str) -> String, number: &str) -> Result<Self> {
        let manager = self.manager;
        let mut names = self.names.iter().map(|name| renamed(name)).collect::<Vec<_>>();
        let server = names.first().cloned().unwrap_or_default();
        let newest =
            || anyhow::Ok(manager.versions(&server)?.into_iter().find(|version| has_number(version, number)));
        if newest()?.is_none() && manager == Manager::Apt {
            run(&mut tool("apt-get", &["-qq", "update"]))?;
        }
        let Some(version) = newest()? else {
            if let Some(stream) = manager.module_stream(&server, number) {
                bail!(
                    "{server} {number} is in a module stream that is not enabled: run dnf module reset {server} && dnf module \
                     enable {server}:{stream}, which changes no package"
                );
            }
            let known = manager.versions(&server)?.join(", ");
            bail!(
                "no repository has {server} {number}: add one that does (available: {})",
                if known.is_empty() { "none" } else { &known }
            );
        };
        // Another product may split its packages differently.
        names.retain(|name| {
            self.names.contains(name)
                || manager.versions(name).is_ok_and(|versions| versions.contains(&version))
        });
        Ok(Self { manager, names, version })
    }

    /// Returns whether all of these packages are installed at exactly this version.
    ///
    /// # Errors
    /// The package database can't be read.
    pub fn are_installed(&self) -> Result<bool> {
        let installed = self.manager.installed()?;
        Ok(self
            .names
            .iter()
            .all(|name| installed.iter().any(|package| package[0] == *name && package[2] == self.version)))
    }

    fn directory_name(&self) -> String {
        let name = self.names.first().map_or("", String::as_str);
        format!("{name}_{}", self.version.replace(':', "_"))
    }

    fn cached(&self) -> PathBuf {
        Path::new(CACHE).join(self.directory_name())
    }

    /// Returns the directory that holds the package files. A persistent copy is preferred if there is one, because it outlives
    /// the cache.
    fn directory(&self) -> PathBuf {
        let copy = self.copy();
        if copy.exists() { copy } else { self.cached() }
    }

    /// Returns the directory in which [`Self::fetch`] unpacks the packages.
    #[must_use]
    pub fn root(&self) -> PathBuf {
        self.directory().join(ROOT)
    }

    /// Returns the fetched packages' own version of an installed file, if they ship one.
    #[must_use]
    pub fn shipped(&self, installed: &Path) -> Option<PathBuf> {
        Some(self.root().join(installed.strip_prefix("/").ok()?)).filter(|file| file.exists())
    }

    /// Returns the systemd services that the fetched packages ship, excluding template units.
    #[must_use]
    pub fn units(&self) -> Vec<Unit> {
        let directories = ["lib", "usr/lib"].map(|lib| self.root().join(lib).join("systemd/system"));
        let entries = directories.iter().flat_map(fs::read_dir).flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names.filter(|name| name.ends_with(".service") && !name.contains('@')).map(Unit).collect()
    }

    /// Downloads the packages and their missing dependencies, and unpacks them so that the server can be test-started. Unpacking
    /// also verifies the files, and only verified files are cached.
    ///
    /// # Errors
    /// The packages are unavailable, or installing them would remove other packages.
    pub fn fetch(&self) -> Result<()> {
        if self.root().exists() {
            return Ok(());
        }
        fs::create_dir_all(CACHE)?;
        let lock = File::open(CACHE)?;
        lock.lock()?;
        let directory = self.directory();
        // The operator may have supplied the files.
        let unpack = |into: &Path| self.manager.unpack_all(&package_files(&directory), into);
        if self.root().exists()
            || !package_files(&directory).is_empty() && create(&self.root(), unpack).is_ok()
        {
            return Ok(());
        }
        let download = |into: &Path| {
            self.download(into)?;
            self.manager.unpack_all(&package_files(into), &into.join(ROOT))
        };
        create(&directory, download).with_context(|| {
            let names = self.names.join(", ");
            let version = &self.version;
            let directory = directory.display();
            format!("cannot download {names} {version}; add a repository that has them, or copy their files to {directory}")
        })
    }

    fn download(&self, into: &Path) -> Result<()> {
        let joint = if self.manager == Manager::Apt { '=' } else { '-' };
        let mut wanted: Vec<_> =
            self.names.iter().map(|name| format!("{name}{joint}{}", self.version)).collect();
        if self.manager == Manager::Dnf {
            let download = |options: &[&str]| {
                run(tool("dnf", &["-qy", DNF_ALL_STREAMS, DNF_NO_EXCLUDES, "download"])
                    .args(options)
                    .args(&wanted)
                    .current_dir(into))
            };
            download(&[])?;
            return if self.are_installed()? { Ok(()) } else { download(&["--resolve"]).map(drop) };
        }
        for line in run(apt_install().arg("--simulate").args(&wanted))?.lines() {
            let name = line.strip_prefix("Inst ").and_then(|rest| rest.split(' ').next());
            let version = line.split_once('(').and_then(|(_, rest)| rest.split(' ').next());
            let needed = name.zip(version).map(|(name, version)| format!("{name}={version}"));
            wanted.extend(needed.filter(|needed| !wanted.contains(needed)));
        }
        for package in wanted {
            // A version that its repository has dropped may still be in apt's own cache.
            let start = format!("/var/cache/apt/archives/{}_", package.replace('=', "_").replace(':', "%3a"));
            let mut cached = glob::glob(&format!("{}*.deb", glob::Pattern::escape(&start)))?.flatten();
            match cached.find(|file| run(tool("dpkg-deb", &["--contents"]).arg(file)).is_ok()) {
                Some(file) => drop(fs::copy(&file, into.join(file.file_name().unwrap_or_default()))?),
                None => {
                    drop(run(tool("apt-get", &["-qq", "-oAPT::Sandbox::User=root", "download", &package])
                        .current_dir(into))?)
                }
            }
        }
        Ok(())
    }

    /// Deletes these packages from the download cache.
    pub fn forget(&self) {
        let _absent = fs::remove_dir_all(self.cached());
    }
}

/// Returns the `LD_LIBRARY_PATH` needed to run a binary from the packages unpacked at `root`.
#[must_use]
pub fn library_path(root: &Path) -> String {
    LIBRARIES.map(|directory| root.join(directory).display().to_string()).join(":")
}

fn package_files(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    files
        .filter(|file| file.extension().is_some_and(|extension| extension == "deb" || extension == "rpm"))
        .collect()
}

/// Creates or replaces `directory`. `fill` populates a temporary directory, which is synced and then renamed into place. A
/// failure leaves nothing behind.
fn create(directory: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    // The next call removes what an interrupted one has left.
    let partial = directory.with_file_name(".partial");
    let _absent = fs::remove_dir_all(&partial);
    create_public(&partial)?;
    if let Err(error) = fill(&partial).and_then(|()| sync_tree(&partial)) {
        let _stays = fs::remove_dir_all(&partial);
        return Err(error);
    }
    let _absent = fs::remove_dir_all(directory);
    Ok(fs::rename(&partial, directory)?)
}

/// Creates a directory that the server's user can read.
fn create_public(directory: &Path) -> Result<()> {
    fs::create_dir_all(directory)?;
    Ok(fs::set_permissions(directory, fs::Permissions::from_mode(0o755))?)
}

fn sync_tree(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => sync_tree(&entry.path())?,
            kind if kind.is_file() => File::open(entry.path())?.sync_all()?,
            _ => {}
        }
    }
    Ok(File::open(directory)?.sync_all()?)
}

impl Manager {
    /// Returns the name, source package and version of each installed package.
    fn installed(self) -> Result<Vec<[String; 3]>> {
        let listed = run(&mut match self {
            Self::Apt => {
                tool("dpkg-query", &["-Wf", "${db:Status-Status} ${Package} ${source:Package} ${Version}\n"])
            }
            Self::Dnf => tool(
                "rpm",
                &["-qa", "--qf", "installed %{NAME} %{SOURCERPM} %{EPOCHNUM}:%{VERSION}-%{RELEASE}\n"],
            ),
        })?;
        let fields = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>().try_into().ok();
        Ok(listed.lines().filter_map(|line| fields(line.strip_prefix("installed ")?)).collect())
    }

    /// Returns the versions of a package that are available in the repositories, newest first.
    fn versions(self, name: &str) -> Result<Vec<String>> {
        if self == Self::Apt {
            let listed = run(&mut tool("apt-cache", &["madison", name]))?;
            let binaries = listed.lines().filter(|line| !line.ends_with("Sources"));
            return Ok(binaries.filter_map(|line| Some(line.split('|').nth(1)?.trim().to_owned())).collect());
        }
        let listed = run(tool("dnf", &["-qy", DNF_NO_EXCLUDES, "repoquery"]).args([
            "--qf",
            "%{epoch}:%{version}-%{release}\n",
            name,
        ]))?;
        let mut versions: Vec<_> = listed.split_whitespace().map(str::to_owned).collect();
        let numbers = |version: &String| {
            version.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse().ok()).collect()
        };
        versions.sort_by_cached_key::<std::cmp::Reverse<Vec<u64>>, _>(|version| {
            std::cmp::Reverse(numbers(version))
        });
        Ok(versions)
    }

    /// Returns the dnf module stream that provides release `number` of a package. dnf only shows packages from one stream at a
    /// time.
    fn module_stream(self, name: &str, number: &str) -> Option<String> {
        if self != Self::Dnf {
            return None;
        }
        let query = ["-qy", DNF_ALL_STREAMS, DNF_NO_EXCLUDES, "repoquery", "--qf", "%{version}\n", name];
        let hidden = run(&mut tool("dnf", &query)).ok()?;
        hidden.split_whitespace().find(|version| has_number(version, number))?;
        let listed =
            run(&mut tool("dnf", &["-qy", DNF_NO_EXCLUDES, "module", "list", name])).unwrap_or_default();
        Some(stream_of(&listed, name, number).unwrap_or("STREAM").to_owned())
    }

    fn unpack_all(self, files: &[PathBuf], into: &Path) -> Result<()> {
        create_public(into)?;
        files.iter().try_for_each(|file| self.unpack(file, into))
    }

    fn unpack(self, file: &Path, into: &Path) -> Result<()> {
        if self == Self::Apt {
            return run(tool("dpkg-deb", &["--extract"]).arg(file).arg(into)).map(drop);
        }
        let archive = tempfile::NamedTempFile::new_in(CACHE)?;
        run(tool("rpm2archive", &["-"]).stdin(File::open(file)?).stdout(archive.reopen()?))?;
        run(tool("tar", &["--no-same-owner", "-xf"]).arg(archive.path()).current_dir(into)).map(drop)
    }
}

/// Finds the stream for a release number in the output of `dnf module list`. Streams have names such as `7` or `7.2`.
fn stream_of<'a>(listed: &'a str, module: &str, number: &str) -> Option<&'a str> {
    let stream = |line: &'a str| {
        let mut words = line.split_whitespace();
        words.next().filter(|name| *name == module).and(words.next())
    };
    listed.lines().filter_map(stream).find(|stream| has_number(number, stream))
}

/// Returns whether a package's version, such as `5:7.0.15-1`, belongs to a release number such as `7.0`.
fn has_number(version: &str, number: &str) -> bool {
    let upstream = version.split_once(':').map_or(version, |(_, upstream)| upstream);
    upstream.strip_prefix(number).is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_directory_replaces_an_earlier_one() {
        let cache = tempfile::tempdir().unwrap();
        let directory = cache.path().join("server_1");
        let write = |into: &Path, text| Ok(fs::write(into.join("a.deb"), text)?);
        create(&directory, |into| write(into, "first")).unwrap();
        let unpack = |into: &Path| Manager::Apt.unpack_all(&package_files(into), &into.join(ROOT));
        assert!(create(&directory, |into| write(into, "truncated").and_then(|()| unpack(into))).is_err());
        assert_eq!(fs::read_dir(cache.path()).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(directory.join("a.deb")).unwrap(), "first");
    }

    #[test]
    fn the_stream_of_a_release_is_found_among_those_of_its_module() {
        let listed = "AppStream\nName  Stream  Profiles    Summary\nredis 6 [d][e] common [d] A server\nredis 7       common [d] A server\n";
        let streams = ["6.2", "7.2", "8.0"].map(|number| stream_of(listed, "redis", number));
        assert_eq!(streams, [Some("6"), Some("7"), None]);
    }

    #[test]
    fn a_version_belongs_to_its_release_whatever_its_epoch_and_revision_are() {
        assert!(has_number("5:7.0.15-1~deb12u5", "7.0") && has_number("8.1.1+dfsg1-3", "8.1.1"));
        assert!(
            !has_number("8.10.2-1", "8.1")
                && !has_number("5:8.0.2-3", "5.8")
                && !has_number("8.0.21", "8.0.2")
        );
    }
}
