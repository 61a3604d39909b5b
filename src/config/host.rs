//! The table `[upgrade.host]`: where the releases of this node's server come from.

use std::path::{Path, PathBuf};

use super::{document::Section, problem::Problems, value::non_empty};

/// Stands for the version number in the path of a binary.
pub const VERSION: &str = "VERSION";
/// Socket of `segue-host.socket`.
pub const SOCKET: &str = "/run/segue-host.sock";

/// A host on which Segue stops, replaces and starts the server itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub kind: HostKind,
    /// Socket of the root unit that runs the steps. Without one, they run as the sidecar's user.
    pub socket: Option<PathBuf>,
    /// The config file with this table, which the process that runs the steps reads again.
    pub config_file: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostKind {
    /// Packages from apt or dnf, under systemd.
    Packages,
    /// A directory per release. The path of the binary has [`VERSION`] in place of its number.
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
            .map(|it| HostKind::Directory(it.value)),
        None => section.text("program", PROGRAM, program, problems).and(None),
    };
    let socket = section.text("socket", "the path of a socket", non_empty, problems).map(|it| it.value);
    section.finish(problems);
    Some(RawHost { kind: kind?, socket })
}

pub(super) fn check(RawHost { kind, socket }: RawHost, file: &Path) -> Host {
    let socket = socket.or_else(|| (kind == HostKind::Packages).then(|| SOCKET.to_owned()));
    let socket = socket.map(|socket| super::folder_of(file).join(socket));
    Host { kind, socket, config_file: file.to_owned() }
}
