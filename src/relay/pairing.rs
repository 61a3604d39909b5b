//! Pairs the two links of a dual-channel sync: the main one carries the command stream, the other one the snapshot.
//!
//! The main link makes an offer. The snapshot's link finds it by its key, and sends one message back.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use segue_core::Side;
use tokio::sync::Notify;

use super::link::Link;

/// Offers of live links by the link's ID, at most one a link.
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
    /// Sent by the link that took the offer.
    message: Option<Bytes>,
}

impl Pairing {
    /// Makes an offer for a link, in place of any earlier one.
    pub fn offer(&self, link: &Link, key: String, content: Bytes) {
        let (dialer, listener) = ends(link);
        let offer = Offer { key, content, dialer, listener, is_taken: false, message: None };
        self.offers().insert(link.id, offer);
    }

    /// Takes the newest offer with this key that a link between the same two ends has made. Returns that link's ID and
    /// the content of the offer.
    pub fn join(&self, link: &Link, key: &str) -> Option<(u64, Bytes)> {
        let (dialer, listener) = ends(link);
        let mut offers = self.offers();
        let (main_link, offer) = offers.iter_mut().rev().find(|(_, offer)| {
            !offer.is_taken && offer.key == key && offer.dialer == dialer && offer.listener == listener
        })?;
        offer.is_taken = true;
        Some((*main_link, offer.content.clone()))
    }

    /// Sends a message to the link that made the offer.
    pub fn send(&self, main_link: u64, message: Bytes) {
        if let Some(offer) = self.offers().get_mut(&main_link) {
            offer.message = Some(message);
        }
        self.message_sent.notify_waiters();
    }

    /// Waits for the message to the link that made the offer. Returns `None` after `time_max`.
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

    /// Returns true if another link carries this link's snapshot, or is to do so.
    pub fn has_offer(&self, main_link: u64) -> bool {
        self.offers().contains_key(&main_link)
    }

    /// Removes a link's offer, because its sync is complete or the link has ended.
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
    use crate::admission::BufferBudget;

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
