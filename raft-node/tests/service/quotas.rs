//! What a principal may append in a second, and what the logs that it created may store.

use std::{collections::BTreeSet, time::Duration};

use quorate_local::until;
use quorate_proto::{
    admin::v1::Principal,
    v1::{
        Acknowledgement, AppendConditions, AppendMultiRequest, AppendRequest, CreateLogRequest,
        Effect, ErrorKind, Producer,
    },
};

use super::{
    access::{by, change, closed, principal},
    cluster::{Cluster, detail},
    part,
};

/// Sets limits, as soon as every node understands them.
async fn limit(cluster: &Cluster, leader: usize, principals: Vec<Principal>) {
    let set = async || match change(cluster, leader, "root", principals.clone(), &[]).await {
        Err(status) if detail(&status).kind() == ErrorKind::Unsupported => Err(status),
        done => Ok(done),
    };
    let done = until(Duration::from_secs(30), set).await.expect("the level is raised");
    done.expect("limits");
}

#[tokio::test]
async fn appends_by_anyone_count_against_the_quota_of_the_creator() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let with = |stored_bytes| {
        let maker = principal("maker", &[("create,append", "made/*")]);
        vec![Principal { stored_bytes, ..maker }]
    };
    limit(&cluster, leader, with(Some(10))).await;
    let create = CreateLogRequest { name: "made/a".to_owned(), ..Default::default() };
    logs.create_log(by("maker", create)).await.expect("it may");
    let append = || {
        let part = Some(part("made/a", &["value"], Default::default()));
        by("root", AppendRequest { part, ..Default::default() })
    };
    logs.append(append()).await.expect("there is room");
    // A program that does not know the limit leaves it as it is.
    change(&cluster, leader, "root", with(None), &[]).await.expect("the same principal");
    let refused = detail(&logs.append(append()).await.expect_err("no room"));
    assert_eq!((refused.kind(), refused.effect()), (ErrorKind::QuotaExceeded, Effect::None));
    assert_eq!((refused.limit.as_str(), refused.limit_value), ("stored_bytes", 10));
    change(&cluster, leader, "root", with(Some(0)), &[]).await.expect("no limit");
    logs.append(append()).await.expect("there is room");
}

#[tokio::test]
async fn an_append_with_acknowledgements_counts_like_any_other() {
    let (cluster, leader) = closed("").await;
    let billing = principal("billing", &[("append,read", "orders/*")]);
    let billing = Principal { appends_per_s: Some(1), stored_bytes: Some(1 << 30), ..billing };
    limit(&cluster, leader, vec![billing]).await;
    let mut logs = cluster.logs(leader);
    let mut kinds = Vec::new();
    for _ in 0..2 {
        let acknowledgement = Acknowledgement {
            log: "orders/eu".to_owned(),
            cursor: "nobody".to_owned(),
            ..Acknowledgement::default()
        };
        let request = AppendMultiRequest {
            parts: vec![part("orders/eu", &["v"], Default::default())],
            acknowledgements: vec![acknowledgement],
            ..AppendMultiRequest::default()
        };
        let refused = logs.append_multi(by("billing", request)).await.expect_err("no such cursor");
        kinds.push(detail(&refused).kind());
    }
    assert_eq!(kinds, [ErrorKind::CursorNotFound, ErrorKind::ResourceExhausted]);
}

#[tokio::test]
async fn large_appends_beyond_a_storage_quota_are_not_replicated() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let with = |bytes| {
        let maker = principal("maker", &[("create,append", "made/*")]);
        vec![Principal { stored_bytes: Some(bytes), ..maker }]
    };
    limit(&cluster, leader, with(100_000)).await;
    let create = CreateLogRequest { name: "made/a".to_owned(), ..Default::default() };
    logs.create_log(by("maker", create)).await.expect("it may");
    let value = "v".repeat(60_000);
    let append = |sequence| {
        let producer = Some(Producer { id: vec![1; 16].into(), sequence, counts_records: None });
        let conditions = AppendConditions { producer, ..Default::default() };
        let part = Some(part("made/a", &[&value], conditions));
        by("maker", AppendRequest { part, ..Default::default() })
    };
    logs.append(append(0)).await.expect("it fits");

    // Each entry would have its own index. The leader's chores may add a few.
    let mut indexes = BTreeSet::new();
    for sequence in 1..=40 {
        let refused = detail(&logs.append(append(sequence)).await.expect_err("it doesn't fit"));
        assert_eq!((refused.kind(), refused.effect()), (ErrorKind::QuotaExceeded, Effect::None));
        assert_eq!(refused.next_offset, Some(1));
        indexes.insert(refused.stamp.expect("a stamp").log_index);
    }
    assert!(indexes.len() < 20, "{indexes:?}");

    let repeated = logs.append(append(0)).await.expect("a repetition").into_inner();
    assert!(repeated.part.expect("a part").deduplicated);
    change(&cluster, leader, "root", with(200_000), &[]).await.expect("a higher limit");
    logs.append(append(1)).await.expect("it fits at once");
}
