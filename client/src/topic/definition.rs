//! Names of topics, and what the attributes of their logs mean.

use quorate_proto::topics::{
    APPLYING, COMPACTS, CREATED, CREATING, DELETING, ID, MAX_NAME_BYTES, MAX_PARTITIONS, Mark,
    PARTITIONS, REPLICAS, SETTING, attribute, is_topic_name, log_name, partition_count,
};
use uuid::Uuid;

use super::{
    Settings, TopicError,
    inheritance::Inheritance,
    limits::{self, Limits},
    partition_for,
    start::in_partition,
};
use crate::{Attributes, Error, LogInfo, attributes_of};

/// Checks that a topic of this name can be created, and used by Kafka's clients.
///
/// # Errors
/// [`TopicError::InvalidName`]
pub fn check_name(name: &str) -> Result<(), TopicError> {
    if is_topic_name(name) {
        return Ok(());
    }
    Err(TopicError::InvalidName(format!(
        "a topic's name is 1 to {MAX_NAME_BYTES} of A-Z a-z 0-9 . _ -, and neither \".\" nor \"..\""
    )))
}

/// Returns `count` if a topic can have so many partitions.
///
/// # Errors
/// [`TopicError::InvalidCount`]
pub fn check_count(count: i64) -> Result<u32, TopicError> {
    u32::try_from(count).ok().filter(|count| (1..=MAX_PARTITIONS).contains(count)).ok_or_else(
        || {
            let message = format!("a topic has 1 to {MAX_PARTITIONS} partitions, not {count}");
            TopicError::InvalidCount(message)
        },
    )
}

/// Returns `index` if a topic with so many partitions has it.
///
/// # Errors
/// [`TopicError::Unknown`]
pub fn check_index(name: &str, partitions: u32, index: i64) -> Result<u32, TopicError> {
    u32::try_from(index).ok().filter(|index| *index < partitions).ok_or_else(|| {
        let last = partitions.saturating_sub(1);
        TopicError::Unknown(format!("{name:?} has the partitions 0 to {last}, but not {index}"))
    })
}

/// The id of the topic for which `log` was created, if that topic had the name `topic`.
pub(super) fn partition_of(topic: &str, log: &LogInfo) -> Option<Uuid> {
    Mark::of(log).filter(|mark| mark.topic == topic)?.id.parse().ok()
}

/// The settings in the attributes of a topic's first log. A table that another program created is
/// compacted, whatever they say.
pub(super) fn stored_settings(log: &LogInfo) -> Settings {
    let entries = log.attributes.iter().flat_map(|attributes| &attributes.entries);
    let mut settings = Settings::stored(
        entries.filter_map(|entry| Some((entry.name.strip_prefix(SETTING)?, entry.value.as_str()))),
    );
    if log.table.is_some() && !follows_settings(log) {
        settings.set_policy("compact");
    }
    settings
}

/// Whether the settings of the topic that begins with `log` decide how its tables are trimmed.
fn follows_settings(log: &LogInfo) -> bool {
    attribute(log, COMPACTS).is_some() || Limits::of(log).cleanup.is_some()
}

/// A topic, as its first log describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// The log of partition 0.
    pub log: LogInfo,
    /// A plain log gets one with its second partition.
    pub id: Option<Uuid>,
    /// The number of partitions.
    pub partitions: u32,
    /// The partitions below this index are known to have been created.
    pub created: u32,
    /// Its creation or growth is under way, or was interrupted.
    pub creating: bool,
    /// Its deletion has begun.
    pub deleting: bool,
    /// Some partitions may not have the limits that the settings ask for yet.
    pub applying: bool,
    /// The settings decide how the logs of its tables are trimmed.
    pub compacts: bool,
    /// What the topic is meant to have, whether declared or [inherited](Self::inherits). Unless a change is being
    /// applied, that is the log's own retention.
    pub settings: Settings,
    pub(super) inheritance: Inheritance,
    pub(super) replicas: Option<u32>,
}

impl Topic {
    /// A topic that is about to be created.
    pub fn new(name: &str, partitions: u32, settings: Settings) -> Self {
        let compacts = settings.compacts();
        let table = compacts.then(Default::default);
        let log = LogInfo { name: name.to_owned(), table, ..LogInfo::default() };
        let id = Some(Uuid::new_v4());
        Self {
            log,
            id,
            partitions,
            created: 1,
            creating: false,
            deleting: false,
            applying: false,
            compacts,
            settings,
            inheritance: Inheritance::default(),
            replicas: None,
        }
    }

    /// The same topic with this [declared replication factor](Self::replicas).
    #[must_use]
    pub fn with_replicas(self, replicas: Option<u32>) -> Self {
        Self { replicas, ..self }
    }

    /// The topic that begins with this log.
    ///
    /// # Errors
    /// [`TopicError::Damaged`]
    pub fn of(log: LogInfo) -> Result<Self, TopicError> {
        let (attributes, _) = attributes_of(&log);
        let id = attributes.get(ID).and_then(|id| id.parse().ok());
        let partitions = partition_count(&log).filter(|count| *count == 1 || id.is_some());
        let partitions = partitions.ok_or_else(|| {
            TopicError::Damaged(format!(
                "the attributes {ID} and {PARTITIONS} of the log {:?} are invalid; remove them, or delete the log",
                log.name
            ))
        })?;
        let created =
            attributes.get(CREATED).map_or(1, |count| count.parse().unwrap_or(partitions));
        let settings = stored_settings(&log);
        let compacts = follows_settings(&log);
        let inheritance = Inheritance::of(&log);
        let replicas = attributes.get(REPLICAS).and_then(|count| count.parse().ok());
        let mut topic = Self {
            inheritance,
            replicas: replicas.filter(|count| *count > 0),
            log,
            id,
            partitions,
            created: created.clamp(1, partitions),
            creating: attributes.contains_key(CREATING),
            deleting: attributes.contains_key(DELETING),
            applying: attributes.contains_key(APPLYING),
            compacts,
            settings,
        };
        if !topic.applying {
            topic.settings = limits::in_effect(&topic);
        }
        Ok(topic)
    }

    /// The topic's name, which is also that of its first log.
    pub fn name(&self) -> &str {
        &self.log.name
    }

    /// The name of a partition's log.
    pub fn log_name(&self, index: u32) -> String {
        log_name(self.name(), index)
    }

    /// Names a partition in the error of a call on its log.
    pub fn in_partition(&self, index: u32, error: Error) -> Error {
        in_partition(self.name(), index, error)
    }

    /// The partition to which Java's client sends this key.
    pub fn partition_for(&self, key: &[u8]) -> u32 {
        partition_for(key, self.partitions)
    }

    /// The replication factor that one of Kafka's clients has declared. The cluster replicates all topics alike.
    pub fn replicas(&self) -> Option<u32> {
        self.replicas
    }

    /// The settings as the first log has them, also while a change is being applied, with the values that were declared
    /// or inherited.
    pub fn stated_settings(&self) -> Settings {
        limits::in_effect(self)
    }

    /// The settings in its attributes, whatever limits the first log has.
    pub fn stored_settings(&self) -> Settings {
        stored_settings(&self.log)
    }

    /// The same settings with their [real](Settings::real) values.
    pub fn settings_in_effect(&self) -> Settings {
        self.stated_settings().real()
    }

    /// Whether the partitions are tables.
    pub fn is_table(&self) -> bool {
        self.log.table.is_some()
    }

    /// Whether it was created as a table, and not as a topic.
    pub(super) fn is_foreign_table(&self) -> bool {
        self.is_table() && !self.compacts
    }

    /// Whether its `cleanup.policy` was stored by a release that could not carry it out. Any
    /// [`Topics::configure`](super::Topics::configure) puts it into effect.
    pub fn awaits_policy(&self) -> bool {
        let lacks_deletion = self.settings.deletes() && Limits::of(&self.log).cleanup.is_none();
        self.settings.compacts() && (!self.is_table() || lacks_deletion) && !self.is_copy()
    }

    /// Whether its first log lacks the retention that its stored settings ask for, as after a restore.
    pub fn is_retention_off(&self) -> bool {
        let stored = Self { settings: stored_settings(&self.log), ..self.clone() };
        self.log.retention.is_none() && Limits::until_compacted(&stored, &self.log).is_some()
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
        // Nodes keep more than "true" in some flags.
        let flag = |name, is_set: bool| {
            (name, is_set.then(|| attribute(&self.log, name).unwrap_or("true").to_owned()))
        };
        for (name, value) in [
            (ID, self.id.map(|id| id.to_string())),
            (PARTITIONS, Some(self.partitions.to_string())),
            (CREATED, (self.created > 1).then(|| self.created.to_string())),
            (REPLICAS, self.replicas.map(|count| count.to_string())),
            flag(CREATING, self.creating),
            flag(DELETING, self.deleting),
            flag(APPLYING, self.applying),
            // In stored topics, a table that only deletes lacks this flag.
            flag(COMPACTS, self.compacts && (self.applying || self.settings.compacts())),
        ] {
            match value {
                Some(value) => attributes.insert(name.to_owned(), value),
                None => attributes.remove(name),
            };
        }
        let settings = self.settings.iter();
        attributes.extend(settings.map(|(name, value)| (format!("{SETTING}{name}"), value.into())));
        self.inheritance.store_in(&mut attributes);
        attributes
    }
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_proto::v1 as wire;

    use super::*;

    fn mark(id: Uuid) -> Attributes {
        Attributes::from([(quorate_proto::topics::PARTITION_OF.to_owned(), id.to_string())])
    }

    pub fn log_with(name: &str, attributes: Attributes) -> LogInfo {
        let entries = attributes.into_iter().map(|(name, value)| wire::Attribute { name, value });
        let attributes = Some(wire::Attributes { entries: entries.collect(), version: 1 });
        LogInfo { name: name.to_owned(), attributes, ..LogInfo::default() }
    }

    #[test]
    fn only_names_that_kafka_allows_are_topics() {
        let longest = "x".repeat(MAX_NAME_BYTES);
        for name in ["a", "A.b_c-9", "...", "_schemas", &longest] {
            assert!(check_name(name).is_ok(), "{name}");
        }
        let too_long = format!("{longest}x");
        for name in ["", ".", "..", "a/1", "_kafka/brokers", "{a}", "a:b", "a b", "é", &too_long] {
            let refused = check_name(name).unwrap_err();
            assert!(matches!(refused, TopicError::InvalidName(_)), "{name}");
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
