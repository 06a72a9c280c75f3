//! Gets intact batches from wherever they are: this replica, another one, or the archive.
//!
//! Each batch may come from a different source, so replicas that are all damaged repair each other.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_proto::{raft::v1::peer_error::Kind, v1 as wire};
use quorate_state_machine::{
    batch::Body,
    read::{CheckPosition, LogRange, StoredBatch, StoredRow, Sums},
    store::ReadView,
    types::{
        GroupId, Incarnation, LogIndex, Offset, ProducerId, Sequence, TimestampMs, WriterEpoch,
    },
};

use super::{Repair, RepairError, patching::applied_by};
use crate::{
    peer::{client::CallError, rows::RemoteView, transport::PeerAddress},
    raft::{
        inspection::{self, PAGE_BYTES},
        state_machine::Recovered,
    },
    runtime,
};

const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// Another replica of the group.
pub(super) struct Peer {
    pub address: PeerAddress,
    pub view: Option<RemoteView>,
    /// It is not asked again in this attempt.
    is_down: bool,
    /// It is known to have applied this entry.
    applied: LogIndex,
}

impl Peer {
    pub(super) fn new(address: PeerAddress) -> Self {
        Self { address, view: None, is_down: false, applied: LogIndex(0) }
    }

    /// Whether the view that has just supplied batches includes the entry at `index`.
    pub(super) async fn has_applied(&mut self, index: LogIndex) -> bool {
        if self.applied < index
            && let Some(view) = &mut self.view
        {
            match applied_by(view).await {
                Ok(at) => self.applied = at.index,
                Err(error) => tracing::info!(%error, "a replica's applied index is unknown"),
            }
        }
        self.applied >= index
    }

    /// Whether the view that has just supplied batches may have a cut of `log` that `target` lacks.
    async fn may_have_later_cut(
        &mut self,
        log: Incarnation,
        target: &ReadView,
    ) -> Result<bool, RepairError> {
        let key = runtime::in_place(|| target.key_of_cuts(log))?;
        let (Some(key), Some(view)) = (key, &mut self.view) else { return Ok(false) };
        match view.other_rows(key.to_vec(), false).await {
            Ok(rows) => match rows.first() {
                Some(row) if row.key == key => Ok(target.lacks_cut_in(row)?),
                _ => Ok(true),
            },
            Err(error) => {
                tracing::info!(%error, "a replica's cuts are unknown");
                Ok(true)
            }
        }
    }

    pub(super) async fn batch_rows(
        &mut self,
        repair: &Repair,
        group: GroupId,
        range: &LogRange,
    ) -> Result<Vec<StoredRow>, CallError> {
        if let Some(view) = &mut self.view {
            match view.batch_rows(range).await {
                // The peer may have closed the stream while it was idle.
                Err(CallError::Transport(_)) => {}
                answer => return answer,
            }
        }
        let view = RemoteView::open(repair.client.clone(), self.address.clone(), group).await?;
        self.view.insert(view).batch_rows(range).await
    }
}

/// The sources for one attempt at a repair.
pub(super) struct Sources<'a> {
    pub repair: &'a Repair,
    pub group: GroupId,
    /// The damaged state, if it can be opened.
    pub own: Option<Arc<ReadView>>,
    pub peers: Vec<Peer>,
    /// The names of the other sources that have supplied something.
    pub used: BTreeSet<String>,
    /// The records that `own` has last failed to supply.
    pub unreadable: Option<LogRange>,
    /// The damaged state without a check of its blocks, if batches may be rescued from it.
    pub unverified: Option<ReadView>,
    pub recovered: Vec<Recovered>,
    /// An earlier state of this replica, for the batches that no peer supplies.
    pub earlier: Option<ReadView>,
}

impl<'a> Sources<'a> {
    pub(super) fn new(repair: &'a Repair, group: GroupId, own: Option<ReadView>) -> Self {
        let peers = repair.peers(group).into_iter().map(Peer::new).collect();
        Self {
            repair,
            group,
            own: own.map(Arc::new),
            peers,
            used: BTreeSet::new(),
            unreadable: None,
            unverified: None,
            recovered: Vec::new(),
            earlier: None,
        }
    }

    /// Names the sources that were used since the last call.
    pub(super) fn take_used(&mut self) -> String {
        let used: Vec<String> = std::mem::take(&mut self.used).into_iter().collect();
        if used.is_empty() { "this node's intact data".to_owned() } else { used.join(" and ") }
    }

    /// The first batches of `range`, verified: at least one. `target` shows the store that they are
    /// for, with the batches before them.
    pub(super) async fn batch_rows(
        &mut self,
        range: &LogRange,
        target: &ReadView,
    ) -> Result<Vec<StoredRow>, RepairError> {
        let cut = runtime::in_place(|| target.last_cut(range.log))?;
        let first = range.offsets.start;
        if let Some(placeholders) = runtime::in_place(|| target.placeholders_at(range.log, first))?
        {
            self.used.insert("the placeholders that an operator has asked for".to_owned());
            return Ok(vec![placeholders.row()]);
        }
        let is_wanted =
            |found: &&Recovered| found.records.has(range.log, first) && found.cut == cut;
        if let Some(found) = self.recovered.iter().find(is_wanted) {
            self.used.insert("this node's Raft log, snapshot or rows".to_owned());
            return Ok(vec![found.row.clone()]);
        }
        let reached = target.applied().unwrap_or_default().index;
        let has_other_cuts = |own: &Arc<ReadView>| {
            own.applied().unwrap_or_default().index < cut
                || runtime::in_place(|| own.last_cut(range.log)).is_ok_and(|last| last > reached)
        };
        if self.own.as_ref().is_some_and(has_other_cuts) {
            // Its batches may be those of the other fork, so they are not rescued either.
            self.unreadable = None;
        } else if let Some(own) = &self.own {
            match runtime::in_place(|| inspection::intact_batches(own, range, PAGE_BYTES)) {
                Ok(rows) => return Ok(rows),
                Err(error) => tracing::debug!(%error, "this replica can't supply {range}"),
            }
            if self.unreadable_from(range).is_none() {
                let mut position = CheckPosition::Batches(range.clone());
                // A state that can't be searched must not keep the other sources from being asked.
                let checked = runtime::in_place(|| own.check(&mut position, 0)).unwrap_or_default();
                self.unreadable = checked.damage.and_then(|damage| damage.records);
            }
        }
        for peer in self.peers.iter_mut().filter(|peer| !peer.is_down) {
            let node = peer.address.node_id;
            let answer = peer.batch_rows(self.repair, self.group, range).await;
            if answer.is_ok() && !peer.has_applied(cut).await {
                tracing::info!(node, "a replica is too far behind to supply {range}");
                peer.view = None;
                continue;
            }
            if answer.is_ok() && peer.may_have_later_cut(range.log, target).await? {
                tracing::info!(node, "a replica may have another fork of {range}");
                continue;
            }
            match answer {
                Ok(rows) => {
                    self.used.insert(format!("node {node}"));
                    return Ok(rows);
                }
                Err(error) => {
                    peer.is_down = !matches!(error, CallError::Remote { kind: Kind::Io, .. });
                    tracing::info!(node, %error, "a replica can't supply {range}");
                }
            }
        }
        if let Some(earlier) = &self.earlier
            && runtime::in_place(|| earlier.last_cut(range.log))? == cut
            && let Some(row) = runtime::in_place(|| earlier.row_at(range.log, first))?
        {
            self.used.insert("this node's Raft log or snapshot".to_owned());
            return Ok(vec![row]);
        }
        let lacking = self.unreadable_from(range).unwrap_or(LogRange::at(range.log, first));
        let batch = self.repair.archived(target, &lacking).await?;
        let own = self.own.as_ref().filter(|own| own.applied().unwrap_or_default().index >= cut);
        let states: Vec<&ReadView> = own.map(|own| &**own).into_iter().chain([target]).collect();
        let row = runtime::in_place(|| archived_row(range.log, &batch, target, &states))?;
        self.used.insert("the archive".to_owned());
        Ok(vec![row])
    }

    /// The records at the start of `range` that this replica is known to be unable to read.
    fn unreadable_from(&self, range: &LogRange) -> Option<LogRange> {
        let known = self.unreadable.as_ref().filter(|known| known.log == range.log)?;
        let offsets = range.offsets.start..known.offsets.end;
        known.offsets.contains(&offsets.start).then_some(LogRange { log: range.log, offsets })
    }

    /// The first batches of `range` from this replica's damaged file, after [`Self::batch_rows`] has
    /// failed: at least one. They may be damaged, but their keys are right.
    pub(super) fn rescue(&self, range: &LogRange) -> Option<Vec<StoredRow>> {
        let own = self.own.as_ref()?;
        let unverified = self.unverified.as_ref()?;
        let unreadable = self.unreadable.as_ref()?;
        let rescued = runtime::in_place(|| own.rescue(unverified, unreadable));
        let mut rows = rescued.inspect_err(|error| tracing::info!(%error, "no rescue")).ok()?;
        rows.retain(|row| row.next_offset().is_ok_and(|next| next > range.offsets.start));
        (!rows.is_empty()).then_some(rows)
    }
}

impl Repair {
    /// The first batch of `range` from the archive, verified.
    pub(super) async fn archived(
        &self,
        view: &ReadView,
        range: &LogRange,
    ) -> Result<StoredBatch, RepairError> {
        let no_copy = || RepairError::NoCopy(range.clone());
        let offset = range.offsets.start;
        let read = self.archive.as_ref().ok_or_else(no_copy)?;
        let name = view.name_of(range.log)?.ok_or_else(no_copy)?;
        let log = view.log(&name)?.ok_or_else(no_copy)?;
        let found = runtime::timeout(ARCHIVE_TIMEOUT, read(log, offset)).await;
        let found = found.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        let first = found.map_err(RepairError::Archive)?.into_iter().next();
        let batch = first.and_then(from_wire).ok_or_else(no_copy)?;
        // The checksum of a batch in a segment is stored apart from it, and survives the damage.
        let local =
            runtime::in_place(|| view.checksums(range.log, offset, Offset(offset.0 + 1), 0));
        if local.iter().flatten().any(|local| local.stored_crc32c != batch.crc32c) {
            return Err(RepairError::Archive(format!("it has other records at {range}")));
        }
        Ok(StoredRow::of_batch(range.log, Sums::default(), &batch).batch(range.log, offset)?)
    }
}

/// The row in `target` for a batch from an archive. Its key must be the same on all replicas, but
/// depends on sent sizes, which an archiver of version 0.8.0 drops. So the key is taken from one of
/// the `states` if possible, and otherwise compared with what they know.
fn archived_row(
    log: Incarnation,
    batch: &StoredBatch,
    target: &ReadView,
    states: &[&ReadView],
) -> Result<StoredRow, RepairError> {
    if let Some(stored) = states.iter().find_map(|state| state.stored_sums(log, batch)) {
        return Ok(StoredRow::of_batch(log, stored, batch));
    }
    let row = StoredRow::of_batch(log, target.sums_before(log, batch.first_offset)?, batch);
    // If the next key is damaged too, the last batch of the damage shows any difference.
    if states.iter().any(|state| matches!(state.has_other_savings(&row), Ok(true))) {
        let why = "an archiver of version 0.8.0 has left out the sizes of compressed batches";
        return Err(RepairError::Archive(why.to_owned()));
    }
    Ok(row)
}

/// A batch from an archive, which has only plain ones. `None` if its producer's id is invalid.
fn from_wire(batch: wire::StoredBatch) -> Option<StoredBatch> {
    let producer = match &batch.producer {
        Some(by) => Some((ProducerId(by.id[..].try_into().ok()?), Sequence(by.sequence))),
        None => None,
    };
    Some(StoredBatch {
        first_offset: Offset(batch.first_offset),
        count: batch.count,
        timestamp: TimestampMs(batch.timestamp_ms),
        body: Body::Plain(batch.batch),
        sent_bytes: batch.sent_bytes,
        crc32c: batch.batch_crc32c,
        writer_epoch: batch.writer_epoch.map(WriterEpoch),
        producer,
        producer_epoch: batch.producer.and_then(|by| by.counts_records).map(|counts| counts.epoch),
    })
}
