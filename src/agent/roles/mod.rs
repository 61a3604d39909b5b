//! The role reconciliation loop. It observes the servers, calls [`roles::decide`], and executes the resulting action. Apart from
//! the switchover, no other task changes a server's role.
//!
//! Every command follows the same sequence: fence the server, observe again, get confirmation from the other sidecars, and send
//! the command before the lease expires. If another sidecar intervenes, it either closes this sidecar's session or causes the
//! confirmation to fail.

pub(crate) mod master_moved;
pub(crate) mod role_file;
pub(crate) mod switchover_record;

use std::{
    collections::{BTreeMap, BTreeSet},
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
    roles::{self, Action, Manager, Memory, Restarts, Server, Situation, TIMERS, View, outage::Outage},
    state::{Entry, EntryResponse, State, authority::RoleChange},
    transaction::Transaction,
};

use super::{Agent, leader};
use crate::reports::problems::node_at;

/// How long after an upgrade its last master is assumed to have kept the role. A host may be down for hours after a power failure.
const AGREED_MASTER_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

type Result<T = ()> = std::result::Result<T, DriverError>;
type Sessions<'a> = BTreeMap<PeerName, Box<dyn Session + 'a>>;
/// The status of each queried server (`None` if unreachable), and the managers' view of which one is master.
type Answers = (BTreeMap<PeerName, Option<StoreStatus>>, Option<Verdict>);

/// The findings of the role reconciliation task, which are included in this node's status report.
#[derive(Default)]
pub struct RoleReport {
    pub problem: Option<NodeProblem>,
    /// Set while the servers replicate in a cycle. Reports are then published every second, which older sidecars need in order to
    /// detect the cycle.
    pub is_urgent: bool,
    pub has_ended_ring: bool,
}

pub async fn run(agent: Arc<Agent>) {
    let Some(driver) = agent.driver.as_deref() else { return };
    let mut roles = RoleLoop { agent: &agent, driver, memory: Memory::default(), outage: Outage::default() };
    let mut polls = agent.polls.subscribe();
    while polls.changed().await.is_ok() {
        let polled = polls.borrow_and_update().clone();
        if let Some(view) = polled
            && agent.is_current()
            && let Err(error) = roles.round(view).await
            && let Some(unsaid) = agent.log_allowed("roles")
        {
            tracing::warn!(%error, unsaid, "the roles of the servers can't be corrected yet");
        }
    }
}

fn outdated() -> DriverError {
    DriverError::NotYet("the situation has changed, or the sidecars did not confirm it in time".to_owned())
}

fn require(holds: bool) -> Result {
    if holds { Ok(()) } else { Err(outdated()) }
}

struct RoleLoop<'a> {
    agent: &'a Agent,
    driver: &'a dyn Store,
    memory: Memory,
    outage: Outage,
}

impl RoleLoop<'_> {
    async fn round(&mut self, mut view: View) -> Result {
        let agent = self.agent;
        let (mut situation, mut action) = roles::decide(&view, &mut self.memory, agent.clock.uptime());
        // In a large cluster only a few nodes survey, so that the number of queries stays linear.
        let may_survey = !view.transaction.topology.is_large() || view.is_involved() || agent.leads();
        if situation == Situation::Unclear && may_survey {
            view = agent.observe(self.driver, None).await?;
            self.memory.set_restarts(self.restarts(&view).await);
            (situation, action) = roles::decide(&view, &mut self.memory, agent.clock.uptime());
        }
        let has_leader = agent.consensus.status().borrow().leader.is_some();
        let ended = has_leader.then(|| self.outage.observe(&view, agent.clock.uptime())).flatten();
        self.report(&view, &situation);
        OptionFuture::from(ended.map(|pause| agent.record_pause(pause))).await;
        let Some(action) = action else { return Ok(()) };
        // A session would close those of whoever has acted since the poll.
        agent.check_epoch(&view.transaction)?;
        tracing::info!(?situation, ?action, "correcting the roles of the servers");
        match &action {
            Action::Appoint(master) => return agent.appoint(&view.transaction, master).await,
            Action::Follow(master) => self.follow(&view, master).await?,
            Action::Promote(master) => self.promote(&view, master).await?,
        }
        agent.poll_now.notify_one();
        Ok(())
    }

    /// Finds out how the servers have restarted, if the agreed master's server is a replica without a link, and isn't parked.
    async fn restarts(&self, view: &View) -> Restarts {
        let &Self { agent, driver, .. } = self;
        let mut restarts = Restarts::default();
        let Transaction { topology, phase, .. } = &view.transaction;
        let agreed = topology.master().and_then(|master| view.server(master));
        let is_adrift =
            agreed.is_some_and(|server| !server.is_master && !server.is_parked && !server.is_linked);
        // An upgrade can end with a switchover. Later, the operator may have chosen another master.
        let age = Duration::from_millis(agent.now().0.saturating_sub(topology.seen_at.0));
        if !is_adrift || phase.is_over() && age > AGREED_MASTER_AGE_MAX {
            return restarts;
        }
        let query = async |node: &PeerName| {
            let store = agent.store_of(node);
            Some((node.clone(), agent.clock.timeout(TIMERS.probe, driver.origin(store.as_ref())).await?))
        };
        let answering: Vec<_> = view.servers.keys().filter(|node| view.server(node).is_some()).collect();
        let origins = join_all(answering.into_iter().map(&query)).await;
        let state = agent.state();
        for (node, origin) in origins.into_iter().flatten() {
            if origin.has_configured_role && state.deposed_master() == Some(&node) {
                restarts.deposed = Some(node.clone());
            }
            if origin.has_data_from_log {
                restarts.from_log.insert(node);
            }
        }
        restarts
    }

    async fn follow(&self, before: &View, master: &PeerName) -> Result {
        let (&Self { agent, driver, .. }, transaction) = (self, &before.transaction);
        let Some(dial) = agent.dial(master) else { return Ok(()) };
        let mut session =
            OptionFuture::from(driver.fencing().map(|fencing| fencing.open(None))).await.transpose()?;
        let only = if before.is_complete { None } else { transaction.topology.master() };
        let view = agent.observe(driver, only).await?;
        require(roles::still_holds(&view, &self.memory, &Action::Follow(master.clone())))?;
        agent.confirm(transaction).await?;
        agent.check_lease(view.at)?;
        let demoted =
            session.as_mut().map_or_else(|| driver.follow(&dial), |opened| opened.follow(&dial)).await?;
        if let Some(mut session) = session
            && transaction.is_held(&agent.node)
        {
            session.release().await?;
            agent.change_role(transaction, 0, RoleChange::Release(agent.node.clone())).await?;
        } else if let Some(Demoted { writes }) = demoted {
            agent.was_second_master.store(true, Relaxed);
            agent.metrics.second_masters.inc();
            agent.metrics.second_master_writes.inc_by(writes.unwrap_or_default());
            let writes = writes.map_or_else(|| "unknown".to_owned(), |writes| writes.to_string());
            tracing::error!(
                master = &**master,
                writes,
                "this node's server was a second master; it now replicates \
                from the agreed one, and the writes that it accepted as a master are lost"
            );
        }
        Ok(())
    }

    async fn promote(&self, before: &View, master: &PeerName) -> Result {
        let (&Self { agent, driver, .. }, transaction) = (self, &before.transaction);
        // A term of its own keeps the other sidecars from fencing this one for a while.
        agent.appoint(transaction, transaction.topology.master().ok_or_else(outdated)?).await?;
        let term = transaction.term() + u64::from(transaction.authority().is_some());
        let mut sessions = self.fence(before, master).await?;
        let mut view = agent.observe(driver, None).await?;
        // A replica that couldn't be fenced may still receive an earlier promotion, so it counts as unreachable.
        if driver.fencing().is_some() {
            for (node, server) in &mut view.servers {
                server.take_if(|server| !server.is_master && !sessions.contains_key(node));
            }
        }
        let transaction = &view.transaction;
        let action = Action::Promote(master.clone());
        require(transaction.term() == term && roles::still_holds(&view, &self.memory, &action))?;
        agent.appoint(transaction, master).await?;
        agent.check_lease(view.at)?;
        let Some(session) = sessions.get_mut(master) else { return driver.promote().await };
        // The server's own sidecar would take repeated promotions for somebody else's orders.
        if view.server(master).is_none_or(|server| !server.is_master) {
            session.promote().await?;
        }
        agent.check_lease(view.at)?;
        session.release().await?;
        // `Outage` misses the time in which the mesh had no leader, and the polls during this promotion. A master that is
        // recorded as held may have been released long ago.
        let pause = before.masters().next().is_none().then(|| self.memory.lasted(agent.clock.uptime()));
        tracing::warn!(master = &**master, "this sidecar has made a server the master");
        agent.role_report.lock().has_ended_ring = transaction.phase.is_over() && *master == agent.node;
        agent.check_lease(view.at)?;
        let announced = session.announce().await;
        if transaction.is_held(master) {
            agent.change_role(transaction, 1, RoleChange::Release(master.clone())).await?;
        }
        OptionFuture::from(pause.map(|pause| agent.record_pause(pause))).await;
        announced
    }

    /// Opens a fenced session (a connection that closes any other sidecar's session) on the new master and on every other
    /// reachable server. If the driver doesn't support fencing, no sessions are opened and the sidecar may promote only its own
    /// server.
    async fn fence(&self, view: &View, master: &PeerName) -> Result<Sessions<'_>> {
        let Some(fencing) = self.driver.fencing() else {
            return require(*master == view.node).map(|()| Sessions::new());
        };
        let open = async |node: &PeerName| match fencing.open(self.agent.store_of(node).as_ref()).await {
            Err(error) if node == master => Err(error),
            opened => Ok(opened.ok().map(|session| (node.clone(), session))),
        };
        let opened = join_all(view.servers.keys().filter(|node| view.server(node).is_some()).map(open)).await;
        let mut sessions = opened.into_iter().filter_map(Result::transpose).collect::<Result<Sessions>>()?;
        let session = sessions.get_mut(master).ok_or_else(outdated)?;
        // A paused server doesn't answer its manager, which might begin a failover between the observation and the promotion.
        if !session.status().await?.is_master {
            session.release().await?;
        }
        Ok(sessions)
    }

    fn report(&self, view: &View, situation: &Situation) {
        let agreed = view.transaction.topology.master().map_or("the master", |master| &**master);
        let mut peer = None;
        let why = match situation {
            Situation::NoMaster(Some(node)) | Situation::Ring(Some(node)) => {
                format!("the server of {} may have newer data, and is silent", peer.insert(node.to_string()))
            }
            Situation::Abandoned => format!("the switchover from {agreed} was abandoned"),
            Situation::Unfinished => format!("the switchover to {agreed} is unfinished"),
            Situation::ManagerBusy => "a manager is replacing the master".to_owned(),
            _ => "all that answer are replicas".to_owned(),
        };
        let is_out = peer.is_some() || *situation != Situation::Steady && self.outage.length() >= TIMERS.poll;
        let reason = NodeProblem::NO_MASTER.into();
        let detail = format!("no server accepts writes: {why}");
        let mut report = self.agent.role_report.lock();
        report.problem = is_out.then_some(NodeProblem { reason, peer, detail });
        report.is_urgent = matches!(situation, Situation::Ring(_));
        report.has_ended_ring &= view.transaction.phase.is_over() && self.memory.is_in_aftercare(view.at);
    }
}

impl Agent {
    /// Queries the state of every server, and which one the managers (such as Sentinels) consider the master. If `only` is set,
    /// just that node's server and this node's are queried.
    pub(crate) async fn observe(&self, driver: &dyn Store, only: Option<&PeerName>) -> Result<View> {
        let state = self.state();
        let at = self.clock.uptime();
        let nodes: Vec<&PeerName> = match (only, state.running()) {
            (Some(other), _) => vec![&self.node, other],
            (None, Some(running)) => running.topology.members.keys().collect(),
            (None, None) => {
                self.consensus.fetch_reports(None).await;
                state.nodes.values().filter(|node| node.store.is_some()).map(|node| &node.node).collect()
            }
        };
        // A node without a server has left the cluster.
        let nodes = nodes.into_iter().filter(|node| **node == self.node || self.store_of(node).is_some());
        let query = async |node: &PeerName| (node.clone(), self.probe(driver, node).await);
        let verdict = OptionFuture::from(driver.fencing().map(|fencing| fencing.verdict(TIMERS.probe)));
        let (servers, verdict) = join(join_all(nodes.map(&query)), verdict).await;
        let answers = (servers.into_iter().collect(), verdict.unwrap_or_else(|| heard(driver)));
        let mut view = self.view(&state, at, answers, only.is_none()).ok_or_else(outdated)?;
        // Only an election among different histories needs to know how they are related.
        let histories: BTreeSet<_> = view.servers.values().flatten().map(|server| &server.history).collect();
        if histories.len() > 1 && view.serving().next().is_none() {
            let ask = async |(node, server): (&PeerName, &mut Option<Server>)| {
                let (Some(server), store) = (server, self.store_of(node)) else { return };
                server.branch_offset =
                    self.clock.timeout(TIMERS.probe, driver.branch_offset(store.as_ref())).await.flatten();
            };
            join_all(view.servers.iter_mut().map(&ask)).await;
        }
        Ok(view)
    }

    /// Queries the status of a node's server. Returns `None` on an error or timeout.
    pub(crate) async fn probe(&self, driver: &dyn Store, node: &PeerName) -> Option<StoreStatus> {
        let store = self.store_of(node);
        let status = store.as_ref().map_or_else(|| driver.status(), |store| driver.status_of(store));
        self.clock.timeout(TIMERS.probe, status).await?.ok()
    }

    /// Builds a [`View`] of the cluster from the servers' and managers' replies in `got`, mapping addresses to nodes. `state` and
    /// the uptime `at` must have been captured before the queries were sent. Returns `None` if no upgrade has ever been started.
    pub(crate) fn view(&self, state: &State, at: Duration, got: Answers, is_complete: bool) -> Option<View> {
        let transaction = state.transaction.clone()?;
        let config = self.config();
        let (answers, verdict) = got;
        // Only a server's own sidecar knows where the addresses of its links lead.
        let reports = (is_complete && transaction.phase.is_over()).then(|| self.idle_reports());
        let fresh = reports.into_iter().flatten().filter(|received| received.is_fresh);
        let mut sources: BTreeMap<_, _> =
            fresh.map(|received| (received.node, received.report.follows)).collect();
        let own = answers.get(&self.node).and_then(Option::as_ref);
        sources.insert(self.node.clone(), own.and_then(|own| self.followed_node(own)));
        let server = |node: &PeerName, status: &StoreStatus| Server {
            is_master: status.is_master,
            is_parked: !status.is_master && status.follows == Some(parking_address()),
            is_linked: status.link_up,
            is_loading: status.loading,
            follows: sources.get(node).cloned().flatten(),
            history: status.replication_id.clone(),
            offset: status.position().rank(),
            branch_offset: None,
            run: status.run_id.clone(),
        };
        let manager = verdict.as_ref().map(|&Verdict { ref master, ref run_id, is_own, epoch, is_busy }| {
            let has_run = |status: &StoreStatus| run_id.is_some() && status.run_id == *run_id;
            let by_run = answers.iter().find(|(_, status)| status.as_ref().is_some_and(has_run));
            let node = by_run.map(|(node, _)| node).or(is_own.then_some(&self.node)).cloned();
            Manager { master: node.or_else(|| node_at(&config, master.as_ref()?)), epoch, is_busy }
        });
        let servers = answers
            .iter()
            .map(|(node, answer)| (node.clone(), answer.as_ref().map(|status| server(node, status))));
        let routes = [self.upstream(&transaction), verdict.and_then(|verdict| verdict.master)];
        Some(View {
            node: self.node.clone(),
            servers: servers.collect(),
            is_complete,
            manager,
            is_fenced: self.is_fenced(&transaction),
            is_routed: own.is_some_and(|own| own.follows.is_some() && routes.contains(&own.follows)),
            possible_successor: own
                .and_then(|status| self.switchovers.successor(&transaction, &self.node, status)),
            pause_time_max: config.upgrade.as_ref().map_or(Duration::ZERO, |upgrade| upgrade.pause_time_max),
            transaction,
            at,
        })
    }

    pub(crate) fn is_fenced(&self, transaction: &Transaction) -> bool {
        transaction.authority().is_some()
            && self.driver.as_ref().is_some_and(|driver| driver.fencing().is_some())
    }

    /// Proposes a role change to the mesh. The term, a counter of role decisions, must have advanced by exactly `terms` since the
    /// transaction snapshot `seen` was taken, or the change is rejected.
    pub(crate) async fn change_role(&self, seen: &Transaction, terms: u64, change: RoleChange) -> Result {
        let at = self.now();
        let transaction = seen.id;
        let term = seen.term() + terms;
        require(self.propose(Entry::Role { at, transaction, term, change }).await == Ok(EntryResponse::Done))
    }

    /// Records `master` as the master in the agreed state. Fails if the roles have changed since the transaction snapshot `seen`
    /// was taken.
    async fn appoint(&self, seen: &Transaction, master: &PeerName) -> Result {
        if seen.authority().is_some() {
            return self.change_role(seen, 0, RoleChange::Appoint(master.clone())).await;
        } else if seen.topology.is_master(master) || seen.phase.is_over() {
            return self.confirm(seen).await;
        }
        let state = self.state();
        let running = state.running().filter(|running| running.role_epoch() == seen.role_epoch());
        let mut topology = running.ok_or_else(outdated)?.topology.clone();
        topology.set_master(master);
        topology.seen_at = self.now();
        self.propose(leader::observation(&state, topology)).await.map_err(|_| outdated())?;
        require(self.state().running().is_some_and(|now| now.topology.is_master(master)))
    }

    /// Confirms with a majority of the sidecars that no role decision has been made since the transaction snapshot `seen` was
    /// taken.
    async fn confirm(&self, seen: &Transaction) -> Result {
        self.propose(Entry::Tick { at: self.now() }).await.map_err(|_| outdated())?;
        self.check_epoch(seen)
    }

    fn check_epoch(&self, seen: &Transaction) -> Result {
        require(self.state().transaction.as_ref().map(Transaction::role_epoch) == Some(seen.role_epoch()))
    }

    /// Checks that an observation of the servers, made at the host uptime `observed_at`, is still recent enough to justify a
    /// command that changes a role.
    pub(crate) fn check_lease(&self, observed_at: Duration) -> Result {
        require(self.clock.uptime().saturating_sub(observed_at) < TIMERS.lease)
    }
}

/// Returns the master according to the managers' latest announcements, without querying them.
pub fn heard(driver: &dyn Store) -> Option<Verdict> {
    let newest = driver.managers().known().into_iter().max_by_key(|manager| manager.epoch)?;
    let master = Some(newest.master);
    let is_own = newest.names_own_store;
    Some(Verdict { master, is_own, epoch: newest.epoch, ..Verdict::default() })
}
