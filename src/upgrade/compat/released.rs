//! The names by which the released Rust API refers to levels. Segue itself doesn't use them.

use super::Feature;
pub use super::{
    own_version, split_version,
    wire::{TOO_OLD_FOR_OPTIONS, TOO_OLD_FOR_TERMS},
};

/// The level assumed for a state that doesn't specify one.
pub const FIRST: u32 = super::FIRST;
/// The highest format level that this sidecar supports.
pub const NEWEST: u32 = super::NEWEST;

pub const OBSERVE: u32 = Feature::TopologyChanges.level();
pub const ROLLBACK_ONLY: u32 = Feature::RollbackOnlyLosses.level();
pub const RAN: u32 = Feature::PatchRelease.level();
pub const SHARDS: u32 = Feature::Shards.level();
pub const PAUSES: u32 = Feature::Pauses.level();
pub const SAVED: u32 = Feature::SnapshotPlace.level();
pub const SNAPSHOTS: u32 = Feature::SnapshotPerShard.level();
pub const MANAGERS: u32 = Feature::ManagerHosts.level();
pub const TERMS: u32 = Feature::TemporaryTranslations.level();
pub const MASTER_RESTARTS: u32 = Feature::MasterRestarts.level();
pub const KEPT_COMMANDS: u32 = Feature::KeptCommands.level();
pub const ETCD_LOG: u32 = Feature::EtcdLog.level();
pub const LEVEL_OFFSETS: u32 = Feature::OmittedOffsets.level();
pub const CODES: u32 = Feature::Codes.level();
pub const FENCING: u32 = Feature::Fencing.level();
pub const OPTIONS: u32 = Feature::Options.level();
pub const REQUIRED: u32 = Feature::RequiredLevel.level();
