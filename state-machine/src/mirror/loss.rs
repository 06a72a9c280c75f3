//! The bound on loss: a source refuses appends while its mirror has not confirmed older ones.
//!
//! One row for each link has the time of the oldest append that may be unconfirmed, and the entry of the newest. So an
//! isolated source stops for all logs of the link at once. From
//! [`FormatLevel::V0_9`] on, the bound also counts from the last [`contact`], so that an idle
//! source stops too.

use super::{
    Link, Role, contact,
    link::{decode_numbers, encode_numbers},
};
use crate::{
    apply::Session,
    attributes,
    keys::{self, Key},
    level::FormatLevel,
    outcome::Refused,
    schedule,
    types::{LogIndex, Term, TimestampMs},
    values::GroupMeta,
    view::{View, ViewError},
};

/// A moment on both clocks of a group. Its time of day stands still while a leader's wall clock is behind, and its time
/// under leaders doesn't include elections, so an age is the larger of the two differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub clock: TimestampMs,
    pub led_ms: u64,
}

impl Moment {
    pub(crate) fn of(group: &GroupMeta) -> Self {
        Self { clock: group.clock.now(), led_ms: group.led_ms }
    }

    #[must_use]
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.clock.0.saturating_sub(earlier.clock.0).max(self.led_ms.saturating_sub(earlier.led_ms))
    }

    /// This moment, but on neither clock earlier than `from` or later than `to`.
    pub(super) fn between(self, from: Self, to: Self) -> Self {
        Self {
            clock: self.clock.min(to.clock).max(from.clock),
            led_ms: self.led_ms.min(to.led_ms).max(from.led_ms),
        }
    }
}

/// The row is kept with those of the link's lanes.
pub(crate) fn key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 1)
}

/// Since when appends are unconfirmed, and the entry of the last one.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<Option<(Moment, LogIndex)>, ViewError> {
    let numbers = row.map(decode_numbers).transpose();
    let numbers = numbers.map_err(ViewError::damaged("the row about unconfirmed appends"))?;
    Ok(numbers.map(|[clock, led_ms, last]| {
        (Moment { clock: TimestampMs(clock), led_ms }, LogIndex(last))
    }))
}

fn store<V: View>(session: &mut Session<'_, V>, link: u64, since: Moment, last: LogIndex) {
    session.set_row(key(link), Some(encode_numbers([since.clock.0, since.led_ms, last.0]).into()));
}

/// The links that bound an append, each with the time from which appends are unconfirmed after it.
pub(crate) struct Bounds(Vec<(u64, Moment)>);

/// The logs that are merely named like partitions of a topic with a bound.
fn unrelated<'a, V: View>(
    session: &mut Session<'_, V>,
    logs: impl Iterator<Item = &'a str>,
) -> Result<Vec<&'a str>, ViewError> {
    let mut found = Vec::new();
    for name in logs {
        let depends_on_mark = |link: &Link| {
            link.limits.max_loss_ms > 0 && link.key.covers(name) && !link.key.reserves(name)
        };
        if session.links()?.iter().any(depends_on_mark)
            && let Some(log) = session.log(name)?.cloned()
            && !attributes::is_partition(session, &log)?
        {
            found.push(name);
        }
    }
    Ok(found)
}

/// Checks a new append to these logs, in an entry of `term`.
pub(crate) fn check<'a, V: View>(
    session: &mut Session<'_, V>,
    logs: impl Iterator<Item = &'a str> + Clone,
    term: Term,
) -> Result<Result<Bounds, Refused>, ViewError> {
    let level = session.group.level;
    // A schedule belongs to the links of its target.
    let targets = logs.clone().filter(move |_| level >= FormatLevel::V0_10);
    let logs = logs.chain(targets.filter_map(schedule::target_of));
    let logs = logs.filter(move |log| !super::site_local::is_site_local(level, log));
    let unrelated = unrelated(session, logs.clone())?;
    let belongs = |link: &Link, log: &str| {
        link.key.covers(log) && (!unrelated.contains(&log) || link.key.reserves(log))
    };
    let is_bound = |link: &&Link| {
        link.role == Role::Source
            && link.limits.max_loss_ms > 0
            && logs.clone().any(|name| belongs(link, name))
    };
    let links = session.links()?.iter().filter(is_bound);
    let links: Vec<_> =
        links.map(|l| (l.key.id, l.key.name.clone(), l.limits.max_loss_ms)).collect();
    let (now, mut bounds) = (Moment::of(&session.group), Vec::new());
    for (id, link, limit_ms) in links {
        let since = decode(session.row(&key(id))?.as_deref())?.map_or(now, |(since, _)| since);
        let mut behind_ms = now.ms_since(since);
        if session.has(FormatLevel::V0_9) {
            behind_ms = behind_ms.max(contact::age_ms(session, id, term)?);
        }
        if behind_ms > limit_ms {
            return Ok(Err(Refused::MirrorBehind { link, behind_ms, limit_ms }));
        }
        bounds.push((id, since));
    }
    Ok(Ok(Bounds(bounds)))
}

impl Bounds {
    /// The append has taken effect in this entry.
    pub(crate) fn appended<V: View>(self, session: &mut Session<'_, V>, at: LogIndex) {
        self.0.into_iter().for_each(|(link, since)| store(session, link, since, at));
    }
}

/// The mirror has the entries up to `index`. All later appends were made at `at` or after it.
pub(super) fn confirm<V: View>(
    session: &mut Session<'_, V>,
    link: u64,
    index: LogIndex,
    at: Moment,
) -> Result<(), ViewError> {
    match decode(session.row(&key(link))?.as_deref())? {
        Some((_, last)) if last <= index => session.set_row(key(link), None),
        Some((since, last)) => {
            store(session, link, at.between(since, Moment::of(&session.group)), last)
        }
        None => {}
    }
    Ok(())
}

/// Explains the age in a refusal.
pub(crate) fn describe_lag(behind_ms: u64) -> String {
    match behind_ms {
        u64::MAX => "the leader's clock has gone back since the last contact".to_owned(),
        _ => format!("it may be {behind_ms} ms behind"),
    }
}
