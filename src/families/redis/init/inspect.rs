//! Finds the server on this host, along with its credentials and TLS files, for `segue deploy`.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use segue_base::{accounts::user_name, tls::AuthClients};
use segue_config::{Secret, StoreAddress};
use segue_hosts::{process::Process, supervisor::Supervisor, systemd::Unit};
use segue_ops::{
    deploy::node::{Found, Login, Search, Server},
    init::{NEEDS_PORT, tls},
};
use segue_store::driver::ConnectOptions;

use crate::{
    files::{
        ConfigFiles,
        access::{self, TlsFiles},
    },
    node::{PRODUCTS, is_sentinel, watched},
    server::{describe::describe, probe::auth_clients},
};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const DEFAULT_PORT: u16 = 6379;

/// A server's settings, read from its systemd unit's command line and its config files, for use before it can be queried.
struct Settings {
    words: Vec<String>,
    files: ConfigFiles,
}

impl Settings {
    fn of(process: Process) -> Result<Self> {
        let pid = process.pid;
        let unit = Unit::of(process).with_context(|| match Supervisor::of(process, Path::new("")) {
            Some(Supervisor { name, .. }) => {
                format!("process {pid} runs under {name}: use segue init and hooks instead")
            }
            None => format!("process {pid} has no systemd unit: use segue init instead"),
        })?;
        let words = unit.words()?;
        let file = words.get(1).map(Path::new).filter(|file| file.is_file());
        let file =
            file.with_context(|| format!("{} specifies no config file: use segue init instead", unit.0))?;
        let dir = process.link("cwd").unwrap_or_default();
        let (files, _) = process.account()?.run(|| ConfigFiles::locate(file, &dir))?;
        Ok(Self { words, files })
    }

    fn get(&self, name: &str) -> Option<String> {
        let given = self
            .words
            .windows(2)
            .rfind(|pair| pair[0].strip_prefix("--") == Some(name))
            .map(|pair| pair[1].clone());
        given.or_else(|| String::from_utf8(self.files.value(name)?).ok()).filter(|value| !value.is_empty())
    }
}

/// Finds the server on this host or, if there is only a Sentinel, the master that it monitors.
///
/// # Errors
/// Fails if there is no matching server, or it isn't managed by systemd.
pub async fn inspect(search: &Search) -> Result<Found> {
    let is_ours = |process: &Process| {
        // Some file systems no longer show the name of a binary that a package has replaced.
        let title = process.title();
        let programs = [process.link("exe"), title.split(' ').next().map(PathBuf::from)];
        let mut names = programs.iter().flatten().filter_map(|program| program.file_name()?.to_str());
        names.any(|name| PRODUCTS.iter().any(|product| name.starts_with(product)))
    };
    let listening = Process::all().filter(is_ours).filter(|process| !process.addresses().is_empty());
    // A child that saves a snapshot may still have the server's sockets.
    let listening = listening.filter(|process| !process.parent().as_ref().is_some_and(is_ours));
    let (sentinels, mut servers): (Vec<_>, Vec<_>) = listening.partition(|process| is_sentinel(*process));
    servers.sort_by_key(|server| ports_of(*server).into_iter().min());
    let on_port = |processes: &[Process], port: Option<u16>| {
        processes.iter().copied().find(|process| port.is_none_or(|port| ports_of(*process).contains(&port)))
    };
    let server = match (search.port, &*servers) {
        (None, [only]) => Some(*only),
        (port, _) => on_port(&servers, port.or(search.likely_port)),
    };
    match (server, on_port(&sentinels, search.port), search.port.or(search.likely_port)) {
        (Some(server), ..) => {
            let others =
                servers.iter().filter(|other| **other != server).map(|other| ports_of(*other)).collect();
            log_in(server, search, &sentinels, others).await
        }
        (None, Some(sentinel), _) if search.port.is_some() || search.may_guess && servers.is_empty() => {
            monitored(&Settings::of(sentinel)?)
        }
        (.., Some(port)) if search.port.is_some() || !servers.is_empty() => {
            bail!("no server or Sentinel listens on port {port}")
        }
        _ if servers.is_empty()
            && Process::all().any(|process| is_ours(&process) && process.title().contains("-server ")) =>
        {
            bail!("the server listens only on a Unix socket. {NEEDS_PORT}")
        }
        _ => bail!(
            "no Redis or Valkey server is running: start it, or specify another host. If it fails to start, run segue rescue there"
        ),
    }
}

fn ports_of(process: Process) -> Vec<u16> {
    process.addresses().iter().map(SocketAddr::port).collect()
}

/// Returns the password of a Sentinel on this host, preferring one that monitors a server on `port`.
fn sentinel_password(sentinels: &[Process], port: u16) -> Option<String> {
    let all: Vec<_> = sentinels.iter().filter_map(|sentinel| Settings::of(*sentinel).ok()).collect();
    let watches_port =
        |sentinel: &&Settings| watched(&sentinel.files).iter().any(|(_, server)| server.port() == port);
    let password = |sentinel: &Settings| access::own_password(|name| sentinel.get(name));
    let found = all.iter().find(watches_port).map_or_else(|| all.iter().find_map(password), password);
    found.map(|password| password.reveal().to_owned())
}

/// Reads the master's address from a Sentinel's config file. Sentinel keeps that file up to date, and reading it needs no
/// credentials.
fn monitored(sentinel: &Settings) -> Result<Found> {
    let lines =
        sentinel.files.directives().filter(|line| line.name == "sentinel" && line.keyword(1) == "monitor");
    let masters: Vec<_> =
        lines.filter_map(|line| StoreAddress::from_parts(&line.keyword(3), &line.keyword(4))).collect();
    let [master] = &*masters else {
        bail!("the Sentinel monitors {} masters: specify a server with --store HOST:PORT", masters.len());
    };
    Ok(Found::Manager(master.clone()))
}

async fn log_in(
    process: Process,
    search: &Search,
    sentinels: &[Process],
    others: Vec<Vec<u16>>,
) -> Result<Found> {
    let settings = Settings::of(process)?;
    let account = process.account()?;
    let uses_tls = ["tls-replication", "tls-cluster"]
        .iter()
        .any(|name| settings.get(name).is_some_and(|value| value.eq_ignore_ascii_case("yes")));
    let port = settings
        .get(if uses_tls { "tls-port" } else { "port" })
        .and_then(|port| port.parse().ok())
        .unwrap_or(DEFAULT_PORT);
    let address: Option<SocketAddr> = process.addresses().into_iter().find(|address| address.port() == port);
    let address = address
        .with_context(|| format!("the server doesn't listen on port {port}, which its config specifies"))?;
    // The server's user controls these paths, so root doesn't read them.
    let read_keys = || {
        let files = TlsFiles::of(|name| Some(settings.files.dir.join(settings.get(name)?)))
            .map_err(|name| anyhow!("the server uses TLS without {name}: use segue init instead"))?;
        let demand =
            settings.get("tls-auth-clients").and_then(|value| AuthClients::named(&value.to_lowercase()));
        let keys = if files.needs_both(demand.unwrap_or_default()) {
            tls::separate_keys(&files.server, &files.client)?
        } else {
            tls::keys(&files.server)?
        };
        Ok((tls::copies(&keys)?.into_iter().map(|(name, text, _)| (name, text)).collect(), keys))
    };
    let (tls_files, keys): (Option<Vec<_>>, _) =
        if uses_tls { Some(account.run(read_keys)?) } else { None }.unzip();
    let get = |name: &str| settings.get(name);
    let own = access::own_password(get).map(|password| access::login(None, password));
    let own = own.into_iter().chain(access::master_login(get));
    let own =
        own.map(|own| Some(Login { username: own.username, password: own.password.reveal().to_owned() }));
    for login in search.logins.iter().cloned().chain(own.filter(|_| search.may_guess)) {
        let credentials =
            login.clone().map(|login| access::login(login.username, Secret::new(login.password)));
        let options = ConnectOptions {
            address: address.into(),
            credentials,
            keys: keys.clone(),
            mark: None,
            limit: ANSWER_TIME_MAX,
            bytes_max: None,
        };
        match describe(&options).await {
            Err(error) if error.is_refused_login() => {}
            described => {
                let description =
                    described.with_context(|| format!("the server at {address} doesn't answer"))?;
                let user = user_name(account.uid);
                let tls_files = tls_files.unwrap_or_default();
                return Ok(Found::Server(Box::new(Server {
                    description,
                    port,
                    user,
                    login,
                    manager_password: sentinel_password(sentinels, port),
                    tls_files,
                    auth_clients: auth_clients(&options).await.unwrap_or_default(),
                    local_ip: Some(address.ip()),
                    others,
                })));
            }
        }
    }
    Ok(Found::Locked)
}
