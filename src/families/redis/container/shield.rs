//! Keeps a converted replica from being emptied in front mode, where its own sidecar can't refuse its link.
//!
//! A replica normally flushes its data before it finds that it can't read its master's snapshot. With `repl-diskless-load swapdb`,
//! it keeps the data until a load has succeeded. That needs memory for both, so it is set only while a sync may be unreadable.

use std::{fs, path::Path, time::Duration};

use segue_base::atomic_file;
use segue_family_redis::{
    connection::{Connection, StoreError},
    info::Info,
};
use segue_store::{directory::NodeDirectory, driver::ConnectOptions};
use tokio::time::sleep;

use crate::{
    prepare::{Master, examine_at},
    ready,
};

const SETTING: &str = "repl-diskless-load";
const KEEPS_DATA: &str = "swapdb";
/// The file in the state directory that has the original setting while it is replaced.
const ORIGINAL: &str = "original-diskless-load";
/// Interval between connection attempts. It is short because a replica requests its sync as soon as it has started.
const CONNECT_PERIOD: Duration = Duration::from_millis(5);
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Interval between queries of a master that isn't known to be readable, and after an error.
const RETRY_PERIOD: Duration = Duration::from_millis(500);

/// Protects the server for as long as it `is_converted`.
pub async fn keep(directory: &NodeDirectory, state_dir: &Path, is_converted: impl Fn() -> bool) {
    let original = state_dir.join(ORIGINAL);
    let is_needed = || is_converted() || original.exists();
    let mut has_warned = false;
    while is_needed()
        && let Ok(own) = directory.own_options().await
    {
        let watched = async {
            let mut shield = Shield { server: Connection::open(&own).await?, original: &original };
            shield.watch(&own, &is_needed).await
        };
        match watched.await {
            Ok(()) => {}
            Err(StoreError::Dial(_)) => sleep(CONNECT_PERIOD).await,
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "{SETTING} can't be set, so a newer master without Segue could empty this server");
                }
                sleep(RETRY_PERIOD).await;
            }
        }
    }
}

struct Shield<'a> {
    server: Connection,
    original: &'a Path,
}

impl Shield<'_> {
    /// Returns once the protection is no longer needed, or the server has stopped.
    async fn watch(&mut self, own: &ConnectOptions, is_needed: impl Fn() -> bool) -> Result<(), StoreError> {
        let mut readable_master = None;
        while is_needed() {
            let info = match self.server.info().await {
                Err(StoreError::Redis(error)) if error.is_io_error() => return Ok(()),
                answer => answer?,
            };
            let awaited = if ready::serves(&info) { None } else { info.follows() };
            match awaited {
                Some(master) if readable_master.as_ref() != Some(&master) => {
                    self.raise().await?;
                    if can_sync(&info, &ConnectOptions { address: master.clone(), ..own.clone() }).await {
                        readable_master = Some(master);
                    } else {
                        sleep(RETRY_PERIOD).await;
                    }
                }
                harmless => {
                    // Once a link has been up, its master may return with another release.
                    readable_master = harmless;
                    self.lower().await?;
                    sleep(POLL_PERIOD).await;
                }
            }
        }
        Ok(())
    }

    async fn raise(&mut self) -> Result<(), StoreError> {
        let Some(current) = self.server.setting(SETTING).await?.filter(|value| value != KEEPS_DATA) else {
            return Ok(());
        };
        fs::write(self.original, current)?;
        self.set(KEEPS_DATA).await
    }

    async fn lower(&mut self) -> Result<(), StoreError> {
        let Ok(original) = fs::read_to_string(self.original) else { return Ok(()) };
        self.set(&original).await?;
        Ok(atomic_file::remove(self.original)?)
    }

    async fn set(&mut self, value: &str) -> Result<(), StoreError> {
        self.server.ask(redis::cmd("CONFIG").arg(&["SET", SETTING, value])).await
    }
}

async fn can_sync(replica: &Info, master: &ConnectOptions) -> bool {
    let Some(own) = replica.release() else { return false };
    matches!(examine_at(master, &own).await, Master::Readable | Master::Translated)
}
