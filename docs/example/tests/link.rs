//! Runs the example between an old server and a new peer.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    path::Path,
};

use segue_lab::{port, sidecar::Sidecar};

#[test]
fn the_example_is_a_complete_sidecar() -> Result<(), Box<dyn std::error::Error>> {
    let server = TcpListener::bind("127.0.0.1:0")?;
    let ([link, admin, metrics, peer], store) = (port::free_ports()?, server.local_addr()?);
    let directory = tempfile::tempdir()?;
    let config = format!(
        r#"node = {{ id = "n1", protocol = "kv", store = "{store}", release = "kv-1.0" }}
peer = [{{ id = "n2", store = "127.0.0.1:{peer}", release = "kv-2.0" }}]
link = [{{ listen = "127.0.0.1:{link}", to = "store", peer = "n2" }}]
translation.loss = "degrade"
[admin]
listen = "127.0.0.1:{admin}"
[metrics]
listen = "127.0.0.1:{metrics}""#
    );
    fs::write(directory.path().join("segue.toml"), config)?;
    let sidecar = Sidecar::start_from(Path::new(env!("CARGO_BIN_EXE_kv-sidecar")), directory.path())?;

    let mut new = TcpStream::connect(("127.0.0.1", link))?;
    writeln!(new, r#"{{"key":"a","op":"set","ttl":60}}"#)?;
    let mut old = server.accept()?.0;
    let line = |end: &TcpStream| BufReader::new(end).lines().next().transpose();
    assert_eq!(line(&old)?.as_deref(), Some(r#"{"key":"a","op":"put"}"#));
    writeln!(old, r#"{{"key":"b","op":"put"}}"#)?;
    assert_eq!(line(&new)?.as_deref(), Some(r#"{"key":"b","op":"set"}"#));
    assert_eq!(sidecar.metric(r#"segue_losses_total{grade="data",kind="ttl"}"#)?, Some(1.0));
    assert_eq!(sidecar.status()?["node"]["id"], "n1");
    Ok(())
}
