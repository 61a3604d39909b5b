//! Finds out how applications depend on the servers, and watches those routes during an upgrade.
//!
//! | module | contents |
//! |---|---|
//! | this file | the survey's part in the preflight and in a switchover |
//! | `survey`, `forecast` | query a server for its routes, and predict their fate |
//! | `host` | floating addresses and dependent units |
//! | `probe`, `gaps` | write through each route, and measure the gaps |
//! | `client_route`, `fixed_address` | how clients find a new master, and the sidecar's part in that |
//! | `outside_replicas` | replicas outside the deployment |

pub mod client_route;
pub(crate) mod fixed_address;
mod forecast;
mod gaps;
mod host;
pub(crate) mod outside_replicas;
pub(crate) mod probe;
mod survey;

use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use segue_api::{
    cause_code::CauseCode,
    routes::{Outlook, Probed, Route, RouteKind},
};
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, DriverError, StepError},
    finding::{Occasion, decide},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    plan::routes::describe_failures,
    state::{State, proposal::Proposal},
    transaction::{Phase, Transaction},
};

use client_route::ClientRoute;
pub(crate) use forecast::Circumstances;
use forecast::RolePlan;

use crate::{
    PERIOD,
    mesh::{Mesh, supplement::HostReport},
    node::Node,
};
pub(crate) use host::observe_host;
pub(crate) use survey::{Survey, Surveyor};

pub fn obstacle(transaction: &Transaction) -> Option<Cause> {
    describe_failures(transaction.broken_routes()).map(|why| Cause::Coded(CauseCode::ROUTE_BROKEN, why))
}

pub(crate) struct Routes {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    /// What this node's status report says about its host.
    own_host: Mutex<Option<HostReport>>,
}

impl Routes {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>) -> Self {
        Self { node: node.clone(), mesh: mesh.clone(), own_host: Mutex::default() }
    }

    pub(crate) fn client_route(&self, transaction: &Transaction) -> ClientRoute {
        let returns = transaction.options().is_some_and(|options| !options.return_to.is_empty());
        ClientRoute::of(
            &self.node.config(),
            self.node.has_managers() || transaction.topology.has_shards(),
            returns,
        )
    }

    /// Waits briefly until every route of this node has been tried, since only one that has worked can be missed.
    pub async fn await_probes(&self) {
        let is_tried = |route: &Route| route.node != self.node.name || route.probed != Probed::default();
        let are_tried = |state: &State| state.running().into_iter().flat_map(probe::routes).all(is_tried);
        self.mesh.await_state(PERIOD, are_tried).await;
    }

    fn role_plan_of(&self, node: &PeerName, transaction: &Transaction) -> RolePlan {
        Circumstances {
            loses_role: transaction.topology.is_master(node) && !transaction.keeps_role(node),
            has_shards: transaction.topology.has_shards(),
            has_managers: self.node.has_managers(),
            route: self.client_route(transaction),
        }
        .role_plan()
    }

    pub async fn survey(
        &self,
        nodes: &[&PeerName],
        transaction: &Transaction,
    ) -> Vec<Result<Survey, DriverError>> {
        let Some(clients) = self.node.clients() else { return Vec::new() };
        let surveyor = Surveyor {
            host: &*self.node.host,
            config: &self.node.config(),
            clients,
            hosts: self.hosts(clients).await,
            is_master_restarted: transaction.strategy.master_restart.is_some(),
        };
        let surveys: Vec<_> =
            nodes.iter().map(|node| surveyor.survey(node, self.role_plan_of(node, transaction))).collect();
        join_all(surveys).await
    }

    /// Returns `None` if the driver can't see clients.
    pub(crate) async fn survey_own(&self, transaction: &Transaction) -> Result<Option<Survey>, DriverError> {
        self.survey(&[&self.node.name], transaction).await.pop().transpose()
    }

    /// Adds the routes that need a probe to the agreed state, unless it has them.
    pub(crate) async fn have_probed(
        &self,
        survey: &Survey,
        transaction: &Transaction,
    ) -> Result<(), StepError> {
        let is_known = |transaction: &Transaction, way: &RouteKind| {
            let known = transaction.facts().and_then(|facts| facts.routes.get(&self.node.name));
            known.into_iter().flatten().any(|route| route.way == *way)
        };
        let mut routes = self.routes_to_probe(survey.routes.clone(), transaction);
        routes.retain(|route| survey.is_unambiguous(&route.way) && !is_known(transaction, &route.way));
        if routes.is_empty() || !FormatRules::of_upgrade(transaction).has(Feature::Probes) {
            return Ok(());
        }
        let ways: Vec<_> = routes.iter().map(|route| route.way.clone()).collect();
        let entry = Proposal::Routes { transaction: transaction.id, node: self.node.name.clone(), routes };
        self.mesh
            .propose(entry)
            .await
            .map_err(|error| StepError::waits(CauseCode::AWAITING_MESH, error.to_string()))?;
        // This sidecar may apply the entry later than the majority.
        let is_applied = |state: &State| {
            state.running().is_none_or(|running| ways.iter().all(|way| is_known(running, way)))
        };
        self.mesh.await_state(PERIOD, is_applied).await;
        Ok(())
    }

    fn routes_to_probe(&self, mut routes: Vec<Route>, transaction: &Transaction) -> Vec<Route> {
        let keeps_role = transaction.keeps_role(&self.node.name);
        // A cluster restarts only masters without slots in place.
        let takes_writes = transaction.topology.is_master(&self.node.name)
            && !(keeps_role && transaction.topology.has_shards());
        routes.retain(|route| match (&route.way, route.outlook) {
            (RouteKind::Link(_) | RouteKind::Unit(_), _) => true,
            (_, Outlook::Discovery) => false,
            (_, outlook) => takes_writes && (route.is_in_use || outlook == Outlook::Carried),
        });
        // This one follows the role, so a later master needs none of its own.
        if takes_writes && transaction.phase == Phase::Preflight {
            let outlook = if keeps_role { Outlook::Downtime } else { Outlook::Discovery };
            let probed = Probed::default();
            routes.insert(
                0,
                Route {
                    node: self.node.name.clone(),
                    way: RouteKind::Master,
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
            survey.judge(&self.node.config()).into_iter().map(|finding| finding.with_remedy("stop them"));
        decide(findings, Occasion::Step, |code| is_waived(code, transaction))?;
        self.have_probed(survey, transaction).await
    }
}

/// Like [`Transaction::waives`]. A mesh with older sidecars has no waivers, so its checks of routes only warn.
pub fn is_waived(code: &CauseCode, transaction: &Transaction) -> bool {
    let is_about_routes = [CauseCode::STRANDED_CLIENTS, CauseCode::FLOATING_ADDRESS].contains(code);
    transaction.waives(code.clone())
        || is_about_routes && !FormatRules::of_upgrade(transaction).has(Feature::Probes)
}
