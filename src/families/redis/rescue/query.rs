//! Queries the running server.

use std::{
    io,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use segue_config::Credentials;
use segue_container::{Access, Environment, Given};
use segue_family_redis::{
    connection::{Connection, StoreError},
    fit::LoadingBar,
    info::Info,
};
use segue_hosts::process::Process;
use segue_ops::{Progress, init::tls};
use segue_store::driver::ConnectOptions;
use serde::{Deserialize, Serialize};

use crate::{block_on, subject::Subject, trial::Loaded};

const POLL_PERIOD: Duration = Duration::from_millis(20);
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The time after which a process that can't be queried counts as running. One that crashes on its files exits sooner, or reports that
/// it is loading.
pub(crate) const SETTLE_TIME: Duration = Duration::from_secs(5);

/// What a running server has reported once it had loaded its data.
#[derive(Serialize, Deserialize)]
pub(crate) enum Answer {
    State(ServerState),
    /// It can't be queried, for this reason.
    None(String),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ServerState {
    pub loaded: Loaded,
    pub is_master: bool,
    pub has_evicted: bool,
    /// Whether its last write to the append-only file has succeeded, if it has one.
    pub can_append: Option<bool>,
}

pub(crate) struct Client<'a> {
    subject: &'a Subject,
    access: Option<Access>,
    process: Process,
}

impl Answer {
    pub const fn keys(&self) -> Option<u64> {
        match self {
            Self::State(state) => Some(state.loaded.keys),
            Self::None(_) => None,
        }
    }

    /// Returns the warning for a server that can't be queried.
    pub fn warning(&self) -> Option<String> {
        match self {
            Self::State(_) => None,
            Self::None(why) => Some(format!("Segue can't query the server, so check it yourself: {why}")),
        }
    }

    fn of(info: &Info) -> Self {
        Self::State(ServerState {
            loaded: Loaded::of(info),
            is_master: info.is_master(),
            has_evicted: info.number("evicted_keys") > 0,
            can_append: info.is_set("aof_enabled").then(|| info.get("aof_last_write_status") == Some("ok")),
        })
    }
}

impl<'a> Client<'a> {
    pub fn of(subject: &'a Subject, process: Process, environment: Environment<'_>) -> Self {
        Self { subject, access: subject.command.access(Given::default(), environment).ok(), process }
    }

    /// Returns `None` if the process exits first.
    pub fn await_loaded(&self, progress: &Progress) -> Result<Option<Answer>> {
        let mut bar = LoadingBar::new(progress);
        let mut answered_at = Instant::now();
        while self.process.runs() {
            match block_on(async { Ok(self.connect().await) })? {
                Ok((_, info)) if !info.is_set("loading") => return Ok(Some(Answer::of(&info))),
                Ok((_, info)) => {
                    bar.show(&info);
                    answered_at = Instant::now();
                }
                Err(error) if answered_at.elapsed() > SETTLE_TIME => {
                    let hint = if error.is_refused_login() {
                        "; SEGUE_USER and SEGUE_PASSWORD supply a login"
                    } else {
                        ""
                    };
                    return Ok(Some(Answer::None(format!("{error}{hint}"))));
                }
                Err(_) => {}
            }
            thread::sleep(POLL_PERIOD);
        }
        Ok(None)
    }

    /// Has the server save a snapshot in the background, and returns whether that has succeeded.
    pub fn save(&self) -> Result<bool> {
        block_on(async {
            let (mut connection, _) = self.connect().await?;
            await_idle(&mut connection).await?;
            let command = self.subject.files.config.command("BGSAVE");
            connection.ask::<()>(redis::Cmd::new().arg(command)).await?;
            Ok(!await_idle(&mut connection).await?.has_failed_save())
        })
    }

    /// Connects with the first login that the server accepts.
    async fn connect(&self) -> Result<(Connection, Info), StoreError> {
        for login in self.access.iter().flat_map(|access| &access.logins) {
            match self.connect_as(Some(login.clone())).await {
                Err(error) if error.is_refused_login() => {}
                connected => return connected,
            }
        }
        self.connect_as(None).await
    }

    async fn connect_as(&self, credentials: Option<Credentials>) -> Result<(Connection, Info), StoreError> {
        let not_listening =
            || io::Error::new(io::ErrorKind::NotConnected, "it doesn't listen at the port in its options");
        let access = self.access.as_ref().ok_or_else(not_listening)?;
        let mut options = ConnectOptions {
            address: access.address.clone(),
            credentials,
            keys: access.tls.as_ref().and_then(|(files, _)| tls::keys(&files.client).ok()),
            mark: None,
            limit: ANSWER_TIME_MAX,
            bytes_max: None,
        };
        let mut connection = if let Some(socket) = self.socket() {
            Connection::open_socket(&socket, &options).await?
        } else {
            // Another server may have the same port at another address.
            let own = self.process.addresses().into_iter().find(|own| own.port() == access.address.port());
            options.address = own.ok_or_else(not_listening)?.into();
            Connection::open(&options).await?
        };
        let info = connection.info().await?;
        Ok((connection, info))
    }

    /// Returns the server's Unix socket. That of a container may be outside its volumes.
    fn socket(&self) -> Option<PathBuf> {
        let socket = self.subject.dir.join(self.subject.command.text("unixsocket")?);
        let root = self.subject.container().map(|_| format!("/proc/{}/root", self.process.pid));
        Some(Path::new(root.as_deref().unwrap_or("/")).join(socket.strip_prefix("/").ok()?))
    }
}

/// Waits until the server has no child that writes its files.
async fn await_idle(connection: &mut Connection) -> Result<Info> {
    loop {
        let info = connection.info().await?;
        if !["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "loading"]
            .iter()
            .any(|field| info.is_set(field))
        {
            return Ok(info);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}
