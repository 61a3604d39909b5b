//! Fetches a snapshot from a running server, as a backup tool would.

use std::{io, time::Duration};

use anyhow::{Result, ensure};
use bytes::BytesMut;
use segue_base::net;
use segue_store::driver::ConnectOptions;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{
    connection::{Connection, prepare_stream},
    info::Info,
    sentinels,
};

/// Read timeout while fetching a snapshot. The server sends a newline every second while it prepares one.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 1024;
const CHUNK_BYTES: usize = 128 << 10;

/// Fails if a transfer from this server would leave a trace.
pub async fn check_harmless(server: &mut Connection, info: &Info) -> Result<()> {
    if !info.is_master() {
        return Ok(());
    }
    let is_watched = sentinels::count(server).await.is_ok_and(|count| count > 0);
    ensure!(!is_watched, "only the master could be read, and Sentinel would take the reader for a replica");
    let has_snapshots = info.is_set("sync_full") || server.announced("save").await.is_some();
    let is_diskless = server.announced("repl-diskless-sync").await.as_deref() == Some("yes");
    ensure!(
        has_snapshots || is_diskless,
        "without repl-diskless-sync, a snapshot would stay on this server, which saves none"
    );
    Ok(())
}

/// Requests a snapshot, and returns the connection, positioned at the first byte of the snapshot.
pub async fn request(server: &ConnectOptions) -> io::Result<impl AsyncBufRead + Unpin + use<>> {
    let unbounded = ConnectOptions { bytes_max: Some(u64::MAX), ..server.clone() };
    let tcp = net::dial_with(&server.address.to_string(), server.mark, server.limit).await?;
    let mut stream = BufReader::new(prepare_stream(&unbounded, tcp).await.map_err(io::Error::other)?.0);
    let mut ask = async |command: &mut redis::Cmd| {
        stream.write_all(&command.get_packed_command()).await?;
        stream.flush().await?;
        reply(&mut stream).await
    };
    if let Some(login) = &server.credentials {
        // A refusal makes SYNC fail.
        ask(redis::cmd("AUTH").arg(&login.username).arg(login.password.reveal())).await?;
    }
    // Older servers lack these options, and do without.
    ask(redis::cmd("REPLCONF").arg(&["capa", "eof"])).await?;
    ask(redis::cmd("REPLCONF").arg(&["rdb-only", "1"])).await?;
    let mut answer = ask(&mut redis::cmd("SYNC")).await?;
    // The sidecar's user may have only the rights of a replica.
    if answer.starts_with('-') && ask(redis::cmd("PSYNC").arg(&["?", "-1"])).await?.starts_with('+') {
        answer = reply(&mut stream).await?;
    }
    if !answer.starts_with('$') {
        return Err(io::Error::other(answer.trim_start_matches('-').to_owned()));
    }
    Ok(stream)
}

/// Appends the next part of the snapshot to `input`.
pub async fn receive(stream: &mut (impl AsyncBufRead + Unpin), input: &mut BytesMut) -> io::Result<()> {
    // The mesh runs on the same thread.
    tokio::task::yield_now().await;
    input.reserve(CHUNK_BYTES);
    match in_time(stream.read_buf(input)).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

/// Reads the next reply line, skipping empty keepalive lines.
async fn reply(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    loop {
        let mut line = String::new();
        if in_time((&mut *stream).take(LINE_BYTES_MAX).read_line(&mut line)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !line.trim().is_empty() {
            return Ok(line.trim().to_owned());
        }
    }
}

async fn in_time<T>(read: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(SILENCE_MAX, read).await?
}
