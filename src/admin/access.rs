//! Authorization for admin API requests that make changes or expose user data. Reading the status needs no authorization.

use std::{fmt, net::SocketAddr};

use hyper::{HeaderMap, StatusCode, header::AUTHORIZATION};
use segue_config::Admin;
use segue_ops::token::Challenge;
use subtle::ConstantTimeEq;

use super::{backend::AdminBackend, http::ApiError};

/// The identity of a client that is connected to the admin API.
pub(super) enum Client {
    /// A local process that connected through the Unix socket. Holds its user name.
    Local(String),
    Remote {
        address: SocketAddr,
        /// Whether the client presented a certificate signed by the CA configured in `[admin]`.
        has_certificate: bool,
        /// The authentication challenge of the listener that accepted the connection. `None` if the kernel could not supply
        /// random bytes.
        challenge: Option<Challenge>,
    },
}

impl Client {
    pub const fn challenge(&self) -> Option<&Challenge> {
        match self {
            Self::Local(_) => None,
            Self::Remote { challenge, .. } => challenge.as_ref(),
        }
    }
}

/// Formats the client as a user name or address, which is recorded as the author of a change if the request specifies none.
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(user) => f.write_str(user),
            Self::Remote { address, .. } => write!(f, "{address}"),
        }
    }
}

/// Checks that the client is authorized to make changes.
pub(super) fn check_change(client: &Client, headers: &HeaderMap, admin: &Admin) -> Result<(), ApiError> {
    check_right("a change", client, headers, admin)
}

/// Checks that the client has write access. `what` describes the requested operation for the error message.
pub(super) fn check_right(
    what: &str,
    client: &Client,
    headers: &HeaderMap,
    admin: &Admin,
) -> Result<(), ApiError> {
    if is_trusted(client, headers, admin) {
        return Ok(());
    }
    let remedy = if headers.contains_key(AUTHORIZATION) {
        "it has rejected this token: use the one in its [admin] token_file, and reload the sidecar if you have replaced that".to_owned()
    } else {
        format!(
            "on its host, run the command as root or in the sidecar's group, with --config FILE or --admin {} if needed; \
             elsewhere, use --token-file, or Segue 0.4 or later on the machine that deployed it",
            admin.socket.display()
        )
    };
    let message =
        format!("{what} needs the sidecar's Unix socket, a token or a client certificate; {remedy}");
    Err(ApiError(StatusCode::UNAUTHORIZED, message))
}

/// Returns whether the client is allowed to see key names.
pub(super) fn may_see_keys(client: &Client, headers: &HeaderMap, sidecar: &dyn AdminBackend) -> bool {
    !sidecar.hides_keys() || is_trusted(client, headers, &sidecar.admin_config())
}

fn is_trusted(client: &Client, headers: &HeaderMap, admin: &Admin) -> bool {
    match client {
        Client::Local(_) | Client::Remote { has_certificate: true, .. } => true,
        Client::Remote { .. } => !admin.restricts_changes() || knows_token(client, headers, admin),
    }
}

/// Returns whether the `Authorization` header holds either the bearer token or a valid response to the listener's challenge.
fn knows_token(client: &Client, headers: &HeaderMap, admin: &Admin) -> bool {
    let (Some(sent), Some(token)) = (headers.get(AUTHORIZATION), &admin.token) else { return false };
    // The time of the comparison must not tell how much of a guess is right.
    let is_sent = |expected: String| bool::from(sent.as_bytes().ct_eq(expected.as_bytes()));
    is_sent(format!("Bearer {}", token.reveal()))
        || client.challenge().is_some_and(|challenge| is_sent(challenge.answer(token)))
}

/// Returns the author to record for a request: `name` if it is non-empty, otherwise the client's user name or address.
pub(super) fn author(name: Option<String>, client: &Client) -> String {
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| client.to_string())
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;
    use segue_config::Secret;

    use super::*;

    fn may_change(client: &Client, token: Option<&str>, authorization: Option<&str>) -> bool {
        let admin = Admin {
            listen: segue_config::ADMIN_DEFAULT,
            socket: "/run/segue/admin.sock".into(),
            group: None,
            hosts: Vec::new(),
            token: token.map(|token| Secret::new(token.to_owned())),
            keys: None,
        };
        let mut headers = HeaderMap::new();
        headers.extend(authorization.map(|value| (AUTHORIZATION, HeaderValue::from_str(value).unwrap())));
        check_change(client, &headers, &admin).is_ok()
    }

    fn remote(has_certificate: bool) -> Client {
        let challenge = Some(Challenge::random().unwrap());
        Client::Remote { address: ([10, 0, 0, 9], 4000).into(), has_certificate, challenge }
    }

    #[test]
    fn an_answer_is_valid_only_for_its_challenge_and_token() {
        let client = remote(false);
        let answer = client.challenge().unwrap().answer(&Secret::new("secret".to_owned()));
        assert!(may_change(&client, Some("secret"), Some(&answer)));
        assert!(!may_change(&client, Some("replaced"), Some(&answer)));
        assert!(!may_change(&remote(false), Some("secret"), Some(&answer)));
    }

    #[test]
    fn a_token_is_needed_over_tcp_where_one_is_set() {
        assert!(may_change(&remote(false), None, None));
        for wrong in
            [None, Some("Bearer secre"), Some("Bearer secret2"), Some("secret"), Some("Basic secret")]
        {
            assert!(!may_change(&remote(false), Some("secret"), wrong), "{wrong:?}");
        }
        assert!(may_change(&remote(false), Some("secret"), Some("Bearer secret")));
        assert!(may_change(&remote(true), Some("secret"), None));
        assert!(may_change(&Client::Local("ops".to_owned()), Some("secret"), None));
    }
}
