//! TLS handshakes with a timeout.

use std::{io, sync::Arc, time::Duration};

use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, TlsStream,
    rustls::{ClientConfig, Error, pki_types::ServerName},
};

use super::{
    Keys, Stream, TlsError,
    stream::{SharedTcp, Tls},
};

/// Performs the server side of a handshake.
///
/// # Errors
/// The dialer does not use TLS, its certificate is missing or rejected, the two sides have no parameters in common, or the
/// handshake takes longer than `limit`.
pub async fn accept(keys: &Keys, dialer: TcpStream, limit: Duration) -> Result<Stream, TlsError> {
    let tcp = SharedTcp::new(dialer);
    within(limit, TlsAcceptor::from(keys.server.clone()).accept(tcp.clone()), tcp).await
}

/// Performs the client side of a handshake. `host` is the name or address that was dialled.
///
/// # Errors
/// Same as [`accept`].
pub async fn connect(
    keys: &Keys,
    host: &str,
    listener: TcpStream,
    limit: Duration,
) -> Result<Stream, TlsError> {
    connect_as(&keys.client, host, listener, limit).await
}

/// Performs the client side of a handshake, using a config from [`ClientFiles::read`](super::ClientFiles::read).
///
/// # Errors
/// Same as [`accept`].
pub async fn connect_as(
    client: &Arc<ClientConfig>,
    host: &str,
    listener: TcpStream,
    limit: Duration,
) -> Result<Stream, TlsError> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| Error::General(error.to_string()))?;
    let tcp = SharedTcp::new(listener);
    within(limit, TlsConnector::from(client.clone()).connect(name, tcp.clone()), tcp).await
}

async fn within<S: Into<TlsStream<SharedTcp>>>(
    limit: Duration,
    handshake: impl Future<Output = io::Result<S>>,
    tcp: SharedTcp,
) -> Result<Stream, TlsError> {
    let stream = timeout(limit, handshake).await.map_err(|_| TlsError::TimedOut(limit))??.into();
    Ok(Stream::Tls(Box::new(Tls::new(stream, tcp))))
}
