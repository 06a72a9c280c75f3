//! The steps with which a Kafka gateway publishes a decided commit (`docs/adr/0035`).
//!
//! A transaction is admitted and charged while its records are staged. Refusing one of its partitions after the
//! decision would show readers a part of it. So no permission, quota or limit of a log applies to these steps:
//! - claiming and deleting a cursor whose name has [`TRANSACTION_PREFIX`];
//! - appending to a log while advancing such a cursor of that log;
//! - a commit of a group's offset that is marked as decided.
//!
//! Only a *publisher* is exempt, which is a principal with `delegate`. It can act as any other principal anyway. A
//! writer's fence, a site's seal and a mirror's bound on loss still hold.

use super::Action;
use crate::{
    apply::Session,
    command::{CursorId, PartView},
    cursor::{Ack, TRANSACTION_PREFIX},
    level::FormatLevel,
    view::{View, ViewError},
};

/// If a publisher creates a log with this attribute, the principal that it names owns the log.
pub const OWNER_ATTRIBUTE: &str = "quorate.owner";

pub(crate) fn is_progress(id: &CursorId) -> bool {
    id.name.as_str().starts_with(TRANSACTION_PREFIX)
}

/// Whether an append has the form of such a step.
pub(crate) fn is_step(parts: &[PartView<'_>], acks: &[(CursorId, Ack)]) -> bool {
    let ([part], [(id, ack)]) = (parts, acks) else { return false };
    is_progress(id)
        && id.log.as_str() == part.log
        && part.keys.is_none()
        && ack.dead_letter_log.is_none()
}

/// While permissions are not enforced, every caller is one.
pub(crate) fn is_publisher<V: View>(
    session: &mut Session<'_, V>,
    principal: Option<&str>,
) -> Result<bool, ViewError> {
    if !session.has(FormatLevel::V0_10) {
        return Ok(false);
    }
    Ok(match principal {
        Some(name) => session.principal(name)?.is_some_and(|it| it.may(Action::Delegate, None)),
        None => !session.access()?.enforced,
    })
}

/// Whether quotas and the limits of logs apply to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limits {
    Apply,
    Waived,
}

impl Limits {
    /// `publishes`: the command has the form of one of the steps.
    pub(crate) fn of<V: View>(
        session: &mut Session<'_, V>,
        principal: Option<&str>,
        publishes: bool,
    ) -> Result<Self, ViewError> {
        let is_waived = publishes && is_publisher(session, principal)?;
        Ok(if is_waived { Self::Waived } else { Self::Apply })
    }
}
