//! Many small requests sent without waiting, each in its own HTTP/2 frame, as most clients do. The
//! connection must survive that.

use std::{
    convert::Infallible,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes, BytesMut};
use hyper::body::{Body as HttpBody, Frame};
use prost::Message;
use quorate_proto::v1::{
    AppendConditions, AppendRequest, AppendStreamRequest, AppendStreamResponse, Effect, Level,
    ReadManyRequest, ReadManyResponse, TaggedRead, append_stream_response::Result as Answer,
    log_service_client::LogServiceClient,
};
use quorate_raft_node::runtime;
use tonic::{
    Status, Streaming,
    body::Body,
    codegen::{Service, http},
    transport::Channel,
};

use super::{all, append, cluster::Cluster, create, fuzz::Raw, part, read};

/// By itself, h2 would close the connection with about 40,000 of them unread.
const REQUESTS: u64 = 60_000;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A request body of [`REQUESTS`] messages, each in its own frame.
struct Frames {
    message: fn(u64) -> Vec<u8>,
    sent: Arc<AtomicU64>,
}

impl HttpBody for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let tag = self.sent.load(Ordering::Relaxed);
        if tag == REQUESTS {
            return Poll::Ready(None);
        }
        self.sent.store(tag + 1, Ordering::Relaxed);
        let message = (self.message)(tag);
        let mut frame = BytesMut::with_capacity(message.len() + 5);
        // gRPC over HTTP/2, "Length-Prefixed-Message": not compressed.
        frame.put_u8(0);
        frame.put_u32(message.len() as u32);
        frame.put_slice(&message);
        Poll::Ready(Some(Ok(Frame::data(frame.freeze()))))
    }
}

struct Flood {
    sent: Arc<AtomicU64>,
    answers: Streaming<Bytes>,
}

impl Flood {
    async fn begin(channel: &Channel, rpc: &str, message: fn(u64) -> Vec<u8>) -> Self {
        let sent = Arc::new(AtomicU64::new(0));
        let request = http::Request::post(format!("/quorate.v1.LogService/{rpc}"))
            .header("te", "trailers")
            .header("content-type", "application/grpc")
            .body(Body::new(Frames { message, sent: sent.clone() }))
            .expect("a request");
        let mut channel = channel.clone();
        poll_fn(|waker| channel.poll_ready(waker)).await.expect("a connection");
        let response = channel.call(request).await.expect("a response");
        let (head, body) = response.into_parts();
        Self { sent, answers: Streaming::new_response(Raw, body, head.status, None, None) }
    }

    /// Waits until `count` requests were sent.
    async fn sent(&self, count: u64) {
        let started = Instant::now();
        while self.sent.load(Ordering::Relaxed) < count {
            assert!(started.elapsed() < TIMEOUT, "{} were sent", self.sent.load(Ordering::Relaxed));
            runtime::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, Status> {
        let answer = self.answers.message().await?;
        Ok(answer.map(|answer| A::decode(answer).expect("an answer of this RPC")))
    }
}

fn small_append(tag: u64) -> Vec<u8> {
    let part = Some(part("a", &["x"], AppendConditions::default()));
    AppendStreamRequest {
        tag,
        append: Some(AppendRequest { part, ..Default::default() }),
        redirect: false,
    }
    .encode_to_vec()
}

fn small_read(tag: u64) -> Vec<u8> {
    let read = Some(all("a", Level::Eventual));
    ReadManyRequest { reads: vec![TaggedRead { tag, read, timeout_ms: 0, ..Default::default() }] }
        .encode_to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_that_wait_for_a_quorum_leave_the_connection_open() {
    let slow = "[raft]\nelection_min_ms = 30000\nelection_max_ms = 40000";
    let cluster = Cluster::start(3, slow).await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    let channel = cluster.channel_for(leader, "");
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|other| cluster.pause(*other));
    let mut floods = Vec::new();
    for _ in 0..3 {
        floods.push(Flood::begin(&channel, "AppendStream", small_append).await);
    }
    for flood in &floods {
        flood.sent(REQUESTS * 3 / 4).await;
    }
    // Other calls on the same connection still work.
    let logs = &mut LogServiceClient::new(channel);
    assert!(read(logs, all("a", Level::Eventual)).await.unwrap().0.is_empty());
    others.iter().for_each(|other| cluster.resume(*other));

    let mut appended = 0;
    for mut flood in floods {
        let mut next = 0;
        while let Some(answer) = flood.next::<AppendStreamResponse>().await.expect("it stays") {
            assert_eq!(answer.tag, next, "in order, without a gap");
            next += 1;
            match answer.result.expect("a result") {
                Answer::Ok(_) => appended += 1,
                Answer::Error(error) => assert_eq!(error.effect(), Effect::None, "{error:?}"),
            }
        }
        assert_eq!(next, REQUESTS, "each is answered");
    }
    let (values, _) = read(logs, all("a", Level::Linearizable)).await.unwrap();
    assert_eq!(values.len(), appended, "a refused append had no effect");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_whose_answers_are_read_late_leave_the_connection_open() {
    let cluster = Cluster::start(1, "").await;
    cluster.leader().await;
    let channel = cluster.channel_for(0, "");
    let logs = &mut LogServiceClient::new(channel.clone());
    create(logs, "a").await;
    append(logs, "a", &["x"]).await;
    let mut flood = Flood::begin(&channel, "ReadMany", small_read).await;
    flood.sent(REQUESTS * 3 / 4).await;
    assert_eq!(read(logs, all("a", Level::Linearizable)).await.unwrap().0, ["x"]);
    let mut answered = 0;
    while let Some(message) = flood.next::<ReadManyResponse>().await.expect("the connection stays")
    {
        answered += message.answers.len() as u64;
    }
    assert_eq!(answered, REQUESTS);
}
