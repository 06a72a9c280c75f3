//! The roles that deleted links had last. Both sites may keep the logs, and a client that is given both
//! has to choose the one that wrote them, like the clients that were running at the deletion.

use super::{Link, link::ENDING_TERM};
use crate::{
    apply::Session,
    keys::{self, Key},
    level::FormatLevel,
    limits::MAX_LINKS,
    view::{View, ViewError},
};

/// The deletion of a link removes its rows only below the last lane, so this one outlasts all links.
pub(crate) fn key() -> Key {
    keys::lane(u64::MAX, u64::MAX)
}

/// The link that ended last is first.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<Vec<Link>, ViewError> {
    let links = row.map(Link::decode_all).transpose();
    Ok(links.map_err(ViewError::damaged("the row about ended links"))?.unwrap_or_default())
}

/// Follows an accepted change, which has turned the link `before` into `after`.
pub(super) fn follow<V: View>(
    session: &mut Session<'_, V>,
    before: Option<&Link>,
    after: Option<&Link>,
) -> Result<(), ViewError> {
    let is_in_force = |link: &&Link| link.term != ENDING_TERM;
    let Some(last) = before.filter(is_in_force) else { return Ok(()) };
    if after.filter(is_in_force).is_some() || !session.has(FormatLevel::V0_10) {
        return Ok(());
    }
    let mut ended = decode(session.row(&key())?.as_deref())?;
    ended.retain(|link| link.key.id != last.key.id);
    ended.insert(0, last.clone());
    ended.truncate(MAX_LINKS);
    session.set_row(key(), Some(Link::encode_all(&ended).into()));
    Ok(())
}
