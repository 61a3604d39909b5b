//! Decides whether to install a build's packages or run the server from an unpacked copy of them.
//!
//! A package provides one binary for all servers on a host, so it is only installed once no other server depends on that binary.
//! In a cluster, that happens when the host's last node switches release. A server without replicas also restarts from a copy, so
//! that its clients don't have to wait for the package manager. When the upgrade finishes, packages are installed where possible
//! and unused copies are deleted.

use std::{fs, path::PathBuf};

use anyhow::{Result, bail};
use segue_base::atomic_file;
use segue_hosts::{
    packages::{
        Packages,
        copies::{self, COPIES, Copied},
    },
    systemd::{self, Loaded, Unit},
};

use super::{
    Node,
    builds::Build,
    neighbours::{self, Neighbour},
    record::Record,
    server::{Running, Server},
};
use crate::effective::is_ignored;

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
            Some(_) if hooks.start.is_built_in() && hooks.install.is_built_in() => self.reporter.note(format!(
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

    /// Makes the target build available on disk, either by installing its packages or as an unpacked copy.
    pub(super) fn provide_build(&self, record: &mut Record) -> Result<()> {
        let server = record.server()?;
        let build = record.target(self.request).build.clone();
        let Some(packages) = &build.packages else { return Ok(()) };
        // Another product's packages have the unit and the user to which the server moves.
        let keeps_clients_waiting =
            self.has_only_copy(record) && build.product == server.product && !packages.are_installed()?;
        let can_use_copy = self.upgrade.hooks.start.is_built_in() && record.held_units.is_empty();
        if can_use_copy && keeps_clients_waiting {
            return packages.keep_copy();
        }
        let dependents = self.dependents(server, &record.neighbours, &build)?;
        if can_use_copy && !dependents.is_empty() {
            self.reporter.note(format!(
                "{} starts from a copy in {COPIES}, because {} needs the installed package",
                build.name(),
                neighbours::list(&dependents)
            ));
            return packages.keep_copy();
        }
        self.installer().install_packages(record, &build)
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
        copies::remove_unused(&systemd::selected_programs(), &of_others);
        Ok(())
    }

    /// Returns the records of the other servers on this host that have an upgrade in progress.
    fn other_records(&self) -> Vec<Record> {
        let entries = self.record_file.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
        let files = entries.map(|entry| entry.path()).filter(|file: &PathBuf| *file != self.record_file);
        files.filter_map(|file| atomic_file::read_json(&file).ok()?).collect()
    }
}
