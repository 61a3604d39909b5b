//! Combines the losses of several sidecars. Both ends of a link examine content that passes unchanged, so both count its losses.

use std::collections::BTreeMap;

use segue_api::{
    LossCount, LossesStatus,
    observed::{ObservedLosses, TrafficSeen},
};

/// A sidecar's losses, without those that its master's sidecar lists too.
#[derive(Debug, Default)]
pub struct NodeLosses {
    pub observed: ObservedLosses,
    /// Number of losses that are listed under its master instead.
    pub at_master: u64,
    pub shadow_at_master: u64,
}

impl From<ObservedLosses> for NodeLosses {
    fn from(observed: ObservedLosses) -> Self {
        Self { observed, ..Self::default() }
    }
}

/// One of a sidecar's two lists, with the traffic that it is based on.
type Part = for<'a> fn(&'a ObservedLosses) -> Option<(&'a LossesStatus, &'a TrafficSeen)>;

const REAL: Part = |all| Some((&all.losses, all.seen.as_ref()?));
const SHADOW: Part = |all| Some((all.losses.shadow.as_deref()?, all.shadow_seen.as_ref()?));

/// Removes the losses from a node's `own` that the sidecar of its master, one of `all`, has counted too.
pub fn without_repeated(
    node: &str,
    own: &ObservedLosses,
    all: &BTreeMap<&str, &ObservedLosses>,
) -> NodeLosses {
    let mut observed = own.clone();
    let at_master = remove(&mut observed.losses, &repeated(node, all, REAL));
    let shadow = observed.losses.shadow.as_deref_mut();
    let shadow_at_master = shadow.map_or(0, |shadow| remove(shadow, &repeated(node, all, SHADOW)));
    NodeLosses { observed, at_master, shadow_at_master }
}

/// Returns the losses that `replica` has counted in what it received, as far as the sender has counted them too.
fn repeated(replica: &str, all: &BTreeMap<&str, &ObservedLosses>, part: Part) -> Vec<LossCount> {
    let part_of = |node: &str| part(all.get(node)?);
    let Some((_, seen)) = part_of(replica) else { return Vec::new() };
    let at_both_ends = |received: &LossCount| {
        let (of_master, master_seen) = part_of(received.peer.as_deref()?)?;
        let mirrored = LossCount { peer: Some(replica.to_owned()), ..received.clone() };
        let count_in = |counts: &[LossCount]| {
            counts.iter().find(|each| is_same_row(each, &mirrored)).map_or(0, |each| each.count)
        };
        // The master may have been the replica earlier.
        let sent = count_in(&of_master.counts).saturating_sub(count_in(&master_seen.received));
        Some(LossCount { count: received.count.min(sent), ..received.clone() })
    };
    seen.received.iter().filter_map(at_both_ends).collect()
}

/// Removes losses from a list, and returns their number.
fn remove(losses: &mut LossesStatus, repeated: &[LossCount]) -> u64 {
    let before = losses.total;
    for removed in repeated {
        let Some(row) = losses.counts.iter_mut().find(|row| is_same_row(row, removed)) else { continue };
        row.count = row.count.saturating_sub(removed.count);
        losses.total = losses.total.saturating_sub(removed.count);
        // Which of the recent ones the master lists is known only if that is all of them.
        if row.count == 0 {
            losses
                .recent
                .retain(|loss| (&loss.kind, &loss.grade, &loss.peer) != (&row.kind, &row.grade, &row.peer));
        }
    }
    losses.counts.retain(|row| row.count > 0);
    before - losses.total
}

fn is_same_row(one: &LossCount, other: &LossCount) -> bool {
    (&one.kind, &one.grade, &one.peer) == (&other.kind, &other.grade, &other.peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a shadow's findings on the link with `peer`.
    fn shadow(peer: &str, sent: u64, received: u64) -> ObservedLosses {
        let row =
            |count| LossCount { kind: "array".into(), grade: "data".into(), peer: Some(peer.into()), count };
        let total = sent + received;
        let shadow = LossesStatus { total, counts: vec![row(total)], ..LossesStatus::default() };
        ObservedLosses {
            losses: LossesStatus { shadow: Some(Box::new(shadow)), ..LossesStatus::default() },
            seen: Some(TrafficSeen::default()),
            shadow_seen: Some(TrafficSeen { received: vec![row(received)], ..TrafficSeen::default() }),
        }
    }

    fn totals(n1: &ObservedLosses, n2: &ObservedLosses) -> [u64; 2] {
        let all = BTreeMap::from([("n1", n1), ("n2", n2)]);
        ["n1", "n2"].map(|node| {
            without_repeated(node, all[node], &all).observed.losses.shadow.map_or(0, |shadow| shadow.total)
        })
    }

    #[test]
    fn a_loss_that_both_ends_have_counted_is_listed_under_the_sender() {
        assert_eq!(totals(&shadow("n2", 3, 0), &shadow("n1", 0, 3)), [3, 0]);
        assert_eq!(totals(&shadow("n2", 3, 2), &shadow("n1", 2, 3)), [3, 2], "the roles were swapped");
    }

    #[test]
    fn a_loss_that_only_the_replica_has_counted_stays() {
        assert_eq!(totals(&ObservedLosses::default(), &shadow("n1", 0, 3)), [0, 3]);
        assert_eq!(totals(&shadow("n2", 1, 0), &shadow("n1", 0, 3)), [1, 2]);
    }
}
