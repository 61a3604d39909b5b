//! Deprecated aliases for names used in earlier releases of the Rust API.

use bytes::Bytes;

use crate::{
    resp::Command,
    rules::{Rewriting, Rule, Spec, commands::FAMILIES},
};

/// Builds one list at compile time by concatenating a per-command list across all commands.
macro_rules! of_all_commands {
    ($item:ty, |$spec:ident| $list:expr) => {{
        const fn walk(mut found: &mut [Option<$item>]) -> usize {
            let (mut count, mut families) = (0, FAMILIES);
            while let [family, more @ ..] = families {
                let mut specs = *family;
                while let [$spec, more @ ..] = specs {
                    let mut items: &[$item] = $list;
                    while let [item, more @ ..] = items {
                        if let [slot, free @ ..] = found {
                            *slot = Some(*item);
                            found = free;
                        }
                        (count, items) = (count + 1, more);
                    }
                    specs = more;
                }
                families = more;
            }
            count
        }
        const COUNT: usize = walk(&mut []);
        &{
            let mut found = [None; COUNT];
            walk(&mut found);
            let mut all = [found[0].unwrap(); COUNT];
            let mut at = 0;
            while at < COUNT {
                all[at] = found[at].unwrap();
                at += 1;
            }
            all
        }
    }};
}

/// Looks up a command's [`Spec`] at compile time.
const fn spec(name: &str) -> &'static Spec {
    let mut families = FAMILIES;
    while let [family, more @ ..] = families {
        let mut specs = *family;
        while let [spec, more @ ..] = specs {
            if spec.name.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
                return spec;
            }
            specs = more;
        }
        families = more;
    }
    panic!("no such command")
}

#[doc(hidden)]
impl Rewriting<'_> {
    #[deprecated = "use `emit`"]
    pub fn say(&mut self, command: Command) {
        self.emit(command);
    }

    #[deprecated = "use `emit_final`"]
    pub fn say_last(&mut self, command: Command) {
        self.emit_final(command);
    }

    #[deprecated = "use `lose_bookkeeping`"]
    pub fn forget(&mut self, kind: &'static str, what: impl Into<String>, key: Option<&Bytes>) {
        self.lose_bookkeeping(kind, what, key);
    }
}

#[doc(hidden)]
impl Rule {
    #[deprecated = "use `Spec::name`"]
    pub fn command(&self) -> &'static str {
        self.form.split(' ').next().unwrap_or_default()
    }
}

pub mod releases {
    #[deprecated = "use `StoreVersion`"]
    pub type Level = crate::releases::StoreVersion;
    pub use crate::releases::StoreKind as Line;
}

pub mod rdb {
    pub use crate::rdb::summary as table;
}

pub mod table {
    use super::{FAMILIES, Rule};

    #[deprecated = "use `rules::commands::rules`"]
    pub const RULES: &[Rule] = of_all_commands!(Rule, |spec| spec.rules);
}

pub mod commands {
    use super::{FAMILIES, spec};
    use crate::releases::Since;

    #[deprecated = "use `rules::commands::find`"]
    pub const ARRAYS: Since = spec("ARSET").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const FIELD_TTLS: Since = spec("HPERSIST").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const HSETEX: Since = spec("HSETEX").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const LMOVEM: Since = spec("LMOVEM").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const MSETEX: Since = spec("MSETEX").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const VECTOR_SETS: Since = spec("VADD").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const XDELEX: Since = spec("XDELEX").since;
    #[deprecated = "use `rules::commands::find`"]
    pub const XNACK: Since = spec("XNACK").since;
    pub use crate::rules::families::geo::GEO_STORE_DELETES;
    #[deprecated = "use `all`"]
    pub const COMMANDS: &[(&str, Since)] =
        of_all_commands!((&'static str, Since), |spec| &[(spec.name, spec.since)]);
    #[deprecated = "use `Spec::sent_for`, which also covers later releases"]
    pub const NEVER_SENT: &[(&str, &str)] = &[
        ("BLMOVE", "LMOVE"),
        ("BLMOVEM", "LMOVEM"),
        ("BLMPOP", "LPOP, RPOP"),
        ("BLPOP", "LPOP"),
        ("BRPOP", "RPOP"),
        ("BRPOPLPUSH", "RPOPLPUSH"),
        ("BZMPOP", "ZPOPMIN, ZPOPMAX"),
        ("BZPOPMAX", "ZPOPMAX"),
        ("BZPOPMIN", "ZPOPMIN"),
        ("CLUSTER|FLUSHSLOT", "DEL, UNLINK"),
        ("DELIFEQ", "DEL"),
        ("GETDEL", "DEL"),
        ("GETEX", "PEXPIREAT, PERSIST, DEL"),
        ("HEXPIRE", "HPEXPIREAT, HDEL"),
        ("HEXPIREAT", "HPEXPIREAT, HDEL"),
        ("HGETEX", "HPEXPIREAT, HPERSIST, HDEL"),
        ("HIMPORT|SET", "RESTORE"),
        ("HPEXPIRE", "HPEXPIREAT, HDEL"),
        ("INCREX", "SET"),
        ("LMPOP", "LPOP, RPOP"),
        ("MIGRATE", "DEL"),
        ("XAUTOCLAIM", "XCLAIM"),
        ("ZMPOP", "ZPOPMIN, ZPOPMAX"),
    ];
}

pub mod options {
    use super::{FAMILIES, spec};
    use crate::rules::options::Options;

    #[deprecated = "use `CommandOption`"]
    pub type Word = crate::rules::options::CommandOption;
    #[deprecated = "use `rules::commands::find`"]
    pub const GEOSEARCHSTORE: Options = spec("GEOSEARCHSTORE").options[0];
    #[deprecated = "use `rules::commands::find`"]
    pub const HSETEX_OPTIONS: Options = spec("HSETEX").options[0];
    #[deprecated = "use `rules::commands::find`"]
    pub const MSETEX_OPTIONS: Options = spec("MSETEX").options[0];
    #[deprecated = "use `rules::commands::find`"]
    pub const SET: Options = spec("SET").options[0];
    #[deprecated = "use `rules::commands::find`"]
    pub const XADD: Options = spec("XADD").options[0];
    #[deprecated = "use `rules::commands::find`"]
    pub const XTRIM: Options = spec("XTRIM").options[0];
    #[deprecated = "use `Spec::options`"]
    pub const OPTIONS: &[Options] = of_all_commands!(Options, |spec| spec.options);
    #[deprecated = "use `Spec::unsent_options`, which also covers later releases"]
    pub const NEVER_SENT: &[(&str, &[&str], &str)] = &[
        ("EXPIRE", &["NX", "XX", "GT", "LT"], "PEXPIREAT with the condition"),
        ("PEXPIRE", &["NX", "XX", "GT", "LT"], "PEXPIREAT with the condition"),
        ("GEOADD", &["NX", "XX", "CH"], "ZADD"),
        ("HSETEX", &["NX", "XX", "EX", "PX", "EXAT"], "no condition, PXAT"),
        ("MSETEX", &["EX", "PX"], "PXAT"),
        ("SET", &["GET", "EXAT"], "SET without it, PXAT"),
        ("XREADGROUP", &["CLAIM", "MAXCOUNT", "MAXSIZE"], "XCLAIM, XGROUP"),
    ];
}
