//! Soak test that repeatedly upgrades and rolls back while clients write. Every few seconds something breaks: a process is killed,
//! a host is partitioned, a disk fills up, a firewall reloads or a clock jumps.
//!
//! `cargo verify --soak 1h` runs it for an hour. The test fails if a write is lost, if an upgrade needs manual intervention, if no
//! upgrade succeeds, or if the one sidecar that is never killed keeps growing. At the end, it prints how often each fault occurred.

use std::{
    env, fs,
    ops::Range,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, Node, Plan, Routing, TRANSACTION_TIME_MAX},
};
use serde_json::Value;

use super::{
    super::{disk::disks, history_under_load},
    DURABLE, LEAD_TIME_MAX,
    injection::{Fault, Injection},
};

/// Default duration if `SEGUE_SOAK` isn't set. No new upgrade starts after it has elapsed.
const TIME: Duration = Duration::from_secs(60);
const SEED: u64 = 1;
/// Number of rounds for the sidecar to reach its steady-state size. Until then, each round is compared with the previous one.
const WARM_UP_ROUNDS: usize = 3;
/// Maximum number of consecutive upgrades that may fail before touching any node. A fault during preflight causes such a failure.
const FAILED_IN_A_ROW_MAX: usize = 10;
/// Number of faults after which every kind must have occurred at least once.
const TROUBLES_OF_ALL_KINDS: usize = 200;
/// Range for the quiet period between faults.
const QUIET_MS: Range<u64> = 1000..10_000;
/// Range for the delay before an upgrade in progress is rolled back.
const TURN_MS: Range<u64> = 1000..15_000;
const DISK_FULL_TIME: Duration = Duration::from_secs(4);
const CLOCK_JUMPS_S: [i64; 4] = [-3600, -90, 90, 3600];
const CLOCK_WRONG_TIME: Duration = Duration::from_secs(4);
/// Memory growth after warm-up that is tolerated as allocator noise.
const GROWTH_BYTES_MAX: u64 = 16 << 20;
const DESCRIPTORS_GROWTH_MAX: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Fault(Fault),
    FullData,
    FullState,
    FirewallReload,
    ClockJump,
}

const TROUBLES: [Trouble; 9] = [
    Trouble::Fault(Fault::Coordinator),
    Trouble::Fault(Fault::OwnSidecar),
    Trouble::Fault(Fault::Store),
    Trouble::Fault(Fault::CutOff),
    Trouble::Fault(Fault::CutMesh),
    Trouble::FullData,
    Trouble::FullState,
    Trouble::FirewallReload,
    Trouble::ClockJump,
];

#[test]
#[ignore = "too long for every change: `cargo verify --soak 1h` runs it for that time"]
fn upgrades_without_end_lose_no_write_and_need_no_hand() -> Result<()> {
    let time = match env::var("SEGUE_SOAK") {
        Ok(time) => humantime::parse_duration(&time).with_context(|| format!("SEGUE_SOAK={time}"))?,
        Err(_) => TIME,
    };
    let seed = segue_lab::tier::seed()?.unwrap_or(SEED);
    let mut plan = Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-6.0", "redis-8.0") };
    (plan.small_disks, plan.own_clocks, plan.options) = (true, true, DURABLE);
    plan.upgrade = "attempts_max = 5";
    let lab = Cluster::start(plan)?;
    let mut soak = Soak::new(&lab, seed);
    while soak.rounds == 0 || soak.begun.elapsed() < time {
        soak.round().with_context(|| format!("SEGUE_SEED={seed}, round {}", soak.rounds))?;
    }
    soak.assert_troubled()
}

struct Soak<'a> {
    lab: &'a Cluster,
    rng: Rng,
    begun: Instant,
    rounds: usize,
    /// Number of acknowledged writes.
    writes: usize,
    troubles: Vec<Trouble>,
    /// Size of the sidecar that is never killed, after each round.
    sizes: Vec<Size>,
    next_trouble: Instant,
}

#[derive(Clone, Copy)]
struct Size {
    resident_bytes: u64,
    descriptors: usize,
}

impl<'a> Soak<'a> {
    fn new(lab: &'a Cluster, seed: u64) -> Self {
        let (rng, begun) = (Rng::with_seed(seed), Instant::now());
        Self {
            lab,
            rng,
            begun,
            rounds: 0,
            writes: 0,
            troubles: Vec::new(),
            sizes: Vec::new(),
            next_trouble: begun,
        }
    }

    /// Upgrades the cluster and rolls it back, sometimes before the upgrade has finished.
    fn round(&mut self) -> Result<()> {
        let lab = self.lab;
        let history = history_under_load(lab, lab.write()?, || {
            self.upgrade()?;
            lab.command(&["rollback"])?;
            self.await_phase("rolled-back", None).map(drop)
        })?;
        self.writes += history.writes.len();
        lab.assert_all_run("6.0.")?;
        redis::cmd("FLUSHALL").exec(&mut lab.master()?.connect()?)?;
        self.rounds += 1;
        let size = Size::of(self.spared()?)?;
        self.log(&format!(
            "round {} is over; {} writes so far, none lost; {} KiB, {} descriptors",
            self.rounds,
            self.writes,
            size.resident_bytes >> 10,
            size.descriptors
        ));
        self.sizes.push(size);
        self.assert_flat()
    }

    /// Starts upgrades until one touches a node, then waits until it finishes or is due to be rolled back.
    fn upgrade(&mut self) -> Result<()> {
        let turn_after = (self.rng.u8(..4) == 0).then(|| Duration::from_millis(self.rng.u64(TURN_MS)));
        let mut reason = String::new();
        for _ in 0..FAILED_IN_A_ROW_MAX {
            // The faults include crashes of upgraded servers.
            self.lab.command(&["start", "--to", self.lab.plan.to, "--waive", "server-crashed"])?;
            self.log("upgrading");
            let transaction = self.await_phase("upgraded", turn_after)?;
            if transaction["phase"] != "failed" {
                return Ok(());
            }
            reason = transaction["reason"].to_string();
            self.log(&reason);
        }
        bail!(
            "{FAILED_IN_A_ROW_MAX} upgrades in a row have failed, the last one: {reason}\n{}",
            self.lab.logs()
        )
    }

    /// Injects faults until the transaction reaches the `wanted` phase, and returns the transaction. Returns early, in another
    /// phase, if the upgrade fails before touching any node or has been upgrading nodes for longer than `turn_after`.
    fn await_phase(&mut self, wanted: &str, turn_after: Option<Duration>) -> Result<Value> {
        let mut started = Instant::now();
        loop {
            if Instant::now() >= self.next_trouble {
                let before = Instant::now();
                self.make_trouble()?;
                started += before.elapsed();
                self.next_trouble = Instant::now() + Duration::from_millis(self.rng.u64(QUIET_MS));
            }
            sleep(Duration::from_millis(100));
            let Ok(status) = self.lab.status() else { continue };
            let transaction = &status["transaction"];
            let phase = transaction["phase"].as_str().unwrap_or_default();
            let turns = phase == "rolling" && turn_after.is_some_and(|time| started.elapsed() > time);
            if phase == wanted || phase == "failed" || turns {
                self.log(phase);
                return Ok(transaction.clone());
            }
            ensure!(
                transaction["over"] == false && transaction["paused"].is_null(),
                "the upgrade needs a hand: {transaction:#}\n{}",
                self.lab.logs()
            );
            ensure!(
                started.elapsed() < TRANSACTION_TIME_MAX,
                "not {wanted} in time: {transaction:#}\n{}",
                self.lab.logs()
            );
        }
    }

    fn make_trouble(&mut self) -> Result<()> {
        let trouble = *self.rng.choice(&TROUBLES).context("no troubles")?;
        let node = self.rng.choice(&self.lab.nodes).context("no nodes")?;
        let what = format!("{trouble:?} of {}", node.id);
        self.log(&what);
        if self.endure(trouble, node).with_context(|| format!("{what}\n{}", self.lab.logs()))? {
            self.troubles.push(trouble);
        }
        Ok(())
    }

    /// Injects a fault and waits for it to pass. Skips the fault and returns false if it would kill the spared sidecar.
    fn endure(&mut self, trouble: Trouble, node: &Node) -> Result<bool> {
        match trouble {
            Trouble::Fault(fault) => return self.blow(fault, node),
            Trouble::FullData => {
                let disk = &disks(node)?.data;
                disk.fill(0)?;
                sleep(DISK_FULL_TIME);
                disk.make_room()?;
                // With an append-only file that is written before each answer, a server ends when its disk is full.
                Injection::new(Fault::Store, self.lab, &node.id, None)?.restore_after_miss()?;
            }
            Trouble::FullState => {
                let disk = &disks(node)?.state;
                disk.fill(0)?;
                sleep(DISK_FULL_TIME);
                disk.make_room()?;
            }
            Trouble::FirewallReload => {
                node.host.output(Command::new("nft").args(["flush", "ruleset"]))?;
            }
            Trouble::ClockJump => {
                let clock = node.clock.as_ref().context("no clock of its own")?;
                clock.set_ahead(*self.rng.choice(&CLOCK_JUMPS_S).context("no jumps")?)?;
                sleep(CLOCK_WRONG_TIME);
                clock.set_ahead(0)?;
            }
        }
        Ok(true)
    }

    /// Injects and repairs `fault`. Skips it and returns false if it would kill the spared sidecar.
    fn blow(&self, fault: Fault, node: &Node) -> Result<bool> {
        let leader = wait_for(LEAD_TIME_MAX, || Ok(self.lab.leader().ok()))?.context("no sidecar leads")?;
        let spared = &self.spared()?.id;
        let kills_sidecar = matches!(fault, Fault::Coordinator | Fault::OwnSidecar);
        if kills_sidecar && (node.id == *spared || leader.id == *spared) {
            return Ok(false);
        }
        let injection = Injection::new(fault, self.lab, &node.id, Some(&leader.id))?;
        injection.inject()?;
        if fault == Fault::Store {
            injection.restore_after_miss()?
        } else {
            injection.repair("")?
        }
        Ok(true)
    }

    /// Returns the node whose sidecar is never killed.
    fn spared(&self) -> Result<&'a Node> {
        self.lab.nodes.last().context("no nodes")
    }

    /// Checks that the spared sidecar hasn't grown since an earlier round. Does nothing in the first round.
    fn assert_flat(&self) -> Result<()> {
        let Some((last, earlier)) = self.sizes.split_last() else { return Ok(()) };
        let Some(warm) = earlier.get(WARM_UP_ROUNDS).or(earlier.last()) else { return Ok(()) };
        ensure!(
            last.resident_bytes <= warm.resident_bytes + GROWTH_BYTES_MAX
                && last.descriptors <= warm.descriptors + DESCRIPTORS_GROWTH_MAX,
            "the sidecar has grown from {} KiB and {} descriptors to {} KiB and {}",
            warm.resident_bytes >> 10,
            warm.descriptors,
            last.resident_bytes >> 10,
            last.descriptors
        );
        Ok(())
    }

    /// Prints how often each kind of fault occurred. After a long run, checks that every kind occurred.
    fn assert_troubled(&self) -> Result<()> {
        for trouble in TROUBLES {
            let times = self.troubles.iter().filter(|happened| **happened == trouble).count();
            self.log(&format!("{times} times {trouble:?}"));
            ensure!(
                times > 0 || self.troubles.len() < TROUBLES_OF_ALL_KINDS,
                "there was never a {trouble:?}"
            );
        }
        Ok(())
    }

    fn log(&self, what: &str) {
        println!("{:7.1} s: {what}", self.begun.elapsed().as_secs_f64());
    }
}

impl Size {
    fn of(node: &Node) -> Result<Self> {
        let sidecar = &node.sidecar;
        let descriptors = fs::read_dir(format!("/proc/{}/fd", sidecar.pid()))?.count();
        Ok(Self { resident_bytes: sidecar.rss_bytes()?.resident_bytes, descriptors })
    }
}
