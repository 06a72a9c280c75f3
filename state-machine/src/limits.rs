//! Every limit, with its reason. A refusal names the limit.
//!
//! *Edge* limits are checked only where a request enters, so they may differ between versions.
//! *Replicated* limits decide outcomes in apply. Replicas with different values would get different
//! states, so changing one needs a new format level ([`crate::level`]).

mod checks;

pub use self::checks::*;

/// A limit that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct LimitExceeded {
    /// The message for people. It has the limit's name and value if the limit is a number.
    pub what: String,
    /// Name of the limit.
    pub limit: &'static str,
    pub value: u64,
}

/// Where a limit is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only where a request enters.
    Edge,
    /// In apply, with the same value on all replicas.
    Replicated,
}

/// A limit, as the manual lists it.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// The constant.
    pub name: &'static str,
    /// The name in a refusal; empty if nothing is refused.
    pub reported: &'static str,
    pub value: u64,
    /// Where it is checked.
    pub scope: Scope,
    /// What it limits, and why.
    pub about: &'static [&'static str],
}

macro_rules! limits {
    ($($(#[doc = $about:literal])+ $scope:ident $name:ident $(as $reported:literal)?: $type:ty = $value:expr;)+) => {
        $($(#[doc = $about])+ pub const $name: $type = $value;)+

        /// All of them.
        pub const LIMITS: &[Limit] = &[$(Limit {
            name: stringify!($name),
            reported: [$($reported,)? ""][0],
            value: $name as u64,
            scope: Scope::$scope,
            about: &[$($about),+],
        }),+];
    };
}

limits! {
    /// Longest log name, bytes. Its length is one byte in an entry; file names have the same limit
    /// on most systems.
    Replicated MAX_LOG_NAME_BYTES as "log_name": usize = 255;

    /// Largest record: value, key and headers together, bytes. Each header after the 64th counts 8
    /// bytes more than its name and value. Larger things belong in an object store, with a reference
    /// here.
    Edge MAX_RECORD_BYTES as "record_bytes": usize = 10 * 1024 * 1024;

    /// Largest record that does not count as large, bytes. A batch with a large record has a stored form of its own.
    Edge MAX_SMALL_RECORD_BYTES: usize = 1024 * 1024;

    /// Most headers of one record. A decoded header takes much more memory than a stored one.
    Edge MAX_RECORD_HEADERS as "record_headers": usize = quorate_packing::MAX_RECORD_HEADERS;

    /// Largest serialized batch of several records, bytes. A batch is atomic, stored as one value, and held in memory
    /// as a whole at every step. So this bounds the memory of one request. Like all limits, it
    /// counts a compressed batch with its uncompressed size.
    Edge MAX_BATCH_BYTES as "batch_bytes": usize = 4 * 1024 * 1024;

    /// Largest serialized batch of one record, bytes. If it is over [`MAX_BATCH_BYTES`], it is never
    /// compressed, so that the SDKs of all releases can read it.
    Edge MAX_LARGE_BATCH_BYTES as "large_batch_bytes": usize = MAX_RECORD_BYTES + 64 * 1024;

    /// Most records in one batch. Bounds the work of reading a single record.
    Edge MAX_BATCH_RECORDS as "batch_records": usize = 65_536;

    /// Longest record key, bytes. Keys identify things; they are not for payload.
    Edge MAX_KEY_BYTES as "key_bytes": usize = 64 * 1024;

    /// Size at which the proposer adds no more commands to an entry, bytes. The costs per entry
    /// hardly matter at 1 MiB, and several such entries still fit into one AppendEntries message.
    Edge TARGET_ENTRY_BYTES: usize = 1024 * 1024;

    /// Largest entry, bytes. Peers size their receive buffers by it.
    Edge MAX_ENTRY_BYTES: usize = 11 * 1024 * 1024;

    /// Most parts of one multi-append. All parts are checked in one step of apply.
    Edge MAX_MULTI_PARTS as "multi_parts": usize = 64;

    /// Bytes of all batches of one multi-append together. With the largest headers, they just fit
    /// into one entry.
    Edge MAX_MULTI_BYTES as "multi_bytes": usize = MAX_ENTRY_BYTES - 64 * 1024;

    /// Longest name of a principal, bytes. Names are part of each entry that the principal writes.
    Replicated MAX_PRINCIPAL_NAME_BYTES as "principal_name": usize = 64;

    /// Most rules of one principal. Each write is checked against all of them.
    Replicated MAX_RULES as "rules": usize = 64;

    /// Most tokens of one principal. A token is replaced by adding a new one, deploying it, and
    /// revoking the old one, so several are valid at a time.
    Replicated MAX_TOKENS as "tokens": usize = 8;

    /// Longest login: its issuer's URL, its claim and its value. Logins count as tokens of their principal.
    Replicated MAX_LOGIN_BYTES as "login_bytes": usize = 512;

    /// Most revoked certificates of one principal. Each is forgotten a week after it has expired.
    Replicated MAX_REVOKED_CERTIFICATES as "revoked_certificates": usize = 64;

    /// Most sponsors of one principal: its own, that one's, and so on. Each append is charged to all of them.
    Replicated MAX_SPONSORS as "sponsors": usize = 8;

    /// Most principals. Every group and every node keeps the whole table.
    Replicated MAX_PRINCIPALS as "principals": usize = 10_000;

    /// Most commands in one entry. A command's position in its entry is 16 bits of an incarnation.
    Replicated MAX_ENTRY_COMMANDS: usize = u16::MAX as usize;

    /// Most logs in one group. Listings and digest marks scan all of them.
    Replicated MAX_LOGS_PER_GROUP as "MAX_LOGS_PER_GROUP": u64 = 1_000_000;

    /// Most groups of a cluster, also after splits. Without placement, every node runs all of them.
    Replicated MAX_GROUPS as "groups": u32 = 1024;

    /// Most logs that one entry deletes after they have moved to another group. Appends wait for it.
    Replicated MAX_RELEASED_LOGS: usize = 64;

    /// How long after an atomic step on logs without a common tag a split needs `--force`,
    /// milliseconds. A week covers most scheduled jobs.
    Replicated JOINT_STEP_KEPT_MS: u64 = 7 * 24 * 3_600_000;

    /// Dead-letter logs and partners in atomic steps that one log records for splits. Beyond this,
    /// it keeps those that splits would separate from it first.
    Replicated MAX_TIES_PER_LOG: usize = 64;

    /// What each producer and each idempotency key counts in the storage quota of its log's creator, bytes. Their
    /// number has no other limit.
    Replicated PRODUCER_BYTES: u64 = 100;

    /// Appends remembered of each producer. A client with this many appends in flight can still
    /// learn the offsets of all of them by retrying.
    Replicated PRODUCER_WINDOW: u64 = 64;

    /// Appends remembered of a producer whose sequences count records. Kafka's clients have at most
    /// five in flight.
    Replicated COUNTED_WINDOW: usize = 16;

    /// Bytes of batches after which the index of record times begins another stretch. A read from a
    /// record time searches at most two stretches.
    Replicated STRETCH_BYTES: u64 = 4 * 1024 * 1024;

    /// Records after which that index begins another stretch, because small batches are slow to search.
    Replicated STRETCH_RECORDS: u64 = 65_536;

    /// Bytes of batches that such a search reads at a time. A larger batch is read alone.
    Edge SEARCH_PAGE_BYTES: usize = 1024 * 1024;

    /// Time without an append after which a producer or an idempotency key is forgotten, milliseconds. It is measured on
    /// the group's clock, and rounded up to whole hours. A day is longer than any retry loop and
    /// most outages of a client.
    Replicated PRODUCER_TTL_MS: u64 = 24 * 60 * 60 * 1000;

    /// Width of a bucket in the index of producers by their last use, milliseconds. A busy producer
    /// moves its index entry no more often than this.
    Replicated PRODUCER_BUCKET_MS: u64 = 60 * 60 * 1000;

    /// Most expired producers that one step removes. Appends wait for a step.
    Replicated EXPIRED_PRODUCERS: usize = 512;

    /// Longest version string in a command that raises the level, bytes.
    Replicated MAX_VERSION_BYTES: usize = 32;

    /// Highest epoch that a `Fence` may ask for. It allows 2^62 more fences, so no single
    /// call can use up a log's epochs.
    Replicated MAX_MIN_EPOCH: u64 = 1 << 62;

    /// Names and values of all attributes of one log, bytes. Every description of the log has them.
    Replicated MAX_ATTRIBUTE_BYTES as "attribute_bytes": usize = 8 * 1024;

    /// Most attributes of one log.
    Replicated MAX_ATTRIBUTES as "attributes": usize = 256;

    /// Longest name of a cursor, bytes.
    Replicated MAX_CURSOR_NAME_BYTES as "cursor_name": usize = 64;

    /// Most cursors of one log.
    Replicated MAX_CURSORS_PER_LOG as "cursors": u64 = 10_000;

    /// Most cursors of one log that keep records which retention would remove. Each check of the log's
    /// retention reads all of them.
    Replicated MAX_HOLDING_CURSORS as "holding_cursors": u64 = 64;

    /// Most separate spans of records that are with workers, or acknowledged out of order. Each claim and
    /// each acknowledgement writes all of them.
    Replicated MAX_CURSOR_PIECES as "cursor_pieces": usize = 4096;

    /// Most separate spans of waiting retries in a cursor's own row. With more, they all move to pages.
    Replicated RETRIES_IN_ROW: usize = 512;

    /// A page lists the waiting retries among this many consecutive records.
    Replicated RETRY_PAGE_RECORDS: u64 = 2048;

    /// Most pages of retries of one cursor. With this many, it hands out only retries.
    Replicated MAX_RETRY_PAGES as "retry_pages": u64 = 65_536;

    /// Longest state of a cursor, bytes. It is for a position in another source, not for data.
    Replicated MAX_CURSOR_STATE_BYTES as "cursor_state": usize = 4096;

    /// Longest name that a worker gives itself, bytes.
    Replicated MAX_WORKER_BYTES as "worker": usize = 64;

    /// Most acknowledgements in one call, and most separate spans in one of them.
    Replicated MAX_ACKS as "acks": usize = 255;

    /// Longest key in a table, bytes. It is a part of the row's stored key.
    Replicated MAX_TABLE_KEY_BYTES as "table_key_bytes": usize = 4096;

    /// Most rows of one table. A mirror that has missed records copies all of them again.
    Replicated MAX_TABLE_KEYS as "table_keys": u64 = 10_000_000;

    /// Most key conditions in one part of an append. Apply reads a row for each.
    Replicated MAX_KEY_CONDITIONS as "key_conditions": usize = 64;

    /// Below format level 14: rows that an append passes in search of expired deletions,
    /// in addition to two for each row that it changes.
    Replicated TABLE_SWEEP: usize = 64;

    /// Rows that one part of a step of compaction reads. Appends wait while a step is applied.
    Replicated COMPACTION_STEP_ROWS: usize = 1024;

    /// Bytes of rows after which such a part ends.
    Replicated COMPACTION_STEP_BYTES: usize = 1024 * 1024;

    /// Most keys that one step of expiry or of a deletion by prefix passes. Appends wait for a step.
    Replicated REMOVAL_KEYS: usize = 1000;

    /// Such a step also ends when it has read rows of this many bytes.
    Replicated REMOVAL_READ_BYTES: usize = 4 * 1024 * 1024;

    /// Such a step also ends when the keys that it deletes have this many bytes.
    Replicated REMOVAL_KEY_BYTES: usize = 128 * 1024;

    /// A step that delivers scheduled records also ends before they exceed this many bytes. A larger
    /// record is delivered alone.
    Replicated DELIVERY_BYTES: usize = 1024 * 1024;

    /// Most overdue records that a schedule passes over because they exceed a whole limit of their log.
    /// Further ones hold up the later records.
    Replicated MAX_OVERSIZED_SCHEDULED: usize = 1000;

    /// Longest key of a scheduled record, bytes. The key travels in a header, which could be longer.
    Replicated MAX_SCHEDULED_KEY_BYTES: usize = 64 * 1024;

    /// How long a schedule without retention of its own keeps its history, milliseconds. Records that
    /// wait stay for any time.
    Replicated SCHEDULE_HISTORY_MS: u64 = 3_600_000;

    /// Most keys of one `GetKeys`, and most keys and prefixes of a tail's filter.
    Edge MAX_KEYS_PER_READ as "keys": usize = 1000;

    /// Largest request of `Copy`, bytes. The largest batch fits into one.
    Edge MAX_COPY_BYTES as "copy_bytes": usize = MAX_LARGE_BATCH_BYTES + 256 * 1024;

    /// Most patterns of one export. Each log is checked against all of them.
    Edge MAX_PATTERNS as "patterns": usize = 64;

    /// Most archives that report to a cluster. Their reports are one row.
    Replicated MAX_ARCHIVES as "archives": usize = 16;

    /// Most links of a cluster. They are one row in each group.
    Replicated MAX_LINKS as "links": usize = 16;

    /// Most patterns of one link.
    Replicated MAX_LINK_PATTERNS as "link_patterns": usize = 16;

    /// Most logs in one request of a mirror.
    Replicated MAX_MIRRORED_LOGS as "mirrored_logs": usize = 4096;

    /// Most groups of a mirror's source.
    Replicated MAX_LANES: u32 = 1024;

    /// Highest writer epoch, claim number or term that a mirror takes over from another site.
    Replicated MAX_COPIED_NUMBER: u64 = 1 << 63;

    /// Digest marks kept per group. `quorate verify` compares right after marking.
    Replicated DIGEST_MARKS: usize = 8;

    /// Logs whose digests one mark lists, because a mark is a single value. The group's digest
    /// covers all logs, however many there are.
    Replicated MAX_MARKED_LOGS: usize = 10_000;

    /// Size of its logs' attributes at which a page of a listing ends early, bytes. It keeps the answer within the
    /// 4 MiB that gRPC clients accept by default.
    Edge PAGE_ATTRIBUTE_BYTES: usize = 1024 * 1024;

    /// Logs on one page of a listing: the default and the maximum.
    Edge MAX_PAGE as "page": usize = 1000;
}

// Other code relies on these relations.
const _: () = {
    assert!(MAX_LOG_NAME_BYTES <= u8::MAX as usize, "a name's length is one byte of an entry");
    assert!(MAX_KEY_BYTES < MAX_RECORD_BYTES, "a record can carry a value too");
    assert!(MAX_RECORD_BYTES == quorate_packing::MAX_RECORD_BYTES, "unpacking has the same limit");
    assert!(MAX_SMALL_RECORD_BYTES == quorate_packing::MAX_SMALL_RECORD_BYTES, "SDKs agree");
    assert!(MAX_LARGE_BATCH_BYTES == quorate_packing::MAX_LARGE_BATCH_BYTES, "SDKs agree");
    assert!(MAX_SMALL_RECORD_BYTES < MAX_BATCH_BYTES, "only a large record needs a large batch");
    assert!(MAX_COPY_BYTES < MAX_MULTI_BYTES, "the largest batch and its copy fit into an entry");
    assert!(TARGET_ENTRY_BYTES + MAX_BATCH_BYTES <= MAX_ENTRY_BYTES, "one batch over the target");
    assert!(
        MAX_MULTI_PARTS * crate::entry::MAX_PART_OVERHEAD + crate::entry::ENTRY_OVERHEAD
            <= MAX_ENTRY_BYTES - MAX_MULTI_BYTES,
        "the part headers of the largest multi-append fit in with its batches"
    );
    assert!(MAX_MULTI_PARTS <= u8::MAX as usize, "the number of parts is one byte of an entry");
    assert!(MAX_ENTRY_BYTES < u32::MAX as usize, "lengths in an entry are 32 bits");
    assert!(MAX_BATCH_RECORDS < u32::MAX as usize, "a batch's count is 32 bits");
    assert!(PRODUCER_TTL_MS.is_multiple_of(PRODUCER_BUCKET_MS), "the TTL is whole buckets");
    assert!(MAX_VERSION_BYTES <= u8::MAX as usize, "a version's length is one byte");
    assert!(PRODUCER_WINDOW.is_multiple_of(crate::producers::CHUNK), "the window is whole chunks");
};
