//! `segue upgrade`: upgrades a whole cluster through any of its sidecars.
//!
//! | module | contents |
//! |---|---|
//! | this file | the subcommands |
//! | `actions`, `arguments` | their arguments |
//! | `confirm` | confirmation prompts before downtime and before `finalize` |
//! | `rollback` | `assess`, `rollback` and `abort` |
//! | `settle` | waits for replicas to resync after the previous upgrade |
//! | `render`, `plan` | text rendering of the status, its explanation and the plan |
//! | `journal`, `event_lines` | turn the journal into events, and events into progress lines |
//! | `view` | summarized output for large clusters |
//! | `report` | the Markdown report of an upgrade |
//! | `watch` | `--watch`: shows progress until the upgrade is over |
//! | `wait` | `--wait`: blocks until a target phase is reached, and reports the outcome in the exit code |
//! | `tui` | the live terminal view |

pub(super) mod actions;
mod arguments;
mod confirm;
mod event_lines;
mod journal;
mod plan;
mod render;
pub(super) mod report;
mod rollback;
mod settle;
mod tui;
mod view;
mod wait;
mod watch;

use hyper::Method;
use segue_api::{
    cause_code::CauseCode,
    facts::FullStatus,
    remarks::Remarked,
    upgrade::{NodeProblem, PlanStatus},
};
use segue_core::Release;
use segue_ops::client::{self, Sidecar, typed};
use segue_upgrade::status::phase_kind::PhaseKind;
use serde_json::{Value, json};

pub use super::released::upgrade::{UpgradeArgs, UpgradeCommand, run};
use super::{Exit, Failure, output::progress, print, print_prose};
use crate::diagnosis::{obstacles, problems, standby};
pub(super) use actions::{Action, Arguments, Request};
use actions::{Manner, Start, StartTerms};
pub use arguments::{ActionArgs, LongActionArgs, RequestArgs, RollbackArgs, ShowArgs, StartArgs, WaitArgs};
pub(super) use render::{alarm, headline, planned_choice};
use view::View;
use wait::{Goal, Waiting};
pub(super) use watch::{Caller, Until, fetch as fetch_status};

#[doc(hidden)]
pub use crate::legacy::cli_upgrade::*;

pub(super) async fn execute(action: &Action, caller: Caller) -> Result<(), Failure> {
    match action {
        Action::Plan { args, terms } => show_plan(args, terms).await,
        Action::Start(Start { args, dry_run: true, terms, .. }) => show_plan(&args.request, terms).await,
        Action::Start(args) => start(args, &caller).await,
        Action::Status(args) if args.watch => {
            // A stream of statuses is read by a monitor, for which a pause is just another status.
            let caller =
                Caller { until: if args.json { Until::OverDespitePauses } else { Until::Over }, ..caller };
            watch::run(&args.admin.sidecar()?, args.json, View { details: args.details }, &caller, None).await
        }
        Action::Status(args) => status(args, View::status).await,
        Action::Waive { checks, args } => {
            let body = json!({ "who": caller.user, "waive": checks });
            let response = post_action(&args.admin.sidecar()?, "waive", body).await?;
            print_answer(
                &response,
                args.json,
                "waived; if the upgrade is paused, continue with segue upgrade resume",
            )
        }
        Action::Explain(args) => explain(args).await,
        Action::Report(args) if args.json => {
            let response = client::get(&args.admin.sidecar()?, report::PATH).await?;
            print(&format!("{response:#}\n"))
        }
        Action::Report(args) => {
            print(&report::Record::fetch(&args.admin.sidecar()?).await?.markdown(&caller.hosts))
        }
        Action::Pause(args) => {
            let done =
                "paused: a node that has begun its restart completes it; continue with segue upgrade resume";
            run_action(args, "pause", &caller, done).await
        }
        Action::Resume { args, manner } => resume(args, *manner, caller).await,
        Action::Abort(args) => rollback::abort(args, &caller).await,
        Action::Assess(args) => rollback::assess(args).await,
        Action::Finalize { args, manner } => finalize(args, *manner, caller).await,
        Action::Rollback { args, overrides, manner } => rollback::run(args, overrides, *manner, caller).await,
    }
}

/// Combines the user name and reason into `user (reason)`, because the agreed state stores both in a single field.
pub(super) fn author(user: Option<String>, reason: Option<&String>) -> Option<String> {
    match reason {
        Some(reason) => Some(crate::author::with_reason(user.as_deref().unwrap_or("unnamed"), reason)),
        None => user,
    }
}

async fn finalize(args: &LongActionArgs, manner: Manner, caller: Caller) -> Result<(), Failure> {
    let before = watch::fetch(&args.action.admin.sidecar()?).await?;
    for notice in problems::reported(&before.nodes) {
        if notice.code == NodeProblem::OUTSIDE_REPLICA {
            progress::notify(&format!("warning: {}; {}", notice.problem, notice.remedy));
        }
    }
    if caller.asks && !manner.yes && !args.action.json {
        confirm::finalize(&before)?;
    } else if !args.action.json {
        confirm::warn_of_little_evidence(&before);
    }
    let phase = before.transaction.as_ref().map(|transaction| PhaseKind::of(&transaction.phase));
    let begun = if standby::kept(&before).is_empty() {
        "finalizing: all links switch to the new release; see segue upgrade status --watch"
    } else {
        "finalizing: each standby is upgraded first, and you can roll back until that is done; see segue upgrade status --watch"
    };
    let action = LongAction {
        name: "finalize",
        body: json!({ "who": caller.user }),
        is_under_way: phase == Some(PhaseKind::Finalizing),
        goal: Goal::DONE,
        begun,
    };
    action.run(args, manner, &before, Caller { until: Until::Over, ..caller }).await
}

fn request_body(args: &RequestArgs, who: Option<String>, terms: &StartTerms) -> Value {
    let mut body = json!(args.request(who));
    // Older sidecars reject these fields.
    if !terms.waive.is_empty() {
        body["waive"] = json!(terms.waive);
    }
    if terms.restart_master {
        body["restart_master"] = json!(true);
    }
    if let Some(nodes) = &terms.standby {
        body["standby"] = json!(true);
        body["standby_nodes"] = json!(nodes);
    } else if terms.no_standby {
        body["standby"] = json!(false);
    }
    body
}

async fn show_plan(args: &RequestArgs, terms: &StartTerms) -> Result<(), Failure> {
    let admin = args.admin.sidecar()?;
    let status = settle::await_replicas(&admin).await?;
    let response = post_action(&admin, "plan", request_body(args, None, terms)).await?;
    if args.json {
        return print(&format!("{response:#}\n"));
    }
    let view = View { details: args.details };
    let Remarked::<PlanStatus> { main: plan, remarks } = typed(response)?;
    let mut text = confirm::remarks_text(&remarks)
        + &plan::routes(&remarks.routes)
        + &plan::standbys(&remarks, &plan)
        + &view.plan(&plan)
        + &view.rehearsal(&status);
    if remarks.checks.iter().any(|check| !check.waived) {
        text += "\nFirst fix the checks at the top, or the upgrade will fail its preflight.\n";
    }
    print_prose(&text).map(drop)
}

async fn start(start: &Start, caller: &Caller) -> Result<(), Failure> {
    let StartArgs { request: args, waiting } = &start.args;
    if args.watch && waiting.waits() {
        let message =
            "segue: --watch shows the upgrade until it is over, and --wait ends earlier: choose one of them";
        return Err(Failure { exit: Exit::Usage, message: message.to_owned() });
    }
    let admin = args.admin.sidecar()?;
    let before = settle::await_replicas(&admin).await?;
    let view = View { details: args.details };
    if (args.watch || waiting.waits()) && is_heading_for(&before, &args.to) {
        progress::notify(
            "this upgrade has already started, and keeps its options; only new waivers are added",
        );
        let is_waived =
            |check: &CauseCode| before.facts.as_ref().is_some_and(|facts| facts.waived.contains(check));
        let added: Vec<_> = start.terms.waive.iter().filter(|check| !is_waived(check)).collect();
        if !added.is_empty() {
            post_action(&admin, "waive", json!({ "who": caller.user, "waive": added })).await?;
        }
        return match Waiting::for_running(*waiting, &before, &caller.hosts) {
            Some(waiting) => waiting.run(&admin, Goal::UPGRADED, args.json).await,
            None => watch::run(&admin, args.json, view, caller, None).await,
        };
    }
    let body = request_body(args, caller.user.clone(), &start.terms);
    if caller.asks && !start.yes && !args.json {
        confirm::start(&typed(post_action(&admin, "plan", body.clone()).await?)?)?;
    }
    if !args.json {
        print_prose(&render::rehearsal(&before)).map(drop)?;
    }
    let response = post_action(&admin, "start", body).await?;
    if let Some(waiting) = Waiting::for_new(*waiting, &before, &caller.hosts) {
        return waiting.run(&admin, Goal::UPGRADED, args.json).await;
    }
    if args.watch {
        return watch::run(&admin, args.json, view, caller, Some(&before)).await;
    }
    print_answer(
        &response,
        args.json,
        &format!("the upgrade to {} has started; see segue upgrade status --watch", args.to),
    )
}

/// Returns whether an upgrade to a release is running, and hasn't turned back.
fn is_heading_for(status: &FullStatus, release: &Release) -> bool {
    status.transaction.as_ref().is_some_and(|running| {
        !running.over
            && running.to == release.to_string()
            && PhaseKind::of(&running.phase) != PhaseKind::RollingBack
    })
}

async fn status(args: &ShowArgs, render: impl Fn(View, &FullStatus) -> String) -> Result<(), Failure> {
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
    if let Ok(status) = typed::<FullStatus>(response.clone()) {
        response["causes"] = json!(obstacles::obstacles(&status));
    }
    print(&format!("{response:#}\n"))
}

async fn run_action(args: &ActionArgs, name: &str, caller: &Caller, done: &str) -> Result<(), Failure> {
    let response = post_action(&args.admin.sidecar()?, name, json!({ "who": caller.user })).await?;
    print_answer(&response, args.json, done)
}

/// A command that completes asynchronously, and supports `--wait` and `--watch`.
struct LongAction {
    name: &'static str,
    body: Value,
    /// Whether an earlier call has had this effect, so that a repetition only needs to wait again.
    is_under_way: bool,
    goal: Goal,
    /// The message to print if the command doesn't wait.
    begun: &'static str,
}

impl LongAction {
    async fn run(
        self,
        args: &LongActionArgs,
        manner: Manner,
        before: &FullStatus,
        caller: Caller,
    ) -> Result<(), Failure> {
        let LongActionArgs { waiting, action } = args;
        let admin = action.admin.sidecar()?;
        if !waiting.waits() && !manner.watch {
            return print_answer(&post_action(&admin, self.name, self.body).await?, action.json, self.begun);
        }
        if self.is_under_way {
            progress::notify("that is already under way");
        } else {
            post_action(&admin, self.name, self.body).await?;
        }
        match Waiting::for_running(*waiting, before, &caller.hosts) {
            Some(waiting) => waiting.run(&admin, self.goal, action.json).await,
            None => watch::run(&admin, action.json, View::default(), &caller, Some(before)).await,
        }
    }
}

/// Resumes a paused upgrade, rollback or `finalize`.
async fn resume(args: &LongActionArgs, manner: Manner, caller: Caller) -> Result<(), Failure> {
    let before = watch::fetch(&args.action.admin.sidecar()?).await?;
    let transaction = before.transaction.as_ref();
    let action = LongAction {
        name: "resume",
        body: json!({ "who": caller.user }),
        is_under_way: transaction
            .is_some_and(|running| running.paused.is_none() && !running.pending.is_empty()),
        goal: transaction.map_or(Goal::UPGRADED, |running| Goal::of(&running.phase)),
        begun: "the upgrade continues",
    };
    action.run(args, manner, &before, caller).await
}

async fn post_action(admin: &Sidecar, name: &str, body: Value) -> Result<Value, Failure> {
    Ok(client::request(admin, Method::POST, &format!("/v1/upgrade/{name}"), body.to_string().into()).await?)
}

fn print_answer(response: &Value, json: bool, text: &str) -> Result<(), Failure> {
    if json { print(&format!("{response:#}\n")) } else { print_prose(&format!("{text}\n")).map(drop) }
}

#[cfg(test)]
pub(crate) mod tests;
