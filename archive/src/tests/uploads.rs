//! A first copy that is interrupted.

use super::{cluster::Cluster, faulty_store::Fault, in_memory, read_all, verify};
use crate::{Archive, Writer};

const BATCH_BYTES: usize = 3 << 20;

/// A writer that resumes after one full data object, which has five of the log's seven batches.
async fn resumed() -> (Cluster, Archive, Writer) {
    let (objects, archive, mut writer) = in_memory().await;
    let mut cluster = Cluster::default();
    (0..7).for_each(|n| cluster.append("a", 1, vec![n as u8; BATCH_BYTES]));
    *objects.fault.lock() = Some(Fault::Refuses("rounds"));
    cluster.round(&mut writer).await.unwrap_err();
    *objects.fault.lock() = None;
    let mut writer = Writer::open(&archive, 1).await.unwrap();
    assert_eq!(writer.resume().await.unwrap() / BATCH_BYTES as u64, 5);
    (cluster, archive, writer)
}

#[tokio::test]
async fn the_next_attempt_copies_only_the_rest() {
    let (mut cluster, archive, mut writer) = resumed().await;
    cluster.append("a", 1, "later");
    assert_eq!(cluster.commit(&mut writer).await.records, 3);
    assert!(read_all(&archive, writer.point()).await.unwrap() == cluster.all_batches());
    assert_eq!(verify(&archive, 1).await, []);
    assert_eq!(archive.store.list("000001/uploads").await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn uploads_of_a_trimmed_or_recreated_log_are_left_out() {
    for is_recreated in [false, true] {
        let (mut cluster, archive, mut writer) = resumed().await;
        cluster.trim("a", 7, false);
        if is_recreated {
            cluster.logs.clear();
        }
        cluster.append("a", 1, "later");
        assert_eq!(cluster.commit(&mut writer).await.gaps, []);
        let read = read_all(&archive, writer.point()).await.unwrap();
        assert!(read.len() == 1 && read[0].1.batch == "later");
    }
}
