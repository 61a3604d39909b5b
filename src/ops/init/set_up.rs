//! Installs a directory that `segue init` has written on a host with systemd, and removes it again. See `set-up.sh`.

use std::{
    fs::{self, Permissions},
    io::Write,
    os::unix::fs::{PermissionsExt, chown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_base::{accounts, atomic_file};
use segue_config::StoreAddress;
use segue_hosts::{
    account::Account,
    command::{run, tool},
    helper::ROOT_STATE_DIR,
    hooks::check_program,
    packages::CACHE,
    process::Process,
    systemd::{Unit, systemctl},
};

use super::{CONFIG_FILE, Instance};

pub const PROGRAM: &str = "/usr/bin/segue";
const UNIT_DIR: &str = "/etc/systemd/system";
const UNITS: [&str; 3] = ["segue.service", "segue-host.socket", "segue-host@.service"];
/// The unit for hooks that run as root, which all instances share.
const HOOK_UNIT: &str = "segue-hook@.service";
const INTERCEPT: &str = "intercept.conf";
/// Drop-in that keeps the sidecar from installing its rules, until a deployment has proved the paths between the nodes.
pub(crate) const WITHHELD: &str = "withheld.conf";
/// Drop-in that starts the sidecar before a server whose unit has none of the usual names.
const ORDER: &str = "order.conf";
const POLKIT_RULE: &str = "/etc/polkit-1/rules.d/50-segue-hooks.rules";
const TOOL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Copies the directory to `/etc/segue` and starts the sidecar. `sample` returns the text of a sample file.
///
/// # Errors
/// The host lacks something, or a file can't be written.
pub fn install(dir: &Path, sample: fn(&str) -> Option<&'static str>) -> Result<String> {
    ensure!(Path::new(PROGRAM).exists(), "there is no {PROGRAM}: install Segue, or copy the binary there");
    check_host(tables(dir)?.contains_key("intercept"))?;
    // Up to 0.105, polkit ignores rules in JavaScript.
    let reads_rules = |version: String| !version.trim().ends_with(" 0.105");
    ensure!(
        !dir.join("hooks").is_dir() || run(&mut tool("pkcheck", &["--version"])).is_ok_and(reads_rules),
        "hooks that run as root need polkit 0.106 or later: install polkitd, or use [upgrade.host]"
    );
    let instance = instance_of(dir);
    copy(dir, instance.directory().as_ref(), add_user()?)?;
    atomic_file::remove(instance.drop_in(WITHHELD).as_ref())?;
    enable(instance, sample)?;
    systemctl(&["restart", &instance.name()])?;
    Ok(format!("the sidecar runs; its log: journalctl -u {}\n", instance.name()))
}

/// Returns the instance that `set-up.sh` in a directory concerns.
#[must_use]
pub fn instance_of(dir: &Path) -> Instance {
    fs::canonicalize(dir).ok().and_then(|dir| Instance::of_directory(&dir)).unwrap_or_default()
}

/// Waits until no other process sets up or removes a sidecar on this host, and returns the lock.
pub(crate) fn lock_host() -> Result<fs::File> {
    let lock = fs::File::open(UNIT_DIR)?;
    lock.lock()?;
    Ok(lock)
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
        run(tool("useradd", &options)
            .args([&Instance::default().state_dir(), "segue"])
            .env("PATH", TOOL_PATH))?;
    }
    accounts::gid("segue").map_err(|why| anyhow!(why))
}

/// Installs and enables the units that an instance's config needs. Returns whether it intercepts.
pub(crate) fn enable(instance: Instance, sample: fn(&str) -> Option<&'static str>) -> Result<bool> {
    let dir = PathBuf::from(instance.directory());
    let tables = tables(&dir)?;
    let text = |name: &str| sample(name).unwrap_or_default();
    let mut units: Vec<_> =
        UNITS.iter().map(|unit| (instance.unit(unit), instance.adapt(text(unit)))).collect();
    units.push((HOOK_UNIT.to_owned(), text(HOOK_UNIT).to_owned()));
    for (unit, text) in units {
        if !Path::new("/usr/lib/systemd/system").join(&unit).exists() {
            write(&Path::new(UNIT_DIR).join(unit), &text)?;
        }
    }
    if dir.join("hooks").is_dir() {
        write(POLKIT_RULE.as_ref(), text("segue-hooks.rules"))?;
    }
    let intercepts = tables.contains_key("intercept");
    if intercepts {
        write(instance.drop_in(INTERCEPT).as_ref(), &instance.adapt(text(INTERCEPT)))?;
    }
    if let Some(Unit(server)) =
        unit_of_server(&tables).filter(|Unit(unit)| !text(UNITS[0]).contains(unit.as_str()))
    {
        write(instance.drop_in(ORDER).as_ref(), &format!("[Unit]\nBefore={server}\n"))?;
    }
    systemctl(&["daemon-reload"])?;
    if tables.get("upgrade").is_some_and(|upgrade| upgrade.get("host").is_some()) {
        systemctl(&["enable", "--now", &instance.unit("segue-host.socket")])?;
    }
    systemctl(&["enable", &instance.name()])?;
    Ok(intercepts)
}

fn unit_of_server(tables: &toml::Table) -> Option<Unit> {
    let address: StoreAddress = tables.get("node")?.get("store")?.as_str()?.parse().ok()?;
    Unit::of(Process::listening(address.port(), None)?)
}

fn write(file: &Path, text: &str) -> Result<()> {
    let written = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(file, text));
    written.with_context(|| format!("cannot write {}", file.display()))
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

/// Stops a sidecar, and removes all that [`install`] and the upgrades have written for it. What the sidecars of a host share goes
/// with the last one.
///
/// # Errors
/// systemd refuses, or a file can't be removed.
pub fn remove(instance: Instance) -> Result<&'static str> {
    ensure!(Account::own().uid == 0, "run this as root");
    let name = instance.name();
    if systemctl(&["cat", &name]).is_ok() {
        systemctl(&["disable", "--now", &name])?;
    }
    let _never_installed = systemctl(&["disable", "--now", &instance.unit("segue-host.socket")]);
    let _has_no_rules = run(&mut tool(PROGRAM, &["intercept", "remove", "--config", &instance.config()]));

    let mut dirs = vec![instance.directory(), instance.state_dir()];
    let mut files: Vec<_> = UNITS.iter().map(|unit| format!("{UNIT_DIR}/{}", instance.unit(unit))).collect();
    files.extend([INTERCEPT, WITHHELD, ORDER].map(|name| instance.drop_in(name)));
    let is_last = Instance::installed().iter().all(|other| *other == instance);
    if is_last {
        dirs.extend([ROOT_STATE_DIR, CACHE].map(str::to_owned));
        files.extend([format!("{UNIT_DIR}/{HOOK_UNIT}"), POLKIT_RULE.to_owned()]);
    }
    for dir in dirs.iter().filter(|dir| Path::new(dir).exists()) {
        fs::remove_dir_all(dir).with_context(|| format!("cannot remove {dir}"))?;
    }
    files.iter().try_for_each(|file| atomic_file::remove(file.as_ref()))?;
    let _has_other_files = fs::remove_dir(instance.drop_in(""));
    systemctl(&["daemon-reload"])?;
    Ok(if is_last {
        "removed, except for the user segue and the binary /usr/bin/segue\n"
    } else {
        "removed; the other sidecars of this host still need the user segue and the binary /usr/bin/segue\n"
    })
}
