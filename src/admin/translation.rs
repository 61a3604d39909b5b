//! The handler for changing this node's translation settings.

use hyper::StatusCode;
use segue_api::TranslationChange;
use segue_config::time::TIME_MAX;

use super::{
    access::{Client, author},
    backend::{AdminBackend, ChangeRefused, ChangeRefusedKind},
    http::{Answer, ApiError, json, parse},
};

/// Handles `PUT /v1/translation`.
pub(super) fn change(body: &[u8], client: &Client, sidecar: &dyn AdminBackend) -> Result<Answer, ApiError> {
    let change = read_change(body, client)?;
    Ok(json(StatusCode::OK, &sidecar.set_translation(change)?))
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

impl From<ChangeRefused> for ApiError {
    fn from(refused: ChangeRefused) -> Self {
        let status = match refused.kind {
            ChangeRefusedKind::Invalid => StatusCode::BAD_REQUEST,
            ChangeRefusedKind::WouldBreak => StatusCode::CONFLICT,
        };
        Self(status, refused.message)
    }
}
