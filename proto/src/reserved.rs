//! The names that Quorate reserves for its own logs, cursors and attributes.
//!
//! Stored data depends on them, so they must never change. `topics` has the attributes of topics, and `schedules` the
//! names of schedules. The state machine doesn't know this crate, so a test of the node compares its names with these.

/// Begins the names of the cluster's own logs.
pub const CLUSTER_LOG_PREFIX: &str = "_quorate/";
/// The log that records changes of principals.
pub const AUDIT_LOG: &str = "_quorate/audit";
/// Any group may have a log with this prefix, and none does. A listing of it shows which groups answer.
pub const SURVEY_PREFIX: &str = "_quorate/survey";

/// The table of principals lists the revoked certificates of nodes under this name.
pub const NODES_PRINCIPAL: &str = "quorate.nodes";

/// Begins the name of a lock's log. The cluster deletes such a log when it is idle.
pub const LOCK_PREFIX: &str = "_locks/";

/// The topics in which Kafka keeps its own state. Gateways don't create them.
pub const KAFKA_INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];
/// Begins the names of the logs of one site's Kafka gateways.
pub const KAFKA_LOG_PREFIX: &str = "_kafka/";
/// The Kafka gateways hold their leases as cursors of this log. Its attributes are the defaults for topics.
pub const BROKERS_LOG: &str = "_kafka/brokers";
/// Of [`BROKERS_LOG`]: an attribute with a default. The setting's name follows.
pub const DEFAULT_ATTRIBUTE_PREFIX: &str = "kafka.default.";
/// Of [`BROKERS_LOG`]: the time of the latest change of the defaults. It orders the changes at different sites.
pub const DEFAULTS_CHANGED_MS: &str = "kafka.defaults-changed-ms";
/// Of [`BROKERS_LOG`]: the principal that has last changed a default for topics. Gateways finish the change in its name.
pub const DEFAULTS_CHANGED_BY: &str = "kafka.defaults-changed-by";
/// The logs of Kafka's consumer groups. A number follows.
pub const GROUPS_LOG_PREFIX: &str = "_kafka/groups/";
/// The copies of those logs at a site that may take over. A number follows.
pub const STANDBY_LOG_PREFIX: &str = "_kafka/standby/";
/// The log in which gateways record that they know two sites.
pub const TWO_SITES_LOG: &str = "_kafka/two-sites";
/// The tables of transactions and their staging logs begin with this.
pub const TRANSACTION_LOG_PREFIX: &str = "_kafka/txn/";

/// Only cursors whose names begin with this can be committed. A consumer group's name follows.
pub const KAFKA_CURSOR_PREFIX: &str = "kafka:";
/// Begins the name of an archive, and of the cursors with which it holds records.
pub const ARCHIVE_CURSOR_PREFIX: &str = "_archive.";
/// Begins the names of the cursors in which writers keep their progress.
pub const PROGRESS_CURSOR_PREFIX: &str = "_progress.";
/// The promotion of a partial copy puts this byte before the state of each outbox's cursor, because the log may have
/// records of the outbox that the state doesn't count.
pub const LAGGING_STATE: u8 = 0xff;
/// The cursors that record how much of a commit a partition has. The staging log's nonce in 16 hexadecimal digits, a
/// dot and the transaction's number follow.
pub const TRANSACTION_CURSOR_PREFIX: &str = "_progress.txn.";

/// Whether a cursor belongs to workers or to a consumer group, and not to an archiver or a writer.
#[must_use]
pub fn is_consumer(cursor: &str) -> bool {
    !cursor.starts_with(ARCHIVE_CURSOR_PREFIX) && !cursor.starts_with(PROGRESS_CURSOR_PREFIX)
}

/// Whether this name is that of a page of a cursor's waiting retries, which copies carry next to their cursors.
#[must_use]
pub fn is_retry_page(name: &str) -> bool {
    name.starts_with('!')
}
