//! Objects that are changed, cut short or removed.

use bytes::Bytes;

use super::{cluster::Cluster, *};
use crate::{Answer, Error, Lookup, Outcome, layout};

/// Two periods, and two more rounds.
const ROUNDS: u64 = 10;

/// Leaves the rounds without their copies, as release 0.8.0 wrote them.
async fn remove_copies(archive: &Archive) {
    archive.store.delete_folder("000001/copies").await.unwrap();
}

#[tokio::test]
async fn either_copy_of_a_round_is_enough_and_repairs_the_other() {
    let (_, archive, mut writer) = in_memory().await;
    Cluster::default().commit_rounds(&mut writer, ROUNDS).await;
    for round in 1..=ROUNDS {
        for name in [layout::round(1, round), layout::round_copy(1, round)] {
            archive.store.delete(&name).await.unwrap();
            assert_eq!(archive.point_at(u64::MAX).await.unwrap().as_ref(), Some(writer.point()));
            archive.store.put(&name, "rotten".into()).await.unwrap();
            assert_eq!(archive.point(1, round).await.unwrap().header().round, round);
            let found =
                findings(Verifier::new(&archive, 1, 0).await.unwrap().repair_indexes()).await;
            let found: Vec<_> = found.into_iter().map(|it| (it.object, it.round)).collect();
            assert_eq!(found, [(name, None)]);
            assert_eq!(verify(&archive, 1).await, []);
        }
    }
}

#[tokio::test]
async fn a_pinned_chain_is_not_deleted() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 1).await;
    cluster.commit_rounds(&mut new_chain(&archive, 1).await, 1).await;
    archive.store.put(&layout::mark(1, "restoring-0-1000"), Bytes::new()).await.unwrap();
    for restore in [7, 8] {
        archive.pin(1, restore).await.unwrap();
    }
    for restore in [7, 8] {
        assert_eq!(archive.delete_chain(1).await, Ok(false));
        archive.unpin(restore).await.unwrap();
    }
    assert_eq!(archive.delete_chain(1).await, Ok(true), "an expired pin doesn't count");
    assert!(matches!(archive.pin(1, 9).await, Err(Error::NoSuchRound { .. })));
}

#[tokio::test]
async fn verification_names_each_damaged_object_and_reads_are_never_wrong() {
    let (objects, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, ROUNDS).await;
    writer.heartbeat().await.unwrap();
    remove_copies(&archive).await;
    let store = &archive.store;
    let log = &cluster.logs["a"].info;
    for name in objects.names().await {
        let whole = store.get(&name).await.unwrap().unwrap();
        let mut flipped = whole.to_vec();
        flipped[whole.len() / 2] ^= 4;
        // The manifest is complete without its last line break.
        let end = if name.ends_with(".json") { whole.len() - 1 } else { whole.len() };
        let cut = whole.slice(..end - 1);
        for content in [Some(flipped.into()), Some(cut), Some(Bytes::new()), None] {
            match content {
                Some(content) => store.put(&name, content).await.unwrap(),
                None if name == layout::HEARTBEAT || name == layout::MANIFEST_COPY => continue,
                None => store.delete(&name).await.unwrap(),
            }
            let found = verify(&archive, 1).await;
            assert_eq!(found.iter().map(|damage| &damage.object).collect::<Vec<_>>(), [&name]);
            let round = found[0].round;
            assert_eq!(round.is_some(), name.contains("/data/") || name.contains("/rounds/"));
            if let Some(round) = round.filter(|&round| round <= 8 || name.contains("/data/")) {
                let offsets =
                    found[0].affected.iter().map(|span| (span.from_offset, span.to_offset));
                assert_eq!(offsets.max(), Some((2 * round - 2, 2 * round)), "{name}");
            }

            let restored =
                async { read_all(&archive, &archive.point_at(u64::MAX).await?.unwrap()).await };
            match restored.await {
                Ok(batches) => assert_eq!(batches, cluster.all_batches(), "{name}"),
                Err(error) => {
                    let damage = error.damage().unwrap();
                    assert_eq!((&damage.object, damage.round), (&name, round));
                    let last_good = round.unwrap() - 1;
                    if last_good > 0 {
                        let point = archive.point(1, last_good).await.unwrap();
                        assert_eq!(
                            read_all(&archive, &point).await.unwrap().len() as u64,
                            2 * last_good
                        );
                    }
                }
            }
            let point = archive.salvage_at(u64::MAX).await.unwrap().unwrap().point;
            let all: Vec<Span> =
                point.logs().flat_map(|it| point.records_of(&it.info, &it.info.name)).collect();
            let survey = archive.survey(&point, all, &mut |_| {}).await.unwrap();
            let count =
                |spans: &[Span]| spans.iter().map(|s| s.to_offset - s.from_offset).sum::<u64>();
            let damaged: u64 = survey.damage.iter().map(|damage| count(&damage.affected)).sum();
            let lost = 4 * ROUNDS - (count(&survey.addressed) - damaged);
            // Indexes make up for the first eight rounds.
            let expected = match name.contains("/data/") {
                true => count(&found[0].affected),
                false => 4 * u64::from(round > Some(8)),
            };
            assert_eq!(lost, expected, "{name}");

            let lookup = Lookup::new(store.clone(), 1 << 20);
            for batch in &cluster.logs["a"].batches[..ROUNDS as usize - 1] {
                match lookup.read(log, batch.first_offset, 0).await {
                    Ok(Answer::Found(found)) => {
                        assert_eq!(found.batches, std::slice::from_ref(batch), "{name}")
                    }
                    Ok(other) => panic!("{name}: {other:?}"),
                    Err(error) => assert_eq!(error.damage().unwrap().object, name),
                }
            }
        }
        store.put(&name, whole).await.unwrap();
    }
    assert_eq!(verify(&archive, 1).await, []);
}

#[tokio::test]
async fn a_missing_round_is_not_taken_for_the_end() {
    let lost: [&[u64]; 5] =
        [&[10], &[9, 10], &[12], &[5, 6, 7, 8, 9], &[1, 2, 3, 4, 5, 6, 7, 8, 9]];
    for rounds in lost {
        let (_, archive, mut writer) = in_memory().await;
        let mut cluster = Cluster::default();
        cluster.commit_rounds(&mut writer, 12).await;
        remove_copies(&archive).await;
        for &round in rounds {
            archive.store.delete(&layout::round(1, round)).await.unwrap();
        }
        assert_eq!(archive.chains().await.unwrap()[0].last_round, 12, "without {rounds:?}");
        let found: Vec<_> = verify(&archive, 1).await.iter().filter_map(|d| d.round).collect();
        assert_eq!(found, rounds);
    }
}

#[tokio::test]
async fn no_writer_fills_the_place_of_a_missing_round() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 1).await;
    let mut paused = Writer::open(&archive, 1).await.unwrap();
    cluster.commit_rounds(&mut writer, 2).await;
    remove_copies(&archive).await;
    archive.store.delete(&layout::round(1, 2)).await.unwrap();
    assert_eq!(cluster.round(&mut paused).await, Ok(Outcome::Lost));
    let Err(Error::Damaged(damage)) = Writer::open(&archive, 1).await else { panic!("it opened") };
    assert_eq!(
        damage.to_string(),
        "000001/rounds/000000000002: it is missing; chain 1 needs it from round 2 on"
    );
    archive.mark_damaged(&damage).await.unwrap();
    assert_eq!(archive.chains().await.unwrap()[0].damaged, Some(damage.to_string()));
}

#[tokio::test]
async fn a_round_of_another_history_breaks_the_hash_chain() {
    let ((_, archive, mut writer), (_, other, mut other_writer)) =
        (in_memory().await, in_memory().await);
    Cluster::default().commit_rounds(&mut writer, 3).await;
    Cluster { now: 5, ..Cluster::default() }.commit_rounds(&mut other_writer, 3).await;
    let name = layout::round(1, 2);
    archive.store.put(&name, other.store.get(&name).await.unwrap().unwrap()).await.unwrap();
    assert_eq!(verify(&archive, 1).await[0].object, name);
    assert_eq!(archive.point(1, 3).await.unwrap_err().damage().unwrap().object, name);
}

#[tokio::test]
async fn verification_resumes_and_repairs_indexes() {
    let (_, archive, mut writer) = in_memory().await;
    Cluster::default().commit_rounds(&mut writer, ROUNDS).await;
    for period in [1, 2] {
        archive.store.delete(&layout::index(1, period)).await.unwrap();
    }
    archive.set_verified(1, 5).await.unwrap();
    let resumed = Verifier::new(&archive, 1, archive.verified(1).await.unwrap()).await.unwrap();
    let objects = |found: Vec<Damage>| found.into_iter().map(|d| d.object).collect::<Vec<_>>();
    assert_eq!(objects(findings(resumed.repair_indexes()).await), [layout::index(1, 2)]);
    assert_eq!(objects(verify(&archive, 1).await), [layout::index(1, 1)]);
}
