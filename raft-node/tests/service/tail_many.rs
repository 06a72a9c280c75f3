//! The protocol of `TailMany`: credit, errors of single tails, and limits.

use std::{collections::VecDeque, ops::Range};

use quorate_proto::{
    MAX_SHARED_TAILS, MAX_TAILS_PER_REQUEST, TAIL_CREDIT_BYTES,
    v1::{
        DeleteLogRequest, ErrorKind, ReadResponse, TaggedTail, TailAnswer, TailCredit,
        TailManyRequest, TailManyResponse, TailRequest, TrimLogRequest,
        tail_answer::Result as Answer,
    },
};
use quorate_raft_node::runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::{
    Logs,
    access::{by, change, closed, principal},
    append,
    cluster::{Cluster, TIMEOUT},
    create, part, refused, visible,
};

pub(super) struct Tails {
    requests: mpsc::UnboundedSender<TailManyRequest>,
    messages: Streaming<TailManyResponse>,
    answers: VecDeque<TailAnswer>,
}

impl Tails {
    pub(super) async fn at(logs: &mut Logs) -> Self {
        let (requests, unsent) = mpsc::unbounded_channel();
        let call = logs.tail_many(by("billing", UnboundedReceiverStream::new(unsent)));
        Self { requests, messages: call.await.unwrap().into_inner(), answers: VecDeque::new() }
    }

    pub(super) fn send(&self, request: TailManyRequest) {
        self.requests.send(request).expect("the stream is open");
    }

    /// Opens tails without periodic headers.
    fn open(&self, tags: Range<u64>, log: &str) {
        let log = log.to_owned();
        let tail = TailRequest { log, header_interval_ms: 600_000, ..Default::default() };
        let open = tags.map(|tag| TaggedTail { tag, tail: Some(tail.clone()) }).collect();
        self.send(TailManyRequest { open, ..Default::default() });
    }

    async fn follow(&mut self, tag: u64, log: &str) {
        self.open(tag..tag + 1, log);
        assert!(self.message(tag).await.header.is_some());
    }

    pub(super) async fn next(&mut self) -> Result<TailAnswer, Status> {
        if self.answers.is_empty() {
            let message = runtime::timeout(TIMEOUT, self.messages.message()).await.unwrap()?;
            self.answers = message.expect("the stream continues").answers.into();
        }
        Ok(self.answers.pop_front().expect("no message is empty"))
    }

    /// The next answer, which must be for this tail.
    async fn answer(&mut self, tag: u64) -> Result<ReadResponse, ErrorKind> {
        let answer = self.next().await.unwrap();
        assert_eq!(answer.tag, tag, "the answer is for another tail");
        match answer.result.unwrap() {
            Answer::Ok(message) => Ok(message),
            Answer::Error(detail) => Err(detail.kind()),
            other => panic!("the tail accepts no proofs: {other:?}"),
        }
    }

    async fn message(&mut self, tag: u64) -> ReadResponse {
        self.answer(tag).await.unwrap()
    }

    async fn values(&mut self, tag: u64) -> Vec<String> {
        self.message(tag).await.batches.iter().flat_map(visible).collect()
    }
}

/// One node, and tails of these logs whose tags count from 0.
async fn following(names: &[&str]) -> (Cluster, Logs, Tails) {
    let cluster = Cluster::start(1, "").await;
    let mut logs = cluster.logs(cluster.leader().await);
    let mut tails = Tails::at(&mut logs).await;
    for (tag, name) in (0..).zip(names) {
        create(&mut logs, name).await;
        tails.follow(tag, name).await;
    }
    (cluster, logs, tails)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_without_credit_pauses_alone_and_loses_nothing() {
    let (_cluster, mut logs, mut tails) = following(&["slow", "fast"]).await;
    let half = "x".repeat(TAIL_CREDIT_BYTES as usize / 2);
    for _ in 0..2 {
        append(&mut logs, "slow", &[&half]).await;
        assert_eq!(tails.values(0).await.len(), 1);
    }
    for value in ["a", "b", "c"] {
        append(&mut logs, "slow", &[value]).await;
        append(&mut logs, "fast", &[value]).await;
        assert_eq!(tails.values(1).await, [value]);
    }
    let credits = vec![TailCredit { tag: 0, bytes: TAIL_CREDIT_BYTES }];
    tails.send(TailManyRequest { credits, ..Default::default() });
    assert_eq!(tails.values(0).await, ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trim_a_deletion_and_a_close_concern_only_their_own_tail() {
    let (mut cluster, mut logs, mut tails) = following(&["trimmed", "deleted", "closed"]).await;
    append(&mut logs, "trimmed", &["a", "b"]).await;
    assert_eq!(tails.values(0).await, ["a", "b"]);
    let trim = TrimLogRequest { name: "trimmed".into(), before_offset: 1, ..Default::default() };
    logs.trim_log(trim).await.unwrap();
    assert_eq!(tails.message(0).await.header.unwrap().start_offset, 1);

    logs.delete_log(DeleteLogRequest {
        name: "deleted".into(),
        incarnation: None,
        single_log: false,
    })
    .await
    .unwrap();
    assert_eq!(tails.answer(1).await, Err(ErrorKind::LogNotFound));

    // The refusal shows that the node has read the request.
    let open = vec![TaggedTail { tag: 3, tail: None }];
    let credits = vec![TailCredit { tag: 1, bytes: 1 }];
    tails.send(TailManyRequest { open, credits, close: vec![1, 2, 99] });
    assert_eq!(tails.answer(3).await, Err(ErrorKind::Invalid));
    append(&mut logs, "closed", &["unseen"]).await;
    append(&mut logs, "trimmed", &["c"]).await;
    assert_eq!(tails.values(0).await, ["c"]);

    cluster.stop(0).await;
    refused(tails.next().await, ErrorKind::ShuttingDown);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_tail_needs_its_own_permission_for_as_long_as_it_lasts() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let mut tails = Tails::at(&mut logs).await;
    tails.follow(0, "orders/eu").await;
    for (tag, log) in [(1, "prices"), (2, "no-such-log")] {
        tails.open(tag..tag + 1, log);
        assert_eq!(tails.answer(tag).await, Err(ErrorKind::NotAllowed));
    }
    let changed = principal("billing", &[("read", "prices")]);
    change(&cluster, leader, "root", vec![changed], &[]).await.unwrap();
    let part = Some(part("orders/eu", &["secret"], Default::default()));
    let secret = quorate_proto::v1::AppendRequest { part, ..Default::default() };
    logs.append(by("root", secret)).await.unwrap();
    assert_eq!(tails.answer(0).await, Err(ErrorKind::NotAllowed));
    tails.follow(3, "prices").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_tag_or_too_many_tails_in_a_request_end_the_stream() {
    let (_cluster, mut logs, mut tails) = following(&["a"]).await;
    tails.open(0..1, "a");
    refused(tails.next().await, ErrorKind::Invalid);
    let mut tails = Tails::at(&mut logs).await;
    tails.open(0..MAX_TAILS_PER_REQUEST as u64 + 1, "a");
    refused(tails.next().await, ErrorKind::Invalid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_streams_of_a_connection_share_a_limit_and_free_it_when_they_end() {
    let (_cluster, mut logs, mut full) = following(&[]).await;
    create(&mut logs, "a").await;
    let mut messages = 0;
    for first in (0..MAX_SHARED_TAILS as u64).step_by(MAX_TAILS_PER_REQUEST) {
        full.open(first..first + MAX_TAILS_PER_REQUEST as u64, "a");
        for _ in 0..MAX_TAILS_PER_REQUEST {
            assert!(matches!(full.next().await.unwrap().result, Some(Answer::Ok(_))));
            messages += usize::from(full.answers.is_empty());
        }
    }
    assert!(messages < MAX_SHARED_TAILS, "answers that are ready together share a message");
    let mut other = Tails::at(&mut logs).await;
    other.open(0..1, "a");
    assert_eq!(other.answer(0).await, Err(ErrorKind::ResourceExhausted));
    drop(full);
    let began = runtime::now();
    for tag in 1.. {
        other.open(tag..tag + 1, "a");
        if other.answer(tag).await.is_ok() {
            break;
        }
        assert!(began.elapsed() < TIMEOUT, "the tails of a dropped stream still count");
    }
}
