//! The role reconciliation loop. It observes the servers, calls [`roles::decide`], and executes the resulting action. Apart from
//! the switchover, no other task changes a server's role.
//!
//! Every command follows the same sequence: fence the server, observe again, get confirmation from the other sidecars, and send
//! the command before the lease expires. If another sidecar intervenes, it either closes this sidecar's session or causes the
//! confirmation to fail.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::future::{OptionFuture, join, join_all};
use segue_api::{cause_code::CauseCode, upgrade::NodeProblem};
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{Demoted, DriverError},
    switchover::{Session, parking_address},
};
use segue_upgrade::{
    compat::{Feature, FormatRules},
    roles::{
        self, Action, Memory, Restarts, Situation, TIMERS, View, divergence, outage::Outage,
        tenure::ServedHistory,
    },
    state::{authority::RoleChange, proposal::Proposal},
    transaction::Transaction,
};

use super::{Result, Roles, keeping, outdated, require};
use crate::{
    mesh::Mesh,
    node::{EMPTY_OFFSET_MAX, Node},
};

/// How long after an upgrade its last master is assumed to have kept the role. A host may be down for hours after a power failure.
const AGREED_MASTER_AGE_MAX: Duration = Duration::from_secs(24 * 3600);

type Sessions<'a> = BTreeMap<PeerName, Box<dyn Session + 'a>>;

pub struct RoleLoop<'a> {
    pub roles: &'a Roles,
    pub node: &'a Node,
    pub mesh: &'a Mesh,
    pub driver: &'a dyn Store,
    pub memory: Memory,
    pub outage: Outage,
}

impl RoleLoop<'_> {
    pub async fn round(&mut self, mut view: View) -> Result {
        let (mut situation, mut action) = roles::decide(&view, &mut self.memory, self.node.clock.uptime());
        // In a large cluster only a few nodes survey, so that the number of queries stays linear.
        let may_survey = !view.transaction.topology.is_large() || view.is_involved() || self.mesh.leads();
        if situation == Situation::Unclear && may_survey {
            view = self.roles.observe(self.driver, None).await?;
            self.memory.set_restarts(self.restarts(&view).await);
            (situation, action) = roles::decide(&view, &mut self.memory, self.node.clock.uptime());
        }
        let has_leader = self.mesh.status().leader.is_some();
        let ended = has_leader.then(|| self.outage.observe(&view, self.node.clock.uptime())).flatten();
        self.report(&view, &situation, action.as_ref());
        OptionFuture::from(ended.map(|pause| self.mesh.record_pause(pause))).await;
        self.ask_to_keep_own_writes(&view).await?;
        let Some(action) = action else { return Ok(()) };
        if self.awaits_kept_copies(&view, &action).await? {
            return Ok(());
        }
        // A session would close those of whoever has acted since the poll.
        self.roles.check_epoch(&view.transaction)?;
        tracing::info!(?situation, ?action, "correcting the roles of the servers");
        match &action {
            Action::Appoint(master) => return self.adopt(&view, master).await,
            Action::Follow(master) => self.follow(&view, master).await?,
            Action::Promote(master) => self.promote(&view, master).await?,
        }
        self.node.poll_now.notify_one();
        Ok(())
    }

    /// Finds out how the servers have restarted, if that can affect which of them is to be master.
    async fn restarts(&self, view: &View) -> Restarts {
        let driver = self.driver;
        let mut restarts = Restarts::default();
        let Transaction { topology, phase, .. } = &view.transaction;
        let agreed = topology.master().and_then(|master| view.server(master));
        let is_adrift = agreed.is_some_and(|server| !server.is_master && !server.is_linked);
        // Without fencing, the agreed state may lag behind a switchover, so a rival isn't necessarily wrong.
        let is_disputed = !view.is_fenced && view.masters().any(|node| !topology.is_master(node));
        if !(is_adrift || is_disputed) {
            return restarts;
        }
        // An upgrade can end with a switchover, so its last master is known for a while.
        let age = Duration::from_millis(self.mesh.now().0.saturating_sub(topology.seen_at.0));
        restarts.is_master_forgotten = phase.is_over() && age > AGREED_MASTER_AGE_MAX;
        let query = async |node: &PeerName| {
            let store = self.node.store_of(node);
            let dataset = async { self.node.upkeep()?.dataset(store.as_ref()).await };
            let answers = join(driver.origin(store.as_ref()), dataset);
            Some((node.clone(), self.node.clock.timeout(TIMERS.probe, answers).await?))
        };
        let answering: Vec<_> = view.servers.keys().filter(|node| view.server(node).is_some()).collect();
        let origins = join_all(answering.into_iter().map(&query)).await;
        let state = self.mesh.state();
        let deposed = state.deposed_master().filter(|_| !restarts.is_master_forgotten);
        for (node, (origin, dataset)) in origins.into_iter().flatten() {
            if origin.has_configured_role && deposed == Some(&node) {
                restarts.deposed = Some(node.clone());
            }
            let is_empty = match self.node.upkeep() {
                Some(_) => dataset.as_ref().is_some_and(|dataset| dataset.keys == 0),
                // Such a driver counts no keys.
                None => view.server(&node).is_some_and(|server| server.offset <= EMPTY_OFFSET_MAX),
            };
            if is_empty {
                restarts.empty.insert(node.clone());
            }
            let is_linked = view.server(&node).is_some_and(|server| server.is_linked);
            match dataset.as_ref().filter(|_| !is_linked) {
                Some(dataset) if dataset.unlinked_for >= dataset.uptime => {
                    restarts.unsynced.insert(node.clone());
                }
                Some(dataset) => {
                    restarts.unlinked_for.insert(node.clone(), dataset.unlinked_for);
                }
                None => {}
            }
            if let Some(earlier) = dataset.and_then(|dataset| dataset.earlier_history) {
                restarts.earlier_histories.insert(node.clone(), earlier);
            }
            restarts.has_master_restarted |= origin.has_configured_role && topology.is_master(&node);
            if origin.has_data_from_log {
                restarts.from_log.insert(node);
            }
        }
        restarts
    }

    async fn adopt(&self, before: &View, master: &PeerName) -> Result {
        let transaction = &before.transaction;
        // A successor that can't be held accepts writes as soon as a late promotion reaches it.
        let is_overruled = |agreed: &&PeerName| {
            *agreed != master && transaction.is_held(agreed) && before.server(agreed).is_some()
        };
        if let Some((agreed, fencing)) =
            transaction.topology.master().filter(is_overruled).zip(self.driver.fencing())
            && fencing.open(self.node.store_of(agreed).as_ref()).await.is_ok()
        {
            let view = self.roles.observe(self.driver, None).await?;
            require(roles::still_holds(&view, &self.memory, &Action::Appoint(master.clone())))?;
        }
        self.roles.appoint(transaction, master).await
    }

    async fn follow(&self, before: &View, master: &PeerName) -> Result {
        let (driver, transaction) = (self.driver, &before.transaction);
        let Some(dial) = self.node.dial(master) else { return Ok(()) };
        let mut session =
            OptionFuture::from(driver.fencing().map(|fencing| fencing.open(None))).await.transpose()?;
        let only = if before.is_complete { None } else { transaction.topology.master() };
        let view = self.roles.observe(driver, only).await?;
        require(roles::still_holds(&view, &self.memory, &Action::Follow(master.clone())))?;
        self.roles.confirm(transaction).await?;
        require(!divergence::has_unkept_writes(&view))?;
        let parks = session.is_some() && self.keeps_own_writes(&view, master);
        self.announce_demotion(&view, parks).await?;
        require(self.node.is_within_lease(view.at))?;
        // A start step may see the demotion before its reply arrives here.
        if view.serving().any(|node| *node == self.node.name) {
            self.roles.was_second_master.store(true, Relaxed);
        }
        let demoted = match &mut session {
            Some(session) if parks => {
                let demoted = session.follow(&parking_address()).await?;
                if demoted.as_ref().is_some_and(|demoted| demoted.writes == Some(0))
                    && self.node.is_within_lease(view.at)
                {
                    let _repeated_in_the_next_round = session.follow(&dial).await;
                }
                demoted
            }
            Some(session) => session.follow(&dial).await?,
            None => driver.follow(&dial).await?,
        };
        if let Some(mut session) = session
            && transaction.is_held(&self.node.name)
        {
            session.release().await?;
            self.roles.change_role(transaction, 0, RoleChange::Release(self.node.name.clone())).await?;
        } else if let Some(Demoted { writes }) = demoted {
            self.roles.was_second_master.store(true, Relaxed);
            self.roles.metrics.second_masters.inc();
            self.roles.metrics.second_master_writes.inc_by(writes.unwrap_or_default());
            tracing::error!(
                master = &**master,
                writes = writes.map_or_else(|| "unknown".to_owned(), |writes| writes.to_string()),
                "this node's server was a second master; it is now a replica, \
                and the rightful master lacks the writes that it accepted in that role"
            );
            self.journal(Proposal::Demoted { node: self.node.name.clone(), writes }).await;
        }
        Ok(())
    }

    async fn promote(&self, before: &View, master: &PeerName) -> Result {
        let (driver, transaction) = (self.driver, &before.transaction);
        if *master == self.node.name && roles::silent_successor(before).is_some() && self.node.saves_roles() {
            // A switchover that still holds the lock does this itself.
            let _writing = self.roles.file.lock.try_lock().map_err(|_| outdated())?;
            self.roles.file.save_parking(driver).await;
        }
        // A term of its own keeps the other sidecars from fencing this one for a while.
        self.roles.appoint(transaction, transaction.topology.master().ok_or_else(outdated)?).await?;
        let term = transaction.term() + u64::from(transaction.authority().is_some());
        let mut sessions = self.fence(before, master).await?;
        let mut view = self.roles.observe(driver, None).await?;
        // A replica that couldn't be fenced may still receive an earlier promotion, so it counts as unreachable.
        if driver.fencing().is_some() {
            for (node, server) in &mut view.servers {
                server.take_if(|server| !server.is_master && !sessions.contains_key(node));
            }
        }
        let transaction = &view.transaction;
        let action = Action::Promote(master.clone());
        require(transaction.term() == term && roles::still_holds(&view, &self.memory, &action))?;
        require(divergence::unkept(&view, &self.memory, master).is_empty())?;
        self.roles.appoint_elected(&view, master).await?;
        require(self.node.is_within_lease(view.at))?;
        self.park_held_successors(&view, master, &mut sessions).await?;
        // Only older sidecars leave any of these copies unkept.
        let mut diverged = divergence::diverged(&view, &self.memory, master);
        diverged.retain(|node| divergence::recorded_copy(&view, node).is_none());
        let Some(session) = sessions.get_mut(master) else {
            return self.promote_unfenced(master, diverged).await;
        };
        // The server's own sidecar would take repeated promotions for somebody else's orders.
        let is_replica = view.masters().all(|node| node != master);
        if is_replica {
            session.promote().await?;
            self.note_new_history(&mut **session, master).await;
        }
        require(self.node.is_within_lease(view.at))?;
        session.release().await?;
        // `Outage` misses the time in which the mesh had no leader, and the polls during this promotion. A master that is
        // recorded as held may have been released long ago.
        let pause = before.masters().next().is_none().then(|| self.memory.lasted(self.node.clock.uptime()));
        log_promotion(master, &diverged);
        self.roles.report.lock().has_ended_ring = transaction.phase.is_over() && *master == self.node.name;
        require(self.node.is_within_lease(view.at))?;
        let announced = session.announce().await;
        if transaction.is_held(master) {
            self.roles.change_role(transaction, 1, RoleChange::Release(master.clone())).await?;
        }
        OptionFuture::from(pause.map(|pause| self.mesh.record_pause(pause))).await;
        if is_replica {
            self.journal_promotion(master, diverged).await;
        }
        announced
    }

    /// Has the history that a promotion has begun recorded, even if the server fails before the next poll.
    async fn note_new_history(&self, session: &mut dyn Session, master: &PeerName) {
        let state = self.mesh.state();
        let Some(running) = state.running().filter(|running| running.topology.is_master(master)) else {
            return;
        };
        if let Ok(status) = session.status().await {
            let served =
                ServedHistory { master_moves: running.topology.master_moves, history: status.replication_id };
            self.node.sightings.lock().served = Some((running.id, served));
        }
    }

    /// Promotes a server through a driver without sessions, which can change only this node's server, if any. Electing another one
    /// instead would lose writes, so a failure is left to the operator.
    async fn promote_unfenced(&self, master: &PeerName, diverged: Vec<PeerName>) -> Result {
        let promoted = if *master == self.node.name {
            self.driver.promote().await
        } else {
            Err(DriverError::Failed("this driver can't promote another node's server".to_owned()))
        };
        if let Err(error) = &promoted {
            let mut detail =
                format!("the server of {master} was elected as master, but can't be promoted: {error}");
            if !diverged.is_empty() {
                detail += &format!(
                    ". That discards any writes that exist only on {}, with another replication history",
                    diverged.join(", ")
                );
            }
            self.roles.report.lock().failed_promotion = Some(NodeProblem {
                reason: CauseCode::PROMOTION_FAILED.to_string(),
                peer: Some(master.to_string()),
                detail,
            });
            return promoted;
        }
        log_promotion(master, &diverged);
        self.journal_promotion(master, diverged).await;
        Ok(())
    }

    async fn journal_promotion(&self, master: &PeerName, diverged: Vec<PeerName>) {
        self.journal(Proposal::Promoted { master: master.clone(), by: self.node.name.clone(), diverged })
            .await;
    }

    async fn journal(&self, correction: Proposal) {
        let _logged = self.mesh.propose(correction).await;
    }

    /// Parks the servers other than `master` that a failed switchover has left as held masters. The config file of `master` may
    /// still make it their replica, so after a restart it would sync from them, and lose the writes since its promotion.
    async fn park_held_successors(
        &self,
        view: &View,
        master: &PeerName,
        sessions: &mut Sessions<'_>,
    ) -> Result {
        for node in view.masters().filter(|node| *node != master && view.transaction.is_held(node)) {
            let parked = match sessions.get_mut(node) {
                Some(session) => {
                    self.node.clock.timeout(TIMERS.probe, session.follow(&parking_address())).await
                }
                None => None,
            };
            if !matches!(parked, Some(Ok(_))) {
                tracing::warn!(
                    node = &**node,
                    "the held successor of a failed switchover can't be demoted yet"
                );
                // An upgrade that began with older sidecars goes ahead regardless.
                require(!FormatRules::of_upgrade(&view.transaction).has(Feature::Repairs))?;
            }
            require(self.node.is_within_lease(view.at))?;
        }
        Ok(())
    }

    /// Opens a fenced session (a connection that closes any other sidecar's session) on the new master and on every other
    /// reachable server. If the driver doesn't support fencing, no sessions are opened.
    async fn fence(&self, view: &View, master: &PeerName) -> Result<Sessions<'_>> {
        let Some(fencing) = self.driver.fencing() else { return Ok(Sessions::new()) };
        let open = async |node: &PeerName| match fencing.open(self.node.store_of(node).as_ref()).await {
            Err(error) if node == master => Err(error),
            opened => Ok(opened.ok().map(|session| (node.clone(), session))),
        };
        let opened = join_all(view.servers.keys().filter(|node| view.server(node).is_some()).map(open)).await;
        let mut sessions = opened.into_iter().filter_map(Result::transpose).collect::<Result<Sessions>>()?;
        let session = sessions.get_mut(master).ok_or_else(outdated)?;
        // A paused server doesn't answer its manager, which might begin a failover between the observation and the promotion.
        // But an old master that is no longer parked may still be a writable replica, whose pause is all that keeps writes out.
        let status = session.status().await?;
        let is_parked = status.follows == Some(parking_address());
        if !status.is_master && (is_parked || view.transaction.is_held(master)) {
            session.release().await?;
        }
        Ok(sessions)
    }

    fn report(&self, view: &View, situation: &Situation, action: Option<&Action>) {
        let agreed = view.transaction.topology.master().map_or("the master", |master| &**master);
        let mut peer = None;
        let why = match situation {
            Situation::NoMaster(Some(node)) if view.server(node).is_some_and(|server| !server.is_loading) => {
                format!(
                    "the append-only files of {agreed} and {node} may each have the newest writes; segue upgrade rollback \
                     compares them"
                )
            }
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
        let mut report = self.roles.report.lock();
        report.problem = is_out.then_some(NodeProblem { reason, peer, detail });
        let is_election = matches!(situation, Situation::NoMaster(None) | Situation::Ring(None));
        report.awaited_copy = match action {
            Some(Action::Promote(elected)) => keeping::awaited_copy(view, &self.memory, elected),
            _ => None,
        };
        report.unkept_writes = keeping::unkept_writes(view);
        if !is_election && *situation != Situation::Unclear {
            report.failed_promotion = None;
        }
        report.is_urgent = matches!(situation, Situation::Ring(_));
        report.has_ended_ring &= view.transaction.phase.is_over() && self.memory.is_in_aftercare(view.at);
    }
}

fn log_promotion(master: &PeerName, diverged: &[PeerName]) {
    tracing::warn!(master = &**master, "this sidecar has made a server the master");
    for node in diverged {
        tracing::error!(
            node = &**node,
            master = &**master,
            "a server has another replication history than the new master, so any writes that only it has are lost when it syncs"
        );
    }
}
