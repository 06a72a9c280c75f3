//! Names of topics, and what the attributes of their logs mean.

use kafka_protocol::ResponseError;
use quorate_client::{Attributes, LogInfo, attributes_of};
use uuid::Uuid;

use super::{limits, settings::Settings};
use crate::refusal::Refusal;

/// With the longest name, the last partition's log just has a valid name.
pub(super) const MAX_PARTITIONS: i32 = 10_000;
const MAX_NAME_BYTES: usize = 249;

/// Of `T`: a random id. The incarnation can't serve, because a restore or a forced promotion changes it.
const ID: &str = "kafka.id";
/// Of `T`. Absent: 1.
const PARTITIONS: &str = "kafka.partitions";
/// Of `T`: its deletion has begun.
const DELETING: &str = "kafka.deleting";
/// Of `T`: some of the logs may not have the limits that the settings ask for yet.
const APPLYING: &str = "kafka.applying";
/// Of `T`: the topic was created as a compacted one, so the settings decide how its tables' logs are trimmed.
const COMPACTS: &str = "kafka.compacts";
/// Of `T`, followed by a setting's name.
const SETTING: &str = "kafka.config.";
/// Of `T/n`: the id of its topic.
const PARTITION_OF: &str = "kafka.partition_of";

/// The log of a partition.
pub(crate) fn log_name(topic: &str, index: i32) -> String {
    match index {
        0 => topic.to_owned(),
        _ => format!("{topic}/{index}"),
    }
}

/// Kafka's rule. It excludes `/`, and so hides partitions and the logs below `_kafka/` and `_quorate/`.
pub(super) fn is_topic_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.len() <= MAX_NAME_BYTES && name.bytes().all(allowed)
}

pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    if is_topic_name(name) {
        return Ok(());
    }
    let rule = format!(
        "a topic's name is 1 to {MAX_NAME_BYTES} of A-Z a-z 0-9 . _ -, and neither \".\" nor \"..\""
    );
    Err(Refusal::new(ResponseError::InvalidTopicException, rule))
}

pub(super) fn check_index(name: &str, partitions: i32, index: i32) -> Result<(), Refusal> {
    if (0..partitions).contains(&index) {
        return Ok(());
    }
    let message = format!("{name:?} has the partitions 0 to {}, but not {index}", partitions - 1);
    Err(Refusal::new(ResponseError::UnknownTopicOrPartition, message))
}

pub(super) fn unknown(name: &str) -> Refusal {
    Refusal::new(ResponseError::UnknownTopicOrPartition, format!("there is no topic {name:?}"))
}

/// The id of the topic for which `log` was created, if it is marked as a partition of a topic named `topic`.
pub(super) fn partition_of(topic: &str, log: &LogInfo) -> Option<Uuid> {
    let index: i32 = log.name.strip_prefix(topic)?.strip_prefix('/')?.parse().ok()?;
    if index < 1 || log.name != log_name(topic, index) {
        return None;
    }
    attributes_of(log).0.get(PARTITION_OF)?.parse().ok()
}

/// The attributes of a partition of the topic with this id.
pub(super) fn mark(id: Uuid) -> Attributes {
    Attributes::from([(PARTITION_OF.to_owned(), id.to_string())])
}

/// The settings in the attributes of a topic's first log. A table is compacted, whatever they say.
pub(super) fn stored_settings(log: &LogInfo) -> Settings {
    let entries = log.attributes.iter().flat_map(|attributes| &attributes.entries);
    let mut settings = Settings::stored(
        entries.filter_map(|entry| Some((entry.name.strip_prefix(SETTING)?, entry.value.as_str()))),
    );
    if log.table.is_some() {
        settings.set_compact();
    }
    settings
}

/// A topic, as its first log describes it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Topic {
    pub log: LogInfo,
    /// A log that was not created by `CreateTopics` gets one with its second partition.
    pub id: Option<Uuid>,
    pub partitions: i32,
    pub deleting: bool,
    pub applying: bool,
    pub compacts: bool,
    /// What the topic is meant to have. Unless a change is being applied, that is the log's own retention.
    pub settings: Settings,
}

impl Topic {
    /// A topic that is about to be created.
    pub fn new(name: &str, partitions: i32, settings: Settings) -> Self {
        let compacts = settings.compacts() && !settings.deletes();
        let table = compacts.then(Default::default);
        let log = LogInfo { name: name.to_owned(), table, ..LogInfo::default() };
        let id = Some(Uuid::new_v4());
        Self { log, id, partitions, deleting: false, applying: false, compacts, settings }
    }

    pub fn of(log: LogInfo) -> Result<Self, Refusal> {
        let (attributes, _) = attributes_of(&log);
        let id = attributes.get(ID).and_then(|id| id.parse().ok());
        let most = if id.is_some() { MAX_PARTITIONS } else { 1 };
        let partitions = attributes.get(PARTITIONS).map_or(Some(1), |count| count.parse().ok());
        let partitions = partitions.filter(|count| (1..=most).contains(count)).ok_or_else(|| {
            let message = format!(
                "the attributes {ID} and {PARTITIONS} of the log {:?} are invalid; correct them",
                log.name
            );
            Refusal::new(ResponseError::UnknownServerError, message)
        })?;
        let settings = stored_settings(&log);
        let mut topic = Self {
            log,
            id,
            partitions,
            deleting: attributes.contains_key(DELETING),
            applying: attributes.contains_key(APPLYING),
            compacts: attributes.contains_key(COMPACTS),
            settings,
        };
        if !topic.applying {
            topic.settings = limits::in_effect(&topic);
        }
        Ok(topic)
    }

    pub fn name(&self) -> &str {
        &self.log.name
    }

    pub fn is_table(&self) -> bool {
        self.log.table.is_some()
    }

    /// Whether a mirror or a restore writes the topic's logs.
    pub fn is_copy(&self) -> bool {
        !self.log.mirror.is_empty() || !self.log.copying.is_empty()
    }

    /// Whether `log` is one of the partitions after the first.
    pub fn owns(&self, log: &LogInfo) -> bool {
        self.id.is_some() && partition_of(self.name(), log) == self.id
    }

    /// The attributes that the first log needs in order to describe this topic. Those of other programs stay.
    pub fn attributes(&self) -> Attributes {
        let (mut attributes, _) = attributes_of(&self.log);
        attributes.retain(|name, _| !name.starts_with(SETTING));
        let flag = |is_set: bool| is_set.then(|| "true".to_owned());
        for (name, value) in [
            (ID, self.id.map(|id| id.to_string())),
            (PARTITIONS, Some(self.partitions.to_string())),
            (DELETING, flag(self.deleting)),
            (APPLYING, flag(self.applying)),
            (COMPACTS, flag(self.compacts)),
        ] {
            match value {
                Some(value) => attributes.insert(name.to_owned(), value),
                None => attributes.remove(name),
            };
        }
        let settings = self.settings.iter();
        attributes.extend(settings.map(|(name, value)| (format!("{SETTING}{name}"), value.into())));
        attributes
    }
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_proto::v1 as wire;

    use super::*;

    pub fn log_with(name: &str, attributes: Attributes) -> LogInfo {
        let entries = attributes.into_iter().map(|(name, value)| wire::Attribute { name, value });
        let attributes = Some(wire::Attributes { entries: entries.collect(), version: 1 });
        LogInfo { name: name.to_owned(), attributes, ..LogInfo::default() }
    }

    #[test]
    fn only_names_that_kafka_allows_are_topics() {
        let longest = "x".repeat(MAX_NAME_BYTES);
        for name in ["a", "A.b_c-9", "...", "_schemas", &longest] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
        let too_long = format!("{longest}x");
        for name in ["", ".", "..", "a/1", "_kafka/brokers", "{a}", "a:b", "a b", "é", &too_long] {
            let refused = check_name(name).unwrap_err();
            assert_eq!(refused.error, ResponseError::InvalidTopicException, "{name}");
        }
        assert!(log_name(&longest, MAX_PARTITIONS - 1).len() <= 255);
    }

    #[test]
    fn a_topic_owns_only_logs_with_its_own_mark_whatever_their_incarnations() {
        let topic = Topic::new("t", 3, Settings::default());
        let own = mark(topic.id.unwrap());
        let restored = LogInfo { incarnation: 77, ..log_with("t", topic.attributes()) };
        let topic = Topic::of(restored).unwrap();
        assert!(topic.owns(&log_with("t/2", own.clone())));
        for name in ["t/02", "t/+2", "t/0", "t/-1", "t/2/x", "tt/2", "u/2"] {
            assert!(!topic.owns(&log_with(name, own.clone())), "{name}");
        }
        assert!(!topic.owns(&log_with("t/2", mark(Uuid::new_v4()))));
        let plain = Topic::of(log_with("t", Attributes::new())).unwrap();
        for topic in [topic, plain] {
            assert!(!topic.owns(&log_with("t/2", Attributes::new())));
        }
    }

    #[test]
    fn attributes_of_other_programs_stay() {
        let theirs = Attributes::from([("team".to_owned(), "billing".to_owned())]);
        let mut topic = Topic::of(log_with("t", theirs)).unwrap();
        assert_eq!((topic.partitions, topic.id), (1, None));
        topic.settings.set("segment.ms", "5").unwrap();
        topic.deleting = true;
        let stored = Topic::of(log_with("t", topic.attributes())).unwrap();
        assert_eq!(stored.attributes()["team"], "billing");
        assert_eq!((stored.deleting, stored.settings), (true, topic.settings));
    }

    #[test]
    fn a_count_that_is_out_of_range_is_refused() {
        for count in ["0", "-1", "10001", "many"] {
            let mut attributes = Topic::new("t", 1, Settings::default()).attributes();
            attributes.insert(PARTITIONS.to_owned(), count.to_owned());
            assert!(Topic::of(log_with("t", attributes)).is_err(), "{count}");
        }
    }
}
