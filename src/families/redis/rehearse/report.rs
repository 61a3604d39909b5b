//! The result of a rehearsal: what data the older release would keep, and the impact on the live server.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use segue_api::{
    LossesStatus,
    assessment::{Answer, Assessment, Finding},
    upgrade::RehearsalStatus,
};
use segue_core::Grade;
use serde::Serialize;

use super::{
    comparison::Compared,
    live::{Live, LoadWatch},
    scratch::Scratch,
    sidecar::ms,
};

/// The result of a rehearsal, as printed by `--json`. Its field names are a stable interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether the rehearsal passed, with no unexplained differences, no data loss and enough memory.
    pub ok: bool,
    pub at_ms: u64,
    /// The older release that was tested (`--to`).
    pub release: String,
    /// The product and version of the scratch server.
    pub scratch: String,
    /// The product and version of the reference server. `None` means that only a sample of keys was compared, while clients were
    /// writing.
    pub reference: Option<String>,
    pub live: LiveReport,
    pub keys: u64,
    /// Number of keys that were compared again after clients wrote to them. Only available with a reference server.
    pub written_keys: Option<u64>,
    /// Number of keys whose difference is explained by a known loss.
    pub explained: u64,
    /// Keys that differ for no known reason. The list may be truncated.
    pub differences: Vec<Difference>,
    /// Total number of keys that differ for no known reason.
    pub differences_total: u64,
    /// Number of keys whose values couldn't be checked for losses, usually because they are too large.
    pub unread_keys: Option<u64>,
    pub losses: Vec<LossCount>,
    pub snapshot_bytes: u64,
    pub duration_ms: u64,
    /// Whether the release has room for the data, and the commands that it lacks.
    pub findings: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LiveReport {
    pub store: String,
    pub release: String,
    pub fork_us: u64,
    pub memory_before_bytes: u64,
    pub memory_peak_bytes: u64,
    /// Copy-on-write memory that the live server used during the snapshot.
    pub copied_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    pub key: String,
    pub db: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LossCount {
    pub kind: String,
    /// The grade of the loss: `data` or `bookkeeping`.
    pub grade: String,
    pub count: u64,
    /// Number of keys affected by this kind of loss in the full comparison. Only available with a reference server.
    pub keys: Option<u64>,
    /// An example of an affected key.
    pub example: Option<String>,
}

impl Report {
    pub(super) fn new(
        assessment: Assessment,
        live: &Live,
        load: &LoadWatch,
        scratch: &Scratch,
        reference: Option<&str>,
        compared: Compared,
        duration: Duration,
    ) -> Self {
        let seen = load.seen();
        let differences = compared
            .differing
            .iter()
            .map(|key| Difference { key: key.name.escape_ascii().to_string(), db: key.db });
        let (differences, losses): (Vec<_>, _) = (differences.collect(), losses(&compared));
        Self {
            ok: compared.differing_total == 0 && lost(&losses) == 0 && assessment.answer != Answer::No,
            at_ms: ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()),
            release: assessment.release.clone(),
            scratch: scratch.version.clone(),
            reference: reference.map(str::to_owned),
            live: LiveReport {
                store: live.options.address.to_string(),
                release: live.release.to_string(),
                fork_us: u64::try_from(seen.fork.as_micros()).unwrap_or(u64::MAX),
                memory_before_bytes: live.load.process_bytes,
                memory_peak_bytes: seen.process_bytes.max(live.load.process_bytes),
                copied_bytes: seen.copied_bytes,
            },
            keys: compared.keys,
            written_keys: compared.exact.as_ref().map(|exact| exact.written),
            explained: compared.explained,
            differences,
            differences_total: compared.differing_total,
            unread_keys: compared.exact.as_ref().map(|exact| exact.unread),
            losses,
            snapshot_bytes: compared.snapshot_bytes,
            duration_ms: ms(duration),
            findings: assessment.findings,
        }
    }

    /// Returns the summary that is saved for the node's sidecar to report.
    pub fn status(&self) -> RehearsalStatus {
        RehearsalStatus {
            at_ms: self.at_ms,
            release: self.release.clone(),
            keys: self.keys,
            differences: self.differences_total,
            // The summary has no field for a lack of memory, and must not look like a pass.
            losses: lost(&self.losses)
                .max(self.findings.iter().any(|found| found.answer == Answer::No).into()),
        }
    }

    /// Describes what the older release would lose, or returns `None` if the rehearsal passed.
    pub fn shortfall(&self) -> Option<String> {
        let differences = self.differences_total;
        let losses = lost(&self.losses);
        (!self.ok).then(|| match (differences, losses) {
            (0, 0) => format!("{} would run short of memory", self.release),
            _ => format!(
                "{} would not hold everything: {differences} keys differ, {losses} losses",
                self.release
            ),
        })
    }
}

fn losses(compared: &Compared) -> Vec<LossCount> {
    let Compared { losses: LossesStatus { counts, recent, .. }, exact, .. } = compared;
    let mut losing = exact.as_ref().map(|exact| exact.losing.clone());
    let mut losses: Vec<LossCount> = Vec::new();
    for counted in counts {
        let is_example = |loss: &&segue_api::LossStatus| loss.kind == counted.kind && loss.key.is_some();
        let example = recent.iter().find(is_example).and_then(|loss| loss.key.clone());
        let keys = losing.as_mut().map(|losing| {
            let mut keys = 0;
            losing.retain(|(kind, _), number| {
                let is_counted = *kind == counted.kind;
                keys += if is_counted { *number } else { 0 };
                !is_counted
            });
            keys
        });
        let kind = counted.kind.clone();
        let grade = counted.grade.clone();
        losses.push(LossCount { kind, grade, count: counted.count, keys, example });
    }
    // The comparison may come upon content that the sidecar has not counted.
    losses.extend(losing.into_iter().flatten().map(|((kind, grade), keys)| LossCount {
        kind: kind.to_owned(),
        grade: grade.to_owned(),
        count: keys,
        keys: Some(keys),
        example: None,
    }));
    losses
}

/// Returns the total number of data losses, excluding bookkeeping losses.
fn lost(losses: &[LossCount]) -> u64 {
    let lost = losses.iter().filter(|loss| loss.grade == Grade::Data.label());
    lost.fold(0, |sum, loss| sum.saturating_add(loss.count))
}
