//! A connection that is either plain TCP or TLS.

use std::{
    io::{self, IoSlice},
    mem::MaybeUninit,
    net::Shutdown,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::{BufMut, BytesMut};
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, tcp},
};
use tokio_rustls::{
    TlsStream,
    rustls::{ProtocolVersion, pki_types::CertificateDer},
};
use tokio_util::io::poll_read_buf;

#[doc(hidden)]
pub use crate::legacy::stream::*;

/// Maximum plaintext size of a TLS record, as defined by the protocol.
pub const RECORD_BYTES_MAX: usize = 16 << 10;

/// A supported TLS version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    V1_2,
    V1_3,
}

impl Version {
    /// Returns the stable label shown in the status output.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::V1_2 => "TLSv1.2",
            Self::V1_3 => "TLSv1.3",
        }
    }
}

pub enum Stream {
    Plain(TcpStream),
    Tls(Box<Tls>),
}

pub struct Tls {
    stream: TlsStream<SharedTcp>,
    tcp: SharedTcp,
}

/// A bidirectional byte stream, either plain or TLS.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

impl Tls {
    pub(super) const fn new(stream: TlsStream<SharedTcp>, tcp: SharedTcp) -> Self {
        Self { stream, tcp }
    }
}

impl Stream {
    /// Returns the negotiated TLS version, or `None` for a plain connection.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        let Self::Tls(tls) = self else { return None };
        match tls.stream.get_ref().1.protocol_version()? {
            ProtocolVersion::TLSv1_2 => Some(Version::V1_2),
            ProtocolVersion::TLSv1_3 => Some(Version::V1_3),
            _ => None,
        }
    }

    /// Returns the peer's certificate, if it presented one.
    #[must_use]
    pub fn certificate(&self) -> Option<CertificateDer<'static>> {
        let Self::Tls(tls) = self else { return None };
        tls.stream.get_ref().1.peer_certificates()?.first().cloned()
    }

    pub fn split(&mut self) -> (ReadHalf<'_>, WriteHalf<'_>) {
        match self {
            Self::Plain(tcp) => {
                let (read, write) = tcp.split();
                (ReadHalf::Plain(read), WriteHalf::Plain(write))
            }
            Self::Tls(tls) => {
                let Tls { stream, tcp } = &mut **tls;
                // An earlier half may have left bytes behind.
                let unflushed = stream.get_ref().1.wants_write();
                let (read, write) = tokio::io::split(stream);
                (ReadHalf::Tls(read), WriteHalf::Tls { write, tcp: &tcp.0, unflushed })
            }
        }
    }

    /// Returns the plaintext stream and the underlying TCP connection.
    #[must_use]
    pub fn into_parts(self) -> (Box<dyn Duplex>, Arc<TcpStream>) {
        match self {
            Self::Plain(tcp) => {
                let tcp = SharedTcp::new(tcp);
                (Box::new(tcp.clone()), tcp.0)
            }
            Self::Tls(tls) => (Box::new(tls.stream), tls.tcp.0),
        }
    }
}

pub enum ReadHalf<'s> {
    Plain(tcp::ReadHalf<'s>),
    Tls(tokio::io::ReadHalf<&'s mut TlsStream<SharedTcp>>),
}

impl ReadHalf<'_> {
    /// Appends up to `bytes_max()` received bytes to the buffer `into`. On a plain connection, `bytes_max` is called only once
    /// data is available. While the read is pending, the buffer's memory is freed if it is empty.
    pub fn poll_read_into(
        &mut self,
        cx: &mut Context<'_>,
        into: &mut BytesMut,
        bytes_max: &impl Fn() -> usize,
    ) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(read) => {
                let ready = read.as_ref().poll_read_ready(cx);
                if ready.is_pending() && into.is_empty() {
                    *into = BytesMut::new();
                }
                ready!(ready)?;
                let bytes_max = bytes_max();
                into.reserve(bytes_max);
                poll_read_buf(Pin::new(read), cx, &mut (&mut *into).limit(bytes_max))
            }
            Self::Tls(read) => {
                let mut record = [MaybeUninit::uninit(); RECORD_BYTES_MAX];
                let mut record = ReadBuf::uninit(&mut record[..bytes_max().min(RECORD_BYTES_MAX)]);
                let ready = poll_read_record(Pin::new(read), cx, &mut record);
                if ready.is_pending() && into.is_empty() {
                    *into = BytesMut::new();
                }
                ready!(ready)?;
                into.extend_from_slice(record.filled());
                Poll::Ready(Ok(record.filled().len()))
            }
        }
    }
}

/// Reads from a TLS stream, treating EOF without a `close_notify` as a clean close, because some servers never send one. The
/// application protocol detects truncated data.
pub fn poll_read_record(
    from: Pin<&mut (impl AsyncRead + ?Sized)>,
    cx: &mut Context<'_>,
    into: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    match ready!(from.poll_read(cx, into)) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
        read => Poll::Ready(read),
    }
}

pub enum WriteHalf<'s> {
    Plain(tcp::WriteHalf<'s>),
    Tls { write: tokio::io::WriteHalf<&'s mut TlsStream<SharedTcp>>, tcp: &'s TcpStream, unflushed: bool },
}

impl WriteHalf<'_> {
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(write) => write.as_ref(),
            Self::Tls { tcp, .. } => tcp,
        }
    }

    /// Returns whether written bytes may still be buffered, so that a flush is needed to send them.
    pub const fn is_unflushed(&self) -> bool {
        matches!(self, Self::Tls { unflushed: true, .. })
    }
}

impl AsyncWrite for WriteHalf<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_write(cx, bytes),
            Self::Tls { write, unflushed, .. } => {
                *unflushed = true;
                Pin::new(write).poll_write(cx, bytes)
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_flush(cx),
            Self::Tls { write, unflushed, .. } => {
                ready!(Pin::new(write).poll_flush(cx))?;
                *unflushed = false;
                Poll::Ready(Ok(()))
            }
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(write) => Pin::new(write).poll_shutdown(cx),
            Self::Tls { write, .. } => Pin::new(write).poll_shutdown(cx),
        }
    }
}

/// The TCP connection underlying a TLS stream, shared so that other code can check it for errors and set socket options.
#[derive(Clone, Debug)]
pub struct SharedTcp(Arc<TcpStream>);

impl SharedTcp {
    pub(super) fn new(tcp: TcpStream) -> Self {
        Self(Arc::new(tcp))
    }

    fn poll_try_write(
        &self,
        cx: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(cx))?;
            match write(&self.0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl AsyncRead for SharedTcp {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(self.0.poll_read_ready(cx))?;
            match self.0.try_read(into.initialize_unfilled()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => {
                    into.advance(read?);
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }
}

impl AsyncWrite for SharedTcp {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_try_write(cx, |tcp| tcp.try_write(bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_try_write(cx, |tcp| tcp.try_write_vectored(pieces))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&*self.0).shutdown(Shutdown::Write))
    }
}
