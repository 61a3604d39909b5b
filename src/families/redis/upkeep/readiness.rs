//! Checks that this node's server can replicate from every peer, and that it could replace its master.

use segue_redis::{JSON_CAVEAT, releases};
use segue_store::{
    driver::{ConnectOptions, DriverError},
    upkeep::{Obstacle, Readiness, Roles, Source},
};

use super::set;
use crate::{
    RedisDriver, acl,
    connection::{StoreError, connect, not_yet},
    effective::{Effective, config_command, is_ignored},
    info::Info,
    probe::binds_remotely,
    promotion::{self, Finding, Kind, Observed, Occasion, Response},
    replica_login::{self, Login},
    survey, write_refusal,
};

/// A server's `INFO` output and effective configuration.
struct Described {
    info: Info,
    effective: Effective,
}

impl Described {
    async fn read(options: &ConnectOptions) -> Result<Self, DriverError> {
        let mut server = connect(options).await?;
        let read = async {
            let config = config_command(&mut server).await?;
            Ok::<_, StoreError>(Self {
                info: server.info().await?,
                effective: Effective::read(&mut server, &config).await?,
            })
        };
        read.await.map_err(not_yet(options))
    }

    fn observed(&self) -> Observed {
        Observed { info: self.info.clone(), settings: self.effective.settings.clone() }
    }

    fn login(&self) -> Login {
        ["masteruser", "masterauth"].map(|name| self.effective.text(name))
    }
}

pub async fn check(driver: &RedisDriver, roles: &Roles<'_>) -> Result<Readiness, DriverError> {
    let options = driver.directory.own_options().await?;
    let own = Described::read(&options).await?;
    let mut found = Readiness::default();
    if roles.replaces.is_some() {
        check_switchover(&options, &own, roles, &mut found).await.map_err(not_yet(&options))?;
    }
    if own.effective.has_config && !is_ignored("masterauth", roles.ignored) {
        check_logins(driver, roles, &own, &mut found).await?;
    }
    if let Some(master) = roles.peers.iter().find(|peer| Some(&peer.node) == roles.replaces.as_ref())
        && own.info.get("slave_priority") != Some("0")
    {
        let theirs = Described::read(&driver.directory.connect_options(&master.store).await).await?;
        compare(&own, &theirs, &master.node, roles.ignored, &mut found);
    }
    let is_since_7 = roles.to.and_then(releases::level).is_some_and(|level| level.major >= 7);
    if is_since_7 && !own.info.is_since(7, 0) {
        check_protection(&own.effective, roles, &mut found);
    }
    let changes_product =
        roles.to.zip(own.info.release()).is_some_and(|(to, from)| to.store() != from.store());
    if changes_product && ["ReJSON", "json"].iter().any(|name| own.effective.modules.contains_key(*name)) {
        found.notes.push(format!("only the JSON writes in docs/redis.md are replicated, and {JSON_CAVEAT}"));
    }
    Ok(found)
}

/// Checks for problems that would block a switchover to or from this node's server, or cause it to lose writes.
async fn check_switchover(
    options: &ConnectOptions,
    own: &Described,
    roles: &Roles<'_>,
    found: &mut Readiness,
) -> Result<(), StoreError> {
    let mut refuse = |problem: String, remedy: String| found.obstacles.push(Obstacle { problem, remedy });
    let missing = survey::missing_to_change_roles(options, &own.info).await?;
    if !missing.is_empty() {
        let problem =
            format!("the sidecar can't change the server's role without {}", survey::listed(&missing));
        refuse(problem, survey::remedy(options, &missing));
    }
    if let Some(reason) = write_refusal::reason(options).await? {
        let problem = format!("the master refuses writes, so no switchover could be confirmed: {reason}");
        refuse(problem, "fix that first".to_owned());
    }
    let may_lead = own.info.is_master() || own.info.get("slave_priority") != Some("0");
    if may_lead
        && let Some(finding) = promotion::writable(&own.observed(), "the server")
        && !is_ignored(finding.setting, roles.ignored)
    {
        found.obstacles.push(finding.obstacle());
    }
    Ok(())
}

/// Tests this server's replication credentials against every peer. If they fail, looks for working ones on another node, and
/// applies them if `may_fix` is set.
async fn check_logins(
    driver: &RedisDriver,
    roles: &Roles<'_>,
    own: &Described,
    found: &mut Readiness,
) -> Result<(), DriverError> {
    let refusal = async |login: &Login| {
        for peer in &roles.peers {
            if let Err(error) = try_login(driver, peer, login).await {
                return Some((peer, error));
            }
        }
        None
    };
    let Some((peer, error)) = refusal(&own.login()).await else { return Ok(()) };
    let Source { node, dial, .. } = peer;
    let problem = format!("the server could not replicate from {node} at {dial}: {error}");
    let remedy = match &error {
        StoreError::Redis(error) if error.code() == Some("DENIED") => {
            format!("set a password on {node}, or run CONFIG SET protected-mode no there")
        }
        StoreError::Redis(error) if !error.is_io_error() => {
            "run CONFIG SET masterauth PASSWORD here, and set masteruser if replicas have a user".to_owned()
        }
        StoreError::Login(_) => "run CONFIG SET masterauth \"\" here".to_owned(),
        _ => return Err(DriverError::NotYet(format!("{problem}; check bind on {node}, and the firewall"))),
    };
    let mut candidates = Vec::new();
    for peer in &roles.peers {
        let theirs = Described::read(&driver.directory.connect_options(&peer.store).await).await?;
        candidates.push((format!("that of {}", peer.node), theirs.login()));
    }
    candidates.push(("its requirepass".to_owned(), [String::new(), own.effective.text("requirepass")]));
    for (source, login) in
        candidates.into_iter().filter(|(_, login)| !login[1].is_empty() && *login != own.login())
    {
        if refusal(&login).await.is_some() {
            continue;
        }
        if roles.may_fix {
            driver.change_unsaved(|unsaved| unsaved.has_login = true)?;
            let options = driver.directory.own_options().await?;
            let mut server = connect(&options).await?;
            for (name, value) in ["masteruser", "masterauth"]
                .into_iter()
                .zip(&login)
                .filter(|(name, value)| own.effective.text(name) != **value)
            {
                set(&mut server, name, value.as_bytes()).await.map_err(not_yet(&options))?;
            }
        }
        found.notes.push(format!(
            "the server's masterauth does not work with {node}, so the upgrade sets it to {source}; before a hand-over, do that yourself"
        ));
        return Ok(());
    }
    found.obstacles.push(Obstacle { problem, remedy });
    Ok(())
}

async fn try_login(driver: &RedisDriver, peer: &Source, login: &Login) -> Result<(), StoreError> {
    let options = driver.directory.connect_options(&peer.store).await;
    // Only the config of the peer says whether its link uses TLS.
    let address = if options.keys.is_some() { &peer.store } else { &peer.dial };
    replica_login::try_at(address.clone(), &options, login).await
}

/// Compares this node's server with its master, and reports differences that would affect clients if it were promoted.
fn compare(own: &Described, master: &Described, name: &str, ignored: &[String], found: &mut Readiness) {
    let (here, there) = (&own.effective, &master.effective);
    let mut refuse = |setting: &str, problem: String, remedy: String| {
        let remedy = format!("{remedy}, or add \"{setting}\" to ignore_settings in [upgrade]");
        let problem = format!("the server could not replace {name} as master: {problem}");
        found.obstacles.extend((!is_ignored(setting, ignored)).then_some(Obstacle { problem, remedy }));
    };
    if let (Some(own), Some(theirs)) = (&here.users, &there.users) {
        for (user, line) in theirs {
            if let Some(lacking) = acl::shortfall(line, own.get(user)) {
                let remedy =
                    format!("run ACL SETUSER {user} here with the rules that ACL LIST shows on {name}");
                refuse(&format!("user {user}"), format!("it lacks the user {user} with {lacking}"), remedy);
            }
        }
    }
    for module in there.modules.keys().filter(|module| !here.modules.contains_key(*module)) {
        refuse(
            &format!("module {module}"),
            format!("it lacks the module {module}"),
            "add its loadmodule and restart the server".to_owned(),
        );
    }
    let appends = |server: &Effective| server.text("appendonly") == "yes";
    if appends(there) && here.text("appendonly") == "no" {
        refuse(
            "appendonly",
            format!("appendonly is on only on {name}"),
            "run CONFIG SET appendonly yes".to_owned(),
        );
    } else if !there.text("save").is_empty()
        && here.has_config
        && here.text("save").is_empty()
        && !appends(here)
    {
        refuse(
            "save",
            format!("only {name} saves snapshots"),
            format!("run CONFIG SET save \"{}\"", there.text("save")),
        );
    }
    let findings = promotion::judge(&master.observed(), &own.observed(), "this node", ignored);
    // The master's own check reports whether it is writable.
    let refuses = |finding: &&Finding| {
        finding.response(Occasion::Preflight) == Response::Refuse && finding.kind != Kind::Writable
    };
    found.obstacles.extend(findings.iter().filter(refuses).map(Finding::obstacle));
    let visible = [
        "maxmemory",
        "maxmemory-policy",
        "maxclients",
        "min-replicas-to-write",
        "notify-keyspace-events",
        "appendfsync",
    ];
    let differs = |setting: &&str| {
        here.settings
            .get(*setting)
            .zip(there.settings.get(*setting))
            .is_some_and(|(own, theirs)| own != theirs)
    };
    let differing: Vec<_> =
        visible.into_iter().filter(differs).filter(|setting| !is_ignored(setting, ignored)).collect();
    found.notes.extend(
        (!differing.is_empty())
            .then(|| format!("as master, the server would differ from {name} in {}", differing.join(", "))),
    );
}

/// Checks for behavior changes in Redis 7.0 that would lock clients out even with an unchanged config.
fn check_protection(own: &Effective, roles: &Roles<'_>, found: &mut Readiness) {
    let default_user = own.users.as_ref().and_then(|users| users.get("default"));
    let is_open = default_user
        .map_or(own.text("requirepass").is_empty(), |user| user.split(' ').any(|rule| rule == "nopass"));
    let is_exposed = is_open && own.text("protected-mode") == "yes" && binds_remotely(&own.text("bind"));
    if is_exposed && !is_ignored("protected-mode", roles.ignored) {
        found.obstacles.push(Obstacle {
            problem:
                "from 7.0 on, protected-mode refuses other hosts in spite of bind, unless there is a password"
                    .to_owned(),
            remedy: "set a password, or run CONFIG SET protected-mode no".to_owned(),
        });
    }
    let note = "from 7.0 on, DEBUG, MODULE LOAD and CONFIG SET dir need enable-debug-command, enable-module-command and enable-protected-configs";
    found.notes.push(note.to_owned());
}
