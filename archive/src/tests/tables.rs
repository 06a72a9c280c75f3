//! A table at any round is the fold of its whole log.

use bytes::Bytes;
use quorate_proto::{
    copy::v1::Rows,
    route::group_of,
    v1::{Record, Row},
};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{
    cluster::{Cluster, fold, rows_of},
    faulty_store::Fault,
    *,
};
use crate::{Error, LogBatches, Outcome, layout};

fn put(key: &str, value: impl Into<Bytes>) -> Record {
    Record { key: Some(key.to_owned().into()), value: value.into(), ..Record::default() }
}

/// The table that a copy gets if its records begin at `start`.
async fn restored(archive: &Archive, point: &Point, name: &str, start: u64) -> Result<Vec<Row>> {
    let blocks: Vec<LogBatches> =
        archive.rows(point, [(point.log(name).unwrap(), start)]).try_collect().await?;
    let mut rows: Vec<Row> = blocks.into_iter().flat_map(|block| block.rows).collect();
    assert!(rows.is_sorted_by(|a, b| a.offset < b.offset));
    assert!(rows.iter().all(|row| row.offset < start));
    let batches = read_all(archive, point).await?;
    let records = batches.iter().filter(|(log, _)| log == name).flat_map(|(_, b)| rows_of(b));
    rows.extend(records.filter(|row| row.offset >= start));
    Ok(fold(rows))
}

/// A table `t` whose three rows have no records any more.
fn trimmed_table() -> Cluster {
    let mut cluster = Cluster::default();
    cluster.write("t", ["a", "b", "c"].map(|key| put(key, vec![7; 600 << 10])).into());
    cluster.trim("t", 3, false);
    cluster
}

#[tokio::test]
async fn every_round_of_every_chain_gives_the_table_from_any_start() {
    let mut gaps = 0;
    for seed in 0..10 {
        let (_, archive, mut writer) = in_memory().await;
        let (mut rng, mut cluster) = (StdRng::seed_from_u64(seed), Cluster::default());
        let mut history = Vec::new();
        for step in 0..14 {
            for _ in 0..rng.random_range(1..6) {
                let name = ["s", "t"][rng.random_range(0..2)];
                let count = rng.random_range(1..4);
                let record = |_| {
                    let key = rng.random_range(0..12).to_string();
                    Record { deleted: rng.random_ratio(1, 4), ..put(&key, "") }
                };
                cluster.write(name, (0..count).map(record).collect());
                let end = cluster.logs[name].info.next_offset;
                match rng.random_range(0..20) {
                    0 => drop(cluster.logs.remove(name)),
                    1..=6 => cluster.trim(name, end.saturating_sub(rng.random_range(0..8)), false),
                    _ => {}
                }
            }
            if step == 10 {
                writer = new_chain(&archive, 1).await;
            }
            if let Outcome::Committed(round) = cluster.round(&mut writer).await.unwrap() {
                gaps += round.gaps.len();
                history.push((writer.chain(), round.round, cluster.clone()));
            }
        }
        for chain in [1, 2] {
            assert_eq!(verify(&archive, chain).await, [], "seed {seed}");
            for (_, round, cluster) in history.iter().filter(|(of, ..)| *of == chain) {
                let point = archive.point(chain, *round).await.unwrap();
                for (name, model) in &cluster.logs {
                    let log = point.log(name).unwrap();
                    assert!(!log.lacks_rows(), "seed {seed}");
                    for start in [log.contiguous_from, log.info.start_offset] {
                        let rows = restored(&archive, &point, name, start).await;
                        assert_eq!(rows, Ok(model.rows()), "seed {seed}, round {round}");
                    }
                }
            }
            archive.delete_chain(1).await.unwrap();
        }
    }
    assert!(gaps > 10, "{gaps} gaps");
}

#[tokio::test]
async fn a_chain_lacks_rows_until_the_archived_copy_is_complete() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = trimmed_table();
    cluster.commit(&mut writer).await;
    cluster.write("t", vec![Record { deleted: true, ..put("a", "") }, put("d", "1")]);
    cluster.trim("t", 5, false);
    cluster.write("t", vec![put("e", "2")]);
    cluster.set_incomplete("t", true);
    cluster.commit(&mut writer).await;
    assert!(writer.point().log("t").unwrap().lacks_rows());
    let rows = restored(&archive, writer.point(), "t", 5).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.offset).collect::<Vec<_>>(), [5], "no stale rows");
    assert_eq!(cluster.round(&mut writer).await, Ok(Outcome::Idle));

    cluster.set_incomplete("t", false);
    let mut writer = Writer::open(&archive, 1).await.unwrap();
    cluster.commit(&mut writer).await;
    assert!(!writer.point().log("t").unwrap().lacks_rows());
    assert!(restored(&archive, writer.point(), "t", 5).await == Ok(cluster.logs["t"].rows()));
}

#[tokio::test]
async fn rows_that_were_stored_late_hide_no_archived_record() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = trimmed_table();
    cluster.write("t", vec![put("d", "1"), put("d", "2")]);
    for is_incomplete in [true, false] {
        cluster.set_incomplete("t", is_incomplete);
        cluster.commit(&mut writer).await;
    }
    let tables = [(writer.point().log("t").unwrap(), 4)];
    let blocks: Vec<LogBatches> = archive.rows(writer.point(), tables).try_collect().await.unwrap();
    let rows = blocks.iter().flat_map(|block| &block.rows);
    assert_eq!(rows.map(|row| row.offset).collect::<Vec<_>>(), [0, 1, 2, 3]);
}

#[tokio::test]
async fn an_interrupted_first_copy_keeps_its_rows_while_their_changes_are_in_the_log() {
    const ROW_BYTES: usize = 3 << 20;
    // The first data object has five of the seven rows. The deletion of the first is at offset 7.
    for (start, copied_again) in [(7, 2), (8, 6)] {
        let (objects, archive, mut writer) = in_memory().await;
        let mut cluster = Cluster::default();
        (0..7).for_each(|n| cluster.write("t", vec![put(&n.to_string(), vec![n; ROW_BYTES])]));
        cluster.trim("t", 7, false);
        *objects.fault.lock() = Some(Fault::Refuses("rounds"));
        cluster.round(&mut writer).await.unwrap_err();
        *objects.fault.lock() = None;
        cluster.write("t", vec![Record { deleted: true, ..put("0", "") }]);
        cluster.write("t", vec![put("new", "1")]);
        cluster.trim("t", start, false);

        let mut writer = Writer::open(&archive, 1).await.unwrap();
        assert_eq!(writer.resume().await.unwrap() / ROW_BYTES as u64, 5);
        let known = &writer.known(group_of("t", GROUPS), None)[0];
        assert_eq!((known.rows_copied, known.rows_changed_from), (5, Some(7)));
        assert_eq!(cluster.commit(&mut writer).await.raw_bytes / ROW_BYTES as u64, copied_again);
        let rows = restored(&archive, writer.point(), "t", start).await;
        assert!(rows == Ok(cluster.logs["t"].rows()), "the log starts at {start}");
        assert_eq!(verify(&archive, 1).await, []);
    }
}

#[tokio::test]
async fn damaged_rows_are_found_and_never_restored() {
    let (objects, archive, mut writer) = in_memory().await;
    trimmed_table().commit(&mut writer).await;
    let name = objects.names().await.into_iter().find(|name| name.contains("/data/")).unwrap();
    let mut content = archive.store.get(&name).await.unwrap().unwrap().to_vec();
    *content.last_mut().unwrap() ^= 1;
    archive.store.put(&name, content.into()).await.unwrap();

    let found = verify(&archive, 1).await;
    let [Damage { object, affected, .. }] = &found[..] else { panic!("{found:?}") };
    assert_eq!((object, &*affected[0].log, affected[0].from_offset), (&name, "t", 2));
    let error = restored(&archive, writer.point(), "t", 3).await.unwrap_err();
    assert_eq!(error.damage(), Some(&found[0]));
}

#[tokio::test]
async fn rows_that_are_out_of_order_are_not_archived() {
    let (_, _, mut writer) = in_memory().await;
    let (cluster, group) = (trimmed_table(), group_of("t", GROUPS));
    let row = |offset| Row { offset, ..Row::default() };
    for (reset, rows, complete) in [
        (false, vec![row(0)], false),
        (false, vec![], true),
        (true, vec![row(1), row(1)], true),
        (true, vec![row(3)], true),
    ] {
        let mut first = cluster.cut(group, &[]).remove(0);
        first.changes[0].rows = Some(Rows { reset, rows, complete });
        let added = writer.begin(0).add(group, first).await;
        assert!(matches!(added, Err(Error::BadCut { .. })), "{added:?}");
    }
}

#[tokio::test]
async fn only_objects_that_describe_a_table_have_format_2() {
    let (_, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    cluster.commit_rounds(&mut writer, 4).await;
    cluster.write("t", vec![put("a", "1")]);
    cluster.commit_rounds(&mut writer, 4).await;
    let mut formats = Vec::new();
    for name in [layout::round(1, 4), layout::index(1, 1), layout::round(1, 5), layout::index(1, 2)]
    {
        formats.push(archive.store.get(&name).await.unwrap().unwrap()[7]);
    }
    assert_eq!((archive.manifest().format, formats), (1, vec![1, 1, 2, 2]));
}
