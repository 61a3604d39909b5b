//! Installs a build and switches the server and its Sentinels over to it.
//!
//! Packages and reloads of systemd are slow, so a switch has three parts, of which only the second runs while the server is down.

use std::path::Path;

use anyhow::Result;
use segue_hosts::{helper::Reporter, systemd::Unit};

use super::{
    builds::Build,
    left_log::LeftLog,
    migrate,
    record::Record,
    restart::{start_sentinel, stop_sentinel},
};

pub struct Installer<'a> {
    pub record_file: &'a Path,
    pub reporter: &'a Reporter,
    /// Whether Segue chooses which binary the server starts with. False if the operator's own start hook chooses it.
    pub selects_server: bool,
}

impl Installer<'_> {
    /// Installs a build's packages, if it has any. Another product's units are masked during the installation, so that a reboot
    /// can't start them.
    pub fn install_packages(&self, record: &mut Record, build: &Build) -> Result<()> {
        let Some(packages) = &build.packages else { return Ok(()) };
        if record.held_units.is_empty() {
            record.held_units = migrate::units_to_hold(record.server()?, build)?;
            record.save(self.record_file)?;
        } else if let Some(interrupted) = record.new.build.packages.as_ref().filter(|new| *new != packages) {
            // The rollback doesn't depend on them, but the package manager's next run does.
            let _stays_broken = interrupted.install();
        }
        record.held_units.iter().try_for_each(|unit| unit.control(&["mask"]))?;
        let was_installed = packages.are_installed()?;
        packages.install()?;
        if !was_installed {
            self.reporter.note(format!("installed {} {}", packages.names.join(", "), packages.version));
        }
        migrate::release_units(&std::mem::take(&mut record.held_units))?;
        record.save(self.record_file)
    }

    /// Records the units that stopping the entry of `record.servers` at `index` will stop too.
    pub fn note_dependents(&self, record: &mut Record, index: usize) -> Result<()> {
        let Some(unit) = &record.servers[index].service.unit else { return Ok(()) };
        let mut found = unit.dependents()?;
        found.retain(|unit| !record.dependents.contains(unit));
        if found.is_empty() {
            return Ok(());
        }
        record.dependents.extend(found);
        record.save(self.record_file)
    }

    /// Does the slow part of [`Self::switch`] while the server still runs. Does nothing unless `build` is on disk.
    pub fn stage(&self, record: &mut Record, build: &Build) -> Result<()> {
        let server = record.server()?.clone();
        let Some(unit) = &server.service.unit else { return Ok(()) };
        let program = server.program_of(build)?;
        if !build.is_at(&program, &server.service.account) {
            return Ok(());
        }
        let Some(destination) = migrate::destination(&server, build) else { return unit.stage(&program) };
        self.open_crossing(record, 0, &destination, build)?;
        destination.stage(&program)?;
        unit.relax(&[])?;
        // As a placeholder, it may be active. This also stops the units that require it, so it comes last.
        destination.control(&["stop"])
    }

    /// Returns whether [`Self::stage`] has left nothing slow to do.
    pub fn is_staged(record: &Record, build: &Build) -> Result<bool> {
        let server = record.server()?;
        let unit = migrate::destination(server, build).or_else(|| server.service.unit.clone());
        Ok(unit.is_some_and(|unit| server.staged_program(&unit, build).is_some()))
    }

    /// Configures the stopped entry of `record.servers` at `index` to start from `build`, which must be on disk.
    pub fn switch(&self, record: &mut Record, index: usize, build: &Build) -> Result<()> {
        if let Some(destination) = migrate::destination(&record.servers[index], build) {
            if destination.staged().is_none() {
                self.open_crossing(record, index, &destination, build)?;
                destination.control(&["stop"])?;
            }
            let moved = migrate::copy_config(
                &record.servers[index],
                destination,
                build,
                &mut record.left_files,
                self.reporter,
            )?;
            record.moving = Some((index, std::mem::replace(&mut record.servers[index], moved)));
            record.save(self.record_file)?;
            self.complete_move(record)?;
        }
        if record.is_sentinel(index) || self.selects_server {
            record.servers[index].select(build)?;
        }
        Ok(())
    }

    fn open_crossing(
        &self,
        record: &mut Record,
        index: usize,
        destination: &Unit,
        build: &Build,
    ) -> Result<()> {
        let server = &record.servers[index];
        let crossing = match record.crossings.iter().find(|crossing| crossing.has(destination)) {
            Some(open) => open.clone(),
            None => {
                let crossing = migrate::crossing(server, destination, &build.product)?;
                record.crossings.push(crossing.clone());
                record.save(self.record_file)?;
                crossing
            }
        };
        migrate::open(server, &crossing, destination, &build.product)
    }

    pub fn complete_move(&self, record: &mut Record) -> Result<()> {
        let Some((index, left)) = record.moving.take() else { return Ok(()) };
        let server = &record.servers[index];
        // Segue 0.4 began its moves without a crossing.
        if let Some(unit) = &server.service.unit
            && !record.crossings.iter().any(|crossing| crossing.has(unit))
        {
            let mut crossing = migrate::crossing(&left, unit, &server.product)?;
            crossing.starts_at_boot |= server.starts_at_boot;
            migrate::open(&left, &crossing, unit, &server.product)?;
            record.crossings.push(crossing);
        }
        migrate::take_over(&left, server, (!record.is_sentinel(index)).then_some(&record.data))?;
        if !record.is_sentinel(index) {
            record.left_log = LeftLog::of(&left, server);
        }
        record.save(self.record_file)
    }

    /// Completes the unit files of the entry of `record.servers` at `index`, which is running again, and starts the units that have
    /// stopped with it.
    pub fn settle(&self, record: &mut Record, index: usize) -> Result<()> {
        let Some(unit) = record.servers[index].service.unit.clone() else { return Ok(()) };
        if let Some(at) = record.crossings.iter().position(|crossing| crossing.has(&unit)) {
            let crossing = record.crossings.remove(at);
            let Unit(vacant) = crossing.close(&unit)?;
            self.reporter.note(format!("{vacant} now only requires {}", unit.0));
        }
        for dependent in std::mem::take(&mut record.dependents) {
            let name = &dependent.0;
            match dependent.control(&["start", "--no-block"]) {
                Ok(()) => self.reporter.note(format!("starting {name} again, which requires {}", unit.0)),
                Err(why) => self
                    .reporter
                    .warn(format!("{name} has stopped with {}, and can't be started again: {why:#}", unit.0)),
            }
        }
        record.save(self.record_file)?;
        unit.restore()
    }

    /// Restarts the Sentinels with `build`, which must be on disk.
    pub async fn switch_sentinels(&self, record: &mut Record, build: &Build) -> Result<()> {
        for index in usize::from(!record.is_sentinel(0))..record.servers.len() {
            self.note_dependents(record, index)?;
            stop_sentinel(&record.servers[index], build, self.reporter).await?;
            self.switch(record, index, build)?;
            start_sentinel(&record.servers[index], build, self.reporter).await?;
            self.settle(record, index)?;
        }
        Ok(())
    }
}
