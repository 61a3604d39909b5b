//! Serialization of the agreed state, which starts with its format level.

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        DeserializeSeed, Error as _, IntoDeserializer, MapAccess, Visitor,
        value::{MapAccessDeserializer, StringDeserializer},
    },
    ser::SerializeStruct,
};
use std::fmt;

use super::{FIRST, NEWEST};
use crate::state::State;

/// The first field of a serialized state from format level 2 on. Level 1 sidecars don't recognize it, so they reject such a state
/// instead of misreading it.
const LEVEL_FIELD: &str = "format";

const STATE_FIELD: &str = "state";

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

/// Serializes or deserializes a state without its format level.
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

/// Deserializes a format level, and fails if this sidecar doesn't support it.
pub(crate) fn known_level<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    match u32::deserialize(deserializer)? {
        format @ FIRST..=NEWEST => Ok(format),
        format => Err(D::Error::custom(format_args!(
            "the agreed state has format level {format}, and this Segue knows levels up to {NEWEST}"
        ))),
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
        let format = known_level(map.next_value::<u32>()?.into_deserializer())?;
        match map.next_entry::<String, Content<State>>()? {
            Some((field, Content(mut state))) if field == STATE_FIELD => {
                state.format = format;
                Ok(state)
            }
            _ => Err(A::Error::missing_field(STATE_FIELD)),
        }
    }
}

/// A `MapAccess` adapter that replays a first key that has already been consumed.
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
    use crate::compat::{own_version, split_version};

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
