//! A client's second connection, to the server that is about to become master.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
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
    context::RelayContext,
    fixed_address::Entrance,
    link::{
        admission::LinkPermit,
        route::{Route, Stranger},
    },
};

/// Size of one read. It is small because the replies are short and every standby may keep a buffer of this size.
const READ_BYTES_MAX: usize = 512;

/// A connection to the future master, opened on a client's behalf so that its session can move there in a switchover.
pub struct Standby {
    pub stream: Stream,
    pub route: Route,
    /// The last part of the client's session that was restored on this connection, or `None` if the protocol can't restore
    /// sessions in advance.
    pub replayed: Option<Part>,
    /// Bytes received since the client's session was restored on this connection, such as pub/sub messages.
    pub unread: BytesMut,
    /// The commands that were replayed for [`Part::Settings`], kept to detect later changes by the client.
    settings: Vec<u8>,
}

/// The parameters for opening a standby connection.
pub struct Target<'a> {
    pub context: &'a RelayContext,
    pub link: config::Link,
    pub stranger: Option<Stranger>,
    pub entrance: Option<Arc<Entrance>>,
    /// Set if the connection is opened ahead of the switchover. The permit keeps such connections from using file descriptors
    /// that active clients need.
    pub permit: Option<LinkPermit<'a>>,
}

type Work<'a> = Pin<Box<dyn Future<Output = Result<Standby, String>> + Send + 'a>>;

enum State<'a> {
    Working(Work<'a>),
    Ready(Box<Standby>),
    Failed(String),
}

/// A standby connection that is being set up, is ready, or has failed.
pub struct Slot<'a> {
    pub node: PeerName,
    state: State<'a>,
    /// The commands that cancel any subscriptions made before the write pause.
    withdrawal: Option<Replay>,
    _permit: Option<LinkPermit<'a>>,
}

impl<'a> Slot<'a> {
    /// Starts connecting to `node` and replaying the session's settings there.
    pub fn open(node: PeerName, target: Target<'a>, carrier: &dyn Carrier) -> Self {
        let Target { context, link, stranger, entrance, permit } = target;
        let replay = carrier.replay(Part::Settings);
        let is_paced = permit.is_some();
        let open = async move {
            let _turn = if is_paced { context.carried.handshakes.acquire().await.ok() } else { None };
            let unreachable =
                |error: &dyn std::fmt::Display| format!("the new master can't be reached: {error}");
            let route = Route::of_link(context, &link, stranger)
                .await
                .map_err(|error| unreachable(&error))?
                .through(entrance);
            let stream = route.connect_listener(context).await.map_err(|error| unreachable(&error))?;
            let settings = replay.as_ref().map(|replay| replay.commands.clone()).unwrap_or_default();
            let standby = Standby { stream, route, replayed: None, unread: BytesMut::new(), settings };
            standby.replay(Part::Settings, replay).await
        };
        Self { node, state: State::Working(Box::pin(open)), withdrawal: None, _permit: permit }
    }

    /// Starts replaying the session's subscriptions, if the standby is ready.
    pub fn subscribe(self, carrier: &dyn Carrier) -> Self {
        let State::Ready(standby) = self.state else { return self };
        let subscribe = standby.replay(Part::Subscriptions, carrier.replay(Part::Subscriptions));
        Self { state: State::Working(Box::pin(subscribe)), ..self }
    }

    /// Like [`Self::subscribe`], but can be undone with [`Self::withdraw`].
    pub fn subscribe_early(self, carrier: &dyn Carrier) -> Self {
        Self { withdrawal: carrier.withdrawal(), ..self.subscribe(carrier) }
    }

    /// Starts cancelling any early subscriptions, discarding the messages that they received.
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

    /// Drives any pending setup, and returns the standby once it is ready.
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

    /// Returns whether the server has sent anything on the standby connection or closed it; see [`Standby::has_news`]. Drives any
    /// pending setup first, and returns false if the connection isn't ready.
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
    /// Returns whether the session's settings still match those that were replayed on this standby.
    pub fn matches(&self, carrier: &dyn Carrier) -> bool {
        carrier.replay(Part::Settings).is_none_or(|replay| replay.commands == self.settings)
    }

    /// Returns whether the server has sent anything or closed the connection. If not, registers the waker for when it does.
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
