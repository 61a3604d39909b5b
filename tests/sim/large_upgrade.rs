//! Simulates upgrades and rollbacks of up to 1,000 nodes, without faults and under steady writes. The planner, the agreed state and
//! the leader's rounds use production code. Only counts are asserted, while CPU times are just printed. See `docs/mesh.md`
//! for the figures.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};
use segue_agent::{
    leader::{Observer, Round, would_tick},
    mesh::report::{NodeReport, ReceivedReport, StoreReport},
};
use segue_consensus::{ConsensusStatus, StateMachine};
use segue_core::PeerName;
use segue_store::driver::Shard;
use segue_upgrade::{
    compat::{FormatRules, own_version, wire},
    plan::Command,
    rollback::{closing::Closing, outages::ServerReport, queries::RepairQueries},
    state::{Entry, EntryResponse, NodeRecord, State, proposal::Proposal},
    status,
    steps::{Action, Generation, Outcome, Step, Timestamp},
    strategy::UpgradeStrategy,
    topology::{NodeView, Role, Topology},
};
use serde::Serialize;

const BATCH: usize = 8;
const STEP_MS: u64 = 250;
const ROUND_MS: u64 = 1000;
/// Number of rounds between measurements of the state.
const SAMPLE_ROUNDS: u64 = 32;
const START_MS: u64 = 1_800_000_000_000;
/// Maximum factor by which a per-node count may exceed that of the next smaller cluster. Some growth is expected, for example
/// because numbers get more digits.
const GROWTH_MAX: f64 = 1.15;
// The limits in docs/mesh.md, and that of the commands for an answer.
const ENTRY_BYTES_MAX: u64 = 256 << 10;
const STATE_BYTES_MAX: u64 = 1_500_000;
const ANSWER_BYTES_MAX: u64 = 16 << 20;

#[test]
fn one_master() {
    compare(false, &[10, 64, 300]);
}

#[test]
fn shards() {
    compare(true, &[10, 64, 300]);
}

#[test]
#[ignore = "too long for every change"]
fn one_master_with_a_thousand_nodes() {
    compare(false, &[10, 64, 300, 1000]);
}

#[test]
#[ignore = "too long for every change"]
fn shards_with_a_thousand_nodes() {
    compare(true, &[10, 64, 300, 1000]);
}

/// Prints the costs for clusters of the given sizes, and checks that they grow at most linearly with the node count.
fn compare(has_shards: bool, sizes: &[u32]) {
    let (upgrades, rollbacks): (Vec<_>, Vec<_>) =
        sizes.iter().map(|nodes| measure(*nodes, has_shards)).unzip();
    // How much the leader observes of a rollback depends on how its rounds fall among the switchovers, so the upgrade is its bound.
    for (upgrade, rollback) in upgrades.iter().zip(&rollbacks).filter(|_| has_shards) {
        assert!(rollback.observed_bytes <= upgrade.observed_bytes);
    }
    for (way, costs) in [("upgrade", upgrades), ("rollback", rollbacks)] {
        let kind = if has_shards { "shards" } else { "one master" };
        let rows: Vec<_> = sizes.iter().zip(&costs).map(|(nodes, cost)| cost.row(*nodes)).collect();
        println!("\n{kind}, {way}:\n\n{HEADER}\n{}", rows.join("\n"));
        for (sizes, costs) in sizes.windows(2).zip(costs.windows(2)) {
            let allowed = GROWTH_MAX * f64::from(sizes[1]) / f64::from(sizes[0]);
            for ((what, small), (_, large)) in costs[0].counts().into_iter().zip(costs[1].counts()) {
                let is_bounded = has_shards && (way, what) == ("rollback", OBSERVATIONS);
                assert!(
                    is_bounded || large as f64 <= small as f64 * allowed,
                    "{way}, {what}: {small} and {large} for {sizes:?} nodes"
                );
            }
        }
    }
}

/// Returns the costs of a finalized upgrade, and of a rollback that starts after the last node is upgraded.
fn measure(nodes: u32, has_shards: bool) -> (Cost, Cost) {
    let mut cluster = Cluster::start(nodes, has_shards);
    cluster.run_until("upgraded", Generation::New);
    let mut back = Cluster { cost: Cost::default(), ..cluster.clone() };
    cluster.command(Command::Finalize);
    cluster.run_until("done", Generation::New);
    assert!(cluster.nodes.values().all(|node| node.finalized));
    back.command(Command::Rollback { accept_losses: false });
    back.run_until("rolled-back", Generation::Old);
    (cluster.cost, back.cost)
}

#[derive(Clone, Default)]
struct Cost {
    time_ms: u64,
    rounds: u64,
    entries: u64,
    /// Size of all entries but the leader's observations.
    entry_bytes: u64,
    observed_bytes: u64,
    largest_entry_bytes: u64,
    state_bytes: u64,
    in_rounds: Duration,
    in_entries: Duration,
    longest_status: Duration,
}

const OBSERVATIONS: &str = "bytes of observations";

const HEADER: &str = "\
| nodes | rounds | entries | steps, kB | observed, kB | state, kB | round, ms | entry, ms | status, ms | leader, s |
|--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|";

impl Cost {
    /// Returns the counts that must grow at most linearly with the node count.
    fn counts(&self) -> [(&'static str, u64); 7] {
        [
            ("simulated time", self.time_ms),
            ("rounds", self.rounds),
            ("entries", self.entries),
            ("bytes of entries", self.entry_bytes),
            (OBSERVATIONS, self.observed_bytes),
            ("bytes of the largest entry", self.largest_entry_bytes),
            ("bytes of the state", self.state_bytes),
        ]
    }

    fn row(&self, nodes: u32) -> String {
        let ms = |time: Duration, count: u64| time.as_secs_f64() * 1000.0 / count as f64;
        format!(
            "| {nodes} | {} | {} | {} | {} | {} | {:.2} | {:.2} | {:.0} | {:.2} |",
            self.rounds,
            self.entries,
            self.entry_bytes / 1000,
            self.observed_bytes / 1000,
            self.state_bytes / 1000,
            ms(self.in_rounds, self.rounds),
            ms(self.in_entries, self.entries),
            ms(self.longest_status, 1),
            (self.in_rounds + self.in_entries).as_secs_f64(),
        )
    }
}

#[derive(Clone)]
struct Node {
    installed: Generation,
    running: bool,
    is_master: bool,
    shard: Option<u32>,
    finalized: bool,
}

#[derive(Clone)]
struct Cluster {
    nodes: BTreeMap<PeerName, Node>,
    state: State,
    now: Timestamp,
    steps_done: u64,
    cost: Cost,
}

impl Cluster {
    /// Starts an upgrade. Each shard has three nodes, or four where the count doesn't divide evenly.
    fn start(count: u32, has_shards: bool) -> Self {
        let masters = if has_shards { count / 3 } else { 1 };
        let node = |number: u32| {
            let node = Node {
                installed: Generation::Old,
                running: true,
                is_master: number < masters,
                shard: has_shards.then_some(number % masters + 1),
                finalized: false,
            };
            (format!("store-{:04}", number + 1).into(), node)
        };
        let nodes: BTreeMap<PeerName, _> = (0..count).map(node).collect();
        let view = |(number, (name, node)): (u32, (&PeerName, &Node))| {
            let role = if node.is_master { Role::Master } else { Role::Secondary };
            (
                name.clone(),
                NodeView {
                    number,
                    role,
                    reachable: true,
                    in_sync: true,
                    offset: 0,
                    shard: node.shard,
                    hosts_manager: false,
                },
            )
        };
        let topology = Topology {
            members: (0..).zip(&nodes).map(view).collect(),
            seen_at: Timestamp(START_MS),
            ..Topology::default()
        };
        let mut cluster = Self {
            nodes,
            state: State::default(),
            now: Timestamp(START_MS),
            steps_done: 0,
            cost: Cost::default(),
        };
        cluster.state.format = FormatRules::NEWEST.level();
        topology.members.keys().for_each(|name| cluster.register(name));
        cluster.agree(Entry::Start {
            at: cluster.now,
            who: "operator".to_owned(),
            from: "redis-6.0".parse().unwrap(),
            to: "redis-8.0".parse().unwrap(),
            strategy: UpgradeStrategy { batch: BATCH, ..UpgradeStrategy::default() },
            topology,
        });
        assert!(bytes(&status::plan(cluster.state.running().unwrap(), &cluster.state)) <= ANSWER_BYTES_MAX);
        cluster
    }

    /// Runs steps until the upgrade reaches `phase`, at which point all nodes must be on `generation`.
    fn run_until(&mut self, phase: &str, generation: Generation) {
        let (mut observer, began) = (Observer::default(), Instant::now());
        let steps = self.check_status();
        while let Some(running) = self.state.running().filter(|running| running.phase.label() != phase) {
            assert_eq!(running.paused, None);
            assert!(self.cost.rounds <= steps, "the upgrade does not end");
            let actions: Vec<_> = running.unfinished().cloned().collect();
            actions.iter().for_each(|action| self.agree(Entry::Claim { at: self.now, id: action.id }));
            self.now.0 += STEP_MS;
            self.cost.time_ms += STEP_MS;
            if self.cost.time_ms.is_multiple_of(ROUND_MS) {
                self.lead(&mut observer, began + Duration::from_millis(self.cost.time_ms));
            }
            actions.iter().for_each(|action| self.perform(action));
            self.confirm_checks();
            assert!(self.steps_done <= steps, "there are more steps than the status has announced");
            assert!(self.nodes.values().filter(|node| !node.running).count() <= BATCH);
        }
        // The agreed topology may still have a node as down, for which a forecast would wait.
        if self.state.running().is_some() {
            self.lead(&mut observer, began + Duration::from_millis(self.cost.time_ms));
        }
        assert_eq!(self.check_status(), steps);
        assert_eq!(self.state.transaction.as_ref().unwrap().phase.label(), phase);
        assert!(self.nodes.values().all(|node| node.running && node.installed == generation));
        self.check_size();
    }

    /// Answers the request that precedes the end of a rollback.
    fn confirm_checks(&mut self) {
        let closing = self.state.running().and_then(|running| running.repairs()?.closing.clone());
        let Some(Closing { began_at_ms, awaited, .. }) = closing else { return };
        for node in awaited {
            let report = ServerReport::Checked { closing_at_ms: began_at_ms, has_watched: true };
            let proposal = Proposal::Server { transaction: 1, node, report };
            self.agree(wire::encode(proposal, FormatRules::NEWEST, self.now).unwrap());
        }
    }

    fn perform(&mut self, action: &Action) {
        let node = self.nodes.get_mut(&action.node).unwrap();
        if let Some(next) = &action.new_master {
            assert!(std::mem::take(&mut node.is_master), "{action:?}");
            let shard = node.shard;
            let successor = self.nodes.get_mut(next).unwrap();
            assert!(successor.running && successor.shard == shard, "{action:?}");
            successor.is_master = true;
            self.register(next);
            self.agree(Entry::Paused { at: self.now, pause_ms: 10 });
        } else {
            assert!(action.step != Step::Stop || !node.is_master, "{action:?}");
            match action.step {
                Step::Stop | Step::Start => node.running = action.step == Step::Start,
                Step::Install => node.installed = action.generation.unwrap(),
                Step::Finalize => node.finalized = true,
                _ => {}
            }
        }
        if matches!(action.step, Step::MoveMaster | Step::Stop | Step::Start) {
            self.register(&action.node);
        }
        self.steps_done += 1;
        self.agree(Entry::Ended { at: self.now, id: action.id, outcome: Outcome::Done, output: Vec::new() });
    }

    fn register(&mut self, name: &PeerName) {
        let node = &self.nodes[name];
        let release = if node.installed == Generation::Old { "redis-6.0.16" } else { "redis-8.0.6" };
        self.agree(Entry::Register(NodeRecord {
            node: name.clone(),
            store: Some(format!("{name}.example.org:6379")),
            release: Some(release.to_owned()),
            master: node.running.then_some(node.is_master),
            in_sync: node.running,
            number: None,
            sidecar: own_version(),
        }));
    }

    /// Runs one round of the leader.
    fn lead(&mut self, observer: &mut Observer, now: Instant) {
        let (reports, shards) = (self.reports(), self.shards());
        let round =
            Round { reports: &reports, shards: &shards, is_settled: true, lag_bytes_max: 0, at: self.now };
        let began = processor_time();
        let entry = observer.observe(&round, &self.state, now);

        assert!(!would_tick(&self.state, self.now));
        self.cost.in_rounds += processor_time() - began;
        if let Some(entry) = entry {
            self.agree(entry);
        }
        if self.cost.rounds.is_multiple_of(SAMPLE_ROUNDS) {
            self.check_size();
        }
        self.cost.rounds += 1;
    }

    fn reports(&self) -> Vec<ReceivedReport> {
        let report = |(name, node): (&PeerName, &Node)| {
            let store = StoreReport {
                error: (!node.running).then(|| "refused".to_owned()),
                is_master: node.is_master,
                link_up: !node.is_master,
                offset: self.now.0,
                ..StoreReport::default()
            };
            let report = NodeReport { store: Some(store), transaction: 1, ..NodeReport::default() };
            ReceivedReport { node: name.clone(), report, age: Duration::ZERO, is_fresh: true }
        };
        self.nodes.iter().map(report).collect()
    }

    fn shards(&self) -> Vec<Shard> {
        let mut shards = BTreeMap::new();
        for (name, node) in self.nodes.iter().filter(|(_, node)| node.shard.is_some()) {
            let shard =
                shards.entry(node.shard).or_insert(Shard { master: name.clone(), replicas: Vec::new() });
            if node.is_master {
                shard.master = name.clone();
            } else {
                shard.replicas.push(name.clone());
            }
        }
        shards.into_values().collect()
    }

    fn command(&mut self, command: Command) {
        self.agree(Entry::Command { at: self.now, who: "operator".to_owned(), command });
    }

    fn agree(&mut self, entry: Entry) {
        let size = bytes(&entry);
        assert!(size <= ENTRY_BYTES_MAX, "an entry has {size} bytes");
        match entry {
            Entry::Observe { .. } => self.cost.observed_bytes += size,
            _ => self.cost.entry_bytes += size,
        }
        self.cost.entries += 1;
        self.cost.largest_entry_bytes = self.cost.largest_entry_bytes.max(size);
        let began = processor_time();
        assert_eq!(self.state.apply(entry), EntryResponse::Done);
        self.cost.in_entries += processor_time() - began;
    }

    fn check_size(&mut self) {
        let size = bytes(&self.state);
        assert!(size <= STATE_BYTES_MAX, "the state has {size} bytes");
        self.cost.state_bytes = self.cost.state_bytes.max(size);
    }

    /// Checks the status, and returns the total number of steps that it reports.
    fn check_status(&mut self) -> u64 {
        let began = processor_time();
        let status = status::status(&"store-0001".into(), &self.state, &ConsensusStatus::default(), self.now);
        self.cost.longest_status = self.cost.longest_status.max(processor_time() - began);
        assert!(bytes(&status) <= ANSWER_BYTES_MAX);
        let transaction = status.transaction.unwrap();
        assert_eq!(transaction.steps_done, self.steps_done);
        transaction.steps_done + transaction.steps_ahead
    }
}

fn bytes(value: &impl Serialize) -> u64 {
    serde_json::to_vec(value).unwrap().len() as u64
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}
