//! An SSH tunnel to a sidecar's admin API. Its local end is a socket that only this user can reach.

use std::{fs::Permissions, os::unix::fs::PermissionsExt, path::PathBuf, process::Stdio};

use tempfile::TempDir;

use super::{
    inventory::Host,
    ssh::{Destination, Shell},
};
use crate::Error;

/// The tunnel closes when this value is dropped.
pub struct Tunnel {
    pub socket: PathBuf,
    destination: Destination,
    /// The value of ssh's `-L`.
    forward: String,
    _directory: TempDir,
}

impl Tunnel {
    /// Returns the tunnel, and the shell whose connection carries it.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn open(host: &Host, may_prompt: bool) -> Result<(Self, Shell), Error> {
        let directory =
            tempfile::Builder::new().prefix("segue-").permissions(Permissions::from_mode(0o700)).tempdir();
        let directory = directory.map_err(Error::cannot("create a directory in", &std::env::temp_dir()))?;
        let socket = directory.path().join("admin");
        let forward = format!("{}:127.0.0.1:{}", socket.display(), host.admin_port);
        let mut shell = Shell::open(&host.ssh, &["-L", &forward], may_prompt)?;
        shell.instance = host.instance;
        Ok((Self { socket, destination: host.ssh.clone(), forward, _directory: directory }, shell))
    }
}

impl Drop for Tunnel {
    /// Under `ControlPersist`, the forward belongs to a master connection that outlives the shell. The forwards of the operator's SSH
    /// config must stay, so the request goes to that master's socket without reading the config.
    fn drop(&mut self) {
        let Ok(settings) = self.destination.command(&["-G"]).stdin(Stdio::null()).output() else { return };
        let settings = String::from_utf8_lossy(&settings.stdout);
        let Some(master) = settings.lines().find_map(|line| line.strip_prefix("controlpath ")) else {
            return;
        };
        let options = ["-F", "/dev/null", "-S", master, "-O", "cancel", "-L", &self.forward];
        let mut cancel = self.destination.command(&options);
        let _has_no_master = cancel.stdin(Stdio::null()).output();
    }
}
