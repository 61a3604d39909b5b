//! Saves a server's role in its config files.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use redis::Pipeline;
use segue_api::code::Code;
use segue_base::net::is_own_ip;
use segue_config::StoreAddress;
use segue_hosts::{account::Account, process::Process};
use segue_store::{
    driver::ConnectOptions, finding::Finding, switchover::Party, switchover::parking_address,
    upkeep::Settings,
};

use crate::{
    connection::{Connection, StoreError},
    files::{
        ConfigFiles,
        config_rewrite::{self, NotRewritten},
        path_of,
    },
    info::Info,
    server::effective::read_settings,
};

/// Saves the role that any server has now. Only the role is edited if the files are on this host and can be written. Otherwise
/// the server gets `rewrite`, which contains `CONFIG REWRITE`, provided that this is safe or `is_forced`.
pub async fn save(
    server: &mut Connection,
    address: &StoreAddress,
    rewrite: &Pipeline,
    is_forced: bool,
) -> Result<(), NotRewritten> {
    let local = read_if_local(server, address).await?;
    if let Some(Local { info, settings, files, account }) = &local {
        let mut files = files.clone();
        files.set_role(info.follows().filter(|_| !info.is_master()).as_ref());
        align_login(&mut files, settings);
        if write(server, info.is_master(), &files, account, false).await.is_ok() {
            return Ok(());
        }
    }
    if !is_forced {
        config_rewrite::check(server, local.as_ref().map(|local| &local.files)).await?;
    }
    Ok(server.ask_all(rewrite).await.map_err(StoreError::first_reply)?)
}

/// Objects to a change of role that [`save`] couldn't write to the server's config file.
pub async fn judge(
    options: &ConnectOptions,
    party: Party,
    is_forced: bool,
) -> Result<Option<Finding>, StoreError> {
    let mut server = Connection::open(options).await?;
    let has_file = server.info().await?.get("config_file").is_some_and(|file| !file.is_empty());
    if !has_file || read_if_local(&mut server, &options.address).await?.is_some() {
        return Ok(None);
    }
    let (_, has_config) = read_settings(&mut server, b"CONFIG").await?;
    let (why, remedy) = match config_rewrite::check(&mut server, None).await {
        Err(NotRewritten::Store(error)) => return Err(error),
        _ if !has_config => (
            "Segue can't run CONFIG REWRITE".to_owned(),
            "remove rename-command for CONFIG or allow that command",
        ),
        Err(why) if !is_forced => (why.to_string(), "if none does, set SEGUE_SAVE_ROLES=rewrite"),
        _ => return Ok(None),
    };
    let problem = format!(
        "{} couldn't save its new role ({why}), and may then restart {}",
        options.address,
        consequence(Some(party))
    );
    let remedy = format!("{remedy}, or set SEGUE_SAVE_ROLES=off and correct the files yourself");
    Ok(Some(Finding::harm(Code::RoleUnfit, problem).with_remedy(remedy)))
}

/// A server on this host whose config files can be read.
struct Local {
    info: Info,
    settings: Settings,
    files: ConfigFiles,
    /// The server's user, as which root accesses those files.
    account: Account,
}

/// Reads the config files of any server, if it is on this host and this process may.
pub async fn local_files(
    server: &mut Connection,
    address: &StoreAddress,
) -> Result<Option<ConfigFiles>, StoreError> {
    Ok(read_if_local(server, address).await?.map(|local| local.files))
}

async fn read_if_local(server: &mut Connection, address: &StoreAddress) -> Result<Option<Local>, StoreError> {
    let mut resolved = tokio::net::lookup_host(address.to_string()).await.into_iter().flatten();
    if !resolved.any(|found| found.ip().is_loopback() || is_own_ip(found.ip())) {
        return Ok(None);
    }
    let info = server.info().await?;
    let Some(account) = process_of(&info).and_then(|process| process.account().ok()) else { return Ok(None) };
    let (settings, _) = read_settings(server, b"CONFIG").await?;
    let files = account.run(|| read(&info, &settings));
    Ok(files.ok().map(|files| Local { info, settings, files, account }))
}

/// Applies `change` to the config files of this node's server, on the conditions of [`write`]. Unlike `CONFIG REWRITE`, this leaves
/// all other lines as they are.
pub async fn edit(
    server: &mut Connection,
    expects_master: bool,
    settings: &Settings,
    change: impl FnOnce(&mut ConfigFiles),
) -> Result<()> {
    let mut files = read(&server.info().await?, settings)?;
    change(&mut files);
    write(server, expects_master, &files, &Account::own(), false).await
}

/// Reads the config files of a server that is known to be on this host.
pub fn read(info: &Info, settings: &Settings) -> Result<ConfigFiles> {
    read_from(main_file(info)?, settings)
}

/// Returns the path of the config file of a server that is known to be on this host.
pub fn main_file(info: &Info) -> Result<&Path> {
    let main =
        info.get("config_file").filter(|file| !file.is_empty()).context("the server has no config file")?;
    // In a container, the server has other files under the same names.
    ensure!(process_of(info).is_some(), "the sidecar can't see the server's process");
    Ok(Path::new(main))
}

pub fn read_from(main: &Path, settings: &Settings) -> Result<ConfigFiles> {
    let dir = settings.get("dir").map_or(Path::new("/"), |dir| path_of(dir));
    Ok(ConfigFiles::locate(main, dir)?.0)
}

/// Makes the config files of a stopped server start it as a replica of no master.
pub fn park_stopped(main: &Path, settings: &Settings) -> Result<()> {
    let mut files = read_from(main, settings)?;
    files.set_role(Some(&parking_address()));
    replace_changed(&files, &Account::own(), false)
}

/// Returns the process with the ID that a server reports, unless that is another one, because the server is in a container.
fn process_of(info: &Info) -> Option<Process> {
    let process = Process::of(info.get("process_id")?.parse().ok()?)?;
    let port: u16 = info.get("tcp_port")?.parse().ok()?;
    let is_server = process.title().contains(&format!(":{port}"))
        || process.addresses().iter().any(|address| address.port() == port);
    is_server.then_some(process)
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
    replace_changed(files, account, is_trusted)
}

pub fn replace_changed(files: &ConfigFiles, account: &Account, is_trusted: bool) -> Result<()> {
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

/// Explains what a restart would do to a server that couldn't save its role. `party` is `None` for any other replica.
pub fn describe_unsaved(server: &StoreAddress, party: Option<Party>, error: &NotRewritten) -> String {
    let consequence = consequence(party);
    format!(
        "{server} can't save its new role ({error}). Unless its start command looks up the master, it will restart {consequence}: \
         correct its replicaof option before it next starts"
    )
}

const fn consequence(party: Option<Party>) -> &'static str {
    match party {
        Some(Party::OldMaster) => "as a second master, with outdated data",
        Some(Party::Successor) => "as a replica of the old master, which leaves no master or an outdated one",
        None => "as a replica of the old master",
    }
}
