//! Files are deleted or replaced under the running log.

use std::{fs, ops::Range};

use super::*;

/// Large enough to go through the page cache. Three of them fill a segment.
const ENTRY_BYTES: usize = 150 << 10;

fn open_large(dir: &Path) -> LogStore {
    open_with(dir, Options { segment_bytes: 8 * SEGMENT, ..options() }).0
}

fn fill(store: &LogStore, indexes: Range<u64>, bytes: usize) {
    indexes.for_each(|index| append(&store.group(0), vec![entry(1, index, bytes)]).unwrap());
}

fn delete_files(dir: &Path) {
    let (segments, spares) = segment::list(dir).unwrap();
    segments.values().chain(&spares).for_each(|path| fs::remove_file(path).unwrap());
}

fn move_directory(dir: &Path) {
    fs::rename(dir, dir.with_extension("moved")).unwrap();
}

fn replace_by_copies(dir: &Path) {
    for path in segment::list(dir).unwrap().0.values() {
        fs::copy(path, dir.with_extension("copy")).unwrap();
        fs::rename(dir.with_extension("copy"), path).unwrap();
    }
}

#[test]
fn the_log_outlives_the_loss_of_its_files_and_puts_them_back() {
    for lose in [delete_files, move_directory, replace_by_copies] {
        // The loss is noticed within the same segment, or several segments later.
        for noticed_at in [3, 10] {
            let root = scratch();
            let dir = root.path().join("log");
            let store = open_large(&dir);
            let vote = VoteRecord { term: 1, node: 2, committed: true };
            run(store.group(0).save_vote(vote)).unwrap();
            fill(&store, 0..2, 10);
            assert_eq!(store.lost_file().unwrap(), None);
            lose(&dir);
            fill(&store, 2..noticed_at, ENTRY_BYTES);
            assert!(store.lost_file().unwrap().is_some());
            store.put_files_back().unwrap();
            fill(&store, noticed_at..11, 10);
            assert_eq!(store.lost_file().unwrap(), None, "entries wait for the repair");
            assert!(matches!(LogStore::open(&dir, options()), Err(OpenError::InUse { .. })));
            store.close();

            let store = open_large(&dir);
            assert_eq!(all(&store.group(0)).len(), 11);
            assert_eq!(store.group(0).state().vote, Some(vote));
        }
    }
}

#[test]
fn files_that_would_prevent_a_start_are_reported() {
    let dir = scratch();
    let store = open(dir.path());
    fill(&store, 0..1, 10);
    for foreign in [dir.path().join("1.seg.gz"), segment::path_of(dir.path(), 9)] {
        fs::write(&foreign, "").unwrap();
        let error = store.lost_file().unwrap_err().to_string();
        assert!(error.contains(foreign.to_str().unwrap()), "{error}");
        fs::remove_file(foreign).unwrap();
    }
    fs::write(segment::path_of(dir.path(), 1), "").unwrap();
    assert_eq!(store.lost_file().unwrap(), None);
    assert!(store.keeping_damage().is_some(), "an emptied segment is damaged");
}

#[test]
fn a_pinned_segment_is_not_used_again_although_it_has_no_other_name() {
    let dir = scratch();
    let store = open(dir.path());
    fill(&store, 0..1, 10);
    let segment = store.in_use().remove(0);
    let pinned = crate::disk::open_files::pin(File::open(&segment.path).unwrap()).unwrap();
    assert!(!segment.is_reusable(SEGMENT).unwrap());
    drop(pinned);
    assert!(segment.is_reusable(SEGMENT).unwrap());
}

#[test]
fn a_log_without_its_newest_segments_is_refused() {
    let root = scratch();
    let dir = root.path().join("log");
    let marker = root.path().join("marker");
    let marked =
        || Options { segment_bytes: 8 * SEGMENT, end_marker: Some(marker.clone()), ..options() };
    let store = open_with(&dir, marked()).0;
    fs::write(&marker, "").unwrap();
    fill(&store, 0..7, ENTRY_BYTES);
    store.close();

    // This start begins a segment without a batch, whose loss is harmless.
    open_with(&dir, marked()).0.close();
    let (mut segments, _) = segment::list(&dir).unwrap();
    fs::remove_file(segments.pop_last().unwrap().1).unwrap();
    crate::log_store::check_end(&dir, &marker).unwrap();

    assert_eq!(segments.len(), 3);
    for path in segments.values().rev() {
        fs::remove_file(path).unwrap();
        let error = LogStore::open(&dir, marked()).err().expect("it has lost entries");
        assert!(matches!(error, OpenError::Corrupt { path, .. } if path == segments[&3]));
    }
}

#[test]
fn nothing_is_confirmed_until_the_end_of_the_log_is_recorded() {
    let root = scratch();
    let dir = root.path().join("log");
    let marker = root.path().join("marker");
    let marked = || Options { end_marker: Some(marker.clone()), ..options() };
    let store = open_with(&dir, marked()).0;
    std::thread::scope(|scope| {
        let appending = scope.spawn(|| fill(&store, 0..1, 10));
        while store.inner.shared.obstacle.lock().is_none() {
            assert!(!appending.is_finished(), "the entry was confirmed without a marker");
            std::thread::yield_now();
        }
        File::create(&marker).unwrap();
    });
    store.close();
    assert!(!fs::read(&marker).unwrap().is_empty());

    fs::remove_file(&marker).unwrap();
    let error = LogStore::open(&dir, marked()).err().expect("its end is unknown");
    assert!(matches!(error, OpenError::Corrupt { path, .. } if path == marker));
}
