//! Finds out how applications depend on the servers, and watches those routes during an upgrade.
//!
//! | module | contents |
//! |---|---|
//! | this file | the survey's part in a check, a plan, the preflight and a switchover |
//! | `survey`, `forecast` | query a server for its routes, and predict their fate |
//! | `host` | floating addresses and dependent units |
//! | `keys` | the server's TLS files |
//! | `probe`, `gaps` | write through each route, and measure the gaps |

pub mod fixed_address;
mod forecast;
mod gaps;
pub mod host;
pub mod keys;
pub(crate) mod outside_replicas;
pub mod probe;
mod survey;

use std::sync::Arc;

use futures_util::future::join_all;
use segue_api::{
    cause_code::CauseCode,
    remarks::Remarks,
    routes::{Outlook, Probed, Route, Way},
};
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, DriverError, StepError},
    clients::Clients,
    finding::{Occasion, decide},
};
use segue_upgrade::{
    plan::routes::describe_failures,
    state::{State, added::AddedEntry},
    transaction::{Phase, Transaction},
};

use crate::{
    Agent, PERIOD,
    checks::{Server, Subject},
    routes::fixed_address::ClientRoute,
    steps::preflight::planned_check,
};
use forecast::{Circumstances, Part};
use host::Host;
pub use survey::Survey;
use survey::Surveyor;

/// The rate of new connections from which a plan mentions it. The sidecars' own checks stay below it.
const NOTABLE_CONNECTIONS_PER_S: u64 = 20;

/// Surveys the local server for `segue check --live`, which has no running sidecar to ask.
pub async fn survey_live(subject: &Subject<'_>, server: &Server<'_>) -> Result<Option<Survey>, DriverError> {
    let Some(clients) = server.driver.setup().clients() else { return Ok(None) };
    let config = subject.config;
    let &Server { has_shards, is_watched: has_managers, .. } = server;
    let loses_role = server.status.is_master && !server.master_keeps_role;
    let route = ClientRoute::of(config, has_shards || has_managers, subject.upgrade.return_master);
    let part = Circumstances { loses_role, has_shards, has_managers, route }.part();
    // Any client of the host's own address might be one that the sidecar carries.
    let host = Host { carried: usize::MAX, ..Host::observe(config, clients).await };
    let hosts = [(config.node.id.clone(), host)].into();
    let surveyor = Surveyor { config, clients, hosts, is_master_restarted: server.master_keeps_role };
    surveyor.survey(&config.node.id, part).await.map(Some)
}

pub fn obstacle(transaction: &Transaction) -> Option<Cause> {
    describe_failures(transaction.broken_routes()).map(|why| Cause::Coded(CauseCode::ROUTE_BROKEN, why))
}

impl Agent {
    fn clients(&self) -> Option<&dyn Clients> {
        self.driver.as_ref()?.setup().clients()
    }

    fn part_of(&self, node: &PeerName, transaction: &Transaction) -> Part {
        Circumstances {
            loses_role: transaction.topology.is_master(node) && !transaction.keeps_role(node),
            has_shards: transaction.topology.has_shards(),
            has_managers: self.has_managers(),
            route: self.client_route(transaction),
        }
        .part()
    }

    async fn survey(
        &self,
        nodes: &[&PeerName],
        transaction: &Transaction,
    ) -> Vec<Result<Survey, DriverError>> {
        let Some(clients) = self.clients() else { return Vec::new() };
        let surveyor = Surveyor {
            config: &self.config(),
            clients,
            hosts: self.hosts(clients).await,
            is_master_restarted: transaction.strategy.master_restart.is_some(),
        };
        let surveys: Vec<_> =
            nodes.iter().map(|node| surveyor.survey(node, self.part_of(node, transaction))).collect();
        join_all(surveys).await
    }

    /// Returns `None` if the driver can't see clients.
    pub(crate) async fn survey_own(&self, transaction: &Transaction) -> Result<Option<Survey>, DriverError> {
        self.survey(&[&self.node], transaction).await.pop().transpose()
    }

    /// Adds the routes of every server to a plan. In a large cluster, that is left to the preflight.
    pub(crate) async fn plan_routes(&self, plan: &Transaction, waived: &[CauseCode], remarks: &mut Remarks) {
        let nodes: Vec<_> = plan.nodes.keys().filter(|_| !plan.topology.is_large()).collect();
        let config = self.config();
        if config.node.store.is_none() {
            remarks.notes.push(
                "a witness can't list the applications' routes: plan on a node with a server".to_owned(),
            );
        }
        for (node, Host { omitted, .. }) in self.reported_hosts() {
            if omitted > 0 && node != self.node {
                remarks.notes.push(format!("{omitted} more units or floating addresses of {node} are listed only in a plan on that node"));
            }
        }
        for (node, survey) in nodes.iter().zip(self.survey(&nodes, plan).await) {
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
                remarks.notes.push(format!("{node} accepts about {rate} connections a second, so it may have more clients than were seen"));
            }
            remarks.routes.extend(survey.routes);
        }
    }

    /// Adds the routes that need a probe to the agreed state, unless it has them.
    pub(crate) async fn have_probed(
        &self,
        survey: &Survey,
        transaction: &Transaction,
    ) -> Result<(), StepError> {
        let is_known = |transaction: &Transaction, way: &Way| {
            let known = transaction.facts().and_then(|facts| facts.routes.get(&self.node));
            known.into_iter().flatten().any(|route| route.way == *way)
        };
        let mut routes = self.routes_to_probe(survey.routes.clone(), transaction);
        routes.retain(|route| survey.is_unambiguous(&route.way) && !is_known(transaction, &route.way));
        if routes.is_empty() || transaction.facts().is_none() {
            return Ok(());
        }
        let ways: Vec<_> = routes.iter().map(|route| route.way.clone()).collect();
        let entry = AddedEntry::Routes { transaction: transaction.id, node: self.node.clone(), routes };
        let entry = entry.wrap(self.now()).map_err(|error| StepError::failed(error.to_string()))?;
        self.propose(entry)
            .await
            .map_err(|error| StepError::waits(CauseCode::AWAITING_MESH, error.to_string()))?;
        // This sidecar may apply the entry later than the majority.
        let is_applied = |state: &Arc<State>| {
            state.running().is_none_or(|running| ways.iter().all(|way| is_known(running, way)))
        };
        let mut states = self.consensus.state();
        self.clock.timeout(PERIOD, async { states.wait_for(is_applied).await.is_ok() }).await;
        Ok(())
    }

    fn routes_to_probe(&self, mut routes: Vec<Route>, transaction: &Transaction) -> Vec<Route> {
        let keeps_role = transaction.keeps_role(&self.node);
        // A cluster restarts only masters without slots in place.
        let takes_writes =
            transaction.topology.is_master(&self.node) && !(keeps_role && transaction.topology.has_shards());
        routes.retain(|route| match (&route.way, route.outlook) {
            (Way::Link(_) | Way::Unit(_), _) => true,
            (_, Outlook::Led) => false,
            (_, outlook) => takes_writes && (route.is_in_use || outlook == Outlook::Carried),
        });
        // This one follows the role, so a later master needs none of its own.
        if takes_writes && transaction.phase == Phase::Preflight {
            let outlook = if keeps_role { Outlook::Downtime } else { Outlook::Led };
            let probed = Probed::default();
            routes.insert(
                0,
                Route {
                    node: self.node.clone(),
                    way: Way::Master,
                    clients: None,
                    is_in_use: true,
                    outlook,
                    probed,
                },
            );
        }
        routes
    }

    /// Objects to a switchover that would cut off clients that have appeared since the preflight, and otherwise has their routes probed.
    pub(crate) async fn check_new_clients(
        &self,
        survey: &Survey,
        transaction: &Transaction,
    ) -> Result<(), StepError> {
        let findings =
            survey.judge(&self.config()).into_iter().map(|finding| finding.with_remedy("stop them"));
        decide(findings, Occasion::Step, |code| is_waived(code, transaction))?;
        self.have_probed(survey, transaction).await
    }
}

/// Like [`Transaction::waives`]. A mesh with older sidecars has no waivers, so its checks of routes only warn.
pub fn is_waived(code: &CauseCode, transaction: &Transaction) -> bool {
    let is_about_routes = [CauseCode::STRANDED_CLIENTS, CauseCode::FLOATING_ADDRESS].contains(code);
    transaction.waives(code.clone()) || is_about_routes && transaction.facts().is_none()
}
