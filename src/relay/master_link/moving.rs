//! How a single client connection performs the steps of a switchover. Each step is announced to the connections as an *order*.
//!
//! An idle connection may skip any number of orders that don't affect it. Each step therefore depends only on the latest order
//! and the connection's current state, never on the previous order.

use std::{
    sync::Arc,
    task::{Context, Poll},
};

use segue_core::carry::{Carrier, Part, Standing};
use segue_store::carried::Master;

use super::{
    exchange::{Exchange, Flow},
    head_start::{HeadStart, HeadStartStage},
    node_of,
    roster::{Order, Phase, Progress, Status, Turn},
    standby::{Slot, Standby, Target},
};
use crate::{
    context::RelayContext,
    link::{
        Link,
        admission::LinkPermit,
        route::{Route, link_to},
    },
};

/// Borrows a client connection's link, route and buffers for the duration of a switchover step.
pub struct Mover<'a, 'b> {
    pub context: &'a RelayContext,
    pub link: &'b Link,
    pub route: &'b Route,
    pub exchange: &'b mut Exchange<'a>,
    /// True if the connection has already read the input that arrived before its task was last woken.
    pub has_advanced: bool,
}

/// What the connection should do after a switchover step.
pub enum Next {
    Report(Progress),
    /// The connection must perform I/O before the next step.
    Advance,
    Switch(Box<Standby>, Master),
    Close(String),
}

const DONE: Next = Next::Report(Progress::Done);
const CONNECTING: Next = Next::Report(Progress::Pending("the new master has not answered"));
const UNCALLED: Next = Next::Report(Progress::Pending("the sidecar is overloaded"));

/// A subscriber's progress in moving to the new master.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Feed {
    #[default]
    Flowing,
    /// The subscriber has sent the old master a flush request, whose reply will follow the last message.
    Flushing,
    /// The subscriber has received all of the old master's messages.
    Flushed,
    /// The standby connection subscribed on the future master ahead of the write pause, so it receives every later message.
    InPlace,
}

/// One connection's progress through a switchover.
pub struct Move<'a> {
    turn: Turn,
    is_done: bool,
    standby: Option<Slot<'a>>,
    feed: Feed,
    head_start: Option<HeadStart>,
}

impl<'a> Move<'a> {
    /// Creates a connection's switchover state, with the step `order` already marked as complete.
    pub fn after(order: Arc<Order>) -> Self {
        let turn = Turn { order, is_awaited: false, is_called: false, is_late: false };
        Self { turn, is_done: true, standby: None, feed: Feed::Flowing, head_start: None }
    }

    pub fn order(&self) -> &Order {
        &self.turn.order
    }

    pub fn is_at_rest(&self) -> bool {
        self.is_done && self.order().phase == Phase::Serve
    }

    pub fn flow(&self) -> Flow {
        match self.order().phase {
            Phase::Serve if self.is_done => Flow::Free,
            Phase::Settle if !self.is_done => Flow::Settling,
            Phase::SubscribeQuiet if !self.is_done && self.head_start.is_some() => Flow::Settling,
            Phase::Settle | Phase::Connect | Phase::SubscribeQuiet => Flow::Absorbing,
            _ if matches!(self.feed, Feed::Flushed | Feed::InPlace) => Flow::Sealed,
            Phase::Hold | Phase::Subscribe | Phase::MoveBlocked | Phase::Serve => Flow::Held,
        }
    }

    pub fn begin_turn(&mut self, turn: Turn) {
        if turn.order.number != self.order().number {
            self.is_done = false;
            // Each order gets an attempt of its own.
            if self.standby.as_ref().is_some_and(Slot::has_failed) {
                (self.standby, self.head_start) = (None, None);
            }
            // The connection may have slept through the end of an earlier attempt.
            let has_subscribed = self.feed != Feed::Flowing;
            if turn.order.phase == Phase::Settle || turn.order.phase == Phase::Hold && has_subscribed {
                self.drop_standby();
            }
        }
        self.turn = turn;
    }

    pub fn end_turn(&mut self, progress: &Progress, is_in_time: bool) {
        let has_subscribed = self.order().phase == Phase::Subscribe && matches!(progress, Progress::Done);
        if has_subscribed && is_in_time && self.feed == Feed::Flushed {
            self.feed = Feed::InPlace;
        }
    }

    /// Returns the connection's status, from which a switchover decides whether to wake it and wait for it. Also registers the
    /// waker for any activity on the standby connection.
    pub fn status(&mut self, cx: &mut Context<'_>, exchange: &Exchange<'_>) -> Status {
        let has_message = self.standby.as_mut().is_some_and(|slot| slot.has_news(cx));
        let carrier = exchange.carrier();
        Status {
            is_settled: is_settled(carrier.standing()),
            is_subscriber: carrier.is_subscribed() && self.stage() != Some(HeadStartStage::Aligned),
            is_blocked: is_blocked(exchange),
            is_waiting: has_message || exchange.has_held_input(),
        }
    }

    /// Performs as much of the current switchover step as is possible without I/O on the connection to the old master.
    pub fn step(&mut self, cx: &mut Context<'_>, mover: &mut Mover<'a, '_>) -> Next {
        let order = self.turn.order.clone();
        let carrier = mover.exchange.carrier();
        self.review_head_start(cx, carrier);
        let next = match (order.phase, &order.master) {
            (Phase::Settle | Phase::Serve, _) if self.is_done => DONE,
            (Phase::Connect, Some(to)) if self.turn.is_awaited => self.connect(cx, mover, to),
            (Phase::SubscribeQuiet, _) => self.subscribe_quiet(cx, mover),
            (Phase::Subscribe, Some(to)) if carrier.is_subscribed() => self.subscribe(cx, mover, to),
            (Phase::MoveBlocked, Some(to)) if is_blocked(mover.exchange) => self.arrive(cx, mover, to),
            (Phase::Settle | Phase::Hold | Phase::Subscribe | Phase::MoveBlocked, _) => settle(mover),
            (Phase::Serve, Some(on)) if self.can_wait_for_call(cx, mover, on) => UNCALLED,
            (Phase::Serve, Some(on)) => self.arrive(cx, mover, on),
            (Phase::Serve, None) => self.stay(mover),
            (Phase::Connect, _) => DONE,
        };
        self.is_done |= matches!(next, Next::Report(Progress::Done));
        next
    }

    /// Opens the standby connection to the successor ahead of the switchover.
    fn connect(&mut self, cx: &mut Context<'_>, mover: &Mover<'a, '_>, to: &Master) -> Next {
        if self.standby.is_none() {
            // Without a spare file, the connection is opened when it is needed.
            let Some(permit) = mover.context.admission.admit_standby() else { return DONE };
            self.standby = Some(mover.open_standby(to, Some(permit)));
            self.head_start = HeadStart::begin(mover.exchange.carrier());
        }
        match self.standby.as_mut().map(|slot| slot.poll(cx)) {
            Some(Poll::Pending) => CONNECTING,
            Some(Poll::Ready(Err(why))) => Next::Report(Progress::Failed(why.to_owned())),
            Some(Poll::Ready(Ok(_))) | None => DONE,
        }
    }

    /// Performs the next stage of subscribing on the future master ahead of the write pause; see [`HeadStart`].
    fn subscribe_quiet(&mut self, cx: &mut Context<'_>, mover: &mut Mover<'a, '_>) -> Next {
        let (Some(head_start), Some(slot)) = (&mut self.head_start, &mut self.standby) else { return DONE };
        let carrier = mover.exchange.carrier();
        match (head_start.stage, slot.poll(cx)) {
            (HeadStartStage::Aligned, _) => return DONE,
            (_, Poll::Pending) => return CONNECTING,
            (_, Poll::Ready(Err(why))) => return Next::Report(Progress::Failed(why.to_owned())),
            _ if carrier.standing() != Standing::Idle => {
                return Next::Report(Progress::Pending(carrier.obstacle()));
            }
            (HeadStartStage::Marked, _) => {
                head_start.stage = HeadStartStage::Subscribing;
                self.standby = self.standby.take().map(|slot| slot.subscribe_early(carrier));
            }
            (HeadStartStage::Subscribing, _) => {
                head_start.stage = HeadStartStage::Flushing;
                mover.exchange.flush();
            }
            (HeadStartStage::Flushing, _) => head_start.stage = HeadStartStage::Aligned,
        }
        Next::Advance
    }

    /// Decides whether the subscriptions made early on the future master are still usable. They are kept once the old master has
    /// been demoted, and cancelled if a message arrives or the session changes before then.
    fn review_head_start(&mut self, cx: &mut Context<'_>, carrier: &dyn Carrier) {
        let (Some(head_start), Some(slot)) = (self.head_start, &mut self.standby) else { return };
        let Order { phase, master, .. } = &*self.turn.order;
        let is_aligned = head_start.stage == HeadStartStage::Aligned;
        let is_parked = matches!(phase, Phase::Subscribe | Phase::MoveBlocked | Phase::Serve)
            && master.as_ref().is_some_and(|master| master.node == slot.node);
        let is_usable = if is_parked {
            is_aligned && carrier.standing() == Standing::Idle
        } else {
            (is_aligned || !phase.holds_commands()) && !slot.has_news(cx)
        };
        if !is_usable || !head_start.is_valid(carrier) {
            self.head_start = None;
            self.standby = self.standby.take().map(Slot::withdraw);
        } else if is_parked {
            self.feed = Feed::InPlace;
        }
    }

    fn stage(&self) -> Option<HeadStartStage> {
        self.head_start.map(|head_start| head_start.stage)
    }

    fn drop_standby(&mut self) {
        (self.standby, self.feed, self.head_start) = (None, Feed::Flowing, None);
    }

    /// Receives the old master's last pub/sub messages while restoring the client's subscriptions on its standby connection to
    /// the new master.
    fn subscribe(&mut self, cx: &mut Context<'_>, mover: &mut Mover<'a, '_>, to: &Master) -> Next {
        match (self.feed, mover.exchange.carrier().standing()) {
            (Feed::InPlace, _) => return DONE,
            (Feed::Flowing, Standing::Idle) => {
                mover.exchange.flush();
                self.feed = Feed::Flushing;
                return Next::Advance;
            }
            (Feed::Flushing, Standing::Idle) | (_, Standing::Detached) => self.feed = Feed::Flushed,
            // Its subscriptions may still change.
            (Feed::Flowing, Standing::Busy) => return settle(mover),
            _ => {}
        }
        match self.poll_standby(cx, mover, to, Part::Subscriptions) {
            Poll::Ready(Err(why)) => Next::Report(Progress::Failed(why)),
            Poll::Pending => CONNECTING,
            Poll::Ready(Ok(())) if self.feed == Feed::Flushed => DONE,
            Poll::Ready(Ok(())) => Next::Report(Progress::Pending("its last messages have not arrived")),
        }
    }

    /// Returns whether this connection is idle and can put off moving until the switchover wakes it explicitly. The old master
    /// closes all idle connections at once, and moving them all at that moment would delay the busy ones.
    fn can_wait_for_call(&mut self, cx: &mut Context<'_>, mover: &Mover<'a, '_>, to: &Master) -> bool {
        let exchange = &*mover.exchange;
        let carrier = mover.exchange.carrier();
        let is_idle = matches!(carrier.standing(), Standing::Idle | Standing::Detached)
            && (!carrier.is_listening() || self.feed == Feed::InPlace && !is_blocked(exchange))
            && !exchange.has_held_input()
            && !exchange.is_abandoned();
        !self.turn.is_called
            && is_idle
            && node_of(mover.context, mover.link) != to.node
            && self.standby.as_mut().is_some_and(|slot| !slot.has_news(cx))
    }

    /// Moves the connection to the server that ended up as master, or closes it if it can't be moved.
    fn arrive(&mut self, cx: &mut Context<'_>, mover: &Mover<'a, '_>, to: &Master) -> Next {
        let carrier = mover.exchange.carrier();
        let standing = carrier.standing();
        if node_of(mover.context, mover.link) == to.node && standing != Standing::Detached {
            return self.stay(mover);
        }
        match standing {
            // The connection ends once its client has received everything.
            Standing::Broken(_) | Standing::Foreign => {
                return Next::Report(Progress::Failed("it is being closed".into()));
            }
            Standing::Bound => return Next::Close(carrier.obstacle().to_owned()),
            Standing::Busy if self.turn.is_late && mover.has_advanced => {
                return Next::Close(carrier.obstacle().to_owned());
            }
            // A blocking command may still run until the old master has dropped it.
            Standing::Busy | Standing::Blocked => return Next::Report(Progress::Pending(carrier.obstacle())),
            Standing::Idle | Standing::Detached => {}
        }
        if mover.exchange.is_abandoned() && carrier.is_listening() {
            return Next::Close("its client has left".to_owned());
        }
        if carrier.is_subscribed() {
            let is_in_place =
                self.feed == Feed::InPlace && self.standby.as_ref().is_some_and(|slot| slot.node == to.node);
            if !is_in_place {
                return Next::Close(
                    "its subscriptions were not in place on the new master in time".to_owned(),
                );
            }
        } else {
            match self.poll_standby(cx, mover, to, Part::Settings) {
                Poll::Pending => return CONNECTING,
                Poll::Ready(Err(why)) => return Next::Close(why),
                Poll::Ready(Ok(())) => {}
            }
        }
        (self.feed, self.head_start) = (Feed::Flowing, None);
        match self.standby.take().and_then(Slot::into_ready) {
            Some(standby) => Next::Switch(standby, to.clone()),
            None => CONNECTING,
        }
    }

    /// Drops the standby and resumes the connection on its current server.
    fn stay(&mut self, mover: &Mover<'a, '_>) -> Next {
        self.drop_standby();
        // The switchover may have dropped a blocking command, which is then repeated.
        if mover.has_advanced { DONE } else { Next::Advance }
    }

    /// Polls until the standby connection to `to` is open and the client's current session state has been restored on it, up to
    /// and including `part`.
    fn poll_standby(
        &mut self,
        cx: &mut Context<'_>,
        mover: &Mover<'a, '_>,
        to: &Master,
        part: Part,
    ) -> Poll<Result<(), String>> {
        let carrier = mover.exchange.carrier();
        self.standby.take_if(|slot| slot.node != to.node);
        loop {
            let slot = self.standby.get_or_insert_with(|| mover.open_standby(to, None));
            let standby = std::task::ready!(slot.poll(cx)).map_err(str::to_owned)?;
            if standby.replayed == Some(Part::Subscriptions) && part == Part::Subscriptions {
                return Poll::Ready(Ok(()));
            }
            // Without subscriptions, a server has nothing to send unless it is closing the connection.
            if standby.replayed == Some(Part::Subscriptions)
                || standby.has_news(cx)
                || !standby.matches(carrier)
            {
                self.standby = None;
            } else if part == Part::Settings || standby.replayed.is_none() {
                return Poll::Ready(Ok(()));
            } else {
                self.standby = self.standby.take().map(|slot| slot.subscribe(carrier));
            }
        }
    }
}

impl<'a> Mover<'a, '_> {
    fn open_standby(&self, to: &Master, permit: Option<LinkPermit<'a>>) -> Slot<'a> {
        let Self { context, route, .. } = *self;
        let link = link_to(context, &route.configured, to.node.clone());
        let target =
            Target { context, link, stranger: route.stranger, entrance: route.entrance.clone(), permit };
        Slot::open(to.node.clone(), target, self.exchange.carrier())
    }
}

fn settle(mover: &Mover<'_, '_>) -> Next {
    let carrier = mover.exchange.carrier();
    if is_settled(carrier.standing()) { DONE } else { Next::Report(Progress::Pending(carrier.obstacle())) }
}

/// Returns whether a session in this state has reached a point at which it can move, so that a switchover need not wait for it.
const fn is_settled(standing: Standing) -> bool {
    !matches!(standing, Standing::Busy | Standing::Bound)
}

fn is_blocked(exchange: &Exchange<'_>) -> bool {
    let carrier = exchange.carrier();
    carrier.is_listening() && matches!(carrier.standing(), Standing::Blocked | Standing::Detached)
}
