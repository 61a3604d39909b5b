//! Blocks writes on a server older than 6.2, whose `CLIENT PAUSE` can only pause all commands.
//!
//! Raising `min-replicas-to-write` makes such a server reject writes while it still responds to the sidecar. That setting never
//! expires, so a guard process watches over it. If the sidecar exits or takes too long, the guard restores the settings and,
//! if that is safe, rewrites the server's config file, using a connection that was authenticated in advance.

use std::{
    io,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use segue_base::{net, tls::keys::client_files};
use segue_config::StoreAddress;
use segue_store::{driver::ConnectOptions, finding::Occasion};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    process::{Child, Command},
};

use super::{
    super::connection::{Connection, StoreError},
    settings::{LAG, REPLICAS, SettingsError, TemporarySettings, set_temporarily},
};
use crate::files::config_rewrite;

/// The reply to a successful `AUTH`.
const OK: &[u8] = b"+OK\r\n";
/// Maximum number of bytes of an unexpected reply to include in an error.
const ANSWER_BYTES_MAX: usize = 512;

/// What a switchover needs in order to change a server's settings and files.
pub struct Tools {
    /// Holds the original settings of a server older than 6.2 while its writes are blocked.
    pub settings: TemporarySettings,
    /// The path of the `segue` binary, which runs the guard process. Without it, writes are never blocked this way.
    pub program: Option<PathBuf>,
    pub occasion: Occasion,
    /// Whether the operator vouches that `CONFIG REWRITE` is safe.
    pub forces_rewrite: bool,
    /// The servers whose roles somebody else will save on their hosts, so that failing to do so here is not worth a warning.
    pub saved_by_caller: Vec<StoreAddress>,
}

/// A handle to a server that has been configured to reject writes. If it is dropped, a guard process restores the settings.
pub struct WriteBlock {
    guard: Child,
}

impl WriteBlock {
    /// Makes a server reject writes for at most `time_max`. Returns `None` if there is no binary to run the guard process.
    pub async fn begin(
        tools: &Tools,
        store: &mut Connection,
        options: &ConnectOptions,
        time_max: Duration,
    ) -> Result<Option<Self>, SettingsError> {
        let Some(program) = &tools.program else { return Ok(None) };
        let old = tools.settings.save(store, &[REPLICAS, LAG]).await?;
        let restored = old.iter().map(|(name, value)| format!("CONFIG SET {name} {value}\r\n"));
        // The server, or a Sentinel, may write its config file meanwhile.
        let may_rewrite = config_rewrite::check(store, None).await.is_ok();
        let restore: String = restored.chain(may_rewrite.then(|| "CONFIG REWRITE\r\n".to_owned())).collect();
        let begun = async {
            let guard = start_guard(program, options, time_max, &restore).await?;
            let mut block = redis::pipe();
            block.add_command(set_temporarily(LAG)).ignore().add_command(set_temporarily(REPLICAS)).ignore();
            store.ask_all::<()>(&block).await?;
            Ok(Some(Self { guard }))
        };
        let begun = begun.await;
        if begun.is_err() {
            tools.settings.restore(store).await?;
        }
        begun
    }

    /// Restores the server's settings, and kills the guard process before it can act.
    pub async fn end(mut self, tools: &Tools, store: &mut Connection) -> Result<(), SettingsError> {
        tools.settings.restore(store).await?;
        self.guard.kill().await.map_err(Into::into)
    }
}

/// Starts the guard process with a connection to the server as its stdout. The guard sends `restore` on that connection when its
/// stdin closes or `time_max` expires. With TLS, it performs the handshake itself and relays the login.
pub(super) async fn start_guard(
    program: &Path,
    options: &ConnectOptions,
    time_max: Duration,
    restore: &str,
) -> Result<Child, SettingsError> {
    let mut tcp = net::dial_with(&options.address.to_string(), options.mark, options.limit).await?;
    if options.keys.is_none() && options.credentials.is_some() {
        let (mut answers, mut requests) = tcp.split();
        log_in(options, &mut requests, &mut answers).await?;
    }
    let tcp = tcp.into_std()?;
    tcp.set_nonblocking(false)?;
    let mut command = Command::new(program);
    command.arg("send-later").arg(time_max.as_millis().to_string()).arg(restore);
    command.stdin(Stdio::piped()).stdout(std::os::fd::OwnedFd::from(tcp)).stderr(Stdio::null());
    // A signal to the sidecar's group must not end the guard too.
    command.process_group(0);
    let Some(keys) = &options.keys else { return Ok(command.spawn()?) };
    let files = client_files(keys);
    command.arg("--tls-host").arg(options.address.host());
    command
        .arg("--certificate")
        .arg(&files.certificate)
        .arg("--key")
        .arg(&files.key)
        .arg("--ca")
        .arg(&files.ca);
    if keys.options().verify_name {
        command.arg("--verify-name");
    }
    let mut guard = command.stderr(Stdio::piped()).spawn()?;
    if let (Some(requests), Some(answers)) = (&mut guard.stdin, &mut guard.stderr) {
        log_in(options, requests, answers).await?;
    }
    Ok(guard)
}

/// Authenticates a connection that the guard process will use. Without credentials, it sends `PING` to verify that the connection
/// works.
async fn log_in(
    options: &ConnectOptions,
    requests: &mut (impl AsyncWrite + Unpin),
    answers: &mut (impl AsyncRead + Unpin),
) -> Result<(), SettingsError> {
    let login = match &options.credentials {
        Some(login) => redis::cmd("AUTH").arg(&login.username).arg(login.password.reveal()).take(),
        None => redis::cmd("PING"),
    };
    requests.write_all(&login.get_packed_command()).await?;
    let mut answer = [0; ANSWER_BYTES_MAX];
    let length = tokio::time::timeout(options.limit, answers.read(&mut answer))
        .await
        .map_err(|_| StoreError::TimedOut(options.limit))??;
    let answer = answer.get(..length).unwrap_or_default();
    let is_accepted = if options.credentials.is_some() { answer == OK } else { answer.starts_with(b"+") };
    if is_accepted {
        return Ok(());
    }
    // A server that doesn't know the command repeats the password.
    let why = match answer {
        [b'-', ..] | [] => "the server refuses the login of another connection".into(),
        _ => String::from_utf8_lossy(answer),
    };
    Err(io::Error::other(why.trim()).into())
}
