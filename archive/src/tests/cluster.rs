//! A model of a cluster, which answers cuts as `Export` does.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{
    copy::v1::{CursorState, CutEnd, ExportResponse, KnownLog, LogChange, LogState, Rows},
    route::group_of,
    v1::{LogInfo, Record, RecordBatch, Row, StoredBatch},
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

    /// Appends to a table.
    pub(super) fn write(&mut self, name: &str, records: Vec<Record>) {
        self.change(name).info.table.get_or_insert_default();
        self.append(name, records.len() as u32, RecordBatch { records }.encode_to_vec());
    }

    pub(super) fn set_incomplete(&mut self, name: &str, incomplete: bool) {
        self.change(name).info.table.get_or_insert_default().incomplete = incomplete;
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
            let from = known.map_or(0, |known| known.next_offset);
            let lacks = from < log.info.start_offset || known.is_some_and(|known| known.lacks_rows);
            let table = log.info.table.filter(|_| lacks);
            changes.push(LogChange {
                state: Some(state),
                rows: table.map(|_| Rows { reset: true, ..Rows::default() }),
                reset_cursors: true,
                cursors,
                ..empty.clone()
            });
            let complete = table.is_some_and(|table| !table.incomplete);
            let mut rows = if complete { log.rows() } else { Vec::new() };
            rows.retain(|row| row.offset < from.max(log.info.start_offset));
            let with = |rows: &[Row], complete| LogChange {
                rows: Some(Rows { reset: false, rows: rows.to_vec(), complete }),
                ..empty.clone()
            };
            changes.extend(rows.chunks(3).map(|rows| with(rows, false)));
            let batches = log.batches_from(from);
            changes.extend(
                batches.chunks(3).map(|b| LogChange { batches: b.to_vec(), ..empty.clone() }),
            );
            changes.extend(complete.then(|| with(&[], true)));
        }
        let response =
            |change| ExportResponse { changes: vec![change], ..ExportResponse::default() };
        let end = Some(CutEnd { term: 1, log_index: self.now, ..CutEnd::default() });
        let last = ExportResponse { end, ..ExportResponse::default() };
        changes.into_iter().map(response).chain([last]).collect()
    }

    /// Takes a round, with the responses of the groups interleaved.
    pub(super) async fn round(&self, writer: &mut Writer) -> Result<Outcome> {
        let cut = |group| self.cut(group, &writer.known(group, None)).into_iter();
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

/// The records of a table's batch.
pub(super) fn rows_of(batch: &StoredBatch) -> Vec<Row> {
    let records = RecordBatch::decode(batch.batch.clone()).unwrap().records;
    let timestamp_ms = batch.timestamp_ms;
    let row = |(record, offset)| Row { record: Some(record), offset, timestamp_ms };
    records.into_iter().zip(batch.first_offset..).map(row).collect()
}

/// The last of each key unless it is a deletion, by offset.
pub(super) fn fold(rows: Vec<Row>) -> Vec<Row> {
    let keyed = rows.into_iter().map(|row| (row.record.clone().unwrap().key, row));
    let mut rows: Vec<Row> = keyed.collect::<BTreeMap<_, _>>().into_values().collect();
    rows.retain(|row| !row.record.as_ref().unwrap().deleted);
    rows.sort_by_key(|row| row.offset);
    rows
}

impl ModelLog {
    pub(super) fn rows(&self) -> Vec<Row> {
        fold(self.batches.iter().flat_map(rows_of).collect())
    }

    /// What a cut sends to a caller that has the records below an offset.
    pub(super) fn batches_from(&self, offset: u64) -> &[StoredBatch] {
        let from = offset.max(self.info.start_offset);
        &self.batches[self.batches.partition_point(|batch| end_of(batch) <= from)..]
    }
}
