//! Tests the relay's limits on a running sidecar, with the test acting as the server.

use std::{
    fs,
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use segue_lab::{child::wait_for, sidecar::Sidecar, test_ca::TestCa, usage};
use socket2::{Domain, SockRef, Socket, Type};

use crate::copy::{Lab, STEP_TIME_MAX};

const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

fn await_metric(sidecar: &Sidecar, sample: &str, value: f64) {
    let reached = wait_for(STEP_TIME_MAX, || Ok(sidecar.metric(sample)?.filter(|now| *now >= value)));
    let now = sidecar.metric(sample);
    assert_eq!(reached.unwrap(), Some(value), "{sample} is {now:?}\n{}", sidecar.log_text());
}

/// Reads until the connection ends. Returns true if it was closed or reset.
fn is_closed(mut stream: &TcpStream) -> bool {
    let mut piece = [0; 1024];
    loop {
        match stream.read(&mut piece) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return error.kind() == ErrorKind::ConnectionReset,
        }
    }
}

/// Returns `used` and `hits` of a limit.
fn limit(sidecar: &Sidecar, name: &str) -> (Option<u64>, u64) {
    let status = sidecar.status().unwrap();
    let limits = status["limits"].as_array().unwrap();
    let limit = limits.iter().find(|limit| limit["limit"] == name).unwrap();
    (limit["used"].as_u64(), limit["hits"].as_u64().unwrap())
}

#[test]
fn a_handshake_that_is_too_slow_is_closed_and_a_silent_link_is_not() {
    let lab = Lab::start("handshake_timeout_ms = 1000");
    let (silent, silent_store) = lab.silent_link();
    // These are whole commands, so the handshake timeout does not run, although none of them shows whether this is a
    // client or a replica.
    let (mut idle, mut idle_store) = lab.silent_link();
    idle.write_all(PING).unwrap();
    idle_store.read_exact(&mut [0; PING.len()]).unwrap();

    let (dripping, dripped) = lab.silent_link();
    let since = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            // The command arrives at one byte every 100 ms, and is never complete.
            for byte in b"*9\r\n$8\r\nREPLCONF\r\n$1000\r\n".iter().chain(&[b'1'; 1000]) {
                if (&dripping).write_all(&[*byte]).is_err() {
                    return;
                }
                thread::sleep(Duration::from_millis(100));
            }
            panic!("the slow handshake was not closed");
        });
        assert!(is_closed(&dripping) && is_closed(&dripped));
    });
    assert!(since.elapsed() >= Duration::from_millis(1000), "too early: {:?}", since.elapsed());
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"handshake_timeout_ms\"}", 1.0);
    await_metric(&lab.sidecar, "segue_refusals_total{reason=\"handshake-timeout\"}", 1.0);
    assert_eq!(limit(&lab.sidecar, "undecided_links_max"), (Some(2), 0));

    for (mut client, mut store) in [(silent, silent_store), (idle, idle_store)] {
        client.write_all(PING).unwrap();
        store.read_exact(&mut [0; PING.len()]).unwrap();
    }
}

/// Sends an endless reply. Returns the number of bytes written, including those still in kernel buffers.
fn answer_without_end(mut to: &TcpStream, most_bytes: usize) -> usize {
    to.set_write_timeout(Some(STEP_TIME_MAX)).unwrap();
    let piece = vec![b'x'; 64 << 10];
    let mut taken_bytes = to.write(b"+").unwrap();
    while taken_bytes < most_bytes
        && let Ok(count) = to.write(&piece)
    {
        taken_bytes += count;
    }
    taken_bytes
}

/// Anyone who can reach a link can announce an arbitrary address. The sidecar therefore queries that address only after the master
/// has accepted the dialer, and reads no more than a real server would send.
#[test]
fn an_address_that_a_refused_dialer_announces_is_never_asked_and_another_one_says_little() {
    /// Maximum reply size for a server listed in the config. Part of a reply sits in kernel buffers.
    const ANSWER_BYTES_MAX: usize = 64 << 20;
    let lab = Lab::start("");
    for (answer, is_accepted) in [("-NOAUTH Authentication required.\r\n", false), ("+OK\r\n", true)] {
        let announced = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = announced.local_addr().unwrap().port().to_string();
        let (mut dialer, mut store) = lab.silent_link();
        let listening =
            format!("*3\r\n$8\r\nREPLCONF\r\n$14\r\nlistening-port\r\n${}\r\n{port}\r\n", port.len());
        for command in [PING, listening.as_bytes()] {
            dialer.write_all(command).unwrap();
            store.read_exact(&mut vec![0; command.len()]).unwrap();
            store.write_all(answer.as_bytes()).unwrap();
            dialer.read_exact(&mut vec![0; answer.len()]).unwrap();
        }
        dialer.write_all(b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n").unwrap();
        if is_accepted {
            let (asks, _) = announced.accept().unwrap();
            let taken_bytes = answer_without_end(&asks, ANSWER_BYTES_MAX);
            assert!(taken_bytes < ANSWER_BYTES_MAX / 4, "{taken_bytes} bytes were taken from a stranger");
            continue;
        }
        let mut refusal = [0; 64];
        let count = dialer.read(&mut refusal).unwrap();
        assert!(refusal[..count].starts_with(b"-"), "{}", refusal.escape_ascii());
        announced.set_nonblocking(true).unwrap();
        let asked = announced.accept().map(|(_, from)| from);
        assert_eq!(asked.unwrap_err().kind(), ErrorKind::WouldBlock, "the announced address was asked");
    }
}

#[test]
fn a_connection_without_a_tls_handshake_counts_as_undecided_and_times_out() {
    const CERTIFICATE: &str = "segue_tls_certificate_expiry_timestamp_seconds{file=\"certificate_file\"}";
    let authority = TestCa::new("the lab").unwrap();
    let tls = authority.issue("segue").unwrap().sidecar_table();
    for (timeout_ms, is_cut) in [(600_000, false), (300, true)] {
        let lab = Lab::start(&format!("tls_handshake_timeout_ms = {timeout_ms}\n{tls}"));
        let await_undecided = |count| {
            let reached = wait_for(STEP_TIME_MAX, || {
                Ok((limit(&lab.sidecar, "undecided_links_max").0 == Some(count)).then_some(()))
            });
            assert!(reached.unwrap().is_some(), "{:?}", limit(&lab.sidecar, "undecided_links_max"));
        };
        let silent = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
        silent.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
        if is_cut {
            assert!(is_closed(&silent));
            await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"tls_handshake_timeout_ms\"}", 1.0);
            await_metric(&lab.sidecar, "segue_refusals_total{reason=\"tls-timeout\"}", 1.0);
        } else {
            await_undecided(1);
            assert_eq!(limit(&lab.sidecar, "tls_handshake_timeout_ms"), (None, 0));
        }
        drop(silent);
        await_undecided(0);
        let expiry = lab.sidecar.metric(CERTIFICATE).unwrap();
        // The certificate is valid until the year 4096.
        assert!(expiry > Some(6e10), "{expiry:?}");
    }
}

/// A burst of refusals produces only a few log lines, but every refusal is counted.
#[test]
fn undecided_links_leave_room_for_others_and_many_refusals_are_logged_once() {
    const FLOOD: u32 = 100;
    let lab = Lab::start("links_max = 40\nundecided_links_max = 20");
    let silent: Vec<_> = (0..20).map(|_| lab.silent_link()).collect();
    for _ in 0..FLOOD {
        let refused = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
        refused.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
        assert!(is_closed(&refused));
    }
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"undecided_links_max\"}", FLOOD.into());
    await_metric(&lab.sidecar, "segue_refusals_total{reason=\"undecided-links-max\"}", FLOOD.into());
    assert_eq!(limit(&lab.sidecar, "undecided_links_max"), (Some(20), u64::from(FLOOD)));
    let log = lab.sidecar.log_text();
    let refusals: Vec<_> = log.lines().filter(|line| line.contains("link refused")).collect();
    assert_eq!(refusals.len(), 1, "{log}");
    assert!(refusals[0].contains(" link="), "the line doesn't identify its link: {log}");
    // Once these links are known to come from clients, there is room for others.
    for (mut client, mut store) in silent.iter().map(|(client, store)| (client, store)) {
        client.write_all(b"*1\r\n$4\r\nINFO\r\n").unwrap();
        store.read_exact(&mut [0; 14]).unwrap();
    }
    let more: Vec<_> = (0..20).map(|_| lab.link()).collect();
    let refused = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
    refused.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
    assert!(is_closed(&refused));
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"links_max\"}", 1.0);
    drop((silent, more));
    lab.await_no_link();
    assert_eq!(limit(&lab.sidecar, "links_max").0, Some(0));
}

/// A one-gigabyte line in a replica's handshake is rejected after its first bytes.
#[test]
fn a_line_of_a_gigabyte_closes_its_link_and_takes_no_memory() {
    const LINE_BYTES: usize = 1 << 30;
    const GROWTH_BYTES_MAX: u64 = 8 << 20;
    let lab = Lab::start("handshake_timeout_ms = 600000");
    let before_bytes = lab.resident_bytes();
    let piece = vec![b'1'; 1 << 20];
    // One is an argument that never ends, the other a number that never ends.
    for begin in [&b"*3\r\n$8\r\nREPLCONF\r\n$2000000000\r\n"[..], b"*"] {
        let (mut client, store) = lab.silent_link();
        client.write_all(begin).unwrap();
        let pieces = LINE_BYTES / piece.len();
        let sent = (0..pieces).take_while(|_| client.write_all(&piece).is_ok()).count();
        assert!(sent < pieces, "the sidecar accepted the whole line");
        assert!(is_closed(&store));
    }
    // Data that is not a command at all is client traffic. It passes, and the server has to deal with it.
    let (client, mut store) = lab.silent_link();
    thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..LINE_BYTES / piece.len() {
                (&client).write_all(&piece).unwrap();
            }
        });
        let (mut got, mut into) = (0, vec![0; 1 << 20]);
        while got < LINE_BYTES {
            got += store.read(&mut into).unwrap();
        }
    });
    let memory = lab.sidecar.rss_bytes().unwrap();
    let grown_bytes = memory.resident_peak_bytes.saturating_sub(before_bytes);
    assert!(grown_bytes < GROWTH_BYTES_MAX, "the sidecar grew by {grown_bytes} bytes");
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"handshake_bytes_max\"}", 1.0);
    await_metric(&lab.sidecar, "segue_faults_total{kind=\"too-large\"}", 1.0);
    await_metric(&lab.sidecar, "segue_faults_total{kind=\"malformed\"}", 1.0);
    drop((client, store));
    lab.await_no_link();
}

/// Incomplete commands exhaust the buffer limit shared by all links.
#[test]
fn at_the_total_buffer_limit_new_links_are_refused_and_one_at_a_time_continues() {
    const HITS: &str = "segue_limit_hits_total{limit=\"held_bytes_total_max\"}";
    const HELD_BYTES_MAX: usize = 1 << 20;
    const LINKS: usize = 30;
    const VALUE_BYTES: usize = 60_000;
    let lab = Lab::start(&format!(
        "held_bytes_max = {HELD_BYTES_MAX}\nheld_bytes_total_max = {HELD_BYTES_MAX}\n\
         handshake_bytes_max = 65536\nhandshake_timeout_ms = 600000"
    ));
    let mut begun = format!("*2\r\n$8\r\nREPLCONF\r\n${VALUE_BYTES}\r\n").into_bytes();
    begun.extend(vec![b'1'; VALUE_BYTES]);
    let links: Vec<_> = (0..LINKS).map(|_| lab.silent_link()).collect();
    for (mut client, _) in links.iter().map(|(client, store)| (client, store)) {
        client.write_all(&begun).unwrap();
    }
    let full = wait_for(STEP_TIME_MAX, || {
        let (used, _) = limit(&lab.sidecar, "held_bytes_total_max");
        Ok(used.filter(|used| *used >= HELD_BYTES_MAX as u64))
    });
    let used = full.unwrap().expect("the links do not reach the limit of buffered bytes");
    let most = HELD_BYTES_MAX + 2 * begun.len() + LINKS * 1024;
    assert!(used <= most as u64, "{used} bytes are held");

    let refused = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
    refused.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
    assert!(is_closed(&refused));
    await_metric(&lab.sidecar, "segue_refusals_total{reason=\"held-bytes-total-max\"}", 1.0);

    // The link that may exceed the limit does not finish its command either, and is closed. Another one may follow
    // it.
    let hits = wait_for(STEP_TIME_MAX, || Ok(lab.sidecar.metric(HITS)?.filter(|hits| *hits >= 2.0)));
    assert!(hits.unwrap().is_some(), "{}", lab.sidecar.log_text());
    // All others finish their commands one at a time, until there is room for all.
    let passed = thread::scope(|scope| {
        let ends: Vec<_> = links.iter().map(|link| scope.spawn(|| ends_and_passes(link, &begun))).collect();
        ends.into_iter().map(|end| end.join().unwrap()).filter(|passed| *passed).count()
    });
    let cut = limit(&lab.sidecar, "held_bytes_total_max").1 - 1;
    assert!(cut >= 1 && passed as u64 + cut == LINKS as u64, "{passed} passed, {cut} were cut");
    drop(links);
    lab.await_no_link();
    assert_eq!(limit(&lab.sidecar, "held_bytes_total_max").0, Some(0));
}

/// Completes the command. Returns true if the server receives all of it, and false if the link is closed.
fn ends_and_passes((client, store): &(TcpStream, TcpStream), begun: &[u8]) -> bool {
    let (mut client, mut store) = (client, store);
    let ended = client.write_all(b"\r\n");
    ended.and_then(|()| store.read_exact(&mut vec![0; begun.len() + 2])).is_ok()
}

/// The master announces that the snapshot will use a second connection, but that connection bypasses this sidecar.
#[test]
fn a_link_without_its_snapshot_connection_is_closed() {
    let lab = Lab::start("pairing_timeout_ms = 300");
    let (mut replica, mut master) = lab.silent_link();
    // A replica of Valkey sends its version.
    let steps: [(&[u8], &[u8]); 2] = [
        (
            b"*7\r\n$8\r\nREPLCONF\r\n$4\r\ncapa\r\n$3\r\neof\r\n$4\r\ncapa\r\n$6\r\npsync2\r\n$7\r\nversion\r\n$5\r\n8.0.1\r\n",
            b"+OK\r\n",
        ),
        (b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n", b"+RDBCHANNELSYNC 7\r\n"),
    ];
    for (request, answer) in steps {
        replica.write_all(request).unwrap();
        master.read_exact(&mut vec![0; request.len()]).unwrap();
        master.write_all(answer).unwrap();
        replica.read_exact(&mut vec![0; answer.len()]).unwrap();
    }
    master.write_all(PING).unwrap();
    assert!(is_closed(&replica) && is_closed(&master));
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"pairing_timeout_ms\"}", 1.0);
    await_metric(&lab.sidecar, "segue_refusals_total{reason=\"missing-connection\"}", 1.0);
}

/// While a session is parsing the traffic, buffering for a server that never reads must stay bounded.
#[test]
fn an_undecided_link_to_a_store_that_never_reads_blocks_the_sender() {
    let lab = Lab::start("");
    let (client, store) = lab.silent_link();
    let held_bytes = lab.send_until_blocked(&client, &PING.repeat(10_000));
    assert!(held_bytes <= 2 << 20, "held_bytes = {held_bytes}");
    drop((client, store));
    lab.await_no_link();
}

/// Links use up every file descriptor available to them, and links that carry bulk data also need pipes.
#[test]
fn links_and_pipes_leave_files_for_the_admin_api() {
    const FILES: u64 = 400;
    let folder = tempfile::tempdir().unwrap();
    let (text, program) = (folder.path().join("text"), folder.path().join("segue"));
    // Without its capability, root can't raise the limit again either.
    let script = format!(
        "#!/bin/sh\nulimit -n {FILES}\n\
         if [ \"$(id -u)\" = 0 ]; then exec setpriv --bounding-set=-sys_resource {segue} \"$@\"; fi\n\
         exec {segue} \"$@\"\n",
        segue = env!("CARGO_BIN_EXE_segue")
    );
    fs::write(&text, script).unwrap();
    // Another process writes the program, so that no test that starts a process at this moment keeps it open.
    let installed = Command::new("install").args(["-m", "755"]).args([&text, &program]).status().unwrap();
    assert!(installed.success());
    let lab = Lab::start_program(&program, "");
    // Small buffers, so that the data soon waits in the sidecar.
    SockRef::from(&lab.store).set_recv_buffer_size(16 << 10).unwrap();
    lab.store.set_nonblocking(true).unwrap();

    let mut links = Vec::new();
    loop {
        let mut client = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
        client.write_all(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n").unwrap();
        client.set_nonblocking(true).unwrap();
        let accepted = wait_for(STEP_TIME_MAX, || match (lab.store.accept(), client.read(&mut [0; 64])) {
            (Ok((store, _)), _) => Ok(Some(Some(store))),
            (Err(_), Err(error)) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            _ => Ok(Some(None)),
        });
        match accepted.unwrap().expect("the sidecar neither accepts nor refuses") {
            Some(store) => links.push((client, store)),
            None => break,
        }
    }
    assert!(links.len() as u64 > FILES / 8, "only {} links", links.len());
    let piece = vec![b'x'; 256 << 10];
    let mut pipes = 0;
    let mut last_new = Instant::now();
    while last_new.elapsed() < Duration::from_secs(2) {
        for (client, _) in &mut links {
            while client.write(&piece).is_ok() {}
        }
        let (used, _) = limit(&lab.sidecar, "pipes_max");
        if used > Some(pipes) {
            (pipes, last_new) = (used.unwrap(), Instant::now());
        }
    }
    assert!(pipes > 0, "no link uses a pipe");
    let (open_files, _) = limit(&lab.sidecar, "open_files");
    assert!(
        open_files < Some(FILES * 3 / 4),
        "{open_files:?} files with {} links and {pipes} pipes",
        links.len()
    );
}

#[test]
fn ten_thousand_idle_connections_through_one_sidecar() {
    const WANTED: u64 = 10_000;
    // A debug build needs more than the 4 KiB of a release.
    const LINK_BYTES_MAX: u64 = 5632;
    /// File descriptors reserved for this process and the other tests running in it.
    const OTHER_FILES: u64 = 3_000;
    let files = usage::raise_file_limit(2 * WANTED + OTHER_FILES).unwrap();
    let count = WANTED.min(files.saturating_sub(OTHER_FILES) / 2);
    if count < WANTED {
        println!("only {count} connections: this machine gives a process {files} files (ulimit -Hn)");
    }
    let lab = Lab::start("");
    let before_bytes = lab.resident_bytes();
    let links: Vec<_> = (0..count).map(|_| lab.link()).collect();
    assert_eq!(limit(&lab.sidecar, "links_max").0, Some(count));
    assert_eq!(limit(&lab.sidecar, "undecided_links_max").0, Some(0));
    let (open_files, _) = limit(&lab.sidecar, "open_files");
    assert!(open_files >= Some(2 * count), "{open_files:?} files");
    let link_bytes = lab.resident_bytes().saturating_sub(before_bytes) / count;
    assert!(link_bytes <= LINK_BYTES_MAX, "{link_bytes} bytes an idle connection");

    for (mut client, mut store) in links.iter().step_by(97).map(|(client, store)| (client, store)) {
        store.write_all(b"still there").unwrap();
        client.read_exact(&mut [0; 11]).unwrap();
    }
    drop(lab.link());
    drop(links);
    lab.await_no_link();
    assert_eq!(limit(&lab.sidecar, "links_max").0, Some(0));
}

#[test]
fn without_free_pipes_bytes_are_copied_and_the_limit_hit_is_counted() {
    let lab = Lab::start("pipes_max = 0");
    let (client, mut store) = lab.link();
    thread::scope(|scope| {
        scope.spawn(|| (&client).write_all(&vec![7; 16 << 20]).unwrap());
        store.read_exact(&mut vec![0; 16 << 20]).unwrap();
    });
    let hit = wait_for(STEP_TIME_MAX, || {
        let (used, hits) = limit(&lab.sidecar, "pipes_max");
        assert_eq!(used, Some(0));
        Ok((hits > 0 && lab.sidecar.log_text().contains("all pipes are in use")).then_some(()))
    });
    assert!(hit.unwrap().is_some(), "{}", lab.sidecar.log_text());
}

#[test]
fn links_to_a_stopped_store_are_closed_at_once_and_work_after_its_return() {
    const TRIES: u32 = 50;
    let mut lab = Lab::start("dial_timeout_ms = 500");
    let dial = |lab: &Lab| {
        let client = TcpStream::connect(("127.0.0.1", lab.link_port)).unwrap();
        client.set_read_timeout(Some(STEP_TIME_MAX)).unwrap();
        client
    };
    let address = lab.store.local_addr().unwrap();
    // This closes the server's own socket.
    lab.store = TcpListener::bind("127.0.0.1:0").unwrap();
    for _ in 0..TRIES {
        assert!(is_closed(&dial(&lab)));
    }
    await_metric(&lab.sidecar, "segue_dial_failures_total{peer=\"n1\"}", TRIES.into());
    assert_eq!(limit(&lab.sidecar, "dial_timeout_ms"), (None, 0));
    let log_lines = lab.sidecar.log_text().matches("can't be reached").count();
    assert_eq!(log_lines, 1, "{}", lab.sidecar.log_text());

    lab.store = TcpListener::bind(address).unwrap();
    let (client, store) = lab.link();
    drop((client, store));

    // The server still listens but accepts no more connections, and the kernel drops further attempts.
    SockRef::from(&lab.store).listen(0).unwrap();
    let held: Vec<_> = (0..2).map(|_| dial_without_waiting(address)).collect();
    let since = Instant::now();
    let late = (0..3).map(|_| dial(&lab)).filter(is_closed).count();
    assert_eq!(late, 3);
    assert!(since.elapsed() >= Duration::from_millis(500));
    await_metric(&lab.sidecar, "segue_limit_hits_total{limit=\"dial_timeout_ms\"}", 3.0);
    drop(held);
}

fn dial_without_waiting(address: SocketAddr) -> Socket {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_nonblocking(true).unwrap();
    // The connection may still be in progress.
    let _ = socket.connect(&address.into());
    socket
}
