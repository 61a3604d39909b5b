//! A sidecar that runs inside the fuzzer, with real ports on loopback. A panic in any of its tasks aborts the fuzzer.

use std::{
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, Shutdown, TcpListener, TcpStream},
    path::PathBuf,
    sync::OnceLock,
    thread,
    time::{Duration, Instant},
};

use segue::{
    config::Config,
    registry,
    sidecar::{self, Notifier, Program, SidecarOptions},
};

const START_TIME_MAX: Duration = Duration::from_secs(20);
/// Response timeout, ample for any request that involves no other member.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
#[allow(dead_code, reason = "each target uses one of them")]
pub enum Port {
    Admin,
    Mesh,
}

pub struct FuzzedSidecar {
    /// Extra tables for the config.
    tables: &'static str,
    ports: OnceLock<[u16; 2]>,
}

impl FuzzedSidecar {
    pub const fn new(tables: &'static str) -> Self {
        Self { tables, ports: OnceLock::new() }
    }

    /// Sends a request and returns the response. The connection stays open meanwhile, because the sidecar drops a request if the
    /// client closes its end.
    pub fn request(&self, port: Port, method: &str, path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
        let length = body.len();
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n{headers}\
             content-length: {length}\r\nconnection: close\r\n\r\n"
        );
        let mut connection = self.connect(port);
        // The sidecar may refuse a request before it has read all of it.
        let _sent = connection.write_all(&[head.as_bytes(), body].concat());
        read_answer(connection)
    }

    /// Sends raw bytes, which need not form a complete request, then shuts down the write half of the connection.
    pub fn send(&self, port: Port, bytes: &[u8]) {
        let mut connection = self.connect(port);
        let _sent = connection.write_all(bytes).and_then(|()| connection.shutdown(Shutdown::Write));
        read_answer(connection);
    }

    fn connect(&self, port: Port) -> TcpStream {
        let [admin, mesh] = *self.ports.get_or_init(|| start(self.tables));
        let port = if matches!(port, Port::Admin) { admin } else { mesh };
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("the sidecar must accept connections")
    }
}

/// Reads until the sidecar closes the connection.
fn read_answer(mut connection: TcpStream) -> Vec<u8> {
    connection.set_read_timeout(Some(ANSWER_TIME_MAX)).expect("a socket option");
    let mut answer = Vec::new();
    if let Err(error) = connection.read_to_end(&mut answer) {
        let is_late = error.kind() == std::io::ErrorKind::WouldBlock;
        assert!(!is_late, "no answer within {ANSWER_TIME_MAX:?}");
    }
    answer
}

/// Starts the sidecar, and returns the ports of its admin API and its mesh.
fn start(tables: &str) -> [u16; 2] {
    let [ipv4, ipv6] =
        ["/proc/net/route", "/proc/net/ipv6_route"].map(|file| fs::read_to_string(file).unwrap_or_default());
    let is_isolated = ipv4.lines().count() < 2 && ipv6.lines().all(|route| route.ends_with(" lo"));
    assert!(
        is_isolated,
        "requests can name any address: run this in a network namespace of its own (unshare --net)"
    );

    let folder: PathBuf = tempfile::tempdir().expect("a directory").keep();
    let [admin, mesh] = [(); 2].map(|()| {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        listener.local_addr().expect("its number").port()
    });
    let text = format!(
        "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:1\"\n{tables}\
         [[link]]\nlisten = \"127.0.0.1:0\"\nto = \"store\"\n\
         [admin]\nlisten = \"127.0.0.1:{admin}\"\n[metrics]\nlisten = \"127.0.0.1:0\"\n[mesh]\nlisten = \"127.0.0.1:{mesh}\"\n\
         [upgrade]\nstart_as_secondary = true\n[upgrade.hooks]\nstop = [\"true\"]\ninstall = [\"true\"]\n\
         start = [\"true\"]\nset_aside = [\"true\"]\n[log]\nlevel = \"error\"\n"
    );
    let config_file = folder.join("segue.toml");
    fs::write(&config_file, &text).expect("the config is written");
    let protocols = registry::protocols();
    let known: Vec<_> = protocols.iter().map(|protocol| (&**protocol).into()).collect();
    let config = Config::load(&config_file, &known).expect("the config is valid");
    thread::spawn(move || {
        let ended = sidecar::run(SidecarOptions {
            config,
            config_file,
            family: registry::family("redis").expect("a known protocol"),
            takeover: false,
            passed: Vec::new(),
            notifier: Notifier::new(None),
            program: Program { path: "/bin/true".into(), arguments: Vec::new() },
            search_path: std::env::var_os("PATH"),
            set_log_level: Box::new(|_| ()),
        });
        panic!("the sidecar has ended: {:?}", ended.map_err(|failure| failure.message));
    });
    let begun = Instant::now();
    while TcpStream::connect((Ipv4Addr::LOCALHOST, admin)).is_err() {
        assert!(begun.elapsed() < START_TIME_MAX, "the sidecar does not start");
        thread::sleep(Duration::from_millis(10));
    }
    [admin, mesh]
}
