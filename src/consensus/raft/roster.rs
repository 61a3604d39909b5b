//! The mesh's members, voters and timeouts, as derived from the config.

use std::{collections::BTreeSet, time::Duration};

use segue_config::Mesh;

use super::types::{Id, IdTooLong};

/// Maximum number of voters. Five voters tolerate two failures, and more would slow down every commit. The remaining members
/// receive the log as non-voting learners.
pub const VOTERS_MAX: usize = 5;

/// The mesh's members and voters according to the config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub node: Id,
    pub members: BTreeSet<Id>,
    /// Up to [`VOTERS_MAX`] voting members. Witnesses are chosen first, since they exist only to vote, then other members in ID
    /// order.
    pub voters: BTreeSet<Id>,
}

impl Roster {
    pub fn new(node: Id, mesh: &Mesh) -> Result<Self, IdTooLong> {
        let mut by_rank = BTreeSet::new();
        for member in &mesh.members {
            by_rank.insert((!member.witness, Id::new(&member.id)?));
        }
        let members = by_rank.iter().map(|(_, id)| *id).collect();
        let voters = by_rank.iter().take(VOTERS_MAX).map(|(_, id)| *id).collect();
        Ok(Self { node, members, voters })
    }

    pub fn others(&self) -> impl Iterator<Item = Id> {
        self.members.iter().copied().filter(|id| *id != self.node)
    }
}

/// Raft timeouts and intervals, mostly derived from `election_timeout_ms`.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Minimum election timeout. A member that receives no heartbeat from a leader starts an election after a random delay
    /// between this timeout and `lease`.
    pub election: Duration,
    /// Leader lease: how long members refuse to vote for anyone else after hearing from the leader. A leader acknowledged by a
    /// majority can rely on its role for this long.
    pub lease: Duration,
    pub heartbeat: Duration,
    /// Interval between `Hello` heartbeats.
    pub hello: Duration,
    /// How long a member may go without responding to heartbeats before it counts as unreachable.
    pub reachable: Duration,
    pub propose: Duration,
}

impl Timing {
    pub fn new(mesh: &Mesh) -> Self {
        let election = mesh.election_timeout;
        let hello = election.min(Duration::from_secs(1));
        Self {
            election,
            lease: election.saturating_mul(3) / 2,
            heartbeat: election / 4,
            hello,
            reachable: hello.saturating_mul(3),
            propose: mesh.propose_timeout,
        }
    }
}

#[cfg(test)]
mod tests {
    use segue_config::MeshMember;

    use super::*;

    #[test]
    fn witnesses_vote_first_and_at_most_five_members_vote() {
        let member = |(id, witness): &(&str, bool)| MeshMember {
            id: (*id).into(),
            address: "127.0.0.1:1".parse().unwrap(),
            witness: *witness,
        };
        let voters = |members: &[(&str, bool)]| {
            let mesh = Mesh {
                listen: ([127, 0, 0, 1], 1).into(),
                keys: None,
                verify_name: false,
                members: members.iter().map(member).collect(),
                election_timeout: Duration::from_secs(1),
                propose_timeout: Duration::from_secs(1),
            };
            let roster = Roster::new(Id::new("n1").unwrap(), &mesh).unwrap();
            assert_eq!((roster.members.len(), roster.others().count()), (members.len(), members.len() - 1));
            roster.voters.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let nodes = ["n6", "n5", "n4", "n3", "n2", "n1"].map(|id| (id, false));
        assert_eq!(voters(&nodes[4..]), ["n1", "n2"]);
        assert_eq!(voters(&nodes), ["n1", "n2", "n3", "n4", "n5"]);
        assert_eq!(voters(&[&nodes[..], &[("w", true)]].concat()), ["n1", "n2", "n3", "n4", "w"]);
    }
}
