//! The released interface of `segue translate`, which requires a mode.

use std::time::Duration;

use clap::Args;

use crate::cli::{
    AdminArgs, Failure, LossChoice, ModeChoice, mode,
    sidecar::translate::{Arguments, HELP, execute},
    term,
};

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub struct TranslateArgs {
    /// auto, off, or the newest release whose format may be sent, such as redis-6.0. shadow:redis-6.0 acts as auto, and
    /// shows what redis-6.0 would lose.
    /// With --peer, inherit lets the peer follow the settings of the node again. With --loss, the mode may be omitted to keep it.
    #[arg(value_name = "auto|off|RELEASE", value_parser = mode)]
    pub mode: ModeChoice,
    /// Handling of content that an older release can't represent [default: unchanged].
    #[arg(long)]
    pub loss: Option<LossChoice>,
    /// Reason to record with the change.
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// Revert the change after this time, such as 30m, even if the sidecar restarts meanwhile.
    #[arg(long = "for", value_name = "TIME", value_parser = term)]
    pub time: Option<Duration>,
    /// Make the change even if an older peer would lose its link.
    #[arg(long)]
    pub force: bool,
    /// Apply the change on all nodes of the mesh, also on those that join or return later.
    #[arg(long, conflicts_with = "peer")]
    pub all: bool,
    /// Switch off a rule of the translator, such as set-pxat, so that its commands pass unchanged; repeatable. Others are
    /// switched on again; none switches on all [default: unchanged].
    #[arg(long, value_name = "RULE", conflicts_with = "all")]
    pub without_rule: Vec<String>,
    /// Apply the change only to links with this peer, as shown by segue status.
    #[arg(long, value_name = "NAME")]
    pub peer: Option<String>,
    /// Print the response as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub admin: AdminArgs,
}

impl From<TranslateArgs> for Arguments {
    fn from(args: TranslateArgs) -> Self {
        let TranslateArgs { mode, loss, reason, time, force, all, without_rule, peer, json, admin } = args;
        Self { mode: Some(mode), loss, reason, time, force, all, without_rule, peer, json, admin }
    }
}

/// Changes the translation of one sidecar or of all. `user` is recorded as the author of the change.
///
/// # Errors
/// Fails if the sidecar is unreachable or rejects the change.
pub async fn run(args: &TranslateArgs, user: Option<String>) -> Result<(), Failure> {
    execute(&args.clone().into(), user, None).await
}
