//! Measures the messages and bytes that a whole upgrade takes, over the real mesh and over a real etcd.
//!
//! The members run in this process, with simulated servers on which every step succeeds immediately. `SEGUE_TIER=all` adds larger
//! sizes and needs `--release`, because one machine can't keep up with that many unoptimized members.

use std::{
    collections::BTreeSet,
    net::TcpListener,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use segue::{
    config::{Mesh, MeshMember},
    consensus::{Consensus, StateMachine, etcd, metrics::Metrics, raft},
    upgrade::{
        format,
        state::{Entry, EntryResponse, NodeRecord, State},
        steps::{Action, Outcome, Step, Timestamp},
        strategy::{Finalize, UpgradeStrategy},
        topology::{NodeView, Role, Topology},
    },
};
use segue_core::PeerName;
use segue_lab::tier;
use serde::{Deserialize, Deserializer, Serialize, de::IgnoredAny};
use tokio::{
    runtime::Handle,
    sync::Mutex,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    contract::{PATIENCE, poll},
    lab::{Server, names},
};

/// Cluster size for the quick test. It is also the largest etcd-backed cluster in which every member applies the entries.
const QUICK: usize = etcd::SMALL_MEMBERS_MAX + 1;
/// Number of members that apply entries in clusters larger than [`QUICK`]. The rest only receive and count them, because one
/// machine can't do the work of a thousand.
const APPLYING: usize = 1;
/// Interval at which each sidecar sends a report while no upgrade is running.
const REST: Duration = Duration::from_secs(10);
const AT: Timestamp = Timestamp(1_800_000_000_000);
const REPORT: &str = r#"{"sidecar":"0.3.0+format.7","store":{"address":"10.0.0.1:6379","number":null,"silent":null,"release":"redis-6.0.16","master":false,"linked":true,"loading":false,"offset":123456789,"history":"5f1c5f1c5f1c5f1c5f1c5f1c5f1c5f1c5f1c5f1c","behind_bytes":0},"transaction":0,"losses":0,"follows":"n1"}"#;

/// Serializes the measurements.
static MEASURING: Mutex<()> = Mutex::const_new(());

/// The state and entry type for members that don't apply entries. It holds an entry that the member proposes, and is `None` for
/// everything that the member receives.
#[derive(Clone, Debug, Default, Serialize)]
struct Unread(Option<Box<Entry>>);

impl<'de> Deserialize<'de> for Unread {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Self(None))
    }
}

impl StateMachine for Unread {
    type Entry = Self;
    type Response = ();

    fn apply(&mut self, _: Self) {}
}

#[derive(Clone)]
enum Member {
    Applying(Arc<dyn Consensus<State>>),
    Counting(Arc<dyn Consensus<Unread>>),
}

impl Member {
    /// Proposes an entry until it is committed.
    async fn propose(&self, entry: Entry) {
        let deadline = Instant::now() + 2 * PATIENCE;
        loop {
            let result = match self {
                Self::Applying(member) => member.propose(entry.clone()).await,
                Self::Counting(member) => {
                    member.propose(Unread(Some(entry.clone().into()))).await.map(|()| EntryResponse::Done)
                }
            };
            let Err(error) = result else { return };
            assert!(Instant::now() < deadline, "{error}");
            sleep(Duration::from_secs(1)).await;
        }
    }

    async fn register(&self, node: PeerName, release: &str) {
        let (store, release) = (Some("10.0.0.1:6379".to_owned()), Some(release.to_owned()));
        let (master, sidecar) = (Some(&*node == "n1"), format::own_version());
        self.propose(Entry::Register(NodeRecord {
            node,
            store,
            release,
            master,
            in_sync: true,
            number: None,
            sidecar,
        }))
        .await;
    }

    async fn act(self, Action { id, node, step, .. }: Action) {
        self.propose(Entry::Claim { at: AT, id }).await;
        if step == Step::Start {
            self.register(node, "redis-8.0").await;
        }
        self.propose(Entry::Ended { at: AT, id, outcome: Outcome::Done, output: Vec::new() }).await;
    }

    fn report(&self) {
        match self {
            Self::Applying(member) => member.publish_report(REPORT.into()),
            Self::Counting(member) => member.publish_report(REPORT.into()),
        }
    }

    async fn stop(self) {
        match self {
            Self::Applying(member) => member.stop().await,
            Self::Counting(member) => member.stop().await,
        }
    }
}

#[derive(Default)]
struct Cluster {
    members: Vec<Member>,
    metrics: Vec<Metrics>,
}

#[derive(Debug)]
struct Traffic {
    entries: u64,
    messages: u64,
    bytes: u64,
    /// Bytes counted by the first member, which is the leader when etcd is used.
    first_bytes: u64,
}

impl Cluster {
    /// Returns the traffic since the last call.
    fn take_traffic(&self) -> Traffic {
        let first_bytes = self.metrics[0].message_bytes.get();
        let take = |counter: fn(&Metrics) -> prometheus::IntCounter| {
            let take = |counter: prometheus::IntCounter| {
                let count = counter.get();
                counter.reset();
                count
            };
            self.metrics.iter().map(counter).map(take).sum()
        };
        Traffic {
            entries: take(|metrics| metrics.proposals.with_label_values(&["agreed"])),
            messages: take(|metrics| metrics.messages.clone()),
            bytes: take(|metrics| metrics.message_bytes.clone()),
            first_bytes,
        }
    }

    fn applying(&self) -> impl Iterator<Item = &Arc<dyn Consensus<State>>> {
        self.members.iter().filter_map(|member| match member {
            Member::Applying(member) => Some(member),
            Member::Counting(_) => None,
        })
    }

    async fn raise_format(&self) {
        self.members[0]
            .propose(Entry::RaiseFormat { at: AT, format: format::NEWEST, members: BTreeSet::new() })
            .await;
    }

    /// Registers all members concurrently. On return, each has received all earlier entries.
    async fn register(&self, release: &'static str) {
        let members = self.members.iter().cloned().zip(names(self.members.len()));
        let registering = members.map(|(member, node)| async move { member.register(node, release).await });
        registering.collect::<JoinSet<_>>().join_all().await;
    }

    /// Upgrades and finalizes the nodes, a tenth at a time. Returns the final state once all members have it.
    async fn upgrade(&self) -> Result<Arc<State>> {
        let names = names(self.members.len());
        let view = |(number, name): (u32, &PeerName)| {
            let role = if number == 0 { Role::Master } else { Role::Secondary };
            (
                name.clone(),
                NodeView {
                    number,
                    role,
                    reachable: true,
                    in_sync: true,
                    offset: 1,
                    shard: None,
                    hosts_manager: false,
                },
            )
        };
        let topology =
            Topology { members: (0..).zip(&names).map(view).collect(), seen_at: AT, ..Topology::default() };
        let (batch, finalize) = (names.len().div_ceil(10), Finalize::After(Duration::ZERO));
        let strategy = UpgradeStrategy { batch, finalize, ..UpgradeStrategy::default() };
        let (from, to) = ("redis-6.0".parse()?, "redis-8.0".parse()?);
        self.members[0]
            .propose(Entry::Start { at: AT, who: "test".to_owned(), from, to, strategy, topology })
            .await;
        let mut states = self.applying().next().context("no member")?.state();
        let (mut begun, mut acting) = (BTreeSet::new(), JoinSet::new());
        loop {
            let state = states.borrow_and_update().clone();
            let Some(running) = state.running() else { break };
            for action in running.unfinished().filter(|action| begun.insert(action.id.step)) {
                let at = names.iter().position(|name| *name == action.node).context("no such node")?;
                acting.spawn(self.members[at].clone().act(action.clone()));
            }
            timeout(PATIENCE, states.changed())
                .await
                .with_context(|| format!("stuck in {:?}", running.phase))??;
        }
        acting.join_all().await;
        self.register("redis-8.0").await;
        let state = poll("all have the same state", || {
            let state = states.borrow().clone();
            self.applying().all(|member| *member.state().borrow() == state).then_some(state)
        })
        .await;
        assert_eq!(state.transaction.as_ref().context("no upgrade has begun")?.phase.label(), "done");
        Ok(state)
    }

    /// Prints the traffic while idle and during an upgrade, and returns the latter.
    async fn measure(self, backend: &str, rest: Duration) -> Result<Traffic> {
        let count = self.members.len();
        self.register("redis-6.0").await;
        poll("all have the registry", || {
            self.applying().all(|member| member.state().borrow().nodes.len() == count).then_some(())
        })
        .await;
        if !rest.is_zero() {
            // Members that only count may still be receiving the registry.
            sleep(rest / 2).await;
            self.take_traffic();
            self.members.iter().for_each(Member::report);
            sleep(rest).await;
            println!("{backend}, {count} nodes, {rest:?} at rest: {:?}", self.take_traffic());
        }
        self.take_traffic();
        let started = Instant::now();
        let state_bytes = serde_json::to_vec(&self.upgrade().await?)?.len();
        let traffic = self.take_traffic();
        println!(
            "{backend}, {count} nodes, upgrade in {:.1?}: {traffic:?}, state of {state_bytes} bytes",
            started.elapsed()
        );
        self.members.into_iter().map(Member::stop).collect::<JoinSet<_>>().join_all().await;
        Ok(traffic)
    }
}

fn allow_many_connections() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

async fn over_etcd(count: usize, rest: Duration) -> Result<Traffic> {
    let mut server = Server::start(1, None)?;
    (server.sidecars, server.lease) = (count, Duration::from_secs(60));
    let mut cluster = Cluster::default();
    for (at, name) in names(count).iter().enumerate() {
        let options = server.options(name);
        let metrics = options.metrics.clone();
        cluster.members.push(if count <= QUICK || at < APPLYING {
            Member::Applying(etcd::start(options, &Handle::current())?)
        } else {
            Member::Counting(etcd::start(options, &Handle::current())?)
        });
        if at == 0 {
            poll("the first member leads", || (metrics.leader.get() == 1).then_some(())).await;
            cluster.raise_format().await;
        }
        cluster.metrics.push(metrics);
        if at % 20 == 0 || at + 1 == count {
            poll("all take part", || {
                cluster.metrics.iter().all(|metrics| metrics.member.get() == 1).then_some(())
            })
            .await;
        }
    }
    cluster.measure("etcd", rest).await
}

async fn over_mesh(count: usize, rest: Duration) -> Result<Traffic> {
    let folder = tempfile::tempdir()?;
    let (mut members, mut listeners, mut cluster) = (Vec::new(), Vec::new(), Cluster::default());
    for id in names(count) {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        members.push(MeshMember { id, address: listener.local_addr()?.into(), witness: false });
        listeners.push(listener);
    }
    for (node, listener) in names(count).into_iter().zip(listeners) {
        let mesh = Mesh {
            listen: listener.local_addr()?,
            keys: None,
            verify_name: false,
            members: members.clone(),
            // The members share one machine, so their answers can be late.
            election_timeout: Duration::from_secs(8),
            propose_timeout: Duration::from_secs(30),
        };
        let (folder, metrics) = (folder.path().join(&*node), Metrics::new()?);
        cluster.metrics.push(metrics.clone());
        let options = raft::RaftOptions { node, mesh, listener, folder, metrics };
        cluster.members.push(Member::Applying(raft::start(options, &Handle::current()).await?));
    }
    cluster.raise_format().await;
    cluster.measure("mesh", rest).await
}

async fn measured(run: impl Future<Output = Result<Traffic>>) -> Result<()> {
    let _alone = MEASURING.lock().await;
    allow_many_connections()?;
    run.await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sidecar_of_a_large_cluster_receives_entries_and_not_states() -> Result<()> {
    let traffic = over_etcd(QUICK, Duration::ZERO).await?;
    let received = traffic.entries * QUICK as u64;
    // The state has some 50 KB. The bounds hold even if each batch has a single entry.
    assert!(traffic.bytes < received * 1500 && traffic.messages < received * 2, "{traffic:?}");
    assert!(traffic.first_bytes < traffic.entries * 5000, "{traffic:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "too long for every change"]
async fn many_nodes_complete_an_upgrade_over_the_mesh() -> Result<()> {
    let sizes: &[usize] = if tier::is_all() { &[10, 64] } else { &[10] };
    for &size in sizes {
        measured(over_mesh(size, REST)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "too long for every change"]
async fn many_nodes_complete_an_upgrade_over_etcd() -> Result<()> {
    let sizes: &[usize] = if tier::is_all() { &[10, 64, 300, 1000] } else { &[64] };
    for &size in sizes {
        measured(over_etcd(size, REST)).await?;
    }
    Ok(())
}
