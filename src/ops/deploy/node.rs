//! The part of `segue deploy` that runs on a host, as root. `segue remote` reads one [`Request`] and prints the answer, both in JSON.

use std::{
    fs,
    net::{IpAddr, ToSocketAddrs},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use segue_config::{Secret, StoreAddress};
use segue_hosts::{
    command::{run, tool},
    packages::Packages,
    systemd::{Unit, systemctl},
};
use segue_store::driver::StoreDescription;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::members::Members;
use crate::init::{
    CONFIG_FILE,
    hooks::{PASSWORD_FILE, SYSTEM_FOLDER},
    keys,
    set_up::{self, PROGRAM},
};

/// Exists from a change of the config until the sidecar has been replaced, so that a rerun completes that.
const STALE: &str = "/run/segue-deploy.stale";
const TAKEOVER_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    Inspect(Search),
    /// Names and texts of the sidecar's files.
    Install(Vec<(String, String)>),
    Remove,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Search {
    /// A port that the operator has specified.
    pub port: Option<u16>,
    /// The logins to try, of which `None` is no login.
    pub logins: Vec<Option<Login>>,
    /// True if those in the server's own config may be tried as well.
    pub may_guess: bool,
    pub is_witness: bool,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub username: Option<String>,
    pub password: String,
}

/// The result of a family's search on a host.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Found {
    Server(Box<Server>),
    /// A manager, with the address of its master.
    Manager(StoreAddress),
    /// A server that accepts none of the logins.
    Locked,
    Nothing,
}

#[derive(Serialize, Deserialize)]
pub struct Server {
    pub description: StoreDescription,
    pub port: u16,
    /// The user that it runs as.
    pub user: String,
    pub login: Option<Login>,
    pub manager_password: Option<String>,
    /// Names and texts of the sidecar's copies of its TLS files.
    pub tls_files: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
pub struct Inspection {
    pub found: Found,
    pub ips: Vec<IpAddr>,
    /// The hosts that the server or the sidecar's config refers to.
    pub neighbours: Vec<Neighbour>,
    /// The sidecar's config, if there is one.
    pub config: Option<String>,
    pub mesh_ca: Option<String>,
    /// False in the answer of a package of Segue 0.3, which would reject `[admin] hide_keys` and has no challenge for its token.
    #[serde(default)]
    pub is_after_0_3: bool,
}

/// Another host, as this one resolves it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Neighbour {
    pub host: String,
    pub ips: Vec<IpAddr>,
    pub names: Vec<String>,
}

/// Carries out a request. `find` is the family's search for its server.
///
/// # Errors
/// The reason and the remedy, for an operator.
pub async fn answer(
    request: Request,
    find: impl AsyncFn(&Search) -> Result<Found>,
    sample: fn(&str) -> Option<&'static str>,
) -> Result<Value> {
    Ok(match request {
        Request::Inspect(search) => json!(inspect(search, find).await?),
        Request::Install(files) => json!(install(&files, sample)?),
        Request::Remove => json!(remove()?),
    })
}

async fn inspect(mut search: Search, find: impl AsyncFn(&Search) -> Result<Found>) -> Result<Inspection> {
    let directory = Path::new(SYSTEM_FOLDER);
    let config = fs::read_to_string(directory.join(CONFIG_FILE)).ok();
    let members = config.as_deref().map(Members::parse).transpose()?.unwrap_or_default();
    if let (true, Ok(password)) = (search.may_guess, Secret::from_file(&directory.join(PASSWORD_FILE))) {
        let login = Login { username: members.node.username.clone(), password: password.reveal().to_owned() };
        search.logins.insert(0, Some(login));
    }
    let found =
        if search.is_witness || members.node.witness { Found::Nothing } else { find(&search).await? };
    let known = match &found {
        Found::Server(server) => &*server.description.neighbours,
        Found::Manager(master) => std::slice::from_ref(master),
        Found::Locked | Found::Nothing => &[],
    };
    let hosts = known.iter().chain(members.peer.iter().filter_map(|peer| peer.address()));
    let neighbours = hosts.map(|address| resolve(address.host())).collect();
    if !matches!(found, Found::Manager(_)) {
        set_up::check_host(matches!(found, Found::Server(_)))?;
    }
    let listed = run(&mut tool("ip", &["-brief", "address"]))?;
    let ips = listed.split([' ', '/', '\n']).filter_map(|word| word.parse().ok()).collect();
    Ok(Inspection {
        found,
        ips,
        neighbours,
        config,
        mesh_ca: fs::read_to_string(directory.join(keys::CA_FILE)).ok(),
        is_after_0_3: true,
    })
}

fn resolve(host: &str) -> Neighbour {
    let ips = (host, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect();
    let listed = run(&mut tool("timeout", &["2", "getent", "hosts", host])).unwrap_or_default();
    Neighbour {
        host: host.to_owned(),
        ips,
        names: listed.split_whitespace().skip(1).map(str::to_owned).collect(),
    }
}

/// Writes the files, and starts the sidecar. A running one is replaced without a refused connection, and only if that is needed.
fn install(files: &[(String, String)], sample: fn(&str) -> Option<&'static str>) -> Result<()> {
    let (directory, group) = (Path::new(SYSTEM_FOLDER), set_up::add_user()?);
    set_up::create_directory(directory)?;
    // An interrupted deployment may still be running here.
    let lock = fs::File::open(directory)?;
    lock.lock()?;
    for (name, text) in files {
        let (file, is_reloaded) =
            (directory.join(name), [keys::CERTIFICATE_FILE, keys::KEY_FILE].contains(&&**name));
        if fs::read(&file).ok().as_deref() != Some(text.as_bytes()) && !is_reloaded {
            fs::write(STALE, "")?;
        }
        set_up::place(&file, text.as_bytes(), group)?;
    }
    let config = directory.join(CONFIG_FILE);
    run(tool(PROGRAM, &["check", "--config"]).arg(&config))?;
    let intercepts = set_up::enable(directory, sample)? && !Path::new(set_up::WITHHELD).exists();
    let unit = Unit("segue.service".to_owned());
    let pid = unit.property("MainPID")?;
    let is_current =
        fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|running| running == Path::new(PROGRAM));
    if pid == "0" {
        systemctl(&["restart", "segue"])
            .with_context(|| format!("the sidecar doesn't start: {}", unit.journal()))?;
    } else if !is_current || Path::new(STALE).exists() {
        unit.control(&["kill", "--kill-who=main", "--signal=SIGUSR2"])?;
        let until = Instant::now() + TAKEOVER_TIME_MAX;
        while unit.property("MainPID")? == pid {
            ensure!(
                Instant::now() < until,
                "the new sidecar doesn't start, and the old one continues: {}",
                unit.journal()
            );
            thread::sleep(POLL_PERIOD);
        }
        intercepts
            .then(|| run(tool(PROGRAM, &["intercept", "install", "--config"]).arg(&config)))
            .transpose()?;
    }
    Ok(segue_base::atomic_file::remove(STALE.as_ref())?)
}

/// Returns whether a package of Segue stays installed. Otherwise the binary goes last, because a rerun needs it.
fn remove() -> Result<bool> {
    set_up::remove()?;
    segue_base::atomic_file::remove(STALE.as_ref())?;
    if Packages::owning(PROGRAM.as_ref()).is_ok() {
        return Ok(true);
    }
    if segue_base::accounts::uid("segue").is_ok() {
        run(&mut tool("userdel", &["segue"]))?;
    }
    fs::remove_file(PROGRAM)?;
    Ok(false)
}
