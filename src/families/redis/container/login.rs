//! Finds credentials that the server accepts. Without them, the sidecar can't detect releases and must pass traffic through
//! unchanged.

use segue_config::Credentials;
use segue_family_redis::connection::StoreError;
use segue_store::driver::ConnectOptions;

use crate::ready::read;

#[derive(Debug, PartialEq, Eq)]
pub enum Found {
    /// The server is not running.
    NoServer,
    /// The server is busy or shutting down, so the credentials couldn't be tested.
    NoAnswer,
    /// The server accepted these credentials, or needs none if this is `None`.
    Accepted(Option<Credentials>),
    /// None of the credentials allow querying the server. Holds the reason.
    Refused(String),
}

/// Tries each set of credentials in order, and finally tries connecting without any.
pub async fn find(own: &ConnectOptions, logins: &[Credentials]) -> Found {
    let mut first_error = None;
    for login in logins.iter().map(Some).chain([None]) {
        let options = ConnectOptions { credentials: login.cloned(), ..own.clone() };
        match read(&options).await {
            Ok(_) => return Found::Accepted(login.cloned()),
            Err(StoreError::Dial(_)) => return Found::NoServer,
            Err(error) if is_lasting(&error) => {
                first_error.get_or_insert(format!("the server can't be queried: {error}"));
            }
            Err(_) => return Found::NoAnswer,
        }
    }
    Found::Refused(first_error.unwrap_or_default())
}

/// Returns whether an error is permanent: the server rejected the credentials, or has no `INFO` command.
fn is_lasting(error: &StoreError) -> bool {
    error.is_refused_login() || error.to_string().contains("unknown command")
}
