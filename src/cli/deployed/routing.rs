//! Runs the commands that call a sidecar, which is either local or reached through an SSH tunnel.

use std::collections::BTreeMap;

use clap::Subcommand;
use segue_config::{ADMIN_DEFAULT, admin};
use segue_core::Release;
use segue_ops::{
    client,
    deploy::{Cluster, Inventory, upgrade_sentinels},
};
use segue_upgrade::status::phase_kind::PhaseKind;

use super::{
    connection::{Access, Connection},
    forget,
    host_names::HostNames,
    target::{Place, Placed, Target},
};
use crate::cli::{
    AdminArgs, AuditArgs, Failure, LossesArgs, StatusArgs,
    init::questions::Prompts,
    operator::Operator,
    output::{progress, table::escape_control},
    print, print_prose,
    sidecar::{audit, losses, status, tap, translate},
    upgrade::{self, Action, Caller, Request, Until},
};
use crate::diagnosis::losses::without_repeated;

#[derive(Debug, Subcommand)]
pub enum SidecarCommand {
    /// Show the nodes, their releases and their replication links.
    Status(Placed<StatusArgs>),
    /// List content that was omitted because an older release can't represent it.
    Losses(Placed<LossesArgs>),
    /// Show messages of live links before and after their translation.
    Tap(Placed<tap::TapArgs>),
    /// Show who changed the translation of this node or the upgrade, when and why.
    Audit(Placed<AuditArgs>),
    /// Change the translation mode of a running sidecar.
    Translate(Placed<translate::Arguments>),
    /// Upgrade the whole cluster node by node, or roll it back.
    Upgrade(Placed<upgrade::Arguments>),
}

impl SidecarCommand {
    pub async fn run(mut self, operator: &Operator) -> Result<(), Failure> {
        let (place, admin) = self.address();
        let target = place.resolve(admin.admin.is_some() || admin.config.is_some(), operator)?;
        self.run_at(target.as_ref(), operator).await
    }

    pub(crate) async fn run_at(self, target: Option<&Target>, operator: &Operator) -> Result<(), Failure> {
        match self {
            Self::Status(Placed { mut args, .. }) => {
                let tunnel = connect(target, &mut args.admin, Access::Read, operator).await?;
                if let Some(connection) = &tunnel {
                    warn_if_open(connection).await;
                }
                status::run(&args, operator.terminal).await
            }
            Self::Losses(Placed { mut args, .. }) => {
                if let Some(Target { cluster, node: None }) = target
                    && !args.json
                    && args.admin.token_file.is_none()
                {
                    return print_all_losses(cluster, operator).await;
                }
                let _tunnel = connect(target, &mut args.admin, Access::Read, operator).await?;
                losses::run(&args).await
            }
            Self::Tap(Placed { mut args, .. }) => {
                let _tunnel = connect(target, &mut args.admin, Access::Control, operator).await?;
                tap::run(&args).await
            }
            Self::Audit(Placed { mut args, .. }) => {
                let _tunnel = connect(target, &mut args.admin, Access::Read, operator).await?;
                audit::run(&args).await
            }
            Self::Translate(Placed { mut args, .. }) => {
                let tunnel = connect(target, &mut args.admin, Access::Control, operator).await?;
                let node = tunnel.as_ref().map(|connection| &*connection.host.id);
                translate::execute(&args, operator.user.clone(), node).await
            }
            Self::Upgrade(Placed { args, .. }) => {
                let author = upgrade::author(operator.user.clone(), args.reason.as_ref());
                match args.request {
                    Request::Forget(args) => forget::run(args, author, target, operator).await,
                    Request::Action(action) => run_upgrade(*action, author, target, operator).await,
                }
            }
        }
    }

    fn address(&mut self) -> (&Place, &AdminArgs) {
        match self {
            Self::Status(Placed { args, place }) => (place, &args.admin),
            Self::Losses(Placed { args, place }) => (place, &args.admin),
            Self::Tap(Placed { args, place }) => (place, &args.admin),
            Self::Audit(Placed { args, place }) => (place, &args.admin),
            Self::Translate(Placed { args, place }) => (place, &args.admin),
            Self::Upgrade(Placed { args, place }) => match &mut args.request {
                Request::Forget(args) => (place, &args.admin),
                Request::Action(action) => (place, action.admin()),
            },
        }
    }
}

/// Opens a tunnel to the target, if there is one, and points `admin` at it.
async fn connect<'a>(
    target: Option<&'a Target>,
    admin: &mut AdminArgs,
    access: Access,
    operator: &Operator,
) -> Result<Option<Connection<'a>>, Failure> {
    let Some(Target { cluster, node }) = target else { return Ok(None) };
    let has_own_token = admin.token_file.is_some();
    let access = if has_own_token { Access::Read } else { access };
    let connection = Connection::open(cluster, node.as_deref(), access, operator).await?;
    let legend = HostNames::of(cluster).legend().map(|legend| format!("; {legend}")).unwrap_or_default();
    progress::notify(&format!("cluster {}, through {}{legend}", cluster.name, connection.host.id));

    admin.admin = Some(connection.address());
    if !has_own_token && connection.token.is_some() {
        admin.token_file =
            Some(Inventory(operator.clusters.clone()).token_file(cluster, &connection.host.id));
    }
    Ok(Some(connection))
}

async fn run_upgrade(
    mut action: Action,
    author: Option<String>,
    target: Option<&Target>,
    operator: &Operator,
) -> Result<(), Failure> {
    let caller = Caller { asks: operator.asks, ..Caller::local(author, operator.terminal) };
    let access = if action.only_reads() { Access::Read } else { Access::Control };
    let connection = connect(target, action.admin(), access, operator).await?;
    let Some((Target { cluster, node }, connection)) = target.zip(connection) else {
        return upgrade::execute(&action, caller).await;
    };

    action.adapt_to(cluster);
    let sidecar = connection.sidecar();
    let hosts = cluster.select(node.as_deref())?.into_iter().cloned().collect();
    let tunnel = connection.tunnel.keep_open(connection.shell, hosts);
    let mut hosts = HostNames::of(cluster);
    hosts.tunnel = Some(tunnel.end.clone());
    let run = upgrade::execute(&action, Caller { until: Until::Decision, hosts, ..caller });
    match &action {
        Action::Finalize { args, .. } => {
            finalize_with_sentinels(cluster, run, args.action.json, &sidecar, operator).await
        }
        _ => run.await,
    }
}

/// Finalizes the upgrade, then upgrades the Sentinels on witness hosts. If the upgrade is already finalized, only the
/// Sentinels are upgraded.
async fn finalize_with_sentinels(
    cluster: &Cluster,
    finalize: impl Future<Output = Result<(), Failure>>,
    json: bool,
    sidecar: &client::Sidecar,
    operator: &Operator,
) -> Result<(), Failure> {
    let witnesses: Vec<_> = cluster.hosts.iter().filter(|host| host.is_witness()).collect();
    if witnesses.is_empty() || upgrade::fetch_status(sidecar).await?.managers.is_empty() {
        return finalize.await;
    }
    let final_release = async || {
        let status = upgrade::fetch_status(sidecar).await?.main;
        let done =
            status.transaction.filter(|transaction| PhaseKind::of(&transaction.phase) == PhaseKind::Done);
        Ok::<_, Failure>(done.and_then(|done| done.to.parse::<Release>().ok()))
    };
    if final_release().await?.is_none() {
        finalize.await?;
    } else if json {
        print(&format!("{:#}\n", client::get(sidecar, "/v1/upgrade").await?))?;
    }
    let Some(release) = final_release().await? else {
        return Err(Failure::failed(
            "the Sentinels on the witnesses are not upgraded yet: run segue upgrade finalize again",
        ));
    };
    let questions = Prompts::new(operator.asks);
    Ok(upgrade_sentinels(cluster, &witnesses, &release, &questions, &progress::on_stderr())?)
}

/// Prints the losses of every node of a deployed cluster, because each sidecar knows only its own. A node that doesn't answer
/// is listed too, so that a saved list can't be mistaken for a complete one.
async fn print_all_losses(cluster: &Cluster, operator: &Operator) -> Result<(), Failure> {
    let mut responses = Vec::new();
    for host in cluster.hosts.iter().filter(|host| !host.is_witness()) {
        let response = match Connection::open(cluster, Some(&host.id), Access::Read, operator).await {
            Ok(connection) => losses::fetch(&connection.sidecar()).await,
            Err(failure) => Err(failure),
        };
        responses.push((host.id.as_str(), response));
    }
    let answered: BTreeMap<_, _> =
        responses.iter().filter_map(|(node, response)| Some((*node, response.as_ref().ok()?))).collect();
    for (node, response) in &responses {
        let text = match response {
            Ok(own) => losses::describe(&without_repeated(node, own, &answered)),
            Err(failure) => format!("unknown: {}\n", failure.message),
        };
        print_prose(&format!("{}: {text}", escape_control(node))).map(drop)?;
    }
    if answered.is_empty() { Err(Failure::failed("no sidecar answers")) } else { Ok(()) }
}

/// Warns if a Segue 0.3 sidecar accepts changes without authentication. Later versions include this warning in their own status.
async fn warn_if_open(connection: &Connection<'_>) {
    let sidecar = connection.sidecar().without_token();
    let Ok(status) = client::get(&sidecar, "/v1/status").await else { return };
    if status["node"]["version"] == "0.3.0" && client::may_change(&sidecar).await.is_ok_and(|may| may) {
        let host = &connection.host.ssh.host;
        let exposure = admin::exposure(ADMIN_DEFAULT);
        progress::notify(&format!("warning: {host}: {exposure}; {}", admin::OPEN_REMEDY));
    }
}
