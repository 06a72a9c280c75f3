//! Where a read or a tail begins, and whether that leaves out compacted records.

use quorate_proto::v1::{ReadFrom, ReadRequest, TailRequest, read_from::From};
use quorate_state_machine::{
    outcome::LogDescription,
    types::{Offset, TimestampMs},
};

use super::{
    archive::{Start, start_in_archive},
    source::Source,
};
use crate::{
    api::errors::ApiError,
    observe::{Metrics, metrics::Name},
};

/// What a request says about its first record. Methods return `None` if their source lacks a view of the state.
#[derive(Clone, Copy)]
pub(super) struct Beginning {
    from: From,
    compacted: bool,
}

/// The lowest offset that can be read without an archive.
pub(super) fn first_local(log: &LogDescription, compacted: bool) -> Offset {
    if compacted { log.rows_from() } else { log.start_offset }
}

impl Beginning {
    pub(super) fn of_read(request: &ReadRequest) -> Self {
        let from = request.from.and_then(|from| from.from).unwrap_or(From::Last(u64::MAX));
        Self { from, compacted: request.compacted }
    }

    pub(super) fn of_tail(request: &TailRequest) -> Self {
        let from = request.from.and_then(|from| from.from).unwrap_or(From::Last(0));
        Self { from, compacted: request.compacted }
    }

    /// The start, if it takes the archive to serve it. A caller that asks for compacted records gets those instead.
    pub(super) fn in_archive(
        self,
        log: &LogDescription,
        source: Source<'_>,
    ) -> Result<Option<Start>, ApiError> {
        let first = first_local(log, self.compacted);
        let is_before_rows = matches!(self.from, From::Offset(offset) if offset < first.0);
        if first < log.start_offset && !is_before_rows {
            return Ok(None);
        }
        start_in_archive(log, Some(ReadFrom { from: Some(self.from) }), source)
    }

    /// Counts the records that were trimmed before the request asked for them.
    pub(super) fn count_missed(self, metrics: &Metrics, log: &LogDescription) {
        let first = first_local(log, self.compacted);
        if let From::Offset(offset) = self.from
            && offset < first.0
        {
            metrics.add(Name::ReadMissed, (), first.0 - offset);
        }
    }

    /// The first offset. An offset that was trimmed and one beyond the end are different errors.
    pub(super) fn offset(
        self,
        log: &LogDescription,
        source: Source<'_>,
    ) -> Result<Option<Offset>, ApiError> {
        let first = first_local(log, self.compacted);
        let next = log.next_offset;
        let offset = match self.from {
            From::Offset(offset) => Offset(offset),
            From::Last(n) => Offset(next.0.saturating_sub(n).max(first.0)),
            From::TimestampMs(at) => {
                let found = source.seek(TimestampMs(at))?;
                if found == Some(log.start_offset) && first < log.start_offset {
                    return source.seek_compacted(TimestampMs(at));
                }
                return Ok(found);
            }
            From::RecordTimestampMs(at) => return source.seek_record_time(at),
        };
        if offset < first {
            return Err(ApiError::trimmed(log.name.as_str(), offset.0, first.0, next.0));
        }
        if offset > next {
            return Err(ApiError::out_of_range(log.name.as_str(), offset.0, first.0, next.0));
        }
        Ok(Some(offset))
    }

    /// Whether a request that begins at `offset` would get earlier records of a topic if it asked for compacted ones.
    pub(super) fn skips_compacted(
        self,
        log: &LogDescription,
        offset: Offset,
        source: Source<'_>,
    ) -> Result<Option<bool>, ApiError> {
        let is_relative = matches!(self.from, From::Last(_) | From::TimestampMs(_));
        if self.compacted || !is_relative || offset > log.start_offset || !log.is_compacted() {
            return Ok(Some(false));
        }
        match (Self { compacted: true, ..self }).offset(log, source)? {
            Some(earlier) if earlier < offset => source.has_compacted(earlier),
            found => Ok(found.map(|_| false)),
        }
    }
}
