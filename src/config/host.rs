//! The `[upgrade.host]` table: how releases of the local server are installed.

use std::path::{Path, PathBuf};

use super::{document::Section, problem::Problems, value::non_empty};

/// Placeholder for the version number in a binary's path.
pub const VERSION: &str = "VERSION";
/// Path of the socket provided by the systemd unit `segue-host.socket`.
pub const SOCKET: &str = "/run/segue-host.sock";

/// Settings for a host on which Segue stops, replaces and starts the server itself, without operator-supplied hooks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub kind: HostKind,
    /// Socket of the systemd unit that stops, installs and starts the server as root. If `None`, these steps run as the sidecar's
    /// user.
    pub socket: Option<PathBuf>,
    /// Path of the config file that contains `[upgrade.host]`. The process that stops, installs and starts the server rereads
    /// this file.
    pub config_file: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostKind {
    /// The server is installed with apt or dnf, and managed by systemd.
    Packages,
    /// One directory per release. The value is the path of the binary, with [`VERSION`] in place of the version number.
    Directory(String),
}

pub(super) struct RawHost {
    kind: HostKind,
    socket: Option<String>,
}

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> Option<RawHost> {
    const KINDS: &str = "\"packages\" or \"directory\"";
    const PROGRAM: &str = "an absolute path with VERSION in place of the version number";
    let is_directory = |kind: &str| match kind {
        "packages" | "directory" => Ok(kind == "directory"),
        _ => Err(format!("expected {KINDS}")),
    };
    let program = |path: &str| {
        let is_valid = path.starts_with('/') && path.contains(VERSION);
        is_valid.then(|| path.to_owned()).ok_or(format!("expected {PROGRAM}"))
    };
    let kind = match section.required_text("kind", KINDS, is_directory, problems) {
        Some(is_directory) if !is_directory.value => Some(HostKind::Packages),
        Some(_) => section
            .required_text("program", PROGRAM, program, problems)
            .map(|located| HostKind::Directory(located.value)),
        None => section.text("program", PROGRAM, program, problems).and(None),
    };
    let socket =
        section.text("socket", "the path of a socket", non_empty, problems).map(|located| located.value);
    section.finish(problems);
    Some(RawHost { kind: kind?, socket })
}

pub(super) fn check(RawHost { kind, socket }: RawHost, file: &Path) -> Host {
    let socket = socket.or_else(|| (kind == HostKind::Packages).then(|| SOCKET.to_owned()));
    let socket = socket.map(|socket| super::directory_of(file).join(socket));
    Host { kind, socket, config_file: file.to_owned() }
}
