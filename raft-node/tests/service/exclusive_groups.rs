//! The action `own`: what gateways are told, and what nodes enforce themselves.

use quorate_proto::{
    admin::v1::WhoAmIRequest,
    v1::{CommitCursorRequest, CursorCommit, DeleteCursorRequest, ErrorKind},
};

use super::{
    access::{by, change, closed, principal},
    callers::acting_for,
    refused,
};

fn commit(cursor: &str) -> CommitCursorRequest {
    CommitCursorRequest {
        log: "prices".to_owned(),
        cursor: cursor.to_owned(),
        commit: Some(CursorCommit::default()),
        ..CommitCursorRequest::default()
    }
}

#[tokio::test]
async fn only_its_owners_change_the_offsets_of_an_exclusive_group() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let set = async |principals| change(&cluster, leader, "root", principals, &[]).await;
    let read = ("read", "prices");
    let gate = principal("gate", &[read, ("delegate", "*"), ("configure", "prices")]);
    set(vec![principal("any", &[read, ("own", "*"), ("own", "prices")]), gate])
        .await
        .expect("own on all");
    logs.commit_cursor(by("guest", commit("kafka:shop.a"))).await.expect("none is exclusive");

    let shop = principal("shop", &[read, ("own", "kafka:shop.*"), ("own", "kafka-txn:pay")]);
    set(vec![shop.clone()]).await.expect("own on a prefix");
    for caller in ["shop", "any", "root", "gate"] {
        logs.commit_cursor(by(caller, commit("kafka:shop.a"))).await.expect(caller);
    }
    for cursor in ["kafka:shopping", "kafka:pay"] {
        logs.commit_cursor(by("guest", commit(cursor))).await.expect(cursor);
    }
    for request in [
        by("guest", commit("kafka:shop.a")),
        acting_for("guest", by("gate", commit("kafka:shop.a"))),
    ] {
        let why = refused(logs.commit_cursor(request).await, ErrorKind::NotAllowed);
        assert_eq!(why.rule, "own:kafka:shop.a");
    }
    let delete = DeleteCursorRequest {
        log: "prices".to_owned(),
        cursor: "kafka:shop.a".to_owned(),
        ..DeleteCursorRequest::default()
    };
    refused(logs.delete_cursor(by("guest", delete)).await, ErrorKind::NotAllowed);

    let who = async |caller| {
        let answer = cluster.admin(leader).who_am_i(by(caller, WhoAmIRequest {})).await;
        answer.expect("it exists").into_inner()
    };
    assert_eq!(who("gate").await.exclusive.unwrap().patterns, ["kafka-txn:pay", "kafka:shop.*"]);
    let answer = who("shop").await;
    assert_eq!(answer.exclusive, Some(Default::default()));
    assert_eq!(answer.rules.unwrap().rules, shop.rules);

    change(&cluster, leader, "root", Vec::new(), &["shop"]).await.expect("a revocation");
    logs.commit_cursor(by("guest", commit("kafka:shop.a"))).await.expect("it is shared again");
}
