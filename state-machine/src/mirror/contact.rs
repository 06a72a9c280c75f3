//! A source's last contact with its mirror, from which the bound on loss counts.
//!
//! A contact has the time of the confirmed cut, and not that of the confirmation, which may have
//! been delayed until after a promotion.

use super::{
    Link, Moment, Role,
    link::{decode_numbers, encode_numbers},
};
use crate::{
    apply::{Context, Session},
    clock::BEHIND_MS,
    command::LinkChange,
    keys::{self, Key},
    types::{LogIndex, Term, TimestampMs},
    view::{View, ViewError},
};

/// The last confirmed cut of a group, or else the moment at which its bound began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    pub at: Moment,
    /// The group's term at that moment, or an earlier one.
    pub term: Term,
    /// The entry of the confirmation.
    pub confirmed_in: Option<LogIndex>,
}

/// The row is kept with those of the link's lanes.
pub(crate) fn key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 2)
}

pub(crate) fn decode(row: Option<&[u8]>) -> Result<Option<Contact>, ViewError> {
    let numbers = row.map(decode_numbers::<4>).transpose();
    let numbers = numbers.map_err(ViewError::damaged("the row about a mirror's contact"))?;
    Ok(numbers.map(|[clock, led_ms, term, entry]| Contact {
        at: Moment { clock: TimestampMs(clock), led_ms },
        term: Term(term),
        confirmed_in: (entry > 0).then_some(LogIndex(entry)),
    }))
}

fn store<V: View>(session: &mut Session<'_, V>, link: u64, contact: Option<Contact>) {
    let row = contact.map(|Contact { at, term, confirmed_in }| {
        let entry = confirmed_in.map_or(0, |index| index.0);
        encode_numbers([at.clock.0, at.led_ms, term.0, entry])
    });
    session.set_row(key(link), row.map(Into::into));
}

/// The age of the link's contact in an entry of `term`. It is `u64::MAX` if no clock can tell.
pub(super) fn age_ms<V: View>(
    session: &Session<'_, V>,
    link: u64,
    term: Term,
) -> Result<u64, ViewError> {
    // A bound from before this format level has no row until its first confirmation.
    let Some(contact) = decode(session.row(&key(link))?.as_deref())? else { return Ok(0) };
    let now = Moment::of(&session.group);
    let age_ms = now.ms_since(contact.at);
    if term == contact.term {
        return Ok(age_ms);
    }
    // Only a wall clock measures the time without a leader, and the group's clock may not have
    // followed it. A wall clock that has gone back may hide an outage of any length.
    if session.wall.0.saturating_add(BEHIND_MS) < now.clock.0 {
        return Ok(u64::MAX);
    }
    Ok(age_ms.saturating_add(session.wall.0.saturating_sub(now.clock.0)))
}

/// Follows an accepted change, which has turned the link `before` into `link`.
pub(super) fn follow<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    change: LinkChange,
    before: Option<&Link>,
    link: &Link,
) -> Result<(), ViewError> {
    let is_bound = |link: &Link| link.role == Role::Source && link.limits.max_loss_ms > 0;
    let id = link.key.id;
    let now = Moment::of(&session.group);
    let begins_anew =
        before.is_none_or(|before| before.term != link.term || is_bound(before) != is_bound(link));
    // A suspended bound counts from the cut whose confirmation has put it back.
    if begins_anew && !matches!(change, LinkChange::Confirm { .. }) {
        let start = Contact { at: now, term: context.at.term, confirmed_in: None };
        store(session, id, is_bound(link).then_some(start));
    } else if let LinkChange::Confirm { index, at } = change
        && link.role == Role::Source
    {
        let last = decode(session.row(&key(id))?.as_deref())?;
        let applied = session.group.applied.unwrap_or_default();
        let later_terms = session.scan(
            &keys::after_terms(index.min(applied.index)),
            &keys::after_terms(context.at.index),
        )?;
        let earliest = Moment { clock: TimestampMs(0), led_ms: 0 };
        let contact = Contact {
            at: at.between(last.map_or(earliest, |last| last.at), now),
            term: match later_terms.is_empty() {
                true => applied.term,
                false => last.map_or(Term(0), |last| last.term),
            },
            confirmed_in: Some(context.at.index),
        };
        store(session, id, Some(contact));
    }
    Ok(())
}
