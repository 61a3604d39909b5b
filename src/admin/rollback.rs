//! Handlers for `POST /v1/upgrade/assess` and `POST /v1/upgrade/rollback`.

use std::time::Duration;

use hyper::StatusCode;
use segue_agent::control::UpgradeControl;
use segue_upgrade::{
    format,
    plan::Command,
    rollback::consent::{Terms, Verdict},
    state::{Entry, added::AddedEntry},
    transaction::Transaction,
};
use tokio::time::{sleep, timeout};

use super::{
    access::{Client, author},
    http::{Answer, ApiError},
    upgrade::{CommandBody, propose, waivers},
};

/// How long a rollback waits for an assessment that its client hasn't awaited. Clients give up on a request after 10 s.
const ASSESSMENT_WAIT_MAX: Duration = Duration::from_secs(7);
const POLL_PERIOD: Duration = Duration::from_millis(50);

pub(super) async fn assess(control: &dyn UpgradeControl, body: &[u8]) -> Result<Answer, ApiError> {
    let precedes_rollback = CommandBody::parse(body)?.precedes_rollback;
    let why = match control.state().running() {
        Some(running) if running.assess_rollback().is_some() => {
            return add(control, AddedEntry::Inquire { precedes_rollback }).await;
        }
        Some(running) if running.facts().is_none() => {
            "this upgrade began with an older sidecar, so use segue rehearse instead"
        }
        Some(_) => {
            "that is possible from the first upgraded node on, until a rollback or finalize begins; see segue upgrade status"
        }
        None => "no upgrade is running; segue rehearse --to RELEASE tries any release",
    };
    Err(ApiError(StatusCode::CONFLICT, why.to_owned()))
}

pub(super) async fn begin(
    control: &dyn UpgradeControl,
    body: &[u8],
    client: &Client,
) -> Result<Answer, ApiError> {
    let CommandBody { who, accept_losses, waive, force, assessed, .. } = CommandBody::parse(body)?;
    let terms = Terms { accept_losses, waive: waivers(&waive)?, force };
    let who = author(who, client) + if force { " (by force)" } else { "" };
    let state = control.state();
    let facts = state.running().and_then(Transaction::facts);
    if facts.is_none_or(|facts| facts.evidence.is_empty() && facts.consent.is_none())
        && terms.waive.is_empty()
    {
        return propose(
            control,
            Entry::Command { at: control.now(), who, command: Command::Rollback { accept_losses } },
        )
        .await;
    }
    if state.running().map_or(state.format < format::FACTS, |running| running.facts().is_none()) {
        return Err(ApiError(StatusCode::CONFLICT, format::TOO_OLD_FOR_WAIVERS.to_owned()));
    }
    if !assessed && !force && state.running().and_then(Transaction::assess_rollback).is_some() {
        // Without a result, the earlier evidence decides.
        timeout(ASSESSMENT_WAIT_MAX, await_assessment(control)).await.unwrap_or(Ok(()))?;
    }
    let state = control.state();
    let verdict = if state.format >= format::VERDICTS { state.running().map(Verdict::of) } else { None };
    add(control, AddedEntry::RollBack { who, terms, verdict }).await
}

async fn await_assessment(control: &dyn UpgradeControl) -> Result<(), ApiError> {
    let number = |running: &Transaction| running.inquiry().map(|inquiry| inquiry.number);
    let previous = control.state().running().and_then(number);
    add(control, AddedEntry::Inquire { precedes_rollback: true }).await?;
    while control
        .state()
        .running()
        .is_some_and(|running| number(running) == previous || running.is_assessing())
    {
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}

async fn add(control: &dyn UpgradeControl, entry: AddedEntry) -> Result<Answer, ApiError> {
    let entry = entry
        .wrap(control.now())
        .map_err(|error| ApiError(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    propose(control, entry).await
}
