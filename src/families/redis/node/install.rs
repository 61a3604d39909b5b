//! Installs a build and switches the server and its Sentinels over to it.

use std::path::Path;

use anyhow::Result;
use segue_hosts::helper::Reporter;

use super::{
    builds::Build,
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

    /// Configures the stopped server to start from `build`, which must already be on disk, and restarts the Sentinels with that
    /// build.
    pub async fn switch_to(&self, record: &mut Record, build: &Build) -> Result<()> {
        // The server comes first, so that it takes its data along before a Sentinel takes over the directory.
        for index in 0..record.servers.len() {
            let is_sentinel = record.is_sentinel(index);
            if is_sentinel {
                stop_sentinel(&record.servers[index], build, self.reporter).await?;
            }
            if let Some(moved) = migrate::copy_config(&record.servers[index], build)? {
                record.moving = Some((index, std::mem::replace(&mut record.servers[index], moved)));
                record.save(self.record_file)?;
                self.complete_move(record)?;
            }
            if is_sentinel || self.selects_server {
                record.servers[index].select(build)?;
            }
            if is_sentinel {
                start_sentinel(&record.servers[index], build, self.reporter).await?;
            }
        }
        Ok(())
    }

    pub fn complete_move(&self, record: &mut Record) -> Result<()> {
        let Some((index, left)) = record.moving.take() else { return Ok(()) };
        // A boot may have started a Sentinel in its old place.
        left.service.unit.as_ref().map(|unit| unit.control(&["stop"])).transpose()?;
        let data = (!record.is_sentinel(index)).then_some(&record.data);
        migrate::take_over(&left, &record.servers[index], data, self.reporter)?;
        record.save(self.record_file)
    }
}
