//! The table `[admin]`: where the admin API is reached, and who may change something through it.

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

/// File name of the socket in the state directory that is used if the table names none.
const SOCKET_DEFAULT: &str = "admin.sock";
/// File name of the token beside a generated config.
pub const TOKEN_FILE: &str = "admin.token";
/// The fix for an API that needs no proof of identity.
pub const OPEN_REMEDY: &str =
    "run segue deploy again, or set token_file in [admin] to a private file with a random token";
pub const EXPOSED_TOKEN: &str = "every user of this host can read the token";
pub const EXPOSED_TOKEN_REMEDY: &str = "run segue deploy again, or replace it with one in a private file";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    pub listen: SocketAddr,
    /// Unix socket of the same API, for the sidecar's user, root and `group`.
    pub socket: PathBuf,
    /// Name or number of a group whose members may use the socket.
    pub group: Option<String>,
    /// Names by which clients may call the API, besides those in other settings.
    pub hosts: Vec<String>,
    /// Token with which a TCP client may change something.
    pub token: Option<Secret>,
    /// Keys for TLS. A client with a certificate of the CA may change something.
    pub keys: Option<Keys>,
}

impl Admin {
    /// Returns whether TCP clients need a token or a certificate to change something.
    #[must_use]
    pub const fn restricts_changes(&self) -> bool {
        self.token.is_some() || self.keys.is_some()
    }
}

/// Returns what is wrong if the API needs no proof of identity.
#[must_use]
pub fn exposure(listen: SocketAddr) -> String {
    let who =
        if listen.ip().is_loopback() { "every user of this host" } else { "whoever reaches this address" };
    format!("{who} can upgrade the cluster, change the translation and read values")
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
    folder: &Path,
    state_dir: &Path,
    problems: &mut Problems,
) -> Option<Admin> {
    if let (Some(group), None) = (&raw.group, &raw.socket) {
        group.problem(
            problems,
            "only the sidecar's user can reach the socket in the state directory; set socket, such as \"/run/segue/admin.sock\"",
        );
    }
    let token = raw.token_file.map(|file| token(&file, folder, problems));
    let keys = raw.tls.map(|raw| tls::check(raw, folder, problems));
    let admin = Admin {
        listen: raw.listen.as_ref().map_or(ADMIN_DEFAULT, |listen| listen.value),
        socket: socket(raw.socket, folder, state_dir),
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

fn token(file: &Located<String>, folder: &Path, problems: &mut Problems) -> Option<Secret> {
    let token = secret(file, "token", folder, problems)?;
    if is_readable_by_all(&folder.join(&file.value)) {
        file.warning(problems, format!("{EXPOSED_TOKEN}; {EXPOSED_TOKEN_REMEDY}"));
    }
    if token.reveal().contains(char::is_control) {
        file.warning(
            problems,
            "no client can send this token, because it has several lines or a control character",
        );
    }
    Some(token)
}

/// Returns whether the modes of a file and of all directories above it admit every user.
fn is_readable_by_all(file: &Path) -> bool {
    let grants =
        |path: &Path, bit: u32| path.metadata().is_ok_and(|found| found.permissions().mode() & bit != 0);
    let Ok(file) = file.canonicalize() else { return false };
    grants(&file, 0o004) && file.ancestors().skip(1).all(|directory| grants(directory, 0o001))
}

fn socket(raw: Option<Located<String>>, folder: &Path, state_dir: &Path) -> PathBuf {
    raw.map_or_else(|| state_dir.join(SOCKET_DEFAULT), |socket| folder.join(socket.value))
}

/// The settings that a client on the sidecar's host needs from its config file.
#[derive(Clone, Debug)]
pub struct AdminClient {
    pub listen: SocketAddr,
    pub socket: PathBuf,
    /// `None` as well if the client's user can't read it.
    pub token: Option<Secret>,
    /// `None` as well if the client's user can't read them.
    pub keys: Option<Keys>,
}

impl AdminClient {
    pub(super) fn new(raw: RawAdmin, folder: &Path, state_dir: &Path) -> Self {
        // A client that may use the socket needs neither.
        let (token_file, mut ignored) = (raw.token_file, Problems::default());
        Self {
            listen: raw.listen.map_or(ADMIN_DEFAULT, |listen| listen.value),
            socket: socket(raw.socket, folder, state_dir),
            token: token_file.and_then(|file| Secret::from_file(&folder.join(file.value)).ok()),
            keys: raw.tls.and_then(|raw| tls::check(raw, folder, &mut ignored)),
        }
    }
}

impl From<Admin> for AdminClient {
    fn from(admin: Admin) -> Self {
        let Admin { listen, socket, token, keys, .. } = admin;
        Self { listen, socket, token, keys }
    }
}
