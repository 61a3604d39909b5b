//! Tests a `SET` whose value is larger than a link may hold.

use proptest::prelude::*;
use segue_core::{Effect, LossPolicy, Mode};

use crate::link::{EMPTY_12, ID, Link, MARK, command};

const VALUE_BYTES: usize = 5000;

fn set(options: &str) -> String {
    command(&format!("SET k {} {options}", "v".repeat(VALUE_BYTES)))
}

fn streaming(master: &'static str, replica: &'static str) -> Link {
    let mut link = Link::open(Some(replica), Some(master), Mode::Auto, LossPolicy::Refuse);
    link.handshake("?", "-1");
    link.master(format!("+FULLRESYNC {ID} 100\r\n$EOF:{MARK}\r\n"));
    link.master([EMPTY_12, MARK.as_bytes()].concat());
    link.replica(command("REPLCONF ACK 100"));
    link.sent = Default::default();
    link
}

#[test]
fn the_expiry_follows_the_value_in_one_transaction() {
    for (options, expiry) in [
        ("PXAT 99", command("PEXPIREAT k 99")),
        ("nx px 7 px 8", command("PEXPIRE k 8")),
        ("XX KEEPTTL", String::new()),
        ("NX", command("PERSIST k")),
        ("IFEQ KEEPTTL", command("PERSIST k")),
    ] {
        let expected = [command("MULTI"), set("KEEPTTL"), expiry, command("EXEC")].concat();
        for original in [set(options), [command("MULTI"), set(options), command("EXEC")].concat()] {
            let mut link = streaming("redis-8.4", "redis-6.0");
            link.master(original);
            let without_padding =
                link.replica_got().split_inclusive('\n').filter(|line| *line != "\n").collect::<String>();
            assert_eq!(without_padding, expected, "{options}");
        }
    }
}

#[test]
fn a_replica_that_knows_all_options_gets_the_original() {
    let mut link = streaming("redis-8.0", "redis-7.0");
    link.master(set("PXAT 99"));
    assert_eq!(link.replica_got(), set("PXAT 99"));
}

#[test]
fn an_unknown_option_leaves_the_command_incomplete_and_forces_a_full_sync() {
    for replica in ["redis-6.0", "redis-7.0"] {
        let mut link = streaming("redis-8.0", replica);
        link.master(set("SOON 1") + &command("DEL other"));
        assert!(link.replica_got().ends_with("vvv\r\n"), "{replica}");
        assert!(matches!(*link.effects, [.., Effect::Save(..), Effect::Close]), "{:?}", link.effects);
    }
}

#[test]
fn nothing_is_sent_if_the_options_would_decide_the_beginning() {
    let mut without_persist = streaming("redis-8.0", "redis-6.0");
    without_persist.names[0] = Ok(&[("PERSIST", "")]);
    for mut link in
        [without_persist, streaming("redis-8.4", "redis-7.0"), streaming("redis-8.0", "redis-5.0")]
    {
        link.master(set("PXAT 99"));
        assert_eq!(link.replica_got(), "");
        assert_eq!(link.fault.unwrap().kind.label(), "too-large");
    }
}

proptest! {
    #[test]
    fn cuts_change_neither_the_bytes_nor_the_offsets(
        piece_bytes in 1..300_usize,
        (replica, options) in prop::sample::select(vec![
            ("redis-7.0", "PXAT 99".to_owned()),
            ("redis-6.0", "PXAT 99".to_owned()),
            ("redis-6.0", format!("IFEQ {}", "o".repeat(500))),
        ]),
    ) {
        let stream = [command("DEL a"), set(&options), set("NX"), command("DEL b")].concat();
        let [mut whole, mut cut] = [(); 2].map(|()| streaming("redis-8.0", replica));
        whole.master(&stream);
        for piece in stream.as_bytes().chunks(piece_bytes) {
            cut.master(piece);
            prop_assert!(cut.input[1].len() < 600);
        }
        let received = cut.replica_got();
        prop_assert_eq!(&received, &whole.replica_got());
        prop_assert!(received.len() >= stream.len());
        cut.replica(command(&format!("REPLCONF ACK {}", 100 + received.len())));
        prop_assert_eq!(cut.master_got(), command(&format!("REPLCONF ACK {}", 100 + stream.len())));
    }
}
