//! Pairs the two links of a dual-channel sync: the main link carries the command stream, and the other carries the snapshot.
//!
//! The main link registers an *offer*: a key, and data to share with the snapshot link. The snapshot link looks the offer up by
//! its key and sends messages back.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use segue_core::Side;
use tokio::sync::Notify;

use crate::link::Link;

/// Pairs the main link and the snapshot link of each dual-channel sync. Holds at most one registration per main link, keyed by
/// link ID.
#[derive(Debug, Default)]
pub struct Pairing {
    offers: Mutex<BTreeMap<u64, Offer>>,
    message_sent: Notify,
}

#[derive(Debug)]
struct Offer {
    key: String,
    content: Bytes,
    dialer: IpAddr,
    listener: String,
    is_taken: bool,
    /// The message that the snapshot link has sent to the main link of a dual-channel sync, if any.
    message: Option<Bytes>,
}

impl Pairing {
    /// Registers `link` as the main link of a dual-channel sync, so that the snapshot link can find it by `key` and receive
    /// `content`. Replaces any earlier registration of this link.
    pub fn offer(&self, link: &Link, key: String, content: Bytes) {
        let (dialer, listener) = ends(link);
        let offer = Offer { key, content, dialer, listener, is_taken: false, message: None };
        self.offers().insert(link.id, offer);
    }

    /// Pairs the snapshot link `link` with the newest unpaired main link that registered `key` and has the same two endpoints.
    /// Returns the main link's ID and the data that it registered.
    pub fn join(&self, link: &Link, key: &str) -> Option<(u64, Bytes)> {
        let (dialer, listener) = ends(link);
        let mut offers = self.offers();
        let (main_link, offer) = offers.iter_mut().rev().find(|(_, offer)| {
            !offer.is_taken && offer.key == key && offer.dialer == dialer && offer.listener == listener
        })?;
        offer.is_taken = true;
        Some((*main_link, offer.content.clone()))
    }

    /// Sends a message from the snapshot link of a dual-channel sync to its main link.
    pub fn send(&self, main_link: u64, message: Bytes) {
        if let Some(offer) = self.offers().get_mut(&main_link) {
            offer.message = Some(message);
        }
        self.message_sent.notify_waiters();
    }

    /// Waits for the snapshot link's message to `main_link`. Returns `None` if it doesn't arrive within `time_max`.
    pub async fn receive(&self, main_link: u64, time_max: Duration) -> Option<Bytes> {
        let message = || self.offers().get(&main_link).and_then(|offer| offer.message.clone());
        let received = async {
            loop {
                let mut sent = std::pin::pin!(self.message_sent.notified());
                // Enabled before the check, so that a message sent between check and wait is not missed.
                sent.as_mut().enable();
                if let Some(message) = message() {
                    return message;
                }
                sent.await;
            }
        };
        tokio::time::timeout(time_max, received).await.ok()
    }

    /// Returns whether this link is registered as the main link of a dual-channel sync, so that another link carries or will
    /// carry its snapshot.
    pub fn has_offer(&self, main_link: u64) -> bool {
        self.offers().contains_key(&main_link)
    }

    /// Unregisters the main link of a dual-channel sync, once the sync is complete or the link has closed.
    pub fn withdraw(&self, main_link: u64) {
        self.offers().remove(&main_link);
    }

    fn offers(&self) -> MutexGuard<'_, BTreeMap<u64, Offer>> {
        self.offers.lock()
    }
}

fn ends(link: &Link) -> (IpAddr, String) {
    (link.dialer_address().ip().to_canonical(), link.address(Side::Listener))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::link::admission::BufferBudget;

    const SOON: Duration = Duration::from_millis(20);
    const LATE: Duration = Duration::from_secs(60);

    fn link(id: u64, from: &str, to: &str) -> Link {
        let buffers = Arc::new(BufferBudget::new(1));
        let listen = "127.0.0.1:1".parse().unwrap();
        Link::new(id, listen, from.parse().unwrap(), to.to_owned(), buffers, &CancellationToken::new())
    }

    fn message(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn an_offer_is_taken_once_by_a_link_with_its_key_between_the_same_ends() {
        let pairing = Pairing::default();
        pairing.offer(&link(1, "10.0.0.2:50", "10.0.0.1:6379"), "port 7".into(), message("old"));
        pairing.offer(&link(2, "10.0.0.2:51", "10.0.0.1:6379"), "port 7".into(), message("new"));
        let second = link(3, "[::ffff:10.0.0.2]:52", "10.0.0.1:6379");
        assert_eq!(pairing.join(&second, "port 8"), None);
        assert_eq!(pairing.join(&link(4, "10.0.0.3:52", "10.0.0.1:6379"), "port 7"), None);
        assert_eq!(pairing.join(&link(5, "10.0.0.2:52", "10.0.0.9:6379"), "port 7"), None);
        assert_eq!(pairing.join(&second, "port 7"), Some((2, message("new"))));
        assert_eq!(pairing.join(&second, "port 7"), Some((1, message("old"))));
        assert_eq!(pairing.join(&second, "port 7"), None);
        pairing.withdraw(1);
        assert!(!pairing.has_offer(1) && pairing.has_offer(2));
    }

    #[tokio::test]
    async fn a_message_is_received_whether_it_was_sent_before_or_after() {
        let pairing = Pairing::default();
        pairing.offer(&link(1, "10.0.0.2:50", "10.0.0.1:6379"), "client 9".into(), message(""));
        assert_eq!(pairing.receive(1, SOON).await, None);
        let (received, ()) =
            tokio::join!(pairing.receive(1, LATE), async { pairing.send(1, message("at 5")) });
        assert_eq!(received, Some(message("at 5")));
        assert_eq!(pairing.receive(1, LATE).await, Some(message("at 5")));
        pairing.withdraw(1);
        pairing.send(1, message("too late"));
        assert_eq!(pairing.receive(1, SOON).await, None);
    }
}
