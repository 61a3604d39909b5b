//! Assesses generated deployments, and then really rolls them back.

use std::ops::Range;

use fastrand::Rng;
use segue_api::assessment::{Answer, Assessment, MARGIN_PERCENT, Topic};
use segue_lab::{data::shapes::slot_of, tier};

use super::*;

const PAIRS: [[&str; 2]; 10] = [
    ["redis-6.0", "redis-7.0"],
    ["redis-6.2", "redis-8.0"],
    ["redis-6.2", "valkey-9.1"],
    ["redis-7.0", "redis-8.0"],
    ["redis-7.0", "redis-8.10"],
    ["redis-7.0", "valkey-8.1"],
    ["redis-7.4", "redis-8.2"],
    ["redis-8.2", "redis-8.10"],
    ["valkey-8.0", "valkey-9.0"],
    ["valkey-8.1", "valkey-9.1"],
];
const POLICIES: [&str; 5] = ["noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru"];
const PERSISTENCE: [&str; 3] = ["", "save \"\"\n", "appendonly yes\n"];

#[derive(Clone, Copy, Debug)]
enum Layout {
    Single,
    Replicated,
    TwoShards,
}

#[derive(Debug)]
struct Case {
    releases: [&'static str; 2],
    layout: Layout,
    persistence: &'static str,
    shapes: Vec<Shape>,
    /// The memory that each master's data takes in the new release.
    data_bytes: u64,
    fill_percent: u64,
    policy: &'static str,
    /// Number of keys on each master with a type that only some releases have.
    vector_sets: usize,
}

/// What the masters show together.
#[derive(Debug)]
struct Masters {
    keys: u64,
    evicted_keys: u64,
    accept_writes: bool,
    /// The most memory that one of them counts towards its limit.
    used_bytes: u64,
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

impl Case {
    fn generate(rng: &mut Rng) -> Self {
        let shape = |rng: &mut Rng| Shape {
            kind: pick(rng, &Kind::ALL),
            elements: pick(rng, &[2, 8, 30, 160, 3000]),
            element_bytes: pick(rng, &[6, 20, 70, 400]),
            expires: rng.u8(..3) == 0,
        };
        let releases = pick(rng, &PAIRS);
        Self {
            releases,
            layout: pick(rng, &[Layout::Single, Layout::Single, Layout::Replicated, Layout::TwoShards]),
            persistence: pick(rng, &PERSISTENCE),
            shapes: (0..rng.usize(1..=3)).map(|_| shape(rng)).collect(),
            data_bytes: rng.u64(16..40) << 20,
            fill_percent: rng.u64(55..98),
            policy: pick(rng, &POLICIES),
            vector_sets: if releases[1].starts_with("redis-8") { pick(rng, &[0, 0, 1, 12]) } else { 0 },
        }
    }

    fn upgrade(&self) -> Result<Site> {
        let (servers, mode) = match self.layout {
            Layout::Single => (1, ""),
            Layout::Replicated => (3, ""),
            Layout::TwoShards => (4, "cluster-enabled yes\n"),
        };
        let lines = format!("{mode}{}maxmemory 1gb\nmaxmemory-policy {}\n", self.persistence, self.policy);
        let mut site = site(&self.releases, servers, &lines)?;
        if let Layout::TwoShards = self.layout {
            site.start(self.releases[0], &[])?;
            form_two_shards(&site.nodes)?;
            site.await_links()?;
        } else {
            site.replicate()?;
            site.start(self.releases[0], &[])?;
        }
        site.init(&[], "")?;
        wait_for(SYNC_TIME_MAX, || Ok(site.segue(0, "check --live").ok()))?
            .context("the servers don't settle")?;
        site.upgrade(&format!("start --to {}", self.releases[1]))?;
        Ok(site)
    }

    fn slots_of(&self, node: usize) -> Range<u64> {
        match (self.layout, node % 2) {
            (Layout::TwoShards, 0) => 0..ALL_SLOTS.end / 2,
            (Layout::TwoShards, _) => ALL_SLOTS.end / 2..ALL_SLOTS.end,
            _ => ALL_SLOTS,
        }
    }

    fn keys_of(&self, node: usize, prefix: &str) -> impl Iterator<Item = String> {
        let slots = self.slots_of(node);
        (0..).map(move |number| format!("{prefix}:{number}")).filter(move |key| slots.contains(&slot_of(key)))
    }

    /// Gives each shape an equal share of a master's memory.
    fn fill(&self, site: &Site, node: usize) -> Result<()> {
        let server = &site.nodes[node];
        let mut connection = server.connect()?;
        let mut next = 0;
        for shape in &self.shapes {
            let goal_bytes = used_bytes(server)? + self.data_bytes / self.shapes.len() as u64;
            let first = next;
            while used_bytes(server)? < goal_bytes {
                let end = next + 1 + (next - first) / 5;
                shape.fill(&mut connection, next..end, &self.slots_of(node))?;
                next = end;
            }
        }
        for key in self.keys_of(node, "vectors").take(self.vector_sets) {
            server.ask::<()>(&format!("VADD {key} VALUES 2 1 2 element"))?;
        }
        let has_settled = || {
            let info = server.info()?;
            Ok((info.replicas_caught_up() as u64 == info.number("connected_slaves")?).then_some(()))
        };
        wait_for(SYNC_TIME_MAX, has_settled)?.context("the replicas stay behind")
    }

    fn observe(&self, site: &Site) -> Result<Masters> {
        let mut masters = Masters { keys: 0, evicted_keys: 0, accept_writes: true, used_bytes: 0 };
        for node in site.masters() {
            let server = &site.nodes[node];
            let probe = self.keys_of(node, "probe").next().unwrap_or_default();
            match server.ask::<()>(&format!("SET {probe} 1")) {
                Err(error) if error.to_string().contains("OOM") => masters.accept_writes = false,
                other => other?,
            }
            masters.keys += keys(server)?;
            masters.used_bytes = masters.used_bytes.max(used_bytes(server)?);
        }
        // The role may have moved on from a server that has evicted.
        for server in &site.nodes {
            masters.evicted_keys += server.info()?.number("evicted_keys")?;
        }
        Ok(masters)
    }

    fn run(&self) -> Result<()> {
        let site = self.upgrade()?;
        site.masters().into_iter().try_for_each(|node| self.fill(&site, node))?;
        site.await_sync()?;
        let before = self.observe(&site)?;
        let limit_bytes = before.used_bytes * 100 / self.fill_percent;
        set_everywhere(&site, &format!("maxmemory {limit_bytes}"))?;

        // The rollback's own assessment is the one that counts, and a refusal leaves it in the status.
        let Err(refusal) = site.upgrade("rollback") else {
            let after = self.observe(&site)?;
            println!("yes: {after:?} with a limit of {limit_bytes}");
            let concerns = site.status()?["facts"]["consent"]["concerns"].take();
            ensure!(
                concerns.as_array().is_some_and(|all| all.iter().all(|found| found["answer"] == "yes")),
                "{concerns}"
            );
            ensure!(
                after.keys == before.keys && after.evicted_keys == 0 && after.accept_writes,
                "after a yes, {before:?} became {after:?}"
            );
            return assert_all_run(&site, self.releases[0]);
        };
        let assessment: Assessment =
            serde_json::from_value(site.status()?["rollback"].take()).context(refusal)?;
        ensure!(assessment.answer == Answer::No, "{assessment:?}");
        assert_all_run(&site, self.releases[1])?;

        site.upgrade("rollback --accept-losses --waive rollback-memory")?;
        assert_all_run(&site, self.releases[0])?;
        let after = self.observe(&site)?;
        println!("no: {after:?} with a limit of {limit_bytes}");
        check_harm(&assessment, &before, &after, limit_bytes)
            .with_context(|| format!("{before:?} became {after:?} after {assessment:#?}"))
    }
}

fn check_harm(assessment: &Assessment, before: &Masters, after: &Masters, limit_bytes: u64) -> Result<()> {
    let is_short = after.evicted_keys > 0 || !after.accept_writes;
    if assessment.answer_on(Topic::Memory) == Answer::No {
        // A need may be too high by the margin, and must leave that margin free.
        let is_within_margin = after.used_bytes * (100 + 2 * MARGIN_PERCENT) / 100 >= limit_bytes;
        ensure!(is_short || is_within_margin, "the memory would have sufficed");
    } else {
        ensure!(!is_short, "the memory did not suffice");
    }
    let named: u64 =
        assessment.findings.iter().flat_map(|finding| &finding.lost).map(|kind| kind.count).sum();
    ensure!(
        after.evicted_keys > 0 || after.keys + named == before.keys,
        "other keys are lost than predicted"
    );
    Ok(())
}

fn used_bytes(server: &Node) -> Result<u64> {
    let info = server.info()?;
    Ok(info.number("used_memory")? - info.number("mem_not_counted_for_evict")?)
}

#[test]
fn a_rollback_ends_as_it_was_assessed() -> Result<()> {
    for seed in tier::seeds(0..2, 0..8)? {
        let case = Case::generate(&mut Rng::with_seed(seed));
        println!("seed {seed}: {case:?}");
        case.run().with_context(|| format!("seed {seed}: {case:?}"))?;
    }
    Ok(())
}

/// Redis 8.2 has a histogram for each slot, which 8.10 lacks.
#[test]
fn the_slots_of_a_cluster_count_towards_the_need() -> Result<()> {
    let case = Case {
        releases: ["redis-8.2", "redis-8.10"],
        layout: Layout::TwoShards,
        persistence: "",
        shapes: vec![SMALL_SETS],
        data_bytes: 4 << 20,
        fill_percent: 60,
        policy: "allkeys-lru",
        vector_sets: 0,
    };
    case.run()
}
