//! Defines the parts of a layout. The table of all items is [`ITEMS`].

use super::{items::ITEMS, versions::Codes};
use crate::releases::{
    Since,
    since::{common, first, never, redis},
};

/// The lowest opcode. Lower codes are value types.
pub const OPCODE_FIRST: u8 = 240;

pub const EOF: u8 = 255;
pub const TYPE_MODULE_2: u8 = 7;
pub const KEY_METADATA: u8 = 243;
/// Releases that load metadata which modules attach to keys.
pub const HAS_KEY_METADATA: Since = redis(8, 6);
/// Hints about the selected database: its number of keys, and those of each slot.
const OF_DATABASE: [u8; 2] = [251, 244];

/// A kind of item: an opcode with its operands, or a type byte with a key and a value.
#[derive(Debug)]
pub struct Item {
    pub code: u8,
    /// The servers in whose snapshots the code has this meaning.
    pub codes: &'static [Codes],
    /// The name in `rdb.h`, without `RDB_TYPE_` or `RDB_OPCODE_`.
    pub name: &'static str,
    pub role: Role,
    /// The first releases that load the item.
    pub since: Since,
    /// The replacement for releases that do not.
    pub older: Fallback,
    pub decided: DecidedBy,
    /// The steps behind the code and, for a value, behind its key.
    pub body: &'static [Step],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An item that belongs to no key.
    Alone,
    /// An item that belongs to the next key and shares its fate.
    Attribute,
    /// A key and its value.
    Value,
}

/// The replacement of an item for releases that do not load it.
#[derive(Clone, Copy, Debug)]
pub enum Fallback {
    /// Types with the same content, or most of it. The first that the target loads is used.
    As(&'static [Form]),
    /// No replacement is needed, because the item is only a hint.
    Hint,
    /// No replacement exists; the item is a loss of this kind.
    Lost(&'static str),
}

/// A type that can replace an item.
#[derive(Clone, Copy, Debug)]
pub struct Form {
    pub code: u8,
    /// The steps to read the original item with; `None`: its usual ones.
    pub body: Option<&'static [Step]>,
}

/// The part of an item that decides whether it can stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecidedBy {
    /// The code.
    Code,
    /// The ID of the module that the item belongs to.
    Module,
    /// The number of the database that the item selects.
    Database,
    /// The first field with a TTL, for an item that takes another form.
    FieldTtls,
    /// The engine of a function library.
    Engine,
}

/// A step of a layout.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub op: Op,
    /// The first releases that have this part. It is dropped for others when the item takes another form.
    pub since: Since,
}

#[derive(Clone, Copy, Debug)]
pub enum Op {
    /// A number in the length encoding.
    Number(FieldKind),
    /// A fixed number of bytes.
    Bytes(usize, FieldKind),
    /// A string in any encoding.
    Text(FieldKind),
    /// A string with one list element. Older form: a ziplist with that single entry.
    PlainNode,
    /// A string with a listpack. Older form: see [`Packed`].
    Packed(Packed),
    /// A score as text: its length in one byte, then the text. 253 (nan), 254 (inf) and 255 (-inf) have no
    /// text.
    TextScore,
    /// A count, then the steps that many times.
    Repeat(&'static [Step]),
    /// The steps as many times as the last [`FieldKind::Times`] says.
    Times(&'static [Step]),
    /// The container of a list node (1 plain, 2 packed), then the string. The older form has no container.
    Node,
    /// The kind of an array element, then the element.
    Element,
    /// The values that a module wrote, each behind its kind, up to kind 0.
    ModuleValues,
    /// Reads nothing, and writes this part of the other form.
    Own(TargetField),
    /// The consumers of a stream, as for [`Op::Repeat`]. In the other form, their count depends on
    /// [`Op::Nacked`].
    Consumers(&'static [Step]),
    /// A count of IDs that wait for any consumer, and the IDs. In the other form, an additional consumer has
    /// them.
    Nacked,
}

/// A part that only the other form has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetField {
    /// Writes no bytes. A hash loses its field TTLs here.
    NoFieldTtls,
    /// Writes no bytes. A hash keeps its field TTLs.
    KeptFieldTtls,
    /// Writes no bytes. The following parts go behind the next [`TargetField::FieldTtlNumber`].
    Aside,
    /// The last TTL, as a number: Unix ms − 1 (the hash's earliest) + 1; 0: none.
    FieldTtlNumber,
    /// The last TTL, in 8 bytes: Unix ms; −1: none.
    FieldTtlBytes,
    /// An earliest TTL of 1 ms, the base of every [`TargetField::FieldTtlNumber`].
    HashMinTtl,
    /// The number of fields in the template.
    FieldCount,
    /// The name of the template's next field.
    FieldName,
}

/// The content of a listpack, which determines its other form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packed {
    /// field, value, … → a ziplist. Stores load it whole, but a HASH field by field.
    Hash,
    /// field, value, TTL, … → the body of a HASH, without the TTLs
    HashWithTtls,
    /// field, value, TTL, … → the body of Valkey's HASH_2
    HashAndTtls,
    /// member, … → the body of a SET
    Set,
    /// member, TTL, … → the body of a SET, without the TTLs
    SetWithTtls,
    /// member, score, … → a ziplist
    SortedSet,
    /// element, … → a ziplist
    ListNode,
    /// template, value, … → the body of a HASH
    TemplateValues,
    /// number, value, … of the preceding template → the body of a HASH
    OwnTemplateValues,
}

/// The meaning of a field, where the rewriter needs its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    None,
    Key,
    Database,
    ModuleId,
    /// An integer among the values of a module.
    ModuleNumber,
    LibraryCode,
    /// The number of repetitions for an [`Op::Times`].
    Times,
    StreamLength,
    /// Either half of an ID.
    StreamMaxDeleted,
    StreamEntriesAdded,
    ConsumerActiveTime,
    /// The time in seconds, or the number of IDs, for which a stream remembers its producers.
    IdempotenceSetting,
    /// The number of producer IDs that a stream has remembered.
    IdempotenceAdded,
    /// The earliest TTL in a hash or set, in Unix ms; 0: no field or member has one.
    HashMinTtl,
    /// 0: none, else (Unix ms − the earliest TTL) + 1.
    HashFieldTtl,
    /// The same as [`Self::HashMinTtl`] and [`Self::HashFieldTtl`], for another form that keeps them.
    HashMinTtlKept,
    HashFieldTtlKept,
    /// Unix ms; 0: none.
    HashFieldTtlAbsolute,
    /// Unix ms; −1: none.
    HashFieldTtlBytes,
    /// The ID of a template, whose fields follow.
    Template,
    /// The name of a field in a template.
    TemplateField,
    /// A listpack with the names of all fields in a template.
    TemplateFields,
    /// The ID of the template that a hash uses.
    TemplateOf,
}

/// Returns the item with this code.
#[must_use]
pub fn find(codes: Codes, code: u8) -> Option<&'static Item> {
    let [redis, valkey] = &BY_CODE;
    let places = if codes == Codes::Valkey { valkey } else { redis };
    ITEMS.get(usize::from(places[usize::from(code)]))
}

/// A placeholder for an unknown type byte until its key has been read, so that the error can name the key.
pub static UNKNOWN: Item = Item { decided: DecidedBy::Module, ..value(0, "UNKNOWN", first(), LOST, &[]) };

/// The fallback of value types that no other type can replace.
pub const LOST: Fallback = Fallback::Lost("value-type");

pub const KEY: &[Step] = &[text(FieldKind::Key)];

/// Returns the layout of a module's value, by its kind.
#[must_use]
pub fn module_value(kind: u64) -> Option<&'static [Step]> {
    const NUMBER: &[Step] = &[number(FieldKind::ModuleNumber)];
    const FLOAT: &[Step] = &[bytes(4, FieldKind::None)];
    const DOUBLE: &[Step] = &[bytes(8, FieldKind::None)];
    const STRING: &[Step] = &[text(FieldKind::None)];
    match kind {
        _ if is_module_number(kind) => Some(NUMBER), // signed, unsigned
        3 => Some(FLOAT),
        4 => Some(DOUBLE),
        5 => Some(STRING),
        _ => None,
    }
}

/// Returns whether a module's value of this kind is an integer.
#[must_use]
pub const fn is_module_number(kind: u64) -> bool {
    matches!(kind, 1 | 2)
}

/// Returns the layout of a list node's string, by its container.
#[must_use]
pub fn node(container: u64) -> Option<&'static [Step]> {
    const PLAIN: &[Step] = &[always(Op::PlainNode)];
    const PACKED: &[Step] = &[always(Op::Packed(Packed::ListNode))];
    match container {
        1 => Some(PLAIN),
        2 => Some(PACKED),
        _ => None,
    }
}

/// The IDs of stream entries.
pub const IDS: &[Step] = &[bytes(16, FieldKind::None)];

/// Releases in which consumers of a stream have an active-time.
pub const HAS_ACTIVE_TIME: Since = common(7, 2);

/// Returns the layout of an array element, by its kind.
#[must_use]
pub fn element(kind: u64) -> Option<&'static [Step]> {
    const EIGHT_BYTES: &[Step] = &[bytes(8, FieldKind::None)];
    const STRING: &[Step] = &[text(FieldKind::None)];
    match kind {
        1 | 2 => Some(EIGHT_BYTES), // integer, double
        0 | 3 => Some(STRING),      // long, short
        _ => None,
    }
}

/// Maps codes to places in [`ITEMS`], for Redis and for Valkey. The length of [`ITEMS`] stands for none.
static BY_CODE: [[u8; 256]; 2] = [by_code(Codes::Redis), by_code(Codes::Valkey)];

const fn by_code(codes: Codes) -> [u8; 256] {
    let mut places = [ITEMS.len() as u8; 256];
    let mut place = 0;
    while place < ITEMS.len() {
        if ITEMS[place].is_of(codes) {
            places[ITEMS[place].code as usize] = place as u8;
        }
        place += 1;
    }
    places
}

const BOTH: &[Codes] = &[Codes::Redis, Codes::Valkey];

pub const fn value(
    code: u8,
    name: &'static str,
    since: Since,
    older: Fallback,
    body: &'static [Step],
) -> Item {
    let (role, decided) = (Role::Value, DecidedBy::Code);
    Item { code, codes: BOTH, name, role, since, older, decided, body }
}

pub const fn opcode(
    code: u8,
    name: &'static str,
    since: Since,
    older: Fallback,
    body: &'static [Step],
) -> Item {
    Item { role: Role::Alone, ..value(code, name, since, older, body) }
}

pub const fn attribute(code: u8, name: &'static str, body: &'static [Step]) -> Item {
    Item { role: Role::Attribute, ..value(code, name, first(), LOST, body) }
}

impl Item {
    pub const fn of(self, codes: &'static [Codes]) -> Self {
        Self { codes, ..self }
    }

    pub const fn decided_by(self, decided: DecidedBy) -> Self {
        Self { decided, ..self }
    }

    /// Returns whether the item belongs to the selected database.
    pub fn is_of_database(&self) -> bool {
        self.role == Role::Value || OF_DATABASE.contains(&self.code)
    }

    const fn is_of(&self, codes: Codes) -> bool {
        let mut place = 0;
        while place < self.codes.len() {
            if self.codes[place] as u8 == codes as u8 {
                return true;
            }
            place += 1;
        }
        false
    }
}

pub const fn form(code: u8) -> Form {
    Form { code, body: None }
}

pub const fn form_of(code: u8, body: &'static [Step]) -> Form {
    Form { code, body: Some(body) }
}

pub const fn always(op: Op) -> Step {
    Step { op, since: first() }
}

pub const fn number(kind: FieldKind) -> Step {
    always(Op::Number(kind))
}

pub const fn bytes(count: usize, kind: FieldKind) -> Step {
    always(Op::Bytes(count, kind))
}

pub const fn text(kind: FieldKind) -> Step {
    always(Op::Text(kind))
}

pub const fn repeat(steps: &'static [Step]) -> Step {
    always(Op::Repeat(steps))
}

pub const fn own(own: TargetField) -> Step {
    always(Op::Own(own))
}

impl Step {
    pub const fn since(self, since: Since) -> Self {
        Self { since, ..self }
    }

    /// Marks a step that no other form has.
    pub const fn dropped(self) -> Self {
        self.since(never())
    }
}
