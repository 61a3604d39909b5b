//! Tests which replication options a replica and its master are allowed to negotiate.

use segue_core::{Effect, LossPolicy, Mode, PeerSettings, Question};

use crate::link::{EMPTY_12, ID, Link, MARK, command};

const OFFERS: [&str; 4] = [
    "REPLCONF listening-port 6402",
    "REPLCONF rdb-no-compress 1 rdb-no-checksum 1",
    "REPLCONF compression 3",
    "REPLCONF capa eof capa psync2 capa lz4 capa zstd capa inband-repl",
];

fn link(replica: &'static str, master: &'static str) -> Link {
    Link::open(Some(replica), Some(master), Mode::Auto, LossPolicy::Refuse)
}

#[test]
fn a_compressed_stream_is_not_negotiated_on_a_rewritten_link() {
    for mut link in [link("redis-8.0.6", "redis-8.10"), link("valkey-8.0", "valkey-9.1")] {
        // A replica sends all offers at once.
        link.replica(OFFERS.map(command).concat());
        let got = link.master_got();
        let withheld = command("REPLCONF withheld-compression 3");
        assert!(got.starts_with(&(command(OFFERS[0]) + &command(OFFERS[1]) + &withheld)), "{got}");
        assert!(got.contains("psync2") && !["lz4", "zstd", "inband"].iter().any(|word| got.contains(word)));
        // The error reaches the replica in its turn.
        let replies = "+OK\r\n+OK\r\n-ERR Unrecognized REPLCONF option: withheld-compression\r\n+OK\r\n";
        link.master(replies);
        assert_eq!(link.replica_got(), replies);
        link.replica(command("PSYNC ? -1"));
        assert_eq!(link.master_got(), command("PSYNC ? -1"));
    }
}

#[test]
fn every_offer_passes_on_a_link_that_is_not_rewritten() {
    let off = Link::open(Some("redis-6.0"), Some("redis-8.10"), Mode::Off, LossPolicy::Refuse);
    for mut link in [link("redis-8.10", "redis-8.10"), link("valkey-99.2", "valkey-99.2"), off] {
        let offers = OFFERS.map(command).concat();
        link.replica(&offers);
        assert_eq!(link.master_got(), offers);
        link.master("+OK\r\n".repeat(OFFERS.len()));
        link.replica(command("PSYNC ? -1"));
        assert_eq!(link.effects.last(), Some(&Effect::Splice));
    }
}

/// The master rejects a `REPLCONF` with a missing value, so nothing is negotiated.
#[test]
fn an_option_without_a_value_passes_unchanged() {
    let mut link = link("redis-8.0.6", "redis-8.10");
    let incomplete = command("REPLCONF compression") + &command("REPLCONF capa eof compression");
    link.replica(&incomplete);
    assert_eq!(link.master_got(), incomplete);
}

/// The replica only announces its release after it has sent its other capabilities.
#[test]
fn nothing_is_negotiated_before_the_link_is_decided() {
    let mut link = Link::open(None, Some("valkey-9.1"), Mode::Auto, LossPolicy::Refuse);
    link.replica(
        command("REPLCONF listening-port 6402") + &command("REPLCONF capa eof capa psync2 capa lz4"),
    );
    assert!(!link.master_got().contains("lz4"));
    link.replica(command("REPLCONF version 8.1.1"));
    link.master("+OK\r\n+OK\r\n+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes()].concat());
    assert!(link.fault.is_none() && link.sent[0].ends_with(MARK.as_bytes()));
}

/// A `PSYNC` from an unauthenticated replica would otherwise make the relay connect to whatever address the replica announced.
#[test]
fn a_replica_that_has_not_logged_in_gets_nothing() {
    let mut link = link("redis-6.0", "redis-8.0");
    let refused = "-NOAUTH Authentication required.\r\n";
    link.replica(command("REPLCONF listening-port 6402"));
    link.master(refused);
    link.replica(command("AUTH wrong"));
    link.master("-WRONGPASS invalid username-password pair or user is disabled.\r\n");
    let _before = (link.replica_got(), link.master_got());
    link.replica(command("PSYNC ? -1"));
    assert_eq!([link.replica_got(), link.master_got()], [refused, ""]);
    link.replica(command("AUTH right"));
    link.master("+OK\r\n");
    link.replica(command("PSYNC ? -1"));
    let asks = |effect: &Effect| matches!(effect, Effect::Ask(Question::Ends { is_accepted: true, .. }));
    assert!(link.effects.iter().any(asks), "{:?}", link.effects);
}

#[test]
fn a_peers_own_settings_count_before_those_of_the_link() {
    let mut link = Link::new(LossPolicy::Refuse);
    let without_rules = vec!["set-pxat".to_owned()];
    link.settings = Some(PeerSettings { mode: Mode::Auto, on_loss: LossPolicy::Degrade, without_rules });
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes()].concat());
    link.replica(command("REPLCONF ACK 100"));
    link.sent = Default::default();
    link.master(command("SET k v PXAT 4102444800000") + &command("VADD vectors VALUES 1 1 e"));
    let got = link.replica_got();
    assert!(got.contains("PXAT") && !got.contains("VADD") && link.fault.is_none(), "{got}");
}
