//! `segue upgrade status --watch`: shows progress until the upgrade is over.

use std::{
    io::{self, IsTerminal},
    ops::ControlFlow,
    time::{Duration, Instant},
};

use segue_api::facts::FullStatus;
use segue_ops::client::{self, Sidecar, typed};
use segue_upgrade::status::phase_kind::PhaseKind;
use serde_json::{Value, json};

use super::{
    super::{Failure, Terminal, print_more, print_prose, signals::shutdown_signal},
    event_lines::{EventLines, describe_silence},
    tui::Screen,
    view::View,
    wait::{abbreviated, pause_failure},
};
use crate::cli::deployed::host_names::HostNames;

pub(super) const REFRESH: Duration = Duration::from_secs(1);
/// How long the view keeps refreshing after the upgrade finishes, waiting for all nodes to report that they are in sync.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(10);

/// When to stop watching an upgrade.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum Until {
    /// Stop when the upgrade is over. Without a terminal, nobody watches, so a pause stops it too.
    Over,
    OverDespitePauses,
    /// Stop when the upgrade is over, or when it is waiting for the operator to finalize or roll back.
    Decision,
}

/// The exit condition for `--watch`.
#[derive(Clone, Copy)]
struct End {
    until: Until,
    /// Whether an upgrade existed when `--watch` started. If so, a later status without one is an error.
    had_upgrade: bool,
    is_at_pause: bool,
}

/// The context of a command invocation: who ran it, and how to present its output.
pub(in crate::cli) struct Caller {
    /// The user name that is recorded as the command's author.
    pub user: Option<String>,
    pub terminal: Terminal,
    pub until: Until,
    pub hosts: HostNames,
    /// Whether somebody can answer a prompt.
    pub asks: bool,
}

impl Caller {
    pub fn local(user: Option<String>, terminal: Terminal) -> Self {
        Self { user, terminal, until: Until::Over, hosts: HostNames::default(), asks: false }
    }
}

/// Shows the live view if stdout is a capable terminal, and otherwise prints one line per event. `before` is the status from just
/// before the watched command was sent.
///
/// # Errors
/// Fails if the sidecar is unreachable at the start, or if the upgrade fails. If the sidecar stops responding later, polling
/// continues, since it may be restarting.
pub(super) async fn run(
    admin: &Sidecar,
    json: bool,
    view: View,
    caller: &Caller,
    before: Option<&FullStatus>,
) -> Result<(), Failure> {
    let &Caller { terminal, until, ref hosts, .. } = caller;
    let first = client::get(admin, "/v1/upgrade").await?;
    let is_at_pause = until != Until::OverDespitePauses && !io::stdout().is_terminal();
    let end = End { until, had_upgrade: !first["transaction"].is_null(), is_at_pause };
    let watching = async {
        if json {
            return print_json(admin, first, end).await;
        }
        let first: FullStatus = typed(first)?;
        let draws = terminal.draws && io::stdout().is_terminal();
        let screen = if draws { Screen::open(terminal.colors).ok() } else { None };
        match screen {
            Some(screen) => show_view(screen, admin, view, hosts, first, end).await,
            None => {
                let events = EventLines::new(view, hosts);
                let events = if is_at_pause { events.without_pauses() } else { events };
                let events = match before {
                    Some(before) => events.after(before),
                    None => events,
                };
                print_events(admin, events, first, end).await
            }
        }
    };
    // Dropping the view restores the terminal.
    tokio::select! {
        result = watching => result,
        signal = shutdown_signal() => signal.map_err(Failure::failed),
    }
}

/// Polls the status and prints each response as a line of JSON. If the sidecar stops responding, prints a single `{"error": …}`
/// line.
async fn print_json(admin: &Sidecar, mut response: Value, end: End) -> Result<(), Failure> {
    let mut is_silent = false;
    loop {
        if print_more(&format!("{response}\n"))?.is_break() {
            return Ok(());
        }
        if let Some(outcome) = outcome(&typed(response)?, end) {
            return outcome;
        }
        response = loop {
            tokio::time::sleep(REFRESH).await;
            match client::get(admin, "/v1/upgrade").await {
                Ok(response) => break response,
                Err(failure) if !std::mem::replace(&mut is_silent, true) => {
                    if print_more(&format!("{}\n", json!({ "error": Failure::from(failure).message })))?
                        .is_break()
                    {
                        return Ok(());
                    }
                }
                Err(_) => {}
            }
        };
        is_silent = false;
    }
}

async fn print_events(
    admin: &Sidecar,
    mut events: EventLines,
    mut status: FullStatus,
    end: End,
) -> Result<(), Failure> {
    loop {
        if print_prose(&events.update(&status))?.is_break() {
            return Ok(());
        }
        if let Some(outcome) = outcome(&status, end) {
            return outcome.map_err(|failure| abbreviated(failure, &events));
        }
        status = loop {
            tokio::time::sleep(REFRESH).await;
            match fetch(admin).await {
                Ok(status) => break status,
                Err(failure) if print_prose(&events.on_failure(&failure))?.is_break() => return Ok(()),
                Err(_) => {}
            }
        };
    }
}

async fn show_view(
    mut screen: Screen,
    admin: &Sidecar,
    view: View,
    hosts: &HostNames,
    mut status: FullStatus,
    end: End,
) -> Result<(), Failure> {
    let mut error: Option<String> = None;
    let mut over_since: Option<Instant> = None;
    let outcome = loop {
        screen.draw(&status, error.as_deref()).map_err(Failure::failed)?;
        if let Some(outcome) = outcome(&status, end) {
            let since = *over_since.get_or_insert_with(Instant::now);
            if status.nodes.iter().all(|node| node.in_sync) || since.elapsed() >= SETTLE_TIME_MAX {
                break Some(outcome);
            }
        } else {
            over_since = None;
        }
        if screen.pause(REFRESH).await.map_err(Failure::failed)?.is_break() {
            break None;
        }
        match fetch(admin).await {
            Ok(newer) => (status, error) = (newer, None),
            Err(failure) => error = Some(describe_silence(&failure, hosts)),
        }
    };
    drop(screen);
    // This summary stays on the terminal.
    let mut text = view.summary(&status);
    if outcome.is_none() {
        text += "\nthe upgrade continues; see segue upgrade status --watch\n";
    }
    let _is_read: ControlFlow<()> = print_prose(&text)?;
    outcome.unwrap_or(Ok(()))
}

pub(in crate::cli) async fn fetch(admin: &Sidecar) -> Result<FullStatus, Failure> {
    Ok(typed(client::get(admin, "/v1/upgrade").await?)?)
}

/// Returns the command's result once the upgrade has reached the `end`.
fn outcome(status: &FullStatus, end: End) -> Option<Result<(), Failure>> {
    let Some(transaction) = &status.transaction else {
        let vanished = "the sidecar has no record of the upgrade any more; see segue status";
        return Some(if end.had_upgrade { Err(Failure::failed(vanished)) } else { Ok(()) });
    };
    let phase = PhaseKind::of(&transaction.phase);
    let awaits_operator = phase == PhaseKind::Upgraded && transaction.until_ms.is_none();
    if end.until == Until::Decision && awaits_operator {
        return Some(Ok(()));
    }
    if !transaction.over {
        return transaction
            .paused
            .as_ref()
            .filter(|_| end.is_at_pause)
            .map(|pause| Err(pause_failure(pause)));
    }
    Some(match (phase, &transaction.reason) {
        (PhaseKind::Failed, Some(reason)) => Err(Failure::failed(reason)),
        _ => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::{super::tests::upgrading, *};

    #[test]
    fn an_upgrade_that_disappears_is_not_a_success() {
        let mut status = upgrading();
        status.transaction = None;
        let result = |had_upgrade| {
            outcome(&status, End { until: Until::Over, had_upgrade, is_at_pause: false }).unwrap()
        };
        assert!(result(false).is_ok());
        assert!(result(true).unwrap_err().message.contains("no record of the upgrade"));
    }

    #[test]
    fn a_pause_ends_the_command_unless_somebody_is_watching() {
        let mut status = upgrading();
        let result = |status: &FullStatus, is_at_pause| {
            outcome(status, End { until: Until::Decision, had_upgrade: true, is_at_pause })
        };
        assert_eq!(result(&status, true), None);
        let pause =
            json!({ "cause": "step-failed", "node": "n2", "why": "install failed", "advice": "resume" });
        status.transaction.as_mut().unwrap().paused = Some(serde_json::from_value(pause).unwrap());
        assert_eq!(result(&status, false), None);
        assert_eq!(result(&status, true).unwrap().unwrap_err().exit, crate::cli::Exit::Paused);
    }
}
