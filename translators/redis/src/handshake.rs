//! Parses the commands that a replica sends before its `PSYNC`, and decides how the link is handled.
//!
//! In all releases, the replica sends `PING`, [`AUTH …`], `REPLCONF listening-port P`, [`REPLCONF ip-address A`], `REPLCONF capa
//! eof capa psync2 …`, [`REPLCONF version V`] and `PSYNC id off`; those in brackets are optional. The master answers each with
//! one line.
//!
//! Newer releases negotiate more features, such as stream compression, but must still work with an older peer that rejects
//! unknown options and ignores unknown capabilities. On a rewritten link, Segue forwards only the entries of [`OPTIONS`] and
//! [`CAPABILITIES`] to the master, so both ends behave as they would with such a peer.
//!
//! Add an option to those lists only if Segue can still parse the rest of the stream when it is in effect.
//! Configuration-dependent features aren't announced in the handshake and belong in [`crate::capabilities`].

use bytes::{Bytes, BytesMut};
use segue_core::{End, Hints, Mode, Refusal, Release, SecondConnection, Side, Verdict};

use crate::{
    capabilities, functions,
    releases::{self, Pair, Since, since},
    resp::{self, Command},
};

/// The kind of a command from the dialer.
#[derive(Debug, PartialEq, Eq)]
pub enum CommandKind {
    /// A handshake command that gets a single-line reply.
    Step,
    /// A `REPLCONF` command, which gets a single-line reply.
    Replconf,
    /// `PSYNC id offset [FAILOVER]`.
    Psync,
    /// `SYNC`, the predecessor of `PSYNC`.
    Sync,
    /// Any other command, which shows that the dialer is a regular client rather than a replica.
    Client,
}

pub fn kind(name: &[u8]) -> CommandKind {
    match &*name.to_ascii_uppercase() {
        b"PING" | b"AUTH" => CommandKind::Step,
        b"REPLCONF" => CommandKind::Replconf,
        b"PSYNC" => CommandKind::Psync,
        b"SYNC" => CommandKind::Sync,
        _ => CommandKind::Client,
    }
}

/// The address, version and capabilities that a replica has announced during the handshake.
#[derive(Debug, Default)]
pub struct Announced {
    pub listening_port: Option<u16>,
    pub address: Option<String>,
    /// Whether the replica accepts an EOF-delimited snapshot of unknown length.
    pub eof: bool,
    /// Whether `eof` and `psync2` were announced in a single command, as every real server does. Tools that read a master's data
    /// announce them separately or not at all.
    pub is_store: bool,
    /// The replica's version. Valkey announces it; Redis doesn't.
    pub version: Option<String>,
    /// Whether this connection carries only the snapshot, with the command stream on a separate main connection.
    pub snapshot_only: bool,
    /// The master's client ID for the main connection. Valkey doesn't announce it.
    pub main_client: Option<u64>,
}

/// Sent by the replica's sidecar to find out whether a sidecar at the master's end is already translating the link.
pub const PEER_QUESTION: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$5\r\nsegue\r\n$1\r\n1\r\n";
pub const PEER_YES: &[u8] = b"+SEGUE 1\r\n";
pub const PEER_NO: &[u8] = b"-ERR this link passes unchanged\r\n";

pub fn is_peer_question(replconf: &Command) -> bool {
    options(replconf).any(|(option, _)| option.eq_ignore_ascii_case(b"segue"))
}

/// Capabilities that move the snapshot to a second connection, with the masters that support them.
const SECOND_CONNECTIONS: [(&[u8], Since); 2] =
    [(b"rdb-channel-repl", since::redis(8, 0)), (b"dual-channel", since::valkey(8, 0))];

impl Announced {
    pub fn learn(&mut self, replconf: &Command) {
        self.is_store |= is_from_server(replconf);
        for (option, value) in options(replconf) {
            let text = || std::str::from_utf8(value).ok();
            match &*option.to_ascii_lowercase() {
                b"listening-port" => self.listening_port = text().and_then(|port| port.parse().ok()),
                b"ip-address" => self.address = text().map(str::to_owned),
                b"capa" if value.eq_ignore_ascii_case(b"eof") => self.eof = true,
                // This version may come from another sidecar.
                b"version" if value != NEWEST_VERSION => self.version = text().map(str::to_owned),
                b"rdb-channel" => self.snapshot_only = value == "1",
                b"main-ch-client-id" => self.main_client = text().and_then(|id| id.parse().ok()),
                _ => {}
            }
        }
    }

    pub fn release(&self) -> Option<Release> {
        releases::recognize("valkey", self.version.as_deref()?)
    }

    /// Returns the key that pairs a snapshot-only connection with its main connection.
    pub fn joins(&self) -> Option<String> {
        self.snapshot_only.then(|| match self.main_client {
            Some(client) => joined_by_client(client),
            None => self.joined_by_port(),
        })
    }

    pub fn joined_by_port(&self) -> String {
        format!("port {}", self.listening_port.unwrap_or(0))
    }
}

/// Returns whether this command announces both `eof` and `psync2`, as a server does on its main connection.
fn is_from_server(replconf: &Command) -> bool {
    let has = |name: &[u8]| {
        options(replconf)
            .any(|(option, value)| option.eq_ignore_ascii_case(b"capa") && value.eq_ignore_ascii_case(name))
    };
    has(b"eof") && has(b"psync2")
}

pub fn joined_by_client(client: u64) -> String {
    format!("client {client}")
}

/// `REPLCONF` options that keep the traffic after the handshake in a format that Segue can parse.
///
/// Source: `replconfCommand` in `replication.c` of Redis 5.0 to 8.12 and Valkey 7.2 to 9.2. Deliberately absent:
/// `compression` (Redis 8.10), after which the master compresses its stream.
const OPTIONS: &[&str] = &[
    "listening-port",
    "ip-address",
    "capa",
    "version",
    "set-cluster-node-id",
    // Snapshots: without the stream, in parts, with uncompressed strings, with 0 as checksum.
    "rdb-only",
    "rdb-filter-only",
    "rdb-no-compress",
    "rdb-no-checksum",
    // A snapshot on a connection of its own, which the master has agreed to.
    "rdb-channel",
    "main-ch-client-id",
    "set-rdb-client-id",
    // The question of another sidecar.
    "segue",
];

/// Replica capabilities that keep the traffic after the handshake in a format that Segue can parse. Those in
/// [`SECOND_CONNECTIONS`] are decided per link.
///
/// Deliberately absent: `lz4` and `zstd` (Valkey 9.2), which make the master compress the snapshot and the stream, and
/// `inband-repl`, which makes it interleave commands with the snapshot and omit the offset.
const CAPABILITIES: &[&str] = &["eof", "psync2", "skip-rdb-checksum"];

/// Prefix added to the name of a `REPLCONF` option that must not take effect on the master. The master doesn't recognize the
/// prefixed name, so it replies with an error in the right sequence, just as an older master would.
const WITHHELD: &str = "withheld-";

/// Returns whether this `REPLCONF` must be held back until it is known whether the link will be translated.
pub fn needs_decision(replconf: &Command) -> bool {
    options(replconf).any(|(option, _)| option.eq_ignore_ascii_case(b"capa") || !is_in(OPTIONS, option))
}

fn is_in(names: &[&str], name: &[u8]) -> bool {
    names.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// Masters that write an older snapshot format for a replica that announces no version. That transfer aborts on every attempt if
/// some content has no older encoding, so Segue requests the master's native format and rewrites it instead.
const ANNOUNCE_VERSION: Since = since::valkey(8, 0);
const NEWEST_VERSION: &[u8] = b"255.255.255";

/// The options that a replica with diskless load sends to spare its master's CPU, with the releases that know them.
const PLAIN_SNAPSHOT: [(&[u8], Since); 2] =
    [(b"rdb-no-compress", since::redis(8, 6)), (b"rdb-no-checksum", since::redis(8, 8))];

/// Returns the options of [`PLAIN_SNAPSHOT`] that the replica would send if it had its master's release. Without diskless load it
/// gets none, because an uncompressed snapshot can be three times as large.
fn plain_snapshot_options(replconf: &Command, pair: &Pair) -> impl Iterator<Item = &'static [u8]> {
    // A snapshot's own connection inherits these options from the main one.
    let is_wanted =
        is_from_server(replconf) && pair.rdb.configuration.replica.has(capabilities::DISKLESS_LOAD);
    let offered = PLAIN_SNAPSHOT.into_iter().filter(move |(_, since)| is_wanted && since.has(pair.from));
    offered.map(|(option, _)| option)
}

/// Adapts a `REPLCONF` command for a rewritten link, or returns `None` if it needs no changes. Options and capabilities that
/// could change the wire format are withheld, the highest possible version is announced so that the master uses its native
/// format, and an uncompressed snapshot is requested where a newer replica would do so.
///
/// `pair` is `None` while the link's verdict is still unknown.
pub fn for_rewriting(replconf: &Command, pair: Option<&Pair>, second: SecondConnection) -> Option<Bytes> {
    // The master refuses an option without a value, whatever it is.
    if replconf.len() < 3 || replconf.len().is_multiple_of(2) {
        return None;
    }
    let announces_version = pair.is_some_and(|pair| ANNOUNCE_VERSION.has(pair.from));
    let mut rewritten = vec![Bytes::from_static(b"REPLCONF")];
    for (option, value) in options(replconf) {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        if is(b"capa") && is_left_out(value, pair, second) {
            continue;
        }
        let newest = announces_version && is(b"version");
        rewritten.push(if is_in(OPTIONS, option) { option.clone() } else { withheld(option) });
        rewritten.push(if newest { Bytes::from_static(NEWEST_VERSION) } else { value.clone() });
    }
    let mut add = |option, value| rewritten.extend([option, value].map(Bytes::from_static));
    let has = |name: &[u8]| options(replconf).any(|(option, _)| option.eq_ignore_ascii_case(name));
    if options(replconf)
        .all(|(option, value)| option.eq_ignore_ascii_case(b"capa") && is_left_out(value, pair, second))
    {
        add(b"capa", b"psync2");
    }
    if announces_version && has(b"capa") && !has(b"version") {
        add(b"version", NEWEST_VERSION);
    }
    // These come last, so that the other options take effect even if the master rejects them.
    for option in pair.into_iter().flat_map(|pair| plain_snapshot_options(replconf, pair)) {
        if !has(option) {
            add(option, b"1");
        }
    }
    if rewritten.iter().eq(replconf.iter()) {
        return None;
    }
    let mut out = BytesMut::new();
    resp::write(&mut out, &rewritten);
    Some(out.freeze())
}

fn withheld(option: &[u8]) -> Bytes {
    [WITHHELD.as_bytes(), option].concat().into()
}

fn is_left_out(capability: &[u8], pair: Option<&Pair>, second: SecondConnection) -> bool {
    let is_offered = |since: &Since| {
        second == SecondConnection::Translate && pair.is_some_and(|pair| since.has(pair.from))
    };
    let second_connection =
        SECOND_CONNECTIONS.iter().find(|(named, _)| capability.eq_ignore_ascii_case(named));
    match second_connection {
        Some((_, since)) => !is_offered(since),
        None => !is_in(CAPABILITIES, capability),
    }
}

fn options(replconf: &Command) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    let (pairs, _) = replconf.get(1..).unwrap_or_default().as_chunks();
    pairs.iter().map(|[option, value]| (option, value))
}

/// `PSYNC ? -1` or `PSYNC <replid> <offset>`, with an optional `FAILOVER`.
#[derive(Debug, PartialEq, Eq)]
pub struct Psync {
    /// The replication ID to resume, and the offset of the last byte that the replica has received.
    pub resume: Option<(String, u64)>,
    /// Whether the dialer is a master handing its role over to the listener.
    pub failover: bool,
}

impl Psync {
    pub fn parse(psync: &Command) -> Self {
        let id = psync.get(1).and_then(|id| std::str::from_utf8(id).ok()).filter(|id| *id != "?");
        let next = psync.get(2).and_then(|offset| resp::integer(offset));
        // PSYNC names the first missing byte.
        let offset = next.and_then(|next| u64::try_from(next.checked_sub(1)?).ok());
        Self {
            resume: id.map(str::to_owned).zip(offset),
            failover: psync.get(3).is_some_and(|word| word.eq_ignore_ascii_case(b"FAILOVER")),
        }
    }

    pub fn write(stream: &str, offset: u64, failover: bool) -> Bytes {
        let next = offset.wrapping_add(1).to_string();
        let mut words = vec!["PSYNC", stream, &next];
        if failover {
            words.push("FAILOVER");
        }
        let mut out = BytesMut::new();
        resp::write(&mut out, &words);
        out.freeze()
    }

    pub fn write_full() -> Bytes {
        let mut out = BytesMut::new();
        resp::write(&mut out, &["PSYNC", "?", "-1"]);
        out.freeze()
    }
}

/// The verdict for a link, and the release whose format is sent to the replica.
#[derive(Debug)]
pub struct Decision {
    pub verdict: Verdict,
    pub target: Option<Release>,
    /// The release pair to translate between. Set only if the verdict is to rewrite.
    pub pair: Option<Pair>,
}

/// Decides how to handle the link between a master (`listener`) and a replica (`dialer`).
pub fn decide(hints: &Hints, dialer: &End, listener: &End) -> Decision {
    let refuse = |refusal| Decision { verdict: Verdict::Refuse(refusal), target: None, pair: None };
    if hints.mode == Mode::Off {
        return Decision { verdict: Verdict::Same, target: dialer.release.clone(), pair: None };
    }
    let Some(from) = &listener.release else {
        return refuse(Refusal::UnknownRelease { side: Side::Listener });
    };
    let Some(to) = &dialer.release else {
        return refuse(Refusal::UnknownRelease { side: Side::Dialer });
    };
    let target = match &hints.mode {
        Mode::Pin(pin) => releases::older(pin, to),
        Mode::Upgrade(before) => releases::older(before, to).or(Some(to)),
        Mode::Auto | Mode::Off | Mode::Shadow(_) => Some(to),
    };
    let Some(target) = target else {
        return refuse(Refusal::UnsupportedPair { from: from.clone(), to: to.clone() });
    };
    let by_release = releases::verdict(from, target);
    let is_same = by_release == Verdict::Same;
    let (master, replica) = (&listener.capabilities, &dialer.capabilities);
    let mut pair = Pair::new(from, target).map(|pair| pair.with_capabilities(master, replica, is_same));
    // The release of the server itself counts, whatever release the replica gets the form of.
    let lacks_lua = functions::lacks_lua(to, replica);
    let only_replica_lacks_lua = lacks_lua && !functions::lacks_lua(from, master);
    if let Some(pair) = &mut pair {
        pair.rdb.lacks_lua = lacks_lua;
        pair.rdb.is_pinned = matches!(hints.mode, Mode::Upgrade(_)) && target != to;
        pair.rdb.reads_original = pair.rdb.is_pinned && releases::verdict(from, to) == Verdict::Same;
    }
    let verdict = match &pair {
        Some(pair) if is_same && (pair.rdb.configuration.lacks_anything() || only_replica_lacks_lua) => {
            Verdict::Rewrite
        }
        // Nothing can be omitted for servers that the tables lack.
        None if is_same && !replica.lacking(master, &capabilities::asked()).is_empty() => {
            return refuse(Refusal::UnsupportedPair { from: from.clone(), to: to.clone() });
        }
        _ => by_release,
    };
    let pair = pair.filter(|_| verdict == Verdict::Rewrite);
    Decision { verdict, target: Some(target.clone()), pair }
}

#[cfg(test)]
mod tests {
    use segue_core::{Capabilities, Fact};

    use super::*;

    fn command(words: &[&str]) -> Command {
        words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
    }

    #[test]
    fn psync_names_the_next_byte() {
        let psync = Psync::parse(&command(&["PSYNC", "abc", "11"]));
        assert_eq!(psync, Psync { resume: Some(("abc".into(), 10)), failover: false });
        assert_eq!(&Psync::write("abc", 10, false)[..], b"*3\r\n$5\r\nPSYNC\r\n$3\r\nabc\r\n$2\r\n11\r\n");
        assert_eq!(Psync::parse(&command(&["PSYNC", "?", "-1"])).resume, None);
        assert!(Psync::parse(&command(&["PSYNC", "abc", "1", "FAILOVER"])).failover);
    }

    #[test]
    fn capabilities_for_a_second_connection_are_removed() {
        let pair = pair("redis-8.0", "redis-6.0");
        let rewritten = |words: &[&str]| for_rewriting(&command(words), Some(&pair), SecondConnection::Strip);
        let replconf = ["REPLCONF", "capa", "eof", "capa", "psync2", "capa", "rdb-channel-repl"];
        assert_eq!(rewritten(&replconf), Some(written(&["REPLCONF", "capa", "eof", "capa", "psync2"])));
        assert_eq!(rewritten(&["REPLCONF", "capa", "eof"]), None);
        assert_eq!(rewritten(&["REPLCONF", "version", "8.1.1"]), None);
        let only_psync2 = rewritten(&["REPLCONF", "capa", "dual-channel"]);
        assert_eq!(only_psync2, Some(written(&["REPLCONF", "capa", "psync2"])));
    }

    #[test]
    fn only_harmless_options_reach_the_master_of_a_rewritten_link() {
        let pair = pair("redis-8.10", "redis-8.0");
        for pair in [Some(&pair), None] {
            let rewritten = |words: &[&str]| for_rewriting(&command(words), pair, SecondConnection::Strip);
            let withheld = |words: &[&str]| Some(written(words));
            assert_eq!(
                rewritten(&["REPLCONF", "compression", "3"]),
                withheld(&["REPLCONF", "withheld-compression", "3"])
            );
            assert_eq!(
                rewritten(&[
                    "replconf",
                    "capa",
                    "eof",
                    "CAPA",
                    "lz4",
                    "capa",
                    "inband-repl",
                    "capa",
                    "PSYNC2"
                ]),
                withheld(&["REPLCONF", "capa", "eof", "capa", "PSYNC2"])
            );
            assert_eq!(rewritten(&["REPLCONF", "rdb-no-compress", "1", "rdb-no-checksum", "1"]), None);
            assert_eq!(rewritten(&["REPLCONF", "capa", "eof", "rdb-only", "1", "rdb-channel", "1"]), None);
        }
    }

    #[test]
    fn a_plain_snapshot_is_requested_only_for_a_replica_with_diskless_load() {
        let (unknown, main) = (Capabilities::default(), "REPLCONF capa eof capa psync2");
        let diskless = unknown.clone().with(capabilities::DISKLESS_LOAD, Fact::Yes);
        let rewritten = |from, replica: &Capabilities, line: &str| {
            let pair = pair(from, "redis-7.0").with_capabilities(&unknown, replica, false);
            let replconf = command(&Vec::from_iter(line.split(' ')));
            for_rewriting(&replconf, Some(&pair), SecondConnection::Strip)
        };
        let with = |added: &str| Some(written(&Vec::from_iter(main.split(' ').chain(added.split(' ')))));
        let both = "rdb-no-compress 1 rdb-no-checksum 1";
        assert_eq!(rewritten("redis-8.10", &diskless, main), with(both));
        assert_eq!(rewritten("redis-8.6", &diskless, main), with("rdb-no-compress 1"));
        assert_eq!(rewritten("redis-8.2", &diskless, main), None);
        assert_eq!(rewritten("redis-8.10", &unknown, main), None);
        // The replica's own sidecar has already asked.
        assert_eq!(rewritten("redis-8.10", &diskless, &format!("{main} {both}")), None);
        assert_eq!(rewritten("redis-8.10", &diskless, "REPLCONF capa eof rdb-only 1 rdb-channel 1"), None);
    }

    #[test]
    fn an_option_that_may_be_withheld_needs_a_decision() {
        let needs = |words: &[&str]| needs_decision(&command(words));
        assert!(needs(&["REPLCONF", "capa", "eof"]) && needs(&["REPLCONF", "Compression", "3"]));
        assert!(needs(&["REPLCONF", "listening-port", "1", "newer", "1"]));
        assert!(
            !needs(&["REPLCONF", "listening-port", "1"]) && !needs(&["REPLCONF", "rdb-no-compress", "1"])
        );
    }

    #[test]
    fn a_second_connection_is_offered_to_masters_that_know_it() {
        let rewritten = |from, to, capability| {
            let replconf = command(&["REPLCONF", "capa", "psync2", "capa", capability]);
            for_rewriting(&replconf, Some(&pair(from, to)), SecondConnection::Translate)
        };
        assert_eq!(rewritten("redis-8.10", "redis-8.0", "rdb-channel-repl"), None);
        let only_psync2 = Some(written(&["REPLCONF", "capa", "psync2"]));
        assert_eq!(rewritten("redis-8.10", "valkey-8.0", "dual-channel"), only_psync2);
        assert_eq!(rewritten("redis-7.4", "redis-7.2", "rdb-channel-repl"), only_psync2);
        assert_eq!(rewritten("redict-7.3", "redis-7.2", "rdb-channel-repl"), only_psync2);
        let newest =
            written(&["REPLCONF", "capa", "psync2", "capa", "dual-channel", "version", "255.255.255"]);
        assert_eq!(rewritten("valkey-9.1", "valkey-8.0", "dual-channel"), Some(newest));
    }

    #[test]
    fn a_valkey_master_is_asked_for_its_own_snapshot_form() {
        let pair = pair("valkey-9.1", "redis-7.2");
        let rewritten = |words: &[&str]| for_rewriting(&command(words), Some(&pair), SecondConnection::Strip);
        let capabilities = ["REPLCONF", "capa", "eof", "capa", "psync2"];
        let newest = ["REPLCONF", "capa", "eof", "capa", "psync2", "version", "255.255.255"];
        assert_eq!(rewritten(&capabilities), Some(written(&newest)));
        assert_eq!(
            rewritten(&["REPLCONF", "version", "8.1.1"]),
            Some(written(&["REPLCONF", "version", "255.255.255"]))
        );
        assert_eq!(rewritten(&["REPLCONF", "listening-port", "6379"]), None);
        assert_eq!(rewritten(&newest), None);
        let mut announced = Announced::default();
        announced.learn(&command(&newest));
        assert_eq!(announced.release(), None, "a version set by another sidecar");
    }

    fn pair(from: &str, to: &str) -> Pair {
        Pair::new(&from.parse().unwrap(), &to.parse().unwrap()).unwrap()
    }

    fn written(words: &[&str]) -> Bytes {
        let mut out = BytesMut::new();
        resp::write(&mut out, words);
        out.freeze()
    }

    fn end(release: Option<&str>) -> End {
        let release = release.map(|release| release.parse().unwrap());
        End { name: "x".into(), release, is_fixed: false, capabilities: Capabilities::default() }
    }

    fn hints(mode: Mode) -> Hints {
        Hints {
            near: Side::Listener,
            mode,
            on_loss: segue_core::LossPolicy::Refuse,
            second_connection: SecondConnection::Strip,
            nonce: [0; 20],
        }
    }

    #[test]
    fn an_unknown_release_is_refused_and_never_guessed() {
        let decision = decide(&hints(Mode::Auto), &end(None), &end(Some("redis-8.0.2")));
        assert_eq!(decision.verdict, Verdict::Refuse(Refusal::UnknownRelease { side: Side::Dialer }));
        let decision = decide(&hints(Mode::Auto), &end(Some("redis-6.0")), &end(None));
        assert_eq!(decision.verdict, Verdict::Refuse(Refusal::UnknownRelease { side: Side::Listener }));
        assert_eq!(decide(&hints(Mode::Off), &end(None), &end(None)).verdict, Verdict::Same);
    }

    #[test]
    fn a_pinned_release_is_used_for_all_but_older_peers() {
        let pin = || hints(Mode::Pin("redis-6.0".parse().unwrap()));
        let target =
            |to| decide(&pin(), &end(Some(to)), &end(Some("redis-8.0.2"))).target.unwrap().to_string();
        assert_eq!(target("redis-8.0.2"), "redis-6.0");
        assert_eq!(target("redis-5.0"), "redis-5.0");
    }

    #[test]
    fn during_an_upgrade_links_use_a_form_that_old_stores_and_the_peer_read() {
        let decided = |before: &str, from: &str, to: &str| {
            let hints = hints(Mode::Upgrade(before.parse().unwrap()));
            let Decision { verdict, target, .. } = decide(&hints, &end(Some(to)), &end(Some(from)));
            (verdict.label(), target.unwrap().to_string())
        };
        let is = |decided: (&'static str, String), verdict, target: &str| {
            assert_eq!(decided, (verdict, target.to_owned()));
        };
        is(decided("redis-6.0", "redis-6.0", "redis-6.0"), "same", "redis-6.0");
        is(decided("redis-6.0", "redis-6.0", "redis-8.0.6"), "same", "redis-6.0");
        is(decided("redis-6.0", "redis-8.0.6", "redis-6.0"), "rewrite", "redis-6.0");
        is(decided("redis-6.0", "redis-8.0.6", "redis-8.0.6"), "rewrite", "redis-6.0");
        is(decided("redis-6.0", "redis-8.0.6", "redis-5.0"), "rewrite", "redis-5.0");
        is(decided("redis-7.0", "redis-7.0", "valkey-8.1"), "same", "redis-7.0");
        is(decided("redis-7.0", "valkey-8.1", "redis-7.0"), "rewrite", "redis-7.0");
        is(decided("redis-7.0", "valkey-8.1", "valkey-8.1"), "rewrite", "redis-7.0");
        // Neither of these two releases can read the other's form, so each link is treated as without an
        // upgrade.
        is(decided("redis-8.0.6", "redis-8.0.6", "redis-8.0.6"), "same", "redis-8.0.6");
        is(decided("redis-8.0.6", "redis-8.0.6", "valkey-9.1"), "rewrite", "valkey-9.1");
        is(decided("redis-8.0.6", "valkey-9.1", "redis-8.0.6"), "rewrite", "redis-8.0.6");
        is(decided("redis-8.0.6", "valkey-9.1", "valkey-9.1"), "same", "valkey-9.1");
        is(decided("valkey-9.1", "redis-8.0.6", "valkey-9.1"), "rewrite", "valkey-9.1");
        is(decided("valkey-9.1", "redis-8.0.6", "redis-8.0.6"), "same", "redis-8.0.6");
    }
}
