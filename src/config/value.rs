//! Values that several tables share.

use std::{net::SocketAddr, path::Path};

use segue_core::PeerName;

use super::{Credentials, ReleaseSetting, Secret, StoreAddress, document::Located, problem::Problems};

pub(super) const LISTEN_EXPECTED: &str = "an IP address and a port, such as \"127.0.0.1:7401\"";

/// A `[node]` or `[[peer]]` table before validation.
#[derive(Default)]
pub(super) struct RawStore {
    pub id: Option<Located<PeerName>>,
    pub store: Option<Located<StoreAddress>>,
    pub bus_port: Option<u16>,
    pub release: Option<Located<ReleaseSetting>>,
    pub username: Option<Located<String>>,
    pub password_file: Option<Located<String>>,
    pub tls: Option<Located<bool>>,
    /// The node's position among the replicas. Valid only in `[node]`.
    pub number: Option<u32>,
    /// User name for the Sentinels. Valid only in `[node]`, as is the password file.
    pub sentinel_username: Option<Located<String>>,
    pub sentinel_password_file: Option<Located<String>>,
    /// The address to replicate from while this peer is master. Valid only in `[[peer]]`.
    pub dial: Option<StoreAddress>,
    /// The mesh address of the peer's sidecar. Valid only in `[[peer]]`.
    pub mesh: Option<Located<StoreAddress>>,
    pub witness: bool,
}

pub(super) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| format!("expected {LISTEN_EXPECTED}"))
}

pub(super) fn non_empty(text: &str) -> Result<String, &'static str> {
    if text.is_empty() { Err("expected a string that is not empty") } else { Ok(text.to_owned()) }
}

pub(super) fn credentials(
    username: Option<Located<String>>,
    password_file: Option<Located<String>>,
    password_key: &str,
    directory: &Path,
    problems: &mut Problems,
) -> Option<Credentials> {
    let Some(file) = password_file else {
        if let Some(username) = username {
            username.problem(problems, format!("a user name requires a password; set {password_key}"));
        }
        return None;
    };
    let password = secret(&file, "password", directory, problems)?;
    let password_file = directory.join(&file.value);
    Some(Credentials { username: username.map(|username| username.value), password_file, password })
}

pub(super) fn secret(
    file: &Located<String>,
    content: &str,
    directory: &Path,
    problems: &mut Problems,
) -> Option<Secret> {
    let path = directory.join(&file.value);
    Secret::from_file(&path)
        .map_err(|reason| {
            let path = path.display();
            file.problem(
                problems,
                format!("cannot read {path}: {reason}; expected a file that holds the {content}"),
            );
        })
        .ok()
}
