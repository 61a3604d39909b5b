//! Service manager notifications as described in sd_notify(3), sent as datagrams of `NAME=value` lines.

use std::{
    ffi::{OsStr, OsString},
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
};

/// Sends notifications to the service manager, if there is one.
#[derive(Clone, Debug, Default)]
pub struct Notifier {
    socket: Option<OsString>,
}

impl Notifier {
    /// Creates a notifier from the value of `NOTIFY_SOCKET`, which is either a path or `@` followed by an abstract socket name.
    #[must_use]
    pub fn new(socket: Option<OsString>) -> Self {
        Self { socket }
    }

    pub fn ready(&self) {
        self.notify("READY=1");
    }

    /// Resets the service manager's watchdog timer.
    pub fn alive(&self) {
        self.notify("WATCHDOG=1");
    }

    pub fn stopping(&self) {
        self.notify("STOPPING=1");
    }

    /// Notifies the service manager that `pid` is now the service's main process.
    pub fn main_process(&self, pid: i32) {
        self.notify(&format!("MAINPID={pid}"));
    }

    fn notify(&self, state: &str) {
        if let Some(socket) = &self.socket
            && let Err(error) = send(socket, state)
        {
            tracing::warn!(%error, state, "the service manager can't be notified");
        }
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let to = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &to).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notifications_arrive_by_path_and_by_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let name = format!("segue-notify-{}", std::process::id());
        let by_name = SocketAddr::from_abstract_name(&name).unwrap();
        let sockets = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path).unwrap()),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&by_name).unwrap()),
        ];
        for (socket, manager) in sockets {
            let notifier = Notifier::new(Some(socket));
            notifier.ready();
            notifier.main_process(7);
            for expected in ["READY=1", "MAINPID=7"] {
                let mut state = [0; 32];
                let length = manager.recv(&mut state).unwrap();
                assert_eq!(&state[..length], expected.as_bytes());
            }
        }
    }
}
