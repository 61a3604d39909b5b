//! Members, voters and time limits, as the config defines them.

use std::{collections::BTreeSet, time::Duration};

use segue_config::Mesh;

use super::types::{Id, IdTooLong};

/// Largest number of voters. Five tolerate the loss of two, and more would delay each agreement. The other members
/// receive the log without a vote.
pub const VOTERS_MAX: usize = 5;

/// Members of the mesh in the config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub node: Id,
    pub members: BTreeSet<Id>,
    /// Up to [`VOTERS_MAX`] members: witnesses first, because voting is their purpose, then the others by id.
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

/// Time limits of the raft, most of them derived from `election_timeout_ms`.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Shortest time without a leader after which a member starts an election. Each member waits for a random time
    /// between this and `lease`.
    pub election: Duration,
    /// Time after a message of the leader during which members vote for nobody else. So a leader that a majority has
    /// confirmed can rely on its role for that long.
    pub lease: Duration,
    pub heartbeat: Duration,
    /// Interval of the greetings.
    pub hello: Duration,
    /// Time without an answer to a greeting after which a member counts as unreachable.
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
