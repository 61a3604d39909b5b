//! Checks scripts from masters that replicate the script itself rather than its effects.
//!
//! Releases up to 6.2 do this with `lua-replicate-commands no`. The replica then runs the script itself, so a command that it
//! doesn't support, or interprets differently, would silently cause divergence. A script is forwarded only if each command it
//! calls would pass through the stream unchanged.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use sha1_smol::Sha1;

use super::{Rules, is_word, scripts};
use crate::{
    modules::Support,
    releases::{Pair, Since, since::common},
    resp::Command,
};

/// Maximum number of script hashes to remember, keeping the newest. A master remembers up to `maxclients` scripts (10,000 by
/// default) and sends any other script in full.
const JUDGED_MAX: usize = 65_536;
/// Placeholder for an argument whose value is known only at run time. It can't be mistaken for an option, since none starts with
/// a zero byte.
const UNKNOWN: Bytes = Bytes::from_static(b"\0");

/// Read-only commands, each with the highest argument count (including the name) for which all releases since 5.0 behave the
/// same.
const READS: &[(&str, usize)] = &[
    ("BITCOUNT", 4),
    ("BITPOS", 5),
    ("DBSIZE", 1),
    ("DUMP", 2),
    ("ECHO", 2),
    ("EXISTS", usize::MAX),
    ("GEODIST", 4),
    ("GEOHASH", usize::MAX),
    ("GEOPOS", usize::MAX),
    ("GEORADIUSBYMEMBER_RO", 5),
    ("GEORADIUS_RO", 6),
    ("GET", 2),
    ("GETBIT", 3),
    ("GETRANGE", 4),
    ("HEXISTS", 3),
    ("HGET", 3),
    ("HGETALL", 2),
    ("HKEYS", 2),
    ("HLEN", 2),
    ("HMGET", usize::MAX),
    ("HSTRLEN", 3),
    ("HVALS", 2),
    ("KEYS", 2),
    ("LINDEX", 3),
    ("LLEN", 2),
    ("LRANGE", 4),
    ("MGET", usize::MAX),
    ("PFCOUNT", usize::MAX),
    ("PTTL", 2),
    ("SCARD", 2),
    ("SDIFF", usize::MAX),
    ("SINTER", usize::MAX),
    ("SISMEMBER", 3),
    ("SMEMBERS", 2),
    ("STRLEN", 2),
    ("SUBSTR", 4),
    ("SUNION", usize::MAX),
    ("TIME", 1),
    ("TOUCH", usize::MAX),
    ("TTL", 2),
    ("TYPE", 2),
    ("XLEN", 2),
    ("XRANGE", usize::MAX),
    ("XREVRANGE", usize::MAX),
    ("ZCARD", 2),
    ("ZCOUNT", 4),
    ("ZLEXCOUNT", 4),
    ("ZRANGE", 4),
    ("ZRANGEBYLEX", usize::MAX),
    ("ZRANGEBYSCORE", usize::MAX),
    ("ZRANK", 3),
    ("ZREVRANGE", 5),
    ("ZREVRANGEBYLEX", usize::MAX),
    ("ZREVRANGEBYSCORE", usize::MAX),
    ("ZREVRANK", 3),
    ("ZSCORE", 3),
];
/// Read-only commands that behave the same in all releases since 6.2.
const READS_OF_6_2: [&str; 9] =
    ["BITFIELD_RO", "GEOSEARCH", "LPOS", "SMISMEMBER", "XREAD", "ZDIFF", "ZINTER", "ZMSCORE", "ZUNION"];
/// The stream range commands, and the releases in which they accept an exclusive bound written as `(ID`.
const STREAM_RANGES: ([&[u8]; 2], Since) = ([b"XRANGE", b"XREVRANGE"], common(6, 2));
/// Members of `redis` that a script may use besides `call` and `pcall`.
const HARMLESS: [&str; 8] = [
    "error_reply",
    "status_reply",
    "log",
    "sha1hex",
    "LOG_DEBUG",
    "LOG_VERBOSE",
    "LOG_NOTICE",
    "LOG_WARNING",
];
/// Lua functions and libraries whose calls are assumed to return a single value.
const SINGLE: [&str; 8] = ["tostring", "tonumber", "string", "math", "cjson", "cmsgpack", "struct", "bit"];

const UNDETERMINED: &str = "has a script whose commands can't be determined";

/// A bounded cache that records, for each script that the master has sent in full, whether the replica may run it.
#[derive(Default)]
pub struct JudgedScripts {
    /// Maps each script's SHA-1 hash to whether the replica may run it.
    accepted: HashMap<[u8; 20], bool>,
    /// The hashes, oldest first.
    order: VecDeque<[u8; 20]>,
}

impl JudgedScripts {
    fn insert(&mut self, script: &[u8], is_accepted: bool) {
        let hash = Sha1::from(script).digest().bytes();
        if self.accepted.insert(hash, is_accepted).is_some() {
            return;
        }
        self.order.push_back(hash);
        if self.order.len() > JUDGED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.accepted.remove(&oldest);
        }
    }

    /// Returns whether the replica may run the script with this hash, or `None` if the script hasn't been checked.
    fn accepts(&self, hash: &[u8]) -> Option<bool> {
        self.accepted.get(&hash_of(hash)?).copied()
    }
}

/// Returns whether the master may replicate client scripts verbatim, which only releases before 7.0 do.
pub fn are_sent(pair: &Pair) -> bool {
    !common(7, 0).has(pair.from)
}

impl Rules {
    /// Returns why a script from the master can't be sent to the replica. Returns `None` if the command isn't a script or would
    /// behave the same on the replica.
    pub(super) fn script_problem(&mut self, command: &Command) -> Option<String> {
        if !are_sent(&self.pair) {
            return None;
        }
        let text = command.get(1)?;
        if is_word(command, 0, "EVALSHA") {
            return match self.judged_scripts.accepts(text) {
                Some(true) => None,
                Some(false) => Some("runs a script that was omitted".to_owned()),
                None => (!self.runs_any_script()).then(|| UNDETERMINED.to_owned()),
            };
        }
        if !is_word(command, 0, "EVAL") {
            return None;
        }
        let is_own = scripts::written_by_segue(text).is_some();
        let problem = if is_own { None } else { self.problem_in(text) };
        self.judged_scripts.insert(text, problem.is_none());
        problem
    }

    /// Returns whether a command is an `EVALSHA` of a script that hasn't been checked on this link. `name` is the command's
    /// original name.
    pub fn is_unjudged(&self, name: &[u8], hash: &[u8]) -> bool {
        name.eq_ignore_ascii_case(b"EVALSHA")
            && are_sent(&self.pair)
            && !self.runs_any_script()
            && self.judged_scripts.accepts(hash).is_none()
    }

    /// Returns whether the replica runs the master's release or a later descendant, and so executes every script as the master
    /// does. Scripts then need no compatibility check, since they would also reach the replica without Segue.
    fn runs_any_script(&self) -> bool {
        self.pair.to.descends_from(self.pair.from)
    }

    fn problem_in(&self, script: &[u8]) -> Option<String> {
        let undetermined = || (!self.runs_any_script()).then(|| UNDETERMINED.to_owned());
        let Some(calls) = calls(script) else { return undetermined() };
        calls.into_iter().find_map(|call| {
            let name = call.arguments.first().filter(|name| **name != UNKNOWN);
            let Some(name) = name else { return undetermined() };
            let name = name.escape_ascii().to_string();
            (!self.passes(&call))
                .then(|| format!("has a script that calls {name} in a form that the replica may not know"))
        })
    }

    fn passes(&self, call: &Call) -> bool {
        let Call { arguments, is_open } = call;
        let name = arguments.first().map(|name| name.to_ascii_uppercase()).unwrap_or_default();
        let (ranges, excludes) = STREAM_RANGES;
        if ranges.contains(&&*name) && excludes.has(self.pair.from) && !excludes.has(self.pair.to) {
            let is_included = |id: &Bytes| *id != UNKNOWN && !id.starts_with(b"(");
            return !is_open && arguments.iter().skip(2).take(2).all(is_included);
        }
        if common(6, 2).has(self.pair.to) && READS_OF_6_2.iter().any(|read| read.as_bytes() == name) {
            return true;
        }
        if let Some((_, arguments_max)) = READS.iter().find(|(read, _)| read.as_bytes() == name) {
            return if *is_open { *arguments_max == usize::MAX } else { arguments.len() <= *arguments_max };
        }
        if self.entry(&name).is_none() {
            return self.pair.rdb.configuration.modules.of_command(&name) == Support::Understood;
        }
        let Some(entry) = self.entry(&name).filter(|entry| entry.understood) else { return false };
        let has_no_other_form = entry.arguments_min == u64::MAX;
        has_no_other_form
            || (!is_open
                && self.rewritten(arguments.clone(), &segue_core::Limits::default()).rules.is_empty())
    }
}

fn hash_of(hex: &[u8]) -> Option<[u8; 20]> {
    let mut hash = [0; 20];
    for (byte, digits) in hash.iter_mut().zip(hex.chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?;
    }
    (hex.len() == 40).then_some(hash)
}

// === the commands of a script ===

/// A `redis.call` or `redis.pcall` found in a script.
#[derive(Debug, PartialEq, Eq)]
struct Call {
    arguments: Command,
    /// Whether the last argument may expand to several, as with `unpack`.
    is_open: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    /// A string or number literal.
    Literal(Bytes),
    Sign(u8),
}

/// Returns the commands that a script calls, or `None` if they can't be determined statically.
fn calls(script: &[u8]) -> Option<Vec<Call>> {
    let tokens = tokens(script)?;
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if *token != Token::Word("redis".to_owned()) {
            continue;
        }
        let [Token::Sign(b'.'), Token::Word(member), rest @ ..] = tokens.get(at + 1..)? else { return None };
        if member == "call" || member == "pcall" {
            found.push(call(rest)?);
        } else if !HARMLESS.contains(&member.as_str()) {
            return None;
        }
    }
    // Such functions can reach `redis` by other names.
    let is_evasive = |token: &Token| matches!(token, Token::Word(word) if ["_G", "getfenv", "loadstring", "load", "rawget"].contains(&word.as_str()));
    (!tokens.iter().any(is_evasive)).then_some(found)
}

/// Parses the arguments of a call. `tokens` starts just after the function name.
fn call(tokens: &[Token]) -> Option<Call> {
    let inner = match tokens {
        [Token::Sign(b'('), inner @ ..] => inner,
        [Token::Literal(only), ..] => return Some(Call { arguments: vec![only.clone()], is_open: false }),
        _ => return None,
    };
    let mut depth = 0_usize;
    let mut start = 0;
    let mut arguments = Vec::new();
    for (at, token) in inner.iter().enumerate() {
        match token {
            Token::Sign(b'(' | b'{' | b'[') => depth += 1,
            Token::Sign(b')') if depth == 0 => {
                let last = inner.get(start..at)?;
                arguments.push(value(last));
                return Some(Call { arguments, is_open: may_be_several(last) });
            }
            Token::Sign(b')' | b'}' | b']') => depth = depth.checked_sub(1)?,
            Token::Sign(b',') if depth == 0 => {
                arguments.push(value(inner.get(start..at)?));
                start = at + 1;
            }
            _ => {}
        }
    }
    None
}

fn value(expression: &[Token]) -> Bytes {
    match expression {
        [Token::Literal(value)] => value.clone(),
        [Token::Sign(b'-'), Token::Literal(value)] => [b"-", &value[..]].concat().into(),
        _ => UNKNOWN,
    }
}

/// Returns whether the last argument can expand to several values, as a function call or `...` can.
fn may_be_several(last: &[Token]) -> bool {
    let is_single = matches!(last.first(), Some(Token::Word(word)) if SINGLE.contains(&word.as_str()));
    matches!(last.last(), Some(Token::Sign(b')' | b'.'))) && !is_single
}

/// Tokenizes Lua code. Returns `None` if a quoted string is unterminated.
fn tokens(code: &[u8]) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = code;
    while let Some((&first, behind)) = rest.split_first() {
        rest = match first {
            b'-' if behind.first() == Some(&b'-') => {
                let comment = behind.get(1..).unwrap_or_default();
                match long_string(comment) {
                    Some((_, rest)) => rest,
                    None => comment.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default(),
                }
            }
            b'"' | b'\'' => {
                let (value, rest) = quoted(behind, first)?;
                tokens.push(Token::Literal(value));
                rest
            }
            b'[' if long_string(rest).is_some() => {
                let (value, rest) = long_string(rest)?;
                tokens.push(Token::Literal(Bytes::copy_from_slice(value)));
                rest
            }
            _ if first.is_ascii_alphanumeric() || first == b'_' => {
                let is_end = |byte: &u8| !byte.is_ascii_alphanumeric() && *byte != b'_' && *byte != b'.';
                let is_number = first.is_ascii_digit();
                let end = rest.iter().position(|byte| is_end(byte) || (!is_number && *byte == b'.'));
                let (word, rest) = rest.split_at(end.unwrap_or(rest.len()));
                tokens.push(if is_number {
                    Token::Literal(Bytes::copy_from_slice(word))
                } else {
                    Token::Word(String::from_utf8_lossy(word).into_owned())
                });
                rest
            }
            _ if first.is_ascii_whitespace() => behind,
            sign => {
                tokens.push(Token::Sign(sign));
                behind
            }
        };
    }
    Some(tokens)
}

/// Reads a string literal up to its closing quote. Escapes are rare, so a string that contains one is treated as unknown.
fn quoted(text: &[u8], quote: u8) -> Option<(Bytes, &[u8])> {
    let (mut at, mut has_escape) = (0, false);
    loop {
        match text.get(at)? {
            b'\\' => {
                has_escape = true;
                at += 2;
            }
            byte if *byte == quote => break,
            _ => at += 1,
        }
    }
    let value = if has_escape { UNKNOWN } else { Bytes::copy_from_slice(text.get(..at)?) };
    Some((value, text.get(at + 1..)?))
}

/// Reads a Lua long string (`[[…]]` or `[=[…]=]`), returning its content and the remaining text.
fn long_string(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let inner = text.strip_prefix(b"[")?;
    let level = inner.iter().take_while(|byte| **byte == b'=').count();
    let content = inner.get(level..)?.strip_prefix(b"[")?;
    let end = [&b"]"[..], &vec![b'='; level], b"]"].concat();
    let at = content.windows(end.len()).position(|part| part == end)?;
    Some((content.get(..at)?, content.get(at + end.len()..)?))
}

#[cfg(test)]
mod tests {
    use segue_core::{Limits, LossPolicy};

    use super::*;

    fn rules() -> Rules {
        let pair = Pair::new(&"redis-6.2".parse().unwrap(), &"redis-6.0".parse().unwrap()).unwrap();
        Rules::new(pair, LossPolicy::Degrade)
    }

    fn eval(name: &'static str, script: &str) -> Command {
        vec![
            Bytes::from_static(name.as_bytes()),
            Bytes::copy_from_slice(script.as_bytes()),
            Bytes::from_static(b"1"),
            Bytes::from_static(b"key"),
        ]
    }

    /// Returns the loss, if any, caused by replicating a script from 6.2 to 6.0.
    fn loss(script: &str) -> Option<String> {
        let rewritten = rules().rewrite(eval("EVAL", script), &Limits::default());
        let first = rewritten.commands.first().and_then(|command| command.first());
        let is_sent = first.is_some_and(|name| name == "EVAL");
        assert_eq!(rewritten.losses.is_empty(), is_sent, "{script}");
        let lost = rewritten.losses.into_iter().next()?;
        assert_eq!((lost.kind, lost.key), ("script", Some(Bytes::from_static(b"key"))));
        Some(lost.what)
    }

    #[test]
    fn a_script_passes_if_the_replica_understands_its_commands_alike() {
        for script in [
            "return 1",
            "redis.call('SET', KEYS[1], ARGV[1], 'EX', ARGV[2]) return redis.call(\"get\", KEYS[1])",
            "-- redis.call('COPY')\n--[[ redis.call('COPY') ]] return redis.pcall('LPOP', KEYS[1])",
            "redis.call('HSET', KEYS[1], unpack(ARGV))",
            "redis.call('ZADD', KEYS[1], -1, tostring(x)) redis.log(redis.LOG_NOTICE, 'redis.call')",
            "for _, k in ipairs(redis.call('LRANGE', KEYS[1], 0, -1)) do redis.call('DEL', k) end",
            scripts::LMOVE,
            scripts::EARLIER[0],
        ] {
            assert_eq!(loss(script), None, "{script}");
        }
    }

    #[test]
    fn a_script_with_newer_or_unreadable_commands_is_a_loss() {
        for (script, command) in [
            ("return redis.call('LPOP', KEYS[1], 3)", "LPOP"),
            ("redis.call('zadd', KEYS[1], 'GT', 9, 'a')", "zadd"),
            ("return redis.call('COPY', KEYS[1], KEYS[2])", "COPY"),
            ("redis.call('ZRANGE', KEYS[1], 0, 9, 'REV')", "ZRANGE"),
            ("redis.call('LPOP', KEYS[1], unpack(ARGV))", "LPOP"),
            ("redis.call('GETDEL', KEYS[1])", "GETDEL"),
        ] {
            let what = loss(script).unwrap();
            assert!(what.contains(&format!("that calls {command} in a form")), "{script}: {what}");
        }
        for script in [
            "redis.call(ARGV[1], KEYS[1])",
            "local call = redis.call call('COPY', KEYS[1], 'x')",
            "redis['call']('COPY', KEYS[1], 'x')",
            "_G['red'..'is'].call('COPY')",
            "return 'no end",
            "redis.call('GET', (KEYS[1])",
        ] {
            assert!(loss(script).unwrap().contains("can't be determined"), "{script}");
        }
    }

    #[test]
    fn a_script_of_another_sidecar_is_known_also_if_it_calls_renamed_commands() {
        let mut renamed = eval("EVAL", scripts::RENAME);
        scripts::rename_calls(&mut renamed, &[(b"DEL".to_vec(), "zap".into())]);
        let text = std::str::from_utf8(&renamed[1]).unwrap().to_owned();
        assert_eq!(loss(&text), None);
        assert_eq!(scripts::restore(&mut renamed), Some(scripts::Restored::Changed));
        assert_eq!(renamed, eval("EVAL", scripts::RENAME));
        for foreign in [
            text.clone() + " redis.call('COPY')",
            text.replacen("={", "={f(),", 1),
            text.replace("'\\", "'..f'"),
        ] {
            assert!(loss(&foreign).is_some(), "{foreign}");
        }
    }

    #[test]
    fn only_an_accepted_script_is_run_by_its_hash() {
        let mut rules = Rules::new(rules().pair.clone(), LossPolicy::Refuse);
        for (script, is_accepted) in [
            ("return redis.call('LPOP', KEYS[1], 3)", false),
            ("return redis.call('LPOP', KEYS[1])", true),
            (scripts::LMOVE, true),
        ] {
            let hash = Sha1::from(script).digest().to_string();
            let mut passes =
                |name, text| rules.rewrite(eval(name, text), &Limits::default()).losses.is_empty();
            assert!(!passes("EVALSHA", &hash), "{script}: not judged yet");
            assert_eq!(passes("EVAL", script), is_accepted);
            assert_eq!(passes("EVALSHA", &hash), is_accepted);
        }
    }

    #[test]
    fn a_newer_replica_runs_every_script() {
        let pair = |to: &str| Pair::new(&"redis-6.0".parse().unwrap(), &to.parse().unwrap()).unwrap();
        for to in ["redis-6.0", "redis-6.2.14", "valkey-9.0"] {
            let mut rules = Rules::new(pair(to), LossPolicy::Degrade);
            for command in [eval("EVALSHA", &"a".repeat(40)), eval("EVAL", "redis.call(ARGV[1], KEYS[1])")] {
                assert!(rules.rewrite(command, &Limits::default()).losses.is_empty(), "{to}");
            }
        }
    }

    #[test]
    fn the_oldest_judged_script_is_forgotten_first() {
        let mut judged = JudgedScripts::default();
        (0..=JUDGED_MAX).for_each(|script| judged.insert(script.to_string().as_bytes(), true));
        let hash = |script: usize| Sha1::from(script.to_string()).digest().to_string();
        let accepts = |script| judged.accepts(hash(script).as_bytes());
        assert_eq!([0, 1, JUDGED_MAX].map(accepts), [None, Some(true), Some(true)]);
        assert_eq!(judged.accepted.len(), JUDGED_MAX);
    }

    #[test]
    fn scripts_of_masters_that_send_effects_are_not_read() {
        let pair = Pair::new(&"redis-7.0".parse().unwrap(), &"redis-6.0".parse().unwrap()).unwrap();
        let mut rules = Rules::new(pair, LossPolicy::Degrade);
        let rewritten = rules.rewrite(eval("EVAL", "redis.call(ARGV[1])"), &Limits::default());
        assert!(rewritten.rules.is_empty());
    }
}
