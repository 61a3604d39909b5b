//! Predicts the preflight's findings for a plan.

use segue_api::{
    cause_code::CauseCode,
    code::Code,
    remarks::{PlannedCheck, Remarks},
};
use segue_config::Config;
use segue_core::PeerName;
use segue_store::{
    cause::StepError,
    finding::{Finding, Occasion, decide},
};
use segue_upgrade::transaction::Transaction;

use super::{Check, CheckStage, Server, Subject};
use crate::{mesh::supplement::HostReport, node::Node, routes::Routes};

/// The rate of new connections from which a plan mentions it. The sidecars' own checks stay below it.
const NOTABLE_CONNECTIONS_PER_S: u64 = 20;

/// Makes this node's quick checks for a plan, and returns those that don't pass, along with the other nodes that are silent.
pub async fn failing_checks(node: &Node, plan: &Transaction, waived: &[CauseCode]) -> Vec<PlannedCheck> {
    let config = node.config();
    let is_silent = |other: &&PeerName| **other != node.name && !plan.topology.answers(other);
    let mut found: Vec<_> = plan.nodes.keys().filter(is_silent).map(silent_node).collect();
    let (Some(driver), Some(upgrade)) = (node.driver.as_deref(), &config.upgrade) else { return found };
    let own = driver.status().await;
    let server = own.as_ref().map(|own| Server::in_plan(plan, &node.name, driver, own)).map_err(Clone::clone);
    let subject = Subject::new(CheckStage::Plan, (&config, upgrade), &*node.host, Some(&plan.to), server);
    for (check, method) in Check::of(subject.stage) {
        let findings = check.with_waiver(check.run(method, &subject).await, |code| waived.contains(code));
        let planned = planned_check(&config, &node.name, findings, waived);
        // A silent server fails many checks in the same way.
        found.extend(planned.filter(|planned| found.iter().all(|other| other.problem != planned.problem)));
    }
    found
}

fn silent_node(node: &PeerName) -> PlannedCheck {
    PlannedCheck {
        node: node.to_string(),
        code: Some(Code::StoreSilent.into()),
        problem: "its server or its sidecar does not answer".to_owned(),
        unchecked: true,
        waived: false,
    }
}

/// Adds the routes of every server to a plan. In a large cluster, that is left to the preflight.
pub async fn add_routes(
    own: &Node,
    routes: &Routes,
    plan: &Transaction,
    waived: &[CauseCode],
    remarks: &mut Remarks,
) {
    let nodes = if plan.topology.is_large() { Vec::new() } else { plan.nodes.keys().collect() };
    let config = own.config();
    if config.node.store.is_none() {
        remarks
            .notes
            .push("a witness can't list the applications' routes: plan on a node with a server".to_owned());
    }
    for (node, HostReport { omitted, .. }) in routes.reported_hosts() {
        if omitted > 0 && node != own.name {
            remarks.notes.push(format!(
                "{omitted} more units or floating addresses of {node} are listed only in a plan on that node"
            ));
        }
    }
    for (node, survey) in nodes.iter().zip(routes.survey(&nodes, plan).await) {
        let survey = match survey {
            Ok(survey) => survey,
            Err(error) => {
                remarks
                    .notes
                    .push(config.hide_secrets(&format!("the clients of {node} are not known: {error}")));
                continue;
            }
        };
        let findings = survey.judge(&config).into_iter();
        remarks
            .checks
            .extend(findings.filter_map(|finding| planned_check(&config, node, vec![finding], waived)));
        if let Some(rate) = survey.connections_per_s.filter(|rate| *rate >= NOTABLE_CONNECTIONS_PER_S) {
            remarks.notes.push(format!(
                "{node} accepts about {rate} connections a second, so it may have more clients than were seen"
            ));
        }
        remarks.routes.extend(survey.routes);
    }
}

/// Predicts how the preflight of `node` would respond to the findings of one check. Returns `None` if they pass without a waiver.
fn planned_check(
    config: &Config,
    node: &PeerName,
    findings: Vec<Finding>,
    waived: &[CauseCode],
) -> Option<PlannedCheck> {
    let error = decide(findings.clone(), Occasion::Preflight, |_| false).err()?;
    Some(PlannedCheck {
        node: node.to_string(),
        unchecked: matches!(error, StepError::NotYet(_)),
        waived: decide(findings, Occasion::Preflight, |code| waived.contains(code)).is_ok(),
        problem: config.hide_secrets(&error.to_string()),
        code: error.into_cause().any_code(),
    })
}

/// Returns the warning for a node that leaves its server's role in the config files to the operator.
pub fn unsaved_roles(node: &Node) -> Option<String> {
    if node.saves_roles() {
        return None;
    }
    Some(format!(
        "save_roles is off on {}: unless you correct replicaof after each switchover, a restarted server can become a second master and \
         overwrite newer writes",
        node.name
    ))
}
