//! The causes that `segue upgrade explain` lists, and a fallback that derives a cause code from a plain-text reason.

use segue_api::{cause_code::CauseCode, code::Code, facts::FullStatus};
use segue_ops::escape_control;
use serde::Serialize;

/// Maps phrases in a free-text reason to cause codes, for sidecars up to format level 8, which don't store codes. The first match
/// wins. This table is frozen: add new causes as variants of [`segue_store::cause::Cause`] instead.
const RELEASED_PHRASES: [(Code, &str); 45] = [
    // Also contains what the hook said.
    (Code::ClientsMisled, "clients may not find the new master"),
    (Code::ConfigCheck, " would not start on "),
    (Code::HookMissing, "hook can't run"),
    (Code::HookMissing, "cannot run "),
    (Code::HookFailed, " ended with "),
    (Code::HookTimeout, " did not end within "),
    (Code::SecondMaster, "as a second master"),
    (Code::WrongRelease, "see the install and start hooks"),
    (Code::WrongRelease, "but the upgrade is from"),
    (Code::WrongRole, "when the upgrade began"),
    (Code::StoreRuns, "and the store still answers"),
    (Code::StoreRuns, "disable what starts it besides the hooks"),
    (Code::FixedRelease, "would hide the new release"),
    (Code::MissingPeer, "names no [[peer]]"),
    (Code::MissingUpgrade, "has no [upgrade]"),
    (Code::DialSilent, " could not follow "),
    (Code::ForeignOrders, "keeps telling it whom to follow"),
    (Code::ManagerRights, "and the sidecar can't hear them"),
    (Code::ManagerRights, "would lead clients to the old master when its role moves"),
    (Code::ManagerRights, "has to be asked for a failover when the master's role moves"),
    (Code::ManagerAddress, "would make it a replica of itself"),
    (Code::ManagerBehind, "still lead clients to this store"),
    (Code::ShardsUnknown, "its shards were not known when the upgrade began"),
    (Code::MasterStays, "the master's role can't move from"),
    (Code::MasterStays, "because the switchover failed"),
    (Code::MasterStays, "is still master, and is not stopped"),
    (Code::GateLosses, "items were left out"),
    (Code::GateRefused, " was refused ("),
    (Code::GateLag, "bytes behind its master"),
    (Code::GateLoading, "is loading its data"),
    (Code::GateUnlinked, "is not linked with its master"),
    (Code::GateKeys, "keys differ from the master's"),
    (Code::GateRights, "users have fewer rights than before"),
    (Code::GateManager, " is not heard, which sends a message"),
    (Code::GateManager, " has stopped sending hello messages"),
    (Code::GateMesh, "voters of the mesh answer"),
    (Code::GateMesh, "the mesh has no leader"),
    (Code::GateReplica, "can take over from"),
    (Code::GateReplica, "can't be stopped while"),
    (Code::GateMaster, "no single master"),
    (Code::GateMaster, "have agreed on another one"),
    (Code::GateNode, " is not in sync"),
    (Code::DiskFull, "bytes are free at"),
    (Code::StoreSilent, "the store does not answer"),
    (Code::GateNode, " does not answer"),
];

/// A problem that is blocking an upgrade, along with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cause {
    /// A stable identifier: the label of a [`CauseCode`], the `cause` of a pause, or the `reason` of a refused link.
    pub code: String,
    /// The node that has the problem, unless it concerns the whole cluster.
    pub node: Option<String>,
    /// A description of the problem.
    pub problem: String,
    /// What the operator should do about it.
    pub remedy: String,
}

impl Cause {
    pub fn new(code: &str, problem: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { code: escape_control(code), node: None, problem: problem.into(), remedy: remedy.into() }
    }

    pub fn on(self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self }
    }
}

/// Returns the cause code for a paused or failed transaction, deriving it from `reason` if none was stored.
pub fn of_halt(status: &FullStatus, reason: &str) -> Option<CauseCode> {
    match (&status.facts, &status.transaction.as_ref()?.codes) {
        (Some(facts), _) => facts.halt.clone(),
        (None, Some(codes)) => codes.halt.map(CauseCode::from),
        (None, None) => of_released(reason).map(CauseCode::from),
    }
}

/// Returns the cause code for a waiting or blocked node, deriving it from `reason` if none was stored.
pub fn of_node(status: &FullStatus, node: &str, reason: &str) -> Option<CauseCode> {
    match (&status.facts, &status.transaction.as_ref()?.codes) {
        (Some(facts), _) => facts.nodes.get(node).cloned(),
        (None, Some(codes)) => codes.nodes.get(node).copied().map(CauseCode::from),
        (None, None) => of_released(reason).map(CauseCode::from),
    }
}

fn of_released(reason: &str) -> Option<Code> {
    RELEASED_PHRASES.iter().find(|(_, phrase)| reason.contains(phrase)).map(|(code, _)| *code)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In a mesh below format level 9, even current sidecars send only the reason text, so the phrase table must yield the same
    /// codes.
    #[test]
    fn a_mixed_mesh_derives_the_same_codes() {
        use segue_store::{cause::Cause::*, driver::DriverError};
        let (node, text) = (|| segue_core::PeerName::from("n2"), || "x".to_owned());
        let release = || "redis-8.0".parse().unwrap();
        let setting = UnknownSetting { name: text(), file: text().into(), line: 1 };
        for cause in [
            HookUnusable { key: "stop", why: text() },
            ClientsMisled { master: node(), why: text() },
            WouldNotStart { release: release(), node: node(), why: Box::new(setting) },
            FixedRelease(release()),
            MissingPeer { node: node(), peer: node() },
            MissingUpgrade(node()),
            DialSilent { node: node(), peer: node(), dial: "db1:7401".parse().unwrap(), error: text() },
            DiskFull { directory: text(), free: 1, min: 2 },
            NotOldRelease { found: text(), from: release() },
            NotInstalledRelease { found: text(), expected: release() },
            RoleChanged { is_master: true },
            StillMaster(node()),
            SecondMaster { master: node() },
            UnagreedMaster,
            NoSingleMaster { shard: Some(1) },
            ManagerBehind { manager: text() },
            StillRuns,
            RunsAgain(node()),
            StoreSilent(DriverError::NotYet(text())),
            Loading,
            Unlinked { is_starting: true },
            Lag { behind: 2, max: 1 },
            KeysDiffer { keys: vec![text()], is_upgraded: true },
            RightsLost(vec![text()]),
            NodeSilent(node()),
            NodeBehind(node()),
            NoLeader,
            NoQuorum { reachable: 1, voters: 3 },
            Losses { by_node: vec![(node(), 1)], total: 1, max: 0 },
            LinkRefused { peer: None, reason: text(), detail: text() },
        ] {
            assert_eq!(of_released(&cause.to_string()), cause.code(), "{cause}");
        }
    }

    #[test]
    fn stored_codes_take_precedence_over_phrases() {
        let mut status = crate::cli::upgrade::tests::upgrading();
        let reason = "my-hook: n3 does not answer";
        assert_eq!(of_node(&status, "n2", reason), Some(Code::GateNode.into()));
        status.transaction.as_mut().unwrap().codes =
            Some(segue_api::code::Codes { halt: None, nodes: [("n2".into(), Code::HookFailed)].into() });
        assert_eq!(of_node(&status, "n2", reason), Some(Code::HookFailed.into()));
        assert_eq!(of_halt(&status, reason), None);
    }

    #[test]
    fn the_most_exact_code_counts() {
        for (reason, code) in [
            (
                "gate-before of n2 took too long: the server is 7000 bytes behind its master",
                Some(Code::GateLag),
            ),
            (
                "install of n2 failed: sh ended with exit status: 7: n3 does not answer",
                Some(Code::HookFailed),
            ),
            ("n3 does not answer", Some(Code::GateNode)),
            (
                "stop of n1 took too long: clients may not find the new master n2: the hook master_moved failed: sh ended \
                 with exit status: 1",
                Some(Code::ClientsMisled),
            ),
            ("the store does not answer: timed out", Some(Code::StoreSilent)),
            ("something new", None),
        ] {
            assert_eq!(of_released(reason), code, "{reason}");
        }
    }
}
