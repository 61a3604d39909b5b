use segue_core::{FaultKind, Grade, Loss, LossPolicy, Refusal, Release};

use super::{
    items::ITEMS,
    layout::{self, Fallback, HAS_KEY_METADATA, Item, KEY_METADATA, Role},
    modules::{MODULES, is_bundled},
    versions::Headers,
};
use crate::{
    configuration::Configuration,
    functions,
    modules::Support,
    releases::StoreVersion,
    rules::{commands::FUNCTIONS, names::DISABLED},
};

/// Describes which RDB items and versions the receiving server can load.
#[derive(Clone, Debug)]
pub struct Target {
    pub release: Release,
    /// The target's server version, which determines the RDB types and opcodes that it can load.
    pub level: StoreVersion,
    /// The RDB versions that the release accepts. Accepting a version doesn't imply that it can load every item.
    pub headers: Headers,
    /// Names of the module types that the release loads, such as `vectorset`.
    pub modules: Vec<&'static str>,
    pub configuration: Configuration,
    /// Lua API names that function libraries may use but that this release lacks.
    pub missing_api: functions::Missing,
    /// Whether the server has no Lua engine, regardless of its release.
    pub lacks_lua: bool,
    /// Whether an upgrade limits the link to this release's formats even though the receiver runs a newer release.
    pub is_pinned: bool,
    /// Whether the release that the receiver actually runs can read the sender's traffic without translation.
    pub reads_original: bool,
}

/// Kinds of loss that concern only a command, not the stored data: the command either stores nothing, or produces data that every
/// release can hold.
const OF_COMMANDS: [&str; 8] = [
    DISABLED,
    "geo-any",
    "geo-box",
    "geo-polygon",
    "geo-wide",
    "shard-message",
    "slot-migration",
    "slot-trim",
];

impl Target {
    /// Creates the target for a snapshot written by `from`, or by any release if `from` is `None`.
    pub fn new(release: Release, level: StoreVersion, headers: Headers, from: Option<StoreVersion>) -> Self {
        let loaded = MODULES.iter().filter(|module| module.loads(from, level));
        let modules = loaded.map(|module| module.name).collect();
        let missing_api = functions::Missing::new(from, level);
        let configuration = Configuration::default();
        Self {
            release,
            level,
            headers,
            modules,
            configuration,
            missing_api,
            lacks_lua: false,
            is_pinned: false,
            reads_original: false,
        }
    }

    /// Returns whether a command can be forwarded unchanged despite these losses, on a link that an upgrade limits to an older
    /// release's formats. That is safe if the receiver understands the command and a rollback to the older release would lose no
    /// data.
    pub fn passes_in_spite_of(&self, losses: &[Loss]) -> bool {
        let is_of_command = |loss: &Loss| OF_COMMANDS.contains(&loss.kind);
        self.is_pinned
            && self.reads_original
            && losses.iter().any(is_of_command)
            && losses.iter().all(|loss| is_of_command(loss) || loss.grade != Grade::Data)
    }

    /// Returns whether the receiver is guaranteed to get all data. This is true if the link's only restriction is that an upgrade
    /// has pinned it to an older release's formats, because incompatible content then lifts the pin instead of being dropped.
    pub fn gets_everything(&self) -> bool {
        self.is_pinned && !self.configuration.lacks_anything() && !self.lacks_lua
    }

    /// Checks whether the content in `loss` may be dropped. If the loss arises only because an upgrade limits the link to an
    /// older release's formats, fails with [`FaultKind::ExceedsPin`] regardless of the policy, so that the limit is lifted.
    pub fn check_loss(&self, loss: &Loss, policy: LossPolicy) -> Result<(), FaultKind> {
        if loss.grade != Grade::Data {
            return Ok(());
        }
        if self.is_pinned && !self.configuration.causes(loss) && !self.lacks_engine_of(loss) {
            return Err(FaultKind::ExceedsPin(Box::new(loss.clone())));
        }
        match policy {
            LossPolicy::Degrade => Ok(()),
            LossPolicy::Refuse => Err(FaultKind::Refused(Refusal::Loss {
                to: self.release.clone(),
                loss: Box::new(loss.clone()),
            })),
        }
    }

    /// Returns whether the loss is a function library dropped for lack of its engine, which a newer release wouldn't fix.
    fn lacks_engine_of(&self, loss: &Loss) -> bool {
        loss.kind == functions::LIBRARY && FUNCTIONS.has(self.level)
    }

    /// Returns whether the release accepts the header or footer of an RDB or DUMP payload with this version.
    #[must_use]
    pub fn accepts(&self, version: u16) -> bool {
        self.headers.accept(version)
    }

    /// Returns the RDB version to write: `sent` if the target release accepts it, and otherwise the target's native version.
    #[must_use]
    pub fn version_for(&self, sent: u16) -> u16 {
        if self.accepts(sent) { sent } else { self.headers.written() }
    }

    /// Returns whether the target release can load a value with this type byte, interpreted in the target's numbering (Redis or
    /// Valkey). A module value additionally requires the module.
    #[must_use]
    pub fn loads_type(&self, ty: u8) -> bool {
        layout::find(self.headers.codes(), ty)
            .is_some_and(|item| item.role == Role::Value && item.since.has(self.level))
    }

    /// Returns whether the target release can load an item with this opcode unchanged. Auxiliary module data (opcode 247)
    /// additionally requires the module.
    #[must_use]
    pub fn loads_opcode(&self, opcode: u8) -> bool {
        layout::find(self.headers.codes(), opcode)
            .is_some_and(|item| item.role != Role::Value && item.since.has(self.level))
    }

    /// Returns whether the release can load the values of this bundled module.
    #[must_use]
    pub fn loads_module(&self, name: &str) -> bool {
        self.modules.contains(&name)
    }

    /// Returns whether the target can load values of the module type `name` in the given encoding version.
    #[must_use]
    pub fn loads_module_type(&self, name: &str, encoding: u64) -> bool {
        let is_understood = || self.configuration.modules.of_type(name, encoding) == Support::Understood;
        self.loads_module(name) || !is_bundled(name) && is_understood()
    }

    /// Returns whether the server has the engine that a function library needs. Loading a library without its engine makes the
    /// server exit.
    #[must_use]
    pub fn runs(&self, code: &[u8]) -> bool {
        if functions::is_lua(code) {
            !self.lacks_lua
        } else {
            self.configuration.modules.of_engine() == Support::Understood
        }
    }

    /// Returns whether a function library's code must be inspected to decide how to handle it.
    #[must_use]
    pub fn judges_libraries(&self) -> bool {
        !self.missing_api.is_empty()
            || self.lacks_lua
            || self.configuration.modules.of_engine() != Support::Understood
    }

    /// Returns whether the target can load an item unchanged, judging by its type byte or opcode alone.
    pub fn loads(&self, item: &Item) -> bool {
        let is_metadata = item.code == KEY_METADATA && item.role == Role::Attribute;
        item.since.has(self.level)
            || is_metadata && HAS_KEY_METADATA.has(self.level) && self.configuration.modules.all_understood()
    }

    /// Returns whether release `from` can write a value that would be dropped entirely because the target has no equivalent type.
    #[must_use]
    pub fn loses_values_of(&self, from: StoreVersion) -> bool {
        let is_lost = |item: &&Item| item.role == Role::Value && matches!(item.older, Fallback::Lost(_));
        let differs = |item: &Item| item.since.has(from) && !item.since.has(self.level);
        ITEMS.iter().filter(is_lost).any(differs)
            || MODULES.iter().any(|module| module.written_by(from) && !self.loads_module(module.name))
    }

    /// Returns whether every value of this type would be dropped. `name` is the type name as returned by `TYPE`.
    #[must_use]
    pub fn loses_type(&self, name: &str) -> bool {
        const EVERYWHERE: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];
        let has_name = |item: &&Item| item.role == Role::Value && item.name.eq_ignore_ascii_case(name);
        match ITEMS.iter().find(has_name) {
            _ if EVERYWHERE.contains(&name) => false,
            Some(item) => !item.since.has(self.level),
            // All others are of modules. The oldest encoding is the one that most versions read.
            None => !self.loads_module_type(name, 0),
        }
    }

    /// Returns whether the target can load every item that release `from` writes, without conversion.
    #[must_use]
    pub fn loads_all_of(&self, from: StoreVersion) -> bool {
        ITEMS.iter().all(|item| item.since.has(self.level) || !item.since.has(from))
            && MODULES.iter().all(|module| !module.written_by(from) || self.loads_module(module.name))
            && functions::Missing::new(Some(from), self.level).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::rdb_target;

    fn target(release: &str) -> Target {
        rdb_target(&release.parse().unwrap()).unwrap()
    }

    #[test]
    fn types_and_opcodes_load_since_their_first_release() {
        let old = target("redis-6.2");
        assert!(old.loads_type(15) && !old.loads_type(16) && !old.loads_type(250));
        assert!(old.loads_opcode(250) && !old.loads_opcode(245) && !old.loads_opcode(15));
        let new = target("redis-8.0.6");
        assert!(new.loads_type(25) && new.loads_opcode(244) && !new.loads_type(26));
        assert!(new.loads_module("vectorset") && !new.loads_module("bf"));
        let fork = target("redict-7.3");
        assert!(fork.loads_type(21) && fork.loads_opcode(244) && !fork.loads_type(25));
        let valkey = target("valkey-9.0");
        assert!(valkey.loads_type(22) && valkey.loads_opcode(243) && !valkey.loads_type(25));
        assert!(!target("redis-8.10").loads_type(22) && target("redis-8.10").loads_type(32));
        let arrays = target("redis-8.8");
        assert!(arrays.loads_type(28) && !arrays.loads_type(29) && arrays.version_for(15) == 14);
    }

    #[test]
    fn a_header_that_is_not_accepted_is_replaced_by_the_newest_that_is() {
        let redis = target("redis-8.0");
        assert_eq!([9, 12, 15, 80].map(|sent| redis.version_for(sent)), [9, 12, 12, 12]);
        let valkey = target("valkey-9.1");
        assert_eq!([9, 11, 12, 15, 80].map(|sent| valkey.version_for(sent)), [9, 11, 80, 80, 80]);
    }
}
