//! Streams the input of a conversion through the translator to the output.

use std::io::{self, Read};

use bytes::BytesMut;
use crc_fast::{CrcAlgorithm, Digest};
use segue_core::{FaultKind, Loss, Refusal};
use segue_ops::{Event, Progress};
use segue_redis::{
    aof::{self, Ending},
    rdb,
};

use super::{failure::Cause, loss_summary::LossSummary, output::Sink, source::Part};

/// Read chunk size, small enough that a chunk and its translation fit in the CPU cache.
const CHUNK_BYTES: usize = 128 << 10;

/// Error text for a file that starts with a replication header such as `$EOF:…` or `$175`.
const TRANSFER_MARK: &str = "it begins with the mark of a transfer between servers, and no server loads such a file; \
                             remove the first line, such as with `tail -n +2`";

/// A conversion that is ready to run.
pub(super) struct Job {
    pub work: Work,
    pub parts: Vec<Part>,
    /// The output writers: either one for each input file, in the same order, or a single one for all of them.
    pub sinks: Vec<Sink>,
    pub progress: Progress,
}

/// The translator that a conversion applies to its input.
pub(super) enum Work {
    /// Rewrites an RDB file from any release. Trailing bytes are ignored, just as a server ignores them.
    Snapshot { rewriter: Box<rdb::Rewriter>, progress: rdb::Progress, ignored_bytes: u64 },
    /// Rewrites an RDB file or AOF from a known release. `is_same` means that the target release can load that release's files
    /// unchanged, except for module data.
    Log { rewriter: Box<aof::Rewriter>, is_same: bool },
}

#[derive(Debug, Default)]
pub struct Report {
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub losses: LossSummary,
    pub cut_off: Option<CutOff>,
    /// Number of trailing bytes after the end of an RDB file that were dropped.
    pub ignored_bytes: u64,
    pub highest_database: u64,
    /// Whether any part of the output differs from the input.
    pub changed: bool,
    /// Whether the output is an exact copy of the input.
    pub copied: bool,
    /// Whether the output may differ from the original, although nothing was omitted, as if a command has another result on the target.
    has_caveat: bool,
}

impl Report {
    /// Returns the report for a damaged file, of which only the repaired copy was converted.
    #[must_use]
    pub fn of_damaged_file(self) -> Self {
        Self { changed: true, copied: false, has_caveat: true, ..self }
    }

    /// Returns whether the output has all the data of the input.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.losses.of_data().next().is_none() && self.cut_off.is_none() && !self.has_caveat
    }
}

/// Describes a file that ends in an incomplete command or transaction, as happens after a crash.
#[derive(Debug)]
pub struct CutOff {
    pub part: String,
    pub read_bytes: u64,
    pub kept_bytes: u64,
}

impl Job {
    /// Converts all of the input. Blocks until it is done or has failed.
    pub(super) fn run(mut self) -> Result<Report, Cause> {
        let mut report = Report::default();
        for (at, part) in std::mem::take(&mut self.parts).into_iter().enumerate() {
            if let Some(cut_off) = &report.cut_off {
                return Err(Cause::Input(format!("{cut_off}; only the last file may be incomplete")));
            }
            self.convert(part, at.min(self.sinks.len().saturating_sub(1)), &mut report)?;
        }
        if let Work::Log { rewriter, .. } = &self.work
            && let Some(caveat) = rewriter.caveat()
        {
            (self.progress)(Event::Warning(caveat.to_owned()));
            report.has_caveat = true;
        }
        report.copied = matches!(self.work, Work::Log { is_same: true, .. }) && !report.changed;
        report.ignored_bytes = self.work.ignored_bytes();
        report.highest_database = match &self.work {
            Work::Snapshot { rewriter, .. } => rewriter.database(),
            Work::Log { rewriter, .. } => rewriter.highest_database(),
        };
        Ok(report)
    }

    /// Converts one input file, and writes the result to `self.sinks[sink]`.
    fn convert(&mut self, mut part: Part, sink: usize, report: &mut Report) -> Result<(), Cause> {
        let Some(sink) = self.sinks.get_mut(sink) else { return Ok(()) };
        let mut input = BytesMut::new();
        let mut output = BytesMut::new();
        let mut losses = Vec::new();
        let mut read_bytes = 0u64;
        let [mut original, mut result] = [(); 2].map(|()| Digest::new(CrcAlgorithm::Crc64Nvme));
        loop {
            let read = read_chunk(&mut part.reader, &mut input);
            let read = read.map_err(|e| Cause::Input(format!("cannot read {}: {e}", part.name)))?;
            if read.is_empty() {
                break;
            }
            let is_first = read_bytes == 0;
            if is_first && read.starts_with(b"$") {
                return Err(Cause::Input(format!("{}: {TRANSFER_MARK}", part.name)));
            }
            read_bytes = read_bytes.saturating_add(read.len() as u64);
            (self.progress)(Event::Read(read.len() as u64));
            if !report.changed {
                original.update(read);
            }
            let first = if is_first { read.to_vec() } else { Vec::new() };
            let fed = self.work.feed(&mut input, &mut output, &mut losses);
            fed.map_err(|fault| self.work.failure(fault, &part.name))?;
            for loss in losses.drain(..) {
                report.losses.add(&loss);
            }
            // Most files differ in their header already, which saves both checksums.
            report.changed |= first.iter().zip(&output).any(|(before, after)| before != after);
            if !report.changed {
                result.update(&output);
            }
            sink.write(&output)?;
            output.clear();
        }
        let ending = self.work.end_file(&input).map_err(|fault| self.work.failure(fault, &part.name))?;
        if let Ending::CutOff(kept) = ending {
            sink.truncate(kept.written_bytes)?;
            let cut_off = CutOff { part: part.name, read_bytes, kept_bytes: kept.read_bytes };
            report.cut_off = Some(cut_off);
        }
        report.changed |= original.finalize() != result.finalize() || report.cut_off.is_some();
        report.read_bytes = report.read_bytes.saturating_add(read_bytes);
        report.written_bytes = report.written_bytes.saturating_add(sink.end_part()?);
        Ok(())
    }
}

/// Reads the next chunk into the end of `input` and returns it. An empty slice means EOF.
pub(crate) fn read_chunk<'a>(from: &mut dyn Read, input: &'a mut BytesMut) -> io::Result<&'a [u8]> {
    let before = input.len();
    input.resize(before + CHUNK_BYTES, 0);
    let count = loop {
        match from.read(&mut input[before..]) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => break read?,
        }
    };
    input.truncate(before + count);
    Ok(&input[before..])
}

impl Work {
    /// Configures the translator for a standalone file, which may be either an RDB file or an AOF.
    pub(super) fn of_single_file(self) -> Self {
        match self {
            Self::Log { rewriter, is_same } => Self::Log { rewriter: Box::new(rewriter.or_rdb()), is_same },
            Self::Snapshot { .. } => self,
        }
    }

    fn feed(
        &mut self,
        input: &mut BytesMut,
        output: &mut BytesMut,
        losses: &mut Vec<Loss>,
    ) -> Result<(), FaultKind> {
        match self {
            Self::Snapshot { rewriter, progress, ignored_bytes } => {
                let begins_commands =
                    |input: &BytesMut| input.first().copied().is_some_and(aof::begins_commands);
                let mut is_log = rewriter.position() == 0 && begins_commands(input);
                if *progress == rdb::Progress::More && !is_log {
                    *progress = rewriter.feed(input, output, losses)?;
                }
                if *progress == rdb::Progress::Done {
                    is_log |= *ignored_bytes == 0 && begins_commands(input);
                    *ignored_bytes = ignored_bytes.saturating_add(input.len() as u64);
                    input.clear();
                }
                if is_log {
                    let detail = "it contains commands, as an AOF does, which does not name the release that wrote it: \
                                  add --from RELEASE";
                    return Err(FaultKind::Malformed { what: "RDB file", detail: detail.to_owned() });
                }
                Ok(())
            }
            Self::Log { rewriter, .. } => rewriter.feed(input, output, losses),
        }
    }

    fn end_file(&mut self, left: &[u8]) -> Result<Ending, FaultKind> {
        match self {
            Self::Snapshot { rewriter, .. } => rewriter.finish().map(|()| Ending::Whole),
            Self::Log { rewriter, .. } => rewriter.end_file(left),
        }
    }

    fn ignored_bytes(&self) -> u64 {
        match self {
            Self::Snapshot { ignored_bytes, .. } => *ignored_bytes,
            Self::Log { rewriter, .. } => rewriter.ignored_bytes(),
        }
    }

    fn failure(&self, fault: FaultKind, part: &str) -> Cause {
        let position_bytes = match self {
            Self::Snapshot { rewriter, .. } => rewriter.position(),
            Self::Log { rewriter, .. } => rewriter.position(),
        };
        match fault {
            FaultKind::Refused(Refusal::Loss { to, loss }) => {
                let remedy = match loss.kind {
                    "module-aux" | "module-type" | "module-command" | "key-metadata" => MODULE_REMEDY,
                    "unknown-command" => COMMAND_REMEDY,
                    _ => CONTENT_REMEDY,
                };
                Cause::Refused { refusal: format!("{to} cannot represent {loss}"), remedy }
            }
            fault => Cause::Input(format!("{part} at byte {position_bytes}: {fault}")),
        }
    }
}

const MODULE_REMEDY: &str = "if that server has the module too, list it with --modules; otherwise omit the content with --loss degrade";
const COMMAND_REMEDY: &str = "if it is of a module that both servers have, name that with --modules; if both have renamed a \
                              command, add --renamed COMMAND=NAME; otherwise omit it with --loss degrade";
const CONTENT_REMEDY: &str = "delete it from the server, or omit it with --loss degrade";

impl std::fmt::Display for CutOff {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { part, read_bytes, kept_bytes } = self;
        write!(
            f,
            "{part} is incomplete: its {read_bytes} bytes end inside a command or transaction that begins at byte {kept_bytes}"
        )
    }
}
