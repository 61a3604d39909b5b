//! Converts RDB snapshots and DUMP payloads to a format that another release can load.
//!
//! Input: RDB versions 1 to 17 (Redis up to 8.12, Redict, Valkey up to 8.1), 80 and 81 (Valkey 9). Output: the format of any
//! known release.
//!
//! | type or opcode | loaded from | form for other releases |
//! |---|---|---|
//! | 16 HASH_LISTPACK | 7.0 | 13 HASH_ZIPLIST |
//! | 17 ZSET_LISTPACK | 7.0 | 12 ZSET_ZIPLIST |
//! | 18 LIST_QUICKLIST_2 | 7.0 | 14 LIST_QUICKLIST, node by node |
//! | 19 STREAM_LISTPACKS_2 | 7.0 | 15 STREAM_LISTPACKS (loss `stream-counters`, where they matter) |
//! | 20 SET_LISTPACK | 7.2 | 2 SET |
//! | 21 STREAM_LISTPACKS_3 | 7.2 | 19 or 15 (loss `stream-consumer-active-time`) |
//! | 22 HASH_2 of Valkey | Valkey 9.0 | 24 HASH_METADATA; 4 HASH (loss `hash-field-ttl`) |
//! | 22 HASH_METADATA_PRE_GA, 23 HASH_LISTPACK_EX_PRE_GA of release candidates of Redis 7.4 | | 24 HASH_METADATA, 25 HASH_LISTPACK_EX; for others as these |
//! | 24 HASH_METADATA, 25 HASH_LISTPACK_EX | Redis 7.4 | 22 HASH_2; 4 HASH (loss `hash-field-ttl`, if a field has one) |
//! | 26 STREAM_LISTPACKS_4 | Redis 8.6 | 21, 19 or 15 (loss `stream-idempotence`, if it is used) |
//! | 27 STREAM_LISTPACKS_5 | Redis 8.8 | 26, 21, 19 or 15 (loss `stream-nacked`, if an entry waits for any consumer; such entries go to a consumer `segue:nacked`) |
//! | 28 ARRAY | Redis 8.8 | omitted (loss `array`) |
//! | 29 to 32, hashes made by HIMPORT | Redis 8.10 | 4 HASH |
//! | 7 MODULE_2 | | unchanged if the target has the module, else omitted (loss `vector-set`, `module-type`) |
//! | 247 MODULE_AUX | | unchanged if the target has the module, else omitted (loss `module-aux`) |
//! | 245 FUNCTION2 | 7.0 | omitted (loss `function-library`) |
//! | 244 SLOT_INFO | Redis 7.4, Redict 7.3, Valkey 9.0 | omitted, because it is only a hint |
//! | 243 KEY_META of Redis 8.6 | | unchanged if the target has all modules, else omitted (loss `key-metadata`) |
//! | 243 SLOT_IMPORT of Valkey | Valkey 9.0 | omitted (loss `slot-import`) |
//! | 242 HASH_TEMPLATE | Redis 8.10 | merged into the hashes that use it |
//!
//! Databases that the target lacks are omitted (loss `database`).
//!
//! All other items pass through unchanged. LZF strings stay compressed, and nothing is recompressed. The losses
//! `stream-counters`, `stream-consumer-active-time` and `stream-idempotence` are [`segue_core::Grade::Bookkeeping`]; all others
//! are [`segue_core::Grade::Data`].
//!
//! | module | contents |
//! |---|---|
//! | `items`, `streams` | the layout of every item, as a table |
//! | `layout` | the building blocks of layouts |
//! | `versions`, `modules` | version headers; bundled modules |
//! | `walk`, `strings`, `item_state` | the layout-driven parser, its string handling, and its per-item state |
//! | [`summary`] | a human-readable summary of how each item is handled |
//! | `content` | a summary of what a rewriter found in its input |
//! | `templates` | the field names of hashes made by HIMPORT |
//! | `editor` | copying, deferring and dropping input |
//! | `rewriter`, `payload` | rewriting a whole snapshot or a single value |
//! | `convert`, `listpack`, `ziplist` | packed values and their conversion |
//! | `encoding`, `lzf` | numbers and strings |

mod content;
mod convert;
mod editor;
mod encoding;
mod fuzzing;
mod item_state;
mod items;
mod layout;
mod listpack;
mod lzf;
mod modules;
mod payload;
mod rewriter;
mod streams;
mod strings;
pub mod summary;
mod target;
mod templates;
pub(crate) mod versions;
mod walk;
mod ziplist;

#[doc(hidden)]
pub use content::Content;
#[doc(hidden)]
pub use fuzzing::fuzz;
pub use layout::TYPE_MODULE_2;
pub use modules::{is_built_in, is_bundled};
pub use payload::{Payload, rewrite_function_payload, rewrite_payload};
#[doc(hidden)]
pub use rewriter::ItemEnd;
pub use rewriter::{Progress, Rewriter};
pub use target::Target;
pub use versions::{Headers, reads};
pub use walk::TOKEN_BYTES_MAX;

#[doc(hidden)]
pub use crate::legacy::rdb::*;
