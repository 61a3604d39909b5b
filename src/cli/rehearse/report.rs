//! The result of a rehearsal: what the older release would hold, and what the rehearsal has cost.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use indicatif::BinaryBytes;
use segue_api::{LossesStatus, upgrade::RehearsalStatus};
use segue_core::{Grade, Release};
use segue_family_redis::rehearsal::KEYS_MAX;
use serde::Serialize;

use super::{
    comparison::Compared,
    live::{Live, LoadWatch},
    scratch::Scratch,
};
use crate::cli::{
    Failure,
    render::seconds,
    table::{Align, escape_control, table},
};

/// Number of differing keys that the text names. JSON has all.
const KEYS_SHOWN_MAX: usize = 20;
/// Length of a name in a line, and in the table of losses, so that the text fits 80 columns.
const NAME_CHARS_MAX: usize = 52;
const EXAMPLE_CHARS_MAX: usize = 14;

/// Output of `--json`. Its fields never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// True if nothing differs, and no content is lost that a user would miss.
    ok: bool,
    at_ms: u64,
    /// Value of `--to`.
    release: String,
    /// Program and version of the scratch store.
    scratch: String,
    /// Program and version of the reference store. Without one, only a sample of keys was compared, while clients wrote.
    reference: Option<String>,
    live: LiveReport,
    keys: u64,
    /// Number of keys that were compared again because clients had written them. Only a reference store tells which.
    written_keys: Option<u64>,
    /// Number of keys that differ because of a loss.
    explained: u64,
    /// The first keys that differ without a loss.
    differences: Vec<Difference>,
    /// Number of all of them.
    differences_total: u64,
    /// Number of keys in whose values no losses could be looked for, mostly because they are too large.
    unread_keys: Option<u64>,
    losses: Vec<LossCount>,
    snapshot_bytes: u64,
    duration_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct LiveReport {
    store: String,
    release: String,
    fork_us: u64,
    memory_before_bytes: u64,
    memory_peak_bytes: u64,
    /// Memory that was copied because clients wrote during the snapshot.
    copied_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Difference {
    key: String,
    db: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct LossCount {
    kind: String,
    /// `data` or `bookkeeping`.
    grade: String,
    count: u64,
    /// Number of keys that held such content when all were compared. Only a reference store tells.
    keys: Option<u64>,
    /// A key that the loss concerns.
    example: Option<String>,
}

impl Report {
    pub fn new(
        to: &Release,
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
            ok: compared.differing_total == 0 && lost(&losses) == 0,
            at_ms: ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()),
            release: to.to_string(),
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
        }
    }

    /// Returns what the sidecar of the node remembers.
    pub fn status(&self) -> RehearsalStatus {
        RehearsalStatus {
            at_ms: self.at_ms,
            release: self.release.clone(),
            keys: self.keys,
            differences: self.differences_total,
            losses: lost(&self.losses),
        }
    }

    /// Describes what the older release would lack, if it is anything.
    pub fn shortfall(&self) -> Option<String> {
        let (differences, losses) = (self.differences_total, lost(&self.losses));
        (!self.ok).then(|| {
            format!("{} would not hold everything: {differences} keys differ, {losses} losses", self.release)
        })
    }

    pub fn json(&self) -> Result<String, Failure> {
        Ok(format!("{:#}\n", serde_json::to_value(self).map_err(Failure::failed)?))
    }

    /// Renders the report in lines of at most 80 columns.
    pub fn text(&self) -> String {
        let LiveReport { store, release, fork_us, memory_before_bytes, memory_peak_bytes, copied_bytes } =
            &self.live;
        let fork_ms = Duration::from_micros(*fork_us).as_secs_f64() * 1000.0;
        let (before, peak) = (BinaryBytes(*memory_before_bytes), BinaryBytes(*memory_peak_bytes));
        let reference = self.reference.as_deref().map_or_else(|| "none".to_owned(), escape_control);
        let keys = match self.written_keys {
            Some(written) => format!("{}, all; {written} again after writes", self.keys),
            None => format!("{}, while clients wrote", self.keys),
        };
        let rows = [
            ("older release", format!("{} ({})", self.release, escape_control(&self.scratch))),
            ("live store", cut(&format!("{release} at {store}"), NAME_CHARS_MAX)),
            ("reference store", cut(&reference, NAME_CHARS_MAX)),
            ("keys compared", keys),
            ("different", self.differences_total.to_string()),
            ("different by a loss", self.explained.to_string()),
            ("snapshot", BinaryBytes(self.snapshot_bytes).to_string()),
            ("duration", seconds(self.duration_ms.div_ceil(1000))),
            ("live store: fork", format!("{fork_ms:.1} ms")),
            ("live store: memory", format!("{before} before, {peak} at the peak")),
            ("live store: copied", BinaryBytes(*copied_bytes).to_string()),
        ];
        let rows = rows.map(|(what, value)| [what.to_owned(), value]);
        let mut text = table([("REHEARSAL", Align::Left), ("", Align::Left)], &rows);
        if !self.losses.is_empty() {
            text += &format!("\n{}", self.losses_table());
        }
        if let Some(unread) = self.unread_keys.filter(|unread| *unread > 0) {
            text += &format!("\nkeys too large to look for losses: {unread}\n");
        }
        if !self.differences.is_empty() {
            text += "\nkeys that differ although no loss explains it:\n";
            for Difference { key, db } in self.differences.iter().take(KEYS_SHOWN_MAX) {
                text += &format!("  {} (database {db})\n", cut(key, NAME_CHARS_MAX));
            }
            let shown = self.differences.len().min(KEYS_SHOWN_MAX) as u64;
            let more = self.differences_total.saturating_sub(shown);
            if more > 0 {
                text += &format!("  and {more} more: --json names up to {KEYS_MAX}\n");
            }
        }
        text
    }

    fn losses_table(&self) -> String {
        let headers = [
            ("LOSS", Align::Left),
            ("GRADE", Align::Left),
            ("COUNT", Align::Right),
            ("KEYS", Align::Right),
            ("SUCH AS", Align::Left),
        ];
        let row = |loss: &LossCount| {
            let example = loss.example.as_deref().map(|key| cut(key, EXAMPLE_CHARS_MAX));
            let keys = loss.keys.map_or_else(|| "-".to_owned(), |keys| keys.to_string());
            [loss.kind.clone(), loss.grade.clone(), loss.count.to_string(), keys, example.unwrap_or_default()]
        };
        table(headers, &self.losses.iter().map(row).collect::<Vec<_>>())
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
        let (kind, grade) = (counted.kind.clone(), counted.grade.clone());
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

/// Returns the number of losses that a user would miss.
fn lost(losses: &[LossCount]) -> u64 {
    let lost = losses.iter().filter(|loss| loss.grade == Grade::Data.label());
    lost.fold(0, |sum, loss| sum.saturating_add(loss.count))
}

/// Returns the beginning of a text, marked if it is not all.
fn cut(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max.saturating_sub(1)).chain(['…']).collect()
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let difference = |key: &str| Difference { key: key.repeat(40), db: u64::from(u32::MAX) };
        let loss = |kind: &str, grade: &str, count| LossCount {
            kind: kind.to_owned(),
            grade: grade.to_owned(),
            count,
            keys: Some(count),
            example: Some("session:".repeat(20)),
        };
        Report {
            ok: false,
            at_ms: 1,
            release: "redis-6.0".to_owned(),
            scratch: "redis 6.0.16".to_owned(),
            reference: Some("redis 8.0.6".to_owned()),
            live: LiveReport {
                store: format!("{}.example.org:6379", "a".repeat(60)),
                release: "redis-8.0.6".to_owned(),
                fork_us: 412,
                memory_before_bytes: 2 << 20,
                memory_peak_bytes: 3 << 20,
                copied_bytes: 1 << 20,
            },
            keys: 10_000,
            written_keys: Some(500),
            explained: 1,
            differences: (0..30).map(|_| difference("key")).collect(),
            differences_total: 30,
            unread_keys: Some(u64::MAX),
            losses: vec![
                loss("hash-field-ttl", "data", 7),
                loss("stream-consumer-active-time", "bookkeeping", u64::from(u32::MAX)),
            ],
            snapshot_bytes: 1 << 30,
            duration_ms: 61_500,
        }
    }

    #[test]
    fn a_report_fits_80_columns() {
        let text = report().text();
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        for part in
            ["redis-6.0 (redis 6.0.16)", "0.4 ms", "1m 2s", "and 10 more", "hash-field-ttl", "500 again"]
        {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
    }

    #[test]
    fn only_content_that_a_user_would_miss_counts_as_lost() {
        let report = report();
        let expected = RehearsalStatus {
            at_ms: 1,
            release: "redis-6.0".to_owned(),
            keys: 10_000,
            differences: 30,
            losses: 7,
        };
        assert_eq!(report.status(), expected);
        assert_eq!(
            report.shortfall().unwrap(),
            "redis-6.0 would not hold everything: 30 keys differ, 7 losses"
        );
        assert_eq!(Report { ok: true, ..report }.shortfall(), None);
    }
}
