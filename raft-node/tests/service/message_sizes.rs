//! Answers are no larger than gRPC clients accept by default (4 MiB).

use quorate_proto::v1::{
    AppendConditions, AppendRequest, AppendStreamRequest, Level, Producer, ReadManyRequest,
    TaggedRead, append_stream_response, log_service_client::LogServiceClient, read_answer,
};

use super::{all, append, cluster::Cluster, create, part};

/// The fields around each of these batches are several times larger than the batch. With them the
/// batches exceed 4 MiB; without them they would fit into one message.
const BATCHES: u64 = 72_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_of_small_batches_is_read_with_default_options() {
    let cluster = Cluster::start(1, "").await;
    cluster.leader().await;
    // With its default limit.
    let logs = &mut LogServiceClient::new(cluster.channel_for(0, ""));
    create(logs, "a").await;
    let requests = (0..BATCHES).map(|sequence| {
        let producer = Some(Producer { id: vec![7; 16].into(), sequence, counts_records: None });
        let conditions = AppendConditions { producer, ..AppendConditions::default() };
        let part = Some(part("a", &["0123456789"], conditions));
        AppendStreamRequest {
            tag: sequence,
            append: Some(AppendRequest { part, ..Default::default() }),
            redirect: false,
        }
    });
    let mut answers =
        logs.append_stream(futures::stream::iter(requests)).await.unwrap().into_inner();
    while let Some(answer) = answers.message().await.unwrap() {
        let ok = matches!(answer.result, Some(append_stream_response::Result::Ok(_)));
        assert!(ok, "{answer:?}");
    }
    let mut stream = logs.read(all("a", Level::Linearizable)).await.unwrap().into_inner();
    let mut batches = 0;
    while let Some(message) = stream.message().await.expect("a message that is not too large") {
        batches += message.batches.len() as u64;
    }
    assert_eq!(batches, BATCHES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_read_travels_alone() {
    let cluster = Cluster::start(1, "").await;
    cluster.leader().await;
    let logs = &mut LogServiceClient::new(cluster.channel_for(0, ""));
    create(logs, "small").await;
    append(logs, "small", &["x"]).await;
    create(logs, "large").await;
    // Just below the limit by itself, and above it together with anything else.
    let record = quorate_local::noise(0, 1_047_000);
    append(logs, "large", &[record.as_str(); 4]).await;
    let read = |tag, log| {
        let read = Some(all(log, Level::Eventual));
        TaggedRead { tag, read, timeout_ms: 0, ..Default::default() }
    };
    let reads = (0..100).map(|tag| read(tag, "small")).chain([read(100, "large")]).collect();
    let requests = futures::stream::iter([ReadManyRequest { reads }]);
    let mut answers = logs.read_many(requests).await.unwrap().into_inner();
    let mut answered = 0;
    while let Some(message) = answers.message().await.expect("a message that is not too large") {
        for answer in message.answers {
            assert!(matches!(answer.result, Some(read_answer::Result::Ok(_))), "{}", answer.tag);
            answered += 1;
        }
    }
    assert_eq!(answered, 101);
}
