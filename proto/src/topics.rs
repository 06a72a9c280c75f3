//! The stored form of a topic: the names of its logs, and their attributes.
//!
//! Partition 0 of the topic `T` is the log `T`, and partition n is the log `T/n`. A log without
//! these attributes is a topic of one partition. Stored data depends on all of this, so none of it
//! may change.

use crate::{
    reserved::{CLUSTER_LOG_PREFIX, KAFKA_LOG_PREFIX},
    v1::LogInfo,
};

/// With the longest name, the last partition's log just has a valid name.
pub const MAX_PARTITIONS: u32 = 10_000;
/// Kafka's limit on a topic's name.
pub const MAX_NAME_BYTES: usize = 249;

/// The names of all these attributes begin with this. Only nodes write them.
pub const PREFIX: &str = "kafka.";
/// Of `T`: a random id. The incarnation can't serve, because a restore or a forced promotion
/// changes it.
pub const ID: &str = "kafka.id";
/// Of `T`: the number of partitions. Absent: 1.
pub const PARTITIONS: &str = "kafka.partitions";
/// Of `T`: the number of partitions that are known to have been created. Absent: 1.
pub const CREATED: &str = "kafka.created";
/// Of `T`: the partitions from [`CREATED`] on are being created.
pub const CREATING: &str = "kafka.creating";
/// Of `T`: its recent growths, the latest first and separated by commas. Each is the number of partitions before it,
/// `@`, and its time in milliseconds since the Unix epoch.
pub const GROWN_FROM: &str = "kafka.grown_from";
/// Of `T`: its deletion has begun.
pub const DELETING: &str = "kafka.deleting";
/// Of `T`: some of the logs may not have the limits that the settings ask for yet.
pub const APPLYING: &str = "kafka.applying";
/// Of `T`: the settings decide how the logs of its tables are trimmed.
pub const COMPACTS: &str = "kafka.compacts";
/// Of `T`, followed by a setting's name.
pub const SETTING: &str = "kafka.config.";
/// Of `T`: the settings that follow the cluster's defaults, separated by commas. `*` stands for all, and `-NAME` takes
/// one out again. Absent: none.
pub const INHERITS: &str = "kafka.inherits";
/// Of `T`, followed by a setting's name: the default that was copied to [`SETTING`]. If the two differ, a program that
/// doesn't know this attribute has given the topic a value of its own.
pub const INHERITED: &str = "kafka.inherited.";
/// Of `T`: identifies the defaults that it follows, and the copy of `T` that began to follow them.
pub const INHERITS_FROM: &str = "kafka.inherits_from";
/// Of `T`: the replication factor that one of Kafka's clients has declared. It changes no replica.
pub const REPLICAS: &str = "kafka.replicas";
/// Of `T/n`: the id of its topic.
pub const PARTITION_OF: &str = "kafka.partition_of";
/// Of the first few `T/n`: the version of the attributes of `T` from which the topic's settings were saved here.
pub const SAVED: &str = "kafka.saved";
/// Of the same logs, followed by a setting's name, or by `compacts` for [`COMPACTS`].
pub const SAVED_SETTING: &str = "kafka.saved.";

/// The name of a partition's log.
#[must_use]
pub fn log_name(topic: &str, index: u32) -> String {
    match index {
        0 => topic.to_owned(),
        _ => format!("{topic}/{index}"),
    }
}

/// The topic and the index, if `log` is named like a partition after the first. Only
/// [`PARTITION_OF`] shows that it is one.
#[must_use]
pub fn split_name(log: &str) -> Option<(&str, u32)> {
    let (topic, digits) = log.rsplit_once('/')?;
    let index = digits.parse().ok().filter(|index| *index < MAX_PARTITIONS)?;
    (!topic.is_empty() && !digits.starts_with(['0', '+'])).then_some((topic, index))
}

/// Kafka's rule for names. It excludes `/`, and with that partitions and internal logs.
#[must_use]
pub fn is_topic_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.len() <= MAX_NAME_BYTES && name.bytes().all(allowed)
}

/// Whether Quorate keeps this log for its own use.
#[must_use]
pub fn is_internal(log: &str) -> bool {
    log.starts_with(KAFKA_LOG_PREFIX) || log.starts_with(CLUSTER_LOG_PREFIX)
}

/// Whether this log holds the state of one site's Kafka gateways, which no link copies.
#[must_use]
pub fn is_site_local(log: &str) -> bool {
    log.starts_with(KAFKA_LOG_PREFIX)
}

/// The value of one attribute.
#[must_use]
pub fn attribute<'a>(log: &'a LogInfo, name: &str) -> Option<&'a str> {
    let entries = &log.attributes.as_ref()?.entries;
    entries.iter().find(|entry| entry.name == name).map(|entry| entry.value.as_str())
}

/// The number of partitions of the topic that begins with this log. `None`: its attributes are
/// invalid.
#[must_use]
pub fn partition_count(first: &LogInfo) -> Option<u32> {
    let most = if attribute(first, ID).is_some() { MAX_PARTITIONS } else { 1 };
    let count = attribute(first, PARTITIONS).map_or(Some(1), |count| count.parse().ok());
    count.filter(|count| (1..=most).contains(count))
}

/// What the log of a partition after the first states about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// At least 1.
    pub index: u32,
    /// The [`ID`] of the topic for which the log was created. A later topic may have its name.
    pub id: &'a str,
}

impl<'a> Mark<'a> {
    /// `None` if the log is not a partition, or is the first.
    #[must_use]
    pub fn of(log: &'a LogInfo) -> Option<Self> {
        let (topic, index) = split_name(&log.name)?;
        Some(Self { topic, index, id: attribute(log, PARTITION_OF)? })
    }
}
