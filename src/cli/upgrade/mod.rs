//! `segue upgrade`: upgrades a whole cluster through any of its sidecars.
//!
//! | module | contents |
//! |---|---|
//! | this file | the subcommands |
//! | `arguments` | command-line arguments |
//! | `confirm` | confirmation prompts before downtime and before `finalize` |
//! | `settle` | waits for replicas to resync after the previous upgrade |
//! | `render`, `plan` | text rendering of the status, its explanation and the plan |
//! | `journal`, `event_lines` | turn the journal into events, and events into progress lines |
//! | `view` | summarized output for large clusters |
//! | `causes` | the cause codes that `explain` reports |
//! | `problems` | explanations of the problems that nodes report |
//! | `report` | the Markdown report of an upgrade |
//! | `watch` | `--watch`: shows progress until the upgrade is over |
//! | `wait` | `--wait`: blocks until a target phase is reached, and reports the outcome in the exit code |
//! | `tui` | the live terminal view |

mod arguments;
mod causes;
pub(crate) mod confirm;
mod event_lines;
mod journal;
mod plan;
mod problems;
mod render;
pub(super) mod report;
mod settle;
mod tui;
mod view;
mod wait;
mod watch;

use hyper::Method;
use segue_api::{
    remarks::Remarked,
    upgrade::{NodeProblem, PlanStatus, UpgradeStatus},
};
use segue_ops::client::{self, Sidecar, typed};
use serde_json::{Value, json};

use super::{Exit, Failure, Terminal, host_names::HostNames, print, print_prose, progress};
pub use arguments::{
    ActionArgs, LongActionArgs, RequestArgs, RollbackArgs, ShowArgs, StartArgs, UpgradeArgs, UpgradeCommand,
    WaitArgs,
};
pub(super) use problems::{lone_masters, rejects_login, unadopted_masters};
pub(super) use render::{alarm, headline, planned_choice, problem_count};
use view::View;
use wait::{Goal, Waiting};
pub(super) use watch::{Caller, Until, fetch as fetch_status};

#[doc(hidden)]
pub use crate::legacy::cli_upgrade::*;

/// Runs a `segue upgrade` subcommand. `user` is recorded as its author. `terminal` describes the terminal's capabilities, and is
/// ignored unless stdout is a terminal.
///
/// # Errors
/// Fails if the sidecar is unreachable or rejects the command.
pub async fn run(args: &UpgradeArgs, user: Option<String>, terminal: Terminal) -> Result<(), Failure> {
    run_for(args, Caller { user, terminal, until: Until::Over, hosts: HostNames::default() }).await
}

pub(super) async fn run_for(args: &UpgradeArgs, caller: Caller) -> Result<(), Failure> {
    let caller = Caller { user: author(caller.user, args.reason.as_ref()), ..caller };
    match &args.command {
        UpgradeCommand::Plan(args) => show_plan(args).await,
        UpgradeCommand::Start(args) => start(args, &caller).await,
        UpgradeCommand::Status(args) if args.watch => {
            let caller = Caller { until: Until::Over, ..caller };
            watch::run(&args.admin.sidecar()?, args.json, View { details: args.details }, &caller, None).await
        }
        UpgradeCommand::Status(args) => status(args, View::status).await,
        UpgradeCommand::Explain(args) => explain(args).await,
        UpgradeCommand::Report(args) if args.json => {
            let response = client::get(&args.admin.sidecar()?, report::PATH).await?;
            print(&format!("{response:#}\n"))
        }
        UpgradeCommand::Report(args) => {
            print(&report::Record::fetch(&args.admin.sidecar()?).await?.markdown(&caller.hosts))
        }
        UpgradeCommand::Pause(args) => {
            let done =
                "paused: a node that has begun its restart completes it; continue with segue upgrade resume";
            run_action(args, "pause", &caller, done).await
        }
        UpgradeCommand::Resume(args) => resume(args, &caller).await,
        UpgradeCommand::Abort(args) => {
            run_action(args, "abort", &caller, "aborted; no node was changed").await
        }
        UpgradeCommand::Finalize(args) => finalize(args, &caller).await,
        UpgradeCommand::Rollback(args) => rollback(args, &caller).await,
    }
}

/// Combines the user name and reason into `user (reason)`, because the agreed state stores both in a single field.
pub(super) fn author(user: Option<String>, reason: Option<&String>) -> Option<String> {
    match reason {
        Some(reason) => Some(format!("{} ({reason})", user.as_deref().unwrap_or("unnamed"))),
        None => user,
    }
}

async fn finalize(args: &LongActionArgs, caller: &Caller) -> Result<(), Failure> {
    let before = watch::fetch(&args.action.admin.sidecar()?).await?;
    for notice in problems::reported(&before.nodes) {
        if notice.code == NodeProblem::OUTSIDE_REPLICA {
            progress::notify(&format!("warning: {}; {}", notice.problem, notice.remedy));
        }
    }
    let action = LongAction {
        name: "finalize",
        goal: Goal::DONE,
        begun: "finalizing: all links switch to the new release; see segue upgrade status --watch",
    };
    action.run(args, &before, caller).await
}

async fn show_plan(args: &RequestArgs) -> Result<(), Failure> {
    let admin = args.admin.sidecar()?;
    let status = settle::await_replicas(&admin).await?;
    let body = serde_json::to_vec(&args.request(None)).map_err(Failure::failed)?;
    let response = client::request(&admin, Method::POST, "/v1/upgrade/plan", body).await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let view = View { details: args.details };
    let Remarked::<PlanStatus> { main: plan, remarks } = typed(response)?;
    print_prose(&(confirm::remarks_text(&remarks) + &view.plan(&plan) + &view.rehearsal(&status))).map(drop)
}

async fn start(args: &StartArgs, caller: &Caller) -> Result<(), Failure> {
    let StartArgs { request: args, waiting } = args;
    if args.watch && waiting.wait {
        let message =
            "segue: --watch shows the upgrade until it is over, and --wait ends earlier: choose one of them";
        return Err(Failure { exit: Exit::Usage, message: message.to_owned() });
    }
    let admin = args.admin.sidecar()?;
    let before = settle::await_replicas(&admin).await?;
    if !args.json {
        print_prose(&render::rehearsal(&before)).map(drop)?;
    }
    let body = serde_json::to_vec(&args.request(caller.user.clone())).map_err(Failure::failed)?;
    let response = client::request(&admin, Method::POST, "/v1/upgrade/start", body).await?;
    if let Some(waiting) = Waiting::for_new(*waiting, &before, &caller.hosts) {
        return waiting.run(&admin, Goal::UPGRADED, args.json).await;
    }
    if args.watch {
        return watch::run(&admin, args.json, View { details: args.details }, caller, Some(&before)).await;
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
    print_prose(&render(View { details: args.details }, &typed(response)?)).map(drop)
}

/// Prints what is blocking the upgrade. With `--json`, the causes are added to the response of `GET /v1/upgrade`.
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

async fn run_action(args: &ActionArgs, name: &str, caller: &Caller, done: &str) -> Result<(), Failure> {
    let response = post_action(&args.admin.sidecar()?, name, json!({ "who": caller.user })).await?;
    print_answer(&response, args.json, done)
}

/// A command that completes asynchronously and supports `--wait`.
struct LongAction {
    name: &'static str,
    goal: Goal,
    /// The message to print if `--wait` wasn't given.
    begun: &'static str,
}

impl LongAction {
    async fn run(
        &self,
        args: &LongActionArgs,
        before: &UpgradeStatus,
        caller: &Caller,
    ) -> Result<(), Failure> {
        let LongActionArgs { waiting, action } = args;
        let Some(waiting) = Waiting::for_running(*waiting, before, &caller.hosts) else {
            return run_action(action, self.name, caller, self.begun).await;
        };
        let admin = action.admin.sidecar()?;
        post_action(&admin, self.name, json!({ "who": caller.user })).await?;
        waiting.run(&admin, self.goal, action.json).await
    }
}

/// Resumes a paused upgrade, rollback or `finalize`.
async fn resume(args: &LongActionArgs, caller: &Caller) -> Result<(), Failure> {
    let before = watch::fetch(&args.action.admin.sidecar()?).await?;
    let goal = before.transaction.as_ref().map_or(Goal::UPGRADED, |transaction| Goal::of(&transaction.phase));
    LongAction { name: "resume", goal, begun: "the upgrade continues" }.run(args, &before, caller).await
}

/// Prints what data a rollback would lose, then requests the rollback.
async fn rollback(args: &RollbackArgs, caller: &Caller) -> Result<(), Failure> {
    let ActionArgs { admin, json } = &args.action;
    let admin = admin.sidecar()?;
    let before = watch::fetch(&admin).await?;
    if !json && let Some(cost) = render::cost(&before) {
        print_prose(&cost).map(drop)?;
    }
    let body = json!({ "who": caller.user, "accept_losses": args.accept_losses });
    let response = post_action(&admin, "rollback", body).await?;
    if let Some(waiting) = Waiting::for_running(args.waiting, &before, &caller.hosts) {
        return waiting.run(&admin, Goal::ROLLED_BACK, *json).await;
    }
    print_answer(&response, *json, "rolling back; see segue upgrade status --watch")
}

async fn post_action(admin: &Sidecar, name: &str, body: Value) -> Result<Value, Failure> {
    Ok(client::request(admin, Method::POST, &format!("/v1/upgrade/{name}"), body.to_string().into()).await?)
}

fn print_answer(response: &Value, json: bool, text: &str) -> Result<(), Failure> {
    if json { print(&format!("{response:#}\n")) } else { print_prose(&format!("{text}\n")).map(drop) }
}

#[cfg(test)]
pub(super) mod tests;
