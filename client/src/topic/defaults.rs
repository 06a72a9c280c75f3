//! The cluster's defaults for topics: the settings of Kafka's brokers that can be changed.
//!
//! They may delete records, so they apply only to a topic for which a caller has asked for them.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::{
    reserved::{BROKERS_LOG, DEFAULT_ATTRIBUTE_PREFIX},
    v1::TopicDefaults,
};

use super::{
    Change, Edit, MAX_PARTITIONS, Operation, Pending, Settings, TopicError, Topics, logs,
    settings::{self, DEFINITIONS, Definition, Kind, invalid},
};
use crate::{Consistency, LogInfo, attributes_of};

const AUTO_CREATE: &str = "auto.create.topics.enable";
const PARTITIONS: &str = "num.partitions";
const OFFSETS_RETENTION_MINUTES: &str = "offsets.retention.minutes";

/// Those that no topic has.
const OWN: &[Definition] = &[
    (AUTO_CREATE, Kind::Boolean, "true"),
    (PARTITIONS, Kind::Int(1, MAX_PARTITIONS as i64), "1"),
    (OFFSETS_RETENTION_MINUTES, Kind::Int(1, i32::MAX as i64), "10080"),
];

/// A broker's name for the default of a topic's setting, and the topic's name for it.
const FOR_TOPICS: &[(&str, &str)] = &[
    ("compression.gzip.level", "compression.gzip.level"),
    ("compression.lz4.level", "compression.lz4.level"),
    ("compression.type", settings::COMPRESSION_TYPE),
    ("compression.zstd.level", "compression.zstd.level"),
    ("log.cleaner.delete.retention.ms", settings::DELETE_RETENTION_MS),
    ("log.cleaner.max.compaction.lag.ms", settings::MAX_COMPACTION_LAG_MS),
    ("log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio"),
    ("log.cleaner.min.compaction.lag.ms", settings::MIN_COMPACTION_LAG_MS),
    ("log.cleanup.policy", settings::POLICY),
    ("log.flush.interval.messages", "flush.messages"),
    ("log.flush.interval.ms", "flush.ms"),
    ("log.index.interval.bytes", "index.interval.bytes"),
    ("log.index.size.max.bytes", "segment.index.bytes"),
    ("log.local.retention.bytes", "local.retention.bytes"),
    ("log.local.retention.ms", "local.retention.ms"),
    ("log.message.downconversion.enable", settings::DOWNCONVERSION),
    ("log.message.format.version", settings::FORMAT_VERSION),
    ("log.message.timestamp.after.max.ms", settings::TIMESTAMP_AFTER_MAX_MS),
    ("log.message.timestamp.before.max.ms", settings::TIMESTAMP_BEFORE_MAX_MS),
    ("log.message.timestamp.difference.max.ms", settings::TIMESTAMP_DIFFERENCE_MAX_MS),
    ("log.message.timestamp.type", settings::TIMESTAMP_TYPE),
    ("log.preallocate", "preallocate"),
    ("log.remote.copy.lag.bytes", "remote.copy.lag.bytes"),
    ("log.remote.copy.lag.ms", "remote.copy.lag.ms"),
    ("log.retention.bytes", settings::RETENTION_BYTES),
    ("log.retention.ms", settings::RETENTION_MS),
    ("log.roll.jitter.ms", "segment.jitter.ms"),
    ("log.roll.ms", settings::SEGMENT_MS),
    ("log.segment.bytes", settings::SEGMENT_BYTES),
    ("log.segment.delete.delay.ms", "file.delete.delay.ms"),
    ("max.decompressed.message.bytes", settings::MAX_DECOMPRESSED_BYTES),
    ("message.max.bytes", settings::MAX_MESSAGE_BYTES),
    ("min.insync.replicas", settings::MIN_INSYNC_REPLICAS),
    ("unclean.leader.election.enable", "unclean.leader.election.enable"),
];

/// How long [`Topics::visible_defaults`] may delay an answer that is complete without them.
const VISIBLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The topics' names of the settings that can have a default.
pub(super) fn inheritable() -> impl Iterator<Item = &'static str> {
    FOR_TOPICS.iter().map(|(_, of_topic)| *of_topic)
}

/// A setting, from [`Defaults::describe`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DescribedDefault {
    /// The brokers' name for it.
    pub name: &'static str,
    /// The values that it takes.
    pub kind: Kind,
    /// Its value unless it is given one.
    pub default: &'static str,
    /// Its value, if it was given one.
    pub given: Option<String>,
    /// The topics' name for it, if they have it.
    pub of_topic: Option<&'static str>,
}

/// The settings that were given a value for all brokers; from [`Topics::defaults`]. Each value is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    own: BTreeMap<&'static str, String>,
    for_topics: Settings,
    /// Identifies the log that stores them. It is empty without one.
    id: String,
}

fn unknown(name: &str) -> TopicError {
    // Kafka reads the names with other units only from its file.
    let stem = name.strip_suffix(".hours").or(name.strip_suffix(".minutes"));
    if let Some(in_ms) = stem.map(|stem| format!("{stem}.ms"))
        && Defaults::is_for_topics(&in_ms)
    {
        return invalid(format!("the brokers' {name} can't be changed; set {in_ms} instead"));
    }
    let own = OWN.iter().map(|(name, ..)| *name);
    let known: Vec<_> = own.chain(FOR_TOPICS.iter().map(|(name, _)| *name)).collect();
    invalid(format!("the brokers' {name:.100} can't be changed; these can: {}", known.join(", ")))
}

/// The value in its usual spelling.
fn parse_own((name, kind, _): &Definition, value: &str) -> Result<String, TopicError> {
    let trimmed = value.trim();
    let (parsed, expected) = match *kind {
        Kind::Int(least, most) => {
            let number = trimmed.parse().ok().filter(|number| (least..=most).contains(number));
            let expected = format!("a whole number from {least} to {most}");
            (number.map(|number: i64| number.to_string()), expected)
        }
        _ => {
            let flag = trimmed.to_ascii_lowercase().parse().ok();
            (flag.map(|flag: bool| flag.to_string()), "true or false".to_owned())
        }
    };
    parsed.ok_or_else(|| invalid(format!("{name} must be {expected}, but is \"{value:.100}\"")))
}

impl Topics {
    /// Returns the defaults that the topics of Kafka's clients follow. Other topics get them only on request:
    ///
    /// ```no_run
    /// # use quorate_client::topic::{Settings, Topic, TopicError, Topics};
    /// # async fn create(topics: Topics) -> Result<(), TopicError> {
    /// let defaults = topics.defaults().await?;
    /// topics.create(&Topic::inheriting("orders", defaults.partitions(), Settings::default(), &defaults)).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The log `_kafka/brokers`, which has them, can't be described. That needs the permission `view`.
    pub fn defaults(&self) -> Pending<'_, Defaults> {
        Box::pin(async move {
            let log = logs::describe(&self.client, BROKERS_LOG).await?;
            Ok(log.map(|log| Defaults::of(&log).0).unwrap_or_default())
        })
    }

    /// The defaults as any replica has them, for a description. `None` if there are none, if the caller may not see
    /// them, or if no replica answers within two seconds.
    pub fn visible_defaults(&self) -> BoxFuture<'_, Option<Defaults>> {
        Box::pin(async move {
            // A listing leaves out what the caller may not see, so the nodes count no refusal.
            let client = self.client.with_timeout(VISIBLE_TIMEOUT);
            let any = Consistency::eventual();
            let page = client.list_available_logs(BROKERS_LOG, 1, None, &any).await.ok()?;
            page.logs.iter().find(|log| log.name == BROKERS_LOG).map(|log| Defaults::of(log).0)
        })
    }
}

impl Defaults {
    /// The defaults in the attributes of the log `_kafka/brokers`. Leaves out what this release can't have stored, and
    /// returns the reason for each such setting.
    #[must_use]
    pub fn of(brokers: &LogInfo) -> (Self, Vec<TopicError>) {
        let (attributes, _) = attributes_of(brokers);
        let (defaults, ignored) = Self::stored(attributes.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(DEFAULT_ATTRIBUTE_PREFIX)?, value.as_str()))
        }));
        let id = format!("{}-{}", brokers.created_ms, brokers.incarnation);
        (Self { id, ..defaults }, ignored)
    }

    /// Whether the brokers' setting of this name is a default that topics follow.
    #[must_use]
    pub fn is_for_topics(name: &str) -> bool {
        FOR_TOPICS.iter().any(|(known, _)| *known == name)
    }

    /// The brokers' name for the default of a topic's setting.
    #[must_use]
    pub fn name_for(setting: &str) -> Option<&'static str> {
        FOR_TOPICS.iter().find(|(_, of_topic)| *of_topic == setting).map(|(name, _)| *name)
    }

    /// Checks defaults that have arrived in a message.
    ///
    /// # Errors
    /// [`TopicError::InvalidSetting`]
    pub fn from_wire(defaults: &TopicDefaults) -> Result<Self, TopicError> {
        let for_topics = Settings::from_wire(&defaults.settings)?;
        Ok(Self { own: BTreeMap::new(), for_topics, id: defaults.id.clone() })
    }

    pub(super) fn to_wire(&self) -> TopicDefaults {
        TopicDefaults { id: self.id.clone(), settings: self.for_topics.to_wire() }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    fn stored<'a, 'b>(stored: impl Iterator<Item = (&'a str, &'b str)>) -> (Self, Vec<TopicError>) {
        let mut settings = Self::default();
        let mut ignored = Vec::new();
        for (name, value) in stored {
            if let Err(why) = settings.edit(name, &Operation::Set(value.to_owned())) {
                ignored.push(why);
            }
        }
        (settings, ignored)
    }

    /// The brokers' names of the given settings, and their values.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let own = self.own.iter().map(|(name, value)| (*name, value.as_str()));
        let for_topics = FOR_TOPICS
            .iter()
            .filter_map(|(name, of_topic)| Some((*name, self.for_topics.given(of_topic)?)));
        own.chain(for_topics)
    }

    /// Every setting.
    pub fn describe(&self) -> Vec<DescribedDefault> {
        let own = OWN.iter().map(|&(name, kind, default)| {
            let given = self.own.get(name).cloned();
            DescribedDefault { name, kind, default, given, of_topic: None }
        });
        let for_topics = DEFINITIONS.iter().filter_map(|&(setting, kind, default)| {
            Some(DescribedDefault {
                name: Self::name_for(setting)?,
                of_topic: Some(setting),
                kind,
                default,
                given: self.for_topics.given(setting).map(str::to_owned),
            })
        });
        own.chain(for_topics).collect()
    }

    /// The settings after the change.
    ///
    /// # Errors
    /// [`TopicError::InvalidSetting`]
    pub fn changed(&self, change: &Change) -> Result<Self, TopicError> {
        let mut changed = match change.replaces {
            true => Self { id: self.id.clone(), ..Self::default() },
            false => self.clone(),
        };
        for limit in settings::LIMITS {
            if let Some(value) = self.for_topics.given(limit) {
                changed.for_topics.set(limit, value)?;
            }
        }
        for Edit { name, operation } in &change.edits {
            changed.edit(name, operation)?;
        }
        changed.for_topics.check()?;
        Ok(changed)
    }

    fn edit(&mut self, name: &str, operation: &Operation) -> Result<(), TopicError> {
        if let Some((_, of_topic)) = FOR_TOPICS.iter().find(|(known, _)| *known == name) {
            return match operation {
                Operation::Set(value) => self.for_topics.set(of_topic, value),
                Operation::Reset => self.for_topics.reset(of_topic),
                Operation::Append(items) => self.for_topics.append(of_topic, items),
                Operation::Subtract(items) => self.for_topics.subtract(of_topic, items),
            };
        }
        let definition = OWN.iter().find(|(known, ..)| *known == name);
        let definition = definition.ok_or_else(|| unknown(name))?;
        match operation {
            Operation::Set(value) => self.own.insert(definition.0, parse_own(definition, value)?),
            Operation::Reset => self.own.remove(name),
            Operation::Append(_) | Operation::Subtract(_) => {
                let message = format!("{name} is not a list, so it can only be set or deleted");
                return Err(invalid(message));
            }
        };
        Ok(())
    }

    fn own_value<T: std::str::FromStr>(&self, name: &str) -> T {
        let (.., default) = OWN.iter().find(|(known, ..)| *known == name).expect("it is defined");
        let value = self.own.get(name).map_or(*default, String::as_str);
        value.parse().ok().expect("values are checked when they are set")
    }

    /// Whether a request of Kafka's clients for a missing topic creates it.
    pub fn creates_topics(&self) -> bool {
        self.own_value(AUTO_CREATE)
    }

    /// The number of partitions of a new topic.
    pub fn partitions(&self) -> u32 {
        self.own_value(PARTITIONS)
    }

    /// How long one of Kafka's consumer groups keeps its offsets without members.
    pub fn offsets_retention(&self) -> Duration {
        Duration::from_secs(60 * self.own_value::<u64>(OFFSETS_RETENTION_MINUTES))
    }

    /// The defaults for topics' settings, under the topics' names.
    pub fn for_topics(&self) -> &Settings {
        &self.for_topics
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select, test_runner::RngSeed};

    use super::*;

    fn with(name: &str, value: &str) -> Result<Defaults, TopicError> {
        let edit = Edit { name: name.to_owned(), operation: Operation::Set(value.to_owned()) };
        Defaults::default().changed(&Change { replaces: false, edits: vec![edit] })
    }

    fn names() -> Vec<&'static str> {
        Defaults::default().describe().iter().map(|setting| setting.name).collect()
    }

    #[test]
    fn every_setting_is_described_and_accepts_its_default() {
        assert_eq!(names().len(), OWN.len() + FOR_TOPICS.len());
        for DescribedDefault { name, default, .. } in Defaults::default().describe() {
            assert_eq!(with(name, default).unwrap().iter().collect::<Vec<_>>(), [(name, default)]);
        }
    }

    #[test]
    fn values_are_checked() {
        assert_eq!(with(PARTITIONS, " +12").unwrap().partitions(), 12);
        assert!(!with(AUTO_CREATE, "FALSE").unwrap().creates_topics());
        let retention = with(OFFSETS_RETENTION_MINUTES, "2").unwrap().offsets_retention();
        assert_eq!(retention, Duration::from_secs(120));
        for (name, value, words) in [
            (PARTITIONS, "10001", "from 1 to 10000"),
            (AUTO_CREATE, "yes", "true or false"),
            ("log.retention.ms", "-2", "a whole number"),
            ("log.retention.hours", "1", "set log.retention.ms instead"),
            ("num.io.threads", "1", "these can: auto.create"),
        ] {
            let message = with(name, value).unwrap_err().to_string();
            assert!(message.contains(words), "{message}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn whatever_is_accepted_reads_back_unchanged_and_can_be_used(
            name in select(names()),
            value in " ?[-+]?[0-9]{0,20}|(?i:true|false)|((compact|delete| ),?){0,3}|\\PC{0,20}",
        ) {
            let settings = with(name, &value).unwrap_or_default();
            let (stored, ignored) = Defaults::stored(settings.iter());
            assert!(ignored.is_empty(), "{ignored:?}");
            prop_assert_eq!(&stored, &settings);
            prop_assert!((1..=MAX_PARTITIONS).contains(&settings.partitions()));
            prop_assert!(settings.offsets_retention() >= Duration::from_secs(60));
            prop_assert!(settings.creates_topics() || name == AUTO_CREATE);
        }
    }
}
