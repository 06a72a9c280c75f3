//! Serves a reader that has met a damaged batch from another copy, without waiting for the repair.

use std::{sync::atomic::Ordering, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_state_machine::{
    read::{LogRange, StoredBatch, StoredRow},
    store::ReadView,
    types::{GroupId, LogIndex},
    view::ViewError,
};

use super::{Repair, RepairError, sources::Peer};
use crate::{
    raft::state_machine::{GroupState, Report},
    runtime,
};

/// Fetches that run at once. Each has a connection to every other replica.
pub(super) const SLOTS: usize = 16;

/// After 3 s of silence, SDKs give up on a node without learning the reason.
const TIMEOUT: Duration = Duration::from_millis(2500);

impl Repair {
    /// Repeats a read of batches from `view` that has failed with `error`. Returns the intact
    /// batches before the damage, or else batches from another copy. Blocks the calling task.
    ///
    /// # Errors
    /// `error`, if it is not damage, or no copy is found in time.
    pub fn read_around(
        &self,
        state: &GroupState,
        view: &ReadView,
        range: &LogRange,
        max_bytes: usize,
        error: ViewError,
    ) -> Result<Vec<StoredBatch>, ViewError> {
        if !error.is_damage() || !state.damage.has_repairer.load(Ordering::Acquire) {
            return Err(error);
        }
        tracing::warn!(group = state.replica().group.0, %error, "a read has met damage");
        state.damage.report(Report::Near(range.clone()));
        let local = || {
            // The damage may have been repaired since the reader's view was taken.
            let current = |_| state.store().view()?.batch_rows(range, max_bytes);
            view.batch_rows(range, max_bytes).or_else(current)
        };
        if let Ok(rows) = runtime::in_place(local)
            && is_same_fork(view, &rows)
        {
            return fitting(&rows, range, max_bytes);
        }
        let fetch = self.fetch(state.replica().group, view, range, max_bytes);
        match runtime::wait_in_place(runtime::timeout(TIMEOUT, fetch)) {
            Some(Ok(Ok(batches))) => return Ok(batches),
            Some(Ok(Err(why))) => tracing::warn!(%why, "a read found no other copy"),
            Some(Err(_)) | None => tracing::warn!("a read found no other copy in time"),
        }
        Err(error)
    }

    async fn fetch(
        &self,
        group: GroupId,
        view: &ReadView,
        range: &LogRange,
        max_bytes: usize,
    ) -> Result<Vec<StoredBatch>, RepairError> {
        let _slot = self.read_slots.acquire().await.expect("the semaphore is never closed");
        // The log's row may be damaged too. Then only the batches' keys can show another fork.
        let cut = view.last_cut(range.log).unwrap_or(LogIndex(0));
        // All are asked at once, so that one that hangs doesn't use up the time.
        let ask = |address| async move {
            let mut peer = Peer::new(address);
            let rows = peer.batch_rows(self, group, range).await?;
            let has_cut = peer.has_applied(cut).await;
            Ok::<_, RepairError>(has_cut.then_some(rows))
        };
        let mut answers: FuturesUnordered<_> = self.peers(group).into_iter().map(ask).collect();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(Some(rows)) if is_same_fork(view, &rows) => {
                    return Ok(fitting(&rows, range, max_bytes)?);
                }
                Ok(_) => tracing::debug!("a replica may have another fork of {range}"),
                Err(error) => tracing::debug!(%error, "a replica can't supply {range}"),
            }
        }
        Ok(vec![self.archived(view, range).await?])
    }
}

/// Whether no readable key of `view` shows that `rows` are from the other side of a copy's cut.
fn is_same_fork(view: &ReadView, rows: &[StoredRow]) -> bool {
    !rows.iter().any(|row| matches!(view.is_from_another_fork(row), Ok(true)))
}

/// The batches in `rows` that fit into `max_bytes`, and at least the first.
fn fitting(
    rows: &[StoredRow],
    range: &LogRange,
    max_bytes: usize,
) -> Result<Vec<StoredBatch>, ViewError> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    for row in rows {
        let next = batches.last().map_or(range.offsets.start, StoredBatch::next_offset);
        let batch = row.batch(range.log, next)?;
        bytes += batch.body.plain_len();
        if bytes > max_bytes && !batches.is_empty() {
            break;
        }
        batches.push(batch);
    }
    Ok(batches)
}
