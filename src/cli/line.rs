//! The definition of the command line, from which the parser, the help, the man pages and the completions are derived.

use std::path::Path;

use clap::{
    CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ContextValue},
    parser::ValueSource,
};

use super::{
    CheckArgs, ConfigArgs, ConvertArgs, RunArgs, SendLaterArgs, VerdictsArgs, container,
    deployed::{deploy, routing::SidecarCommand, scrape_config, target::Placed},
    help, init, manual,
    node::{host, intercept, leave, rehearse, rescue},
    protocol, sample,
};

/// Upgrades Redis and Valkey node by node, and rolls them back, by translating the links between old and new servers.
#[derive(Debug, Parser)]
#[command(name = "segue", version, after_help = help::EXAMPLES, max_term_width = 100, arg_required_else_help = true)]
struct Line {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make a server start again after its release has changed or its files were damaged.
    Rescue(rescue::Arguments),
    /// Install or update the sidecars of a running cluster, over SSH.
    Deploy(deploy::Arguments),
    /// Remove Segue from all hosts of a deployed cluster.
    Remove(deploy::Removal),
    /// Open the status page of a deployed cluster through an SSH tunnel.
    Ui(deploy::UiArgs),
    /// Print the Prometheus config for the deployed clusters.
    ScrapeConfig(scrape_config::Arguments),
    /// Generate each sidecar's config and keys for a running cluster.
    Init(init::Arguments),
    /// Run the sidecar until SIGTERM or ctrl-c.
    Run(RunArgs),
    /// Validate a config file. With --live, also check that the cluster is ready for an upgrade.
    Check(Placed<CheckArgs>),
    /// Test a rollback: replicate this node's data to a temporary server of an older release.
    Rehearse(Placed<rehearse::Arguments>),
    #[command(flatten)]
    Sidecar(Box<SidecarCommand>),
    /// Show, install, verify or remove the kernel rules that redirect connections to the sidecar.
    Intercept(intercept::InterceptArgs),
    /// Rewrite an RDB file or an AOF so that an older release can load it.
    Convert(ConvertArgs),
    /// Convert a data directory for the server that is about to start, then start it.
    Prepare(container::PrepareArgs),
    /// Print the manifests that add Segue to the Redis and Valkey pods of a Kubernetes cluster.
    Inject(container::inject::Injection),
    /// Show the servers of a Kubernetes namespace, and check a rollout before it begins.
    Pods(container::pods::PodsArgs),
    /// Describe this pod's server for `segue pods`.
    #[command(hide = true)]
    DescribePod(container::pods::DescribePodArgs),
    /// Fail while the server is a replica that is not in sync although its master answers.
    Ready(container::ReadyArgs),
    /// Move the master role to a replica without losing a write.
    HandOver(Placed<super::hand_over::HandOver>),
    /// Compare releases: what passes unchanged, what is rewritten, and what can be lost.
    Verdicts(VerdictsArgs),
    /// Check and inspect a protocol description.
    Protocol(protocol::ProtocolArgs),
    /// Reconnect this node's server directly to its master, so that Segue can be removed.
    Leave(leave::LeaveArgs),
    /// Print an example file: configs, hooks, systemd units, alerts.
    Sample(sample::SampleArgs),
    /// Print a shell completion script.
    Completions(manual::CompletionsArgs),
    /// Write the man pages, for a package.
    #[command(hide = true)]
    Man(manual::ManArgs),
    /// Write a text once standard input ends. The sidecar uses this to restore a server's settings.
    #[command(hide = true)]
    SendLater(SendLaterArgs),
    /// Carry out one step of an upgrade on this host. The sidecar runs this, directly or through segue-host.socket.
    #[command(hide = true)]
    Host(ConfigArgs),
    /// Copy this binary into a pod's volume, and install the pod's rules.
    #[command(hide = true)]
    SetUpPod(container::SetUpPodArgs),
    /// Carry out one task of segue rescue in a container's image.
    #[command(hide = true)]
    RescueInContainer,
    /// Answer one request of segue deploy on this host.
    #[command(hide = true)]
    Remote,
    /// Carry out one of the sample hooks.
    #[command(hide = true)]
    Hook(host::HookArgs),
}

impl Command {
    /// Returns the config path if this command loads the full config file, rather than only its admin API settings.
    #[must_use]
    pub fn config_file(&self) -> Option<&Path> {
        match self {
            Self::Run(args) => Some(&args.config.config),
            Self::Check(placed) => Some(&placed.args.config.config),
            Self::Leave(args) => Some(&args.config.config),
            Self::Rehearse(placed) => Some(&placed.args.config.config),
            Self::Intercept(args) => Some(args.config()),
            _ => None,
        }
    }
}

/// Returns the definition of the whole command line.
#[must_use]
pub fn definition() -> clap::Command {
    help::grouped(Line::command())
}

/// Parses a command line, including the name of the binary.
pub fn parse(
    words: impl IntoIterator<Item: Into<std::ffi::OsString> + Clone>,
) -> Result<Command, clap::Error> {
    let given = definition().try_get_matches_from(words).map_err(with_upgrade_hint)?;
    let mut command = Line::from_arg_matches(&given)?.command;
    let is_given =
        |id| given.subcommand().and_then(|(_, own)| own.value_source(id)) == Some(ValueSource::CommandLine);
    match &mut command {
        Command::Check(Placed { place, .. }) | Command::Rehearse(Placed { place, .. }) => {
            place.has_config = is_given("config");
        }
        Command::Inject(injection) => injection.has_api_version = is_given("api_version"),
        _ => {}
    }
    Ok(command)
}

/// Suggests `upgrade rollback` for `segue rollback`, and likewise for the other subcommands of `upgrade`.
fn with_upgrade_hint(mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand) else { return error };
    let definition = definition();
    if definition.find_subcommand("upgrade").is_some_and(|upgrade| upgrade.find_subcommand(name).is_some()) {
        let suggestion = ContextValue::String(format!("upgrade {name}"));
        error.insert(ContextKind::SuggestedSubcommand, suggestion);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(line: &str) -> String {
        parse(line.split(' ')).unwrap_err().to_string()
    }

    #[test]
    fn a_subcommand_of_upgrade_is_suggested_with_its_parent() {
        assert!(message("segue rollback").contains("'upgrade rollback'"));
        assert!(!message("segue sideways").contains("upgrade sideways"));
    }

    #[test]
    fn the_help_lists_every_visible_command_once() {
        let help = message("segue --help");
        for command in definition().get_subcommands() {
            let entries = help.matches(&format!("\n  {} ", command.get_name())).count();
            assert_eq!(entries, usize::from(!command.is_hide_set()), "{}: {help}", command.get_name());
        }
    }

    #[test]
    fn the_words_of_the_manual_are_accepted() {
        for line in [
            "segue deploy --server db1 --user admin",
            "segue hand-over --server db1:6379 --username admin --json",
            "segue upgrade start --to redis-8.0 --order replicas-first --dry-run",
            "segue upgrade rollback --watch --yes --cluster cache",
            "segue upgrade --cluster cache resume --watch",
            "segue upgrade forget db3 --yes",
            "segue leave --dry-run",
            "segue verdicts --to redis-6.0",
        ] {
            assert_eq!(parse(line.split(' ')).err().map(|error| error.to_string()), None, "{line}");
        }
    }

    #[test]
    fn the_default_config_counts_as_given_if_it_is_spelled_out() {
        let has_config = |line: &str| matches!(parse(line.split(' ')), Ok(Command::Check(check)) if check.place.has_config);
        assert!(has_config("segue check --config /etc/segue/segue.toml") && !has_config("segue check"));
    }
}
