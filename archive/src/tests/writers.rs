//! Writers that race, fail, idle or are handed a wrong cut.

use quorate_proto::copy::v1::ExportResponse;

use super::{cluster::Cluster, faulty_store::Fault, *};
use crate::{Error, Outcome, format::Mark, layout};

#[tokio::test]
async fn of_two_racing_writers_one_commits_each_round() {
    let (_, archive, first) = in_memory().await;
    let mut writers = [first, new_chain(&archive, 0).await];
    let mut cluster = Cluster::default();
    for round in 1..=10 {
        cluster.append("a", 1, "seen by both");
        let earlier = cluster.clone();
        cluster.append("b", 1, "seen by one");
        let [a, b] = &mut writers;
        let outcomes: [_; 2] = tokio::try_join!(earlier.round(a), cluster.round(b)).unwrap().into();
        let loser = outcomes.iter().position(|outcome| *outcome == Outcome::Lost).unwrap();
        assert!(matches!(&outcomes[1 - loser], Outcome::Committed(c) if c.round == round));
        writers[loser] = Writer::open(&archive, 1).await.unwrap();
        assert_eq!(writers[0].point(), writers[1].point());
    }
    cluster.commit_rounds(&mut writers[0], 1).await;
    assert_eq!(read_all(&archive, writers[0].point()).await.unwrap(), cluster.all_batches());
    assert_eq!(verify(&archive, 1).await, []);
}

#[tokio::test]
async fn a_failed_round_changes_nothing_and_a_lost_answer_loses_nothing() {
    let (objects, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    for fault in [Fault::Refuses("data"), Fault::Refuses("rounds"), Fault::LosesAnswers("rounds")] {
        cluster.append("a", 1, "x");
        *objects.fault.lock() = Some(fault);
        assert!(cluster.round(&mut writer).await.unwrap_err().is_retryable());
        assert_eq!(writer.point().header().round, 0);
    }
    *objects.fault.lock() = None;
    assert_eq!(cluster.round(&mut writer).await, Ok(Outcome::Lost));
    writer = Writer::open(&archive, 1).await.unwrap();
    assert_eq!(cluster.round(&mut writer).await, Ok(Outcome::Idle));
    assert_eq!(read_all(&archive, writer.point()).await.unwrap(), cluster.all_batches());
}

#[tokio::test]
async fn the_next_writer_makes_up_for_a_missing_index() {
    let (objects, archive, mut writer) = in_memory().await;
    *objects.fault.lock() = Some(Fault::Refuses("index"));
    Cluster::default().commit_rounds(&mut writer, 9).await;
    *objects.fault.lock() = None;
    assert_eq!(verify(&archive, 1).await.len(), 2);
    assert_eq!(Writer::open(&archive, 1).await.unwrap().point(), writer.point());
    assert_eq!(verify(&archive, 1).await, []);
}

#[tokio::test]
async fn idle_rounds_write_only_a_heartbeat_a_minute() {
    let (objects, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 1).await;
    let written = cluster.now;
    objects.uploads.lock().clear();
    for _ in 0..25 {
        cluster.now += 5000;
        assert_eq!(cluster.round(&mut writer).await, Ok(Outcome::Idle));
    }
    assert_eq!(*objects.uploads.lock(), ["heartbeat"; 2]);
    let chain = archive.chains().await.unwrap().remove(0);
    assert_eq!((chain.last_ms, chain.current_ms), (written + 1, written + 120_000));
    assert_eq!(writer.current_ms(), cluster.now);
}

#[tokio::test]
async fn a_rewound_cluster_is_refused() {
    let (_, _, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 2).await;
    let mut old_disks = cluster.clone();
    cluster.commit_rounds(&mut writer, 1).await;
    old_disks.now = cluster.now + 1;
    cluster.now -= 1;
    for cluster in [old_disks, cluster] {
        assert!(matches!(cluster.round(&mut writer).await, Err(Error::Rewound { .. })));
    }
}

#[tokio::test]
async fn a_cut_that_lacks_or_damages_a_batch_is_never_committed() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    (0..3).for_each(|_| cluster.append("a", 1, "x"));
    let faults: [fn(&mut Vec<ExportResponse>); 6] = [
        |cut| drop(cut.remove(0)),
        |cut| drop(cut.pop()),
        |cut| drop(cut[1].changes[0].batches.remove(0)),
        |cut| drop(cut[1].changes[0].batches.remove(1)),
        |cut| drop(cut[1].changes[0].batches.remove(2)),
        |cut| cut[1].changes[0].batches[0].batch = "y".into(),
    ];
    for fault in faults {
        let mut draft = writer.begin(0);
        for group in 0..GROUPS {
            let mut cut = cluster.cut(group, &[]);
            if cut.len() > 1 {
                fault(&mut cut);
            }
            for response in cut {
                // Even a caller that ignores errors can't commit.
                draft.add(group, response).await.ok();
            }
        }
        assert!(matches!(draft.commit(0).await, Err(Error::BadCut { .. })));
    }
    assert_eq!(archive.chains().await.unwrap()[0].last_round, 0);
}

#[tokio::test]
async fn a_store_that_ignores_conditions_is_refused() {
    let objects = Arc::new(FaultyStore::default());
    *objects.fault.lock() = Some(Fault::IgnoresConditions);
    let created = create(Store::from_object_store(objects.clone(), "memory")).await;
    assert!(matches!(created, Err(Error::NotAtomic { .. })));
    assert_eq!(objects.names().await, [""; 0]);
}

#[tokio::test]
async fn a_half_deleted_chain_is_hidden_until_it_is_gone() {
    let (objects, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 2).await;
    cluster.commit(&mut new_chain(&archive, 1).await).await;
    archive.save(&layout::mark(1, "deleting"), &Mark::default()).await.unwrap();
    assert_eq!(archive.chains().await.unwrap().iter().map(|c| c.number).collect::<Vec<_>>(), [2]);
    assert_eq!(archive.point(1, 1).await, Err(Error::NoSuchRound { chain: 1, round: 1 }));
    archive.finish_deletions().await.unwrap();
    assert!(
        objects
            .names()
            .await
            .iter()
            .all(|n| n.ends_with("archive.json") || n.starts_with("000002/"))
    );
}
