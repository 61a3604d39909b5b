//! `segue check --live`: verifies that this node is ready for an upgrade, without changing anything.

use std::{ffi::OsStr, path::Path};

use segue_config::{KnownProtocol, Settings};
use segue_core::Release;
use segue_ops::check::{self, CheckOutcome, CheckResult};

use super::store_access;
use crate::cli::{
    Failure,
    output::table::{Align, escape_control, table},
    print,
};

/// Runs all checks and prints one line for each. `search_path` is the `PATH` used to find hook executables.
///
/// # Errors
/// Fails if the config file is invalid or any check fails.
pub async fn run(
    file: &Path,
    protocols: &[KnownProtocol<'_>],
    search_path: Option<&OsStr>,
    json: bool,
) -> Result<(), Failure> {
    run_for(file, protocols, search_path, None, json).await
}

/// Like [`run`], but also checks readiness for an upgrade to the release `to`, if given.
///
/// # Errors
/// Same as [`run`].
pub async fn run_for(
    file: &Path,
    protocols: &[KnownProtocol<'_>],
    search_path: Option<&OsStr>,
    to: Option<&Release>,
    json: bool,
) -> Result<(), Failure> {
    let Settings { config, additions } = Settings::load(file, protocols)?;
    let servers = store_access::servers(&config);
    let findings = check::live(&config, &servers, search_path, to, &additions.standby).await?;
    let failures = findings.iter().filter(|finding| finding.result == CheckOutcome::Failed).count();
    if json {
        let answer = serde_json::json!({ "ok": failures == 0, "checks": findings });
        print(&format!("{answer:#}\n"))?;
    } else {
        print(&as_table(&findings))?;
    }
    if failures == 0 {
        return Ok(());
    }
    Err(Failure::failed(format_args!(
        "{failures} of {} checks failed; an upgrade would fail",
        findings.len()
    )))
}

fn as_table(findings: &[CheckResult]) -> String {
    let row = |CheckResult { name, node, result, unchecked, text, remedy, .. }: &CheckResult| {
        let remedy = remedy.as_deref().and_then(|remedy| remedy.lines().next());
        let remedy = remedy.map(|remedy| format!("\nwhat to do: {}", escape_control(remedy)));
        let text = escape_control(text) + &remedy.unwrap_or_default();
        [result.label(*unchecked).to_owned(), format!("{name} {}", escape_control(node)), text]
    };
    let headers = [("RESULT", Align::Left), ("CHECK", Align::Left), ("FOUND", Align::Left)];
    // These are to be copied, so they are neither wrapped nor indented.
    let further_lines = findings
        .iter()
        .filter_map(|finding| finding.remedy.as_deref())
        .flat_map(|remedy| remedy.lines().skip(1));
    let further_lines: String = further_lines.map(|line| escape_control(line) + "\n").collect();
    let separator = if further_lines.is_empty() { "" } else { "\n" };
    table(headers, &findings.iter().map(row).collect::<Vec<_>>()) + separator + &further_lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_is_a_row_with_its_remedy() {
        let failure = CheckResult::new("disk", "n1", CheckOutcome::Failed, "no room");
        let findings = [
            CheckResult::new("store", "n1", CheckOutcome::Ok, "redis-8.0.6 at 10.0.0.1:6379"),
            CheckResult { remedy: Some("make room".to_owned()), ..failure },
        ];
        assert_eq!(
            as_table(&findings),
            "RESULT  CHECK     FOUND\n\
             ok      store n1  redis-8.0.6 at 10.0.0.1:6379\n\
             FAILED  disk n1   no room\n                  what to do: make room\n"
        );
    }
}
