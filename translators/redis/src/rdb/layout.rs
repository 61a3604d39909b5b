//! The building blocks for describing RDB item layouts. The table of all items is [`ITEMS`].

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
/// Releases that can load the metadata that modules attach to keys.
pub const HAS_KEY_METADATA: Since = redis(8, 6);
/// Opcodes that carry size hints for the selected database: `RESIZEDB` and `SLOT_INFO`.
const OF_DATABASE: [u8; 2] = [251, 244];

/// A kind of item: an opcode with its operands, or a type byte with a key and a value.
#[derive(Debug)]
pub struct Item {
    pub code: u8,
    /// Whether `code` denotes this item in the RDB numbering of Redis, of Valkey, or of both.
    pub codes: &'static [Codes],
    /// The name in `rdb.h`, without `RDB_TYPE_` or `RDB_OPCODE_`.
    pub name: &'static str,
    pub role: Role,
    /// The first releases that can load the item.
    pub since: Since,
    /// The fallback for releases that can't load the item.
    pub older: Fallback,
    pub decided: DecidedBy,
    /// The layout of the bytes after the code or, for a value, after its key.
    pub body: &'static [Step],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A standalone item that isn't associated with a key.
    Alone,
    /// An attribute of the next key, which is dropped if that key is dropped.
    Attribute,
    /// A key and its value.
    Value,
}

/// How an item is handled for releases that can't load it.
#[derive(Clone, Copy, Debug)]
pub enum Fallback {
    /// Convert to another type that holds all or most of the content. The first listed type that the target loads is used.
    As(&'static [Form]),
    /// Drop the item without a loss, because it is only a hint.
    Hint,
    /// Drop the item and report a loss of this kind, because no equivalent exists.
    Lost(&'static str),
}

/// An alternative RDB type that an item can be converted to.
#[derive(Clone, Copy, Debug)]
pub struct Form {
    pub code: u8,
    /// The layout with which the original item is read when converting it to this type, or `None` to use the item's normal
    /// layout.
    pub body: Option<&'static [Step]>,
}

/// The part of an item that determines whether it can be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecidedBy {
    /// The type byte or opcode alone determines whether the item can be kept.
    Code,
    /// The ID of the module that the item belongs to.
    Module,
    /// The number of the database that the item selects.
    Database,
    /// Whether any field has a TTL, when the item is converted to another type.
    FieldTtls,
    /// The engine of a function library.
    Engine,
}

/// One step in the layout of an RDB item.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub op: Op,
    /// The first releases that have this field. When the item is converted for any other release, the field is dropped.
    pub since: Since,
}

#[derive(Clone, Copy, Debug)]
pub enum Op {
    /// A length-encoded number.
    Number(FieldKind),
    /// A fixed number of bytes.
    Bytes(usize, FieldKind),
    /// A string in any encoding.
    Text(FieldKind),
    /// A string holding a single list element. For older releases, it is wrapped in a one-entry ziplist.
    PlainNode,
    /// A string holding a listpack. [`Packed`] determines how it is converted for older releases.
    Packed(Packed),
    /// A score as text: its length in one byte, then the text. 253 (nan), 254 (inf) and 255 (-inf) have no
    /// text.
    TextScore,
    /// A count, followed by that many repetitions of the given fields.
    Repeat(&'static [Step]),
    /// Repeats the given fields. The count is the value of the most recent [`FieldKind::Times`] field.
    Times(&'static [Step]),
    /// A list node: its container type (1 plain, 2 packed), then a string. The older encoding omits the container type.
    Node,
    /// An array element, preceded by its type tag.
    Element,
    /// A sequence of module values, each preceded by its type tag and terminated by tag 0.
    ModuleValues,
    /// Writes a field that exists only in the converted encoding, without consuming any input.
    Own(TargetField),
    /// The consumers of a stream group, laid out like [`Op::Repeat`]. A conversion may add one more consumer; see [`Op::Nacked`].
    Consumers(&'static [Step]),
    /// A count and list of pending IDs that aren't assigned to any consumer. When converting, they are given to an extra
    /// consumer.
    Nacked,
}

/// A field or action that exists only in the converted encoding of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetField {
    /// Writes nothing, and records that the hash loses its field TTLs.
    NoFieldTtls,
    /// Flushes the deferred output of a hash once its field TTLs are known to be preserved. Writes no field of its own.
    KeptFieldTtls,
    /// Writes no field, but holds back the following output so that the next [`TargetField::FieldTtlNumber`] can be written in
    /// front of it.
    Aside,
    /// Writes the most recently read field TTL as a length-encoded number, or 0 for none. Redis stores it as an offset from the
    /// hash's earliest TTL, plus 1. The earliest TTL is always written as 1 ms, so the number equals the Unix time in ms.
    FieldTtlNumber,
    /// Writes the most recently read field TTL as 8 bytes of Unix ms, or −1 for none.
    FieldTtlBytes,
    /// A hash's earliest TTL, always written as 1 ms. Every [`TargetField::FieldTtlNumber`] is relative to it.
    HashMinTtl,
    /// Writes the number of fields in the hash's template, the list of field names that `HIMPORT` saves separately from the
    /// values.
    FieldCount,
    /// Writes the next field name from the hash's template.
    FieldName,
}

/// What a listpack contains, which determines how it is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packed {
    /// Field-value pairs, converted to a ziplist because servers load that in one piece but a plain `HASH` field by field.
    Hash,
    /// Field-value-TTL triples, converted to a plain `HASH` without the TTLs.
    HashWithTtls,
    /// Field-value-TTL triples, converted to Valkey's `HASH_2`.
    HashAndTtls,
    /// Set members, converted to a plain `SET`.
    Set,
    /// Member-TTL pairs, converted to a plain `SET` without the TTLs.
    SetWithTtls,
    /// Member-score pairs, converted to a ziplist.
    SortedSet,
    /// List elements, converted to a ziplist.
    ListNode,
    /// A template ID followed by hash values, converted to a plain `HASH`.
    TemplateValues,
    /// A number followed by the values for the preceding inline template, converted to a plain `HASH`.
    OwnTemplateValues,
}

/// Identifies the RDB fields whose values the rewriter needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    None,
    Key,
    Database,
    ModuleId,
    /// An integer in a module's serialized data.
    ModuleNumber,
    LibraryCode,
    /// The number of repetitions for an [`Op::Times`].
    Times,
    StreamLength,
    /// Either half (milliseconds or sequence number) of a stream's max-deleted-id.
    StreamMaxDeleted,
    StreamEntriesAdded,
    ConsumerActiveTime,
    /// One of a stream's idempotence limits: the retention time of producer IDs in seconds, or their maximum number.
    IdempotenceSetting,
    /// The number of producer IDs that have been recorded in a stream for idempotence.
    IdempotenceAdded,
    /// The earliest TTL in a hash or set, in Unix ms, or 0 if no field or member has a TTL.
    HashMinTtl,
    /// A field's TTL, stored as its offset from the earliest TTL plus 1, or 0 for none.
    HashFieldTtl,
    /// Like [`Self::HashMinTtl`], but for a conversion that preserves TTLs. `HashFieldTtlKept` likewise corresponds to
    /// [`Self::HashFieldTtl`].
    HashMinTtlKept,
    HashFieldTtlKept,
    /// A field's TTL in Unix ms, or 0 for none.
    HashFieldTtlAbsolute,
    /// A field's TTL as 8 bytes of Unix ms, or −1 for none.
    HashFieldTtlBytes,
    /// The ID of a hash template being defined. Its field names follow.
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

/// Placeholder for an unknown value type, used until the key has been read so that the error can include it.
pub static UNKNOWN: Item = Item { decided: DecidedBy::Module, ..value(0, "UNKNOWN", first(), LOST, &[]) };

/// The fallback for value types that have no equivalent.
pub const LOST: Fallback = Fallback::Lost("value-type");

pub const KEY: &[Step] = &[text(FieldKind::Key)];

/// Returns the layout of a module value with this type tag.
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

/// Returns whether this type tag denotes an integer module value.
#[must_use]
pub const fn is_module_number(kind: u64) -> bool {
    matches!(kind, 1 | 2)
}

/// Returns the layout of a list node with this container type.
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

/// Layout of a raw 16-byte stream entry ID.
pub const IDS: &[Step] = &[bytes(16, FieldKind::None)];

/// Releases in which stream consumers have an active-time.
pub const HAS_ACTIVE_TIME: Since = common(7, 2);

/// Returns the layout of an array element with this type tag.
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

/// Maps each code to its index in [`ITEMS`], with one table for Redis and one for Valkey. Unknown codes map to `ITEMS.len()`.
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
    let role = Role::Value;
    let decided = DecidedBy::Code;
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

    /// Marks a step whose field is always dropped when the item is converted.
    pub const fn dropped(self) -> Self {
        self.since(never())
    }
}
