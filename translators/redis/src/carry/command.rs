//! Classifies client commands by their effect on session state.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use segue_core::carry::Script;

use super::{
    SWITCH_SESSION,
    state::{Change, Setting, Topic},
};
use crate::resp::{self, Command};

/// The channel on which a connection receives another connection's client-side caching invalidations (`CLIENT TRACKING …
/// REDIRECT`). A subscriber can't be moved, because the redirect refers to it by a client ID that no other server knows.
const INVALIDATIONS: &[u8] = b"__redis__:invalidate";
/// Minimum timeout for a resent blocking command. Some releases round 1 ms down to 0, which means to block forever.
const TIMEOUT_MIN: Duration = Duration::from_millis(10);

/// The class of a command, determined from its name alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The command produces one reply and doesn't change the session state.
    Plain,
    Auth,
    Hello,
    Select,
    Client,
    Reset,
    Subscribe(Topic),
    Unsubscribe(Topic),
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Eval,
    /// Calls a script by its digest.
    EvalSha,
    Script,
    /// `READONLY` or `READWRITE`.
    ReadMode,
    Scan(ScanOf),
    Blocking(TimeoutAt),
    /// Blocks until the connection's own writes are replicated or synced.
    Wait,
    /// The command prevents the session from moving to another server, because it creates state that can't be restored or
    /// produces replies that can't be counted.
    Binding,
    Replication,
    Restore,
}

/// Position of a blocking command's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeoutAt {
    /// The argument at this index, in seconds.
    Argument(usize),
    Last,
    /// The value of the `BLOCK` option, in milliseconds.
    Option,
    LastInMs,
}

impl TimeoutAt {
    const fn is_in_ms(self) -> bool {
        matches!(self, Self::Option | Self::LastInMs)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOf {
    Database,
    Key,
}

pub fn kind(name: &[u8]) -> Kind {
    let mut upper = [0; 16];
    let Some(upper) = upper.get_mut(..name.len()) else { return Kind::Plain };
    upper.copy_from_slice(name);
    upper.make_ascii_uppercase();
    match &*upper {
        b"AUTH" => Kind::Auth,
        b"HELLO" => Kind::Hello,
        b"SELECT" => Kind::Select,
        b"CLIENT" => Kind::Client,
        b"RESET" => Kind::Reset,
        b"SUBSCRIBE" => Kind::Subscribe(Topic::Channel),
        b"PSUBSCRIBE" => Kind::Subscribe(Topic::Pattern),
        b"SSUBSCRIBE" => Kind::Subscribe(Topic::Shard),
        b"UNSUBSCRIBE" => Kind::Unsubscribe(Topic::Channel),
        b"PUNSUBSCRIBE" => Kind::Unsubscribe(Topic::Pattern),
        b"SUNSUBSCRIBE" => Kind::Unsubscribe(Topic::Shard),
        b"MULTI" => Kind::Multi,
        b"EXEC" => Kind::Exec,
        b"DISCARD" => Kind::Discard,
        b"WATCH" => Kind::Watch,
        b"UNWATCH" => Kind::Unwatch,
        b"EVAL" | b"EVAL_RO" => Kind::Eval,
        b"EVALSHA" | b"EVALSHA_RO" => Kind::EvalSha,
        b"SCRIPT" => Kind::Script,
        b"READONLY" | b"READWRITE" => Kind::ReadMode,
        b"SCAN" => Kind::Scan(ScanOf::Database),
        b"HSCAN" | b"SSCAN" | b"ZSCAN" => Kind::Scan(ScanOf::Key),
        b"WAIT" | b"WAITAOF" => Kind::Wait,
        b"BLPOP" | b"BRPOP" | b"BRPOPLPUSH" | b"BLMOVE" | b"BZPOPMIN" | b"BZPOPMAX" => {
            Kind::Blocking(TimeoutAt::Last)
        }
        b"BLMPOP" | b"BZMPOP" => Kind::Blocking(TimeoutAt::Argument(1)),
        b"BLMOVEM" => Kind::Blocking(TimeoutAt::Argument(5)),
        b"XREAD" | b"XREADGROUP" => Kind::Blocking(TimeoutAt::Option),
        b"MONITOR" | b"QUIT" | b"HIMPORT" => Kind::Binding,
        b"REPLCONF" | b"SYNC" | b"PSYNC" => Kind::Replication,
        b"RESTORE" | b"RESTORE-ASKING" => Kind::Restore,
        _ => Kind::Plain,
    }
}

impl Kind {
    /// Returns whether the command's effect on the session depends on its arguments.
    pub const fn needs_arguments(self) -> bool {
        matches!(
            self,
            Self::Auth
                | Self::Hello
                | Self::Select
                | Self::Client
                | Self::Subscribe(_)
                | Self::Unsubscribe(_)
                | Self::Eval
                | Self::Script
                | Self::ReadMode
                | Self::Blocking(_)
                | Self::Wait
        )
    }
}

/// A command's effect on the session, taking its arguments into account.
#[derive(Debug)]
pub enum Meaning {
    Plain,
    /// The command changes the session state if it succeeds.
    Changes(Change),
    Script(Script),
    Blocks(Blocking),
    /// The command affects the one that follows it, as `CLIENT CACHING` does, so both must reach the same server.
    Prefix,
    Binding,
    /// Identifies the client as a sidecar that intends to reach one specific server, so its connection must not be moved.
    Misdirected,
}

/// Determines a command's effect on the session. If `is_whole` is false, `command` holds only the leading arguments.
pub fn meaning(kind: Kind, command: Command, is_whole: bool, now: Duration) -> Meaning {
    let word = |index: usize| command.get(index).map(|word| word.to_ascii_uppercase()).unwrap_or_default();
    let set = |setting| Meaning::Changes(Change::Set(vec![(setting, command.clone())]));
    let script = |index, script: fn(Bytes) -> Script| {
        // A copy, so that the arguments are freed.
        command
            .get(index)
            .map_or(Meaning::Plain, |body: &Bytes| Meaning::Script(script(Bytes::copy_from_slice(body))))
    };
    let names = || command.get(1..).unwrap_or_default().to_vec();
    match kind {
        Kind::Eval => script(1, Script::Evaluated),
        Kind::Script => match &*word(1) {
            b"LOAD" => script(2, Script::Loaded),
            b"FLUSH" => Meaning::Script(Script::Flushed),
            b"DEBUG" => Meaning::Binding,
            _ => Meaning::Plain,
        },
        Kind::Blocking(_) | Kind::Wait if !is_whole => Meaning::Plain,
        Kind::Blocking(at) => Blocking::of(command, at, now).map_or(Meaning::Plain, Meaning::Blocks),
        Kind::Wait => Blocking::of(command, TimeoutAt::LastInMs, now).map_or(Meaning::Plain, Meaning::Blocks),
        _ if kind.needs_arguments() && !is_whole => Meaning::Binding,
        Kind::Auth => set(Setting::Login),
        Kind::Select => set(Setting::Database),
        Kind::ReadMode => set(Setting::Optional(b"READONLY".to_vec())),
        Kind::Hello => hello(&command),
        Kind::Client => match &*word(1) {
            b"SETNAME" if command.get(2).is_some_and(|name| name == SWITCH_SESSION) => Meaning::Misdirected,
            b"SETNAME" => set(Setting::Name),
            b"SETINFO" | b"CAPA" => set(Setting::Optional([word(1), word(2)].concat())),
            b"NO-EVICT" | b"NO-TOUCH" => set(Setting::Optional(word(1))),
            b"TRACKING" if (2..command.len()).any(|index| word(index) == b"REDIRECT") => Meaning::Binding,
            b"TRACKING" if word(2) == b"ON" => set(Setting::Tracking),
            b"TRACKING" => Meaning::Changes(Change::StopTracking),
            b"CACHING" => Meaning::Prefix,
            b"REPLY" | b"IMPORT-SOURCE" => Meaning::Binding,
            _ => Meaning::Plain,
        },
        Kind::Reset => Meaning::Changes(Change::Reset),
        Kind::Subscribe(_) if command.iter().any(|name| name == INVALIDATIONS) => Meaning::Binding,
        Kind::Subscribe(topic) => Meaning::Changes(Change::Subscribe(topic, names())),
        Kind::Unsubscribe(topic) => Meaning::Changes(Change::Unsubscribe(topic, names())),
        Kind::Binding => Meaning::Binding,
        _ => Meaning::Plain,
    }
}

/// Splits `HELLO` into separate protocol, login and name settings, because later commands can override each one individually.
fn hello(command: &[Bytes]) -> Meaning {
    let [name, version, options @ ..] = command else { return Meaning::Plain };
    let mut options = options;
    let mut settings = vec![(Setting::Protocol, vec![name.clone(), version.clone()])];
    loop {
        options = match options {
            [] => return Meaning::Changes(Change::Set(settings)),
            [option, user, password, rest @ ..] if option.eq_ignore_ascii_case(b"AUTH") => {
                settings.push((Setting::Login, vec![option.clone(), user.clone(), password.clone()]));
                rest
            }
            [option, client, rest @ ..] if option.eq_ignore_ascii_case(b"SETNAME") => {
                settings.push((
                    Setting::Name,
                    vec![name.clone(), version.clone(), option.clone(), client.clone()],
                ));
                rest
            }
            _ => return Meaning::Binding,
        };
    }
}

/// A blocking command, saved so that it can be resent to the new master.
#[derive(Debug)]
pub struct Blocking {
    command: Command,
    timeout_index: usize,
    timeout_at: TimeoutAt,
    /// When the command times out, or `None` if it blocks indefinitely.
    until: Option<Duration>,
}

impl Blocking {
    /// Parses the timeout of a potentially blocking command. Returns `None` if this invocation doesn't block.
    fn of(command: Command, at: TimeoutAt, now: Duration) -> Option<Self> {
        let timeout_index = match at {
            TimeoutAt::Argument(index) => index,
            TimeoutAt::Last | TimeoutAt::LastInMs => command.len().checked_sub(1)?,
            TimeoutAt::Option => block_option(&command)?,
        };
        let number: f64 = str::from_utf8(command.get(timeout_index)?).ok()?.parse().ok()?;
        let timeout =
            Duration::try_from_secs_f64(if at.is_in_ms() { number / 1000.0 } else { number }).ok()?;
        let until = (!timeout.is_zero()).then(|| now.saturating_add(timeout));
        Some(Self { command, timeout_index, timeout_at: at, until })
    }

    pub fn is_wait(&self) -> bool {
        self.timeout_at == TimeoutAt::LastInMs
    }

    /// Writes the command with its timeout reduced to the remaining time. `has_fractions` is false for Redis 5.0, which accepts
    /// only whole seconds.
    pub fn write(&self, out: &mut BytesMut, now: Duration, has_fractions: bool) {
        let mut command = self.command.clone();
        if let (Some(until), Some(timeout)) = (self.until, command.get_mut(self.timeout_index)) {
            let left_ms = until.saturating_sub(now).max(TIMEOUT_MIN).as_millis();
            *timeout = Bytes::from(match (self.timeout_at.is_in_ms(), has_fractions) {
                (true, _) => left_ms.to_string(),
                (false, true) => format!("{}.{:03}", left_ms / 1000, left_ms % 1000),
                (false, false) => left_ms.div_ceil(1000).to_string(),
            });
        }
        resp::write(out, &command);
    }
}

/// Returns the index of the `BLOCK` option's value in an `XREAD` or `XREADGROUP` command.
fn block_option(command: &[Bytes]) -> Option<usize> {
    let mut index = 1;
    loop {
        index += match &*command.get(index)?.to_ascii_uppercase() {
            b"BLOCK" => return Some(index + 1),
            b"STREAMS" => return None,
            b"GROUP" => 3,
            _ => 1,
        };
    }
}
