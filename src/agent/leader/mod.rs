//! The leader's loop. It builds a topology from the nodes' reports and proposes it, along with the clock ticks that advance the
//! upgrade.

mod outages;
pub mod shards;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use segue_core::PeerName;
use segue_store::driver::Shard;
use segue_upgrade::{
    compat::{Feature, FormatRules, wire::observation},
    plan::Event,
    state::{Entry, State},
    steps::{Step, Timestamp},
    topology::{NodeView, Role, Topology},
    transaction::Transaction,
};

use outages::Outages;

use crate::{
    PERIOD,
    mesh::{
        Mesh,
        report::{NodeReport, REPORT_AGE_MAX, ReceivedReport, StoreReport},
    },
    node::Node,
};

/// Minimum interval between log entries that only update replication offsets. They are throttled because every sidecar stores
/// them.
const OFFSETS_PERIOD: Duration = Duration::from_secs(5);
/// Maximum interval between log entries. A restarted sidecar relies on their timestamps to work out how long the upgrade has been
/// waiting.
const TIME_PERIOD: Duration = Duration::from_secs(60);

pub(crate) async fn run(node: &Node, mesh: &Mesh) {
    let mut observer = Observer::default();
    let mut running_since = None;
    let mut moved = None;
    loop {
        await_round(node, mesh).await;
        let state = mesh.state();
        let monitored = if mesh.leads() { state.running() } else { None };
        let Some(running) = monitored else {
            (observer, running_since, moved) = Default::default();
            continue;
        };
        // Only a sidecar with a driver decides on the roles, and older sidecars do so only while they lead.
        if node.driver.is_none() && running.authority().is_none() && !running.topology.has_shards() {
            mesh.yield_leadership().await;
        }
        mesh.report_clock().await;
        let now = node.clock.now();
        let moves = running.topology.master_moves;
        moved.take_if(|(known, _)| *known != moves);
        // The other nodes report every second only once they know of the transaction, and in a large cluster only to the leader.
        let has_led_long = now - *running_since.get_or_insert(now) > REPORT_AGE_MAX;
        let has_run_long = mesh.now() > running.started_at.after(REPORT_AGE_MAX);
        let is_known = has_led_long || has_run_long && !running.topology.is_large();
        // A new leader must not revive a node with a report from before that node went silent.
        let was_reachable =
            |node: &PeerName| running.topology.members.get(node).is_none_or(|member| member.reachable);
        let reports =
            if is_known { mesh.reports(|_| REPORT_AGE_MAX) } else { mesh.lenient_reports(was_reachable) };
        let round = Round {
            reports: &reports,
            shards: &node.shards.get(),
            is_settled: now - moved.get_or_insert((moves, now)).1 > REPORT_AGE_MAX,
            lag_bytes_max: node.lag_bytes_max(),
            at: mesh.now(),
        };
        // An entry that is not agreed on is proposed again in the next round.
        if let Some(entry) = observer.observe(&round, &state, now) {
            let _ = mesh.propose(entry).await;
        }
        if would_tick(&mesh.state(), mesh.now()) {
            let _ = mesh.propose(Entry::Tick { at: mesh.now() }).await;
        }
    }
}

/// Waits for [`PERIOD`], or until another node reaches its first gate, which needs a current topology. A large cluster always
/// waits, because a round takes time for every node.
async fn await_round(node: &Node, mesh: &Mesh) {
    let gate = |state: &State| {
        let running = state.running().filter(|running| !running.topology.is_large())?;
        Some(running.unfinished().find(|action| action.step == Step::GateBefore)?.id)
    };
    if !mesh.leads() {
        return node.clock.sleep(PERIOD).await;
    }
    let mut states = mesh.states();
    let known = gate(&states.borrow());
    let next_gate = async {
        let has_stopped =
            states.wait_for(|state| gate(state).is_some_and(|id| Some(id) != known)).await.is_err();
        if has_stopped {
            std::future::pending::<()>().await;
        }
    };
    node.clock.timeout(PERIOD, next_gate).await;
}

/// The inputs from which the leader builds one topology, chiefly the nodes' latest status reports.
pub struct Round<'a> {
    pub reports: &'a [ReceivedReport],
    /// The shards, as reported by the leader's own server.
    pub shards: &'a [Shard],
    /// Whether the last master change is old enough that every fresh status report was made after it. Taking roles from an
    /// earlier report would undo that change.
    pub is_settled: bool,
    pub lag_bytes_max: u64,
    /// The current time on the upgrade's clock.
    pub at: Timestamp,
}

/// State that the leader keeps between topology updates: the time of its last proposal, and any master outages.
#[derive(Default)]
pub struct Observer {
    proposed_at: Option<Instant>,
    outages: Outages,
}

impl Observer {
    /// Returns the duration of the longest master outage that has ended since the last call. `age` is the time since the masters
    /// were last known to be serving. The agent doesn't call this, because each sidecar measures outages more precisely from its
    /// own polls.
    #[doc(hidden)]
    pub fn ended_outage(
        &mut self,
        reports: &[ReceivedReport],
        running: &Transaction,
        age: Duration,
        now: Instant,
    ) -> Option<Duration> {
        // The sidecar that moves the role measures that pause itself.
        if running.is_moving_master() {
            return None;
        }
        self.outages.ended(reports, &running.topology, age, now)
    }

    /// Builds the current topology and returns an entry to propose, if one is due. Relevant changes are proposed immediately, and
    /// offset-only updates every few seconds.
    pub fn observe(&mut self, round: &Round<'_>, state: &State, now: Instant) -> Option<Entry> {
        let running = state.running()?;
        let reports = round.reports;
        let mut topology = topology(reports, state, round.lag_bytes_max, round.at);
        shards::place(&mut topology, round.shards, Some(&running.topology));
        if FormatRules::of_mesh(state).has(Feature::ManagerHosts) {
            mark_manager_hosts(&mut topology, reports, Some(&running.topology));
        }
        shards::adopt_roles(&mut topology, reports, &running.topology, round.is_settled);

        if FormatRules::of_mesh(state).has(Feature::OmittedOffsets) {
            topology.level_offsets();
        }
        let is_due = |period| self.proposed_at.is_none_or(|at| now.duration_since(at) >= period);
        let has_news = differ(&topology, &running.topology)
            || is_due(OFFSETS_PERIOD) && topology.members != running.topology.members;
        (has_news || is_due(TIME_PERIOD)).then(|| {
            self.proposed_at = Some(now);
            observation(state, topology)
        })
    }
}

/// Returns whether a clock tick at `now` would change the running transaction.
#[must_use]
pub fn would_tick(state: &State, now: Timestamp) -> bool {
    let Some(running) = state.running() else { return false };
    let mut ticked = running.clone();
    ticked.handle(Event::Tick, now);
    ticked != *running
}

/// Builds the topology of all nodes that run a server, using their latest reports.
pub fn topology(reports: &[ReceivedReport], state: &State, lag_bytes_max: u64, now: Timestamp) -> Topology {
    let running = state.running();
    let stores: BTreeMap<&PeerName, (&StoreReport, bool)> = reports
        .iter()
        .filter_map(|received| Some((&received.node, (received.report.store.as_ref()?, received.is_fresh))))
        .collect();
    let registered = state.nodes.values().filter(|node| node.store.is_some()).map(|node| &node.node);
    let names: BTreeSet<&PeerName> = match running {
        Some(running) => running.topology.members.keys().collect(),
        None => registered.chain(stores.keys().copied()).collect(),
    };
    let agreed_master = running.and_then(|running| running.topology.master());
    let master = agreed_master.and_then(|master| stores.get(master)).filter(|(_, is_fresh)| *is_fresh);
    let view = |(position, name): (usize, &PeerName)| {
        let before = running.and_then(|running| running.topology.members.get(name));
        let store = stores.get(name);
        let fresh = store.filter(|(store, is_fresh)| {
            *is_fresh && store.error.is_none() && !has_returned_unregistered(state, name, store)
        });
        let is_master = match (agreed_master, fresh) {
            (Some(agreed), _) => name == agreed,
            (None, Some((store, _))) => store.is_master,
            (None, None) => state.nodes.get(name).is_some_and(|node| node.master == Some(true)),
        };
        let number = store.and_then(|(store, _)| store.number).or(before.map(|before| before.number));
        let is_comparable = |store: &StoreReport| {
            master.is_none_or(|(master, _)| master.position().shares_history(&store.position()))
        };
        let view = NodeView {
            number: number.unwrap_or(u32::try_from(position).unwrap_or(u32::MAX)),
            role: if is_master { Role::Master } else { Role::Secondary },
            reachable: fresh.is_some(),
            in_sync: match fresh {
                Some((store, _)) if store.link_up || store.is_master => store.is_in_sync(lag_bytes_max),
                // While the master is down, a replica is as much in sync as it was before.
                Some((store, _)) => {
                    master.is_none() && !store.loading && before.is_some_and(|before| before.in_sync)
                }
                None => before.is_some_and(|before| before.in_sync),
            },
            // The highest offset is elected, so that a reserve becomes master only if there is no other replica.
            offset: fresh
                .filter(|(store, _)| is_comparable(store) && !store.is_reserve)
                .map_or(0, |(store, _)| store.position().rank()),
            shard: before.and_then(|before| before.shard),
            hosts_manager: false,
        };
        (name.clone(), view)
    };
    let members = names.into_iter().enumerate().map(view).collect();
    let mut topology = Topology { members, seen_at: now, ..Topology::default() };
    if let Some(running) = running {
        // The last report of a node that is down still counts.
        let losses = |count: fn(&NodeReport) -> u64| {
            let counts = reports
                .iter()
                .filter(|received| received.report.transaction == running.id && count(&received.report) > 0);
            counts.map(|received| (received.node.clone(), count(&received.report))).collect()
        };
        topology.losses = losses(|report| report.losses);
        // Sidecars of earlier levels don't know this field, and must come to the same state.
        if FormatRules::of_mesh(state).has(Feature::RollbackOnlyLosses) {
            topology.rollback_only = losses(|report| report.rollback_only);
        }
        topology.merge_losses(&running.topology);
        topology.master_moves = running.topology.master_moves;
    }
    topology
}

/// Returns whether a silent node is back with another release, which it has yet to register. If it counted as reachable, the plan
/// would take that as a confirmation of the release that it had before.
fn has_returned_unregistered(state: &State, node: &PeerName, store: &StoreReport) -> bool {
    let was_silent = |running: &Transaction| !running.topology.answers(node) && !running.is_changing(node);
    state.running().is_some_and(was_silent)
        && store.release.is_some()
        && state.nodes.get(node).is_some_and(|registered| registered.release != store.release)
}

/// Marks the nodes that host a manager process, such as a Sentinel. Nodes that were marked in `before` stay marked, because a
/// manager process is unresponsive while it is being upgraded.
pub fn mark_manager_hosts(topology: &mut Topology, reports: &[ReceivedReport], before: Option<&Topology>) {
    let hosts = reports
        .iter()
        .filter(|received| received.report.store.as_ref().is_some_and(|store| store.hosts_manager));
    let hosts: BTreeSet<_> = hosts.map(|received| &received.node).collect();
    for (name, member) in &mut topology.members {
        member.hosts_manager =
            hosts.contains(name) || before.is_some_and(|earlier| earlier.hosts_manager(name));
    }
}

/// Returns whether two topologies differ in a way that affects the plan. Offsets are ignored because they change constantly.
pub fn differ(a: &Topology, b: &Topology) -> bool {
    let level =
        |(name, member): (&PeerName, &NodeView)| (name.clone(), NodeView { offset: 0, ..member.clone() });
    let are_alike = a.members.iter().map(level).eq(b.members.iter().map(level));
    !are_alike || (&a.losses, &a.rollback_only) != (&b.losses, &b.rollback_only)
}

#[cfg(test)]
mod tests {
    use segue_consensus::StateMachine;
    use segue_upgrade::{
        state::{Entry, EntryResponse, NodeRecord},
        strategy::UpgradeStrategy,
    };

    use super::*;

    const LAG_BYTES_MAX: u64 = 100;

    fn report(node: &str, is_master: bool) -> ReceivedReport {
        let store = StoreReport {
            address: format!("{node}:6379"),
            is_master,
            link_up: !is_master,
            offset: 1000,
            replication_id: "h".to_owned(),
            ..StoreReport::default()
        };
        let report = NodeReport { store: Some(store), transaction: 1, ..NodeReport::default() };
        ReceivedReport { node: node.into(), report, age: Duration::ZERO, is_fresh: true }
    }

    /// Returns reports for a master n1 and its replica n2.
    fn all() -> [ReceivedReport; 2] {
        [report("n1", true), report("n2", false)]
    }

    fn changed(change: impl FnOnce(&mut ReceivedReport, &mut ReceivedReport)) -> [ReceivedReport; 2] {
        let [mut n1, mut n2] = all();
        change(&mut n1, &mut n2);
        [n1, n2]
    }

    fn store(received: &mut ReceivedReport) -> &mut StoreReport {
        received.report.store.as_mut().unwrap()
    }

    fn observe(reports: &[ReceivedReport], state: &State) -> Topology {
        topology(reports, state, LAG_BYTES_MAX, Timestamp(0))
    }

    fn running() -> State {
        let mut state = State::default();
        let started = state.apply(Entry::Start {
            at: Timestamp(0),
            who: "operator".to_owned(),
            from: "redis-6.0".parse().unwrap(),
            to: "redis-8.0".parse().unwrap(),
            strategy: UpgradeStrategy::default(),
            topology: observe(&all(), &State::default()),
        });
        assert_eq!(started, EntryResponse::Done);
        state
    }

    #[test]
    fn a_secondary_that_lags_or_does_not_answer_is_not_in_sync() {
        let n2 = |reports: &[ReceivedReport]| {
            let member = observe(reports, &State::default()).members["n2"].clone();
            (member.reachable, member.in_sync)
        };
        assert_eq!(n2(&all()), (true, true));
        assert_eq!(n2(&changed(|_, n2| store(n2).behind_bytes = Some(LAG_BYTES_MAX + 1))), (true, false));
        assert_eq!(n2(&changed(|_, n2| store(n2).link_up = false)), (true, false));
        assert_eq!(n2(&changed(|_, n2| store(n2).error = Some("refused".to_owned()))), (false, false));
        assert_eq!(n2(&changed(|_, n2| n2.is_fresh = false)), (false, false));
    }

    #[test]
    fn a_node_that_returns_with_another_release_is_silent_until_it_has_registered_that() {
        let register = |release: &str| {
            Entry::Register(NodeRecord {
                node: "n2".into(),
                store: Some("n2:6379".to_owned()),
                release: Some(release.to_owned()),
                master: Some(false),
                in_sync: true,
                number: None,
                sidecar: segue_upgrade::compat::own_version(),
            })
        };
        let mut state = running();
        state.apply(register("redis-6.0.16"));
        let topology = observe(&changed(|_, n2| n2.is_fresh = false), &state);
        state.apply(Entry::Seen { at: Timestamp(0), topology });

        let rebuilt = changed(|_, n2| store(n2).release = Some("redis-7.0.15".to_owned()));
        assert!(!observe(&rebuilt, &state).members["n2"].reachable);
        state.apply(register("redis-7.0.15"));
        assert!(observe(&rebuilt, &state).members["n2"].reachable);
    }

    #[test]
    fn an_outage_is_reported_once_when_a_master_serves_again() {
        let (state, mut observer, began) = (running(), Observer::default(), Instant::now());
        let mut round = |reports: &[ReceivedReport], seconds| {
            let now = began + Duration::from_secs(seconds);
            observer.ended_outage(reports, state.running().unwrap(), Duration::ZERO, now)
        };
        assert_eq!(round(&all(), 0), None);
        assert_eq!(round(&changed(|n1, _| store(n1).error = Some("refused".to_owned())), 1), None);
        assert_eq!(round(&all(), 4), Some(Duration::from_secs(4)));
        assert_eq!(round(&all(), 5), None);
    }

    #[test]
    fn a_secondary_stays_in_sync_while_its_master_is_down() {
        let state = running();
        let n2 = |reports: &[ReceivedReport]| observe(reports, &state).members["n2"].in_sync;
        let unlinked = |n2: &mut ReceivedReport| store(n2).link_up = false;
        assert!(!n2(&changed(|_, n2| unlinked(n2))));
        let both = changed(|n1, n2| {
            n1.is_fresh = false;
            unlinked(n2);
        });
        assert!(n2(&both));
        // Offsets of another replication ID can't be compared.
        let other_id = changed(|_, n2| store(n2).replication_id = "other".to_owned());
        assert_eq!(observe(&other_id, &state).members["n2"].offset, 0);
        let reserve = changed(|_, n2| store(n2).is_reserve = true);
        assert_eq!(observe(&reserve, &state).members["n2"].offset, 0);
    }

    #[test]
    fn agreed_losses_never_decrease() {
        let mut state = running();
        let lost = changed(|n1, n2| (n1.report.losses, n2.report.losses) = (2, 3));
        let observed = observe(&lost, &state);
        assert_eq!(observed.losses_total(), 5);
        assert!(differ(&observed, &observe(&all(), &state)));
        assert_eq!(state.apply(Entry::Seen { at: Timestamp(0), topology: observed }), EntryResponse::Done);
        assert_eq!(observe(&all(), &state).losses_total(), 5);
        let earlier = changed(|n1, _| (n1.report.transaction, n1.report.losses) = (0, 70));
        assert_eq!(observe(&earlier, &state).losses_total(), 5);
        // Each node is counted by itself, so a lower count of one hides no losses of another.
        let fewer = changed(|n1, n2| (n1.report.losses, n2.report.losses) = (0, 4));
        assert_eq!(observe(&fewer, &state).losses_total(), 6);
    }

    #[test]
    fn losses_that_only_a_rollback_causes_are_agreed_on_once_all_sidecars_know_them() {
        let mut state = running();
        let sent = changed(|_, n2| (n2.report.losses, n2.report.rollback_only) = (3, 1));
        let forward =
            |state: &State| observe(&sent, state).forward_losses().map(|(_, count)| count).sum::<u64>();
        assert_eq!(forward(&state), 3);
        state.format = FormatRules::first_with(Feature::RollbackOnlyLosses).level();
        assert_eq!(forward(&state), 2);
        let observed = observe(&sent, &state);
        assert!(differ(&observed, &Topology { rollback_only: BTreeMap::new(), ..observed.clone() }));
        let entry = observation(&state, observed);
        assert_eq!(state.apply(entry), EntryResponse::Done);
        assert_eq!(state.running().unwrap().topology.rollback_only, BTreeMap::from([("n2".into(), 1)]));
    }

    #[test]
    fn the_host_of_a_manager_is_marked_by_its_own_report_and_stays_marked() {
        let (mut heard, mut next) = (Topology::of_nodes(3), Topology::of_nodes(3));
        mark_manager_hosts(&mut heard, &changed(|_, n2| store(n2).hosts_manager = true), None);
        assert_eq!(heard, Topology::of_nodes(3).with_managers_on(&["n2"]));
        mark_manager_hosts(&mut next, &changed(|n1, _| store(n1).hosts_manager = true), Some(&heard));
        assert_eq!(next, Topology::of_nodes(3).with_managers_on(&["n1", "n2"]));
    }

    #[test]
    fn offsets_are_not_relevant() {
        let further = changed(|n1, n2| (store(n1).offset, store(n2).offset) = (2000, 1900));
        let state = State::default();
        assert!(!differ(&observe(&all(), &state), &observe(&further, &state)));
    }
}
