//! `segue translate`: changes the translation settings of a running sidecar.

use std::time::Duration;

use clap::Args;
use hyper::Method;
use segue_api::{TranslationChange, TranslationStatus};
use segue_core::LossPolicy;
use segue_ops::client;
use segue_ops::client::typed;

pub use super::released::translate::run;
use super::{AdminArgs, Failure, LossChoice, ModeChoice, mode, print, print_prose, render, term};

pub(super) const HELP: &str = "\
Examples:
  segue translate auto                      adapt to each server's release
  segue translate off --reason 'all on 8'   pass all bytes unchanged
  segue translate redis-6.0 --loss degrade  omit what redis-6.0 can't hold
  segue translate auto --loss refuse --all  apply it on all nodes
  segue translate redis-6.0 --for 30m       revert after 30 minutes
  segue translate redis-6.0 --peer n2       send nothing newer to n2 only
  segue translate shadow:redis-6.0          only count what redis-6.0 would lose

Every change is recorded with its author, time and reason; see `segue audit`.";

#[derive(Clone, Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct Arguments {
    /// auto, off, or the newest release whose format may be sent, such as redis-6.0. shadow:redis-6.0 acts as auto, and
    /// shows what redis-6.0 would lose.
    /// With --peer, inherit lets the peer follow the settings of the node again. With --loss, the mode may be omitted to keep it.
    #[arg(value_name = "auto|off|RELEASE", value_parser = mode, required_unless_present = "loss")]
    pub mode: Option<ModeChoice>,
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
    /// Switch off a rule of the translator, such as set-pxat, so that its commands pass unchanged; repeatable. The list
    /// replaces the previous one, and `none` clears it [default: unchanged].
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

fn change(args: &Arguments, user: Option<String>) -> TranslationChange {
    TranslationChange {
        mode: args.mode.as_ref().map(ToString::to_string),
        loss: args.loss.map(|loss| LossPolicy::from(loss).label().to_owned()),
        who: user,
        reason: args.reason.clone(),
        force: args.force,
        without_rules: (!args.without_rule.is_empty())
            .then(|| args.without_rule.iter().filter(|rule| *rule != "none").cloned().collect()),
        peer: args.peer.clone(),
        for_s: args.time.map(|time| time.as_secs()),
    }
}

/// Changes the translation of one sidecar, or of all sidecars with `--all`. `user` is recorded as the author of the change.
pub(super) async fn execute(args: &Arguments, user: Option<String>) -> Result<(), Failure> {
    let body = serde_json::to_vec(&change(args, user)).map_err(Failure::failed)?;
    let admin = args.admin.sidecar()?;
    if args.all {
        let response = client::request(&admin, Method::PUT, "/v1/translation/all", body).await?;
        if args.json {
            return print(&format!("{response:#}\n"));
        }
        return print("the change applies to all nodes; see segue upgrade status\n");
    }
    let response = client::request(&admin, Method::PUT, "/v1/translation", body).await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let status: TranslationStatus = typed(response)?;
    let text = format!("translation {}\n{}", render::settings(&status), render::peer_settings(&status));
    print_prose(&text).map(drop)
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn the_mode_may_be_omitted_only_with_a_loss_policy() {
        let mode_of = |line: &str| {
            let given = Arguments::augment_args(clap::Command::new("translate"))
                .try_get_matches_from(line.split(' '));
            given.map(|given| change(&Arguments::from_arg_matches(&given).unwrap(), None).mode)
        };
        assert_eq!(mode_of("translate --loss degrade").unwrap(), None);
        assert_eq!(mode_of("translate auto --loss degrade").unwrap().unwrap(), "auto");
        assert!(mode_of("translate --reason none").is_err());
    }
}
