//! The RDB layouts of streams. Each stream type extends the previous one with additional fields.

use super::layout::{FieldKind, HAS_ACTIVE_TIME, IDS, Op, Step, always, bytes, number, repeat, text};
use crate::releases::since::{common, redis};

pub const STREAM: &[Step] = &[
    NODES,
    LENGTH,
    number(FieldKind::None), // last ID, ms
    number(FieldKind::None), // last ID, sequence
    repeat(&[
        text(FieldKind::None),   // group name
        number(FieldKind::None), // last delivered ID, ms
        number(FieldKind::None), // last delivered ID, sequence
        PENDING,
        repeat(&[text(FieldKind::None), CONSUMER_SEEN_TIME, CONSUMER_PENDING]),
    ]),
];

pub const STREAM_2: &[Step] = &[
    NODES,
    LENGTH,
    number(FieldKind::None), // last ID, ms
    number(FieldKind::None), // last ID, sequence
    FIRST_ID,
    FIRST_ID,
    MAX_DELETED,
    MAX_DELETED,
    ENTRIES_ADDED,
    repeat(&[
        text(FieldKind::None),   // group name
        number(FieldKind::None), // last delivered ID, ms
        number(FieldKind::None), // last delivered ID, sequence
        GROUP_ENTRIES_READ,
        PENDING,
        repeat(&[text(FieldKind::None), CONSUMER_SEEN_TIME, CONSUMER_PENDING]),
    ]),
];

pub const STREAM_3: &[Step] = &[
    NODES,
    LENGTH,
    number(FieldKind::None), // last ID, ms
    number(FieldKind::None), // last ID, sequence
    FIRST_ID,
    FIRST_ID,
    MAX_DELETED,
    MAX_DELETED,
    ENTRIES_ADDED,
    repeat(&[
        text(FieldKind::None),   // group name
        number(FieldKind::None), // last delivered ID, ms
        number(FieldKind::None), // last delivered ID, sequence
        GROUP_ENTRIES_READ,
        PENDING,
        repeat(CONSUMER_3),
    ]),
];

pub const STREAM_4: &[Step] = &[
    NODES,
    LENGTH,
    number(FieldKind::None), // last ID, ms
    number(FieldKind::None), // last ID, sequence
    FIRST_ID,
    FIRST_ID,
    MAX_DELETED,
    MAX_DELETED,
    ENTRIES_ADDED,
    repeat(&[
        text(FieldKind::None),   // group name
        number(FieldKind::None), // last delivered ID, ms
        number(FieldKind::None), // last delivered ID, sequence
        GROUP_ENTRIES_READ,
        PENDING,
        repeat(CONSUMER_3),
    ]),
    IDEMPOTENCE_SETTING,
    IDEMPOTENCE_SETTING,
    PRODUCERS,
    IDEMPOTENCE_ADDED,
    IDEMPOTENCE_DUPLICATES,
];

pub const STREAM_5: &[Step] = &[
    NODES,
    LENGTH,
    number(FieldKind::None), // last ID, ms
    number(FieldKind::None), // last ID, sequence
    FIRST_ID,
    FIRST_ID,
    MAX_DELETED,
    MAX_DELETED,
    ENTRIES_ADDED,
    repeat(&[
        text(FieldKind::None),   // group name
        number(FieldKind::None), // last delivered ID, ms
        number(FieldKind::None), // last delivered ID, sequence
        GROUP_ENTRIES_READ,
        PENDING,
        // In other forms, the two depend on each other: entries without a consumer need one there.
        always(Op::Consumers(CONSUMER_3)),
        always(Op::Nacked),
    ]),
    IDEMPOTENCE_SETTING,
    IDEMPOTENCE_SETTING,
    PRODUCERS,
    IDEMPOTENCE_ADDED,
    IDEMPOTENCE_DUPLICATES,
];

const CONSUMER_3: &[Step] =
    &[text(FieldKind::None), CONSUMER_SEEN_TIME, CONSUMER_ACTIVE_TIME, CONSUMER_PENDING];

/// The stream's nodes, each consisting of its first ID (16 bytes) and a listpack of entries.
const NODES: Step = repeat(&[text(FieldKind::None), text(FieldKind::None)]);
const LENGTH: Step = number(FieldKind::StreamLength);
/// One half of the stream's first ID. Like `MAX_DELETED`, this step appears twice in a row to read a whole ID.
const FIRST_ID: Step = number(FieldKind::None).since(common(7, 0));
const MAX_DELETED: Step = number(FieldKind::StreamMaxDeleted).since(common(7, 0));
const ENTRIES_ADDED: Step = number(FieldKind::StreamEntriesAdded).since(common(7, 0));
const GROUP_ENTRIES_READ: Step = number(FieldKind::None).since(common(7, 0));
/// A group's pending entries list: the ID, delivery time (Unix ms) and delivery count of each unacknowledged entry.
const PENDING: Step =
    repeat(&[bytes(16, FieldKind::None), bytes(8, FieldKind::None), number(FieldKind::None)]);
/// A consumer's seen-time, in Unix ms.
const CONSUMER_SEEN_TIME: Step = bytes(8, FieldKind::None);
/// A consumer's active-time, in Unix ms, or −1 if it has never been active.
const CONSUMER_ACTIVE_TIME: Step = bytes(8, FieldKind::ConsumerActiveTime).since(HAS_ACTIVE_TIME);
/// A consumer's pending IDs, each of which also appears in the group's pending entries list.
const CONSUMER_PENDING: Step = repeat(IDS);
/// An idempotence setting. It appears twice: first the duration in seconds, then the maximum number of IDs.
const IDEMPOTENCE_SETTING: Step = number(FieldKind::IdempotenceSetting).since(redis(8, 6));
/// The idempotent producers, each with a list of pairs of a producer-assigned ID and a stream entry ID.
const PRODUCERS: Step = repeat(&[
    text(FieldKind::None).since(redis(8, 6)),
    repeat(&[
        text(FieldKind::None).since(redis(8, 6)),
        number(FieldKind::None).since(redis(8, 6)),
        number(FieldKind::None).since(redis(8, 6)),
    ])
    .since(redis(8, 6)),
])
.since(redis(8, 6));
const IDEMPOTENCE_ADDED: Step = number(FieldKind::IdempotenceAdded).since(redis(8, 6));
const IDEMPOTENCE_DUPLICATES: Step = number(FieldKind::None).since(redis(8, 6));
