//! Branches against a node that the test plays.

use tokio_stream::wrappers::UnboundedReceiverStream;

use super::*;
use crate::{errors::Result, transport::Requests};

/// The node's end of a stream.
struct Stream {
    requests: Requests,
    answers: mpsc::UnboundedSender<Result<wire::AppendStreamResponse>>,
}

impl Stream {
    fn answer_next(&mut self) {
        let tag = self.requests.try_recv().unwrap().tag;
        self.answers.send(Ok(wire::AppendStreamResponse { tag, result: None })).unwrap();
    }
}

#[derive(Default)]
struct Node {
    trunks: Trunks,
    streams: Vec<Stream>,
}

fn endpoint() -> Endpoint {
    Endpoint::new("127.0.0.1:1").unwrap()
}

impl Node {
    fn join(&mut self, group: u32) -> Branch {
        let sharing = Sharing { trunks: self.trunks.clone(), group };
        sharing.join(&endpoint(), || {
            let (sender, requests) = mpsc::unbounded_channel();
            let (answers, answered) = mpsc::unbounded_channel();
            self.streams.push(Stream { requests, answers });
            let answered = UnboundedReceiverStream::new(answered).boxed();
            let opening: Opening = Box::pin(std::future::ready(Ok(answered)));
            (sender, opening)
        })
    }
}

fn request(tag: u64) -> wire::AppendStreamRequest {
    wire::AppendStreamRequest { tag, append: None }
}

/// The tag of the next answer, or the effect of the error that has ended the stream.
async fn next(branch: &mut Branch) -> Result<u64, Effect> {
    let Event::Answer(Some(answer)) = branch.event().await else { panic!("another event") };
    answer.map(|answer| answer.tag).map_err(|error| error.effect())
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
    node.streams[0].answers.send(Err(Error::broken(Effect::None, "stopping"))).unwrap();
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

#[tokio::test]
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
    let sharing = Sharing { trunks: Trunks::default(), group: 0 };
    let refused = || -> (Sender, Opening) {
        let error = Error::broken(Effect::None, "connection refused");
        (mpsc::unbounded_channel().0, Box::pin(std::future::ready(Err(error))))
    };
    for mut branch in [sharing.join(&endpoint(), refused), sharing.join(&endpoint(), refused)] {
        let event = branch.event().await;
        assert!(matches!(event, Event::Opened(Err(error)) if error.effect() == Effect::None));
    }
}
