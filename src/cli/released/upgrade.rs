//! The released interface of `segue upgrade`.

use clap::{Args, Subcommand};

use crate::cli::{
    Failure, Terminal,
    upgrade::{
        Action, ActionArgs, Arguments, Caller, LongActionArgs, Request, RequestArgs, RollbackArgs, ShowArgs,
        StartArgs,
        actions::{HELP, Manner, Overrides, Start, StartTerms},
        author, execute,
    },
};

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub struct UpgradeArgs {
    /// Reason to record if the command changes the upgrade; see `segue audit`.
    #[arg(long, value_name = "TEXT", global = true)]
    pub reason: Option<String>,
    #[command(subcommand)]
    pub command: UpgradeCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum UpgradeCommand {
    /// List all steps of an upgrade, and change nothing.
    Plan(RequestArgs),
    /// Start an upgrade.
    Start(StartArgs),
    /// Show the nodes, the current steps and the next one.
    Status(ShowArgs),
    /// Pause the upgrade. A node whose upgrade has begun is completed.
    Pause(ActionArgs),
    /// Continue after a pause.
    Resume(LongActionArgs),
    /// Cancel the upgrade; possible only before a node was changed.
    Abort(ActionArgs),
    /// Return all nodes to the old release. On the deploying machine, this implies --wait.
    Rollback(RollbackArgs),
    /// Switch all links to the new release. No rollback is possible afterwards. On the deploying machine, this implies --wait.
    Finalize(LongActionArgs),
    /// List what the upgrade waits for, with remedies.
    Explain(ShowArgs),
    /// Print the record of the latest upgrade in Markdown, for a change ticket.
    Report(ActionArgs),
}

impl From<UpgradeCommand> for Action {
    fn from(command: UpgradeCommand) -> Self {
        let manner = Manner { watch: false, yes: true };
        match command {
            UpgradeCommand::Plan(args) => Self::Plan { args, terms: StartTerms::default() },
            UpgradeCommand::Start(args) => {
                Self::Start(Start { args, yes: true, dry_run: false, terms: StartTerms::default() })
            }
            UpgradeCommand::Status(args) => Self::Status(args),
            UpgradeCommand::Pause(args) => Self::Pause(args),
            UpgradeCommand::Resume(args) => Self::Resume { args, manner },
            UpgradeCommand::Abort(args) => Self::Abort(args),
            UpgradeCommand::Rollback(args) => {
                Self::Rollback { args, overrides: Overrides::default(), manner }
            }
            UpgradeCommand::Finalize(args) => Self::Finalize { args, manner },
            UpgradeCommand::Explain(args) => Self::Explain(args),
            UpgradeCommand::Report(args) => Self::Report(args),
        }
    }
}

impl From<UpgradeArgs> for Arguments {
    fn from(args: UpgradeArgs) -> Self {
        Self { reason: args.reason, request: Request::Action(Box::new(args.command.into())) }
    }
}

/// Runs a `segue upgrade` subcommand. `user` is recorded as its author. `terminal` describes the terminal's capabilities, and is
/// ignored unless stdout is a terminal.
///
/// # Errors
/// Fails if the sidecar is unreachable or rejects the command.
pub async fn run(args: &UpgradeArgs, user: Option<String>, terminal: Terminal) -> Result<(), Failure> {
    execute(&args.command.clone().into(), Caller::local(author(user, args.reason.as_ref()), terminal)).await
}
