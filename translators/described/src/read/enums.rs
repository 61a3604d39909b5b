//! Parses the enums of a description, including the `releases` enum.

use segue_core::{Release, Side};

use super::{Reader, intern, keys};
use crate::{
    model::{EnumValue, Enumeration, MESSAGE, Model, ReleaseEntry},
    read::{
        diagnostic::Place,
        expression::number,
        yaml::{Entry, Node},
    },
};

/// The enum that lists the releases.
const RELEASES: &str = "releases";

pub(super) fn read(reader: &mut Reader<'_, '_>, model: &mut Model) {
    let top = reader.drafts[MESSAGE].node;
    let listed = top.get("enums").and_then(|enums| enums.get(RELEASES));
    releases(reader, model, listed, top.place);
    for scope in 0..reader.drafts.len() {
        let node = reader.drafts[scope].node;
        for entry in reader.entries(node, "enums") {
            let is_releases = scope == MESSAGE && entry.key == RELEASES;
            let values = values(reader, model, entry, is_releases);
            model.enums.push(Enumeration { name: entry.key.clone(), scope, values });
        }
    }
}

fn releases(reader: &mut Reader<'_, '_>, model: &mut Model, listed: Option<&Node>, top: Place) {
    let entries = listed.and_then(Node::map).unwrap_or_default();
    if entries.is_empty() {
        reader.error(
            top,
            "the description names no releases",
            "add an enum `releases` with a line such as `1: {id: v1, -segue-name: store-1.0}` for each",
        );
        return;
    }
    for entry in entries {
        let name = entry.value.get("-segue-name");
        let release = name.and_then(Node::text).and_then(|name| name.parse::<Release>().ok());
        let (Some(release), Some(number)) = (release, number(&entry.key)) else {
            reader.error(
                name.map_or(entry.place, |name| name.place),
                "the release has no name that the config could use",
                "write `-segue-name: STORE-MAJOR.MINOR`, such as `moosefs-3.0`",
            );
            continue;
        };
        if let Some(last) = model.releases.last().filter(|last| last.number >= number) {
            let last = last.number;
            reader.error(
                entry.place,
                format!("release {number} stands behind release {last}"),
                "list the releases from the oldest to the newest, with ascending numbers",
            );
        }
        let id = entry.value.get("id").and_then(Node::text).unwrap_or_default().to_owned();
        model.releases.push(ReleaseEntry { release, number, id });
    }
}

fn values(reader: &mut Reader<'_, '_>, model: &Model, entry: &Entry, is_releases: bool) -> Vec<EnumValue> {
    let Some(entries) = entry.value.map() else {
        reader.error(
            entry.value.place,
            format!("the enum `{}` is no map", entry.key),
            "write `NUMBER: NAME` in a line for each value",
        );
        return Vec::new();
    };
    let mut found: Vec<EnumValue> = Vec::new();
    for value in entries {
        let id = value.value.text().or_else(|| value.value.get("id").and_then(Node::text));
        let (Some(number), Some(id)) = (number(&value.key), id) else {
            reader.error(
                value.place,
                format!("`{}` is no value of an enum", value.key),
                "write `NUMBER: NAME`, or `NUMBER: {id: NAME, …}`",
            );
            continue;
        };
        if value.key.starts_with('0')
            && i128::from_str_radix(&value.key, 8).is_ok_and(|octal| octal != number)
        {
            reader.error(
                value.place,
                format!(
                    "`{}` is octal in YAML 1.1, which Kaitai's compiler reads, and decimal in YAML 1.2",
                    value.key
                ),
                "write the number without a leading zero",
            );
        }
        let mut read = EnumValue {
            number,
            id: intern(id),
            since: None,
            before: None,
            instead: None,
            loss: crate::model::LossRule::Refuse,
            from: None,
        };
        if value.value.map().is_some() {
            keys::check(reader.diagnostics, &keys::ENUM_VALUE, &value.value);
            if !is_releases {
                (read.since, read.before) = reader.life(model, &value.value);
                read.loss = reader.loss_rule(&value.value);
                read.from = side(reader, &value.value);
            }
        }
        found.push(read);
    }
    for value in entries {
        let Some(instead) = value.value.get("-segue-as") else { continue };
        let name = instead.text().unwrap_or_default();
        let own = number(&value.key);
        let place = value.place;
        match found
            .iter()
            .find(|known| known.id == name && Some(known.number) != own)
            .map(|known| known.number)
        {
            Some(number) => {
                if let Some(read) = found.iter_mut().find(|read| Some(read.number) == own) {
                    read.instead = Some(number);
                    if !has_life(&value.value) {
                        reader.error(
                            place,
                            format!("`{}` exists in every release, so nothing ever stands for it", read.id),
                            "add `-segue-since` or `-segue-before`",
                        );
                    }
                }
            }
            None => {
                let known = found.iter().map(|known| known.id);
                let mend = keys::nearest(name, known).map_or_else(
                    || "name the `id` of another value".to_owned(),
                    |near| format!("did you mean `{near}`?"),
                );
                reader.error(instead.place, format!("this enum has no other value `{name}`"), mend);
            }
        }
    }
    found
}

impl Reader<'_, '_> {
    /// Returns the releases that introduced (`-segue-since`) and removed (`-segue-before`) a value.
    pub(super) fn life(&mut self, model: &Model, value: &Node) -> (Option<usize>, Option<usize>) {
        let mut release = |key| {
            let node = value.get(key)?;
            let name = node.text().unwrap_or_default();
            let named = |known: &ReleaseEntry| known.id == name || known.release.to_string() == name;
            let at = model.releases.iter().position(named);
            if at.is_none() {
                self.unknown_release(model, name, node.place);
            }
            at
        };
        (release("-segue-since"), release("-segue-before"))
    }
}

/// Returns whether an entry has `-segue-since` or `-segue-before`, even if it refers to an unknown release.
pub(super) fn has_life(node: &Node) -> bool {
    node.get("-segue-since").or(node.get("-segue-before")).is_some()
}

fn side(reader: &mut Reader<'_, '_>, node: &Node) -> Option<Side> {
    let from = node.get("-segue-from")?;
    let side = Side::BOTH.into_iter().find(|side| Some(side.label()) == from.text());
    if side.is_none() {
        reader.error(
            from.place,
            "this is no end of a connection",
            "write `dialer` for the end that opened it, or `listener`",
        );
    }
    side
}
