//! The implementation of the sample hooks in `config/hooks`. The comments in those scripts describe the arguments.

use std::{
    env, fs,
    net::{IpAddr, ToSocketAddrs},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use segue_base::net::is_own_ip;
use segue_config::{StoreAddress, host::HostKind};
use segue_core::Release;
use segue_hosts::{
    account::Account,
    command,
    helper::Reporter,
    hooks::{CONVERT, NEEDS_LOG_VARIABLE, SAVED_VARIABLE, SNAPSHOT_VARIABLE, STORE_VARIABLE},
    packages::Packages,
    process::{Process, is_listened_at},
    supervisor::Entry,
    systemd::systemctl,
};
use segue_redis::releases::{self, StoreVersion, settings::lacks_option};
use segue_store::{driver::ConnectOptions, failure::FileKind, upkeep::Settings};

use super::{
    builds::{self, Build},
    restart::keep_snapshot,
    sentinel_host::{self, Goal},
    server::ServerFiles,
    supervised,
};
use crate::{
    connection::Connection,
    files::{
        ConfigFiles, DataFiles, FinalSave, Fitted, Refit,
        judge::{Judge, Modules},
        verify_snapshot,
        vital::{self, Vitals},
    },
    fit::TrialSetup,
    server::effective::current_settings,
};

/// Runs a hook, given its name and arguments in `words`. `connect` builds the connection options for a server, reading password
/// and TLS files from a directory if one is passed.
///
/// # Errors
/// Fails if the arguments are invalid or the step fails.
pub async fn run(
    words: &[&str],
    connect: impl Fn(StoreAddress, Option<&Path>) -> Result<ConnectOptions>,
) -> Result<()> {
    let reporter = &Reporter::plain();
    let own = &Account::own();
    let address = |host, port| {
        StoreAddress::from_parts(host, port).with_context(|| format!("{host} {port} is not an address"))
    };
    let program =
        |release: &str, template| anyhow::Ok(builds::in_directory(template, &release.parse()?, own)?.program);
    if let Some((entry, arguments)) = Entry::parse(words) {
        return supervised::run(&entry, arguments);
    }
    match *words {
        ["sentinels", verb @ ("check" | "upgrade"), release, template, ref servers @ ..] => {
            let kind = if template.is_empty() {
                HostKind::Packages
            } else {
                HostKind::Directory(template.to_owned())
            };
            let servers = servers.iter().filter_map(|server| server.parse().ok()).collect();
            let goal = Goal { release: release.parse()?, kind, servers };
            if verb == "check" {
                sentinel_host::check(&goal)
            } else {
                sentinel_host::upgrade(&goal, reporter).await
            }
        }
        ["check-start", release, _, server] if !Path::new(server).is_file() => {
            reporter.note(format!("{release} was not tried, because there is no binary {server}"));
            Ok(())
        }
        ["check-start", release, config, server] => {
            check_start(release, config, Build::identify(server.as_ref(), None, own)?, own).await
        }
        ["save-snapshot", release, host, port, dir, check] => {
            save(release, &connect(address(host, port)?, None)?, dir, Some(check)).await
        }
        ["sentinel-file", release, file] => fit_sentinel(release, file.as_ref()),
        ["set-aside", "keep", _, _] => Ok(()),
        ["set-aside", "move", release, dir] => set_aside(&release.parse()?, dir.as_ref()),
        ["set-aside", CONVERT, release, dir] => convert_only_copy(&release.parse()?, dir.as_ref()),
        ["start-store", release, from, host, port, config, program, ref arguments @ ..] => {
            select_files(release, from, StoreAddress::from_parts(host, port), &resolved(config)?)?;
            Err(Command::new(program).args(arguments).exec()).with_context(|| format!("cannot run {program}"))
        }
        ["store-process", _, "install", release, template] => {
            program(release, template).map(|path| reporter.note(path.to_string_lossy()))
        }
        ["store-process", _, "check", release, template, config] => {
            check_start(release, config, builds::in_directory(template, &release.parse()?, own)?, own).await
        }
        ["store-process", beside, "save", release, _, host, port, dir] => {
            save(release, &connect(address(host, port)?, Some(beside.as_ref()))?, dir, None).await
        }
        ["store-process", _, "stop", port] => {
            let port = port.parse()?;
            let ips = server_ips(port);
            let process = Process::listening_at(&ips, port);
            ensure!(
                process.is_some() || !is_listened_at(&ips, port),
                "port {port} belongs to several processes or to another user, so none was stopped: write a stop hook that identifies the server"
            );
            process.map(Process::terminate).transpose()?;
            while process.is_some_and(Process::runs) {
                reporter.pause().await?;
            }
            Ok(())
        }
        ["store-process", _, "start", release, template, config, dir, port] => {
            let port = port.parse()?;
            if is_listened_at(&server_ips(port), port) {
                return Ok(());
            }
            let mut server = Command::new(program(release, template)?);
            Err(server.args([config, "--daemonize", "yes"]).current_dir(dir).exec())
                .context("cannot run the server")
        }
        ["install-package", "install", release, package, _unit] => install(&release.parse()?, package),
        ["install-package", "check", release, package, config, user] => {
            let account = Account::named(user, user)?;
            let packages = packages_of(&release.parse()?, package)?;
            packages.fetch()?;
            check_start(
                release,
                config,
                Build::identify(&Path::new("/usr/bin").join(package), Some(packages), &account)?,
                &account,
            )
            .await
        }
        _ => bail!(
            "wrong arguments: see the comment at the top of {}.sh",
            words.first().unwrap_or(&"the hook")
        ),
    }
}

/// Returns the local addresses at which the sidecar reaches its server on `port`, since another process may have that port
/// elsewhere. They are unknown for a hook that is run by hand, and for a server behind a forwarded address.
fn server_ips(port: u16) -> Vec<IpAddr> {
    let resolved = env::var(STORE_VARIABLE).ok().and_then(|store| store.to_socket_addrs().ok());
    let on_port = resolved.into_iter().flatten().filter(|address| address.port() == port);
    on_port.map(|address| address.ip()).filter(|ip| ip.is_loopback() || is_own_ip(*ip)).collect()
}

fn level(release: &str) -> Result<StoreVersion> {
    releases::level(&release.parse()?).with_context(|| format!("{release} is no release of Redis or Valkey"))
}

fn resolved(config: &str) -> Result<PathBuf> {
    fs::canonicalize(config).with_context(|| format!("there is no config file {config}"))
}

fn suffixed(file: &Path, suffix: &str) -> PathBuf {
    format!("{}.{suffix}", file.display()).into()
}

/// Returns the release that a config file is currently set up for, as recorded by [`select_files`].
fn release_of(config: &Path) -> Option<String> {
    Some(fs::read_to_string(suffixed(config, "release")).ok()?.trim().to_owned())
}

fn read(config: &Path) -> Result<ConfigFiles> {
    ConfigFiles::read(config, config.parent().unwrap_or(config))
}

fn write(files: &ConfigFiles) -> Result<()> {
    files
        .contents()
        .filter(|(.., is_changed)| *is_changed)
        .try_for_each(|(file, content, _)| Account::own().replace(file, &content, false))
}

/// Test-starts `build` with the config and ACL files that [`select_files`] would choose for it.
async fn check_start(release: &str, config: &str, mut build: Build, account: &Account) -> Result<()> {
    let config = resolved(config)?;
    let is_kept = release_of(&config).as_deref() != Some(release);
    let own = |file: &Path| {
        Some(suffixed(file, release))
            .filter(|copy| is_kept && copy.exists())
            .unwrap_or_else(|| file.to_owned())
    };
    let files = account.run(|| {
        let config = read(&own(&config))?;
        let acl = config.path("aclfile").map(|file| own(&file));
        Ok(ServerFiles { acl: acl.as_deref().map(ConfigFiles::read_acl).transpose()?, config })
    })?;
    build.version = builds::number(&release.parse()?);
    let setup = TrialSetup { build: &build, given: &[], account, reporter: &Reporter::plain() };
    let started = setup.settings_with(&files).await;
    started.map(drop).map_err(|why| anyhow!("{why:#}; correct or remove any line that it rejects"))
}

/// Prepares the config and ACL files for starting `release`. An upgrade backs up the files of the old release `from`, and a
/// rollback restores that backup. The server is then configured to replicate from `master`, if given.
fn select_files(release: &str, from: &str, master: Option<StoreAddress>, config: &Path) -> Result<()> {
    let copy = |from: &Path, to: &Path| {
        command::run(Command::new("cp").args(["-p", "--"]).args([from, to])).map(drop)
    };
    let is_switch = release_of(config).as_deref().unwrap_or(from) != release;
    let last = read(config)?;
    if is_switch {
        let acl = read(config)?.path("aclfile");
        for file in [config].into_iter().chain(acl.as_deref()).filter(|file| file.exists()) {
            if release != from {
                copy(file, &suffixed(file, from))?;
            } else if suffixed(file, from).exists() {
                copy(file, &suffixed(file, "left"))?;
                Account::own().replace(file, &fs::read(suffixed(file, from))?, false)?;
            }
        }
    }
    fs::write(suffixed(config, "release"), format!("{release}\n"))?;
    let mut files = read(config)?;
    if is_switch && release == from {
        carry_vitals(&last, &mut files);
    }
    // Until 6.2, users without rules for channels may use all; from 7.0 on, none.
    let has_open_channels =
        level(from)?.number() < (7, 0, 0) && !lacks_option(level(release)?, "acl-pubsub-default");
    if is_switch && release != from && has_open_channels && files.value("acl-pubsub-default").is_none() {
        files.set_value("acl-pubsub-default", b"allchannels");
    }
    files.set_role(master.filter(|_| !files.is_on("cluster-enabled")).as_ref());
    write(&files)
}

/// Keeps a `restored` config from loading older files than the `last` one, or from evicting more keys.
fn carry_vitals(last: &ConfigFiles, restored: &mut ConfigFiles) {
    let (dir, data, limit) = (&last.dir, &vital::configured_files(last), vital::configured_limit(last));
    // The last config may have been edited since the server read it, so the files have to bear it out.
    let newest = if data.appends {
        Some(FileKind::Log)
    } else {
        data.is_snapshot_begun_after_log(dir).then_some(FileKind::Snapshot)
    };
    let lacking = Vitals { dir, data, newest, limit: Some(&limit) }.lacking_in(restored);
    lacking.iter().for_each(|(name, value)| restored.set_value(name, value));
}

fn fit_sentinel(release: &str, file: &Path) -> Result<()> {
    let mut files = read(&resolved(&file.to_string_lossy())?)?;
    files.fit_sentinel(level(release)?);
    write(&files)
}

fn refit<'a>(release: &Release, dir: &Path, files: DataFiles, reporter: &'a Reporter) -> Refit<'a> {
    let judge = Judge {
        dir: dir.to_owned(),
        files,
        release: release.clone(),
        renamed: Vec::new(),
        modules: Modules::Unknown,
        drops_module_keys: false,
        // The hook doesn't know the server's users.
        drops_transactions: releases::replays_as_default_user(release),
        last_writer: None,
    };
    Refit { judge, reporter }
}

fn set_aside(release: &Release, dir: &Path) -> Result<()> {
    let mut data = DataFiles::of(&Settings::new());
    let reporter = Reporter::plain();
    data.appends = ["appendonly.aof", "appendonlydir"].iter().any(|name| dir.join(name).exists());
    let refit = refit(release, dir, data, &reporter);
    // The conversion has a runtime of its own, which needs another thread.
    if let Fitted::Empty(why) = Account::own().run(|| refit.for_replica(false))? {
        reporter.note(format!("the server starts empty, because {why}"));
    }
    Ok(())
}

fn convert_only_copy(release: &Release, dir: &Path) -> Result<()> {
    // An outdated snapshot may have the default name.
    let snapshot = env::var(SNAPSHOT_VARIABLE).ok().filter(|name| dir.join(name).is_file());
    let names = snapshot.map(|name| ("dbfilename".to_owned(), name.into_bytes()));
    let mut data = DataFiles::found_in(dir, &Settings::from_iter(names));
    let reporter = Reporter::plain();
    if !data.exist(dir) {
        reporter.note(format!("there is nothing to convert in {}", dir.display()));
        return Ok(());
    }
    data.appends = !data.append_only(dir).is_empty();
    let refit = refit(release, dir, data, &reporter);
    let save = if env::var_os(SAVED_VARIABLE).is_some() {
        FinalSave::Done
    } else if env::var_os(NEEDS_LOG_VARIABLE).is_some() {
        FinalSave::Unknown
    } else {
        FinalSave::Presumed
    };
    Account::own().run(|| refit.for_only_copy_of_either_kind(save)).map_err(|why| {
        anyhow!("the master would start empty, because {why:#}; its files are unchanged, so start it with its last release again")
    })
}

async fn save(release: &str, options: &ConnectOptions, dir: &str, check: Option<&str>) -> Result<()> {
    let mut server = Connection::open(options).await?;
    let reporter = Reporter::plain();
    let own = Account::own();
    let data = DataFiles::of(&current_settings(&mut server).await?);
    keep_snapshot(&mut server, b"BGSAVE", &data, dir.as_ref(), &own, &reporter).await?;
    let kept = Path::new(dir).join(data.backup());
    let checked = match check {
        Some(check) => command::run(Command::new(check).arg(&kept)).map(drop),
        None => own.run(|| verify_snapshot(&kept, &release.parse()?, &reporter)),
    };
    checked.with_context(|| format!("{release} can't read {}", kept.display()))?;
    reporter
        .note(format!("the snapshot from before the upgrade, which {release} can read: {}", kept.display()));
    Ok(())
}

fn packages_of(release: &Release, package: &str) -> Result<Packages> {
    ensure!(
        package.starts_with(release.store()),
        "{release} is not in {package}: use [upgrade.host] to change the product"
    );
    Packages::owning(&Path::new("/usr/bin").join(package))?.available(str::to_owned, &builds::number(release))
}

fn install(release: &Release, package: &str) -> Result<()> {
    let packages = packages_of(release, package)?;
    let product = release.store();
    if packages.are_installed()? {
        return Ok(());
    }
    packages.install()?;
    Reporter::plain().note(format!("installed {} {}", packages.names.join(", "), packages.version));
    let unit = format!("{product}-sentinel");
    let file = PathBuf::from(format!("/etc/{product}/sentinel.conf"));
    systemctl(&["daemon-reload"])?;
    if file.exists() && systemctl(&["is-active", &unit]).is_ok() {
        systemctl(&["stop", &unit])?;
        fit_sentinel(&release.to_string(), &file)?;
        systemctl(&["start", &unit])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_config_keeps_the_append_only_file_on_only_if_that_exists() {
        for has_log in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (config, original) = (
                dir.path().join("redis.conf"),
                format!("dir {}\nappendfilename shop.aof\n", dir.path().display()),
            );
            fs::write(&config, &original).unwrap();
            select_files("redis-8.0", "redis-7.0", None, &config).unwrap();
            fs::write(&config, original + "appendonly yes\n").unwrap();
            if has_log {
                fs::write(dir.path().join("shop.aof"), "").unwrap();
            }
            select_files("redis-7.0", "redis-7.0", None, &config).unwrap();
            assert_eq!(read(&config).unwrap().is_on("appendonly"), has_log);
        }
    }

    #[test]
    fn a_restored_config_keeps_a_raised_limit_and_the_newest_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let config = dir.path().join("redis.conf");
        let original = "appendonly yes\nmaxmemory 10mb\nmaxmemory-policy allkeys-lru\ntimeout 1\n";
        fs::write(&config, original).unwrap();
        select_files("redis-8.0", "redis-7.0", None, &config).unwrap();
        let changes = "appendonly no\ndbfilename new.rdb\nmaxmemory 1000000000\ntimeout 2\n";
        fs::write(&config, format!("{original}{changes}")).unwrap();
        fs::write(dir.path().join("new.rdb"), "REDIS0009").unwrap();

        select_files("redis-7.0", "redis-7.0", None, &config).unwrap();
        let restored = read(&config).unwrap();
        let values = ["appendonly", "dbfilename", "maxmemory", "timeout"].map(|name| restored.value(name));
        assert_eq!(values, ["no", "new.rdb", "1000000000", "1"].map(|value| Some(value.into())));
    }
}
