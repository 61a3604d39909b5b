//! Command-line arguments of `segue upgrade`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use segue_config::time::time;
use segue_core::Release;
use segue_upgrade::{
    request::{FinalizeOverride, StrategyOverride, UpgradeRequest},
    strategy::{OnFailure, Order},
};

use super::super::AdminArgs;
use crate::registry;

const PACE: &str = "Options for the order and pace";
const FAILURES: &str = "Options for failures";

/// Options of `plan` and `start`. Those that are absent have the values of `[upgrade]` in the config.
#[derive(Clone, Debug, Args)]
pub struct RequestArgs {
    /// New release of all nodes.
    #[arg(long, value_name = "RELEASE", value_parser = target)]
    pub to: Release,
    /// Current release of all nodes [default: as the servers report].
    #[arg(long, value_name = "RELEASE")]
    pub from: Option<Release>,
    /// Order of the upgrade. replicas-first is the same as secondaries-first.
    #[arg(long, help_heading = PACE)]
    pub order: Option<OrderChoice>,
    /// Replicas to upgrade first, in this order.
    #[arg(long, value_name = "NODE,…", value_delimiter = ',', help_heading = PACE)]
    pub first: Option<Vec<String>>,
    /// Number of replicas that are upgraded at the same time.
    #[arg(long, value_name = "NODES", help_heading = PACE)]
    pub batch: Option<usize>,
    /// Number of nodes after which the upgrade waits for --canary-soak.
    #[arg(long, value_name = "NODES", help_heading = PACE)]
    pub canary: Option<usize>,
    /// How long to wait after upgrading the --canary nodes, such as 30m.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = PACE)]
    pub canary_soak: Option<Duration>,
    /// Pause before the master is upgraded, until `segue upgrade resume`.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", help_heading = PACE)]
    pub hold_before_master: Option<bool>,
    /// How long all nodes must run the new release before `finalize` is possible.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = PACE)]
    pub soak: Option<Duration>,
    /// Time after which the upgrade is finalized automatically, such as 24h, or manual.
    #[arg(long, value_name = "manual|TIME", value_parser = finalize, help_heading = PACE)]
    pub finalize: Option<FinalizeOverride>,
    /// What to do after a node has failed and returned to the old release, or an upgraded server has crashed.
    #[arg(long, help_heading = FAILURES)]
    pub on_failure: Option<OnFailureChoice>,
    /// Number of attempts for each step.
    #[arg(long, value_name = "TIMES", help_heading = FAILURES)]
    pub attempts_max: Option<u32>,
    /// Time limit for each attempt of a step.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = FAILURES)]
    pub step_time_max: Option<Duration>,
    /// How long to wait for a health gate before pausing the upgrade.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = FAILURES)]
    pub gate_time_max: Option<Duration>,
    /// Move the master role back to the node that has it now, at the end of the upgrade or its rollback.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", help_heading = PACE)]
    pub return_master: Option<bool>,
    /// Accept a release that this version of Segue doesn't know, and peers without a `dial` address, whose replication would
    /// bypass the sidecars.
    #[arg(long)]
    pub force: bool,
    /// After `start`, show the progress until all nodes are upgraded, or on a node until the upgrade ends. Without a terminal,
    /// a pause ends it with exit code 3.
    #[arg(long)]
    pub watch: bool,
    /// List every node and step, also for more than 20 nodes.
    #[arg(long)]
    pub details: bool,
    /// Print the response as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = WAIT_EXITS)]
pub struct StartArgs {
    #[command(flatten)]
    pub request: RequestArgs,
    #[command(flatten)]
    pub waiting: WaitArgs,
}

/// Help text that lists the exit codes of commands run with `--wait`.
const WAIT_EXITS: &str = "\
Exit codes with --wait:
  0  the goal is reached: `upgraded` after start and resume, `rolled-back` after
     rollback, `done` after finalize
  1  the command was refused
  2  the command line is wrong
  3  the upgrade is paused, and waits for you: see segue upgrade explain
  4  the upgrade failed, or ended another way, such as by a rollback
  5  --timeout expired; the upgrade continues";

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct WaitArgs {
    /// Print the progress until the goal is reached, or the upgrade pauses or fails. The exit code distinguishes these.
    #[arg(long)]
    pub wait: bool,
    /// Longest time to wait, such as 30m. Implies --wait [default: no limit].
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub timeout: Option<Duration>,
}

impl WaitArgs {
    pub(super) const fn waits(self) -> bool {
        self.wait || self.timeout.is_some()
    }
}

#[derive(Clone, Debug, Args)]
pub struct ShowArgs {
    /// Print the response of `GET /v1/upgrade`; with --watch, one line every second.
    #[arg(long)]
    pub json: bool,
    /// Show the progress until the upgrade ends. Without a terminal or --json, a pause ends it with exit code 3.
    #[arg(long)]
    pub watch: bool,
    /// List every node and step, also for more than 20 nodes.
    #[arg(long)]
    pub details: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

#[derive(Clone, Debug, Args)]
pub struct ActionArgs {
    /// Print the response as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

/// Options of a command whose effect takes a while.
#[derive(Clone, Debug, Args)]
#[command(after_help = WAIT_EXITS)]
pub struct LongActionArgs {
    #[command(flatten)]
    pub waiting: WaitArgs,
    #[command(flatten)]
    pub action: ActionArgs,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = WAIT_EXITS)]
pub struct RollbackArgs {
    /// Roll back even if the old release can't hold some content, or some was omitted since the start. That content is lost.
    #[arg(long)]
    pub accept_losses: bool,
    #[command(flatten)]
    pub waiting: WaitArgs,
    #[command(flatten)]
    pub action: ActionArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OrderChoice {
    #[value(alias = "replicas-first")]
    SecondariesFirst,
    MasterFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OnFailureChoice {
    Pause,
    Rollback,
}

impl RequestArgs {
    /// Builds the admin API request from these arguments. `who` is recorded as its author.
    pub fn request(&self, who: Option<String>) -> UpgradeRequest {
        let rules = StrategyOverride {
            order: self.order.map(|order| match order {
                OrderChoice::SecondariesFirst => Order::SecondariesFirst,
                OrderChoice::MasterFirst => Order::MasterFirst,
            }),
            first: self.first.as_ref().map(|first| first.iter().map(|node| node.as_str().into()).collect()),
            batch: self.batch,
            canary: self.canary,
            canary_soak_ms: self.canary_soak.map(ms),
            hold_before_master: self.hold_before_master,
            soak_ms: self.soak.map(ms),
            finalize: self.finalize,
            on_failure: self.on_failure.map(|on_failure| match on_failure {
                OnFailureChoice::Pause => OnFailure::Pause,
                OnFailureChoice::Rollback => OnFailure::Rollback,
            }),
            attempts_max: self.attempts_max,
            step_time_max_ms: self.step_time_max.map(ms),
            gate_time_max_ms: self.gate_time_max.map(ms),
            return_master: self.return_master,
        };
        UpgradeRequest {
            to: self.to.to_string(),
            from: self.from.as_ref().map(ToString::to_string),
            who,
            force: self.force,
            rules,
        }
    }
}

/// Parses the target release. If it is invalid, the error suggests similar known releases.
fn target(text: &str) -> Result<Release, String> {
    text.parse().map_err(|error| {
        let protocols = registry::protocols();
        let with_table = protocols.iter().find(|protocol| !protocol.releases().is_empty());
        let nearest = with_table.map(|protocol| registry::nearest_releases(&**protocol, text));
        format!("{error}; the nearest known releases are {}", nearest.unwrap_or_default())
    })
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn finalize(text: &str) -> Result<FinalizeOverride, String> {
    if text == "manual" {
        return Ok(FinalizeOverride::Manual);
    }
    let after = time(text.strip_prefix("after ").unwrap_or(text))
        .map_err(|e| format!("{e}; manual is also allowed"))?;
    Ok(FinalizeOverride::AfterMs(ms(after)))
}
