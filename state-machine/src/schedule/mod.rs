//! Schedules: tables whose rows are appended to another log, the *target*, when they are due.
//!
//! A schedule's name determines its target, and both have the same routing key. So no split
//! separates them, and a schedule that is restored under another name can't write to the original
//! log. `quorate_proto::schedules` defines the stored form. This crate doesn't know the wire, so a
//! test of the node compares the two.
//!
//! - `record`: when a row is due, and what the target gets.
//! - `rules`: what creating a schedule, appending to it and deleting its target require.
//! - `space`: how much the target can take.
//! - `crate::table::delivery`: the step that moves due rows to the target.

pub(crate) mod record;
pub(crate) mod rules;
pub(crate) mod space;

pub use self::{
    record::{AT_HEADER, KEY_HEADER},
    rules::Refusal,
};
use crate::{
    limits::{MAX_LOG_NAME_BYTES, SCHEDULE_HISTORY_MS},
    outcome::LogDescription,
    retention::Retention,
    values::LogMeta,
};

const SUFFIX: &str = "-later";
/// For a log that is named `{tag}`, because `{tag}-later` belongs to the log `tag`.
const TAG_SUFFIX: &str = ".later";

fn has_tag(name: &str) -> bool {
    let tag = name.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    tag.is_some_and(|(tag, _)| !tag.is_empty())
}

/// The tag, if `name` has nothing else.
fn bare_tag(name: &str) -> Option<&str> {
    let tag = name.strip_prefix('{')?.strip_suffix('}')?;
    (!tag.is_empty() && !tag.contains('}')).then_some(tag)
}

/// The name of a log's schedule, if the log can have one.
#[must_use]
pub fn name_for(log: &str) -> Option<String> {
    let name = if bare_tag(log).is_some() {
        format!("{log}{TAG_SUFFIX}")
    } else if has_tag(log) {
        format!("{log}{SUFFIX}")
    } else {
        format!("{{{log}}}{SUFFIX}")
    };
    (name.len() <= MAX_LOG_NAME_BYTES && target_of(&name) == Some(log)).then_some(name)
}

/// The target, if `name` is one that a schedule can have. Any other log can have such a name too.
#[must_use]
pub fn target_of(name: &str) -> Option<&str> {
    if let Some(log) = name.strip_suffix(TAG_SUFFIX) {
        return bare_tag(log).map(|_| log);
    }
    let log = name.strip_suffix(SUFFIX)?;
    bare_tag(log).or(has_tag(log).then_some(log))
}

/// The retention of a schedule that was given none. It trims only the history: rows outlive trims.
#[must_use]
pub fn default_retention() -> Retention {
    Retention { max_age_ms: Some(SCHEDULE_HISTORY_MS), ..Retention::default() }
}

impl LogMeta {
    pub(crate) fn is_schedule(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.limits.schedule)
    }
}

impl LogDescription {
    /// The log that gets this table's rows, if it is a schedule.
    #[must_use]
    pub fn schedule_target(&self) -> Option<&str> {
        let is_schedule = self.table.as_ref().is_some_and(|table| table.limits.schedule);
        target_of(self.name.as_str()).filter(|_| is_schedule)
    }
}
