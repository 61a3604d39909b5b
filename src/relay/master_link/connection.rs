//! A client connection that is carried over from one master to the next.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
};

use bytes::BytesMut;
use segue_base::tls::Stream;
use segue_core::{
    Side,
    carry::{Carrier, Standing},
};
use segue_store::carried::Master;
use tokio::{io::AsyncWriteExt, time::timeout};

use super::{
    exchange::{Exchange, Halves},
    moving::{Move, Mover, Next},
    node_of,
    roster::{Order, Seat},
    standby::Standby,
};
use crate::{
    context::RelayContext,
    link::{EndReason, FLUSH_TIME_MAX, Link, accept, route::Route},
    transfer::copy,
};

/// Permission to open a client connection that can be moved to a new master. No tickets are issued while a switchover is holding
/// back client commands.
pub struct Ticket {
    carrier: Box<dyn Carrier>,
    /// The switchover step that was current when the ticket was issued. The new connection can skip this step, because it has yet
    /// to look up the master.
    order: Arc<Order>,
}

impl Ticket {
    /// Waits for permission to open a client connection. Returns `None` if the protocol can't move connections to a new master,
    /// or if the sidecar is stopping.
    pub async fn get(context: &RelayContext) -> Option<Self> {
        let mut carrier = context.protocol().open_carrier()?;
        carrier.share(context.carried.memory.clone());
        let order = context.stop.run_until_cancelled(context.carried.roster.await_open()).await?;
        Some(Self { carrier, order })
    }

    /// See [`Carrier::stand_in`].
    pub fn stand_in(&mut self) {
        self.carrier.stand_in();
    }
}

/// How the handling of a client connection to the master finished.
pub enum ClientEnd {
    Ended(EndReason),
    /// The dialer turned out to be a replica or a tool whose traffic needs translation. Holds its unprocessed bytes.
    Foreign(BytesMut),
}

/// An event that interrupts the forwarding of bytes.
enum Event {
    Ended(EndReason),
    Foreign,
    /// The session switches to its standby connection to the new master.
    Moves(Box<Standby>, Master),
    /// The client's session can't be moved to the new master, for the given reason.
    Broken(String),
}

struct Connection<'a> {
    context: &'a RelayContext,
    /// The link to the current master. A new link is registered each time the connection moves.
    link: &'a mut Arc<Link>,
    route: &'a mut Route,
    exchange: Exchange<'a>,
    seat: Seat<'a>,
    progress: Move<'a>,
    is_probe: bool,
}

/// Serves a client until its connection closes.
pub async fn run(
    context: &RelayContext,
    link: &mut Arc<Link>,
    route: &mut Route,
    streams: &mut [Stream; 2],
    Ticket { carrier, order }: Ticket,
) -> ClientEnd {
    link.info().client = true;
    context.carried.memory.set_master(&node_of(context, link));
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let seat = context.carried.roster.join(link.dialer_address(), waker);
    let exchange = Exchange::new(carrier, &context.carried.memory);
    let mut connection =
        Connection { context, link, route, exchange, seat, progress: Move::after(order), is_probe: false };
    let reason = loop {
        match connection.next_event(streams).await {
            Event::Moves(standby, to) => connection.switch_to(*standby, &to, streams),
            Event::Ended(reason) => break reason,
            Event::Foreign => {
                context.carried.probes.fetch_sub(connection.is_probe.into(), Relaxed);
                connection.link.info().client = false;
                return ClientEnd::Foreign(connection.exchange.into_unread());
            }
            Event::Broken(why) => {
                super::close(context, connection.link, &why);
                break EndReason::Ended;
            }
        }
    };
    connection.link.set_buffered(0);
    context.carried.probes.fetch_sub(connection.is_probe.into(), Relaxed);
    drop(connection);
    match reason {
        EndReason::Io(..) => copy::reset(streams[0].split().1.tcp()),
        _ => drop(Box::pin(timeout(FLUSH_TIME_MAX, streams[0].split().1.shutdown())).await),
    }
    ClientEnd::Ended(reason)
}

impl Connection<'_> {
    /// Forwards bytes until an event needs handling.
    async fn next_event(&mut self, streams: &mut [Stream; 2]) -> Event {
        let mut halves = streams.each_mut().map(Stream::split);
        let link = self.link.clone();
        let mut ended = pin!(link.end.cancelled());
        // One poll arranges the wake-up.
        let _checked_below = poll_fn(|cx| Poll::Ready(ended.as_mut().poll(cx))).await;
        poll_fn(|cx| {
            let event = if link.end.is_cancelled() {
                Some(Event::Ended(EndReason::Ended))
            } else if self.progress.is_at_rest() && !self.seat.has_order_after(self.progress.order()) {
                self.advance(cx, &mut halves)
            } else {
                self.take_turn(cx, &mut halves)
            };
            event.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Forwards as many bytes as possible, and returns the event that interrupted it, if any.
    fn advance(&mut self, cx: &mut Context<'_>, halves: &mut Halves<'_>) -> Option<Event> {
        let exchange = &mut self.exchange;
        let expects_move = exchange.flow.expects_move();
        match exchange.advance(cx, halves, self.link) {
            Err((Side::Listener, _)) if expects_move => {
                return Some(Event::Broken("its server has reset it".into()));
            }
            Err((side, error)) => return Some(Event::Ended(EndReason::Io(side, error))),
            Ok(()) => {}
        }
        if !self.is_probe && exchange.carrier().is_probe() {
            self.is_probe = true;
            self.context.carried.probes.fetch_add(1, Relaxed);
        }
        match exchange.carrier().standing() {
            Standing::Broken(why) if exchange.is_sent() => Some(Event::Broken(why.into())),
            Standing::Foreign if exchange.is_sent() => Some(Event::Foreign),
            Standing::Detached if !expects_move && exchange.is_sent() => {
                Some(Event::Broken("its server has closed it".into()))
            }
            // All clients share this host's source ports, and an orderly close would occupy one for a minute.
            _ if exchange.is_finished() => {
                copy::reset(halves[1].1.tcp());
                Some(Event::Ended(EndReason::Closed))
            }
            _ if exchange.is_over() => Some(Event::Ended(EndReason::Closed)),
            _ => None,
        }
    }

    /// Forwards bytes during a switchover, and advances this connection through the current switchover step as far as possible.
    fn take_turn(&mut self, cx: &mut Context<'_>, halves: &mut Halves<'_>) -> Option<Event> {
        self.progress.begin_turn(self.seat.begin_turn());
        // A session that can move has nothing more to read from the old master, so the first step comes before any I/O.
        let mut has_advanced = false;
        loop {
            self.exchange.flow = self.progress.flow();
            let mut mover = Mover {
                context: self.context,
                link: self.link,
                route: self.route,
                exchange: &mut self.exchange,
                has_advanced,
            };
            match self.progress.step(cx, &mut mover) {
                Next::Switch(standby, to) => return Some(Event::Moves(standby, to)),
                Next::Close(why) => return Some(Event::Broken(why)),
                Next::Report(progress) if has_advanced && self.exchange.flow == self.progress.flow() => {
                    let status = self.progress.status(cx, &self.exchange);
                    let is_in_time = self.seat.end_turn(self.progress.order(), status, &progress);
                    self.progress.end_turn(&progress, is_in_time);
                    return None;
                }
                Next::Report(_) | Next::Advance => {}
            }
            self.exchange.flow = self.progress.flow();
            if let Some(event) = self.advance(cx, halves) {
                return Some(event);
            }
            has_advanced = true;
        }
    }

    fn switch_to(&mut self, standby: Standby, to: &Master, streams: &mut [Stream; 2]) {
        let (context, Standby { stream, route, replayed, unread, .. }) = (self.context, standby);
        streams[1] = stream;
        let next = accept::register(context, &route, self.link.dialer_address(), streams);
        next.info().client = true;
        next.info().follows_master = true;
        *self.route = route;
        let previous = std::mem::replace(self.link, next);
        previous.set_buffered(0);
        accept::unregister(context, &previous);
        context.carried.memory.set_master(&to.node);
        self.exchange.attach(replayed, unread, to.release.as_ref());
        if !self.is_probe {
            context.metrics.master_link_moves.with_label_values(&["carried"]).inc();
        }
    }
}
