//! The results of `segue check --live`.

use std::{fmt::Display, io};

use segue_agent::checks::{CORRECT_IT, Check, Verdict, list};
use segue_config::StoreAddress;
use serde::{Deserialize, Serialize};

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Ok,
    /// An informational finding that doesn't block an upgrade.
    Note,
    Failed,
}

impl Outcome {
    #[must_use]
    pub const fn label(self, is_unchecked: bool) -> &'static str {
        match self {
            _ if is_unchecked => "UNKNOWN",
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Failed => "FAILED",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Stable name of the check.
    pub check: &'static str,
    /// The node that the finding is about.
    pub node: String,
    pub result: Outcome,
    /// Whether the check couldn't be made. This isn't a fourth [`Outcome`], because earlier releases could not read that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unchecked: bool,
    pub text: String,
    pub remedy: Option<String>,
}

/// Collects the findings, one for each check performed.
#[derive(Default)]
pub struct Findings(pub Vec<Finding>);

impl Findings {
    pub fn ok(&mut self, check: &Check, node: &str, text: impl Display) {
        self.add(check, node, Outcome::Ok, text, None);
    }

    pub fn note(&mut self, check: &Check, node: &str, text: impl Display, remedy: &str) {
        self.add(check, node, Outcome::Note, text, Some(remedy.to_owned()));
    }

    pub fn failed(&mut self, check: &Check, node: &str, text: impl Display, remedy: impl Into<String>) {
        self.add(check, node, Outcome::Failed, text, Some(remedy.into()));
    }

    /// Records that a check couldn't be made. `result` determines whether that prevents an upgrade.
    pub fn unchecked(
        &mut self,
        check: &Check,
        node: &str,
        result: Outcome,
        text: impl Display,
        remedy: &str,
    ) {
        let remedy = Some(remedy.to_owned());
        self.0.push(Finding {
            check: check.name,
            node: node.to_owned(),
            result,
            unchecked: true,
            text: text.to_string(),
            remedy,
        });
    }

    pub fn record(&mut self, check: &Check, node: &str, verdict: Verdict) {
        match verdict {
            Verdict::Passed(text) => self.ok(check, node, text),
            Verdict::Warning(warning) => self.note(check, node, warning.problem, &warning.remedy),
            Verdict::Failed(_, obstacle) => self.failed(check, node, obstacle.problem, obstacle.remedy),
            Verdict::Unknown(cause) if self.has_unusable_server() => {
                self.unchecked(check, node, Outcome::Note, cause, "fix the failed checks, and check again");
            }
            Verdict::Unknown(cause) => self.unchecked(check, node, Outcome::Failed, cause, CORRECT_IT),
        }
    }

    /// Records a failed check if `problem` is set, or otherwise a passed check with the message `fine`.
    pub fn result(&mut self, check: &Check, node: &str, problem: Option<String>, fine: &str, remedy: &str) {
        match problem {
            Some(problem) => self.failed(check, node, problem, remedy),
            None => self.ok(check, node, fine),
        }
    }

    fn add(
        &mut self,
        check: &Check,
        node: &str,
        result: Outcome,
        text: impl Display,
        remedy: Option<String>,
    ) {
        self.0.push(Finding {
            check: check.name,
            node: node.to_owned(),
            result,
            unchecked: false,
            text: text.to_string(),
            remedy,
        });
    }

    /// Records a failure to connect to `node` at `address`. Depending on the error, the suggested fix is to open `port` in that
    /// node's firewall or to check that the `listener` process is running.
    pub fn unreachable(
        &mut self,
        check: &Check,
        (node, listener): (&str, &str),
        (address, port): (&StoreAddress, u16),
        error: &io::Error,
    ) {
        let remedy = if segue_base::net::is_blocked(error) {
            format!(
                "check that the host of {node} is up, and allow the nodes to connect to {} in the firewall there: ufw allow \
                 {port}/tcp, or firewall-cmd --permanent --add-port={port}/tcp && firewall-cmd --reload, or nft insert rule inet \
                 filter input tcp dport {port} accept",
                address.with_port(port)
            )
        } else {
            format!("start the {listener} of {node}; if it is running, check the address and the firewall")
        };
        self.failed(check, node, format_args!("{address} can't be reached: {error}"), remedy);
    }

    /// Returns whether a failure has been reported that explains why a server can't be queried.
    fn has_unusable_server(&self) -> bool {
        let checks = [list::STORE.name, list::RIGHTS.name, list::CONTROL.name, list::DIAL.name];
        self.0.iter().any(|finding| finding.result == Outcome::Failed && checks.contains(&finding.check))
    }

    pub fn failures(&self) -> usize {
        self.0.iter().filter(|finding| finding.result == Outcome::Failed).count()
    }
}
