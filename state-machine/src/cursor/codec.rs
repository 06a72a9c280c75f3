//! The fields that the commands about cursors share.
//!
//! ```text
//! cursor = log name length u8 | log name | name length u8 | name | [incarnation]
//! span   = from u64 | to u64, without `to`
//! ```

use bytes::Bytes;

use crate::{
    codec::{Input, Malformed, Output, put_option, put_text},
    command::CursorId,
    cursor::{Ack, CursorName, Mode, Span, Start},
    limits::MAX_CURSOR_STATE_BYTES,
    types::{Incarnation, LogName, Offset},
};

pub(super) fn put_id(out: &mut impl Output, id: &CursorId) {
    put_text(out, id.log.as_str());
    put_text(out, id.name.as_str());
    put_option(out, id.incarnation.map(|i| i.0));
}

fn put_count(out: &mut impl Output, count: usize) {
    out.push(u8::try_from(count).expect("MAX_ACKS is checked at the edge"));
}

pub(super) fn put_ack(out: &mut impl Output, ack: &Ack) {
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

pub(super) fn put_start(out: &mut impl Output, start: Start) {
    match start {
        Start::Oldest => out.push(0),
        Start::End => out.push(1),
        Start::At(offset) => {
            out.push(2);
            out.extend_from_slice(&offset.0.to_le_bytes());
        }
    }
}

/// With `dead_letters`, each acknowledgement is followed by the name of its dead-letter log, or an empty one.
pub(crate) fn put_acks(out: &mut impl Output, acks: &[(CursorId, Ack)], dead_letters: bool) {
    put_count(out, acks.len());
    for (id, ack) in acks {
        put_id(out, id);
        put_ack(out, ack);
        if dead_letters {
            put_text(out, ack.dead_letter_log.as_ref().map_or("", LogName::as_str));
        }
    }
}

pub(super) fn id(input: &mut Input<'_>) -> Result<CursorId, Malformed> {
    let log = input.log_name()?;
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

pub(crate) fn mode(input: &mut Input<'_>) -> Result<Mode, Malformed> {
    Ok(if input.flag()? { Mode::Shared } else { Mode::Ordered })
}

pub(super) fn start(input: &mut Input<'_>) -> Result<Start, Malformed> {
    match input.u8()? {
        0 => Ok(Start::Oldest),
        1 => Ok(Start::End),
        2 => Ok(Start::At(Offset(input.u64()?))),
        _ => Err(Malformed("a start position that this build does not know")),
    }
}

pub(super) fn ack(input: &mut Input<'_>) -> Result<Ack, Malformed> {
    let mut ack = Ack {
        claim: input.u64()?,
        done: spans(input)?,
        back: spans(input)?,
        untried: false,
        release: input.flag()?,
        delay_ms: input.u64()?,
        lease_ms: input.option()?,
        state: None,
        dead_letter_log: None,
    };
    if input.flag()? {
        let length = usize::from(input.u16()?);
        if length > MAX_CURSOR_STATE_BYTES {
            return Err(Malformed("a state that is too long"));
        }
        ack.state = Some(Bytes::copy_from_slice(input.bytes(length)?));
    }
    Ok(ack)
}

pub(crate) fn acks(
    input: &mut Input<'_>,
    dead_letters: bool,
) -> Result<Vec<(CursorId, Ack)>, Malformed> {
    let each = |input: &mut Input<'_>| {
        let (id, mut ack) = (id(input)?, ack(input)?);
        if dead_letters {
            let name = Some(input.text()?).filter(|name| !name.is_empty());
            let log = name.map(LogName::new).transpose();
            ack.dead_letter_log = log.map_err(|_| Malformed("no valid name of a log"))?;
        }
        Ok((id, ack))
    };
    (0..input.u8()?).map(|_| each(input)).collect()
}
