//! An SSH tunnel to a sidecar's admin API. Its local end is a Unix socket that only the current user can access.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc, Mutex, PoisonError,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use tempfile::TempDir;

use super::{
    inventory::Host,
    ssh::{Destination, Shell},
};
use crate::Error;

const CHECK_PERIOD: Duration = Duration::from_secs(1);

/// An SSH port forward from a local Unix socket to a sidecar's admin API. Dropping it cancels the forward.
pub struct Tunnel {
    pub socket: PathBuf,
    destination: Destination,
    /// The argument to `ssh -L`.
    forward: String,
    directory: Arc<TempDir>,
}

/// A tunnel that reconnects whenever its SSH connection is lost, until this value is dropped.
pub struct LastingTunnel {
    pub end: TunnelEnd,
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

/// The host that a [`LastingTunnel`] currently leads to, or why it leads nowhere.
#[derive(Clone, Debug)]
pub struct TunnelEnd(Arc<Mutex<Result<String, String>>>);

impl TunnelEnd {
    /// Explains why a request through the tunnel got no answer.
    #[must_use]
    pub fn explain_silence(&self) -> String {
        match &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            Ok(host) => {
                format!("the sidecar on {host} doesn't answer, or the SSH connection to that host is lost")
            }
            Err(why) => why.clone(),
        }
    }

    fn set(&self, end: Result<String, String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = end;
    }
}

impl Tunnel {
    /// Opens a tunnel to a host's sidecar. Also returns the shell whose SSH connection carries the tunnel.
    ///
    /// # Errors
    /// The host can't be reached.
    pub fn open(host: &Host, may_prompt: bool) -> Result<(Self, Shell), Error> {
        let directory =
            tempfile::Builder::new().prefix("segue-").permissions(Permissions::from_mode(0o700)).tempdir();
        let directory = directory.map_err(Error::cannot("create a directory in", &std::env::temp_dir()))?;
        Self::open_in(Arc::new(directory), host, may_prompt)
    }

    fn open_in(directory: Arc<TempDir>, host: &Host, may_prompt: bool) -> Result<(Self, Shell), Error> {
        let socket = directory.path().join("admin");
        let _absent = fs::remove_file(&socket);
        let forward = format!("{}:127.0.0.1:{}", socket.display(), host.admin_port);
        let mut shell = Shell::open(&host.ssh, &["-L", &forward], may_prompt)?;
        shell.instance = host.instance;
        Ok((Self { socket, destination: host.ssh.clone(), forward, directory }, shell))
    }

    /// Keeps the tunnel open in the background, failing over to the next of `hosts` whenever the connection is lost. This lets a
    /// command keep watching an upgrade when the host that it was connected to goes down.
    #[must_use]
    pub fn keep_open(self, shell: Shell, mut hosts: Vec<Host>) -> LastingTunnel {
        let (stop, stopped) = mpsc::channel();
        let end = TunnelEnd(Arc::new(Mutex::new(Ok(self.destination.host.clone()))));
        let current = end.clone();
        let watch = move || {
            let (mut tunnel, mut shell) = (self, shell);
            while stopped.recv_timeout(CHECK_PERIOD) == Err(RecvTimeoutError::Timeout) {
                if !shell.has_ended() || hosts.is_empty() {
                    continue;
                }
                hosts.rotate_left(1);
                match Self::open_in(tunnel.directory.clone(), &hosts[0], false) {
                    Ok(reopened) => {
                        (tunnel, shell) = reopened;
                        current.set(Ok(tunnel.destination.host.clone()));
                    }
                    Err(error) => current.set(Err(error.to_string())),
                }
            }
        };
        LastingTunnel { end, stop, thread: Some(thread::spawn(watch)) }
    }
}

impl Drop for LastingTunnel {
    fn drop(&mut self) {
        let _has_ended = self.stop.send(());
        let _has_panicked = self.thread.take().map(JoinHandle::join);
    }
}

impl Drop for Tunnel {
    /// Cancels the port forward. With `ControlPersist`, the forward belongs to an SSH master connection that outlives the shell.
    /// The request goes straight to that master's control socket and bypasses the SSH config, so that forwards defined there are
    /// not cancelled too.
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
