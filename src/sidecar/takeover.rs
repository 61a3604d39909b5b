//! The protocol for handing the listening sockets over to a successor process, through a Unix socket in the state directory.
//!
//! ```text
//! successor → running    SEGUEHO1             request: 8 bytes, the protocol and its version
//! running → successor    listening sockets    in the format of segue_base::net::inherit
//! successor → running    R                    ready: the successor accepts connections
//! running → successor    D                    draining: the service manager knows the new process
//! ```
//!
//! Until `R`, the running sidecar continues as before, so a successor that fails has no effect.

use std::{
    fs,
    io::{self, Read, Write},
    net::TcpListener,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustix::{net::sockopt::socket_peercred, process::geteuid};
use segue_base::net::{Listeners, inherit, unix};
use tokio::{net::UnixListener, sync::mpsc};
use tokio_util::sync::CancellationToken;

use super::systemd::Notifier;

const SOCKET: &str = "control.sock";
const REQUEST: &[u8; 8] = b"SEGUEHO1";
const READY: u8 = b'R';
const DRAINING: u8 = b'D';
/// How long a successor may take from startup until it accepts connections.
pub const READY_TIME_MAX: Duration = Duration::from_secs(30);
/// Timeout for each message between the running sidecar and its successor.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// The successor's side of a takeover.
pub struct Takeover {
    running: UnixStream,
}

impl Takeover {
    /// Requests the listening sockets from the running sidecar that uses this state directory.
    ///
    /// # Errors
    /// No sidecar is running, or it rejects the request.
    pub fn begin(state_dir: &Path) -> io::Result<(Self, Vec<TcpListener>)> {
        let path = state_dir.join(SOCKET);
        let request = || {
            let mut running = UnixStream::connect(&path)?;
            running.set_read_timeout(Some(ANSWER_TIME_MAX))?;
            running.set_write_timeout(Some(ANSWER_TIME_MAX))?;
            running.write_all(REQUEST)?;
            let sockets = inherit::receive(&running)?;
            Ok((Self { running }, sockets))
        };
        request().map_err(|error: io::Error| {
            let message = format!(
                "no sidecar to take over from at {}: {error}; check state.dir, or start without --takeover",
                path.display()
            );
            io::Error::new(error.kind(), message)
        })
    }

    /// Notifies the running sidecar that this process is accepting connections, and waits for it to start draining.
    ///
    /// # Errors
    /// The running sidecar has already exited.
    pub fn ready(mut self) -> io::Result<()> {
        self.running.write_all(&[READY])?;
        read_byte(&self.running, DRAINING)
    }
}

/// The running sidecar's side of a takeover: the Unix socket that successors connect to.
pub struct ControlSocket {
    path: PathBuf,
    listener: UnixListener,
}

impl ControlSocket {
    /// Binds the control socket, replacing the predecessor's if there is one.
    ///
    /// # Errors
    /// The socket can't be created, for example because its path is longer than 107 bytes.
    pub fn bind(state_dir: &Path) -> io::Result<Self> {
        let path = state_dir.join(SOCKET);
        let listener = UnixListener::from_std(unix::listen(&path, None)?)?;
        Ok(Self { path, listener })
    }

    /// Handles takeover requests one at a time, until one succeeds or `stop` is cancelled. On success, sends the successor's PID
    /// to `on_takeover`.
    pub async fn serve(
        self,
        sockets: Arc<Listeners>,
        notifier: Notifier,
        on_takeover: mpsc::Sender<i32>,
        stop: CancellationToken,
    ) {
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = self.listener.accept() => accepted,
            };
            let sockets = sockets.clone();
            let notifier = notifier.clone();
            let takeover = tokio::task::spawn_blocking(move || {
                let (stream, _) = accepted?;
                hand_over(&stream.into_std()?, &sockets, &notifier, READY_TIME_MAX)
            });
            match takeover.await {
                Ok(Ok(pid)) => {
                    // The socket file now belongs to the successor, and must stay.
                    let _ = on_takeover.send(pid).await;
                    return;
                }
                Ok(Err(error)) => {
                    tracing::error!(%error, "a successor failed to take over: this process continues")
                }
                Err(error) => tracing::error!(%error, "the takeover panicked: please report this"),
            }
        }
        let _ = fs::remove_file(&self.path);
    }
}

/// Sends the listening sockets to a successor. Returns its PID once it is accepting connections.
fn hand_over(
    successor: &UnixStream,
    sockets: &Listeners,
    notifier: &Notifier,
    ready_time_max: Duration,
) -> io::Result<i32> {
    let peer = socket_peercred(successor)?;
    if peer.uid != geteuid() && !peer.uid.is_root() {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the request came from another user"));
    }
    successor.set_nonblocking(false)?;
    successor.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    successor.set_write_timeout(Some(ANSWER_TIME_MAX))?;
    let mut request = [0; REQUEST.len()];
    (&*successor).read_exact(&mut request)?;
    if request != *REQUEST {
        return Err(io::Error::other(
            "unknown request, perhaps from a version of Segue that takes over in another way",
        ));
    }
    inherit::send(successor, &sockets.copies()?)?;
    successor.set_read_timeout(Some(ready_time_max))?;
    read_byte(successor, READY)?;
    let pid = peer.pid.as_raw_nonzero().get();
    notifier.main_process(pid);
    // The successor is running, so an error of this last message does not matter.
    let _ = (&*successor).write_all(&[DRAINING]);
    Ok(pid)
}

fn read_byte(mut from: &UnixStream, expected: u8) -> io::Result<()> {
    let mut byte = [0];
    from.read_exact(&mut byte)?;
    if byte == [expected] { Ok(()) } else { Err(io::Error::other("unexpected answer of the other process")) }
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, thread};

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn listening() -> (Arc<Listeners>, std::net::SocketAddr) {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let at = socket.local_addr().unwrap();
        let listeners = Listeners::new(vec![socket]).unwrap();
        drop(listeners.open(at).unwrap());
        (Arc::new(listeners), at)
    }

    /// Runs [`hand_over`] on a new thread. Returns the successor's end of the connection, and the thread's handle.
    fn start_hand_over(
        listeners: &Arc<Listeners>,
        ready_time_max: Duration,
    ) -> (UnixStream, thread::JoinHandle<io::Result<i32>>) {
        let (running, successor) = UnixStream::pair().unwrap();
        let listeners = listeners.clone();
        let hand_over = move || hand_over(&running, &listeners, &Notifier::default(), ready_time_max);
        (successor, thread::spawn(hand_over))
    }

    #[test]
    fn the_successor_gets_every_socket() {
        let (listeners, at) = listening();
        let (successor, running) = start_hand_over(&listeners, LONG);
        (&successor).write_all(REQUEST).unwrap();
        let sockets = inherit::receive(&successor).unwrap();
        assert_eq!(sockets.iter().map(|socket| socket.local_addr().unwrap()).collect::<Vec<_>>(), [at]);
        assert!(!running.is_finished(), "completed before the successor was ready");
        Takeover { running: successor }.ready().unwrap();
        assert_eq!(running.join().unwrap().unwrap(), i32::try_from(std::process::id()).unwrap());
    }

    #[test]
    fn a_successor_that_ends_early_has_no_effect() {
        let (listeners, at) = listening();
        let (successor, running) = start_hand_over(&listeners, LONG);
        (&successor).write_all(REQUEST).unwrap();
        inherit::receive(&successor).unwrap();
        drop(successor);
        assert_eq!(running.join().unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        assert!(std::net::TcpStream::connect(at).is_ok(), "the running sidecar stopped listening");
    }

    #[test]
    fn a_successor_must_be_ready_in_time() {
        let (listeners, _) = listening();
        let (successor, running) = start_hand_over(&listeners, Duration::from_millis(500));
        (&successor).write_all(REQUEST).unwrap();
        inherit::receive(&successor).unwrap();
        assert_eq!(running.join().unwrap().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let late = Takeover { running: successor }.ready();
        assert!(late.is_err(), "a late successor was accepted");
    }

    #[test]
    fn an_unknown_request_gets_no_sockets() {
        let (listeners, _) = listening();
        let (mut successor, running) = start_hand_over(&listeners, LONG);
        successor.write_all(b"SEGUEHO9").unwrap();
        let mut answer = Vec::new();
        successor.read_to_end(&mut answer).unwrap();
        assert_eq!(answer, b"");
        let error = running.join().unwrap().unwrap_err().to_string();
        assert_eq!(error, "unknown request, perhaps from a version of Segue that takes over in another way");
    }

    #[test]
    fn a_takeover_needs_a_running_sidecar() {
        let directory = tempfile::tempdir().unwrap();
        let error = Takeover::begin(directory.path()).map(drop).unwrap_err().to_string();
        assert!(error.starts_with("no sidecar to take over from at /"), "{error}");
    }

    #[tokio::test]
    async fn the_socket_replaces_that_of_its_predecessor() {
        let directory = tempfile::tempdir().unwrap();
        let first = ControlSocket::bind(directory.path()).unwrap();
        let second = ControlSocket::bind(directory.path()).unwrap();
        drop(first);
        let _successor = UnixStream::connect(&second.path).unwrap();
        second.listener.accept().await.unwrap();
    }

    /// Pins the wire format on both sides, because a sidecar and its successor may be different releases.
    #[test]
    fn both_sides_keep_to_the_recorded_bytes() {
        let (listeners, _) = listening();
        let (mut successor, running) = start_hand_over(&listeners, LONG);
        successor.write_all(b"SEGUEHO1").unwrap();
        // One socket, which a plain read drops.
        let mut sockets = [0; 3];
        successor.read_exact(&mut sockets).unwrap();
        assert_eq!(&sockets, b"\0\x01S");
        successor.write_all(b"R").unwrap();
        let mut last = Vec::new();
        successor.read_to_end(&mut last).unwrap();
        assert_eq!(last, b"D");
        running.join().unwrap().unwrap();

        let directory = tempfile::tempdir().unwrap();
        let socket = std::os::unix::net::UnixListener::bind(directory.path().join("control.sock")).unwrap();
        let running = thread::spawn(move || {
            let (mut successor, _) = socket.accept().unwrap();
            let (mut request, mut ready) = ([0; 8], [0]);
            successor.read_exact(&mut request).unwrap();
            successor.write_all(b"\0\0").unwrap();
            successor.read_exact(&mut ready).unwrap();
            successor.write_all(b"D").unwrap();
            (request, ready)
        });
        let (takeover, sockets) = Takeover::begin(directory.path()).unwrap();
        assert!(sockets.is_empty());
        takeover.ready().unwrap();
        assert_eq!(running.join().unwrap(), (*b"SEGUEHO1", *b"R"));
    }
}
