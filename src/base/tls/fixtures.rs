//! Keys and connections for tests. The relay's tests include this file too.

use std::time::Duration;

use segue_base::tls::{AuthClients, Files, Keys, Stream, TlsOptions, handshake};
use segue_lab::test_ca::Certificate;
use tokio::net::{TcpListener, TcpStream};

pub const LIMIT: Duration = Duration::from_secs(30);

/// Returns both ends of a connection over loopback, the dialer's first.
pub async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let far = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (far, listener.accept().await.unwrap().0)
}

pub fn keys(files: &Certificate, auth_clients: AuthClients, verify_name: bool) -> Keys {
    let Certificate { certificate, key, ca } = files.clone();
    Keys::read(TlsOptions { files: Files { certificate, key, ca }, auth_clients, verify_name }).unwrap()
}

/// Returns both ends of a TLS connection, the dialer's first.
pub async fn linked(keys: &Keys) -> (Stream, Stream) {
    let (far, near) = pair().await;
    let (dialled, accepted) =
        tokio::join!(handshake::connect(keys, "127.0.0.1", far, LIMIT), handshake::accept(keys, near, LIMIT));
    (dialled.unwrap(), accepted.unwrap())
}
