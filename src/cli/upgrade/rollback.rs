//! `segue upgrade assess`, `rollback` and `abort`.

use std::time::Duration;

use segue_api::{
    assessment::Answer,
    facts::{FullStatus, Inquiry},
    standby::StandbyState,
};
use segue_ops::client::Sidecar;
use segue_upgrade::status::phase_kind::PhaseKind;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::{
    ActionArgs, Caller, LongAction, LongActionArgs, RollbackArgs, Until,
    actions::{Manner, Overrides},
    post_action, render, run_action,
    wait::Goal,
    watch::fetch,
};
use crate::{
    cli::{Exit, Failure, output::progress, print, print_prose},
    diagnosis::{
        assessment::{concerns, lines, verdict},
        outcome,
    },
    wording::capitalized,
};

const POLL_PERIOD: Duration = Duration::from_millis(100);
/// How long an assessment waits for a node that has stopped answering, which may only be busy.
const SILENCE_MAX: Duration = Duration::from_secs(4);

pub(super) async fn assess(args: &ActionArgs) -> Result<(), Failure> {
    let admin = args.admin.sidecar()?;
    let status = inquire(&admin, &fetch(&admin).await?, false).await?;
    let moved_on = || Failure::failed("the upgrade has moved on meanwhile; see segue upgrade status");
    let assessment = status.rollback.as_ref().ok_or_else(moved_on)?;
    if args.json {
        print(&format!("{:#}\n", json!(assessment)))?;
    } else {
        print_lines(lines(&assessment.findings, status.at_ms))?;
    }
    match assessment.answer {
        Answer::Yes if args.json => Ok(()),
        Answer::Yes => print_lines(vec![capitalized(verdict(assessment)) + "."]),
        Answer::Unknown | Answer::No => Err(Failure::failed(verdict(assessment))),
    }
}

/// Has the rollback assessed, prints what it would cost, and requests it.
pub(super) async fn run(
    args: &RollbackArgs,
    overrides: &Overrides,
    manner: Manner,
    caller: Caller,
) -> Result<(), Failure> {
    let admin = args.action.admin.sidecar()?;
    let mut before = fetch(&admin).await?;
    // Older sidecars reject every other field.
    let mut body = json!({ "who": caller.user, "accept_losses": args.accept_losses });
    if !overrides.waive.is_empty() {
        body["waive"] = json!(overrides.waive);
    }
    if overrides.force && before.facts.is_some() {
        body["force"] = json!(true);
    } else if before.rollback.is_some() {
        let has_standbys = !before.standbys.is_empty()
            && before.standbys.iter().all(|standby| standby.state == StandbyState::Ready);
        if !args.action.json && !has_standbys {
            progress::notify(
                "assessing the data first; if you can't wait for a snapshot, interrupt this and add --force",
            );
        }
        let late = |_| Failure {
            exit: Exit::TimedOut,
            ..Failure::failed("the assessment took too long, and the rollback has not begun")
        };
        before = timeout(args.waiting.timeout.unwrap_or(Duration::MAX), inquire(&admin, &before, true))
            .await
            .map_err(late)??;
        body["assessed"] = json!(true);
    }
    match &before.rollback {
        _ if args.action.json => {}
        // An automatic rollback may have been quicker than the operator.
        _ if is_rolled_back(&before) => print_lines(outcome::end(&before).into_iter().collect())?,
        Some(_) if overrides.force => print_lines(concerns(&before))?,
        Some(assessment) => {
            print_lines([concerns(&before), vec![capitalized(verdict(assessment)) + "."]].concat())?
        }
        None => print_prose(&render::cost(&before).unwrap_or_default()).map(drop)?,
    }
    let action = LongAction {
        name: "rollback",
        body,
        // The sidecars accept a repetition, which may accept more.
        is_under_way: false,
        goal: Goal::ROLLED_BACK,
        begun: "rolling back; see segue upgrade status --watch",
    };
    let args = LongActionArgs { waiting: args.waiting, action: args.action.clone() };
    action.run(&args, manner, &before, Caller { until: Until::Over, ..caller }).await
}

fn is_rolled_back(status: &FullStatus) -> bool {
    status.transaction.as_ref().is_some_and(|last| PhaseKind::of(&last.phase) == PhaseKind::RolledBack)
}

pub(super) async fn abort(args: &ActionArgs, caller: &Caller) -> Result<(), Failure> {
    let before = fetch(&args.admin.sidecar()?).await?;
    let done = match before.transaction.as_ref().map(|transaction| PhaseKind::of(&transaction.phase)) {
        Some(PhaseKind::RollingBack) => {
            "the rollback is withdrawn, and the upgrade is open again; see segue upgrade status"
        }
        _ => "aborted; no node was changed",
    };
    run_action(args, "abort", caller, done).await
}

/// Requests a full assessment, and returns the status with its result.
async fn inquire(
    admin: &Sidecar,
    before: &FullStatus,
    precedes_rollback: bool,
) -> Result<FullStatus, Failure> {
    let number = |status: &FullStatus| Some(inquiry(status)?.number);
    post_action(admin, "assess", json!({ "precedes_rollback": precedes_rollback })).await?;
    let mut active_at = Instant::now();
    loop {
        let status = fetch(admin).await?;
        if status.rollback.is_none() {
            return Ok(status);
        }
        if number(&status) == number(before) || status.is_assessing {
            active_at = Instant::now();
        } else if inquiry(&status).is_none_or(|inquiry| inquiry.awaited.is_empty())
            || active_at.elapsed() > SILENCE_MAX
        {
            return Ok(status);
        }
        sleep(POLL_PERIOD).await;
    }
}

fn inquiry(status: &FullStatus) -> Option<&Inquiry> {
    status.facts.as_ref()?.inquiry.as_ref()
}

fn print_lines(lines: Vec<String>) -> Result<(), Failure> {
    print_prose(&lines.into_iter().map(|line| line + "\n").collect::<String>()).map(drop)
}
