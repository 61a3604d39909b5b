//! Overrides settings of a running server for a while, and keeps them out of its config file.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use redis::Cmd;
use segue_base::atomic_file;
use segue_family_redis::{
    connection::{Connection, StoreError},
    info::Info,
};
use serde::{Deserialize, Serialize};

use crate::originals::originals_in;

/// The file that has the original values, for the sidecar's next process. It is in the state directory, with a copy on the volume,
/// because a config file there outlives the pod.
const FILE: &str = "overridden-settings.json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Override {
    pub name: &'static str,
    pub value: &'static str,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Overrides {
    #[serde(skip)]
    state_dir: PathBuf,
    #[serde(skip)]
    data_dir: Option<PathBuf>,
    originals: BTreeMap<String, String>,
    /// The run ID of the server process.
    run: String,
    /// The server's number of rewrites when its config file was last known to have the original values, or `None` if it has others.
    rewrites: Option<u64>,
}

impl Overrides {
    pub fn read(state_dir: &Path, data_dir: Option<&Path>) -> Self {
        let advice = "restart the server to restore its settings, and delete the file";
        let mut dirs = [state_dir.to_owned()].into_iter().chain(data_dir.into_iter().flat_map(originals_in));
        let saved = dirs.find_map(|dir| atomic_file::read_json_or_log(&dir.join(FILE), advice));
        Self {
            state_dir: state_dir.to_owned(),
            data_dir: data_dir.map(Path::to_owned),
            ..saved.unwrap_or_default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.originals.is_empty()
    }

    /// Continues on a new connection. If the server has restarted and still has an override, that was saved in its config file.
    pub async fn resume(&mut self, server: &mut Connection, possible: &[Override]) -> Result<(), StoreError> {
        let run = server.info().await?.get("run_id").unwrap_or_default().to_owned();
        if run == self.run {
            return Ok(());
        }
        self.rewrites = Some(0);
        for setting in possible {
            if !self.originals.contains_key(setting.name) {
                continue;
            }
            if server.setting(setting.name).await?.as_deref() == Some(setting.value) {
                self.rewrites = None;
            } else {
                self.originals.remove(setting.name);
            }
        }
        self.run = run;
        self.save()
    }

    /// Puts exactly the `wanted` overrides into effect, and returns those that weren't.
    pub async fn apply(
        &mut self,
        server: &mut Connection,
        wanted: &[Override],
    ) -> Result<Vec<Override>, StoreError> {
        let mut imposed = Vec::new();
        for setting in wanted {
            if self.impose(server, *setting).await? {
                imposed.push(*setting);
            }
        }
        let mut lifted = self.originals.clone();
        lifted.retain(|name, _| wanted.iter().all(|setting| setting.name != name));
        for (name, original) in &lifted {
            server.ask::<()>(&set(name, original)).await?;
        }
        if !self.is_empty() {
            self.correct_config_file(server, wanted).await?;
        }
        if !lifted.is_empty() {
            self.originals.retain(|name, _| !lifted.contains_key(name));
            self.save()?;
        }
        Ok(imposed)
    }

    /// Adds one override, and returns whether that changed the setting.
    pub async fn impose(
        &mut self,
        server: &mut Connection,
        Override { name, value }: Override,
    ) -> Result<bool, StoreError> {
        let Some(current) = server.setting(name).await?.filter(|current| current != value) else {
            return Ok(false);
        };
        if self.is_empty() {
            self.rewrites = Some(count_rewrites(server).await?);
        }
        self.originals.insert(name.to_owned(), current);
        self.save()?;
        server.ask::<()>(&set(name, value)).await?;
        Ok(true)
    }

    /// Repeats somebody else's `CONFIG REWRITE` with the original values.
    async fn correct_config_file(
        &mut self,
        server: &mut Connection,
        wanted: &[Override],
    ) -> Result<(), StoreError> {
        let rewrites = count_rewrites(server).await?;
        if self.rewrites.is_some_and(|before| rewrites <= before) {
            self.rewrites = Some(rewrites);
            return Ok(());
        }
        let mut transaction = redis::pipe();
        transaction.atomic();
        for (name, original) in &self.originals {
            transaction.add_command(set(name, original));
        }
        transaction.cmd("CONFIG").arg("REWRITE");
        for Override { name, value } in wanted {
            transaction.add_command(set(name, value));
        }
        // If the file can't be written, the other rewrite has failed too. A lost connection fails the next query as well.
        let _unwritable = server.ask_all::<()>(&transaction).await;
        self.rewrites = Some(count_rewrites(server).await?);
        Ok(())
    }

    fn save(&self) -> Result<(), StoreError> {
        for dir in self.data_dir.as_deref().into_iter().flat_map(originals_in) {
            let copy = dir.join(FILE);
            if self.is_empty() {
                let _read_only = atomic_file::remove(&copy);
            } else if let Err(error) = atomic_file::write_json(&dir, &copy, self) {
                tracing::warn!(%error, "if this container is replaced before its replica syncs, check replica-priority in the server's config file");
            }
        }
        Ok(atomic_file::write_json(&self.state_dir, &self.state_dir.join(FILE), self)?)
    }
}

fn set(name: &str, value: &str) -> Cmd {
    redis::cmd("CONFIG").arg(&["SET", name, value]).take()
}

/// Before 7.0, subcommands aren't counted, but Sentinel sends `SLAVEOF` with each of its rewrites.
async fn count_rewrites(server: &mut Connection) -> Result<u64, StoreError> {
    let statistics = Info::from(server.ask::<String>(redis::cmd("INFO").arg("commandstats")).await?);
    let calls: BTreeMap<_, _> = statistics.calls().into_iter().collect();
    let command = if calls.contains_key("config") { "slaveof" } else { "config|rewrite" };
    Ok(calls.get(command).copied().unwrap_or_default())
}
