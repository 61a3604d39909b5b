//! Determines how a replica is connected to its master, in preparation for a switchover.

use std::sync::atomic::Ordering::Relaxed;

use segue_core::{PeerName, Side, StreamPosition, Verdict};

use crate::link::{Link, LinkTable};

/// The kind of link over which a replica replicates from its master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Followed {
    /// The link copies the stream unchanged.
    Unchanged,
    /// The link translates the replication stream. Holds the current stream position, or `None` until streaming starts.
    Rewritten(Option<StreamPosition>),
    /// The replication link does not pass through this sidecar.
    Unknown,
}

impl LinkTable {
    /// Returns whether the replica that dialed `link` can detect that it has caught up with its master, as it must before taking
    /// over. This requires either that both servers use the same replication offsets, or that the master's cluster bus messages
    /// to the replica also pass through this sidecar.
    pub fn can_hand_over(&self, link: &Link) -> bool {
        let [dialer, listener] = link.names();
        let streams = self.other_rewritten(link, dialer.as_ref(), listener.as_ref());
        if !streams.iter().any(|stream| stream.own_offsets.load(Relaxed)) {
            return true;
        }
        self.has_bus(&[listener, dialer])
    }

    /// Returns whether a cluster bus link from server `ends[0]` to server `ends[1]` passes through this sidecar.
    pub fn has_bus(&self, ends: &[Option<PeerName>; 2]) -> bool {
        self.lock().values().any(|other| other.info().bus && other.names() == *ends)
    }

    /// Records whether a replica that bypasses this sidecar uses the same replication offsets as its master.
    pub fn record_shared_offsets(&self, replica_and_master: [PeerName; 2], share: bool) {
        let mut shared = self.shared_offsets.lock();
        if share {
            shared.insert(replica_and_master);
        } else {
            shared.remove(&replica_and_master);
        }
    }

    /// Returns whether the link's replica was recorded as using the same replication offsets as its master. `master` is the side
    /// of the link that the master is on.
    pub fn share_offsets(&self, link: &Link, master: Side) -> bool {
        let [Some(replica), Some(master)] = replica_and_master(link, master) else { return false };
        self.shared_offsets.lock().contains(&[replica, master])
    }

    /// Looks up the replication link between the two servers that `link` connects. `master` is the side of `link` that the master
    /// is on.
    pub fn followed(&self, link: &Link, master: Side) -> Followed {
        self.followed_between(replica_and_master(link, master))
    }

    /// Looks up the replication link between a replica and its master, given in that order.
    pub fn followed_between(&self, ends: [Option<PeerName>; 2]) -> Followed {
        let links = self.lock();
        let mut followed = Followed::Unknown;
        // The newest link counts, except for one that carries only a snapshot.
        for other in links.values().rev().filter(|other| other.is_replication() && other.names() == ends) {
            followed = match *other.position() {
                Some(position) => return Followed::Rewritten(Some(position)),
                None if other.info().verdict == Some(Verdict::Same) => return Followed::Unchanged,
                None => Followed::Rewritten(None),
            };
        }
        followed
    }
}

fn replica_and_master(link: &Link, master: Side) -> [Option<PeerName>; 2] {
    let [dialer, listener] = link.names();
    if master == Side::Listener { [dialer, listener] } else { [listener, dialer] }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::link::admission::BufferBudget;

    const MASTER: &str = "n1";
    const REPLICA: &str = "n2";

    fn insert(links: &LinkTable, bus: bool, [dialer, listener]: [&str; 2], verdict: Verdict) -> Arc<Link> {
        let address = "127.0.0.1:1".parse().unwrap();
        let buffers = Arc::new(BufferBudget::new(1));
        let parent = CancellationToken::new();
        let link = Arc::new(Link::new(links.new_id(), address, address, String::new(), buffers, &parent));
        {
            let mut info = link.info();
            (info.bus, info.verdict) = (bus, Some(verdict));
            (info.dialer.name, info.listener.name) = (Some(dialer.into()), Some(listener.into()));
        }
        links.insert(link.clone());
        link
    }

    #[test]
    fn a_replica_is_followed_by_its_newest_stream() {
        let links = LinkTable::default();
        let [to_master, to_replica] = [[REPLICA, MASTER], [MASTER, REPLICA]];
        let bus = insert(&links, true, to_master, Verdict::Rewrite);
        assert_eq!(links.followed(&bus, Side::Listener), Followed::Unknown);
        let stream = insert(&links, false, to_master, Verdict::Rewrite);
        assert_eq!(links.followed(&bus, Side::Listener), Followed::Rewritten(None));
        assert_eq!(links.followed(&bus, Side::Dialer), Followed::Unknown);
        let position = Some(StreamPosition { master: 5, replica: 7 });
        *stream.position() = position;
        let _snapshot = insert(&links, false, to_master, Verdict::Rewrite);
        assert_eq!(links.followed(&bus, Side::Listener), Followed::Rewritten(position));
        let back = insert(&links, true, to_replica, Verdict::Rewrite);
        assert_eq!(links.followed(&back, Side::Dialer), Followed::Rewritten(position));
        insert(&links, false, to_master, Verdict::Same);
        assert_eq!(links.followed(&bus, Side::Listener), Followed::Unchanged);
    }

    #[test]
    fn a_replica_that_follows_past_the_sidecar_may_count_like_its_master() {
        let links = LinkTable::default();
        let request = insert(&links, true, [REPLICA, MASTER], Verdict::Rewrite);
        let pings = insert(&links, true, [MASTER, REPLICA], Verdict::Rewrite);
        let share =
            || [links.share_offsets(&request, Side::Listener), links.share_offsets(&pings, Side::Dialer)];
        assert_eq!(share(), [false; 2]);
        links.record_shared_offsets([REPLICA.into(), MASTER.into()], true);
        assert_eq!(share(), [true; 2]);
        assert!(!links.share_offsets(&request, Side::Dialer));
        links.record_shared_offsets([REPLICA.into(), MASTER.into()], false);
        assert_eq!(share(), [false; 2]);
    }

    #[test]
    fn a_replica_with_own_offsets_takes_over_only_if_its_masters_pings_pass_here() {
        let links = LinkTable::default();
        let bus = insert(&links, true, [REPLICA, MASTER], Verdict::Rewrite);
        let stream = insert(&links, false, [REPLICA, MASTER], Verdict::Rewrite);
        assert!(links.can_hand_over(&bus));
        stream.own_offsets.store(true, Relaxed);
        let back = [Some(MASTER.into()), Some(REPLICA.into())];
        assert!(!links.can_hand_over(&bus) && !links.has_bus(&back));
        insert(&links, true, [MASTER, REPLICA], Verdict::Rewrite);
        assert!(links.can_hand_over(&bus) && links.has_bus(&back));
    }
}
