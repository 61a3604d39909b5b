//! Keeps one server's role announcements to another in order, even though they travel on two links.
//!
//! Messages can be reordered on the way to the sidecar, and again in the receiver, which reads its links in arbitrary order. A
//! promotion is therefore forwarded only after the receiver has read everything before it, and a late message that still carries
//! the old role is rewritten to the new one.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use segue_core::{PeerName, RoleMessage};
use tokio::{
    sync::{Mutex as AsyncMutex, OwnedMutexGuard},
    time::{Instant, timeout},
};

/// Timeout for a receiving server to accept a cluster bus message, and for it to read the messages that precede a promotion. A
/// slower server gets the messages in arbitrary order, as it would without a sidecar.
pub const RECEIVE_TIME_MAX: Duration = Duration::from_secs(1);
/// Period after a server's promotion during which its cluster bus messages with a lower epoch are treated as stale. After this
/// period, such a message means that the server has become the replica of a master with that epoch.
const LATE_TIME_MAX: Duration = Duration::from_secs(10);

/// Identifies a pair of servers by the receiver's name and the sender's self-reported ID.
type Pair = (PeerName, Bytes);

/// The role ordering state of each pair of servers that has a link.
#[derive(Default)]
pub struct RoleOrders(Mutex<HashMap<Pair, Weak<AsyncMutex<Told>>>>);

/// The role ordering state of one pair of servers. It is freed once no link holds it.
#[derive(Clone)]
pub struct RoleOrder(Arc<AsyncMutex<Told>>);

/// A guard that grants the right to write one role message. Other messages between the same pair wait until it is dropped.
pub struct Turn {
    pub message: Bytes,
    /// True if the message was stale and has been rewritten with the newer role.
    pub is_renewed: bool,
    _told: OwnedMutexGuard<Told>,
}

/// The role most recently announced to the receiver.
#[derive(Default)]
enum Told {
    Replica,
    Promoted {
        promotion: RoleMessage,
        link: u64,
        at: Instant,
    },
    /// Nothing has been announced yet, or the sender has only ever announced itself as a master.
    #[default]
    NoReplica,
}

impl RoleOrders {
    pub fn of(&self, receiver: PeerName, sender: &[u8]) -> RoleOrder {
        let mut orders = self.0.lock();
        // A copy, because a part of a message would keep all of its buffer.
        let pair = (receiver, Bytes::copy_from_slice(sender));
        if let Some(order) = orders.get(&pair).and_then(Weak::upgrade) {
            return RoleOrder(order);
        }
        if orders.len() == orders.capacity() {
            orders.retain(|_, order| order.strong_count() > 0);
        }
        let order = Arc::default();
        orders.insert(pair, Arc::downgrade(&order));
        RoleOrder(order)
    }
}

impl RoleOrder {
    /// Waits until `link` may write this message. `has_read` must complete once the receiver has read everything written to it so
    /// far.
    pub async fn turn(&self, link: u64, message: RoleMessage, has_read: impl Future) -> Turn {
        let mut told = self.0.clone().lock_owned().await;
        match (&*told, message.is_master) {
            (Told::Replica, true) => {
                let _ = timeout(RECEIVE_TIME_MAX, has_read).await;
                let bytes = Bytes::copy_from_slice(&message.bytes);
                let promotion = RoleMessage { bytes, ..message.clone() };
                *told = Told::Promoted { promotion, link, at: Instant::now() };
            }
            (Told::Promoted { promotion, link: promoted_on, at }, false)
                if link != *promoted_on
                    && message.epoch < promotion.epoch
                    && at.elapsed() <= LATE_TIME_MAX =>
            {
                let message = with_role_of(&message, promotion);
                return Turn { message, is_renewed: true, _told: told };
            }
            (_, false) => *told = Told::Replica,
            (_, true) => {}
        }
        Turn { message: message.bytes, is_renewed: false, _told: told }
    }
}

/// Returns a copy of `message` with the role from `newer`. A stale message can't simply be dropped, because it may be a request
/// or a reply.
fn with_role_of(message: &RoleMessage, newer: &RoleMessage) -> Bytes {
    let mut bytes = BytesMut::from(&message.bytes[..]);
    if let (Some(role), Some(newer)) =
        (bytes.get_mut(message.role.clone()), newer.bytes.get(newer.role.clone()))
        && role.len() == newer.len()
    {
        role.copy_from_slice(newer);
    }
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{advance, sleep};

    use super::*;

    /// Builds a message from text such as `ping master`: its kind, a space, and `master` or `second`.
    fn message(text: &'static str, epoch: u64) -> RoleMessage {
        let (bytes, is_master) = (Bytes::from_static(text.as_bytes()), text.ends_with("master"));
        RoleMessage { bytes, sender: 4..5, role: 5..11, is_master, epoch }
    }

    async fn passed(order: &RoleOrder, link: u64, text: &'static str, epoch: u64) -> Bytes {
        order.turn(link, message(text, epoch), ready(())).await.message
    }

    /// Returns the ordering state after link 1 has announced the sender's promotion at epoch 10.
    async fn promoted() -> RoleOrder {
        let order = RoleOrders::default().of("receiver".into(), b"sender");
        assert_eq!(passed(&order, 2, "pong second", 7).await, "pong second");
        assert_eq!(passed(&order, 1, "ping master", 10).await, "ping master");
        order
    }

    #[tokio::test(start_paused = true)]
    async fn an_overtaken_message_gets_the_newer_role_until_the_limit() {
        let order = promoted().await;
        advance(LATE_TIME_MAX).await;
        let turn = order.turn(2, message("pong second", 7), pending::<()>()).await;
        assert_eq!((&turn.message[..], turn.is_renewed), (&b"pong master"[..], true));
        drop(turn);
        advance(Duration::from_millis(1)).await;
        assert_eq!(passed(&order, 2, "pong second", 7).await, "pong second");
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_demotion_passes() {
        for (link, epoch) in [(2, 10), (2, 11), (1, 7)] {
            let order = promoted().await;
            assert_eq!(passed(&order, link, "ping second", epoch).await, "ping second");
            assert_eq!(passed(&order, 2, "pong second", 7).await, "pong second");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_promotion_waits_for_the_receiver_and_not_beyond_the_limit() {
        let order = RoleOrders::default().of("receiver".into(), b"sender");
        let none = Duration::ZERO;
        for (text, wait) in [
            ("ping master", none),
            ("ping second", none),
            ("ping master", RECEIVE_TIME_MAX),
            ("pong master", none),
        ] {
            let begun = Instant::now();
            order.turn(1, message(text, 7), pending::<()>()).await;
            assert_eq!(begun.elapsed(), wait, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_promotion_waits_until_the_other_link_has_written() {
        let orders = RoleOrders::default();
        let [one, other] = [(); 2].map(|()| orders.of("receiver".into(), b"sender"));
        let (begun, writing) = (Instant::now(), Duration::from_millis(300));
        let turn = one.turn(1, message("pong second", 7), ready(())).await;
        let write = async move {
            sleep(writing).await;
            drop(turn);
        };
        let mut asked_after = None;
        let has_read = async { asked_after = Some(begun.elapsed()) };
        tokio::join!(other.turn(2, message("ping master", 10), has_read), write);
        assert_eq!(asked_after, Some(writing));
    }

    #[test]
    fn pairs_without_a_link_take_no_memory() {
        let orders = RoleOrders::default();
        for sender in 0..1000_u32 {
            orders.of("receiver".into(), &sender.to_be_bytes());
        }
        assert!(orders.0.lock().len() < 10);
    }
}
