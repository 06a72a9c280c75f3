//! The permission check that precedes every command.

use super::{AUDIT_KEPT_MS, AUDIT_LOG, Action, Grant};
use crate::{
    apply::Session,
    codec::owned,
    command::{CommandView, CursorId},
    cursor::PROGRESS_PREFIX,
    level::FormatLevel,
    outcome::Refused,
    planted,
    schedule::target_of,
    types::{LogName, Offset},
    view::{View, ViewError},
};

/// An action and its log; `None` for the cluster.
type Need<'a> = (Action, Option<&'a str>);

/// What a command requires of its caller.
pub(crate) struct Permission<'a> {
    needs: Vec<Need<'a>>,
    /// The logs whose cursors for a writer's progress it uses.
    progress: Vec<&'a str>,
    /// An action that is also sufficient on the same logs, from a level on.
    instead: Option<(Action, FormatLevel)>,
    /// The level from which any one of the needs is sufficient.
    any_since: Option<FormatLevel>,
    /// The one permission that replaces the needs, from a level on.
    only: Option<(Need<'a>, FormatLevel)>,
    /// Nodes propose the command themselves, without a principal.
    by_nodes: bool,
    /// It has the form of a step that publishes a decided commit ([`super::decided`]).
    publishes: bool,
    /// A link selects its logs, so the names decide even if a rule is about a topic.
    by_link: bool,
    /// The level from which the command may name the audit log. Reading may from [`FormatLevel::V0_8`] on.
    audit_log_since: Option<FormatLevel>,
}

impl<'a> Permission<'a> {
    pub(crate) fn all(needs: impl IntoIterator<Item = Need<'a>>) -> Self {
        let (needs, progress) = (needs.into_iter().collect(), Vec::new());
        Self {
            needs,
            progress,
            instead: None,
            any_since: None,
            only: None,
            by_nodes: false,
            publishes: false,
            by_link: false,
            audit_log_since: None,
        }
    }

    /// Adds what working with these cursors needs: `read`, or for a writer's progress `append`.
    pub(crate) fn and_cursors(mut self, cursors: impl IntoIterator<Item = &'a CursorId>) -> Self {
        for CursorId { log, name, .. } in cursors {
            match name.as_str().starts_with(PROGRESS_PREFIX) {
                true => self.progress.push(log.as_str()),
                false => self.needs.push((Action::Read, Some(log.as_str()))),
            }
        }
        self
    }

    pub(crate) fn and(mut self, needs: impl IntoIterator<Item = Need<'a>>) -> Self {
        self.needs.extend(needs);
        self
    }

    pub(crate) fn on_log(action: Action, log: &'a LogName) -> Self {
        Self::all([(action, Some(log.as_str()))])
    }

    pub(crate) fn on_cluster(action: Action) -> Self {
        Self::all([(action, None)])
    }

    pub(crate) fn or_since(self, action: Action, level: FormatLevel) -> Self {
        Self { instead: Some((action, level)), ..self }
    }

    pub(crate) fn or_any_since(self, level: FormatLevel) -> Self {
        Self { any_since: Some(level), ..self }
    }

    pub(crate) fn only_since(self, need: Option<Need<'a>>, level: FormatLevel) -> Self {
        Self { only: need.map(|need| (need, level)), ..self }
    }

    /// The logs that the command names.
    pub(crate) fn logs(self) -> impl Iterator<Item = &'a str> {
        self.needs.into_iter().filter_map(|(_, log)| log).chain(self.progress)
    }

    /// With `publishes`, the action `delegate` is sufficient too.
    pub(crate) fn or_a_publisher(self, publishes: bool) -> Self {
        Self { publishes, ..self }
    }

    /// For a mirror's steps. A log that is in the way of a copy must not get the whole step refused.
    pub(crate) fn selected_by_a_link(self) -> Self {
        Self { by_link: true, ..self }
    }

    pub(crate) fn or_a_node(self) -> Self {
        Self { by_nodes: true, ..self }
    }

    pub(crate) fn on_audit_log_since(self, level: FormatLevel) -> Self {
        Self { audit_log_since: Some(level), ..self }
    }
}

/// Why the command is refused, regardless of the state of the logs that it names. `None`: it is allowed.
pub(crate) fn authorize<V: View>(
    session: &mut Session<'_, V>,
    command: &CommandView<'_>,
) -> Result<Option<Refused>, ViewError> {
    if !session.has(FormatLevel::V0_7) {
        return Ok(None);
    }
    let principal = command.principal();
    let Permission {
        mut needs,
        progress,
        instead,
        any_since,
        only,
        by_nodes,
        publishes,
        by_link,
        audit_log_since,
    } = command.permission();
    let instead = instead.filter(|(_, level)| session.has(*level)).map(|(action, _)| action);
    if let Some((need, _)) = only.filter(|(_, level)| session.has(*level)) {
        needs = vec![need];
    }
    let any_suffices = any_since.is_some_and(|level| session.has(level));
    let action = if session.has(FormatLevel::V0_8) { Action::Append } else { Action::Read };
    needs.extend(progress.into_iter().map(|log| (action, Some(log))));
    assert!(!needs.is_empty(), "every command needs a permission");
    let is_publisher = publishes && super::decided::is_publisher(session, principal)?;
    let forbidden = match principal {
        _ if is_publisher => None,
        _ if planted::is("access_judged_by_the_edge") => None,
        None if by_nodes || command.is_by_node() || !session.access()?.enforced => None,
        None => Some(not_allowed(None, needs[0])),
        Some(name) => {
            let mut first_refusal = None;
            let mut has_any = false;
            for need in &needs {
                let refusal = check_need(session, name, *need, instead, by_link)?;
                has_any |= refusal.is_none();
                first_refusal = first_refusal.or(refusal);
            }
            first_refusal.filter(|_| !(any_suffices && has_any))
        }
    };
    if forbidden.is_some() {
        return Ok(forbidden);
    }
    // Cursors change no record, and are how the audit log is shipped elsewhere.
    let may_name_audit_log = |action| {
        action == Action::Read && session.has(FormatLevel::V0_8)
            || audit_log_since.is_some_and(|level| session.has(level))
    };
    let protected =
        needs.iter().any(|(action, log)| *log == Some(AUDIT_LOG) && !may_name_audit_log(*action));
    Ok(protected.then(|| Refused::Protected {
        log: owned(AUDIT_LOG),
        why: "it can be read, and trimmed after 90 days",
    }))
}

fn not_allowed(principal: Option<&str>, (action, log): Need<'_>) -> Refused {
    Refused::NotAllowed {
        principal: principal.map(str::to_owned),
        action,
        log: log.map(str::to_owned),
    }
}

/// Why the principal lacks one permission.
fn check_need<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    (action, log): Need<'_>,
    instead: Option<Action>,
    by_link: bool,
) -> Result<Option<Refused>, ViewError> {
    // A link selects a schedule with its target.
    let target = log.filter(|_| by_link && session.has(FormatLevel::V0_10)).and_then(target_of);
    let grant = session.principal(name)?.map_or(Grant::No, |principal| {
        if target.is_some() && principal.may(action, target) {
            return Grant::Yes;
        }
        let other = instead.map_or(Grant::No, |action| principal.grant(action, log));
        principal.grant(action, log).max(other)
    });
    // The rules for a log cover its schedule, but no other log with such a name.
    if grant == Grant::No
        && session.has(FormatLevel::V0_11)
        && let Some(schedule) = log
        && let Some(target) = target_of(schedule)
        && session.log(schedule)?.map_or(action != Action::Create, |log| log.is_schedule())
        && !by_link
        && action != Action::Replicate
    {
        return check_need(session, name, (action, Some(target)), instead, false);
    }
    Ok(match (grant, log) {
        (Grant::No, _) => Some(not_allowed(Some(name), (action, log))),
        (Grant::IfPartition, Some(log)) if !by_link && session.has(FormatLevel::V0_10) => {
            let is_covered = session.named_log(log)?.is_covered_for(name);
            let refused =
                || Refused::NoPartition { principal: name.to_owned(), action, log: log.to_owned() };
            (!is_covered).then(refused)
        }
        _ => None,
    })
}

/// Why a trim to `before` is refused, if it concerns records that have to be kept.
pub(crate) fn check_trim<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    before: Offset,
) -> Result<Option<Refused>, ViewError> {
    if name != AUDIT_LOG || !session.has(FormatLevel::V0_7) || before == Offset(0) {
        return Ok(None);
    }
    let Some(log) = session.log(name)?.cloned() else { return Ok(None) };
    // It removes nothing, and the answer must not depend on whether the view still shows trimmed batches.
    if before <= log.start_offset {
        return Ok(None);
    }
    let newest = session.batch_at(&log, Offset(before.0 - 1))?;
    Ok(newest
        .filter(|batch| session.group.age_ms(batch.timestamp) < AUDIT_KEPT_MS)
        .map(|_| Refused::Protected { log: owned(name), why: "records of the last 90 days stay" }))
}
