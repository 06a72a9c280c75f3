//! Random cuts, packed with small limits and applied to a model of the target.

use quorate_client::{
    MAX_BATCH_BYTES, MAX_RECORD_BYTES,
    copy::{CopyRequest, LogState, MAX_REQUEST_BYTES, MirrorLogs},
};
use quorate_proto::{copy::v1::ProducerState, v1::StoredBatch};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::*;

const SMALL: Sizes = Sizes { held: 15_000, request: 2_500, atomic: 20_000 };

/// Each batch has one record.
#[derive(Clone, Debug, Default, PartialEq)]
struct Log {
    incarnation: u64,
    next: u64,
    cursors: BTreeMap<String, u64>,
    partial: bool,
}

type Logs = BTreeMap<String, Log>;

fn state(name: &str, log: &Log) -> LogChange {
    let (name, Log { incarnation, next: next_offset, partial, .. }) =
        (name.to_owned(), log.clone());
    let info =
        LogInfo { name: name.clone(), incarnation, next_offset, partial, ..Default::default() };
    let state = Some(LogState { info: Some(info), fingerprint: 1, ..Default::default() });
    LogChange { name, incarnation, state, ..Default::default() }
}

fn batch(name: &str, first_offset: u64, size: usize) -> LogChange {
    let batch =
        StoredBatch { first_offset, count: 1, batch: vec![0; size].into(), ..Default::default() };
    LogChange { name: name.to_owned(), batches: vec![batch], ..Default::default() }
}

/// The first cut of an export, as a node makes it.
fn cut(source: &Logs, known: Vec<KnownLog>, cursor_bytes: usize) -> Vec<LogChange> {
    let known: BTreeMap<_, _> = known.into_iter().map(|log| (log.name.clone(), log)).collect();
    let mut changes = Vec::new();
    for name in source.keys().chain(known.keys()).collect::<BTreeSet<_>>() {
        let (log, old) = (source.get(name), known.get(name));
        let same = old.filter(|old| log.is_some_and(|log| log.incarnation == old.incarnation));
        if old.is_some() && same.is_none() {
            changes.push(LogChange { name: name.clone(), deleted: true, ..Default::default() });
        }
        let Some(log) = log else { continue };
        let cursor = |(name, offset): (&String, &u64)| {
            let (name, state) = (name.clone(), vec![0; cursor_bytes].into());
            CursorState { name, offset: *offset, state, ..Default::default() }
        };
        let cursors = log.cursors.iter().map(cursor).collect();
        changes.push(LogChange { reset_cursors: true, cursors, ..state(name, log) });
        changes.extend(
            (same.map_or(0, |old| old.next_offset)..log.next).map(|at| batch(name, at, 300)),
        );
    }
    changes
}

fn apply(target: &mut Logs, groups: u32, (group, updates): Request) {
    let names: BTreeSet<_> = updates.iter().map(|update| &update.name).collect();
    assert!(!names.is_empty() && names.len() == updates.len(), "one update for each log");
    assert!(bytes(&updates) <= SMALL.atomic);
    for update in updates {
        assert_eq!(Layout::new(groups, 0).group_of(&update.name), group);
        let Some(incarnation) = info(&update).map(|info| info.incarnation) else {
            target.remove(&update.name);
            continue;
        };
        let log = target.entry(update.name).or_default();
        if log.incarnation != incarnation {
            *log = Log { incarnation, ..Log::default() };
        }
        for batch in update.batches {
            assert_eq!(batch.first_offset, log.next, "no gap and no repetition");
            log.next += 1;
        }
        if update.reset_cursors {
            log.cursors.clear();
        }
        log.cursors.extend(update.cursors.into_iter().map(|cursor| (cursor.name, cursor.offset)));
        log.partial = update.partial;
    }
}

/// The two logs of a key are written together, and their cursors are at the end.
fn check(target: &Logs, seed: u64) {
    for key in 0..6 {
        let logs: Vec<_> =
            ["a", "z"].iter().filter_map(|end| target.get(&format!("{end}{{{key}}}"))).collect();
        // Creations and deletions are not atomic at the source either.
        if let [a, z] = logs[..]
            && !a.partial
            && !z.partial
            && a.incarnation == z.incarnation
        {
            assert_eq!(a.next, z.next, "seed {seed}: torn and unmarked");
            assert!(a.cursors.values().all(|offset| *offset == a.next), "seed {seed}: {a:?}");
        }
        for (log, other) in logs.iter().zip(logs.iter().rev()) {
            let lags = log.cursors.values().all(|offset| *offset <= other.next);
            assert!(
                lags || log.incarnation != other.incarnation,
                "seed {seed}: a cursor leads: {logs:?}"
            );
        }
    }
}

#[test]
fn changes_stay_atomic_or_are_marked_and_interrupted_cuts_converge() {
    let (mut marked, mut unmarked) = (0, 0);
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let (groups, cursor_bytes) = (random.random_range(1..4), random.random_range(0..1500));
        let mut packer = Packer { sizes: SMALL, ..Packer::new(Layout::new(groups, 0), []) };
        let (mut source, mut target) = (Logs::new(), Logs::new());
        for round in 1..8 {
            for key in 0..6 {
                let names = ["a", "z"].map(|end| format!("{end}{{{key}}}"));
                let old = source.get(&names[0]).filter(|_| random.random_ratio(9, 10)).cloned();
                let mut log = old.unwrap_or(Log { incarnation: round, ..Log::default() });
                log.next += if random.random_ratio(1, 12) { 20 } else { random.random_range(0..2) };
                log.cursors =
                    (0..random.random_range(0..4)).map(|n| (format!("c{n}"), log.next)).collect();
                source.extend(names.clone().map(|name| (name, log.clone())));
                if random.random_ratio(1, 10) {
                    source.retain(|name, _| !names.contains(name));
                }
            }
            let (changes, mut requests) =
                (cut(&source, packer.restart(), cursor_bytes), Vec::new());
            let interrupted = random.random_ratio(1, 4);
            for some in changes[..changes.len() / (1 + usize::from(interrupted))].chunks(3) {
                requests.extend(packer.add(some.to_vec()));
            }
            if !interrupted {
                requests.extend(packer.finish().concat());
            }
            let partial = requests.iter().flat_map(|(_, logs)| logs).any(|log| log.partial);
            *(if partial { &mut marked } else { &mut unmarked }) += 1;
            for request in requests {
                apply(&mut target, groups, request);
                check(&target, seed);
            }
            assert!(interrupted || target == source, "seed {seed}: {target:?} is not {source:?}");
        }
    }
    assert!(marked > 20 && unmarked > 20, "{marked} cuts were marked, and {unmarked} were not");
}

#[test]
fn producers_are_streamed_after_the_batches_and_are_known_once_their_cut_is_complete() {
    let producer = ProducerState { id: vec![7; 16].into(), ..Default::default() };
    let producers =
        LogChange { name: "l".to_owned(), producers: vec![producer; 500], ..Default::default() };
    let sent = |requests: Vec<Request>| -> usize {
        requests.iter().flat_map(|(_, logs)| logs).map(|log| log.producers.len()).sum()
    };
    let begin = || vec![state("l", &Log { next: 1, ..Log::default() })];
    let mut packer = Packer { sizes: SMALL, ..Packer::new(Layout::new(1, 0), []) };
    packer.add(begin());
    assert_eq!(sent(packer.add(vec![producers.clone()])), 0, "a batch is still to come");
    assert_eq!(sent(packer.add(vec![batch("l", 0, 300), producers.clone()])), 1000);
    assert_eq!(sent(packer.add(vec![producers])), 500);
    assert_eq!(packer.restart()[0].producers_until, 0, "further ones may be missing");

    packer.add(begin());
    packer.finish();
    assert_eq!(packer.restart()[0].producers_until, 1);
}

#[test]
fn an_empty_cut_sends_nothing() {
    let mut packer = Packer::new(Layout::new(3, 0), []);
    assert!(packer.add(Vec::new()).is_empty() && packer.finish().concat().is_empty());
}

#[test]
fn a_partial_source_log_stays_marked_and_a_rename_is_passed_on() {
    let mut packer = Packer::new(Layout::new(1, 0), []);
    let log = Log { incarnation: 9, partial: true, ..Log::default() };
    assert!(packer.add(vec![LogChange { continues: Some(4), ..state("l", &log) }]).is_empty());
    let requests = packer.finish().concat();
    assert_eq!((requests[0].1[0].partial, requests[0].1[0].continues), (true, Some(4)));
}

#[test]
fn the_largest_batches_and_the_largest_keys_fit_into_requests() {
    let mut packer = Packer::new(Layout::new(1, 0), []);
    let mut changes = vec![state("big", &Log::default())];
    let sizes = [MAX_BATCH_BYTES, MAX_RECORD_BYTES + (64 << 10), MAX_BATCH_BYTES];
    changes.extend((0..).zip(sizes).map(|(at, bytes)| batch("big", at, bytes)));
    changes.extend((0..5000).map(|n| state(&format!("{{one}}{n}"), &Log::default())));
    let mut requests = packer.add(changes);
    assert_eq!(requests.len(), 3, "a large cut streams");
    requests.extend(packer.finish().concat());
    for (_, logs) in requests {
        assert!(logs.len() <= 4096);
        let request = CopyRequest {
            logs: Vec::new(),
            mirror: Some(MirrorLogs { logs, ..Default::default() }),
        };
        assert!(request.encoded_len() + 1024 <= MAX_REQUEST_BYTES);
    }
}

#[test]
fn logs_without_a_common_tag_travel_together_and_cursors_come_last() {
    let pack = |groups, batches| {
        let cursors = vec![CursorState::default()];
        let mut changes = vec![LogChange { cursors, ..state("orders", &Log::default()) }];
        changes.push(state("wal", &Log::default()));
        changes.extend((0..batches).map(|at| batch("wal", at, 900 << 10)));
        let mut packer = Packer::new(Layout::new(groups, 0), []);
        assert!(packer.add(changes).is_empty());
        packer.finish().map(|requests| {
            let logs = |(_, logs): Request| logs.iter().map(|log| log.partial).collect::<Vec<_>>();
            requests.into_iter().map(logs).collect::<Vec<_>>()
        })
    };
    assert_eq!(pack(1, 4), [vec![], vec![vec![false, false]]]);
    assert_eq!(pack(1, 5), [vec![vec![true]; 5], vec![vec![false, false]]]);
    assert_eq!(pack(2, 4), [vec![vec![false]], vec![vec![false]]]);
}

#[test]
fn a_packed_batch_counts_with_its_plain_size() {
    let packed = quorate_proto::v1::Packed { plain_bytes: 1 << 20, ..Default::default() };
    let batches = vec![StoredBatch { packed: Some(packed), ..Default::default() }; 5];
    assert_eq!(runs(batches.clone(), batch_bytes, SIZES.request).len(), 5);
    assert!(bytes(&[LogUpdate { batches, ..Default::default() }]) > SIZES.atomic);
}
