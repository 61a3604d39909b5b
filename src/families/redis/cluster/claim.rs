//! Detects a takeover that the cluster ignores.
//!
//! For two node timeouts after an election, most releases count its votes again, and take over with its epoch. If the master that
//! has failed was elected later, the other nodes keep assigning the slots to that one. The cluster then stays down, and once the
//! failed master is started, its successor discards every write and syncs from it.

use futures_util::future::join_all;
use segue_store::driver::ConnectOptions;

use super::{View, read_view_of, view::NodeLine, votes::VOTERS_ASKED_MAX};

/// How the other masters regard a master's claim to its slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// No former master has a higher epoch, or the others don't assign the slots to such a one.
    Uncontested,
    /// A former master may outrank it. That master may be running, or the others don't answer or disagree.
    Contested,
    /// All that answer assign the slots to a former master that has failed.
    Ignored,
}

impl Claim {
    /// Judges the claim of the server at `master`, whose `own` view this is.
    pub async fn of(master: &ConnectOptions, own: &View) -> Self {
        if outranking(own).next().is_none() {
            return Self::Uncontested;
        }
        let others = own.masters().into_iter().filter(|node| !node.is_myself);
        let queries: Vec<_> = others.take(VOTERS_ASKED_MAX).map(|node| read_view_of(node, master)).collect();
        let views = join_all(queries).await;
        Self::judge(own, &views)
    }

    /// `others` has the view of each other master that was queried, if that has answered.
    fn judge(own: &View, others: &[Option<View>]) -> Self {
        let slot = own.myself().and_then(|own| own.first_slot);
        let is_former_owner = |node: &&NodeLine| {
            node.first_slot == slot && outranking(own).any(|outranking| outranking.id == node.id)
        };
        let answers = others.iter().flatten().count();
        let owners: Vec<_> =
            others.iter().flatten().filter_map(|view| view.nodes.iter().find(is_former_owner)).collect();
        if owners.is_empty() {
            let is_unknown = answers == 0 && !others.is_empty();
            return if is_unknown { Self::Contested } else { Self::Uncontested };
        }
        let is_unanimous = owners.len() == answers && owners.iter().all(|owner| owner.is_failing);
        if is_unanimous { Self::Ignored } else { Self::Contested }
    }
}

/// Returns the masters without slots that have a higher epoch than the master whose view this is.
fn outranking(view: &View) -> impl Iterator<Item = &NodeLine> {
    let epoch = view.myself().filter(|own| own.first_slot.is_some()).map_or(u64::MAX, |own| own.epoch);
    view.empty_masters().filter(move |node| node.epoch > epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the view of `new`, which has taken the slots from 0 on from `old`, whose epoch is 5.
    fn claimant(epoch: u64) -> View {
        View::parse(&format!(
            "new :1@2 myself,master - 0 0 {epoch} connected 0-9\nold :3@4 master,fail - 0 0 5 disconnected\n\
             other :5@6 master - 0 0 1 connected 10-16383\n"
        ))
    }

    fn view_with_owner(owner: &str, flags: &str) -> View {
        View::parse(&format!(
            "{owner} :3@4 {flags} - 0 0 5 connected 0-9\nother :5@6 myself,master - 0 0 1 connected 10-16383\n"
        ))
    }

    #[test]
    fn a_takeover_is_ignored_only_if_every_answer_has_a_failed_owner_with_a_higher_epoch() {
        let failed = || Some(view_with_owner("old", "master,fail"));
        let accepted = || Some(view_with_owner("new", "master"));
        for (epoch, others, claim, case) in [
            (4, vec![failed(), None], Claim::Ignored, "it has won with old votes"),
            (6, vec![failed()], Claim::Uncontested, "the news of its election is under way"),
            (4, vec![accepted()], Claim::Uncontested, "the former master is of another shard"),
            (4, vec![Some(view_with_owner("old", "master"))], Claim::Contested, "that master may serve"),
            (4, vec![failed(), accepted()], Claim::Contested, "the masters disagree"),
            (4, vec![None], Claim::Contested, "none answers"),
            (4, vec![], Claim::Uncontested, "there is no other shard"),
        ] {
            assert_eq!(Claim::judge(&claimant(epoch), &others), claim, "{case}");
        }
    }
}
