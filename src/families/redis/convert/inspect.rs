//! Reads a snapshot or an AOF as a conversion would, but writes nothing.

use std::path::Path;

use bytes::BytesMut;
use segue_core::{FaultKind, Limits, LossPolicy, Release};
use segue_ops::Error;
use segue_redis::{SharedModules, TargetStore, aof::Rewriter, rdb::Content};

use super::{rewrite::read_chunk, source::Source};

pub struct Inspection {
    pub content: Content,
    /// The reason why the rest of the input could not be read.
    pub error: Option<Error>,
}

/// Reads a file or an AOF directory for the release `to`, until `is_enough`. Modules and unknown commands count as loadable.
pub fn inspect(
    input: &Path,
    (from, to): (&Release, &Release),
    renamed: &[(String, String)],
    is_enough: fn(&Content) -> bool,
) -> Inspection {
    let Some(rewriter) = Rewriter::new(from, to, LossPolicy::Refuse, Limits::default()) else {
        let error = Error::failed(format_args!("Segue doesn't know {to}"));
        return Inspection { content: Content::default(), error: Some(error) };
    };
    let store = TargetStore { modules: SharedModules::All, databases: None, renamed: renamed.to_vec() };
    let mut rewriter = rewriter.for_store(&store).with_targets_meanings().or_rdb();
    let read = read(input, &mut rewriter, is_enough);
    let mut content = rewriter.content();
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

fn read(path: &Path, rewriter: &mut Rewriter, is_enough: fn(&Content) -> bool) -> Result<(), Stop> {
    let unreadable = |error| Stop::Unreadable(Error::cannot("read", path)(error));
    let (mut output, mut losses) = (BytesMut::new(), Vec::new());
    for mut part in Source::open(path).map_err(Stop::Unreadable)?.parts {
        let mut input = BytesMut::new();
        while !read_chunk(&mut part.reader, &mut input).map_err(unreadable)?.is_empty() {
            rewriter.feed(&mut input, &mut output, &mut losses)?;
            if is_enough(&rewriter.content()) {
                return Ok(());
            }
            output.clear();
            losses.clear();
        }
        rewriter.end_file(&input)?;
    }
    Ok(())
}
