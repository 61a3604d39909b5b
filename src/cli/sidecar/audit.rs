//! `segue audit`: shows the log of operator changes.

use std::time::{Duration, UNIX_EPOCH};

use segue_api::{AuditEntry, AuditStatus};
use segue_ops::client::{self, typed};
use serde_json::Value;

use super::status::now_unix_s;
use crate::cli::{
    AuditArgs, Failure,
    output::table::{Align, escape_control, table},
    print,
};

/// The end of year 9999, in Unix seconds. The formatter rejects later timestamps, which can only come from a corrupt record.
const TIME_MAX_S: u64 = 253_402_300_799;

/// Prints the audit log: who changed what, when and why.
///
/// # Errors
/// Fails if the sidecar is unreachable or its response can't be parsed.
pub async fn run(args: &AuditArgs) -> Result<(), Failure> {
    let mut response = client::get(&args.admin.sidecar()?, "/v1/audit").await?;
    if let (Some(time), Some(entries)) =
        (args.since, response.get_mut("entries").and_then(Value::as_array_mut))
    {
        let from = now_unix_s().saturating_sub(time.as_secs());
        entries.retain(|entry| entry.get("at_unix_s").and_then(Value::as_u64) >= Some(from));
    }
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    print(&render(&typed(response)?))
}

fn render(audit: &AuditStatus) -> String {
    if audit.entries.is_empty() {
        return "nobody has changed anything in this time\n".to_owned();
    }
    let headers =
        [("WHEN (UTC)", Align::Left), ("WHO", Align::Left), ("WHAT", Align::Left), ("WHY", Align::Left)];
    let rows: Vec<_> = audit.entries.iter().map(row).collect();
    let more = if audit.has_more { "older changes: translation-changes.jsonl in state.dir\n" } else { "" };
    format!("{}{more}", table(headers, &rows))
}

fn row(entry: &AuditEntry) -> [String; 4] {
    let AuditEntry { at_unix_s, who, what, why, forced } = entry;
    let what = format!("{what}{}", if *forced { ", forced" } else { "" });
    [
        when(*at_unix_s),
        escape_control(who),
        escape_control(&what),
        escape_control(why.as_deref().unwrap_or("-")),
    ]
}

/// Formats a Unix timestamp in UTC, such as `2026-11-27 09:12`.
fn when(at_unix_s: u64) -> String {
    let at = UNIX_EPOCH + Duration::from_secs(at_unix_s.min(TIME_MAX_S));
    let text = humantime::format_rfc3339_seconds(at).to_string();
    text.chars().take("2026-11-27T09:12".len()).collect::<String>().replace('T', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(who: &str, what: &str, why: Option<&str>, forced: bool) -> AuditEntry {
        let why = why.map(str::to_owned);
        AuditEntry { at_unix_s: 1_800_000_000, who: who.to_owned(), what: what.to_owned(), why, forced }
    }

    #[test]
    fn long_texts_are_wrapped_within_80_columns() {
        let long = entry(
            "deployment-automation@example.com (for all nodes)",
            "translation redis-6.0, loss degrade, for 30m",
            Some("a drill of the rollback, before the night shift takes over"),
            true,
        );
        let audit =
            AuditStatus { entries: vec![entry("operator", "pause", None, false), long], has_more: true };
        let text = render(&audit);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text.lines().nth(1).unwrap().starts_with("2027-01-15 08:00  operator  "), "{text}");
        assert!(
            text.contains("redis-6.0") && text.contains("forced") && text.contains("takes over"),
            "{text}"
        );
        assert!(text.ends_with("older changes: translation-changes.jsonl in state.dir\n"), "{text}");
    }
}
