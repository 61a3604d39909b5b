//! Taps, which let operators watch the translation on live links. Messages are only copied while a tap is open, and a slow tap
//! never blocks a link.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use segue_api::tap::{self, TapLine, TappedLoss};
use segue_core::{PeerName, TappedMessage, TappedWord};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Maximum number of taps that can be open at once.
const TAPS_MAX: usize = 4;
/// Maximum number of messages queued for one tap. Further messages are dropped and counted.
const QUEUE_MESSAGES_MAX: usize = 256;

/// The set of open taps.
#[derive(Default)]
pub struct Taps {
    is_open: AtomicBool,
    open: Mutex<Vec<OpenTap>>,
}

/// Selects the messages that a tap receives. A field that is `None` matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TapFilter {
    pub link: Option<u64>,
    pub peer: Option<String>,
    pub rule: Option<String>,
}

struct OpenTap {
    filter: TapFilter,
    messages: mpsc::Sender<Arc<Seen>>,
    dropped: Arc<AtomicU64>,
}

/// A tapped message, with its timestamp, link and peer.
struct Seen {
    at_unix_ms: u64,
    link: u64,
    peer: Option<PeerName>,
    message: TappedMessage,
}

/// An operator's stream of tapped messages. Dropping it closes the tap.
pub struct Tap {
    messages: mpsc::Receiver<Arc<Seen>>,
    dropped: Arc<AtomicU64>,
    shows_values: bool,
    /// Cancelled once the link selected by the filter has closed.
    ended: Option<CancellationToken>,
}

impl Taps {
    /// Returns whether any tap is open. Links check this before translating.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Opens a tap. `ended` must be cancelled once no more messages can arrive.
    ///
    /// # Errors
    /// Too many taps are already open.
    pub fn add(
        &self,
        filter: TapFilter,
        shows_values: bool,
        ended: Option<CancellationToken>,
    ) -> Result<Tap, String> {
        let mut open = self.open.lock();
        open.retain(|tap| !tap.messages.is_closed());
        if open.len() >= TAPS_MAX {
            return Err(format!(
                "{TAPS_MAX} others watch the links already, which is the limit: end one of them"
            ));
        }
        let (sender, messages) = mpsc::channel(QUEUE_MESSAGES_MAX);
        let dropped = Arc::default();
        open.push(OpenTap { filter, messages: sender, dropped: Arc::clone(&dropped) });
        self.is_open.store(true, Relaxed);
        Ok(Tap { messages, dropped, shows_values, ended })
    }

    /// Delivers a message to every tap whose filter matches it.
    pub fn send(&self, link: u64, peer: Option<PeerName>, message: TappedMessage) {
        let at_unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let at_unix_ms = u64::try_from(at_unix_ms).unwrap_or(u64::MAX);
        let seen = Arc::new(Seen { at_unix_ms, link, peer, message });
        let mut open = self.open.lock();
        // Closed taps are removed here, so that closing one needs no lock.
        open.retain(|tap| !tap.messages.is_closed());
        self.is_open.store(!open.is_empty(), Relaxed);
        for tap in open.iter().filter(|tap| tap.filter.selects(&seen)) {
            if tap.messages.try_send(seen.clone()).is_err() {
                tap.dropped.fetch_add(1, Relaxed);
            }
        }
    }
}

impl TapFilter {
    fn selects(&self, seen: &Seen) -> bool {
        self.link.is_none_or(|link| link == seen.link)
            && self.peer.as_ref().is_none_or(|peer| seen.peer.as_deref() == Some(peer))
            && self.rule.as_ref().is_none_or(|rule| seen.message.rules.contains(&rule.as_str()))
    }
}

impl Tap {
    /// Polls for the tap's next output line. Returns `None` at the end of the stream.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<TapLine>> {
        let dropped = self.dropped.swap(0, Relaxed);
        if dropped > 0 {
            return Poll::Ready(Some(TapLine::Dropped { dropped }));
        }
        let seen = ready!(self.messages.poll_recv(cx));
        Poll::Ready(seen.map(|seen| TapLine::Message(self.line(&seen))))
    }

    /// Returns whether the link selected by the filter has closed.
    pub fn is_over(&self) -> bool {
        self.ended.as_ref().is_some_and(CancellationToken::is_cancelled)
    }

    fn line(&self, seen: &Seen) -> tap::TappedMessage {
        let Seen { at_unix_ms, link, peer, message } = seen;
        let words = |words: &Vec<TappedWord>| words.iter().map(|word| word.text(self.shows_values)).collect();
        let loss =
            |loss: &segue_core::Loss| TappedLoss { kind: loss.kind.to_owned(), what: loss.what.clone() };
        tap::TappedMessage {
            at_unix_ms: *at_unix_ms,
            link: *link,
            peer: peer.as_ref().map(ToString::to_string),
            rules: message.rules.iter().map(ToString::to_string).collect(),
            original: words(&message.original),
            sent: message.sent.iter().map(words).collect(),
            losses: message.losses.iter().map(loss).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    fn message(rule: &'static str) -> TappedMessage {
        TappedMessage { rules: vec![rule], original: Vec::new(), sent: Vec::new(), losses: Vec::new() }
    }

    #[tokio::test]
    async fn a_slow_operator_learns_how_many_messages_are_missing() {
        let taps = Taps::default();
        assert!(!taps.is_open());
        let filter = TapFilter { rule: Some("a".to_owned()), ..TapFilter::default() };
        let mut tap = taps.add(filter, false, None).unwrap();
        assert!(taps.is_open());
        for _ in 0..QUEUE_MESSAGES_MAX + 3 {
            taps.send(1, None, message("a"));
            taps.send(1, None, message("b"));
        }
        let first = poll_fn(|cx| tap.poll_next(cx)).await;
        assert_eq!(first, Some(TapLine::Dropped { dropped: 3 }));
        for _ in 0..QUEUE_MESSAGES_MAX {
            let next = poll_fn(|cx| tap.poll_next(cx)).await;
            assert!(matches!(next, Some(TapLine::Message(message)) if message.rules == ["a"]));
        }
        drop(tap);
        taps.send(1, None, message("a"));
        assert!(!taps.is_open());
    }

    #[test]
    fn the_number_of_operators_is_limited_to_those_who_still_watch() {
        let taps = Taps::default();
        let add = || taps.add(TapFilter::default(), false, None);
        let mut open: Vec<_> = (0..TAPS_MAX).map(|_| add().unwrap()).collect();
        assert!(add().is_err());
        open.pop();
        assert!(add().is_ok());
    }
}
