//! `segue init`, which generates the sidecar configs and keys for a running cluster. It doesn't change anything in the cluster.
//!
//! | module | purpose |
//! |---|---|
//! | `cluster` | discovers all servers, starting from one |
//! | `hooks` | hook definitions, and the trait that a family implements to detect how its servers are started |
//! | `set_up` | installs a generated directory as a systemd service |
//! | `instance` | names and paths of a sidecar's files and systemd units |
//! | `config` | generates each config file |
//! | `ports` | checks that the new sidecars' ports are free |
//! | `keys` | the mesh CA and its certificates |
//! | `tls` | TLS files for connecting to the servers |

mod cluster;
mod config;
mod files;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
pub mod hooks;
mod instance;
pub(crate) mod keys;
mod ports;
pub mod set_up;
pub mod tls;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use segue_base::tls::{Files, Keys};
use segue_config::{
    Config, ConfigError, Credentials, KnownProtocol, Secret, StoreAddress, admin::TOKEN_FILE,
    problem::ConfigErrorKind,
};
use segue_store::{driver::Probe, family::Wording};

use crate::{Error, scrape, token};
pub use cluster::{NEEDS_PORT, Node};
use config::Content;
pub use config::{Member, USUAL, Way};
pub(crate) use config::{Ports, SLOTS_MAX};
pub(crate) use files::create_directory;
use files::{replace, write_new};
use hooks::{Hook, PASSWORD_FILE, REQUIRED, Recipes, SYSTEM_DIRECTORY, Starter};
pub use instance::Instance;
pub use keys::CERTIFICATE_DAYS;

/// The keys, certificates and passwords that `init` may write beside a config.
pub const SECRET_FILES: [&str; 11] = [
    keys::KEY_FILE,
    keys::CERTIFICATE_FILE,
    keys::CA_FILE,
    tls::KEY_FILE,
    tls::CERTIFICATE_FILE,
    tls::CA_FILE,
    tls::CLIENT_KEY_FILE,
    tls::CLIENT_CERTIFICATE_FILE,
    hooks::PASSWORD_FILE,
    MANAGER_PASSWORD_FILE,
    TOKEN_FILE,
];
use keys::MeshCa;

pub const CONFIG_FILE: &str = "segue.toml";
pub const CA_DIRECTORY: &str = "ca";
/// Name of the file, next to the config, that holds the managers' (Sentinels') password.
const MANAGER_PASSWORD_FILE: &str = "sentinel.password";
const WITNESS: &str = "w1";
/// The script that installs a generated directory and starts its sidecar under systemd.
const SET_UP: &str = "set-up.sh";

/// The options of `segue init`. See the command's help for details.
pub struct InitOptions {
    pub store: StoreAddress,
    pub username: Option<String>,
    pub password_file: Option<PathBuf>,
    pub manager_password_file: Option<PathBuf>,
    pub tls: Option<Files>,
    pub out: PathBuf,
    pub program: Option<String>,
    pub hooks: Vec<Hook>,
    pub systemd: bool,
    pub store_user: Option<String>,
    pub links: bool,
    pub witness: Option<String>,
    pub ports: Option<u16>,
    pub opens_metrics: bool,
}

/// Prompts the operator for information that is available neither from the options nor from the servers.
pub trait Questions {
    /// Returns whether an operator is present to answer prompts.
    fn is_interactive(&self) -> bool;
    /// Prompts with `question`. Returns `None` if no answer is given.
    fn ask(&self, question: &str) -> Option<String>;
    /// Like [`Self::ask`], but doesn't echo the answer or trim its whitespace.
    fn ask_secretly(&self, question: &str) -> Option<String>;
}

/// The dependencies that the caller supplies: the cluster's server family, sample scripts, and a way to prompt the operator.
pub struct Context<'a> {
    pub protocol: &'a str,
    pub probe: &'a dyn Probe,
    pub recipes: &'a dyn Recipes,
    pub wording: &'a Wording,
    /// Protocols against which the written config files are validated.
    pub protocols: &'a [KnownProtocol<'a>],
    /// Looks up the contents of a sample script in `config/hooks` by name.
    pub script: fn(&str) -> Option<&'static str>,
    pub questions: &'a dyn Questions,
}

/// Discovers the cluster, generates a directory for each sidecar, and returns the resulting plan.
///
/// # Errors
/// A server can't be reached, an option is missing, or the directory can't be written.
pub async fn run(options: &InitOptions, context: &Context<'_>) -> Result<Plan, Error> {
    let Context { probe, questions, wording, .. } = *context;
    if options.out.exists() {
        return Err(Error::failed(format_args!(
            "{0} exists already: specify a new directory with --out, or renew its certificates with --renew --out {0}",
            options.out.display()
        )));
    }
    let keys = options.tls.as_ref().map(tls::keys).transpose()?;
    let manager_password = options.manager_password_file.as_deref().map(password).transpose()?;
    let manager_login = manager_password.clone().map(|password| Credentials {
        username: None,
        password_file: PathBuf::new(),
        password,
    });
    let store = cluster::behind_manager(&options.store, manager_login.as_ref(), keys.as_ref(), probe).await?;
    let credentials = match &options.password_file {
        Some(file) => Some(credentials(options, file)?),
        None if questions.is_interactive() && cluster::wants_login(&store, keys.as_ref(), probe).await => {
            asked_login(questions, &options.out)
        }
        None => None,
    };
    let nodes = cluster::find(&store, credentials.as_ref(), keys.as_ref(), probe, wording).await?;
    let access = Access { credentials, manager_password, keys, has_own_keys: false };
    let mut plan = Plan::new(options, nodes, access, context)?;
    ports::check(&mut plan, probe).await?;
    plan.write(&options.out, context)?;
    Ok(plan)
}

fn credentials(options: &InitOptions, file: &Path) -> Result<Credentials, Error> {
    let password = password(file)?;
    Ok(Credentials { username: options.username.clone(), password_file: file.to_owned(), password })
}

pub(crate) fn password(file: &Path) -> Result<Secret, Error> {
    Secret::from_file(file).map_err(|reason| {
        Error::invalid(format_args!("cannot read the password in {}: {reason}", file.display()))
    })
}

/// Prompts for credentials when the server requires them.
fn asked_login(questions: &dyn Questions, out: &Path) -> Option<Credentials> {
    let password = questions.ask_secretly("The server wants a password:")?;
    Some(Credentials {
        username: questions.ask("User that the sidecars log in with (empty for the default user):"),
        password_file: out.join("n1").join(PASSWORD_FILE),
        password: Secret::new(password),
    })
}

/// The credentials and TLS keys that the sidecars use to connect to the servers and their managers.
pub struct Access {
    pub credentials: Option<Credentials>,
    pub(crate) manager_password: Option<Secret>,
    /// The TLS keys, or `None` if the servers don't use TLS.
    pub keys: Option<Arc<Keys>>,
    /// Whether each sidecar reuses its own server's TLS files instead of `keys`.
    pub(crate) has_own_keys: bool,
}

/// The planned sidecars for a cluster, and the settings from which their files are generated.
pub struct Plan {
    pub nodes: Vec<PlannedNode>,
    pub members: Vec<Member>,
    pub way: Way,
    pub access: Access,
    pub has_shards: bool,
    /// Whether the sidecars run under systemd, installed by `config/hooks/set-up.sh`.
    pub uses_systemd: bool,
    /// Whether the sidecars stop or start the server processes directly.
    pub runs_stores: bool,
    /// Whether the generated configs serve the metrics to other hosts.
    pub opens_metrics: bool,
    /// How the servers are started. `Unknown` if the operator's hooks handle every step.
    starter: Starter,
    hooks: Vec<Hook>,
}

pub struct PlannedNode {
    pub node: Node,
    /// The directory on the node's host where the sidecar's files are to be installed.
    pub directory: PathBuf,
}

impl Plan {
    pub(crate) fn new(
        options: &InitOptions,
        nodes: Vec<Node>,
        access: Access,
        context: &Context<'_>,
    ) -> Result<Self, Error> {
        let mut on_host: BTreeMap<String, u16> = BTreeMap::new();
        let mut members = Vec::new();
        let has_shards = nodes.iter().any(|node| node.description.has_shards);
        let mut ports = |host: &str| {
            let number = on_host.entry(host.to_owned()).or_default();
            let ports = Ports::of(*number, options.ports, has_shards);
            *number = number.saturating_add(1);
            ports.ok_or_else(|| {
                Error::failed("the ports of the sidecars would exceed 65535: choose lower --ports")
            })
        };
        for node in &nodes {
            members.push(Member::of(node, ports(node.address.host())?));
        }
        let witness = options.witness.clone().or_else(|| {
            (nodes.len() == 2)
                .then(|| context.questions.ask("Two sidecars agree on nothing while one is away. Host for a third one, which only votes:"))
                .flatten()
        });
        if let Some(host) = witness {
            let ports = ports(&host)?;
            members.push(Member::witness(WITNESS.to_owned(), host, ports));
        }
        let shares_host = on_host.values().any(|number| *number > 1);

        let starter = starter(options, &nodes, shares_host, context);
        let way = way(options, &nodes, &starter, has_shards, shares_host, context)?;
        if options.systemd && shares_host {
            return Err(Error::failed(
                "--systemd sets up one sidecar per host, and a host has several servers: use segue deploy, which sets up one for each",
            ));
        }
        let uses_systemd = matches!(starter, Starter::Package(_)) || options.systemd;
        let is_given = |name: &str| options.hooks.iter().any(|hook| hook.name == name);
        let runs_stores =
            !uses_systemd && starter != Starter::Unknown && !(is_given("stop") && is_given("start"));
        let starter = if REQUIRED.into_iter().all(is_given) {
            Starter::Unknown
        } else {
            let hooks = format!("or give your own hooks with --hook: {}", REQUIRED.join(", "));
            check_starter(starter, &nodes, context.wording, &hooks)?
        };
        let planned = nodes
            .into_iter()
            .map(|node| Ok(PlannedNode { directory: directory(&node, &options.out, shares_host)?, node }));
        Ok(Self {
            nodes: planned.collect::<Result<_, Error>>()?,
            members,
            way,
            access,
            has_shards,
            uses_systemd,
            runs_stores,
            starter,
            hooks: options.hooks.clone(),
            opens_metrics: options.opens_metrics,
        })
    }

    /// Builds the plan for `segue deploy`, which always uses systemd and interception so that no server has to be reconfigured.
    pub(crate) fn for_deployment(
        nodes: Vec<Node>,
        members: Vec<Member>,
        access: Access,
        program: Option<&str>,
        context: &Context<'_>,
    ) -> Result<Self, Error> {
        let starter = nodes.first().map_or(Starter::Unknown, |first| context.recipes.starter(first, program));
        let has_shards = nodes.iter().any(|node| node.description.has_shards);
        let store_user = members.iter().find_map(|member| member.user.clone()).unwrap_or_default();
        let planned = |(node, member): (Node, &Member)| PlannedNode {
            node,
            directory: member.instance.directory().into(),
        };
        Ok(Self {
            starter: check_starter(starter, &nodes, context.wording, "or use segue init with hooks")?,
            nodes: nodes.into_iter().zip(&members).map(planned).collect(),
            members,
            way: Way::Interception { store_user, bus: has_shards },
            access,
            has_shards,
            uses_systemd: true,
            runs_stores: false,
            opens_metrics: false,
            hooks: Vec::new(),
        })
    }

    /// Returns whether this is a standalone server, which is upgraded by restarting it in place.
    #[must_use]
    pub fn is_single(&self) -> bool {
        self.nodes.len() == 1 && !self.has_shards
    }

    /// Returns whether any host runs more than one of the planned sidecars.
    #[must_use]
    pub fn shares_host(&self) -> bool {
        let hosts: BTreeSet<_> = self.members.iter().map(|member| &member.host).collect();
        hosts.len() < self.members.len()
    }

    /// Returns the server of a member, or `None` for a witness.
    pub fn node(&self, member: &Member) -> Option<&PlannedNode> {
        self.nodes.iter().find(|planned| planned.node.id == member.id)
    }

    /// Returns the number of managers (such as Sentinels) that monitor the servers.
    #[must_use]
    pub fn managers(&self) -> u64 {
        self.nodes.iter().map(|planned| planned.node.description.sentinels).max().unwrap_or_default()
    }

    /// Returns whether the sidecars should keep the master's address usable during an upgrade, because nothing else directs
    /// clients to a new master.
    #[must_use]
    pub fn keeps_address(&self) -> bool {
        let has_hook = self.hooks.iter().any(|hook| hook.name == "master_moved");
        self.way != Way::Links
            && self.nodes.len() > 1
            && !self.has_shards
            && self.managers() == 0
            && !has_hook
    }

    /// Returns the replicas that must be reconfigured to replicate through a sidecar, each paired with the member whose sidecar
    /// it should connect to. The result is empty if there are managers such as Sentinel, because they would make the master a
    /// replica of its own sidecar.
    pub fn follow(&self) -> Vec<(&PlannedNode, &Member)> {
        let master = self.nodes.iter().find(|planned| planned.node.description.is_master);
        let master = master.and_then(|master| self.members.iter().find(|member| member.id == master.node.id));
        let Some(master) =
            master.filter(|_| self.way == Way::Links && !self.has_shards && self.managers() == 0)
        else {
            return Vec::new();
        };
        // A replica lists its source first.
        let source = |replica: &PlannedNode| {
            let source = replica.node.description.neighbours.first();
            self.members
                .iter()
                .find(|member| member.store.as_ref() == source && member.id != replica.node.id)
                .unwrap_or(master)
        };
        let secondaries = self.nodes.iter().filter(|planned| !planned.node.description.is_master);
        secondaries.map(|secondary| (secondary, source(secondary))).collect()
    }

    /// Writes all sidecars' directories to `out` atomically.
    fn write(&self, out: &Path, context: &Context<'_>) -> Result<(), Error> {
        let failed = Error::cannot("write", out);
        let parent = out.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let new = tempfile::Builder::new().prefix(".segue-init-").tempdir_in(parent).map_err(failed)?;
        let ca_directory = new.path().join(CA_DIRECTORY);
        create_directory(&ca_directory).map_err(failed)?;
        let ca = MeshCa::create(&ca_directory)?;
        for member in &self.members {
            let directory = new.path().join(&member.id);
            create_directory(&directory).map_err(failed)?;
            let mut files = self.files(member, context)?;
            files.extend(ca.files(&member.id)?);
            let token = token::generate().map_err(Error::failed)?;
            files.push((TOKEN_FILE.to_owned(), token::file_text(&token), 0o600));
            for (name, text, mode) in files {
                let file = directory.join(name);
                file.parent().map_or(Ok(()), create_directory).map_err(failed)?;
                write_new(&file, &text, mode).map_err(failed)?;
            }
            Config::load(&directory.join(CONFIG_FILE), context.protocols).map_err(rejected_options)?;
        }
        if self.opens_metrics {
            write_new(&new.path().join(scrape::CONFIG_FILE), &self.prometheus_config(), 0o644)
                .map_err(failed)?;
        }
        fs::rename(new.path(), out).map_err(failed)?;
        // The directory has moved, so there is nothing to remove.
        let _moved = new.keep();
        Ok(())
    }

    /// Returns the name, contents and mode of each of a sidecar's files, except for its mesh keys and admin token.
    pub(crate) fn files(
        &self,
        member: &Member,
        context: &Context<'_>,
    ) -> Result<Vec<(String, String, u32)>, Error> {
        let planned = self.node(member);
        let mut files = vec![(CONFIG_FILE.to_owned(), self.config(member, planned, context.protocol), 0o644)];
        files.extend(self.scripts(planned.is_some(), context));
        if planned.is_some() {
            files.extend(self.access.keys.as_deref().map(tls::copies).transpose()?.unwrap_or_default());
            let of_stores = self.access.credentials.as_ref().map(|login| &login.password);
            let of_managers = self.access.manager_password.as_ref();
            for (name, password) in [(PASSWORD_FILE, of_stores), (MANAGER_PASSWORD_FILE, of_managers)] {
                let text = password.map(|password| format!("{}\n", password.reveal()));
                files.extend(text.map(|text| (name.to_owned(), text, 0o600)));
            }
        }
        Ok(files)
    }

    /// The cluster has no name, so it is labelled with its first server's address.
    fn prometheus_config(&self) -> String {
        let cluster = self.nodes.first().map(|first| first.node.address.to_string()).unwrap_or_default();
        let addresses = self.members.iter().map(|member| member.at(member.ports.metrics)).collect();
        scrape::prometheus_config(&[scrape::Targets { cluster, addresses }])
    }

    fn config(&self, own: &Member, planned: Option<&PlannedNode>, protocol: &str) -> String {
        let description = planned.map(|planned| &planned.node.description);
        Content {
            own,
            members: &self.members,
            way: &self.way,
            uses_tls: self.access.keys.is_some() || self.access.has_own_keys,
            auth_clients: planned.map(|planned| planned.node.auth_clients).unwrap_or_default(),
            has_login: self.access.credentials.is_some(),
            username: self.access.credentials.as_ref().and_then(|login| login.username.as_deref()),
            manager_password_file: self.access.manager_password.as_ref().map(|_| MANAGER_PASSWORD_FILE),
            data_dir: description.and_then(|found| Some(found.data_dir.as_ref()?.display().to_string())),
            has_shards: self.has_shards,
            keeps_address: self.keeps_address(),
            opens_metrics: self.opens_metrics,
            starter: &self.starter,
            uses_systemd: self.uses_systemd,
            hooks: &self.hooks,
            protocol,
        }
        .text()
    }

    /// Returns the name, contents and mode of each script that a sidecar needs.
    fn scripts(&self, has_server: bool, context: &Context<'_>) -> Vec<(String, String, u32)> {
        let of_server = context.recipes.scripts(&self.starter).iter().copied().filter(|_| has_server);
        let names = self.uses_systemd.then_some(SET_UP).into_iter().chain(of_server);
        names.filter_map(|name| Some((name.to_owned(), (context.script)(name)?.to_owned(), 0o755))).collect()
    }
}

/// Converts a validation error in a generated config into an error about the options. The file name is omitted because the file
/// gets deleted.
fn rejected_options(error: ConfigError) -> Error {
    let ConfigErrorKind::Problems(problems) = &error.why else { return error.into() };
    let problems: Vec<_> =
        problems.iter().map(|problem| format!("{}: {}", problem.place, problem.message)).collect();
    Error::invalid(format_args!(
        "these options give an invalid config: {}. For supervisord or runit, omit --hook: segue check --live then prints the hooks",
        problems.join("; ")
    ))
}

/// Checks that Segue can restart the servers without custom hooks. If it can't, the advice in `hooks` is appended to the error
/// message.
fn check_starter(starter: Starter, nodes: &[Node], wording: &Wording, hooks: &str) -> Result<Starter, Error> {
    if let Some(Node { address, .. }) = nodes.iter().find(|node| node.description.config_file.is_none()) {
        return Err(Error::failed(format_args!(
            "the server at {address} was started without a configuration file, so it can't be restarted: start it with one, {hooks}"
        )));
    }
    match (starter, nodes.first()) {
        (Starter::Unknown, Some(Node { address, description, .. })) => Err(Error::failed(format_args!(
            "the server at {address} runs {}, which doesn't show where other releases are: give their path with --program, such as {}, {hooks}",
            description.program.as_deref().unwrap_or(Path::new("an unknown binary")).display(),
            wording.example_program
        ))),
        (Starter::Program(program), _) => {
            Ok(Starter::Program(std::path::absolute(program).map_err(Error::invalid)?.display().to_string()))
        }
        (starter, _) => Ok(starter),
    }
}

/// Determines how the servers are started, prompting the operator if that can't be detected.
fn starter(options: &InitOptions, nodes: &[Node], shares_host: bool, context: &Context<'_>) -> Starter {
    let Some(first) = nodes.first() else { return Starter::Unknown };
    let starter = match context.recipes.starter(first, options.program.as_deref()) {
        // A package has one program and one unit for all servers of a host.
        Starter::Package(_) if shares_host => Starter::Unknown,
        starter => starter,
    };
    if starter != Starter::Unknown || !options.hooks.is_empty() || first.description.config_file.is_none() {
        return starter;
    }
    let example = context.wording.example_program;
    let program =
        context.questions.ask(&format!("Path of the server's binary in every release, such as {example}:"));
    program.map_or(Starter::Unknown, Starter::Program)
}

/// Chooses between explicit links and interception for routing server traffic through the sidecars.
fn way(
    options: &InitOptions,
    nodes: &[Node],
    starter: &Starter,
    has_shards: bool,
    shares_host: bool,
    context: &Context<'_>,
) -> Result<Way, Error> {
    let of_package = match starter {
        Starter::Package(user) if !shares_host && !options.links => Some(user.clone()),
        _ => None,
    };
    let has_managers = nodes.iter().any(|node| node.description.sentinels > 0);
    let needs_user = (has_shards || has_managers) && !shares_host && !options.links;
    let store_user = options.store_user.clone().or(of_package);
    let question = format!("User that the servers run as, such as {}:", context.wording.example_user);
    let asked = || needs_user.then(|| context.questions.ask(&question)).flatten();
    match store_user.or_else(asked) {
        Some(_) if shares_host => {
            Err(Error::failed("several servers run on one host: use segue deploy, or omit --store-user"))
        }
        Some(store_user) => Ok(Way::Interception { store_user, bus: has_shards }),
        None if needs_user && !has_shards => Err(Error::failed(format_args!(
            "{}s watch the servers, and would take them off explicit links: specify the user that the servers run as with \
             --store-user, so that the kernel redirects their connections; or see --links in {}",
            context.wording.manager, context.wording.manager_guide
        ))),
        None if needs_user => Err(Error::failed(
            "the nodes of a cluster with shards keep their addresses if the kernel redirects their connections: name the user \
             that the servers run as by --store-user, or let them announce the addresses of their sidecars by --links",
        )),
        None => Ok(Way::Links),
    }
}

/// Returns the installation directory for a node's sidecar files. A node on the local host uses them where they were generated.
fn directory(node: &Node, out: &Path, shares_host: bool) -> Result<PathBuf, Error> {
    if node.is_on_loopback() {
        let out = std::path::absolute(out).map_err(Error::failed)?;
        return Ok(out.join(&node.id));
    }
    Ok(if shares_host { format!("{SYSTEM_DIRECTORY}-{}", node.id) } else { SYSTEM_DIRECTORY.to_owned() }
        .into())
}

/// Renews the mesh certificate in each node directory under `out`, and returns the names of those nodes.
pub fn renew(out: &Path) -> Result<Vec<String>, Error> {
    let failed = Error::cannot("renew", out);
    let ca = MeshCa::read(&out.join(CA_DIRECTORY))?;
    let mut renewed = Vec::new();
    for entry in fs::read_dir(out).map_err(failed)? {
        let directory = entry.map_err(failed)?.path();
        let Some(node) = directory.file_name().and_then(|name| name.to_str()) else { continue };
        if !directory.join(keys::CERTIFICATE_FILE).is_file() {
            continue;
        }
        let identity = ca.issue(node)?;
        // A sidecar reads both files again once one of them has changed, and keeps the old ones while they don't match.
        replace(&directory.join(keys::KEY_FILE), &identity.key, 0o600).map_err(failed)?;
        replace(&directory.join(keys::CERTIFICATE_FILE), &identity.certificate, 0o644).map_err(failed)?;
        renewed.push(node.to_owned());
    }
    renewed.sort();
    Ok(renewed)
}
