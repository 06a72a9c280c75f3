//! A model of a cluster, which answers cuts as `Export` does.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_proto::{
    copy::v1::{CursorState, CutEnd, ExportResponse, KnownLog, LogChange, LogState},
    route::group_of,
    v1::{LogInfo, StoredBatch},
};
use rand::{Rng, rngs::StdRng};

use crate::{Outcome, Result, Writer, codec::end_of};

pub(super) const GROUPS: u32 = 2;

#[derive(Clone, Debug, Default)]
pub(super) struct ModelLog {
    pub(super) info: LogInfo,
    trimmed_on_request: u64,
    fingerprint: u64,
    /// Including those that are trimmed.
    pub(super) batches: Vec<StoredBatch>,
    pub(super) cursors: BTreeMap<String, CursorState>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    pub(super) logs: BTreeMap<String, ModelLog>,
    /// The log index of all groups, and the time.
    pub(super) now: u64,
}

impl Cluster {
    /// A log that is about to change. It is created if necessary.
    fn change(&mut self, name: &str) -> &mut ModelLog {
        self.now += 10;
        let (group, incarnation) = (group_of(name, GROUPS), self.now);
        let info = LogInfo { name: name.to_owned(), group, incarnation, ..LogInfo::default() };
        let log =
            self.logs.entry(name.to_owned()).or_insert(ModelLog { info, ..ModelLog::default() });
        log.fingerprint = self.now;
        log
    }

    pub(super) fn append(&mut self, name: &str, count: u32, batch: impl Into<Bytes>) {
        let (log, batch): (_, Bytes) = (self.change(name), batch.into());
        log.info.last_timestamp_ms = log.fingerprint;
        log.batches.push(StoredBatch {
            first_offset: log.info.next_offset,
            count,
            timestamp_ms: log.fingerprint,
            batch_crc32c: crc32c::crc32c(&batch),
            batch,
            ..StoredBatch::default()
        });
        log.info.next_offset += u64::from(count);
    }

    pub(super) fn trim(&mut self, name: &str, offset: u64, on_request: bool) {
        let log = self.change(name);
        log.info.start_offset = offset.clamp(log.info.start_offset, log.info.next_offset);
        if on_request {
            log.trimmed_on_request = log.info.start_offset;
        }
    }

    pub(super) fn change_at_random(&mut self, rng: &mut StdRng) {
        let name = format!("log-{}", rng.random_range(0..5));
        let cursor = format!("cursor-{}", rng.random_range(0..3));
        match rng.random_range(0..30) {
            0 => drop(self.logs.remove(&name)),
            1..=4 => {
                let end = self.change(&name).info.next_offset;
                self.trim(&name, end.saturating_sub(rng.random_range(0..4)), rng.random());
            }
            5..=7 => {
                let state = CursorState {
                    name: cursor.clone(),
                    offset: rng.random(),
                    ..CursorState::default()
                };
                self.change(&name).cursors.insert(cursor, state);
            }
            8 => drop(self.change(&name).cursors.remove(&cursor)),
            _ => self.append(
                &name,
                rng.random_range(1..4),
                vec![rng.random::<u8>(); rng.random_range(0..300)],
            ),
        }
    }

    /// One response for each change, of which a log has several if it has many batches.
    pub(super) fn cut(&self, group: u32, known: &[KnownLog]) -> Vec<ExportResponse> {
        let mut changes = Vec::new();
        let mut current = BTreeMap::new();
        for log in known {
            let KnownLog { name, incarnation, .. } = log.clone();
            if self.logs.get(&name).is_some_and(|log| log.info.incarnation == incarnation) {
                current.insert(name, log);
            } else {
                changes.push(LogChange {
                    name,
                    incarnation,
                    deleted: true,
                    ..LogChange::default()
                });
            }
        }
        for (name, log) in self.logs.iter().filter(|(_, log)| log.info.group == group) {
            let known = current.get(name);
            if known.is_some_and(|known| known.fingerprint == log.fingerprint) {
                continue;
            }
            let incarnation = log.info.incarnation;
            let empty = LogChange { name: name.clone(), incarnation, ..LogChange::default() };
            let state = LogState {
                info: Some(log.info.clone()),
                trimmed_on_request: log.trimmed_on_request,
                fingerprint: log.fingerprint,
                ..LogState::default()
            };
            let cursors = log.cursors.values().cloned().collect();
            changes.push(LogChange {
                state: Some(state),
                reset_cursors: true,
                cursors,
                ..empty.clone()
            });
            let batches = log.batches_from(known.map_or(0, |known| known.next_offset));
            changes.extend(
                batches.chunks(3).map(|b| LogChange { batches: b.to_vec(), ..empty.clone() }),
            );
        }
        let response =
            |change| ExportResponse { changes: vec![change], ..ExportResponse::default() };
        let end = Some(CutEnd { term: 1, log_index: self.now, ..CutEnd::default() });
        let last = ExportResponse { end, ..ExportResponse::default() };
        changes.into_iter().map(response).chain([last]).collect()
    }

    /// Takes a round, with the responses of the groups interleaved.
    pub(super) async fn round(&self, writer: &mut Writer) -> Result<Outcome> {
        let cut = |group| self.cut(group, &writer.known(group)).into_iter();
        let mut cuts: Vec<_> = (0..GROUPS).map(cut).collect();
        let mut draft = writer.begin(self.now);
        while !draft.is_complete() {
            for (group, cut) in (0..).zip(&mut cuts) {
                if let Some(response) = cut.next() {
                    draft.add(group, response).await?;
                }
            }
        }
        draft.commit(self.now + 1).await
    }

    pub(super) async fn commit(&self, writer: &mut Writer) -> crate::Committed {
        match self.round(writer).await {
            Ok(Outcome::Committed(round)) => round,
            other => panic!("the round ended as {other:?}"),
        }
    }

    /// Commits rounds that each add two records to the logs `a` and `b`.
    pub(super) async fn commit_rounds(&mut self, writer: &mut Writer, rounds: u64) {
        for _ in 0..rounds {
            self.append("a", 2, self.now.to_string().repeat(50));
            self.append("b", 2, self.now.to_string());
            self.commit(writer).await;
        }
    }

    pub(super) fn all_batches(&self) -> Vec<(String, StoredBatch)> {
        let logs = self.logs.iter();
        logs.flat_map(|(name, log)| log.batches.iter().map(|b| (name.clone(), b.clone()))).collect()
    }
}

impl ModelLog {
    /// What a cut sends to a caller that has the records below an offset.
    pub(super) fn batches_from(&self, offset: u64) -> &[StoredBatch] {
        let from = offset.max(self.info.start_offset);
        &self.batches[self.batches.partition_point(|batch| end_of(batch) <= from)..]
    }
}
