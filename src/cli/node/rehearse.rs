//! `segue rehearse`: tests how much of this node's data would survive a rollback to an older release.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use clap::Args;
use indicatif::BinaryBytes;
use segue_api::{assessment::Answer, upgrade::UpgradeStatus};
use segue_config::{Config, KnownProtocol};
use segue_core::Release;
use segue_family_redis::{
    node,
    rehearse::{
        self, Difference, LiveReport, LossCount, RehearseOptions, Report, ScratchCommand, parse_command,
    },
};
use segue_ops::{
    Error,
    client::{self, Sidecar},
};

use super::store_access;
pub use crate::cli::released::rehearse::{RehearseArgs, defaults, run};
use crate::{
    cli::{
        ConfigArgs, Failure,
        output::{
            brief::fit,
            progress,
            render::seconds,
            table::{Align, escape_control, table},
        },
        print,
        signals::shutdown_signal,
    },
    diagnosis::assessment,
};

/// Maximum number of differing keys listed in the text report. The JSON report isn't limited by this.
const KEYS_SHOWN_MAX: usize = 20;
/// Maximum length of a key name or server description in the text report, chosen so that lines fit in 80 columns. Keys in the
/// loss table are limited by `EXAMPLE_CHARS_MAX` instead.
const NAME_CHARS_MAX: usize = 52;
const EXAMPLE_CHARS_MAX: usize = 14;
/// Largest value of `--keys`.
pub(crate) const KEYS_MAX: u64 = rehearse::commands::KEYS_MAX as u64;

pub(crate) const HELP: &str = "\
Examples:
  segue rehearse    try the release from before the latest upgrade
  segue rehearse --to redis-6.0 --scratch '/opt/6.0/redis-server --port {port}'

It starts a scratch server on this host, which replicates from this node's server through a temporary sidecar. It compares all \
keys, then those that clients have written meanwhile, and cleans up. Run it on a replica's node, because the server must make a \
snapshot.

The host needs memory for two copies of the data: one in the older release, and one in a reference server of the live release. The \
reference needs the live server's binary on this host, or --reference. Without it, only a sample of keys is compared while clients \
write, which is less exact.

The exit code is 0 if nothing differs, no data is lost and the memory suffices, and 1 otherwise.";

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Older release, such as redis-6.0 [default: the one from before the latest upgrade].
    #[arg(long, value_name = "RELEASE")]
    pub to: Option<Release>,
    /// Command that runs a server of the older release, listening on {port}. It runs in an empty directory, unless it uses {dir} for its data [default: the release as [upgrade.host] provides it].
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub scratch: Option<ScratchCommand>,
    /// Like --scratch, for a reference server of the live release [default: the live server's binary].
    #[arg(long, value_name = "COMMAND", value_parser = parse_command)]
    pub reference: Option<ScratchCommand>,
    /// Number of newly written keys to compare after the snapshot; without a reference server, of all keys.
    #[arg(long, value_name = "N", default_value_t = KEYS_MAX, value_parser = clap::value_parser!(u64).range(1..=KEYS_MAX))]
    pub keys: u64,
    /// Directory for the temporary files, which take as much space as two snapshots [default: that of the system].
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

impl Arguments {
    /// Returns the options that repeat this command on another host.
    pub(crate) fn words(&self) -> Vec<String> {
        let Self { config: _, to, scratch, reference, keys, dir, json } = self;
        let words = [
            to.as_ref().map(|to| format!("--to={to}")),
            scratch.as_ref().map(|command| format!("--scratch={}", command.to_json())),
            reference.as_ref().map(|command| format!("--reference={}", command.to_json())),
            Some(format!("--keys={keys}")),
            dir.as_ref().map(|dir| format!("--dir={}", dir.display())),
            json.then(|| "--json".to_owned()),
        ];
        words.into_iter().flatten().collect()
    }
}

/// Rehearses a rollback to an older release, and reports what data would survive. `program` is the path of this binary, which is
/// used to run a temporary sidecar.
pub(crate) async fn execute(
    args: Arguments,
    protocols: &[KnownProtocol<'_>],
    program: &Path,
) -> Result<(), Failure> {
    let Arguments { config, to, scratch, reference, keys, dir, json } = args;
    let config = Config::load(&config.config, protocols)?;
    let to = match to {
        Some(to) => to,
        None => previous_release(&config).await?,
    };
    let scratch = match scratch {
        Some(scratch) => scratch,
        None => provided_server(&config, &to).await?,
    };
    let options = RehearseOptions { to, scratch, reference, keys, dir, program: program.to_owned() };
    let servers = store_access::servers(&config);
    let directory = store_access::directory(&config)?;
    let interrupted = async {
        Error::Failed(match shutdown_signal().await {
            Ok(()) => "interrupted".to_owned(),
            Err(error) => format!("cannot handle signals: {error}"),
        })
    };
    let report =
        rehearse::run(&options, &config, &servers, directory, interrupted, &progress::on_stderr()).await?;
    if json {
        print(&format!("{:#}\n", serde_json::to_value(&report).map_err(Failure::failed)?))?;
    } else {
        print(&text(&report))?;
    }
    report.shortfall().map_or(Ok(()), |shortfall| Err(Failure::failed(shortfall)))
}

/// Returns the release from before the latest upgrade.
pub(crate) async fn previous_release(config: &Config) -> Result<Release, Error> {
    let status = client::get(&Sidecar::of_config(config.admin.clone().into()), "/v1/upgrade").await;
    let latest = status.and_then(client::typed::<UpgradeStatus>).ok().and_then(|status| status.transaction);
    let from = latest.and_then(|upgrade| upgrade.from.parse().ok());
    from.ok_or_else(|| Error::invalid("no upgrade is known here: specify the older release with --to"))
}

/// Returns the command that runs a release as `[upgrade.host]` provides it.
pub(crate) async fn provided_server(config: &Config, to: &Release) -> Result<ScratchCommand, Error> {
    let obtained = async {
        let directory = store_access::directory(config)?.context("the protocol is unknown")?;
        node::obtain(config, &directory.own_options().await?, to).await
    };
    let command = obtained.await.map_err(|error| {
        Error::invalid(format_args!("cannot obtain {to} ({error:#}): specify its command with --scratch"))
    })?;
    let variables = command
        .get_envs()
        .map(|(name, value)| format!("{}={}", name.display(), value.unwrap_or_default().display()));
    let server = [&command.get_program().to_string_lossy(), "--port", "{port}", "--bind", "127.0.0.1"]
        .map(str::to_owned);
    let words: Vec<_> = ["env".to_owned()].into_iter().chain(variables).chain(server).collect();
    parse_command(&serde_json::json!(words).to_string()).map_err(Error::invalid)
}

/// Renders the report in lines of at most 80 columns.
fn text(report: &Report) -> String {
    let LiveReport { store, release, fork_us, memory_before_bytes, memory_peak_bytes, copied_bytes } =
        &report.live;
    let fork_ms = Duration::from_micros(*fork_us).as_secs_f64() * 1000.0;
    let before = BinaryBytes(*memory_before_bytes);
    let peak = BinaryBytes(*memory_peak_bytes);
    let reference = report.reference.as_deref().map_or_else(|| "none".to_owned(), escape_control);
    let keys = match report.written_keys {
        Some(written) => format!("{}, all; {written} again after writes", report.keys),
        None => format!("{}, while clients wrote", report.keys),
    };
    let rows = [
        ("older release", format!("{} ({})", report.release, escape_control(&report.scratch))),
        ("live server", cut(&format!("{release} at {store}"), NAME_CHARS_MAX)),
        ("reference server", cut(&reference, NAME_CHARS_MAX)),
        ("keys compared", keys),
        ("different", report.differences_total.to_string()),
        ("different by a loss", report.explained.to_string()),
        ("snapshot", BinaryBytes(report.snapshot_bytes).to_string()),
        ("duration", seconds(report.duration_ms.div_ceil(1000))),
        ("live server: fork", format!("{fork_ms:.1} ms")),
        ("live server: memory", format!("{before} before, {peak} at the peak")),
        ("live server: copied", BinaryBytes(*copied_bytes).to_string()),
    ];
    let rows = rows.map(|(what, value)| [what.to_owned(), value]);
    let mut text = table([("REHEARSAL", Align::Left), ("", Align::Left)], &rows);
    if !report.losses.is_empty() {
        text += &format!("\n{}", losses_table(report));
    }
    if let Some(unread) = report.unread_keys.filter(|unread| *unread > 0) {
        text += &format!("\nkeys too large to look for losses: {unread}\n");
    }
    if !report.differences.is_empty() {
        text += "\nkeys that differ although no loss explains it:\n";
        for Difference { key, db } in report.differences.iter().take(KEYS_SHOWN_MAX) {
            text += &format!("  {} (database {db})\n", cut(key, NAME_CHARS_MAX));
        }
        let shown = report.differences.len().min(KEYS_SHOWN_MAX) as u64;
        let more = report.differences_total.saturating_sub(shown);
        if more > 0 {
            text += &format!("  and {more} more: --json names up to {KEYS_MAX}\n");
        }
    }
    text += &format!("\n{}", fit(&(assessment::lines(&report.findings, report.at_ms).join("\n") + "\n")));
    if report.ok && report.findings.iter().any(|finding| finding.answer == Answer::Unknown) {
        text += &format!("\nPassed: {} would hold the data as far as its memory allows.\n", report.release);
    } else if report.ok {
        let scope = if report.written_keys.is_some() { "all data" } else { "all keys of the sample" };
        text += &format!("\nPassed: {} would hold {scope}.\n", report.release);
    }
    text
}

fn losses_table(report: &Report) -> String {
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
    table(headers, &report.losses.iter().map(row).collect::<Vec<_>>())
}

/// Truncates `text` to `chars_max` characters, ending with an ellipsis if anything was removed.
fn cut(text: &str, chars_max: usize) -> String {
    if text.chars().count() <= chars_max {
        return text.to_owned();
    }
    text.chars().take(chars_max.saturating_sub(1)).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use segue_api::upgrade::RehearsalStatus;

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
            findings: Vec::new(),
        }
    }

    #[test]
    fn a_report_fits_80_columns() {
        let text = text(&report());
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
