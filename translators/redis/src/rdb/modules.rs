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

/// Returns whether the values and commands of this module depend on the release alone. Lua has neither: what a server lacks
/// without it is in `functions.rs`.
pub fn is_bundled(name: &str) -> bool {
    name == LUA || MODULES.iter().any(|module| module.name == name)
}

/// Returns whether this release has the module without being told to load it.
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

/// A change of the form in which a module writes its values.
#[derive(Debug)]
struct Changed {
    /// The first releases that write the new form.
    written: Since,
    /// The first releases that load it.
    loaded: Since,
}

impl Module {
    pub fn written_by(&self, from: StoreVersion) -> bool {
        self.since.has(from)
    }

    /// Returns whether `to` loads the values that `from` wrote. `None` stands for any release.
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
