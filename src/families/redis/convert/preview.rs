//! Previews what a server's files would lose in another release, without writing anything.

use std::path::Path;

use bytes::BytesMut;
use segue_core::{Limits, LossPolicy, Release};
use segue_ops::Error;
use segue_redis::{TargetStore, aof, releases::StoreKind};

use super::{
    lists_redis_json, loss_summary::LossSummary, rewrite::read_chunk, shared_modules, source::Source,
};

/// The source and target releases of a preview, and the modules that the target will load.
pub struct Preview<'a> {
    pub from: &'a Release,
    pub to: &'a Release,
    pub modules: &'a [String],
}

impl Preview<'_> {
    /// Returns one line for each kind of data that a snapshot or an AOF would lose, which includes old versions of keys. `log_name`
    /// is the server's `appendfilename`.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn of_file(&self, file: &Path, log_name: &Path) -> Result<Vec<String>, Error> {
        let rewriter = aof::Rewriter::new(self.from, self.to, LossPolicy::Degrade, Limits::default());
        let shares_json = lists_redis_json(self.modules) && self.to.store() == StoreKind::Valkey.store();
        let rewriter = rewriter.ok_or_else(|| self.unknown())?.for_store(&self.store());
        let mut rewriter = rewriter.with_json_module(shares_json).or_rdb();
        let mut output = BytesMut::new();
        let mut losses = Vec::new();
        let mut summary = LossSummary::default();
        for mut part in Source::open_log(file, log_name)?.parts {
            let mut input = BytesMut::new();
            while !read_chunk(&mut part.reader, &mut input).map_err(Error::cannot("read", file))?.is_empty() {
                rewriter.feed(&mut input, &mut output, &mut losses).map_err(Error::failed)?;
                losses.drain(..).for_each(|loss| summary.add(&loss));
                output.clear();
            }
            rewriter.end_file(&input).map_err(Error::failed)?;
        }
        Ok(summary.of_data().collect())
    }

    fn store(&self) -> TargetStore {
        TargetStore { modules: shared_modules(self.modules), ..TargetStore::default() }
    }

    fn unknown(&self) -> Error {
        Error::invalid(format_args!("Segue can't convert from {} to {}", self.from, self.to))
    }
}
