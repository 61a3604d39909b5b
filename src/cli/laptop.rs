//! Routes CLI commands to a cluster that was deployed from this machine.
//!
//! Commands that query a sidecar run locally, through an SSH tunnel. `check --live` and `rehearse` run on the remote hosts.

use std::path::Path;

use clap::{
    Arg, ArgMatches, CommandFactory, FromArgMatches,
    error::{ContextKind, ContextValue},
    parser::ValueSource,
};
use segue_config::{ADMIN_DEFAULT, admin};
use segue_core::Release;
use segue_ops::{
    Error, client,
    deploy::{Cluster, Finding, Fleet, Inventory, upgrade_sentinels},
};
use segue_upgrade::phase_kind::PhaseKind;

pub use super::operator::Operator;
use super::{
    AdminArgs, CheckArgs, Cli, Command, Exit, Failure, SYSTEM_CONFIG,
    added::Added,
    audit,
    connection::{Access, Connection},
    findings::print_findings,
    host_names::HostNames,
    init::questions::Prompts,
    losses, print, print_prose, progress, status,
    table::escape_control,
    tap, translate,
    upgrade::{self, Caller, StartArgs, Until, UpgradeCommand, confirm},
};

/// Builds the complete clap definition: [`Cli`], plus `--cluster` and `--node` wherever they apply. The `--to` and `--scratch`
/// options of `rehearse` are made optional, because [`defaults`](super::rehearse::defaults) fills them in.
#[must_use]
pub fn command() -> clap::Command {
    fn with_target(command: clap::Command, is_top: bool) -> clap::Command {
        let has_admin = command.get_arguments().any(|argument| argument.get_id() == "admin");
        if !(has_admin || is_top && ["check", "rehearse"].contains(&command.get_name())) {
            return command.mut_subcommands(|inner| with_target(inner, false));
        }
        let option = |name: &'static str, help| {
            Arg::new(name)
                .long(name)
                .value_name("NAME")
                .help(help)
                .conflicts_with_all(["config"].into_iter().chain(has_admin.then_some("admin")))
        };
        command
            .arg(option("cluster", "Cluster that was deployed from this machine [default: the only one]"))
            .arg(option("node", "Node of the deployed cluster to run the command on"))
    }
    <Added>::extend(Cli::command())
        .mut_subcommands(|command| with_target(command, true))
        .mut_subcommands(with_added_options)
}

/// Adds options to a subcommand or makes them optional, where changing its public argument struct would break the Rust API.
/// Subcommands are matched by name, because clap's `mut_subcommand` would move them to the end of the help.
fn with_added_options(command: clap::Command) -> clap::Command {
    let optional = |argument: Arg| argument.required(false);
    match command.get_name() {
        "remove" => command.arg(super::deploy::skip_option()),
        "rehearse" => command.mut_arg("to", optional).mut_arg("scratch", optional),
        "translate" => command.mut_arg("mode", translate::optional_mode),
        "upgrade" => command.mut_subcommands(confirm::with_yes_option),
        _ => command,
    }
}

/// Suggests `upgrade rollback` for `segue rollback`, and likewise for the other subcommands of `upgrade`.
pub(crate) fn with_upgrade_hint(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) else { return error };
    let definition = command();
    if definition.find_subcommand("upgrade").is_some_and(|upgrade| upgrade.find_subcommand(name).is_some()) {
        let suggestion = ContextValue::String(format!("upgrade {name}"));
        error.insert(ContextKind::SuggestedSubcommand, suggestion);
    }
    error
}

pub struct Target {
    pub(super) cluster: Cluster,
    pub(super) node: Option<String>,
}

impl Target {
    /// Resolves the deployed cluster that a command targets. Returns `None` if the command should run locally: `--admin` or
    /// `--config` was given, this host has its own sidecar, or no cluster was deployed from here.
    ///
    /// # Errors
    /// Fails if the cluster is unknown or ambiguous.
    pub fn of(given: &ArgMatches, operator: &Operator) -> Result<Option<Self>, Failure> {
        let mut name = "";
        let mut own = given;
        while let Some(inner) = own.subcommand() {
            (name, own) = inner;
        }
        let value = |id| own.try_get_one::<String>(id).ok().flatten();
        let is_given = |id: &str| {
            own.ids().any(|given| given == id) && own.value_source(id) == Some(ValueSource::CommandLine)
        };
        let inventory = Inventory(operator.clusters.clone());
        let cluster = value("cluster");
        let node = value("node");
        let definition = command();
        let subcommand = given.subcommand_name().and_then(|name| definition.find_subcommand(name));
        let subcommand = subcommand.map(|outer| outer.find_subcommand(name).unwrap_or(outer));
        let has_option = |id: &str| {
            subcommand.is_some_and(|command| command.get_arguments().any(|argument| argument.get_id() == id))
        };
        let applies = has_option("cluster") && has_option("config");
        let is_local = is_given("admin")
            || is_given("config")
            || Path::new(SYSTEM_CONFIG).exists()
            || inventory.names().is_empty();
        if !applies || is_local && cluster.is_none() && node.is_none() {
            return Ok(None);
        }
        Ok(Some(Self { cluster: inventory.get(cluster.map(String::as_str))?, node: node.cloned() }))
    }

    /// Runs the command against the target cluster.
    ///
    /// # Errors
    /// Fails if no host is reachable or the command itself fails.
    pub async fn run(self, given: &ArgMatches, operator: &Operator) -> Result<(), Failure> {
        let hosts = self.cluster.select(self.node.as_deref())?;
        let fleet = || Fleet::open(&hosts, &Prompts::new(operator.asks));
        if let Some(("rehearse", own)) = given.subcommand() {
            return rehearse(fleet(), own);
        }
        let mut command = Cli::from_arg_matches(given).map_err(Failure::failed)?.command;
        if let Command::Check(CheckArgs { live, to, json, .. }) = &command {
            if !live {
                return Err(
                    Error::invalid("add --live to check the cluster, or --config to check a file").into()
                );
            }
            let (mut fleet, mut findings) = fleet();
            findings.extend(fleet.check(to.as_ref()));
            findings.extend(to.iter().flat_map(|to| fleet.check_sentinels(&self.cluster, to)));
            return print_findings(&findings, hosts.len(), *json);
        }
        let has_own_token = admin_of(&mut command).is_some_and(|admin| admin.token_file.is_some());
        let wants_all_losses = self.node.is_none() && matches!(&command, Command::Losses(args) if !args.json);
        if wants_all_losses && !has_own_token {
            return print_all_losses(&self.cluster, operator).await;
        }
        let access = if has_own_token { Access::Read } else { access_of(&command) };
        let connection = Connection::open(&self.cluster, self.node.as_deref(), access, operator).await?;
        let names = HostNames::of(&self.cluster);
        let legend = names.legend().map(|legend| format!("; {legend}")).unwrap_or_default();
        progress::notify(&format!("cluster {}, through {}{legend}", self.cluster.name, connection.host.id));
        if let Some(admin) = admin_of(&mut command) {
            admin.admin = Some(connection.address());
            if !has_own_token && connection.token.is_some() {
                let inventory = Inventory(operator.clusters.clone());
                admin.token_file = Some(inventory.token_file(&self.cluster, &connection.host.id));
            }
        }
        if matches!(command, Command::Status(_)) {
            warn_if_open(&connection).await;
        }
        match command {
            Command::Status(args) => status::run(&args, operator.terminal).await,
            Command::Losses(args) => losses::run(&args).await,
            Command::Tap(args) => tap::run(&args).await,
            Command::Audit(args) => audit::run(&args).await,
            Command::Translate(args) => translate::run_as_given(&args, given, operator.user.clone()).await,
            Command::Upgrade(mut args) => {
                // The operator's next command depends on the outcome.
                match &mut args.command {
                    UpgradeCommand::Finalize(args) => args.waiting.wait = true,
                    UpgradeCommand::Rollback(args) => args.waiting.wait = true,
                    UpgradeCommand::Plan(request) | UpgradeCommand::Start(StartArgs { request, .. }) => {
                        for node in request.first.iter_mut().flatten() {
                            *node = self.cluster.id_of(node).to_owned();
                        }
                    }
                    _ => {}
                }
                if confirm::is_wanted(given, operator.asks) {
                    confirm::ask(&args).await?;
                }
                let sidecar = connection.sidecar();
                let _tunnel =
                    connection.tunnel.keep_open(connection.shell, hosts.into_iter().cloned().collect());
                let caller = Caller {
                    user: operator.user.clone(),
                    terminal: operator.terminal,
                    until: Until::Decision,
                    hosts: names,
                };
                let run = upgrade::run_for(&args, caller);
                match &args.command {
                    UpgradeCommand::Finalize(args) => {
                        self.finalize(run, args.action.json, &sidecar, operator).await
                    }
                    _ => run.await,
                }
            }
            _ => Err(Failure::failed("this command runs only on a node")),
        }
    }

    /// Finalizes the upgrade, then upgrades the Sentinels on witness hosts. If the upgrade is already finalized, only the
    /// Sentinels are upgraded.
    async fn finalize(
        &self,
        finalize: impl Future<Output = Result<(), Failure>>,
        json: bool,
        sidecar: &client::Sidecar,
        operator: &Operator,
    ) -> Result<(), Failure> {
        let witnesses: Vec<_> = self.cluster.hosts.iter().filter(|host| host.is_witness()).collect();
        if witnesses.is_empty() {
            return finalize.await;
        }
        let final_release = async || {
            let status = upgrade::fetch_status(sidecar).await?;
            let done =
                status.transaction.filter(|transaction| PhaseKind::of(&transaction.phase) == PhaseKind::Done);
            Ok::<_, Failure>(
                done.filter(|_| !status.managers.is_empty()).and_then(|done| done.to.parse::<Release>().ok()),
            )
        };
        if final_release().await?.is_none() {
            finalize.await?;
        } else if json {
            print(&format!("{:#}\n", client::get(sidecar, "/v1/upgrade").await?))?;
        }
        let Some(release) = final_release().await? else { return Ok(()) };
        let questions = Prompts::new(operator.asks);
        Ok(upgrade_sentinels(&self.cluster, &witnesses, &release, &questions, &progress::on_stderr())?)
    }
}

/// Prints the losses of every node of a deployed cluster, because each sidecar knows only its own. A node that doesn't answer
/// is listed too, so that a saved list can't be mistaken for a complete one.
async fn print_all_losses(cluster: &Cluster, operator: &Operator) -> Result<(), Failure> {
    let mut has_answer = false;
    for host in cluster.hosts.iter().filter(|host| !host.is_witness()) {
        let node = escape_control(&host.id);
        let described = match Connection::open(cluster, Some(&host.id), Access::Read, operator).await {
            Ok(connection) => losses::describe(&connection.sidecar()).await,
            Err(failure) => Err(failure),
        };
        has_answer |= described.is_ok();
        let losses = described.unwrap_or_else(|failure| format!("unknown: {}\n", failure.message));
        print_prose(&format!("{node}: {losses}")).map(drop)?;
    }
    if has_answer { Ok(()) } else { Err(Failure::failed("no sidecar answers")) }
}

fn admin_of(command: &mut Command) -> Option<&mut AdminArgs> {
    Some(match command {
        Command::Status(args) => &mut args.admin,
        Command::Losses(args) => &mut args.admin,
        Command::Tap(args) => &mut args.admin,
        Command::Audit(args) => &mut args.admin,
        Command::Translate(args) => &mut args.admin,
        Command::Upgrade(args) => match &mut args.command {
            UpgradeCommand::Plan(args) => &mut args.admin,
            UpgradeCommand::Start(args) => &mut args.request.admin,
            UpgradeCommand::Status(args) | UpgradeCommand::Explain(args) => &mut args.admin,
            UpgradeCommand::Pause(args) | UpgradeCommand::Abort(args) | UpgradeCommand::Report(args) => {
                &mut args.admin
            }
            UpgradeCommand::Resume(args) | UpgradeCommand::Finalize(args) => &mut args.action.admin,
            UpgradeCommand::Rollback(args) => &mut args.action.admin,
        },
        _ => return None,
    })
}

fn access_of(command: &Command) -> Access {
    use UpgradeCommand::{Explain, Plan, Report, Status};
    match command {
        Command::Status(_) | Command::Audit(_) | Command::Losses(_) => Access::Read,
        Command::Upgrade(args) if matches!(args.command, Plan(_) | Status(_) | Explain(_) | Report(_)) => {
            Access::Read
        }
        _ => Access::Control,
    }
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

fn rehearse((mut fleet, failures): (Fleet, Vec<Finding>), given: &ArgMatches) -> Result<(), Failure> {
    for failure in failures {
        progress::notify(&format!("segue: {}", failure.text));
    }
    let option = |id: &str| Some(format!("--{id}={}", given.get_raw(id)?.next()?.display()));
    let options = ["to", "scratch", "reference", "keys", "dir"].into_iter().filter_map(option);
    let arguments: Vec<_> = options.chain(given.get_flag("json").then(|| "--json".to_owned())).collect();
    let output = fleet.rehearse(&arguments, &progress::on_stderr())?;
    print(&output.stdout)?;
    match output.code {
        0 => Ok(()),
        code => {
            Err(Failure { exit: if code == 2 { Exit::Usage } else { Exit::Failed }, message: output.stderr })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Terminal, *};

    #[test]
    fn a_subcommand_of_upgrade_is_suggested_with_its_parent() {
        let message = |name| {
            with_upgrade_hint(command().try_get_matches_from(["segue", name]).unwrap_err()).to_string()
        };
        assert!(message("rollback").contains("'upgrade rollback'"), "{}", message("rollback"));
        assert!(!message("sideways").contains("upgrade sideways"));
    }

    #[test]
    fn only_commands_without_a_sidecar_of_their_own_go_to_the_cluster() {
        let directory = tempfile::tempdir().unwrap();
        let (terminal, clusters) = (Terminal { draws: false, colors: false }, directory.path().to_owned());
        let operator =
            Operator { user: None, home: None, clusters, asks: false, has_display: false, terminal };
        let is_remote = |line: &str| {
            Target::of(&command().get_matches_from(line.split(' ')), &operator).map(|target| target.is_some())
        };
        assert_eq!(is_remote("segue status"), Ok(false));
        assert!(is_remote("segue status --cluster a").is_err());
        std::fs::create_dir(directory.path().join("a")).unwrap();
        std::fs::write(directory.path().join("a/cluster.json"), r#"{"hosts":[]}"#).unwrap();
        for line in [
            "segue status",
            "segue upgrade report",
            "segue check --live",
            "segue rehearse",
            "segue losses --node n1",
        ] {
            assert_eq!(is_remote(line), Ok(true), "{line}");
        }
        for line in [
            "segue status --admin a:1",
            "segue check --config a",
            "segue run",
            "segue leave",
            "segue remove",
            "segue ui --node n1",
        ] {
            assert_eq!(is_remote(line), Ok(false), "{line}");
        }
    }
}
