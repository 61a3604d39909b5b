//! Bugs of the servers that Segue has to work around.

use segue_core::Release;

use super::{Since, known, since};

/// Releases that check the default user's rights when they replay a transaction from an append-only file.
const CHECKS_REPLAY: Since = since::common(7, 0);
/// Releases with the fix for that (redis#14541, valkey#3983). It was measured in Redis 8.6.2 and Valkey 9.1.2.
const TRUSTS_REPLAY: Since = since::redis(8, 6).valkey(9, 1);

/// Returns whether a release, when it loads an append-only file, drops each command of a transaction that its default user may not run.
#[must_use]
pub fn replays_as_default_user(release: &Release) -> bool {
    known::level(release).is_some_and(|level| CHECKS_REPLAY.has(level) && !TRUSTS_REPLAY.has(level))
}
