//! Chooses between full output and, for large clusters, a summary that lists only the nodes that need attention.

use std::collections::{BTreeMap, BTreeSet};

use segue_api::{
    code::Code,
    facts::FullStatus,
    upgrade::{NodeProblem, NodeRole, PlanStatus, PlannedStep, UpgradeNode},
};
use segue_upgrade::steps::Step;

use super::{plan, render};
use crate::{
    cli::output::{
        brief::{LISTED_MAX, cut, fit, names},
        table::{Align, escape_control, table},
    },
    diagnosis::{causes::Cause, obstacles, outcome},
};

/// Maximum number of messages of the same kind in a summary.
const ALIKE_MAX: usize = 3;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct View {
    /// Whether to show full details even for a large cluster.
    pub details: bool,
}

impl View {
    pub const fn is_brief(self, nodes: usize) -> bool {
        !self.details && nodes > LISTED_MAX
    }

    pub fn status(self, status: &FullStatus) -> String {
        if !self.is_brief(status.nodes.len()) {
            return render::status(status);
        }
        let hint = "\nevery node: segue upgrade status --details\n";
        self.summary(status) + &fit(&render::records(status)) + hint
    }

    /// Renders the status without the journal.
    pub fn summary(self, status: &FullStatus) -> String {
        if !self.is_brief(status.nodes.len()) {
            return render::summary(status);
        }
        let mut lines = render::alarm(status);
        lines.extend([render::headline(status), self.mesh(status), totals(&status.nodes)]);
        lines.extend(status.transaction.as_ref().and_then(render::progress));
        lines.extend([String::new(), groups(&status.nodes)]);
        lines.extend(attention(&status.nodes));
        lines.push(render::before_and_after(status));
        lines.extend(render::managers(status));
        let under_way: Vec<_> =
            status.nodes.iter().filter(|node| is_under_way(node)).map(|node| &node.id).collect();
        if !under_way.is_empty() {
            lines.push(format!("under way: {}", names(under_way)));
        }
        lines.extend(self.notes(status));
        lines.extend(outcome::end(status));
        fit(lines.join("\n").trim_end())
    }

    pub fn mesh(self, status: &FullStatus) -> String {
        if !self.is_brief(status.nodes.len()) {
            return obstacles::mesh(status);
        }
        obstacles::mesh_with(status, |silent| names(silent))
    }

    /// Lists the steps in progress, any blockers with their remedies, and the next step.
    pub fn notes(self, status: &FullStatus) -> Vec<String> {
        if !self.is_brief(status.nodes.len()) {
            return render::notes(status);
        }
        let mut few = status.clone();
        let Some(transaction) = &mut few.main.transaction else { return Vec::new() };
        // Steps that have failed or wait come first, then the oldest.
        transaction
            .pending
            .sort_by_key(|step| (step.attempt == 1, step.waits_for.is_none(), step.asked_at_ms));
        let misleads = |node: &UpgradeNode| {
            node.problems.iter().any(|problem| problem.reason == NodeProblem::CLIENTS_MISLED)
        };
        few.main.nodes.retain(|node| is_blocked(node) || misleads(node));
        few.main.nodes.sort_by_key(|node| !misleads(node));
        let omitted = [
            shorten(&mut transaction.pending, "pending steps"),
            shorten(&mut few.main.nodes, "obstacles"),
            shorten(&mut transaction.snapshots, "snapshots"),
        ];
        let omitted: Vec<_> = omitted.into_iter().flatten().collect();
        let mut lines: Vec<_> = render::notes(&few).iter().map(|note| cut(note)).collect();
        if !omitted.is_empty() {
            lines.push(format!("not shown: {}", omitted.join(", ")));
        }
        lines
    }

    /// Explains what is blocking the upgrade, with remedies. For a large cluster, only the first few causes of each code are
    /// shown.
    pub fn explain(self, status: &FullStatus) -> String {
        if !self.is_brief(status.nodes.len()) {
            return render::explain(status);
        }
        let mut found = obstacles::obstacles(status);
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        found.retain_mut(|Cause { code, problem, .. }| {
            if code == Code::SidecarSilent.label() {
                *problem = obstacles::silent_sidecars(&names(obstacles::unreachable(status)));
            }
            let count = counts.entry(code.clone()).or_default();
            *count += 1;
            *count <= ALIKE_MAX
        });
        let mut text = format!("{}\n", render::headline(status));
        if counts.values().any(|count| *count > ALIKE_MAX) {
            let counts: Vec<_> = counts.iter().map(|(code, count)| format!("{count} {code}")).collect();
            text += &format!(
                "causes: {}\nup to {ALIKE_MAX} of each kind follow; all of them: segue upgrade explain --details\n",
                counts.join(", ")
            );
        }
        fit(&(text + &render::explanation(status, &found)))
    }

    pub fn rehearsal(self, status: &FullStatus) -> String {
        let text = render::rehearsal(status);
        if self.is_brief(status.nodes.len()) { fit(&text) } else { text }
    }

    pub fn plan(self, plan: &PlanStatus) -> String {
        let nodes = plan.batches.iter().map(Vec::len).sum();
        if self.details {
            return plan::by_step(plan);
        }
        if !self.is_brief(nodes) {
            return plan::by_node(plan);
        }
        let from = escape_control(&plan.from);
        let to = escape_control(&plan.to);
        let largest = plan.batches.iter().map(Vec::len).max().unwrap_or_default();
        let mut text = format!(
            "upgrade from {from} to {to}\n{nodes} nodes in {} batches of up to {largest}, {} steps\norder: {}\n",
            plan.batches.len(),
            plan.steps.len(),
            names(plan.batches.iter().flatten())
        );
        text += &match &*plan.shards {
            [] => format!("the master is {}\n\n", escape_control(&plan.master)),
            shards => format!("the masters are {}\n\n", names(shards.iter().map(|shard| &shard.master))),
        };
        let lacking: Vec<_> = plan.shards.iter().filter(|shard| shard.lacks_spare).collect();
        if !lacking.is_empty() {
            text += &format!(
                "shards with a single replica: {} of {}, such as\n",
                lacking.len(),
                plan.shards.len()
            );
            text.extend(lacking.into_iter().take(ALIKE_MAX).map(plan::shard));
            text += "\n";
        }
        text += &plan::notes(plan, &names(&plan.apart));
        text += &plan::absences(plan);
        text += &kinds_of_steps(&plan.steps);
        text += "\nevery step: add --details\n";
        fit(&(text + &plan::end(plan)))
    }
}

/// Truncates `items` to `ALIKE_MAX` entries, and returns a note saying how many were dropped, if any.
fn shorten<T>(items: &mut Vec<T>, what: &str) -> Option<String> {
    let all = items.len();
    items.truncate(ALIKE_MAX);
    (all > ALIKE_MAX).then(|| format!("{} of {all} {what}", all - ALIKE_MAX))
}

/// Summarizes the node counts in one line, such as `300 nodes in 100 shards: 24 upgraded, 8 under way`.
pub(super) fn totals(nodes: &[UpgradeNode]) -> String {
    let mut text = format!("{} nodes", nodes.len());
    let shards: BTreeSet<_> = nodes.iter().filter_map(|node| node.shard).collect();
    if shards.len() > 1 {
        text += &format!(" in {} shards", shards.len());
    }
    let parts: Vec<_> = nodes.iter().filter_map(|node| node.part.as_ref()).collect();
    if !parts.is_empty() {
        let upgraded = parts.iter().filter(|part| part.generation == "new" && part.heading.is_none()).count();
        let under_way = parts.iter().filter(|part| part.heading.is_some()).count();
        text += &format!(": {upgraded} upgraded, {under_way} under way");
    }
    text
}

/// Returns a table that counts the nodes by role, release and generation.
fn groups(nodes: &[UpgradeNode]) -> String {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for node in nodes {
        let [_, _, release, generation, ..] = render::node(node);
        *counts.entry((render::role(node.role), release, generation)).or_default() += 1;
    }
    let rows = counts.into_iter().map(|((role, release, generation), count)| {
        [count.to_string(), role.to_owned(), release, generation]
    });
    let headers = [
        ("NODES", Align::Right),
        ("ROLE", Align::Left),
        ("RELEASE", Align::Left),
        ("GENERATION", Align::Left),
    ];
    table(headers, &rows.collect::<Vec<_>>())
}

/// Lists the nodes that need attention, grouped into one line per reason.
fn attention(nodes: &[UpgradeNode]) -> Vec<String> {
    let mut found: BTreeMap<String, BTreeSet<&String>> = BTreeMap::new();
    for node in nodes {
        let state = match node {
            _ if is_blocked(node) => Some("blocked"),
            // The server of a node that is being upgraded is down for a while.
            _ if is_under_way(node) || node.role == NodeRole::Witness => None,
            UpgradeNode { reachable: false, .. } => Some("away"),
            UpgradeNode { in_sync: false, .. } => Some("not in sync"),
            _ => None,
        };
        let reported = node.problems.iter().map(|problem| &*problem.reason);
        for reason in state.into_iter().chain(reported.filter(|reason| *reason != NodeProblem::NO_MASTER)) {
            found.entry(escape_control(reason)).or_default().insert(&node.id);
        }
    }
    let heading = if found.is_empty() {
        "no node is blocked, unexpectedly away or out of sync"
    } else {
        "nodes that need attention (see segue upgrade explain):"
    };
    let lines = found.into_iter().map(|(reason, ids)| format!("  {reason}: {}", names(ids)));
    std::iter::once(heading.to_owned()).chain(lines).collect()
}

fn is_blocked(node: &UpgradeNode) -> bool {
    node.part.as_ref().is_some_and(|progress| progress.blocked.is_some())
}

/// Returns whether a node is currently being upgraded or rolled back.
pub(super) fn is_under_way(node: &UpgradeNode) -> bool {
    node.part.as_ref().is_some_and(|progress| progress.heading.is_some())
}

/// Returns a table with a count for each distinct step, in order of first occurrence.
fn kinds_of_steps(steps: &[PlannedStep]) -> String {
    let mut kinds: BTreeMap<_, (usize, usize)> = BTreeMap::new();
    let is_move = |step: &str| step == Step::MoveMaster.label();
    let has_several_moves = steps.iter().filter(|planned| is_move(&planned.step)).count() > 1;
    for (position, PlannedStep { step, does, .. }) in steps.iter().enumerate() {
        // Each move names another node.
        let does = if has_several_moves && is_move(step) {
            "pause writes, wait for a replica to catch up, and promote it"
        } else {
            does.as_str()
        };
        kinds.entry((step, does)).or_insert((position, 0)).1 += 1;
    }
    let mut kinds: Vec<_> = kinds.into_iter().collect();
    kinds.sort_by_key(|(_, (position, _))| *position);
    let rows = kinds
        .into_iter()
        .map(|((step, does), (_, count))| [count.to_string(), escape_control(step), escape_control(does)]);
    table(
        [("TIMES", Align::Right), ("STEP", Align::Left), ("ACTION", Align::Left)],
        &rows.collect::<Vec<_>>(),
    )
}

#[cfg(test)]
#[path = "view_tests.rs"]
pub(super) mod tests;
