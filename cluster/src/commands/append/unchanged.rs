//! `quorate append --unchanged-since`: writes old records to a table without undoing newer changes.
//!
//! Only the last record of each key is written. A run therefore never leaves an intermediate value,
//! and a repeated run skips the keys that the first one has written.
//!
//! In a topic, a key may have changed in any partition. A change in another partition is no conflict
//! if it equals the input's: a put or a deletion goes to all partitions that have the key, so it is
//! in several saved files, and each of them has to be written.

use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use bytes::Bytes;
use futures::future::try_join_all;
use quorate_client::{
    AppendOptions, BatchBuilder, Consistency, ErrorKind, LogInfo, Record, RecordDetails,
    copy::read_batch, table::MAX_KEY_CONDITIONS, topic::TopicError,
};
use quorate_kit::{
    exit::{Failure, interrupt},
    input::{
        batches::BatchRule,
        source::{self, Source},
    },
    output::{records::escaped, units},
};
use quorate_proto::{topics::Mark, v1::StoredBatch};
use serde_json::json;
use tokio::task::{block_in_place, yield_now};

use super::{
    Run,
    pump::{Input, Stop},
};

/// A record of the input.
struct Change {
    /// How many records of the input precede it.
    number: u64,
    key: Bytes,
    record: Record,
    details: RecordDetails,
}

/// What is known about a key of the input.
struct Key {
    last_number: u64,
    /// The [`digest`] of its last record.
    digest: u64,
    has_changed: bool,
}

/// Another partition of the table's topic.
struct Sibling {
    log: LogInfo,
    /// Its records from this offset on are newer than the input.
    since: u64,
}

/// Identifies what a record does to its key.
fn digest(value: &[u8], deleted: bool) -> u64 {
    let mut hasher = DefaultHasher::new();
    (value, deleted).hash(&mut hasher);
    hasher.finish()
}

struct Merge<'a> {
    run: &'a Run<'a>,
    incarnation: u64,
    since: u64,
    /// By a log's name and incarnation, the offset up to which its changes are reflected in `keys`.
    checked_until: HashMap<(String, u64), u64>,
    /// The logs that have trimmed some changes, so that any key without a row may have been deleted.
    trimmed: HashSet<String>,
    keys: HashMap<Bytes, Key>,
    written: u64,
    skipped: Vec<String>,
}

impl Run<'_> {
    /// Writes the keys of the input that have not changed in the table from offset `since` on.
    pub(super) async fn unchanged_since(&self, since: u64, source: Source) -> Result<(), Failure> {
        let name = &self.args.log;
        if source.is_stdin || source.len.is_none() {
            return Err(Failure::usage("--unchanged-since reads its input twice")
                .advise("save the input in a file, and name that"));
        }
        let (log, _) = self.client.describe_log(name, &Consistency::linearizable()).await?;
        let is_same = self.args.if_incarnation.is_none_or(|wanted| wanted == log.incarnation);
        if log.table.is_none() || !is_same || since > log.next_offset {
            return Err(Failure::refused(format!(
                "{name} is not the table that offset {since} refers to; nothing was written"
            ))
            .advise("check the cluster and the name, and whether the table was created again"));
        }
        let mut merge = Merge {
            run: self,
            incarnation: log.incarnation,
            since,
            checked_until: HashMap::new(),
            trimmed: HashSet::new(),
            keys: HashMap::new(),
            written: 0,
            skipped: Vec::new(),
        };
        let ended = tokio::select! {
            ended = merge.all(source) => ended,
            interrupted = interrupt() => Err(interrupted),
        };
        self.client.close().await;
        if ended.is_ok() || merge.written > 0 {
            let document =
                json!({ "log": name, "records": merge.written, "skipped_keys": merge.skipped });
            self.output.answer_verbatim(&document, || merge.text())?;
        }
        ended
    }
}

impl Merge<'_> {
    async fn all(&mut self, source: Source) -> Result<(), Failure> {
        let file = source.name.clone();
        let rule = BatchRule {
            max_bytes: self.run.args.batch_bytes,
            max_records: self.run.args.batch_records.min(MAX_KEY_CONDITIONS as u32),
            eager: false,
        };
        let mut input = self.run.input(source, rule.clone());
        let unwritten = |failure: Failure| Failure {
            what: format!("{}; nothing was written", failure.what),
            ..failure
        };
        while let Some(changes) = self.next_changes(&mut input, &file).map_err(unwritten)? {
            for change in changes {
                // A slice would keep its whole batch in memory.
                let key = Bytes::copy_from_slice(&change.key);
                let digest = digest(&change.record.value, change.details.deleted);
                self.keys
                    .insert(key, Key { last_number: change.number, digest, has_changed: false });
            }
            // This lets Ctrl-C end the pass.
            yield_now().await;
        }
        let mut input = self.run.input(source::open(&self.run.args.file)?, rule);
        while let Some(mut changes) = self.next_changes(&mut input, &file)? {
            changes.retain(|change| {
                self.keys.get(&change.key).is_some_and(|key| key.last_number == change.number)
            });
            while !changes.is_empty() {
                changes = self.write(changes).await?;
            }
        }
        Ok(())
    }

    fn next_changes(&self, input: &mut Input, file: &str) -> Result<Option<Vec<Change>>, Failure> {
        let next = block_in_place(|| input.next_batch());
        let next = next.map_err(|error| Stop::input(&error, file).into_failure())?;
        let Some(next) = next else { return Ok(None) };
        let batch = read_batch(StoredBatch {
            first_offset: next.first_record,
            count: next.records,
            batch_crc32c: next.batch.crc32c(),
            batch: next.batch.bytes().clone(),
            ..StoredBatch::default()
        })?;
        let mut changes = Vec::new();
        for read in batch.detailed_records() {
            let (read, details) = read?;
            let number = read.offset;
            let keyless = || Failure::refused(format!("{file}: record {} has no key", number + 1));
            let key = read.record.key.clone().ok_or_else(keyless)?;
            changes.push(Change { number, key, record: read.record, details });
        }
        Ok(Some(changes))
    }

    /// Writes or skips the changes. Returns those to try again, because another writer was faster.
    async fn write(&mut self, changes: Vec<Change>) -> Result<Vec<Change>, Failure> {
        let table = self.run.client.single_logs().table(&self.run.args.log);
        let newest = Consistency::linearizable();
        // One call for all keys could exceed the size of a message.
        let rows = try_join_all(changes.iter().map(|c| table.get(c.key.clone(), &newest))).await?;
        // The rows are read first, so that the log explains each one that is missing.
        self.find_changed_keys(&changes).await?;
        let mut write = table.write().options(AppendOptions {
            incarnation: Some(self.incarnation),
            writer_epoch: self.run.args.writer_epoch,
            ..AppendOptions::default()
        });
        let mut batch = BatchBuilder::new();
        let mut sent = Vec::new();
        for (change, found) in changes.into_iter().zip(rows) {
            let offset = found.row.map(|row| row.offset);
            let may_be_newer = offset.map_or(self.has_gap(), |offset| offset >= self.since);
            if may_be_newer || self.keys[&change.key].has_changed {
                self.skipped.push(escaped(&change.key));
                continue;
            }
            write = write.expect(change.key.clone(), offset.into());
            batch.push_detailed(change.record.clone(), &change.details)?;
            sent.push(change);
        }
        if !sent.is_empty() {
            match write.batch(batch.build()?).commit().await {
                Ok(_) => self.written += sent.len() as u64,
                Err(error) if error.kind() == ErrorKind::KeyMismatch => return Ok(sent),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Vec::new())
    }

    /// Brings `keys` up to date for these changes, from all partitions.
    async fn find_changed_keys(&mut self, changes: &[Change]) -> Result<(), Failure> {
        let run = self.run;
        let newest = Consistency::linearizable();
        let (mut own, _) = run.client.describe_log(&run.args.log, &newest).await?;
        // The read must fail if the table was created again.
        own.incarnation = self.incarnation;
        self.read_changes(&own, self.since).await?;
        for Sibling { log, since } in self.siblings(&own).await? {
            self.read_changes(&log, since).await?;
            if log.table.is_none() || !self.trimmed.contains(&log.name) {
                continue;
            }
            let table = run.client.single_logs().table(&log.name);
            let found =
                try_join_all(changes.iter().map(|c| table.get(c.key.clone(), &newest))).await?;
            for row in found.into_iter().filter_map(|found| found.row) {
                if let Some(key) = self.keys.get_mut(&row.key) {
                    key.has_changed |=
                        row.offset >= since && key.digest != digest(&row.value, false);
                }
            }
        }
        Ok(())
    }

    /// The other partitions that exist. Fails if one of them can't be asked.
    async fn siblings(&self, own: &LogInfo) -> Result<Vec<Sibling>, Failure> {
        let topics = self.run.client.topics();
        let name = Mark::of(own).map_or(own.name.as_str(), |mark| mark.topic);
        let mut siblings = Vec::new();
        let Some(topic) = topics.lookup(name).await? else { return Ok(siblings) };
        for partition in topics.partitions(&topic).await {
            match partition.log {
                Ok(log) if log.name == own.name => {}
                Ok(log) => {
                    let given = self.run.args.topic_offsets.get(partition.index as usize).copied();
                    // A partition that ends before its offset was created again.
                    let since = given.filter(|since| *since <= log.next_offset).unwrap_or(0);
                    siblings.push(Sibling { log, since });
                }
                Err(TopicError::Lost { .. } | TopicError::Blocked(_) | TopicError::NotReady(_)) => {
                }
                Err(error) => {
                    let place = format!("partition {} may have newer changes", partition.index);
                    return Err(Failure::from(error).at(place));
                }
            }
        }
        Ok(siblings)
    }

    /// Reads a log's new records, because its rows don't show deletions.
    async fn read_changes(&mut self, log: &LogInfo, since: u64) -> Result<(), Failure> {
        let run = self.run;
        let is_own = log.name == run.args.log;
        let id = (log.name.clone(), log.incarnation);
        let checked_until = self.checked_until.get(&id).copied().unwrap_or(since);
        if log.start_offset > checked_until {
            self.trimmed.insert(log.name.clone());
        }
        let from = checked_until.max(log.start_offset);
        if from < log.next_offset {
            let newest = Consistency::linearizable();
            let read = run
                .client
                .single_logs()
                .read(&log.name)
                .uncompacted()
                .from_offset(from)
                .to_offset(log.next_offset);
            let mut reader = read.incarnation(log.incarnation).consistency(newest).open().await?;
            while let Some(batch) = reader.next_batch().await? {
                for read in batch.detailed_records() {
                    let (read, details) = read?;
                    let record = read.record;
                    if let Some(key) = record.key.and_then(|key| self.keys.get_mut(&key)) {
                        key.has_changed |=
                            is_own || key.digest != digest(&record.value, details.deleted);
                    }
                }
            }
        }
        self.checked_until.insert(id, log.next_offset);
        Ok(())
    }

    fn has_gap(&self) -> bool {
        !self.trimmed.is_empty()
    }

    fn text(&self) -> String {
        let written = units::grouped(self.written);
        let mut text = format!("keys written to {}: {written}\n", self.run.args.log);
        if !self.skipped.is_empty() {
            let gap =
                if self.has_gap() { ", or trimmed records may have deleted them" } else { "" };
            let others = if self.checked_until.len() > 1 { " or in another partition" } else { "" };
            text += &format!(
                "skipped, because they changed from offset {} on{others}{gap}:\n",
                self.since
            );
            text.extend(self.skipped.iter().map(|key| format!("  \"{key}\"\n")));
        }
        text
    }
}
