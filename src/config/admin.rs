//! The `[admin]` table: where the admin API listens, and who may make changes through it.

use std::{
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use segue_base::tls::{AuthClients, Keys};

use super::{
    ADMIN_DEFAULT, Secret,
    document::{Located, Section},
    problem::Problems,
    tls::{self, RawTls},
    value::{LISTEN_EXPECTED, listen_address, non_empty, secret},
};

/// Default file name of the admin socket, in the state directory.
const SOCKET_DEFAULT: &str = "admin.sock";
/// Name of the token file that is written next to a generated config.
pub const TOKEN_FILE: &str = "admin.token";
/// Suggested fix for an admin API that requires no authentication.
pub const OPEN_REMEDY: &str =
    "run segue deploy again, or set token_file in [admin] to a private file with a random token";
pub const EXPOSED_TOKEN: &str = "every user of this host can read the token";
pub const EXPOSED_TOKEN_REMEDY: &str = "run segue deploy again, or replace it with one in a private file";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    pub listen: SocketAddr,
    /// Unix socket that serves the same API to the sidecar's user, root and `group`.
    pub socket: PathBuf,
    /// Name or GID of a group whose members may use the socket.
    pub group: Option<String>,
    /// Host names that clients may use to reach the API, in addition to those found in other settings.
    pub hosts: Vec<String>,
    /// Token that authorizes a TCP client to make changes.
    pub token: Option<Secret>,
    /// TLS keys. A client with a certificate signed by the CA may make changes.
    pub keys: Option<Keys>,
}

impl Admin {
    /// Returns whether TCP clients need a token or a certificate to make changes.
    #[must_use]
    pub const fn restricts_changes(&self) -> bool {
        self.token.is_some() || self.keys.is_some()
    }
}

/// Describes the risk of serving the API on `listen` without authentication.
#[must_use]
pub fn exposure(listen: SocketAddr) -> String {
    let who =
        if listen.ip().is_loopback() { "every user of this host" } else { "whoever reaches this address" };
    format!("{who} can upgrade the cluster, change the translation and read values")
}

/// Returns whether every user could read the token's file when this config was loaded. [`Admin`] can't gain a field for that.
#[must_use]
pub fn is_token_exposed(config: &crate::Config) -> bool {
    config.warnings.iter().any(|warning| warning.message == exposed_token_warning())
}

fn exposed_token_warning() -> String {
    format!("{EXPOSED_TOKEN}; {EXPOSED_TOKEN_REMEDY}")
}

#[derive(Default)]
pub(super) struct RawAdmin {
    /// Line of the table's header, if the file has one.
    line: Option<usize>,
    pub listen: Option<Located<SocketAddr>>,
    socket: Option<Located<String>>,
    group: Option<Located<String>>,
    hosts: Vec<String>,
    token_file: Option<Located<String>>,
    pub hide_keys: Option<Located<bool>>,
    tls: Option<RawTls>,
}

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawAdmin {
    let raw = RawAdmin {
        line: Some(section.line()),
        listen: section.text("listen", LISTEN_EXPECTED, listen_address, problems),
        socket: section.text("socket", "the path of a Unix socket", non_empty, problems),
        group: section.text("group", "a group of this host", non_empty, problems),
        hosts: section
            .texts("hosts", "such as \"segue.example.com\"", non_empty, problems)
            .unwrap_or_default(),
        token_file: section.text("token_file", "the path of a file", non_empty, problems),
        hide_keys: section.flag("hide_keys", problems),
        tls: tls::read_optional_files(&mut section, AuthClients::Optional, problems),
    };
    section.finish(problems);
    raw
}

pub(super) fn check(
    raw: RawAdmin,
    directory: &Path,
    state_dir: &Path,
    problems: &mut Problems,
) -> Option<Admin> {
    if let (Some(group), None) = (&raw.group, &raw.socket) {
        group.problem(
            problems,
            "only the sidecar's user can reach the socket in the state directory; set socket, such as \"/run/segue/admin.sock\"",
        );
    }
    let token = raw.token_file.map(|file| token(&file, directory, problems));
    let keys = raw.tls.map(|raw| tls::check(raw, directory, problems));
    let admin = Admin {
        listen: raw.listen.as_ref().map_or(ADMIN_DEFAULT, |listen| listen.value),
        socket: socket(raw.socket, directory, state_dir),
        group: raw.group.map(|group| group.value),
        hosts: raw.hosts,
        token: token.map_or(Some(None), |token| token.map(Some))?,
        keys: keys.map_or(Some(None), |keys| keys.map(Some))?,
    };
    if !admin.restricts_changes() {
        if let Some(hide_keys) = raw.hide_keys.filter(|flag| flag.value) {
            hide_keys.problem(problems, "needs token_file or certificates, which tell clients apart");
        }
        let message = format!("{}; {OPEN_REMEDY}", exposure(admin.listen));
        match raw.listen {
            Some(listen) => listen.warning(problems, message),
            None => problems.warn(raw.line.unwrap_or(1), "[admin]", message),
        }
    }
    Some(admin)
}

fn token(file: &Located<String>, directory: &Path, problems: &mut Problems) -> Option<Secret> {
    let token = secret(file, "token", directory, problems)?;
    if is_readable_by_all(&directory.join(&file.value)) {
        file.warning(problems, exposed_token_warning());
    }
    if token.reveal().contains(char::is_control) {
        file.warning(
            problems,
            "no client can send this token, because it has several lines or a control character",
        );
    }
    Some(token)
}

/// Returns whether a file is world-readable, taking the permissions of its parent directories into account.
fn is_readable_by_all(file: &Path) -> bool {
    let grants =
        |path: &Path, bit: u32| path.metadata().is_ok_and(|found| found.permissions().mode() & bit != 0);
    let Ok(file) = file.canonicalize() else { return false };
    grants(&file, 0o004) && file.ancestors().skip(1).all(|directory| grants(directory, 0o001))
}

fn socket(raw: Option<Located<String>>, directory: &Path, state_dir: &Path) -> PathBuf {
    raw.map_or_else(|| state_dir.join(SOCKET_DEFAULT), |socket| directory.join(socket.value))
}

/// The settings that a local admin client needs from the sidecar's config file.
#[derive(Clone, Debug)]
pub struct AdminClient {
    pub listen: SocketAddr,
    pub socket: PathBuf,
    /// The admin token, or `None` if none is configured or the client's user can't read it.
    pub token: Option<Secret>,
    /// The TLS keys, or `None` if none are configured or the client's user can't read them.
    pub keys: Option<Keys>,
}

impl AdminClient {
    pub(super) fn new(raw: RawAdmin, directory: &Path, state_dir: &Path) -> Self {
        // A client that may use the socket needs neither.
        let token_file = raw.token_file;
        let mut ignored = Problems::default();
        Self {
            listen: raw.listen.map_or(ADMIN_DEFAULT, |listen| listen.value),
            socket: socket(raw.socket, directory, state_dir),
            token: token_file.and_then(|file| Secret::from_file(&directory.join(file.value)).ok()),
            keys: raw.tls.and_then(|raw| tls::check(raw, directory, &mut ignored)),
        }
    }
}

impl From<Admin> for AdminClient {
    fn from(admin: Admin) -> Self {
        let Admin { listen, socket, token, keys, .. } = admin;
        Self { listen, socket, token, keys }
    }
}
