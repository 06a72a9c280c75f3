//! Readers that stop reading neither exhaust a node's memory, nor keep its disk space, nor keep others from reading.

use std::time::Duration;

use futures::{StreamExt, stream};
use quorate_local::{noise, usage::peak_resident_bytes};
use quorate_proto::v1::{
    CreateLogRequest, Level, ReadFrom, ReadResponse, ScanTableRequest, TaggedTail, TailManyRequest,
    TailManyResponse, TailRequest, log_service_client::LogServiceClient, read_from::From,
    tail_answer::Result as Answer,
};
use quorate_raft_node::runtime;
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use super::{
    all, append,
    cluster::Cluster,
    create,
    placement::{change, has_deleted, moving, placed, roles},
    read,
    tables::put,
};

/// The budget for answers is then 16 MiB.
const SETTINGS: &str = "[limits]\ninflight_mb = 8\nmax_request_mb = 8\n[reads]\ncache_mb = 1\n\
                        [state]\nblock_cache_mb = 8\n";
const READERS: u64 = 120;
const BATCHES: usize = 12;

/// What docs/reference/disk-and-memory.md allows for answers, the two caches, and these connections.
const FORMULA_BYTES: u64 = (4 * 8 + 1 + 8 + READERS / 2) << 20;

/// A connection of its own, which takes 64 KiB of each stream and no more.
fn connect(cluster: &Cluster, n: usize) -> LogServiceClient<Channel> {
    let endpoint = Endpoint::from_shared(cluster.url(n)).unwrap();
    LogServiceClient::new(endpoint.initial_stream_window_size(64 << 10).connect_lazy())
}

fn from_start() -> TailRequest {
    let from = Some(ReadFrom { from: Some(From::Offset(0)) });
    TailRequest { log: "a".into(), from, ..Default::default() }
}

/// Their credit is more than a stream's queue takes.
fn many_tails() -> TailManyRequest {
    let open = (1..=16).map(|tag| TaggedTail { tag, tail: Some(from_start()) });
    TailManyRequest { open: open.collect(), ..Default::default() }
}

pub(super) async fn tail(cluster: &Cluster, n: usize) -> Result<Streaming<ReadResponse>, Status> {
    Ok(connect(cluster, n).tail(from_start()).await?.into_inner())
}

pub(super) async fn shared_tails(
    cluster: &Cluster,
    n: usize,
) -> Result<Streaming<TailManyResponse>, Status> {
    Ok(connect(cluster, n).tail_many(stream::iter([many_tails()])).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_reads_tails_and_scans_stay_within_the_formula_and_stop_no_other_reader() {
    let mut cluster = Cluster::start(1, SETTINGS).await;
    let mut logs = cluster.logs(0);
    create(&mut logs, "a").await;
    let table = CreateLogRequest {
        name: "t".into(),
        table: Some(Default::default()),
        ..Default::default()
    };
    logs.create_log(table).await.unwrap();
    for n in 0..BATCHES as u64 {
        let value = noise(n, 900_000);
        append(&mut logs, "a", &[&value]).await;
        logs.append(put([(n.to_string(), value.into_bytes())], Vec::new())).await.unwrap();
    }
    cluster.stop(0).await;
    cluster.run_with(0, &[("MALLOC_CONF", "dirty_decay_ms:0")]);
    cluster.leader().await;
    let before = peak_resident_bytes(cluster.process(0).id().unwrap()).unwrap();

    let tail = from_start();
    let stall = |n: u64| {
        let mut client = connect(&cluster, 0);
        let tail = tail.clone();
        async move {
            let stream: Box<dyn Send> = match n % 4 {
                0 => Box::new(client.read(all("a", Level::Linearizable)).await?),
                1 => Box::new(client.tail(tail).await?),
                2 => {
                    let scan = ScanTableRequest { log: "t".into(), ..Default::default() };
                    Box::new(client.scan_table(scan).await?)
                }
                _ => {
                    let open = (1..=8).map(|tag| TaggedTail { tag, tail: Some(tail.clone()) });
                    let request = TailManyRequest { open: open.collect(), ..Default::default() };
                    Box::new(client.tail_many(futures::stream::iter([request])).await?)
                }
            };
            Ok::<_, tonic::Status>(stream)
        }
    };
    let stalled = futures::future::join_all((0..READERS).map(stall)).await;
    assert!(stalled.iter().filter(|stream| stream.is_ok()).count() as u64 > READERS / 2);

    let (values, _) = read(&mut cluster.logs(0), all("a", Level::Linearizable)).await.unwrap();
    assert_eq!(values.len(), BATCHES);
    assert!(cluster.log(0).contains("it doesn't read its answers"));
    let grown = peak_resident_bytes(cluster.process(0).id().unwrap()).unwrap() - before;
    assert!(grown < FORMULA_BYTES, "{grown} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tail_that_continues_after_a_stall_misses_nothing() {
    let cluster = Cluster::start(1, SETTINGS).await;
    let mut logs = cluster.logs(cluster.leader().await);
    create(&mut logs, "a").await;
    for n in 0..BATCHES as u64 {
        append(&mut logs, "a", &[&noise(n, 900_000)]).await;
    }
    let mut stalled = tail(&cluster, 0).await.unwrap();
    // The node has dropped the tail's view by then.
    runtime::sleep(Duration::from_secs(2)).await;
    append(&mut logs, "a", &["later"]).await;
    let mut offsets = Vec::new();
    while offsets.len() <= BATCHES {
        let message = stalled.message().await.unwrap().unwrap();
        offsets.extend(message.batches.iter().map(|batch| batch.first_offset));
    }
    assert_eq!(offsets, Vec::from_iter(0..=BATCHES as u64));
}

async fn check_move(settings: &str, readers: usize) {
    let (cluster, client) = placed(settings).await;
    let [_, from, to] = roles(&cluster).await;
    client.create_log("idle", false).await.unwrap();
    for _ in 0..BATCHES {
        // It is stored packed, so the move is quick.
        client.append("a", [vec![0; 900_000]]).await.unwrap();
    }

    // The first tail has become quiet when the others stall its stream.
    let idle = TailRequest { log: "idle".into(), accepts_proofs: true, ..Default::default() };
    let open = vec![TaggedTail { tag: 0, tail: Some(idle) }];
    let first = TailManyRequest { open, ..Default::default() };
    let (requests, later) = futures::channel::mpsc::unbounded();
    let mut quiet = connect(&cluster, from);
    let mut quiet = quiet.tail_many(stream::iter([first]).chain(later)).await.unwrap().into_inner();
    while !quiet
        .message()
        .await
        .unwrap()
        .unwrap()
        .answers
        .iter()
        .any(|answer| matches!(answer.result, Some(Answer::Quiet(_))))
    {}
    requests.unbounded_send(many_tails()).unwrap();

    let mut stalled: Vec<Box<dyn Send>> = Vec::new();
    for _ in 0..readers {
        stalled.push(Box::new(tail(&cluster, from).await.unwrap()));
        stalled.push(Box::new(shared_tails(&cluster, from).await.unwrap()));
        let read = connect(&cluster, from).read(all("a", Level::Linearizable)).await.unwrap();
        stalled.push(Box::new(read));
    }
    change(&cluster, moving(from, to)).await;
    has_deleted(&cluster, from).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_readers_do_not_keep_a_replica_that_has_moved_away() {
    check_move("", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_stall_while_they_wait_for_memory_do_not_keep_it_either() {
    check_move(SETTINGS, 6).await;
}
