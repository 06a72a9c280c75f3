//! Lookups of the records that a log has inherited.

use quorate_proto::{lineage, v1::LogInfo};

use super::{cluster::Cluster, *};
use crate::{Answer, Lookup};

/// The first `inherited` of the ancestor's batches must be found, and no others.
async fn check(archive: &Archive, log: &LogInfo, batches: &[StoredBatch], inherited: usize) {
    let lookup = Lookup::new(archive.store.clone(), 1 << 20);
    for (at, batch) in batches.iter().enumerate() {
        let read = match lookup.read(log, batch.first_offset, usize::MAX).await.unwrap() {
            Answer::Found(found) => found.batches,
            _ => Vec::new(),
        };
        assert!(batches[inherited..].iter().all(|past_fork| !read.contains(past_fork)));
        if at < inherited {
            assert_eq!(read.first(), Some(batch), "{log:?}");
            let by_time = lookup.offset_at(log, batch.timestamp_ms).await;
            assert_eq!(by_time, Ok(Answer::Found(batch.first_offset)), "{log:?}");
        }
    }
}

#[tokio::test]
async fn an_ancestor_is_found_in_whichever_periods_it_has_lived() {
    // The rounds before its creation, of its life, and after its deletion.
    for [before, life, after] in [[0, 2, 1], [0, 6, 20], [4, 2, 20], [5, 7, 9], [17, 3, 1]] {
        let (_, archive, mut writer) = in_memory().await;
        let mut cluster = Cluster::default();
        cluster.commit_rounds(&mut writer, before).await;
        for _ in 0..life {
            cluster.append("l", 1, "old");
            cluster.commit(&mut writer).await;
        }
        let original = cluster.logs.remove("l").unwrap();
        cluster.commit_rounds(&mut writer, after).await;

        let fork = life - 1;
        let mut copy = original.clone();
        copy.batches.clear();
        copy.info.lineage = lineage::after_fork(original.info.line(), fork, 0);
        copy.info.incarnation = 1 << 52;
        copy.info.start_offset = fork;
        copy.info.next_offset = fork;
        let log = copy.info.clone();
        check(&archive, &log, &original.batches, fork as usize).await;
        let renamed = LogInfo { name: "r/l".into(), ..log.clone() };
        check(&archive, &renamed, &original.batches, fork as usize).await;
        let stranger = LogInfo { created_ms: 1, ..log.clone() };
        check(&archive, &stranger, &original.batches, 0).await;

        cluster.logs.insert("l".into(), copy);
        cluster.append("l", 1, "new");
        cluster.commit_rounds(&mut writer, 5).await;
        check(&archive, &log, &original.batches, fork as usize).await;
    }
}
