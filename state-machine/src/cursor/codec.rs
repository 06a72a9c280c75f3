//! Commands about cursors.
//!
//! ```text
//! cursor = log name length u8 | log name | name length u8 | name | [incarnation]
//! span   = from u64 | to u64, without `to`
//! ```

use bytes::Bytes;

use super::{
    kind,
    view::{flag, name},
};
use crate::{
    codec::{Input, Malformed, option_len, put_option, put_text},
    command::{CursorCommand, CursorId},
    cursor::{Ack, Ask, CursorName, Hold, Mode, Span, Start},
    limits::{MAX_CURSOR_STATE_BYTES, MAX_WORKER_BYTES},
    types::{Incarnation, LogName, Offset},
};

fn id_len(id: &CursorId) -> usize {
    2 + id.log.as_str().len() + id.name.as_str().len() + option_len(id.incarnation.map(|i| i.0))
}

fn ack_len(ack: &Ack) -> usize {
    let state = ack.state.as_ref().map_or(0, |state| 2 + state.len());
    8 + 2 + 16 * (ack.done.len() + ack.back.len()) + 1 + 8 + option_len(ack.lease_ms) + 1 + state
}

fn start_len(start: Start) -> usize {
    if matches!(start, Start::At(_)) { 9 } else { 1 }
}

/// Bytes after the kind.
pub(super) fn command_len(id: &CursorId, command: &CursorCommand) -> usize {
    id_len(id)
        + match command {
            CursorCommand::Claim(ask) => {
                let create = ask.create.map_or(0, |(_, start)| 1 + start_len(start));
                16 + 1 + ask.worker.len() + 8 + 4 + 1 + create + ask.max_deliveries.map_or(0, |_| 4)
            }
            CursorCommand::Ack(ack) => ack_len(ack),
            CursorCommand::Release { .. } => 8 + 8,
            CursorCommand::Set { to, hold, .. } => {
                let hold = hold.map_or(0, |hold| option_len(hold.bytes) + option_len(hold.age_ms));
                1 + 1 + to.map_or(0, start_len) + 1 + hold
            }
            CursorCommand::Delete => 0,
        }
}

pub(super) fn acks_len(acks: &[(CursorId, Ack)]) -> usize {
    let names = usize::from(step_kind(acks) == kind::STEP_DEAD_LETTERS);
    let each = |(id, ack): &(CursorId, Ack)| {
        id_len(id) + ack_len(ack) + names + dead_letter_log(ack).len()
    };
    1 + acks.iter().map(each).sum::<usize>()
}

/// The kind of the step that has these acknowledgements.
pub(super) fn step_kind(acks: &[(CursorId, Ack)]) -> u8 {
    match acks.iter().any(|(_, ack)| ack.dead_letter_log.is_some()) {
        true => kind::STEP_DEAD_LETTERS,
        false => kind::STEP,
    }
}

fn dead_letter_log(ack: &Ack) -> &str {
    ack.dead_letter_log.as_ref().map_or("", LogName::as_str)
}

fn put_id(out: &mut Vec<u8>, id: &CursorId) {
    put_text(out, id.log.as_str());
    put_text(out, id.name.as_str());
    put_option(out, id.incarnation.map(|i| i.0));
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.push(u8::try_from(count).expect("MAX_ACKS is checked at the edge"));
}

fn put_ack(out: &mut Vec<u8>, ack: &Ack) {
    out.extend_from_slice(&ack.claim.to_le_bytes());
    for spans in [&ack.done, &ack.back] {
        put_count(out, spans.len());
        for span in spans {
            out.extend_from_slice(&span.from.0.to_le_bytes());
            out.extend_from_slice(&span.to.0.to_le_bytes());
        }
    }
    out.push(u8::from(ack.release));
    out.extend_from_slice(&ack.delay_ms.to_le_bytes());
    put_option(out, ack.lease_ms);
    out.push(u8::from(ack.state.is_some()));
    if let Some(state) = &ack.state {
        let length = u16::try_from(state.len()).expect("the edge checks the state's length");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(state);
    }
}

fn put_start(out: &mut Vec<u8>, start: Start) {
    match start {
        Start::Oldest => out.push(0),
        Start::End => out.push(1),
        Start::At(offset) => {
            out.push(2);
            out.extend_from_slice(&offset.0.to_le_bytes());
        }
    }
}

pub(super) fn put_command(out: &mut Vec<u8>, id: &CursorId, command: &CursorCommand) {
    out.push(match command {
        CursorCommand::Claim(ask) if ask.max_deliveries.is_some() => kind::CLAIM_LIMITED,
        CursorCommand::Claim(_) => kind::CLAIM,
        CursorCommand::Ack(_) => kind::ACK,
        CursorCommand::Release { .. } => kind::RELEASE,
        CursorCommand::Set { .. } => kind::SET_CURSOR,
        CursorCommand::Delete => kind::DELETE_CURSOR,
    });
    put_id(out, id);
    match command {
        CursorCommand::Claim(ask) => {
            out.extend_from_slice(&ask.attempt);
            put_text(out, &ask.worker);
            out.extend_from_slice(&ask.lease_ms.to_le_bytes());
            out.extend_from_slice(&ask.max_records.to_le_bytes());
            out.push(u8::from(ask.create.is_some()));
            if let Some((mode, start)) = ask.create {
                out.push(u8::from(mode == Mode::Shared));
                put_start(out, start);
            }
            if let Some(most) = ask.max_deliveries {
                out.extend_from_slice(&most.to_le_bytes());
            }
        }
        CursorCommand::Ack(ack) => put_ack(out, ack),
        CursorCommand::Release { claim, untried_from } => {
            out.extend_from_slice(&claim.to_le_bytes());
            out.extend_from_slice(&untried_from.0.to_le_bytes());
        }
        CursorCommand::Set { mode, to, hold } => {
            out.push(u8::from(*mode == Mode::Shared));
            out.push(u8::from(to.is_some()));
            if let Some(to) = to {
                put_start(out, *to);
            }
            out.push(u8::from(hold.is_some()));
            if let Some(hold) = hold {
                put_option(out, hold.bytes);
                put_option(out, hold.age_ms);
            }
        }
        CursorCommand::Delete => {}
    }
}

pub(super) fn put_acks(out: &mut Vec<u8>, acks: &[(CursorId, Ack)]) {
    put_count(out, acks.len());
    let has_names = step_kind(acks) == kind::STEP_DEAD_LETTERS;
    for (id, ack) in acks {
        put_id(out, id);
        put_ack(out, ack);
        if has_names {
            put_text(out, dead_letter_log(ack));
        }
    }
}

fn id(input: &mut Input<'_>) -> Result<CursorId, Malformed> {
    let log = LogName::new(name(input)?).expect("it was checked");
    let name = CursorName::new(input.text()?);
    Ok(CursorId {
        log,
        name: name.map_err(|_| Malformed("no valid name of a cursor"))?,
        incarnation: input.option()?.map(Incarnation),
    })
}

fn spans(input: &mut Input<'_>) -> Result<Vec<Span>, Malformed> {
    let span = |input: &mut Input<'_>| {
        let span = Span { from: Offset(input.u64()?), to: Offset(input.u64()?) };
        (span.from < span.to).then_some(span).ok_or(Malformed("a span without records"))
    };
    (0..input.u8()?).map(|_| span(input)).collect()
}

fn mode(input: &mut Input<'_>) -> Result<Mode, Malformed> {
    Ok(if flag(input)? { Mode::Shared } else { Mode::Ordered })
}

fn start(input: &mut Input<'_>) -> Result<Start, Malformed> {
    match input.u8()? {
        0 => Ok(Start::Oldest),
        1 => Ok(Start::End),
        2 => Ok(Start::At(Offset(input.u64()?))),
        _ => Err(Malformed("a place that this build does not know")),
    }
}

fn ack(input: &mut Input<'_>) -> Result<Ack, Malformed> {
    let mut ack = Ack {
        claim: input.u64()?,
        done: spans(input)?,
        back: spans(input)?,
        release: flag(input)?,
        delay_ms: input.u64()?,
        lease_ms: input.option()?,
        state: None,
        dead_letter_log: None,
    };
    if flag(input)? {
        let length = usize::from(input.u16()?);
        if length > MAX_CURSOR_STATE_BYTES {
            return Err(Malformed("a state that is too long"));
        }
        ack.state = Some(Bytes::copy_from_slice(input.bytes(length)?));
    }
    Ok(ack)
}

pub(super) fn acks(kind: u8, input: &mut Input<'_>) -> Result<Vec<(CursorId, Ack)>, Malformed> {
    let each = |input: &mut Input<'_>| {
        let (id, mut ack) = (id(input)?, ack(input)?);
        if kind == kind::STEP_DEAD_LETTERS {
            let name = Some(input.text()?).filter(|name| !name.is_empty());
            let log = name.map(LogName::new).transpose();
            ack.dead_letter_log = log.map_err(|_| Malformed("no valid name of a log"))?;
        }
        Ok((id, ack))
    };
    (0..input.u8()?).map(|_| each(input)).collect()
}

/// Reads what follows the kind.
pub(super) fn command(
    kind: u8,
    input: &mut Input<'_>,
) -> Result<(CursorId, CursorCommand), Malformed> {
    let id = id(input)?;
    let command = match kind {
        kind::CLAIM | kind::CLAIM_LIMITED => {
            let (attempt, worker) = (input.array()?, input.text()?);
            if worker.len() > MAX_WORKER_BYTES {
                return Err(Malformed("a worker's name that is too long"));
            }
            CursorCommand::Claim(Ask {
                attempt,
                worker: worker.into(),
                lease_ms: input.u64()?,
                max_records: input.u32()?,
                create: if flag(input)? { Some((mode(input)?, start(input)?)) } else { None },
                max_deliveries: (kind == kind::CLAIM_LIMITED).then(|| input.u32()).transpose()?,
            })
        }
        kind::ACK => CursorCommand::Ack(ack(input)?),
        kind::RELEASE => {
            CursorCommand::Release { claim: input.u64()?, untried_from: Offset(input.u64()?) }
        }
        kind::SET_CURSOR => CursorCommand::Set {
            mode: mode(input)?,
            to: if flag(input)? { Some(start(input)?) } else { None },
            hold: match flag(input)? {
                true => Some(Hold { bytes: input.option()?, age_ms: input.option()? }),
                false => None,
            },
        },
        _ => CursorCommand::Delete,
    };
    Ok((id, command))
}
