//! How many keys RocksDB gets, and what views, flushes and crashes show while rows are deferred.

use std::{
    fs,
    ops::ControlFlow::{Break, Continue},
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use tempfile::TempDir;

use super::{MAX_BYTES, MAX_ROWS, MAX_VALUE_BYTES, Overlaid};
use crate::{
    apply::{self, ApplyItem},
    batch::{RecordRef, encode},
    command::{AppendPart, Command, CreateLog, DeleteLog, RaiseLevel, TrimLog},
    entry::EntryBuilder,
    keys::{BATCH, GROUP, Key, LOCAL, LOG, PRODUCER},
    level::FormatLevel,
    memory::Memory,
    producers::Counting,
    rocks::{Store, StoreOptions},
    types::{Batch, LogIndex, LogName, LogPoint, Offset, ProducerId, Sequence, Term, TimestampMs},
    view::{View, Write, Writes},
};

type Row = (Vec<u8>, Vec<u8>);

fn name(log: u64) -> LogName {
    LogName::new(&format!("log-{log}")).unwrap()
}

fn create(log: u64) -> Command {
    Command::CreateLog(CreateLog {
        name: name(log),
        if_absent: true,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: crate::command::Inherited::NOTHING,
    })
}

fn part(log: u64, bytes: usize) -> AppendPart {
    let value = vec![7; bytes];
    let records = [RecordRef { value: &value, ..RecordRef::default() }];
    AppendPart {
        log: name(log),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        counting: None,
        incarnation: None,
        keys: None,
        batch: Batch::validate(encode(records), None).unwrap(),
        sole_partition: false,
    }
}

fn append(log: u64, bytes: usize) -> Command {
    Command::Append(vec![part(log, bytes)])
}

/// One record from an idempotent Kafka producer.
fn produce(log: u64, producer: u8, sequence: u64) -> Command {
    Command::Append(vec![AppendPart {
        producer: Some((ProducerId([producer; 16]), Sequence(sequence))),
        counting: Some(Counting::default()),
        ..part(log, 500)
    }])
}

fn scan(view: &impl View, from: &[u8], to: &[u8], limit: usize) -> Vec<Row> {
    let mut rows = Vec::new();
    let scanned = view.scan(from, to, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        if rows.len() == limit { Break(()) } else { Continue(()) }
    });
    scanned.unwrap();
    rows
}

fn replicated_rows(view: &impl View) -> Vec<Row> {
    scan(view, &[LOCAL + 1], &[u8::MAX], usize::MAX)
}

/// A store, the model, and the Raft log of both.
struct Replica {
    store: Store,
    model: Memory,
    entries: Vec<ApplyItem>,
    dir: TempDir,
}

impl Replica {
    fn with_logs(logs: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // A compaction would remove files while `crash` copies them.
        let options = StoreOptions::default().without_compactions();
        let store = Store::open(&dir.path().join("state"), &options).unwrap();
        let mut replica = Self { store, model: Memory::new(), entries: Vec::new(), dir };
        let raise = RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".into() };
        replica.run(&[Command::RaiseLevel(raise)]);
        replica.run(&(0..logs).map(create).collect::<Vec<_>>());
        replica
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("state")
    }

    fn next_entry(&self, commands: &[Command]) -> ApplyItem {
        let mut entry = EntryBuilder::new();
        commands.iter().for_each(|command| entry.push(command));
        let at = LogPoint { term: Term(1), index: LogIndex(self.entries.len() as u64 + 1) };
        ApplyItem { at, payload: Some(entry.finish(TimestampMs(1))), membership: None }
    }

    fn run(&mut self, commands: &[Command]) {
        let items = [self.next_entry(commands)];
        assert_eq!(self.store.apply(&items).unwrap(), self.model.apply(&items).unwrap());
        self.entries.extend(items);
    }

    fn deferred_rows(&self) -> usize {
        self.store.deferred.lock().rows.len()
    }

    /// RocksDB numbers every key that it gets.
    fn keys_written(&self) -> u64 {
        self.store.write_applied().unwrap();
        self.store.db.latest_sequence_number()
    }

    fn assert_same(&self, store: &Store) {
        let is_same = replicated_rows(&store.frozen()) == replicated_rows(&self.model);
        assert!(is_same, "the store differs from the model");
    }

    /// Checks that a crash would leave the state of some entry, and that the Raft log completes it. Returns that entry's index.
    fn crash(&self) -> usize {
        let copy = tempfile::tempdir().unwrap();
        for file in fs::read_dir(self.path()).unwrap().map(Result::unwrap) {
            match fs::copy(file.path(), copy.path().join(file.file_name())) {
                // RocksDB removes obsolete files after a flush has returned.
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => panic!("{error}"),
                _ => {}
            }
        }
        let store = Store::open(copy.path(), &StoreOptions::default()).unwrap();
        assert!(store.applied() >= self.store.durable_applied(), "a durable entry was lost");
        let survived = store.applied().map_or(0, |at| at.index.0 as usize);
        let mut earlier = Memory::new();
        for entry in self.entries[..survived].chunks(1) {
            earlier.apply(entry).unwrap();
        }
        assert!(replicated_rows(&store.frozen()) == replicated_rows(&earlier), "a torn state");
        for entry in self.entries[survived..].chunks(1) {
            store.apply(entry).unwrap();
        }
        self.assert_same(&store);
        survived
    }
}

#[test]
fn an_append_changes_its_batch_and_three_rows() {
    let mut replica = Replica::with_logs(1);
    replica.run(&[produce(0, 1, 0)]);
    let entry = replica.next_entry(&[produce(0, 1, 1)]);
    let (writes, _) = apply::commit(&replica.model, &[entry]).unwrap();
    let tables = writes.0.iter().map(|write| match write {
        Write::Put(key, _) => key[0],
        other => panic!("an append deletes nothing: {other:?}"),
    });
    assert_eq!(tables.collect::<Vec<_>>(), [BATCH, PRODUCER, LOG, GROUP]);
}

#[test]
fn a_small_batch_costs_little_more_than_one_key() {
    for (logs, producers, rounds) in [(1, 1, 240), (12, 4, 20), (100, 4, 11)] {
        let mut replica = Replica::with_logs(logs);
        let round = |replica: &mut Replica, sequence: u64| {
            for producer in 1..=producers {
                (0..logs).for_each(|log| replica.run(&[produce(log, producer, sequence)]));
            }
        };
        round(&mut replica, 0);
        let before = replica.keys_written();
        (1..=rounds).for_each(|sequence| round(&mut replica, sequence));
        replica.assert_same(&replica.store);
        let keys = replica.keys_written() - before;
        let batches = logs * u64::from(producers) * rounds;
        assert!(batches < keys && keys < batches * 14 / 10, "{keys} keys for {batches} batches");
    }
}

#[test]
fn deferred_rows_are_bounded_in_number_and_bytes() {
    let mut replica = Replica::with_logs(400);
    for (bytes, appends) in [(1, 2000), (MAX_VALUE_BYTES / 2, 400)] {
        for n in 0..appends {
            replica.run(&[append(n % 400, bytes)]);
            let deferred = replica.store.deferred.lock();
            assert!(deferred.rows.len() <= MAX_ROWS && deferred.bytes() <= MAX_BYTES);
        }
    }
    // The refused batch shares its memory with the small one.
    replica.run(&[append(0, 1), append(999, MAX_BYTES / 2), append(999, MAX_BYTES / 2)]);
    assert_eq!(replica.deferred_rows(), 0);
}

#[test]
fn a_flush_of_rocksdb_alone_leaves_an_earlier_state_and_ours_leaves_all() {
    let mut replica = Replica::with_logs(1);
    replica.run(&[produce(0, 1, 0)]);
    replica.run(&[produce(0, 1, 1)]);
    replica.store.flush_memtable(true).unwrap();
    assert_eq!(replica.crash(), replica.entries.len() - 1);
    replica.store.flush().unwrap();
    assert_eq!(replica.crash(), replica.entries.len());
}

#[test]
fn a_checkpoint_and_a_closed_store_have_the_deferred_rows() {
    let mut replica = Replica::with_logs(1);
    replica.run(&[append(0, 1)]);
    assert_eq!(replica.deferred_rows(), 3);
    let checkpoint = replica.dir.path().join("checkpoint");
    replica.store.checkpoint(&checkpoint).unwrap();
    let read_only = Store::open_read_only(&checkpoint, &StoreOptions::default()).unwrap();
    replica.assert_same(&read_only);
    read_only.apply(&[replica.next_entry(&[append(0, 1)])]).unwrap_err();

    replica.run(&[append(0, 1)]);
    assert_eq!(replica.deferred_rows(), 3);
    // This closes the first store.
    replica.store = read_only;
    replica.assert_same(&Store::open(&replica.path(), &StoreOptions::default()).unwrap());
}

#[test]
fn rows_that_rocksdb_refuses_stay_readable_and_are_not_called_durable() {
    let mut replica = Replica::with_logs(1);
    replica.run(&[append(0, 1)]);
    // RocksDB can make no new file, and takes no writes after that failure.
    fs::rename(replica.path(), replica.dir.path().join("elsewhere")).unwrap();
    replica.store.flush_memtable(true).unwrap_err();
    fs::rename(replica.dir.path().join("elsewhere"), replica.path()).unwrap();
    replica.store.flush().unwrap_err();
    replica.store.apply(&[replica.next_entry(&[create(1)])]).unwrap_err();
    assert_eq!(replica.store.durable_applied(), None);
    replica.assert_same(&replica.store);
}

#[test]
fn views_during_apply_show_whole_entries_and_all_that_was_applied() {
    let mut replica = Replica::with_logs(1);
    let first = replica.entries.len();
    for _ in 0..1000 {
        replica.entries.push(replica.next_entry(&[append(0, 1)]));
    }
    let store = &replica.store;
    std::thread::scope(|scope| {
        let applying = scope.spawn(|| {
            for entry in replica.entries[first..].chunks(1) {
                store.apply(entry).unwrap();
            }
        });
        let mut is_finished = false;
        while !is_finished {
            is_finished = applying.is_finished();
            let before = store.applied();
            let view = store.frozen();
            let reader = crate::read::Reader::new(&view).unwrap();
            assert!(reader.applied() >= before);
            let appends = reader.applied().unwrap().index.0 - first as u64;
            assert_eq!(reader.log(&name(0)).unwrap().unwrap().next_offset, Offset(appends));
            assert_eq!(scan(&view, &[BATCH], &[BATCH + 1], usize::MAX).len() as u64, appends);
        }
    });
}

#[derive(Clone, Debug)]
enum Step {
    Run(Vec<Command>),
    HoldView,
    Flush,
    /// RocksDB flushes a full memtable at any time, and then the process is killed.
    Crash,
}

fn a_step() -> impl Strategy<Value = Step> {
    let trim = |(log, before): (u64, u64)| {
        Command::TrimLog(TrimLog { name: name(log), before: Offset(before), incarnation: None })
    };
    let delete = |log: u64| Command::DeleteLog(DeleteLog { name: name(log), incarnation: None });
    let command = prop_oneof![
        20 => (0..2_u64, 1..2000_usize).prop_map(|(log, bytes)| append(log, bytes)),
        20 => (0..2_u64, 0..3_u64).prop_map(|(log, sequence)| produce(log, 1, sequence)),
        1 => (0..2_u64).prop_map(|log| append(log, MAX_VALUE_BYTES)),
        5 => (0..2_u64, 0..12_u64).prop_map(trim),
        1 => (0..2_u64).prop_map(delete),
        3 => (0..2_u64).prop_map(create),
    ];
    prop_oneof![
        30 => vec(command, 1..3).prop_map(Step::Run),
        3 => Just(Step::HoldView),
        1 => Just(Step::Flush),
        2 => Just(Step::Crash),
    ]
}

/// Keys that are prefixes and neighbours of each other.
fn a_key() -> impl Strategy<Value = Key> {
    vec(0..3_u8, 1..3).prop_map(|bytes| Key::from_slice(&bytes))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn views_and_crashes_show_the_model_at_every_moment(steps in vec(a_step(), 20..50)) {
        let mut replica = Replica::with_logs(2);
        let mut held = Vec::new();
        for step in steps {
            match step {
                Step::Run(commands) => replica.run(&commands),
                Step::HoldView => held.push((replica.store.frozen(), replica.model.clone())),
                Step::Flush => assert_eq!(replica.store.flush().unwrap(), replica.store.applied()),
                Step::Crash => {
                    replica.store.flush_memtable(true).unwrap();
                    replica.crash();
                }
            }
            replica.assert_same(&replica.store);
        }
        for (view, model) in held {
            prop_assert!(replicated_rows(&view) == replicated_rows(&model), "a view has changed");
        }
    }
}

proptest! {
    #[test]
    fn an_overlay_reads_as_if_its_rows_were_written(
        stored in vec(a_key(), 0..8),
        deferred in vec(a_key(), 0..8),
        from in a_key(),
        to in a_key(),
        limit in 1..8_usize,
    ) {
        let puts = |keys: &[Key], value: &'static str| {
            Writes(keys.iter().map(|key| Write::Put(key.clone(), Bytes::from(value))).collect())
        };
        let mut store = Memory::new();
        store.write(puts(&stored, "old"));
        let mut model = store.clone();
        model.write(puts(&deferred, "new"));
        let rows = deferred.into_iter().map(|key| (key, Bytes::from("new"))).collect();
        let view = Overlaid { rows: Some(Arc::new(rows)), store };
        prop_assert_eq!(view.get(&from), model.get(&from));
        prop_assert_eq!(view.last_key(&from, &to), model.last_key(&from, &to));
        prop_assert_eq!(scan(&view, &from, &to, limit), scan(&model, &from, &to, limit));
    }
}
