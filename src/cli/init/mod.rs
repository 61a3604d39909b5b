//! `segue init`: writes what the sidecars of a running cluster need. Nothing in the cluster is changed.
//!
//! | module | holds |
//! |---|---|
//! | `cluster` | finds all stores from one of them |
//! | `hooks` | chooses hooks by the way in which the stores were started |
//! | `config` | the text of each config file |
//! | `keys` | the CA of the mesh, and its certificates |
//! | `tls` | files for stores that use TLS |
//! | `next_steps` | what the operator does next |
//! | `questions` | asks the operator |

mod cluster;
mod config;
mod hooks;
mod keys;
mod next_steps;
mod questions;
mod tls;

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use segue_base::tls::Keys;
use segue_config::{Config, Credentials, KnownProtocol, Secret, StoreAddress};

use super::{Exit, Failure, print, sample};
use crate::registry;
use cluster::Node;
use config::{Content, Member, Ports, Way};
use hooks::{Hook, Hooks, Login, PASSWORD_FILE, SYSTEM_FOLDER, Starter};
use keys::MeshCa;
use questions::Questions;
use tls::TlsArgs;

/// Protocol of the stores that can describe their cluster.
const PROTOCOL: &str = "redis";
const CONFIG_FILE: &str = "segue.toml";
const CA_FOLDER: &str = "ca";
/// Folder of the sidecar's state that `segue.service` provides.
const SYSTEM_STATE_DIR: &str = "/var/lib/segue";
/// Name of the file with the sentinels' password, beside the config.
const SENTINEL_PASSWORD_FILE: &str = "sentinel.password";
const WITNESS: &str = "w1";
/// Scripts that hooks of `config/hooks/store-process.sh` need, and those of packages as well.
const SCRIPTS: [&str; 4] = ["start-store.sh", "set-aside.sh", "check-start.sh", "save-snapshot.sh"];
const PACKAGE_SCRIPTS: &[&str] = &["install-package.sh", "run-as-root.sh", "sentinel-file.sh"];
const PROGRAM_SCRIPTS: &[&str] = &["store-process.sh"];
/// Starts a sidecar under systemd from the written folder.
const SET_UP: &str = "set-up.sh";

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  segue init --store 10.0.0.1:6379                                 write a folder for each node to segue-nodes
  segue init --store 10.0.0.1:6379 --password-file redis.password  the same where stores ask for a password
  segue init --store 10.0.0.1:6379 --witness 10.0.0.9              for two nodes: a third sidecar, which only votes
  segue init --store 127.0.0.1:6401 --program /opt/redis-VERSION/bin/redis-server
  segue init --renew                                               new certificates for the folders in segue-nodes

It reads the cluster, and changes nothing there. What it can't find out it asks for, or names the option.")]
pub struct InitArgs {
    /// A store of the cluster, through which the others are found.
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "renew")]
    pub store: Option<StoreAddress>,
    /// User that the sidecars log in to the stores with.
    #[arg(long, value_name = "NAME", requires = "password_file")]
    pub username: Option<String>,
    /// File with the password of the stores.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// File with the password of the sentinels, if they have one.
    #[arg(long, value_name = "FILE")]
    pub sentinel_password_file: Option<PathBuf>,
    #[command(flatten)]
    pub tls: TlsArgs,
    /// New folder for what is written.
    #[arg(long, value_name = "DIR", default_value = "segue-nodes")]
    pub out: PathBuf,
    /// Program of every release, with VERSION for its number.
    #[arg(long, value_name = "PATH")]
    pub program: Option<String>,
    /// Hook to use instead of the chosen one, such as 'stop=systemctl stop redis'; repeatable.
    #[arg(long = "hook", value_name = "NAME=COMMAND", value_parser = hooks::parse_hook)]
    pub hooks: Vec<Hook>,
    /// User that the stores run as. The kernel then redirects their connections; see segue intercept.
    #[arg(long, value_name = "NAME")]
    pub store_user: Option<String>,
    /// Let stores name the sidecars' addresses, also where the kernel could redirect their connections.
    #[arg(long, conflicts_with = "store_user")]
    pub links: bool,
    /// Host for a sidecar without a store, which only votes.
    #[arg(long, value_name = "HOST")]
    pub witness: Option<String>,
    /// First of the ports that the sidecars use, four for each on a host, or five in a cluster with shards
    /// [default: 7401, 9901, 9902 and 9464, also 17401].
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    pub ports: Option<u16>,
    /// Make new certificates for the folders that were written before.
    #[arg(long, conflicts_with_all = ["store", "witness", "program"])]
    pub renew: bool,
    /// Print what was written as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Writes the folders, or renews their certificates. With `asks`, questions can be put to the operator.
///
/// # Errors
/// A store can't be reached, something must be given as an option, or the folder can't be written.
pub async fn run(args: &InitArgs, protocols: &[KnownProtocol<'_>], asks: bool) -> Result<(), Failure> {
    let Some(store) = &args.store else { return renew(&args.out, args.json) };
    if args.out.exists() {
        return Err(Failure::failed(format_args!(
            "{0} exists already: name a new folder by --out, or renew its certificates by --renew --out {0}",
            args.out.display()
        )));
    }
    let keys = args.tls.keys()?;
    let probe = registry::family(PROTOCOL).and_then(|family| family.probe);
    let probe = probe.ok_or_else(|| Failure::failed("no store can be asked for its cluster"))?;
    let questions = Questions::new(asks);
    let credentials = match &args.password_file {
        Some(file) => Some(credentials(args, file)?),
        None if asks && cluster::wants_login(store, keys.as_ref(), &*probe).await => {
            asked_login(&questions, &args.out)
        }
        None => None,
    };
    let nodes = cluster::find(store, credentials.as_ref(), keys.as_ref(), &*probe).await?;
    let sentinel_password = args.sentinel_password_file.as_deref().map(password).transpose()?;
    let plan = Plan::new(args, nodes, Access { credentials, sentinel_password, keys }, &questions)?;
    plan.write(&args.out, protocols)?;
    if args.json {
        print(&format!("{:#}\n", plan.json(&args.out)))
    } else {
        print(&plan.next_steps(&args.out))
    }
}

fn credentials(args: &InitArgs, file: &Path) -> Result<Credentials, Failure> {
    let password = password(file)?;
    Ok(Credentials { username: args.username.clone(), password_file: file.to_owned(), password })
}

fn password(file: &Path) -> Result<Secret, Failure> {
    Secret::from_file(file).map_err(|reason| Failure {
        exit: Exit::Usage,
        message: format!("segue: cannot read the password in {}: {reason}", file.display()),
    })
}

/// Asks for the login of the stores, which want one.
fn asked_login(questions: &Questions, out: &Path) -> Option<Credentials> {
    let password = questions.ask_secretly("The store wants a password:")?;
    Some(Credentials {
        username: questions.ask("User that the sidecars log in with (empty for the default user):"),
        password_file: out.join("n1").join(PASSWORD_FILE),
        password: Secret::new(password),
    })
}

/// What the sidecars need to reach the stores and their sentinels.
#[derive(Default)]
struct Access {
    credentials: Option<Credentials>,
    sentinel_password: Option<Secret>,
    /// Absent for stores without TLS.
    keys: Option<Arc<Keys>>,
}

/// What is written for a cluster.
struct Plan {
    nodes: Vec<PlannedNode>,
    members: Vec<Member>,
    way: Way,
    access: Access,
    has_shards: bool,
    /// Whether `config/hooks/set-up.sh` starts the sidecars.
    uses_systemd: bool,
    /// Whether `config/hooks/store-process.sh` stops or starts the stores.
    runs_stores: bool,
}

struct PlannedNode {
    node: Node,
    hooks: Hooks,
    /// Folder of its files on its host.
    folder: PathBuf,
}

impl Plan {
    fn new(
        args: &InitArgs,
        nodes: Vec<Node>,
        access: Access,
        questions: &Questions,
    ) -> Result<Self, Failure> {
        let mut on_host: BTreeMap<String, u16> = BTreeMap::new();
        let mut members = Vec::new();
        let has_shards = nodes.iter().any(|node| node.description.has_shards);
        let mut ports = |host: &str| {
            let number = on_host.entry(host.to_owned()).or_default();
            let ports = Ports::of(*number, args.ports, has_shards);
            *number = number.saturating_add(1);
            ports.ok_or_else(|| {
                Failure::failed("the ports of the sidecars would exceed 65535: choose lower --ports")
            })
        };
        for node in &nodes {
            members.push(Member::of(node, ports(node.address.host())?));
        }
        let witness = args.witness.clone().or_else(|| {
            (nodes.len() == 2)
                .then(|| questions.ask("Two sidecars agree on nothing while one is away. Host for a third one, which only votes:"))
                .flatten()
        });
        if let Some(host) = witness {
            let ports = ports(&host)?;
            members.push(Member { id: WITNESS.to_owned(), store: None, bus_port: None, host, ports });
        }
        let shares_host = on_host.values().any(|number| *number > 1);

        let starter = starter(args, &nodes, shares_host, questions);
        let way = way(args, &nodes, &starter, has_shards, shares_host, questions)?;
        let uses_systemd = matches!(starter, Starter::Package(_)) && !shares_host;
        let is_given = |name: &str| args.hooks.iter().any(|hook| hook.name == name);
        let runs_stores = matches!(starter, Starter::Program(_)) && !(is_given("stop") && is_given("start"));
        let credentials = access.credentials.as_ref();
        let login = Login {
            username: credentials.and_then(|login| login.username.as_deref()),
            has_password: credentials.is_some(),
            uses_tls: access.keys.is_some(),
        };
        let planned = nodes.into_iter().map(|node| {
            let folder = folder(&node, &args.out, shares_host)?;
            let hooks = hooks::choose(&node, &starter, &folder.display().to_string(), login, &args.hooks);
            Ok(PlannedNode { hooks: hooks.map_err(Failure::failed)?, folder, node })
        });
        Ok(Self {
            nodes: planned.collect::<Result<_, Failure>>()?,
            members,
            way,
            access,
            has_shards,
            uses_systemd,
            runs_stores,
        })
    }

    /// Writes all folders, or none.
    fn write(&self, out: &Path, protocols: &[KnownProtocol<'_>]) -> Result<(), Failure> {
        let failed =
            |error: io::Error| Failure::failed(format_args!("cannot write {}: {error}", out.display()));
        let parent = out.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let new = tempfile::Builder::new().prefix(".segue-init-").tempdir_in(parent).map_err(failed)?;
        let ca_folder = new.path().join(CA_FOLDER);
        create_folder(&ca_folder).map_err(failed)?;
        let ca = MeshCa::create(&ca_folder)?;
        for member in &self.members {
            let folder = new.path().join(&member.id);
            create_folder(&folder).map_err(failed)?;
            let identity = ca.issue(&member.id)?;
            let planned = self.nodes.iter().find(|planned| planned.node.id == member.id);
            let mut files = vec![
                (CONFIG_FILE.to_owned(), self.config(member, planned), 0o644),
                (keys::CERTIFICATE_FILE.to_owned(), identity.certificate, 0o644),
                (keys::KEY_FILE.to_owned(), identity.key, 0o600),
                (keys::CA_FILE.to_owned(), ca.certificate.clone(), 0o644),
            ];
            files.extend(self.scripts(planned.map(|planned| &planned.hooks)));
            if planned.is_some() {
                files.extend(self.access.keys.as_deref().map(tls::copies).transpose()?.unwrap_or_default());
                let of_stores = self.access.credentials.as_ref().map(|login| &login.password);
                let of_sentinels = self.access.sentinel_password.as_ref();
                for (name, password) in [(PASSWORD_FILE, of_stores), (SENTINEL_PASSWORD_FILE, of_sentinels)] {
                    let text = password.map(|password| format!("{}\n", password.reveal()));
                    files.extend(text.map(|text| (name.to_owned(), text, 0o600)));
                }
            }
            for (name, text, mode) in files {
                let file = folder.join(name);
                file.parent().map_or(Ok(()), create_folder).map_err(failed)?;
                write_new(&file, &text, mode).map_err(failed)?;
            }
            Config::load(&folder.join(CONFIG_FILE), protocols)?;
        }
        fs::rename(new.path(), out).map_err(failed)?;
        // The folder has moved, so there is nothing to remove.
        let _moved = new.keep();
        Ok(())
    }

    fn config(&self, own: &Member, planned: Option<&PlannedNode>) -> String {
        let description = planned.map(|planned| &planned.node.description);
        Content {
            own,
            members: &self.members,
            way: &self.way,
            uses_tls: self.access.keys.is_some(),
            has_login: self.access.credentials.is_some(),
            username: self.access.credentials.as_ref().and_then(|login| login.username.as_deref()),
            sentinel_password_file: self.access.sentinel_password.as_ref().map(|_| SENTINEL_PASSWORD_FILE),
            state_dir: self.uses_systemd.then_some(SYSTEM_STATE_DIR),
            data_dir: description.and_then(|found| Some(found.data_dir.as_ref()?.display().to_string())),
            has_shards: self.has_shards,
            hooks: planned.map(|planned| &*planned.hooks.hooks).unwrap_or_default(),
            protocol: PROTOCOL,
        }
        .text()
    }

    /// Returns the scripts for a sidecar with these hooks, or for a witness: name, text and mode of each.
    fn scripts(&self, hooks: Option<&Hooks>) -> Vec<(String, String, u32)> {
        let mut names = Vec::from_iter(self.uses_systemd.then_some(SET_UP));
        let root_scripts = hooks.map(|hooks| &*hooks.root_scripts).unwrap_or_default();
        if hooks.is_some_and(|hooks| hooks.uses_samples) {
            names.extend(SCRIPTS);
            names.extend_from_slice(if root_scripts.is_empty() { PROGRAM_SCRIPTS } else { PACKAGE_SCRIPTS });
        }
        let samples =
            names.into_iter().filter_map(|name| Some((name.to_owned(), sample::text(name)?.to_owned())));
        let of_root = root_scripts.iter().map(|(name, text)| (format!("hooks/{name}"), text.clone()));
        samples.chain(of_root).map(|(name, text)| (name, text, 0o755)).collect()
    }
}

/// Finds out how the stores are started. Where they don't tell, the operator is asked.
fn starter(args: &InitArgs, nodes: &[Node], shares_host: bool, questions: &Questions) -> Starter {
    let Some(first) = nodes.first() else { return Starter::Unknown };
    let starter = match Starter::of(first, args.program.as_deref()) {
        // A package has one program and one unit for all stores of a host.
        Starter::Package(_) if shares_host => Starter::Unknown,
        starter => starter,
    };
    if starter != Starter::Unknown || !args.hooks.is_empty() || first.description.config_file.is_none() {
        return starter;
    }
    let example = format!("/opt/redis-{}/bin/redis-server", hooks::VERSION);
    let program = questions.ask(&format!("Path of the store's program in every release, such as {example}:"));
    program.map_or(Starter::Unknown, Starter::Program)
}

/// Chooses how stores reach each other through the sidecars.
fn way(
    args: &InitArgs,
    nodes: &[Node],
    starter: &Starter,
    has_shards: bool,
    shares_host: bool,
    questions: &Questions,
) -> Result<Way, Failure> {
    let of_package = match starter {
        Starter::Package(package) if !shares_host && !args.links => Some(package.user.to_owned()),
        _ => None,
    };
    let has_sentinels = nodes.iter().any(|node| node.description.sentinels > 0);
    let needs_user = has_shards && !shares_host && !args.links;
    let store_user = args.store_user.clone().or(of_package);
    let asked = || needs_user.then(|| questions.ask("User that the stores run as, such as redis:")).flatten();
    match store_user.or_else(asked) {
        Some(_) if shares_host => Err(Failure::failed(
            "several stores run on one host, whose connections can't be told apart: leave out --store-user",
        )),
        // Sentinels take the replicas' addresses from the master, so it has to see the real ones.
        Some(store_user) => Ok(Way::Interception {
            store_user,
            mode: if has_sentinels { "tproxy" } else { "redirect" },
            bus: has_shards,
        }),
        None if needs_user => Err(Failure::failed(
            "the nodes of a cluster with shards keep their addresses if the kernel redirects their connections: name the user \
             that the stores run as by --store-user, or let them announce the addresses of their sidecars by --links",
        )),
        None => Ok(Way::Links),
    }
}

/// Returns the folder of a node's files on its host. On this one, they stay where they are written.
fn folder(node: &Node, out: &Path, shares_host: bool) -> Result<PathBuf, Failure> {
    if node.is_on_loopback() {
        let out = std::path::absolute(out).map_err(Failure::failed)?;
        return Ok(out.join(&node.id));
    }
    Ok(if shares_host { format!("{SYSTEM_FOLDER}-{}", node.id) } else { SYSTEM_FOLDER.to_owned() }.into())
}

/// Makes new certificates for all folders that have one.
fn renew(out: &Path, as_json: bool) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::failed(format_args!("cannot renew {}: {error}", out.display()));
    let ca = MeshCa::read(&out.join(CA_FOLDER))?;
    let mut renewed = Vec::new();
    for entry in fs::read_dir(out).map_err(failed)? {
        let folder = entry.map_err(failed)?.path();
        let Some(node) = folder.file_name().and_then(|name| name.to_str()) else { continue };
        if !folder.join(keys::CERTIFICATE_FILE).is_file() {
            continue;
        }
        let identity = ca.issue(node)?;
        // A sidecar reads both files again once one of them has changed, and keeps the old ones while they don't match.
        replace(&folder.join(keys::KEY_FILE), &identity.key, 0o600).map_err(failed)?;
        replace(&folder.join(keys::CERTIFICATE_FILE), &identity.certificate, 0o644).map_err(failed)?;
        renewed.push(node.to_owned());
    }
    renewed.sort();
    if as_json {
        return print(&format!("{:#}\n", serde_json::json!({ "folder": out, "renewed": renewed })));
    }
    print(&next_steps::after_renewal(out, &renewed))
}

fn replace(file: &Path, text: &str, mode: u32) -> io::Result<()> {
    let new = file.with_extension("new");
    segue_base::atomic_file::remove(&new)?;
    write_new(&new, text, mode)?;
    fs::rename(new, file)
}

fn create_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Writes a file that does not exist yet, with its mode from the beginning.
fn write_new(file: &Path, text: &str, mode: u32) -> io::Result<()> {
    let mut created = fs::File::options().write(true).create_new(true).mode(mode).open(file)?;
    created.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests;
