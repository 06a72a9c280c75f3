//! Finds the records that a cluster below format level 15 can't store.

use std::fmt;

use quorate_packing::record_bytes;
use quorate_proto::v1::{self as wire, Row, StoredBatch};

use super::{CopyRequest, schedules};
use crate::{
    batch::{MAX_SMALL_RECORD_BYTES, Records},
    client::Client,
    errors::{Error, ErrorKind},
    transport::Endpoint,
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

/// Whether the refusal comes from a cluster that is too old for large records. A node before release 0.10.0 reports
/// only that a limit is exceeded, so it is asked for a call of that release.
async fn is_outdated(client: &Client, refusal: &Error, log: &str) -> bool {
    if refusal.kind() == ErrorKind::Unsupported {
        return true;
    }
    let Some(Ok(node)) = refusal.endpoint().map(Endpoint::new) else { return false };
    let transport = &*client.shared.transport;
    let support = schedules::check_support(transport, &node, log, client.timeout()).await;
    support.is_err_and(|error| error.kind() == ErrorKind::Unsupported)
}

/// Names the large record that has caused the refusal of one of these requests, if there is one.
pub(super) async fn explain(client: &Client, refusal: Error, requests: &[&CopyRequest]) -> Error {
    if !matches!(refusal.kind(), ErrorKind::Invalid | ErrorKind::Unsupported) {
        return refusal;
    }
    let large = requests.iter().copied().find_map(LargeRecord::first_in);
    let Some(record) = large else { return refusal };
    if !is_outdated(client, &refusal, &record.log).await {
        return refusal;
    }
    Error::of(ErrorKind::Unsupported, format!("{record}; upgrade them"))
        .with_effect(refusal.effect())
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use quorate_proto::copy::v1::{LogCopy, LogUpdate, MirrorLogs, Rows};

    use super::*;
    use crate::{Batch, Result, transport::Transport};

    const ADDRESS: &str = "127.0.0.1:1";

    struct Node {
        is_old: bool,
    }

    #[async_trait::async_trait]
    impl Transport for Node {
        async fn list_cursors(
            &self,
            _: &Endpoint,
            _: wire::ListCursorsRequest,
            _: Duration,
        ) -> Result<wire::ListCursorsResponse> {
            let kind = if self.is_old { ErrorKind::Unsupported } else { ErrorKind::Invalid };
            Err(Error::of(kind, "refused"))
        }
    }

    async fn explained(node: Node, kind: ErrorKind, requests: &[&CopyRequest]) -> Error {
        let client = Client::builder().endpoints([ADDRESS]).transport(Arc::new(node));
        explain(&client.build().unwrap(), Error::of(kind, "refused").at(ADDRESS), requests).await
    }

    /// Its second record, at offset 8, has this size.
    fn restore_with(bytes: usize) -> CopyRequest {
        let batch = Batch::of([vec![0_u8], vec![0; bytes]]).unwrap().bytes().clone();
        let batches = vec![StoredBatch { first_offset: 7, count: 2, batch, ..Default::default() }];
        let log = LogCopy { name: "l".into(), batches, ..Default::default() };
        CopyRequest { logs: vec![log], mirror: None }
    }

    /// Its row, at offset 8, has this size.
    fn mirror_with(bytes: usize) -> CopyRequest {
        let record = Some(wire::Record { value: vec![0; bytes].into(), ..Default::default() });
        let rows =
            Rows { rows: vec![Row { record, offset: 8, timestamp_ms: 0 }], ..Default::default() };
        let update = LogUpdate { name: "l".into(), rows: Some(rows), ..Default::default() };
        let mirror = Some(MirrorLogs { logs: vec![update], ..Default::default() });
        CopyRequest { logs: Vec::new(), mirror }
    }

    #[tokio::test]
    async fn the_refusal_of_any_release_names_the_log_the_offset_and_the_needed_release() {
        let small = restore_with(MAX_SMALL_RECORD_BYTES);
        for large in [restore_with, mirror_with].map(|with| with(MAX_SMALL_RECORD_BYTES + 1)) {
            for (is_old, kind) in [(false, ErrorKind::Unsupported), (true, ErrorKind::Invalid)] {
                let error = explained(Node { is_old }, kind, &[&small, &large]).await;
                assert_eq!(error.kind(), ErrorKind::Unsupported);
                let message = error.message();
                assert!(message.contains(r#"offset 8 of log "l" has 1048577 bytes"#), "{message}");
                assert!(message.contains("version 0.10.0"), "{message}");
            }
        }
    }

    #[tokio::test]
    async fn other_refusals_stay_as_they_are() {
        for (is_old, bytes) in [(true, MAX_SMALL_RECORD_BYTES), (false, MAX_SMALL_RECORD_BYTES + 1)]
        {
            let error =
                explained(Node { is_old }, ErrorKind::Invalid, &[&restore_with(bytes)]).await;
            assert_eq!(error.message(), "refused");
        }
    }
}
