//! The results of `segue check --live`.

use std::{fmt::Display, io};

use segue_agent::checks::{Check, list as preflight};
use segue_config::StoreAddress;
use segue_store::finding::{Finding, Occasion, Response, how_to_accept};
use serde::{Deserialize, Serialize};

use super::list;

/// The remedy of a warning that is purely informational.
pub const NO_ACTION: &str = "nothing, unless that is not what you want";
/// The remedy of a problem whose description already includes one.
pub(super) const CORRECT_IT: &str = "correct that before the upgrade";

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckOutcome {
    Ok,
    /// An informational finding that doesn't block an upgrade.
    Note,
    Failed,
}

impl CheckOutcome {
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

/// One line of the output, and its form in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckResult {
    /// The node that made the check, if several did.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from: String,
    /// See [`Check::json_name`].
    pub check: String,
    /// See [`Check::name`]. Releases before 0.6 don't report it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The node that the result is about.
    pub node: String,
    pub result: CheckOutcome,
    /// Whether the check couldn't be made. This isn't a fourth [`CheckOutcome`], because earlier releases could not read that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchecked: bool,
    pub text: String,
    pub remedy: Option<String>,
}

impl CheckResult {
    pub fn new(check: &str, node: &str, result: CheckOutcome, text: impl Display) -> Self {
        Self {
            from: String::new(),
            check: check.to_owned(),
            name: check.to_owned(),
            node: node.to_owned(),
            result,
            unchecked: false,
            text: text.to_string(),
            remedy: None,
        }
    }

    /// Returns whether this failure explains why a server can't be queried.
    pub(super) fn makes_server_unusable(&self) -> bool {
        let checks = [list::STORE, list::RIGHTS, list::DIAL, preflight::CONTROL];
        self.result == CheckOutcome::Failed && checks.iter().any(|check| check.name == self.name)
    }
}

/// Collects the results of one check.
pub struct Report {
    check: Check,
    pub(super) results: Vec<CheckResult>,
}

impl Report {
    pub(super) const fn of(check: Check) -> Self {
        Self { check, results: Vec::new() }
    }

    pub(super) fn ok(&mut self, node: &str, text: impl Display) {
        self.add(node, CheckOutcome::Ok, false, text, None);
    }

    pub(super) fn note(&mut self, node: &str, text: impl Display, remedy: &str) {
        self.add(node, CheckOutcome::Note, false, text, Some(remedy));
    }

    pub(super) fn failed(&mut self, node: &str, text: impl Display, remedy: &str) {
        self.add(node, CheckOutcome::Failed, false, text, Some(remedy));
    }

    /// Records that the check couldn't be made. `result` determines whether that prevents an upgrade.
    pub(super) fn unchecked(&mut self, node: &str, result: CheckOutcome, text: impl Display, remedy: &str) {
        self.add(node, result, true, text, Some(remedy));
    }

    /// Records how the preflight would respond to a finding. `is_explained` if a check that has failed makes the server unusable.
    pub(super) fn record(&mut self, node: &str, finding: Finding, is_explained: bool) {
        let Finding { text, remedy, .. } = &finding;
        let remedy_or = |default| remedy.as_deref().unwrap_or(default);
        match finding.severity.response(Occasion::Preflight) {
            Response::Pass => self.ok(node, text),
            Response::Warn => self.note(node, text, remedy_or(NO_ACTION)),
            Response::Wait if is_explained => {
                self.unchecked(node, CheckOutcome::Note, text, "fix the failed checks, and check again");
            }
            Response::Wait => self.unchecked(node, CheckOutcome::Failed, text, remedy_or(CORRECT_IT)),
            Response::Refuse => {
                let waiver = how_to_accept(std::slice::from_ref(&finding), Occasion::Preflight);
                let ways: Vec<_> = [remedy_or(CORRECT_IT)].into_iter().chain(waiver.as_deref()).collect();
                self.failed(node, text, &ways.join("; "));
            }
        }
    }

    /// Records a failure if `problem` is set, or otherwise a pass with the message `fine`.
    pub(super) fn result(&mut self, node: &str, problem: Option<String>, fine: &str, remedy: &str) {
        match problem {
            Some(problem) => self.failed(node, problem, remedy),
            None => self.ok(node, fine),
        }
    }

    /// Records a failure to connect to `node` at `address`. Depending on the error, the suggested fix is to open `port` in that
    /// node's firewall or to check that the `listener` process is running.
    pub(super) fn unreachable(
        &mut self,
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
        self.failed(node, format_args!("{address} can't be reached: {error}"), &remedy);
    }

    fn add(
        &mut self,
        node: &str,
        result: CheckOutcome,
        unchecked: bool,
        text: impl Display,
        remedy: Option<&str>,
    ) {
        self.results.push(CheckResult {
            check: self.check.json_name.to_owned(),
            unchecked,
            remedy: remedy.map(str::to_owned),
            ..CheckResult::new(self.check.name, node, result, text)
        });
    }
}
