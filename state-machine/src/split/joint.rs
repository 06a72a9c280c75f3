//! The latest atomic step across routing keys. Such logs share a group by chance, and a split may separate them.
//!
//! Only format level 13 records it. Later levels record all [ties](super::ties).

use super::routing_hash;
use crate::{
    apply::Session,
    codec::{Input, Malformed, owned, put_text, put_varint},
    command::CommandView,
    keys,
    level::FormatLevel,
    limits::JOINT_STEP_KEPT_MS,
    outcome::Refused,
    types::TimestampMs,
    values::GroupMeta,
    view::{View, ViewError},
};

const FORM: u8 = 1;

/// Records an accepted command if it is such a step.
pub(crate) fn note<V: View>(session: &mut Session<'_, V>, command: &CommandView<'_>) {
    let (parts, acks) = match command {
        CommandView::As { command, .. } => return note(session, command),
        CommandView::Append(parts) => (parts, &[][..]),
        CommandView::Step { parts, acks } => (parts, &acks[..]),
        _ => return,
    };
    if parts.len() + acks.len() < 2 || !session.has(FormatLevel::V0_8) {
        return;
    }
    let acknowledged = acks.iter().map(|(cursor, _)| cursor.log.as_str());
    let mut logs = parts.iter().map(|part| part.log).chain(acknowledged);
    let Some(first) = logs.next() else { return };
    let hash = routing_hash(first);
    let Some(other) = logs.find(|log| routing_hash(log) != hash) else { return };
    let mut row = vec![FORM];
    put_varint(&mut row, session.now().0);
    put_text(&mut row, first);
    put_text(&mut row, other);
    session.fold(&row);
    session.set_row(keys::joint_step(), Some(row.into()));
}

/// The refusal of a split, if the step in this row is recent.
pub(crate) fn refusal(row: Option<&[u8]>, group: &GroupMeta) -> Result<Option<Refused>, ViewError> {
    let Some(row) = row else { return Ok(None) };
    let read = |mut input: Input<'_>| -> Result<_, Malformed> {
        input.version(FORM)?;
        let step = (input.varint()?, owned(input.log_str()?), owned(input.log_str()?));
        input.end().map(|()| step)
    };
    let (at_ms, one, other) =
        read(Input(row)).map_err(ViewError::damaged("the latest joint step"))?;
    let is_recent = group.age_ms(TimestampMs(at_ms)) < JOINT_STEP_KEPT_MS;
    Ok(is_recent.then_some(Refused::JointLogs(one, other)))
}
