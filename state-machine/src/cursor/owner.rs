//! Who may use a cursor.
//!
//! The first principal that claims, acknowledges or commits a cursor becomes its *owner*. Others need a rule that
//! *shares* it. Creating or moving a cursor makes nobody its owner, so an operator can prepare one for an application.
//!
//! An ownership *lapses* while its principal may not read the log. So the successor of a removed principal continues
//! with its cursors, and so does an application that has another name at a mirror or in a restored cluster.
//!
//! A writer's progress has no owner: it needs `append`, and `read` gives no access to it.

use super::{Cursor, KAFKA_PREFIX, LOCK_PREFIX, PROGRESS_PREFIX};
use crate::{
    access::{Action, Grant, Logs, PrincipalName, Rule},
    apply::Session,
    archive::CURSOR_PREFIX,
    command::CursorId,
    level::FormatLevel,
    outcome::Refused,
    view::{View, ViewError},
};

/// The principal that the rules of ownership apply to. There is none while permissions are not enforced.
fn subject<'a, V>(
    session: &Session<'_, V>,
    id: &CursorId,
    principal: Option<&'a str>,
) -> Option<&'a str> {
    let applies = session.has(FormatLevel::V0_11) && !id.name.as_str().starts_with(PROGRESS_PREFIX);
    principal.filter(|_| applies)
}

/// The cursor's owner, unless the ownership has lapsed.
pub(crate) fn current<'a, V: View>(
    session: &mut Session<'_, V>,
    log: &str,
    cursor: &'a Cursor,
) -> Result<Option<&'a PrincipalName>, ViewError> {
    let Some(owner) = &cursor.owner else { return Ok(None) };
    let principal = session.principal(owner.as_str())?;
    Ok(principal.is_some_and(|it| it.may(Action::Read, Some(log))).then_some(owner))
}

/// Whether a rule lets the principal use the cursor, whoever owns it.
fn shares<V: View>(
    session: &mut Session<'_, V>,
    id: &CursorId,
    name: &str,
) -> Result<bool, ViewError> {
    let log = id.log.as_str();
    let cursor = id.name.as_str();
    let Some(principal) = session.principal(name)? else { return Ok(false) };
    let names_group = |rule: &Rule| {
        let is_specific = rule.logs != Logs::All && rule.logs.contain(cursor);
        is_specific && (rule.actions.allow(Action::Own) || rule.actions.allow(Action::Read))
    };
    if cursor.starts_with(KAFKA_PREFIX) && principal.rules.iter().any(names_group) {
        return Ok(true);
    }
    let on_log = |action| principal.grant(action, Some(log));
    // A principal with `configure` can move and delete every cursor anyway.
    let mut grant = on_log(Action::Own).max(on_log(Action::Configure));
    // Principals take turns at a lock, and taking one needs `fence`.
    if log.starts_with(LOCK_PREFIX) {
        grant = grant.max(on_log(Action::Fence));
    }
    Ok(match grant {
        Grant::No => false,
        Grant::IfPartition => session.named_log(log)?.is_covered_for(name),
        Grant::Yes => true,
    })
}

/// Why the principal may not use the cursor.
pub(crate) fn check<V: View>(
    session: &mut Session<'_, V>,
    id: &CursorId,
    cursor: &Cursor,
    principal: Option<&str>,
) -> Result<Option<Refused>, ViewError> {
    let Some(name) = subject(session, id, principal) else { return Ok(None) };
    // An archiver only moves its cursors, so no claim would ever make it their owner.
    let is_archivers = id.name.as_str().starts_with(CURSOR_PREFIX);
    let owner = current(session, id.log.as_str(), cursor)?;
    let is_foreign = is_archivers || owner.is_some_and(|owner| owner.as_str() != name);
    if !is_foreign || shares(session, id, name)? {
        return Ok(None);
    }
    Ok(Some(match owner.filter(|_| !is_archivers) {
        Some(owner) => Refused::ForeignCursor {
            principal: name.into(),
            log: id.log.clone(),
            cursor: id.name.clone(),
            owner: owner.as_str().into(),
        },
        None => Refused::NotAllowed {
            principal: Some(name.to_owned()),
            action: Action::Configure,
            log: Some(id.log.to_string()),
        },
    }))
}

/// Makes the principal the owner of a cursor that has none. It has passed [`check`].
pub(super) fn take<V: View>(
    session: &mut Session<'_, V>,
    id: &CursorId,
    cursor: &mut Cursor,
    principal: Option<&str>,
) -> Result<(), ViewError> {
    if let Some(name) = subject(session, id, principal)
        && current(session, id.log.as_str(), cursor)?.is_none()
    {
        cursor.owner = Some(PrincipalName::new(name).expect("decoding checks names"));
    }
    Ok(())
}
