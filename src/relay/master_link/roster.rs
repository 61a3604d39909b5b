//! The registry of client connections that move with the master. A switchover announces each of its steps here as an *order*, and
//! waits for the connections to complete it.
//!
//! An order wakes only the connections that have work to do for it. The others see it the next time their client or server wakes
//! them, so held clients never wait for idle connections.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Waker,
    time::Duration,
};

use parking_lot::Mutex;
use segue_store::carried::{Master, NotReady};
use tokio::{
    sync::{Notify, watch},
    time::{sleep, timeout},
};

/// Number of connections to wake per batch for a switchover step that isn't urgent. Batches are small because active clients on
/// the same thread queue behind them.
const BATCH_CONNECTIONS: usize = 32;
const BATCH_PAUSE: Duration = Duration::from_millis(1);

/// The phases of a switchover, which correspond to the steps of [`CarriedClients`](segue_store::carried::CarriedClients).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Serve,
    Settle,
    Connect,
    SubscribeQuiet,
    Hold,
    Subscribe,
    MoveBlocked,
}

impl Phase {
    pub const fn holds_commands(self) -> bool {
        matches!(self, Self::Hold | Self::Subscribe | Self::MoveBlocked)
    }
}

#[derive(Debug, Default)]
pub struct Order {
    pub number: u64,
    pub phase: Phase,
    /// The server that connections should prepare for or move to. If `None`, they stay on their current server.
    pub master: Option<Master>,
}

/// A connection's last reported state. The default value means that its state is unknown.
#[derive(Clone, Copy, Debug, Default)]
pub struct Status {
    /// True if the connection's session is ready to move.
    pub is_settled: bool,
    /// True if the client is a pub/sub subscriber whose standby connection to the future master isn't ready to take over yet.
    pub is_subscriber: bool,
    pub is_blocked: bool,
    /// True if the connection is holding back a command or a message.
    pub is_waiting: bool,
}

/// A connection's progress on the current switchover step.
#[derive(Debug)]
pub enum Progress {
    Pending(&'static str),
    Done,
    Failed(String),
}

/// Selects the connections that must perform a switchover step.
#[derive(Clone, Copy)]
pub enum Audience {
    /// All connections, woken in batches.
    Everybody,
    /// Connections whose status matches the predicate, plus all that aren't yet ready to move. They are all woken at once.
    Only(fn(&Status) -> bool),
}

struct Entry {
    client: SocketAddr,
    waker: Waker,
    status: Status,
    /// Why the connection has not yet completed the current switchover step. `None` if the step isn't waiting for this
    /// connection.
    obstacle: Option<&'static str>,
    is_late: bool,
}

#[derive(Default)]
struct State {
    order: Arc<Order>,
    entries: BTreeMap<u64, Entry>,
    last_id: u64,
    /// Number of connections that have yet to complete the current switchover step.
    awaited: usize,
    /// ID of the last connection woken for the current switchover step. Connections are woken in batches, by ascending ID.
    called_up_to: u64,
    failed: Option<NotReady>,
}

pub struct Roster {
    state: Mutex<State>,
    /// The sequence number of the current switchover step, so that connections can check for a new step without locking.
    number: AtomicU64,
    completed: Notify,
    /// False while a switchover is holding back client commands.
    is_open: watch::Sender<bool>,
}

impl Default for Roster {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            number: AtomicU64::new(0),
            completed: Notify::new(),
            is_open: watch::Sender::new(true),
        }
    }
}

impl Roster {
    pub fn order(&self) -> Arc<Order> {
        self.state.lock().order.clone()
    }

    pub fn len(&self) -> usize {
        self.state.lock().entries.len()
    }

    pub fn has_any(&self, is_wanted: fn(&Status) -> bool) -> bool {
        self.state.lock().entries.values().any(|entry| is_wanted(&entry.status))
    }

    /// Waits until client commands are no longer being held back, and returns the switchover step that is current at that point.
    pub async fn await_open(&self) -> Arc<Order> {
        loop {
            let order = self.order();
            if !order.phase.holds_commands() {
                return order;
            }
            // This fails only without a sender, which `self` has.
            drop(self.is_open.subscribe().wait_for(|is_open| *is_open).await);
        }
    }

    pub fn join(&self, client: SocketAddr, waker: Waker) -> Seat<'_> {
        let mut state = self.state.lock();
        state.last_id += 1;
        let id = state.last_id;
        state
            .entries
            .insert(id, Entry { client, waker, status: Status::default(), obstacle: None, is_late: false });
        Seat { roster: self, id }
    }

    /// Announces a switchover step and waits until all connections in `audience` have completed it.
    ///
    /// # Errors
    /// A connection failed, or `stall_time_max` passed without any further connection completing the step.
    pub async fn direct(
        &self,
        phase: Phase,
        master: Option<&Master>,
        audience: Audience,
        stall_time_max: Duration,
    ) -> Result<(), NotReady> {
        let wakers = self.publish(phase, master, audience);
        match audience {
            Audience::Only(_) => self.call(&wakers),
            Audience::Everybody => {
                for batch in wakers.chunks(BATCH_CONNECTIONS) {
                    self.call(batch);
                    if batch.len() == BATCH_CONNECTIONS {
                        sleep(BATCH_PAUSE).await;
                    }
                }
            }
        }
        let mut awaited = self.state.lock().awaited;
        while awaited > 0 {
            let is_stalled = timeout(stall_time_max, self.completed.notified()).await.is_err();
            let before = std::mem::replace(&mut awaited, self.state.lock().awaited);
            if is_stalled && awaited == before {
                break;
            }
        }
        self.state.lock().conclude()
    }

    /// Resumes all connections on their current server, unless the switchover has already told them to resume.
    pub fn release(&self) {
        if self.order().phase != Phase::Serve {
            self.call(&self.publish(Phase::Serve, None, Audience::Everybody));
        }
    }

    fn call(&self, batch: &[(u64, Waker)]) {
        if let Some((last, _)) = batch.last() {
            self.state.lock().called_up_to = *last;
        }
        batch.iter().for_each(|(_, waker)| waker.wake_by_ref());
    }

    /// Makes `phase` the current switchover step, and returns the IDs and wakers of the connections that must perform it.
    fn publish(&self, phase: Phase, master: Option<&Master>, audience: Audience) -> Vec<(u64, Waker)> {
        let mut state = self.state.lock();
        let number = state.order.number + 1;
        state.order = Arc::new(Order { number, phase, master: master.cloned() });
        let mut wakers = Vec::new();
        for (id, entry) in &mut state.entries {
            // A switchover that goes on without a connection doesn't wait for it again while others are held.
            let is_skipped = entry.is_late && phase.holds_commands();
            let is_included = match audience {
                Audience::Everybody => true,
                Audience::Only(is_concerned) => {
                    !is_skipped && (is_concerned(&entry.status) || !entry.status.is_settled)
                }
            };
            entry.obstacle = is_included.then_some("the sidecar is overloaded");
            wakers.extend(is_included.then(|| (*id, entry.waker.clone())));
        }
        (state.awaited, state.called_up_to, state.failed) = (wakers.len(), 0, None);
        self.number.store(number, Ordering::Release);
        self.is_open.send_replace(!phase.holds_commands());
        wakers
    }
}

impl State {
    /// Stops waiting for the current switchover step, marks the connections that haven't completed it as late, and returns the
    /// outcome.
    fn conclude(&mut self) -> Result<(), NotReady> {
        let mut not_ready = self.failed.take();
        if std::mem::take(&mut self.awaited) > 0 {
            let phase = self.order.phase;
            for entry in self.entries.values_mut() {
                let Some(why) = entry.obstacle.take() else { continue };
                entry.is_late |= phase == Phase::Settle || phase.holds_commands();
                count_in(&mut not_ready, entry.client, why);
            }
        }
        not_ready.map_or(Ok(()), Err)
    }
}

fn count_in(not_ready: &mut Option<NotReady>, client: SocketAddr, why: &str) {
    not_ready.get_or_insert_with(|| NotReady { count: 0, client, why: why.to_owned() }).count += 1;
}

/// A client connection's entry in the [`Roster`]. Dropping it removes the connection from the roster.
pub struct Seat<'a> {
    roster: &'a Roster,
    id: u64,
}

/// The current switchover step and one connection's part in it, as read when that connection's task wakes up.
pub struct Turn {
    pub order: Arc<Order>,
    /// True if the switchover is waiting for this connection to complete the current step.
    pub is_awaited: bool,
    /// True if the switchover has woken this connection to perform the current step. False if only client or server traffic woke
    /// it.
    pub is_called: bool,
    /// True if the switchover has proceeded without this connection.
    pub is_late: bool,
}

impl Seat<'_> {
    pub fn has_order_after(&self, order: &Order) -> bool {
        self.roster.number.load(Ordering::Acquire) != order.number
    }

    /// Called when the connection's task wakes up, and returns the current switchover step. Until [`Self::end_turn`], the
    /// connection counts as not ready to move, so any new step waits for it.
    pub fn begin_turn(&self) -> Turn {
        let mut state = self.roster.state.lock();
        let mut turn =
            Turn { order: state.order.clone(), is_awaited: false, is_called: false, is_late: false };
        if let Some(entry) = state.entries.get_mut(&self.id) {
            entry.status.is_settled = false;
            (turn.is_awaited, turn.is_late) = (entry.obstacle.is_some(), entry.is_late);
        }
        turn.is_called = turn.is_awaited && self.id <= state.called_up_to;
        turn
    }

    /// Reports the connection's status and its progress on the switchover step `order`. Returns false if a newer step has been
    /// announced in the meantime.
    pub fn end_turn(&self, order: &Order, status: Status, progress: &Progress) -> bool {
        let mut state = self.roster.state.lock();
        let State { order: current, entries, failed, .. } = &mut *state;
        let Some(entry) = entries.get_mut(&self.id).filter(|_| current.number == order.number) else {
            return false;
        };
        entry.status = status;
        entry.is_late &= !status.is_settled;
        let was_awaited = entry.obstacle.is_some();
        match progress {
            Progress::Pending(why) => {
                entry.obstacle = was_awaited.then_some(why);
                return true;
            }
            Progress::Done if order.phase == Phase::Serve => {
                (entry.status, entry.is_late) = (Status::default(), false)
            }
            Progress::Failed(why) if was_awaited => count_in(failed, entry.client, why),
            Progress::Done | Progress::Failed(_) => {}
        }
        entry.obstacle = None;
        if was_awaited {
            self.count_completion(&mut state);
        }
        true
    }

    fn count_completion(&self, state: &mut State) {
        state.awaited -= 1;
        if state.awaited == 0 {
            self.roster.completed.notify_one();
        }
    }
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        let mut state = self.roster.state.lock();
        if state.entries.remove(&self.id).is_some_and(|entry| entry.obstacle.is_some()) {
            self.count_completion(&mut state);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const STALL: Duration = Duration::from_millis(100);
    const SETTLED: Status =
        Status { is_settled: true, is_subscriber: false, is_blocked: false, is_waiting: false };

    fn join(roster: &Roster, port: u16) -> Seat<'_> {
        roster.join(SocketAddr::from(([127, 0, 0, 1], port)), Waker::noop().clone())
    }

    fn report(seat: &Seat<'_>, status: Status, progress: &Progress) {
        assert!(seat.end_turn(&seat.begin_turn().order, status, progress));
    }

    #[tokio::test(start_paused = true)]
    async fn an_order_waits_as_long_as_connections_complete_it() {
        let roster = Roster::default();
        let seats: Vec<_> = (0..1000).map(|port| join(&roster, port)).collect();
        let work = async {
            for seat in &seats {
                sleep(STALL * 9 / 10).await;
                report(seat, SETTLED, &Progress::Done);
            }
        };
        let (result, ()) =
            tokio::join!(roster.direct(Phase::Connect, None, Audience::Everybody, STALL), work);
        result.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_hold_waits_only_for_unsettled_connections_and_reports_those_that_stall() {
        let roster = Roster::default();
        let [idle, stuck] = [1, 2].map(|port| join(&roster, port));
        report(&idle, SETTLED, &Progress::Pending(""));
        let work = async {
            assert_eq!([&idle, &stuck].map(|seat| seat.begin_turn().is_awaited), [false, true]);
            report(&idle, SETTLED, &Progress::Done);
            report(&stuck, Status::default(), &Progress::Pending("it has an open WATCH"));
        };
        let hold = roster.direct(Phase::Hold, None, Audience::Only(|_| false), STALL);
        let (result, ()) = tokio::join!(biased; hold, work);
        assert_eq!(
            result.unwrap_err().to_string(),
            "the connection from 127.0.0.1:2 is not ready, because it has an open WATCH"
        );

        let started = Instant::now();
        roster.direct(Phase::Subscribe, None, Audience::Only(|_| false), STALL).await.unwrap();
        assert!(started.elapsed().is_zero() && stuck.begin_turn().is_late);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_closes_is_no_longer_awaited() {
        let roster = Roster::default();
        let seat = join(&roster, 1);
        let settle = roster.direct(Phase::Settle, None, Audience::Everybody, STALL);
        let (result, ()) = tokio::join!(biased; settle, async { drop(seat) });
        result.unwrap();
    }
}
