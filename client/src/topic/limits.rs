//! From a topic's settings to the limits of its logs, and back.

use std::time::Duration;

use quorate_proto::v1::{Cleanup, CleanupPolicy};

use crate::{LogInfo, OnFull, Retention, RetentionPolicy, table::TableLimits};

use super::{
    Topic,
    settings::{
        DELETE_RETENTION_MS, MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS, POLICY, RETENTION_BYTES,
        RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS, Settings,
    },
};

/// What a log keeps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Limits {
    /// In a table that compacts, it decides when records are compacted.
    pub retention: Option<RetentionPolicy>,
    pub table: Option<TableLimits>,
    /// `None` for an ordinary log, and for a table that only compacts.
    pub cleanup: Option<Cleanup>,
}

impl Limits {
    pub fn of(log: &LogInfo) -> Self {
        let table = log.table.map(|table| table.limits.unwrap_or_default());
        let cleanup = table.and_then(|limits| limits.cleanup);
        let cleanup = cleanup.filter(|cleanup| cleanup.policy() != CleanupPolicy::Compact);
        Self {
            retention: RetentionPolicy::of(log),
            table: table.as_ref().map(TableLimits::from),
            cleanup: cleanup.map(|cleanup| Cleanup { first_offset: 0, ..cleanup }),
        }
    }

    /// The limits of `log`, with those replaced that the topic's settings decide. A log stays a
    /// table once it has been compacted, because its rows may be all that is left of a key.
    pub fn wanted(topic: &Topic, log: &LogInfo) -> Self {
        let settings = &topic.settings;
        let has = Self::of(log);
        let table = has.table.or(settings.compacts().then(TableLimits::default));
        let keep_deletions = limit(settings, DELETE_RETENTION_MS).map(Duration::from_millis);
        let retention = if topic.is_foreign_table() {
            has.retention.map(|own| with_lag(own, settings))
        } else if settings.compacts() {
            uncompacted(settings).replace_in(has.retention)
        } else {
            kept(settings).replace_in(has.retention)
        };
        Self {
            retention,
            table: table.map(|table| TableLimits { keep_deletions, ..table }),
            cleanup: table.and(cleanup(settings)),
        }
    }

    /// The retention that the topic's settings give an ordinary log, even if it [awaits](Topic::awaits_policy) compaction.
    pub fn until_compacted(topic: &Topic, log: &LogInfo) -> Option<RetentionPolicy> {
        kept_by_log(&topic.settings).replace_in(RetentionPolicy::of(log))
    }
}

/// Whether [`Limits::wanted`] depends on this setting.
pub(super) fn depend_on(topic: &Topic, setting: &str) -> bool {
    match setting {
        POLICY => !topic.is_foreign_table(),
        RETENTION_MS | RETENTION_BYTES => topic.settings.deletes() || !topic.is_table(),
        MAX_COMPACTION_LAG_MS | SEGMENT_MS | SEGMENT_BYTES => topic.compacts,
        MIN_COMPACTION_LAG_MS | DELETE_RETENTION_MS => topic.is_table(),
        _ => false,
    }
}

/// A negative value is no limit.
fn limit(settings: &Settings, name: &str) -> Option<u64> {
    u64::try_from(settings.number(name)).ok()
}

/// An age and a size up to which records stay.
#[derive(Clone, Copy)]
struct Bounds {
    age_ms: Option<u64>,
    bytes: Option<u64>,
}

impl Bounds {
    fn replace_in(self, policy: Option<RetentionPolicy>) -> Option<RetentionPolicy> {
        let mut policy = policy.unwrap_or_default();
        policy.limits.max_age = self.age_ms.map(Duration::from_millis);
        policy.limits.max_bytes = self.bytes;
        (policy != RetentionPolicy::default()).then_some(policy)
    }
}

/// Beyond these bounds, a partition's records are deleted. The cluster's least limit is 1.
fn kept(settings: &Settings) -> Bounds {
    let limit = |name| limit(settings, name).filter(|_| settings.deletes()).map(|most| most.max(1));
    Bounds { age_ms: limit(RETENTION_MS), bytes: limit(RETENTION_BYTES) }
}

/// The same for an ordinary log. Kafka measures the size after compaction, so that limit would
/// delete keys here which Kafka keeps.
fn kept_by_log(settings: &Settings) -> Bounds {
    let kept = kept(settings);
    Bounds { bytes: kept.bytes.filter(|_| !settings.compacts()), ..kept }
}

/// Beyond these bounds, records are compacted. A table's log corresponds to the newest segment,
/// which Kafka doesn't compact either. Records also have to leave it before they can be deleted.
fn uncompacted(settings: &Settings) -> Bounds {
    let limit = |name| limit(settings, name);
    let kept = kept(settings);
    let least_ms = limit(MIN_COMPACTION_LAG_MS);
    let age_ms = limit(SEGMENT_MS).min(limit(MAX_COMPACTION_LAG_MS)).max(least_ms);
    let bytes = match least_ms {
        Some(0) => limit(SEGMENT_BYTES),
        // Young records may leave only if `retention.bytes` deletes them anyway.
        _ => kept.bytes.zip(limit(SEGMENT_BYTES)).map(|(kept, segment)| kept + segment),
    };
    Bounds { age_ms: age_ms.into_iter().chain(kept.age_ms).min(), bytes }
}

/// A table that another program created may have readers that rely on its own retention. So only
/// `min.compaction.lag.ms` changes that, so that nothing younger is trimmed.
fn with_lag(mut own: RetentionPolicy, settings: &Settings) -> RetentionPolicy {
    if let Some(least_ms @ 1..) = limit(settings, MIN_COMPACTION_LAG_MS) {
        let least = Duration::from_millis(least_ms);
        let limits = &mut own.limits;
        if limits.on_full == OnFull::TrimOldest && limits.max_bytes.or(limits.max_records).is_some()
        {
            let max_age = limits.max_age.or(Some(least));
            *limits = Retention { max_age, max_bytes: None, max_records: None, ..*limits };
        }
        limits.max_age = limits.max_age.map(|age| age.max(least));
    }
    own
}

/// The policy for the topic's tables, unless it only compacts.
fn cleanup(settings: &Settings) -> Option<Cleanup> {
    let with = |policy: CleanupPolicy| Cleanup { policy: policy.into(), ..Cleanup::default() };
    let Bounds { age_ms: max_age_ms, bytes: max_bytes } = kept(settings);
    match (settings.compacts(), settings.deletes()) {
        (true, false) => None,
        (true, true) => {
            Some(Cleanup { max_age_ms, max_bytes, ..with(CleanupPolicy::CompactAndDelete) })
        }
        (false, _) => Some(with(CleanupPolicy::Delete)),
    }
}

/// The topic's settings, corrected by what its first log really has: `quorate log retention` changes only that.
pub(super) fn in_effect(topic: &Topic) -> Settings {
    let mut settings = topic.settings.clone();
    let retention = topic.log.retention.unwrap_or_default();
    let mut real = Bounds { age_ms: retention.max_age_ms, bytes: retention.max_bytes };
    if let Some(table) = &topic.log.table {
        let keep_ms = table.limits.and_then(|limits| limits.keep_deletions_ms);
        if keep_ms != limit(&settings, DELETE_RETENTION_MS) {
            settings.set_limit(DELETE_RETENTION_MS, keep_ms);
        }
        let Some(has) = Limits::of(&topic.log).cleanup else {
            // With both policies, the table still awaits its deletion policy.
            if !settings.compacts() {
                settings.set_policy("compact");
            }
            return settings;
        };
        let compacts = has.policy() == CleanupPolicy::CompactAndDelete;
        if cleanup(&settings).is_none_or(|wanted| wanted.policy != has.policy) {
            settings.set_policy(if compacts { "compact,delete" } else { "delete" });
        }
        if compacts {
            real = Bounds { age_ms: has.max_age_ms, bytes: has.max_bytes };
        }
    }
    let stated = if topic.is_table() { kept(&settings) } else { kept_by_log(&settings) };
    if real.age_ms != stated.age_ms {
        settings.set_limit(RETENTION_MS, real.age_ms);
    }
    if real.bytes != stated.bytes {
        settings.set_limit(RETENTION_BYTES, real.bytes);
    }
    settings
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1 as wire;

    use super::*;
    use crate::topic::definition::tests::log_with;

    const WEEK_MS: u64 = 7 * 86_400_000;

    fn topic(settings: &str) -> Topic {
        let mut given = Settings::default();
        for (name, value) in settings.split(' ').filter_map(|pair| pair.split_once('=')) {
            given.set(name, value).unwrap();
        }
        Topic::new("t", 1, given)
    }

    #[test]
    fn a_log_keeps_what_kafka_would_keep() {
        let compact = |more: &str| format!("cleanup.policy=compact {more}");
        let most = i64::MAX.unsigned_abs();
        for (settings, table, age_ms, bytes) in [
            ("", false, None, None),
            ("retention.ms=-1 retention.bytes=-7", false, None, None),
            ("retention.ms=0 retention.bytes=0", false, Some(1), Some(1)),
            ("retention.ms=9223372036854775807 retention.bytes=9", false, Some(most), Some(9)),
            (
                "cleanup.policy=compact,delete retention.ms=5 retention.bytes=9",
                true,
                Some(5),
                Some(1 << 30),
            ),
            ("cleanup.policy= retention.ms=5 retention.bytes=9", false, None, None),
            (&compact("retention.ms=5"), true, Some(WEEK_MS), Some(1 << 30)),
            (&compact("segment.ms=100 segment.bytes=2000000"), true, Some(100), Some(2_000_000)),
            (&compact("max.compaction.lag.ms=70"), true, Some(70), Some(1 << 30)),
            (&compact("segment.ms=100 min.compaction.lag.ms=900"), true, Some(900), None),
        ] {
            let topic = topic(settings);
            let wanted = Limits::wanted(&topic, &topic.log);
            let max_age = age_ms.map(Duration::from_millis);
            let limits = Retention { max_age, max_bytes: bytes, ..Retention::default() };
            let expected = (age_ms.or(bytes).map(|_| limits.into()), table);
            assert_eq!((wanted.retention, wanted.table.is_some()), expected, "{settings}");
        }
    }

    #[test]
    fn limits_that_kafka_has_no_setting_for_stay() {
        let retention =
            wire::Retention { max_records: Some(3), max_bytes: Some(4), ..Default::default() };
        let log = LogInfo { retention: Some(retention), ..LogInfo::default() };
        let wanted = Limits::wanted(&topic(""), &log).retention.unwrap().limits;
        assert_eq!(wanted, Retention { max_records: Some(3), ..Retention::default() });
    }

    #[test]
    fn a_table_of_another_program_is_compacted_and_keeps_its_retention() {
        let limits = Some(wire::TableLimits {
            max_bytes: Some(8),
            keep_deletions_ms: Some(50),
            ..Default::default()
        });
        let table = Some(wire::TableInfo { limits, ..Default::default() });
        let topic = Topic::of(LogInfo { table, ..LogInfo::default() }).unwrap();
        let given: Vec<_> = topic.settings.iter().collect();
        assert_eq!(given, [(POLICY, "compact"), (DELETE_RETENTION_MS, "50")]);
        assert_eq!(Limits::wanted(&topic, &topic.log), Limits::of(&topic.log));
    }

    #[test]
    fn the_real_retention_is_reported_but_an_interrupted_change_is_not_lost() {
        let stored = |settings, applying, max_age_ms| {
            let attributes = Topic { applying, ..topic(settings) }.attributes();
            let retention = Some(wire::Retention { max_age_ms, ..Default::default() });
            Topic::of(LogInfo { retention, ..log_with("t", attributes) }).unwrap()
        };
        for (settings, real, reported) in [
            ("retention.ms=0", Some(1), Some("0")),
            ("retention.ms=-1", None, Some("-1")),
            ("retention.ms=5", Some(9), Some("9")),
            ("retention.ms=5", None, None),
            ("", Some(u64::MAX), Some("9223372036854775807")),
        ] {
            assert_eq!(stored(settings, false, real).settings.given(RETENTION_MS), reported);
        }
        let interrupted = stored("retention.ms=5", true, Some(9));
        assert_eq!(interrupted.settings.number(RETENTION_MS), 5);
        assert_eq!(in_effect(&interrupted).number(RETENTION_MS), 9);
    }
}
