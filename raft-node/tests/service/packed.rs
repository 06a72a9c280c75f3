//! Packed batches: a batch means its plain bytes, however it travels and rests.

mod appends;
mod copies;
mod reads;
mod recovery;

use bytes::Bytes;
use prost::Message;
use quorate_proto::v1::{
    AppendPart, AppendRequest, AppendResponse, Level, Packed, Packing, ReadRequest, Record,
    RecordBatch, StoredBatch,
};
use quorate_state_machine::level::FormatLevel;
use tonic::Status;

use super::{Logs, all, cluster::Cluster, create};

const LOG: &str = "a";

const BOTH: &[Packing] = &[Packing::Zstd, Packing::Kafka];

async fn await_level(cluster: &Cluster, leader: usize) {
    let wanted = FormatLevel::FLOOR.0;
    cluster.wait_for(leader, "can store packed batches", |group| group.level >= wanted).await;
}

/// A cluster with the empty log [`LOG`], and a client of its leader.
async fn start(nodes: usize, settings: &str) -> (Cluster, Logs) {
    let cluster = Cluster::start(nodes, settings).await;
    let leader = cluster.leader().await;
    await_level(&cluster, leader).await;
    let mut logs = cluster.logs(leader);
    create(&mut logs, LOG).await;
    (cluster, logs)
}

/// A compressible batch with one record of the key "k".
fn batch(value_bytes: usize) -> Bytes {
    let value = vec![b'v'; value_bytes].into();
    let records = vec![Record { key: Some("k".into()), value, ..Record::default() }];
    RecordBatch { records }.encode_to_vec().into()
}

fn zstd(plain: &[u8]) -> Packed {
    quorate_packing::pack(plain).expect("it is compressible").into()
}

fn kafka(timestamp_ms: i64) -> quorate_packing::Packed {
    quorate_packing::kafka::sample(&[&[b'a'; 3000][..], &[b'b'; 3000][..]], timestamp_ms)
}

fn plain_part(batch: &Bytes) -> AppendPart {
    let batch_crc32c = Some(crc32c::crc32c(batch));
    AppendPart { log: LOG.into(), batch: batch.clone(), batch_crc32c, ..Default::default() }
}

fn packed_part(packed: impl Into<Packed>) -> AppendPart {
    AppendPart { log: LOG.into(), packed: Some(packed.into()), ..Default::default() }
}

fn request(part: AppendPart) -> AppendRequest {
    AppendRequest { part: Some(part), ..Default::default() }
}

async fn send(logs: &mut Logs, part: AppendPart) -> Result<AppendResponse, Status> {
    Ok(logs.append(request(part)).await?.into_inner())
}

fn codes(packings: &[Packing]) -> Vec<i32> {
    packings.iter().map(|packing| i32::from(*packing)).collect()
}

fn accepting(packings: &[Packing]) -> ReadRequest {
    ReadRequest { packings: codes(packings), ..all(LOG, Level::Linearizable) }
}

/// The batches in each message of a read.
async fn messages(logs: &mut Logs, read: ReadRequest) -> Vec<Vec<StoredBatch>> {
    let mut stream = logs.read(read).await.expect("a read").into_inner();
    let mut found = Vec::new();
    while let Some(message) = stream.message().await.expect("a message") {
        found.push(message.batches);
    }
    found
}

/// The batches of [`LOG`] as they are stored.
async fn stored(logs: &mut Logs) -> Vec<StoredBatch> {
    messages(logs, accepting(BOTH)).await.concat()
}

fn forms(batches: &[StoredBatch]) -> Vec<Option<Packing>> {
    batches.iter().map(|batch| batch.packed.as_ref().map(Packed::packing)).collect()
}

/// The plain batches, verified.
fn contents(batches: &[StoredBatch]) -> Vec<Bytes> {
    let plain = |mut stored: StoredBatch| {
        stored.unpack().expect("it unpacks");
        assert_eq!(crc32c::crc32c(&stored.batch), stored.batch_crc32c);
        stored.batch
    };
    batches.iter().cloned().map(plain).collect()
}
