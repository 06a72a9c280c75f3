//! Carries the ties between logs from a source to its mirror, whose splits have to respect them.

use quorate_proto::copy::v1 as wire;
use quorate_state_machine::{
    command::MirrorTies,
    cursor::CursorName,
    limits::MAX_TIES_PER_LOG,
    split::ties::Tie,
    types::{LogName, TimestampMs},
};

use crate::api::{context::Context, cursors::at_most, errors::ApiError};

pub(super) fn to_wire(tie: &Tie) -> wire::Tie {
    wire::Tie {
        other_log: tie.other().map(ToString::to_string).unwrap_or_default(),
        cursor: tie.cursor().map(ToString::to_string).unwrap_or_default(),
        at_ms: match tie {
            Tie::Step { at, .. } => at.0,
            Tie::DeadLetters { .. } => 0,
        },
    }
}

fn from_wire(tie: &wire::Tie) -> Result<Tie, ApiError> {
    let other = LogName::new(&tie.other_log);
    if tie.cursor.is_empty() {
        return Ok(Tie::Step { other: other?, at: TimestampMs(tie.at_ms) });
    }
    let target = if tie.other_log.is_empty() { None } else { Some(other?) };
    Ok(Tie::DeadLetters { cursor: CursorName::new(&tie.cursor)?, target })
}

/// The commands that add the ties of a request which the copies lack.
pub(super) fn missing(
    context: &Context,
    request: &wire::MirrorLogs,
) -> Result<Vec<MirrorTies>, ApiError> {
    let mut commands = Vec::new();
    for update in &request.logs {
        let Some(state) = update.state.as_ref().filter(|state| !state.ties.is_empty()) else {
            continue;
        };
        at_most("the number of ties", state.ties.len() as u64, MAX_TIES_PER_LOG as u64)?;
        let mut ties = state.ties.iter().map(from_wire).collect::<Result<Vec<_>, _>>()?;
        let (log, group) = context.locate(&update.name)?;
        let view = context.replicas.get(group)?.group().view()?;
        if let Some(copy) = view.log(&log)? {
            let stored = view.stored_ties(&copy)?;
            ties.retain(|tie| !stored.contains(tie));
        }
        if !ties.is_empty() {
            commands.push(MirrorTies { log, ties });
        }
    }
    Ok(commands)
}
