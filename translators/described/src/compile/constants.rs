//! Finds constants that are at the same offset in every message.

use super::{Compiler, View};
use crate::{
    constants::Constants,
    message::LOOK_BYTES,
    model::{Content, Repeat, Size},
};

type Found = Vec<(usize, Box<[u8]>)>;

impl Compiler<'_, '_> {
    /// Returns the fixed-offset constants at the start of this type, in the sender's layout.
    pub(super) fn constants(&self, kind: usize) -> Constants {
        let mut found = Found::new();
        // A type that contains itself has been reported, and would have no end here.
        if self.diagnostics.is_empty() {
            self.add_constants(kind, &mut 0, &mut found);
        }
        // So many bytes are there whenever a message is judged, however it arrives.
        found.retain(|(offset, bytes)| offset + bytes.len() <= LOOK_BYTES);
        Constants::new(found)
    }

    /// Adds the constants of a nested type to `found`. Stops and returns false at the first field of variable length.
    fn add_constants(&self, kind: usize, offset: &mut usize, found: &mut Found) -> bool {
        for field in &self.model.types[kind].fields {
            match field.condition.as_ref().map(|condition| self.known(View::Source, kind, condition)) {
                None | Some(Some(1)) => {}
                Some(Some(_)) => continue,
                Some(None) => return false,
            }
            let content = match &field.content {
                Content::Switch(switch) => self.known_case(View::Source, kind, switch),
                content => Some(content),
            };
            let size = match &field.size {
                Size::Of(size) => {
                    self.known(View::Source, kind, size).and_then(|size| usize::try_from(size).ok())
                }
                Size::Own | Size::ToEnd => None,
            };
            match (content, &field.size, size) {
                _ if !matches!(field.repeat, Repeat::Once) => return false,
                (_, _, Some(size)) => *offset = offset.saturating_add(size),
                (Some(Content::Number(number)), Size::Own, _) if number.fixed().is_some() => {
                    *offset += usize::from(number.bytes)
                }
                (Some(Content::Constant(bytes)), Size::Own, _) => {
                    found.push((*offset, bytes.as_slice().into()));
                    *offset += bytes.len();
                }
                (Some(Content::Part(part)), Size::Own, _) => {
                    if !self.add_constants(*part, offset, found) {
                        return false;
                    }
                }
                _ => return false,
            }
        }
        true
    }
}
