//! An idempotency key is a producer with one append. A log recognises it for a day, whatever else it gets.
//! Every history is also applied in one batch, with the same result.

use std::{cell::Cell, ops::Range};

use bytes::Bytes;
use quorate_state_machine::{
    access::{Action, PrincipalName, Quotas},
    batch::{RecordRef, encode},
    clock::{GRANT_MS, Stamp, Trust},
    command::*,
    entry::EntryBuilder,
    keys::{Key, OF_PRODUCERS},
    level::FormatLevel,
    limits::{PRODUCER_BUCKET_MS, PRODUCER_BYTES, PRODUCER_TTL_MS},
    memory::Memory,
    mirror::Role,
    outcome::{Accepted, Refused},
    producers::{Search, Sweep, limited::MAX_PRODUCERS},
    read::Reader,
    table::Limits,
    types::*,
    view::{View, ViewError, Visit},
};

use crate::{
    copies::{Group, NOW, name},
    mirrors::{Runner, change, create, create_log, source, update},
    sponsors::{by, may},
};

/// Every producer has expired this long after its last append.
const LIFETIME_MS: u64 = PRODUCER_TTL_MS + PRODUCER_BUCKET_MS;

/// The order of the ids is not that of the numbers.
fn id(number: u64) -> ProducerId {
    ProducerId(u128::from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).to_le_bytes())
}

fn batch(record: RecordRef<'_>) -> Batch {
    Batch::validate(encode([record]), None).unwrap()
}

fn row(value: &[u8]) -> RecordRef<'_> {
    RecordRef { key: Some(b"k"), value, ..RecordRef::default() }
}

fn send(producer: u64, sequence: u64, record: RecordRef<'_>) -> Append {
    Append::one(AppendPart {
        log: name(),
        expected_offset: None,
        writer_epoch: None,
        producer: Some((id(producer), Sequence(sequence))),
        incarnation: None,
        batch: batch(record),
        keys: None,
        counting: None,
        sole_partition: false,
    })
}

fn keyed(key: u64) -> Append {
    send(key, 0, row(b"x"))
}

fn table() -> CreateLog {
    CreateLog { table: Some(Limits::default()), ..create_log() }
}

fn with_clock(mut group: Group) -> Group {
    group.most_splits = 3;
    group.agreed_ms = Some(NOW);
    group.pass(0);
    group
}

fn with_log(level: FormatLevel, log: CreateLog) -> Group {
    let mut group = with_clock(Group::at(level));
    group.ok(log);
    group
}

fn stamp(group: &Group) -> Stamp {
    let trust = Trust { grant_ms: GRANT_MS };
    let time = TimestampMs(group.agreed_ms.expect("the nodes agree"));
    Stamp { time, tenure: group.tenure(), trust: Some(trust) }
}

fn append_keys(group: &mut Group, keys: Range<u64>) {
    let mut entry = EntryBuilder::for_stamp(stamp(group));
    keys.for_each(|key| entry.push(&keyed(key).into()));
    group.run_bytes(entry.finish(stamp(group).time)).unwrap();
}

fn raise(group: &mut Group) {
    group.ok(RaiseLevel { level: FormatLevel::V0_11, version: "0.11.0".to_owned() });
}

/// The offset of the first attempt, if the append is recognised as a retry.
fn retried(group: &mut Group, append: impl Into<Command>) -> Option<u64> {
    let Accepted::Appended(parts) = group.ok(append) else { panic!("an append") };
    parts[0].deduplicated.then_some(parts[0].first_offset.0)
}

/// The steps that a leader would propose at present.
fn steps(group: &Group) -> Vec<ExpireProducers> {
    let reader = group.state.reader().unwrap();
    let mut sweep = Sweep::begin(&reader, stamp(group)).expect("the level has sweeps");
    let next = || Some(sweep.next_steps(&reader, 1).unwrap()).filter(|steps| !steps.is_empty());
    std::iter::from_fn(next).flatten().collect()
}

/// The number of producers that each step has removed.
fn run_all(group: &mut Group, steps: Vec<ExpireProducers>) -> Vec<u64> {
    steps.into_iter().map(|step| ExpireProducers::answer(group.ok(step)).unwrap()).collect()
}

fn sweep(group: &mut Group) -> Vec<u64> {
    let steps = steps(group);
    run_all(group, steps)
}

fn rows_of_producers(group: &Group) -> usize {
    group.state.rows().filter(|(key, _)| OF_PRODUCERS.contains(&key[0])).count()
}

#[test]
fn a_key_is_recognised_for_a_day_however_many_others_follow() {
    for log in [create_log(), table()] {
        let mut group = with_log(FormatLevel::V0_11, log);
        append_keys(&mut group, 0..MAX_PRODUCERS + 1000);
        let before = group.log().next_offset;
        group.ok(TrimLog { name: name(), before, incarnation: None });
        group.pass(PRODUCER_TTL_MS);
        assert!(sweep(&mut group).is_empty());
        assert_eq!(retried(&mut group, keyed(0)), Some(0));
        let other_body = group.run(send(0, 0, row(b"y")));
        assert!(matches!(other_body, Err(Refused::SequenceReused { .. })), "{other_body:?}");
        group.pass(PRODUCER_BUCKET_MS);
        assert_eq!(retried(&mut group, keyed(0)), None);
    }
}

#[test]
fn keys_of_the_previous_level_are_recognised_and_expire_like_others() {
    let mut group = with_log(FormatLevel::V0_10, create_log());
    append_keys(&mut group, 0..MAX_PRODUCERS + 1);
    let remembered = group.log().producers;
    assert!(remembered < MAX_PRODUCERS, "that level evicts");
    assert!(Sweep::begin(&group.state.reader().unwrap(), stamp(&group)).is_none());
    raise(&mut group);
    append_keys(&mut group, 20_000..21_000);
    assert_eq!(retried(&mut group, keyed(300)), Some(300));
    group.ok(send(300, 1, row(b"x")));
    group.ok(EndProducer { name: name(), producer: id(301), incarnation: None });
    group.pass(LIFETIME_MS);
    assert_eq!(sweep(&mut group).iter().sum::<u64>(), remembered + 999);
    assert_eq!(rows_of_producers(&group), 0);
}

#[test]
fn a_sweep_removes_exactly_the_expired_producers_in_bounded_steps() {
    let mut group = with_log(FormatLevel::V0_11, create_log());
    group.most_splits = 10;
    append_keys(&mut group, 0..1100);
    (1..40).for_each(|sequence| drop(group.ok(send(5, sequence, row(b"x")))));
    group.pass(PRODUCER_BUCKET_MS);
    append_keys(&mut group, 2000..2010);
    group.pass(PRODUCER_TTL_MS - PRODUCER_BUCKET_MS);
    assert!(steps(&group).is_empty());

    group.pass(PRODUCER_BUCKET_MS);
    let found = steps(&group);
    // This key is used again between the leader's search and its step.
    assert_eq!(retried(&mut group, keyed(1099)), None);
    assert_eq!(run_all(&mut group, found.clone()), [512, 512, 75]);
    assert_eq!(run_all(&mut group, found), [0, 0, 0]);
    assert_eq!((group.log().producers, rows_of_producers(&group)), (11, 2 * 11));
    assert!(retried(&mut group, keyed(1099)).is_some());
    assert!(retried(&mut group, keyed(2000)).is_some());
}

#[test]
fn a_leader_whose_clock_is_ahead_removes_no_live_key() {
    let mut group = with_log(FormatLevel::V0_11, create_log());
    let mut ahead = with_log(FormatLevel::V0_11, create_log());
    group.ok(keyed(0));
    ahead.ok(keyed(0));
    ahead.pass(LIFETIME_MS);
    assert_eq!(run_all(&mut group, steps(&ahead)), [0]);
    assert_eq!(retried(&mut group, keyed(0)), Some(0));
}

fn stored(group: &Group) -> u64 {
    group.state.reader().unwrap().stored_by(&PrincipalName::new("app").unwrap()).unwrap()
}

fn with_quota(level: FormatLevel, log: CreateLog, stored_bytes: u64) -> Group {
    let mut group = with_clock(Group::closed_at(level));
    group.most_splits = usize::MAX;
    let quotas = Quotas { stored_bytes: Some(stored_bytes), ..Quotas::default() };
    let actions = [Action::Create, Action::Append, Action::Delete];
    group.ok(group.change_of("app", may(&actions, "*", quotas)));
    group.ok(by("app", log));
    group
}

#[test]
fn keys_count_in_the_quota_until_they_expire_and_a_full_quota_still_recognises_them() {
    let record_bytes = encode([row(b"x")]).len() as u64;
    let keyed_bytes = record_bytes + PRODUCER_BYTES;
    let mut group = with_quota(FormatLevel::V0_10, create_log(), 3 * keyed_bytes - 1);
    group.ok(by("app", keyed(0)));
    assert_eq!(stored(&group), record_bytes);
    raise(&mut group);
    raise(&mut group);
    group.ok(by("app", keyed(1)));
    assert_eq!(stored(&group), 2 * keyed_bytes);
    assert!(matches!(group.run(by("app", keyed(2))), Err(Refused::NoRoom { .. })));
    assert_eq!(retried(&mut group, by("app", keyed(0))), Some(0));
    assert_eq!(
        retried(&mut group, by("app", send(1, 1, row(b"x")))),
        None,
        "a known producer adds no row"
    );

    group.pass(LIFETIME_MS);
    assert_eq!(sweep(&mut group), [2]);
    assert_eq!(stored(&group), 3 * record_bytes);
    group.ok(by("app", keyed(2)));
    group.ok(by("app", DeleteLog { name: name(), incarnation: None }));
    assert_eq!((stored(&group), rows_of_producers(&group)), (0, 0));
}

#[test]
fn a_full_quota_lets_a_new_key_delete_a_row() {
    let mut group = with_quota(FormatLevel::V0_11, table(), 2 * PRODUCER_BYTES - 1);
    group.ok(by("app", keyed(0)));
    assert!(matches!(group.run(by("app", keyed(1))), Err(Refused::NoRoom { .. })));
    group.ok(by("app", send(1, 0, RecordRef { deleted: true, ..row(b"") })));
}

/// Counts the rows that are read.
struct Counted<'a>(&'a Memory, &'a Cell<usize>);

impl View for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.1.set(self.1.get() + 1);
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        self.0.scan(from, to, &mut |key, row| {
            self.1.set(self.1.get() + 1);
            visit(key, row)
        })
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.0.last_key(from, to)
    }
}

#[test]
fn neither_a_sweep_nor_a_search_for_a_mirror_reads_the_other_keys() {
    let mut group = with_log(FormatLevel::V0_11, create_log());
    append_keys(&mut group, 0..5000);
    group.pass(PRODUCER_BUCKET_MS);
    append_keys(&mut group, 5000..10_000);
    for producer in [7, 4999] {
        group.ok(send(producer, 1, row(b"x")));
    }
    let rows = Cell::new(0);
    let reader = Reader::new(Counted(&group.state, &rows)).unwrap();
    let mut sweep = Sweep::begin(&reader, stamp(&group)).unwrap();
    assert!(sweep.next_steps(&reader, 1).unwrap().is_empty());
    assert!(rows.get() < 10, "{} rows", rows.get());

    let offsets = Offset(4998)..Offset(5002);
    let mut search = Search::new(group.log().incarnation, offsets, TimestampMs(0));
    let next = || Some(reader.next_producers(&mut search).unwrap()).filter(|page| !page.is_empty());
    let found: Vec<_> = std::iter::from_fn(next).flatten().map(|producer| producer.id).collect();
    assert_eq!(found, [4998, 4999, 5000, 5001].map(id));
    assert!(rows.get() < 1500, "{} rows", rows.get());
}

#[test]
fn a_copy_forgets_the_keys_past_its_cut_and_its_other_keys_expire() {
    let copied = |offsets: Range<u64>, source: SourceLog| {
        let batches = offsets.map(|offset| {
            let producer = Some((id(offset), Sequence(0)));
            let batch = batch(row(b"x"));
            CopiedBatch::new(Offset(offset), TimestampMs(NOW), None, producer, None, &batch)
        });
        LogUpdate { batches: batches.collect(), ..update(source, &[]) }
    };
    for cut_at in [0, 4] {
        let mut group = with_clock(Group::at(FormatLevel::V0_11));
        group.most_splits = usize::MAX;
        group.ok(change(create(Role::Copy, 0)));
        let mut runner = Runner::start(&mut group);
        group.ok(runner.next(copied(0..6, source())));
        group.pass(LIFETIME_MS);
        let before_the_cut = steps(&group);

        let fork = SourceLog { incarnation: Incarnation(78), ..source() };
        let mut cut = copied(0..0, fork);
        cut.continues = Some(source().incarnation);
        cut.reshape.cut_at = Some(Offset(cut_at));
        group.ok(runner.next(cut));
        assert_eq!(group.log().producers, cut_at);
        assert_eq!(run_all(&mut group, before_the_cut), [cut_at]);
        assert_eq!(rows_of_producers(&group), 0);
    }
}
