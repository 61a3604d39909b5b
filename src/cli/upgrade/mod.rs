//! `segue upgrade`: upgrades a whole cluster through any of its sidecars.
//!
//! | module | holds |
//! |---|---|
//! | this file | the commands |
//! | `arguments` | the command line |
//! | `confirm` | asks before an upgrade that has downtime |
//! | `render` | status, plan and explanations as text |
//! | `view` | their summaries for a large cluster |
//! | `causes` | codes of the causes that `explain` names |
//! | `problems` | explains what the nodes report about themselves |
//! | `report` | the record of an upgrade in Markdown |
//! | `watch` | shows the progress until the upgrade ends |
//! | `wait` | the same for scripts: ends at a goal, or with an exit code for the reason |
//! | `tui` | the live view on a terminal |

mod arguments;
mod causes;
pub(crate) mod confirm;
mod problems;
mod render;
mod report;
mod tui;
mod view;
mod wait;
mod watch;

use std::io::{self, Write};

use hyper::Method;
use segue_api::{
    remarks::Remarked,
    upgrade::{NodeProblem, PlanStatus, UpgradeStatus},
};
use segue_ops::client::{self, Sidecar};
use serde_json::{Value, json};

use super::{Exit, Failure, Terminal, print, status::typed};
pub use arguments::{
    ActionArgs, LongActionArgs, RequestArgs, RollbackArgs, ShowArgs, StartArgs, UpgradeArgs, UpgradeCommand,
    WaitArgs,
};
pub(super) use problems::lone_masters;
pub(super) use render::{alarm, headline, obstacles};
use view::View;
use wait::{Goal, Waiting};
pub(super) use watch::{Until, shutdown_signal};

#[doc(hidden)]
pub use crate::legacy::cli_upgrade::*;

/// Runs a command. `user` is recorded as its author. `terminal` describes stdout, in case it is a terminal.
///
/// # Errors
/// No sidecar answers at the address, or it refuses the command.
pub async fn run(args: &UpgradeArgs, user: Option<String>, terminal: Terminal) -> Result<(), Failure> {
    run_until(args, user, terminal, Until::Over).await
}

/// Same as [`run`], with the end of `start --watch`.
pub(super) async fn run_until(
    args: &UpgradeArgs,
    user: Option<String>,
    terminal: Terminal,
    until: Until,
) -> Result<(), Failure> {
    let user = author(user, args.reason.as_ref());
    match &args.command {
        UpgradeCommand::Plan(args) => plan(args).await,
        UpgradeCommand::Start(args) => start(args, user, terminal, until).await,
        UpgradeCommand::Status(args) if args.watch => {
            watch::run(
                &args.admin.sidecar()?,
                args.json,
                View { details: args.details },
                terminal,
                Until::Over,
            )
            .await
        }
        UpgradeCommand::Status(args) => status(args, View::status).await,
        UpgradeCommand::Explain(args) => explain(args).await,
        UpgradeCommand::Report(args) => {
            let response = client::get(&args.admin.sidecar()?, "/v1/upgrade/report").await?;
            if args.json {
                return print(&format!("{response:#}\n"));
            }
            let Remarked { main, remarks } = typed(response)?;
            print(&report::markdown(&main, &remarks.notes))
        }
        UpgradeCommand::Pause(args) => {
            run_action(args, "pause", user, "paused; continue with segue upgrade resume").await
        }
        UpgradeCommand::Resume(args) => resume(args, user).await,
        UpgradeCommand::Abort(args) => run_action(args, "abort", user, "aborted; no node was changed").await,
        UpgradeCommand::Finalize(args) => finalize(args, user).await,
        UpgradeCommand::Rollback(args) => rollback(args, user).await,
    }
}

/// Returns the author of a command with its reason, for which the agreed state has a single text.
pub(super) fn author(user: Option<String>, reason: Option<&String>) -> Option<String> {
    match reason {
        Some(reason) => Some(format!("{} ({reason})", user.as_deref().unwrap_or("unnamed"))),
        None => user,
    }
}

async fn finalize(args: &LongActionArgs, user: Option<String>) -> Result<(), Failure> {
    // The command itself reports a sidecar that doesn't answer.
    if let Ok(status) = watch::fetch(&args.action.admin.sidecar()?).await {
        let notices = problems::reported(&status.nodes).into_iter();
        for notice in notices.filter(|cause| cause.code == NodeProblem::OUTSIDE_REPLICA) {
            let _closed = writeln!(io::stderr(), "warning: {}; {}", notice.problem, notice.remedy);
        }
    }
    let done = "finalizing: all links switch to the new release; see segue upgrade status --watch";
    run_long_action(args, "finalize", user, done, Goal::DONE).await
}

async fn plan(args: &RequestArgs) -> Result<(), Failure> {
    let admin = args.admin.sidecar()?;
    let body = serde_json::to_vec(&args.request(None)).map_err(Failure::failed)?;
    let response = client::request(&admin, Method::POST, "/v1/upgrade/plan", body).await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let view = View { details: args.details };
    let Remarked::<PlanStatus> { main: plan, remarks } = typed(response)?;
    let rehearsal = view.rehearsal(&watch::fetch(&admin).await?);
    print(&format!("{}{}\n{rehearsal}", confirm::remarks_text(&remarks), view.plan(&plan)))
}

async fn start(
    args: &StartArgs,
    user: Option<String>,
    terminal: Terminal,
    until: Until,
) -> Result<(), Failure> {
    let StartArgs { request: args, waiting } = args;
    if args.watch && waiting.wait {
        let message =
            "segue: --watch shows the upgrade until it is over, and --wait ends earlier: choose one of them";
        return Err(Failure { exit: Exit::Usage, message: message.to_owned() });
    }
    let admin = args.admin.sidecar()?;
    let waiting = Waiting::for_new(&admin, *waiting).await?;
    if !args.json {
        print(&render::rehearsal(&watch::fetch(&admin).await?))?;
    }
    let body = serde_json::to_vec(&args.request(user)).map_err(Failure::failed)?;
    let response = client::request(&admin, Method::POST, "/v1/upgrade/start", body).await?;
    if let Some(waiting) = waiting {
        return waiting.run(&admin, Goal::UPGRADED, args.json).await;
    }
    if args.watch {
        return watch::run(&admin, args.json, View { details: args.details }, terminal, until).await;
    }
    print_answer(
        &response,
        args.json,
        &format!("the upgrade to {} has started; see segue upgrade status --watch", args.to),
    )
}

async fn status(args: &ShowArgs, render: impl Fn(View, &UpgradeStatus) -> String) -> Result<(), Failure> {
    let response = client::get(&args.admin.sidecar()?, "/v1/upgrade").await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    print(&render(View { details: args.details }, &typed(response)?))
}

/// Prints the causes for which the upgrade does not go on. As JSON, they are added to the response of `GET /v1/upgrade`.
async fn explain(args: &ShowArgs) -> Result<(), Failure> {
    if !args.json {
        return status(args, View::explain).await;
    }
    let mut response = client::get(&args.admin.sidecar()?, "/v1/upgrade").await?;
    // The response of another version is printed even if it can't be explained.
    if let Ok(status) = typed::<UpgradeStatus>(response.clone()) {
        response["causes"] = json!(render::obstacles(&status));
    }
    print(&format!("{response:#}\n"))
}

async fn run_action(args: &ActionArgs, name: &str, user: Option<String>, done: &str) -> Result<(), Failure> {
    let response = post_action(&args.admin.sidecar()?, name, json!({ "who": user })).await?;
    print_answer(&response, args.json, done)
}

/// Runs a command, and waits for its effect if that is wanted.
async fn run_long_action(
    args: &LongActionArgs,
    name: &str,
    user: Option<String>,
    done: &str,
    goal: Goal,
) -> Result<(), Failure> {
    let LongActionArgs { waiting, action } = args;
    let Some(waiting) = Waiting::for_running(*waiting) else {
        return run_action(action, name, user, done).await;
    };
    let admin = action.admin.sidecar()?;
    post_action(&admin, name, json!({ "who": user })).await?;
    waiting.run(&admin, goal, action.json).await
}

/// Continues a paused upgrade, rollback or `finalize`.
async fn resume(args: &LongActionArgs, user: Option<String>) -> Result<(), Failure> {
    let goal = if args.waiting.wait {
        let status = watch::fetch(&args.action.admin.sidecar()?).await?;
        status.transaction.map_or(Goal::UPGRADED, |transaction| Goal::of(&transaction.phase))
    } else {
        Goal::UPGRADED
    };
    run_long_action(args, "resume", user, "the upgrade continues", goal).await
}

/// Prints what the rollback costs, then requests it.
async fn rollback(args: &RollbackArgs, user: Option<String>) -> Result<(), Failure> {
    let ActionArgs { admin, json } = &args.action;
    let admin = admin.sidecar()?;
    let status: UpgradeStatus = typed(client::get(&admin, "/v1/upgrade").await?)?;
    if let Some(cost) = render::cost(&status).filter(|_| !json) {
        print(&cost)?;
    }
    let body = json!({ "who": user, "accept_losses": args.accept_losses });
    let response = post_action(&admin, "rollback", body).await?;
    if let Some(waiting) = Waiting::for_running(args.waiting) {
        return waiting.run(&admin, Goal::ROLLED_BACK, *json).await;
    }
    print_answer(&response, *json, "rolling back; see segue upgrade status --watch")
}

async fn post_action(admin: &Sidecar, name: &str, body: Value) -> Result<Value, Failure> {
    Ok(client::request(admin, Method::POST, &format!("/v1/upgrade/{name}"), body.to_string().into()).await?)
}

fn print_answer(response: &Value, json: bool, text: &str) -> Result<(), Failure> {
    if json { print(&format!("{response:#}\n")) } else { print(&format!("{text}\n")) }
}

#[cfg(test)]
pub(super) mod tests;
