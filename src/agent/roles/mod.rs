//! The servers' roles.
//!
//! | module | job |
//! |---|---|
//! | `view` | observes the servers and their managers |
//! | `reconcile` | corrects the roles |
//! | `keeping` | has data kept in files before a correction would destroy it |
//! | `role_file` | saves this server's role in its config files |
//! | `switchover_record` | saves the successor of an unfenced switchover |
//! | `master_moved` | runs the hook of that name after a promotion |

pub(crate) mod keeping;
pub(crate) mod master_moved;
mod reconcile;
mod role_file;
mod switchover_record;
mod view;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::Mutex;
use segue_api::upgrade::NodeProblem;
use segue_core::PeerName;
use segue_store::{
    control::Store,
    driver::{DriverError, StoreStatus},
};
use segue_upgrade::{
    compat::wire::observation,
    roles::{Manager, Memory, View, outage::Outage},
    state::{Entry, EntryResponse, State, authority::RoleChange, proposal::Proposal},
    transaction::Transaction,
};
use tokio::sync::watch;

use reconcile::RoleLoop;
pub use role_file::RETRY_PERIOD;
use role_file::RoleFile;
use switchover_record::SwitchoverRecord;
use view::announced;

use crate::{mesh::Mesh, metrics::Metrics, node::Node};

type Result<T = ()> = std::result::Result<T, DriverError>;
/// The status of each queried server, or `None` if it is unreachable.
type Statuses = BTreeMap<PeerName, Option<StoreStatus>>;

/// The findings of the role reconciliation task, which are included in this node's status report.
#[derive(Default)]
pub struct RoleReport {
    pub problem: Option<NodeProblem>,
    /// Set while no server accepts writes because the driver can't promote the elected one.
    pub failed_promotion: Option<NodeProblem>,
    /// Set while an election waits until another server's data is kept.
    pub awaited_copy: Option<NodeProblem>,
    /// Set while this node's server stays parked, because the writes that it accepted as a second master can't be kept.
    pub unkept_writes: Option<NodeProblem>,
    /// Set while the servers replicate in a cycle. Reports are then published every second, which older sidecars need in order to
    /// detect the cycle.
    pub is_urgent: bool,
    pub has_ended_ring: bool,
}

/// Decides on the servers' roles, and saves this server's role in its files.
pub(crate) struct Roles {
    node: Arc<Node>,
    mesh: Arc<Mesh>,
    metrics: Metrics,
    /// The result of the latest poll of this node's server and its master.
    polls: watch::Sender<Option<View>>,
    pub report: Mutex<RoleReport>,
    pub file: RoleFile,
    pub switchovers: SwitchoverRecord,
    /// Held during each attempt to move the master role from this node's server.
    pub switching_over: tokio::sync::Mutex<()>,
    /// Set if, since the start hook ran, this node's server was found acting as a second master and had to be demoted.
    pub was_second_master: AtomicBool,
}

impl Roles {
    pub fn new(node: &Arc<Node>, mesh: &Arc<Mesh>, metrics: Metrics) -> Self {
        Self {
            node: node.clone(),
            mesh: mesh.clone(),
            metrics,
            polls: watch::Sender::new(None),
            report: Mutex::default(),
            file: RoleFile::new(node, mesh),
            switchovers: SwitchoverRecord::open(&node.config().state.dir),
            switching_over: tokio::sync::Mutex::default(),
            was_second_master: AtomicBool::new(false),
        }
    }

    pub async fn run(&self) {
        let Self { node, mesh, .. } = self;
        let Some(driver) = node.driver.as_deref() else { return };
        let mut rounds = RoleLoop {
            roles: self,
            node,
            mesh,
            driver,
            memory: Memory::default(),
            outage: Outage::default(),
        };
        let mut polls = self.polls.subscribe();
        while polls.changed().await.is_ok() {
            let polled = polls.borrow_and_update().clone();
            if let Some(view) = polled
                && mesh.is_current()
                && let Err(error) = rounds.round(view).await
                && let Some(unsaid) = node.log_allowed("roles")
            {
                tracing::warn!(%error, unsaid, "the roles of the servers can't be corrected yet");
            }
        }
    }

    /// Starts a round with the result of a poll. `state` and the uptime `at` are from before its queries.
    pub fn note_poll(&self, driver: &dyn Store, state: &State, at: Duration, servers: Statuses) {
        if let Some(Some(own)) = servers.get(&self.node.name) {
            self.switchovers.observe(own);
        }
        self.polls.send_replace(self.view(state, at, (servers, announced(driver)), false));
    }

    /// Returns whether this sidecar may be blocking its server's writes. The switchover measures that pause itself.
    pub fn is_switching_over(&self) -> bool {
        self.switching_over.try_lock().is_err()
    }

    /// Proposes a role change to the mesh. The term, a counter of role decisions, must have advanced by exactly `terms` since the
    /// transaction snapshot `seen` was taken, or the change is rejected.
    pub(crate) async fn change_role(&self, seen: &Transaction, terms: u64, change: RoleChange) -> Result {
        let at = self.mesh.now();
        let transaction = seen.id;
        let term = seen.term() + terms;
        require(
            self.mesh.propose(Entry::Role { at, transaction, term, change }).await == Ok(EntryResponse::Done),
        )
    }

    /// Records `master` as the master in the agreed state. Fails if the roles have changed since the transaction snapshot `seen`
    /// was taken.
    async fn appoint(&self, seen: &Transaction, master: &PeerName) -> Result {
        if seen.authority().is_some() {
            return self.change_role(seen, 0, RoleChange::Appoint(master.clone())).await;
        } else if seen.topology.is_master(master) || seen.phase.is_over() {
            return self.confirm(seen).await;
        }
        let state = self.mesh.state();
        let running = state.running().filter(|running| running.role_epoch() == seen.role_epoch());
        let mut topology = running.ok_or_else(outdated)?.topology.clone();
        topology.set_master(master);
        topology.seen_at = self.mesh.now();
        self.mesh.propose(observation(&state, topology)).await.map_err(|_| outdated())?;
        require(self.mesh.state().running().is_some_and(|now| now.topology.is_master(master)))
    }

    /// Like [`Self::appoint`], for a server that is about to be promoted. The failover manager is informed only afterwards, and if
    /// that fails, the next election must not take the manager's master for the later one.
    async fn appoint_elected(&self, view: &View, master: &PeerName) -> Result {
        let seen = &view.transaction;
        let is_superseded = |manager: &&Manager| manager.master.as_ref().is_some_and(|named| named != master);
        let Some(manager) =
            view.manager.as_ref().filter(is_superseded).filter(|_| seen.authority().is_some())
        else {
            return self.appoint(seen, master).await;
        };
        let supersede = Proposal::Supersede {
            transaction: seen.id,
            term: seen.term(),
            master: master.clone(),
            manager_epoch: manager.epoch,
        };
        require(self.mesh.propose(supersede).await == Ok(EntryResponse::Done))
    }

    /// Confirms with a majority of the sidecars that no role decision has been made since the transaction snapshot `seen` was
    /// taken.
    async fn confirm(&self, seen: &Transaction) -> Result {
        self.mesh.propose(Entry::Tick { at: self.mesh.now() }).await.map_err(|_| outdated())?;
        self.check_epoch(seen)
    }

    fn check_epoch(&self, seen: &Transaction) -> Result {
        require(
            self.mesh.state().transaction.as_ref().map(Transaction::role_epoch) == Some(seen.role_epoch()),
        )
    }
}

fn outdated() -> DriverError {
    DriverError::NotYet("the situation has changed, or the sidecars did not confirm it in time".to_owned())
}

fn require(holds: bool) -> Result {
    if holds { Ok(()) } else { Err(outdated()) }
}
