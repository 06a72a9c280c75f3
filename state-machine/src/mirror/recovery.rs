//! What a link remembers in case its peer returns with another past. The rows are kept with those
//! of the link's lanes.

use bytes::Bytes;

use super::{
    Fork, Link, LinkKey, Role,
    link::{decode_numbers, encode_numbers},
};
use crate::{
    apply::{Context, Session},
    command::LinkChange,
    history::HistoryPoint,
    keys::{self, Key},
    limits::MAX_LANES,
    types::{Incarnation, LogIndex, LogPoint, Offset, Term, TimestampMs},
    view::{View, ViewError},
};

/// The row with the latest point of a source's group from which this group has changes.
pub(crate) fn history_key(link: u64, lane: u32) -> Key {
    keys::lane(link, u64::from(MAX_LANES) + u64::from(lane))
}

/// The row that exists once the source is known to have gone back in time.
pub(crate) fn diverged_key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 10)
}

fn retired_key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 11)
}

pub(super) fn note_history<V: View>(
    session: &mut Session<'_, V>,
    link: &Link,
    lane: u32,
    HistoryPoint { at, mark }: HistoryPoint,
) {
    let row = encode_numbers([link.term, lane.into(), at.term.0, at.index.0, mark]);
    session.set_row(history_key(link.key.id, lane), Some(row.into()));
}

/// The lane and the point in such a row. `None`: it is about the source of an earlier term.
pub(crate) fn read_history(
    link: &Link,
    row: &[u8],
) -> Result<Option<(u32, HistoryPoint)>, ViewError> {
    let [link_term, lane, term, index, mark] =
        decode_numbers(row).map_err(ViewError::damaged("the history of a lane"))?;
    let point = HistoryPoint { at: LogPoint { term: Term(term), index: LogIndex(index) }, mark };
    Ok(u32::try_from(lane).ok().filter(|_| link_term == link.term).map(|lane| (lane, point)))
}

/// A source's wait for its mirror to catch up.
#[derive(Clone, Copy)]
pub(crate) struct AwaitedCopy {
    /// The confirmation of this entry, or of a later one, ends the wait.
    since: LogIndex,
    /// From this time on, the wait needs attention.
    pub due: TimestampMs,
}

impl AwaitedCopy {
    pub(crate) fn key(link: u64) -> Key {
        keys::lane(link, u64::MAX - 12)
    }

    /// Whether the confirmation of this entry ends the wait.
    pub(super) fn ends_with(self, index: LogIndex) -> bool {
        self.since <= index
    }

    pub(crate) fn decode(row: Option<&[u8]>) -> Result<Option<Self>, ViewError> {
        let numbers = row.map(decode_numbers::<2>).transpose();
        let numbers = numbers.map_err(ViewError::damaged("the row about an awaited copy"))?;
        Ok(numbers.map(|[since, due]| Self { since: LogIndex(since), due: TimestampMs(due) }))
    }
}

/// Follows an accepted change, which has turned the link `before` into `link`.
pub(super) fn follow<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    change: LinkChange,
    before: Option<&Link>,
    link: &Link,
) -> Result<(), ViewError> {
    let diverged = diverged_key(link.key.id);
    let awaited = AwaitedCopy::key(link.key.id);
    let await_copy = |due_ms: u64| {
        let row = Bytes::from(encode_numbers([context.at.index.0, due_ms]));
        (link.role == Role::Source).then_some(row)
    };
    match change {
        LinkChange::Confirm { index, .. } => {
            let wait = AwaitedCopy::decode(session.row(&awaited)?.as_deref())?;
            if wait.is_some_and(|wait| wait.ends_with(index)) {
                session.set_row(awaited, None);
            }
        }
        _ if before == Some(link) => {}
        LinkChange::Create { .. } if link.limits.max_age_ms > 0 => {
            let due_ms = session.now().0.saturating_add(link.limits.max_age_ms);
            session.set_row(awaited, await_copy(due_ms));
        }
        LinkChange::Diverge { .. } => session.set_row(diverged, Some(encode_numbers([]).into())),
        LinkChange::Rejoined { .. } | LinkChange::Follow { .. } | LinkChange::Seal { .. } => {
            session.set_row(diverged, None);
            session.set_row(awaited, await_copy(0));
        }
        _ => {}
    }
    Ok(())
}

/// Remembers a link that is deleted before the old site has rejoined.
pub(super) fn retire<V: View>(session: &mut Session<'_, V>, link: &Link) {
    let row = Link::encode_all(std::slice::from_ref(link));
    session.set_row(retired_key(link.key.id), Some(row.into()));
}

/// The link as it was retired. Its row stays until the link is deleted in the ordinary way.
pub(super) fn retired<V: View>(
    session: &Session<'_, V>,
    key: &LinkKey,
) -> Result<Option<Link>, ViewError> {
    let Some(row) = session.row(&retired_key(key.id))? else { return Ok(None) };
    let links = Link::decode_all(&row).map_err(ViewError::damaged("a retired link"))?;
    Ok(links.into_iter().find(|link| link.key == *key))
}

/// Moves the last fork of a promoted log back to `end`. `false`: the link has no such log here.
pub(super) fn lower_fork<V: View>(
    session: &mut Session<'_, V>,
    link: &Link,
    stored: Incarnation,
    end: Offset,
) -> Result<bool, ViewError> {
    let Some(name) = session.row(&keys::name(stored))? else { return Ok(false) };
    let name = String::from_utf8_lossy(&name);
    if !link.key.may_include(&name, session.group.level) || !session.group.owns(&name) {
        return Ok(false);
    }
    let Some(mut log) = session.log(&name)?.cloned() else { return Ok(false) };
    if let Some(row) = session.row(&keys::fork(&name))? {
        let fork = Fork::decode(&row).map_err(ViewError::damaged("a fork's row"))?;
        let lowered = Fork { next_offset: fork.next_offset.min(end), ..fork };
        session.set_row(keys::fork(&name), Some(lowered.encode().into()));
    }
    log.lineage = log.lineage.until(end);
    session.set_log(&name, Some(log));
    Ok(true)
}
