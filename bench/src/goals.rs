//! Defines the benchmark's metrics, the subjects that they are measured on, and their goals.

use std::fmt;

use crate::{declared::Change, proxy::Rival};

/// One measurement of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Sample(pub Metric, pub f64);

/// The measured metrics, in the order of the rows in the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    BulkGbPerS,
    BulkCpuSPerGb,
    PingP50Us,
    PingP99Us,
    GetP1PerS,
    GetP64PerS,
    SetUpPerS,
    BusyPerS,
    BusyLinkBytes,
    IdleLinkBytes,
    RdbGbPerS,
    SyncS(SnapshotLoad, SyncTime),
    StreamPerS,
    MemoryMib(Moment),
    /// Frames translated per second, for the given kind of translation and frame size.
    FramesPerS(Change, usize),
}

/// How a replica loads the snapshot of a full sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotLoad {
    /// Through a file, which is the servers' default.
    FromDisk,
    Diskless,
}

/// Selects either the wall-clock duration of a full sync, or the CPU time that one process spends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncTime {
    Elapsed,
    MastersChild,
    Master,
    Sidecar,
    Replica,
}

/// The points at which the memory usage of a sidecar with translated links is sampled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Moment {
    Unlinked,
    FullSync,
    LargeCommand,
    Afterwards,
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::BulkGbPerS => "bulk, GB/s",
            Self::BulkCpuSPerGb => "bulk, CPU s/GB",
            Self::PingP50Us => "ping 64 B p50, us",
            Self::PingP99Us => "ping 64 B p99, us",
            Self::GetP1PerS => "GET P1, 1/s",
            Self::GetP64PerS => "GET P64, 1/s",
            Self::SetUpPerS => "connections set up, 1/s",
            Self::BusyPerS => "GET P1 of 1000 clients, 1/s",
            Self::BusyLinkBytes => "busy connection, bytes",
            Self::IdleLinkBytes => "idle connection, bytes",
            Self::RdbGbPerS => "RDB translated on one core, GB/s",
            Self::SyncS(load, time) => {
                let kind = match load {
                    SnapshotLoad::FromDisk => "default settings",
                    SnapshotLoad::Diskless => "diskless load",
                };
                let process = match time {
                    SyncTime::Elapsed => return f.pad(&format!("full sync, {kind}, s")),
                    SyncTime::MastersChild => "child",
                    SyncTime::Master => "master",
                    SyncTime::Sidecar => "sidecar",
                    SyncTime::Replica => "replica",
                };
                return f.pad(&format!("{kind}, CPU s of the {process}"));
            }
            Self::StreamPerS => "translated commands P64, 1/s",
            Self::MemoryMib(Moment::Unlinked) => "memory without links, MiB",
            Self::MemoryMib(Moment::FullSync) => "peak in a full sync, MiB",
            Self::MemoryMib(Moment::LargeCommand) => "peak for a large command, MiB",
            Self::MemoryMib(Moment::Afterwards) => "memory afterwards, MiB",
            Self::FramesPerS(change, bytes) => {
                return f.pad(&format!("frames {}, {bytes} B, 1/s", change.label()));
            }
        })
    }
}

impl Metric {
    pub fn goals(self) -> Vec<Goal> {
        use Bound::{Least, Most};
        let of_proxy = |against, bound, limit| {
            vec![Goal { subject: Subject::Rival(Rival::Segue), against, bound, limit }]
        };
        let of_pair =
            |subject, other, bound, limit| Goal { subject, against: Against::Subject(other), bound, limit };
        let bare = Against::Subject(Subject::Rival(Rival::Bare));
        let carrying = Subject::Rival(Rival::Carrying);
        match self {
            Self::BulkGbPerS => of_proxy(Against::BestProxy, Least, 1.1),
            Self::SetUpPerS => {
                [of_proxy(Against::BestProxy, Least, 1.0), of_proxy(bare, Least, 0.97)].concat()
            }
            Self::BusyLinkBytes => of_proxy(Against::BestProxy, Most, 1.25),
            Self::GetP1PerS | Self::GetP64PerS => {
                let against = |rival, limit| of_pair(carrying, Subject::Rival(rival), Least, limit);
                [
                    of_proxy(Against::BestProxy, Least, 1.1),
                    of_proxy(bare, Least, 0.97),
                    vec![against(Rival::Segue, 0.9), against(Rival::EnvoyRedis, 1.0)],
                ]
                .concat()
            }
            Self::BulkCpuSPerGb => of_proxy(Against::BestProxy, Most, 0.65),
            Self::PingP50Us | Self::PingP99Us => {
                of_proxy(Against::Subject(Subject::Rival(Rival::Nginx)), Most, 1.0)
            }
            Self::IdleLinkBytes => {
                let carried =
                    Goal { subject: carrying, against: Against::Nothing, bound: Most, limit: 8192.0 };
                [of_proxy(Against::Nothing, Most, 4096.0), vec![carried]].concat()
            }
            Self::RdbGbPerS => vec![of_pair(Subject::Translated, Subject::Walk, Least, 0.85)],
            Self::SyncS(_, SyncTime::Elapsed) => vec![
                of_pair(Subject::Translated, Subject::Untranslated, Most, 1.1),
                of_pair(Subject::Pinned, Subject::Untranslated, Most, 1.1),
                of_pair(Subject::PinnedDual, Subject::DualChannel, Most, 1.1),
                of_pair(Subject::TranslatedDual, Subject::DualChannel, Most, 1.1),
            ],
            Self::FramesPerS(..) => vec![of_pair(Subject::Declared, Subject::ByHand, Least, 0.8)],
            Self::BusyPerS | Self::SyncS(..) | Self::StreamPerS | Self::MemoryMib(_) => Vec::new(),
        }
    }
}

/// The program, or kind of link, that a sample belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Rival(Rival),
    /// An untranslated link through Segue that uses dual-channel replication, with the snapshot on a second connection.
    DualChannel,
    /// An untranslated link through Segue that uses a single connection.
    Untranslated,
    Translated,
    /// A translated link that uses dual-channel replication.
    TranslatedDual,
    /// A link between two upgraded servers, which the upgrade has pinned to the old release.
    Pinned,
    PinnedDual,
    /// The baseline snapshot reader, which decodes every value.
    Walk,
    /// A sidecar with the given number of translated links.
    Replicas(usize),
    /// A translator generated from a description.
    Declared,
    /// A hand-written translator.
    ByHand,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rival(rival) => rival.label(),
            Self::DualChannel => "dual-channel",
            Self::Untranslated => "untranslated",
            Self::Translated => "translated",
            Self::TranslatedDual => "translated dual-channel",
            Self::Pinned => "pinned",
            Self::PinnedDual => "pinned dual-channel",
            Self::Walk => "walk",
            Self::Replicas(count) => return write!(f, "replicas={count}"),
            Self::Declared => "declared",
            Self::ByHand => "by hand",
        })
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Goal {
    pub subject: Subject,
    pub against: Against,
    pub bound: Bound,
    pub limit: f64,
}

#[derive(Clone, Copy, Debug)]
pub enum Against {
    /// The limit applies to the measured value itself, rather than to a ratio.
    Nothing,
    Subject(Subject),
    /// The limit applies to the ratio against whichever other proxy performs best.
    BestProxy,
}

#[derive(Clone, Copy, Debug)]
pub enum Bound {
    Least,
    Most,
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.bound {
            Bound::Least => "at least",
            Bound::Most => "at most",
        };
        write!(f, "{sign} {}", self.limit)
    }
}
