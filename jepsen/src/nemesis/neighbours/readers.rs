//! A neighbour whose readers ask for a backlog and then stop reading, as suspended programs do.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, future::join_all, stream};
use kafka_protocol::messages::{
    FetchRequest,
    fetch_request::{FetchPartition, FetchTopic},
};
use quorate_client::{Record, topic::log_name};
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_proto::v1::{
    ReadFrom, TaggedTail, TailManyRequest, TailManyResponse, TailRequest,
    log_service_client::LogServiceClient, read_from::From as WireFrom,
    tail_answer::Result as OnStream,
};
use tokio::time::sleep;
use tonic::{Request, Streaming, transport::Endpoint};

use super::{
    host, noise,
    tenant::{Gateway, Tenant, Terms},
};
use crate::{
    nemesis::strike::{Effect, Strike},
    wait::{TIMEOUT, until_slowly},
    world::kafka::{Connection, produce::topic_name},
};

/// Tails read the first partition, and fetches the others.
const PARTITIONS: u32 = 3;

/// The backlog of each partition is about as much as one fetch can get from it.
const RECORDS: usize = 8;
const RECORD_BYTES: usize = 500_000;

/// Their first credit is enough to fill a node's queue for the stream.
const TAILS_PER_STREAM: u64 = 16;

/// The default of HTTP/2. The SDK's large windows would move the backlog into the runner's memory.
const WINDOW_BYTES: u32 = 65_535;

/// The streams that are being opened at one time. More would only keep the machine busy.
const OPENING_STREAMS: usize = 2;

/// The consumers at each gateway. Their answers exceed the memory that it has for all answers.
const CONSUMERS: usize = 8;

/// A gateway closes stalled connections, so each consumer is replaced after this time.
const CONSUMER_LIFE: Duration = Duration::from_secs(5);

const FETCH_VERSION: i16 = 12;

/// Stalls this many streams of tails at the group's leader, and consumers at each gateway.
pub async fn stall(strike: &mut Strike<'_>, streams: usize) -> Result<Effect> {
    host(strike, Terms { partitions: PARTITIONS, quota: None }, async |strike, tenant| {
        write_backlog(tenant, &mut strike.seed).await?;
        let leader = strike.leader().await?;
        strike.begin();
        // The fault lasts until all streams are open, so that a slow machine gets as many.
        let tails = async {
            let what = format!("streams stalled at n{leader}");
            let open = |_| tenant.tally.count_success(&what, tail(tenant, leader));
            let opened = stream::iter(0..streams).map(open).buffer_unordered(OPENING_STREAMS);
            // A node that limits its memory may keep further streams waiting.
            let _stalled: Vec<_> = opened.take_until(sleep(TIMEOUT)).collect().await;
            strike.last().await;
        };
        let gateways = (0..CONSUMERS).flat_map(|_| &tenant.gateways);
        let fetches = join_all(gateways.map(|gateway| stall_consumers(tenant, gateway)));
        // Dropping the consumers closes their connections. Those of the tails stay open, because
        // their requests never end.
        tokio::select! {
            () = tails => Ok(()),
            _ = fetches, if !tenant.gateways.is_empty() => unreachable!("the consumers never end"),
        }
    })
    .await
}

async fn write_backlog(tenant: &Tenant, seed: &mut Seed) -> Result<()> {
    let client = tenant.client()?;
    for partition in 0..PARTITIONS {
        let log = log_name(&tenant.topic, partition);
        for _ in 0..RECORDS {
            // Zeros are stored packed, so the node has to unpack a copy for each tail.
            let value = match partition {
                0 => Bytes::from(vec![0; RECORD_BYTES]),
                _ => noise(seed, RECORD_BYTES),
            };
            let append = async || Ok(client.append(&log, [Record::new(value.clone())]).await?);
            until_slowly("writing the neighbour's backlog", TIMEOUT, append).await?;
        }
    }
    Ok(())
}

/// Opens a stream of tails on a new connection, and reads it until the first records arrive.
async fn tail(tenant: &Tenant, node: Node) -> Result<Streaming<TailManyResponse>> {
    let tail = TailRequest {
        log: tenant.topic.clone(),
        from: Some(ReadFrom { from: Some(WireFrom::Offset(0)) }),
        ..TailRequest::default()
    };
    let open = (1..=TAILS_PER_STREAM).map(|tag| TaggedTail { tag, tail: Some(tail.clone()) });
    let first = TailManyRequest { open: open.collect(), ..TailManyRequest::default() };
    let mut request = Request::new(stream::iter([first]).chain(stream::pending()));
    let endpoint =
        Endpoint::from_shared(tenant.site.url(node))?.initial_stream_window_size(WINDOW_BYTES);
    let channel = match tenant.token_file() {
        Some(file) => {
            let bearer = format!("Bearer {}", fs::read_to_string(file)?.trim());
            request.metadata_mut().insert("authorization", bearer.parse()?);
            endpoint.connect_with_connector(tenant.site.connector_for_tokens()).await?
        }
        None => endpoint.connect().await?,
    };
    let mut answers = LogServiceClient::new(channel).tail_many(request).await?.into_inner();
    loop {
        for answer in answers.message().await?.context("the stream has ended")?.answers {
            match answer.result.context("an answer has no result")? {
                OnStream::Ok(message) if message.batches.is_empty() => {}
                OnStream::Ok(_) | OnStream::Quiet(_) | OnStream::Proof(_) => return Ok(answers),
                OnStream::Error(why) => bail!("{}", why.message),
            }
        }
    }
}

async fn stall_consumers(tenant: &Tenant, gateway: &Gateway) {
    let what = format!("fetches stalled at {}", gateway.name);
    loop {
        let _stalled = tenant.tally.count_success(&what, fetch(tenant, gateway)).await;
        sleep(CONSUMER_LIFE).await;
    }
}

/// Fetches the backlog on a new connection, and reads only the length of the answer.
async fn fetch(tenant: &Tenant, gateway: &Gateway) -> Result<Connection> {
    let partitions = (1..PARTITIONS.cast_signed()).map(|partition| {
        FetchPartition::default().with_partition(partition).with_partition_max_bytes(i32::MAX)
    });
    let topic = FetchTopic::default()
        .with_topic(topic_name(&tenant.topic))
        .with_partitions(partitions.collect());
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_wait_ms(CONSUMER_LIFE.as_millis().try_into()?)
        .with_topics(vec![topic]);
    let mut connection = gateway.connect().await?;
    // The buffers of the sockets may hold all of the first answer.
    for _ in 0..2 {
        connection.send(FETCH_VERSION, &request).await?;
    }
    let length = connection.receive_length().await?;
    ensure!(length > RECORD_BYTES, "an answer of {length} bytes has no record");
    Ok(connection)
}
