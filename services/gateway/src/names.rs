//! The names of headers. All are lower case, as the HTTP library compares them.

/// A condition: the log ends at this offset.
pub const EXPECTED_OFFSET: &str = "quorate-expected-offset";
/// A condition: this is the log's writer epoch.
pub const WRITER_EPOCH: &str = "quorate-writer-epoch";
/// Tells a log from earlier ones of the same name. In a request, a condition.
pub const INCARNATION: &str = "quorate-incarnation";
/// The id of a producer, which counts its appends in [`SEQUENCE`].
pub const PRODUCER: &str = "quorate-producer";
/// The number of this append among those of its [`PRODUCER`].
pub const SEQUENCE: &str = "quorate-sequence";
/// Makes an append repeatable (draft-ietf-httpapi-idempotency-key-header).
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// A condition: the row has this entity tag.
pub const IF_MATCH: &str = "if-match";
/// A condition: the row does not have this entity tag, or with `*`, there is no row.
pub const IF_NONE_MATCH: &str = "if-none-match";
/// A point in the history of the log's group. In a request, the answer must include it.
pub const POSITION: &str = "quorate-position";
/// Where a broken tail continues.
pub const LAST_EVENT_ID: &str = "last-event-id";

/// Shows that a request is from a program. Browsers don't let pages send headers that begin with `Sec-`.
pub const FROM_PROGRAM: &str = "sec-quorate-client";

/// A point in the log that is valid at every site; for the parameter `bookmark` of a later read.
pub const BOOKMARK: &str = "quorate-bookmark";
/// The answer is at most this old.
pub const AGE_MS: &str = "quorate-age-ms";
/// The first offset that can be read.
pub const START_OFFSET: &str = "quorate-start-offset";
/// The offset at which the next read continues.
pub const NEXT_OFFSET: &str = "quorate-next-offset";
/// The offset that the next record of the log will get.
pub const END_OFFSET: &str = "quorate-end-offset";
/// The number of partitions that could not be searched for a key, and may have a newer row.
pub const UNANSWERED: &str = "quorate-unanswered-partitions";
/// A worker's log is partition 0 of a topic with this many partitions, and it gets no records of the others.
pub const PARTITIONS: &str = "quorate-partitions";
/// The answer leaves out records of a topic that compaction has kept.
pub const SKIPS_COMPACTED: &str = "quorate-skips-compacted";

/// What web pages of allowed origins may see of an answer.
pub const OF_ANSWERS: [&str; 12] = [
    POSITION,
    INCARNATION,
    BOOKMARK,
    AGE_MS,
    START_OFFSET,
    NEXT_OFFSET,
    END_OFFSET,
    UNANSWERED,
    PARTITIONS,
    SKIPS_COMPACTED,
    "retry-after",
    "etag",
];

/// Headers that begin like this are refused where they mean nothing: a mistyped condition must not be
/// ignored.
pub const OURS: &str = "quorate-";
