//! Converts between a [`Proposal`] and the [`Entry`] that the sidecars of a mesh can read.
//!
//! `Entry` can't gain a variant, because library users match on it exhaustively and it is the entry type of every
//! `Consensus<State>`. Later kinds of proposal are therefore tunneled as JSON inside an [`Entry::Progressed`] with an impossible
//! action ID.

use std::collections::BTreeSet;

use segue_api::cause_code::CauseCode;
use segue_core::PeerName;

use super::{Feature, FormatRules};
use crate::{
    journal::Measurement,
    state::{Entry, EntryResponse, State, authority::RoleChange, proposal::Proposal},
    steps::{ActionId, Timestamp},
    topology::Topology,
};

/// Marks the wrapper of a tunneled proposal. No real action has this ID, because transactions are numbered from 1.
const NO_ACTION: ActionId = ActionId { transaction: 0, step: 0, attempt: 0 };

/// The error message for a temporary translation change in a mesh that is too old for it.
pub const TOO_OLD_FOR_TERMS: &str = "a sidecar of the mesh is too old for temporary changes: install this release of Segue there first, \
     or omit --for";
/// The error message for an upgrade that requires transaction options in a mesh that is too old for them.
pub const TOO_OLD_FOR_OPTIONS: &str = "a sidecar of the mesh is too old to return the master role or to upgrade a master without slots: \
     install this release of Segue on all nodes first";
pub const TOO_OLD_FOR_WAIVERS: &str =
    "a check can be waived only if all sidecars run Segue 0.5 or later when the upgrade starts";
pub const TOO_OLD_FOR_STANDBYS: &str =
    "a standby needs Segue 0.7 or later on all nodes: update them, or start with --no-standby";
const TOO_OLD_TO_FORGET: &str =
    "a sidecar of the mesh is too old to drop a node: install this release of Segue on the others first";

/// Returns the entry for a proposal that is made `at` that time, in the richest form that `rules` allow.
///
/// # Errors
/// There is no such form. Holds the response that stands in for the mesh's: a refusal if the operator depends on the proposal, and
/// [`EntryResponse::Stale`] if it only adds information.
pub fn encode(proposal: Proposal, rules: FormatRules, at: Timestamp) -> Result<Entry, EntryResponse> {
    let proposal = downgrade(proposal, rules, at);
    if let Some((feature, refusal)) = requirement(&proposal)
        && !rules.has(feature)
    {
        return Err(refusal.map_or(EntryResponse::Stale, |why| EntryResponse::Rejected(why.to_owned())));
    }
    match proposal {
        Proposal::Released(entry) => Ok(*entry),
        tunneled => match serde_json::to_string(&tunneled) {
            Ok(text) => Ok(Entry::Progressed { at, id: NO_ACTION, text }),
            Err(error) => Err(EntryResponse::Rejected(format!("the entry can't be encoded: {error}"))),
        },
    }
}

/// Returns the proposal that is tunneled in an entry, with its time. Returns `None` for any other entry.
#[must_use]
pub fn decode(entry: &Entry) -> Option<(Proposal, Timestamp)> {
    match entry {
        Entry::Progressed { at, id: NO_ACTION, text } => Some((serde_json::from_str(text).ok()?, *at)),
        _ => None,
    }
}

/// Returns the entry that publishes `topology`.
#[must_use]
pub fn observation(state: &State, topology: Topology) -> Entry {
    let at = topology.seen_at;
    match state.running() {
        Some(running) if FormatRules::of_mesh(state).has(Feature::TopologyChanges) => {
            Entry::Observe { at, changes: topology.changes_since(&running.topology) }
        }
        _ => Entry::Seen { at, topology },
    }
}

/// Returns the entry that raises the mesh to `rules`.
#[must_use]
pub const fn raise(rules: FormatRules, members: BTreeSet<PeerName>, at: Timestamp) -> Entry {
    let format = rules.level();
    if rules.has(Feature::RequiredLevel) {
        Entry::RequireFormat { at, format, members }
    } else {
        Entry::RaiseFormat { at, format, members }
    }
}

/// Returns the oldest form of a proposal that loses nothing, or else the newest that `rules` allow.
fn downgrade(proposal: Proposal, rules: FormatRules, at: Timestamp) -> Proposal {
    match proposal {
        Proposal::Obstructed { id, outcome, output, code } => match CauseCode::released(&code) {
            Some(code) if rules.has(Feature::Codes) => {
                Entry::Obstructed { at, id, outcome, output, code }.into()
            }
            _ if rules.has(Feature::Facts) => Proposal::Obstructed { id, outcome, output, code },
            _ => Entry::Ended { at, id, outcome, output }.into(),
        },
        Proposal::RollBack { who, terms, .. } if !rules.has(Feature::Verdicts) => {
            Proposal::RollBack { who, terms, verdict: None }
        }
        Proposal::Supersede { transaction, term, master, .. } if !rules.has(Feature::SupersededManagers) => {
            Entry::Role { at, transaction, term, change: RoleChange::Appoint(master) }.into()
        }
        Proposal::Reregister { record, .. } if !rules.has(Feature::Repairs) => Entry::Register(record).into(),
        Proposal::Released(entry) if !rules.has(Feature::Options) => match *entry {
            Entry::StartWith { start, options }
                if options.return_to.is_empty() && options.empty_masters.is_empty() =>
            {
                Proposal::Released(start)
            }
            other => other.into(),
        },
        other => other,
    }
}

/// Returns the feature that a proposal needs, with the refusal for a mesh that lacks it.
fn requirement(proposal: &Proposal) -> Option<(Feature, Option<&'static str>)> {
    let feature = match proposal {
        Proposal::Forget { .. } => return Some((Feature::ObservedReleases, Some(TOO_OLD_TO_FORGET))),
        Proposal::Waive { .. } | Proposal::RollBack { .. } => {
            return Some((Feature::Waivers, Some(TOO_OLD_FOR_WAIVERS)));
        }
        Proposal::KeepStandbys { .. } => return Some((Feature::Relief, Some(TOO_OLD_FOR_STANDBYS))),
        Proposal::Released(entry) => return requirement_of_released(entry),
        Proposal::Clock { .. } | Proposal::RepeatGate { .. } => Feature::ObservedReleases,
        Proposal::Measured { measurement: Measurement::Absent { .. }, .. } => Feature::Absences,
        Proposal::Obstructed { .. } | Proposal::Measured { .. } => Feature::Facts,
        Proposal::Inquire { .. } | Proposal::Evidence { .. } => Feature::Assessments,
        Proposal::Routes { .. } | Proposal::Probed { .. } => Feature::Probes,
        Proposal::Touch { .. } | Proposal::Untouch { .. } => Feature::Refusals,
        Proposal::HandOver { .. } => Feature::HandOvers,
        Proposal::Message(_) => Feature::Messages,
        Proposal::Promoted { .. } | Proposal::Demoted { .. } => Feature::RoleCorrections,
        Proposal::Server { .. }
        | Proposal::Strayed { .. }
        | Proposal::Diverged { .. }
        | Proposal::Reregister { .. } => Feature::Repairs,
        Proposal::Health { .. } => Feature::Health,
        Proposal::StandbyOutdated { .. } => Feature::Relief,
        Proposal::Rejoin { .. } => Feature::ForgottenNodes,
        Proposal::Supersede { .. } => Feature::SupersededManagers,
    };
    Some((feature, None))
}

/// The other released entries are valid at every level, or refer to something that exists only from their level on.
const fn requirement_of_released(entry: &Entry) -> Option<(Feature, Option<&'static str>)> {
    match entry {
        Entry::StartWith { .. } => Some((Feature::Options, Some(TOO_OLD_FOR_OPTIONS))),
        Entry::Translate { change, .. } if change.for_s.is_some() => {
            Some((Feature::TemporaryTranslations, Some(TOO_OLD_FOR_TERMS)))
        }
        Entry::Paused { .. } => Some((Feature::Pauses, None)),
        Entry::Saved { .. } => Some((Feature::SnapshotPlace, None)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use segue_api::code::Code;

    use super::*;
    use crate::steps::Outcome;

    const AT: Timestamp = Timestamp(7);

    fn last_without(feature: Feature) -> FormatRules {
        FormatRules::at_level(feature.level() - 1)
    }

    #[test]
    fn a_tunneled_proposal_survives_the_log_and_is_no_progress_report() {
        let proposal = Proposal::Forget { who: "operator".to_owned(), node: "n3".into() };
        let text = r#"{"forget":{"who":"operator","node":"n3"}}"#.to_owned();
        let entry = encode(proposal.clone(), FormatRules::NEWEST, AT).unwrap();
        assert_eq!(entry, Entry::Progressed { at: AT, id: NO_ACTION, text: text.clone() });
        let stored = serde_json::to_string(&entry).unwrap();
        assert_eq!(decode(&serde_json::from_str(&stored).unwrap()), Some((proposal, AT)));
        let progress = Entry::Progressed { at: AT, id: ActionId { transaction: 1, ..NO_ACTION }, text };
        assert_eq!(decode(&progress), None);
    }

    #[test]
    fn an_outcome_keeps_its_code_wherever_the_mesh_can_store_that() {
        let entry = |code: CauseCode, rules| {
            let (id, outcome) = (ActionId { transaction: 1, ..NO_ACTION }, Outcome::NotYet("why".to_owned()));
            encode(Proposal::Obstructed { id, outcome, output: Vec::new(), code }, rules, AT).unwrap()
        };
        assert!(matches!(entry(Code::GateNode.into(), FormatRules::NEWEST), Entry::Obstructed { .. }));
        assert!(matches!(entry(Code::GateNode.into(), last_without(Feature::Codes)), Entry::Ended { .. }));
        assert!(decode(&entry(CauseCode::ONLY_COPY, FormatRules::first_with(Feature::Facts))).is_some());
        assert!(matches!(entry(CauseCode::ONLY_COPY, last_without(Feature::Facts)), Entry::Ended { .. }));
    }

    #[test]
    fn an_older_mesh_omits_information_and_refuses_a_command() {
        let demoted = Proposal::Demoted { node: "n1".into(), writes: None };
        assert_eq!(encode(demoted, last_without(Feature::RoleCorrections), AT), Err(EntryResponse::Stale));
        let waive = Proposal::Waive { who: String::new(), checks: Vec::new(), start: None };
        let refusal = EntryResponse::Rejected(TOO_OLD_FOR_WAIVERS.to_owned());
        assert_eq!(encode(waive, last_without(Feature::Waivers), AT), Err(refusal));
    }
}
