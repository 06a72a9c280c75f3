//! Writes to tables take effect exactly once, and don't affect each other. Gets share a stream.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{
    Client, Consistency, Effect, ErrorKind, Record,
    table::{Expect, Table},
};
use quorate_proto::v1 as wire;

use crate::sdk::{
    cluster::{Cluster, Fault},
    service::lane::Lane,
};

/// The log "l" is a table.
async fn start() -> (Cluster, Client, Table) {
    let cluster = Cluster::start().await;
    cluster.shared.state().logs.get_mut("l").unwrap().table = true;
    let client = cluster.client().with_timeout(Duration::from_secs(60));
    let table = client.table("l");
    (cluster, client, table)
}

fn producers(cluster: &Cluster) -> usize {
    cluster.shared.state().logs["l"].producers.len()
}

#[tokio::test]
async fn a_conditional_write_whose_answer_is_lost_reports_success() {
    for fault in [Fault::CutAfter, Fault::Deposed { applied: true }] {
        let (cluster, _, table) = start().await;
        cluster.on_append(move |_, n| (n % 2 == 1).then(|| fault.clone()));
        let first = table.put_if("k", "a", Expect::Absent).await.unwrap();
        let second = table.put_if("k", "b", Expect::Offset(first.first_offset)).await.unwrap();
        assert_eq!((second.first_offset, second.deduplicated), (1, false));
        assert_eq!(cluster.values(), ["a", "b"]);
        assert!(cluster.shared.state().duplicates >= 2);
    }
}

#[tokio::test]
async fn writes_reuse_their_producer_after_a_refusal_and_end_it_on_close() {
    let (cluster, client, table) = start().await;
    table.put("k", "a").await.unwrap();
    let error = table.put_if("k", "b", Expect::Absent).await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::KeyMismatch, Effect::None));
    assert_eq!((error.key().unwrap().as_ref(), error.key_offset()), (&b"k"[..], Some(0)));
    table.put("k", "c").await.unwrap();
    assert_eq!(cluster.values(), ["a", "c"]);
    assert_eq!(producers(&cluster), 1);
    client.close().await;
    cluster.until("it is ended", |shared| shared.state().logs["l"].producers.is_empty()).await;
}

#[tokio::test]
async fn a_write_continues_with_a_new_producer_if_the_table_has_forgotten_the_old_one() {
    let (cluster, _, table) = start().await;
    table.put("k", "a").await.unwrap();
    cluster.shared.state().logs.get_mut("l").unwrap().producers.clear();
    table.put("k", "b").await.unwrap();
    assert_eq!(cluster.values(), ["a", "b"]);

    // If it forgets the producer after a lost answer, another attempt could append twice.
    let shared = cluster.shared.clone();
    let lost = cluster.appends() + 1;
    cluster.on_append(move |_, n| {
        if n > lost {
            shared.state().logs.get_mut("l").unwrap().producers.clear();
        }
        (n == lost).then_some(Fault::CutAfter)
    });
    let error = table.put("k", "c").await.unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::ProducerUnknown, Effect::Unknown));
    assert_eq!(cluster.values(), ["a", "b", "c"]);
}

#[tokio::test]
async fn a_producer_is_not_reused_after_a_write_with_an_unknown_effect() {
    let (cluster, client, table) = start().await;
    table.put("k", "a").await.unwrap();
    cluster.on_append(|_, n| (n == 2).then_some(Fault::CutAfter));
    let pinned = client.pinned_to(&cluster.endpoint(0)).table("l");
    assert_eq!(pinned.put("k", "b").await.unwrap_err().effect(), Effect::Unknown);
    assert_eq!(table.put("k", "b").await.unwrap().first_offset, 2);
}

#[tokio::test]
async fn concurrent_writes_share_a_stream_and_fail_separately() {
    let (cluster, _, table) = start().await;
    let faults = [Fault::Busy, Fault::CutAfter, Fault::Ends { applied: true }];
    cluster.on_append(move |_, n| faults.get(n as usize / 10).filter(|_| n % 10 == 5).cloned());
    // Two callers compete for each key.
    let put = |n: u32| table.put_if((n / 2).to_string(), n.to_string(), Expect::Absent);
    let results = join_all((0..60).map(put)).await;
    for pair in results.chunks(2) {
        let lost: Vec<_> = pair.iter().filter_map(|result| result.as_ref().err()).collect();
        assert_eq!(lost.len(), 1, "{pair:?}");
        assert_eq!(lost[0].kind(), ErrorKind::KeyMismatch);
    }
    assert_eq!(cluster.values().len(), 30);
    assert!(cluster.shared.control().most_unanswered.1 > 0, "a stream was used");
}

#[tokio::test]
async fn a_record_without_a_key_fails_only_its_own_append() {
    let (cluster, client, _) = start().await;
    let append = |n: u32| {
        let record = Record::new(n.to_string());
        client.append("l", [if n % 10 == 3 { record } else { record.with_key("k") }])
    };
    for (n, result) in join_all((0..100).map(append)).await.into_iter().enumerate() {
        let expected = (n % 10 == 3).then_some((ErrorKind::Invalid, Effect::None));
        assert_eq!(result.err().map(|error| (error.kind(), error.effect())), expected, "{n}");
    }
    assert_eq!(cluster.values().len(), 90);
}

#[tokio::test]
async fn appends_are_tried_alone_if_their_batch_does_not_fit_into_the_table() {
    let (cluster, client, _) = start().await;
    cluster.on_append(|_, n| (n == 1).then_some(Fault::Refused(wire::ErrorKind::TableFull)));
    let append = |n: u32| client.append("l", [Record::new(n.to_string()).with_key("k")]);
    for result in join_all((0..20).map(append)).await {
        result.unwrap();
    }
    assert_eq!(cluster.values().len(), 20);
}

#[tokio::test]
async fn gets_share_a_stream_and_become_calls_if_the_node_needs_that() {
    for lane in [Lane::Serves, Lane::SendsOff] {
        let (cluster, _, table) = start().await;
        let keys = || (0..50).map(|n: u32| n.to_string());
        let write = keys().fold(table.write(), |write, key| write.put(key.clone(), key));
        write.commit().await.unwrap();
        cluster.shared.control().lane = lane;
        let newest = Consistency::linearizable();
        let found = join_all(keys().map(|key| table.get(key, &newest))).await;
        for (key, found) in keys().zip(found) {
            assert_eq!(found.unwrap().row.unwrap().value, key, "{lane:?}");
        }
        let control = cluster.shared.control();
        assert!(control.lanes > 0 && control.packed.len() < 50, "{lane:?}: {:?}", control.packed);
    }
}

#[tokio::test]
async fn a_time_to_live_that_would_be_ignored_is_refused() {
    let (cluster, _, table) = start().await;
    let too_late = table.write().put("k", "v").ttl(Duration::from_secs(1));
    for write in [too_late, table.write().put_with_ttl("k", "v", Duration::ZERO)] {
        assert_eq!(write.commit().await.unwrap_err().kind(), ErrorKind::Invalid);
    }
    assert!(cluster.values().is_empty());
}
