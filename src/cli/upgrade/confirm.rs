//! Asks the operator before an upgrade that has downtime. Without a terminal, there is no question.

use clap::{Arg, ArgAction, ArgMatches};
use hyper::Method;
use segue_api::remarks::Remarks;
use segue_ops::client;

use super::{RequestArgs, UpgradeArgs, UpgradeCommand};
use crate::cli::{
    Failure, brief::fit, deploy::confirm, init::questions::Prompts, print, render::seconds, status::typed,
    table::escape_control,
};

const YES: &str = "yes";

/// Returns the option `--yes` of `segue upgrade start`, which the released arguments can't hold.
pub fn yes_option() -> Arg {
    Arg::new(YES)
        .long(YES)
        .action(ArgAction::SetTrue)
        .help("Don't ask before an upgrade with downtime. Without a terminal, there is no question")
}

/// Returns whether the operator has to be asked, given the whole command line.
pub fn is_wanted(given: &ArgMatches, has_terminal: bool) -> bool {
    let start = given.subcommand_matches("upgrade").and_then(|upgrade| upgrade.subcommand_matches("start"));
    has_terminal && start.is_some_and(|start| !start.get_flag(YES))
}

/// Shows the downtime of an upgrade that has any, and asks.
///
/// # Errors
/// There is no plan, or the operator declines.
pub async fn ask(args: &UpgradeArgs) -> Result<(), Failure> {
    let UpgradeCommand::Start(start) = &args.command else { return Ok(()) };
    if start.request.json {
        return Ok(());
    }
    let remarks = remarks_of(&start.request).await?;
    if !remarks.restarts_master {
        return Ok(());
    }
    print(&remarks_text(&remarks))?;
    confirm(&Prompts::new(true), false)
}

async fn remarks_of(args: &RequestArgs) -> Result<Remarks, Failure> {
    let body = serde_json::to_vec(&args.request(None)).map_err(Failure::failed)?;
    typed(client::request(&args.admin.sidecar()?, Method::POST, "/v1/upgrade/plan", body).await?)
}

pub fn remarks_text(remarks: &Remarks) -> String {
    let mut paragraphs = Vec::new();
    if remarks.restarts_master {
        let length = remarks
            .downtime_ms
            .map(|ms| format!(" for about {}", seconds(ms.div_ceil(1000))))
            .unwrap_or_default();
        paragraphs.push(format!(
            "expected downtime: no replica takes over, so clients are not served{length} while the master restarts, and again in a \
             rollback"
        ));
    }
    paragraphs.extend(remarks.notes.iter().map(|note| escape_control(note)));
    paragraphs.iter().map(|paragraph| fit(&format!("{paragraph}\n")) + "\n").collect()
}
