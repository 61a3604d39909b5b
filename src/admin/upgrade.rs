//! Handlers for the mesh-wide routes `/v1/upgrade` and `PUT /v1/translation/all`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use hyper::StatusCode;
use segue_agent::{
    checks,
    control::{
        UpgradeControl,
        commands::{CommandError, Commands, StartOptions},
    },
    environment::clock::SystemClock,
};
use segue_api::{
    INHERIT, TranslationChange,
    cause_code::CauseCode,
    facts::{Facts, FullStatus},
    remarks::Remarked,
    routes::{Outlook, Route, RouteKind},
    standby::StandbyChoice,
    upgrade::{PlanStatus, UpgradeStatus},
};
use segue_consensus::ProposeError;
use segue_upgrade::{
    journal,
    plan::Command,
    request::{RequestError, UpgradeRequest},
    rollback::{consent::Terms, queries::RepairQueries},
    standby,
    state::{Entry, EntryResponse, State},
    status,
    steps::Step,
    transaction::Transaction,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::{
    access::{Client, author},
    backend::{AdminBackend, UpgradeUnavailable},
    hidden_keys::Keys,
    http::{Answer, ApiError, json, parse},
    translation::{complete_first_change, read_change},
};
use crate::{
    author::{of_command, of_start},
    diagnosis::{data, diagnose},
    registry,
};

/// Time after which a plan is returned without the checks that are still running. Each of their queries has a timeout of its own,
/// but with a stalled server those add up to more than the 10 s for which the command waits.
pub(super) const PLAN_TIME_MAX: Duration = Duration::from_secs(8);

/// The action selected by the last path segment of `/v1/upgrade/…`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpgradeAction {
    Plan,
    Start,
    Pause,
    Resume,
    Abort,
    Rollback,
    Finalize,
    Forget,
    HandOver,
    Waive,
    Assess,
}

/// The request body of an upgrade command. An empty body selects the defaults.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a JSON object")]
struct CommandBody {
    /// The author to record.
    pub who: Option<String>,
    /// Lets a rollback lose the content that the old release can't hold.
    pub accept_losses: bool,
    /// The codes of the checks that a rollback waives.
    pub waive: Vec<String>,
    /// Begins a rollback without an assessment.
    pub force: bool,
    /// Whether the client has just waited for an assessment, so that a rollback needs no other.
    pub assessed: bool,
    /// Whether an assessment is for a rollback that the client will request next.
    pub precedes_rollback: bool,
}

impl CommandBody {
    pub fn parse(body: &[u8]) -> Result<Self, ApiError> {
        if body.is_empty() { Ok(Self::default()) } else { parse(body, "the body of a command") }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct ForgetBody {
    /// The author to record.
    who: Option<String>,
    /// The ID of the node to drop.
    node: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct HandOverBody {
    /// False before the role moves, and true afterwards, whatever the outcome.
    is_over: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
struct WaiveBody {
    /// The author to record.
    who: Option<String>,
    /// The codes of the checks to waive.
    waive: Vec<String>,
}

impl UpgradeAction {
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "plan" => Self::Plan,
            "start" => Self::Start,
            "pause" => Self::Pause,
            "resume" => Self::Resume,
            "abort" => Self::Abort,
            "rollback" => Self::Rollback,
            "finalize" => Self::Finalize,
            "forget" => Self::Forget,
            "hand-over" => Self::HandOver,
            "waive" => Self::Waive,
            "assess" => Self::Assess,
            _ => return None,
        })
    }
}

/// Handles `GET /v1/upgrade`.
pub(super) async fn status(sidecar: &dyn AdminBackend, keys: Keys) -> Result<Answer, ApiError> {
    let control = control(sidecar)?;
    // The agreed state is shown even without the reports.
    control.fetch_reports().await;
    let state = keys.apply(control.state());
    let mut status = full_status(control.as_ref(), &state, keys);
    status.rehearsal = sidecar.rehearsal();
    Ok(json(StatusCode::OK, &diagnose(status)))
}

fn full_status(control: &dyn UpgradeControl, state: &State, keys: Keys) -> FullStatus {
    let mut status = status::status(&control.node(), state, &control.consensus_status(), control.now());
    control.add_reported(&mut status.nodes);
    status.nodes = keys.apply(status.nodes);
    let main = UpgradeStatus { managers: control.managers(), ..status };
    let rollback = state.running().and_then(Transaction::assess_rollback);
    let mut standbys =
        state.running().map(|running| standby::status(running, rollback.as_ref())).unwrap_or_default();
    standbys.iter_mut().for_each(|standby| standby::refresh(standby, &main));
    let status = FullStatus {
        standbys,
        facts: state.transaction.as_ref().and_then(|transaction| transaction.facts().cloned()),
        journal_types: journal::newest_types(state, main.journal.len()),
        rollback,
        is_assessing: state.running().is_some_and(Transaction::is_assessing),
        settings: control.node_settings(),
        ..FullStatus::from(main)
    };
    let repairs = state.transaction.as_ref().and_then(Transaction::repairs);
    FullStatus { data: data::judge(&status, repairs), ..status }
}

/// Handles `GET /v1/upgrade/report`.
pub(super) async fn report(sidecar: &dyn AdminBackend, keys: Keys) -> Result<Answer, ApiError> {
    let control = control(sidecar)?;
    control.fetch_reports().await;
    let state = keys.apply(control.state());
    let report = segue_upgrade::status::report::report(&state, &control.tallies());
    let missing = || ApiError(StatusCode::NOT_FOUND, "no upgrade has been started yet".to_owned());
    let report = report.ok_or_else(missing)?;
    let is_going_up = report.reason.is_none();
    let to = if is_going_up { report.to.parse().ok() } else { None };
    let mut remarked = super::remarks::on_report(report, to.as_ref(), &control.manager_processes().await);
    remarked.remarks.routes =
        state.transaction.iter().filter_map(Transaction::facts).flat_map(Facts::routes).cloned().collect();
    remarked.remarks.earlier = segue_upgrade::status::report::earlier(&state);
    remarked.remarks.journal_types = journal::newest_types(&state, remarked.main.journal.len());
    remarked.remarks.data = full_status(control.as_ref(), &state, keys).data;
    Ok(json(StatusCode::OK, &remarked))
}

/// Handles `POST /v1/upgrade/…`.
pub(super) async fn run_action(
    action: UpgradeAction,
    body: &[u8],
    client: &Client,
    sidecar: &dyn AdminBackend,
) -> Result<Answer, ApiError> {
    let control = &*control(sidecar)?;
    let commands = commands(control);
    let simple = async |command| -> Result<_, ApiError> {
        let who = author(CommandBody::parse(body)?.who, client);
        Ok(control.propose(Entry::Command { at: control.now(), who, command }).await?)
    };
    answer(match action {
        UpgradeAction::Plan | UpgradeAction::Start => {
            let (request, terms) = read_request(body)?;
            let wanted = terms.options()?;
            check_target(&request, &sidecar.status().node.protocol)?;
            if action == UpgradeAction::Plan {
                let deadline = Instant::now() + PLAN_TIME_MAX;
                let transaction = commands.plan(&request, &wanted).await?;
                return Ok(json(
                    StatusCode::OK,
                    &plan(control, &transaction, &wanted.waivers, deadline).await,
                ));
            }
            let who = of_start(author(request.who.clone(), client), request.force);
            commands.start(who, &request, wanted).await?
        }
        UpgradeAction::Pause => simple(Command::Pause).await?,
        UpgradeAction::Resume => simple(Command::Resume).await?,
        UpgradeAction::Abort => simple(Command::Abort).await?,
        UpgradeAction::Finalize => simple(Command::Finalize).await?,
        UpgradeAction::Assess => commands.assess(CommandBody::parse(body)?.precedes_rollback).await?,
        UpgradeAction::Rollback => {
            let CommandBody { who, accept_losses, waive, force, assessed, .. } = CommandBody::parse(body)?;
            let terms = Terms { accept_losses, waive: waivers(&waive)?, force };
            let who = of_command(author(who, client), force);
            commands.roll_back(who, terms, assessed).await?
        }
        UpgradeAction::Waive => {
            let WaiveBody { who, waive } = parse(body, "a list of checks")?;
            control.waive(author(who, client), waivers(&waive)?, None).await?
        }
        UpgradeAction::HandOver => {
            let HandOverBody { is_over } = parse(body, "the stage of a hand-over")?;
            control.note_hand_over(is_over).await?
        }
        UpgradeAction::Forget => {
            let ForgetBody { who, node } = parse(body, "the name of a node")?;
            control.forget(author(who, client), node.into()).await?
        }
    })
}

pub(super) fn commands(control: &dyn UpgradeControl) -> Commands<'_> {
    Commands { control, clock: &SystemClock }
}

pub(super) async fn plan(
    control: &dyn UpgradeControl,
    transaction: &Transaction,
    waivers: &[CauseCode],
    deadline: Instant,
) -> Remarked<PlanStatus> {
    let plan = PlanStatus {
        managers: control.managers(),
        modules: control.modules_to_load(&transaction.to),
        ..status::plan(transaction, &control.state())
    };
    let mut remarked = super::remarks::on_plan(plan, transaction, &control.manager_processes().await);
    let standbys = transaction.facts().into_iter().flat_map(|facts| facts.standbys.keys());
    remarked.remarks.standbys = standbys.map(ToString::to_string).collect();
    let any_standby = StandbyChoice::Among(BTreeSet::new());
    remarked.remarks.allows_standby =
        remarked.remarks.standbys.is_empty() && control.standbys(transaction, Some(&any_standby)).is_ok();
    let check = async {
        remarked.remarks.checks = control.failing_checks(transaction, waivers).await;
        control.add_routes(transaction, waivers, &mut remarked.remarks).await;
    };
    if timeout_at(deadline, check).await.is_err() {
        remarked.remarks.notes.push(format!(
            "the checks have not finished within {PLAN_TIME_MAX:?}, so this plan may omit problems and routes: run segue check --live \
             to find the server that is slow to answer"
        ));
    }
    let is_exception = |route: &Route| {
        matches!((&route.way, route.outlook), (RouteKind::Address(_), Outlook::Stranded | Outlook::Untried))
    };
    if let Some(effect) = control.effect_on_clients(transaction)
        && !remarked.remarks.routes.iter().any(is_exception)
        && let Some(first_move) =
            remarked.main.steps.iter_mut().find(|step| step.step == Step::MoveMaster.label())
    {
        first_move.does += &format!("; {effect}");
    }
    remarked
}

/// Further fields of `plan` and `start`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StartTerms {
    /// The codes of the checks to waive.
    waive: Vec<String>,
    /// Restarts the master in place, instead of moving its role.
    restart_master: bool,
    /// Whether one replica of each shard stays on the old release until `finalize`. If absent, the config decides.
    standby: Option<bool>,
    /// The replicas that are to be those standbys. Implies `standby`.
    standby_nodes: Vec<String>,
}

impl StartTerms {
    const FIELDS: [&str; 4] = ["waive", "restart_master", "standby", "standby_nodes"];

    fn options(self) -> Result<StartOptions, ApiError> {
        let named: BTreeSet<_> = self.standby_nodes.into_iter().map(Into::into).collect();
        let standby = match (self.standby, named.is_empty()) {
            (None, true) => None,
            (Some(false), true) => Some(StandbyChoice::None),
            (Some(false), false) => {
                let message = "standby is false, but standby_nodes lists nodes; omit one of them";
                return Err(ApiError(StatusCode::BAD_REQUEST, message.to_owned()));
            }
            (Some(true), _) | (None, false) => Some(StandbyChoice::Among(named)),
        };
        Ok(StartOptions { restarts_master: self.restart_master, waivers: waivers(&self.waive)?, standby })
    }
}

fn read_request(body: &[u8]) -> Result<(UpgradeRequest, StartTerms), ApiError> {
    let what = "an upgrade request";
    let mut fields: Value = parse(body, what)?;
    let removed = StartTerms::FIELDS.map(|name| fields.as_object_mut()?.remove(name));
    if removed.iter().all(Option::is_none) {
        return Ok((parse(body, what)?, StartTerms::default()));
    }
    Ok((parse(fields.to_string().as_bytes(), what)?, parse(body, what)?))
}

fn waivers(labels: &[String]) -> Result<Vec<CauseCode>, ApiError> {
    let checks: Result<BTreeSet<_>, _> = labels.iter().map(|label| checks::waiver(label)).collect();
    checks.map(Vec::from_iter).map_err(|why| ApiError(StatusCode::BAD_REQUEST, why))
}

/// Handles `PUT /v1/translation/all`.
pub(super) async fn change_translation(
    body: &[u8],
    client: &Client,
    sidecar: &dyn AdminBackend,
) -> Result<Answer, ApiError> {
    let control = control(sidecar)?;
    let change = read_change(body, client)?;
    if change.peer.is_some() || change.without_rules.is_some() || change.mode.as_deref() == Some(INHERIT) {
        let message =
            "a change of all nodes can't concern a single peer; send it to /v1/translation of a node";
        return Err(ApiError(StatusCode::BAD_REQUEST, message.to_owned()));
    }
    let protocol = registry::protocol(&sidecar.status().node.protocol);
    commands(&*control).check_translation(&change, protocol.as_deref()).await?;
    let entry = Entry::Translate {
        at: control.now(),
        who: author(change.who.clone(), client),
        change: TranslationChange { who: None, ..complete_first_change(change, &*control).await? },
    };
    answer(control.propose(entry).await?)
}

fn control(sidecar: &dyn AdminBackend) -> Result<Arc<dyn UpgradeControl>, ApiError> {
    sidecar.upgrade().map_err(|unavailable| {
        let status = match unavailable {
            UpgradeUnavailable::NoMesh => StatusCode::NOT_FOUND,
            UpgradeUnavailable::NotJoined(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        ApiError(status, unavailable.to_string())
    })
}

/// Rejects a target release that is missing from the protocol's release table, since it may be a typo. `force` skips the check.
fn check_target(request: &UpgradeRequest, protocol: &str) -> Result<(), ApiError> {
    let Ok(to) = request.to.parse() else { return Ok(()) };
    let Some(protocol) = registry::protocol(protocol) else { return Ok(()) };
    if request.force {
        return Ok(());
    }
    let Some(mut message) = registry::unknown_release(&*protocol, &to) else { return Ok(()) };
    // An unknown version may just be new, but an unknown server is a typo.
    if protocol.releases().iter().any(|known| known.store() == to.store()) {
        message += &format!("; to upgrade to {to} nevertheless, add --force");
    }
    Err(ApiError(StatusCode::BAD_REQUEST, message))
}

fn answer(response: EntryResponse) -> Result<Answer, ApiError> {
    match response {
        EntryResponse::Done => Ok(json(StatusCode::OK, &json!({ "done": true }))),
        EntryResponse::Stale => {
            let message = "the upgrade has moved on meanwhile; see `segue upgrade status`, then try again";
            Err(ApiError(StatusCode::CONFLICT, message.to_owned()))
        }
        EntryResponse::Rejected(reason) => Err(ApiError(StatusCode::CONFLICT, reason)),
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        if let ProposeError::Failed(_) = error {
            return Self(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
        }
        let message = format!("{error}; the command may still take effect: see `segue upgrade status`");
        Self(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Request(error) => error.into(),
            CommandError::Refused(why) => Self(StatusCode::CONFLICT, why),
            CommandError::Unavailable(why) => Self(StatusCode::SERVICE_UNAVAILABLE, why),
            CommandError::Unconfirmed(error) => error.into(),
        }
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let status = match error {
            RequestError::NoRelease(_) | RequestError::Rule(_) => StatusCode::BAD_REQUEST,
            RequestError::ManyReleases(_)
            | RequestError::NoneKnown
            | RequestError::Already(_)
            | RequestError::Runs(_)
            | RequestError::Rejected(_) => StatusCode::CONFLICT,
        };
        Self(status, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bodies_of_format_1_are_read() {
        let read = |body: &str| {
            let CommandBody { who, accept_losses, .. } = serde_json::from_str(body).unwrap();
            (who, accept_losses)
        };
        assert_eq!(read("{}"), (None, false));
        assert_eq!(read(r#"{"who":null}"#), (None, false));
        assert_eq!(read(r#"{"who":"operator","accept_losses":true}"#), (Some("operator".to_owned()), true));
    }
}
