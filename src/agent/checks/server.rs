//! The checks that query the node's server.

use segue_api::{assessment::Counters, cause_code::CauseCode, code::Code};
use segue_config::{Config, StoreAddress, intercept::InterceptMode};
use segue_core::{PeerName, Release};
use segue_store::{
    cause::{Cause, DriverError, StepError},
    control::{Store, WriteQuorum},
    finding::{Finding, Severity},
    upkeep::{Adapter, Restart, Roles, Source},
};
use segue_upgrade::topology::SMALL_NODES_MAX;

use super::{
    CheckStage, Checked, Server, Subject, only_copy,
    preconditions::{self, Quorum},
    start_config::StartConfig,
};
use crate::{
    mesh::supplement::HostReport,
    routes::{Circumstances, Survey, Surveyor, client_route::ClientRoute, observe_host},
};

pub(super) async fn control(_: &Subject<'_>, server: &Server<'_>) -> Checked {
    if server.has_shards {
        return Ok(Vec::new());
    }
    let notes = server.driver.preflight().await?;
    Ok(notes.iter().map(|note| Finding::note(note).with_remedy("see docs/rights.md")).collect())
}

pub(super) async fn address(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let is_watched = server.is_watched || !server.driver.managers().known().is_empty();
    examine_address(subject.config, server.driver, is_watched).await?;
    Ok(Vec::new())
}

pub(super) async fn readiness(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let Some(upkeep) = server.driver.setup().upkeep() else { return Ok(Vec::new()) };
    let sources = if server.master_keeps_role { server.master.as_slice() } else { &server.group };
    let may_fix = subject.stage == CheckStage::Preflight;
    let roles = roles(subject.config, sources.iter(), server.replaces(), subject.to, may_fix);
    let mut findings = upkeep.readiness(&roles).await?;
    if findings.iter().all(|finding| finding.severity == Severity::Note) {
        let is_untried = roles.peers.is_empty() && server.is_group_partial;
        findings.push(if is_untried { without_peers() } else { Finding::passed(describe_roles(&roles)) });
    }
    Ok(findings)
}

pub(super) async fn stranded_clients(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    Ok(survey(subject, server).await?.map(|routes| routes.judge_stranded(subject.config)).unwrap_or_default())
}

pub(super) async fn floating_address(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    Ok(Vec::from_iter(
        survey(subject, server).await?.and_then(|routes| routes.judge_floating(subject.config)),
    ))
}

/// Returns `None` if the driver can't see clients, and for a plan, which surveys all nodes at once.
async fn survey<'a>(subject: &'a Subject<'_>, server: &Server<'_>) -> Result<Option<&'a Survey>, StepError> {
    let survey = async || match (subject.sidecar, subject.stage) {
        (Some((routes, transaction)), _) => routes.survey_own(transaction).await,
        (None, CheckStage::Live) => survey_live(subject, server).await,
        (None, _) => Ok(None),
    };
    Ok(subject.routes.get_or_try_init(survey).await?.as_ref())
}

/// Surveys the local server for `segue check --live`, which has no running sidecar to ask.
async fn survey_live(subject: &Subject<'_>, server: &Server<'_>) -> Result<Option<Survey>, DriverError> {
    let Some(clients) = server.driver.setup().clients() else { return Ok(None) };
    let config = subject.config;
    let &Server { has_shards, is_watched: has_managers, .. } = server;
    let loses_role = server.status.is_master && !server.master_keeps_role;
    let route = ClientRoute::of(config, has_shards || has_managers, subject.upgrade.return_master);
    let role = Circumstances { loses_role, has_shards, has_managers, route }.role_plan();
    // Any client of the host's own address might be one that the sidecar carries.
    let own = HostReport { carried: usize::MAX, ..observe_host(subject.host, config, clients).await };
    let hosts = [(config.node.id.clone(), own)].into();
    let surveyor = Surveyor {
        host: subject.host,
        config,
        clients,
        hosts,
        is_master_restarted: server.master_keeps_role,
    };
    surveyor.survey(&config.node.id, role).await.map(Some)
}

pub(super) async fn content(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let doubt = counters(subject, server).await?.filter(|(_, counters)| counters.newer_writes > 0);
    Ok(Vec::from_iter(
        doubt
            .map(|(to, _)| until_preflight(&format!("clients may have stored content that {to} can't hold"))),
    ))
}

pub(super) async fn memory(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let doubt =
        counters(subject, server).await?.filter(|(_, counters)| !counters.usage.is_far_below_limits());
    let doubt = doubt
        .map(|(to, _)| until_preflight(&format!("it is not known yet whether {to} has room for the data")));
    Ok(stricter_limit(subject, server).await.into_iter().chain(doubt).collect())
}

/// Objects if the only copy would start with a limit that evicts more than its present one.
async fn stricter_limit(subject: &Subject<'_>, server: &Server<'_>) -> Option<Finding> {
    let &Subject { host, upgrade, .. } = subject;
    let upkeep = server.driver.setup().upkeep().filter(|_| server.has_only_copy())?;
    let last_limit = upkeep.last_known().and_then(|known| known.memory_limit);
    let config = StartConfig { host, upgrade, upkeep, last_limit };
    let alignment = if upgrade.hooks.set_aside.is_built_in() { None } else { Some(config.trial(None).await) };
    let stricter = alignment.as_ref().and_then(|found| config.stricter_limit(found, CauseCode::MEMORY));
    match stricter.or_else(|| config.outgrown_limit(Vec::new(), CauseCode::MEMORY)) {
        None => config.unseen_limit(alignment.is_some_and(|found| found.is_presumed)).await,
        objection => objection,
    }
}

/// Returns the evidence that needs no snapshot, except in the preflight, which assesses the one that it saves.
async fn counters<'a>(
    subject: &Subject<'a>,
    server: &Server<'_>,
) -> Result<Option<(&'a Release, Counters)>, DriverError> {
    match (subject.stage, subject.to, server.driver.setup().upkeep()) {
        (CheckStage::Live, Some(to), Some(upkeep)) => Ok(Some((to, upkeep.counters(to).await?))),
        _ => Ok(None),
    }
}

fn until_preflight(doubt: &str) -> Finding {
    Finding::note(doubt)
        .with_remedy("the upgrade checks that itself; to find out now, run segue rehearse --to RELEASE")
}

fn without_peers() -> Finding {
    let cause = Cause::Family(Code::GateNode, "it depends on a server that doesn't answer".to_owned());
    Finding::of_cause(Severity::Unknown, &cause)
}

/// States what the readiness check has covered.
fn describe_roles(Roles { peers, replaces, .. }: &Roles<'_>) -> String {
    let sources: Vec<&str> = peers.iter().map(|source| &*source.node).collect();
    if sources.is_empty() {
        return "the server keeps its role".to_owned();
    }
    let replicates = format!("the server can replicate from {}", sources.join(", "));
    match replaces {
        Some(master) if sources.contains(&&**master) => {
            format!("{replicates}, and replace {master} as master")
        }
        _ => replicates,
    }
}

/// Applies the precondition of a stop to the largest batch of the plan.
pub(super) async fn quorum(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let &Server { driver, status, replicas, leaving, .. } = server;
    if leaving == 0 || !(status.is_master || may_succeed(subject, server).await) {
        return Ok(Vec::new());
    }
    // The current master also counts replicas outside the deployment.
    let planned =
        |own: WriteQuorum| Quorum::without(WriteQuorum { good: own.good.max(replicas), ..own }, leaving);
    let quorum = driver.write_quorum(None).await.map(planned);
    let smaller_batch = if leaving > 1 { "use a smaller batch, " } else { "" };
    let remedy = format!("{smaller_batch}add a replica, or lower that setting on all servers");
    let finding = preconditions::judge_quorum(&subject.config.node.id, &quorum, &remedy);
    Ok(Vec::from_iter(finding.map(|finding| if server.is_group_partial { without_peers() } else { finding })))
}

async fn may_succeed(subject: &Subject<'_>, server: &Server<'_>) -> bool {
    let Some(master) = server.replaces() else { return false };
    if !server.status.is_reserve {
        return true;
    }
    let Some(upkeep) = server.driver.setup().upkeep() else { return false };
    upkeep.is_last_resort(&roles(subject.config, server.group.iter(), Some(master), subject.to, false)).await
}

/// Runs the check that the stop step will repeat.
pub(super) async fn only_copy(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let &Subject { upgrade, to, .. } = subject;
    if !server.has_only_copy() {
        return Ok(Vec::new());
    }
    let Some(upkeep) = server.driver.setup().upkeep() else { return Ok(Vec::new()) };
    let adapter = subject.host.adapter(&upgrade.hooks.set_aside);
    let restart = Restart { to, adapter, accepts_losses: false, is_waived: false };
    let mut findings = Vec::from_iter(only_copy::judge(subject.host, upgrade, upkeep, &restart).await);
    if adapter == Adapter::OtherHook {
        let text =
            "the hook set_aside gets the only copy of the data, and a rollback may be refused for that";
        findings.push(Finding::note(text).with_remedy(
            "use the unchanged set-aside.sh or [upgrade.host], unless it converts every file that the next release can't read",
        ));
    } else if findings.is_empty() {
        findings.push(Finding::passed("the server can be made to save every write"));
    }
    // Only the host's helper may delete the server's files.
    if upgrade.host.is_none()
        && let Some(snapshot) = upkeep.temporary_snapshot().await
    {
        let text = format!(
            "the server has no persistence, so {} carries its data across each restart, and brings it back at a later start unless \
             you delete that file",
            snapshot.display()
        );
        findings.push(
            Finding::note(text)
                .with_remedy("do that after the upgrade and after a rollback, or use [upgrade.host]"),
        );
    }
    Ok(findings)
}

pub(super) async fn restarts(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let Some(upkeep) = server.driver.setup().upkeep() else { return Ok(Vec::new()) };
    Ok(Vec::from_iter(upkeep.check_restarts(subject.to).await?))
}

pub(super) async fn key_rights(subject: &Subject<'_>, server: &Server<'_>) -> Checked {
    let Some(store) = &subject.config.node.store else { return Ok(Vec::new()) };
    Ok(Vec::from_iter(comparison_obstacle(subject.config, server.driver, store).await?))
}

/// Returns a finding if the gates are configured to compare keys but the sidecar's user lacks permission to read them on
/// `store`.
///
/// # Errors
/// The server doesn't respond.
pub async fn comparison_obstacle(
    config: &Config,
    driver: &dyn Store,
    store: &StoreAddress,
) -> Result<Option<Finding>, DriverError> {
    if config.upgrade.as_ref().is_some_and(|upgrade| upgrade.sample_keys == 0) {
        return Ok(None);
    }
    let all = driver.setup().survey(store, true).await?;
    if all.missing_rights.is_empty()
        || all.missing_rights == driver.setup().survey(store, false).await?.missing_rights
    {
        return Ok(None);
    }
    let problem = format!("the sidecar's user lacks {}", all.missing_rights.join(" "));
    Ok(Some(Finding::harm(CauseCode::KEY_RIGHTS, problem).with_remedy(all.grant)))
}

/// Lists the roles that the readiness check must cover for this node's server: replicating from any of `nodes`, and taking over
/// as master from `replaces`. In a large cluster, only the first few nodes are included as a sample.
pub fn roles<'a>(
    config: &'a Config,
    nodes: impl Iterator<Item = &'a PeerName>,
    replaces: Option<&'a PeerName>,
    to: Option<&'a Release>,
    may_fix: bool,
) -> Roles<'a> {
    let source = |node: &PeerName| {
        Some(Source { node: node.clone(), store: config.peer(node)?.store.clone(), dial: config.dial(node)? })
    };
    let nodes = replaces.into_iter().chain(nodes.filter(|node| Some(*node) != replaces));
    let ignored = config.upgrade.as_ref().map_or(&[][..], |upgrade| &upgrade.ignore_settings);
    Roles {
        peers: nodes.filter_map(source).take(SMALL_NODES_MAX).collect(),
        replaces: replaces.cloned(),
        to,
        ignored,
        may_fix,
    }
}

/// Checks that managers such as Sentinel will see this server's real address even though its connections are intercepted.
///
/// # Errors
/// A cause for the operator, if `redirect` mode would hide the address and the server doesn't announce one.
pub async fn check_address(config: &Config, driver: &dyn Store, is_watched: bool) -> Result<(), Cause> {
    examine_address(config, driver, is_watched).await.map_err(StepError::into_cause)
}

async fn examine_address(config: &Config, driver: &dyn Store, is_watched: bool) -> Result<(), StepError> {
    let hides_address =
        config.intercept.as_ref().is_some_and(|intercept| intercept.mode == InterceptMode::Redirect);
    if !is_watched || !hides_address {
        return Ok(());
    }
    let announced = driver.setup().announced().await?;
    if announced.iter().any(|(setting, _)| setting.ends_with("-ip")) {
        return Ok(());
    }
    Err(StepError::Failed(Cause::Family(Code::ManagerAddress, driver.managers().hidden_address().to_owned())))
}
