//! What a copy remembers about its link for the operator. No decision depends on these rows.

use super::{
    Link, Moment,
    link::{decode_numbers, encode_numbers},
};
use crate::{
    apply::Session,
    codec::Malformed,
    command::{LinkChange, SourceLog},
    keys::{self, Key},
    level::FormatLevel,
    types::TimestampMs,
    view::{View, ViewError},
};

/// What a copy was told about the other site. It ends with the next run or role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    None = 0,
    /// A switch to this site has sealed the source, or is about to.
    Switching = 1,
    /// The other site was promoted by force, and this one has to rejoin.
    Overruled = 2,
}

impl Notice {
    pub(super) fn with_number(number: u64) -> Result<Self, Malformed> {
        let mut all = [Self::None, Self::Switching, Self::Overruled].into_iter();
        all.find(|notice| *notice as u64 == number).ok_or(Malformed("no notice about a link"))
    }
}

fn notice_key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 3)
}

fn skip_key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 4)
}

pub(crate) fn notice(view: &impl View, link: u64) -> Result<Notice, ViewError> {
    let Some(row) = view.get(&notice_key(link))? else { return Ok(Notice::None) };
    let notice = decode_numbers::<1>(&row).and_then(|[number]| Notice::with_number(number));
    notice.map_err(ViewError::damaged("the notice about a link"))
}

/// When the link last skipped records that had expired.
pub(crate) fn last_skip(view: &impl View, link: u64) -> Result<Option<Moment>, ViewError> {
    let numbers = view.get(&skip_key(link))?.as_deref().map(decode_numbers::<2>).transpose();
    let numbers = numbers.map_err(ViewError::damaged("the row about skipped records"))?;
    Ok(numbers.map(|[clock, led_ms]| Moment { clock: TimestampMs(clock), led_ms }))
}

/// Follows an accepted change, which has turned the link `before` into `link`.
pub(super) fn follow<V: View>(
    session: &mut Session<'_, V>,
    change: LinkChange,
    before: Option<&Link>,
    link: &Link,
) {
    let key = notice_key(link.key.id);
    if let LinkChange::Notify(notice) = change
        // A site that has a run has rejoined, so that notice is outdated.
        && (notice != Notice::Overruled || link.run == 0)
    {
        session.set_row(key, Some(encode_numbers([notice as u64]).into()));
    } else if change == LinkChange::StartRun || before.is_some_and(|old| old.term != link.term) {
        session.set_row(key, None);
    }
}

/// Notes that a copy skips to the start of `source`, unless nobody misses those records: they were
/// trimmed on request or by a queue's workers, or their values are a table's rows.
pub(super) fn skipped<V: View>(session: &mut Session<'_, V>, link: u64, source: &SourceLog) {
    let is_intended = source.trimmed_on_request >= source.start
        || source.retention.is_some_and(|retention| retention.trim_acknowledged)
        || source.table.is_some();
    if session.has(FormatLevel::V0_9) && !is_intended {
        let now = Moment::of(&session.group);
        session.set_row(skip_key(link), Some(encode_numbers([now.clock.0, now.led_ms]).into()));
    }
}
