//! Shared tails: their age, and nodes that refuse their stream.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream};
use quorate_client::{Answers, Client, Endpoint, Result, TailEvent, Transport};
use quorate_proto::{
    rpc::{AnyAnswer, AnyRequest, Requests},
    v1 as wire,
};
use tokio::time::sleep;

use crate::sdk::{cluster::Cluster, fake::unsupported};

/// Ages also depend on the wall clock, so the test's times are far apart.
const INTERVAL: Duration = Duration::from_secs(60);

/// Sends each tail a header at once, and another one in each interval.
#[derive(Default)]
struct QuietNode {
    streams: AtomicUsize,
}

fn header(tag: u64) -> wire::TailAnswer {
    let header = Some(wire::ReadHeader { age_ms: Some(0), ..Default::default() });
    let result = wire::tail_answer::Result::Ok(wire::ReadResponse { header, ..Default::default() });
    wire::TailAnswer { tag, result: Some(result), cost_bytes: 1 }
}

#[async_trait::async_trait]
impl Transport for QuietNode {
    async fn call_any(&self, _: &Endpoint, request: AnyRequest, _: Duration) -> Result<AnyAnswer> {
        Err(unsupported(request.method()))
    }

    async fn stream_any(
        &self,
        _: &Endpoint,
        requests: Requests,
        _: Duration,
    ) -> Result<Answers<AnyAnswer>> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        let state = (requests, Vec::new());
        let messages = stream::unfold(state, |(mut requests, mut all)| async move {
            let mut first_due = 0;
            if let Ok(request) = tokio::time::timeout(INTERVAL, requests.next()).await {
                let AnyRequest::TailMany(request) = request? else { panic!("another RPC") };
                first_due = all.len();
                all.extend(request.open.iter().map(|tail| header(tail.tag)));
            }
            let answers = all[first_due..].to_vec();
            Some((Ok(wire::TailManyResponse { answers }.into()), (requests, all)))
        });
        Ok(messages.boxed())
    }
}

#[tokio::test(start_paused = true)]
async fn the_age_of_a_shared_tail_includes_the_time_in_its_own_queue() {
    let node = Arc::new(QuietNode::default());
    let builder = Client::builder().endpoints(["127.0.0.1:1"]).transport(node.clone());
    let tail = builder.build().unwrap().tail("l").header_interval(INTERVAL).shared();
    let mut waiting = tail.clone().open().await.unwrap();
    let mut busy = tail.open().await.unwrap();
    assert_eq!(node.streams.load(Ordering::Relaxed), 1);
    for _ in 0..2 {
        assert!(matches!(waiting.next().await.unwrap(), TailEvent::Header(_)));
    }
    assert!(waiting.age().unwrap() < INTERVAL / 2);
    sleep(INTERVAL / 2).await;
    for _ in 0..2 {
        assert!(matches!(busy.next().await.unwrap(), TailEvent::Header(_)));
    }
    assert!((INTERVAL / 2..INTERVAL).contains(&busy.age().unwrap()), "{:?}", busy.age());
}

#[tokio::test]
async fn shared_tails_whose_stream_is_refused_get_calls_of_their_own() {
    let cluster = Cluster::start().await;
    cluster.fill(10, 10);
    let client = cluster.client();
    for _ in 0..2 {
        let mut tailer = client.tail("l").from_offset(0).shared().open().await.unwrap();
        while tailer.next_offset() != Some(10) {
            tailer.next().await.unwrap();
        }
        assert!(!tailer.is_shared());
    }
}
