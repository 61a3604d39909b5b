//! A read-only pass over a snapshot or AOF that determines whether it needs converting.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

use bytes::BytesMut;
use segue_core::{FaultKind, Limits, LossPolicy, Release};
use segue_ops::Error;
use segue_redis::{TargetStore, aof::Rewriter, rdb::Content};

use super::{
    rewrite::read_chunk,
    shared_modules,
    source::{Part, Source},
};

/// Number of bytes at the end of a snapshot that are searched for auxiliary module data when the keys are skipped. Module data
/// that starts before this range is too long to be empty.
const TAIL_BYTES: u64 = 4096;

/// Checks whether the release `to` can load a file. Unknown commands are assumed to be loadable, and so is module data, unless
/// its encoding is too new for one of the `module_versions`.
pub struct Inspector<'a> {
    pub from: &'a Release,
    pub to: &'a Release,
    pub renamed: &'a [(String, String)],
    /// Entries such as `ReJSON=80200`.
    pub module_versions: &'a [String],
    /// The server's `appendfilename`.
    pub log_name: &'a Path,
    /// Whether `from` really wrote the commands. Otherwise `to` may have, so they are taken to mean what they do there.
    pub is_writer_known: bool,
    /// See [`Options::shares_json`](super::Options::shares_json).
    pub shares_json: bool,
    /// Whether a transaction counts as a change.
    pub unwraps_transactions: bool,
    /// A predicate on the content found so far. The inspection stops early once it returns true.
    pub is_enough: fn(&Content) -> bool,
    /// A predicate that returns true if a file's keys can be skipped. It must return false for any file that isn't a plain
    /// snapshot.
    pub skips_keys_of: &'a dyn Fn(&Path) -> bool,
}

pub struct Inspection {
    pub content: Content,
    /// The error that prevented the rest of the input from being read, if any.
    pub error: Option<Error>,
}

impl Inspector<'_> {
    /// Inspects a file or an AOF directory.
    #[must_use]
    pub fn inspect(&self, input: &Path) -> Inspection {
        let Some(rewriter) = Rewriter::new(self.from, self.to, LossPolicy::Refuse, Limits::default()) else {
            let error = Error::failed(format_args!("Segue doesn't know {}", self.to));
            return Inspection { content: Content::default(), error: Some(error) };
        };
        let modules = shared_modules(&[&["all".to_owned()], self.module_versions].concat());
        let store = TargetStore { modules, databases: None, renamed: self.renamed.to_vec() };
        let rewriter = rewriter.unwrapping_transactions(self.unwraps_transactions);
        let mut rewriter = rewriter.for_store(&store).with_json_module(self.shares_json).or_rdb();
        if !self.is_writer_known {
            rewriter = rewriter.with_targets_meanings();
        }
        let mut tails = Vec::new();
        let read = self.read(input, &mut rewriter, &mut tails);
        let mut content = rewriter.content();
        content.add_trailing_modules(&tails);
        let error = match read {
            Ok(()) => None,
            Err(Stop::Loss) => {
                (content.is_changed, content.has_data) = (true, true);
                None
            }
            Err(Stop::Unreadable(error)) => Some(error),
        };
        Inspection { content, error }
    }

    /// Feeds the file at `path`, or each file of an AOF directory, to `rewriter`. If a file's keys are skipped, its last bytes
    /// are appended to `tails`, to be searched for module data.
    fn read(&self, path: &Path, rewriter: &mut Rewriter, tails: &mut Vec<u8>) -> Result<(), Stop> {
        let unreadable = |error| Stop::Unreadable(Error::cannot("read", path)(error));
        let mut output = BytesMut::new();
        let mut losses = Vec::new();
        let source = Source::open_log(path, self.log_name).map_err(Stop::Unreadable)?;
        'parts: for Part { mut reader, path, .. } in source.parts {
            let mut input = BytesMut::new();
            let skips_keys = (self.skips_keys_of)(&path);
            while !read_chunk(&mut reader, &mut input).map_err(unreadable)?.is_empty() {
                rewriter.feed(&mut input, &mut output, &mut losses)?;
                output.clear();
                losses.clear();
                let content = rewriter.content();
                if (self.is_enough)(&content) {
                    return Ok(());
                }
                if skips_keys && content.has_data {
                    read_tail(&path, tails).map_err(unreadable)?;
                    rewriter.leave_file();
                    continue 'parts;
                }
            }
            rewriter.end_file(&input)?;
        }
        Ok(())
    }
}

fn read_tail(path: &Path, into: &mut Vec<u8>) -> io::Result<()> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    file.take(TAIL_BYTES).read_to_end(into).map(drop)
}

enum Stop {
    Loss,
    Unreadable(Error),
}

impl From<FaultKind> for Stop {
    fn from(fault: FaultKind) -> Self {
        match fault {
            FaultKind::Refused(_) => Self::Loss,
            fault => Self::Unreadable(Error::failed(fault)),
        }
    }
}
