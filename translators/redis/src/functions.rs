//! Determines which function libraries a server can run, and adds shims for libraries that use a fork-specific API name.
//!
//! A library declares its engine on its first line: `#!lua name=mylib`. Valkey modules can add engines, and since Valkey 9.1, Lua
//! itself is a module.
//!
//! Every server exposes its API to Lua as `redis`. Forks add their own alias, such as `server`.
//!
//! A server that lacks the engine or the alias rejects the library in the command stream, and exits if the library is in a
//! snapshot.

use segue_core::{Capabilities, Release};

use crate::releases::{
    self, Since, StoreVersion,
    since::{never, valkey},
};

/// The loss kind for a dropped function library.
pub const LIBRARY: &str = "function-library";

/// The name of the Lua scripting engine. Every server has this engine, except Valkey 9.1 and later when the `lua` module isn't
/// loaded.
pub const LUA: &str = "lua";
/// Releases in which Lua is a module, and so may not be loaded.
const LUA_IS_MODULE: Since = valkey(9, 1);

pub const SERVER: Since = valkey(8, 0);
pub const REDICT: Since = never().redict(7, 3);

/// Fork-specific aliases for the `redis` table, with the releases that introduced them.
const NAMES: [(&str, Since); 2] = [("server", SERVER), ("redict", REDICT)];

/// Fields that forks add to the Lua API table, such as `VALKEY_VERSION`, each with a fallback value for servers that lack it. A
/// library that reads the fallbacks sees a version older than the fork's first release.
const MEMBERS: [(&str, Since, &str); 5] = [
    ("SERVER_NAME", SERVER, "'redis'"),
    ("VALKEY_VERSION", SERVER, "''"),
    ("VALKEY_VERSION_NUM", SERVER, "0"),
    ("REDICT_VERSION", REDICT, "''"),
    ("REDICT_VERSION_NUM", REDICT, "0"),
];

/// Returns whether a server is known to have no Lua engine. Such a server still has `EVAL`, but it returns an error.
pub fn lacks_lua(release: &Release, store: &Capabilities) -> bool {
    let is_module = releases::level(release).is_some_and(|level| LUA_IS_MODULE.has(level));
    is_module && store.modules().is_some_and(|modules| modules.iter().all(|module| module.name != LUA))
}

/// Returns the engine from `#!ENGINE name=NAME`, the first line of a library.
pub fn engine(code: &[u8]) -> Option<&[u8]> {
    code.strip_prefix(b"#!")?.split(u8::is_ascii_whitespace).next()
}

/// Returns a human-readable description of a library.
pub fn describe(code: &[u8]) -> String {
    match library_name(code) {
        Some(name) => format!("library {name}"),
        None => "library without a readable name".to_owned(),
    }
}

/// Returns a human-readable description of a library whose engine the replica lacks.
pub fn describe_without_engine(code: &[u8]) -> String {
    let engine = engine(code).unwrap_or_default().escape_ascii();
    format!("{} for the engine {engine}, which the replica lacks", describe(code))
}

/// Returns the name from `#!lua name=NAME`, the first line of a function library.
fn library_name(code: &[u8]) -> Option<String> {
    let line = code.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    let word = line.split(u8::is_ascii_whitespace).find_map(|word| word.strip_prefix(b"name="))?;
    let name = word.trim_ascii().escape_ascii().to_string();
    Some(name.trim_matches(['"', '\'', '\\']).to_owned()).filter(|name| !name.is_empty())
}

/// Returns whether a library uses the Lua engine. A library that declares no engine is treated as Lua and left for the server to
/// handle.
pub fn is_lua(code: &[u8]) -> bool {
    engine(code).is_none_or(|engine| engine.eq_ignore_ascii_case(LUA.as_bytes()))
}

/// The API aliases and fields that a sender's libraries may use but that the receiver lacks.
#[derive(Clone, Debug, Default)]
pub struct Missing {
    names: Vec<&'static str>,
    members: Vec<&'static str>,
    /// Lua source that defines the fork-specific fields of the API table, such as `VALKEY_VERSION`, that either the sender or the
    /// receiver has.
    fields: String,
}

impl Missing {
    /// Determines what `to` lacks compared with `from`, or with every release if `from` is `None`.
    pub fn new(from: Option<StoreVersion>, to: StoreVersion) -> Self {
        let is_sent = |since: Since| from.is_none_or(|from| since.has(from));
        let is_missing = |since: Since| is_sent(since) && !since.has(to);
        let names = NAMES.iter().filter(|(_, since)| is_missing(*since)).map(|(name, _)| *name);
        let members = MEMBERS.iter().filter(|(_, since, _)| is_missing(*since)).map(|(name, ..)| *name);
        let fields = MEMBERS.iter().map(|(name, since, value)| {
            // In two parts, the name does not count as used.
            let (one, other) = name.split_at(name.find('_').unwrap_or_default());
            let key = format!("['{one}'..'{other}']");
            match (since.has(to), is_sent(*since)) {
                (true, _) => format!(",{key}=redis{key}"),
                (false, true) => format!(",{key}={value}"),
                (false, false) => String::new(),
            }
        });
        Self { names: names.collect(), members: members.collect(), fields: fields.collect() }
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.names.is_empty() && self.members.is_empty()
    }

    /// Returns the library's code with shims added for the missing names that it uses, or `None` if it needs none. Line numbers
    /// are preserved.
    #[must_use]
    pub fn define(&self, code: &[u8]) -> Option<Vec<u8>> {
        if !is_lua(code) {
            return None;
        }
        let body = code.iter().position(|byte| *byte == b'\n')? + 1;
        let redis = self.members.iter().any(|member| uses(code, member)).then_some("redis");
        let used = self.names.iter().copied().filter(|name| uses(code, name));
        let is_defined = |name: &str| contains(code, DEFINITION_START.replace("NAME", name).as_bytes());
        let definitions = redis.into_iter().chain(used).filter(|name| !is_defined(name));
        let definitions: String = definitions.map(|name| self.definition(name)).collect();
        let (first_line, rest) = code.split_at(body);
        (!definitions.is_empty()).then(|| [first_line, definitions.as_bytes(), rest].concat())
    }

    fn definition(&self, name: &str) -> String {
        let start = DEFINITION_START.replace("NAME", name);
        format!("{start}{DEFINITION_REST}{}}} end)() ", self.fields)
    }
}

/// The start of the shim that defines a missing name at the top of a library. Most `redis` functions, as well as `ipairs` and
/// `setmetatable`, aren't available while a library is loading, so each wrapper looks up its function at call time.
const DEFINITION_START: &str =
    "local NAME=(function() local function of(name) return function(...) return redis[name](...) end end ";
const DEFINITION_REST: &str = "return {register_function=redis.register_function,call=of'call',pcall=of'pcall',log=of'log',\
     setresp=of'setresp',error_reply=of'error_reply',status_reply=of'status_reply',sha1hex=of'sha1hex',\
     set_repl=of'set_repl',acl_check_cmd=of'acl_check_cmd',LOG_DEBUG=0,LOG_VERBOSE=1,LOG_NOTICE=2,LOG_WARNING=3,\
     REPL_NONE=0,REPL_AOF=1,REPL_SLAVE=2,REPL_REPLICA=2,REPL_ALL=3,REDIS_VERSION=redis.REDIS_VERSION,\
     REDIS_VERSION_NUM=redis.REDIS_VERSION_NUM";

fn contains(code: &[u8], text: &[u8]) -> bool {
    code.windows(text.len()).any(|part| part == text)
}

/// Returns whether `name` occurs in `code` as a whole identifier.
fn uses(code: &[u8], name: &str) -> bool {
    let is_part = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    code.windows(name.len()).enumerate().any(|(at, word)| {
        let before = at.checked_sub(1).and_then(|before| code.get(before));
        word == name.as_bytes() && !is_part(before) && !is_part(code.get(at + name.len()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capabilities::told;

    fn missing(from: &str, to: &str) -> Missing {
        let version = |name: &str| crate::releases::rdb_target(&name.parse().unwrap()).unwrap().level;
        Missing::new(Some(version(from)), version(to))
    }

    #[test]
    fn a_name_is_defined_once_where_it_is_used() {
        let missing = missing("valkey-9.1", "redis-8.0");
        let code = b"#!lua name=lib\nserver.register_function('f', f)";
        let defined = missing.define(code).unwrap();
        let text = String::from_utf8(defined.clone()).unwrap();
        assert!(text.starts_with("#!lua name=lib\nlocal server=(") && text.lines().count() == 2, "{text}");
        assert!(text.ends_with(" end)() server.register_function('f', f)"), "{text}");
        assert!(!text.contains("local redis=") && !text.contains("REDICT"), "{text}");
        assert_eq!(missing.define(&defined), None);
        for other in ["redis.call('GET', k)", "observer.look()", "server_2 = 1", ""] {
            assert_eq!(missing.define(format!("#!lua name=lib\n{other}").as_bytes()), None, "{other}");
        }
        assert_eq!(missing.define(b"#!lua name=server"), None);
    }

    #[test]
    fn the_first_line_names_a_library() {
        assert_eq!(library_name(b"#!lua name=mylib\nredis.x()").as_deref(), Some("mylib"));
        assert_eq!(library_name(b"#!lua  name=\"my\" \r\n").as_deref(), Some("my"));
        assert_eq!(library_name(b"#!lua\n name=no"), None);
        assert_eq!(library_name(b"return 1"), None);
    }

    #[test]
    fn a_library_of_another_engine_gets_no_lua() {
        let code = b"#!js name=lib\nserver.register_function('f', f)";
        assert_eq!(missing("valkey-9.1", "redis-8.0").define(code), None);
    }

    #[test]
    fn lua_is_missing_only_where_a_release_has_it_as_a_module() {
        let lists = |names: &[&str]| {
            let modules: Vec<_> = names.iter().map(|name| (*name, 1)).collect();
            told(None, Some(&modules))
        };
        let lacks = |release: &str, store: &Capabilities| lacks_lua(&release.parse().unwrap(), store);
        assert!(lacks("valkey-9.1", &lists(&[])) && lacks("valkey-99.1", &lists(&["json"])));
        assert!(!lacks("valkey-9.1", &lists(&["json", "lua"])) && !lacks("valkey-9.0", &lists(&[])));
        assert!(!lacks("redis-8.10", &lists(&[])) && !lacks("valkey-9.1", &Capabilities::default()));
    }

    #[test]
    fn members_of_forks_are_defined_where_they_are_used() {
        let code = b"#!lua name=lib\nlocal is_new = redis.VALKEY_VERSION_NUM > 1";
        let defined = |from, to| missing(from, to).define(code).map(|code| String::from_utf8(code).unwrap());
        let text = defined("valkey-9.1", "redis-8.0").unwrap();
        assert!(text.contains("\nlocal redis=(") && text.contains("['VALKEY'..'_VERSION_NUM']=0"), "{text}");
        assert_eq!(missing("valkey-9.1", "redis-8.0").define(text.as_bytes()), None);
        assert_eq!(defined("valkey-9.1", "valkey-8.0"), None);
        let code = b"#!lua name=lib\nlocal version = redict.REDICT_VERSION";
        let text = String::from_utf8(missing("redict-7.3", "valkey-8.0").define(code).unwrap()).unwrap();
        assert!(text.contains("['VALKEY'..'_VERSION']=redis['VALKEY'..'_VERSION']"), "{text}");
    }
}
