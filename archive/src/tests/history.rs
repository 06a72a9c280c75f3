//! What was written can be read: at every round, at any time, and from any offset.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use quorate_proto::{
    admin::v1::{Principal, Token},
    v1::StoredBatch,
};
use rand::{Rng, RngCore, SeedableRng, rngs::StdRng};

use super::{cluster::Cluster, faulty_store::Fault, *};
use crate::{Answer, Error, LogBatches, Lookup, Outcome, StoreOptions, codec::end_of};

/// The batches that cuts have sent, by name and incarnation.
type Sent = BTreeMap<(String, u64), Vec<StoredBatch>>;

async fn check_random_history(store: Store, seed: u64) {
    let archive = create(store.clone()).await.unwrap();
    let (mut writer, lookup) = (new_chain(&archive, 0).await, Lookup::new(store, 1 << 16));
    let (mut rng, mut cluster) = (StdRng::seed_from_u64(seed), Cluster::default());
    let (mut sent, mut history) = (Sent::new(), Vec::new());
    while history.len() < 22 {
        (0..rng.random_range(0..12)).for_each(|_| cluster.change_at_random(&mut rng));
        // Deleting a log takes time too.
        cluster.now += 10;
        if rng.random_ratio(1, 5) {
            writer = Writer::open(&archive, 1).await.unwrap();
        }
        if cluster.round(&mut writer).await.unwrap() == Outcome::Idle {
            continue;
        }
        let mut expected = Vec::new();
        for (name, log) in &cluster.logs {
            let sent = sent.entry((name.clone(), log.info.incarnation)).or_default();
            sent.extend_from_slice(log.batches_from(sent.last().map_or(0, end_of)));
            expected.extend(sent.iter().map(|batch| (name.clone(), batch.clone())));
        }
        history.push((cluster.clone(), writer.point().clone(), expected));
        if history.len() % 7 == 0 {
            check_lookups(&lookup, &cluster, &sent).await;
        }
    }
    let mut previous: Option<Point> = None;
    for (round, (cluster, written, batches)) in (1..).zip(history) {
        let point = archive.point(1, round).await.unwrap();
        assert_eq!(point, written, "seed {seed}");
        let logs: Vec<_> = point.logs().map(|log| (&log.info, &log.cursors)).collect();
        let model: Vec<_> = cluster.logs.values().map(|log| (&log.info, &log.cursors)).collect();
        assert_eq!(logs, model, "seed {seed}");
        assert!(point.logs().all(|log| log.contiguous_from <= log.info.start_offset));
        assert_eq!(read_all(&archive, &point).await.unwrap(), batches, "seed {seed}");
        assert_eq!(archive.point_at(cluster.now).await.unwrap(), previous, "seed {seed}");
        if let Some(previous) = &previous {
            assert_eq!(archive.next_point(previous).await.unwrap().as_ref(), Some(&point));
        }
        previous = Some(point);
    }
    assert_eq!(archive.point_at(u64::MAX).await.unwrap(), previous);
    assert_eq!(archive.next_point(&previous.unwrap()).await.unwrap(), None);
    assert_eq!(archive.point(1, 23).await, Err(Error::NoSuchRound { chain: 1, round: 23 }));
    assert_eq!(verify(&archive, 1).await, []);
}

async fn check_lookups(lookup: &Lookup, cluster: &Cluster, sent: &Sent) {
    for (name, log) in &cluster.logs {
        let (id, end) = (log.info.incarnation, log.info.next_offset);
        let sent = &sent[&(name.clone(), id)];
        let holder = |offset| sent.iter().find(|b| (b.first_offset..end_of(b)).contains(&offset));
        assert_eq!(lookup.read(&log.info, end, 1).await, Ok(Answer::NotYet));
        let other = quorate_proto::v1::LogInfo { incarnation: id + 1, ..log.info.clone() };
        assert_eq!(lookup.read(&other, 0, 1).await, Ok(Answer::OtherIncarnation));
        for offset in 0..end {
            let batch = holder(offset).map_or(Answer::Absent, |b| Answer::Found(vec![b.clone()]));
            let read =
                lookup.read(&log.info, offset, usize::MAX).await.map(|answer| match answer {
                    Answer::Found(LogBatches { batches, .. }) => {
                        assert!(batches.windows(2).all(|b| end_of(&b[0]) == b[1].first_offset));
                        Answer::Found(batches[..1].to_vec())
                    }
                    Answer::Absent => Answer::Absent,
                    other => panic!("{other:?}"),
                });
            assert_eq!(read, Ok(batch), "{name} at {offset}");
            let next = (offset..end).find(|&offset| holder(offset).is_some());
            let found = lookup.first_from(&log.info, offset).await;
            assert_eq!(found, Ok(next.map_or(Answer::Absent, Answer::Found)));
            let from = (0..=offset).rev().take_while(|&offset| holder(offset).is_some()).last();
            let found = lookup.contiguous_from(&log.info, offset + 1).await;
            assert_eq!(found, Ok(from.map_or(Answer::Absent, Answer::Found)));
        }
        for time in log.batches.iter().flat_map(|b| [b.timestamp_ms, b.timestamp_ms + 1]).chain([0])
        {
            let first = sent.iter().find(|batch| batch.timestamp_ms >= time);
            let expected = first.map_or(Answer::NotYet, |batch| Answer::Found(batch.first_offset));
            assert_eq!(
                lookup.offset_at(&log.info, time).await,
                Ok(expected),
                "{name} at {time} ms"
            );
        }
    }
}

#[tokio::test]
async fn every_round_of_a_random_history_equals_the_model() {
    for seed in 0..10 {
        let objects = Arc::new(FaultyStore::default());
        check_random_history(Store::from_object_store(objects, "memory"), seed).await;
    }
}

#[tokio::test]
async fn a_folder_keeps_a_random_history() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("new/back up #1 100%");
    let store = Store::new(path.to_str().unwrap(), &StoreOptions::default()).unwrap();
    check_random_history(store, 100).await;
    assert!(path.join("000001/rounds/000000000022").is_file());
}

#[tokio::test]
async fn large_rounds_keep_the_limits_of_blocks_and_objects() {
    let (objects, archive, mut writer) = in_memory().await;
    let (mut cluster, mut noise) = (Cluster::default(), vec![0; 4 << 20]);
    StdRng::seed_from_u64(1).fill_bytes(&mut noise);
    cluster.append("a", 1, noise.clone());
    for i in 0..40 {
        cluster.append(["a", "b", "c", "d"][i % 4], 1, noise[i..i + 400_000].to_vec());
    }
    cluster.commit(&mut writer).await;
    assert_eq!(objects.names().await.iter().filter(|name| name.contains("/data/")).count(), 2);
    assert!(read_all(&archive, writer.point()).await.unwrap() == cluster.all_batches());

    let incarnation = cluster.logs["b"].info.incarnation;
    let span = Span { log: "b".into(), incarnation, from_offset: 1, to_offset: 4 };
    let found: Vec<_> = archive.batches(writer.point(), vec![span]).try_collect().await.unwrap();
    let offsets = found.iter().map(|block| block.batches.iter().map(|b| b.first_offset).collect());
    assert_eq!(offsets.collect::<Vec<Vec<_>>>(), [[1], [2], [3]]);
}

#[tokio::test]
async fn ten_thousand_slow_logs_cost_three_uploads_a_round() {
    let (objects, _, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    for _ in 0..2 {
        (0..10_000).for_each(|log| cluster.append(&format!("log-{log}"), 1, "a record"));
        objects.uploads.lock().clear();
        assert_eq!(cluster.commit(&mut writer).await.records, 10_000);
        assert_eq!(objects.uploads.lock().len(), 3, "the data, the round and its copy");
    }
}

#[tokio::test]
async fn only_records_lost_after_the_first_round_are_a_gap() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    let mut gaps = Vec::new();
    for (log, offset, on_request) in [("a", 5, false), ("a", 15, false), ("b", 7, true)] {
        cluster.append(log, 5, "x");
        cluster.append(log, 5, "y");
        cluster.trim(log, offset, on_request);
        let found = cluster.commit(&mut writer).await.gaps.into_iter();
        gaps.extend(
            found.map(|g| (g.log, g.from_offset..g.to_offset, g.trimmed_on_request, g.round)),
        );
    }
    assert_eq!(gaps, [("a".into(), 10..15, false, 2), ("b".into(), 0..5, true, 3)]);
    archive.accept_gaps(1, 2).await.unwrap();
    assert_eq!(archive.chains().await.unwrap()[0].accepted_through, 2);
}

#[tokio::test]
async fn principals_are_archived_when_they_change_and_without_tokens() {
    let (_, archive, mut writer) = in_memory().await;
    let cluster = Cluster::default();
    let plain = Principal { name: "billing".into(), ..Principal::default() };
    for usage in [1, 2] {
        let mut draft = writer.begin(0);
        let tokens = vec![Token::default()];
        draft.set_principals(vec![Principal { tokens, stored_bytes_now: usage, ..plain.clone() }]);
        for group in 0..GROUPS {
            draft.add(group, cluster.cut(group, &[]).remove(0)).await.unwrap();
        }
        assert_eq!(draft.commit(0).await.unwrap() == Outcome::Idle, usage == 2);
    }
    assert_eq!(archive.point(1, 1).await.unwrap().principals(), [plain]);
}

#[tokio::test]
async fn lookups_span_chains_until_the_older_is_deleted() {
    let (objects, archive, mut old) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut old, 6).await;
    cluster.trim("a", 8, false);
    let mut new = new_chain(&archive, 1).await;
    assert!(matches!(archive.delete_chain(1).await, Err(Error::BadOption { .. })));
    cluster.commit_rounds(&mut new, 2).await;
    assert_eq!(archive.point_at(u64::MAX).await.unwrap().as_ref(), Some(new.point()));
    let end_of_old = old.point().header().completed_ms;
    assert_eq!(archive.point_at(end_of_old).await.unwrap().as_ref(), Some(old.point()));

    let lookup = Lookup::new(archive.store.clone(), 0);
    let log = cluster.logs["a"].info.clone();
    let first = cluster.logs["a"].batches[..1].to_vec();
    assert_eq!(lookup.contiguous_from(&log, 16).await, Ok(Answer::Found(0)));
    let read = lookup.read(&log, 1, 1).await.unwrap();
    assert!(matches!(read, Answer::Found(found) if found.batches == first));
    *objects.fault.lock() = Some(Fault::Down);
    assert!(lookup.read(&log, 9, 1).await.unwrap_err().is_retryable());
    *objects.fault.lock() = None;

    archive.accept_gaps(1, 1).await.unwrap();
    archive.delete_chain(1).await.unwrap();
    assert!(
        objects
            .names()
            .await
            .iter()
            .all(|n| n.ends_with("archive.json") || n.starts_with("000002/"))
    );
    assert_eq!(lookup.read(&log, 1, 1).await, Ok(Answer::Absent));
    assert_eq!(lookup.offset_at(&log, 0).await, Ok(Answer::Found(8)));
    assert_eq!(archive.point_at(end_of_old).await, Ok(None));
    assert_eq!(cluster.round(&mut old).await, Err(Error::NoSuchRound { chain: 1, round: 6 }));
}

#[tokio::test]
async fn records_lost_between_two_chains_are_a_gap_and_a_restored_start_is_none() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 2).await;
    for name in ["a", "a", "restored", "restored"] {
        cluster.append(name, 2, "x");
    }
    cluster.logs.get_mut("restored").unwrap().info.incarnation = 1 << 52;
    cluster.trim("restored", 2, true);
    cluster.trim("a", 6, false);
    cluster.trim("b", 4, false);
    let mut writer = new_chain(&archive, 1).await;
    let gaps = cluster.commit(&mut writer).await.gaps.into_iter();
    assert!(gaps.map(|gap| (gap.log, gap.from_offset..gap.to_offset)).eq([("a".to_owned(), 4..6)]));
    assert_eq!(verify(&archive, 2).await, []);
}
