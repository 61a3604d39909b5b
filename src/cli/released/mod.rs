//! The types and functions that earlier releases exported, and that the binary no longer uses.
//!
//! Their shapes are frozen, so they convert to the types of [`line`](super::line), which can grow. The commands' modules re-export
//! them under their released paths.

pub mod hand_over;
pub mod laptop;
pub mod rehearse;
pub mod translate;
pub mod upgrade;

use std::path::{Path, PathBuf};

use clap::{Parser, Subcommand};
use segue_config::KnownProtocol;

use super::{
    AuditArgs, CheckArgs, ConfigArgs, ConvertArgs, Failure, LossesArgs, RunArgs, SendLaterArgs, StatusArgs,
    VerdictsArgs, container,
    deployed::deploy,
    help::EXAMPLES,
    init, line, manual,
    node::{host, intercept, leave},
    operator::Operator,
    protocol, sample,
    sidecar::tap,
};
use translate::TranslateArgs;

/// Translates the links between the nodes of a storage cluster, so that its servers can be upgraded and
/// rolled back one by one.
#[derive(Clone, Debug, Parser)]
#[command(name = "segue", version, after_help = EXAMPLES, max_term_width = 100, arg_required_else_help = true)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Install or update the sidecars of a running cluster, over SSH.
    Deploy(deploy::DeployArgs),
    /// Remove Segue from all hosts of a deployed cluster.
    Remove(deploy::RemoveArgs),
    /// Open the status page of a deployed cluster through an SSH tunnel.
    Ui(deploy::UiArgs),
    /// Generate each sidecar's config and keys for a running cluster.
    Init(init::InitArgs),
    /// Run the sidecar until SIGTERM or ctrl-c.
    Run(RunArgs),
    /// Validate a config file. With --live, also check that the cluster is ready for an upgrade.
    Check(CheckArgs),
    /// Show the nodes, their releases and their replication links.
    Status(StatusArgs),
    /// List content that was omitted because an older release can't represent it.
    Losses(LossesArgs),
    /// Show messages of live links before and after their translation.
    Tap(tap::TapArgs),
    /// Show who changed the translation of this node or the upgrade, when and why.
    Audit(AuditArgs),
    /// Change the translation mode of a running sidecar.
    Translate(TranslateArgs),
    /// Test a rollback: replicate this node's data to a temporary server of an older release.
    Rehearse(rehearse::RehearseArgs),
    /// Upgrade the whole cluster node by node, or roll it back.
    Upgrade(upgrade::UpgradeArgs),
    /// Show, install, verify or remove the kernel rules that redirect connections to the sidecar.
    Intercept(intercept::InterceptArgs),
    /// Rewrite an RDB file or an AOF so that an older release can load it.
    Convert(ConvertArgs),
    /// Convert a data directory for the server that is about to start, then start it.
    Prepare(container::PrepareArgs),
    /// Print the manifests that add Segue to the Redis and Valkey pods of a Kubernetes cluster.
    Inject(container::inject::InjectArgs),
    /// Fail while the server is a replica that is not in sync although its master answers.
    Ready(container::ReadyArgs),
    /// Move the master role to a replica without losing a write.
    HandOver(container::HandOverArgs),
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
            Self::Check(args) => Some(&args.config.config),
            Self::Leave(args) => Some(&args.config.config),
            Self::Rehearse(args) => Some(&args.config.config),
            Self::Intercept(args) => Some(args.config()),
            _ => None,
        }
    }
}

/// Runs `segue deploy`. `program` is the path of the running binary.
///
/// # Errors
/// Fails if a host can't be set up or the final check doesn't pass.
pub async fn deploy(args: deploy::DeployArgs, operator: Operator, program: PathBuf) -> Result<(), Failure> {
    deploy::install(deploy::Arguments { args, metrics: false }, operator, program).await
}

/// Runs `segue init`. `asks` enables interactive prompts.
///
/// # Errors
/// Fails if a server is unreachable, a required option is missing, or the output directory isn't writable.
pub async fn init(args: &init::InitArgs, protocols: &[KnownProtocol<'_>], asks: bool) -> Result<(), Failure> {
    init::execute(&init::Arguments { args: args.clone(), metrics: false }, protocols, asks).await
}

/// Runs `segue remove`.
///
/// # Errors
/// Fails if a host is unreachable or the cluster still depends on Segue.
pub async fn remove(args: deploy::RemoveArgs, operator: Operator) -> Result<(), Failure> {
    deploy::uninstall(deploy::Removal { args, skip: Vec::new() }, operator).await
}

/// Prints the completion script for the given shell.
///
/// # Errors
/// Fails if stdout can't be written.
pub fn complete(args: &manual::CompletionsArgs) -> Result<(), Failure> {
    manual::print_completions(args, line::definition())
}

/// Writes the man pages to the given directory.
///
/// # Errors
/// Fails if the directory isn't writable.
pub fn write_pages(args: &manual::ManArgs) -> Result<(), Failure> {
    manual::write_pages(args, line::definition())
}
