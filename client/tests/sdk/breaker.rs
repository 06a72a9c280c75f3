//! The circuit breaker, against three nodes that each serve some of two groups.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_client::{Client, Effect, Endpoint, Error};
use quorate_proto::{route::group_of, v1 as wire};
use tokio::time::{Instant, sleep};

/// Longer than it takes to find a missing group.
const TRIM_TAKES: Duration = Duration::from_secs(8);

/// The groups that each node can't serve.
struct Nodes(Mutex<[&'static [u32]; 3]>);

crate::sdk::fake::transport!(Nodes {
    call ListLogs => list_logs;
    call TrimLog => trim_log;
});

impl Nodes {
    async fn list_logs(
        &self,
        to: &Endpoint,
        _: wire::ListLogsRequest,
        _: Duration,
    ) -> Result<wire::ListLogsResponse, Error> {
        let node: usize = to.as_str().rsplit(':').next().unwrap().parse().unwrap();
        let missing_groups = self.0.lock().unwrap()[node - 1].to_vec();
        Ok(wire::ListLogsResponse { missing_groups, groups: 2, ..Default::default() })
    }

    async fn trim_log(
        &self,
        _: &Endpoint,
        _: wire::TrimLogRequest,
        _: Duration,
    ) -> Result<wire::TrimLogResponse, Error> {
        sleep(TRIM_TAKES).await;
        Ok(wire::TrimLogResponse::default())
    }
}

fn start(missing: [&'static [u32]; 3]) -> (Client, Arc<Nodes>) {
    assert_eq!(["orders", "wal"].map(|log| group_of(log, 2)), [0, 1]);
    let nodes = Arc::new(Nodes(Mutex::new(missing)));
    let builder = Client::builder().endpoints(["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]);
    (builder.transport(nodes.clone()).build().unwrap().with_circuit_breaker(true), nodes)
}

#[tokio::test(start_paused = true)]
async fn calls_for_a_missing_group_fail_with_their_true_effect_until_it_is_back() {
    let (client, nodes) = start([&[1]; 3]);
    let sent = client.trim_log("wal", 1, None).await.unwrap_err();
    assert!(sent.is_group_missing() && sent.is_retryable(), "{sent}");
    assert_eq!(sent.effect(), Effect::Unknown);

    let began = Instant::now();
    let unsent = client.trim_log("wal", 1, None).await.unwrap_err();
    assert_eq!((unsent.effect(), began.elapsed()), (Effect::None, Duration::ZERO));
    client.trim_log("orders", 1, None).await.unwrap();
    client.with_circuit_breaker(false).trim_log("wal", 1, None).await.unwrap();

    *nodes.0.lock().unwrap() = [&[]; 3];
    sleep(Duration::from_secs(1)).await;
    client.trim_log("wal", 1, None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_group_that_one_node_serves_is_not_missing() {
    let (client, _) = start([&[1], &[0], &[1]]);
    for log in ["orders", "wal"] {
        client.trim_log(log, 1, None).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_election_fails_no_call() {
    let (client, nodes) = start([&[1]; 3]);
    let election = async {
        sleep(Duration::from_secs(2)).await;
        *nodes.0.lock().unwrap() = [&[]; 3];
    };
    tokio::join!(client.trim_log("wal", 1, None), election).0.unwrap();
}
