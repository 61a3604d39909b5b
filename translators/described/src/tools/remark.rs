//! Remarks on decoded messages, for the author of a description.

use std::fmt;

use crate::{checksum::digest_of, model::Field, tools::value::Value};

/// A finding about a decoded message that isn't visible in its field values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark {
    /// The checksum in this field doesn't match the content.
    WrongChecksum { field: String, sent: u64, computed: u64 },
    /// This field has trailing bytes that its type doesn't describe.
    Undescribed { field: String, bytes: Vec<u8> },
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongChecksum { field, sent, computed } => {
                write!(f, "`{field}`: checksum wrong: sent {sent:#x}, content has {computed:#x}")
            }
            Self::Undescribed { field, bytes } => {
                let bytes = Value::Bytes(bytes.clone());
                write!(f, "`{field}`: behind the last field of its type: {bytes}")
            }
        }
    }
}

/// Verifies the checksums of a nested type, and returns a remark for each mismatch. `spans` holds the bytes of each field.
pub fn wrong_checksums(fields: &[Field], values: &[(String, Value)], spans: &[&[u8]]) -> Vec<Remark> {
    let wrong = |field: &Field| {
        let checksum = field.rules.checksum.as_ref()?;
        let sent = values.iter().find_map(|(id, value)| match value {
            Value::Number(sent) if *id == field.id => Some(checksum.algorithm.unsigned(*sent)),
            _ => None,
        })?;
        let mut digest = digest_of(checksum.algorithm);
        checksum.over.iter().filter_map(|at| spans.get(*at)).for_each(|span| digest.update(span));
        let computed = digest.finalize();
        (sent != computed).then(|| Remark::WrongChecksum { field: field.id.clone(), sent, computed })
    };
    fields.iter().filter_map(wrong).collect()
}
