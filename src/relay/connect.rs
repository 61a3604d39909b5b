//! Connects both ends of a link, with TLS where the route says so.

use std::{io, time::Duration};

use segue_base::{
    net,
    tls::{Stream, TlsError, handshake},
};
use segue_core::Side;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep},
};

use super::{context::RelayContext, route::Route};

/// Pause before a listener that was not there is dialed again.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// Errors that keep a link's ends from being connected.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Dial(#[from] io::Error),
    #[error("{0}: {1}")]
    Tls(Side, TlsError),
    #[error("the sidecar is stopping")]
    Stopped,
}

impl Route {
    /// Returns the streams to the dialer and to the server. Authenticates the dialer before it connects to the server, so
    /// that a stranger costs no server a connection.
    ///
    /// # Errors
    /// The server can't be reached, a TLS handshake fails, or the relay is stopping.
    pub async fn connect(
        &self,
        context: &RelayContext,
        dialer: TcpStream,
    ) -> Result<[Stream; 2], ConnectError> {
        tokio::select! {
            connected = self.connect_both(context, dialer) => connected,
            () = context.stop.cancelled() => Err(ConnectError::Stopped),
        }
    }

    async fn connect_both(
        &self,
        context: &RelayContext,
        dialer: TcpStream,
    ) -> Result<[Stream; 2], ConnectError> {
        net::prepare_accepted(&dialer)?;
        let handshake_timeout = context.config().limits.tls_handshake_timeout;
        let dialer = if self.dialer_tls {
            let accepted = async {
                let keys = context.tls.keys().await.ok_or(TlsError::NoKeys)?;
                handshake::accept(&keys, dialer, handshake_timeout).await
            };
            accepted.await.map_err(|error| ConnectError::Tls(Side::Dialer, error))?
        } else {
            Stream::Plain(dialer)
        };
        Ok([dialer, self.connect_listener(context).await?])
    }

    /// Returns the stream to the server.
    ///
    /// # Errors
    /// The server can't be reached, or the TLS handshake fails.
    pub async fn connect_listener(&self, context: &RelayContext) -> Result<Stream, ConnectError> {
        let (dial_timeout, handshake_timeout) = {
            let limits = &context.config().limits;
            (limits.dial_timeout, limits.tls_handshake_timeout)
        };
        let listener = if context.protocol().waits_for_listener() {
            self.dial_until_there(dial_timeout).await?
        } else {
            self.dial(dial_timeout).await?
        };
        Ok(if self.listener_tls {
            let connected = async {
                let keys = context.tls.keys().await.ok_or(TlsError::NoKeys)?;
                handshake::connect(&keys, &self.host, listener, handshake_timeout).await
            };
            match connected.await {
                Err(TlsError::Io(error)) => return Err(error.into()),
                connected => connected.map_err(|error| ConnectError::Tls(Side::Listener, error))?,
            }
        } else {
            Stream::Plain(listener)
        })
    }

    /// Dials the listener, again and again while its host refuses.
    async fn dial_until_there(&self, time_max: Duration) -> io::Result<TcpStream> {
        let last_begin = Instant::now() + time_max;
        loop {
            match self.dial(time_max).await {
                Err(error)
                    if error.kind() == io::ErrorKind::ConnectionRefused && Instant::now() < last_begin =>
                {
                    sleep(REFUSED_PAUSE).await;
                }
                dialed => return dialed,
            }
        }
    }
}
