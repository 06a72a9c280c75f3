//! A group that can't purge keeps its entries and its vote, but not the other groups' segments.

use std::ops::Range;

use super::*;

fn open_retaining(dir: &Path, segments: u64) -> LogStore {
    open_with(dir, Options { retain_bytes: segments * SEGMENT, cache_bytes: 0, ..options() }).0
}

/// Gives group 1 a vote, and entries of about three segments. One is larger than half a segment.
fn fill_resting(store: &LogStore) -> GroupLog {
    let log = store.group(1);
    run(log.save_vote(VoteRecord { term: 8, node: 2, committed: true })).unwrap();
    let size = |index| if index == 20 { 40_000 } else { 3900 };
    append(&log, (0..40).map(|index| entry(1, index, size(index))).collect()).unwrap();
    log
}

/// Has group 0 append and purge. Returns the most segments that the log has had.
fn work(store: &LogStore, indexes: Range<u64>) -> u64 {
    let log = store.group(0);
    let mut most = 0;
    for index in indexes {
        append(&log, vec![entry(1, index, 3000)]).unwrap();
        if index % 10 == 9 {
            run(log.purge(1, index - 5)).unwrap();
        }
        most = store.segments().max(most);
    }
    most
}

#[test]
fn many_resting_entries_are_kept_in_a_log_of_bounded_size() {
    let dir = scratch();
    let mut store = open_retaining(dir.path(), 0);
    let resting = fill_resting(&store);
    let before = (resting.state(), all(&resting));
    drop(resting);
    for round in 0..8 {
        let most = work(&store, round * 100..(round + 1) * 100);
        assert!(most <= 18, "{most} segments in round {round}");
        assert_eq!(all(&store.group(1)), before.1);
        store.close();
        store = open_retaining(dir.path(), 0);
        assert_eq!((store.group(1).state(), all(&store.group(1))), before);
    }

    run(store.group(1).truncate_after(Some(30))).unwrap();
    append(&store.group(1), vec![entry(9, 31, 10)]).unwrap();
    run(store.group(1).purge(1, 29)).unwrap();
    store.close();
    assert_eq!(all(&open(dir.path()).group(1)), [(1, 30, 3900), (9, 31, 10)]);
}

#[test]
fn resting_entries_within_the_retention_stay_where_they_are() {
    let dir = scratch();
    let store = open_retaining(dir.path(), 20);
    let resting = fill_resting(&store);
    work(&store, 0..200);
    assert_eq!(resting.index_keeping(12 * SEGMENT), 39);
}

fn open_damaged(dir: &Path) -> LogStore {
    let options =
        Options { retain_bytes: 0, cache_bytes: 0, accepts_damaged_entries: true, ..options() };
    open_with(dir, options).0
}

/// Damages the resting group's log, and returns the indexes that stay unreadable.
fn unreadable_after(spoil: impl FnOnce(&[PathBuf])) -> Vec<u64> {
    let dir = scratch();
    let store = open_damaged(dir.path());
    let state = fill_resting(&store).state();
    store.close();
    spoil(&segment_files(dir.path()));
    let unreadable = |store: &LogStore| -> Vec<u64> {
        let log = store.group(1);
        (0..40).filter(|index| log.read(*index, index + 1, u64::MAX).is_err()).collect()
    };
    let mut store = open_damaged(dir.path());
    let lost = unreadable(&store);
    for round in 0..8 {
        let most = work(&store, round * 100..(round + 1) * 100);
        assert!(most <= 18, "{most} segments in round {round}");
        store.close();
        store = open_damaged(dir.path());
        assert_eq!(store.group(1).last_damaged_entry(), lost.last().copied());
        assert_eq!((store.group(1).state(), unreadable(&store)), (state, lost.clone()));
    }
    run(store.group(1).purge(1, *lost.last().unwrap())).unwrap();
    assert_eq!(all(&store.group(1)).last(), Some(&(1, 39, 3900)));
    lost
}

#[test]
fn a_damaged_resting_entry_stays_unreadable_and_keeps_no_segment() {
    // The header and the vote have a block each, and a batch of entries follows them.
    assert_eq!(unreadable_after(|files| damage(&files[0], 2 * 4096 + 3 * 3930 + 2000)), [3]);
}

#[test]
fn resting_entries_before_a_gap_stay_unreadable_and_keep_no_segment() {
    let lost = unreadable_after(|files| {
        let file = File::options().write(true).open(&files[0]).unwrap();
        file.write_all_at(&[0; 4096], 2 * 4096).unwrap();
    });
    assert!(lost.len() > 1 && lost[0] == 0, "{lost:?}");
}
