//! Trimmed batches that a store still has. The model deletes them at once, and no read may show a difference.

use super::{
    cuts::{copied, seal, send, update},
    *,
};
use crate::{
    keys::{self, BatchKey},
    read::{CheckPosition, LogRange},
    rocks::view::Live,
    split::Phase,
    types::Incarnation,
};

/// A batch of this size stays in RocksDB's tables.
const SMALL: usize = 100;

fn group_at(node: &mut Node, level: FormatLevel) -> Group {
    let mut group = node.group("g");
    node.run(&mut group, &[raise(level)]);
    group
}

/// Log `a` has had ten small batches, and starts at the eighth.
fn trimmed(node: &mut Node, level: FormatLevel) -> Group {
    let mut group = group_at(node, level);
    let appends: Vec<_> = (0..10).map(|seed| append("a", seed, SMALL)).collect();
    node.run(&mut group, &appends);
    node.run(&mut group, &[trim("a", 7)]);
    group
}

/// Log `a` starts at the sixth batch of its second segment. The first segment is gone, but not the rows that point into it.
fn with_dangling_pointers(node: &mut Node) -> Group {
    let mut group = group_at(node, FormatLevel::V0_10);
    node.fill(&mut group, &"a".repeat(21));
    node.run(&mut group, &[trim("a", 15)]);
    group.store.sweep(Load::Busy, 0).unwrap();
    assert_eq!(group.segments(), [2, 3]);
    assert_eq!(stored(&group.store).len(), 21);
    group
}

fn log_a(group: &Group) -> Incarnation {
    group.model.reader().unwrap().log(&name("a")).unwrap().unwrap().incarnation
}

/// The keys of all batches in RocksDB.
fn stored_keys(store: &Store) -> Vec<BatchKey> {
    let mut found = Vec::new();
    let scanned = Live(&store.db).scan(&[keys::BATCH], &[keys::BATCH + 1], &mut |key, _| {
        found.push(BatchKey::parse(key).unwrap());
        std::ops::ControlFlow::Continue(())
    });
    scanned.unwrap();
    found
}

fn stored(store: &Store) -> Vec<u64> {
    stored_keys(store).iter().map(|key| key.last_offset.0).collect()
}

fn delete_trimmed(store: &Store) {
    store.expedite_reclaim();
    store.reclaim().unwrap();
}

fn assert_passes_a_scrub(store: &Store) {
    let view = store.view().unwrap();
    let mut position = CheckPosition::Start;
    while position != CheckPosition::Done {
        assert_eq!(view.check(&mut position, 0).unwrap().damage, None);
    }
}

/// Makes log `a` a copy of a log that starts at offset 2, with other batches than those that were trimmed here.
fn lower_start(node: &mut Node, group: &mut Group) {
    seal(node, group);
    let mut update = update(group);
    update.source.as_mut().unwrap().start = Offset(2);
    update.reshape.earlier = (2..7).rev().map(|offset| copied(offset, 1, SMALL / 2)).collect();
    send(node, group, update);
}

#[test]
fn a_trim_deletes_no_batch_until_the_bulk_deletion() {
    let mut node = Node::new();
    let group = trimmed(&mut node, FormatLevel::V0_10);
    group.store.reclaim().unwrap();
    assert_eq!(stored(&group.store).len(), 10, "so few are not worth a compaction");
    group.assert_whole();
    delete_trimmed(&group.store);
    assert_eq!(stored(&group.store), [7, 8, 9]);
    group.assert_whole();
}

#[test]
fn a_state_that_an_older_build_may_get_has_no_trimmed_batch() {
    let mut node = Node::new();
    let group = trimmed(&mut node, FormatLevel::V0_9);
    assert_eq!(stored(&group.store), [7, 8, 9]);
}

#[test]
fn a_full_disk_deletes_them_at_once_and_a_busy_store_when_they_add_up() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    group.store.reclaim_all(u64::MAX, false).unwrap();
    node.run(&mut group, &[trim("a", 8)]);
    group.store.reclaim_all(u64::MAX, false).unwrap();
    assert_eq!(stored(&group.store), [7, 8, 9]);
    group.store.reclaim_all(u64::MAX, true).unwrap();
    assert_eq!(stored(&group.store), [8, 9]);

    node.fill(&mut group, &"a".repeat(12));
    node.run(&mut group, &[trim("a", 21)]);
    group.store.reclaim().unwrap();
    assert_eq!(stored(&group.store), [21]);
}

#[test]
fn the_batch_that_holds_the_start_stays() {
    let mut node = Node::new();
    let mut group = group_at(&mut node, FormatLevel::V0_10);
    let Command::Append(mut parts) = append("a", 0, SMALL) else { unreachable!() };
    let records = [b"x", b"y"].map(|value| RecordRef { value, ..RecordRef::default() });
    parts[0].batch = Batch::validate(encode(records), None).unwrap();
    let pair = Command::Append(parts);
    node.run(&mut group, &[pair.clone(), pair, trim("a", 3)]);
    delete_trimmed(&group.store);
    assert_eq!(stored(&group.store), [3]);
    group.assert_whole();
}

#[test]
fn an_open_view_still_reads_what_is_deleted() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    let view = group.store.view().unwrap();
    let before = content(&view).unwrap();
    node.run(&mut group, &[trim("a", 10)]);
    delete_trimmed(&group.store);
    assert!(stored(&group.store).is_empty());
    assert!(content(&view).unwrap() == before);
}

#[test]
fn a_crash_never_leaves_the_deletion_without_its_trim() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    group.store.flush().unwrap();
    let mut history = vec![group.model.clone(); group.index as usize + 1];
    node.run(&mut group, &[trim("a", 9)]);
    history.push(group.model.clone());
    group.store.expedite_reclaim();
    let ranges = group.store.delete_garbage(Load::Busy).unwrap();
    assert_ne!(survives_a_crash(&group.dir, &history), Some(false));
    group.store.compact(ranges).unwrap();
    assert_ne!(survives_a_crash(&group.dir, &history), Some(false));
}

#[test]
fn a_store_finds_them_after_a_restart() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    drop(group.store);
    group.store = Store::open(&group.dir, &node.options).unwrap().into();
    assert_eq!(stored(&group.store).len(), 10);
    group.reclaim_all();
    assert_eq!(stored(&group.store), [7, 8, 9]);
    group.assert_whole();
}

#[test]
fn a_lowered_start_uncovers_no_trimmed_batch() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    lower_start(&mut node, &mut group);
    assert_eq!(stored(&group.store), Vec::from_iter(2..10));
    group.assert_whole();
}

#[test]
fn a_deletion_spares_a_log_whose_start_is_lowered_meanwhile() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    group.store.expedite_reclaim();
    let plan = group.store.plan_round(Load::Busy).unwrap();
    lower_start(&mut node, &mut group);
    group.store.delete_trimmed(plan).unwrap();
    group.assert_whole();
    delete_trimmed(&group.store);
    group.assert_whole();
}

/// What reads, exports, comparisons of replicas and repairs get for the batch with this key.
fn reads_of(state: &Reader<impl View>, key: BatchKey) -> Vec<String> {
    let log = key.incarnation;
    let offset = key.last_offset;
    let record = LogRange::at(log, offset);
    vec![
        format!("{:?}", state.batches(log, offset, record.offsets.end, 0).map(|all| all.len())),
        format!("{:?}", state.checksums(log, offset, record.offsets.end, 0)),
        format!("{:?}", state.batch_rows(&record, 0).map(|rows| rows.len())),
        format!("{:?}", state.key_at(log, offset)),
        format!("{:?}", state.holding(log, offset)),
        format!("{:?}", state.fingerprint(&key)),
        format!("{:?}", state.sums_before(log, offset)),
    ]
}

#[test]
fn no_read_finds_a_trimmed_batch() {
    let mut nodes = [Node::new(), Node::new()];
    let small = trimmed(&mut nodes[0], FormatLevel::V0_10);
    for group in [small, with_dangling_pointers(&mut nodes[1])] {
        let view = group.store.view().unwrap();
        let model = group.model.reader().unwrap();
        for key in stored_keys(&group.store) {
            assert_eq!(reads_of(&view, key), reads_of(&model, key), "{key:?}");
        }
    }
}

#[test]
fn a_scrub_and_a_snapshot_need_no_trimmed_batch() {
    let mut node = Node::new();
    let group = with_dangling_pointers(&mut node);
    assert_passes_a_scrub(&group.store);
    let dir = node.dir.path().join("snapshot");
    group.store.checkpoint(&dir).unwrap();
    let snapshot = Store::open(&dir, &node.options).unwrap();
    assert_passes_a_scrub(&snapshot);
    let sent: u64 = snapshot.extents(2).unwrap().iter().map(|part| part.end - part.start).sum();
    assert_eq!(sent / LARGE as u64, 5);
    snapshot.reclaim_all(u64::MAX, false).unwrap();
    assert_eq!(stored(&snapshot), Vec::from_iter(15..21));
}

#[test]
fn a_sweep_copies_no_trimmed_batch() {
    let mut node = Node::new();
    let group = with_dangling_pointers(&mut node);
    let file = File::options().write(true).open(path_in(&group.dir, 2)).unwrap();
    file.write_all_at(b"?", LARGE as u64 / 2).unwrap();
    group.store.sweep(Load::Idle, u64::MAX).unwrap();
    assert!(!group.segments().contains(&2));
    group.assert_whole();
}

#[test]
fn a_damaged_blob_that_was_trimmed_is_never_copied() {
    let mut node = Node::new();
    node.options = StoreOptions::new(16 << 20, 1 << 20, Compression::Lz4);
    let mut group = group_at(&mut node, FormatLevel::V0_10);
    node.fill(&mut group, "aa");
    let noise = |seed: u64| -> Command {
        let Command::Append(mut parts) = append("b", 0, SMALL) else { unreachable!() };
        let words = (seed << 32..).take(LARGE / 16);
        let value: Vec<u8> =
            words.flat_map(|n| crate::digest::of_bytes(&n.to_le_bytes()).0).collect();
        let record = RecordRef { value: &value, ..RecordRef::default() };
        parts[0].batch = Batch::validate(encode([record]), None).unwrap();
        Command::Append(parts)
    };
    (0..20).for_each(|seed| node.run(&mut group, &[noise(seed)]));
    group.store.flush().unwrap();
    group.reclaim_all();
    let files = fs::read_dir(&group.dir).unwrap().map(|file| file.unwrap().path());
    let blobs: Vec<_> = files.filter(|path| path.extension() == Some("blob".as_ref())).collect();
    // The first value of the file is the first batch of `a`.
    File::options().write(true).open(&blobs[0]).unwrap().write_all_at(b"????", 150).unwrap();
    assert!(content(&group.store.view().unwrap()).is_err());
    node.run(&mut group, &[trim("a", 1), delete("b")]);
    group.reclaim_all();
    assert!(group.store.approximate_disk_bytes() < LARGE as u64);
    group.assert_whole();
}

#[test]
fn a_repair_brings_back_no_trimmed_batch() {
    let mut node = Node::new();
    let mut group = trimmed(&mut node, FormatLevel::V0_10);
    let row = group.store.view().unwrap().row_at(log_a(&group), Offset(7)).unwrap().unwrap();
    node.run(&mut group, &[trim("a", 8)]);
    delete_trimmed(&group.store);
    group.store.replace_batch(&row).unwrap();
    assert_eq!(stored(&group.store), [8, 9]);
}

#[test]
fn both_groups_of_a_split_delete_them() {
    let mut node = Node::new();
    let mut parent = trimmed(&mut node, FormatLevel::V0_10);
    let step = |modulus, step| -> Command { Split { group: GroupId(0), modulus, step }.into() };
    node.run(&mut parent, &[step(1, SplitStep::Announce { force: true, heir: 0 })]);
    let announced = LogIndex(parent.index);
    node.run(&mut parent, &[step(1, SplitStep::Divide(announced))]);
    assert_eq!(parent.model.reader().unwrap().share().unwrap().phase, Phase::Divided);
    let dir = node.dir.path().join("child");
    parent.store.checkpoint(&dir).unwrap();
    let child = Store::open(&dir, &node.options).unwrap();
    for store in [&child, &parent.store] {
        delete_trimmed(store);
        assert_eq!(stored(store), [7, 8, 9]);
        assert_passes_a_scrub(store);
    }
}

#[test]
fn a_memtable_holds_a_bounded_number_of_range_deletions() {
    let mut node = Node::new();
    let mut group = group_at(&mut node, FormatLevel::V0_9);
    for start in 1..1000 {
        node.run(&mut group, &[append("a", start, 1), trim("a", start)]);
    }
    let entries = group.store.number("rocksdb.num-entries-active-mem-table").unwrap();
    assert!(entries < 3000, "{entries}");
}
