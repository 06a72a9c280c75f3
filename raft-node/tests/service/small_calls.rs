//! The calls that `ReadMany` carries.

use quorate_proto::{
    ACCEPTS_CALLS,
    v1::{
        self as wire, CallRead, ErrorKind, read_answer::Result as Answer, small_answer::Response,
        small_call::Request,
    },
};

use super::{
    Logs,
    access::{by, closed},
    part,
};

/// The answers, in the order of the requests.
async fn call(logs: &mut Logs, requests: Vec<Request>) -> Vec<Answer> {
    let reads = (0..).zip(requests).map(|(tag, request)| {
        let call = Some(Box::new(wire::SmallCall { request: Some(request) }));
        wire::TaggedRead { tag, call, ..Default::default() }
    });
    let request = futures::stream::iter([wire::ReadManyRequest { reads: reads.collect() }]);
    let response = logs.read_many(by("billing", request)).await.unwrap();
    assert!(response.metadata().contains_key(ACCEPTS_CALLS));
    let mut messages = response.into_inner();
    let mut answers = Vec::new();
    while let Some(message) = messages.message().await.unwrap() {
        answers.extend(message.answers);
    }
    answers.sort_by_key(|answer| answer.tag);
    answers.into_iter().map(|answer| answer.result.unwrap()).collect()
}

fn commit(log: &str) -> Request {
    Request::CommitCursor(wire::CommitCursorRequest {
        log: log.into(),
        cursor: "kafka:g".into(),
        commit: Some(wire::CursorCommit { offset: 7, epoch: 1 }),
        ..Default::default()
    })
}

fn describe(log: &str) -> Request {
    let cursor = "kafka:g".into();
    Request::DescribeCursors(wire::DescribeCursorsRequest {
        log: log.into(),
        cursor,
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_call_has_its_own_permission_and_outcome() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let parts = vec![part("orders/eu", &[&"x".repeat(9000)], Default::default())];
    let large = Request::AppendMulti(wire::AppendMultiRequest { parts, ..Default::default() });
    let requests = vec![commit("prices"), describe("prices"), large, commit("orders/eu")];
    let answers = call(&mut logs, requests).await;
    for refused in &answers[..2] {
        assert!(matches!(refused, Answer::Error(why) if why.kind() == ErrorKind::NotAllowed));
    }
    assert_eq!(answers[2], Answer::CallRead(CallRead::Large.into()));

    let described = call(&mut logs, vec![describe("orders/eu")]).await.remove(0);
    let Answer::Call(answer) = described else { panic!("{described:?}") };
    let Some(Response::DescribeCursors(found)) = answer.response else { panic!("{answer:?}") };
    assert_eq!(found.cursors[0].commit.unwrap().offset, 7);
}
