//! The streams of a stopping node: each request gets a result, or the end of the stream states its
//! effect.

use quorate_proto::{
    admin::v1::StatusRequest,
    v1::{
        AppendConditions, AppendRequest, AppendStreamRequest, AppendStreamResponse, Effect,
        ErrorDetail, ErrorKind, Level, ReadManyRequest, TaggedRead, TailRequest,
        append_stream_response::Result as Answer,
    },
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::{Logs, all, append, cluster::Cluster, create, part, refused};

fn request(tag: u64) -> AppendStreamRequest {
    let part = Some(part("a", &["x"], AppendConditions::default()));
    AppendStreamRequest {
        tag,
        append: Some(AppendRequest { part, ..Default::default() }),
        redirect: false,
    }
}

async fn open(
    logs: &mut Logs,
) -> (mpsc::UnboundedSender<AppendStreamRequest>, Streaming<AppendStreamResponse>) {
    let (requests, taken) = mpsc::unbounded_channel();
    let answers = logs.append_stream(UnboundedReceiverStream::new(taken)).await.expect("a stream");
    (requests, answers.into_inner())
}

/// The refusal with which a stream ends, after its remaining answers.
async fn final_refusal<T: std::fmt::Debug>(answers: &mut Streaming<T>) -> ErrorDetail {
    let ended: Result<(), Status> = loop {
        match answers.message().await {
            Ok(Some(_)) => {}
            Ok(None) => break Ok(()),
            Err(status) => break Err(status),
        }
    };
    refused(ended, ErrorKind::ShuttingDown)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_stream_ends_as_if_the_client_had_ended_it() {
    let mut cluster = Cluster::start(1, "").await;
    cluster.leader().await;
    let logs = &mut cluster.logs(0);
    create(logs, "a").await;
    append(logs, "a", &["x"]).await;
    let (requests, mut appended) = open(logs).await;
    requests.send(request(7)).expect("the stream is open");
    let answer = appended.message().await.unwrap().expect("an answer");
    assert!(answer.tag == 7 && matches!(answer.result, Some(Answer::Ok(_))), "{answer:?}");

    let (reads, taken) = mpsc::unbounded_channel();
    let read = TaggedRead {
        tag: 1,
        read: Some(all("a", Level::Eventual)),
        timeout_ms: 0,
        ..Default::default()
    };
    reads.send(ReadManyRequest { reads: vec![read] }).expect("the stream is about to open");
    let many = logs.read_many(UnboundedReceiverStream::new(taken)).await.unwrap();
    let mut many = many.into_inner();
    assert_eq!(many.message().await.unwrap().expect("an answer").answers.len(), 1);
    let tail = TailRequest { log: "a".to_owned(), ..TailRequest::default() };
    let mut tail = logs.tail(tail).await.unwrap().into_inner();
    let mut health = HealthClient::new(cluster.channel_for(0, ""));
    let mut health = health.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    let status = health.message().await.unwrap().expect("a status").status();
    assert_eq!(status, ServingStatus::Serving);

    let ends = async {
        let refusals = [
            final_refusal(&mut appended).await,
            final_refusal(&mut many).await,
            final_refusal(&mut tail).await,
        ];
        let status = health.message().await.unwrap().expect("another status").status();
        assert_eq!(status, ServingStatus::NotServing);
        refusals.into_iter().chain([final_refusal(&mut health).await]).collect::<Vec<_>>()
    };
    let ((), refusals) = tokio::join!(cluster.stop(0), ends);
    for refusal in refusals {
        assert_eq!((refusal.effect(), refusal.retryable), (Effect::None, true), "{refusal:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_without_a_quorum_are_in_doubt() {
    let slow = "[raft]\nelection_min_ms = 30000\nelection_max_ms = 40000";
    let mut cluster = Cluster::start(3, slow).await;
    let leader = cluster.leader().await;
    let logs = &mut cluster.logs(leader);
    create(logs, "a").await;
    let (requests, mut answers) = open(logs).await;
    for other in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.pause(other);
    }
    (0..3).for_each(|tag| requests.send(request(tag)).expect("the stream is open"));
    cluster.admitted(leader, 3).await;
    let ends = async {
        for tag in 0..3 {
            let answer = answers.message().await.unwrap().expect("an answer to each");
            assert_eq!(answer.tag, tag);
            match answer.result {
                Some(Answer::Error(error)) => {
                    assert_eq!(error.effect(), Effect::Unknown, "{error:?}")
                }
                other => panic!("{other:?} without a quorum"),
            }
        }
        final_refusal(&mut answers).await
    };
    let mut admin = cluster.admin(leader);
    let out_of_service = async {
        loop {
            let status = admin.status(StatusRequest {}).await.expect("it answers until the end");
            let why = status.into_inner().out_of_service;
            if !why.is_empty() {
                return why;
            }
        }
    };
    let ((), refusal, why) = tokio::join!(cluster.stop(leader), ends, out_of_service);
    assert_eq!(why, "shutting down");
    assert_eq!(
        refusal.effect(),
        Effect::None,
        "it is about requests that were not accepted: {refusal:?}"
    );
}
