//! The host's part in making sure that the only copy is loaded: it keeps the earlier files, and knows what the next start would drop.

use std::{fs, path::PathBuf};

use anyhow::Result;
use segue_hosts::account::Account;
use segue_redis::releases::replays_as_default_user;
use serde::{Deserialize, Serialize};

use super::{
    Node,
    record::{Record, Side},
    server::Server,
    unit_options::{UnitOptions, Variables},
};
use crate::{
    only_copy::kept,
    server::replay::{DefaultUser, Rights},
};

/// A directory with the server's files as they were at a stop.
#[derive(Serialize, Deserialize)]
pub struct Kept {
    dir: PathBuf,
    /// The server may have another user by the time that they are deleted.
    owner: Account,
}

impl Node<'_> {
    /// Keeps the files of the stopped server, if they are the only copy. A file system without hard links mustn't prevent its start.
    pub(super) fn keep_files(&self, record: &mut Record) -> Result<()> {
        if !self.has_only_copy(record) {
            return Ok(());
        }
        let Server { dir, service, .. } = record.server()?;
        let owner = service.account.clone();
        let earlier: Vec<_> = record.kept.iter().map(|kept| kept.dir.clone()).collect();
        match owner.run(|| Ok(kept::link(dir, &record.data, &earlier)?)) {
            Ok(None) => {}
            Ok(Some(dir)) => {
                self.reporter.kept(dir.clone());
                record.kept.push(Kept { dir, owner });
                self.save(record)?;
            }
            Err(why) => self
                .reporter
                .warn(format!("the server's files can't be kept until it has loaded them: {why:#}")),
        }
        Ok(())
    }

    /// Deletes the kept files of a server that has loaded its data. If that is in doubt, they are left to the operator.
    pub(super) fn release_files(&self, record: &mut Record) -> Result<()> {
        if record.kept.is_empty() {
            return Ok(());
        }
        for Kept { dir, owner } in std::mem::take(&mut record.kept) {
            let delete = |account: &Account| account.run(|| Ok(fs::remove_dir_all(&dir)?));
            if !self.request.doubts_load
                && let Err(why) = delete(&owner).or_else(|_| delete(&record.server()?.service.account))
            {
                self.reporter.warn(format!("delete {}, which Segue can't: {why:#}", dir.display()));
            }
        }
        self.save(record)
    }

    /// Reports the files that are left because no start was verified after their stop.
    pub(super) fn mention_kept_files(&self, record: &Record) {
        for Kept { dir, .. } in &record.kept {
            self.reporter.note(format!("delete {} once you have checked the server's data", dir.display()));
        }
    }

    /// Returns whether `target` might drop transactions from an append-only file. That follows from the files, because the server may
    /// be down. Unwrapping them loses nothing, so any doubt counts.
    pub(super) fn drops_transactions(&self, target: &Side) -> Result<bool> {
        let rights = || {
            let Some(record) = self.stored_record()? else { return Ok(None) };
            let server = record.server()?;
            let given = UnitOptions::of(server.service.unit.as_ref())?;
            if given.variables == Variables::Unknown || given.has("user") || given.has("aclfile") {
                return Ok(None);
            }
            let mut files = server.read()?;
            target.changes.apply(&mut files, target.build.level()?, &[]);
            anyhow::Ok(Some(DefaultUser::in_files(&files.config, files.acl.as_ref()).rights))
        };
        Ok(replays_as_default_user(&target.build.release()?) && !matches!(rights(), Ok(Some(Rights::All))))
    }
}
