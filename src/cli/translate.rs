//! `segue translate`: changes the translation settings of a running sidecar.

use clap::{Arg, ArgMatches, builder::ArgPredicate, parser::ValueSource};
use hyper::Method;
use segue_api::{TranslationChange, TranslationStatus};
use segue_core::LossPolicy;
use segue_ops::client;
use segue_ops::client::typed;

use super::{Failure, TranslateArgs, print, print_prose, render};

/// Makes the mode optional if `--loss` is given. The public [`TranslateArgs`] always holds a mode, so it gets a placeholder, which
/// [`run_as_given`] ignores.
pub(super) fn optional_mode(mode: Arg) -> Arg {
    mode.required(false).required_unless_present("loss").default_value_if(
        "loss",
        ArgPredicate::IsPresent,
        "auto",
    )
}

/// Changes the translation mode of one sidecar, or of all sidecars with `--all`. `user` is recorded as the author of the change.
///
/// # Errors
/// Fails if the sidecar is unreachable or rejects the change.
pub async fn run(args: &TranslateArgs, user: Option<String>) -> Result<(), Failure> {
    send(args, change(args, user)).await
}

/// Like [`run`], but keeps the sidecar's mode if the command line specifies none.
pub(crate) async fn run_as_given(
    args: &TranslateArgs,
    given: &ArgMatches,
    user: Option<String>,
) -> Result<(), Failure> {
    let mut change = change(args, user);
    if !has_mode(given) {
        change.mode = None;
    }
    send(args, change).await
}

fn has_mode(given: &ArgMatches) -> bool {
    let source = given.subcommand_matches("translate").and_then(|own| own.value_source("mode"));
    source == Some(ValueSource::CommandLine)
}

fn change(args: &TranslateArgs, user: Option<String>) -> TranslationChange {
    TranslationChange {
        mode: Some(args.mode.to_string()),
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

async fn send(args: &TranslateArgs, change: TranslationChange) -> Result<(), Failure> {
    let body = serde_json::to_vec(&change).map_err(Failure::failed)?;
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

    use super::{
        super::{Cli, laptop},
        *,
    };

    #[test]
    fn the_mode_may_be_omitted_only_with_a_loss_policy() {
        let parse = |line: &str| laptop::command().try_get_matches_from(line.split(' '));
        let only_loss = parse("segue translate --loss degrade").unwrap();
        assert!(!has_mode(&only_loss) && Cli::from_arg_matches(&only_loss).is_ok());
        assert!(has_mode(&parse("segue translate auto --loss degrade").unwrap()));
        assert!(parse("segue translate --reason none").is_err());
    }
}
