//! A topic's settings, which are Kafka's: their names, values and defaults.

use std::collections::{BTreeMap, HashMap};

use super::TopicError;

/// Whether old records are compacted, deleted, or both.
pub const POLICY: &str = "cleanup.policy";
/// The codec with which Kafka's consumers get new records.
pub const COMPRESSION_TYPE: &str = "compression.type";
/// How long a compacted topic keeps tombstones.
pub const DELETE_RETENTION_MS: &str = "delete.retention.ms";
/// The longest time for which a record stays uncompacted.
pub const MAX_COMPACTION_LAG_MS: &str = "max.compaction.lag.ms";
/// The largest record that Kafka's producers may send in a compressed batch.
pub const MAX_DECOMPRESSED_BYTES: &str = "max.decompressed.message.bytes";
/// The largest batch that Kafka's producers may send.
pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
/// The number of replicas that must have a record before it is acknowledged.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// The shortest time for which a record stays uncompacted.
pub const MIN_COMPACTION_LAG_MS: &str = "min.compaction.lag.ms";
/// The size up to which each partition keeps records.
pub const RETENTION_BYTES: &str = "retention.bytes";
/// The age up to which records are kept.
pub const RETENTION_MS: &str = "retention.ms";
/// The size of a partition's uncompacted part.
pub const SEGMENT_BYTES: &str = "segment.bytes";
/// The age of a partition's uncompacted part.
pub const SEGMENT_MS: &str = "segment.ms";
/// How far in the future the timestamp of a Kafka producer's record may be.
pub const TIMESTAMP_AFTER_MAX_MS: &str = "message.timestamp.after.max.ms";
/// How far in the past it may be.
pub const TIMESTAMP_BEFORE_MAX_MS: &str = "message.timestamp.before.max.ms";
/// Kafka 3's bound for both directions. It applies to each that has no bound of its own.
pub const TIMESTAMP_DIFFERENCE_MAX_MS: &str = "message.timestamp.difference.max.ms";
/// Whether Kafka's consumers get the producer's time or the leader's.
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";

pub(super) const DOWNCONVERSION: &str = "message.downconversion.enable";
pub(super) const FORMAT_VERSION: &str = "message.format.version";

/// The settings that decide which records are deleted. Only a change that names one of them changes it.
pub(super) const LIMITS: [&str; 5] =
    [POLICY, RETENTION_MS, RETENTION_BYTES, DELETE_RETENTION_MS, MIN_COMPACTION_LAG_MS];

/// All settings together have to fit into a log's attributes.
const MAX_VALUE_BYTES: usize = 1024;
const INT_MAX: i64 = i32::MAX as i64;
const UNLIMITED: &str = "9223372036854775807";

/// The values that a setting takes.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// One of these words. If there are none, a version of Kafka, such as `2.8-IV1`.
    OneOf(&'static [&'static str]),
    /// The least and the greatest.
    Int(i64, i64),
    /// The least.
    Long(i64),
    /// From 0 to 1.
    Ratio,
    /// Some of these, separated by commas. If there are none, any items.
    List(&'static [&'static str]),
}

/// A setting's name, kind and default.
pub type Definition = (&'static str, Kind, &'static str);

/// Those of Apache Kafka 2.8 to 4.4, each with the widest range that one of these versions allows. Five defaults differ,
/// because they describe what happens here: records don't expire, timestamps may be in the future, a record has at most
/// 10 MiB, compaction doesn't wait for a ratio, and nothing is converted to old formats.
pub const DEFINITIONS: &[Definition] = &[
    (POLICY, Kind::List(&["compact", "delete"]), "delete"),
    ("compression.gzip.level", Kind::Int(-1, 9), "-1"),
    ("compression.lz4.level", Kind::Int(1, 17), "9"),
    (
        COMPRESSION_TYPE,
        Kind::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        "producer",
    ),
    ("compression.zstd.level", Kind::Int(-131_072, 22), "3"),
    (DELETE_RETENTION_MS, Kind::Long(0), "86400000"),
    ("errors.deadletterqueue.group.enable", Kind::Boolean, "false"),
    ("file.delete.delay.ms", Kind::Long(0), "60000"),
    ("flush.messages", Kind::Long(0), UNLIMITED),
    ("flush.ms", Kind::Long(0), UNLIMITED),
    ("follower.replication.throttled.replicas", Kind::List(&[]), ""),
    ("index.interval.bytes", Kind::Int(0, INT_MAX), "4096"),
    ("leader.replication.throttled.replicas", Kind::List(&[]), ""),
    ("local.retention.bytes", Kind::Long(-2), "-2"),
    ("local.retention.ms", Kind::Long(-2), "-2"),
    (MAX_COMPACTION_LAG_MS, Kind::Long(1), UNLIMITED),
    (MAX_DECOMPRESSED_BYTES, Kind::Int(1, 2_147_483_639), "10485760"),
    (MAX_MESSAGE_BYTES, Kind::Int(0, INT_MAX), "1048588"),
    (DOWNCONVERSION, Kind::Boolean, "false"),
    (FORMAT_VERSION, Kind::OneOf(&[]), "3.0-IV1"),
    (TIMESTAMP_AFTER_MAX_MS, Kind::Long(0), UNLIMITED),
    (TIMESTAMP_BEFORE_MAX_MS, Kind::Long(0), UNLIMITED),
    (TIMESTAMP_DIFFERENCE_MAX_MS, Kind::Long(0), UNLIMITED),
    (TIMESTAMP_TYPE, Kind::OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime"),
    ("min.cleanable.dirty.ratio", Kind::Ratio, "0.0"),
    (MIN_COMPACTION_LAG_MS, Kind::Long(0), "0"),
    (MIN_INSYNC_REPLICAS, Kind::Int(1, INT_MAX), "1"),
    ("preallocate", Kind::Boolean, "false"),
    ("remote.copy.lag.bytes", Kind::Long(-1), "-1"),
    ("remote.copy.lag.ms", Kind::Long(-1), "0"),
    ("remote.log.copy.disable", Kind::Boolean, "false"),
    ("remote.log.delete.on.disable", Kind::Boolean, "false"),
    ("remote.storage.enable", Kind::Boolean, "false"),
    (RETENTION_BYTES, Kind::Long(i64::MIN), "-1"),
    (RETENTION_MS, Kind::Long(-1), "-1"),
    (SEGMENT_BYTES, Kind::Int(14, INT_MAX), "1073741824"),
    ("segment.index.bytes", Kind::Int(0, INT_MAX), "10485760"),
    ("segment.jitter.ms", Kind::Long(0), "0"),
    (SEGMENT_MS, Kind::Long(1), "604800000"),
    ("unclean.leader.election.enable", Kind::Boolean, "false"),
];

/// Whether Kafka 4 has dropped this setting. Lists leave it out unless it was given a value, because a tool that copies
/// all settings to such a Kafka would be refused.
#[must_use]
pub fn is_obsolete(name: &str) -> bool {
    [DOWNCONVERSION, FORMAT_VERSION, TIMESTAMP_DIFFERENCE_MAX_MS].contains(&name)
}

pub(super) fn invalid(message: impl Into<String>) -> TopicError {
    TopicError::InvalidSetting(message.into())
}

fn define(name: &str) -> Result<&'static Definition, TopicError> {
    let found = DEFINITIONS.iter().find(|(known, ..)| *known == name);
    found.ok_or_else(|| invalid(format!("topics have no setting {name:.100}")))
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Whether the text is two or more numbers with dots between them, perhaps followed by `-IV` and a number.
fn is_version(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let (release, step) = text.split_once("-IV").unwrap_or((text, "0"));
    release.contains('.') && release.split('.').all(is_number) && is_number(step)
}

impl Kind {
    /// The value in its usual spelling, or what it should have been.
    fn parse(self, value: &str) -> Result<String, String> {
        let number = |least: i64, most: i64| match value.parse() {
            Ok(number) if (least..=most).contains(&number) => Ok(number.to_string()),
            _ => Err(format!("a whole number from {least} to {most}")),
        };
        match self {
            _ if value.len() > MAX_VALUE_BYTES => Err(format!("at most {MAX_VALUE_BYTES} bytes")),
            Self::Boolean => Self::OneOf(&["true", "false"]).parse(&value.to_ascii_lowercase()),
            Self::OneOf([]) if is_version(value) => Ok(value.to_owned()),
            Self::OneOf([]) => Err("a version of Kafka, such as 3.0-IV1".to_owned()),
            Self::OneOf(words) if words.contains(&value) => Ok(value.to_owned()),
            Self::OneOf(words) => Err(format!("one of {}", words.join(", "))),
            Self::Int(least, most) => number(least, most),
            Self::Long(least) => number(least, i64::MAX),
            Self::Ratio => match value.parse::<f64>() {
                Ok(ratio) if (0.0..=1.0).contains(&ratio) => Ok(format!("{ratio:?}")),
                _ => Err("a number from 0 to 1".to_owned()),
            },
            Self::List(words) => {
                let mut list = Vec::new();
                for item in items(value) {
                    if !words.is_empty() && !words.contains(&item) {
                        return Err(format!("a list of {}", words.join(" and ")));
                    }
                    if !list.contains(&item) {
                        list.push(item);
                    }
                }
                Ok(list.join(","))
            }
        }
    }
}

/// The settings that were given a value. Each value is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, String>);

impl Settings {
    /// Leaves out what this release can't have stored, so that the topic stays usable.
    pub(super) fn stored<'a, 'b>(stored: impl Iterator<Item = (&'a str, &'b str)>) -> Self {
        let valid = stored.filter_map(|(name, value)| {
            let (name, kind, _) = define(name).ok()?;
            Some((*name, kind.parse(value).ok()?))
        });
        Self(valid.collect())
    }

    /// Checks settings that have arrived in a message.
    ///
    /// # Errors
    /// [`TopicError::InvalidSetting`]
    pub fn from_wire(given: &HashMap<String, String>) -> Result<Self, TopicError> {
        let mut settings = Self::default();
        for (name, value) in given {
            settings.set(name, value)?;
        }
        Ok(settings)
    }

    /// The settings for a message.
    pub fn to_wire(&self) -> HashMap<String, String> {
        self.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// The value, unless the setting has its default because it was never given one.
    pub fn given(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// `name` is one of [`DEFINITIONS`].
    pub fn value(&self, name: &str) -> &str {
        self.given(name).unwrap_or_else(|| define(name).expect("the setting is defined").2)
    }

    /// `name` is one of the whole numbers of [`DEFINITIONS`].
    pub fn number(&self, name: &str) -> i64 {
        self.value(name).parse().expect("values are checked when they are set")
    }

    /// Whether the policy includes `compact`.
    pub fn compacts(&self) -> bool {
        items(self.value(POLICY)).any(|item| item == "compact")
    }

    /// Whether the policy includes `delete`.
    pub fn deletes(&self) -> bool {
        items(self.value(POLICY)).any(|item| item == "delete")
    }

    /// The bound that applies for [`TIMESTAMP_BEFORE_MAX_MS`] or [`TIMESTAMP_AFTER_MAX_MS`], by Kafka 3's rule.
    pub fn timestamp_bound_ms(&self, name: &str) -> i64 {
        match self.number(name) {
            i64::MAX => self.number(TIMESTAMP_DIFFERENCE_MAX_MS),
            own => own,
        }
    }

    /// Sets a value, or fails if the name or the value is invalid.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), TopicError> {
        let (name, kind, _) = define(name)?;
        let value = kind.parse(value.trim()).map_err(|expected| {
            invalid(format!("{name} must be {expected}, but is \"{value:.100}\""))
        })?;
        self.0.insert(name, value);
        Ok(())
    }

    /// Sets a limit that a log has. `None`: it has none.
    pub(super) fn set_limit(&mut self, name: &'static str, limit: Option<u64>) {
        let value = limit.map(|limit| limit.min(i64::MAX.unsigned_abs()).to_string());
        self.put(name, value.as_deref());
    }

    /// Sets a value that is known to be valid, or removes it.
    pub(super) fn put(&mut self, name: &'static str, value: Option<&str>) {
        match value {
            Some(value) => self.0.insert(name, value.to_owned()),
            None => self.0.remove(name),
        };
    }

    pub(super) fn set_policy(&mut self, policy: &'static str) {
        self.0.insert(POLICY, policy.to_owned());
    }

    /// Gives a setting its default.
    pub fn reset(&mut self, name: &str) -> Result<(), TopicError> {
        self.0.remove(define(name)?.0);
        Ok(())
    }

    /// Adds items to a list.
    pub fn append(&mut self, name: &str, more: &str) -> Result<(), TopicError> {
        let list = format!("{},{more}", self.list(name)?);
        self.set(name, &list)
    }

    /// Removes items from a list.
    pub fn subtract(&mut self, name: &str, less: &str) -> Result<(), TopicError> {
        let list = self.list(name)?;
        let less = Kind::List(&[])
            .parse(less)
            .map_err(|at_most| invalid(format!("{name} takes {at_most}")))?;
        let kept: Vec<_> =
            items(list).filter(|item| items(&less).all(|gone| gone != *item)).collect();
        self.set(name, &kept.join(","))
    }

    fn list(&self, name: &str) -> Result<&str, TopicError> {
        match define(name)? {
            (_, Kind::List(_), _) => Ok(self.value(name)),
            _ => Err(invalid(format!("{name} is not a list, so it can only be set or deleted"))),
        }
    }

    /// Checks what concerns several settings.
    pub fn check(&self) -> Result<(), TopicError> {
        if self.number(MIN_COMPACTION_LAG_MS) > self.number(MAX_COMPACTION_LAG_MS) {
            let message =
                format!("{MIN_COMPACTION_LAG_MS} must not exceed {MAX_COMPACTION_LAG_MS}");
            return Err(invalid(message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn every_default_is_valid() {
        for (name, kind, default) in DEFINITIONS {
            assert_eq!(kind.parse(default).as_deref(), Ok(*default), "{name}");
        }
    }

    #[test]
    fn values_are_checked_and_get_their_usual_spelling() {
        for (name, value, expected) in [
            (RETENTION_MS, " +060 ", Some("60")),
            (RETENTION_MS, "-2", None),
            (RETENTION_MS, "9223372036854775808", None),
            (RETENTION_MS, "", None),
            (MAX_MESSAGE_BYTES, "2147483648", None),
            (POLICY, "delete, compact,delete", Some("delete,compact")),
            (POLICY, "shred", None),
            (TIMESTAMP_TYPE, "logappendtime", None),
            ("preallocate", "TRUE", Some("true")),
            ("min.cleanable.dirty.ratio", "1", Some("1.0")),
            ("min.cleanable.dirty.ratio", "NaN", None),
            ("retention.days", "1", None),
            (FORMAT_VERSION, "3.0-IV1", Some("3.0-IV1")),
            (FORMAT_VERSION, "0.10.2", Some("0.10.2")),
            (FORMAT_VERSION, "3", None),
            (FORMAT_VERSION, "3.0-IV", None),
            (DOWNCONVERSION, "true", Some("true")),
            (SEGMENT_BYTES, "14", Some("14")),
        ] {
            let mut settings = Settings::default();
            let refused = matches!(settings.set(name, value), Err(TopicError::InvalidSetting(_)));
            assert_eq!(settings.given(name), expected, "{name}={value}");
            assert_eq!(refused, expected.is_none());
        }
    }

    #[test]
    fn kafka_3s_bound_for_timestamps_applies_where_there_is_no_other() {
        let mut settings = Settings::default();
        settings.set(TIMESTAMP_DIFFERENCE_MAX_MS, "5").unwrap();
        settings.set(TIMESTAMP_BEFORE_MAX_MS, UNLIMITED).unwrap();
        settings.set(TIMESTAMP_AFTER_MAX_MS, "9").unwrap();
        assert_eq!(settings.timestamp_bound_ms(TIMESTAMP_BEFORE_MAX_MS), 5);
        assert_eq!(settings.timestamp_bound_ms(TIMESTAMP_AFTER_MAX_MS), 9);
    }

    #[test]
    fn append_and_subtract_start_from_the_default_and_can_be_repeated() {
        let mut settings = Settings::default();
        for _ in 0..2 {
            settings.append(POLICY, "compact").unwrap();
            assert_eq!(settings.value(POLICY), "delete,compact");
        }
        for _ in 0..2 {
            settings.subtract(POLICY, "delete").unwrap();
            assert_eq!(settings.value(POLICY), "compact");
        }
        assert!(settings.append(POLICY, "shred").is_err());
        assert!(settings.append(RETENTION_MS, "1").is_err());
        assert!(settings.subtract(RETENTION_MS, "1").is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn whatever_is_accepted_reads_back_unchanged(
            (name, kind, _) in proptest::sample::select(DEFINITIONS),
            value in " ?[-+]?[0-9]{0,20}|[01]\\.[0-9]{1,9}(-IV[0-9]?)?|((compact|delete| |é),?){0,4}|\\PC{0,120}",
        ) {
            let mut settings = Settings::default();
            if settings.set(name, &value).is_ok() {
                prop_assert_eq!(&Settings::stored(settings.iter()), &settings);
            }
            if let Kind::Int(least, _) | Kind::Long(least) = kind {
                prop_assert!(settings.number(name) >= least);
            }
        }
    }
}
