//! A proxy between a sidecar and a replica that records the commands sent to the replica.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
};

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;

/// A command with its arguments.
pub type Command = Vec<Vec<u8>>;

/// A running recording proxy. Dropping it closes its connections.
#[derive(Debug)]
pub struct Recorder {
    port: u16,
    shared: Arc<Shared>,
    accepting: Option<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    is_ending: AtomicBool,
    /// Both sockets of every proxied connection.
    streams: Mutex<Vec<TcpStream>>,
    /// The bytes sent to the replica, with one entry per connection.
    sent: Mutex<Vec<Sent>>,
}

#[derive(Debug, Default)]
struct Sent {
    /// Recorded bytes that haven't been returned as commands yet.
    bytes: Vec<u8>,
    /// Whether the handshake and the snapshot have been skipped, so that the remaining bytes are the command stream.
    is_stream: bool,
}

impl Recorder {
    /// Listens on a free loopback port, and forwards each replica that connects to the server on port `to`.
    pub fn start(to: u16) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let shared = Arc::<Shared>::default();
        let accepting = thread::spawn({
            let shared = Arc::clone(&shared);
            move || {
                for replica in listener.incoming().flatten() {
                    if shared.is_ending.load(Relaxed) {
                        return;
                    }
                    // A replica that finds its connection closed dials again.
                    let _ = shared.connect(&replica, to);
                }
            }
        });
        Ok(Self { port, shared, accepting: Some(accepting) })
    }

    /// Returns the port that the replica should replicate from.
    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Returns the commands sent to the replica since the last call, excluding snapshots.
    ///
    /// # Errors
    /// The recorded bytes aren't a valid replication stream.
    pub fn take(&self) -> Result<Vec<Command>> {
        let mut commands = Vec::new();
        for (number, sent) in self.shared.sent.lock().iter_mut().enumerate() {
            let more = sent.take().with_context(|| format!("connection {number} of a replica"))?;
            if !more.is_empty() {
                drop_open_transaction(&mut commands);
            }
            commands.extend(more);
        }
        Ok(commands)
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.shared.is_ending.store(true, Relaxed);
        // Wakes the thread that waits for connections.
        let _ = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
        for stream in self.shared.streams.lock().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
        if let Some(accepting) = self.accepting.take() {
            let _ = accepting.join();
        }
    }
}

impl Shared {
    fn connect(self: &Arc<Self>, replica: &TcpStream, to: u16) -> Result<()> {
        let sidecar = TcpStream::connect((Ipv4Addr::LOCALHOST, to))?;
        self.streams.lock().extend([replica.try_clone()?, sidecar.try_clone()?]);
        let number = {
            let mut sent = self.sent.lock();
            sent.push(Sent::default());
            sent.len() - 1
        };
        let shared = Arc::clone(self);
        let record = move |bytes: &[u8]| {
            if let Some(sent) = shared.sent.lock().get_mut(number) {
                sent.bytes.extend_from_slice(bytes);
            }
        };
        forward(replica.try_clone()?, sidecar.try_clone()?, |_| {});
        forward(sidecar, replica.try_clone()?, record);
        Ok(())
    }
}

/// Spawns a thread that copies bytes between two sockets, passing them to `record` before forwarding them.
fn forward(mut from: TcpStream, mut to: TcpStream, mut record: impl FnMut(&[u8]) + Send + 'static) {
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            let bytes = buffer.get(..count).unwrap_or_default();
            record(bytes);
            if to.write_all(bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
        let _ = from.shutdown(Shutdown::Read);
    });
}

impl Sent {
    /// Removes and returns the complete commands. A command truncated by a disconnect is never returned, because the replica
    /// requests it again.
    fn take(&mut self) -> Result<Vec<Command>> {
        let mut rest = self.bytes.as_slice();
        let mut commands = Vec::new();
        self.is_stream = self.is_stream || skip_to_stream(&mut rest);
        if !self.is_stream {
            return Ok(commands);
        }
        loop {
            // Empty lines keep a link alive, and fill up offsets.
            let start = rest.iter().position(|byte| !matches!(byte, b'\r' | b'\n')).unwrap_or(rest.len());
            rest = rest.get(start..).unwrap_or_default();
            match rest.first() {
                None => break,
                Some(b'*') => match take_command(&mut rest)? {
                    Some(command) if command.is_empty() => {}
                    Some(command) => commands.push(command),
                    None => break,
                },
                Some(_) => bail!("not a command: {}", crate::compare::show(rest)),
            }
        }
        self.bytes = rest.to_vec();
        Ok(commands)
    }
}

/// Drops a trailing unterminated transaction, because a replica that reconnects requests the whole transaction again.
fn drop_open_transaction(commands: &mut Vec<Command>) {
    let is = |command: &Command, name: &[u8]| {
        command.first().is_some_and(|first| first.eq_ignore_ascii_case(name))
    };
    let start = commands.iter().rposition(|command| is(command, b"MULTI"));
    if let Some(start) = start
        && !commands.iter().skip(start).any(|command| is(command, b"EXEC"))
    {
        commands.truncate(start);
    }
}

/// Skips the handshake replies and the snapshot. Returns false if they are incomplete.
fn skip_to_stream(bytes: &mut &[u8]) -> bool {
    while let Some(line) = take_line(bytes) {
        if line.starts_with(b"+CONTINUE") {
            return true;
        }
        if line.starts_with(b"+FULLRESYNC") {
            return skip_snapshot(bytes).is_some();
        }
    }
    false
}

fn take_line<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    let line = bytes.get(..end)?;
    *bytes = bytes.get(end + 1..)?;
    Some(line.strip_suffix(b"\r").unwrap_or(line))
}

/// Skips a `$<length>` or `$EOF:<mark>` header and the snapshot that follows it.
fn skip_snapshot(bytes: &mut &[u8]) -> Option<()> {
    let mut header = take_line(bytes)?;
    while header.is_empty() {
        header = take_line(bytes)?;
    }
    let end = match header.strip_prefix(b"$EOF:") {
        Some(mark) => bytes.windows(mark.len()).position(|window| window == mark)?.checked_add(mark.len()),
        None => number(header.get(1..)),
    };
    *bytes = bytes.get(end?..)?;
    Some(())
}

/// Parses and consumes the first command in `bytes`. Returns `None` if it is incomplete.
fn take_command(bytes: &mut &[u8]) -> Result<Option<Command>> {
    let mut rest = *bytes;
    let Some(header) = take_line(&mut rest) else { return Ok(None) };
    let count = number(header.get(1..)).unwrap_or(0);
    let mut command = Vec::with_capacity(count);
    for _ in 0..count {
        let Some(header) = take_line(&mut rest) else { return Ok(None) };
        let length = header.strip_prefix(b"$").and_then(|length| number(Some(length)));
        let length = length.context("an argument has no length")?;
        let Some((argument, after)) = rest.get(..length).zip(rest.get(length + 2..)) else { return Ok(None) };
        command.push(argument.to_vec());
        rest = after;
    }
    *bytes = rest;
    Ok(Some(command))
}

fn number(text: Option<&[u8]>) -> Option<usize> {
    std::str::from_utf8(text?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(sent: &mut Sent, more: &str) -> Vec<String> {
        sent.bytes.extend_from_slice(more.as_bytes());
        let text = |command: Command| String::from_utf8(command.join(&b' ')).unwrap();
        sent.take().unwrap().into_iter().map(text).collect()
    }

    #[test]
    fn commands_behind_a_snapshot_are_recorded() {
        let del = "*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";
        let mark = "m".repeat(40);
        for snapshot in ["$5\r\n*1\r\nx".to_owned(), format!("\n$EOF:{mark}\r\nabc{mark}")] {
            let mut sent = Sent::default();
            assert!(taken(&mut sent, "+PONG\r\n-ERR x\r\n+FULLRESYNC id 1\r\n").is_empty());
            let rest = format!("{snapshot}\n\r\n{del}\n{del}*2\r\n$3\r\nD");
            assert_eq!(taken(&mut sent, &rest), ["DEL k", "DEL k"], "{snapshot}");
            assert_eq!(taken(&mut sent, "EL\r\n$1\r\nj\r\n"), ["DEL j"]);
        }
    }

    #[test]
    fn a_transaction_that_a_closed_connection_cut_off_is_dropped() {
        let mut commands =
            ["SET", "multi", "DEL", "Exec", "MULTI", "DEL"].map(|name| vec![name.into()]).to_vec();
        drop_open_transaction(&mut commands);
        assert_eq!(commands.len(), 4);
        drop_open_transaction(&mut commands);
        assert_eq!(commands.len(), 4);
    }

    #[test]
    fn a_continued_stream_begins_with_commands() {
        assert_eq!(taken(&mut Sent::default(), "+OK\r\n+CONTINUE id\r\n*1\r\n$4\r\nPING\r\n"), ["PING"]);
        let mut other = Sent { bytes: b"GET k\r\n".to_vec(), is_stream: true };
        assert!(other.take().is_err());
    }
}
