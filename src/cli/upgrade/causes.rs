//! Causes for which an upgrade does not go on, each with a short code that never changes.
//!
//! `docs/troubleshooting.md` lists the codes. The reasons that nodes give are texts, which sidecars of all releases write, so
//! their codes follow from the words in them.

use segue_api::upgrade::NodeProblem;
use serde::Serialize;

pub(super) const MESH_OUT: &str = "mesh-out";
pub(super) const MESH_MAJORITY: &str = "mesh-majority";
pub(super) const SIDECAR_SILENT: &str = "sidecar-silent";
pub(super) const STORE_SILENT: &str = "store-silent";
pub(super) const STORE_LOOP: &str = "store-loop";
pub(super) const STEP_RUNNING: &str = "step-running";
pub(super) const STEP_WAITING: &str = "step-waiting";
pub(super) const STEP_FAILED: &str = "step-failed";
pub(super) const DECISION: &str = "decision";

/// Codes with a part of each reason that they stand for. The first part that a reason contains counts.
const REASONS: [(&str, &str); 44] = [
    // Also contains what the hook said.
    (NodeProblem::CLIENTS_MISLED, "clients may not find the new master"),
    ("config-check", " would not start on "),
    ("hook-missing", "hook can't run"),
    ("hook-missing", "cannot run "),
    ("hook-failed", " ended with "),
    ("hook-timeout", " did not end within "),
    ("second-master", "as a second master"),
    ("wrong-release", "see the install and start hooks"),
    ("wrong-release", "but the upgrade is from"),
    ("wrong-role", "when the upgrade began"),
    ("store-runs", "and the store still answers"),
    ("store-runs", "disable what starts it besides the hooks"),
    ("fixed-release", "would hide the new release"),
    ("missing-peer", "names no [[peer]]"),
    ("missing-upgrade", "has no [upgrade]"),
    ("dial-silent", " could not follow "),
    ("foreign-orders", "keeps telling it whom to follow"),
    ("sentinel-rights", "and the sidecar can't hear them"),
    ("sentinel-rights", "would lead clients to the old master when its role moves"),
    ("sentinel-rights", "has to be asked for a failover when the master's role moves"),
    ("sentinel-address", "would make it a replica of itself"),
    ("sentinel-behind", "still lead clients to this store"),
    ("shards-unknown", "its shards were not known when the upgrade began"),
    ("master-stays", "the master's role can't move from"),
    ("master-stays", "because the switchover failed"),
    ("master-stays", "is still master, and is not stopped"),
    ("gate-losses", "items were left out"),
    ("gate-refused", " was refused ("),
    ("gate-lag", "bytes behind its master"),
    ("gate-loading", "is loading its data"),
    ("gate-unlinked", "is not linked with its master"),
    ("gate-keys", "keys differ from the master's"),
    ("gate-rights", "users have fewer rights than before"),
    ("gate-sentinel", " is not heard, which sends a message"),
    ("gate-mesh", "voters of the mesh answer"),
    ("gate-mesh", "the mesh has no leader"),
    ("gate-secondary", "can take over from"),
    ("gate-secondary", "can't be stopped while"),
    ("gate-master", "no single master"),
    ("gate-master", "have agreed on another one"),
    ("gate-node", " is not in sync"),
    ("disk-full", "bytes are free at"),
    ("store-silent", "the store does not answer"),
    ("gate-node", " does not answer"),
];

/// Something that an upgrade waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Cause {
    /// Stable: a code of this file, the `cause` of a pause, or the `reason` of a refused link.
    pub code: String,
    pub problem: String,
    pub remedy: String,
}

impl Cause {
    pub fn new(code: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { code: code.to_owned(), problem: problem.into(), remedy: remedy.into() }
    }
}

/// Returns the code of a reason that a node gives, if it has one.
pub(super) fn code_of(reason: &str) -> Option<&'static str> {
    REASONS.iter().find(|(_, part)| reason.contains(part)).map(|(code, _)| *code)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::*;

    const OTHERS: [&str; 11] = [
        NodeProblem::MISSING_DIAL,
        NodeProblem::NO_MASTER,
        MESH_OUT,
        MESH_MAJORITY,
        SIDECAR_SILENT,
        STORE_SILENT,
        STORE_LOOP,
        STEP_RUNNING,
        STEP_WAITING,
        STEP_FAILED,
        DECISION,
    ];

    /// Returns the codes in the first column of the tables that have such a column.
    fn documented() -> BTreeSet<&'static str> {
        let page = include_str!("../../../docs/troubleshooting.md");
        let tables = page.split("\n| code | ").skip(1);
        let rows = tables.flat_map(|table| table.lines().skip(2).take_while(|line| line.starts_with('|')));
        let cells = rows.filter_map(|row| row.strip_prefix("| ")?.split(" | ").next());
        cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
    }

    #[test]
    fn the_page_explains_exactly_the_codes_that_exist() {
        let codes: BTreeSet<_> = REASONS.iter().map(|(code, _)| *code).chain(OTHERS).collect();
        assert_eq!(documented(), codes);
    }

    fn sources(folder: &Path, text: &mut String) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, text);
            } else {
                *text += &fs::read_to_string(path).unwrap();
            }
        }
    }

    /// A reason whose words were changed would lose its code.
    #[test]
    fn every_reason_is_still_given_in_these_words() {
        let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let mut text = fs::read_to_string(src.join("process.rs")).unwrap();
        for folder in ["agent", "stores", "upgrade"] {
            sources(&src.join(folder), &mut text);
        }
        // A backslash at the end of a line joins it with the next one.
        let mut parts = text.split("\\\n");
        let first = parts.next().unwrap().to_owned();
        let text = parts.fold(first, |text, part| text + part.trim_start());
        for (code, part) in REASONS {
            assert!(text.contains(part), "no reason has the words of {code}: {part}");
        }
    }

    #[test]
    fn the_most_exact_code_counts() {
        for (reason, code) in [
            ("gate-before of n2 took too long: the store is 7000 bytes behind its master", Some("gate-lag")),
            ("install of n2 failed: sh ended with exit status: 7: n3 does not answer", Some("hook-failed")),
            ("n3 does not answer", Some("gate-node")),
            (
                "stop of n1 took too long: clients may not find the new master n2: the hook master_moved failed: sh ended \
                 with exit status: 1",
                Some("clients-misled"),
            ),
            ("the store does not answer: timed out", Some(STORE_SILENT)),
            ("something new", None),
        ] {
            assert_eq!(code_of(reason), code, "{reason}");
        }
    }
}
