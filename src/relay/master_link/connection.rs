//! One client's connection, which a link carries from master to master.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll};

use bytes::BytesMut;
use segue_base::tls::Stream;
use segue_core::carry::{Carrier, Standing};
use segue_store::carried::Master;
use tokio::{io::AsyncWriteExt, sync::watch, task::unconstrained, time::timeout};
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

use super::{Order, exchange::Exchange, leads_to};
use crate::{
    accept,
    context::RelayContext,
    copy,
    link::{EndReason, FLUSH_TIME_MAX, Link},
    route::{ListenerKind, Route, link_to},
};

/// A connection that may be opened, because no switchover is under way. The next one waits for it.
pub struct Ticket {
    carrier: Box<dyn Carrier>,
    orders: watch::Receiver<(Order, TaskTracker)>,
    token: TaskTrackerToken,
}

impl Ticket {
    /// Waits for the end of any switchover. Returns `None` if this listener carries no connections.
    pub async fn get(context: &RelayContext, kind: &ListenerKind) -> Option<Self> {
        if !context.config().carrying_links.contains(&kind.listen()) {
            return None;
        }
        let carrier = context.protocol().open_carrier()?;
        let mut orders = context.carried.orders.subscribe();
        let is_serving = orders.wait_for(|(order, _)| matches!(order, Order::Serve(_)));
        let token = context.stop.run_until_cancelled(is_serving).await?.ok()?.1.token();
        Some(Self { carrier, orders, token })
    }
}

/// The end of a carried connection.
pub enum Outcome {
    Ended(EndReason),
    /// The connection needs translation, beginning with these bytes of the dialer.
    Foreign(BytesMut),
}

/// What a connection still has to do for the latest order.
enum Task {
    /// Nothing.
    Serve,
    /// Wait until the session could move.
    Settle,
    /// Move to this master as soon as the session can.
    Move(Master),
    /// Wait until the new master has the session.
    Restore,
}

/// Reasons to stop moving bytes.
enum Event {
    Ordered,
    TaskCanProceed,
    Outcome(Outcome),
    Foreign,
    Broken(&'static str),
}

struct Connection<'a> {
    context: &'a RelayContext,
    /// Each master has a link of its own in the table.
    link: &'a mut Arc<Link>,
    route: &'a mut Route,
    streams: &'a mut [Stream; 2],
    exchange: Exchange<'a>,
    orders: watch::Receiver<(Order, TaskTracker)>,
    order: (Order, TaskTracker),
    _token: TaskTrackerToken,
    task: Task,
}

/// Serves a client until its connection ends.
pub async fn run(
    context: &RelayContext,
    link: &mut Arc<Link>,
    route: &mut Route,
    streams: &mut [Stream; 2],
    Ticket { carrier, orders, token }: Ticket,
) -> Outcome {
    link.info().client = true;
    let (exchange, order) =
        (Exchange::new(carrier, &context.carried), (Order::Serve(None), token.task_tracker().clone()));
    let mut connection = Connection {
        context,
        link,
        route,
        streams,
        exchange,
        orders,
        order,
        _token: token,
        task: Task::Serve,
    };
    let outcome = loop {
        let result = match connection.next_event().await {
            Event::Ordered => connection.obey(),
            // Boxed, because each idle connection keeps room for its largest step.
            Event::TaskCanProceed => Box::pin(connection.proceed()).await,
            Event::Outcome(outcome) => break outcome,
            Event::Foreign => {
                connection.link.info().client = false;
                return Outcome::Foreign(connection.exchange.into_unread());
            }
            Event::Broken(why) => Err(why.to_owned()),
        };
        if let Err(why) = result {
            connection.close(&why);
            break Outcome::Ended(EndReason::Ended);
        }
    };
    connection.link.set_buffered(0);
    match outcome {
        Outcome::Ended(EndReason::Io(..)) => copy::reset(connection.streams[0].split().1.tcp()),
        _ => drop(Box::pin(timeout(FLUSH_TIME_MAX, connection.streams[0].split().1.shutdown())).await),
    }
    outcome
}

impl Connection<'_> {
    /// Moves bytes until something else has to be done.
    async fn next_event(&mut self) -> Event {
        let Self { context, link, streams, exchange, orders, task, .. } = self;
        let mut halves = streams.each_mut().map(Stream::split);
        let mut waking = orders.clone();
        let (mut ordered, mut ended) = (pin!(unconstrained(waking.changed())), pin!(link.end.cancelled()));
        // One poll arranges the wake-ups. More would take a lock that all connections share.
        let _checked_below = poll_fn(|cx| {
            let _after_earlier_wake_ups = context.carried.waking.lock();
            Poll::Ready((ordered.as_mut().poll(cx), ended.as_mut().poll(cx)))
        })
        .await;
        poll_fn(|cx| {
            // An order comes first, because it decides whether the server's next bytes are expected.
            if orders.has_changed().unwrap_or(true) {
                return Poll::Ready(Event::Ordered);
            }
            if link.end.is_cancelled() {
                return Poll::Ready(Event::Outcome(Outcome::Ended(EndReason::Ended)));
            }
            if let Err((side, error)) = exchange.advance(cx, &mut halves, link) {
                return Poll::Ready(match (side, exchange.is_held) {
                    (segue_core::Side::Listener, true) => Event::Broken("its server has reset it"),
                    _ => Event::Outcome(Outcome::Ended(EndReason::Io(side, error))),
                });
            }
            let standing = exchange.carrier().standing();
            Poll::Ready(match (standing, &*task) {
                (Standing::Broken(why), _) if exchange.is_sent() => Event::Broken(why),
                (Standing::Foreign, _) if exchange.is_sent() => Event::Foreign,
                _ if exchange.is_over() => Event::Outcome(Outcome::Ended(EndReason::Closed)),
                (Standing::Bound, Task::Move(_)) => Event::Broken("its session can't be restored"),
                (Standing::Idle | Standing::Detached, Task::Move(_))
                | (
                    Standing::Idle | Standing::Detached | Standing::Blocked | Standing::Bound,
                    Task::Settle | Task::Restore,
                ) => Event::TaskCanProceed,
                (Standing::Detached, Task::Serve) if !exchange.is_held => {
                    Event::Broken("its server has closed it")
                }
                _ => return Poll::Pending,
            })
        })
        .await
    }

    /// Begins to carry out the latest order.
    fn obey(&mut self) -> Result<(), String> {
        self.order = self.orders.borrow_and_update().clone();
        let carrier = self.exchange.carrier();
        let is_there = |master: &Master| leads_to(self.context, self.link, &master.node);
        let must_move = |master: &Master| !is_there(master) || carrier.standing() == Standing::Detached;
        self.task = match &self.order.0 {
            Order::Hold => Task::Settle,
            Order::MoveListeners(to) if carrier.is_listening() && must_move(to) => Task::Move(to.clone()),
            Order::Serve(Some(on))
                if carrier.is_listening() && (!is_there(on) || matches!(self.task, Task::Restore)) =>
            {
                return Err("it was too slow, and might have missed writes".to_owned());
            }
            Order::Serve(Some(on)) if must_move(on) => Task::Move(on.clone()),
            Order::MoveListeners(_) | Order::Serve(_) => Task::Serve,
        };
        self.exchange.is_held = true;
        match self.task {
            Task::Serve => self.finish_task(),
            Task::Move(_) => self.exchange.flush(),
            Task::Settle | Task::Restore => {}
        }
        Ok(())
    }

    async fn proceed(&mut self) -> Result<(), String> {
        match &self.task {
            Task::Move(to) => {
                let to = to.clone();
                self.reconnect(&to).await?;
                self.task = Task::Restore;
            }
            Task::Restore if self.orders.has_changed().unwrap_or(true) => {}
            Task::Restore => {
                self.context.metrics.master_link_moves.with_label_values(&["carried"]).inc();
                self.finish_task();
            }
            Task::Settle | Task::Serve => self.finish_task(),
        }
        Ok(())
    }

    fn finish_task(&mut self) {
        (self.task, self._token) = (Task::Serve, self.order.1.token());
        self.exchange.is_held = !matches!(self.order.0, Order::Serve(_));
    }

    async fn reconnect(&mut self, to: &Master) -> Result<(), String> {
        let context = self.context;
        if self.exchange.is_abandoned() && self.exchange.carrier().is_listening() {
            return Err("its client has left".to_owned());
        }
        let kind = ListenerKind::Configured(link_to(context, &self.route.configured, to.node.clone()));
        let route =
            kind.route(context, self.streams[0].split().1.tcp()).await.map_err(|error| error.to_string())?;
        self.streams[1] = route.connect_listener(context).await.map_err(|error| error.to_string())?;
        let next = accept::register(context, &route, self.link.dialer_address(), self.streams);
        next.info().client = true;
        *self.route = route;
        let previous = std::mem::replace(self.link, next);
        previous.set_buffered(0);
        accept::unregister(context, &previous);
        self.exchange.attach(to.release.as_ref());
        Ok(())
    }

    fn close(&self, why: &str) {
        super::close(self.context, self.link);
        if let Some(unsaid) = self.context.log_allowed(&format!("closed {why}")) {
            tracing::warn!(link = self.link.id, client = %self.link.dialer_address(), why, unsaid, "a client's connection is closed instead of carried");
        }
    }
}
