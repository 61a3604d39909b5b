//! Decides whether to install a build's packages or run the server from an unpacked copy of them.
//!
//! A package provides one binary for all servers on a host, so it is only installed once no other server depends on that binary.
//! In a cluster, that happens when the host's last node switches release. The installation precedes the stop, and the server's unit
//! meanwhile points at a copy of the running build, in case it restarts. When the upgrade finishes, packages are installed where
//! possible and unused copies are deleted.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};
use rustix::fs::{StatVfsMountFlags, statvfs};
use segue_base::atomic_file;
use segue_hosts::{
    packages::{
        Packages,
        copies::{self, COPIES, Copied},
    },
    process::Process,
    systemd::{self, Loaded, Unit},
};

use super::{
    Node,
    builds::Build,
    neighbours::{self, Neighbour},
    record::Record,
    server::{Running, Server},
};
use crate::{files::path_of, server::effective::is_ignored};

impl Node<'_> {
    /// Returns the other servers whose binary would be replaced by installing `build`, except those that the operator has
    /// exempted in `ignore_settings`.
    fn dependents(&self, server: &Server, known: &[Unit], build: &Build) -> Result<Vec<Neighbour>> {
        if build.packages.as_ref().map_or(Ok(true), Packages::are_installed)? {
            return Ok(Vec::new());
        }
        let is_accepted = |port: u16| is_ignored(&format!("server {port}"), &self.upgrade.ignore_settings);
        let mut found = neighbours::find(Some(server), known)?;
        found.retain(|other| other.starts(&build.program) && !other.port.is_some_and(is_accepted));
        Ok(found)
    }

    /// Checks that `build` can be deployed without affecting other servers on the host. If they share the installed binary,
    /// notifies the operator that this server will run from an unpacked copy of the packages.
    pub(super) fn check_placement(&self, server: &Server, build: &Build) -> Result<()> {
        let dependents = self.dependents(server, &[], build)?;
        let others = neighbours::list(&dependents);
        let program = build.program.display();
        let hooks = &self.upgrade.hooks;
        match dependents.first() {
            None => {}
            Some(_) if self.switches_build() && !can_start_copy(server)? => bail!(
                "{program} is also the binary of {others}, so the server has to start from a copy in {COPIES}: let its unit \
                 see and execute that directory"
            ),
            Some(_) if self.switches_build() => self.reporter.note(format!(
                "{program} is also the binary of {others}, so the server starts from a copy in {COPIES} until the last of them is \
                 upgraded"
            )),
            Some(first) => bail!(
                "{program} is also the binary of {others}, which would restart with the new release, and could not return: remove \
                 the hooks start and install, or accept that with ignore_settings = [\"server {}\"] in [upgrade]",
                first.port.map_or_else(|| "PORT".to_owned(), |port| port.to_string())
            ),
        }
        build.packages.as_ref().filter(|_| hooks.install.is_built_in()).map_or(Ok(()), Packages::try_install)
    }

    pub(super) fn note_copy(&self, server: &Server) {
        if server.unit_program.as_deref().and_then(Copied::at).is_some() {
            self.reporter.note(format!(
                "the server starts from a copy of its package in {COPIES}, which gets no updates"
            ));
        }
    }

    /// Puts the target build on disk while the server still runs, unless the server couldn't restart meanwhile.
    pub(super) fn provide_early(&self, record: &mut Record, running: &Running) -> Result<()> {
        let build = record.target(self.request).build.clone();
        let Some(packages) = &build.packages else { return Ok(()) };
        if self.copy_for_neighbours(record, &build, packages)? {
            return Ok(());
        }
        let current = self.current_build(record, running)?;
        let replaces_binary = current.product == build.product && !packages.are_installed()?;
        if replaces_binary && !shelter(record, running, &current)? {
            self.reporter.note(format!(
                "the server couldn't start from a copy in {COPIES}, so it stays down during the installation"
            ));
            return Ok(());
        }
        self.installer().install_packages(record, &build)
    }

    /// Puts the target build on disk for a server that is already down.
    pub(super) fn provide_late(&self, record: &mut Record) -> Result<()> {
        let build = record.target(self.request).build.clone();
        let Some(packages) = &build.packages else { return Ok(()) };
        // After a failed start, the copy of the old build spares the clients an installation.
        let has_copy = Copied::at(&record.server()?.program_of(&build)?).is_some()
            && build.product == record.server()?.product;
        let is_urgent = self.has_only_copy(record) && has_copy && self.can_use_copy(record);
        if is_urgent || self.copy_for_neighbours(record, &build, packages)? {
            return Ok(());
        }
        self.installer().install_packages(record, &build)
    }

    fn can_use_copy(&self, record: &Record) -> bool {
        self.upgrade.hooks.start.is_built_in() && record.held_units.is_empty()
    }

    /// Makes a copy of the packages if other servers need the installed ones, and returns whether they do.
    fn copy_for_neighbours(&self, record: &Record, build: &Build, packages: &Packages) -> Result<bool> {
        let dependents = self.dependents(record.server()?, &record.neighbours, build)?;
        if dependents.is_empty() || !self.can_use_copy(record) {
            return Ok(false);
        }
        let others = neighbours::list(&dependents);
        self.reporter.note(format!(
            "{} starts from a copy in {COPIES}, because {others} needs the installed package",
            build.name()
        ));
        packages.keep_copy().map(|()| true)
    }

    /// If the server runs from an unpacked copy of its packages, installs them normally, provided that no other server still
    /// needs the currently installed binary. Systemd units that use the copy are then switched back to the installed binary.
    pub(super) fn settle_packages(&self, record: &mut Record, running: &Running) -> Result<()> {
        if record.packages().next().is_none() {
            return Ok(());
        }
        let copied = running.server.unit_program.as_deref().and_then(Copied::at);
        let side = [&record.old, &record.new].into_iter().find(|side| side.build.is_run_by(&running.info));
        if let Some(build) = side.map(|side| side.build.clone()).filter(|_| copied.is_some()) {
            let dependents = self.dependents(&running.server, &record.neighbours, &build)?;
            if dependents.is_empty() {
                self.installer().install_packages(record, &build)?;
            } else {
                let others = neighbours::list(&dependents);
                self.reporter.note(format!(
                    "the server keeps starting from {COPIES}, because {others} needs the installed package"
                ));
            }
        }
        for Loaded { unit, words, .. } in systemd::services(&record.known_units())? {
            if let Some(copied) = words.first().and_then(|program| Copied::at(program.as_ref()))
                && copied.packages()?.are_installed()?
            {
                unit.set_program(&copied.installed)?;
            }
        }
        Ok(())
    }

    /// Deletes the downloaded packages and copies that only this upgrade needed.
    pub(super) fn forget_packages(&self, record: &Record) -> Result<()> {
        let own: Vec<_> = record.packages().collect();
        if own.is_empty() {
            return Ok(());
        }
        let other_records = self.other_records();
        let of_others: Vec<_> = other_records.iter().flat_map(Record::packages).collect();
        for packages in own {
            // The running packages stay, because their repository may drop them before the next upgrade.
            if !packages.are_installed()? && !of_others.contains(&packages) {
                packages.forget();
            }
        }
        // needrestart would restart a server whose binary has been deleted.
        let mut programs = systemd::selected_programs();
        programs.extend(Process::all().filter_map(|process| process.link("exe")));
        copies::remove_unused(&programs, &of_others);
        Ok(())
    }

    /// Returns the records of the other servers on this host that have an upgrade in progress.
    fn other_records(&self) -> Vec<Record> {
        let entries = self.record_file.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
        let files = entries.map(|entry| entry.path()).filter(|file: &PathBuf| *file != self.record_file);
        files.filter_map(|file| atomic_file::read_json(&file).ok()?).collect()
    }
}

fn can_start_copy(server: &Server) -> Result<bool> {
    let unusable = StatVfsMountFlags::NOEXEC | StatVfsMountFlags::RDONLY;
    let mount = Path::new(COPIES).ancestors().find_map(|directory| statvfs(directory).ok());
    let is_visible = server.service.unit.as_ref().map_or(Ok(false), |unit| unit.can_see(COPIES.as_ref()))?;
    Ok(is_visible && mount.is_some_and(|mount| !mount.f_flag.intersects(unusable)))
}

/// Makes the server and its Sentinels independent of the installed packages of their `current` build. Returns false, and changes
/// nothing, if that isn't possible.
fn shelter(record: &Record, running: &Running, current: &Build) -> Result<bool> {
    let Some(packages) = current.packages.as_ref().filter(|packages| packages.fetch().is_ok()) else {
        return Ok(false);
    };
    let mut modules = running.effective.modules.values().filter_map(|words| words.first());
    if modules.any(|file| packages.shipped(path_of(file)).is_some()) || !can_start_copy(&running.server)? {
        return Ok(false);
    }
    packages.keep_copy()?;
    for server in &record.servers {
        keep_config(server, packages)?;
        if let Some(unit) = &server.service.unit
            && can_start_copy(server)?
        {
            unit.set_program(&packages.in_copy(&server.installed_program(current)))?;
        }
    }
    Ok(true)
}

/// Adds an empty line to a config file that has never been edited, because the package manager would otherwise replace it with
/// one that the running build may not understand.
fn keep_config(server: &Server, packages: &Packages) -> Result<()> {
    let Some(shipped) = packages.shipped(&server.config).and_then(|file| fs::read(file).ok()) else {
        return Ok(());
    };
    let account = &server.service.account;
    if account.run(|| Ok(fs::read(&server.config)?))? != shipped {
        return Ok(());
    }
    account.replace(&server.config, &[&*shipped, b"\n"].concat(), true)
}
