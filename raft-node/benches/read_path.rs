//! Finding one record in memory, which has the recent batches, and in the storage, which has all of
//! them. The log has 20,000 batches of one record each.
//!
//! `cargo bench -p quorate-raft-node --bench read_path`

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use quorate_raft_node::raft::tail_cache::TailCache;
use quorate_state_machine::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    command::{AppendPart, Command, CreateLog},
    entry::EntryBuilder,
    store::{Compression, Store, StoreOptions},
    types::{Batch, LogIndex, LogName, LogPoint, Offset, Term, TimestampMs},
};

const BATCHES: u64 = 20_000;

/// Appends in one entry.
const APPENDS: u64 = 100;

fn name() -> LogName {
    LogName::new("bench").expect("a valid name")
}

fn item(index: u64, commands: &[Command]) -> ApplyItem {
    let mut entry = EntryBuilder::new();
    commands.iter().for_each(|command| entry.push(command));
    ApplyItem {
        at: LogPoint { term: Term(1), index: LogIndex(index) },
        payload: Some(entry.finish(TimestampMs(index))),
        membership: None,
    }
}

fn fill(store: &Store, recent: &TailCache) {
    let create = Command::CreateLog(CreateLog {
        name: name(),
        if_absent: false,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: quorate_state_machine::command::Inherited::NOTHING,
    });
    let bytes = encode([RecordRef { value: &[7; 128], ..RecordRef::default() }]);
    let batch = Batch::validate(bytes, None).expect("a valid batch");
    let part = AppendPart {
        log: name(),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch,
        keys: None,
        counting: None,
        sole_partition: false,
    };
    let appends: Vec<_> = (0..APPENDS).map(|_| Command::Append(vec![part.clone()])).collect();
    let mut items = vec![item(1, &[create])];
    items.extend((0..BATCHES / APPENDS).map(|n| item(2 + n, &appends)));
    for item in items.chunks(1) {
        store
            .apply_and(item, &[], |writes, outcomes| recent.applied(item, writes, outcomes))
            .expect("entries apply");
    }
}

fn one_record(c: &mut Criterion) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = StoreOptions::new(64 << 20, 64 << 20, Compression::None);
    let store = Store::open(dir.path(), &options).expect("a store");
    let recent = TailCache::new(64 << 20);
    fill(&store, &recent);
    // Jumps through the log, as readers of random offsets do.
    let mut at = 0;
    let mut next = move || {
        at = (at + 7_919) % BATCHES;
        (Offset(at), Offset(at + 1))
    };
    let mut group = c.benchmark_group("one record of 20,000");
    group.bench_function("from memory", |b| {
        b.iter(|| {
            let (from, to) = next();
            let cached = recent.cached_log(&name()).expect("the log is kept");
            let kept = recent.batches(cached.log.incarnation, from, to, usize::MAX);
            black_box(kept.expect("its batches are kept"));
        });
    });
    let mut from_storage = |group: &mut criterion::BenchmarkGroup<'_, _>, label: &str| {
        group.bench_function(label, |b| {
            b.iter(|| {
                let (from, to) = next();
                let view = store.view().expect("a view");
                let log = view.log(&name()).expect("sound").expect("the log");
                let found = view.batches(log.incarnation, from, to, usize::MAX);
                black_box(found.expect("sound"));
            });
        });
    };
    from_storage(&mut group, "from a memtable");
    store.flush().expect("a flush");
    from_storage(&mut group, "from files, cached");
}

criterion_group!(benches, one_record);
criterion_main!(benches);
