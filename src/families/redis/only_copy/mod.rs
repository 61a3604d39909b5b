//! Proves that the files of a master that restarts in place have every acknowledged write, before it is stopped.
//!
//! What a signal saves depends on settings that may be unreadable, and a hook or a supervisor may kill the server halfway. The copy
//! is therefore made in one of two ways, during both of which no write can be acknowledged:
//!
//! * Segue [pauses](pause) the writes and has the server save. It then doesn't matter how the server is stopped, and a failure has no
//!   effect.
//! * `SHUTDOWN` saves and exits in one command, and leaves the server running if it can't save. By then, however, the server has
//!   notified systemd that it is stopping, which can't be revoked. A supervisor would start the server again, so only the built-in
//!   stop uses this, and only where a pause is impossible or would cost a second save for nothing.
//!
//! The files are then [kept] until the server's keys have [arrived](arrival).

pub mod arrival;
pub mod kept;
mod pause;
mod tandem;

use std::{io::ErrorKind, time::Duration};

use segue_core::Verdict;
use segue_redis::releases;
use segue_store::{
    driver::ConnectOptions,
    upkeep::{Adapter, Restart},
};

use crate::{
    connection::{Connection, StoreError},
    files::ConfigFiles,
    info::Info,
    server::{
        permissions::{self, Missing},
        replay::{self, DefaultUser, Rights},
    },
};
pub use pause::Pause;

/// Why a server can't be stopped without risking its data. Each message ends with a remedy.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "the server can't be queried ({0}), and may hold writes that it hasn't saved: let it answer, or stop it yourself"
    )]
    Silent(#[from] StoreError),
    #[error(
        "the server can't be made to save every write before it stops, because Segue lacks {missing}: {remedy}"
    )]
    Denied { missing: String, remedy: String },
    #[error(
        "a rollback couldn't make the server save before it stops, because Segue lacks {missing}: {remedy}"
    )]
    OneWay { missing: String, remedy: String },
    #[error(
        "the server can't write its append-only file, and would lose the writes that it holds back: see its log, and make room"
    )]
    LogFails,
    #[error(
        "appendonly is off, but on in the server's config file, so its next start would load an outdated or empty append-only \
         file: correct one of the two"
    )]
    LoadsOtherFile,
    #[error(
        "the server's files may have to be converted, and the hook set_aside may instead leave it with none: use the unchanged \
         set-aside.sh from segue sample, or replace that hook with [upgrade.host]"
    )]
    FilesMoved,
    #[error(
        "the hook set_aside can't omit the content whose loss was accepted: replace it with [upgrade.host]"
    )]
    HookCannotOmit,
}

/// How a server's files get every write.
pub enum Method {
    Shutdown(Shutdown),
    /// The server is then stopped with this command, or else with a signal.
    Pause(Pause, Option<Shutdown>),
}

pub struct Shutdown {
    command: String,
    pub saves_snapshot: bool,
    pub follows: Follows,
    /// Whether the server must not wait for its replicas. Asking for their offsets would move them past its snapshot.
    is_immediate: bool,
}

/// What precedes a [`Shutdown`].
pub enum Follows {
    Writes,
    /// A pause, during which the append-only file has been completed.
    Pause,
    /// A pause, during which the server has saved. It may have expired if this process was frozen.
    Snapshot,
}

impl Shutdown {
    /// Returns once the server has closed the connection, which it does by exiting.
    pub async fn run(&self, options: &ConnectOptions) -> Result<(), StoreError> {
        let mut shutdown = redis::pipe();
        shutdown
            .cmd(&self.command)
            .arg(if self.saves_snapshot { "SAVE" } else { "NOSAVE" })
            .arg(self.is_immediate.then_some("NOW"));
        let answer = Connection::open(options).await?.ask_all_within::<()>(&shutdown, Duration::MAX).await;
        match answer.map_err(StoreError::first_reply) {
            Err(StoreError::Redis(error)) if error.code().is_none() => Ok(()),
            answer => answer,
        }
    }
}

/// A running server that is to be stopped.
pub struct OnlyCopy<'a> {
    options: &'a ConnectOptions,
    info: Info,
    /// Its config files, if they can be read.
    files: Option<&'a ConfigFiles>,
}

impl<'a> OnlyCopy<'a> {
    /// Returns `None` if nothing listens at the server's address.
    pub async fn observe(
        options: &'a ConnectOptions,
        files: Option<&'a ConfigFiles>,
    ) -> Result<Option<Self>, Refusal> {
        match Connection::open(options).await {
            Err(error) if is_down(&error) => Ok(None),
            opened => Ok(Some(Self { options, info: opened?.info().await?, files })),
        }
    }

    pub const fn info(&self) -> &Info {
        &self.info
    }

    /// Chooses how the built-in stop proceeds. With `converts_log`, the append-only files are known to be convertible.
    pub async fn method(
        &self,
        restart: &Restart<'_>,
        converts_log: bool,
        has_unit: bool,
    ) -> Result<Method, Refusal> {
        let saves_snapshot = needs_snapshot(&self.info, self.files, restart, converts_log)?;
        let command = self.command("SHUTDOWN");
        let no_shutdown = permissions::missing_to_shut_down(self.options, &command).await?;
        let shutdown = Shutdown { command, saves_snapshot, follows: Follows::Writes, is_immediate: false };
        // A pause of all clients would hold up `SHUTDOWN` too, and after a signal, a server with save points saves again.
        let is_partial = self.info.can_pause_writes_only();
        let may_mislead_systemd = has_unit && saves_snapshot && self.info.is_since(6, 0);
        if no_shutdown.is_none() && (self.info.is_set("loading") || !is_partial && !may_mislead_systemd) {
            return Ok(Method::Shutdown(shutdown));
        }
        let pause = self.pause_for(saves_snapshot, restart).await;
        match (pause.missing(self.options).await?.is_empty(), no_shutdown) {
            (true, None) if is_partial => {
                let follows = if saves_snapshot { Follows::Snapshot } else { Follows::Pause };
                let is_immediate = saves_snapshot && self.info.is_since(7, 0);
                let exit = Shutdown { saves_snapshot: false, follows, is_immediate, ..shutdown };
                Ok(Method::Pause(pause, Some(exit)))
            }
            (true, _) => Ok(Method::Pause(pause, None)),
            (false, None) => Ok(Method::Shutdown(shutdown)),
            (false, Some(no_shutdown)) => Err(self.denied(&[no_shutdown])),
        }
    }

    /// Prepares the pause during which a hook can stop the server.
    pub async fn pause(&self, restart: &Restart<'_>) -> Result<Pause, Refusal> {
        let pause = self.pause_for(needs_snapshot(&self.info, self.files, restart, false)?, restart).await;
        let missing = pause.missing(self.options).await?;
        if missing.is_empty() { Ok(pause) } else { Err(self.denied(&missing)) }
    }

    /// Fails if the pause for the way back from `restart.to` would lack a command that this stop can do without.
    pub async fn check_pause_of_rollback(&self, restart: &Restart<'_>) -> Result<(), Refusal> {
        let Some((own, next)) = self.info.release().zip(restart.to) else { return Ok(()) };
        let returns_on_log =
            self.info.is_set("aof_enabled") && releases::verdict(next, &own) == Verdict::Same;
        // An older release saves in the foreground, as this one does.
        let pauses_writes_only = releases::level(next).is_some_and(|level| level.number() >= (6, 2, 0));
        if returns_on_log || !pauses_writes_only {
            return Ok(());
        }
        let missing = permissions::missing_to_run(self.options, &[&[&self.command("BGSAVE")]]).await?;
        if missing.is_empty() {
            return Ok(());
        }
        Err(Refusal::OneWay {
            missing: permissions::listed(&missing),
            remedy: permissions::remedy(self.options, &missing),
        })
    }

    /// Like [`Self::check_pause_of_rollback`] for the built-in stop, which can also have `SHUTDOWN` save.
    pub async fn check_stop_of_rollback(&self, restart: &Restart<'_>) -> Result<(), Refusal> {
        match permissions::missing_to_shut_down(self.options, &self.command("SHUTDOWN")).await? {
            Some(_) => self.check_pause_of_rollback(restart).await,
            None => Ok(()),
        }
    }

    async fn pause_for(&self, saves_snapshot: bool, restart: &Restart<'_>) -> Pause {
        // A hook may leave the append-only files as they are, so the server has to rid them of transactions itself.
        let rewrites_log = restart.adapter != Adapter::BuiltIn
            && restart.to.is_some_and(|to| replay::is_affected(&self.info, to))
            && DefaultUser::of_server(self.options, &self.info)
                .await
                .is_none_or(|user| user.rights != Rights::All);
        Pause::new(&self.info, saves_snapshot, rewrites_log, |name| self.command(name))
    }

    fn command(&self, name: &str) -> String {
        let renamed = self.files.map(|files| files.command(name));
        renamed.map_or_else(|| name.to_owned(), |word| String::from_utf8_lossy(&word).into_owned())
    }

    fn denied(&self, missing: &[Missing]) -> Refusal {
        Refusal::Denied {
            missing: permissions::listed(missing),
            remedy: permissions::remedy(self.options, missing),
        }
    }
}

fn is_down(error: &StoreError) -> bool {
    matches!(error, StoreError::Dial(error) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Decides whether the next start needs a snapshot, or can do with the append-only files.
fn needs_snapshot(
    info: &Info,
    files: Option<&ConfigFiles>,
    restart: &Restart<'_>,
    converts_log: bool,
) -> Result<bool, Refusal> {
    // A server that is loading has acknowledged nothing yet, and doesn't report its append-only file.
    if info.is_set("loading") {
        return Ok(true);
    }
    let appends = info.is_set("aof_enabled");
    if appends && info.get("aof_last_write_status") != Some("ok") {
        return Err(Refusal::LogFails);
    }
    let is_readable = match (info.release(), restart.to) {
        (Some(writer), Some(reader)) => releases::verdict(&writer, reader) == Verdict::Same,
        (None, Some(_)) => false,
        (_, None) => true,
    };
    match restart.adapter {
        Adapter::BuiltIn => return Ok(!(appends && (is_readable || converts_log))),
        _ if is_readable => {}
        _ if restart.accepts_losses => return Err(Refusal::HookCannotOmit),
        // By setting `restart_master_within`, the operator has vouched for what that hook does with a snapshot.
        Adapter::OtherHook if appends => return Err(Refusal::FilesMoved),
        Adapter::OtherHook | Adapter::SampleHook => {}
    }
    let will_append = files.is_some_and(|files| files.is_on("appendonly"));
    if will_append && !appends {
        return Err(Refusal::LoadsOtherFile);
    }
    Ok(!(will_append && is_readable))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Adapter::*, *};

    const APPENDS: &str = "aof_enabled:1\naof_last_write_status:ok\n";

    /// Judges the restart of a Redis 8.0 with the given `INFO` fields and config file.
    fn judge(fields: &str, config: &str, to: &str, adapter: Adapter) -> Result<bool, Refusal> {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("redis.conf"), config).unwrap();
        let files = ConfigFiles::read("redis.conf".as_ref(), dir.path()).unwrap();
        let to = to.parse().unwrap();
        let restart = Restart { to: Some(&to), adapter, accepts_losses: false, is_waived: false };
        needs_snapshot(&format!("redis_version:8.0.6\n{fields}").into(), Some(&files), &restart, false)
    }

    #[test]
    fn only_an_append_only_file_that_the_next_start_loads_spares_the_snapshot() {
        assert!(!judge(APPENDS, "", "redis-8.2", BuiltIn).unwrap());
        assert!(!judge(APPENDS, "appendonly yes", "redis-8.2", OtherHook).unwrap());
        assert!(judge("", "", "redis-8.2", BuiltIn).unwrap());
        assert!(judge(APPENDS, "", "redis-7.0", BuiltIn).unwrap());
        assert!(judge(APPENDS, "", "redis-8.2", OtherHook).unwrap(), "nothing saves the setting");
        assert!(judge(APPENDS, "appendonly yes", "redis-7.0", SampleHook).unwrap());
    }

    #[test]
    fn files_that_would_lack_writes_or_be_ignored_are_refused() {
        let failing = "aof_enabled:1\naof_last_write_status:err\n";
        assert!(matches!(judge(failing, "", "redis-8.2", BuiltIn), Err(Refusal::LogFails)));
        assert!(matches!(judge("", "appendonly yes", "redis-8.2", OtherHook), Err(Refusal::LoadsOtherFile)));
        assert!(matches!(judge(APPENDS, "appendonly yes", "redis-7.0", OtherHook), Err(Refusal::FilesMoved)));
    }
}
