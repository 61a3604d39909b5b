//! The failover manager, which is either Sentinel or the Redis Cluster itself.

use std::time::Duration;

use anyhow::{Context, Result};
use segue_lab::{
    child::wait_for,
    cluster::{Cluster, TRANSACTION_TIME_MAX},
};

use super::{
    super::{limits::limit, sentinels::Sentinels},
    injection::{Fault, Injection},
};

/// How much longer clients may wait during an upgrade than during a plain failover, on an idle machine and under load.
const EXTRA_TIME_MAX: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(60)];
/// Threshold that distinguishes a failover from any other pause. A failover always takes longer, because the manager first waits to
/// see whether the master comes back.
const FAILOVER_TIME_MIN: Duration = Duration::from_secs(3);

pub struct Manager<'a> {
    pub sentinels: Option<&'a Sentinels<'a>>,
    /// Returns the longest pause of a client so far.
    pub longest_pause: &'a dyn Fn() -> Duration,
    pub pause_time_max: Duration,
}

impl<'a> Manager<'a> {
    /// Kills a master while no upgrade is running, and measures how long clients can't write.
    pub fn measure(
        lab: &'a Cluster,
        sentinels: Option<&'a Sentinels<'a>>,
        longest_pause: &'a dyn Fn() -> Duration,
    ) -> Result<Self> {
        let killed = &lab.node(0)?.id;
        let injection = Injection::new(Fault::Store, lab, killed, None)?.under(sentinels);
        injection.inject()?;
        injection.repair("")?;
        let own = wait_for(TRANSACTION_TIME_MAX, || {
            let pause = longest_pause();
            Ok((pause > FAILOVER_TIME_MIN).then_some(pause))
        })?;
        let own = own.with_context(|| format!("clients can't write to another master\n{}", lab.logs()))?;
        // An upgrade that begins before the sidecars know of the new master is refused.
        let is_known = wait_for(TRANSACTION_TIME_MAX, || {
            let status = lab.status().unwrap_or_default();
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            Ok(nodes.any(|node| node["id"] == **killed && node["role"] == "secondary").then_some(()))
        })?;
        is_known.with_context(|| format!("the sidecars don't notice the new master\n{}", lab.logs()))?;
        lab.await_registered()?;
        println!("a failover of the manager's own: {own:?}");
        Ok(Self { sentinels, longest_pause, pause_time_max: own + limit(EXTRA_TIME_MAX) })
    }
}
