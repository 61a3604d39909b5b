//! Format levels of the agreed state.
//!
//! Each sidecar applies the agreed entries itself, so all of them must be able to read an entry, and must come to the
//! same state by it. New entries and new rules therefore wait for a level that every member knows.
//!
//! | level | since | adds |
//! |---|---|---|
//! | 1 | 0.1.0 | the state and the entries that a sidecar without levels knows; written without a level |
//! | 2 | 0.2.0 | [`Entry::Observe`], which carries changes instead of the whole topology; the level itself |
//! | 3 | 0.2.0 | losses that only a rollback causes ([`Topology::rollback_only`]); the patch release that the links are pinned to |
//! | 4 | 0.2.0 | the shards of a cluster ([`NodeView::shard`]); the longest pause of writes ([`Entry::Paused`]); the snapshot from before an upgrade ([`Entry::Saved`]) |
//! | 5 | 0.2.0 | a snapshot from before the upgrade for each shard ([`Transaction::snapshots`]) |
//! | 6 | 0.2.0 | nodes that host a part of a manager, of which one is upgraded at a time ([`NodeView::hosts_manager`]); changes of the translation that end by themselves ([`Entry::EndTranslation`]) |
//! | 7 | 0.3.0 | a master that keeps its role while it is upgraded ([`UpgradeStrategy::master_restart`]) |
//! | 8 | 0.3.0 | the state of a large cluster as a log in an etcd; no offsets of such a cluster while their master answers ([`Topology::level_offsets`]) |
//! | 9 | after 0.3.0 | the code of each reason ([`Entry::Obstructed`]) |
//!
//! A release adds at most one level.
//!
//! A sidecar announces the highest level that it knows inside its version (`0.2.0+format.2`), because that text has
//! always been part of the registry: sidecars of level 1 keep it, also in the snapshots that they send.

use std::fmt;

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        DeserializeSeed, Error as _, IntoDeserializer, MapAccess, Visitor,
        value::{MapAccessDeserializer, StringDeserializer},
    },
    ser::SerializeStruct,
};

use super::state::State;
#[cfg(doc)]
use super::{
    state::Entry,
    strategy::UpgradeStrategy,
    topology::{NodeView, Topology},
    transaction::Transaction,
};

/// Level of a state that says none.
pub const FIRST: u32 = 1;
/// Highest level that this sidecar knows.
pub const NEWEST: u32 = 9;

/// Level from which on [`Entry::Observe`] takes the place of [`Entry::Seen`].
pub const OBSERVE: u32 = 2;

/// Level from which on a topology says which losses only a rollback causes.
pub const ROLLBACK_ONLY: u32 = 3;

/// Level from which on a transaction names the patch release that the nodes ran before it.
pub const RAN: u32 = 3;

/// Level from which on the nodes of a transaction can be the shards of a cluster.
pub const SHARDS: u32 = 4;
/// Level from which on sidecars tell how long they paused writes, and where a snapshot from before the upgrade is.
pub const PAUSES: u32 = 4;
pub const SAVED: u32 = 4;

/// Level from which on a transaction keeps the places of several snapshots.
pub const SNAPSHOTS: u32 = 5;

/// Level from which on a topology tells which nodes host a part of a manager.
pub const MANAGERS: u32 = 6;

/// Level from which on a change of the translation can end by itself.
pub const TERMS: u32 = 6;
/// Answer to such a change below this level.
pub const TOO_OLD_FOR_TERMS: &str = "a sidecar of the mesh is too old for changes that end by themselves: install this release of Segue there first, \
     or leave out --for";

/// Level from which on a master can keep its role while it is upgraded.
pub const MASTER_RESTARTS: u32 = 7;

/// Level from which on the newest commands of operators outlive other lines of the journal.
pub const KEPT_COMMANDS: u32 = 7;

/// Level from which on an etcd can have the state as a snapshot and a log.
pub const ETCD_LOG: u32 = 8;

/// Level from which on a large cluster agrees on offsets only where a master is down. Earlier sidecars would show the others as a lag of 0.
pub const LEVEL_OFFSETS: u32 = 8;

/// First level at which a transaction stores the codes of its reasons.
pub const CODES: u32 = 9;

/// Field that a state begins with from level 2 on. Sidecars of level 1 don't know it and refuse such a state, which
/// they would misread otherwise.
const LEVEL_FIELD: &str = "format";
const STATE_FIELD: &str = "state";
const SUFFIX: &str = "+format.";

/// Returns the version that this sidecar registers: that of the package, with the highest level it knows.
#[must_use]
pub fn own_version() -> String {
    format!("{}{SUFFIX}{NEWEST}", env!("CARGO_PKG_VERSION"))
}

/// Returns a registered version without its level, and the level.
#[must_use]
pub fn split_version(registered: &str) -> (&str, u32) {
    let split = registered.rsplit_once(SUFFIX);
    split.and_then(|(version, level)| Some((version, level.parse().ok()?))).unwrap_or((registered, FIRST))
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.format == FIRST {
            return Self::serialize(self, serializer);
        }
        let mut fields = serializer.serialize_struct("State", 2)?;
        fields.serialize_field(LEVEL_FIELD, &self.format)?;
        fields.serialize_field(STATE_FIELD, &Content(self))?;
        fields.end()
    }
}

/// A state without its level.
struct Content<S>(S);

impl Serialize for Content<&State> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        State::serialize(self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Content<State> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        State::deserialize(deserializer).map(Self)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(StateVisitor)
    }
}

struct StateVisitor;

impl<'de> Visitor<'de> for StateVisitor {
    type Value = State;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the state that the sidecars agree on")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<State, A::Error> {
        let first: Option<String> = map.next_key()?;
        if first.as_deref() != Some(LEVEL_FIELD) {
            return State::deserialize(MapAccessDeserializer::new(Resumed { first, map }));
        }
        let format: u32 = map.next_value()?;
        if !(FIRST..=NEWEST).contains(&format) {
            return Err(A::Error::custom(format_args!(
                "the agreed state has format level {format}, and this Segue knows levels up to {NEWEST}"
            )));
        }
        match map.next_entry::<String, Content<State>>()? {
            Some((field, Content(mut state))) if field == STATE_FIELD => {
                state.format = format;
                Ok(state)
            }
            _ => Err(A::Error::missing_field(STATE_FIELD)),
        }
    }
}

/// A map of which the first key was read already.
struct Resumed<A> {
    first: Option<String>,
    map: A,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Resumed<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        match self.first.take() {
            Some(first) => {
                let first: StringDeserializer<A::Error> = first.into_deserializer();
                seed.deserialize(first).map(Some)
            }
            None => self.map.next_key_seed(seed),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_of_level_1_is_written_as_sidecars_without_levels_write_it() {
        let state = State::default();
        let json = serde_json::to_value(&state).unwrap();
        assert!(json.get("nodes").is_some() && json.get(LEVEL_FIELD).is_none(), "{json}");
        assert_eq!(serde_json::from_value::<State>(json).unwrap(), state);
    }

    #[test]
    fn a_state_of_level_2_names_its_level_and_has_no_field_that_level_1_asks_for() {
        let mut state = State::default();
        state.format = 2;
        let json = serde_json::to_string(&state).unwrap();
        assert!(json.starts_with("{\"format\":2,\"state\":{\"nodes\""), "{json}");
        assert_eq!(serde_json::from_str::<State>(&json).unwrap(), state);
    }

    #[test]
    fn a_state_of_a_newer_segue_is_refused_with_both_levels() {
        for level in [0, NEWEST + 1] {
            let error =
                serde_json::from_str::<State>(&format!("{{\"format\":{level},\"state\":{{}}}}")).unwrap_err();
            assert!(
                error
                    .to_string()
                    .contains(&format!("level {level}, and this Segue knows levels up to {NEWEST}")),
                "{error}"
            );
        }
        assert!(serde_json::from_str::<State>("{\"format\":2}").is_err());
        assert!(serde_json::from_str::<State>("{}").is_err());
        assert!(serde_json::from_str::<State>("[]").is_err());
    }

    #[test]
    fn a_version_without_a_level_knows_the_first() {
        assert_eq!(split_version("0.1.0"), ("0.1.0", FIRST));
        assert_eq!(split_version("0.1.0+format.x"), ("0.1.0+format.x", FIRST));
        assert_eq!(split_version("0.3.0+format.7"), ("0.3.0", 7));
        assert_eq!(split_version(&own_version()), (env!("CARGO_PKG_VERSION"), NEWEST));
    }
}
