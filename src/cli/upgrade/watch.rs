//! `segue upgrade status --watch`: shows the progress until the upgrade ends.

use std::{
    io::{self, IsTerminal},
    ops::ControlFlow,
    time::{Duration, Instant},
};

use segue_api::upgrade::{JournalLine, UpgradeStatus};
use segue_ops::client::{self, Sidecar};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    super::{Failure, Terminal, print_more, status::typed},
    render,
    tui::Screen,
    view::View,
};

pub(super) const REFRESH: Duration = Duration::from_secs(1);
/// Time limit for the last refresh to show all nodes in sync, which they report shortly after the upgrade has ended.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(10);

/// The point at which watching ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) enum Until {
    Over,
    /// Also when the operator has to finalize or roll back.
    Decision,
}

/// Shows a live view if stdout is a terminal that supports it, and otherwise prints a line for each event.
///
/// # Errors
/// No sidecar answers at the address, or the upgrade failed. A sidecar that stops answering later is asked again, because
/// it may be restarting.
pub(super) async fn run(
    admin: &Sidecar,
    json: bool,
    view: View,
    terminal: Terminal,
    until: Until,
) -> Result<(), Failure> {
    let first = client::get(admin, "/v1/upgrade").await?;
    let watching = async {
        if json {
            return print_json(admin, first, until).await;
        }
        let first: UpgradeStatus = typed(first)?;
        let draws = terminal.draws && io::stdout().is_terminal();
        let screen = if draws { Screen::open(terminal.colors).ok() } else { None };
        match screen {
            Some(screen) => show_view(screen, admin, view, first, until).await,
            None => print_events(admin, view, first, until).await,
        }
    };
    // Dropping the view restores the terminal.
    tokio::select! {
        result = watching => result,
        signal = shutdown_signal() => signal.map_err(Failure::failed),
    }
}

/// Waits for a signal by which an operator ends a command.
pub(in crate::cli) async fn shutdown_signal() -> io::Result<()> {
    let [mut interrupt, mut terminate, mut hang_up] =
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?, signal(SignalKind::hangup())?];
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(())
}

/// Prints each response as a line. If the sidecar stops answering, prints one line `{"error": …}`.
async fn print_json(admin: &Sidecar, mut response: Value, until: Until) -> Result<(), Failure> {
    let mut is_silent = false;
    loop {
        if print_more(&format!("{response}\n"))?.is_break() {
            return Ok(());
        }
        if let Some(outcome) = outcome(&typed(response)?, until) {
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
    view: View,
    mut status: UpgradeStatus,
    until: Until,
) -> Result<(), Failure> {
    let mut events = EventLines { view, ..EventLines::default() };
    loop {
        if print_more(&events.update(&status))?.is_break() {
            return Ok(());
        }
        if let Some(outcome) = outcome(&status, until) {
            return outcome;
        }
        status = loop {
            tokio::time::sleep(REFRESH).await;
            match fetch(admin).await {
                Ok(status) => break status,
                Err(failure) if print_more(&events.on_failure(&failure))?.is_break() => return Ok(()),
                Err(_) => {}
            }
        };
    }
}

async fn show_view(
    mut screen: Screen,
    admin: &Sidecar,
    view: View,
    mut status: UpgradeStatus,
    until: Until,
) -> Result<(), Failure> {
    let (mut error, mut over_since): (Option<String>, Option<Instant>) = (None, None);
    let outcome = loop {
        screen.draw(&status, error.as_deref()).map_err(Failure::failed)?;
        if let Some(outcome) = outcome(&status, until) {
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
            Err(failure) => error = Some(failure.message),
        }
    };
    drop(screen);
    // This summary stays on the terminal.
    let mut text = view.summary(&status);
    if outcome.is_none() {
        text += "\nthe upgrade continues; see segue upgrade status --watch\n";
    }
    let _is_read: ControlFlow<()> = print_more(&text)?;
    outcome.unwrap_or(Ok(()))
}

pub(super) async fn fetch(admin: &Sidecar) -> Result<UpgradeStatus, Failure> {
    typed(client::get(admin, "/v1/upgrade").await?)
}

/// Returns the command's result once the upgrade is over.
fn outcome(status: &UpgradeStatus, until: Until) -> Option<Result<(), Failure>> {
    let transaction = match &status.transaction {
        None => return Some(Ok(())),
        Some(it) if until == Until::Decision && it.phase == "upgraded" && it.until_ms.is_none() => {
            return Some(Ok(()));
        }
        Some(transaction) if !transaction.over => return None,
        Some(transaction) => transaction,
    };
    Some(match (&*transaction.phase, &transaction.reason) {
        ("failed", Some(reason)) => Err(Failure::failed(reason)),
        _ => Ok(()),
    })
}

/// Prints each event of an upgrade once, as a line.
#[derive(Default)]
pub(super) struct EventLines {
    view: View,
    /// Newest journal line that was printed.
    newest: Option<JournalLine>,
    headline: String,
    /// Lines about a missing master that were printed last.
    alarm: Vec<String>,
    /// True if the sidecar did not answer the last request.
    is_silent: bool,
}

impl EventLines {
    /// Returns lines for everything that has happened since the last call.
    pub fn update(&mut self, status: &UpgradeStatus) -> String {
        let mut text = String::new();
        let (clock, alarm) = (render::clock(status.at_ms), render::alarm(status));
        if alarm != self.alarm {
            let cleared = alarm.is_empty().then_some("a master is available again");
            text.extend(
                alarm.iter().map(String::as_str).chain(cleared).map(|line| format!("{clock} {line}\n")),
            );
            self.alarm = alarm;
        }
        let unseen = status.journal.iter().take_while(|line| Some(*line) != self.newest.as_ref());
        // The first call omits the journal, and returns the present state only.
        let unseen: Vec<_> = unseen.take_while(|_| self.newest.is_some()).collect();
        let line = |line: &&JournalLine| format!("{} {}\n", render::clock(line.at_ms), render::journal(line));
        text.extend(unseen.iter().rev().map(line));
        self.newest = status.journal.first().cloned().or(self.newest.take());
        self.is_silent = false;
        let headline = render::headline(status);
        if headline != self.headline {
            let notes = self.view.notes(status).into_iter().chain(render::end(status));
            text += &format!("{clock} {headline}\n");
            text.extend(notes.map(|note| format!("{clock} {note}\n")));
            self.headline = headline;
        }
        text
    }

    /// Returns the message of a failed request, unless the one before failed as well.
    pub fn on_failure(&mut self, failure: &Failure) -> String {
        if std::mem::replace(&mut self.is_silent, true) {
            return String::new();
        }
        format!("{}\n", failure.message)
    }
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;
