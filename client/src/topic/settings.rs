//! A topic's settings, which are Kafka's: their names, values and defaults.

use std::collections::BTreeMap;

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
/// Whether Kafka's consumers get the producer's time or the leader's.
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// All settings together have to fit into a log's attributes.
const MAX_VALUE_BYTES: usize = 1024;
const INT_MAX: i64 = i32::MAX as i64;
const UNLIMITED: &str = "9223372036854775807";

/// The values that a setting takes.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// One of these words.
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

/// Those of Apache Kafka 4.4. Four defaults differ, because they describe what happens here: records don't expire,
/// timestamps may be in the future, a record has at most 1 MiB, and compaction doesn't wait for a ratio.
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
    ("flush.messages", Kind::Long(1), UNLIMITED),
    ("flush.ms", Kind::Long(0), UNLIMITED),
    ("follower.replication.throttled.replicas", Kind::List(&[]), ""),
    ("index.interval.bytes", Kind::Int(0, INT_MAX), "4096"),
    ("leader.replication.throttled.replicas", Kind::List(&[]), ""),
    ("local.retention.bytes", Kind::Long(-2), "-2"),
    ("local.retention.ms", Kind::Long(-2), "-2"),
    (MAX_COMPACTION_LAG_MS, Kind::Long(1), UNLIMITED),
    (MAX_DECOMPRESSED_BYTES, Kind::Int(1, 2_147_483_639), "1048576"),
    (MAX_MESSAGE_BYTES, Kind::Int(0, INT_MAX), "1048588"),
    (TIMESTAMP_AFTER_MAX_MS, Kind::Long(0), UNLIMITED),
    (TIMESTAMP_BEFORE_MAX_MS, Kind::Long(0), UNLIMITED),
    (TIMESTAMP_TYPE, Kind::OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime"),
    ("min.cleanable.dirty.ratio", Kind::Ratio, "0.0"),
    (MIN_COMPACTION_LAG_MS, Kind::Long(0), "0"),
    ("min.insync.replicas", Kind::Int(1, INT_MAX), "1"),
    ("preallocate", Kind::Boolean, "false"),
    ("remote.copy.lag.bytes", Kind::Long(-1), "-1"),
    ("remote.copy.lag.ms", Kind::Long(-1), "0"),
    ("remote.log.copy.disable", Kind::Boolean, "false"),
    ("remote.log.delete.on.disable", Kind::Boolean, "false"),
    ("remote.storage.enable", Kind::Boolean, "false"),
    (RETENTION_BYTES, Kind::Long(i64::MIN), "-1"),
    (RETENTION_MS, Kind::Long(-1), "-1"),
    (SEGMENT_BYTES, Kind::Int(1 << 20, INT_MAX), "1073741824"),
    ("segment.index.bytes", Kind::Int(4, INT_MAX), "10485760"),
    ("segment.jitter.ms", Kind::Long(0), "0"),
    (SEGMENT_MS, Kind::Long(1), "604800000"),
    ("unclean.leader.election.enable", Kind::Boolean, "false"),
];

/// These behave like their defaults, whatever they are set to.
const FIXED: &[&str] = &[
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "errors.deadletterqueue.group.enable",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.cleanable.dirty.ratio",
    "min.insync.replicas",
    "remote.storage.enable",
    "unclean.leader.election.enable",
];

/// These can't raise the limit on a record's size, which their defaults describe.
const AT_MOST_DEFAULT: &[&str] = &[MAX_DECOMPRESSED_BYTES, MAX_MESSAGE_BYTES];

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
        match limit {
            Some(limit) => self.0.insert(name, limit.min(i64::MAX.unsigned_abs()).to_string()),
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

    /// Replaces each value that can't be honoured with the one that describes what happens.
    #[must_use]
    pub fn real(mut self) -> Self {
        let defaults = Self::default();
        let is_lowered = |name| self.number(name) < defaults.number(name);
        let capped: Vec<_> = AT_MOST_DEFAULT.iter().filter(|name| !is_lowered(name)).collect();
        for name in FIXED.iter().chain(capped) {
            if let Some(value) = self.0.get_mut(name) {
                defaults.value(name).clone_into(value);
            }
        }
        // Records without their producer's times are stored plain. Gateways compress only those of tables.
        let is_plain = !self.compacts() && self.value(TIMESTAMP_TYPE) == "LogAppendTime";
        if is_plain && self.value(COMPRESSION_TYPE) != "producer" {
            self.0.insert(COMPRESSION_TYPE, "uncompressed".to_owned());
        }
        self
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
        ] {
            let mut settings = Settings::default();
            let refused = matches!(settings.set(name, value), Err(TopicError::InvalidSetting(_)));
            assert_eq!(settings.given(name), expected, "{name}={value}");
            assert_eq!(refused, expected.is_none());
        }
    }

    #[test]
    fn a_value_that_is_not_honoured_is_replaced_with_the_real_one() {
        for (name, value, real) in [
            (MAX_MESSAGE_BYTES, "10485760", "1048588"),
            (MAX_MESSAGE_BYTES, "2000", "2000"),
            ("min.insync.replicas", "2", "1"),
            (COMPRESSION_TYPE, "gzip", "gzip"),
            (RETENTION_MS, "5", "5"),
        ] {
            let mut settings = Settings::default();
            settings.set(name, value).unwrap();
            assert_eq!(settings.real().iter().collect::<Vec<_>>(), [(name, real)]);
        }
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
            value in " ?[-+]?[0-9]{0,20}|[01]\\.[0-9]{1,9}|((compact|delete| |é),?){0,4}|\\PC{0,120}",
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
