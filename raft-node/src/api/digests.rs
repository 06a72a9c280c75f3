//! Digests and checksums, with which operators compare replicas.

use quorate_proto::{
    admin::v1::{
        BatchDigest, BatchDigestsRequest, BatchDigestsResponse, DigestAtRequest, DigestAtResponse,
        LogDigest, MarkDigestRequest, MarkDigestResponse,
    },
    v1::Effect,
};
use quorate_state_machine::{
    command::MarkDigest,
    read::{LogRange, RowCheck},
    store::ReadView,
    types::{Incarnation, LogIndex, Offset},
};
use tokio::sync::mpsc;
use tonic::Status;

use super::{
    access::Caller, admin::Admin, context::Deadline, errors::ApiError, kept_views::view_revoked,
};
use crate::{raft::state_machine::Report, runtime};

/// Bytes of batches that are read for one message of `BatchDigests`.
const CHUNK_BYTES: usize = 4 * 1024 * 1024;

/// Records, and so batches, that one message of `BatchDigests` starts with: each batch takes up to
/// 40 bytes of the 4 MiB that clients accept by default.
const CHUNK_RECORDS: u64 = 65_536;

impl Admin {
    pub(super) async fn digest_at(
        &self,
        request: DigestAtRequest,
        deadline: Deadline,
    ) -> Result<DigestAtResponse, ApiError> {
        let group = self.group(request.group)?;
        let index = LogIndex(request.log_index);
        let replica = self.context.replicas.get(group.id)?;
        let applied = async {
            // A replica that is moved away never gets the marker.
            match replica.while_present(group.wait_applied(index)).await? {
                true => Ok(()),
                false => Err(ApiError::shutting_down()),
            }
        };
        deadline.run(applied, Effect::None).await?;
        let mark = group.view()?.digest_mark(index)?.ok_or_else(|| {
            ApiError::invalid(format!(
                "this replica has no digest for log index {index}: there is no marker, or it is \
                 too old. Only the newest ones are kept"
            ))
        })?;
        Ok(DigestAtResponse {
            node_id: self.context.node_id,
            log_index: index.0,
            digest: mark.digest.to_vec().into(),
            logs: mark
                .logs
                .into_iter()
                .map(|log| LogDigest {
                    name: log.name.as_str().to_owned(),
                    incarnation: log.incarnation.0,
                    start_offset: log.start_offset.0,
                    next_offset: log.next_offset.0,
                    digest: log.digest.to_vec().into(),
                })
                .collect(),
        })
    }

    pub(super) async fn mark(
        &self,
        caller: Caller,
        request: MarkDigestRequest,
        deadline: Deadline,
    ) -> Result<MarkDigestResponse, ApiError> {
        let id = self.group(request.group)?.id;
        let (outcome, index) = self.context.execute(id, caller.asks(MarkDigest), deadline).await?;
        Ok(MarkDigestResponse { log_index: index.0, term: outcome.at.term.0 })
    }

    pub(super) fn batch_digests(
        &self,
        request: BatchDigestsRequest,
    ) -> Result<mpsc::Receiver<Result<BatchDigestsResponse, Status>>, ApiError> {
        let group = self.group(request.group)?;
        let view = group.view()?;
        let incarnation = Incarnation(request.incarnation);
        let name = view.name_of(incarnation)?;
        // Otherwise the log would look empty, and the same on all replicas.
        if name.as_ref().is_some_and(|name| !view.owns(name)) {
            return Err(ApiError::was_split(group.id));
        }
        let log = name.map(|name| view.log(&name)).transpose()?.flatten();
        // The log may have been trimmed since the caller has learned its range.
        let mut next =
            Offset(request.from_offset).max(log.map_or(Offset(0), |log| log.start_offset));
        let end = Offset(request.to_offset);
        let (sender, receiver) = mpsc::channel(2);
        let context = self.context.clone();
        let stop = context.stop.clone();
        let replica = context.replicas.get(group.id)?;
        let state = std::sync::Arc::downgrade(group.state());
        runtime::spawn(async move {
            while next < end {
                if stop.is_cancelled() {
                    let _ = sender.send(Err(ApiError::shutting_down().into_status())).await;
                    return;
                }
                // This RPC exists to find damage: it reports the computed and the stored checksums
                // and leaves the comparison to the caller.
                let from = next;
                let to = Offset(end.0.min(from.0.saturating_add(CHUNK_RECORDS)));
                let chunk = view.checksums(incarnation, next, to, CHUNK_BYTES);
                let message = match chunk {
                    Ok(batches) if batches.is_empty() => break,
                    Ok(batches) => {
                        if batches.iter().any(|batch| batch.computed_crc32c != batch.stored_crc32c)
                            && let Some(state) = state.upgrade()
                        {
                            let range = LogRange { log: incarnation, offsets: next..to };
                            state.damage.report(Report::Near(range));
                        }
                        let last = batches.last().expect("not empty");
                        next = Offset(last.first_offset.0 + u64::from(last.count));
                        let batches = batches
                            .into_iter()
                            .map(|b| BatchDigest {
                                first_offset: b.first_offset.0,
                                count: b.count,
                                timestamp_ms: b.timestamp.0,
                                computed_crc32c: b.computed_crc32c,
                                stored_crc32c: b.stored_crc32c,
                            })
                            .collect();
                        Ok(BatchDigestsResponse { batches })
                    }
                    Err(error) => Err(ApiError::from(error).into_status()),
                };
                let failed = message.is_err();
                let sent = tokio::select! {
                    biased;
                    sent = sender.send(message) => sent,
                    why = view_revoked(&context, &replica, from) => {
                        // The caller may take any time to accept the error.
                        drop((view, replica));
                        let _ = sender.send(Err(why.into_status())).await;
                        return;
                    }
                };
                if sent.is_err() || failed {
                    return;
                }
            }
            let wanted = || !stop.is_cancelled() && !sender.is_closed();
            if let Err(error) = runtime::in_place(|| check_rows(&view, incarnation, wanted)) {
                let _ = sender.send(Err(error.into_status())).await;
            }
        });
        Ok(receiver)
    }
}

/// Compares a table's rows with its digest, which the group's digest covers.
fn check_rows(view: &ReadView, of: Incarnation, wanted: impl Fn() -> bool) -> Result<(), ApiError> {
    let Some(log) = view.name_of(of)?.map(|name| view.log(&name)).transpose()?.flatten() else {
        return Ok(());
    };
    let mut check = RowCheck::default();
    while view.check_rows(&log, &mut check)? {
        if !wanted() {
            return Err(ApiError::shutting_down());
        }
    }
    Ok(())
}
