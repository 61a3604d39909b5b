//! `segue translate`: changes the translation settings of a running sidecar.

use std::time::Duration;

use clap::Args;
use hyper::Method;
use segue_api::{TranslationChange, TranslationStatus};
use segue_core::{LossPolicy, Mode};
use segue_ops::{
    Event,
    client::{self, typed},
    escape_control,
};

use super::toggle_effect::{self, Before};
pub use crate::cli::released::translate::run;
use crate::cli::{
    AdminArgs, Failure, LossChoice, ModeChoice, mode,
    output::{progress, render},
    print, print_prose, term,
};

pub(crate) const HELP: &str = "\
Examples:
  segue translate auto                      adapt to each server's release
  segue translate off --reason 'all on 8'   pass all bytes unchanged
  segue translate redis-6.0 --loss degrade  omit what redis-6.0 can't hold
  segue translate auto --all                apply it on all nodes
  segue translate redis-6.0 --for 30m       revert after 30 minutes
  segue translate redis-6.0 --peer n2       send nothing newer to n2 only
  segue translate shadow:redis-6.0          only count what redis-6.0 would lose

Links that bypass the sidecars are reconnected through them if the mode needs that. The exit code is 1 if one stays direct, or a \
node refuses the change. Every change is recorded with its author, time and reason; see `segue audit`.";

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

/// Changes the translation of one sidecar, or of all sidecars with `--all`. `user` is recorded as the author of the change, and
/// `node` is the node of a deployed cluster that the command has reached.
pub(crate) async fn execute(
    args: &Arguments,
    user: Option<String>,
    node: Option<&str>,
) -> Result<(), Failure> {
    let change = change(args, user);
    let body = serde_json::to_vec(&change).map_err(Failure::failed)?;
    let admin = args.admin.sidecar()?;
    let path = if args.all { "/v1/translation/all" } else { "/v1/translation" };
    let before = Before::fetch(&admin).await?;
    let mut response = client::request(&admin, Method::PUT, path, body).await?;
    if let Some(warning) = pin_warning(args, &before.own.translation) {
        progress::on_stderr()(Event::Warning(warning));
    }
    let effect = toggle_effect::await_effect(&admin, &change, args.all, &before).await;
    if args.json {
        if let Some(fields) = response.as_object_mut() {
            fields.insert("effect".to_owned(), serde_json::json!(effect));
        }
        print(&format!("{response:#}\n"))?;
    } else {
        let changed =
            if args.all { toggle_effect::nodes(effect.as_ref()) } else { one_node(&typed(response)?, node) };
        let links = effect.as_ref().filter(|_| change.mode.is_some()).map(toggle_effect::links);
        print_prose(&(changed + &links.unwrap_or_default())).map(drop)?;
    }
    effect.as_ref().map_or(Ok(()), toggle_effect::check)
}

fn one_node(status: &TranslationStatus, node: Option<&str>) -> String {
    let mut text = format!("translation {}\n{}", render::settings(status), render::peer_settings(status));
    if let Some(node) = node {
        text += &format!("changed on {} only; see --node and --all\n", escape_control(node));
    }
    text
}

/// Warns if the new mode takes the place of an upgrade's pin.
fn pin_warning(args: &Arguments, before: &TranslationStatus) -> Option<String> {
    let pin = &before.spoken.as_ref()?.release;
    let Some(ModeChoice::Set(mode @ (Mode::Off | Mode::Pin(_)))) = &args.mode else { return None };
    if mode.to_string() == *pin {
        return None;
    }
    let pin = escape_control(pin);
    Some(format!(
        "this overrides the pin that protects a rollback to {pin}; to restore it, repeat the command with the mode auto"
    ))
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
