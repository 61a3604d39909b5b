//! Predicts the election that a replica holds in a manual failover.

use std::time::Duration;

use futures_util::future::join_all;
use segue_store::driver::ConnectOptions;

use super::{View, read_view_of};
use crate::{connection::Connection, info::Info};

/// Maximum number of masters whose view is checked before a failover. Each reply lists every node.
pub const VOTERS_ASKED_MAX: usize = 9;
const NODE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(15);
/// A server begins a new election only after this many node timeouts, and no sooner than [`ELECTION_GAP_MIN`].
const ELECTION_GAP_TIMEOUTS: u32 = 4;
const ELECTION_GAP_MIN: Duration = Duration::from_secs(4);

/// How the masters with slots see a replica. Those that don't answer are on neither side.
pub struct Votes {
    voters: usize,
    /// The masters that see it replicate from its present master, including that one.
    in_favour: usize,
    /// The masters that still see it in another role, as they do shortly after a failover.
    against: usize,
}

impl Votes {
    /// Queries the other masters in `master_view` about the replica with this node ID.
    pub async fn poll(master_view: &View, replica: &str, options: &ConnectOptions) -> Self {
        let master = master_view.myself().map(|own| &own.id);
        let mut voters = master_view.masters();
        voters.truncate(VOTERS_ASKED_MAX);
        let others = voters.iter().filter(|voter| !voter.is_myself);
        let queries: Vec<_> = others.map(|voter| read_view_of(voter, options)).collect();
        let views = join_all(queries).await;
        let agrees = |view: &View| view.node(replica).is_some_and(|known| known.follows.as_ref() == master);
        let count = |vote| views.iter().flatten().filter(|view| agrees(view) == vote).count();
        let own_vote = usize::from(voters.iter().any(|voter| voter.is_myself));
        Self { voters: voters.len(), in_favour: own_vote + count(true), against: count(false) }
    }

    pub const fn are_denied(&self) -> bool {
        self.against > 0 && self.against * 2 >= self.voters
    }

    pub const fn are_certain(&self) -> bool {
        self.in_favour * 2 > self.voters
    }
}

/// Returns whether a replica may have held an election too recently to begin another. Most releases then either do nothing, or take
/// over with the old votes and their outdated epoch, which the cluster rejects and follows with a full sync.
///
/// In an upgrade, that is a replica that had the role while its `master` was restarted, so the election was before that start.
pub async fn may_be_spent(replica: &mut Connection, master: &Info) -> bool {
    let gap = node_timeout(replica).await.saturating_mul(ELECTION_GAP_TIMEOUTS).max(ELECTION_GAP_MIN);
    Duration::from_secs(master.number("uptime_in_seconds")) <= gap && has_held_election(replica).await
}

pub async fn node_timeout(server: &mut Connection) -> Duration {
    let timeout_ms = server.announced("cluster-node-timeout").await.and_then(|ms| ms.parse().ok());
    timeout_ms.map_or(NODE_TIMEOUT_DEFAULT, Duration::from_millis)
}

/// Returns whether a server has requested votes since its start.
pub async fn has_held_election(server: &mut Connection) -> bool {
    let statistics = server.ask::<String>(redis::cmd("CLUSTER").arg("INFO")).await.map(Info::from);
    statistics.is_ok_and(|statistics| statistics.number("cluster_stats_messages_auth-req_sent") > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_masters_neither_deny_the_votes_nor_make_them_certain() {
        let outlook = |voters, in_favour, against| {
            let votes = Votes { voters, in_favour, against };
            (votes.are_denied(), votes.are_certain())
        };
        assert_eq!(outlook(1, 1, 0), (false, true));
        assert_eq!(outlook(2, 1, 0), (false, false));
        assert_eq!(outlook(2, 1, 1), (true, false));
        assert_eq!(outlook(3, 2, 1), (false, true));
    }
}
