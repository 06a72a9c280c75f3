//! Finds the records that a cluster below format level 15 can't store.

use std::fmt;

use quorate_packing::record_bytes;
use quorate_proto::v1::{self as wire, Row, StoredBatch};

use super::CopyRequest;
use crate::{
    batch::{MAX_SMALL_RECORD_BYTES, Records},
    errors::{Error, ErrorKind},
};

/// A record over [`MAX_SMALL_RECORD_BYTES`]. Its text says what a copy of it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LargeRecord {
    /// Its log.
    pub log: String,
    /// Its offset.
    pub offset: u64,
    /// Its size.
    pub bytes: usize,
}

impl LargeRecord {
    /// The format level from which a cluster stores such records.
    pub const FORMAT_LEVEL: u32 = 15;

    /// Returns the first one among the rows, and then the batches, of a log. It skips damaged batches.
    pub fn first_of<'a>(
        log: &str,
        rows: &[Row],
        batches: impl IntoIterator<Item = &'a StoredBatch>,
    ) -> Option<Self> {
        let in_rows = rows.iter().filter_map(|row| Some((row.offset, size(row.record.as_ref()?))));
        let mut sizes = in_rows.chain(batches.into_iter().flat_map(sizes));
        let (offset, bytes) = sizes.find(|(_, bytes)| *bytes > MAX_SMALL_RECORD_BYTES)?;
        Some(Self { log: log.to_owned(), offset, bytes })
    }

    fn first_in(request: &CopyRequest) -> Option<Self> {
        let restored = request.logs.iter().find_map(|log| {
            let rows = log.rows.as_ref().map_or(&[][..], |rows| &rows.rows);
            Self::first_of(&log.name, rows, &log.batches)
        });
        restored.or_else(|| {
            request.mirror.as_ref()?.logs.iter().find_map(|log| {
                let rows = log.rows.as_ref().map_or(&[][..], |rows| &rows.rows);
                let earlier = log.refill.iter().flat_map(|refill| &refill.earlier);
                Self::first_of(&log.name, rows, log.batches.iter().chain(earlier))
            })
        })
    }
}

impl fmt::Display for LargeRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { log, offset, bytes } = self;
        write!(
            f,
            "the record at offset {offset} of log {log:?} has {bytes} bytes, and a record over 1 MiB \
             needs version 0.10.0 (format level {}) on all nodes of the target cluster",
            Self::FORMAT_LEVEL
        )
    }
}

fn size(record: &wire::Record) -> usize {
    let key = record.key.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize = record.headers.iter().map(|it| it.key.len() + it.value.len()).sum();
    record_bytes(record.value.len() + key + headers, record.headers.len())
}

/// The offset and the size of each record.
fn sizes(batch: &StoredBatch) -> impl Iterator<Item = (u64, usize)> + use<> {
    let mut batch = batch.clone();
    let plain = if batch.unpack().is_ok() { batch.batch } else { bytes::Bytes::new() };
    let mut records = Records::of(plain);
    let sizes = std::iter::from_fn(move || Some(size(&records.next_wire()?.ok()?)));
    (batch.first_offset..).zip(sizes)
}

/// Whether a target that is too old for a large record answers with this error.
fn may_be_outdated(error: &Error) -> bool {
    match (error.kind(), error.limit()) {
        (ErrorKind::Unsupported, _) => true,
        // Releases before 0.10.0 know only their limits, or refuse the whole message without a detail.
        (ErrorKind::Invalid, Some((limit, _))) => {
            matches!(limit, "record_bytes" | "batch_bytes" | "copy_bytes")
        }
        (ErrorKind::Invalid, None) => !error.is_from_node(),
        _ => false,
    }
}

/// Names the large record that has caused the refusal of one of these requests, if there is one.
pub(super) fn explain<'a>(
    error: Error,
    mut requests: impl Iterator<Item = &'a CopyRequest>,
) -> Error {
    let cause = may_be_outdated(&error).then(|| requests.find_map(LargeRecord::first_in));
    match cause.flatten() {
        Some(record) => Error::of(ErrorKind::Unsupported, format!("{record}; upgrade them"))
            .with_effect(error.effect()),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::copy::v1::{LogCopy, LogUpdate, MirrorLogs, Rows};

    use super::*;
    use crate::Batch;

    fn refusal(kind: wire::ErrorKind, limit: &str) -> Error {
        let limit = limit.to_owned();
        Error::from_detail(wire::ErrorDetail { kind: kind.into(), limit, ..Default::default() })
    }

    /// Its second record, at offset 8, has this size.
    fn restore_with(bytes: usize) -> CopyRequest {
        let batch = Batch::of([vec![0], vec![0; bytes]]).unwrap().bytes().clone();
        let batches = vec![StoredBatch { first_offset: 7, count: 2, batch, ..Default::default() }];
        let log = LogCopy { name: "l".into(), batches, ..Default::default() };
        CopyRequest { logs: vec![log], mirror: None }
    }

    #[test]
    fn the_refusal_of_any_release_names_the_log_the_offset_and_the_needed_release() {
        let value = vec![0; MAX_SMALL_RECORD_BYTES + 1].into();
        let record = Some(wire::Record { value, ..Default::default() });
        let rows =
            Rows { rows: vec![Row { record, offset: 8, timestamp_ms: 0 }], ..Default::default() };
        let update = LogUpdate { name: "l".into(), rows: Some(rows), ..Default::default() };
        let mirror = Some(MirrorLogs { logs: vec![update], ..Default::default() });
        let small = restore_with(MAX_SMALL_RECORD_BYTES);
        for large in
            [restore_with(MAX_SMALL_RECORD_BYTES + 1), CopyRequest { logs: Vec::new(), mirror }]
        {
            for error in [
                refusal(wire::ErrorKind::Unsupported, ""),
                refusal(wire::ErrorKind::Invalid, "record_bytes"),
                Error::from_status(&tonic::Status::out_of_range("too large"), true),
            ] {
                let explained = explain(error, [&small, &large].into_iter());
                assert_eq!(explained.kind(), ErrorKind::Unsupported);
                let message = explained.message();
                assert!(message.contains(r#"offset 8 of log "l" has 1048577 bytes"#), "{message}");
                assert!(message.contains("version 0.10.0"), "{message}");
            }
        }
    }

    #[test]
    fn other_refusals_stay_as_they_are() {
        for (limit, bytes) in [
            ("record_bytes", MAX_SMALL_RECORD_BYTES),
            ("limits.max_request_mb", MAX_SMALL_RECORD_BYTES + 1),
            ("", MAX_SMALL_RECORD_BYTES + 1),
        ] {
            let error = refusal(wire::ErrorKind::Invalid, limit);
            assert_eq!(explain(error, [restore_with(bytes)].iter()).kind(), ErrorKind::Invalid);
        }
    }
}
