//! Tests links whose releases are only presumed to be equal.

use proptest::prelude::*;
use segue_core::{Effect, LossPolicy, Mode};

use crate::link::{ID, Link};

proptest! {
    #[test]
    fn only_a_readable_snapshot_passes_however_it_is_split(version in 9..14_u8, piece_bytes in 1..80_usize, is_diskless: bool) {
        let mut link = Link::open(Some("redis-7.0"), Some("redis-7.0"), Mode::Auto, LossPolicy::Refuse);
        link.session.doubt_releases();
        link.handshake("?", "-1");
        link.replica_got();

        let reply = format!("\n+FULLRESYNC {ID} 0\r\n\n");
        let size = if is_diskless { format!("EOF:{ID}") } else { "100".to_owned() };
        for piece in format!("{reply}${size}\r\nREDIS{version:04}").as_bytes().chunks(piece_bytes) {
            link.master(piece);
        }
        let is_readable = version <= 10;
        prop_assert_eq!(link.effects.contains(&Effect::Splice), is_readable);
        prop_assert_eq!(link.fault.is_none(), is_readable);
        prop_assert!(is_readable || link.replica_got() == reply);
    }
}
