//! `Probe`: what a mirror's commands need to know about single logs.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_proto::copy::v1::{Probe, ProbedLog, WrittenKeys};
use quorate_state_machine::{
    batch,
    outcome::LogDescription,
    read::LogRange,
    store::ReadView,
    types::{GroupId, LogName, Offset},
    view::ViewError,
};

use super::{
    cut::Known,
    past,
    rest::{RESPONSE_BYTES, ReadBatches},
};
use crate::api::{cursors::at_most, errors::ApiError, logs, read::without_records};

const MAX_LOGS: u64 = 256;

/// What a key takes in a message in addition to its bytes.
pub(super) const KEY_FRAMING_BYTES: usize = 8;

/// What is left for the keys of one probe.
struct Budget {
    read_bytes: usize,
    key_bytes: usize,
}

pub(super) fn answer(
    group: GroupId,
    known: &Known,
    view: &ReadView,
    read: ReadBatches<'_>,
    probe: &Probe,
) -> Result<Vec<ProbedLog>, ApiError> {
    at_most("the number of probed logs", probe.logs.len() as u64, MAX_LOGS)?;
    let mut budget = Budget { read_bytes: 256 * RESPONSE_BYTES, key_bytes: RESPONSE_BYTES };
    let mut answers = Vec::new();
    for asked in &probe.logs {
        // The caller may read only the logs of its patterns.
        let Some(log) = known.wanted(view, view.log(&LogName::new(&asked.name)?)?)?.pop_front()
        else {
            answers.push(ProbedLog::default());
            continue;
        };
        let batch = asked.offset.map(|at| past::batch_at(read, &log, Offset(at))).transpose()?;
        let keys = asked.keys_from.map(|from| keys(read, &log, Offset(from), &mut budget));
        let following = view.following(&log)?;
        let mut info = logs::info(group, &log);
        info.attributes = None;
        answers.push(ProbedLog {
            info: Some(info),
            batch: batch.flatten().as_ref().map(without_records),
            keys: keys.transpose()?.flatten(),
            rows_copied: following.rows_copied.0,
            relayed: following.relayed,
        });
    }
    Ok(answers)
}

/// Reads the records, because a table may have forgotten the rows of deletions.
fn keys(
    read: ReadBatches<'_>,
    log: &LogDescription,
    from: Offset,
    budget: &mut Budget,
) -> Result<Option<WrittenKeys>, ViewError> {
    if from < log.start_offset {
        return Ok(None);
    }
    let mut keys = BTreeSet::new();
    let mut rest = LogRange { log: log.incarnation, offsets: from..log.next_offset };
    while !rest.offsets.is_empty() {
        let batches = read(&rest, RESPONSE_BYTES)?;
        for stored in &batches {
            let plain = stored.plain()?;
            budget.read_bytes = budget.read_bytes.saturating_sub(plain.len());
            for key in batch::records(&plain).map_while(Result::ok).filter_map(|it| it.key) {
                if keys.insert(Bytes::copy_from_slice(key)) {
                    budget.key_bytes =
                        budget.key_bytes.saturating_sub(key.len() + KEY_FRAMING_BYTES);
                }
            }
        }
        match batches.last() {
            Some(last) if budget.read_bytes > 0 && budget.key_bytes > 0 => {
                rest.offsets.start = last.next_offset()
            }
            _ => return Ok(None),
        }
    }
    Ok(Some(WrittenKeys { from_offset: from.0, keys: keys.into_iter().collect() }))
}
