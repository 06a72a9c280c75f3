//! Compares a restored cluster with its archive.
//!
//! An archive is cheap to read only in its own order, so each side is reduced to digests. A restored
//! table goes on compacting, so the cluster is read first, and sets the offsets.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
};

use futures::StreamExt;
use prost::Message;
use quorate_archive::{Archive, Log, Point, Span};
use quorate_client::{
    Client, LogInfo,
    copy::{CursorState, Cut, Open},
};
use quorate_kit::{
    exit::Failure,
    output::{Output, progress::Progress},
};
use quorate_proto::{
    topics,
    v1::{Record, RecordBatch, Row, StoredBatch},
};

use super::restore::Plan;
use crate::store_args::failure;

/// What one side has of a log.
#[derive(Default)]
struct Digest {
    records: DefaultHasher,
    /// For a table, the latest record of each key, by the key's hash.
    rows: HashMap<u64, Version>,
}

#[derive(PartialEq)]
struct Version {
    offset: u64,
    /// The record's hash; `None` for a deletion.
    value: Option<u64>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Digest {
    fn add_record(&mut self, record: &Record, offset: u64) {
        let Some(key) = record.key.as_ref().map(hash) else { return };
        if self.rows.get(&key).is_none_or(|known| known.offset < offset) {
            let value = (!record.deleted).then(|| hash(record.encode_to_vec()));
            self.rows.insert(key, Version { offset, value });
        }
    }

    /// Only batches that overlap `offsets` count as records.
    fn add(
        &mut self,
        log: &LogInfo,
        offsets: &Range<u64>,
        rows: &[Row],
        batches: &[StoredBatch],
    ) -> Result<(), Failure> {
        for row in rows {
            row.record.iter().for_each(|record| self.add_record(record, row.offset));
        }
        for batch in batches {
            let first = batch.first_offset;
            if first.max(offsets.start) < (first + u64::from(batch.count)).min(offsets.end) {
                let producer = batch.producer.as_ref().map(Message::encode_to_vec);
                (first, batch.timestamp_ms, batch.writer_epoch, producer, &batch.batch)
                    .hash(&mut self.records);
            }
            if log.table.is_some() {
                let decoded = RecordBatch::decode(batch.batch.clone()).map_err(|why| {
                    Failure::refused(format!("can't decode offset {first} of {}: {why}", log.name))
                })?;
                for (record, offset) in decoded.records.iter().zip(first..) {
                    self.add_record(record, offset);
                }
            }
        }
        Ok(())
    }
}

/// A log in the archive and in the cluster.
struct Pair<'a> {
    archived: &'a Log,
    restored: Option<LogInfo>,
    /// Its restored schedule may have appended to it.
    has_schedule: bool,
    cursors: BTreeMap<String, CursorState>,
    expected: Digest,
    actual: Digest,
}

impl<'a> Pair<'a> {
    fn new(archived: &'a Log) -> Self {
        Self {
            archived,
            restored: None,
            has_schedule: false,
            cursors: BTreeMap::new(),
            expected: Digest::default(),
            actual: Digest::default(),
        }
    }

    fn offsets(&self) -> Range<u64> {
        let start = self.restored.as_ref().map_or(0, |log| log.start_offset);
        start.max(self.archived.info.start_offset)..self.archived.info.next_offset
    }

    fn difference(&self) -> Option<String> {
        let original = &self.archived.info;
        let Some(restored) = &self.restored else { return Some("it is missing".to_owned()) };
        let offsets = |log: &LogInfo| log.start_offset..log.next_offset;
        let has_grown = self.has_schedule && restored.start_offset == original.start_offset;
        let may_move =
            (original.table.is_some() || has_grown) && restored.next_offset >= original.next_offset;
        if offsets(restored) != offsets(original) && !may_move {
            return Some(format!(
                "it has offsets {:?}, not {:?}",
                offsets(restored),
                offsets(original)
            ));
        }
        if self.expected.records.finish() != self.actual.records.finish() {
            return Some("its records differ".to_owned());
        }
        if let Some(offset) = self.first_wrong_row(restored) {
            return Some(format!("the row of offset {offset} differs"));
        }
        // A restore cancels the deletion of a topic.
        let keeps_attributes = topics::attribute(original, topics::DELETING).is_none();
        let mut attributes = original.attributes.iter().flat_map(|all| &all.entries);
        if restored.read_level != original.read_level
            || restored.table.is_some() != original.table.is_some()
            || keeps_attributes
                && attributes
                    .any(|it| topics::attribute(restored, &it.name) != Some(it.value.as_str()))
        {
            return Some("its settings differ".to_owned());
        }
        let mut cursors = self.archived.cursors.values();
        let wrong = cursors.find(|cursor| {
            self.cursors.get(&cursor.name).is_none_or(|copy| {
                copy.offset != cursor.offset
                    || copy.mode != cursor.mode
                    || copy.state != cursor.state
                    || copy.committed_offset != cursor.committed_offset
            })
        });
        wrong.map(|cursor| format!("its cursor {:?} differs", cursor.name))
    }

    fn first_wrong_row(&self, restored: &LogInfo) -> Option<u64> {
        let cleanup = restored.table?.limits.unwrap_or_default().cleanup.unwrap_or_default();
        let end = self.archived.info.next_offset;
        let counts = |row: &&Version| row.value.is_some() && row.offset >= cleanup.first_offset;
        let keys = self.expected.rows.keys().chain(self.actual.rows.keys());
        let wrong = keys.filter_map(|key| {
            let actual = self.actual.rows.get(key);
            // The deletion of an expired row may have been trimmed and forgotten already.
            let has_expired = actual.map_or(restored.start_offset > end, |row| row.offset >= end);
            let actual = actual.filter(counts);
            let expected = self.expected.rows.get(key).filter(counts);
            expected.or(actual).filter(|_| expected != actual && !has_expired)
        });
        wrong.map(|row| row.offset).min()
    }
}

/// Returns a sentence for each log that differs.
pub async fn run(
    archive: &Archive,
    point: &Point,
    plan: &Plan,
    client: &Client,
    output: Output,
) -> Result<Vec<String>, Failure> {
    let mut pairs = BTreeMap::new();
    let mut originals = HashMap::new();
    for log in &plan.logs {
        let lacking = || Failure::refused(format!("the archive has no log {}", log.original));
        pairs.insert(
            log.original.as_str(),
            Pair::new(point.log(&log.original).ok_or_else(lacking)?),
        );
        originals.insert(log.name.as_str(), log.original.as_str());
    }
    let targets: Vec<&str> = point.logs().filter_map(|log| log.info.schedule_target()).collect();
    for target in targets {
        pairs.get_mut(target).into_iter().for_each(|pair| pair.has_schedule = true);
    }
    let progress = Progress::bytes(output, Some(2 * plan.bytes));
    let mut bytes = 0;
    let mut count = |batches: &[StoredBatch]| {
        bytes += batches.iter().map(|batch| batch.batch.len() as u64).sum::<u64>();
        progress.moved(bytes, String::new);
    };

    let open = Open { patterns: vec!["*".to_owned()], ..Open::default() };
    let mut export = client.export(open, Vec::new()).await?;
    assert_eq!(export.opened().groups, 1, "the temporary cluster has one group");
    export.request(Cut::default());
    loop {
        let response = export.next().await?;
        for change in response.changes {
            let original = originals.get(change.name.as_str());
            let Some(pair) = original.and_then(|name| pairs.get_mut(name)) else { continue };
            if let Some(state) = change.state {
                pair.restored = state.info;
            }
            pair.cursors.extend(change.cursors.into_iter().map(|c| (c.name.clone(), c)));
            let offsets = pair.offsets();
            let rows = change.rows.unwrap_or_default().rows;
            pair.actual.add(&pair.archived.info, &offsets, &rows, &change.batches)?;
            count(&change.batches);
        }
        if response.end.is_some() {
            break;
        }
    }

    let logs: Vec<&Log> = pairs.values().map(|pair| pair.archived).collect();
    let tables = logs.iter().filter(|log| log.info.table.is_some() && log.info.start_offset > 0);
    let rows = archive.rows(point, tables.map(|log| (*log, log.info.start_offset)));
    let spans = logs.iter().map(|log| Span {
        log: log.info.name.clone(),
        incarnation: log.info.incarnation,
        from_offset: log.info.start_offset,
        to_offset: log.info.next_offset,
    });
    let mut blocks = rows.chain(archive.batches(point, spans.collect()));
    while let Some(block) = blocks.next().await {
        let block = block.map_err(failure)?;
        let pair = pairs.get_mut(&*block.log).expect("an archive returns only the wanted logs");
        let offsets = pair.offsets();
        pair.expected.add(&pair.archived.info, &offsets, &block.rows, &block.batches)?;
        count(&block.batches);
    }
    let differences = pairs.iter().filter_map(|(name, pair)| {
        Some(format!("{name} was not restored as it is archived: {}", pair.difference()?))
    });
    Ok(differences.collect())
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::TableInfo;

    use super::*;

    /// A table with a row at offset 0, and a record at offset 1.
    fn fill(digest: &mut Digest, log: &LogInfo, values: [&'static str; 2]) {
        let record = |key: &'static str, value: &'static str| Record {
            key: Some(key.into()),
            value: value.into(),
            ..Record::default()
        };
        let row = Row { record: Some(record("a", values[0])), ..Row::default() };
        let batch = RecordBatch { records: vec![record("b", values[1])] }.encode_to_vec().into();
        let batch = StoredBatch { first_offset: 1, count: 1, batch, ..StoredBatch::default() };
        digest.add(log, &(1..2), &[row], &[batch]).unwrap();
    }

    #[test]
    fn a_wrong_record_row_or_cursor_is_found() {
        let mut log = Log::default();
        log.info.start_offset = 1;
        log.info.next_offset = 2;
        log.info.table = Some(TableInfo::default());
        log.cursors.insert(String::new(), CursorState::default());
        for (values, offset, expected) in [
            (["1", "2"], 0, None),
            (["1", "x"], 0, Some("its records differ")),
            (["x", "2"], 0, Some("the row of offset 0 differs")),
            (["1", "2"], 1, Some("its cursor \"\" differs")),
        ] {
            let mut pair = Pair { restored: Some(log.info.clone()), ..Pair::new(&log) };
            pair.cursors.insert(String::new(), CursorState { offset, ..CursorState::default() });
            fill(&mut pair.expected, &log.info, ["1", "2"]);
            fill(&mut pair.actual, &log.info, values);
            assert_eq!(pair.difference().as_deref(), expected);
        }
    }
}
