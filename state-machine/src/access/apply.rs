//! Who may do what: the judgement of each command, and changes of the table that it is judged by.

use super::{Context, Done, append, logs, owned, session::Session};
use crate::{
    access::{AUDIT_KEPT_MS, AUDIT_LOG, Action, Principal},
    command::CursorCommand,
    entry::{AccessView, CommandView},
    level::Level,
    limits::MAX_PRINCIPALS,
    outcome::{Accepted, Refused},
    planted,
    types::{Offset, TimestampMs},
    view::{View, ViewError},
};

/// What a command does, and to which log.
type Need<'a> = (Action, Option<&'a str>);

/// Everything that a command needs to be allowed. A new command doesn't compile without it.
fn needs<'a>(command: &'a CommandView<'_>) -> Vec<Need<'a>> {
    match command {
        CommandView::Append(parts) => {
            parts.iter().map(|part| (Action::Append, Some(part.log))).collect()
        }
        CommandView::EndProducer { name, .. } => vec![(Action::Append, Some(name))],
        CommandView::CreateLog { name, .. } => vec![(Action::Create, Some(name))],
        CommandView::DeleteLog { name, .. } => vec![(Action::Delete, Some(name))],
        CommandView::TrimLog { name, .. } => vec![(Action::Trim, Some(name))],
        CommandView::Fence { name, .. } => vec![(Action::Fence, Some(name))],
        CommandView::SetReadLevel { name, .. } | CommandView::SetRetention { name, .. } => {
            vec![(Action::Configure, Some(name))]
        }
        CommandView::Retain { name, .. } => vec![(Action::Trim, Some(name))],
        CommandView::MarkDigest | CommandView::Seal(_) | CommandView::RaiseLevel { .. } => {
            vec![(Action::Operate, None)]
        }
        CommandView::SetAccess(_) => vec![(Action::Access, None)],
        CommandView::Cursor(cursor) => {
            let (id, command) = &**cursor;
            let action = match command {
                CursorCommand::Claim(_) | CursorCommand::Ack(_) | CursorCommand::Release { .. } => {
                    Action::Read
                }
                CursorCommand::Set { .. } | CursorCommand::Delete => Action::Configure,
            };
            vec![(action, Some(id.log.as_str()))]
        }
        CommandView::Step { parts, acks } => {
            let appended = parts.iter().map(|part| (Action::Append, Some(part.log)));
            let acked = acks.iter().map(|(id, _)| (Action::Read, Some(id.log.as_str())));
            appended.chain(acked).collect()
        }
        CommandView::As { .. } => unreachable!("decoding refuses a command of two principals"),
    }
}

/// Nodes propose these by themselves.
fn is_of_the_cluster(command: &CommandView<'_>) -> bool {
    matches!(
        command,
        CommandView::MarkDigest
            | CommandView::Seal(_)
            | CommandView::RaiseLevel { .. }
            | CommandView::SetAccess(_)
            | CommandView::Retain { .. }
    )
}

/// Why the command is refused, whatever the logs that it names are like. `None`: it may be done.
pub(super) fn judge<V: View>(
    session: &mut Session<'_, V>,
    principal: Option<&str>,
    command: &CommandView<'_>,
) -> Result<Option<Refused>, ViewError> {
    if !session.has(Level::ACCESS) {
        return Ok(None);
    }
    let needs = needs(command);
    let refused = |(action, log): &Need<'_>| Refused::NotAllowed {
        principal: principal.map(str::to_owned),
        action: *action,
        log: log.map(str::to_owned),
    };
    let forbidden = match principal {
        _ if planted::is("access_judged_by_the_edge") => None,
        None if is_of_the_cluster(command) || !session.access()?.enforced => None,
        None => needs.first(),
        Some(name) => {
            let principal = session.principal(name)?;
            let may = |(action, log): &&Need<'_>| principal.is_some_and(|p| p.may(*action, *log));
            needs.iter().find(|need| !may(need))
        }
    };
    if let Some(need) = forbidden {
        return Ok(Some(refused(need)));
    }
    // Cursors change no record, and are how the audit log is shipped elsewhere.
    let is_of_a_cursor = |action| {
        session.has(Level::SEALS)
            && (action == Action::Read || matches!(command, CommandView::Cursor(_)))
    };
    let protected =
        needs.iter().any(|(action, log)| *log == Some(AUDIT_LOG) && !is_of_a_cursor(*action));
    Ok((protected && !matches!(command, CommandView::TrimLog { .. })).then(|| Refused::Protected {
        log: owned(AUDIT_LOG),
        why: "it can be read, and trimmed after 90 days",
    }))
}

/// Why a trim to `before` is refused, if it concerns records that have to be kept.
pub(super) fn trim<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    before: Offset,
) -> Result<Option<Refused>, ViewError> {
    if name != AUDIT_LOG || !session.has(Level::ACCESS) || before == Offset(0) {
        return Ok(None);
    }
    let Some(log) = session.log(name)?.cloned() else { return Ok(None) };
    // It removes nothing. Below this level, the answer depends on whether the view still shows trimmed batches.
    if before <= log.start_offset && session.has(Level::LOSSES) {
        return Ok(None);
    }
    let newest = session.batch_at(&log, Offset(before.0 - 1))?;
    let kept_until = |at: TimestampMs| at.0.saturating_add(AUDIT_KEPT_MS);
    Ok(newest
        .filter(|batch| kept_until(batch.timestamp) > session.group.clock.now().0)
        .map(|_| Refused::Protected { log: owned(name), why: "records of the last 90 days stay" }))
}

/// Changes the table. `by`: the principal that asks for it; `None` for a node.
pub(super) fn set<V: View>(
    session: &mut Session<'_, V>,
    context: Context,
    by: Option<&str>,
    AccessView { change, audit }: &AccessView<'_>,
) -> Result<Done, ViewError> {
    let mut meta = session.access()?;
    let refuse = |refused| Ok(Done::refused(None, refused));
    if change.expected != meta.revision {
        let (expected, actual) = (change.expected, meta.revision);
        return refuse(Refused::AccessChanged { expected, actual });
    }
    let giver = match by {
        Some(name) => session.principal(name)?.cloned(),
        None => None,
    };
    let only_administrators = || Refused::NotAllowed {
        principal: by.map(str::to_owned),
        action: Action::Admin,
        log: None,
    };
    let limited =
        giver.as_ref().filter(|giver| session.has(Level::SEALS) && !giver.is_administrator());
    if limited.is_some() && change.enforced != meta.enforced {
        return refuse(only_administrators());
    }
    for (at, (name, new)) in change.changes.iter().enumerate() {
        if change.changes[..at].iter().any(|(earlier, _)| earlier == name) {
            return refuse(Refused::Undecodable(format!("principal {name} appears twice")));
        }
        let old = session.principal(name.as_str())?.cloned();
        // Who may give others what it has may neither give more nor touch those that have more.
        let covered = |p: &Option<Principal>| {
            by.is_none() || p.as_ref().is_none_or(|p| giver.as_ref().is_some_and(|g| g.covers(p)))
        };
        let exceeds =
            |giver: &Principal| giver.limit_exceeded_by(old.as_ref(), new.as_ref()).is_some();
        if !covered(&old) || !covered(new) || limited.is_some_and(exceeds) {
            return refuse(only_administrators());
        }
        let count = |p: &Option<Principal>| {
            (u64::from(p.is_some()), u64::from(p.as_ref().is_some_and(Principal::is_administrator)))
        };
        let ((before, admins_before), (after, admins_after)) = (count(&old), count(new));
        let changed = |total: u64, before: u64, after: u64| {
            (total + after).checked_sub(before).ok_or_else(|| {
                ViewError::corrupt("the table of principals", "it counts fewer than there are")
            })
        };
        meta.principals = changed(meta.principals, before, after)?;
        meta.administrators = changed(meta.administrators, admins_before, admins_after)?;
    }
    if meta.principals > MAX_PRINCIPALS as u64 {
        return refuse(Refused::TooManyPrincipals { limit: MAX_PRINCIPALS as u64 });
    }
    // Copies of the table come in parts, and no part may be refused for what comes with the next.
    if change.revision.is_none() && change.enforced && meta.administrators == 0 {
        return refuse(Refused::LastAdministrator);
    }
    meta.enforced = change.enforced;
    if meta.node_secret == [0; 32] {
        meta.node_secret = change.node_secret;
    }
    meta.revision = change.revision.unwrap_or(crate::types::AccessRevision(context.at.index.0));
    for (name, new) in &change.changes {
        session.set_principal(name.as_str(), new.clone());
    }
    session.set_access(meta);
    let mut audited = Vec::new();
    if let Some(part) = audit {
        if session.log(AUDIT_LOG)?.is_none() {
            let created = logs::create(session, context, AUDIT_LOG, true, (None, None), None)?;
            if let Err(refused) = created.result {
                return Err(ViewError::corrupt("the audit log", refused.to_string()));
            }
        }
        let appended = append::append(session, context, std::slice::from_ref(part))?;
        audited = match appended.result {
            Ok(Accepted::Appended(parts)) => parts,
            Ok(other) => unreachable!("an append is answered with {other:?}"),
            Err(refused) => return Err(ViewError::corrupt("the audit log", refused.to_string())),
        };
    }
    Ok(Done::accepted(None, Accepted::AccessSet(meta.revision, audited)))
}
