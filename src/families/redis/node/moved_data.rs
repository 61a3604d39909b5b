//! Finds the data of a failed server whose directory has changed since its record.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Result, bail, ensure};

use super::{Node, record::Record, server::Server, unit_options::UnitOptions};
use crate::files::{DataFiles, path_of};

/// What the server would load from a directory.
struct Contents {
    written_at: Option<SystemTime>,
    log_bytes: Option<u64>,
}

impl Node<'_> {
    /// Returns the directory and the files with the newest data, even if [`Self::follow_directory`] would refuse them.
    pub(super) fn locate_data(&self, record: &Record) -> Result<(PathBuf, DataFiles)> {
        let saved = self.saved_directory(record)?;
        let dir = self.unsaved_directory(record, &saved)?.map_or(saved, Path::to_owned);
        let data = self.newest_files(record, &dir)?;
        Ok((dir, data))
    }

    /// Records the directory with the newest data, so that the next steps work on that.
    pub(super) fn follow_directory(&self, record: &mut Record) -> Result<()> {
        let dir = self.saved_directory(record)?;
        // Only the sidecar's request has that path, and it must not make the helper hand other data to the server.
        if self.has_only_copy(record)
            && !self.request.waives_data
            && let Some(unsaved) = self.unsaved_directory(record, &dir)?
        {
            bail!(
                "the server's newest data is in {0}, but it would start from {1}: set dir {0} in {2}, and in its unit if that has \
                 --dir, and run segue upgrade resume; or accept the loss with segue upgrade waive data-missing",
                unsaved.display(),
                dir.display(),
                record.server()?.config.display()
            );
        }
        if dir == record.server()?.dir {
            return Ok(());
        }
        self.reporter.note(format!("the server's data has moved to {}", dir.display()));
        record.servers[0].dir = dir;
        self.save(record)
    }

    /// Fails if the files of a server with persistence are gone. Neither release may then be started, because it would serve without
    /// the data.
    pub(super) fn check_files_remain(&self, record: &Record) -> Result<()> {
        let Server { dir, config, .. } = record.server()?;
        let has_save_points = record.before.get("save").is_some_and(|points| !points.is_empty());
        let had_files = record.has_new_data && (record.data.appends || has_save_points);
        let needs_files = had_files && self.has_only_copy(record) && !self.request.waives_proof;
        ensure!(
            !needs_files || record.data.exist(dir),
            "the master would start empty, because {} has no data files: put them back, or set dir in {} if you have moved them, \
             and run segue upgrade resume; or accept the loss with segue upgrade waive only-copy",
            dir.display(),
            config.display()
        );
        Ok(())
    }

    /// Returns the directory that the unit or the config has got since the record, unless the recorded one has later data.
    fn saved_directory(&self, record: &Record) -> Result<PathBuf> {
        let server = record.server()?;
        let given = UnitOptions::of(server.service.unit.as_ref())?;
        let configured = server.read().ok().and_then(|files| given.data_dir(&files.config));
        // One that the server wasn't using when it was examined may be another server's.
        let is_new = |dir: &Path| {
            let is_edited = record.examined.as_ref().is_some_and(|then| then.dir.as_deref() != Some(dir));
            is_edited || self.polled_directory() == Some(dir)
        };
        let Some(dir) = configured.filter(|dir| *dir != server.dir && is_new(dir)) else {
            return Ok(server.dir.clone());
        };
        let (new, old) = (self.contents(record, &dir)?, self.contents(record, &server.dir)?);
        // A copy of an earlier log has the time at which it was made.
        let is_partial = self.polled_directory() == Some(&server.dir) && new.log_bytes < old.log_bytes;
        let has_data = new.written_at.is_some() && new.written_at >= old.written_at && !is_partial;
        Ok(if has_data { dir } else { server.dir.clone() })
    }

    /// Returns the directory in which the sidecar last saw the server, if that has later data than the `saved` one.
    fn unsaved_directory(&self, record: &Record, saved: &Path) -> Result<Option<&Path>> {
        let Some(polled) = self.polled_directory().filter(|polled| *polled != saved) else { return Ok(None) };
        let is_later = self.contents(record, polled)?.written_at > self.contents(record, saved)?.written_at;
        Ok(is_later.then_some(polled))
    }

    fn polled_directory(&self) -> Option<&Path> {
        self.request.polled.dir.as_deref().map(path_of)
    }

    fn contents(&self, record: &Record, dir: &Path) -> Result<Contents> {
        let data = self.newest_files(record, dir)?;
        record
            .server()?
            .service
            .account
            .run(|| Ok(Contents { written_at: data.written_at(dir), log_bytes: data.log_bytes(dir) }))
    }
}
