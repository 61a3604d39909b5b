//! Installs a directory that `segue init` has written on a host with systemd, and removes it again. See `set-up.sh`.

use std::{
    fs::{self, Permissions},
    io::Write,
    os::unix::fs::{PermissionsExt, chown},
    path::Path,
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_base::{accounts, atomic_file};
use segue_hosts::{
    account::Account,
    command::{run, tool},
    hooks::check_program,
    packages::CACHE,
    systemd::systemctl,
};

use super::{CONFIG_FILE, SYSTEM_STATE_DIR, hooks::SYSTEM_FOLDER};

pub const PROGRAM: &str = "/usr/bin/segue";
const UNIT_DIR: &str = "/etc/systemd/system";
const UNITS: [&str; 4] = ["segue.service", "segue-host.socket", "segue-host@.service", "segue-hook@.service"];
const INTERCEPT: &str = "/etc/systemd/system/segue.service.d/intercept.conf";
/// Drop-in that keeps the sidecar from installing its rules, until a deployment has proved the paths between the nodes.
pub(crate) const WITHHELD: &str = "/etc/systemd/system/segue.service.d/withheld.conf";
const POLKIT_RULE: &str = "/etc/polkit-1/rules.d/50-segue-hooks.rules";
const TOOL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Copies the directory to `/etc/segue` and starts the sidecar. `sample` returns the text of a sample file.
///
/// # Errors
/// The host lacks something, or a file can't be written.
pub fn install(dir: &Path, sample: fn(&str) -> Option<&'static str>) -> Result<&'static str> {
    ensure!(Path::new(PROGRAM).exists(), "there is no {PROGRAM}: install Segue, or copy the binary there");
    check_host(tables(dir)?.contains_key("intercept"))?;
    // Up to 0.105, polkit ignores rules in JavaScript.
    let reads_rules = |version: String| !version.trim().ends_with(" 0.105");
    ensure!(
        !dir.join("hooks").is_dir() || run(&mut tool("pkcheck", &["--version"])).is_ok_and(reads_rules),
        "hooks that run as root need polkit 0.106 or later: install polkitd, or use [upgrade.host]"
    );
    copy(dir, SYSTEM_FOLDER.as_ref(), add_user()?)?;
    atomic_file::remove(WITHHELD.as_ref())?;
    enable(dir, sample)?;
    systemctl(&["restart", "segue"])?;
    Ok("the sidecar runs; its log: journalctl -u segue\n")
}

fn tables(dir: &Path) -> Result<toml::Table> {
    let config = dir.join(CONFIG_FILE);
    Ok(fs::read_to_string(&config).with_context(|| format!("cannot read {}", config.display()))?.parse()?)
}

pub(crate) fn check_host(intercepts: bool) -> Result<()> {
    ensure!(Account::own().uid == 0, "run this as root");
    ensure!(
        Path::new("/run/systemd/system").is_dir(),
        "this host has no systemd: start the sidecar with segue run --config FILE"
    );
    for (program, package) in [("nft", "nftables"), ("ip", "iproute2")].into_iter().filter(|_| intercepts) {
        check_program(program, Some(TOOL_PATH.as_ref()))
            .map_err(|_| anyhow!("{program} is missing: install {package}"))?;
    }
    Ok(())
}

/// Creates the sidecar's user if it is missing, and returns its group.
pub(crate) fn add_user() -> Result<u32> {
    if accounts::uid("segue").is_err() {
        // A removal leaves the group if it has other members.
        let group = if accounts::gid("segue").is_ok() { "--gid=segue" } else { "--user-group" };
        let options = ["--system", group, "--no-create-home", "--shell", "/usr/sbin/nologin", "--home-dir"];
        run(tool("useradd", &options).args([SYSTEM_STATE_DIR, "segue"]).env("PATH", TOOL_PATH))?;
    }
    accounts::gid("segue").map_err(|why| anyhow!(why))
}

/// Installs and enables the units that a directory's config needs. Returns whether it intercepts.
pub(crate) fn enable(dir: &Path, sample: fn(&str) -> Option<&'static str>) -> Result<bool> {
    let tables = tables(dir)?;
    let (intercepts, has_root_hooks) = (tables.contains_key("intercept"), dir.join("hooks").is_dir());
    let write = |name: &str, file: &Path| {
        let written = file
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::write(file, sample(name).unwrap_or_default()));
        written.with_context(|| format!("cannot write {}", file.display()))
    };
    let mut unpackaged =
        UNITS.iter().filter(|unit| !Path::new("/usr/lib/systemd/system").join(unit).exists());
    unpackaged.try_for_each(|unit| write(unit, &Path::new(UNIT_DIR).join(unit)))?;
    has_root_hooks.then(|| write("segue-hooks.rules", POLKIT_RULE.as_ref())).transpose()?;
    intercepts.then(|| write("intercept.conf", INTERCEPT.as_ref())).transpose()?;
    systemctl(&["daemon-reload"])?;
    if tables.get("upgrade").is_some_and(|upgrade| upgrade.get("host").is_some()) {
        systemctl(&["enable", "--now", "segue-host.socket"])?;
    }
    systemctl(&["enable", "segue"])?;
    Ok(intercepts)
}

fn copy(from: &Path, to: &Path, group: u32) -> Result<()> {
    create_directory(to)?;
    for entry in fs::read_dir(from)? {
        let (file, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
        if file.is_dir() {
            copy(&file, &to.join(name), group)?
        } else {
            place(&to.join(name), &fs::read(&file)?, group)?
        }
    }
    Ok(())
}

pub(crate) fn create_directory(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir)?;
    Ok(fs::set_permissions(dir, Permissions::from_mode(0o755))?)
}

/// Replaces a file so that only root can change it. The group reads it, and others only a script.
pub(crate) fn place(file: &Path, content: &[u8], group: u32) -> Result<()> {
    let dir = file.parent().unwrap_or(Path::new("/"));
    let is_script = dir.ends_with("hooks") || file.extension().is_some_and(|extension| extension == "sh");
    // A running sidecar must be able to read it from the start.
    let mut new = tempfile::NamedTempFile::new_in(dir)?;
    chown(new.path(), Some(0), Some(group))?;
    new.as_file().set_permissions(Permissions::from_mode(if is_script { 0o755 } else { 0o640 }))?;
    new.write_all(content)
        .and_then(|()| new.as_file().sync_all())
        .with_context(|| format!("cannot write {}", file.display()))?;
    Ok(new.persist(file).map(drop)?)
}

/// Stops the sidecar, and removes all that [`install`] and the upgrades have written for Segue.
///
/// # Errors
/// systemd refuses, or a file can't be removed.
pub fn remove() -> Result<&'static str> {
    ensure!(Account::own().uid == 0, "run this as root");
    if systemctl(&["cat", "segue"]).is_ok() {
        systemctl(&["disable", "--now", "segue"])?;
    }
    let _never_installed = systemctl(&["disable", "--now", "segue-host.socket"]);
    let _has_no_rules =
        run(tool(PROGRAM, &["intercept", "remove", "--config"])
            .arg(Path::new(SYSTEM_FOLDER).join(CONFIG_FILE)));
    for dir in [SYSTEM_FOLDER, SYSTEM_STATE_DIR, "/var/lib/segue-host", CACHE]
        .into_iter()
        .filter(|dir| Path::new(dir).exists())
    {
        fs::remove_dir_all(dir).with_context(|| format!("cannot remove {dir}"))?;
    }
    let mut files = UNITS
        .iter()
        .map(|unit| Path::new(UNIT_DIR).join(unit))
        .chain([INTERCEPT, WITHHELD, POLKIT_RULE].map(Into::into));
    files.try_for_each(|file| atomic_file::remove(&file))?;
    let _has_other_files = Path::new(INTERCEPT).parent().map(fs::remove_dir);
    systemctl(&["daemon-reload"])?;
    Ok("removed, except for the user segue and the binary /usr/bin/segue\n")
}
