use proptest::prelude::*;

use super::{state::STATE_BYTES_MAX, *};

const DEMOTED: &str = r"-READONLY\ You\ can't\ write\ against\ a\ read\ only\ replica.";

/// Encodes a semicolon-separated list of commands in RESP.
fn commands(text: &str) -> Vec<u8> {
    let mut out = BytesMut::new();
    for command in text.split(';').filter(|command| !command.is_empty()) {
        resp::write(&mut out, &command.split_whitespace().collect::<Vec<_>>());
    }
    out.to_vec()
}

/// A mock relay that holds the carrier under test, its input and output buffers, and a simulated clock.
#[derive(Default)]
struct Relay {
    carrier: RedisCarrier,
    unread: [Vec<u8>; 2],
    out: Output,
    now: Duration,
}

impl Relay {
    fn feed(&mut self, side: Side, bytes: &[u8]) -> &mut Self {
        self.unread[usize::from(side == Side::Listener)].extend_from_slice(bytes);
        for index in [0, 1, 0] {
            let taken = self.carrier.feed(Side::BOTH[index], &self.unread[index], self.now, &mut self.out);
            self.unread[index].drain(..taken);
        }
        self
    }

    fn client(&mut self, text: &str) -> &mut Self {
        self.feed(Side::Dialer, &commands(text))
    }

    /// Feeds `text` to the carrier as server output. Each space becomes a CRLF, unless it is escaped with a backslash.
    fn server(&mut self, text: &str) -> &mut Self {
        self.feed(Side::Listener, format!("{text} ").replace(' ', "\r\n").replace("\\\r\n", " ").as_bytes())
    }

    fn pace(&mut self, pace: Pace) -> &mut Self {
        self.carrier.set_pace(pace);
        self.client("")
    }

    fn attach(&mut self, release: &str) -> &mut Self {
        assert!(matches!(self.carrier.standing(), Standing::Idle | Standing::Detached));
        self.out = Output::default();
        self.carrier.attach(release.parse().ok().as_ref(), self.now, &mut self.out);
        self
    }

    #[track_caller]
    fn sends(&mut self, text: &str) -> &mut Self {
        let sent = std::mem::take(&mut self.out.to_server);
        assert_eq!(sent.escape_ascii().to_string(), commands(text).escape_ascii().to_string());
        self
    }

    #[track_caller]
    fn stands(&mut self, standing: Standing) -> &mut Self {
        assert_eq!(self.carrier.standing(), standing);
        self
    }

    fn is_broken(&self) -> bool {
        matches!(self.carrier.standing(), Standing::Broken(_))
    }
}

#[test]
fn only_confirmed_settings_are_restored_and_the_login_comes_first() {
    let mut relay = Relay::default();
    relay.client(
        "HELLO 3 AUTH a 1 SETNAME app;SELECT 2;SELECT 99;AUTH b 2;AUTH c wrong;CLIENT SETINFO lib-name x",
    );
    relay.server("%0 +OK -ERR").server("+OK").server("-WRONGPASS +OK").attach("redis-7.0").client("GET k");
    relay.sends("AUTH b 2;HELLO 3 SETNAME app;HELLO 3;SELECT 2;CLIENT SETINFO lib-name x");
    relay.server("+OK %0 %0 +OK").sends("").server("-ERR").sends("GET k");
    assert!(relay.out.to_client.is_empty());
}

#[test]
fn nothing_is_repeated_on_a_server_that_refuses_the_session() {
    let mut relay = Relay::default();
    relay
        .client("SELECT 20;MULTI;INCR n")
        .server("+OK +OK +QUEUED")
        .attach("redis-8.0")
        .sends("SELECT 20;MULTI");
    assert!(relay.server("-ERR +OK").client("EXEC").sends("").is_broken());
}

#[test]
fn a_blocked_command_is_repeated_with_its_remaining_time_before_those_behind_it() {
    for (command, release, repeated) in [
        ("BLPOP k 5", "redis-6.0", "BLPOP k 3.500"),
        ("BLPOP k 5", "redis-5.0", "BLPOP k 4"),
        ("BLPOP k 0", "redis-8.0", "BLPOP k 0"),
        ("BLMOVEM a b LEFT LEFT 5 COUNT 2 OBO", "redis-8.10", "BLMOVEM a b LEFT LEFT 3.500 COUNT 2 OBO"),
        ("BLMPOP 1 1 k LEFT", "redis-8.0", "BLMPOP 0.010 1 k LEFT"),
        (
            "XREADGROUP GROUP block c BLOCK 2000 STREAMS s >",
            "redis-8.0",
            "XREADGROUP GROUP block c BLOCK 500 STREAMS s >",
        ),
    ] {
        let mut relay = Relay::default();
        relay.client(command).client("INCR n").sends(command).pace(Pace::Held).stands(Standing::Blocked);
        assert!(
            relay.server("-UNBLOCKED\\ force\\ unblock").stands(Standing::Detached).out.to_client.is_empty()
        );
        relay.now = Duration::from_millis(1500);
        relay.attach(release).pace(Pace::Normal).sends(repeated).server("*-1").sends("INCR n");
    }
}

#[test]
fn a_connection_is_closed_if_a_command_may_have_run_or_the_master_was_demoted_unannounced() {
    let mut relay = Relay::default();
    relay.client("INCR n").pace(Pace::Held).stands(Standing::Busy).carrier.detach();
    assert!(relay.is_broken());
    let mut relay = Relay::default();
    relay.pace(Pace::Urgent).client("BLPOP k 0;INCR n").pace(Pace::Held).carrier.detach();
    assert!(relay.is_broken());
    let mut relay = Relay::default();
    assert!(relay.client("INCR n").server(DEMOTED).is_broken() && relay.out.to_client.is_empty());
}

#[test]
fn a_subscriber_moves_only_after_its_last_message() {
    let mut relay = Relay::default();
    relay
        .client("SUBSCRIBE a")
        .server("*3 $9 subscribe $1 a :1 *3 $7 message $1 a")
        .pace(Pace::Held)
        .sends("SUBSCRIBE a");
    relay.carrier.flush(&mut relay.out);
    relay.sends("PING").server("$4 last").stands(Standing::Busy).server("*2 $4 pong $0 ");
    assert!(relay.out.to_client.ends_with(b"last\r\n"));
    relay.attach("redis-8.0").sends("SUBSCRIBE a");
}

#[test]
fn a_session_that_can_not_be_restored_passes_unchanged() {
    for text in [
        "MONITOR",
        "CLIENT REPLY OFF",
        "CLIENT TRACKING on REDIRECT 5",
        "MULTI;SELECT 1",
        "SUBSCRIBE __redis__:invalidate",
    ] {
        Relay::default().client(text).stands(Standing::Bound).client("GET k").sends(&format!("{text};GET k"));
    }
    Relay::default().client("MULTI;INCR n").server("-NOPERM :1").stands(Standing::Bound);
}

#[test]
fn replicas_and_migrations_are_left_to_the_translator() {
    Relay::default()
        .client("AUTH p;REPLCONF capa eof")
        .sends("AUTH p")
        .server("+OK")
        .stands(Standing::Foreign);
    Relay::default().client("SELECT 0;RESTORE k 0 x").server("+OK").stands(Standing::Foreign);
    Relay::default().client("GET k;RESTORE k 0 x").server("$-1 +OK").stands(Standing::Idle);
    Relay::default()
        .feed(Side::Dialer, b"PING\r\n")
        .server("+PONG")
        .stands(Standing::Idle)
        .feed(Side::Dialer, b"SYNC\r\n")
        .stands(Standing::Foreign);
}

#[test]
fn a_transaction_beyond_the_limit_is_completed_on_the_old_master() {
    let length = |value: usize| commands(&format!("SET k {}", "x".repeat(value))).len();
    let at_limit = 2 * KEPT_BYTES_MAX - length(KEPT_BYTES_MAX);
    for (value, standing) in [(at_limit, Standing::Idle), (at_limit + 1, Standing::Busy)] {
        let mut relay = Relay::default();
        relay
            .client(&format!("MULTI;SET k {}", "x".repeat(value)))
            .server("+OK +QUEUED")
            .pace(Pace::Held)
            .stands(standing);
        relay.out.to_server.clear();
        relay.client("EXEC;GET k").sends(if standing == Standing::Busy { "EXEC" } else { "" });
    }
}

#[test]
fn large_values_and_long_pipelines_take_bounded_memory() {
    let mut relay = Relay::default();
    relay
        .client(&format!("EVAL script 0 {}", "x".repeat(4 * KEPT_BYTES_MAX)))
        .client(&"GET k;".repeat(100_000));
    assert!(relay.carrier.held_bytes() < 1000);
    assert_eq!(relay.server(":1").out.scripts, [Script::Evaluated("script".into())]);
    assert!(relay.client(&"MULTI;EXEC;".repeat(100_000)).carrier.held_bytes() <= KEPT_BYTES_MAX + DUE_BYTES);
    assert!(relay.pace(Pace::Urgent).stands(Standing::Bound).unread[0].is_empty());
}

#[test]
fn subscriptions_are_restored_up_to_their_limit() {
    let (mut relay, name) =
        (Relay::default(), "x".repeat(STATE_BYTES_MAX / 32 - state::size([&"00".into()])));
    for number in 0..=32 {
        relay
            .stands(Standing::Idle)
            .client(&format!("SUBSCRIBE {number:02}{name}"))
            .server("*3 $9 subscribe $1 x :1");
    }
    relay.stands(Standing::Bound);
}

#[test]
fn a_watch_finishes_on_the_old_master() {
    for (end, replies) in [("MULTI;INCR n;EXEC", "+OK +QUEUED *1 :1"), ("UNWATCH", "+OK")] {
        let mut relay = Relay::default();
        relay.client("WATCH n").server("+OK").sends("WATCH n").pace(Pace::Held).stands(Standing::Busy);
        assert_eq!(relay.carrier.obstacle(), "it has an open WATCH");
        relay.client(&format!("{end};GET k")).sends(end).server(replies).stands(Standing::Idle);
    }
}

#[test]
fn the_first_wait_after_a_move_follows_a_command_that_sets_its_offset() {
    let mark = "*3\r\n$7\r\nPUBLISH\r\n$14\r\n__segue__:wait\r\n$0\r\n\r\n";
    let mut relay = Relay::default();
    relay.client("INCR n").server(":1").attach("redis-7.0").client("WAIT 1 0").sends("PING;WAIT 1 0");
    assert_eq!(relay.server("+PONG :1").client("WAIT 1 0").sends("WAIT 1 0").out.to_client, b":1\r\n");

    relay.pace(Pace::Held).carrier.detach();
    assert_eq!(relay.attach("redis-8.0").out.to_server, mark.as_bytes());
    relay.out.to_server.clear();
    relay
        .server(":0")
        .sends("WAIT 1 0")
        .server(":1")
        .attach("valkey-8.1")
        .pace(Pace::Normal)
        .client("WAITAOF 1 0 0");
    // An error is passed on, and the mark precedes the next one.
    assert_eq!(relay.server("-NOPERM -ERR").stands(Standing::Idle).out.to_client, b"-ERR\r\n");
    relay.out = Output::default();
    assert!(relay.client("WAITAOF 1 0 0").out.to_server.starts_with(mark.as_bytes()));
    assert!(relay.server("-NOPERM *2 :1 :0").is_broken() && relay.out.to_client.is_empty());
}

#[test]
fn a_cursor_from_before_a_move_restarts_its_scan() {
    for (scan, rest) in [("SCAN", " COUNT 5"), ("HSCAN h", "")] {
        let mut relay = Relay::default();
        relay.client(&format!("{scan} 0")).server("*2 $2 12 *0").attach("redis-8.0");
        relay.client(&format!("{scan} 12{rest}")).sends(&format!("{scan} 0{rest}")).server("*2 $2 12 *0");
        relay.client(&format!("{scan} 12{rest}")).sends(&format!("{scan} 12{rest}"));
    }
    Relay::default().client("MULTI;SCAN 12").server("+OK +QUEUED").stands(Standing::Busy);
}

#[test]
fn a_standby_has_the_settings_first_and_the_subscriptions_later() {
    let mut relay = Relay::default();
    relay.client("AUTH secret;SUBSCRIBE a b").server("+OK *3 $9 subscribe $1 a :1 *3 $9 subscribe $1 b :2");
    let mut settings = relay.carrier.replay(Part::Settings).unwrap();
    assert_eq!(settings.commands, commands("AUTH secret"));
    let refusal =
        settings.replies.feed(b"-ERR unknown command 'AUTH', with args beginning with: 'secret'\r\n");
    assert_eq!(refusal.unwrap_err(), "the new master refuses its AUTH (ERR)");

    let Replay { commands: sent, mut replies } = relay.carrier.replay(Part::Subscriptions).unwrap();
    assert_eq!(sent, commands("SUBSCRIBE a;SUBSCRIBE b"));
    let [confirmation, message] =
        ["*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n", "*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$0\r\n\r\n"];
    let input = [confirmation, message, confirmation, message].concat();
    assert_eq!(replies.feed(input.as_bytes()), Ok(input.len() - message.len()));
    assert!(replies.is_complete());
    relay.out = Output::default();
    relay.carrier.attach_standby(Part::Subscriptions, None, relay.now, &mut relay.out);
    relay.sends("").stands(Standing::Idle);
}

#[test]
fn errors_that_a_server_gives_at_rest_pass() {
    let mut relay = Relay::default();
    relay.client("EVAL s 0").server(r"-READONLY\ by\ this\ application").stands(Standing::Idle);
    // A server refuses this before the login.
    let mut relay = Relay::default();
    assert_eq!(relay.feed(Side::Dialer, b"*11\r\n").out.to_server, b"*11\r\n");
    let command = commands("MGET 1 2 3 4 5 6 7 8 9 10");
    assert_eq!(relay.pace(Pace::Held).feed(Side::Dialer, &command[5..]).out.to_server, command);
}

#[test]
fn the_messages_of_a_switchover_reach_only_those_who_ask_for_them() {
    let long = "p".repeat(300);
    for (message, is_passed) in [
        ("pmessage * __segue__:hold run", false),
        ("pmessage * __keyspace@0__:__segue__:served set", false),
        ("message __keyevent@0__:set __segue__:served", false),
        ("message __keyevent@0__:set another-key-that-is-longer", true),
        ("message __segue__:hold run", true),
        ("pmessage __segue__:* __segue__:hold run", true),
        ("pmessage * news __segue__:served", true),
        (&format!("pmessage {long} news text"), true),
    ] {
        let (mut relay, message) = (Relay::default(), commands(message));
        relay.client("PSUBSCRIBE *").server("*3 $10 psubscribe $1 * :1").out.to_client.clear();
        message.chunks(1).for_each(|byte| _ = relay.feed(Side::Listener, byte));
        assert_eq!(relay.stands(Standing::Idle).out.to_client, if is_passed { &*message } else { &[] });
    }
}

#[test]
fn a_sidecars_session_for_one_server_is_refused() {
    assert!(Relay::default().client("CLIENT SETNAME segue-switch").is_broken());
}

/// Sample commands, each paired with the server's replies. Push messages may arrive between any two replies.
const DIALOGUE: [(&str, &str); 13] = [
    ("HSCAN h 7 COUNT 1", "*2\r\n$2\r\n12\r\n*0\r\n"),
    ("EVALSHA abc 0", "-NOSCRIPT\r\n"),
    ("WAIT 0 0", ":0\r\n"),
    ("DEL 0 1 2 3 4 5 6 7 8 9", ":0\r\n"),
    ("WATCH k;UNWATCH", "+OK\r\n+OK\r\n"),
    ("GET k", "$3\r\na\nb\r\n"),
    ("HGETALL h", "%1\r\n+a\r\n*2\r\n_\r\n,1.5\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$0\r\n\r\n"),
    ("SELECT 1", "+OK\r\n"),
    ("SELECT x", "-ERR\r\n"),
    ("SUBSCRIBE a b", ">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n>3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n"),
    ("MULTI;INCR n;EXEC", "+OK\r\n+QUEUED\r\n*1\r\n|1\r\n+a\r\n:1\r\n:1\r\n"),
    ("BLPOP k 1", "*-1\r\n"),
    ("EVAL s 0", ">2\r\n$10\r\ninvalidate\r\n_\r\n:-1\r\n"),
];

proptest! {
    #[test]
    fn bytes_pass_unchanged_however_they_are_cut(steps in prop::collection::vec(0..DIALOGUE.len(), 1..20), piece in 1_usize..40) {
        let run = |piece: usize| {
            let mut relay = Relay::default();
            for (command, reply) in steps.iter().map(|step| DIALOGUE[*step]) {
                for (side, bytes) in [(Side::Dialer, &*commands(command)), (Side::Listener, reply.as_bytes())] {
                    bytes.chunks(piece).for_each(|piece| _ = relay.feed(side, piece));
                }
                let out = std::mem::take(&mut relay.stands(Standing::Idle).out);
                assert_eq!((out.to_server, &*out.to_client), (commands(command), reply.as_bytes()));
            }
            relay.attach("redis-8.0").out.to_server.clone()
        };
        prop_assert_eq!(run(piece), run(usize::MAX));
    }

    #[test]
    fn no_order_of_events_causes_a_panic(events in prop::collection::vec((0..DIALOGUE.len(), 0_u8..12, any::<u8>()), 0..40)) {
        let mut data = Vec::new();
        for (step, event, noise) in events {
            let (command, reply) = DIALOGUE[step];
            let bytes = if event % 2 == 0 { commands(command) } else { reply.into() };
            match event {
                0..4 => data.push(event),
                4 => data.push(noise),
                _ => data.extend([u8::try_from(2 * bytes.len()).unwrap() + event % 2].into_iter().chain(bytes)),
            }
        }
        fuzz(&data);
    }
}

#[test]
fn only_a_subscriber_of_replicated_messages_is_quiet() {
    let confirmed = "*3 $9 subscribe $1 c :1";
    for (commands, replies, is_quiet) in [
        ("GET k", "$-1", false),
        ("SUBSCRIBE news", confirmed, true),
        ("PSUBSCRIBE news.*", confirmed, true),
        ("SUBSCRIBE __keyevent@0__:del", confirmed, false),
        ("PSUBSCRIBE *", confirmed, false),
        ("PSUBSCRIBE [_n]*", confirmed, false),
        ("HELLO 3;CLIENT TRACKING ON;SUBSCRIBE news", "%0 +OK >3 $9 subscribe $1 c :1", false),
        ("HELLO 3;SUBSCRIBE news;MULTI", "%0 >3 $9 subscribe $1 c :1 +OK", false),
    ] {
        let mut relay = Relay::default();
        relay.client(commands).server(replies).stands(Standing::Idle);
        assert_eq!(relay.carrier.quiet_mark().is_some(), is_quiet, "{commands}");
    }
}

#[test]
fn a_message_or_a_change_ends_the_quiet_but_a_ping_does_not() {
    let mut relay = Relay::default();
    let subscribed = relay.client("SUBSCRIBE a").server("*3 $9 subscribe $1 a :1").carrier.quiet_mark();
    assert_eq!(relay.client("PING").server("*2 $4 pong $0 ").carrier.quiet_mark(), subscribed);
    let served = relay.server("*3 $7 message $1 a $1 m").carrier.quiet_mark();
    assert_ne!(served, subscribed);
    assert_ne!(relay.client("PSUBSCRIBE b").server("*3 $10 psubscribe $1 b :2").carrier.quiet_mark(), served);
    assert_eq!(relay.carrier.withdrawal().unwrap().commands, commands("UNSUBSCRIBE a;PUNSUBSCRIBE b"));
}

#[test]
fn a_stand_in_refuses_a_shutdown_after_the_earlier_replies() {
    let mut relay = Relay::default();
    relay.carrier.stand_in();
    relay.client("GET k;SHUTDOWN;GET k").sends("GET k").stands(Standing::Busy).server("$-1").sends("");
    assert!(relay.is_broken());
    assert_eq!(relay.out.to_client, [b"$-1\r\n", screen::REFUSAL].concat());
}
