//! Notices that something else keeps changing the master of this node's server, such as an operator of Kubernetes.
//!
//! Such orders change nothing as long as they name the present master, and would undo a switchover.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use segue_config::StoreAddress;
use segue_store::driver::ConnectOptions;

use super::{
    connection::{Connection, StoreError, client_field},
    info::Info,
};

/// Time between two counts.
const PERIOD: Duration = Duration::from_secs(10);
/// Number of periods that are remembered.
const PERIODS: usize = 12;
/// Number of periods with orders from which on they are no coincidence.
const REPEATED: usize = 3;

#[derive(Default)]
pub struct ForeignOrders {
    seen: Mutex<OrderCounts>,
    /// Number of orders that this sidecar has given.
    own: AtomicU64,
    /// Number of switchovers that have begun or ended. It is odd during one, which gives orders of its own.
    switchovers: AtomicU64,
}

#[derive(Default)]
struct OrderCounts {
    last: Option<Count>,
    /// Number of foreign orders in each period, the newest last.
    periods: VecDeque<u64>,
    /// Address of a client whose last command was such an order.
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
    /// Returns the number of foreign orders since an earlier count.
    fn foreign_since(&self, last: &Self) -> u64 {
        if self.switchovers != last.switchovers || !self.switchovers.is_multiple_of(2) {
            return 0;
        }
        // A new role may be due to the sidecar of another node, or to Sentinels.
        let own = self.own.saturating_sub(last.own) + u64::from(self.follows != last.follows);
        self.orders.saturating_sub(last.orders).saturating_sub(own)
    }
}

/// A switchover whose orders are not foreign, until this value is dropped.
pub struct SwitchoverOrders<'a>(&'a AtomicU64);

impl Drop for SwitchoverOrders<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

impl ForeignOrders {
    /// Counts the orders until the connection ends.
    pub async fn watch(&self, options: &ConnectOptions) -> Result<(), StoreError> {
        let mut store = Connection::open(options).await?;
        // The server may have been restarted, and counts from zero then.
        self.seen.lock().last = None;
        loop {
            let mut ask = redis::pipe();
            ask.cmd("INFO").arg("replication").cmd("INFO").arg("commandstats");
            let (replication, stats): (String, String) = store.ask_all(&ask).await?;
            let replication = Info::from(replication);
            let stats = Info::from(stats);
            let is_order = |name: &str| matches!(name, "replicaof" | "slaveof");
            let orders = stats.calls().into_iter().filter(|(name, _)| is_order(name)).map(|(_, calls)| calls);
            let orders: u64 = orders.sum();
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

    /// Notes that this sidecar is about to give an order.
    pub fn count_own(&self) {
        self.own.fetch_add(1, Relaxed);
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

    /// Describes the orders, if somebody else repeats them.
    pub fn repeated(&self) -> Option<String> {
        let seen = self.seen.lock();
        let repeated = seen.periods.iter().filter(|orders| **orders > 0).count();
        let total: u64 = seen.periods.iter().sum();
        let minutes = PERIOD.as_secs() * PERIODS as u64 / 60;
        let from = seen.from.as_ref().map(|from| format!(", last from {from}")).unwrap_or_default();
        (repeated >= REPEATED).then(|| format!("REPLICAOF, {total} times within {minutes} minutes{from}"))
    }

    /// Returns the reason why an upgrade would be undone, if there is one.
    pub fn reason(&self) -> Option<String> {
        self.repeated().map(|orders| {
            format!(
                "somebody keeps telling it whom to follow ({orders}), and would undo the upgrade's steps: pause that for the \
                 upgrade, an operator of Kubernetes for example by scaling its deployment to 0"
            )
        })
    }
}

/// Returns the address of a client in a `CLIENT LIST` whose last command was an order, unless a sidecar or sentinel gave it.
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
