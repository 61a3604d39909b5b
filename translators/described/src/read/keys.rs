//! The keys supported in a description, and suggested alternatives for unsupported ones.

use crate::read::{diagnostic::Diagnostics, yaml::Node};

/// The keys allowed in one kind of YAML map.
pub struct Keys {
    /// How diagnostics refer to this kind of map.
    pub of: &'static str,
    pub known: &'static [&'static str],
    /// Kaitai keys that Segue doesn't support, each with a suggested alternative.
    pub unsupported: &'static [(&'static str, &'static str)],
}

const ENUM: (&str, &str) = ("enum", "omit it, and compare the number with `enum::value.to_i`");

pub const TOP: Keys = Keys {
    of: "the top level",
    known: &[
        "meta",
        "doc",
        "doc-ref",
        "params",
        "seq",
        "types",
        "enums",
        "instances",
        "to-string",
        "-segue-answers",
        "-segue-unframed",
    ],
    unsupported: &[],
};
pub const TYPE: Keys = Keys {
    of: "a type",
    known: &["meta", "doc", "doc-ref", "seq", "types", "enums", "instances", "to-string"],
    unsupported: &[
        ("params", "read the value by `_parent` or `_root`"),
        ("-segue-answers", "put the key on the top level"),
        ("-segue-unframed", "put the key on the top level"),
    ],
};
pub const PARAMETER: Keys =
    Keys { of: "a parameter", known: &["id", "doc", "doc-ref", "type"], unsupported: &[ENUM] };
pub const META: Keys = Keys {
    of: "`meta`",
    known: &[
        "id",
        "endian",
        "encoding",
        "title",
        "application",
        "file-extension",
        "xref",
        "license",
        "ks-version",
        "ks-debug",
        "ks-opaque-types",
        "bit-endian",
        "tags",
        "imports",
    ],
    unsupported: &[],
};
pub const FIELD: Keys = Keys {
    of: "a field",
    known: &[
        "id",
        "doc",
        "doc-ref",
        "type",
        "size",
        "size-eos",
        "if",
        "enum",
        "contents",
        "encoding",
        "repeat",
        "repeat-expr",
        "repeat-until",
        "pad-right",
        "-segue-default",
        "-segue-loss",
        "-segue-omit",
        "-segue-unknown",
        "-segue-values",
        "-segue-release",
        "-segue-checksum",
        "-segue-secret",
    ],
    unsupported: &[
        ("process", "omit it: a part that is compressed or encrypted passes as bytes"),
        ("terminator", "use `type: strz`, or a `size`"),
        ("consume", "use `type: strz`, or a `size`"),
        ("include", "use `type: strz`, or a `size`"),
        ("eos-error", "use `type: strz`, or a `size`"),
        ("pos", "describe the fields in the order in which they are sent"),
        ("io", "describe the fields in the order in which they are sent"),
        ("value", "put the field into `instances`"),
        ("valid", "use `contents` for bytes that are always the same"),
    ],
};
pub const INSTANCE: Keys = Keys {
    of: "an instance",
    known: &["id", "doc", "doc-ref", "value"],
    unsupported: &[
        ENUM,
        ("pos", "describe the field in `seq`, in the order in which it is sent"),
        ("io", "describe the field in `seq`, in the order in which it is sent"),
        ("type", "describe the field in `seq`, in the order in which it is sent"),
        ("size", "describe the field in `seq`, in the order in which it is sent"),
        ("if", "use `condition ? first : second` in the `value`"),
    ],
};
pub const SWITCH: Keys =
    Keys { of: "a `type` that switches", known: &["switch-on", "cases"], unsupported: &[] };
pub const ENUM_VALUE: Keys = Keys {
    of: "a value of an enum",
    known: &[
        "id",
        "doc",
        "doc-ref",
        "-segue-name",
        "-segue-since",
        "-segue-before",
        "-segue-as",
        "-segue-loss",
        "-segue-omit",
        "-segue-from",
    ],
    unsupported: &[],
};
pub const VALUES: Keys = Keys {
    of: "an entry of `-segue-values`",
    known: &["min", "max", "write", "-segue-since", "-segue-before", "-segue-loss", "-segue-omit"],
    unsupported: &[],
};
pub const ANSWERS: Keys =
    Keys { of: "`-segue-answers`", known: &["question", "answer", "by", "type"], unsupported: &[] };
pub const UNFRAMED: Keys =
    Keys { of: "`-segue-unframed`", known: &["after", "first", "each", "until"], unsupported: &[] };
pub const CHECKSUM: Keys = Keys { of: "`-segue-checksum`", known: &["algorithm", "over"], unsupported: &[] };
pub const ANNOUNCED: Keys =
    Keys { of: "a value that announces a release", known: &["min", "max", "write"], unsupported: &[] };

/// Reports any unsupported keys in a map.
pub fn check(diagnostics: &mut Diagnostics, keys: &Keys, node: &Node) {
    let of = keys.of;
    let Some(entries) = node.map() else {
        diagnostics.add(node.place, format!("{of} is a map"), "write `key: value` in a line for each key");
        return;
    };
    for entry in entries {
        let key = &*entry.key;
        // Kaitai ignores keys that begin with a hyphen. Those of other tools don't concern Segue.
        if keys.known.contains(&key) || key.starts_with('-') && !key.starts_with("-segue") {
            continue;
        }
        match keys.unsupported.iter().find(|(name, _)| *name == key) {
            Some((_, mend)) => {
                diagnostics.add(entry.place, format!("`{key}` is not supported in {of}"), *mend)
            }
            None => {
                let mend = match nearest(key, keys.known.iter().copied()) {
                    Some(near) => format!("did you mean `{near}`?"),
                    None => format!("the keys of {of} are {}", list(keys.known)),
                };
                diagnostics.add(entry.place, format!("{of} has no key `{key}`"), mend);
            }
        }
    }
}

pub fn list(names: &[&str]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Returns the known name closest in spelling to `name`, if any is close enough to suggest.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let allowed = (name.chars().count() / 3).max(1);
    known
        .map(|known| (distance(name, known), known))
        .filter(|(distance, _)| *distance <= allowed)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}

/// Returns the Levenshtein distance between two strings.
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (at, letter) in one.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = at + 1;
        for (column, known) in other.iter().enumerate() {
            let replaced = diagonal + usize::from(letter != *known);
            diagonal = row[column + 1];
            row[column + 1] = replaced.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row.last().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_key_that_segue_adds() {
        let page = include_str!("../../../../docs/description-keys.md");
        let keys = [TOP, FIELD, ENUM_VALUE, VALUES].into_iter().flat_map(|keys| keys.known);
        for key in keys.filter(|key| key.starts_with("-segue-")) {
            assert!(page.contains(&format!("`{key}")), "docs/description-keys.md lacks {key}");
        }
    }
}
