//! Previews what a running server's data would lose in another release, without writing anything.

use std::{io, path::Path, time::Duration};

use bytes::BytesMut;
use segue_base::net;
use segue_core::{Limits, LossPolicy, Release};
use segue_ops::Error;
use segue_redis::{TargetStore, aof, rdb, releases::Pair};
use segue_store::driver::ConnectOptions;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::{loss_summary::LossSummary, rewrite::read_chunk, shared_modules, source::Source};
use crate::connection::prepare_stream;

/// Read timeout while fetching a snapshot. The server sends a newline every second while it prepares one.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 1024;
const CHUNK_BYTES: usize = 128 << 10;

/// The source and target releases of a preview, and the modules that the target will load.
pub struct Preview<'a> {
    pub from: &'a Release,
    pub to: &'a Release,
    pub modules: &'a [String],
}

impl Preview<'_> {
    /// Fetches a snapshot from the server with `SYNC`, and returns one line for each kind of data that the target release would
    /// lose.
    ///
    /// # Errors
    /// Fails if the server rejects the request or the snapshot can't be parsed.
    pub async fn of_server(&self, server: &ConnectOptions) -> Result<Vec<String>, Error> {
        let mut target = Pair::new(self.from, self.to).ok_or_else(|| self.unknown())?.rdb;
        self.store().add_to(&mut target);
        let mut rewriter = rdb::Rewriter::new(target, LossPolicy::Degrade, Limits::default());
        rewriter.check_only();

        let failed = |error: io::Error| Error::failed(format_args!("cannot get a snapshot: {error}"));
        let mut stream = request_snapshot(server).await.map_err(failed)?;
        let mut input = BytesMut::new();
        let mut output = BytesMut::new();
        let mut losses = Vec::new();
        let mut summary = LossSummary::default();
        loop {
            input.reserve(CHUNK_BYTES);
            if in_time(stream.read_buf(&mut input)).await.map_err(failed)? == 0 {
                return Err(failed(io::ErrorKind::UnexpectedEof.into()));
            }
            let progress = rewriter.feed(&mut input, &mut output, &mut losses).map_err(Error::failed)?;
            losses.drain(..).for_each(|loss| summary.add(&loss));
            output.clear();
            if progress == rdb::Progress::Done {
                return Ok(summary.of_data().collect());
            }
        }
    }

    /// Like [`Self::of_server`], but reads a snapshot or AOF from disk, which may contain old versions of keys. `log_name` is the
    /// server's `appendfilename`.
    ///
    /// # Errors
    /// Fails if the file can't be read.
    pub fn of_file(&self, file: &Path, log_name: &Path) -> Result<Vec<String>, Error> {
        let rewriter = aof::Rewriter::new(self.from, self.to, LossPolicy::Degrade, Limits::default());
        let mut rewriter = rewriter.ok_or_else(|| self.unknown())?.for_store(&self.store()).or_rdb();
        let mut output = BytesMut::new();
        let mut losses = Vec::new();
        let mut summary = LossSummary::default();
        for mut part in Source::open_log(file, log_name)?.parts {
            let mut input = BytesMut::new();
            while !read_chunk(&mut part.reader, &mut input).map_err(Error::cannot("read", file))?.is_empty() {
                rewriter.feed(&mut input, &mut output, &mut losses).map_err(Error::failed)?;
                losses.drain(..).for_each(|loss| summary.add(&loss));
                output.clear();
            }
            rewriter.end_file(&input).map_err(Error::failed)?;
        }
        Ok(summary.of_data().collect())
    }

    fn store(&self) -> TargetStore {
        TargetStore { modules: shared_modules(self.modules), ..TargetStore::default() }
    }

    fn unknown(&self) -> Error {
        Error::invalid(format_args!("Segue can't convert from {} to {}", self.from, self.to))
    }
}

/// Sends `SYNC` and returns the connection, positioned at the first byte of the snapshot.
async fn request_snapshot(server: &ConnectOptions) -> io::Result<impl AsyncBufRead + Unpin + use<>> {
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
    let answer = ask(&mut redis::cmd("SYNC")).await?;
    if !answer.starts_with('$') {
        return Err(io::Error::other(answer.trim_start_matches('-').to_owned()));
    }
    Ok(stream)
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
