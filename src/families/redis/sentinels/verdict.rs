//! Determines which server the Sentinels currently consider the master.

use std::time::Duration;

use futures_util::future::join_all;
use segue_store::{driver::ConnectOptions, switchover::Verdict};
use tokio::time::timeout;

use super::{
    super::connection::{Connection, StoreError},
    Hello, SILENCE_MAX, SentinelWatch, count,
    inform::open,
    view::{Instance, query},
};

impl SentinelWatch {
    /// Queries the Sentinels for the current master, falling back to their latest hellos if they don't respond within `time_max`.
    pub async fn verdict(&self, own: &ConnectOptions, time_max: Duration) -> Option<Verdict> {
        // A paused server passes on no hellos, but the Sentinels are still where they were.
        let recent = self.groups();
        let is_heard = !recent.is_empty();
        let groups = if is_heard { recent } else { self.groups_within(SILENCE_MAX) };
        let unknown = async || {
            // Sentinels that can't be queried may have decided anything.
            let listening = timeout(time_max, async { count(&mut Connection::open(own).await?).await }).await;
            matches!(listening, Ok(Ok(1..))).then(|| Verdict { is_busy: true, ..Verdict::default() })
        };
        let Some((group, heard)) = groups.first().and_then(|group| Some((group, group.newest()?))) else {
            return unknown().await;
        };
        let ask = async |hello: &Hello| {
            Ok::<_, StoreError>(Instance(open(hello, group, own).await?.ask(&query("MASTER", group)).await?))
        };
        let answers = join_all(group.hellos().map(|hello| timeout(time_max, ask(hello)))).await;
        let answers: Vec<Instance> = answers.into_iter().flatten().flatten().collect();
        if answers.is_empty() && !is_heard {
            return unknown().await;
        }
        let epoch = |master: &&Instance| master.field("config-epoch").parse().unwrap_or(0);
        // A Sentinel that leads a failover lists the old master until the end.
        let is_failing_over = |master: &Instance| master.has_flag("failover_in_progress");
        let newest = answers.iter().filter(|master| !is_failing_over(master)).max_by_key(epoch);
        let newest = newest.filter(|master| epoch(master) >= heard.hello.config_epoch);
        let is_as_heard = newest.is_none_or(|master| epoch(&master) == heard.hello.config_epoch);
        let is_down = answers.iter().any(|master| master.has_flag("o_down"));
        let has_failover = answers.iter().any(is_failing_over);
        Some(Verdict {
            master: newest.map_or_else(|| Some(heard.hello.master.clone()), Instance::address),
            run_id: newest.map(|master| master.field("runid").to_owned()),
            epoch: newest.map_or(heard.hello.config_epoch, |master| epoch(&master)),
            is_own: is_as_heard && heard.names_own_store,
            is_busy: has_failover || is_down,
            is_waiting: is_down && !has_failover,
        })
    }
}
