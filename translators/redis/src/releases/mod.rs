//! The releases that this translator supports, and the verdict for each pair.
//!
//! The tables were measured on real servers; `docs/rules.md` lists what is translated.
//!
//! | module | contents |
//! |---|---|
//! | `releases` | release names, as servers report them and operators write them |
//! | `line` | the servers and their versions |
//! | [`since`] | the first release of each server with a feature |
//! | `known` | the table of known releases |
//! | [`settings`] | config options that only some releases support |
//! | `client_commands` | commands of applications that only some releases have |
//! | `faults` | bugs that only some releases have |
//! | `pair` | pairs of releases, and their verdict |
//!
//! # Adding a release
//!
//! A release inherits every feature of the older releases of its product, so only its additions need entries. Without a server to
//! test, work from `rdb.c`, `replication.c` and `commands/*.json` in its source.
//!
//! 1. Add the server to `CATALOGUE` in `tests/lab/stores/catalogue.rs`.
//! 2. Add it to `KNOWN` in `known.rs` with its RDB headers, or `None` if they are unknown. A new RDB version also goes into
//!    `rdb/versions.rs`. Set `patches_differ` if a patch changed the wire format.
//! 3. Compare `rdbSaveObject`, `rdbSaveRio` and `rdbSaveModulesAux` with `rdb/items.rs`, and describe new items in `rdb/summary.rs`.
//! 4. Add [rules](crate::rules) for the gaps that the test `every_documented_form_is_known_to_the_rules` lists. Commands marked
//!    `CMD_INTERNAL` are not in `COMMAND DOCS`, so search the source for them.
//! 5. Compare `replconfCommand` and `syncWithMaster` with `handshake.rs`, the Lua API with `functions.rs`, and `cluster_legacy.h` with
//!    `bus/message.rs`. The test `the_table_of_options_agrees_with_the_stores` lists what `settings.rs` lacks, and
//!    `assessment::commands` what `client_commands.rs` lacks.
//! 6. Add each new form to `tests/lab/forms`, and a small snapshot to this crate's `tests/golden`.
//! 7. Run `cargo verify translate --all` with `SEGUE_ONLY` set to the release, and regenerate the reference.
//!
//! # Adding a fork
//!
//! A fork that writes the formats of a known release needs no code. Segue takes its `redis_version` for that release, and the key
//! `release` of a `[[peer]]` corrects a wrong claim.
//!
//! A fork with formats or commands of its own needs a line of versions. [`StoreKind`] is public and exhaustive, so it can't get a
//! variant. Add the line beside it:
//!
//! 1. Keep `StoreKind`, [`StoreVersion`] and the public functions that return them in `legacy.rs`, where they treat the new fork as an
//!    unknown product. Give the rest of the crate `#[non_exhaustive]` successors with the new variant.
//! 2. Add the fork to [`Since`], to `functions.rs`, and to each later feature that it adopted. A fork of a Redis other than `FORKED`
//!    needs its own fork point.
//! 3. Add it to `info.rs` and `node/builds.rs` of the Redis family, and to `Family` in the lab.
//! 4. Review each place that tests for Valkey or Redis by name: the handshake, the bus, modules, `slots_stay`,
//!    `can_pause_writes_only` and `binds_before_protecting`.
//! 5. Add each of its releases as above. `cargo api check` confirms that released callers still compile.

#[doc(hidden)]
pub mod client_commands;
mod faults;
mod known;
mod line;
mod pair;
pub mod settings;
pub mod since;

use segue_core::Release;

#[doc(hidden)]
pub use faults::replays_as_default_user;
pub use known::{RELEASES, level, read_as, stand_in};
pub use line::{StoreKind, StoreVersion};
pub use pair::{Pair, payload_modules, payload_target, rdb_target, reads_snapshots, verdict};
pub use since::Since;

#[doc(hidden)]
pub use crate::legacy::releases::*;

/// Maps a running server's version string (`8.0.6`) to a release.
pub fn recognize(store: &str, version: &str) -> Option<Release> {
    let mut numbers = version.split('.').map(str::parse::<u16>);
    let (Some(Ok(major)), Some(Ok(minor))) = (numbers.next(), numbers.next()) else {
        return None;
    };
    let patch = numbers.next().and_then(Result::ok);
    let release = Release::new(store, major, minor, None);
    match known::find(&release) {
        Some(known) if known.patches_differ => Some(Release::new(store, major, minor, patch)),
        _ => Some(release),
    }
}

/// Returns whether this release is in the table of known releases.
pub fn is_known(release: &Release) -> bool {
    known::find(release).is_some()
}

/// Returns the older of two releases, meaning the one that the other descends from. Returns `None` if either server is unknown or
/// they are on different forks.
pub fn older<'a>(a: &'a Release, b: &'a Release) -> Option<&'a Release> {
    let level_a = known::level(a)?;
    let level_b = known::level(b)?;
    if level_b.descends_from(level_a) { Some(a) } else { level_a.descends_from(level_b).then_some(b) }
}

#[cfg(test)]
mod tests {
    use segue_core::Verdict;

    use super::*;

    fn release(name: &str) -> Release {
        name.parse().unwrap()
    }

    #[test]
    fn a_patch_is_part_of_the_name_only_where_patches_differ() {
        assert_eq!(recognize("redis", "6.0.16"), Some(release("redis-6.0")));
        assert_eq!(recognize("redis", "6.2.14"), Some(release("redis-6.2.14")));
        assert_eq!(recognize("redis", "8.0.6"), Some(release("redis-8.0.6")));
        assert_eq!(recognize("valkey", "9.1.2"), Some(release("valkey-9.1")));
        assert_eq!(recognize("valkey", "8.0.1"), Some(release("valkey-8.0")));
        assert_eq!(recognize("redict", "7.3.6"), Some(release("redict-7.3")));
        assert_eq!(recognize("redis", "unstable"), None);
    }

    #[test]
    fn the_older_of_two_releases_is_the_one_from_which_the_other_descends() {
        let older = |a: &str, b: &str| older(&release(a), &release(b)).map(ToString::to_string);
        assert_eq!(older("redis-6.0", "redis-8.0").as_deref(), Some("redis-6.0"));
        assert_eq!(older("valkey-9.1", "redis-6.0").as_deref(), Some("redis-6.0"));
        assert_eq!(older("valkey-9.1", "valkey-8.0").as_deref(), Some("valkey-8.0"));
        assert_eq!(older("valkey-9.1", "redis-8.0"), None);
        assert_eq!(older("redis-6.0", "other-1.0"), None);
    }

    #[test]
    fn both_releases_read_the_form_of_the_older_one() {
        for a in &*RELEASES {
            for b in &*RELEASES {
                let Some(older) = older(a, b) else { continue };
                // A name without a patch can mean another version as a sender than as a receiver.
                for reader in [a, b].into_iter().filter(|reader| *reader != older) {
                    assert_eq!(verdict(older, reader), Verdict::Same, "{a} and {b}");
                }
            }
        }
    }
}
