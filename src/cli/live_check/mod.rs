//! `segue check --live`: tries everything that an upgrade needs from this node, and changes nothing.
//!
//! | module | tries |
//! |---|---|
//! | `host` | hooks, free space, settings of the config |
//! | `stores` | logins, rights, roles, releases, clocks, the links to the stores, and who watches these |
//! | `mesh` | the other sidecars, with certificates in both roles |

mod host;
mod mesh;
mod stores;

use std::{ffi::OsStr, fmt::Display, path::Path};

use segue_config::{Config, KnownProtocol};
use serde::Serialize;

use super::{
    Exit, Failure, print,
    table::{Align, escape_control, table},
};

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Outcome {
    Ok,
    /// Worth knowing, and no obstacle.
    Note,
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Finding {
    /// Stable name of the check.
    check: &'static str,
    /// Node that it concerns.
    node: String,
    result: Outcome,
    text: String,
    remedy: Option<String>,
}

/// Collects the results, one for each thing that was tried.
#[derive(Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn ok(&mut self, check: &'static str, node: &str, text: impl Display) {
        self.add(check, node, Outcome::Ok, text, None);
    }

    fn note(&mut self, check: &'static str, node: &str, text: impl Display, remedy: &str) {
        self.add(check, node, Outcome::Note, text, Some(remedy.to_owned()));
    }

    fn failed(&mut self, check: &'static str, node: &str, text: impl Display, remedy: impl Into<String>) {
        self.add(check, node, Outcome::Failed, text, Some(remedy.into()));
    }

    /// Adds a check that fails for the reason that `problem` gives, if there is one.
    fn result(&mut self, check: &'static str, node: &str, problem: Option<String>, fine: &str, remedy: &str) {
        match problem {
            Some(problem) => self.failed(check, node, problem, remedy),
            None => self.ok(check, node, fine),
        }
    }

    fn add(
        &mut self,
        check: &'static str,
        node: &str,
        result: Outcome,
        text: impl Display,
        remedy: Option<String>,
    ) {
        self.0.push(Finding { check, node: node.to_owned(), result, text: text.to_string(), remedy });
    }

    fn failures(&self) -> usize {
        self.0.iter().filter(|finding| finding.result == Outcome::Failed).count()
    }
}

/// Runs all checks, and prints a line for each. `search_path` is where programs of hooks are looked up.
///
/// # Errors
/// The config file is invalid, or a check has failed.
pub async fn run(
    file: &Path,
    protocols: &[KnownProtocol<'_>],
    search_path: Option<&OsStr>,
    json: bool,
) -> Result<(), Failure> {
    let config = Config::load(file, protocols)?;
    let mut findings = Findings::default();
    host::check(&config, search_path, &mut findings);
    stores::check(&config, &mut findings).await?;
    mesh::check(&config, &mut findings).await;
    let failures = findings.failures();
    if json {
        let answer = serde_json::json!({ "ok": failures == 0, "checks": findings.0 });
        print(&format!("{answer:#}\n"))?;
    } else {
        print(&as_table(&findings.0))?;
    }
    if failures == 0 {
        return Ok(());
    }
    let message = format!("segue: {failures} of {} checks failed; an upgrade would fail", findings.0.len());
    Err(Failure { exit: Exit::Failed, message })
}

fn as_table(findings: &[Finding]) -> String {
    let row = |Finding { check, node, result, text, remedy }: &Finding| {
        let result = match result {
            Outcome::Ok => "ok",
            Outcome::Note => "note",
            Outcome::Failed => "FAILED",
        };
        let remedy = remedy.as_deref().map(|remedy| format!("\nwhat to do: {}", escape_control(remedy)));
        let text = escape_control(text) + &remedy.unwrap_or_default();
        [result.to_owned(), format!("{check} {}", escape_control(node)), text]
    };
    let headers = [("RESULT", Align::Left), ("CHECK", Align::Left), ("FOUND", Align::Left)];
    table(headers, &findings.iter().map(row).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_is_a_row_with_its_remedy() {
        let mut findings = Findings::default();
        findings.ok("store", "n1", "redis-8.0.6 at 10.0.0.1:6379");
        findings.result("disk", "n1", Some("no room".to_owned()), "enough room", "make room");
        assert_eq!(
            as_table(&findings.0),
            "RESULT  CHECK     FOUND\n\
             ok      store n1  redis-8.0.6 at 10.0.0.1:6379\n\
             FAILED  disk n1   no room\n                  what to do: make room\n"
        );
        assert_eq!(findings.failures(), 1);
    }
}
