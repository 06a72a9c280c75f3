//! How the past of an export's caller relates to that of this group.

use std::fmt::Display;

use quorate_proto::{
    copy::v1::{self as wire, KnownLog},
    lineage::Line,
    v1::{self, ErrorKind},
};
use quorate_state_machine::{
    history::HistoryPoint,
    lineage::{self, Ancestor, Lineage},
    outcome::LogDescription,
    read::{LogRange, StoredBatch},
    store::ReadView,
    types::{GroupId, Incarnation, LogIndex, LogPoint, Offset, Term},
    view::ViewError,
};

use super::rest::ReadBatches;
use crate::api::{errors::ApiError, logs};

const _: () = assert!(lineage::MAX_ANCESTORS == quorate_proto::lineage::MAX_ANCESTORS);

pub(super) fn lineage_from_wire(ancestors: &[v1::Ancestor]) -> Result<Lineage, ApiError> {
    let ancestors = ancestors.iter().map(|ancestor| Ancestor {
        incarnation: Incarnation(ancestor.incarnation),
        next_offset: Offset(ancestor.next_offset),
        fork_number: ancestor.fork_number,
    });
    Lineage::new(ancestors.collect()).map_err(|why| ApiError::invalid(why.to_string()))
}

pub(in crate::api) fn point_to_wire(group: u32, point: HistoryPoint) -> wire::HistoryPoint {
    wire::HistoryPoint {
        group,
        term: point.at.term.0,
        log_index: point.at.index.0,
        mark: point.mark,
    }
}

pub(super) fn point_from_wire(point: wire::HistoryPoint) -> HistoryPoint {
    let at = LogPoint { term: Term(point.term), index: LogIndex(point.log_index) };
    HistoryPoint { at, mark: point.mark }
}

fn went_back(evidence: impl Display) -> ApiError {
    let why = format!(
        "{evidence}. The cluster may have been started from old copies of its disks, or the group \
         may have been restored"
    );
    ApiError::of(ErrorKind::BadPosition, why)
}

/// Fails unless the group has passed `point`.
pub(super) fn check_history(view: &ReadView, point: wire::HistoryPoint) -> Result<(), ApiError> {
    if view.has_passed(point_from_wire(point))? {
        return Ok(());
    }
    Err(went_back(format!(
        "group {} lacks the entry {}.{} that was copied from it",
        point.group, point.term, point.log_index
    )))
}

/// The offset below which the caller's log has the records of `log`. `None`: they are unrelated.
pub(super) fn agreement(
    view: &ReadView,
    known: &KnownLog,
    log: &LogDescription,
) -> Result<Option<Offset>, ViewError> {
    if known.incarnation == log.shown().0 {
        return Ok(Some(Offset(u64::MAX)));
    }
    if ![0, log.created.0].contains(&known.created_ms) {
        return Ok(None);
    }
    let line = Line { incarnation: known.incarnation, ancestors: &known.lineage };
    if let Some(end) = logs::info(GroupId(0), log).line().agrees_until(line) {
        return Ok(Some(Offset(end)));
    }
    // A promotion below format level 14 has left only this row.
    let fork = view.fork(&log.name)?;
    let fork =
        fork.filter(|it| it.incarnation.0 == known.incarnation && it.promoted == log.shown());
    Ok(fork.map(|fork| fork.next_offset))
}

/// The batch that holds an offset, if the log has it.
pub(super) fn batch_at(
    read: ReadBatches<'_>,
    log: &LogDescription,
    offset: Offset,
) -> Result<Option<StoredBatch>, ViewError> {
    if !(log.start_offset..log.next_offset).contains(&offset) {
        return Ok(None);
    }
    let range = LogRange { log: log.incarnation, offsets: offset..Offset(offset.0 + 1) };
    Ok(read(&range, 0)?.into_iter().next())
}

/// Fails if `log` ends before `end`, up to which the caller has its records.
pub(super) fn check_length(log: &LogDescription, end: Offset) -> Result<(), ApiError> {
    if end <= log.next_offset {
        return Ok(());
    }
    Err(went_back(format!(
        "the caller has log {:?} up to offset {end}, but here it ends at {}",
        log.name, log.next_offset
    )))
}

/// Fails unless `log` has the caller's last batch, as far as that can be checked.
pub(super) fn check_content(
    read: ReadBatches<'_>,
    known: &KnownLog,
    log: &LogDescription,
) -> Result<(), ApiError> {
    let end = Offset(known.next_offset);
    check_length(log, end)?;
    let mut is_same = [0, log.created.0].contains(&known.created_ms);
    // An empty copy may have skipped the batch that ends there.
    if known.last_timestamp_ms > 0 && known.start_offset.max(log.start_offset.0) < end.0 {
        // Most logs are idle, and their rows have the time of that batch.
        let is_idle = end == log.next_offset && known.last_timestamp_ms == log.last_timestamp.0;
        let is_known = |batch: StoredBatch| {
            batch.next_offset() == end
                && batch.timestamp.0 == known.last_timestamp_ms
                && known.last_crc32c.is_none_or(|crc32c| crc32c == batch.crc32c)
        };
        is_same &= is_idle && known.last_crc32c.is_none()
            || match batch_at(read, log, Offset(end.0 - 1)) {
                // A lost batch that the caller already has must not stop its export.
                Err(error) if error.is_damage() => true,
                found => found?.is_none_or(|batch| batch.is_given_up() || is_known(batch)),
            };
    }
    if is_same {
        return Ok(());
    }
    Err(went_back(format!(
        "log {:?} has other records than the caller before offset {end}",
        log.name
    )))
}
