//! Links with `to = "master"`, which lead clients to whichever node is master.
//!
//! | module | holds |
//! |---|---|
//! | this one | watches the master's role, and gives orders to the carried connections |
//! | `connection` | one carried connection, from master to master |
//! | `exchange` | moves its bytes |
//! | `scripts` | the scripts that clients have given to the master |

pub mod connection;
mod exchange;
mod scripts;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use segue_config::LinkTarget;
use segue_core::PeerName;
use segue_store::{
    carried::{CarriedClients, Master, STEP_TIME_MAX},
    driver::DriverError,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::TaskTracker;

use super::{context::RelayContext, link::Link};
use scripts::Scripts;

/// Time between two checks of the master's role while clients send commands.
const CHECK_PERIOD: Duration = Duration::from_millis(100);
/// The same while they don't.
const IDLE_CHECK_PERIOD: Duration = Duration::from_millis(500);
/// Time limit for all connections to reach the new master.
const RESUME_TIME_MAX: Duration = Duration::from_secs(5);
/// Pause before a master that answers is asked again for its switchovers, after it has refused.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);

/// What all carried connections are to do.
#[derive(Clone, Debug)]
enum Order {
    /// Pass commands on: to this master after a switchover, or else to the same as before.
    Serve(Option<Master>),
    Hold,
    MoveListeners(Master),
}

/// The carried connections.
pub struct Carried {
    /// A connection has a token of the last order that it has carried out.
    orders: watch::Sender<(Order, TaskTracker)>,
    /// Held while an order wakes the connections. The channel shows an order before it wakes anybody, so a connection could obey it,
    /// wait for the next one, and have its only wake-up used up by the first.
    waking: Mutex<()>,
    /// True while connections are on their way to a new master.
    is_resuming: AtomicBool,
    scripts: Mutex<Scripts>,
}

impl Default for Carried {
    fn default() -> Self {
        Self {
            orders: watch::Sender::new((Order::Serve(None), TaskTracker::new())),
            waking: Mutex::default(),
            is_resuming: AtomicBool::new(false),
            scripts: Mutex::default(),
        }
    }
}

impl Carried {
    /// Gives an order, and waits until the connections have carried it out.
    async fn order(&self, order: Order, time_max: Duration) {
        let (_, previous) = {
            let _waking = self.waking.lock();
            self.orders.send_replace((order, TaskTracker::new()))
        };
        previous.close();
        let _late = timeout(time_max, previous.wait()).await;
    }

    fn is_serving(&self) -> bool {
        matches!(self.orders.borrow().0, Order::Serve(_))
    }

    fn is_moving(&self) -> bool {
        !self.is_serving() || self.is_resuming.load(Relaxed)
    }
}

#[async_trait]
impl CarriedClients for Carried {
    fn scripts(&self) -> Vec<Bytes> {
        self.scripts.lock().all()
    }

    async fn hold(&self) {
        self.order(Order::Hold, STEP_TIME_MAX).await;
    }

    async fn move_listeners(&self, to: &Master) {
        self.order(Order::MoveListeners(to.clone()), STEP_TIME_MAX).await;
    }

    async fn resume(&self, on: &Master) {
        self.is_resuming.store(true, Relaxed);
        self.order(Order::Serve(Some(on.clone())), RESUME_TIME_MAX).await;
        self.is_resuming.store(false, Relaxed);
    }
}

/// Carries clients across switchovers, and disconnects them from a server that has lost the master's role in any other way.
pub async fn watch(context: Arc<RelayContext>) {
    let watch = async {
        loop {
            let is_needed = carries(&context) || !links(&context).is_empty();
            let master = if is_needed { disconnect_strays(&context).await } else { None };
            if !context.carried.is_serving() {
                // The outcome of the switchover is unknown.
                context.carried.order(Order::Serve(None), Duration::ZERO).await;
            }
            let Some(master) = master else {
                sleep(if links(&context).is_empty() { IDLE_CHECK_PERIOD } else { CHECK_PERIOD }).await;
                continue;
            };
            tokio::select! {
                () = follow(&context, &master) => {}
                () = await_change(&context, &master) => {}
            }
        }
    };
    context.stop.run_until_cancelled(watch).await;
}

fn carries(context: &RelayContext) -> bool {
    !context.config().carrying_links.is_empty()
}

/// Waits for a switchover of this master, and follows it.
async fn follow(context: &RelayContext, master: &PeerName) {
    if !carries(context) {
        return sleep(IDLE_CHECK_PERIOD).await;
    }
    let started = Instant::now();
    let followed = context.directory.follow_switchover(master, &context.carried).await;
    if let Err(error) = &followed
        && let Some(unsaid) = context.log_allowed("carry")
    {
        tracing::warn!(%error, unsaid, "clients can't be carried across a switchover, and are disconnected instead");
    }
    if context.carried.is_serving() {
        let is_refusal = matches!(followed, Err(DriverError::Failed(_)));
        tokio::time::sleep_until(started + if is_refusal { REFUSED_PAUSE } else { CHECK_PERIOD }).await;
    }
}

/// Returns once this node is no longer master, unless a switchover is being followed.
async fn await_change(context: &RelayContext, master: &PeerName) {
    let (mut bytes, mut checked) = (0, Instant::now());
    loop {
        sleep(CHECK_PERIOD).await;
        let links = links(context);
        let before = std::mem::replace(&mut bytes, links.iter().map(|link| link.bytes()).sum());
        let is_due = bytes != before || checked.elapsed() >= IDLE_CHECK_PERIOD;
        // Connections that are moving count as strays until they have arrived.
        if !is_due || context.carried.is_moving() {
            continue;
        }
        checked = Instant::now();
        let is_changed = !context.directory.is_master(master).await
            || links.iter().any(|link| !leads_to(context, link, master));
        if is_changed && !context.carried.is_moving() {
            return;
        }
    }
}

/// Finds the master, and ends the links that lead to another node.
async fn disconnect_strays(context: &RelayContext) -> Option<PeerName> {
    let links = links(context);
    let master = context.master.find_now(&context.directory).await?;
    links.iter().filter(|link| !leads_to(context, link, &master)).for_each(|link| close(context, link));
    Some(master)
}

/// Ends a link that can't be carried. Its connection and the watcher may both get here, and it is counted once.
fn close(context: &RelayContext, link: &Link) {
    let _exclusive = link.info();
    if !link.end.is_cancelled() {
        link.end.cancel();
        context.metrics.master_link_moves.with_label_values(&["closed"]).inc();
    }
}

fn leads_to(context: &RelayContext, link: &Link, node: &PeerName) -> bool {
    link.info().listener.name.as_ref().unwrap_or(context.directory.own_name()) == node
}

fn links(context: &RelayContext) -> Vec<Arc<Link>> {
    let config = context.config();
    let listeners: Vec<_> =
        config.links.iter().filter(|link| link.to == LinkTarget::Master).map(|link| link.listen).collect();
    if listeners.is_empty() {
        return Vec::new();
    }
    context.links.lock().values().filter(|link| listeners.contains(&link.listen)).cloned().collect()
}
