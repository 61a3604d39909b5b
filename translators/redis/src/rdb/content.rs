//! A summary of what a rewriter found in its input, which helps callers decide whether a file needs converting.

use std::collections::BTreeSet;

use super::item_state::module_type;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// Whether the input contains a key, a function library, or a command other than `SELECT`.
    pub has_data: bool,
    /// Whether any of the input must be changed for the target to load it.
    pub is_changed: bool,
    /// Data types of non-bundled modules found in the input, limited to [`Self::MODULE_TYPES_MAX`] entries.
    pub module_types: BTreeSet<String>,
}

impl Content {
    pub const MODULE_TYPES_MAX: usize = 64;

    /// Records the types of modules that saved auxiliary data after the keys of a snapshot. `tail` is the end of the snapshot. It
    /// is pattern-matched rather than parsed, so an ordinary value can cause a false positive.
    pub fn add_trailing_modules(&mut self, tail: &[u8]) {
        // `MODULE_AUX` with an ID of 64 bits, and the number that means "after the keys".
        const BEFORE_ID: &[u8] = b"\xf7\x81";
        const AFTER_ID: &[u8] = b"\x02\x02";
        for window in tail.windows(BEFORE_ID.len() + size_of::<u64>() + AFTER_ID.len()) {
            let id = window.strip_prefix(BEFORE_ID).and_then(|rest| rest.strip_suffix(AFTER_ID));
            if let Some(id) = id.and_then(<[u8]>::first_chunk) {
                self.add_module_type(&module_type(u64::from_be_bytes(*id)).0);
            }
        }
    }

    pub(crate) fn add_module_type(&mut self, name: &str) {
        let is_new = !super::is_bundled(name) && !self.module_types.contains(name);
        if is_new && self.module_types.len() < Self::MODULE_TYPES_MAX {
            self.module_types.insert(name.to_owned());
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.has_data |= other.has_data;
        self.is_changed |= other.is_changed;
        other.module_types.iter().for_each(|name| self.add_module_type(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_behind_the_keys_is_found_in_a_tail() {
        for (when, count) in [(1, 0), (2, 1)] {
            let mut content = Content::default();
            content.add_trailing_modules(&[b"v\xf7\x81abcdefgh\x02", &[when][..], b"\0\xff"].concat());
            assert_eq!(content.module_types.len(), count);
        }
    }

    #[test]
    fn module_types_are_collected_up_to_their_limit() {
        let mut content = Content::default();
        content.add_module_type("vectorset");
        assert!(content.module_types.is_empty(), "it ships with the server");
        (0..=Content::MODULE_TYPES_MAX).for_each(|number| content.add_module_type(&number.to_string()));
        assert_eq!(content.module_types.len(), Content::MODULE_TYPES_MAX);
    }
}
