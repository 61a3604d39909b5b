//! Connects both ends of a link, using TLS where the route requires it.

use std::{io, sync::Arc, time::Duration};

use segue_base::tls::{Keys, Stream, TlsError, handshake};
use segue_core::Side;
use tokio::{
    net::TcpStream,
    time::{Instant, sleep},
};

use super::route::Route;
use crate::context::RelayContext;

/// Delay before redialing a listener that refused the connection.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);

/// Why a link's two ends could not be connected.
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
    /// Returns the streams to the dialer and to the server. The dialer is authenticated first, so that an unauthorized client
    /// can't use up a server connection.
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
        let handshake_timeout = context.config().limits.tls_handshake_timeout;
        let dialer = if self.dialer_tls {
            let accepted = async {
                let keys = self.keys(context, Side::Dialer).await?;
                handshake::accept(&keys, dialer, handshake_timeout).await
            };
            // Boxed, like the other handshake, so that a plain connection needs no room for it.
            Box::pin(accepted).await.map_err(|error| ConnectError::Tls(Side::Dialer, error))?
        } else {
            Stream::Plain(dialer)
        };
        Ok([dialer, self.connect_listener(context).await?])
    }

    /// Connects to the server, with TLS if required, and returns the stream.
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
                let keys = self.keys(context, Side::Listener).await?;
                handshake::connect(&keys, &self.host, listener, handshake_timeout).await
            };
            match Box::pin(connected).await {
                Err(TlsError::Io(error)) => return Err(error.into()),
                connected => connected.map_err(|error| ConnectError::Tls(Side::Listener, error))?,
            }
        } else {
            Stream::Plain(listener)
        })
    }

    /// Returns the keys that are shown to one side. In place of a server, they are that server's.
    async fn keys(&self, context: &RelayContext, side: Side) -> Result<Arc<Keys>, TlsError> {
        let entrance =
            self.entrance.as_ref().filter(|entrance| side == Side::Dialer || entrance.second_port.is_some());
        match entrance.and_then(|entrance| entrance.keys.clone()) {
            Some(keys) => Ok(keys),
            None => context.tls.keys().await.ok_or(TlsError::NoKeys),
        }
    }

    /// Dials the listener, retrying for up to `time_max` while the connection is refused.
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
