//! Tests what a replica and a master of Redis 8.10 agree on in their handshake: the compression of the stream and of the snapshot.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    command, port,
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
};

use crate::cluster::{Plan, beside};

/// Starts a sidecar for the master, with a peer of release `replica`. Returns the sidecar and its link port.
fn before(master: &Server, replica: &str) -> Result<(Sidecar, u16)> {
    let [absent] = port::free_ports()?;
    let peer = format!(
        "peer = \"n2\"\n[[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:{absent}\"\nrelease = \"{replica}\""
    );
    beside(master, &peer)
}

/// Requests a full sync, as a replica with `repl-compression` does. Returns the answer to that option, and the header of
/// the snapshot.
fn sync(port: u16) -> Result<(String, String)> {
    let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port))?);
    stream.get_ref().set_read_timeout(Some(Duration::from_secs(30)))?;
    let mut ask = |command: &str| -> Result<String> {
        let words: Vec<_> = command.split(' ').collect();
        let mut request = format!("*{}\r\n", words.len());
        request.extend(words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())));
        stream.get_mut().write_all(request.as_bytes())?;
        let mut answer = String::new();
        // An empty line only shows that the master is alive.
        while answer.trim().is_empty() {
            answer.clear();
            ensure!(stream.read_line(&mut answer)? > 0, "the link was closed after {command}");
        }
        Ok(answer.trim_end().to_owned())
    };
    ensure!(ask("PING")? == "+PONG", "the master does not answer");
    ask("REPLCONF listening-port 7777")?;
    let compression = ask("REPLCONF compression 3")?;
    ask("REPLCONF capa eof capa psync2")?;
    let synced = ask("PSYNC ? -1")?;
    ensure!(synced.starts_with("+FULLRESYNC"), "no full sync: {synced}");
    let mut snapshot = Vec::new();
    let header = loop {
        let mut byte = [0];
        stream.read_exact(&mut byte).context("no snapshot")?;
        snapshot.push(byte[0]);
        if let Some(at) = snapshot.windows(5).position(|bytes| bytes == b"REDIS")
            && let Some(header) = snapshot.get(at..at + 9)
        {
            break String::from_utf8(header.to_vec())?;
        }
    };
    Ok((compression, header))
}

#[test]
fn a_compressed_stream_is_only_agreed_on_where_nothing_is_rewritten() -> Result<()> {
    let master = Server::start(&Store::want("redis-8.10")?, Options::new())?;
    let (direct, _) = sync(master.port())?;
    let (_same, link) = before(&master, &master.store().name())?;
    ensure!(sync(link)? == (direct, "REDIS0015".to_owned()), "an unchanged link changes the handshake");
    let (_rewriting, link) = before(&master, "redis-7.0")?;
    let (answer, header) = sync(link)?;
    ensure!(answer.contains("withheld-compression"), "the option was answered by {answer}");
    ensure!(header == "REDIS0010", "the snapshot begins with {header}");
    Ok(())
}

#[test]
fn an_old_replica_gets_an_uncompressed_snapshot_only_with_diskless_load() -> Result<()> {
    const VALUE_BYTES: usize = 1 << 20;
    for (load, second_connection) in [("disabled", "strip"), ("swapdb", "strip"), ("swapdb", "translate")] {
        let replica_arguments = &["--repl-diskless-load", load];
        let cluster =
            Plan { replica_arguments, second_connection, ..Plan::new("redis-8.10", "redis-8.0") }.start()?;
        command!("SET", "compressible", "x".repeat(VALUE_BYTES)).exec(&mut cluster.master.client()?)?;
        cluster.replicate()?;
        cluster.await_link_up()?;
        cluster.assert_equal()?;
        let received = cluster.replica.info("stats")?.number("total_net_repl_input_bytes")?;
        let is_uncompressed = received > u64::try_from(VALUE_BYTES)?;
        ensure!(
            is_uncompressed == (load == "swapdb"),
            "{received} bytes with {load} and {second_connection}"
        );
    }
    Ok(())
}
