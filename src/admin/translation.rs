//! Reads changes of the translation, and applies those for this node.

use hyper::StatusCode;
use segue_agent::control::UpgradeControl;
use segue_api::TranslationChange;
use segue_config::time::TIME_MAX;

use super::{
    access::{Client, author},
    backend::{AdminBackend, ChangeRefused, ChangeRefusedKind},
    http::{Answer, ApiError, json, parse},
    upgrade::commands,
};

/// Handles `PUT /v1/translation`.
pub(super) async fn change(
    body: &[u8],
    client: &Client,
    sidecar: &dyn AdminBackend,
) -> Result<Answer, ApiError> {
    let change = read_change(body, client)?;
    if let Some(relay) = sidecar.relay() {
        segue_relay::refresh_releases(relay).await;
    }
    let status = sidecar.set_translation(change)?;
    if let Ok(control) = sidecar.upgrade() {
        control.await_assessed_translation().await;
    }
    Ok(json(StatusCode::OK, &status))
}

/// Parses and validates a translation change from a request body. `who` is always set in the result.
pub(super) fn read_change(body: &[u8], client: &Client) -> Result<TranslationChange, ApiError> {
    let change: TranslationChange = parse(body, "a change of the translation")?;
    if change.mode.is_none() && change.loss.is_none() && change.without_rules.is_none() {
        let message = "nothing to change; expected \"mode\", \"loss\" or both";
        return Err(ApiError(StatusCode::BAD_REQUEST, message.to_owned()));
    }
    if let Some(time_s) = change.for_s
        && !(1..=TIME_MAX.as_secs()).contains(&time_s)
    {
        let message = format!("for_s = {time_s}: expected 1 to {} seconds", TIME_MAX.as_secs());
        return Err(ApiError(StatusCode::BAD_REQUEST, message));
    }
    Ok(TranslationChange { who: Some(author(change.who, client)), ..change })
}

/// The first change for all nodes must have both a mode and a loss policy. Fills in a missing one, if all nodes have the same.
pub(super) async fn complete_first_change(
    mut change: TranslationChange,
    control: &dyn UpgradeControl,
) -> Result<TranslationChange, ApiError> {
    let state = control.state();
    let is_complete = change.mode.is_some() && change.loss.is_some();
    if is_complete || state.translations.iter().any(|earlier| earlier.for_s.is_none()) {
        return Ok(change);
    }
    commands(control).require_reports().await?;
    let reported = control.node_settings();
    let servers = state.nodes.values().filter(|record| record.store.is_some());
    let lasting = servers.map(|record| Some(&reported.get(&record.node)?.lasting));
    if change.mode.is_none() {
        change.mode =
            Some(unanimous(lasting.map(|toggles| Some(&*toggles?.mode)), "mode: add one, such as auto")?);
    } else {
        change.loss = Some(unanimous(
            lasting.map(|toggles| Some(&*toggles?.loss)),
            "loss policy: add --loss refuse or --loss degrade",
        )?);
    }
    Ok(change)
}

fn unanimous<'a>(
    mut values: impl Iterator<Item = Option<&'a str>>,
    what_and_remedy: &str,
) -> Result<String, ApiError> {
    match values.next() {
        Some(Some(first)) if values.all(|other| other == Some(first)) => Ok(first.to_owned()),
        _ => Err(ApiError(
            StatusCode::CONFLICT,
            format!("not all nodes are known to have the same {what_and_remedy}"),
        )),
    }
}

impl From<ChangeRefused> for ApiError {
    fn from(refused: ChangeRefused) -> Self {
        let status = match refused.kind {
            ChangeRefusedKind::Invalid => StatusCode::BAD_REQUEST,
            ChangeRefusedKind::WouldBreak => StatusCode::CONFLICT,
        };
        Self(status, refused.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_spreads_to_all_nodes_only_if_each_reports_it() {
        let beside = |other| unanimous([Some("degrade"), other].into_iter(), "").ok();
        assert_eq!(beside(Some("degrade")).as_deref(), Some("degrade"));
        assert_eq!([beside(Some("refuse")), beside(None)], [None, None]);
    }
}
