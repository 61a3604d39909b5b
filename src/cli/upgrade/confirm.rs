//! Confirmation prompts before `finalize` and before an upgrade that involves downtime. They are skipped if there is no terminal.

use segue_api::{
    facts::FullStatus,
    remarks::{PlannedCheck, Remarks},
};
use segue_upgrade::status::phase_kind::PhaseKind;

use crate::{
    cli::{
        Failure,
        init::questions::Prompts,
        output::{brief::fit, progress, render::seconds, table::escape_control},
        print,
    },
    diagnosis::health,
};

/// Asks for confirmation if the plan includes an outage.
pub fn start(remarks: &Remarks) -> Result<(), Failure> {
    if remarks.restarts_master { ask(&remarks_text(remarks)) } else { Ok(()) }
}

/// Asks for confirmation, unless `finalize` would be rejected anyway or has already started.
pub fn finalize(status: &FullStatus) -> Result<(), Failure> {
    let Some(upgrade) = &status.transaction else { return Ok(()) };
    if !would_finalize(status) {
        return Ok(());
    }
    let evidence = health::little_evidence(status).map(|little| format!(" {little}")).unwrap_or_default();
    let warning = format!(
        "This makes {} final: you can no longer roll back to {}.{evidence}",
        upgrade.to, upgrade.from
    );
    ask(&fit(&escape_control(&warning)))
}

/// Gives the prompt's warning to a caller who isn't asked.
pub fn warn_of_little_evidence(status: &FullStatus) {
    if let Some(little) = health::little_evidence(status).filter(|_| would_finalize(status)) {
        progress::notify(&little);
    }
}

fn would_finalize(status: &FullStatus) -> bool {
    let phase = status.transaction.as_ref().map(|upgrade| PhaseKind::of(&upgrade.phase));
    phase == Some(PhaseKind::Upgraded) && health::causes(status).is_empty()
}

fn ask(consequence: &str) -> Result<(), Failure> {
    print(consequence)?;
    Prompts::new(true).confirm()
}

pub fn remarks_text(remarks: &Remarks) -> String {
    let mut paragraphs = Vec::new();
    if remarks.restarts_master {
        let length = remarks
            .downtime_ms
            .map(|ms| format!("; saving and loading its data takes about {}", seconds(ms.div_ceil(1000))))
            .unwrap_or_default();
        paragraphs.push(format!(
            "expected downtime: no replica takes over, so clients are not served while the master restarts, and again in a \
             rollback{length}"
        ));
    }
    for PlannedCheck { node, code, problem, unchecked, waived } in &remarks.checks {
        let consequence = match (waived, unchecked) {
            (true, _) => "waived",
            (false, true) => "a check couldn't be made",
            (false, false) => "the preflight would fail",
        };
        let code = code.as_ref().map(|code| format!("[{code}] ")).unwrap_or_default();
        paragraphs.push(escape_control(&format!("{code}{consequence} on {node}: {problem}")));
    }
    paragraphs.extend(remarks.notes.iter().map(|note| escape_control(note)));
    paragraphs.iter().map(|paragraph| fit(&format!("{paragraph}\n")) + "\n").collect()
}
