//! Installs downloaded packages, recovering from any previously interrupted installation.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use segue_base::atomic_file;
use serde::{Deserialize, Serialize};

use super::{CACHE, DNF_NO_EXCLUDES, Manager, Packages, package_files};
use crate::command::{run, tool};

/// Option that makes apt wait for another installation, such as an unattended upgrade.
const APT_LOCK: &str = "-oDPkg::Lock::Timeout=240";
/// Environment variable that prevents package scripts from starting or restarting systemd units.
const OFFLINE: &str = "SYSTEMD_OFFLINE";

/// The packages that apt has marked `auto` or `hold`. Installing resets these marks, so they are saved to a file until they have
/// been restored.
#[derive(Serialize, Deserialize)]
struct Marks {
    auto: Vec<String>,
    hold: Vec<String>,
}

impl Marks {
    fn of(names: &[String]) -> Result<Self> {
        let list = |command| {
            let listed = run(tool("apt-mark", &[command]).args(names))?;
            anyhow::Ok(listed.split_whitespace().map(str::to_owned).collect())
        };
        Ok(Self { auto: list("showauto")?, hold: list("showhold")? })
    }

    fn restore(&self) -> Result<()> {
        for (mark, names) in [("auto", &self.auto), ("hold", &self.hold)] {
            if !names.is_empty() {
                run(tool("apt-mark", &[APT_LOCK, mark]).args(names))?;
            }
        }
        Ok(())
    }
}

impl Packages {
    /// Installs the packages without starting or restarting any unit. Modified config files and package holds are preserved.
    ///
    /// # Errors
    /// The package manager fails.
    pub fn install(&self) -> Result<()> {
        match self.manager {
            Manager::Apt => self.install_with_apt()?,
            Manager::Dnf => self.install_with_dnf()?,
        }
        let names = self.names.join(", ");
        let version = &self.version;
        ensure!(self.are_installed()?, "{names} is not at version {version} after its installation");
        Ok(())
    }

    /// Performs a dry run of [`Self::install`].
    ///
    /// # Errors
    /// The installation would fail.
    pub fn try_install(&self) -> Result<()> {
        if self.are_installed()? {
            return Ok(());
        }
        let files = self.fetched_files()?;
        let tried = match self.manager {
            Manager::Apt => run(self.apt_command(&files)?.arg("--simulate")),
            Manager::Dnf => run(dnf_command("install", &files)?.arg("--setopt=tsflags=test")),
        };
        tried
            .map(drop)
            .with_context(|| format!("{} {} can't be installed", self.names.join(", "), self.version))
    }

    fn apt_command(&self, files: &[PathBuf]) -> Result<Command> {
        fs::create_dir_all(self.directory().join("partial"))?;
        let mut command = offline(apt_install());
        command.arg(format!("-oDir::Cache::Archives={}", self.directory().display())).args(files);
        Ok(command)
    }

    fn fetched_files(&self) -> Result<Vec<PathBuf>> {
        self.fetch()?;
        Ok(package_files(&self.directory()))
    }

    fn install_with_apt(&self) -> Result<()> {
        let file =
            Path::new(CACHE).join(format!("{}.marks.json", self.names.first().map_or("", String::as_str)));
        let earlier_marks: Option<Marks> = atomic_file::read_json(&file)?;
        if earlier_marks.is_none() && self.are_installed()? {
            return Ok(());
        }
        let files = self.fetched_files()?;
        let marks = earlier_marks.map_or_else(|| Marks::of(&self.names), Ok)?;
        atomic_file::write_json(CACHE.as_ref(), &file, &marks)?;

        // These fail while somebody else has the lock. apt waits for that, and reports what remains broken.
        let dpkg = || offline(tool("dpkg", &["--force-confold"]));
        if self.are_half_installed()? {
            let _failed = run(dpkg().arg("--install").args(&files));
        }
        let _failed = run(dpkg().args(["--configure", "--pending"]));

        if !self.are_installed()? {
            run(&mut self.apt_command(&files)?)?;
        }
        marks.restore()?;
        Ok(atomic_file::remove(&file)?)
    }

    /// Returns whether an interrupted dpkg run left any of these packages partially installed.
    fn are_half_installed(&self) -> Result<bool> {
        let listed = run(&mut tool("dpkg-query", &["-Wf", "${Package} ${db:Status-Status}\n"]))?;
        let states = listed.lines().filter_map(|line| line.split_once(' '));
        let mut own = states.filter(|(name, _)| self.names.iter().any(|own| own == name));
        Ok(own.any(|(_, state)| ["half-installed", "unpacked", "half-configured"].contains(&state)))
    }

    fn install_with_dnf(&self) -> Result<()> {
        let is_listed = self.are_installed()?;
        if is_listed {
            self.erase_other_versions()?;
            if self.are_intact()? {
                return Ok(());
            }
        }
        let verb = if is_listed { "reinstall" } else { "install" };
        run(&mut dnf_command(verb, &self.fetched_files()?)?).map(drop)
    }

    /// Removes other versions of these packages that an interrupted rpm transaction left installed.
    fn erase_other_versions(&self) -> Result<()> {
        for [name, _, version] in self.manager.installed()? {
            if self.names.contains(&name) && version != self.version {
                run(&mut tool("rpm", &["--erase", "--nodeps", "--noscripts", &format!("{name}-{version}")]))?;
            }
        }
        Ok(())
    }

    /// Returns whether the installed binaries match the rpm database. They may not after an interrupted transaction.
    fn are_intact(&self) -> Result<bool> {
        // It lists changed files, and fails if there are any.
        let options =
            ["--verify", "--nodeps", "--noscripts", "--nomtime", "--nomode", "--nouser", "--nogroup"];
        let changed = tool("rpm", &options).args(&self.names).output()?.stdout;
        Ok(!String::from_utf8_lossy(&changed).contains(" /usr/bin/"))
    }
}

fn dnf_command(verb: &str, files: &[PathBuf]) -> Result<Command> {
    // By default, dnf doesn't verify local files.
    let format = "%{RSAHEADER:pgpsig}%{DSAHEADER:pgpsig}";
    let signatures = run(tool("rpm", &["-qp", "--nosignature", "--qf", format]).args(files))?;
    let check = format!("--setopt=localpkg_gpgcheck={}", u8::from(signatures.contains("Key ID")));
    let options = ["-qy", "--disablerepo=*", DNF_NO_EXCLUDES, "--disableplugin=versionlock", &check];
    let mut command = offline(tool("dnf", &options));
    command.arg(verb).args(files);
    Ok(command)
}

fn offline(mut command: Command) -> Command {
    // needrestart would restart the server whose binary has just been replaced.
    command.env(OFFLINE, "1").env("NEEDRESTART_SUSPEND", "1");
    command
}

pub(super) fn apt_install() -> Command {
    let mut command =
        tool("apt-get", &["-q", "-y", APT_LOCK, "-oDpkg::Options::=--force-confold", "install"]);
    command.args([
        "--allow-downgrades",
        "--allow-change-held-packages",
        "--no-remove",
        "--no-install-recommends",
    ]);
    command
}
