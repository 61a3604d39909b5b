//! A connection wrapper that limits the bytes read per reply, because the remote end may be untrusted.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use segue_base::tls::Duplex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub struct Bounded {
    inner: Box<dyn Duplex>,
    answer: AnswerLimit,
}

/// The remaining byte budget for the current reply, shared between clones.
#[derive(Clone)]
pub struct AnswerLimit {
    bytes_left: Arc<AtomicU64>,
    bytes_max: u64,
}

impl Bounded {
    pub const fn new(inner: Box<dyn Duplex>, answer: AnswerLimit) -> Self {
        Self { inner, answer }
    }
}

impl AnswerLimit {
    pub fn new(bytes_max: u64) -> Self {
        Self { bytes_left: Arc::new(AtomicU64::new(bytes_max)), bytes_max }
    }

    /// Resets the byte budget for the next reply.
    pub fn renew(&self) {
        self.bytes_left.store(self.bytes_max, Relaxed);
    }
}

impl AsyncRead for Bounded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let bytes_left = self.answer.bytes_left.load(Relaxed);
        if bytes_left == 0 {
            let message = format!(
                "the answer is too long to come from a server: it has more than {} bytes",
                self.answer.bytes_max
            );
            return Poll::Ready(Err(io::Error::other(message)));
        }
        let before = into.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, into))?;
        let read = (into.filled().len() - before) as u64;
        self.answer.bytes_left.store(bytes_left.saturating_sub(read), Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, from)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn an_endless_answer_is_an_error() {
        let (mut sender, receiver) = tokio::io::duplex(64);
        let mut bounded = Bounded::new(Box::new(receiver), AnswerLimit::new(1000));
        let mut read = Vec::new();
        let (_, received) =
            tokio::join!(async { while sender.write_all(&[b'x'; 50]).await.is_ok() {} }, async {
                let received = bounded.read_to_end(&mut read).await;
                drop(bounded);
                received
            });
        assert!(received.is_err_and(|error| error.to_string().contains("too long")));
        assert!((1000..1100).contains(&read.len()), "{}", read.len());
    }

    #[tokio::test]
    async fn each_answer_has_the_whole_limit() {
        let (mut sender, receiver) = tokio::io::duplex(1000);
        let limit = AnswerLimit::new(1000);
        let mut bounded = Bounded::new(Box::new(receiver), limit.clone());
        for _ in 0..3 {
            sender.write_all(&[b'x'; 900]).await.unwrap();
            bounded.read_exact(&mut [0; 900]).await.unwrap();
            limit.renew();
        }
    }
}
