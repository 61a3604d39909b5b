//! The HTTP/1.1 client for the admin API, the Raft mesh and etcd. Callers open the stream, and decide about timeouts and reuse.

use std::io::BufRead;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// A handle for sending HTTP requests over a single connection.
pub type Sender = http1::SendRequest<Full<Bytes>>;

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("a line of the response is longer than {0} bytes")]
    LineTooLong(usize),
    #[error("{0}")]
    Unreadable(Box<dyn std::error::Error + Send + Sync>),
}

/// Starts HTTP on a stream. The returned future drives the connection, so the caller must spawn it. It finishes when the sender
/// and the last response are dropped.
///
/// # Errors
/// The stream fails.
pub async fn connect<S>(stream: S) -> hyper::Result<(Sender, impl Future<Output = ()> + Send + 'static)>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let driver = async move {
        // A pending request gets the error too.
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an HTTP connection broke");
        }
    };
    Ok((sender, driver))
}

/// Reads an entire HTTP body into memory.
///
/// # Errors
/// The connection breaks, or the body exceeds `bytes_max`.
pub async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, BodyError> {
    let collected = Limited::new(body, bytes_max).collect().await.map_err(BodyError::Unreadable)?;
    Ok(collected.to_bytes())
}

/// Reads a streamed body line by line.
pub struct Lines {
    body: Incoming,
    buffer: BytesMut,
    /// Number of bytes at the start of the buffer that are known to contain no newline.
    searched: usize,
    line_bytes_max: usize,
}

impl Lines {
    pub fn new(body: Incoming, line_bytes_max: usize) -> Self {
        Self { body, buffer: BytesMut::new(), searched: 0, line_bytes_max }
    }

    /// Returns the next line including its newline, or `None` at the end of the body. This method is cancel safe.
    ///
    /// # Errors
    /// The connection breaks, or the line exceeds the limit.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        loop {
            let mut unsearched = self.buffer.get(self.searched..).unwrap_or_default();
            if unsearched.contains(&b'\n')
                && let Ok(length) = unsearched.skip_until(b'\n')
            {
                let line = self.buffer.split_to(self.searched + length);
                self.searched = 0;
                return Ok(Some(line.freeze()));
            }
            self.searched = self.buffer.len();
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            let frame = frame.map_err(|error| BodyError::Unreadable(error.into()))?;
            let Ok(data) = frame.into_data() else { continue };
            if self.buffer.len().saturating_add(data.len()) > self.line_bytes_max {
                return Err(BodyError::LineTooLong(self.line_bytes_max));
            }
            self.buffer.extend_from_slice(&data);
        }
    }
}
