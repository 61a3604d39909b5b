//! Lists the modules that ship with a server and have values in its snapshots.

use crate::{
    functions::LUA,
    releases::{
        Since, StoreVersion,
        since::{redis, redis_patch},
    },
};

pub const MODULES: &[Module] = &[Module {
    name: "vectorset",
    since: redis(8, 0),
    // 8.0.2 crashes on vector sets from 8.0.6. The releases in between were not measured.
    changed: &[Changed { written: redis_patch(8, 0, 3), loaded: redis_patch(8, 0, 6) }],
}];

/// Returns whether this module is bundled with some server, so that support for its values and commands depends only on the
/// release. Lua has no values or commands of its own; `functions.rs` handles servers without it.
pub fn is_bundled(name: &str) -> bool {
    name == LUA || MODULES.iter().any(|module| module.name == name)
}

/// Returns whether this release loads the module by default.
pub fn is_built_in(name: &str, level: StoreVersion) -> bool {
    name == LUA || MODULES.iter().any(|module| module.name == name && module.since.has(level))
}

/// A module that ships with a server and has values in its snapshots.
#[derive(Debug)]
pub struct Module {
    pub name: &'static str,
    since: Since,
    changed: &'static [Changed],
}

/// An incompatible change to a module's value encoding.
#[derive(Debug)]
struct Changed {
    /// The first releases that write the new encoding.
    written: Since,
    /// The first releases that can load the new encoding.
    loaded: Since,
}

impl Module {
    pub fn written_by(&self, from: StoreVersion) -> bool {
        self.since.has(from)
    }

    /// Returns whether `to` can load this module's values as written by `from`, or by every release if `from` is `None`.
    pub fn loads(&self, from: Option<StoreVersion>, to: StoreVersion) -> bool {
        let is_older = from.is_some_and(|from| to.descends_from(from));
        let writes = |change: &Changed| from.is_none_or(|from| change.written.has(from));
        self.since.has(to)
            && (is_older || self.changed.iter().all(|change| change.loaded.has(to) || !writes(change)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::level;

    #[test]
    fn only_some_releases_bring_vector_sets_and_none_brings_the_module_of_another_product() {
        let has = |release: &str, module| is_built_in(module, level(&release.parse().unwrap()).unwrap());
        assert!(has("redis-8.0", "vectorset") && has("valkey-9.2", "lua"));
        assert!(!has("redis-7.4", "vectorset") && !has("valkey-9.1", "vectorset") && !has("redis-8.0", "bf"));
    }
}
