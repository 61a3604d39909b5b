//! `cargo demo --cluster`: runs the demo on a Redis Cluster of three masters with one replica each.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use segue_lab::cluster::Plan;
use segue_lab::shard_writes::Writers;

use crate::cluster::Cluster;
use crate::operator::Operator;
use crate::{Outcome, fetch, show};

const FROM: &str = "redis-7.0";
const TO: &str = "redis-8.0";
const SHARDS: u8 = 3;

pub fn run(binary: &Path, soak: Duration) -> Result<Outcome> {
    show("fetching Redis 7.0 and 8.0");
    let [old, _] = fetch([FROM, TO])?;
    crate::interruption::catch()?;
    let started = Instant::now();
    show(&format!("six nodes with {}: three shards, each with a replica", old.name()));
    let mut cluster = Cluster::start(Plan { nodes: 2 * SHARDS, cluster: true, ..Plan::new(FROM, TO) })?;
    cluster.add_sidecars(binary)?;
    let operator = Operator::at(binary, &cluster.sidecars[0], cluster.sites.len());
    operator.wait_for_release(FROM)?;

    let writers = Writers::start_at_full_rate(cluster.sites.iter().map(|site| site.address()).collect());
    let (batch, soak) = (SHARDS.to_string(), format!("{}s", soak.as_secs()));
    operator.run_and_show(&["plan", "--to", TO, "--batch", &batch])?;
    let start = ["start", "--to", TO, "--batch", &batch, "--soak", &soak];
    for (words, phase, version) in [
        (&start[..], "upgraded", "8.0."),
        (&["rollback"], "rolled-back", "7.0."),
        (&start, "upgraded", "8.0."),
        (&["finalize"], "done", "8.0."),
    ] {
        operator.run_and_show(words)?;
        operator.wait_for_phase(phase, &writers)?;
        cluster.check(version)?;
        if phase == "rolled-back" {
            operator.wait_for_release(FROM)?;
        }
    }
    let acknowledged = usize::try_from(writers.acknowledged()).unwrap_or(usize::MAX);
    let longest_pause = writers.assert_nothing_lost()?;
    show(&format!("finished in {:.0} s", started.elapsed().as_secs_f64()));
    Ok(Outcome { acknowledged, lost: 0, longest_pause, errors: None, differences: None })
}
