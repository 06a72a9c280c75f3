//! Views of a store whose caches are empty.

use std::cell::Cell;

use quorate_state_machine::{
    read::Reader,
    store::DiskWaits,
    types::{Incarnation, Offset},
    view::ViewError,
};

use super::*;

thread_local! {
    static WAITS: Cell<u64> = const { Cell::new(0) };
    /// The system calls that this thread has made for reads during waits.
    static READS_IN_WAITS: Cell<u64> = const { Cell::new(0) };
}

/// This thread's system calls for reads. Finding that out takes one more.
fn reads() -> u64 {
    let mut text = [0; 256];
    let mut file = fs::File::open("/proc/thread-self/io").unwrap();
    let length = std::io::Read::read(&mut file, &mut text).unwrap();
    let text = std::str::from_utf8(&text[..length]).unwrap();
    text.lines().find_map(|line| line.strip_prefix("syscr: ")).unwrap().parse().unwrap()
}

const COUNTED: DiskWaits = DiskWaits::new(|read| {
    WAITS.set(WAITS.get() + 1);
    let before = reads();
    read();
    READS_IN_WAITS.set(READS_IN_WAITS.get() + reads() + 1 - before);
});

/// A store with more files than it may keep open, and the model of its state.
fn scattered(dir: &Path) -> (Store, Reader<Memory>) {
    let options = options().open_files(20).without_compactions().waiting(COUNTED);
    let store = Store::open(dir, &options).unwrap();
    let mut model = Memory::new();
    for items in entries(120).chunks(4) {
        store.apply(items).unwrap();
        store.flush().unwrap();
        let (writes, _) = quorate_state_machine::apply::commit(&model, items).unwrap();
        model.write(writes);
    }
    drop(store);
    (Store::open(dir, &options).unwrap(), Reader::new(model).unwrap())
}

fn incarnation(reader: &Reader<Memory>) -> Result<(Incarnation, Offset), ViewError> {
    let log = reader.log(&stream::name("b"))?.unwrap();
    Ok((log.incarnation, log.start_offset))
}

#[test]
fn a_cold_view_shows_everything_and_reads_files_only_in_its_waits() {
    let dir = temp();
    let (store, model) = scattered(dir.path());
    let expected = answers(&model).unwrap();
    READS_IN_WAITS.set(0);
    let before = reads();
    let found = answers(&store.view().unwrap()).unwrap();
    let outside = reads() - before - 1 - READS_IN_WAITS.get();
    assert_eq!(found, expected);
    assert!(READS_IN_WAITS.get() > 100, "{}", READS_IN_WAITS.get());
    assert_eq!(outside, 0);
}

#[test]
fn a_scan_that_leaves_memory_repeats_and_skips_no_row() {
    let dir = temp();
    let (store, model) = scattered(dir.path());
    let (log, start) = incarnation(&model).unwrap();
    // Each scan leaves more blocks in the cache, and its first batches are small or large in turn.
    for from in (start.0..start.0 + 40).map(Offset) {
        let found = store.view().unwrap().batches(log, from, Offset(u64::MAX), usize::MAX);
        assert_eq!(found, model.batches(log, from, Offset(u64::MAX), usize::MAX));
    }
}

#[test]
fn what_is_in_memory_needs_no_wait() {
    let dir = temp();
    let store = Store::open(dir.path(), &options().waiting(COUNTED)).unwrap();
    store.apply(&entries(20)).unwrap();
    answers(&store.view().unwrap()).unwrap();
    WAITS.set(0);
    answers(&store.view().unwrap()).unwrap();
    assert_eq!(WAITS.get(), 0);
}
