use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{super::deliver::locate, *};
use crate::{Client, OutboxFolder};

fn open_with(dir: &Path, log: &str, max_bytes: u64) -> Result<Store> {
    let client = Client::builder().endpoints(["127.0.0.1:1"]).build().unwrap();
    Store::open(OutboxBuilder { simulated: true, max_bytes, ..client.outbox(dir, log) })
}

fn open(dir: &Path) -> Result<Store> {
    open_with(dir, "l", 1 << 20)
}

/// Stages random batches, some of them zeros. Returns each with the folder's size and the mark after it.
fn fill(store: &mut Store, seed: u64, batches: usize) -> Vec<(Batch, u64, Mark)> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut stage = |_| {
        let records = rng.random_range(1..4);
        let record = |_| vec![rng.random_range(0..2u8); rng.random_range(0..20)];
        let batch = Batch::of((0..records).map(record)).unwrap();
        store.append(batch.clone()).unwrap();
        (batch, store.bytes(), store.end)
    };
    (0..batches).map(&mut stage).collect()
}

fn deliver(store: &mut Store, delivered: Mark) {
    store.save(Manifest { delivered, incarnation: Some(7), ..store.manifest.clone() }).unwrap();
}

#[tokio::test]
async fn a_file_cut_at_any_byte_keeps_its_complete_batches() {
    for seed in 0..2 {
        let dir = tempfile::tempdir().unwrap();
        let mut store = open(dir.path()).unwrap();
        let (staged, path) = (fill(&mut store, seed, 2), store.path(0));
        drop(store);
        let whole = fs::read(&path).unwrap();
        for (cut, zeros) in (0..=whole.len()).flat_map(|cut| [(cut, 0), (cut, 100)]) {
            fs::write(&path, [&whole[..cut], &vec![0; zeros]].concat()).unwrap();
            let kept = staged.iter().filter(|(_, end, _)| *end <= cut as u64);
            let mut kept: Vec<Batch> = kept.map(|(batch, ..)| batch.clone()).collect();
            let mut store = open(dir.path()).unwrap();
            assert_eq!(store.bytes() + store.repaired_bytes, (cut + zeros) as u64);
            kept.push(fill(&mut store, 9, 1).remove(0).0);
            drop(store);
            let found = open(dir.path()).unwrap().undelivered(1 << 20).unwrap().unwrap();
            assert_eq!(
                found.batch,
                Batch::concat(&kept),
                "seed {seed}, cut at {cut}, {zeros} zeros"
            );
        }
    }
}

#[tokio::test]
async fn a_flipped_bit_in_any_byte_or_a_missing_file_is_reported_and_not_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), "l", 800).unwrap();
    fill(&mut store, 1, 6);
    assert!(store.segments.len() > 2);
    drop(store);
    let is_damaged = || matches!(open(dir.path()), Err(OutboxError::Damaged { .. }));
    let paths: Vec<_> =
        fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    let mut rng = StdRng::seed_from_u64(2);
    for path in paths {
        let whole = fs::read(&path).unwrap();
        for bit in (0..whole.len()).map(|byte| byte * 8 + rng.random_range(0..8usize)) {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(&path, &flipped).unwrap();
            assert!(is_damaged(), "{path:?}, bit {bit}");
            assert_eq!(fs::read(&path).unwrap(), flipped);
        }
        fs::remove_file(&path).unwrap();
        assert!(is_damaged(), "without {path:?}");
        fs::write(&path, whole).unwrap();
    }
    assert!(open(dir.path()).is_ok());
}

/// Delivers all that waits, and returns the records that the log would get.
fn drain(store: &mut Store) -> Vec<Batch> {
    let mut records = Vec::new();
    while let Some(frame) = store.undelivered(1 << 20).unwrap() {
        let frame = store.aside.remove_from(frame).unwrap();
        records.extend(frame.batch.split().unwrap());
        deliver(store, frame.after);
    }
    records
}

#[tokio::test]
async fn a_repair_gives_up_only_the_damaged_batch_or_the_missing_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), "l", 800).unwrap();
    let staged = fill(&mut store, 1, 6);
    let delivered = staged[0].2;
    deliver(&mut store, delivered);
    let segments: Vec<(Start, PathBuf)> =
        store.segments.iter().map(|start| (*start, store.path(start.records))).collect();
    drop(store);
    assert_eq!(OutboxFolder::new(dir.path()).repair().unwrap(), Default::default());

    // Repairs a copy in which `content` has replaced a file, and must lose the batches that overlap `bytes`.
    let check = |path: &Path, content: Option<Vec<u8>>, bytes: std::ops::Range<u64>| {
        let copy = tempfile::tempdir().unwrap();
        for entry in fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap()) {
            fs::copy(entry.path(), copy.path().join(entry.file_name())).unwrap();
        }
        let file = copy.path().join(path.file_name().unwrap());
        content
            .map_or_else(|| fs::remove_file(&file), |content| fs::write(&file, content))
            .unwrap();
        let folder = OutboxFolder::new(copy.path());
        let repair = folder.repair().unwrap();
        assert_eq!(folder.repair().unwrap(), Default::default(), "bytes {bytes:?}");

        let mut wanted = Vec::new();
        for ((_, start, before), (batch, end, _)) in staged.iter().zip(&staged[1..]) {
            if *end <= bytes.start || bytes.end <= *start {
                wanted.extend(batch.split().unwrap());
            } else {
                let is_named = repair.lost.iter().any(|lost| lost.contains(&before.records));
                assert!(is_named || repair.lost_newest, "bytes {bytes:?}: {repair:?}");
            }
        }
        let mut store = open(copy.path()).unwrap();
        wanted.extend(fill(&mut store, 9, 1)[0].0.split().unwrap());
        assert_eq!(drain(&mut store), wanted, "bytes {bytes:?}");
    };
    for (start, path) in segments {
        let whole = fs::read(&path).unwrap();
        // Each repair syncs several files, so this takes a few bytes of each header and batch.
        for byte in (0..whole.len()).step_by(23) {
            let mut flipped = whole.clone();
            flipped[byte] ^= 0x10;
            let at = start.byte + byte as u64;
            check(&path, Some(flipped), at..at + 1);
        }
        check(&path, None, start.byte..start.byte + whole.len() as u64);
    }
}

#[tokio::test]
async fn a_full_folder_refuses_and_delivery_returns_its_space() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), "l", 1000).unwrap();
    let batch = Batch::of([vec![1u8; 50]]).unwrap();
    for round in 1..4 {
        while store.append(batch.clone()).is_ok() {}
        assert!(matches!(store.append(batch.clone()), Err(OutboxError::Full { limit: 1000, .. })));
        assert_eq!(store.end.records, round * 10);
        while let Some(frame) = store.undelivered(1 << 20).unwrap() {
            assert_eq!(
                u64::from(frame.batch.record_count()),
                frame.after.records - frame.before.records
            );
            deliver(&mut store, frame.after);
            store.reclaim(300).unwrap();
        }
        assert!((300..500).contains(&store.bytes()), "{}", store.bytes());
    }
    store.reclaim(0).unwrap();
    drop(store);
    let store = open(dir.path()).unwrap();
    assert_eq!(
        (store.bytes(), store.end.records, fs::read_dir(dir.path()).unwrap().count()),
        (0, 30, 2)
    );
}

#[tokio::test]
async fn a_folder_has_one_user_one_log_and_one_format() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path()).unwrap();
    assert!(matches!(open(dir.path()), Err(OutboxError::Locked)));
    drop(store);
    assert!(matches!(open_with(dir.path(), "other", 1000), Err(OutboxError::Unusable(_))));
    let newer = b"QOUTBOX\x02";
    fs::write(
        dir.path().join(MANIFEST),
        [&newer[..], &crc32c::crc32c(newer).to_be_bytes()].concat(),
    )
    .unwrap();
    assert!(
        matches!(open(dir.path()), Err(OutboxError::Unusable(why)) if why.contains("format 2"))
    );
}

#[tokio::test]
async fn nothing_is_staged_after_a_failed_sync() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path()).unwrap();
    store.settings.simulated = false;
    let (socket, _) = std::os::unix::net::UnixStream::pair().unwrap();
    assert!(store.sync(&std::os::fd::OwnedFd::from(socket).into()).is_err());
    assert!(matches!(store.append(Batch::of(["x"]).unwrap()), Err(OutboxError::Io(_))));
    assert_eq!(store.bytes(), 0);
}

#[tokio::test]
async fn a_cursor_that_was_set_back_is_followed_as_far_as_the_disk_reaches() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_with(dir.path(), "l", 800).unwrap();
    let marks: Vec<Mark> = fill(&mut store, 1, 6).into_iter().map(|(.., mark)| mark).collect();
    deliver(&mut store, marks[4]);
    let promoted = (1 << 52) + 5;
    assert_eq!(
        locate(&mut store, &marks[0].to_state(), (promoted, true), false).unwrap(),
        Some(marks[0])
    );
    assert_eq!(locate(&mut store, &[], (promoted, true), false).unwrap(), Some(Mark::default()));
    for log in [(7, true), (8, true), (promoted, false)] {
        assert!(matches!(locate(&mut store, &[], log, false), Err(OutboxError::ProgressLost)));
    }
    for other in [Mark { tag: 1, ..marks[5] }, Mark { records: 99, tag: 1 }] {
        assert!(matches!(
            locate(&mut store, &other.to_state(), (7, true), false),
            Err(OutboxError::Diverged)
        ));
    }
    store.reclaim(0).unwrap();
    let oldest = store.oldest();
    let lost = locate(&mut store, &[], (promoted, true), false);
    assert!(matches!(lost, Err(OutboxError::Lost { records }) if records == (0..oldest.records)));
    assert_eq!(locate(&mut store, &[], (promoted, true), true).unwrap(), None);
    assert_eq!(locate(&mut store, &[], (promoted, true), false).unwrap(), Some(oldest));
}
