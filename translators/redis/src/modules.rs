//! Determines which module values and module commands a replica understands.
//!
//! A server reports the names and versions of its modules, but not which types and commands each one provides. The tables here
//! list those for widely used modules. Any other type or command could belong to any module that isn't in the tables.
//!
//! Each module value is tagged with its type and encoding version. A module that doesn't recognize the version reports an error,
//! and the server then exits. A newer module version often still writes the same encoding.

pub mod json;
pub(crate) mod json_numbers;

use segue_core::{Capabilities, Module, capabilities::includes};

use crate::{
    configuration::SharedModules,
    rdb::is_bundled,
    releases::{StoreKind, StoreVersion},
};

/// The data types and commands of a widely used module.
struct Widespread {
    /// The names under which Redis and Valkey list the module.
    names: &'static [&'static str],
    types: &'static [&'static str],
    /// The name prefixes of the module's commands, such as `JSON.`.
    commands: &'static [&'static str],
}

const WIDESPREAD: &[Widespread] = &[
    Widespread { names: &["ReJSON", "json"], types: &["ReJSON-RL"], commands: &["JSON."] },
    Widespread {
        names: &["bf"],
        types: &["MBbloom--", "MBbloomCF", "CMSk-TYPE", "TopK-TYPE", "TDIS-TYPE", "bloomfltr"],
        commands: &["BF.", "CF.", "CMS.", "TOPK.", "TDIGEST."],
    },
    Widespread {
        names: &["search"],
        types: &["ft_index0", "trietype0", "scdtype00", "Vk-Search"],
        commands: &["FT.", "_FT."],
    },
    Widespread { names: &["timeseries"], types: &["TSDB-TYPE"], commands: &["TS."] },
];

/// The encoding versions that a module supports for one of its data types.
struct Encodings {
    module: &'static str,
    type_name: &'static str,
    /// Pairs of a module version and the newest encoding supported from that version on. `None` means that those versions lack
    /// the type.
    newest: &'static [(u64, Option<u64>)],
}

/// Encoding versions by module and type, taken from the `RedisModule_CreateDataType` calls in each tagged module release.
const ENCODINGS: &[Encodings] = &[
    encodings(
        "ReJSON",
        "ReJSON-RL",
        &[(version(1, 0, 0), Some(0)), (version(2, 0, 0), Some(3)), (version(8, 7, 80), Some(4))],
    ),
    encodings("json", "ReJSON-RL", &[(version(1, 0, 0), Some(3))]),
    encodings("bf", "MBbloom--", &[(version(2, 0, 0), Some(3)), (version(2, 2, 0), Some(4))]),
    encodings("bf", "MBbloomCF", &[(version(2, 0, 0), Some(3)), (version(2, 2, 0), Some(4))]),
    encodings("bf", "CMSk-TYPE", &[(version(2, 0, 0), Some(0))]),
    encodings("bf", "TopK-TYPE", &[(version(2, 0, 0), Some(0))]),
    encodings("bf", "TDIS-TYPE", &[(version(2, 4, 0), Some(0))]),
    // Of Valkey's module with the same name.
    encodings("bf", "bloomfltr", &[(version(1, 0, 0), Some(1)), (version(2, 0, 0), None)]),
    encodings(
        "search",
        "ft_index0",
        &[
            (version(2, 0, 0), Some(17)),
            (version(2, 2, 0), Some(18)),
            (version(2, 4, 0), Some(19)),
            (version(2, 4, 2), Some(20)),
            (version(2, 6, 1), Some(21)),
            (version(2, 8, 2), Some(22)),
            (version(2, 8, 4), Some(23)),
            (version(8, 0, 0), Some(24)),
            (version(8, 1, 90), Some(25)),
            (version(8, 5, 90), Some(26)),
            (version(8, 9, 80), Some(27)),
        ],
    ),
    encodings("search", "trietype0", &[(version(2, 0, 0), Some(1)), (version(8, 7, 90), Some(2))]),
    encodings("search", "scdtype00", &[(version(2, 0, 0), Some(1))]),
    encodings(
        "timeseries",
        "TSDB-TYPE",
        &[
            (version(1, 0, 0), Some(0)),
            (version(1, 2, 0), Some(1)),
            (version(1, 4, 4), Some(2)),
            (version(1, 6, 1), Some(3)),
            (version(1, 6, 4), Some(4)),
            (version(1, 6, 16), Some(5)),
            (version(1, 8, 0), Some(6)),
            (version(1, 8, 2), Some(7)),
            (version(1, 12, 0), Some(8)),
            (version(8, 5, 90), Some(9)),
        ],
    ),
];

/// Encodes a version as the single number that `MODULE LIST` reports.
const fn version(major: u64, minor: u64, patch: u64) -> u64 {
    major * 10_000 + minor * 100 + patch
}

const fn encodings(
    module: &'static str,
    type_name: &'static str,
    newest: &'static [(u64, Option<u64>)],
) -> Encodings {
    Encodings { module, type_name, newest }
}

/// For each module, the versions that added a write command or extended one with a new option, according to the module's
/// `commands.json`. For an unlisted module, every minor version is assumed to have done so.
const GRAMMARS: &[(&str, &[u64])] = &[
    ("ReJSON", &[version(2, 0, 0), version(2, 6, 0), version(2, 6, 1), version(8, 7, 80)]),
    ("bf", &[version(2, 0, 0), version(2, 4, 0), version(2, 4, 1)]),
    (
        "timeseries",
        &[
            version(1, 4, 0),
            version(1, 6, 0),
            version(1, 6, 1),
            version(1, 8, 0),
            version(1, 12, 0),
            version(8, 5, 90),
        ],
    ),
];

/// Module names that Redis and Valkey both use for unrelated modules.
const NAMESAKES: &[&str] = &["bf", "search"];
/// The version threshold that distinguishes Valkey's modules from unrelated Redis modules of the same name. Valkey's module
/// versions are below it, whereas the Redis modules were well above it by the time Valkey's were released.
const VALKEYS_END: u64 = version(2, 0, 0);

/// An equivalent module on the other server, which reads the same values but has a different name.
#[derive(Debug, PartialEq, Eq)]
struct Counterpart {
    master: &'static str,
    replica: &'static str,
    /// Exclusive upper bound on the version of the master's module. Command compatibility has only been verified for lower
    /// versions.
    compared_below: u64,
    /// The first version of the replica's module that has all commands that [`json`] lets pass.
    complete_from: u64,
}

/// The JSON modules of Redis and Valkey. Their commands have the same names, but not always the same meaning.
const COUNTERPARTS: &[Counterpart] = &[
    Counterpart {
        master: "ReJSON",
        replica: "json",
        compared_below: version(8, 7, 80),
        complete_from: version(1, 0, 0),
    },
    Counterpart {
        master: "json",
        replica: "ReJSON",
        compared_below: version(2, 0, 0),
        complete_from: version(2, 6, 0),
    },
];

/// Returns whether a command belongs to one of the widely used modules. Such commands only write keys of that module's own types.
pub fn is_widespread(command: &[u8]) -> bool {
    WIDESPREAD.iter().any(|module| module.owns_command(command))
}

/// Returns whether one server has RedisJSON, and the other valkey-json.
pub(crate) fn differ_in_json(master: &Capabilities, replica: &Capabilities) -> bool {
    let has = |server: &Capabilities, name| {
        server.modules().into_iter().flatten().any(|module| module.name == name)
    };
    COUNTERPARTS.iter().any(|known| has(master, known.master) && has(replica, known.replica))
}

/// Returns the data type names of the widely used modules.
pub fn widespread_types() -> impl Iterator<Item = &'static str> {
    WIDESPREAD.iter().flat_map(|module| module.types).copied()
}

impl Widespread {
    fn owns_command(&self, name: &[u8]) -> bool {
        let begins = |prefix: &&str| {
            name.get(..prefix.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        self.commands.iter().any(begins)
    }
}

impl Encodings {
    /// Returns the newest encoding that this module version can read. Returns `Some(None)` if that version lacks the type, and
    /// `None` if the table doesn't cover the version.
    fn newest_of(&self, version: u64) -> Option<Option<u64>> {
        self.newest.iter().rev().find(|(since, _)| version >= *since).map(|(_, newest)| *newest)
    }
}

/// A module loaded on the master, and its match on the replica.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Loaded {
    name: String,
    /// The module's version on the master and, if loaded, on the replica. `None` if the operator has declared that the replica
    /// supports the module.
    versions: Option<(u64, Option<u64>)>,
    /// Set if the replica has an equivalent module with a different name instead.
    counterpart: Option<&'static Counterpart>,
}

impl Loaded {
    /// Matches one of the master's modules against the replica's modules.
    fn new(module: &Module, replicas: &[Module], is_same: impl Fn(&Module) -> bool) -> Self {
        let version_of = |other: &Module| (module.version, Some(other.version));
        let loaded = |versions, counterpart| Self { name: module.name.clone(), versions, counterpart };
        if let Some(same) = replicas.iter().find(|other| is_same(other)) {
            return loaded(Some(version_of(same)), None);
        }
        let counterparts = COUNTERPARTS.iter().filter(|known| known.master == module.name);
        let with_module = |known: &'static Counterpart| {
            replicas.iter().find(|other| other.name == known.replica).map(|other| (known, other))
        };
        match counterparts.filter_map(with_module).next() {
            Some((known, other)) => loaded(Some(version_of(other)), Some(known)),
            None => loaded(Some((module.version, None)), None),
        }
    }

    /// Returns whether the replica has the master's own module or a later version of it, in which case no table is needed.
    fn is_same_or_newer(&self) -> bool {
        let Some((master, Some(replica))) = self.versions else { return false };
        self.counterpart.is_none() && replica >= master && !is_namesake(&self.name, master, replica)
    }

    /// Returns the module's name on the replica.
    fn replica_name(&self) -> &str {
        self.counterpart.map_or(&self.name, |known| known.replica)
    }

    /// Returns whether the replica supports all value encodings and commands of the master's module.
    fn is_understood(&self) -> bool {
        let Some((master, Some(replica))) = self.versions else { return self.versions.is_none() };
        let mut own = ENCODINGS.iter().filter(|encodings| encodings.module == self.name);
        let reads_all = own.all(|own| replica >= master || own.newest_of(master) <= own.newest_of(replica));
        reads_all && self.has_all_commands()
    }

    fn dialects(&self) -> Option<json::Dialects> {
        let (known, (master, Some(replica))) = self.counterpart.zip(self.versions)? else { return None };
        let is_to_valkey = known.replica == "json";
        let is_compared = master < known.compared_below && replica >= known.complete_from;
        is_compared
            .then(|| json::Dialects::new(is_to_valkey, Some(if is_to_valkey { master } else { replica })))
    }

    fn has_all_commands(&self) -> bool {
        let Some((master, Some(replica))) = self.versions else { return self.versions.is_none() };
        if self.counterpart.is_some() {
            return false;
        }
        let changes = GRAMMARS.iter().find(|(module, _)| *module == self.name).map(|(_, changes)| *changes);
        match changes {
            _ if is_namesake(&self.name, master, replica) => false,
            Some(changes) if changes.first().is_some_and(|first| replica >= *first) => {
                !changes.iter().any(|change| (replica + 1..=master).contains(change))
            }
            _ => includes(replica, master),
        }
    }

    /// Returns whether the replica's module can load values of the given type and encoding version.
    fn reads(&self, type_name: &str, encoding: u64) -> bool {
        if self.is_same_or_newer() {
            return true;
        }
        let replica = self.versions.and_then(|(_, replica)| replica);
        replica
            .and_then(|version| reads_encoding(self.replica_name(), version, type_name, encoding))
            .unwrap_or_else(|| self.has_all_commands())
    }
}

/// Returns whether a version of a module reads an encoding of a type, or `None` if the table doesn't cover them.
fn reads_encoding(module: &str, version: u64, type_name: &str, encoding: u64) -> Option<bool> {
    let encodings = ENCODINGS.iter().find(|own| own.module == module && own.type_name == type_name)?;
    Some(encodings.newest_of(version)?.is_some_and(|newest| encoding <= newest))
}

/// Parses an entry of [`SharedModules::Named`] that has the form `NAME=VERSION`.
fn with_version(entry: &str) -> Option<Module> {
    let (name, version) = entry.split_once('=')?;
    Some(Module { name: name.to_owned(), version: version.parse().ok()? })
}

/// Returns whether the two versions belong to unrelated modules that merely share a name.
fn is_namesake(name: &str, one: u64, other: u64) -> bool {
    NAMESAKES.contains(&name) && (one < VALKEYS_END) != (other < VALKEYS_END)
}

/// Whether a replica supports a module value or command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Understood,
    /// The replica lacks the module, or has an older version of it.
    Missing,
    /// A server didn't list its modules, or the value or command doesn't appear to belong to any of them.
    Unknown,
}

/// A master's modules, and how well its replica supports each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MasterModules {
    /// The master's modules, or `None` if either server didn't list its modules.
    listed: Option<Vec<Loaded>>,
    /// Whether unrecognized values and commands are passed through, which is the case when the two releases are compatible.
    passes_unknown: bool,
    /// Whether the master may have additional modules that aren't in `listed`.
    is_partial: bool,
    /// Types that the replica is known to lack, regardless of its module list.
    lacking_types: Vec<String>,
    /// The modules whose version is known on the server that will load a file.
    loader_versions: Vec<Module>,
    /// Set if the two servers have different JSON modules.
    json: Option<json::Dialects>,
}

impl MasterModules {
    /// Compares the modules of a master and a replica. `is_same` is true if their releases alone would need no translation.
    pub fn new(
        (from, master): (StoreVersion, &Capabilities),
        (to, replica): (StoreVersion, &Capabilities),
        is_same: bool,
    ) -> Self {
        let are_related = (from.line == StoreKind::Valkey) == (to.line == StoreKind::Valkey);
        let listed: Option<Vec<_>> = master.modules().zip(replica.modules()).map(|(masters, replicas)| {
            let loaded = masters.iter().filter(|module| !is_bundled(&module.name)).map(|module| {
                let is_one = |other: &Module| {
                    other.name == module.name
                        && (are_related
                            || !NAMESAKES.contains(&&*module.name)
                            || other.version == module.version)
                };
                Loaded::new(module, replicas, is_one)
            });
            loaded.collect()
        });
        let json = listed.iter().flatten().find_map(Loaded::dialects);
        Self { listed, passes_unknown: is_same, json, ..Self::default() }
    }

    /// Builds the comparison from the receiver's modules alone, for a value transfer whose sender's modules are unknown. Only
    /// values of widely used modules can then be checked.
    pub fn of_receiver(receiver: &Capabilities, passes_unknown: bool) -> Self {
        let is_widespread =
            |module: &&Module| WIDESPREAD.iter().any(|other| other.names.contains(&&*module.name));
        let listed = receiver.modules().map(|modules| {
            let judged = modules.iter().filter(is_widespread);
            let loaded = |module: &Module| Loaded {
                name: module.name.clone(),
                versions: Some((u64::MAX, Some(module.version))),
                counterpart: None,
            };
            judged.map(loaded).collect()
        });
        Self { listed, passes_unknown, is_partial: true, ..Self::default() }
    }

    /// Builds the comparison for a file conversion, from the modules that the operator declares as shared by the writer and the
    /// loader.
    pub fn told(shared: &SharedModules) -> Self {
        let SharedModules::Named(entries) = shared else {
            return Self { passes_unknown: true, ..Self::default() };
        };
        let loader_versions = entries.iter().filter_map(|entry| with_version(entry)).collect();
        if entries.iter().any(|entry| entry.eq_ignore_ascii_case("all")) {
            return Self { passes_unknown: true, loader_versions, ..Self::default() };
        }
        let loaded = |entry: &String| {
            let name = with_version(entry).map_or_else(|| entry.clone(), |module| module.name);
            Loaded { name, versions: None, counterpart: None }
        };
        let listed = entries.iter().map(loaded).collect();
        Self { listed: Some(listed), is_partial: true, loader_versions, ..Self::default() }
    }

    /// Records types that the replica lacks. If it lacks all of a module's types, it is assumed to lack the module's commands
    /// too.
    #[doc(hidden)]
    pub fn exclude(&mut self, types: &[String]) {
        self.lacking_types = types.to_vec();
    }

    /// Records that a file was written with the other product's JSON module, if the target has one at all.
    pub(crate) fn cross_json(&mut self, is_to_valkey: bool) {
        if self.of_command(json::PREFIX) == Support::Understood {
            self.json = Some(json::Dialects::new(is_to_valkey, None));
        }
    }

    /// Returns the dialects between which this command must be translated, if it is one of a JSON module.
    pub(crate) fn dialects_of(&self, name: &[u8]) -> Option<json::Dialects> {
        let dialects = self.json?;
        name.get(..json::PREFIX.len())?.eq_ignore_ascii_case(json::PREFIX).then_some(dialects)
    }

    /// Returns whether documents may go from valkey-json to RedisJSON. Without the lists of modules, the receiver's release decides.
    pub(crate) fn may_round_json(&self, receiver: StoreVersion) -> bool {
        match self.listed.as_ref().filter(|_| !self.is_partial) {
            Some(listed) => listed.iter().any(|module| module.name == "json" && module.counterpart.is_some()),
            None => receiver.line != StoreKind::Valkey,
        }
    }

    fn lacks_type(&self, name: &str) -> bool {
        self.lacking_types.iter().any(|lacking| lacking == name)
    }

    /// Returns whether the servers have reported their modules.
    pub const fn are_listed(&self) -> bool {
        self.listed.is_some()
    }

    /// Returns whether the replica is known to lack one of the master's modules, or any feature of one.
    pub fn any_missing(&self) -> bool {
        self.listed.iter().flatten().any(|module| !module.is_understood())
    }

    /// Returns whether the replica supports all values and commands of the master's modules.
    pub fn all_understood(&self) -> bool {
        !self.is_partial && self.listed.as_ref().map_or(self.passes_unknown, |_| !self.any_missing())
    }

    /// Returns whether a module value can safely be forwarded to the receiver without inspecting it.
    pub fn pass_unseen(&self) -> bool {
        self.passes_unknown || self.all_understood()
    }

    /// Returns whether the replica can load values of the given module type and encoding version.
    pub fn of_type(&self, name: &str, encoding: u64) -> Support {
        let is_too_old =
            |module: &Module| reads_encoding(&module.name, module.version, name, encoding) == Some(false);
        if self.lacks_type(name) || self.loader_versions.iter().any(is_too_old) {
            return Support::Missing;
        }
        let listed = self.listed.as_deref().unwrap_or_default();
        if !listed.is_empty() && listed.iter().all(Loaded::is_same_or_newer) {
            return Support::Understood;
        }
        self.support(|module| module.types.contains(&name), |module| module.reads(name, encoding))
    }

    /// Returns whether the replica supports a command in all of its forms.
    pub fn of_command(&self, name: &[u8]) -> Support {
        if self.dialects_of(name).is_some() {
            return Support::Missing;
        }
        let is_lacking = |module: &Widespread| module.types.iter().all(|name| self.lacks_type(name));
        let lacks_any = !self.lacking_types.is_empty();
        if lacks_any && WIDESPREAD.iter().any(|module| is_lacking(module) && module.owns_command(name)) {
            return Support::Missing;
        }
        self.support(|module| module.owns_command(name), Loaded::has_all_commands)
    }

    /// Returns whether the replica has a scripting engine provided by a module. Servers don't report which module provides an
    /// engine, so all unrecognized modules must match.
    pub fn of_engine(&self) -> Support {
        self.support(|_| false, Loaded::is_understood)
    }

    /// Determines whether the replica supports a module value or command. `is_owner` selects the widely used module that provides
    /// it, and `is_understood` checks the replica's version of that module. If no widely used module provides it, the replica
    /// must support all of the master's other modules.
    fn support(
        &self,
        is_owner: impl Fn(&Widespread) -> bool,
        is_understood: impl Fn(&Loaded) -> bool,
    ) -> Support {
        let listed = self.listed.as_deref().unwrap_or_default();
        let names = |module: &Widespread, loaded: &&Loaded| module.names.contains(&&*loaded.name);
        let owner = WIDESPREAD.iter().find(|module| is_owner(module));
        let of_owner = |loaded: &&Loaded| owner.is_some_and(|owner| names(owner, loaded));
        let mut support: Vec<bool> = listed.iter().filter(of_owner).map(is_understood).collect();
        if support.is_empty() {
            let others =
                listed.iter().filter(|loaded| !WIDESPREAD.iter().any(|module| names(module, loaded)));
            support = others.map(Loaded::is_understood).collect();
        }
        match support.as_slice() {
            [] if self.passes_unknown => Support::Understood,
            [] => Support::Unknown,
            all if all.iter().all(|is_understood| *is_understood) => Support::Understood,
            _ => Support::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{capabilities::told, releases::Pair};

    #[test]
    fn a_declared_version_limits_the_encodings_in_a_file() {
        let told = |entries: &str| {
            MasterModules::told(&SharedModules::Named(entries.split(',').map(str::to_owned).collect()))
        };
        for (entries, type_name, encoding, expected) in [
            ("ReJSON", "ReJSON-RL", 4, Support::Understood),
            ("ReJSON=80200", "ReJSON-RL", 3, Support::Understood),
            ("ReJSON=80200", "ReJSON-RL", 4, Support::Missing),
            ("ReJSON=81000", "ReJSON-RL", 4, Support::Understood),
            ("ReJSON=80200", "TSDB-TYPE", 9, Support::Unknown),
            ("all,ReJSON=80200", "TSDB-TYPE", 9, Support::Understood),
            ("all,ReJSON=80200", "ReJSON-RL", 4, Support::Missing),
        ] {
            assert_eq!(
                told(entries).of_type(type_name, encoding),
                expected,
                "{entries}: {type_name} {encoding}"
            );
        }
    }

    fn store(modules: &[(&str, u64)]) -> Capabilities {
        told(None, Some(modules))
    }

    fn compared(releases: [&str; 2], master: &Capabilities, replica: &Capabilities) -> MasterModules {
        let [from, to] = releases.map(|release| release.parse().unwrap());
        let pair = Pair::new(&from, &to).unwrap();
        MasterModules::new((pair.from, master), (pair.to, replica), from == to)
    }

    const REDIS: [&str; 2] = ["redis-7.4", "redis-7.2"];

    #[test]
    fn a_module_is_understood_in_the_same_or_a_newer_version() {
        let master = store(&[("ReJSON", 2), ("bf", 2), ("timeseries", 2)]);
        let modules = compared(REDIS, &master, &store(&[("ReJSON", 2), ("bf", 1), ("timeseries", 3)]));
        assert_eq!(modules.of_type("ReJSON-RL", 3), Support::Understood);
        assert_eq!(modules.of_command(b"json.set"), Support::Understood);
        assert_eq!(modules.of_command(b"TOPK.ADD"), Support::Missing);
        assert_eq!(modules.of_type("TSDB-TYPE", 8), Support::Understood);
        assert_eq!(modules.of_command(b"TS"), Support::Unknown);
        assert!(modules.any_missing() && !modules.all_understood());
    }

    #[test]
    fn an_older_version_reads_values_in_an_encoding_that_it_knows() {
        let reads = |master, replica, name, encoding| {
            let modules = compared(REDIS, &store(&[master]), &store(&[replica]));
            modules.of_type(name, encoding) == Support::Understood
        };
        assert!(reads(("ReJSON", 20_804), ("ReJSON", 20_803), "ReJSON-RL", 3));
        assert!(reads(("ReJSON", 80_600), ("ReJSON", 20_803), "ReJSON-RL", 3));
        assert!(!reads(("ReJSON", 80_800), ("ReJSON", 80_600), "ReJSON-RL", 4));
        assert!(reads(("bf", 80_001), ("bf", 20_802), "MBbloom--", 4));
        assert!(!reads(("bf", 20_802), ("bf", 20_003), "MBbloom--", 4));
        assert!(reads(("search", 21_007), ("search", 21_005), "ft_index0", 23));
        assert!(!reads(("search", 20_804), ("search", 20_803), "ft_index0", 23));
        assert!(!reads(("timeseries", 11_200), ("timeseries", 11_020), "TSDB-TYPE", 8));
        // Valkey's module of this name lacks the types of the other one.
        assert!(!reads(("bf", 10_000), ("bf", 20_802), "bloomfltr", 0));
        assert!(!reads(("bf", 20_802), ("bf", 10_000), "MBbloom--", 4));
    }

    #[test]
    fn an_older_version_understands_the_commands_if_none_was_added_since() {
        let support = |name: &str, versions: [u64; 2], command: &[u8]| {
            let [master, replica] = versions.map(|version| store(&[(name, version)]));
            let modules = compared(REDIS, &master, &replica);
            (modules.of_command(command), modules.any_missing())
        };
        let (understood, missing) = ((Support::Understood, false), (Support::Missing, true));
        assert_eq!(support("ReJSON", [80_600, 20_803], b"JSON.SET"), understood);
        assert_eq!(support("ReJSON", [20_600, 20_419], b"JSON.SET"), missing);
        assert_eq!(support("bf", [80_001, 20_802], b"BF.ADD"), understood);
        assert_eq!(support("search", [21_007, 21_005], b"FT.CREATE"), understood);
        assert_eq!(support("search", [80_001, 21_005], b"FT.CREATE"), missing);
        // The commands are the same, and the form of an index is not.
        assert_eq!(support("search", [20_804, 20_803], b"FT.CREATE"), (Support::Understood, true));
        assert_eq!(support("other", [10_203, 10_201], b"DO"), understood);
        assert_eq!(support("other", [10_301, 10_203], b"DO"), missing);
        assert_eq!(support("other", [2, 1], b"DO"), missing);
    }

    #[test]
    fn anything_else_can_belong_to_every_module_outside_the_table() {
        let master = store(&[("bf", 1), ("one", 1), ("two", 1)]);
        let both = compared(REDIS, &master, &store(&[("one", 1), ("two", 1)]));
        assert_eq!(
            (both.of_type("something", 1), both.of_command(b"DO")),
            (Support::Understood, Support::Understood)
        );
        let one = compared(REDIS, &master, &store(&[("bf", 1), ("one", 1)]));
        assert_eq!(
            (one.of_type("something", 1), one.of_command(b"DO")),
            (Support::Missing, Support::Missing)
        );
    }

    #[test]
    fn modules_that_ship_with_a_store_own_no_unknown_command() {
        let master = store(&[("lua", 1), ("vectorset", 1)]);
        let modules = compared(["valkey-9.1", "valkey-8.1"], &master, &store(&[]));
        assert_eq!((modules.of_command(b"zap"), modules.any_missing()), (Support::Unknown, false));
    }

    #[test]
    fn only_what_a_person_names_is_shared() {
        let named = MasterModules::told(&SharedModules::Named(vec!["ReJSON".to_owned()]));
        assert_eq!(named.of_command(b"JSON.SET"), Support::Understood);
        assert_eq!(named.of_command(b"BF.ADD"), Support::Unknown);
        assert!(!named.all_understood());
        let all = MasterModules::told(&SharedModules::All);
        assert!(all.of_command(b"BF.ADD") == Support::Understood && all.all_understood());
    }

    /// The two JSON modules have different names and version numbers, but can read each other's values.
    #[test]
    fn json_passes_between_redis_and_valkey() {
        let (redis, valkey) = (store(&[("ReJSON", 20_803)]), store(&[("json", 10_002)]));
        let to_valkey = compared(["redis-7.2", "valkey-9.1"], &redis, &valkey);
        assert_eq!(to_valkey.of_type("ReJSON-RL", 3), Support::Understood);
        assert_eq!(to_valkey.of_type("ReJSON-RL", 4), Support::Missing);
        assert!(to_valkey.dialects_of(b"json.set").is_some());
        assert_eq!(to_valkey.of_command(b"json.merge"), Support::Missing);
        assert!(to_valkey.any_missing(), "a link that is not rewritten would lose JSON.MERGE silently");

        let to_redis = compared(["valkey-9.1", "redis-8.0"], &valkey, &redis);
        assert_eq!(to_redis.of_type("ReJSON-RL", 3), Support::Understood);
        assert!(to_redis.dialects_of(b"JSON.MSET").is_some() && to_redis.any_missing());
        let older = compared(["valkey-9.1", "redis-7.0"], &valkey, &store(&[("ReJSON", 20_409)]));
        assert_eq!(older.of_type("ReJSON-RL", 3), Support::Understood);
        assert_eq!(older.dialects_of(b"JSON.MSET"), None);

        // Commands of a newer module were not compared.
        let newer = compared(["redis-8.8", "valkey-9.1"], &store(&[("ReJSON", 80_800)]), &valkey);
        assert_eq!((newer.of_command(b"JSON.SET"), newer.dialects_of(b"JSON.SET")), (Support::Missing, None));
    }

    #[test]
    fn without_both_lists_the_releases_decide() {
        let (known, unknown) = (store(&[("bf", 1)]), Capabilities::default());
        for (master, replica) in [(&known, &unknown), (&unknown, &known)] {
            assert_eq!(compared(REDIS, master, replica).of_command(b"BF.ADD"), Support::Unknown);
            let same = compared(["redis-7.4"; 2], master, replica);
            assert!(same.of_command(b"BF.ADD") == Support::Understood && !same.any_missing());
        }
    }

    #[test]
    fn modules_of_redis_and_valkey_can_share_only_their_name() {
        let (bloom, newer) = (store(&[("bf", 10_000)]), store(&[("bf", 20_802)]));
        let across = compared(["valkey-8.1", "redis-7.4"], &bloom, &newer);
        assert_eq!(across.of_type("bloomfltr", 0), Support::Missing);
        let loaded_by_both = compared(["valkey-8.1", "redis-7.4"], &newer, &newer);
        assert_eq!(loaded_by_both.of_type("MBbloom--", 4), Support::Understood);
    }

    #[test]
    fn the_same_module_at_both_ends_passes_whatever_the_tables_say() {
        for (module, type_name) in [("bf", "bloomfltr"), ("search", "Vk-Search"), ("search", "next-type")] {
            let both = store(&[(module, 10_001)]);
            let modules = compared(["valkey-9.1", "valkey-8.1"], &both, &both);
            assert_eq!(modules.of_type(type_name, 7), Support::Understood, "{type_name}");
        }
    }

    #[test]
    fn only_a_link_between_the_two_json_modules_has_their_caveat() {
        let [redis, valkey] = ["ReJSON", "json"].map(|name| store(&[(name, 1)]));
        assert!(differ_in_json(&redis, &valkey) && differ_in_json(&valkey, &redis));
        assert!(!differ_in_json(&redis, &redis) && !differ_in_json(&redis, &store(&[])));
    }
}
