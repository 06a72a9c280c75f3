//! Reads and tails before a log's start offset, for logs with archive reads.
//!
//! - `fetch`: finds records in the archive, in a few tasks at a time.
//! - `serve`: `Read`. A tail takes the same steps in its own loop.
//! - `store`: the archive in a folder or a bucket.
//!
//! A stream alternates between two steps. It waits for the archive, without a view of the state. Then it takes a new
//! view, which decides whether those records may still be sent, and whether the next ones are local.
//!
//! Headers state the local start offset, as for any other read.
mod fetch;
mod serve;
mod store;

use std::time::Duration;

use quorate_proto::v1::{self as wire, Consistency, ReadFrom, read_from::From};
use quorate_state_machine::{
    outcome::LogDescription,
    planted,
    types::{GroupId, Offset, TimestampMs},
};
use tokio::sync::oneshot;

use self::fetch::Fetched;
pub use self::fetch::{Archive, ArchiveReads, Batches};
pub(super) use self::serve::read;
pub use self::store::StoredArchive;
use super::{LogQuery, beginning::first_local, cursor::Cursor, source::Source, view_of_log};
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline},
        errors::ApiError,
    },
    observe::metrics::Name,
    read::consistency::ConsistentView,
    runtime,
};

/// How long the first message waits for the archive. After 3 s of silence, SDKs would blame the node, and their users
/// would not learn the reason.
const FIRST_WITHIN: Duration = Duration::from_secs(2);

/// Where a read starts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Start {
    Offset(Offset),
    Time(TimestampMs),
}

/// The lowest offset that may be served. The archive also has records that were trimmed on request.
fn floor(log: &LogDescription) -> Offset {
    match log.archive_reads {
        true if planted::is("archived_read_ignores_trim") => Offset(0),
        true => log.trimmed_on_request.min(log.start_offset),
        false => log.start_offset,
    }
}

/// The start of a read, if it takes the archive to serve it.
pub(super) fn start_in_archive(
    log: &LogDescription,
    from: Option<ReadFrom>,
    source: Source<'_>,
) -> Result<Option<Start>, ApiError> {
    if floor(log) == log.start_offset {
        return Ok(None);
    }
    Ok(match from.and_then(|from| from.from) {
        Some(From::Offset(offset)) if offset < log.start_offset.0 => {
            Some(Start::Offset(Offset(offset)))
        }
        // Only the archive knows whether the record before the first local one is older than the time.
        Some(From::TimestampMs(ms)) if ms <= log.last_timestamp.0 => {
            let time = TimestampMs(ms);
            (source.seek(time)? == Some(log.start_offset)).then_some(Start::Time(time))
        }
        _ => None,
    })
}

/// A read or a tail that is ready for its first message.
pub(super) struct Opened {
    pub view: ConsistentView,
    pub log: LogDescription,
    pub from: Offset,
    pub archived: Archived,
}

/// Fetches the first records, so that a failing archive refuses the call. The view is taken afterwards: however long
/// that took, the header is as fresh as requested.
pub(super) async fn open(
    context: &Context,
    group: GroupId,
    log: LogDescription,
    start: Start,
    consistency: Option<Consistency>,
    deadline: Deadline,
) -> Result<Opened, ApiError> {
    let limit = deadline.left().min(FIRST_WITHIN);
    let fetched = runtime::timeout(limit, context.archive.fetch(&log, start)?).await;
    let fetched = fetched.map_err(|_| ApiError::archive_slow(limit))?;
    let fetched = fetched.map_err(|_| ApiError::shutting_down())??;
    let from = match start {
        Start::Offset(offset) => offset,
        Start::Time(_) => fetched.from,
    };
    let fetched = (from < log.start_offset).then_some(fetched);
    let incarnation = Some(log.shown().0);
    let query = LogQuery { group, name: log.name, consistency, incarnation };
    let (view, log) = view_of_log(context, query, deadline).await?;
    Ok(Opened { view, log, from, archived: Archived { fetching: None, fetched } })
}

/// The next records of one stream, while it is before the local start offset.
#[derive(Default)]
pub(super) struct Archived {
    fetching: Option<oneshot::Receiver<Result<Fetched, ApiError>>>,
    fetched: Option<Fetched>,
}

impl Archived {
    /// The batches of the next message. None: call [`Self::fetch`] first. `log` is from a view taken after the fetch.
    pub(super) fn step(
        &mut self,
        context: &Context,
        credentials: &Credentials,
        log: &LogDescription,
        cursor: &mut Cursor,
    ) -> Result<Vec<wire::StoredBatch>, ApiError> {
        assert!(cursor.next < log.start_offset, "local records are not read from the archive");
        let floor = floor(log);
        let readable = match self.fetched.take().filter(|fetched| fetched.from >= floor) {
            _ if floor == log.start_offset => log.start_offset,
            None => return Ok(Vec::new()),
            Some(Fetched { from, batches, original }) if from == cursor.next => {
                // The writer of a copy states its lineage, so that must give no access to other logs.
                if let Some(log) = original {
                    let read = wire::ReadRequest { log, ..wire::ReadRequest::default() };
                    context.access.authorize(context, credentials, &read)?;
                }
                let batches = cursor.step_over(batches);
                context.metrics.batches_read("archive", batches.len());
                return Ok(batches);
            }
            Some(Fetched { from, .. }) => from,
        };
        let readable = readable.min(first_local(log, cursor.compacted));
        // Missing records are never skipped silently.
        context.metrics.add(Name::ReadMissed, (), readable.0 - cursor.next.0);
        Err(ApiError::trimmed(log.name.as_str(), cursor.next.0, readable.0, log.next_offset.0))
    }

    /// Waits for the records from `next` on. Safe to cancel: the next call waits for the same fetch.
    pub(super) async fn fetch(
        &mut self,
        context: &Context,
        log: &LogDescription,
        next: Offset,
    ) -> Result<(), ApiError> {
        let fetching = match &mut self.fetching {
            Some(fetching) => fetching,
            none => none.insert(context.archive.fetch(log, Start::Offset(next))?),
        };
        let fetched = fetching.await;
        self.fetching = None;
        self.fetched = Some(fetched.map_err(|_| ApiError::shutting_down())??);
        Ok(())
    }
}
