//! Confirmation prompts before `finalize` and before an upgrade that involves downtime. They are skipped if there is no terminal.

use clap::{Arg, ArgAction, ArgMatches};
use hyper::Method;
use segue_api::remarks::Remarks;
use segue_ops::client::{self, typed};
use segue_upgrade::phase_kind::PhaseKind;

use super::{ActionArgs, RequestArgs, UpgradeArgs, UpgradeCommand, settle, watch};
use crate::cli::{
    Failure, brief::fit, init::questions::Prompts, print, render::seconds, table::escape_control,
};

const YES: &str = "yes";

/// Adds `--yes` to the `segue upgrade` subcommands that may prompt. It can't be a field of the public argument structs without
/// breaking the API.
pub fn with_yes_option(command: clap::Command) -> clap::Command {
    let help = match command.get_name() {
        "start" => "Don't ask before an upgrade with downtime. Implied when not in a terminal",
        "finalize" => "Don't ask for confirmation. Implied when not in a terminal",
        _ => return command,
    };
    command.arg(Arg::new(YES).long(YES).action(ArgAction::SetTrue).help(help))
}

/// Returns whether to prompt for confirmation: there is a terminal, and the subcommand accepts `--yes` but wasn't given it.
pub fn is_wanted(given: &ArgMatches, has_terminal: bool) -> bool {
    let own = given.subcommand_matches("upgrade").and_then(ArgMatches::subcommand);
    let yes = own.and_then(|(_, own)| own.try_get_one::<bool>(YES).ok().flatten());
    has_terminal && yes == Some(&false)
}

/// Explains the consequences of an irreversible command and prompts for confirmation. With `--json`, the caller is assumed to be
/// a script and isn't prompted.
///
/// # Errors
/// Fails if the sidecar is unreachable or can't produce a plan, or if the operator declines.
pub async fn ask(args: &UpgradeArgs) -> Result<(), Failure> {
    let consequence = match &args.command {
        UpgradeCommand::Start(start) if !start.request.json => downtime(&start.request).await?,
        UpgradeCommand::Finalize(finalize) if !finalize.action.json => no_return(&finalize.action).await?,
        _ => None,
    };
    let Some(consequence) = consequence else { return Ok(()) };
    print(&consequence)?;
    Prompts::new(true).confirm()
}

async fn downtime(args: &RequestArgs) -> Result<Option<String>, Failure> {
    let admin = args.admin.sidecar()?;
    settle::await_replicas(&admin).await?;
    let body = serde_json::to_vec(&args.request(None)).map_err(Failure::failed)?;
    let remarks: Remarks = typed(client::request(&admin, Method::POST, "/v1/upgrade/plan", body).await?)?;
    Ok(remarks.restarts_master.then(|| remarks_text(&remarks)))
}

/// Returns a warning that finalizing rules out a rollback, or `None` if `finalize` would be rejected anyway or has already
/// started.
async fn no_return(args: &ActionArgs) -> Result<Option<String>, Failure> {
    let status = watch::fetch(&args.admin.sidecar()?).await?;
    let upgraded =
        status.transaction.filter(|transaction| PhaseKind::of(&transaction.phase) == PhaseKind::Upgraded);
    Ok(upgraded.map(|upgrade| {
        let warning =
            format!("This makes {} final: you can no longer roll back to {}.", upgrade.to, upgrade.from);
        fit(&escape_control(&warning))
    }))
}

pub fn remarks_text(remarks: &Remarks) -> String {
    let mut paragraphs = Vec::new();
    if remarks.restarts_master {
        let length = remarks
            .downtime_ms
            .map(|ms| {
                format!(
                    "; that takes about {}, plus the time to install the release",
                    seconds(ms.div_ceil(1000))
                )
            })
            .unwrap_or_default();
        paragraphs.push(format!(
            "expected downtime: no replica takes over, so clients are not served while the master restarts, and again in a \
             rollback{length}"
        ));
    }
    paragraphs.extend(remarks.notes.iter().map(|note| escape_control(note)));
    paragraphs.iter().map(|paragraph| fit(&format!("{paragraph}\n")) + "\n").collect()
}
