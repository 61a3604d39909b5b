//! Gathers the evidence for an [assessment](segue_api::assessment) from a server.
//!
//! | module | contents |
//! |---|---|
//! | this file | reads a snapshot as the target release would get it |
//! | `counters` | what `INFO` shows |
//! | `transfer` | fetches a snapshot from a server |
//! | `content` | counts and lists what the release can't hold |
//! | `sample` | picks keys of every type and size |
//! | `estimate` | measures them on a real server of the release |
//! | `slots` | adds what the slots of a cluster take |
//! | `files` | does that for a server that isn't running |

mod content;
mod counters;
mod estimate;
mod files;
mod sample;
pub(crate) mod slots;
mod transfer;

use std::{
    io::Read,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use segue_api::assessment::{Content, MemoryEstimate, Method, Reading};
use segue_core::{Limits, Loss, LossPolicy, Release};
use segue_redis::{
    SharedModules, TargetStore,
    rdb::{Progress, Rewriter},
    releases::{Pair, reads_snapshots},
};
use segue_store::driver::ConnectOptions;

use crate::{connection::Connection, convert::read_chunk};
use content::Tally;
pub(crate) use counters::counters_in;
pub use counters::{counters, local_usage, newer_commands, overflow_by_release, usage};
pub use estimate::{Estimator, shapes_memory};
pub use files::limits;
use sample::Sample;

pub const NO_BINARY: &str = "no server of that release is at hand to try; segue rehearse can measure it";

/// One pass over a snapshot.
pub struct Reader {
    rewriter: Rewriter,
    output: BytesMut,
    losses: Vec<Loss>,
    tally: Tally,
    knows_modules: bool,
}

impl Reader {
    /// Prepares to read the data of release `from` for a server of release `to`, which has the `modules` but for `lacking_types`.
    ///
    /// # Errors
    /// Fails if a release is unknown.
    pub fn new(
        from: &Release,
        to: &Release,
        modules: SharedModules,
        lacking_types: &[String],
    ) -> Result<Self> {
        let mut target =
            Pair::new(from, to).with_context(|| format!("Segue can't convert from {from} to {to}"))?.rdb;
        TargetStore { modules, ..TargetStore::default() }.add_to(&mut target);
        target.configuration.modules.exclude(lacking_types);
        let rewriter = Rewriter::new(target, LossPolicy::Degrade, Limits::default());
        Ok(Self {
            rewriter,
            output: BytesMut::new(),
            losses: Vec::new(),
            tally: Tally::default(),
            knows_modules: true,
        })
    }

    /// Like [`Self::new`], for a server that a hook starts with whatever modules it likes.
    pub(crate) fn with_unknown_modules(from: &Release, to: &Release) -> Result<Self> {
        Ok(Self { knows_modules: false, ..Self::new(from, to, SharedModules::All, &[])? })
    }

    /// Also lists the affected keys in a file in `state_dir`, if that can be written.
    #[must_use]
    pub fn listing_in(mut self, state_dir: &Path, server: &ConnectOptions) -> Self {
        self.tally.list_in(&state_dir.join(format!("keys-at-risk-{}.txt", server.address.port())));
        self
    }

    /// Reads a snapshot that the server makes for this purpose. Also returns its size in bytes.
    ///
    /// # Errors
    /// Fails if the server rejects the request or the snapshot can't be parsed.
    pub async fn read_server(mut self, server: &ConnectOptions) -> Result<(Content, u64)> {
        self.rewriter.check_only();
        let mut snapshot = transfer::request(server).await.context("cannot get a snapshot")?;
        let mut input = BytesMut::new();
        while self.feed(&mut input)? == Progress::More {
            transfer::receive(&mut snapshot, &mut input).await.context("the snapshot was cut off")?;
        }
        let bytes = self.rewriter.position();
        Ok((self.finish()?, bytes))
    }

    /// Reads a saved snapshot, and measures a sample of it if there is an `estimator`. `progress` gets the number of bytes read so far,
    /// and can cancel the work.
    ///
    /// # Errors
    /// Fails if the snapshot can't be read.
    pub fn read_file(
        mut self,
        file: &mut dyn Read,
        estimator: Option<&Estimator<'_>>,
        progress: &dyn Fn(u64) -> Result<()>,
    ) -> Result<Reading> {
        let mut sampling = estimator.context(NO_BINARY).and_then(|estimator| Ok((estimator, Sample::new()?)));
        let mut input = BytesMut::new();
        let mut state = Progress::More;
        while state == Progress::More && !read_chunk(file, &mut input)?.is_empty() {
            self.rewriter.item_ends().clear();
            state = self.feed(&mut input)?;
            if let Ok((_, sample)) = &mut sampling
                && let Err(error) = sample.add(&self.output, self.rewriter.item_ends())
            {
                sampling = Err(error);
            }
            progress(self.rewriter.position())?;
        }
        self.rewriter.finish()?;
        let need = sampling.and_then(|(estimator, sample)| {
            let bytes = estimator.estimate(&sample, &|| progress(self.rewriter.position()))?;
            Ok(MemoryEstimate {
                at_ms: now_ms(),
                method: Method::Sampled,
                bytes,
                present_bytes: estimator.usage.data_bytes,
            })
        });
        Ok(Reading {
            content: self.finish().map_err(|error| format!("{error:#}")),
            need: need.map_err(|error| format!("{error:#}")),
        })
    }

    /// Returns what would be lost. Fails if that is nothing only as long as unknown modules are loaded.
    fn finish(self) -> Result<Content> {
        let types = Vec::from_iter(self.rewriter.content().module_types.iter().cloned());
        let content = self.tally.finish();
        ensure!(
            self.knows_modules || types.is_empty() || !content.kinds.is_empty(),
            "the data has the module types {}, and Segue can't see whether the start hook loads their modules",
            types.join(", ")
        );
        Ok(content)
    }

    fn feed(&mut self, input: &mut BytesMut) -> Result<Progress> {
        self.output.clear();
        let progress = self.rewriter.feed(input, &mut self.output, &mut self.losses)?;
        self.losses.drain(..).for_each(|loss| self.tally.add(&loss));
        Ok(progress)
    }
}

/// Reads the data of a server that hooks restart.
pub(crate) async fn without_binary(
    server: &ConnectOptions,
    to: &Release,
    state_dir: &Path,
) -> Result<Reading> {
    let mut connection = Connection::open(server).await?;
    let info = connection.info().await?;
    let from = info.release().context("the server reports no version")?;
    if reads_snapshots(&from, to) && !info.has_added_modules() {
        return Ok(without_snapshot());
    }
    transfer::check_harmless(&mut connection, &info).await?;
    let reader = Reader::with_unknown_modules(&from, to)?.listing_in(state_dir, server);
    Ok(Reading { content: Ok(reader.read_server(server).await?.0), need: Err(NO_BINARY.to_owned()) })
}

/// Returns the reading for a release that loads every snapshot of the running one, so that none has to be made.
pub(crate) fn without_snapshot() -> Reading {
    Reading { content: Ok(Tally::default().finish()), need: Err(NO_BINARY.to_owned()) }
}

#[must_use]
pub fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis()
        .try_into()
        .unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_data_is_in_doubt_unless_the_modules_are_known() {
        const JSON: &[u8] = b"\x07\x01j\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x02{}\0";
        let [new, old] = ["redis-8.0", "redis-7.0"].map(|name| name.parse().unwrap());
        let read = |reader: Result<Reader>, item: &[u8]| {
            let snapshot = [b"REDIS0012", item, sample::END].concat();
            reader.unwrap().read_file(&mut &snapshot[..], None, &|_| Ok(())).unwrap().content
        };
        assert!(read(Reader::with_unknown_modules(&new, &old), JSON).unwrap_err().contains("ReJSON-RL"));
        assert_eq!(read(Reader::with_unknown_modules(&new, &old), b"\0\x01k\x01v").unwrap().keys, 0);
        assert_eq!(read(Reader::new(&new, &old, SharedModules::All, &[]), JSON).unwrap().keys, 0);
    }
}
