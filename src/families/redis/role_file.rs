//! Saves a server's role in its config files.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use redis::Cmd;
use segue_config::StoreAddress;
use segue_hosts::{account::Account, process::Process};
use segue_store::{switchover::Party, upkeep::Settings};

use crate::{
    connection::{Connection, StoreError},
    files::{ConfigFiles, path_of},
};

/// Applies `change` to the config files of a server on this host, on the conditions of [`write`]. Unlike [`rewrite`], this
/// leaves all other lines as they are.
pub async fn edit(
    server: &mut Connection,
    expects_master: bool,
    settings: &Settings,
    change: impl FnOnce(&mut ConfigFiles),
) -> Result<()> {
    let info = server.info().await?;
    let main =
        info.get("config_file").filter(|file| !file.is_empty()).context("the server has no config file")?;
    // A file of that name on this host may belong to another server.
    let process = info.get("process_id").and_then(|pid| pid.parse().ok()).and_then(Process::of);
    ensure!(process.is_some(), "the sidecar can't see the server's process");

    let dir = settings.get("dir").map_or(Path::new("/"), |dir| path_of(dir));
    let (mut files, _) = ConfigFiles::locate(Path::new(main), dir)?;
    change(&mut files);
    write(server, expects_master, &files, &Account::own(), false).await
}

/// Writes edited config files, unless that could undo a change of role that Sentinel or an operator has saved. A change from
/// before the files were read shows in the server's role, and a later one in their revision.
pub async fn write(
    server: &mut Connection,
    expects_master: bool,
    files: &ConfigFiles,
    account: &Account,
    is_trusted: bool,
) -> Result<()> {
    ensure!(server.info().await?.is_master() == expects_master, "the server's role has changed meanwhile");
    for (file, content, is_changed) in files.contents() {
        if is_changed {
            account.replace_revision(file, files.revision(file), &content, is_trusted)?;
        }
    }
    Ok(())
}

/// Copies the running server's login for its master to the files, which lack it if the server has always been a master.
pub fn align_login(files: &mut ConfigFiles, settings: &Settings) {
    for name in ["masterauth", "masteruser"] {
        if let Some(value) = settings.get(name)
            && !value.is_empty()
            && files.value(name).as_ref() != Some(value)
        {
            files.set_value(name, value);
        }
    }
}

pub fn rewrite() -> Cmd {
    redis::cmd("CONFIG").arg("REWRITE").take()
}

/// Explains what a restart would do to a server that couldn't save its role. `party` is `None` for any other replica.
pub fn describe_unsaved(server: &StoreAddress, party: Option<Party>, error: &StoreError) -> String {
    let consequence = match party {
        Some(Party::OldMaster) => "as a second master, with outdated data",
        Some(Party::Successor) => "as a replica of the old master, which leaves no master or an outdated one",
        None => "as a replica of the old master",
    };
    format!(
        "{server} can't save its new role ({error}). Unless its start command looks up the master, it will restart {consequence}: \
         correct its replicaof option first"
    )
}
