//! The largest records don't exhaust a node that has the default settings.

use quorate_local::usage::peak_resident_bytes;
use quorate_proto::v1::log_service_client::LogServiceClient;
use tonic::transport::{Channel, Endpoint};

use super::*;

const READERS: usize = 100;

fn peak_mib(cluster: &Cluster) -> u64 {
    peak_resident_bytes(cluster.process(0).id().unwrap()).unwrap() >> 20
}

/// Empties the caches, and resets the peak.
async fn restart(cluster: &mut Cluster) {
    cluster.stop(0).await;
    cluster.run(0);
    cluster.leader().await;
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Read,
    Tail,
    SharedTail,
    Scan,
    Get,
}

/// A connection of its own, on which a stream has at most 64 KiB in flight.
fn connect(cluster: &Cluster) -> Channel {
    let endpoint = Endpoint::from_shared(cluster.url(0)).unwrap();
    endpoint.initial_stream_window_size(64 << 10).connect_lazy()
}

/// How often the log says that stalled readers were closed. A process says that once a minute.
fn closings(cluster: &Cluster) -> usize {
    cluster.log(0).matches("it doesn't read its answers").count()
}

/// Makes a call, and doesn't read its answer.
async fn stall(cluster: &Cluster, call: Call) -> Result<Box<dyn Send>, Status> {
    let channel = connect(cluster);
    let mut logs = LogServiceClient::new(channel.clone());
    Ok(match call {
        Call::Read => Box::new(logs.read(all(LOG, Level::Linearizable)).await?),
        Call::Tail => Box::new(logs.tail(tail()).await?),
        Call::SharedTail => Box::new(logs.tail_many(tokio_stream::iter([shared_tail()])).await?),
        Call::Scan => Box::new(logs.scan_table(scan()).await?),
        Call::Get => {
            // The generated client would read the answer.
            let mut grpc = tonic::client::Grpc::new(channel);
            grpc.ready().await.expect("a connection");
            let request = bytes::Bytes::from(prost::Message::encode_to_vec(&get(TABLE, "a")));
            let path = "/quorate.v1.LogService/GetKeys".parse().unwrap();
            let codec = crate::service::fuzz::Raw;
            Box::new(grpc.server_streaming(tonic::Request::new(request), path, codec).await?)
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_stalled_readers_keep_a_node_below_one_gib() {
    let mut cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    let values = [1, 2, 3, 4].map(|seed| noise(seed, MAX_RECORD_BYTES));
    for (value, key) in values.iter().zip(["a", "b", "c", "d"]) {
        append(&mut logs, LOG, &[value]).await;
        put_largest(&mut logs, key).await;
    }
    for call in [Call::Read, Call::Tail, Call::SharedTail, Call::Scan, Call::Get] {
        restart(&mut cluster).await;
        let earlier = closings(&cluster);
        let stalled = futures::future::join_all((0..READERS).map(|_| stall(&cluster, call)));
        let keep_stalling = async {
            let _streams = stalled.await;
            std::future::pending().await
        };
        // By then, the budget has been full for seconds.
        let look = async || (closings(&cluster) > earlier).then_some(()).ok_or("none is closed");
        tokio::select! {
            () = keep_stalling => {}
            ended = until(TIMEOUT, look) => ended.expect("stalled readers make way"),
        }
        let served = read(&mut cluster.logs(0), all(LOG, Level::Linearizable)).await;
        let peak = peak_mib(&cluster);
        println!("{call:?}: {peak} MiB");
        assert!(served.expect("a reader that keeps up is served").0 == values, "{call:?}");
        assert!(peak < 1024, "{call:?}: {peak} MiB");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_readers_that_keep_up_lose_no_connection() {
    let mut cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    put_largest(&mut logs, "a").await;
    restart(&mut cluster).await;
    let take = async |number: usize| {
        let mut logs = LogServiceClient::new(connect(&cluster)).max_decoding_message_size(16 << 20);
        if number.is_multiple_of(2) {
            return Ok(logs.get_keys(get(TABLE, "a")).await?.into_inner().rows.len());
        }
        let mut stream = logs.read(all(TABLE, Level::Linearizable)).await?.into_inner();
        Ok::<_, Status>(stream.message().await?.map_or(0, |message| message.batches.len()))
    };
    let counts = futures::future::try_join_all((0..READERS).map(&take)).await;
    assert_eq!(counts.expect("every reader is served"), [1; READERS]);
    assert_eq!(closings(&cluster), 0);
    assert!(peak_mib(&cluster) < 1024);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_batch_deletes_more_rows_than_fit_into_one_gib() {
    const ROWS: usize = 110;
    let mut cluster = Cluster::on_disk(1).started("").await;
    let mut logs = prepare(&cluster).await;
    let keys: Vec<_> = (0..ROWS).map(|number| format!("{number:03}")).collect();
    let value = row_value(&keys[0]);
    for key in &keys {
        logs.append(put([(key.clone(), value.clone())], Vec::new())).await.expect("a put");
    }
    let while_filling = peak_mib(&cluster);
    restart(&mut cluster).await;
    let before = peak_mib(&cluster);

    let mut request = put(keys.into_iter().map(|key| (key, Vec::new())), Vec::new());
    for record in &mut request.part.as_mut().unwrap().records {
        record.deleted = true;
    }
    let mut logs = cluster.logs(0);
    logs.append(request).await.expect("the deletions");
    let after = peak_mib(&cluster);
    println!("{while_filling} MiB while filling; {before} MiB before the deletions, {after} after");
    assert!(while_filling < 1024 && after < before + 128);
    assert!(logs.get_keys(get(TABLE, "007")).await.unwrap().into_inner().rows.is_empty());
}
