//! Decides whether a principal may run a link without `replicate` on all of its patterns.
//!
//! A run locks out every other runner of the link, and a request uses up a sequence of the whole
//! link. So a principal with only some patterns may run it only if that displaces nobody: it has
//! started the last run itself, or the link has had no runner.

use super::{Link, link::encode_numbers};
use crate::{
    access::Action,
    apply::{Context, Session},
    codec::put_text,
    keys::{self, Key},
    level::FormatLevel,
    outcome::Refused,
    view::{View, ViewError},
};

/// The row with the principal that has started the link's last run.
pub(crate) fn key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 5)
}

pub(crate) fn row(principal: &str) -> Vec<u8> {
    let mut row = encode_numbers([]);
    put_text(&mut row, principal);
    row
}

/// Notes that the caller has started a run.
pub(super) fn note<V: View>(session: &mut Session<'_, V>, context: Context<'_>, link: &Link) {
    if let Some(name) = context.principal.filter(|_| session.has(FormatLevel::V0_10)) {
        session.set_row(key(link.key.id), Some(row(name).into()));
    }
}

/// Why the caller may not act as the link's runner, if it may not.
pub(super) fn refusal<V: View>(
    session: &mut Session<'_, V>,
    context: Context<'_>,
    link: &Link,
) -> Result<Option<Refused>, ViewError> {
    let Some(name) = context.principal else { return Ok(None) };
    let Some(principal) = session.principal(name)? else { return Ok(None) };
    let action = Action::Replicate;
    let lacking = link.key.patterns.iter().find(|pattern| !principal.may(action, Some(pattern)));
    let Some(pattern) = lacking else { return Ok(None) };
    let displaces_nobody = match session.row(&key(link.key.id))? {
        Some(last) => last[..] == row(name)[..],
        None => link.run == 0,
    };
    if displaces_nobody && session.has(FormatLevel::V0_10) {
        return Ok(None);
    }
    let log = Some(pattern.to_string());
    Ok(Some(Refused::NotAllowed { principal: Some(name.to_owned()), action, log }))
}
