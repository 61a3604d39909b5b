use segue_core::{Grade, Loss};

use super::layout::{Item, Role};
use crate::{functions, modules::json_numbers::Scanner, rules::databases::DATABASE};

/// State collected while parsing the current RDB item.
#[derive(Debug, Default)]
pub struct ItemState {
    pub db: u64,
    /// Whether values are preceded by a key, which is not the case in a DUMP payload.
    pub keyed: bool,
    /// The leading bytes of the item's key or library code. Only captured for some items.
    pub text: Vec<u8>,
    pub lost: bool,
    /// The name of the module whose auxiliary data is being dropped, if that data has been all zeros so far. Some modules write
    /// empty auxiliary data, and dropping it isn't a loss.
    pub zeros_of: Option<String>,
    /// Set for a JSON document whose numbers the target may round.
    pub json: Option<Scanner>,
    pub stream: Stream,
    /// A count saved for a later [`Op::Times`](super::layout::Op::Times), which repeats fields that don't directly follow their
    /// count in the RDB.
    pub times: u64,
    /// The earliest field expiry time in a hash, in Unix ms.
    pub min_ttl: u64,
    /// The most recently read field expiry time, in Unix ms, or −1 for none.
    pub field_ttl: i64,
}

/// Tracks the stream fields that older stream encodings lack.
#[derive(Debug, Default)]
pub struct Stream {
    pub length: u64,
    pub entries_added: Option<u64>,
    pub max_deleted: bool,
    pub active_time: bool,
    pub idempotence: bool,
    /// Number of consumers in the current group.
    pub consumers: u64,
}

/// Maximum number of bytes captured from a key or from library code.
pub const TEXT_BYTES_MAX: usize = 512;

impl ItemState {
    /// Resets the parser state for the next RDB item.
    pub fn reset(&mut self, keyed: bool) {
        self.text.clear();
        self.keyed = keyed;
        self.json = None;
        (self.lost, self.zeros_of, self.stream) = (false, None, Stream::default());
    }

    pub fn loss(&self, item: &Item, kind: &'static str, grade: Grade, what: String) -> Loss {
        let key = (item.role == Role::Value && self.keyed)
            .then(|| self.text.iter().take(Loss::KEY_BYTES_MAX).copied().collect());
        Loss { kind, grade, what, key, db: self.db }
    }

    /// Returns the loss for dropping a module's value or its auxiliary data.
    pub fn module_loss(&self, item: &Item, module: &str) -> Loss {
        let (kind, what) = match item.role {
            Role::Value if module == "vectorset" => ("vector-set", "vector set".to_owned()),
            Role::Value => ("module-type", format!("value of module type {module}")),
            _ => ("module-aux", format!("data of module {module}")),
        };
        self.loss(item, kind, Grade::Data, what)
    }

    /// Returns the loss for dropping a database that the target lacks, or one value in such a database.
    pub fn database_loss(&self, item: &Item) -> Loss {
        let what = match item.role {
            Role::Value => "value in a database that the replica lacks".to_owned(),
            _ => format!("database {}, which the replica lacks", self.db),
        };
        self.loss(item, DATABASE, Grade::Data, what)
    }

    /// Returns the loss for dropping a function library whose engine the target lacks.
    pub fn library_loss(&self, item: &Item, code: &[u8]) -> Loss {
        self.loss(item, functions::LIBRARY, Grade::Data, functions::describe_without_engine(code))
    }

    pub fn field_ttl_loss(&self, item: &Item) -> Loss {
        let (kind, what) = match item.name {
            "SET_LISTPACK_EX" | "SET_METADATA" => ("set-member-ttl", "member TTLs of a set"),
            _ => ("hash-field-ttl", "field TTLs of a hash"),
        };
        self.loss(item, kind, Grade::Data, what.to_owned())
    }

    pub fn json_number_loss(&self, item: &Item) -> Loss {
        self.loss(
            item,
            "json-number",
            Grade::Data,
            "digits of a JSON number that doesn't fit 64 bits".to_owned(),
        )
    }

    pub fn nacked_loss(&self, item: &Item) -> Loss {
        let what = "entries of a stream's group that wait for any consumer".to_owned();
        self.loss(item, "stream-nacked", Grade::Data, what)
    }

    /// Returns a human-readable description of an item that has no older encoding.
    pub fn name(&self, item: &Item) -> String {
        match item.name {
            "ARRAY" => "array".to_owned(),
            "BITMAP" => "bitmap".to_owned(),
            "PATH_HASH" => "path hash".to_owned(),
            "KEY_NOEVICT" => "protection of the next key from eviction".to_owned(),
            "KEY_META" => "module metadata of the next key".to_owned(),
            "SLOT_IMPORT" => "state of a slot import".to_owned(),
            "FUNCTION2" => functions::describe(&self.text),
            name => format!("value of type {name}"),
        }
    }

    /// Returns the losses caused by writing a stream in an older encoding. Loading that encoding sets entries-added to the
    /// stream's length and max-deleted-id to 0-0, so nothing is lost if they already have those values.
    pub fn stream_losses(&self, item: &Item) -> impl Iterator<Item = Loss> {
        let stream = &self.stream;
        let counters = stream.max_deleted || stream.entries_added.is_some_and(|added| added != stream.length);
        [
            (counters, "stream-counters", "entries-added and max-deleted-id of a stream"),
            (stream.active_time, "stream-consumer-active-time", "active-time of a stream's consumers"),
            (stream.idempotence, "stream-idempotence", "ids of a stream's producers"),
        ]
        .into_iter()
        .filter(|(lost, ..)| *lost)
        .map(|(_, kind, what)| self.loss(item, kind, Grade::Bookkeeping, what.to_owned()))
    }
}

/// Decodes a module type ID into its name (nine 6-bit characters) and encoding version (the low 10 bits).
pub fn module_type(id: u64) -> (String, u64) {
    const CHARACTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    const ENCODING_BITS: u32 = 10;
    let name = (0..9)
        .rev()
        .filter_map(|place| CHARACTERS.get((id >> (ENCODING_BITS + 6 * place)) as usize & 63))
        .map(|byte| char::from(*byte));
    (name.collect(), id & ((1 << ENCODING_BITS) - 1))
}

#[cfg(test)]
mod tests {
    use super::{
        super::{layout::find, versions::Codes},
        *,
    };

    #[test]
    fn the_id_of_a_modules_type_contains_its_name_and_encoding() {
        // The ID that Redis 8.0 writes for `vectorset`, encoding version 0.
        let id = b"vectorset".iter().fold(0u64, |id, byte| id << 6 | u64::from(byte - b'a' + 26)) << 10;
        assert_eq!(module_type(id | 3), ("vectorset".to_owned(), 3));
        assert_eq!(module_type(0), ("AAAAAAAAA".to_owned(), 0));
        assert_eq!(module_type(u64::MAX), ("_________".to_owned(), 1023));
    }

    #[test]
    fn a_key_in_a_loss_is_cut() {
        let notes = ItemState { text: vec![b'k'; 400], keyed: true, db: 3, ..ItemState::default() };
        let loss = notes.field_ttl_loss(find(Codes::Redis, 25).unwrap());
        assert_eq!((loss.key.unwrap().len(), loss.db), (Loss::KEY_BYTES_MAX, 3));
    }
}
