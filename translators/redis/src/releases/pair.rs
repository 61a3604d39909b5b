use segue_core::{Capabilities, Refusal, Release, Verdict};

use super::{
    known::{self, Measured},
    line::StoreVersion,
    since::{Since, common},
};
use crate::{configuration::Configuration, modules::MasterModules, rdb, rules};

/// A sender release and a receiver release. If a name could mean several versions, the highest is assumed for the sender and the
/// lowest for the receiver.
#[derive(Clone, Debug)]
pub struct Pair {
    pub from: StoreVersion,
    pub to: StoreVersion,
    pub to_release: Release,
    pub rdb: rdb::Target,
    /// Whether the sender is newer than any known release, and so may send commands or options that the tables don't list and the
    /// receiver doesn't understand.
    pub sends_unlisted: bool,
}

impl Pair {
    pub fn new(from: &Release, to: &Release) -> Option<Self> {
        let sender = known::sender(from)?;
        let understands_all = understands_unlisted(from, to);
        let receiver = if understands_all { sender } else { known::receiver(to)? };
        let rdb = target(to, receiver, Some(sender.level));
        let sends_unlisted = sender.is_beyond && !understands_all;
        Some(Self { from: sender.level, to: receiver.level, to_release: to.clone(), rdb, sends_unlisted })
    }

    /// Returns the sender's release if it is newer than any known release.
    pub fn newer_sender(&self) -> Option<Release> {
        let release = Release::new(self.from.line.store(), self.from.major, self.from.minor, None);
        known::sender(&release).is_some_and(|sender| sender.is_beyond).then_some(release)
    }

    /// Applies the capabilities reported by the two servers. `is_same` is true if their releases alone would need no translation.
    pub fn with_capabilities(mut self, master: &Capabilities, replica: &Capabilities, is_same: bool) -> Self {
        self.rdb.configuration = Configuration::compare((self.from, master), (self.to, replica), is_same);
        self
    }
}

/// Returns the verdict for a link from a master to a replica, based on the tables of what each release sends and understands.
pub fn verdict(from: &Release, to: &Release) -> Verdict {
    if understands_unlisted(from, to) {
        return Verdict::Same;
    }
    let refuse = || Verdict::Refuse(Refusal::UnsupportedPair { from: from.clone(), to: to.clone() });
    let (Some(sender), Some(pair)) = (known::sender(from), Pair::new(from, to)) else { return refuse() };
    let written = sender.headers.written();
    let understands_listed =
        || pair.rdb.accepts(written) && pair.rdb.loads_all_of(pair.from) && rules::understands_all(&pair);
    if !pair.sends_unlisted && understands_listed() {
        Verdict::Same
    } else if rdb::reads(written) {
        Verdict::Rewrite
    } else {
        refuse()
    }
}

/// Returns whether `reader` can load every snapshot that `writer` produces, even if it doesn't support all of the writer's
/// commands.
pub fn reads_snapshots(writer: &Release, reader: &Release) -> bool {
    let loads = |(sender, pair): (Measured, Pair)| {
        !pair.sends_unlisted && pair.rdb.accepts(sender.headers.written()) && pair.rdb.loads_all_of(pair.from)
    };
    understands_unlisted(writer, reader)
        || known::sender(writer).zip(Pair::new(writer, reader)).is_some_and(loads)
}

/// Returns the conversion target for a snapshot or file from any source release, or `None` if `to` isn't a known release.
pub fn rdb_target(to: &Release) -> Option<rdb::Target> {
    known::find(to).and_then(|_| payload_target(to))
}

/// Returns the conversion target for a DUMP payload from any source release that a server running `to` will restore.
pub fn payload_target(to: &Release) -> Option<rdb::Target> {
    Some(target(to, known::receiver(to)?, None))
}

/// Releases that reply with an error when asked to restore a value of a missing module. Older releases exit instead.
const REFUSES_MODULE_VALUES: Since = common(6, 2);

/// Determines which module values the target server can restore. `sent` and `loaded` are the capabilities of the source and the
/// target. `is_same` is true if their releases alone would need no translation.
pub fn payload_modules(
    source: Option<&Release>,
    target: &rdb::Target,
    [sent, loaded]: &[Capabilities; 2],
    is_same: bool,
) -> MasterModules {
    let passes_unknown = is_same && REFUSES_MODULE_VALUES.has(target.level);
    match source.and_then(known::sender) {
        Some(source) if sent.modules().is_some() => {
            MasterModules::new((source.level, sent), (target.level, loaded), passes_unknown)
        }
        _ => MasterModules::of_receiver(loaded, passes_unknown),
    }
}

fn target(release: &Release, receiver: Measured, from: Option<StoreVersion>) -> rdb::Target {
    rdb::Target::new(release.clone(), receiver.level, receiver.headers, from)
}

/// Returns whether the receiver understands everything that the sender can send, even forms not in the tables. That holds if both
/// run the same release, or if the sender is newer than any known release and the receiver is at least as new.
fn understands_unlisted(from: &Release, to: &Release) -> bool {
    let sender = known::sender(from).filter(|sender| sender.is_beyond);
    let is_newer = |sender: Measured| known::level(to).is_some_and(|to| to.descends_from(sender.level));
    is_one(from, to) || sender.is_some_and(is_newer)
}

/// Returns whether two release names denote the same version, including the patch level where it matters.
fn is_one(from: &Release, to: &Release) -> bool {
    match (known::find(from), known::find(to)) {
        (Some(known), Some(other)) => {
            let same_patch = !known.patches_differ || from.patch().is_some() && from.patch() == to.patch();
            std::ptr::eq(known, other) && same_patch
        }
        (None, None) => from == to,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::RELEASES;

    fn release(name: &str) -> Release {
        name.parse().unwrap()
    }

    fn label(from: &str, to: &str) -> &'static str {
        verdict(&release(from), &release(to)).label()
    }

    #[test]
    fn older_to_newer_is_the_same_and_newer_to_older_is_rewritten() {
        for to in
            ["redis-5.0", "redis-6.0", "redis-6.2", "redis-7.0", "redis-7.2", "redis-7.4", "redis-8.0.2"]
        {
            assert_eq!(label("redis-8.0.6", to), "rewrite", "{to}");
            assert_eq!(label(to, "redis-8.0.6"), "same", "{to}");
        }
        assert_eq!(label("redis-8.0.4", "redis-8.0.4"), "same");
    }

    #[test]
    fn every_release_links_unchanged_with_itself_and_newer_ones_of_its_store() {
        for from in RELEASES.iter().filter(|release| !known::find(release).unwrap().patches_differ) {
            for to in &*RELEASES {
                let (Some(old), Some(new)) = (known::level(from), known::level(to)) else { unreachable!() };
                // For a release that was not measured, it is unknown which neighbour it resembles.
                let measured = known::sender(from).unwrap().level == old;
                if old == new || (measured && old.line == new.line && new.descends_from(old)) {
                    assert_eq!(verdict(from, to), Verdict::Same, "{from} to {to}");
                }
            }
        }
    }

    #[test]
    fn a_name_without_a_patch_means_the_most_conservative_version() {
        assert_eq!(label("redis-8.0", "redis-8.0"), "rewrite");
        assert_eq!(label("redis-8.0.2", "redis-8.0"), "same");
        assert_eq!(label("redis-8.0", "redis-8.0.6"), "same");
        assert_eq!(label("redis-8.0", "redis-8.0.2"), "rewrite");
    }

    #[test]
    fn forks_understand_redis_up_to_the_fork() {
        for to in ["redict-7.3", "valkey-7.2", "valkey-8.0", "valkey-8.1", "valkey-9.0", "valkey-9.1"] {
            for from in ["redis-5.0", "redis-6.0", "redis-6.2", "redis-7.0", "redis-7.2"] {
                assert_eq!(label(from, to), "same", "{from} to {to}");
            }
            assert_eq!(label("redis-8.0", to), "rewrite", "{to}");
        }
    }

    #[test]
    fn equal_headers_do_not_mean_equal_content() {
        assert_eq!(label("redis-7.4", "redict-7.3"), "rewrite", "field TTLs");
        assert_eq!(label("redict-7.3", "redis-7.4"), "rewrite", "`redict` in function libraries");
        assert_eq!(label("redis-8.0", "redis-7.4"), "rewrite", "vector sets");
        assert_eq!(label("redis-8.2", "redis-8.0.6"), "rewrite", "XDELEX");
        assert_eq!(label("valkey-8.0", "redis-7.2"), "rewrite", "CLUSTER SETSLOT");
    }

    #[test]
    fn every_pair_with_7_2_and_7_4_has_a_verdict() {
        for to in ["redis-5.0", "redis-6.0", "redis-6.2", "redis-7.0"] {
            assert_eq!((label("redis-7.2", to), label("redis-7.4", to)), ("rewrite", "rewrite"), "{to}");
            assert_eq!((label(to, "redis-7.2"), label(to, "redis-7.4")), ("same", "same"), "{to}");
        }
        for to in ["redis-8.0", "redis-8.2", "redis-8.6", "redis-8.10"] {
            assert_eq!((label("redis-7.2", to), label("redis-7.4", to)), ("same", "same"), "{to}");
            assert_eq!((label(to, "redis-7.2"), label(to, "redis-7.4")), ("rewrite", "rewrite"), "{to}");
        }
        for to in ["redict-7.3", "valkey-8.0", "valkey-8.1", "valkey-9.0", "valkey-9.1"] {
            assert_eq!((label("redis-7.2", to), label("redis-7.4", to)), ("same", "rewrite"), "{to}");
        }
        for from in ["valkey-9.0", "valkey-9.1"] {
            assert_eq!(
                (label(from, "redis-7.2"), label(from, "redis-7.4")),
                ("rewrite", "rewrite"),
                "{from}"
            );
        }
    }

    #[test]
    fn an_unknown_release_counts_as_its_neighbours() {
        let newest = RELEASES.iter().rfind(|release| release.store() == "redis").unwrap().to_string();
        // Newer than the tables: unchanged bytes only for a release that is at least as new.
        assert_eq!(label("redis-99.1", "redis-99.1"), "same");
        assert_eq!(label("redis-99.1", "redis-99.2"), "same");
        assert_eq!(label("redis-99.2", "redis-99.1"), "rewrite");
        assert_eq!(label("redis-99.1", &newest), "rewrite");
        assert_eq!(label("redis-99.1", "redis-6.2"), "rewrite");
        assert_eq!(label("redis-99.1", "valkey-99.1"), "rewrite");
        assert_eq!(label(&newest, "redis-99.1"), "same");
        assert_eq!(label("valkey-8.0", "redis-99.1"), "rewrite");
        // Between two known ones.
        assert_eq!((label("redis-7.1", "redis-7.2"), label("redis-7.0", "redis-7.1")), ("same", "same"));
        assert_eq!(
            (label("redis-7.1", "redis-7.0"), label("redis-7.2", "redis-7.1")),
            ("rewrite", "rewrite")
        );
        // Older than all of them.
        assert_eq!((label("redis-4.0", "redis-6.2"), label("redis-6.2", "redis-4.0")), ("same", "refuse"));
        assert_eq!((label("redis-6.2", "other-6.2"), label("other-6.2", "other-6.2")), ("refuse", "same"));
    }

    #[test]
    fn vector_sets_are_sent_only_to_releases_that_load_them() {
        let modules = |from: &str, to: &str| Pair::new(&release(from), &release(to)).unwrap().rdb.modules;
        assert_eq!(modules("redis-8.0.2", "redis-8.0.6"), ["vectorset"]);
        assert!(modules("redis-8.0.6", "redis-8.0.2").is_empty());
        assert_eq!(rdb_target(&release("redis-8.0.6")).unwrap().modules, ["vectorset"]);
        assert!(rdb_target(&release("redis-8.0")).unwrap().modules.is_empty());
        assert!(modules("redis-8.0.2", "redis-7.4").is_empty());
        assert!(modules("redis-8.0.2", "valkey-9.1").is_empty());
    }
}
