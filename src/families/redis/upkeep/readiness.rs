//! Checks that this node's server can replicate from every peer, and that it could replace its master.

use std::fmt::Display;

use segue_api::{cause_code::CauseCode, code::Code};
use segue_config::StoreAddress;
use segue_core::Release;
use segue_redis::{JSON_CAVEAT, releases};
use segue_store::{
    control::Store,
    driver::{ConnectOptions, DriverError},
    finding::{Finding, Occasion},
    upkeep::{Roles, Source},
};

use super::{failed_saves, set};
use crate::{
    RedisDriver,
    connection::{StoreError, connect, not_yet, reply::ReplyKind},
    info::Info,
    server::{
        effective::{Effective, is_ignored},
        probe::binds_remotely,
        replica_login::{self, Login},
        write_refusal,
    },
    switchover::promotion::{Observed, Promotion, is_exempt, judge_rights},
};

async fn observe(options: &ConnectOptions) -> Result<Observed, DriverError> {
    Observed::read(&mut connect(options).await?, options).await
}

fn login_of(server: &Observed) -> Login {
    ["masteruser", "masterauth"].map(|name| server.effective.text(name))
}

fn unfit(problem: impl Display, remedy: impl Display) -> Finding {
    Finding::harm(Code::RoleUnfit, problem).with_remedy(remedy)
}

pub async fn check(driver: &RedisDriver, roles: &Roles<'_>) -> Result<Vec<Finding>, DriverError> {
    let options = driver.directory.own_options().await?;
    let own = observe(&options).await?;
    let mut found = Vec::from_iter(failed_saves::judge(driver, &own.info));
    found.extend(failed_saves::judge_without_config(&own.effective));
    let may_lead =
        !own.info.status().is_some_and(|status| status.is_reserve) || is_last_resort(driver, roles).await;
    if roles.replaces.is_some() {
        found.extend(check_switchover(&options, &own).await?);
        found.extend(own.judge_demotion("the server").filter(|_| may_lead));
    }
    if own.effective.has_config && !is_ignored("masterauth", roles.ignored) {
        found.extend(check_logins(driver, roles, &own).await?);
    }
    let is_since_7 = roles.to.and_then(releases::level).is_some_and(|level| level.major >= 7);
    if is_since_7 && !own.info.is_since(7, 0) {
        found.extend(check_protection(&own.effective));
    }
    let is_valkey_8 = |release: &Release| release.store() == "valkey" && release.major() >= 8;
    if roles.to.is_some_and(is_valkey_8) && !own.info.release().as_ref().is_some_and(is_valkey_8) {
        found.push(note_on_valkey(&own.info));
    }
    let changes_product =
        roles.to.zip(own.info.release()).is_some_and(|(to, from)| to.store() != from.store());
    if changes_product && ["ReJSON", "json"].iter().any(|name| own.effective.modules.contains_key(*name)) {
        found.push(Finding::note(format!(
            "only the JSON writes in docs/redis.md are replicated, and {JSON_CAVEAT}"
        )));
    }
    found.retain(|finding| !is_exempt(finding, roles.ignored));
    if let Some(master) = roles.peers.iter().find(|peer| Some(&peer.node) == roles.replaces.as_ref())
        && may_lead
    {
        let promotion = Promotion {
            master: observe(&driver.directory.connect_options(&master.store).await).await?,
            successor: own,
            name: "this node".to_owned(),
            ignored: roles.ignored.to_vec(),
            waived: Some(Vec::new()),
        };
        found.extend(promotion.judge_successor());
    }
    Ok(found)
}

pub async fn obstacle_to_relief(
    driver: &RedisDriver,
    master: &StoreAddress,
    ignored: &[String],
    waived: Vec<CauseCode>,
) -> Result<Option<String>, DriverError> {
    let promotion = Promotion {
        master: observe(&driver.directory.connect_options(master).await).await?,
        successor: observe(&driver.directory.own_options().await?).await?,
        name: "it".to_owned(),
        ignored: ignored.to_vec(),
        waived: Some(waived),
    };
    Ok(promotion.permit(Occasion::Rollback, false).err().map(|objection| objection.into_cause().to_string()))
}

/// Returns whether no other replica is eligible for promotion, in which case even one with priority 0 gets the master role.
pub async fn is_last_resort(driver: &RedisDriver, roles: &Roles<'_>) -> bool {
    for peer in roles.peers.iter().filter(|peer| Some(&peer.node) != roles.replaces.as_ref()) {
        if driver.status_of(&peer.store).await.is_ok_and(|status| !status.is_reserve) {
            return false;
        }
    }
    true
}

/// Checks for problems that would block a switchover to or from this node's server.
async fn check_switchover(options: &ConnectOptions, own: &Observed) -> Result<Vec<Finding>, DriverError> {
    let mut found = Vec::from_iter(judge_rights(options, &own.info, "the server").await?);
    if let Some(reason) = write_refusal::reason(options).await.map_err(not_yet(options))? {
        let problem = format!("the master refuses writes, so no switchover could be confirmed: {reason}");
        found.push(unfit(problem, "fix that first"));
    }
    Ok(found)
}

/// Tests this server's replication credentials against every peer. If they fail, looks for working ones on another node, and
/// applies them if `may_fix` is set.
async fn check_logins(
    driver: &RedisDriver,
    roles: &Roles<'_>,
    own: &Observed,
) -> Result<Option<Finding>, DriverError> {
    let refusal = async |login: &Login| {
        for peer in &roles.peers {
            if let Err(error) = try_login(driver, peer, login).await {
                return Some((peer, error));
            }
        }
        None
    };
    let Some((peer, error)) = refusal(&login_of(own)).await else { return Ok(None) };
    let Source { node, dial, .. } = peer;
    let problem = format!("the server could not replicate from {node} at {dial}: {error}");
    let remedy = match &error {
        error if error.reply() == Some(ReplyKind::Protected) => {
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
        let theirs = observe(&driver.directory.connect_options(&peer.store).await).await?;
        candidates.push((format!("that of {}", peer.node), login_of(&theirs)));
    }
    candidates.push(("its requirepass".to_owned(), [String::new(), own.effective.text("requirepass")]));
    for (source, login) in
        candidates.into_iter().filter(|(_, login)| !login[1].is_empty() && *login != login_of(own))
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
        return Ok(Some(Finding::note(format!(
            "the server's masterauth does not work with {node}, so the upgrade sets it to {source}; before a hand-over, do that yourself"
        ))));
    }
    Ok(Some(Finding { setting: Some("masterauth".to_owned()), ..unfit(problem, remedy) }))
}

async fn try_login(driver: &RedisDriver, peer: &Source, login: &Login) -> Result<(), StoreError> {
    let options = driver.directory.connect_options(&peer.store).await;
    // Only the config of the peer says whether its link uses TLS.
    let address = if options.keys.is_some() { &peer.store } else { &peer.dial };
    replica_login::try_at(address.clone(), &options, login).await
}

/// Describes the replies of Valkey that client libraries are known to trip over.
fn note_on_valkey(info: &Info) -> Finding {
    let mut note =
        "Valkey's INFO has server_mode instead of redis_mode, unless extended-redis-compatibility is on"
            .to_owned();
    if info.is_set("number_of_cached_scripts") {
        note += "; clients run scripts, and a library that compares the whole text of the NOSCRIPT error won't reload them";
    }
    Finding::note(note)
}

/// Checks for behavior changes in Redis 7.0 that would lock clients out even with an unchanged config.
fn check_protection(own: &Effective) -> Vec<Finding> {
    let default_user = own.users.as_ref().and_then(|users| users.get("default"));
    let is_open = default_user
        .map_or(own.text("requirepass").is_empty(), |user| user.split(' ').any(|rule| rule == "nopass"));
    let is_exposed = is_open && own.text("protected-mode") == "yes" && binds_remotely(&own.text("bind"));
    let mut found = vec![Finding::note(
        "from 7.0 on, DEBUG, MODULE LOAD and CONFIG SET dir need enable-debug-command, enable-module-command and enable-protected-configs",
    )];
    if is_exposed {
        let problem =
            "from 7.0 on, protected-mode refuses other hosts in spite of bind, unless there is a password";
        let finding = unfit(problem, "set a password, or run CONFIG SET protected-mode no");
        found.push(Finding { setting: Some("protected-mode".to_owned()), ..finding });
    }
    found
}
