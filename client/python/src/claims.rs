//! Plain claims and acknowledgements, for programs that manage their own leases.

use std::ops::Range;

use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBytes, PyDict, PyRange},
};
use quorate_client::{Acknowledgement, ClaimOptions, CursorMode, Handed, ProducerId};

use crate::{
    arguments::{Id, Number, Place, Seconds, count, invalid, plain},
    record::bytes,
    results::{Position, ToPython, dataclass},
};

/// The options of a claim. `create` is the mode of a cursor that is created if it does not exist.
pub fn options(
    attempt: Option<&Bound<'_, PyAny>>,
    worker: String,
    lease: Seconds,
    max_records: Number,
    create: Option<&str>,
    start: Place,
) -> PyResult<ClaimOptions> {
    let mode = match create {
        None => None,
        Some("ordered") => Some(CursorMode::Ordered),
        Some("shared") => Some(CursorMode::Shared),
        Some(other) => {
            return Err(invalid(format!("create is 'ordered', 'shared' or None, not {other:?}")));
        }
    };
    let attempt = match attempt.map(|attempt| attempt.extract::<Id>()) {
        None => ClaimOptions::default().attempt,
        Some(Ok(Id(ProducerId(attempt)))) => attempt,
        Some(Err(_)) => return Err(invalid("an attempt has 32 hex digits, like a UUID")),
    };
    Ok(ClaimOptions {
        attempt,
        worker,
        lease: lease.0,
        max_records: count("max_records", max_records)?,
        create: mode.map(|mode| (mode, start.0)),
    })
}

/// The answer to a claim, with what a program needs to repeat or acknowledge it.
pub struct Claimed {
    pub log: String,
    pub cursor: String,
    pub attempt: [u8; 16],
    pub answer: quorate_client::Claimed,
}

impl ToPython for Claimed {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Self { log, cursor, attempt, answer } = self;
        let handed = |span: &Handed| {
            dataclass!(
                py,
                Handed {
                    from_offset: span.from_offset,
                    to_offset: span.to_offset,
                    deliveries: span.deliveries,
                }
            )
        };
        dataclass!(
            py,
            Claimed {
                log: log,
                cursor: cursor,
                claim: answer.claim,
                attempt: ProducerId(*attempt).to_string(),
                handed: answer.handed.iter().map(handed).collect::<PyResult<Vec<_>>>()?,
                holder: answer.holder.as_deref(),
                retry_after: answer.retry_after.map(|time| time.as_secs_f64()),
                next_offset: answer.next_offset,
                state: PyBytes::new(py, &answer.state),
                missed: answer.missed.to_python(py)?,
                incarnation: answer.incarnation,
                position: Position(answer.position.clone()),
            }
        )
    }
}

/// Converts a `quorate.Acknowledgement`.
pub fn acknowledgement(object: &Bound<'_, PyAny>) -> PyResult<Acknowledgement> {
    let state = object.getattr("state")?;
    Ok(Acknowledgement {
        log: object.getattr("log")?.extract()?,
        cursor: object.getattr("cursor")?.extract()?,
        claim: object.getattr("claim")?.extract::<Number>()?.0,
        incarnation: plain(object.getattr("incarnation")?.extract()?),
        done: spans(&object.getattr("done")?)?,
        back: spans(&object.getattr("back")?)?,
        release: object.getattr("release")?.extract()?,
        delay: object.getattr("delay")?.extract::<Seconds>()?.0,
        lease: object.getattr("lease")?.extract::<Option<Seconds>>()?.map(|lease| lease.0),
        state: if state.is_none() { None } else { Some(bytes(&state)?) },
    })
}

/// Converts a range, or several ranges and offsets. Neighbors are joined, because an acknowledgement
/// holds only so many spans.
fn spans(offsets: &Bound<'_, PyAny>) -> PyResult<Vec<Range<u64>>> {
    let each = match offsets.is_instance_of::<PyRange>() {
        true => vec![span(offsets)?],
        false => offsets.try_iter()?.map(|item| span(&item?)).collect::<PyResult<_>>()?,
    };
    let mut spans: Vec<Range<u64>> = Vec::new();
    for span in each.into_iter().filter(|span| !span.is_empty()) {
        match spans.last_mut() {
            Some(last) if last.end == span.start => last.end = span.end,
            _ => spans.push(span),
        }
    }
    Ok(spans)
}

fn span(item: &Bound<'_, PyAny>) -> PyResult<Range<u64>> {
    if !item.is_instance_of::<PyRange>() {
        let Number(offset) = item.extract()?;
        let end =
            offset.checked_add(1).ok_or_else(|| invalid("no record has the offset 2**64 - 1"));
        return Ok(offset..end?);
    }
    if !item.getattr("step")?.eq(1)? {
        return Err(invalid(format!("a range of offsets has the step 1, unlike {item:?}")));
    }
    let bound = |name: &str| item.getattr(name)?.extract::<Number>();
    Ok(bound("start")?.0..bound("stop")?.0)
}
