//! Keeps a server from acknowledging writes from its last save until its exit.
//!
//! The pause is renewed continuously, and expires by itself if Segue dies. From 6.2 on, only writes are paused. An older
//! server can only pause all clients, including Segue, so one transaction both saves and pauses, and
//! the next is always queued behind it. When a pause expires, the server runs every waiting command before it sends any reply, so
//! that next transaction saves whatever has slipped in before it is acknowledged.
//!
//! The stop itself may be among those commands, as with `redis-cli shutdown` in a hook or in `ExecStop=`. That pause is therefore
//! short, and a [`Tandem`] has the renewal run last.

use std::{pin::pin, sync::OnceLock, time::Duration};

use futures_util::future::{Either, select};
use redis::{Cmd, Pipeline};
use segue_store::{driver::ConnectOptions, upkeep::KeyCount};
use tokio::time::{Instant, sleep, timeout};

use super::{arrival, is_down, tandem::Tandem};
use crate::{
    connection::{Connection, StoreError, reply::ReplyKind},
    info::Info,
    server::permissions::{self, Missing},
};

/// How long writes stay paused without a renewal.
const WRITE_PAUSE_TIME: Duration = Duration::from_secs(30);
/// The same for a server before 6.2. It is shorter, because that pause can't be lifted, and delays each command of a stop hook.
const FULL_PAUSE_TIME: Duration = Duration::from_secs(3);
/// How much earlier than its time a pause may have expired, as seen from this process.
const EXPIRY_MARGIN: Duration = Duration::from_millis(500);
/// Interval between renewals, each of which also checks the files.
const RENEWAL_PERIOD: Duration = Duration::from_millis(10);
/// Maximum time by which a server delays a write to its append-only file while the disk is busy, with a margin.
const FLUSH_DELAY_MAX: Duration = Duration::from_millis(2500);
/// How long a server may still run once the command that stops it has finished.
const EXIT_TIME_MAX: Duration = Duration::from_secs(60);

/// Why the files aren't known to have every write.
#[derive(Debug, thiserror::Error)]
pub enum Unproven {
    #[error("the server was not stopped, because it can't be made to save every write: {0}")]
    Refused(#[from] StoreError),
    #[error(
        "the server was not stopped, because it can't write its data files: correct the cause in its log"
    )]
    Unsaved,
    #[error(
        "the pause of writes was interrupted or a save failed, and the server was stopped before it had saved again"
    )]
    Lifted,
    #[error("the server is still running {} s after it was told to stop", EXIT_TIME_MAX.as_secs())]
    StillRuns,
}

pub struct Pause {
    /// Whether the server can pause only its writes.
    is_partial: bool,
    client: String,
    /// `None` if no snapshot is needed.
    save: Option<Save>,
    /// The name of `BGREWRITEAOF`, if the append-only files are to be rewritten.
    rewrite: Option<String>,
}

/// The names of the commands that save a snapshot.
struct Save {
    foreground: String,
    background: String,
}

/// The state of a server's files during the pause.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    Behind,
    Saving,
    Complete,
}

impl Pause {
    /// `command` looks up the name that a command has on this server.
    pub(super) fn new(
        info: &Info,
        saves_snapshot: bool,
        rewrites_log: bool,
        command: impl Fn(&str) -> String,
    ) -> Self {
        let is_partial = info.can_pause_writes_only();
        let save =
            saves_snapshot.then(|| Save { foreground: command("SAVE"), background: command("BGSAVE") });
        let rewrite = (rewrites_log && is_partial).then(|| command("BGREWRITEAOF"));
        Self { is_partial, client: command("CLIENT"), save, rewrite }
    }

    pub const fn saves(&self) -> bool {
        self.save.is_some()
    }

    /// Returns how long the pause can outlast this process, unless it is as long as [`Paused::lasting`] asks.
    pub fn time_without_sidecar(&self) -> Option<Duration> {
        (!self.is_partial).then_some(FULL_PAUSE_TIME)
    }

    /// Returns the commands and rights that are lacking for this pause.
    pub(super) async fn missing(&self, options: &ConnectOptions) -> Result<Vec<Missing>, StoreError> {
        let mut commands = vec![vec![&*self.client, "PAUSE", "no-time"]];
        commands.extend(self.is_partial.then(|| vec![&*self.client, "UNPAUSE"]));
        if let Some(Save { foreground, background }) = &self.save {
            commands.push(vec![if self.is_partial { background } else { foreground }]);
        }
        let commands: Vec<_> = commands.iter().map(Vec::as_slice).collect();
        if self.is_partial {
            permissions::missing_to_run(options, &commands).await
        } else {
            permissions::missing_rights(Connection::open(options).await?, &commands).await
        }
    }

    /// Pauses the writes until the files have all of them. `counted` gets the keys that they have, and again whenever those change.
    pub async fn begin<'a>(
        &'a self,
        options: &'a ConnectOptions,
        counted: &'a (dyn Fn(KeyCount) + Sync),
    ) -> Result<Paused<'a>, Unproven> {
        let mut server = Connection::open(options).await?;
        let info = await_idle(&mut server).await?;
        let run_id = info.get("run_id").map(str::to_owned);
        let tandem = if self.is_partial {
            None
        } else {
            Tandem::open(options, &self.client, self.full_renewal()).await
        };
        let mut paused = Paused {
            pause: self,
            options,
            server,
            tandem,
            run_id,
            files: Files::Behind,
            lasts_until: Instant::now(),
            renewed_at: Instant::now(),
            late_writes: if self.is_partial { 0 } else { arrival::late_writes(&info) },
            count: None,
            counted,
        };
        if let Err(why) = paused.complete_files().await {
            paused.lift().await;
            return Err(why);
        }
        Ok(paused)
    }

    /// Returns the transaction that saves, if that is needed, and pauses all clients.
    fn full_renewal(&self) -> Pipeline {
        let mut renewal = redis::pipe();
        renewal.atomic();
        if let Some(save) = &self.save {
            renewal.cmd(&save.foreground).ignore();
        }
        renewal.cmd(&self.client).arg("PAUSE").arg(millis(FULL_PAUSE_TIME)).ignore();
        renewal
    }
}

/// Waits for work that would otherwise prolong the pause, or keep the server from saving.
async fn await_idle(server: &mut Connection) -> Result<Info, StoreError> {
    loop {
        let info = server.info().await?;
        if !info.is_busy_with_files() && !info.is_set("rdb_bgsave_in_progress") {
            return Ok(info);
        }
        sleep(RENEWAL_PERIOD).await;
    }
}

/// A server whose files have every write, and that can therefore be stopped in any way.
pub struct Paused<'a> {
    pause: &'a Pause,
    options: &'a ConnectOptions,
    server: Connection,
    /// Without one, `server` renews a pause of all clients, and a hook's commands may wait for several of them.
    tandem: Option<Tandem>,
    run_id: Option<String>,
    files: Files,
    /// The time from which a pause needs renewals.
    lasts_until: Instant,
    /// When the last successful renewal began.
    renewed_at: Instant,
    /// How many writes may reach the files together with the stop, without being acknowledged.
    late_writes: u64,
    count: Option<KeyCount>,
    counted: &'a (dyn Fn(KeyCount) + Sync),
}

impl Paused<'_> {
    async fn complete_files(&mut self) -> Result<(), Unproven> {
        if let Some(rewrite) = &self.pause.rewrite {
            self.rewrite_log(rewrite).await?;
        }
        while self.files != Files::Complete {
            self.renew().await?;
        }
        Ok(())
    }

    /// A rewrite that fails leaves the files complete, so it mustn't hold up a rollback. The next start's keys then show any loss.
    async fn rewrite_log(&mut self, rewrite: &str) -> Result<(), Unproven> {
        let mut has_begun = false;
        loop {
            let mut renewal = redis::pipe();
            renewal.add_command(self.write_pause()).ignore();
            // A rewrite that began before the pause leaves the transactions since then.
            if self.info_after(renewal).await?.is_busy_with_files() {
                sleep(RENEWAL_PERIOD).await;
            } else if has_begun || self.server.ask::<()>(&redis::cmd(rewrite)).await.is_err() {
                return Ok(());
            } else {
                has_begun = true;
            }
        }
    }

    fn count_keys(&mut self, info: &Info) {
        let count = arrival::count(info, self.late_writes);
        if self.count.replace(count.clone()).as_ref() != Some(&count) {
            (self.counted)(count);
        }
    }

    /// Keeps writes paused for `time` even if this process dies, provided that the server can lift a pause.
    pub async fn lasting(mut self, time: Duration) -> Self {
        if self.pause.is_partial {
            self.lasts_until = Instant::now().checked_add(time).unwrap_or(self.lasts_until);
            let _renewed_during_the_stop = self.server.ask::<()>(&self.write_pause()).await;
        }
        self
    }

    /// Awaits `stop`, and keeps the pause until the server has exited. The pause is lifted if `stop` fails or has no effect.
    pub async fn stop<E>(
        mut self,
        stop: impl Future<Output = Result<(), E>>,
    ) -> Result<Result<(), E>, Unproven> {
        let stopped_at = OnceLock::new();
        let (stopped, has_exited) = {
            let exit = pin!(self.keep_until_exit(&stopped_at));
            match select(exit, pin!(stop)).await {
                Either::Left((has_exited, stop)) => (stop.await, has_exited),
                Either::Right((Ok(()), exit)) => {
                    stopped_at.get_or_init(Instant::now);
                    (Ok(()), exit.await)
                }
                Either::Right((failed, _)) => (failed, false),
            }
        };
        if has_exited {
            return if self.files == Files::Complete { Ok(stopped) } else { Err(Unproven::Lifted) };
        }
        self.lift().await;
        if stopped.is_ok() { Err(Unproven::StillRuns) } else { Ok(stopped) }
    }

    /// Returns false if the server still answers long after `stopped_at`. It doesn't answer during a final save of its own.
    async fn keep_until_exit(&mut self, stopped_at: &OnceLock<Instant>) -> bool {
        loop {
            let (has_exited, stall) = with_longest_stall(self.renew_unless_exited()).await;
            self.note_gap(stall);
            if has_exited {
                return true;
            }
            if stopped_at.get().is_some_and(|at| at.elapsed() > EXIT_TIME_MAX) {
                return self.has_exited().await;
            }
        }
    }

    /// Returns whether the server has exited, or else when the next renewal is due.
    async fn renew_unless_exited(&mut self) -> bool {
        // A tandem survives only the errors that the server has replied with.
        if self.renew().await.is_err() && self.tandem.is_none() && self.has_exited().await {
            return true;
        }
        sleep(RENEWAL_PERIOD).await;
        false
    }

    /// Finds out whether the process is gone, or only the connection, which is then replaced.
    async fn has_exited(&mut self) -> bool {
        let mut server = match Connection::open(self.options).await {
            Ok(server) => server,
            Err(error) => return is_down(&error),
        };
        let Ok(info) = server.info().await else { return false };
        self.server = server;
        let has_exited = info.get("run_id") != self.run_id.as_deref();
        if !has_exited {
            self.note_gap(self.renewed_at.elapsed());
        }
        has_exited
    }

    /// Withdraws the proof if the pause may have expired during a `gap` in its renewals that has just ended.
    fn note_gap(&mut self, gap: Duration) {
        let pause_time = if self.pause.is_partial { WRITE_PAUSE_TIME } else { FULL_PAUSE_TIME };
        let uncovered = gap.min(self.lasts_until.elapsed());
        if uncovered + EXPIRY_MARGIN > pause_time {
            self.files = Files::Behind;
        }
    }

    async fn renew(&mut self) -> Result<(), Unproven> {
        let began_at = Instant::now();
        if self.pause.is_partial {
            self.renew_write_pause().await?;
        } else {
            self.renew_full_pause().await?;
        }
        self.renewed_at = began_at;
        Ok(())
    }

    fn write_pause(&self) -> Cmd {
        let time = self.lasts_until.saturating_duration_since(Instant::now()) + WRITE_PAUSE_TIME;
        redis::cmd(&self.pause.client).arg("PAUSE").arg(millis(time)).arg("WRITE").take()
    }

    async fn renew_write_pause(&mut self) -> Result<(), Unproven> {
        let mut renewal = redis::pipe();
        renewal.add_command(self.write_pause()).ignore();
        let info = self.info_after(renewal).await?;
        if info.number("aof_buffer_length") > 0 {
            // The snapshot comes last, so that it is seen to be the newer file.
            self.files = Files::Behind;
        } else if let Some(save) = &self.pause.save {
            self.advance_snapshot(save, &info).await?;
        } else {
            self.files = Files::Complete;
        }
        if self.files == Files::Complete {
            self.count_keys(&info);
        } else {
            sleep(RENEWAL_PERIOD).await;
        }
        Ok(())
    }

    async fn advance_snapshot(&mut self, save: &Save, info: &Info) -> Result<(), Unproven> {
        let has_changes = info.number("rdb_changes_since_last_save") > 0;
        let is_saving = info.is_set("rdb_bgsave_in_progress");
        self.files = match self.files {
            Files::Behind if is_saving || info.is_busy_with_files() => Files::Behind,
            Files::Behind => match self.save(save).await.map_err(StoreError::first_reply) {
                Ok(()) => Files::Saving,
                // A save point has been reached just now.
                Err(error) if error.is_busy_saving() => Files::Behind,
                Err(error) if matches!(error.reply(), Some(ReplyKind::Rejected(_))) => {
                    return Err(Unproven::Unsaved);
                }
                Err(error) => return Err(error.into()),
            },
            Files::Saving if is_saving => Files::Saving,
            Files::Saving if info.get("rdb_last_bgsave_status") != Some("ok") => {
                self.files = Files::Behind;
                return Err(Unproven::Unsaved);
            }
            Files::Saving | Files::Complete if has_changes => Files::Behind,
            Files::Saving | Files::Complete => Files::Complete,
        };
        Ok(())
    }

    /// Saves in the foreground if that is allowed, because a failure then has no effect on later writes.
    async fn save(&mut self, Save { foreground, background }: &Save) -> Result<(), StoreError> {
        let mut commands = redis::pipe();
        // The save may outlast the pause.
        commands.cmd(foreground).ignore().add_command(self.write_pause()).ignore();
        match self.server.ask_all_within(&commands, Duration::MAX).await.map_err(StoreError::first_reply) {
            Err(error) if error.is_unavailable() => self.server.ask(&redis::cmd(background)).await,
            saved => saved,
        }
    }

    /// Returns only when the previous pause has expired, if there is one.
    async fn renew_full_pause(&mut self) -> Result<(), Unproven> {
        let info = match self.queue_full_renewal().await {
            Err(Unproven::Refused(StoreError::Redis(error))) if error.code().is_some() => {
                // The writes that have slipped in are acknowledged, but not saved.
                self.files = Files::Behind;
                return Err(StoreError::Redis(error).into());
            }
            info => info?,
        };
        // The append-only file is written before the reply, unless the disk is busy.
        if info.number("aof_buffer_length") > 0 && info.number("aof_pending_bio_fsync") > 0 {
            self.files = Files::Behind;
            sleep(FLUSH_DELAY_MAX).await;
        }
        self.files = Files::Complete;
        self.count_keys(&info);
        Ok(())
    }

    async fn queue_full_renewal(&mut self) -> Result<Info, Unproven> {
        if let Some(tandem) = self.tandem.take() {
            match tandem.renew().await {
                Ok((tandem, renewal)) => {
                    self.tandem = Some(tandem);
                    return self.check_log(renewal?);
                }
                Err(error) if error.reply().is_some() => return Err(error.into()),
                Err(_disconnected) => {}
            }
        }
        self.info_after(self.pause.full_renewal()).await
    }

    /// There is no timeout, because a server doesn't answer while it saves in the foreground.
    async fn info_after(&mut self, mut commands: Pipeline) -> Result<Info, Unproven> {
        let answer = self.server.ask_all_within(commands.cmd("INFO"), Duration::MAX).await;
        let (info,): (String,) = answer.map_err(StoreError::first_reply)?;
        self.check_log(info.into())
    }

    fn check_log(&mut self, info: Info) -> Result<Info, Unproven> {
        if info.is_set("aof_enabled") && info.get("aof_last_write_status") != Some("ok") {
            self.files = Files::Behind;
            return Err(Unproven::Unsaved);
        }
        Ok(info)
    }

    /// Returns once the server serves again, so that the rest of the pause isn't mistaken for its failure.
    async fn lift(self) {
        let Self { pause, options, mut server, tandem, .. } = self;
        if !pause.is_partial {
            // Closing the connections discards the renewal that is queued.
            drop((server, tandem));
            let _is_down = await_expiry(options).await;
            return;
        }
        let unpause = redis::cmd(&pause.client).arg("UNPAUSE").take();
        if server.ask::<()>(&unpause).await.is_err()
            && let Ok(mut server) = Connection::open(options).await
        {
            let _expires = server.ask::<()>(&unpause).await;
        }
    }
}

/// Awaits `work`, and also returns the longest time for which this process wasn't running meanwhile.
async fn with_longest_stall<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let mut work = pin!(work);
    let mut longest = Duration::ZERO;
    loop {
        let began = Instant::now();
        let done = timeout(RENEWAL_PERIOD, &mut work).await;
        longest = longest.max(began.elapsed());
        if let Ok(done) = done {
            return (done, longest);
        }
    }
}

/// Waits for the end of a pause of all clients.
async fn await_expiry(options: &ConnectOptions) -> Result<(), StoreError> {
    let patient = ConnectOptions { limit: options.limit.saturating_add(FULL_PAUSE_TIME), ..options.clone() };
    Connection::open(&patient).await?.info().await.map(drop)
}

fn millis(time: Duration) -> u64 {
    time.as_secs() * 1000
}
