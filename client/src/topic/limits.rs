//! From a topic's settings to the limits of its logs, and back.

use std::time::Duration;

use crate::{LogInfo, Retention, RetentionPolicy, table::TableLimits};

use super::{
    Topic,
    settings::{
        DELETE_RETENTION_MS, MAX_COMPACTION_LAG_MS, MIN_COMPACTION_LAG_MS, POLICY, RETENTION_BYTES,
        RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS, Settings,
    },
};

/// What a log keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub retention: Option<RetentionPolicy>,
    pub table: Option<TableLimits>,
}

impl Limits {
    pub fn of(log: &LogInfo) -> Self {
        let table =
            log.table.as_ref().map(|table| TableLimits::from(&table.limits.unwrap_or_default()));
        Self { retention: RetentionPolicy::of(log), table }
    }

    /// The limits of `log`, with those replaced that the topic's settings decide.
    pub fn wanted(topic: &Topic, log: &LogInfo) -> Self {
        let Self { retention, table } = Self::of(log);
        let mut policy = retention.unwrap_or_default();
        let settings = &topic.settings;
        // A table that another program created may have readers that rely on its own retention.
        if !topic.is_table() || topic.compacts {
            let (age_ms, bytes) =
                if topic.is_table() { uncompacted(settings) } else { kept(settings) };
            policy.limits.max_age = age_ms.map(Duration::from_millis);
            policy.limits.max_bytes = bytes;
        }
        let keep_deletions = limit(settings, DELETE_RETENTION_MS).map(Duration::from_millis);
        let unlimited = Retention { on_full: policy.limits.on_full, ..Retention::default() };
        Self {
            retention: (policy != unlimited.into()).then_some(policy),
            table: table.map(|table| TableLimits { keep_deletions, ..table }),
        }
    }
}

/// Whether [`Limits::wanted`] depends on this setting.
pub(super) fn depend_on(topic: &Topic, setting: &str) -> bool {
    match setting {
        POLICY | RETENTION_MS | RETENTION_BYTES => !topic.is_table(),
        MIN_COMPACTION_LAG_MS | MAX_COMPACTION_LAG_MS | SEGMENT_MS | SEGMENT_BYTES => {
            topic.compacts
        }
        DELETE_RETENTION_MS => topic.is_table(),
        _ => false,
    }
}

/// A negative value is no limit.
fn limit(settings: &Settings, name: &str) -> Option<u64> {
    u64::try_from(settings.number(name)).ok()
}

/// The age and the size up to which an ordinary log keeps records. The cluster's least limit is 1.
fn kept(settings: &Settings) -> (Option<u64>, Option<u64>) {
    let limit = |name| limit(settings, name).map(|limit| limit.max(1));
    // Kafka measures the size after compaction, so that limit would trim keys here which Kafka keeps.
    let by_size = settings.deletes() && !settings.compacts();
    (limit(RETENTION_MS).filter(|_| settings.deletes()), limit(RETENTION_BYTES).filter(|_| by_size))
}

/// The same for a table's log. It corresponds to the newest segment, which Kafka doesn't compact either.
fn uncompacted(settings: &Settings) -> (Option<u64>, Option<u64>) {
    let limit = |name| limit(settings, name);
    let least_ms = limit(MIN_COMPACTION_LAG_MS);
    let age_ms = limit(SEGMENT_MS).min(limit(MAX_COMPACTION_LAG_MS)).max(least_ms);
    // A limit on the size could trim younger records.
    (age_ms, limit(SEGMENT_BYTES).filter(|_| least_ms == Some(0)))
}

/// The topic's settings, corrected by what its first log really has: `quorate log retention` changes only that.
pub(super) fn in_effect(topic: &Topic) -> Settings {
    let mut settings = topic.settings.clone();
    if let Some(table) = &topic.log.table {
        let real = table.limits.and_then(|limits| limits.keep_deletions_ms);
        if real != limit(&settings, DELETE_RETENTION_MS) {
            settings.set_limit(DELETE_RETENTION_MS, real);
        }
        return settings;
    }
    let real = topic.log.retention.unwrap_or_default();
    let (age_ms, bytes) = kept(&settings);
    if real.max_age_ms != age_ms {
        settings.set_limit(RETENTION_MS, real.max_age_ms);
    }
    if real.max_bytes != bytes {
        settings.set_limit(RETENTION_BYTES, real.max_bytes);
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
                false,
                Some(5),
                None,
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
