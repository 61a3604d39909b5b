//! Observes the servers, lets [`roles::decide`] decide, and acts on it. No other task changes a role, except the switchover.
//!
//! Every command follows the same order: fence the server, observe again, confirm with the other sidecars, and send within the
//! lease. A sidecar that acts later either has closed this one's session, or makes the confirmation fail.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::{OptionFuture, join, join_all};
use segue_api::upgrade::NodeProblem;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Demoted, DriverError, StoreStatus},
    switchover::{Session, Verdict, parking_address},
};
use segue_upgrade::{
    authority::RoleChange,
    outage::Outage,
    roles::{self, Action, Manager, Memory, Server, Situation, TIMERS, View},
    state::{Entry, EntryResponse, State},
    transaction::Transaction,
};

use super::{Agent, leader, problems::node_at};

/// The answers of some servers, and the agreed state from before they were queried.
#[derive(Clone)]
pub struct Observation {
    pub state: Arc<State>,
    pub servers: BTreeMap<PeerName, Option<StoreStatus>>,
    pub verdict: Option<Verdict>,
    pub is_complete: bool,
    /// The host's uptime at the start.
    pub at: Duration,
}

/// What the role logic contributes to this node's report.
#[derive(Clone, Default)]
pub struct RoleReport {
    pub problem: Option<NodeProblem>,
    /// True while the servers form a ring, which older sidecars find only in frequent reports.
    pub is_urgent: bool,
    pub has_ended_ring: bool,
}

pub async fn run(agent: Arc<Agent>) {
    let (mut polls, mut memory, mut outage) = (agent.polls.subscribe(), Memory::default(), Outage::default());
    while polls.changed().await.is_ok() {
        let polled = polls.borrow_and_update().clone();
        let (Some(polled), Some(driver), true) = (polled, &agent.driver, agent.is_current()) else {
            continue;
        };
        if let Err(error) = agent.decide_roles(&**driver, polled, &mut memory, &mut outage).await
            && let Some(unsaid) = agent.log_allowed("roles")
        {
            tracing::warn!(%error, unsaid, "the roles of the servers can't be corrected yet");
        }
    }
}

fn outdated() -> DriverError {
    DriverError::NotYet("the situation has changed, or the sidecars did not confirm it in time".to_owned())
}

impl Agent {
    async fn decide_roles(
        &self,
        driver: &dyn Store,
        mut seen: Arc<Observation>,
        memory: &mut Memory,
        outage: &mut Outage,
    ) -> Result<(), DriverError> {
        let (view, decision) = loop {
            let Some(view) = self.view(&seen) else { return Ok(()) };
            let decision = roles::decide(&view, memory, self.clock.uptime());
            if decision.action != Some(Action::Survey) || !self.may_survey(&view) {
                break (view, decision);
            }
            seen = Arc::new(self.observe(driver, None).await);
        };
        let has_leader = self.consensus.status().borrow().leader.is_some();
        let ended = has_leader.then(|| outage.observe(&view, self.clock.uptime())).flatten();
        self.report_roles(&view, &decision.situation, memory, outage.length());
        if let Some(pause) = ended {
            self.tell_pause(pause).await;
        }
        let Some(action) = decision.action.filter(|action| *action != Action::Survey) else { return Ok(()) };
        // A session would close those of whoever has acted since the poll.
        self.check_epoch(view.transaction)?;
        tracing::info!(situation = ?decision.situation, ?action, "correcting the roles of the servers");
        match &action {
            Action::Survey => Ok(()),
            Action::Appoint(master) => self.appoint(&seen.state, master).await,
            Action::Follow(master) => self.follow(driver, &view, memory, master).await,
            Action::Promote(master) => self.promote(driver, &seen, memory, master).await,
        }
    }

    /// Returns false for most nodes of a large cluster, so that the number of queries stays linear.
    fn may_survey(&self, view: &View<'_>) -> bool {
        let (topology, own) =
            (&view.transaction.topology, view.servers.get(view.node).and_then(Option::as_ref));
        let is_involved =
            topology.is_master(view.node) || own.is_some_and(|own| own.is_master || own.is_parked);
        !topology.is_large() || is_involved || self.leads()
    }

    /// Queries the managers, and all servers or only this node's and one more.
    pub(super) async fn observe(&self, driver: &dyn Store, only: Option<&PeerName>) -> Observation {
        let (state, at) = (self.state(), self.clock.uptime());
        let nodes: Vec<&PeerName> = match (only, state.running()) {
            (Some(other), _) => vec![&self.node, other],
            (None, Some(running)) => running.topology.members.keys().collect(),
            (None, None) => {
                self.consensus.fetch_reports(None).await;
                state.nodes.values().filter(|node| node.store.is_some()).map(|node| &node.node).collect()
            }
        };
        let query = async |node: &PeerName| {
            let status = match self.store_of(node) {
                Some(store) => self.clock.timeout(TIMERS.probe, driver.status_of(&store)).await,
                None if *node == self.node => self.clock.timeout(TIMERS.probe, driver.status()).await,
                // The node has left the cluster.
                None => return None,
            };
            Some((node.clone(), status.and_then(Result::ok)))
        };
        let verdict = OptionFuture::from(driver.fencing().map(|fencing| fencing.verdict(TIMERS.probe)));
        let (servers, verdict) = join(join_all(nodes.into_iter().map(&query)), verdict).await;
        let (servers, verdict) =
            (servers.into_iter().flatten().collect(), verdict.unwrap_or_else(|| heard(driver)));
        Observation { state, servers, verdict, is_complete: only.is_none(), at }
    }

    /// Translates addresses into nodes. Returns `None` before the first upgrade.
    pub(super) fn view<'a>(&'a self, seen: &'a Observation) -> Option<View<'a>> {
        let (transaction, config) = (seen.state.transaction.as_ref()?, self.config());
        // Only a server's own sidecar knows where the addresses of its links lead.
        let reports =
            if seen.is_complete && transaction.phase.is_over() { self.idle_reports() } else { Vec::new() };
        let reported: BTreeMap<_, _> =
            reports.iter().filter(|it| it.is_fresh).map(|it| (&it.node, &it.report)).collect();
        let server = |node: &PeerName, status: &StoreStatus| Server {
            is_master: status.is_master,
            is_parked: !status.is_master && status.follows == Some(parking_address()),
            is_linked: status.link_up,
            is_loading: status.loading,
            follows: match *node == self.node {
                true => self.followed_node(status),
                false => reported.get(node).and_then(|report| report.follows.clone()),
            },
            history: status.replication_id.clone(),
            offset: status.position().rank(),
            run: status.run_id.clone(),
        };
        let manager = |verdict: &Verdict| {
            let has_run = |status: &StoreStatus| verdict.run_id.is_some() && status.run_id == verdict.run_id;
            let by_run = seen.servers.iter().find(|(_, status)| status.as_ref().is_some_and(has_run));
            let master = by_run.map(|(node, _)| node).or(verdict.is_own.then_some(&self.node)).cloned();
            Manager {
                master: master.or_else(|| node_at(&config, verdict.master.as_ref()?)),
                epoch: verdict.epoch,
                is_busy: verdict.is_busy,
            }
        };
        let own = seen.servers.get(&self.node).and_then(Option::as_ref);
        let routes = [
            transaction.topology.master().and_then(|master| config.dial(master)),
            seen.verdict.as_ref().and_then(|verdict| verdict.master.clone()),
        ];
        Some(View {
            node: &self.node,
            transaction,
            servers: seen
                .servers
                .iter()
                .map(|(node, it)| (node.clone(), it.as_ref().map(|it| server(node, it))))
                .collect(),
            is_complete: seen.is_complete,
            manager: seen.verdict.as_ref().map(manager),
            is_fenced: self.is_fenced(transaction),
            is_routed: own.is_some_and(|own| own.follows.is_some() && routes.contains(&own.follows)),
            successor_before_restart: own
                .and_then(|own| self.switchovers.target_before_restart(transaction, &self.node, own)),
            pause_time_max: config.upgrade.as_ref().map_or(Duration::ZERO, |upgrade| upgrade.pause_time_max),
            at: seen.at,
        })
    }

    pub(super) fn is_fenced(&self, transaction: &Transaction) -> bool {
        transaction.authority().is_some()
            && self.driver.as_ref().is_some_and(|driver| driver.fencing().is_some())
    }

    /// Proposes a change of the roles that was decided in this term.
    pub(super) async fn change_role(&self, transaction: u64, term: u64, change: RoleChange) -> bool {
        self.propose(Entry::Role { at: self.now(), transaction, term, change }).await
            == Ok(EntryResponse::Done)
    }

    /// Makes a node the agreed master, unless the roles have changed since `state`.
    async fn appoint(&self, state: &State, master: &PeerName) -> Result<(), DriverError> {
        let transaction = state.transaction.as_ref().ok_or_else(outdated)?;
        if let Some(authority) = transaction.authority() {
            let is_done =
                self.change_role(transaction.id, authority.term, RoleChange::Appoint(master.clone()));
            return is_done.await.then_some(()).ok_or_else(outdated);
        } else if transaction.topology.is_master(master) || transaction.phase.is_over() {
            return self.confirm(transaction).await;
        }
        let mut topology = transaction.topology.clone();
        topology.set_master(master);
        topology.seen_at = self.now();
        self.propose(leader::observation(state, topology)).await.map_err(|_| outdated())?;
        self.state().running().filter(|now| now.topology.is_master(master)).map(drop).ok_or_else(outdated)
    }

    /// Checks with a majority that nobody has decided on the roles since this transaction was read.
    async fn confirm(&self, transaction: &Transaction) -> Result<(), DriverError> {
        self.propose(Entry::Tick { at: self.now() }).await.map_err(|_| outdated())?;
        self.check_epoch(transaction)
    }

    fn check_epoch(&self, transaction: &Transaction) -> Result<(), DriverError> {
        let epoch = self.state().transaction.as_ref().map(Transaction::role_epoch);
        (epoch == Some(transaction.role_epoch())).then_some(()).ok_or_else(outdated)
    }

    /// Checks that what was observed from this uptime on still justifies a command.
    pub(super) fn check_lease(&self, observed_at: Duration) -> Result<(), DriverError> {
        (self.clock.uptime().saturating_sub(observed_at) < TIMERS.lease).then_some(()).ok_or_else(outdated)
    }

    async fn follow(
        &self,
        driver: &dyn Store,
        view: &View<'_>,
        memory: &Memory,
        master: &PeerName,
    ) -> Result<(), DriverError> {
        let Some(dial) = self.dial(master) else { return Ok(()) };
        let mut session =
            OptionFuture::from(driver.fencing().map(|fencing| fencing.open(None))).await.transpose()?;
        let seen = self.observe(driver, Some(master).filter(|_| !view.is_complete)).await;
        let holds = |view: &View<'_>| roles::still_holds(view, memory, &Action::Follow(master.clone()));
        self.view(&seen).filter(holds).ok_or_else(outdated)?;
        self.confirm(view.transaction).await?;
        self.check_lease(seen.at)?;
        let demoted = match &mut session {
            Some(session) => session.follow(&dial).await?,
            None => driver.follow(&dial).await?,
        };
        match (session, view.transaction.is_held(&self.node), demoted) {
            (Some(mut session), true, _) => {
                session.release().await?;
                self.release(view.transaction, 0, &self.node).await;
            }
            (_, _, Some(demoted)) => self.count_second_master(master, demoted),
            _ => {}
        }
        self.poll_now.notify_one();
        Ok(())
    }

    async fn promote(
        &self,
        driver: &dyn Store,
        before: &Observation,
        memory: &Memory,
        master: &PeerName,
    ) -> Result<(), DriverError> {
        let transaction = before.state.transaction.as_ref().ok_or_else(outdated)?;
        // A term of its own keeps the other sidecars from fencing this one for a while.
        if let Some(agreed) = transaction.topology.master() {
            self.appoint(&before.state, agreed).await?;
        }
        let term = transaction.role_epoch().1 + u64::from(transaction.authority().is_some());
        let (mut session, fenced) = self.fence(driver, before, master).await?;
        let mut seen = self.observe(driver, None).await;
        // A promotion may be on its way to a server that was not fenced.
        for (node, status) in &mut seen.servers {
            status.take_if(|status| session.is_some() && !status.is_master && !fenced.contains(node));
        }
        let action = Action::Promote(master.clone());
        let holds = |view: &View<'_>| {
            view.transaction.role_epoch().1 == term && roles::still_holds(view, memory, &action)
        };
        let transaction = self.view(&seen).filter(holds).ok_or_else(outdated)?.transaction;
        self.appoint(&seen.state, master).await?;
        self.check_lease(seen.at)?;
        let Some(session) = &mut session else { return driver.promote().await };
        session.promote().await?;
        self.check_lease(seen.at)?;
        session.release().await?;
        tracing::warn!(master = &**master, "this sidecar has made a server the master");
        self.role_report.lock().has_ended_ring = transaction.phase.is_over() && *master == self.node;
        self.check_lease(seen.at)?;
        let announced = session.announce().await;
        if transaction.is_held(master) {
            self.release(transaction, 1, master).await;
        }
        self.poll_now.notify_one();
        announced
    }

    /// Fences every server that has answered. Returns the session on the next master, and the nodes that are fenced.
    async fn fence<'d>(
        &self,
        driver: &'d dyn Store,
        seen: &Observation,
        master: &PeerName,
    ) -> Result<(Option<Box<dyn Session + 'd>>, Vec<PeerName>), DriverError> {
        let Some(fencing) = driver.fencing() else {
            return (*master == self.node).then_some((None, Vec::new())).ok_or_else(outdated);
        };
        let open = async |node: &PeerName| (node.clone(), fencing.open(self.store_of(node).as_ref()).await);
        let answering = seen.servers.iter().filter(|(_, status)| status.is_some());
        let mut sessions: BTreeMap<_, _> =
            join_all(answering.map(|(node, _)| open(node))).await.into_iter().collect();
        let fenced =
            sessions.iter().filter(|(_, session)| session.is_ok()).map(|(node, _)| node.clone()).collect();
        let mut session = sessions.remove(master).ok_or_else(outdated)??;
        // A paused server doesn't answer its manager, which might begin a failover between the observation and the promotion.
        if !session.status().await?.is_master {
            session.release().await?;
        }
        Ok((Some(session), fenced))
    }

    /// Records that a node is released, `terms` after the term of `transaction`. If that fails, the next round repeats it.
    async fn release(&self, transaction: &Transaction, terms: u64, node: &PeerName) {
        self.change_role(
            transaction.id,
            transaction.role_epoch().1 + terms,
            RoleChange::Release(node.clone()),
        )
        .await;
    }

    fn count_second_master(&self, master: &PeerName, Demoted { writes }: Demoted) {
        self.was_second_master.store(true, Relaxed);
        self.metrics.second_masters.inc();
        self.metrics.second_master_writes.inc_by(writes.unwrap_or_default());
        let writes = writes.map_or_else(|| "unknown".to_owned(), |writes| writes.to_string());
        tracing::error!(
            master = &**master,
            writes,
            "this node's store was a second master; it now replicates from the agreed one, and the writes that it accepted as a \
             master are lost"
        );
    }

    fn report_roles(&self, view: &View<'_>, situation: &Situation, memory: &Memory, outage: Duration) {
        let agreed = view.transaction.topology.master().map_or("the master", |master| &**master);
        let (peer, detail) = match situation {
            Situation::NoMaster(Some(node)) | Situation::Ring(Some(node)) => (
                Some(node),
                format!("no store is master, and that of {node}, which may have newer data, does not answer"),
            ),
            Situation::Steady => (None, String::new()),
            _ if outage < TIMERS.poll => (None, String::new()),
            Situation::Abandoned => {
                (None, format!("no server accepts writes: the switchover from {agreed} was abandoned"))
            }
            Situation::Unfinished => {
                (None, format!("no server accepts writes: the switchover to {agreed} is unfinished"))
            }
            Situation::ManagerBusy => {
                (None, "no server accepts writes: a manager is replacing the master".to_owned())
            }
            _ => (None, "no server accepts writes: all that answer are replicas".to_owned()),
        };
        let (reason, peer) = (NodeProblem::NO_MASTER.to_owned(), peer.map(ToString::to_string));
        let mut report = self.role_report.lock();
        report.problem = (!detail.is_empty()).then_some(NodeProblem { reason, peer, detail });
        report.is_urgent = matches!(situation, Situation::Ring(_));
        report.has_ended_ring &= view.transaction.phase.is_over() && memory.is_in_aftercare(view.at);
    }
}

/// Returns what the managers have announced by themselves, which costs no query.
pub fn heard(driver: &dyn Store) -> Option<Verdict> {
    let newest = driver.managers().known().into_iter().max_by_key(|manager| manager.epoch)?;
    let (master, is_own) = (Some(newest.master), newest.names_own_store);
    Some(Verdict { master, is_own, epoch: newest.epoch, ..Verdict::default() })
}
