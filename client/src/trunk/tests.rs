//! Trunks against a node that the test plays.

use futures::StreamExt;
use quorate_proto::v1 as wire;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{stream::QUIET, *};
use crate::errors::{Effect, Error, Result};

/// The node's end of a stream.
struct Served {
    requests: mpsc::UnboundedReceiver<wire::AppendStreamRequest>,
    answers: mpsc::UnboundedSender<Result<wire::AppendStreamResponse>>,
}

impl Served {
    fn answer_next(&mut self) {
        let tag = self.requests.try_recv().unwrap().tag;
        self.answers.send(Ok(wire::AppendStreamResponse { tag, result: None })).unwrap();
    }
}

#[derive(Default)]
struct Node {
    trunks: Trunks,
    streams: Vec<Served>,
}

fn endpoint() -> Endpoint {
    Endpoint::new("127.0.0.1:1").unwrap()
}

fn open(streams: &mut Vec<Served>) -> Stream {
    let (sender, requests) = mpsc::unbounded_channel();
    let (answers, answered) = mpsc::unbounded_channel();
    streams.push(Served { requests, answers });
    let answered = UnboundedReceiverStream::new(answered).boxed();
    let opening = Box::pin(std::future::ready(Ok(answered)));
    Stream { requests: sender, opening, is_advancing: Box::new(|| false) }
}

impl Node {
    fn join(&mut self, group: u32) -> Branch {
        self.trunks.join(&endpoint(), group, || open(&mut self.streams))
    }

    fn attempt(&mut self, scope: Scope) -> oneshot::Receiver<Event> {
        let request = wire::AppendRequest::default();
        self.trunks.send(&endpoint(), scope, request, || open(&mut self.streams))
    }
}

fn request(tag: u64) -> wire::AppendStreamRequest {
    wire::AppendStreamRequest { tag, append: None, redirect: false }
}

/// The tag of the next answer, or the effect of the error that has ended the stream.
async fn next(branch: &mut Branch) -> Result<u64, Effect> {
    match branch.event().await {
        Event::Answer(answer) => Ok(answer.tag),
        Event::Ended { error, .. } => Err(error.effect()),
    }
}

#[tokio::test]
async fn each_producer_gets_its_own_answers_and_then_the_end() {
    let mut node = Node::default();
    let [mut first, mut second, gone, mut idle] = [0; 4].map(|group| node.join(group));
    assert_eq!(node.streams.len(), 1);
    first.send(request(7));
    gone.send(request(7));
    second.send(request(3));
    first.send(request(8));
    second.send(request(4));
    drop(gone);
    (0..4).for_each(|_| node.streams[0].answer_next());
    let stopping = wire::ErrorDetail { effect: wire::Effect::None.into(), ..Default::default() };
    node.streams[0].answers.send(Err(Error::from_detail(stopping))).unwrap();
    assert_eq!(next(&mut first).await, Ok(7));
    assert_eq!(next(&mut first).await, Ok(8));
    assert_eq!(next(&mut second).await, Ok(3));
    for branch in [&mut first, &mut second, &mut idle] {
        assert_eq!(next(branch).await, Err(Effect::None));
    }
    node.join(0);
    assert_eq!(node.streams.len(), 2, "nobody joins a trunk that has ended");
}

#[tokio::test]
async fn a_skipped_answer_acknowledges_no_other_producers_batch() {
    let mut node = Node::default();
    let mut branches = [node.join(0), node.join(0)];
    branches.iter().for_each(|branch| branch.send(request(0)));
    node.streams[0].requests.try_recv().unwrap();
    node.streams[0].answer_next();
    for branch in &mut branches {
        assert_eq!(next(branch).await, Err(Effect::Unknown));
    }
}

#[tokio::test]
async fn a_silent_group_delays_no_other() {
    let mut node = Node::default();
    let [silent, mut healthy] = [0, 1].map(|group| node.join(group));
    silent.send(request(0));
    healthy.send(request(5));
    node.streams[1].answer_next();
    assert_eq!(next(&mut healthy).await, Ok(5));
    assert!(healthy.last_answer().is_some() && silent.last_answer().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_retired_trunk_serves_its_producers_until_the_last_one_leaves() {
    let mut node = Node::default();
    let mut staying = node.join(0);
    node.join(0).retire();
    let _later = node.join(0);
    assert_eq!(node.streams.len(), 2);
    staying.send(request(1));
    node.streams[0].answer_next();
    assert_eq!(next(&mut staying).await, Ok(1));
    drop(staying);
    node.streams[0].answers.closed().await;
    assert!(node.streams[0].requests.recv().await.is_none());
}

#[tokio::test]
async fn all_producers_learn_that_the_node_was_not_reached() {
    let trunks = Trunks::default();
    let refused = || {
        let error = Error::broken(Effect::None, "connection refused");
        Stream { opening: Box::pin(std::future::ready(Err(error))), ..open(&mut Vec::new()) }
    };
    for mut branch in [0; 2].map(|group| trunks.join(&endpoint(), group, refused)) {
        assert_eq!(next(&mut branch).await, Err(Effect::None));
    }
}

#[tokio::test(start_paused = true)]
async fn single_appends_share_only_the_trunk_of_their_group() {
    let mut node = Node::default();
    let producer = node.join(1);
    let silent = [0; 2].map(|group| node.attempt(Scope::Group(group)));
    let _unknown = node.attempt(Scope::Log("l".into()));
    let healthy = node.attempt(Scope::Group(1));
    assert_eq!(node.streams.len(), 3);
    drop(producer);
    let began = runtime::now();
    node.streams[0].answer_next();
    assert!(matches!(healthy.await, Ok(Event::Answer(_))));
    assert!(began.elapsed().is_zero());
    for (attempt, is_first) in silent.into_iter().zip([true, false]) {
        let Ok(Event::Ended { error, was_blocking }) = attempt.await else { panic!("no end") };
        assert_eq!((error.effect(), was_blocking), (Effect::Unknown, is_first));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_trunk_is_reused_for_a_while_and_then_closed() {
    let mut node = Node::default();
    for _ in 0..3 {
        let attempt = node.attempt(Scope::Group(0));
        node.streams[0].answer_next();
        assert!(matches!(attempt.await, Ok(Event::Answer(_))));
        runtime::sleep(QUIET / 2).await;
    }
    assert!(node.streams[0].requests.recv().await.is_none());
    let _later = node.attempt(Scope::Group(0));
    assert_eq!(node.streams.len(), 2);
}
