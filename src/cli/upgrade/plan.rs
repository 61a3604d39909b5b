//! Renders an upgrade plan as text.

use segue_api::{
    remarks::Remarks,
    routes::{Outlook, Route},
    upgrade::{PlanStatus, PlannedShard, PlannedStep},
};
use segue_upgrade::steps::Step;

use crate::{
    cli::output::{
        brief::fit,
        render::seconds,
        table::{Align, escape_control, table},
    },
    diagnosis::standby,
};

/// Renders the plan with a row for each node, and for each point at which the upgrade waits.
pub(super) fn by_node(plan: &PlanStatus) -> String {
    let row = |planned: &PlannedStep| {
        let action = if planned.step == Step::Install.label() {
            match planned.node.as_ref().and_then(|node| plan.absences_ms.get(node)) {
                Some(ms) => {
                    format!(
                        "{}, and restart (about {} to save and load)",
                        planned.does,
                        seconds(ms.div_ceil(1000))
                    )
                }
                None => format!("{}, and restart", planned.does),
            }
        } else if planned.step == Step::MoveMaster.label() || planned.node.is_none() || is_risk(plan, planned)
        {
            planned.does.clone()
        } else {
            return None;
        };
        Some([node_of(planned), escape_control(&action)])
    };
    let rows: Vec<_> = plan.steps.iter().filter_map(row).collect();
    let steps = table([("NODE", Align::Left), ("ACTION (--details lists every step)", Align::Left)], &rows);
    order(plan) + &full_notes(plan) + &steps + &end(plan)
}

/// Returns whether a step interrupts service because the master restarts in place, or rules out a rollback.
fn is_risk(plan: &PlanStatus, planned: &PlannedStep) -> bool {
    if planned.step == Step::Stop.label() {
        let is_master = planned.node.as_ref() == Some(&plan.master);
        is_master && plan.steps.iter().all(|other| other.step != Step::MoveMaster.label())
    } else {
        planned.step == Step::CatchUp.label() && planned.node == plan.no_return_after
    }
}

/// Renders the routes as a table. Those that are unused and will only see a restart are listed below it.
pub(super) fn routes(routes: &[Route]) -> String {
    let (quiet, shown): (Vec<_>, Vec<_>) =
        routes.iter().partition(|route| route.clients == Some(0) && route.outlook == Outlook::Downtime);
    let row = |route: &Route| {
        let clients = route.clients.map_or_else(|| "-".to_owned(), |clients| clients.to_string());
        [
            escape_control(&route.node),
            escape_control(&route.way.to_string()),
            clients,
            route.outlook.describe().to_owned(),
        ]
    };
    let rows: Vec<_> = shown.into_iter().map(row).collect();
    let headers =
        [("NODE", Align::Left), ("ROUTE", Align::Left), ("CLIENTS", Align::Right), ("EFFECT", Align::Left)];
    let mut text = if rows.is_empty() { String::new() } else { table(headers, &rows) + "\n" };
    if !quiet.is_empty() {
        let listed: Vec<_> = quiet.iter().map(ToString::to_string).collect();
        text += &format!(
            "routes without clients, down while their server restarts: {}\n\n",
            escape_control(&listed.join(", "))
        );
    }
    text
}

/// Lists the standbys, or points to that option.
pub(super) fn standbys(remarks: &Remarks, plan: &PlanStatus) -> String {
    let from = escape_control(&plan.from);
    let text = if !remarks.standbys.is_empty() {
        let standbys = standby::label(remarks.standbys.iter().collect());
        format!("{standbys}: on {from} until finalize, so that a rollback is only a switchover\n")
    } else if remarks.allows_standby {
        format!("with --standby, a replica stays on {from} for a quick rollback\n")
    } else {
        return String::new();
    };
    fit(&text) + "\n"
}

/// Renders the plan with a row for each step.
pub(super) fn by_step(plan: &PlanStatus) -> String {
    let headers = [("", Align::Right), ("NODE", Align::Left), ("STEP", Align::Left), ("ACTION", Align::Left)];
    let row = |(number, planned): (u32, &PlannedStep)| {
        [number.to_string(), node_of(planned), escape_control(&planned.step), escape_control(&planned.does)]
    };
    let rows: Vec<_> = (1..).zip(&plan.steps).map(row).collect();
    order(plan) + &full_notes(plan) + &absences(plan) + &table(headers, &rows) + &end(plan)
}

fn full_notes(plan: &PlanStatus) -> String {
    notes(plan, &escape_control(&plan.apart.join(", ")))
}

fn node_of(planned: &PlannedStep) -> String {
    planned.node.as_deref().map_or_else(|| "all".to_owned(), escape_control)
}

fn order(plan: &PlanStatus) -> String {
    let batches: Vec<_> = plan.batches.iter().map(|batch| batch.join(" + ")).collect();
    let order = format!("upgrade from {} to {} in this order: {}", plan.from, plan.to, batches.join(", "));
    let master = escape_control(&plan.master);
    let masters = match &*plan.shards {
        [] => format!("the master is {master}\n"),
        shards => format!("the masters are {master}\n\n{}", shards.iter().map(shard).collect::<String>()),
    };
    format!("{}; {masters}\n", escape_control(&order))
}

pub(super) fn absences(plan: &PlanStatus) -> String {
    if plan.absences_ms.is_empty() {
        return String::new();
    }
    let describe =
        |(node, ms): (&String, &u64)| format!("{} {}", escape_control(node), seconds(ms.div_ceil(1000)));
    let each: Vec<_> = plan.absences_ms.iter().map(describe).collect();
    format!("expected absence, from the data size: {}\n\n", each.join(", "))
}

/// Renders the plan's notes about Sentinels and modules. `apart` is the formatted list of [`PlanStatus::apart`], the nodes that
/// share a host with a Sentinel.
pub(super) fn notes(plan: &PlanStatus, apart: &str) -> String {
    let to = escape_control(&plan.to);
    let mut text = String::new();
    for manager in &plan.managers {
        text += &format!(
            "watched by {}: Segue moves the master's role and informs them\n\n",
            escape_control(manager)
        );
    }
    if !plan.apart.is_empty() {
        text += &format!(
            "Sentinels run on the hosts of {apart}: one of these nodes is upgraded at a time, so that the others keep their majority\n\n"
        );
    }
    if !plan.modules.is_empty() {
        text += &format!(
            "{to} does not include these modules of the servers: {}; load them there too, in these versions or newer ones\n\n",
            escape_control(&plan.modules.join(", "))
        );
    }
    text
}

pub(super) fn end(plan: &PlanStatus) -> String {
    let until = match &plan.no_return_after {
        Some(master) => format!("until {} serves with the new release", escape_control(master)),
        None => "until finalize".to_owned(),
    };
    let has_choice = plan.batches.concat().len() > 2
        && plan.steps.iter().any(|step| step.step == Step::MoveMaster.label());
    let choice =
        if has_choice { "\nAnother replica is promoted if it is further ahead by then." } else { "" };
    format!(
        "{choice}\nNothing was changed. To begin, run this command with start instead of plan; you can request a rollback {until}.\n"
    )
}

/// Renders a shard's summary line, with a warning if it has no spare replica while one of its nodes is being upgraded.
pub(super) fn shard(shard: &PlannedShard) -> String {
    let PlannedShard { shard, master, replicas, lacks_spare, lacks_spare_ms } = shard;
    let replicas = escape_control(&replicas.join(" + "));
    let spare = match lacks_spare_ms.map(|time| time.div_ceil(1000)) {
        _ if !lacks_spare => String::new(),
        Some(time) => format!("; no spare while one of them is upgraded, for about {} each", seconds(time)),
        None => "; no spare while one of them is upgraded".to_owned(),
    };
    format!("shard {shard}: {}, replicated by {replicas}{spare}\n", escape_control(master))
}
