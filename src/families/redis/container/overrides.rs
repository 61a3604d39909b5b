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

/// The file in the state directory that has the original values, for the sidecar's next process.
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
    originals: BTreeMap<String, String>,
    /// The run ID of the server process.
    run: String,
    /// The server's number of rewrites when its config file was last known to have the original values, or `None` if it has others.
    rewrites: Option<u64>,
}

impl Overrides {
    pub fn read(state_dir: &Path) -> Self {
        let advice = "restart the server to restore its settings, and delete the file";
        let saved = atomic_file::read_json_or_log(&state_dir.join(FILE), advice).unwrap_or_default();
        Self { state_dir: state_dir.to_owned(), ..saved }
    }

    pub fn is_empty(&self) -> bool {
        self.originals.is_empty()
    }

    pub fn contains(&self, setting: Override) -> bool {
        self.originals.contains_key(setting.name)
    }

    /// Continues on a new connection. If the server has restarted and still has an override, that was saved in its config file.
    pub async fn resume(&mut self, server: &mut Connection, possible: &[Override]) -> Result<(), StoreError> {
        let run = server.info().await?.get("run_id").unwrap_or_default().to_owned();
        if run == self.run {
            return Ok(());
        }
        self.rewrites = Some(0);
        for setting in possible {
            if self.contains(*setting)
                && server.setting(setting.name).await?.as_deref() == Some(setting.value)
            {
                self.rewrites = None;
            }
        }
        self.run = run;
        Ok(())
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
