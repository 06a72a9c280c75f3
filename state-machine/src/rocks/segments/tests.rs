//! A store next to an imitation of the Raft log, compared with the state in memory.

pub(super) mod copying;
mod cuts;
mod packed;
mod trims;

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use proptest::prelude::*;
use tempfile::TempDir;

use crate::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    command::{AppendPart, Command, CreateLog, DeleteLog, RaiseLevel, Split, SplitStep, TrimLog},
    entry::EntryBuilder,
    level::FormatLevel,
    memory::Memory,
    read::{Reader, StoredBatch},
    rocks::{Store, StoreError, StoreOptions},
    store::{Compression, Load, LogSegment, Logged, segment_files::path_in, segment_named},
    types::{Batch, Digest, GroupId, LogIndex, LogName, LogPoint, Offset, Term, TimestampMs},
    view::{View, ViewError},
};

const SEGMENT: u64 = 1 << 20;

/// Ten of these fill a segment.
const LARGE: usize = 100 << 10;

struct Segment {
    name: u64,
    path: PathBuf,
    sealed: AtomicBool,
}

impl LogSegment for Segment {
    fn name(&self) -> u64 {
        self.name
    }

    fn path(&self) -> &Path {
        &self.path
    }

    fn is_sealed(&self) -> bool {
        self.sealed.load(Relaxed)
    }
}

/// The log of a node. It purges a segment as soon as the next one begins.
struct Node {
    dir: TempDir,
    options: StoreOptions,
    current: Arc<Segment>,
    at: u64,
}

fn begin(dir: &Path, name: u64) -> Arc<Segment> {
    let path = dir.join(format!("log-{name}"));
    fs::write(&path, vec![0xee; SEGMENT as usize]).unwrap();
    Arc::new(Segment { name, path, sealed: AtomicBool::new(false) })
}

impl Node {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { current: begin(dir.path(), 1), dir, options: StoreOptions::default(), at: 0 }
    }

    fn roll(&mut self) {
        self.current.sealed.store(true, Relaxed);
        fs::remove_file(&self.current.path).unwrap();
        (self.current, self.at) = (begin(self.dir.path(), self.current.name + 1), 0);
    }

    fn group(&mut self, name: &str) -> Group {
        let dir = self.dir.path().join(name);
        let store = Store::open(&dir, &self.options).unwrap().into();
        let mut group = Group { dir, store, model: Memory::new(), index: 0 };
        self.run(&mut group, &[create("a"), create("b")]);
        group
    }

    fn run(&mut self, group: &mut Group, commands: &[Command]) {
        let mut entry = EntryBuilder::new();
        commands.iter().for_each(|command| entry.push(command));
        let payload = entry.finish(TimestampMs(1));
        if self.at + payload.len() as u64 > SEGMENT {
            self.roll();
        }
        let file = File::options().write(true).open(&self.current.path).unwrap();
        file.write_all_at(&payload, self.at).unwrap();
        let segment: Arc<dyn LogSegment> = self.current.clone();
        let logged = Logged { payload: payload.clone(), segment, at: self.at as u32 };
        self.at += payload.len() as u64;
        group.index += 1;
        let at = LogPoint { term: Term(1), index: LogIndex(group.index) };
        let items = [ApplyItem { at, payload: Some(payload), membership: None }];
        group.store.link(&logged.segment).unwrap();
        let outcomes = group.store.apply_and(&items, &[logged], |_, _| {}).unwrap();
        assert_eq!(outcomes, group.model.apply(&items).unwrap());
    }

    /// Appends one large batch to each of `logs` in turn.
    fn fill(&mut self, group: &mut Group, logs: &str) {
        for log in logs.chars() {
            self.run(group, &[append(&log.to_string(), group.index, LARGE)]);
        }
    }
}

struct Group {
    dir: PathBuf,
    store: Arc<Store>,
    model: Memory,
    index: u64,
}

impl Group {
    fn assert_whole(&self) {
        let stored = content(&self.store.view().unwrap()).unwrap();
        assert!(
            stored == content(&self.model.reader().unwrap()).unwrap(),
            "it differs from the model"
        );
    }

    fn segments(&self) -> Vec<u64> {
        segments_in(&self.dir)
    }

    fn reclaim(&self) {
        self.store.sweep(Load::Busy, u64::MAX).unwrap();
    }

    fn reclaim_all(&self) {
        while self.store.sweep(Load::Idle, u64::MAX).unwrap() {}
        self.store.reclaim_all(u64::MAX, false).unwrap();
    }
}

fn segments_in(dir: &Path) -> Vec<u64> {
    let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name());
    let mut names: Vec<u64> = files.filter_map(|file| segment_named(file.to_str()?)).collect();
    names.sort_unstable();
    names
}

fn content(state: &Reader<impl View>) -> Result<(Digest, Vec<Vec<StoredBatch>>), ViewError> {
    let logs = state.list("", None, 10)?.into_iter();
    let logs =
        logs.map(|l| state.batches(l.incarnation, l.start_offset, l.next_offset, usize::MAX));
    Ok((state.digest(), logs.collect::<Result<_, _>>()?))
}

fn name(log: &str) -> LogName {
    LogName::new(log).unwrap()
}

fn create(log: &str) -> Command {
    CreateLog {
        name: name(log),
        if_absent: true,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: crate::command::Inherited::NOTHING,
    }
    .into()
}

fn raise(level: FormatLevel) -> Command {
    RaiseLevel { level, version: level.version().unwrap().to_owned() }.into()
}

fn delete(log: &str) -> Command {
    DeleteLog { name: name(log), incarnation: None }.into()
}

fn trim(log: &str, before: u64) -> Command {
    TrimLog { name: name(log), before: Offset(before), incarnation: None }.into()
}

/// One record, whose content depends on `seed`.
fn append(log: &str, seed: u64, bytes: usize) -> Command {
    let value: Vec<u8> = seed.to_le_bytes().into_iter().cycle().take(bytes).collect();
    let batch = encode([RecordRef { value: &value, ..RecordRef::default() }]);
    Command::Append(vec![AppendPart {
        log: name(log),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch: Batch::validate(batch, None).unwrap(),
        keys: None,
        counting: None,
        sole_partition: false,
    }])
}

#[test]
fn a_log_that_a_split_has_released_keeps_no_segment() {
    let mut node = Node::new();
    let mut group = node.group("state");
    node.fill(&mut group, "ab");
    node.roll();
    node.run(&mut group, &[raise(FormatLevel::V0_8)]);
    for step in [
        SplitStep::Announce { force: true, heir: 1 },
        SplitStep::Divide(LogIndex(group.index + 1)),
        SplitStep::Release { logs: vec![name("a"), name("b")], is_last: true },
    ] {
        node.run(&mut group, &[Split { group: GroupId(0), modulus: 1, step }.into()]);
    }
    group.reclaim_all();
    assert!(!group.segments().contains(&1));
}

#[test]
fn large_batches_are_not_written_again() {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, &"ab".repeat(10));
    node.roll();
    group.reclaim_all();
    group.store.flush().unwrap();
    assert_eq!(group.segments(), [1, 2]);
    let own = group.store.approximate_disk_bytes() - group.store.segments.lock().live_bytes();
    assert!(own < LARGE as u64 / 2, "RocksDB holds {own} bytes");
    group.assert_whole();
}

#[test]
fn compression_takes_precedence() {
    let mut node = Node::new();
    node.options = StoreOptions::new(1 << 20, 1 << 20, Compression::Lz4);
    let mut group = node.group("g");
    node.fill(&mut group, "ab");
    assert!(group.segments().is_empty());
    group.assert_whole();
}

#[test]
fn a_trimmed_segment_stays_for_open_views_and_checkpoints() {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, &"a".repeat(21));
    let (view, checkpoint) = (group.store.view().unwrap(), node.dir.path().join("checkpoint"));
    let before = content(&view).unwrap();
    group.store.checkpoint(&checkpoint).unwrap();
    node.run(&mut group, &[trim("a", 10)]);
    group.reclaim_all();
    assert!(content(&view).unwrap() == before);
    drop(view);
    group.reclaim_all();
    assert_eq!(group.segments(), [2, 3]);
    assert_eq!(group.store.durable_applied(), group.store.applied(), "no crash undoes the trim");
    let copy = Store::open(&checkpoint, &StoreOptions::default()).unwrap();
    assert!(content(&copy.view().unwrap()).unwrap() == before);
}

#[test]
fn the_live_remainder_of_a_segment_is_copied() {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, "ababababab");
    node.fill(&mut group, "aaaaaaaabb");
    node.roll();
    node.run(&mut group, &[delete("b")]);
    group.reclaim();
    assert_eq!(group.segments(), [1, 2, 3], "retention gets one round to delete the rest");
    group.reclaim();
    assert_eq!(group.segments(), [2, 3], "under load, four fifths are worth keeping");
    group.assert_whole();
    group.reclaim_all();
    assert_eq!(group.segments(), [3]);
    group.assert_whole();
}

#[test]
fn groups_keep_a_segment_that_they_fill_together() {
    let mut node = Node::new();
    let (mut one, mut two) = (node.group("1"), node.group("2"));
    for _ in 0..5 {
        node.fill(&mut one, "a");
        node.fill(&mut two, "a");
    }
    node.roll();
    one.reclaim_all();
    assert_eq!(one.segments(), [1]);
    let extents = one.store.extents(1).unwrap();
    let needed: u64 = extents.iter().map(|extent| extent.end - extent.start).sum();
    assert_eq!((extents.len(), needed / LARGE as u64), (5, 5), "a snapshot sends only its half");

    node.run(&mut two, &[delete("a")]);
    two.reclaim_all();
    one.reclaim_all();
    assert_eq!((one.segments(), two.segments()), (vec![], vec![2]));
    one.assert_whole();
}

#[test]
fn a_sweep_loses_nothing_that_apply_adds_meanwhile() {
    let mut node = Node::new();
    let mut group = node.group("g");
    let (store, done) = (group.store.clone(), AtomicBool::new(false));
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !done.load(Relaxed) {
                store.sweep(Load::Idle, u64::MAX).unwrap();
            }
        });
        for seed in 0..600 {
            // As if apply were far behind the log.
            node.current.sealed.store(true, Relaxed);
            node.run(&mut group, &[append("a", seed, 17 << 10)]);
        }
        done.store(true, Relaxed);
    });
    group.reclaim_all();
    group.assert_whole();
}

#[test]
fn a_copy_of_a_segment_is_not_taken_for_the_segment() {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, "ab");
    group.store.flush().unwrap();
    drop(group.store);
    // As after a snapshot that went to another node and came back.
    let path = path_in(&group.dir, 1);
    fs::remove_file(&path).unwrap();
    fs::copy(&node.current.path, &path).unwrap();
    group.store = Store::open(&group.dir, &node.options).unwrap().into();
    node.fill(&mut group, "ab");
    group.assert_whole();
}

#[test]
fn damage_is_reported_and_never_served_or_copied() {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, "ab");
    node.roll();
    let path = path_in(&group.dir, 1);
    let file = File::options().write(true).open(&path).unwrap();
    let is_damaged = |group: &Group| {
        matches!(content(&group.store.view().unwrap()), Err(ViewError::Corrupt { .. }))
    };
    file.write_all_at(b"?", LARGE as u64 / 2).unwrap();
    assert!(is_damaged(&group));
    let reclaimed = group.store.sweep(Load::Idle, u64::MAX);
    assert!(matches!(reclaimed, Err(StoreError::Damaged { .. })), "{reclaimed:?}");
    file.set_len(10).unwrap();
    assert!(is_damaged(&group));
    fs::remove_file(&path).unwrap();
    assert!(is_damaged(&group));
    group.store.flush().unwrap();
    drop(group.store);
    assert!(matches!(Store::open(&group.dir, &node.options), Err(StoreError::Damaged { .. })));
}

#[derive(Clone, Debug)]
enum Step {
    Append(Vec<(&'static str, usize)>),
    /// Keeps this many records.
    Trim(&'static str, u64),
    Recreate(&'static str),
    /// To the level at which trimmed batches stay.
    Raise,
    Roll,
    Reclaim,
    DeleteTrimmed,
    ReclaimAll,
    /// Takes a view, and releases the previous one.
    View,
    /// Opens a copy of the files as they are, without the memtable.
    Crash,
}

fn a_step() -> impl Strategy<Value = Step> {
    let log = || prop::sample::select(&["a", "b"][..]);
    let bytes = prop_oneof![1..100_usize, 16_300..16_400_usize, LARGE..3 * LARGE];
    prop_oneof![
        10 => prop::collection::vec((log(), bytes), 1..4).prop_map(Step::Append),
        3 => (log(), 0..4_u64).prop_map(|(log, kept)| Step::Trim(log, kept)),
        1 => log().prop_map(Step::Recreate),
        2 => Just(Step::Raise),
        1 => Just(Step::Roll),
        2 => Just(Step::DeleteTrimmed),
        3 => Just(Step::Reclaim),
        2 => Just(Step::ReclaimAll),
        1 => Just(Step::View),
        2 => Just(Step::Crash),
    ]
}

/// Whether the files in `dir`, as they are, hold a whole state from `history`. `None`: RocksDB changed them meanwhile.
fn survives_a_crash(dir: &Path, history: &[Memory]) -> Option<bool> {
    // With their lengths, because a compaction may finish a table and record it while the files are copied.
    let files = || -> Option<Vec<_>> {
        let files = fs::read_dir(dir).unwrap().map(Result::unwrap);
        files.map(|file| Some((file.file_name(), file.metadata().ok()?.len()))).collect()
    };
    let (copy, before) = (tempfile::tempdir().unwrap(), files()?);
    before
        .iter()
        .try_for_each(|(f, _)| fs::copy(dir.join(f), copy.path().join(f)).ok().map(drop))?;
    (files()? == before).then(|| {
        let store = Store::open(copy.path(), &StoreOptions::default()).unwrap();
        let model = &history[store.applied().map_or(0, |at| at.index.0 as usize)];
        content(&store.view().unwrap()).unwrap() == content(&model.reader().unwrap()).unwrap()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn views_and_crashes_see_every_batch_and_space_comes_back(steps in prop::collection::vec(a_step(), 0..50)) {
        let mut node = Node::new();
        let mut group = node.group("g");
        let (mut history, mut held) = (vec![Memory::new(), group.model.clone()], None);
        for step in steps {
            let mut commands = Vec::new();
            match step {
                Step::Append(parts) => {
                    let seeds = group.index * 4..;
                    commands.extend(seeds.zip(parts).map(|(seed, (log, bytes))| append(log, seed, bytes)));
                }
                Step::Trim(log, kept) => {
                    let end = group.model.reader().unwrap().log(&name(log)).unwrap().unwrap().next_offset;
                    commands.push(trim(log, end.0.saturating_sub(kept)));
                }
                Step::Recreate(log) => commands.extend([delete(log), create(log)]),
                Step::Raise => commands.push(raise(FormatLevel::V0_10)),
                Step::DeleteTrimmed => {
                    group.store.expedite_reclaim();
                    group.store.reclaim().unwrap();
                }
                Step::Roll => node.roll(),
                Step::Reclaim => group.reclaim(),
                Step::ReclaimAll => group.reclaim_all(),
                Step::View => held = Some((group.store.view().unwrap(), group.model.clone())),
                Step::Crash => prop_assert_ne!(survives_a_crash(&group.dir, &history), Some(false)),
            }
            if !commands.is_empty() {
                node.run(&mut group, &commands);
                history.push(group.model.clone());
            }
            group.assert_whole();
            if let Some((view, model)) = &held {
                prop_assert!(content(view).unwrap() == content(&model.reader().unwrap()).unwrap());
            }
        }
        drop(held);
        node.run(&mut group, &[delete("a"), delete("b")]);
        node.roll();
        group.store.flush().unwrap();
        group.reclaim_all();
        prop_assert_eq!(group.segments(), [0; 0]);
    }
}
