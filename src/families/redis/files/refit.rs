//! Makes the files of a stopped server on a host loadable by its next release.
//!
//! Whether a file needs converting is decided as for `segue prepare`. But a host has two more ways out than a container: a replica
//! can resync, and a snapshot that was saved at the stop can replace the append-only files.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::atomic_file;
use segue_core::{LossPolicy, Release};
use segue_hosts::helper::Reporter;
use segue_ops::Event;
use segue_redis::aof::{self, Layout};
use segue_store::{
    failure::KeepScope,
    upkeep::{Activity, Work},
};
use tempfile::TempPath;

use super::{
    data::is_manifest,
    decide::{self, Conversion, Knowledge, Plan, Server, Volume},
    judge::Judge,
};
use crate::convert::{self, Report};

/// Progress is reported each time this many bytes have been processed.
const REPORT_BYTES: u64 = 8 << 20;
const NOWHERE: &str = "/dev/null";

pub struct Refit<'a> {
    pub judge: Judge,
    pub reporter: &'a Reporter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fitted {
    Readable,
    /// The server's files were set aside, so it will start empty. Holds the reason.
    Empty(String),
}

/// The files have content that the release can't hold.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct RefusedContent(String);

/// What is known about the snapshot beside a server's append-only files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FinalSave {
    /// No write has followed it in the log.
    Done,
    /// The stop has saved none.
    Skipped,
    /// It may be from a background save. That creates its file some time after the fork, so it may lack writes that look older.
    /// So may any snapshot after which the clock was set back.
    Unknown,
    /// Likewise, but it may replace a log that can't be converted.
    Presumed,
}

impl Refit<'_> {
    /// Prepares a server that can resync. Its master may fail first, so the files that it will load are converted if that is
    /// lossless. All other files that it can't load are set aside. With `uses_snapshot`, the server starts from an up-to-date snapshot even if AOF is enabled.
    ///
    /// # Errors
    /// Fails if a file can't be moved or the step is cancelled.
    pub fn for_replica(&self, uses_snapshot: bool) -> Result<Fitted> {
        let Judge { dir, files, release, .. } = &self.judge;
        let log = files.append_only(dir);
        let needs_log = files.appends && !(uses_snapshot && files.has_fresh_snapshot(dir));
        let keeps_log = !log.is_empty() && self.finds_log(needs_log) && self.keep_log(needs_log)?;
        // Its master has any writes that the snapshot lacks.
        if needs_log && !keeps_log && !log.is_empty() && self.for_only_copy(FinalSave::Done, None).is_ok() {
            return self.convert_or_drop_snapshot().map(|_| Fitted::Readable);
        }
        self.reporter.check()?;
        let mut fitted = Fitted::Readable;
        if !keeps_log && !log.is_empty() {
            files.set_aside(dir, &log)?;
            if needs_log {
                fitted = Fitted::Empty(format!("{release} can't read the append-only files"));
            }
        }
        if let Some(why) = self.convert_or_drop_snapshot()?
            && !(needs_log && keeps_log)
        {
            fitted = Fitted::Empty(format!("the snapshot was not converted: {why}"));
        }
        Ok(fitted)
    }

    /// Prepares a server that has the only copy of its data. Append-only files that it can't load are replaced with a copy of the
    /// snapshot, which every release accepts as an AOF. They are converted instead unless that is known to have all of their writes.
    /// Content may be omitted only if there is a name under which to keep the `original` snapshot.
    ///
    /// # Errors
    /// Fails if the server would lose data. In that case, no files have been set aside.
    pub fn for_only_copy(&self, save: FinalSave, original: Option<&Path>) -> Result<()> {
        let Judge { dir, files, .. } = &self.judge;
        if !files.appends || !files.has_log(dir) {
            return self.use_snapshot(original, None);
        }
        let in_place = if self.finds_log(true) {
            match self.plan_log()?.conversions.pop() {
                None => return self.convert_or_drop_snapshot().map(drop),
                Some(conversion) if conversion.only_unwraps => {
                    self.rewrite_log(&conversion, &self.parts_in_place(), original.is_some())
                        .context("it would drop the transactions in its append-only files")?;
                    return self.convert_or_drop_snapshot().map(drop);
                }
                conversion => conversion,
            }
        } else {
            None
        };
        let may_be_complete = save != FinalSave::Skipped && files.is_snapshot_begun_after_log(dir);
        if may_be_complete && save == FinalSave::Done {
            return self.use_snapshot(original, None);
        }
        let converted = match in_place {
            Some(conversion) => self.rewrite_log(&conversion, &self.parts_in_place(), original.is_some()),
            None => self.join_log(original.is_some()),
        };
        match converted.context("its append-only files can't be converted") {
            // They may have writes of content that has been deleted since.
            Err(why) if may_be_complete => {
                self.reporter.check()?;
                ensure!(
                    save == FinalSave::Presumed,
                    "{why:#}, and its snapshot may lack the last writes (segue upgrade rollback --accept-losses continues anyway)"
                );
                self.use_snapshot(original, Some(&why))
            }
            converted => converted,
        }
    }

    /// Has the server start from its snapshot. With a `log_failure`, the append-only files may be newer, and are kept.
    fn use_snapshot(&self, original: Option<&Path>, log_failure: Option<&anyhow::Error>) -> Result<()> {
        let Judge { dir, files, release, .. } = &self.judge;
        ensure!(
            dir.join(&files.snapshot).exists(),
            "the server has not saved a snapshot when it stopped, and {release} has nothing else to load"
        );
        for conversion in self.plan_snapshot()?.conversions {
            self.convert_snapshot(&conversion, original).context("its snapshot can't be converted")?;
        }
        if let Some(why) = log_failure
            && let Some(kept) = files.keep(dir, KeepScope::All)?
        {
            self.reporter.warn(format!(
                "the server starts from its snapshot, because {why:#}; unless it saved that at its shutdown, its very last writes may \
                 only be in the append-only files in {}",
                kept.display()
            ));
        }
        if files.appends { files.rebuild_log(dir) } else { Ok(()) }
    }

    /// Like [`Self::for_only_copy`], if it is unknown whether the server uses its append-only files. They may be a leftover, so a
    /// newer snapshot must not be dropped.
    ///
    /// # Errors
    /// Fails if the server might lose data.
    pub(crate) fn for_only_copy_of_either_kind(&self, save: FinalSave) -> Result<()> {
        let Judge { dir, files, .. } = &self.judge;
        if files.is_snapshot_begun_after_log(dir) {
            for conversion in self.plan_snapshot()?.conversions {
                self.convert_snapshot(&conversion, None).context("its snapshot can't be converted")?;
            }
        }
        self.for_only_copy(save, None)
    }

    /// Returns whether a running server's append-only files would do without a snapshot. They may contain past writes that the next
    /// release can't represent, even if that data has since been deleted.
    #[must_use]
    pub fn can_use_log(&self) -> bool {
        let Judge { dir, files, .. } = &self.judge;
        let is_lossless = |conversion: &Conversion| {
            let parts = files.log_parts(dir);
            parts.iter().all(|part| self.convert_exactly(conversion, part, NOWHERE.as_ref()).is_ok())
        };
        files.appends
            && !files.append_only(dir).is_empty()
            && self.finds_log(true)
            && self
                .plan_log()
                .is_ok_and(|plan| plan.warnings.is_empty() && plan.conversions.iter().all(is_lossless))
    }

    /// Returns whether a replica can keep its append-only files. Their transactions are unwrapped if it would otherwise drop them.
    fn keep_log(&self, starts_from_log: bool) -> Result<bool> {
        let Plan { conversions, warnings } = self.plan_log()?;
        let is_usable = |conversion: &Conversion| {
            conversion.only_unwraps && (!starts_from_log || self.convert_log(conversion).is_ok())
        };
        Ok(warnings.is_empty() && conversions.iter().all(is_usable))
    }

    /// Returns whether the server would look for its log where it is. A release that keeps a directory takes over a single file
    /// only if it starts from that.
    fn finds_log(&self, starts_from_log: bool) -> bool {
        let Judge { dir, files, release, .. } = &self.judge;
        let has_file = dir.join(&files.append_file).exists();
        let has_directory = files.append_only(dir).len() > usize::from(has_file);
        match aof::layout(release) {
            Some(Layout::File) => !has_directory,
            _ => has_directory || starts_from_log,
        }
    }

    fn plan_log(&self) -> Result<Plan> {
        self.plan(true, &Volume { snapshot: None, ..self.judge.own_files() })
    }

    fn plan_snapshot(&self) -> Result<Plan> {
        self.plan(false, &Volume { snapshot: self.judge.own_files().snapshot, ..Volume::default() })
    }

    fn plan(&self, appends: bool, volume: &Volume) -> Result<Plan> {
        let release = &self.judge.release;
        let layout = aof::layout(release).with_context(|| format!("Segue doesn't know {release}"))?;
        let server =
            Server { layout, knowledge: Knowledge::Exact, appends: Some(appends), relies_on_files: false };
        decide::decide(&server, volume, LossPolicy::Refuse, |file| self.judge.fit(file))
            .map_err(|ignored| anyhow!(ignored.0))
    }

    /// Makes the snapshot loadable without loss, or else sets it aside and returns the reason.
    fn convert_or_drop_snapshot(&self) -> Result<Option<String>> {
        let Judge { dir, files, .. } = &self.judge;
        let Plan { conversions, mut warnings } = self.plan_snapshot()?;
        for conversion in conversions {
            warnings.extend(self.convert_snapshot(&conversion, None).err().map(|error| error.to_string()));
        }
        if !warnings.is_empty() {
            self.reporter.check()?;
            files.set_aside(dir, std::slice::from_ref(&files.snapshot))?;
        }
        Ok(warnings.pop())
    }

    fn convert_snapshot(&self, conversion: &Conversion, original: Option<&Path>) -> Result<()> {
        let snapshot = self.judge.dir.join(&conversion.source);
        let Some(original) = original else { return self.convert_exactly(conversion, &snapshot, &snapshot) };
        let temporary = temporary_beside(&snapshot)?;
        let report = run(&self.judge.options(conversion, &snapshot, &temporary), self.reporter)?;
        let losses: Vec<_> = report.losses.of_data().collect();
        if !losses.is_empty() {
            link_or_copy(&snapshot, original)?;
            self.reporter.note(format!("the original snapshot is kept as {}", original.display()));
            self.reporter.newer_files(original.to_owned());
            losses.iter().for_each(|loss| self.reporter.note(format!("omitted {loss}")));
        }
        replace(temporary, &snapshot)
    }

    /// Converts the append-only files in place, without loss.
    fn convert_log(&self, conversion: &Conversion) -> Result<()> {
        self.rewrite_log(conversion, &self.parts_in_place(), false)
    }

    fn parts_in_place(&self) -> Vec<(PathBuf, PathBuf)> {
        self.judge.files.log_parts(&self.judge.dir).into_iter().map(|part| (part.clone(), part)).collect()
    }

    /// Converts a directory of append-only files to the single file of a release before 7.0, and sets the directory aside.
    fn join_log(&self, may_lose: bool) -> Result<()> {
        let Judge { dir, files, .. } = &self.judge;
        let joined = dir.join(&files.append_file);
        let directory = Volume { snapshot: None, log_file: None, ..self.judge.own_files() };
        match self.plan(true, &directory)?.conversions.pop() {
            Some(conversion) => {
                self.rewrite_log(&conversion, &[(dir.join(&conversion.source), joined)], may_lose)?;
            }
            // An earlier attempt has got as far as moving the manifest.
            None => ensure!(joined.exists(), "their manifest is missing or lists no data"),
        }
        let mut parts = files.append_only(dir);
        parts.retain(|name| *name != files.append_file);
        parts.sort_by_key(|name| !is_manifest(name));
        files.set_aside(dir, &parts)
    }

    /// Converts each input to its output. None is replaced unless all of them convert successfully. With `may_lose`, content that the
    /// release can't hold is omitted, and the original files are kept.
    fn rewrite_log(
        &self,
        conversion: &Conversion,
        parts: &[(PathBuf, PathBuf)],
        may_lose: bool,
    ) -> Result<()> {
        let loss = if may_lose { LossPolicy::Degrade } else { LossPolicy::Refuse };
        let appended_at = self.judge.files.appended_at(&self.judge.dir);
        let (mut converted, mut omissions) = (Vec::new(), Vec::new());
        for (input, output) in parts {
            let temporary = temporary_beside(output)?;
            let options = convert::Options { loss, ..self.judge.options(conversion, input, &temporary) };
            omissions
                .extend(run(&options, self.reporter)?.losses.of_data().map(|loss| format!("omitted {loss}")));
            // A leftover must not come to look newer than the snapshot.
            fs::File::open(&temporary)?.set_modified(appended_at)?;
            converted.push((temporary, output));
        }
        if !omissions.is_empty()
            && let Some(kept) = self.judge.files.keep(&self.judge.dir, KeepScope::All)?
        {
            self.reporter.note(format!("the original files are kept in {}", kept.display()));
            self.reporter.newer_files(kept);
        }
        omissions.into_iter().for_each(|omission| self.reporter.note(omission));
        converted.into_iter().try_for_each(|(temporary, output)| replace(temporary, output))
    }

    fn convert_exactly(&self, conversion: &Conversion, input: &Path, output: &Path) -> Result<()> {
        let options =
            convert::Options { loss: LossPolicy::Refuse, ..self.judge.options(conversion, input, output) };
        run(&options, self.reporter).map(drop)
    }
}

fn temporary_beside(file: &Path) -> Result<TempPath> {
    let name = format!("temp-{}", file.file_name().unwrap_or_default().display());
    Ok(TempPath::try_from_path(file.with_file_name(name))?)
}

fn replace(temporary: TempPath, file: &Path) -> Result<()> {
    temporary.persist(file)?;
    Ok(fs::File::open(file.parent().unwrap_or(file))?.sync_all()?)
}

/// Gives a snapshot a second name, or copies it where the file system has no hard links.
///
/// # Errors
/// Fails if neither is possible.
pub fn link_or_copy(snapshot: &Path, kept: &Path) -> Result<()> {
    atomic_file::remove(kept)
        .and_then(|()| fs::hard_link(snapshot, kept).or_else(|_| fs::copy(snapshot, kept).map(drop)))
        .with_context(|| format!("cannot link {} to {}", snapshot.display(), kept.display()))
}

/// Reads an entire snapshot to verify its checksum and that `release` can load it.
///
/// # Errors
/// Fails if the snapshot is corrupt or contains data that the release doesn't support.
pub fn verify_snapshot(file: &Path, release: &Release, reporter: &Reporter) -> Result<()> {
    let options = convert::Options {
        to: release.clone(),
        from: None,
        loss: LossPolicy::Refuse,
        modules: vec!["all".to_owned()],
        lacking_types: Vec::new(),
        shares_json: true,
        unwraps_transactions: false,
        databases: None,
        renamed: Vec::new(),
        input_name: file.display().to_string(),
        input: file.to_owned(),
        output: PathBuf::from(NOWHERE),
    };
    run(&options, reporter).map(drop)
}

/// Runs a conversion, and reports its progress.
fn run(options: &convert::Options, reporter: &Reporter) -> Result<Report> {
    let work = if options.output == Path::new(NOWHERE) { Work::Verifying } else { Work::Converting };
    let total_bytes = fs::metadata(&options.input).ok().map(|file| file.len());
    let done = AtomicU64::new(0);
    let sink = reporter.clone();
    let progress: segue_ops::Progress = Arc::new(move |event| {
        let Event::Read(bytes) = event else { return };
        let done_bytes = done.fetch_add(bytes, Relaxed) + bytes;
        sink.activity((done_bytes % REPORT_BYTES < bytes).then_some(Activity {
            work,
            done_bytes,
            total_bytes,
        }));
    });
    let abandoned = async { while reporter.pause().await.is_ok() {} };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    match runtime.block_on(convert::run(options, abandoned, &progress)) {
        Ok(report) => Ok(report),
        Err(failure) if matches!(failure.cause, convert::Cause::Refused { .. }) => {
            bail!(RefusedContent(failure.cause.to_string()))
        }
        Err(failure) => bail!("{}", failure.cause),
    }
}
