//! `segue send-later`: a guard process that restores a server's settings if the sidecar dies during a switchover.

use std::{
    io::{self, Read, Write},
    net,
    os::fd::AsFd,
    thread,
    time::Duration,
};

use segue_base::tls::{AuthClients, Duplex, Files, Keys, TlsOptions, handshake};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::timeout,
};

use crate::cli::{Failure, SendLaterArgs};

/// Timeout for the TLS handshake with the server, and for draining its final replies.
const STORE_TIME_MAX: Duration = Duration::from_secs(5);
/// Read buffer size. It is large enough for a login request or its reply.
const READ_BYTES: usize = 4096;

/// Writes `args.text`, the commands that restore a server's settings, to stdout as soon as stdin closes, SIGTERM arrives or the
/// timeout expires.
///
/// Stdout is a socket connected to the server. With TLS, this process performs the handshake, so the sidecar has to relay its
/// login through this process.
///
/// # Errors
/// Fails if stdout is closed or the server rejects the TLS handshake.
pub async fn run(args: &SendLaterArgs) -> Result<(), Failure> {
    let (sender, mut input) = mpsc::channel(1);
    thread::spawn(move || {
        let mut part = [0; READ_BYTES];
        while let Ok(length @ 1..) = io::stdin().lock().read(&mut part) {
            if sender.blocking_send(part.get(..length).unwrap_or_default().to_vec()).is_err() {
                return;
            }
        }
    });
    let mut terminate = signal(SignalKind::terminate()).map_err(Failure::failed)?;
    let mut store = match &args.tls_host {
        Some(host) => Some(connect(host, args).await?),
        None => None,
    };
    tokio::select! {
        () = forward(&mut input, store.as_mut()) => {}
        _ = terminate.recv() => {}
        () = tokio::time::sleep(Duration::from_millis(args.time_ms)) => {}
    }
    let Some(mut store) = store else {
        let mut output = io::stdout().lock();
        return output.write_all(args.text.as_bytes()).and_then(|()| output.flush()).map_err(Failure::failed);
    };
    store.write_all(args.text.as_bytes()).await.map_err(Failure::failed)?;
    store.shutdown().await.map_err(Failure::failed)?;
    // A connection that ends with unread answers is reset, perhaps before the server has read everything.
    let _read = timeout(STORE_TIME_MAX, tokio::io::copy(&mut store, &mut tokio::io::sink())).await;
    Ok(())
}

/// Performs the TLS handshake on the socket inherited as stdout.
async fn connect(host: &str, args: &SendLaterArgs) -> Result<Box<dyn Duplex>, Failure> {
    let (Some(certificate), Some(key), Some(ca)) = (&args.certificate, &args.key, &args.ca) else {
        return Err(Failure::failed("--tls-host needs --certificate, --key and --ca"));
    };
    let files = Files { certificate: certificate.clone(), key: key.clone(), ca: ca.clone() };
    let options = TlsOptions { files, auth_clients: AuthClients::Yes, verify_name: args.verify_name };
    let keys = Keys::read(options).map_err(Failure::failed)?;
    let socket = || {
        let socket = net::TcpStream::from(io::stdout().as_fd().try_clone_to_owned()?);
        socket.set_nonblocking(true)?;
        TcpStream::from_std(socket)
    };
    let socket = socket().map_err(Failure::failed)?;
    let store = handshake::connect(&keys, host, socket, STORE_TIME_MAX).await.map_err(Failure::failed)?;
    Ok(store.into_parts().0)
}

/// Relays requests from `input` to the server and writes its replies to stderr, until `input` closes.
async fn forward(input: &mut mpsc::Receiver<Vec<u8>>, mut store: Option<&mut Box<dyn Duplex>>) {
    while let Some(request) = input.recv().await {
        let Some(store) = &mut store else { continue };
        let mut answer = [0; READ_BYTES];
        if store.write_all(&request).await.is_ok()
            && store.flush().await.is_ok()
            && let Ok(length) = store.read(&mut answer).await
        {
            let _may_be_closed = io::stderr().write_all(answer.get(..length).unwrap_or_default());
        }
    }
}
