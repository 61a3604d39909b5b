//! Detects a replica that would replace its failed master, if it hadn't held an election too recently.
//!
//! Between two and four node timeouts after an election, a server neither counts its votes again nor begins another. Its shard has no
//! master meanwhile. Segue causes such elections, so it makes up for the missing one, under the conditions that the cluster applies.

use std::time::Duration;

use futures_util::future::join_all;
use segue_store::driver::{ConnectOptions, DriverError};
use tokio::time::timeout;

use super::{
    View, read_view_of,
    view::NodeLine,
    votes::{self, VOTERS_ASKED_MAX},
};
use crate::{
    connection::{Connection, connect, not_yet},
    info::Info,
};

/// Timeout for another node's answer. It is short because one that hangs would make the others' answers outdated.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(500);
const VALIDITY_FACTOR_DEFAULT: u32 = 10;
const PING_PERIOD_DEFAULT_S: u32 = 10;

/// Returns the master of the server at `own` if that is such a replica, and a majority of the masters would vote for it.
///
/// The master may have returned. The others then keep it marked as failed for two node timeouts, and refuse their own clients too, and
/// the replica would still replace it within that time.
pub async fn master_to_replace<'a>(
    own: &ConnectOptions,
    view: &'a View,
) -> Result<Option<&'a NodeLine>, DriverError> {
    let Some(replica) = view.myself() else { return Ok(None) };
    let Some(master) = vacated_master(view, &replica.id) else { return Ok(None) };
    let mut server = connect(own).await?;
    let data_age = data_age(&server.info().await.map_err(not_yet(own))?);
    let age_max = data_age_max(&mut server).await;
    if data_age.is_none_or(|age| age > age_max) || !votes::has_held_election(&mut server).await {
        return Ok(None);
    }

    let mut voters = view.masters();
    voters.truncate(VOTERS_ASKED_MAX);
    let query = |voter| timeout(ANSWER_TIME_MAX, read_view_of(voter, own));
    let queries: Vec<_> = voters.iter().copied().filter(|voter| voter.id != master.id).map(query).collect();
    let views = join_all(queries).await;
    let agrees = |view: &View| vacated_master(view, &replica.id).is_some_and(|it| it.id == master.id);
    let in_favour = views.into_iter().flatten().flatten().filter(agrees).count();
    Ok((in_favour * 2 > voters.len()).then_some(master))
}

/// Returns the master of `replica` if the cluster has agreed that it has failed, and no other replica can replace it.
fn vacated_master<'a>(view: &'a View, replica: &str) -> Option<&'a NodeLine> {
    let master = view.node(view.node(replica)?.follows.as_ref()?)?;
    let can_take_over =
        |node: &&NodeLine| node.follows.as_ref() == Some(&master.id) && !node.is_failing && !node.is_barred;
    let candidates: Vec<_> = view.nodes.iter().filter(can_take_over).map(|node| &*node.id).collect();
    (master.has_failed && master.first_slot.is_some() && candidates == [replica]).then_some(master)
}

/// Returns how long ago a replica last heard from its master, or `None` if it hasn't synced since its start.
fn data_age(info: &Info) -> Option<Duration> {
    let seconds =
        info.get("master_link_down_since_seconds").or_else(|| info.get("master_last_io_seconds_ago"));
    // A replica that has never had a link reports -1, or the time since the epoch.
    let seconds = seconds?.parse().ok().filter(|seconds| *seconds <= info.number("uptime_in_seconds"))?;
    Some(Duration::from_secs(seconds))
}

/// Returns the age of its data from which the server itself would not replace its master.
async fn data_age_max(server: &mut Connection) -> Duration {
    let node_timeout = votes::node_timeout(server).await;
    let mut number = async |name| server.announced(name).await?.parse::<u32>().ok();
    let factor = number("cluster-replica-validity-factor").await.unwrap_or(VALIDITY_FACTOR_DEFAULT);
    let ping_period_s = number("repl-ping-replica-period").await.unwrap_or(PING_PERIOD_DEFAULT_S);
    if factor == 0 {
        return Duration::MAX;
    }
    node_timeout
        .saturating_mul(factor.saturating_add(1))
        .saturating_add(Duration::from_secs(ping_period_s.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_is_vacant_only_for_the_last_eligible_replica_of_a_failed_master() {
        let is_vacant = |master: &str, slots: &str, own: &str, sibling: &str| {
            let view = View::parse(&format!(
                "a :1@2 {master} - 0 0 1 disconnected {slots}\nb :3@4 master - 0 0 2 connected 10-16383\n\
                 own :5@6 {own} a 0 0 1 connected\nsibling :7@8 {sibling} a 0 0 1 connected\nc :9@10 slave b 0 0 2 connected\n"
            ));
            vacated_master(&view, "own").is_some()
        };
        assert!(is_vacant("master,fail", "0-9", "slave", "slave,fail"));
        assert!(is_vacant("master,fail", "0-9", "myself,slave", "slave,nofailover"));
        assert!(!is_vacant("master,fail", "0-9", "slave", "slave"), "the sibling may be elected");
        assert!(!is_vacant("master,fail?", "0-9", "slave", "slave,fail"), "only one node misses the master");
        assert!(!is_vacant("master,fail", "", "slave", "slave,fail"), "another node has taken the slots");
        assert!(!is_vacant("master,fail", "0-9", "slave,nofailover", "slave,fail"), "it is excluded");
    }

    #[test]
    fn data_has_an_age_only_once_the_replica_has_had_a_link() {
        let age_s = |fields: &str| {
            data_age(&format!("uptime_in_seconds:90\n{fields}").into()).map(|age| age.as_secs())
        };
        assert_eq!(age_s("master_last_io_seconds_ago:20"), Some(20));
        assert_eq!(age_s("master_last_io_seconds_ago:-1\nmaster_link_down_since_seconds:5"), Some(5));
        for never in ["-1", "1800000000"] {
            assert_eq!(
                age_s(&format!("master_last_io_seconds_ago:-1\nmaster_link_down_since_seconds:{never}")),
                None
            );
        }
    }
}
