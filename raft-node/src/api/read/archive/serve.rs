//! A `Read` that begins in the archive.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1::{self as wire, ReadRequest, ReadResponse};
use quorate_state_machine::{outcome::LogDescription, types::GroupId};

use super::{Archived, Opened, Start, open};
use crate::{
    api::{
        access::Credentials,
        answers::{self, Allowance, Held},
        context::{Context, Deadline},
        errors::ApiError,
        read::{
            Answers, LogQuery, any, check_running,
            cursor::{Cursor, size_of_batches},
            header,
            serve::cursor_of,
            source::{COMPLETE, Source},
            view_of_log,
        },
    },
    read::consistency::ConsistentView,
    replicas::Replica,
    runtime,
};

/// How long a later message waits for the archive. SDKs drop a read that is silent for 10 s.
const NEXT_WITHIN: Duration = Duration::from_secs(8);

/// Serves a read from `start`, which is before the local records of `log`.
pub(in crate::api::read) async fn read(
    context: &Arc<Context>,
    credentials: &Credentials,
    request: &ReadRequest,
    (group, log, start): (GroupId, LogDescription, Start),
    deadline: Deadline,
) -> Result<Answers, ApiError> {
    let Opened { view, log, from, archived } =
        open(context, group, log, start, request.consistency.clone(), deadline).await?;
    let mut read = Read {
        context: context.clone(),
        replica: context.replicas.get(group)?,
        credentials: credentials.clone(),
        request: request.clone(),
        group,
        // The archive also has the records that compaction has dropped.
        cursor: Cursor { compacted: false, ..cursor_of(request, &log, from, request.to_offset)? },
        archived,
    };
    let batches = read.step(&view, &log)?;
    let header = header(context, group, &view.provenance, Some(&log));
    let first = ReadResponse { header: Some(header.clone()), batches, ..ReadResponse::default() };
    let (sender, receiver) = answers::channel();
    runtime::spawn(async move {
        let ended = read.run(first, log, &sender).await;
        // The caller may take any time to accept the error.
        drop(read);
        if let Err(error) = ended {
            // The caller may have gone.
            let _ = sender.send((Err(error.into_status()), Held::default())).await;
        }
    });
    Ok((Box::pin(receiver), header))
}

struct Read {
    context: Arc<Context>,
    replica: Arc<Replica>,
    /// The caller's, and what it asked for: rules may change while the read lasts.
    credentials: Credentials,
    request: ReadRequest,
    group: GroupId,
    cursor: Cursor,
    archived: Archived,
}

impl Read {
    /// Each message has a view of its own. If retention overtakes the read, it returns to the archive.
    async fn run(
        &mut self,
        first: ReadResponse,
        mut log: LogDescription,
        sender: &answers::Sender<ReadResponse>,
    ) -> Result<(), ApiError> {
        let allowance = Allowance::of(&self.context, &self.credentials);
        let mut message = first;
        loop {
            let is_empty = message.header.is_none() && message.batches.is_empty();
            let held = allowance.hold(size_of_batches(&message.batches));
            let sent = sender.send((Ok(message), held));
            let is_gone = !is_empty && self.replica.while_present(sent).await?.is_err();
            if is_gone || self.cursor.done() {
                return Ok(());
            }
            if self.cursor.next < log.start_offset {
                tokio::select! {
                    fetched = self.archived.fetch(&self.context, &log, self.cursor.next) => fetched?,
                    () = runtime::sleep(NEXT_WITHIN) => return Err(ApiError::archive_slow(NEXT_WITHIN)),
                    () = sender.closed() => return Ok(()),
                    () = self.context.stop.cancelled() => return Err(ApiError::shutting_down()),
                }
            }
            let (incarnation, name) = (Some(log.shown().0), log.name);
            let query = LogQuery { group: self.group, name, consistency: Some(any()), incarnation };
            let view;
            (view, log) =
                view_of_log(&self.context, query, Deadline::default_for_streams()).await?;
            message = ReadResponse { batches: self.step(&view, &log)?, ..ReadResponse::default() };
        }
    }

    /// The batches of the next message; none if they have to be fetched first.
    fn step(
        &mut self,
        view: &ConsistentView,
        log: &LogDescription,
    ) -> Result<Vec<wire::StoredBatch>, ApiError> {
        let Self { context, replica, credentials, request, group, cursor, archived } = self;
        check_running(context, replica, credentials, request)?;
        if cursor.next < log.start_offset {
            let batches = archived.step(context, credentials, log, cursor);
            return batches.map_err(|error| {
                error.decided_by(header(context, *group, &view.provenance, Some(log)))
            });
        }
        let source = Source::memory(context, replica, log).with_state(&view.state, log);
        Ok(cursor.step(source)?.expect(COMPLETE))
    }
}
