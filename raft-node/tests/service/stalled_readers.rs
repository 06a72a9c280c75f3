//! Readers that stop reading share one budget, so they neither exhaust a node nor keep others from reading.

use quorate_local::{noise, usage::peak_resident_bytes};
use quorate_proto::v1::{
    CreateLogRequest, Level, ReadFrom, ScanTableRequest, TaggedTail, TailManyRequest, TailRequest,
    log_service_client::LogServiceClient, read_from::From,
};
use tonic::transport::{Channel, Endpoint};

use super::{all, append, cluster::Cluster, create, read, tables::put};

/// The budget for answers is then 16 MiB.
const SETTINGS: &str = "[limits]\ninflight_mb = 8\nmax_request_mb = 8\n[reads]\ncache_mb = 1\n\
                        [state]\nblock_cache_mb = 8\n";
const READERS: u64 = 120;
const BATCHES: usize = 12;

/// What docs/reference/disk-and-memory.md allows for answers, the two caches, and these connections.
const FORMULA_BYTES: u64 = (4 * 8 + 1 + 8 + READERS / 2) << 20;

/// A connection of its own, which takes 64 KiB of each stream and no more.
fn connect(cluster: &Cluster) -> LogServiceClient<Channel> {
    let endpoint = Endpoint::from_shared(cluster.url(0)).unwrap();
    LogServiceClient::new(endpoint.initial_stream_window_size(64 << 10).connect_lazy())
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

    let tail = TailRequest {
        log: "a".into(),
        from: Some(ReadFrom { from: Some(From::Offset(0)) }),
        ..Default::default()
    };
    let stall = |n: u64| {
        let mut client = connect(&cluster);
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
