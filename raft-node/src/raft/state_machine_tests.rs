use std::{thread, time::Instant};

use openraft::{EntryPayload, storage::RaftStateMachine};
use quorate_state_machine::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    command::{AppendPart, Command, MarkDigest, RaiseLevel, Retain, TrimLog},
    entry::EntryBuilder,
    level::FormatLevel,
    rocks::Compression,
    types::{Batch, Incarnation, LogName, Offset, TimestampMs},
};
use tempfile::TempDir;

use super::{quick::is_quick, *};
use crate::raft::{
    snapshot_data::SnapshotDir,
    types::{
        EntryData,
        alias::{Entry, SnapshotMeta},
    },
};

fn open(dir: &Path) -> Arc<GroupState> {
    let options = StoreOptions::new(1 << 20, 1 << 20, Compression::None);
    GroupState::open(GroupId(0), dir, options, Arc::new(Metrics::new()), TailCache::new(0))
        .expect("a group's state")
}

fn apply(state: &GroupState, upto: u64) {
    let from = state.store().applied().map_or(1, |at| at.index.0 + 1);
    let at = |index| LogPoint { term: Term(1), index: LogIndex(index) };
    let blank = |index| ApplyItem { at: at(index), ..ApplyItem::default() };
    state.store().apply(&(from..=upto).map(blank).collect::<Vec<_>>()).expect("blank entries");
}

fn index(state: &GroupState) -> Option<u64> {
    state.store().applied().map(|at| at.index.0)
}

/// A snapshot of the entries up to `upto`, as if it had just been received into `dir`.
fn received(dir: &Path, upto: u64) -> (SnapshotMeta, SnapshotDir) {
    let leader = TempDir::new().unwrap();
    let state = open(leader.path());
    apply(&state, upto);
    let built = state.build_snapshot(false).expect("a snapshot");
    let here = dir.join("incoming").join(format!("complete-{upto}"));
    std::fs::create_dir_all(&here).unwrap();
    for file in &built.dir.files {
        std::fs::copy(built.dir.path().join(&file.name), here.join(&file.name)).unwrap();
    }
    (built.meta, SnapshotDir::open(&here).unwrap())
}

#[test]
fn a_state_that_has_lost_any_file_says_so_and_keeps_its_snapshot() {
    let delete = |path: &Path| std::fs::remove_file(path).unwrap();
    let replace = |path: &Path| {
        std::fs::write(path.with_file_name("other"), "other").unwrap();
        std::fs::rename(path.with_file_name("other"), path).unwrap();
    };
    for kind in [".sst", ".blob", "MANIFEST", "OPTIONS", "CURRENT"] {
        for lose in [delete, replace] {
            let dir = TempDir::new().unwrap();
            let state = open(dir.path());
            state.damage.has_repairer.store(true, Ordering::Release);
            // The padding makes it a blob.
            let members = serde_json::to_string(&StoredMembership::default()).unwrap();
            let membership = Some(format!("{members:4096}").into());
            state.store().apply(&[ApplyItem { membership, ..ApplyItem::default() }]).unwrap();
            apply(&state, 10);
            state.build_snapshot(false).unwrap();
            assert_eq!(state.lost_file().unwrap(), None);

            let files = std::fs::read_dir(state.store().path()).unwrap();
            let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
            let name = names.filter(|name| name.contains(kind)).max().expect(kind);
            let path = state.store().path().join(name);
            lose(&path);
            assert!(state.lost_file().unwrap().is_some(), "{}", path.display());
            apply(&state, 20);
            let postponed = state.build_snapshot(false).map(drop).unwrap_err();
            assert_eq!(postponed.kind(), io::ErrorKind::WouldBlock, "{kind}: {postponed}");
            assert_eq!(state.snapshot_index(), 10);
        }
    }
}

/// openraft builds snapshots in a separate task, and may install the leader's at the same time.
#[test]
fn a_snapshot_can_be_built_during_an_install() {
    for _ in 0..10 {
        let dir = TempDir::new().unwrap();
        let state = open(dir.path());
        apply(&state, 10);
        let (meta, snapshot) = received(dir.path(), 30);
        thread::scope(|scope| {
            let building = scope.spawn(|| state.build_snapshot(false).map(drop));
            let installing = scope.spawn(|| state.install(&meta, &snapshot));
            installing.join().unwrap().expect("the leader's snapshot is installed");
            building.join().unwrap().expect("its own snapshot is built");
        });
        assert_eq!((index(&state), state.snapshot_index()), (Some(30), 30), "the newer one stays");
        drop(state);
        let state = open(dir.path());
        assert_eq!((index(&state), state.snapshot_index()), (Some(30), 30), "after a restart");
    }
}

#[test]
fn a_snapshot_that_is_installed_again_stays() {
    let dir = TempDir::new().unwrap();
    let state = open(dir.path());
    apply(&state, 10);
    let Snapshot { meta, dir: snapshot } = state.build_snapshot(false).unwrap();
    state.install(&meta, &snapshot).expect("as openraft does at a start");
    drop((state, snapshot));
    let state = open(dir.path());
    assert_eq!((index(&state), state.snapshot_index()), (Some(10), 10));
}

/// RocksDB opens a file when it is first read, which may be long after the install.
#[test]
fn a_read_keeps_the_files_of_the_state_that_it_shows() {
    let dir = TempDir::new().unwrap();
    let state = open(dir.path());
    apply(&state, 10);
    let read = state.store().view().expect("a view");
    let (meta, snapshot) = received(dir.path(), 30);
    state.install(&meta, &snapshot).expect("the leader's snapshot is installed");
    let replaced = dir.path().join("state-1");
    // Directories are removed in order: when this one is gone, an earlier one would be gone too.
    let later = dir.path().join("later");
    std::fs::create_dir(&later).unwrap();
    DirLease::new(later.clone()).retire();
    wait_until_gone(&later);
    assert!(replaced.join("CURRENT").exists(), "it is still read");
    assert_eq!(read.applied().map(|at| at.index.0), Some(10));
    drop(read);
    wait_until_gone(&replaced);
}

fn wait_until_gone(path: &Path) {
    let end = Instant::now() + std::time::Duration::from_secs(30);
    while path.exists() {
        assert!(Instant::now() < end, "{} is removed", path.display());
        thread::sleep(std::time::Duration::from_millis(5));
    }
}

#[test]
fn tails_are_notified_of_an_installed_snapshot() {
    let dir = TempDir::new().unwrap();
    let state = open(dir.path());
    let mut following = state.recent().follow(Incarnation(1 << 16));
    let before = (following.head().changes, state.breaks());
    let (meta, snapshot) = received(dir.path(), 30);
    state.install(&meta, &snapshot).expect("the leader's snapshot is installed");
    assert_eq!(
        following.head().changes,
        before.0 + 1,
        "the cached batches are not those before the next one"
    );
    assert!(state.breaks() > before.1, "earlier proofs of freshness are not valid");
}

/// Consensus must not be held up. A trim may have to pass many rows.
#[test]
fn entries_that_may_take_long_are_applied_on_another_thread() {
    let log = || LogName::new("l").unwrap();
    let batch = Batch::validate(encode([RecordRef::default()]), None).unwrap();
    let append = Command::Append(vec![AppendPart {
        log: log(),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch,
        keys: None,
        counting: None,
        sole_partition: false,
    }]);
    let trim = Command::TrimLog(TrimLog { name: log(), before: Offset(1), incarnation: None });
    let item = |commands: &[&Command]| {
        let mut entry = EntryBuilder::new();
        commands.iter().for_each(|command| entry.push(command));
        ApplyItem { payload: Some(entry.finish(TimestampMs(1))), ..ApplyItem::default() }
    };
    let (appends, trims) = (item(&[&append, &append]), item(&[&append, &trim]));
    assert!(is_quick(&[ApplyItem::default(), appends.clone()]));
    assert!(!is_quick(&[appends.clone(), trims]));
    let retain = Command::Retain(Retain { name: log(), incarnation: Incarnation(1) });
    assert!(is_quick(&[appends, item(&[&retain, &append])]));
    assert!(!is_quick(&[item(&[&retain; 20]), item(&[&retain; 20])]));
    let damaged = ApplyItem { payload: Some("?".into()), ..ApplyItem::default() };
    assert!(!is_quick(&[damaged]));
}

/// Applies an entry as consensus does.
async fn commit(state: &Arc<GroupState>, index: u64, payload: Vec<u8>) -> io::Result<()> {
    let payload = EntryPayload::Normal(EntryData(payload.into()));
    let entry = Entry { log_id: log_id(1, index), payload };
    StateMachine::new(state.clone()).apply(futures::stream::iter([Ok((entry, None))])).await
}

#[tokio::test]
#[should_panic(expected = "entries are applied in the order of the log")]
async fn applying_entries_with_a_gap_is_a_bug() {
    let dir = TempDir::new().unwrap();
    let entry =
        |index| Ok((Entry { log_id: log_id(1, index), payload: EntryPayload::Blank }, None));
    let entries = futures::stream::iter([1, 3].map(entry));
    let _ = StateMachine::new(open(dir.path())).apply(entries).await;
}

fn packed(command: &Command) -> Vec<u8> {
    let mut entry = EntryBuilder::new();
    entry.push(command);
    entry.finish(TimestampMs(1)).to_vec()
}

/// After this an older build must not open the state at the previous level, and apply a log that it
/// doesn't know.
#[tokio::test]
async fn a_new_level_is_on_the_disk_before_anything_uses_it() {
    let dir = TempDir::new().unwrap();
    let state = open(dir.path());
    assert_eq!(state.level(), FormatLevel::FIRST);
    let raise = Command::RaiseLevel(RaiseLevel {
        level: FormatLevel::HIGHEST,
        version: "0.2.0".to_owned(),
    });
    commit(&state, 1, packed(&raise)).await.unwrap();
    assert_eq!((state.level(), state.newer()), (FormatLevel::HIGHEST, None));
    assert_eq!(state.store().durable_applied(), state.store().applied());
    drop(state);
    assert_eq!(open(dir.path()).level(), FormatLevel::HIGHEST);
}

#[tokio::test]
async fn what_takes_a_later_build_is_not_recorded_as_applied() {
    let dir = TempDir::new().unwrap();
    let state = open(dir.path());
    commit(&state, 1, packed(&Command::MarkDigest(MarkDigest))).await.unwrap();
    let later =
        Command::RaiseLevel(RaiseLevel { level: FormatLevel(99), version: "9.8.7".to_owned() });
    let mut unknown = packed(&Command::MarkDigest(MarkDigest));
    *unknown.last_mut().unwrap() = 200;
    for payload in [packed(&later), vec![200], unknown] {
        commit(&state, 2, payload).await.expect_err("this build can't know what it means");
        assert_eq!(index(&state), Some(1));
    }
    let why = state.newer().expect("the node has to stop");
    assert!(why.contains("written by a newer version; install at least 9.8.7"), "{why}");
}
