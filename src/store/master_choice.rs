//! Decides which server gets the clients, from the servers' own claims and a ruling by Sentinel or the mesh.

use segue_core::PeerName;

/// The master according to those who are entitled to choose it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ruling {
    pub master: PeerName,
    /// Whether several failover managers agree on it, so that it can't be the error of one.
    pub is_firm: bool,
}

/// The role that a server reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Master(Claim),
    Replica,
    /// The server is running, but rejects the sidecar's login.
    Hidden,
    /// The server is unreachable or busy.
    Unknown,
}

/// What a master reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The replication ID, which changes when the server restarts or is promoted.
    pub history: String,
    pub replicas: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Claimant {
    pub node: PeerName,
    pub claim: Claim,
    /// Whether only its config has made it a master, and no replica confirms that.
    pub is_self_appointed: bool,
}

/// The server that should have been the master, but hasn't confirmed that.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected<'a> {
    Nobody,
    /// The previous master, or one that a ruling identifies and that is now a replica.
    Former(&'a PeerName),
    /// The master of this ruling doesn't answer, and may be serving other clients.
    Silent(&'a Ruling),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Choice<'a> {
    pub master: &'a PeerName,
    /// Whether the sources disagree, so that clients should first wait for them to settle.
    pub is_disputed: bool,
}

/// Returns `None` if no server claims the role.
pub(crate) fn choose<'a>(expected: Expected<'a>, claimants: &'a [Claimant]) -> Option<Choice<'a>> {
    let best = claimants.iter().max_by_key(|it| (!it.is_self_appointed, it.claim.replicas))?;
    let has_rivals = claimants.len() > 1;
    Some(match expected {
        Expected::Silent(Ruling { master, is_firm: true }) => Choice { master, is_disputed: true },
        Expected::Silent(_) => Choice { master: &best.node, is_disputed: true },
        Expected::Former(former) if *former != best.node => {
            Choice { master: &best.node, is_disputed: has_rivals || best.is_self_appointed }
        }
        Expected::Former(_) | Expected::Nobody => Choice { master: &best.node, is_disputed: has_rivals },
    })
}

#[cfg(test)]
mod tests {
    use super::{Expected::*, *};

    #[test]
    fn a_claim_counts_at_once_only_if_nothing_contradicts_it() {
        let claimant = |node: &str, is_self_appointed| Claimant {
            node: node.into(),
            claim: Claim::default(),
            is_self_appointed,
        };
        let both = [claimant("promoted", false), claimant("restarted", true)];
        let (promoted, restarted) = both.split_at(1);
        let [weak, firm] = [false, true].map(|is_firm| Ruling { master: "ruled".into(), is_firm });
        for (expected, claimants, master, is_disputed) in [
            (Nobody, restarted, "restarted", false),
            (Nobody, &both[..], "promoted", true),
            (Former(&firm.master), promoted, "promoted", false),
            (Former(&firm.master), restarted, "restarted", true),
            (Former(&restarted[0].node), restarted, "restarted", false),
            (Silent(&weak), promoted, "promoted", true),
            (Silent(&firm), restarted, "ruled", true),
        ] {
            assert_eq!(
                choose(expected, claimants),
                Some(Choice { master: &master.into(), is_disputed }),
                "{expected:?}"
            );
        }
        assert_eq!(choose(Silent(&firm), &[]), None);
    }
}
