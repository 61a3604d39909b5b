//! A client's second connection, to the server that is about to become master.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use segue_base::tls::Stream;
use segue_config as config;
use segue_core::{
    PeerName,
    carry::{Carrier, Part, Replay},
};
use tokio::io::AsyncWriteExt;

use crate::{
    admission::LinkPermit,
    context::RelayContext,
    route::{Route, Stranger},
};

/// Size of a read. Confirmations are short, and every standby may keep a buffer of this size.
const READ_BYTES_MAX: usize = 512;

/// An open standby connection.
pub struct Standby {
    pub stream: Stream,
    pub route: Route,
    /// The last part of the session that it has, if the carrier can replay any.
    pub replayed: Option<Part>,
    /// Messages that have arrived since.
    pub unread: BytesMut,
    /// The commands of [`Part::Settings`], to notice when the client changes them.
    settings: Vec<u8>,
}

/// Everything that is needed to open a standby.
pub struct Target<'a> {
    pub context: &'a RelayContext,
    pub link: config::Link,
    pub stranger: Option<Stranger>,
    /// Present if the standby is opened ahead of time, and has to leave room for the clients that are being served.
    pub permit: Option<LinkPermit<'a>>,
}

type Work<'a> = Pin<Box<dyn Future<Output = Result<Standby, String>> + Send + 'a>>;

enum State<'a> {
    Working(Work<'a>),
    Ready(Box<Standby>),
    Failed(String),
}

/// A standby in any stage.
pub struct Slot<'a> {
    pub node: PeerName,
    state: State<'a>,
    /// Cancels the subscriptions that were made before the pause.
    withdrawal: Option<Replay>,
    _permit: Option<LinkPermit<'a>>,
}

impl<'a> Slot<'a> {
    /// Begins to connect to a node, and to restore the session's settings there.
    pub fn open(node: PeerName, target: Target<'a>, carrier: &dyn Carrier) -> Self {
        let Target { context, link, stranger, permit } = target;
        let (replay, is_paced) = (carrier.replay(Part::Settings), permit.is_some());
        let open = async move {
            let _turn = if is_paced { context.carried.handshakes.acquire().await.ok() } else { None };
            let unreachable =
                |error: &dyn std::fmt::Display| format!("the new master can't be reached: {error}");
            let route =
                Route::of_link(context, &link, stranger).await.map_err(|error| unreachable(&error))?;
            let stream = route.connect_listener(context).await.map_err(|error| unreachable(&error))?;
            let settings = replay.as_ref().map(|replay| replay.commands.clone()).unwrap_or_default();
            let standby = Standby { stream, route, replayed: None, unread: BytesMut::new(), settings };
            standby.replay(Part::Settings, replay).await
        };
        Self { node, state: State::Working(Box::pin(open)), withdrawal: None, _permit: permit }
    }

    /// Begins to restore the subscriptions of a standby that is ready.
    pub fn subscribe(self, carrier: &dyn Carrier) -> Self {
        let State::Ready(standby) = self.state else { return self };
        let subscribe = standby.replay(Part::Subscriptions, carrier.replay(Part::Subscriptions));
        Self { state: State::Working(Box::pin(subscribe)), ..self }
    }

    /// Same as [`Self::subscribe`], but [`Self::withdraw`] can undo it.
    pub fn subscribe_early(self, carrier: &dyn Carrier) -> Self {
        Self { withdrawal: carrier.withdrawal(), ..self.subscribe(carrier) }
    }

    /// Begins to cancel early subscriptions, if there are any, and drops their messages.
    pub fn withdraw(mut self) -> Self {
        let Some(withdrawal) = self.withdrawal.take() else { return self };
        let state = self.state;
        let withdraw = async move {
            let standby = match state {
                State::Working(work) => work.await?,
                State::Ready(standby) => *standby,
                State::Failed(why) => return Err(why),
            };
            standby.replay(Part::Settings, Some(withdrawal)).await
        };
        Self { state: State::Working(Box::pin(withdraw)), ..self }
    }

    /// Continues the work on the standby, and returns it once there is none left.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<&mut Standby, &str>> {
        if let State::Working(work) = &mut self.state {
            self.state = match ready!(work.as_mut().poll(cx)) {
                Ok(standby) => State::Ready(Box::new(standby)),
                Err(why) => State::Failed(why),
            };
        }
        match &mut self.state {
            State::Working(_) => Poll::Pending,
            State::Ready(standby) => Poll::Ready(Ok(standby)),
            State::Failed(why) => Poll::Ready(Err(why)),
        }
    }

    /// Continues the work on the standby, and then does [`Standby::has_news`].
    pub fn has_news(&mut self, cx: &mut Context<'_>) -> bool {
        matches!(self.poll(cx).map_ok(|standby| standby.has_news(cx)), Poll::Ready(Ok(true)))
    }

    pub const fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    pub fn into_ready(self) -> Option<Box<Standby>> {
        match self.state {
            State::Ready(standby) => Some(standby),
            State::Working(_) | State::Failed(_) => None,
        }
    }
}

impl Standby {
    /// Returns whether the session still has the settings that were restored.
    pub fn matches(&self, carrier: &dyn Carrier) -> bool {
        carrier.replay(Part::Settings).is_none_or(|replay| replay.commands == self.settings)
    }

    /// Returns whether the server has sent anything or closed the connection. Otherwise arranges a wake-up for that.
    pub fn has_news(&mut self, cx: &mut Context<'_>) -> bool {
        !self.unread.is_empty() || self.poll_read(cx).is_ready()
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.stream.split().0.poll_read_into(cx, &mut self.unread, &|| READ_BYTES_MAX)
    }

    async fn replay(mut self, part: Part, replay: Option<Replay>) -> Result<Self, String> {
        let Some(Replay { commands, mut replies }) = replay else { return Ok(self) };
        let broken = |error: io::Error| format!("the connection to the new master broke: {error}");
        {
            let (_, mut write) = self.stream.split();
            write.write_all(&commands).await.map_err(broken)?;
            write.flush().await.map_err(broken)?;
        }
        while !replies.is_complete() {
            if poll_fn(|cx| self.poll_read(cx)).await.map_err(broken)? == 0 {
                return Err("the new master has closed the connection".to_owned());
            }
            let taken = replies.feed(&self.unread)?;
            self.unread.advance(taken);
        }
        Ok(Self { replayed: Some(part), ..self })
    }
}
