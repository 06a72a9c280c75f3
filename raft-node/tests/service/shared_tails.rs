//! The SDK's shared tails, while nodes, groups and tokens change.

use quorate_client::{AccessToken, Client, TailEvent, Tailer};
use quorate_raft_node::runtime;

use super::{
    access::{change, closed},
    cluster::{Cluster, TIMEOUT},
    placement::{has_deleted, placed, principal, roles},
    splits::{log_of, sdk, split},
};

async fn open(client: &Client, log: &str) -> Tailer {
    client.tail(log).from_offset(0).shared().open().await.expect("a tail")
}

/// Checks that the next batch is one record with this value.
async fn expect(tailer: &mut Tailer, value: &[u8]) {
    let next_batch = async {
        loop {
            if let TailEvent::Batch(batch) = tailer.next().await.expect("the tail continues") {
                return batch;
            }
        }
    };
    let batch = runtime::timeout(TIMEOUT, next_batch).await.expect("a batch");
    let values: Vec<_> = batch.records().map(|read| read.unwrap().record.value).collect();
    assert!(values == [value], "other records at {:?}", batch.offsets());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_tails_continue_after_a_split_and_after_the_death_of_their_node() {
    let mut cluster = Cluster::start(3, "").await;
    let client = sdk(&cluster);
    let logs = [log_of(0, 2), log_of(1, 2)];
    let mut tailers = Vec::new();
    for log in &logs {
        client.create_log(log, false).await.unwrap();
        tailers.push(open(&client, log).await);
    }
    for step in ["start", "split", "kill"] {
        match step {
            "split" => split(&cluster, 3, 1).await,
            "kill" => cluster.kill(tailers[0].header().served_by as usize - 1),
            _ => {}
        }
        for (log, tailer) in logs.iter().zip(&mut tailers) {
            let value = format!("{log} after the {step}");
            client.append(log, [value.clone()]).await.unwrap();
            expect(tailer, value.as_bytes()).await;
            assert!(tailer.is_shared());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unread_shared_tail_delays_no_other_and_catches_up() {
    let cluster = Cluster::start(1, "").await;
    let client = Client::builder().endpoints([cluster.url(0)]).build().unwrap();
    client.create_log("a", false).await.unwrap();
    // A pinned tail fails instead of starting again, which would hide a lack of credit.
    let node = client.pinned_to(&client.endpoints()[0]);
    let mut slow = open(&node, "a").await;
    let mut fast = open(&node, "a").await;
    let mut value = vec![0_u8; 400_000];
    rand::fill(&mut value[..]);
    for number in 0..20 {
        value[0] = number;
        client.append("a", [value.clone()]).await.unwrap();
        expect(&mut fast, &value).await;
    }
    for number in 0..20 {
        value[0] = number;
        expect(&mut slow, &value).await;
    }
    // Each of these meets a stream that is about to end.
    drop((slow, fast));
    for _ in 0..50 {
        assert!(node.tail("a").shared().open().await.unwrap().is_shared());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relayed_shared_tail_gets_a_call_of_its_own() {
    let (cluster, client) = placed("").await;
    let [_, inside, outside] = roles(&cluster).await;
    has_deleted(&cluster, outside).await;
    for node in [inside, outside] {
        let pinned = client.pinned_to(&client.node_at(&cluster.url(node)).unwrap());
        let mut tailer = open(&pinned, "a").await;
        expect(&mut tailer, b"first").await;
        assert_eq!(tailer.is_shared(), node == inside);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_tails_continue_with_a_replaced_token() {
    let (cluster, leader) = closed("").await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let [old, new] = [(); 2].map(|()| AccessToken::generate());
    let both = vec![principal("old", "read", "*", &old), principal("new", "admin", "*", &new)];
    change(&cluster, leader, "root", both, &[]).await.unwrap();
    std::fs::write(file.path(), old.secret()).unwrap();
    let builder = || Client::builder().endpoints([cluster.url(leader)]);
    let client = builder().token_file(file.path()).build().unwrap();
    let mut tailers = [open(&client, "prices").await, open(&client, "prices").await];

    std::fs::write(file.path(), new.secret()).unwrap();
    change(&cluster, leader, "root", vec![], &["old"]).await.unwrap();
    let writer = builder().token(new.secret()).build().unwrap();
    writer.append("prices", ["after"]).await.unwrap();
    for tailer in &mut tailers {
        expect(tailer, b"after").await;
        assert!(tailer.is_shared());
    }
}
