//! Finds the data of a failed server whose directory has changed since its record.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use segue_store::failure::StoredData;

use super::{Node, record::Record, server::Server, unit_options::UnitOptions};
use crate::files::{DataFiles, LastLog, directories::Relocation};

/// Where a failed server has left its data.
struct Location {
    /// The directory that the unit or the config has got since the record, unless the recorded one has later data.
    saved: PathBuf,
    /// Whether the recorded one may have the newest data nevertheless.
    is_unproven: bool,
    /// A directory with still later data, in which only the sidecar has seen the server.
    unsaved: Option<PathBuf>,
    /// The files in the last of these.
    data: DataFiles,
    last_log: LastLog,
}

impl Node<'_> {
    /// Returns the directory and the files with the newest data, even if [`Self::follow_directory`] would refuse them.
    pub(super) fn locate_data(&self, record: &Record) -> Result<(PathBuf, DataFiles)> {
        let Location { saved, unsaved, data, .. } = self.locate(record)?;
        Ok((unsaved.unwrap_or(saved), data))
    }

    /// Describes the files of [`Self::locate_data`].
    pub(super) fn examine_data(&self, record: &Record) -> Result<StoredData> {
        let Location { saved, unsaved, data, last_log, .. } = self.locate(record)?;
        record.server()?.service.account.run(|| data.examine(&unsaved.unwrap_or(saved), &last_log))
    }

    /// Records the directory with the newest data, so that the next steps work on that.
    pub(super) fn follow_directory(&self, record: &mut Record) -> Result<()> {
        let location = self.locate(record)?;
        if self.has_only_copy(record) && !self.request.waives_data {
            location.check(record.server()?)?;
        }
        if location.saved == record.server()?.dir {
            return Ok(());
        }
        self.reporter.note(format!(
            "the server's latest files are in {}; any in {} stay there",
            location.saved.display(),
            record.server()?.dir.display()
        ));
        record.servers[0].dir = location.saved;
        self.save(record)
    }

    /// Fails if the files of a server with persistence are gone. Neither release may then be started, because it would serve without
    /// the data.
    pub(super) fn check_files_remain(&self, record: &Record, data: &DataFiles) -> Result<()> {
        let Server { dir, config, service, .. } = record.server()?;
        let may_have_saved = record.before.get("save").is_none_or(|points| !points.is_empty());
        let had_files = record.has_new_data && (data.appends || may_have_saved);
        let needs_files = had_files && self.has_only_copy(record) && !self.request.waives_proof;
        ensure!(
            !needs_files || data.exist(dir),
            "the master would start empty, because {} has no data files: put them back, or set dir in {} if you have moved them, \
             and run segue upgrade resume; or accept the loss with segue upgrade waive only-copy",
            dir.display(),
            config.display()
        );
        let needs_log = needs_files && data.appends && !data.is_snapshot_begun_after_log(dir);
        if needs_log && let Some(part) = service.account.run(|| Ok(data.missing_part(dir)))? {
            bail!(
                "{} is missing, although the manifest lists it: if the server's dir was changed before its last rewrite, copy the \
                 files that the manifest lists from the previous directory, and run segue upgrade resume",
                part.display()
            );
        }
        Ok(())
    }

    fn locate(&self, record: &Record) -> Result<Location> {
        let Server { dir: recorded, service, .. } = record.server()?;
        let given = UnitOptions::of(service.unit.as_ref())?;
        self.with_evidence(record, |evidence| {
            // One that the server wasn't using when it was examined may be another server's.
            let is_new = |dir: &Path| {
                let is_edited = record.examined.as_ref().is_some_and(|then| then.dir.as_deref() != Some(dir));
                dir != recorded && (is_edited || evidence.polled_dir() == Some(dir))
            };
            let configured =
                evidence.config.and_then(|config| given.data_dir(config)).filter(|dir| is_new(dir));
            let relocation = configured.as_ref().map(|dir| record.data.relocation(recorded, dir, evidence));
            let saved = configured
                .filter(|_| relocation != Some(Relocation::Pending))
                .unwrap_or_else(|| recorded.clone());
            let unsaved = record.data.unsaved_dir(&saved, evidence).map(Path::to_owned);
            let data = record.data.newest(unsaved.as_ref().unwrap_or(&saved), evidence);
            Location {
                saved,
                is_unproven: relocation == Some(Relocation::Unproven),
                unsaved,
                data,
                last_log: evidence.last_log(),
            }
        })
    }
}

impl Location {
    /// Fails if a start from the saved directory may lack data.
    fn check(&self, server: &Server) -> Result<()> {
        let (saved, config) = (self.saved.display(), server.config.display());
        let remedy = |dir: &Path| {
            format!(
                "set dir {} in {config}, and in its unit if that has --dir, and run segue upgrade resume",
                dir.display()
            )
        };
        // Only the sidecar's request has that path, and it must not make the helper hand other data to the server.
        if let Some(unsaved) = &self.unsaved {
            bail!(
                "the server's newest data is in {}, but it would start from {saved}: {}; or accept the loss with segue upgrade waive \
                 data-missing",
                unsaved.display(),
                remedy(unsaved)
            );
        }
        ensure!(
            !self.is_unproven,
            "{0} and {saved} have different data, and it is not known whether the server has used the latter: if it hasn't, {1}; \
             to start from {saved}, run segue upgrade waive data-missing",
            server.dir.display(),
            remedy(&server.dir)
        );
        Ok(())
    }
}
