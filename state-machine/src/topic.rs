//! What rules, links and answers have to know about topics: the names of partitions, their mark, and their number.
//!
//! `quorate_proto::topics` defines the stored form. This crate doesn't know the wire, so a test of
//! the node compares the two.

use crate::attributes::Attributes;

/// Follows a topic's name in a rule or a pattern.
pub(crate) const SUFFIX: &str = "/#";

/// The attribute of every partition after the first.
pub const PARTITION_OF: &str = "kafka.partition_of";

/// An attribute that the first partition of every topic has.
pub const PARTITIONS: &str = "kafka.partitions";

/// Without this attribute, a log has no other partitions.
const ID: &str = "kafka.id";

const MAX_PARTITIONS: u32 = 10_000;
const MAX_NAME_BYTES: usize = 249;

/// Whether a topic can have this name.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.len() <= MAX_NAME_BYTES && name.bytes().all(allowed)
}

/// The number of partitions, if a log with these attributes is the first of several. Otherwise 0.
pub(crate) fn partitions(attributes: &Attributes) -> u32 {
    let entries = attributes.entries();
    let count = entries.get(PARTITIONS).and_then(|count| count.parse().ok());
    count
        .filter(|count| (2..=MAX_PARTITIONS).contains(count) && entries.contains_key(ID))
        .unwrap_or(0)
}

/// The topic, if `log` is named like one of its partitions after the first.
#[must_use]
pub fn of_partition(log: &str) -> Option<&str> {
    let (topic, digits) = log.rsplit_once('/')?;
    let is_index = digits.parse().is_ok_and(|index: u32| index < MAX_PARTITIONS);
    (is_index && !topic.is_empty() && !digits.starts_with(['0', '+'])).then_some(topic)
}

/// Whether `text` is the topic's pattern, or a name that one of its partitions can have.
pub(crate) fn includes(topic: &str, text: &str) -> bool {
    text == topic || of_partition(text).or(text.strip_suffix(SUFFIX)) == Some(topic)
}

/// Whether a log with these attributes was created as a partition.
#[must_use]
pub fn is_marked(attributes: Option<&Attributes>) -> bool {
    attributes.is_some_and(|attributes| attributes.entries().contains_key(PARTITION_OF))
}

/// Whether a log with these attributes is any partition of a topic, the first included.
pub(crate) fn is_part(attributes: &Attributes) -> bool {
    is_marked(Some(attributes)) || attributes.entries().contains_key(PARTITIONS)
}
