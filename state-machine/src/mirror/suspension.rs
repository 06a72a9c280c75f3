//! A bound on loss that waits for the mirror.
//!
//! After a forced promotion or a change of peer, the bound would stop the source until the mirror
//! has caught up. So it is kept in a row of its own, and the first confirmation of a recent cut puts
//! it back. Below [`FormatLevel::V0_10`], it is only turned off.

use super::{
    Link, Moment, Role,
    link::{decode_numbers, encode_numbers},
    recovery::AwaitedCopy,
};
use crate::{
    apply::Session,
    keys::{self, Key},
    level::FormatLevel,
    types::LogIndex,
    view::{View, ViewError},
};

/// The row is kept with those of the link's lanes.
pub(crate) fn key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 40)
}

/// The suspended bound in milliseconds, or 0.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<u64, ViewError> {
    let numbers = row.map(decode_numbers::<1>).transpose();
    let numbers = numbers.map_err(ViewError::damaged("the row about a suspended bound"))?;
    Ok(numbers.map_or(0, |[max_loss_ms]| max_loss_ms))
}

/// Replaces the suspended bound of a link; 0 removes it.
pub(super) fn set<V: View>(session: &mut Session<'_, V>, link: &Link, max_loss_ms: u64) {
    assert!(max_loss_ms == 0 || link.limits.max_loss_ms == 0, "a bound in force isn't suspended");
    if session.has(FormatLevel::V0_10) {
        let row = (max_loss_ms > 0).then(|| encode_numbers([max_loss_ms]).into());
        session.set_row(key(link.key.id), row);
    }
}

/// Suspends the bound that is in force. One that is suspended already stays so.
pub(super) fn begin<V: View>(session: &mut Session<'_, V>, link: &mut Link) {
    let max_loss_ms = std::mem::take(&mut link.limits.max_loss_ms);
    if max_loss_ms > 0 {
        set(session, link, max_loss_ms);
    }
}

/// Puts the bound back if the cut that the mirror confirms, up to `index` and made `at` that moment,
/// shows that it has caught up.
pub(super) fn end_if_current<V: View>(
    session: &mut Session<'_, V>,
    link: &mut Link,
    index: LogIndex,
    at: Moment,
) -> Result<(), ViewError> {
    let id = link.key.id;
    let max_loss_ms = decode(session.row(&key(id))?.as_deref())?;
    if max_loss_ms == 0 || link.role != Role::Source || link.forced {
        return Ok(());
    }
    let wait = AwaitedCopy::decode(session.row(&AwaitedCopy::key(id))?.as_deref())?;
    // The bound counts from this cut, so the other half is the time for the next confirmation.
    let is_recent = Moment::of(&session.group).ms_since(at) <= max_loss_ms / 2;
    if is_recent && wait.is_none_or(|wait| wait.ends_with(index)) {
        link.limits.max_loss_ms = max_loss_ms;
        set(session, link, 0);
    }
    Ok(())
}
