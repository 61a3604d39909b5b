//! Detects when an external tool, such as a Kubernetes operator, keeps sending `REPLICAOF` to this node's server.
//!
//! These commands (*foreign orders*) are harmless while they point to the current master, but they would undo a switchover.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_store::driver::ConnectOptions;

use crate::{
    connection::{Connection, StoreError, client_field},
    info::Info,
    server::origin::role_orders,
};

/// Interval at which the server's `REPLICAOF` count is sampled.
const PERIOD: Duration = Duration::from_secs(10);
/// Number of sampling periods to keep.
const PERIODS: usize = 12;
/// External `REPLICAOF` commands are reported once they have occurred in this many sampling periods.
const REPEATED: usize = 3;

#[derive(Default)]
pub struct ForeignOrders {
    seen: Mutex<OrderCounts>,
    /// Number of `REPLICAOF` commands that this sidecar has sent to its own server.
    own: AtomicU64,
    /// Incremented at the start and end of each switchover, so it is odd while one is running. Switchovers send their own
    /// `REPLICAOF` commands.
    switchovers: AtomicU64,
}

#[derive(Default)]
struct OrderCounts {
    last: Option<Count>,
    /// Number of external `REPLICAOF` commands in each sampling period, oldest first.
    periods: VecDeque<u64>,
    /// The address of the most recently seen external client whose last command was `REPLICAOF`.
    from: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Count {
    orders: u64,
    own: u64,
    switchovers: u64,
    follows: Option<StoreAddress>,
}

impl Count {
    /// Returns the number of external `REPLICAOF` commands since the sample `last`.
    fn foreign_since(&self, last: &Self) -> u64 {
        if self.switchovers != last.switchovers || !self.switchovers.is_multiple_of(2) {
            return 0;
        }
        // A new role may be due to the sidecar of another node, or to Sentinels.
        let own = self.own.saturating_sub(last.own) + u64::from(self.follows != last.follows);
        self.orders.saturating_sub(last.orders).saturating_sub(own)
    }
}

/// A guard for a running switchover. Until it is dropped, no `REPLICAOF` command is counted as external.
pub struct SwitchoverOrders<'a>(&'a AtomicU64);

impl Drop for SwitchoverOrders<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

impl ForeignOrders {
    /// Periodically samples the server's `REPLICAOF` count until the connection closes.
    pub async fn watch(&self, options: &ConnectOptions) -> Result<(), StoreError> {
        let mut store = Connection::open(options).await?;
        // The server may have been restarted, and counts from zero then.
        self.seen.lock().last = None;
        loop {
            let mut ask = redis::pipe();
            ask.cmd("INFO").arg("replication").cmd("INFO").arg("commandstats");
            let (replication, stats): (String, String) = store.ask_all(&ask).await?;
            let replication = Info::from(replication);
            let orders = role_orders(&Info::from(stats));
            // The list is long on a server with many clients.
            let from = if self.seen.lock().last.as_ref().is_some_and(|last| last.orders < orders) {
                orderer(&store.ask::<String>(redis::cmd("CLIENT").arg("LIST")).await?)
            } else {
                None
            };
            let follows = replication.follows().filter(|_| !replication.is_master());
            let own = self.own.load(Relaxed);
            let switchovers = self.switchovers.load(Relaxed);
            self.note(Count { orders, own, switchovers, follows }, from);
            tokio::time::sleep(PERIOD).await;
        }
    }

    /// Records that this sidecar is about to send `REPLICAOF`, so that it isn't counted as external.
    pub fn count_own(&self) {
        self.own.fetch_add(1, Relaxed);
    }

    pub fn own_count(&self) -> u64 {
        self.own.load(Relaxed)
    }

    pub fn begin_switchover(&self) -> SwitchoverOrders<'_> {
        self.switchovers.fetch_add(1, Relaxed);
        SwitchoverOrders(&self.switchovers)
    }

    fn note(&self, count: Count, from: Option<String>) {
        let mut seen = self.seen.lock();
        if let Some(last) = &seen.last {
            let foreign = count.foreign_since(last);
            if seen.periods.len() >= PERIODS {
                seen.periods.pop_front();
            }
            seen.periods.push_back(foreign);
        }
        seen.last = Some(count);
        seen.from = from.or(seen.from.take());
    }

    /// Describes the external `REPLICAOF` commands if they keep recurring.
    pub fn repeated(&self) -> Option<String> {
        let seen = self.seen.lock();
        let repeated = seen.periods.iter().filter(|orders| **orders > 0).count();
        let total: u64 = seen.periods.iter().sum();
        let minutes = PERIOD.as_secs() * PERIODS as u64 / 60;
        let from = seen.from.as_ref().map(|from| format!(", last from {from}")).unwrap_or_default();
        (repeated >= REPEATED).then(|| format!("REPLICAOF, {total} times within {minutes} minutes{from}"))
    }

    /// Returns a preflight error message if recurring external `REPLICAOF` commands would undo an upgrade.
    pub fn reason(&self) -> Option<String> {
        self.repeated().map(|orders| {
            format!(
                "somebody keeps telling it whom to follow ({orders}), and would undo the upgrade's steps: pause that for the \
                 upgrade, an operator of Kubernetes for example by scaling its deployment to 0"
            )
        })
    }
}

/// Searches `CLIENT LIST` output for a client whose last command was `REPLICAOF`, and returns its address. Sidecars and Sentinels
/// are ignored.
fn orderer(clients: &str) -> Option<String> {
    let is_order = |line: &&str| matches!(client_field(line, "cmd"), Some("replicaof" | "slaveof"));
    let is_known = |line: &&str| {
        client_field(line, "name")
            .is_some_and(|name| name.starts_with("segue-") || name.starts_with("sentinel-"))
    };
    clients
        .lines()
        .filter(is_order)
        .find(|line| !is_known(line))
        .and_then(|line| client_field(line, "addr"))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(orders: u64, follows: &str) -> Count {
        Count { orders, follows: follows.parse().ok(), ..Count::default() }
    }

    #[test]
    fn repeated_orders_are_reported_also_when_roles_change() {
        let orders = ForeignOrders::default();
        for number in 0..3 {
            orders.note(count(number, "10.0.0.1:6379"), None);
        }
        assert_eq!(orders.reason(), None);
        orders.note(count(5, "10.0.0.1:6379"), Some("10.0.0.7:4000".to_owned()));
        let reason = orders.reason().unwrap();
        assert!(reason.contains("REPLICAOF, 5 times within 2 minutes, last from 10.0.0.7:4000"), "{reason}");
        orders.note(count(8, "10.0.0.2:6379"), None);
        assert!(orders.reason().unwrap().contains("REPLICAOF, 7 times"), "one order brought the new role");
    }

    #[test]
    fn orders_of_sidecars_are_not_foreign() {
        let orders = ForeignOrders::default();
        for own in 0..9 {
            orders.note(Count { own, ..count(own, "10.0.0.1:6379") }, None);
        }
        let masters = ["10.0.0.1:6379", "10.0.0.2:6379"].into_iter().cycle();
        for (number, master) in (20..30).zip(masters) {
            orders.note(count(number, master), None);
        }
        assert_eq!(orders.repeated(), None);
        let before = Count { switchovers: 2, ..count(0, "10.0.0.1:6379") };
        let during = Count { switchovers: 3, ..count(9, "10.0.0.1:6379") };
        let after = Count { switchovers: 4, ..count(12, "10.0.0.1:6379") };
        assert_eq!((during.foreign_since(&before), after.foreign_since(&during)), (0, 0));
    }

    #[test]
    fn sidecars_and_sentinels_are_no_strangers() {
        let line = |name: &str| format!("id=3 addr=10.0.0.7:4000 name={name} cmd=slaveof");
        assert_eq!(orderer(&line("")), Some("10.0.0.7:4000".to_owned()));
        assert_eq!(orderer(&line("segue-switch")), None);
        assert_eq!(orderer(&line("sentinel-5f1c0a2b-cmd")), None);
    }
}
