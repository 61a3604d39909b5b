//! Tests client traffic through a running sidecar: every byte arrives, connections close correctly, and memory use stays low.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use segue_lab::{
    child::wait_for,
    port,
    sidecar::{Config, Sidecar},
    usage,
};
use serde_json::Value;
use socket2::SockRef;

/// Time limit for each step of these tests.
pub const STEP_TIME_MAX: Duration = Duration::from_secs(30);
/// A client command. No replica handshake starts with it, so the session stops parsing immediately.
const CLIENT: &[u8] = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";

/// A sidecar for which the test acts as the server.
pub struct Lab {
    pub sidecar: Sidecar,
    pub store: TcpListener,
    pub link_port: u16,
}

impl Lab {
    pub fn start(limits: &str) -> Self {
        Self::start_program(Path::new(env!("CARGO_BIN_EXE_segue")), limits)
    }

    pub fn start_program(program: &Path, limits: &str) -> Self {
        let [store, link_port] = port::free_ports().unwrap();
        let store = TcpListener::bind(("127.0.0.1", store)).unwrap();
        let config = Config::node("n1", store.local_addr().unwrap()).set("release", "redis-8.0");
        let config = config.link(link_port, "store").lines("[limits]").lines(limits);
        let sidecar = Sidecar::start(program, &config.finish().unwrap()).unwrap();
        Self { sidecar, store, link_port }
    }

    /// Opens a link, sends a first request through it, and returns both ends.
    pub fn link(&self) -> (TcpStream, TcpStream) {
        let (mut client, mut store) = self.silent_link();
        client.write_all(CLIENT).unwrap();
        let mut request = vec![0; CLIENT.len()];
        store.read_exact(&mut request).unwrap();
        assert_eq!(request, CLIENT);
        (client, store)
    }

    pub fn silent_link(&self) -> (TcpStream, TcpStream) {
        let client = TcpStream::connect(("127.0.0.1", self.link_port)).unwrap();
        let (store, _) = self.store.accept().unwrap();
        for end in [&client, &store] {
            end.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
            end.set_write_timeout(Some(STEP_TIME_MAX)).unwrap();
        }
        (client, store)
    }

    /// Drops the connections on which the sidecar has asked the server for its release, as it does before a change.
    fn discard_probes(&self) {
        self.store.set_nonblocking(true).unwrap();
        while self.store.accept().is_ok() {}
        self.store.set_nonblocking(false).unwrap();
    }

    pub fn resident_bytes(&self) -> u64 {
        self.sidecar.rss_bytes().unwrap().resident_bytes
    }

    /// Returns the bytes that the sidecar buffers for the only link.
    fn held_bytes(&self) -> u64 {
        self.sidecar.status().unwrap()["links"][0]["held_bytes"].as_u64().unwrap()
    }

    /// Sends data until a write blocks for half a second while the sidecar is buffering. Returns the number of buffered bytes.
    pub fn send_until_blocked(&self, mut to: &TcpStream, piece: &[u8]) -> u64 {
        to.set_write_timeout(Some(Duration::from_millis(500))).unwrap();
        let mut sent_bytes = 0;
        let deadline = Instant::now() + STEP_TIME_MAX;
        while Instant::now() < deadline {
            match to.write(piece) {
                Ok(count) => sent_bytes += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // If the sidecar had no processor time, it buffers nothing, and the connection can take more.
                Err(error) if error.kind() == ErrorKind::WouldBlock => match self.held_bytes() {
                    0 => {}
                    held_bytes => return held_bytes,
                },
                Err(error) => panic!("{error}"),
            }
        }
        panic!("the sidecar took {sent_bytes} bytes for a peer that reads none");
    }

    pub fn await_no_link(&self) {
        let gone = wait_for(STEP_TIME_MAX, || {
            let links = self.sidecar.status()?["links"].as_array().map(Vec::len);
            Ok((links == Some(0)).then_some(()))
        });
        assert!(gone.unwrap().is_some(), "a link is still open although both ends are closed");
    }
}

/// Fills a buffer with the bytes of a test stream from `position` on. Streams with different `seed`s differ.
fn expected(seed: u64, position: u64, into: &mut [u8]) {
    let word = |index: u64| (index ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes();
    assert!(position.is_multiple_of(8) && into.len().is_multiple_of(8));
    for (index, bytes) in (position / 8..).zip(into.as_chunks_mut().0) {
        *bytes = word(index);
    }
}

const PIECE_BYTES: usize = 128 << 10;

fn send(mut to: &TcpStream, seed: u64, total_bytes: u64) {
    let mut piece = vec![0; PIECE_BYTES];
    for position in (0..total_bytes).step_by(PIECE_BYTES) {
        expected(seed, position, &mut piece);
        to.write_all(&piece).unwrap();
    }
}

fn receive(mut from: &TcpStream, seed: u64, total_bytes: u64) {
    let (mut piece, mut wanted) = (vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]);
    for position in (0..total_bytes).step_by(PIECE_BYTES) {
        from.read_exact(&mut piece).unwrap();
        expected(seed, position, &mut wanted);
        assert!(piece == wanted, "the stream of seed {seed} differs after byte {position}");
    }
}

fn is_at_end(mut stream: &TcpStream) -> bool {
    stream.read(&mut [0]).unwrap() == 0
}

/// Reads until the connection breaks, and returns the kind of the error.
fn read_error(mut stream: &TcpStream) -> ErrorKind {
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        match stream.read(&mut piece) {
            Ok(0) => panic!("the connection was closed without the expected reset"),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return error.kind(),
        }
    }
}

fn reset(stream: TcpStream) {
    SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
}

#[test]
fn a_hundred_megabytes_pass_both_ways_at_once() {
    const TOTAL_BYTES: u64 = 800 * PIECE_BYTES as u64;
    let lab = Lab::start("");
    let (client, store) = lab.link();
    thread::scope(|scope| {
        scope.spawn(|| send(&client, 1, TOTAL_BYTES));
        scope.spawn(|| send(&store, 2, TOTAL_BYTES));
        scope.spawn(|| receive(&store, 1, TOTAL_BYTES));
        scope.spawn(|| receive(&client, 2, TOTAL_BYTES));
    });
    // The sidecar counts bytes after it has sent them.
    let link = || lab.sidecar.status().unwrap()["links"][0].clone();
    let counted = |link: &Value| {
        link["bytes_from_dialer"] == TOTAL_BYTES + CLIENT.len() as u64
            && link["bytes_from_listener"] == TOTAL_BYTES
            && link["held_bytes"] == 0
    };
    let counted = wait_for(STEP_TIME_MAX, || Ok(Some(link()).filter(counted))).unwrap();
    assert_eq!(counted.unwrap_or_else(|| panic!("{}", link()))["verdict"], "client");
    drop((client, store));
    lab.await_no_link();
}

#[test]
fn each_end_may_close_its_half_and_still_receive() {
    let lab = Lab::start("");
    for client_first in [true, false] {
        let (client, store) = lab.link();
        let (mut first, mut last) = if client_first { (client, store) } else { (store, client) };
        first.write_all(b"my last").unwrap();
        first.shutdown(Shutdown::Write).unwrap();
        let mut got = String::new();
        last.read_to_string(&mut got).unwrap();
        assert_eq!(got, "my last");
        thread::scope(|scope| {
            scope.spawn(|| {
                send(&last, 3, 8 << 20);
                last.shutdown(Shutdown::Write).unwrap();
            });
            receive(&first, 3, 8 << 20);
        });
        assert!(is_at_end(&first));
    }
    lab.await_no_link();
}

#[test]
fn a_client_that_closes_its_half_after_one_command_gets_its_answer() {
    let lab = Lab::start("");
    let (mut client, mut store) = lab.silent_link();
    client.write_all(b"PING\r\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut request = String::new();
    store.read_to_string(&mut request).unwrap();
    assert_eq!(request, "PING\r\n");
    store.write_all(b"+PONG\r\n").unwrap();
    drop(store);
    let mut answer = String::new();
    client.read_to_string(&mut answer).unwrap();
    assert_eq!(answer, "+PONG\r\n");
    drop(client);
    lab.await_no_link();
}

#[test]
fn a_reset_of_one_end_resets_the_other() {
    let lab = Lab::start("");
    for client_first in [true, false] {
        let (client, store) = lab.link();
        let (broken, other) = if client_first { (client, store) } else { (store, client) };
        reset(broken);
        assert_eq!(read_error(&other), ErrorKind::ConnectionReset);
    }
    // A reset must also pass while the session still parses the link.
    let (mut client, mut store) = lab.silent_link();
    client.write_all(b"PING\r\n").unwrap();
    store.read_exact(&mut [0; 6]).unwrap();
    reset(store);
    assert_eq!(read_error(&client), ErrorKind::ConnectionReset);
    lab.await_no_link();
}

#[test]
fn tls_on_a_plain_link_is_refused_unless_translation_is_off() {
    const HELLO: &[u8] = b"\x16\x03\x01\x00\x05hello";
    let lab = Lab::start("");
    let (mut client, store) = lab.silent_link();
    client.write_all(HELLO).unwrap();
    assert!(is_at_end(&store) && is_at_end(&client));
    let refused = wait_for(STEP_TIME_MAX, || {
        Ok((lab.sidecar.status()?["refusals"][0]["reason"] == "tls-on-plain").then_some(()))
    });
    assert!(refused.unwrap().is_some(), "{}", lab.sidecar.log_text());

    let off = serde_json::json!({ "mode": "off" });
    assert_eq!(lab.sidecar.put_translation(&off).unwrap().0, 200);
    lab.discard_probes();
    let (mut client, mut store) = lab.silent_link();
    client.write_all(HELLO).unwrap();
    let mut got = vec![0; HELLO.len()];
    store.read_exact(&mut got).unwrap();
    assert_eq!(got, HELLO);
}

#[test]
fn a_peer_that_never_reads_blocks_the_sender_and_takes_no_memory() {
    let lab = Lab::start("");
    let (client, store) = lab.link();
    // The first status request allocates memory that later ones use again.
    lab.held_bytes();
    let before_bytes = lab.resident_bytes();
    let held_bytes = lab.send_until_blocked(&client, &[7; PIECE_BYTES]);
    let grown_bytes = lab.resident_bytes().saturating_sub(before_bytes);
    assert!(grown_bytes < 1 << 20, "the sidecar grew by {grown_bytes} bytes for a peer that reads none");
    assert!(held_bytes <= 1 << 20, "held_bytes = {held_bytes}");
    // The sender gives up. Its reset must pass although no data can.
    reset(client);
    assert_eq!(read_error(&store), ErrorKind::ConnectionReset);
    lab.await_no_link();
}

#[test]
fn an_idle_connection_takes_at_most_four_kibibytes() {
    const LINKS: usize = 1000;
    const LINK_BYTES_MAX: u64 = 4 << 10;
    // Each link needs two file descriptors in this process and two in the sidecar, which inherits the limit.
    usage::raise_file_limit(20_000).unwrap();
    let lab = Lab::start("links_max = 2000");
    // These links use the memory that the process needs once, whatever the number of links.
    let warm: Vec<_> = (0..200).map(|_| lab.link()).collect();
    let before_bytes = lab.resident_bytes();
    let links: Vec<_> = (0..LINKS).map(|_| lab.link()).collect();
    let link_bytes = lab.resident_bytes().saturating_sub(before_bytes) / LINKS as u64;
    println!("{link_bytes} bytes an idle connection");
    assert!(link_bytes <= LINK_BYTES_MAX, "{link_bytes} bytes an idle connection");
    drop((warm, links));
    lab.await_no_link();
}
