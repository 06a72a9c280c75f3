//! The stored form of scheduled records: the names of schedules, and the headers of their rows.
//!
//! A schedule is a table whose rows are appended to another log, its *target*, when they are due.
//! Both names have the same routing key, so no split separates them. Stored data depends on all of
//! this, so none of it may change.

use crate::{
    route::routing_key,
    v1::{LogInfo, Row},
};

/// The header with the record's own key. The row's key is the record's id.
pub const KEY_HEADER: &str = "schedule-key";
/// The header with the time at which a row is due, in decimal milliseconds since the Unix epoch.
pub const AT_HEADER: &str = "schedule-at";

const SUFFIX: &str = "-later";
/// For a log that is named `{tag}`, because `{tag}-later` belongs to the log `tag`.
const TAG_SUFFIX: &str = ".later";

const MAX_LOG_NAME_BYTES: usize = 255;

/// The tag, if `name` has nothing else.
fn bare_tag(name: &str) -> Option<&str> {
    let tag = name.strip_prefix('{')?.strip_suffix('}')?;
    (!tag.is_empty() && !tag.contains('}')).then_some(tag)
}

/// The name of a log's schedule. `None`: that name would be too long, or would have another
/// routing key, because the log's name has a `}` but no tag.
#[must_use]
pub fn name_for(log: &str) -> Option<String> {
    let name = if bare_tag(log).is_some() {
        format!("{log}{TAG_SUFFIX}")
    } else if routing_key(log) == log {
        format!("{{{log}}}{SUFFIX}")
    } else {
        format!("{log}{SUFFIX}")
    };
    (name.len() <= MAX_LOG_NAME_BYTES && target_of(&name) == Some(log)).then_some(name)
}

/// The target, if `name` is one that a schedule can have. Only [`LogInfo::schedule_target`] shows
/// that a log is a schedule.
#[must_use]
pub fn target_of(name: &str) -> Option<&str> {
    if let Some(log) = name.strip_suffix(TAG_SUFFIX) {
        return bare_tag(log).map(|_| log);
    }
    let log = name.strip_suffix(SUFFIX)?;
    bare_tag(log).or((routing_key(log) != log).then_some(log))
}

/// Reads the value of [`AT_HEADER`].
#[must_use]
pub fn parse_at(value: &[u8]) -> Option<u64> {
    let digits = str::from_utf8(value).ok().filter(|digits| !digits.starts_with('+'))?;
    digits.parse().ok()
}

/// When a row of a schedule is due, in milliseconds since the Unix epoch. `at` is the value of its
/// [`AT_HEADER`].
#[must_use]
pub fn due_ms(timestamp_ms: u64, ttl_ms: Option<u64>, at: Option<&[u8]>) -> u64 {
    let after_delay = ttl_ms.map(|ttl_ms| timestamp_ms.saturating_add(ttl_ms));
    after_delay.or(at.and_then(parse_at)).unwrap_or(timestamp_ms)
}

impl Row {
    /// When this row of a schedule is due, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn due_ms(&self) -> u64 {
        let record = self.record.as_ref();
        let mut headers = record.iter().flat_map(|record| &record.headers);
        let at = headers.find(|header| header.key == AT_HEADER).map(|header| &header.value[..]);
        due_ms(self.timestamp_ms, record.and_then(|record| record.ttl_ms), at)
    }
}

impl LogInfo {
    /// The log that gets this table's rows, if it is a schedule.
    #[must_use]
    pub fn schedule_target(&self) -> Option<&str> {
        let limits = self.table.as_ref()?.limits.as_ref()?;
        target_of(&self.name).filter(|_| limits.schedule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_never_change() {
        for (log, name) in [
            ("jobs", Some("{jobs}-later")),
            ("jobs/3", Some("{jobs/3}-later")),
            ("{7}/jobs", Some("{7}/jobs-later")),
            ("{jobs}", Some("{jobs}.later")),
            ("a{b", Some("{a{b}-later")),
            ("a}b", None),
            ("{}b", None),
        ] {
            assert_eq!(name_for(log).as_deref(), name, "{log}");
        }
        assert_eq!(name_for(&"x".repeat(247)).map(|name| name.len()), Some(255));
        assert_eq!(name_for(&"x".repeat(248)), None);
        assert_eq!(target_of("jobs-later"), None);
    }

    #[test]
    fn each_schedule_has_one_target_with_the_same_routing_key() {
        let mut names = vec![String::new()];
        for at in 0..4000 {
            let longer = ["a", "{", "}", SUFFIX, TAG_SUFFIX].map(|end| names[at].clone() + end);
            names.extend(longer);
        }
        for name in &names[1..] {
            if let Some(schedule) = name_for(name) {
                assert_eq!(routing_key(&schedule), routing_key(name), "{name}");
            }
            if let Some(target) = target_of(name) {
                assert_eq!(name_for(target).as_ref(), Some(name));
            }
        }
    }
}
