//! The subcommands of `segue upgrade`. Each embeds its released arguments, beside those that were added later.

use clap::{Args, Subcommand};
use segue_agent::checks;
use segue_api::cause_code::CauseCode;
use segue_ops::deploy::Cluster;

use super::{
    super::AdminArgs,
    arguments::{ActionArgs, LongActionArgs, RequestArgs, RollbackArgs, ShowArgs, StartArgs},
};

pub const HELP: &str = "\
Examples:
  segue upgrade plan --to redis-8.0           show the plan, and change nothing
  segue upgrade start --to redis-8.0 --watch  upgrade, with a live view
  segue upgrade start --to redis-8.0 --wait   upgrade, with a line per event
  segue upgrade explain                       list problems and their remedies
  segue upgrade assess                        show what a rollback would cost
  segue upgrade rollback                      return to the old release
  segue upgrade finalize                      make the new release final
  segue upgrade report > change.md            keep a record of the upgrade

Any sidecar of the mesh accepts these commands. Each change is recorded with its author and time.";

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub struct Arguments {
    /// Reason to record if the command changes the upgrade; see `segue audit`.
    #[arg(long, value_name = "TEXT", global = true)]
    pub reason: Option<String>,
    #[command(subcommand)]
    pub request: Request,
}

#[derive(Clone, Debug, Subcommand)]
pub enum Request {
    #[command(flatten)]
    Action(Box<Action>),
    /// Drop a node that is gone for good, during an upgrade or outside one.
    Forget(ForgetArgs),
}

#[derive(Clone, Debug, Subcommand)]
pub enum Action {
    /// List all steps of an upgrade, and change nothing.
    Plan {
        #[command(flatten)]
        args: RequestArgs,
        #[command(flatten)]
        terms: StartTerms,
    },
    /// Start an upgrade.
    Start(Start),
    /// Show the nodes, the current steps and the next one.
    Status(ShowArgs),
    /// Pause the upgrade. A node whose upgrade has begun is completed.
    Pause(ActionArgs),
    /// Continue after a pause.
    Resume {
        #[command(flatten)]
        args: LongActionArgs,
        #[command(flatten)]
        manner: Manner,
    },
    /// Cancel the upgrade, or withdraw a paused rollback; possible only before it has changed a node.
    Abort(ActionArgs),
    /// Read the data, and show whether a rollback would keep it. The exit code is 0 only for a yes.
    Assess(ActionArgs),
    /// Return all nodes to the old release. On the deploying machine, this implies --wait.
    Rollback {
        #[command(flatten)]
        args: RollbackArgs,
        #[command(flatten)]
        overrides: Overrides,
        #[command(flatten)]
        manner: Manner,
    },
    /// Switch all links to the new release. No rollback is possible afterwards. On the deploying machine, this implies --wait.
    Finalize {
        #[command(flatten)]
        args: LongActionArgs,
        #[command(flatten)]
        manner: Manner,
    },
    /// List what the upgrade waits for, with remedies.
    Explain(ShowArgs),
    /// Print the record of the latest upgrade in Markdown, for a change ticket.
    Report(ActionArgs),
    /// Skip a check for the rest of the running upgrade and its rollback. The report records this.
    Waive {
        /// Code of the check, as shown by `explain`.
        #[arg(value_name = "CODE", required = true, value_parser = checks::waiver, value_delimiter = ',')]
        checks: Vec<CauseCode>,
        #[command(flatten)]
        args: ActionArgs,
    },
}

#[derive(Clone, Debug, Args)]
pub struct Start {
    #[command(flatten)]
    pub args: StartArgs,
    /// Don't ask before an upgrade with downtime. Implied when not in a terminal.
    #[arg(long)]
    pub yes: bool,
    /// Show the plan, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub terms: StartTerms,
}

#[derive(Clone, Debug, Default, Args)]
pub struct StartTerms {
    /// Restart the master in place instead of moving its role, for clients that can reach no other server. This means downtime.
    #[arg(long)]
    pub restart_master: bool,
    /// Leave one replica of each shard on the old release until finalize, so that a rollback is only a switchover. Segue chooses
    /// those that you don't list.
    #[arg(long, value_name = "NODE,…", num_args = 0..=1, value_delimiter = ',', conflicts_with = "restart_master")]
    pub standby: Option<Vec<String>>,
    /// Upgrade every node, even if the config sets standby.
    #[arg(long, conflicts_with = "standby")]
    pub no_standby: bool,
    /// Checks to skip in this upgrade and its rollback, such as min-replicas. The report records them.
    #[arg(long, value_name = "CODE,…", value_parser = checks::waiver, value_delimiter = ',')]
    pub waive: Vec<CauseCode>,
}

#[derive(Clone, Debug, Default, Args)]
pub struct Overrides {
    /// Checks to skip, such as rollback-memory, which accepts that keys are evicted. The report records them.
    #[arg(long, value_name = "CODE,…", value_parser = checks::waiver, value_delimiter = ',')]
    pub waive: Vec<CauseCode>,
    /// Begin at once, without assessing the data. This accepts no loss: the rollback stops at the first node that meets one.
    #[arg(long)]
    pub force: bool,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Manner {
    /// Show the progress in a live view.
    #[arg(long, conflicts_with_all = ["wait", "timeout"])]
    pub watch: bool,
    /// Don't ask for confirmation, as `finalize` does in a terminal.
    #[arg(long)]
    pub yes: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
It refuses while the node's server or sidecar answers, and for a master that nobody has replaced. On the machine that deployed the \
cluster, it also removes the node from the other hosts' configs. A rerun of segue deploy adds a rebuilt host again.")]
pub struct ForgetArgs {
    /// Name of the node. In a deployed cluster, a host name drops all nodes of that host.
    #[arg(value_name = "NODE")]
    pub name: String,
    /// Accepted as by the other commands. This one never asks for confirmation.
    #[arg(long = "yes")]
    _yes: bool,
    /// Print the result as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

impl Action {
    pub const fn admin(&mut self) -> &mut AdminArgs {
        match self {
            Self::Plan { args, .. } => &mut args.admin,
            Self::Start(start) => &mut start.args.request.admin,
            Self::Status(args) | Self::Explain(args) => &mut args.admin,
            Self::Pause(args)
            | Self::Abort(args)
            | Self::Assess(args)
            | Self::Report(args)
            | Self::Waive { args, .. } => &mut args.admin,
            Self::Resume { args, .. } | Self::Finalize { args, .. } => &mut args.action.admin,
            Self::Rollback { args, .. } => &mut args.action.admin,
        }
    }

    pub const fn only_reads(&self) -> bool {
        matches!(
            self,
            Self::Plan { .. }
                | Self::Start(Start { dry_run: true, .. })
                | Self::Status(_)
                | Self::Explain(_)
                | Self::Report(_)
        )
    }

    /// Applies the conventions of the deploying machine: hosts can stand for nodes, and the last step of an upgrade is awaited.
    pub fn adapt_to(&mut self, cluster: &Cluster) {
        match self {
            Self::Finalize { args, manner } => args.waiting.wait = !manner.watch,
            Self::Rollback { args, manner, .. } => args.waiting.wait = !manner.watch,
            Self::Plan { args: request, terms }
            | Self::Start(Start { args: StartArgs { request, .. }, terms, .. }) => {
                for node in request.first.iter_mut().chain(&mut terms.standby).flatten() {
                    *node = cluster.id_of(node).to_owned();
                }
            }
            _ => {}
        }
    }
}
