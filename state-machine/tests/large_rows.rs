//! A small command that names large rows keeps only a few of them in memory at a time.

use std::{cell::Cell, sync::Arc};

use bytes::Bytes;
use quorate_state_machine::{
    apply::commit,
    command::*,
    keys::{Key, ROW},
    level::FormatLevel,
    limits::REMOVAL_READ_BYTES,
    memory::Memory,
    table::{Cleanup, Limits},
    types::*,
    view::{View, ViewError, Visit},
};

use crate::{
    copies::{Group, NOW, begin, name, one},
    tables::{Change, create, rows, write},
};

const ROWS: usize = 40;
const ROW_BYTES: usize = 256 << 10;

/// Counts the rows that apply has read and not dropped yet.
struct Counting {
    state: Memory,
    /// Each such row has a clone.
    loans: Arc<()>,
    most: Cell<usize>,
    lookups: Cell<usize>,
    /// Of all values, in any keyspace.
    read_bytes: Cell<usize>,
}

struct Lent {
    row: Bytes,
    _loan: Arc<()>,
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.row
    }
}

impl View for Counting {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let mut row = self.state.get(key)?;
        self.read_bytes.set(self.read_bytes.get() + row.as_ref().map_or(0, Bytes::len));
        if key[0] == ROW {
            self.lookups.set(self.lookups.get() + 1);
            row = row.map(|row| Bytes::from_owner(Lent { row, _loan: self.loans.clone() }));
            self.most.set(self.most.get().max(Arc::strong_count(&self.loans) - 1));
        }
        Ok(row)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        self.state.scan(from, to, visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.state.last_key(from, to)
    }
}

/// Runs a command, and returns what it has read.
fn count_reads(group: &mut Group, command: impl Into<Command>) -> Counting {
    let state = group.state.clone();
    let before = Counting {
        state,
        loans: Arc::default(),
        most: Cell::new(0),
        lookups: Cell::new(0),
        read_bytes: Cell::new(0),
    };
    group.run_at(command, NOW + 10).expect("it is accepted");
    commit(&before, &group.items[group.items.len() - 1..]).expect("no damage");
    before
}

/// Runs a command, and returns the most rows that it had in memory at once.
fn most_rows_held(group: &mut Group, command: impl Into<Command>) -> usize {
    count_reads(group, command).most.get()
}

fn keys() -> Vec<String> {
    (0..ROWS).map(|number| number.to_string()).collect()
}

fn group() -> Group {
    let mut group = Group::at(FormatLevel::V0_9);
    group.most_splits = 1;
    group.pass(0);
    group
}

fn put_large(key: &str) -> Append {
    write(&[(key, Some(&"v".repeat(ROW_BYTES)))], &[])
}

fn filled(limits: Limits) -> Group {
    let mut group = group();
    group.ok(create(Some(limits)));
    for key in keys() {
        group.ok(put_large(&key));
    }
    group
}

fn topic() -> Limits {
    Limits { cleanup: Some(Cleanup::default()), ..Limits::default() }
}

fn set_all(value: Option<&str>, conditions: &[(&str, Option<u64>)]) -> Append {
    let keys = keys();
    let changes: Vec<Change<'_>> = keys.iter().map(|key| (key.as_str(), value)).collect();
    write(&changes, conditions)
}

#[test]
fn an_append_and_its_conditions_hold_one_row_at_a_time() {
    let keys = keys();
    let conditions: Vec<_> = keys.iter().map(String::as_str).zip((0..).map(Some)).collect();
    for limits in [Limits::default(), topic()] {
        for value in [None, Some("small")] {
            let mut group = filled(limits);
            assert_eq!(most_rows_held(&mut group, set_all(value, &conditions)), 1);
            assert!(rows(&group).iter().all(|row| row.offset >= Offset(ROWS as u64)));
        }
    }
}

#[test]
fn from_level_15_on_a_deletion_reads_no_large_record() {
    for limits in [Limits::default(), topic()] {
        let mut group = Group::at(FormatLevel::V0_10);
        group.most_splits = 1;
        group.pass(0);
        group.ok(create(Some(limits)));
        for key in keys() {
            group.ok(put_large(&key));
        }
        assert!(count_reads(&mut group, set_all(None, &[])).read_bytes.get() < ROW_BYTES);
    }
}

#[test]
fn a_copied_batch_holds_one_row_at_a_time() {
    let mut group = group();
    let mut first = begin(0);
    first.begin.as_mut().unwrap().table = Some(Limits::default());
    group.ok(one(first));
    let copy = |offset: usize, append: Append| {
        let batch = &append.parts[0].batch;
        let copied =
            CopiedBatch::new(Offset(offset as u64), TimestampMs(NOW), None, None, None, batch);
        one(LogCopy { begin: None, batches: vec![copied], ..begin(0) })
    };
    for (offset, key) in keys().iter().enumerate() {
        group.ok(copy(offset, put_large(key)));
    }
    assert_eq!(most_rows_held(&mut group, copy(ROWS, set_all(None, &[]))), 1);
}

#[test]
fn expiry_and_deletion_by_prefix_end_a_step_after_a_few_large_rows() {
    let step = REMOVAL_READ_BYTES / ROW_BYTES;
    let mut group = filled(Limits { default_ttl_ms: Some(1), ..Limits::default() });
    group.pass(10);
    assert_eq!(most_rows_held(&mut group, ExpireRows { name: name() }), step);
    group.ok(DeleteRows {
        name: name(),
        prefix: Bytes::new(),
        from_key: Bytes::new(),
        before: None,
        incarnation: None,
        writer_epoch: None,
    });
    assert_eq!(group.log().table.unwrap().keys as usize, ROWS - 2 * step);
}

#[test]
fn a_store_divides_small_entries_that_copy_large_rows_among_several_writes() {
    use quorate_state_machine::rocks::{Store, StoreOptions};

    let mut group = filled(topic());
    for key in keys() {
        group.ok(write(&[(&key, None)], &[]));
    }
    let open = |dir: &tempfile::TempDir| Store::open(dir.path(), &StoreOptions::default()).unwrap();
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());

    let store = open(&dirs[0]);
    let applied = store.apply_and(&group.items, &[], |_, _| {}).unwrap().len();
    assert!(applied < group.items.len(), "one write has copied all rows");
    assert_eq!(store.applied(), Some(group.items[applied - 1].at));

    let store = open(&dirs[1]);
    assert_eq!(store.apply(&group.items).unwrap().len(), group.items.len());
    assert_eq!(store.view().unwrap().digest(), group.state.reader().unwrap().digest());
}

#[test]
fn a_compare_and_set_looks_its_row_up_once() {
    let mut group = filled(Limits::default());
    let swap = write(&[("0", Some("new"))], &[("0", Some(0))]);
    assert_eq!(count_reads(&mut group, swap).lookups.get(), 1);
}
